//! [`MalformedMessage`]: why bytes cannot be decoded.

use std::fmt;

/// The bytes are no message that this node can use.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MalformedMessage {
    /// The checksum does not fit. The bytes were damaged, or come from another program.
    Checksum,
    /// The bytes are not what the specification describes.
    Protobuf(String),
    /// The message violates the invariant that the text names.
    Invalid(&'static str),
    /// The message is intact, but it or a part of it is of a kind that this node does not know. A later
    /// release has sent it. The text names the type of that part.
    UnknownKind(&'static str),
}

impl fmt::Display for MalformedMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MalformedMessage::Checksum => f.write_str(
                "the checksum of a message does not fit: it was damaged on the way, or is not from a node of Esker",
            ),
            MalformedMessage::Protobuf(what) => write!(f, "a message is malformed: {what}"),
            MalformedMessage::Invalid(what) => write!(f, "a message is malformed: {what}"),
            MalformedMessage::UnknownKind(of) => {
                write!(f, "a message has a kind of `{of}` that only a later release knows: upgrade this node")
            }
        }
    }
}

impl std::error::Error for MalformedMessage {}
