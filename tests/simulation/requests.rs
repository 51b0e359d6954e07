//! [`Requests`]: the open requests of clients, and how they ended.
//!
//! Each request must be answered before its deadline or within [`SLACK`] after it, unless its coordinator
//! ended or was suspended meanwhile.

use crate::history::{
    Acknowledged, Clear, Found, KeyIndex, MachineId, OpId, Outcome, Read, Write, value_hash,
};
use crate::trace::short;
use crate::workload::{KEYSPACE, NextOperation};
use crate::world::{ScheduledEvent, World};
use esker::Durability;
use esker_cluster::request::{Level, Operation, Request, Response};
use esker_cluster::store::Change;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long after its deadline an answer may arrive.
const SLACK: Duration = Duration::from_millis(250);

/// A request without an answer.
#[derive(Clone, Debug)]
pub(crate) struct OpenRequest {
    /// The client that continues afterwards. `None` if none waits.
    client: Option<usize>,
    key: KeyIndex,
    machine: MachineId,
    life: u64,
    call: Duration,
    /// The index of the read in the history; `None` for a write.
    read: Option<usize>,
}

/// The open requests of clients.
#[derive(Default)]
pub(crate) struct Requests {
    waiting: BTreeMap<OpId, OpenRequest>,
}

impl Requests {
    /// Whether every operation was answered or given up.
    pub(crate) fn are_all_over(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether this operation was answered or given up.
    pub(crate) fn is_over(&self, op: OpId) -> bool {
        !self.waiting.contains_key(&op)
    }
}

impl World {
    /// Starts a client's next operation.
    pub(crate) fn client(&mut self, client: usize) {
        if !self.busy {
            return;
        }
        let running: Vec<MachineId> = self
            .machines
            .iter()
            .filter(|machine| machine.process.is_some() && !machine.astray)
            .map(|machine| machine.id)
            .collect();
        if running.is_empty() {
            let thinks = self.clients.thinks(client) + Duration::from_millis(50);
            self.after(thinks, ScheduledEvent::Client(client));
            return;
        }
        if self.plan.has_collections {
            return self.next_command(client, &running);
        }
        let machine = running[self.clients.prefers(client, running.len())];
        let wall_millis = self.machines[machine].time_of_day(self.now);
        let wanted = self.next_operation(client, machine, wall_millis);
        self.ask(Some(client), wanted.op, wanted.key, machine, wanted.request);
    }

    /// The next operation of a client. It fits the mode that the machine knows, as the commands of a server
    /// do.
    pub(crate) fn next_operation(
        &mut self,
        client: usize,
        machine: MachineId,
        wall_millis: u64,
    ) -> NextOperation {
        let mut wanted = self.clients.next(client, wall_millis);
        if let Some(atomic) = &self.history.atomic {
            let writes = wanted.request.operation.is_write();
            wanted.request.operation = if self.knows_planned_mode(machine) {
                atomic.operation(wanted.op, wanted.key, writes, wall_millis, &mut self.random)
            } else {
                atomic.plain_operation(wanted.op, wanted.key, writes)
            };
        }
        wanted
    }

    /// Sends a request to a node.
    pub(crate) fn ask(
        &mut self,
        client: Option<usize>,
        op: OpId,
        key: KeyIndex,
        machine: MachineId,
        request: Request,
    ) {
        let now = self.now;
        self.trace
            .note(now, || format!("client {client:?} asks machine {machine}: {op} {}", short(&request)));
        let who = client.unwrap_or(usize::MAX);
        if let Some(atomic) = &mut self.history.atomic {
            atomic.on_request(op, &request, now);
        }
        let read = match &request.operation {
            Operation::Atomic { .. } => None,
            Operation::Write { change, context, .. } => {
                let value = match change {
                    Change::Put { value, .. } => Some((value_hash(value), value.len())),
                    Change::Delete => None,
                };
                let write = Write {
                    id: op,
                    client: who,
                    key,
                    value,
                    context: context.clone(),
                    level: request.level,
                    synced: request.durability == Durability::Synced,
                    call: now,
                    ret: None,
                    outcome: Outcome::Unknown("no answer yet".to_owned()),
                };
                self.history.writes.insert(op, write);
                None
            }
            _ => {
                let (level, call) = (request.level, now);
                let outcome = Outcome::Unknown("no answer yet".to_owned());
                self.history.reads.push(Read { id: op, client: who, key, level, call, ret: None, outcome });
                Some(self.history.reads.len() - 1)
            }
        };
        let life = self.machines[machine].life;
        self.requests.waiting.insert(op, OpenRequest { client, key, machine, life, call: now, read });
        self.after(request.timeout + SLACK, ScheduledEvent::GiveUp(op));
        let delay = self.random.time(Duration::from_micros(20), Duration::from_micros(400));
        self.after(delay, ScheduledEvent::Ask { machine, life, op, request: Box::new(request) });
    }

    /// Sends a request to clear the keyspace.
    pub(crate) fn clear(&mut self) {
        let running = self.machines.iter().filter(|machine| machine.process.is_some() && !machine.astray);
        let running: Vec<(MachineId, u64)> = running.map(|machine| (machine.id, machine.life)).collect();
        if running.is_empty() || !self.busy {
            return;
        }
        let (machine, life) = running[self.random.index(running.len())];
        let (op, call) = (self.clients.extra_op(), self.now);
        self.trace.note(call, || format!("everything is to be deleted by machine {machine}: {op}"));
        let outcome = Outcome::Unknown("no answer yet".to_owned());
        self.history.clears.push(Clear { id: op, call, ret: None, outcome });
        let request = Request {
            keyspace: KEYSPACE,
            operation: Operation::Clear,
            level: Level::Quorum,
            sloppy: false,
            durability: Durability::Synced,
            timeout: Duration::from_millis(200 + self.random.below(1800)),
        };
        self.after(Duration::ZERO, ScheduledEvent::Ask { machine, life, op, request: Box::new(request) });
    }

    /// Handles an answer.
    pub(crate) fn answered(&mut self, machine: MachineId, op: OpId, response: Response) {
        self.trace.note(self.now, || format!("machine {machine} answers {op}: {}", short(&response)));
        let Some(response) = self.answer_lease(machine, op, response) else { return };
        let Some(response) = self.answer_server(machine, op, response) else { return };
        if self.plan.has_collections && !self.requests.waiting.contains_key(&op) {
            // The server that has asked is gone.
            return;
        }
        if let Some(atomic) = &mut self.history.atomic {
            atomic.on_response(op, &response, self.now);
            if self.requests.waiting.get(&op).is_none_or(|waiting| waiting.read.is_none()) {
                let client = self.requests.waiting.remove(&op).and_then(|waiting| waiting.client);
                return self.next_turn(client);
            }
        }
        if let Some(clear) = self.history.clears.iter_mut().find(|clear| clear.id == op) {
            clear.ret = Some(self.now);
            clear.outcome = match response {
                Response::Written { .. } => Outcome::Done(()),
                Response::Rejected(why) => Outcome::Refused(why.to_string()),
                other => Outcome::Unknown(format!("{other:?}")),
            };
            return;
        }
        let Some(waiting) = self.requests.waiting.remove(&op) else {
            let known =
                self.history.writes.contains_key(&op) || self.history.reads.iter().any(|read| read.id == op);
            if !known {
                self.violated(
                    "every request is answered once",
                    format!("machine {machine} answered {op}, which nobody asked"),
                );
            }
            return;
        };
        let now = self.now;
        if let Response::Found { context, .. } | Response::Written { context, .. } = &response
            && let Some(client) = waiting.client
        {
            self.clients.was_told(client, waiting.key, context);
        }
        match waiting.read {
            Some(place) => {
                let outcome = match response {
                    Response::Found { versions, context, .. } => {
                        let versions = versions.iter().map(|v| (v.dot, value_hash(&v.value))).collect();
                        Outcome::Done(Found { versions, context: context.clock().clone() })
                    }
                    Response::Rejected(why) => Outcome::Refused(why.to_string()),
                    other => {
                        self.violated(
                            "every request is answered once",
                            format!("read {op} was answered by {other:?}"),
                        );
                        Outcome::Refused(String::new())
                    }
                };
                let read = &mut self.history.reads[place];
                (read.ret, read.outcome) = (Some(now), outcome);
            }
            None => {
                let outcome = match response {
                    Response::Written { context, acks, fallbacks } => Outcome::Done(Acknowledged {
                        context,
                        acks: acks as usize,
                        fallbacks: fallbacks as usize,
                    }),
                    Response::Rejected(why) => Outcome::Refused(why.to_string()),
                    Response::Unknown { why, .. } => Outcome::Unknown(why),
                    other => {
                        self.violated(
                            "every request is answered once",
                            format!("write {op} was answered by {other:?}"),
                        );
                        Outcome::Unknown(String::new())
                    }
                };
                if let Some(write) = self.history.writes.get_mut(&op) {
                    (write.ret, write.outcome) = (Some(now), outcome);
                }
            }
        }
        self.next_turn(waiting.client);
    }

    /// Ends a request whose client does not wait any longer.
    pub(crate) fn give_up(&mut self, op: OpId) {
        let Some(waiting) = self.requests.waiting.remove(&op) else { return };
        let machine = &self.machines[waiting.machine];
        let ran = machine.life == waiting.life
            && machine.process.is_some()
            && machine.paused_until <= self.now
            && machine.resumed_at < waiting.call;
        self.trace.note(self.now, || format!("nobody answers {op}"));
        if ran {
            let what = format!(
                "machine {} ran all the time and did not answer {op} by its deadline",
                waiting.machine
            );
            self.violated("every request is answered once", what);
        }
        self.next_turn(waiting.client);
    }

    /// Ends the requests of a process that ended.
    pub(crate) fn connections_broke(&mut self, machine: MachineId) {
        self.end_server(machine);
        let asked: Vec<OpId> = self
            .requests
            .waiting
            .iter()
            .filter(|(_, waiting)| waiting.machine == machine)
            .map(|(op, _)| *op)
            .collect();
        for op in asked {
            if let Some(waiting) = self.requests.waiting.remove(&op) {
                self.trace.note(self.now, || format!("the connection of {op} breaks"));
                self.next_turn(waiting.client);
            }
        }
    }

    pub(crate) fn next_turn(&mut self, client: Option<usize>) {
        if let Some(client) = client {
            let thinks = self.clients.thinks(client);
            self.after(thinks, ScheduledEvent::Client(client));
        }
    }
}
