//! Writes a workspace to a local keyspace, if its keys still hold what it has read.

use super::collections::Storage;
use super::locked::{Purpose, Unwritten, locked, sorted};
use super::watched::{WatchedKeys, check_watches};
use super::workspace::Workspace;
use crate::collection::PAGE_MISSING;
use crate::error_reply::{ErrorReply, OUT_OF_MEMORY};
use crate::execution::waits::Reservation;
use crate::keyspace::{Keyspace, PageChanges, Transaction, by_collection};
use crate::value::{MARK, StoredValue};
use esker::Commit;

/// What a commit rests on, besides the values that were read.
#[derive(Clone, Copy)]
pub(crate) struct Terms<'a> {
    pub(crate) watched: &'a WatchedKeys,
    pub(crate) database: usize,
    /// A key may have expired meanwhile if this covers it: nobody has seen that. Otherwise a script on many
    /// short-lived keys would never succeed.
    pub(crate) reservation: &'a Reservation,
    /// Whether the caller has held the [header locks](super::header_locks) of the changed keys since it read
    /// them.
    pub(crate) is_locked: bool,
}

/// Writes the changes in `workspace` if all its keys still hold the values that were read, and no watch is
/// broken. The checks and the write are atomic.
pub(crate) fn write(
    storage: Storage<'_>,
    workspace: &mut Workspace,
    terms: Terms<'_>,
) -> Result<Option<Commit>, Unwritten> {
    // A job that only reads one key has nothing to compare.
    if workspace.keys().nth(1).is_none()
        && !workspace.has_changes()
        && terms.watched.is_empty()
        && workspace.broken_key().is_none()
    {
        return Ok(None);
    }
    if let Some(preparation) = storage.keyspace.preparation()
        && workspace.has_changes()
    {
        return Err(Unwritten::Unprepared(preparation));
    }
    // Removing elements takes memory before it frees any.
    let unlimited = workspace.only_removes().then(|| storage.keyspace.without_limit()).flatten();
    let storage = Storage { keyspace: unlimited.as_ref().unwrap_or(storage.keyspace), ..storage };
    let needs_locks = !terms.is_locked && !workspace.homes.is_empty();
    let held =
        needs_locks.then(|| storage.collections.headers.lock(workspace.changed_keys().map(|(key, _)| key)));
    let _held = held.transpose().map_err(Unwritten::Paused)?;
    let mut pages = PageChanges::default();
    let written = match workspace.save(storage, &mut pages) {
        Ok(()) => compare_and_write(&**storage.keyspace, workspace, &pages, terms),
        Err(error) => Err(explain(&**storage.keyspace, workspace, error)),
    };
    // After an error of the store, the header may still become durable.
    if matches!(written, Err(Unwritten::Failed(_))) && !storage.keyspace.evicts() {
        return written;
    }
    // If a removal fails, the collector finds the pages.
    let garbage = if written.is_ok() { &pages.replaced } else { &pages.written };
    by_collection(garbage).for_each(|keys| drop(storage.keyspace.remove_pages(keys)));
    if matches!(&written, Err(Unwritten::Failed(error)) if *error == OUT_OF_MEMORY)
        && evict_own(&**storage.keyspace, workspace)?
    {
        return Err(Unwritten::Changed);
    }
    written
}

/// Evicts a collection that the workspace changes, if the policy allows that, and returns whether there was
/// one. The store never evicts a key to make room for its own pages, but Redis does.
fn evict_own(keyspace: &dyn Keyspace, workspace: &Workspace) -> Result<bool, Unwritten> {
    let is_evictable = |key: &&[u8]| {
        workspace.first_read(key).is_some_and(|read| read.value.starts_with(MARK) && keyspace.may_evict(read))
    };
    let mut kept = workspace.changed_keys().filter_map(|(key, exists)| exists.then_some(key));
    let Some(key) = kept.find(is_evictable) else { return Ok(false) };
    locked(keyspace, &[key], Purpose::Command, &mut |transaction| {
        if is_same(workspace.first_read(key), transaction.get(key)?.as_ref()) {
            transaction.delete(key);
        }
        Ok(())
    })?;
    Ok(true)
}

fn is_same(before: Option<&StoredValue>, now: Option<&StoredValue>) -> bool {
    before.map(|held| (held.expires_at, &held.value)) == now.map(|held| (held.expires_at, &held.value))
}

fn compare_and_write(
    keyspace: &dyn Keyspace,
    workspace: &Workspace,
    pages: &PageChanges,
    terms: Terms<'_>,
) -> Result<Option<Commit>, Unwritten> {
    let Terms { watched, database, reservation, is_locked } = terms;
    let watched_here =
        watched.keys().filter(|(number, _)| *number == database).map(|(_, key)| key.as_slice());
    let purpose = if is_locked && watched.is_empty() { Purpose::Command } else { Purpose::Watching };
    locked(keyspace, &sorted(workspace.keys().chain(watched_here)), purpose, &mut |transaction| {
        check_watches(transaction, watched, database)?;
        for key in workspace.keys() {
            let (before, now) = (workspace.first_read(key), transaction.get(key)?);
            // The collector may have removed the pages of a collection that has expired.
            let has_expired = || {
                before.is_some_and(|before| {
                    !before.value.starts_with(MARK)
                        && before.expires_at.is_some_and(|at| at <= keyspace.now_ms())
                })
            };
            if !(is_same(before, now.as_ref()) || now.is_none() && reservation.covers(key) && has_expired()) {
                return Err(Unwritten::Changed);
            }
        }
        // The pages of a collection go together, so the first stands for all.
        by_collection(&pages.written).for_each(|keys| transaction.rest_on(&keys[0]));
        workspace.write_to(transaction);
        Ok(())
    })
}

/// Finds out whether a job that has failed with `error` should run again. It should if it has missed a page
/// because the collection has changed. If a cache has lost the page, the rest of the collection goes too.
fn explain(keyspace: &dyn Keyspace, workspace: &Workspace, error: ErrorReply) -> Unwritten {
    let Some(key) = workspace.broken_key().filter(|_| error == PAGE_MISSING) else {
        return Unwritten::Failed(error);
    };
    let mut is_damaged = false;
    let checked = locked(keyspace, &[key], Purpose::Command, &mut |transaction| {
        let is_current = is_same(workspace.first_read(key), transaction.get(key)?.as_ref());
        is_damaged = is_current && !keyspace.evicts();
        (is_current && !is_damaged).then(|| transaction.delete(key));
        Ok(())
    });
    checked.err().unwrap_or(if is_damaged { Unwritten::Failed(error) } else { Unwritten::Changed })
}
