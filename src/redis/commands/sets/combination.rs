//! [`Combination`]: the union, intersection or difference of sets and sorted sets. A member of a plain set
//! has the score 1.

use super::allowance::Allowance;
use crate::collection::{Collection, score_of};
use crate::error_reply::ErrorReply;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A union holds at most this many members of each input in memory.
const ROUND: usize = 256;

/// How inputs are combined.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Union,
    Intersection,
    Difference,
}

/// A set or sorted set, and the factor for its scores.
pub(crate) struct Input {
    pub(crate) collection: Arc<Collection>,
    pub(crate) weight: f64,
}

impl Input {
    /// The weighted score of the member that has this value in the main tree.
    fn score(&self, value: &[u8]) -> f64 {
        self.weight * if value.is_empty() { 1.0 } else { score_of(value) }
    }

    /// Visits the members from the position `start` on.
    fn visit(&self, start: usize, visit: Visit<'_>) -> Result<(), ErrorReply> {
        let tree = &self.collection.main;
        tree.visit(start..tree.len(), false, &mut |member, value| visit(member, or_zero(self.score(value))))
    }
}

/// Gets a member and its score, and returns whether to go on.
type Visit<'v> = &'v mut dyn FnMut(&[u8], f64) -> Result<bool, ErrorReply>;

/// As in Redis, infinity times 0 and the sum of both infinities are 0.
fn or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// An operation with its inputs.
pub(crate) struct Combination {
    pub(crate) operation: Operation,
    pub(crate) inputs: Vec<Input>,
    /// Merges the scores that a member has in two inputs.
    pub(crate) aggregate: fn(f64, f64) -> f64,
}

impl Combination {
    /// Combines inputs with the weight 1 by adding their scores.
    pub(crate) fn new(operation: Operation, collections: Vec<Arc<Collection>>) -> Combination {
        let inputs = collections.into_iter().map(|collection| Input { collection, weight: 1.0 }).collect();
        Combination { operation, inputs, aggregate: |a, b| a + b }
    }

    /// Visits the result in the order of its members. The memory needed does not grow with the inputs' sizes.
    pub(crate) fn visit(mut self, allowance: Allowance, visit: Visit<'_>) -> Result<(), ErrorReply> {
        // An intersection walks its smallest input. Redis also adds scores in this order, on which their
        // rounding depends.
        if self.operation != Operation::Difference {
            self.inputs.sort_by_key(|input| input.collection.len());
        }
        if self.operation == Operation::Union {
            return self.visit_union(allowance, visit);
        }
        let Some((first, others)) = self.inputs.split_first() else { return Ok(()) };
        first.visit(0, &mut |member, mut score| {
            for other in others {
                match (other.collection.main.get(member)?, self.operation) {
                    (None, Operation::Difference) => {}
                    (None, _) | (Some(_), Operation::Difference) => return Ok(true),
                    (Some(value), _) => score = or_zero((self.aggregate)(score, other.score(&value))),
                }
            }
            visit(member, score)
        })
    }

    /// Merges the inputs in rounds. A round ends with the first member at which one of them has given
    /// [`ROUND`] members.
    fn visit_union(&self, allowance: Allowance, visit: Visit<'_>) -> Result<(), ErrorReply> {
        let mut rests: Vec<_> = self.inputs.iter().map(|input| (input, 0)).collect();
        while !rests.is_empty() {
            let mut last: Option<Vec<u8>> = None;
            for (input, done) in &rests {
                let own = input.collection.main.at(done + ROUND - 1)?.map(|(member, _)| member);
                last = last.into_iter().chain(own).min();
            }
            let (mut scores, mut allowance) = (BTreeMap::<Vec<u8>, f64>::new(), allowance);
            for (input, done) in &mut rests {
                input.visit(*done, &mut |member, score| {
                    if last.as_deref().is_some_and(|last| member > last) {
                        return Ok(false);
                    } else if let Some(total) = scores.get_mut(member) {
                        *total = or_zero((self.aggregate)(*total, score));
                    } else {
                        allowance.take(member.len())?;
                        scores.insert(member.to_vec(), score);
                    }
                    *done += 1;
                    Ok(true)
                })?;
            }
            for (member, score) in scores {
                if !visit(&member, score)? {
                    return Ok(());
                }
            }
            rests.retain(|(input, done)| *done < input.collection.len());
        }
        Ok(())
    }

    /// Counts the members of the result, up to `limit` unless that is 0.
    pub(crate) fn count(self, allowance: Allowance, limit: usize) -> Result<usize, ErrorReply> {
        let mut count = 0;
        self.visit(allowance, &mut |_, _| {
            count += 1;
            Ok(count != limit)
        })?;
        Ok(count)
    }
}
