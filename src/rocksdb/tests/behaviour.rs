//! What the seeded comparison with RocksDB cannot show: threads, time, refusals, and directories of the other
//! engine.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

use esker_migrate::{Engine, Export, Source};
use esker_rocksdb::Write::{Delete, Merge, Put};
use esker_rocksdb::*;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

fn options(text: &str) -> Options {
    Options::default()
        .with_text("create_if_missing=true; write_buffer_size=1M")
        .unwrap()
        .with_text(text)
        .unwrap()
}

fn try_open(dir: &Path, text: &str) -> Result<Arc<Store>> {
    let options = options(text);
    Ok(Arc::new(Store::open(dir, &options, &[("default", &options)], Access::Write)?.0))
}

fn open(dir: &Path, text: &str) -> Arc<Store> {
    try_open(dir, text).unwrap()
}

fn write(store: &Store, write: Write, key: &str, value: &str) {
    store
        .write_one(&WriteOptions::default(), write, store.default_family(), key.as_bytes(), value.as_bytes())
        .unwrap();
}

/// All pairs, as `key=value` with spaces between them.
fn pairs(store: &Store) -> String {
    let (mut iter, mut all) = (store.iter(&ReadOptions::default(), store.default_family()), Vec::new());
    iter.seek(None, true);
    while iter.valid() {
        all.push(format!("{}={}", iter.key().escape_ascii(), iter.value().escape_ascii()));
        iter.step(true);
    }
    iter.status().unwrap();
    all.join(" ")
}

fn names(dir: &Path) -> Vec<std::ffi::OsString> {
    let mut names = Vec::from_iter(std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name()));
    names.sort();
    names
}

fn code<T>(result: Result<T>) -> Option<Code> {
    result.err().map(|status| status.code)
}

#[test]
fn a_store_goes_to_rocksdb_with_its_operands_and_comes_back_only_with_leave() {
    let root = tempfile::tempdir().unwrap();
    let (first, dir) = (root.path().join("first"), root.path().join("second"));
    let store = open(&first, "merge_operator=stringappend");
    [
        (Put, "a", "1"),
        (Merge, "a", "2"),
        (Merge, "a", "3"),
        (Merge, "b", ""),
        (Put, "c", "4"),
        (Put, "d", "5"),
        (Delete, "d", ""),
    ]
    .into_iter()
    .for_each(|(kind, key, value)| write(&store, kind, key, value));
    let (reader, mut export) = (esker::Db::open_reader(&first).unwrap(), Export::new(Engine::RocksDb));
    export.keep_operands(&reader).and_then(|()| export.add(&reader, &["default"])).unwrap();
    export.write(&dir, &mut |_, _| ()).unwrap();

    let before = names(&dir);
    assert!(try_open(&dir, "").unwrap_err().message.contains("ESKER_TAKE_OVER=1"));
    assert_eq!(code(Store::destroy(&dir, &options(""))), Some(Code::NotSupported));
    assert_eq!(code(Store::repair(&dir, &options(""))), Some(Code::NotSupported));
    assert_eq!(
        code(try_open(&dir, "esker_take_over=true; error_if_exists=true")),
        Some(Code::InvalidArgument)
    );
    assert_eq!(Store::list_families(&dir, &options("")).unwrap(), ["default"]);
    let appends = options("merge_operator=stringappend");
    assert_eq!(
        pairs(&Store::open(&dir, &appends, &[("default", &appends)], Access::Read).unwrap().0),
        "a=1,2,3 b= c=4"
    );
    assert_eq!(names(&dir), before);
    assert!(try_open(&dir, "esker_take_over=true").unwrap_err().message.contains("merge operands"));
    assert!(Source::recognizes(&dir));

    let taken = open(&dir, "esker_take_over=yes; merge_operator={id=stringappend;delimiter=+}");
    assert_eq!((pairs(&taken), taken.seqno()), ("a=1+2+3 b= c=4".to_owned(), store.seqno()));
    assert!(Source::recognizes(dir.join("before-esker")));
}

#[test]
fn options_are_checked_and_not_remembered() {
    let dir = tempfile::tempdir().unwrap();
    for refused in ["comparator=rocksdb.ReverseBytewiseComparator", "allow_2pc=true"] {
        let status = try_open(dir.path(), refused).unwrap_err();
        assert!(status.code == Code::NotSupported && status.message.contains(refused), "{status}");
    }
    for wrong in [
        "no_such=1",
        "write_buffer_size=big",
        "compression=kFast",
        "create_if_missing",
        "a={b=1",
        "merge_operator=mine",
    ] {
        assert_eq!(code(Options::default().with_text(wrong)), Some(Code::InvalidArgument), "{wrong}");
    }
    assert!(names(dir.path()).is_empty());
    let nested = options(
        " block_based_table_factory = { block_cache=2M; block_size=4k; };;compaction_options_fifo.max_table_files_size=1K",
    );
    assert_eq!(
        (nested.block_cache.as_ref().unwrap().bytes(), nested.number("max_table_files_size")),
        (2 << 20, Some(1024))
    );

    // A limit that an earlier run has set must not delete what a later one writes.
    let store = open(dir.path(), "");
    let fifo = [("compaction_style", "kCompactionStyleFIFO"), ("max_table_files_size", "1")];
    store.set_options(store.default_family(), &fifo).unwrap();
    for key in ["older", "old"] {
        write(&store, Put, key, "");
        store.wait_for_compaction(true, None).unwrap();
    }
    assert_eq!(pairs(&store), "old=");
    drop(store);
    assert_eq!(Store::latest_options(dir.path()).unwrap().1[0].1.number("compaction_style"), Some(2));
    let store = open(dir.path(), "");
    write(&store, Put, "new", "");
    store.wait_for_compaction(true, None).unwrap();
    assert_eq!(pairs(&store), "new= old=");
}

#[test]
fn transactions_of_many_threads_lose_no_update() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), "");
    let patient = LockOptions { transaction_lock_timeout: None, ..LockOptions::default() };
    let (locking, family) = (Arc::new(LockingStore::new(store.clone(), patient)), store.default_family());
    let add = |mut txn: Transaction, keys: [String; 2]| {
        for key in keys.iter().map(String::as_bytes) {
            let old = txn.get_for_update(&ReadOptions::default(), family, key, false)?;
            let old: u32 = old.map_or(0, |old| str::from_utf8(&old).unwrap().parse().unwrap());
            txn.write(Put, family, key, (old + 1).to_string().as_bytes())?;
        }
        txn.commit()
    };
    std::thread::scope(|scope| {
        for thread in 0..8 {
            let (store, locking, add) = (&store, &locking, &add);
            let options = TransactionOptions {
                set_snapshot: thread & 2 == 0,
                deadlock_detect: true,
                ..Default::default()
            };
            // Both orders of keys occur, and shared locks become exclusive, so there are deadlocks.
            let keys = move |kind| [thread & 1, !thread & 1].map(|key| format!("{kind}{key}"));
            let attempt = move || match thread & 4 {
                0 => {
                    add(Transaction::optimistic(store, WriteOptions::default(), options), keys("optimistic"))
                }
                _ => add(Transaction::locking(locking, WriteOptions::default(), options), keys("locking")),
            };
            scope.spawn(move || {
                for _ in 0..100 {
                    while let Err(status) = attempt() {
                        assert_eq!(status.code, Code::Busy, "{status}");
                        std::thread::yield_now();
                    }
                }
            });
        }
    });
    assert_eq!(pairs(&store), "locking0=400 locking1=400 optimistic0=400 optimistic1=400");
}

#[test]
fn a_conflict_is_found_after_a_compaction_and_in_a_batch_above_the_budget() {
    let dir = tempfile::tempdir().unwrap();
    let (store, value) = (open(dir.path(), "no_block_cache=true"), vec![7; 1 << 20]);
    let family = store.default_family();
    write(&store, Put, "\x03", "");
    for has_conflict in [true, false] {
        let mut txn = Transaction::optimistic(&store, WriteOptions::default(), TransactionOptions::default());
        (0..6).for_each(|key| txn.write(Put, family, &[key], &value).unwrap());
        let other = if has_conflict { "\x03" } else { "other" };
        write(&store, Delete, other, "");
        store.compact(family, None, None).unwrap();
        assert_eq!(code(txn.commit()), has_conflict.then_some(Code::Busy));
        assert_eq!(store.get(&ReadOptions::default(), family, &[5]).unwrap().is_none(), has_conflict);
    }
}

#[test]
fn locks_expire_and_have_a_limit() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), "");
    let limits = LockOptions { default_lock_timeout: None, max_num_locks: Some(1), ..LockOptions::default() };
    let (locking, family) = (Arc::new(LockingStore::new(store.clone(), limits)), store.default_family());
    let brief = TransactionOptions { expiration: Some(Duration::from_millis(20)), ..Default::default() };
    let mut txn = Transaction::locking(&locking, WriteOptions::default(), brief);
    txn.write(Put, family, b"a", b"late").unwrap();
    assert_eq!(code(txn.write(Put, family, b"b", b"")), Some(Code::Aborted));
    locking.write_one(&WriteOptions::default(), Put, family, b"a", b"waited").unwrap();
    assert_eq!((code(txn.commit()), pairs(&store)), (Some(Code::Expired), "a=waited".to_owned()));
}

#[test]
fn only_a_compaction_removes_what_has_outlived_its_time() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), "");
    // The stamps are of 2020 and of 2088.
    for (key, value) in [(b"new", &b"n\0\0\0\xe0"[..]), (b"old", b"o\0\0\0\x60"), (b"raw", b"r")] {
        store.put(&WriteOptions::default(), store.default_family(), key, value).unwrap();
    }
    drop(store);
    let (store, _) =
        Store::open(dir.path(), &options(""), &[("default", &options(""))], Access::WriteWithTtl(&[3600]))
            .unwrap();
    let get = |key: &[u8]| store.get(&ReadOptions::default(), store.default_family(), key);
    assert_eq!(get(b"old").unwrap().unwrap(), "o");
    store.compact(store.default_family(), None, None).unwrap();
    assert_eq!(
        (get(b"old"), get(b"new"), code(get(b"raw"))),
        (Ok(None), Ok(Some("n".into())), Some(Code::Corruption))
    );
}

#[test]
fn the_log_is_kept_only_if_the_options_ask_for_it() {
    let dir = tempfile::tempdir().unwrap();
    let first_update = |text| {
        let store = open(dir.path(), text);
        write(&store, Put, "flushed", "");
        store.flush(store.default_family()).unwrap();
        write(&store, Put, "logged", "");
        store.updates_since(0).unwrap().current().unwrap().0
    };
    assert_eq!([first_update("WAL_ttl_seconds=3600"), first_update("WAL_size_limit_MB=100")], [1, 1]);
    // These marks say that the first two writes are of 1970.
    std::fs::write(dir.path().join("LOG-TIMES"), "1 3\n").unwrap();
    drop(open(dir.path(), "WAL_ttl_seconds=3600"));
    assert_eq!(first_update("WAL_ttl_seconds=3600"), 3);
    assert!(first_update("") > 6);
}

#[test]
fn a_restore_replaces_a_store_and_a_damaged_backup_does_not() {
    let root = tempfile::tempdir().unwrap();
    let (dir, backups) =
        (root.path().join("store"), Backups::open(&root.path().join("store/backups")).unwrap());
    let store = open(&dir, "");
    for key in ["a", "b", "c"] {
        write(&store, Put, key, "");
        backups.add(&store, key == "b").unwrap();
    }
    assert_eq!(code(backups.restore(None, &dir, &dir)), Some(Code::Io));
    drop(store);
    backups.purge(2).unwrap();
    assert_eq!(Vec::from_iter(backups.list().iter().map(|info| info.id)), [2, 3]);
    assert_eq!(code(backups.restore(Some(1), &dir, &dir)), Some(Code::NotFound));
    backups.restore(Some(2), &dir, &dir).unwrap();
    assert_eq!(pairs(&open(&dir, "")), "a= b=");

    let mut folders = vec![dir.join("backups/esker-after-0")];
    while let Some(folder) = folders.pop() {
        for path in names(&folder).iter().map(|name| folder.join(name)) {
            if path.is_dir() {
                folders.push(path)
            } else {
                std::fs::write(path, "damage").unwrap_or_default()
            }
        }
    }
    assert!(backups.verify(3).is_err() && backups.restore(None, &dir, &dir).is_err());
    assert_eq!(pairs(&open(&dir, "")), "a= b=");
    Store::destroy(&dir, &options("")).unwrap();
    assert_eq!(names(&dir), ["backups"]);
}

#[test]
fn a_batch_with_any_byte_changed_is_written_whole_or_not_at_all() {
    let mut in_memory = options("merge_operator=max");
    in_memory.env = Some(MemoryEnv::default());
    let (store, _) =
        Store::open(Path::new("nowhere"), &in_memory, &[("default", &in_memory)], Access::Write).unwrap();
    let mut batch = Batch::default();
    [Put, Merge, Delete, Write::SingleDelete]
        .into_iter()
        .for_each(|kind| batch.add(kind, 0, b"key", b"value"));
    let (whole, mut refused) = (batch.data(), 0);
    let changed =
        (0..whole.len() * 256).map(|n| [&whole[..n / 256], &[n as u8], &whole[n / 256 + 1..]].concat());
    for bytes in changed.chain((0..whole.len()).map(|len| whole[..len].to_vec())) {
        let (before, written) =
            (store.seqno(), store.write(&WriteOptions::default(), &Batch::from_data(&bytes)));
        assert_eq!(store.seqno() - before, if written.is_ok() { 4 } else { 0 }, "{bytes:?}");
        refused += usize::from(written.is_err());
    }
    assert!(refused > 3000 && !Path::new("nowhere").exists(), "{refused}");
}

#[test]
fn stores_with_one_cache_share_their_memory() {
    let (root, shared) = (tempfile::tempdir().unwrap(), options("block_cache=6M"));
    let open = |n: u32| {
        Store::open(&root.path().join(n.to_string()), &shared, &[("default", &shared)], Access::Write)
            .unwrap()
            .0
    };
    let stores = Vec::from_iter((0..12).map(open));
    for (n, store) in (0..240).flat_map(|n| stores.iter().map(move |store| (n, store))) {
        write(store, Put, &n.to_string(), &"v".repeat(4000));
    }
    // Alone, none would have flushed yet.
    stores.iter().for_each(|store| store.wait_for_compaction(false, None).unwrap());
    assert!(shared.block_cache.unwrap().memtable_bytes() < 6 << 20);
    assert!(stores.iter().all(|store| pairs(store).len() > 240 * 4000));
}

#[test]
fn a_take_over_keeps_the_ids_of_families_and_leaves_no_old_log_to_replay() {
    let (root, db) = (tempfile::tempdir().unwrap(), esker::Db::in_memory().unwrap());
    let (dir, logs) = (root.path().join("store"), root.path().join("logs"));
    ["dropped", "z", "a"].iter().for_each(|name| drop(db.create_keyspace(name, Default::default()).unwrap()));
    db.drop_keyspace("dropped").unwrap();
    esker_migrate::export(&db, Engine::RocksDb, &dir).unwrap();
    std::fs::create_dir(&logs).and_then(|()| std::fs::write(logs.join("000009.log"), "")).unwrap();
    std::fs::write(dir.join("raft.wal"), "the program's own").unwrap();
    assert_eq!(code(Store::destroy(&dir, &options(""))), Some(Code::NotSupported));

    let all = options(&format!("esker_take_over=true; wal_dir={}", logs.display()));
    let (store, families) =
        Store::open(&dir, &all, &[("a", &all), ("default", &all), ("z", &all)], Access::Write).unwrap();
    assert_eq!(Vec::from_iter(families.iter().map(|family| family.id())), [3, 0, 2]);
    assert!(names(&logs).is_empty() && dir.join("before-esker/000009.log").exists());
    store.close();
    Store::destroy(&dir, &options("")).unwrap();
    assert_eq!(names(&dir), ["before-esker", "raft.wal"]);
}

#[test]
fn writes_without_a_log_survive_a_program_that_only_stops_background_work() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), "");
    let unlogged = WriteOptions { disable_wal: true, ..WriteOptions::default() };
    store.put(&unlogged, store.default_family(), b"key", b"value").unwrap();
    let on_disk = || esker::Db::open_reader(dir.path()).unwrap().contains_key("key").unwrap();
    assert!(!on_disk());
    store.stop_background_work(false).unwrap();
    assert!(on_disk());
}

#[test]
fn a_scan_shows_the_keys_that_were_ingested_with_a_range_delete_over_them() {
    let root = tempfile::tempdir().unwrap();
    let (store, path) = (open(&root.path().join("store"), ""), root.path().join("table"));
    (10..60).for_each(|n| write(&store, Put, &n.to_string(), "old"));
    // It makes the compaction keep the old entries in the table of the new ones.
    let _snapshot = store.snapshot();
    let mut file = TableFile::new(&options(""));
    file.open(&path)
        .and_then(|()| file.add(Put, b"50", b"new"))
        .and_then(|()| file.add(Write::DeleteRange, b"0", b"9"))
        .unwrap();
    file.finish().and_then(|()| store.ingest(store.default_family(), &[path], true)).unwrap();
    store.compact(store.default_family(), None, None).unwrap();
    assert_eq!(pairs(&store), "50=new");
}

/// A log of RocksDB with one write. The checksum covers the kind of the record and the batch.
fn log_with(write: Write, seqno: u64, key: &str) -> Vec<u8> {
    let mut batch = Batch::default();
    batch.add(write, 0, key.as_bytes(), b"");
    let checked = [&[1][..], &seqno.to_le_bytes(), &batch.data()[8..]].concat();
    let sum = esker_table::codec::checksum::crc32c(&checked).rotate_right(15).wrapping_add(0xa282_ead8);
    [&sum.to_le_bytes()[..], &(batch.data().len() as u16).to_le_bytes(), &checked].concat()
}

/// Makes a store of RocksDB with the key `a` at the sequence number 1, and with its family of statistics.
fn store_of_rocksdb(dir: &Path) {
    let db = esker::Db::in_memory().unwrap();
    db.put("a", "").unwrap();
    db.create_keyspace("___rocksdb_stats_history___", Default::default()).unwrap();
    esker_migrate::export(&db, Engine::RocksDb, dir).unwrap();
}

#[test]
fn a_follower_gets_the_updates_from_before_a_take_over_or_an_error() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("store");
    store_of_rocksdb(&dir);
    std::fs::create_dir(dir.join("archive")).unwrap();
    std::fs::write(dir.join("archive/000008.log"), log_with(Put, 1, "a")).unwrap();
    std::fs::write(dir.join("000009.log"), log_with(Put, 2, "b")).unwrap();
    write(&open(&dir, "esker_take_over=true; WAL_ttl_seconds=3600"), Put, "c", "");

    let store = open(&dir, "WAL_ttl_seconds=3600");
    let keys_since = |seqno| -> Result<String> {
        let (mut updates, mut keys) = (store.updates_since(seqno)?, String::new());
        while let Some((_, batch)) = updates.current() {
            batch.each(|op| {
                keys += str::from_utf8(op.key).unwrap();
                Ok(())
            })?;
            updates.advance();
        }
        updates.status().map(|()| keys)
    };
    assert_eq!([0, 1, 2, 3].map(|seqno| keys_since(seqno).unwrap()), ["abc", "abc", "bc", "c"]);
    std::fs::remove_dir_all(dir.join("before-esker")).unwrap();
    assert_eq!((code(keys_since(2)), keys_since(3)), (Some(Code::NotFound), Ok("c".to_owned())));
}

#[test]
fn a_follower_with_all_writes_of_rocksdb_does_not_need_the_old_store() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("store");
    store_of_rocksdb(&dir);
    // A family with operands is rewritten if the take-over has no operator for it. That takes a sequence
    // number.
    std::fs::write(dir.join("OPTIONS-000020"), "[CFOptions \"default\"]\nmerge_operator=PutOperator\n")
        .unwrap();
    std::fs::write(dir.join("000009.log"), log_with(Merge, 2, "b")).unwrap();
    write(&open(&dir, "esker_take_over=true; WAL_ttl_seconds=3600"), Put, "c", "");
    std::fs::remove_dir_all(dir.join("before-esker")).unwrap();

    let store = open(&dir, "WAL_ttl_seconds=3600");
    assert!(store.seqno() > 3);
    assert_eq!(store.updates_since(3).unwrap().current().unwrap().0, store.seqno());
    assert_eq!(code(store.updates_since(2)), Some(Code::NotFound));
}

#[test]
fn a_hole_in_a_log_of_rocksdb_has_a_way_out() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("store");
    store_of_rocksdb(&dir);
    std::fs::write(
        dir.join("000009.log"),
        [log_with(Put, 2, "b"), vec![0; 23], log_with(Put, 4, "d")].concat(),
    )
    .unwrap();
    assert!(try_open(&dir, "esker_take_over=true").unwrap_err().message.contains("ESKER_ACCEPT_LOSS=1"));
    assert_eq!(pairs(&open(&dir, "esker_take_over=true; esker_accept_loss=true")), "a= b=");
    assert!(std::fs::read_to_string(dir.join("LOG")).unwrap().contains("are dropped"));
}

#[test]
fn an_export_that_its_program_could_not_read_is_refused() {
    let root = tempfile::tempdir().unwrap();
    let export = |text| {
        drop(open(&root.path().join("store"), text));
        let db = esker::Db::open_reader(root.path().join("store")).unwrap();
        esker_migrate::export(&db, Engine::RocksDb, root.path().join("new"))
    };
    for option in ["table_factory=CuckooTable", "plain_table_factory={user_key_len=16}"] {
        assert!(export(option).unwrap_err().to_string().contains(option));
    }
    export("table_factory=PlainTable; block_based_table_factory={block_size=8k}").unwrap();
}

#[test]
fn an_export_that_fifo_compaction_would_cut_is_refused() {
    let root = tempfile::tempdir().unwrap();
    let export = |limit| {
        let store = open(
            &root.path().join("store"),
            &format!("compaction_style=kCompactionStyleFIFO; max_table_files_size={limit}"),
        );
        write(&store, Put, "key", &"v".repeat(100_000));
        let db = esker::Db::open_reader(root.path().join("store")).unwrap();
        esker_migrate::export(&db, Engine::RocksDb, root.path().join("new"))
    };
    assert!(export("90k").unwrap_err().to_string().contains("`max_table_files_size` from 92160"));
    let refusal = export("1G; max_data_files_size=90kB").unwrap_err().to_string();
    assert!(refusal.contains("`max_data_files_size` from 92160"), "{refusal}");
    export("110000").unwrap();
}

#[test]
fn a_table_file_has_no_codec_that_its_program_has_not_chosen() {
    let dir = tempfile::tempdir().unwrap();
    let is_compressed = |text| {
        let mut file = TableFile::new(&options(text));
        file.open(&dir.path().join("table")).unwrap();
        file.add(Put, b"key", &[0; 9000]).unwrap();
        file.finish().unwrap();
        file.bytes() < 9000
    };
    assert_eq!(
        ["", "compression=kSnappyCompression", "compression=kLZ4Compression"].map(is_compressed),
        [false, false, true]
    );
}

#[test]
fn the_log_names_exactly_the_options_that_are_set() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path(), "format_version=4"));
    let log = std::fs::read_to_string(dir.path().join("LOG")).unwrap();
    let named =
        std::collections::BTreeSet::from_iter(log.lines().filter_map(|line| line.strip_prefix("    ")));
    assert_eq!(Vec::from_iter(named), ["create_if_missing=true", "format_version=4", "write_buffer_size=1M"]);
}

#[test]
#[cfg(target_os = "linux")]
fn a_store_whose_directory_is_removed_stops_taking_writes() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), "");
    write(&store, Put, "key", "");
    drop(dir);
    // The store looks several times a second. All these writes fit into its memtable.
    assert!((0..1000).any(|_| {
        std::thread::sleep(Duration::from_millis(100));
        store.put(&WriteOptions::default(), store.default_family(), b"key", b"").is_err()
    }));
}

#[test]
fn a_refused_opening_lists_all_that_is_in_the_way() {
    let dir = tempfile::tempdir().unwrap();
    store_of_rocksdb(dir.path());
    let (store, family) =
        (options("allow_2pc=true"), options("comparator=reverse; disallow_memtable_writes=1"));
    let families = [("default", &family), ("one", &family), ("two", &store)];
    let said = Store::open(dir.path(), &store, &families, Access::Write).unwrap_err().to_string();
    for part in [
        "allow_2pc",
        "comparator=reverse",
        "disallow_memtable_writes",
        "not found: one, two",
        "ESKER_TAKE_OVER",
    ] {
        assert_eq!(said.matches(part).count(), 1, "{part}: {said}");
    }
}

fn number(store: &Store, family: &Family, property: &str) -> u64 {
    store.property(family, &format!("rocksdb.{property}")).unwrap().parse().unwrap()
}

#[test]
fn a_large_cache_leaves_memtables_and_the_log_within_their_limits() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(
        dir.path(),
        "block_cache=2G; write_buffer_size=64M; db_write_buffer_size=8M; max_total_wal_size=8M",
    );
    // Its memtable never fills, so only the limit of the log flushes it.
    let idle = store.create_family("idle", &options(""), 0).unwrap();
    store.put(&WriteOptions::default(), &idle, b"key", b"value").unwrap();
    for key in 0..30_000 {
        write(&store, Put, &key.to_string(), &"v".repeat(1000));
        if key % 1000 == 0 {
            assert!(number(&store, store.default_family(), "cur-size-all-mem-tables") < 12 << 20);
        }
    }
    store.wait_for_compaction(false, None).unwrap();
    assert_eq!(number(&store, &idle, "num-entries-active-mem-table"), 0);
}

#[cfg(target_os = "linux")]
#[test]
fn many_stores_share_their_threads() {
    const STORES: usize = 100;
    let (dir, threads) =
        (tempfile::tempdir().unwrap(), || std::fs::read_dir("/proc/self/task").unwrap().count());
    let before = threads();
    let stores = Vec::from_iter((0..STORES).map(|number| open(&dir.path().join(number.to_string()), "")));
    // Other tests start threads too.
    assert!(threads() < before + STORES);
    for store in &stores {
        write(store, Put, "key", "value");
        store.flush(store.default_family()).unwrap();
        assert_eq!(pairs(store), "key=value");
    }
}

#[test]
fn an_iterator_of_the_log_goes_on_with_later_writes_and_families() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), "WAL_ttl_seconds=3600");
    let mut updates = store.updates_since(0).unwrap();
    assert!(updates.current().is_none());
    let later = store.create_family("later", &options(""), 0).unwrap();
    store.put(&WriteOptions::default(), &later, b"key", b"value").unwrap();
    updates.advance();
    let mut expected = Batch::default();
    expected.add(Put, later.id(), b"key", b"value");
    assert_eq!(updates.current().unwrap().1.data()[8..], expected.data()[8..]);
}

#[test]
fn properties_are_those_of_their_family() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), "");
    let (used, empty) = (store.default_family(), store.create_family("empty", &options(""), 0).unwrap());
    write(&store, Put, "a", "1");
    store.flush(used).unwrap();
    write(&store, Delete, "b", "");
    assert_eq!(pairs(&store), "a=1");
    let of_both = |property| [number(&store, used, property), number(&store, &empty, property)];
    assert_eq!(of_both("estimate-table-readers-mem").map(|bytes| bytes > 0), [true, false]);
    assert_eq!(
        [of_both("num-deletes-active-mem-table"), of_both("current-super-version-number")],
        [[1, 0], [2, 1]]
    );
    assert_eq!(number(&store, used, "oldest-snapshot-time"), 0);
    let _snapshot = store.snapshot();
    assert!(number(&store, used, "oldest-snapshot-time") > 0);
    assert!(dir.path().join(format!("{:06}.wal", number(&store, used, "min-log-number-to-keep"))).exists());
}

#[test]
fn writes_fail_while_the_tables_exceed_their_space() {
    let (dir, space, mut limited) = (tempfile::tempdir().unwrap(), Quota::new(0), options(""));
    limited.sst_file_manager = Some(space.clone());
    let store = Store::open(dir.path(), &limited, &[("default", &limited)], Access::Write).unwrap().0;
    let put = || store.put(&WriteOptions::default(), store.default_family(), b"key", b"value");
    put().unwrap();
    store.flush(store.default_family()).unwrap();
    space.set_bytes(space.table_bytes() as usize);
    assert_eq!([code(put()), code(put())], [Some(Code::Io); 2]);
    write(&store, Delete, "key", "");
    space.set_bytes(space.bytes() + 1);
    put().unwrap();
}

#[test]
fn only_an_iterator_that_was_promised_pinned_keys_fails() {
    for (text, pin_data, fails) in [
        ("", true, false),
        ("use_delta_encoding=false", false, false),
        ("use_delta_encoding=false", true, true),
    ] {
        let (dir, mut reading) = (tempfile::tempdir().unwrap(), ReadOptions::default());
        reading.pin_data = pin_data;
        let store = open(dir.path(), text);
        assert_eq!(
            code(store.iter(&reading, store.default_family()).status()),
            fails.then_some(Code::NotSupported)
        );
    }
}

#[test]
fn an_ingest_into_several_families_is_whole_or_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir.path().join("store"), "merge_operator=stringappend");
    let (first, second) = (store.default_family(), store.create_family("second", &options(""), 0).unwrap());
    let file = |name: &str, entries: &[(Write, &str)]| {
        let (path, mut file) = (dir.path().join(name), TableFile::new(&options("")));
        file.open(&path).unwrap();
        for &(write, key) in entries {
            file.add(write, key.as_bytes(), if write == Delete { b"" } else { name.as_bytes() }).unwrap();
        }
        file.finish().unwrap();
        path
    };
    let (old, new) =
        (file("old", &[(Put, "a"), (Put, "b"), (Put, "z")]), file("new", &[(Delete, "b"), (Put, "z")]));
    let operand = [old.clone(), file("operand", &[(Merge, "a")])];
    let (both, before) = ([old, new], names(store.path()));
    let refused = store.ingest_all(&[(&second, &both, false), (first, &operand, false)]);
    assert_eq!((code(refused), names(store.path())), (Some(Code::InvalidArgument), before));
    assert_eq!(
        code(store.ingest_all(&[(first, &both, false), (first, &both, false)])),
        Some(Code::InvalidArgument)
    );

    store.ingest_all(&[(&second, &both, false), (first, &both, false)]).unwrap();
    assert_eq!(pairs(&store), "a=old z=new");
    assert_eq!(store.get(&ReadOptions::default(), &second, b"z").unwrap().unwrap(), "new");
    // One family takes such files one by one.
    store.ingest(first, &operand, false).unwrap();
    assert_eq!(pairs(&store), "a=old,operand b=old z=old");
}

#[test]
fn stores_with_one_write_buffer_manager_stay_near_it_beside_a_large_cache() {
    let (dir, manager, mut shared) =
        (tempfile::tempdir().unwrap(), Quota::new(8 << 20), options("block_cache=2G; write_buffer_size=64M"));
    shared.write_buffer_manager = Some(manager.clone());
    let open = |number: usize| {
        Store::open(&dir.path().join(number.to_string()), &shared, &[("default", &shared)], Access::Write)
    };
    let stores = Vec::from_iter((0..20).map(|number| open(number).unwrap().0));
    for key in 0..2000 {
        stores.iter().for_each(|store| write(store, Put, &key.to_string(), &"v".repeat(1000)));
    }
    assert!(manager.memtable_bytes() < 20 << 20, "{}", manager.memtable_bytes());
}

#[test]
fn a_row_cache_adds_to_the_cache() {
    let capacity = |text| {
        let dir = tempfile::tempdir().unwrap();
        open(dir.path(), text).stats().cache_capacity
    };
    assert!(capacity("row_cache=100M") > capacity("") + (50 << 20));
}

#[test]
fn parts_of_options_are_checked() {
    let level = |text| {
        Options::default()
            .with_text(text)
            .map(|options| options.compression_part("compression_opts", "level"))
            .ok()
    };
    for text in ["compression_opts.level=9", "{{compression_opts={level=9;};}}", "compression_opts=-14:9:0"] {
        assert_eq!(level(text), Some(9), "{text}");
    }
    for text in ["compression_opts.level=high", "max_open_files.a=1"] {
        assert_eq!(level(text), None, "{text}");
    }
}

#[test]
fn option_strings_that_0_1_2_took_still_open_a_store() {
    let odd = "bottommost_compression_opts=garbage; compression_opts={levle=9; level=7; strategy=any}; \
               row_cache=LRUCache; max_total_wal_size=-1; rate_limiter_bytes_per_sec=fast";
    assert_eq!(options(odd).compression_part("compression_opts", "level"), 7);
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), odd);
    write(&store, Put, "k", "v");
    assert!(pairs(&store).contains('v'));
}

#[test]
fn a_rate_limiter_slows_compactions() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), "rate_limiter_bytes_per_sec=256K; compression=kNoCompression");
    for _ in 0..2 {
        for key in 0..600 {
            write(&store, Put, &key.to_string(), &"v".repeat(1000));
        }
        store.flush(store.default_family()).unwrap();
    }
    let began = std::time::Instant::now();
    store.compact(store.default_family(), None, None).unwrap();
    // A busy machine only makes it slower.
    assert!(began.elapsed() > Duration::from_secs(1));
}

#[test]
fn a_table_file_has_a_filter_only_if_its_options_have_a_policy() {
    let bytes = |text| {
        let dir = tempfile::tempdir().unwrap();
        let mut file = TableFile::new(&options(text));
        file.open(&dir.path().join("file.sst")).unwrap();
        for key in 0..8000u32 {
            file.add(Put, &key.to_be_bytes(), b"").unwrap();
        }
        file.finish().unwrap();
        file.bytes()
    };
    assert!((16_000..17_000).contains(&(bytes("filter_policy=bloomfilter:16") - bytes(""))));
}

#[test]
fn a_get_from_the_cache_tier_is_incomplete_until_its_table_was_read() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), "");
    write(&store, Put, "cold", "1");
    store.flush(store.default_family()).unwrap();
    drop(store);
    let (store, mut tier) = (open(dir.path(), ""), ReadOptions::default());
    tier.reads_only_memory = true;
    write(&store, Put, "hot", "2");
    let family = store.default_family();
    let found = store.multi_get(&tier, &[(family, b"cold"), (family, b"hot")]);
    assert!(matches!(found[..], [Err(_), Ok(Some(_))]), "{found:?}");
    assert_eq!(store.get(&tier, family, b"cold").unwrap_err().code, Code::Incomplete);
    store.get(&ReadOptions::default(), family, b"cold").unwrap();
    assert_eq!(store.get(&tier, family, b"cold").unwrap().unwrap(), "1");
}
