//! The encoding of a replica's result, which is an answer or a refusal, and of durability.
//!
//! ```text
//!   outcome  ┌───┬────────┐      ┌──────┬─────────────┐      ┌─────────┐
//!            │ 0 │ answer │  or  │   4  │   failure   │  or  │ refusal │
//!            └───┴────────┘      └──────┴─────────────┘      └─────────┘
//!                                refusal of the store         1, 2 or 3
//!   failure  ┌──────┬──────────────────────────┐
//!            │ kind │ number, dot, or a reason │
//!            └──────┴──────────────────────────┘
//! ```

use super::fields::{dot, keyspace, put_dot, string};
use super::limits::TEXT_MAX;
use crate::bytes::{Reader, Writer};
use crate::consensus::Ballot;
use crate::message::Refusal;
use crate::store::StoreFailure;
use esker::Durability;

const DONE: u8 = 0;
const NOT_READY: u8 = 1;
const NOT_REPLICA: u8 = 2;
const OVERLOADED: u8 = 3;
const STORE: u8 = 4;

const UNREADABLE: u8 = 1;
const READ_ONLY: u8 = 2;
const TOO_MANY_SIBLINGS: u8 = 3;
const CLOCK_TOO_FAR_AHEAD: u8 = 4;
const NO_SUCH_KEYSPACE: u8 = 5;
const TOO_LONG: u8 = 6;
const ENGINE: u8 = 7;
const BEHIND_CONTEXT: u8 = 8;
const BUSY: u8 = 9;
const OUTVOTED: u8 = 10;

pub(super) fn put_outcome<T>(
    w: &mut Writer<'_>,
    result: &Result<T, Refusal>,
    put: impl FnOnce(&mut Writer<'_>, &T),
) {
    match result {
        Ok(answer) => {
            w.u8(DONE);
            put(w, answer);
        }
        Err(Refusal::NotReady) => w.u8(NOT_READY),
        Err(Refusal::NotReplica) => w.u8(NOT_REPLICA),
        Err(Refusal::Overloaded) => w.u8(OVERLOADED),
        Err(Refusal::Store(failure)) => {
            w.u8(STORE);
            put_failure(w, failure);
        }
    }
}

pub(super) fn outcome<T>(
    r: &mut Reader<'_>,
    answer: impl FnOnce(&mut Reader<'_>) -> Option<T>,
) -> Option<Result<T, Refusal>> {
    Some(Err(match r.u8()? {
        DONE => return answer(r).map(Ok),
        NOT_READY => Refusal::NotReady,
        NOT_REPLICA => Refusal::NotReplica,
        OVERLOADED => Refusal::Overloaded,
        STORE => Refusal::Store(failure(r)?),
        _ => return r.wrong("a refusal is of no known kind"),
    }))
}

fn put_failure(w: &mut Writer<'_>, failure: &StoreFailure) {
    let (kind, why) = match failure {
        StoreFailure::Unreadable(what) => (UNREADABLE, what),
        StoreFailure::ReadOnly(why) => (READ_ONLY, why),
        StoreFailure::TooLong(what) => (TOO_LONG, what),
        StoreFailure::Engine(what) => (ENGINE, what),
        StoreFailure::Busy(what) => (BUSY, what),
        StoreFailure::Outvoted(ballot) => {
            w.u8(OUTVOTED);
            return w.u64(ballot.0);
        }
        StoreFailure::TooManySiblings { siblings } => {
            w.u8(TOO_MANY_SIBLINGS);
            return w.len(*siblings);
        }
        StoreFailure::ClockTooFarAhead { lead_millis } => {
            w.u8(CLOCK_TOO_FAR_AHEAD);
            return w.varint(*lead_millis);
        }
        StoreFailure::BehindContext { missing } => {
            w.u8(BEHIND_CONTEXT);
            return put_dot(w, *missing);
        }
        StoreFailure::NoSuchKeyspace(id) => {
            w.u8(NO_SUCH_KEYSPACE);
            return w.varint(id.0);
        }
    };
    w.u8(kind);
    w.cut_text(why, TEXT_MAX);
}

fn failure(r: &mut Reader<'_>) -> Option<StoreFailure> {
    Some(match r.u8()? {
        UNREADABLE => StoreFailure::Unreadable(string(r)?),
        READ_ONLY => StoreFailure::ReadOnly(string(r)?),
        TOO_MANY_SIBLINGS => StoreFailure::TooManySiblings { siblings: r.number()? },
        CLOCK_TOO_FAR_AHEAD => StoreFailure::ClockTooFarAhead { lead_millis: r.varint()? },
        NO_SUCH_KEYSPACE => StoreFailure::NoSuchKeyspace(keyspace(r)?),
        TOO_LONG => StoreFailure::TooLong(string(r)?),
        ENGINE => StoreFailure::Engine(string(r)?),
        BUSY => StoreFailure::Busy(string(r)?),
        OUTVOTED => StoreFailure::Outvoted(Ballot(r.u64()?)),
        BEHIND_CONTEXT => StoreFailure::BehindContext { missing: dot(r)? },
        _ => return r.wrong("a store's failure is of no known kind"),
    })
}

pub(super) fn put_durability(w: &mut Writer<'_>, durability: Durability) {
    // Any durability other than `Buffered` is sent as `Synced`, the strictest one.
    w.flag(!matches!(durability, Durability::Buffered));
}

pub(super) fn durability(r: &mut Reader<'_>) -> Option<Durability> {
    Some(if r.flag()? { Durability::Synced } else { Durability::Buffered })
}
