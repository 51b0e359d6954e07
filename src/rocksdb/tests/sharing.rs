//! What several stores share, and the work that no caller waits for.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

use esker::stats::{JobKind, JobStage};
use esker_rocksdb::*;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

fn options(text: &str) -> Options {
    Options::default().with_text(&format!("create_if_missing=true; {text}")).unwrap()
}

fn open(dir: &Path, options: &Options) -> Arc<Store> {
    Store::open(dir, options, &[("default", options)], Access::Write).unwrap().0.shared()
}

/// Stores with these sizes of write buffers.
fn open_all(dir: &Path, shared: &Options, sizes: [&str; 3]) -> [Arc<Store>; 3] {
    sizes.map(|size| open(&dir.join(size), &shared.with_text(&format!("write_buffer_size={size}")).unwrap()))
}

fn fill(store: &Store, kilobytes: u32) {
    for key in 0..kilobytes {
        let value = format!("{key:010}").repeat(100);
        store
            .put(&WriteOptions::default(), store.default_family(), &key.to_be_bytes(), value.as_bytes())
            .unwrap();
    }
}

fn fill_two_tables(store: &Store, kilobytes: u32) {
    for _ in 0..2 {
        fill(store, kilobytes);
        store.flush(store.default_family()).unwrap();
    }
}

#[test]
fn stores_have_one_cache_and_their_own_budgets_in_any_order() {
    for sizes in [["1M", "2M", "64M"], ["64M", "2M", "1M"]] {
        let (dir, shared) = (tempfile::tempdir().unwrap(), options("block_cache=2M; WAL_ttl_seconds=100"));
        let stores = open_all(dir.path(), &shared, sizes);
        fill_two_tables(&stores[0], 100);
        for _ in 0..10 {
            stores[0].get(&ReadOptions::default(), stores[0].default_family(), &[0; 4]).unwrap().unwrap();
        }
        assert!(stores[2].stats().cache_bytes > 0);
        assert!(stores.iter().all(|store| store.stats().cache_capacity == 2 << 20));
        let mut batch = Batch::default();
        (0..9).for_each(|key| batch.add(Write::Put, 0, &[key], &vec![0; 1 << 20]));
        assert_eq!(
            stores.map(|store| store.write(&WriteOptions::default(), &batch).is_ok()),
            sizes.map(|size| size == "64M")
        );
    }
}

#[test]
fn a_cache_counts_once_beside_other_caches_of_its_stores() {
    const MIB: u64 = 1 << 20;
    // The sizes of the row caches that each store has of its own, and the capacities that follow.
    for (rows, expected) in [([1, 1, 0], [9, 9, 9]), ([0, 1, 16], [8, 8, 16]), ([16, 1, 0], [24, 24, 24])] {
        let (dir, shared) = (tempfile::tempdir().unwrap(), options("block_cache=8M"));
        let stores = [0, 1, 2].map(|number| {
            let mut own = shared.clone();
            own.row_cache = (rows[number] > 0).then(|| Quota::new(rows[number] << 20));
            open(&dir.path().join(number.to_string()), &own)
        });
        assert_eq!(stores.each_ref().map(|store| store.stats().cache_capacity / MIB), expected);
        fill_two_tables(&stores[0], 100);
        for _ in 0..10 {
            stores[0].get(&ReadOptions::default(), stores[0].default_family(), &[0; 4]).unwrap().unwrap();
        }
        assert!(stores[1].stats().cache_bytes > 0);
    }
}

#[test]
fn a_write_buffer_manager_holds_for_its_first_store_too() {
    let (dir, mut shared, manager) = (tempfile::tempdir().unwrap(), options(""), Quota::new(2 << 20));
    shared.write_buffer_manager = Some(manager.clone());
    for store in &open_all(dir.path(), &shared, ["64M", "65M", "66M"]) {
        fill(store, 1000);
        assert!(manager.active_memtable_bytes() < 2 << 20);
    }
}

#[test]
fn a_limiter_holds_for_all_its_stores_together() {
    let dir = tempfile::tempdir().unwrap();
    let shared =
        options("rate_limiter_bytes_per_sec=512K; compression=kNoCompression; disable_auto_compactions=true");
    let stores = open_all(dir.path(), &shared, ["4M", "5M", "6M"]);
    stores.iter().for_each(|store| fill_two_tables(store, 600));
    let began = Instant::now();
    std::thread::scope(|scope| {
        for store in &stores {
            scope.spawn(|| store.compact(store.default_family(), None, None).unwrap());
        }
    });
    // Each alone takes 1.2 seconds. A busy machine only makes it slower.
    assert!(began.elapsed() > Duration::from_secs(2));
}

#[test]
fn a_suggested_compaction_runs_beside_its_caller_until_it_is_cancelled() {
    let (dir, (sender, stages)) = (tempfile::tempdir().unwrap(), mpsc::channel());
    // The compaction would take over a minute.
    let mut slow = options("rate_limiter_bytes_per_sec=64K; compression=kNoCompression");
    slow.listeners.push(Arc::new(move |notice, _| match notice {
        Notice::Job(job) if job.kind != JobKind::Flush && job.inputs.len() > 1 => {
            sender.send(job.stage).unwrap()
        }
        _ => {}
    }));
    let store = open(dir.path(), &slow);
    fill_two_tables(&store, 6000);
    for _ in 0..1000 {
        store.suggest_compaction(store.default_family(), None, None).unwrap();
    }
    assert_eq!(stages.recv().unwrap(), JobStage::Began);
    store.stop_background_work(true).unwrap();
    assert_eq!(Vec::from_iter(stages.try_iter()), [JobStage::Failed]);
}

#[test]
fn a_manual_compaction_works_after_background_work_is_cancelled() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), &options(""));
    store.stop_background_work(true).unwrap();
    fill_two_tables(&store, 10);
    assert_eq!(store.live_files(None).unwrap().len(), 2);
    store.compact(store.default_family(), None, None).unwrap();
    assert_eq!(store.live_files(None).unwrap().len(), 1);
}

#[test]
fn a_cache_for_both_blocks_and_rows_counts_once() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = options("block_cache=2M; row_cache=1M");
    assert_eq!(open(dir.path(), &options).stats().cache_capacity, 3 << 20);
    options.row_cache = options.block_cache.clone();
    assert_eq!(open(dir.path(), &options).stats().cache_capacity, 2 << 20);
}
