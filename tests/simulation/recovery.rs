//! Two or three failures during a change of the cluster, and an operator who does only what the nodes advise.
//! The cluster must become whole again. Unless a node has told the operator that writes may be lost, none is.

use crate::history::{Loss, MachineId};
use crate::plan::{Focus, NetworkPlan, Plan};
use crate::random::Random;
use crate::schedule::PATIENCE;
use crate::workload::KEYSPACE;
use crate::world::{ScheduledEvent, World};
use esker_cluster::causality::ConflictMode;
use esker_cluster::request::Level;
use esker_cluster::{ClusterState, Event, NodeId, Problem, Remedy, Severity};
use std::collections::BTreeSet;
use std::time::Duration;

pub(crate) const WAY_OUT: &str = "the advice leads to a whole cluster";

/// When the change begins. By then the first writes are settled, so that stores have a watermark.
const CHANGE_AT: Duration = Duration::from_secs(14);

/// What happens in a schedule with this focus.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// A directory is copied, to be put back later.
    Copy,
    Change,
    Failure,
    /// A machine that was away returns.
    Return(MachineId),
    /// The operator looks at the status of a node.
    Look,
}

/// The failures of a schedule.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    /// The machines that are gone for good.
    pub(crate) gone: BTreeSet<MachineId>,
    /// The machines that are down or cut off, and will return.
    pub(crate) away: BTreeSet<MachineId>,
    failed: BTreeSet<MachineId>,
}

/// The plan for a seed: two to six machines, one to five copies, any conflict mode.
pub(crate) fn plan(seed: u64) -> Plan {
    let (mut plan, mut random) = (Plan::with(seed, Focus::Recovery, None), Random::new(!seed));
    let like = plan.machines[random.index(5)].clone();
    plan.machines.resize([2, 3, 4, 5, 5, 6][random.index(6)], like);
    plan.replicas = [1, 2, 3, 3, 3, 3, 5][random.index(7)];
    plan.late = usize::from(random.chance(350));
    plan.network = NetworkPlan { lost: plan.network.lost / 8, damaged: 0, ..plan.network };
    match random.below(8) {
        0 | 1 => (plan.mode, plan.chainers) = (ConflictMode::Linearizable, 0),
        2 if plan.late == 0 => {
            (plan.first_mode, plan.mode, plan.chainers) = (Some(plan.mode), ConflictMode::Linearizable, 0);
        }
        _ => {}
    }
    Plan {
        run_for: Duration::from_secs(45),
        thinking: plan.thinking * 4,
        fault_every: plan.fault_every * 3,
        ..plan
    }
}

impl World {
    /// Schedules the change, the failures and the operator.
    pub(crate) fn begin_recovery(&mut self) {
        self.after(CHANGE_AT - Duration::from_secs(1), ScheduledEvent::Recovery(Step::Copy));
        self.after(CHANGE_AT, ScheduledEvent::Recovery(Step::Change));
        let mut at = CHANGE_AT;
        if self.random.chance(200) {
            // The first failure comes so early that the change begins without its machine.
            at = Duration::from_secs(1);
        }
        for _ in 0..2 + self.random.below(2) {
            let longest = [100, 3_000, 3_000, 15_000][self.random.index(4)];
            at += self.random.time(Duration::ZERO, Duration::from_millis(longest));
            self.after(at, ScheduledEvent::Recovery(Step::Failure));
            at = at.max(CHANGE_AT);
        }
        self.after(Duration::from_secs(1), ScheduledEvent::Recovery(Step::Look));
    }

    pub(crate) fn recovery_step(&mut self, step: Step) {
        match step {
            Step::Copy => {
                let running = self.machines.iter_mut().filter(|machine| machine.process.is_some());
                running.for_each(|machine| machine.copy = Some((self.now, machine.env.kill())));
            }
            Step::Change => self.begin_change(),
            Step::Failure if self.busy => self.fail(),
            Step::Failure => {}
            Step::Return(machine) => {
                self.recovery.away.remove(&machine);
                for other in 0..self.machines.len() {
                    if !self.recovery.away.contains(&other) {
                        self.network.mend(machine, other);
                        self.network.mend(other, machine);
                    }
                }
                self.start(machine);
            }
            Step::Look => {
                self.empty_former_members();
                let machine = self.random.index(self.machines.len());
                self.problems_at(machine).into_iter().for_each(|problem| self.follow(machine, problem));
                let pause = self.random.time(Duration::from_millis(100), Duration::from_secs(1));
                self.after(pause, ScheduledEvent::Recovery(Step::Look));
            }
        }
    }

    fn begin_change(&mut self) {
        let (count, machine) = (self.machines.len(), self.random.index(self.machines.len()));
        if self.plan.late > 0 {
            return self.start(count - 1);
        } else if self.plan.first_mode.is_some() {
            return self.change_mode();
        }
        let (name, replicas) = ("default".to_owned(), Some(1 + self.random.below(5) as u8));
        match self.random.below(4) {
            0 => self.command(machine, Event::ChangeKeyspace { name, mode: None, replicas }),
            // The first failure begins a removal.
            1 => {}
            _ => self.command(machine, Event::DrainKeepingCopies),
        }
    }

    /// Lets a machine fail. One member that has finished joining keeps its directory, or no cluster would be
    /// left.
    fn fail(&mut self) {
        let is_spare = |world: &World, machine: MachineId| {
            let is_voter = |(node, _)| world.state.iter().flat_map(ClusterState::voters).any(|id| id == node);
            let is_staying = |world: &World| {
                world.machines[machine].process.as_ref().is_some_and(|p| !p.node.status().draining)
            };
            !world.recovery.failed.contains(&machine)
                && world.known_at(machine).is_some_and(is_voter)
                && is_staying(world)
        };
        let machine = self.random.index(self.machines.len());
        if self.recovery.gone.contains(&machine) || self.recovery.away.contains(&machine) {
            return self.after(Duration::from_millis(10), ScheduledEvent::Recovery(Step::Failure));
        }
        let has_spare = (0..self.machines.len()).any(|other| other != machine && is_spare(self, other));
        let kind = if has_spare { self.random.below(10) } else { self.random.below(3) };
        let was_restored = self.machines.iter().any(|machine| machine.restored);
        self.recovery.failed.insert(machine);
        self.history.disturbed.extend(self.state.as_ref().and_then(crate::checkers::endings::phase));
        self.trace.note(self.now, || format!("FAILURE {kind} of machine {machine}"));
        match kind {
            0..=2 => self.go_away(machine, kind == 0),
            // To put back a quorum of copies is a rollback on purpose, which no node reports. Two may be one,
            // and so is the only one.
            3 if !was_restored && self.machines[machine].copy.is_some() => {
                self.history.was_warned |= self.has_one_copy();
                self.machines[machine].restore_copy(false, &mut self.random);
                self.lost(machine, Loss::Directory);
                self.forget_synced(machine);
                self.gone(machine);
                self.start_later(machine);
            }
            3..=5 => self.wipe(machine),
            _ => {
                self.crash(machine, Loss::Directory);
                self.forget_synced(machine);
                self.recovery.gone.insert(machine);
            }
        }
    }

    /// Whether the clients' keyspace has one copy of each key by now.
    fn has_one_copy(&self) -> bool {
        let mut keyspaces = self.state.iter().flat_map(|state| &state.keyspaces);
        let current = keyspaces.find(|keyspace| keyspace.id == KEYSPACE).map(|keyspace| keyspace.replicas);
        self.plan.replicas == 1 || current == Some(1)
    }

    /// Cuts a machine off, or kills its process, for longer than a change waits for it.
    fn go_away(&mut self, machine: MachineId, is_cut_off: bool) {
        if is_cut_off {
            for other in (0..self.machines.len()).filter(|other| *other != machine) {
                self.network.cut(machine, other);
                self.network.cut(other, machine);
            }
        } else {
            self.crash(machine, Loss::Process);
        }
        self.recovery.away.insert(machine);
        let while_ = self.random.time(Duration::from_secs(5), Duration::from_secs(35));
        self.after(while_, ScheduledEvent::Recovery(Step::Return(machine)));
    }

    pub(crate) fn problems_at(&self, machine: MachineId) -> Vec<Problem> {
        let process = self.machines[machine].process.as_ref();
        process.map_or_else(Vec::new, |process| process.node.problems(Level::Quorum))
    }

    /// Does what a node advises. The operator knows which machines are gone for good, and which will return.
    fn follow(&mut self, asked: MachineId, problem: Problem) {
        match problem.remedy {
            Some(Remedy::StartOrForget { nodes, force }) => {
                let Some((_, state)) = self.known_at(asked) else { return };
                let is_gone = |node: &NodeId| {
                    let member = state.members.iter().find(|member| member.id == *node);
                    let machine = member.and_then(|member| self.machine_at(&member.peer_address));
                    machine.is_some_and(|machine| self.recovery.gone.contains(&machine))
                };
                let gone: Vec<NodeId> = nodes.iter().copied().filter(is_gone).collect();
                // The warning that comes with `force` is about all the nodes. So the operator first starts
                // those that return.
                let force = force && gone == nodes && !self.plan.is_timid;
                let Some(process) = self.machines[asked].process.as_mut().filter(|_| !gone.is_empty()) else {
                    return;
                };
                let names_loss =
                    process.node.risks_of_forgetting(&gone).iter().any(|risk| risk.contains("of the keys"));
                let answer = process.node.forget(&gone, force);
                self.history.was_warned |= names_loss && answer.is_ok();
                self.trace
                    .note(self.now, || format!("OPERATOR at machine {asked}: forget {gone:?}: {answer:?}"));
                self.command(asked, Event::Tick);
            }
            Some(Remedy::AcceptLoss(node)) if self.recovery.away.is_empty() && !self.plan.is_timid => {
                let runs = |machine: &MachineId| self.known_at(*machine).is_some_and(|(id, _)| id == node);
                let Some(machine) = (0..self.machines.len()).find(runs) else { return };
                let status = self.machines[machine].process.as_ref().map(|process| process.node.status());
                self.history.was_warned |= status.is_some_and(|status| status.obstacle.is_some());
                self.command(machine, Event::AcceptLoss);
            }
            _ => {}
        }
    }

    /// Says what keeps the machines that are left from being a whole cluster, if anything does.
    fn flaw(&self) -> Option<String> {
        let state = self.state.as_ref()?;
        let left = (0..self.machines.len()).filter(|machine| !self.recovery.gone.contains(machine));
        let flaws = left.clone().filter_map(|machine| {
            let Some(process) = &self.machines[machine].process else {
                return Some(format!("machine {machine} is down"));
            };
            let (status, mut problems) = (process.node.status(), self.problems_at(machine));
            problems.retain(|problem| problem.severity > Severity::Warning);
            let is_whole = status.epoch == state.epoch
                && status.members.len() == left.clone().count()
                && !state.is_changing();
            let (is_safe, change) = (status.may_take_one_down(), &status.ring_change);
            (!is_whole || !status.ready || status.draining || is_safe.is_err() || !problems.is_empty()).then(
                || {
                    let texts: Vec<&String> = problems.iter().map(|problem| &problem.text).collect();
                    format!("machine {machine} in epoch {}: {change:?}, {is_safe:?}, {texts:?}", status.epoch)
                },
            )
        });
        Some(flaws.collect::<Vec<_>>().join("\n")).filter(|flaws| !flaws.is_empty())
    }

    /// Waits until the cluster is whole. Then new machines join in place of those that are gone.
    pub(crate) fn recover(&mut self) -> bool {
        let end = self.now + PATIENCE * 2;
        while let Some(flaw) = self.flaw() {
            if self.now >= end {
                self.violated(WAY_OUT, flaw);
                return false;
            }
            self.run_until(self.now + Duration::from_secs(1), |_| false);
        }
        for machine in std::mem::take(&mut self.recovery.gone) {
            self.history.leaves += 1;
            self.machines[machine].wipe(&mut self.random);
            self.machines[machine].move_away();
            self.start(machine);
        }
        true
    }

    /// Accepts the loss of a keyspace's only copy. Most schedules define such keyspaces, and destroy
    /// directories.
    pub(crate) fn accept_loss_of_only_copies(&mut self) {
        for machine in 0..self.machines.len() {
            let has_only_copies = self.known_at(machine).is_some_and(|(_, state)| state.fewest_copies() == 1);
            if has_only_copies && !self.machines[machine].is_ready() {
                let obstacle = self.machines[machine]
                    .process
                    .as_ref()
                    .and_then(|process| process.node.status().obstacle);
                if obstacle.is_some_and(|why| why.contains("acknowledged writes may be gone")) {
                    self.command(machine, Event::AcceptLoss);
                }
            }
        }
        self.after(Duration::from_millis(500), ScheduledEvent::AcceptLoss);
    }
}
