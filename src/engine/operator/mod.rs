//! Merge operators: change a value without reading it first.
//!
//! [`Keyspace::merge`](crate::Keyspace::merge) stores an *operand*, such as "add 1". The keyspace's
//! [`MergeOperator`] applies the operands of a key to its value when the key is read, flushed or compacted.
//! [`Counter`], [`CheckedCounter`], [`Append`] and [`Set`] are built in, so every program, including the
//! `esker` command, can read and compact keyspaces that use them.

mod built_in;
mod operands;

pub use built_in::{Append, CheckedCounter, Counter, Set};

pub(crate) use built_in::{adds, by_name, has_reserved_name, is_built_in};
pub(crate) use operands::Operands;

use std::any::Any;
use std::fmt;

/// Applies operands to values.
///
/// Its methods must depend only on their arguments. The engine calls them on the threads of readers and on
/// its background threads, and may apply the same operands more than once, each time to the same value.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// use esker::{KeyspaceOptions, operator::MergeOperator};
/// use std::sync::Arc;
///
/// /// Keeps the greatest of all values.
/// struct Greatest;
///
/// impl MergeOperator for Greatest {
///     fn name(&self) -> &str {
///         "greatest"
///     }
///
///     fn merge(&self, _key: &[u8], value: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String> {
///         Ok(operands.iter().copied().chain(value).max().unwrap_or_default().to_vec())
///     }
///
///     fn combine(&self, key: &[u8], operands: &[&[u8]]) -> Option<Vec<u8>> {
///         self.merge(key, None, operands).ok()
///     }
/// }
///
/// let seen = db.keyspace_or_create("last-seen", KeyspaceOptions::new().merge_operator(Arc::new(Greatest)))?;
/// seen.merge("ada", "2031-05-02")?;
/// seen.merge("ada", "2031-04-30")?;
/// assert_eq!(seen.get("ada")?.unwrap(), "2031-05-02");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait MergeOperator: Any + Send + Sync {
    /// The name of the operator, recorded with the keyspace. The keyspace then rejects any operator with a
    /// different name. Names that begin with `esker.` are refused: they are reserved for the built-in
    /// operators.
    fn name(&self) -> &str;

    /// Applies `operands`, oldest first, to `value`, which is `None` if the key has none. There is at least
    /// one operand. Applying them in several calls must give the same result as applying them in one.
    ///
    /// # Errors
    /// Returns a message that says what is wrong with the value or an operand. Reads of the key then fail
    /// with [`Error::Unmergeable`](crate::Error::Unmergeable) until the key is put or deleted. Compactions
    /// keep its entries. A panic has the same effect.
    fn merge(&self, key: &[u8], value: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String>;

    /// Returns one operand with the same effect as `operands`, which come oldest first. Flushes and
    /// compactions call this if the value is in a table that is not among their inputs. The default, `None`,
    /// keeps the operands until there are enough of them to look up the value.
    fn combine(&self, key: &[u8], operands: &[&[u8]]) -> Option<Vec<u8>> {
        let _ = (key, operands);
        None
    }

    /// Checks an operand before it is written. The default accepts all.
    ///
    /// # Errors
    /// Returns a message that says what is wrong with the operand. The write is then refused.
    fn check(&self, operand: &[u8]) -> Result<(), String> {
        let _ = operand;
        Ok(())
    }
}

impl fmt::Debug for dyn MergeOperator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MergeOperator({})", self.name())
    }
}
