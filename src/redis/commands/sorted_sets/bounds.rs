//! [`Bounds`]: a range of a sorted set by rank, by score or by member, and how its positions are found
//! without a walk.

use super::layout::Span;
use super::scores::parse_leniently;
use crate::args::integer;
use crate::collection::{Collection, score_bytes};
use crate::commands::positions::positions;
use crate::error_reply::ErrorReply;

/// What the bounds of a range refer to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Member,
}

/// A place between the members, in the order of their bytes.
pub(super) enum Cut<'a> {
    Start,
    Before(&'a [u8]),
    After(&'a [u8]),
    End,
}

impl Cut<'_> {
    fn parse(text: &[u8], is_upper: bool) -> Result<Cut<'_>, ErrorReply> {
        match (text, is_upper) {
            (b"-", _) => Ok(Cut::Start),
            (b"+", _) => Ok(Cut::End),
            ([b'[', member @ ..], false) | ([b'(', member @ ..], true) => Ok(Cut::Before(member)),
            ([b'(', member @ ..], false) | ([b'[', member @ ..], true) => Ok(Cut::After(member)),
            _ => Err(ErrorReply::fixed("ERR min or max not valid string range item")),
        }
    }

    fn position(&self, set: &Collection) -> Result<usize, ErrorReply> {
        match self {
            Cut::Start => Ok(0),
            Cut::Before(member) => set.main.rank(member).map(|(rank, _)| rank),
            Cut::After(member) => set.main.rank(member).map(|(rank, found)| rank + usize::from(found)),
            Cut::End => Ok(set.len()),
        }
    }
}

/// Parses a bound on scores. Returns a key that is greater than the side tree's keys before the bound, and
/// than no others.
fn score_cut(text: &[u8], is_upper: bool) -> Result<[u8; 8], ErrorReply> {
    let exclusive = text.strip_prefix(b"(");
    let (score, _) = parse_leniently(exclusive.unwrap_or(text))
        .ok_or(ErrorReply::fixed("ERR min or max is not a float"))?;
    let is_after = exclusive.is_some() != is_upper;
    // Even infinity has a successor, because the NaNs come after it.
    Ok(u64::from_be_bytes(score_bytes(score)).saturating_add(u64::from(is_after)).to_be_bytes())
}

/// The lower and the upper bound of a range.
pub(super) enum Bounds<'a> {
    Ranks(i64, i64),
    Scores([u8; 8], [u8; 8]),
    Members(Cut<'a>, Cut<'a>),
}

impl<'a> Bounds<'a> {
    pub(super) fn parse(by: By, lower: &'a [u8], upper: &'a [u8]) -> Result<Bounds<'a>, ErrorReply> {
        Ok(match by {
            By::Rank => Bounds::Ranks(integer(lower)?, integer(upper)?),
            By::Score => Bounds::Scores(score_cut(lower, false)?, score_cut(upper, true)?),
            By::Member => Bounds::Members(Cut::parse(lower, false)?, Cut::parse(upper, true)?),
        })
    }

    /// The members within the bounds.
    pub(super) fn span(&self, set: &Collection) -> Result<Span, ErrorReply> {
        let (start, end) = match self {
            Bounds::Ranks(start, stop) => return Ok(Span::of_ranks(positions(set.len(), *start, *stop))),
            Bounds::Scores(lower, upper) => (set.side.rank(lower)?.0, set.side.rank(upper)?.0),
            Bounds::Members(lower, upper) => (lower.position(set)?, upper.position(set)?),
        };
        let positions = start..end.max(start);
        // If scores differ, Redis leaves a range of members unspecified, but gives a whole set in the order
        // of its scores.
        let is_by_member = matches!(self, Bounds::Members(..)) && positions.len() < set.len();
        Ok(Span { positions, is_by_member })
    }
}
