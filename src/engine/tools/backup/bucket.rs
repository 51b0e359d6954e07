//! [`Bucket`]: what backups need of object storage.

use std::ops::Range;
use std::time::Instant;
use std::{fmt, io};

/// How often a request is sent to a bucket that has no policy of its own.
const DEFAULT_ATTEMPTS: u32 = 3;

/// A place in object storage, such as a prefix of an S3 bucket. The crate `esker-s3` implements it. Names are
/// relative to the place, with `/` between folders. All calls block, and several threads call at once.
///
/// Each call must see the effects of all calls that have returned. A call that fails may still take effect,
/// up to 15 minutes later. [`put_if_absent`](Bucket::put_if_absent) and [`delete`](Bucket::delete) must not
/// repeat a request that may have had an effect, because Esker has to know of every request that may still
/// arrive. It repeats them itself, as [`wait_to_retry`](Bucket::wait_to_retry) says. The other calls should
/// retry. Every call must end when it makes no progress.
///
/// These kinds of error say that a call has had no effect: `NotFound` for a missing object, but not for a
/// missing bucket; `AlreadyExists`; `PermissionDenied`; `InvalidInput`; `ResourceBusy`, as for throttling;
/// `StorageFull`; `Unsupported`. No error may show a secret.
pub trait Bucket: Send + Sync + fmt::Debug {
    /// Names the place in messages, such as `s3://backups/shop`.
    fn url(&self) -> String;

    /// Creates or replaces an object with the `len` bytes of `content`. It appears whole or not at all.
    ///
    /// # Errors
    /// Any, also those of `content`.
    fn put(&self, name: &str, len: u64, content: &mut dyn io::Read) -> io::Result<()>;

    /// Creates an object, unless it exists.
    ///
    /// # Errors
    /// `AlreadyExists`, also if another call is creating it. Any other.
    fn put_if_absent(&self, name: &str, bytes: &[u8]) -> io::Result<()>;

    /// Reads a range of an object, or all of it. Returns fewer bytes if the object ends earlier. The range is
    /// not empty.
    ///
    /// # Errors
    /// `NotFound`. Any other.
    fn get(&self, name: &str, range: Option<Range<u64>>) -> io::Result<Vec<u8>>;

    /// The objects and folders directly in `folder`, in any order. The top folder has the name `""`. A
    /// missing one is empty.
    ///
    /// # Errors
    /// Any.
    fn list(&self, folder: &str) -> io::Result<Vec<BucketEntry>>;

    /// Removes an object, if it exists.
    ///
    /// # Errors
    /// Any.
    fn delete(&self, name: &str) -> io::Result<()>;

    /// Pauses before Esker repeats a request that was first sent at `began`, and has failed so many times.
    /// Returns `false` to give up. The default allows three attempts, without a pause.
    fn wait_to_retry(&self, failures: u32, began: Instant) -> bool {
        let _ = began;
        failures < DEFAULT_ATTEMPTS
    }
}

/// An object or a folder in a [`Bucket`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketEntry {
    /// Its name within its folder.
    pub name: String,
    /// Its length in bytes. 0 for a folder.
    pub len: u64,
    /// When it was written, in milliseconds since 1970 by the server's clock. 0 for a folder.
    pub modified_millis: u64,
}

/// Whether a call that has failed so may still take effect.
pub(super) fn is_in_doubt(error: &io::Error) -> bool {
    use io::ErrorKind::{
        AlreadyExists, InvalidInput, NotFound, PermissionDenied, ResourceBusy, StorageFull, Unsupported,
    };
    ![AlreadyExists, InvalidInput, NotFound, PermissionDenied, ResourceBusy, StorageFull, Unsupported]
        .contains(&error.kind())
}

/// Sends a request until its outcome is known, or the bucket gives up.
pub(super) fn retry<T>(bucket: &dyn Bucket, request: impl Fn() -> io::Result<T>) -> io::Result<T> {
    let began = Instant::now();
    let mut failures = 0;
    loop {
        let outcome = request();
        failures += 1;
        if !outcome.as_ref().is_err_and(is_in_doubt) || !bucket.wait_to_retry(failures, began) {
            return outcome;
        }
    }
}
