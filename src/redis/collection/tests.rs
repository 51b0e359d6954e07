//! Trees against a vector, through many saves, with the pages in a map.

use super::home::Room;
use super::page::Page;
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
    /// How many requests those reads took.
    requests: AtomicUsize,
    writes: AtomicUsize,
    written_bytes: AtomicUsize,
}

impl PageSource for Disk {
    fn read_page(&self, key: &[u8]) -> Result<Option<Slice>, ErrorReply> {
        Ok(self.read_pages(&[key.to_vec()])?.remove(0))
    }

    fn read_pages(&self, keys: &[Vec<u8>]) -> Result<Vec<Option<Slice>>, ErrorReply> {
        self.reads.fetch_add(keys.len(), Ordering::Relaxed);
        self.requests.fetch_add(1, Ordering::Relaxed);
        let pages = self.pages.lock().unwrap();
        Ok(keys.iter().map(|key| pages.get(key).cloned()).collect())
    }
}

impl Disk {
    fn write(&self, key: Vec<u8>, page: Slice) -> Result<(), ErrorReply> {
        self.writes.fetch_add(1, Ordering::Relaxed);
        self.written_bytes.fetch_add(key.len() + page.len(), Ordering::Relaxed);
        assert!(self.pages.lock().unwrap().insert(key, page).is_none(), "a page was written twice");
        Ok(())
    }

    /// How many pages have a count that 0.1.2 refuses: their offsets would not fit.
    fn patched_pages(&self) -> usize {
        self.pages.lock().unwrap().values().filter(|page| Page::has_patches(page)).count()
    }

    fn stored_bytes(&self) -> usize {
        self.pages.lock().unwrap().values().map(|page| page.len()).sum()
    }
}

fn take(counter: &AtomicUsize) -> usize {
    counter.swap(0, Ordering::Relaxed)
}

const TIGHT: Layout = Layout::of(Room { pieces: 6, bytes: 300 });

fn home(disk: &Arc<Disk>, layout: Layout) -> Home {
    let (source, cache) = (disk.clone(), Arc::new(PageCache::new(0)));
    Home { source, cache, owner: b"k".to_vec(), layout, max_pair_bytes: 1 << 20, misses_page: false.into() }
}

fn header_of(disk: &Arc<Disk>, collection: Collection) -> Option<Vec<u8>> {
    let (layout, mut changes) = (collection.home().layout, PageChanges::default());
    let mut sink = |key, page| disk.write(key, page);
    let header = collection
        .save(
            layout,
            &mut Target {
                owner: b"k",
                sink: &mut sink,
                new_tree: &mut |_| Ok(1),
                copies: None,
                changes: &mut changes,
            },
        )
        .unwrap();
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
    let counts = || (take(&disk.reads), take(&disk.writes));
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

/// A hash with the fields 0 to `len`, which have values of this many bytes.
fn loaded(disk: &Arc<Disk>, layout: Layout, len: usize, value_bytes: usize) -> Collection {
    let mut hash = Collection::new(Kind::Hash, home(disk, layout));
    (0..len).for_each(|number| hash.main.insert_at(number, &field(number), &vec![0; value_bytes]).unwrap());
    saved(disk, hash)
}

fn field(number: usize) -> Vec<u8> {
    format!("field:{number:08}").into_bytes()
}

/// Gives `count` random fields new values, 16 in each save.
fn scattered(disk: &Arc<Disk>, mut hash: Collection, count: usize, value_bytes: usize) -> Collection {
    let mut below = dice(count as u64);
    for step in 1..=count {
        let value: Vec<u8> = step.to_le_bytes().into_iter().cycle().take(value_bytes).collect();
        hash.main.put(&field(below(hash.len())), &value).unwrap();
        if step % 16 == 0 {
            hash = saved(disk, hash);
        }
    }
    saved(disk, hash)
}

#[test]
fn deep_trees_with_patches_are_like_a_map() {
    for seed in 0..6 {
        let (disk, mut below, mut model) = (Arc::new(Disk::default()), dice(seed), BTreeMap::new());
        let small = |may_patch| {
            let max_pair_bytes = [2 << 10, 6 << 10][seed as usize % 2];
            Home { max_pair_bytes, ..home(&disk, Layout { may_patch, ..TIGHT }) }
        };
        let (mut hash, mut max_patched) = (Collection::new(Kind::Hash, small(true)), 0);
        for step in 0..24_000usize {
            // Two stretches mostly remove. The second leaves few entries.
            let removes = if matches!(step / 4000, 2 | 5) { below(8) > 0 } else { below(8) == 0 };
            let key = (below(9000) as u16).to_be_bytes().to_vec();
            assert_eq!(hash.main.get(&key).unwrap().as_ref(), model.get(&key), "seed {seed}");
            if let Some(next) =
                model.range(key.clone()..).next().filter(|_| removes).map(|(key, _)| Vec::clone(key))
            {
                assert_eq!(hash.main.remove(&next).unwrap(), model.remove(&next));
            } else {
                let value = vec![step as u8; if below(300) == 0 { 1500 } else { below(9) }];
                assert_eq!(hash.main.put(&key, &value).unwrap(), model.insert(key.clone(), value));
            }
            if step % 40 == 0 {
                let (rank, expected) =
                    (hash.main.rank(&key).unwrap().0, model.range(key.clone()..).take(150));
                let found = entries(&hash.main, rank..rank + 150, step % 80 == 0);
                assert_eq!(rank, model.range(..key).count(), "seed {seed}");
                assert!(found.iter().map(|(key, value)| (key, value)).eq(expected), "seed {seed}");
                max_patched = max_patched.max(disk.patched_pages());
            }
            if step % 3 == 0 {
                // For a while, a node is unsure of the other nodes' releases.
                let home = small(!(13_000..14_000).contains(&step));
                hash = match header_of(&disk, hash) {
                    Some(header) => Collection::open(Kind::Hash, &header, home).unwrap(),
                    None => Collection::new(Kind::Hash, home),
                };
            }
        }
        assert!(max_patched > 3, "seed {seed}");
        assert_eq!(entries(&hash.main, 0..usize::MAX, true), Vec::from_iter(model));
        hash.main.remove_range(0..usize::MAX).unwrap();
        assert_eq!((header_of(&disk, hash), disk.stored_bytes()), (None, 0));
    }
}

#[test]
fn scattered_changes_share_the_pages_that_they_rewrite() {
    let cost = |may_patch, value_bytes| {
        let disk = Arc::new(Disk::default());
        let hash = loaded(&disk, Layout { may_patch, ..Layout::LOCAL }, 20_000, value_bytes);
        let hash = scattered(&disk, hash, 8000, value_bytes);
        take(&disk.written_bytes);
        scattered(&disk, hash, 4000, value_bytes);
        assert!(may_patch || disk.patched_pages() == 0);
        take(&disk.written_bytes) / 4000
    };
    let (with, without) = (cost(true, 16), cost(false, 16));
    assert!(with < 800 && 3 * with < without, "{with} bytes for each change, and {without} without patches");
    for value_bytes in [140, 400] {
        let (with, without) = (cost(true, value_bytes), cost(false, value_bytes));
        assert!(with < without + without / 10, "{with} and {without} for values of {value_bytes} bytes");
    }
}

#[test]
fn scattered_removals_free_their_space() {
    let (disk, mut below) = (Arc::new(Disk::default()), dice(1));
    let mut hash = loaded(&disk, Layout::LOCAL, 20_000, 100);
    let full = disk.stored_bytes();
    while hash.len() > 2000 {
        let at = below(hash.len());
        hash.main.remove_range(at..at + 1).unwrap();
        hash = saved(&disk, hash);
    }
    assert!(disk.stored_bytes() < full / 6, "{} of {full} bytes", disk.stored_bytes());
}

#[test]
fn long_values_free_their_space_at_once() {
    let long = |number: usize| [&field(30 * number)[..], b"long"].concat();
    let ways: [fn(&mut Tree, &[u8]); 3] = [
        |tree, key| drop(tree.remove(key).unwrap()),
        |tree, key| drop(tree.put(key, b"short").unwrap()),
        |tree, key| tree.rank(key).and_then(|(at, _)| tree.remove_range(at..at + 1)).unwrap(),
    ];
    for shorten in ways {
        let disk = Arc::new(Disk::default());
        let mut hash = loaded(&disk, Layout::LOCAL, 6000, 8);
        let before = disk.stored_bytes();
        (0..200).for_each(|number| drop(hash.main.put(&long(number), &[1; 20_000]).unwrap()));
        for number in 0..200 {
            hash = saved(&disk, hash);
            shorten(&mut hash.main, &long(number));
        }
        saved(&disk, hash);
        assert!(
            disk.stored_bytes() < before + before / 4,
            "{} bytes, and {before} before",
            disk.stored_bytes()
        );
    }
}

#[test]
fn a_range_reads_no_long_element_beyond_its_end() {
    let disk = Arc::new(Disk::default());
    let hash = loaded(&disk, Layout::LOCAL, 20, 20_000);
    take(&disk.reads);
    assert_eq!(entries(&hash.main, 0..5, false).len(), 5);
    assert_eq!(take(&disk.reads), 1 + 5);
}

#[test]
fn a_whole_pass_reads_each_page_once_and_many_at_a_time() {
    let disk = Arc::new(Disk::default());
    let hash = loaded(&disk, Layout::SHARED, 20_000, 100);
    let hash = scattered(&disk, hash, 3100, 100);
    let pages = disk.pages.lock().unwrap().len();
    for reverse in [false, true] {
        take(&disk.reads);
        take(&disk.requests);
        assert_eq!(entries(&hash.main, 0..usize::MAX, reverse).len(), 20_000);
        let (reads, requests) = (take(&disk.reads), take(&disk.requests));
        assert!(reads == pages && requests < pages / 10, "{reads} of {pages} pages in {requests} requests");
    }
}

#[test]
fn a_second_attempt_copies_only_the_new_pages() {
    let (disk, copies) = (Arc::new(Disk::default()), Copies::default());
    let copy = |source: &Collection| {
        let (mut copy, changes) = (source.clone(), &mut PageChanges::default());
        copy.is_copy = true;
        let sink = &mut |key: Vec<u8>, page: Slice| {
            copies.add(&key, &page);
            disk.write(key, page)
        };
        take(&disk.writes);
        let header = copy.save(
            Layout::LOCAL,
            &mut Target { owner: b"copy", sink, new_tree: &mut |_| Ok(2), copies: Some(&copies), changes },
        );
        (header.unwrap().unwrap(), take(&disk.writes))
    };
    let hash = loaded(&disk, Layout::LOCAL, 20_000, 100);
    let (_, first) = copy(&hash);
    let hash = scattered(&disk, hash, 64, 100);
    let (header, second) = copy(&hash);
    assert!((1..first / 10).contains(&second), "{first} pages, then {second}");
    let expected = entries(&hash.main, 0..usize::MAX, false);
    disk.pages.lock().unwrap().retain(|key, _| PageKey::decode(key).unwrap().owner == b"copy");
    let copied =
        Collection::open(Kind::Hash, &header, Home { owner: b"copy".to_vec(), ..home(&disk, Layout::LOCAL) });
    assert_eq!(entries(&copied.unwrap().main, 0..usize::MAX, false), expected);
}

#[test]
fn a_damaged_page_with_patches_gives_an_error_or_some_answer() {
    let disk = Arc::new(Disk::default());
    let header = header_of(&disk, scattered(&disk, loaded(&disk, TIGHT, 300, 8), 32, 8)).unwrap();
    let (key, root) =
        disk.pages.lock().unwrap().clone().into_iter().find(|(_, page)| Page::has_patches(page)).unwrap();
    let mut refused = 0;
    for (at, bit) in (0..root.len()).flat_map(|at| [0, 4, 7].map(|bit| (at, bit))) {
        let mut damaged = root.to_vec();
        damaged[at] ^= 1 << bit;
        disk.pages.lock().unwrap().insert(key.clone(), damaged.into());
        let mut hash = Collection::open(Kind::Hash, &header, home(&disk, TIGHT)).unwrap();
        let read = hash.main.visit(0..usize::MAX, true, &mut |_, _| Ok(true));
        let written =
            (0..9).try_for_each(|number| hash.main.put(&field(33 * number), &[]).map(drop)).and_then(|()| {
                let changes = &mut PageChanges::default();
                hash.save(
                    TIGHT,
                    &mut Target {
                        owner: b"k",
                        sink: &mut |_, _| Ok(()),
                        new_tree: &mut |_| Ok(1),
                        copies: None,
                        changes,
                    },
                )
            });
        refused += usize::from(read.is_err() || written.is_err());
    }
    assert!(refused > 24 * 3);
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
            let changes = &mut PageChanges::default();
            hash.save(
                TIGHT,
                &mut Target {
                    owner: b"k",
                    sink: &mut |_, _| Ok(()),
                    new_tree: &mut |_| Ok(1),
                    copies: None,
                    changes,
                },
            )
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
