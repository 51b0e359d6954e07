//! The timeout of `BLPOP` and the like. `execution/blocking.rs` says how they wait.

use crate::error_reply::ErrorReply;
use std::time::Duration;

/// Parses seconds, with a fraction.
pub(super) fn seconds(text: &[u8]) -> Result<Duration, ErrorReply> {
    let seconds = std::str::from_utf8(text).ok().and_then(|text| text.parse::<f64>().ok());
    let seconds = seconds.filter(|seconds| !seconds.is_nan());
    let seconds = seconds.ok_or(ErrorReply::fixed("ERR timeout is not a float or out of range"))?;
    if seconds < 0.0 {
        return Err(ErrorReply::fixed("ERR timeout is negative"));
    }
    // Rounding up keeps a tiny timeout from becoming 0, which means forever.
    match (seconds * 1000.0).ceil() {
        millis if millis < i64::MAX as f64 => Ok(Duration::from_millis(millis as u64)),
        _ => Err(ErrorReply::fixed("ERR timeout is out of range")),
    }
}
