//! [`Upload`]: sends the keyspaces and the pairs of a restore to a node, one batch at a time.

use super::contents::Part;
use super::pairs::Pairs;
use crate::backup::protocol::{BATCH_BYTES, Pair, RestoreBatch};
use crate::cli::cluster::at::encoded;
use crate::cli::cluster::remote::{Refusal, Remote};
use crate::cli::failure::Failure;
use crate::cli::output::say;
use crate::cli::progress;
use crate::config::show_conflicts;
use esker::layers::shown;
use esker_cluster::store::{MAX_USER_KEY_LEN, StoreConfig};
use esker_redis::keyspace::is_page;
use prost::Message as _;
use std::time::{Duration, Instant};

/// The most keys in a batch.
const BATCH_KEYS: usize = 2048;

/// `PATIENCE` is how long to retry a batch that the cluster cannot accept. `PAUSE` is the wait between two
/// attempts.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(250);

/// A restore that a node has accepted.
pub(super) struct Upload {
    remote: Remote,
    /// Whether an interrupted restore may have written some of the pairs.
    continues: bool,
    /// The number of values that were left out because they exceed a fixed limit.
    pub(super) left_out: usize,
}

impl Upload {
    /// `announcement` is an [`Announcement`](crate::backup::protocol::Announcement) as JSON. It `is_marked`
    /// if at least half of the members have its mark.
    pub(super) fn begin(remote: Remote, announcement: &[u8], is_marked: bool) -> Result<Upload, Failure> {
        let continues = remote.post(&format!("/restore?marked={is_marked}"), announcement)?;
        if continues {
            say("note: this continues an interrupted restore");
        }
        Ok(Upload { remote, continues, left_out: 0 })
    }

    /// Creates a keyspace with the conflict mode from the backup. Prints a note if the node does not serve
    /// the keyspace, or if its number of replicas differs from the backup's.
    pub(super) fn set_up(&self, Part { name, definition, .. }: &Part) -> Result<(), Failure> {
        let mode = definition.as_ref().map(|keyspace| show_conflicts(keyspace.mode)).unwrap_or_default();
        let path = format!("/restore/keyspace?name={}&conflicts={mode}", encoded(name));
        let now: serde_json::Value = self.remote.post(&path, &[])?;
        if now["served"] != true {
            say(&format!("note: to serve `{name}` to Redis clients, add it to `databases` on every node"));
        }
        if let Some(before) = definition.as_ref().filter(|before| now["replicas"] != before.replicas) {
            say(&format!(
                "note: `replicas` of `{name}` was {} and is {} here; `esker cluster keyspace` changes that",
                before.replicas, now["replicas"]
            ));
        }
        Ok(())
    }

    /// Writes the pairs of a keyspace. Returns the number of keys.
    pub(super) fn write(&mut self, keyspace: &str, mut pairs: Pairs<'_>) -> Result<u64, Failure> {
        let (spinner, mut keys) = (progress::spinner(keyspace), 0);
        loop {
            let (mut batch, mut bytes) = (RestoreBatch::default(), 0);
            while batch.pairs.len() < BATCH_KEYS
                && bytes < BATCH_BYTES
                && let Some(pair) = pairs.next()
            {
                if let Some(pair) = self.within_limits(keyspace, pair?) {
                    bytes += pair.encoded_len();
                    batch.pairs.push(pair);
                }
            }
            if batch.pairs.is_empty() {
                return Ok(keys);
            }
            self.send(keyspace, &batch.encode_to_vec())?;
            keys += batch.pairs.iter().filter(|pair| !is_page(&pair.key)).count() as u64;
            spinner.set_message(format!("{keyspace}: {keys} keys"));
        }
    }

    /// Removes and reports the values of `pair` that exceed a fixed limit (key length, number or size of
    /// siblings), so that they do not stop the restore of the other keys. Returns `None` if no value is left.
    fn within_limits(&mut self, keyspace: &str, mut pair: Pair) -> Option<Pair> {
        let (all, taken) = (pair.values.len(), siblings_taken(&pair));
        let (excess, what) = if pair.key.len() > MAX_USER_KEY_LEN {
            (all, "is too long for a replicated keyspace, and is left out")
        } else if taken < all {
            (all - taken, "has too many siblings: the oldest are left out")
        } else {
            return Some(pair);
        };
        say(&format!("the key `{}` of `{keyspace}` {what}", shown(&pair.key)));
        self.left_out += excess;
        pair.values.drain(..excess);
        Some(pair).filter(|pair| !pair.values.is_empty())
    }

    fn send(&self, keyspace: &str, batch: &[u8]) -> Result<(), Refusal> {
        let (began, mut repeated) = (Instant::now(), self.continues);
        loop {
            let path = format!("/restore/pairs?keyspace={}&repeated={repeated}", encoded(keyspace));
            match self.remote.bytes("POST", &path, batch) {
                Err(Refusal { status: None | Some(503), .. }) if began.elapsed() < PATIENCE => {
                    repeated = true
                }
                answer => return answer.map(drop),
            }
            std::thread::sleep(PAUSE);
        }
    }
}

/// How many of the newest values of `pair` a key can have together.
fn siblings_taken(pair: &Pair) -> usize {
    let StoreConfig { max_siblings, max_sibling_bytes, .. } = StoreConfig::default();
    let sums = pair.values.iter().rev().take(max_siblings).scan(0, |sum, value| {
        *sum += value.bytes.len();
        Some(*sum)
    });
    sums.take_while(|sum| *sum <= max_sibling_bytes).count()
}
