//! TLS: nodes authenticate each other with certificates, and client connections are encrypted.
//!
//! Each node has a certificate signed by the cluster's certificate authority (CA). The peer port accepts
//! node-to-node messages only from a sender with such a certificate, unless `tls-optional` lists that port.
//! Clients need no certificate on any port, because they authenticate with passwords.
//!
//! | file | content |
//! |---|---|
//! | `files` | reads certificates and keys |
//! | `credentials` | checks them, and makes the settings of connections |
//! | `reload` | reads them again when they change |
//! | `port` | the ports, and what clients without TLS are told there |
//! | `greeting` | the first bytes of a connection |
//! | `stream` | a connection, encrypted or not |
//! | `connect` | connections to other nodes and to a node's HTTP port |
//! | `explain` | what went wrong, as sentences |
//! | `authority` | makes an authority and certificates |

mod authority;
mod connect;
mod credentials;
mod explain;
mod files;
mod greeting;
mod port;
mod reload;
mod stream;

pub(crate) use authority::Authority;
pub(crate) use connect::{NodeConnector, TrustedAuthority};
pub(crate) use files::TlsFiles;
pub(crate) use greeting::{Proof, warn_once};
pub(crate) use port::{Port, TLS_ONLY};
pub(crate) use reload::FileWatch;
pub(crate) use stream::Stream;

use credentials::Credentials;
use esker_cluster::{Problem, Severity};
use files::Contents;
use rustls::pki_types::UnixTime;
use std::sync::{Arc, PoisonError, RwLock};

const DAY: u64 = 24 * 3600;

/// A certificate that expires within this many seconds is a problem.
const SOON: u64 = 7 * DAY;

/// A node's TLS configuration and its current credentials.
#[derive(Debug)]
pub(crate) struct Tls {
    files: TlsFiles,
    /// The ports that also take connections without TLS.
    optional: Vec<Port>,
    /// The name under which other nodes reach this one.
    host: String,
    current: RwLock<Arc<Credentials>>,
    /// Why the files cannot be used, if they have changed and `current` is from before.
    refusal: RwLock<Option<String>>,
}

impl Tls {
    /// Loads the TLS files. `advertised` is the peer address that this node gives to other nodes. The caller
    /// must run the returned [`FileWatch`], which reloads the files when they change.
    ///
    /// # Errors
    /// A sentence that names the file, and says what is wrong with it.
    pub(crate) fn load(
        files: TlsFiles,
        optional: Vec<Port>,
        advertised: &str,
    ) -> Result<(Arc<Tls>, FileWatch), String> {
        let host = connect::host_of(advertised).to_owned();
        let contents = Contents::read(&files)?;
        let credentials = Credentials::new(&files, &contents, &host)?;
        let (current, refusal) = (RwLock::new(Arc::new(credentials)), RwLock::default());
        let tls = Arc::new(Tls { files, optional, host, current, refusal });
        Ok((tls.clone(), FileWatch::new(tls, contents)))
    }

    /// The certificate and settings for new connections.
    fn credentials(&self) -> Arc<Credentials> {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Uses new credentials, or notes why there are none.
    fn replace(&self, credentials: Result<Credentials, String>) {
        let used = credentials
            .map(|new| *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(new));
        *self.refusal.write().unwrap_or_else(PoisonError::into_inner) = used.err();
    }

    /// When the certificate in use expires, in seconds since 1970.
    pub(crate) fn expires_at(&self) -> u64 {
        self.credentials().expires_at
    }

    /// Says whether the certificate expires soon or has expired, and whether the node could start with the
    /// files as they are.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        self.problems_at(UnixTime::now().as_secs())
    }

    fn problems_at(&self, now: u64) -> Vec<Problem> {
        let file = self.files.certificate.display();
        let advice = "replace the file, and the node uses the new one without a restart";
        let expiry = match self.expires_at().checked_sub(now) {
            Some(SOON..) => None,
            Some(left) => {
                let text = format!("the certificate in {file} ends within {} days: {advice}", left / DAY + 1);
                Some(Problem::new("certificate_expires", Severity::Warning, text))
            }
            None => {
                let text = format!(
                    "the certificate in {file} has expired, so no new connection works, and the node cannot start again: {advice}"
                );
                let severity =
                    if self.is_optional(Port::Resp) { Severity::UnsafeToStop } else { Severity::NotReady };
                Some(Problem::new("certificate_unusable", severity, text))
            }
        };
        let refusal = self.refusal.read().unwrap_or_else(PoisonError::into_inner).clone();
        let unusable = refusal.map(|why| {
            let text = format!("the node cannot start again with the files of its certificate: {why}");
            Problem::new("certificate_unusable", Severity::UnsafeToStop, text)
        });
        expiry.into_iter().chain(unusable).collect()
    }

    /// Whether a port also takes connections without TLS.
    fn is_optional(&self, port: Port) -> bool {
        self.optional.contains(&port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_a_warning_in_its_last_week_and_then_takes_the_node_out_of_service() {
        let directory = tempfile::tempdir().unwrap();
        let folder = Authority::open(directory.path()).unwrap().certify("10.0.0.1").unwrap();
        let [certificate, key, authority] = ["cert.pem", "key.pem", "ca.pem"].map(|name| folder.join(name));
        let (tls, _) =
            Tls::load(TlsFiles { certificate, key, authority }, Vec::new(), "10.0.0.1:7379").unwrap();
        let worst = |now| tls.problems_at(now).iter().map(|problem| problem.severity).max();
        let end = tls.expires_at();
        assert_eq!(
            [end - SOON, end, end + 1].map(worst),
            [None, Some(Severity::Warning), Some(Severity::NotReady)]
        );
    }
}
