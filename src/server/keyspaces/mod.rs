//! The kinds of keyspace below the Redis commands. Each implements [`esker_redis::keyspace`], and [`Choice`]
//! picks one.
//!
//! | kind | reads and blind writes | transactions |
//! |---|---|---|
//! | plain | in `esker-redis` | in `esker-redis` |
//! | absent | [`absent`] | [`absent`] |
//! | single copy | [`single_copy`] | [`single_copy`], under the store's locks |
//! | quorum | [`replicas`] | [`quorum`], not atomic |
//! | linearizable | [`replicas`] | [`esker_replicated::linearizable`], as a compare-and-set |
//!
//! [`esker_replicated::pages`] stores the pages of large collections, and [`page_gc`] removes those that are
//! no longer used.

mod absent;
mod choice;
mod key_scan;
mod node_requests;
mod page_gc;
mod quorum;
mod replicas;
mod replicated;
mod requester;
mod siblings;
mod single_copy;

pub(crate) use choice::{Choice, Kind};
pub(crate) use esker_replicated::responses::{NO_KEYSPACE, STOPPING, found};
pub(crate) use key_scan::{first_of_slot, keys_in_slot};
pub(crate) use node_requests::{KEEP_BUFFER, MAX_NODE_REQUESTS, NodeRequests, OUTPUT_CHUNK};
pub(crate) use page_gc::collect_pages;
pub(crate) use replicated::Replicated;
pub(crate) use requester::Levels;
