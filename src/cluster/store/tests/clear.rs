//! Clearing a keyspace removes exactly the writes that the clock covers, for good.

use super::*;

fn look(store: &Store) -> VectorClock {
    let (mut from, mut all) = (Vec::new(), VectorClock::new());
    loop {
        match store.execute(StoreOperation::Known { keyspace: CAUSAL, from, records: 7 }).0 {
            StoreOutcome::Known { clock, next } => {
                all.join(&clock);
                match next {
                    Some(next) => from = next,
                    None => return all,
                }
            }
            other => panic!("{other:?}"),
        }
    }
}

fn clear(store: &Store, clock: &VectorClock) -> bool {
    let operation = StoreOperation::Clear { keyspace: CAUSAL, clock: clock.clone(), wall_millis: NOW };
    match store.execute(operation).0 {
        StoreOutcome::Joined { changed, .. } => changed,
        other => panic!("{other:?}"),
    }
}

/// Removes cleared writes, and returns the number of remaining records.
fn tidied(store: &Store) -> usize {
    let mut from = Some(Vec::new());
    while let Some(at) = from {
        let operation = StoreOperation::Tidy { keyspace: CAUSAL, from: at, records: 7 };
        from = match store.execute(operation).0 {
            StoreOutcome::Tidied { next } => next,
            other => panic!("{other:?}"),
        };
    }
    store.db().keyspace("causal.heads").unwrap().range(..).count()
}

#[test]
fn a_read_of_any_key_waits_for_the_sync_of_a_clear() {
    let store = open(&SimEnv::new(), 1);
    create_version(&store, "key", put("old"), None);
    store.db().sync().unwrap();
    assert!(store.pending_sync(CAUSAL, Some(b"key")).is_none());
    assert!(clear(&store, &look(&store)));
    store.pending_sync(CAUSAL, Some(b"key")).expect("the clear is not durable").wait().unwrap();
    assert!(store.pending_sync(CAUSAL, None).is_none());
}

#[test]
fn concurrent_writes_stay_and_cleared_ones_do_not_return() {
    let env = SimEnv::new();
    let (store, other) = (open(&env, 1), open(&SimEnv::new(), 2));
    for store in [&store, &other] {
        let identity = Identity { alone: false, ..store.identity() };
        assert!(matches!(store.execute(StoreOperation::Adopt(identity)).0, StoreOutcome::Done));
    }
    let long = "a value that lies apart from its record";
    for n in 0..40 {
        let set = create_version(&store, &format!("k{n}"), put(long), None);
        assert!(join(&other, &format!("k{n}"), &set));
    }
    let old = read(&other, "k3");
    let clock = look(&store);
    create_version(&store, "k1", put(long), None);
    create_version(&store, "k2", put("beside"), Some(Context::default()));
    create_version(&store, "new", put("n"), None);
    assert_eq!(store.count(CAUSAL, NOW).unwrap().0, 41);
    assert!(clear(&store, &clock));
    assert!(!clear(&store, &clock), "it is known");
    // What readers see must be the same before and after the records are removed.
    let seen = |store: &Store| {
        let page = store.page(CAUSAL, &[], 100, usize::MAX, true).unwrap();
        let visible = page.records.iter().filter(|record| record.set.visible(NOW).next().is_some()).count();
        let got = (0..40).filter(|n| store.get(CAUSAL, format!("k{n}").as_bytes(), NOW).unwrap().is_some());
        let keys = store.keys(CAUSAL, &[], 100, 100, NOW).unwrap().keys.len();
        (visible, got.count(), keys, store.count(CAUSAL, NOW).unwrap().0)
    };
    assert_eq!(seen(&store), (3, 2, 3, 3));
    create_version(&store, "k1", put(long), None);
    assert_eq!((seen(&store), tidied(&store)), ((3, 2, 3, 3), 3));
    assert_eq!(seen(&store), (3, 2, 3, 3));
    assert_eq!(values(&read(&store, "k1")), [long]);
    assert_eq!(values(&read(&store, "k2")), ["beside"], "its sibling was there before");
    assert!(values(&read(&store, "k3")).is_empty());
    // A replica that missed the clear sends its value, which the store drops. Later the replica receives the
    // key and drops the value too.
    join(&store, "k3", &old);
    assert!(values(&read(&store, "k3")).is_empty());
    assert_eq!(tidied(&store), 3, "nothing is kept of a key of which nothing is to be said");
    assert!(join(&other, "k3", &read(&store, "k3")));
    assert!(values(&read(&other, "k3")).is_empty());
    // A clear on the other replica also removes exactly the covered writes.
    let alone = create_version(&other, "alone", put("a"), None);
    assert!(clear(&other, &clock));
    assert_eq!((tidied(&other), other.count(CAUSAL, NOW).unwrap().0), (1, 1));
    let bodies = |store: &Store| {
        let bodies = store.db().keyspace("causal.bodies").unwrap();
        bodies.range(..).filter(|pair| !is_clear_entry(&pair.as_ref().unwrap().0)).count()
    };
    assert_eq!((bodies(&store), bodies(&other)), (1, 0));
    assert_eq!(read(&other, "alone").siblings(), alone.siblings());
    // After everything is cleared again, all clears survive a restart.
    clear(&store, &look(&store));
    settle(&store);
    store.close().unwrap();
    let store = open(&env, 3);
    assert_eq!((store.count(CAUSAL, NOW).unwrap().0, tidied(&store)), (0, 0));
    join(&store, "k3", &old);
    assert!(values(&read(&store, "k3")).is_empty());
    let later = create_version(&store, "k3", put("later"), None);
    assert!(join(&other, "k3", &later));
    assert_eq!(values(&read(&other, "k3")), ["later"]);
}

#[test]
fn a_single_replica_forgets_the_clock_after_the_clear() {
    let store = open(&SimEnv::new(), 1);
    create_version(&store, "k", put("a"), None);
    create_version(&store, "k", put("b"), Some(Context::default()));
    let clock = look(&store);
    create_version(&store, "k", put("c"), Some(Context::default()));
    clear(&store, &clock);
    assert_eq!((tidied(&store), values(&read(&store, "k"))), (1, vec!["c".to_owned()]));
    assert_eq!(store.db().keyspace("causal.bodies").unwrap().range(..).count(), 0);
}

#[test]
fn a_reader_that_the_tidying_overtakes_sees_no_cleared_write() {
    let store = open(&SimEnv::new(), 1);
    create_version(&store, "k", put("a"), None);
    clear(&store, &look(&store));
    // `get_all` takes its snapshot before it asks for the first key.
    let keys = std::iter::once(&b"k"[..]).inspect(|_| assert_eq!(tidied(&store), 0));
    assert_eq!(store.get_all(CAUSAL, keys, NOW).unwrap(), [None]);
}

#[test]
fn a_clear_that_leaves_nothing_spares_the_search_for_keys() {
    let (store, foreign) = (open(&SimEnv::new(), 1), open(&SimEnv::new(), 9));
    let fill = || (0..30).for_each(|n| drop(create_version(&store, &format!("k{n}"), put("v"), None)));
    let keys = |records| store.keys(CAUSAL, &[], 100, records, NOW).unwrap();
    let found = || (store.count(CAUSAL, NOW).unwrap().0, keys(100).keys.len());
    fill();
    clear(&store, &look(&store));
    assert_eq!((keys(1).next, found()), (None, (0, 0)));
    create_version(&store, "k1", put("again"), None);
    assert_eq!(found(), (1, 1));

    // A write after the pass.
    fill();
    let clock = look(&store);
    join(&store, "late", &create_version(&foreign, "late", put("v"), None));
    clear(&store, &clock);
    assert_eq!(found(), (1, 1));

    // A clear that covers less than the pass has seen.
    fill();
    let clock = look(&store);
    create_version(&store, "later", put("v"), None);
    look(&store);
    clear(&store, &clock);
    assert_eq!(found(), (1, 1));
}

#[test]
fn a_clear_removes_only_what_its_clock_covers() {
    let store = open(&SimEnv::new(), 1);
    (0..30).for_each(|n| drop(create_version(&store, &format!("k{n}"), put("v"), None)));
    let piece = |from: Vec<u8>| match store
        .execute(StoreOperation::Known { keyspace: CAUSAL, from, records: 20 })
        .0
    {
        StoreOutcome::Known { clock, next } => (clock, next),
        other => panic!("{other:?}"),
    };
    let (_, middle) = piece(Vec::new());
    // Another store's write arrives between the two steps. Then only the clock of the second step is cleared.
    let foreign = open(&SimEnv::new(), 9);
    let theirs = create_version(&foreign, "k1", put("theirs"), None);
    assert!(join(&store, "k1", &theirs));
    let (rest, end) = piece(middle.unwrap());
    assert!(end.is_none());
    let covers = theirs.siblings().iter().all(|sibling| rest.covers(sibling.dot));
    clear(&store, &rest);
    assert_eq!(values(&read(&store, "k1")).is_empty(), covers);
}

/// A clear must also delete a replaced write for which the store has no clock entry, because only the
/// watermark covers it. An absent replica may still hold that write.
#[test]
fn a_clear_covers_writes_that_only_the_watermark_covers() {
    let (store, absent) = (open(&SimEnv::new(), 1), open(&SimEnv::new(), 2));
    let old = create_version(&absent, "k", put("old"), None);
    join(&store, "k", &old);
    super::settlement::settle_writes(&store);
    create_version(&store, "k", put("new"), None);
    clear(&store, &look(&store));
    assert!(clear(&absent, &look(&store)));
    assert_eq!(values(&read(&absent, "k")), Vec::<String>::new());
}

#[test]
fn scans_do_not_step_over_removed_records_again_and_again() {
    const KEYS: u64 = 1000;
    let sweep = |store: &Store| {
        assert_eq!(store.sweep(CAUSAL, &[], usize::MAX, NOW + 5).unwrap().removed as u64, KEYS)
    };
    for how in ["clear", "delete", "expire"] {
        let store = open(&SimEnv::new(), 1);
        for key in (0..KEYS).map(|n| format!("k{n}")) {
            let expires_at = (how == "expire").then_some(NOW + 1);
            create_version(&store, &key, Change::Put { value: "v".into(), expires_at }, None);
            if how == "delete" {
                create_version(&store, &key, Change::Delete, None);
            }
        }
        match how {
            "clear" => assert!(clear(&store, &look(&store)) && tidied(&store) == 0),
            _ => sweep(&store),
        }
        let before = store.db().stats().deletes_passed;
        for round in 1..=10 {
            create_version(&store, &format!("new{round}"), put("v"), None);
            let page = store.page(CAUSAL, &[], 100, usize::MAX, false).unwrap().records.len();
            let keys = store.keys(CAUSAL, &[], 100, 100, NOW).unwrap().keys.len();
            assert_eq!((page, keys, store.count(CAUSAL, NOW).unwrap().0 as usize), (round, round, round));
        }
        let passed = store.db().stats().deletes_passed - before;
        assert!(passed < 2 * KEYS, "{how}: {passed}");
    }
}

#[test]
fn a_clear_during_the_tidying_of_another_brings_nothing_back() {
    let store = open(&SimEnv::new(), 1);
    let step = |from: &[u8]| store.records.tidy(CAUSAL, from, 7).unwrap();
    let write_and_clear = || {
        (0..40).for_each(|n| drop(create_version(&store, &format!("k{n}"), put("value"), None)));
        assert!(clear(&store, &look(&store)));
    };
    write_and_clear();
    let mut earlier = (0..3).try_fold(Vec::new(), |from, _| step(&from));
    write_and_clear();
    // The second clear starts a pass of its own, but the earlier one ends first.
    step(&[]);
    while let Some(from) = earlier {
        earlier = step(&from);
    }
    assert_eq!(tidied(&store), 0);
}
