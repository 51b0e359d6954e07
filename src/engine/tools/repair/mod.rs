//! [`repair`]: rebuilds a store whose MANIFEST is lost, or whose tables or log are damaged.
//!
//! Repair uses the first of these two methods that applies:
//!
//! 1. If the MANIFEST or its mirror can be read without a gap and knows every existing table, it says where
//!    each table belongs. Damaged tables are rewritten in their old place, from their intact entries and
//!    from the log.
//! 2. Otherwise each table names its keyspace (see [`manifest::Stamp`]), and sequence numbers determine the
//!    order of the tables. Where tables overlap, the newer one goes above the older one. If overlapping
//!    tables have interleaved sequence numbers, no order is correct, so all tables of the keyspace are
//!    rewritten as one run. They are also rewritten if a table is damaged, if the log has entries that the
//!    tables have lost, or if the keyspace has a merge operator.
//!
//! A bundle stays only by the first method, and only if all of its live tables do.
//!
//! Nothing is deleted. Replaced files are hard-linked into the directory `lost` before the new MANIFEST takes
//! effect. An interrupted repair leaves the store either as it was or repaired.

mod finder;
mod knowledge;
mod log;
mod rebuild;
mod records;
mod report;

pub use report::{DamagedLog, RepairReport};

use super::table_writer::Output;
use crate::encryption::{Keys, MasterKey};
use crate::env::LocalEnv;
use crate::fs::filename::{FileName, LOST};
use crate::fs::{Env, LockMode, foreign, refuses_links};
use crate::key_file;
use crate::manifest::{self, KeyspaceRecord, StoreState, VersionEdit, VersionSet};
use crate::options::Recovery;
use crate::salvage::{Candidate, Scratch};
use crate::space::{Disk, LendingEnv};
use crate::store::{Settings, directory, known_log};
use crate::tables::FormatRegistry;
use crate::value_tables::ValueRepair;
use crate::{Error, Result, wal};
use esker_table::TableFormat;
use finder::Finder;
use knowledge::Knowledge;
use log::OldLog;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The options of a repair.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RepairOptions {
    /// The environment of the store. Default: the operating system's files.
    pub env: Arc<dyn Env>,
    /// Table formats besides the built-in ones.
    pub formats: Vec<Arc<dyn TableFormat>>,
    /// The key of an encrypted store.
    pub encryption_key: Option<MasterKey>,
    /// Whether the store may be one that is not wholly encrypted yet. Default false.
    pub encrypt_existing: bool,
    /// The memory budget in bytes. Salvaged entries that exceed their share of it are sorted in temporary
    /// files. Default 256 MiB, as for a store.
    pub memory_budget: usize,
}

impl Default for RepairOptions {
    fn default() -> RepairOptions {
        RepairOptions::new()
    }
}

impl RepairOptions {
    /// Options for a store in the operating system's files, with the built-in table formats.
    pub fn new() -> RepairOptions {
        RepairOptions {
            env: Arc::new(LocalEnv),
            formats: Vec::new(),
            encryption_key: None,
            encrypt_existing: false,
            memory_budget: Settings::default().memory_budget,
        }
    }

    /// Sets the environment.
    #[must_use]
    pub fn env(mut self, env: Arc<dyn Env>) -> Self {
        self.env = env;
        self
    }

    /// Gives the key of an encrypted store.
    #[must_use]
    pub fn encryption_key(mut self, key: impl Into<MasterKey>) -> Self {
        self.encryption_key = Some(key.into());
        self
    }

    /// Allows a store that is [not wholly encrypted](crate::Builder::encrypt_existing) yet. The repair then
    /// trusts its plain files.
    #[must_use]
    pub fn encrypt_existing(mut self, yes: bool) -> Self {
        self.encrypt_existing = yes;
        self
    }

    /// Adds a table format.
    #[must_use]
    pub fn table_format(mut self, format: Arc<dyn TableFormat>) -> Self {
        self.formats.push(format);
        self
    }
}

/// Repairs the store in a directory. Keeps every intact entry, reports what was lost, and deletes nothing. An
/// intact store is not changed. If deletes were lost, the entries that they deleted may be visible again.
/// [`RepairReport::has_losses`] says whether anything may be lost or back.
///
/// One intact copy of the MANIFEST is enough. Without any, a keyspace may lose changes of its options, and
/// its time to live and its FIFO limit are lifted until you give them again. [`RepairReport::notes`] says so.
///
/// # Errors
/// `NoStore` if the directory has no files of a store. `Locked` if the store is open. `Unsupported` if it is
/// from a newer version or uses a table format that was not given. `Invalid` if two table formats have the
/// same name or number. `NotEmpty` if the directory belongs to another engine, or a restore into it has not
/// finished. `Corruption` if a file changes during the repair. `WrongKey`, `Io`. After an error the store is
/// either as it was or repaired.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let path = dir.path();
/// assert!(matches!(
///     esker::tools::repair(path, esker::tools::RepairOptions::new()),
///     Err(esker::Error::NoStore { .. })
/// ));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn repair(path: impl AsRef<Path>, options: RepairOptions) -> Result<RepairReport> {
    let dir = path.as_ref();
    let names = directory::names_in(&*options.env, dir)?;
    directory::refuse_half_restored(dir, &names)?;
    foreign::refuse(&*options.env, dir, &names)?;
    if names.iter().filter_map(|name| FileName::parse(name)).all(|name| name == FileName::Lock) {
        return Err(Error::NoStore { path: dir.to_owned() });
    }
    let env = directory::hold(&options.env, dir)?;
    let _lock = directory::lock(&*env, dir, LockMode::Exclusive)?;
    // A restore may have begun and failed since the first look.
    directory::refuse_half_restored(dir, &directory::names_in(&*env, dir)?)?;
    let disk = Disk::new(env.clone(), dir);
    disk.open(None);
    let env = LendingEnv::wrap(env, disk);
    let mut formats = FormatRegistry::builtin();
    options.formats.iter().try_for_each(|format| formats.register(Arc::clone(format)))?;
    let keys = key_file::load(&*env, dir, options.encryption_key.as_ref(), false)?;
    key_file::refuse_plain(dir, keys.keyring().as_deref(), options.encrypt_existing)?;
    let mut repair = Repair::survey(&env, dir, &keys, list(&*env, dir)?, &formats, options.memory_budget)?;
    if key_file::verify(&*env, dir, &keys).is_err_and(|error| error.is_corruption()) {
        repair.report.notes.push(
            "one of the two files with the keys was damaged or missing, and is a copy of the other again"
                .to_owned(),
        );
    }
    key_file::save(&*env, dir, &keys)?;
    if repair.needed() {
        let first = repair.output.number();
        repair.run().inspect_err(|_| clear(&*env, dir, first))?;
    } else {
        // An earlier repair may have been killed before its CURRENT was durable.
        env.sync_dir(dir).map_err(|error| Error::io(dir, "sync", error))?;
    }
    Ok(repair.report)
}

/// Removes the files that a failed repair wrote, because the disk may be full. These are the files numbered
/// `first` or higher. Removes nothing if the new MANIFEST may have taken effect.
fn clear(env: &dyn Env, dir: &Path, first: u64) {
    match manifest::read_current(env, dir) {
        Ok(Some(number)) if number >= first => return,
        // After a read error, CURRENT may name the new MANIFEST, so keep the files. A corrupt CURRENT is
        // different: the repair did not write it.
        Err(error) if !error.is_corruption() => return,
        _ => {}
    }
    let written = list(env, dir).unwrap_or_default();
    for name in written.into_iter().filter(|name| name.number().is_some_and(|number| number >= first)) {
        let _ = env.remove_file(&name.path(dir));
    }
}

fn list(env: &dyn Env, dir: &Path) -> Result<BTreeSet<FileName>> {
    Ok(directory::names_in(env, dir)?.iter().filter_map(|name| FileName::parse(name)).collect())
}

/// A store under repair: what was found, and the plan for the repaired store.
struct Repair<'a> {
    env: Arc<dyn Env>,
    output: Output<'a>,
    names: BTreeSet<FileName>,
    known: Knowledge,
    /// The state in the MANIFEST, if it correctly says where each table belongs.
    trusted: Option<StoreState>,
    /// The tables, except value tables.
    candidates: BTreeMap<u64, Candidate>,
    values: ValueRepair,
    log: OldLog<'a>,
    scratch: Scratch,
    /// Files that are not part of the repaired store.
    replaced: BTreeSet<FileName>,
    report: RepairReport,
}

impl<'a> Repair<'a> {
    /// Examines all files and changes none.
    fn survey(
        shared: &'a Arc<dyn Env>,
        dir: &'a Path,
        keys: &'a Keys,
        names: BTreeSet<FileName>,
        formats: &FormatRegistry,
        memory_budget: usize,
    ) -> Result<Repair<'a>> {
        let env = &**shared;
        let mut known = Knowledge::read(env, dir, keys, &names)?;
        let mut report = RepairReport { manifest: known.problems.clone(), ..RepairReport::default() };
        let trusted = known.state.take().filter(|state| {
            let proof = names.iter().find(|&&name| state.has_lost_edit_for(name));
            let said = |name| format!("the MANIFEST has lost an edit: it does not know the table {name}");
            report.manifest.extend(proof.map(said));
            proof.is_none()
        });
        if known.may_lack_last_edit {
            report.notes.push("the last edit of the MANIFEST may be lost; check the options".to_owned());
            report.has_losses = true;
        }
        if trusted.is_none() {
            known.note_marks(&names);
        }
        let finder = Finder { env: shared, dir, keys, formats, known: &known, trusted: trusted.as_ref() };
        let mut candidates = finder.candidates(&names)?;
        // The copy of the limits may name a MANIFEST that is gone. The new one must not pass for it.
        let numbers = names.iter().filter_map(|name| name.number()).chain(known.bypassed.limits.manifest());
        let highest = numbers.max().unwrap_or(0);
        let next_file = trusted.as_ref().map_or(0, |state| state.next_file).max(highest + 1);
        let next_spill = AtomicU64::new(next_file);
        let new_number = move || next_spill.fetch_add(1, Ordering::Relaxed);
        let scratch = Scratch::new(shared, dir, keys, memory_budget, new_number);
        let listed = known.tables.values().map(|(_, meta)| meta);
        let mut values = ValueRepair::take_from(&mut candidates, listed, dir, env.now_millis(), &scratch)?;
        report.damaged_tables.append(&mut values.damaged);
        let oldest = trusted.as_ref().map_or(0, |state| state.oldest_wal);
        let segments =
            names.iter().filter_map(|name| name.segment()).filter(|&number| number >= oldest).collect();
        let believed = trusted.as_ref().map_or(wal::Known::NOTHING, known_log);
        let log = OldLog::read(wal::LogFiles { env, dir, keys }, segments, &believed)?;
        let output = Output { env, dir, keys, next_file: AtomicU64::new(next_file) };
        let replaced = BTreeSet::new();
        let env = Arc::clone(shared);
        let mut repair =
            Repair { env, output, names, known, trusted, candidates, values, log, scratch, replaced, report };
        repair.report_log();
        Ok(repair)
    }

    fn report_log(&mut self) {
        self.report.damaged_log = self.log.damage.clone();
        self.report.missing_log.extend(self.log.missing.clone());
        let Some(state) = &self.trusted else { return };
        if self.has_lost_edit_for_log(state) {
            self.report.has_losses = true;
            let name = FileName::Wal(self.log.last_used);
            self.report.manifest.push(format!(
                "the MANIFEST has lost an edit: it does not know the segment {name} of the log, which is in use"
            ));
        }
        for number in BTreeSet::from([state.oldest_wal, state.newest_wal]) {
            let path = FileName::Wal(number).path(self.output.dir);
            let said = self.report.missing_log.contains(&path);
            if number != 0 && !self.log.segments.contains(&number) && !said {
                self.report.missing_log.push(path);
            }
        }
    }

    /// Whether the log proves that the MANIFEST with this `state` has lost its end.
    fn has_lost_edit_for_log(&self, state: &StoreState) -> bool {
        self.log.last_used > state.newest_wal
    }

    /// Whether anything is wrong.
    fn needed(&mut self) -> bool {
        self.report.tables_kept = self.candidates.len() + self.values.names.len();
        let Some(state) = &self.trusted else { return true };
        let missing = state.tables().any(|table| !self.candidates.contains_key(&table.number));
        let damaged = self.candidates.values().any(|candidate| !candidate.is_intact());
        let intact = self.report.is_intact() && self.log.is_sound && !missing && !damaged;
        if intact {
            self.report.keyspaces = state.keyspaces.values().map(|k| k.record.name.clone()).collect();
        }
        !intact
    }

    fn run(&mut self) -> Result<()> {
        self.report.tables_kept = 0;
        let mut edit = match self.trusted.take() {
            Some(state) => self.in_place(&state)?,
            None => self.rebuild()?,
        };
        self.finish_log(&mut edit)?;
        self.finish_values(&mut edit);
        for KeyspaceRecord { name, collector, .. } in edit.keyspaces.iter().filter_map(|k| k.record.as_ref())
        {
            self.report.keyspaces.push(name.clone());
            if let Some(collector) = collector.as_ref()
                && self.report.tables_rewritten > 0
            {
                self.report.notes.push(format!(
                    "tables of `{name}` that were written anew lack what the collector `{collector}` leaves; compact the keyspace"
                ));
            }
        }
        let report = &mut self.report;
        report.has_losses |= report.damaged_tables.iter().any(|table| !table.is_whole)
            || !report.damaged_log.is_empty()
            || !report.missing_log.is_empty();
        self.commit(edit)
    }

    /// Adds the value tables that the repaired store needs. The others are set aside.
    fn finish_values(&mut self, edit: &mut VersionEdit) {
        edit.keyspaces.iter_mut().for_each(|keyspace| self.values.add_to(keyspace));
        let kept: BTreeSet<u64> = edit.added().map(|added| added.meta.number).collect();
        for (number, name) in &self.values.names {
            if kept.contains(number) {
                self.report.tables_kept += 1;
                self.replaced.remove(name);
            } else {
                self.replaced.insert(*name);
            }
        }
    }

    /// Records the log segments of the repaired store. If recovery could not read them, their intact records
    /// are copied to new segments first.
    fn finish_log(&mut self, edit: &mut VersionEdit) -> Result<()> {
        let mut segments = self.log.segments.clone();
        if !self.log.is_sound {
            segments = self.log.copy(&self.output)?;
            self.replaced.extend(self.log.segments.iter().map(|&number| FileName::Wal(number)));
            edit.closed_wal = None;
        }
        // A MANIFEST requires that the newest segment it names has an intact header.
        segments.retain(|number| !self.log.unborn.contains(number));
        edit.oldest_wal = segments.first().copied();
        edit.newest_wal = segments.last().copied();
        Ok(())
    }

    /// Installs the repaired state, in this order: syncs all new files, hard-links the replaced files into
    /// `lost`, writes the MANIFEST, removes the replaced files from the store's directory, and gives the new
    /// files their final names.
    fn commit(&mut self, mut edit: VersionEdit) -> Result<()> {
        let (env, dir) = (self.output.env, self.output.dir);
        // The new MANIFEST replaces all others. If the old one is intact, it need not be kept.
        if !self.report.manifest.is_empty() {
            self.replaced.extend(self.names.iter().filter(|name| name.manifest().is_some()));
        }
        let in_the_way = self.replaced.iter().filter_map(|name| match name {
            FileName::Table(number) => Some(*number),
            _ => None,
        });
        edit.obsolete.extend(in_the_way);
        edit.obsolete.sort_unstable();
        edit.obsolete.dedup();
        let next_file = self.output.number();
        edit.next_file = Some(next_file);
        // Larger than the number of any earlier repair, even if the MANIFEST that recorded it is lost.
        edit.repaired = Some(next_file.max(edit.repaired.unwrap_or(0) + 1));
        let mut state = StoreState::default();
        state.apply(&edit).map_err(|what| Error::invalid("repair", what))?;
        for file in state.files().filter(|file| file.name_among(&self.names) != file.name()) {
            // A crash may have left the file unsynced. `truncate` syncs it, and keeps its length.
            let path = file.temporary_name().path(dir);
            env.truncate(&path, file.len()).map_err(|e| Error::io(&path, "sync", e))?;
        }
        let set_aside = self.set_aside()?;
        debug_assert!(
            set_aside
                .iter()
                .all(|(name, _)| !matches!(name, FileName::Table(number) if state.is_live(*number))),
            "a repair removes a table that it keeps"
        );
        env.sync_dir(dir).map_err(|e| Error::io(dir, "sync", e))?;
        manifest::write_store(env, dir, self.output.keys, &state)?;
        for (name, kept) in set_aside {
            let path = name.path(dir);
            let outcome = match kept {
                Some(lost) => env.rename(&path, &lost),
                None => env.remove_file(&path),
            };
            outcome.map_err(|e| Error::io(&path, "set aside", e))?;
        }
        env.sync_dir(dir).map_err(|e| Error::io(dir, "sync", e))?;
        // Renames the new tables, and proves that the store can be opened.
        let (set, _) =
            VersionSet::load(Arc::clone(&self.env), dir, self.output.keys, Recovery::Absolute, false)?;
        set.finish_renames()
    }

    /// Hard-links every replaced file into the directory `lost`. Returns each file with what to do once the
    /// new MANIFEST has taken effect. `None` means remove the original. `Some(path)` means that linking is
    /// not supported: move the file to `path`.
    fn set_aside(&mut self) -> Result<Vec<(FileName, Option<PathBuf>)>> {
        let (env, dir) = (self.output.env, self.output.dir);
        let mut done = Vec::new();
        if self.replaced.is_empty() {
            return Ok(done);
        }
        let lost = dir.join(LOST);
        env.create_dir_all(&lost).map_err(|e| Error::io(&lost, "create", e))?;
        let taken = env.read_dir(&lost).map_err(|e| Error::io(&lost, "list", e))?;
        for &name in &self.replaced {
            let numbered = (1u32..).map(|i| format!("{name}.{i}"));
            let mut choices = std::iter::once(name.to_string()).chain(numbered);
            let Some(free) = choices.find(|name| !taken.contains(name)) else { continue };
            let (from, to) = (name.path(dir), lost.join(free));
            let kept = match env.hard_link(&from, &to) {
                Ok(()) => None,
                Err(e) if refuses_links(e.kind()) => Some(to.clone()),
                Err(e) => return Err(Error::io(&from, "set aside", e)),
            };
            self.report.set_aside.push(to);
            done.push((name, kept));
        }
        env.sync_dir(&lost).map_err(|e| Error::io(&lost, "sync", e))?;
        Ok(done)
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests;
