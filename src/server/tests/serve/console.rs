//! Tests of what the console and the alert rules ask of a node. `tests/console/run` tests the page in a
//! browser.

use crate::client::request;
use crate::http::{ask, get};
use crate::process::Server;
use crate::siblings::{two, write_twice};
use base64::Engine as _;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

fn document(server: &Server, path: &str) -> Value {
    let (status, body) = get(server.http, path);
    assert_eq!(status, 200, "{body}");
    serde_json::from_str(&body).unwrap()
}

#[test]
fn every_type_is_shown_as_text_and_cut() {
    for (start, flags) in [
        (Server::start as fn(&_, &[&str]) -> Server, &[][..]),
        (Server::start_plain, &[]),
        (Server::start, &["--maxmemory", "64MiB", "--durability=none"]),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let server = start(&dir, flags);
        let value = |key: &str| document(&server, &format!("/key?key={key}"))["values"][0].take();
        assert_eq!(document(&server, "/key?key=")["values"], json!([]));
        let mut client = server.client();
        client.send(&request(&[b"SET", b"\xff +", b"\xc3\xbc\0\xfe\n<"]));
        assert_eq!(client.answer(), "+OK");
        assert_eq!(value("%ff+%2b")["rows"], json!([["ü\\x00\\xfe\n<"]]));
        client.play("HSET h f v => :1\nSADD s m => :1\nZADD z 1.5 m => :1\nXADD x 1-2 f v => $1-2\nPEXPIREAT h 9000000000000 => :1");
        let hash = json!({ "type": "hash", "length": 1, "rows": [["f", "v"]], "cut": false, "expires_at": 9_000_000_000_000u64 });
        assert_eq!(value("h"), hash);
        assert_eq!(
            json!(["s", "z", "x"].map(|key| value(key)["rows"][0].take())),
            json!([["m"], ["1.5", "m"], ["1-2", "f", "v"]])
        );

        client.say(&format!("RPUSH list{}", (0..3000).map(|n| format!(" {n}")).collect::<String>()));
        client.say(&format!("SET long {}", "x".repeat(100_000)));
        let rows: Vec<_> = (0..100).map(|n| [n.to_string()]).collect();
        let parts = |key| json!(["length", "cut", "rows"].map(|part| value(key)[part].take()));
        assert_eq!(parts("list"), json!([3000, true, rows]));
        assert_eq!(parts("long"), json!([100_000, true, [["x".repeat(16 << 10)]]]));
        let refused = ["/key", "/key?key=%f", "/key?key=k&keyspace=esker.node"];
        assert_eq!(refused.map(|path| get(server.http, path).0), [400, 400, 404]);
    }
}

#[test]
fn a_busy_collection_does_not_look_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--threads", "2", "--durability", "buffered"]);
    let mut client = server.client();
    client.say(&format!("RPUSH l{}", format!(" {}", "x".repeat(150)).repeat(1000)));
    for _ in 0..esker_test_depth::by_depth(5, 60) {
        client.send(&request(&[b"LMOVE", b"l", b"l", b"LEFT", b"RIGHT"]).repeat(50));
        let found = document(&server, "/key?key=l");
        assert!(found["values"][0]["length"] == 1000, "{found}");
        (0..50).for_each(|_| drop(client.answer()));
    }
}

#[test]
fn a_full_cache_is_a_problem() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--maxmemory", "16MiB", "--durability=none"]);
    assert_eq!(document(&server, "/status")["problems"], json!([]));
    assert!((0..100).any(|n| server.client().say(&format!("SETRANGE {n} 500000 x")).starts_with("-OOM")));
    assert_eq!(document(&server, "/status")["problems"][0]["kind"], "cache_full");
    assert!(get(server.http, "/safe-to-stop").1.contains("loses all its pairs"));
}

#[test]
fn siblings_are_shown_and_replicas_also_if_the_read_fails() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [first, second] = two(&dirs, &["--durability", "buffered"]);
    assert_eq!(document(&first, "/key?key=k")["replicas"], json!([]));
    assert_eq!(document(&first, "/status")["node"]["sealed"], false, "a look changes nothing");
    write_twice(&mut first.client());
    let found = document(&first, "/key?key=k");
    assert_eq!([0, 1].map(|at| &found["values"][at]["rows"][0][0]), ["second", "first"]);
    assert!(found["replicas"].as_array().unwrap().contains(&document(&second, "/status")["node"]["id"]));
    second.kill();
    let failed = document(&first, "/key?key=k");
    assert!(failed["error"].is_string() && failed["values"].is_null(), "{failed}");
    assert_eq!(failed["replicas"], found["replicas"]);
}

#[test]
fn a_key_needs_the_right_to_read_it() {
    let dir = tempfile::tempdir().unwrap();
    let open = Server::start(&dir, &[]);
    for header in ["Host: other.example\r\n", "Origin: http://other.example\r\n"] {
        assert_eq!(ask(open.http, "GET /key?key=k", header).0, 403, "{header}");
    }
    open.kill();
    let file = dir.path().join("esker.toml");
    let user = "[[users]]\nname = 'ada'\npassword = 'a'\nkeyspaces = ['hers']\nread-only = true\n";
    std::fs::write(&file, format!("password = 'p'\ndatabases = ['default', 'hers']\n{user}")).unwrap();
    let server = Server::start(&dir, &["--config", file.to_str().unwrap()]);
    let statuses = |login: &str| {
        let header =
            format!("Authorization: Basic {}\r\n", base64::engine::general_purpose::STANDARD.encode(login));
        ["", "&keyspace=default", "&keyspace=hers"]
            .map(|query| ask(server.http, &format!("GET /key?key=k{query}"), &header).0)
    };
    assert_eq!(["default:p", "ada:a", "ada:p"].map(statuses), [[200; 3], [403, 403, 200], [401; 3]]);
    assert_eq!(["/key?key=k", "/", "/console/main.js"].map(|path| get(server.http, path).0), [401, 200, 200]);
    assert!(get(server.http, "/metrics").1.contains("esker_auth_failures_total 3\n"));
}

#[test]
fn with_passwords_only_unrestricted_users_see_names() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("esker.toml");
    let user = "[[users]]\nname = 'ada'\npassword = 'a'\nkeyspaces = ['hers']\n";
    std::fs::write(&file, format!("password = 'p'\ndatabases = ['payroll', 'hers']\n{user}")).unwrap();
    let flags = ["--config", file.to_str().unwrap()];
    let server = Server::start(&dir, &flags);
    server.client().play("AUTH p => +OK\nSET k v => +OK");
    // The metrics count tables by keyspace.
    let data = server.dir.clone();
    server.stop();
    let mut compact = std::process::Command::new(env!("CARGO_BIN_EXE_esker"));
    assert!(compact.args(["compact", "--db"]).arg(data).output().unwrap().status.success());
    let server = Server::start(&dir, &flags);
    let by = |login: &str, path: &str| {
        let coded = base64::engine::general_purpose::STANDARD.encode(login);
        ask(server.http, &format!("GET {path}"), &format!("Authorization: Basic {coded}\r\n"))
    };
    let views = ["/status", "/plan?change=join", "/forget?node=1"];
    assert_eq!(views.map(|path| get(server.http, path).0), [401; 3]);
    assert_eq!(views.map(|path| by("ada:a", path).0), [403; 3]);
    for path in [&views[..], &["/readyz", "/safe-to-stop", "/metrics", "/keyspaces"]].concat() {
        for (_, body) in [get(server.http, path), by("default:wrong", path), by("ada:a", path)] {
            assert!(!body.contains("payroll") && !body.contains("127.0.0.1"), "{path}: {body}");
        }
    }
    assert_eq!(["/readyz", "/safe-to-stop", "/metrics"].map(|path| get(server.http, path).0), [200; 3]);
    assert_eq!(by("ada:a", "/keyspaces"), (200, "[\"hers\"]\n".to_owned()));
    for path in ["/status", "/metrics"] {
        assert!(by("default:p", path).1.contains("payroll"), "{path}");
    }
}

#[test]
fn the_status_has_recent_requests_and_the_work_of_each_tree() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start_plain(&dir, &["--memory-budget", "8MiB", "--durability", "buffered"]);
    let (mut client, began) = (server.client(), Instant::now());
    (0..300).for_each(|n| client.play(&format!("SET {n} {} => +OK", "x".repeat(7000))));
    client.play("INCR 0 => -ERR...");
    let status = loop {
        let status = document(&server, "/status?recent=true");
        let samples = || status["recent"].as_array().unwrap().iter();
        let sum = |field| samples().map(|sample| sample[field].as_u64().unwrap()).sum::<u64>();
        let mut work = samples().flat_map(|sample| sample["work"].as_array().unwrap());
        if status["commands"] == sum("requests")
            && sum("errors") == 1
            && work.any(|work| work["keyspace"] == "default" && work["flushes"] != 0)
        {
            break status;
        }
        assert!(began.elapsed() < Duration::from_secs(60), "{status}");
        std::thread::sleep(Duration::from_millis(100));
    };
    let level = status["trees"][0]["levels"].as_array().unwrap().last().unwrap();
    assert_eq!(level["formats"], json!({ "dict": level["bytes"] }));
    assert_eq!(status["memory"]["budget_bytes"], 8 << 20);
}

#[test]
fn the_alert_rules_name_only_metrics_that_a_node_has() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &[]);
    let (metrics, rules) = (
        get(server.http, "/metrics").1,
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/monitoring/alerts.yml"))
            .unwrap(),
    );
    let words = rules.split(|letter: char| !letter.is_ascii_lowercase() && letter != '_');
    let names: Vec<&str> = words.filter(|word| word.starts_with("esker_")).collect();
    assert!(names.len() > 15);
    names.iter().for_each(|name| assert!(metrics.contains(&format!("# TYPE {name} ")), "{name}"));
}
