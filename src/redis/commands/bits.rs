//! Commands on the bits of a value: `SETBIT`, `GETBIT`, `BITCOUNT`, `BITPOS` and `BITOP`.

use super::editing::{patch_string, read_string};
use crate::args::{Args, integer, is, parse_integer};
use crate::error_reply::ErrorReply;
use crate::execution::{Command, CommandContext, CommandResult, Completion, Flag, KeySpec};
use crate::keyspace::KeyAccess::{Atomic, Read};

/// All arguments but the first are keys.
const FROM_SECOND: KeySpec = KeySpec { first: 2, last: -1, step: 1 };

#[rustfmt::skip]
pub(super) static ROWS: &[Command] = &[
    Command::new("bitcount", -2, Read, KeySpec::FIRST, "bitmap",
        "Counts the bits that are set.",
        bitcount),
    Command::new("bitop", -4, Atomic, FROM_SECOND, "bitmap",
        "Combines values bit by bit, and stores the result.",
        bitop)
        .with(&[Flag::Collection]),
    Command::new("bitpos", -3, Read, KeySpec::FIRST, "bitmap",
        "Finds the first bit that is set, or that is not.",
        bitpos),
    Command::new("getbit", 3, Read, KeySpec::FIRST, "bitmap",
        "A bit of a value.",
        getbit),
    Command::new("setbit", 4, Atomic, KeySpec::FIRST, "bitmap",
        "Sets a bit of a value.",
        setbit),
];

pub(super) const BAD_OFFSET: ErrorReply =
    ErrorReply::fixed("ERR bit offset is not an integer or out of range");

/// Parses a bit offset. Returns the index of its byte and the mask of the bit in that byte. Bit 0 is the
/// highest bit of the first byte.
fn locate(offset: &[u8]) -> Result<(usize, u8), ErrorReply> {
    let offset = parse_integer(offset).and_then(|offset| u32::try_from(offset).ok());
    let offset = offset.ok_or(BAD_OFFSET)?;
    Ok((offset as usize / 8, 0x80 >> (offset % 8)))
}

fn setbit(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (at, bit) = locate(args.get(2))?;
    let on = match args.get(3) {
        b"0" => false,
        b"1" => true,
        _ => return Err(ErrorReply::fixed("ERR bit is not an integer or out of range")),
    };
    context.redis.options.check_pair(args.get(1), at + 1)?;
    patch_string(context, args.get(1), |text, reply| {
        let byte = text.get(at).copied().unwrap_or(0);
        reply.flag(byte & bit != 0);
        let new = if on { byte | bit } else { byte & !bit };
        (text.get(at) != Some(&new)).then_some((at, [new]))
    })
}

fn getbit(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (at, bit) = locate(args.get(2))?;
    read_string(context, args.get(1), move |text, reply| {
        reply.flag(text.and_then(|text| text.get(at)).is_some_and(|byte| byte & bit != 0));
        Ok(())
    })
}

/// Parses the unit of a range, and returns its bits.
fn unit(word: Option<&Vec<u8>>) -> Result<usize, ErrorReply> {
    match word {
        Some(word) if is(word, "BIT") => Ok(1),
        Some(word) if !is(word, "BYTE") => Err(ErrorReply::SYNTAX),
        _ => Ok(8),
    }
}

/// The first and last bit of a range, or `None` if there are none. `start` and `end` are in units, inclusive,
/// and count from the end if negative.
fn span(start: i64, end: i64, unit: usize, bytes: usize) -> Option<(usize, usize)> {
    let len = (bytes * 8 / unit) as i64;
    let from_start = |at: i64| if at < 0 { at.saturating_add(len).max(0) } else { at };
    let (start, end) = (from_start(start), from_start(end).min(len - 1));
    (start <= end).then(|| (start as usize * unit, end as usize * unit + unit - 1))
}

/// The first and last bit that `BITCOUNT` counts.
fn range(options: &[Vec<u8>], bytes: usize) -> Result<Option<(usize, usize)>, ErrorReply> {
    let (start, end) = match options {
        [] => (0, -1),
        [start, end] | [start, end, _] => (integer(start)?, integer(end)?),
        _ => return Err(ErrorReply::SYNTAX),
    };
    if start < 0 && end < 0 && start > end {
        return Ok(None);
    }
    Ok(span(start, end, unit(options.get(2))?, bytes))
}

fn bitcount(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let options: Vec<Vec<u8>> = args.from(2).iter().map(<[u8]>::to_vec).collect();
    read_string(context, args.get(1), move |stored, reply| {
        let value = stored.unwrap_or_default();
        // As in Redis, wrong options are an error only if the key exists.
        let range = if stored.is_some() { range(&options, value.len())? } else { None };
        let Some((first, last)) = range else {
            reply.integer(0);
            return Ok(());
        };
        let whole = value.get(first / 8..=last / 8).unwrap_or_default();
        let mut count: u32 = whole.iter().map(|byte| byte.count_ones()).sum();
        // Subtracts the bits of the first and last byte that are outside the range.
        let (before, behind) = (first % 8, 7 - last % 8);
        count -= whole.first().map_or(0, |byte| (u32::from(*byte) >> (8 - before)).count_ones());
        count -= whole.last().map_or(0, |byte| (byte & ((1u16 << behind) - 1) as u8).count_ones());
        reply.integer(count.into());
        Ok(())
    })
}

/// The position of the first bit of `value` that equals `wanted`, or -1.
fn position(value: &[u8], wanted: bool, options: &[Vec<u8>]) -> Result<i64, ErrorReply> {
    if options.len() > 3 {
        return Err(ErrorReply::SYNTAX);
    }
    let number = |at: usize, default: i64| options.get(at).map_or(Ok(default), |text| integer(text));
    let (start, unit, end) = (number(0, 0)?, unit(options.get(2))?, number(1, -1)?);
    let Some((first, last)) = span(start, end, unit, value.len()) else { return Ok(-1) };
    let found = (first / 8..=last / 8).find_map(|at| {
        let matching = if wanted { value[at] } else { !value[at] } & 0xff >> first.saturating_sub(at * 8);
        (matching != 0).then(|| at * 8 + matching.leading_zeros() as usize)
    });
    // Unless the range has an end, zeros follow the value.
    let behind = (!wanted && options.len() < 2).then_some(last + 1);
    Ok(found.filter(|at| *at <= last).or(behind).map_or(-1, |at| at as i64))
}

fn bitpos(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let wanted = match integer(args.get(2))? {
        bit @ (0 | 1) => bit == 1,
        _ => return Err(ErrorReply::fixed("ERR The bit argument must be 1 or 0.")),
    };
    let options: Vec<Vec<u8>> = args.from(3).iter().map(<[u8]>::to_vec).collect();
    read_string(context, args.get(1), move |stored, reply| {
        reply.integer(stored.map_or(Ok(-i64::from(wanted)), |value| position(value, wanted, &options))?);
        Ok(())
    })
}

fn bitop(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (name, target) = (args.get(1), args.get(2));
    if !["AND", "OR", "XOR", "NOT"].iter().any(|known| is(name, known)) {
        return Err(ErrorReply::SYNTAX);
    }
    if is(name, "NOT") && args.len() > 4 {
        return Err(ErrorReply::fixed("ERR BITOP NOT must be called with a single source key."));
    }
    let mut result = Vec::new();
    for (at, key) in args.from(3).iter().enumerate() {
        let kind = context.kind_of(key)?;
        context.session.effects.count(kind.is_some());
        if kind.flatten().is_some() {
            return Err(ErrorReply::WRONG_TYPE);
        }
        let source = context.string_of(key)?;
        let source = source.as_deref().unwrap_or_default();
        result.resize(result.len().max(source.len()), 0);
        // Zeros follow a source that is shorter than the others.
        let (both, rest) = result.split_at_mut(source.len());
        let pairs = both.iter_mut().zip(source);
        if is(name, "AND") && at > 0 {
            pairs.for_each(|(byte, other)| *byte &= other);
            rest.fill(0);
        } else if is(name, "XOR") {
            pairs.for_each(|(byte, other)| *byte ^= other);
        } else {
            let flipped = if is(name, "NOT") { 0xff } else { 0 };
            pairs.for_each(|(byte, other)| *byte |= other ^ flipped);
        }
    }
    let len = result.len();
    let existed = context.set_string(target, (len > 0).then_some(result))?;
    if len > 0 {
        context.notify(b'$', "set", target);
    } else if existed {
        context.notify(b'g', "del", target);
    }
    context.reply.size(len);
    Ok(Completion::Done)
}
