//! Tests that damaged tables are replaced once other replicas have supplied the lost data.

use super::heal::heal;
use super::settlement::settle_writes;
use super::*;
use crate::causality::Period;
use crate::store::Gaps;
use crate::store::damage::Mended;
use esker::env::Env as _;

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

/// Runs a step of mending.
fn remove_ended(store: &Store, wall_millis: u64) -> Mended {
    match store.execute(StoreOperation::RemoveEnded { wall_millis }).0 {
        StoreOutcome::Removed { unreadable, gaps, more, .. } => Mended { unreadable, gaps, more },
        other => panic!("{other:?}"),
    }
}

/// Runs all steps that are ready. Returns the keys that they have found, and the last gaps.
fn mend(store: &Store, wall_millis: u64) -> Mended {
    let mut all = Mended { more: true, ..Mended::default() };
    while all.more {
        let step = remove_ended(store, wall_millis);
        all.unreadable.extend(step.unreadable);
        (all.gaps, all.more) = (step.gaps, step.more);
    }
    all
}

fn give_up(store: &Store, gaps: &Gaps) {
    store.execute(StoreOperation::GiveUpTable { keyspace: gaps.keyspace, table: gaps.table });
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

    mend(&store, NOW);
    assert_eq!(digests::digests(&store), None, "the range is counted again");
    assert_ne!(digests::counted(&store), same, "what cannot be read does not count");
    // A verification that began before the damage was found does not count.
    let present = store.engine.config.periods.at(NOW);
    let settlement = Settlement { promised: present, verified: present, ..Settlement::default() };
    store.execute(StoreOperation::Settle { settlement, wall_millis: NOW });
    assert_eq!(store.settlement().verified, Period::default());
    let gaps = || mend(&store, NOW).gaps.remove(0);
    assert!(!gaps().is_healed);
    give_up(&store, &gaps());
    settle(&store);
    assert_eq!(heads.unreadable_tables().len(), 1);

    for key in &lost {
        assert!(heal(&store, key, &read(&other, key)));
    }
    settle_writes(&store);
    assert!(gaps().is_healed);
    assert_ne!(store.settlement().verified, Period::default(), "the node decides");
    give_up(&store, &gaps());
    assert_eq!(store.settlement().verified, Period::default(), "more may be lost with the table");
    settle_writes(&store);
    assert_eq!(store.settlement().verified, Period::default(), "it is not gone yet");
    assert_mended(&store, &other, "causal.heads");
    remove_ended(&store, NOW);
    let later = Period(store.settlement().promised.0 + 1);
    let settlement = Settlement { promised: later, verified: later, settled: later, ..Settlement::default() };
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
        let Mended { unreadable, more, .. } = remove_ended(&store, now);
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

/// The name and the length of the table that a flush of an engine keyspace writes.
fn flushed(env: &SimEnv, store: &Store, name: &str) -> (String, u64) {
    let before = env.files();
    store.db().keyspace(name).unwrap().flush().unwrap();
    env.files().into_iter().find(|file| file.0.ends_with(".sst") && !before.contains(file)).unwrap()
}

#[test]
fn records_that_only_the_cache_has_outlast_their_table() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    (0..KEYS).for_each(|number| drop(create_version(&store, &key(number), put("v"), None)));
    let (table, len) = flushed(&env, &store, "causal.heads");
    let all = |store: &Store| Vec::from_iter((0..KEYS).map(|number| values(&read(store, &key(number)))));
    let before = all(&store);
    env.flip(&table, len / 2, 1).unwrap();
    assert!(store.db().keyspace("causal.heads").unwrap().compact(..).is_err());
    assert_eq!(mend(&store, NOW).unreadable, []);
    settle_writes(&store);
    give_up(&store, &mend(&store, NOW).gaps[0]);
    settle(&store);
    assert_eq!(store.db().stats().unreadable_tables, 0);
    assert_eq!(all(&store), before);
}

/// A closed store that lacks its newest table in the engine keyspace `name`. That table has overwritten the
/// only key.
fn without_table(name: &str, is_alone: bool) -> SimEnv {
    let env = SimEnv::new();
    let store = open(&env, 1);
    store.execute(StoreOperation::Adopt(Identity { alone: is_alone, ..store.identity() }));
    create_version(&store, "k", put("the first value that lies apart"), None);
    flushed(&env, &store, name);
    create_version(&store, "k", put("the second value that lies apart"), None);
    store.db().keyspace("causal.bodies").unwrap().delete("cleared").unwrap();
    let (table, _) = flushed(&env, &store, name);
    store.close().unwrap();
    drop(store);
    env.remove_file(table.as_ref()).unwrap();
    env
}

#[test]
fn a_store_that_is_alone_does_not_open_without_a_table() {
    for name in ["causal.heads", "causal.bodies"] {
        let refused = Store::open("node", config(&without_table(name, true)), HERE, 2, NOW).unwrap_err();
        assert!(refused.to_string().contains(".sst is missing"), "{refused}");
    }
}

#[test]
fn a_table_is_not_given_up_while_it_hides_an_older_record() {
    let store = open(&without_table("causal.heads", false), 2);
    assert!(store.identity().ready);
    assert_eq!(mend(&store, NOW).unreadable, [(CAUSAL, Slice::from("k"))]);
    settle_writes(&store);
    assert!(!mend(&store, NOW + 60_000).gaps[0].is_healed);
    // The other replicas have deleted the key, and dropped its tombstone.
    assert!(heal(&store, "k", &SiblingSet::new()));
    mend(&store, NOW + 120_000);
    give_up(&store, &mend(&store, NOW + 120_000).gaps[0]);
    settle(&store);
    assert_eq!(store.db().stats().unreadable_tables, 0);
    assert_eq!(read(&store, "k").siblings(), []);
}

#[test]
fn a_member_that_may_have_lost_its_clears_is_rebuilt() {
    let store = open(&without_table("causal.bodies", false), 2);
    assert!(!store.identity().ready);
    assert!(matches!(try_read(&store, CAUSAL, "k", true), StoreOutcome::Failed(StoreFailure::Unreadable(_))));
}
