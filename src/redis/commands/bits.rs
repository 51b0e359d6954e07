//! Commands on the bits of a value: `SETBIT`, `GETBIT` and `BITCOUNT`.

use super::editing::{patch_string, read_string};
use crate::args::{Args, integer, is, parse_integer};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult};

/// Parses a bit offset. Returns the index of its byte and the mask of the bit in that byte. Bit 0 is the highest bit of the first
/// byte.
fn locate(offset: &[u8]) -> Result<(usize, u8), ErrorReply> {
    let offset = parse_integer(offset).and_then(|offset| u32::try_from(offset).ok());
    let offset = offset.ok_or(ErrorReply::fixed("ERR bit offset is not an integer or out of range"))?;
    Ok((offset as usize / 8, 0x80 >> (offset % 8)))
}

pub(super) fn setbit(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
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
        (at, [if on { byte | bit } else { byte & !bit }])
    })
}

pub(super) fn getbit(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (at, bit) = locate(args.get(2))?;
    read_string(context, args.get(1), move |text, reply| {
        reply.flag(text.and_then(|text| text.get(at)).is_some_and(|byte| byte & bit != 0));
        Ok(())
    })
}

/// The first and last bit to count, or `None` if there are none. The arguments are in bytes or bits, inclusive, and count from
/// the end if negative.
fn range(options: &[Vec<u8>], bytes: usize) -> Result<Option<(usize, usize)>, ErrorReply> {
    let (start, end, unit) = match options {
        [] => return Ok((bytes > 0).then(|| (0, bytes * 8 - 1))),
        [start, end] => (integer(start)?, integer(end)?, 8),
        [start, end, unit] => {
            let (start, end) = (integer(start)?, integer(end)?);
            match unit.as_slice() {
                w if is(w, "BYTE") => (start, end, 8),
                w if is(w, "BIT") => (start, end, 1),
                _ => return Err(ErrorReply::SYNTAX),
            }
        }
        _ => return Err(ErrorReply::SYNTAX),
    };
    let len = (bytes * 8 / unit) as i64;
    if start < 0 && end < 0 && start > end {
        return Ok(None);
    }
    let from_start = |at: i64| if at < 0 { at.saturating_add(len).max(0) } else { at };
    let (start, end) = (from_start(start), from_start(end).min(len - 1));
    Ok((start <= end).then(|| (start as usize * unit, end as usize * unit + unit - 1)))
}

pub(super) fn bitcount(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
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

pub(super) static ROWS: &[crate::execution::Command] = &[];
