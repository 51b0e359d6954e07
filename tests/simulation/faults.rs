//! The faults, and how each of them ends.

use crate::checkers::endings::phase;
use crate::history::{Loss, Lost, MachineId};
use crate::machine::Machine;
use crate::plan::{FaultKind, Focus};
use crate::world::{ScheduledEvent, World};
use esker::testing::Fault;
use esker_cluster::{Address, Event, Protection};
use std::time::Duration;

/// How many calls in a row fail during a short disk failure.
pub(crate) const DISK_ERRORS: u64 = 4;

/// The interval at which an operator asks whether the next disk may be replaced. The shorter one applies if
/// [`Protection::WholeBeforeNext`] is off, so that the next disk is replaced before the rebuild is done.
const LOOK_EVERY: Duration = Duration::from_millis(50);
const LOOK_CLOSELY: Duration = Duration::from_millis(3);

/// The bytes a second of a slow link.
const SLOW_RATES: [u32; 4] = [1_000, 3_000, 10_000, 30_000];

/// The end of a fault.
#[derive(Clone, Debug)]
pub(crate) enum FaultEnd {
    /// These connections work again.
    Mend(Vec<(MachineId, MachineId)>),
    /// The network loses no more messages than usual.
    Lossy,
    /// The disk is as fast as before.
    Slow(MachineId),
    /// The disk works again, and the process restarts, because its store may be read-only.
    Disk(MachineId, u64),
    /// The damaged directory is replaced by an empty one.
    Replace(MachineId),
    /// The process on the copy of a directory ends.
    Twin(MachineId),
    /// The clocks are corrected.
    Clocks(Vec<MachineId>),
}

impl World {
    fn short_while(&mut self) -> Duration {
        match self.random.below(4) {
            0 => self.random.time(Duration::from_millis(100), Duration::from_millis(900)),
            1 | 2 => self.random.time(Duration::from_millis(900), Duration::from_millis(4_000)),
            _ => self.random.time(Duration::from_millis(3_000), Duration::from_millis(8_000)),
        }
    }

    /// Draws the next fault.
    pub(crate) fn fault(&mut self) {
        if !self.busy {
            return;
        }
        let every = self.plan.fault_every;
        let next = self.random.time(every / 4, every * 2);
        self.after(next, ScheduledEvent::Fault);
        let weights: Vec<u32> = self.plan.faults.iter().map(|(_, weight)| *weight).collect();
        let kind = self.plan.faults[self.random.weighted(&weights)].0;
        let target = self.random.index(self.plan.machines.len());
        self.watch_budget();
        self.faults += 1;
        self.history.disturbed.extend(self.state.as_ref().and_then(phase));
        self.trace.note(self.now, || format!("FAULT {kind:?} at machine {target}"));
        if !self.may_coincide(kind) {
            return;
        }
        let runs = self.machines[target].process.is_some();
        match kind {
            FaultKind::CutOneWay | FaultKind::Isolate | FaultKind::SlowLinks | FaultKind::LossyNetwork => {
                self.network_fault(kind, target)
            }
            FaultKind::Kill if runs => {
                self.crash(target, Loss::Process);
                self.start_later(target);
            }
            FaultKind::PowerLoss => {
                self.crash(target, Loss::Power);
                self.start_later(target);
            }
            FaultKind::PowerLossOfAll => {
                for machine in 0..self.machines.len() {
                    self.crash(machine, Loss::Power);
                    self.start_later(machine);
                }
            }
            FaultKind::Stop if runs => {
                self.stop(target);
                self.start_later(target);
            }
            FaultKind::Pause if runs => {
                // A pause in progress is not shortened. Delayed events follow at its end.
                let until = (self.now + self.short_while()).max(self.machines[target].paused_until);
                self.machines[target].paused_until = until;
                self.machines[target].resumed_at = until;
            }
            FaultKind::SlowDisk => {
                self.machines[target].slowness = 5 + self.random.below(200) as u32;
                let while_ = self.short_while();
                self.after(while_, ScheduledEvent::FaultEnd(FaultEnd::Slow(target)));
            }
            FaultKind::DiskFull | FaultKind::DiskError | FaultKind::FailedSync if runs => {
                self.disk_fault(kind, target)
            }
            FaultKind::DamagedRecord if runs && self.budget.may_destroy(target) => self.damage(target),
            FaultKind::DamagedTable if runs && self.budget.may_destroy(target) => self.damage_table(target),
            FaultKind::BitFlip | FaultKind::Wipe | FaultKind::PutBack if self.budget.may_destroy(target) => {
                self.destroy(kind, target);
            }
            FaultKind::Twin
                if runs
                    && self.budget.destroyed().is_none()
                    && self.machines.len() == self.plan.machines.len() =>
            {
                self.start_copy(target);
            }
            FaultKind::ClockJump => {
                let jump = match self.random.below(3) {
                    0 => self.random.below(4_000) as i64 - 2_000,
                    _ => self.random.below(3_600_000) as i64 - 1_800_000,
                };
                let target = self.plan.only_wrong_clock.unwrap_or(target);
                let skew = &mut self.machines[target].plan.skew_millis;
                *skew = (*skew + jump).clamp(-3_600_000, 3_600_000);
            }
            FaultKind::WrongClock => {
                let while_ = self.short_while();
                self.wrong_clocks(target, while_);
            }
            FaultKind::Sleep => self.sleep(target),
            FaultKind::Freeze => self.freeze(target),
            FaultKind::RestartOfAll => self.restart_all(),
            FaultKind::Repair if self.budget.may_destroy(target) => self.repair(target),
            FaultKind::NextDisk if !self.replaces_disks => {
                self.replaces_disks = true;
                self.next_disk(target, self.plan.machines.len());
            }
            FaultKind::Move
                if runs
                    && self.budget.destroyed() != Some(target)
                    && self.machines.len() == self.plan.machines.len()
                    && self.state.as_ref().is_some_and(|state| state.ring.is_some()) =>
            {
                self.stop(target);
                self.machines[target].move_away();
                self.start_later(target);
            }
            _ => {}
        }
    }

    /// Some files of a store are lost, and the store is repaired.
    fn repair(&mut self, target: MachineId) {
        if let Some(process) = &self.machines[target].process {
            // Flushes first, so that there are tables to lose. On a full disk the flush fails.
            let _ = process.store.db().flush();
        }
        self.crash(target, Loss::Process);
        self.budget.destroy(target);
        self.lost(target, Loss::Directory);
        self.forget_synced(target);
        // Other members may remember more than the repaired store has. The node may then say that its
        // directory is an older copy.
        self.machines[target].restored = true;
        self.move_back(target);
        match self.machines[target].repair(&mut self.random) {
            Ok(lost) => {
                self.trace.note(self.now, || format!("machine {target} lost {lost:?} and was repaired"))
            }
            Err(why) => {
                self.trace.note(self.now, || format!("machine {target} cannot be repaired: {why}"));
                self.machines[target].wipe(&mut self.random);
            }
        }
        self.start_later(target);
    }

    /// An operator replaces one disk after another. The next one follows when the previous node reports that
    /// a node may be taken down. `left` disks remain.
    pub(crate) fn next_disk(&mut self, next: MachineId, left: usize) {
        if !self.busy || left == 0 {
            return;
        }
        let pause = match self.plan.unprotected {
            Some(Protection::WholeBeforeNext) => LOOK_CLOSELY,
            _ => LOOK_EVERY,
        };
        let count = self.plan.machines.len();
        let last = self.budget.destroyed().unwrap_or(next);
        let machine = &self.machines[last];
        // The node itself cannot know these conditions.
        let is_doubtful = machine.spoiled
            || machine.astray
            || machine.restored
            || !machine.damaged_tables.is_empty()
            || !machine.damaged.is_empty();
        let may = machine.process.as_ref().filter(|_| !is_doubtful).is_some_and(|process| {
            let status = process.node.status();
            match self.plan.unprotected {
                // Any running process counts as complete.
                Some(Protection::WholeBeforeNext) => true,
                _ => status.may_take_one_down().is_ok(),
            }
        });
        if may {
            self.trace.note(self.now, || format!("machine {last} lets the disk of machine {next} go"));
            self.wipe(next);
            self.after(pause, ScheduledEvent::NextDisk((next + 1) % count, left - 1));
        } else {
            self.after(pause, ScheduledEvent::NextDisk(next, left));
        }
    }

    pub(crate) fn network_fault(&mut self, kind: FaultKind, target: MachineId) {
        let count = self.machines.len();
        let other = (target + 1 + self.random.index(count - 1)) % count;
        let while_ = self.short_while();
        let ways: Vec<(MachineId, MachineId)> = match kind {
            FaultKind::CutOneWay => vec![(target, other)],
            FaultKind::Isolate | FaultKind::SlowLinks => {
                let outward = self.random.chance(700);
                let inward = !outward || self.random.chance(700);
                let others = (0..count).filter(|id| *id != target);
                others
                    .flat_map(|id| [((target, id), outward), ((id, target), inward)])
                    .filter_map(|(way, cut)| cut.then_some(way))
                    .collect()
            }
            _ => {
                self.network.lossy = 100 + self.random.below(500) as u32;
                self.after(while_, ScheduledEvent::FaultEnd(FaultEnd::Lossy));
                return;
            }
        };
        if kind == FaultKind::SlowLinks {
            let rate = SLOW_RATES[self.random.index(SLOW_RATES.len())];
            ways.iter().for_each(|(from, to)| self.network.throttle(*from, *to, rate));
        } else {
            ways.iter().for_each(|(from, to)| self.network.cut(*from, *to));
        }
        self.after(while_, ScheduledEvent::FaultEnd(FaultEnd::Mend(ways)));
    }

    /// Kills the process, or cuts the power of the machine.
    pub(crate) fn crash(&mut self, target: MachineId, loss: Loss) {
        let machine = &mut self.machines[target];
        match loss {
            Loss::Power => machine.power_loss(&mut self.random),
            _ => machine.kill(),
        }
        self.lost(target, loss);
        self.gone(target);
    }

    /// Records a loss.
    pub(crate) fn lost(&mut self, machine: MachineId, loss: Loss) {
        self.history.lost.push(Lost { at: self.now, machine, loss });
    }

    fn stop(&mut self, target: MachineId) {
        if let Err(why) = self.machines[target].stop() {
            self.trace.note(self.now, || format!("machine {target} could not close its store: {why}"));
        }
        self.lost(target, Loss::Process);
        self.gone(target);
    }

    /// Handles the end of a process: its clients and the other nodes lose their connections.
    pub(crate) fn gone(&mut self, target: MachineId) {
        self.trace.note(self.now, || format!("machine {target} is down"));
        self.connections_broke(target);
        let address = self.machines[target].address.clone();
        for other in 0..self.machines.len() {
            if other == target || self.machines[other].process.is_none() || self.network.is_cut(target, other)
            {
                continue;
            }
            if self.machines[other].lost.insert(address.clone()) {
                let delay = self.random.time(Duration::from_micros(100), Duration::from_millis(5));
                let (machine, life, address) = (other, self.machines[other].life, address.clone());
                self.after(delay, ScheduledEvent::Peer { machine, life, address, found: false });
            }
        }
    }

    /// Handles a node that cannot continue.
    pub(crate) fn died(&mut self, id: MachineId, life: u64, why: &str) {
        if self.machines[id].life != life {
            return;
        }
        self.trace.note(self.now, || format!("machine {id} ends itself: {why}"));
        let may_be_removed =
            matches!(self.plan.focus, Focus::Operators | Focus::Recovery) && !self.machines[id].is_copy;
        let was_released =
            why.contains("goes on without it") && (self.left.remove(&id).is_some() || may_be_removed);
        if self.machines[id].astray || was_released {
            // The operator reads the reason, empties the directory again, and sets the addresses to join.
            self.machines[id].wipe(&mut self.random);
            self.forget_synced(id);
            if !was_released {
                self.move_back(id);
            }
            self.gone(id);
            self.start_later(id);
            return;
        }
        let copy_runs = self.machines.iter().any(|machine| machine.is_copy && machine.process.is_some());
        let disk_works = self.machines[id].process.as_ref().is_some_and(|p| p.store.is_writable().is_ok());
        if !self.machines[id].is_copy && !copy_runs && disk_works {
            self.violated("no node gives up", format!("machine {id} ended itself: {why}"));
        }
        self.machines[id].kill();
        self.lost(id, Loss::Process);
        self.gone(id);
        if !self.machines[id].is_copy {
            self.start_later(id);
        }
    }

    pub(crate) fn start_later(&mut self, target: MachineId) {
        let while_ = self.short_while();
        self.after(while_, ScheduledEvent::Start(target));
    }

    /// Starts a machine's process.
    pub(crate) fn start(&mut self, target: MachineId) {
        let is_away = self.is_gone_for_good(target) || self.recovery.away.contains(&target);
        if self.machines[target].process.is_some() || is_away {
            return;
        }
        if self.machines[target].spoiled {
            // Recovery may take a flipped bit for a torn tail.
            self.lost(target, Loss::Bits);
            self.forget_synced(target);
        }
        let begins = target == 0 && self.state.is_none();
        let forgets = std::mem::take(&mut self.machines[target].forgets);
        self.machines[target].astray |= forgets;
        let join = if begins || forgets { Vec::new() } else { self.others(target) };
        let (now, plan) = (self.now, self.plan.clone());
        let started = self.machines[target].start(now, &plan, join, &mut self.random);
        if let Err(why) = started {
            self.trace.note(now, || format!("machine {target} cannot be started: {why}"));
            if !self.machines[target].damaged_tables.is_empty() {
                // The store needs the damaged part to open. An operator replaces the disk.
                if self.healed {
                    self.replace_disk(target);
                    return self.start(target);
                }
                self.machines[target].spoiled = true;
                let while_ = self.short_while();
                self.after(while_, ScheduledEvent::FaultEnd(FaultEnd::Replace(target)));
            } else if !self.machines[target].spoiled {
                self.violated(
                    "every store opens again",
                    format!("machine {target} cannot be started: {why}"),
                );
            }
            return;
        }
        self.trace.note(now, || format!("machine {target} is started"));
        self.schedule_tick(target);
        let address = self.machines[target].address.clone();
        for other in 0..self.machines.len() {
            if self.machines[other].lost.contains(&address) {
                let delay = self.random.time(Duration::from_millis(1), Duration::from_millis(600));
                let (machine, life, address) = (other, self.machines[other].life, address.clone());
                self.after(delay, ScheduledEvent::Peer { machine, life, address, found: true });
            }
        }
    }

    pub(crate) fn disk_fault(&mut self, kind: FaultKind, target: MachineId) {
        let env = &self.machines[target].env;
        let soon = env.calls() + self.random.below(12);
        match kind {
            FaultKind::DiskFull => env.fail_from(soon, Fault::NoSpace),
            FaultKind::FailedSync => env.fail_at(soon, Fault::FailedSync),
            // A call that cannot fail in this way succeeds. So several calls in a row are to fail, of which
            // one probably can.
            _ if self.random.chance(500) => {
                (0..DISK_ERRORS).for_each(|later| env.fail_at(soon + later, Fault::Io))
            }
            _ => env.fail_from(soon, Fault::Io),
        }
        let while_ = self.short_while();
        let life = self.machines[target].life;
        self.after(while_, ScheduledEvent::FaultEnd(FaultEnd::Disk(target, life)));
    }

    /// Checks whether destroyed replicas are complete again.
    pub(crate) fn watch_budget(&mut self) {
        if let Some(destroyed) = self.budget.destroyed() {
            self.machines[destroyed].look_at_damage();
            let machine = &self.machines[destroyed];
            let is_damaged = !machine.damaged.is_empty() || !machine.damaged_tables.is_empty();
            // Only other members can tell a node that its directory is an older copy. So it must have heard
            // from a majority.
            let has_heard = || machine.process.as_ref().is_some_and(|p| p.node.status().had_majority);
            if !is_damaged && machine.is_ready() && !machine.spoiled && has_heard() {
                self.budget.rebuilt();
                self.trace.note(self.now, || format!("machine {destroyed} has everything again"));
            }
        }
    }

    fn destroy(&mut self, kind: FaultKind, target: MachineId) {
        match kind {
            FaultKind::BitFlip => {
                let flipped = self.machines[target].flip(&mut self.random);
                self.trace.note(self.now, || format!("flipped {flipped:?}"));
                self.budget.destroy(target);
                self.lost(target, Loss::Bits);
                let while_ = self.short_while();
                self.after(while_, ScheduledEvent::FaultEnd(FaultEnd::Replace(target)));
            }
            FaultKind::PutBack if self.machines[target].copy_is_old() && self.random.chance(700) => {
                self.machines[target].copy = Some((self.now, self.machines[target].env.kill()));
            }
            FaultKind::PutBack if self.machines[target].copy.is_some() => {
                let in_place = self.random.chance(800) && self.machines[target].has_told(self.now);
                self.trace.note(self.now, || format!("put back, in place: {in_place}"));
                self.machines[target].restore_copy(in_place, &mut self.random);
                self.start_on_older_copy(target);
            }
            FaultKind::PutBack => {}
            _ => self.wipe(target),
        }
    }

    /// Handles a directory that was replaced by an older copy.
    pub(crate) fn start_on_older_copy(&mut self, target: MachineId) {
        self.budget.destroy(target);
        self.move_back(target);
        self.lost(target, Loss::Directory);
        self.forget_synced(target);
        self.gone(target);
        self.start_later(target);
    }

    /// Damages a record of a machine.
    fn damage(&mut self, target: MachineId) {
        let key = self.random.index(self.clients.keys().len());
        let user = self.clients.keys()[key].clone();
        if !self.machines[target].damage(&user) {
            return;
        }
        self.trace.note(self.now, || format!("the record of key {key} at machine {target} is damaged"));
        self.budget.destroy(target);
        self.lost(target, Loss::Bits);
        // The record is replaced by what other replicas have.
        self.synced.remove(&(target, key));
        let pending = self.machines[target].process.iter_mut().flat_map(|process| &mut process.pending);
        pending.filter(|p| p.note.as_ref().is_some_and(|(of, _)| *of == key)).for_each(|p| p.note = None);
    }

    /// Damages a table of a machine. The machine then replaces the table by itself.
    fn damage_table(&mut self, target: MachineId) {
        let Some(number) = self.machines[target].damage_table(&mut self.random) else { return };
        self.on_damaged_table(target, number);
    }

    pub(crate) fn on_damaged_table(&mut self, target: MachineId, number: u64) {
        self.trace.note(self.now, || format!("the table {number} of machine {target} is damaged"));
        self.budget.destroy(target);
        self.lost(target, Loss::Bits);
        self.forget_synced(target);
        let pending = self.machines[target].process.iter_mut().flat_map(|process| &mut process.pending);
        pending.for_each(|pending| pending.note = None);
    }

    pub(crate) fn wipe(&mut self, target: MachineId) {
        self.budget.destroy(target);
        self.machines[target].wipe(&mut self.random);
        self.move_back(target);
        // The founder's configuration may still be that of its first start, which names no node to join. If
        // it has left, no cluster misses it, and it rightly starts its own.
        let address = self.machines[target].address.clone();
        let is_member =
            self.state.as_ref().is_none_or(|state| state.members.iter().any(|m| *m.peer_address == *address));
        self.machines[target].forgets = target == 0 && self.random.chance(300) && is_member;
        self.lost(target, Loss::Directory);
        self.forget_synced(target);
        self.gone(target);
        self.start_later(target);
    }

    /// Whether a fault of this kind may happen while others have not ended. A node is recognised by its
    /// directory or by its recorded address. So no directory is lost or copied while an address changes, and
    /// no address changes before a store is rebuilt.
    pub(crate) fn may_coincide(&self, kind: FaultKind) -> bool {
        use FaultKind::{BitFlip, Move, NextDisk, PutBack, Repair, Twin, Wipe};
        let states =
            || self.machines.iter().filter_map(|machine| machine.process.as_ref()?.node.cluster_state());
        let recorded = |machine: &Machine| {
            states().all(|state| state.members.iter().any(|member| *member.peer_address == *machine.address))
        };
        match kind {
            BitFlip | NextDisk | PutBack | Repair | Twin | Wipe => self.machines.iter().all(recorded),
            Move => self.budget.destroyed().is_none() && self.machines.len() == self.plan.machines.len(),
            _ => true,
        }
    }

    /// Moves a machine with a changed directory back to its recorded address.
    pub(crate) fn move_back(&mut self, target: MachineId) {
        let Some(state) = &self.state else { return };
        let known = |at: &Address| state.members.iter().any(|member| *member.peer_address == **at);
        self.machines[target].move_back(known);
    }

    pub(crate) fn forget_synced(&mut self, target: MachineId) {
        self.synced.retain(|(machine, _), _| *machine != target);
    }

    /// Starts a copy of a directory while the original runs.
    fn start_copy(&mut self, target: MachineId) {
        let id = self.machines.len();
        let mut copy = Machine::new(id, self.machines[target].plan.clone(), &mut self.random);
        copy.env = self.machines[target].env.kill();
        copy.continuity.boot = self.machines[target].continuity.boot;
        copy.is_copy = true;
        self.machines.push(copy);
        self.start(id);
        let while_ = self.short_while();
        self.after(while_, ScheduledEvent::FaultEnd(FaultEnd::Twin(id)));
    }

    /// Defines a keyspace, at any machine.
    pub(crate) fn define(&mut self) {
        let (now, mode) = (self.now, self.plan.mode);
        // A machine that is gone for good must not have had the only copy of a keyspace.
        let fewest = if matches!(self.plan.focus, Focus::GoneForGood | Focus::Operators) { 2 } else { 1 };
        let replicas = (1 + self.random.below(3) as u8).max(fewest);
        let first = self.random.index(self.machines.len());
        let is_member =
            |machine: &&mut Machine| machine.process.is_some() && !machine.is_copy && !machine.astray;
        let (before, after) = self.machines.split_at_mut(first);
        let Some(machine) = after.iter_mut().chain(before).find(is_member) else { return };
        let (id, life, name) = (machine.id, machine.life, format!("keyspace-{}", now.as_micros()));
        let Some(process) = &mut machine.process else { return };
        let defined = process.node.define_keyspace(&name, mode, replicas);
        self.trace.note(now, || format!("machine {id} defines {name}: {defined:?}"));
        self.step(id, life, Event::Tick);
    }

    /// Ends a fault.
    pub(crate) fn end_fault(&mut self, end_fault: FaultEnd) {
        if self.healed {
            return;
        }
        self.trace.note(self.now, || format!("UNDO {end_fault:?}"));
        match end_fault {
            FaultEnd::Mend(ways) => ways.iter().for_each(|(from, to)| self.network.mend(*from, *to)),
            FaultEnd::Lossy => self.network.lossy = 0,
            FaultEnd::Slow(machine) => self.machines[machine].slowness = self.machines[machine].plan.slowness,
            FaultEnd::Disk(machine, life) => {
                self.machines[machine].env.clear_faults();
                if self.machines[machine].life == life {
                    self.crash(machine, Loss::Process);
                    self.after(Duration::from_millis(300), ScheduledEvent::Start(machine));
                }
            }
            FaultEnd::Replace(machine) => {
                if self.machines[machine].spoiled {
                    self.wipe(machine);
                }
            }
            FaultEnd::Clocks(machines) => machines.iter().for_each(|id| self.machines[*id].ahead_millis = 0),
            FaultEnd::Twin(machine) => {
                if self.machines[machine].process.is_some() {
                    self.crash(machine, Loss::Process);
                }
            }
        }
    }
}
