//! Trees against a vector, through many saves, with the pages in a map.

use super::home::Room;
use super::*;
use crate::error_reply::ErrorReply;
use crate::keyspace::{PageChanges, PageKey, PageSource};
use esker::Slice;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

#[derive(Default)]
struct Disk {
    pages: Mutex<BTreeMap<Vec<u8>, Slice>>,
    reads: AtomicUsize,
    writes: AtomicUsize,
}

impl PageSource for Disk {
    fn read_page(&self, key: &[u8]) -> Result<Option<Slice>, ErrorReply> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        Ok(self.pages.lock().unwrap().get(key).cloned())
    }
}

const TIGHT: Layout = Layout::of(Room { pieces: 6, bytes: 300 });

fn home(disk: &Arc<Disk>, layout: Layout) -> Home {
    let (source, cache) = (disk.clone(), Arc::new(PageCache::new(0)));
    Home { source, cache, owner: b"k".to_vec(), layout, max_pair_bytes: 1 << 20, misses_page: false.into() }
}

fn header_of(disk: &Arc<Disk>, collection: Collection) -> Option<Vec<u8>> {
    let (layout, mut changes) = (collection.home().layout, PageChanges::default());
    let mut sink = |key, page| {
        disk.writes.fetch_add(1, Ordering::Relaxed);
        assert!(disk.pages.lock().unwrap().insert(key, page).is_none(), "a page was written twice");
        Ok(())
    };
    let header = collection.save(b"k", layout, &mut sink, &mut changes).unwrap();
    changes.replaced.iter().for_each(|key| assert!(disk.pages.lock().unwrap().remove(key).is_some()));
    header
}

fn saved(disk: &Arc<Disk>, collection: Collection) -> Collection {
    let (kind, home) = (collection.kind, home(disk, collection.home().layout));
    match header_of(disk, collection) {
        Some(header) => Collection::open(kind, &header, home).unwrap(),
        None => Collection::new(kind, home),
    }
}

fn entries(tree: &Tree, positions: std::ops::Range<usize>, reverse: bool) -> Vec<tree::Pair> {
    let mut all = Vec::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        all.push((key.to_vec(), value.to_vec()));
        Ok(true)
    };
    tree.visit(positions, reverse, &mut visit).unwrap();
    reverse.then(|| all.reverse());
    all
}

fn dice(seed: u64) -> impl FnMut(usize) -> usize {
    let mut count = 0u64;
    move |below| {
        count += 1;
        xxhash_rust::xxh3::xxh3_64_with_seed(&count.to_le_bytes(), seed) as usize % below.max(1)
    }
}

#[test]
fn a_tree_is_like_a_vector_and_leaves_no_page_behind() {
    for seed in 0..12 {
        let (disk, mut below, mut model) = (Arc::new(Disk::default()), dice(seed), Vec::<tree::Pair>::new());
        let (kind, prefix) =
            ([Kind::List, Kind::Hash][seed as usize % 2], "p".repeat([0, 60, 100][seed as usize % 3]));
        let mut collection = Collection::new(kind, home(&disk, if seed < 8 { TIGHT } else { Layout::LOCAL }));
        for step in 0..4000 {
            let key =
                if kind == Kind::List { Vec::new() } else { format!("{prefix}{}", below(3000)).into_bytes() };
            let value = vec![step as u8; if below(100) == 0 { 5000 } else { below(200) }];
            let (tree, found) = (&mut collection.main, model.binary_search_by(|(other, _)| other.cmp(&key)));
            let at = [0, model.len(), below(model.len())][below(3)];
            if below(if step < 3000 { 12 } else { 2 }) == 0 {
                let longest = if below(60) == 0 { model.len() / 3 } else { 3 };
                let range = at..model.len().min(at + below(longest));
                tree.remove_range(range.clone()).unwrap();
                model.drain(range);
            } else if kind == Kind::List {
                tree.insert_at(at, &[], &value).unwrap();
                model.insert(at, (key, value));
            } else {
                let at = found.unwrap_or_else(|at| at);
                assert_eq!(tree.rank(&key).unwrap(), (at, found.is_ok()), "seed {seed}");
                assert_eq!(tree.put(&key, &value).unwrap(), found.ok().map(|at| model.remove(at).1));
                model.insert(at, (key, value));
            }
            // Long stretches without a save are flushed in memory.
            if !(1000..2000).contains(&step) && below(3) == 0 {
                collection = saved(&disk, collection);
            }
            let start = below(model.len());
            let part = start..model.len().min(start + below(20));
            assert_eq!(collection.len(), model.len());
            assert_eq!(entries(&collection.main, part.clone(), step % 2 == 0), model[part], "seed {seed}");
        }
        let (mut collection, mut used) = (saved(&disk, collection), BTreeSet::new());
        assert_eq!(entries(&collection.main, 0..usize::MAX, false), model);
        let mut note = |tree, page| {
            used.insert(PageKey { owner: b"k", tree, page }.encode());
            Ok(())
        };
        collection.pages(&|_| true, &mut note).unwrap();
        assert!(used.iter().eq(disk.pages.lock().unwrap().keys()), "seed {seed}");
        collection.main.remove_range(0..usize::MAX).unwrap();
        assert_eq!(header_of(&disk, collection), None);
        assert!(disk.pages.lock().unwrap().is_empty());
    }
}

#[test]
fn ranks_and_pops_touch_few_pages_whatever_was_removed_before() {
    let disk = Arc::new(Disk::default());
    let mut set = Collection::new(Kind::Set, home(&disk, Layout::LOCAL));
    (0..100_000u64).for_each(|member| set.main.insert_at(usize::MAX, &member.to_be_bytes(), &[]).unwrap());
    set = saved(&disk, set);
    let counts = || (disk.reads.swap(0, Ordering::Relaxed), disk.writes.swap(0, Ordering::Relaxed));
    counts();
    assert_eq!(set.main.rank(&77_777u64.to_be_bytes()).unwrap(), (77_777, true));
    assert_eq!(counts(), (3, 0));
    set.main.remove_range(0..50_000).unwrap();
    set = saved(&disk, set);
    assert!(matches!(counts(), (..20, ..6)));
    for member in 50_000..53_000u64 {
        assert_eq!(set.main.at(0).unwrap().unwrap().0, member.to_be_bytes());
        set.main.remove_range(0..1).unwrap();
        set = saved(&disk, set);
    }
    assert!(matches!(counts(), (..9200, ..100)));
}

#[test]
fn a_damaged_header_gives_an_error_or_some_answer() {
    let disk = Arc::new(Disk::default());
    let mut hash = Collection::new(Kind::Hash, home(&disk, TIGHT));
    (0..300u32).for_each(|field| drop(hash.main.put(&field.to_be_bytes(), &[7; 30])));
    hash = saved(&disk, hash);
    hash.main.put(&100u32.to_be_bytes(), b"new").unwrap();
    let (header, mut refused) = (header_of(&disk, hash).unwrap(), 0);
    for (at, bit) in (28..header.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
        let mut damaged = header.clone();
        damaged[at] ^= 1 << bit;
        let used = Collection::open(Kind::Hash, &damaged, home(&disk, TIGHT)).and_then(|mut hash| {
            hash.main.visit(0..usize::MAX, true, &mut |_, _| Ok(true))?;
            (0..9u32).try_for_each(|field| hash.main.put(&(40 * field).to_be_bytes(), &[]).map(drop))?;
            hash.save(b"k", TIGHT, &mut |_, _| Ok(()), &mut PageChanges::default())
        });
        refused += usize::from(used.is_err());
    }
    assert!(refused > 24 * 8);
}

#[test]
fn scores_sort_by_their_bytes() {
    let scores = [f64::NEG_INFINITY, -2.5, -1e-300, 0.0, 5e-324, 1.0, f64::INFINITY];
    assert!(scores.map(score_bytes).is_sorted_by(|a, b| a < b));
    assert_eq!(scores.map(|score| score_of(&score_bytes(score))), scores);
    assert_eq!(score_bytes(-0.0), score_bytes(0.0));
}
