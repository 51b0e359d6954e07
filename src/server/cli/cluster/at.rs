//! [`At`]: the node that a command asks.

use crate::cli::failure::Failure;
use crate::http::{Client, HttpResponse};
use crate::tls::TrustedAuthority;
use clap::{Args, ValueHint};
use serde_json::Value;
use std::path::PathBuf;

/// The node to ask.
#[derive(Args, Clone)]
pub(super) struct At {
    /// The HTTP address of a node, with `https://` if it uses TLS. The node prints this address when it
    /// starts, after `http`.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8379")]
    pub(super) at: String,
    /// The file of the authority that signs the certificates of the nodes. With it, `https://` is the
    /// default. [env: ESKER_TLS_CA as for `esker serve`]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::AnyPath)]
    pub(super) ca: Option<PathBuf>,
}

impl At {
    /// Sends a request to the node.
    pub(super) fn ask(
        &self,
        method: &str,
        path: &str,
        authorization: Option<String>,
    ) -> Result<HttpResponse, Failure> {
        let client = self.client(authorization)?;
        let response = client.request(method, path).map_err(|error| {
            format!(
                "cannot ask the node at {}: {error}; pass the address that the node prints after `http` with --at",
                self.at
            )
        })?;
        if response.needs_tls() {
            let at = client.address;
            return Err(Failure::new(format!(
                "the node at {at} takes only TLS; use --at https://{at} and --ca FILE, the file of its authority"
            )));
        }
        Ok(response)
    }

    /// Returns a client for the node.
    pub(super) fn client(&self, authorization: Option<String>) -> Result<Client, Failure> {
        let (scheme, address) = scheme_and_address(&self.at);
        let variable = || std::env::var_os("ESKER_TLS_CA").filter(|file| !file.is_empty()).map(PathBuf::from);
        let authority = match (scheme, self.ca.clone().or_else(variable)) {
            (Some("https") | None, Some(file)) => Some(TrustedAuthority::read(&file)?),
            (Some("https"), None) => {
                return Err(Failure::new(format!(
                    "`{}` needs the authority that signs the certificates of the nodes: give its file with --ca",
                    self.at
                )));
            }
            _ => None,
        };
        Ok(Client { address: address.to_owned(), authority, authorization })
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
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}

/// Extracts scheme, host and port from an address that may have been copied from a browser or a log.
fn scheme_and_address(at: &str) -> (Option<&str>, &str) {
    let at = at.trim();
    let (scheme, rest) = at.split_once("://").map_or((None, at), |(scheme, rest)| (Some(scheme), rest));
    (scheme, rest.split('/').next().unwrap_or(rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copied_addresses_are_accepted() {
        for (at, scheme) in [
            ("127.0.0.1:8379", None),
            (" http://127.0.0.1:8379/ ", Some("http")),
            ("https://127.0.0.1:8379/status", Some("https")),
        ] {
            assert_eq!(scheme_and_address(at), (scheme, "127.0.0.1:8379"), "{at}");
        }
    }
}
