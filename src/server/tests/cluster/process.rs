//! [`Process`]: a process of `esker serve`, which can receive signals.

use super::connection::{Answer, Connection};
use super::ports::free_address;
use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The timeout for every wait in these tests. It is long because the machine may be busy.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// The addresses of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Addresses {
    pub(crate) resp: SocketAddr,
    pub(crate) peer: SocketAddr,
    pub(crate) http: SocketAddr,
}

impl Addresses {
    /// Three free ports of this machine.
    pub(crate) fn free() -> Addresses {
        Addresses { resp: free_address(), peer: free_address(), http: free_address() }
    }

    /// Three ports at this IP address.
    pub(crate) fn at(ip: [u8; 4]) -> Addresses {
        let at = |port: u16| SocketAddr::from((ip, port));
        Addresses { resp: at(6379), peer: at(7379), http: at(8379) }
    }
}

/// How a node is started.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) data: PathBuf,
    pub(crate) addresses: Addresses,
    pub(crate) join: Vec<SocketAddr>,
    pub(crate) flags: Vec<String>,
    /// The network namespace in which the node runs.
    pub(crate) namespace: Option<String>,
    /// The binary to run. `None` means the one built from this checkout.
    pub(crate) binary: Option<PathBuf>,
}

impl Settings {
    /// A node of this checkout on free ports, which has no flags and joins nobody.
    pub(crate) fn new(data: PathBuf) -> Settings {
        Settings {
            data,
            addresses: Addresses::free(),
            join: Vec::new(),
            flags: Vec::new(),
            namespace: None,
            binary: None,
        }
    }

    /// Returns the path of the CA certificate, if the node uses TLS.
    pub(crate) fn authority(&self) -> Option<&Path> {
        let flag = self.flags.iter().position(|flag| flag == "--tls-ca")?;
        self.flags.get(flag + 1).map(Path::new)
    }

    fn command(&self) -> Command {
        let binary = self.binary.as_deref().unwrap_or(Path::new(env!("CARGO_BIN_EXE_esker")));
        let mut command = match &self.namespace {
            Some(namespace) => {
                let mut command = Command::new("ip");
                command.args(["netns", "exec", namespace]).arg(binary);
                command
            }
            None => Command::new(binary),
        };
        command.arg("serve").arg("--data").arg(&self.data);
        let Addresses { resp, peer, http } = self.addresses;
        for (flag, at) in [("--listen-resp", resp), ("--listen-peer", peer), ("--listen-http", http)] {
            command.args([flag, &at.to_string()]);
        }
        if self.namespace.is_some() {
            // The test is then a client of another machine.
            command.arg("--protected-mode=no");
        }
        if !self.join.is_empty() {
            let join: Vec<String> = self.join.iter().map(SocketAddr::to_string).collect();
            command.args(["--join", &join.join(",")]);
        }
        command.args(&self.flags);
        command
    }
}

/// A running node. It is killed when this is dropped.
pub(crate) struct Process {
    child: Child,
    pub(crate) settings: Settings,
    log: PathBuf,
}

impl Process {
    /// Starts a node without waiting. Its output goes to a file next to its data.
    pub(crate) fn spawn(settings: Settings) -> Process {
        let log = settings.data.with_extension("log");
        let file = std::fs::OpenOptions::new().create(true).append(true).open(&log).unwrap();
        let err = file.try_clone().unwrap();
        let mut command = settings.command();
        let child = command.stdin(Stdio::null()).stdout(file).stderr(err).spawn().unwrap();
        Process { child, settings, log }
    }

    /// Starts a node, and waits until it listens. If the node is expected to exit by itself, use `spawn` and
    /// `ends` instead.
    pub(crate) fn start(settings: Settings) -> Process {
        let mut process = Process::spawn(settings);
        process.until("listen", |process| process.connect().is_ok());
        process
    }

    pub(crate) fn connect(&self) -> std::io::Result<Connection> {
        Process::connect_to(&self.settings)
    }

    /// Connects to the node with these settings.
    pub(crate) fn connect_to(settings: &Settings) -> std::io::Result<Connection> {
        let (address, patience) = (settings.addresses.resp, PATIENCE / 2);
        match settings.authority() {
            Some(authority) => Connection::secured(address, patience, authority),
            None => Connection::open(address, patience),
        }
    }

    /// Sends one request on a new connection.
    pub(crate) fn say(&self, line: &str) -> std::io::Result<Answer> {
        self.connect()?.say(line)
    }

    /// Waits for a condition. Panics if the process ends first.
    #[track_caller]
    pub(crate) fn until(&mut self, what: &str, mut is_so: impl FnMut(&Process) -> bool) {
        let end = Instant::now() + PATIENCE;
        while !is_so(self) {
            let ended = self.child.try_wait().unwrap();
            let name = self.settings.data.display().to_string();
            if ended.is_some() {
                // The condition may have become true just before the process ended.
                return assert!(is_so(self), "{name} ended before it came to {what}: {}", self.log());
            }
            assert!(Instant::now() < end, "{name} does not come to {what}: {}", self.log());
            // Each poll takes some of the node's time, which a measurement would count as latency.
            std::thread::sleep(Duration::from_millis(if super::is_full() { 500 } else { 50 }));
        }
    }

    /// The output so far.
    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// The last lines of the output.
    pub(crate) fn last_words(&self) -> String {
        let file = std::fs::File::open(&self.log).unwrap();
        let lines: Vec<String> = BufReader::new(file).lines().map_while(Result::ok).collect();
        lines[lines.len().saturating_sub(3)..].join("\n")
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn signal(&self, name: &str) {
        let sent = Command::new("kill").args([&format!("-{name}"), &self.pid().to_string()]).status();
        assert!(sent.unwrap().success());
    }

    /// Waits until the process ends by itself. Returns its exit status.
    #[track_caller]
    pub(crate) fn ends(&mut self) -> Option<i32> {
        let end = Instant::now() + PATIENCE;
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status.code();
            }
            assert!(Instant::now() < end, "{} does not end: {}", self.settings.data.display(), self.log());
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    /// Kills the process.
    pub(crate) fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    pub(crate) fn data(&self) -> &Path {
        &self.settings.data
    }

    /// Resident memory in bytes.
    pub(crate) fn resident_bytes(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
        line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() * 1024
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
