//! Tests of problems that the server must survive, such as a log that nobody reads, clients that take too
//! much memory, a store that opens slowly, and a full disk.

use crate::client::{Client, request};
use crate::process::Server;
use esker::layers::random::Random;
use esker_test_depth::skip;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The timeout for every wait in these tests. It is long because the machine may be busy.
const PATIENCE: Duration = Duration::from_secs(60);

/// Sends an invalid request, which adds a line to the log, and waits until the server closes the connection.
fn babble(server: &Server) {
    let mut stream = TcpStream::connect(server.resp).unwrap();
    stream.write_all(b"*1\r\nx\r\n").unwrap();
    let _ = stream.read_to_end(&mut Vec::new());
}

fn metric(server: &Server, name: &str) -> f64 {
    let page = get(server.http, "/metrics").unwrap().1;
    let line = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.unwrap_or_else(|| panic!("no {name} in {page}")).parse().unwrap()
}

/// Sends a GET request, and returns the status and body.
fn get(address: SocketAddr, path: &str) -> std::io::Result<(u16, String)> {
    let mut stream = TcpStream::connect(address)?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or(std::io::ErrorKind::UnexpectedEof)?;
    Ok((head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned()))
}

#[test]
fn a_closed_log_does_not_stop_the_server() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = Server::start(&dir, &[]);
    drop(server.child.stderr.take());
    for i in 0..3 {
        babble(&server);
        assert_eq!(server.client().say(&format!("SET k{i} v")), "+OK");
    }
    // SIGHUP adds a fourth line to the log, which is lost too.
    server.signal("HUP");
    let end = Instant::now() + PATIENCE;
    while metric(&server, "esker_log_lost_lines_total") < 4.0 {
        assert!(Instant::now() < end, "the lost lines are not counted");
        std::thread::sleep(Duration::from_millis(20));
    }
    server.signal("TERM");
    assert!(server.child.wait().unwrap().success());
}

#[test]
fn a_slow_reader_of_the_log_does_not_block() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &[]);
    // More lines than fit into a pipe.
    for _ in 0..1000 {
        babble(&server);
    }
    assert_eq!(server.client().say("SET k v"), "+OK");
    assert_eq!(metric(&server, "esker_log_lost_lines_total"), 0.0);
    let (status, log) = server.stop();
    assert!(status.success());
    assert!(
        log.len() > 64 << 10 && log.matches("is closed: Protocol error").count() == 1000,
        "{}",
        log.len()
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
fn a_log_on_a_full_disk_does_not_block() {
    let dir = tempfile::tempdir().unwrap();
    let full = File::options().write(true).open("/dev/full").unwrap();
    let addresses = free_addresses();
    let mut command = at(dir.path().join("db").to_str().unwrap(), &addresses);
    let mut child = command.stdout(full.try_clone().unwrap()).stderr(full).spawn().unwrap();
    until_answered(addresses[1], |(status, _)| *status == 200);
    let mut client = crate::client::Client::connect(addresses[0]);
    client.play("SET k v => +OK\nGET k => $v");
    signal(child.id(), "TERM");
    assert!(child.wait().unwrap().success());
}

fn signal(process: u32, name: &str) {
    assert!(
        Command::new("kill").args([&format!("-{name}"), &process.to_string()]).status().unwrap().success()
    );
}

/// Three free addresses for one server: RESP, HTTP and peer.
fn free_addresses() -> [SocketAddr; 3] {
    [(); 3].map(|()| crate::ports::free_address())
}

/// The command line of a server at these addresses, which are known before it starts.
fn at(dir: &str, [resp, http, peer]: &[SocketAddr; 3]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_esker"));
    command.args(["serve", "--data", dir, "--listen-resp", &resp.to_string()]);
    command.args(["--listen-http", &http.to_string(), "--listen-peer", &peer.to_string()]);
    command.stdin(Stdio::null()).stdout(Stdio::null());
    command
}

/// Requests `/readyz` until the response fulfils a condition.
fn until_answered(http: SocketAddr, is_so: impl Fn(&(u16, String)) -> bool) -> String {
    let end = Instant::now() + PATIENCE;
    loop {
        let answer = get(http, "/readyz");
        if let Ok(answer) = &answer
            && is_so(answer)
        {
            return answer.1.clone();
        }
        assert!(Instant::now() < end, "{answer:?}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn health_checks_and_signals_work_while_the_store_opens() {
    let dir = tempfile::tempdir().unwrap();
    let db = dir.path().join("db").to_str().unwrap().to_owned();
    assert!(Server::start_in(&db, &[]).stop().0.success());
    // Replace `CURRENT` with a FIFO. Opening the store then blocks, because nothing writes to the FIFO.
    let current = dir.path().join("db/CURRENT");
    std::fs::remove_file(&current).unwrap();
    assert!(Command::new("mkfifo").arg(&current).status().unwrap().success());
    let addresses = free_addresses();
    let mut child = at(&db, &addresses).stderr(Stdio::piped()).spawn().unwrap();
    let reason = until_answered(addresses[1], |(status, _)| *status == 503);
    assert!(reason.contains("the store is being opened"), "{reason}");
    assert_eq!(get(addresses[1], "/healthz").unwrap(), (200, "ok\n".to_owned()));
    let status: serde_json::Value = serde_json::from_str(&get(addresses[1], "/status").unwrap().1).unwrap();
    assert_eq!(status["ready"], false);
    assert!(get(addresses[1], "/metrics").unwrap().1.contains("\nesker_store_opening 1\n"));
    // Clients are refused at once, so that they can try another node.
    assert!(TcpStream::connect(addresses[0]).is_err());
    signal(child.id(), "TERM");
    assert!(child.wait().unwrap().success());
}

#[test]
fn clients_share_a_memory_limit() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--client-memory", "4MiB", "--max-request-bytes", "1MiB"]);
    let mut whole = request(&[b"DEL", &vec![b'k'; 900 << 10]]);
    whole.truncate(800 << 10);
    let mut hoarders: Vec<TcpStream> = Vec::new();
    for _ in 0..20 {
        let mut stream = TcpStream::connect(server.resp).unwrap();
        // The server may close the connection before everything is sent.
        let _ = stream.write_all(&whole);
        hoarders.push(stream);
        assert_eq!(server.client().say("SET k v"), "+OK");
    }
    assert!(metric(&server, "esker_client_memory_bytes") <= f64::from(5 << 20));
    let (status, log) = server.stop();
    assert!(status.success());
    assert!(log.contains("that client-memory allows"), "{log}");
}

#[test]
fn warnings_are_in_the_log_and_in_the_status() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--maxmemory-policy", "allkeys-lru"]);
    let status: serde_json::Value = serde_json::from_str(&get(server.http, "/status").unwrap().1).unwrap();
    // The server also warns of the variables that set the depth of these tests.
    let mut warnings = status["warnings"].as_array().unwrap().iter().filter_map(|warning| warning.as_str());
    let warning = warnings.find(|warning| warning.contains("nothing is evicted"));
    let warning = warning.unwrap_or_else(|| panic!("{status}"));
    assert!(server.stop().1.contains(warning));
}

#[test]
fn a_server_continues_when_it_gets_no_more_threads() {
    if !Command::new("strace").arg("true").output().is_ok_and(|traced| traced.status.success()) {
        skip("`strace` is missing or not allowed here");
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let addresses = free_addresses();
    let server = at(dir.path().join("db").to_str().unwrap(), &addresses);
    // `strace` lets each thread create only three others.
    let mut command = Command::new("strace");
    command.args([
        "-f",
        "-qq",
        "-o",
        "/dev/null",
        "-e",
        "trace=clone3",
        "-e",
        "inject=clone3:error=EAGAIN:when=4+",
    ]);
    command.arg(server.get_program()).args(server.get_args()).args(["--threads", "1"]).stdout(Stdio::null());
    let mut child = command.spawn().unwrap();
    until_answered(addresses[1], |(status, _)| *status == 200);
    // Idle threads end after ten seconds. Blocking work after that must not need a new one.
    std::thread::sleep(Duration::from_secs(11));
    let mut client = crate::client::Client::connect(addresses[0]);
    client.play("SET k v => +OK\nDBSIZE => :1\nSET k w => +OK");
    let info = client.say("INFO server");
    let process = info.split("process_id:").nth(1).unwrap().split('\\').next().unwrap();
    signal(process.parse().unwrap(), "TERM");
    assert!(child.wait().unwrap().success());
}

/// A small file system in memory. It is unmounted when this is dropped.
struct Small(std::path::PathBuf);

impl Drop for Small {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

impl Small {
    fn mount(dir: &tempfile::TempDir) -> Option<Small> {
        let mounted =
            Command::new("mount").args(["-t", "tmpfs", "-o", "size=24m", "tmpfs"]).arg(dir.path()).output();
        if !mounted.is_ok_and(|mounted| mounted.status.success()) {
            skip("this user cannot mount a small file system");
            return None;
        }
        Some(Small(dir.path().to_owned()))
    }
}

#[test]
fn a_lone_node_that_has_filled_its_disk_restarts_and_deletes() {
    let dir = tempfile::tempdir().unwrap();
    let Some(_small) = Small::mount(&dir) else { return };
    let mut random = Random::new(1);
    let mut set = |client: &mut Client, i: u32| {
        client.ask(&[b"SET", format!("k{i}").as_bytes(), &random.bytes(50_000)])
    };
    let server = Server::start(&dir, &[]);
    let mut client = server.client();
    let (count, answer) =
        (0..1000).map(|i| (i, set(&mut client, i))).find(|(_, answer)| answer != "+OK").unwrap();
    assert!(count > 300 && answer.starts_with("-READONLY"), "{count}: {answer}");
    until_answered(server.http, |(status, reason)| *status == 503 && reason.contains("the disk is full"));
    drop(server);

    let server = Server::start(&dir, &[]);
    let mut client = server.client();
    (0..count).step_by(2).for_each(|i| assert_eq!(client.say(&format!("DEL k{i}")), ":1"));
    (count..count + 100).for_each(|i| assert_eq!(set(&mut client, i), "+OK"));
}

#[test]
fn a_lone_node_reports_a_full_disk_and_continues_when_there_is_space() {
    let dir = tempfile::tempdir().unwrap();
    let Some(_small) = Small::mount(&dir) else { return };
    let mut server = Server::start(&dir, &["--memory-budget", "8MiB"]);
    let mut log = BufReader::new(server.child.stderr.take().unwrap()).lines();
    let mut logged = |words: &str| assert!(log.any(|line| line.unwrap().contains(words)), "no {words}");
    let mut client = server.client();
    assert_eq!(client.say("SET before v"), "+OK");
    let filler = dir.path().join("filler");
    let mut full = File::create(&filler).unwrap();
    while full.write_all(&[0; 4096]).is_ok() {}
    drop(full);
    let value = vec![b'v'; 9000];
    // Far more than fits.
    let refused = (0..10_000).find(|i| client.ask(&[b"SET", format!("k{i}").as_bytes(), &value]) != "+OK");
    assert!(refused.is_some(), "the disk does not become full");
    until_answered(server.http, |(status, reason)| *status == 503 && reason.contains("takes no writes"));
    assert_eq!(client.say("GET before"), "$v");
    logged("the store takes no writes");
    std::fs::remove_file(&filler).unwrap();
    until_answered(server.http, |(status, _)| *status == 200);
    assert_eq!(client.ask(&[b"SET", b"k", &value]), "+OK");
    logged("the store takes writes again");
    server.signal("TERM");
    logged("stopped");
    assert!(server.child.wait().unwrap().success());
}

#[test]
fn metrics_are_named_as_prometheus_wants_them() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &[]);
    let page = get(server.http, "/metrics").unwrap().1;
    let mut counters = 0;
    for line in page.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
        let (name, kind) = line.split_once(' ').unwrap();
        assert!(page.contains(&format!("# HELP {name} ")), "{name}");
        assert_eq!(kind == "counter", name.ends_with("_total"), "{name} is a {kind}");
        counters += usize::from(kind == "counter");
        let has_unit =
            ["microseconds", "milliseconds", "kilobytes", "minutes"].iter().any(|unit| name.contains(unit));
        assert!(!has_unit, "{name} is in no base unit");
    }
    assert!(counters > 30 && page.contains("\nesker_store_stalled_seconds_total "), "{counters}");
}
