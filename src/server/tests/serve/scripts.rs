//! Tests of scripts in Lua on a single node.

use crate::access::start_with_users;
use crate::client::Client;
use crate::process::Server;
use crate::transactions::on_both;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Runs a script with these keys and arguments, and returns the reply.
#[track_caller]
pub(crate) fn eval(client: &mut Client, script: &str, keys: &[&str], arguments: &[&str]) -> String {
    let count = keys.len().to_string();
    let words = ["EVAL", script, &count].into_iter().chain(keys.iter().chain(arguments).copied());
    client.ask(&words.map(str::as_bytes).collect::<Vec<_>>())
}

/// Runs a quick script under a short time limit. A busy machine can make any script miss that, so it gets
/// further attempts.
#[track_caller]
pub(crate) fn eval_quick(client: &mut Client, script: &str) -> String {
    let mut replies = (0..100).map(|_| eval(client, script, &[], &[]));
    replies.find(|reply| !reply.contains("took longer than")).expect("a quick script never ends in time")
}

/// Runs each script without keys, and checks its reply. An expected reply that ends with `...` matches as a
/// prefix.
#[track_caller]
pub(crate) fn play(client: &mut Client, scripts: &[(&str, &str)]) {
    for (script, expected) in scripts {
        let reply = eval(client, script, &[], &[]);
        match expected.strip_suffix("...") {
            Some(beginning) => assert!(reply.starts_with(beginning), "{script}: {reply}"),
            None => assert_eq!(reply, *expected, "{script}"),
        }
    }
}

#[test]
fn a_lock_is_released_only_by_its_owner() {
    let release =
        "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end";
    on_both(|server| {
        let mut client = server.client();
        client.play("SET lock mine NX PX 60000 => +OK\nSET lock theirs NX PX 60000 => _");
        assert_eq!(eval(&mut client, release, &["lock"], &["theirs"]), ":0");
        assert_eq!(eval(&mut client, release, &["lock"], &["mine"]), ":1");
        client.play("SET lock theirs NX PX 60000 => +OK");
    });
}

#[test]
fn a_rate_limiter_counts_in_a_sliding_window() {
    // The sliding window overlaps a fraction of the previous fixed window. The script adds that fraction of
    // the previous window's count to the current count.
    let acquire = "
        local now, window, limit = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
        local this = math.floor(now / window)
        local current, last = KEYS[1] .. ':' .. this, KEYS[1] .. ':' .. (this - 1)
        local weight = 1 - (now % window) / window
        local used = tonumber(redis.call('GET', current) or 0) + weight * tonumber(redis.call('GET', last) or 0)
        if used >= limit then
            return {0, tostring(used)}
        end
        redis.call('INCR', current)
        redis.call('PEXPIRE', current, 2 * window)
        return {1, tostring(used + 1)}";
    on_both(|server| {
        let mut client = server.client();
        let mut ask = |now: &str| eval(&mut client, acquire, &["limit"], &[now, "60000", "4"]);
        assert_eq!(ask("60000"), "[:1, $1]");
        (0..3).for_each(|_| assert!(ask("61000").starts_with("[:1")));
        assert_eq!(ask("119999"), "[:0, $4]");
        assert_eq!(ask("120000"), "[:0, $4]");
        assert_eq!(ask("150000"), "[:1, $3]");
        assert_eq!(client.say("GET limit:2"), "$1");
        assert!(client.say("PTTL limit:2").len() > 5);
    });
}

/// Scripts and `INCR` increment a key concurrently. The scripts also increment a key that they do not
/// declare. No increment may be lost.
#[test]
fn concurrent_scripts_lose_nothing() {
    let script = "
        redis.call('set', KEYS[1], (redis.call('get', KEYS[1]) or 0) + 1)
        return redis.call('set', 'undeclared', (redis.call('get', 'undeclared') or 0) + 1)";
    on_both(|server| {
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    let mut client = server.client();
                    for _ in 0..100 {
                        assert_eq!(eval(&mut client, script, &["n"], &[]), "+OK");
                        assert!(client.say("INCR n").starts_with(':'));
                    }
                });
            }
        });
        server.client().play("MGET n undeclared => [$1600, $800]");
    });
}

#[test]
fn others_see_all_writes_of_a_script_or_none() {
    let script =
        "for _, key in ipairs(KEYS) do redis.call('incr', key) end return redis.call('mget', unpack(KEYS))";
    on_both(|server| {
        let done = AtomicBool::new(false);
        let is_one_value = |reply: &str| {
            let values: Vec<&str> = reply.trim_matches(['[', ']']).split(", ").collect();
            values.iter().all(|value| *value == values[0])
        };
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let mut reader = server.client();
                while !done.load(Ordering::Relaxed) {
                    let reply = reader.say("MGET a b c");
                    assert!(is_one_value(&reply), "{reply}");
                }
            });
            let mut client = server.client();
            for _ in 0..200 {
                let reply = eval(&mut client, script, &["a", "b", "c"], &[]);
                assert!(is_one_value(&reply), "{reply}");
            }
            done.store(true, Ordering::Relaxed);
        });
    });
}

#[test]
fn values_are_converted_as_in_redis() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--durability", "buffered"]);
    let mut client = server.client();
    play(
        &mut client,
        &[
            ("return 3.99", ":3"),
            ("return {1, {2, 'x', false, true}, 3.7, nil, 5}", "[:1, [:2, $x, _, :1], :3]"),
            ("return {ok = 'fine'}", "+fine"),
            ("return {err = 'MY error'}", "-MY error"),
            ("return redis.error_reply('single')", "-ERR single"),
            ("return redis.status_reply('TEST')", "+TEST"),
            ("return redis.call('get', 'none') == false", ":1"),
            ("return redis.call('set', 'a', 0.1)['ok']", "$OK"),
            ("return redis.call('get', 'a')", "$0.10000000000000001"),
            ("return redis.call('mget', 'a', 'none', 'b')", "[$0.10000000000000001, _, _]"),
            ("redis.setresp(3) return redis.call('get', 'none') == nil", ":1"),
            ("return {double = 3.5}", "$3.5"),
            ("return {map = {a = 1}}", "[$a, :1]"),
            ("return redis.sha1hex('')", "$da39a3ee5e6b4b0d3255bfef95601890afd80709"),
            (
                "return cjson.encode({a = {1, 2.5, 'x/y', cjson.null, {}}})",
                "${\\\"a\\\":[1,2.5,\\\"x\\\\/y\\\",null,{}]}",
            ),
            ("return cjson.decode('{\"a\":[1,null,\"x\"]}').a", "[:1, _, $x]"),
            ("return bit.tohex(bit.bor(1, 2, 256))", "$00000103"),
        ],
    );
    // `mlua` can hold only a few thousand Lua values at once. That limit must not apply to scripts.
    let many =
        "local keys = {} for i = 1, 5000 do keys[i] = 'k' .. i end return redis.call('mget', unpack(keys))";
    assert_eq!(eval(&mut client, many, &[], &[]).matches('_').count(), 5000);
    let many = "local t = {} for i = 1, 20000 do t[i] = 'x' end return t";
    assert_eq!(eval(&mut client, many, &[], &[]).matches('x').count(), 20_000);
    assert_eq!(eval(&mut client, "return {KEYS, ARGV}", &["k"], &["v", "w"]), "[[$k], [$v, $w]]");
    client.send(b"HELLO 3\r\n");
    client.resp3 = true;
    client.answer();
    play(&mut client, &[("return {map = {a = 1}}", "{$a: :1}"), ("return {1, false}", "[:1, _]")]);
}

#[test]
fn a_script_is_kept_for_evalsha() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--durability", "buffered"]);
    let mut client = server.client();
    let digest = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    assert_eq!(client.say(&format!("EVALSHA {digest} 0")), "-NOSCRIPT No matching script. Please use EVAL.");
    assert_eq!(client.ask(&[b"SCRIPT", b"LOAD", b"return 1"]), format!("${digest}"));
    client.play(&format!(
        "
        EVALSHA {digest} 0 => :1
        EVALSHA_RO {digest} 0 => :1
        SCRIPT EXISTS {digest} abc => [:1, :0]
        SCRIPT FLUSH => +OK
        SCRIPT EXISTS {digest} => [:0]
        SCRIPT KILL => -NOTBUSY No scripts in execution right now.
        COMMAND GETKEYS EVAL x 2 a b c => [$a, $b]
        "
    ));
    play(&mut client, &[("return 1", ":1"), ("return 1 +", "-ERR Error compiling script (new function)...")]);
    client.play(&format!("SCRIPT EXISTS {digest} => [:1]"));
}

#[test]
fn what_a_script_wrote_before_an_error_stays() {
    on_both(|server| {
        let mut client = server.client();
        let script = "redis.call('set', 'a', 'x') redis.call('incr', 'a') redis.call('set', 'a', 'y')";
        let error = "-ERR value is not an integer or out of range script: ...";
        play(
            &mut client,
            &[(script, error), ("return redis.pcall('incr', 'a').err", "$ERR value is not...")],
        );
        play(
            &mut client,
            &[("redis.call('rename', 'missing', 'b') redis.call('set', 'c', 1)", "-ERR no such key...")],
        );
        client.play("GET a => $x\nEXISTS c => :0");
        assert!(
            client.ask(&[b"EVAL_RO", b"return redis.call('set', 'a', 1)", b"0"]).starts_with("-ERR Write")
        );
        client.play("GET a => $x");
    });
}

#[test]
fn scripts_cannot_affect_each_other_or_the_machine() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--threads", "1"]);
    let missing = "-ERR user_script:1: Script attempted to access nonexistent global variable...";
    play(
        &mut server.client(),
        &[
            ("x = 1", "-ERR user_script:1: Attempt to modify a readonly table..."),
            ("return x", missing),
            ("return os.execute('true')", missing),
            ("return io", missing),
            ("return require", missing),
            ("return loadfile", missing),
            ("return debug", missing),
            ("return setfenv", missing),
            (
                "rawset(string, 'len', 1) rawset(table, 'concat', 1) rawset(redis, 'sha1hex', 1) rawset(_G, 'tostring', 1) return 1",
                ":1",
            ),
            (
                "return {string.len('ab'), ('ab'):len(), table.concat({1, 2}), tostring(1), #redis.sha1hex('')}",
                "[:2, :2, $12, $1, :40]",
            ),
            (
                "cjson.encode_number_precision(1) math.randomseed(1) redis.setresp(3) return math.random(1e6)",
                ":41631",
            ),
            (
                "return {cjson.encode(1.25), math.random(1e9) == 454492445, redis.call('get', 'x') == nil}",
                "[$1.25, _, _]",
            ),
            ("return getmetatable('') or getmetatable(_G)", "_"),
            ("return loadstring('return KEYS')()", "[]"),
            ("return loadstring(string.dump(function() end))", "_"),
            ("return loadstring('y = 1')()", "-ERR [string \"y = 1\"]:1: Attempt to modify..."),
        ],
    );
}

const ENDLESS: [&str; 5] = [
    "while true do end",
    "redis.call('set', 'a', 1) while true do redis.call('incr', 'a') end",
    "while true do pcall(function() while true do end end) end",
    "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
    "local t = {1} for i = 1, 60 do t = {t, t, t} end return t",
];

/// Whether a script has ended because its reply is too large. The last of [`ENDLESS`] does, if it gets enough
/// time.
fn is_too_large(reply: &str) -> bool {
    reply.starts_with("-ERR nothing of the script was done: its answer takes more than")
}

#[test]
fn a_script_that_does_not_end_is_stopped() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--threads", "1", "--script-time-limit", "300ms"]);
    let stopped = "-ERR nothing of the script was done: it took longer than the 300 ms";
    let mut client = server.client();
    for script in ENDLESS {
        let reply = eval(&mut client, script, &[], &[]);
        assert!(reply.starts_with(stopped), "{script}: {reply}");
        assert_eq!(client.say("GET a"), "_", "{script}");
    }
}

/// Each script runs until the other client kills it. If that client had to wait, the time limit would end the
/// script instead.
#[test]
fn a_script_that_does_not_end_disturbs_nobody() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--threads", "1", "--script-time-limit", "60s"]);
    let (mut client, mut other) = (server.client(), server.client());
    for script in ENDLESS {
        std::thread::scope(|scope| {
            let running = scope.spawn(|| eval(&mut client, script, &[], &[]));
            while !running.is_finished() {
                for _ in 0..20 {
                    other.play("SET a 0 => +OK\nGET a => $0");
                    std::thread::sleep(Duration::from_millis(10));
                }
                other.say("SCRIPT KILL");
            }
            let reply = running.join().unwrap();
            assert!(reply.ends_with("with SCRIPT KILL.") || is_too_large(&reply), "{script}: {reply}");
        });
        assert_eq!(client.say("GET a"), "$0", "{script}");
    }
}

/// The time limit also stops scripts in functions that Lua cannot interrupt, such as a pattern search. Other
/// clients are served meanwhile.
#[test]
fn what_runs_outside_of_lua_is_stopped_too() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--threads", "1", "--script-time-limit", "300ms"]);
    let (mut client, mut other) = (server.client(), server.client());
    for script in [
        "return ('a'):rep(60):find('.-.-.-.-.-.-.-.-.-.-.-.-b')",
        "return (('a'):rep(45)):find(('a?'):rep(45)..('a'):rep(45))",
        "return (('('):rep(1000000)):find('%b()')",
        "local function f(n) return function() for i=1,500 do if n>0 then coroutine.wrap(f(n-1))() end end end end f(5)()",
        "return ('a'):rep(100000):find('[' .. ('b'):rep(10000000) .. ']')",
        "return ('a'):rep(100000):find('%f[' .. ('b'):rep(10000000) .. ']')",
        "while true do string.rep('', 2147483647) end",
        "local t = {} for i = 1, 300000 do t[i] = i end while true do table.insert(t, 1, 0) end",
    ] {
        client.send(&crate::client::request(&[b"EVAL", script.as_bytes(), b"0"]));
        std::thread::sleep(Duration::from_millis(50));
        other.play("SET a 1 => +OK\nGET a => $1");
        assert_eq!(eval_quick(&mut other, "return redis.call('incr', 'a')"), ":2");
        let reply = client.answer();
        assert!(reply.contains("took longer than the 300 ms"), "{script}: {reply}");
    }
    // All scripts of a transaction share one time limit. Each of these takes a third of it.
    let script = "
        local function now() local time = redis.call('time') return time[1] * 1e6 + time[2] end
        local began = now()
        while now() < began + 100000 do end";
    client.play("MULTI => +OK");
    for _ in 0..20 {
        assert_eq!(eval(&mut client, script, &["k"], &[]), "+QUEUED");
    }
    assert!(
        client
            .say("EXEC")
            .starts_with("-ERR nothing of the transaction was done: it took longer than the 300 ms")
    );
}

#[test]
fn a_script_that_takes_too_much_memory_is_stopped() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--script-time-limit", "60s", "--client-output-limit", "1MiB"]);
    let mut client = server.client();
    let memory = "-ERR nothing of the script was done: it needs more than 64 MiB of memory";
    play(
        &mut client,
        &[
            ("redis.call('set', 'a', 1) return ('x'):rep(1e9)", memory),
            ("local t = {} for i = 1, 1e9 do t[i] = i end", memory),
            ("return #('a'):rep(1e6):gsub('.+', ('%0'):rep(1e5))", memory),
            ("local t = ('x'):rep(1e5) for i = 1, 60 do t = {t, t, t} end return cjson.encode(t)", memory),
            (
                "local s,t=('x'):rep(1000000),{} for i=1,5000 do t[i]=s end return redis.call('mget',unpack(t))",
                memory,
            ),
            ("return ('x'):rep(2e6)", "-ERR nothing of the script was done: its answer takes more than..."),
            ("return 1", ":1"),
        ],
    );
    client.play("GET a => _");
}

#[test]
fn a_running_script_can_be_killed() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--script-time-limit", "60s"]);
    let (mut client, mut other) = (server.client(), server.client());
    std::thread::scope(|scope| {
        let running =
            scope.spawn(|| eval(&mut client, "redis.call('set', 'a', 1) while true do end", &[], &[]));
        while other.say("SCRIPT KILL") != "+OK" {
            std::thread::sleep(Duration::from_millis(10));
        }
        assert!(running.join().unwrap().ends_with("Script killed by user with SCRIPT KILL."));
    });
    other.play("GET a => _");
    // A stopping server does not wait for scripts.
    client.send(b"EVAL \"while true do end\" 0\r\n");
    while other.say("SCRIPT KILL") != "+OK" {
        std::thread::sleep(Duration::from_millis(10));
        client.send(b"EVAL \"while true do end\" 0\r\n");
    }
    client.send(b"EVAL \"while true do end\" 0\r\n");
    let began = Instant::now();
    assert!(server.stop().0.success());
    assert!(began.elapsed() < Duration::from_secs(30));
}

#[test]
fn scripts_run_in_transactions() {
    on_both(|server| {
        let mut client = server.client();
        client.play("MULTI => +OK\nSET a 1 => +QUEUED");
        let script = "redis.call('incr', KEYS[1]) return redis.call('get', KEYS[1])";
        assert_eq!(eval(&mut client, script, &["a"], &[]), "+QUEUED");
        assert_eq!(eval(&mut client, "return redis.call('get', 'b')", &[], &[]), "+QUEUED");
        client.play("INCR a => +QUEUED\nEXEC => [+OK, $2, _, :3]\nGET a => $3");
    });
}

#[test]
fn a_script_has_the_rights_of_its_user() {
    let dir = tempfile::tempdir().unwrap();
    let server = start_with_users(&dir);
    let mut writer = server.client();
    writer.play("AUTH writer w => +OK\nSELECT 1 => +OK\nSET k v => +OK");
    let mut reader = server.client();
    reader.play("AUTH reader r => +OK");
    play(
        &mut reader,
        &[("return 1", "-NOPERM User reader has no permissions to access the keyspace 'default'...")],
    );
    reader.play("SELECT 1 => +OK");
    play(
        &mut reader,
        &[
            ("return redis.call('get', 'k')", "$v"),
            (
                "return redis.call('set', 'k', 'w')",
                "-NOPERM User reader has no permissions to run the 'set' command...",
            ),
            (
                "return redis.pcall('del', 'k')",
                "-NOPERM User reader has no permissions to run the 'del' command",
            ),
            ("return redis.call('select', 0)", "-ERR This Redis command is not allowed from script..."),
            (
                "return redis.call('auth', 'writer', 'w')",
                "-ERR This Redis command is not allowed from script...",
            ),
            (
                "return redis.call('config', 'get', '*')",
                "-ERR This Redis command is not allowed from script...",
            ),
            (
                "return redis.call('eval', 'return 1', 0)",
                "-ERR This Redis command is not allowed from script...",
            ),
        ],
    );
    reader.play("SCRIPT FLUSH => -NOPERM User reader...\nSCRIPT KILL => -NOPERM User reader...\nGET k => $v");
}
