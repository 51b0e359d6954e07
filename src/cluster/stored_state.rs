//! The encoding of the cluster state in a store or a backup. `store/RECORD.md` specifies it.
//!
//! [`keep`](crate::formation::keep) prefixes it with flags, the node's promise and the number of undecided
//! keyspaces.

use crate::bytes::{Reader, Writer, append_checksum};
use crate::causality::ConflictMode;
use crate::ring::Ring;
use crate::state::{ClusterState, FormerMembers, MemberRecord, Resize};
use crate::store::{KeyspaceDefinition, KeyspaceId};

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
/// A third flag in that byte. Set if the former members follow.
const FORMER: u8 = 16;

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
/// Says what is wrong, and at which offset, if the bytes are not what [`encode_state`] writes.
pub fn decode_state(bytes: &[u8]) -> Result<ClusterState, String> {
    let covered = match bytes.split_last_chunk() {
        Some((covered, crc)) if crc32c::crc32c(covered).to_le_bytes() == *crc => covered,
        _ => return Err("its checksum does not fit".to_owned()),
    };
    Reader::new(covered)
        .whole(|r| match r.u8()? {
            STATE_VERSION => state(r),
            _ => r.wrong("the state of the cluster is written in a version that this node does not read"),
        })
        .map_err(|flaw| format!("{}, at byte {}", flaw.what, flaw.at))
}

/// The invariant that a stored or received state violates, if any.
pub(crate) fn flaw_of(state: &ClusterState) -> Option<&'static str> {
    if !state.members.is_sorted_by(|a, b| a.id < b.id) {
        Some("the members of a cluster are not in order")
    } else if !state.keyspaces.is_sorted_by(|a, b| a.id < b.id) {
        Some("the keyspaces of a cluster are not in order")
    } else if state.ring.is_none() && state.other_ring.is_some() {
        Some("a cluster has a second ring, but no first")
    } else {
        None
    }
}

fn put_state(w: &mut Writer<'_>, state: &ClusterState) {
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
    let has_former = state.former != FormerMembers::unknown_until(state.epoch);
    w.u8(rings.len() as u8 | state.resize.map_or(0, parts) | if has_former { FORMER } else { 0 });
    rings.into_iter().for_each(|ring| w.blob(|out| ring.encode(out)));
    if let Some(resize) = state.resize {
        w.varint(resize.keyspace.0);
        w.u8(resize.other_replicas);
        w.flag(resize.is_copying);
        resize.next_mode.into_iter().for_each(|mode| put_mode(w, mode));
    }
    if has_former {
        w.varint(state.former.since);
        w.list(&state.former.left, |w, node| w.node(*node));
        w.list(&state.former.forgotten, |w, node| w.node(*node));
    }
}

fn state(r: &mut Reader<'_>) -> Option<ClusterState> {
    let mut state = ClusterState {
        cluster: r.u128()?,
        founder: r.node()?,
        epoch: r.varint()?,
        replicas: r.u8()?,
        partitions: r.number()?,
        members: r.list(MIN_MEMBER_BYTES, member)?,
        keyspaces: r.list(MIN_KEYSPACE_BYTES, definition)?,
        ring: None,
        other_ring: None,
        resize: None,
        former: FormerMembers::default(),
    };
    let flags = r.u8()?;
    let parts = flags & !FORMER;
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
    state.former = if flags & FORMER == 0 { FormerMembers::unknown_until(state.epoch) } else { former(r)? };
    match flaw_of(&state) {
        Some(flaw) => r.wrong(flaw),
        None => Some(state),
    }
}

fn former(r: &mut Reader<'_>) -> Option<FormerMembers> {
    let since = r.varint()?;
    let left = r.list(size_of::<u64>(), Reader::node)?;
    let forgotten = r.list(size_of::<u64>(), Reader::node)?;
    Some(FormerMembers { since, left, forgotten })
}

fn keyspace(r: &mut Reader<'_>) -> Option<KeyspaceId> {
    r.number().map(KeyspaceId)
}

fn member(r: &mut Reader<'_>) -> Option<MemberRecord> {
    Some(MemberRecord {
        id: r.node()?,
        peer_address: r.text()?,
        weight: r.number()?,
        zone: r.text()?,
        dc: r.text()?,
    })
}

fn definition(r: &mut Reader<'_>) -> Option<KeyspaceDefinition> {
    Some(KeyspaceDefinition { id: keyspace(r)?, name: r.text()?, mode: mode(r)?, replicas: r.u8()? })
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

fn ring(r: &mut Reader<'_>) -> Option<Ring> {
    Ring::decode(r.bytes()?).ok().or_else(|| r.wrong("the ring of a cluster cannot be read"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::encoding::testing::cluster_state;

    #[test]
    fn cluster_states_round_trip_and_are_checked() {
        for seed in 0..100 {
            let state = cluster_state(seed);
            let mut bytes = b"before".to_vec();
            encode_state(&state, &mut bytes);
            let bytes = bytes.split_off(6);
            assert_eq!(decode_state(&bytes), Ok(state));
            for at in 0..bytes.len() {
                assert!(decode_state(&bytes[..at]).is_err());
                let mut changed = bytes.clone();
                changed[at] ^= 0x10;
                assert!(decode_state(&changed).is_err());
            }
            let mut later = bytes[..bytes.len() - 4].to_vec();
            later[0] = 2;
            append_checksum(&mut later, 0);
            assert!(decode_state(&later).unwrap_err().contains("version"));
        }
    }
}
