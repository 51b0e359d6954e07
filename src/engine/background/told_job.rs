//! [`ToldJob`]: tells the listeners of a [`Job`], so that each beginning gets one end.

use crate::job::{Job, JobKind, JobStage, JobTable};
use crate::keyspaces::KeyspaceState;
use crate::manifest::{AddedFile, FileMeta};
use crate::store::Core;
use std::time::Duration;

/// A job that has begun. It has failed if it is dropped without an [end](ToldJob::end).
pub(super) struct ToldJob<'a> {
    core: &'a Core,
    job: Job,
    began: Duration,
}

impl<'a> ToldJob<'a> {
    /// Each input comes with its level.
    pub(super) fn begin<'t>(
        core: &'a Core,
        keyspace: &KeyspaceState,
        kind: JobKind,
        inputs: impl IntoIterator<Item = (usize, &'t FileMeta)>,
        output_level: usize,
    ) -> ToldJob<'a> {
        let job = Job {
            number: core.store.events.next_job(),
            keyspace: keyspace.name().to_owned(),
            keyspace_id: keyspace.id,
            kind,
            inputs: inputs.into_iter().map(|(level, meta)| table(level, meta)).collect(),
            output_level,
            ..Job::default()
        };
        core.store.events.emit_job(&job);
        ToldJob { core, job, began: core.store.env.monotonic() }
    }

    pub(super) fn end(mut self, added: &[AddedFile]) {
        let tables = added.iter().filter(|file| !file.meta.is_value_table());
        self.job.outputs = tables.map(|file| table(file.level, &file.meta)).collect();
        self.job.took = self.core.store.env.monotonic().saturating_sub(self.began);
        self.job.stage = JobStage::Ended;
    }
}

impl Drop for ToldJob<'_> {
    fn drop(&mut self) {
        if self.job.stage == JobStage::Began {
            self.job.stage = JobStage::Failed;
        }
        self.core.store.events.emit_job(&self.job);
    }
}

fn table(level: usize, meta: &FileMeta) -> JobTable {
    let &FileMeta { number, entries, deletes, min_seqno, max_seqno, .. } = meta;
    JobTable { number, level, bytes: meta.size_with_values(), entries, deletes, min_seqno, max_seqno }
}
