//! Requests for linearizable keyspaces: the proposer of [`crate::consensus`].
//!
//! A read first counts the votes of the replicas (`read`). Writes, and reads that find no majority, go to the
//! first replica of their group that is available and not slow. That replica runs one proposal per group at a
//! time (`../proposer`). Any replica could propose safely, but two concurrent proposers would interrupt each
//! other. A replica that forwards a write sends its promise along (`early`).
//!
//! A proposal (`proposal`) is a series of rounds (`round`). It derives each round from what it knows of the
//! keys, its *lead*.

mod early;
mod proposal;
mod read;
mod round;
#[cfg(test)]
mod tests;

use super::forward::ForwardTask;
use super::proposer::Intent;
use super::task::{Begun, TaskEnv};
use crate::id::NodeId;
use crate::request::{Rejection, Request};
use early::EarlyPromiseTask;
use proposal::ProposalTask;
use read::VoteReadTask;
use round::Round;

/// Begins a request.
pub(super) fn begin(request: Request, env: &mut TaskEnv<'_, '_>) -> Begun {
    let intent = Intent::of(request, env.now())?;
    let round = Round::new(&intent, env)?;
    if env.may_forward() && !intent.is_write() {
        Ok(Box::new(VoteReadTask::begin(intent, round, env)))
    } else {
        let candidates = proposers(&intent, env);
        propose(intent, candidates, env)
    }
}

/// The replicas that may propose for the group, best first.
fn proposers(intent: &Intent, env: &TaskEnv<'_, '_>) -> Vec<NodeId> {
    let me = env.me();
    let mut candidates = env.view.replicas(intent.keyspace(), intent.group.key()).into_all();
    candidates.retain(|&node| {
        if node == me {
            env.may_create_versions
        } else {
            env.may_forward() && env.view.is_readable(node) && env.view.is_writable(node)
        }
    });
    // The sort is stable, so all nodes that avoid the same replica choose the same proposer.
    candidates
        .sort_by_key(|node| (env.shared.slow_nodes.contains(*node), env.view.slow_disks.contains(node)));
    candidates
}

/// Begins a proposal at the first of `candidates`.
fn propose(intent: Intent, candidates: Vec<NodeId>, env: &mut TaskEnv<'_, '_>) -> Begun {
    if *candidates.first().ok_or_else(cannot_propose)? == env.me() {
        return Ok(Box::new(ProposalTask::begin(intent, env)));
    }
    match EarlyPromiseTask::begin(&intent, &candidates, env) {
        Some(task) => Ok(Box::new(task)),
        None => ForwardTask::begin(intent.request, candidates, intent.deadline, env),
    }
}

fn cannot_propose() -> Rejection {
    let why =
        "this node cannot take the request: its store is being rebuilt, takes no writes, or is not a replica";
    Rejection::NotReady(why.to_owned())
}
