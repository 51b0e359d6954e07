//! Tests of streams: reads that wait, groups across a crash and an export, and the examples of the manual.
//! The module `redis` compares the replies of all stream commands with those of Redis.

use crate::client::{Client, request, words};
use crate::process::Server;
use crate::transactions::on_both;
use std::process::Command;
use std::time::{Duration, Instant};

/// Sends each command from a new client, and returns once all of them wait.
#[track_caller]
fn blocked<const N: usize>(server: &Server, commands: [&str; N]) -> [Client; N] {
    let clients = commands.map(|command| {
        let mut client = server.client();
        client.send(&request(&words(command)));
        client
    });
    let (mut observer, end) = (server.client(), Instant::now() + Duration::from_secs(60));
    while !observer.say("INFO clients").contains(&format!("blocked_clients:{N}\\r")) {
        assert!(Instant::now() < end, "{commands:?} do not all wait");
        std::thread::sleep(Duration::from_millis(2));
    }
    clients
}

#[test]
fn an_entry_goes_to_each_waiting_reader_and_to_one_consumer_of_each_group() {
    on_both(|server| {
        let mut client = server.client();
        client.play("XADD s 1 old x => $1-0\nXGROUP CREATE s g $ => +OK\nXGROUP CREATE s h $ => +OK");
        let [mut later, mut plain, mut one, mut two, mut other] = blocked(
            server,
            [
                "XREAD BLOCK 0 STREAMS s 2",
                "XREAD BLOCK 0 STREAMS none s $ $",
                "XREADGROUP GROUP g one COUNT 1 BLOCK 0 STREAMS s >",
                "XREADGROUP GROUP g two COUNT 1 BLOCK 0 STREAMS s >",
                "XREADGROUP GROUP h one BLOCK 0 STREAMS s >",
            ],
        );
        let [second, third] = ["[[$s, [[$2-0, [$a, $b]]]]]", "[[$s, [[$3-0, [$c, $d]]]]]"];
        // The stream does not grow, and `$` still stands for the id that it had at first.
        client.play("SET none text => +OK\nXADD s MAXLEN 1 2 a b => $2-0");
        assert_eq!([plain.answer(), other.answer()], [second, second]);
        client.play("XADD s 3 c d => $3-0");
        let mut shared = [one.answer(), two.answer()];
        shared.sort();
        assert_eq!(shared, [second, third]);
        assert_eq!(later.answer(), third);
        client.play("XPENDING s g => [:2, $2-0, $3-0, [[$one, $1], [$two, $1]]]");
    });
}

#[test]
fn a_wait_ends_with_its_timeout_its_group_or_its_stream() {
    on_both(|server| {
        let (mut client, read) = (server.client(), "XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
        for (end, error) in [
            ("XGROUP DESTROY s g => :1", "-NOGROUP the consumer group"),
            ("DEL s => :1", "-UNBLOCKED the stream"),
        ] {
            client.play("XGROUP CREATE s g $ MKSTREAM => +OK");
            let [mut consumer] = blocked(server, [read]);
            client.play(end);
            assert!(consumer.answer().starts_with(error), "{end}");
        }
        client.play("XGROUP CREATE s g $ MKSTREAM => +OK\nXREAD BLOCK 1 STREAMS s $ => _");
        // A poll that finds nothing writes nothing, so it does not break the watch.
        client.play("WATCH s => +OK");
        server
            .client()
            .play("XREADGROUP GROUP g c BLOCK 1 STREAMS s > => _\nXAUTOCLAIM s g c 0 0 => [$0-0, [], []]");
        client.play(&format!("MULTI => +OK\n{read} => +QUEUED\nEXEC => [_]"));
    });
}

/// All that a stream holds, but for the times at which its consumers were seen.
fn state(client: &mut Client, key: &str) -> String {
    let full = client.say(&format!("XINFO STREAM {key} FULL COUNT 0"));
    full.split("$seen-time, :").map(|part| part.trim_start_matches(|c: char| c.is_ascii_digit())).collect()
}

#[test]
fn groups_survive_a_crash_and_an_export() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--durability", "buffered"]);
    let mut client = server.client();
    // That many entries are in pages, and so are the pending ones.
    client.send(&request(&words("XADD s 0-* field a-value-of-some-length")).repeat(2000));
    assert!((1..=2000).all(|number| client.answer() == format!("$0-{number}")));
    client.play(
        "
        XGROUP CREATE s g 0 => +OK
        XGROUP CREATE s h 0-3 => +OK
        XGROUP CREATECONSUMER s h idle => :1
        XREADGROUP GROUP g one COUNT 1500 STREAMS s > => [[$s, [[$0-1, ...
        XREADGROUP GROUP h one COUNT 10 STREAMS s > => [[$s, [[$0-4, ...
        XCLAIM s g two 0 0-7 0-900 RETRYCOUNT 5 JUSTID => [$0-7, $0-900]
        XACK s g 0-2 0-800 => :2
        XDEL s 0-9 0-900 0-2000 => :3
        XTRIM s MINID 0-6 => :5
        XADD empty 5 a b => $5-0
        XGROUP CREATE empty g 0 => +OK
        XREADGROUP GROUP g one STREAMS empty > => [[$empty, [[$5-0, [$a, $b]]]]]
        XTRIM empty MAXLEN 0 => :1
        ",
    );
    let states = |server: &Server| ["s", "empty"].map(|key| state(&mut server.client(), key));
    let (before, db) = (states(&server), server.kill());
    let scan = Command::new(env!("CARGO_BIN_EXE_esker"))
        .args(["scan", "--db", &db, "--format", "resp"])
        .output()
        .unwrap();
    assert!(scan.status.success(), "{scan:?}");

    let other = tempfile::tempdir().unwrap();
    let copy = Server::start(&other, &["--durability", "buffered"]);
    let mut loader = copy.client();
    loader.send(&[scan.stdout, request(&words("PING"))].concat());
    std::iter::repeat_with(|| loader.answer())
        .take_while(|answer| answer != "+PONG")
        .for_each(|answer| assert!(!answer.starts_with('-'), "{answer}"));

    for server in [Server::start_in(&db, &[]), copy] {
        assert_eq!(states(&server), before);
        server.client().play(
            "
            XPENDING s g => [:1498, $0-1, $0-1500, [[$one, $1496], [$two, $2]]]
            XREADGROUP GROUP g two STREAMS s 0 => [[$s, [[$0-7, [$field, $a-value-of-some-length]], [$0-900, _]]]]
            XREADGROUP GROUP g two COUNT 1 STREAMS s > => [[$s, [[$0-1501, ...
            XADD s 0-* a b => $0-2001
            ",
        );
    }
}

#[test]
fn the_examples_of_the_manual_give_its_answers() {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/server/streams.md"))
        .unwrap();
    let lines: Vec<&str> = page.lines().collect();
    let examples: Vec<_> =
        lines.windows(2).filter_map(|pair| Some((pair[0].strip_prefix("> ")?, pair[1]))).collect();
    assert!(examples.len() > 10);
    on_both(|server| {
        let mut client = server.client();
        for (command, expected) in &examples {
            let parts = command.split('"').enumerate();
            let args: Vec<&[u8]> = parts
                .flat_map(|(at, part)| if at % 2 == 1 { vec![part.as_bytes()] } else { words(part) })
                .collect();
            // The manual shows no types.
            let answer = format!(" {}", client.ask(&args))
                .replace(['$', '+'], "")
                .replace(" :", " ")
                .replace("[:", "[");
            assert_eq!(answer.trim_start(), *expected, "{command}");
        }
    });
}
