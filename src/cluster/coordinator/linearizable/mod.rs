//! Requests for linearizable keyspaces: the proposer of [`crate::consensus`].
//!
//! A read first counts the votes of the replicas (`read`). Writes, and reads that find no majority, go to the first available
//! replica of their group. That replica runs one proposal per group at a time (`proposer`). Any replica could propose safely, but
//! two concurrent proposers would interrupt each other. A replica that forwards a write sends its promise along (`early`).
//!
//! A proposal (`proposal`) is a series of rounds (`round`). It derives each round from what it knows of the keys (`lead`).

mod early;
mod intent;
mod lead;
mod proposal;
mod proposer;
mod read;
mod round;
#[cfg(test)]
mod tests;

pub(super) use early::{EarlyPromiseTask, EarlyPromises};
pub(super) use intent::pair_len;
pub(super) use proposal::ProposalTask;
pub(super) use proposer::Proposer;
pub(super) use read::VoteReadTask;

use super::Task;
use super::forward::ForwardTask;
use super::task::{Requester, TaskEnv};
use crate::id::NodeId;
use crate::request::{Rejection, Request, Response};
use intent::Intent;
use round::Round;

/// Begins a request. Returns `None` if it was answered at once.
pub(super) fn begin(requester: Requester, request: Request, env: &mut TaskEnv<'_, '_>) -> Option<Task> {
    let begun = Intent::of(requester.clone(), request, env)
        .and_then(|intent| Ok((Round::new(&intent, env)?, intent)));
    match begun {
        Ok((round, intent)) if requester.is_client() && !intent.is_write() => {
            Some(Task::VoteRead(VoteReadTask::begin(intent, round, env)))
        }
        Ok((_, intent)) => propose(intent, env),
        Err(rejection) => {
            env.respond(&requester, Response::Rejected(rejection));
            None
        }
    }
}

/// Begins a proposal, here or at the replica that proposes for the group.
fn propose(intent: Intent, env: &mut TaskEnv<'_, '_>) -> Option<Task> {
    let me = env.me();
    let mut candidates = env.view.replicas(intent.keyspace(), intent.group.key()).into_all();
    candidates.retain(|&node| match node == me {
        true => env.may_create_versions,
        false => intent.requester.is_client() && env.view.is_readable(node) && env.view.is_writable(node),
    });
    match candidates.first() {
        Some(&first) if first == me => Some(Task::Proposal(ProposalTask::begin(intent, env))),
        Some(_) => match EarlyPromiseTask::begin(&intent, &candidates, env) {
            Some(task) => Some(Task::EarlyPromise(task)),
            None => forward(intent, candidates, env),
        },
        None => {
            env.respond(&intent.requester, Response::Rejected(cannot_propose()));
            None
        }
    }
}

fn forward(intent: Intent, candidates: Vec<NodeId>, env: &mut TaskEnv<'_, '_>) -> Option<Task> {
    let Intent { requester, request, deadline, .. } = intent;
    ForwardTask::in_order(requester, request, candidates, deadline, env).map(Task::Forward)
}

fn cannot_propose() -> Rejection {
    let why =
        "this node cannot take the request: its store is being rebuilt, takes no writes, or is not a replica";
    Rejection::NotReady(why.to_owned())
}
