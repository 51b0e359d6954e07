//! Moves a [reader](Reader) to the present.
//!
//! If the MANIFEST is as it was, the new records of the log go into the memtables. Otherwise the keyspaces are recovered anew, with new
//! memtables. Tables that are open stay open.

use super::core::Core;
use super::reader::Reader;
use super::recovery::Recovered;
use super::ttl;
use crate::error::{Error, Result};
use crate::fs::filename::FileName;
use crate::keyspaces::{KeyspaceMap, Keyspaces};
use crate::manifest::VersionSet;
use crate::retention::Retention;
use crate::sync::std_lock;
use esker_table::SeqNo;
use std::collections::BTreeSet;

/// See [`crate::Db::catch_up`].
pub(crate) fn catch_up(core: &Core, reader: &Reader) -> Result<bool> {
    let replayed = &mut *std_lock(&reader.replayed);
    reader.image.check_path()?;
    let (before, seen) = (reader.image.listing(), progress(reader));
    let caught_up = reader.image.advance(|| {
        let now = reader.image.listing();
        let is_same_manifest = now.manifest == before.manifest;
        if is_same_manifest && now.log_end.is_some() && now.log_end == before.log_end && replayed.is_some() {
            return Ok(());
        }
        // Feeds need to know how far the log is synced, and only a whole replay finds that out.
        let has_feeds = now.has_ledger() || !std_lock(&core.retention).feeds.is_empty();
        let has_grown_only = is_same_manifest && !has_feeds && !has_outlived_newest_bucket(core);
        *replayed = Some(match (replayed.take(), now.log_end.filter(|_| has_grown_only)) {
            (Some(mut recovered), Some(end)) => {
                recovered.replay_more(&core.store.env, &core.store.dir, end)?;
                std_lock(&core.retention).grow(end, recovered.last_seqno);
                publish(core, reader, recovered.last_seqno)?;
                recovered
            }
            _ => recover_anew(core, reader)?,
        });
        Ok(())
    });
    release_files(core, reader);
    caught_up.map(|()| progress(reader) != seen)
}

/// The last write that the reader sees, and the last change of each keyspace that has bypassed the log. An unlogged write appears with
/// its flush, and may then be older than the last write.
fn progress(reader: &Reader) -> (SeqNo, Vec<SeqNo>) {
    let shown = reader.shown.load();
    (shown.seqno, shown.bypassed.values().copied().filter(|&seqno| seqno > 0).collect())
}

/// Whether the newest writes of a keyspace have outlived its time to live. Further records could extend their TTL bucket, and bring them back.
fn has_outlived_newest_bucket(core: &Core) -> bool {
    let timed = core.all_keyspaces().into_iter().filter(|keyspace| keyspace.ttl_buckets.has_ttl());
    timed
        .into_iter()
        .any(|one| one.ttl_buckets.ends().last().is_some_and(|&end| end <= ttl::horizon(core, &one)))
}

fn recover_anew(core: &Core, reader: &Reader) -> Result<Recovered> {
    let (settings, env, dir, versions) =
        (&core.settings, &core.store.env, &core.store.dir, &core.store.versions);
    let (set, _) = VersionSet::load(env.clone(), dir, settings.recovery, true)?;
    let mut recovered =
        Recovered::new(settings, &core.formats, &set, &core.caches.tables, settings.limits())?;
    let replay = recovered.replay(&**env, dir, settings, &set)?;
    let repaired = set.with_state(|state| state.repaired);
    if repaired != core.recovery.repaired || recovered.last_seqno < core.committer.visible() {
        return Err(Error::replaced(dir));
    }
    check_names(core, &set)?;
    let retention = Retention::load(&**env, dir, &set.state(), recovered.last_seqno, &replay)?;
    recovered.begin_ages(settings, &set);

    versions.take_over(set);
    std_lock(&core.retention).catch_up(retention);
    let old = replace_keyspaces(core, &recovered);
    publish(core, reader, recovered.last_seqno)?;
    // Handles keep the old states, which must not keep tables.
    old.iter().for_each(|keyspace| keyspace.forget_contents());
    core.note_tables();
    Ok(recovered)
}

/// Refuses a new name while a feed is open, as the writer does for its own feeds.
fn check_names(core: &Core, set: &VersionSet) -> Result<()> {
    for old in core.all_keyspaces() {
        let is_renamed = set.with_state(|state| {
            state.keyspaces.get(&old.id).is_some_and(|new| new.record.name != old.name())
        });
        if is_renamed && !std_lock(&core.retention).feeds.is_empty() {
            let what = format!("keyspace `{}` was renamed; drop the feeds of this reader first", old.name());
            return Err(Error::invalid("catch_up", what));
        }
    }
    Ok(())
}

/// Returns the old keyspaces.
fn replace_keyspaces(core: &Core, recovered: &Recovered) -> KeyspaceMap {
    let (committer, new) = (&core.committer, Keyspaces::default());
    core.all_keyspaces().iter().for_each(|keyspace| committer.remove_keyspace(keyspace.id));
    committer.backpressure.remove_sealed_bytes(committer.backpressure.sealed_bytes());
    recovered.hand_over(committer, &new);
    for keyspace in new.read().iter().filter(|keyspace| keyspace.operator.get().is_none()) {
        // The program may have given its operator after the opening.
        let operator =
            core.keyspaces.read().by_id.get(&keyspace.id).and_then(|old| old.operator.get().cloned());
        if let Some(operator) = operator {
            let (record, options) = keyspace.record_and_options();
            keyspace.change_options((*record).clone(), (*options).clone().merge_operator(operator));
        }
    }
    // A handle may get one of them at once, and must not read it directly; see `Reader::show`.
    new.read().iter().for_each(|keyspace| keyspace.note_expiring());
    core.keyspaces.replace(new)
}

/// Lets reads see everything up to `seqno`.
fn publish(core: &Core, reader: &Reader, seqno: SeqNo) -> Result<()> {
    ttl::date_recovered(core)?;
    if seqno > core.committer.visible() {
        let (_, ticket) = core.committer.allocate_seqnos(seqno, 0);
        core.committer.publish.publish(ticket);
    }
    reader.show(&core.keyspaces, seqno);
    Ok(())
}

/// Lets the image release the files that the store does not need. Older reads take theirs over first.
pub(super) fn release_files(core: &Core, reader: &Reader) {
    let state = core.store.versions.state();
    let tables: BTreeSet<u64> = state.files().map(|file| file.number()).collect();
    core.caches.tables.take_over_files(&tables, |number| reader.image.table(number));
    let retention = std_lock(&core.retention);
    reader
        .image
        .keep_only(&tables, |segment| segment >= state.oldest_wal || retention.needs(FileName::Wal(segment)));
}
