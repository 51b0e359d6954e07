//! Partitions that moved to other nodes leave nothing behind.

use super::digests::{counted, digests};
use super::*;
use crate::ring::Token;

/// The leaf of a key.
fn leaf(key: &str) -> u32 {
    (Token::of_key(key.as_bytes()).0 >> 48) as u32
}

fn remove(store: &Store, leaves: &[std::ops::Range<u32>]) {
    let mut from = Vec::new();
    loop {
        let (keyspace, leaves) = (CAUSAL, leaves.to_vec());
        match store.execute(StoreOperation::RemoveLeaves { keyspace, leaves, from }).0 {
            StoreOutcome::Tidied { next: Some(next) } => from = next,
            StoreOutcome::Tidied { next: None } => return,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn only_the_keys_of_the_given_leaves_are_removed() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    let keys: Vec<String> = (0..3000).map(|n| format!("k{n}")).collect();
    for (n, key) in keys.iter().enumerate() {
        create_version(&store, key, put(if n % 10 == 0 { "a value that lies apart" } else { "v" }), None);
    }
    // `causal.bodies` also holds marker keys that belong to no value. The marker `deleted` sorts into one of
    // the removed ranges, and must survive.
    store.records.keyspaces.get(CAUSAL).unwrap().distrust_files().unwrap();
    let gone = [10..20_000, 25_000..30_000, 40_000..LEAVES];
    let is_gone = |key: &str| gone.iter().any(|span| span.contains(&leaf(key)));
    remove(&store, &gone);
    let check = |store: &Store| {
        for key in &keys {
            assert_eq!(values(&read(store, key)).is_empty(), is_gone(key), "{key}");
        }
        let bodies = store.db().keyspace("causal.bodies").unwrap();
        let left = keys.iter().step_by(10).filter(|key| !is_gone(key)).count();
        assert_eq!(bodies.range(..).filter(|pair| pair.as_ref().unwrap().0.len() > 8).count(), left);
        assert!(bodies.get("deleted").unwrap().is_some(), "the next opening counts the records again");
    };
    assert!((25_000..30_000).contains(&u32::from(u16::from_be_bytes(*b"de"))));
    check(&store);
    drop(store);
    check(&open(&env, 2));
}

#[test]
fn the_sums_of_the_last_leaves_stay_void_after_a_start() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    for key in (0..20).map(|n| format!("k{n}")).filter(|key| leaf(key) < 0xff00) {
        create_version(&store, &key, put("v"), None);
    }
    let before = digests(&store);
    remove(&store, &[0..1, 30_000..LEAVES]);
    let after = digests(&store);
    assert_ne!(after, before);
    store.close().unwrap();
    drop(store);
    assert_eq!(digests(&open(&env, 2)), after);
}

#[test]
fn the_digests_are_right_at_each_start_and_only_refilled_leaves_are_counted() {
    let gone = Vec::from_iter((0..64).map(|part| part * 1024 + 512..(part + 1) * 1024));
    for (stage, refills) in (0..3).flat_map(|stage| [(stage, false), (stage, true)]) {
        let env = SimEnv::new();
        let store = open(&env, 1);
        let heads = store.db().keyspace("causal.heads").unwrap();
        let write =
            |keys| (0..keys).for_each(|n| drop(create_version(&store, &format!("k{n}"), put("v"), None)));
        write(400);
        heads.flush().unwrap();
        write(200);
        remove(&store, &gone);
        let left = (0..400).filter(|n| leaf(&format!("k{n}")) % 1024 < 512).count();
        assert_eq!(heads.range(..).count(), left);
        write(if refills { 100 } else { 0 });
        let expected = Some(counted(&store));
        assert_eq!(digests(&store), expected);
        match stage {
            0 => {}
            1 => heads.flush().unwrap(),
            _ => heads.compact(..).unwrap(),
        }
        store.close().unwrap();
        drop((heads, store));
        let store = open(&env, 2);
        if refills && stage < 2 {
            assert_eq!(digests(&store), None);
            while !store.records.recount(CAUSAL, None).unwrap() {}
        }
        assert_eq!(digests(&store), expected, "stage {stage}");
    }
}
