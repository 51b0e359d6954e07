//! [`LendingEnv`]: lets the files of a store take space from its reserve when the disk has none.
//!
//! Space is lent for one write at a time, and just before it. So other programs hardly ever see it free.

use super::disk::Disk;
use super::reserve_file::MIN_FLOOR;
use crate::fs::filename::{FileName, is_store_file};
use crate::fs::{
    Background, DirLock, Env, LockMode, ReadyPages, TableQuota, WritableFile, lacks_space, unchanged,
};
use esker_table::ByteSource;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::Duration;

/// A table or an append to the log of at most this many bytes may take the floor. That is enough for a range
/// delete.
const SMALL: u64 = 16 << 10;

/// An append to the MANIFEST of more than this many bytes always needs a new block.
const LONG_STATE: usize = 4 << 10;

/// The loan for a name, if a small one was not enough. XFS makes none with less than about 200 KiB free.
/// While another program writes, small steps never reach that, and hand it all of the reserve.
const FOR_A_NAME: u64 = 256 << 10;

/// The disk is nearly full with less free space than this, or than the reserve has.
const LITTLE: u64 = 1 << 20;

/// See the head of this file.
#[derive(Debug)]
pub(crate) struct LendingEnv {
    env: Arc<dyn Env>,
    disk: Arc<Disk>,
}

impl Disk {
    /// Repeats `write` while it lacks space, and lends it `bytes` more each time.
    fn repeat<T>(&self, bytes: u64, mut kept: u64, write: impl Fn() -> io::Result<T>) -> io::Result<T> {
        // Only the loans of this call count. A flush may borrow much more meanwhile.
        let mut lent = 0;
        loop {
            let error = match write() {
                Err(error) if lacks_space(&error) => error,
                written => return written,
            };
            match self.lend(bytes, kept) {
                0 => return Err(error),
                loan => lent += loan,
            }
            // No write needs this much. So somebody else takes the loans, and would take the floor too.
            if lent > bytes + MIN_FLOOR {
                kept = self.floor();
            }
        }
    }

    /// Runs a call that makes a name. That may need much more free space than it takes.
    fn make_name<T>(&self, make: impl Fn() -> io::Result<T>) -> io::Result<T> {
        match make() {
            Err(error) if lacks_space(&error) && self.lend(SMALL, 0) > 0 => {}
            made => return made,
        }
        let before = self.lengths();
        let made = self.repeat(FOR_A_NAME, 0, make);
        self.take_back_loans(Some(before));
        made
    }

    /// What a write of user data must leave.
    fn kept_from(&self, bytes: u64) -> u64 {
        if bytes <= SMALL { 0 } else { self.floor() }
    }

    fn is_nearly_full(&self) -> bool {
        self.free().is_some_and(|free| free < self.held().max(LITTLE))
    }
}

impl LendingEnv {
    pub(crate) fn wrap(env: Arc<dyn Env>, disk: Arc<Disk>) -> Arc<dyn Env> {
        Arc::new(LendingEnv { env, disk })
    }

    /// The name of a file of the store. Checkpoints and backups get no loans.
    fn own_name<'p>(&self, path: &'p Path) -> Option<&'p str> {
        let first = path.strip_prefix(&self.disk.dir).ok()?.iter().next()?;
        first.to_str().filter(|name| is_store_file(name))
    }

    /// Runs a call that makes the name `path`.
    fn name<T>(&self, path: &Path, make: impl Fn() -> io::Result<T>) -> io::Result<T> {
        if self.own_name(path).is_some() { self.disk.make_name(make) } else { make() }
    }

    fn borrower(&self, path: &Path, file: Box<dyn WritableFile>) -> Box<dyn WritableFile> {
        let Some(content) = self.own_name(path).map(Content::of) else { return file };
        Box::new(Borrower { file, content, table_bytes: AtomicU64::new(0), disk: self.disk.clone() })
    }

    /// Called when the file at `path` was replaced or removed. For a table or a log, the store itself
    /// replenishes the reserve.
    fn take_freed_space(&self, path: &Path) {
        if self.own_name(path).map(Content::of) == Some(Content::State) {
            self.disk.take_back_loans(None);
        }
    }
}

impl Env for LendingEnv {
    fn create(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        Ok(self.borrower(path, self.name(path, || self.env.create(path))?))
    }

    fn create_mapped(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        // A map takes space ahead.
        if self.disk.is_nearly_full() {
            return self.create(path);
        }
        Ok(self.borrower(path, self.name(path, || self.env.create_mapped(path))?))
    }

    fn reopen(&self, path: &Path, len: u64, is_mapped: bool) -> io::Result<Box<dyn WritableFile>> {
        Ok(self.borrower(path, self.env.reopen(path, len, is_mapped && !self.disk.is_nearly_full())?))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.name(path, || self.env.create_dir_all(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.name(to, || self.env.rename(from, to))?;
        self.take_freed_space(to);
        Ok(())
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.name(to, || self.env.hard_link(from, to))
    }

    // Cutting a file writes its last block, and btrfs needs a new one for that.
    fn write_again(&self, path: &Path, from: u64, end: u64) -> io::Result<()> {
        self.disk.repeat(SMALL, 0, || self.env.write_again(path, from, end))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.env.remove_file(path)?;
        self.disk.note_removal();
        self.take_freed_space(path);
        Ok(())
    }

    unchanged! {
        fn hold(dir: &Path) -> io::Result<Option<Arc<dyn Env>>>;
        fn absolute(path: &Path) -> io::Result<PathBuf>;
        fn canonicalize(path: &Path) -> io::Result<PathBuf>;
        fn open(path: &Path) -> io::Result<Arc<dyn ByteSource>>;
        fn open_direct(path: &Path) -> io::Result<Arc<dyn ByteSource>>;
        fn map(path: &Path, len: u64) -> io::Result<Arc<dyn ByteSource>>;
        fn truncate(path: &Path, len: u64) -> io::Result<()>;
        fn sync_file(path: &Path) -> io::Result<()>;
        fn file_len(path: &Path) -> io::Result<u64>;
        fn fingerprint(path: &Path) -> Option<u64>;
        fn read_dir(path: &Path) -> io::Result<Vec<String>>;
        fn remove_dir(path: &Path) -> io::Result<()>;
        fn remove_dir_all(path: &Path) -> io::Result<()>;
        fn sync_dir(path: &Path) -> io::Result<()>;
        fn lock(path: &Path, mode: LockMode) -> io::Result<Box<dyn DirLock>>;
        fn is_locked(path: &Path) -> bool;
        fn now_millis() -> u64;
        fn monotonic() -> Duration;
        fn free_space(dir: &Path) -> Option<u64>;
        fn update_free_space(dir: &Path) -> ();
        fn allocate(path: &Path, len: u64) -> io::Result<()>;
        fn is_linked(path: &Path) -> bool;
        fn memory_limit() -> Option<u64>;
        fn are_reads_cold(reads: usize) -> bool;
        fn file_limit() -> Option<u64>;
        fn table_quota() -> Arc<TableQuota>;
        fn background() -> Background;
        fn lower_priority(niceness: u8) -> ();
        fn spawn(name: &str, work: Box<dyn FnOnce() + Send>) -> io::Result<JoinHandle<()>>;
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Content {
    Log,
    Table,
    /// The MANIFEST, and whatever else an opening may have to write.
    State,
}

impl Content {
    fn of(name: &str) -> Content {
        match FileName::parse(name) {
            Some(FileName::Wal(_)) => Content::Log,
            Some(FileName::Table(_) | FileName::TableTmp(_) | FileName::Spill(_)) => Content::Table,
            _ => Content::State,
        }
    }
}

/// A file that gets loans.
#[derive(Debug)]
struct Borrower {
    file: Box<dyn WritableFile>,
    content: Content,
    table_bytes: AtomicU64,
    disk: Arc<Disk>,
}

impl Borrower {
    /// A long append can afford a look at the disk, and need not fill it to the last block.
    #[cold]
    fn borrow_ahead(&self, bytes: u64) {
        let lacking = self.disk.free().map_or(0, |free| (bytes + SMALL).saturating_sub(free));
        if lacking > 0 {
            self.disk.lend(lacking, self.disk.floor());
        }
    }

    #[cold]
    fn append_again(&self, bytes: &[u8], error: io::Error) -> io::Result<()> {
        let len = bytes.len() as u64;
        let kept = match self.content {
            Content::Log => self.disk.kept_from(len),
            Content::Table => self.disk.kept_from(self.table_bytes.load(Relaxed)),
            Content::State => 0,
        };
        if !lacks_space(&error) || !self.file.appends_again() || self.disk.lend(len, kept) == 0 {
            return Err(error);
        }
        let appended = self.disk.repeat(len, kept, || self.file.append(bytes));
        // The log and a table soon need the rest of their loan. The next edit may be hours away.
        if self.content == Content::State {
            self.disk.take_back_loans(None);
        }
        appended
    }
}

impl WritableFile for Borrower {
    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        match self.content {
            Content::Table => {
                self.table_bytes.fetch_add(bytes.len() as u64, Relaxed);
                self.borrow_ahead(bytes.len() as u64);
            }
            Content::State if bytes.len() > LONG_STATE => self.borrow_ahead(bytes.len() as u64),
            Content::State | Content::Log => {}
        }
        self.file.append(bytes).or_else(|error| self.append_again(bytes, error))
    }

    fn ready_pages(&self) -> Option<&dyn ReadyPages> {
        self.file.ready_pages()
    }

    fn prepare(&self) {
        self.file.prepare();
    }

    fn appends_again(&self) -> bool {
        self.file.appends_again()
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }

    fn start_writeback(&self, offset: u64, len: u64) -> io::Result<()> {
        self.file.start_writeback(offset, len)
    }

    fn reserve(&self, from: u64, end: u64) -> io::Result<()> {
        if self.disk.is_nearly_full() { Ok(()) } else { self.file.reserve(from, end) }
    }

    fn take_back(&self, end: u64) -> io::Result<()> {
        self.file.take_back(end)
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::reserve_file::MIN_PIECE;
    use super::*;
    use crate::fs::filename::RESERVE;
    use crate::fs::simulated::SimEnv;
    use std::cell::Cell;

    const HELD: u64 = 4 << 20;

    /// A reserve that has all of a disk of `held` bytes.
    fn full_disk(held: u64) -> (SimEnv, Arc<Disk>) {
        let env = SimEnv::new();
        env.set_capacity(Some(held));
        let reserve = Disk::new(Arc::new(env.clone()), Path::new("/"));
        env.allocate(&Path::new("/").join(RESERVE), held).unwrap();
        reserve.open(None);
        assert_eq!(reserve.held(), held);
        (env, reserve)
    }

    /// Makes a name on a full disk, as XFS does. Before each attempt, another program takes up to `greed`
    /// bytes. Returns the result, and what the reserve holds then.
    fn make_name(held: u64, greed: u64) -> (io::Result<()>, u64) {
        const NEEDED: u64 = 200 << 10;
        let (env, reserve) = full_disk(held);
        let made = reserve.make_name(|| {
            let left = reserve.free().unwrap().saturating_sub(greed);
            env.set_capacity(Some(env.used_space() + left));
            if left < NEEDED { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
        });
        (made, reserve.held())
    }

    #[test]
    fn the_room_that_a_name_needs_is_taken_back_at_once() {
        for before in [MIN_FLOOR, HELD] {
            let (made, held) = make_name(before, 0);
            made.unwrap();
            assert_eq!(held, before - MIN_PIECE);
        }
    }

    #[test]
    fn a_program_that_writes_meanwhile_gets_little_of_the_reserve() {
        let (made, held) = make_name(HELD, MIN_PIECE);
        made.unwrap();
        assert_eq!(held, HELD - 2 * MIN_PIECE);
    }

    #[test]
    fn a_call_that_loses_all_of_its_loans_ends_at_the_floor() {
        let (made, held) = make_name(HELD, u64::MAX);
        assert!(made.is_err_and(|error| lacks_space(&error)));
        assert_eq!(held, MIN_FLOOR);
    }

    #[test]
    fn what_a_flush_borrows_meanwhile_does_not_keep_a_small_write_from_the_floor() {
        let (_env, reserve) = full_disk(HELD);
        let attempts = Cell::new(0);
        let written = reserve.repeat(SMALL, 0, || {
            // The flush takes all that is above the floor, and the first loan of the write.
            reserve.lend(HELD, reserve.floor());
            attempts.set(attempts.get() + 1);
            if attempts.get() <= 2 { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
        });
        written.unwrap();
        assert_eq!(reserve.held(), MIN_FLOOR - 2 * MIN_PIECE);
    }
}
