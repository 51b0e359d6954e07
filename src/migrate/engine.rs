//! [`Engine`]: whose files these are.

use std::fmt;

/// Another storage engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Engine {
    /// LevelDB, and the forks and ports that keep its files.
    LevelDb,
    /// RocksDB.
    RocksDb,
}

impl fmt::Display for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Engine::LevelDb { "LevelDB" } else { "RocksDB" })
    }
}
