//! Separate values, which are stored outside the record, exist exactly as long as a sibling refers to them.

use super::*;
use crate::Random;
use crate::causality::Body;

/// Checks that there is one separate value for each sibling that refers to one.
pub(super) fn assert_no_leak(store: &Store) {
    let records = store.page(CAUSAL, &[], usize::MAX, usize::MAX, false).unwrap().records;
    let separate =
        |s: &&Sibling| matches!(&s.content, crate::causality::Content::Value { body: Body::Elsewhere, .. });
    let siblings = records.iter().flat_map(|record| record.set.siblings()).filter(separate).count();
    assert_eq!(store.db().keyspace("causal.bodies").unwrap().range(..).count(), siblings);
    let whole = store.page(CAUSAL, &[], usize::MAX, usize::MAX, true).unwrap().records;
    assert!(whole.iter().flat_map(|r| r.set.siblings()).all(|s| s.is_tombstone() || s.bytes().is_some()));
}

#[test]
fn separate_values_neither_leak_nor_go_missing() {
    let envs = [SimEnv::new(), SimEnv::new()];
    let mut stores: Vec<Store> = envs.iter().zip(1..).map(|(env, entropy)| open(env, entropy)).collect();
    let mut random = Random::new(11);
    for round in 0..600u64 {
        let at = random.below(2) as usize;
        let key = format!("k{}", random.below(10));
        let length = if random.below(2) == 0 { 3 } else { 16 + random.below(40) as usize };
        let change = match random.below(6) {
            0 => Change::Delete,
            _ => put(&format!("{round:0length$}")),
        };
        let seen = match random.below(3) {
            0 => None,
            1 => Some(Context::default()),
            _ => Some(context(&read(&stores[1 - at], &key))),
        };
        try_mint(&stores[at], CAUSAL, &key, change, seen, Copy::Own);
        if random.below(2) == 0 {
            let set = read(&stores[at], &key);
            join(&stores[1 - at], &key, &set);
        }
        if random.below(50) == 0 {
            settle(&stores[at]);
            let other = stores.remove(at);
            other.close().unwrap();
            drop(other);
            stores.insert(at, open(&envs[at], 50 + round));
        }
        if round % 20 == 0 {
            stores.iter().for_each(assert_no_leak);
        }
    }
    stores.iter().for_each(assert_no_leak);
}

#[test]
fn values_stay_where_they_are_when_the_limit_changes() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    create_version(&store, "k", put("longer than sixteen bytes"), None);
    create_version(&store, "l", put("short"), None);
    store.close().unwrap();
    drop(store);
    for (entropy, inline_bytes) in [(2, 1000), (3, 2)] {
        let config = StoreConfig { inline_bytes, ..config(&env) };
        let store = Store::open("node", config, HERE, entropy, NOW).unwrap();
        for key in ["k", "l"] {
            create_version(&store, key, put(&format!("beside {entropy}")), Some(Context::default()));
        }
        assert_no_leak(&store);
        store.close().unwrap();
    }
    let store = open(&env, 4);
    assert_eq!(values(&read(&store, "k")), ["beside 2", "beside 3", "longer than sixteen bytes"]);
    assert_eq!(values(&read(&store, "l")), ["beside 2", "beside 3", "short"]);
}

#[test]
fn a_read_without_bodies_returns_metadata_only() {
    let store = open(&SimEnv::new(), 1);
    let whole = create_version(&store, "k", put("longer than sixteen bytes"), None);
    let head = set_of(try_read(&store, CAUSAL, "k", false));
    assert!(head.siblings()[0].bytes().is_none() && head.same_dots(&whole));
    assert_eq!(head.digest(), whole.digest());
}
