//! Stores that the real LevelDB and RocksDB have written: read in place, imported, exported, damaged and
//! refused.

use crate::archive::unpack_archive;
use crate::process::{Scratch, esker, picture, without_times};
use esker::env::{Background, Env};
use esker::operator::{Append, MergeOperator};
use esker::testing::{CrashMode, Fault, SimEnv};
use esker::tools::RepairOptions;
use esker::{Db, Error, KeyspaceOptions, Readable};
use esker_migrate::{Engine, Mode, Source};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Stores in the archive, by their seeds.
const LEVELDB: &str = "read/4";
const ROCKSDB: &str = "read/18";

fn unpacked() -> Scratch {
    let scratch = Scratch::new();
    unpack_archive("foreign-stores.tar.zst", scratch.dir.path());
    scratch
}

fn entries(dir: &str) -> Vec<PathBuf> {
    let mut paths = Vec::from_iter(fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()));
    paths.sort();
    paths
}

/// All pairs, in the form of the archive's files `*.pairs`. Each is also looked up.
fn pairs(db: &Db) -> String {
    let hex = |bytes: &[u8]| {
        String::from_iter(
            bytes
                .iter()
                .flat_map(|byte| [byte >> 4, byte & 15])
                .map(|digit| b"0123456789abcdef"[usize::from(digit)] as char),
        )
    };
    let mut lines = String::new();
    for name in db.keyspaces() {
        let keyspace = db.keyspace(&name).unwrap();
        let all = Vec::from_iter(keyspace.range(..).map(Result::unwrap));
        assert_eq!(keyspace.len().unwrap(), all.len() as u64);
        for (key, value) in all {
            assert_eq!(keyspace.get(&key).unwrap().as_ref(), Some(&value));
            lines += &format!("{name}\t{}\t{}\n", hex(&key), hex(&value));
        }
    }
    lines
}

fn in_place(path: impl AsRef<Path>) -> Db {
    Source::open(path).unwrap().db(Db::builder()).unwrap()
}

fn expected(store: impl AsRef<Path>) -> String {
    fs::read_to_string(store.as_ref().with_extension("pairs")).unwrap()
}

#[test]
fn every_store_has_the_pairs_that_its_own_engine_reads() {
    let scratch = unpacked();
    let stores = Vec::from_iter(entries(&scratch.path("read")).into_iter().filter(|path| path.is_dir()));
    assert!(stores.len() >= 12);
    for store in stores {
        let (before, expected, db) = (picture(store.to_str().unwrap()), expected(&store), in_place(&store));
        assert!(pairs(&db) == expected, "{store:?} in place");
        // This also asks the filters for every key.
        assert!(db.verify().unwrap().is_intact(), "{store:?}");
        for mode in [Mode::Attach, Mode::Rewrite] {
            esker_migrate::import(&store, scratch.db(), mode).unwrap();
            let db = Db::open(scratch.db()).unwrap();
            assert!(pairs(&db) == expected, "{store:?} {mode:?}");
            db.keyspaces().iter().for_each(|name| db.keyspace(name).unwrap().compact(..).unwrap());
            assert!(pairs(&db) == expected, "{store:?} {mode:?}, compacted");
            db.close().and_then(|()| Db::destroy(scratch.db())).unwrap();
        }
        assert!(picture(store.to_str().unwrap()) == before, "{store:?}");
    }
    assert_eq!(in_place(scratch.path("committed")).get("key").unwrap().unwrap(), "value");
}

#[test]
fn filters_spare_the_blocks_of_absent_keys() {
    let scratch = unpacked();
    for store in [LEVELDB, "read/1", "read/2", "read/19", "read/43"] {
        let db = in_place(scratch.path(store));
        let absent = |i: u16| db.get([&(i * 7).to_be_bytes()[..], b"absent"].concat()).unwrap().is_none();
        assert!((0..400).all(absent));
        let stats = db.stats();
        // The table that holds the store's log has its filter in the cache, so each answer of it is a lookup.
        let blocks = (stats.cache_hits + stats.cache_misses).saturating_sub(stats.filter_negatives);
        assert!(stats.table_probes > 400 && blocks < stats.table_probes / 10, "{store}: {stats}");
    }
}

/// Attaches a store, and copies the result into a simulated environment.
fn simulated(scratch: &Scratch, store: &str) -> SimEnv {
    esker_migrate::import(scratch.path(store), scratch.db(), Mode::Attach).unwrap();
    let env = SimEnv::new().with_background(Background::Stepped);
    env.create_dir_all(Path::new("db")).unwrap();
    for (path, bytes) in picture(&scratch.db()) {
        env.write_file(Path::new("db").join(path.file_name().unwrap()), &bytes).unwrap();
    }
    fs::remove_dir_all(scratch.db()).unwrap();
    env
}

fn open_in(env: &SimEnv) -> esker::Result<Db> {
    Db::builder().env(Arc::new(env.clone())).memory_budget(4 << 20).open("db")
}

fn foreign_tables(env: &SimEnv) -> usize {
    let is_foreign =
        |path: &String| path.ends_with(".sst") && !env.read_file(path).unwrap().ends_with(b"ESKERTBL");
    env.files().into_iter().filter(|(path, _)| is_foreign(path)).count()
}

#[test]
fn background_work_rewrites_attached_tables_and_no_crash_changes_a_pair() {
    let scratch = unpacked();
    for store in [LEVELDB, ROCKSDB] {
        let (attached, expected) = (simulated(&scratch, store), expected(scratch.path(store)));
        assert!(foreign_tables(&attached) > 1);
        let work = |env: &SimEnv| -> esker::Result<()> {
            let (db, limit) = (open_in(env)?, env.monotonic() + Duration::from_secs(1000));
            // A disk that stops during the removal of old tables causes no error, and keeps them.
            while foreign_tables(env) > 0 && env.monotonic() < limit {
                db.step_background()?;
                env.advance(Duration::from_secs(1));
            }
            Ok(())
        };
        let whole = attached.kill();
        work(&whole).unwrap();
        assert_eq!(foreign_tables(&whole), 0, "{store} is not rewritten");
        assert!(pairs(&open_in(&whole).unwrap()) == expected);
        for call in (0..whole.calls()).step_by(whole.calls() as usize / esker_test_depth::by_depth(4, 15)) {
            let env = attached.kill();
            env.fail_from(call, Fault::Stop);
            let _ = work(&env);
            assert!(
                pairs(&open_in(&env.power_loss(CrashMode::Subset(call))).unwrap()) == expected,
                "{store}, call {call}"
            );
        }
    }
}

#[test]
fn an_attached_table_that_cannot_be_read_stops_no_writes() {
    let scratch = unpacked();
    let (env, table) = (simulated(&scratch, LEVELDB), "db/000003.sst");
    let mut bytes = env.read_file(table).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    env.write_file(table, &bytes).unwrap();
    let db = open_in(&env).unwrap();
    for _ in 0..100 {
        db.step_background().unwrap();
        env.advance(Duration::from_secs(1));
    }
    assert_eq!(Vec::from_iter(db.unreadable_tables().iter().map(|table| table.number)), [3]);
    db.put("new", "pair").unwrap();
}

#[test]
fn a_column_family_with_a_reserved_name_gets_another() {
    let scratch = Scratch::new();
    let (db, source) = (Db::in_memory().unwrap(), &scratch.path("source"));
    db.put("k", "v").unwrap();
    for name in ["default.expiry", "default_expiry", "esker.node"] {
        db.create_keyspace(name, KeyspaceOptions::new()).unwrap().put("k", 1u64.to_be_bytes()).unwrap();
    }
    esker_migrate::export(&db, Engine::RocksDb, source).unwrap();
    assert!(
        esker(&["import", source, "--db", &scratch.db()]).err.contains("is the keyspace `default_expiry_`")
    );
    for store in [source, &scratch.db()] {
        assert_eq!(
            esker(&["keyspaces", "--db", store]).out,
            b"default\ndefault_expiry\ndefault_expiry_\nesker_node\n"
        );
        assert_eq!(esker(&["get", "--db", store, "k"]).out, b"v\n");
    }
}

#[test]
fn an_attached_store_takes_writes_backups_and_repairs() {
    let scratch = unpacked();
    for store in [LEVELDB, ROCKSDB].map(|store| scratch.path(store)) {
        let (dir, copy, backups) =
            (&format!("{store}-db"), &format!("{store}-copy"), &format!("{store}-backups"));
        esker_migrate::import(&store, dir, Mode::Attach).unwrap();
        let resting = Db::builder().read_only(true).open(dir).unwrap();
        resting.backup(backups).unwrap();
        esker::tools::Backups::open(backups).unwrap().restore(None, copy).unwrap();
        drop(resting);
        // Without a MANIFEST, only their entries tell the bounds and the ages of attached tables.
        entries(copy)
            .iter()
            .filter(|path| ["MANIFEST", ".mirror"].iter().any(|part| path.to_str().unwrap().contains(part)))
            .for_each(|path| fs::remove_file(path).unwrap());
        let report = esker::tools::repair(copy, RepairOptions::new()).unwrap();
        assert!(
            report.damaged_tables.is_empty()
                && Db::open(copy).unwrap().keyspace("recovered").unwrap().len().unwrap() > 100
        );

        // Nothing can be salvaged from such a table without its footer.
        let cut = &format!("{store}-cut");
        esker::tools::Backups::open(backups).unwrap().restore(None, cut).unwrap();
        let table = entries(cut).into_iter().find(|path| path.extension() == Some("sst".as_ref())).unwrap();
        let bytes = fs::read(&table).unwrap();
        fs::write(&table, &bytes[..bytes.len() - 1]).unwrap();
        assert!(esker(&["repair", "--db", cut]).text(1).contains("data may be lost"));

        let db = Db::open(dir).unwrap();
        assert!(pairs(&db) == expected(&store));
        let (key, old) = db.last().unwrap().unwrap();
        let before = db.snapshot();
        db.set_options(
            KeyspaceOptions::new().ttl(Duration::from_secs(3600)).merge_operator(Arc::new(Append)),
        )
        .unwrap();
        db.transaction(|tx| tx.merge(&key, "!")).unwrap();
        db.delete_range(..&key[..]).unwrap();
        db.compact(..).unwrap();
        assert_eq!(Vec::from_iter(db.range(..).map(|pair| pair.unwrap().1)), [[&old[..], b"!"].concat()]);
        assert!(before.range(..).count() > 100 && before.get(&key).unwrap() == Some(old));
    }
}

#[test]
fn what_cannot_be_read_is_refused_by_name() {
    let scratch = unpacked();
    let stores = entries(&scratch.path("refused"));
    assert_eq!(stores.len(), 7);
    for store in stores {
        // The name of the directory must not be what the test finds.
        let (words, source) = (store.file_name().unwrap().to_str().unwrap(), &scratch.path("source"));
        fs::rename(&store, source).unwrap();
        for command in [
            &["scan", "--db", source][..],
            &["import", source, "--db", &scratch.db(), "--attach"],
            &["import", source, "--db", &scratch.db()],
        ] {
            let ended = esker(command);
            assert!(ended.sentence(2).contains(words), "{command:?}: {ended:?}");
            assert!(!fs::exists(scratch.db()).unwrap() && !fs::exists(scratch.db() + ".tmp").unwrap());
        }
        fs::remove_dir_all(source).unwrap();
    }
}

#[test]
fn a_program_attaches_operands_with_its_own_operator() {
    struct Sorted;
    impl MergeOperator for Sorted {
        fn name(&self) -> &str {
            "sorted"
        }

        fn merge(&self, _: &[u8], value: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String> {
            let mut all = Vec::from_iter(
                value.iter().chain(operands).flat_map(|list| list.split(|&byte| byte == b',')),
            );
            all.sort();
            Ok(all.join(&b','))
        }
    }
    let scratch = unpacked();
    let builder =
        Db::builder().keyspace_options("default", KeyspaceOptions::new().merge_operator(Arc::new(Sorted)));
    let source = Source::open(scratch.path("refused/MergeSortOperator")).unwrap();
    assert_eq!(source.db(Db::builder()).unwrap().get("plain").unwrap().unwrap(), "value");
    let report = source.import(scratch.db(), Mode::Attach, builder.clone(), &mut |_, _| ()).unwrap();
    assert_eq!((report.tables, report.rewritten.len()), (2, 0));
    let db = builder.open(scratch.db()).unwrap();
    db.merge("list", "0").unwrap();
    // RocksDB's own operator has dropped the first value, 2, in a flush.
    assert_eq!(db.get("list").unwrap().unwrap(), "0,1,3,4");
}

#[test]
fn a_damaged_or_cut_file_gives_one_sentence() {
    let scratch = unpacked();
    for (store, ending) in [(LEVELDB, ".ldb"), (ROCKSDB, ".sst")] {
        let dir = &scratch.path(store);
        for part in [ending, "MANIFEST", ".log", "CURRENT"] {
            let (file, intact) = picture(dir)
                .into_iter()
                .filter(|(path, _)| path.to_str().unwrap().contains(part))
                .max_by_key(|(_, bytes)| bytes.len())
                .unwrap();
            let mut flipped = intact.clone();
            flipped[intact.len() / 4] ^= 1;
            // A log that is cut looks like one whose writer was killed.
            for damaged in [&flipped[..], &intact[..intact.len() / 2]].into_iter().take(if part == ".log" {
                1
            } else {
                2
            }) {
                fs::write(&file, damaged).unwrap();
                for command in
                    [&["verify", "--db", dir][..], &["import", dir, "--db", &scratch.db(), "--attach"]]
                {
                    let ended = esker(command);
                    let said = ended.sentence(2);
                    assert!(
                        said.contains(dir) && said.contains(part) && !said.contains("esker repair"),
                        "{said}"
                    );
                }
            }
            fs::write(&file, intact).unwrap();
        }
    }
    assert!(!fs::exists(scratch.db()).unwrap());
}

#[test]
fn the_commands_look_at_a_directory_or_a_file() {
    let scratch = unpacked();
    let (dir, table) = (&scratch.path("committed"), &scratch.path("a-to-e.sst"));
    assert_eq!(esker(&["scan", "--db", dir]).text(0), "\\x6bey\tvalue\n");
    assert_eq!(esker(&["get", "--db", table, "b"]).text(0), "new\n");
    assert!(esker(&["inspect", "--entries", table]).text(0).contains("delete-range a\td"));
    // These were closed, so none of their tables is unfinished.
    for store in ["read/0", ROCKSDB].map(|store| scratch.path(store)) {
        let before = picture(&store);
        assert!(esker(&["keyspaces", "--db", &store]).text(0).starts_with("default\n"));
        assert!(esker(&["stats", "--db", &store]).text(0).contains("level  runs"));
        assert!(esker(&["verify", "--db", &store]).text(0).contains("no damage"));
        let files = before
            .iter()
            .map(|(path, _)| path.to_str().unwrap())
            .filter(|path| !path.contains("OPTIONS") && !path.contains("IDENTITY"));
        files
            .chain([&*store])
            .for_each(|file| assert_ne!(esker(&["inspect", "--entries", file]).text(0), ""));
        assert!(picture(&store) == before);
    }
}

#[test]
fn an_import_takes_only_a_free_place_and_a_resting_source() {
    let scratch = unpacked();
    let (source, db) = (&scratch.path(LEVELDB), &scratch.db());
    let refused = |from: &str, to: &str, more: &[&str]| {
        esker(&[&["import", from, "--db", to], more].concat()).sentence(2).to_owned()
    };
    assert!(refused(source, &format!("{source}/new"), &[]).contains("must not change"));
    assert!(refused(source, &scratch.path("read"), &[]).contains("no empty directory"));
    assert!(refused(source, db, &["--from", "RocksDB"]).contains("a store of LevelDB"));
    assert!(refused(&scratch.path("read"), db, &[]).contains("which is one"));
    assert!(refused(&scratch.path("committed"), db, &["--wal-dir", source]).contains("would be lost"));
    let inside = esker(&["export", "--to", "rocksdb", "--db", source, &format!("{source}/new")]);
    assert!(inside.sentence(2).contains("must not change"));
    let lock =
        esker::env::LocalEnv.lock(&Path::new(source).join("LOCK"), esker::env::LockMode::Exclusive).unwrap();
    assert!(refused(source, db, &[]).contains("is in use"));
    drop(lock);
    // This is what a killed import leaves.
    [db, &format!("{db}.tmp/store")].iter().for_each(|dir| fs::create_dir_all(dir).unwrap());
    ["unfinished-move", "store/000007.sst"]
        .iter()
        .for_each(|name| fs::write(format!("{db}.tmp/{name}"), "").unwrap());
    esker(&["import", source, "--db", db, "--table-format", "leveldb"]).text(0);
    assert!(pairs(&Db::open(db).unwrap()) == expected(source) && !fs::exists(format!("{db}.tmp")).unwrap());
}

#[test]
fn an_import_names_a_compaction_filter_that_it_would_not_run() {
    let scratch = unpacked();
    let source = &scratch.path(ROCKSDB);
    let options = "[CFOptions \"default\"]\n  compaction_filter_factory=TtlCompactionFilterFactory\n";
    fs::write(format!("{source}/OPTIONS-999999"), options).unwrap();
    let import = ["import", source, "--db", &scratch.db()];
    assert!(esker(&import).sentence(2).contains("`TtlCompactionFilterFactory`"));
    assert!(!fs::exists(scratch.db()).unwrap());
    esker(&[&import[..], &["--accept-loss"]].concat()).text(0);
}

#[test]
fn the_share_of_one_member_is_not_exported_as_the_whole() {
    let scratch = Scratch::new();
    unpack_archive("esker-v2.tar.zst", scratch.dir.path());
    let (member, to) = (&scratch.path("cluster/n1"), &scratch.path("exported"));
    for command in [&["export", "--to=rocksdb", to][..], &["scan", "--format=resp"]] {
        let refused = esker(&[command, &["--db", member]].concat());
        assert!(refused.status == 2 && refused.err.contains("only its share"), "{refused:?}");
        esker(&[command, &["--db", member, "--accept-loss"]].concat()).text(0);
    }
}

#[test]
fn an_export_names_its_losses_first() {
    let scratch = Scratch::new();
    unpack_archive("esker-v2.tar.zst", scratch.dir.path());
    for (store, engine, loss) in [
        ("library", "rocksdb", "1500 pairs of `plain` will never expire"),
        ("library", "leveldb", "`counts` is left out"),
        ("cluster/n1", "rocksdb", "50 pairs of `default`"),
    ] {
        let (store, to) = (&scratch.path(store), &scratch.path("exported"));
        let command = ["export", "--to", engine, "--db", store, to];
        let ended = esker(&command);
        assert!(ended.status == 2 && ended.err.contains(loss) && !fs::exists(to).unwrap(), "{ended:?}");
        let report = esker(&[&command[..], &["--accept-loss", "--json"]].concat()).json(0);
        for name in report["keyspaces"].as_array().unwrap() {
            let sorted = |db| {
                let scan = esker(&["scan", "--db", db, "--keyspace", name.as_str().unwrap()]);
                std::collections::BTreeSet::from_iter(without_times(scan.text(0)).lines().map(str::to_owned))
            };
            assert!(!sorted(to).is_empty() && sorted(to) == sorted(store), "{store} {name}");
        }
        fs::remove_dir_all(to).unwrap();
    }
    let (db, to) = (Db::in_memory().unwrap(), scratch.path("to"));
    db.put_expiring("k", "v", Duration::from_secs(60)).unwrap();
    assert!(matches!(esker_migrate::export(&db, Engine::LevelDb, to), Err(Error::Invalid { .. })));
}

#[test]
fn the_files_of_an_sst_file_writer_are_ingested() {
    let scratch = unpacked();
    let db = Db::open(scratch.db()).unwrap();
    ["a", "b", "c", "d", "e", "m"].iter().for_each(|key| db.put(key, "old").unwrap());
    let ingest =
        |names: &[&str]| db.ingest_files(names.iter().map(|name| scratch.path(&format!("{name}.sst"))));
    let all = || {
        Vec::from_iter(db.range(..).map(|pair| {
            pair.map(|(key, value)| format!("{}={}", key.escape_ascii(), value.escape_ascii())).unwrap()
        }))
        .join(" ")
    };
    assert!(ingest(&["e-to-x", "a-to-e"]).unwrap_err().to_string().contains("overlap"));
    assert!(ingest(&["m", "a-to-e"]).unwrap_err().to_string().contains("merge operator"));
    assert_eq!(all(), "a=old b=old c=old d=old e=old m=old");
    db.set_options(KeyspaceOptions::new().merge_operator(Arc::new(Append))).unwrap();
    assert_eq!(ingest(&["m", "a-to-e"]).unwrap(), 3);
    assert_eq!(all(), "b=new d=old m=old+more");
    db.compact(..).unwrap();
    assert_eq!(all(), "b=new d=old m=old+more");
}
