//! The bodies of the HTTP requests and responses of backups and restores. Pairs are sent as protocol buffers,
//! the rest as JSON.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use esker_cluster::ClusterState;
use esker_cluster::{decode_state, encode_state};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The most bytes of a file that one request reads.
pub(crate) const PIECE_BYTES: u64 = 4 << 20;

/// A [`RestoreBatch`] accepts no more keys once it has this many bytes.
pub(crate) const BATCH_BYTES: usize = 1 << 20;

/// A node's description of the checkpoint that it keeps for a backup.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Listing {
    /// Names the checkpoint in further requests.
    pub(crate) id: String,
    pub(crate) node: String,
    /// The cluster state at the time of the checkpoint, from [`state_to_text`].
    pub(crate) state: String,
    /// The length of each file, by name.
    pub(crate) files: BTreeMap<String, u64>,
    /// Whether the node does not have all its data. Only a forced backup gets a checkpoint of such a node.
    #[serde(default)]
    pub(crate) lacks_data: bool,
}

/// The request that starts a restore.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Announcement {
    /// A string that uniquely identifies the backup.
    pub(crate) backup: String,
    /// Names the backup for an operator.
    pub(crate) description: Option<String>,
    pub(crate) keyspaces: Vec<String>,
}

/// Keys to restore.
#[derive(prost::Message)]
pub(crate) struct RestoreBatch {
    #[prost(message, repeated, tag = "1")]
    pub(crate) pairs: Vec<Pair>,
}

/// A key and its values, the newest last. Several values are siblings.
#[derive(prost::Message)]
pub(crate) struct Pair {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) key: Vec<u8>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) values: Vec<Value>,
}

/// A value, and when it expires, in milliseconds since 1970.
#[derive(PartialEq, prost::Message)]
pub(crate) struct Value {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) bytes: Vec<u8>,
    #[prost(uint64, optional, tag = "2")]
    pub(crate) expires_at: Option<u64>,
}

/// Returns the 128-bit XXH3 hash of `bytes` in hexadecimal.
pub(crate) fn checksum(bytes: &[u8]) -> String {
    format!("{:032x}", xxhash_rust::xxh3::xxh3_128(bytes))
}

pub(crate) fn state_to_text(state: &ClusterState) -> String {
    let mut bytes = Vec::new();
    encode_state(state, &mut bytes);
    STANDARD.encode(bytes)
}

pub(crate) fn state_from_text(text: &str) -> Option<ClusterState> {
    decode_state(&STANDARD.decode(text).ok()?).ok()
}
