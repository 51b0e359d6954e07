//! Tests of publish and subscribe, keyspace notifications and `CLIENT TRACKING`.

use crate::client::{Client, request, with_enough_lifetime, words};
use crate::process::Server;
use esker_test_depth::skip;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const BUFFERED: [&str; 2] = ["--durability", "buffered"];

#[track_caller]
fn until(server: &Server, command: &str, part: &str) {
    let began = Instant::now();
    while !server.client().say(command).contains(part) {
        assert!(began.elapsed() < Duration::from_secs(60), "{command} never gave {part}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn subscriber(server: &Server, command: &str) -> Client {
    let mut client = server.client();
    assert!(client.say(command).ends_with(":1]"));
    client
}

/// Returns a client that tracks with these options, and the subscriber that gets its invalidations.
fn tracker(server: &Server, options: &str) -> (Client, Client) {
    let (mut client, mut target) = (server.client(), server.client());
    let id = target.say("CLIENT ID");
    target.say("SUBSCRIBE __redis__:invalidate");
    assert_eq!(client.say(&format!("CLIENT TRACKING ON REDIRECT {} {options}", &id[1..])), "+OK");
    (client, target)
}

fn invalidation(keys: &str) -> String {
    format!("[$message, $__redis__:invalidate, {keys}]")
}

/// Three linearizable nodes that have heard from each other.
fn cluster(dirs: &[tempfile::TempDir; 3]) -> [Server; 3] {
    let flags = ["--durability", "buffered", "--conflicts", "linearizable"];
    let first = Server::start(&dirs[0], &flags);
    let peer = first.peer.to_string();
    let [second, third] = [1, 2].map(|n| Server::start(&dirs[n], &[&flags[..], &["--join", &peer]].concat()));
    let servers = [first, second, third];
    servers.iter().for_each(|server| until(server, "CLUSTER INFO", "cluster_known_nodes:3"));
    servers.iter().for_each(|server| until(server, "SET ready 1", "+OK"));
    servers
}

#[test]
fn messages_reach_idle_and_blocked_clients_in_order() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &BUFFERED);
    let (mut idle, mut blocked, mut publisher) =
        (subscriber(&server, "SUBSCRIBE c"), server.client(), server.client());
    blocked.resp3 = true;
    blocked.say("HELLO 3");
    blocked.say("SUBSCRIBE b");
    blocked.send(&request(&words("BLPOP q 0")));
    until(&server, "INFO clients", "blocked_clients:1");
    publisher.play("PUBLISH b m => :1");
    assert!(blocked.answer().starts_with("Push"));
    publisher.send(&(0..2000).flat_map(|n| request(&words(&format!("PUBLISH c {n}")))).collect::<Vec<_>>());
    for n in 0..2000 {
        assert_eq!((idle.answer(), publisher.answer()), (format!("[$message, $c, ${n}]"), ":1".to_owned()));
    }
    assert_eq!(publisher.say("CLIENT LIST TYPE pubsub").matches("flags=P db=0 sub=1 psub=0").count(), 2);
    assert!(publisher.say("INFO stats").contains("pubsub_channels:2"));
    publisher.play("CLIENT KILL TYPE pubsub => :2");
    assert_eq!((idle.try_answer(), blocked.try_answer()), (None, None));
    until(&server, "PUBSUB CHANNELS", "[]");
}

#[test]
fn a_slow_subscriber_is_cut_off() {
    for (flags, named) in [
        (["--client-output-limit", "1MiB"], "1048576 bytes that client-output-limit allows"),
        (["--client-memory", "2MiB"], "2097152 that client-memory allows"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(&dir, &[&flags[..], &["--max-request-bytes", "1MiB"]].concat());
        let (_slow, mut quick) = (subscriber(&server, "SUBSCRIBE c"), subscriber(&server, "SUBSCRIBE c"));
        let (mut publisher, text) = (server.client(), "x".repeat(50_000));
        let mut publish = || {
            let count = publisher.say(&format!("PUBLISH c {text}"));
            assert_eq!(quick.answer(), format!("[$message, $c, ${text}]"));
            count
        };
        assert!((0..1000).any(|_| publish() == ":1"));
        let log = server.stop().1;
        assert!(log.contains("client 1 (") && log.contains(named), "{log}");
    }
}

#[test]
fn users_hear_only_of_their_keyspaces() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("esker.toml");
    let user = "[[users]]\nname = 'ada'\npassword = 'a'\nkeyspaces = ['hers']\nread-only = true\n";
    std::fs::write(&file, format!("password = 'p'\ndatabases = ['default', 'hers']\n{user}")).unwrap();
    let server = Server::start(&dir, &["--config", file.to_str().unwrap(), "--notify-keyspace-events", "K$"]);
    let [mut ada, mut cache, mut admin] = [(); 3].map(|()| server.client());
    ada.play(
        "AUTH ada a => +OK
        PUBLISH c m => -NOPERM...
        SPUBLISH c m => -NOPERM...
        CONFIG SET notify-keyspace-events KEA => -NOPERM...
        CLIENT ID => :1
        PSUBSCRIBE __key* => [$psubscribe, $__key*, :1]",
    );
    cache.play("AUTH ada a => +OK\nCLIENT TRACKING ON BCAST REDIRECT 1 => +OK");
    admin.play("AUTH p => +OK\nSET secret 1 => +OK\nFLUSHDB => +OK\nSELECT 1 => +OK\nSET open 1 => +OK");
    assert_eq!(ada.answer(), "[$pmessage, $__key*, $__keyspace@1__:open, $set]");
    assert_eq!(ada.answer(), invalidation("[$open]"));
    ada.play("PING => [$pong, $]");
}

#[test]
fn restricted_users_have_only_the_channels_that_were_granted() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("esker.toml");
    let users = "{name = 'ada', password = 'a', channels = ['jobs.*']}, {name = 'bob', password = 'b', read-only = true}";
    std::fs::write(&file, format!("password = 'p'\nusers = [{users}]")).unwrap();
    let server = Server::start(&dir, &["--config", file.to_str().unwrap()]);
    let [mut ada, mut bob, mut admin, mut listener] = [(); 4].map(|()| server.client());
    listener.play("AUTH p => +OK\nSUBSCRIBE secret => [$subscribe, $secret, :1]");
    ada.play(
        "AUTH ada a => +OK
        PUBLISH secret m => -NOPERM...
        SUBSCRIBE jobs.1 secret => -NOPERM...
        SSUBSCRIBE secret => -NOPERM...
        PSUBSCRIBE * => -NOPERM...
        PUBSUB CHANNELS => []
        PUBSUB NUMSUB secret => [$secret, :0]
        PUBLISH jobs.1 m => :0
        PSUBSCRIBE jobs.* => [$psubscribe, $jobs.*, :1]",
    );
    bob.play(
        "AUTH bob b => +OK\nSUBSCRIBE jobs.1 => -NOPERM...\nPSUBSCRIBE __key* => [$psubscribe, $__key*, :1]",
    );
    admin.play("AUTH p => +OK\nPUBLISH __keys.of.others m => :1\nPUBLISH jobs.2 done => :1");
    assert_eq!(ada.answer(), "[$pmessage, $jobs.*, $jobs.2, $done]");
    bob.play("PING => [$pong, $]");
}

#[test]
fn keys_that_expire_are_announced_also_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let (server, mut expired) = with_enough_lifetime(8000, |millis| {
        let server = Server::start(&dir, &BUFFERED);
        server.client().play(&format!("SET old 1 PX {millis} => +OK\nSET lasting 1 => +OK"));
        assert!(server.stop().0.success());
        let server = Server::start(&dir, &["--durability", "buffered", "--notify-keyspace-events", "Ex"]);
        let expired = subscriber(&server, "SUBSCRIBE __keyevent@0__:expired");
        (server.client().say("EXISTS old") == ":1").then_some((server, expired))
    });
    let mut client = server.client();
    let (_cache, mut invalidated) = tracker(&server, "BCAST PREFIX short");
    client.say("MULTI");
    for command in
        ["SET deleted 1 PX 300", "DEL deleted", "SET kept 1 PX 300", "SET kept 2", "SET from 1 PX 400"]
    {
        client.say(command);
    }
    client.play("RENAME from short => +QUEUED\nEXEC => [+OK, :1, +OK, +OK, +OK, +OK]");
    let mut keys = [expired.answer(), expired.answer()];
    keys.sort();
    assert_eq!(keys, ["old", "short"].map(|key| format!("[$message, $__keyevent@0__:expired, ${key}]")));
    assert_eq!([invalidated.answer(), invalidated.answer()], ["[$short]"; 2].map(invalidation));
    expired.play("PING => [$pong, $]");
}

#[test]
fn a_script_that_reads_tracks_all_keys_that_it_declares() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &BUFFERED);
    server.client().play("SET other 1 => +OK");
    let (mut cache, mut invalidated) = tracker(&server, "");
    assert_eq!(cache.ask(&[b"EVAL", b"return redis.call('GET', KEYS[1])", b"2", b"read", b"unread"]), "_");
    server.client().play("SET unread 1 => +OK");
    assert_eq!(invalidated.answer(), invalidation("[$unread]"));
}

#[test]
fn a_tracked_key_is_invalidated_when_it_expires() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &BUFFERED);
    let (mut cache, mut invalidated) = with_enough_lifetime(3000, |millis| {
        server.client().play(&format!("SET k 1 PX {millis} => +OK"));
        let (mut cache, invalidated) = tracker(&server, "");
        cache.play("GET absent => _");
        (cache.say("GET k") == "$1").then_some((cache, invalidated))
    });
    assert_eq!(invalidated.answer(), invalidation("[$k]"));
    cache.play("GET k => _");
}

/// Sets a new key, and checks that each node announces its expiry once. Returns `None` if it expires before
/// all have heard of it.
fn expires_once(servers: &[Server; 3], client: &mut Client, key: &str, millis: u64) -> Option<()> {
    let channel = format!("__keyspace@0__:{key}");
    let mut subscribers =
        servers.each_ref().map(|server| subscriber(server, &format!("SUBSCRIBE {channel}")));
    let mut hear = || subscribers.each_mut().map(Client::answer);
    let thrice = |text: &str| [(); 3].map(|()| format!("[$message, ${channel}, ${text}]"));
    client.play(&format!("SET {key} v PX {millis} => +OK"));
    let first = hear();
    if client.say(&format!("GET {key}")) == "_" {
        return None;
    }
    assert_eq!(first, thrice("set"));
    assert_eq!(hear(), thrice("expired"));
    client.play(&format!("SET {key} v => +OK"));
    assert_eq!(hear(), thrice("set"));
    Some(())
}

#[test]
fn events_cross_nodes_once() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let servers = cluster(&dirs);
    let mut clients = servers.each_ref().map(Server::client);
    clients[0].play("CONFIG SET notify-keyspace-events K$x => +OK");
    servers.iter().for_each(|server| until(server, "CONFIG GET notify-keyspace-events", "$$xK"));
    let mut subscribers = servers.each_ref().map(|server| subscriber(server, "PSUBSCRIBE *"));
    let mut hear = |channel: &str, text: &str| {
        subscribers
            .iter_mut()
            .for_each(|one| assert_eq!(one.answer(), format!("[$pmessage, $*, ${channel}, ${text}]")));
    };
    for client in &mut clients {
        client.play("PUBLISH c 1 => :1\nSET k v => +OK");
        hear("c", "1");
        hear("__keyspace@0__:k", "set");
        client.play("MULTI => +OK\nINCR n => +QUEUED\nPUBLISH c 2 => +QUEUED\nEXEC => [:...");
        hear("__keyspace@0__:n", "incrby");
        hear("c", "2");
        client.play("EVAL return(redis.call('publish','c','script')) 0 => :1");
        hear("c", "script");
    }
    let mut shard = subscriber(&servers[1], "SSUBSCRIBE s");
    clients[0].play("SPUBLISH s m => :0\nPUBLISH c 3 => :1");
    assert_eq!(shard.answer(), "[$smessage, $s, $m]");
    hear("c", "3");
    for (at, client) in clients.iter_mut().enumerate() {
        with_enough_lifetime(500, |millis| {
            expires_once(&servers, client, &format!("k{at}-{millis}"), millis)
        });
    }

    let _more = [(0, "a"), (1, "a"), (2, "b")]
        .map(|(at, name)| subscriber(&servers[at], &format!("SUBSCRIBE {name}")));
    for server in &servers {
        // A stalled machine may leave a node out.
        until(server, "PUBSUB NUMSUB a b a s", "[$a, :2, $b, :1, $a, :2, $s, :0]");
        until(server, "PUBSUB CHANNELS", "[$a, $b]");
        until(server, "PUBSUB CHANNELS b*", "[$b]");
        until(server, "PUBSUB SHARDNUMSUB s", "[$s, :1]");
        server.client().play("PUBSUB NUMPAT => :1");
    }
    let [first, _second, third] = servers;
    third.kill();
    until(&first, "PUBSUB NUMSUB a b", "[$a, :2, $b, :0]");
}

#[test]
fn a_push_wakes_a_client_of_another_node() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let servers = cluster(&dirs);
    let (mut waiter, mut client) = (servers[1].client(), servers[0].client());
    for n in 0..5 {
        waiter.send(&request(&words("BLPOP q 0")));
        until(&servers[1], "INFO clients", "blocked_clients:1");
        client.play(&format!("RPUSH q {n} => :1"));
        assert_eq!(waiter.answer(), format!("[$q, ${n}]"));
    }
}

#[test]
fn near_caches_hear_of_other_nodes_and_of_their_silence() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [first, second, _third] = cluster(&dirs);
    let ((mut cache, mut invalidated), mut writer) = (tracker(&first, ""), second.client());
    // A stalled machine may make a node drop everything, which is never wrong.
    let mut is_named = || {
        cache.say("GET k");
        writer.play("SET k v => +OK");
        invalidated.answer() == invalidation("[$k]")
    };
    assert!((0..20).any(|_| is_named()));
    writer.play("SET short v PX 2000 => +OK");
    while cache.say("GET short") == "$v" {
        invalidated.answer();
    }
    second.kill();
    while invalidated.answer() != invalidation("_") {}
}

/// Each step has the letter of a connection, and a command. The id of a connection is `#` and its letter.
const CONVERSATION: &str = "
    a UNSUBSCRIBE; a SUBSCRIBE x x y; a SSUBSCRIBE s; a PSUBSCRIBE x*; a GET k; a GET; a PING; a PING a; a PING a b; a HELLO 3
    a PUBSUB NUMPAT; a PUBSUB HELP
    b PUBLISH x m; b PUBLISH xy m; b SPUBLISH s m; b SPUBLISH x m; b PUBLISH s m; b PUBSUB CHANNELS y*; b PUBSUB CHANNELS a b
    b PUBSUB SHARDCHANNELS; b PUBSUB NUMPAT; b PUBSUB NUMPAT a; b PUBSUB NUMSUB; b PUBSUB NUMSUB x s; b PUBSUB SHARDNUMSUB s t
    b MULTI; b PUBLISH x 1; b PUBLISH y 2; b EXEC; b EVAL return(redis.call('publish','x','3')) 0; b PUBSUB nothing
    a UNSUBSCRIBE y z; a UNSUBSCRIBE; a UNSUBSCRIBE; a PUNSUBSCRIBE; a GET k; a SUNSUBSCRIBE; a GET k; a SUBSCRIBE x; a RESET
    b PUBLISH x m; a HELLO 3; a SUBSCRIBE x; a PING; a GET k; b PUBLISH x m; a PUBSUB NUMSUB x; a UNSUBSCRIBE; a SUNSUBSCRIBE

    a CLIENT CACHING yes; a CLIENT TRACKING x; a CLIENT TRACKING on x; a CLIENT TRACKING on REDIRECT 999; a CLIENT GETREDIR
    a CLIENT TRACKING on REDIRECT x; a CLIENT TRACKING on REDIRECT #b REDIRECT #b; a CLIENT TRACKING on PREFIX a
    a CLIENT TRACKING on BCAST OPTIN; a CLIENT TRACKING on OPTIN OPTOUT; a CLIENT TRACKING on BCAST PREFIX a PREFIX ab
    a CLIENT TRACKING on BCAST PREFIX a PREFIX b NOLOOP; a CLIENT TRACKING on BCAST PREFIX ab; a CLIENT TRACKING on
    a CLIENT TRACKINGINFO; b MSET a1 1 a2 2 b1 3 c1 4 a1 5; a SET a1 1; a CLIENT TRACKING off; a CLIENT TRACKINGINFO
    a CLIENT TRACKING on; a MGET a1 a2 none; b MSET a1 1 none 2; b SET a1 2; a SET a2 1; a INCR a1; b SET a1 1; a GET a1
    b EXPIRE a1 100; a HGETALL h; b HSET h f v; a EVAL return(redis.call('get',KEYS[1])) 1 b1; b DEL b1; a GET a1; b FLUSHALL
    a CLIENT TRACKING on OPTIN; a CLIENT TRACKING on OPTOUT; a CLIENT CACHING no; a CLIENT CACHING x; a GET i1
    a CLIENT CACHING yes; a CLIENT TRACKINGINFO; a GET i2; a GET i3; a CLIENT CACHING yes; a MULTI; a PTTL i4; a GET i5; a EXEC
    a GET i6; b MSET i1 1 i2 1 i3 1 i4 1 i5 1 i6 1; a CLIENT TRACKING off; a CLIENT TRACKING on OPTOUT NOLOOP
    a CLIENT CACHING yes; a CLIENT CACHING no; a GET i1; a GET i2; a GET i3; a SET i3 2; b MSET i1 2 i2 2 i3 3; a RESET
    a CLIENT TRACKING on REDIRECT #c; a GET i1; b SET i1 3; c SUBSCRIBE any; a GET i1; b SET i1 4; b FLUSHDB; a RESET; c RESET

    b CONFIG SET notify-keyspace-events Q; b CONFIG SET notify-keyspace-events K x; b CONFIG SET notify-keyspace-events hKg$
    b CONFIG GET notify-keyspace-events; a PSUBSCRIBE __key*; b SET k 1; b RPUSH l a; b DEL k l
    b CONFIG SET notify-keyspace-events KEA; b CONFIG GET notify-keyspace-events; b SET k 1; b DEL k
    b CONFIG SET notify-keyspace-events Kn; b INCR k; b INCR k; b SADD s a; b DEL k s; b CONFIG SET notify-keyspace-events KA";

/// Commands whose events are compared.
const WRITES: &str = "
    SET k v; SET k v EX 100; SET k w KEEPTTL; SET k v NX; SETNX n 1; SETEX e 100 v; PSETEX e 100000 v; GETSET k 1; MSET a 1 k 2
    MSETNX m 1 o 2; APPEND k 1; APPEND p 1; SETRANGE k 0 3; INCR k; DECR k; INCRBY q 2; DECRBY k 2; INCRBYFLOAT k 1.5; GETDEL m
    GETEX k EX 100; GETEX k PERSIST; GETEX k; EXPIRE k 100; PEXPIRE k 100000; PERSIST k; PERSIST k; EXPIRE o -1; EXPIRE none 1
    RENAME k r; RENAME r a; RENAMENX a k; COPY k c; COPY k c REPLACE; MOVE c 1; UNLINK n p none; DEL q e; SETBIT b 1 1
    SETBIT b 1 1; BITFIELD b SET u8 8 1; BITOP OR b2 b k; BITOP OR b2 none; SET k v GET; GETEX k EXAT 1
    RPUSH l a b c d e f g; LPUSH l z; LPUSHX l y; RPUSHX none y; LINSERT l BEFORE a x; LSET l 0 w; LREM l 0 x; LREM l 0 none
    LPOP l; RPOP l 2; LTRIM l 0 4; RPOPLPUSH l l2; LMOVE l2 l LEFT LEFT; BLPOP l 1; BRPOP l 1; LMPOP 1 l LEFT; SORT l ALPHA STORE l3
    BLMOVE l l LEFT RIGHT 1; LTRIM l 1 0; LPOP l3 9
    HSET h a 1 b 2; HSET h a 1; HMSET h c 3; HSETNX h d 4; HSETNX h d 5; HINCRBY h a 1; HINCRBYFLOAT h a 1.5; HDEL h none; HDEL h a b c d
    SADD s a b c; SADD s a; SREM s c; SMOVE s s2 a; SUNIONSTORE s3 s s2; SINTERSTORE s3 s s2; SDIFFSTORE s3 s s2; SPOP s; SPOP s2 5
    ZADD z 1 a 2 b 3 c 4 d 5 e 6 f 7 g 8 h 9 i; ZADD z 1 a; ZADD z INCR 1 i; ZINCRBY z 1 i; ZREM z a; ZUNIONSTORE z2 1 z
    ZINTERSTORE z2 1 z; ZDIFFSTORE z2 2 z z; ZRANGESTORE z2 z 0 0; ZREMRANGEBYLEX z2 - +; ZREMRANGEBYRANK z 0 0
    ZREMRANGEBYSCORE z 3 3; ZPOPMIN z; ZPOPMAX z; BZPOPMIN z 1; BZPOPMAX z 1; ZMPOP 1 z MIN COUNT 9
    XADD x 1-1 f v; XADD x 2-1 f v; XADD x MAXLEN 2 3-1 f v; XGROUP CREATE x g 0; XGROUP CREATECONSUMER x g c
    XREADGROUP GROUP g d STREAMS x >; XCLAIM x g e 0 2-1; XAUTOCLAIM x g f 0 0; XACK x g 2-1; XGROUP SETID x g 0
    XGROUP DELCONSUMER x g c; XGROUP DESTROY x g; XDEL x 2-1; XTRIM x MAXLEN 0; XSETID x 9-9; XGROUP CREATE y g $ MKSTREAM; DEL x
    MULTI; SET t 1; LPUSH t a; DEL t; EXEC; EVAL return(redis.call('sadd',KEYS[1],'a')) 1 u; FLUSHALL";

/// A process that is killed when this is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

trait Socket: std::io::Read + std::io::Write {}
impl<S: std::io::Read + std::io::Write> Socket for S {}

/// Sends a command and a marker, and returns the bytes before the reply to the marker, which is an error in
/// every mode.
fn exchange(socket: &mut dyn Socket, command: &str) -> String {
    let marked = if command.is_empty() { Vec::new() } else { request(&words(command)) };
    socket.write_all(&[marked, request(&[b"MARK"])].concat()).unwrap();
    let (mut bytes, mut byte) = (Vec::new(), [0]);
    let end = b"-ERR unknown command 'MARK', with args beginning with: \r\n";
    while !bytes.ends_with(end) {
        socket.read_exact(&mut byte).unwrap();
        bytes.push(byte[0]);
    }
    String::from_utf8_lossy(&bytes[..bytes.len() - end.len()]).replace("\r\n", " ")
}

/// Runs each step, and returns what the three connections have received after it.
fn converse(mut sockets: [Box<dyn Socket>; 3], steps: &[String]) -> Vec<String> {
    let ids =
        sockets.each_mut().map(|socket| exchange(socket, "CLIENT ID").trim_matches([':', ' ']).to_owned());
    let (mut heard, mut queued) = (Vec::new(), Vec::new());
    for step in steps {
        let command = step[2..].replace("#b", &ids[1]).replace("#c", &ids[2]);
        let socket = &mut sockets[usize::from(step.as_bytes()[0] - b'a')];
        // A marker would abort a transaction, and count as the command after `CLIENT CACHING`.
        queued.push(command.clone());
        let is_open = queued.contains(&"MULTI".to_owned()) && command != "EXEC";
        if is_open
            || command.starts_with("CLIENT CACHING")
            || queued.len() > 1 && command == "CLIENT TRACKINGINFO"
        {
            socket.write_all(&request(&words(&command))).unwrap();
            continue;
        }
        queued.clear();
        let mut own = exchange(socket, &command);
        own += &exchange(socket, "");
        // The reply to `HELLO` names the server.
        own.truncate(if own.starts_with("%7") { 0 } else { own.len() });
        heard.push(format!("{step} => {own}{:?}", sockets.each_mut().map(|socket| exchange(socket, ""))));
    }
    heard
}

#[test]
fn replies_and_messages_are_those_of_redis() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let path = dirs[0].path().join("socket");
    let mut command = Command::new("redis-server");
    command.args(["--port", "0", "--save", "", "--unixsocket"]).arg(&path).current_dir(&dirs[0]);
    let Ok(_redis) = command.stdout(Stdio::null()).spawn().map(Running) else {
        return skip("there is no `redis-server` to compare with");
    };
    let server = Server::start(&dirs[1], &BUFFERED);
    let began = Instant::now();
    while UnixStream::connect(&path).is_err() {
        assert!(began.elapsed() < Duration::from_secs(60), "redis-server does not listen");
        std::thread::sleep(Duration::from_millis(10));
    }
    let split = |text: &'static str| text.split([';', '\n']).map(str::trim).filter(|step| !step.is_empty());
    let writes = split(WRITES).map(|command| format!("b {command}"));
    let steps: Vec<String> = split(CONVERSATION).map(str::to_owned).chain(writes).collect();
    let theirs = converse([(); 3].map(|()| Box::new(UnixStream::connect(&path).unwrap()) as _), &steps);
    let ours = converse([(); 3].map(|()| Box::new(server.client().stream) as _), &steps);
    let different = theirs.iter().zip(&ours).filter(|(theirs, ours)| theirs != ours);
    let report: String =
        different.map(|(theirs, ours)| format!("\nRedis: {theirs}\nEsker: {ours}")).collect();
    assert!(report.is_empty(), "{report}");
}
