//! Tests that no script ends or stops the server, whatever it passes to the functions that it can reach.
//!
//! A client gets its error at the time limit even if the script goes on. So these tests also wait until
//! `SCRIPT KILL` finds no script. `ESKER_SANDBOX_ROUNDS=100` makes more random calls.

use crate::client::{Client, request};
use crate::http::get;
use crate::process::Server;
use crate::scripts::{eval, eval_quick, play};
use esker::layers::random::Random;
use esker_test_depth::by_depth;
use std::time::{Duration, Instant};

const FLAGS: [&str; 6] = ["--threads", "1", "--durability", "buffered", "--script-time-limit", "200ms"];

const STOPPED: &str = "-ERR nothing of the script was done";

/// Returns an expression for each function that the globals lead to.
const WALK: &str = "
    local found, seen = {}, {[_G] = true}
    local function walk(value, path)
        if type(value) == 'function' then
            found[#found + 1] = path
        elseif type(value) == 'table' and not seen[value] then
            seen[value] = true
            for name, inner in pairs(value) do walk(inner, path .. '.' .. name) end
        end
        if type(getmetatable(value)) == 'table' then error('a metatable can be reached from ' .. path) end
    end
    for name, value in pairs(_G) do walk(value, name) end
    table.sort(found)
    return table.concat(found, ' ')";

/// Functions that other functions return.
const RETURNED: [&str; 6] = [
    "(pairs({}))",
    "(ipairs({}))",
    "('ab'):gmatch('.')",
    "coroutine.wrap(function(...) return coroutine.yield(...) end)",
    "loadstring('return ...')",
    "cjson.new().encode",
];

/// A table of 31 elements whose length is 2³⁰. The constructor puts the elements into the hash part.
fn gaps() -> String {
    format!("{{{}}}", (0..31).map(|bit| format!("[{}] = 1", 1u32 << bit)).collect::<Vec<_>>().join(", "))
}

/// The numbers at which conversions and arithmetic in C go wrong.
const EDGES: &str = "0, -2, 2^31 - 1, -2^31, 2^32 - 2, 0/0";

/// Arguments for random calls. Some stand for many values if they come last.
const EXTREMES: &[&str] = &[
    "nil",
    "true",
    "-1",
    "0.5",
    "8000",
    "2^31",
    "-2^63",
    "1/0",
    "1e308",
    "'2147483647'",
    "''",
    "'\\0'",
    "'\\27Lua'",
    "'%'",
    "'%-+ #099.99f%99.99s%q%c'",
    "'get'",
    "('('):rep(3000)",
    "('['):rep(3000)",
    "('0'):rep(50000)",
    "('\\145'):rep(3000)",
    "'\\221\\255\\255\\255\\255'",
    "'!1073741824i32c2147483647'",
    "('c'):rep(9000)",
    "{}",
    "{1, 2, 3}",
    "{err = {}}",
    "_G",
    "cjson.null",
    "(function() local t = {} t[1] = t return t end)()",
    "setmetatable({}, {__index = error, __tostring = error, __concat = rawget, __call = rawequal, __mode = 'kv'})",
    "error",
    "pcall",
    "coroutine.yield",
    "function() return 1 end",
    "function() local function deep() return 1 + deep() end return deep() end",
    "coroutine.create(function(...) return ... end)",
    "unpack({}, 1, 7990)",
    "('x'):rep(7990):byte(1, -1)",
];

/// Waits until no script runs. The limit only keeps a test that fails from hanging.
#[track_caller]
fn wait_until_idle(client: &mut Client, script: &str) {
    let began = Instant::now();
    while !client.say("SCRIPT KILL").starts_with("-NOTBUSY") {
        assert!(
            began.elapsed() < Duration::from_secs(30),
            "this script goes on after it was stopped: {script}"
        );
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Runs a script, and returns whether it has reached its end.
#[track_caller]
fn survive(client: &mut Client, script: &str) -> bool {
    client.send(&request(&[b"EVAL", script.as_bytes(), b"0"]));
    let reply = client.try_answer().unwrap_or_else(|| panic!("the server did not survive: {script}"));
    assert!(reply == "+done" || reply.starts_with(STOPPED), "{script}: {reply}");
    wait_until_idle(client, script);
    reply == "+done"
}

fn functions(client: &mut Client) -> Vec<String> {
    let found = std::iter::repeat_with(|| eval(client, WALK, &[], &[]))
        .find(|reply| !reply.starts_with(STOPPED))
        .unwrap();
    let found: Vec<String> =
        found.strip_prefix('$').expect(&found).split(' ').chain(RETURNED).map(String::from).collect();
    assert!(found.len() > 110 && found.iter().any(|name| name == "table.insert"), "{found:?}");
    found
}

#[test]
fn every_function_survives_the_edges_of_numbers() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &FLAGS);
    let mut client = server.client();
    for function in functions(&mut client) {
        for first in ["{1, 2, 3}", &gaps(), "''", "'abc'"] {
            let calls = |seconds: &str| {
                format!(
                    "local f = {function} for _, a in ipairs({{{seconds}}}) do for _, b in ipairs({{{EDGES}}}) do \
                     pcall(f, {first}, a, b) end pcall(f, {first}, a) end return {{ok = 'done'}}"
                )
            };
            // A call that stops the script must not hide the others.
            if !survive(&mut client, &calls(&format!("{EDGES}, rawequal, function() end"))) {
                EDGES.split(", ").for_each(|second| _ = survive(&mut client, &calls(second)));
            }
        }
    }
    assert!(server.stop().0.success());
}

#[test]
fn every_function_survives_random_extreme_arguments() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &FLAGS);
    let (mut client, gaps) = (server.client(), gaps());
    let extremes: Vec<&str> =
        EXTREMES.iter().copied().chain(EDGES.split(", ")).chain([gaps.as_str()]).collect();
    let functions = functions(&mut client);
    for seed in
        0..std::env::var("ESKER_SANDBOX_ROUNDS").map_or(by_depth(1, 4), |rounds| rounds.parse().unwrap())
    {
        let mut random = Random::new(seed);
        for function in &functions {
            let arguments: Vec<&str> = (0..=random.index(4)).map(|_| random.pick(&extremes)).collect();
            let call = format!("pcall({function}, {})", arguments.join(", "));
            let call =
                if random.index(4) == 0 { format!("coroutine.wrap(function() {call} end)()") } else { call };
            survive(&mut client, &format!("{call} return {{ok = 'done'}}"));
        }
    }
    assert!(server.stop().0.success());
}

#[test]
fn endless_work_is_stopped_while_others_are_served() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--threads", "1", "--script-time-limit", "100ms"]);
    let (mut client, mut other) = (server.client(), server.client());
    let long = "local s = '0' for i = 1, 21 do s = s .. s end local t = {} for i = 1, 7000 do t[i] = s end";
    for script in [
        "local function spin() while true do end end xpcall(spin, spin)".to_owned(),
        "local function spin() while true do end end xpcall(error, function() xpcall(spin, spin) end)"
            .to_owned(),
        "loadstring('return a' .. (' or a'):rep(100000) .. ' +') while true do end".to_owned(),
        format!("return a{}", " or a".repeat(200_000)),
        "local s = ('\\0'):rep(100000) while true do local _ = s < s end".to_owned(),
        format!("{long} return math.max(unpack(t))"),
        format!("{long} return string.format(('%d'):rep(7000), unpack(t))"),
        format!("{long} return bit.bor(unpack(t))"),
        format!("{long} table.sort(t, math.max)"),
        format!("{long} table.foreachi(t, function(_, s) return math.min(s) and nil end)"),
        "cjson.encode_sparse_array(false, 0) return cjson.encode({[2^30] = 1})".to_owned(),
        "local t = {} for i = 1, 100 do t[i] = t end return cmsgpack.pack(t)".to_owned(),
        format!("{long} return cmsgpack.pack(t)"),
        format!("{long} return struct.pack(('s'):rep(7000), unpack(t))"),
        "local s = (' '):rep(2^24) while true do struct.size(s) end".to_owned(),
        "while true do pcall(string.rep, 'x', 2^30) end".to_owned(),
    ] {
        client.send(&request(&[b"EVAL_RO", script.as_bytes(), b"0"]));
        other.play("PING => +PONG\nSET a 1 => +OK");
        assert_eq!(get(server.http, "/healthz").0, 200);
        let (reply, script) = (client.answer(), &script[..script.len().min(200)]);
        assert!(reply.starts_with(STOPPED), "{script}: {reply}");
        wait_until_idle(&mut other, script);
    }
}

#[test]
fn the_guards_leave_clear_errors() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--script-time-limit", "60s"]);
    let memory = "-ERR nothing of the script was done: it needs more than 64 MiB of memory";
    let many = |count| {
        format!("local t = {{}} for i = 1, {count} do t[i] = 'k' end return redis.call('exists', unpack(t))")
    };
    play(
        &mut server.client(),
        &[
            ("return {unpack({1, 2, 3}, 0, 2^31 - 1)}", "-ERR user_script:1: too many results to unpack..."),
            ("\n\nlocal a = unpack({}, -2^31, 2^31)", "-ERR user_script:3: too many results to unpack..."),
            (
                "table.insert({}, -2^30, 1)",
                "-ERR user_script:1: the call would visit more than 4194304 positions...",
            ),
            ("return select('#', pcall(string.byte, ('x'):rep(100), 1, -1))", ":101"),
            (
                "return string.find(('a'):rep(100000), ('a?'):rep(100000))",
                "-ERR user_script:1: pattern too complex...",
            ),
            ("return string.find(1, ('a*'):rep(100000))", "-ERR user_script:1: pattern too complex..."),
            (
                "return cmsgpack.unpack(('\\145'):rep(1001) .. '\\1')",
                "-ERR user_script:1: the input has more than 1000 levels of tables...",
            ),
            (
                "return cmsgpack.unpack(('\\161x'):rep(7901))",
                "-ERR user_script:1: the call has more than 7900 results...",
            ),
            (
                "return cmsgpack.unpack(('\\161x'):rep(7899) .. ('\\129\\161x'):rep(999) .. '\\1')",
                "-ERR user_script:1: too many arguments...",
            ),
            (
                "return struct.unpack(('c'):rep(9000), ('x'):rep(9000))",
                "-ERR user_script:1: the call has more than 7900 results...",
            ),
            (&many(7900), ":0"),
            (&many(7995), "-ERR user_script:1: too many arguments; pass at most 7900 in one call..."),
            // A quick run has little memory, and a script must not notice that.
            (
                "return {pcall(function() local s = 'x' for i = 1, 22 do s = s .. s end return #s end)}",
                "[:1, :4194304]",
            ),
            ("return {pcall(function() local s = 'x' while true do s = s .. s end end)}", memory),
            // Each of these errors holds a copy of the text, which Lua does not count.
            (
                "local s = 'x' for i = 1, 23 do s = s .. s end while true do pcall(cjson.encode_keep_buffer, s) end",
                memory,
            ),
        ],
    );
}

/// The table grows once, and all its keys then fall into one chain. That is a single instruction, which takes
/// minutes.
#[test]
fn a_step_that_cannot_be_interrupted_holds_neither_its_client_nor_the_server() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--threads", "1", "--script-time-limit", "1s"]);
    let mut client = server.client();
    let script = "
        local t = {}
        for high = 0, 8 do
            for low = 1, 16384 do t[2^52 + high * 2^32 + low * (2^18 - 1) - high] = true end
        end";
    assert!(eval(&mut client, script, &[], &[]).contains("took longer than the 1000 ms"));
    assert_eq!(eval_quick(&mut client, "return redis.call('incr', 'a')"), ":1");
    assert_eq!(get(server.http, "/healthz").0, 200);
    assert!(server.stop().0.success());
}

/// Each script is quick, and together they would keep the only thread until the last has run.
#[test]
fn a_pipeline_of_scripts_lets_others_go_between_them() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &FLAGS);
    let (mut client, mut other) = (server.client(), server.client());
    let script = "
        local function now() local time = redis.call('time') return time[1] * 1e6 + time[2] end
        local began = now()
        while not redis.call('get', 'stop') and now() < began + 3000 do end
        return redis.call('incr', redis.call('get', 'stop') and 'after' or 'before')";
    let digest = client.ask(&[b"SCRIPT", b"LOAD", script.as_bytes()]);
    let calls = format!("EVALSHA {} 0\r\n", &digest[1..]).repeat(1000);
    client.send(format!("CLIENT REPLY OFF\r\n{calls}CLIENT REPLY ON\r\n").as_bytes());
    while other.say("GET before") == "_" {}
    other.play("SET stop 1 => +OK");
    assert_eq!(client.answer(), "+OK");
    assert_ne!(other.say("GET after"), "_");
}

#[test]
fn scripts_can_be_switched_off_for_the_server_and_for_a_user() {
    let dir = tempfile::tempdir().unwrap();
    let off = "-NOPERM scripts are switched off on this server by the option `scripts`";
    Server::start(&dir, &["--scripts", "no"]).client().play(&format!(
        "
        EVAL return(1) 0 => {off}
        EVALSHA_RO x 0 => {off}
        SCRIPT LOAD return(1) => {off}
        MULTI => +OK
        SET a 1 => +QUEUED
        EVAL return(1) 0 => {off}
        EXEC => -EXECABORT...
        GET a => _
        "
    ));
    let file = dir.path().join("esker.toml");
    let users =
        "[[users]]\nname = 'a'\npassword = 'a'\nscripts = false\n[[users]]\nname = 'b'\npassword = 'b'\n";
    std::fs::write(&file, users).unwrap();
    Server::start(&dir, &["--config", file.to_str().unwrap()]).client().play(
        "
        AUTH b b => +OK
        EVAL return(1) 0 => :1
        AUTH a a => +OK
        EVAL_RO return(1) 0 => -NOPERM User a has no permissions to run the 'eval_ro' command
        EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0 => -NOPERM User a...
        SCRIPT LOAD return(1) => -NOPERM User a...
        SET a 1 => +OK
        ",
    );
}
