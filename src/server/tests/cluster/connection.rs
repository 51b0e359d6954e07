//! [`Connection`]: a RESP client that reports errors instead of panicking, because nodes may die while it
//! waits.

use rustls::client::WantsClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, ClientConnection, ConfigBuilder, RootCertStore, StreamOwned};
use std::fmt;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// A reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Word(String),
    Error(String),
    Integer(i64),
    Bytes(Vec<u8>),
    Nothing,
    List(Vec<Answer>),
}

impl Answer {
    pub(crate) fn text(&self) -> String {
        match self {
            Answer::Word(text) | Answer::Error(text) => text.clone(),
            Answer::Integer(n) => n.to_string(),
            Answer::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            Answer::Nothing => String::new(),
            Answer::List(list) => list.iter().map(Answer::text).collect::<Vec<_>>().join(" "),
        }
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text())
    }
}

/// A stream, encrypted or not.
trait Wire: io::Read + io::Write + Send {}

impl<T: io::Read + io::Write + Send> Wire for T {}

#[allow(deprecated, reason = "deprecated only because it has no post-quantum key exchange")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The settings of a client that trusts the authority in this file.
pub(crate) fn trusting(authority: &Path) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(authority).unwrap() {
        roots.add(certificate.unwrap()).unwrap();
    }
    let versions = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    versions.unwrap().with_root_certificates(roots)
}

pub(crate) struct Connection {
    reader: BufReader<Box<dyn Wire>>,
    pub(crate) address: SocketAddr,
}

/// Encodes a request.
pub(crate) fn request(args: &[&[u8]]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", args.len()).into_bytes();
    for arg in args {
        bytes.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
        bytes.extend_from_slice(arg);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

fn malformed(line: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("`{line}` is no answer"))
}

impl Connection {
    /// Connects. Neither that nor any reply may take longer than `patience`.
    pub(crate) fn open(address: SocketAddr, patience: Duration) -> io::Result<Connection> {
        Ok(Connection::over(Connection::stream(address, patience)?, address))
    }

    /// Connects with TLS.
    pub(crate) fn secured(
        address: SocketAddr,
        patience: Duration,
        authority: &Path,
    ) -> io::Result<Connection> {
        let config = trusting(authority).with_no_client_auth();
        let session =
            ClientConnection::new(Arc::new(config), address.ip().into()).map_err(io::Error::other)?;
        Ok(Connection::over(StreamOwned::new(session, Connection::stream(address, patience)?), address))
    }

    fn over(stream: impl Wire + 'static, address: SocketAddr) -> Connection {
        Connection { reader: BufReader::new(Box::new(stream)), address }
    }

    fn stream(address: SocketAddr, patience: Duration) -> io::Result<TcpStream> {
        let stream = TcpStream::connect_timeout(&address, patience)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(patience))?;
        stream.set_write_timeout(Some(patience))?;
        Ok(stream)
    }

    pub(crate) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.reader.get_mut().write_all(bytes)
    }

    pub(crate) fn answer(&mut self) -> io::Result<Answer> {
        let mut line = String::new();
        if self.reader.read_line(&mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let line = line.trim_end();
        let kind = line.chars().next().ok_or_else(|| malformed(line))?;
        let rest = &line[kind.len_utf8()..];
        let number = || rest.parse::<i64>().map_err(|_| malformed(line));
        match kind {
            '+' => Ok(Answer::Word(rest.to_owned())),
            '-' => Ok(Answer::Error(rest.to_owned())),
            ':' => Ok(Answer::Integer(number()?)),
            '$' | '*' if number()? < 0 => Ok(Answer::Nothing),
            '$' => {
                let mut bytes = vec![0; number()? as usize + 2];
                self.reader.read_exact(&mut bytes)?;
                bytes.truncate(bytes.len() - 2);
                Ok(Answer::Bytes(bytes))
            }
            '*' => (0..number()?).map(|_| self.answer()).collect::<io::Result<_>>().map(Answer::List),
            _ => Err(malformed(line)),
        }
    }

    pub(crate) fn ask(&mut self, args: &[&[u8]]) -> io::Result<Answer> {
        self.send(&request(args))?;
        self.answer()
    }

    /// Sends the words of a line as a request.
    pub(crate) fn say(&mut self, line: &str) -> io::Result<Answer> {
        self.ask(&line.split_whitespace().map(str::as_bytes).collect::<Vec<_>>())
    }
}
