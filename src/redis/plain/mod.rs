//! [`PlainKeyspace`]: the interface, implemented on a keyspace of the engine.

mod keyspace;
mod locks;
mod scan;
mod watch;

pub use keyspace::PlainKeyspace;
