//! Tests that flushes and compactions keep `prev`, the list of replaced siblings, correct. The invariant: the
//! siblings of all entries of a key, minus the siblings in their `prev`, equal the siblings of the newest
//! entry.

use super::super::record::HeadRecord;
use super::*;
use crate::Random;
use crate::causality::Dot;
use crate::ring::Token;

fn head(store: &Store, key: &str) -> HeadRecord {
    let mut storage_key = Vec::new();
    layout::storage_key(&mut storage_key, Token::of_key(key.as_bytes()), key.as_bytes());
    let bytes = store.db().keyspace("causal.heads").unwrap().get(&storage_key).unwrap().unwrap();
    HeadRecord::decode(&bytes).unwrap()
}

fn replaced(store: &Store, key: &str) -> Vec<Dot> {
    head(store, key).prev.iter().map(|replaced| replaced.dot).collect()
}

#[test]
fn prev_is_what_was_replaced_and_folding_keeps_the_oldest() {
    let store = open(&SimEnv::new(), 1);
    let heads = store.db().keyspace("causal.heads").unwrap();
    let first = create_version(&store, "k", put("1"), None).siblings()[0].dot;
    assert_eq!(replaced(&store, "k"), []);
    create_version(&store, "k", put("2"), None);
    assert_eq!(replaced(&store, "k"), [first]);
    heads.flush().unwrap();
    assert_eq!(replaced(&store, "k"), [], "the two met, and the older replaced nothing");
    let second = head(&store, "k").set.siblings()[0].dot;
    create_version(&store, "k", Change::Delete, None);
    create_version(&store, "k", put("a value that lies apart"), None);
    create_version(&store, "k", put("5"), Some(Context::default()));
    heads.flush().unwrap();
    assert_eq!(replaced(&store, "k"), [second], "what the three replaced together");
    let fifth = read(&store, "k");
    heads.compact(..).unwrap();
    assert_eq!(replaced(&store, "k"), [], "all is folded into one");
    assert_eq!(
        (read(&store, "k"), values(&fifth)),
        (fifth.clone(), vec!["5".into(), "a value that lies apart".into()])
    );
}

/// After a full compaction no entry has a `prev`, whatever flushes, compactions and restarts came before.
#[test]
fn after_a_full_compaction_no_record_replaces_anything() {
    let env = SimEnv::new();
    let mut store = open(&env, 1);
    let mut random = Random::new(5);
    for round in 0..300u64 {
        let key = format!("k{}", random.below(12));
        let seen = (random.below(3) == 0).then(Context::default);
        let change = if random.below(5) == 0 { Change::Delete } else { put(&format!("value {round}")) };
        let before: Vec<Dot> = read(&store, &key).siblings().iter().map(|sibling| sibling.dot).collect();
        if !matches!(try_mint(&store, CAUSAL, &key, change, seen, Copy::Own).0, StoreOutcome::Failed(_)) {
            assert_eq!(replaced(&store, &key), before);
        }
        let heads = store.db().keyspace("causal.heads").unwrap();
        match random.below(40) {
            0..=2 => heads.flush().unwrap(),
            3 => settle(&store),
            4 => {
                settle(&store);
                drop(heads);
                drop(store);
                store = open(&env, 100 + round);
            }
            _ => {}
        }
        if round % 25 == 0 {
            assert_folded(&env, &store);
        }
    }
}

/// Checks that a full compaction of a copy of the store leaves the same sets and no `prev`.
fn assert_folded(env: &SimEnv, store: &Store) {
    settle(store);
    let folded = open(&env.kill(), 9_999);
    let heads = folded.db().keyspace("causal.heads").unwrap();
    heads.compact(..).unwrap();
    for entry in heads.range(..) {
        assert_eq!(HeadRecord::decode(&entry.unwrap().1).unwrap().prev, []);
    }
    let all = |store: &Store| store.page(CAUSAL, &[], usize::MAX, usize::MAX, true).unwrap().records;
    assert_eq!(all(&folded), all(store));
}
