//! [`Settings`]: the URL of a place and the `AWS_` variables, checked before any of them reaches a request.

use crate::policy::Policy;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::path::Path;
use object_store::{Certificate, ClientConfigKey, ClientOptions};
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

const SCHEME: &str = "s3://";

/// The variables whose values no message may show.
const SECRETS: [&str; 5] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_TOKEN",
    "AWS_SSE_CUSTOMER_KEY_BASE64",
];

/// The variables that name the server. The first one that is set counts.
const ENDPOINTS: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];

/// How `object_store` spells "true".
const YES: [&str; 5] = ["1", "true", "on", "yes", "y"];

/// A longer timeout counts as this one. The engine expects a request to arrive within 15 minutes, or never.
const MAX_STALL_TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) struct Settings {
    /// Without a slash at its end.
    pub(crate) url: String,
    pub(crate) prefix: Path,
    pub(crate) builder: AmazonS3Builder,
    pub(crate) http: ClientOptions,
    /// The content of `AWS_CA_BUNDLE`, or nothing.
    pub(crate) authorities: Vec<u8>,
    pub(crate) policy: Policy,
    pub(crate) is_signed: bool,
    pub(crate) secrets: Vec<String>,
}

fn wrong(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, what.into())
}

pub(crate) fn is_on(options: &ClientOptions, key: ClientConfigKey) -> bool {
    options.get_config_value(&key).is_some_and(|value| is_yes(&value))
}

fn is_yes(value: &str) -> bool {
    YES.iter().any(|yes| value.eq_ignore_ascii_case(yes))
}

fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
}

impl Settings {
    pub(crate) fn read(
        url: &str,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> io::Result<Settings> {
        let (bucket, prefix) = split_url(url)?;
        // A file of variables that was saved on Windows leaves a carriage return at the end of each.
        let trimmed = variables.into_iter().map(|(name, value)| (name, value.trim().to_owned()));
        let variables = BTreeMap::from_iter(
            trimmed.filter(|(name, value)| name.starts_with("AWS_") && !value.is_empty()),
        );
        check_credentials(&variables)?;
        let authorities = read_authorities(&variables)?;
        let mut http = ClientOptions::new();
        let mut builder = AmazonS3Builder::new();
        for (name, value) in &variables {
            let Ok(key) = name.to_ascii_lowercase().parse() else { continue };
            let is_right = match name.as_str() {
                "AWS_REGION" | "AWS_DEFAULT_REGION" => is_name(value),
                name => !SECRETS.contains(&name) || value.bytes().all(|byte| byte.is_ascii_graphic()),
            };
            if !is_right {
                return Err(wrong(format!(
                    "{name} has a space or another character that it cannot have; set it again"
                )));
            }
            match key {
                AmazonS3ConfigKey::Client(key) => http = http.with_config(key, value),
                key => builder = builder.with_config(key, value),
            }
        }
        if let Some((name, endpoint)) = ENDPOINTS.iter().find_map(|name| variables.get_key_value(*name)) {
            http = http.with_allow_http(is_plain_http(name, endpoint)?);
            builder = builder.with_endpoint(endpoint);
        }
        Ok(Settings {
            url: format!("{SCHEME}{bucket}/{prefix}").trim_end_matches('/').to_owned(),
            prefix,
            builder: builder.with_bucket_name(bucket),
            http,
            authorities,
            policy: read_policy(&variables)?,
            is_signed: !variables.get("AWS_SKIP_SIGNATURE").is_some_and(|value| is_yes(value)),
            secrets: SECRETS.iter().filter_map(|name| variables.get(*name).cloned()).collect(),
        })
    }
}

fn read_authorities(variables: &BTreeMap<String, String>) -> io::Result<Vec<u8>> {
    let Some(path) = variables.get("AWS_CA_BUNDLE") else { return Ok(Vec::new()) };
    let unusable = |why: &str| wrong(format!("AWS_CA_BUNDLE names {path}: {why}; name a file in PEM"));
    let pem = std::fs::read(path).map_err(|error| unusable(&error.to_string()))?;
    match Certificate::from_pem_bundle(&pem) {
        Ok(certificates) if !certificates.is_empty() => Ok(pem),
        _ => Err(unusable("it has no certificates")),
    }
}

fn read_policy(variables: &BTreeMap<String, String>) -> io::Result<Policy> {
    let Some(text) = variables.get("AWS_READ_TIMEOUT") else { return Ok(Policy::DEFAULT) };
    match humantime::parse_duration(text) {
        Ok(timeout) if !timeout.is_zero() => {
            Ok(Policy { stall_timeout: timeout.min(MAX_STALL_TIMEOUT), ..Policy::DEFAULT })
        }
        _ => Err(wrong("AWS_READ_TIMEOUT is no time above zero; write one like 30s")),
    }
}

/// The errors do not repeat the URL, in case somebody has put a password there.
fn split_url(url: &str) -> io::Result<(&str, Path)> {
    let rest =
        url.trim().split_at_checked(SCHEME.len()).filter(|(scheme, _)| scheme.eq_ignore_ascii_case(SCHEME));
    let (_, rest) =
        rest.ok_or_else(|| wrong("the place does not begin with s3://; write s3://BUCKET/PREFIX"))?;
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    if !is_name(bucket) {
        return Err(wrong(
            "the name of a bucket has only letters, digits, dots and dashes; write s3://BUCKET/PREFIX, and give the server in \
             AWS_ENDPOINT_URL",
        ));
    }
    let bad_prefix =
        |_| wrong("the prefix has a control character, or a part that is empty, `.` or `..`; correct it");
    Ok((bucket, Path::parse(prefix).map_err(bad_prefix)?))
}

/// Without credentials, `object_store` would ask the metadata service of the machine.
fn check_credentials(variables: &BTreeMap<String, String>) -> io::Result<()> {
    let has_all = |names: [&str; 2]| names.iter().all(|name| variables.contains_key(*name));
    let may_ask =
        variables.get("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("false"));
    let has_keys = has_all(["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]);
    let has_role = has_all(["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"]);
    if has_keys && has_role {
        tracing::warn!("backups use AWS_ACCESS_KEY_ID and ignore AWS_ROLE_ARN; unset one of them");
    }
    if may_ask || has_keys || has_role {
        return Ok(());
    }
    Err(wrong(
        "there are no credentials for the bucket; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_EC2_METADATA_DISABLED=false to \
         take those of this machine, its ECS task or its EKS pod",
    ))
}

fn is_plain_http(name: &str, endpoint: &str) -> io::Result<bool> {
    let is_bare =
        |url: &reqwest::Url| url.username().is_empty() && url.password().is_none() && url.query().is_none();
    let url = reqwest::Url::parse(endpoint).ok().filter(is_bare);
    let is_spelled_out = endpoint.contains("://") && endpoint.bytes().all(|byte| byte.is_ascii_graphic());
    match url.as_ref().map(reqwest::Url::scheme) {
        Some(scheme @ ("http" | "https")) if is_spelled_out => Ok(scheme == "http"),
        _ => Err(wrong(format!(
            "{name} is not the address of a server; write one like https://HOST:PORT, without a user or a password"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "id\r"), ("AWS_SECRET_ACCESS_KEY", "hunter2")];

    fn read(url: &str, variables: &[(&str, &str)]) -> Result<Settings, String> {
        let variables = variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned()));
        Settings::read(url, variables).map_err(|error| error.to_string())
    }

    #[test]
    fn a_url_may_be_typed_in_several_ways() {
        for (url, clean) in
            [("S3://b/a/x y/", "s3://b/a/x y"), ("s3://b", "s3://b"), (" s3://b/\n", "s3://b")]
        {
            assert_eq!(read(url, &KEYS).unwrap().url, clean);
        }
        for url in
            ["s3:/b", "s3://", "s3://id:hunter2@b/a", "s3://host:9000/b", "s3://b/a//c", "s3://b/../c", "ä"]
        {
            assert!(read(url, &KEYS).is_err_and(|why| !why.contains("hunter2")), "{url}");
        }
    }

    #[test]
    fn wrong_variables_are_named_but_not_shown() {
        for variables in [
            &[][..],
            &KEYS[..1],
            &[("AWS_ACCESS_KEY_ID", ""), KEYS[1]],
            &[("AWS_EC2_METADATA_DISABLED", "true")],
        ] {
            assert!(read("s3://b", variables).is_err_and(|why| why.contains("no credentials")));
        }
        for (name, value) in [
            ("AWS_ENDPOINT_URL", "localhost:9000"),
            ("AWS_ENDPOINT_URL", "http://id:hunter2@localhost"),
            ("AWS_REGION", "eu west/hunter2"),
            ("AWS_SESSION_TOKEN", "hunter2\nx"),
            ("AWS_READ_TIMEOUT", "30"),
            ("AWS_READ_TIMEOUT", "0s"),
            ("AWS_CA_BUNDLE", "missing.pem"),
            ("AWS_CA_BUNDLE", "Cargo.toml"),
        ] {
            let refused = read("s3://b", &[KEYS[0], KEYS[1], (name, value)]);
            assert!(refused.is_err_and(|why| why.contains(name) && !why.contains("hunter2")), "{name}");
        }
    }
}
