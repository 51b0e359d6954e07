//! The options that decide which pairs a store keeps.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

use esker_rocksdb::*;
use std::path::Path;
use std::time::Duration;

const PAIRS: u8 = 40;
/// RocksDB has room for nine pairs.
const FIFO: &str = "compaction_style=kCompactionStyleFIFO; max_table_files_size=100k";

fn open(dir: &Path, text: &str) -> Store {
    let text = format!("create_if_missing=true; compression=kNoCompression; {text}");
    let options = Options::default().with_text(&text).unwrap();
    Store::open(dir, &options, &[("default", &options)], Access::Write).unwrap().0
}

fn put(store: &Store, key: &[u8], value: &[u8]) {
    store.write_one(&WriteOptions::default(), Write::Put, store.default_family(), key, value).unwrap();
}

fn fill(store: &Store) {
    (0..PAIRS).for_each(|key| put(store, &[key], &[key; 10 << 10]));
}

fn kept(store: &Store) -> u8 {
    store.wait_for_compaction(true, None).unwrap();
    let has =
        |key: &u8| store.get(&ReadOptions::default(), store.default_family(), &[*key]).unwrap().is_some();
    (0..PAIRS).filter(has).count() as u8
}

#[test]
fn other_options_replace_the_fifo_limit() {
    for (text, expected) in [
        ("", 10..=14),
        ("max_data_files_size=0", 10..=14),
        ("max_data_files_size=1GB", PAIRS..=PAIRS),
        ("enable_blob_files=true", PAIRS..=PAIRS),
        ("enable_blob_files=true; max_data_files_size=200k", 20..=29),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path(), &format!("{FIFO}; {text}"));
        fill(&store);
        assert!(expected.contains(&kept(&store)), "{text}: {}", kept(&store));
    }
}

#[test]
fn a_paused_fifo_family_keeps_all_until_it_is_compacted_or_resumed() {
    let dir = tempfile::tempdir().unwrap();
    let paused = || open(dir.path(), &format!("{FIFO}; disable_auto_compactions=true"));
    let store = paused();
    fill(&store);
    store.suggest_compaction(store.default_family(), None, None).unwrap();
    assert_eq!(kept(&store), PAIRS);
    store.compact(store.default_family(), None, None).unwrap();
    assert!((10..=14).contains(&kept(&store)));
    fill(&store);
    assert_eq!(kept(&store), PAIRS);
    drop(store);

    let store = paused();
    assert_eq!(kept(&store), PAIRS);
    store.set_options(store.default_family(), &[("disable_auto_compactions", "false")]).unwrap();
    assert!((10..=14).contains(&kept(&store)));
}

#[test]
fn pairs_age_in_a_pause_and_expire_after_it() {
    let dir = tempfile::tempdir().unwrap();
    let paused =
        || open(dir.path(), "compaction_style=kCompactionStyleFIFO; ttl=1; disable_auto_compactions=true");
    let store = paused();
    // This must not outlast the run.
    store
        .set_options(store.default_family(), &[("disable_auto_compactions", "false"), ("ttl", "5")])
        .unwrap();
    put(&store, &[0], b"");
    drop(store);
    std::thread::sleep(Duration::from_millis(5100));
    let store = paused();
    assert_eq!(kept(&store), 1);
    store.compact(store.default_family(), None, None).unwrap();
    assert_eq!(kept(&store), 0);
}

#[test]
fn a_file_overlaps_all_between_its_first_and_its_last_key() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir.path().join("store"), "");
    put(&store, b"m", b"");
    let table = |&(write, first, last): &(Write, &str, &str)| {
        let (mut file, path) = (TableFile::default(), dir.path().join(first));
        file.open(&path).unwrap();
        file.add(write, first.as_bytes(), last.as_bytes()).unwrap();
        if write == Write::Put {
            file.add(write, last.as_bytes(), b"").unwrap();
        }
        file.finish().unwrap();
        path
    };
    let check = |files: &[_]| {
        let files = Vec::from_iter(files.iter().map(table));
        store.ingest_in_gaps(&[(store.default_family(), &files, false)]).map_err(|status| status.code)
    };
    for file in [
        (Write::Put, "a", "m"),
        (Write::Put, "m", "z"),
        (Write::Put, "a", "z"),
        (Write::DeleteRange, "a", "n"),
    ] {
        assert_eq!(check(&[file]), Err(Code::InvalidArgument), "{file:?}");
    }
    assert_eq!(check(&[(Write::Put, "b", "c"), (Write::Put, "a", "b")]), Err(Code::InvalidArgument));
    assert_eq!(
        check(&[(Write::Put, "m0", "z"), (Write::DeleteRange, "c", "m"), (Write::Put, "a", "b")]),
        Ok(())
    );
}
