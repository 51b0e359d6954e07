//! The methods that maintain an open store: flushes, compactions, encryption keys and scrubbing.

mod compactions;
mod damaged;
mod keys;
mod scrubbing;

pub use damaged::UnreadableTable;
