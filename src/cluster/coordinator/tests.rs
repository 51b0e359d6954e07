//! Tests of single requests: which questions a coordinator sends, to which nodes, and which answers suffice.

use super::*;
use crate::causality::{Actor, ConflictMode, Dot, Sibling, VectorClock};
use crate::cluster_view::MemberView;
use crate::event::{Effect, Moment, RequestId};
use crate::message::Message;
use crate::outbox::Sender;
use crate::request::Level;
use crate::ring::{Ring, RingMember};
use crate::store::{Change, Copy, KeyspaceDefinition, KeyspaceId, StoreOperation, StoreOutcome};
use esker::{Durability, Slice};

pub(super) const KEYSPACE: KeyspaceId = KeyspaceId(1);
pub(super) const ME: NodeId = NodeId(1);

/// A coordinator with the other parts of its node. It collects all effects.
pub(super) struct Bench {
    pub(super) coordinator: Coordinator,
    config: NodeConfig,
    pub(super) view: ClusterView,
    replica: Replica,
    handoff: Handoff,
    pub(super) sender: Sender,
    effects: Vec<Effect>,
    pub(super) now: Duration,
}

impl Bench {
    /// Creates node 1 of a cluster of `nodes` nodes, with three replicas of each key.
    pub(super) fn new(nodes: u64) -> Bench {
        let address = |node: u64| Address::from(format!("host-{node}:7000").as_str());
        let entry = |node: u64| MemberView {
            epoch: None,
            periods: Some(crate::causality::PeriodReport::default()),
            address: address(node),
            dc: "dc1".to_owned(),
            generation: Some(5),
            alive: true,
            ready: true,
            writable: true,
            empty: false,
        };
        let member = |node: u64| RingMember {
            id: NodeId(node),
            weight: 1,
            zone: "z1".to_owned(),
            dc: "dc1".to_owned(),
        };
        let members: Vec<RingMember> = (1..=nodes).map(member).collect();
        let keyspace = KeyspaceDefinition {
            id: KEYSPACE,
            name: "k".to_owned(),
            mode: ConflictMode::Causal,
            replicas: 3,
        };
        let view = ClusterView {
            me: ME,
            members: (1..=nodes).map(|node| (NodeId(node), entry(node))).collect(),
            ring: Some(Ring::place(16, 3, &members, None).unwrap()),
            keyspaces: vec![keyspace],
            ..ClusterView::default()
        };
        let mut replica = Replica::new(true);
        replica.identity_verified = true;
        Bench {
            coordinator: Coordinator::default(),
            config: NodeConfig::new("host-1:7000"),
            view,
            replica,
            handoff: Handoff::default(),
            sender: Sender::new(1, ME, &address(1)),
            effects: Vec::new(),
            now: Duration::from_secs(100),
        }
    }

    /// Returns a key that this node stores if `is_here` is true, or a key that it does not store otherwise.
    fn key(&self, is_here: bool) -> Slice {
        let mut keys = (0..).map(|n| Slice::from(format!("key {n}").into_bytes()));
        keys.find(|key| self.view.replicas(KEYSPACE, key).into_all().contains(&ME) == is_here).unwrap()
    }

    /// Runs `step` and returns its effects.
    pub(super) fn run(&mut self, step: impl FnOnce(&mut Coordinator, &mut NodeEnv<'_, '_>)) -> Vec<Effect> {
        let now = Moment { monotonic: self.now, wall_millis: 1_700_000_000_000 };
        let mut node_env = NodeEnv {
            out: &mut self.sender.outbox(now, &mut self.effects),
            config: &self.config,
            view: &self.view,
            replica: &mut self.replica,
            handoff: &mut self.handoff,
            may_create_versions: true,
        };
        step(&mut self.coordinator, &mut node_env);
        std::mem::take(&mut self.effects)
    }

    pub(super) fn request(&mut self, level: Level, operation: Operation) -> Vec<Effect> {
        let request = Request {
            keyspace: KEYSPACE,
            operation,
            level,
            sloppy: false,
            durability: Durability::Synced,
            timeout: Duration::from_secs(1),
        };
        self.run(|coordinator, node_env| {
            coordinator.request(Requester::Client(RequestId(1)), request, node_env);
        })
    }

    pub(super) fn put(&mut self, level: Level, key: &Slice, context: Option<Context>) -> Vec<Effect> {
        let change = Change::Put { value: "v".into(), expires_at: None };
        self.request(level, Operation::Write { key: key.clone(), change, context })
    }

    /// Reports the outcome of the last store operation among `effects`.
    fn stored(&mut self, effects: &[Effect], outcome: StoreOutcome) -> Vec<Effect> {
        let asked = effects.iter().rev().find_map(|effect| match effect {
            Effect::Store { ticket, .. } => Some(*ticket),
            _ => None,
        });
        let mut result = None;
        let view = std::mem::take(&mut self.view);
        let replica = &mut result;
        self.run(|_, node_env| {
            *replica = node_env.replica.on_store_outcome(asked.unwrap(), outcome, &view, node_env.out)
        });
        self.view = view;
        match result {
            Some((question, outcome)) => {
                self.run(|coordinator, node_env| coordinator.on_version_result(question, outcome, node_env))
            }
            None => Vec::new(),
        }
    }
}

/// The messages among `effects`, each with the number of its recipient.
pub(super) fn sent(effects: &[Effect]) -> Vec<(u64, &Message)> {
    let node = |to: &Address| to.trim_start_matches("host-").trim_end_matches(":7000").parse().unwrap();
    let mut sent = Vec::new();
    for effect in effects {
        if let Effect::Send { to, envelope } = effect {
            sent.push((node(to), &envelope.message));
        }
    }
    sent
}

pub(super) fn response(effects: &[Effect]) -> Option<&Response> {
    effects.iter().find_map(|effect| match effect {
        Effect::Respond { response, .. } => Some(response),
        _ => None,
    })
}

fn question(message: &Message) -> QuestionId {
    match message {
        Message::Page { question, .. } | Message::Read { question, .. } | Message::Write { question, .. } => {
            *question
        }
        other => panic!("{other:?} is no question"),
    }
}

fn dot(actor: u64, counter: u64) -> Dot {
    Dot { actor: Actor(actor), counter }
}

fn set(dots: &[Dot]) -> SiblingSet {
    let siblings = dots.iter().map(|&dot| Sibling::value(dot, "v".into(), None)).collect();
    SiblingSet::from_parts(VectorClock::new(), siblings)
}

#[test]
fn a_scan_waits_only_for_the_replicas_that_its_level_needs() {
    let mut bench = Bench::new(3);
    let scan = Operation::Scan { from: Vec::new(), limit: 10, values: true };
    let asked = bench.request(Level::Quorum, scan);
    let (own, other) = (question(&bench.sender.local.pop_front().unwrap()), question(sent(&asked)[0].1));
    let first = bench.run(|c, node_env| {
        c.on_answer(Message::PageAnswer { question: own, ready: true, result: Ok(Page::default()) }, node_env)
    });
    assert!(response(&first).is_none(), "one of three is no quorum");
    let second = bench.run(|c, node_env| {
        c.on_answer(
            Message::PageAnswer { question: other, ready: true, result: Ok(Page::default()) },
            node_env,
        )
    });
    assert!(matches!(response(&second), Some(Response::Scanned { .. })), "two are");
}

#[test]
fn a_node_with_an_incomplete_page_does_not_count_and_is_healed() {
    let mut bench = Bench::new(3);
    let key = bench.key(true);
    let scan = Operation::Scan { from: Vec::new(), limit: 10, values: true };
    let asked = bench.request(Level::Quorum, scan);
    let own = question(&bench.sender.local.pop_front().unwrap());
    let others: Vec<(u64, QuestionId)> =
        sent(&asked).iter().map(|(node, message)| (*node, question(message))).collect();
    bench.run(|c, node_env| {
        c.on_answer(Message::PageAnswer { question: own, ready: true, result: Ok(Page::default()) }, node_env)
    });
    let page = Page { unreadable: vec![key.clone()], ..Page::default() };
    let healing = bench.run(|c, node_env| {
        c.on_answer(Message::PageAnswer { question: others[0].1, ready: true, result: Ok(page) }, node_env)
    });
    assert!(response(&healing).is_none());
    // The coordinator reads the two other replicas, and sends the joined result to the damaged one.
    let reads: Vec<QuestionId> = bench
        .sender
        .local
        .drain(..)
        .map(|m| question(&m))
        .chain(sent(&healing).iter().map(|(_, m)| question(m)))
        .collect();
    assert_eq!(reads.len(), 2);
    assert!(sent(&healing).iter().all(|(node, _)| *node == others[1].0));
    bench.run(|c, node_env| {
        c.on_answer(Message::ReadAnswer { question: reads[0], result: Ok(set(&[dot(7, 1)])) }, node_env)
    });
    let both = bench.run(|c, node_env| {
        c.on_answer(Message::ReadAnswer { question: reads[1], result: Ok(set(&[dot(8, 2)])) }, node_env)
    });
    let (to, write) = sent(&both)[0];
    let Message::Write { heals: true, set: known, key: of, .. } = write else { panic!("{write:?}") };
    assert_eq!((to, of, known), (others[0].0, &key, &set(&[dot(7, 1), dot(8, 2)])));
    let done = bench.run(|c, node_env| {
        c.on_answer(Message::WriteAnswer { question: question(write), result: Ok(()) }, node_env)
    });
    assert!(done.is_empty());
    assert_eq!(bench.coordinator.counters().healed, 1);
}

#[test]
fn one_other_replica_of_three_is_not_enough_to_heal() {
    let mut bench = Bench::new(3);
    let key = bench.key(true);
    bench.view.members.get_mut(&NodeId(3)).unwrap().ready = false;
    let damaged = DamagedRecord::new(KEYSPACE, key, NodeId(2));
    let effects = bench.run(|c, node_env| c.heal(damaged, node_env));
    assert!(effects.is_empty() && bench.sender.local.is_empty());
}

#[test]
fn healing_waits_for_a_slow_replica_that_it_needs() {
    let mut bench = Bench::new(3);
    let damaged = DamagedRecord::new(KEYSPACE, bench.key(true), NodeId(2));
    let asked = bench.run(|c, node_env| c.heal(damaged, node_env));
    let (own, other) = (question(&bench.sender.local.pop_front().unwrap()), question(sent(&asked)[0].1));
    let answer = |question| Message::ReadAnswer { question, result: Ok(set(&[dot(7, 1)])) };
    bench.run(|c, node_env| c.on_answer(answer(own), node_env));
    for _ in 0..30 {
        bench.now += Duration::from_secs(1);
        assert!(bench.run(|c, node_env| c.tick(node_env)).is_empty());
    }
    let healing = bench.run(|c, node_env| c.on_answer(answer(other), node_env));
    assert!(matches!(sent(&healing)[..], [(2, Message::Write { heals: true, .. })]));
}

#[test]
fn a_forwarded_write_keeps_its_clients_deadline() {
    let mut bench = Bench::new(3);
    let key = bench.key(true);
    let creating = bench.put(Level::Quorum, &key, None);
    bench.now += Duration::from_millis(600);
    let failure = StoreFailure::ReadOnly("the disk is full".to_owned());
    let forwarded = bench.stored(&creating, StoreOutcome::Failed(failure));
    let (_, message) = sent(&forwarded)[0];
    let Message::Forward { life: 5, request, .. } = message else { panic!("{message:?}") };
    assert!(request.timeout < Duration::from_millis(400), "{:?}", request.timeout);
    bench.now += Duration::from_millis(400);
    let over = bench.run(|coordinator, node_env| coordinator.tick(node_env));
    assert!(matches!(response(&over), Some(Response::Unknown { .. })));
}

#[test]
fn a_fallback_that_coordinates_waits_for_all_its_copies() {
    let mut bench = Bench::new(4);
    let key = bench.key(false);
    bench.view.members.iter_mut().filter(|(node, _)| **node != ME).for_each(|(_, e)| e.alive = false);
    let creating = bench.put(Level::Any, &key, None);
    let Some(Effect::Store { operation: StoreOperation::Mint { copy: Copy::For(_), .. }, ticket }) =
        creating.first()
    else {
        panic!("{creating:?}")
    };
    let created = StoreOutcome::Minted { set: set(&[dot(9, 1)]), context: Context::default(), truncated: 0 };
    bench.stored(&creating, created);
    let copies: Vec<QuestionId> = bench.sender.local.drain(..).map(|message| question(&message)).collect();
    assert_eq!(copies.len(), 2, "of three replicas");
    let answered = bench.run(|c, node_env| {
        c.on_answer(Message::WriteAnswer { question: copies[0], result: Ok(()) }, node_env)
    });
    let Some(Response::Written { acks: 0, fallbacks: 1, .. }) = response(&answered) else {
        panic!("{answered:?}")
    };
    let ticket = *ticket;
    bench.run(|_, node_env| node_env.replica.on_durable(ticket, Ok(()), node_env.out));
    let Some(Message::WriteAnswer { question: own, .. }) = bench.sender.local.pop_front() else {
        panic!("no answer")
    };
    bench.run(|c, node_env| c.on_answer(Message::WriteAnswer { question: own, result: Ok(()) }, node_env));
    assert_eq!(bench.coordinator.tasks.len(), 1, "one copy is not durable yet");
    bench.run(|c, node_env| {
        c.on_answer(Message::WriteAnswer { question: copies[1], result: Ok(()) }, node_env)
    });
    assert!(bench.coordinator.tasks.is_empty());
}

/// Lets this node's store create the version `own` and make it durable. Returns the questions to the others.
fn create(bench: &mut Bench, creating: &[Effect], own: Dot) -> Vec<QuestionId> {
    let [Effect::Store { ticket, .. }] = creating else { panic!("{creating:?}") };
    let created = StoreOutcome::Minted { set: set(&[own]), context: Context::default(), truncated: 0 };
    let sending = bench.stored(creating, created);
    bench.run(|_, node_env| node_env.replica.on_durable(*ticket, Ok(()), node_env.out));
    let durable = bench.sender.local.pop_front().unwrap();
    assert!(bench.run(|c, node_env| c.on_answer(durable, node_env)).is_empty());
    sent(&sending).iter().map(|(_, message)| question(message)).collect()
}

fn report(bench: &mut Bench, question: QuestionId, missed: Dot) -> Vec<Effect> {
    let unseen = Some(Unseen { clock: VectorClock::from_iter([missed]), is_overtaken: false });
    bench.run(|c, node_env| c.on_answer(Message::WriteReport { question, ready: true, unseen }, node_env))
}

fn acknowledge(bench: &mut Bench, question: QuestionId) -> Vec<Effect> {
    bench.run(|c, node_env| c.on_answer(Message::WriteAnswer { question, result: Ok(()) }, node_env))
}

#[test]
fn an_overwrite_that_has_missed_a_write_is_acknowledged_only_in_its_second_round() {
    let mut bench = Bench::new(3);
    let creating = bench.put(Level::Quorum, &bench.key(true), None);
    let first = create(&mut bench, &creating, dot(1, 5));
    let rewriting = report(&mut bench, first[0], dot(2, 9));
    let [Effect::Store { operation: StoreOperation::Mint { seen: Some(seen), .. }, .. }] = &rewriting[..]
    else {
        panic!("{rewriting:?}")
    };
    assert!(seen.covers(dot(1, 5)) && seen.covers(dot(2, 9)));
    let second = create(&mut bench, &rewriting, dot(1, 6));
    assert!(acknowledge(&mut bench, first[1]).is_empty());
    assert!(matches!(response(&acknowledge(&mut bench, second[0])), Some(Response::Written { .. })));
}

#[test]
fn a_report_after_the_answer_replaces_nothing() {
    let mut bench = Bench::new(3);
    let creating = bench.put(Level::Quorum, &bench.key(true), None);
    let first = create(&mut bench, &creating, dot(1, 5));
    assert!(matches!(response(&acknowledge(&mut bench, first[0])), Some(Response::Written { .. })));
    assert!(report(&mut bench, first[1], dot(2, 9)).is_empty());
    assert!(bench.coordinator.tasks.is_empty());
}

#[test]
fn an_overwrite_whose_second_version_fails_is_neither_rejected_nor_forwarded() {
    let mut bench = Bench::new(3);
    let creating = bench.put(Level::Quorum, &bench.key(true), None);
    let first = create(&mut bench, &creating, dot(1, 5));
    let rewriting = report(&mut bench, first[0], dot(2, 9));
    let failed = bench.stored(&rewriting, StoreOutcome::Failed(StoreFailure::Busy("stalled".to_owned())));
    assert!(matches!(response(&failed), Some(Response::Unknown { .. })) && sent(&failed).is_empty());
}

/// A context may list exceptions (unseen writes) that this store lacks. They are fetched before the new
/// version is created.
#[test]
fn unknown_exceptions_are_fetched_before_the_version_is_created() {
    let mut bench = Bench::new(3);
    let key = bench.key(true);
    let beside = dot(7, 3);
    let seen = Context::new([dot(7, 5)].into_iter().collect(), vec![beside]);
    let creating = bench.put(Level::Quorum, &key, Some(seen));
    let behind = StoreOutcome::Failed(StoreFailure::BehindContext { missing: beside });
    let asking = bench.stored(&creating, behind.clone());
    let reads: Vec<QuestionId> = sent(&asking).iter().map(|(_, message)| question(message)).collect();
    assert_eq!(reads.len(), 2);
    bench.run(|c, node_env| {
        c.on_answer(Message::ReadAnswer { question: reads[0], result: Ok(SiblingSet::new()) }, node_env)
    });
    assert!(bench.sender.local.is_empty(), "that one knows of nothing");
    let known = set(&[beside, dot(7, 5)]);
    bench.run(|c, node_env| {
        c.on_answer(Message::ReadAnswer { question: reads[1], result: Ok(known.clone()) }, node_env)
    });
    let Some(Message::Write { question: result, set: learned, .. }) = bench.sender.local.pop_front() else {
        panic!("this store is told")
    };
    assert_eq!(learned, known);
    let again = bench
        .run(|c, node_env| c.on_answer(Message::WriteAnswer { question: result, result: Ok(()) }, node_env));
    assert!(
        matches!(&again[..], [Effect::Store { operation: StoreOperation::Mint { .. }, .. }]),
        "{again:?}"
    );
}

#[test]
fn a_context_with_exceptions_that_no_replica_knows_is_rejected() {
    let mut bench = Bench::new(3);
    let key = bench.key(true);
    let seen = Context::new([dot(7, 5)].into_iter().collect(), vec![dot(7, 3)]);
    for answers in [0, 1, 2] {
        let creating = bench.put(Level::Quorum, &key, Some(seen.clone()));
        let behind = StoreOutcome::Failed(StoreFailure::BehindContext { missing: dot(7, 3) });
        let asking = bench.stored(&creating, behind);
        let reads: Vec<QuestionId> = sent(&asking).iter().map(|(_, message)| question(message)).collect();
        let mut last = Vec::new();
        for &read in reads.iter().take(answers) {
            assert!(response(&last).is_none());
            last = bench.run(|c, node_env| {
                c.on_answer(Message::ReadAnswer { question: read, result: Ok(SiblingSet::new()) }, node_env)
            });
        }
        if answers < 2 {
            bench.now += Duration::from_secs(1);
            last = bench.run(|coordinator, node_env| coordinator.tick(node_env));
        }
        let Some(Response::Rejected(Rejection::NotReady(why))) = response(&last) else { panic!("{last:?}") };
        assert!(why.contains("context of that read"), "{why}");
        assert!(bench.coordinator.tasks.is_empty() && bench.sender.local.is_empty());
    }
}

#[test]
fn while_partitions_move_a_request_needs_enough_replicas_of_both_rings() {
    let mut bench = Bench::new(3);
    let previous = bench.view.ring.take().unwrap();
    let newest = RingMember { id: NodeId(4), ..previous.members()[0].clone() };
    (bench.view.ring, bench.view.other_ring) = (previous.with_share(newest).ok(), Some(previous));
    let moved = |key: &Slice| bench.view.replicas(KEYSPACE, key).ring.contains(&NodeId(4));
    let key = (0..).map(|n| Slice::from(format!("key {n}").into_bytes())).find(moved).unwrap();
    let replicas = bench.view.replicas(KEYSPACE, &key);
    let (stay, leaves): (Vec<NodeId>, Vec<NodeId>) =
        (1..=3).map(NodeId).partition(|node| replicas.ring.contains(node));
    let is_met = |level, nodes: &[NodeId]| bench.view.quota(level, &replicas).unwrap().is_met(nodes);
    let ([one, other], [leaving], new) =
        (stay[..].try_into().unwrap(), leaves[..].try_into().unwrap(), NodeId(4));
    assert!(is_met(Level::Quorum, &[one, other]) && is_met(Level::Quorum, &[one, leaving, new]));
    assert!(!is_met(Level::Quorum, &[one, new]) && !is_met(Level::Quorum, &[one, leaving]));
    assert!(is_met(Level::One, &[one]) && !is_met(Level::One, &[new]) && !is_met(Level::One, &[leaving]));
    assert!(is_met(Level::All, &replicas.clone().into_all()) && !is_met(Level::All, &[one, other, new]));
}

#[test]
fn a_node_that_copies_a_partition_gets_its_writes_but_does_not_count() {
    let mut bench = Bench::new(4);
    let ring = bench.view.ring.clone().unwrap();
    (bench.view.other_ring, bench.view.leaving) = (ring.without(NodeId(4)).ok(), Some(NodeId(4)));
    bench.view.is_copying = true;
    let is_here = |key: &Slice| {
        bench.view.counts(KEYSPACE, key, ME) && !bench.view.next_replicas(KEYSPACE, key).is_empty()
    };
    let key = (0..).map(|n| Slice::from(format!("key {n}").into_bytes())).find(is_here).unwrap();
    let [copier] = bench.view.next_replicas(KEYSPACE, &key)[..] else { panic!("it gets one new replica") };
    assert!(bench.view.is_replica(KEYSPACE, &key, copier) && !bench.view.counts(KEYSPACE, &key, copier));
    let replicas = bench.view.replicas(KEYSPACE, &key);
    assert!(replicas.ring.contains(&NodeId(4)) && !replicas.clone().into_all().contains(&copier));
    bench.view.is_copying = false;
    assert!(bench.view.is_moving() && bench.view.next_replicas(KEYSPACE, &key).is_empty());
}
