//! Turns the failure of a request into one sentence. A server's answer may repeat the credentials, so only its code is shown.

use std::error::Error as _;
use std::io::{self, ErrorKind};

/// The codes of S3's reference "Error responses" and of other servers, with their kinds and their sentences.
const KNOWN: &[(&[&str], ErrorKind, &str)] = &[
    // The status 404 alone may come from a proxy. A removal would then take the files of a generation that seems to be gone.
    (&["NoSuchKey"], ErrorKind::NotFound, "the object does not exist"),
    (
        &["NoSuchBucket"],
        ErrorKind::InvalidInput,
        "the bucket does not exist; create it, or check its name and AWS_ENDPOINT_URL",
    ),
    (
        &["InvalidAccessKeyId", "SignatureDoesNotMatch"],
        ErrorKind::PermissionDenied,
        "the server refuses the credentials; check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
    ),
    (
        &["ExpiredToken", "InvalidToken"],
        ErrorKind::PermissionDenied,
        "the server refuses AWS_SESSION_TOKEN; get a new one",
    ),
    (
        &["AccessDenied", "403", "401"],
        ErrorKind::PermissionDenied,
        "the server denies access; check that the bucket exists, and that the credentials may list, read, write and delete there",
    ),
    (
        &["RequestTimeTooSkewed"],
        ErrorKind::PermissionDenied,
        "the clock of this machine differs too much from the server's; set it",
    ),
    (
        &["PermanentRedirect", "AuthorizationHeaderMalformed", "IllegalLocationConstraintException"],
        ErrorKind::InvalidInput,
        "the bucket is in another region; set AWS_REGION",
    ),
    (
        &["NotImplemented", "501"],
        ErrorKind::Unsupported,
        "the server lacks a request that backups need, such as conditional puts (If-None-Match); upgrade it, or use another one",
    ),
    (
        &["QuotaExceeded", "XMinioStorageFull", "507"],
        ErrorKind::StorageFull,
        "the bucket is full; raise its quota, because even a removal writes first",
    ),
    (&["InvalidRange", "416"], ErrorKind::UnexpectedEof, "the object is shorter"),
];

/// The word after `start`. `object_store` has the status and the answer of the server only in its text.
fn word_after<'t>(text: &'t str, start: &str) -> Option<&'t str> {
    let (_, rest) = text.split_once(start)?;
    rest.split(|character: char| !character.is_ascii_alphanumeric()).next()
}

pub(crate) fn explain(error: &object_store::Error, secrets: &[String]) -> io::Error {
    use object_store::Error::AlreadyExists;
    let text = error.to_string();
    let (code, status) = (word_after(&text, "<Code>"), word_after(&text, "status code: "));
    let known = |word: &str| KNOWN.iter().find(|(words, ..)| words.contains(&word));
    if let Some((_, kind, sentence)) = [code, status].into_iter().flatten().find_map(known) {
        return io::Error::new(*kind, *sentence);
    }
    match (error, status.or(code)) {
        (AlreadyExists { .. }, _) => io::Error::new(ErrorKind::AlreadyExists, "the object exists"),
        (_, Some(status)) => {
            let code = code.map_or_else(String::new, |code| format!(" ({code})"));
            io::Error::other(format!(
                "the server answers with {status}{code}; check the server, and try again"
            ))
        }
        (_, None) => {
            let causes = std::iter::successors(error.source(), |&cause| cause.source());
            let cause = causes.last().map_or(text, ToString::to_string);
            let cause = without(secrets, cause.lines().next().unwrap_or_default());
            io::Error::other(format!(
                "the request has failed: {cause}; check the network, AWS_ENDPOINT_URL and AWS_REGION"
            ))
        }
    }
}

pub(crate) fn without(secrets: &[String], text: &str) -> String {
    secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "***"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_is_missing_only_if_the_server_says_so() {
        let kind = |body: &str| {
            let source = format!("Server returned non-2xx status code: 404 Not Found: {body}").into();
            explain(&object_store::Error::NotFound { path: "a".to_owned(), source }, &[]).kind()
        };
        assert_eq!(kind("<Error><Code>NoSuchKey</Code></Error>"), ErrorKind::NotFound);
        assert_eq!(kind("<Error><Code>NoSuchBucket</Code></Error>"), ErrorKind::InvalidInput);
        assert_eq!(kind("404 page not found"), ErrorKind::Other);
    }
}
