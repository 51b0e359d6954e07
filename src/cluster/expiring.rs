//! [`ExpiringWrites`]: the open requests of this node's clients that write an expiry.
//!
//! A machine whose clocks have all stood still cannot notice that by itself, and sets expiries that are too
//! early. It learns of it from the answers to such a write, and must not acknowledge the write then.

use crate::clocks::TimeOfDay;
use crate::event::RequestId;
use crate::request::Response;
use std::collections::BTreeSet;

/// The open requests that write an expiry.
#[derive(Debug, Default)]
pub(crate) struct ExpiringWrites {
    trusted: BTreeSet<RequestId>,
    distrusted: BTreeSet<RequestId>,
}

impl ExpiringWrites {
    pub(crate) fn insert(&mut self, id: RequestId) {
        self.trusted.insert(id);
    }

    /// Notes that the node's time has been behind.
    pub(crate) fn distrust(&mut self) {
        self.distrusted.append(&mut self.trusted);
    }

    /// Returns what the client gets in place of `response`.
    pub(crate) fn review(&mut self, id: RequestId, response: Response) -> Response {
        self.trusted.remove(&id);
        let is_distrusted = self.distrusted.remove(&id);
        match response {
            Response::Written { acks, .. } if is_distrusted => {
                let why = TimeOfDay::WAS_BEHIND.to_owned();
                Response::Unknown { acks, why }
            }
            response => response,
        }
    }
}
