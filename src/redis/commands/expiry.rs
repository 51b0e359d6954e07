//! Commands on expiries: `EXPIRE`, `TTL` and the like.

use super::time_unit::TimeUnit;
use crate::args::{Args, integer, is};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult};
use crate::value::{Change, Expiry};

/// The conditions `NX`, `XX`, `GT` and `LT` of `EXPIRE`.
#[derive(Clone, Copy, Debug, Default)]
struct Conditions {
    if_none: bool,
    if_some: bool,
    if_later: bool,
    if_earlier: bool,
}

impl Conditions {
    fn of(args: Args<'_>) -> Result<Conditions, ErrorReply> {
        let mut conditions = Conditions::default();
        for word in args.iter() {
            let condition = match word {
                w if is(w, "NX") => &mut conditions.if_none,
                w if is(w, "XX") => &mut conditions.if_some,
                w if is(w, "GT") => &mut conditions.if_later,
                w if is(w, "LT") => &mut conditions.if_earlier,
                w => {
                    let word = String::from_utf8_lossy(w);
                    return Err(ErrorReply::new(format!("ERR Unsupported option {word}")));
                }
            };
            *condition = true;
        }
        let Conditions { if_none, if_some, if_later, if_earlier } = conditions;
        if if_none && (if_some || if_later || if_earlier) {
            return Err(ErrorReply::fixed(
                "ERR NX and XX, GT or LT options at the same time are not compatible",
            ));
        }
        if if_later && if_earlier {
            return Err(ErrorReply::fixed("ERR GT and LT options at the same time are not compatible"));
        }
        Ok(conditions)
    }

    /// Whether the conditions allow the new expiry. A key without an expiry counts as expiring later than any
    /// other.
    fn allow(&self, before: Option<u64>, at: i64) -> bool {
        let later = before.is_some_and(|before| at > before as i64);
        let earlier = before.is_none_or(|before| at < before as i64);
        !(self.if_none && before.is_some()
            || self.if_some && before.is_none()
            || self.if_later && !later
            || self.if_earlier && !earlier)
    }
}

fn expire_by(context: &mut CommandContext<'_>, args: Args<'_>, unit: TimeUnit) -> CommandResult {
    let conditions = Conditions::of(args.from(3))?;
    let number = integer(args.get(2))?;
    if let Some(wait) = context.wait_for_time() {
        return Ok(wait);
    }
    let keyspace = &**context.keyspace;
    let at = unit
        .moment(number, keyspace.known_ms()?)
        .ok_or_else(|| ErrorReply::expire_time(context.command.name))?;
    context.modify(args.get(1), &|stored, reply| {
        let is_allowed = stored.is_some_and(|stored| conditions.allow(stored.expires_at, at));
        reply.flag(is_allowed);
        Ok(match u64::try_from(at) {
            _ if !is_allowed => Change::None,
            Ok(at) if at > keyspace.now_ms() => Change::Expire(Expiry::At(at)),
            // An expiry in the past deletes the key at once.
            _ => Change::Delete,
        })
    })
}

pub(super) fn expire(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    expire_by(context, args, TimeUnit::Seconds)
}

pub(super) fn pexpire(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    expire_by(context, args, TimeUnit::Millis)
}

pub(super) fn expireat(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    expire_by(context, args, TimeUnit::AtSeconds)
}

pub(super) fn pexpireat(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    expire_by(context, args, TimeUnit::AtMillis)
}

/// Replies -2 if the key does not exist, -1 if it has no expiry, and otherwise the result of `show` for the
/// expiry and the current time.
fn time_left(context: &mut CommandContext<'_>, key: &[u8], show: fn(u64, u64) -> u64) -> CommandResult {
    let keyspace = context.keyspace.clone();
    context.read(key, move |stored, reply| {
        reply.integer(match stored.map(|stored| stored.expires_at) {
            None => -2,
            Some(None) => -1,
            Some(Some(at)) => i64::try_from(show(at, keyspace.now_ms())).unwrap_or(i64::MAX),
        });
        Ok(())
    })
}

pub(super) fn ttl(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    time_left(context, args.get(1), |at, now| (at.saturating_sub(now) + 500) / 1000)
}

pub(super) fn pttl(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    time_left(context, args.get(1), |at, now| at.saturating_sub(now))
}

pub(super) fn expiretime(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    time_left(context, args.get(1), |at, _| (at + 500) / 1000)
}

pub(super) fn pexpiretime(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    time_left(context, args.get(1), |at, _| at)
}

pub(super) fn persist(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    context.modify(args.get(1), &|stored, reply| {
        let expires = stored.is_some_and(|stored| stored.expires_at.is_some());
        reply.flag(expires);
        Ok(if expires { Change::Expire(Expiry::Never) } else { Change::None })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions() {
        let none = Conditions::default();
        assert!(none.allow(None, 5) && none.allow(Some(9), 5));
        let only = |c: Conditions, none, at5, at9| {
            assert_eq!(
                (c.allow(None, 7), c.allow(Some(5), 7), c.allow(Some(9), 7)),
                (none, at5, at9),
                "{c:?}"
            );
        };
        only(Conditions { if_none: true, ..none }, true, false, false);
        only(Conditions { if_some: true, ..none }, false, true, true);
        only(Conditions { if_later: true, ..none }, false, true, false);
        only(Conditions { if_earlier: true, ..none }, true, false, true);
    }
}
