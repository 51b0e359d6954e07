//! [`Proposer`]: lets the proposals of a group take turns, and passes the lead from one to the next.

use super::early::EarlyPromises;
use super::intent::Intent;
use super::lead::Lead;
use crate::consensus::Group;
use crate::coordinator::task::{Requester, TaskId};
use crate::id::Address;
use crate::store::KeyspaceId;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The most leads that are kept, and the most bytes in each.
pub(super) const KEPT_LEADS: usize = 1024;
pub(super) const KEPT_BYTES: usize = 32 << 10;

/// What the proposals of a node share.
#[derive(Debug, Default)]
pub(in crate::coordinator) struct Proposer {
    turns: BTreeMap<(KeyspaceId, Group), Turn>,
    /// Tasks that have got their turn, and do not know it yet.
    woken: Vec<TaskId>,
    leads: BTreeMap<(KeyspaceId, Group), Lead>,
    pub(in crate::coordinator) early: EarlyPromises,
}

/// The proposals of a group.
#[derive(Debug, Default)]
struct Turn {
    /// The first task runs.
    tasks: VecDeque<TaskId>,
    /// If this is set, the first task has answered, and only keeps the turn for the next request from the same node.
    kept_for: Option<Origin>,
}

/// The node that a client asked.
#[derive(Debug, PartialEq, Eq)]
enum Origin {
    Here,
    Peer(Address),
}

fn origin_of(intent: &Intent) -> Origin {
    match &intent.requester {
        Requester::Client(_) => Origin::Here,
        Requester::Peer { address, .. } => Origin::Peer(address.clone()),
    }
}

pub(super) fn group_of(intent: &Intent) -> (KeyspaceId, Group) {
    (intent.keyspace(), intent.group.clone())
}

impl Proposer {
    /// Queues a task. It is woken when its turn has come.
    pub(super) fn enter(&mut self, task: TaskId, intent: &Intent) {
        let turn = self.turns.entry(group_of(intent)).or_default();
        if turn.kept_for.take_if(|origin| intent.is_write() && *origin == origin_of(intent)).is_some() {
            turn.tasks.pop_front();
            turn.tasks.push_front(task);
        } else {
            turn.tasks.push_back(task);
        }
        self.woken.extend(turn.tasks.front().filter(|first| **first == task));
    }

    /// Lets the next write from the same node take the place of the running task.
    pub(super) fn keep_turn(&mut self, intent: &Intent) {
        if let Some(turn) = self.turns.get_mut(&group_of(intent)) {
            turn.kept_for = Some(origin_of(intent));
        }
    }

    /// Removes a task that has ended.
    pub(super) fn leave(&mut self, task: TaskId, intent: &Intent) {
        let group = group_of(intent);
        let Some(turn) = self.turns.get_mut(&group) else { return };
        let Some(at) = turn.tasks.iter().position(|other| *other == task) else { return };
        turn.tasks.remove(at);
        if turn.tasks.is_empty() {
            self.turns.remove(&group);
        } else if at == 0 {
            turn.kept_for = None;
            self.woken.extend(turn.tasks.front());
        }
    }

    pub(in crate::coordinator) fn next_woken(&mut self) -> Option<TaskId> {
        self.woken.pop()
    }

    /// Keeps a lead, so that the next proposal for the same keys need not prepare.
    pub(super) fn keep_lead(&mut self, intent: &Intent, lead: Lead) {
        if self.leads.len() >= KEPT_LEADS {
            self.leads.clear();
        }
        if lead.bytes() <= KEPT_BYTES {
            self.leads.insert(group_of(intent), lead);
        }
    }

    pub(super) fn take_lead(&mut self, intent: &Intent, now: Duration) -> Option<Lead> {
        self.leads.remove(&group_of(intent)).filter(|lead| now < lead.keep_until)
    }

    pub(in crate::coordinator) fn forget_old(&mut self, now: Duration) {
        self.leads.retain(|_, lead| now < lead.keep_until);
        self.early.forget_old(now);
    }
}
