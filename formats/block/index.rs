//! The index. It has an entry for each data block: a separator and the block's [`Handle`].
//!
//! An index block has the same layout as a data block. The key of an index entry is a *separator*: it is greater than
//! the last entry of the previous block, and not greater than the first entry of its own block. The separator is:
//!
//! - for the first block: the table's first user key, with `Trailer::FIRST` (which sorts before all other trailers);
//! - if the block starts a new user key: the shortest prefix of that key that is greater than the previous key, with
//!   `Trailer::FIRST`;
//! - if the block continues the versions of a user key: the key and trailer of the block's first entry.
//!
//! ```text
//!   one level     root ─► data blocks               if all separators fit into one index block
//!   two levels    root ─► partitions ─► data blocks
//! ```

use crate::block::Block;
use crate::block_builder::BlockBuilder;
use crate::handle::{HANDLE_LEN, Handle};
use crate::reader::BlockTable;
use esker_table::key::common_len;
use esker_table::{ReadOptions, Result, Slice, TableError, Trailer};

/// Returns the separator for a block that begins with `(key, trailer)`. `last` is the last user key of the previous block.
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
        if !self.current.is_empty() && self.current.estimate_with(key, HANDLE_LEN) > self.limit {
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
pub(crate) fn handle_at(block: &Block<'_>, i: usize, at: u64) -> Result<Handle> {
    match block.value(i).and_then(Handle::decode) {
        Some(handle) => Ok(handle),
        None => Err(TableError::corruption(at, format!("entry {i} of an index block is no handle"))),
    }
}

/// A position in the index, which can move from data block to data block in both directions.
///
/// When a method has returned a handle, `pos` is the index of that handle's entry in `body`. After any other result,
/// the walk has no position, and only `seek`, `first` and `last` may be called.
pub(crate) struct IndexWalk {
    /// The number of the current partition, if there are two levels.
    partition: usize,
    body: Slice,
    at: u64,
    pos: usize,
}

impl IndexWalk {
    pub(crate) fn new() -> IndexWalk {
        IndexWalk { partition: 0, body: Slice::new(), at: 0, pos: 0 }
    }

    /// Moves to the block that may hold the first entry at or after `(user_key, trailer)`. If all entries of that
    /// block are smaller, the wanted entry is the first one of the next block.
    pub(crate) fn seek(
        &mut self,
        table: &BlockTable,
        user_key: &[u8],
        trailer: Trailer,
        options: &ReadOptions,
    ) -> Result<Option<Handle>> {
        let Some(root) = table.root()? else { return Ok(None) };
        let partition = if table.levels() == 1 { 0 } else { root.ok(root.floor(user_key, trailer))? };
        self.load(table, partition, options)?;
        let block = Block::parse(&self.body, self.at)?;
        self.pos = block.ok(block.floor(user_key, trailer))?;
        handle_at(&block, self.pos, self.at).map(Some)
    }

    /// Goes to the first block.
    pub(crate) fn first(&mut self, table: &BlockTable, options: &ReadOptions) -> Result<Option<Handle>> {
        if table.root()?.is_none() {
            return Ok(None);
        }
        self.load(table, 0, options)?;
        self.pos = 0;
        self.handle().map(Some)
    }

    /// Goes to the last block.
    pub(crate) fn last(&mut self, table: &BlockTable, options: &ReadOptions) -> Result<Option<Handle>> {
        let Some(root) = table.root()? else { return Ok(None) };
        self.load(table, if table.levels() == 1 { 0 } else { root.len() - 1 }, options)?;
        self.pos = Block::parse(&self.body, self.at)?.len() - 1;
        self.handle().map(Some)
    }

    /// Goes to the next block.
    pub(crate) fn next(&mut self, table: &BlockTable, options: &ReadOptions) -> Result<Option<Handle>> {
        if self.pos + 1 < Block::parse(&self.body, self.at)?.len() {
            self.pos += 1;
            return self.handle().map(Some);
        }
        match table.root()? {
            Some(root) if table.levels() == 2 && self.partition + 1 < root.len() => {
                self.load(table, self.partition + 1, options)?;
                self.pos = 0;
                self.handle().map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Goes to the previous block.
    pub(crate) fn prev(&mut self, table: &BlockTable, options: &ReadOptions) -> Result<Option<Handle>> {
        if self.pos > 0 {
            self.pos -= 1;
            return self.handle().map(Some);
        }
        if table.levels() == 1 || self.partition == 0 {
            return Ok(None);
        }
        self.load(table, self.partition - 1, options)?;
        self.pos = Block::parse(&self.body, self.at)?.len() - 1;
        self.handle().map(Some)
    }

    /// The separator of the current block.
    pub(crate) fn separator(&self) -> Result<(Vec<u8>, Trailer)> {
        let block = Block::parse(&self.body, self.at)?;
        Ok((block.key_vec(self.pos)?, block.trailer(self.pos)))
    }

    /// Whether the current separator has this user key.
    pub(crate) fn is_at(&self, user_key: &[u8]) -> Result<bool> {
        let block = Block::parse(&self.body, self.at)?;
        block.ok(block.is_key(self.pos, user_key))
    }

    fn handle(&self) -> Result<Handle> {
        handle_at(&Block::parse(&self.body, self.at)?, self.pos, self.at)
    }

    fn load(&mut self, table: &BlockTable, partition: usize, options: &ReadOptions) -> Result<()> {
        (self.body, self.at) = table.partition(partition, options)?;
        self.partition = partition;
        Ok(())
    }
}
