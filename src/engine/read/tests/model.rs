//! Compares the read path with a model. Random histories are laid out in memtables, level 0 and deeper
//! levels, and every read at every snapshot must match the history.

use super::history::{History, Op, Pairs, bounds, history, key, layout, model, pairs, single_run};
use crate::read::{Cursor, MergeCursor, Range, ReadOptions, ReadPoint, ReadState, Source};
use crate::tables::testing::{TestTables, TinyFormat};
use esker_format_block::BlockFormat;
use esker_format_plain::PlainFormat;
use esker_table::key::compare;
use esker_table::random::Random;
use esker_table::{LookupKey, TableFormat};
use esker_test_depth::by_depth;
use std::sync::Arc;

/// Makes random moves and compares the cursor with `expected`. `at` is the index of the current entry.
/// Without a current entry, `gap` is 0 if the cursor is before the first entry, and `expected.len()` if it is
/// after the last. For a new cursor both are `None`.
fn walk(random: &mut Random, cursor: &mut Cursor, expected: &Pairs, keys: u64, steps: u64) {
    let mut gap = None::<usize>;
    let mut at = None::<usize>;
    let mut forward = true;
    let mut trace = String::new();
    for _ in 0..steps {
        if random.one_in(6) {
            forward = !forward;
        }
        let n = expected.len();
        let probe = key(random, keys);
        let there = match random.below(30) {
            0 => {
                trace += " first";
                (at, gap) = if n > 0 { (Some(0), None) } else { (None, Some(n)) };
                cursor.seek_first()
            }
            1 => {
                trace += " last";
                (at, gap) = (n.checked_sub(1), Some(0));
                cursor.seek_last()
            }
            2 | 3 => {
                trace += &format!(" seek({})", probe.escape_ascii());
                let i = expected.partition_point(|(k, _)| *k < probe);
                (at, gap) = ((i < n).then_some(i), Some(n));
                cursor.seek(&probe)
            }
            4 | 5 => {
                trace += &format!(" seek_for_prev({})", probe.escape_ascii());
                let i = expected.partition_point(|(k, _)| *k <= probe);
                (at, gap) = (i.checked_sub(1), Some(0));
                cursor.seek_for_prev(&probe)
            }
            _ if forward => {
                trace += " next";
                let i = match (at, gap) {
                    (Some(i), _) => i + 1,
                    (None, Some(gap)) => gap,
                    (None, None) => 0,
                };
                (at, gap) = ((i < n).then_some(i), Some(n));
                cursor.next()
            }
            _ => {
                trace += " prev";
                let i = match (at, gap) {
                    (Some(i), _) | (None, Some(i)) => i,
                    (None, None) => n,
                };
                (at, gap) = (i.checked_sub(1), Some(0));
                cursor.prev()
            }
        };
        assert_eq!(there.unwrap(), at.is_some(), "{trace}");
        assert_eq!(cursor.valid(), at.is_some(), "{trace}");
        let want = at.map_or((&[][..], &[][..]), |i| (&expected[i].0, &expected[i].1));
        assert!(
            (cursor.key(), cursor.value()) == want,
            "{} is not {}; {trace}",
            cursor.key().escape_ascii(),
            want.0.escape_ascii()
        );
        assert_eq!(cursor.value_slice(), want.1, "{trace}");
    }
}

fn check(seed: u64) {
    let mut random = Random::new(seed);
    // Alternate between both formats, so that reads always mix them.
    let tables = TestTables::new(vec![Arc::new(TinyFormat), Arc::new(BlockFormat::new())]);
    let keys = 3 + random.below(120);
    let ops = 1 + random.below(300);
    let history = history(&mut random, keys, ops);
    let state = Arc::new(layout(&mut random, &tables, &history, keys));
    compare_reads(&mut random, &state, &history, keys);
    merged(&mut random, &state);
}

/// Compares reads of a single sorted run. Scans step inside such a run if there are no range tombstones, so
/// most of these histories have no range deletes.
fn check_single_run(seed: u64) {
    let mut random = Random::new(seed);
    let format: Arc<dyn TableFormat> = match seed % 3 {
        0 => Arc::new(TinyFormat),
        1 => Arc::new(BlockFormat::new()),
        _ => Arc::new(PlainFormat::new()),
    };
    let tables = TestTables::new(vec![format]);
    let keys = 3 + random.below(120);
    let ops = 1 + random.below(300);
    let has_range_deletes = random.one_in(4);
    let mut history = history(&mut random, keys, ops);
    history.retain(|op| match op {
        Op::Put(..) | Op::Delete(_) => true,
        Op::DeleteRange(..) => has_range_deletes,
        Op::Ingest(_) => false,
    });
    let state = Arc::new(single_run(&mut random, &tables, &history, keys));
    compare_reads(&mut random, &state, &history, keys);
}

/// Compares lookups and scans at several snapshots with the history.
fn compare_reads(random: &mut Random, state: &Arc<ReadState>, history: &History, keys: u64) {
    let ops = history.len() as u64;
    let options = ReadOptions::default();
    for _ in 0..4 {
        let snapshot = if random.one_in(2) { ops } else { random.below(ops + 1) };
        let map = model(history, snapshot);
        let mut probes: Vec<_> = (0..20).map(|_| key(random, keys)).collect();
        probes.extend(map.keys().cloned());
        for probe in &probes {
            let found = state.get(&LookupKey::new(probe, snapshot), &options.tables).unwrap();
            assert_eq!(found.as_deref(), map.get(probe).map(Vec::as_slice), "get {}", probe.escape_ascii());
        }
        let many = state.multi_get(&probes, &ReadPoint::timeless(snapshot), &options.tables);
        for (probe, found) in probes.iter().zip(many) {
            assert_eq!(found.unwrap().as_deref(), map.get(probe).map(Vec::as_slice));
        }
        let bounds = bounds(random, keys);
        let expected = pairs(&map, &bounds);
        let new_range = || Range::new(state.clone(), ReadPoint::timeless(snapshot), bounds.clone(), &options);
        let owned = |item: crate::Result<(crate::Slice, crate::Slice)>| {
            item.map(|(k, v)| (k.to_vec(), v.to_vec())).unwrap()
        };
        assert_eq!(new_range().map(owned).collect::<Pairs>(), expected);
        let mut reversed: Pairs = new_range().rev().map(owned).collect();
        reversed.reverse();
        assert_eq!(reversed, expected);
        let (mut both, mut front, mut back) = (new_range(), Pairs::new(), Pairs::new());
        loop {
            let (end, item) =
                if random.one_in(2) { (&mut front, both.next()) } else { (&mut back, both.next_back()) };
            match item {
                Some(item) => end.push(owned(item)),
                None => break,
            }
        }
        assert!(both.next().is_none() && both.next_back().is_none());
        front.extend(back.into_iter().rev());
        assert_eq!(front, expected, "from both ends");
        let mut cursor = Cursor::at(state.clone(), ReadPoint::timeless(snapshot), bounds, &options);
        walk(random, &mut cursor, &expected, keys, 150);
    }
}

/// Compares all versions of all entries with a sorted list, in both directions and with changes of direction.
fn merged(random: &mut Random, state: &Arc<ReadState>) {
    let sources = || -> Vec<Source> {
        let options = esker_table::ReadOptions::default();
        let levels = state.runs().iter().map(|v| Source::level(v, 0..v.len(), &options, 0));
        state.memtables().map(|memtable| Source::memtable(memtable, None)).chain(levels).collect()
    };
    let mut all = Vec::new();
    for source in sources() {
        let mut merge = MergeCursor::new(vec![source]);
        merge.first().unwrap();
        while merge.valid() {
            all.push((merge.key().to_vec(), merge.trailer(), merge.value().to_vec()));
            merge.next().unwrap();
        }
    }
    all.sort_by(|a, b| compare(&a.0, a.1, &b.0, b.1));
    let mut merge = MergeCursor::new(sources());
    let mut next = 0;
    for _ in 0..400 {
        // `next` is the index of the entry that a step forwards would reach. The cursor stands on the entry
        // before it, or before all entries.
        match random.below(20) {
            0 if !all.is_empty() => {
                let i = random.below(all.len() as u64) as usize;
                merge.seek(&all[i].0, all[i].1).unwrap();
                next = i + 1;
            }
            1 if !all.is_empty() => {
                let i = random.below(all.len() as u64) as usize;
                merge.seek_before(&all[i].0, all[i].1).unwrap();
                next = i;
            }
            2..=11 => {
                merge.next().unwrap();
                next += 1;
            }
            _ if next > 0 => {
                merge.prev().unwrap();
                next -= 1;
            }
            _ => {
                merge.first().unwrap();
                next = 1;
            }
        }
        if next > all.len() {
            assert!(!merge.valid());
            merge.last().unwrap();
            next = all.len();
        }
        assert_eq!(merge.valid(), next > 0);
        if let Some(i) = next.checked_sub(1) {
            assert_eq!((merge.key(), merge.trailer(), merge.value()), (&*all[i].0, all[i].1, &*all[i].2));
        }
    }
}

/// Runs `check` with many seeds, or with those that the variables `ESKER_SEED` and `ESKER_SEEDS` choose.
fn with_seeds(check: fn(u64)) {
    let number = |name| std::env::var(name).ok().and_then(|s| s.parse::<u64>().ok());
    let (from, count) = match number("ESKER_SEED") {
        Some(seed) => (seed, number("ESKER_SEEDS").unwrap_or(1)),
        None => (0, number("ESKER_SEEDS").unwrap_or(by_depth(30, 200))),
    };
    for seed in from..from + count {
        if let Err(panic) = std::panic::catch_unwind(|| check(seed)) {
            eprintln!("failed with ESKER_SEED={seed}");
            std::panic::resume_unwind(panic);
        }
    }
}

#[test]
fn reads_are_what_the_history_says() {
    with_seeds(check);
}

#[test]
fn reads_of_a_single_run_are_what_the_history_says() {
    with_seeds(check_single_run);
}
