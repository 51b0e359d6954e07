//! [`Bypass`]: the one path of the changes that have no record in the log.
//!
//! Ingests, large commits, and drops of tables and keyspaces take effect by an edit of the MANIFEST. So do
//! unlogged writes, when they are flushed. Each has a sequence number, which is its place in the order of
//! writes, and the edit records that number:
//!
//! | who | keeps the order by |
//! |---|---|
//! | a crash | all earlier writes are durable before a [`Bypass`] is |
//! | `sync`, checkpoints, backups | flushing the unlogged writes |
//! | feeds, also in a reader | reporting the change when they pass its number |
//! | a repair | taking no entry from the log that is older than the change |

use super::flush::{flush_in_passing, flush_keyspaces};
use crate::conflicts::OutsideWrites;
use crate::error::Result;
use crate::keyspaces::KeyspaceState;
use crate::manifest::{KeyspaceEdit, KeyspaceId, Version, VersionEdit};
use crate::retention::Marked;
use crate::store::Core;
use crate::write::committer::Pause;
use esker_table::SeqNo;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A moment at which the tables of some keyspaces may be changed: writers are paused, all their writes are
/// durable, and those to these keyspaces are in tables. Writers go on when this is dropped.
pub(crate) struct Bypass<'a> {
    core: &'a Core,
    keyspaces: &'a [Arc<KeyspaceState>],
    _pause: Pause<'a>,
}

impl<'a> Bypass<'a> {
    /// The caller must hold the lock `ddl`, which orders such changes. A keyspace that is being dropped is
    /// not flushed.
    pub(crate) fn begin(core: &'a Core, keyspaces: &'a [Arc<KeyspaceState>]) -> Result<Bypass<'a>> {
        let flush = || {
            flush_in_passing(
                core,
                &Vec::from_iter(keyspaces.iter().filter(|one| !one.is_dropped()).cloned()),
            )?;
            flush_unlogged_writes(core)
        };
        // Most of the memtables is flushed now, before writers have to wait.
        flush()?;
        let _pause = core.committer.pause();
        flush()?;
        core.sync_log()?;
        Ok(Bypass { core, keyspaces, _pause })
    }

    /// Makes the change. Each keyspace gets a sequence number above `skipped`, which is its position in the
    /// change feed. `edit` gets the index of a keyspace and the last of these numbers, which is also
    /// returned.
    pub(crate) fn commit(
        &self,
        kind: Marked,
        skipped: SeqNo,
        edit: impl Fn(usize, SeqNo) -> KeyspaceEdit,
    ) -> Result<SeqNo> {
        let Bypass { core, keyspaces, .. } = *self;
        let (last, ticket) = core.committer.allocate_seqnos(skipped, keyspaces.len() as u64);
        let first = last + 1 - keyspaces.len() as u64;
        let edits = (first..=last).enumerate().map(|(index, seqno)| match kind {
            Marked::Drop => edit(index, last),
            Marked::Ingest => {
                KeyspaceEdit { flushed_seqno: Some(last), bypassed_seqno: Some(seqno), ..edit(index, last) }
            }
        });
        let edit =
            VersionEdit { last_seqno: Some(last), keyspaces: edits.collect(), ..VersionEdit::default() };
        // A dropped keyspace has no new version.
        let install = |versions: &[(KeyspaceId, Arc<Version>)]| {
            for (keyspace, (_, version)) in keyspaces.iter().zip(versions) {
                keyspace.install_ingested(version.clone(), last);
                core.keyspaces.agenda.mark(keyspace.id);
            }
        };
        let apply = || core.log_and_apply(edit, install);
        let applied = core.retention.lock().mark_change(&core.committer, kind, keyspaces, first, apply);
        // Publish the sequence number even after a failure, because later writes wait for it.
        core.committer.publish.publish(ticket);
        core.note_tables();
        applied?;
        OutsideWrites::note_bypass(core.id, last);
        Ok(last)
    }
}

/// Flushes the unlogged writes to keyspaces that have a log. The log then has all other writes to these
/// keyspaces.
pub(crate) fn flush_unlogged_writes(core: &Core) -> Result<()> {
    if !core.committer.log.is_bypassed.load(Ordering::Relaxed) {
        return Ok(());
    }
    flush_those(core, |keyspace| {
        let flushed = core.store.versions.bypassed_seqno(keyspace.id);
        keyspace.options.log && flushed.is_some_and(|flushed| flushed < keyspace.last_unlogged())
    })
}

/// They share their syncs.
fn flush_those(core: &Core, is_due: impl Fn(&KeyspaceState) -> bool) -> Result<()> {
    let mut keyspaces = core.committer.unflushed_keyspaces();
    keyspaces.retain(|keyspace| !keyspace.is_dropped() && is_due(keyspace));
    if keyspaces.is_empty() { Ok(()) } else { flush_keyspaces(core, &keyspaces) }
}

/// Like [`flush_unlogged_writes`], but also flushes the keyspaces without a log.
pub(crate) fn flush_unlogged(core: &Core) -> Result<()> {
    flush_those(core, |keyspace| !keyspace.options.log)?;
    flush_unlogged_writes(core)
}
