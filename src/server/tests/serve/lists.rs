//! Tests of lists: blocking pops, and that a list never turns into a string or the reverse. The module
//! `redis` compares the replies of all list commands with those of Redis.

use crate::client::{Client, request, words};
use crate::process::Server;
use crate::siblings::two;
use crate::transactions::on_both;
use std::process::Command;
use std::time::{Duration, Instant};

/// The stored form of the list `a`, `bc`. Existing stores contain such lists, so the encoding must not
/// change.
const STORED: &[u8] =
    b"\xe8esker-list\x3b\xbb\xbd\x3f\xd3\x7d\x9f\xc1\x8c\x9a\xc0\xa3\x6e\x1c\x10\x97\x01\0\0\0a\x02\0\0\0bc";

const BUFFERED: [&str; 2] = ["--durability", "buffered"];

/// Repeats `command` until the reply contains `text`.
#[track_caller]
fn until(server: &Server, command: &str, text: &str) {
    let (mut client, end) = (server.client(), Instant::now() + Duration::from_secs(60));
    while !client.say(command).contains(text) {
        assert!(Instant::now() < end, "{command} never gave {text}");
        std::thread::sleep(Duration::from_millis(2));
    }
}

#[track_caller]
fn until_blocked(server: &Server, clients: usize) {
    until(server, "INFO clients", &format!("blocked_clients:{clients}\\r"));
}

/// Sends a blocking command from a new client, and waits until `place` clients are blocked, including the new
/// one.
#[track_caller]
fn blocked(server: &Server, command: &str, place: usize) -> Client {
    let mut client = server.client();
    client.send(&request(&words(command)));
    until_blocked(server, place);
    client
}

/// Runs the command line, and returns what it has printed.
#[track_caller]
pub(crate) fn esker(arguments: &[&str]) -> Vec<u8> {
    let output = Command::new(env!("CARGO_BIN_EXE_esker")).args(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

#[test]
fn each_way_to_store_a_list_ends_a_wait() {
    on_both(|server| {
        for pushes in [
            "LPUSH q x => :1",
            "MULTI => +OK\nRPUSH q early x => +QUEUED\nLPOP q => +QUEUED\nEXEC => [:2, $early]",
            "EVAL return(redis.call('rpush',KEYS[1],'x')) 1 q => :1",
            "RPUSH other x => :1\nRENAME other q => +OK",
        ] {
            let mut waiter = blocked(server, "BLPOP none q 0", 1);
            waiter.send(&request(&words("EXISTS q")));
            server.client().play(pushes);
            assert_eq!([waiter.answer(), waiter.answer()], ["[$q, $x]", ":0"], "{pushes}");
        }
    });
}

#[test]
fn a_wait_passes_over_strings_and_ends_with_its_timeout() {
    on_both(|server| {
        let mut client = server.client();
        client.play("BLPOP q 0.0001 => _\nSET text 1 => +OK\nBRPOP q text 0 => -WRONGTYPE...");
        client.play("MULTI => +OK\nBLPOP q 0 => +QUEUED\nEXEC => [_]");
        // The server sends the reply to `SET` once `BRPOP` has started to wait.
        let mut waiter = server.client();
        waiter.send(&[request(&words("SET before 1")), request(&words("BRPOP later q 0"))].concat());
        assert_eq!(waiter.answer(), "+OK");
        client.play("SET later 1 => +OK\nRPUSH q a b => :2");
        assert_eq!(waiter.answer(), "[$q, $b]");
    });
}

#[test]
fn no_element_goes_to_a_client_that_has_left() {
    on_both(|server| {
        let (mut killed, mut client) = (server.client(), server.client());
        // Do the cluster's first write now, because it assigns the keys to nodes. A client that is killed
        // during that step would get an error.
        client.play("SET first write => +OK");
        let id = killed.say("CLIENT ID");
        killed.send(&request(&words("BLPOP q 0")));
        let gone = blocked(server, "BLPOP q 0", 2);
        let mut staying = blocked(server, "BLPOP q 0", 3);
        drop(gone);
        client.play(&format!("CLIENT KILL ID {} => :1", &id[1..]));
        assert_eq!(killed.try_answer(), None);
        until_blocked(server, 1);
        client.play("RPUSH q a b => :2");
        assert_eq!(staying.answer(), "[$q, $a]");
        client.play("LRANGE q 0 -1 => [$b]");
    });
}

#[test]
fn limits_and_a_stop_end_with_a_reason() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--max-pair-bytes", "1KiB", "--max-request-bytes", "64KiB"]);
    let (mut client, half) = (server.client(), "x".repeat(500));
    client.play(&format!(
        "RPUSH q {half} {half} {half} => :3\nRPUSH q a {half}{half}{half} => -ERR the element needs 1511 bytes...\nLLEN q => :3"
    ));

    let mut flooding = blocked(&server, "BLPOP none 0", 1);
    flooding.send(&request(&[b"STRLEN", &[b'k'; 700]]).repeat(100));
    assert!(flooding.answer().starts_with("-UNBLOCKED nothing was popped: the requests behind"));
    assert!((0..100).all(|_| flooding.answer() == ":0"));

    // Nothing was ever written to this database.
    client.play("SELECT 3 => +OK");
    client.send(&request(&words("BLPOP q 0")));
    until_blocked(&server, 1);
    server.client().play("SELECT 3 => +OK\nLPUSH q first => :1");
    assert_eq!(client.answer(), "[$q, $first]");

    let mut waiter = blocked(&server, "BLPOP none 0", 1);
    assert!(server.stop().0.success());
    assert!(waiter.answer().starts_with("-UNBLOCKED nothing was popped: the server is stopping"));
}

#[test]
fn no_client_can_write_a_string_that_is_a_list() {
    on_both(|server| {
        let mut client = server.client();
        let (most, last) = STORED.split_at(STORED.len() - 1);
        assert_eq!(client.ask(&[b"SET", b"nearly", most]), "+OK");
        assert_eq!(client.ask(&[b"SET", b"flipped", &[b"\x68", &STORED[1..]].concat()]), "+OK");
        let forgeries: [&[&[u8]]; 10] = [
            &[b"SET", b"k", STORED],
            &[b"SET", b"k", STORED, b"NX"],
            &[b"SETEX", b"k", b"100", STORED],
            &[b"GETSET", b"k", STORED],
            &[b"MSET", b"k", b"1", b"other", STORED],
            &[b"MSETNX", b"k", STORED],
            &[b"APPEND", b"nearly", last],
            &[b"SETRANGE", b"flipped", b"0", b"\xe8"],
            &[b"SETBIT", b"flipped", b"0", b"1"],
            &[b"EVAL", b"return redis.call('set', KEYS[1], ARGV[1])", b"1", b"k", STORED],
        ];
        for forgery in forgeries {
            let answer = client.ask(forgery);
            assert!(answer.starts_with("-ERR this value is the stored form of a list"), "{answer}");
        }
        client.play("TYPE nearly => +string\nTYPE flipped => +string\nDBSIZE => :2");
        assert_eq!(client.ask(&[b"RPUSH", b"k", STORED]), ":1");
        assert_eq!(client.say("LPOP k"), format!("${}", STORED.escape_ascii()));
    });
}

#[test]
fn a_list_stays_one_through_export_adoption_and_backup() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let path = |dir: usize, name: &str| dirs[dir].path().join(name).to_str().unwrap().to_owned();
    let has_list =
        |server: &Server| server.client().play("LRANGE q 0 -1 => [$a, $bc]\nGET q => -WRONGTYPE...");
    let first = Server::start(&dirs[0], &BUFFERED);
    first.client().play("RPUSH q a bc => :2\nEK.GET q => -WRONGTYPE...");
    assert!(first.client().ask(&[b"EK.SET", b"k", STORED]).starts_with("-ERR this value is the stored form"));
    assert!(first.stop().0.success());
    assert_eq!(esker(&["get", "--db", &path(0, "db"), "--raw", "q"]), STORED);

    std::fs::write(path(0, "export"), esker(&["scan", "--db", &path(0, "db")])).unwrap();
    esker(&["load", "--db", &path(1, "db"), &path(0, "export")]);
    let second = Server::start(&dirs[1], &BUFFERED);
    has_list(&second);
    esker(&["cluster", "adopt", "default", "--at", &second.http.to_string()]);
    has_list(&second);

    esker(&["cluster", "backup", &path(1, "backup"), "--at", &second.http.to_string()]);
    let third = Server::start(&dirs[2], &BUFFERED);
    esker(&["cluster", "restore", &path(1, "backup"), "--at", &third.http.to_string()]);
    has_list(&third);

    let mut client = third.client();
    client.send(&esker(&["scan", "--db", &path(0, "db"), "--format", "resp"]));
    assert_eq!([client.answer(), client.answer()], [":1", ":2"]);
    has_list(&third);
}

#[test]
fn pushes_through_one_node_reach_clients_of_both_nodes_once() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let servers = two(&dirs, &["--durability", "buffered", "--conflicts", "linearizable"]);
    until(&servers[0], "SET ready 1", "+OK");
    until(&servers[1], "GET ready", "$1");
    let mut waiters =
        [(1, 1), (1, 2), (1, 3), (0, 1)].map(|(node, place)| blocked(&servers[node], "BLPOP q 0", place));
    let mut client = servers[0].client();
    client.play("RPUSH q a b c d e => :5");
    let mut popped = waiters.each_mut().map(Client::answer);
    popped.sort();
    assert_eq!(popped, ["[$q, $a]", "[$q, $b]", "[$q, $c]", "[$q, $d]"]);
    client.play("LRANGE q 0 -1 => [$e]\nBLPOP q other 0 => -CROSSSLOT...\nPEXPIRE q 1 => :1");
    until(&servers[1], "TYPE q", "+none");
    servers.iter().for_each(|server| until_blocked(server, 0));
}

#[test]
fn no_element_goes_to_a_client_that_leaves_during_an_attempt_on_several_nodes() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let flags = ["--conflicts", "linearizable", "--threads", "1", "--request-timeout", "60s"];
    let servers = two(&dirs, &[&BUFFERED[..], &flags].concat());
    until(&servers[1], "SET ready 1", "+OK");
    until(&servers[0], "GET ready", "$1");
    // Attempts to pop keys with the same hash tag run one at a time. So most of these clients disconnect in
    // the middle of an attempt.
    let keys: Vec<String> = (0..30).map(|number| format!("{{tag}}{number}")).collect();
    let wait = |(key, place)| blocked(&servers[0], &format!("BLPOP {key} 0"), place);
    let waiters: Vec<Client> = keys.iter().zip(1..).map(wait).collect();
    // The server has one thread, so this pop runs after each waiting client has made its first attempt.
    servers[0].client().play("LPOP {tag} => _");
    let mut client = servers[1].client();
    client.play("MULTI => +OK");
    keys.iter().for_each(|key| client.play(&format!("RPUSH {key} x => +QUEUED")));
    drop(waiters);
    assert!(client.say("EXEC").starts_with("[:1"));
    until_blocked(&servers[0], 0);
    assert_eq!(client.say(&format!("EXISTS {}", keys.join(" "))), ":30");
}

#[cfg(target_os = "linux")]
#[test]
fn the_system_probes_the_connection_of_a_waiting_client() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &BUFFERED);
    let _waiter = blocked(&server, "BLPOP q 0", 1);
    // The fields checked in `/proc/net/tcp` are the socket's local address, its state (1: connected) and its
    // timer (2: keep-alive).
    let port = format!(":{:04X}", server.resp.port());
    let is_probed = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        fields[1].ends_with(&port) && fields[3] == "01" && fields[5].starts_with("02:")
    };
    assert!(std::fs::read_to_string("/proc/net/tcp").unwrap().lines().any(is_probed));
}

#[test]
fn several_causal_copies_refuse_to_change_a_list() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let servers = two(&dirs, &BUFFERED);
    for command in ["LPUSH q a", "RPOP q", "LTRIM q 0 0", "BLPOP q 0"] {
        let answer = servers[1].client().say(command);
        assert!(answer.contains("--conflicts linearizable"), "{command}: {answer}");
    }
}
