//! The [receipts](crate::receipt) of a collection without a hash tag. Only one key can change at a time, so
//! its value carries them.
//!
//! A round that pops adds its receipt to the header. Every write keeps the receipts of other processes. If
//! the answer is lost, the server reads the key, and finds its receipt there or not. Two rules cover the end
//! of a collection:
//!
//! - Before a write drops another process's receipt, it *files* that receipt in a hidden key.
//! - A round that pops the last element cannot leave a receipt in a deleted key. So it first *dooms* the
//!   header: it adds its receipt, and keeps the elements. Then it deletes the key, and replies. Readers see
//!   the elements until then. Any writer that meets a doomed header deletes it first, so nobody waits for a
//!   node that has died.
//!
//! ```text
//!   [a b] ──pop──► [b] A:7 ──pop──► [b] A:7 B:3 doomed ──file A:7──► ──delete──► nothing
//! ```
//!
//! A blind write, such as `SET`, drops receipts without filing them. A round that is in doubt then stays
//! unknown.

use crate::env::Env;
use crate::receipt::{LIFETIME_MS, PAUSE};
use esker::Slice;
use esker_cluster::consensus::Group;
use esker_cluster::request::{AtomicKey, Condition, Operation, Rejection, Response, Version};
use esker_cluster::ring::Token;
use esker_cluster::store::{Change, KeyspaceId};
use esker_redis::value::{Receipt, Receipted, is_collection};
use std::time::Instant;

/// A header carries this many receipts. Older ones are filed.
const MAX_RECEIPTS: usize = 16;

/// A key without a hash tag, which holds a collection and is about to change.
pub(crate) struct Carrier<'a, E> {
    env: &'a E,
    /// That of this process's receipts, if the round has the key's lock. Its earlier rounds have then learnt
    /// their outcome.
    writer: Option<u64>,
    keyspace: KeyspaceId,
    key: &'a Slice,
    /// When the current step gives up.
    deadline: Instant,
}

/// The response that makes the commands of a round run again.
pub(crate) fn lost() -> Response {
    Response::Scanned { pairs: Vec::new(), next: None }
}

/// The response for a round that was found done. A majority has it, but its size is not known.
pub(crate) fn found_done() -> Response {
    Response::Written { context: Default::default(), acks: 1, fallbacks: 0 }
}

/// The response for a round that was not sent, because an earlier step has ended with `failure`.
fn unsent(failure: Response) -> Response {
    match failure {
        Response::Unknown { acks, .. } => {
            Response::Rejected(Rejection::Timeout { have: acks, need: acks + 1 })
        }
        other => other,
    }
}

/// The value in the response to a request on one key that has changed nothing.
fn value_in(response: &Response) -> Option<Version> {
    let Response::Scanned { pairs, .. } = response else { return None };
    pairs.first()?.1.last().cloned()
}

fn holds(version: Option<&Version>) -> Condition {
    Condition::Holds(version.map(|version| version.dot))
}

fn number_in(filed: &Version) -> Option<u64> {
    Some(u64::from_le_bytes(*filed.value.first_chunk()?))
}

fn receipts_in(version: Option<&Version>) -> Vec<Receipt> {
    version.map_or_else(Vec::new, |version| Receipted::of(&version.value).receipts)
}

impl<'a, E: Env> Carrier<'a, E> {
    pub(crate) fn new(
        env: &'a E,
        writer: Option<u64>,
        keyspace: KeyspaceId,
        key: &'a Slice,
    ) -> Carrier<'a, E> {
        Carrier { env, writer, keyspace, key, deadline: E::now() + env.timeout() }
    }

    /// Makes `change` if the key holds `held`. With a receipt of its `own`, it finds out what has become of a
    /// lost answer.
    pub(crate) async fn write(
        mut self,
        held: &Version,
        change: Change,
        own: Option<Receipt>,
        losses: u8,
    ) -> Response {
        let before = Receipted::of(&held.value);
        if before.is_doomed {
            // The commands have seen elements that are already taken.
            return self.delete_doomed(before.receipts.last()).await.unwrap_or_else(unsent);
        }
        let dooms = own.is_some() && change == Change::Delete;
        let (change, dropped) = carry(held, change, own);
        if dropped.iter().any(|receipt| self.is_foreign(receipt)) {
            // A receipt in a value that was never chosen must not be filed. This delete changes nothing, and
            // returns the value. Unlike a read, it keeps the turn for the write.
            match self.insist(self.key, holds(None), Some(Change::Delete), losses.max(1)).await {
                Ok(read) if holds(value_in(&read).as_ref()) == holds(Some(held)) => {}
                other => return other.map_or_else(unsent, |response| self.as_read(response)),
            }
            if let Err(failure) = self.file(&dropped).await {
                return unsent(failure);
            }
        }
        let keys =
            vec![AtomicKey { key: self.key.clone(), condition: holds(Some(held)), change: Some(change) }];
        let timeout = self.env.timeout();
        let mut response = self.env.ask(self.keyspace, Operation::Atomic { keys, losses }, timeout).await;
        if let (Response::Unknown { .. }, Some(own)) = (&response, own) {
            self.deadline = E::now() + timeout;
            match self.was_done(own, held).await {
                Some(true) => response = found_done(),
                Some(false) => response = lost(),
                None => {}
            }
        }
        if dooms && let Response::Written { acks, .. } = response {
            self.deadline = E::now() + timeout;
            if self.delete_doomed(own.as_ref()).await.is_err() {
                return Response::Unknown {
                    acks,
                    why: "the emptied key could not be deleted in time".to_owned(),
                };
            }
        }
        response
    }

    /// Returns what the key holds, once that is no longer the header that the round with `receipt` has
    /// doomed.
    async fn delete_doomed(&mut self, receipt: Option<&Receipt>) -> Result<Response, Response> {
        let mut response = self.insist(self.key, Condition::Any, None, 0).await?;
        let mut are_filed = false;
        while let Some(held) = value_in(&response)
            && let Receipted { receipts, is_doomed: true, .. } = Receipted::of(&held.value)
            && receipts.last() == receipt
        {
            if !are_filed {
                self.file(&receipts).await?;
                are_filed = true;
            }
            response = self.insist(self.key, holds(Some(&held)), Some(Change::Delete), 0).await?;
        }
        Ok(self.as_read(response))
    }

    /// Turns the response to a successful delete into that of a read. The next attempt then need not trust
    /// this node's store.
    fn as_read(&self, response: Response) -> Response {
        match response {
            Response::Written { .. } => {
                Response::Scanned { pairs: vec![(self.key.clone(), Vec::new())], next: None }
            }
            read => read,
        }
    }

    fn is_foreign(&self, receipt: &Receipt) -> bool {
        Some(receipt.writer) != self.writer
    }

    /// Files those of `receipts` that other processes may still ask for. They must come from a chosen value.
    ///
    /// Each is a step with its own time. A new attempt asks for all again, so on slow links one timeout would
    /// never do.
    async fn file(&mut self, receipts: &[Receipt]) -> Result<(), Response> {
        for receipt in receipts {
            let Some(key) = self.file_of(receipt.writer).filter(|_| self.is_foreign(receipt)) else {
                continue;
            };
            let value = Slice::copy_from(&receipt.number.to_le_bytes());
            let put = Change::Put { value, expires_at: Some(self.env.now_ms() + LIFETIME_MS) };
            let mut filed = None;
            // A slow node must not replace a later receipt.
            while filed.as_ref().and_then(number_in).is_none_or(|number| number < receipt.number) {
                match self.insist(&key, holds(filed.as_ref()), Some(put.clone()), 0).await? {
                    Response::Written { .. } => break,
                    read => filed = value_in(&read),
                }
            }
            self.deadline = E::now() + self.env.timeout();
        }
        Ok(())
    }

    /// The hidden key for the receipts of `writer`. Zero bytes do not change the CRC of a hash tag, so it has
    /// the key's replicas.
    fn file_of(&self, writer: u64) -> Option<Slice> {
        // A key with a brace shares the tag with others.
        Group::of(&[b"{\0\0", &self.key[..], b"}"].concat()).receipt(writer ^ Token::of_key(self.key).0)
    }

    /// Whether the round was done that replaces `earlier` and has the receipt `own`. If not, it never will
    /// be. `None` if the cluster cannot tell.
    async fn was_done(&self, own: Receipt, earlier: &Version) -> Option<bool> {
        let mut now = value_in(&self.insist(self.key, Condition::Any, None, 0).await.ok()?);
        loop {
            if receipts_in(now.as_ref()).contains(&own) {
                return Some(true);
            }
            // A minority may have accepted the round. A later write of the same value buries it.
            let same = now
                .clone()
                .map_or(Change::Delete, |now| Change::Put { value: now.value, expires_at: now.expires_at });
            match self.insist(self.key, holds(now.as_ref()), Some(same), 1).await.ok()? {
                Response::Written { .. } => break,
                read => now = value_in(&read),
            }
        }
        // A receipt is filed before it leaves the key, so this order of reads cannot miss it.
        let filed = self.insist(&self.file_of(own.writer)?, Condition::Any, None, 0).await.ok()?;
        if value_in(&filed).as_ref().and_then(number_in) == Some(own.number) {
            return Some(true);
        }
        let has_earlier_receipt =
            receipts_in(now.as_ref()).iter().any(|receipt| receipt.writer == own.writer);
        // Filed receipts expire, so their absence proves nothing. Nor do equal bytes without a receipt: the
        // popped elements may have been pushed again.
        let is_unique = !receipts_in(Some(earlier)).is_empty();
        let is_unchanged = |now: Version| now.dot == earlier.dot || is_unique && now.value == earlier.value;
        (has_earlier_receipt || now.is_some_and(is_unchanged)).then_some(false)
    }

    /// Repeats a request on one key until it is answered with `Written` or `Scanned`. The error is the last
    /// response.
    async fn insist(
        &self,
        key: &Slice,
        condition: Condition,
        change: Option<Change>,
        losses: u8,
    ) -> Result<Response, Response> {
        let key = AtomicKey { key: key.clone(), condition, change };
        let mut failure = Response::Rejected(Rejection::Overloaded);
        while E::now() < self.deadline {
            let operation = Operation::Atomic { keys: vec![key.clone()], losses };
            match self.env.ask(self.keyspace, operation, self.deadline - E::now()).await {
                answer @ (Response::Written { .. } | Response::Scanned { .. }) => return Ok(answer),
                other => failure = other,
            }
            E::sleep_until(E::now() + PAUSE).await;
        }
        Err(failure)
    }
}

/// Adds the receipts of `held`, and `own`, to a change. Also returns those that it cannot carry.
fn carry(held: &Version, change: Change, own: Option<Receipt>) -> (Change, Vec<Receipt>) {
    let Receipted { mut receipts, value: elements, .. } = Receipted::of(&held.value);
    let (value, expires_at, is_doomed) = match &change {
        Change::Put { value, expires_at } if is_collection(value) => (&value[..], *expires_at, false),
        Change::Delete if own.is_some() => (elements, held.expires_at, true),
        _ => return (change, receipts),
    };
    if let Some(own) = own {
        receipts.retain(|receipt| receipt.writer != own.writer);
        receipts.push(own);
    }
    let dropped = receipts.drain(..receipts.len().saturating_sub(MAX_RECEIPTS)).collect();
    let value = Receipted { receipts, is_doomed, value }.encode().into();
    (Change::Put { value, expires_at }, dropped)
}
