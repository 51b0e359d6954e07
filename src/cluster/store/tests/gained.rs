//! Leaves (ranges of keys) that a store gains, and whose earlier writes it lacks.

use super::settlement::{has_record, settle_writes};
use super::*;
use crate::ring::Token;
use esker::Db;

fn keep_state(store: &Store, gained: Option<KeyspaceLeaves>) {
    let bytes = b"state".to_vec();
    let operation = StoreOperation::KeepClusterState { bytes, keyspaces: definitions(), gained };
    assert!(matches!(store.execute(operation).0, StoreOutcome::Done));
}

/// Returns a list of gained leaves that has only the leaf of `key`.
fn leaves_of(key: &str) -> Option<KeyspaceLeaves> {
    let leaf = (Token::of_key(key.as_bytes()).0 >> 48) as u32;
    Some(KeyspaceLeaves::from([(CAUSAL, std::iter::once(leaf..leaf + 1).collect())]))
}

#[test]
fn gained_leaves_are_empty_and_take_settled_writes() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    let old = create_version(&store, "k", put("old"), None);
    let other = create_version(&store, "other", put("v"), None);
    settle_writes(&store);
    keep_state(&store, leaves_of("k"));
    assert!(
        read(&store, "k").is_empty(),
        "what is left from earlier may be replaced, and nothing is known of it"
    );
    assert_eq!(read(&store, "other").siblings(), other.siblings());
    assert!(!join(&store, "unknown", &old) && join(&store, "k", &old));
    // Storing another cluster state with the same gained leaves keeps their records. So does a restart.
    keep_state(&store, leaves_of("k"));
    settle(&store);
    drop(store);
    let store = open(&env, 2);
    assert_eq!(values(&read(&store, "k")), ["old"]);
    assert!(join(&store, "k", &create_version(&open(&SimEnv::new(), 3), "k", put("new"), None)));
    // Once the store has all writes, the watermark applies to the leaf again.
    keep_state(&store, Some(KeyspaceLeaves::new()));
    assert_eq!(values(&read(&store, "k")), ["new", "old"]);
    assert!(read(&store, "k").clock().watermark() > 0);
}

#[test]
fn a_store_claims_nothing_about_leaves_whose_move_was_taken_back() {
    let store = open(&SimEnv::new(), 1);
    let old = create_version(&open(&SimEnv::new(), 2), "k", put("old"), None);
    settle_writes(&store);
    keep_state(&store, leaves_of("k"));
    keep_state(&store, None);
    // A node that does not know yet that the move was cancelled may still read from this store. The answer
    // must not claim that the write was replaced.
    assert!(read(&store, "k").is_empty());
    assert!(join(&store, "k", &old));
    // When the store gains the leaf again, it first removes what it has there.
    keep_state(&store, leaves_of("k"));
    assert!(read(&store, "k").is_empty());
}

#[test]
fn a_stopped_store_keeps_the_tombstones_of_leaves_that_it_gains() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    keep_state(&store, leaves_of("gained"));
    for key in ["gained", "other"] {
        create_version(&store, key, Change::Delete, None);
    }
    settle_writes(&store);
    store.close().unwrap();
    drop(store);
    let options = DirectoryOptions::default();
    let of_keyspaces = options.clone();
    let builder = Db::builder().env(Arc::new(env.clone()));
    let db = builder.keyspace_options_by(move |name| of_keyspaces.of_keyspace(name)).open("node").unwrap();
    options.load(&db).unwrap();
    db.keyspace("causal.heads").unwrap().compact(..).unwrap();
    db.close().unwrap();
    let store = open(&env, 2);
    assert!(has_record(&store, "gained") && !has_record(&store, "other"));
}
