//! [`Scripts`]: caches the scripts that clients have sent, by digest, and counts the long runs.

use super::header::Header;
use crate::error_reply::ErrorReply;
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The SHA-1 of a script, in hexadecimal digits.
pub(crate) type Digest = String;

/// The capacity of the cache in bytes. Beyond it, the oldest scripts are evicted, and their clients must send
/// them again.
const KEPT_BYTES: usize = 16 << 20;

/// About how many bytes a script takes besides its text.
const ENTRY_BYTES: usize = 256;

/// The most long runs at the same time. Each takes a thread, and up to 64 MiB.
const MAX_LONG: usize = 16;

/// A script. It may have syntax errors unless it is in the cache.
#[derive(Debug)]
pub(crate) struct Script {
    pub(crate) digest: Digest,
    pub(crate) header: Header,
    /// The text without the header.
    pub(super) code: Box<[u8]>,
}

#[derive(Debug, Default)]
struct Kept {
    by_digest: HashMap<Digest, Arc<Script>>,
    /// Oldest first.
    order: VecDeque<Digest>,
    bytes: usize,
}

/// The scripts of a server.
#[derive(Debug)]
pub(crate) struct Scripts {
    kept: Mutex<Kept>,
    long_runs: Arc<Semaphore>,
    kills: AtomicU64,
}

impl Default for Scripts {
    fn default() -> Scripts {
        Scripts {
            kept: Mutex::default(),
            long_runs: Arc::new(Semaphore::new(MAX_LONG)),
            kills: AtomicU64::new(0),
        }
    }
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
    pub(crate) fn get(&self, digest: &[u8]) -> Option<Arc<Script>> {
        self.kept().by_digest.get(&String::from_utf8_lossy(digest).to_lowercase()).cloned()
    }

    /// Returns the script with this text, from the cache if it is there. Fails if its header is wrong.
    pub(crate) fn of_text(&self, text: &[u8]) -> Result<Arc<Script>, ErrorReply> {
        let digest = Scripts::digest(text);
        if let Some(script) = self.kept().by_digest.get(&digest) {
            return Ok(script.clone());
        }
        let (header, code) = Header::split(text)?;
        Ok(Arc::new(Script { digest, header, code: code.into() }))
    }

    /// Whether the script with `digest` is cached.
    pub(crate) fn has(&self, digest: &Digest) -> bool {
        self.kept().by_digest.contains_key(digest)
    }

    /// Adds a script to the cache, and evicts the oldest scripts if the cache is full.
    pub(crate) fn add(&self, script: &Arc<Script>) {
        let mut kept = self.kept();
        if kept.by_digest.insert(script.digest.clone(), script.clone()).is_some() {
            return;
        }
        kept.order.push_back(script.digest.clone());
        kept.bytes += script.code.len() + ENTRY_BYTES;
        while kept.bytes > KEPT_BYTES
            && let Some(oldest) = kept.order.pop_front()
        {
            kept.bytes -= kept.by_digest.remove(&oldest).map_or(0, |script| script.code.len() + ENTRY_BYTES);
        }
    }

    /// Forgets all scripts.
    pub(crate) fn clear(&self) {
        *self.kept() = Kept::default();
    }

    /// Counts a long run until the returned permit is dropped. If there are too many, waits up to `patience`
    /// for one to end.
    pub(crate) async fn begin_long(&self, patience: Duration) -> Result<OwnedSemaphorePermit, ErrorReply> {
        let permit = tokio::time::timeout(patience, self.long_runs.clone().acquire_owned()).await;
        permit.ok().and_then(Result::ok).ok_or_else(|| {
            ErrorReply::new(format!(
                "BUSY {MAX_LONG} scripts have been running for long; try again later, or stop them with SCRIPT KILL"
            ))
        })
    }

    /// How often [`kill`](Scripts::kill) was called. A long run is stopped when this number changes.
    pub(crate) fn kills(&self) -> u64 {
        self.kills.load(Ordering::Acquire)
    }

    /// Stops all long runs. Returns whether there are any.
    pub(crate) fn kill(&self) -> bool {
        let are_any = self.long_runs.available_permits() < MAX_LONG;
        self.kills.fetch_add(1, Ordering::AcqRel);
        are_any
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
        (0..4).for_each(|i| scripts.add(&scripts.of_text(&text(i)).unwrap()));
        assert!(scripts.get(digests[0].as_bytes()).is_none());
        assert!(scripts.get(digests[3].to_uppercase().as_bytes()).is_some());
        scripts.clear();
        assert!(scripts.get(digests[3].as_bytes()).is_none());
    }

    #[tokio::test]
    async fn long_scripts_are_counted_and_killed() {
        let scripts = Scripts::default();
        assert!(!scripts.kill());
        let mut runs = Vec::new();
        for _ in 0..MAX_LONG {
            runs.push(scripts.begin_long(Duration::ZERO).await.unwrap());
        }
        assert!(scripts.begin_long(Duration::ZERO).await.is_err());
        let kills = scripts.kills();
        assert!(scripts.kill() && scripts.kills() != kills);
        drop(runs);
        assert!(scripts.begin_long(Duration::ZERO).await.is_ok() && !scripts.kill());
    }
}
