//! [`Retention`]: keeps the log for `WAL_ttl_seconds` and up to `WAL_size_limit_MB`.
//!
//! A subscription keeps the log, and a thread moves it on. The thread notes *marks*: which sequence number
//! was next at which second. They are in the file `LOG-TIMES`, so that a program that runs only briefly frees
//! its log too.

use super::side_files;
use crate::options::Options;
use crate::status::{Result, Status};
use esker::{Db, Error};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const SUBSCRIPTION: &str = "get_updates_since";

/// With more marks, every second one goes.
const MARKS: usize = 256;

/// Dropping this ends the thread.
#[derive(Debug)]
pub(super) struct Retention(Option<(mpsc::Sender<()>, JoinHandle<()>)>);

#[derive(Clone, Copy)]
struct Mark {
    second: u64,
    seqno: u64,
    /// The bytes of the kept log before it, or more.
    bytes: u64,
}

impl Mark {
    fn parse(line: &str) -> Option<Mark> {
        let mut numbers = line.split(' ').map_while(|word| word.parse().ok());
        Some(Mark {
            second: numbers.next()?,
            seqno: numbers.next()?,
            bytes: numbers.next().unwrap_or(u64::MAX),
        })
    }
}

struct Trimming {
    db: Db,
    file: Option<PathBuf>,
    seconds: u64,
    bytes: u64,
    marks: Vec<Mark>,
    /// When no mark was in the future for the last time.
    was_in_order: Instant,
}

impl Retention {
    /// Begins to keep the log if the options ask for that, and else ends it.
    pub(super) fn start(db: &Db, dir: &Path, options: &Options) -> Result<Option<Retention>> {
        let limit = |name| options.number(name).filter(|&limit| limit > 0);
        let (seconds, megabytes) = (limit("WAL_ttl_seconds"), limit("WAL_size_limit_MB"));
        if seconds.or(megabytes).is_none() {
            return Ok(db.release_changes(SUBSCRIPTION).map(|_| None)?);
        }
        match db.keep_changes(SUBSCRIPTION) {
            // This is a copy of the store, or it was repaired.
            Err(Error::ChangesGone { .. }) => {
                db.release_changes(SUBSCRIPTION).and_then(|_| db.keep_changes(SUBSCRIPTION))
            }
            kept => kept,
        }?;
        let file = match std::path::absolute(dir) {
            Ok(dir) if options.env.is_none() => Some(dir.join("LOG-TIMES")),
            _ => None,
        };
        let text = file.as_ref().and_then(|file| std::fs::read_to_string(file).ok()).unwrap_or_default();
        let marks =
            text.lines().filter_map(Mark::parse).filter(|mark| mark.seqno <= db.seqno() + 1).collect();
        let (seconds, bytes) =
            (seconds.unwrap_or(u64::MAX), megabytes.unwrap_or(u64::MAX).saturating_mul(1 << 20));
        let mut trimming =
            Trimming { db: db.clone(), file, seconds, bytes, marks, was_in_order: Instant::now() };
        let (period, log) =
            (Duration::from_secs((seconds / 16).clamp(1, 10)), side_files::logger(dir, options));
        let (stop, stopped) = mpsc::channel();
        let work = move || loop {
            if let Err(status) = trimming.trim() {
                log(side_files::ERROR, &format!("cannot remove old parts of the log: {status}"));
            }
            if stopped.recv_timeout(period) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        };
        let thread = std::thread::Builder::new().name("esker-retention".to_owned()).spawn(work);
        Ok(Some(Retention(Some((stop, thread.map_err(Status::io(dir, "start a thread for"))?)))))
    }
}

impl Drop for Retention {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

impl Trimming {
    fn kept_bytes(&self) -> Result<u64> {
        Ok(self.db.subscriptions()?.iter().find(|one| one.name == SUBSCRIPTION).map_or(0, |one| one.bytes))
    }

    fn add_mark(&mut self, new: Mark) {
        if self.marks.iter().all(|mark| mark.second <= new.second) {
            self.was_in_order = Instant::now();
        } else if self.was_in_order.elapsed().as_secs() >= self.seconds {
            // By now the marks from before the clock went back are due, whichever time was right.
            self.marks.iter_mut().for_each(|mark| mark.second = mark.second.min(new.second));
        }
        self.marks.iter_mut().for_each(|mark| mark.bytes = mark.bytes.min(new.bytes));
        if self.marks.last().is_none_or(|mark| mark.seqno < new.seqno) {
            self.marks.push(new);
        }
        if self.marks.len() > MARKS {
            // The mark whose neighbours are closest goes, so that all stay evenly spaced.
            let gap = |at: &usize| self.marks[at + 1].second.saturating_sub(self.marks[at - 1].second);
            self.marks.remove((1..MARKS).min_by_key(gap).unwrap_or(1));
        }
    }

    fn trim(&mut self) -> Result<()> {
        let (seqno, now) = (self.db.seqno() + 1, crate::now_seconds());
        self.add_mark(Mark { second: now, seqno, bytes: self.kept_bytes()? });
        while let Some(&oldest) = self.marks.first() {
            let kept = self.kept_bytes()?;
            // RocksDB's limit does not count the log that the store itself needs.
            let limit = self.bytes.saturating_add(self.db.stats().memtable_bytes);
            let enough_stays = kept.saturating_sub(oldest.bytes) >= limit;
            if oldest.second.saturating_add(self.seconds) >= now && !enough_stays {
                break;
            }
            self.db.confirm_changes(SUBSCRIPTION, oldest.seqno)?;
            self.marks.remove(0);
            let freed = kept.saturating_sub(self.kept_bytes()?);
            self.marks.iter_mut().for_each(|mark| mark.bytes = mark.bytes.saturating_sub(freed));
        }
        let line = |Mark { second, seqno, bytes }: &Mark| format!("{second} {seqno} {bytes}\n");
        let text = String::from_iter(self.marks.iter().map(line));
        self.file
            .iter()
            .try_for_each(|file| side_files::replace(file, &text).map_err(Status::io(file, "write")))
    }
}
