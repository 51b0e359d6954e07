//! Transactions on linearizable keyspaces with several nodes.
//!
//! The first attempt [guesses](super::assumed) what the keys hold. Its changes go to the cluster as a compare-and-set, in a
//! round with those of this node's other clients. If a key holds something else, the cluster returns the
//! current values, which are those of the next attempt. The proposer holds back the writes of other nodes until then.

use super::assumed::{Assumed, CROSS_SLOT, too_many_keys};
use super::pages;
use super::requester::Requester;
use super::responses::{STOPPING, unexpected};
use crate::database::{HeldRound, Known, Place, Verdict, queue_for, send_round};
use crate::tasks;
use esker::Slice;
use esker_cluster::consensus::{Group, KEPT_TURN, MAX_KEYS};
use esker_cluster::request::Level;
use esker_cluster::store::KeyspaceId;
use esker_redis::ErrorReply;
use esker_redis::keyspace::{Attempt, Later, PAGE_LEASE, Transaction};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, timeout_at};

/// What a command keeps from one attempt to the next.
struct Course {
    requester: Requester,
    id: KeyspaceId,
    group: Option<Group>,
    may_write: bool,
    pops: bool,
    /// Whether it needs a round of its own.
    is_alone: bool,
    /// How many losses the request claims. The more it has, the longer the proposer waits for the next attempt.
    losses: u8,
    deadline: Instant,
}

struct CompareAndSet {
    course: Course,
    assumed: Assumed,
    began: Instant,
}

/// Whether the reply to a command may have the only copy of what it removes.
pub(super) fn may_pop(command: &str) -> bool {
    ["pop", "exec", "eval"].iter().any(|part| command.contains(part))
}

/// Prepares the first attempt. Unless the command may write, it asks the cluster for the values. `pops` is from [`may_pop`].
pub(super) async fn begin(
    requester: Requester,
    keys: Vec<Slice>,
    may_write: bool,
    pops: bool,
) -> Result<Box<dyn Attempt>, ErrorReply> {
    let (id, deadline) = (requester.id()?, Instant::now() + requester.keyspace.timeout);
    let group = match Group::of_all(keys.iter().map(|key| &key[..])) {
        None if !keys.is_empty() => return Err(CROSS_SLOT),
        _ if keys.len() > MAX_KEYS => return Err(too_many_keys(keys.len())),
        group => group,
    };
    let course = Course { requester, id, group, may_write, pops, is_alone: false, losses: 0, deadline };
    let attempt = course.attempt(None, None).await?;
    if may_write || keys.is_empty() {
        return Ok(attempt);
    }
    keys.iter().for_each(|key| _ = attempt.assumed.keys().entry(key));
    attempt.commit().await?.ok_or(ErrorReply::CONTENDED)
}

impl Course {
    /// Waits for the round of the next attempt. A command that only reads, or knows no key yet, gets a private one.
    async fn attempt(
        self,
        answer: Option<Known>,
        place: Option<Place>,
    ) -> Result<Box<CompareAndSet>, ErrorReply> {
        let place = place.unwrap_or_else(|| match self.group.clone().filter(|_| self.may_write) {
            Some(group) => queue_for(self.requester.keyspace.rounds.of(group)),
            None => queue_for(Arc::default()),
        });
        let mut round = timeout_at(self.deadline, place).await.map_err(|_| ErrorReply::CONTENDED)?;
        if self.is_alone && !round.is_empty() {
            // The round must be sent even if this client leaves.
            round = tokio::spawn(self.send(Box::pin(async { round }))).await.map_err(|_| STOPPING)?;
        }
        let assumed = Assumed::new(self.requester.clone(), round, self.group.clone(), answer);
        Ok(Box::new(CompareAndSet { course: self, assumed, began: Instant::now() }))
    }

    /// Sends the round once its lock is free.
    fn send(&self, place: Place) -> impl Future<Output = HeldRound> + use<> {
        let (keyspace, id) = (self.requester.keyspace.clone(), self.id);
        async move {
            let mut round = place.await;
            send_round(&mut round, &keyspace.node, |operation| {
                keyspace.request(id, operation, Level::Quorum)
            })
            .await;
            round
        }
    }
}

impl CompareAndSet {
    /// Adds the attempt to its round. Returns `None` if it is too large to share one.
    fn join(&mut self) -> Result<Option<tokio::sync::oneshot::Receiver<Verdict>>, ErrorReply> {
        let (course, mut keys) = (&self.course, self.assumed.keys());
        if Instant::now() >= course.deadline {
            return Err(ErrorReply::CONTENDED);
        } else if !keys.pages.written.is_empty() && self.began.elapsed() > PAGE_LEASE {
            return Err(ErrorReply::fixed(
                "ERR nothing was done: writing the collection took more than five minutes; use smaller steps",
            ));
        }
        // The lock of a private round would not protect a receipt.
        let receipt = course.group.as_ref().and_then(|_| keys.add_receipt(course.pops));
        let Some(mut round) = keys.round.take().filter(|round| round.has_room(&keys.entries)) else {
            return Ok(None);
        };
        round.receipt = receipt.or(round.receipt.take());
        let (is_first, verdict) =
            (round.is_empty(), round.join(std::mem::take(&mut keys.entries), course.losses));
        if is_first {
            let lock = OwnedMutexGuard::mutex(&round).clone();
            let sent = course.send(if course.is_alone { Box::pin(async { round }) } else { queue_for(lock) });
            tasks::spawn(async { drop(sent.await) });
        }
        Ok(Some(verdict))
    }
}

impl Attempt for CompareAndSet {
    fn transaction(&mut self) -> &mut dyn Transaction {
        &mut self.assumed
    }

    fn commit(mut self: Box<Self>) -> Later<Option<Box<dyn Attempt>>> {
        Box::pin(async move {
            let verdict = match self.join()? {
                Some(verdict) => verdict.await.map_err(|_| STOPPING)?,
                None => Verdict::Refused,
            };
            let CompareAndSet { mut course, assumed, .. } = *self;
            let pages = std::mem::take(&mut assumed.keys().pages);
            let group = assumed.keys().group.clone();
            let (answer, place) = match verdict {
                // The header may still be chosen, so the pages are left to the collector.
                Verdict::Failed(response) => return Err(unexpected(response)),
                Verdict::Held(acks) => {
                    acks.inspect(|acks| course.requester.acks.store(*acks, Ordering::Relaxed));
                    pages::remove_later(&course.requester, pages.replaced);
                    return Ok(None);
                }
                Verdict::Lost(answer, place) => {
                    (Some(answer), Some(place).filter(|_| course.group.is_some()))
                }
                Verdict::Refused => (None, None),
            };
            pages::remove_later(&course.requester, pages.written);
            course.is_alone |= answer.is_none();
            (course.group, course.losses) = (group, course.losses.saturating_add(1));
            Ok(Some(course.attempt(answer, place).await? as Box<dyn Attempt>))
        })
    }

    fn is_confirmed(&self) -> bool {
        self.assumed.keys().is_confirmed
    }

    fn allow_for(&mut self, long_run: Duration) {
        self.course.deadline += long_run;
        // Claim enough losses that the proposer waits for the next run, even if that takes twice as long.
        let losses = (2.0 * long_run.div_duration_f64(KEPT_TURN)).sqrt().ceil() as u8;
        self.course.losses = self.course.losses.max(losses);
    }
}
