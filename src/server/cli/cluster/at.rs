//! [`At`]: the node that a command asks.

use crate::cli::failure::Failure;
use crate::http::{HttpResponse, request};
use crate::tls::TrustedAuthority;
use clap::{Args, ValueHint};
use serde_json::Value;
use std::fmt::Write as _;
use std::path::PathBuf;

/// The node to ask.
#[derive(Args, Clone, Debug)]
pub(super) struct At {
    /// The HTTP address of a node, with `https://` if it uses TLS. The node prints this address when it starts, after `http`.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8379")]
    pub(super) at: String,
    /// The file of the authority that signs the certificates of the nodes. With it, `https://` is the default. [env: ESKER_TLS_CA as
    /// for `esker serve`]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::AnyPath)]
    pub(super) ca: Option<PathBuf>,
}

impl At {
    /// Asks for the node's `/status`.
    pub(super) fn status(&self) -> Result<Value, Failure> {
        self.document(&self.ask("GET", "/status", None)?)
    }

    /// Sends a request to the node.
    pub(super) fn ask(
        &self,
        method: &str,
        path: &str,
        authorization: Option<&str>,
    ) -> Result<HttpResponse, Failure> {
        let (scheme, at) = scheme_and_address(&self.at);
        let authority = self.authority(scheme)?;
        let response = request(at, authority.as_ref(), method, path, authorization).map_err(|error| {
            Failure::new(format!(
                "cannot ask the node at {}: {error}; pass the address that the node prints after `http` with --at",
                self.at
            ))
        })?;
        if response.needs_tls() {
            return Err(Failure::new(format!(
                "the node at {at} takes only TLS; use --at https://{at} and --ca FILE, the file of its authority"
            )));
        }
        Ok(response)
    }

    /// Returns the certificate authority to trust, or `None` if the connection does not use TLS.
    pub(super) fn authority(&self, scheme: Option<Scheme>) -> Result<Option<TrustedAuthority>, Failure> {
        let variable = || std::env::var_os("ESKER_TLS_CA").filter(|file| !file.is_empty()).map(PathBuf::from);
        match (scheme, self.ca.clone().or_else(variable)) {
            (Some(Scheme::Http), _) | (None, None) => Ok(None),
            (_, Some(file)) => TrustedAuthority::read(&file).map(Some).map_err(Failure::new),
            (Some(Scheme::Https), None) => Err(Failure::new(format!(
                "`{}` needs the authority that signs the certificates of the nodes: give its file with --ca",
                self.at
            ))),
        }
    }

    /// Parses the JSON document in a response.
    pub(super) fn document(&self, response: &HttpResponse) -> Result<Value, Failure> {
        serde_json::from_str(&response.body).map_err(|_| {
            Failure::new(format!(
                "the server at {} is not an Esker node, or has another version; pass the address that the node prints after `http` with --at",
                self.at
            ))
        })
    }
}

/// Percent-encodes a text for a URL.
pub(super) fn encoded(text: &str) -> String {
    let mut address = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._".contains(&byte) {
            address.push(char::from(byte));
        } else {
            let _ = write!(address, "%{byte:02x}");
        }
    }
    address
}

/// The URL scheme of an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scheme {
    Http,
    Https,
}

/// Extracts scheme, host and port from an address that may have been copied from a browser or a log.
pub(super) fn scheme_and_address(at: &str) -> (Option<Scheme>, &str) {
    let at = at.trim();
    let (scheme, rest) = match at.split_once("://") {
        Some(("https", rest)) => (Some(Scheme::Https), rest),
        Some((_, rest)) => (Some(Scheme::Http), rest),
        None => (None, at),
    };
    (scheme, rest.split('/').next().unwrap_or(rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copied_addresses_are_accepted() {
        for (at, scheme) in [
            ("127.0.0.1:8379", None),
            (" http://127.0.0.1:8379/ ", Some(Scheme::Http)),
            ("https://127.0.0.1:8379/status", Some(Scheme::Https)),
        ] {
            assert_eq!(scheme_and_address(at), (scheme, "127.0.0.1:8379"), "{at}");
        }
    }
}
