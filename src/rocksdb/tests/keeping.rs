//! The options that decide which pairs a store keeps.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

use esker_rocksdb::*;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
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
        ("max_table_files_size=-1", PAIRS..=PAIRS),
        ("max_data_files_size=0", 10..=14),
        ("max_data_files_size=1GB", PAIRS..=PAIRS),
        ("enable_blob_files=true", PAIRS..=PAIRS),
        ("enable_blob_files=true; max_data_files_size=200k", 20..=29),
        ("enable_blob_files=true; max_data_files_size=200k; blob_compression_type=kZSTD", PAIRS..=PAIRS),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path(), &format!("{FIFO}; {text}"));
        fill(&store);
        assert!(expected.contains(&kept(&store)), "{text}: {}", kept(&store));
    }
}

#[test]
fn a_fifo_family_without_a_bound_is_refused() {
    for text in
        ["enable_blob_files=true; ttl=0", "compression=kZSTD; compression_opts={max_dict_bytes=16384}; ttl=0"]
    {
        let dir = tempfile::tempdir().unwrap();
        let options =
            Options::default().with_text(&format!("create_if_missing=true; {FIFO}; {text}")).unwrap();
        let refused = Store::open(dir.path(), &options, &[("default", &options)], Access::Write).map(drop);
        assert!(refused.is_err_and(|status| status.to_string().contains("has no bound")), "{text}");
    }
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), &format!("{FIFO}; ttl=0"));
    assert!(store.set_options(store.default_family(), &[("enable_blob_files", "true")]).is_err());
    fill(&store);
    assert!((10..=14).contains(&kept(&store)));
}

#[test]
fn a_store_without_a_file_of_options_gets_no_defaults() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path(), FIFO));
    assert_eq!(Store::latest_options(dir.path()).unwrap().1.len(), 1);
    std::fs::remove_file(dir.path().join("OPTIONS")).unwrap();
    assert!(
        Store::latest_options(dir.path()).is_err_and(|status| status.to_string().starts_with("NotFound"))
    );
}

#[test]
fn enabling_and_then_disabling_manual_compactions_cancel_out() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), &format!("{FIFO}; disable_auto_compactions=true"));
    fill(&store);
    [false, true].into_iter().for_each(|yes| store.pause_manual_compaction(yes));
    store.compact(store.default_family(), None, None).unwrap();
    assert!(kept(&store) < PAIRS);
}

#[test]
fn fifo_keeps_what_rocksdb_compresses_into_its_limit() {
    // No value has repetitions, but all are equal.
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    let value = Vec::from_iter((0..10 << 10).map(|at| hasher.hash_one(at) as u8));
    for (text, expected) in [
        ("", 14..=20),
        ("block_size=64k", PAIRS..=PAIRS),
        ("compression_opts={max_dict_bytes=16384}; ttl=3600", PAIRS..=PAIRS),
        ("block_size=4M", PAIRS..=PAIRS),
        ("compression_per_level=kNoCompression; block_size=64k", 10..=14),
        ("compression_per_level=kNoCompression; block_size=64k; allow_compaction=true", PAIRS..=PAIRS),
        ("enable_blob_files=true; max_data_files_size=100k; blob_compression_type=kLZ4Compression", 14..=20),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path(), &format!("{FIFO}; compression=kZSTD; {text}"));
        (0..PAIRS).for_each(|key| put(&store, &[key], &value));
        assert!(expected.contains(&kept(&store)), "{text}: {}", kept(&store));
    }
}

#[test]
fn a_family_that_leaves_fifo_gets_the_usual_format_back() {
    let dir = tempfile::tempdir().unwrap();
    for (style, expected) in [(FIFO, ("block", 64 << 10)), ("", ("dict", 4 << 10))] {
        drop(open(dir.path(), &format!("compression=kZSTD; block_size=64k; {style}")));
        let options = esker::Db::open(dir.path()).unwrap().options().clone();
        assert_eq!((options.format.at(0).as_str(), options.block_bytes), expected);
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
    store.flush(store.default_family()).unwrap();
    drop(store);
    std::thread::sleep(Duration::from_millis(5100));
    let store = paused();
    assert_eq!(kept(&store), 1);
    store.compact(store.default_family(), None, None).unwrap();
    assert_eq!(kept(&store), 0);
}

#[test]
fn the_ttl_of_fifo_drops_only_whole_tables() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), "compaction_style=kCompactionStyleFIFO; ttl=5");
    put(&store, &[0], b"flushed");
    store.flush(store.default_family()).unwrap();
    put(&store, &[1], b"");
    put(&store, &[2], b"");
    std::thread::sleep(Duration::from_millis(5100));
    assert_eq!(kept(&store), 2);
}

#[test]
fn overwritten_values_push_out_pairs_only_if_they_fill_write_buffers() {
    for (text, expected) in
        [("write_buffer_size=10k", 10..=14), ("", PAIRS..=PAIRS), ("allow_compaction=true", PAIRS..=PAIRS)]
    {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path(), &format!("{FIFO}; {text}"));
        for key in 0..PAIRS {
            put(&store, &[key], b"");
            put(&store, b"hot", &[key; 10 << 10]);
            store.wait_for_compaction(true, None).unwrap();
        }
        assert!(expected.contains(&kept(&store)), "{text}: {}", kept(&store));
    }
}

#[test]
fn fifo_rewrites_no_table_if_that_can_make_no_room() {
    for (text, is_ascending) in [("", true), ("max_table_files_size=1M", false)] {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path(), &format!("{FIFO}; {text}"));
        for key in 0..10 {
            put(&store, &[if is_ascending { key } else { 0 }], &[key; 10 << 10]);
            store.wait_for_compaction(true, None).unwrap();
        }
        assert_eq!(store.live_files(None).unwrap().len(), 10, "{text}");
    }
}

#[test]
fn the_old_ttl_among_the_options_of_fifo_has_no_effect() {
    for text in ["compaction_options_fifo={ttl=60}", "compaction_options_fifo.ttl=60"] {
        let options = Options::default().with_text(&format!("ttl=0; {text}")).unwrap();
        assert_eq!(options.number("ttl"), Some(0), "{text}");
    }
}

#[test]
fn a_take_over_that_ends_before_its_opening_keeps_the_options() {
    let root = tempfile::tempdir().unwrap();
    let (dir, db) = (root.path().join("store"), esker::Db::in_memory().unwrap());
    esker_migrate::export(&db, esker_migrate::Engine::RocksDb, &dir).unwrap();
    let theirs = "[DBOptions]\nWAL_ttl_seconds=60\n[CFOptions \"default\"]\n\
                  compaction_style=kCompactionStyleFIFO\ndisable_auto_compactions=true\n";
    std::fs::write(dir.join("OPTIONS-000099"), theirs).unwrap();
    esker_migrate::take_over(&dir, &Default::default(), esker::Db::builder()).unwrap();
    let (store, families) = Store::latest_options(&dir).unwrap();
    assert_eq!(store.number("WAL_ttl_seconds"), Some(60));
    assert!(families[0].1.flag("disable_auto_compactions"));

    drop(open(&dir, ""));
    assert!(!Store::latest_options(&dir).unwrap().1[0].1.flag("disable_auto_compactions"));
}

#[test]
fn a_filter_can_be_given_by_its_name() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), "compaction_filter={id=RemoveEmptyValueCompactionFilter;}");
    fill(&store);
    put(&store, &[0], b"");
    store.compact(store.default_family(), None, None).unwrap();
    assert_eq!(kept(&store), PAIRS - 1);
}

#[test]
fn the_size_limit_of_the_log_leaves_at_least_that_size() {
    let dir = tempfile::tempdir().unwrap();
    let limited = || open(dir.path(), "WAL_size_limit_MB=8; write_buffer_size=1M");
    let first_update_after = |megabytes| {
        let store = limited();
        (0..megabytes * 100).for_each(|_| put(&store, b"key", &[0; 10 << 10]));
        store.flush(store.default_family()).unwrap();
        drop(store);
        // Each opening notes a mark, and trims the log before it closes.
        drop(limited());
        limited().updates_since(0).unwrap().current().unwrap().0
    };
    assert!(first_update_after(20) <= 1200);
    assert!(first_update_after(1) <= 1300);
    assert!((2000..=4300).contains(&first_update_after(30)));
}

#[test]
fn a_damaged_backup_does_not_count_and_a_restored_one_has_its_options() {
    let root = tempfile::tempdir().unwrap();
    let [dir, folder, copy] = ["store", "backups", "copy"].map(|name| root.path().join(name));
    // Of these two backups of RocksDB, the newer is damaged.
    std::fs::create_dir_all(folder.join("meta")).unwrap();
    std::fs::write(folder.join("meta/1"), "1\n1\n0\n").unwrap();
    std::fs::write(folder.join("meta/2"), "").unwrap();
    let backups = Backups::open(&folder).unwrap();
    backups.add(&open(&dir, FIFO), false).unwrap();
    backups.purge(2).unwrap();
    assert_eq!(Vec::from_iter(backups.list().iter().map(|info| info.id)), [1, 3]);
    backups.restore(None, &copy, &copy).unwrap();
    let (_, families) = Store::latest_options(&copy).unwrap();
    assert_eq!(families[0].1.number("max_table_files_size"), Some(100 << 10));
    backups.purge(1).unwrap();
    assert_eq!(backups.list().len(), 1);
}

#[test]
fn a_newer_damaged_backup_stops_no_purge() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("meta")).unwrap();
    for (name, bytes) in
        [("meta/1", &b"1\n1\n0\n"[..]), ("meta/2", b"2\n2\n0\n"), ("meta/3", b"3\n3\n1\nshared/\xff.sst\n")]
    {
        std::fs::write(dir.path().join(name), bytes).unwrap();
    }
    let backups = Backups::open(dir.path()).unwrap();
    backups.purge(1).unwrap();
    assert_eq!(Vec::from_iter(backups.list().iter().map(|info| info.id)), [2]);
}

#[test]
fn a_backup_of_rocksdb_that_lacks_a_file_pushes_out_no_whole_one() {
    for line in ["shared/missing.sst crc32 0", "shared/cut.sst crc32 0 size 9"] {
        let dir = tempfile::tempdir().unwrap();
        ["meta", "shared"].iter().for_each(|name| std::fs::create_dir(dir.path().join(name)).unwrap());
        for (name, text) in [
            ("shared/cut.sst", ""),
            ("shared/whole.sst", "abc"),
            ("meta/1", "1\n1\n1\nshared/whole.sst size 3\n"),
            ("meta/2", &format!("2\n2\n1\n{line}\n")),
        ] {
            std::fs::write(dir.path().join(name), text).unwrap();
        }
        let backups = Backups::open(dir.path()).unwrap();
        backups.purge(1).unwrap();
        assert_eq!(Vec::from_iter(backups.list().iter().map(|info| info.id)), [1], "{line}");
    }
}

#[test]
fn a_backup_of_esker_that_lacks_a_file_pushes_out_no_whole_one() {
    for is_cut in [false, true] {
        let root = tempfile::tempdir().unwrap();
        let store = open(&root.path().join("store"), "");
        let backups = Backups::open(&root.path().join("backups")).unwrap();
        backups.add(&store, true).unwrap();
        put(&store, b"key", b"");
        backups.add(&store, true).unwrap();
        let files = root.path().join("backups/esker-after-0/files").read_dir().unwrap();
        let table = files.flatten().find(|file| file.file_name().to_string_lossy().contains(".sst")).unwrap();
        std::fs::remove_file(table.path()).unwrap();
        if is_cut {
            std::fs::write(table.path(), "").unwrap();
        }
        backups.purge(1).unwrap();
        assert_eq!(Vec::from_iter(backups.list().iter().map(|info| info.id)), [1]);
        backups.verify(1).unwrap();
    }
}

#[test]
fn a_backup_of_the_engine_has_the_options() {
    let root = tempfile::tempdir().unwrap();
    let [store, backups, restored] = ["store", "backups", "restored"].map(|name| root.path().join(name));
    drop(open(&store, FIFO));
    esker::Db::open(&store).unwrap().backup(&backups).unwrap();
    esker::tools::Backups::open(&backups).unwrap().restore(None, &restored).unwrap();
    let (_, families) = Store::latest_options(&restored).unwrap();
    assert_eq!(families[0].1.number("max_table_files_size"), Some(100 << 10));
}

#[test]
fn the_default_ttl_deletes_nothing_that_was_kept_without_it() {
    // Its tables are from long ago.
    let env = esker::testing::SimEnv::new();
    let db = esker::Db::builder().env(std::sync::Arc::new(env.clone())).open("old").unwrap();
    db.put([0], "v").and_then(|()| db.flush()).and_then(|()| db.close()).unwrap();
    let dir = tempfile::tempdir().unwrap();
    for name in esker::env::Env::read_dir(&env, "old".as_ref()).unwrap() {
        if let Ok(bytes) = env.read_file(Path::new("old").join(&name)) {
            std::fs::write(dir.path().join(name), bytes).unwrap();
        }
    }
    let options = Options::default().with_text(FIFO).unwrap();
    let refused = Store::open(dir.path(), &options, &[("default", &options)], Access::Write).map(drop);
    assert!(refused.is_err_and(|status| status.to_string().contains("Set `ttl` to 0")));
    assert_eq!(kept(&open(dir.path(), &format!("{FIFO}; ttl=0"))), 1);
    assert!(Store::open(dir.path(), &options, &[("default", &options)], Access::Write).is_err());
    assert_eq!(kept(&open(dir.path(), &format!("{FIFO}; ttl=2592000"))), 0);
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

#[test]
fn the_tables_of_a_family_are_gone_when_its_drop_returns() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), "");
    let tables = || {
        let files = dir.path().read_dir().unwrap().map(|file| file.unwrap().path());
        files.filter(|file| file.extension().is_some_and(|kind| kind == "sst")).count()
    };
    for _ in 0..20 {
        let family = store.create_family("brief", &Options::default(), 0).unwrap();
        store.put(&WriteOptions::default(), &family, b"key", &[0; 1 << 20]).unwrap();
        store.flush(&family).unwrap();
        assert!(tables() > 0);
        store.drop_family(&family).unwrap();
        assert_eq!(tables(), 0);
    }
}

#[test]
fn a_repair_that_has_lost_pairs_fails_unless_that_is_accepted() {
    for (text, expected) in [("", Err(Code::Corruption)), ("esker_accept_loss=true", Ok(()))] {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path(), "");
        fill(&store);
        store.flush(store.default_family()).unwrap();
        drop(store);
        let options = Options::default().with_text(text).unwrap();
        Store::repair(dir.path(), &options).unwrap();
        let mut paths = dir.path().read_dir().unwrap().map(|entry| entry.unwrap().path());
        let table = paths.find(|path| path.extension().is_some_and(|ending| ending == "sst")).unwrap();
        std::fs::remove_file(table).unwrap();
        assert_eq!(Store::repair(dir.path(), &options).map_err(|status| status.code), expected);
        drop(open(dir.path(), ""));
    }
}

#[test]
fn a_follower_is_told_of_a_batch_that_passed_the_log_by() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), "write_buffer_size=1M");
    put(&store, b"before", b"v");
    let mut updates = store.updates_since(0).unwrap();
    let (mut batch, value) = (Batch::with_capacity(0), vec![0; 32 << 20]);
    for key in [b"a", b"b"] {
        batch.add(Write::Put, store.default_family().id(), key, &value);
    }
    store.write(&WriteOptions::default(), &batch).unwrap();
    put(&store, b"after", b"v");
    updates.advance();
    assert!(updates.current().is_none());
    assert_eq!(updates.status().map_err(|status| status.code), Err(Code::NotFound));
}
