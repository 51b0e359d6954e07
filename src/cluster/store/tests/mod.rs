//! Tests of the store. All of them run on a simulated environment, except `concurrent_updates_are_atomic`.

mod bodies;
mod clear;
mod crash;
mod damage;
mod digests;
mod folding;
mod gained;
mod given_up;
mod heal;
mod hints;
mod identity;
mod ingest;
mod keyspace_options;
mod left;
mod mending;
mod multi_key;
mod pages;
mod records;
mod rewrites;
mod settlement;
mod single_key;
mod size;
mod versions;

use super::*;
use crate::causality::{ConflictMode, Context, ContextKey, Sibling, SiblingSet, VectorClock};
use crate::id::NodeId;
use esker::testing::SimEnv;
use esker::{Commit, Durability, Slice};
use std::sync::Arc;

pub(super) const NOW: u64 = 1_704_067_200_000;
pub(super) const CAUSAL: KeyspaceId = KeyspaceId(7);
pub(super) const LWW: KeyspaceId = KeyspaceId(8);
pub(super) const HERE: Continuity = Continuity { fingerprint: 1, boot: 1 };

pub(super) fn config(env: &SimEnv) -> StoreConfig {
    let env = Arc::new(env.clone());
    StoreConfig { env, memory_budget: 4 << 20, max_siblings: 4, inline_bytes: 16, ..StoreConfig::default() }
}

pub(super) fn definitions() -> Vec<KeyspaceDefinition> {
    let define = |id, name: &str, mode| KeyspaceDefinition { id, name: name.to_owned(), mode, replicas: 3 };
    vec![define(CAUSAL, "causal", ConflictMode::Causal), define(LWW, "lww", ConflictMode::LastWriteWins)]
}

/// Opens a store with the test keyspaces.
pub(super) fn open_as(env: &SimEnv, continuity: Continuity, entropy: u64) -> Store {
    let store = Store::open("node", config(env), continuity, entropy, NOW).unwrap();
    if store.keyspaces().is_empty() {
        let operation = StoreOperation::KeepClusterState {
            bytes: b"state".to_vec(),
            keyspaces: definitions(),
            gained: None,
        };
        assert!(matches!(store.execute(operation), (StoreOutcome::Done, None)));
    }
    store
}

pub(super) fn open(env: &SimEnv, entropy: u64) -> Store {
    open_as(env, HERE, entropy)
}

pub(super) fn settle(store: &Store) {
    let _ = store.db().barrier(esker::Durability::Synced);
    while store.step_background().unwrap() {}
}

pub(super) fn put(value: &str) -> Change {
    Change::Put { value: Slice::from(value), expires_at: None }
}

/// Puts a value and returns the outcome unchecked.
pub(super) fn try_mint(
    store: &Store,
    keyspace: KeyspaceId,
    key: &str,
    change: Change,
    seen: Option<Context>,
    copy: Copy,
) -> (StoreOutcome, Option<Commit>) {
    let durability = Durability::Synced;
    let key = Slice::from(key);
    store.execute(StoreOperation::Mint { keyspace, key, change, seen, copy, durability, wall_millis: NOW })
}

pub(super) fn set_of(outcome: StoreOutcome) -> SiblingSet {
    match outcome {
        StoreOutcome::Set { set } | StoreOutcome::Minted { set, .. } => set,
        other => panic!("{other:?} has no set"),
    }
}

pub(super) fn failure_of(outcome: StoreOutcome) -> StoreFailure {
    match outcome {
        StoreOutcome::Failed(failure) => failure,
        other => panic!("{other:?} did not fail"),
    }
}

pub(super) fn create_version(store: &Store, key: &str, change: Change, seen: Option<Context>) -> SiblingSet {
    set_of(try_mint(store, CAUSAL, key, change, seen, Copy::Own).0)
}

pub(super) fn try_join(
    store: &Store,
    key: &str,
    set: &SiblingSet,
    copy: Copy,
) -> (StoreOutcome, Option<Commit>) {
    let (keyspace, key, set, durability) = (CAUSAL, Slice::from(key), set.clone(), Durability::Synced);
    store.execute(StoreOperation::Join { keyspace, key, set, copy, durability, wall_millis: NOW })
}

pub(super) fn join(store: &Store, key: &str, set: &SiblingSet) -> bool {
    match try_join(store, key, set, Copy::Own).0 {
        StoreOutcome::Joined { changed, .. } => changed,
        other => panic!("{other:?}"),
    }
}

pub(super) fn try_read(store: &Store, keyspace: KeyspaceId, key: &str, bodies: bool) -> StoreOutcome {
    store.execute(StoreOperation::Read { keyspace, key: Slice::from(key), bodies }).0
}

pub(super) fn read(store: &Store, key: &str) -> SiblingSet {
    set_of(try_read(store, CAUSAL, key, true))
}

/// The values of a set, sorted. A tombstone is `-`.
pub(super) fn values(set: &SiblingSet) -> Vec<String> {
    let text = |s: &Sibling| s.bytes().map_or("-".to_owned(), |b| String::from_utf8_lossy(b).into_owned());
    let mut values: Vec<String> = set.siblings().iter().map(text).collect();
    values.sort();
    values
}

/// Returns the context of `set` after encoding and decoding it, as if a client had passed it back.
pub(super) fn context(set: &SiblingSet) -> Context {
    let key = ContextKey::new(0, b"key");
    let bytes = Context::from(set.clock().clone()).to_bytes(key);
    Context::from_bytes(&bytes, key).unwrap()
}

pub(super) const TARGET: NodeId = NodeId(0xabc);

/// Whether `key`, a key in `NAME.bodies`, records the state of the clears instead of holding a value.
pub(super) fn is_clear_entry(key: &[u8]) -> bool {
    replicated::MARKS.contains(&key)
}
