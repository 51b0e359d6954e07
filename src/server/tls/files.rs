//! Reads certificates and keys from PEM files, and accepts the variations that different programs write.

use rustls::pki_types::pem::{Error, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::{Path, PathBuf};

/// The files with a node's certificate, its key, and the authority of its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TlsFiles {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
    pub(crate) authority: PathBuf,
}

/// The contents of the files. There is no `Debug`, so that nothing logs the private key.
#[derive(PartialEq, Eq)]
pub(super) struct Contents {
    pub(super) certificate: Vec<u8>,
    pub(super) key: Vec<u8>,
    pub(super) authority: Vec<u8>,
}

impl Contents {
    pub(super) fn read(files: &TlsFiles) -> Result<Contents, String> {
        Ok(Contents {
            certificate: read(&files.certificate)?,
            key: read(&files.key)?,
            authority: read(&files.authority)?,
        })
    }
}

/// Reads a file.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| {
        if path.to_string_lossy().contains("-----BEGIN") {
            return "an option for TLS holds PEM itself; give the path of its file".to_owned();
        }
        format!("cannot read {}: {error}", path.display())
    })
}

/// Parses the certificates in `text`, and fails if there are none. A node's file begins with the node's own
/// certificate, followed by the intermediate certificates up to the authority.
pub(super) fn certificates(path: &Path, text: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Result<Vec<_>, Error> = CertificateDer::pem_slice_iter(without_mark(text)).collect();
    match found {
        Ok(found) if !found.is_empty() => Ok(found),
        Ok(_) => Err(missing(path, text, "certificate", "x509")),
        Err(error) => Err(damaged(path, &error)),
    }
}

/// The private key in a file.
pub(super) fn key(path: &Path, text: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    PrivateKeyDer::from_pem_slice(without_mark(text)).map_err(|error| match error {
        Error::NoItemsFound if memchr::memmem::find(text, b"ENCRYPTED PRIVATE KEY").is_some() => format!(
            "the key in {} is protected by a passphrase, which a node cannot enter; remove it with `openssl pkey`",
            path.display()
        ),
        Error::NoItemsFound => missing(path, text, "private key", "pkey"),
        other => damaged(path, &other),
    })
}

/// Removes the byte-order mark that some editors put before the text.
fn without_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text)
}

fn missing(path: &Path, text: &[u8], what: &str, command: &str) -> String {
    let path = path.display();
    // DER is an ASN.1 sequence, which begins with this byte.
    match text.first() {
        Some(0x30) => format!("{path} is not PEM but DER; convert it with `openssl {command} -inform der`"),
        _ => format!("{path} has no {what} in PEM, which begins with `-----BEGIN`"),
    }
}

/// Describes an error without the content of the file, which may be secret.
fn damaged(path: &Path, error: &Error) -> String {
    let what = match error {
        Error::MissingSectionEnd { .. } => "its end is missing",
        Error::IllegalSectionStart { .. } => "a line `-----BEGIN` is incomplete",
        Error::Base64Decode(_) => "a line is damaged",
        _ => "it cannot be decoded",
    };
    format!("{} is not valid PEM: {what}", path.display())
}
