//! [`Drafts`]: the trees to which a command has written pages that no header names yet, on several nodes.
//!
//! The [collector](crate::execution::page_gc) may take such pages at any time, and the command then fails.
//! A claim lets the command notice that. A pulse asks the collector to wait.

use crate::collection::{Copies, PageCache};
use crate::error_reply::ErrorReply;
use crate::keyspace::{CLAIM, Keyspace, PULSE, PageKey};
use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How often a command that keeps writing pages changes the pulses of all its trees.
const PULSE_EVERY: Duration = Duration::from_secs(10);

/// Claims and pulses begin like a leaf without entries, for tools that look into every page.
const EMPTY_LEAF: &[u8] = &[0; 3];

/// What a command keeps from one attempt to the next.
#[derive(Debug, Default)]
pub(crate) struct Drafts {
    pub(super) copies: Copies,
    pulses: Mutex<Pulses>,
}

#[derive(Debug, Default)]
struct Pulses {
    keys: BTreeSet<Vec<u8>>,
    due: Option<Instant>,
}

/// Claims a new tree of the key `owner`, and returns its id.
pub(super) fn claim(keyspace: &dyn Keyspace, ids: &PageCache, owner: &[u8]) -> Result<u64, ErrorReply> {
    let once = || {
        let tree = ids.new_tree_id();
        keyspace
            .write_pages(&[(PageKey { owner, tree, page: CLAIM }.encode(), EMPTY_LEAF.into())])
            .map(|()| tree)
    };
    // A failed write may still arrive, even after the collector has revoked the claim. So its id is given up.
    once().or_else(|_| once())
}

impl Drafts {
    /// Notes that `pages` were written, and changes all pulses if that is due.
    pub(super) fn pulse<'k>(
        &self,
        keyspace: &dyn Keyspace,
        ids: &PageCache,
        pages: impl Iterator<Item = &'k [u8]>,
        now: Instant,
    ) {
        let mut pulses = self.pulses.lock().unwrap_or_else(PoisonError::into_inner);
        pulses
            .keys
            .extend(pages.filter_map(PageKey::decode).map(|key| PageKey { page: PULSE, ..key }.encode()));
        if now < *pulses.due.get_or_insert(now + PULSE_EVERY) {
            return;
        }
        let value = [EMPTY_LEAF, &ids.random().to_le_bytes()].concat();
        // The collector waits for several pulses, so one may fail.
        drop(pulses.keys.iter().try_for_each(|key| keyspace.write_pages(&[(key.clone(), value[..].into())])));
        pulses.due = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plain::PlainKeyspace;
    use esker::{Db, Durability};

    #[test]
    fn a_slow_command_also_changes_the_pulse_of_a_tree_that_it_has_finished() {
        let db = Db::in_memory().unwrap();
        let plain = PlainKeyspace::open(&db, "default", Durability::Buffered).unwrap();
        let (drafts, ids, began) = (Drafts::default(), PageCache::new(0), Instant::now());
        let key = |tree, page| PageKey { owner: b"k", tree, page }.encode();
        let [quick, first, same, second] = [(1, 0), (2, 1), (2, 1), (2, 2)].map(|(tree, periods)| {
            drafts.pulse(&plain, &ids, [&key(tree, 9)[..]].into_iter(), began + PULSE_EVERY * periods);
            db.get(key(1, PULSE)).unwrap()
        });
        assert!(quick.is_none() && first.is_some() && same == first && second != first);
    }
}
