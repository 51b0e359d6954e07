//! Tests of clusters with TLS: setting one up with the documented commands, replacing certificates under
//! load, and enabling TLS in a running cluster.

use super::cluster::{Cluster, certify, esker, flags, info, printed, secured};
use super::connection::{Answer, trusting};
use super::process::{Addresses, PATIENCE, Process, Settings};
use rustls::ClientConnection;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use std::net::{SocketAddr, TcpStream};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Returns the certificate that a new connection to `address` is served.
fn served(address: SocketAddr, authority: &Path) -> CertificateDer<'static> {
    let config = Arc::new(trusting(authority).with_no_client_auth());
    let mut session = ClientConnection::new(config, address.ip().into()).unwrap();
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    while session.is_handshaking() {
        session.complete_io(&mut stream).unwrap();
    }
    session.peer_certificates().unwrap()[0].clone().into_owned()
}

/// Checks that all three ports of a node serve this certificate.
#[track_caller]
fn assert_serves(node: &Process, certificate: &CertificateDer<'static>) {
    let Addresses { resp, peer, http } = node.settings.addresses;
    for address in [resp, peer, http] {
        let found = served(address, node.settings.authority().unwrap());
        assert!(found == *certificate, "{address} serves another certificate");
    }
}

/// Writes and reads through all nodes, with new and old connections, until `work` is done. Returns how many
/// requests were answered.
fn under_load(nodes: &[Settings], work: impl FnOnce(&AtomicU64)) -> u64 {
    let (stop, answered) = (AtomicBool::new(false), AtomicU64::new(0));
    let client = |settings: &Settings, number: usize| {
        let connect = || Process::connect_to(settings).unwrap();
        let mut kept = connect();
        for n in 0u64.. {
            if stop.load(Ordering::Relaxed) {
                return;
            }
            let mut fresh = connect();
            let (key, value) = (format!("key-{number}"), n.to_string());
            for connection in [&mut kept, &mut fresh] {
                let set = connection.say(&format!("SET {key} {value}")).unwrap();
                assert_eq!(set, Answer::Word("OK".to_owned()));
                let got = connection.say(&format!("GET {key}")).unwrap();
                assert_eq!(got, Answer::Bytes(value.clone().into_bytes()));
                answered.fetch_add(2, Ordering::Relaxed);
            }
        }
    };
    std::thread::scope(|scope| {
        let clients: Vec<_> = nodes
            .iter()
            .enumerate()
            .map(|(number, settings)| {
                let client = &client;
                scope.spawn(move || client(settings, number))
            })
            .collect();
        // The clients must stop even if `work` panics. Otherwise the test would hang.
        let worked = catch_unwind(AssertUnwindSafe(|| work(&answered)));
        stop.store(true, Ordering::Relaxed);
        if let Err(panic) = worked {
            resume_unwind(panic);
        }
        clients.into_iter().for_each(|client| client.join().unwrap());
    });
    answered.into_inner()
}

/// The hosts of the nodes that have their own certificates. Every certificate is valid for 127.0.0.1, so no
/// node uses that.
const HOSTS: [&str; 3] = ["127.0.0.2", "127.0.0.3", "127.0.0.4"];

/// Follows the section "TLS" of `docs/server/operating.md`: one command makes a certificate for each node in
/// `tls`, and each node starts with the options that the command prints.
fn secured_as_documented(tls: &Path) -> Cluster {
    let made = esker(&["certificates", tls.to_str().unwrap(), HOSTS[0], HOSTS[1], HOSTS[2]]);
    let text = printed(&made);
    assert!(made.status.success(), "{text}");
    let options = text.lines().find_map(|line| line.trim().strip_prefix("esker serve ")).expect(&text);
    Cluster::start_at(HOSTS.len(), |scratch, number| {
        let folder = tls.join(HOSTS[number]).display().to_string();
        let words = options.split(' ').filter(|word| *word != "...");
        let mut addresses = Addresses::free();
        for address in [&mut addresses.resp, &mut addresses.peer, &mut addresses.http] {
            address.set_ip(HOSTS[number].parse().unwrap());
        }
        Settings {
            addresses,
            flags: words.map(|word| word.replace("/etc/esker/tls", &folder)).collect(),
            ..Settings::new(scratch.join(format!("node{number}")))
        }
    })
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs several loopback addresses")]
fn the_documented_commands_secure_a_cluster() {
    let scratch = tempfile::tempdir().unwrap();
    let (tls, began) = (scratch.path().join("tls"), Instant::now());
    let cluster = secured_as_documented(&tls);
    assert_eq!(cluster.nodes[0].say("SET greeting hello").unwrap().text(), "OK");
    assert_eq!(cluster.nodes[2].say("GET greeting").unwrap().text(), "hello");
    println!("  the secured cluster answered {:.1?} after the first command", began.elapsed());
    for (node, host) in cluster.nodes.iter().zip(HOSTS) {
        assert_serves(node, &CertificateDer::from_pem_file(tls.join(host).join("cert.pem")).unwrap());
    }
    let at = cluster.nodes[1].settings.addresses.http;
    let authority = tls.join("ca.pem").display().to_string();
    for at in [format!("https://{at}"), at.to_string()] {
        let status = esker(&["cluster", "status", "--at", &at, "--ca", &authority]);
        assert!(printed(&status).contains("3 nodes"), "{}", printed(&status));
    }
    let mode = |name: &str| {
        use std::os::unix::fs::PermissionsExt as _;
        std::fs::metadata(tls.join(name)).unwrap().permissions().mode() & 0o777
    };
    assert_eq!(mode("ca-key.pem"), 0o600);
    assert_eq!(HOSTS.map(|host| mode(&format!("{host}/key.pem"))), [0o600; 3]);
}

#[test]
fn certificates_change_under_load() {
    let mut cluster = secured(3);
    cluster.heal();
    let settings: Vec<Settings> = cluster.nodes.iter().map(|node| node.settings.clone()).collect();
    let tls = cluster.scratch.path().join("tls");
    let (cert, good) =
        (tls.join("127.0.0.1/cert.pem"), std::fs::read(tls.join("127.0.0.1/cert.pem")).unwrap());
    let nodes = &mut cluster.nodes;
    let answered = under_load(&settings, |answered| {
        certify(&tls);
        assert_ne!(std::fs::read(&cert).unwrap(), good);
        let new = CertificateDer::from_pem_file(&cert).unwrap();
        for node in nodes.iter_mut() {
            node.until("use the new certificate", |node| node.log().contains("use the new certificate"));
            assert_serves(node, &new);
        }
        std::fs::write(&cert, "-----BEGIN CERTIFICATE-----\nhalf").unwrap();
        for node in nodes.iter_mut() {
            node.until("refuse half a file", |node| node.log().contains("the old ones stay in use: "));
            assert!(node.log().contains("cert.pem is not valid PEM: its end is missing"), "{}", node.log());
            assert_serves(node, &new);
        }
        let (before, end) = (answered.load(Ordering::Relaxed), Instant::now() + Duration::from_secs(30));
        while answered.load(Ordering::Relaxed) < before + 24 && Instant::now() < end {
            std::thread::sleep(Duration::from_millis(20));
        }
    });
    println!("  {answered} requests, and none failed");
    assert!(answered > 48, "only {answered} requests");
}

#[test]
fn a_running_cluster_is_secured_node_by_node() {
    let mut cluster = Cluster::start(3);
    cluster.heal();
    assert_eq!(cluster.nodes[0].say("SET greeting hello").unwrap().text(), "OK");
    let tls = cluster.scratch.path().join("tls");
    certify(&tls);
    let optional = ["--tls-optional", "resp,peer,http"].map(str::to_owned);
    for flags in [[flags(&tls), optional.to_vec()].concat(), flags(&tls)] {
        for number in 0..3 {
            cluster.nodes[number].settings.flags = flags.clone();
            cluster.restart(number);
            cluster.heal();
            for node in &cluster.nodes {
                assert_eq!(node.say("GET greeting").unwrap().text(), "hello");
            }
        }
    }
    assert_eq!(info(&cluster.nodes[0], "cluster_known_nodes").as_deref(), Some("3"));
}
