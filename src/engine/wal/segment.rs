//! [`Segment`]: the log file to which new records are appended.

use crate::encryption::Keys;
use crate::fs::filename::FileName;
use crate::fs::{Env, ReadyPages, WritableFile};
use crate::options::TableIo;
use crate::record::{HEADER_LEN, LogHeader, LogKey, LogKind, append_encrypted, begin_log};
use crate::sync::{AtomicU64, Mutex, Ordering, lock};
use crate::{Error, Result};
use esker_table::footer::Features;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

/// The most zeros that are preallocated after the records. They are topped up when an eighth is left. A
/// record that overwrites zeros changes neither the file's length nor its block addresses, so its sync needs
/// one write to the device instead of two. A segment that is never synced while it is written gets only the
/// zeros that a memory map needs.
const ROOM: u64 = 256 << 10;
/// A segment gets this many zeros for each of its syncs so far, and none for the first few. So a short run or
/// a small store writes few.
const ROOM_FOR_A_SYNC: u64 = 4 << 10;
const FEW_SYNCS: u64 = 4;
/// No zeros are preallocated before a sync of more than this many bytes. Writing the zeros is cheap only
/// while a sync spends most of its time waiting for the device.
const SHORT_SYNC: u64 = 64 << 10;

/// A segment of the log that is being written. The caller must not append concurrently. A sync may run during
/// an append.
#[derive(Debug)]
pub(crate) struct Segment {
    number: u64,
    path: PathBuf,
    file: Box<dyn WritableFile>,
    /// Must follow `file`, so that it is dropped after the file is closed.
    while_open: Arc<()>,
    key: Option<LogKey>,
    /// How many bytes were handed to the operating system, without those of a running lease.
    len: AtomicU64,
    /// How many bytes are known to be on the device.
    synced: AtomicU64,
    /// The offset at which the preallocated zeros end, or `u64::MAX` if preallocation has stopped. Only the
    /// thread that has the right to append changes this.
    room_end: AtomicU64,
    /// How many short syncs have asked for zeros. The same thread changes this.
    short_syncs: std::sync::atomic::AtomicU64,
    /// Whether bytes of a failed append may follow the records. Only the thread that has the right to append
    /// uses this.
    has_rest: AtomicBool,
    /// Set if records may be written through a memory map: the length at the opening. Such a file
    /// preallocates zeros by itself, once it grows.
    mapped_from: Option<u64>,
    /// Held during a sync. True after a sync has failed.
    sync_failed: Mutex<bool>,
}

impl Segment {
    /// Creates segment `number` after segment `previous` (0 if it is the first). The end of the previous
    /// segment is unknown.
    #[cfg(test)]
    pub(crate) fn create(env: &dyn Env, dir: &Path, number: u64, previous: u64) -> Result<Segment> {
        Segment::create_with(
            env,
            dir,
            number,
            (previous, 0),
            TableIo::Pread,
            Features::default(),
            &Keys::NONE,
        )
    }

    /// Creates segment `number` after segment `previous` (0 if it is the first), and makes its header and its
    /// name durable. `previous_end` is where the previous segment ends, or 0 if that is unknown. If it is not
    /// 0, everything up to there, including all earlier segments, must be durable. With [`TableIo::Mmap`],
    /// records may be written through a memory map.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn create_with(
        env: &dyn Env,
        dir: &Path,
        number: u64,
        (previous, previous_end): (u64, u64),
        io: TableIo,
        features: Features,
        keys: &Keys,
    ) -> Result<Segment> {
        let path = FileName::Wal(number).path(dir);
        let header = LogHeader { kind: LogKind::Wal, number, previous, previous_end };
        let (header, key) = begin_log(&header, features, keys).map_err(|e| Error::io(&path, "create", e))?;
        let created = match io {
            TableIo::Mmap => env.create_mapped(&path),
            TableIo::Pread => env.create(&path),
        };
        let file = created.map_err(|e| Error::io(&path, "create", e))?;
        let begun = file
            .append(&header)
            .map_err(|e| Error::io(&path, "write", e))
            .and_then(|()| file.sync().map_err(|e| Error::io(&path, "sync", e)))
            .and_then(|()| env.sync_dir(dir).map_err(|e| Error::io(dir, "sync", e)));
        if let Err(error) = begun {
            // Remove the file. Nothing refers to it yet, and the disk may be full.
            drop(file);
            let _ = env.remove_file(&path);
            return Err(error);
        }
        // A thread that trims or syncs the segment may hold it for longer than its file exists.
        let key = key.map(LogKey::leave_to_file);
        Ok(Segment { key, ..Segment::in_file(number, path, file, HEADER_LEN as u64, io) })
    }

    /// Goes on in segment `number`, which is durable up to `len` and not encrypted. Writes nothing. Returns
    /// `None` if other bytes follow, or if the file cannot be opened for that.
    pub(crate) fn reopen(
        env: &dyn Env,
        dir: &Path,
        (number, len): (u64, u64),
        io: TableIo,
    ) -> Option<Segment> {
        let path = FileName::Wal(number).path(dir);
        // An append to a linked file would change the other directory too.
        if env.file_len(&path).ok()? != len || env.is_linked(&path) {
            return None;
        }
        let file = env.reopen(&path, len, io == TableIo::Mmap).ok()?;
        Some(Segment::in_file(number, path, file, len, io))
    }

    fn in_file(number: u64, path: PathBuf, file: Box<dyn WritableFile>, len: u64, io: TableIo) -> Segment {
        Segment {
            number,
            path,
            file,
            while_open: Arc::default(),
            key: None,
            len: AtomicU64::new(len),
            synced: AtomicU64::new(len),
            room_end: AtomicU64::new(0),
            short_syncs: 0.into(),
            has_rest: AtomicBool::new(false),
            mapped_from: (io == TableIo::Mmap).then_some(len),
            sync_failed: Mutex::new(false),
        }
    }

    /// The number in the file's name.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Returns a reference that is dead once the file is closed.
    pub(crate) fn watch_file(&self) -> Weak<()> {
        Arc::downgrade(&self.while_open)
    }

    /// How many bytes were appended, including the header. Outside of a lease, the next record goes here.
    pub(crate) fn len(&self) -> u64 {
        self.len.load(Ordering::Acquire)
    }

    /// How many bytes are known to be on the device.
    pub(crate) fn synced(&self) -> u64 {
        self.synced.load(Ordering::Acquire)
    }

    /// Appends encoded records. They must have been encoded for the offset [`len`](Segment::len). An
    /// encrypted segment leaves them encrypted, unless this fails.
    ///
    /// # Errors
    /// `Io`. The segment may then end with a part of the bytes. Nothing more may be appended, unless
    /// [`appends_again`](Segment::appends_again) allows it.
    pub(crate) fn append(&self, records: &mut [u8]) -> Result<()> {
        let appended = match &self.key {
            Some(key) => append_encrypted(&*self.file, key, self.len(), records),
            None => self.file.append(records),
        };
        if let Err(error) = appended {
            self.has_rest.store(true, Ordering::Relaxed);
            return Err(Error::io(&self.path, "write", error));
        }
        self.len.fetch_add(records.len() as u64, Ordering::AcqRel);
        Ok(())
    }

    /// The pages of the file, if it is mapped.
    #[inline]
    pub(crate) fn ready_pages(&self) -> Option<&dyn ReadyPages> {
        self.file.ready_pages()
    }

    #[inline]
    pub(crate) fn key(&self) -> Option<&LogKey> {
        self.key.as_ref()
    }

    /// Counts the next `bytes` of the ready pages as appended. They must be filled.
    pub(crate) fn advance(&self, bytes: u64) {
        let len = self.len.fetch_add(bytes, Ordering::AcqRel) + bytes;
        if let Some(pages) = self.ready_pages() {
            pages.advance(len);
        }
    }

    /// See [`WritableFile::prepare`].
    pub(crate) fn prepare(&self) {
        self.file.prepare();
    }

    /// Whether an append that failed for lack of space may be repeated.
    pub(crate) fn appends_again(&self) -> bool {
        self.file.appends_again()
    }

    /// Durably removes what a failed append has left after the records. Nobody may append during the call.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn cut_off_rest(&self) -> Result<()> {
        if self.has_rest.load(Ordering::Relaxed) {
            self.room_end.store(u64::MAX, Ordering::Relaxed);
            self.file.take_back(self.len()).map_err(|e| Error::io(&self.path, "shorten", e))?;
            self.sync()?;
            self.has_rest.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Preallocates more zeros if few remain and the next sync covers few bytes. Nobody may append during the
    /// call.
    pub(crate) fn make_room(&self) {
        let (len, room_end) = (self.len(), self.room_end.load(Ordering::Relaxed));
        if len - self.synced() > SHORT_SYNC {
            return;
        }
        let syncs = self.short_syncs.fetch_add(1, Ordering::Relaxed);
        let room = (syncs * ROOM_FOR_A_SYNC).min(ROOM);
        if syncs >= FEW_SYNCS && room_end < len + room / 8 {
            let _ = self.reserve(room_end.max(len), room);
        }
    }

    /// Preallocates zeros unconditionally, to check whether the disk has space. Nobody may append during the
    /// call.
    ///
    /// # Errors
    /// `Io` if there is no space. The zeros that were written are then cut off again.
    pub(crate) fn try_room(&self) -> Result<()> {
        self.reserve(self.len(), ROOM).map_err(|e| Error::io(&self.path, "make room in", e))
    }

    /// Writes zeros from `from` on, up to `room` bytes after the records. If the disk has no space for them,
    /// stops preallocating and truncates the existing zeros. If that fails too, the zeros stay until the
    /// segment is closed.
    fn reserve(&self, from: u64, room: u64) -> io::Result<()> {
        let len = self.len();
        let made = self.file.reserve(from, len + room).inspect_err(|_| drop(self.file.take_back(len)));
        self.room_end.store(if made.is_ok() { len + room } else { u64::MAX }, Ordering::Relaxed);
        made
    }

    /// Makes everything appended before this call durable.
    ///
    /// # Errors
    /// `Io`. The data may be lost, and a later successful sync would not prove otherwise. So all further
    /// syncs fail. To guarantee this, each sync waits for the previous one to finish.
    pub(crate) fn sync(&self) -> Result<()> {
        let mut failed = lock(&self.sync_failed);
        if *failed {
            return Err(Error::io(&self.path, "sync", io::Error::other("a sync of this file failed before")));
        }
        let covered = self.len();
        self.file.sync().map_err(|e| {
            *failed = true;
            Error::io(&self.path, "sync", e)
        })?;
        self.synced.fetch_max(covered, Ordering::AcqRel);
        Ok(())
    }

    /// Truncates the zeros after the records, and stops preallocating. Nobody may append during the call.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn end_here(&self) -> Result<()> {
        let has_grown_mapped = self.mapped_from.is_some_and(|from| self.len() > from);
        if self.room_end.swap(u64::MAX, Ordering::Relaxed) > 0 || has_grown_mapped {
            self.file.take_back(self.len()).map_err(|e| Error::io(&self.path, "shorten", e))?;
        }
        Ok(())
    }
}
