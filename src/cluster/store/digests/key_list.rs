//! [`KeyList`]: the keys of some leaves, each with a digest. Two replicas compare the lists of the leaves
//! that differ.

use super::tree::{hash_of, tokens_of};
use crate::ring::Token;
use crate::store::layout;
use crate::store::record::{RecordDot, ReplacedDot, each_record, newest};
use esker::{Keyspace, Snapshot};

/// The largest number of keys in a list that another node gets. Such a list has about 256 KiB, which does not
/// delay other messages for long.
pub const LISTED_KEYS: usize = 8192;

/// A short summary of a store's record of one key, for comparing replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyDigest {
    /// The token of the key. Two keys can have the same token; they count as one here.
    pub token: Token,
    /// The sum of the hashes of its dots.
    pub digest: u64,
    /// The highest counter among its dots. It tells which of two stores has the newest write.
    pub newest: u64,
    /// The lowest counter among its dots.
    pub oldest: u64,
}

/// The keys of some leaves, in the order of their tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyList {
    /// The keys that can be read.
    pub keys: Vec<KeyDigest>,
    /// Where the list continues; `None` at the end.
    pub next: Option<Token>,
}

impl KeyList {
    /// Lists the keys in `leaves`, starting at the token `from`. The list has at most `limit` entries, one
    /// for each token. It omits unreadable keys, and siblings for which `counts` returns false.
    pub(crate) fn read(
        heads: &Keyspace,
        snapshot: &Snapshot,
        leaves: &[u16],
        from: Token,
        limit: usize,
        counts: impl Fn(ReplacedDot) -> bool,
    ) -> KeyList {
        let mut list = KeyList::default();
        for leaf in leaves {
            let (first, last) = tokens_of(*leaf);
            let start = first.max(from).to_be_bytes().to_vec();
            each_record(heads, snapshot, start, |storage_key, head| {
                let token = layout::token(storage_key);
                if token > last {
                    return false;
                }
                let Some(head) = head else { return true };
                let known = list.keys.last().is_some_and(|last| last.token == token);
                if !known && list.keys.len() >= limit {
                    list.next = Some(token);
                    return false;
                }
                if let Some(key) = KeyDigest::of(token, head, &counts) {
                    match list.keys.last_mut().filter(|_| known) {
                        None => list.keys.push(key),
                        Some(last) => last.add(key.digest, key.newest, key.oldest),
                    }
                }
                true
            });
            if list.next.is_some() {
                break;
            }
        }
        list
    }
}

impl KeyDigest {
    /// Summarises the siblings in the record `head` for which `counts` returns true. Returns `None` if there
    /// are none, or if the record is unreadable.
    fn of(token: Token, head: &[u8], counts: impl Fn(ReplacedDot) -> bool) -> Option<KeyDigest> {
        let mut key = KeyDigest { token, digest: 0, newest: 0, oldest: u64::MAX };
        let add = |dot| {
            if let RecordDot::Held(held) = dot
                && counts(held)
            {
                key.add(hash_of(held.dot), held.dot.counter, held.dot.counter);
            }
        };
        newest::each_dot(head, add).ok()?;
        (key.newest > 0).then_some(key)
    }

    fn add(&mut self, digest: u64, newest: u64, oldest: u64) {
        self.digest = self.digest.wrapping_add(digest);
        (self.newest, self.oldest) = (self.newest.max(newest), self.oldest.min(oldest));
    }
}
