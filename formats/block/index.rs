//! The index. It has an entry for each data block: a separator and the block's [`Handle`].
//!
//! An index block has the same layout as a data block. The key of an index entry is a *separator*: it is
//! greater than the last entry of the previous block, and not greater than the first entry of its own block.
//! The separator is:
//!
//! - for the first block: the table's first user key, with `Trailer::FIRST` (which sorts before all other
//!   trailers);
//! - if the block starts a new user key: the shortest prefix of that key that is greater than the previous
//!   key, with `Trailer::FIRST`;
//! - if the block continues the versions of a user key: the key and trailer of the block's first entry.
//!
//! ```text
//!   one level     root ─► data blocks               if all separators fit into one index block
//!   two levels    root ─► partitions ─► data blocks
//! ```

use crate::block::Block;
use crate::block_builder::BlockBuilder;
use crate::handle::{HANDLE_LEN, Handle};
use esker_table::key::common_len;
use esker_table::{Result, TableError, Trailer};

/// A partition with fewer entries may be this many times as long. Otherwise long separators would put most of
/// the index into the root, which is always in memory.
const FEW_ENTRIES: usize = 8;

/// Returns the separator for a block that begins with `(key, trailer)`. `last` is the last user key of the
/// previous block.
pub(crate) fn separator<'k>(last: Option<&[u8]>, key: &'k [u8], trailer: Trailer) -> (&'k [u8], Trailer) {
    match last {
        None => (key, Trailer::FIRST),
        Some(last) if last == key => (key, trailer),
        Some(last) => (&key[..(common_len(last, key) + 1).min(key.len())], Trailer::FIRST),
    }
}

/// An encoded index partition that is not written yet.
pub(crate) struct Partition {
    /// Its first separator.
    pub(crate) key: Vec<u8>,
    pub(crate) trailer: Trailer,
    pub(crate) body: Vec<u8>,
}

/// Collects separators and handles and divides them into partitions.
pub(crate) struct IndexBuilder {
    done: Vec<Partition>,
    done_bytes: usize,
    current: BlockBuilder,
    limit: usize,
}

impl IndexBuilder {
    pub(crate) fn new(limit: usize) -> IndexBuilder {
        IndexBuilder { done: Vec::new(), done_bytes: 0, current: BlockBuilder::default(), limit }
    }

    pub(crate) fn add(&mut self, key: &[u8], trailer: Trailer, handle: Handle) {
        let limit = if self.current.len() < FEW_ENTRIES { FEW_ENTRIES * self.limit } else { self.limit };
        if !self.current.is_empty() && self.current.estimate_with(key, HANDLE_LEN) > limit {
            self.cut();
        }
        self.current.add(key, trailer, &handle.encode());
    }

    fn cut(&mut self) {
        let (key, trailer) = (self.current.key(0).to_vec(), self.current.trailer(0));
        let mut body = Vec::new();
        self.current.finish(&mut body);
        self.done_bytes += body.len();
        self.done.push(Partition { key, trailer, body });
    }

    /// The approximate length of the index.
    pub(crate) fn estimate(&self) -> usize {
        self.done_bytes + self.current.estimate()
    }

    /// All partitions. If there are several, the index needs a root above them.
    pub(crate) fn finish(mut self) -> Vec<Partition> {
        if !self.current.is_empty() {
            self.cut();
        }
        self.done
    }
}

/// The handle in entry `i` of an index block.
#[inline(always)]
pub(crate) fn handle_at(block: &Block<'_>, i: usize, at: u64) -> Result<Handle> {
    match block.value(i).and_then(Handle::decode) {
        Some(handle) => Ok(handle),
        None => Err(no_handle(i, at)),
    }
}

#[cold]
fn no_handle(i: usize, at: u64) -> TableError {
    TableError::corruption(at, format!("entry {i} of an index block is no handle"))
}
