//! [`Cuts`]: keys that divide a table into parts of similar size.

use crate::Result;

/// Chooses split points among candidates that come in ascending order.
#[derive(Debug)]
pub struct Cuts {
    parts: usize,
    total: u64,
    keys: Vec<Vec<u8>>,
}

impl Cuts {
    /// Creates a chooser that divides `total` bytes into `parts` parts.
    pub fn new(parts: usize, total: u64) -> Cuts {
        Cuts { parts, total, keys: Vec::new() }
    }

    /// Offers the key at file position `offset` as a split point. Accepts it if the part before it is large
    /// enough. Calls `key` to get the key only in that case.
    ///
    /// # Errors
    /// Returns any error from `key`.
    pub fn offer(&mut self, offset: u64, key: impl FnOnce() -> Result<Vec<u8>>) -> Result<()> {
        let cut = self.keys.len() + 1;
        if cut >= self.parts
            || u128::from(offset) * (self.parts as u128) < u128::from(self.total) * cut as u128
        {
            return Ok(());
        }
        let key = key()?;
        if self.keys.last().is_none_or(|last| *last < key) {
            self.keys.push(key);
        }
        Ok(())
    }

    /// Whether there are enough split points.
    pub fn is_full(&self) -> bool {
        self.keys.len() + 1 >= self.parts
    }

    /// Returns the chosen split points that are greater than `first`, the table's first user key. A split at
    /// the first key is useless, because all entries would lie on one side.
    pub fn above(mut self, first: &[u8]) -> Vec<Vec<u8>> {
        self.keys.retain(|key| key.as_slice() > first);
        self.keys
    }
}
