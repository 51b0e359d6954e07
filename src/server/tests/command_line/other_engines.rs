//! Every command and every call that could write names the engine of a directory that is not Esker's, and
//! changes nothing in it.

use crate::archive::unpack_archive;
use crate::process::{Scratch, esker, file_of, picture};
use esker::Db;
use esker::layers::ClusterBackup;
use esker::tools::{Backups, RepairOptions};
use std::fs;

/// Unpacks the real stores, and adds what is left of them after a loss of files. Returns each directory with
/// its engine.
fn stores(scratch: &Scratch) -> Vec<(String, &'static str)> {
    unpack_archive("other-engines.tar.zst", scratch.dir.path());
    let either = "LevelDB or RocksDB";
    let whole = [("rocksdb", "RocksDB"), ("leveldb", "LevelDB"), ("leveldb-new", either), ("lmdb", "LMDB")];
    let mut stores = whole.map(|(name, engine)| (scratch.path(name), engine)).to_vec();
    // Esker uses all the names that remain.
    for (kept, engine) in [(&["CURRENT", "MANIFEST-000005"][..], either), (&["000009.sst"], "RocksDB")] {
        let dir = scratch.path(kept[0]);
        fs::create_dir(&dir).unwrap();
        kept.iter().for_each(|name| {
            _ = fs::copy(format!("{}/{name}", stores[0].0), format!("{dir}/{name}")).unwrap()
        });
        stores.push((dir, engine));
    }
    // These are told by their names alone.
    for (engine, names) in [
        ("Pebble", "000002.log MANIFEST-000001 OPTIONS-000003 marker.manifest.000001.MANIFEST-000001"),
        ("Badger", "000001.sst 000001.vlog KEYREGISTRY MANIFEST"),
        ("fjall", "keyspaces lock version"),
        ("sled", "conf db"),
    ] {
        let dir = scratch.path(engine);
        fs::create_dir(&dir).unwrap();
        names.split(' ').for_each(|name| fs::write(format!("{dir}/{name}"), "theirs").unwrap());
        stores.push((dir, engine));
    }
    stores
}

#[test]
fn every_call_names_the_engine_and_changes_nothing() {
    let scratch = Scratch::new();
    let (db, ours) = (Db::open(scratch.db()).unwrap(), scratch.path("backups"));
    db.backup(&ours).unwrap();
    db.checkpoint(scratch.path("checkpoint")).unwrap();
    let checkpoint = Db::builder().read_only(true).open(scratch.path("checkpoint")).unwrap();
    for (dir, engine) in &stores(&scratch) {
        let before = picture(dir);
        for refused in [
            Db::open(dir).map(drop),
            Db::builder().read_only(true).open(dir).map(drop),
            Db::destroy(dir),
            esker::tools::repair(dir, RepairOptions::new()).map(drop),
            esker::tools::inspect(dir, esker::tools::InspectOptions::new(), &mut |_| {}),
            db.checkpoint(dir),
            db.backup(dir).map(drop),
            checkpoint.backup_for(dir, &ours).map(drop),
            ClusterBackup::begin(dir).map(drop),
            Backups::open(dir).map(drop),
            Backups::open(&ours).unwrap().restore(None, dir).map(drop),
        ] {
            let said = refused.unwrap_err().to_string();
            assert!(said.contains(&format!("a store of {engine},")), "{said}");
        }
        assert!(picture(dir) == before, "{dir}");
    }
}

#[test]
fn every_command_names_the_engine_and_changes_nothing() {
    let scratch = Scratch::with_pairs(b"a\t1\n");
    let (db, ours, new, (dir, _)) =
        (scratch.db(), scratch.path("backups"), scratch.path("new"), &stores(&scratch)[0]);
    esker(&["backup", "create", "--db", &db, &ours]).text(0);
    let (before, any) = (picture(dir), "127.0.0.1:0");
    let with_db = "put k v,delete k,delete-range a z,load -,compact,repair,repair --force,\
                   subscriptions,checkpoint NEW,backup create NEW,restore OURS";
    let others = format!(
        "checkpoint --db DB DIR,backup create --db DB DIR,backup list DIR,backup verify DIR,backup remove --keep 1 DIR,\
         restore --db NEW DIR,cluster restore --dry-run DIR,\
         serve --data DIR --listen-resp {any} --listen-peer {any} --listen-http {any}"
    );
    for line in
        with_db.split(',').map(|line| format!("{line} --db DIR")).chain(others.split(',').map(str::to_owned))
    {
        let path = |word: &str| match word {
            "DB" => db.clone(),
            "NEW" => new.clone(),
            "OURS" => ours.clone(),
            _ => word.replace("DIR", dir),
        };
        let words: Vec<String> = line.split(' ').map(path).collect();
        let ended = esker(&words.iter().map(String::as_str).collect::<Vec<_>>());
        assert!(
            ended.status == 2 && ended.err.contains("of RocksDB,") && !ended.err.contains("esker repair"),
            "{line}: {ended:?}"
        );
    }
    assert!(picture(dir) == before && !fs::exists(new).unwrap());
}

#[test]
fn a_damaged_store_is_repaired_whatever_lies_beside_it() {
    let losses: [&[&str]; 3] = [&[], &["MANIFEST"], &["MANIFEST", ".wal"]];
    for lost in losses {
        let scratch = Scratch::with_pairs(b"a\t1\n");
        let db = &scratch.db();
        esker(&["compact", "--db", db]).text(0);
        for name in ["OPTIONS-000007", "000004.log", "data.mdb"] {
            fs::write(format!("{db}/{name}"), "a stray file").unwrap();
        }
        assert_eq!(esker(&["get", "--db", db, "a"]).text(0), "1\n");
        // This is how LevelDB would write it.
        let manifest = file_of(db, |name| name.starts_with("MANIFEST"));
        fs::write(format!("{db}/CURRENT"), format!("{}\n", manifest.file_name().unwrap().display())).unwrap();
        let is_lost = |path: &std::path::Path| {
            lost.iter().any(|part| path.file_name().unwrap().to_str().unwrap().contains(part))
        };
        picture(db)
            .into_iter()
            .filter(|(path, _)| is_lost(path))
            .for_each(|(path, _)| fs::remove_file(path).unwrap());
        // The mirror stands in for the MANIFEST, and shows that the log is missing.
        esker(&["repair", "--db", db]).text(lost.contains(&".wal").into());
        assert_eq!(esker(&["get", "--db", db, "a"]).text(0), "1\n", "{lost:?}");
    }
}

#[test]
fn an_unknown_engine_with_names_like_ours_is_not_repaired() {
    let scratch = Scratch::new();
    let db = &scratch.db();
    fs::create_dir(db).unwrap();
    ["000001.sst", "META"].iter().for_each(|name| fs::write(format!("{db}/{name}"), "theirs").unwrap());
    assert!(esker(&["repair", "--db", db]).sentence(2).contains("`META` may belong to another engine"));
    assert_eq!(picture(db).len(), 2);
}
