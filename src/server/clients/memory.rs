//! [`ClientMemory`]: limits the memory for the requests and replies of all clients.
//!
//! Each client has limits of its own, but many clients below their limits can still use too much. So each
//! connection records how much it holds while it waits for its client: a part of a request, or replies that
//! the client has not read. While the total is over the limit, no connection starts new requests. If the
//! total stays over the limit, the client that holds the most is disconnected, as in Redis. Requests that are
//! answered without a wait are not counted, except for long replies. Messages in mailboxes always count.

use super::connected::{Client, Clients};
use crate::rpc::Memory;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

const PATIENCE: Duration = Duration::from_millis(500);

/// Memory that all clients hold, and its limit.
#[derive(Debug)]
pub(crate) struct ClientMemory {
    limit: u64,
    held: AtomicU64,
    /// The part of `held` that belongs to gRPC calls. New calls are refused once it reaches half of the
    /// limit, so gRPC calls alone cannot make RESP clients wait.
    grpc_held: AtomicU64,
    freed: Notify,
    /// How long to wait for free memory before the client that holds the most is disconnected.
    patience: Duration,
}

impl ClientMemory {
    /// Creates the limit. It is raised if needed, so that a single client can send the largest request.
    pub(crate) fn new(limit: u64, largest_request: u64) -> ClientMemory {
        let limit = limit.max(largest_request.saturating_mul(2));
        ClientMemory {
            limit,
            held: AtomicU64::new(0),
            grpc_held: AtomicU64::new(0),
            freed: Notify::new(),
            patience: PATIENCE,
        }
    }

    /// Bytes that all clients hold.
    pub(crate) fn held(&self) -> u64 {
        self.held.load(Ordering::Relaxed)
    }

    /// The most bytes that all clients may hold.
    pub(crate) fn limit(&self) -> u64 {
        self.limit
    }

    /// Whether connections should free buffers that they do not need.
    pub(crate) fn is_tight(&self) -> bool {
        self.held() >= self.limit / 4
    }

    fn is_full(&self) -> bool {
        self.held() >= self.limit
    }

    /// Records how much a client holds now.
    pub(crate) fn set_held(&self, client: &Client, bytes: usize) {
        let now = bytes as u64;
        let before = client.held.swap(now, Ordering::Relaxed);
        if now > before {
            self.add(now - before);
        } else if now < before {
            self.subtract(before - now);
        }
    }

    /// Adds a message to a client's mailbox. Messages from other nodes do not wait for room, so if there is
    /// none and the client that holds the most has mail, it is cut off at once.
    pub(crate) fn add_mail(&self, clients: &Clients, client: &Client, message: &[u8]) {
        let mut mailbox = client.mailbox();
        if mailbox.is_closed {
            return;
        }
        mailbox.push(message);
        self.add(message.len() as u64);
        let was_empty = client.mail_bytes.fetch_add(message.len() as u64, Ordering::Release) == 0;
        drop(mailbox);
        if was_empty {
            client.notify();
        }
        if self.is_full()
            && let Some(largest) = clients.largest().filter(|largest| largest.mail_bytes() > 0)
        {
            self.cut_off(&largest, self.why_largest(&largest));
        }
    }

    /// Takes the oldest messages out of a client's mailbox.
    pub(crate) fn take_mail(&self, client: &Client) -> Option<Vec<u8>> {
        let mut mailbox = client.mailbox();
        let messages = mailbox.pop()?;
        client.mail_bytes.fetch_sub(messages.len() as u64, Ordering::Release);
        self.subtract(messages.len() as u64);
        Some(messages)
    }

    /// Empties a client's mailbox. With `closes`, it stays empty.
    pub(crate) fn drop_mail(&self, client: &Client, closes: bool) {
        let mut mailbox = client.mailbox();
        mailbox.clear();
        mailbox.is_closed |= closes;
        self.subtract(client.mail_bytes.swap(0, Ordering::Release));
    }

    /// Disconnects a client, and frees its mail at once.
    pub(crate) fn cut_off(&self, client: &Client, why: String) {
        client.disconnect(why);
        self.drop_mail(client, true);
    }

    fn why_largest(&self, client: &Client) -> String {
        format!(
            "it held {} bytes of requests and replies, more than any other client, and all clients together use the {} that \
             client-memory allows",
            client.total_bytes(),
            self.limit
        )
    }

    fn add(&self, bytes: u64) {
        self.held.fetch_add(bytes, Ordering::Relaxed);
    }

    fn subtract(&self, bytes: u64) {
        let before = self.held.fetch_sub(bytes, Ordering::Relaxed);
        if before >= self.limit && before - bytes < self.limit {
            self.freed.notify_waiters();
        }
    }

    /// Waits until there is memory for new requests of this client, or until the client is killed.
    #[inline]
    pub(crate) async fn wait_for_room(&self, clients: &Clients, client: &Client) {
        if self.is_full() {
            self.wait_for_room_slow(clients, client).await;
        }
    }

    #[cold]
    async fn wait_for_room_slow(&self, clients: &Clients, client: &Client) {
        loop {
            let freed = self.freed.notified();
            // A killed client must not wait: it may hold the memory that the others wait for.
            if !self.is_full() || client.is_killed() {
                return;
            }
            if tokio::time::timeout(self.patience, freed).await.is_err()
                && self.is_full()
                && let Some(client) = clients.largest()
                // A client that is already killed will free its memory soon.
                && !client.is_killed()
            {
                self.cut_off(&client, self.why_largest(&client));
            }
        }
    }
}

/// gRPC calls share the limit with RESP clients. If there is no memory left, they are refused at once.
impl Memory for ClientMemory {
    fn take(&self, bytes: usize) -> bool {
        let has_room = !self.is_full() && self.grpc_held.load(Ordering::Relaxed) < self.limit / 2;
        if has_room {
            self.grpc_held.fetch_add(bytes as u64, Ordering::Relaxed);
            self.add(bytes as u64);
        }
        has_room
    }

    fn give_back(&self, bytes: usize) {
        self.grpc_held.fetch_sub(bytes as u64, Ordering::Relaxed);
        self.subtract(bytes as u64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use tokio::task::JoinHandle;

    fn connected(clients: &Clients) -> Arc<Client> {
        let address = "127.0.0.1:1".parse().unwrap();
        clients.add(address, address)
    }

    /// Starts a task that waits for memory, and returns once it waits.
    async fn begin_to_wait(
        memory: &Arc<ClientMemory>,
        clients: &Arc<Clients>,
        client: &Arc<Client>,
    ) -> JoinHandle<()> {
        let (memory, clients, client) = (memory.clone(), clients.clone(), client.clone());
        let waits = tokio::spawn(async move { memory.wait_for_room(&clients, &client).await });
        tokio::task::yield_now().await;
        assert!(!waits.is_finished());
        waits
    }

    #[tokio::test]
    async fn the_client_with_the_most_memory_is_disconnected() {
        let memory = ClientMemory { patience: Duration::from_millis(1), ..ClientMemory::new(1000, 0) };
        let (memory, clients) = (Arc::new(memory), Arc::new(Clients::default()));
        let (small, large) = (connected(&clients), connected(&clients));
        memory.set_held(&small, 100);
        memory.set_held(&large, 899);
        memory.wait_for_room(&clients, &small).await;
        memory.set_held(&small, 101);
        let waits = begin_to_wait(&memory, &clients, &small).await;
        while !large.is_killed() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert!(large.disconnect_reason().unwrap().contains("899 bytes"));
        // Simulates the end of the large client's connection.
        memory.set_held(&large, 0);
        waits.await.unwrap();
        assert_eq!(memory.held(), 101);
    }

    #[tokio::test]
    async fn no_client_is_disconnected_if_memory_is_freed_in_time() {
        let memory = ClientMemory { patience: Duration::from_secs(3600), ..ClientMemory::new(10, 5) };
        let (memory, clients) = (Arc::new(memory), Arc::new(Clients::default()));
        let client = connected(&clients);
        memory.set_held(&client, 10);
        assert!(!memory.take(1));
        let waits = begin_to_wait(&memory, &clients, &client).await;
        memory.set_held(&client, 9);
        waits.await.unwrap();
        assert!(!client.is_killed() && memory.take(5) && !memory.take(1));
        memory.give_back(5);
        assert_eq!(memory.held(), 9);
    }

    #[tokio::test]
    async fn a_killed_client_does_not_wait() {
        let memory = ClientMemory { patience: Duration::from_millis(1), ..ClientMemory::new(10, 5) };
        let (memory, clients) = (Arc::new(memory), Arc::new(Clients::default()));
        let client = connected(&clients);
        memory.set_held(&client, 10);
        // Simulates `CLIENT KILL`.
        client.kill();
        let room = memory.wait_for_room(&clients, &client);
        tokio::time::timeout(Duration::from_secs(60), room).await.expect("it does not wait for itself");
    }

    #[test]
    fn grpc_calls_use_at_most_half_of_the_limit() {
        let memory = ClientMemory::new(100, 5);
        assert!(memory.take(49) && memory.take(1) && !memory.take(1));
        assert!(!memory.is_full());
        memory.give_back(1);
        assert!(memory.take(1));
    }
}
