//! Round trips of every kind of message, messages of later releases, and the rejection of malformed ones.

use super::field::Field;
use super::frame::{CHECKSUM_LEN, seal};
use super::testing::{KINDS, add_unknown_field, cluster_state, envelope, fuzz_message, hold};
use super::*;
use crate::causality::{Actor, Dot, Sibling, SiblingSet};
use crate::id::NodeId;
use crate::message::{Envelope, Message, QuestionId};
use crate::store::KeyspaceId;
use esker::{Durability, MAX_KEY_LEN, MAX_VALUE_LEN, Slice};
use prost::Message as _;
use prost::bytes::Bytes;
use prost::encoding;
use std::collections::HashSet;

fn encoded(envelope: &Envelope) -> Vec<u8> {
    let mut out = Vec::new();
    encode(envelope, &mut out);
    out
}

fn from_nobody(message: Message) -> Envelope {
    Envelope { cluster: 0, from: NodeId(0), reply_to: "".into(), sent_millis: 0, message }
}

/// Appends the correct checksum.
fn sealed(mut covered: Vec<u8>) -> Vec<u8> {
    seal(&mut covered, 0);
    covered
}

/// The field `number`, with an encoded message as its content.
fn field(number: u32, content: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    encoding::bytes::encode(number, &content.to_vec(), &mut out);
    out
}

fn write(key: Slice, values: Vec<Slice>) -> Envelope {
    let sibling = |(value, n)| Sibling::value(Dot { actor: Actor(n), counter: 7 }, value, None);
    from_nobody(Message::Write {
        question: QuestionId(300),
        keyspace: KeyspaceId(1),
        key,
        set: SiblingSet::from_parts(Default::default(), values.into_iter().zip(1..).map(sibling).collect()),
        durability: Durability::Synced,
        stands_in_for: None,
        heals: false,
        wants_report: false,
    })
}

#[track_caller]
fn refused(bytes: &[u8], why: &str) {
    match hold(bytes) {
        Err(error) => assert!(error.to_string().contains(why), "{error}"),
        Ok(envelope) => panic!("read as {envelope:?}"),
    }
}

#[test]
fn every_kind_of_message_round_trips() {
    for kind in 0..KINDS {
        for seed in 0..200 {
            let envelope = envelope(kind, seed);
            let bytes = encoded(&envelope);
            assert_eq!(hold(&bytes).as_ref(), Ok(&envelope), "kind {kind}, seed {seed}");
            fuzz_message(&bytes);
        }
    }
    let kinds: HashSet<_> =
        (0..KINDS).map(|kind| std::mem::discriminant(&envelope(kind, 0).message)).collect();
    assert_eq!(kinds.len() as u64, KINDS, "the generator makes one kind twice");
}

#[test]
fn encoding_appends_to_the_output() {
    let envelope = envelope(9, 1);
    let mut out = b"before".to_vec();
    encode(&envelope, &mut out);
    assert_eq!(out.strip_prefix(b"before"), Some(&encoded(&envelope)[..]));
}

#[test]
fn every_truncation_and_every_flipped_bit_is_detected() {
    for kind in 0..KINDS {
        for seed in 0..6 {
            let mut bytes = encoded(&envelope(kind, seed));
            for len in 0..bytes.len() {
                assert_eq!(decode(&bytes[..len]), Err(MalformedMessage::Checksum), "{kind}, {seed}, {len}");
            }
            for bit in 0..bytes.len() * 8 {
                bytes[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(decode(&bytes), Err(MalformedMessage::Checksum), "{kind}, {seed}, bit {bit}");
                bytes[bit / 8] ^= 1 << (bit % 8);
            }
        }
    }
}

#[test]
fn what_is_read_from_changed_bytes_with_a_correct_checksum_can_be_sent_on() {
    for kind in 0..KINDS {
        for seed in 0..3 {
            let mut covered = encoded(&envelope(kind, seed));
            covered.truncate(covered.len() - CHECKSUM_LEN);
            for at in 0..covered.len() {
                let _ = hold(&sealed(covered[..at].to_vec()));
                for byte in [0, 1, 0x7f, 0x80, 0xff, covered[at] ^ 1, covered[at].wrapping_add(1)] {
                    let mut changed = covered.clone();
                    changed[at] = byte;
                    let _ = hold(&sealed(changed));
                }
            }
        }
    }
}

#[test]
fn unknown_fields_are_ignored_at_any_depth() {
    for kind in 0..KINDS {
        let mut bytes = encoded(&envelope(kind, 0));
        add_unknown_field(&mut bytes);
        assert_eq!(decode(&bytes), Ok(envelope(kind, 0)));
    }
    // Protobuf merges the occurrences of a field. So this adds to the set of the write, and to its sender's
    // cluster.
    let sent = write("key".into(), vec!["value".into()]);
    let packed: proto::Envelope = sent.pack();
    let unknown = field(99, b"later");
    let additions = [field(7, &[field(4, &unknown), unknown.clone()].concat()), field(1, &unknown)];
    assert_eq!(decode(&sealed([packed.encode_to_vec(), additions.concat()].concat())), Ok(sent));
}

#[test]
fn unknown_kinds_are_told_from_damage() {
    assert_eq!(decode(&sealed(field(99, b""))), Err(MalformedMessage::UnknownKind("Message")));
    let refusal = field(8, &field(3, &field(99, b"")));
    assert_eq!(decode(&sealed(refusal)), Err(MalformedMessage::UnknownKind("Refusal")));
    refused(b"GET / HTTP/1.1\r\n\r\n", "is not from a node of Esker");
    refused(&sealed(vec![0xff; 20]), "a message is malformed");
    refused(&sealed(field(3, &[0xff])), "not UTF-8");
}

/// The store refuses such a key. Were the decoder to refuse it, the sender would get no answer.
#[test]
fn no_size_of_a_key_or_of_a_set_makes_a_message_malformed() {
    let sent = write(vec![7; 2 * MAX_KEY_LEN].into(), vec!["v".into(); 5000]);
    assert_eq!(decode(&encoded(&sent)), Ok(sent));
}

#[test]
fn sets_that_violate_their_invariants_are_rejected() {
    use proto::sibling::Content;
    let dot = |actor, counter| proto::Dot { actor, counter };
    let sibling =
        |dot, content| proto::Sibling { dot: Some(dot), expires_at: None, hash: 9, content, origin: None };
    let tombstone = |dot| sibling(dot, Some(Content::Tombstone(proto::Nothing {})));
    let unpack = |clock: &[proto::Dot], siblings: &[proto::Sibling]| {
        SiblingSet::unpack(proto::SiblingSet { clock: clock.to_vec(), siblings: siblings.to_vec() })
    };
    let check = |clock: &[proto::Dot], siblings: &[proto::Sibling], why: &str| {
        let error = unpack(clock, siblings).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    };
    let (a, b, zero) = (dot(1, 5), dot(2, 5), dot(1, 0));
    assert_eq!(unpack(&[], &[]), Ok(SiblingSet::new()));
    assert!(unpack(&[a, b], &[tombstone(a), tombstone(b)]).is_ok());
    check(&[b, a], &[], "the actors of a clock are not in order");
    check(&[a, a], &[], "the actors of a clock are not in order");
    check(&[zero], &[], "a counter is 0");
    check(&[a], &[tombstone(zero)], "a counter is 0");
    check(&[a, b], &[tombstone(b), tombstone(a)], "the siblings of a set are not in order");
    check(&[a], &[tombstone(a), tombstone(a)], "the siblings of a set are not in order");
    check(&[a], &[tombstone(dot(1, 6))], "a sibling is not covered by its clock");
    check(&[a], &[tombstone(b)], "a sibling is not covered by its clock");
    check(&[a], &[sibling(a, None)], "a kind of `Content`");
    check(&[a], &[sibling(a, Some(Content::Value("v".into())))], "a value does not have its hash");
    assert!(unpack(&[a], &[sibling(a, Some(Content::ValueLen(MAX_VALUE_LEN as u32)))]).is_ok());
    check(&[a], &[sibling(a, Some(Content::ValueLen(MAX_VALUE_LEN as u32 + 1)))], "longer than any store");
}

#[test]
fn the_texts_of_a_member_are_limited() {
    let Message::Join(mut info) = envelope(1, 0).message else { panic!("not a join") };
    info.dc = "x".repeat(crate::membership::TEXT_MAX);
    let longest = from_nobody(Message::Join(info.clone()));
    assert_eq!(hold(&encoded(&longest)), Ok(longest));
    info.dc.push('x');
    refused(&encoded(&from_nobody(Message::Join(info))), "a name of a member is too long");
}

#[test]
fn members_and_keyspaces_must_be_sorted_and_distinct() {
    let mut states = (0..).map(cluster_state);
    let mut state = states.find(|state| state.members.len() > 1 && state.keyspaces.len() > 1).unwrap();
    let sent =
        |state: &crate::state::ClusterState| encoded(&from_nobody(Message::State(Box::new(state.clone()))));
    state.keyspaces.swap(0, 1);
    refused(&sent(&state), "the keyspaces of a cluster are not in order");
    state.members[1] = state.members[0].clone();
    refused(&sent(&state), "the members of a cluster are not in order");
}

#[test]
fn long_values_use_the_memory_of_the_message() {
    let sent = write("key".into(), vec![vec![b'v'; 5000].into()]);
    let frame = Bytes::from(encoded(&sent));
    let received = decode_shared(frame.clone()).unwrap();
    assert_eq!(received, sent);
    let Message::Write { set, .. } = received.message else { panic!("not a write") };
    assert!(frame.as_ptr_range().contains(&set.siblings()[0].bytes().unwrap().as_ptr()), "it was copied");
}
