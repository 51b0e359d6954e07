//! The on-disk encoding of the cluster state. The record also holds the node's promise (see `leadership`),
//! and says which parts of the state a majority has stored.
//!
//! ```text
//!   ┌───────┬──────────────────┬──────────────────┬─────────────────────────────────┐
//!   │ flags │ promised epoch 8 │ undecided 1      │ state, see `stored_state`       │
//!   │   1   │ if flag 2 is set │ if flag 8 is set │                                 │
//!   └───────┴──────────────────┴──────────────────┴─────────────────────────────────┘
//!   flags: 1 a majority is known to have the sealed ring, 2 there is a promise, 4 the node may have forgotten promises,
//!          8 a majority may lack the newest keyspaces
//! ```

use crate::bytes::Reader;
use crate::state::ClusterState;
use crate::stored_state::{decode_state, encode_state};

const CONFIRMED: u8 = 1;
const PROMISED: u8 = 2;
const FORGETFUL: u8 = 4;
const UNDECIDED: u8 = 8;

/// A cluster state that the store has kept, and whether a majority is known to have the sealed ring.
pub(crate) type StoredState = (ClusterState, bool);

/// A node's promise to reject older cluster states. The node makes the promise durable before it tells other
/// nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Promise {
    /// The node accepts no state from before this epoch.
    pub epoch: u64,
    /// Whether the node may have forgotten later promises, because its directory was lost or is an older
    /// copy.
    pub is_forgetful: bool,
}

/// What a node stores beside the cluster state about the members' agreement on that state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Decisions {
    /// What the node has promised.
    pub promise: Promise,
    /// How many of the newest keyspaces a majority may not have stored yet. These keyspaces cannot be used
    /// until a majority has.
    pub undecided: u8,
}

/// Encodes a cluster state for the store. `confirmed` says whether a majority is known to have the sealed
/// ring.
pub fn keep(state: &ClusterState, confirmed: bool) -> Vec<u8> {
    keep_with(state, confirmed, Decisions::default())
}

/// Like `keep`, but also encodes `decisions`.
pub(super) fn keep_with(state: &ClusterState, confirmed: bool, decisions: Decisions) -> Vec<u8> {
    let Decisions { promise, undecided } = decisions;
    let flags = [
        (confirmed, CONFIRMED),
        (promise.epoch > 0, PROMISED),
        (promise.is_forgetful, FORGETFUL),
        (undecided > 0, UNDECIDED),
    ];
    let mut bytes = vec![flags.iter().filter(|(set, _)| *set).map(|(_, flag)| flag).sum()];
    if promise.epoch > 0 {
        bytes.extend_from_slice(&promise.epoch.to_le_bytes());
    }
    if undecided > 0 {
        bytes.push(undecided);
    }
    encode_state(state, &mut bytes);
    bytes
}

/// Decodes the cluster state that [`keep`] encoded, and whether a majority is known to have the sealed ring.
///
/// # Errors
/// If the bytes are damaged.
pub fn kept(bytes: &[u8]) -> Result<(ClusterState, bool), String> {
    split(bytes).map(|(state, confirmed, _)| (state, confirmed))
}

/// Decodes the decisions that are stored with the cluster state.
/// [`Node::with_decisions`](crate::Node::with_decisions) takes them.
///
/// # Errors
/// If the bytes are damaged.
pub fn kept_decisions(bytes: &[u8]) -> Result<Decisions, String> {
    split(bytes).map(|(.., decisions)| decisions)
}

fn split(bytes: &[u8]) -> Result<(ClusterState, bool, Decisions), String> {
    let early = || "the state of the cluster ends too early".to_owned();
    let mut r = Reader::new(bytes);
    let flags = r.u8().ok_or_else(early)?;
    let epoch = if flags & PROMISED == 0 { 0 } else { r.u64().ok_or_else(early)? };
    let undecided = if flags & UNDECIDED == 0 { 0 } else { r.u8().ok_or_else(early)? };
    let decisions = Decisions { promise: Promise { epoch, is_forgetful: flags & FORGETFUL != 0 }, undecided };
    let state = decode_state(&bytes[r.offset()..])
        .map_err(|e| format!("the state of the cluster is damaged: {e}"))?;
    Ok((state, flags & CONFIRMED != 0, decisions))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::encoding::testing::cluster_state;

    #[test]
    fn what_is_kept_is_found_again() {
        let state = cluster_state(1);
        for (epoch, is_forgetful, undecided) in
            [(0, false, 0), (1024, false, 0), (0, true, 2), (u64::MAX, true, 255)]
        {
            let decisions = Decisions { promise: Promise { epoch, is_forgetful }, undecided };
            for confirmed in [false, true] {
                let bytes = keep_with(&state, confirmed, decisions);
                assert_eq!(kept(&bytes), Ok((state.clone(), confirmed)));
                assert_eq!(kept_decisions(&bytes), Ok(decisions));
                // Damaged bytes are reported.
                (0..bytes.len()).for_each(|len| assert!(kept(&bytes[..len]).is_err(), "{len}"));
            }
        }
        assert_eq!(keep(&state, true)[0], 1, "as 0.1.0 wrote it");
    }
}
