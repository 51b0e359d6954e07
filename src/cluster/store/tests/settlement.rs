//! Settled periods: tombstones are removed, and deleted values never return.

use super::*;
use crate::causality::{Period, Periods, millis_of};
use crate::ring::Token;
use esker::Db;
use esker::env::Env as _;
use esker::tools::RepairOptions;
use std::time::Duration;

/// The period that begins after every write of these tests.
fn after_now() -> Period {
    Period(Periods::default().at(NOW).0 + 1)
}

/// Settles everything that was written.
pub(super) fn settle_writes(store: &Store) -> Settlement {
    let period = after_now();
    let settlement =
        Settlement { promised: period, verified: period, settled: period, ..Settlement::default() };
    match store.execute(StoreOperation::Settle { settlement, wall_millis: NOW }).0 {
        StoreOutcome::Settled { settlement, .. } => settlement,
        other => panic!("{other:?}"),
    }
}

pub(super) fn has_record(store: &Store, key: &str) -> bool {
    let stored = [&Token::of_key(key.as_bytes()).to_be_bytes()[..], key.as_bytes()].concat();
    store.db().keyspace("causal.heads").unwrap().get(stored).unwrap().is_some()
}

fn compact(store: &Store) {
    store.db().keyspace("causal.heads").unwrap().compact(..).unwrap();
}

#[test]
fn a_settled_delete_leaves_nothing_and_what_it_deleted_does_not_return() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    let old = create_version(&store, "gone", put("old"), None);
    create_version(&store, "gone", Change::Delete, None);
    let lasting = create_version(&store, "here", put("v"), None);
    compact(&store);
    assert_eq!(values(&read(&store, "gone")), ["-"], "other replicas may need the tombstone");
    assert!(has_record(&store, "gone"));

    settle_writes(&store);
    assert_eq!(values(&read(&store, "gone")), Vec::<String>::new());
    compact(&store);
    assert!(!has_record(&store, "gone") && has_record(&store, "here"));
    assert!(!join(&store, "gone", &old), "an old hint brings the value back");
    assert_eq!(values(&read(&store, "gone")), Vec::<String>::new());
    assert!(!join(&store, "never written", &old), "whatever the key, the absence is known");
    assert_eq!(read(&store, "here").siblings(), lasting.siblings());

    settle(&store);
    drop(store);
    let store = open(&env, 2);
    assert!(!join(&store, "gone", &old), "the watermark survives a restart");
    // Another replica kept the value. The clock from this store shows that the value is obsolete.
    let other = open(&SimEnv::new(), 3);
    join(&other, "gone", &old);
    assert!(join(&other, "gone", &read(&store, "gone")));
    assert_eq!(values(&read(&other, "gone")), Vec::<String>::new());
}

#[test]
fn a_key_can_be_written_again_after_its_delete_was_settled() {
    let store = open(&SimEnv::new(), 1);
    create_version(&store, "k", put("old"), None);
    create_version(&store, "k", Change::Delete, None);
    settle_writes(&store);
    // The wall clock has not reached the settled period yet. New writes get later times nevertheless.
    let written = create_version(&store, "k", put("new"), None);
    assert_eq!(values(&written), ["new"]);
    let begin = Periods::default().begin_of(after_now());
    assert!(millis_of(written.siblings()[0].dot.counter) >= begin);
    compact(&store);
    assert_eq!(values(&read(&store, "k")), ["new"]);
    let context = Context::from(written.clock().clone());
    assert_eq!(values(&create_version(&store, "k", put("newer"), Some(context))), ["newer"]);
}

#[test]
fn expired_values_go_like_deletes_with_values_that_are_stored_separately() {
    let store = open(&SimEnv::new(), 1);
    let expiring = |value: &str| Change::Put { value: value.into(), expires_at: Some(NOW + 5) };
    create_version(&store, "short", expiring("v"), None);
    create_version(&store, "long", expiring("a value that lies apart"), None);
    settle_writes(&store);
    assert_eq!(values(&read(&store, "long")), Vec::<String>::new());
    compact(&store);
    assert!(!has_record(&store, "short") && has_record(&store, "long"));
    let bodies = store.db().keyspace("causal.bodies").unwrap();
    assert_eq!(bodies.range(..).count(), 1);
    store.execute(StoreOperation::RemoveEnded { wall_millis: NOW });
    assert_eq!(bodies.range(..).count(), 0);
    compact(&store);
    assert!(!has_record(&store, "long"));
}

#[test]
fn settled_deletes_are_dropped_though_nobody_writes() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    let rest = || {
        env.advance(Duration::from_secs(10));
        settle(&store);
        env.advance(Duration::from_secs(10));
        settle(&store);
    };
    (0..100).for_each(|key| drop(create_version(&store, &format!("k{key}"), put("v"), None)));
    compact(&store);
    (50..100).for_each(|key| drop(create_version(&store, &format!("k{key}"), Change::Delete, None)));
    store.db().flush().unwrap();
    rest();
    assert!(has_record(&store, "k70"), "other replicas may need the tombstone");
    settle_writes(&store);
    rest();
    assert!(!has_record(&store, "k70") && has_record(&store, "k20"));
}

#[test]
fn digests_do_not_count_what_has_ended() {
    let env = SimEnv::new();
    let (store, other) = (open(&env, 1), open(&SimEnv::new(), 2));
    for key in 0..20 {
        let (key, set) = (format!("k{key}"), create_version(&store, &format!("k{key}"), put("v"), None));
        join(&other, &key, &set);
        create_version(&store, &key, Change::Delete, None);
        join(&other, &key, &read(&store, &key));
    }
    create_version(&store, "here", put("v"), None);
    join(&other, "here", &read(&store, "here"));
    assert_eq!(digests::digests(&store), digests::digests(&other));
    settle_writes(&store);
    settle_writes(&other);
    compact(&store);
    assert!(!has_record(&store, "k7") && has_record(&other, "k7"));
    let expected = digests::digests(&other);
    assert_eq!(digests::digests(&store), expected);
    assert_eq!(digests::counted(&other), expected.unwrap());
    settle(&store);
    drop(store);
    assert_eq!(digests::digests(&open(&env, 3)), expected);
}

#[test]
fn the_directory_of_a_stopped_node_is_compacted_as_by_the_node() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    create_version(&store, "gone", Change::Delete, None);
    create_version(&store, "here", put("v"), None);
    settle_writes(&store);
    store.close().unwrap();
    drop(store);
    let options = DirectoryOptions::default();
    let of_keyspaces = options.clone();
    let builder = Db::builder().env(Arc::new(env.clone()));
    let db = builder.keyspace_options_by(move |name| of_keyspaces.of_keyspace(name)).open("node").unwrap();
    options.load(&db).unwrap();
    db.keyspace("causal.heads").unwrap().compact(..).unwrap();
    assert_eq!(db.keyspace("causal.heads").unwrap().range(..).count(), 1);
    db.close().unwrap();
    assert_eq!(values(&read(&open(&env, 2), "here")), ["v"]);
}

#[test]
fn a_repaired_store_makes_no_claims() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    let old = create_version(&store, "k", put("v"), None);
    settle_writes(&store);
    store.close().unwrap();
    drop(store);
    env.remove_file("node/CURRENT".as_ref()).unwrap();
    esker::tools::repair("node", RepairOptions::new().env(Arc::new(env.clone()))).unwrap();
    let store = open(&env, 2);
    let settlement = store.settlement();
    assert_eq!((settlement.verified, settlement.promised), (Period(0), after_now()));
    assert!(join(&store, "lost", &old), "the repair may have lost it");
}

/// Tells a store that was alone that its cluster has a second member.
fn grow(store: &Store) {
    let identity = Identity { alone: false, ..store.identity() };
    assert!(matches!(store.execute(StoreOperation::Adopt(identity)).0, StoreOutcome::Done));
}

#[test]
fn what_a_single_node_has_removed_does_not_return_until_it_loses_data() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    let old = create_version(&store, "gone", put("old"), None);
    store.remove(CAUSAL, b"gone", Durability::Synced).unwrap();
    grow(&store);
    settle(&store);
    drop(store);

    let store = open(&env, 2);
    let lone = store.page(CAUSAL, &[], 1, 0, false).unwrap().lone;
    assert!(lone >= old.siblings()[0].dot.counter && !join(&store, "gone", &old));
    store.renew(false).unwrap();
    assert!(join(&store, "gone", &old));
    assert_eq!(store.settlement().lone, LoneWrites { promised: lone, verified: 0 });
}

#[test]
fn a_store_creates_no_counter_that_it_has_inherited() {
    let (store, lone) = (open(&SimEnv::new(), 1), (NOW + 5000) << crate::causality::MILLIS_SHIFT);
    store.execute(StoreOperation::Inherit(lone));
    assert!(create_version(&store, "k", put("v"), None).siblings()[0].dot.counter > lone);
}

#[test]
fn a_hint_on_the_last_member_can_be_delivered_after_it_has_grown() {
    let store = open(&SimEnv::new(), 1);
    let only_copy = set_of(try_mint(&store, CAUSAL, "k", put("v"), None, Copy::For(TARGET)).0);
    grow(&store);
    assert!(join(&store, "k", &only_copy));
}
