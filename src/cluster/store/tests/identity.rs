//! The identity of a store after restarts, crashes, copies and repairs. A store never uses a dot twice. If it
//! may have lost writes, it takes a new actor.

use super::*;
use crate::Random;
use crate::causality::{HybridClock, LEASE_MILLIS, millis_of};
use crate::store::replicated::registry;
use esker::env::Env as _;
use esker::testing::CrashMode;

/// Makes the store a member of a cluster with several nodes.
fn join_cluster(store: &Store) {
    let identity = Identity { cluster: 5, alone: false, ..store.identity() };
    assert!(matches!(store.execute(StoreOperation::Adopt(identity)), (StoreOutcome::Done, None)));
}

#[test]
fn a_closed_store_keeps_its_identity() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    join_cluster(&store);
    let before = store.identity();
    let last = create_version(&store, "k", put("v"), None).siblings()[0].dot;
    store.close().unwrap();
    assert!(store.is_writable().is_err());
    drop(store);
    let store = open_as(&env, Continuity { boot: 2, ..HERE }, 2);
    let expected = Identity { generation: before.generation + 1, boot: 2, ..before };
    assert_eq!(store.identity(), expected);
    assert_eq!(store.cluster_state_bytes().unwrap(), b"state");
    let next = create_version(&store, "k", put("w"), None).siblings()[0].dot;
    assert_eq!(next.actor, last.actor);
    assert_eq!(next.counter, last.counter + 1, "the clock goes on where it was, not at the end of its lease");
}

#[test]
fn after_a_lost_tail_the_store_takes_a_new_actor() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    join_cluster(&store);
    settle(&store);
    let seen_by_others = create_version(&store, "k", put("not synced here, acknowledged elsewhere"), None);
    let after = env.power_loss(CrashMode::LoseAll);
    drop(store);
    let store = open_as(&after, Continuity { boot: 2, ..HERE }, 2);
    assert!(store.identity().ready, "what was acknowledged as synced is there");
    assert!(read(&store, "k").is_empty(), "the test loses the write");
    let blind = create_version(&store, "k", put("blind"), None);
    assert_ne!(blind.siblings()[0].dot.actor, seen_by_others.siblings()[0].dot.actor);
    assert!(join(&store, "k", &seen_by_others));
    assert_eq!(values(&read(&store, "k")), ["blind", "not synced here, acknowledged elsewhere"]);
}

#[test]
fn after_a_killed_process_the_store_takes_a_new_actor() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    settle(&store);
    let before = store.identity();
    // The write is visible and was sent to others, but the operating system does not have it yet.
    let sent = create_version(&store, "k", put("v"), None);
    let killed = env.kill();
    drop(store);
    let store = open(&killed, 2);
    assert!(store.identity().ready && store.identity().node == before.node);
    assert_ne!(store.identity().actor, before.actor);
    assert!(read(&store, "k").is_empty(), "the test loses the write");
    create_version(&store, "k", put("blind"), None);
    assert!(join(&store, "k", &sent));
    assert_eq!(values(&read(&store, "k")), ["blind", "v"]);
}

#[test]
fn a_copied_directory_has_a_new_actor_and_is_not_ready() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    join_cluster(&store);
    let before = store.identity();
    store.close().unwrap();
    drop(store);
    let copies: Vec<Identity> = (2..4)
        .map(|entropy| {
            let copy = env.power_loss(CrashMode::KeepAll);
            open_as(&copy, Continuity { fingerprint: entropy, boot: 1 }, entropy).identity()
        })
        .collect();
    for copy in &copies {
        assert!(!copy.ready && copy.actor != before.actor && copy.node == before.node);
    }
    assert_ne!(copies[0].actor, copies[1].actor, "both are started");
    // Reopening does not make a copy ready; `Adopt` does.
    let copy = env.power_loss(CrashMode::KeepAll);
    let store = open_as(&copy, Continuity { fingerprint: 9, boot: 1 }, 9);
    store.close().unwrap();
    drop(store);
    let store = open_as(&copy, Continuity { fingerprint: 9, boot: 1 }, 10);
    assert!(!store.identity().ready);
    let rebuilt = Identity { ready: true, ..store.identity() };
    store.execute(StoreOperation::Adopt(rebuilt));
    assert!(store.identity().ready);
}

#[test]
fn a_copy_of_a_single_node_is_known_as_a_copy() {
    let env = SimEnv::new();
    let actor = open(&env, 1).identity().actor;
    let store = open_as(&env, Continuity { fingerprint: 2, boot: 1 }, 2);
    assert!(!store.identity().ready && store.identity().actor != actor, "the cluster may have grown since");
}

#[test]
fn counters_stay_above_the_lease_whatever_the_clock_says() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    let mint_at = |store: &Store, wall_millis: u64| {
        let (keyspace, key, change, seen) = (CAUSAL, Slice::from("k"), put("v"), None);
        let (copy, durability) = (Copy::Own, Durability::Synced);
        let create_version =
            StoreOperation::Mint { keyspace, key, change, seen, copy, durability, wall_millis };
        set_of(store.execute(create_version).0).siblings().iter().map(|s| s.dot.counter).max().unwrap()
    };
    let mut last = 0;
    for step in 0..100 {
        last = mint_at(&store, NOW + step * 7_000);
    }
    settle(&store);
    let after = env.power_loss(CrashMode::LoseAll);
    drop(store);
    let store = open(&after, 2);
    let little = NOW + 99 * 7_000 - 30_000;
    let back = mint_at(&store, little);
    assert!(back > last, "a clock that was set back gives no counter again");
    assert!(back <= HybridClock::lease_for(last) + 1, "and does not run far ahead");
    assert!(mint_at(&store, little) == back + 1);
}

#[test]
fn a_clock_that_was_days_ahead_can_be_corrected() {
    const DAYS: u64 = 50 * 3_600_000;
    let write = |store: &Store, keyspace, key: &str, value: &str, wall_millis| {
        let (key, change, seen) = (Slice::from(key), put(value), None);
        let (copy, durability) = (Copy::Own, Durability::Synced);
        let create_version =
            StoreOperation::Mint { keyspace, key, change, seen, copy, durability, wall_millis };
        set_of(store.execute(create_version).0)
    };
    let at = |set: &SiblingSet| millis_of(set.siblings()[0].dot.counter);
    for keyspace in [CAUSAL, LWW] {
        let env = SimEnv::new();
        let (store, other) = (open(&env, 1), open(&SimEnv::new(), 2));
        let future_clock = write(&store, keyspace, "old", "of the wrong time", NOW + DAYS);
        assert_eq!(at(&future_clock), NOW + DAYS);
        settle(&store);
        drop(store);
        let store = open(&env, 3);
        // Another store, whose clock was always right, accepts the counters of the wrong clock.
        let learn = |store: &Store, key: &str, set: &SiblingSet| {
            let (key, set, copy) = (Slice::from(key), set.clone(), Copy::Own);
            let (durability, wall_millis) = (Durability::Synced, NOW);
            let join = StoreOperation::Join { keyspace, key, set, copy, durability, wall_millis };
            assert!(matches!(store.execute(join).0, StoreOutcome::Joined { changed: true, .. }));
        };
        learn(&other, "old", &future_clock);
        for store in [&store, &other] {
            let new = write(store, keyspace, "new", "of the right time", NOW);
            assert_eq!(at(&new), NOW, "the clock is right again");
            let replaced = write(store, keyspace, "old", "of the right time", NOW);
            assert_eq!(values(&replaced), ["of the right time"]);
            let mut joined = future_clock.clone();
            joined.join(&replaced, ConflictMode::LastWriteWins);
            assert_eq!(values(&joined), ["of the right time"], "the later write stays");
            let new = write(store, keyspace, "newer", "v", NOW + 1);
            assert_eq!(at(&new), NOW + 1, "one key of the wrong time draws no others along");
        }
    }
}

/// Opens the store as if its directory had the creation time `born`.
fn open_born(env: &SimEnv, born: u64, entropy: u64) -> Store {
    let config = StoreConfig { env: Arc::new(env.clone()), born, ..StoreConfig::default() };
    Store::open("node", config, HERE, entropy, NOW).unwrap()
}

#[test]
fn another_creation_time_means_another_directory() {
    let env = SimEnv::new();
    let store = open_born(&env, 0, 1);
    join_cluster(&store);
    let actor = store.identity().actor;
    store.close().unwrap();
    drop(store);
    // Esker 0.1.0 did not store the creation time, and some file systems do not have it.
    for (entropy, born) in [(2, 7), (3, 0), (4, 7)] {
        let store = open_born(&env, born, entropy);
        assert!(store.identity().ready && store.identity().actor == actor, "born at {born}");
        store.close().unwrap();
    }
    let store = open_born(&env, 8, 5);
    assert!(!store.identity().ready && store.identity().actor != actor);
}

#[test]
fn a_repaired_store_has_a_new_actor_and_is_not_ready() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    join_cluster(&store);
    create_version(&store, "k", put("v"), None);
    store.db().flush().unwrap();
    let actor = store.identity().actor;
    store.close().unwrap();
    drop(store);
    let repair = || {
        let options = esker::tools::RepairOptions::new().env(Arc::new(env.clone()));
        esker::tools::repair("node", options).unwrap()
    };
    assert!(repair().is_intact());
    let store = open(&env, 2);
    assert!(store.identity().ready && store.identity().actor == actor, "nothing was lost");
    store.close().unwrap();
    drop(store);
    for entropy in 3..6 {
        env.remove_file("node/CURRENT".as_ref()).unwrap();
        assert!(!repair().is_intact());
        let store = open(&env, entropy);
        assert!(!store.identity().ready, "after repair {entropy}");
        assert!(!store.identity().empty);
        store.execute(StoreOperation::Adopt(Identity { ready: true, ..store.identity() }));
        store.close().unwrap();
        drop(store);
        let store = open(&env, 10 * entropy);
        assert!(store.identity().ready, "once for each repair");
        store.close().unwrap();
    }
}

#[test]
fn an_empty_store_is_marked_until_it_is_ready() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    join_cluster(&store);
    store.execute(StoreOperation::Adopt(Identity { ready: false, empty: true, ..store.identity() }));
    let env = env.power_loss(CrashMode::LoseAll);
    let store = open(&env, 2);
    assert!(store.identity().empty);
    store.execute(StoreOperation::Adopt(Identity { ready: true, ..store.identity() }));
    let store = open(&env.power_loss(CrashMode::LoseAll), 3);
    assert!(store.identity().ready && !store.identity().empty);
}

#[test]
fn after_a_crash_the_clock_is_ahead_by_less_than_its_lease() {
    let write_at = |store: &Store, value: &str, wall_millis| {
        let (keyspace, key, change, seen) = (LWW, Slice::from("k"), put(value), None);
        let (copy, durability) = (Copy::Own, Durability::Synced);
        set_of(
            store
                .execute(StoreOperation::Mint { keyspace, key, change, seen, copy, durability, wall_millis })
                .0,
        )
    };
    for started_after in [1, LEASE_MILLIS / 2, 2 * LEASE_MILLIS] {
        let env = SimEnv::new();
        let store = open(&env, 1);
        write_at(&store, "before", NOW);
        settle(&store);
        let store = open(&env.power_loss(CrashMode::LoseAll), 2);
        let first = write_at(&store, "right after the start", NOW + started_after);
        let later = write_at(&open(&SimEnv::new(), 7), "later", NOW + started_after + LEASE_MILLIS + 1);
        let mut set = first.clone();
        set.join(&later, ConflictMode::LastWriteWins);
        assert_eq!(values(&set), ["later"], "started after {started_after} ms");
    }
}

#[test]
fn identities_are_durable_when_they_are_taken() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    let adopted =
        Identity { node: NodeId(77), cluster: 1 << 100, generation: 40, alone: false, ..store.identity() };
    let strange = Identity { fingerprint: 99, boot: 99, clean: true, ..adopted.clone() };
    store.execute(StoreOperation::Adopt(strange));
    assert_eq!(store.identity(), adopted, "the directory stays what it is");
    let renewed = store.renew(false).unwrap();
    assert!(renewed.actor != adopted.actor && renewed.generation == 41 && !renewed.ready);
    assert_eq!(create_version(&store, "k", put("v"), None).siblings()[0].dot.actor, renewed.actor);
    let store = open(&env.power_loss(CrashMode::LoseAll), 2);
    let identity = store.identity();
    assert_eq!((identity.node, identity.cluster, identity.generation), (NodeId(77), 1 << 100, 42));
    assert!(!identity.ready && identity.actor != renewed.actor);
}

/// Stores marks, and returns the store's own mark, which may now be announced.
fn told(store: &Store, marks: &[(NodeId, u64)]) -> u64 {
    let (outcome, commit) = store.execute(StoreOperation::KeepMarks(marks.to_vec()));
    let StoreOutcome::Mark(mark) = outcome else { panic!("{outcome:?}") };
    settle(store);
    assert!(matches!(commit.unwrap().poll(), Some(Ok(()))));
    mark
}

#[test]
fn an_older_copy_claims_a_lower_mark_than_was_announced() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    join_cluster(&store);
    let vouched = |store: &Store| Identity { vouched: true, ..store.identity() };
    store.execute(StoreOperation::Adopt(vouched(&store)));
    create_version(&store, "k", put("in the copy"), None);
    settle(&store);
    let copy = env.kill();
    join(
        &store,
        "k",
        &create_version(&open(&SimEnv::new(), 9), "k", put("of another, not in the copy"), None),
    );
    let mark = told(&store, &[]);
    let whole = open(&env.power_loss(CrashMode::LoseAll), 2);
    assert!(whole.identity().claim >= mark, "what was told is durable");
    // The copy's claim (its mark at opening) must not grow with writes and restarts until other members have
    // verified it.
    let mut identity = open(&copy, 3).identity();
    for entropy in 4..20 {
        let store = open(&copy, entropy);
        identity = store.identity();
        create_version(&store, "other", put("v"), None);
        settle(&store);
    }
    assert!(identity.ready && identity.claim < mark, "{identity:?} {mark}");
    // After the rebuild, the copy's marks continue above the mark that the other members remember.
    let store = open(&copy, 20);
    store.execute(StoreOperation::Adopt(Identity { claim: mark + 1_000, ..vouched(&store) }));
    assert!(told(&store, &[]) >= mark + 1_000);
    let store = open(&copy.power_loss(CrashMode::LoseAll), 21);
    assert!(store.identity().claim >= mark + 1_000);
}

#[test]
fn storing_the_marks_of_others_does_not_raise_the_own_mark() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    create_version(&store, "k", put("v"), None);
    let mark = told(&store, &[]);
    for of_others in 1..5 {
        assert_eq!(told(&store, &[(NodeId(7), of_others)]), mark, "idle nodes come to rest");
    }
    create_version(&store, "k", put("w"), None);
    assert!(told(&store, &[(NodeId(7), 4)]) > mark);
    let store = open(&env.power_loss(CrashMode::LoseAll), 2);
    assert_eq!(store.marks(), [(NodeId(7), 4)]);
}

#[test]
fn a_full_disk_makes_the_store_read_only() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    create_version(&store, "k", put("v"), None);
    settle(&store);
    store.is_writable().unwrap();
    env.fail_from(env.calls(), esker::testing::Fault::NoSpace);
    let mut last = None;
    for _ in 0..3 {
        let (outcome, commit) = try_mint(&store, CAUSAL, "k", put("w"), None, Copy::Own);
        let told = commit.map(|commit| commit.wait());
        last = Some(outcome);
        if let Some(result) = told {
            assert!(result.is_err(), "nothing can become durable");
        }
    }
    assert!(matches!(failure_of(last.unwrap()), StoreFailure::ReadOnly(_)));
    assert!(store.is_writable().is_err());
    let other = open(&SimEnv::new(), 2);
    let set = create_version(&other, "k", put("v"), None);
    assert!(matches!(failure_of(try_join(&store, "k", &set, Copy::Own).0), StoreFailure::ReadOnly(_)));
    assert!(!read(&store, "k").is_empty(), "reads go on");
    assert!(store.close().is_err());
}

#[test]
fn identity_bytes_round_trip_and_garbage_is_refused() {
    let identity = open(&SimEnv::new(), 1).identity();
    let bytes = identity.encode(42);
    assert_eq!(Identity::decode(&bytes), Some((identity, 42)));
    for cut in 0..bytes.len() {
        assert_eq!(Identity::decode(&bytes[..cut]), None);
    }
    let mut random = Random::new(3);
    for _ in 0..2000 {
        let noise: Vec<u8> = (0..random.below(80)).map(|_| random.below(256) as u8).collect();
        let _ = Identity::decode(&noise);
        let _ = registry::decode(&noise);
    }
    let definitions = definitions();
    let bytes = registry::encode(definitions.iter());
    assert_eq!(registry::decode(&bytes), Some(definitions));
    assert!((0..bytes.len()).all(|cut| registry::decode(&bytes[..cut]).is_none()));
}

#[test]
fn keyspaces_persist_and_their_names_are_not_reused() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    create_version(&store, "k", put("v"), None);
    assert_eq!(store.db().keyspace("causal.heads").unwrap().kind(), REPLICATED_KIND);
    assert_eq!(store.db().keyspace("esker.node").unwrap().kind(), INTERNAL_KIND);
    let keep = |store: &Store, keyspaces| {
        store.execute(StoreOperation::KeepClusterState { bytes: vec![1], keyspaces, gained: None }).0
    };
    let mut changed = definitions();
    changed[0].id = KeyspaceId(70);
    assert!(matches!(failure_of(keep(&store, changed)), StoreFailure::Engine(_)));
    let mut internal = definitions();
    internal[0].name = "esker.node".to_owned();
    internal[0].id = KeyspaceId(71);
    assert!(matches!(failure_of(keep(&store, internal)), StoreFailure::Engine(_)));
    assert_eq!(store.keyspaces(), definitions());
    let mut fewer = definitions();
    fewer[1].replicas = 2;
    assert!(matches!(keep(&store, fewer.clone()), StoreOutcome::Done));
    let store = open(&env.power_loss(CrashMode::LoseAll), 2);
    assert_eq!((store.keyspaces(), store.cluster_state_bytes()), (fewer, Some(vec![1])));
}
