//! Tests that the digests depend only on the records, and not on flushes, compactions or restarts.

use super::super::digests::Parts;
use super::super::watermark::PrevFold;
use super::*;
use crate::Random;
use crate::ring::Token;
use esker::{Db, KeyspaceOptions};

/// The digests of 16 equal parts of the keyspace. `None` if they must be recomputed.
pub(super) fn digests(store: &Store) -> Option<Parts> {
    let (ranges, shared) = (vec![DigestRange::ALL], std::iter::once(0..LEAVES).collect());
    let settled = store.settlement().settled;
    match store.execute(StoreOperation::Digests { keyspace: CAUSAL, ranges, shared, settled }).0 {
        StoreOutcome::Digests(parts) => parts.map(|parts| parts[0]),
        other => panic!("{other:?}"),
    }
}

fn recount(store: &Store, leaf: Option<u16>) -> bool {
    match store.execute(StoreOperation::Recount { keyspace: CAUSAL, leaf }).0 {
        StoreOutcome::Recounted { complete } => complete,
        other => panic!("{other:?}"),
    }
}

/// Recomputes all digests from the records, and returns them.
pub(super) fn counted(store: &Store) -> Parts {
    (0..=u8::MAX).for_each(|part| assert!(!recount(store, Some(u16::from(part) << 8))));
    while !recount(store, None) {}
    digests(store).unwrap()
}

/// Lists the digests of the keys `k0` to `k49`, seven at a time.
fn keys(store: &Store) -> Vec<KeyDigest> {
    let leaf_of = |key| (Token::of_key(format!("k{key}").as_bytes()).0 >> 48) as u16;
    let mut leaves: Vec<u16> = (0..50).map(leaf_of).collect();
    leaves.sort_unstable();
    let (mut from, mut all) = (Token(0), Vec::new());
    loop {
        let operation = StoreOperation::ListKeys { keyspace: CAUSAL, leaves: leaves.clone(), from, limit: 7 };
        let StoreOutcome::Keys(list) = store.execute(operation).0 else { panic!("no list") };
        assert!(list.keys.len() <= 7);
        all.extend(list.keys);
        match list.next {
            Some(next) => from = next,
            None => return all,
        }
    }
}

#[test]
fn digests_are_those_of_the_records_whatever_happens_to_the_files() {
    let (env, other_env) = (SimEnv::new(), SimEnv::new());
    let (mut store, other) = (open(&env, 1), open(&other_env, 2));
    let mut random = Random::new(11);
    let mut differed = 0;
    for round in 0..400u64 {
        let key = format!("k{}", random.below(30));
        let change = match random.below(5) {
            0 => Change::Delete,
            1 => Change::Put { value: "x".into(), expires_at: Some(NOW + random.below(1 << 40)) },
            _ => put(&format!("value {round}")),
        };
        let seen = (random.below(3) == 0).then(Context::default);
        try_mint(if random.below(2) == 0 { &store } else { &other }, CAUSAL, &key, change, seen, Copy::Own);
        let heads = store.db().keyspace("causal.heads").unwrap();
        match random.below(30) {
            0 | 1 => heads.flush().unwrap(),
            2 => heads.compact(..).unwrap(),
            3 => {
                settle(&store);
                drop(heads);
                drop(store);
                store = open(&env, 100 + round);
            }
            4 => {
                for key in (0..30).map(|key| format!("k{key}")) {
                    join(&store, &key, &read(&other, &key));
                    join(&other, &key, &read(&store, &key));
                }
                assert_eq!((digests(&store), keys(&store)), (digests(&other), keys(&other)));
            }
            _ => {}
        }
        let equal = (0..30).map(|key| format!("k{key}")).all(|key| {
            let dots = |store| read(store, &key).siblings().iter().map(|s| s.dot).collect::<Vec<_>>();
            dots(&store) == dots(&other)
        });
        assert_eq!(digests(&store) == digests(&other), equal, "round {round}");
        assert_eq!(keys(&store) == keys(&other), equal, "round {round}");
        let wrong = store.progress.watermark.table_digests.take_wrong("causal.heads");
        assert!(wrong.is_empty(), "correct compactions changed the digests of {wrong:?}");
        differed += u64::from(!equal);
        if round % 20 == 0 {
            let before = digests(&store).unwrap();
            assert_eq!(counted(&store), before, "round {round}");
        }
    }
    assert!(differed > 200 && differed < 400, "{differed}");
}

/// Copies a store into one whose tables have no digests, as 0.1.0 wrote them.
fn copy_without_digests(store: &Store) -> SimEnv {
    let env = SimEnv::new();
    let options = |name: &str| {
        let without =
            KeyspaceOptions::new().kind(REPLICATED_KIND).fold(Arc::new(PrevFold::new(name, Arc::default())));
        if name.ends_with(".heads") { Some(without) } else { options_for(name) }
    };
    let db = Db::builder().env(Arc::new(env.clone())).keyspace_options_by(options).open("node").unwrap();
    for name in ["esker.node", "esker.hints", "causal.heads", "causal.bodies", "lww.heads", "lww.bodies"] {
        let copy = db.create_keyspace(name, options(name).unwrap()).unwrap();
        for entry in store.db().keyspace(name).unwrap().range(..) {
            let (key, value) = entry.unwrap();
            copy.put(key, value).unwrap();
        }
        copy.flush().unwrap();
    }
    db.close().unwrap();
    env
}

#[test]
fn a_store_of_0_1_0_is_counted_once() {
    let store = open(&SimEnv::new(), 1);
    for key in 0..100 {
        create_version(&store, &format!("k{key}"), put("value"), None);
    }
    let expected = digests(&store).unwrap();
    let env = copy_without_digests(&store);
    let upgraded = open(&env, 2);
    assert_eq!(digests(&upgraded), None);
    let before = read(&upgraded, "k7");
    for chunk in 0..=255 {
        assert_eq!(recount(&upgraded, None), chunk == 255);
        if chunk == 100 {
            create_version(&upgraded, "k7", put("written meanwhile"), None);
        }
    }
    assert_ne!(digests(&upgraded), Some(expected));
    create_version(&store, "k7", put("written meanwhile"), None);
    join(&store, "k7", &read(&upgraded, "k7"));
    join(&upgraded, "k7", &read(&store, "k7"));
    assert_ne!(read(&upgraded, "k7"), before);
    assert_eq!(digests(&upgraded), digests(&store));
    // Background work rewrites the tables. From then on, the digests need not be recomputed.
    settle(&upgraded);
    drop(upgraded);
    assert_eq!(digests(&open(&env, 3)), digests(&store));
}

#[test]
fn digests_are_right_after_a_clear_once_its_records_are_gone() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    let empty = digests(&store).unwrap();
    for key in 0..50 {
        create_version(&store, &format!("k{key}"), put("value"), None);
    }
    store.db().keyspace("causal.heads").unwrap().flush().unwrap();
    let StoreOutcome::Known { clock, .. } =
        store.execute(StoreOperation::Known { keyspace: CAUSAL, from: Vec::new(), records: 100 }).0
    else {
        panic!("no clock")
    };
    store.execute(StoreOperation::Clear { keyspace: CAUSAL, clock, wall_millis: NOW });
    assert_eq!(keys(&store), [], "cleared writes are not listed");
    store.execute(StoreOperation::Tidy { keyspace: CAUSAL, from: Vec::new(), records: 100 });
    assert_eq!(digests(&store), Some(empty));
    settle(&store);
    drop(store);
    let store = open(&env, 2);
    assert!(digests(&store).is_none(), "deletes of the engine have no digests");
    while !recount(&store, None) {}
    assert_eq!(digests(&store), Some(empty));
}

/// Healing holds a stripe when it notes a wrong digest, and recomputing digests locks all stripes. They must
/// not deadlock.
#[test]
fn a_writer_notes_wrong_digests_while_others_are_counted() {
    let store = open(&SimEnv::new(), 1);
    create_version(&store, "k", put("value"), None);
    let expected = digests(&store);
    let is_over = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(std::sync::atomic::Ordering::Relaxed) {
                recount(&store, None);
            }
        });
        for leaf in 0..5000 {
            let _stripe = store.records.stripes.lock_key(b"k");
            store.records.keyspaces.get(CAUSAL).unwrap().digests.count_again(leaf);
        }
        is_over.store(true, std::sync::atomic::Ordering::Relaxed);
    });
    while !recount(&store, None) {}
    assert_eq!(digests(&store), expected);
}
