//! The calls that [encrypt](crate::encryption) a store, and change its keys.

use crate::api::{Builder, Db, EncryptionStats};
use crate::background;
use crate::encryption::MasterKey;
use crate::error::{Error, Result};
use crate::store::Core;

/// # Encrypt a store
impl Builder {
    /// [Encrypts](crate::encryption) a new store with this key, or opens one that has it. The key is 32
    /// random bytes, or a [`MasterKey`]. If it is lost, so is the store. A store that is not encrypted is
    /// refused, unless [`encrypt_existing`](Builder::encrypt_existing) is set.
    ///
    /// From then on, the messages of all stores in this process show only the lengths of users' keys.
    pub fn encryption_key(mut self, key: impl Into<MasterKey>) -> Self {
        self.settings.master_key = Some(key.into());
        self
    }

    /// Whether a store that is not encrypted, or not wholly, opens with the [key](Builder::encryption_key).
    /// All new files are then encrypted, and [`Db::retire_keys`] encrypts the old ones. Set it only while the
    /// store [has plain files](EncryptionStats::has_plain_files): with it, anybody who can write to the
    /// directory can replace the whole store by a plain one. Default false.
    pub fn encrypt_existing(mut self, yes: bool) -> Self {
        self.settings.encrypts_existing = yes;
        self
    }
}

/// # Change encryption keys
impl Db {
    /// Replaces the master key at once, and encrypts all further files with a new data key. It rewrites no
    /// data. Giving the same master key again changes only the data key.
    ///
    /// Checkpoints and backups keep the master key of their time. It and their file `KEYS` also open the
    /// files of this store that have an old data key. So if it has leaked, call
    /// [`retire_keys`](Db::retire_keys) next. A [reader](Db::open_reader) needs the new key to catch up; see
    /// [`MasterKey::or`].
    ///
    /// # Errors
    /// `Invalid` if the store is not encrypted. `ReadOnly`, `Closed`, `Io`. After a crash, or an error whose
    /// [outcome is unknown](Error::is_outcome_unknown), keep both keys: one of them opens the store.
    ///
    /// ```
    /// # #[cfg(feature = "encryption")] {
    /// # let dir = tempfile::tempdir()?;
    /// # let (old, new) = ([1; 32], [2; 32]);
    /// let db = esker::Db::builder().encryption_key(old).open(dir.path())?;
    /// db.change_key(new)?;
    /// assert!(db.retire_keys()?.is_done());
    /// # }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn change_key(&self, key: impl Into<MasterKey>) -> Result<()> {
        background::change_key(self.encrypted("change_key")?, key.into())
    }

    /// Rewrites all files that have an old data key or none, and then forgets those keys. It runs on the
    /// caller's thread, beside reads and writes. An interrupted call keeps its progress.
    ///
    /// A key stays while a file on disk has it: a replaced table that a cursor or a backup reads, the log of
    /// a subscription that is behind, a [damaged table](crate::Keyspace::unreadable_tables), or a file that a
    /// [repair](crate::tools::repair) has moved to `lost`. The result [tells](EncryptionStats::is_done), and
    /// a later call goes on.
    ///
    /// # Errors
    /// Those of [`compact`](crate::Keyspace::compact). `Invalid` if the store is not encrypted.
    pub fn retire_keys(&self) -> Result<EncryptionStats> {
        let core = self.encrypted("retire_keys")?;
        background::retire_keys(core).map(|()| EncryptionStats::of(core).unwrap_or_default())
    }

    fn encrypted(&self, call: &'static str) -> Result<&Core> {
        let core = self.core();
        core.store.health.check_writable()?;
        if !core.store.keys().is_encrypted() {
            return Err(Error::invalid(
                call,
                "the store is not encrypted; open it with a key and `encrypt_existing`",
            ));
        }
        Ok(core)
    }
}
