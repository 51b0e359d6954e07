//! The steps of the demonstration, and what they print.

use super::client::{Client, Reply};
use super::embedded;
use super::load::{LoadClients, LoadStats};
use super::narrator::{DemoError, Narrator, StepResult};
use super::processes::Nodes;
use serde_json::Value;
use std::io;
use std::sync::Arc;
use std::thread::ScopedJoinHandle;
use std::time::{Duration, Instant};

/// The demo data: one line per Unicode character, with its code point, a tab, and its name and properties.
const CHARACTERS: &str = include_str!("../data/unicode.tsv");

/// Pairs per `MSET`.
const PAIRS_AT_ONCE: usize = 256;

/// Seconds of load before the node is killed (`BEFORE`), and while it is down (`OUTAGE`).
const BEFORE: u32 = 1;
const OUTAGE: u32 = 6;
const SECOND: Duration = Duration::from_secs(1);

/// The index of the node that is killed.
const VICTIM: usize = 1;

/// Runs the demonstration. The nodes are still running afterwards.
pub(crate) fn run_scenario(nodes: &Nodes) -> StepResult<()> {
    let pairs: Vec<(&str, &str)> = CHARACTERS.lines().filter_map(|line| line.split_once('\t')).collect();
    let mut say = Narrator::default();
    nodes.in_directory(|dir| embedded::show(&dir.join("embedded"), &pairs, &mut say))??;
    let mut scenario = Scenario { nodes, say };
    scenario.form()?;
    scenario.load(&pairs)?;
    scenario.siblings()?;
    let written = scenario.outage(&Arc::new(pairs.iter().map(|(key, _)| (*key).to_owned()).collect()))?;
    scenario.comeback(&written)
}

struct Scenario<'a> {
    nodes: &'a Nodes,
    say: Narrator,
}

fn members(status: &Value) -> &[Value] {
    status.get("members").and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
}

fn has_members(status: &Value) -> bool {
    !members(status).is_empty()
}

impl Scenario<'_> {
    fn count(&self) -> usize {
        self.nodes.ports.len()
    }

    fn resp(&self, node: usize) -> u16 {
        self.nodes.ports.get(node).map_or(0, |ports| ports.resp)
    }

    fn connect(&self, node: usize) -> StepResult<Client> {
        let failed = |error| format!("node {} cannot be reached: {error}", node + 1);
        Ok(Client::connect(self.resp(node)).map_err(failed)?)
    }

    /// Whether a node's status shows all members alive.
    fn is_whole(&self, status: &Value) -> bool {
        members(status).iter().filter(|member| member["liveness"] == "alive").count() == self.count()
    }

    /// A field of what a node's status says of the node that is killed.
    fn of_victim<'v>(&self, status: &'v Value, field: &str) -> Option<&'v Value> {
        let peer = format!("127.0.0.1:{}", self.nodes.ports.get(VICTIM)?.peer);
        members(status).iter().find(|member| member["peer"] == peer)?.get(field)
    }

    fn form(&mut self) -> StepResult<()> {
        self.say.step(&format!(
            "Esker is also a cluster: {} nodes start, each a process with a directory of its own",
            self.count()
        ))?;
        let began = Instant::now();
        self.nodes.start(0)?;
        self.nodes.until(0, has_members)?;
        for node in 1..self.count() {
            self.nodes.start(node)?;
        }
        for node in 0..self.count() {
            self.nodes.until(node, |status| self.is_whole(status))?;
        }
        for (node, ports) in (1..).zip(&self.nodes.ports) {
            self.say.line(&format!(
                "node {node}   console at http://127.0.0.1:{}/   redis-cli -p {}",
                ports.http, ports.resp
            ))?;
        }
        self.say.line(&format!(
            "They found each other in {:.1} s. Any of them answers for all; nobody is the master.",
            began.elapsed().as_secs_f64()
        ))
    }

    /// Writes the Unicode data through all nodes concurrently, and reads one key back.
    fn load(&mut self, pairs: &[(&str, &str)]) -> StepResult<()> {
        self.say.step("The characters of Unicode are written, by way of all nodes at once")?;
        let batches: Vec<&[(&str, &str)]> = pairs.chunks(PAIRS_AT_ONCE).collect();
        let (began, count) = (Instant::now(), self.count());
        let write = |node: usize| -> io::Result<()> {
            let mut client = Client::connect(self.resp(node))?;
            for batch in batches.iter().skip(node).step_by(count) {
                let words = batch.iter().flat_map(|(key, value)| [*key, *value]);
                client.ask(&std::iter::once("MSET").chain(words).collect::<Vec<_>>())?;
            }
            Ok(())
        };
        let written = std::thread::scope(|scope| {
            let start = |node| std::thread::Builder::new().spawn_scoped(scope, move || write(node));
            let threads = (0..count).map(start).collect::<io::Result<Vec<_>>>()?;
            let mut outcomes =
                threads.into_iter().map(ScopedJoinHandle::join).collect::<Vec<_>>().into_iter();
            outcomes.try_for_each(|outcome| outcome.unwrap_or_else(|_| Err(io::Error::other("it panicked"))))
        });
        written.map_err(|error| format!("the characters could not be written: {error}"))?;
        let (took, copies) = (began.elapsed().as_secs_f64(), count.min(3));
        self.say.line(&format!(
            "{} pairs in {took:.1} s, {:.0} a second: each on {copies} nodes, and synced to the disks of {} of",
            pairs.len(),
            pairs.len() as f64 / took,
            copies / 2 + 1
        ))?;
        self.say.line("them before it was acknowledged (level QUORUM).")?;
        let key = "U+01F600";
        let found = self.ask(count - 1, &["GET", key])?.text();
        if !found.starts_with("GRINNING FACE") {
            return Err(DemoError::Wrong(format!(
                "`GET {key}` should give the GRINNING FACE and gave {found}"
            )));
        }
        self.say.line(&format!("node {count}> GET {key}   {found}"))
    }

    fn ask(&self, node: usize, words: &[&str]) -> StepResult<Reply> {
        let failed = |error| format!("node {} was asked `{}`: {error}", node + 1, words.join(" "));
        Ok(self.connect(node)?.ask(words).map_err(failed)?)
    }

    /// The context of the cart, and its siblings.
    fn carts(&self, node: usize) -> StepResult<(String, Vec<String>)> {
        let mut read = self.ask(node, &["EK.GET", "cart"])?.items().into_iter().map(|item| item.text());
        Ok((read.next().unwrap_or_default(), read.collect()))
    }

    /// Shows siblings: two clients write the same key, and neither has seen the other's write. The cluster
    /// keeps both values until a client that has read both writes again.
    fn siblings(&mut self) -> StepResult<()> {
        self.say.step("Two clients change the same cart at the same time, and neither change is lost")?;
        self.ask(0, &["EK.SET", "cart", "milk"])?;
        let (seen, carts) = self.carts(0)?;
        self.say.line(&format!("node 1> EK.GET cart   {}", carts.join(", ")))?;
        self.say.line(&format!("        the answer brings a context, {seen}: what this reader has seen"))?;
        for (node, cart) in [(0, "milk, eggs"), (2, "milk, bread")] {
            self.ask(node, &["EK.SET", "cart", cart, "CTX", &seen])?;
            self.say.line(&format!("node {}> EK.SET cart \"{cart}\" CTX (that context)", node + 1))?;
        }
        let (seen, carts) = self.carts(1)?;
        if carts.len() != 2 {
            return Err(DemoError::Wrong(format!("the cart should have two siblings and has {carts:?}")));
        }
        self.say.line(&format!("node 2> EK.GET cart   \"{}\"", carts.join("\" and \"")))?;
        self.say.line("        two siblings, since neither writer had seen the other's cart")?;
        self.ask(1, &["EK.SET", "cart", "milk, eggs, bread", "CTX", &seen])?;
        let resolved = self.ask(2, &["GET", "cart"])?.text();
        self.say.line("node 2> EK.SET cart \"milk, eggs, bread\" CTX (the context of both)")?;
        self.say.line(&format!("node 3> GET cart   {resolved}"))?;
        if resolved != "milk, eggs, bread" {
            return Err(DemoError::Wrong("the cart does not hold what was written last".to_owned()));
        }
        Ok(())
    }

    /// Kills a node while clients write and read. Returns the pairs that were acknowledged in the meantime.
    fn outage(&mut self, keys: &Arc<Vec<String>>) -> StepResult<Vec<(String, String)>> {
        let victim = VICTIM + 1;
        let means = if cfg!(windows) { "TerminateProcess" } else { "SIGKILL" };
        self.say.step(&format!("Node {victim} is killed with {means}, while two clients write and read"))?;
        let traffic = LoadClients::start(&[self.resp(0), self.resp(2)], keys)
            .map_err(|error| format!("the clients cannot begin: {error}"))?;
        for second in 1..=BEFORE {
            std::thread::sleep(SECOND);
            self.second(&format!("all alive, second {second}"), traffic.take())?;
        }
        self.nodes.kill(VICTIM);
        let mut all = LoadStats::default();
        for second in 1..=OUTAGE {
            std::thread::sleep(SECOND);
            let taken = traffic.take();
            all.add(taken.clone());
            self.second(&format!("node {victim} dead, second {second}"), taken)?;
        }
        let written = traffic.stop();
        let failed = all.failures.len();
        let asked = all.writes + all.reads + failed;
        self.say.line(&format!(
            "Of {asked} requests without node {victim}, {failed} failed; the slowest took {:.1} ms.",
            millis(all.quantile(1.0))
        ))?;
        if let Some(why) = all.failures.first() {
            self.say.line(&format!("The first failure: {why}"))?;
        }
        let hints = self.hints();
        let status = self.nodes.until(0, has_members)?;
        let liveness = self.of_victim(&status, "liveness").and_then(Value::as_str).unwrap_or("unknown");
        self.say.line(&format!(
            "Node 1 says that node {victim} is {liveness}. {hints} hints are kept: which writes it missed."
        ))?;
        Ok(written)
    }

    fn second(&mut self, when: &str, mut second: LoadStats) -> StepResult<()> {
        let (median, slow) = (millis(second.quantile(0.5)), millis(second.quantile(0.99)));
        self.say.line(&format!(
            "{when}: {:>5} writes, {:>5} reads, {} failed; half within {median:.1} ms, 99 % within {slow:.1} ms",
            second.writes,
            second.reads,
            second.failures.len()
        ))
    }

    /// How many hints the other nodes have for the killed node.
    fn hints(&self) -> u64 {
        let others = (0..self.count()).filter(|node| *node != VICTIM);
        others.filter_map(|node| self.of_victim(&self.nodes.status(node)?, "hints_for_it")?.as_u64()).sum()
    }

    /// Restarts the killed node, and checks that it gets the writes that it missed.
    fn comeback(&mut self, written: &[(String, String)]) -> StepResult<()> {
        let victim = VICTIM + 1;
        self.say.step(&format!("Node {victim} starts again, and is given what it missed"))?;
        let began = Instant::now();
        self.nodes.start(VICTIM)?;
        self.nodes.until(VICTIM, has_members)?;
        self.say.line(&format!("It answers after {:.1} s.", began.elapsed().as_secs_f64()))?;
        let mut last = u64::MAX;
        while last > 0 {
            if began.elapsed() >= Duration::from_secs(60) {
                return Err(format!("after a minute {last} hints still wait for node {victim}").into());
            }
            let (hints, seconds) = (self.hints(), began.elapsed().as_secs_f64());
            if hints != last {
                self.say.line(&format!("{seconds:>4.1} s: {hints} hints wait for it"))?;
            }
            last = hints;
            if last > 0 {
                std::thread::sleep(Duration::from_millis(500));
            }
        }
        self.nodes.until(0, |status| self.is_whole(status))?;
        let alone = self.missing(VICTIM, "ONE", written)?;
        let all = written.len();
        // With more than three nodes, the node does not own every key and has to ask others.
        let whose = if self.count() == 3 { "has" } else { "or one it asks has" };
        self.say.line(&format!(
            "Asked at level ONE, node {victim} {whose} {} of the {all} pairs that were written around its death.",
            all - alone
        ))?;
        let missing = self.missing(0, "QUORUM", written)?;
        self.say
            .line(&format!("Read at QUORUM: {} of {all} acknowledged writes are there.", all - missing))?;
        match missing {
            0 => self.say.line("Nothing that was acknowledged was lost."),
            n => Err(DemoError::Wrong(format!("{n} acknowledged writes are not there"))),
        }
    }

    /// Reads the pairs in `written` through `node` at consistency `level`. Returns how many are missing or
    /// have another value.
    fn missing(&self, node: usize, level: &str, written: &[(String, String)]) -> StepResult<usize> {
        let failed = |error: io::Error| format!("node {} does not read: {error}", node + 1);
        let mut client = self.connect(node)?;
        client.ask(&["EK.LEVEL", level]).map_err(failed)?;
        let mut missing = 0;
        for some in written.chunks(PAIRS_AT_ONCE) {
            let words: Vec<&str> =
                std::iter::once("MGET").chain(some.iter().map(|(key, _)| key.as_str())).collect();
            let values = client.ask(&words).map_err(failed)?.items();
            let same = |(reply, (_, value)): &(Reply, &(String, String))| {
                *reply == Reply::Bytes(Some(value.as_bytes().to_vec()))
            };
            missing += some.len() - values.into_iter().zip(some).filter(same).count();
        }
        Ok(missing)
    }
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}
