//! Tests of `MULTI`, `EXEC` and `WATCH` on a single node, with a plain and with a replicated keyspace:
//! transactions are atomic and isolated.

use crate::client::{request, with_enough_lifetime};
use crate::process::Server;
use std::sync::atomic::{AtomicBool, Ordering};

/// Runs a test on a single node twice: with a plain keyspace, and with a replicated one.
pub(crate) fn on_both(test: impl Fn(&Server)) {
    let flags = ["--durability", "buffered"];
    let dir = tempfile::tempdir().unwrap();
    test(&Server::start_plain(&dir, &flags));
    let dir = tempfile::tempdir().unwrap();
    test(&Server::start(&dir, &flags));
}

#[test]
fn queued_commands_run_at_exec() {
    on_both(|server| {
        let (mut client, mut other) = (server.client(), server.client());
        client.play(
            "MULTI => +OK\nSET a 1 => +QUEUED\nINCR a => +QUEUED\nGET a => +QUEUED\nMGET a b => +QUEUED",
        );
        other.play("GET a => _\nDBSIZE => :0");
        client.play(
            "
            SET b x EXAT 33177117420 => +QUEUED
            INCR b => +QUEUED
            EXPIRETIME b => +QUEUED
            DEL a b a => +QUEUED
            SETNX c 3 => +QUEUED
            EXEC => [+OK, :2, $2, [$2, _], +OK, -ERR value is not an integer or out of range, :33177117420, :2, :1]
            EXEC => -ERR EXEC without MULTI
            DISCARD => -ERR DISCARD without MULTI
            ",
        );
        other.play("KEYS * => [$c]\nGET c => $3");
    });
}

#[test]
fn a_refused_command_or_discard_cancels_the_transaction() {
    on_both(|server| {
        let mut client = server.client();
        client.play(
            "
            MULTI => +OK
            SET a 1 => +QUEUED
            NOSUCH => -ERR unknown command...
            SET b 1 => +QUEUED
            EXEC => -EXECABORT Transaction discarded because of previous errors.
            MULTI => +OK
            SET a 1 => +QUEUED
            GET => -ERR wrong number...
            EXEC => -EXECABORT Transaction discarded because of previous errors.
            MULTI => +OK
            SET a 1 => +QUEUED
            MULTI => -ERR MULTI calls can not be nested
            WATCH a => -ERR WATCH inside MULTI is not allowed
            DISCARD => +OK
            MULTI => +OK
            KEYS * => -ERR Command not allowed inside a transaction: KEYS
            EXEC => -EXECABORT Transaction discarded because of previous errors.
            DBSIZE => :0
            ",
        );
        // A transaction without `EXEC` does nothing.
        client.play("MULTI => +OK\nSET a 1 => +QUEUED");
        drop(client);
        server.client().play("DBSIZE => :0");
    });
}

/// arq drops a job if this `EXEC` fails.
#[test]
fn the_watch_of_a_missing_key_outlasts_deletes_of_other_keys() {
    on_both(|server| {
        let (mut client, mut other) = (server.client(), server.client());
        let mut churn = |keys: std::ops::Range<u32>| {
            let pairs: String = keys.clone().map(|key| format!(" {key} v")).collect();
            other.say(&format!("MSET{pairs}"));
            keys.for_each(|key| assert_eq!(other.say(&format!("DEL {key}")), ":1"));
        };
        for (watched, reply) in [("job", "[+PONG]"), ("7", "_")] {
            client.play(&format!("WATCH {watched} => +OK\nMULTI => +OK\nPING => +QUEUED"));
            churn(0..1000);
            assert_eq!(client.say("EXEC"), reply);
        }
    });
}

#[test]
fn a_watch_notices_every_kind_of_change() {
    on_both(|server| {
        let (mut client, mut other) = (server.client(), server.client());
        for (before, change) in [
            ("SET k 1", "SET k 1"),
            ("DEL k", "SET k 1"),
            ("SET k 1", "DEL k"),
            ("SET k 1", "EXPIRE k 100"),
            ("SET k 1 EX 100", "PERSIST k"),
            ("SET k 1", "MSET a 1 k 2"),
            ("SET k 1", "APPEND k 2"),
            ("SET k 1", "GETDEL k"),
            ("SET k 1", "FLUSHALL"),
        ] {
            client.say(before);
            client.play("WATCH a k => +OK\nMULTI => +OK\nSET done 1 => +QUEUED");
            other.say(change);
            assert_eq!(client.say("EXEC"), "_", "{change}");
            client.play("EXISTS done => :0\nMULTI => +OK\nPING => +QUEUED\nEXEC => [+PONG]");
        }
        // An expiry counts as a change, and a read does not.
        with_enough_lifetime(20, |millis| {
            client.play(&format!("UNWATCH => +OK\nSET k 1 PX {millis} => +OK\nWATCH k => +OK"));
            let was_watched_in_time = client.say("EXISTS k") == ":1";
            std::thread::sleep(std::time::Duration::from_millis(millis + 20));
            was_watched_in_time.then_some(())
        });
        client.play("MULTI => +OK\nSET done 1 => +QUEUED\nEXEC => _");
        client.play("SET k 1 => +OK\nWATCH k none => +OK");
        other.play("GET k => $1\nDEL none => :0\nSETNX k 2 => :0\nSET other 1 => +OK\nPERSIST k => :0");
        client.play("MULTI => +OK\nGET k => +QUEUED\nEXEC => [$1]");
        client.play(
            "WATCH k => +OK\nSET k 2 => +OK\nUNWATCH => +OK\nMULTI => +OK\nGET k => +QUEUED\nEXEC => [$2]",
        );
    });
}

#[test]
fn others_see_all_of_a_transaction_or_nothing() {
    on_both(|server| {
        // The first write forms the cluster. A read that began before that may see a part of a transaction.
        server.client().play("SET first 1 => +OK");
        let done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let mut reader = server.client();
                while !done.load(Ordering::Relaxed) {
                    let answer = reader.say("MGET a b c");
                    let values: Vec<&str> = answer.trim_matches(['[', ']']).split(", ").collect();
                    assert!(values.iter().all(|value| *value == values[0]), "{answer}");
                }
            });
            let writers: Vec<_> = (0..3)
                .map(|_| {
                    scope.spawn(|| {
                        let mut client = server.client();
                        for _ in 0..300 {
                            let lines = ["MULTI", "INCR a", "INCR b", "INCR c", "EXEC"];
                            let bytes: Vec<u8> =
                                lines.iter().flat_map(|line| request(&crate::client::words(line))).collect();
                            client.send(&bytes);
                            (0..4).for_each(|_| drop(client.answer()));
                            assert!(client.answer().starts_with("[:"));
                        }
                    })
                })
                .collect();
            let results: Vec<_> = writers.into_iter().map(|writer| writer.join()).collect();
            done.store(true, Ordering::Relaxed);
            assert!(results.iter().all(Result::is_ok));
        });
        server.client().play("MGET a b c => [$900, $900, $900]");
    });
}

/// Counters with `WATCH`, as client libraries implement them. No increment may be lost.
#[test]
fn a_counter_by_watch_loses_nothing() {
    on_both(|server| {
        std::thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| {
                    let mut client = server.client();
                    let mut steps = 0;
                    while steps < 100 {
                        client.say("WATCH n");
                        let before = client.say("GET n");
                        let next = before.strip_prefix('$').map_or(1, |n| n.parse::<u64>().unwrap() + 1);
                        client.say("MULTI");
                        client.say(&format!("SET n {next}"));
                        steps += u32::from(client.say("EXEC") == "[+OK]");
                    }
                });
            }
        });
        assert_eq!(server.client().say("GET n"), "$300");
    });
}

#[test]
fn a_transaction_is_atomic_after_a_kill() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--durability", "synced"]);
    let mut client = server.client();
    client.play("MULTI => +OK\nSET a 1 => +QUEUED\nSET b 2 => +QUEUED\nEXEC => [+OK, +OK]");
    let dir = server.kill();
    Server::start_in(&dir, &[]).client().play("MGET a b => [$1, $2]");
}

#[test]
fn a_transaction_that_becomes_too_large_is_not_done_at_all() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--client-output-limit", "64KiB", "--memory-budget", "8MiB"]);
    let mut client = server.client();
    assert_eq!(client.ask(&[b"SET", b"k", &[b'v'; 40_000]]), "+OK");
    client.play("MULTI => +OK\nSET done 1 => +QUEUED\nGET k => +QUEUED\nGET k => +QUEUED");
    client.play("EXEC => -ERR nothing of the transaction was done: its answers take more...\nGET done => _");
    client.say("MULTI");
    (0..200).for_each(|i| assert_eq!(client.say(&format!("COPY k k{i}")), "+QUEUED"));
    client.play("EXEC => -ERR nothing of the transaction was done: it writes more...\nDBSIZE => :1");
}

#[test]
fn an_exec_that_cannot_be_done_ends_the_transaction() {
    let dir = tempfile::tempdir().unwrap();
    // This node never finds its cluster.
    let nobody = crate::ports::free_address();
    let server = Server::start(&dir, &["--join", &nobody.to_string()]);
    server.client().play(
        "
        SELECT 1 => +OK
        MULTI => +OK
        SET a 1 => +QUEUED
        EXEC => -CLUSTERDOWN...
        PING => +PONG
        EXEC => -ERR EXEC without MULTI
        ",
    );
}

#[test]
fn databases_are_created_by_their_first_write() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--durability", "buffered"]);
    let mut client = server.client();
    client.play(
        "
        SET k zero => +OK
        SELECT 15 => +OK
        SELECT 16 => -ERR DB index is out of range
        GET k => _
        DBSIZE => :0
        KEYS * => []
        SCAN 0 => [$0, []]
        RANDOMKEY => _
        DEL k => :0
        EXPIRE k 10 => :0
        FLUSHDB => +OK
        INFO keyspace => $# Keyspace\\r\\ndb0:keys=1,expires=0,avg_ttl=0\\r\\n
        SET k fifteen => +OK
        GET k => $fifteen
        SELECT 3 => +OK
        MULTI => +OK
        INCR k => +QUEUED
        EXEC => [:1]
        SELECT 0 => +OK
        GET k => $zero
        CONFIG GET databases => [$databases, $16]
        FLUSHALL => +OK
        SELECT 15 => +OK
        DBSIZE => :0
        SET k again => +OK
        ",
    );
    let dir = server.kill();
    Server::start_in(&dir, &[])
        .client()
        .play("GET k => _\nSELECT 15 => +OK\nGET k => $again\nSELECT 3 => +OK\nGET k => _");
    // If `databases` is set, there are no additional databases.
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--databases", "a,b"]);
    server.client().play("SELECT 1 => +OK\nSELECT 2 => -ERR DB index is out of range\nCONFIG GET databases => [$databases, $2]");
}

#[test]
fn what_has_expired_is_removed_from_every_database() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = Server::start(&dir, &["--durability", "buffered"]);
    server.client().play("SELECT 7 => +OK\nSET k v PX 1 => +OK");
    let records = |dir: &str| {
        let db = esker::Db::builder().read_only(true).open(dir).unwrap();
        db.keyspace("default.7.heads").unwrap().range(..).count()
    };
    let tries = 10;
    for attempt in 1..=tries {
        std::thread::sleep(std::time::Duration::from_millis(500 * attempt));
        let dir = server.dir.clone();
        assert!(server.stop().0.success());
        if records(&dir) == 0 {
            return;
        }
        assert!(attempt < tries, "the record of the key is still there");
        server = Server::start_in(&dir, &[]);
    }
}

#[test]
fn an_overlong_key_does_not_cancel_the_watch_on_the_others() {
    on_both(|server| {
        let (mut client, mut other) = (server.client(), server.client());
        client.play("SET a 1 => +OK");
        assert_eq!(client.ask(&[b"WATCH", b"a", &vec![b'k'; esker::MAX_KEY_LEN]]), "+OK");
        other.play("SET a 2 => +OK");
        client.play("MULTI => +OK\nSET a 3 => +QUEUED");
        assert_ne!(client.say("EXEC"), "[+OK]");
        other.play("GET a => $2");
    });
}

#[test]
fn a_flush_breaks_the_watch_of_a_missing_key_only_if_that_was_written_before() {
    for start in [Server::start_plain, Server::start] {
        let dir = tempfile::tempdir().unwrap();
        let server = start(&dir, &[]);
        for (written, reply) in [("other", "[+PONG]"), ("missing", "_")] {
            server.client().play(&format!(
                "
                SET first 1 => +OK
                WATCH missing => +OK
                SET {written} 1 => +OK
                FLUSHDB => +OK
                MULTI => +OK
                PING => +QUEUED
                EXEC => {reply}
                "
            ));
        }
    }
}
