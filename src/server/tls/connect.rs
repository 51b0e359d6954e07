//! Connections to other nodes, and to the HTTP port of a node.

use super::Tls;
use super::credentials::{authorities, provider};
use super::explain::{explained, tls_error};
use super::files;
use super::port::Port;
use super::stream::{Stream, refused_by};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::future::Future;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::codegen::Service;
use tonic::codegen::http::Uri;

/// The host of an address, without the brackets of an IPv6 address.
pub(super) fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

fn server_name(address: &str) -> io::Result<ServerName<'static>> {
    let host = host_of(address);
    ServerName::try_from(host.to_owned())
        .map_err(|_| io::Error::other(format!("`{host}` is not a name that a certificate can have")))
}

/// Connects to the peer port of another node, and presents this node's certificate.
#[derive(Clone, Debug)]
pub(crate) struct NodeConnector {
    tls: Arc<Tls>,
    address: Arc<str>,
}

impl NodeConnector {
    pub(crate) fn new(tls: Arc<Tls>, address: &str) -> NodeConnector {
        NodeConnector { tls, address: address.into() }
    }

    async fn connect(self) -> io::Result<TokioIo<Stream>> {
        let name = server_name(&self.address)?;
        let connector = TlsConnector::from(self.tls.credentials().outgoing.clone());
        match connector.connect(name, self.tcp().await?).await {
            Ok(stream) => Ok(TokioIo::new(Stream::secured_to_node(stream, self.address))),
            Err(error) if self.tls.is_optional(Port::Peer) && has_no_tls(&error) => {
                Ok(TokioIo::new(Stream::to_node(self.tcp().await?)))
            }
            Err(error) => Err(refused_by(Some(&self.address), error)),
        }
    }

    async fn tcp(&self) -> io::Result<TcpStream> {
        let stream = TcpStream::connect(&*self.address).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }
}

/// Returns whether `error` from a handshake may mean that the other node does not use TLS. Any I/O error
/// counts, because some releases of Esker answer a TLS handshake by closing the connection.
fn has_no_tls(error: &io::Error) -> bool {
    match tls_error(error) {
        Some(fault) => matches!(fault, rustls::Error::InvalidMessage(_)),
        None => true,
    }
}

impl Service<Uri> for NodeConnector {
    type Response = TokioIo<Stream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<TokioIo<Stream>>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        Box::pin(self.clone().connect())
    }
}

/// The certificate authority that a command-line client trusts.
#[derive(Clone, Debug)]
pub(crate) struct TrustedAuthority(Arc<ClientConfig>);

impl TrustedAuthority {
    /// Reads the authority's certificate from the PEM file at `path`.
    pub(crate) fn read(path: &Path) -> Result<TrustedAuthority, String> {
        let roots = authorities(path, &files::read(path)?)?;
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|e| e.to_string())?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(TrustedAuthority(Arc::new(config)))
    }

    /// Performs the TLS handshake on `stream`, a connection to `address`, and returns the encrypted stream.
    pub(crate) async fn secure<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        address: &str,
        stream: S,
    ) -> io::Result<TlsStream<S>> {
        TlsConnector::from(self.0.clone()).connect(server_name(address)?, stream).await.map_err(explained)
    }
}
