//! The last step of an opening, which makes a recovered store writable.
//!
//! After a clean close, the store goes on in its MANIFEST and in its last segment, and writes nothing.
//! Otherwise it removes the files that are not needed, because they may have filled the disk. It then cuts
//! the torn tail, writes a new MANIFEST, and begins a new segment.

use super::descent::Descent;
use super::recovery::Recovered;
use super::settings::Settings;
use super::store_id;
use crate::error::{Error, Result};
use crate::fs::filename::FileName;
use crate::key_file;
use crate::manifest::{LoadReport, VersionEdit, VersionSet};
use crate::record::segment_features;
use crate::retention::Retention;
use crate::space::{Disk, MIN_FLOOR};
use crate::wal::{self, Replay, Segment};
use std::path::Path;

/// What an opening has found.
#[derive(Clone, Copy)]
pub(super) struct Found<'a> {
    pub(super) settings: &'a Settings,
    pub(super) dir: &'a Path,
    pub(super) set: &'a VersionSet,
    pub(super) replay: &'a Replay,
    pub(super) recovered: &'a Recovered,
}

impl Found<'_> {
    /// Returns the segment for the next writes, and the number of files that were not needed.
    pub(super) fn make_writable(
        self,
        loaded: Option<LoadReport>,
        retention: &mut Retention,
        disk: &Disk,
        is_lock_new: bool,
    ) -> Result<(Segment, usize)> {
        let Found { settings, dir, set, recovered, .. } = self;
        refuse_unknown_features(dir, self.replay)?;
        disk.open(settings.shared_floors());
        let may_go_on =
            !is_lock_new && !retention.keeps_changes() && (disk.has_floor() || !settings.reserve_space);
        let mut removed_files = 0;
        let segment = match loaded.as_ref().filter(|_| may_go_on).and_then(|loaded| self.go_on(loaded)) {
            Some(segment) => {
                hold_floor(settings, disk);
                self.begin_epoch(retention, segment.number())?;
                segment
            }
            None => {
                let mut debris = loaded.map(|loaded| loaded.debris).unwrap_or_default();
                debris.retain(|name| !retention.needs(*name));
                removed_files = debris.len();
                let left = set.remove_debris_early(debris)?;
                hold_floor(settings, disk);
                let segment = self.begin_new_files(retention).map_err(explain_full_disk)?;
                set.remove_debris(&left)?;
                segment
            }
        };
        let repaired = set.with_state(|state| state.repaired);
        Descent::note_opening(&*settings.env, dir, recovered.last_seqno, repaired)
            .map_err(explain_full_disk)?;
        if settings.shared_memory().is_some() {
            set.close_between_edits();
        }
        Ok((segment, removed_files))
    }

    /// Reopens the MANIFEST and the last segment, if the log is as a clean close has left it, and the opening
    /// has nothing to record.
    fn go_on(self, loaded: &LoadReport) -> Option<Segment> {
        let Found { settings, dir, set, replay, recovered } = self;
        let closed = set.with_state(|state| state.closed_wal).filter(|closed| closed.may_grow)?;
        let end = (closed.segment, closed.len);
        let is_as_left = replay.last == Some(end)
            && closed.segment == set.newest_wal()
            && replay.torn.is_empty()
            && replay.unsettled.is_empty()
            && replay.unborn.is_empty();
        if !is_as_left || recovered.has_new_records || self.follows_lost_writes() || set.keys.is_encrypted() {
            return None;
        }
        Segment::reopen(&*settings.env, dir, end, settings.log_io()).filter(|_| set.go_on(loaded))
    }

    /// Whether a crash has taken the last writes before a change of a lifetime. Their numbers are used again.
    fn follows_lost_writes(self) -> bool {
        self.set.with_state(|state| state.lifetimes_changed_after > self.recovered.last_seqno)
    }

    fn begin_epoch(self, retention: &mut Retention, segment: u64) -> Result<()> {
        retention.start_writing(
            &*self.settings.env,
            self.dir,
            &self.set.keys,
            segment,
            store_id::random() as u64,
        )
    }

    /// Truncates the torn tail, writes a new MANIFEST and begins a new segment.
    fn begin_new_files(self, retention: &mut Retention) -> Result<Segment> {
        let Found { settings, dir, set, replay, recovered } = self;
        let env = settings.env.as_ref();
        let keys = &set.keys;
        key_file::save(env, dir, keys)?;
        wal::settle(wal::LogFiles { env, dir, keys }, replay)?;
        if recovered.has_new_lifetimes || self.follows_lost_writes() {
            set.change_lifetimes_after(recovered.last_seqno);
        }
        set.start_writing()?;
        let number = set.new_file_number();
        let features = segment_features(retention.keeps_changes());
        // A subscription keeps every segment. Empty ones would add up with each opening, also on a full disk.
        let (passed, last) =
            if retention.keeps_changes() { replay.empty_end() } else { (Vec::new(), replay.last) };
        let previous = last.unwrap_or((0, 0));
        let segment = Segment::create_with(env, dir, number, previous, settings.log_io(), features, keys)?;
        // The epoch comes before the edit, so that a reader in another process has it if it has the segment.
        self.begin_epoch(retention, number)?;
        // Records the oldest needed segment, so that its loss is noticed. Otherwise the first segment of a
        // store that was never flushed could disappear unnoticed. Older segments only have entries that are
        // in tables, and may be removed.
        let oldest = recovered.first_segment().unwrap_or(number);
        let edit =
            VersionEdit { oldest_wal: Some(oldest), newest_wal: Some(number), ..VersionEdit::default() };
        set.log_and_apply(edit, |_| ())?;
        wal::remove_empty(env, dir, &passed)?;
        Ok(segment)
    }
}

fn explain_full_disk(error: Error) -> Error {
    if !error.is_out_of_space() {
        return error;
    }
    error.with_remark(format!(
        "; the store has neither a reserve nor obsolete files, so it opens only for reading until about {} KiB \
         are free",
        MIN_FLOOR >> 10
    ))
}

fn refuse_unknown_features(dir: &Path, replay: &Replay) -> Result<()> {
    if let Some(number) = replay.read_only {
        let what = "it uses a feature that this version cannot write beside; open the store read-only, or with a newer Esker";
        return Err(Error::Unsupported { path: FileName::Wal(number).path(dir), what: what.to_owned() });
    }
    Ok(())
}

/// Creates the reserve before the opening syncs the directory, so that it outlasts a power loss. Empties one
/// that is not wanted.
fn hold_floor(settings: &Settings, disk: &Disk) {
    if settings.reserve_space { disk.hold_floor() } else { disk.hold_nothing() }
}
