//! [`Remote`]: a node with which a backup or a restore exchanges data.

use super::document::{list, text};
use super::login::Login;
use crate::cli::failure::Failure;
use crate::http::Client;
use esker_cluster::NodeId;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::panic::resume_unwind;
use std::thread::ScopedJoinHandle;

/// A node, as the user of a command reaches it.
pub(super) struct Remote {
    pub(super) client: Client,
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
    /// Creates a `Remote` for the node at `address`, or at that of `login` if `address` is `None`. Requests
    /// always use the URL scheme and the certificate authority of `login`.
    pub(super) fn new(login: &Login, address: Option<&str>) -> Result<Remote, Failure> {
        let client = login.at.client(login.authorization())?;
        Ok(Remote { client: Client { address: address.map_or(client.address, str::to_owned), ..client } })
    }

    /// Returns the members that `node`, a part of `/status`, lists. The node that sent it is reached at the
    /// address of `login`, and every other node at the HTTP address that it advertises.
    pub(super) fn members(login: &Login, node: &Value) -> Result<Vec<(NodeId, Remote)>, Failure> {
        let mut members = Vec::new();
        for member in list(node, "members") {
            let address = (member["id"] != node["id"]).then(|| text(member, "http"));
            members.push((text(member, "id").parse::<NodeId>()?, Remote::new(login, address)?));
        }
        Ok(members)
    }

    /// Sends a request, and returns the body of the response.
    pub(super) fn bytes(&self, method: &str, path: &str, body: &[u8]) -> Result<Vec<u8>, Refusal> {
        let address = &self.client.address;
        let unanswered = |error| Refusal { status: None, why: format!("cannot ask {address}: {error}") };
        let response = self.client.transfer(method, path, body).map_err(unanswered)?;
        let why = match response.status {
            200 => return Ok(response.body),
            404 => format!("the node at {address} runs a release without backups; upgrade it"),
            _ => String::from_utf8_lossy(&response.body).trim().to_owned(),
        };
        Err(Refusal { status: Some(response.status), why })
    }

    /// Sends a POST request whose response is JSON.
    pub(super) fn post<T: DeserializeOwned>(&self, path: &str, body: &[u8]) -> Result<T, Refusal> {
        let address = &self.client.address;
        serde_json::from_slice(&self.bytes("POST", path, body)?).map_err(|_| Refusal {
            status: Some(200),
            why: format!("the server at {address} is not an Esker node, or has another version"),
        })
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
        let threads = threads.map_err(|error| format!("cannot start a thread for each node: {error}"))?;
        let join =
            |thread: ScopedJoinHandle<'_, R>| thread.join().unwrap_or_else(|panic| resume_unwind(panic));
        Ok(threads.into_iter().map(join).collect())
    })
}
