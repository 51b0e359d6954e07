//! Moves a [reader](Reader) to the present.
//!
//! The reader continues its recovery: it applies the new edits of the MANIFEST, and replays the new records
//! of the log into the memtables that it has. Older reads share these memtables, and do not see the new
//! entries. Tables that are open stay open.
//!
//! The recovery begins anew after an error, with a new MANIFEST, and if the record of a keyspace has changed.

use super::core::Core;
use super::reader::Reader;
use super::recovery::Recovered;
use super::ttl;
use crate::error::{Error, Result};
use crate::fs::filename::FileName;
use crate::key_file;
use crate::keyspaces::{KeyspaceMap, KeyspaceState, Keyspaces};
use crate::manifest::{StoreState, VersionSet};
use crate::retention::Retention;
use crate::sync::std_lock;
use esker_table::SeqNo;
use std::collections::BTreeSet;
use std::sync::Arc;

/// See [`crate::Db::catch_up`].
pub(crate) fn catch_up(core: &Core, reader: &Reader) -> Result<bool> {
    let replayed = &mut *std_lock(&reader.replayed);
    reader.image.check_path()?;
    let (before, seen) = (reader.image.listing(), progress(reader));
    let caught_up = reader.image.advance(|| {
        key_file::reload(
            &*core.store.env,
            &core.store.dir,
            core.store.keys(),
            core.settings.encrypts_existing,
        )?;
        let now = reader.image.listing();
        let has_edits = !now.has_manifest_of(&before);
        let earlier = replayed.take().filter(|_| now.continues(&before));
        *replayed = Some(match earlier {
            Some(earlier) if !has_edits && now.has_log_of(&before) => earlier,
            Some(earlier) if !has_edits => follow_log(core, reader, earlier)?,
            earlier => follow_manifest(core, reader, earlier)?,
        });
        Ok(())
    });
    release_files(core, reader);
    caught_up.map(|()| progress(reader) != seen)
}

/// The last write that the reader sees, and the last change of each keyspace that has bypassed the log. An
/// unlogged write appears with its flush, and may then be older than the last write.
fn progress(reader: &Reader) -> (SeqNo, Vec<SeqNo>) {
    let shown = reader.shown.load();
    (shown.seqno, shown.bypassed.values().copied().filter(|&seqno| seqno > 0).collect())
}

/// Continues a recovery whose MANIFEST has no new edit.
fn follow_log(core: &Core, reader: &Reader, mut recovered: Recovered) -> Result<Recovered> {
    let retention = replay(core, &mut recovered, &core.store.versions)?;
    publish(core, reader, recovered.last_seqno, retention)?;
    Ok(recovered)
}

/// Continues the `earlier` recovery, or begins one. Reads see no change before the last step that can fail.
fn follow_manifest(core: &Core, reader: &Reader, earlier: Option<Recovered>) -> Result<Recovered> {
    let (settings, versions) = (&core.settings, &core.store.versions);
    let (set, _) = match earlier {
        Some(_) => versions.load_more(settings.recovery)?,
        None => VersionSet::load(
            core.store.env.clone(),
            &core.store.dir,
            &versions.keys,
            settings.recovery,
            true,
        )?,
    };
    let state = set.state();
    let earlier = earlier.filter(|_| versions.with_state(|before| keeps_records(before, &state)));
    let mut recovered = earlier.unwrap_or_else(|| Recovered::new(&core.store.dir, settings));
    recovered.take_keyspaces(&core.store.dir, settings, &core.formats, &set, &core.caches.stock)?;
    let retention = replay(core, &mut recovered, &set)?;
    check_names(core, &state)?;
    recovered.begin_ages(settings, &set);

    versions.take_over(set);
    let old = replace_keyspaces(core, &recovered);
    for keyspace in core.all_keyspaces() {
        let version = &state.keyspaces[&keyspace.id].version;
        if !Arc::ptr_eq(version, &keyspace.version()) {
            keyspace.install_ingested(version.clone(), recovered.last_seqno);
        }
    }
    publish(core, reader, recovered.last_seqno, retention)?;
    // Handles keep the old states, which must not keep tables.
    old.iter().filter(|keyspace| !recovered.has(keyspace)).for_each(|keyspace| keyspace.forget_contents());
    core.note_tables();
    Ok(recovered)
}

/// Replays the rest of the log, and returns what feeds must know of it.
fn replay(core: &Core, recovered: &mut Recovered, set: &VersionSet) -> Result<Retention> {
    let (env, dir, state) = (&*core.store.env, &core.store.dir, set.state());
    let replay = recovered.replay(env, dir, &core.settings, set)?;
    if state.repaired != core.recovery.repaired || recovered.last_seqno < core.committer.visible() {
        return Err(Error::replaced(dir));
    }
    Retention::load(env, dir, &set.keys, &state, recovered.last_seqno, &replay)
}

/// Whether no keyspace has got another name or other options.
fn keeps_records(before: &StoreState, now: &StoreState) -> bool {
    before.keyspaces.iter().all(|(id, old)| now.keyspaces.get(id).is_none_or(|new| new.record == old.record))
}

/// Refuses a new name while a feed is open, as the writer does for its own feeds.
fn check_names(core: &Core, state: &StoreState) -> Result<()> {
    for old in core.all_keyspaces() {
        let is_renamed = state.keyspaces.get(&old.id).is_some_and(|new| new.record.name != old.name());
        if is_renamed && !core.retention.lock().feeds.is_empty() {
            let what = format!("keyspace `{}` was renamed; drop the feeds of this reader first", old.name());
            return Err(Error::invalid("catch_up", what));
        }
    }
    Ok(())
}

/// Returns the old keyspaces.
fn replace_keyspaces(core: &Core, recovered: &Recovered) -> KeyspaceMap {
    let (committer, new) = (&core.committer, Keyspaces::default());
    committer.remove_all_keyspaces();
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

/// Lets reads and feeds see everything up to `seqno`.
fn publish(core: &Core, reader: &Reader, seqno: SeqNo, retention: Retention) -> Result<()> {
    ttl::date_recovered(core)?;
    for keyspace in core.all_keyspaces().iter().filter(|keyspace| has_other_horizon(core, reader, keyspace)) {
        keyspace.install_ingested(keyspace.version(), seqno);
    }
    core.retention.lock().catch_up(retention);
    if seqno > core.committer.visible() {
        let (_, ticket) = core.committer.allocate_seqnos(seqno, 0);
        core.committer.publish.publish(ticket);
    }
    reader.show(&core.keyspaces, seqno);
    Ok(())
}

/// Whether other entries have outlived their time to live than the reader has thought. A new record can
/// prolong a TTL bucket, and new ages can end one. Like other tables, that changes which keys there are.
fn has_other_horizon(core: &Core, reader: &Reader, keyspace: &KeyspaceState) -> bool {
    if !keyspace.ttl_buckets.can_expire() {
        return false;
    }
    let now = core.store.env.now_millis();
    let before = reader.shown.load().horizons.get(&keyspace.id).map(|before| before.at(now));
    before != Some(keyspace.ttl_buckets.horizons_from(now).at(now))
}

/// Lets the image release the files that the store does not need. Older reads take theirs over first.
pub(super) fn release_files(core: &Core, reader: &Reader) {
    let state = core.store.versions.state();
    let tables: BTreeSet<u64> = state.files().map(|file| file.number()).collect();
    core.caches.tables.take_over_files(&tables, |number| reader.image.table(number));
    let retention = core.retention.lock();
    reader
        .image
        .keep_only(&tables, |segment| segment >= state.oldest_wal || retention.needs(FileName::Wal(segment)));
}
