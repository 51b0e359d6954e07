//! Tests of the memtable: comparisons with simple models, its capacity, and reads while other
//! threads write.

use super::*;
use esker_table::Kind;
use esker_table::key::MAX_SEQNO;
use esker_table::random::Random;
use esker_table::{Fragments, RangeTombstone, Slice};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::thread;

/// Returns a random key. The keys share prefixes of every length, and may be prefixes of each other, contain
/// 0x00 and 0xff, or be empty.
fn random_key(random: &mut Random) -> Vec<u8> {
    let len = random.index(12);
    (0..len).map(|_| random.pick(&[0, b'a', b'b', 0xff])).collect()
}

fn random_value(random: &mut Random) -> Vec<u8> {
    let len = if random.one_in(50) { random.index(5000) } else { random.index(40) };
    random.bytes(len)
}

type Model = BTreeMap<(Vec<u8>, Reverse<Trailer>), Vec<u8>>;

fn filled(seed: u64, count: u64) -> (Arc<Memtable>, Model) {
    let mut random = Random::new(seed);
    let memtable = Arc::new(Memtable::new(count as usize * 400 + 100_000));
    let mut model = Model::new();
    for seqno in 1..=count {
        let kind = if random.below(4) == 0 { Kind::Delete } else { Kind::Put };
        let key = random_key(&mut random);
        let value = if kind == Kind::Put { random_value(&mut random) } else { Vec::new() };
        let trailer = Trailer::new(seqno, kind);
        memtable.insert(&key, trailer, &value);
        // An entry may need new blocks on all levels.
        assert!(memtable.bytes_used() <= memtable.size() + 1024);
        model.insert((key, Reverse(trailer)), value);
    }
    (memtable, model)
}

#[test]
fn lookups_agree_with_the_model_at_every_snapshot() {
    for seed in 0..20 {
        println!("seed {seed}");
        let count = 20 << (seed % 8);
        let (memtable, model) = filled(seed, count);
        assert_eq!((memtable.entries(), memtable.max_seqno()), (count, count));
        let mut random = Random::new(seed ^ 77);
        for _ in 0..1000 {
            let (key, snapshot) = (random_key(&mut random), random.below(count + 2));
            let from = (key.clone(), Reverse(Trailer::lookup(snapshot)));
            let expected = model.range(from..).next().filter(|((k, _), _)| *k == key);
            let found = memtable.get(&LookupKey::new(&key, snapshot));
            assert_eq!(
                found.as_ref().map(|found| (found.trailer, &found.value[..])),
                expected.map(|((_, Reverse(trailer)), value)| (*trailer, &value[..])),
                "{key:?} at {snapshot}"
            );
        }
    }
}

#[test]
fn cursors_agree_with_the_model_both_ways() {
    for seed in 0..20 {
        println!("seed {seed}");
        let (memtable, model) = filled(seed, 10 << (seed % 7));
        let all: Vec<_> = model.iter().collect();
        let mut random = Random::new(seed ^ 99);
        let mut cursor = memtable.cursor();
        assert!(!cursor.valid());
        // The position in the model. `None` means no position.
        let mut at: Option<usize> = None;
        for _ in 0..3000 {
            let target =
                (random_key(&mut random), Reverse(Trailer::lookup(random.below(all.len() as u64 + 2))));
            let bound = all.partition_point(|(key, _)| **key < target);
            let valid = match random.below(12) {
                0 => {
                    at = Some(bound).filter(|&i| i < all.len());
                    cursor.seek(&target.0, target.1.0)
                }
                1 => {
                    at = bound.checked_sub(1);
                    cursor.seek_before(&target.0, target.1.0)
                }
                2 => {
                    at = Some(0);
                    cursor.first()
                }
                3 => {
                    at = Some(all.len() - 1);
                    cursor.last()
                }
                4..=7 => {
                    at = at.map(|i| i + 1).filter(|&i| i < all.len());
                    cursor.next()
                }
                _ => {
                    at = at.and_then(|i| i.checked_sub(1));
                    cursor.prev()
                }
            };
            assert_eq!((valid, cursor.valid()), (at.is_some(), at.is_some()));
            if let Some(i) = at {
                let ((key, Reverse(trailer)), value) = all[i];
                assert_eq!(
                    (cursor.key(), cursor.trailer(), cursor.value()),
                    (&key[..], *trailer, &value[..])
                );
                assert_eq!(
                    (cursor.key_slice(), cursor.value_slice()),
                    (Slice::from(&key[..]), Slice::from(&value[..]))
                );
            }
        }
    }
}

#[test]
fn ascending_descending_and_alternating_keys_are_all_in_order() {
    let orders: [fn(u64) -> u64; 4] =
        [|i| i, |i| 10_000 - i, |i| if i % 2 == 0 { i } else { 10_000 - i }, |i| i % 100 * 100 + i / 100];
    for order in orders {
        let memtable = Arc::new(Memtable::new(10_000 * (16 + ENTRY_BYTES)));
        for i in 0..10_000 {
            let key = order(i).to_be_bytes();
            memtable.insert(&key, Trailer::new(i + 1, Kind::Put), &key);
        }
        let mut cursor = memtable.cursor();
        let mut keys = Vec::new();
        let mut more = cursor.first();
        while more {
            assert_eq!(cursor.key(), cursor.value());
            keys.push(cursor.key().to_vec());
            more = cursor.next();
        }
        assert_eq!(keys.len(), 10_000);
        assert!(keys.is_sorted());
        assert!(cursor.last());
        assert_eq!(cursor.key(), keys[9_999]);
    }
}

#[test]
fn an_empty_memtable_has_nothing() {
    let memtable = Arc::new(Memtable::new(0));
    assert!(memtable.is_empty() && memtable.bytes_used() == 0);
    assert!(memtable.get(&LookupKey::new(b"", MAX_SEQNO)).is_none());
    assert_eq!(memtable.covering_tombstone(b"a", MAX_SEQNO), None);
    assert!(
        memtable.range_deletes().next().is_none()
            && memtable.range_delete_indexes(MAX_SEQNO, |_, _| true).is_empty()
    );
    let mut cursor = memtable.cursor();
    assert!(!cursor.first() && !cursor.last() && !cursor.next() && !cursor.prev());
    assert!(!cursor.seek(b"", Trailer::FIRST) && !cursor.seek_before(b"\xff", Trailer::LAST));
    assert!(!memtable.has_room_for(Size::of((b"", Trailer::new(1, Kind::Put), b""))));
}

#[test]
fn lengths_that_the_header_has_no_room_for() {
    let memtable = Arc::new(Memtable::new(2 << 20));
    let lens = [0usize, 65_534, 65_535, 65_536, 200_000];
    for (i, &len) in lens.iter().enumerate() {
        memtable.insert(
            &vec![b'k'; len.min(65_535)],
            Trailer::new(i as u64 + 1, Kind::Put),
            &vec![i as u8; len],
        );
    }
    for (i, &len) in lens.iter().enumerate() {
        let key = vec![b'k'; len.min(65_535)];
        let found = memtable.get(&LookupKey::new(&key, i as u64 + 1)).unwrap();
        assert_eq!((found.trailer.seqno(), found.value), (i as u64 + 1, Slice::from(vec![i as u8; len])));
    }
    let end = [b'z'; 65_535];
    memtable.insert(b"a", Trailer::new(9, Kind::RangeDelete), &end);
    assert_eq!(memtable.range_deletes().collect::<Vec<_>>(), [(&b"a"[..], &end[..], 9)]);
    assert_eq!(memtable.covering_tombstone(b"b", 9), Some(9));
}

#[test]
fn values_outlive_their_memtable() {
    let memtable = Arc::new(Memtable::new(1000));
    memtable.insert(b"k", Trailer::new(1, Kind::Put), b"value");
    let value = memtable.get(&LookupKey::new(b"k", 1)).unwrap().value;
    let mut cursor = memtable.cursor();
    assert!(cursor.first());
    let key = cursor.key_slice();
    drop((memtable, cursor));
    assert_eq!((key, value), (Slice::from("k"), Slice::from("value")));
}

#[test]
fn the_shortest_entries_fit_as_long_as_there_is_room() {
    let orders: [fn(u32) -> u32; 3] = [|number| number, |number| !number, u32::reverse_bits];
    for order in orders {
        let memtable = Memtable::new(1 << 20);
        let size = Size::of((&[0; 4], Trailer::new(1, Kind::Put), b""));
        // An insert without space would panic.
        for number in (1..).take_while(|_| memtable.has_room_for(size)) {
            memtable.insert(&order(number).to_be_bytes(), Trailer::new(number.into(), Kind::Put), b"");
        }
        assert_eq!(memtable.entries() as usize, (1 << 20) / size.bytes);
    }
}

fn ranges(model: &[RangeTombstone]) -> impl Iterator<Item = (&[u8], &[u8], u64)> {
    model.iter().map(|t| (&t.start[..], &t.end[..], t.seqno))
}

/// Checks the range delete indexes against `model`, for random keys. Also checks how far the deleted range
/// around each key reaches.
fn cuts_agree(memtable: &Memtable, model: &[RangeTombstone], random: &mut Random) {
    let snapshot = random.below(model.len() as u64 + 2);
    let cuts = memtable.range_delete_indexes(snapshot, |_, _| true);
    let key_of = |n: u64| (n as u16).to_be_bytes();
    let within = |key: &[u8; 2], start: Option<&[u8]>, end: Option<&[u8]>| {
        start.is_none_or(|start| start <= &key[..]) && end.is_none_or(|end| &key[..] < end)
    };
    for _ in 0..20 {
        let key = key_of(random.below(2100));
        let covers =
            |t: &&RangeTombstone, key: &[u8]| t.seqno <= snapshot && &t.start[..] <= key && key < &t.end[..];
        let expected = model.iter().filter(|t| covers(t, &key)).map(|t| t.seqno).max();
        assert_eq!(cuts.iter().filter_map(|cut| cut.interval(&key, snapshot).seqno).max(), expected);
        for cut in &cuts {
            let part = cut.interval(&key, snapshot);
            assert!(within(&key, part.start, part.end));
            let Some(seqno) = part.seqno else { continue };
            let (start, _) = cut.reach(&key, seqno, snapshot, false).expect("a part with a number");
            let (end, _) = cut.reach(&key, seqno, snapshot, true).expect("a part with a number");
            let reaches = |n: u64| cut.interval(&key_of(n), snapshot).seqno >= Some(seqno);
            for n in 0..2100 {
                let inside = within(&key_of(n), Some(start), Some(end));
                assert!(!inside || reaches(n));
                // The range is maximal: the keys just outside it are not covered.
                let first_outside = end == key_of(n) || key_of(n + 1) == start;
                assert!(!first_outside || !reaches(n));
            }
        }
    }
}

#[test]
fn nested_range_deletions_take_little_more_than_their_number() {
    let n = 20_000u32;
    for from_the_front in [true, false] {
        let memtable = Memtable::new(64 << 20);
        for i in 0..n {
            let trailer = Trailer::new(u64::from(i) + 1, Kind::RangeDelete);
            if from_the_front {
                memtable.insert(b"", trailer, &(i + 1).to_be_bytes());
            } else {
                memtable.insert(&i.to_be_bytes(), trailer, &n.to_be_bytes());
            }
        }
        let cuts = memtable.range_delete_indexes(MAX_SEQNO, |_, _| true);
        println!("{} bytes, {} cuts", memtable.bytes_used(), cuts.len());
        assert!(memtable.bytes_used() < n as usize * 300, "{} bytes", memtable.bytes_used());
        assert!(cuts.len() < 20, "{} cuts", cuts.len());
        for i in (0..n).step_by(777) {
            let expected = if from_the_front { n } else { i + 1 };
            assert_eq!(memtable.covering_tombstone(&i.to_be_bytes(), MAX_SEQNO), Some(u64::from(expected)));
        }
    }
}

#[test]
fn range_deletions_agree_with_the_model() {
    for seed in 0..30 {
        println!("seed {seed}");
        let mut random = Random::new(seed);
        // From ranges that rarely overlap to ranges that all overlap.
        let width = 1 << (seed % 10);
        let memtable = Memtable::new(1 << 20);
        let mut model: Vec<RangeTombstone> = Vec::new();
        for seqno in 1..=400u64 {
            let start = random.below(1000);
            let end = start + random.below(width + 1);
            let [start, end] = [start, end].map(|n| (n as u16).to_be_bytes());
            memtable.insert(&start, Trailer::new(seqno, Kind::RangeDelete), &end);
            model.push(RangeTombstone { start: start.into(), end: end.into(), seqno });
            for _ in 0..5 {
                let key = (random.below(1100) as u16).to_be_bytes();
                let snapshot = random.below(seqno + 2);
                let covers = |t: &&RangeTombstone| {
                    t.seqno <= snapshot && t.start[..] <= key[..] && key[..] < t.end[..]
                };
                let expected = model.iter().filter(covers).map(|t| t.seqno).max();
                assert_eq!(memtable.covering_tombstone(&key, snapshot), expected);
            }
            if random.below(20) == 0 {
                cuts_agree(&memtable, &model, &mut random);
            }
        }
        assert_eq!(
            Fragments::seen_by(memtable.range_deletes(), &[]),
            Fragments::seen_by(ranges(&model), &[])
        );
        assert_eq!((memtable.entries(), memtable.max_seqno()), (400, 400));
        assert!(memtable.range_deletes().count() == 400 && !memtable.is_empty());
        let mut cursor = Arc::new(memtable).cursor();
        assert!(!cursor.first());
    }
}

#[test]
fn readers_meet_every_entry_that_was_inserted_before_they_looked() {
    const WRITERS: u64 = 3;
    const EACH: u64 = 4000;
    let memtable = Arc::new(Memtable::new((WRITERS * EACH) as usize * (24 + ENTRY_BYTES)));
    // How many entries each writer has inserted.
    let done: [std::sync::atomic::AtomicU64; WRITERS as usize] = Default::default();
    let key_of = |writer: u64, i: u64| (((i.wrapping_mul(0x9e37_79b9) % 512) << 8) | writer).to_be_bytes();
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let (memtable, done, stop) = (&memtable, &done, &stop);
        let writers: Vec<_> = (0..WRITERS)
            .map(|writer| {
                scope.spawn(move || {
                    for i in 0..EACH {
                        let seqno = i * WRITERS + writer + 1;
                        memtable.insert(
                            &key_of(writer, i),
                            Trailer::new(seqno, Kind::Put),
                            &seqno.to_be_bytes(),
                        );
                        done[writer as usize].store(i + 1, Ordering::Release);
                    }
                })
            })
            .collect();
        for reader in 0..2 {
            scope.spawn(move || {
                let mut random = Random::new(reader);
                let mut cursor = memtable.cursor();
                while !stop.load(Ordering::Relaxed) {
                    let writer = random.below(WRITERS);
                    let finished = done[writer as usize].load(Ordering::Acquire);
                    if finished > 0 {
                        let i = random.below(finished);
                        let (key, seqno) = (key_of(writer, i), i * WRITERS + writer + 1);
                        let found = memtable.get(&LookupKey::new(&key, seqno)).unwrap();
                        assert_eq!(found.trailer.seqno(), seqno);
                        assert_eq!(found.value, seqno.to_be_bytes());
                        assert!(cursor.seek(&key, Trailer::lookup(seqno)));
                        assert_eq!(cursor.trailer().seqno(), seqno);
                    }
                    for _ in 0..20 {
                        let before = (cursor.key().to_vec(), Reverse(cursor.trailer()));
                        let forwards = random.below(3) > 0;
                        if !cursor.valid() || !(if forwards { cursor.next() } else { cursor.prev() }) {
                            break;
                        }
                        let after = (cursor.key().to_vec(), Reverse(cursor.trailer()));
                        assert!(if forwards { before < after } else { after < before });
                        assert_eq!(cursor.value(), cursor.trailer().seqno().to_be_bytes());
                    }
                }
            });
        }
        for writer in writers {
            writer.join().unwrap();
        }
        stop.store(true, Ordering::Relaxed);
    });
    assert_eq!(memtable.entries(), WRITERS * EACH);
    let mut cursor = memtable.cursor();
    let (mut count, mut more) = (0, cursor.first());
    while more {
        count += 1;
        more = cursor.next();
    }
    assert_eq!(count, WRITERS * EACH);
}

#[test]
fn range_deletions_are_seen_as_soon_as_they_are_inserted() {
    const COUNT: u64 = 3000;
    let memtable = Memtable::new(1 << 20);
    let done = std::sync::atomic::AtomicU64::new(0);
    thread::scope(|scope| {
        let (memtable, done) = (&memtable, &done);
        for writer in 0..2u64 {
            scope.spawn(move || {
                // The second writer only adds contention.
                for i in 0..COUNT {
                    let start = i as u16 | (writer as u16) << 15;
                    let end = start + 1;
                    let trailer = Trailer::new(i * 2 + writer + 1, Kind::RangeDelete);
                    memtable.insert(&start.to_be_bytes(), trailer, &end.to_be_bytes());
                    if writer == 0 {
                        done.store(i + 1, Ordering::Release);
                    }
                }
            });
        }
        scope.spawn(move || {
            let mut random = Random::new(5);
            loop {
                let finished = done.load(Ordering::Acquire);
                if finished == COUNT {
                    break;
                }
                if finished > 0 {
                    let i = random.below(finished);
                    assert_eq!(
                        memtable.covering_tombstone(&(i as u16).to_be_bytes(), MAX_SEQNO),
                        Some(i * 2 + 1)
                    );
                }
            }
        });
    });
    assert_eq!(memtable.range_deletes().count(), 2 * COUNT as usize);
}

#[test]
fn the_entries_between_two_keys_are_estimated() {
    for ascending in [true, false] {
        let mut random = Random::new(7);
        let memtable = Memtable::new(64 << 20);
        let mut keys: Vec<u64> =
            (0..100_000).map(|i| if ascending { i << 20 } else { random.next_u64() }).collect();
        for (key, seqno) in keys.iter().zip(1..) {
            memtable.insert(&key.to_be_bytes(), Trailer::new(seqno, Kind::Put), b"v");
        }
        keys.sort_unstable();
        assert_eq!(memtable.entries_between(b"", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff"), 100_000);
        assert_eq!(memtable.entries_between(b"b", b"a"), 0);
        for seqno in 0..1000 {
            memtable.insert(b"", Trailer::new(200_000 + seqno, Kind::RangeDelete), b"z");
        }
        assert_eq!(memtable.entries_between(b"", &[0xff; 9]), 100_000, "range deletions are not counted");
        for _ in 0..100 {
            let from = random.below(80_000) as usize;
            let len = 10_000 + random.below(10_000) as usize;
            let (a, b) = (keys[from].to_be_bytes(), keys[from + len].to_be_bytes());
            let told = memtable.entries_between(&a, &b) as usize;
            assert!((len / 3..len * 3).contains(&told), "{told} told for {len} entries from rank {from}");
        }
    }
}

#[test]
fn versions_arrive_in_any_order_and_each_snapshot_finds_its_own_in_few_steps() {
    const VERSIONS: u64 = 20_000;
    let (memtable, mut random) = (Arc::new(Memtable::new(4 << 20)), Random::new(1));
    let mut seqnos = Vec::from_iter(1..=VERSIONS);
    seqnos.sort_by_cached_key(|seqno| seqno + random.below(50));
    seqnos.iter().for_each(|&seqno| memtable.insert(b"k", Trailer::new(seqno, Kind::Put), b""));
    let (mut forwards, mut backwards) = (memtable.cursor(), memtable.cursor());
    assert!(forwards.first() && backwards.last());
    for seqno in 1..=VERSIONS {
        assert_eq!((forwards.trailer().seqno(), backwards.trailer().seqno()), (VERSIONS + 1 - seqno, seqno));
        assert_eq!((forwards.next(), backwards.prev()), (seqno < VERSIONS, seqno < VERSIONS));
        let before = crate::metrics::steps();
        assert_eq!(memtable.get(&LookupKey::new(b"k", seqno)).unwrap().trailer.seqno(), seqno);
        assert!(crate::metrics::steps() - before < 200);
    }
}

#[test]
fn a_scan_passes_all_versions_of_a_key_in_one_step() {
    let memtable = Arc::new(Memtable::new(1 << 20));
    (1..=3000).for_each(|seqno| memtable.insert(&[(seqno % 3) as u8], Trailer::new(seqno, Kind::Put), b""));
    let mut cursor = memtable.cursor_at(302);
    let moves = [MemtableCursor::first, MemtableCursor::next, MemtableCursor::next, MemtableCursor::prev];
    let met = moves.map(|step| step(&mut cursor).then(|| cursor.trailer().seqno()));
    assert_eq!(met, [300, 301, 302, 301].map(Some));
}

#[test]
fn a_batch_may_guess_the_leaves_of_its_keys_wrongly() {
    let (memtable, mut random) = (Arc::new(Memtable::new(4 << 20)), Random::new(1));
    // Keys of one length look like neighbours. Some are, and some come again.
    let keys =
        Vec::from_iter((0..9000).map(|i| format!("the same/{}/the same{:02}", i / 9 % 20, random.below(99))));
    memtable.insert_batch(
        keys.iter().zip(1..).map(|(key, seqno)| (key.as_bytes(), Trailer::new(seqno, Kind::Put), &b""[..])),
    );
    for (key, seqno) in keys.iter().zip(1..) {
        assert_eq!(memtable.get(&LookupKey::new(key.as_bytes(), seqno)).unwrap().trailer.seqno(), seqno);
    }
}

#[test]
fn batches_of_several_threads_find_their_leaves_during_splits() {
    const EACH: u64 = 10_000;
    let memtable = Memtable::new(8 << 20);
    let keys = Vec::from_iter(
        (0..4 * EACH).map(|i| (Random::new(i).below(EACH).to_le_bytes(), Trailer::new(i + 1, Kind::Put))),
    );
    std::thread::scope(|scope| {
        for part in keys.chunks(EACH as usize) {
            scope.spawn(|| {
                memtable.insert_batch(part.iter().map(|(key, trailer)| (&key[..], *trailer, &b""[..])))
            });
        }
    });
    for (key, trailer) in &keys {
        assert_eq!(memtable.get(&LookupKey::new(key, trailer.seqno())).unwrap().trailer, *trailer);
    }
}
