//! *Gaps*: the leaves in which a damaged table may have lost records. The keys of those records are unknown.
//!
//! The store reports them, the node asks the other replicas about them, and then lets the store give up the
//! table. Operations, outcomes and messages are released types. So all these steps use values that mean
//! nothing else, and this file defines them.

use crate::bytes::{Reader, put_varint};
use crate::id::NodeId;
use crate::ring::Token;
use crate::store::digests::{KeyDigest, KeyList, leaves_with_sums};
use crate::store::engine::uncached;
use crate::store::keyspace::KeyspaceId;
use crate::store::layout::{first_key, leaf_of};
use esker::{Keyspace, Slice, UnreadableTable};
use std::ops::Bound;

/// A step of a [`GapSearch`] ends after this many reads.
const STEP_READS: usize = 5_000;

/// The gaps of one table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Gaps {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) table: u64,
    /// In ascending order.
    pub(crate) leaves: Vec<u16>,
    /// Whether the store has every write of the table that another replica can read.
    pub(crate) is_verified: bool,
}

impl Gaps {
    /// A list of keys from this token on asks which of its leaves are gaps. Releases before 0.1.4 name none.
    pub(crate) const QUESTION: Token = Token(u64::MAX);
    /// The node asks for reports by this bit in the time of `RemoveEnded`. Other callers know nothing of
    /// gaps, so for them the store gives up a verified table by itself.
    pub(crate) const WANTED: u64 = 1 << 63;
    /// Gaps are reported as an unreadable key of this keyspace, which no cluster has.
    pub(crate) const REPORT: KeyspaceId = KeyspaceId(u32::MAX);
    /// A table is given up by keeping its number as the mark of this id, which no member has.
    pub(crate) const GIVE_UP: NodeId = NodeId(0x6769_7665_7570);

    pub(crate) fn to_report(&self) -> (KeyspaceId, Slice) {
        let head = [self.keyspace.0.into(), self.table, self.is_verified.into(), self.leaves.len() as u64];
        let mut bytes = Vec::new();
        for number in head.into_iter().chain(self.leaves.iter().copied().map(u64::from)) {
            put_varint(&mut bytes, number);
        }
        (Gaps::REPORT, bytes.into())
    }

    pub(crate) fn of_report((keyspace, bytes): &(KeyspaceId, Slice)) -> Option<Gaps> {
        let mut reader = (*keyspace == Gaps::REPORT).then(|| Reader::new(bytes))?;
        Some(Gaps {
            keyspace: KeyspaceId(reader.number()?),
            table: reader.varint()?,
            is_verified: reader.varint()? != 0,
            leaves: reader.list(1, Reader::number)?,
        })
    }
}

/// Finds the gaps of a damaged table, in steps.
#[derive(Debug)]
pub(super) struct GapSearch {
    /// The leaves in which the table may have records, in ascending order.
    leaves: Vec<u16>,
    /// How many of them were read, and those that failed.
    searched: usize,
    failed: Vec<u16>,
    is_repeated: bool,
}

impl GapSearch {
    pub(super) fn new(heads: &Keyspace, table: &UnreadableTable) -> GapSearch {
        let listed = heads.view().ok().and_then(|view| {
            let found = view.tables().iter().find(|other| other.number == table.number)?;
            leaves_with_sums(found.collected.as_deref()?)
        });
        let all = || (leaf_of(&table.first_key)..=leaf_of(&table.last_key)).collect();
        GapSearch { leaves: listed.unwrap_or_else(all), searched: 0, failed: Vec::new(), is_repeated: false }
    }

    /// Begins again, at the first call. More blocks may have rotted or left a cache while the table waited.
    pub(super) fn repeat_once(&mut self) {
        if !self.is_repeated {
            (self.searched, self.is_repeated) = (0, true);
            self.failed.clear();
        }
    }

    /// Whether the table may have records in this leaf.
    pub(super) fn may_have(&self, leaf: u16) -> bool {
        self.leaves.binary_search(&leaf).is_ok()
    }

    /// Reads the next leaves. Returns whether the search has ended.
    pub(super) fn step(&mut self, heads: &Keyspace) -> bool {
        let mut reads = 0;
        while reads < STEP_READS
            && let Some(&leaf) = self.leaves.get(self.searched)
        {
            match count_records(heads, leaf) {
                Ok(records) => reads += records,
                Err(_) => self.failed.push(leaf),
            }
            reads += 1;
            self.searched += 1;
        }
        self.searched == self.leaves.len()
    }

    /// The gaps. If no read has failed, a cache may hide the damage, so it can be anywhere in the table.
    pub(super) fn gaps(&self) -> &[u16] {
        if self.searched < self.leaves.len() || self.failed.is_empty() { &self.leaves } else { &self.failed }
    }
}

/// Reads a leaf.
pub(super) fn count_records(heads: &Keyspace, leaf: u16) -> esker::Result<usize> {
    let begin = |leaf: u16| first_key(leaf.into()).to_vec();
    let end = leaf.checked_add(1).map_or(Bound::Unbounded, |next| Bound::Excluded(begin(next)));
    let mut records = heads.range_with((Bound::Included(begin(leaf)), end), &uncached());
    records.try_fold(0, |count, record| record.map(|_| count + 1))
}

/// Whether a read has failed in the table with this number.
pub(super) fn is_in_table(error: &esker::Error, number: u64) -> bool {
    let (esker::Error::Corruption { path, .. } | esker::Error::Io { path, .. }) = error else { return false };
    path.file_stem().and_then(|stem| stem.to_str()?.parse().ok()) == Some(number)
}

/// The answer to [`Gaps::QUESTION`]: the first token of each gap.
pub(super) fn answer(gaps: impl Iterator<Item = u16>) -> KeyList {
    let entry = |leaf| KeyDigest { token: Token(u64::from(leaf) << 48), digest: 0, newest: 0, oldest: 0 };
    KeyList { keys: gaps.map(entry).collect(), next: None }
}
