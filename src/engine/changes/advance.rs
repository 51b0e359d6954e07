//! Moves the [`Frontier`] up to which a feed may read. A store reuses the sequence numbers of lost writes, so
//! this file also decides when a number can no longer be reused.

use crate::error::Result;
use crate::manifest::VersionEdit;
use crate::options::Durability;
use crate::retention::Frontier;
use crate::store::Core;
use crate::wal::LogPlace;
use esker_table::SeqNo;

/// Writes or syncs the log as `durability` asks, and returns the frontier after the last write. If the store
/// accepts no writes, returns the frontier that the log has already reached. Fails if that frontier is not
/// beyond `known`.
///
/// # Errors
/// `Io`, `ReadOnly`, `Closed`.
pub(super) fn advance(core: &Core, durability: Durability, known: LogPlace) -> Result<Frontier> {
    if core.read_only {
        let retention = core.retention.lock();
        return Ok(if durability == Durability::Synced {
            retention.recovered_durably
        } else {
            retention.recovered
        });
    }
    let committer = &core.committer;
    let (lsn, end, seqno, logged) = committer.log_end_and_seqnos();
    let durability = committer.needed_to_show(seqno, durability);
    let persisted = match durability {
        Durability::Synced => committer.sync_to_device(lsn),
        Durability::Buffered => committer.write_to_os(lsn),
    };
    let frontier = match (persisted, durability) {
        (Ok(()), _) => Frontier { end, seqno, logged },
        (Err(error), durability) => {
            let written = committer.written_end().filter(|_| durability == Durability::Buffered);
            let reached = written.unwrap_or_else(|| committer.synced_end()).min(end);
            if reached <= known {
                return Err(error);
            }
            Frontier::at(reached)
        }
    };
    committer.wait_visible(seqno);
    Ok(frontier)
}

/// Ensures that the store never uses the sequence numbers up to `seqno` again. The log must be synced up to
/// their writes. Recovery learns the numbers of logged writes from the log, so this is needed only if the
/// last write may have no record.
pub(super) fn reserve_numbers(core: &Core, seqno: SeqNo) -> Result<()> {
    if core.read_only || core.store.versions.with_state(|state| state.last_seqno) >= seqno {
        return Ok(());
    }
    core.store.health.check_writable()?;
    core.log_and_apply(VersionEdit { last_seqno: Some(seqno), ..VersionEdit::default() }, |_| ())
}
