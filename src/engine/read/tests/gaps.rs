//! Compares reads with a model in a store with many deletes: from both ends, and by current readers, slightly
//! older ones and snapshots.

use crate::fs::simulated::SimEnv;
use crate::read::Bounds;
use crate::{Cursor, Db, Keyspace, Range, ReadOptions, Snapshot};
use esker_table::SeqNo;
use esker_table::random::Random;
use std::collections::BTreeMap;
use std::sync::Arc;

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

fn key(n: u64) -> Vec<u8> {
    format!("{n:03}").into_bytes()
}

/// Reads a few pairs from both ends, and sometimes everything.
fn check(random: &mut Random, mut range: Range, expected: &Model) {
    let mut expected: std::collections::VecDeque<_> = expected.iter().collect();
    let all = random.one_in(4);
    for _ in 0..if all { usize::MAX } else { random.below(6) as usize } {
        let back = random.one_in(2);
        let (got, want) = if back {
            (range.next_back(), expected.pop_back())
        } else {
            (range.next(), expected.pop_front())
        };
        let got = got.map(|pair| pair.unwrap());
        assert_eq!(
            got.as_ref().map(|(k, v)| (&k[..], &v[..])),
            want.map(|(k, v)| (&k[..], &v[..])),
            "{back}"
        );
        if want.is_none() {
            return;
        }
    }
}

fn within(model: &Model, from: &[u8], to: &[u8]) -> Model {
    model.iter().filter(|(k, _)| from <= &k[..] && &k[..] < to).map(|(k, v)| (k.clone(), v.clone())).collect()
}

/// Moves `cursor` at random, with many changes of direction, and compares it with `expected`.
fn wander(random: &mut Random, mut cursor: Cursor, expected: &Model, keys: u64) {
    use std::ops::Bound::{Excluded, Unbounded};
    let mut at: Option<Vec<u8>> = None;
    for _ in 0..random.below(12) {
        let sought = key(random.below(keys));
        let (moved, want) = match (random.below(6), &at) {
            (0, _) => (cursor.seek(&sought), expected.range(sought..).next()),
            (1, _) => (cursor.seek_for_prev(&sought), expected.range(..=sought).next_back()),
            (2 | 3, Some(at)) => (cursor.next(), expected.range((Excluded(at.clone()), Unbounded)).next()),
            (_, Some(at)) => (cursor.prev(), expected.range(..at.clone()).next_back()),
            (2 | 3, None) => (cursor.seek_first(), expected.iter().next()),
            (_, None) => (cursor.seek_last(), expected.iter().next_back()),
        };
        let got = moved.unwrap().then(|| (cursor.key(), cursor.value()));
        assert_eq!(got, want.map(|(k, v)| (&k[..], &v[..])));
        at = want.map(|(k, _)| k.clone());
    }
}

/// Checks that no gap holds an existing key.
fn check_gaps(db: &Db, model: &Model) {
    let state = Keyspace::core(db).all_keyspaces()[0].read_state();
    let Some(gaps) = state.gaps().and_then(|gaps| gaps.list()) else { return };
    model.keys().for_each(|key| assert_eq!(gaps.around(key, SeqNo::MAX, u64::MAX, u64::MAX, &mut 0), None));
}

fn run(seed: u64) {
    let mut random = Random::new(seed);
    let db = Db::builder().env(Arc::new(SimEnv::new())).open("/store").unwrap();
    let mut model = Model::new();
    let mut snapshots: Vec<(Snapshot, Model)> = Vec::new();
    let mut begun: Vec<(Range, Model)> = Vec::new();
    let keys = 20 + random.below(80);
    for i in 0..600u64 {
        let (a, b) = (random.below(keys), random.below(keys));
        let (from, to) = (key(a.min(b)), key(a.max(b)));
        match random.below(40) {
            0..=9 => {
                db.put(key(a), i.to_be_bytes()).unwrap();
                model.insert(key(a), i.to_be_bytes().to_vec());
            }
            10..=14 => {
                db.delete(key(a)).unwrap();
                model.remove(&key(a));
            }
            15 | 16 => {
                // Delete keys one by one, as when a queue is emptied, and read in between.
                for n in a.min(b)..a.max(b) {
                    db.delete(key(n)).unwrap();
                    model.remove(&key(n));
                    check(&mut random, db.range(..), &model);
                }
            }
            17 => {
                db.delete_range(&from[..]..&to[..]).unwrap();
                model.retain(|k, _| !(from <= *k && *k < to));
            }
            18 => {
                let fresh: Vec<_> =
                    (a.min(b)..a.max(b)).step_by(3).map(|n| (key(n), i.to_be_bytes())).collect();
                db.ingest(|writer| fresh.iter().try_for_each(|(k, v)| writer.put(k, v))).unwrap();
                model.extend(fresh.into_iter().map(|(k, v)| (k, v.to_vec())));
            }
            19 => db.flush().unwrap(),
            20 | 21 => drop(db.step_background().unwrap()),
            22 => snapshots.push((db.snapshot(), model.clone())),
            23 if !snapshots.is_empty() => drop(snapshots.swap_remove(a as usize % snapshots.len())),
            24 => begun.push((db.range(..), model.clone())),
            25 if !begun.is_empty() => {
                let (range, then) = begun.swap_remove(a as usize % begun.len());
                check(&mut random, range, &then);
            }
            26..=29 => {
                for (snapshot, then) in &snapshots {
                    check(&mut random, snapshot.range(..), then);
                    check(&mut random, snapshot.range(&from[..]..&to[..]), &within(then, &from, &to));
                    wander(&mut random, snapshot.cursor().unwrap(), then, keys);
                }
            }
            30..=33 => check(&mut random, db.range(&from[..]..&to[..]), &within(&model, &from, &to)),
            34..=36 => wander(&mut random, db.cursor().unwrap(), &model, keys),
            _ => check(&mut random, db.range(..), &model),
        }
        check_gaps(&db, &model);
    }
}

#[test]
fn what_is_deleted_is_passed_and_nothing_else() {
    (0..20).for_each(run);
}

#[test]
fn a_cursor_that_turns_round_hides_no_key() {
    let db = Db::builder().env(Arc::new(SimEnv::new())).open("/store").unwrap();
    (0..10).for_each(|n| db.put(key(n), "old").unwrap());
    db.delete_range(key(0)..key(8)).unwrap();
    // This entry is newer than the range delete and in the same memtable. So the scan steps over the covered
    // entries one by one.
    db.put(key(8), "new").unwrap();
    let mut cursor = db.cursor().unwrap();
    assert!(cursor.seek_for_prev(key(8)).unwrap() && cursor.next().unwrap());
    assert_eq!((cursor.key(), db.range(..).count()), (&key(9)[..], 2));
}

#[test]
fn a_reader_that_began_during_an_ingestion_hides_nothing_of_it() {
    let db = Db::builder().env(Arc::new(SimEnv::new())).open("/store").unwrap();
    (0..10).for_each(|n| db.delete(key(n)).unwrap());
    db.flush().unwrap();
    let core = Keyspace::core(&db).clone();
    let state = core.all_keyspaces()[0].read_state();
    db.ingest(|writer| writer.put(key(5), "new")).unwrap();
    let seqno = core.committer.visible();
    let mut cursor =
        Cursor::at(state, crate::read::ReadPoint::timeless(seqno), Bounds::all(), &ReadOptions::default());
    assert!(!cursor.seek_first().unwrap(), "it sees the store as it was");
    assert_eq!(db.range(..).count(), 1);
}
