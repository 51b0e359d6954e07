//! Tests with many clients, and with clients that do not read their replies.

use crate::client::{Client, request};
use crate::process::Server;
use std::io::Write as _;
use std::time::Duration;

/// `ESKER_IDLE` sets the number of connections, which is 300 by default.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn idle_connections_cost_little() {
    let count: usize = std::env::var("ESKER_IDLE").map_or(300, |n| n.parse().unwrap());
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &[]);
    let mut first = server.client();
    assert_eq!(first.say("PING"), "+PONG");
    let before = server.resident_bytes();
    let mut clients: Vec<Client> = (0..count).map(|_| server.client()).collect();
    for client in &mut clients {
        assert_eq!(client.say("PING"), "+PONG");
    }
    let each = server.resident_bytes().saturating_sub(before) / count as u64;
    println!("{count} connections, {each} bytes each");
    assert!(each < 16 << 10, "{each} bytes for each of {count} idle connections");
    assert!(first.say("INFO clients").contains(&format!("connected_clients:{}", count + 1)));
    let (status, _) = server.stop();
    assert!(status.success());
    assert!(clients.iter_mut().all(|client| client.try_answer().is_none()));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn a_client_that_reads_no_replies_is_disconnected() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--durability", "buffered", "--client-write-timeout", "500ms"]);
    let mut client = server.client();
    let value = vec![b'v'; 10_000];
    assert_eq!(client.ask(&[b"SET", b"k", &value]), "+OK");
    let before = server.resident_bytes();
    let mut slow = server.client();
    slow.stream.set_write_timeout(Some(Duration::from_secs(60))).unwrap();
    // The replies would take ten gigabytes, and none is read. The server must stop reading, and then close
    // the connection.
    let gets = request(&[b"GET", b"k"]).repeat(1_000_000);
    assert!(slow.stream.write_all(&gets).is_err(), "the server took requests without end");
    let grown = server.resident_bytes().saturating_sub(before);
    assert!(grown < 32 << 20, "the server grew by {grown} bytes");
    assert_eq!(client.say("PING"), "+PONG");
    let (_, log) = server.stop();
    assert!(log.contains("it took none of") && log.contains("client-write-timeout"), "{log}");
}

#[test]
fn an_answer_beyond_the_limit_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--durability", "buffered", "--client-output-limit", "64KiB"]);
    let mut client = server.client();
    let value = vec![b'v'; 10_000];
    assert_eq!(client.ask(&[b"SET", b"k", &value]), "+OK");
    let mget: Vec<&[u8]> = [&b"MGET"[..]].into_iter().chain([&b"k"[..]; 10]).collect();
    client.send(&request(&mget));
    assert!(client.answer().starts_with("-ERR the values have 100000 bytes, more than the 65536"));
    assert_eq!(client.say("STRLEN k"), ":10000");
}

#[test]
fn clients_over_the_limit_get_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--max-clients", "2"]);
    let (mut a, mut b) = (server.client(), server.client());
    assert_eq!((a.say("PING"), b.say("PING")), ("+PONG".to_owned(), "+PONG".to_owned()));
    let mut c = server.client();
    assert_eq!(c.answer(), "-ERR max number of clients reached");
    assert_eq!(c.try_answer(), None);
    drop(a);
    loop {
        let mut d = server.client();
        d.send(b"PING\r\n");
        if d.answer() == "+PONG" {
            break;
        }
    }
}

#[test]
fn counters_are_exact_among_many_writers() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--durability", "buffered"]);
    let rounds = esker_test_depth::by_depth(100, 500);
    let threads: Vec<_> = (0..8)
        .map(|t| {
            let mut client = server.client();
            std::thread::spawn(move || {
                let mut set = 0;
                for i in 0..rounds {
                    assert!(client.say("INCR n").starts_with(':'));
                    client.say("APPEND a x");
                    // Mixes blind writes with the read-modify-writes, which must stay exact.
                    if i % 50 == t {
                        assert_eq!(client.say("SET blind 0"), "+OK");
                    }
                    client.say("INCR blind");
                    set += i64::from(client.say(&format!("SET once:{i} {t} NX")) == "+OK");
                }
                set
            })
        })
        .collect();
    let set: i64 = threads.into_iter().map(|t| t.join().unwrap()).sum();
    let mut client = server.client();
    assert_eq!(client.say("GET n"), format!("${}", 8 * rounds));
    assert_eq!(client.say("STRLEN a"), format!(":{}", 8 * rounds));
    assert_eq!(set, rounds);
}
