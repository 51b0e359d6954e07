//! Tests of what Redis commands do with siblings.

use crate::client::Client;
use crate::process::Server;
use std::time::Duration;

/// A cluster of two nodes.
pub(crate) fn two(dirs: &[tempfile::TempDir; 2], flags: &[&str]) -> [Server; 2] {
    let first = Server::start(&dirs[0], flags);
    let peer = first.peer.to_string();
    let second = Server::start(&dirs[1], &[flags, &["--join", &peer]].concat());
    for server in [&first, &second] {
        while !server.client().say("CLUSTER INFO").contains("cluster_known_nodes:2") {
            std::thread::sleep(Duration::from_millis(20));
        }
    }
    [first, second]
}

/// Writes two concurrent values of a key.
pub(crate) fn write_twice(client: &mut Client) {
    let seen = client.say("EK.GET k");
    let context = seen.trim_start_matches("[$").trim_end_matches(']');
    for value in ["first", "second"] {
        let written = client.say(&format!("EK.SET k {value} CTX {context}"));
        assert!(written.starts_with('$'), "{written}");
    }
}

#[test]
fn get_returns_the_newest_sibling_and_keeps_the_others() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let servers = two(&dirs, &["--durability", "buffered"]);
    write_twice(&mut servers[0].client());
    for server in &servers {
        let mut client = server.client();
        client.play("GET k => $second\nMGET k none => [$second, _]\nSTRLEN k => :6");
        let all = client.say("EK.GET k");
        assert!(all.contains("$first") && all.contains("$second"), "{all}");
        // Transactions are not possible on this keyspace, and none of their commands is executed.
        client.play(
            "
            MULTI => -ERR MULTI is not possible here...
            SET k lost => -ERR not done, since MULTI was refused...
            EXEC => -EXECABORT Transaction discarded because of previous errors.
            GET k => $second
            MULTI => -ERR MULTI is not possible here...
            DISCARD => +OK
            WATCH k => -ERR WATCH is not possible here...
            EVAL return(1) 0 => -ERR EVAL is not possible here...
            SELECT 1 => -ERR DB index is out of range
            ",
        );
    }
    servers[1].client().play("SET k one => +OK\nGET k => $one");
}

#[test]
fn siblings_can_be_configured_to_be_an_error() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let servers = two(&dirs, &["--durability", "buffered", "--siblings", "error"]);
    let mut client = servers[0].client();
    write_twice(&mut client);
    client.play("GET k => -SIBLINGS 2 ...");
}
