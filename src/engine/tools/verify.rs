//! [`VerifyReport`]: the result of reading all tables and the log of a store to find damage.

use super::checkpoint::KeepLog;
use crate::api::Db;
use crate::background;
use crate::error::{Error, Result};
use crate::key_file;
use crate::manifest::FileMeta;
use crate::options::Recovery;
use crate::store::{Core, known_log};
use crate::wal::{self, TornLog};
use esker_table::Properties;
use std::fmt;
use std::sync::Arc;

/// What [`Db::verify`] found.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct VerifyReport {
    /// Tables that were read from end to end.
    pub tables: u64,
    /// Their total size in bytes.
    pub table_bytes: u64,
    /// Entries in them.
    pub entries: u64,
    /// Records of the write-ahead log that were read.
    pub log_records: u64,
    /// Torn tails that were dropped from logs when the store was opened. They were never synced, so this is
    /// not damage.
    pub torn: Vec<TornLog>,
    /// All damage found, as [`Error::Corruption`] or [`Error::MissingFile`]. Also [`Error::Unsupported`], if
    /// a file needs a newer version, or has no checksum and an unknown table format, and [`Error::WrongKey`]
    /// for a file that no key of the store opens.
    pub problems: Vec<Error>,
}

impl VerifyReport {
    /// Whether no damage was found.
    pub fn is_intact(&self) -> bool {
        self.problems.is_empty()
    }

    fn note<T>(&mut self, result: Result<T>) -> Result<Option<T>> {
        match result {
            Err(error)
                if error.is_corruption()
                    || matches!(error, Error::Unsupported { .. } | Error::WrongKey { .. }) =>
            {
                self.problems.push(error);
                Ok(None)
            }
            result => result.map(Some),
        }
    }
}

impl fmt::Display for VerifyReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} tables with {} entries in {} bytes and {} records of the log read",
            self.tables, self.entries, self.table_bytes, self.log_records
        )?;
        for torn in &self.torn {
            let (path, TornLog { offset, bytes, records, .. }) = (torn.path.display(), torn);
            writeln!(
                f,
                "{path}: {bytes} bytes from offset {offset} on ({records} intact records) were never synced and are not used"
            )?;
        }
        for problem in &self.problems {
            writeln!(f, "{problem}")?;
        }
        match self.problems.len() {
            0 => f.write_str("no damage"),
            1 => f.write_str("1 damage; run `esker repair` to keep what is intact"),
            n => write!(f, "{n} damages; run `esker repair` to keep what is intact"),
        }
    }
}

/// # Check a store
impl Db {
    /// Reads and checks everything that the store needs: every byte that a live table uses, the MANIFEST, and
    /// the log. If the store accepts writes, this first syncs the log, and writes files anew that somebody
    /// has removed but that the store can still read.
    ///
    /// # Errors
    /// `Closed`. `Io` if something could not be read or the log could not be synced. Damage is not an error
    /// here: the report lists it.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// let db = esker::Db::open(dir.path())?;
    /// assert!(db.verify()?.problems.is_empty());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn verify(&self) -> Result<VerifyReport> {
        if self.core().store.health.check_writable().is_ok() {
            background::save_removed_files(self.core())?;
            background::save_removed_log(self.core())?;
        }
        verify(self.core(), |_| true)
    }
}

/// Reads the live tables whose files are `wanted`, the MANIFEST and the log. If the store accepts writes,
/// syncs the log first and reads only the synced part, so that records still being written are not mistaken
/// for damage.
pub(super) fn verify(core: &Core, wanted: impl Fn(u64) -> bool) -> Result<VerifyReport> {
    core.store.health.check_open()?;
    let _still = core.hold_still();
    let mut report = VerifyReport { torn: core.recovery.torn.clone(), ..VerifyReport::default() };
    for keyspace in core.all_keyspaces() {
        // A store that is closed meanwhile keeps the tables of a read state that has readers.
        let _reader = keyspace.read_state();
        for table in keyspace.version().all_tables().filter(|table| wanted(table.file_number())) {
            verify_table(core, table, &mut report)?;
        }
    }
    report.note(core.store.versions.verify())?;
    report.note(core.store.versions.verify_mirror())?;
    report.note(key_file::verify(&*core.store.env, &core.store.dir, core.store.keys()))?;
    report.note(background::check_segments(core))?;
    let log = verify_log(core);
    report.log_records = report.note(log)?.map_or(0, |replay| replay.records);
    Ok(report)
}

fn verify_table(core: &Core, meta: &Arc<FileMeta>, report: &mut VerifyReport) -> Result<()> {
    let slot = core.caches.tables.slot(meta);
    let format = core.formats.by_id(meta.format);
    // Without a checksum, the lack of the format is a problem.
    let mut table = None;
    if format.is_some() || meta.checksum.is_none() {
        let Some(open) = report.note(slot.table())? else { return Ok(()) };
        table = Some(open);
    }
    if report.note(slot.verify())?.is_none() {
        return Ok(());
    }
    // If the format cannot store a property, only the MANIFEST knows it.
    if let Some(table) = table.filter(|_| format.is_some_and(|format| format.capabilities().properties)) {
        let Properties { entries, is_partial, .. } = *table.properties();
        if !is_partial && !meta.clipped && entries != meta.entries {
            let what = format!("it has {entries} entries, but the MANIFEST says {}", meta.entries);
            report.problems.push(Error::corruption(table.path(), 0, what));
        }
    }
    report.tables += 1;
    report.table_bytes += meta.size;
    report.entries += meta.entries;
    Ok(())
}

/// Reads the part of the log that the store needs.
pub(super) fn verify_log(core: &Core) -> Result<wal::Replay> {
    let (env, committer) = (core.store.env.as_ref(), &core.committer);
    // A store that was opened read-only removes no segments.
    let _keep = (!core.read_only).then(|| KeepLog::new(core));
    let (mut known, mut newest) = (core.store.versions.with_state(known_log), u64::MAX);
    if core.store.health.check_writable().is_ok() {
        committer.sync_to_device(committer.log_end().0)?;
        // Records written from here on are not read.
        let end = committer.synced_end();
        (known.end, known.may_grow, newest) = (Some(end), false, end.0);
    }
    let needed = |number: &u64| (known.oldest..=newest).contains(number);
    let segments: Vec<u64> = wal::list(env, &core.store.dir)?.into_iter().filter(needed).collect();
    let mode = Recovery::TolerateTornTail;
    wal::replay(core.store.log_files(), &segments, mode, &known, &mut |_, _, _| Ok(()))
}
