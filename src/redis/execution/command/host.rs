//! [`Host`]: what a connection gets from the program that runs it.

use super::row::Row;
use crate::error_reply::ErrorReply;
use crate::keyspace::Keyspace;
use std::any::Any;
use std::sync::Arc;

/// The databases and the rights of one connection. The program's own commands can downcast it to reach the
/// rest of the program.
pub trait Host: Any + Send {
    /// The keyspace that the database with this number has now. There must be a database 0.
    fn keyspace(&self, database: usize) -> Option<Arc<dyn Keyspace>>;

    /// Returns a host with the same user and settings, for commands that run on another thread.
    fn fork(&self) -> Box<dyn Host>;

    /// Checks that the user may run a command on a database.
    fn check_rights(&self, _command: &Row, _database: usize) -> Result<(), ErrorReply> {
        Ok(())
    }

    /// Checks that the user may run `subcommand`, which affects other connections.
    fn check_unrestricted(&self, _subcommand: &str) -> Result<(), ErrorReply> {
        Ok(())
    }

    /// Where a [`Remote`](crate::keyspace::Remote) keyspace collects the requests of a pipeline. `None` if
    /// there is no such keyspace.
    fn requests(&mut self) -> Option<&mut dyn Any> {
        None
    }

    /// Whether earlier commands wait for such requests. The current command must then add its own to them, or
    /// wait.
    fn has_requests(&self) -> bool {
        false
    }

    /// Says that a command needs to run atomically in a database. It may be said several times, and also if
    /// it is then refused.
    fn note_atomic(&self, _database: usize) {}

    /// Counts the calls and errors in a transaction or script of the command with this index in the table.
    fn count_calls(&self, _command: usize, _calls: u64, _errors: u64) {}

    /// Says that a key is about to be read for a client that [tracks](crate::Session::is_tracking) its reads.
    /// It may be said twice.
    fn will_read(&self, _database: usize, _key: &[u8]) {}

    /// Whether the program is stopping. Scripts then stop too.
    fn is_stopping(&self) -> bool {
        false
    }
}

/// A single database, on which everybody may do everything.
impl<K: Keyspace> Host for Arc<K> {
    fn keyspace(&self, database: usize) -> Option<Arc<dyn Keyspace>> {
        (database == 0).then(|| self.clone() as _)
    }

    fn fork(&self) -> Box<dyn Host> {
        Box::new(self.clone())
    }
}
