//! [`UnreadableTable`]: the damaged tables that the compactions of a keyspace leave out.

use crate::api::Keyspace;

/// A damaged table that compaction leaves out. See
/// [`KeyspaceOptions::keep_unreadable`](crate::KeyspaceOptions).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnreadableTable {
    /// The number in its name.
    pub number: u64,
    /// The first key that the table may have.
    pub first_key: Vec<u8>,
    /// The last key that the table may have.
    pub last_key: Vec<u8>,
    /// What is wrong with it.
    pub what: String,
}

/// # Handle damaged tables
impl Keyspace {
    /// The damaged tables that compactions or [scrubbing](crate::Db::set_scrubbing) have met since the store
    /// was opened, and those that it was opened without. They are not compacted. Reads return what is intact
    /// in them, and an error for the rest.
    ///
    /// Compactions add none unless
    /// [`KeyspaceOptions::keep_unreadable`](crate::KeyspaceOptions::keep_unreadable) is set, or the table is
    /// an attached one of another engine.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::KeyspaceOptions;
    /// let copies = db.create_keyspace("copies", KeyspaceOptions::new().keep_unreadable(true))?;
    /// for table in copies.unreadable_tables() {
    ///     // First write again what the table may have lost, from another copy.
    ///     copies.give_up_unreadable(table.number);
    /// }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn unreadable_tables(&self) -> Vec<UnreadableTable> {
        if self.core().is_inherited() {
            return Vec::new();
        }
        let errors = self.state.unreadable.all();
        if errors.is_empty() {
            return Vec::new();
        }
        let version = self.state.version();
        let described = errors.into_iter().filter_map(|(number, error)| {
            let table = version.all_tables().find(|table| table.number == number)?;
            let (first_key, last_key) = (table.smallest.clone(), table.largest.clone());
            Some(UnreadableTable { number, first_key, last_key, what: error.to_string() })
        });
        described.collect()
    }

    /// Accepts the loss of the damaged entries in one of the [unreadable
    /// tables](Keyspace::unreadable_tables). Background work replaces the table by one with the intact
    /// entries. From then on, reads return no errors for the lost keys: each is absent, or has an older value
    /// again.
    pub fn give_up_unreadable(&self, number: u64) {
        if self.core().is_inherited() {
            return;
        }
        self.state.unreadable.give_up(number);
        self.core().wake_for(&self.state);
    }
}
