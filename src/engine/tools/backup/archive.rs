//! The *log archive* of a continuous backup: the commits after a generation, without a gap, in
//! [chunks](Chunk) of about a second.
//!
//! Each archive has a random id and one writer. So no two writers share a name, and a restored store cannot
//! touch the history that it came from. Several generations may lie in one archive.

use super::digest::Output;
use super::storage::Storage;
use crate::batch::decode_payload;
use crate::encryption::Keys;
use crate::error::{Error, Result};
use crate::options::Recovery;
use crate::record::{Expect, LogHeader, LogKind, LogReader, WholeSegment};
use crate::store::directory::create_dir;
use esker_table::codec::checksum::crc32c;
use esker_table::{BlockSource, SeqNo, Slice};
use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;

/// The folder with a folder for each log archive. Its name is a part of the format.
pub(super) const ARCHIVES: &str = "trails";

const ADVICE: &str = "restore a moment before it, or a generation alone";

/// A file of an archive. It has the format of a segment of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Chunk {
    pub(super) archive: u128,
    pub(super) first: SeqNo,
    pub(super) last: SeqNo,
    /// All its writes were made before this time, in milliseconds since 1970.
    pub(super) millis: u64,
    /// The CRC32C of the file, by which it is verified without a key.
    pub(super) crc: u32,
}

/// The chunks of an archive, and their lengths if those are known.
pub(super) type Chunks = BTreeMap<Chunk, Option<u64>>;

/// Times that disagree by more than this show that a clock has jumped.
pub(super) const CLOCK_SLACK_MILLIS: u64 = 2000;

/// The sequence numbers of a commit, and its payload.
pub(super) type Commit = (RangeInclusive<SeqNo>, Slice);

/// Returns `None` if the payload is no commit. The range is empty for a commit without operations.
pub(super) fn commit_of(payload: Slice) -> Option<Commit> {
    let (first, ops) = decode_payload(&payload)?;
    Some((first..=(first + u64::from(ops.count())).checked_sub(1)?, payload))
}

pub(super) fn folder(archive: u128) -> String {
    format!("{ARCHIVES}/{archive:032x}")
}

/// Makes the folder of an archive.
pub(super) fn prepare(storage: &Storage, archive: u128) -> Result<()> {
    if storage.bucket().is_some() {
        return storage.mark_end(&folder(archive));
    }
    [ARCHIVES, &folder(archive)]
        .into_iter()
        .try_for_each(|name| create_dir(&*storage.env, &storage.path(name)))
}

/// The ids of all archives.
pub(super) fn list(storage: &Storage) -> Result<Vec<u128>> {
    let id = |name: &str| u128::from_str_radix(name, 16).ok().filter(|id| format!("{id:032x}") == name);
    Ok(storage.list(ARCHIVES)?.iter().filter_map(|(name, _)| id(name)).collect())
}

/// The number in the header of each chunk. It binds an encrypted one to its archive.
fn log_number(archive: u128) -> u64 {
    u64::from(archive as u32) + 1
}

/// Begins the content of a chunk.
pub(super) fn begin_chunk(archive: u128, keys: &Keys) -> io::Result<WholeSegment> {
    let header = LogHeader { kind: LogKind::Wal, number: log_number(archive), previous: 0, previous_end: 0 };
    WholeSegment::new(&header, keys)
}

/// Checks that no write is missing between the write `reached` and `chunk`.
pub(super) fn check_follows(storage: &Storage, reached: SeqNo, chunk: &Chunk) -> Result<()> {
    if chunk.first <= reached.saturating_add(1) {
        return Ok(());
    }
    Err(missing(storage, chunk.archive, reached + 1..=chunk.first - 1))
}

/// The error for an archive that has lost these writes.
pub(super) fn missing(storage: &Storage, archive: u128, writes: RangeInclusive<SeqNo>) -> Error {
    let what =
        format!("the file with the writes {} to {} is missing; {ADVICE}", writes.start(), writes.end());
    Error::corruption(&storage.path(&folder(archive)), 0, what)
}

impl Chunk {
    /// The chunks of an archive, in order.
    pub(super) fn list(storage: &Storage, archive: u128) -> Result<Vec<Chunk>> {
        Ok(Chunk::list_with_lengths(storage, archive)?.into_keys().collect())
    }

    /// The same with their lengths, which only a bucket tells.
    pub(super) fn list_with_lengths(storage: &Storage, archive: u128) -> Result<Chunks> {
        let names = storage.list(&folder(archive))?.into_iter();
        Ok(names.filter_map(|(name, len)| Some((Chunk::parse(archive, &name)?, len))).collect())
    }

    /// The chunk with this [file name](Chunk::file_name).
    pub(super) fn parse(archive: u128, name: &str) -> Option<Chunk> {
        let [first, last, millis, crc] = Vec::from_iter(name.split('-'))[..] else { return None };
        let chunk = Chunk {
            archive,
            first: first.parse().ok()?,
            last: last.parse().ok()?,
            millis: millis.parse().ok()?,
            crc: u32::from_str_radix(crc, 16).ok()?,
        };
        (chunk.file_name() == name).then_some(chunk)
    }

    pub(super) fn file_name(&self) -> String {
        format!("{:020}-{}-{}-{:08x}", self.first, self.last, self.millis, self.crc)
    }

    /// Its name among all files of the backups.
    pub(super) fn full_name(&self) -> String {
        format!("{}/{}", folder(self.archive), self.file_name())
    }

    /// Writes it durably, whole or not at all.
    pub(super) fn write(&self, storage: &Storage, mut bytes: &[u8]) -> Result<()> {
        let (env, name, folder) = (&*storage.env, self.full_name(), folder(self.archive));
        if let Some(bucket) = storage.bucket() {
            return bucket.put(&name, bytes.len() as u64, &mut bytes).map_err(storage.failed(&name, "write"));
        }
        // The folder is missing if somebody has removed the generations of the archive.
        let tmp = storage.path(&format!("{folder}/next.tmp"));
        let mut output = Output::create(env, &tmp)?;
        output.append(bytes).and_then(|()| output.sync())?;
        drop(output);
        env.rename(&tmp, &storage.path(&name)).map_err(storage.failed(&name, "create"))?;
        storage.sync(&folder)
    }

    /// Checks that its commit which begins with the write `first` comes right after the write `reached`.
    pub(super) fn check_commit_follows(&self, storage: &Storage, reached: SeqNo, first: SeqNo) -> Result<()> {
        if reached.checked_add(1) == Some(first) {
            return Ok(());
        }
        let what = format!("none of its commits begins after the write {reached}; {ADVICE}");
        Err(Error::corruption(&storage.path(&self.full_name()), 0, what))
    }

    /// Reads it and compares its checksum. Returns its length.
    pub(super) fn verify(&self, storage: &Storage) -> Result<u64> {
        self.fetch(storage).map(|bytes| bytes.len() as u64)
    }

    fn fetch(&self, storage: &Storage) -> Result<Slice> {
        let name = self.full_name();
        let damaged = |what: &str| Error::corruption(&storage.path(&name), 0, format!("{what}; {ADVICE}"));
        let bytes = storage.read(&name)?.ok_or_else(|| damaged("it is missing"))?;
        storage.note_progress(bytes.len());
        if crc32c(&bytes) == self.crc { Ok(bytes) } else { Err(damaged("its checksum is wrong")) }
    }

    /// Reads its commits, and checks that they are exactly those that its name promises.
    ///
    /// # Errors
    /// `Corruption`, `WrongKey`, `Unsupported`, `Io`.
    pub(super) fn read(&self, storage: &Storage, keys: &Keys) -> Result<Vec<Commit>> {
        let (bytes, path) = (self.fetch(storage)?, storage.path(&self.full_name()));
        let damaged = |offset, what: &str| Error::corruption(&path, offset, format!("{what}; {ADVICE}"));
        let (number, len) = (log_number(self.archive), bytes.len() as u64);
        let expect = Expect { kind: LogKind::Wal, number, recovery: Recovery::Absolute, synced: len };
        let mut reader =
            LogReader::open(BlockSource::from_memory(bytes).bytes().clone(), &path, expect, keys)?;
        let (mut commits, mut next) = (Vec::new(), self.first);
        while let Some(record) = reader.next()? {
            let commit = commit_of(record.payload).filter(|(seqnos, _)| *seqnos.start() == next);
            let commit = commit.ok_or_else(|| damaged(record.offset, "this is not the next commit"))?;
            next = commit.0.end() + 1;
            commits.push(commit);
        }
        if self.last.checked_add(1) != Some(next) {
            return Err(damaged(len, "its last writes are missing"));
        }
        Ok(commits)
    }
}
