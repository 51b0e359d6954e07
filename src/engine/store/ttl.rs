//! The time to live of a keyspace: recording the ages of entries, and telling background work what has
//! expired.
//!
//! [`TtlBuckets`](crate::read::TtlBuckets) has the ages in memory. They reach the disk in two ways:
//!
//! | entries | their ages are in |
//! |---|---|
//! | in the log | the log: each commit to a keyspace with a time to live carries its time |
//! | in tables, or written before their keyspace had a time to live | the MANIFEST; tables repeat them for a repair |

use super::core::Core;
use crate::compaction::Expired;
use crate::error::Result;
use crate::keyspaces::KeyspaceState;
use crate::manifest::{Ages, KeyspaceEdit, StoreState, VersionEdit};
use esker_table::SeqNo;

/// The sequence number up to which entries of this keyspace have expired by now. 0 if none have.
pub(crate) fn horizon(core: &Core, keyspace: &KeyspaceState) -> SeqNo {
    keyspace.ttl_buckets.point(|| (core.committer.visible(), core.store.env.now_millis())).horizon
}

/// What has expired for every reader of the keyspace, including snapshots that are taken later.
pub(crate) fn expired(core: &Core, keyspace: &KeyspaceState) -> Expired {
    let ttl_buckets = &keyspace.ttl_buckets;
    // The ends come first: later ones may lack a TTL bucket that a snapshot in the list still needs.
    let ends = ttl_buckets.ends();
    // The present comes before the list, so that a snapshot that is not in the list has a later instant.
    let present = ttl_buckets.point(|| (core.committer.visible(), core.store.env.now_millis()));
    let snapshots = core.snapshots.instants().into_iter().map(|instant| ttl_buckets.point(|| instant));
    Expired::new(snapshots.chain([present]).collect(), ends)
}

/// Lets the ages follow a clock that was set back for good. The MANIFEST gets them first. Otherwise a crash
/// would bring back the times of the future, and with them entries that have expired.
pub(crate) fn follow_clock(core: &Core, keyspace: &KeyspaceState) -> Result<()> {
    let env = &core.store.env;
    let latest =
        || core.snapshots.instants().iter().map(|(_, millis)| *millis).fold(env.now_millis(), u64::max);
    if !keyspace.ttl_buckets.must_follow_clock(env.monotonic(), latest) {
        return Ok(());
    }
    // Their holders record ages too, and may wait for background work. A later step tries again.
    let Some(_ddl) = core.locks.ddl.try_lock() else { return Ok(()) };
    let Some(_flushing) = keyspace.flushing.try_lock() else { return Ok(()) };
    if keyspace.is_dropped() || core.store.health.check_writable().is_err() {
        return Ok(());
    }
    let _pause = core.committer.pause();
    core.sync_log()?;
    let newest = core.committer.visible();
    let record = |ages| {
        let edit = VersionEdit::of(KeyspaceEdit { id: keyspace.id, ages, ..KeyspaceEdit::default() });
        core.log_and_apply(VersionEdit { last_seqno: Some(newest), ..edit }, |_| ())
    };
    keyspace.ttl_buckets.follow_clock(newest, || env.now_millis(), latest, record)
}

/// Returns the ages for an edit of the MANIFEST that makes all writes up to `seqno` durable.
pub(crate) fn ages_up_to(core: &Core, keyspace: &KeyspaceState, seqno: SeqNo) -> Ages {
    if !keyspace.ttl_buckets.has_ttl() {
        return Ages::default();
    }
    let now = core.store.env.now_millis();
    let instants = core.snapshots.instants();
    // A transaction may still move on to any time after its own.
    let movable = instants.iter().filter(|(newest, _)| *newest == SeqNo::MAX);
    let earliest = movable.map(|(_, millis)| *millis).fold(now, u64::min);
    keyspace.ttl_buckets.forget(&Vec::from_iter(instants.iter().map(|(_, millis)| *millis)), earliest);
    keyspace.ttl_buckets.to_record(seqno, now)
}

/// Lets recovered entries of unknown age count as written now. They were written by 0.1.0 or 0.1.1, which
/// logged no times, or were recovered by a repair. Records this, unless the store is read-only.
pub(super) fn date_recovered(core: &Core) -> Result<()> {
    let mut is_changed = false;
    for keyspace in core.all_keyspaces().iter().filter(|keyspace| keyspace.ttl_buckets.has_ttl()) {
        let newest = keyspace.read_state().max_seqno();
        if keyspace.ttl_buckets.ends().last().is_none_or(|&dated| dated < newest) && newest > 0 {
            keyspace.ttl_buckets.note_write(newest, false, || core.store.env.now_millis());
            is_changed = true;
        }
    }
    if !is_changed || core.read_only {
        return Ok(());
    }
    core.store.versions.log_and_apply(all_ages(core), |_| ())
}

/// Returns an edit with the ages that the MANIFEST lacks. Nobody may write meanwhile, and the log must be
/// durable.
pub(crate) fn all_ages(core: &Core) -> VersionEdit {
    let newest = core.committer.visible();
    let keyspaces = core.all_keyspaces();
    let edits = keyspaces.iter().filter(|keyspace| !keyspace.is_dropped()).map(|keyspace| KeyspaceEdit {
        id: keyspace.id,
        ages: ages_up_to(core, keyspace, newest),
        ..KeyspaceEdit::default()
    });
    let is_recorded = |edit: &KeyspaceEdit| {
        let is_same =
            |state: &StoreState| state.keyspaces.get(&edit.id).is_some_and(|one| one.ages == edit.ages);
        edit.ages.is_empty() || core.store.versions.with_state(is_same)
    };
    let keyspaces: Vec<_> = edits.filter(|edit| !is_recorded(edit)).collect();
    VersionEdit { last_seqno: (!keyspaces.is_empty()).then_some(newest), keyspaces, ..Default::default() }
}

/// Applies `edit`, which records `ttl` as the keyspace's new time to live, and puts that in force.
pub(crate) fn change_ttl(
    core: &Core,
    keyspace: &KeyspaceState,
    ttl: Option<u64>,
    edit: KeyspaceEdit,
) -> Result<()> {
    // A flush could replace the recorded ages by older ones.
    let _flushing = keyspace.flushing.lock();
    let _pause = core.committer.pause();
    core.sync_log()?;
    let newest = core.committer.visible();
    let (before, _) = keyspace.record_and_options();
    let is_narrower = edit.record.as_ref().is_some_and(|record| record.keeps_less_than(&before));
    let lifetimes_changed_after = is_narrower.then_some(newest);
    let record = |ages| {
        let edit = VersionEdit::of(KeyspaceEdit { ages, ..edit });
        core.log_and_apply(VersionEdit { last_seqno: Some(newest), lifetimes_changed_after, ..edit }, |_| ())
    };
    keyspace.ttl_buckets.change_ttl(ttl, newest, || core.store.env.now_millis(), record)?;
    keyspace.show_ttl_buckets();
    Ok(())
}
