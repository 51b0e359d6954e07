//! Keeps the two trees of a sorted set in step. The main tree maps each member to its score. The keys of the
//! side tree are a score followed by the member, so a position in it is a rank.

use crate::collection::{Collection, score_bytes, score_of};
use crate::error_reply::ErrorReply;
use std::ops::Range;

/// The length of an encoded score.
const SCORE_BYTES: usize = 8;

/// The key of a member in the side tree.
pub(super) fn side_key(score: &[u8], member: &[u8]) -> Vec<u8> {
    [score, member].concat()
}

/// The member in a key of the side tree.
pub(crate) fn member_of(side_key: &[u8]) -> &[u8] {
    side_key.get(SCORE_BYTES..).unwrap_or_default()
}

/// Gives a member its score, and returns the one that it had.
pub(super) fn put(set: &mut Collection, member: &[u8], score: f64) -> Result<Option<f64>, ErrorReply> {
    let score = score_bytes(score);
    let old = set.main.put(member, &score)?;
    if old.as_deref() != Some(&score) {
        let mut key = side_key(old.as_deref().unwrap_or(&score), member);
        if old.is_some() {
            set.side.remove(&key)?;
            key.iter_mut().zip(score).for_each(|(byte, new)| *byte = new);
        }
        set.side.put(&key, b"")?;
    }
    Ok(old.as_deref().map(score_of))
}

/// Removes a member, and returns whether it was there.
pub(super) fn remove(set: &mut Collection, member: &[u8]) -> Result<bool, ErrorReply> {
    let Some(score) = set.main.remove(member)? else { return Ok(false) };
    set.side.remove(&side_key(&score, member)).map(|_| true)
}

/// Members that follow each other in one of the trees.
pub(super) struct Span {
    pub(super) positions: Range<usize>,
    /// The positions are those of the main tree, not ranks.
    pub(super) is_by_member: bool,
}

impl Span {
    pub(super) fn of_ranks(positions: Range<usize>) -> Span {
        Span { positions, is_by_member: false }
    }

    pub(super) fn len(&self) -> usize {
        self.positions.len()
    }

    /// Calls `visit` with each member and its score.
    pub(super) fn visit(
        &self,
        set: &Collection,
        reverse: bool,
        mut visit: impl FnMut(&[u8], f64) -> Result<(), ErrorReply>,
    ) -> Result<(), ErrorReply> {
        let tree = if self.is_by_member { &set.main } else { &set.side };
        tree.visit(self.positions.clone(), reverse, &mut |key, value| {
            let (member, score) = if self.is_by_member { (key, value) } else { (member_of(key), key) };
            visit(member, score_of(score)).map(|()| true)
        })
    }

    /// Removes the members. One tree is walked while the other changes, so none is collected.
    pub(super) fn remove(self, set: &mut Collection) -> Result<(), ErrorReply> {
        let (walked, other) =
            if self.is_by_member { (&mut set.main, &mut set.side) } else { (&mut set.side, &mut set.main) };
        if self.len() == other.len() {
            other.remove_range(self.positions.clone())?;
        } else {
            walked.visit(self.positions.clone(), false, &mut |key, value| {
                if self.is_by_member {
                    other.remove(&side_key(value, key)).map(|_| true)
                } else {
                    other.remove(member_of(key)).map(|_| true)
                }
            })?;
        }
        walked.remove_range(self.positions)
    }
}
