//! [`Schedule`]: what happens to the stores, and the bounds on what each step may cost.

use super::disk::Disk;
use super::tenant::{LIFE, Tenant, fits};
use super::{Check, ensure};
use esker::env::Env;
use esker::layers::random::Random;
use esker::options::CompactionStrategy;
use esker::testing::{CrashMode, Fault};
use esker_tests::tally::count;
use std::sync::atomic::Ordering::Relaxed;

type Step = fn(&mut Schedule, usize) -> Check;

/// The steps, each with its weight.
const STEPS: &[(usize, &str, Step)] = &[
    (5, "load", Schedule::load),
    (2, "overwrite", Schedule::overwrite),
    (4, "delete keys", Schedule::delete_keys),
    (1, "delete a range", Schedule::delete_range),
    (3, "hold", Schedule::hold),
    (2, "checkpoint", Schedule::checkpoint),
    (1, "let go", Schedule::let_go),
    (2, "others fill the disk", Schedule::fill_disk),
    (3, "nibble", Schedule::nibble),
    (2, "put too much", Schedule::put_too_much),
    (2, "run briefly", Schedule::run_briefly),
    (1, "flush often", Schedule::flush_often),
    (1, "compact", Schedule::compact),
    (1, "expire", Schedule::expire),
    (3, "kill", Schedule::kill),
];

/// How often a step repeats a small thing.
const ROUNDS: u64 = 40;

/// One compaction of everything writes at most this many times the tables, if it runs in slices.
pub(super) const SLICED: u64 = 5;

pub(super) struct Schedule {
    pub(super) disk: Disk,
    pub(super) random: Random,
    pub(super) tenants: Vec<Tenant>,
    /// Whether another program has filled the disk.
    pub(super) was_filled: bool,
    /// What the compactions may write that the program has asked for.
    pub(super) asked_bytes: u64,
    pub(super) story: String,
}

impl Schedule {
    pub(super) fn new(disk: Disk, mut random: Random) -> Schedule {
        let dirs = (0..random.pick(&[1, 1, 2, 3])).map(|number| disk.root.join(format!("store{number}")));
        let tenants = Vec::from_iter(dirs.map(|dir| Tenant::draw(dir, &disk, &mut random)));
        let story =
            format!("{}; {:?}", disk.description, Vec::from_iter(tenants.iter().map(|one| one.shape)));
        Schedule { disk, random, tenants, was_filled: false, asked_bytes: 0, story }
    }

    pub(super) fn open_all(&mut self) -> Check {
        self.tenants.iter_mut().try_for_each(|tenant| tenant.open(&self.disk))
    }

    pub(super) fn run(&mut self) -> Check {
        self.open_all()?;
        self.load(0)?;
        (0..4 + self.random.below(10)).try_for_each(|_| self.step())
    }

    pub(super) fn step(&mut self) -> Check {
        let steps = Vec::from_iter(STEPS.iter().flat_map(|step| std::iter::repeat_n(step, step.0)));
        let ((_, name, step), who) = (self.random.pick(&steps), self.random.index(self.tenants.len()));
        self.story += &format!("; {who}: {name}");
        step(self, who)?;
        let read_only = self.tenants.iter().find_map(|tenant| tenant.db().stats().read_only);
        ensure!(read_only.is_none(), "a store has become read-only: {read_only:?}");
        if self.random.one_in(2) { self.settle(who, 10) } else { Ok(()) }
    }

    fn settle(&self, who: usize, seconds: u64) -> Check {
        self.tenants[who].settle()?;
        self.disk.pass(seconds);
        self.tenants[who].settle()
    }

    /// So many rows would fill the disk.
    fn most_rows(&self, who: usize) -> u64 {
        self.disk.bytes / self.tenants[who].row_bytes()
    }

    fn any_row(&mut self, who: usize) -> u64 {
        self.random.below(self.most_rows(who))
    }

    fn table_bytes(&self, who: usize) -> u64 {
        self.disk.bytes_in(&self.tenants[who].dir, ".sst")
    }

    fn has_room(&self) -> bool {
        self.disk.is_roomy && !self.was_filled
    }

    /// Puts rows until one is refused.
    fn put_all(&mut self, who: usize, rows: impl IntoIterator<Item = u64>) -> Check {
        let put = rows.into_iter().try_for_each(|row| self.tenants[who].put(row));
        let Err(refusal) = put else { return Ok(()) };
        let is_kept = |one: &Tenant| {
            one.is_fifo()
                || !one.readers.is_empty()
                || self.disk.env().read_dir(&one.checkpoint_dir()).is_ok()
        };
        // The dead space of a neighbour is not the store's to free, and a real disk may report a removal
        // late.
        let tenant = &self.tenants[who];
        let is_alone = self.tenants.len() == 1 && !self.was_filled && self.disk.simulated.is_some();
        ensure!(
            !is_alone || is_kept(tenant) || tenant.live_bytes() > self.disk.bytes / 2,
            "a put is refused beside {} live bytes: {refusal}",
            tenant.live_bytes()
        );
        fits::<()>(Err(refusal)).map(drop)
    }

    pub(super) fn load(&mut self, who: usize) -> Check {
        const PRIME: u64 = 1_000_003;
        let (most, stride) = (self.most_rows(who), self.random.pick(&[1, PRIME]));
        let rows = (0..most)
            .map(|index| index * stride % most)
            .filter(|row| !self.tenants[who].rows.contains_key(row));
        let rows = Vec::from_iter(rows.take(most as usize / self.random.pick(&[1, 1, 1, 2, 3, 20])));
        self.put_all(who, rows)
    }

    fn overwrite(&mut self, who: usize) -> Check {
        let live = Vec::from_iter(self.tenants[who].rows.keys().copied());
        let count = live.len() * self.random.pick(&[1, 10, 30]) / 10;
        let rows = Vec::from_iter((0..count).map(|_| self.random.pick(&live)));
        self.put_all(who, rows)
    }

    /// Some of the keys do not exist.
    fn delete_keys(&mut self, who: usize) -> Check {
        let rows = Vec::from_iter((0..self.most_rows(who)).step_by(self.random.pick(&[1, 2, 2, 7])));
        let mut batches = rows.chunks(self.random.pick(&[1, 1, 100, usize::MAX]));
        fits(batches.try_for_each(|batch| self.tenants[who].delete(batch))).map(drop)
    }

    fn delete_range(&mut self, who: usize) -> Check {
        let (start, len) = (self.any_row(who), self.any_row(who));
        fits(self.tenants[who].delete_range(start..start + len)).map(drop)
    }

    fn hold(&mut self, who: usize) -> Check {
        let tenant = &mut self.tenants[who];
        match self.random.below(5) {
            0 => tenant.readers.push(Box::new(tenant.db().keep_files())),
            1 | 2 => tenant.readers.push(Box::new(tenant.db().snapshot())),
            _ => tenant.readers.push(Box::new(tenant.db().cursor()?)),
        }
        Ok(())
    }

    fn checkpoint(&mut self, who: usize) -> Check {
        let tenant = &self.tenants[who];
        let _ = self.disk.env().remove_dir_all(&tenant.checkpoint_dir());
        fits(tenant.db().checkpoint(tenant.checkpoint_dir())).map(drop)
    }

    pub(super) fn let_go(&mut self, who: usize) -> Check {
        let tenant = &mut self.tenants[who];
        tenant.readers.clear();
        for dir in [tenant.checkpoint_dir(), tenant.dir.with_extension("checkpoint.tmp")] {
            let _ = self.disk.env().remove_dir_all(&dir);
        }
        self.disk.pass(2);
        Ok(self.disk.env().sync_dir(&self.disk.root)?)
    }

    pub(super) fn fill_disk(&mut self, _: usize) -> Check {
        self.was_filled = true;
        self.disk.fill();
        Ok(())
    }

    /// Deletes a few rows and tries a put, again and again. That may tip the store into one compaction, but
    /// not into many.
    fn nibble(&mut self, who: usize) -> Check {
        self.settle(who, 60)?;
        let (before, tables) = (self.tenants[who].compacted(), self.table_bytes(who));
        let (by_range, flushes) = (self.random.one_in(2), self.has_room());
        for _ in 0..ROUNDS {
            let [first, second, new] = [(); 3].map(|()| self.any_row(who));
            let tenant = &mut self.tenants[who];
            for row in [first, second] {
                fits(if by_range { tenant.delete_range(row..row + 1) } else { tenant.delete(&[row]) })?;
            }
            fits(tenant.put(new))?;
            if flushes {
                tenant.db().flush()?;
                self.settle(who, 1)?;
            }
        }
        let tenant = &self.tenants[who];
        // L0 is always compacted with a keyspace that fits into one table.
        let is_one_table = matches!(tenant.shape.strategy, CompactionStrategy::Leveled { table_bytes, .. } if tables < table_bytes);
        let whole = if flushes { if is_one_table { ROUNDS / 2 } else { 2 } } else { SLICED };
        let (written, most) = (
            tenant.compacted() - before,
            whole * self.table_bytes(who).max(tables) + 100 * ROUNDS * tenant.row_bytes(),
        );
        ensure!(
            written <= most,
            "{ROUNDS} small changes (by range: {by_range}) of {tables} bytes rewrite {written}"
        );
        self.asked_bytes += written;
        Ok(())
    }

    /// A refusal takes no space.
    fn put_too_much(&mut self, who: usize) -> Check {
        let Some(env) = self.disk.simulated.clone().filter(|_| !self.disk.is_roomy) else { return Ok(()) };
        let rows = [(); 5].map(|()| self.any_row(who));
        self.put_all(who, rows)?;
        let (before, db) = (env.used_space(), self.tenants[who].db());
        ensure!(
            !fits(db.put("long", vec![0; self.disk.bytes as usize]))?,
            "a value as large as the disk fits"
        );
        let taken = env.used_space().saturating_sub(before);
        ensure!(taken <= self.disk.bytes / 8 || self.disk.has_threads(), "a refused put takes {taken} bytes");
        Ok(())
    }

    fn run_briefly(&mut self, who: usize) -> Check {
        let count = self.most_rows(who) / self.random.pick(&[12, 1000]);
        let must_compact = self.has_room() && self.disk.has_threads() && !self.tenants[who].is_fifo();
        self.tenants[who].compacts_slowly.store(must_compact, Relaxed);
        let mut runs = Vec::new();
        for _ in 0..ROUNDS {
            self.tenants[who].close()?;
            self.tenants[who].open(&self.disk)?;
            runs.push(self.tenants[who].db().keyspace_stats()?.levels.first().map_or(0, |level| level.runs));
            let rows = Vec::from_iter((0..count).map(|_| self.any_row(who)));
            self.put_all(who, rows)?;
        }
        self.tenants[who].compacts_slowly.store(false, Relaxed);
        // The first runs may inherit a load's backlog.
        ensure!(
            !must_compact || runs[4..].iter().all(|&runs| runs <= 11),
            "brief runs leave {runs:?} runs in L0"
        );
        Ok(())
    }

    fn flush_often(&mut self, who: usize) -> Check {
        let tables = |tenant: &Tenant| -> Check<u64> {
            Ok(tenant.db().keyspace_stats()?.levels.iter().map(|level| level.tables).sum())
        };
        self.compact(who)?;
        let (most, tenant) = (self.most_rows(who), &mut self.tenants[who]);
        let (before, first) =
            (tables(tenant)?, tenant.rows.keys().next_back().map_or(0, |last| last + 1).max(most));
        fits(
            (first..first + 2 * ROUNDS)
                .try_for_each(|row| tenant.put(row).and_then(|()| tenant.db().flush())),
        )?;
        self.compact(who)?;
        let after = tables(&self.tenants[who])?;
        ensure!(
            after <= before + ROUNDS || !self.has_room(),
            "a compaction leaves {after} tables, not about {before}"
        );
        Ok(())
    }

    fn compact(&mut self, who: usize) -> Check {
        self.asked_bytes += SLICED * self.table_bytes(who);
        fits(self.tenants[who].db().compact(..)).map(drop)
    }

    fn expire(&mut self, _: usize) -> Check {
        if self.disk.simulated.is_none() {
            return Ok(());
        }
        self.disk.pass(LIFE.as_secs() * 5 / 4);
        for tenant in &mut self.tenants {
            let Some(every) = tenant.shape.expiring else { continue };
            tenant
                .forget(&Vec::from_iter(tenant.rows.keys().copied().filter(|row| row.is_multiple_of(every))));
        }
        Ok(())
    }

    /// Ends the process or the power, often within a compaction. On a real disk, another process does the
    /// killing.
    pub(super) fn kill(&mut self, who: usize) -> Check {
        let Some(env) = self.disk.simulated.clone() else { return Ok(()) };
        count("kills", 1);
        let loses_power = self.random.one_in(3);
        if loses_power {
            self.tenants.iter().try_for_each(|tenant| tenant.db().sync())?;
        }
        env.fail_from(env.calls() + self.random.below(2) * self.random.below(400), Fault::Stop);
        let _ = self.compact(who);
        let crash = CrashMode::Subset(self.random.next_u64());
        let after = if loses_power { env.power_loss(crash) } else { env.kill() };
        // Removed files may be back, although their space was used again. No real disk holds more than its
        // size.
        if loses_power && after.free_space(&self.disk.root) == Some(0) {
            after.set_capacity(Some(after.used_space()));
        }
        self.disk.simulated = Some(after);
        env.fail_from(0, Fault::Stop);
        self.tenants.iter_mut().for_each(|tenant| drop(tenant.close()));
        if self.random.one_in(4) {
            self.story += " and fill";
            self.fill_disk(who)?;
        }
        self.open_all()
    }
}
