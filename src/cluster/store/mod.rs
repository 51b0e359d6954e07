//! The store of a node: records with version vectors, the node's identity, and hints, on top of the engine.
//!
//! ```text
//!   keyspace of the engine   key                                      value
//!   esker.node               identity, keyspaces, cluster             the identity, the keyspaces and the cluster state
//!                            marks                                    the known marks of the members
//!                            condition                                the directory info
//!                            settlement                               the progress towards settled periods
//!                            promises                                 a ballot above all promises; see `votes.rs`
//!                            left                                     empty: the node has left its cluster
//!                            gained                                   leaves that may lack earlier writes; see `gained.rs`
//!                            dirty/ ‖ target 8 ‖ bucket 2             empty: hints for this part of the ring did not fit
//!   esker.hints              target 8 ‖ keyspace 4 ‖ storage key      a hint
//!   NAME.heads               storage key = token 8 ‖ user key         the record of the key, with short values
//!   NAME.bodies              storage key ‖ actor 8 ‖ counter 8        a longer value
//!                            cleared, untidy, deleted                 the clears of the keyspace; see `clear.rs`
//! ```
//! Numbers in keys are big-endian. `RECORD.md` describes the encoding of a record:
//!
#![doc = include_str!("RECORD.md")]
//!
//! The keys are divided into *stripes*, with one lock each. A write locks the stripe of its key before it reads the record,
//! and unlocks it once the engine has the new record. So each read-modify-write is atomic. The new record may not be durable
//! yet when the stripe is unlocked.

mod clear;
mod digests;
mod directory_info;
mod failure;
mod fold;
mod gained;
mod given_up;
mod head_record;
mod heal;
mod hint_record;
mod hints;
mod identity;
pub(crate) mod journal;
mod key_count;
mod keyspace;
mod keyspace_options;
mod layout;
mod left;
mod marks;
mod mending;
mod multi_key;
mod newest;
mod offline;
mod open;
mod operation;
mod pages;
mod put_all;
mod reader;
mod records;
mod registry;
mod replicated;
mod settlement;
mod single_key;
mod size;
#[allow(clippy::module_inception, reason = "the main type has the name of its module")]
mod store;
mod sweep;
#[cfg(test)]
mod tests;
mod votes;

pub use digests::{
    DIGEST_COLLECTOR_NAME, DigestRange, FANOUT, KeyDigest, KeyList, LAST_DEPTH, LEAVES, LISTED_KEYS, Parts,
};
pub use fold::PREV_FOLD_NAME;
pub use gained::{KeyspaceLeaves, add_leaves};
pub use identity::{Continuity, Identity};
pub use keyspace::{KeyspaceDefinition, KeyspaceId};
pub use layout::{INTERNAL_KIND, MAX_USER_KEY_LEN, REPLICATED_KIND, is_internal, options_for};
pub use multi_key::{KeyVersion, Seen, Value};
pub use offline::{DirectoryOptions, Offline};
pub use open::{OpenError, StoreConfig};
pub use operation::{
    Change, CopiedLeaves, Copy, Hint, HintKey, Page, Record, StoreFailure, StoreOperation, StoreOutcome,
};
pub use pages::Keys;
pub(crate) use pages::{COPIED_RECORDS, PAGE_BYTES, first_key};
pub use put_all::Pair;
pub(crate) use records::sibling_of;
pub use settlement::Settlement;
pub use single_key::Update;
pub use size::DataSize;
pub use store::Store;
pub use sweep::Swept;
pub(crate) use votes::MAX_ATOMIC_BYTES;
pub use votes::Vote;
