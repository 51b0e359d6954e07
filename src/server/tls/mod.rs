//! TLS: nodes authenticate each other with certificates, and client connections are encrypted.
//!
//! Each node has a certificate signed by the cluster's certificate authority (CA). The peer port accepts node-to-node messages
//! only from a sender with such a certificate, unless `tls-optional` lists that port. Clients need no certificate on any port,
//! because they authenticate with passwords.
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
pub(crate) use greeting::warn_once;
pub(crate) use port::{Port, TLS_ONLY};
pub(crate) use reload::FileWatch;
pub(crate) use stream::{Proof, Stream};

use credentials::Credentials;
use files::Contents;
use std::sync::{Arc, PoisonError, RwLock};

/// A node's TLS configuration and its current credentials.
#[derive(Debug)]
pub(crate) struct Tls {
    files: TlsFiles,
    /// The ports that also take connections without TLS.
    optional: Vec<Port>,
    /// The name under which other nodes reach this one.
    host: String,
    current: RwLock<Arc<Credentials>>,
}

impl Tls {
    /// Loads the TLS files. `advertised` is the peer address that this node gives to other nodes. The caller must run the
    /// returned [`FileWatch`], which reloads the files when they change.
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
        let tls = Arc::new(Tls { files, optional, host, current: RwLock::new(Arc::new(credentials)) });
        Ok((tls.clone(), FileWatch::new(tls, contents)))
    }

    /// The certificate and settings for new connections.
    fn credentials(&self) -> Arc<Credentials> {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn replace(&self, credentials: Credentials) {
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(credentials);
    }

    /// Whether a port also takes connections without TLS.
    fn is_optional(&self, port: Port) -> bool {
        self.optional.contains(&port)
    }
}
