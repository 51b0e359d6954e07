//! [`Scripts`]: caches the scripts that clients have sent, by digest, and counts the long-running scripts.

use crate::resp::error_reply::ErrorReply;
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The SHA-1 of a script, in hexadecimal digits.
pub(crate) type Digest = String;

/// The capacity of the cache in bytes. Beyond it, the oldest scripts are evicted, and their clients must send them again.
const KEPT_BYTES: usize = 16 << 20;

/// About how many bytes a script takes besides its text.
const ENTRY_BYTES: usize = 256;

/// The most long-running scripts at the same time. Each takes a thread, and up to 64 MiB.
const MOST_LONG: usize = 16;

#[derive(Debug, Default)]
struct Kept {
    by_digest: HashMap<Digest, Arc<[u8]>>,
    /// Oldest first.
    order: VecDeque<Digest>,
    bytes: usize,
}

/// The scripts of a server.
#[derive(Debug, Default)]
pub(crate) struct Scripts {
    kept: Mutex<Kept>,
    running: AtomicUsize,
    kills: AtomicU64,
}

impl Scripts {
    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The digest of a script.
    pub(crate) fn digest(text: &[u8]) -> Digest {
        sha1_smol::Sha1::from(text).digest().to_string()
    }

    /// Returns the cached script for `digest`, ignoring the digest's case.
    pub(crate) fn get(&self, digest: &[u8]) -> Option<(Digest, Arc<[u8]>)> {
        let digest = String::from_utf8_lossy(digest).to_lowercase();
        let text = self.kept().by_digest.get(&digest).cloned()?;
        Some((digest, text))
    }

    /// Whether the script with `digest` is cached.
    pub(crate) fn has(&self, digest: &Digest) -> bool {
        self.kept().by_digest.contains_key(digest)
    }

    /// Adds a script to the cache, and evicts the oldest scripts if the cache is full.
    pub(crate) fn add(&self, digest: &Digest, text: &[u8]) {
        let mut kept = self.kept();
        if kept.by_digest.contains_key(digest) {
            return;
        }
        kept.by_digest.insert(digest.clone(), text.into());
        kept.order.push_back(digest.clone());
        kept.bytes += text.len() + ENTRY_BYTES;
        while kept.bytes > KEPT_BYTES
            && let Some(oldest) = kept.order.pop_front()
        {
            kept.bytes -= kept.by_digest.remove(&oldest).map_or(0, |text| text.len() + ENTRY_BYTES);
        }
    }

    /// Forgets all scripts.
    pub(crate) fn clear(&self) {
        *self.kept() = Kept::default();
    }

    /// Counts a script as long-running until the returned guard is dropped. Fails if there are too many such scripts.
    pub(super) fn begin_long(&self) -> Result<LongRun<'_>, ErrorReply> {
        let run = LongRun(self);
        if self.running.fetch_add(1, Ordering::AcqRel) >= MOST_LONG {
            return Err(ErrorReply::new(format!(
                "BUSY {MOST_LONG} scripts have been running for long; try again later, or stop them with SCRIPT KILL"
            )));
        }
        Ok(run)
    }

    /// How often [`kill`](Scripts::kill) was called. A long-running script stops when it sees this number change.
    pub(super) fn kills(&self) -> u64 {
        self.kills.load(Ordering::Acquire)
    }

    /// Tells all long-running scripts to stop. Returns whether there are any.
    pub(crate) fn kill(&self) -> bool {
        self.kills.fetch_add(1, Ordering::AcqRel);
        self.running.load(Ordering::Acquire) > 0
    }
}

/// A guard that counts one long-running script until it is dropped.
#[derive(Debug)]
pub(super) struct LongRun<'a>(&'a Scripts);

impl Drop for LongRun<'_> {
    fn drop(&mut self) {
        self.0.running.fetch_sub(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_scripts_are_forgotten() {
        let scripts = Scripts::default();
        let text = |i: usize| format!("--{i}{}", "x".repeat(KEPT_BYTES / 4)).into_bytes();
        let digests: Vec<Digest> = (0..4).map(|i| Scripts::digest(&text(i))).collect();
        (0..4).for_each(|i| scripts.add(&digests[i], &text(i)));
        assert!(scripts.get(digests[0].as_bytes()).is_none());
        assert!(scripts.get(digests[3].to_uppercase().as_bytes()).is_some());
        scripts.clear();
        assert!(scripts.get(digests[3].as_bytes()).is_none());
    }

    #[test]
    fn long_scripts_are_counted_and_killed() {
        let scripts = Scripts::default();
        assert!(!scripts.kill());
        let runs: Vec<_> = (0..MOST_LONG).map(|_| scripts.begin_long().unwrap()).collect();
        assert!(scripts.begin_long().is_err());
        let kills = scripts.kills();
        assert!(scripts.kill() && scripts.kills() != kills);
        drop(runs);
        assert!(scripts.begin_long().is_ok() && !scripts.kill());
    }
}
