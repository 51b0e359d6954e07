//! [`BackupPlace`]: a directory or a bucket, as the user names it.

use super::bucket::Bucket;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Gets the bytes of each part of a transfer.
pub(super) type Progress = Arc<dyn Fn(u64) + Send + Sync>;

/// Where [backups](crate::tools::Backups) lie: a directory or a [`Bucket`]. Every path converts to this. Both
/// have the same layout, so any tool can copy one to the other.
#[derive(Clone)]
pub struct BackupPlace {
    /// The directory, or the URL of the bucket.
    pub(super) path: PathBuf,
    pub(super) bucket: Option<Arc<dyn Bucket>>,
    pub(super) progress: Option<Progress>,
}

impl BackupPlace {
    /// A place in object storage.
    pub fn bucket(bucket: Arc<dyn Bucket>) -> BackupPlace {
        BackupPlace { path: bucket.url().into(), bucket: Some(bucket), progress: None }
    }

    /// Calls `progress` with the bytes of each part that is copied or verified. Several threads may call it
    /// at once.
    #[must_use]
    pub fn on_progress(self, progress: impl Fn(u64) + Send + Sync + 'static) -> BackupPlace {
        BackupPlace { progress: Some(Arc::new(progress)), ..self }
    }

    /// The directory, unless this is a bucket.
    pub fn directory(&self) -> Option<&Path> {
        self.bucket.is_none().then_some(&self.path)
    }
}

impl<P: AsRef<Path>> From<P> for BackupPlace {
    fn from(directory: P) -> BackupPlace {
        BackupPlace { path: directory.as_ref().to_owned(), bucket: None, progress: None }
    }
}

/// The path or the URL.
impl fmt::Display for BackupPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.display().fmt(f)
    }
}

impl fmt::Debug for BackupPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("BackupPlace").field(&self.path).finish()
    }
}
