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

/// `MEMORY USAGE` replies with the bytes of the key, the value and their overhead in the memtable.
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
    let mut options = args.from(3).iter();
    while let Some(word) = options.next() {
        let samples = options.next().filter(|_| is(word, "SAMPLES")).ok_or(ErrorReply::SYNTAX)?;
        if integer(samples)? < 0 {
            return Err(ErrorReply::SYNTAX);
        }
    }
    let key_len = args.get(2).len();
    context.read_counting(args.get(2), false, move |stored, reply| {
        match stored {
            Some(stored) => reply.size(key_len + stored.value.len() + 16),
            None => reply.null(),
        }
        Ok(())
    })
}
