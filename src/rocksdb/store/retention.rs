//! [`Retention`]: keeps the log for `WAL_ttl_seconds` and up to `WAL_size_limit_MB`.
//!
//! A subscription keeps the log, and a thread moves it on. The thread notes *marks*: which sequence number was next at which second.
//! They are in the file `LOG-TIMES`, so that a program that runs only briefly frees its log too.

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

struct Trimming {
    db: Db,
    file: Option<PathBuf>,
    seconds: u64,
    bytes: u64,
    marks: Vec<(u64, u64)>,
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
        let mark = |line: &str| {
            line.split_once(' ').and_then(|(second, seqno)| second.parse().ok().zip(seqno.parse().ok()))
        };
        let marks = text.lines().filter_map(mark).filter(|(_, seqno)| *seqno <= db.seqno() + 1).collect();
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
    fn trim(&mut self) -> Result<()> {
        let (next, now) = (self.db.seqno() + 1, crate::now_seconds());
        if self.marks.iter().all(|(second, _)| *second <= now) {
            self.was_in_order = Instant::now();
        } else if self.was_in_order.elapsed().as_secs() >= self.seconds {
            // By now the marks from before the clock went back are due, whichever time was right.
            self.marks.iter_mut().for_each(|(second, _)| *second = now.min(*second));
        }
        if self.marks.last().is_none_or(|(_, seqno)| *seqno < next) {
            self.marks.push((now, next));
        }
        if self.marks.len() > MARKS {
            // The mark whose neighbours are closest goes, so that all stay evenly spaced.
            let gap = |at: &usize| self.marks[at + 1].0.saturating_sub(self.marks[at - 1].0);
            self.marks.remove((1..MARKS).min_by_key(gap).unwrap_or(1));
        }
        while let Some(&(second, seqno)) = self.marks.first() {
            let kept = self.db.subscriptions()?.into_iter().find(|one| one.name == SUBSCRIPTION);
            // The newest mark stays until it is old: the log that the store itself needs may be above the limit.
            let is_large = self.marks.len() > 1
                && kept.is_some_and(|kept| {
                    kept.bytes > self.bytes.saturating_add(self.db.stats().memtable_bytes)
                });
            if second.saturating_add(self.seconds) >= now && !is_large {
                break;
            }
            self.db.confirm_changes(SUBSCRIPTION, seqno)?;
            self.marks.remove(0);
        }
        let text = String::from_iter(self.marks.iter().map(|(second, seqno)| format!("{second} {seqno}\n")));
        self.file
            .iter()
            .try_for_each(|file| side_files::replace(file, &text).map_err(Status::io(file, "write")))
    }
}
