//! Tests of scripts beside transactions and other clients: on a single node, a plain keyspace, a cache and a
//! cluster.

use crate::client::{Client, request, words};
use crate::process::Server;
use crate::scripts::eval;
use crate::siblings::two;
use crate::transactions::on_both;
use std::sync::atomic::{AtomicBool, Ordering};

const FLAGS: [&str; 6] =
    ["--durability", "buffered", "--script-time-limit", "20s", "--max-pair-bytes", "1KiB"];

/// Code that keeps a script busy for `ARGV[1]` milliseconds.
const BUSY: &str = "
    local function now() local time = redis.call('time') return time[1] * 1e3 + time[2] / 1e3 end
    local began = now()
    while now() < began + ARGV[1] do end";

/// Runs a test on each kind of keyspace that has scripts. The test gets the nodes.
fn on_all(test: impl Fn(&[Server])) {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    test(&[Server::start(&dirs[0], &FLAGS)]);
    test(&[Server::start_plain(&dirs[1], &FLAGS)]);
    test(&[Server::start(&dirs[2], &[&FLAGS[2..], &["--maxmemory", "64MiB", "--durability=none"]].concat())]);
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let nodes = two(&dirs, &[&FLAGS[..], &["--conflicts", "linearizable"]].concat());
    nodes.iter().for_each(|node| node.client().play("SET first write => +OK"));
    test(&nodes);
}

/// Runs a transaction that decrements `{a}from`, and then runs a script with the key `{a}to`. Returns the
/// reply to `EXEC`.
fn transfer(client: &mut Client, script: &str) -> String {
    client.play("MSET {a}from 1 {a}to 0 => +OK\nMULTI => +OK\nDECR {a}from => +QUEUED");
    assert_eq!(eval(client, script, &["{a}to"], &["150"]), "+QUEUED");
    client.say("EXEC")
}

#[test]
fn a_transaction_with_a_script_is_done_whole_or_not_at_all() {
    on_all(|nodes| {
        let mut client = nodes[0].client();
        let credit = "redis.call('incr', KEYS[1])";
        assert_eq!(transfer(&mut client, &format!("{BUSY} return {credit}")), "[:0, :1]");
        client.play("MGET {a}from {a}to => [$0, $1]");
        let undeclared = transfer(&mut client, &format!("{credit} return redis.pcall('incr', '{{a}}other')"));
        assert_eq!(undeclared, "[:0, :1]");
        if nodes.len() > 1 {
            let foreign =
                transfer(&mut client, &format!("{credit} return redis.pcall('incr', '{{b}}other')"));
            assert!(foreign.starts_with("-ERR nothing of the transaction was done: CROSSSLOT"), "{foreign}");
            client.play("MGET {a}from {a}to => [$1, $0]");
        }
        for (refused, why) in [
            ("redis.call('scan', 0)", "not allowed from script"),
            ("return redis.pcall('select', 1)", "not allowed from script"),
            ("redis.call('pfadd', KEYS[1], 1)", "Unknown Redis command"),
            ("redis.call('memory', 'stats')", "Unknown Redis command"),
            ("redis.call('append', KEYS[1], ('x'):rep(2000))", "max-pair-bytes"),
            ("string.find(('a'):rep(300), ('a?'):rep(300))", "too complex"),
            ("local s = 'x' while true do s = s .. s end", "64 MiB"),
        ] {
            let script = format!("{credit} {refused}");
            let reply = transfer(&mut client, &script);
            assert!(
                reply.starts_with("-ERR nothing of the transaction was done") && reply.contains(why),
                "{reply}"
            );
            assert!(eval(&mut client, &script, &["{a}to"], &[]).contains(why));
            client.play("MGET {a}from {a}to => [$1, $0]");
        }
        // An error that Redis also gives leaves the rest alone, and so does a refusal that the script
        // handles.
        assert!(
            transfer(&mut client, &format!("{credit} redis.pcall('info') return 7")).starts_with("[:0, :7]")
        );
        assert!(
            transfer(&mut client, &format!("{credit} error('x')")).starts_with("[:0, -ERR user_script:1: x")
        );
        client.play(&format!(
            "
            MGET {{a}}from {{a}}to => [$0, $1]
            MULTI => +OK
            DECR {{a}}from => +QUEUED
            SET {{a}}to {} => +QUEUED
            EXEC => -ERR nothing of the transaction was done: the pair has 2005 bytes...
            GET {{a}}from => $0
            ",
            "x".repeat(2000)
        ));
    });
}

#[test]
fn a_slow_script_does_not_starve_beside_writers() {
    let script =
        format!("local before = redis.call('get', KEYS[1]) {BUSY} return redis.call('incr', KEYS[2])");
    let hidden = "redis.call('incr', '{a}hot')";
    on_all(|nodes| {
        let done = AtomicBool::new(false);
        let mut writes = vec![request(&words("INCR {a}hot")), request(&words("SET {a}hot 0"))];
        if nodes.len() == 1 {
            writes.push(request(&[b"EVAL", hidden.as_bytes(), b"0"]));
        }
        let replies = std::thread::scope(|scope| {
            for (node, write) in nodes.iter().flat_map(|node| writes.iter().map(move |write| (node, write))) {
                let (mut writer, done) = (node.client(), &done);
                scope.spawn(move || {
                    while !done.load(Ordering::Relaxed) {
                        writer.send(write);
                        writer.answer();
                        std::thread::sleep(std::time::Duration::from_millis(1));
                    }
                });
            }
            let mut client = nodes[0].client();
            while client.say("GET {a}hot") == "_" {}
            let alone = eval(&mut client, &script, &["{a}hot", "{a}runs"], &["60"]);
            client.say("MULTI");
            eval(&mut client, &script, &["{a}hot", "{a}runs"], &["60"]);
            let replies = [alone, client.say("EXEC")];
            done.store(true, Ordering::Relaxed);
            replies
        });
        assert_eq!(replies, [":1", "[:2]"]);
    });
}

#[test]
fn a_slow_script_does_not_starve_beside_keys_that_expire() {
    on_both(|server| {
        let mut client = server.client();
        eval(&mut client, "for i = 1, 500 do redis.call('set', i, 1, 'px', 10 * i) end", &[], &[]);
        let script =
            format!("for i = 1, 500 do redis.call('get', i) end {BUSY} return redis.call('incr', 'runs')");
        client.play("CONFIG RESETSTAT => +OK");
        assert_eq!(eval(&mut client, &script, &[], &["40"]), ":1");
        // The runs that were given up are not counted.
        assert!(client.say("INFO commandstats").contains("cmdstat_get:calls=500,"));
    });
}

#[test]
fn a_long_script_honours_watches_and_wakes_clients() {
    on_both(|server| {
        let (mut client, mut other) = (server.client(), server.client());
        let script = format!("{BUSY} return redis.call('rpush', 'queue', 'x')");
        let mut run = |other: &mut Client, meanwhile: &str| {
            client.play("WATCH watched => +OK\nMULTI => +OK");
            eval(&mut client, &script, &[], &["30"]);
            other.play(meanwhile);
            client.say("EXEC")
        };
        assert_eq!(run(&mut other, "SET watched 1 => +OK"), "_");
        other.send(b"BLPOP queue 0\r\n");
        assert_eq!(run(&mut other, ""), "[:1]");
        assert_eq!(other.answer(), "[$queue, $x]");
    });
}

#[test]
fn watches_and_copies_reach_other_databases() {
    on_both(|server| {
        let (mut client, mut other) = (server.client(), server.client());
        client.play(
            "
            SET a 1 EX 100 => +OK
            COPY a b DB 1 => :1
            COPY a b DB 1 => :0
            WATCH a => +OK
            SELECT 1 => +OK
            TTL b => :...
            MULTI => +OK
            INCR b => +QUEUED
            EXEC => [:2]
            SELECT 0 => +OK
            WATCH a => +OK
            SELECT 1 => +OK
            MULTI => +OK
            INCR b => +QUEUED
            ",
        );
        other.play("SET a 2 => +OK");
        client.play(
            "
            EXEC => _
            MULTI => +OK
            INCR b => +QUEUED
            COPY b c DB 0 => +QUEUED
            EXEC => -ERR nothing of the transaction was done: COPY to another database works only...
            GET b => $2
            ",
        );
    });
}

/// The processor time that a server has used, in hundredths of a second.
fn ticks(server: &Server) -> u64 {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", server.child.id())).unwrap();
    stat.rsplit(") ")
        .next()
        .unwrap()
        .split(' ')
        .skip(11)
        .take(2)
        .map(|ticks| ticks.parse::<u64>().unwrap())
        .sum()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn edits_in_a_script_cost_no_more_on_a_long_value() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(
        &dir,
        &[&FLAGS[..4], &["--max-pair-bytes", "8MiB", "--memory-budget", "256MiB"]].concat(),
    );
    let mut client = server.client();
    let fill = "
        local element, elements = ('x'):rep(2000), {}
        for i = 1, ARGV[1] do elements[i] = element end
        redis.call('rpush', KEYS[1], unpack(elements))
        redis.call('setrange', KEYS[2], 2000 * ARGV[1], 'x')";
    let edit = "
        for i = 1, 300 do
            for _, call in ipairs({
                {'rpush', i}, {'lpush', i}, {'lset', 0, i}, {'lindex', 0}, {'lrange', 0, 0}, {'lrem', 1, i}, {'llen'},
                {'ltrim', 0, -1}, {'rpop'}, {'expire', 100}, {'type'},
            }) do redis.call(call[1], KEYS[1], unpack(call, 2)) end
            for _, call in ipairs({
                {'append', i}, {'setbit', i, 1}, {'getbit', i}, {'setrange', i, 'y'}, {'getrange', 0, 1}, {'strlen'}, {'ttl'},
            }) do redis.call(call[1], KEYS[2], unpack(call, 2)) end
        end
        return 1";
    let [short, long] = [["l1", "s1", "2"], ["l2", "s2", "3000"]].map(|[list, text, elements]| {
        assert_eq!(eval(&mut client, fill, &[list, text], &[elements]), "_");
        let before = ticks(&server);
        assert_eq!(eval(&mut client, edit, &[list, text], &[]), ":1");
        ticks(&server) - before
    });
    assert!(long <= 2 * short + 30, "{long} ticks on values of 6 MB, and {short} on values of 4 kB");
}

#[test]
fn only_commands_that_show_keys_count_as_hits_and_misses() {
    on_all(|nodes| {
        let mut client = nodes[0].client();
        let mut counts = |commands: &[&str]| {
            commands.iter().for_each(|command| assert!(!client.say(command).starts_with('-'), "{command}"));
            let info = client.say("INFO stats");
            let count = |name| info.split(name).nth(1).unwrap().split('\\').next().unwrap().to_owned();
            [count("keyspace_hits:"), count("keyspace_misses:")]
        };
        assert_eq!(
            counts(&["SETEX a 100 1", "INCR a", "SET b 1 NX", "EXPIRE a 100", "RPUSH l x", "DEL b"]),
            ["0", "0"]
        );
        assert_eq!(counts(&["GET a", "MGET a b", "EXISTS b", "LLEN l", "GETDEL b"]), ["3", "3"]);
        assert_eq!(counts(&["CONFIG RESETSTAT", "EVAL return(redis.call('get',KEYS[1])) 1 a"]), ["1", "0"]);
    });
}
