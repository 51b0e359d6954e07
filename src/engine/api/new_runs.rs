//! [`NewRuns`]: adds tables that were built beside the log and the memtables, all at once.
//!
//! Writers pause while the memtables of the keyspaces are flushed and the tables are recorded in the
//! MANIFEST. The tables of each keyspace become its newest run of level 0, so that their entries hide all
//! older ones.

use crate::background::{self, Bypass};
use crate::batch::Op;
use crate::context::StoreContext;
use crate::error::{Error, Result};
use crate::fs::filename::FileName;
use crate::keyspaces::KeyspaceState;
use crate::manifest::{AddedFile, FileMeta, KeyspaceEdit};
use crate::retention::Marked;
use crate::space::Effect;
use crate::store::{Core, ttl};
use esker_table::SeqNo;
use std::sync::Arc;

/// Tables that no MANIFEST names yet, by keyspace. Dropping this removes their files.
pub(super) struct NewRuns<'a> {
    pub(super) core: &'a Core,
    pub(super) runs: Vec<NewRun>,
    /// The names that the files were written under.
    pub(super) name: fn(u64) -> FileName,
}

/// The new tables of one keyspace.
#[derive(Clone)]
pub(super) struct NewRun {
    pub(super) keyspace: Arc<KeyspaceState>,
    pub(super) files: Vec<AddedFile>,
    /// The earliest expiry of an entry.
    pub(super) first_expiry: Option<u64>,
    pub(super) effect: Effect,
}

impl NewRun {
    /// A run without entries.
    pub(super) fn new(keyspace: &Arc<KeyspaceState>) -> NewRun {
        NewRun {
            keyspace: keyspace.clone(),
            files: Vec::new(),
            first_expiry: None,
            effect: Effect::default(),
        }
    }

    /// Notes an operation that the run will hold.
    pub(super) fn note(&mut self, op: &Op<'_>) {
        self.effect = self.effect.with(*op);
        if op.is_operand_or_expiring() {
            let expires_at = op.entry().and_then(|entry| entry.expires_at());
            self.first_expiry = self.first_expiry.into_iter().chain(expires_at).min();
        }
    }
}

impl NewRuns<'_> {
    /// Adds the tables, if there are any. All their entries get the next sequence number.
    pub(super) fn add_last(self) -> Result<()> {
        if self.runs.is_empty() { Ok(()) } else { self.add(|last| Ok(Some(last))).map(drop) }
    }

    /// Adds the tables. `prepare` runs while writers are paused, and gets the last sequence number so far. It
    /// returns the highest one in the tables, the same one if the entries have none yet, or `None` to give
    /// up. Returns the sequence number of the change.
    pub(super) fn add(
        mut self,
        prepare: impl FnOnce(SeqNo) -> Result<Option<SeqNo>>,
    ) -> Result<Option<SeqNo>> {
        let core = self.core;
        let keyspaces: Vec<_> = self.runs.iter().map(|run| run.keyspace.clone()).collect();
        // The tables must leave the store its reserve.
        let effects = || self.runs.iter().map(|run| run.effect);
        let effect = Effect {
            adds: effects().any(|one| one.adds),
            deletes: effects().any(|one| one.deletes),
            is_unlimited: false,
        };
        background::make_room(core, 0, effect, false)?;
        // This lock keeps the keyspaces from being dropped. It also orders such changes, so that their
        // sequence numbers, runs and file numbers ascend together.
        let _ddl = core.locks.ddl.lock();
        core.store.health.check_writable()?;
        if let Some(dropped) = keyspaces.iter().find(|keyspace| keyspace.is_dropped()) {
            return Err(Error::NoSuchKeyspace { name: dropped.name().to_owned() });
        }
        let bypass = Bypass::begin(core, &keyspaces)?;
        let before = core.committer.visible();
        let Some(highest) = prepare(before)? else { return Ok(None) };
        self.rename((highest == before).then_some(before + 1))?;
        let installed = self.install(&bypass, before, highest);
        let was_begun = !matches!(installed, Err(Error::ReadOnly { .. }));
        if installed.is_ok() || (was_begun && core.store.versions.has_failed()) {
            // Keep the files. After a success they belong to the store. After a failed edit, only the next
            // opening shows whether they do.
            let bytes = self.runs.drain(..).flat_map(|run| run.files).map(|file| file.meta.size).sum();
            core.store.metrics.write.user_bytes.add(bytes);
            core.store.metrics.write.flush_bytes.add(bytes);
        }
        core.committer.workers.wake();
        installed.map(Some)
    }

    /// Gives the files their temporary names. Tables get higher numbers than all tables with older entries:
    /// if the MANIFEST is lost, a repair orders ingested tables by these numbers. `seqno` becomes the
    /// sequence number of all entries, if there is one.
    fn rename(&mut self, seqno: Option<SeqNo>) -> Result<()> {
        let StoreContext { env, dir, versions, .. } = &*self.core.store;
        for file in self.runs.iter_mut().flat_map(|run| &mut run.files) {
            let mut meta = FileMeta::clone(&file.meta);
            if !meta.is_value_table() {
                meta.number = versions.new_file_number();
                meta.guard = versions.guard(meta.number);
                if let Some(seqno) = seqno {
                    (meta.seqno_override, meta.min_seqno, meta.max_seqno) = (Some(seqno), seqno, seqno);
                }
            }
            let (from, to) =
                ((self.name)(file.meta.number).path(dir), FileName::TableTmp(meta.number).path(dir));
            if from != to {
                env.rename(&from, &to).map_err(|error| Error::io(&to, "name", error))?;
            }
            file.meta = Arc::new(meta);
        }
        env.sync_dir(dir).map_err(|error| Error::io(dir, "sync", error))
    }

    /// Makes the change, whose entries have sequence numbers above `before`. Its marks get the numbers after
    /// `highest`.
    fn install(&self, bypass: &Bypass<'_>, before: SeqNo, highest: SeqNo) -> Result<SeqNo> {
        let (core, now) = (self.core, self.core.store.env.now_millis());
        let edit = |index: usize, last| {
            let NewRun { keyspace, files, first_expiry, .. } = &self.runs[index];
            // The first note ends the TTL bucket of earlier writes, and the second gives all new entries one
            // age.
            keyspace.ttl_buckets.note_write(before + 1, false, || now);
            keyspace.ttl_buckets.note_write(last, false, || now);
            if let Some(millis) = *first_expiry {
                keyspace.note_expiring();
                keyspace.note_expiry(millis);
            }
            let run = core.store.versions.new_file_number();
            let in_run = |file: &AddedFile| {
                if file.meta.is_value_table() { file.clone() } else { AddedFile { run, ..file.clone() } }
            };
            KeyspaceEdit {
                id: keyspace.id,
                added: files.iter().map(in_run).collect(),
                ages: ttl::ages_up_to(core, keyspace, last),
                ..KeyspaceEdit::default()
            }
        };
        bypass.commit(Marked::Ingest, highest, edit)
    }
}

impl Drop for NewRuns<'_> {
    fn drop(&mut self) {
        let StoreContext { env, dir, .. } = &*self.core.store;
        for number in self.runs.iter().flat_map(|run| &run.files).map(|file| file.meta.number) {
            // A file that cannot be removed now is removed at the next opening.
            let _ = env
                .remove_file(&(self.name)(number).path(dir))
                .or_else(|_| env.remove_file(&FileName::TableTmp(number).path(dir)));
        }
    }
}
