//! Tests of single proposals. The test answers for all stores, including that of this node.

use crate::causality::{ConflictMode, Context, SiblingSet, VectorClock};
use crate::consensus::{Ballot, Group, vote_for};
use crate::coordinator::proposer::LIFETIME;
use crate::coordinator::tests::{Bench, KEYSPACE, ME, response, sent};
use crate::event::Effect;
use crate::id::NodeId;
use crate::message::{EarlyPromise, Message, QuestionId, Refusal};
use crate::request::{Level, Operation, Response};
use crate::store::{Change, Page, Record, StoreOutcome, Vote, sibling_of};
use esker::Slice;

const OTHER: NodeId = NodeId(2);

/// Returns a three-node cluster with a linearizable keyspace, and a key for which this node is the proposer.
fn proposing() -> (Bench, Slice) {
    with_key_of(ME)
}

fn with_key_of(proposer: NodeId) -> (Bench, Slice) {
    let mut bench = Bench::new(3);
    bench.view.keyspaces[0].mode = ConflictMode::Linearizable;
    let mut keys = (0..).map(|n| Slice::from(format!("key {n}").into_bytes()));
    let key = keys.find(|key| bench.view.replicas(KEYSPACE, key).ring[0] == proposer).unwrap();
    (bench, key)
}

/// Returns the vote requests among `effects`.
fn asked(effects: &[Effect]) -> Vec<(QuestionId, Vote)> {
    let vote = |(_, message): (u64, &Message)| match message {
        Message::Vote { question, vote, .. } => Some((*question, vote.clone())),
        _ => None,
    };
    sent(effects).into_iter().filter_map(vote).collect()
}

/// Takes the last vote request that this node sent to its own store.
fn asked_here(bench: &mut Bench) -> (QuestionId, Vote) {
    match bench.sender.local.pop_back() {
        Some(Message::Vote { question, vote, .. }) => (question, vote),
        other => panic!("{other:?} asks for no vote"),
    }
}

fn records(key: &Slice, set: SiblingSet) -> Vec<Record> {
    vec![Record { key: key.clone(), set }]
}

fn promise(bench: &mut Bench, question: QuestionId, key: &Slice, set: SiblingSet) -> Vec<Effect> {
    let page = Page { records: records(key, set), ..Page::default() };
    bench.run(|coordinator, env| {
        coordinator.on_answer(Message::PageAnswer { question, ready: true, result: Ok(page) }, env)
    })
}

/// Makes this node's store grant the last accept request. The other replicas answer with `result`.
fn accept(bench: &mut Bench, result: Result<(), Refusal>) -> (Ballot, Vec<Effect>) {
    let (question, Vote::Accept { ballot, .. }) = asked_here(bench) else { panic!("no accept") };
    let asking = bench.run(|coordinator, env| {
        coordinator.on_version_result(question, StoreOutcome::Accepted, env);
        coordinator.on_answer(Message::WriteAnswer { question, result: Ok(()) }, env);
    });
    let effects = bench.run(|coordinator, env| {
        for (question, _) in asked(&asking) {
            coordinator.on_answer(Message::WriteAnswer { question, result: result.clone() }, env);
        }
    });
    (ballot, effects)
}

/// Starts a read, and returns the id of a vote request that the read sends to another node.
fn ask_once(bench: &mut Bench, key: &Slice) -> QuestionId {
    asked(&bench.request(Level::Quorum, Operation::Get { key: key.clone(), context: None }))[0].0
}

fn receive_early(bench: &mut Bench, key: &Slice, quoted: QuestionId) {
    let (ballot, records) = (Ballot::at(5), records(key, SiblingSet::new()));
    let promise = EarlyPromise { quoted, keyspace: KEYSPACE, epoch: bench.view.epoch, ballot, records };
    bench.coordinator.early_promises().receive(OTHER, promise, bench.now);
}

/// A vote request without a ballot only reads. A real prepare has a ballot, which the replica must promise.
#[test]
fn a_read_takes_one_round_trip_when_nobody_writes() {
    for proposer in [ME, OTHER] {
        let (mut bench, key) = with_key_of(proposer);
        let dot = Ballot::at(5).dot(Group::of(&key).hash(), 0, &key);
        let held = vote_for(sibling_of(Change::Put { value: "v".into(), expires_at: None }, dot));
        let asking = bench.request(Level::Quorum, Operation::Get { key: key.clone(), context: None });
        let (here, others) = (asked_here(&mut bench), asked(&asking));
        assert_eq!((others.len(), sent(&asking).len()), (1, 1), "{asking:?}");
        for (_, vote) in others.iter().chain([&here]) {
            assert_eq!(*vote, Vote::Prepare { ballot: None, keys: vec![key.clone()] });
        }
        assert!(promise(&mut bench, here.0, &key, held.clone()).is_empty());
        let effects = promise(&mut bench, others[0].0, &key, held);
        let Some(Response::Found { versions, .. }) = response(&effects) else { panic!("{effects:?}") };
        assert!(matches!(&versions[..], [only] if only.dot == dot), "{versions:?}");
        assert!(
            sent(&effects).is_empty() && bench.sender.local.is_empty(),
            "{effects:?} {:?}",
            bench.sender.local
        );
    }
}

#[test]
fn a_read_asks_the_third_voter_if_the_second_is_late_or_disagrees() {
    for is_late in [true, false] {
        let (mut bench, key) = proposing();
        let dot = Ballot::at(5).dot(Group::of(&key).hash(), 0, &key);
        let held = vote_for(sibling_of(Change::Put { value: "v".into(), expires_at: None }, dot));
        let (second, (first, _)) = (ask_once(&mut bench, &key), asked_here(&mut bench));
        promise(&mut bench, first, &key, held.clone());
        let asking = if is_late {
            bench.now += std::time::Duration::from_millis(10);
            bench.run(|coordinator, env| coordinator.tick(env))
        } else {
            promise(&mut bench, second, &key, SiblingSet::new())
        };
        let [(third, Vote::Prepare { ballot: None, .. })] = asked(&asking)[..] else { panic!("{asking:?}") };
        let effects = promise(&mut bench, third, &key, held);
        assert!(
            matches!(response(&effects), Some(Response::Found { versions, .. }) if versions[0].dot == dot),
            "{effects:?}"
        );
    }
}

/// Copied records have no votes, so a read of them may need a proposal.
#[test]
fn a_read_is_not_handed_to_a_proposer_that_stays_silent() {
    let (mut bench, key) = with_key_of(OTHER);
    let dot = Ballot::at(5).dot(Group::of(&key).hash(), 0, &key);
    let copied = SiblingSet::from_parts(VectorClock::new(), vec![sibling_of(Change::Delete, dot)]);
    let wait = |bench: &mut Bench, millis| {
        bench.now += std::time::Duration::from_millis(millis);
        bench.run(|coordinator, env| coordinator.tick(env))
    };
    ask_once(&mut bench, &key);
    let (own, third) = (asked_here(&mut bench).0, asked(&wait(&mut bench, 10))[0].0);
    promise(&mut bench, own, &key, copied.clone());
    promise(&mut bench, third, &key, copied);
    assert!(wait(&mut bench, 100).is_empty());
    let effects = wait(&mut bench, 500);
    assert!(
        matches!(sent(&effects)[..], [(3, Message::Forward { .. })] | [(_, Message::Vote { .. }), _]),
        "{effects:?}"
    );
}

#[test]
fn a_replica_sends_its_promise_before_the_first_write_of_a_series() {
    let (mut bench, key) = with_key_of(OTHER);
    bench.coordinator.early_promises().on_vote_wanted(OTHER, QuestionId(9));
    assert!(bench.put(Level::Quorum, &key, None).is_empty());
    let (question, Vote::Prepare { ballot, .. }) = asked_here(&mut bench) else { panic!("no prepare") };
    let first = promise(&mut bench, question, &key, SiblingSet::new());
    let [(2, Message::EarlyPromise(early)), (2, Message::Forward { .. })] = sent(&first)[..] else {
        panic!("{first:?}")
    };
    assert_eq!((early.quoted, Some(early.ballot)), (QuestionId(9), ballot));
    let second = bench.put(Level::Quorum, &key, None);
    assert!(matches!(sent(&second)[..], [(2, Message::Forward { .. })]), "{second:?}");
}

#[test]
fn an_early_promise_saves_the_round_trip_of_a_prepare() {
    let (mut bench, key) = proposing();
    let quoted = ask_once(&mut bench, &key);
    receive_early(&mut bench, &key, quoted);
    assert!(bench.put(Level::Quorum, &key, None).is_empty());
    let (question, _) = asked_here(&mut bench);
    assert!(promise(&mut bench, question, &key, SiblingSet::new()).is_empty());
    let (ballot, effects) = accept(&mut bench, Ok(()));
    assert_eq!(ballot, Ballot::at(5));
    assert!(matches!(response(&effects), Some(Response::Written { .. })), "{effects:?}");
}

#[test]
fn an_early_promise_from_before_a_rebuild_is_ignored() {
    for arrives_first in [true, false] {
        let (mut bench, key) = proposing();
        let quoted = ask_once(&mut bench, &key);
        if arrives_first {
            receive_early(&mut bench, &key, quoted);
        }
        bench.coordinator.early_promises().on_rebuild();
        ask_once(&mut bench, &key);
        if !arrives_first {
            receive_early(&mut bench, &key, quoted);
        }
        let prepares = asked(&bench.put(Level::Quorum, &key, None));
        assert!(matches!(prepares[..], [(_, Vote::Prepare { .. }), _]), "{prepares:?}");
    }
}

#[test]
fn an_unused_early_promise_expires() {
    let (mut bench, key) = proposing();
    let quoted = ask_once(&mut bench, &key);
    receive_early(&mut bench, &key, quoted);
    bench.coordinator.early_promises().forget_old(bench.now + LIFETIME);
    assert_eq!(asked(&bench.put(Level::Quorum, &key, None)).len(), 2);
}

#[test]
fn an_early_promise_does_not_decide_that_a_condition_fails() {
    let (mut bench, key) = proposing();
    let quoted = ask_once(&mut bench, &key);
    receive_early(&mut bench, &key, quoted);
    let unknown_here = Ballot::at(7).dot(0, 0, &key);
    bench.put(Level::Quorum, &key, Some(Context::from(VectorClock::from_iter([unknown_here]))));
    let (question, _) = asked_here(&mut bench);
    let effects = promise(&mut bench, question, &key, SiblingSet::new());
    assert!(matches!(asked(&effects)[..], [(_, Vote::Prepare { .. }), _]), "{effects:?}");
}

/// If the context named the delete, a compare-and-set with it would succeed, as if the key still held the
/// value.
#[test]
fn the_context_of_a_write_that_expires_before_it_is_confirmed_names_the_value() {
    let (mut bench, key) = proposing();
    let change = Change::Put { value: "v".into(), expires_at: Some(1) };
    let write = Operation::Write { key: key.clone(), change: change.clone(), context: None };
    let prepare = |bench: &mut Bench, asking: &[Effect], own: SiblingSet| {
        let (question, _) = asked_here(bench);
        promise(bench, question, &key, own);
        promise(bench, asked(asking)[0].0, &key, SiblingSet::new());
    };
    let asking = bench.request(Level::Quorum, write);
    prepare(&mut bench, &asking, SiblingSet::new());
    let (ballot, asking) = accept(&mut bench, Err(Refusal::Overloaded));
    let dot = ballot.dot(Group::of(&key).hash(), 0, &key);
    prepare(&mut bench, &asking, vote_for(sibling_of(change, dot)));
    let (_, effects) = accept(&mut bench, Ok(()));
    let Some(Response::Written { context, .. }) = response(&effects) else { panic!("{effects:?}") };
    assert_eq!(context.clock().entries(), [dot]);
}
