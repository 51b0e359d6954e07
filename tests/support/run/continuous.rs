//! A continuous backup to a bucket. Each moment that was waited for must come back as it was, whatever the
//! store has done since.

use super::World;
use super::copies::Original;
use super::halt::{Check, ensure, ok};
use crate::bucket::SimBucket;
use crate::op::Variant;
use crate::settings::Workers;
use crate::tally::{call, count, set};
use esker::Db;
use esker::tools::{BackupPlace, Backups, ContinuousBackup, ContinuousOptions, Until};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const FOR_EVER: Duration = Duration::MAX;

pub(super) struct Continuous {
    backup: ContinuousBackup,
    place: BackupPlace,
    /// By their last writes.
    moments: BTreeMap<u64, Original>,
    /// The writes after which options may have changed before anybody waited for the backup. It may then
    /// lack the state with the limits of that write, and must refuse to restore it with narrower ones.
    tuned_at_once: BTreeSet<u64>,
}

impl World {
    fn begin_continuous(&self, variant: Variant) -> Check<Continuous> {
        let place = call!(BackupPlace::bucket(Arc::new(SimBucket::new(&self.env, 0))));
        let options = set!(
            ContinuousOptions,
            ContinuousOptions::new(),
            interval(FOR_EVER),
            keep_for(FOR_EVER),
            generation_interval(if variant & 8 == 0 { FOR_EVER } else { Duration::from_secs(1) }),
            max_kept_bytes(if variant & 48 == 0 { 0 } else { u64::MAX })
        );
        let backup = call!(Db::back_up_continuously(self.db()?, place.clone(), options))?;
        Ok(Continuous { backup, place, moments: BTreeMap::new(), tuned_at_once: BTreeSet::new() })
    }

    /// Waits for the backup, which begins now unless it runs. Restores this moment or an earlier one.
    pub(super) fn ship(&mut self, variant: Variant) -> Check {
        // Its thread would outlive the store by a moment. `buckets` and `threads` have threads.
        if self.store.workers != Workers::Stepped {
            return Ok(());
        }
        let mut continuous =
            self.held.continuous.take().map_or_else(|| self.begin_continuous(variant), Ok)?;
        ok("wait for the backup", call!(ContinuousBackup::wait(&continuous.backup, FOR_EVER)))?;
        let (now, stats) = (self.db()?.seqno(), self.db()?.stats().backup.unwrap_or_default());
        ensure!(
            stats.seqno >= Some(now) && stats.lag.is_zero(),
            "after a wait for the write {now}: {stats:?}"
        );
        let is_new = continuous.moments.insert(now, self.original(self.state.clone())).is_none();
        if is_new && self.tuned_after == now {
            continuous.tuned_at_once.insert(now);
        }
        let chosen = continuous
            .moments
            .iter()
            .rev()
            .nth(usize::from(variant % 2) * usize::from(variant) % continuous.moments.len());
        if let Some((&seqno, original)) = chosen {
            let until = if seqno == now { Until::End } else { Until::Seqno(seqno) };
            // No failure of the store's disk excuses an error on the spare one.
            match self.restore_moment(&continuous.place, until, original) {
                Err(halt)
                    if halt.what.contains("was narrowed") && continuous.tuned_at_once.contains(&seqno) =>
                {
                    count("restores that a later limit has stopped", 1);
                }
                restored => restored.map_err(|halt| halt.what)?,
            }
        }
        if variant % 16 == 7 {
            return ok("finish the backup", call!(ContinuousBackup::finish(continuous.backup, FOR_EVER)));
        }
        self.held.continuous = Some(continuous);
        Ok(())
    }

    fn restore_moment(&self, place: &BackupPlace, until: Until, original: &Original) -> Check {
        let env = self.spare_disk();
        let backups = Backups::open_in(Arc::new(env.clone()), place.clone())?;
        let restored = ok(
            "restore",
            call!(Backups::restore_until(&backups, None, until, self.store.builder(&env), "moment")),
        )?;
        count("restores from an archive", u64::from(restored.seqno > restored.generation.seqno));
        ok(format!("the store at {until:?}"), self.compare(&env, "moment", original, true))
    }
}
