//! The store of a node: records with version vectors, the node's identity, and hints, on top of the engine.
//!
//! ```text
//!   keyspace of the engine   key                                      value
//!   esker.node               identity, keyspaces, cluster             the identity, the keyspaces and the cluster state
//!                            marks                                    the known marks of the members
//!                            condition                                the directory info
//!                            settlement                               the progress towards settled periods
//!                            promises                                 a ballot above all promises; see `votes`
//!                            left                                     empty: the node has left its cluster
//!                            gained                                   leaves that may lack earlier writes; see `watermark`
//!                            dirty/ ‖ target 8 ‖ bucket 2             empty: hints for this part of the ring did not fit
//!   esker.hints              target 8 ‖ keyspace 4 ‖ storage key      a hint
//!   NAME.heads               storage key = token 8 ‖ user key         the record of the key, with short values
//!   NAME.bodies              storage key ‖ actor 8 ‖ counter 8        a longer value
//!                            cleared, untidy, deleted                 the clears of the keyspace; see `replicated`
//! ```
//! Numbers in keys are big-endian.
//!
//! [`Store`] holds the parts below. Each imports only from those above it in this table.
//!
//! | part | its type | purpose |
//! |---|---|---|
//! | `engine` | `Engine` | the ways to read and write the engine |
//! | `record` | `HeadRecord` | the bytes of a record, and scans that pass damage |
//! | `watermark` | `Watermark` | which tombstones and expired values no replica needs |
//! | `identity` | `Author`, `Marks` | who the store is, and the dots of its writes |
//! | `digests` | `RangeDigests` | digests of key ranges, for comparing replicas |
//! | `replicated` | `ReplicatedKeyspace` | an open keyspace: reads without locks, clears, the count of keys |
//! | `keys` | `Records` | the locks of keys, and every write of a record |
//! | `hints` | `Hints` | writes for absent replicas |
//! | `votes` | `Acceptor` | Paxos for linearizable keyspaces |
//! | `progress` | `Progress` | moves the watermark |
//! | `placement` | `Placement` | the keyspaces and leaves that the cluster state gives the store |
//! | `damage` | `Mender` | brings back damaged records and tables |
//!
//! `RECORD.md` describes the encoding of a record:
//!
#![doc = include_str!("RECORD.md")]

mod cold;
mod config;
mod damage;
mod digests;
mod engine;
mod execute;
mod failure;
mod hints;
mod identity;
mod journals;
mod keys;
mod keyspace;
mod layout;
mod lock;
mod offline;
mod operation;
mod placement;
mod progress;
mod record;
mod replicated;
mod single_copy;
#[allow(clippy::module_inception, reason = "the main type has the name of its module")]
mod store;
#[cfg(test)]
mod tests;
mod votes;
mod watermark;

pub use cold::Probe;
pub use config::StoreConfig;
pub use digests::{
    DIGEST_COLLECTOR_NAME, DigestRange, FANOUT, KeyDigest, KeyList, LAST_DEPTH, LISTED_KEYS, Parts,
};
pub use failure::{OpenError, StoreFailure};
pub use identity::{Continuity, Identity};
pub use keyspace::{KeyspaceDefinition, KeyspaceId};
pub use layout::{
    INTERNAL_KIND, LEAVES, MAX_USER_KEY_LEN, REPLICATED_KIND, counted_pair_bytes, is_collection_page,
    is_internal,
};
pub(crate) use layout::{first_key, leaf_of, storage_key_of};
pub use offline::{DirectoryOptions, Offline};
#[cfg(test)]
pub(crate) use operation::sibling_of;
pub use operation::{
    Change, CopiedLeaves, CopiedRecords, Copy, GapList, Gaps, Hint, HintKey, Page, Proposed, Record,
    StoreOperation, StoreOutcome, Vote,
};
pub use replicated::Value;
pub use replicated::options::options_for;
pub use replicated::pages::Keys;
pub(crate) use replicated::pages::{COPIED_RECORDS, MAX_COPIED_RECORDS, PAGE_BYTES};
pub use replicated::size::DataSize;
pub use single_copy::{KeyVersion, Pair, Seen, Swept, Update};
pub use store::Store;
pub(crate) use votes::{MAX_ATOMIC_BYTES, journal};
pub(crate) use watermark::add_leaves;
pub use watermark::{KeyspaceLeaves, LoneWrites, PREV_FOLD_NAME, Settlement};
