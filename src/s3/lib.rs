//! Backups of [Esker](esker) in S3, or in a server that speaks its protocol and has conditional puts.
//!
//! ```no_run
//! use esker::tools::ContinuousOptions;
//! let db = esker::Db::open("store")?;
//! let place = esker_s3::place("s3://backups/shop")?;
//! let backup = db.back_up_continuously(place, ContinuousOptions::new())?;
//! db.put("order", "paid")?;
//! backup.finish(std::time::Duration::from_secs(30))?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! All calls block. The crate has its own threads for the network, so the caller may run in any runtime, or
//! in none. It makes `ring` the default cryptography of `rustls`, unless the program has chosen one.
//!
//! A request that is throttled, breaks or makes no progress is repeated for 90 seconds, with growing pauses.

mod answer;
mod bucket;
mod client;
mod connection;
mod failure;
mod multipart;
mod policy;
mod progress;
mod settings;
#[cfg(test)]
mod test_requests;
#[cfg(test)]
mod test_server;
mod tls;
mod transport;

use esker::tools::BackupPlace;
use std::io;
use std::sync::Arc;

/// The place `s3://BUCKET/PREFIX`, with the [settings](place_with) in the environment. Sends no request.
///
/// # Errors
/// Those of [`place_with`].
pub fn place(url: &str) -> io::Result<BackupPlace> {
    let as_text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
        (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned())
    };
    place_with(url, std::env::vars_os().map(as_text))
}

/// Like [`place`], with these variables in place of the environment.
///
/// | variable | meaning |
/// |---|---|
/// | `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, `AWS_SESSION_TOKEN` | the credentials |
/// | `AWS_WEB_IDENTITY_TOKEN_FILE`, `AWS_ROLE_ARN` | a role to assume instead |
/// | `AWS_EC2_METADATA_DISABLED=false` | allows asking the machine or the container for credentials |
/// | `AWS_REGION` | the region of the bucket; `us-east-1` by default |
/// | `AWS_ENDPOINT_URL` | a server other than Amazon's, with `https://` or `http://` |
/// | `AWS_CA_BUNDLE` | a PEM file of authorities to trust beside those of the system |
/// | `AWS_READ_TIMEOUT` | how long a request may make no progress; `10s` by default |
///
/// The other `AWS_` variables of [`object_store`](object_store::aws::AmazonS3ConfigKey) count too. Files in
/// `~/.aws` do not.
///
/// # Errors
/// `InvalidInput` if the URL or a variable is wrong, or if credentials are missing. Others if the system
/// gives no thread.
pub fn place_with(
    url: &str,
    variables: impl IntoIterator<Item = (String, String)>,
) -> io::Result<BackupPlace> {
    let settings = settings::Settings::read(url, variables)?;
    Ok(BackupPlace::bucket(Arc::new(bucket::S3Bucket::new(settings)?)))
}
