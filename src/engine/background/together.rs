//! Runs the compactions of several small keyspaces together. Their tables share a bundle, and one edit
//! installs them. Otherwise each would take a file and four syncs for a few KiB.

use super::interrupts::tolerate;
use super::new_tables::{discard, forget_removed_tables, install, write_bundles};
use super::run::{Job, note_installed, tell_begun, tell_ended};
use crate::compaction::{Pick, Report};
use crate::error::Result;
use crate::event::span;
use crate::keyspaces::KeyspaceState;
use crate::manifest::VersionEdit;
use crate::store::Core;
use crate::tables::Bundler;

/// Runs compactions, each in one step. The caller must have claimed their keyspaces.
/// Returns whether there was any work.
pub(super) fn run_together(core: &Core, picks: Vec<(&KeyspaceState, Pick)>) -> Result<bool> {
    span!("compaction", core.store.dir);
    let (bundler, began) = (Bundler::default(), core.store.env.monotonic());
    let (mut jobs, mut edit, mut has_worked) = (Vec::new(), VersionEdit::default(), false);
    for (keyspace, pick) in picks {
        let (told, job) = (tell_begun(core, keyspace, &pick), Job::small(core, keyspace, &pick, &bundler));
        let mut written = None;
        let write = || job.write(&pick.choice).map(|done| written.replace(done).is_none());
        has_worked |= tolerate(keyspace, write).inspect_err(|_| discard(core, edit.added()))?;
        if let Some((done, could_drop_ended)) = written {
            edit.keyspaces.push(done.edit);
            jobs.push((keyspace, pick.choice, job, told, done.report, could_drop_ended));
        }
    }
    if jobs.is_empty() {
        return Ok(has_worked);
    }
    let bundles = write_bundles(core, &bundler, edit.keyspaces.iter_mut().map(|one| &mut one.added))?;
    let outputs = Vec::from_iter(edit.keyspaces.iter().map(|one| one.added.clone()));
    let survey = core.survey();
    install(core, edit, &Vec::from_iter(jobs.iter().map(|&(keyspace, ..)| (keyspace, 0))))?;
    drop(survey);
    let mut all = Report::default();
    jobs.iter().for_each(|(.., report, _)| all.add(report));
    note_installed(core, &all, bundles);
    for ((keyspace, choice, job, told, report, could_drop_ended), outputs) in jobs.into_iter().zip(outputs) {
        forget_removed_tables(keyspace);
        job.note_survivors(&choice, &outputs, could_drop_ended);
        let output_level = choice.output_level();
        // It would keep the replaced tables on the disk.
        drop(choice);
        told.end(&outputs);
        tell_ended(core, keyspace, output_level, outputs.len(), &report, began);
    }
    Ok(true)
}
