//! Commands on string values: `GET`, `SET` and the like.

use super::editing::{patch_string, read_string, string};
use super::time_unit::TimeUnit;
use crate::args::{Args, integer, is};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, sorted};
use crate::keyspace::{KeyAccess, Keyspace, Put};
use crate::value::{Change, Expiry, StoredValue};
use std::borrow::Cow;

fn value(stored: Option<&StoredValue>) -> Option<&[u8]> {
    stored.map(|stored| stored.value.as_bytes())
}

pub(super) fn get(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    context.read(args.get(1), |stored, reply| {
        reply.optional(string(stored)?);
        Ok(())
    })
}

/// The options of `SET` and `GETEX`. As in Redis, an option may be repeated.
#[derive(Clone, Copy, Default)]
struct Options<'a> {
    /// `Some(true)` for `XX` (the key must exist), `Some(false)` for `NX` (it must not).
    only_if_there: Option<bool>,
    /// The argument of `IFEQ` or `IFNE`. The flag is `true` for `IFEQ`.
    compared: Option<(&'a [u8], bool)>,
    answer_old: bool,
    keep: bool,
    persist: bool,
    expires: Option<(TimeUnit, &'a [u8])>,
}

impl<'a> Options<'a> {
    fn of(args: Args<'a>, is_set: bool) -> Result<Options<'a>, ErrorReply> {
        let mut options = Options::default();
        let mut words = args.iter().peekable();
        while let Some(word) = words.next() {
            let has_unit = |unit| options.expires.is_none_or(|(other, _)| other == unit);
            match word {
                w if is_set && is(w, "NX") && options.only_if_there != Some(true) => {
                    options.only_if_there = Some(false);
                }
                w if is_set && is(w, "XX") && options.only_if_there != Some(false) => {
                    options.only_if_there = Some(true);
                }
                w if is_set && (is(w, "IFEQ") || is(w, "IFNE")) && options.compared.is_none() => {
                    options.compared = Some((words.next().ok_or(ErrorReply::SYNTAX)?, is(w, "IFEQ")));
                }
                w if is_set && is(w, "GET") => options.answer_old = true,
                w if is_set && is(w, "KEEPTTL") && options.expires.is_none() => options.keep = true,
                w if !is_set && is(w, "PERSIST") && options.expires.is_none() => options.persist = true,
                w => {
                    let unit = TimeUnit::of_option(w)
                        .filter(|unit| has_unit(*unit) && !options.keep && !options.persist);
                    options.expires = Some(unit.zip(words.next()).ok_or(ErrorReply::SYNTAX)?);
                }
            }
        }
        if options.compared.is_some() && options.only_if_there.is_some() {
            return Err(ErrorReply::SYNTAX);
        }
        Ok(options)
    }

    /// Whether the write or the reply depends on the stored value.
    fn reads_value(&self) -> bool {
        self.only_if_there.is_some() || self.compared.is_some() || self.answer_old
    }

    /// Whether `stored` satisfies the options `NX`, `XX`, `IFEQ` and `IFNE`.
    fn allows(&self, stored: Option<&StoredValue>) -> bool {
        self.only_if_there.is_none_or(|there| there == stored.is_some())
            && self.compared.is_none_or(|(other, is_equal)| (value(stored) == Some(other)) == is_equal)
    }

    fn expiry(&self, command: &str, keyspace: &dyn Keyspace) -> Result<Expiry, ErrorReply> {
        match self.expires {
            Some((unit, number)) => unit.expiry(number, command, keyspace).map(Expiry::At),
            None if self.keep => Ok(Expiry::Keep),
            None => Ok(Expiry::Never),
        }
    }
}

pub(super) fn set(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (key, value) = (args.get(1), args.get(2));
    let options = Options::of(args.from(3), true)?;
    if let Some(wait) = options.expires.and_then(|_| context.wait_for_time()) {
        return Ok(wait);
    }
    let expiry = options.expiry("set", &**context.keyspace)?;
    if !options.reads_value() && !options.keep {
        return context.put(&[Put { key, value, expires_at: expiry.after(None) }]);
    }
    if !options.reads_value() {
        context.access = KeyAccess::Update;
    }
    context.modify_counting(key, options.answer_old, &|stored, reply| {
        let old = if options.answer_old || options.compared.is_some() { string(stored)? } else { None };
        let is_wanted = options.allows(stored);
        if options.answer_old {
            reply.optional(old);
        } else if is_wanted {
            reply.ok();
        } else {
            reply.null();
        }
        Ok(if is_wanted { Change::Put(Cow::Borrowed(value), expiry) } else { Change::None })
    })
}

pub(super) fn setnx(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    context.modify(args.get(1), &|stored, reply| {
        reply.flag(stored.is_none());
        Ok(if stored.is_none() {
            Change::Put(Cow::Borrowed(args.get(2)), Expiry::Never)
        } else {
            Change::None
        })
    })
}

fn set_with_expiry(context: &mut CommandContext<'_>, args: Args<'_>, unit: TimeUnit) -> CommandResult {
    if let Some(wait) = context.wait_for_time() {
        return Ok(wait);
    }
    let at = unit.expiry(args.get(2), context.command.name, &**context.keyspace)?;
    context.put(&[Put { key: args.get(1), value: args.get(3), expires_at: Some(at) }])
}

pub(super) fn setex(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    set_with_expiry(context, args, TimeUnit::Seconds)
}

pub(super) fn psetex(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    set_with_expiry(context, args, TimeUnit::Millis)
}

pub(super) fn getset(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    context.modify_counting(args.get(1), true, &|stored, reply| {
        reply.optional(string(stored)?);
        Ok(Change::Put(Cow::Borrowed(args.get(2)), Expiry::Never))
    })
}

pub(super) fn getdel(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    context.modify_counting(args.get(1), true, &|stored, reply| {
        reply.optional(string(stored)?);
        Ok(if stored.is_some() { Change::Delete } else { Change::None })
    })
}

pub(super) fn getex(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let options = Options::of(args.from(2), false)?;
    if options.expires.is_none() && !options.persist {
        return get(context, args);
    }
    let keyspace = &**context.keyspace;
    context.modify_counting(args.get(1), true, &|stored, reply| {
        reply.optional(string(stored)?);
        // As in Redis, a wrong expiry is an error only if the key exists.
        let Some(stored) = stored else { return Ok(Change::None) };
        Ok(match options.expiry("getex", keyspace)? {
            Expiry::At(at) if at <= keyspace.now_ms() => Change::Delete,
            Expiry::Never if stored.expires_at.is_none() => Change::None,
            expiry => Change::Expire(expiry),
        })
    })
}

pub(super) fn mget(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let limit = context.redis.options.client_output_limit;
    context.read_many(args.from(1), move |stored_values, reply| {
        // Repeated keys share one value in memory, but the reply copies each. So check the size before
        // building the reply.
        let bytes: usize = stored_values.iter().flatten().map(|stored| stored.value.len()).sum();
        if bytes > limit {
            return Err(ErrorReply::refusal(format!(
                "ERR the values have {bytes} bytes, more than the {limit} that client-output-limit allows; ask for fewer keys"
            )));
        }
        reply.array(stored_values.len());
        // As in Redis, a collection counts as absent.
        stored_values.iter().for_each(|stored| reply.optional(string(stored.as_ref()).unwrap_or_default()));
        Ok(())
    })
}

/// Returns the key-value pairs that follow the command's name.
fn puts<'a>(args: Args<'a>, command: &str) -> Result<Vec<Put<'a>>, ErrorReply> {
    if args.len().is_multiple_of(2) {
        return Err(ErrorReply::arity(command));
    }
    let put = |at| Put { key: args.get(at), value: args.get(at + 1), expires_at: None };
    Ok((1..args.len()).step_by(2).map(put).collect())
}

pub(super) fn mset(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    context.put(&puts(args, "mset")?)
}

pub(super) fn msetnx(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let puts = puts(args, "msetnx")?;
    puts.iter().try_for_each(|put| context.redis.options.check_string(put.key, put.value))?;
    context.update(&sorted(puts.iter().map(|put| put.key)), &mut |context, transaction| {
        let mut is_free = true;
        for put in &puts {
            is_free &= transaction.get(put.key)?.is_none();
        }
        if is_free {
            puts.iter().for_each(|put| transaction.put(put.key, Cow::Borrowed(put.value), None));
            puts.iter().for_each(|put| context.notify_string(put.key, true, None));
        }
        context.reply.flag(is_free);
        Ok(())
    })
}

pub(super) fn strlen(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    read_string(context, args.get(1), |text, reply| {
        reply.size(text.unwrap_or_default().len());
        Ok(())
    })
}

pub(super) fn append(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let more = args.get(2);
    patch_string(context, args.get(1), |text, reply| {
        reply.size(text.len() + more.len());
        Some((text.len(), more))
    })
}

/// The part of a value from `start` to `end`, inclusive. Negative numbers count from the end.
fn part(value: &[u8], start: i64, end: i64) -> &[u8] {
    let len = value.len() as i64;
    if start < 0 && end < 0 && start > end {
        return &[];
    }
    let from_start = |at: i64| if at < 0 { (len + at).max(0) } else { at };
    let (start, end) = (from_start(start), from_start(end).min(len - 1));
    if start > end || len == 0 {
        return &[];
    }
    value.get(start as usize..=end as usize).unwrap_or_default()
}

pub(super) fn getrange(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let (start, end) = (integer(args.get(2))?, integer(args.get(3))?);
    read_string(context, args.get(1), move |text, reply| {
        reply.bulk(part(text.unwrap_or_default(), start, end));
        Ok(())
    })
}

pub(super) fn setrange(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let patch = args.get(3);
    let offset = integer(args.get(2))?;
    let offset = usize::try_from(offset).map_err(|_| ErrorReply::fixed("ERR offset is out of range"))?;
    if patch.is_empty() {
        return context.read_counting(args.get(1), false, |stored, reply| {
            reply.size(string(stored)?.unwrap_or_default().len());
            Ok(())
        });
    }
    let len = offset.saturating_add(patch.len());
    context.redis.options.check_pair(args.get(1), len)?;
    patch_string(context, args.get(1), |text, reply| {
        reply.size(text.len().max(len));
        Some((offset, patch))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts() {
        for (start, end, expected) in [
            (0, 3, "This"),
            (-3, -1, "ing"),
            (0, -1, "This is a string"),
            (10, 100, "string"),
            (5, 3, ""),
            (-1, -3, ""),
            (-100, 3, "This"),
            (100, 200, ""),
            (0, -100, "T"),
            (i64::MIN + 17, i64::MAX, "This is a string"),
        ] {
            assert_eq!(part(b"This is a string", start, end), expected.as_bytes(), "{start} {end}");
        }
        assert_eq!(part(b"", 0, -1), b"");
    }
}
