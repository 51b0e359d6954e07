//! Shrinks a failing case: removes operations as long as it still fails.

use crate::op::{Case, Op};
use crate::run::run;
use crate::tally::Tally;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

/// Runs a case. A panic of the engine counts as a failure.
///
/// # Errors
/// What went wrong, and in which operation, if that is known.
pub fn attempt(case: &Case) -> Result<Tally, (Option<usize>, String)> {
    match catch_unwind(AssertUnwindSafe(|| run(case))) {
        Ok(Ok(tally)) => Ok(tally),
        Ok(Err(finding)) => Err((Some(finding.at), finding.to_string())),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|s| (*s).to_owned()));
            Err((None, format!("panic: {}", text.unwrap_or_default())))
        }
    }
}

/// The smallest failing case that is found within `limit`, and its error.
pub fn shrink(case: &Case, limit: Duration) -> (Case, String) {
    let began = Instant::now();
    let mut best = case.clone();
    let mut why = match attempt(&best) {
        Ok(_) => return (best, "it does not fail again".to_owned()),
        Err((at, why)) => {
            if let Some(at) = at {
                best.ops.truncate(at + 1);
            }
            why
        }
    };
    if attempt(&best).is_ok() {
        best = case.clone();
    }
    let wanted = kind(&why);
    let fails = |case: &Case| attempt(case).err().map(|(_, why)| why).filter(|why| kind(why) == wanted);
    let mut chunk = best.ops.len().div_ceil(2);
    while chunk > 0 && began.elapsed() < limit {
        let mut at = 0;
        let mut removed = false;
        while at < best.ops.len() && began.elapsed() < limit {
            let mut smaller = best.clone();
            smaller.ops.drain(at..(at + chunk).min(best.ops.len()));
            match fails(&smaller) {
                Some(reason) => {
                    (best, why, removed) = (smaller, reason, true);
                }
                None => at += chunk,
            }
        }
        if !removed || chunk > 1 {
            chunk /= 2;
        }
    }
    for at in 0..best.ops.len() {
        while began.elapsed() < limit {
            let mut cases = simpler(&best.ops[at]).into_iter().map(|op| {
                let mut case = best.clone();
                case.ops[at] = op;
                case
            });
            let Some(found) = cases.find_map(|case| fails(&case).map(|why| (case, why))) else {
                break;
            };
            (best, why) = found;
        }
    }
    (best, why)
}

/// The first words of a finding, without its numbers and keys. Shrinking keeps them, or it would drift to
/// another fault.
fn kind(why: &str) -> String {
    why.chars().take_while(|&c| c != '"').filter(|c| c.is_alphabetic()).take(24).collect()
}

/// Operations that do a part of what `op` does.
fn simpler(op: &Op) -> Vec<Op> {
    match op {
        Op::Failing(_, op) => vec![Op::clone(op)],
        Op::Write(writes, how) => {
            (0..writes.len()).map(|at| Op::Write([&writes[..at], &writes[at + 1..]].concat(), *how)).collect()
        }
        Op::Reopen(how, store, Some(_)) => vec![Op::Reopen(*how, *store, None)],
        _ => Vec::new(),
    }
}
