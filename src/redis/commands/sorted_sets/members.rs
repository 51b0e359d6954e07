//! Commands on named members of a sorted set: `ZADD`, `ZINCRBY`, `ZREM`, `ZSCORE` and `ZRANK`.

use super::layout::{put, remove, side_key};
use super::scores::parse_score;
use crate::args::{Args, is};
use crate::collection::{Collection, Kind, score_of};
use crate::commands::sets::members::{change_each, look_up};
use crate::error_reply::ErrorReply;
use crate::execution::{CommandContext, CommandResult, Completion};

/// The options of `ZADD`.
#[derive(Default)]
struct Options {
    only_new: bool,
    only_existing: bool,
    only_greater: bool,
    only_less: bool,
    counts_changed: bool,
    increments: bool,
}

impl Options {
    /// Reads the options at the start of `args`, and returns the pairs of a score and a member after them.
    fn read<'a>(&mut self, mut args: Args<'a>) -> Result<Args<'a>, ErrorReply> {
        loop {
            *match args.get(0) {
                option if is(option, "NX") => &mut self.only_new,
                option if is(option, "XX") => &mut self.only_existing,
                option if is(option, "GT") => &mut self.only_greater,
                option if is(option, "LT") => &mut self.only_less,
                option if is(option, "CH") => &mut self.counts_changed,
                option if is(option, "INCR") => &mut self.increments,
                _ => break,
            } = true;
            args = args.from(1);
        }
        Err(if args.is_empty() || args.len() % 2 == 1 {
            ErrorReply::SYNTAX
        } else if self.only_new && self.only_existing {
            ErrorReply::fixed("ERR XX and NX options at the same time are not compatible")
        } else if u8::from(self.only_new) + u8::from(self.only_greater) + u8::from(self.only_less) > 1 {
            ErrorReply::fixed("ERR GT, LT, and/or NX options at the same time are not compatible")
        } else if self.increments && args.len() > 2 {
            ErrorReply::fixed("ERR INCR option supports a single increment-element pair")
        } else {
            return Ok(args);
        })
    }

    /// The score that a member gets, unless the options leave it alone.
    fn new_score(&self, set: &Collection, member: &[u8], given: f64) -> Result<Option<f64>, ErrorReply> {
        if !(self.only_new || self.only_existing || self.only_greater || self.only_less || self.increments) {
            return Ok(Some(given));
        }
        let old = match set.main.get(member)? {
            None => return Ok((!self.only_existing).then_some(given)),
            Some(_) if self.only_new => return Ok(None),
            Some(old) => score_of(&old),
        };
        let new = if self.increments { old + given } else { given };
        if new.is_nan() {
            return Err(ErrorReply::fixed("ERR resulting score is not a number (NaN)"));
        }
        let is_wanted = (!self.only_greater || new > old) && (!self.only_less || new < old);
        Ok(is_wanted.then_some(new))
    }
}

/// `ZADD`, and with `increments` `ZINCRBY`.
pub(super) fn add(context: &mut CommandContext<'_>, args: Args<'_>, increments: bool) -> CommandResult {
    let mut options = Options { increments, ..Options::default() };
    let pairs = options.read(args.from(2))?;
    let score_at = |at| parse_score(pairs.get(at)).ok_or(ErrorReply::NOT_A_FLOAT);
    // All scores are checked before the first change. Most requests have one, which is then parsed only once.
    let first = score_at(0)?;
    (2..pairs.len()).step_by(2).try_for_each(|at| score_at(at).map(drop))?;
    let has_changed = context.edit(args.get(1), Kind::SortedSet, |set, reply| {
        let (before, mut changed, mut last) = (set.len(), 0, None);
        for at in (0..pairs.len()).step_by(2) {
            let member = pairs.get(at + 1);
            last = options.new_score(set, member, if at == 0 { first } else { score_at(at)? })?;
            if let Some(score) = last {
                changed += usize::from(put(set, member, score)? != last);
            }
        }
        match (options.increments, last) {
            (true, Some(score)) => reply.score(score),
            (true, None) => reply.null(),
            (false, _) => reply.size(if options.counts_changed { changed } else { set.len() - before }),
        }
        Ok(changed > 0)
    })?;
    if has_changed {
        context.notify(b'z', if options.increments { "zincr" } else { "zadd" }, args.get(1));
    }
    Ok(Completion::Done)
}

pub(super) fn zrem(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    change_each(context, args, Kind::SortedSet, (b'z', "zrem"), remove)
}

/// `ZSCORE`, and with `many` `ZMSCORE`.
pub(super) fn score(context: &mut CommandContext<'_>, args: Args<'_>, many: bool) -> CommandResult {
    look_up(context, args, Kind::SortedSet, many, |reply, score| match score {
        Some(score) => reply.score(score_of(score)),
        None => reply.null(),
    })
}

/// `ZRANK`, and with `reverse` `ZREVRANK`.
pub(super) fn rank(context: &mut CommandContext<'_>, args: Args<'_>, reverse: bool) -> CommandResult {
    let (set, member) = (context.view(args.get(1), Kind::SortedSet)?, args.get(2));
    match set.main.get(member)? {
        Some(score) => {
            let (rank, _) = set.side.rank(&side_key(&score, member))?;
            context.reply.size(if reverse { set.len().saturating_sub(rank + 1) } else { rank });
        }
        None => context.reply.null(),
    }
    Ok(Completion::Done)
}
