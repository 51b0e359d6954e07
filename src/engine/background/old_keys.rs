//! Changes the keys of an encrypted store, and retires the old ones.
//!
//! KEYS always has the key of every file in the directory. So a key is added before any file gets it, and is
//! removed only after its last file is durably gone. A file that is being written names no key yet, and holds
//! a [use](crate::encryption::KeyUse) of it instead.

use super::estimates::expects_runs;
use super::interrupts;
use super::rebundle::rebundle_all;
use super::removed_log::leave_old_log;
use super::room::run_within_space;
use crate::compaction::{Choice, Pick, Reason, Region};
use crate::encryption::{KeyId, Keyring, Keys, MasterKey, PLAIN};
use crate::error::{Error, Result};
use crate::fs::filename::{FileName, KEPT_LOG, LOST, UNSENT};
use crate::key_file;
use crate::keyspaces::KeyspaceState;
use crate::manifest::FileMeta;
use crate::record::{HEADER_LEN, peek_key};
use crate::store::Core;
use crate::sync::std_lock;
use crate::tables::bundle;
use crate::value_tables::Moves;
use crate::workers::Lane;
use esker_table::ByteSource;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// See [`crate::Db::change_key`].
pub(crate) fn change_key(core: &Core, master: MasterKey) -> Result<()> {
    replace_keyring(core, |keyring| keyring.with_new_key(master))?;
    // The edit that records the segment also begins a new MANIFEST.
    core.note_failure(core.committer.begin_new_segment()).map_err(Error::with_unknown_outcome)
}

fn replace_keyring(core: &Core, change: impl FnOnce(&Keyring) -> io::Result<Keyring>) -> Result<()> {
    let (_one_at_a_time, store) = (core.locks.keys.lock(), &core.store);
    let Some(old) = store.keys().keyring() else { return Ok(()) };
    let new = change(&old).map_err(|error| Error::io(&store.dir, "wrap the keys of", error))?;
    core.unnumbered.announce();
    // After a close, another process may have the directory.
    let _open = core.locks.closing.lock();
    store.health.check_writable()?;
    key_file::write(&*store.env, &store.dir, &new.wrapped).map_err(Error::with_unknown_outcome)?;
    store.keys().replace(new);
    Ok(())
}

/// See [`crate::Db::retire_keys`].
pub(crate) fn retire_keys(core: &Core) -> Result<()> {
    let current = core.store.keys().current();
    if core.store.keys().keyring().is_none_or(|keyring| keyring.ids().all(|id| id == current)) {
        return Ok(());
    }
    leave_old_log(core)?;
    for keyspace in core.all_keyspaces() {
        // A compaction that has begun may write with an old key.
        keyspace.claims.wait_for_running();
        while interrupts::go_on(rewrite_next(core, &keyspace, current))? {}
        keyspace.claims.wait_for_running();
    }
    rebundle_all(core)?;
    core.retention.lock().rewrite(&core.store)?;
    let needed = needed_keys(core)?;
    replace_keyring(core, |keyring| keyring.with_only(|id| id >= current || needed.contains(&id)))
}

/// Rewrites a table, or waits for the compactions in its way. Returns `false` if none is left.
fn rewrite_next(core: &Core, keyspace: &Arc<KeyspaceState>, current: KeyId) -> Result<bool> {
    core.store.health.check_writable()?;
    let Some(region) = next_rewrite(keyspace, current).map(|choice| Region::of(&choice)) else {
        return Ok(false);
    };
    let claim = keyspace.claims.claim(&region);
    if let Some(choice) = next_rewrite(keyspace, current).filter(|choice| Region::of(choice) == region) {
        let taken = core.committer.workers.take(Lane::Manual, 1, expects_runs(core, keyspace));
        run_within_space(core, keyspace, Pick { choice, reason: Reason::OldKey, score: 1.0 }, taken.threads)?;
    }
    drop(claim);
    // Background work may have waited for the claim or for the thread.
    core.committer.workers.wake();
    Ok(true)
}

/// A rewrite of the first table that has an old key, or points into a value table that has one.
fn next_rewrite(keyspace: &KeyspaceState, current: KeyId) -> Option<Choice> {
    if keyspace.is_dropped() {
        return None;
    }
    let version = keyspace.version();
    let is_old = |table: &FileMeta| table.key() < current;
    let is_readable = |table: &FileMeta| {
        !table.pointers.tables().chain([table.number]).any(|number| keyspace.unreadable.has(number))
    };
    let out_of: BTreeSet<u64> =
        version.value_tables().filter(|table| is_old(table)).map(|table| table.number).collect();
    let points_to_old = |table: &FileMeta| table.pointers.tables().any(|number| out_of.contains(&number));
    let table =
        version.tables().find(|table| (is_old(table) || points_to_old(table)) && is_readable(table))?;
    Choice::rewrite_moving(
        &version,
        table,
        Moves { out_of, ..Moves::default() },
        &keyspace.options().compaction,
    )
}

/// The keys of all tables and segments that exist or are being written. Also makes the removal of all others
/// durable.
fn needed_keys(core: &Core) -> Result<BTreeSet<KeyId>> {
    let (env, dir, versions) = (&*core.store.env, &core.store.dir, &core.store.versions);
    // A file passes from one of these to the next, so this order misses none.
    let mut needed = BTreeSet::from_iter(core.store.keys().in_use());
    let replaced = versions.with_state(|state| {
        needed.extend(state.all_tables().map(|table| table.key()));
        let with_dead_tables = state.bundles.sparse().map(|live| live.bundle.number);
        Vec::from_iter(state.obsolete.iter().copied().chain(with_dead_tables))
    });
    for path in replaced.into_iter().map(|number| FileName::Table(number).path(dir)) {
        match env.open(&path) {
            Ok(file) => needed.extend(keys_of_tables(&file, &path)?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(Error::io(&path, "open", error)),
        }
    }
    needed.extend(core.store.follow_log(0).keys_of_segments()?);
    needed.extend(keys_of_lost_files(core)?);
    remove_unsent_log(core)?;
    for dir in [dir, &dir.join(KEPT_LOG), &dir.join(LOST)] {
        match env.sync_dir(dir) {
            Err(error) if is_absent(&error) => {}
            synced => synced.map_err(|error| Error::io(dir, "sync", error))?,
        }
    }
    Ok(needed)
}

/// The key of a table, or those of all tables in a bundle.
fn keys_of_tables(file: &Arc<dyn ByteSource>, path: &Path) -> Result<Vec<KeyId>> {
    let mut tables =
        Vec::from_iter(bundle::list(&**file, path)?.into_iter().map(|place| place.bytes_in(file.clone())));
    if tables.is_empty() {
        tables.push(file.clone());
    }
    tables.iter().map(|table| Keys::of_table(&**table, path)).collect()
}

/// The unsent log of a backup may be plain, or have an old key. A running backup sends and removes it by
/// itself.
fn remove_unsent_log(core: &Core) -> Result<()> {
    let backup = std_lock(&core.backup_lag);
    let kept = core.store.dir.join(KEPT_LOG);
    let names = match core.store.env.read_dir(&kept) {
        Err(error) if is_absent(&error) => return Ok(()),
        names => names.map_err(|error| Error::io(&kept, "list", error))?,
    };
    for name in names.iter().filter(|name| name.starts_with(UNSENT) && backup.strong_count() == 0) {
        crate::fs::remove_if_there(&*core.store.env, &kept.join(name))?;
    }
    Ok(())
}

/// The keys of the files that repairs have set aside. The plain ones among them can be read without the
/// store.
fn keys_of_lost_files(core: &Core) -> Result<Vec<KeyId>> {
    let (env, lost) = (&*core.store.env, core.store.dir.join(LOST));
    let names = match env.read_dir(&lost) {
        Err(error) if is_absent(&error) => return Ok(Vec::new()),
        names => names.map_err(|error| Error::io(&lost, "list", error))?,
    };
    let mut ids = Vec::new();
    // A later repair adds a number to a name that is taken.
    let is_of_store = |name: &&String| {
        let stem = name.rsplit_once('.').map_or("", |(stem, _)| stem);
        FileName::parse(name).or(FileName::parse(stem)).is_some()
    };
    for path in names.iter().filter(is_of_store).map(|name| lost.join(name)) {
        let file = match env.open(&path) {
            Err(error) if is_absent(&error) => continue,
            file => file.map_err(|error| Error::io(&path, "open", error))?,
        };
        let len = file.len().min(HEADER_LEN as u64) as usize;
        let header = file.populate(0, len).and_then(|()| file.read(0, len));
        let header = header.map_err(|error| Error::io(&path, "read", error))?;
        match peek_key(&header, &path, core.store.keys()) {
            Some(id) => ids.push(id),
            None => ids.extend(keys_of_tables(&file, &path)?),
        }
    }
    ids.retain(|&id| id != PLAIN);
    Ok(ids)
}

/// The user may have a file in the place of a folder.
fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}
