//! [`Traffic`]: counters of the traffic with other nodes.

use std::sync::atomic::{AtomicU64, Ordering};

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// Counters of the traffic with other nodes. They only grow.
        #[derive(Debug, Default)]
        pub struct Traffic {
            $(pub(super) $name: AtomicU64,)*
        }

        /// The values of [`Traffic`].
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct TrafficCounts {
            $($(#[$doc])* pub $name: u64,)*
        }

        impl Traffic {
            /// The current values. They are read one after the other, so they are not an atomic snapshot.
            pub fn counts(&self) -> TrafficCounts {
                TrafficCounts { $($name: self.$name.load(Ordering::Relaxed),)* }
            }
        }
    };
}

counters! {
    /// Messages that were written to a stream.
    frames_out,
    /// Bytes of the messages that were written to a stream.
    bytes_out,
    /// Messages that were received and decoded.
    frames_in,
    /// Bytes of the messages that were received and decoded.
    bytes_in,
    /// Messages that were dropped: the queue was full, the connection was refused or broke, or the message
    /// was too long. Also received ones that this node cannot use.
    frames_dropped,
    /// Connections that were made.
    connects,
    /// Connections that were refused or broke.
    disconnects,
    /// Streams that were closed because a message was damaged.
    malformed,
}

pub(super) fn count(counter: &AtomicU64, n: usize) {
    counter.fetch_add(n as u64, Ordering::Relaxed);
}
