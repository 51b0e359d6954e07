//! [`Event`]: what other clients and nodes may want to hear of a command.

use std::borrow::Cow;

/// Something that a command has done. The host delivers it once the command's writes are durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A key has changed. Recorded only while [`Redis::records_changes`](crate::Redis::records_changes) is
    /// set.
    Changed {
        /// The number of its database.
        database: usize,
        /// The key.
        key: Vec<u8>,
        /// The letter of the event's class in `notify-keyspace-events`.
        class: u8,
        /// The name of the event, such as `lpush`.
        name: Cow<'static, str>,
        /// The key's new expiry in milliseconds since 1970, if the event has given it one.
        expires_at: Option<u64>,
    },
    /// All keys are deleted. Recorded like `Changed`.
    Cleared {
        /// The number of the database.
        database: usize,
    },
    /// Other nodes must [wake](crate::Redis::wake) their clients that wait for a key.
    Ready {
        /// The number of its database.
        database: usize,
        /// The key.
        key: Vec<u8>,
    },
    /// A message for subscribers.
    Published {
        /// Its channel.
        channel: Vec<u8>,
        /// Its content.
        message: Vec<u8>,
        /// Whether it came from `SPUBLISH`.
        is_sharded: bool,
    },
}
