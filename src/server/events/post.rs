//! [`Post`]: puts messages into the mailboxes of clients, within their rights and the limits of memory.

use crate::access::Access;
use crate::clients::{Client, ClientMemory, Clients};
use esker_redis::Reply;
use std::sync::Arc;

/// What is needed to reach the clients of this node.
#[derive(Debug)]
pub(crate) struct Post {
    pub(crate) clients: Arc<Clients>,
    pub(crate) memory: Arc<ClientMemory>,
    pub(crate) access: Arc<Access>,
    /// The name of each database's keyspace.
    pub(crate) keyspaces: Vec<String>,
    /// The most bytes in one mailbox.
    pub(crate) limit: u64,
}

/// Encodes a message that begins with `words`. `rest` writes the `more` elements after them.
pub(super) fn encode(
    resp3: bool,
    words: &[&[u8]],
    more: usize,
    rest: impl FnOnce(&mut Reply<'_>),
) -> Vec<u8> {
    let mut bytes = format!("{}{}\r\n", if resp3 { '>' } else { '*' }, words.len() + more).into_bytes();
    let mut reply = Reply::new(&mut bytes, resp3);
    words.iter().for_each(|word| reply.bulk(word));
    rest(&mut reply);
    bytes
}

impl Post {
    /// Whether a client may hear of a database, or of anything if none is given. An idle client has not
    /// noticed that its user was changed or removed, so the user is looked up again.
    pub(super) fn may_hear(&self, client: &Client, database: Option<usize>) -> bool {
        let Some(user) = self.access.current(client.info().user.as_deref()) else { return false };
        database.is_none_or(|number| self.keyspaces.get(number).is_some_and(|name| user.may_use(name)))
    }

    /// Whether a client may hear what clients publish on a channel.
    pub(super) fn may_hear_channel(&self, client: &Client, name: &[u8]) -> bool {
        self.access.current(client.info().user.as_deref()).is_some_and(|user| user.may_use_channel(name))
    }

    /// Adds a message to a mailbox. A publisher never waits, so clients that read too slowly are cut off.
    pub(super) fn send(&self, client: &Client, message: &[u8]) {
        if client.mail_bytes() + message.len() as u64 > self.limit {
            let limit = self.limit;
            let why = format!(
                "its unread messages take more than the {limit} bytes that client-output-limit allows"
            );
            return self.memory.cut_off(client, why);
        }
        self.memory.add_mail(&self.clients, client, message);
    }
}
