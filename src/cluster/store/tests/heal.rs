//! Tests that healing replaces only unreadable data, and takes the replacement from the other replicas.

use super::*;
use crate::causality::Dot;
use crate::ring::Token;

const LONG: &str = "a value that lies apart";

fn try_heal(store: &Store, key: &str, set: &SiblingSet) -> StoreOutcome {
    let (keyspace, key, set) = (CAUSAL, Slice::from(key), set.clone());
    store.execute(StoreOperation::Heal { keyspace, key, set, wall_millis: NOW }).0
}

pub(super) fn heal(store: &Store, key: &str, set: &SiblingSet) -> bool {
    match try_heal(store, key, set) {
        StoreOutcome::Joined { changed, .. } => changed,
        other => panic!("{other:?}"),
    }
}

fn storage_key(key: &str) -> Vec<u8> {
    let mut storage_key = Vec::new();
    layout::storage_key(&mut storage_key, Token::of_key(key.as_bytes()), key.as_bytes());
    storage_key
}

fn spoil_head(store: &Store, key: &str) {
    store.db().keyspace("causal.heads").unwrap().put(storage_key(key), b"\x01\xffnothing").unwrap();
    assert!(matches!(try_read(store, CAUSAL, key, false), StoreOutcome::Failed(StoreFailure::Unreadable(_))));
}

fn spoil_body(store: &Store, key: &str, dot: Dot) {
    let bodies = store.db().keyspace("causal.bodies").unwrap();
    bodies.put(layout::body_key(&storage_key(key), dot), b"nothing").unwrap();
    assert!(matches!(try_read(store, CAUSAL, key, true), StoreOutcome::Failed(StoreFailure::Unreadable(_))));
}

fn bodies(store: &Store) -> usize {
    let entries = store.db().keyspace("causal.bodies").unwrap().range(..);
    entries.filter_map(Result::ok).filter(|(key, _)| !is_clear_entry(key)).count()
}

#[test]
fn a_damaged_record_is_replaced_and_a_readable_one_is_joined() {
    let (store, other) = (open(&SimEnv::new(), 1), open(&SimEnv::new(), 2));
    create_version(&store, "k", put(LONG), None);
    let theirs = create_version(&other, "k", put("theirs"), None);
    spoil_head(&store, "k");
    assert!(!matches!(try_join(&store, "k", &theirs, Copy::Own).0, StoreOutcome::Joined { .. }));
    assert!(heal(&store, "k", &theirs));
    assert_eq!(read(&store, "k"), theirs);
    assert_eq!(bodies(&store), 0, "the value that nobody knows of any more is gone");
    let both = create_version(&store, "k", put("beside"), Some(Context::default()));
    assert!(!heal(&store, "k", &theirs), "it is all known");
    assert_eq!(read(&store, "k"), both, "a record that can be read loses nothing");
}

#[test]
fn a_lost_value_is_restored_by_a_join() {
    let store = open(&SimEnv::new(), 1);
    let set = create_version(&store, "k", put(LONG), None);
    assert!(!join(&store, "k", &set), "it is all known");
    // If a repair lost a table of values, records refer to missing bytes. Then other replicas send the same
    // values again.
    let bodies = store.db().keyspace("causal.bodies").unwrap();
    bodies.delete(layout::body_key(&storage_key("k"), set.siblings()[0].dot)).unwrap();
    assert!(matches!(try_read(&store, CAUSAL, "k", true), StoreOutcome::Failed(StoreFailure::Unreadable(_))));
    assert!(join(&store, "k", &set));
    assert_eq!(read(&store, "k"), set);
}

#[test]
fn a_damaged_value_is_written_again() {
    let (store, other) = (open(&SimEnv::new(), 1), open(&SimEnv::new(), 2));
    let set = create_version(&store, "k", put(LONG), None);
    assert!(join(&other, "k", &set));
    let own = create_version(&store, "k", put("known here alone"), Some(Context::default()));
    let actor = store.identity().actor;
    spoil_body(&store, "k", set.siblings()[0].dot);
    assert!(heal(&store, "k", &read(&other, "k")));
    assert_eq!(read(&store, "k"), own, "what can be read stays, though the others do not have it");
    assert_eq!(store.identity().actor, actor, "nothing was forgotten");
}

#[test]
fn a_damaged_value_that_no_other_replica_has_is_given_up() {
    let (store, other) = (open(&SimEnv::new(), 1), open(&SimEnv::new(), 2));
    let alone = create_version(&store, "k", put(LONG), None);
    let theirs = create_version(&other, "k", put("theirs"), None);
    spoil_body(&store, "k", alone.siblings()[0].dot);
    assert!(heal(&store, "k", &theirs));
    assert_eq!(read(&store, "k"), theirs);
}

/// A write that this store accepted and sent just before healing may reach the other replicas after healing
/// has read them. The clock of the store's next write must not cover that write.
#[test]
fn a_store_that_gave_up_a_record_takes_a_new_actor() {
    let (store, other) = (open(&SimEnv::new(), 1), open(&SimEnv::new(), 2));
    let first = create_version(&store, "k", put("first"), None);
    assert!(join(&other, "k", &first));
    let under_way = create_version(&store, "k", put("under way"), None);
    spoil_head(&store, "k");
    let stale = store.identity();
    assert!(heal(&store, "k", &read(&other, "k")));
    assert!(join(&other, "k", &under_way));
    // An identity from before the healing must not restore the old actor.
    assert!(matches!(store.execute(StoreOperation::Adopt(stale)).0, StoreOutcome::Done));
    let later = create_version(&store, "k", put("later"), None);
    assert!(join(&other, "k", &later));
    assert_eq!(values(&read(&other, "k")), ["later", "under way"]);
    // One new actor suffices for all records that it has not written.
    store.execute(StoreOperation::Adopt(Identity { alone: false, ..store.identity() }));
    let named = store.identity().actor;
    for key in ["a", "b"] {
        spoil_head(&store, key);
        heal(&store, key, &SiblingSet::new());
    }
    assert_ne!(store.identity().actor, named);
    let named = store.identity().actor;
    create_version(&store, "hot", put("v"), None);
    spoil_head(&store, "c");
    heal(&store, "c", &SiblingSet::new());
    assert_eq!(store.identity().actor, named);
    spoil_head(&store, "hot");
    heal(&store, "hot", &SiblingSet::new());
    assert_ne!(store.identity().actor, named);
}

#[test]
fn a_record_of_a_newer_version_is_not_replaced() {
    let (store, other) = (open(&SimEnv::new(), 1), open(&SimEnv::new(), 2));
    let theirs = create_version(&other, "k", put("theirs"), None);
    let (heads, newer) = (store.db().keyspace("causal.heads").unwrap(), b"\x02what a newer version writes");
    heads.put(storage_key("k"), newer).unwrap();
    assert!(matches!(try_heal(&store, "k", &theirs), StoreOutcome::Failed(StoreFailure::Unreadable(_))));
    assert_eq!(heads.get(storage_key("k")).unwrap().unwrap(), newer[..]);
}

#[test]
fn healing_needs_complete_values() {
    let (store, other) = (open(&SimEnv::new(), 1), open(&SimEnv::new(), 2));
    create_version(&other, "k", put(LONG), None);
    let without_bytes = set_of(try_read(&other, CAUSAL, "k", false));
    spoil_head(&store, "k");
    assert!(matches!(try_heal(&store, "k", &without_bytes), StoreOutcome::Failed(StoreFailure::Engine(_))));
}

#[test]
fn a_page_skips_and_reports_unreadable_records() {
    let store = open(&SimEnv::new(), 1);
    let keys: Vec<String> = (0..20).map(|i| format!("k{i}")).collect();
    for key in &keys {
        create_version(&store, key, put(&format!("the value of {key}, lying apart")), None);
    }
    spoil_head(&store, "k3");
    spoil_body(&store, "k7", read(&store, "k7").siblings()[0].dot);
    for records in [1, 6, 100] {
        let (mut from, mut read, mut unreadable) = (Vec::new(), Vec::new(), Vec::new());
        loop {
            let page = store.page(CAUSAL, &from, records, 1 << 20, true).unwrap();
            assert!(!page.gap && page.records.len() + page.unreadable.len() <= records);
            read.extend(page.records.iter().map(|record| String::from_utf8_lossy(&record.key).into_owned()));
            unreadable.extend(page.unreadable.iter().map(|key| String::from_utf8_lossy(key).into_owned()));
            match page.next {
                Some(next) => from = next,
                None => break,
            }
        }
        unreadable.sort();
        assert_eq!(unreadable, ["k3", "k7"]);
        assert_eq!(read.len(), 18);
    }
    let heads_only = store.page(CAUSAL, &[], 100, 1 << 20, false).unwrap();
    assert_eq!(heads_only.unreadable, [Slice::from("k3")]);
}

/// An unreadable block hides its keys. The page continues after it and reports the gap.
#[test]
fn a_page_continues_after_a_damaged_block() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    // With one hash tag the keys are in few leaves. So nearly the whole table consists of blocks, with few
    // digests, and the damage hits a block.
    let keys: Vec<String> = (0..3000).map(|i| format!("{{tag}} key number {i}")).collect();
    for key in &keys {
        create_version(&store, key, put("short"), None);
    }
    store.db().flush().unwrap();
    store.close().unwrap();
    drop(store);
    let files = env.files().into_iter().filter(|(name, _)| name.ends_with(".sst"));
    let (table, len) = files.max_by_key(|(_, len)| *len).unwrap();
    let mut met = 0;
    for place in 1..8 {
        let copy = env.kill();
        copy.flip(&table, len * place / 8, 1).unwrap();
        let Ok(store) = Store::open("node", config(&copy), HERE, 2, NOW) else { continue };
        let page = store.page(CAUSAL, &[], usize::MAX, usize::MAX, true).unwrap();
        assert!(page.unreadable.is_empty() && page.next.is_none());
        if !page.gap {
            continue;
        }
        met += 1;
        let lost = keys.len() - page.records.len();
        assert!((1..500).contains(&lost), "{lost} of the records are in one block");
        for key in &keys {
            let in_page = page.records.iter().any(|record| *record.key == *key.as_bytes());
            assert_eq!(
                in_page,
                matches!(try_read(&store, CAUSAL, key, true), StoreOutcome::Set { .. }),
                "{key}"
            );
        }
    }
    assert!(met > 3, "the block of a page was damaged {met} times");
}
