//! The encoding of each kind of message: the part of a frame between the address and the checksum. `WIRE.md`
//! describes all of them.
//!
//! A number is never reused for another kind. If a message changes, it gets a new number, or the protocol a
//! new version.

use super::causal::{DOT_LEN, MIN_SET_BYTES, clock, put_clock, put_set, set};
use super::cluster::{
    join_answer, member_info, put_join_answer, put_member_info, put_state, put_wanted, state, wanted,
};
use super::consensus::{put_vote, vote};
use super::fields::{key, keyspace, position, string};
use super::limits::{RANGES_MAX, RECORDS_MAX, TEXT_MAX};
use super::refusal::{durability, outcome, put_durability, put_outcome};
use super::request::{put_request, put_response, request, response};
use crate::bytes::{Reader, Writer};
use crate::causality::{Period, SiblingSet};
use crate::consensus::Ballot;
use crate::membership::encoding as gossip;
use crate::message::{EarlyPromise, Message, QuestionId};
use crate::request::{Operation, Response};
use crate::ring::Token;
use crate::store::{Change, CopiedLeaves, DigestRange, KeyDigest, KeyList, KeyspaceId, Page, Parts, Record};

const GOSSIP: u8 = 1;
const JOIN: u8 = 2;
const JOINED: u8 = 3;
const SEAL_WANTED: u8 = 4;
const STATE: u8 = 5;
const STATE_KEPT: u8 = 6;
const STATE_WANTED: u8 = 7;
const SEAL_PROBE: u8 = 8;
const NOT_SEALED: u8 = 9;
const CLAIM: u8 = 10;
const CLAIM_ANSWER: u8 = 11;
const WANTED: u8 = 12;
const READ: u8 = 16;
const READ_ANSWER: u8 = 17;
const WRITE: u8 = 18;
const WRITE_ANSWER: u8 = 19;
const FORWARD: u8 = 20;
const FORWARD_ANSWER: u8 = 21;
const PAGE: u8 = 22;
const PAGE_ANSWER: u8 = 23;
const KNOWN: u8 = 24;
const CLEAR: u8 = 25;
const COMPARE: u8 = 26;
const COMPARE_ANSWER: u8 = 27;
const LIST_KEYS: u8 = 28;
const KEY_LIST: u8 = 29;
const COPY_LEAVES: u8 = 30;
const VOTE: u8 = 31;
const PROMISE_WANTED: u8 = 32;
const PROMISED: u8 = 33;
const EARLY_PROMISE: u8 = 34;

/// The smallest size of a record: an empty key and an empty set.
const MIN_RECORD_BYTES: usize = 1 + MIN_SET_BYTES;

/// The largest size of a sibling without its value: dot, type, expiry, hash, length.
const MAX_SIBLING_BYTES: usize = DOT_LEN + 1 + 10 + 8 + 4;
/// The largest size of a version without its value: dot, expiry, length.
const MAX_VERSION_BYTES: usize = DOT_LEN + 11 + 4;

/// The number of a message's kind.
pub(super) fn kind(message: &Message) -> u8 {
    match message {
        Message::Gossip(_) => GOSSIP,
        Message::Join(_) => JOIN,
        Message::Joined(_) => JOINED,
        Message::SealWanted => SEAL_WANTED,
        Message::State(_) => STATE,
        Message::StateKept { .. } => STATE_KEPT,
        Message::StateWanted => STATE_WANTED,
        Message::SealProbe { .. } => SEAL_PROBE,
        Message::NotSealed { .. } => NOT_SEALED,
        Message::Claim { .. } => CLAIM,
        Message::ClaimAnswer { .. } => CLAIM_ANSWER,
        Message::Wanted(_) => WANTED,
        Message::Read { .. } => READ,
        Message::ReadAnswer { .. } => READ_ANSWER,
        Message::Write { .. } => WRITE,
        Message::WriteAnswer { .. } => WRITE_ANSWER,
        Message::Forward { .. } => FORWARD,
        Message::ForwardAnswer { .. } => FORWARD_ANSWER,
        Message::Page { .. } => PAGE,
        Message::CopyLeaves { .. } => COPY_LEAVES,
        Message::PageAnswer { .. } => PAGE_ANSWER,
        Message::Known { .. } => KNOWN,
        Message::Clear { .. } => CLEAR,
        Message::Compare { .. } => COMPARE,
        Message::CompareAnswer { .. } => COMPARE_ANSWER,
        Message::ListKeys { .. } => LIST_KEYS,
        Message::KeyList { .. } => KEY_LIST,
        Message::Vote { .. } => VOTE,
        Message::PromiseWanted { .. } => PROMISE_WANTED,
        Message::Promised { .. } => PROMISED,
        Message::EarlyPromise(_) => EARLY_PROMISE,
    }
}

/// The approximate size of the keys and values of a message. 0 for kinds without an estimate.
pub(super) fn size_hint(message: &Message) -> usize {
    match message {
        Message::Write { key, set, .. } => key.len() + set_size(set),
        Message::ReadAnswer { result: Ok(set), .. } => set_size(set),
        Message::PageAnswer { result: Ok(page), .. } => {
            page.records.iter().map(|record| record.key.len() + set_size(&record.set)).sum()
        }
        Message::Forward { request, .. } => match &request.operation {
            Operation::Write { key, change: Change::Put { value, .. }, .. } => key.len() + value.len(),
            _ => 0,
        },
        Message::ForwardAnswer { response: Response::Found { versions, .. }, .. } => {
            versions.iter().map(|version| MAX_VERSION_BYTES + version.value.len()).sum()
        }
        _ => 0,
    }
}

fn set_size(set: &SiblingSet) -> usize {
    DOT_LEN * set.clock().len() + MAX_SIBLING_BYTES * set.siblings().len() + set.value_bytes()
}

pub(super) fn put_message(w: &mut Writer<'_>, message: &Message) {
    match message {
        Message::Gossip(told) => w.blob(|out| gossip::encode(told, out)),
        Message::Join(info) => put_member_info(w, info),
        Message::Joined(answer) => {
            w.flag(answer.is_ok());
            match answer {
                Ok(answer) => put_join_answer(w, answer),
                Err(why) => w.cut_text(why, TEXT_MAX),
            }
        }
        Message::SealWanted | Message::StateWanted => {}
        Message::State(state) => put_state(w, state),
        Message::StateKept { epoch } => w.varint(*epoch),
        Message::SealProbe { probe } | Message::NotSealed { probe } => w.varint(*probe),
        Message::Claim { epoch, state } => {
            w.varint(*epoch);
            w.option(state.as_ref(), put_state);
        }
        Message::ClaimAnswer { epoch, granted, promised, state } => {
            w.varint(*epoch);
            w.flag(*granted);
            w.varint(*promised);
            put_state(w, state);
        }
        Message::Wanted(change) => put_wanted(w, change),
        Message::EarlyPromise(EarlyPromise { quoted, keyspace, epoch, ballot, records }) => {
            put_subject(w, *quoted, *keyspace);
            w.varint(*epoch);
            w.u64(ballot.0);
            put_records(w, records);
        }
        Message::Vote { question, keyspace, epoch, vote } => {
            put_subject(w, *question, *keyspace);
            w.varint(*epoch);
            put_vote(w, vote);
        }
        Message::PromiseWanted { question } => w.varint(question.0),
        Message::Promised { question, ballot } => {
            w.varint(question.0);
            w.u64(ballot.0);
        }
        Message::Read { question, keyspace, key, bodies } => {
            put_subject(w, *question, *keyspace);
            w.bytes(key);
            w.flag(*bodies);
        }
        Message::ReadAnswer { question, result } => {
            w.varint(question.0);
            put_outcome(w, result, put_set);
        }
        Message::Write { question, keyspace, key, set, durability, stands_in_for, heals } => {
            put_subject(w, *question, *keyspace);
            w.bytes(key);
            put_durability(w, *durability);
            w.option(*stands_in_for, Writer::node);
            w.flag(*heals);
            put_set(w, set);
        }
        Message::WriteAnswer { question, result } => {
            w.varint(question.0);
            put_outcome(w, result, |_, ()| {});
        }
        Message::Forward { question, life, request } => {
            w.varint(question.0);
            w.varint(*life);
            put_request(w, request);
        }
        Message::ForwardAnswer { question, response } => {
            w.varint(question.0);
            put_response(w, response);
        }
        Message::Page { question, keyspace, from, records, bodies, replica } => {
            put_subject(w, *question, *keyspace);
            w.bytes(from);
            w.varint(*records);
            w.flag(*bodies);
            w.option(*replica, Writer::node);
        }
        Message::CopyLeaves { question, keyspace, leaves, from, records } => {
            put_subject(w, *question, *keyspace);
            w.list(leaves, |w, CopiedLeaves { leaves, digest }| {
                w.varint(leaves.start);
                w.varint(leaves.end);
                w.varint(*digest);
            });
            w.bytes(from);
            w.varint(*records);
        }
        Message::PageAnswer { question, ready, result } => {
            w.varint(question.0);
            w.flag(*ready);
            put_outcome(w, result, |w, page| {
                put_records(w, &page.records);
                w.list(&page.unreadable, |w, key| w.bytes(key));
                w.flag(page.gap);
                w.option(page.next.as_deref(), Writer::bytes);
            });
        }
        Message::Known { question, keyspace } => put_subject(w, *question, *keyspace),
        Message::Clear { question, keyspace, clock } => {
            put_subject(w, *question, *keyspace);
            put_clock(w, clock);
        }
        Message::Compare { question, keyspace, ranges, settled } => {
            put_subject(w, *question, *keyspace);
            w.list(ranges, |w, range| {
                w.u8(range.depth);
                w.varint(range.index);
            });
            w.varint(settled.0);
        }
        Message::CompareAnswer { question, result } => {
            w.varint(question.0);
            put_outcome(w, result, |w, ranges| {
                w.list(ranges, |w, parts| parts.iter().for_each(|part| w.u64(*part)));
            });
        }
        Message::ListKeys { question, keyspace, leaves, from } => {
            put_subject(w, *question, *keyspace);
            w.list(leaves, |w, leaf| w.varint(*leaf));
            w.u64(from.0);
        }
        Message::KeyList { question, result } => {
            w.varint(question.0);
            put_outcome(w, result, |w, list| {
                w.list(&list.keys, |w, key| {
                    w.u64(key.token.0);
                    w.u64(key.digest);
                    w.u64(key.newest);
                    w.u64(key.oldest);
                });
                w.option(list.next, |w, next| w.u64(next.0));
            });
        }
    }
}

pub(super) fn message(r: &mut Reader<'_>, kind: u8) -> Option<Message> {
    Some(match kind {
        GOSSIP => match gossip::decode(r.bytes(usize::MAX)?) {
            Ok(told) => Message::Gossip(told),
            Err(_) => return r.wrong("its gossip is malformed"),
        },
        JOIN => Message::Join(member_info(r)?),
        JOINED => Message::Joined(if r.flag()? { Ok(join_answer(r)?) } else { Err(string(r)?) }),
        SEAL_WANTED => Message::SealWanted,
        STATE => Message::State(state(r)?),
        STATE_KEPT => Message::StateKept { epoch: r.varint()? },
        STATE_WANTED => Message::StateWanted,
        SEAL_PROBE => Message::SealProbe { probe: r.varint()? },
        NOT_SEALED => Message::NotSealed { probe: r.varint()? },
        CLAIM => Message::Claim { epoch: r.varint()?, state: r.option(state)? },
        CLAIM_ANSWER => Message::ClaimAnswer {
            epoch: r.varint()?,
            granted: r.flag()?,
            promised: r.varint()?,
            state: state(r)?,
        },
        WANTED => Message::Wanted(wanted(r)?),
        VOTE => Message::Vote {
            question: question(r)?,
            keyspace: keyspace(r)?,
            epoch: r.varint()?,
            vote: vote(r)?,
        },
        EARLY_PROMISE => Message::EarlyPromise(EarlyPromise {
            quoted: question(r)?,
            keyspace: keyspace(r)?,
            epoch: r.varint()?,
            ballot: Ballot(r.u64()?),
            records: records(r)?,
        }),
        PROMISE_WANTED => Message::PromiseWanted { question: question(r)? },
        PROMISED => Message::Promised { question: question(r)?, ballot: Ballot(r.u64()?) },
        READ => {
            Message::Read { question: question(r)?, keyspace: keyspace(r)?, key: key(r)?, bodies: r.flag()? }
        }
        READ_ANSWER => Message::ReadAnswer { question: question(r)?, result: outcome(r, set)? },
        WRITE => Message::Write {
            question: question(r)?,
            keyspace: keyspace(r)?,
            key: key(r)?,
            durability: durability(r)?,
            stands_in_for: r.option(Reader::node)?,
            heals: r.flag()?,
            set: set(r)?,
        },
        WRITE_ANSWER => Message::WriteAnswer { question: question(r)?, result: outcome(r, |_| Some(()))? },
        FORWARD => Message::Forward { question: question(r)?, life: r.varint()?, request: request(r)? },
        FORWARD_ANSWER => Message::ForwardAnswer { question: question(r)?, response: response(r)? },
        PAGE => Message::Page {
            question: question(r)?,
            keyspace: keyspace(r)?,
            from: position(r)?,
            records: r.number()?,
            bodies: r.flag()?,
            replica: r.option(Reader::node)?,
        },
        COPY_LEAVES => Message::CopyLeaves {
            question: question(r)?,
            keyspace: keyspace(r)?,
            leaves: r.list(RANGES_MAX, 3, copied_leaves)?,
            from: position(r)?,
            records: r.number()?,
        },
        PAGE_ANSWER => {
            Message::PageAnswer { question: question(r)?, ready: r.flag()?, result: outcome(r, page)? }
        }
        KNOWN => Message::Known { question: question(r)?, keyspace: keyspace(r)? },
        CLEAR => Message::Clear { question: question(r)?, keyspace: keyspace(r)?, clock: clock(r)? },
        COMPARE => Message::Compare {
            question: question(r)?,
            keyspace: keyspace(r)?,
            ranges: r.list(RANGES_MAX, 2, digest_range)?,
            settled: r.number().map(Period)?,
        },
        COMPARE_ANSWER => Message::CompareAnswer {
            question: question(r)?,
            result: outcome(r, |r| r.list(RANGES_MAX, size_of::<Parts>(), parts))?,
        },
        LIST_KEYS => Message::ListKeys {
            question: question(r)?,
            keyspace: keyspace(r)?,
            leaves: r.list(RANGES_MAX, 1, Reader::number)?,
            from: r.u64().map(Token)?,
        },
        KEY_LIST => Message::KeyList { question: question(r)?, result: outcome(r, key_list)? },
        _ => return r.wrong("its kind is not known"),
    })
}

/// Appends the two numbers with which every question about a keyspace begins.
fn put_subject(w: &mut Writer<'_>, question: QuestionId, keyspace: KeyspaceId) {
    w.varint(question.0);
    w.varint(keyspace.0);
}

fn copied_leaves(r: &mut Reader<'_>) -> Option<CopiedLeaves> {
    Some(CopiedLeaves { leaves: r.number()?..r.number()?, digest: r.varint()? })
}

fn digest_range(r: &mut Reader<'_>) -> Option<DigestRange> {
    let range = DigestRange { depth: r.u8()?, index: r.number()? };
    if range.is_valid() { Some(range) } else { r.wrong("there is no such range of leaves") }
}

fn parts(r: &mut Reader<'_>) -> Option<Parts> {
    let mut parts = Parts::default();
    for part in &mut parts {
        *part = r.u64()?;
    }
    Some(parts)
}

fn key_list(r: &mut Reader<'_>) -> Option<KeyList> {
    let key = |r: &mut Reader<'_>| {
        Some(KeyDigest { token: Token(r.u64()?), digest: r.u64()?, newest: r.u64()?, oldest: r.u64()? })
    };
    Some(KeyList { keys: r.list(RECORDS_MAX, 32, key)?, next: r.option(|r| r.u64().map(Token))? })
}

fn put_records(w: &mut Writer<'_>, records: &[Record]) {
    w.list(records, |w, record| {
        w.bytes(&record.key);
        put_set(w, &record.set);
    });
}

fn records(r: &mut Reader<'_>) -> Option<Vec<Record>> {
    r.list(RECORDS_MAX, MIN_RECORD_BYTES, |r| Some(Record { key: key(r)?, set: set(r)? }))
}

fn page(r: &mut Reader<'_>) -> Option<Page> {
    Some(Page {
        records: records(r)?,
        unreadable: r.list(RECORDS_MAX, 1, key)?,
        gap: r.flag()?,
        next: r.option(position)?,
    })
}

fn question(r: &mut Reader<'_>) -> Option<QuestionId> {
    r.varint().map(QuestionId)
}
