//! [`Follower`]: reads the commits of the log in order, while the log grows and its old segments are moved to
//! another directory.
//!
//! The caller passes the position up to which the log is written. Nothing before that position changes any
//! more, so all damage is corruption. A segment may move from the store's directory to [`KEPT_LOG`], but
//! never back. So a reader that looks in the directory first, and then in [`KEPT_LOG`], cannot miss it.

use crate::encryption::{KeyId, Keys};
use crate::fs::Env;
use crate::fs::filename::{FileName, KEPT_LOG};
use crate::options::Recovery;
use crate::record::{Expect, HEADER_LEN, LogKind, LogReader, Record};
use crate::{Error, Result};
use esker_table::ByteSource;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A position in the log: the number of a segment, and an offset in it.
pub(crate) type LogPlace = (u64, u64);

/// Reads the commits of the log in order.
#[derive(Debug)]
pub(crate) struct Follower {
    env: Arc<dyn Env>,
    dir: PathBuf,
    keys: Keys,
    /// The position of the next record.
    place: LogPlace,
    /// The open reader, positioned at `place`. The second element is the number of the next segment. It is
    /// `None` if the reader stops at the caller's `end` instead of at the end of its segment.
    open: Option<(LogReader, Option<u64>)>,
    /// The record at `place`, if the caller has put it back. The reader in `open` is then already past this
    /// record.
    returned: Option<Record>,
    /// The numbers of later segments from the last directory listing, in descending order. This cache avoids
    /// one listing for each segment of a long log.
    later: Vec<u64>,
}

impl Follower {
    /// Creates a reader at the start of `segment` of the store in `dir`.
    pub(crate) fn new(env: Arc<dyn Env>, dir: &Path, keys: &Keys, segment: u64) -> Follower {
        let place = (segment, HEADER_LEN as u64);
        Follower {
            env,
            dir: dir.to_owned(),
            keys: keys.clone(),
            place,
            open: None,
            returned: None,
            later: Vec::new(),
        }
    }

    /// The oldest segment that this reader needs.
    pub(crate) fn segment(&self) -> u64 {
        self.place.0
    }

    /// The position of the next record.
    pub(crate) fn place(&self) -> LogPlace {
        self.place
    }

    /// Returns the next commit before `end`, which must be the end of a record. After an error, the next call
    /// tries the same record again.
    ///
    /// # Errors
    /// `Corruption`, `MissingFile`, `Unsupported`, `Io`.
    pub(crate) fn next(&mut self, end: LogPlace) -> Result<Option<Record>> {
        while self.place < end {
            if let Some(record) = self.returned.take() {
                self.place.1 = record.end;
                return Ok(Some(record));
            }
            let (mut reader, following) = match self.open.take() {
                Some(open) => open,
                // A segment that was missing may be back at the next call.
                None => self.open_up_to(end).inspect_err(|_| self.later.clear())?,
            };
            match (reader.next()?, following) {
                (Some(record), _) => {
                    self.place.1 = record.end;
                    self.open = Some((reader, following));
                    if record.is_commit() {
                        return Ok(Some(record));
                    }
                }
                (None, Some(following)) => self.place = (following, HEADER_LEN as u64),
                // The reader stopped at the `end` of an earlier call. The next iteration reopens it with the
                // current `end`.
                (None, None) => {}
            }
        }
        Ok(None)
    }

    /// Puts back the record that [`next`](Follower::next) has just returned, so that the next call returns it
    /// again.
    pub(crate) fn put_back(&mut self, record: &Record) {
        (self.place.1, self.returned) = (record.offset, Some(record.clone()));
    }

    /// Moves to `offset` in the current segment. A record must begin there, now or once it is written.
    pub(crate) fn skip_to(&mut self, offset: u64) {
        (self.place.1, self.open, self.returned) = (offset, None, None);
    }

    /// Returns the numbers of the current segment and all later ones, in ascending order.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn segments(&self) -> Result<Vec<u64>> {
        let mut numbers = super::list(&*self.env, &self.dir)?;
        match super::list(&*self.env, &self.dir.join(KEPT_LOG)) {
            Err(Error::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {}
            kept => numbers.extend(kept?),
        }
        numbers.retain(|&number| number >= self.segment());
        numbers.sort_unstable();
        numbers.dedup();
        Ok(numbers)
    }

    /// The data keys of all these [segments](Follower::segments), apart from those that are being created or
    /// removed.
    pub(crate) fn keys_of_segments(&self) -> Result<Vec<KeyId>> {
        let mut ids = Vec::new();
        for number in self.segments()? {
            let (source, path) = match self.open_file(number) {
                Err(Error::MissingFile { .. }) => continue,
                opened => opened?,
            };
            let expect = Expect { recovery: Recovery::TolerateTornTail, ..expect(number, 0) };
            ids.extend(LogReader::open_up_to(source, &path, expect, &self.keys, HEADER_LEN as u64)?.key());
        }
        Ok(ids)
    }

    /// Returns the number of the segment after the current one. `end` must be in a later segment than the
    /// current one.
    fn following(&mut self, end: LogPlace) -> Result<u64> {
        let number = self.segment();
        self.later.pop_if(|later| *later == number);
        if self.later.is_empty() {
            // Ignore segments after `end`, because their creation may not be finished.
            let is_ahead = |other: &u64| number < *other && *other <= end.0;
            self.later = self.segments()?.into_iter().rev().filter(is_ahead).collect();
        }
        Ok(self.later.last().copied().unwrap_or(end.0))
    }

    fn open_up_to(&mut self, end: LogPlace) -> Result<(LogReader, Option<u64>)> {
        let (len, following) = loop {
            if self.segment() == end.0 {
                break (Some(end.1), None);
            }
            let following = self.following(end)?;
            let (source, path) = self.open_file(following)?;
            let reader = LogReader::open(source, &path, expect(following, HEADER_LEN as u64), &self.keys)?;
            if !reader
                .header()
                .is_some_and(|header| header.previous < self.segment() && header.previous_end > 0)
            {
                break (self.end_before(following, reader, end)?, Some(following));
            }
            // An opening has passed over the current segment, which had no commit.
            self.place = (following, HEADER_LEN as u64);
        };
        let (number, offset) = self.place;
        let (source, path) = self.open_file(number)?;
        Ok((
            LogReader::resume(source, &path, expect(number, len.unwrap_or(u64::MAX)), &self.keys, offset)?,
            following,
        ))
    }

    /// Returns the offset at which the current segment ends, according to the next segment, `following`.
    /// Returns `None` if `following` never received a record. In that case, recovery has truncated the
    /// current segment's file after its last record.
    fn end_before(&self, following: u64, mut reader: LogReader, end: LogPlace) -> Result<Option<u64>> {
        let Some(header) = reader.header().copied() else { return Err(self.missing(following)) };
        if header.previous != self.segment() {
            return Err(self.missing(header.previous));
        }
        if header.previous_end > 0 {
            return Ok(Some(header.previous_end));
        }
        if end <= (following, HEADER_LEN as u64) {
            // The link may be torn, or not written yet.
            return Ok(None);
        }
        Ok(reader.next()?.and_then(|record| record.link()).map(|link| link.end))
    }

    /// Opens segment `number`, from either the store's directory or `KEPT_LOG`.
    ///
    /// # Errors
    /// `MissingFile`, `Io`.
    pub(crate) fn open_file(&self, number: u64) -> Result<(Arc<dyn ByteSource>, PathBuf)> {
        for dir in [self.dir.clone(), self.dir.join(KEPT_LOG)] {
            let path = FileName::Wal(number).path(&dir);
            match self.env.open(&path) {
                Ok(source) => return Ok((source, path)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(Error::io(&path, "open", error)),
            }
        }
        Err(self.missing(number))
    }

    fn missing(&self, number: u64) -> Error {
        let path = FileName::Wal(number).path(&self.dir.join(KEPT_LOG));
        Error::MissingFile { path, what: "it has changes that are not read yet".to_owned() }
    }
}

fn expect(number: u64, synced: u64) -> Expect {
    Expect { kind: LogKind::Wal, number, recovery: Recovery::Absolute, synced }
}
