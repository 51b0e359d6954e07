//! [`PlainKeyspace`]: the interface, implemented on a keyspace of the engine.

mod keyspace;
mod scan;
mod watch;

pub use keyspace::PlainKeyspace;
