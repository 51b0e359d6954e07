//! Connections that fail because one side uses TLS and the other does not, or because of a certificate. The
//! error or the log says why.

use super::cluster::{Cluster, certify, esker, flags, printed, secured};
use super::connection::{Connection, provider, trusting};
use super::process::{Addresses, PATIENCE, Process, Settings};
use esker_server::rpc::peer_proto::Frames;
use esker_server::rpc::peer_proto::peer_client::PeerClient;
use esker_server::rpc::proto::StatusRequest;
use esker_server::rpc::proto::esker_client::EskerClient;
use hyper_util::rt::TokioIo;
use rcgen::{CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, Issuer, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ClientConfig, ServerConfig, ServerConnection, Stream};
use std::io::Read as _;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::codegen::{Service, http::Uri, tokio_stream};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

const DAY: Duration = Duration::from_secs(24 * 3600);

/// A connector for a gRPC client: it opens a TLS connection to the address, with the given TLS settings.
struct Dialer(SocketAddr, Arc<ClientConfig>);

type Dialled = TokioIo<TlsStream<tokio::net::TcpStream>>;

impl Service<Uri> for Dialer {
    type Response = Dialled;
    type Error = std::io::Error;
    type Future = Pin<Box<dyn Future<Output = std::io::Result<Dialled>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let (address, config) = (self.0, self.1.clone());
        Box::pin(async move {
            let stream = tokio::net::TcpStream::connect(address).await?;
            TlsConnector::from(config).connect(address.ip().into(), stream).await.map(TokioIo::new)
        })
    }
}

async fn dial(address: SocketAddr, mut config: ClientConfig) -> Channel {
    config.alpn_protocols = vec![b"h2".to_vec()];
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    endpoint.connect_with_connector(Dialer(address, Arc::new(config))).await.unwrap()
}

/// A certificate that has expired, signed by the authority in this directory.
fn expired(tls: &Path) -> (String, KeyPair) {
    let authority = KeyPair::from_pem(&std::fs::read_to_string(tls.join("ca-key.pem")).unwrap()).unwrap();
    let mut issuer = CertificateParams::default();
    let id: String =
        issuer.key_identifier(&authority).iter().take(8).map(|byte| format!("{byte:02x}")).collect();
    issuer.distinguished_name = DistinguishedName::new();
    issuer.distinguished_name.push(DnType::CommonName, format!("Esker authority {id}"));
    let mut old = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    old.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    old.not_after = (SystemTime::now() - DAY).into();
    let key = KeyPair::generate().unwrap();
    (old.signed_by(&key, &Issuer::new(issuer, authority)).unwrap().pem(), key)
}

fn secret(key: &KeyPair) -> PrivateKeyDer<'static> {
    PrivateKeyDer::try_from(key.serialize_der()).unwrap()
}

fn chain(pem: &str) -> Vec<rustls::pki_types::CertificateDer<'static>> {
    use rustls::pki_types::pem::PemObject as _;
    vec![rustls::pki_types::CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()]
}

/// Runs `esker cluster status` against `at` with `authority` as the CA file. The command must fail. Returns
/// its error message.
fn refusal(at: &str, authority: &Path) -> String {
    let asked = esker(&["cluster", "status", "--at", at, "--ca", authority.to_str().unwrap()]);
    assert_eq!(asked.status.code(), Some(2), "{}", printed(&asked));
    printed(&asked)
}

#[track_caller]
fn has(text: &str, words: &str) {
    assert!(text.contains(words), "`{words}` is not in: {text}");
}

/// Waits until the node's log contains `words`. The log line may appear some time after the event.
#[track_caller]
fn logged(node: &Process, words: &str) {
    let end = Instant::now() + PATIENCE;
    while !node.log().contains(words) {
        assert!(Instant::now() < end, "`{words}` is not in: {}", node.log());
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn plain_clients_are_told_to_use_tls() {
    let mut cluster = secured(1);
    let node = &mut cluster.nodes[0];
    let Addresses { resp, http, .. } = node.settings.addresses;
    let mut plain = Connection::open(resp, PATIENCE).unwrap();
    has(
        &plain.say("PING").unwrap().text(),
        "this port takes only TLS: connect with it, as in redis-cli --tls",
    );
    let asked = esker(&["cluster", "status", "--at", &http.to_string()]);
    has(&printed(&asked), "takes only TLS; use --at https://");
    for port in ["resp", "http"] {
        logged(node, &format!("from 127.0.0.1 to the {port} port is refused: it does not use TLS"));
    }
    let scratch = cluster.scratch.path().to_owned();
    let mut stranger = Process::start(joining(&cluster, &scratch, Vec::new()));
    stranger.until("say why it cannot join", |node| node.log().contains("it takes only TLS; set `tls-cert`"));
    logged(&cluster.nodes[0], "to the peer port is refused: it does not use TLS");
}

fn joining(cluster: &Cluster, scratch: &Path, flags: Vec<String>) -> Settings {
    let join = vec![cluster.nodes[0].settings.addresses.peer];
    let data = scratch.join("stranger");
    Settings { join, flags, ..Settings::new(data) }
}

#[test]
fn tls_clients_of_a_plain_node_are_told() {
    let cluster = Cluster::start(1);
    let tls = cluster.scratch.path().join("tls");
    certify(&tls);
    let Addresses { resp, http, .. } = cluster.nodes[0].settings.addresses;
    has(&refusal(&format!("https://{http}"), &tls.join("ca.pem")), "it does not use TLS");
    let mut client = Connection::secured(resp, PATIENCE, &tls.join("ca.pem")).unwrap();
    has(&client.say("PING").unwrap_err().to_string(), "corrupt message");
    let node = &cluster.nodes[0];
    logged(node, "to the http port is refused: it uses TLS, and this node has no `tls-cert`");
    logged(node, "to the resp port is refused: it uses TLS, and this node has no `tls-cert`");
    let mut stranger = Process::start(joining(&cluster, cluster.scratch.path(), flags(&tls)));
    stranger.until("say why it cannot join", |node| {
        node.log().contains("cannot be reached: it does not use TLS")
    });
}

#[test]
fn foreign_certificates_are_refused() {
    let cluster = secured(1);
    let foreign = cluster.scratch.path().join("foreign");
    certify(&foreign);
    let http = cluster.nodes[0].settings.addresses.http;
    let why = "its certificate is not signed by the authority of this side";
    has(&refusal(&format!("https://{http}"), &foreign.join("ca.pem")), why);
    logged(&cluster.nodes[0], "to the http port failed: it refuses the certificate of this side");
    let mut stranger = Process::start(joining(&cluster, cluster.scratch.path(), flags(&foreign)));
    stranger.until("say why it cannot join", |node| node.log().contains(why));
    logged(&cluster.nodes[0], "to the peer port failed: it refuses the certificate of this side");
    // The second stranger also trusts the cluster's authority, but its own certificate is still signed by the
    // foreign one.
    let both = cluster.scratch.path().join("both.pem");
    let read = |path: std::path::PathBuf| std::fs::read_to_string(path).unwrap();
    let own = cluster.scratch.path().join("tls/ca.pem");
    std::fs::write(&both, read(own) + &read(foreign.join("ca.pem"))).unwrap();
    let mut flags = flags(&foreign);
    flags[5] = both.display().to_string();
    let mut settings = joining(&cluster, cluster.scratch.path(), flags);
    settings.data = cluster.scratch.path().join("second");
    let mut second = Process::start(settings);
    second.until("say why it cannot join", |node| {
        node.log().contains("it refuses the certificate of this side, which its authority has not signed")
    });
    logged(
        &cluster.nodes[0],
        "peer port failed: its certificate is not signed by the authority of this side",
    );
}

#[test]
fn expired_certificates_are_refused() {
    let cluster = secured(1);
    let tls = cluster.scratch.path().join("tls");
    let (certificate, key) = expired(&tls);
    let authority = tls.join("ca.pem");
    // A node does not start with an expired certificate.
    let (cert, secret_file) = (tls.join("old.pem"), tls.join("old-key.pem"));
    std::fs::write(&cert, &certificate).unwrap();
    std::fs::write(&secret_file, key.serialize_pem()).unwrap();
    let text = |path: &Path| path.display().to_string();
    let (cert, secret_file, ca) = (text(&cert), text(&secret_file), text(&authority));
    let data = text(&cluster.scratch.path().join("old"));
    let mut serve = vec!["serve", "--data", &data];
    serve.extend(["--tls-cert", &cert, "--tls-key", &secret_file, "--tls-ca", &ca]);
    serve.extend(["--listen-resp=127.0.0.1:0", "--listen-peer=127.0.0.1:0", "--listen-http=127.0.0.1:0"]);
    let started = esker(&serve);
    has(&printed(&started), "old.pem has expired");
    // A command refuses a server with an expired certificate.
    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain(&certificate), secret(&key))
        .unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let at = format!("https://{}", listener.local_addr().unwrap());
    let serving = std::thread::spawn(move || {
        let mut stream = listener.accept().unwrap().0;
        let mut session = ServerConnection::new(Arc::new(config)).unwrap();
        let _ = Stream::new(&mut session, &mut stream).read(&mut [0; 16]);
    });
    has(&refusal(&at, &authority), "its certificate has expired");
    serving.join().unwrap();
    // A node refuses another one with an expired certificate.
    let node = &cluster.nodes[0];
    let config = trusting(&authority).with_client_auth_cert(chain(&certificate), secret(&key)).unwrap();
    assert!(exchanged(node.settings.addresses.peer, config).is_err());
    logged(node, "to the peer port failed: its certificate has expired");
}

/// Connects to a peer port as a node does, but sends no messages.
fn exchanged(peer: SocketAddr, config: ClientConfig) -> Result<(), Status> {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let none = tokio_stream::empty::<Frames>();
        PeerClient::new(dial(peer, config).await).exchange(none).await.map(drop)
    })
}

#[test]
fn only_messages_of_nodes_need_a_certificate() {
    let cluster = secured(1);
    let (peer, tls) = (cluster.nodes[0].settings.addresses.peer, cluster.scratch.path().join("tls"));
    let trusting = || trusting(&tls.join("ca.pem"));
    let refused = exchanged(peer, trusting().with_no_client_auth()).unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    has(
        refused.message(),
        "a node must show a certificate that the authority of the cluster (`tls-ca`) has signed",
    );
    let read = |name: &str| std::fs::read_to_string(tls.join("127.0.0.1").join(name)).unwrap();
    let key = KeyPair::from_pem(&read("key.pem")).unwrap();
    let member = trusting().with_client_auth_cert(chain(&read("cert.pem")), secret(&key)).unwrap();
    exchanged(peer, member).unwrap();
    let status = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let channel = dial(peer, trusting().with_no_client_auth()).await;
        EskerClient::new(channel).status(StatusRequest::default()).await
    });
    status.unwrap();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs several loopback addresses")]
fn a_name_that_the_certificate_lacks_is_named() {
    let cluster = secured(1);
    let tls = cluster.scratch.path().join("tls");
    let mut settings = joining(&cluster, cluster.scratch.path(), flags(&tls));
    settings.addresses.http.set_ip([127, 0, 0, 2].into());
    let node = Process::start(settings);
    let at = format!("https://{}", node.settings.addresses.http);
    has(&refusal(&at, &tls.join("ca.pem")), "its certificate does not have the name 127.0.0.2; it has ");
    logged(&node, "to the http port failed: it refuses the certificate of this side, which lacks the name");
    // A node whose peer address is not in its certificate does not start.
    let mut settings = joining(&cluster, cluster.scratch.path(), flags(&tls));
    settings.data = cluster.scratch.path().join("misnamed");
    settings.addresses.peer.set_ip([127, 0, 0, 2].into());
    let mut node = Process::spawn(settings);
    assert_eq!(node.ends(), Some(2));
    logged(&node, "cert.pem does not have the name 127.0.0.2; it has ");
}
