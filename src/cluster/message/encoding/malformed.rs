//! [`MalformedMessage`]: why bytes cannot be decoded, and at which offset.

use super::version::VERSION;
use crate::bytes::Flaw;
use std::fmt;

/// The bytes are not a message. They come from another program or version, or were damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MalformedMessage {
    /// The message has a version that this node does not support.
    Version {
        /// The version of the message.
        found: u8,
    },
    /// The bytes do not follow the layout.
    Content {
        /// What is wrong.
        what: &'static str,
        /// The offset of the error.
        at: usize,
    },
}

pub(super) fn malformed(Flaw { what, at }: Flaw) -> MalformedMessage {
    MalformedMessage::Content { what, at }
}

impl fmt::Display for MalformedMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MalformedMessage::Version { found } => write!(
                f,
                "the message is written in version {found} of the peer protocol and this node speaks version {VERSION}: run \
                 versions of Esker that know each other on all nodes"
            ),
            MalformedMessage::Content { what, at } => {
                write!(f, "these bytes are not what a node of Esker writes: {what}, at byte {at}")
            }
        }
    }
}

impl std::error::Error for MalformedMessage {}
