//! What must hold once the trouble has ended. Readers and checkpoints are gone, but the files of other
//! programs stay.

use super::schedule::Schedule;
use super::{Check, ensure};
use esker_tests::tally::count;
use std::time::Duration;

/// Compactions write at most this many bytes for each that the program has put or deleted.
const AMPLIFICATION: u64 = 32;

/// The most that a store without rows takes: its reserve, its MANIFEST and a short log.
const EMPTY_STORE: u64 = 3 << 20;

/// A real disk gets this many seconds to take a write again. Background work pauses for some after a failure.
const PATIENCE: u64 = 40;

impl Schedule {
    pub(super) fn get_out(&mut self) -> Check {
        self.story += "; the way out";
        let everybody = 0..self.tenants.len();
        everybody.clone().try_for_each(|who| self.let_go(who))?;
        self.disk.pass(60);
        if self.random.one_in(2) {
            self.kill(0)?;
        }
        for who in everybody.clone() {
            self.tenants[who].check_rows()?;
            if self.can_compact(who) && self.random.one_in(2) {
                self.delete_half(who)?;
            }
            self.delete_all(who)?;
        }
        // An empty store has nothing to give.
        if self.disk.simulated.is_some()
            || self.tenants.iter().all(|one| one.user_bytes < self.disk.bytes / 8)
        {
            self.disk.give_back();
        }
        for who in everybody {
            self.take_writes(who)?;
            self.tenants[who].check_rows()?;
            ensure!(self.tenants[who].db().verify()?.is_intact(), "store {who} is damaged");
            self.tenants[who].close()?;
        }
        self.check_cost()
    }

    /// A small store on a roomy disk holds no room for a compaction. FIFO frees nothing for single deletes.
    fn can_compact(&self, who: usize) -> bool {
        let tenant = &self.tenants[who];
        !(tenant.is_fifo() || self.disk.is_roomy && self.was_filled)
            && tenant.live_bytes() > self.disk.bytes / 8
    }

    fn delete_half(&mut self, who: usize) -> Check {
        const STRIPE: usize = 16;
        let by_range = self.random.one_in(3);
        self.story += &format!("; {who}: delete half, by range: {by_range}");
        count("ways out by deleting half", 1);
        let tenant = &mut self.tenants[who];
        let rows = Vec::from_iter(tenant.rows.keys().copied());
        if by_range {
            rows.as_chunks::<STRIPE>()
                .0
                .iter()
                .try_for_each(|rows| tenant.delete_range(rows[0]..rows[STRIPE / 2]))?;
        } else {
            rows.iter().step_by(2).try_for_each(|&row| tenant.delete(&[row]))?;
        }
        if tenant.live_bytes() > self.disk.bytes / 4 {
            self.take_writes(who)?;
        }
        self.rest(who)?;
        let tenant = &self.tenants[who];
        let (bytes, live) = (self.disk.bytes_in(&tenant.dir, ".sst"), tenant.live_bytes());
        ensure!(
            bytes <= live * 3 / 2 + (256 << 10),
            "{live} live bytes take {bytes} at rest: {:?}, and a reserve of {}",
            tenant.db().keyspace_stats()?,
            self.disk.bytes_in(&tenant.dir, "RESERVE")
        );
        tenant.check_rows()
    }

    fn delete_all(&mut self, who: usize) -> Check {
        self.story += &format!("; {who}: delete all");
        let tenant = &mut self.tenants[who];
        tenant.db().delete_range(..)?;
        tenant.forget(&Vec::from_iter(tenant.rows.keys().copied()));
        if tenant.is_fifo() || self.random.one_in(2) {
            tenant.db().compact(..)?;
        }
        self.rest(who)?;
        let tenant = &mut self.tenants[who];
        tenant.close()?;
        let bytes = self.disk.bytes_in(&tenant.dir, "");
        ensure!(bytes <= EMPTY_STORE, "it takes {bytes} bytes without a row");
        tenant.open(&self.disk)
    }

    fn rest(&self, who: usize) -> Check {
        self.disk.pass(60);
        let has_ended = self.tenants[who].db().wait_for_compaction(Duration::from_secs(120))?;
        ensure!(has_ended, "it does not come to rest");
        Ok(())
    }

    fn take_writes(&mut self, who: usize) -> Check {
        self.story += &format!("; {who}: put");
        self.disk.pass(2);
        let tenant = &mut self.tenants[who];
        for _ in 0..PATIENCE {
            if self.disk.simulated.is_some() || tenant.put(0).is_ok() {
                break;
            }
            std::thread::sleep(Duration::from_secs(1));
        }
        Ok((0..self.disk.bytes / 64 / tenant.row_bytes()).try_for_each(|row| tenant.put(row))?)
    }

    fn check_cost(&self) -> Check {
        let user: u64 = self.tenants.iter().map(|tenant| tenant.user_bytes).sum();
        let written: u64 = self.tenants.iter().map(|tenant| tenant.compacted()).sum();
        count("MiB of users", user >> 20);
        count("MiB of compactions", written >> 20);
        ensure!(
            written <= AMPLIFICATION * user + self.asked_bytes,
            "compactions write {written} bytes for {user}"
        );
        Ok(())
    }
}
