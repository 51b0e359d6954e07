//! [`Outage`]: a machine freezes, and operators take it for lost. They replace its node, or remove it. Then
//! the old process wakes up, and serves clients as if it were still a member.

use crate::faults::FaultEnd;
use crate::history::{Loss, MachineId};
use crate::machine::Machine;
use crate::plan::Focus;
use crate::world::{ScheduledEvent, World};
use esker_cluster::message::Message;
use esker_cluster::{Event, NodeId};
use std::time::Duration;

/// How many requests wait for the old process when it wakes up.
const WAITING_REQUESTS: usize = 20;

/// A member that is taken for lost. There is one at a time.
pub(crate) struct Outage {
    /// The machine of the new node, which has an empty directory and another address.
    machine: MachineId,
    member: NodeId,
    /// Whether operators prefer to remove the member. The new node then joins like any other.
    removes: bool,
    /// The old process with its disk, until it wakes up.
    frozen: Option<Machine>,
}

impl World {
    /// Freezes a machine, unless another one lacks data.
    pub(crate) fn begin_outage(&mut self, machine: MachineId) {
        let (Some((member, _)), Some(state)) = (self.known_at(machine), &self.state) else { return };
        let is_whole = |node| {
            let runs = |id: &MachineId| self.known_at(*id).is_some_and(|(known, _)| known == node);
            (0..self.plan.machines.len()).find(runs).is_some_and(|id| self.machines[id].is_ready())
        };
        // The others must be a majority, also after the departures that are under way.
        let has_majority = self.plan.machines.len() >= 3 + self.departures();
        let may =
            has_majority && state.is_member(member) && state.lost().is_none() && state.voters().all(is_whole);
        if !may || self.outage.is_some() {
            return;
        }
        self.trace.note(self.now, || format!("OUTAGE of machine {machine}, the member {member}"));
        let removes = self.departures() < 2 && self.random.chance(300);
        self.gone(machine);
        let old = &mut self.machines[machine];
        let frozen = Machine {
            address: old.address.clone(),
            env: old.env.clone(),
            process: old.process.take(),
            is_copy: true,
            // With a jump of its clocks, the process would hold its requests until it has asked the others.
            ahead_millis: old.ahead_millis,
            sleeps: old.sleeps.clone(),
            ..Machine::new(machine, old.plan.clone(), &mut self.random)
        };
        old.wipe(&mut self.random);
        old.move_away();
        self.lost(machine, Loss::Directory);
        self.forget_synced(machine);
        self.start_later(machine);
        self.outage = Some(Outage { machine, member, removes, frozen: Some(frozen) });
    }

    /// Repeats the command until the cluster has decided. Then lets the old process wake up at some time.
    pub(crate) fn continue_outage(&mut self) {
        let Some(Outage { machine, member, removes, .. }) = self.outage else { return };
        let Some(state) = self.history.decided.values().next_back() else { return };
        let address = self.machines[machine].address.to_string();
        if state.members.iter().any(|known| known.id == member && known.peer_address != address) {
            // A member cannot be removed while the ring changes. And the new node may have joined as a
            // further member.
            let has_joined = state.members.iter().any(|known| known.peer_address == address);
            let removes = removes && !state.is_changing();
            let event = match state.joining().filter(|_| has_joined) {
                Some(new) => Event::Forget(new),
                // The old process got its place back just when the new node took it.
                None if self.known_at(machine).is_some_and(|(node, _)| node == member) => {
                    Event::AllowMove(member)
                }
                None if removes => Event::Forget(member),
                None => Event::Replace { member, address },
            };
            let asked = self.random.index(self.plan.machines.len());
            self.accept_forgotten(asked);
            return self.command(asked, event);
        }
        let is_over = self.machines[machine].is_ready();
        if self.random.chance(if is_over { 500 } else { 100 }) {
            self.thaw();
        }
        self.outage.take_if(|outage| is_over && outage.frozen.is_none());
    }

    /// The node of an earlier replacement may wait to learn its promises from the lost member. Operators do
    /// what its status says.
    fn accept_forgotten(&mut self, machine: MachineId) {
        let status = self.machines[machine].process.as_ref().map(|process| process.node.status());
        if self.healed && status.is_some_and(|status| status.ready && status.forgotten.is_some()) {
            self.command(machine, Event::AcceptLoss);
        }
    }

    /// Whether the network loses a message that would end an old process. A proposal needs several round
    /// trips, so the process would else hardly finish one.
    pub(crate) fn keeps_in_the_dark(&self, to: MachineId, message: &Message) -> bool {
        self.plan.is_linearizable()
            && self.plan.focus == Focus::Operators
            && self.machines[to].is_copy
            && matches!(message, Message::State(_) | Message::Gossip(_))
    }

    fn thaw(&mut self) {
        let frozen = self.outage.as_mut().and_then(|outage| outage.frozen.take());
        let Some(mut old) = frozen.filter(|_| self.busy) else { return };
        let id = self.machines.len();
        self.trace
            .note(self.now, || format!("the old process of machine {} wakes up as machine {id}", old.id));
        // It may announce a higher mark than the new node has, which then rebuilds once more.
        self.machines[old.id].restored = true;
        old.id = id;
        if let Some(process) = &mut old.process {
            (process.wake_at, process.background_at) = (None, None);
            process.pending.clear();
        }
        let wall_millis = old.moment(self.now).wall_millis;
        self.machines.push(old);
        // It reaches only one other machine. The two are a quorum of three replicas.
        let (count, reached) = (self.plan.machines.len(), self.random.index(self.plan.machines.len()));
        (0..count).filter(|other| *other != reached).for_each(|other| self.network.cut(id, other));
        for number in 0..WAITING_REQUESTS {
            let wanted = self.next_operation(number % self.clients.len(), id, wall_millis);
            self.ask(None, wanted.op, wanted.key, id, wanted.request);
        }
        self.after(Duration::from_secs(2), ScheduledEvent::FaultEnd(FaultEnd::Twin(id)));
    }
}
