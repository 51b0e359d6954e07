//! Random sequences on collections of each type and size: alone, in pipelines, in transactions and in
//! scripts.

use super::answers::{self, Connection, is_error, parts, show};
use super::families::{ANY_TYPE, FAMILIES, Family, TRAVELS};
use super::forms::{self, content};
use super::generated::quoted;
use super::notifications::Listeners;
use super::pair::{Pair, agree, describe, words};
use super::population::{Population, TAG, sizes};
use super::requests::Request;
use super::server::Redis;
use crate::process::Server;
use esker::layers::random::Random;
use std::collections::BTreeSet;

/// The steps of a sequence. A step has up to a dozen requests.
const STEPS: usize = 40;

/// The members that one request adds at the start.
const PART: usize = 700;

/// A description of the first difference.
type Outcome = Result<(), String>;

struct Sequence {
    pair: Pair,
    random: Random,
    family: &'static Family,
    population: Population,
    is_cluster: bool,
    /// `None` if notifications are off.
    listeners: Option<Listeners>,
}

/// Runs the sequence of a seed. Any 72 seeds in a row have each family with each size.
pub(super) fn sequence(redis: &Redis, esker: [&Server; 2], seed: u64) -> Outcome {
    let (mut random, is_cluster) = (Random::new(seed), esker[0].resp != esker[1].resp);
    let (family, sizes) = (FAMILIES[seed as usize % FAMILIES.len()], sizes(is_cluster));
    let size = sizes[seed as usize % sizes.len()];
    let pair = Pair::new(redis, esker, random.index(2) == 1);
    // Events of different nodes have no common order.
    let listeners = (random.index(3) > 0 && !is_cluster).then(|| Listeners::new(redis, esker[0]));
    let mut sequence =
        Sequence { pair, random, family, population: Population::new(size), is_cluster, listeners };
    sequence.run().map_err(|difference| sequence.pair.report(seed, &format!("{size:?} {difference}")))
}

/// The commands that the sequences send.
pub(super) fn names() -> BTreeSet<String> {
    let (mut random, mut population) = (Random::new(0), Population::new(sizes(false)[0]));
    let shapes = FAMILIES.iter().flat_map(|family| [family.shapes, family.followed]).flatten();
    let requests =
        shapes.flat_map(|shape| [shape; 100]).flat_map(|shape| population.requests(&mut random, shape));
    requests.map(|request| answers::name(&request)).collect()
}

fn key(name: &str) -> Vec<u8> {
    format!("{TAG}{name}").into_bytes()
}

impl Sequence {
    fn run(&mut self) -> Outcome {
        self.play(if self.listeners.is_some() {
            "config set notify-keyspace-events EAn"
        } else {
            "config set notify-keyspace-events E"
        })?;
        self.play("flushall; set @text 1")?;
        self.play(self.family.other)?;
        // What `SORT` looks up.
        for number in 0..3 {
            let member = String::from_utf8(self.population.member(number)).unwrap();
            self.play(&format!("set @weight{member} {}; hset @object{member} n {}", 2 - number, number % 2))?;
        }
        let count = self.population.count;
        self.populate("b", count / 2, count + 2)?;
        for _ in 0..STEPS {
            // Most requests are for this key, so it must not stay away.
            let kind = self.pair.redis[0].ask(&vec![b"TYPE".to_vec(), key("a")]);
            if !kind[1..].starts_with(self.family.kind.as_bytes()) {
                self.play("type @a")?;
                self.populate("a", 0, count)?;
            }
            self.step()?;
            self.compare_events()?;
        }
        for name in ["a", "b", "c", "other", "text"] {
            self.pair.compare_key(&key(name)).map_or(Ok(()), Err)?;
        }
        // Pages are not keys.
        self.play("keys *; dbsize")
    }

    fn compare_events(&mut self) -> Outcome {
        self.listeners.as_mut().and_then(|listeners| listeners.compare(&mut self.pair)).map_or(Ok(()), Err)
    }

    fn populate(&mut self, name: &str, from: usize, to: usize) -> Outcome {
        self.play(&format!("del @{name}"))?;
        for start in (from..to).step_by(PART) {
            self.population.part = start..to.min(start + PART);
            self.play(&self.family.fill.replace("@new", &format!("@{name}")))?;
        }
        self.play(&self.family.finish.replace("@new", &format!("@{name}")))
    }

    /// Sends the requests of a template one by one.
    fn play(&mut self, shape: &str) -> Outcome {
        let requests = self.population.requests(&mut self.random, shape);
        requests.chunks(1).try_for_each(|request| self.send(0, request))
    }

    fn send(&mut self, client: usize, requests: &[Request]) -> Outcome {
        self.pair.play_all(client, requests).map_or(Ok(()), Err)
    }

    fn step(&mut self) -> Outcome {
        let (client, many) = (self.random.index(2), 2 + self.random.index(8));
        match self.random.index(20) {
            0..3 => {
                let requests = self.draw(many);
                self.send(client, &requests)
            }
            3..5 => {
                let requests = [vec![words("MULTI")], self.draw(many), vec![words("EXEC")]].concat();
                self.send(client, &requests)
            }
            5..7 => self.script(client, many),
            7..9 => self.watch(),
            9..12 if !self.family.followed.is_empty() => self.follow(client),
            12 if !self.is_cluster && many < 5 => {
                let shape = self.random.pick(TRAVELS);
                self.play(shape)
            }
            _ => self.draw(3).chunks(1).try_for_each(|request| self.send(client, request)),
        }
    }

    /// Runs a transaction that watches a key, while the other client sends something.
    fn watch(&mut self) -> Outcome {
        let watch = self.population.requests(&mut self.random, "watch $key").remove(0);
        let exists = vec![b"EXISTS".to_vec(), watch[1].clone()];
        let is_absent = |pair: &mut Pair| pair.redis[0].ask(&exists) == b":0\r\n";
        self.send(0, &[watch])?;
        let is_absent_on_cluster = self.is_cluster && is_absent(&mut self.pair);
        let requests = self.draw(1);
        self.send(1, &requests)?;
        // A cluster does not notice a key that comes and goes: see `docs/server/redis.md`.
        if is_absent_on_cluster && is_absent(&mut self.pair) {
            self.pair.redis[0].ask(&words("UNWATCH"));
        }
        self.play("multi; ping; exec")
    }

    /// Returns the requests of `count` templates. Some are malformed.
    fn draw(&mut self, count: usize) -> Vec<Request> {
        let mut all = Vec::new();
        for _ in 0..count {
            let shapes = if self.random.index(7) == 0 { ANY_TYPE } else { self.family.shapes };
            let shape = self.random.pick(shapes);
            let mut requests = self.population.requests(&mut self.random, shape);
            self.spoil(requests.last_mut().unwrap());
            if !self.is_cluster || requests.iter().all(|request| self.suits_a_cluster(request)) {
                all.extend(requests);
            }
        }
        all
    }

    /// Sometimes removes, adds or replaces a word.
    fn spoil(&mut self, request: &mut Request) {
        let at = 1 + self.random.index(request.len() - 1);
        // Without their count or their pattern, these have a random reply.
        let is_fragile =
            forms::is_random(request) || request[0].starts_with(b"sort") || request[0].ends_with(b"scan");
        match self.random.index(40) {
            0 if !is_fragile => drop(request.pop()),
            1 => request.push(key("junk")),
            2 if !is_fragile && !request[at].starts_with(TAG.as_bytes()) => request[at] = key("junk"),
            _ => {}
        }
    }

    /// Whether the keys of a request have one tag, and are few. In a malformed request, an option may be in
    /// the place of a key.
    fn suits_a_cluster(&mut self, request: &Request) -> bool {
        let has_pattern = request[0].starts_with(b"sort") && request.iter().any(|word| word.contains(&b'*'));
        if has_pattern && self.population.count > 100 {
            return false;
        }
        let keys = self.pair.redis[0].ask(&[&words("COMMAND GETKEYS"), &request[..]].concat());
        parts(&keys).iter().all(|key| content(key).starts_with(TAG.as_bytes()))
    }

    /// Runs requests in a script that declares only one of its keys.
    fn script(&mut self, client: usize, count: usize) -> Outcome {
        let mut requests = self.draw(count);
        // Redis refuses `BLOCK` in a script, and Esker ignores it.
        requests.retain(|request| !request.contains(&b"BLOCK".to_vec()));
        let mut script = format!("redis.setresp({}) local all = {{}}", 2 + self.random.index(2));
        let mut arguments = Request::new();
        for request in &requests {
            let (name, first) = (quoted(&request[0]), arguments.len() + 1);
            arguments.extend_from_slice(&request[1..]);
            let last = arguments.len();
            // Each reply has a table of its own, because a nil ends a table.
            script += &format!(" all[#all + 1] = {{redis.pcall({name}, unpack(ARGV, {first}, {last}))}}");
        }
        let eval =
            [vec![b"EVAL".to_vec(), (script + " return all").into(), b"1".to_vec(), key("a")], arguments];
        self.pair.note(client, "in a script, ", &requests);
        let [redis, esker] = self.pair.connections(client).map(|server| server.ask(&eval.concat()));
        let replies = [&redis, &esker].map(|reply| parts(reply));
        if replies.iter().any(|replies| replies.len() != requests.len()) {
            return Err(describe(&words("EVAL"), &redis, &esker));
        }
        for (at, request) in requests.iter().enumerate() {
            let [redis, esker] = [0, 1].map(|server| parts(replies[server][at]).pop().unwrap_or(b"_\r\n"));
            if !agree(request, redis, esker, self.pair.passed()) {
                return Err(format!("in a script, {}", describe(request, redis, esker)));
            }
        }
        Ok(())
    }

    /// Runs a scan to its end, or checks a random reply against the collection in Redis.
    fn follow(&mut self, client: usize) -> Outcome {
        let shape = self.random.pick(self.family.followed);
        let request = self.population.requests(&mut self.random, shape).remove(0);
        self.pair.note(client, "", std::slice::from_ref(&request));
        if !forms::is_random(&request) {
            let [redis, esker] = self.pair.connections(client).map(|server| scan(server, request.clone()));
            let redis = if request[0] == b"zscan" { with_unsigned_zeros(redis) } else { redis };
            let odd = redis.symmetric_difference(&esker).next().map(|item| show(&item.concat()));
            return odd.map_or(Ok(()), |odd| Err(format!("only one server's scan has {odd}")));
        }
        let [redis, esker] = self.pair.connections(client).map(|server| server.ask(&request));
        if agree(&request, &redis, &esker, self.pair.passed()) {
            return Ok(());
        }
        let is_right = !is_error(&redis)
            && forms::outline(&redis) == forms::outline(&esker)
            && is_drawn_from(&mut self.pair.redis[client], &request, &redis, &esker);
        if request[0] == b"spop" {
            // Redis has had more commands.
            _ = self.compare_events();
        }
        if is_right { Ok(()) } else { Err(describe(&request, &redis, &esker)) }
    }
}

/// All keys or members that a scan finds, with their values. An error counts as a member.
pub(super) fn scan(server: &mut Connection, mut request: Request) -> BTreeSet<Request> {
    let (cursor_at, width) = match &request[0][..] {
        b"scan" => (1, 1),
        b"sscan" => (2, 1),
        _ => (2, 2),
    };
    let mut found = BTreeSet::new();
    loop {
        let reply = server.ask(&request);
        let [cursor, items] = parts(&reply)[..] else { return BTreeSet::from([vec![reply]]) };
        found.extend(parts(items).chunks(width).map(|item| item.iter().map(|part| part.to_vec()).collect()));
        request[cursor_at] = content(cursor).to_vec();
        if request[cursor_at] == b"0" {
            return found;
        }
    }
}

/// Applies the [exception](super::exceptions) for a score of `-0` to the members and scores of a scan.
fn with_unsigned_zeros(items: BTreeSet<Request>) -> BTreeSet<Request> {
    let unsigned = |mut item: Request| {
        if let Some(score) = item.get_mut(1).filter(|score| *score == b"$2\r\n-0\r\n") {
            *score = b"$1\r\n0\r\n".to_vec();
        }
        item
    };
    items.into_iter().map(unsigned).collect()
}

/// Whether Redis could have given Esker's reply. After `SPOP`, makes Redis lose the same members as Esker.
fn is_drawn_from(server: &mut Connection, request: &Request, redis: &[u8], esker: &[u8]) -> bool {
    let mut ask = |name: &str, members: &[&[u8]]| {
        let head = [name.as_bytes(), &request[1]];
        server.ask(&head.iter().chain(members).map(|word| word.to_vec()).collect())
    };
    let (drawn, width) = (forms::contents(esker), if request.len() == 4 { 2 } else { 1 });
    let members: Vec<&[u8]> = drawn.iter().copied().step_by(width).collect();
    let may_repeat = request.get(2).is_some_and(|count| count.starts_with(b"-"));
    if !may_repeat && members.iter().collect::<BTreeSet<_>>().len() < members.len() {
        return false;
    }
    let lookup = match &request[0][..] {
        b"spop" => {
            ask("SADD", &forms::contents(redis));
            return ask("SREM", &members) == format!(":{}\r\n", members.len()).as_bytes();
        }
        b"srandmember" => return parts(&ask("SMISMEMBER", &members)).iter().all(|found| found == b":1\r\n"),
        b"hrandfield" => ask("HMGET", &members),
        _ => ask("ZMSCORE", &members),
    };
    let is_there = |(value, item): (&&[u8], &[&[u8]])| {
        // See the exception for a score of `-0`.
        let is_signed_zero = request[0] == b"zrandmember" && content(value) == b"-0";
        let expected = if is_signed_zero { b"0" } else { content(value) };
        !answers::is_nil(value) && item.get(1).is_none_or(|shown| expected == *shown)
    };
    parts(&lookup).iter().zip(drawn.chunks(width)).all(is_there)
}
