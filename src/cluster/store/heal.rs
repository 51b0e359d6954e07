//! Healing: replaces unreadable records with the data of other replicas.

use super::digests::leaf_of;
use super::keyspace::KeyspaceId;
use super::operation::StoreFailure;
use super::records::{Joined, PreviousRecord, is_damaged, no_stall, read_previous};
use super::replicated::ReplicatedKeyspace;
use super::store::{Store, locked};
use super::{clear, failure, head_record, layout};
use crate::causality::{Actor, Dot, SiblingSet};
use crate::consensus::without_vote;
use esker::Durability;

impl Store {
    /// Heals this store's record of `key` by joining `other` into it. `other` is the merged answer of enough other replicas. Each
    /// damaged value is replaced by its intact copy in `other`, or by a later write. If the record itself is damaged, or `other`
    /// does not know one of its damaged values, `other` replaces the whole record. Returns whether anything changed.
    ///
    /// Fails with `Unreadable` if a newer version of Esker wrote the record.
    ///
    /// When the store discards a whole record, it may forget some of its own writes. If it kept its actor, the clock of its next
    /// write would cover the forgotten writes, and other replicas would drop them as replaced. So the store takes a new actor
    /// first.
    pub(super) fn heal(
        &self,
        id: KeyspaceId,
        key: &[u8],
        other: &SiblingSet,
        wall_millis: u64,
    ) -> Result<Joined, StoreFailure> {
        Store::check_key(key)?;
        let replicated = self.replicated(id)?;
        self.check_foreign(other, wall_millis)?;
        let other = &*without_vote(other);
        let mut stripe = self.lock_key(key);
        let repair = match read_previous(&replicated, &stripe.storage_key) {
            Ok((before, set)) => prepare_repair(&replicated, &stripe.storage_key, before, set, other),
            Err(StoreFailure::Unreadable(_)) if !is_newer(&replicated, &stripe.storage_key) => None,
            Err(other) => return Err(other),
        };
        let (before, set, changed) = match repair {
            Some(Repair { before, mut set, rewrites_values }) => {
                let learned = set.join(other, replicated.definition.mode);
                (before, set, learned || rewrites_values)
            }
            None => {
                self.change_actor()?;
                // `distrust_files` waits for the disk, so skip it if the digests in the tables are already marked as possibly
                // wrong.
                if !clear::distrusts_files(&replicated.bodies).unwrap_or(false) {
                    self.distrust_files(&replicated)?;
                }
                // The dots of the unreadable record are unknown, so the digest of its leaf may be wrong.
                replicated.digests.count_again(leaf_of(&stripe.storage_key));
                let lost = bodies_without(&replicated, &stripe.storage_key, other);
                (PreviousRecord::without_record(lost), other.clone(), true)
            }
        };
        if !changed {
            drop(stripe);
            return Ok(Joined {
                changed: false,
                commit: self.db.barrier(Durability::Synced).map_err(failure::of_write)?,
            });
        }
        Ok(Joined {
            changed: true,
            commit: self.write_head(&replicated, &mut stripe, &set, &before, no_stall(Durability::Synced))?,
        })
    }

    /// Takes a new actor if the store has created a version under its current actor. The change is durable when this returns.
    pub(super) fn change_actor(&self) -> Result<(), StoreFailure> {
        let mut identity_state = locked(&self.identity_state);
        let last = identity_state.clock.last();
        if identity_state.actor_since == Some(last) {
            return Ok(());
        }
        let mut renamed = identity_state.identity.clone();
        renamed.actor = Actor(identity_state.ids.next());
        self.keep_identity(&renamed, identity_state.directory_info, identity_state.lease)?;
        let before = std::mem::replace(&mut identity_state.identity, renamed).actor;
        identity_state.retired_actors.insert(before);
        identity_state.actor_since = Some(last);
        Ok(())
    }
}

fn is_newer(replicated: &ReplicatedKeyspace, storage_key: &[u8]) -> bool {
    matches!(replicated.heads.get(storage_key), Ok(Some(bytes)) if head_record::is_newer(&bytes))
}

/// A readable record, prepared for a join that rewrites its damaged values.
struct Repair {
    before: PreviousRecord,
    set: SiblingSet,
    /// Whether there are damaged values.
    rewrites_values: bool,
}

/// Prepares a readable record for a join with `other`, so that the join rewrites the record's damaged values. Returns `None` if
/// `other` does not know one of the damaged values.
fn prepare_repair(
    replicated: &ReplicatedKeyspace,
    storage_key: &[u8],
    mut before: PreviousRecord,
    set: SiblingSet,
    other: &SiblingSet,
) -> Option<Repair> {
    let damaged: Vec<Dot> =
        before.separate().filter(|dot| is_damaged(replicated, storage_key, &set, *dot)).collect();
    let has = |dot: &Dot| other.siblings().iter().any(|sibling| sibling.dot == *dot);
    if !damaged.iter().all(|dot| has(dot) || other.clock().covers(*dot)) {
        return None;
    }
    before.rewrite(&damaged);
    Some(Repair { before, set, rewrites_values: !damaged.is_empty() })
}

/// Returns the dots of the separate values that are stored for `storage_key` but are not siblings in `set`.
fn bodies_without(replicated: &ReplicatedKeyspace, storage_key: &[u8], set: &SiblingSet) -> Vec<Dot> {
    let entries = replicated.bodies.prefix(storage_key).map_while(Result::ok);
    let dots = entries.filter_map(|(key, _)| layout::dot_of_body(&key, storage_key));
    dots.filter(|dot| !set.siblings().iter().any(|sibling| sibling.dot == *dot)).collect()
}
