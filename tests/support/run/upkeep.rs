//! Flushes, compactions, syncs, and the passing of time.

use super::World;
use super::bounds::table_bytes;
use super::halt::{Check, ensure, ok, wrong};
use crate::data::{Edit, Span, Write};
use crate::held::Moment;
use crate::history::{Entry, Path};
use crate::op::Variant;
use crate::settings::{Hook, Workers};
use crate::tally::call;
use esker::{Db, Durability, Keyspace};
use std::time::Duration;

/// After this many steps, background work must be done.
const MANY_STEPS: usize = 5000;

impl World {
    pub(super) fn flush(&mut self, which: Option<usize>) -> Check {
        let Some(keyspace) = which else {
            let mut handles = (0..self.open.len()).filter_map(|keyspace| self.handle(keyspace));
            handles.try_for_each(|handle| self.pay_for_flush(handle))?;
            ok("flush", call!(Db::flush(self.db()?)))?;
            self.history.all_flushed();
            return Ok(());
        };
        let Some(handle) = self.handle(keyspace) else { return Ok(()) };
        self.pay_for_flush(handle)?;
        ok("flush", call!(Keyspace::flush(handle)))?;
        self.history.flushed(keyspace);
        Ok(())
    }

    pub(super) fn compact(&mut self, keyspace: usize, span: &Span) -> Check {
        let Some(handle) = self.handle(keyspace) else { return Ok(()) };
        self.pay_for_request();
        if self.store.switches & 1 == 0 {
            if self.store.switches & 2 == 2 {
                let mut is_first = true;
                ok(
                    "compact",
                    call!(Keyspace::compact_while(handle, span.bounds(), || std::mem::take(&mut is_first))),
                )?;
            }
            ok("compact", call!(Keyspace::compact(handle, span.bounds())))?;
        } else {
            let mut told = Vec::new();
            ok(
                "compact",
                call!(Keyspace::compact_with_progress(handle, span.bounds(), |done, all| told
                    .push((done, all)))),
            )?;
            ensure!(
                told.is_sorted() && told.last().is_some_and(|(done, all)| done == all),
                "the progress of a compaction is {told:?}"
            );
        }
        self.history.flushed(keyspace);
        self.look()?;
        if *span == Span::ALL {
            self.check_compacted(keyspace)?;
        }
        Ok(())
    }

    pub(super) fn compact_all(&mut self) -> Check {
        self.pay_for_request();
        ok("compact_all", call!(Db::compact_all(self.db()?)))?;
        self.history.all_flushed();
        self.look()?;
        (0..self.open.len()).try_for_each(|keyspace| self.check_compacted(keyspace))
    }

    pub(super) fn drop_tables(&mut self, keyspace: usize, span: &Span) -> Check {
        let (Some(handle), Some(open)) = (self.handle(keyspace).cloned(), &mut self.open[keyspace]) else {
            return Ok(());
        };
        if open.choice.hook == Hook::Fold {
            // The model cannot tell which of the carried values would be left.
            return Ok(());
        }
        let shrank = std::mem::replace(&mut open.shrinks, true);
        let (before, path) = (self.before_commit()?, Path::DropTables);
        let at = Moment { order: self.next_number().into(), now: self.state.now };
        let bytes = table_bytes(&handle)?;
        let dropped = call!(Keyspace::drop_tables(&handle, span.bounds()));
        self.history.entries.push(Entry {
            at,
            writes: vec![Write(keyspace, Edit::DeleteRange(span.clone()))],
            path,
            seqno: before.seqno,
            has_failed: dropped.is_err(),
        });
        ok("drop_tables", dropped)?;
        let has_shrunk = self.store.workers == Workers::Stepped && table_bytes(&handle)? < bytes;
        if !has_shrunk && self.db()?.seqno() == before.seqno {
            // A call that drops nothing promises nothing.
            self.history.entries.pop();
            self.open[keyspace].iter_mut().for_each(|open| open.shrinks = shrank);
            return Ok(());
        }
        self.history.last = at.order;
        self.history.synced();
        ok("after drop_tables", self.look_at(keyspace, Some(span)))?;
        self.record(before, path)
    }

    pub(super) fn pause(&self, keyspace: usize, yes: bool, variant: Variant) -> Check {
        let Some(handle) = self.handle(keyspace) else { return Ok(()) };
        Ok(match (variant % 3, yes) {
            (0, true) => call!(Db::pause_compaction(self.db()?)),
            (0, false) => call!(Db::resume_compaction(self.db()?)),
            (1, true) => call!(Keyspace::pause_compaction(handle)),
            (1, false) => call!(Keyspace::resume_compaction(handle)),
            _ => call!(Keyspace::set_compaction_paused(handle, yes)),
        }?)
    }

    pub(super) fn purge(&self, keyspace: usize) -> Check {
        if let Some(handle) = self.handle(keyspace) {
            call!(Keyspace::purge_expired_keys(handle));
        }
        Ok(())
    }

    pub(super) fn keep_files(&mut self) -> Check {
        if self.held.files.take().is_none() {
            self.held.files = Some(call!(Db::keep_files(self.db()?)));
        }
        call!(Db::remove_unused_tables(self.db()?));
        Ok(())
    }

    pub(super) fn sync(&mut self, variant: Variant) -> Check {
        match variant % 4 {
            0 => {
                ok("sync", call!(Db::sync(self.db()?)))?;
                self.all_done("the store was synced")?;
            }
            1 => ok("barrier", call!(Db::barrier(self.db()?, Durability::Synced))?.wait())?,
            2 => {
                ok("sync_log", call!(Db::sync_log(self.db()?)))?;
                self.history.log_synced_up_to(self.history.last);
                return Ok(());
            }
            _ => {
                ok("barrier", self.db()?.barrier(Durability::Buffered)?.wait())?;
                self.history.written_up_to(self.history.last);
                self.history.unlogged_flushed();
                return Ok(());
            }
        }
        self.history.synced();
        Ok(())
    }

    pub(super) fn steps(&mut self, count: usize) -> Check {
        ok("keep_step", call!(Db::keep_step(self.db()?, 100)))?;
        for _ in 0..count {
            ok("step_background", call!(Db::step_background(self.db()?)))?;
        }
        if count.is_multiple_of(3) {
            self.scrub()?;
        }
        self.poll_commits()
    }

    /// A whole pass must take no table for damaged, whatever has made it.
    fn scrub(&mut self) -> Check {
        if self.may_fail() || self.store.workers != Workers::Stepped {
            return Ok(());
        }
        ok("set_scrubbing", call!(Db::set_scrubbing(self.db()?, None, Duration::ZERO)))?;
        ok("scrub_now", call!(Db::scrub_now(self.db()?)))?;
        self.settle()?;
        let stats = call!(Db::scrub_stats(self.db()?));
        ensure!(!stats.is_requested && stats.mended_files == 0, "scrubbing ends with {stats:?}");
        ensure!(self.db()?.stats().unreadable_tables == 0, "scrubbing takes an intact table for damaged");
        Ok(())
    }

    /// Runs the background work that is due.
    pub(super) fn settle(&mut self) -> Check {
        for _ in 0..MANY_STEPS {
            if !ok("step_background", self.db()?.step_background())? {
                if self.store.workers == Workers::Stepped && !self.may_fail() {
                    self.history.log_synced_up_to(self.history.overdue);
                }
                return Ok(());
            }
        }
        wrong!("background work does not come to an end")
    }

    /// Runs all background work, and checks the store at rest.
    pub(super) fn rest(&mut self) -> Check {
        self.settle()?;
        // After a full disk, work waits for a clock that only the case moves.
        if self.may_fail() {
            return Ok(());
        }
        let has_ended = call!(Db::wait_for_compaction(self.db()?, Duration::from_secs(600)))?;
        ensure!(has_ended, "compactions do not come to an end");
        self.look()?;
        if self.store.workers == Workers::Stepped {
            self.all_done("there is no background work left")?;
        }
        self.replayed_bytes = 0;
        self.check_at_rest()
    }

    pub(super) fn advance(&mut self, seconds: u64) -> Check {
        self.move_clock(seconds);
        self.look()
    }

    pub(super) fn move_clock(&mut self, seconds: u64) {
        self.env.advance(Duration::from_secs(seconds));
        if seconds > 0 {
            self.history.overdue = self.history.last;
        }
        self.state.advance_to(self.state.now + seconds);
        self.open.iter_mut().flatten().for_each(|open| open.note_time(self.state.now));
        self.seen = None;
    }
}
