//! What an encrypted store shows, and to whom.

use super::*;
use esker::options::{ByLevel, Compression};
use esker::{Atomic, Error, KeyspaceOptions, WriteBatch};
use std::process::Command;

#[test]
fn no_written_byte_shows_a_pair() {
    let watch = |env: SimEnv| env.with_forbidden(&[b"top secret"]);
    let plain = watch(SimEnv::new());
    fill(&builder(&plain).open(DIR).unwrap());
    assert!(!plain.leaks().is_empty());

    for format in ["dict", "block", "plain"] {
        let env = watch(SimEnv::new());
        let options = KeyspaceOptions::new()
            .format(ByLevel::all(format.to_owned()))
            .compression(ByLevel::all(Compression::None));
        let db = builder(&env).encryption_key(KEY).keyspace_defaults(options).open(DIR).unwrap();
        db.keep_changes(MARKER).unwrap();
        fill(&db);
        // This is larger than the budget, so it spills.
        let large = db.begin();
        (0..20_000)
            .map(|number| pair(number % PAIRS))
            .for_each(|(key, value)| large.put(key, value).unwrap());
        large.commit().unwrap();
        let mut batch = WriteBatch::new();
        esker::Writable::delete_range(&batch.keyspace(&db), format!("{MARKER} a")..format!("{MARKER} b"))
            .unwrap();
        db.write(batch, esker::Durability::Synced).unwrap();
        db.checkpoint("checkpoint").and_then(|()| db.backup("backups")).and_then(|_| db.compact(..)).unwrap();
        check(&db);
        assert!(env.leaks().is_empty(), "{format}: {:?}", env.leaks());
    }
    let encryptions = esker::testing::encryptions();
    assert!(encryptions.texts > 1000 && encryptions.repeated_nonces == 0, "{encryptions:?}");
}

#[test]
fn no_message_shows_a_key() {
    let db = builder(&filled(Some(KEY))).encryption_key(KEY).open(DIR).unwrap();
    let key = pair(1).0;
    let loser = db.begin();
    loser.get(&key).and_then(|_| loser.put(&key, "")).and_then(|()| db.put(&key, MARKER)).unwrap();
    let errors: [Error; 3] = [
        loser.commit().unwrap_err(),
        db.increment(&key, 1, None).unwrap_err(),
        db.ingest(|writer| writer.put(&key, "").and_then(|()| writer.put(&key, ""))).unwrap_err(),
    ];
    for message in errors.iter().flat_map(|error| [format!("{error}"), format!("{error:?}")]) {
        assert!(message.contains("<15 bytes>") && !message.contains(MARKER), "{message}");
    }
}

/// The program knows only the specification.
#[test]
fn a_program_in_python_decrypts_a_table_and_a_log() {
    let has_package = |python: &&str| {
        Command::new(python)
            .args(["-c", "import cryptography"])
            .output()
            .is_ok_and(|run| run.status.success())
    };
    let Some(python) = ["python3", "/usr/bin/python3"].into_iter().find(has_package) else {
        assert!(std::env::var_os("CI").is_none(), "install Python's package `cryptography`");
        return println!("SKIPPED: Python lacks the package `cryptography`");
    };
    let dir = tempfile::tempdir().unwrap();
    let (store, key_file) = (dir.path().join(DIR), dir.path().join("key"));
    std::fs::write(&key_file, "01".repeat(32)).unwrap();
    let db = Db::builder().encryption_key(OTHER_KEY).open(&store).unwrap();
    db.change_key(KEY).unwrap();
    fill(&db);
    db.close().unwrap();

    let (joined, mut logged) = (Db::in_memory().unwrap(), 0);
    for path in std::fs::read_dir(&store).unwrap().map(|entry| entry.unwrap().path()) {
        let Some(kind @ ("sst" | "wal")) = path.extension().and_then(|kind| kind.to_str()) else { continue };
        let program = concat!(env!("CARGO_MANIFEST_DIR"), "/encryption/decrypt.py");
        let run = Command::new(python).arg(program).args([&key_file, &path]).output().unwrap();
        assert!(run.status.success(), "{}", String::from_utf8_lossy(&run.stderr));
        if kind == "wal" {
            for line in String::from_utf8(run.stdout).unwrap().lines() {
                let byte = |at| u8::from_str_radix(&line[at..at + 2], 16).unwrap();
                let batch =
                    esker::testing::decode_batch(&Vec::from_iter((0..line.len()).step_by(2).map(byte)));
                for op in batch.into_iter().flat_map(|(_, ops)| ops) {
                    joined.put(op.key, op.value).unwrap();
                    logged += 1;
                }
            }
            continue;
        }
        let table = dir.path().join("plain.sst");
        std::fs::write(&table, run.stdout).unwrap();
        let mut take = |part: esker::tools::Inspected<'_>| {
            if let esker::tools::Inspected::Entry { kind: "put", key, value, .. } = part {
                joined.put(key, value).unwrap();
            }
        };
        esker::tools::inspect(&table, esker::tools::InspectOptions::new().entries(true), &mut take).unwrap();
    }
    assert!(logged >= 60);
    check(&joined);
}
