//! [`Node`]: a process of `esker serve` on free ports.

use crate::process::{command, esker};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::Child;
use std::time::{Duration, Instant};

/// The timeout for every wait in these tests. The tests do not measure speed.
const PATIENCE: Duration = Duration::from_secs(60);

/// A running node. It is killed when this is dropped.
pub(crate) struct Node {
    child: Child,
    pub(crate) dir: String,
    pub(crate) resp: String,
    pub(crate) peer: String,
    pub(crate) http: String,
}

impl Node {
    /// Starts a node on free ports.
    pub(crate) fn start(dir: &str, arguments: &[&str]) -> Node {
        let [resp, peer, http] = [(); 3].map(|()| crate::ports::free_address().to_string());
        Node::start_at(dir, &[&resp, &peer, &http], arguments)
    }

    /// Starts a node at these addresses for RESP, other nodes and HTTP, and waits until it has printed them.
    pub(crate) fn start_at(dir: &str, at: &[&str; 3], arguments: &[&str]) -> Node {
        let [resp, peer, http] = at;
        let mut all = vec!["serve", "--data", dir, "--memory-budget", "16MiB"];
        all.extend(["--listen-resp", resp, "--listen-peer", peer, "--listen-http", http]);
        all.extend(arguments);
        let mut child = command(&all).stderr(std::process::Stdio::inherit()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut said = |name: &str| {
            let line = lines.next().expect("the node ended").unwrap();
            let mut words = line.split_whitespace();
            assert_eq!(words.next(), Some(name), "{line}");
            words.next().unwrap().to_owned()
        };
        let (resp, peer, http) = (said("resp"), said("peer"), said("http"));
        Node { child, dir: dir.to_owned(), resp, peer, http }
    }

    /// Kills the node, and restarts it at the same addresses.
    pub(crate) fn killed_and_started(mut self, arguments: &[&str]) -> Node {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        Node::start_at(&self.dir, &[&self.resp, &self.peer, &self.http], arguments)
    }

    /// Stops the node with SIGTERM, and waits until it has ended. Windows has no such signal, so there the
    /// drop kills it.
    pub(crate) fn stop(self) {
        if cfg!(windows) {
            return;
        }
        assert_eq!(self.terminate(), Some(0));
    }

    /// Sends SIGTERM, and returns the exit status.
    pub(crate) fn terminate(self) -> Option<i32> {
        self.terminate_and(|_| ())
    }

    /// The same, and calls `meanwhile` before it waits.
    pub(crate) fn terminate_and(mut self, meanwhile: impl FnOnce(&Node)) -> Option<i32> {
        signal("TERM", self.child.id());
        meanwhile(&self);
        self.child.wait().unwrap().code()
    }

    /// The status of the node.
    pub(crate) fn status(&self) -> serde_json::Value {
        esker(&["cluster", "status", "--json", "--at", &self.http]).json(0)
    }

    /// Waits until the status fulfils a condition.
    pub(crate) fn until(&self, wanted: impl Fn(&serde_json::Value) -> bool) -> serde_json::Value {
        let began = Instant::now();
        loop {
            let status = self.status();
            if wanted(&status) {
                return status;
            }
            assert!(began.elapsed() < PATIENCE, "{status}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Sends a RESP request. Returns the value of a bulk string, the elements of an array with spaces between
    /// them, and otherwise the reply's line.
    pub(crate) fn ask(&self, words: &[&str]) -> String {
        let mut stream = TcpStream::connect(&self.resp).unwrap();
        let mut request = format!("*{}\r\n", words.len());
        words.iter().for_each(|word| request.push_str(&format!("${}\r\n{word}\r\n", word.len())));
        stream.write_all(request.as_bytes()).unwrap();
        read_reply(&mut BufReader::new(stream))
    }

    /// Sends an HTTP request and returns the response with its headers.
    pub(crate) fn http(&self, method: &str, path: &str) -> String {
        let mut stream = TcpStream::connect(&self.http).unwrap();
        write!(
            stream,
            "{method} {path} HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
        )
        .unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer
    }
}

fn read_reply(reader: &mut BufReader<TcpStream>) -> String {
    let mut line = String::new();
    reader.read_line(&mut line).unwrap();
    let line = line.trim_end();
    let length_after = |mark| line.strip_prefix(mark)?.parse::<usize>().ok();
    if let Some(len) = length_after('$') {
        let mut value = vec![0; len + 2];
        reader.read_exact(&mut value).unwrap();
        value.truncate(len);
        String::from_utf8(value).unwrap()
    } else if let Some(len) = length_after('*') {
        Vec::from_iter((0..len).map(|_| read_reply(reader))).join(" ")
    } else {
        line.to_owned()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Sends a signal to a process.
pub(crate) fn signal(name: &str, process: u32) {
    let sent = std::process::Command::new("kill").args([&format!("-{name}"), &process.to_string()]).status();
    assert!(sent.unwrap().success());
}
