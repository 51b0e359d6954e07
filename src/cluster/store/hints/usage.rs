//! [`HintUsage`]: how many hints wait for each target, and for which parts of the ring they did not fit.

use super::hint_record::HintRecord;
use super::unless_damaged;
use crate::bytes::Reader;
use crate::id::NodeId;
use crate::store::config::StoreConfig;
use crate::store::failure::OpenError;
use crate::store::layout;
use esker::layers::shown;
use esker::{Keyspace, Slice};
use std::collections::{BTreeMap, BTreeSet};

const DIRTY_PREFIX: &[u8] = b"dirty/";

/// The number and size of the hints for each target, and the dirty buckets: the parts of the ring whose hints
/// did not fit.
pub(super) struct HintUsage {
    targets: BTreeMap<NodeId, Usage>,
    pub(super) dirty: BTreeSet<(NodeId, u16)>,
    next_stamp: u64,
    limit: Usage,
    /// Whether a read has met a damaged hint.
    pub(super) is_damaged: bool,
}

#[derive(Clone, Copy, Default)]
struct Usage {
    hints: u64,
    bytes: u64,
}

impl HintUsage {
    /// Counts the stored hints.
    pub(super) fn open(
        node: &Keyspace,
        hints: &Keyspace,
        config: &StoreConfig,
    ) -> Result<HintUsage, OpenError> {
        let limit = Usage { hints: config.hint_limit_entries, bytes: config.hint_limit_bytes };
        let (targets, dirty) = (BTreeMap::new(), BTreeSet::new());
        let mut usage = HintUsage { targets, dirty, next_stamp: 1, limit, is_damaged: false };
        let damaged = |key: &Slice| OpenError::Damaged { entry: format!("`{}`", shown(key)) };
        for entry in hints.range(..) {
            let is_intact =
                unless_damaged(entry)?.is_some_and(|(key, value)| usage.add(&key, &value).is_some());
            if !is_intact {
                usage.is_damaged = true;
                break;
            }
        }
        for entry in node.prefix(DIRTY_PREFIX) {
            let (key, _) = entry?;
            let mark = Reader::new(&key[DIRTY_PREFIX.len()..]).whole(|reader| {
                Some((NodeId(u64::from_be_bytes(reader.array()?)), u16::from_be_bytes(reader.array()?)))
            });
            usage.dirty.insert(mark.map_err(|_| damaged(&key))?);
        }
        Ok(usage)
    }

    /// Forgets all hints, so that the intact ones can be counted again.
    pub(super) fn reset(&mut self) {
        (self.targets, self.is_damaged) = (BTreeMap::new(), false);
    }

    /// Counts a stored hint. Returns `None` if it is damaged.
    pub(super) fn add(&mut self, key: &Slice, value: &Slice) -> Option<()> {
        let ((target, ..), hint) = (layout::parse_hint_key(key)?, HintRecord::decode(value).ok()?);
        let waiting = self.targets.entry(target).or_default();
        waiting.hints += 1;
        waiting.bytes += (key.len() + value.len()) as u64;
        self.next_stamp = self.next_stamp.max(hint.stamp.saturating_add(1));
        Some(())
    }

    pub(super) fn waiting(&self) -> BTreeMap<NodeId, u64> {
        self.targets.iter().map(|(&target, waiting)| (target, waiting.hints)).collect()
    }

    /// The dirty buckets of a target.
    pub(super) fn dirty_of(&self, target: NodeId) -> Vec<u16> {
        self.dirty.range((target, 0)..=(target, u16::MAX)).map(|(_, bucket)| *bucket).collect()
    }

    pub(super) fn stamp(&mut self) -> u64 {
        self.next_stamp += 1;
        self.next_stamp - 1
    }

    pub(super) fn count(&self, target: NodeId) -> u64 {
        self.targets.get(&target).map_or(0, |waiting| waiting.hints)
    }

    /// Updates the usage of `target` when a hint of `new` bytes replaces a hint of `old` bytes. `None` stands
    /// for no hint. Returns `false` and changes nothing if the new hint would exceed a limit.
    pub(super) fn replace(&mut self, target: NodeId, old: Option<u64>, new: Option<u64>) -> bool {
        let waiting = self.targets.get(&target).copied().unwrap_or_default();
        let hints = waiting.hints.saturating_sub(u64::from(old.is_some())) + u64::from(new.is_some());
        let bytes = waiting.bytes.saturating_sub(old.unwrap_or(0)) + new.unwrap_or(0);
        let grows = hints > waiting.hints || bytes > waiting.bytes;
        if grows && (hints > self.limit.hints || bytes > self.limit.bytes) {
            return false;
        }
        match hints {
            0 => self.targets.remove(&target),
            _ => self.targets.insert(target, Usage { hints, bytes }),
        };
        true
    }
}

pub(super) fn dirty_key(target: NodeId, bucket: u16) -> Vec<u8> {
    [DIRTY_PREFIX, &target.0.to_be_bytes(), &bucket.to_be_bytes()].concat()
}
