//! Tests of the memtable with the model checker: the tree, the range deletes and gaps.

use super::*;
use esker_table::Kind;
use esker_table::key::MAX_SEQNO;
use loom::thread;

fn check(preemptions: usize, test: impl Fn() + Sync + Send + 'static) {
    let mut model = loom::model::Builder::new();
    model.preemption_bound = Some(preemptions);
    model.max_branches = 10_000;
    model.check(test);
}

/// All entries of the memtable, in order.
fn contents(memtable: &Arc<Memtable>) -> Vec<(Vec<u8>, SeqNo)> {
    let mut cursor = memtable.cursor();
    let mut forwards = Vec::new();
    let mut more = cursor.first();
    while more {
        assert_eq!(cursor.value(), [cursor.trailer().seqno() as u8]);
        forwards.push((cursor.key().to_vec(), cursor.trailer().seqno()));
        more = cursor.next();
    }
    assert!(
        forwards.is_sorted_by_key(|(key, seqno)| (key.clone(), std::cmp::Reverse(*seqno))),
        "{forwards:?}"
    );
    forwards
}

fn insert(memtable: &Memtable, key: &str, seqno: SeqNo) {
    memtable.insert(key.as_bytes(), Trailer::new(seqno, Kind::Put), &[seqno as u8]);
}

/// Creates a memtable that holds `keys`. Under loom a block has only two slots, so a few keys suffice to
/// produce an empty, half full or full leaf, or a tree of several levels.
fn prepared(keys: &[&str]) -> Arc<Memtable> {
    let memtable = Arc::new(Memtable::new(0));
    for (key, seqno) in keys.iter().zip(1..) {
        insert(&memtable, key, seqno);
    }
    memtable
}

/// Two writers insert entries between the same neighbours, in both orders. Both claim the next slot, or both
/// split.
#[test]
fn loom_no_insert_is_lost() {
    let before: [&'static [&'static str]; 5] = [&[], &["m"], &["m", "c"], &["c", "m", "p", "d"], &["k", "k"]];
    for before in before {
        for (first, second) in [("j", "k"), ("k", "j"), ("k", "k")] {
            check(3, move || {
                let memtable = prepared(before);
                let seqno = before.len() as u64 + 1;
                let other = memtable.clone();
                let writer = thread::spawn(move || insert(&other, first, seqno));
                insert(&memtable, second, seqno + 1);
                let mine = memtable.get(&LookupKey::new(second.as_bytes(), seqno + 1)).unwrap();
                assert_eq!(mine.trailer.seqno(), seqno + 1);
                writer.join().unwrap();
                let mut expected: Vec<(Vec<u8>, SeqNo)> = before
                    .iter()
                    .chain(&[first, second])
                    .map(|key| key.as_bytes().to_vec())
                    .zip(1..)
                    .collect();
                expected.sort_by_key(|(key, seqno)| (key.clone(), std::cmp::Reverse(*seqno)));
                assert_eq!(contents(&memtable), expected, "{before:?}");
                for (key, seqno) in expected {
                    let found = memtable.get(&LookupKey::new(&key, seqno)).unwrap();
                    assert_eq!((found.trailer.seqno(), &found.value[..]), (seqno, &[seqno as u8][..]));
                    let mut cursor = memtable.cursor();
                    assert!(cursor.seek_before(&key, Trailer::LAST) && cursor.key() == key);
                }
            });
        }
    }
}

/// Two writers split different leaves. Their parents are the same or different, and are full or have room.
#[test]
fn loom_splits_side_by_side_lose_nothing() {
    let before: [&'static [&'static str]; 3] =
        [&["b", "d", "f", "h"], &["b", "d", "f", "h", "j", "l"], &["b", "d", "f", "h", "j", "l", "n", "p"]];
    for before in before {
        check(2, move || {
            let memtable = prepared(before);
            let other = memtable.clone();
            let writer = thread::spawn(move || insert(&other, "c", 20));
            insert(&memtable, "z", 21);
            writer.join().unwrap();
            let all = contents(&memtable);
            assert_eq!(all.len(), before.len() + 2);
            assert!(all.iter().all(|(key, seqno)| memtable.get(&LookupKey::new(key, *seqno)).is_some()));
        });
    }
}

/// One writer makes an anchor and a version above it. The version of the other belongs between these.
#[test]
fn loom_no_anchor_comes_to_lie_among_versions() {
    let before: [&'static [&'static str]; 3] = [&[], &["m"], &["m", "c"]];
    for before in before {
        check(3, move || {
            let memtable = prepared(before);
            let other = memtable.clone();
            let writer = thread::spawn(move || insert(&other, "k", 5));
            insert(&memtable, "k", 3);
            insert(&memtable, "k", 7);
            assert_eq!(memtable.get(&LookupKey::new(b"k", 4)).unwrap().trailer.seqno(), 3);
            writer.join().unwrap();
            assert_eq!(contents(&memtable).len(), before.len() + 3);
        });
    }
}

/// A batch finds its leaves while another writer splits them and their parent.
#[test]
fn loom_a_batch_keeps_its_leaves_through_splits() {
    check(2, || {
        let memtable = prepared(&["c", "m", "p"]);
        let other = memtable.clone();
        let writer = thread::spawn(move || insert(&other, "k", 5));
        let batch: [(&[u8], &[u8]); 3] = [(b"n", &[6]), (b"d", &[7]), (b"k", &[8])];
        memtable.insert_batch(
            batch.into_iter().map(|(key, value)| (key, Trailer::new(value[0].into(), Kind::Put), value)),
        );
        writer.join().unwrap();
        assert_eq!(contents(&memtable).len(), 7);
    });
}

/// Runs a reader at the same time as a writer that adds `keys` one after the other. `read` receives the
/// memtable and the sequence number up to which all entries were inserted.
fn beside_a_writer(
    before: &'static [&'static str],
    keys: &'static [&'static str],
    read: impl Fn(&Arc<Memtable>, SeqNo) + Send + Sync + 'static,
) {
    check(2, move || {
        let memtable = prepared(before);
        let count = before.len() as u64;
        let done = Arc::new(AtomicU64::new(count));
        let (memtable2, done2) = (memtable.clone(), done.clone());
        let writer = thread::spawn(move || {
            for (key, seqno) in keys.iter().zip(count + 1..) {
                insert(&memtable2, key, seqno);
                done2.store(seqno, Ordering::Release);
            }
        });
        read(&memtable, done.load(Ordering::Acquire));
        writer.join().unwrap();
    });
}

/// Pairs of existing keys and keys to insert. The cases are: an insert into a free slot, into a full leaf
/// that is the root, and into a full leaf below an inner block; and several inserts in a row.
const CASES: [(&[&str], &[&str]); 4] =
    [(&["h"], &["k"]), (&["h", "p"], &["k"]), (&["b", "h", "p", "t"], &["k"]), (&["h"], &["m", "k"])];

#[test]
fn loom_readers_find_what_was_inserted() {
    for (before, keys) in CASES {
        beside_a_writer(before, keys, move |memtable, snapshot| {
            for (key, seqno) in before.iter().chain(keys).zip(1..) {
                let found = memtable.get(&LookupKey::new(key.as_bytes(), snapshot));
                assert_eq!(found.map(|found| found.trailer.seqno()), Some(seqno).filter(|&n| n <= snapshot));
            }
        });
    }
}

/// The writer splits a leaf whose parent has a free slot, so the parent changes in two steps. A reader that
/// combined the parent's old order word with its new slot would search the left half for keys of the right
/// half.
#[test]
fn loom_readers_of_a_changed_parent_come_to_the_right_half() {
    beside_a_writer(&["a", "b", "c", "d", "e", "g"], &["f"], |memtable, snapshot| {
        let found = memtable.get(&LookupKey::new(b"g", snapshot));
        assert_eq!(found.map(|found| found.trailer.seqno()), Some(6));
    });
    beside_a_writer(&["a", "b", "c", "d", "e", "g"], &["f"], |memtable, _| {
        let mut cursor = memtable.cursor();
        assert!(cursor.last() && cursor.key() == b"g");
    });
}

#[test]
fn loom_readers_walk_over_whole_entries_in_order() {
    for (before, keys) in CASES {
        beside_a_writer(before, keys, move |memtable, snapshot| {
            let met = contents(memtable);
            assert_eq!(met.iter().filter(|(_, seqno)| *seqno <= snapshot).count() as u64, snapshot);
        });
    }
}

#[test]
fn loom_readers_walk_backwards_too() {
    for (before, keys) in CASES {
        beside_a_writer(before, keys, move |memtable, snapshot| {
            let mut cursor = memtable.cursor();
            let (mut after, mut met, mut more) = (vec![0xff], 0, cursor.last());
            while more {
                assert!(cursor.key() < &after[..]);
                after = cursor.key().to_vec();
                met += u64::from(cursor.trailer().seqno() <= snapshot);
                more = cursor.prev();
            }
            assert_eq!(met, snapshot);
        });
    }
}

/// Under loom, each range delete builds a new indexed run. So this test builds, merges and searches runs
/// concurrently.
#[test]
fn loom_range_deletions_are_seen_once_inserted() {
    check(3, || {
        let memtable = Arc::new(Memtable::new(0));
        let done = Arc::new(AtomicU64::new(0));
        let (memtable2, done2) = (memtable.clone(), done.clone());
        let writer = thread::spawn(move || {
            for seqno in 1..=2 {
                memtable2.insert(b"c", Trailer::new(seqno, Kind::RangeDelete), b"m");
                done2.store(seqno, Ordering::Release);
            }
        });
        let finished = done.load(Ordering::Acquire);
        let found = memtable.covering_tombstone(b"d", MAX_SEQNO);
        assert!(found >= Some(finished).filter(|&n| n > 0) && found <= Some(2));
        assert_eq!(memtable.covering_tombstone(b"m", MAX_SEQNO), None);
        writer.join().unwrap();
        assert_eq!(memtable.covering_tombstone(b"c", MAX_SEQNO), Some(2));
        assert_eq!(memtable.covering_tombstone(b"c", 1), Some(1));
        assert_eq!(memtable.range_deletes().map(|range| range.2).collect::<Vec<_>>(), [2, 1]);
        assert!(
            memtable
                .range_delete_indexes(MAX_SEQNO, |_, _| true)
                .iter()
                .any(|cut| cut.interval(b"c", MAX_SEQNO).seqno == Some(2))
        );
    });
}

#[test]
fn loom_range_deletions_of_two_writers_all_count() {
    check(3, || {
        let memtable = Arc::new(Memtable::new(0));
        let memtable2 = memtable.clone();
        let writer = thread::spawn(move || memtable2.insert(b"a", Trailer::new(1, Kind::RangeDelete), b"c"));
        memtable.insert(b"b", Trailer::new(2, Kind::RangeDelete), b"d");
        assert_eq!(memtable.covering_tombstone(b"b", MAX_SEQNO), Some(2));
        writer.join().unwrap();
        let covering = |key: &str| memtable.covering_tombstone(key.as_bytes(), MAX_SEQNO);
        assert_eq!(
            (covering("a"), covering("b"), covering("c"), covering("d")),
            (Some(1), Some(2), Some(2), None)
        );
    });
}

/// A reader records a gap around a key while a writer puts that key. A reader whose sequence number includes
/// the put must not skip the key.
#[test]
fn loom_a_gap_never_hides_a_put() {
    check(3, || {
        let memtable = Arc::new(Memtable::new(1 << 10));
        let gaps = Arc::new(Gaps::new());
        let link = gaps.link(&memtable);
        let visible = Arc::new(AtomicU64::new(1));
        let (memtable2, visible2) = (memtable.clone(), visible.clone());
        let writer = thread::spawn(move || {
            insert(&memtable2, "k", 2);
            visible2.store(2, Ordering::Release);
        });
        let found = FoundGap { start: b"a", end: b"z", steps: 100, seqno: 1, millis: 0, generation: 0 };
        link.learn(&found, 0, std::iter::once(&memtable));
        let seqno = visible.load(Ordering::Acquire);
        let hidden = gaps.list().is_some_and(|list| list.around(b"k", seqno, 0, 0, &mut 0).is_some());
        assert!(seqno == 1 || !hidden);
        writer.join().unwrap();
        assert!(gaps.list().is_none_or(|list| list.around(b"k", 2, 0, 0, &mut 0).is_none()));
    });
}
