//! [`IndexWalk`]: goes from data block to data block.

use crate::block::Block;
use crate::handle::Handle;
use crate::index::handle_at;
use crate::reader::BlockTable;
use esker_table::{ReadOptions, Result, Slice, Trailer};

/// A position in the index, which can move from data block to data block in both directions.
///
/// When a method has returned a handle, `pos` is the index of that handle's entry in `body`. After any other
/// result, the walk has no position, and only `seek`, `first` and `last` may be called.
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

    /// Moves to the block that may hold the first entry at or after `(user_key, trailer)`. If all entries of
    /// that block are smaller, the wanted entry is the first one of the next block.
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
