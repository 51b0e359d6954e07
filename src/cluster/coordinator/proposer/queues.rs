//! [`Proposer`]: runs the proposals of each group one at a time, and passes the lead (a prepared ballot) from
//! one to the next.

use super::early_promises::EarlyPromises;
use super::intent::Intent;
use super::lead::{KEPT_BYTES, KEPT_LEADS, Lead};
use crate::consensus::Group;
use crate::coordinator::task_id::TaskId;
use crate::id::Address;
use crate::store::KeyspaceId;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The state that all proposals of a node share.
#[derive(Debug, Default)]
pub(in crate::coordinator) struct Proposer {
    turns: BTreeMap<(KeyspaceId, Group), Turn>,
    /// Tasks that have reached the front of their group's queue, and have not been told yet.
    woken: Vec<TaskId>,
    leads: BTreeMap<(KeyspaceId, Group), Lead>,
    pub(in crate::coordinator) early: EarlyPromises,
}

/// The queue of proposals for one group.
#[derive(Debug, Default)]
struct Turn {
    /// The queued tasks. Only the first one runs.
    tasks: VecDeque<TaskId>,
    /// Set if the first task has already answered, and only reserves the front of the queue for the next
    /// write from this origin.
    kept_for: Option<Origin>,
}

/// The node that received the request from the client: the address of another one, or `None` for this node.
pub(in crate::coordinator) type Origin = Option<Address>;

impl Proposer {
    /// Adds `task` to the queue of its group. The task is woken when it reaches the front.
    pub(in crate::coordinator) fn enter(&mut self, task: TaskId, intent: &Intent, origin: Origin) {
        let turn = self.turns.entry(intent.group_id()).or_default();
        if turn.kept_for.take_if(|kept| intent.is_write() && *kept == origin).is_some() {
            turn.tasks.pop_front();
            turn.tasks.push_front(task);
        } else {
            turn.tasks.push_back(task);
        }
        self.woken.extend(turn.tasks.front().filter(|first| **first == task));
    }

    /// Reserves the front of the group's queue for the next write from `origin`.
    pub(in crate::coordinator) fn keep_turn(&mut self, intent: &Intent, origin: Origin) {
        if let Some(turn) = self.turns.get_mut(&intent.group_id()) {
            turn.kept_for = Some(origin);
        }
    }

    /// Removes a task that has ended.
    pub(in crate::coordinator) fn leave(&mut self, task: TaskId, intent: &Intent) {
        let group = intent.group_id();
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

    /// Caches `lead`, so that the next proposal for the same keys can skip the prepare phase.
    pub(in crate::coordinator) fn keep_lead(&mut self, intent: &Intent, lead: Lead) {
        if self.leads.len() >= KEPT_LEADS {
            self.leads.clear();
        }
        if lead.bytes() <= KEPT_BYTES {
            self.leads.insert(intent.group_id(), lead);
        }
    }

    pub(in crate::coordinator) fn take_lead(&mut self, intent: &Intent, now: Duration) -> Option<Lead> {
        self.leads.remove(&intent.group_id()).filter(|lead| now < lead.keep_until)
    }

    pub(in crate::coordinator) fn forget_old(&mut self, now: Duration) {
        self.leads.retain(|_, lead| now < lead.keep_until);
        self.early.forget_old(now);
    }
}
