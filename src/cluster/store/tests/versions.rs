//! Which write replaces which, tested through the store.

use super::*;
use crate::causality::{Actor, Body, Content, Dot, MILLIS_SHIFT};

#[test]
fn blind_puts_through_one_store_replace_each_other() {
    let store = open(&SimEnv::new(), 1);
    for i in 0..10 {
        let set = create_version(&store, "k", put(&format!("v{i}")), None);
        assert_eq!(values(&set), [format!("v{i}")]);
    }
    let set = read(&store, "k");
    assert_eq!((values(&set), set.clock().len()), (vec!["v9".to_owned()], 1));
    assert!(read(&store, "other").is_empty());
}

#[test]
fn a_write_replaces_exactly_what_its_context_covers() {
    let store = open(&SimEnv::new(), 1);
    let first = create_version(&store, "k", put("a"), None);
    let second = create_version(&store, "k", put("b"), Some(context(&first)));
    assert_eq!(values(&second), ["b"]);
    let stale = create_version(&store, "k", put("a value that lies apart"), Some(context(&first)));
    assert_eq!(values(&stale), ["a value that lies apart", "b"]);
    let nothing_seen = create_version(&store, "k", put("d"), Some(Context::default()));
    assert_eq!(values(&nothing_seen), ["a value that lies apart", "b", "d"], "all with their bytes");
    let full = create_version(&store, "k", put("all"), Some(context(&nothing_seen)));
    assert_eq!(values(&full), ["all"]);
    assert_eq!(read(&store, "k"), full);
}

#[test]
fn a_write_with_too_many_siblings_is_refused() {
    let store = open(&SimEnv::new(), 1);
    for i in 0..4 {
        create_version(&store, "k", put(&i.to_string()), Some(Context::default()));
    }
    let refused = try_mint(&store, CAUSAL, "k", put("5"), Some(Context::default()), Copy::Own).0;
    assert_eq!(failure_of(refused), StoreFailure::TooManySiblings { siblings: 4 });
    assert_eq!(values(&read(&store, "k")), ["0", "1", "2", "3"]);
    let seen = context(&read(&store, "k"));
    assert_eq!(values(&create_version(&store, "k", put("one"), Some(seen))), ["one"]);
}

#[test]
fn a_delete_leaves_a_tombstone_and_expiry_hides_without_removing() {
    let store = open(&SimEnv::new(), 1);
    create_version(&store, "k", put("v"), None);
    let deleted = create_version(&store, "k", Change::Delete, None);
    assert_eq!(values(&deleted), ["-"]);
    assert_eq!(store.get(CAUSAL, b"k", NOW).unwrap(), None);
    create_version(&store, "e", Change::Put { value: "soon".into(), expires_at: Some(NOW + 5) }, None);
    assert_eq!(store.get(CAUSAL, b"e", NOW + 4).unwrap(), Some(("soon".into(), Some(NOW + 5))));
    assert_eq!(store.get(CAUSAL, b"e", NOW + 5).unwrap(), None);
    assert_eq!(values(&read(&store, "e")), ["soon"], "it is hidden, and still there");
}

#[test]
fn two_stores_that_join_each_others_sets_are_equal() {
    let (a, b) = (open(&SimEnv::new(), 1), open(&SimEnv::new(), 2));
    let at_a = create_version(&a, "k", put("from a, and long enough to lie apart"), None);
    let at_b = create_version(&b, "k", put("from b"), None);
    assert!(join(&a, "k", &at_b) && join(&b, "k", &at_a));
    assert_eq!(read(&a, "k"), read(&b, "k"));
    assert_eq!(values(&read(&a, "k")), ["from a, and long enough to lie apart", "from b"]);
    assert!(!join(&a, "k", &at_b), "it is known");
    let both = read(&a, "k");
    let merged = create_version(&b, "k", put("merged"), Some(context(&both)));
    assert!(join(&a, "k", &merged) && !join(&a, "k", &at_a));
    assert_eq!(values(&read(&a, "k")), ["merged"]);
}

#[test]
fn the_conflict_mode_decides_whether_the_last_write_wins() {
    let (a, b) = (open(&SimEnv::new(), 1), open(&SimEnv::new(), 2));
    let create_version =
        |store: &Store, value: &str, seen| set_of(try_mint(store, LWW, "k", put(value), seen, Copy::Own).0);
    let join = |store: &Store, set: &SiblingSet| {
        let (keyspace, key, copy, durability) = (LWW, Slice::from("k"), Copy::Own, Durability::Synced);
        let set = set.clone();
        store.execute(StoreOperation::Join { keyspace, key, set, copy, durability, wall_millis: NOW })
    };
    let from_a = create_version(&a, "a", None);
    create_version(&a, "again", None);
    let from_b = create_version(&b, "b", Some(Context::default()));
    join(&b, &from_a);
    let after = create_version(&b, "later", Some(Context::default()));
    assert_eq!(values(&after), ["later"]);
    join(&a, &after);
    join(&a, &from_b);
    let at_a = set_of(try_read(&a, LWW, "k", true));
    assert_eq!(at_a.siblings().len(), 1);
    assert!(after.siblings()[0].dot.counter > from_a.siblings()[0].dot.counter);
}

#[test]
fn counters_that_leave_no_room_for_later_ones_are_refused() {
    let store = open(&SimEnv::new(), 1);
    let most = StoreConfig::default().max_clock_lead_millis;
    let future_clock = |millis: u64| Dot { actor: Actor(9), counter: (NOW + millis) << MILLIS_SHIFT };
    let set = |millis| {
        SiblingSet::from_parts(
            VectorClock::new(),
            vec![Sibling::value(future_clock(millis), "v".into(), None)],
        )
    };
    assert!(join(&store, "k", &set(most)));
    let refused = failure_of(try_join(&store, "l", &set(most + 1), Copy::Own).0);
    assert_eq!(refused, StoreFailure::ClockTooFarAhead { lead_millis: most + 1 });
    let seen = Some(Context::from([future_clock(most + 7)].into_iter().collect::<VectorClock>()));
    let refused = failure_of(try_mint(&store, CAUSAL, "l", put("v"), seen.clone(), Copy::Own).0);
    assert_eq!(refused, StoreFailure::ClockTooFarAhead { lead_millis: most + 7 });
    let refused = failure_of(try_mint(&store, CAUSAL, "l", put("v"), seen, Copy::For(TARGET)).0);
    assert_eq!(refused, StoreFailure::ClockTooFarAhead { lead_millis: most + 7 });
    assert!(read(&store, "l").is_empty());
}

#[test]
fn sets_without_the_bytes_of_their_values_are_refused() {
    let store = open(&SimEnv::new(), 1);
    let dot = Dot { actor: Actor(9), counter: 1 };
    for copy in [Copy::Own, Copy::For(TARGET)] {
        let value = Sibling::value(dot, "v".into(), None);
        let contents = [
            Content::Value { hash: 1, len: 1, body: Body::Here("v".into()) },
            Content::Value { hash: xxhash_rust::xxh3::xxh3_64(b"v"), len: 2, body: Body::Here("v".into()) },
            Content::Value { hash: 1, len: 1, body: Body::Elsewhere },
        ];
        for content in contents {
            let set = SiblingSet::from_parts(VectorClock::new(), vec![Sibling { content, ..value.clone() }]);
            assert!(matches!(failure_of(try_join(&store, "k", &set, copy).0), StoreFailure::Engine(_)));
        }
    }
    assert!(read(&store, "k").is_empty());
}

#[test]
fn an_unchanged_join_waits_for_the_earlier_write() {
    let env = SimEnv::new();
    let (store, other) = (open(&env, 1), open(&SimEnv::new(), 2));
    let set = create_version(&other, "k", put("v"), None);
    settle(&store);
    let (_, first) = try_join(&store, "k", &set, Copy::Own);
    let (outcome, again) = try_join(&store, "k", &set, Copy::Own);
    assert!(matches!(outcome, StoreOutcome::Joined { changed: false, .. }));
    assert!(first.unwrap().poll().is_none());
    let again = again.unwrap();
    assert!(again.poll().is_none(), "the write that it rests on is not durable");
    settle(&store);
    assert!(matches!(again.poll(), Some(Ok(()))));
    let lost = open(&env.power_loss(esker::testing::CrashMode::LoseAll), 3);
    assert_eq!(values(&read(&lost, "k")), ["v"]);
}

#[test]
fn puts_truncate_clocks_and_count_it() {
    let env = SimEnv::new();
    let config = StoreConfig { max_clock_entries: 3, ..config(&env) };
    let store = Store::open("node", config, HERE, 1, NOW).unwrap();
    store.execute(StoreOperation::KeepClusterState {
        bytes: Vec::new(),
        keyspaces: definitions(),
        gained: None,
    });
    let clock: VectorClock = (1..=5).map(|actor| Dot { actor: Actor(actor), counter: 10 + actor }).collect();
    let set = SiblingSet::from_parts(
        clock,
        vec![Sibling::value(Dot { actor: Actor(1), counter: 11 }, "v".into(), None)],
    );
    assert!(join(&store, "k", &set));
    assert_eq!(read(&store, "k").clock().len(), 5, "a join keeps all");
    match try_mint(&store, CAUSAL, "k", put("w"), Some(Context::default()), Copy::Own).0 {
        StoreOutcome::Minted { set, truncated, .. } => {
            assert_eq!((set.clock().len(), truncated, values(&set)), (3, 3, vec!["v".into(), "w".into()]));
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn beside_other_replicas_a_long_clock_brings_nothing_back_and_a_full_one_refuses_writes() {
    let store = open(&SimEnv::new(), 1);
    store.execute(StoreOperation::Adopt(Identity { alone: false, ..store.identity() }));
    let dot = |actor| Dot { actor: Actor(actor), counter: actor };
    let after = |actors| {
        let value = Sibling::value(dot(actors), "v".into(), None);
        SiblingSet::from_parts((1..=actors).map(dot).collect(), vec![value])
    };
    join(&store, "k", &after(100));
    create_version(&store, "k", Change::Delete, None);
    join(&store, "k", &after(1));
    assert_eq!(values(&read(&store, "k")), ["-"]);

    let mut full = after(Context::MAX_ENTRIES as u64);
    join(&store, "full", &full);
    for (seen, copy) in
        [(None, Copy::Own), (Some(context(&full)), Copy::Own), (Some(context(&full)), Copy::For(TARGET))]
    {
        let refused = failure_of(try_mint(&store, CAUSAL, "full", put("w"), seen, copy).0);
        assert!(refused.to_string().contains("is full"), "{refused}");
    }
    assert_eq!(read(&store, "full"), full);
    full.raise_watermark(250, |_| false);
    let settled = create_version(&store, "full", put("w"), Some(Context::from(full.clock().clone())));
    assert_eq!(settled.clock().len(), StoreConfig::default().max_clock_entries);
    assert!(settled.clock().covers_all(full.clock()));
}

#[test]
fn long_keys_and_unknown_keyspaces_are_refused() {
    let store = open(&SimEnv::new(), 1);
    let key = "k".repeat(MAX_USER_KEY_LEN);
    create_version(&store, &key, put("a value that lies apart"), None);
    assert_eq!(values(&read(&store, &key)), ["a value that lies apart"]);
    set_of(try_mint(&store, CAUSAL, &key, put("v"), None, Copy::For(TARGET)).0);
    let longer = format!("{key}k");
    assert!(matches!(
        failure_of(try_mint(&store, CAUSAL, &longer, put("v"), None, Copy::Own).0),
        StoreFailure::TooLong(_)
    ));
    let huge = Change::Put { value: vec![0; 3 << 20].into(), expires_at: None };
    assert!(matches!(
        failure_of(try_mint(&store, CAUSAL, "k", huge, None, Copy::Own).0),
        StoreFailure::TooLong(_)
    ));
    let unknown = failure_of(try_mint(&store, KeyspaceId(1), "k", put("v"), None, Copy::Own).0);
    assert_eq!(unknown, StoreFailure::NoSuchKeyspace(KeyspaceId(1)));
}
