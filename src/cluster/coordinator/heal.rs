//! [`HealTask`]: replaces a record that a replica cannot read.
//!
//! The damaged replica may have been part of the quorum that acknowledged a write. To find every acknowledged
//! write, the task must read N − Q + 1 of the N replicas, where Q is a quorum. LOCAL levels count only one
//! data centre. So the same rule applies within the damaged replica's data centre, if that has other
//! replicas. The task also reads all other reachable replicas. The joined result replaces the record.
//!
//! Once an operator has accepted the loss, fewer replicas may do. But each of the others must have answered
//! that it cannot read the record either.

use super::Reply;
use super::task::{Progress, Task, TaskEnv};
use crate::causality::{ConflictMode, LONGEST_REQUEST, SiblingSet};
use crate::id::NodeId;
use crate::message::{Message, Refusal};
use crate::replica::DamagedRecord;
use crate::store::StoreFailure;
use std::time::Duration;

/// How long the task waits for replicas that it can do without, and for the write that follows the reads.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);

/// The healing of one record.
#[derive(Debug)]
pub(super) struct HealTask {
    damaged: DamagedRecord,
    mode: ConflictMode,
    /// The other replicas of the key. There is one list for each current ring that assigns the key to the
    /// damaged replica.
    others: Vec<Vec<NodeId>>,
    /// Replicas whose answer is outstanding.
    waiting: Vec<NodeId>,
    /// Replicas that answered.
    confirmed: Vec<NodeId>,
    /// Replicas that cannot read the record either.
    unreadable: Vec<NodeId>,
    merged: SiblingSet,
    /// Whether the joined result was sent to the damaged replica.
    sent: bool,
    deadline: Duration,
    /// Until when it waits for replicas that it needs. A long value on a slow link may take as long as a
    /// request.
    last_deadline: Duration,
}

impl HealTask {
    /// Reads the other replicas. Returns `None` if too few of them can be read.
    pub(super) fn begin(damaged: &DamagedRecord, env: &mut TaskEnv<'_, '_>) -> Option<HealTask> {
        let DamagedRecord { keyspace, key, node, .. } = damaged.clone();
        let replicas = env.view.replicas(keyspace, &key);
        if !env.view.is_writable(node) {
            return None;
        }
        let is_other = |other: &NodeId| *other != node;
        let without = |list: &Vec<NodeId>| list.iter().copied().filter(is_other).collect();
        let others: Vec<Vec<NodeId>> =
            replicas.by_ring().filter(|list| list.contains(&node)).map(without).collect();
        let is_source = |other: &NodeId| is_other(other) && env.view.is_readable(*other);
        let readable: Vec<NodeId> = replicas.into_all().into_iter().filter(is_source).collect();
        if others.is_empty() || !suffice(&readable, &others, node, env) {
            return None;
        }
        for &other in &readable {
            env.read(other, keyspace, &key, true);
        }
        Some(HealTask {
            damaged: damaged.clone(),
            mode: env.view.conflict_mode(keyspace),
            others,
            waiting: readable,
            confirmed: Vec::new(),
            unreadable: Vec::new(),
            merged: SiblingSet::new(),
            sent: false,
            deadline: env.now() + STEP_TIMEOUT,
            last_deadline: env.now() + LONGEST_REQUEST,
        })
    }

    /// Sends the joined result to the damaged replica, if enough others answered.
    fn send(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        let DamagedRecord { keyspace, key, node, is_loss_accepted } = self.damaged.clone();
        let has_answered = |other| self.confirmed.contains(other) || self.unreadable.contains(other);
        let is_all_that_is_left = is_loss_accepted && self.others.iter().flatten().all(has_answered);
        if !is_all_that_is_left && !suffice(&self.confirmed, &self.others, node, env) {
            self.deadline = env.now() + STEP_TIMEOUT;
            let may_get_more = !self.waiting.is_empty() && env.now() < self.last_deadline;
            return if may_get_more { Progress::Waiting } else { Progress::Done };
        }
        (self.sent, self.deadline) = (true, env.now() + STEP_TIMEOUT);
        let set = self.merged.clone();
        let sent = env.ask(node, |question| Message::known(question, keyspace, key, set, true));
        if sent { Progress::Waiting } else { Progress::Done }
    }
}

impl Task for HealTask {
    fn next_timer(&self) -> Duration {
        self.deadline
    }

    fn on_reply(&mut self, node: NodeId, reply: Reply, env: &mut TaskEnv<'_, '_>) -> Progress {
        match reply {
            Reply::Read(Ok(set)) => {
                self.merged.join(&set, self.mode);
                self.confirmed.push(node);
            }
            Reply::Write(result) => {
                env.shared.counters.healed += u64::from(result.is_ok());
                return Progress::Done;
            }
            _ if self.sent => return Progress::Done,
            Reply::Read(Err(Refusal::Store(StoreFailure::Unreadable(_)))) => self.unreadable.push(node),
            _ => {}
        }
        self.waiting.retain(|id| *id != node);
        if self.sent || !self.waiting.is_empty() {
            return Progress::Waiting;
        }
        self.send(env)
    }

    /// At the deadline the task continues without slow replicas, if it can. If the damaged replica itself
    /// does not answer, the task ends; the next read that meets the damage starts another one.
    fn on_timer(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        if self.sent { Progress::Done } else { self.send(env) }
    }
}

/// Whether the replicas `read` have every acknowledged write of the replica `damaged`, in each list of its
/// `others`.
fn suffice(read: &[NodeId], others: &[Vec<NodeId>], damaged: NodeId, env: &TaskEnv<'_, '_>) -> bool {
    let is_read = |other: &NodeId| read.contains(other);
    others.iter().all(|list| env.view.have_acknowledged_writes(list, damaged, is_read, is_read))
}
