//! [`CollectionClients`]: the commands of clients on collections, and the servers that run them.

use super::model::{Command, Keys, deletes, draw, whole_reads};
use super::order::Call;
use super::runtime::{Runtime, on_thread};
use super::server::{NodeHandle, Notes, ReplicatedKeyspace, Requester};
use crate::history::{MachineId, OpId};
use crate::plan::Focus;
use crate::schedule::{COMES_BACK, PATIENCE};
use crate::trace::short;
use crate::workload::KEYSPACE;
use crate::world::{ScheduledEvent, World};
use esker_cluster::request::Response;
use esker_redis::keyspace::Keyspace;
use esker_redis::value::{SIMULATED, Simulated};
use esker_redis::{COMMANDS, Collector, Executor, Options, Redis, Table};
use esker_replicated::Receipts;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot::{self, error::TryRecvError};

const PAGES_END: &str = "deleted collections leave no page";

/// The pause between passes, as in a server. In it, anti-entropy reaches a replica that has missed deletes.
const PASS_SECONDS: u64 = 15;

/// The part of a process that runs commands.
struct Server {
    life: u64,
    runtime: Runtime,
    redis: Arc<Redis>,
    requester: Arc<Requester>,
    /// The calls that wait for their replies, and their clients.
    calls: Vec<(Option<usize>, Call, oneshot::Receiver<Vec<u8>>)>,
    requests: BTreeMap<OpId, oneshot::Sender<Response>>,
    wake_at: Option<Duration>,
}

/// The servers of the running processes.
#[derive(Default)]
pub(crate) struct CollectionClients {
    servers: BTreeMap<MachineId, Server>,
    notes: Arc<Mutex<Notes>>,
    /// How many calls without a client have succeeded.
    last_reads: usize,
    /// By how many milliseconds the clocks of some servers lead those of their nodes.
    leads: BTreeMap<MachineId, i64>,
}

impl World {
    /// The seeds go through all pairs of types, and through all focuses with each. A key without a tag is
    /// mostly a list.
    fn collection_keys(&self) -> Keys {
        let (turn, has_tag) = ((self.plan.seed + self.plan.seed / 20) as usize, !self.plan.is_untagged);
        let first = if has_tag || turn.is_multiple_of(3) { turn % 5 } else { 0 };
        let second = if (turn / 5).is_multiple_of(2) { turn % 5 } else { turn / 10 % 5 };
        Keys { types: [first, second], has_tag }
    }

    /// Starts a client's next command, and sometimes a pass of the collector.
    pub(crate) fn next_command(&mut self, client: usize, running: &[MachineId]) {
        // Clients of one server share rounds.
        let machine = running[if self.random.chance(400) { 0 } else { self.random.index(running.len()) }];
        let commands = if self.random.chance(60) {
            whole_reads(self.collection_keys())
        } else {
            draw(self.collection_keys(), &mut self.random)
        };
        self.call(Some(client), machine, commands);
        if self.random.chance(40) {
            let machine = running[self.random.index(running.len())];
            self.collect_pages(machine);
        }
        if self.plan.focus == Focus::Clocks && self.random.chance(30) {
            self.jump_clocks_of_servers();
        }
    }

    /// Sets the clocks of one, most or all servers wrong, by a second to 34 years. Other faults do so to
    /// nodes.
    fn jump_clocks_of_servers(&mut self) {
        let (all, sign) = (self.plan.machines.len(), if self.random.chance(500) { 1 } else { -1 });
        let (first, count) = (self.random.index(all), [1, all / 2 + 1, all][self.random.index(3)]);
        let lead = sign * (1000 << self.random.below(31));
        self.collections.leads = (first..first + count).map(|machine| (machine % all, lead)).collect();
    }

    /// Starts a pass of a collector that waits for no writer.
    fn collect_pages(&mut self, machine: MachineId) {
        let Server { runtime, redis, requester, .. } = self.server(machine);
        let (redis, requester) = (redis.clone(), requester.clone());
        runtime.add(on_thread(async move {
            let (mut collector, keyspace) = (Collector::impatient(), requester.clone() as Arc<dyn Keyspace>);
            while collector.step(&redis, &keyspace) == Ok(true) {}
            requester.keyspace.node.count("pages collected", collector.removed);
        }));
        self.wake_server(machine);
    }

    fn call(&mut self, client: Option<usize>, machine: MachineId, commands: Vec<Command>) {
        self.trace.note(self.now, || format!("client {client:?} sends machine {machine} {commands:?}"));
        let mut lines: Vec<_> = commands.iter().map(Command::words).collect();
        if lines.len() > 1 {
            lines = [vec![vec!["MULTI".to_owned()]], lines, vec![vec!["EXEC".to_owned()]]].concat();
        }
        let call = Call { commands, began: self.now, ended: self.now, reply: None, headers: Arc::default() };
        let (server, (done, reply)) = (self.server(machine), oneshot::channel());
        let mut requester = Requester::clone(&server.requester);
        requester.headers = call.headers.clone();
        let mut executor = Executor::new(server.redis.clone(), Arc::new(requester));
        server.calls.push((client, call, reply));
        server.runtime.add(on_thread(async move {
            let mut reply = Vec::new();
            for words in lines {
                reply = executor.call(&words).await;
            }
            drop(done.send(reply));
        }));
        self.wake_server(machine);
    }

    /// The server of a running process. It starts when it is first used.
    fn server(&mut self, machine: MachineId) -> &mut Server {
        let life = self.machines[machine].life;
        if self.collections.servers.get(&machine).is_none_or(|server| server.life != life) {
            self.end_server(machine);
            let store = Arc::downgrade(&self.machines[machine].process.as_ref().unwrap().store);
            let node = NodeHandle {
                store,
                notes: self.collections.notes.clone(),
                flaw: self.plan.flaw,
                joined: Mutex::new(0),
            };
            let timeout = Duration::from_millis(300 + self.random.below(1200));
            let receipts = Receipts::new((machine as u64) << 56 | self.now.as_nanos() as u64);
            let requester = Arc::new(Requester::new(ReplicatedKeyspace {
                node,
                timeout,
                rounds: Default::default(),
                receipts,
            }));
            // Small pairs make small headers and pages. The smaller batches leave room for hardly a page in
            // the cache.
            let options = Options {
                max_pair_bytes: 1024 << (self.plan.seed % 3 / 2),
                max_key_bytes: 1024,
                max_request_bytes: 1 << 20,
                client_output_limit: 1 << 20,
                script_time_limit: Duration::ZERO,
                max_batch_bytes: if self.random.chance(700) { 24 << 10 } else { 1 << 20 },
                batch_limit_source: "the simulation allows",
            };
            SIMULATED.set(Some(Simulated { now_ms: 0, salt: self.random.next() }));
            let redis = Redis::new(Table::new(COMMANDS), options);
            let (runtime, calls, requests) = Default::default();
            self.collections
                .servers
                .insert(machine, Server { life, runtime, redis, requester, calls, requests, wake_at: None });
        }
        self.collections.servers.get_mut(&machine).unwrap()
    }

    fn wake_server(&mut self, machine: MachineId) {
        let delay = self.random.time(Duration::from_micros(20), Duration::from_micros(400));
        self.after(delay, ScheduledEvent::Serve { machine, life: self.machines[machine].life });
    }

    /// Runs a server until all its tasks wait. Then passes on its requests and replies.
    pub(crate) fn serve(&mut self, machine: MachineId, life: u64) {
        let (now, host) = (self.now, &self.machines[machine]);
        let is_alive =
            |server: &&mut Server| server.life == life && host.life == life && host.process.is_some();
        let Some(server) = self.collections.servers.get_mut(&machine).filter(is_alive) else { return };
        let lead = self.collections.leads.get(&machine).copied().unwrap_or(0);
        SIMULATED.set(Some(Simulated {
            now_ms: host.moment(now).wall_millis.saturating_add_signed(lead),
            salt: 0,
        }));
        let timer =
            server.runtime.run(now).filter(|at| server.wake_at.is_none_or(|set| set <= now || *at < set));
        server.wake_at = timer.or(server.wake_at);
        let mut events: Vec<_> =
            timer.map(|at| (at, ScheduledEvent::Serve { machine, life })).into_iter().collect();
        let mut notes = self.collections.notes.lock().unwrap();
        for (request, answer) in notes.requests.drain(..) {
            let op = self.clients.extra_op();
            self.trace.note(now, || format!("server {machine} asks {op} {}", short(&request)));
            server.requests.insert(op, answer);
            events.push((now, ScheduledEvent::Ask { machine, life, op, request: Box::new(request) }));
        }
        let counts = &mut self.history.transcript.counts;
        std::mem::take(&mut notes.counts)
            .into_iter()
            .for_each(|(what, more)| *counts.entry(what).or_default() += more);
        let has_stalled = std::mem::take(&mut notes.has_stalled);
        drop(notes);
        let ended: Vec<_> = server.calls.extract_if(.., |(_, _, reply)| !reply.is_empty()).collect();
        events.into_iter().for_each(|(at, event)| self.at(at, event));
        ended.into_iter().for_each(|(client, call, mut reply)| self.end_call(client, call, reply.try_recv()));
        let other = (machine + 1) % self.plan.machines.len();
        if has_stalled && self.machines[other].process.is_some() {
            self.collect_pages(other);
        }
    }

    /// Passes a response to the server that waits for it. Returns it if none does.
    pub(crate) fn answer_server(
        &mut self,
        machine: MachineId,
        op: OpId,
        response: Response,
    ) -> Option<Response> {
        let Some(answer) =
            self.collections.servers.get_mut(&machine).and_then(|server| server.requests.remove(&op))
        else {
            return Some(response);
        };
        drop(answer.send(response));
        self.wake_server(machine);
        None
    }

    /// Ends the server of a process that has ended.
    pub(crate) fn end_server(&mut self, machine: MachineId) {
        let Some(Server { runtime, calls, .. }) = self.collections.servers.remove(&machine) else { return };
        drop(runtime);
        calls.into_iter().for_each(|(client, call, mut reply)| self.end_call(client, call, reply.try_recv()));
    }

    fn end_call(&mut self, client: Option<usize>, call: Call, reply: Result<Vec<u8>, TryRecvError>) {
        let reply = reply.ok().map(|reply| String::from_utf8(reply).unwrap());
        self.trace.note(self.now, || format!("client {client:?} gets {reply:?}").replace('.', ""));
        let has_succeeded = self.history.transcript.add(Call { ended: self.now, ..call }, reply.as_deref());
        self.collections.last_reads += usize::from(has_succeeded && client.is_none());
        self.next_turn(client);
    }

    /// Deletes the collections. The collectors must then remove all pages, whenever those were written.
    fn end_pages(&mut self) {
        for second in 0..PATIENCE.as_secs() {
            let Some(machine) = self.machine_with_pages() else { return };
            if second.is_multiple_of(PASS_SECONDS) {
                let before = self.collections.last_reads;
                self.call(None, machine, deletes(self.collection_keys()));
                self.run_until(self.now + Duration::from_secs(2), |world| {
                    world.collections.last_reads > before
                });
                self.collect_pages(machine);
            }
            self.run_until(self.now + Duration::from_secs(1), |_| false);
        }
        if let Some(machine) = self.machine_with_pages().filter(|_| !self.history.was_warned) {
            self.violated(PAGES_END, format!("machine {machine} still has pages"));
        }
    }

    fn machine_with_pages(&self) -> Option<MachineId> {
        self.machines[..self.plan.machines.len()].iter().position(|machine| {
            machine.process.as_ref().is_some_and(|process| {
                let pages = process.store.collection_pages(KEYSPACE, &[], usize::MAX);
                !pages.is_ok_and(|pages| pages.keys.is_empty())
            })
        })
    }

    /// Reads the count and the members of both keys through every machine, with an empty cache. The model
    /// judges the replies.
    pub(crate) fn read_collections(&mut self) {
        self.collections.leads.clear();
        (0..self.machines.len()).for_each(|machine| self.end_server(machine));
        for machine in 0..self.plan.machines.len() {
            let is_read = (0..10).any(|_| {
                let before = self.collections.last_reads;
                self.call(None, machine, whole_reads(self.collection_keys()));
                self.run_until(self.now + Duration::from_secs(2), |world| {
                    world.collections.last_reads > before
                })
            });
            if !is_read && !self.history.was_warned {
                return self.violated(COMES_BACK, format!("machine {machine} cannot read the collections"));
            }
        }
        self.replace_damaged_tables();
        self.end_pages();
        // A call that is still open may have taken effect.
        (0..self.machines.len()).for_each(|machine| self.end_server(machine));
    }
}
