//! The ids of entries, as arguments and as replies.

use crate::collection::stream::Id;
use crate::error_reply::ErrorReply;
use crate::reply::Reply;

const INVALID: ErrorReply = ErrorReply::fixed("ERR Invalid stream ID specified as stream command argument");

/// Redis takes no longer id, whatever its value.
const LONGEST: usize = 127;

/// Unlike other numbers, the parts of an id may have spaces, a sign and zeros before them.
fn number(text: &[u8]) -> Result<u64, ErrorReply> {
    let number = match text.trim_ascii_start() {
        b"-0" => Some(0),
        text => std::str::from_utf8(text).ok().and_then(|text| text.parse().ok()),
    };
    number.ok_or(INVALID)
}

/// The milliseconds of an id, and what follows the dash.
fn split(text: &[u8]) -> Result<(u64, Option<&[u8]>), ErrorReply> {
    if text.len() > LONGEST {
        return Err(INVALID);
    }
    let mut parts = text.splitn(2, |byte| *byte == b'-');
    Ok((number(parts.next().unwrap_or_default())?, parts.next()))
}

/// Parses an id. If it has no sequence number, it gets `missing`.
fn completed(text: &[u8], missing: u64) -> Result<Id, ErrorReply> {
    let (millis, sequence) = split(text)?;
    Ok(Id::new(millis, sequence.map_or(Ok(missing), number)?))
}

/// Parses `5-1`, or `5` for `5-0`.
pub(super) fn exact(text: &[u8]) -> Result<Id, ErrorReply> {
    completed(text, 0)
}

/// The milliseconds of an id like `5-*`.
pub(super) fn open_ended(text: &[u8]) -> Option<u64> {
    split(text).ok().filter(|(_, sequence)| matches!(sequence, Some(b"*"))).map(|(millis, _)| millis)
}

/// Like [`completed`], and takes `-` and `+` for the least and the greatest id.
pub(super) fn bound(text: &[u8], missing: u64) -> Result<Id, ErrorReply> {
    match text {
        b"-" => Ok(Id::ZERO),
        b"+" => Ok(Id::MAX),
        _ => completed(text, missing),
    }
}

/// The first id of a range. After `(`, the given id is not in the range.
pub(super) fn start(text: &[u8]) -> Result<Id, ErrorReply> {
    let Some(text) = text.strip_prefix(b"(") else { return bound(text, 0) };
    exact(text)?.next().ok_or(ErrorReply::fixed("ERR invalid start ID for the interval"))
}

/// The last id of a range.
pub(super) fn end(text: &[u8]) -> Result<Id, ErrorReply> {
    let Some(text) = text.strip_prefix(b"(") else { return bound(text, u64::MAX) };
    completed(text, u64::MAX)?.previous().ok_or(ErrorReply::fixed("ERR invalid end ID for the interval"))
}

pub(super) fn reply_id(reply: &mut Reply<'_>, id: Id) {
    reply.bulk(id.to_string().as_bytes());
}
