//! The encoding of votes, and of the keys of atomic requests.

use super::fields::{dot, key, put_dot};
use super::limits::{RECORDS_MAX, VALUE_MAX};
use crate::bytes::{Reader, Writer};
use crate::consensus::{Ballot, MAX_KEYS};
use crate::request::{AtomicKey, Condition};
use crate::store::{Change, Vote};

pub(super) fn put_vote(w: &mut Writer<'_>, vote: &Vote) {
    w.flag(matches!(vote, Vote::Accept { .. }));
    match vote {
        Vote::Prepare { ballot, keys } => {
            w.option(*ballot, |w, ballot| w.u64(ballot.0));
            w.list(keys, |w, key| w.bytes(key));
        }
        // `expected` never leaves the proposer's node.
        Vote::Accept { ballot, writes, expected: _ } => {
            w.u64(ballot.0);
            w.list(writes, |w, (key, change)| {
                w.bytes(key);
                put_change(w, change);
            });
        }
    }
}

pub(super) fn vote(r: &mut Reader<'_>) -> Option<Vote> {
    if r.flag()? {
        let ballot = Ballot(r.u64()?);
        let writes = r.list(MAX_KEYS + 1, 2, |r| Some((key(r)?, change(r)?)))?;
        return Some(Vote::Accept { ballot, writes, expected: None });
    }
    Some(Vote::Prepare { ballot: r.option(Reader::u64)?.map(Ballot), keys: r.list(RECORDS_MAX, 1, key)? })
}

pub(super) fn put_atomic_keys(w: &mut Writer<'_>, keys: &[AtomicKey]) {
    w.list(keys, |w, AtomicKey { key, condition, change }| {
        w.bytes(key);
        w.flag(*condition != Condition::Any);
        if let Condition::Holds(dot) = condition {
            w.option(*dot, put_dot);
        }
        w.option(change.as_ref(), put_change);
    });
}

pub(super) fn atomic_keys(r: &mut Reader<'_>) -> Option<Vec<AtomicKey>> {
    r.list(MAX_KEYS, 3, |r| {
        let key = key(r)?;
        let condition = r.option(|r| r.option(dot))?.map_or(Condition::Any, Condition::Holds);
        Some(AtomicKey { key, condition, change: r.option(change)? })
    })
}

fn put_change(w: &mut Writer<'_>, change: &Change) {
    w.flag(*change != Change::Delete);
    if let Change::Put { value, expires_at } = change {
        w.bytes(value);
        w.option(*expires_at, Writer::varint);
    }
}

fn change(r: &mut Reader<'_>) -> Option<Change> {
    let put = r.option(|r| {
        Some(Change::Put { value: r.slice(VALUE_MAX)?, expires_at: r.option(Reader::varint)? })
    })?;
    Some(put.unwrap_or(Change::Delete))
}
