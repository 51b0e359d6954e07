//! Finds and removes the pages that no header names: those of collections that were deleted, overwritten or
//! have expired, and those that a crash has left. So `DEL` and expiry touch only the header.
//!
//! The collector must not remove a page whose header is still to come. So it lists pages, then *fences* their
//! key, and removes those that the fenced header does not lead to. No clock has a part in that proof. A fence
//! deletes a header that has expired, because the clock may go back.
//!
//! - In a local keyspace, the fence is the header lock, which a writer holds from its first page on.
//! - In a linearizable keyspace it writes the header again, or a delete. That makes all writes fail that rest
//!   on an earlier write of the key, also one that a minority has accepted. The pages of a new tree rest on
//!   no such write, but on a *claim*, which the collector removes before the fence. `esker-replicated` has
//!   the writer's side.
//! - In another replicated keyspace no command writes pages, but an `EXPIRE` may write a header back. A
//!   replica that knows of the header's end does not take that. So the fence tells all replicas, and then
//!   reads them again. The keyspace must use the level ALL for both.
//!
//! On several nodes a fence makes writers fail. So the collector leaves a tree alone until one of its pages
//! has been unused for a while, in which its *pulse* has not changed.

use super::command::Redis;
use super::storage::Storage;
use crate::collection::{Collection, PAGE_MISSING};
use crate::error_reply::ErrorReply;
use crate::keyspace::{CLAIM, KeyAccess, Keyspace, Local, PULSE, PageKey, Reach, Remote, read, wait_for};
use crate::value::{Kind, StoredValue};
use esker::Slice;
use esker::layers::shown;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// So many pages are judged together. Each time, all inner pages of their collections are read.
const PAGES_AT_ONCE: usize = 100_000;

/// A writer may be silent for this long, and for so many timeouts of a request, before it is fenced.
const PATIENCE: Duration = Duration::from_secs(30);
const PATIENT_TIMEOUTS: u32 = 6;

/// The ids of a tree and of a page in it.
type PageId = (u64, u128);

/// Since when a page has been unused while its tree had this pulse.
#[derive(Debug)]
struct Suspicion {
    since: Instant,
    pulse: Option<Slice>,
}

/// One pass over the pages of a keyspace.
#[derive(Debug, Default)]
pub struct Collector {
    from: Vec<u8>,
    /// Pages that are not judged yet.
    listed: Vec<Vec<u8>>,
    /// On several nodes: one unused page of each tree, in the last pass and in this one.
    suspects: [BTreeMap<PageId, Suspicion>; 2],
    is_impatient: bool,
    /// How many pages the pass has seen.
    pub seen: usize,
    /// How many of them it has removed.
    pub removed: usize,
}

// A pulse is a `Slice`, whose bytes never change.
impl UnwindSafe for Collector {}
impl RefUnwindSafe for Collector {}

impl Collector {
    /// A collector that waits for no writer. That is as safe, but makes commands fail.
    #[cfg(feature = "testing")]
    pub fn impatient() -> Collector {
        Collector { is_impatient: true, ..Collector::default() }
    }

    /// The pass after this one.
    pub fn next_pass(self) -> Collector {
        let [_, suspects] = self.suspects;
        Collector {
            suspects: [suspects, BTreeMap::new()],
            is_impatient: self.is_impatient,
            ..Collector::default()
        }
    }

    /// Looks at some more pages. Returns whether the pass goes on. Blocks the thread, which must belong to a
    /// runtime.
    ///
    /// # Errors
    /// If the pages cannot be listed. A collection that cannot be read or written keeps its pages.
    pub fn step(&mut self, redis: &Redis, keyspace: &Arc<dyn Keyspace>) -> Result<bool, ErrorReply> {
        let list = keyspace.list_pages(&self.from)?;
        self.seen += list.keys.len();
        let (storage, is_over) = (redis.collections.of(keyspace), list.next.is_none());
        self.listed.extend(list.keys);
        (is_over || self.listed.len() >= PAGES_AT_ONCE).then(|| self.judge(storage));
        self.from = list.next.unwrap_or_default();
        Ok(!is_over)
    }

    fn judge(&mut self, storage: Storage<'_>) {
        let listed = std::mem::take(&mut self.listed);
        let mut owners: BTreeMap<&[u8], Vec<PageId>> = BTreeMap::new();
        for PageKey { owner, tree, page } in listed.iter().filter_map(|key| PageKey::decode(key)) {
            owners.entry(owner).or_default().push((tree, page));
        }
        for (owner, pages) in owners {
            match self.collect(storage, owner, pages) {
                Ok(removed) => self.removed += removed,
                Err(error) => tracing::debug!("the pages of `{}` stay: {error}", shown(owner)),
            }
        }
    }

    /// Removes those of `pages` that the collection `owner` does not use, and returns their number.
    fn collect(
        &mut self,
        storage: Storage<'_>,
        owner: &[u8],
        mut pages: Vec<PageId>,
    ) -> Result<usize, ErrorReply> {
        pages.sort_unstable();
        let header = match storage.keyspace.reach() {
            Reach::Local(local) => fence_local(storage, local, owner)?,
            Reach::Remote(remote) => {
                let patience = PATIENCE + remote.patience() * PATIENT_TIMEOUTS;
                pages = self.abandoned(storage, owner, pages, patience)?;
                if pages.is_empty() {
                    return Ok(0);
                } else if storage.keyspace.is_shared() {
                    remove(storage, owner, by_tree(&pages).map(|pages| (pages[0].0, CLAIM)))?;
                    wait_for(fence_by_consensus(remote, owner))?
                } else {
                    wait_for(fence_all_replicas(remote, owner))?;
                    get(storage, owner)?
                }
            }
        };
        remove(storage, owner, unused(storage, owner, header, pages)?.into_iter())
    }

    /// Returns those of the sorted `pages` that look unused, and that no writer seems to care for.
    fn abandoned(
        &mut self,
        storage: Storage<'_>,
        owner: &[u8],
        pages: Vec<PageId>,
        patience: Duration,
    ) -> Result<Vec<PageId>, ErrorReply> {
        let ([earlier, suspects], mut abandoned) = (&mut self.suspects, Vec::new());
        for pages in by_tree(&unused(storage, owner, get(storage, owner)?, pages)?) {
            let pulse = get(storage, &PageKey { owner, tree: pages[0].0, page: PULSE }.encode())?;
            let pulse = pulse.map(|pulse| pulse.value.detach());
            let known = pages.iter().find_map(|page| earlier.remove_entry(page));
            let (page, suspicion) = known.filter(|(_, known)| known.pulse == pulse).unwrap_or_else(|| {
                // A fixed choice could always hit a page that its writer is about to remove.
                let page = pages[storage.collections.pages.random() as usize % pages.len()];
                (page, Suspicion { since: Instant::now(), pulse })
            });
            if self.is_impatient || suspicion.since.elapsed() >= patience {
                abandoned.extend_from_slice(pages);
            }
            suspects.insert(page, suspicion);
        }
        Ok(abandoned)
    }
}

fn by_tree(pages: &[PageId]) -> impl Iterator<Item = &[PageId]> {
    pages.chunk_by(|a, b| a.0 == b.0)
}

fn get(storage: Storage<'_>, key: &[u8]) -> Result<Option<StoredValue>, ErrorReply> {
    wait_for(read(storage.keyspace.clone(), key.to_vec()))
}

/// Removes pages of `owner`, and returns their number.
fn remove(
    storage: Storage<'_>,
    owner: &[u8],
    pages: impl Iterator<Item = PageId>,
) -> Result<usize, ErrorReply> {
    let keys: Vec<_> = pages.map(|(tree, page)| PageKey { owner, tree, page }.encode()).collect();
    storage.keyspace.remove_pages(&keys).map(|()| keys.len())
}

/// Returns those of the sorted `pages` that `header` does not lead to.
fn unused(
    storage: Storage<'_>,
    owner: &[u8],
    header: Option<StoredValue>,
    mut pages: Vec<PageId>,
) -> Result<Vec<PageId>, ErrorReply> {
    let Some(header) = header.filter(|header| crate::value::is_collection(&header.value)) else {
        return Ok(pages);
    };
    let kind = Kind::of(&header.value).ok_or(ErrorReply::WRONG_TYPE)?;
    let collection = Collection::open(kind, &header.value, storage.home(owner, kind))?;
    let (mut is_used, mut trees) =
        (vec![false; pages.len()], pages.iter().map(|(tree, _)| *tree).collect::<Vec<_>>());
    trees.dedup();
    let walked = collection.pages(&|tree| trees.contains(&tree), &mut |tree, page| {
        pages.binary_search(&(tree, page)).into_iter().for_each(|at| is_used[at] = true);
        Ok(())
    });
    // A writer has replaced a page meanwhile. That says nothing against removing the pages of other trees.
    let is_partial = walked == Err(PAGE_MISSING);
    if !is_partial {
        walked?;
    }
    let mut is_used = is_used.into_iter();
    pages.retain(|(tree, _)| is_used.next() == Some(false) && !(is_partial && collection.has_tree(*tree)));
    Ok(pages)
}

/// Reads a key while nobody is between its pages and its header.
fn fence_local(
    storage: Storage<'_>,
    local: &dyn Local,
    key: &[u8],
) -> Result<Option<StoredValue>, ErrorReply> {
    let _held = loop {
        match storage.collections.headers.lock([key].into_iter()) {
            Ok(held) => break held,
            Err(paused) => wait_for(paused.wait()),
        }
    };
    loop {
        let mut header = Ok(None);
        // Without the key's own lock, a key could look expired while a command extends its life.
        local.transact(&[key], &mut |transaction| {
            header = transaction.get(key);
            false
        })?;
        if !matches!(header, Ok(None)) || local.remove_expired(key)? {
            return header;
        }
    }
}

/// Gives all replicas the newest write of a key, as any read does, and deletes a value that has expired.
async fn fence_all_replicas(remote: &dyn Remote, key: &[u8]) -> Result<(), ErrorReply> {
    let mut attempt = remote.begin(&[key], KeyAccess::Update, "del")?.await?;
    if attempt.transaction().get(key)?.is_none() {
        attempt.transaction().delete(key);
    }
    attempt.commit().await.map(drop)
}

/// Writes what a key holds once more, and returns it.
async fn fence_by_consensus(remote: &dyn Remote, key: &[u8]) -> Result<Option<StoredValue>, ErrorReply> {
    let mut attempt = remote.begin(&[key], KeyAccess::Atomic, "del")?.await?;
    loop {
        let held = attempt.transaction().get(key)?;
        match &held {
            Some(held) => attempt.transaction().put(key, Cow::Borrowed(&held.value), held.expires_at),
            None => attempt.transaction().delete(key),
        }
        let Some(next) = attempt.commit().await? else { return Ok(held) };
        attempt = next;
    }
}
