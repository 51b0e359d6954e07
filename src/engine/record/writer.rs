//! Encodes headers and records. `FORMAT.md` draws the layouts.

use super::{HEADER_LEN, Link, LogHeader, MAGIC, MAX_PAYLOAD_LEN, MAX_RECORD_HEADER_LEN, VERSION};
use esker_table::codec::checksum::{crc32c, crc32c_append};
use esker_table::codec::varint;
use esker_table::footer::Features;

/// Encodes the header of a log.
pub(crate) fn encode_header(header: &LogHeader) -> [u8; HEADER_LEN] {
    encode_header_with(header, Features::default())
}

/// Encodes the header of a log that uses these features.
pub(crate) fn encode_header_with(header: &LogHeader, features: Features) -> [u8; HEADER_LEN] {
    let mut out = [0; HEADER_LEN];
    out[..8].copy_from_slice(&MAGIC);
    out[8..12].copy_from_slice(&VERSION.to_le_bytes());
    out[12..16].copy_from_slice(&(header.kind as u32).to_le_bytes());
    out[16..20].copy_from_slice(&features.incompatible.to_le_bytes());
    out[20..24].copy_from_slice(&features.read_only_compatible.to_le_bytes());
    out[24..28].copy_from_slice(&features.compatible.to_le_bytes());
    out[32..40].copy_from_slice(&header.number.to_le_bytes());
    out[40..48].copy_from_slice(&header.previous.to_le_bytes());
    out[48..56].copy_from_slice(&header.previous_end.to_le_bytes());
    let crc = crc32c(&out[..60]);
    out[60..].copy_from_slice(&crc.to_le_bytes());
    out
}

/// Appends a record to `out`. Its payload is the concatenation of `payload_parts`. The record belongs at
/// `offset` of log `number`, which is known to be synced up to `synced`. Allocates only if `out` has to grow.
///
/// # Panics
/// If the payload is longer than [`MAX_PAYLOAD_LEN`].
pub(crate) fn append_record(
    out: &mut Vec<u8>,
    number: u64,
    offset: u64,
    synced: u64,
    payload_parts: &[&[u8]],
) {
    append_tagged(out, super::tag(number), offset, synced, payload_parts);
}

/// Like [`append_record`], for a caller that keeps the [tag](super::tag) of its log.
pub(crate) fn append_tagged(out: &mut Vec<u8>, tag: u32, offset: u64, synced: u64, payload_parts: &[&[u8]]) {
    let len: usize = payload_parts.iter().map(|part| part.len()).sum();
    assert!(len <= MAX_PAYLOAD_LEN, "a record of {len} bytes is longer than a log can hold");
    let start = out.len();
    out.reserve(MAX_RECORD_HEADER_LEN + len);
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&tag.to_le_bytes());
    varint::put(out, len as u64);
    // Clamping is safe, because a record may always claim less than was really synced.
    varint::put(out, synced.min(u64::from(u32::MAX)));
    for part in payload_parts {
        out.extend_from_slice(part);
    }
    let crc = crc32c_append(super::position_crc(tag, offset), &out[start + 4..]);
    out[start..start + 4].copy_from_slice(&crc.to_le_bytes());
}

/// Appends a link to `out`. It must be the first record of log `number`, and states where the previous log ends.
pub(crate) fn append_link(out: &mut Vec<u8>, number: u64, link: Link) {
    let mut synced = Vec::with_capacity(2 * varint::MAX_LEN);
    varint::put(&mut synced, link.synced.0);
    varint::put(&mut synced, link.synced.1);
    append_record(out, number, HEADER_LEN as u64, link.end, &[&synced]);
}
