//! [`Remote`]: a node with which a backup or a restore exchanges data.

use super::{At, User, scheme_and_address};
use crate::cli::failure::Failure;
use crate::http::transfer;
use crate::tls::TrustedAuthority;
use serde::de::DeserializeOwned;

/// The HTTP address of a node, with the TLS authority and the credentials for requests to it.
pub(super) struct Remote {
    pub(super) address: String,
    authority: Option<TrustedAuthority>,
    authorization: Option<String>,
}

/// Why a request failed.
#[derive(Debug)]
pub(super) struct Refusal {
    /// The HTTP status, or `None` if there was no response.
    pub(super) status: Option<u16>,
    pub(super) why: String,
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        Failure::new(refusal.why)
    }
}

impl Remote {
    /// Creates a `Remote` for the node at `address`, or at `at` if `address` is `None`. Requests always use the URL scheme and
    /// the certificate authority of `at`.
    pub(super) fn new(at: &At, user: &User, address: Option<&str>) -> Result<Remote, Failure> {
        let (scheme, given) = scheme_and_address(&at.at);
        let address = address.unwrap_or(given).to_owned();
        Ok(Remote { address, authority: at.authority(scheme)?, authorization: user.authorization() })
    }

    /// Sends a request, and returns the body of the response.
    pub(super) fn bytes(&self, method: &str, path: &str, body: &[u8]) -> Result<Vec<u8>, Refusal> {
        let Remote { address, authority, authorization } = self;
        let response = transfer(address, authority.as_ref(), method, path, authorization.as_deref(), body)
            .map_err(|error| Refusal { status: None, why: format!("cannot ask {address}: {error}") })?;
        let why = match response.status {
            200 => return Ok(response.body),
            404 => format!("the node at {address} runs a release without backups; upgrade it"),
            _ => String::from_utf8_lossy(&response.body).trim().to_owned(),
        };
        Err(Refusal { status: Some(response.status), why })
    }

    /// Sends a POST request whose response is JSON.
    pub(super) fn post<T: DeserializeOwned>(&self, path: &str, body: &[u8]) -> Result<T, Refusal> {
        serde_json::from_slice(&self.bytes("POST", path, body)?).map_err(|_| Refusal {
            status: Some(200),
            why: format!("the server at {} is not an Esker node, or has another version", self.address),
        })
    }
}

/// Embeds the error message of a failure in a longer message.
pub(super) fn reworded(failure: Failure, longer: impl FnOnce(String) -> String) -> Failure {
    match failure {
        Failure::Said(why) => Failure::Said(longer(why)),
        other => other,
    }
}
