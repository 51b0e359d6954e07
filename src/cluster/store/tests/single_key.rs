//! Reads and updates without a coordinator.

use super::*;
use crate::Random;
use esker::env::LocalEnv;
use esker::testing::CrashMode;

fn increment(store: &Store, key: &[u8]) -> u64 {
    let number =
        |value: Option<&[u8]>| value.map_or(0, |v| std::str::from_utf8(v).unwrap().parse::<u64>().unwrap());
    let change = |value: Option<&[u8]>, expires_at| {
        let next = number(value) + 1;
        (Update::Put { value: next.to_string().into_bytes().into(), expires_at }, next)
    };
    store.update(CAUSAL, key, NOW, Durability::Buffered, change).unwrap().0
}

#[test]
fn concurrent_updates_are_atomic() {
    let dir = tempfile::tempdir().unwrap();
    let config = StoreConfig { env: Arc::new(LocalEnv), memory_budget: 16 << 20, ..StoreConfig::default() };
    let store = Store::open(dir.path(), config, HERE, 1, NOW).unwrap();
    store.execute(StoreOperation::KeepClusterState {
        bytes: Vec::new(),
        keyspaces: definitions(),
        gained: None,
    });
    std::thread::scope(|scope| {
        for thread in 0..4u8 {
            let store = &store;
            scope.spawn(move || {
                for round in 0..500u32 {
                    increment(store, b"shared");
                    increment(store, &[b'k', (round % 7) as u8]);
                    increment(store, &[thread]);
                }
            });
        }
    });
    let value = |key: &[u8]| store.get(CAUSAL, key, NOW).unwrap().unwrap().0;
    assert_eq!(value(b"shared"), "2000");
    assert_eq!(value(&[3]), "500");
    let total: u64 =
        (0..7).map(|k| String::from_utf8(value(&[b'k', k]).to_vec()).unwrap().parse::<u64>().unwrap()).sum();
    assert_eq!(total, 2000);
    store.close().unwrap();
}

#[test]
fn an_update_sees_what_a_reader_sees() {
    let store = open(&SimEnv::new(), 1);
    let durability = Durability::Synced;
    let see = |key: &str, wall: u64, update: Update| {
        let shown =
            |value: Option<&[u8]>, expires: Option<u64>| (update, value.map(|v| (v.to_vec(), expires)));
        let (seen, commit) = store.update(CAUSAL, key.as_bytes(), wall, durability, shown).unwrap();
        (seen.map(|(value, expires)| (String::from_utf8(value).unwrap(), expires)), commit.is_some())
    };
    let put = |value: &str, expires_at| Update::Put { value: value.into(), expires_at };
    assert_eq!(see("k", NOW, Update::Delete), (None, false), "there is nothing to be deleted");
    assert_eq!(see("k", NOW, put("a value that lies apart", Some(NOW + 10))), (None, true));
    let visible = Some(("a value that lies apart".to_owned(), Some(NOW + 10)));
    assert_eq!(see("k", NOW + 9, Update::Keep), (visible, false));
    assert_eq!(see("k", NOW + 10, Update::Keep), (None, false), "it has expired");
    assert_eq!(see("k", NOW + 10, put("b", None)), (None, true));
    create_version(&store, "k", super::put("beside"), Some(Context::default()));
    assert_eq!(see("k", NOW, put("all", None)), (Some(("beside".to_owned(), None)), true), "the newest");
    assert_eq!(values(&read(&store, "k")), ["all"], "all were replaced");
    assert_eq!(see("k", NOW, Update::Delete), (Some(("all".to_owned(), None)), true));
    assert_eq!(store.get(CAUSAL, b"k", NOW).unwrap(), None);
    assert_eq!(store.db().keyspace("causal.bodies").unwrap().range(..).count(), 0);
}

#[test]
fn pairs_are_written_together_and_the_last_of_a_key_counts() {
    let env = SimEnv::new();
    let store = open(&env, 1);
    create_version(&store, "k1", put("old"), None);
    create_version(&store, "k1", put("beside"), Some(Context::default()));
    let long = "a value that lies apart from its record";
    create_version(&store, "k2", put(long), None);
    let pair = |key: &str, value: &str, expires_at| Pair { key: key.into(), value: value.into(), expires_at };
    let mut pairs: Vec<Pair> =
        (0..600).map(|n| pair(&format!("k{}", n % 400), &format!("v{n}"), None)).collect();
    pairs.push(pair("k3", long, Some(NOW + 10)));
    let synced = Durability::Synced;
    let commit = store.put_all(CAUSAL, &pairs, NOW, synced).unwrap().unwrap();
    commit.wait().unwrap();
    for n in 0..400 {
        let key = format!("k{n}");
        let (value, expires_at) = store.get(CAUSAL, key.as_bytes(), NOW).unwrap().unwrap();
        let written =
            if n == 3 { long.to_owned() } else { format!("v{}", if n < 200 { n + 400 } else { n }) };
        assert_eq!(
            (value.to_vec(), expires_at),
            (written.into_bytes(), (n == 3).then_some(NOW + 10)),
            "{key}"
        );
        assert_eq!(read(&store, &key).siblings().len(), 1);
    }
    assert_eq!(store.get(CAUSAL, b"k3", NOW + 10).unwrap(), None);
    assert!(store.put_all(CAUSAL, &[], NOW, synced).unwrap().is_none());
    let long_key = Pair { key: vec![0; MAX_USER_KEY_LEN + 1].into(), ..pairs[0].clone() };
    let refused = store.put_all(CAUSAL, &[pair("k1", "new", None), long_key], NOW, synced);
    assert!(matches!(refused, Err(StoreFailure::TooLong(_))));
    assert_eq!(values(&read(&store, "k1")), ["v401"]);
    // After a power loss, all durable writes are there.
    let after = env.power_loss(CrashMode::LoseAll);
    assert_eq!(values(&read(&open(&after, 2), "k399")), ["v399"]);
}

#[test]
fn removed_keys_leave_nothing_and_are_not_counted() {
    let store = open(&SimEnv::new(), 1);
    let durability = Durability::Buffered;
    let mut random = Random::new(5);
    let walked = |wall: u64| {
        let (mut from, mut keys) = (Vec::new(), Vec::new());
        loop {
            let page = store.keys(CAUSAL, &from, 7, 11, wall).unwrap();
            keys.extend(page.keys);
            match page.next {
                Some(next) => from = next,
                None => return keys.len() as u64,
            }
        }
    };
    for round in 0..2000u64 {
        let key = format!("k{}", random.below(60));
        let expires_at = (random.below(3) == 0).then(|| NOW + random.below(4000));
        match random.below(7) {
            0..=1 => {
                store
                    .update(CAUSAL, key.as_bytes(), NOW + round, durability, |_, _| (Update::Delete, ()))
                    .unwrap();
            }
            2..=3 => {
                let value = "longer than what lies in the record".into();
                let put = Update::Put { value, expires_at };
                store.update(CAUSAL, key.as_bytes(), NOW + round, durability, |_, _| (put, ())).unwrap();
            }
            4 => {
                let pair = Pair { key: key.as_str().into(), value: "v".into(), expires_at };
                let twice = [pair.clone(), pair];
                store.put_all(CAUSAL, &twice, NOW + round, durability).unwrap();
            }
            5 => drop(create_version(&store, &key, Change::Delete, None)),
            // The key may already have as many siblings as allowed.
            _ => drop(try_mint(&store, CAUSAL, &key, put("beside"), Some(Context::default()), Copy::Own)),
        }
        if round > 500 {
            assert_eq!(store.count(CAUSAL, NOW + round).unwrap().0, walked(NOW + round), "round {round}");
        }
        if round == 1500 {
            let StoreOutcome::Known { clock, next: None } =
                store.records.known_clock(CAUSAL, &[], 100).unwrap()
            else {
                panic!("there are not so many")
            };
            store.records.clear(CAUSAL, &clock, NOW).unwrap();
            assert_eq!((store.count(CAUSAL, NOW).unwrap().0, walked(NOW)), (0, 0));
        }
    }
    assert!(store.count(CAUSAL, NOW + 1000).unwrap().0 > 0);
    for n in 0..60 {
        let key = format!("k{n}");
        create_version(&store, &key, put("all"), None);
        store.update(CAUSAL, key.as_bytes(), NOW, durability, |_, _| (Update::Delete, ())).unwrap();
    }
    store.records.tidy(CAUSAL, &[], 100).unwrap();
    assert_eq!(store.db().keyspace("causal.heads").unwrap().range(..).count(), 0);
    let mut notes = store.db().keyspace("causal.bodies").unwrap().range(..).map(Result::unwrap);
    assert!(notes.all(|(key, _)| is_clear_entry(&key)));
}

#[test]
fn a_sweep_removes_expired_and_deleted_keys() {
    let store = open(&SimEnv::new(), 1);
    let pair = |n: u64| Pair {
        key: format!("k{n}").as_str().into(),
        value: "a value that lies apart".into(),
        expires_at: n.is_multiple_of(3).then_some(NOW + n),
    };
    let pairs: Vec<Pair> = (0..90).map(pair).collect();
    store.put_all(CAUSAL, &pairs, NOW, Durability::Buffered).unwrap();
    drop(create_version(&store, "k1", Change::Delete, None));
    let sweep = |wall| {
        let (mut from, mut removed, mut pieces) = (Some(Vec::new()), 0, 0);
        while let Some(at) = from {
            let swept = store.sweep(CAUSAL, &at, 7, wall).unwrap();
            (from, removed, pieces) = (swept.next, removed + swept.removed, pieces + 1);
        }
        (removed, pieces > 1)
    };
    // The first sweep removes five keys: the deleted key, and those that expire 0, 3, 6 and 9 milliseconds
    // after `NOW`.
    assert_eq!(sweep(NOW + 9), (5, true));
    assert_eq!(sweep(NOW + 11), (0, false), "no sweep is due before the next expiry");
    assert_eq!(sweep(NOW + 12), (1, true));
    assert_eq!(sweep(NOW + 1000), (25, true));
    assert_eq!(sweep(NOW + 1000), (0, false), "nothing is left that could expire");
    assert_eq!(store.count(CAUSAL, NOW + 1000).unwrap().0, 59);
    for name in ["causal.heads", "causal.bodies"] {
        assert_eq!(store.db().keyspace(name).unwrap().range(..).count(), 59, "{name}");
    }
    store.put_all(CAUSAL, &pairs[..1], NOW, Durability::Buffered).unwrap();
    assert_eq!(sweep(NOW + 1000), (1, true));
}

/// Nobody steps the background work here, so the engine falls behind. Each update comes after the clock's
/// lease has ended.
#[test]
fn an_update_that_needs_a_new_lease_waits_for_the_engine_too() {
    let store = open(&SimEnv::new(), 1);
    let value = Slice::from(vec![7; 9000]);
    for number in 1..2000u64 {
        let now = NOW + number * 2 * crate::causality::LEASE_MILLIS;
        let put = |_: Option<&[u8]>, _| (Update::Put { value: value.clone(), expires_at: None }, ());
        store.update(CAUSAL, &number.to_be_bytes(), now, Durability::Buffered, put).unwrap();
    }
    assert!(store.db().stats().stalls > 0);
}
