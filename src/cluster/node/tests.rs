//! A node on a real store. The test plays the other members.

use super::*;
use crate::causality::ConflictMode;
use crate::formation::keep;
use crate::id::Address;
use crate::membership::{ClockNote, Echo, Entry, Gossip, MemberInfo, Note, Status, Vote};
use crate::message::{Envelope, Message, QuestionId};
use crate::request::{Level, Operation, Request};
use crate::ring::{Ring, RingMember};
use crate::state::MemberRecord;
use crate::store::{Change, Continuity, KeyspaceDefinition, KeyspaceId, Store, StoreConfig, StoreOperation};
use crate::{RequestId, Ticket};
use esker::testing::SimEnv;
use esker::{Durability, Slice};
use std::collections::VecDeque;
use std::sync::Arc;

const CLUSTER: u128 = 5;
const HERE: Continuity = Continuity { fingerprint: 1, boot: 1 };
const WALL: u64 = 1_700_000_000_000;

/// One node of three. The test plays the others.
struct Bench {
    store: Store,
    node: Node,
    now: Duration,
    answers: Vec<Response>,
    sent: Vec<(Address, Message)>,
    notices: Vec<crate::Notice>,
}

fn address(member: u64) -> String {
    format!("10.0.0.{member}:7000")
}

fn record(member: u64) -> MemberRecord {
    let (zone, dc) = ("z1".to_owned(), "dc1".to_owned());
    MemberRecord { id: NodeId(member), peer_address: address(member), weight: 1, zone, dc }
}

/// The cluster state of the members 1, 2 and 3.
fn state(founder: u64, epoch: u64) -> ClusterState {
    state_of((1..=3).map(record).collect(), founder, epoch)
}

/// The state of a cluster in which each of the `members` has all keys.
fn state_of(members: Vec<MemberRecord>, founder: u64, epoch: u64) -> ClusterState {
    let replicas = members.len() as u8;
    let placed =
        |m: &MemberRecord| RingMember { id: m.id, weight: m.weight, zone: m.zone.clone(), dc: m.dc.clone() };
    let ring = Ring::place(16, members.len(), &members.iter().map(placed).collect::<Vec<_>>(), None).unwrap();
    let (name, mode) = ("default".to_owned(), ConflictMode::Causal);
    let keyspaces = vec![KeyspaceDefinition { id: KeyspaceId(0), name, mode, replicas }];
    let founder = NodeId(founder);
    ClusterState {
        cluster: CLUSTER,
        founder,
        epoch,
        replicas,
        partitions: 16,
        members,
        keyspaces,
        ring: Some(ring),
        other_ring: None,
        resize: None,
        former: Default::default(),
    }
}

impl Bench {
    /// Member 1, started on this directory.
    fn start(env: &SimEnv, state: &ClusterState, entropy: u64) -> Bench {
        let config = StoreConfig { env: Arc::new(env.clone()), ..StoreConfig::default() };
        let store = Store::open("store", config, HERE, entropy, WALL).unwrap();
        if store.cluster_state_bytes().is_none() {
            let identity = Identity { node: NodeId(1), cluster: CLUSTER, alone: false, ..store.identity() };
            store.execute(StoreOperation::Adopt(identity));
            let (bytes, keyspaces) = (keep(state, true), state.keyspaces.clone());
            store.execute(StoreOperation::KeepClusterState { bytes, keyspaces, gained: None });
        }
        let kept = crate::formation::kept(&store.cluster_state_bytes().unwrap()).unwrap();
        let now = Moment { monotonic: Duration::ZERO, wall_millis: WALL };
        let (hints, marks) = (store.hints_waiting(), store.marks());
        let config = NodeConfig::new(address(1));
        let node = Node::new(config, store.identity(), Some(kept), hints, marks, 3, now);
        let (answers, sent, notices) = (Vec::new(), Vec::new(), Vec::new());
        let mut bench = Bench { store, node, now: Duration::ZERO, answers, sent, notices };
        bench.step(Event::Tick);
        bench
    }

    fn step(&mut self, event: Event) {
        let now = Moment { monotonic: self.now, wall_millis: WALL + self.now.as_millis() as u64 };
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            let mut effects = Vec::new();
            self.node.step(now, event, &mut effects);
            for effect in effects {
                match effect {
                    Effect::Store { ticket, operation } => events.extend(self.execute(ticket, operation)),
                    Effect::Send { to, envelope } => self.sent.push((to, envelope.message)),
                    Effect::Respond { response, .. } => self.answers.push(response),
                    Effect::Notice(notice) => self.notices.push(notice),
                }
            }
        }
    }

    fn execute(&self, ticket: Ticket, operation: StoreOperation) -> Vec<Event> {
        let (outcome, commit) = self.store.execute(operation);
        let mut events = vec![Event::Stored { ticket, outcome }];
        if let Some(commit) = commit {
            commit.begin();
            while self.store.step_background().unwrap() {}
            assert!(matches!(commit.poll(), Some(Ok(()))));
            events.push(Event::Durable { ticket, result: Ok(()) });
        }
        events
    }

    fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now += Duration::from_millis(100);
            self.step(Event::Tick);
        }
    }

    fn problem(&self, kind: &str, level: Level) -> Option<Problem> {
        self.node.problems(level).into_iter().find(|problem| problem.kind == kind)
    }

    /// Delivers gossip from another member.
    fn receive_gossip(&mut self, from: u64, status: Status, marks: &[(u64, u64)], others: Vec<Entry>) {
        let echo = Some(Echo { monotonic_millis: 0, wall_millis: WALL });
        let gossip = Gossip {
            clocks: ClockNote { echo, ..ClockNote::default() },
            answer: false,
            members: others,
            note: Note { vote: Vote::Follows, ..Note::default() },
            marks: marks.iter().map(|(id, number)| (NodeId(*id), *number)).collect(),
            ..Gossip::new(CLUSTER, entry(from, 1, 10 + self.now.as_millis() as u64, status))
        };
        self.receive(from, Message::Gossip(Box::new(gossip)));
    }

    /// Returns this node's entry as another member would gossip it, with the current actor (incarnation) of
    /// this node's store.
    fn itself(&self) -> Vec<Entry> {
        let identity = &self.node.identity.stored;
        let mut known = entry(identity.node.0, identity.generation, 1, Status::default());
        Arc::make_mut(&mut known.info).incarnation = identity.actor.0;
        vec![known]
    }

    fn receive(&mut self, from: u64, message: Message) {
        let reply_to = Address::from(address(from).as_str());
        self.step(Event::Received(Envelope {
            cluster: CLUSTER,
            from: NodeId(from),
            reply_to,
            sent_millis: WALL,
            message,
        }));
    }

    /// The result of a write at QUORUM with a long timeout.
    fn write(&mut self) -> Option<Response> {
        self.answers.clear();
        self.step(Event::Request { id: RequestId(1), request: request() });
        self.answers.pop()
    }
}

/// The status of a member that has the epoch with which most tests begin.
fn current() -> Status {
    Status { ring_epoch: 4, ..Status::default() }
}

/// A write at QUORUM with a long timeout.
fn request() -> Request {
    let change = Change::Put { value: Slice::from("v"), expires_at: None };
    Request {
        keyspace: KeyspaceId(0),
        operation: Operation::Write { key: Slice::from("k"), change, context: None },
        level: Level::Quorum,
        sloppy: false,
        durability: Durability::Synced,
        timeout: Duration::from_secs(60),
    }
}

fn entry(id: u64, generation: u64, heartbeat: u64, status: Status) -> Entry {
    let text = String::new;
    let info = MemberInfo {
        id: NodeId(id),
        generation,
        incarnation: 1_000 * id,
        peer: address(id),
        resp: text(),
        http: text(),
        zone: "z1".to_owned(),
        dc: "dc1".to_owned(),
        weight: 1,
        status,
        wall_ms: WALL,
    };
    Entry { info: Arc::new(info), heartbeat, silent: Duration::ZERO }
}

#[test]
fn members_without_news_count_as_down_after_a_while() {
    let mut bench = Bench::start(&SimEnv::new(), &state(2, 4), 1);
    bench.run_for(Duration::from_millis(2_500));
    assert!(bench.write().is_none(), "it waits for those who may be about to say something");
    bench.run_for(Duration::from_secs(3));
    assert!(matches!(bench.write(), Some(Response::Rejected(_))), "nobody is there");
    // Now one of them is up after all.
    bench.receive_gossip(2, Status::default(), &[], Vec::new());
    assert!(bench.write().is_none());
    let asked = bench.sent.iter().filter(|(_, message)| matches!(message, Message::Write { .. }));
    assert!(asked.count() > 0, "it is asked again");
}

#[test]
fn a_node_answers_no_quorum_reads_before_its_identity_is_verified() {
    let mut bench = Bench::start(&SimEnv::new(), &state(2, 4), 1);
    let read = |bench: &mut Bench, number: u64| {
        bench.sent.clear();
        let (question, key) = (QuestionId(number), Slice::from("k"));
        bench.receive(2, Message::Read { question, keyspace: KeyspaceId(0), key, bodies: true });
        bench.sent.iter().find_map(|(_, message)| match message {
            Message::ReadAnswer { result, .. } => Some(result.is_ok()),
            _ => None,
        })
    };
    assert_eq!(read(&mut bench, 8), Some(false));
    // No other member answers. The node continues, but takes no part in reads of other nodes.
    bench.run_for(Duration::from_secs(3));
    assert_eq!(read(&mut bench, 16), None);
    bench.receive_gossip(2, current(), &[], Vec::new());
    assert_eq!(read(&mut bench, 24), Some(true));
}

#[test]
fn changes_that_arrive_while_an_identity_is_stored_are_not_lost() {
    let mut bench = Bench::start(&SimEnv::new(), &state(2, 4), 1);
    let before = bench.store.identity();
    // One message reports a later generation of this node and a higher mark of its store.
    let past = entry(1, before.generation + 50, 3, Status::default());
    bench.receive_gossip(2, Status::default(), &[(1, 1 << 40)], vec![past]);
    let after = bench.store.identity();
    assert!(!after.ready && after.claim == 1 << 40, "{after:?}");
    assert!(after.generation > before.generation + 50 && after.actor != before.actor, "{after:?}");
    let told = bench.node.cluster.peers.list.as_ref().map(|membership| membership.me().generation);
    assert_eq!(told, Some(after.generation), "and said to others");
}

#[test]
fn a_node_whose_state_differs_from_the_founders_stops_with_a_reason() {
    let mut bench = Bench::start(&SimEnv::new(), &state(2, 4), 1);
    let status =
        Status { ring_epoch: 4, ring_digest: bench.node.cluster.formation.digest(), ..Status::default() };
    bench.receive_gossip(2, status, &[], Vec::new());
    bench.receive_gossip(3, Status { ring_digest: 7, ..status }, &[], Vec::new());
    let divided = |bench: &Bench, node: u64| {
        bench.notices.contains(&crate::Notice::Divided { epoch: 4, other: NodeId(node) })
    };
    assert!(!divided(&bench, 2) && divided(&bench, 3) && bench.node.sender.stopped.is_none());
    bench.receive_gossip(2, Status { ring_digest: 8, ..status }, &[], Vec::new());
    assert!(divided(&bench, 2) && matches!(bench.sent.last(), Some((_, Message::StateWanted))));
    bench.receive(2, Message::State(Box::new(ClusterState { replicas: 5, ..state(2, 4) })));
    assert!(bench.node.sender.stopped.as_ref().is_some_and(|why| why.contains("so keep it")));
    assert!(matches!(bench.write(), Some(Response::Rejected(_))));
}

#[test]
fn a_leader_whose_directory_is_an_older_copy_asks_all_others_what_they_know() {
    let mut bench = Bench::start(&SimEnv::new(), &state(1, 4), 1);
    // Others remember a higher mark, so the store is an older copy. It may have lost epochs and promises.
    for member in [2, 3] {
        bench.receive_gossip(
            member,
            Status { ring_epoch: 4, ..Status::default() },
            &[(1, 1 << 40)],
            Vec::new(),
        );
    }
    bench.node.define_keyspace("new", ConflictMode::Causal, 3).unwrap();
    let epoch = |bench: &Bench| bench.node.cluster_state().map(|state| state.epoch);
    let grants = |bench: &mut Bench, epoch: u64| {
        bench.sent.clear();
        bench.receive(3, Message::Claim { epoch, state: None });
        bench.run_for(Duration::from_millis(100));
        let granted =
            |(_, message): &(Address, Message)| matches!(message, Message::ClaimAnswer { granted: true, .. });
        bench.sent.iter().any(granted)
    };
    let answer = |state| Message::ClaimAnswer { epoch: 0, granted: false, promised: 2048, state };
    bench.run_for(Duration::from_secs(1));
    bench.receive(2, answer(Box::new(state(1, 4))));
    assert!(!grants(&mut bench, 3072), "it may have promised a later epoch to the third member");
    bench.receive(3, answer(Box::new(state(1, 5))));
    bench.run_for(Duration::from_secs(1));
    assert!(!grants(&mut bench, 3072), "the new state may have other members, so all are asked again");
    for member in [2, 3] {
        bench.receive(member, answer(Box::new(state(1, 5))));
    }
    bench.run_for(Duration::from_secs(1));
    assert_eq!(
        epoch(&bench),
        Some(5),
        "it may have created a later epoch, so it creates no more in this term"
    );
    assert!(!grants(&mut bench, 2048) && grants(&mut bench, 4096) && !grants(&mut bench, 3072));
    // It has promised to accept no state from before epoch 4096.
    bench.receive(3, Message::State(Box::new(state(3, 4095))));
    assert_eq!(epoch(&bench), Some(5));
    bench.receive(3, Message::State(Box::new(state(3, 4096))));
    assert_eq!(epoch(&bench), Some(4096));
}

#[test]
fn a_keyspace_is_used_once_a_majority_has_stored_its_definition() {
    let mut bench = Bench::start(&SimEnv::new(), &state(2, 4), 1);
    for member in [2, 3] {
        bench.receive_gossip(member, Status::default(), &[], Vec::new());
    }
    let mut next = state(2, 5);
    let (id, name, mode) = (KeyspaceId(5), "new".to_owned(), ConflictMode::Causal);
    next.keyspaces.push(KeyspaceDefinition { id, name, mode, replicas: 3 });
    let write = |bench: &mut Bench| {
        bench.answers.clear();
        bench.step(Event::Request { id: RequestId(1), request: Request { keyspace: id, ..request() } });
        bench.answers.pop()
    };
    bench.receive(2, Message::State(Box::new(next)));
    assert!(matches!(write(&mut bench), Some(Response::Rejected(_))), "the leader could lose it");
    // A state of another leader's term may lack the keyspace.
    bench.receive(3, Message::StateKept { epoch: 1024 });
    assert!(matches!(write(&mut bench), Some(Response::Rejected(_))));
    bench.receive(2, Message::StateKept { epoch: 5 });
    assert!(write(&mut bench).is_none(), "the write has begun");
}

#[test]
fn an_older_copy_does_not_count_itself_towards_a_new_keyspace() {
    let mut bench = Bench::start(&SimEnv::new(), &state(2, 4), 1);
    bench.node.cluster.formation.set_directory_lost();
    let mut next = state(2, 5);
    let (id, name, mode) = (KeyspaceId(5), "new".to_owned(), ConflictMode::Causal);
    next.keyspaces.push(KeyspaceDefinition { id, name, mode, replicas: 3 });
    bench.receive(2, Message::State(Box::new(next)));
    assert!(matches!(bench.node.cluster.formation.state_kept(), Message::StateKept { epoch: 0 }));
    bench.receive(2, Message::StateKept { epoch: 5 });
    assert!(bench.node.undecided_keyspaces().is_empty(), "a server would take it for empty");
    for (epoch, is_decided) in [(4, false), (5, true)] {
        bench.node.cluster.formation.on_keyspaces_decided(epoch);
        assert_eq!(bench.node.cluster.formation.is_decided(id), is_decided);
    }
}

#[test]
fn before_the_seal_a_founder_that_lost_its_directory_waits_for_the_epochs_of_others() {
    let unsealed = |epoch| ClusterState { ring: None, ..state(1, epoch) };
    let mut bench = Bench::start(&SimEnv::new(), &unsealed(4), 1);
    // Others remember a higher mark, so the store is an older copy and may have lost epochs.
    bench.receive_gossip(2, Status { ring_epoch: 4, ..Status::default() }, &[(1, 1 << 40)], Vec::new());
    bench.node.define_keyspace("new", ConflictMode::Causal, 3).unwrap();
    bench.run_for(Duration::from_secs(1));
    let epoch = |bench: &Bench| bench.node.cluster_state().map(|state| state.epoch);
    assert_eq!(epoch(&bench), Some(4), "the third member may know of more");
    bench.receive_gossip(3, Status { ring_epoch: 5, ..Status::default() }, &[], bench.itself());
    bench.run_for(Duration::from_secs(1));
    assert_eq!(epoch(&bench), Some(4), "it knows of more");
    bench.receive(3, Message::State(Box::new(unsealed(5))));
    let mut before = bench.itself();
    Arc::make_mut(&mut before[0].info).incarnation += 1;
    for known in [Vec::new(), before] {
        bench.receive_gossip(2, Status { ring_epoch: 5, ..Status::default() }, &[], known);
        bench.run_for(Duration::from_secs(1));
        assert_eq!(
            epoch(&bench),
            Some(5),
            "what was said before its loss may be outdated by what it did then"
        );
    }
    for member in [2, 3] {
        bench.receive_gossip(member, Status { ring_epoch: 5, ..Status::default() }, &[], bench.itself());
    }
    bench.run_for(Duration::from_secs(1));
    assert_eq!(epoch(&bench), Some(7), "it passes over the number that may be given");
    for member in [2, 3] {
        bench.receive_gossip(member, Status { ring_epoch: 7, ..Status::default() }, &[], Vec::new());
    }
    bench.run_for(Duration::from_secs(1));
    let state = bench.node.cluster_state().unwrap();
    assert_eq!((state.epoch, state.keyspaces[1].id), (8, KeyspaceId(8)), "{:?}", state.keyspaces);
}

#[test]
fn a_founder_that_lost_its_directory_before_the_seal_gets_its_identity_back() {
    let unsealed = ClusterState { ring: None, ..state(2, 3) };
    let mut bench = Bench::start(&SimEnv::new(), &unsealed, 1);
    let emptied =
        |at: u64| MemberInfo { id: NodeId(99), ..(*entry(at, 1, 1, Status::default()).info).clone() };
    let answer = |bench: &Bench| {
        let joined = |(to, message): &(Address, Message)| match message {
            Message::Joined(Ok(answer)) if **to == *address(2) => Some(answer.you),
            _ => None,
        };
        bench.sent.iter().find_map(joined)
    };
    bench.receive(3, Message::Join(Box::new(emptied(3))));
    assert_eq!(answer(&bench), None, "the founder is asked, as before");
    bench.receive(2, Message::Join(Box::new(emptied(2))));
    assert_eq!(answer(&bench), Some(NodeId(2)));
}

#[test]
fn a_forwarded_write_that_arrives_twice_is_executed_once() {
    let env = SimEnv::new();
    let mut bench = Bench::start(&env, &state(2, 4), 1);
    let life = bench.node.identity.stored.generation;
    let handed = Message::Forward { question: QuestionId(8), life, request: Box::new(request()) };
    let unknown = |(_, message): &(Address, Message)| {
        matches!(message, Message::ForwardAnswer { response: Response::Unknown { .. }, .. })
    };
    let taken = |bench: &mut Bench| {
        bench.sent.clear();
        bench.receive(3, handed.clone());
        bench.sent.iter().filter(|(_, message)| matches!(message, Message::Write { .. })).count()
    };
    for member in [2, 3] {
        bench.receive_gossip(member, Status::default(), &[], Vec::new());
    }
    assert_eq!(taken(&mut bench), 2, "the other two replicas are told");
    assert_eq!(taken(&mut bench), 0);
    // The node learns of a later generation of its directory while it runs. It still remembers which writes
    // it executed.
    let later = entry(1, life + 50, 3, Status { ready: true, ..Status::default() });
    bench.receive_gossip(2, Status::default(), &[], vec![later]);
    assert!(bench.node.identity.stored.generation > life + 50);
    assert_eq!(taken(&mut bench), 0);
    // The node cannot know which writes the other process with that generation executed.
    bench.sent.clear();
    let other = Message::Forward { question: QuestionId(16), life: life + 50, request: Box::new(request()) };
    bench.receive(3, other);
    assert!(bench.sent.iter().any(unknown), "{:?}", bench.sent);
    drop(bench);
    let mut bench = Bench::start(&env, &state(2, 4), 2);
    for member in [2, 3] {
        bench.receive_gossip(member, Status::default(), &[], Vec::new());
    }
    assert_eq!(taken(&mut bench), 0);
    assert!(bench.sent.iter().any(unknown), "{:?}", bench.sent);
}

#[test]
fn a_member_with_data_only_reports_a_join_address_of_another_cluster() {
    for (sender, reports) in [(2, false), (9, true)] {
        let mut bench = Bench::start(&SimEnv::new(), &state(2, 4), 1);
        bench.node.cluster.config.join = vec![address(sender)];
        let (reply_to, message) = (
            address(sender).as_str().into(),
            Message::Joined(Err(crate::message::JoinRefusal { why: "no".to_owned(), may_pass: false })),
        );
        bench.step(Event::Received(Envelope {
            cluster: CLUSTER + 1,
            from: NodeId(77),
            reply_to,
            sent_millis: WALL,
            message,
        }));
        assert!(bench.node.sender.stopped.is_none() && bench.store.identity().cluster == CLUSTER);
        assert_eq!(bench.problem("other_cluster", Level::Quorum).is_some(), reports);
    }
}

#[test]
fn a_member_that_missed_a_change_is_refused_until_it_has_caught_up() {
    let mut bench = Bench::start(&SimEnv::new(), &state(2, 4), 1);
    for (ring_epoch, is_stored) in [(3, false), (4, true)] {
        bench.run_for(Duration::from_millis(100));
        bench.receive_gossip(3, Status { ring_epoch, ..Status::default() }, &[], Vec::new());
        bench.sent.clear();
        let set = crate::causality::SiblingSet::new();
        bench.receive(3, Message::known(QuestionId(8), KeyspaceId(0), Slice::from("k"), set, false));
        let is_ok = |(_, message): &(Address, Message)| {
            matches!(message, Message::WriteAnswer { result: Ok(()), .. })
        };
        assert_eq!(bench.sent.iter().any(is_ok), is_stored);
    }
}

#[test]
fn a_restarted_node_is_not_ready_until_it_has_heard_from_those_that_it_reaches() {
    let mut bench = Bench::start(&SimEnv::new(), &state(2, 4), 1);
    bench.step(Event::PeerLost(address(3).as_str().into()));
    let unheard = bench.problem("not_heard", Level::Quorum).unwrap();
    assert!(unheard.severity == Severity::NotReady && unheard.text.contains(&address(2)), "{unheard:?}");
    bench.receive_gossip(2, current(), &[], Vec::new());
    assert_eq!(bench.problem("not_heard", Level::Quorum), None);
}

#[test]
fn too_few_copies_in_a_data_centre_are_reported_at_local_levels() {
    let mut split = state(2, 4);
    split.members[2].dc = "dc2".to_owned();
    let bench = Bench::start(&SimEnv::new(), &split, 1);
    let problem = bench.problem("few_local_copies", Level::LocalQuorum).unwrap();
    assert!(
        problem.text.contains("100 % of the keys") && problem.text.contains("--replicas 6"),
        "{problem:?}"
    );
    assert_eq!(bench.problem("few_local_copies", Level::Quorum), None);
}

#[test]
fn a_paused_keyspace_names_the_member_that_it_waits_for() {
    let next_mode = Some(ConflictMode::Linearizable);
    let resize =
        Some(crate::Resize { keyspace: KeyspaceId(0), other_replicas: 3, is_copying: false, next_mode });
    let mut bench = Bench::start(&SimEnv::new(), &ClusterState { resize, ..state(2, 4) }, 1);
    bench.step(Event::PeerLost(address(3).as_str().into()));
    let paused = bench.problem("keyspace_paused", Level::Quorum).unwrap();
    assert!(paused.severity == Severity::NotReady && paused.text.contains(&address(3)), "{paused:?}");
}

#[test]
fn a_store_without_its_data_acknowledges_no_write_until_all_members_know_the_epoch() {
    let mut bench = Bench::start(&SimEnv::new(), &state(2, 4), 1);
    for (epoch_of_third, acknowledges) in [(3, false), (4, true)] {
        for (member, ring_epoch) in [(2, 4), (3, epoch_of_third)] {
            bench.receive_gossip(member, Status { ring_epoch, ..Status::default() }, &[], Vec::new());
        }
        bench.run_for(Duration::from_millis(100));
        bench.node.data.replica.ready = false;
        let set = crate::causality::SiblingSet::new();
        bench.receive(2, Message::known(QuestionId(8), KeyspaceId(0), Slice::from("k"), set, false));
        let is_stored = |(_, message): &(Address, Message)| {
            matches!(message, Message::WriteAnswer { result: Ok(()), .. })
        };
        assert_eq!(bench.sent.iter().any(is_stored), acknowledges);
    }
}

#[test]
fn a_removed_node_that_promised_a_later_epoch_learns_of_its_removal_from_a_majority() {
    let mut bench = Bench::start(&SimEnv::new(), &state(2, 4), 1);
    let promise = crate::formation::Promise { epoch: 1 << 20, is_forgetful: false };
    bench.node = bench.node.with_decisions(crate::formation::Decisions { promise, ..Default::default() });
    let mut without = state(2, 5);
    without.members.remove(0);
    without.former.left.push(NodeId(1));
    let placed =
        |m: &MemberRecord| RingMember { id: m.id, weight: 1, zone: m.zone.clone(), dc: m.dc.clone() };
    without.ring = Ring::place(16, 2, &without.members.iter().map(placed).collect::<Vec<_>>(), None).ok();
    for (member, epoch) in [(2, 4), (3, 5)] {
        bench.receive(member, Message::State(Box::new(without.clone())));
        bench.run_for(Duration::from_millis(100));
        assert_eq!(bench.node.cluster_state().unwrap().epoch, epoch);
    }
}

#[test]
fn to_forget_warns_of_every_quorum_that_may_have_had_the_only_copies_of_a_write() {
    let in_dc = |member: u64| MemberRecord { dc: format!("dc{}", member.div_ceil(3)), ..record(member) };
    let mut bench = Bench::start(&SimEnv::new(), &state_of((1..=6).map(in_dc).collect(), 2, 4), 1);
    let warns = |bench: &Bench, gone: &[u64]| {
        let risks = bench.node.risks_of_forgetting(&Vec::from_iter(gone.iter().copied().map(NodeId)));
        risks.iter().any(|risk| risk.contains("100 % of the keys, the latest acknowledged writes"))
    };
    assert!(warns(&bench, &[4, 5]) && !warns(&bench, &[3, 4]));
    // A member that rebuilds counts like one that is gone.
    bench.receive_gossip(5, Status { ready: false, ..current() }, &[], Vec::new());
    assert!(warns(&bench, &[4]) && !warns(&bench, &[3]));
    bench.node.data.replica.ready = false;
    assert!(warns(&bench, &[3]));
}

#[test]
fn two_of_five_members_are_forgotten_together() {
    let mut bench = Bench::start(&SimEnv::new(), &state_of((1..=5).map(record).collect(), 2, 4), 1);
    for _ in 0..20 {
        bench.run_for(Duration::from_millis(500));
        for member in [2, 3] {
            bench.receive_gossip(member, Status { ready: true, ..current() }, &[], Vec::new());
        }
    }
    assert_eq!(bench.node.forget(&[NodeId(4), NodeId(5)], true), Ok(()));
}

#[test]
fn a_joining_node_takes_over_if_all_other_members_are_gone() {
    let mut joining = state_of(vec![record(2)], 2, 4);
    (joining.replicas, joining.keyspaces[0].replicas) = (3, 3);
    joining.members.insert(0, record(1));
    let mut bench = Bench::start(&SimEnv::new(), &joining, 1);
    assert_eq!(bench.node.cluster_state().unwrap().joining(), Some(NodeId(1)));
    bench.run_for(Duration::from_secs(10));
    assert!(bench.node.forget(&[NodeId(2)], false).unwrap_err().contains("have no copy left"));
    assert_eq!(bench.node.forget(&[NodeId(2)], true), Ok(()));
    bench.run_for(Duration::from_secs(1));
    let state = bench.node.cluster_state().unwrap();
    assert!(state.voters().eq([NodeId(1)]) && !state.is_changing(), "{state:?}");
}

#[test]
fn a_node_that_was_forgotten_during_its_drain_keeps_its_data() {
    for is_forgotten in [false, true] {
        let mut bench = Bench::start(&SimEnv::new(), &state(2, 4), 1);
        bench.step(Event::Drain);
        let mut without = state_of(vec![record(2), record(3)], 2, 5);
        let former = if is_forgotten { &mut without.former.forgotten } else { &mut without.former.left };
        former.push(NodeId(1));
        bench.receive(2, Message::State(Box::new(without)));
        let why = bench.node.sender.stopped.unwrap();
        assert_eq!(why.contains("its data is on the others"), !is_forgotten, "{why}");
    }
}

#[test]
fn a_copy_from_before_the_seal_believes_a_member_that_it_does_not_know() {
    let unsealed = ClusterState { ring: None, ..state_of(vec![record(1), record(2)], 2, 2) };
    let mut bench = Bench::start(&SimEnv::new(), &unsealed, 1);
    bench.receive_gossip(3, current(), &[(1, 1 << 40)], Vec::new());
    bench.receive(3, Message::State(Box::new(state(2, 4))));
    assert!(bench.node.cluster.formation.is_sealed() && !bench.node.data.replica.answers_reads());
}

#[test]
fn a_copy_from_during_its_join_rebuilds_as_the_member_that_it_has_become() {
    let joining = ClusterState { ring: state_of(vec![record(2), record(3)], 2, 4).ring, ..state(2, 4) };
    let mut bench = Bench::start(&SimEnv::new(), &joining, 1);
    let has_said = |bench: &Bench, words: &str| format!("{:?}", bench.notices).contains(words);
    for member in [2, 3] {
        bench.receive_gossip(member, Status { ring_epoch: 5, ..current() }, &[(1, 1 << 40)], Vec::new());
    }
    bench.run_for(Duration::from_millis(100));
    assert!(has_said(&bench, "this node joins") && !has_said(&bench, "this store lost data"));
    bench.receive(2, Message::State(Box::new(state(2, 5))));
    assert!(has_said(&bench, "this store lost data"));
}

#[test]
fn a_sole_voter_goes_on_after_it_has_refused_the_state_of_an_old_copy() {
    let mut mine = state_of(vec![record(1)], 1, 4);
    mine.former.left.push(NodeId(2));
    let mut bench = Bench::start(&SimEnv::new(), &mine, 1);
    let ahead = Status { ring_epoch: 9, sealed: true, ..Status::default() };
    bench.receive_gossip(2, ahead, &[], Vec::new());
    assert!(bench.node.cluster.formation.is_listening());
    bench.receive(2, Message::State(Box::new(state_of(vec![record(2)], 2, 9))));
    for _ in 0..2 {
        bench.run_for(Duration::from_millis(100));
        assert!(matches!(bench.write(), Some(Response::Written { .. })));
        bench.receive_gossip(2, ahead, &[], Vec::new());
    }
    assert_eq!(bench.node.cluster_state().map(|state| state.epoch), Some(4));
}
