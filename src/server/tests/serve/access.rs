//! Tests of users, passwords and permissions.

use crate::client::Client;
use crate::process::Server;
use std::time::{Duration, Instant};

#[test]
fn a_password_is_required() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--password", "secret"]);
    server.client().play(
        "
        GET k => -NOAUTH Authentication required.
        PING => -NOAUTH Authentication required.
        HELLO 3 => -NOAUTH HELLO must be called with the client already authenticated...
        AUTH wrong => -WRONGPASS invalid username-password pair or user is disabled.
        AUTH default wrong => -WRONGPASS invalid username-password pair or user is disabled.
        AUTH nobody secret => -WRONGPASS invalid username-password pair or user is disabled.
        AUTH secret => +OK
        SET k v => +OK
        RESET => +RESET
        GET k => -NOAUTH Authentication required.
        AUTH default secret => +OK
        GET k => $v
        ",
    );
    let mut client = server.client();
    client.resp3 = true;
    client.play("HELLO 3 AUTH default secret SETNAME me => {$id: :2, $mode: $standalone, $modules: [], $proto: :3, ...\nCLIENT GETNAME => $me");
    let mut stranger = server.client();
    stranger.send(b"*1\r\n$20000\r\n");
    assert_eq!(stranger.answer(), "-ERR Protocol error: unauthenticated bulk length");
}

#[test]
fn the_log_has_no_password() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("esker.toml");
    let user = |password: &str| format!("[[users]]\nname = 'ada'\npassword = '{password}'\n");
    std::fs::write(&file, user("hunter2-old")).unwrap();
    let flags = ["--config", file.to_str().unwrap(), "--password", "hunter2-flag", "--log", "trace"];
    let server = Server::start(&dir, &flags);
    let mut client = server.client();
    client.play(
        "
        AUTH hunter2-wrong => -WRONGPASS...
        AUTH ada hunter2-wrong => -WRONGPASS...
        AUTH hunter2-old ada => -WRONGPASS...
        HELLO 2 AUTH ada hunter2-wrong => -WRONGPASS...
        AUTH hunter2-flag => +OK
        AUTH ada hunter2-old => +OK
        ",
    );
    std::fs::write(&file, user("hunter2-new")).unwrap();
    let end = Instant::now() + Duration::from_secs(30);
    while server.client().say("AUTH ada hunter2-new") != "+OK" {
        assert!(Instant::now() < end, "the new password does not work");
        std::thread::sleep(Duration::from_millis(50));
    }
    let (_, log) = server.stop();
    assert!(log.contains("the users in the configuration have changed"), "{log}");
    assert!(
        log.contains("can see --password in the process list") && log.contains("ESKER_PASSWORD"),
        "{log}"
    );
    assert!(!log.contains("hunter2"), "{log}");
}

#[test]
fn without_a_password_auth_says_so() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &[]);
    server
        .client()
        .play("AUTH x => -ERR AUTH <password> called without any password configured...\nPING => +PONG");
}

/// Starts a server with the users `reader`, who may only read one database, and `writer`.
pub(crate) fn start_with_users(dir: &tempfile::TempDir) -> Server {
    let file = dir.path().join("esker.toml");
    let config = "databases = ['default', 'reports']\n\
        [[users]]\nname = 'reader'\npassword = 'r'\nkeyspaces = ['reports']\nread-only = true\n\
        [[users]]\nname = 'writer'\npassword = 'w'\n";
    std::fs::write(&file, config).unwrap();
    Server::start(dir, &["--config", file.to_str().unwrap()])
}

#[test]
fn users_have_their_keyspaces() {
    let dir = tempfile::tempdir().unwrap();
    let server = start_with_users(&dir);
    server.client().play(
        "
        PING => -NOAUTH Authentication required.
        AUTH writer w => +OK
        SELECT 1 => +OK
        SET k v => +OK
        SELECT 0 => +OK
        GET k => _
        SET k zero => +OK
        ",
    );
    server.client().play(
        "
        AUTH reader r => +OK
        PING => +PONG
        GET k => -NOPERM User reader has no permissions to access the keyspace 'default'; SELECT another one
        CLUSTER GETKEYSINSLOT 7629 10 => -NOPERM User reader has no permissions to access the keyspace 'default'; SELECT another one
        CLUSTER COUNTKEYSINSLOT 7629 => -NOPERM User reader has no permissions to access the keyspace 'default'; SELECT another one
        SELECT 0 => -NOPERM User reader has no permissions to access the keyspace 'default'
        SELECT 1 => +OK
        GET k => $v
        SET k w => -NOPERM User reader has no permissions to run the 'set' command
        DEL k => -NOPERM User reader has no permissions to run the 'del' command
        FLUSHALL => -NOPERM User reader has no permissions to run the 'flushall' command
        CLIENT KILL SKIPME no => -NOPERM User reader has no permissions to run 'client|kill', which is for users who may do everything
        CLIENT LIST => -NOPERM User reader has no permissions to run 'client|list', which is for users who may do everything
        CONFIG RESETSTAT => -NOPERM User reader has no permissions to run 'config|resetstat', which is for users who may do everything
        GET k => $v
        ",
    );
}

#[test]
fn users_change_without_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let server = start_with_users(&dir);
    let file = dir.path().join("esker.toml");
    let before = std::fs::read_to_string(&file).unwrap();
    let [mut reader, mut writer] = [server.client(), server.client()];
    reader.play("AUTH reader r => +OK\nSELECT 1 => +OK\nGET k => _");
    writer.play("AUTH writer w => +OK\nSET k v => +OK");
    // The server must ignore both files: one without users would let everybody in, and a half-written one is
    // invalid.
    for wrong in ["", "[[users]]\nname = 'reader'\n"] {
        std::fs::write(&file, wrong).unwrap();
        std::thread::sleep(Duration::from_millis(2500));
        server.client().play("GET k => -NOAUTH Authentication required.");
        writer.play("GET k => $v");
    }
    let changed =
        before.replace("name = 'reader'", "name = 'auditor'").replace("password = 'w'", "password = 'new'");
    std::fs::write(&file, changed).unwrap();
    let end = Instant::now() + Duration::from_secs(30);
    while reader.say("GET k") != "-NOAUTH Authentication required." {
        assert!(Instant::now() < end, "a user who is gone still reads");
        std::thread::sleep(Duration::from_millis(50));
    }
    // A client stays logged in if only its user's password has changed.
    writer.play("GET k => $v");
    server.client().play(
        "
        AUTH reader r => -WRONGPASS invalid username-password pair or user is disabled.
        AUTH writer w => -WRONGPASS invalid username-password pair or user is disabled.
        AUTH writer new => +OK
        AUTH auditor r => +OK
        SET k w => -NOPERM User auditor has no permissions to run the 'set' command
        ",
    );
    writer.play("CLIENT KILL USER auditor => :...\nCLIENT KILL USER reader => -ERR No such user 'reader'");
}

#[test]
fn a_client_can_be_killed() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &[]);
    let mut victim: Client = server.client();
    assert_eq!(victim.say("CLIENT ID"), ":1");
    let mut other = server.client();
    assert_eq!(other.say("CLIENT KILL ID 1"), ":1");
    assert_eq!(victim.try_answer(), None);
    let list = other.say("CLIENT LIST");
    assert!(list.contains("id=2") && !list.contains("id=1 "), "{list}");
    // A client that waits in a command is killed too.
    let mut waiting = server.client();
    waiting.send(b"WAIT 1 0\r\n");
    assert_eq!(other.say("PING"), "+PONG");
    other.say("CLIENT KILL ID 3");
    assert_ne!(waiting.try_answer().unwrap_or_default(), ":0");
}
