//! Exports keep to what the other engine's program can read.

use super::*;
use crate::files::Manifest;
use crate::{Mode, take_over};

#[test]
fn an_export_needs_no_codec_unless_it_says_so() {
    let (db, value) = (Db::in_memory().unwrap(), [b'x'; 5000]);
    db.put("key", value).unwrap();
    for (engine, table, codec) in
        [(Engine::RocksDb, "new/000004.sst", "LZ4"), (Engine::LevelDb, "new/000004.ldb", "Snappy")]
    {
        let env = SimEnv::new();
        export_to(&env, &db, engine, "new").unwrap();
        assert!(env.read_file(table).unwrap().windows(value.len()).any(|bytes| bytes == value));
        assert!(Export::new(engine).compression(esker::options::Compression::Lz4).notes()[0].contains(codec));
    }
}

#[test]
fn an_export_has_the_levels_and_the_log_that_its_program_expects() {
    let env = SimEnv::new();
    let db = builder(&env).create_if_missing(true).open("db").unwrap();
    for name in ["default", "two:levels", "fifo"] {
        db.keyspace_or_create(name, Default::default()).unwrap().put("a", "a").unwrap();
    }
    let recorded = "[DBOptions]\ntrack_and_verify_wals=true\n[CFOptions \"two:levels\"]\nnum_levels=2\n[CFOptions \"fifo\"]\ncompaction_style=2\n";
    env.write_file("db/OPTIONS", recorded.as_bytes()).unwrap();
    export_to(&env, &db, Engine::RocksDb, "new").unwrap();
    let manifest = Manifest::read(&env.read_file("new/MANIFEST-000001").unwrap(), &mut |_, _| ()).unwrap();
    let tables = manifest.families.values().flat_map(|family| family.tables.values());
    assert_eq!(Vec::from_iter(tables.map(|table| table.level)), [6, 1, 0]);
    assert_eq!(env.read_file("new/000002.log").unwrap(), b"");
}

#[test]
fn an_export_follows_the_options_from_before_an_import_or_a_take_over() {
    let theirs = "[DBOptions]\n  track_and_verify_wals=true\n[CFOptions \"default\"]\n  num_levels=3\n\
        [CFOptions \"other\"]\n  num_levels=7\n  compaction_style=kCompactionStyleFIFO\n\
        compaction_options_fifo={allow_compaction=false;max_table_files_size=1;}\n";
    let env = with_rocksdb();
    env.write_file("db/OPTIONS-000020", theirs.as_bytes()).unwrap();
    env.write_file("db/000009.log", b"").unwrap();
    for (mode, dir) in [(Mode::Attach, "attached"), (Mode::Rewrite, "rewritten")] {
        let mut source = Source::open_with("db", &options(&env)).unwrap();
        *source.names_mut()[1] = "re:named".to_owned();
        source.import(dir, mode, builder(&env), &mut |_, _| ()).unwrap();
    }
    take_over("db", &options(&env), builder(&env)).unwrap();
    for dir in ["attached", "rewritten", "db"] {
        let env = env.power_loss(esker::testing::CrashMode::LoseAll);
        let db = builder(&env).open(dir).unwrap();
        let mut export = Export::new(Engine::RocksDb).env(Arc::new(env.clone()));
        export.add(&db, &db.keyspaces()).unwrap();
        assert!(export.losses().unwrap()[0].ends_with("`max_table_files_size` from 1"));
        export.write("new", &mut |_, _| ()).unwrap();
        let manifest =
            Manifest::read(&env.read_file("new/MANIFEST-000001").unwrap(), &mut |_, _| ()).unwrap();
        let tables = manifest.families.values().flat_map(|family| family.tables.values());
        assert_eq!(Vec::from_iter(tables.map(|table| table.level)), [2, 0]);
        assert_eq!(env.read_file("new/000002.log").unwrap(), b"");
    }
}
