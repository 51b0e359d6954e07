//! A *frame*: one message with its sender, and a checksum.
//!
//! The checksum is the last field of the envelope. So a frame is a plain protobuf message, which any tool can
//! decode.

use super::field::Field;
use super::malformed::MalformedMessage;
use super::proto;
use crate::message::Envelope;
use prost::Message;
use prost::bytes::Bytes;

/// The tag of the checksum: field 15, with 32 bits.
const CHECKSUM_TAG: u8 = 15 << 3 | 5;
pub(super) const CHECKSUM_LEN: usize = 5;

/// Most messages are no longer than this. To compute the exact length would take another pass.
const USUAL_LEN: usize = 512;

fn checksum_of(covered: &[u8]) -> [u8; CHECKSUM_LEN] {
    let [a, b, c, d] = crc32c::crc32c(covered).to_le_bytes();
    [CHECKSUM_TAG, a, b, c, d]
}

/// Appends the checksum of everything from `start` on.
pub(super) fn seal(out: &mut Vec<u8>, start: usize) {
    let checksum = checksum_of(&out[start..]);
    out.extend_from_slice(&checksum);
}

/// Appends the encoding of a message with its sender.
pub fn encode(envelope: &Envelope, out: &mut Vec<u8>) {
    let start = out.len();
    let packed: proto::Envelope = envelope.pack();
    out.reserve(USUAL_LEN);
    packed.encode_raw(out);
    seal(out, start);
}

/// Decodes a message from a copy of `frame`. Fields that this node does not know are ignored.
///
/// # Errors
/// Fails if the bytes are damaged, or if the message is of a kind that this node does not know.
pub fn decode(frame: &[u8]) -> Result<Envelope, MalformedMessage> {
    decode_shared(Bytes::copy_from_slice(frame))
}

/// Decodes a message without copying. Its keys and values may share `frame`, and then keep all of it in
/// memory.
///
/// # Errors
/// As for [`decode`].
pub fn decode_shared(mut frame: Bytes) -> Result<Envelope, MalformedMessage> {
    match frame.split_last_chunk() {
        Some((covered, checksum)) if checksum_of(covered) == *checksum => {}
        _ => return Err(MalformedMessage::Checksum),
    }
    frame.truncate(frame.len() - CHECKSUM_LEN);
    Envelope::unpack(decode_part::<proto::Envelope>(frame)?)
}

/// Decodes a protobuf message, whose byte strings share `bytes`.
pub(super) fn decode_part<M: Message + Default>(bytes: Bytes) -> Result<M, MalformedMessage> {
    M::decode(bytes).map_err(|error| MalformedMessage::Protobuf(error.to_string()))
}
