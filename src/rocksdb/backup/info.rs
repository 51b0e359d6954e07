//! [`BackupInfo`]: what a program learns about a backup of either engine.

/// A backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupInfo {
    /// Its id. Later backups have higher ones.
    pub id: u32,
    /// When it was made, in seconds since 1970.
    pub seconds: u64,
    /// The size of its files, with those that it shares.
    pub bytes: u64,
    /// The number of its files.
    pub files: u32,
}
