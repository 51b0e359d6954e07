//! [`Cluster`]: several nodes that know each other.

use super::process::{Process, Settings};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use tempfile::TempDir;

/// The nodes, and the directory that has their data.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Process>,
    pub(crate) scratch: TempDir,
}

/// Returns the value of `field` in the node's `CLUSTER INFO`.
pub(crate) fn info(node: &Process, field: &str) -> Option<String> {
    let text = node.say("CLUSTER INFO").ok()?.text();
    text.lines().find_map(|line| line.strip_prefix(&format!("{field}:"))).map(str::to_owned)
}

/// The status and body of a node's response to a GET request.
pub(crate) fn http(node: &Process, path: &str) -> (u16, String) {
    let ask = || -> std::io::Result<String> {
        let mut stream = TcpStream::connect(node.settings.addresses.http)?;
        write!(stream, "GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    };
    let answer = ask().unwrap_or_default();
    let status = answer.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0);
    (status, answer.split_once("\r\n\r\n").map(|(_, body)| body.to_owned()).unwrap_or_default())
}

/// Runs the `esker` binary with `arguments`.
pub(crate) fn esker(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_esker")).args(arguments).env_remove("ESKER_TLS_CA").output().unwrap()
}

/// Runs `esker cluster` with these arguments and `--at` with the HTTP address of a node.
pub(crate) fn esker_cluster(http: SocketAddr, arguments: &[&str]) -> Output {
    esker(&[&["cluster"], arguments, &["--at", &http.to_string()]].concat())
}

/// Returns a command's standard output followed by its standard error.
pub(crate) fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

/// Makes an authority and a certificate for this machine.
pub(crate) fn certify(directory: &Path) {
    let made = esker(&["certificates", directory.to_str().unwrap(), "127.0.0.1"]);
    assert!(made.status.success(), "{}", printed(&made));
}

/// The flags for the certificate in this directory.
pub(crate) fn flags(directory: &Path) -> Vec<String> {
    let file = |name: &str| directory.join(name).display().to_string();
    let (cert, key) = (file("127.0.0.1/cert.pem"), file("127.0.0.1/key.pem"));
    ["--tls-cert", &cert, "--tls-key", &key, "--tls-ca", &file("ca.pem")].map(str::to_owned).to_vec()
}

/// Starts nodes that share a certificate, in the directory `tls` of the cluster.
pub(crate) fn secured(nodes: usize) -> Cluster {
    Cluster::start_at(nodes, |scratch, number| {
        let tls = scratch.join("tls");
        if number == 0 {
            certify(&tls);
        }
        Settings { flags: flags(&tls), ..Settings::new(scratch.join(format!("node{number}"))) }
    })
}

impl Cluster {
    /// Starts this many nodes, and waits until each knows all others.
    pub(crate) fn start(nodes: usize) -> Cluster {
        Cluster::start_with(nodes, &[])
    }

    pub(crate) fn start_with(nodes: usize, flags: &[&str]) -> Cluster {
        Cluster::start_at(nodes, |scratch, number| Settings {
            flags: flags.iter().map(|&flag| flag.to_owned()).collect(),
            ..Settings::new(scratch.join(format!("node{number}")))
        })
    }

    /// Starts `nodes` nodes. `settings` gets the scratch directory and a node's number, and returns the
    /// node's settings. All later nodes join the first.
    pub(crate) fn start_at(nodes: usize, settings: impl Fn(PathBuf, usize) -> Settings) -> Cluster {
        let scratch = tempfile::tempdir().unwrap();
        let mut cluster = Cluster { nodes: Vec::new(), scratch };
        for number in 0..nodes {
            let mut settings = settings(cluster.scratch.path().to_owned(), number);
            settings.join =
                cluster.nodes.first().map(|first| first.settings.addresses.peer).into_iter().collect();
            cluster.nodes.push(Process::start(settings));
        }
        for node in &mut cluster.nodes {
            node.until("know all", |node| info(node, "cluster_known_nodes") == Some(nodes.to_string()));
        }
        cluster
    }

    /// The nodes that accept connections.
    pub(crate) fn running(&self) -> impl Iterator<Item = &Process> {
        self.nodes.iter().filter(|node| node.connect().is_ok())
    }

    /// Restarts a node with the same settings.
    pub(crate) fn restart(&mut self, number: usize) {
        let settings = self.nodes[number].settings.clone();
        self.nodes[number].kill();
        self.nodes[number] = Process::start(settings);
    }

    /// Waits until every node reports all nodes as alive and has all of its data.
    #[track_caller]
    pub(crate) fn heal(&mut self) {
        for node in &mut self.nodes {
            node.until("see all alive", |node| {
                info(node, "cluster_nodes_down").as_deref() == Some("0")
                    && info(node, "cluster_state").as_deref() == Some("ok")
            });
            // Reads enough keys to ask every node. A store that is being rebuilt does not answer.
            node.until("read at ALL", |node| {
                let is_list = |answer| matches!(answer, super::connection::Answer::List(_));
                (0..32).all(|key| node.say(&format!("EK.GET set-{key} LEVEL ALL")).is_ok_and(is_list))
            });
        }
    }
}
