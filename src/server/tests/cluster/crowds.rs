//! More clients than a node has threads send the same kind of request at once. Most must get the right answer
//! and none a wrong one, and the node must go on answering `/healthz` and obey SIGTERM. `ESKER_CLIENTS` sets
//! the number of clients for each kind.

use super::cluster::{Cluster, esker, http};
use super::connection::{Answer, Connection, request};
use super::growing::own_id;
use super::process::{PATIENCE, Process, Settings};
use esker_cluster::ring::Token;
use esker_server::rpc::proto::esker_client::EskerClient;
use esker_server::rpc::proto::{GetRequest, PutRequest, get_answer, write_answer};
use esker_test_depth::by_depth;
use http_body_util::BodyExt as _;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::collections::BTreeSet;
use std::error::Error as _;
use std::future::poll_fn;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tonic::body::Body;
use tonic::codegen::{Service as _, http::Request};
use tonic::transport::{Channel, Endpoint};

/// The longest wait of a client in a crowd.
const CROWD_PATIENCE: Duration = Duration::from_secs(300);

/// The runtime's pool of 292 threads and two for each worker, with room for those of the store.
const MAX_THREADS: usize = 310;

/// With this limit on pairs, an element of [`ELEMENT_BYTES`] needs a page.
const FLAGS: [&str; 6] = [
    "--conflicts=linearizable",
    "--max-pair-bytes=2KiB",
    "--threads=2",
    "--request-timeout=60s",
    "--script-time-limit=60s",
    "--client-memory=1GiB",
];
const ELEMENT_BYTES: usize = 1000;

/// How many clients a kind of request gets in a quick run, its commands, and the last reply. `@` stands for
/// the client's hash tag, and `%` for an element.
type Kind<'a> = (usize, &'a str, &'a str);

/// More than [`MAX_THREADS`].
const MANY: usize = 400;
const FEW: usize = 10;

const KEYS_IN_SCRIPT: &str = "EVAL return(redis.call('KEYS','*')) 0";

/// These run while there is one key.
const SCANS: &[Kind] = &[
    (FEW, "SCAN 0", "0 first"),
    (FEW, "KEYS *", "first"),
    (FEW, "DBSIZE", "1"),
    (FEW, KEYS_IN_SCRIPT, "first"),
];

/// Writes, each with a command that finds what it wrote.
#[rustfmt::skip]
const PAIRS: &[[Kind; 2]] = &[
    [(MANY, "RPUSH @list %", "1"), (MANY, "LINDEX @list 0", "%")],
    [(FEW, "MULTI; RPUSH @queue %; INCR @count; EXEC", "1 1"), (FEW, "BLPOP @queue 0", "@queue %")],
    [
        (FEW, "EVAL return(redis.call('RPUSH',KEYS[1],ARGV[1])) 1 @scripted %", "1"),
        (FEW, "EVAL return(redis.call('LINDEX',KEYS[1],0)) 1 @scripted", "%"),
    ],
    [(FEW, "SET @string %", "OK"), (FEW, "GET @string", "%")],
    [(FEW, "PUBLISH @channel text; INCR @counter", "1"), (FEW, "DEL @counter", "1")],
    [(FEW, "HSET @hash field %", "1"), (FEW, "HGETALL @hash", "field %")],
    [(FEW, "SADD @set %", "1"), (FEW, "RENAME @set @renamed", "OK")],
    [(FEW, "ZADD @sorted 7 %", "1"), (FEW, "ZPOPMIN @sorted", "% 7")],
    [(FEW, "XADD @stream 1-0 field %", "1-0"), (FEW, "XRANGE @stream - +", "1-0 field %")],
];

fn clients(quick: usize) -> usize {
    match std::env::var("ESKER_CLIENTS") {
        Ok(count) => count.parse().expect("ESKER_CLIENTS is not a number"),
        Err(_) => by_depth(quick, quick.max(MANY)),
    }
}

/// Gets the file descriptors for two crowds, and keeps other tests from using them.
fn reserve_descriptors() -> MutexGuard<'static, ()> {
    static RESERVED: Mutex<()> = Mutex::new(());
    const SPARE: u64 = 3000;
    let needed = 2 * clients(MANY) as u64 + SPARE;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current.is_some_and(|current| current < needed) {
        setrlimit(Resource::Nofile, Rlimit { current: Some(needed), maximum }).expect("raise `ulimit -Hn`");
    }
    RESERVED.lock().unwrap_or_else(PoisonError::into_inner)
}

fn fill(text: &str, tag: &str) -> String {
    text.replace('@', &format!("{{{tag}}}")).replace('%', &format!("{tag:.<ELEMENT_BYTES$}"))
}

fn encode(commands: &str, tag: &str) -> Vec<u8> {
    let encode_one = |command: &str| request(&Vec::from_iter(command.split(' ').map(str::as_bytes)));
    Vec::from_iter(fill(commands, tag).split("; ").map(encode_one)).concat()
}

fn last_reply(connection: &mut Connection, commands: &str) -> Answer {
    let mut replies = Vec::from_iter(commands.split("; ").map(|_| connection.answer().expect("no reply")));
    replies.pop().unwrap()
}

/// Whether a command has done nothing, because it or a node has waited too long. That depends on the speed of
/// the machine.
fn is_turned_away(reply: &Answer) -> bool {
    const CODES: [&str; 5] = ["OVERLOADED", "BUSY", "TRYAGAIN", "TIMEOUT", "CLUSTERDOWN"];
    matches!(reply, Answer::Error(text) if CODES.iter().any(|code| text.contains(code)))
}

/// Asks for `/healthz`, and returns the connection without closing it.
fn check_health(node: &Process) -> TcpStream {
    let mut stream = TcpStream::connect(node.settings.addresses.http).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(b"GET /healthz HTTP/1.1\r\nhost: node\r\n\r\n").unwrap();
    let mut start = [0; 12];
    stream.read_exact(&mut start).expect("no answer to /healthz");
    assert_eq!(&start, b"HTTP/1.1 200");
    stream
}

/// The runtime never ends a thread, so this sees the peak.
fn check_threads(node: &Process) -> usize {
    if !cfg!(target_os = "linux") {
        esker_test_depth::skip("only Linux tells the number of threads");
        return 0;
    }
    let threads = std::fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap().count();
    assert!(threads <= MAX_THREADS, "the node has {threads} threads");
    threads
}

/// Redis clients of one node, each with a hash tag of its own.
struct Crowd<'a> {
    node: &'a mut Process,
    clients: Vec<(&'a str, Connection)>,
}

impl<'a> Crowd<'a> {
    fn connect(node: &'a mut Process, tags: &'a [String]) -> Crowd<'a> {
        let mut clients = Vec::new();
        for tag in tags {
            let mut connection = Connection::open(node.settings.addresses.resp, CROWD_PATIENCE).unwrap();
            // The listener's backlog must not overflow.
            connection.say("PING").unwrap();
            clients.push((tag.as_str(), connection));
        }
        Crowd { node, clients }
    }

    /// Lets `count` clients send the commands that belong to their number. The node is paused while they send
    /// their last bytes, so it finds all requests at once.
    fn send<'c>(&mut self, count: usize, commands: impl Fn(usize) -> &'c str) {
        for (number, (tag, connection)) in self.clients[..count].iter_mut().enumerate() {
            connection.send(encode(commands(number), tag).strip_suffix(b"\n").unwrap()).unwrap();
        }
        self.node.signal("STOP");
        for (_, connection) in &mut self.clients[..count] {
            connection.send(b"\n").unwrap();
        }
        self.node.signal("CONT");
    }

    /// Runs one kind of request on the clients that have these tags. Returns the tags of those whose outcome
    /// is known: on a slow machine, a write may outlast its timeout.
    fn run_on(&mut self, tags: &BTreeSet<String>, (_, commands, expected): Kind) -> BTreeSet<String> {
        self.clients.sort_by_key(|(tag, _)| !tags.contains(*tag));
        let (count, mut repeated, mut known) = (tags.len(), 0, BTreeSet::new());
        self.send(count, |_| commands);
        let began = Instant::now();
        check_health(self.node);
        let health = began.elapsed();
        for (tag, connection) in &mut self.clients[..count] {
            let mut reply = last_reply(connection, commands);
            let end = Instant::now() + CROWD_PATIENCE;
            while is_turned_away(&reply) && Instant::now() < end {
                connection.send(&encode(commands, tag)).unwrap();
                reply = last_reply(connection, commands);
                repeated += 1;
            }
            if !reply.text().starts_with("UNKNOWN") {
                assert_eq!(reply.text(), fill(expected, tag), "{commands:.40}");
                known.insert(tag.to_string());
            }
        }
        let (took, threads, unknown) = (began.elapsed(), check_threads(self.node), count - known.len());
        println!(
            "{count} x {commands:30.30} {took:.1?}, {repeated} repeated, {unknown} unknown, /healthz {health:.1?}, {threads} threads"
        );
        assert!(2 * unknown < count, "{commands:.40}");
        known
    }

    /// Like [`run_on`](Crowd::run_on), with as many clients as `kind` asks for.
    fn run(&mut self, kind: Kind) -> BTreeSet<String> {
        let tags = self.clients[..clients(kind.0)].iter().map(|(tag, _)| tag.to_string()).collect();
        self.run_on(&tags, kind)
    }

    fn run_all(&mut self, kinds: &[Kind]) {
        for kind in kinds {
            self.run(*kind);
        }
    }

    /// Writers of collections must wait for a flush, which may need the runtime.
    fn write_beside_flushes(&mut self) {
        let flushes = |number: usize| number.is_multiple_of(MANY);
        self.send(self.clients.len(), |number| if flushes(number) { "FLUSHDB" } else { "RPUSH @flushed %" });
        check_health(self.node);
        for (number, (_, connection)) in self.clients.iter_mut().enumerate() {
            let (reply, expected) = (connection.answer().unwrap(), if flushes(number) { "OK" } else { "1" });
            assert!(reply.text() == expected || is_turned_away(&reply), "{reply}");
        }
        check_threads(self.node);
    }

    fn terminate_while_writing(mut self) {
        self.send(self.clients.len(), |_| "RPUSH @last %");
        check_health(self.node);
        let began = Instant::now();
        self.node.signal("TERM");
        assert_eq!(self.node.ends(), Some(0), "{}", self.node.last_words());
        println!("SIGTERM {:.1?}", began.elapsed());
    }
}

const REPLICA: usize = 0;
const WITHOUT_COPY: usize = 3;

/// Starts four nodes. Returns `count` hash tags whose keys are on all nodes but [`WITHOUT_COPY`].
fn four_nodes(count: usize) -> (Cluster, Vec<String>) {
    let mut cluster = Cluster::start_with(4, &FLAGS);
    cluster.nodes[0]
        .until("take a write", |node| node.say("SET first 1").is_ok_and(|said| said.text() == "OK"));
    cluster.heal();
    let (node, id) = (&cluster.nodes[REPLICA], own_id(&cluster.nodes[WITHOUT_COPY]));
    let is_elsewhere = |tag: &String| {
        let found: serde_json::Value =
            serde_json::from_str(&http(node, &format!("/key?key={tag}")).1).unwrap();
        let replicas = found["replicas"].as_array().unwrap();
        replicas.len() == 3 && replicas.iter().all(|replica| *replica != id)
    };
    let slot = |tag: &str| Token::of_key(tag.as_bytes()).slot();
    let slots: BTreeSet<u16> = tags().take(128).filter(is_elsewhere).map(|tag| slot(&tag)).collect();
    assert!(!slots.is_empty());
    (cluster, tags().filter(|tag| slots.contains(&slot(tag))).take(count).collect())
}

fn tags() -> impl Iterator<Item = String> {
    (0u64..).map(|number| number.to_string())
}

/// The reader is another node than the writer, so that its cache has no pages.
fn write_and_read(writer: usize, reader: usize) {
    let _descriptors = reserve_descriptors();
    let (mut cluster, tags) = four_nodes(clients(MANY));
    let [mut writers, mut readers] =
        cluster.nodes.get_disjoint_mut([writer, reader]).unwrap().map(|node| Crowd::connect(node, &tags));
    for &[write, read] in PAIRS {
        let written = writers.run(write);
        readers.run_on(&written, read);
        if write.1.contains("@list") {
            look_up_lists(readers.node, &Vec::from_iter(written));
        }
    }
    readers.terminate_while_writing();
}

#[test]
fn a_crowd_writes_on_a_replica_and_reads_on_a_node_without_a_copy() {
    write_and_read(REPLICA, WITHOUT_COPY);
}

#[test]
fn a_crowd_writes_on_a_node_without_a_copy_and_reads_on_a_replica() {
    write_and_read(WITHOUT_COPY, REPLICA);
}

#[test]
fn a_crowd_scans_a_cluster() {
    let _descriptors = reserve_descriptors();
    let (mut cluster, tags) = four_nodes(clients(FEW));
    for node in [WITHOUT_COPY, REPLICA] {
        Crowd::connect(&mut cluster.nodes[node], &tags).run_all(SCANS);
    }
}

#[test]
fn a_crowd_gets_errors_while_the_other_replicas_hang() {
    let _descriptors = reserve_descriptors();
    let mut cluster = Cluster::start_with(3, &[FLAGS[0], FLAGS[1], "--threads=1", "--request-timeout=1s"]);
    cluster.nodes[0]
        .until("take a write", |node| node.say("SET first 1").is_ok_and(|said| said.text() == "OK"));
    let tags = Vec::from_iter(tags().take(clients(MANY)));
    let (node, others) = cluster.nodes.split_first_mut().unwrap();
    let mut crowd = Crowd::connect(node, &tags);
    others.iter().for_each(|node| node.signal("STOP"));
    crowd.send(tags.len(), |_| "SADD @set %");
    check_health(crowd.node);
    for (_, connection) in &mut crowd.clients {
        // No header can follow the pages, so no outcome is unknown.
        let reply = connection.answer().unwrap();
        assert!(is_turned_away(&reply), "{reply}");
    }
    crowd.terminate_while_writing();
}

fn crowd_a_single_node(is_plain: bool) {
    let _descriptors = reserve_descriptors();
    let mut cluster = Cluster::start_at(1, |scratch, _| {
        let data = scratch.join("node");
        if is_plain {
            assert!(esker(&["put", "--db", data.to_str().unwrap(), "first", "1"]).status.success());
        }
        // With little memory, the store makes writers wait.
        let flags = FLAGS.into_iter().chain(["--memory-budget=16MiB"]).map(str::to_owned).collect();
        Settings { flags, ..Settings::new(data) }
    });
    assert_eq!(cluster.nodes[0].say("SET first 1").unwrap().text(), "OK");
    let tags = Vec::from_iter(tags().take(clients(MANY)));
    let mut crowd = Crowd::connect(&mut cluster.nodes[0], &tags);
    crowd.write_beside_flushes();
    for line in ["FLUSHDB", "SET first 1"] {
        assert_eq!(crowd.clients[0].1.say(line).unwrap().text(), "OK");
    }
    crowd.run((MANY, KEYS_IN_SCRIPT, "first"));
    crowd.run_all(&[SCANS, PAIRS.as_flattened()].concat());
    let pairs: String = (0..70).map(|number| format!(" @{number} %")).collect();
    crowd.run_all(&[(FEW, &format!("MSET{pairs}"), "OK"), (FEW, &format!("MULTI; MSET{pairs}; EXEC"), "OK")]);
    crowd.terminate_while_writing();
}

#[test]
fn a_crowd_uses_a_plain_keyspace() {
    crowd_a_single_node(true);
}

#[test]
fn a_crowd_uses_the_only_copy() {
    crowd_a_single_node(false);
}

/// A connection of HTTP/2, which is opened when it is first used.
fn channel(address: SocketAddr) -> Channel {
    Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy()
}

/// Waits for the tasks, and returns their results. Checks the node meanwhile and afterwards.
async fn finish<T: 'static>(node: &Process, tasks: JoinSet<T>) -> Vec<T> {
    check_health(node);
    let results = tokio::time::timeout(CROWD_PATIENCE, tasks.join_all()).await.expect("no answer");
    check_threads(node);
    results
}

/// Reads the list of each tag by `/key`, all at once.
#[tokio::main(worker_threads = 1)]
async fn look_up_lists(node: &Process, tags: &[String]) {
    const STREAMS: usize = 100;
    let mut tasks = JoinSet::new();
    for tags in tags.chunks(STREAMS) {
        let channel = channel(node.settings.addresses.http);
        for tag in tags {
            let (mut channel, path, element) =
                (channel.clone(), format!("/key?key=%7B{tag}%7Dlist"), fill("%", tag));
            tasks.spawn(async move {
                loop {
                    poll_fn(|context| channel.poll_ready(context)).await.unwrap();
                    let request = Request::get(&path).body(Body::empty()).unwrap();
                    // On a slow machine, a connection may be silent for so long that the node closes it.
                    let Ok(response) = channel.call(request).await else { continue };
                    let found: serde_json::Value =
                        serde_json::from_slice(&response.collect().await.unwrap().to_bytes()).unwrap();
                    if !is_turned_away(&Answer::Error(found["error"].to_string())) {
                        return assert_eq!(found["values"][0]["rows"][0][0], element, "{found}");
                    }
                }
            });
        }
    }
    finish(node, tasks).await;
}

#[test]
fn open_http_connections_leave_room_for_health_checks() {
    let _descriptors = reserve_descriptors();
    let cluster = Cluster::start(1);
    let mut streams = Vec::from_iter((0..=128).map(|_| check_health(&cluster.nodes[0])));
    let mut rest = String::new();
    streams.last().unwrap().read_to_string(&mut rest).unwrap();
    assert!(rest.contains("connection: close") && rest.ends_with("ok\n"), "{rest}");
    streams.resize_with(clients(MANY), || check_health(&cluster.nodes[0]));
}

async fn put(channel: Channel, key: String) {
    let request = PutRequest { key: key.clone().into(), value: key.into(), ..Default::default() };
    let outcome = EskerClient::new(channel).put(request).await.unwrap().into_inner().outcome;
    assert!(matches!(outcome, Some(write_answer::Outcome::Acknowledged(_))), "{outcome:?}");
}

async fn get(channel: Channel, key: String) {
    let request = GetRequest { key: key.clone().into(), ..Default::default() };
    let mut client = EskerClient::new(channel);
    let answer = loop {
        match client.get(request.clone()).await {
            // A brief connection may end before a slow client has sent its call. A status from the node has
            // no source.
            Err(status) if status.source().is_some() => {}
            answer => break answer.unwrap(),
        }
    };
    match answer.into_inner().outcome {
        Some(get_answer::Outcome::Found(found)) => assert_eq!(found.versions[0].value, key),
        other => panic!("{other:?}"),
    }
}

/// Writes and reads all keys at once through two nodes. Then each client keeps a connection of its own.
#[tokio::main(worker_threads = 1)]
async fn call_by_grpc(cluster: &mut Cluster, keys: &[String]) {
    /// Fewer than fit into the listener's backlog.
    const CONNECTING: usize = 500;
    for node in [&cluster.nodes[REPLICA], &cluster.nodes[WITHOUT_COPY]] {
        let (shared, keys) = (channel(node.settings.addresses.peer), &keys[..clients(FEW)]);
        finish(node, keys.iter().map(|key| put(shared.clone(), key.clone())).collect()).await;
        finish(node, keys.iter().map(|key| get(shared.clone(), key.clone())).collect()).await;
    }
    let node = &cluster.nodes[WITHOUT_COPY];
    let channels = Vec::from_iter((0..clients(1100)).map(|_| channel(node.settings.addresses.peer)));
    for channels in channels.chunks(CONNECTING) {
        finish(node, channels.iter().map(|channel| get(channel.clone(), keys[0].clone())).collect()).await;
    }
    // The answers of this node need a new connection to the crowded port.
    cluster.restart(REPLICA);
    cluster.heal();
    cluster.nodes[WITHOUT_COPY].signal("TERM");
    assert_eq!(cluster.nodes[WITHOUT_COPY].ends(), Some(0));
}

#[test]
fn grpc_clients_leave_room_for_each_other_and_for_nodes() {
    let _descriptors = reserve_descriptors();
    let (mut cluster, keys) = four_nodes(clients(FEW));
    call_by_grpc(&mut cluster, &keys);
}
