//! Finds and removes the pages that no header names: those of collections that were deleted, overwritten or have expired, and
//! those that a crash has left. So `DEL` and expiry touch only the header.
//!
//! The collector must not remove a page whose header is still to come.
//!
//! - In a local keyspace it lists pages first, and then reads the header under its header lock.
//! - In a linearizable keyspace it writes the header again, or a delete. That makes all writes fail that rest on an earlier read
//!   of the header, also one that a minority has accepted. A write that rests on the absence of the key cannot be made to fail. So
//!   a writer gives up [`PAGE_LEASE`] after its first page, and the collector leaves trees and pages alone for twice that time.
//! - In another replicated keyspace, no command writes pages. The keyspace must read the header from all replicas. An `EXPIRE` that
//!   is under way may still bring back a deleted header, so a tree must be found unused in two passes.

use super::command::Redis;
use super::storage::Storage;
use crate::collection::{Collection, PAGE_MISSING};
use crate::error_reply::ErrorReply;
use crate::keyspace::{KeyAccess, Keyspace, PAGE_LEASE, PageKey, Reach, Remote, read, wait_for};
use crate::value::{Kind, StoredValue, now_ms};
use esker::encryption::shown;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// So many pages are judged together. Each time, all inner pages of their collections are read.
const PAGES_AT_ONCE: usize = 100_000;

/// One pass over the pages of a keyspace.
#[derive(Debug, Default)]
pub struct Collector {
    from: Vec<u8>,
    /// Pages that are not judged yet.
    listed: Vec<Vec<u8>>,
    /// The trees in which the last pass, and this one, have found unused pages. Only kept without consensus.
    suspects: [BTreeSet<u64>; 2],
    /// How many pages the pass has seen.
    pub seen: usize,
    /// How many of them it has removed.
    pub removed: usize,
}

impl Collector {
    /// The pass after this one.
    pub fn next_pass(self) -> Collector {
        let [_, suspects] = self.suspects;
        Collector { suspects: [suspects, BTreeSet::new()], ..Collector::default() }
    }

    /// Looks at some more pages. Returns whether the pass goes on. Blocks the thread, which must belong to a runtime.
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
        let is_local = matches!(storage.keyspace.reach(), Reach::Local(_));
        let settled =
            if is_local { u64::MAX } else { (now_ms() / 1000).saturating_sub(2 * PAGE_LEASE.as_secs()) };
        let mut owners: BTreeMap<&[u8], Vec<(u64, u128)>> = BTreeMap::new();
        for PageKey { owner, tree, page } in self.listed.iter().filter_map(|key| PageKey::decode(key)) {
            if (tree >> 32).max((page >> 96) as u64) <= settled {
                owners.entry(owner).or_default().push((tree, page));
            }
        }
        for (owner, pages) in owners {
            match collect(storage, owner, pages, &mut self.suspects) {
                Ok(removed) => self.removed += removed,
                Err(error) => tracing::debug!("the pages of `{}` stay: {error}", shown(owner)),
            }
        }
        self.listed.clear();
    }
}

/// Removes those of `pages` that the collection `owner` does not use, and returns their number.
fn collect(
    storage: Storage<'_>,
    owner: &[u8],
    mut pages: Vec<(u64, u128)>,
    [earlier, suspects]: &mut [BTreeSet<u64>; 2],
) -> Result<usize, ErrorReply> {
    pages.sort_unstable();
    let unused = match storage.keyspace.reach() {
        Reach::Local(local) => {
            let held = loop {
                match storage.collections.headers.lock([owner].into_iter()) {
                    Ok(held) => break held,
                    Err(paused) => wait_for(paused.wait()),
                }
            };
            let mut header = Ok(None);
            // Without the key's own lock, a key could look expired while a command extends its life.
            local.transact(&[owner], &mut |transaction| {
                header = transaction.get(owner);
                false
            })?;
            drop(held);
            unused(storage, owner, header?, pages)?
        }
        Reach::Remote(remote) => {
            match unused(storage, owner, wait_for(read(storage.keyspace.clone(), owner.to_vec()))?, pages)? {
                none if none.is_empty() => none,
                mut some if !storage.keyspace.is_shared() => {
                    suspects.extend(some.iter().map(|(tree, _)| tree));
                    some.retain(|(tree, _)| earlier.contains(tree));
                    some
                }
                some => unused(storage, owner, wait_for(fence(remote, owner))?, some)?,
            }
        }
    };
    let keys: Vec<_> =
        unused.into_iter().map(|(tree, page)| PageKey { owner, tree, page }.encode()).collect();
    storage.keyspace.remove_pages(&keys).map(|()| keys.len())
}

/// Returns those of the sorted `pages` that `header` does not lead to.
fn unused(
    storage: Storage<'_>,
    owner: &[u8],
    header: Option<StoredValue>,
    mut pages: Vec<(u64, u128)>,
) -> Result<Vec<(u64, u128)>, ErrorReply> {
    let Some(header) = header.filter(|header| crate::value::is_collection(&header.value)) else {
        return Ok(pages);
    };
    let kind = Kind::of(&header.value).ok_or(ErrorReply::WRONG_TYPE)?;
    let collection = Collection::open(kind, &header.value, storage.home(owner, kind, &header.value))?;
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

/// Writes what a key holds once more, and returns it.
async fn fence(remote: &dyn Remote, key: &[u8]) -> Result<Option<StoredValue>, ErrorReply> {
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
