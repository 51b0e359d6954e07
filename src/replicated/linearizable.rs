//! Transactions on linearizable keyspaces with several nodes.
//!
//! The first attempt guesses what the keys hold. Its changes go to the cluster as a compare-and-set, in a
//! round with those of this node's other clients. If a key holds something else, the cluster returns the
//! current values, which are those of the next attempt. The proposer holds back the writes of other nodes
//! until then.

use crate::assumed::{Assumed, CROSS_SLOT, too_many_keys};
use crate::claims;
use crate::connection::Connection;
use crate::env::timeout_at;
use crate::pages;
use crate::responses::{STOPPING, unexpected};
use crate::rounds::{HeldRound, Known, QueuedLock, Verdict, queue_for, send_round};
use esker::Slice;
use esker_cluster::consensus::{Group, KEPT_TURN, MAX_KEYS};
use esker_cluster::store::KeyspaceId;
use esker_redis::keyspace::{Attempt, Later, Transaction};
use esker_redis::{ErrorReply, Role, Table};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{OwnedMutexGuard, oneshot};

/// A command's deadline moves by the time of its long runs, until it has lost this many. Other nodes wait for
/// a kept turn only until they try another proposer. So beside a steady writer, a run of several seconds
/// would lose for ever.
const LONG_LOSSES: u8 = 3;

/// What a command keeps from one attempt to the next.
struct Course<C> {
    connection: C,
    id: KeyspaceId,
    group: Option<Group>,
    may_write: bool,
    pops: bool,
    /// Whether it needs a round of its own.
    is_alone: bool,
    /// How many losses the request claims. The more it has, the longer the proposer waits for the next
    /// attempt.
    losses: u8,
    /// How many long runs it has lost.
    long_losses: u8,
    deadline: Instant,
}

struct CompareAndSet<C> {
    course: Course<C>,
    assumed: Assumed<C>,
    /// How far this attempt has moved the deadline.
    allowed: Duration,
}

/// Whether the reply to a command may have the only copy of what it removes.
pub fn may_pop(table: &Table, command: &str) -> bool {
    table.find(command.as_bytes()).is_some_and(|(_, command)| command.has_role(Role::MayPop))
}

/// Prepares the first attempt. Unless the command may write, it asks the cluster for the values. `pops` is
/// from [`may_pop`].
pub async fn begin<C: Connection>(
    connection: C,
    keys: Vec<Slice>,
    may_write: bool,
    pops: bool,
) -> Result<Box<dyn Attempt>, ErrorReply> {
    let (id, deadline) = (connection.keyspace_id()?, C::now() + connection.timeout());
    let group = match Group::of_all(keys.iter().map(|key| &key[..])) {
        None if !keys.is_empty() => return Err(CROSS_SLOT),
        _ if keys.len() > MAX_KEYS => return Err(too_many_keys(keys.len())),
        group => group,
    };
    let course = Course {
        connection,
        id,
        group,
        may_write,
        pops,
        is_alone: false,
        losses: 0,
        long_losses: 0,
        deadline,
    };
    let attempt = course.attempt(None, None).await?;
    if may_write || keys.is_empty() {
        return Ok(attempt);
    }
    keys.iter().for_each(|key| _ = attempt.assumed.keys().entry(key));
    attempt.commit().await?.ok_or(ErrorReply::CONTENDED)
}

impl<C: Connection> Course<C> {
    /// Waits for the round of the next attempt. A command that only reads, or knows no key yet, gets a
    /// private one.
    async fn attempt(
        self,
        answer: Option<Known>,
        place: Option<QueuedLock>,
    ) -> Result<Box<CompareAndSet<C>>, ErrorReply> {
        let place = place.unwrap_or_else(|| match &self.group {
            Some(group) if self.may_write => queue_for(self.connection.rounds().of(group.clone())),
            _ => queue_for(Arc::default()),
        });
        let mut round = timeout_at::<C, _>(self.deadline, place).await.ok_or(ErrorReply::CONTENDED)?;
        if self.is_alone && !round.is_empty() {
            // The round must be sent even if this client leaves.
            let sent = self.send(Box::pin(async { round }));
            let (give_back, given_back) = oneshot::channel();
            C::spawn(async { drop(give_back.send(sent.await)) });
            round = given_back.await.map_err(|_| STOPPING)?;
        }
        let assumed = Assumed::new(self.connection.clone(), round, self.group.clone(), answer);
        Ok(Box::new(CompareAndSet { course: self, assumed, allowed: Duration::ZERO }))
    }

    /// Counts a lost attempt that has moved the deadline by `allowed`. Fails if there is no time for another.
    fn count_loss(&mut self, allowed: Duration) -> Result<(), ErrorReply> {
        self.losses = self.losses.saturating_add(1);
        if !allowed.is_zero() {
            self.long_losses = self.long_losses.saturating_add(1);
        }
        if self.long_losses >= LONG_LOSSES {
            self.deadline -= allowed;
            if C::now() >= self.deadline {
                return Err(ErrorReply::CONTENDED);
            }
        }
        Ok(())
    }

    /// Sends the round once its lock is free.
    fn send(&self, place: QueuedLock) -> impl Future<Output = HeldRound> + use<C> {
        let (connection, id) = (self.connection.clone(), self.id);
        async move {
            let mut round = place.await;
            send_round(&mut round, &connection, connection.receipts(), id).await;
            round
        }
    }
}

impl<C: Connection> CompareAndSet<C> {
    /// Adds the attempt to its round. Returns `None` if it is too large to share one.
    fn join(&mut self) -> Result<Option<oneshot::Receiver<Verdict>>, ErrorReply> {
        let (course, mut keys) = (&self.course, self.assumed.keys());
        if C::now() >= course.deadline {
            return Err(ErrorReply::CONTENDED);
        }
        // The lock of a private round would not protect a receipt.
        let receipt = if course.group.is_some() { keys.add_receipt(course.pops) } else { None };
        let Some(mut round) = keys.round.take().filter(|round| round.has_room(&keys.entries)) else {
            return Ok(None);
        };
        round.receipt = receipt.or(round.receipt.take());
        round.is_private = course.group.is_none();
        let (is_first, verdict) =
            (round.is_empty(), round.join(std::mem::take(&mut keys.entries), course.losses));
        if is_first {
            let lock = OwnedMutexGuard::mutex(&round).clone();
            let sent = course.send(if course.is_alone { Box::pin(async { round }) } else { queue_for(lock) });
            C::spawn(async { drop(sent.await) });
        }
        Ok(Some(verdict))
    }
}

impl<C: Connection> Attempt for CompareAndSet<C> {
    fn transaction(&mut self) -> &mut dyn Transaction {
        &mut self.assumed
    }

    fn commit(mut self: Box<Self>) -> Later<Option<Box<dyn Attempt>>> {
        Box::pin(async move {
            let began = C::now();
            if claims::secure(&self.course.connection, &self.assumed).await? {
                self.allow_for(C::now() - began);
            }
            let verdict = match self.join()? {
                Some(verdict) => verdict.await.map_err(|_| STOPPING)?,
                None => Verdict::Refused,
            };
            let CompareAndSet { mut course, assumed, allowed, .. } = *self;
            let pages = std::mem::take(&mut assumed.keys().pages);
            let group = assumed.keys().group.clone();
            let (answer, place) = match verdict {
                // The header may still be chosen, so the pages are left to the collector.
                Verdict::Failed(response) => return Err(unexpected(response)),
                Verdict::Held(acks) => {
                    if let Some(acks) = acks {
                        course.connection.record_acks(acks);
                    }
                    pages::remove_later(&course.connection, pages.replaced);
                    return Ok(None);
                }
                Verdict::Lost(answer, place) => (Some(answer), course.group.is_some().then_some(place)),
                Verdict::Refused => (None, None),
            };
            pages::remove_later(&course.connection, pages.written);
            course.is_alone |= answer.is_none();
            course.group = group;
            course.count_loss(allowed)?;
            Ok(Some(course.attempt(answer, place).await? as Box<dyn Attempt>))
        })
    }

    fn is_confirmed(&self) -> bool {
        self.assumed.keys().is_confirmed
    }

    /// The proposer keeps the turn only after a write that has lost. So the attempt writes the header as it
    /// is.
    fn missed_page(&mut self) {
        if self.course.may_write {
            self.assumed.keys().rewrite_a_header();
        }
    }

    fn allow_for(&mut self, long_run: Duration) {
        self.course.deadline += long_run;
        self.allowed += long_run;
        // Claim enough losses that the proposer waits for the next run, even if that takes twice as long.
        let losses = (2.0 * self.allowed.div_duration_f64(KEPT_TURN)).sqrt().ceil() as u8;
        self.course.losses = self.course.losses.max(losses);
    }
}
