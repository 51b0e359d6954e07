//! The differences between Redis and Esker, and their reasons. The tables of `docs/server/redis.md` and
//! `docs/server/streams.md` have the same rows.

use super::answers::{PATIENCE, is_error, name};
use super::forms::{content, same, without};
use super::requests::Request;
use std::time::Duration;

/// An intended difference.
pub(super) struct Exception {
    /// The difference.
    pub(super) what: &'static str,
    pub(super) why: &'static str,
    /// Whether the exception explains two different replies. The arguments are the command's name in lower
    /// case, the request, the reply of Redis and the reply of Esker.
    applies: fn(&str, &Request, &[u8], &[u8]) -> bool,
}

/// Commands that are not allowed in a transaction.
pub(super) const NOT_WITHIN_MULTI: [&str; 11] = [
    "auth",
    "cluster",
    "dbsize",
    "flushall",
    "flushdb",
    "hello",
    "info",
    "keys",
    "randomkey",
    "scan",
    "select",
];

pub(super) const EXCEPTIONS: &[Exception] = &[
    Exception {
        what: "`HELLO`, `INFO`, `CLIENT`, `COMMAND`, `CONFIG`, `TIME`, `MEMORY`, `LATENCY`, `SLOWLOG` and every `HELP` describe Esker.",
        why: "The answers have the same form as in Redis.",
        applies: |name, request, redis, esker| {
            let own =
                ["hello", "info", "client", "command", "config", "time", "memory", "latency", "slowlog"];
            let is_help = request.get(1).is_some_and(|word| word.eq_ignore_ascii_case(b"help"));
            (is_help || own.contains(&name)) && redis.first() == esker.first() && !is_error(redis)
        },
    },
    Exception {
        what: "Every node accepts `CLUSTER`, `READONLY`, `READWRITE` and `ASKING`.",
        why: "Redis refuses them outside a cluster. Here, Redis Cluster clients also work with a single node.",
        applies: |name, _, redis, _| {
            ["readonly", "readwrite", "asking"].contains(&name)
                && redis.ends_with(b"cluster support disabled\r\n")
        },
    },
    Exception {
        what: "`MULTI` and scripts refuse `SELECT` of another database, `FLUSHDB`, `FLUSHALL`, `SCAN`, `DBSIZE`, `RANDOMKEY`, `INFO`, `HELLO`, `AUTH` and `CLUSTER`. `MULTI` also refuses `KEYS`.",
        why: "A transaction or script is atomic only for the keys that its commands name, and these commands name none. The error comes at once, and `EXEC` does nothing.",
        applies: |name, _, redis, esker| {
            NOT_WITHIN_MULTI.contains(&name)
                && redis == b"+QUEUED\r\n"
                && esker.starts_with(b"-ERR Command not allowed")
        },
    },
    Exception {
        what: "Pairs larger than `max-pair-bytes` are refused.",
        why: "The default is 1 MiB. Redis takes 512 MB.",
        applies: |_, _, redis, esker| is_error(redis) && esker.starts_with(b"-ERR the pair has "),
    },
    Exception {
        what: "`OBJECT ENCODING`, `FREQ`, `IDLETIME` and `REFCOUNT` answer as if the value had just been set.",
        why: "Values are stored in another way, and their use is not recorded.",
        applies: |name, _, redis, esker| name == "object" && is_error(redis) == is_error(esker),
    },
    Exception {
        what: "`CONFIG SET` takes only `notify-keyspace-events`, and `CONFIG REWRITE` is refused.",
        why: "The configuration is fixed while the server runs.",
        applies: |name, _, redis, esker| name == "config" && is_error(redis) && is_error(esker),
    },
    Exception {
        what: "`DBSIZE` and `MEMORY USAGE` do not count expired keys.",
        why: "Redis counts them until it has removed them.",
        applies: |name, _, redis, esker| match name {
            "dbsize" => esker < redis,
            "memory" => redis.first() == Some(&b':') && [&b"$-1\r\n"[..], b"_\r\n"].contains(&esker),
            _ => false,
        },
    },
    Exception {
        what: "`EXEC` may return nil although no watched key was written.",
        why: "If a watched key did not exist, some ten thousand deleted or flushed keys may look like a write to it. So may a flush that has just deleted it. Try again, as after any nil.",
        applies: |name, _, redis, esker| {
            name == "exec" && redis.first() == Some(&b'*') && [&b"*-1\r\n"[..], b"_\r\n"].contains(&esker)
        },
    },
    Exception {
        what: "A score of `-0` becomes `0`.",
        why: "The two are equal, and scores are stored in a form that sorts as bytes.",
        applies: |name, request, redis, esker| {
            let unsigned = replaced(&replaced(redis, b"$2\r\n-0\r\n", b"$1\r\n0\r\n"), b",-0\r\n", b",0\r\n");
            name.trim_start_matches('b').starts_with('z') && same(request, &unsigned, esker, Duration::ZERO)
        },
    },
    Exception {
        what: "`radix-tree-keys` and `radix-tree-nodes` of `XINFO STREAM` are estimates.",
        why: "Entries are stored in another way.",
        applies: |name, request, redis, esker| {
            let is_estimate = |before: &[u8], _, _| content(before).starts_with(b"radix-tree");
            let [redis, esker] = [redis, esker].map(|reply| without(reply, is_estimate, &mut Vec::new()));
            name == "xinfo" && same(request, &redis, &esker, PATIENCE)
        },
    },
    Exception {
        what: "`entries-added`, `entries-read` and the count of deliveries stop at the largest integer. `lag` follows from them.",
        why: "In Redis they overflow, and turn negative.",
        applies: |name, request, redis, esker| {
            let [(redis, wrapped), (esker, stopped)] = [redis, esker].map(without_counters);
            let has_overflowed = |(&wrapped, &stopped): (&i64, &i64)| wrapped < 0 && stopped == i64::MAX;
            ["xinfo", "xpending"].contains(&name)
                && wrapped != stopped
                && wrapped.iter().zip(&stopped).all(|pair| pair.0 == pair.1 || has_overflowed(pair))
                && same(request, &redis, &esker, PATIENCE)
        },
    },
    Exception {
        what: "`LPOS` with `RANK -9223372036854775808` finds nothing.",
        why: "No list has so many matches. In Redis 7.0 the rank overflows, and counts as -1.",
        applies: |name, request, _, esker| {
            let rank = request.windows(2).rfind(|pair| pair[0].eq_ignore_ascii_case(b"rank"));
            name == "lpos"
                && rank.is_some_and(|pair| pair[1] == b"-9223372036854775808")
                && [&b"$-1\r\n"[..], b"_\r\n", b"*0\r\n"].contains(&esker)
        },
    },
    Exception {
        what: "`RANDOMKEY` returns some keys more often than others.",
        why: "It returns the key that follows a random place in the order of keys.",
        applies: |name, _, redis, esker| name == "randomkey" && redis.len() > 5 && esker.len() > 5,
    },
];

/// Takes the counters out of a reply about a stream, and returns both. Drops `lag` and the estimates.
fn without_counters(reply: &[u8]) -> (Vec<u8>, Vec<i64>) {
    let is_counter = |before: &[u8], at: usize, count: usize| {
        let ends_pending_entry = at + 1 == count && count <= 4;
        content(before).starts_with(b"entries-") || ends_pending_entry
    };
    let is_dropped =
        |before: &[u8], _, _| content(before) == b"lag" || content(before).starts_with(b"radix-tree");
    let mut counters = Vec::new();
    let rest = without(&without(reply, is_counter, &mut counters), is_dropped, &mut Vec::new());
    (rest, counters)
}

fn replaced(mut bytes: &[u8], old: &[u8], new: &[u8]) -> Vec<u8> {
    let mut result = Vec::new();
    while let Some(at) = bytes.windows(old.len()).position(|part| part == old) {
        result.extend([&bytes[..at], new].concat());
        bytes = &bytes[at + old.len()..];
    }
    [&result, bytes].concat()
}

/// Finds the exception that explains a difference.
pub(super) fn explain(request: &Request, redis: &[u8], esker: &[u8]) -> Option<&'static Exception> {
    let name = name(request);
    EXCEPTIONS.iter().find(|exception| (exception.applies)(&name, request, redis, esker))
}

/// Commands that are not compared. Redis has no `EK` commands, `AUTH` and `CLUSTER` depend on the
/// configuration, and `QUIT` ends the connection.
pub(super) fn is_untried(name: &str) -> bool {
    name.starts_with("ek.") || ["auth", "cluster", "quit"].contains(&name)
}
