//! The encoding of the cluster state, of changes to it, of the answer to a join request, and of a node's
//! info.
//!
//! The store keeps the cluster state in the same encoding, with a version and a checksum around it.
//! [`keep`](crate::formation::keep) prefixes that with flags, the node's promise and the number of undecided
//! keyspaces.
//!
//! ```text
//!   ┌─────────┬───────────────────────────┬──────────┐
//!   │ version │ state, as within messages │ crc32c 4 │
//!   │    1    │                           │          │
//!   └─────────┴───────────────────────────┴──────────┘
//! ```

use super::checksum::checked;
use super::fields::{keyspace, string};
use super::limits::{KEYSPACES_MAX, MEMBERS_MAX};
use super::malformed::{MalformedMessage, malformed};
use crate::bytes::{Reader, Writer, append_checksum};
use crate::causality::ConflictMode;
use crate::membership::{MemberInfo, Status, TEXT_MAX as INFO_TEXT_MAX};
use crate::message::{JoinAnswer, WantedChange};
use crate::ring::Ring;
use crate::state::{ClusterState, MemberRecord, Resize};
use crate::store::KeyspaceDefinition;

/// The version of a stored cluster state.
const STATE_VERSION: u8 = 1;

/// The smallest size of a member: its id, three empty texts, a weight.
const MIN_MEMBER_BYTES: usize = 8 + 4;
/// The smallest size of a keyspace: number, empty name, mode, replicas.
const MIN_KEYSPACE_BYTES: usize = 4;

const CAUSAL: u8 = 0;
const LAST_WRITE_WINS: u8 = 1;
const LINEARIZABLE: u8 = 2;

/// A flag in the byte that holds the number of rings. Set if a keyspace is being resized.
const RESIZE: u8 = 4;
/// Another flag in that byte. Set together with `RESIZE` if the keyspace's conflict mode changes.
const NEXT_MODE: u8 = 8;

const DEFINE_KEYSPACE: u8 = 0;
const FORGET: u8 = 1;
const ALLOW_MOVE: u8 = 2;
const REPLACE: u8 = 3;
const CHANGE_KEYSPACE: u8 = 4;
/// Encodes `replicas: None`, which leaves the number of copies unchanged.
const UNCHANGED: u8 = 0;

/// Appends the encoding of a cluster state for the store.
pub fn encode_state(state: &ClusterState, out: &mut Vec<u8>) {
    let start = out.len();
    let mut w = Writer::new(out);
    w.u8(STATE_VERSION);
    put_state(&mut w, state);
    append_checksum(out, start);
}

/// Decodes a stored cluster state.
///
/// # Errors
/// Fails if the bytes are not what [`encode_state`] writes.
pub fn decode_state(bytes: &[u8]) -> Result<ClusterState, MalformedMessage> {
    checked(Reader::new(bytes), bytes)?
        .whole(|r| match r.u8()? {
            STATE_VERSION => state(r),
            _ => r.wrong("the state of the cluster is written in a version that this node does not read"),
        })
        .map_err(malformed)
}

pub(super) fn put_state(w: &mut Writer<'_>, state: &ClusterState) {
    w.u128(state.cluster);
    w.node(state.founder);
    w.varint(state.epoch);
    w.u8(state.replicas);
    w.varint(state.partitions);
    w.list(&state.members, |w, member| {
        w.node(member.id);
        w.text(&member.peer_address);
        w.varint(member.weight);
        w.text(&member.zone);
        w.text(&member.dc);
    });
    w.list(&state.keyspaces, |w, definition| {
        w.varint(definition.id.0);
        w.text(&definition.name);
        put_mode(w, definition.mode);
        w.u8(definition.replicas);
    });
    let rings: Vec<&Ring> = state.ring.iter().chain(&state.other_ring).collect();
    let parts = |resize: Resize| if resize.next_mode.is_some() { RESIZE | NEXT_MODE } else { RESIZE };
    w.u8(rings.len() as u8 | state.resize.map_or(0, parts));
    rings.into_iter().for_each(|ring| w.blob(|out| ring.encode(out)));
    if let Some(resize) = state.resize {
        w.varint(resize.keyspace.0);
        w.u8(resize.other_replicas);
        w.flag(resize.is_copying);
        resize.next_mode.into_iter().for_each(|mode| put_mode(w, mode));
    }
}

pub(super) fn state(r: &mut Reader<'_>) -> Option<ClusterState> {
    let mut state = ClusterState {
        cluster: r.u128()?,
        founder: r.node()?,
        epoch: r.varint()?,
        replicas: r.u8()?,
        partitions: r.number()?,
        members: r.list(MEMBERS_MAX, MIN_MEMBER_BYTES, member)?,
        keyspaces: r.list(KEYSPACES_MAX, MIN_KEYSPACE_BYTES, definition)?,
        ring: None,
        other_ring: None,
        resize: None,
    };
    // Esker 0.1.0 supports at most one ring and no resize. Anything more is sent only to nodes that support
    // it.
    let parts = r.u8()?;
    let other_parts = if parts & RESIZE == 0 { parts } else { parts & !(RESIZE | NEXT_MODE) };
    match other_parts {
        0 => {}
        1 => state.ring = Some(ring(r)?),
        2 => (state.ring, state.other_ring) = (Some(ring(r)?), Some(ring(r)?)),
        _ => return r.wrong("the number of rings of a cluster is wrong"),
    }
    if parts & RESIZE != 0 {
        let (keyspace, other_replicas, is_copying) = (keyspace(r)?, r.u8()?, r.flag()?);
        let next_mode = if parts & NEXT_MODE == 0 { None } else { Some(mode(r)?) };
        state.resize = Some(Resize { keyspace, other_replicas, is_copying, next_mode });
    }
    if !state.members.is_sorted_by(|a, b| a.id < b.id) {
        return r.wrong("the members of a cluster are not in order");
    }
    if !state.keyspaces.is_sorted_by(|a, b| a.id < b.id) {
        return r.wrong("the keyspaces of a cluster are not in order");
    }
    Some(state)
}

fn member(r: &mut Reader<'_>) -> Option<MemberRecord> {
    Some(MemberRecord {
        id: r.node()?,
        peer_address: string(r)?,
        weight: r.number()?,
        zone: string(r)?,
        dc: string(r)?,
    })
}

fn definition(r: &mut Reader<'_>) -> Option<KeyspaceDefinition> {
    Some(KeyspaceDefinition { id: keyspace(r)?, name: string(r)?, mode: mode(r)?, replicas: r.u8()? })
}

fn put_mode(w: &mut Writer<'_>, mode: ConflictMode) {
    w.u8(match mode {
        ConflictMode::Causal => CAUSAL,
        ConflictMode::LastWriteWins => LAST_WRITE_WINS,
        ConflictMode::Linearizable => LINEARIZABLE,
    });
}

fn mode(r: &mut Reader<'_>) -> Option<ConflictMode> {
    match r.u8()? {
        CAUSAL => Some(ConflictMode::Causal),
        LAST_WRITE_WINS => Some(ConflictMode::LastWriteWins),
        LINEARIZABLE => Some(ConflictMode::Linearizable),
        _ => r.wrong("the conflict mode of a keyspace is not known"),
    }
}

pub(super) fn put_wanted(w: &mut Writer<'_>, change: &WantedChange) {
    match change {
        WantedChange::DefineKeyspace { name, mode, replicas } => {
            w.u8(DEFINE_KEYSPACE);
            w.text(name);
            put_mode(w, *mode);
            w.u8(*replicas);
        }
        WantedChange::Forget(node) => {
            w.u8(FORGET);
            w.node(*node);
        }
        WantedChange::AllowMove(node) => {
            w.u8(ALLOW_MOVE);
            w.node(*node);
        }
        WantedChange::Replace { member, address } => {
            w.u8(REPLACE);
            w.node(*member);
            w.text(address);
        }
        WantedChange::ChangeKeyspace { name, mode, replicas } => {
            w.u8(CHANGE_KEYSPACE);
            w.text(name);
            w.option(*mode, put_mode);
            w.u8(replicas.unwrap_or(UNCHANGED));
        }
    }
}

pub(super) fn wanted(r: &mut Reader<'_>) -> Option<WantedChange> {
    Some(match r.u8()? {
        DEFINE_KEYSPACE => {
            WantedChange::DefineKeyspace { name: string(r)?, mode: mode(r)?, replicas: r.u8()? }
        }
        FORGET => WantedChange::Forget(r.node()?),
        ALLOW_MOVE => WantedChange::AllowMove(r.node()?),
        REPLACE => WantedChange::Replace { member: r.node()?, address: string(r)? },
        CHANGE_KEYSPACE => WantedChange::ChangeKeyspace {
            name: string(r)?,
            mode: r.option(mode)?,
            replicas: Some(r.u8()?).filter(|replicas| *replicas != UNCHANGED),
        },
        _ => return r.wrong("the wanted change of a cluster is not known"),
    })
}

fn ring(r: &mut Reader<'_>) -> Option<Ring> {
    Ring::decode(r.bytes(usize::MAX)?).ok().or_else(|| r.wrong("the ring of a cluster cannot be read"))
}

pub(super) fn put_join_answer(w: &mut Writer<'_>, answer: &JoinAnswer) {
    w.node(answer.you);
    w.varint(answer.generation);
    put_state(w, &answer.state);
}

pub(super) fn join_answer(r: &mut Reader<'_>) -> Option<JoinAnswer> {
    Some(JoinAnswer { you: r.node()?, generation: r.varint()?, state: state(r)? })
}

pub(super) fn put_member_info(w: &mut Writer<'_>, info: &MemberInfo) {
    let status = &info.status;
    w.node(info.id);
    w.varint(info.generation);
    w.u64(info.incarnation);
    for text in [&info.peer, &info.resp, &info.http, &info.zone, &info.dc] {
        w.text(text);
    }
    w.varint(info.weight);
    w.flag(status.ready);
    w.flag(status.writable);
    w.flag(status.sealed);
    w.varint(status.ring_epoch);
    w.u64(status.ring_digest);
    w.varint(status.hints_waiting);
    w.varint(info.wall_ms);
}

/// Decodes a node's description. Applies gossip's length limit to the strings, because gossip would truncate
/// longer ones.
pub(super) fn member_info(r: &mut Reader<'_>) -> Option<MemberInfo> {
    let text = |r: &mut Reader<'_>| r.text(INFO_TEXT_MAX).map(str::to_owned);
    Some(MemberInfo {
        id: r.node()?,
        generation: r.varint()?,
        incarnation: r.u64()?,
        peer: text(r)?,
        resp: text(r)?,
        http: text(r)?,
        zone: text(r)?,
        dc: text(r)?,
        weight: r.number()?,
        status: Status {
            ready: r.flag()?,
            writable: r.flag()?,
            sealed: r.flag()?,
            ring_epoch: r.varint()?,
            ring_digest: r.u64()?,
            hints_waiting: r.varint()?,
        },
        wall_ms: r.varint()?,
    })
}
