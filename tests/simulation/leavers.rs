//! Machines that leave the cluster. Each joins again with an empty directory, and nothing may be lost by
//! that.

use crate::history::{KeyIndex, Loss, MachineId};
use crate::machine::PERIODS;
use crate::plan::Focus;
use crate::schedule::{COMES_BACK, PATIENCE};
use crate::world::{ScheduledEvent, World};
use esker_cluster::causality::Period;
use esker_cluster::ring::{Ring, Token};
use esker_cluster::{ClusterState, Event};
use std::time::Duration;

impl World {
    /// Makes a machine leave the cluster, and checks whether it has left.
    pub(crate) fn drain(&mut self, target: MachineId) {
        if self.healed && !self.left.contains_key(&target) {
            return;
        }
        let process = self.machines[target].process.as_ref();
        let id = process.map(|process| process.node.id());
        let is_member = |state: &ClusterState| state.members.iter().any(|member| Some(member.id) == id);
        let own = process.and_then(|process| process.node.cluster_state());
        let has_left = own.is_some_and(|state| state.ring.is_some() && !is_member(state));
        if has_left && self.left.contains_key(&target) {
            self.left.remove(&target);
            self.history.leaves += 1;
            self.machines[target].wipe(&mut self.random);
            self.forget_synced(target);
            self.gone(target);
            self.start_later(target);
            return;
        }
        let life = self.machines[target].life;
        self.change_mind(target);
        let may_leave = id.is_some_and(|id| {
            let may_leave = |state: &ClusterState| state.can_shrink() || state.can_give_up(id);
            self.state.as_ref().is_some_and(|state| is_member(state) && may_leave(state))
        });
        if !self.healed && may_leave && self.left.insert(target, life) != Some(life) {
            self.step(target, life, Event::Drain);
        }
        self.after(Duration::from_millis(300), ScheduledEvent::Drain(target));
    }

    /// Now and then, an operator lets a machine stay that is leaving.
    fn change_mind(&mut self, target: MachineId) {
        let may = self.plan.focus == Focus::Leavers && !self.healed;
        let Some(state) = self.state.as_ref().filter(|_| may) else { return };
        let address =
            |id| state.members.iter().find(|member| member.id == id).map(|m| m.peer_address.clone());
        let (leaving, leader) = (state.leaving(), address(state.founder));
        let is_it = leaving.and_then(address).and_then(|at| self.machine_known_at(&at)) == Some(target);
        if !is_it || !self.random.chance(10) {
            return;
        }
        if let (Some(leaving), Some(leader)) = (leaving, leader.and_then(|at| self.machine_known_at(&at))) {
            self.trace.note(self.now, || format!("machine {target} shall stay"));
            let life = self.machines[leader].life;
            self.step(leader, life, Event::Forget(leaving));
        }
    }

    /// Ends what an operator began: machines that have left join again, and the others stay.
    pub(crate) fn end_drains(&mut self) {
        for (id, life) in std::mem::take(&mut self.left) {
            let node = self.machines[id].process.as_ref().map(|process| process.node.id());
            let is_member = |state: &ClusterState| state.members.iter().any(|member| Some(member.id) == node);
            if node.is_none() || self.state.as_ref().is_some_and(|state| state.leaving() == node) {
                // Stays in `left`, to join again later: it is down, or is leaving, which a restart does not
                // end.
                self.left.insert(id, life);
            } else if node.is_some() && !self.state.as_ref().is_some_and(is_member) {
                self.machines[id].wipe(&mut self.random);
                self.forget_synced(id);
                // Stays in `left`: a member that does not know yet that the old node has left may mistake the
                // new one for it.
                self.left.insert(id, life);
            } else if node.is_some() {
                self.crash(id, Loss::Process);
                // Stays in `left`: the leader may be about to let it leave.
                self.left.insert(id, life);
            }
        }
    }

    /// Whether a machine stores a key, or copies it. If not, the machine may remove what it has of the key.
    pub(crate) fn holds(&self, machine: MachineId, key: KeyIndex) -> bool {
        let may_give_up = self.plan.focus.gives_keys_up();
        let Some(state) = self.state.as_ref().filter(|_| may_give_up) else {
            return true;
        };
        let token = Token::of_key(&self.clients.keys()[key]);
        let (copies, other_copies) = state.replicas_of(&state.keyspaces[0]);
        let row = |ring: &Ring| {
            let nodes = ring.preference_list(ring.partition_of(token));
            nodes.take(usize::from(copies.max(other_copies))).collect::<Vec<_>>()
        };
        let mut nodes = state.ring.iter().chain(&state.other_ring).flat_map(row);
        let address = |node| state.members.iter().find(|member| member.id == node).map(|m| &m.peer_address);
        nodes.any(|node| address(node).and_then(|at| self.machine_known_at(at)) == Some(machine))
    }

    /// Forgets which writes machines have synced, for keys that they do not hold any more.
    pub(crate) fn forget_given_up(&mut self) {
        let mut synced = std::mem::take(&mut self.synced);
        synced.retain(|(machine, key), _| self.holds(*machine, *key));
        self.synced = synced;
    }

    /// Whether all machines are members, and none is joining or leaving.
    pub(crate) fn has_all_members(&self) -> bool {
        let is_whole =
            |state: &ClusterState| state.members.len() == self.plan.machines.len() && !state.is_changing();
        self.state.as_ref().is_some_and(is_whole)
    }

    /// Makes a machine leave when nothing else happens. If possible, all writes are settled by then: every
    /// replica is known to have them. The stores that gain the machine's keys lack these writes, and must not
    /// take them for replaced ones.
    pub(crate) fn leave_at_rest(&mut self) {
        if self.plan.focus != Focus::Leavers {
            return;
        }
        let written = self.last_period();
        self.run_until(self.now + PATIENCE / 2, |world| world.has_settled(written));
        let machine = self.random.index(self.plan.machines.len());
        match self.plan.hindered {
            Some(hindered) => self.change_despite(hindered, machine),
            None => self.leave_and_return(machine),
        }
        // The others learn of it.
        let end = self.now + Duration::from_secs(5);
        self.run_until(end, |_| false);
    }

    fn leave_and_return(&mut self, machine: MachineId) {
        let (life, leaves) = (self.machines[machine].life, self.history.leaves);
        self.left.insert(machine, life);
        self.step(machine, life, Event::Drain);
        self.after(Duration::from_millis(300), ScheduledEvent::Drain(machine));
        let is_back = |world: &World| {
            world.history.leaves > leaves && world.has_all_members() && world.machines[machine].is_ready()
        };
        if !self.run_until(self.now + PATIENCE, is_back) {
            self.violated(COMES_BACK, format!("machine {machine} does not leave and join again"));
        }
    }

    /// A period that begins after all writes so far.
    pub(crate) fn last_period(&self) -> Period {
        let machines = &self.machines[..self.plan.machines.len()];
        let last = machines.iter().map(|machine| machine.moment(self.now).wall_millis).max().unwrap_or(0);
        PERIODS.at(last + 1 + (1 << PERIODS.log2_millis))
    }

    /// Whether all machines know that this period is settled: every replica has all writes from before it.
    pub(crate) fn has_settled(&self, period: Period) -> bool {
        self.machines[..self.plan.machines.len()].iter().all(|machine| {
            machine.process.as_ref().is_some_and(|process| process.store.settlement().settled >= period)
        })
    }
}
