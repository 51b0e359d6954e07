//! [`Nodes`]: the processes of the demonstration. [`Nodes::end`] stops all of them.

use crate::http::Client;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How long [`Nodes::until`] waits for a node.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(50);

/// Memory for the store of each node.
const MEMORY: &str = "64MiB";

/// The ports for RESP lie in `BLOCKS` blocks from `FIRST_PORT` on. A block has a port for each of at most
/// nine nodes, and one for its claim.
const FIRST_PORT: u16 = 16_379;
const BLOCKS: u16 = 64;
const PORTS_PER_BLOCK: u16 = 10;

/// The ports of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ports {
    pub(crate) resp: u16,
    pub(crate) peer: u16,
    pub(crate) http: u16,
}

/// The server processes of the demo cluster.
#[derive(Debug)]
pub(crate) struct Nodes {
    binary: PathBuf,
    dir: PathBuf,
    pub(crate) ports: Vec<Ports>,
    /// Keeps other demonstrations from these ports.
    _claim: TcpListener,
    running: Mutex<Running>,
}

#[derive(Debug, Default)]
struct Running {
    /// The process of each node that runs.
    children: BTreeMap<usize, Child>,
    /// Whether no more nodes may be started.
    over: bool,
}

impl Nodes {
    /// Prepares `count` nodes that will run this binary, with their data under `dir`. Does not start them.
    pub(crate) fn new(dir: &Path, count: usize) -> io::Result<Nodes> {
        let binary = std::env::current_exe()?;
        let (ports, claim) = free_ports(count)?;
        Ok(Nodes { binary, dir: dir.to_owned(), ports, _claim: claim, running: Mutex::default() })
    }

    fn running(&self) -> MutexGuard<'_, Running> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn unless_over(&self) -> Result<MutexGuard<'_, Running>, String> {
        Some(self.running())
            .filter(|running| !running.over)
            .ok_or_else(|| "the demonstration is over".to_owned())
    }

    /// Runs `work` in the directory of the nodes. [`Nodes::end`] waits for it, so nothing writes there
    /// afterwards.
    pub(super) fn in_directory<T>(&self, work: impl FnOnce(&Path) -> T) -> Result<T, String> {
        self.unless_over().map(|_running| work(&self.dir))
    }

    fn port(&self, node: usize) -> Result<Ports, String> {
        self.ports.get(node).copied().ok_or_else(|| format!("there is no node {}", node + 1))
    }

    /// Starts `node`. Every node except node 0 joins the cluster through node 0.
    pub(super) fn start(&self, node: usize) -> Result<(), String> {
        let mut running = self.unless_over()?;
        let (ports, first) = (self.port(node)?, self.port(0)?);
        let error_text = |error: io::Error| format!("node {} does not start: {error}", node + 1);
        fs::create_dir_all(&self.dir).map_err(error_text)?;
        let log = File::options().create(true).append(true).open(self.log_of(node)).map_err(error_text)?;
        let mut command = Command::new(&self.binary);
        // The user's `ESKER_*` environment variables may be meant for another server. They must not affect
        // these nodes.
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("ESKER_") {
                command.env_remove(name);
            }
        }
        command.arg("serve").arg("--data").arg(self.dir.join(format!("node-{}", node + 1)));
        for (option, port) in
            [("listen-resp", ports.resp), ("listen-peer", ports.peer), ("listen-http", ports.http)]
        {
            command.arg(format!("--{option}=127.0.0.1:{port}"));
        }
        command.args(["--memory-budget", MEMORY]);
        if node > 0 {
            command.arg(format!("--join=127.0.0.1:{}", first.peer));
        }
        detach(&mut command);
        command.stdin(Stdio::null()).stdout(log.try_clone().map_err(error_text)?).stderr(log);
        running.children.insert(node, command.spawn().map_err(error_text)?);
        Ok(())
    }

    /// Kills a node, as in a crash.
    pub(super) fn kill(&self, node: usize) {
        let child = self.running().children.remove(&node);
        if let Some(mut child) = child {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Stops all nodes. No more can be started.
    pub(crate) fn end(&self) {
        let mut running = self.running();
        running.over = true;
        for child in running.children.values_mut() {
            let _ = child.kill();
        }
        for mut child in std::mem::take(&mut running.children).into_values() {
            let _ = child.wait();
        }
    }

    /// Leaves the nodes running when the demonstration ends. Returns their process ids.
    pub(crate) fn keep(&self) -> Vec<u32> {
        let mut running = self.running();
        running.over = true;
        std::mem::take(&mut running.children).into_values().map(|child| child.id()).collect()
    }

    fn log_of(&self, node: usize) -> PathBuf {
        self.dir.join(format!("node-{}.log", node + 1))
    }

    /// Fetches `/status` from a node and returns its `node` field. Returns `None` if the node does not
    /// answer, or is still opening its store.
    pub(super) fn status(&self, node: usize) -> Option<Value> {
        let address = format!("127.0.0.1:{}", self.ports.get(node)?.http);
        let response = Client { address, ..Client::default() }.request("GET", "/status").ok()?;
        let mut document: Value = serde_json::from_str(&response.body).ok()?;
        Some(document.get_mut("node")?.take()).filter(Value::is_object)
    }

    /// Polls the status of `node` until `wanted` accepts it. Fails if the node exits or the wait times out.
    pub(super) fn until(&self, node: usize, wanted: impl Fn(&Value) -> bool) -> Result<Value, String> {
        let began = Instant::now();
        loop {
            if let Some(status) = self.status(node).filter(&wanted) {
                return Ok(status);
            }
            let ended = self.running().children.get_mut(&node).and_then(|child| child.try_wait().ok()?);
            let last = || last_line(&self.log_of(node));
            if let Some(status) = ended {
                return Err(format!("node {} ended with {status}: {}", node + 1, last()));
            }
            if began.elapsed() > PATIENCE {
                return Err(format!(
                    "node {} did not reach the expected state within {} s; its last output is: {}",
                    node + 1,
                    PATIENCE.as_secs(),
                    last()
                ));
            }
            std::thread::sleep(PAUSE);
        }
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        self.end();
    }
}

/// Puts a node in its own process group, so that Ctrl-C reaches only the demo. The demo then stops the nodes.
#[cfg(unix)]
fn detach(node: &mut Command) {
    std::os::unix::process::CommandExt::process_group(node, 0);
}

/// Gives a node no console, so that Ctrl-C reaches only the demo, and a kept node outlives the window.
#[cfg(windows)]
fn detach(node: &mut Command) {
    const DETACHED_PROCESS: u32 = 8;
    std::os::windows::process::CommandExt::creation_flags(node, DETACHED_PROCESS);
}

fn last_line(log: &Path) -> String {
    let text = fs::read_to_string(log).unwrap_or_default();
    text.lines().last().unwrap_or("nothing").trim_start_matches("esker: ").to_owned()
}

/// Finds free ports for `count` nodes, in a block that no other demonstration uses. The ports lie below the
/// ephemeral range that the OS uses for outgoing connections, so they are still free when a node restarts.
///
/// The nodes bind their ports seconds later. So the returned listener claims the block, at its last port.
fn free_ports(count: usize) -> io::Result<(Vec<Ports>, TcpListener)> {
    let count = u16::try_from(count).map_err(|_| io::ErrorKind::InvalidInput)?;
    let bind = |port: u16| TcpListener::bind(("127.0.0.1", port));
    let start = (std::process::id() % u32::from(BLOCKS)) as u16;
    for try_ in 0..BLOCKS {
        let base = FIRST_PORT + (start + try_) % BLOCKS * PORTS_PER_BLOCK;
        let Ok(claim) = bind(base + PORTS_PER_BLOCK - 1) else { continue };
        let ports: Vec<Ports> = (0..count)
            .map(|i| Ports { resp: base + i, peer: base + 1000 + i, http: base + 2000 + i })
            .collect();
        let free = |port: u16| bind(port).is_ok();
        if ports.iter().all(|ports| free(ports.resp) && free(ports.peer) && free(ports.http)) {
            return Ok((ports, claim));
        }
    }
    Err(io::Error::new(io::ErrorKind::AddrInUse, "no free ports were found between 16379 and 19100"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn demonstrations_that_have_not_started_their_nodes_get_different_ports() {
        let [first, second] = [(); 2].map(|()| Nodes::new(Path::new("unused"), 9).unwrap());
        let mut all = Vec::new();
        for ports in first.ports.iter().chain(&second.ports) {
            all.extend([ports.resp, ports.peer, ports.http]);
        }
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 2 * 9 * 3);
    }
}
