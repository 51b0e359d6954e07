//! [`Outbox`]: the chunks that wait to be sent, in order for each archive.
//! Those that wait long are saved in files of the store,
//! so that they survive a restart. A chunk is always sent as it was made, so sending it twice does no harm.

use crate::context::StoreContext;
use crate::error::{Error, Result};
use crate::fs::WritableFile;
use crate::fs::filename::{KEPT_LOG, UNSENT};
use crate::store::directory::create_dir;
use crate::tools::backup::archive::Chunk;
use crate::tools::backup::place::BackupPlace;
use esker_table::Slice;
use esker_table::codec::checksum::crc32c;
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;

/// A file takes no further chunk from this length on, so that space returns while a backlog is sent.
const FILE_BYTES: u64 = 4 << 20;

/// A chunk in a file.
struct Saved {
    chunk: Chunk,
    file: u64,
    offset: u64,
    len: usize,
}

/// See the head of this file.
pub(super) struct Outbox {
    store: Arc<StoreContext>,
    /// Each header's checksum covers this name, so that no chunk goes to another place.
    place: String,
    saved: VecDeque<Saved>,
    /// The chunk after those. It is of the current archive.
    unsaved: Option<(Chunk, Slice)>,
    /// The length of each file, by its number.
    files: BTreeMap<u64, u64>,
    /// The highest number that a file has had.
    last_file: u64,
    /// The last file, while it takes chunks.
    open: Option<(u64, Box<dyn WritableFile>)>,
}

impl Outbox {
    pub(super) fn new(store: Arc<StoreContext>, place: &BackupPlace) -> Outbox {
        let place = place.to_string();
        Outbox {
            store,
            place,
            saved: VecDeque::new(),
            unsaved: None,
            files: BTreeMap::new(),
            last_file: 0,
            open: None,
        }
    }

    /// Takes over what earlier backups have left. What is damaged becomes a gap, of which restores warn.
    pub(super) fn load(&mut self) {
        let env = self.store.env.clone();
        let names = env.read_dir(&self.folder()).unwrap_or_default();
        let mut numbers =
            Vec::from_iter(names.iter().filter_map(|name| name.strip_prefix(UNSENT)?.parse().ok()));
        numbers.sort_unstable();
        self.last_file = numbers.last().copied().unwrap_or(0);
        for file in numbers {
            let bytes = env.open(&self.path(file)).and_then(|source| source.read(0, source.len() as usize));
            // The next start may be able to read it, and then sends the later ones too.
            let report = |error| self.store.events.report(&Error::io(&self.path(file), "read", error));
            let Ok(bytes) = bytes.map_err(report) else { break };
            self.files.insert(file, bytes.len() as u64);
            let mut start = 0;
            while let Some(saved) = self.parse(file, &bytes, start) {
                start = saved.offset as usize + saved.len;
                let leaves_hole = |Saved { chunk, .. }: &Saved| {
                    chunk.archive == saved.chunk.archive
                        && chunk.last.checked_add(1) != Some(saved.chunk.first)
                };
                if !self.saved.back().is_some_and(leaves_hole) {
                    self.saved.push_back(saved);
                }
            }
        }
        self.remove_sent();
    }

    fn header(&self, chunk: &Chunk, len: usize) -> String {
        let words = format!("{:032x} {} {len}", chunk.archive, chunk.file_name());
        format!("{words} {:08x}\n", crc32c(format!("{words} {}", self.place).as_bytes()))
    }

    /// The intact record at `start`, if there is one.
    fn parse(&self, file: u64, bytes: &[u8], start: usize) -> Option<Saved> {
        let header = str::from_utf8(bytes[start..].split_inclusive(|byte| *byte == b'\n').next()?).ok()?;
        let [archive, name, len, _] = Vec::from_iter(header.split(' '))[..] else { return None };
        let chunk = Chunk::parse(u128::from_str_radix(archive, 16).ok()?, name)?;
        let len = len.parse().ok()?;
        let offset = start + header.len();
        let is_intact =
            header == self.header(&chunk, len) && crc32c(bytes[offset..].get(..len)?) == chunk.crc;
        is_intact.then_some(Saved { chunk, file, offset: offset as u64, len })
    }

    fn folder(&self) -> PathBuf {
        self.store.dir.join(KEPT_LOG)
    }

    fn path(&self, file: u64) -> PathBuf {
        self.folder().join(format!("{UNSENT}{file}"))
    }

    /// The size of its files.
    pub(super) fn saved_bytes(&self) -> u64 {
        self.files.values().sum()
    }

    /// The size of the chunk that is only in memory.
    pub(super) fn unsaved_bytes(&self) -> Option<u64> {
        self.unsaved.as_ref().map(|(_, bytes)| bytes.len() as u64)
    }

    pub(super) fn push(&mut self, chunk: Chunk, bytes: Slice) {
        debug_assert!(self.unsaved.is_none(), "a chunk is neither sent nor saved");
        self.unsaved = Some((chunk, bytes));
    }

    /// Forgets the chunk that is only in memory.
    pub(super) fn drop_unsaved(&mut self) {
        self.unsaved = None;
    }

    /// The index of the first saved chunk of the oldest archive, or of the newest one.
    fn start_of(&self, archive: u128) -> usize {
        if self.oldest_archive() == Some(archive) {
            return 0;
        }
        self.saved.partition_point(|saved| saved.chunk.archive != archive)
    }

    pub(super) fn oldest_archive(&self) -> Option<u128> {
        self.saved.front().map(|saved| saved.chunk.archive)
    }

    /// How many chunks of the newest archive are saved.
    pub(super) fn saved_chunks(&self, archive: u128) -> usize {
        self.saved.len() - self.start_of(archive)
    }

    /// The first chunk of the oldest archive, or of the newest one.
    pub(super) fn front(&self, archive: u128) -> Option<Chunk> {
        let saved = self.saved.get(self.start_of(archive)).map(|saved| saved.chunk);
        saved.or(self.unsaved.as_ref().map(|(chunk, _)| *chunk))
    }

    /// The bytes of that chunk.
    pub(super) fn read_front(&self, archive: u128) -> Result<Slice> {
        let Some(&Saved { chunk, file, offset, len }) = self.saved.get(self.start_of(archive)) else {
            return Ok(self.unsaved.as_ref().map(|(_, bytes)| bytes.clone()).unwrap_or_default());
        };
        let path = self.path(file);
        let bytes = self.store.env.open(&path).and_then(|source| source.read(offset, len));
        let bytes = bytes.map_err(|error| Error::io(&path, "read", error))?;
        if crc32c(&bytes) != chunk.crc {
            return Err(Error::corruption(
                &path,
                offset,
                "its checksum is wrong; a new generation replaces it",
            ));
        }
        Ok(bytes)
    }

    pub(super) fn pop(&mut self, archive: u128) {
        if self.saved.remove(self.start_of(archive)).is_none() {
            self.unsaved = None;
        }
        self.remove_sent();
    }

    /// Drops the chunks of an archive.
    pub(super) fn discard(&mut self, archive: u128) {
        self.saved.retain(|saved| saved.chunk.archive != archive);
        self.unsaved.take_if(|(chunk, _)| chunk.archive == archive);
        self.remove_sent();
    }

    fn remove_sent(&mut self) {
        let is_needed = |file: &u64| self.saved.binary_search_by_key(file, |saved| saved.file).is_ok();
        for file in Vec::from_iter(self.files.keys().copied().filter(|file| !is_needed(file))) {
            self.open.take_if(|(open, _)| *open == file);
            self.files.remove(&file);
            // The next start tries again.
            let _ = self.store.env.remove_file(&self.path(file));
        }
    }

    /// Moves the last chunk from memory to a file, durably.
    pub(super) fn save(&mut self) -> Result<()> {
        let Some((chunk, bytes)) = self.unsaved.clone() else { return Ok(()) };
        // After a failure the file may be torn, so it is not taken again.
        let (file, writer) = self.open.take().map_or_else(|| self.create(), Ok)?;
        let header = self.header(&chunk, bytes.len());
        if let Err(error) = writer.append(&[header.as_bytes(), &bytes].concat()).and_then(|()| writer.sync())
        {
            drop(writer);
            self.remove_sent();
            return Err(Error::io(&self.path(file), "write", error));
        }
        let end = self.files.entry(file).or_default();
        let offset = *end + header.len() as u64;
        *end = offset + bytes.len() as u64;
        self.open = (*end < FILE_BYTES).then_some((file, writer));
        self.saved.push_back(Saved { chunk, file, offset, len: bytes.len() });
        self.unsaved = None;
        Ok(())
    }

    /// Closes the last file.
    pub(super) fn close(&mut self) {
        self.open = None;
    }

    fn create(&mut self) -> Result<(u64, Box<dyn WritableFile>)> {
        let env = &*self.store.env;
        self.last_file = self.last_file.saturating_add(1);
        let file = self.last_file;
        let path = self.path(file);
        create_dir(env, &self.folder())?;
        let writer = env.create(&path).and_then(|writer| env.sync_dir(&self.folder()).map(|()| writer));
        let writer = writer.map_err(|error| Error::io(&path, "create", error))?;
        self.files.insert(file, 0);
        Ok((file, writer))
    }
}
