//! [`Adoption`]: converts a plain keyspace to a replicated one.
//!
//! First the node writes every pair to its replicas. Until all pairs are written, the plain keyspace answers
//! reads and refuses writes, so that no write is missing in the copy. Then the plain pairs are deleted. The
//! stage is stored durably in a keyspace named `<name>.adopting`:
//!
//! ```text
//!   key     value
//!   stage   copying    the plain keyspace answers reads and refuses writes, also after a restart
//!   stage   copied     every pair is at its replicas; the plain pairs are not read any more, and are to be deleted
//! ```
//!
//! The stage exists only during an adoption: the last step deletes the pairs and the stage in one batch. The
//! plain pairs do not change once a stage is stored. So if the cluster knows a key, it has the key's plain
//! value or a newer one. An adoption writes only keys that the cluster does not know, so it is safe to repeat
//! after an interruption.

use super::replicated::ReplicatedKeyspace;
use crate::tasks;
use esker::layers::shown;
use esker::{Db, Durability, Keyspace, KeyspaceOptions, Slice, Writable, WriteBatch, WriteOptions};
use esker_cluster::causality::{ConflictMode, Context};
use esker_cluster::request::{Level, Response};
use esker_cluster::store::{Change, KeyspaceId, MAX_USER_KEY_LEN, counted_pair_bytes};
use esker_redis::keyspace::{PAGE_PREFIX, is_page};
use esker_redis::value::millis_of;
use esker_redis::{ErrorReply, PlainKeyspace};
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::task::JoinSet;

const SUFFIX: &str = ".adopting";
const STAGE: &str = "stage";
const COPYING: &[u8] = b"copying";
const COPIED: &[u8] = b"copied";

/// The reply to a write to a plain keyspace during its adoption, which usually ends by itself.
pub(super) const ADOPTING: ErrorReply = ErrorReply::fixed(
    "TRYAGAIN the keyspace is being adopted by the cluster and accepts writes again when that is done",
);

/// How many pairs are written concurrently.
const AT_ONCE: usize = 256;

/// How many times the node tries to write a pair, if too few replicas take it, and the pause after each
/// failure.
const TRIES: u32 = 20;
const PAUSE: Duration = Duration::from_millis(500);

/// The progress of an adoption in this process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum AdoptionProgress {
    /// No adoption was requested.
    #[default]
    None,
    /// The adoption is in progress.
    Running,
    /// The adoption failed for the given reason. It can be requested again.
    Failed(String),
    /// The adoption has finished.
    Done,
}

/// Tracks the conversion of one plain keyspace to a replicated one.
#[derive(Debug, Default)]
pub(crate) struct Adoption {
    progress: Mutex<AdoptionProgress>,
    pairs: AtomicU64,
}

/// How far an adoption has got, as recorded durably in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Copying,
    Copied,
}

/// Reads the recorded stage of the adoption of a keyspace.
pub(super) fn recorded_stage(db: &Db, name: &str) -> esker::Result<Option<Stage>> {
    match db.keyspace(&format!("{name}{SUFFIX}")) {
        Err(esker::Error::NoSuchKeyspace { .. }) => Ok(None),
        stage_keyspace => Ok(stage_keyspace?
            .get(STAGE)?
            .map(|stage| if &*stage == COPIED { Stage::Copied } else { Stage::Copying })),
    }
}

fn stage_keyspace(db: &Db, name: &str) -> esker::Result<Keyspace> {
    let stage_keyspace = format!("{name}{SUFFIX}");
    match db.keyspace(&stage_keyspace) {
        Err(esker::Error::NoSuchKeyspace { .. }) => {
            db.create_keyspace(&stage_keyspace, KeyspaceOptions::new())
        }
        found => found,
    }
}

fn record_stage(plain: &PlainKeyspace, name: &str, stage: &[u8]) -> esker::Result<()> {
    stage_keyspace(plain.db(), name)?.with(WriteOptions::new(Durability::Synced)).put(STAGE, stage)
}

/// The last step: deletes the plain pairs together with the stage.
pub(super) fn remove(plain: &PlainKeyspace, name: &str) -> esker::Result<()> {
    let mut batch = WriteBatch::new();
    batch.keyspace(&plain.data()).delete_range(..)?;
    batch.keyspace(&stage_keyspace(plain.db(), name)?).delete(STAGE)?;
    plain.db().write(batch, Durability::Synced)
}

impl Adoption {
    /// Returns the state of the adoption and the number of pairs copied so far.
    pub(crate) fn progress(&self) -> (AdoptionProgress, u64) {
        let progress = self.progress.lock().unwrap_or_else(PoisonError::into_inner).clone();
        (progress, self.pairs.load(Ordering::Relaxed))
    }

    /// Starts the adoption. Returns `false` if it is running or done.
    pub(super) fn begin(&self) -> bool {
        let mut progress = self.progress.lock().unwrap_or_else(PoisonError::into_inner);
        let begins = !matches!(*progress, AdoptionProgress::Running | AdoptionProgress::Done);
        if begins {
            *progress = AdoptionProgress::Running;
            self.pairs.store(0, Ordering::Relaxed);
        }
        begins
    }

    pub(super) fn end(&self, ended: Result<(), String>) {
        let progress = ended.map_or_else(AdoptionProgress::Failed, |()| AdoptionProgress::Done);
        *self.progress.lock().unwrap_or_else(PoisonError::into_inner) = progress;
    }

    /// Writes every pair to its replicas. If a check at the beginning fails, nothing has changed. After a
    /// later failure, the plain keyspace continues to refuse writes.
    pub(super) async fn copy(
        &self,
        name: &str,
        plain: &Arc<PlainKeyspace>,
        replicated: &ReplicatedKeyspace,
        max_pair_bytes: u64,
    ) -> Result<(), String> {
        // The plain pairs are deleted afterwards, so their copies must survive a power loss.
        let replicated = Arc::new(replicated.synced());
        let id =
            replicated.id().ok_or("the cluster does not have the keyspace yet; try again in a moment")?;
        let error_text = |error: esker::Error| error.to_string();
        if recorded_stage(plain.db(), name).map_err(error_text)?.is_none() {
            if !is_empty(&replicated, id).await? {
                return Err(format!(
                    "the cluster has or had pairs in a keyspace `{name}`, and deleted pairs must not come back: copy the plain \
                      keyspace to another name with `esker scan` and `esker load`, and adopt the copy"
                ));
            }
            let (plain, name) = (plain.clone(), name.to_owned());
            blocking(move || close(&plain, &name, max_pair_bytes)).await??;
        }
        // The collector would take a page that arrives long before its header.
        self.copy_from(Bound::Unbounded, |key| !is_page(key), plain, &replicated, id).await?;
        self.copy_from(Bound::Included(PAGE_PREFIX.into()), is_page, plain, &replicated, id).await?;
        record_stage(plain, name, COPIED).map_err(error_text)
    }

    /// Copies the wanted pairs from the key `from` on.
    async fn copy_from(
        &self,
        mut from: Bound<Slice>,
        is_wanted: fn(&[u8]) -> bool,
        plain: &Arc<PlainKeyspace>,
        replicated: &Arc<ReplicatedKeyspace>,
        id: KeyspaceId,
    ) -> Result<(), String> {
        loop {
            let (plain, start) = (plain.clone(), from.clone());
            let page = blocking(move || page(&plain, start)).await?.map_err(|error| error.to_string())?;
            let Some((last, ..)) = page.last() else { return Ok(()) };
            from = Bound::Excluded(last.clone());
            let mut under_way = JoinSet::new();
            for (key, value, expires_at) in page.into_iter().filter(|(key, ..)| is_wanted(key)) {
                let replicated = replicated.clone();
                under_way.spawn(async move { copy_pair(&replicated, id, key, value, expires_at).await });
            }
            while let Some(brought) = under_way.join_next().await {
                brought.map_err(|error| error.to_string())??;
                self.pairs.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

async fn blocking<R: Send + 'static>(work: impl FnOnce() -> R + Send + 'static) -> Result<R, String> {
    tasks::blocking(work).await.map_err(|error| error.to_string())
}

/// Whether the cluster has no keys in this keyspace. A deleted key counts as a key while this node's store
/// has a record of it.
async fn is_empty(replicated: &ReplicatedKeyspace, id: KeyspaceId) -> Result<bool, String> {
    let page = replicated.node.store().page(id, &[], 1, 1, false).map_err(|e| e.to_string())?;
    if !page.records.is_empty() || !page.is_whole() {
        return Ok(false);
    }
    // After `FLUSHDB`, the causal context of every key covers the deleted writes. `copy_pair` would then
    // treat every key as already written, and skip it.
    match replicated.get(id, Slice::default(), Level::Quorum).await {
        Response::Found { context, .. } if context.names_a_write() => return Ok(false),
        Response::Rejected(why) => return Err(why.to_string()),
        _ => {}
    }
    match replicated.scan(id, Vec::new(), 1, Level::Quorum).await {
        Response::Scanned { pairs, next } => Ok(pairs.is_empty() && next.is_none()),
        Response::Rejected(why) => Err(why.to_string()),
        _ => Err("the node gave an unexpected response; see its log".to_owned()),
    }
}

/// Makes the plain keyspace refuse writes, and records the stage `copying`. Fails if the cluster does not
/// accept a pair, or if the store returns an error. The keyspace then accepts writes again.
fn close(plain: &PlainKeyspace, name: &str, max_pair_bytes: u64) -> Result<(), String> {
    plain.close(ADOPTING);
    let checked = check(plain, max_pair_bytes)
        .and_then(|()| record_stage(plain, name, COPYING).map_err(|e| e.to_string()));
    if checked.is_err() {
        plain.reopen();
    }
    checked
}

fn check(plain: &PlainKeyspace, max_pair_bytes: u64) -> Result<(), String> {
    for pair in plain.data().range(..) {
        let (key, value) = pair.map_err(|error| error.to_string())?;
        let bytes = counted_pair_bytes(&key, value.len()) as u64;
        if bytes > max_pair_bytes {
            return Err(format!(
                "the pair with the key `{}` has {bytes} bytes and the limit is {max_pair_bytes}; raise `max-pair-bytes` on \
                 every node, or delete the pair",
                shown(&key)
            ));
        }
        if key.len() > MAX_USER_KEY_LEN {
            return Err(format!(
                "a key of {} bytes is too long for a replicated keyspace, the limit is {MAX_USER_KEY_LEN}; delete its pair",
                key.len()
            ));
        }
    }
    Ok(())
}

type Pair = (Slice, Slice, Option<u64>);

/// Returns up to `AT_ONCE` unexpired pairs, starting at `from`. An empty result means the end of the
/// keyspace.
fn page(plain: &PlainKeyspace, from: Bound<Slice>) -> esker::Result<Vec<Pair>> {
    let mut pairs = Vec::new();
    for pair in plain.data().range((from, Bound::<Slice>::Unbounded)) {
        let (key, _) = pair?;
        if let Some((value, expires_at)) = plain.data().get_expiring(&key)? {
            pairs.push((key, value, expires_at.map(millis_of)));
        }
        if pairs.len() == AT_ONCE {
            break;
        }
    }
    Ok(pairs)
}

/// Writes a pair to its replicas, unless the cluster has or had its key. The write passes an empty context,
/// so that a causal keyspace keeps a concurrent write of a client as a sibling. Without a context it would
/// replace that write. In `last_write_wins` it is a rewrite, which loses to that write.
async fn copy_pair(
    replicated: &ReplicatedKeyspace,
    id: KeyspaceId,
    key: Slice,
    value: Slice,
    expires_at: Option<u64>,
) -> Result<(), String> {
    let mut why = String::new();
    for _ in 0..TRIES {
        match replicated.get(id, key.clone(), Level::Quorum).await {
            Response::Found { context, .. } if context.names_a_write() => return Ok(()),
            Response::Found { .. } => {
                let change = Change::Put { value: value.clone(), expires_at };
                let seen = Some(match replicated.mode() {
                    Some(ConflictMode::LastWriteWins) => Context::default().for_rewrite(),
                    _ => Context::default(),
                });
                match replicated.write(id, key.clone(), change, seen, Level::Quorum).await {
                    Response::Written { .. } => return Ok(()),
                    Response::Rejected(rejection) => why = rejection.to_string(),
                    Response::Unknown { why: missing, .. } => why = missing,
                    _ => {}
                }
            }
            Response::Rejected(rejection) => why = rejection.to_string(),
            _ => {}
        }
        tokio::time::sleep(PAUSE).await;
    }
    Err(format!("the pair with the key `{}` does not reach enough replicas: {why}", shown(&key)))
}

#[cfg(test)]
mod tests {
    use super::super::databases::open_plain;
    use super::*;
    use esker_redis::keyspace::{Local as _, Put};

    #[test]
    fn the_recorded_stage_decides_which_keyspace_is_served() {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::open(dir.path()).unwrap();
        let pairs = db.create_keyspace("k", KeyspaceOptions::new()).unwrap();
        assert!(open_plain(&db, "k", Durability::Buffered).unwrap().is_none());
        pairs.put("a", "1").unwrap();
        let write = [Put { key: b"b", value: b"2", expires_at: None }];
        let open = || open_plain(&db, "k", Durability::Buffered).unwrap();

        let plain = open().unwrap();
        plain.put_all(&write).unwrap();
        record_stage(&plain, "k", COPYING).unwrap();
        let copying = open().unwrap();
        assert_eq!(copying.put_all(&write).err(), Some(ADOPTING));
        assert_eq!(copying.get(b"b").unwrap().map(|stored| stored.value.to_vec()), Some(b"2".to_vec()));

        record_stage(&copying, "k", COPIED).unwrap();
        assert!(open().is_none());
        assert!(pairs.first().unwrap().is_none());
        assert_eq!(recorded_stage(&db, "k").unwrap(), None);
    }
}
