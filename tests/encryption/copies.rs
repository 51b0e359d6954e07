//! Copies carry what a repair needs. With a key and without, that takes different ways.

use esker::Db;

#[test]
fn a_repair_of_a_copy_keeps_the_deletes_of_a_large_commit() {
    for key in [None, Some([7; 32])] {
        let dir = tempfile::tempdir().unwrap();
        let at = |name| dir.path().join(name);
        let (mut builder, mut options) =
            (Db::builder().memory_budget(1 << 20), esker::tools::RepairOptions::new());
        if let Some(key) = key {
            builder = builder.encryption_key(key);
            options = options.encryption_key(key);
        }
        let db = builder.clone().open(at("store")).unwrap();
        db.create_keyspace("keeps-the-log", Default::default()).unwrap().put("k", "v").unwrap();
        db.put("unpaid", "100").unwrap();
        db.transaction(|tx| tx.delete("unpaid").and_then(|()| tx.put("paid", vec![1; 600_000]))).unwrap();
        db.compact(..).and_then(|()| db.checkpoint(at("checkpoint"))).unwrap();
        db.backup(at("backups")).and_then(|_| db.close()).unwrap();
        esker::tools::Backups::open(at("backups")).unwrap().restore(None, at("restored")).unwrap();
        builder.clone().read_only(true).open(at("store")).unwrap().checkpoint(at("resting")).unwrap();
        for copy in ["checkpoint", "restored", "resting"] {
            let files = std::fs::read_dir(at(copy)).unwrap().flatten();
            for manifest in files.filter(|file| file.file_name().to_string_lossy().starts_with("MANIFEST")) {
                std::fs::remove_file(manifest.path()).unwrap();
            }
            esker::tools::repair(at(copy), options.clone()).unwrap();
            let db = builder.clone().open(at(copy)).unwrap();
            assert!(db.contains_key("paid").unwrap() && !db.contains_key("unpaid").unwrap(), "{copy}");
        }
    }
}
