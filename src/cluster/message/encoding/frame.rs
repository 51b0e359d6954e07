//! The frame around every message, with its header and checksum.
//!
//! ```text
//!   ┌────────┬─────────┬──────┬────────────┬────────┬──────────┬─────────┬──────────┐
//!   │ "ESKP" │ version │ kind │ cluster 16 │ from 8 │ reply to │ message │ crc32c 4 │
//!   │   4    │    1    │  1   │            │        │   text   │         │          │
//!   └────────┴─────────┴──────┴────────────┴────────┴──────────┴─────────┴──────────┘
//! ```
//! The version is checked before the checksum, because a later version may use another checksum.

use super::body;
use super::checksum::checked;
use super::limits::TEXT_MAX;
use super::malformed::{MalformedMessage, malformed};
use super::version::VERSION;
use crate::bytes::{ENDS_EARLY, Reader, Writer, append_checksum};
use crate::id::Address;
use crate::message::Envelope;
use esker::Slice;

const MAGIC: [u8; 4] = *b"ESKP";

/// The size of a frame without its message, rounded up, so that short messages need one allocation.
const SHORT: usize = 256;

/// Appends the encoding of a message with its sender.
///
/// The caller must respect the limits in [`super::limits`]. Error texts that exceed their limit are
/// truncated.
pub fn encode(envelope: &Envelope, out: &mut Vec<u8>) {
    out.reserve(SHORT + body::size_hint(&envelope.message));
    let start = out.len();
    let mut w = Writer::new(out);
    w.raw(&MAGIC);
    w.u8(VERSION);
    w.u8(body::kind(&envelope.message));
    w.u128(envelope.cluster);
    w.node(envelope.from);
    w.text(&envelope.reply_to);
    body::put_message(&mut w, &envelope.message);
    append_checksum(out, start);
}

/// Decodes a message. Keys and values are copied.
///
/// # Errors
/// Fails if the bytes are not what [`encode`] writes.
pub fn decode(bytes: &[u8]) -> Result<Envelope, MalformedMessage> {
    envelope(Reader::new(bytes), bytes)
}

/// Decodes a message without copying. Its keys and values share `bytes`, and each of them keeps all of
/// `bytes` in memory.
///
/// # Errors
/// Fails if the bytes are not what [`encode`] writes.
pub fn decode_shared(bytes: Slice) -> Result<Envelope, MalformedMessage> {
    envelope(Reader::sharing(&bytes), &bytes)
}

fn envelope(mut r: Reader<'_>, frame: &[u8]) -> Result<Envelope, MalformedMessage> {
    let ends = |at| MalformedMessage::Content { what: ENDS_EARLY, at };
    if r.array().ok_or(ends(0))? != MAGIC {
        return Err(MalformedMessage::Content { what: "they do not begin as a message does", at: 0 });
    }
    let version = r.u8().ok_or(ends(MAGIC.len()))?;
    if version != VERSION {
        return Err(MalformedMessage::Version { found: version });
    }
    checked(r, frame)?
        .whole(|r| {
            let (kind, cluster, from) = (r.u8()?, r.u128()?, r.node()?);
            let reply_to = Address::from(r.text(TEXT_MAX)?);
            Some(Envelope { cluster, from, reply_to, message: body::message(r, kind)? })
        })
        .map_err(malformed)
}
