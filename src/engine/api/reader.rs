//! Opens a store for reading while another process writes to it.

use super::{Builder, Db};
use crate::error::{Error, Result};
use crate::store;
use std::path::Path;

/// # Read a store that another process writes
impl Db {
    /// Opens a store for reading, whether or not a writer has it open. Any number of readers may do so, in
    /// any processes.
    ///
    /// A reader sees all writes up to one moment: at least those that had returned before this call. It stays
    /// there until it [catches up](Db::catch_up). Writes that are not in the log appear only after their
    /// flush. On Linux it syncs what it is about to show, so a power loss undoes none of it. It judges expiry
    /// by the clock, so an entry that the writer has renewed may expire in a reader that is behind.
    ///
    /// A reader needs its own handles: open keyspaces on it, also [typed](Db::typed_keyspace) ones, with no
    /// options or with the writer's. Its writes and commits fail with `ReadOnly`.
    ///
    /// A reader takes no lock and writes nothing, so it needs no right to write. Writers come and go without
    /// regard to it. It keeps the files of its moment open, so their space is free only when it catches up or
    /// ends. It can keep 5/8 of `vm.max_map_count` tables. A read of a further one that the writer has
    /// removed fails with `Io`. Reader and writer must be on one machine, because a network file system does
    /// not keep a removed file for its readers.
    ///
    /// # Errors
    /// Those of [`Builder::open`], but never `Locked`. `Busy` if the writer changes its files faster than
    /// they can be listed.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// let writer = esker::Db::open(dir.path())?;
    /// writer.put("price", "10")?;
    /// let reader = esker::Db::open_reader(dir.path())?;
    /// writer.put("price", "12")?;
    /// assert_eq!(reader.get("price")?.unwrap(), "10");
    /// reader.catch_up()?;
    /// assert_eq!(reader.get("price")?.unwrap(), "12");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "open_as_secondary")]
    pub fn open_reader(path: impl AsRef<Path>) -> Result<Db> {
        Builder::new().open_reader(path)
    }

    /// Moves a [reader](Db::open_reader) to the present, in all keyspaces at once. Returns whether there were
    /// new writes; a new keyspace alone is none. Its handles stay valid. Its snapshots, ranges and cursors
    /// stay where they are, and keep their files open.
    ///
    /// It lists the directory, and reads what is new in the log and the MANIFEST. Snapshots share the
    /// memtables. If a keyspace was flushed, its entries that are still unflushed are copied to new
    /// memtables. It waits for a checkpoint, a backup or a verification by this reader.
    ///
    /// Rarely, it reads the whole log again, which is at most about as long as the writer's memory budget.
    /// That happens after an error, after a keyspace has got another name or other options, and with a new
    /// MANIFEST. A writer may begin one when it opens or closes, and does so after 1 MiB or more of edits.
    ///
    /// # Errors
    /// `Invalid` if the store was not opened as a reader, or if it was repaired since, or if another store
    /// has taken its path: open it again. A reader stays with a directory that was only moved or destroyed.
    /// `Closed`. Those of [`open_reader`](Db::open_reader). After an error, the reader stays where it was.
    #[doc(alias = "try_catch_up_with_primary")]
    pub fn catch_up(&self) -> Result<bool> {
        let core = self.core();
        core.store.health.check_open()?;
        let no_reader =
            || Error::invalid("catch_up", "only a store that was opened by `open_reader` can fall behind");
        store::catch_up(core, core.reader.as_ref().ok_or_else(no_reader)?)
    }
}

/// # Read a store that another process writes
impl Builder {
    /// Like [`Db::open_reader`], with these options.
    ///
    /// # Errors
    /// Those of [`Db::open_reader`].
    pub fn open_reader(mut self, path: impl AsRef<Path>) -> Result<Db> {
        (self.settings.read_only, self.settings.is_reader) = (true, true);
        self.open(path)
    }
}
