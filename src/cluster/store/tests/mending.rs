//! Tests that damaged tables are replaced once other replicas have supplied the lost data.

use super::heal::heal;
use super::settlement::settle_writes;
use super::*;
use crate::causality::Period;
use crate::store::Gaps;

const KEYS: usize = 1500;

fn key(number: usize) -> String {
    // All keys share a hash tag, so they are in few leaves (key ranges with a digest each). The table then
    // has few digests and consists almost entirely of data blocks. So the damage hits a block.
    format!("{{tag}} key number {number}")
}

/// Creates two replicas with the same keys. In the first replica, damages one block of a table in the engine
/// keyspace `damaged`. Returns both replicas, and the keys that the first one cannot read.
fn replicas(value: &str, damaged: &str) -> (Store, Store, Vec<String>) {
    let (env, other) = (SimEnv::new(), open(&SimEnv::new(), 2));
    let store = open(&env, 1);
    for number in 0..KEYS {
        let set = create_version(&store, &key(number), put(&format!("{value} {number}")), None);
        join(&other, &key(number), &set);
    }
    let before: Vec<String> = env.files().into_iter().map(|(name, _)| name).collect();
    store.db().keyspace(damaged).unwrap().flush().unwrap();
    let is_new = |(name, _): &(String, u64)| name.ends_with(".sst") && !before.contains(name);
    let (table, len) = env.files().into_iter().find(is_new).unwrap();
    settle(&store);
    store.close().unwrap();
    drop(store);
    env.flip(&table, len / 2, 1).unwrap();
    let store = open(&env, 3);
    let is_lost = |key: &String| matches!(try_read(&store, CAUSAL, key, true), StoreOutcome::Failed(_));
    let lost: Vec<String> = (0..KEYS).map(key).filter(is_lost).collect();
    assert!((1..500).contains(&lost.len()), "{} records are in one block", lost.len());
    (store, other, lost)
}

fn remove_ended(store: &Store, wall_millis: u64) -> (Vec<(KeyspaceId, Slice)>, bool) {
    match store.execute(StoreOperation::RemoveEnded { wall_millis }).0 {
        StoreOutcome::Removed { unreadable, more, .. } => (unreadable, more),
        other => panic!("{other:?}"),
    }
}

fn assert_mended(store: &Store, other: &Store, engine_keyspace: &str) {
    settle(store);
    let keyspace = store.db().keyspace(engine_keyspace).unwrap();
    assert_eq!(keyspace.unreadable_tables(), []);
    keyspace.compact(..).unwrap();
    for number in 0..KEYS {
        assert_eq!(read(store, &key(number)).siblings(), read(other, &key(number)).siblings());
    }
    assert!(store.db().verify().unwrap().is_intact());
}

#[test]
fn a_table_of_records_is_given_up_once_a_later_period_is_verified() {
    let (store, other, lost) = replicas("v", "causal.heads");
    let same = digests::digests(&store).unwrap();
    assert_eq!(Some(same), digests::digests(&other));
    let heads = store.db().keyspace("causal.heads").unwrap();
    assert!(heads.compact(..).is_err());
    assert!(try_mint(&store, LWW, "k", put("v"), None, Copy::Own).1.is_some(), "the store takes writes");

    remove_ended(&store, NOW);
    assert_eq!(digests::digests(&store), None, "the range is counted again");
    assert_ne!(digests::counted(&store), same, "what cannot be read does not count");
    // A verification that began before the damage was found does not count.
    let present = store.engine.config.periods.at(NOW);
    let settlement = Settlement { promised: present, verified: present, settled: Period::default() };
    store.execute(StoreOperation::Settle { settlement, wall_millis: NOW });
    assert_eq!(store.settlement().verified, Period::default());
    assert_eq!(remove_ended(&store, NOW).0, []);
    let gaps = || Gaps::of_report(&remove_ended(&store, NOW | Gaps::WANTED).0[0]).unwrap();
    assert!(!gaps().is_verified);
    settle(&store);
    assert_eq!(heads.unreadable_tables().len(), 1);

    for key in &lost {
        assert!(heal(&store, key, &read(&other, key)));
    }
    settle_writes(&store);
    assert!(gaps().is_verified);
    assert_ne!(store.settlement().verified, Period::default(), "who asks for gaps decides");
    remove_ended(&store, NOW);
    assert_eq!(store.settlement().verified, Period::default(), "more may be lost with the table");
    settle_writes(&store);
    assert_eq!(store.settlement().verified, Period::default(), "it is not gone yet");
    assert_mended(&store, &other, "causal.heads");
    remove_ended(&store, NOW);
    let later = Period(store.settlement().promised.0 + 1);
    let settlement = Settlement { promised: later, verified: later, settled: later };
    store.execute(StoreOperation::Settle { settlement, wall_millis: NOW });
    assert_eq!(store.settlement().verified, later);
    assert_eq!(digests::digests(&store), None, "the range is counted once more");
    assert_eq!(digests::counted(&store), same);
}

#[test]
fn damage_that_was_found_while_the_clock_was_ahead_is_mended_too() {
    let (store, _, _) = replicas("v", "causal.heads");
    assert!(store.db().keyspace("causal.heads").unwrap().compact(..).is_err());
    remove_ended(&store, NOW + 1_000_000_000);
    remove_ended(&store, NOW);
    assert_ne!(settle_writes(&store).verified, Period::default());
}

#[test]
fn a_table_of_values_is_given_up_once_none_is_missing() {
    let (store, other, lost) = replicas("a value that lies apart", "causal.bodies");
    assert!(store.db().keyspace("causal.bodies").unwrap().compact(..).is_err());
    let (mut now, mut healed) = (NOW, 0);
    while !store.db().keyspace("causal.bodies").unwrap().unreadable_tables().is_empty() {
        let (unreadable, more) = remove_ended(&store, now);
        for (keyspace, key) in &unreadable {
            assert_eq!(*keyspace, CAUSAL);
            let key = std::str::from_utf8(key).unwrap();
            assert!(lost.iter().any(|lost| lost == key), "{key}");
            assert!(heal(&store, key, &read(&other, key)));
        }
        healed += unreadable.len();
        settle(&store);
        now += if more { 0 } else { 60_000 };
        assert!(now < NOW + 10_000_000, "it does not end");
    }
    assert_eq!(healed, lost.len());
    assert_mended(&store, &other, "causal.bodies");
}
