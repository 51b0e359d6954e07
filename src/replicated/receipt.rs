//! [`Receipts`]: how a server finds out what has become of a round whose answer is lost.
//!
//! A client can repeat a push with an unknown outcome. It cannot repeat a pop, because the element may be
//! gone. So such a round also writes a *receipt*: a new number, in a hidden key of the group that only this
//! process writes. The round's changes take effect together with the receipt, and only if that key is
//! unchanged.
//!
//! If the answer is lost, the server tries to overwrite the key. Either it finds the round's number there,
//! and the round was done. Or the write succeeds, and the round can never be done. The round's lock is held
//! meanwhile, so no later number hides this one.
//!
//! Receipts expire, and a clock may be wrong. So an absent receipt proves nothing, and a round that has
//! expected none can only be found done.
//!
//! No other key can change together with one that has no hash tag. Its receipts are [carried](crate::carried)
//! in its value.

use crate::env::Env;
use esker::Slice;
use esker_cluster::consensus::Group;
use esker_cluster::request::{AtomicKey, Operation, Response};
use esker_cluster::store::{Change, KeyspaceId};
use esker_redis::value::Receipt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A receipt expires after this time, which is longer than the errors of most clocks.
pub(crate) const LIFETIME_MS: u64 = 3_600_000;

/// The pause after a question that the cluster could not answer.
pub(crate) const PAUSE: Duration = Duration::from_millis(50);

/// Issues the receipts of one writer.
#[derive(Debug)]
pub struct Receipts {
    pub(crate) writer: u64,
    issued: AtomicU64,
}

impl Receipts {
    /// `writer` is a number that no other process has or had.
    pub fn new(writer: u64) -> Receipts {
        Receipts { writer, issued: AtomicU64::new(0) }
    }

    pub(crate) fn next(&self) -> Receipt {
        Receipt { writer: self.writer, number: self.issued.fetch_add(1, Ordering::Relaxed) }
    }

    /// The key and the write of a new receipt. `None` for a key without a hash tag: no other key can change
    /// with it.
    pub(crate) fn issue(&self, group: &Group, now_ms: u64) -> Option<(Slice, Change)> {
        let value = Slice::copy_from(&self.next().number.to_le_bytes());
        Some((group.receipt(self.writer)?, Change::Put { value, expires_at: Some(now_ms + LIFETIME_MS) }))
    }
}

/// Whether the round was done that replaces the receipt `earlier` by `receipt`. If not, it never will be.
/// `None` if the cluster cannot tell within the timeout of a request.
pub(crate) async fn was_done<E: Env>(
    mut receipt: AtomicKey,
    earlier: Option<&Slice>,
    env: &E,
    keyspace: KeyspaceId,
) -> Option<bool> {
    let Some(Change::Put { value: number, expires_at }) = receipt.change else { return None };
    let (void, began) = (Slice::from([&number, &b"void"[..]].concat()), E::now());
    receipt.change = earlier.map(|_| Change::Put { value: void.clone(), expires_at });
    loop {
        let question = Operation::Atomic { keys: vec![receipt.clone()], losses: 0 };
        let time_left = env.timeout().checked_sub(E::now() - began)?;
        match env.ask(keyspace, question, time_left).await {
            Response::Written { .. } => return Some(false),
            Response::Scanned { pairs, .. } => match pairs.first()?.1.last()? {
                held if held.value == number => return Some(true),
                held if held.value == void => return Some(false),
                _ => return None,
            },
            _ => E::sleep_until(E::now() + PAUSE).await,
        }
    }
}
