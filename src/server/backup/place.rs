//! The place of backups that an argument or an option names.

use esker::tools::BackupPlace;
use std::path::Path;

/// The scheme of a URL. One letter is a drive of Windows.
pub(crate) fn scheme_of(given: &Path) -> Option<&str> {
    let (scheme, _) = given.to_str()?.trim_start().split_once("://")?;
    (scheme.len() > 1 && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric())).then_some(scheme)
}

/// A bucket, with the settings in the environment, or else a directory. Sends no request.
pub(crate) fn place(given: &Path) -> Result<BackupPlace, String> {
    match scheme_of(given) {
        None => Ok(given.into()),
        Some(scheme) if scheme.eq_ignore_ascii_case("s3") => bucket(&given.to_string_lossy()),
        Some(scheme) => Err(format!(
            "backups cannot lie at {scheme}://; give a directory, or s3://BUCKET/PREFIX with the server in AWS_ENDPOINT_URL"
        )),
    }
}

#[cfg(feature = "s3")]
fn bucket(url: &str) -> Result<BackupPlace, String> {
    esker_s3::place(url).map_err(|error| error.to_string())
}

#[cfg(not(feature = "s3"))]
fn bucket(_: &str) -> Result<BackupPlace, String> {
    Err("this build of esker knows no buckets; install it with `--features s3`".to_owned())
}
