//! Healing: replaces unreadable records with the data of other replicas.

use crate::causality::{Dot, SiblingSet};
use crate::consensus::without_vote;
use crate::store::engine::no_stall;
use crate::store::failure::{Result, StoreFailure};
use crate::store::keys::Records;
use crate::store::keyspace::KeyspaceId;
use crate::store::layout::{self, leaf_of};
use crate::store::operation::{Executed, joined};
use crate::store::record;
use crate::store::replicated::{PreviousRecord, ReplicatedKeyspace};
use esker::Durability;

/// Heals this store's record of `key` by joining `other` into it. `other` is the merged answer of enough
/// other replicas. Each damaged value is replaced by its intact copy in `other`, or by a later write. If the
/// record itself is damaged, or `other` does not know one of its damaged values, `other` replaces the whole
/// record.
///
/// Fails with `Unreadable` if a newer version of Esker wrote the record.
///
/// When the store discards a whole record, it may forget some of its own writes. If it kept its actor, the
/// clock of its next write would cover the forgotten writes, and other replicas would drop them as replaced.
/// So the store takes a new actor first.
pub(crate) fn heal(
    records: &Records,
    id: KeyspaceId,
    key: &[u8],
    other: &SiblingSet,
    wall_millis: u64,
) -> Executed {
    let replicated = records.keyspaces.for_key(id, key)?;
    records.check_foreign(other, wall_millis)?;
    let other = &*without_vote(other);
    let mut stripe = records.stripes.lock_key(key);
    let storage_key = &stripe.storage_key[..];
    let repair = match replicated.read_previous(storage_key) {
        Ok((before, set)) => Repair::join(&replicated, storage_key, before, set, other),
        Err(StoreFailure::Unreadable(_)) if !is_newer(&replicated, storage_key) => None,
        Err(other) => return Err(other),
    };
    let Repair { before, set, changed } = match repair {
        Some(repair) => repair,
        None => {
            records.author.forget_writes_of(layout::token(storage_key))?;
            Repair::replace(&replicated, storage_key, other)?
        }
    };
    if !changed {
        drop(stripe);
        return joined(false, records.engine.barrier(Durability::Synced)?);
    }
    joined(true, records.write_joined(&replicated, &mut stripe, &before, &set, no_stall(Durability::Synced))?)
}

fn is_newer(replicated: &ReplicatedKeyspace, storage_key: &[u8]) -> bool {
    matches!(replicated.heads.get(storage_key), Ok(Some(bytes)) if record::is_newer(&bytes))
}

/// The write that heals a record.
struct Repair {
    before: PreviousRecord,
    set: SiblingSet,
    changed: bool,
}

impl Repair {
    /// Joins `other` into a readable record, so that the write stores the record's damaged values again.
    /// Returns `None` if `other` does not know one of the damaged values.
    fn join(
        replicated: &ReplicatedKeyspace,
        storage_key: &[u8],
        PreviousRecord { prev, separate }: PreviousRecord,
        mut set: SiblingSet,
        other: &SiblingSet,
    ) -> Option<Repair> {
        let (damaged, separate): (Vec<Dot>, _) =
            separate.into_iter().partition(|dot| replicated.is_damaged(storage_key, &set, *dot));
        if !damaged.iter().all(|dot| has(other, *dot) || other.clock().covers(*dot)) {
            return None;
        }
        let changed = set.join(other, replicated.definition.mode) || !damaged.is_empty();
        Some(Repair { before: PreviousRecord { prev, separate }, set, changed })
    }

    /// Replaces the whole record with `other`. The write deletes the separate values of the key that `other`
    /// does not have.
    fn replace(replicated: &ReplicatedKeyspace, storage_key: &[u8], other: &SiblingSet) -> Result<Repair> {
        replicated.keep_distrusting_files()?;
        // The dots of the unreadable record are unknown, so the digest of its leaf may be wrong.
        replicated.digests.count_again(leaf_of(storage_key));
        let entries = replicated.bodies.prefix(storage_key).map_while(Result::ok);
        let dots = entries.filter_map(|(key, _)| layout::dot_of_body(&key, storage_key));
        let before =
            PreviousRecord { prev: Vec::new(), separate: dots.filter(|dot| !has(other, *dot)).collect() };
        Ok(Repair { before, set: other.clone(), changed: true })
    }
}

fn has(set: &SiblingSet, dot: Dot) -> bool {
    set.siblings().iter().any(|sibling| sibling.dot == dot)
}
