//! Saves the writes of a log segment that somebody has removed under the open store. The memtables still have
//! them, so a flush does it.

use super::flush::flush_keyspaces;
use crate::error::{Error, Result};
use crate::fs::filename::FileName;
use crate::manifest::VersionEdit;
use crate::sorted::FlatMap;
use crate::store::Core;
use std::io::ErrorKind::NotFound;

fn is_gone(core: &Core, name: FileName) -> bool {
    core.store.env.file_len(&name.path(&core.store.dir)).is_err_and(|error| error.kind() == NotFound)
}

/// Fails with `MissingFile` if a segment that recovery needs is gone.
pub(crate) fn check_segments(core: &Core) -> Result<()> {
    let log = &core.committer.log;
    let is_needed = |number| number >= core.store.versions.oldest_wal();
    let mut segments =
        log.closed_segments().into_keys().chain(log.written_segment()).chain(log.prepared_segment());
    // The store itself may have removed the file after the first look.
    match segments
        .find(|&number| is_needed(number) && is_gone(core, FileName::Wal(number)) && is_needed(number))
    {
        None => Ok(()),
        Some(number) => {
            let what = "it was removed while the store is open; entries that are in no table yet are lost when \
                        this process ends: copy them elsewhere before that";
            Err(Error::MissingFile {
                path: FileName::Wal(number).path(&core.store.dir),
                what: what.to_owned(),
            })
        }
    }
}

/// Flushes everything if a segment that recovery needs is gone. If the whole store is being removed, makes it
/// read-only instead.
pub(crate) fn save_removed_log(core: &Core) -> Result<()> {
    if !core.settings.stop_if_removed || core.store.health.check_writable().is_err() {
        return Ok(());
    }
    let Err(loss) = check_segments(core) else { return Ok(()) };
    if is_gone(core, FileName::Current) {
        core.committer.fail(&loss);
        return Err(loss);
    }
    core.store
        .events
        .report(&"a segment of the log was removed under the open store, which now saves its writes");
    leave_old_log(core)
}

/// Flushes everything, so that recovery needs none of the present segments.
pub(super) fn leave_old_log(core: &Core) -> Result<()> {
    core.note_failure(core.committer.begin_new_segment())?;
    flush_keyspaces(core, &core.all_keyspaces())?;
    // A flush of nothing makes no edit.
    let oldest = core.committer.oldest_needed_segment(&FlatMap::new()).min(core.store.versions.newest_wal());
    core.log_and_apply(VersionEdit { oldest_wal: Some(oldest), ..VersionEdit::default() }, |_| ())?;
    core.remove_old_segments();
    Ok(())
}
