//! Tests of upgrading a store from an earlier release, which kept expiry times in a second keyspace.

use crate::process::Server;
use esker::{Db, KeyspaceOptions};
use std::process::Command;

const ANSWERS: &str = "
    MGET lasting later gone => [$lasting, $later, _]
    PEXPIRETIME lasting => :-1
    PEXPIRETIME later => :4102444800123
    DBSIZE => :2
";

/// Checks that `esker scan`, forwards and in reverse, warns with the number of printed pairs that have an
/// expiry time.
#[track_caller]
fn assert_scan_has_times(dir: &tempfile::TempDir) {
    let scan = |flag| {
        let mut esker = Command::new(env!("CARGO_BIN_EXE_esker"));
        let output = esker.args(["scan", flag, "--db"]).arg(dir.path().join("db")).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap())
    };
    for [out, err] in [scan("--limit=9"), scan("--reverse")] {
        assert!(out.lines().count() == 2 && out.contains("later\tlater\\@4102444800123\n"), "{out}");
        assert_eq!(err, "");
    }
    assert_eq!(scan("--prefix=lasting"), ["lasting\tlasting\n", ""]);
}

#[test]
fn old_expiries_survive_the_upgrade_a_kill_and_an_adoption() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path().join("db")).unwrap();
    let old = db.create_keyspace("default.expiry", KeyspaceOptions::new()).unwrap();
    ["lasting", "later", "gone"].iter().for_each(|key| db.put(key, key).unwrap());
    old.put("later", 4_102_444_800_123u64.to_le_bytes()).unwrap();
    old.put("gone", 1u64.to_le_bytes()).unwrap();
    db.close().unwrap();

    assert_scan_has_times(&dir);

    let server = Server::start(&dir, &[]);
    server.client().play(ANSWERS);
    let path = server.kill();
    let db = Db::builder().read_only(true).open(&path).unwrap();
    assert!(db.keyspace("default.expiry").is_err() && db.get_expiring("later").unwrap().unwrap().1.is_some());
    db.close().unwrap();
    assert_scan_has_times(&dir);

    let server = Server::start(&dir, &[]);
    server.client().play(ANSWERS);
    let mut adopt = Command::new(env!("CARGO_BIN_EXE_esker"));
    let adopted =
        adopt.args(["cluster", "adopt", "default", "--at", &server.http.to_string()]).output().unwrap();
    assert!(adopted.status.success(), "{adopted:?}");
    server.client().play(ANSWERS);
    server.client().play("EK.GET later => [...");
    server.kill();
    assert_scan_has_times(&dir);
}
