//! [`Mailbox`]: messages that a client did not request, and that wait until its connection is between two
//! replies.

use std::collections::VecDeque;

/// A chunk takes no more messages once it is this long. A connection holds one chunk outside the mailbox
/// while it sends.
const CHUNK_BYTES: usize = 32 << 10;

/// Encoded messages, oldest first.
#[derive(Debug, Default)]
pub(super) struct Mailbox {
    /// Each has only whole messages.
    chunks: VecDeque<Vec<u8>>,
    /// The client has left or was cut off, and gets no more messages.
    pub(super) is_closed: bool,
}

impl Mailbox {
    pub(super) fn push(&mut self, message: &[u8]) {
        match self.chunks.back_mut().filter(|chunk| chunk.len() + message.len() <= CHUNK_BYTES) {
            Some(chunk) => chunk.extend_from_slice(message),
            None => self.chunks.push_back(message.to_vec()),
        }
    }

    /// Removes the oldest messages.
    pub(super) fn pop(&mut self) -> Option<Vec<u8>> {
        let chunk = self.chunks.pop_front();
        if self.chunks.is_empty() {
            self.chunks.shrink_to(4);
        }
        chunk
    }

    pub(super) fn clear(&mut self) {
        self.chunks = VecDeque::new();
    }
}
