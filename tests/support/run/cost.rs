//! Bounds what compactions write. Each byte, each flush and each request of a case pays for a fixed amount,
//! however long the case is. The suite `recovery` has tighter bounds for the default options.

use super::World;
use super::bounds::{TABLE_OVERHEAD, table_bytes};
use super::halt::{Check, ensure};
use crate::tally::count;
use esker::Keyspace;
use esker::stats::Event;
use std::collections::HashMap;
use std::sync::MutexGuard;
use std::thread::{self, ThreadId};

/// The store may rewrite each byte of the user this often of its own accord.
const AMPLIFICATION: u64 = 16;

/// A request may rewrite the store this often: level by level, and in slices if space is short.
const REWRITES_A_REQUEST: u64 = 4;

/// After a call of `flush`, L0 is compacted with what lies below it if that is no more than a table.
const SMALL_TABLE: u64 = 2 << 20;

/// The reasons of the compactions that a case asks for, by a call or by repeating its scans.
const REQUESTED: [&str; 3] = ["asked for", "a table with an old key", "many seeks that meet several runs"];

/// What the compactions of a case have written, and what has paid for that.
#[derive(Debug, Default)]
pub(super) struct Cost {
    /// Whether the compaction of a thread is requested.
    running: HashMap<ThreadId, bool>,
    own_bytes: u64,
    requested_bytes: u64,
    flushes: u64,
    paid_by_flush_calls: u64,
    /// The sum of the store's sizes at all requests.
    asked_bytes: u64,
}

impl Cost {
    pub(super) fn follow(&mut self, event: &Event) {
        match event {
            Event::FlushEnd { .. } => self.flushes += 1,
            Event::CompactionBegin { reason, .. } => {
                self.running.insert(thread::current().id(), REQUESTED.contains(reason));
            }
            Event::CompactionEnd { bytes, .. } => match self.running.remove(&thread::current().id()) {
                Some(true) => self.requested_bytes += bytes,
                _ => self.own_bytes += bytes,
            },
            _ => {}
        }
    }
}

impl World {
    fn cost(&self) -> MutexGuard<'_, Cost> {
        self.watch.cost.lock().expect("no listener panics")
    }

    /// Called before a call that may rewrite the whole store. Its size is that before compression, because
    /// the options may have changed.
    pub(super) fn pay_for_request(&self) {
        let bytes: u64 = self.keyspaces().map(|(_, open, _)| open.written_bytes + TABLE_OVERHEAD).sum();
        self.cost().asked_bytes += bytes;
    }

    /// Called before `flush`.
    pub(super) fn pay_for_flush(&self, handle: &Keyspace) -> Check {
        let bytes = table_bytes(handle)?;
        self.cost().paid_by_flush_calls += bytes.min(SMALL_TABLE);
        Ok(())
    }

    pub(super) fn check_cost(&self) -> Check {
        let Cost { own_bytes, requested_bytes, flushes, paid_by_flush_calls, asked_bytes, .. } = *self.cost();
        let user = self.user_bytes + (flushes + 1) * TABLE_OVERHEAD;
        let most = AMPLIFICATION * user + paid_by_flush_calls;
        ensure!(
            own_bytes <= most,
            "compactions write {own_bytes} bytes for {user} in {flushes} flushes, not {most} at most"
        );
        count("cases whose compactions wrote an eighth of their bound", u64::from(own_bytes > most / 8));
        // What the store has not compacted yet is left to the requests.
        let most = REWRITES_A_REQUEST * (asked_bytes + user);
        ensure!(
            requested_bytes <= most,
            "requests for {asked_bytes} bytes write {requested_bytes}, not {most} at most"
        );
        count("cases whose requests wrote an eighth of their bound", u64::from(requested_bytes > most / 8));
        Ok(())
    }
}
