//! Information about how a key is stored, for tools: `OBJECT` and `MEMORY`.

use crate::args::{Args, integer, is, parse_integer};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};
use crate::value::Kind;

pub(super) const OBJECT: &[(&str, i64)] = &[("ENCODING", 3), ("FREQ", 3), ("IDLETIME", 3), ("REFCOUNT", 3)];

/// The longest value that Redis stores as `embstr`.
const EMBEDDED: usize = 44;

/// The encoding that Redis would report for this value, or for a large collection of its type.
fn encoding(value: &[u8]) -> &'static [u8] {
    match Kind::of(value) {
        Some(Kind::List) => b"quicklist",
        Some(Kind::Hash | Kind::Set) => b"hashtable",
        Some(Kind::SortedSet) => b"skiplist",
        Some(Kind::Stream) => b"stream",
        None if parse_integer(value).is_some() => b"int",
        None if value.len() <= EMBEDDED => b"embstr",
        None => b"raw",
    }
}

pub(super) fn object(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let Some(word) = context.subcommand(args)? else { return Ok(Completion::Done) };
    context.read(args.get(2), move |stored, reply| {
        match (stored, word) {
            (None, _) => reply.null(),
            (Some(stored), "ENCODING") => reply.bulk(encoding(&stored.value)),
            (Some(_), "REFCOUNT") => reply.integer(1),
            // The idle time of a key is not available, so report 0.
            (Some(_), "IDLETIME") => reply.integer(0),
            (Some(_), _) => {
                return Err(ErrorReply::fixed(
                    "ERR An LFU maxmemory policy is not selected, access frequency not tracked.",
                ));
            }
        }
        Ok(())
    })
}

pub(super) const MEMORY: &[(&str, i64)] = &[("DOCTOR", 2), ("PURGE", 2), ("USAGE", -3)];

/// What a pair takes in a memtable besides its key and value.
const PAIR_OVERHEAD: usize = 16;

/// How many elements of a large collection `MEMORY USAGE` reads by default, as in Redis.
const SAMPLES: usize = 5;

/// `MEMORY USAGE` replies with the bytes of the key and of all that it holds.
pub(super) fn memory(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    match context.subcommand(args)? {
        Some("USAGE") => {}
        Some("PURGE") => {
            context.reply.ok();
            return Ok(Completion::Done);
        }
        Some(_) => {
            context.reply.verbatim(
                "memory-budget bounds the memory of the store; /metrics shows what it is used for.\n",
            );
            return Ok(Completion::Done);
        }
        None => return Ok(Completion::Done),
    }
    let (key, mut samples, mut options) = (args.get(2), SAMPLES, args.from(3).iter());
    while let Some(word) = options.next() {
        let number = options.next().filter(|_| is(word, "SAMPLES")).ok_or(ErrorReply::SYNTAX)?;
        samples = usize::try_from(integer(number)?).map_err(|_| ErrorReply::SYNTAX)?;
    }
    let bytes = match context.kind_of(key)? {
        None => None,
        Some(None) => Some(context.string_of(key)?.map_or(0, |value| value.len())),
        Some(Some(kind)) => Some(context.view_uncounted(key, kind)?.estimated_bytes(samples)?),
    };
    match bytes {
        Some(bytes) => context.reply.size(bytes.saturating_add(key.len() + PAIR_OVERHEAD)),
        None => context.reply.null(),
    }
    Ok(Completion::Done)
}
