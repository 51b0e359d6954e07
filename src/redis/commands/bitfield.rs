//! `BITFIELD` and `BITFIELD_RO`: integers of up to 64 bits, at any bit of a value.

use super::bits::BAD_OFFSET;
use super::editing::read_string;
use crate::args::{Args, integer, is, parse_integer};
use crate::error_reply::ErrorReply;
use crate::execution::{Command, CommandContext, CommandResult, Completion, Flag, KeySpec};
use crate::keyspace::KeyAccess::{Atomic, Read};
use crate::reply::Reply;
use std::ops::Range;

#[rustfmt::skip]
pub(super) static ROWS: &[Command] = &[
    Command::new("bitfield", -2, Atomic, KeySpec::FIRST, "bitmap",
        "Reads and changes integers within a value.",
        bitfield)
        .with(&[Flag::Collection]),
    Command::new("bitfield_ro", -2, Read, KeySpec::FIRST, "bitmap",
        "Reads integers within a value.",
        bitfield_ro),
];

/// An integer within a value. Its highest bit comes first.
#[derive(Clone, Copy)]
struct Field {
    is_signed: bool,
    width: usize,
    offset: usize,
}

/// What becomes of a number that does not fit its field.
#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

#[derive(Clone, Copy)]
enum Action {
    Get,
    Set(i64, Overflow),
    Add(i64, Overflow),
}

impl Field {
    /// Parses a type like `i16`, and an offset in bits or, after `#`, in fields.
    fn parse(kind: &[u8], offset: &[u8]) -> Result<Field, ErrorReply> {
        let (is_signed, width) = match (kind.first(), kind.get(1..).and_then(parse_integer)) {
            (Some(b'i'), Some(width @ 1..=64)) => (true, width as usize),
            (Some(b'u'), Some(width @ 1..=63)) => (false, width as usize),
            _ => {
                return Err(ErrorReply::fixed(
                    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
                ));
            }
        };
        let (digits, unit) = offset.strip_prefix(b"#").map_or((offset, 1), |digits| (digits, width as i64));
        let offset = parse_integer(digits).and_then(|offset| u32::try_from(offset.checked_mul(unit)?).ok());
        Ok(Field { is_signed, width, offset: offset.ok_or(BAD_OFFSET)? as usize })
    }

    fn bits(self) -> Range<usize> {
        self.offset..self.offset + self.width
    }

    fn least(self) -> i128 {
        if self.is_signed { -1 << (self.width - 1) } else { 0 }
    }

    /// The number of this field that has the same lowest bits as `number`.
    fn wrap(self, number: i128) -> i64 {
        ((number - self.least()).rem_euclid(1 << self.width) + self.least()) as i64
    }

    fn fit(self, number: i128, overflow: Overflow) -> Option<i64> {
        let nearest = number.clamp(self.least(), self.least() + (1 << self.width) - 1);
        match overflow {
            Overflow::Wrap => Some(self.wrap(number)),
            Overflow::Saturate => Some(nearest as i64),
            Overflow::Fail => (nearest == number).then_some(nearest as i64),
        }
    }

    /// Zeros follow the end of `text`.
    fn read(self, text: &[u8]) -> i64 {
        let bit = |at: usize| text.get(at / 8).map_or(0, |byte| byte >> (7 - at % 8) & 1);
        self.wrap(self.bits().fold(0, |number, at| number << 1 | i128::from(bit(at))))
    }

    /// `text` must be long enough.
    fn write(self, text: &mut [u8], number: i64) {
        for (shift, at) in self.bits().rev().enumerate() {
            let mask = 0x80 >> (at % 8);
            text[at / 8] = text[at / 8] & !mask | if number >> shift & 1 == 1 { mask } else { 0 };
        }
    }

    /// Returns the reply to an action on the number `old`, and the new number. `None` if the action fails.
    fn apply(self, action: Action, old: i64) -> Option<(i64, i64)> {
        match action {
            Action::Get => Some((old, old)),
            Action::Set(number, overflow) => {
                // As in Redis, a negative number is too large for an unsigned field, and one near -2⁶³ for a
                // narrow signed one.
                let is_near_least = self.width < 64 && i128::from(number) + self.least() < i64::MIN.into();
                let number =
                    if self.is_signed && !is_near_least { number.into() } else { (number as u64).into() };
                Some((old, self.fit(number, overflow)?))
            }
            Action::Add(step, overflow) => {
                self.fit(i128::from(old) + i128::from(step), overflow).map(|new| (new, new))
            }
        }
    }
}

fn parse(mut rest: Args<'_>) -> Result<Vec<(Field, Action)>, ErrorReply> {
    let (mut steps, mut overflow) = (Vec::new(), Overflow::Wrap);
    while !rest.is_empty() {
        let has = |name, len| is(rest.get(0), name) && rest.len() >= len;
        let field = || Field::parse(rest.get(1), rest.get(2));
        let (len, step) = if has("GET", 3) {
            (3, Some((field()?, Action::Get)))
        } else if has("SET", 4) {
            (4, Some((field()?, Action::Set(integer(rest.get(3))?, overflow))))
        } else if has("INCRBY", 4) {
            (4, Some((field()?, Action::Add(integer(rest.get(3))?, overflow))))
        } else if has("OVERFLOW", 2) {
            overflow = match rest.get(1) {
                word if is(word, "WRAP") => Overflow::Wrap,
                word if is(word, "SAT") => Overflow::Saturate,
                word if is(word, "FAIL") => Overflow::Fail,
                _ => return Err(ErrorReply::fixed("ERR Invalid OVERFLOW type specified")),
            };
            (2, None)
        } else {
            return Err(ErrorReply::SYNTAX);
        };
        steps.extend(step);
        rest = rest.from(len);
    }
    Ok(steps)
}

/// The length that the value needs for the steps that write. `None` if all only read.
fn needed_len(steps: &[(Field, Action)]) -> Option<usize> {
    let written = steps.iter().filter(|(_, action)| !matches!(action, Action::Get));
    written.map(|(field, _)| field.bits().end.div_ceil(8)).max()
}

fn read(context: &mut CommandContext<'_>, key: &[u8], steps: Vec<(Field, Action)>) -> CommandResult {
    read_string(context, key, move |text, reply| {
        reply.array(steps.len());
        steps.iter().for_each(|(field, _)| reply.integer(field.read(text.unwrap_or_default())));
        Ok(())
    })
}

/// Runs the steps and writes the reply. Returns whether that counts as a change. As in Redis, a value that
/// `has_grown` counts only if a step has written to it.
fn run(steps: &[(Field, Action)], text: &mut [u8], has_grown: bool, reply: &mut Reply<'_>) -> bool {
    let mut has_changed = false;
    reply.array(steps.len());
    for (field, action) in steps {
        let old = field.read(text);
        let Some((shown, new)) = field.apply(*action, old) else {
            reply.null();
            continue;
        };
        reply.integer(shown);
        if new != old || (has_grown && !matches!(action, Action::Get)) {
            field.write(text, new);
            has_changed = true;
        }
    }
    has_changed
}

fn bitfield(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (key, steps) = (args.get(1), parse(args.from(2))?);
    let Some(len) = needed_len(&steps) else { return read(context, key, steps) };
    let options = &context.redis.options;
    let mut has_changed = false;
    context.edit_string(key, |text, reply| {
        options.check_pair(key, len)?;
        let has_grown = len > text.len();
        text.resize(len.max(text.len()), 0);
        has_changed = run(&steps, text, has_grown, reply);
        Ok(has_changed || has_grown)
    })?;
    if has_changed {
        context.notify(b'$', "setbit", key);
    }
    Ok(Completion::Done)
}

fn bitfield_ro(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let steps = parse(args.from(2))?;
    match needed_len(&steps) {
        Some(_) => Err(ErrorReply::fixed("ERR BITFIELD_RO only supports the GET subcommand")),
        None => read(context, args.get(1), steps),
    }
}
