//! [`Remote`]: a node with which a backup or a restore exchanges data.

use super::at::scheme_and_address;
use super::document::{list, text};
use super::login::Login;
use crate::cli::failure::Failure;
use crate::http::transfer;
use crate::tls::TrustedAuthority;
use esker_cluster::NodeId;
use serde::de::DeserializeOwned;
use serde_json::Value;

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
    /// Creates a `Remote` for the node at `address`, or at that of `login` if `address` is `None`. Requests always use the URL scheme and
    /// the certificate authority of `login`.
    pub(super) fn new(login: &Login, address: Option<&str>) -> Result<Remote, Failure> {
        let (scheme, given) = scheme_and_address(&login.at.at);
        let address = address.unwrap_or(given).to_owned();
        Ok(Remote { address, authority: login.at.authority(scheme)?, authorization: login.authorization() })
    }

    /// Returns the members that `node`, a part of `/status`, lists. The node that sent it is reached at the address of `login`, and
    /// every other node at the HTTP address that it advertises.
    pub(super) fn members(login: &Login, node: &Value) -> Result<Vec<(NodeId, Remote)>, Failure> {
        let mut members = Vec::new();
        for member in list(node, "members") {
            let address = (member["id"] != node["id"]).then(|| text(member, "http"));
            members.push((text(member, "id").parse().map_err(Failure::new)?, Remote::new(login, address)?));
        }
        Ok(members)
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

/// Runs `work` for each item, in a thread of its own.
pub(super) fn in_parallel<T: Send, R: Send>(
    items: Vec<T>,
    work: impl Fn(T) -> R + Sync,
) -> Result<Vec<R>, Failure> {
    std::thread::scope(|scope| {
        let spawn = |item| std::thread::Builder::new().spawn_scoped(scope, || work(item));
        let threads: Result<Vec<_>, _> = items.into_iter().map(spawn).collect();
        let threads =
            threads.map_err(|error| Failure::new(format!("cannot start a thread for each node: {error}")))?;
        Ok(threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect())
    })
}
