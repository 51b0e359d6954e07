//! The options that allow memory maps.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

use esker_rocksdb::*;

/// Whether a store with these options maps a table, and whether it maps its log.
fn maps_with(text: &str) -> [bool; 2] {
    // The log is mapped only on some file systems, and tmpfs is one of them.
    let dir = tempfile::tempdir_in("/dev/shm").unwrap();
    let options = Options::default().with_text(&format!("create_if_missing=true; {text}")).unwrap();
    let store = Store::open(dir.path(), &options, &[("default", &options)], Access::Write).unwrap().0;
    let family = store.default_family();
    let put = |key: &[u8]| store.write_one(&WriteOptions::default(), Write::Put, family, key, &[7; 1000]);
    put(b"in a table").unwrap();
    store.wait_for_compaction(true, None).unwrap();
    assert!(store.get(&ReadOptions::default(), family, b"in a table").unwrap().is_some());
    (0..500u32).for_each(|key| put(&key.to_be_bytes()).unwrap());

    let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
    let own = Vec::from_iter(maps.lines().filter(|map| map.contains(dir.path().to_str().unwrap())));
    [".sst", ".wal"].map(|kind| own.iter().any(|map| map.contains(kind)))
}

#[test]
fn each_kind_of_map_needs_its_option() {
    assert_eq!(maps_with(""), [false, false]);
    assert_eq!(maps_with("allow_mmap_reads=true"), [true, false]);
    assert_eq!(maps_with("allow_mmap_writes=true"), [false, true]);
}
