//! What may differ between two replies that mean the same: an order that Redis does not promise, and times.

use super::answers::{name, parts};
use super::requests::Request;
use std::time::Duration;

fn is_nested(reply: &[u8]) -> bool {
    matches!(reply.first(), Some(b'*' | b'~' | b'%'))
}

/// The first line of a reply, with its end.
fn head(reply: &[u8]) -> &[u8] {
    reply.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default()
}

/// The text of a reply that has no parts.
pub(super) fn content(reply: &[u8]) -> &[u8] {
    let start = if reply.starts_with(b"$") { head(reply).len() } else { 1 };
    reply.get(start..reply.len().saturating_sub(2)).unwrap_or_default()
}

/// The texts in a reply, at any depth.
pub(super) fn contents(reply: &[u8]) -> Vec<&[u8]> {
    if is_nested(reply) {
        parts(reply).into_iter().flat_map(contents).collect()
    } else {
        vec![content(reply)]
    }
}

/// The types and counts in a reply.
pub(super) fn outline(reply: &[u8]) -> Vec<u8> {
    if is_nested(reply) {
        head(reply).iter().copied().chain(parts(reply).into_iter().flat_map(outline)).collect()
    } else if reply == b"$-1\r\n" {
        reply.to_vec()
    } else {
        reply[..1].to_vec()
    }
}

/// Whether the command chooses members at random.
pub(super) fn is_random(request: &Request) -> bool {
    ["spop", "srandmember", "hrandfield", "zrandmember"].contains(&name(request).as_str())
}

/// The items of a reply in sorted order. An item has `width` parts, unless these are nested in one.
fn sorted(reply: &[u8], width: usize) -> Vec<Vec<&[u8]>> {
    let parts = parts(reply);
    let width = if parts.first().is_some_and(|part| is_nested(part)) { 1 } else { width };
    let mut items: Vec<_> = parts.chunks(width).map(<[_]>::to_vec).collect();
    items.sort();
    items
}

/// Replaces each integer that `is_chosen` by 0, and moves it to `taken`. `is_chosen` gets the part before the
/// integer, its index, and the number of parts around it.
pub(super) fn without(
    reply: &[u8],
    is_chosen: fn(&[u8], usize, usize) -> bool,
    taken: &mut Vec<i64>,
) -> Vec<u8> {
    if !is_nested(reply) {
        return reply.to_vec();
    }
    let (mut rest, parts) = (head(reply).to_vec(), parts(reply));
    for (at, part) in parts.iter().enumerate() {
        match number(part).filter(|_| at > 0 && is_chosen(parts[at - 1], at, parts.len())) {
            Some(number) => {
                taken.push(number);
                rest.extend_from_slice(b":0\r\n");
            }
            None => rest.extend(without(part, is_chosen, taken)),
        }
    }
    rest
}

fn number(reply: &[u8]) -> Option<i64> {
    std::str::from_utf8(reply.strip_prefix(b":")?).ok()?.trim_end().parse().ok()
}

/// A time has a name, or is the last but one part of a pending entry.
fn is_time(before: &[u8], at: usize, count: usize) -> bool {
    [&b"idle"[..], b"seen-time"].contains(&content(before)) || at + 2 == count && count <= 4
}

/// Returns whether the two replies to `request` are equivalent. Times may differ by `passed`, the time since
/// the first request, plus a tolerance.
pub(super) fn same(request: &Request, redis: &[u8], esker: &[u8], passed: Duration) -> bool {
    if redis == esker {
        return true;
    }
    let near = |a: i64, b: i64| a.abs_diff(b) <= passed.as_millis() as u64 + 1000;
    let in_any_order = |redis, esker, width| {
        is_nested(redis) && head(redis) == head(esker) && sorted(redis, width) == sorted(esker, width)
    };
    match (name(request).as_str(), &parts(redis)[..], &parts(esker)[..]) {
        ("lastsave" | "ttl" | "pttl" | "expiretime" | "pexpiretime", ..) => {
            number(redis).zip(number(esker)).is_some_and(|(a, b)| a > 1000 && b > 1000 && near(a, b))
        }
        ("keys" | "hkeys" | "hvals" | "smembers" | "sunion" | "sinter" | "sdiff", ..) => {
            in_any_order(redis, esker, 1)
        }
        ("hgetall", ..) => in_any_order(redis, esker, 2),
        _ if is_random(request) => in_any_order(redis, esker, if request.len() == 4 { 2 } else { 1 }),
        (name @ ("scan" | "sscan" | "hscan" | "zscan"), [end, all], [cursor, found])
            if content(end) == b"0" =>
        {
            let width = if name == "hscan" || name == "zscan" { 2 } else { 1 };
            // `COUNT` is only a hint, so a scan of members may go on.
            let (known, has_more) = (sorted(all, width), cursor != end && name != "scan");
            cursor == end && in_any_order(all, found, width)
                || has_more && sorted(found, width).iter().all(|item| known.binary_search(item).is_ok())
        }
        ("xinfo" | "xpending", ..) => {
            let (mut a, mut b) = (Vec::new(), Vec::new());
            without(redis, is_time, &mut a) == without(esker, is_time, &mut b)
                && a.into_iter().zip(b).all(|(a, b)| near(a, b))
        }
        _ => false,
    }
}
