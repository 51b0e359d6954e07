//! [`Credentials`]: a node's validated certificate, key and certificate authority, and the TLS settings built
//! from them.

use super::explain::certificate_fault;
use super::files::{self, Contents, TlsFiles};
use super::port::Port;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, ClientConfig, Error, RootCertStore, ServerConfig};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The ALPN identifier of HTTP/2. gRPC clients require it.
const HTTP2: &[u8] = b"h2";

/// The end of the year 9999, in seconds since 1970. No certificate lasts longer.
const END_OF_TIME: u64 = 253_402_300_799;

/// The TLS settings for a node's connections. They are immutable: when the files change, new `Credentials`
/// replace them.
#[derive(Debug)]
pub(super) struct Credentials {
    /// The settings for the peer port, which serves other nodes and gRPC clients. A client certificate is
    /// optional, but is verified if the client presents one.
    peers: Arc<ServerConfig>,
    /// For Redis and HTTP clients.
    clients: Arc<ServerConfig>,
    /// For connections to other nodes.
    pub(super) outgoing: Arc<ClientConfig>,
    /// When the first certificate of the chain expires, in seconds since 1970.
    pub(super) expires_at: u64,
}

/// Returns the cryptography provider for TLS: `ring`. The alternative, `aws-lc`, adds post-quantum key
/// exchange, but takes minutes to build.
#[allow(deprecated, reason = "deprecated only because it has no post-quantum key exchange")]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// Parses the trusted CA certificates in `text`, the content of the file at `path`.
pub(super) fn authorities(path: &Path, text: &[u8]) -> Result<Arc<RootCertStore>, String> {
    let mut roots = RootCertStore::empty();
    for certificate in files::certificates(path, text)? {
        let added = roots.add(certificate);
        added.map_err(|e| format!("{} has a certificate that cannot be used: {e}", path.display()))?;
    }
    Ok(Arc::new(roots))
}

impl Credentials {
    /// Validates the contents of the TLS files and builds the settings. `host` is the name at which other
    /// nodes reach this node.
    pub(super) fn new(files: &TlsFiles, contents: &Contents, host: &str) -> Result<Credentials, String> {
        let roots = authorities(&files.authority, &contents.authority)?;
        let chain = files::certificates(&files.certificate, &contents.certificate)?;
        let key = files::key(&files.key, &contents.key)?;
        let unusable = |e: Error| match e {
            Error::InconsistentKeys(_) => format!(
                "the key in {} does not belong to the first certificate in {}",
                files.key.display(),
                files.certificate.display()
            ),
            other => format!("the key in {} cannot be used: {other}", files.key.display()),
        };
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider())
            .allow_unauthenticated()
            .build()
            .map_err(|e| format!("{} cannot be used: {e}", files.authority.display()))?;
        let (first, others) =
            chain.split_first().ok_or_else(|| Error::NoCertificatesPresented.to_string())?;
        check(files, (first, others), &roots, &*verifier, host)?;
        let server = || {
            let versions =
                ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
            versions.map_err(|e| e.to_string())
        };
        let (own, key_of) = (|| chain.clone(), || key.clone_key());
        let clients = server()?.with_no_client_auth().with_single_cert(own(), key_of()).map_err(unusable)?;
        let mut peers = server()?
            .with_client_cert_verifier(verifier.clone())
            .with_single_cert(own(), key_of())
            .map_err(unusable)?;
        peers.alpn_protocols = vec![HTTP2.to_vec()];
        // No session is resumed, because rustls would not check the certificate of the other side again.
        peers.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
        peers.send_tls13_tickets = 0;
        let mut outgoing = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|e| e.to_string())?
            .with_root_certificates(roots)
            .with_client_auth_cert(own(), key_of())
            .map_err(unusable)?;
        outgoing.alpn_protocols = vec![HTTP2.to_vec()];
        let (peers, clients, outgoing) = (Arc::new(peers), Arc::new(clients), Arc::new(outgoing));
        Ok(Credentials { peers, clients, outgoing, expires_at: end_of((first, others), &*verifier) })
    }

    /// The settings for connections to a port.
    pub(super) fn server(&self, port: Port) -> Arc<ServerConfig> {
        match port {
            Port::Peer => self.peers.clone(),
            Port::Resp | Port::Http => self.clients.clone(),
        }
    }
}

/// A node's own certificate, and those between it and the authority.
type Chain<'a> = (&'a CertificateDer<'static>, &'a [CertificateDer<'static>]);

/// The last second at which all of a chain is valid.
fn end_of((first, others): Chain<'_>, verifier: &dyn ClientCertVerifier) -> u64 {
    let mut end = UnixTime::since_unix_epoch(Duration::from_secs(END_OF_TIME));
    while let Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) =
        verifier.verify_client_cert(first, others, end)
    {
        end = not_after;
    }
    end.as_secs()
}

/// Checks the certificate as the other nodes will, so that this node reports a mistake before it connects to
/// them.
fn check(
    files: &TlsFiles,
    (first, others): Chain<'_>,
    roots: &Arc<RootCertStore>,
    verifier: &dyn ClientCertVerifier,
    host: &str,
) -> Result<(), String> {
    let now = UnixTime::now();
    let wrong = |e: Error| {
        let certificate = format!("the certificate in {}", files.certificate.display());
        match &e {
            Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
                format!("{certificate} is not signed by the authority in {}", files.authority.display())
            }
            Error::InvalidCertificate(fault) => format!("{certificate} {}", certificate_fault(fault)),
            other => format!("{certificate} cannot be used: {other}"),
        }
    };
    verifier.verify_client_cert(first, others, now).map_err(wrong)?;
    let name = ServerName::try_from(host)
        .map_err(|_| format!("no certificate can have the name `{host}`: change `advertise-peer`"))?;
    let server = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider())
        .build()
        .map_err(|e| format!("{} cannot be used: {e}", files.authority.display()))?;
    let verified = server.verify_server_cert(first, others, &name, &[], now);
    verified.map(drop).map_err(|e| format!("{}; set `advertise-peer` to a name that it has", wrong(e)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    /// Runs `openssl` in a directory.
    fn openssl(directory: &Path, line: &str) {
        let made =
            Command::new("openssl").args(line.split_whitespace()).current_dir(directory).output().unwrap();
        assert!(made.status.success(), "{line}: {}", String::from_utf8_lossy(&made.stderr));
    }

    /// Certificates as `openssl` writes them: a chain, and keys in each of its formats.
    #[test]
    fn files_of_openssl_are_accepted() {
        if Command::new("openssl").arg("version").output().is_err() {
            return esker_test_depth::skip("there is no `openssl` here");
        }
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path();
        let authority = "-addext basicConstraints=critical,CA:TRUE -days 5";
        openssl(
            dir,
            &format!("req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.pem -subj /CN=a {authority}"),
        );
        openssl(
            dir,
            &format!(
                "req -x509 -newkey rsa:2048 -nodes -keyout mid.key -out mid.pem -subj /CN=b -CA ca.pem -CAkey ca.key {authority}"
            ),
        );
        openssl(dir, "genpkey -algorithm RSA -out pkcs8.key");
        openssl(dir, "genrsa -traditional -out pkcs1.key 2048");
        openssl(dir, "ecparam -name prime256v1 -genkey -out sec1.key");
        let read = |name: &str| std::fs::read_to_string(dir.join(name)).unwrap();
        for key in ["pkcs8.key", "pkcs1.key", "sec1.key"] {
            openssl(
                dir,
                &format!(
                    "req -x509 -key {key} -out one.pem -subj /CN=c -CA mid.pem -CAkey mid.key -days 5 -addext basicConstraints=CA:FALSE \
                     -addext subjectAltName=IP:10.0.0.1"
                ),
            );
            let chain = read("one.pem") + &read("mid.pem");
            for text in [chain.clone(), chain.replace('\n', "\r\n"), format!("\u{feff}{chain}")] {
                let key = if text.contains('\r') { read(key).replace('\n', "\r\n") } else { read(key) };
                let contents = Contents {
                    certificate: text.into_bytes(),
                    key: key.into_bytes(),
                    authority: read("ca.pem").into_bytes(),
                };
                let used = Credentials::new(&TlsFiles::default(), &contents, "10.0.0.1").unwrap();
                assert_eq!((used.expires_at - UnixTime::now().as_secs()).div_ceil(24 * 3600), 5);
            }
        }
    }

    #[test]
    fn what_is_wrong_with_a_file_is_said() {
        let scratch = tempfile::tempdir().unwrap();
        let made = |name: &str| {
            let folder =
                crate::tls::Authority::open(&scratch.path().join(name)).unwrap().certify("10.0.0.1").unwrap();
            let read = |file: &str| std::fs::read(folder.join(file)).unwrap();
            Contents { certificate: read("cert.pem"), key: read("key.pem"), authority: read("ca.pem") }
        };
        let files = TlsFiles { certificate: "c".into(), key: "k".into(), authority: "a".into() };
        let good = || made("one");
        for (contents, host, words) in [
            (
                Contents { key: made("two").key, ..good() },
                "10.0.0.1",
                "the key in k does not belong to the first certificate in c",
            ),
            (
                Contents { authority: made("two").authority, ..good() },
                "10.0.0.1",
                "in c is not signed by the authority in a",
            ),
            (good(), "10.0.0.2", "in c does not have the name 10.0.0.2; it has "),
            (Contents { certificate: good().key, ..good() }, "10.0.0.1", "c has no certificate in PEM"),
            (Contents { key: good().certificate, ..good() }, "10.0.0.1", "k has no private key in PEM"),
            (Contents { certificate: vec![0x30, 0x82], ..good() }, "10.0.0.1", "c is not PEM but DER"),
            (Contents { authority: Vec::new(), ..good() }, "10.0.0.1", "a has no certificate in PEM"),
            (
                Contents {
                    key:
                        b"-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n"
                            .to_vec(),
                    ..good()
                },
                "10.0.0.1",
                "protected by a passphrase",
            ),
        ] {
            let sentence = Credentials::new(&files, &contents, host).unwrap_err();
            assert!(sentence.contains(words), "{sentence}");
        }
        assert!(
            Credentials::new(&files, &good(), "10.0.0.1").unwrap().expires_at
                > UnixTime::now().as_secs() + 800 * 24 * 3600
        );
    }
}
