//! Makes the disk fail during an operation, and checks how the store gets over it.

use super::World;
use super::halt::{Check, ok};
use crate::data::{Edit, Key, Write};
use crate::op::{Failure, How, Op, Reopen, Trouble, Waits};
use crate::settings::Workers;
use crate::tally::count;
use esker::testing::Fault;

/// By then, a store has looked for space again.
pub(super) const RETRY_SECONDS: u64 = 60;

impl World {
    /// Runs an operation with its failure, and recovers if the store reports one.
    pub(super) fn attempt(&mut self, op: &Op) -> Check {
        let failure = if let Op::Failing(failure, _) = op { Some(*failure) } else { None };
        let was_sound = self.is_sound();
        let result = self.with_trouble(failure.map(|failure| failure.trouble), |world| world.step(op));
        let result = if was_sound { self.outlast(failure, result) } else { result };
        match result.and_then(|()| self.look()).and_then(|()| self.check_bounds()) {
            Err(halt) if halt.blames_disk && self.has_failed() => {
                ok(format!("after \"{}\"", halt.what), self.survive(failure))?
            }
            Ok(()) if self.env.is_stopped() => self.survive(failure)?,
            result => result?,
        }
        if self.history.is_safe() {
            self.history.restart(&self.state);
        }
        Ok(())
    }

    /// Whether a call to the file system has failed since the store was opened. It may then refuse writes,
    /// and leave files behind.
    pub(super) fn has_failed(&self) -> bool {
        self.env.faults_fired() > 0 || self.lacked_room
    }

    /// Whether the current operation may fail.
    pub(super) fn may_fail(&self) -> bool {
        self.trouble.is_some() || self.has_failed()
    }

    fn with_trouble(&mut self, trouble: Option<Trouble>, work: impl FnOnce(&mut World) -> Check) -> Check {
        if trouble.is_none() {
            return work(self);
        }
        self.trouble = trouble;
        self.arm();
        let calls = self.env.calls();
        let result = work(self);
        // A crash within the work lets the calls count from 0 again.
        count(
            "file system calls under a threat",
            self.env.calls().checked_sub(calls).unwrap_or(self.env.calls()),
        );
        self.trouble = None;
        self.lacked_room |= result.is_err() && matches!(trouble, Some(Trouble::Room(_) | Trouble::Tight(..)));
        self.note_interruptions();
        self.env.clear_faults();
        self.env.set_capacity(None);
        result
    }

    /// After a failure, a FIFO limit may have done only a part of its work.
    pub(super) fn note_interruptions(&mut self) {
        if self.has_failed() {
            for open in self.open.iter_mut().flatten() {
                open.liberties.was_interrupted = open.liberties.evicts;
            }
        }
    }

    /// Plans the current trouble in the environment.
    pub(super) fn arm(&self) {
        match self.trouble {
            Some(Trouble::At(call, fault)) => self.env.fail_at(self.env.calls() + call, fault),
            Some(Trouble::From(call, fault) | Trouble::Shortage(call, fault)) => {
                self.env.fail_from(self.env.calls() + call, fault)
            }
            Some(Trouble::Room(bytes)) => self.env.set_capacity(Some(self.env.used_space() + bytes)),
            Some(Trouble::Tight(percent, call)) => {
                let (_, tables) = self.files_with(".sst");
                self.env.set_capacity(Some(self.env.used_space() + tables * percent / 100));
                self.env.fail_at(self.env.calls() + call, Fault::Stop);
            }
            None => {}
        }
    }

    fn survive(&mut self, failure: Option<Failure>) -> Check {
        count("failed operations", 1);
        if !self.env.is_stopped() && self.db.is_some() {
            self.go_on()?;
        }
        tolerate(self.shut(failure.map_or(Reopen::Drop, |failure| failure.then)))?;
        if let Some((call, mode)) = failure.and_then(|failure| failure.again) {
            let opened = self.with_trouble(Some(Trouble::At(call, Fault::Stop)), World::open_again);
            if !self.env.is_stopped() {
                return opened;
            }
            count("power losses during a recovery", 1);
            tolerate(opened)?;
            self.shut(Reopen::PowerLoss(mode))?;
        }
        self.open_again()
    }

    /// After a failure, reads go on. A write is refused, or is as durable as ever.
    fn go_on(&mut self) -> Check {
        ok("the store that is still open", self.recognize(self.db()?, self.history.visible()))?;
        let Some(keyspace) = self
            .open
            .iter()
            .position(|open| open.as_ref().is_some_and(|open| open.choice.log && !open.is_in_doubt))
        else {
            return Ok(());
        };
        let put = Write(keyspace, Edit::Put(Key(b"after a failure".to_vec()), self.fresh_value(20)));
        let how = How { waits: Some(Waits { synced: true, ..Waits::default() }), ..How::PLAIN };
        if self.env.faults_fired() > self.outlasted_faults || self.store.workers != Workers::Stepped {
            return tolerate(self.write(&[put], how));
        }
        // There was only a shortage, and it is over.
        self.move_clock(RETRY_SECONDS);
        let written = self.settle().and_then(|()| self.write(&[put], how));
        ok("after a shortage", written.map_err(|halt| halt.what))
    }
}

/// Accepts an error that blames the disk.
pub(super) fn tolerate(result: Check) -> Check {
    match result {
        Err(halt) if halt.blames_disk => Ok(()),
        other => other,
    }
}
