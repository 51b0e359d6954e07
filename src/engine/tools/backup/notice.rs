//! [`Notice`]: keeps a removal in a bucket from taking a file that a backup needs. A lock would outlast a
//! process that is killed.
//!
//! Each side posts its notice first, and then looks for those of the other side. So at least one of them sees
//! the other:
//!
//! - A removal that sees a backup removes no files.
//! - The notice of a removal lists what it removes. A backup that sees it relies on none of that.
//!
//! A notice expires after an hour. The server's clock and those of the clients must agree on that, so one
//! that jumps ends no notice. Its owner sends no request under it after half an hour, and a request arrives
//! within 15 minutes or never. An owner leaves its notice behind if one of its requests may still arrive.
//!
//! Clocks can also jump together. So whoever ignores a notice deletes it first, and its owner looks whether
//! it [still stands](Notice::stands).

use super::bucket::{Bucket, is_in_doubt, retry};
use super::listing::list_completely;
use super::storage::Storage;
use crate::error::{Error, Result};
use crate::fork::Origin;
use crate::store::store_id::random;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// The folder of the notices.
pub(super) const BUSY: &str = "busy";

const BACKUP: &str = "backup-";
const REMOVAL: &str = "removal-";

const MINUTE_MILLIS: u64 = 60_000;
const RENEWED_AFTER: u64 = 5 * MINUTE_MILLIS;
const USABLE_FOR: u64 = 30 * MINUTE_MILLIS;
const EXPIRES_AFTER: u64 = 60 * MINUTE_MILLIS;

/// Announces a backup or a removal, until it is dropped.
#[derive(Debug)]
pub(super) struct Notice {
    storage: Storage,
    bucket: Arc<dyn Bucket>,
    /// Within [`BUSY`].
    name: String,
    /// By both clocks: the monotonic one stops while the machine sleeps, and the other may be set back.
    posted_millis: u64,
    posted_at: Duration,
    is_in_doubt: AtomicBool,
    origin: Origin,
}

/// What the other notices say.
#[derive(Default)]
pub(super) struct Others {
    pub(super) has_backup: bool,
    /// The files that a removal may take at any moment.
    pub(super) condemned: BTreeSet<String>,
}

impl Notice {
    /// `None` for a directory, which has a lock.
    pub(super) fn of_backup(storage: &Storage) -> Result<Option<Notice>> {
        Notice::post(storage, BACKUP, "")
    }

    /// `None` for a directory, which has a lock.
    pub(super) fn of_removal(storage: &Storage, names: &[String]) -> Result<Option<Notice>> {
        Notice::post(storage, REMOVAL, &names.join("\n"))
    }

    fn post(storage: &Storage, kind: &str, text: &str) -> Result<Option<Notice>> {
        let Some(bucket) = storage.bucket() else { return Ok(None) };
        let posted_millis = storage.env.now_millis();
        let notice = Notice {
            storage: storage.clone(),
            bucket: bucket.clone(),
            name: format!("{kind}{:032x}-{posted_millis}", random()),
            posted_millis,
            posted_at: storage.env.monotonic(),
            is_in_doubt: AtomicBool::new(false),
            origin: Origin::default(),
        };
        let name = in_folder(&notice.name);
        bucket.put(&name, text.len() as u64, &mut text.as_bytes()).map_err(storage.failed(&name, "write"))?;
        Ok(Some(notice))
    }

    fn age_millis(&self) -> u64 {
        let env = &self.storage.env;
        let running = env.monotonic().saturating_sub(self.posted_at).as_millis() as u64;
        env.now_millis().abs_diff(self.posted_millis).max(running)
    }

    /// Whether the time in the name of another notice is near that of this one. One from the far future is
    /// not, or it would stay for ever. Releases before 0.1.4 gave no time.
    fn is_of_same_hour(&self, other: &str) -> bool {
        let posted = other.split('-').nth(2).and_then(|millis| millis.parse().ok());
        posted.is_some_and(|posted| self.posted_millis.abs_diff(posted) <= EXPIRES_AFTER)
    }

    pub(super) fn is_due_for_renewal(&self) -> bool {
        self.age_millis() > RENEWED_AFTER
    }

    /// Whether everybody else still heeds it.
    pub(super) fn is_usable(&self) -> bool {
        self.age_millis() < USABLE_FOR
    }

    /// Whether nobody has taken it for expired so far.
    pub(super) fn stands(&self) -> Result<bool> {
        // That of a removal is long, and an empty object has no range.
        let len = self.name.starts_with(REMOVAL).then_some(1);
        Ok(self.storage.read_start(&in_folder(&self.name), len)?.is_some())
    }

    /// Reads the other notices, and removes those that have expired.
    pub(super) fn others(&self) -> Result<Others> {
        let failed = self.storage.failed(BUSY, "list");
        let all = list_completely(&*self.bucket, BUSY).map_err(&failed)?;
        let Some(own) = all.iter().find(|entry| entry.name == self.name) else {
            let what = "the server does not list an object that it has just written; use one whose listings are consistent";
            return Err(failed(io::Error::other(what)));
        };
        let mut others = Others::default();
        for entry in all.iter().filter(|entry| entry.name != self.name) {
            let name = in_folder(&entry.name);
            if entry.modified_millis.saturating_add(EXPIRES_AFTER) < own.modified_millis
                && !self.is_of_same_hour(&entry.name)
            {
                // After a failure, the next one to see it tries again.
                let is_deleted = self.bucket.delete(&name).is_ok();
                others.has_backup |= !is_deleted && entry.name.starts_with(BACKUP);
            } else if entry.name.starts_with(REMOVAL) {
                let text = self.storage.read(&name)?.unwrap_or_default();
                others.condemned.extend(String::from_utf8_lossy(&text).lines().map(str::to_owned));
            } else {
                others.has_backup |= entry.name.starts_with(BACKUP);
            }
        }
        Ok(others)
    }

    /// Sends a request that is safe only while the others heed this notice.
    pub(super) fn send(&self, request: impl Fn(&dyn Bucket) -> io::Result<()>) -> io::Result<()> {
        let was_sent = retry(&*self.bucket, || {
            if !self.is_usable() {
                return Ok(false);
            }
            let outcome = request(&*self.bucket);
            self.is_in_doubt.fetch_or(outcome.as_ref().is_err_and(is_in_doubt), Relaxed);
            outcome.map(|()| true)
        })?;
        if was_sent { Ok(()) } else { Err(lapsed()) }
    }
}

impl Drop for Notice {
    fn drop(&mut self) {
        if !self.is_in_doubt.load(Relaxed) && !self.origin.is_inherited() {
            // If this fails, the notice expires.
            let _ = retry(&*self.bucket, || self.bucket.delete(&in_folder(&self.name)));
        }
    }
}

fn in_folder(name: &str) -> String {
    format!("{BUSY}/{name}")
}

pub(super) fn lapsed() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "half an hour has passed, or the clock was set; try again")
}

/// The error of a backup that needs the file `name`, which a removal has taken or may take.
pub(super) fn taken_by_removal(storage: &Storage, name: &str) -> Error {
    let what = "a removal of old backups takes this file; try again";
    storage.failed(name, "keep")(io::Error::new(io::ErrorKind::WouldBlock, what))
}
