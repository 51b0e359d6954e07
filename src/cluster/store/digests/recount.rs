//! Reads records, to list the keys of leaves for a comparison, and to recompute the digests of leaves.

use super::super::head_record::ReplacedDot;
use super::super::keyspace::KeyspaceId;
use super::super::layout;
use super::super::newest::{self, RecordDot};
use super::super::operation::{StoreFailure, StoreOutcome};
use super::super::pages::each_record;
use super::super::replicated::ReplicatedKeyspace;
use super::super::store::{Store, locked};
use super::sums::ChunkSums;
use super::{CHUNK, RangeDigests, hash_of, leaf_of, share_of};
use crate::causality::Periods;
use crate::ring::Token;
use esker::Snapshot;
use std::collections::BTreeSet;

/// The largest number of keys in a list that another node gets. Such a list has about 256 KiB, which does not delay other
/// messages for long.
pub const LISTED_KEYS: usize = 8192;

/// The number of records that one step of recomputing digests reads. A step takes some milliseconds, in which the node does
/// nothing else.
const COUNTED_RECORDS: usize = 5_000;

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

impl Store {
    /// Lists the keys in `leaves`, starting at the token `from`. The list has at most `limit` entries, one for each token. It
    /// omits unreadable keys.
    pub(crate) fn list_keys(
        &self,
        id: KeyspaceId,
        leaves: &[u16],
        from: Token,
        limit: usize,
    ) -> Result<KeyList, StoreFailure> {
        let (replicated, snapshot) = (self.replicated(id)?, self.db.snapshot());
        let cleared = replicated.cleared.get();
        let (settled, periods) = (replicated.digests.settled(), self.config.periods);
        let counts = |dot: ReplacedDot| {
            cleared.as_ref().is_none_or(|cleared| !cleared.clock().covers(dot.dot))
                && dot.end(periods).is_none_or(|end| end > settled)
        };
        let mut list = KeyList::default();
        for leaf in leaves {
            let (first, last) = tokens_of(*leaf);
            let start = first.max(from).to_be_bytes().to_vec();
            each_record(&replicated, &snapshot, start, |storage_key, head| {
                let Some(storage_key) = storage_key else { return true };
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
                if let Some(key) = KeyDigest::of(token, head, counts) {
                    match list.keys.last_mut().filter(|_| known) {
                        None => list.keys.push(key),
                        Some(last) => {
                            last.digest = last.digest.wrapping_add(key.digest);
                            last.newest = last.newest.max(key.newest);
                            last.oldest = last.oldest.min(key.oldest);
                        }
                    }
                }
                true
            });
            if list.next.is_some() {
                break;
            }
        }
        Ok(list)
    }

    /// If `leaf` is given, marks its digest as possibly wrong. Otherwise runs one step of the recount: reads the next records of
    /// the marked leaves, and recomputes their digests. Writes continue during a recount.
    ///
    /// The digest leaves out records that cannot be read. So it differs from that of a replica which can read them, and the
    /// comparison finds the keys.
    pub(crate) fn recount(&self, id: KeyspaceId, leaf: Option<u16>) -> Result<StoreOutcome, StoreFailure> {
        let replicated = self.replicated(id)?;
        let digests = &replicated.digests;
        if let Some(leaf) = leaf {
            digests.count_again(leaf);
            return Ok(StoreOutcome::Recounted { complete: false });
        }
        let mut count = locked(&digests.count);
        // `uncounted` must not be locked while this thread locks the stripes.
        let next = if count.is_none() { locked(&digests.uncounted).begin() } else { None };
        if let Some(chunk) = next {
            // A write holds its stripe until it is visible and the digests include it.
            let _stripes: Vec<_> = self.stripes.iter().map(locked).collect();
            *count = Some(ChunkCount::begin(chunk, digests, self.db.snapshot()));
        }
        if count.as_mut().is_some_and(|count| count.step(&replicated, self.config.periods)) {
            *count = None;
            locked(&digests.uncounted).counting = false;
        }
        let complete = digests.are_complete();
        if complete {
            self.trust_files(&replicated)?;
        }
        Ok(StoreOutcome::Recounted { complete })
    }
}

impl KeyDigest {
    /// Summarises the siblings in the record `head` for which `counts` returns true. Returns `None` if there are none, or if the
    /// record is unreadable.
    fn of(token: Token, head: &[u8], counts: impl Fn(ReplacedDot) -> bool) -> Option<KeyDigest> {
        let mut key = KeyDigest { token, digest: 0, newest: 0, oldest: u64::MAX };
        let add = |dot| {
            if let RecordDot::Held(held) = dot
                && counts(held)
            {
                key.digest = key.digest.wrapping_add(hash_of(held.dot));
                key.newest = key.newest.max(held.dot.counter);
                key.oldest = key.oldest.min(held.dot.counter);
            }
        };
        newest::each_dot(head, add).ok()?;
        (key.newest > 0).then_some(key)
    }
}

/// The chunks of [`CHUNK`] leaves whose digests may be wrong.
#[derive(Debug, Default)]
pub(super) struct Uncounted {
    pub(super) chunks: BTreeSet<u8>,
    /// Whether a chunk is being recomputed. That chunk was removed from `chunks`, and is added again only if it needs another
    /// recount.
    pub(super) counting: bool,
}

impl Uncounted {
    fn begin(&mut self) -> Option<u8> {
        let chunk = self.chunks.pop_first();
        self.counting = chunk.is_some();
        chunk
    }
}

/// The progress of recomputing the digests of a chunk.
#[derive(Debug)]
pub(super) struct ChunkCount {
    first: u16,
    /// The sums when the snapshot was taken.
    sums: ChunkSums,
    counted: ChunkSums,
    snapshot: Snapshot,
    /// The storage key at which to continue.
    from: Vec<u8>,
}

impl ChunkCount {
    fn begin(chunk: u8, digests: &RangeDigests, snapshot: Snapshot) -> ChunkCount {
        let first = u16::from(chunk) * CHUNK as u16;
        let from = tokens_of(first).0.to_be_bytes().to_vec();
        ChunkCount { first, sums: digests.sums.chunk(first), counted: ChunkSums::new(), snapshot, from }
    }

    /// Adds the next records to `counted`. At the end, corrects the digests and returns `true`.
    fn step(&mut self, replicated: &ReplicatedKeyspace, periods: Periods) -> bool {
        let (mut seen, last) = (0, tokens_of(self.first + (CHUNK as u16 - 1)).1);
        let (counted, sums) = (&mut self.counted, &replicated.digests.sums);
        let start = std::mem::take(&mut self.from);
        let next = each_record(replicated, &self.snapshot, start, |storage_key, head| {
            let Some(storage_key) = storage_key else { return true };
            if seen == COUNTED_RECORDS || layout::token(storage_key) > last {
                return false;
            }
            seen += 1;
            let Some(head) = head else { return true };
            // Digests include cleared writes as long as records hold them.
            let mut held = Vec::new();
            let is_readable = newest::each_dot(head, |dot| {
                if let RecordDot::Held(_) = dot {
                    held.push(share_of(dot, periods));
                }
            });
            for (end, hash) in held.into_iter().filter(|_| is_readable.is_ok()) {
                let Some(end) = end.map_or(Some(None), |end| sums.counted_in(end).map(Some)) else {
                    continue;
                };
                let sum =
                    &mut counted.entry(end).or_insert([0; CHUNK])[usize::from(leaf_of(storage_key)) % CHUNK];
                *sum = sum.wrapping_add(hash);
            }
            true
        });
        if let Some(next) = next.filter(|next| layout::token(next) <= last) {
            self.from = next;
            return false;
        }
        self.correct(&replicated.digests);
        true
    }

    /// Adds the differences between `counted` and `sums` to the digests.
    fn correct(&self, digests: &RangeDigests) {
        let (none, ends) = ([0; CHUNK], self.sums.keys().chain(self.counted.keys()));
        for end in ends.collect::<BTreeSet<_>>() {
            let (sums, counted) =
                (self.sums.get(end).unwrap_or(&none), self.counted.get(end).unwrap_or(&none));
            for (at, (sum, counted)) in sums.iter().zip(counted).enumerate().filter(|(_, (a, b))| a != b) {
                digests.doubt_files();
                digests.sums.add(self.first + at as u16, *end, counted.wrapping_sub(*sum));
            }
        }
    }
}

/// The first and the last token of a leaf.
fn tokens_of(leaf: u16) -> (Token, Token) {
    let first = u64::from(leaf) << 48;
    (Token(first), Token(first | 0xffff_ffff_ffff))
}
