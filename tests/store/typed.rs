//! Typed keyspaces: the order of keys, ranges over their first parts, and what happens with wrong types.

use esker::layers::random::Random;
use esker::operator::{Append, CheckedCounter, Counter, MergeOperator, Set};
use esker::typed::{AsKey, Json, Key, Numeric, TypedChange, Value};
use esker::{Db, Durability, Error, KeyspaceOptions, Readable, Typed, WriteBatch};
use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::Duration;

/// Numbers near the places where a byte carries over or a sign changes.
fn edgy(random: &mut Random) -> u64 {
    let near = [0, 1 << random.index(64), u64::MAX, random.next_u64()][random.index(4)];
    near.wrapping_add(random.index(3) as u64).wrapping_sub(1)
}

/// Short strings of the bytes that the encoding treats specially. A few are longer than a key that needs no
/// allocation.
fn bytes(random: &mut Random) -> Vec<u8> {
    let len = if random.index(20) == 0 { 40 + random.index(120) } else { random.index(4) };
    (0..len).map(|_| [0, 0, 1, 0xfe, 0xff][random.index(5)]).collect()
}

fn text(random: &mut Random) -> String {
    bytes(random).into_iter().map(char::from).collect()
}

/// Stores random keys, and expects them back in the order of `compare`.
fn check_order<K: Key + Debug>(mut make: impl FnMut(&mut Random) -> K, compare: impl Fn(&K, &K) -> Ordering) {
    let (keys, mut random) =
        (Typed::<K, ()>::assume(Db::in_memory().unwrap().keyspace("default").unwrap()), Random::new(7));
    let mut expected: Vec<K> = (0..2000).map(|_| make(&mut random)).collect();
    expected.iter().for_each(|key| keys.put(key, &()).unwrap());
    expected.sort_by(&compare);
    expected.dedup_by(|a, b| compare(a, b).is_eq());
    let found: Vec<K> = keys.range(..).map(|pair| pair.unwrap().0).collect();
    assert_eq!(found.len(), expected.len(), "{}", K::name());
    found.iter().zip(&expected).for_each(|(a, b)| assert!(compare(a, b).is_eq(), "{a:?} instead of {b:?}"));
}

#[test]
fn encoded_keys_sort_as_their_values_do() {
    macro_rules! numbers {
        ($($number:ty),*) => {$(
            check_order(|random| (u128::from(edgy(random)) << (64 * random.index(2))) as $number, Ord::cmp);
        )*};
    }
    numbers!(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128, usize, isize);
    check_order(|random| Reverse(bytes(random)), Ord::cmp);
    check_order(|random| (Reverse((text(random), Reverse(edgy(random) as i8))), bytes(random)), Ord::cmp);
    check_order(
        |random| Numeric(f64::from_bits(edgy(random))),
        |a, b| a.partial_cmp(b).unwrap_or(a.0.is_nan().cmp(&b.0.is_nan())),
    );
    check_order(|random| f64::from_bits(edgy(random)), f64::total_cmp);
    check_order(|random| f32::from_bits(edgy(random) as u32), f32::total_cmp);
    let maybe = |random: &mut Random| (random.index(3) > 0).then(|| bytes(random));
    check_order(|random| (maybe(random), Reverse(maybe(random)), maybe(random)), Ord::cmp);
    check_order(|random| (random.index(3) > 0).then(|| maybe(random)), Ord::cmp);
    check_order(bytes, Ord::cmp);
    check_order(text, Ord::cmp);
    check_order(|random| (bytes(random), bytes(random)), Ord::cmp);
    check_order(|random| (text(random), edgy(random) as i8, random.index(2) == 0), Ord::cmp);
    check_order(|random| ((bytes(random), text(random)), [edgy(random) as u8; 2], bytes(random)), Ord::cmp);
}

#[test]
fn an_index_lists_the_rows_without_a_value() {
    let db = Db::in_memory().unwrap();
    let by_town = db.typed_keyspace::<(Option<String>, u8), ()>("by-town", KeyspaceOptions::new()).unwrap();
    for (row, town) in (0..).zip([Some("Oslo"), None, Some(""), None]) {
        by_town.put((town, row), &()).unwrap();
    }
    let rows = |town: Option<&str>| Vec::from_iter(by_town.prefix(town).keys().map(|key| key.unwrap().1));
    assert_eq!([None, Some(""), Some("Oslo")].map(rows), [vec![1, 3], vec![2], vec![0]]);
    assert_eq!(by_town.raw().last().unwrap().unwrap().0, b"\x01Oslo\0\0\0"[..]);
}

type Triple = (Vec<u8>, u8, Vec<u8>);

fn triple(random: &mut Random) -> Triple {
    (bytes(random), [0, 1, 0xff][random.index(3)], bytes(random))
}

fn bound<T>(random: &mut Random, end: T) -> Bound<T> {
    match random.index(5) {
        0 => Unbounded,
        1 | 2 => Included(end),
        _ => Excluded(end),
    }
}

fn check_ranges<S: Readable>(
    stored: &Typed<Triple, u64, S>,
    model: &BTreeMap<Triple, u64>,
    random: &mut Random,
) {
    let expect = |found: Vec<esker::Result<(Triple, u64)>>, is_in: &dyn Fn(&Triple) -> bool| {
        let expected = model.iter().filter(|(key, _)| is_in(key)).map(|(key, value)| (key.clone(), *value));
        assert_eq!(found.into_iter().map(Result::unwrap).collect::<Vec<_>>(), expected.collect::<Vec<_>>());
    };
    let (a, b) = (triple(random), triple(random));
    let firsts = (bound(random, a.0.clone()), bound(random, b.0.clone()));
    expect(stored.range(firsts.clone()).collect(), &|key| firsts.contains(&key.0));
    let pairs = (bound(random, (a.0.clone(), a.1)), bound(random, (b.0.clone(), b.1)));
    expect(stored.range(pairs.clone()).collect(), &|key| pairs.contains(&(key.0.clone(), key.1)));
    let whole = (bound(random, a.clone()), bound(random, b.clone()));
    expect(stored.range(whole.clone()).collect(), &|key| whole.contains(key));
    expect(stored.prefix(&a.0).after(&b).collect(), &|key| key.0 == a.0 && *key > b);
    expect(stored.prefix((&a.0, a.1)).collect(), &|key| (&key.0, key.1) == (&a.0, a.1));
    expect(stored.prefix(&a).collect(), &|key| (&key.0, key.1) == (&a.0, a.1) && key.2.starts_with(&a.2));
    expect(stored.exact_prefix(&a).collect(), &|key| *key == a);
    expect(stored.exact_prefix(&a.0).collect(), &|key| key.0 == a.0);
    let found = stored.multi_get([&a, &b]).into_iter().map(Result::unwrap);
    assert!(found.eq([model.get(&a).copied(), model.get(&b).copied()]));
    let mut cursor = stored.cursor().unwrap();
    cursor.seek_for_prev(&a).unwrap();
    assert_eq!(
        cursor.key().unwrap().as_ref().zip(cursor.value().unwrap().as_ref()),
        model.range(..=a).next_back()
    );
    assert_eq!(stored.len().unwrap(), model.len() as u64);
}

#[test]
fn ranges_of_first_parts_agree_with_a_map_in_every_scope() {
    let (db, mut random, mut model) = (Db::in_memory().unwrap(), Random::new(1), BTreeMap::new());
    let stored = db.typed_keyspace::<Triple, u64>("triples", KeyspaceOptions::new()).unwrap();
    for round in 0..300 {
        let (snapshot, before, tx) = (db.snapshot(), model.clone(), db.begin());
        let (mut batch, keys) = (WriteBatch::new(), [(); 3].map(|()| triple(&mut random)));
        stored.put(&keys[0], &round).unwrap();
        batch.keyspace(&stored).put(&keys[1], &round).unwrap();
        db.write(batch, Durability::Buffered).unwrap();
        tx.keyspace(&stored).put(&keys[2], &round).unwrap();
        model.extend(keys.map(|key| (key, round)));
        let gone = triple(&mut random);
        match round % 16 {
            0 => assert_eq!(tx.keyspace(&stored).pop_first().unwrap(), model.pop_first()),
            1 => assert_eq!(tx.keyspace(&stored).pop_last().unwrap(), model.pop_last()),
            2 => {
                tx.keyspace(&stored).delete_prefix((&gone.0, gone.1)).unwrap();
                model.retain(|key, _| (&key.0, key.1) != (&gone.0, gone.1));
            }
            3 => {
                let gone = (gone.0, gone.1, Vec::new());
                tx.keyspace(&stored).delete_exact_prefix(&gone).unwrap();
                model.remove(&gone);
            }
            _ => {}
        }
        check_ranges(&tx.keyspace(&stored), &model, &mut random);
        tx.commit().unwrap();
        check_ranges(&stored, &model, &mut random);
        check_ranges(&snapshot.keyspace(&stored), &before, &mut random);
    }
}

#[test]
fn no_key_lies_after_the_greatest_first_part() {
    let pairs =
        Db::in_memory().unwrap().typed_keyspace::<(u8, u8), ()>("pairs", KeyspaceOptions::new()).unwrap();
    pairs.put((255, 1), &()).unwrap();
    assert_eq!((pairs.range((Excluded(255), Unbounded)).count(), pairs.range(..=255).count()), (0, 1));
}

#[test]
fn other_types_are_refused_by_name_and_change_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path()).unwrap();
    db.typed_keyspace::<(String, u32), str>("pages", KeyspaceOptions::new())
        .unwrap()
        .put(("a", 1), "one")
        .unwrap();
    db.close().unwrap();
    let db = Db::open(dir.path()).unwrap();
    let hour = KeyspaceOptions::new().ttl(Duration::from_secs(3600));
    let refused = db.typed_keyspace::<u64, Json<Vec<u32>>>("pages", hour).unwrap_err().to_string();
    assert!(refused.contains("`(text, u32) -> text`, not `u64 -> Json<Vec<u32>>`"), "{refused}");
    assert_eq!(db.keyspace("pages").unwrap().options().ttl, None);
    let untyped = db.typed_keyspace::<u8, u8>("default", KeyspaceOptions::new());
    assert!(matches!(untyped, Err(Error::WrongTypes { recorded, .. }) if recorded == "no types"));
    // Owned and borrowed values have the same bytes.
    let pages = Db::open_reader(dir.path())
        .unwrap()
        .typed_keyspace::<(String, u32), String>("pages", KeyspaceOptions::new());
    assert_eq!(pages.unwrap().get(("a", 1)).unwrap().unwrap(), "one");
}

#[test]
fn bytes_of_another_type_fail_only_their_own_pair() {
    let numbers =
        Db::in_memory().unwrap().typed_keyspace::<u8, u16>("numbers", KeyspaceOptions::new()).unwrap();
    numbers.raw().put([1], "three").unwrap();
    numbers.raw().put([2, 2], [0, 2]).unwrap();
    numbers.put(3, &3).unwrap();
    let found: Vec<_> = numbers.range(..).map(|pair| pair.map_err(|error| error.to_string())).collect();
    assert!(found[0].as_ref().unwrap_err().contains("`u16`: it has 5 bytes instead of 2"), "{found:?}");
    assert!(found[1].as_ref().unwrap_err().contains("not a key of the type `u8`") && found[2] == Ok((3, 3)));
    assert!(matches!(numbers.pop_first(), Err(Error::Undecodable { .. })));
    assert!(matches!(numbers.update(1, |_| Some(1)), Err(Error::Undecodable { .. })));
    assert_eq!(numbers.len().unwrap(), 3);
}

#[test]
fn a_borrowed_value_shares_the_stores_memory() {
    let pages = Db::in_memory().unwrap().typed_keyspace::<u8, str>("pages", KeyspaceOptions::new()).unwrap();
    pages.put(1, &"long ".repeat(100)).unwrap();
    let [first, second] = [(); 2].map(|()| pages.get(1).unwrap().unwrap());
    assert!(first.starts_with("long long") && first.as_ptr() == second.as_ptr());
}

#[test]
fn what_could_not_be_read_back_is_refused() {
    type Scores = Json<(std::collections::HashMap<String, Option<u8>>, [f64; 1])>;
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path()).unwrap();
    let reader = Db::open_reader(dir.path()).unwrap();
    let open = |db: &Db| db.typed_keyspace::<u8, Scores>("scores", KeyspaceOptions::new());
    let scores = open(&db).unwrap();
    assert_eq!(scores.raw().kind(), "typed u8 -> Json<(HashMap<String, Option<u8>>, [f64;1])>");
    let with = |score| ([("ada".to_owned(), None)].into(), [score]);
    scores.put(1, &with(0.5)).unwrap();
    assert!(matches!(scores.put(1, &with(f64::NAN)), Err(Error::Invalid { .. })));
    assert!(matches!(open(&reader), Err(Error::NoSuchKeyspace { .. })));
    reader.catch_up().unwrap();
    assert_eq!(open(&reader).unwrap().get(1).unwrap(), Some(with(0.5)));
    let counter = KeyspaceOptions::new().merge_operator(Arc::new(Counter));
    assert!(matches!(db.typed_keyspace::<u8, f64>("sums", counter), Err(Error::Invalid { .. })));
}

#[test]
fn atomic_changes_and_feeds_have_types() {
    fn key(name: &str) -> impl AsKey<(u8, String)> {
        (7, name)
    }
    let db = Db::in_memory().unwrap();
    let lists = db.typed_keyspace::<(u8, String), Json<Vec<u32>>>("lists", KeyspaceOptions::new()).unwrap();
    let mut feed = lists.watch(7).unwrap();
    lists.put((8, "unwatched"), &vec![]).unwrap();
    assert_eq!(
        lists.update(key("a"), |old| Some([old.unwrap_or_default(), vec![1]].concat())).unwrap(),
        Some(vec![1])
    );
    assert_eq!(lists.compare_and_swap(key("a"), None, None).unwrap(), Err(Some(vec![1])));
    assert_eq!(lists.compare_and_swap(key("a"), Some(&vec![1]), None).unwrap(), Ok(()));
    lists.delete_prefix(7).unwrap();
    let changes = std::iter::from_fn(|| feed.try_next().unwrap()).flat_map(|batch| batch.changes);
    let changes: Vec<_> = changes.map(|change| lists.decode(&change).unwrap().unwrap()).collect();
    let a = || (7, "a".to_owned());
    assert_eq!(changes, [TypedChange::Put(a(), vec![1], None), TypedChange::Delete(a()), TypedChange::Many]);
}

/// Gives the operator to a keyspace of `V` in each possible way.
fn check_unsuited<V: Value + ?Sized>(operator: impl MergeOperator, value: &V::Written) {
    let is_refused = |error| matches!(error, Error::Invalid { option: "merge_operator", .. });
    let options = KeyspaceOptions::new().merge_operator(Arc::new(operator));
    let db = Db::builder().keyspace_options("by builder", options.clone()).in_memory().unwrap();
    assert!(db.typed_keyspace::<u8, V>("by builder", KeyspaceOptions::new()).is_err_and(is_refused));
    assert!(db.typed_keyspace::<u8, V>("by call", options.clone()).is_err_and(is_refused));
    assert_eq!(db.keyspaces(), ["default"]);
    let later = db.typed_keyspace::<u8, V>("later", KeyspaceOptions::new()).unwrap();
    later.put(1, value).unwrap();
    assert!(db.typed_keyspace::<u8, V>("later", options.clone()).is_err_and(is_refused));
    later.raw().set_options(options.clone()).unwrap();
    assert!(later.merge(1, value).is_err_and(is_refused));
    assert!(db.begin().keyspace(&later).merge(1, value).is_err_and(is_refused));
    assert!(later.ingest(|writer| writer.merge(1, value)).is_err_and(is_refused));
    assert!(db.typed_keyspace::<u8, V>("later", options).unwrap().get(1).unwrap().is_some());
}

#[test]
fn an_operator_that_would_misread_the_values_is_refused() {
    check_unsuited::<f64>(Counter, &1.5);
    check_unsuited::<str>(Counter, "8 bytes!");
    check_unsuited::<(u32, u32)>(Counter, &(1, 2));
    check_unsuited::<u64>(CheckedCounter, &1);
    check_unsuited::<u32>(Append, &1);
    check_unsuited::<[u8; 2]>(Append, &[1, 2]);
    check_unsuited::<Json<u32>>(Append, &1);
    check_unsuited::<u16>(Set, &256);
}

#[test]
fn a_checked_counter_reports_an_overflow_before_and_after_a_flush() {
    let (db, checked) =
        (Db::in_memory().unwrap(), KeyspaceOptions::new().merge_operator(Arc::new(CheckedCounter)));
    let sums = db.typed_keyspace::<i64, i64>("sums", checked).unwrap();
    sums.ingest(|writer| (1..=2).try_for_each(|key| writer.put(key, &(i64::MAX - 1)))).unwrap();
    (1..=2).for_each(|key| sums.merge(key, &key).and(sums.merge(key, &-5)).unwrap());
    for step in [Db::sync, Db::flush, Db::compact_all] {
        step(&db).unwrap();
        assert_eq!(sums.get(1).unwrap(), Some(i64::MAX - 5));
        assert!(matches!(sums.get(2), Err(Error::Unmergeable { .. })));
    }
}

#[test]
fn an_unsigned_counter_has_its_whole_range_and_no_more() {
    let stock = Db::in_memory().unwrap().typed_keyspace::<u8, u64>("stock", KeyspaceOptions::new()).unwrap();
    assert!(stock.increment(1, -1, None).is_err());
    assert_eq!(stock.increment(1, u64::MAX, None).unwrap(), u64::MAX);
    assert!(stock.increment(1, 1, None).is_err() && stock.increment(1, i128::MAX, None).is_err());
    assert_eq!(stock.increment(1, -2, None).unwrap(), u64::MAX - 2);
    assert_eq!(stock.get(1).unwrap(), Some(u64::MAX - 2));
}

#[test]
fn a_keyspace_is_loaded_measured_listed_and_cleared_with_types() {
    let db = Db::in_memory().unwrap();
    let rows = db.typed_keyspace::<usize, (String, i8)>("rows", KeyspaceOptions::new()).unwrap();
    let row = |i| (format!("row\0{i}"), -1);
    assert_eq!(rows.ingest(|writer| (0..5000).try_for_each(|i| writer.put(i, &row(i)))).unwrap(), 5000);
    assert!(rows.iter().map(Result::unwrap).eq((0..5000).map(|i| (i, row(i)))));
    assert!(rows.keys().rev().map(Result::unwrap).eq((0..5000).rev()));
    let size = |end| rows.raw().approximate_size(rows.raw_range(..end)).unwrap();
    assert!((4..=6).contains(&(size(2500) * 10 / size(5000))));
    rows.clear().unwrap();
    assert!(rows.is_empty().unwrap());
    db.compact_all().unwrap();
    assert_eq!(size(5000), 0);
}
