//! Redis transactions and collections on replicated keyspaces.
//!
#![doc = include_str!("README.md")]
//!
//! | file | purpose |
//! |---|---|
//! | `linearizable`, `assumed` | the attempts of a command; what one takes its keys to hold |
//! | `pages`, `claims` | the pages of collections; what keeps new ones from the collector |
//! | `rounds`, `receipt`, `carried` | commands that share a compare-and-set; its outcome if the answer is lost |
//! | `fetched`, `responses` | keys that were read in advance; the node's responses as replies |
//! | `connection`, `env` | what the program around supplies |
#![forbid(unsafe_code)]

mod assumed;
mod carried;
mod claims;
mod connection;
mod env;
pub mod fetched;
pub mod linearizable;
pub mod pages;
mod receipt;
pub mod responses;
mod rounds;

pub use connection::Connection;
pub use env::Env;
pub use receipt::Receipts;
pub use rounds::Rounds;
