//! [`Table`]: an open table. It keeps its index in memory, and the partitions of an index in the block cache.

use super::block::Block;
use super::file::{BlockFile, Handle, Lazy};
use super::index::Index;
use super::parts::{OWN_PROPERTIES, Parts};
use esker_table::key::{self, MAX_KEY_LEN, MAX_SEQNO, MAX_VALUE_LEN};
use esker_table::{
    Found, Fragments, Properties, RangeTombstone, ReadOptions, Result, SeqNo, Slice, TableError, Trailer,
};
use std::sync::Arc;

/// Rules out keys that a table lacks. These filters hash keys in their own ways, so
/// [`esker_table::TableReader::may_contain`] cannot use them.
pub trait Filter: Send + Sync {
    /// Whether the table may have the key.
    ///
    /// # Errors
    /// If the filter cannot be read.
    fn table_may_have(&self, _file: &BlockFile, _user_key: &[u8]) -> Result<bool> {
        Ok(true)
    }

    /// Whether this data block may have the key.
    ///
    /// # Errors
    /// If the filter cannot be read.
    fn block_may_have(&self, _file: &BlockFile, _block: Handle, _user_key: &[u8]) -> Result<bool> {
        Ok(true)
    }

    /// The memory that it holds, in bytes.
    fn heap_bytes(&self) -> usize;
}

/// An open table.
pub struct Table {
    pub(super) file: BlockFile,
    pub(super) parts: Parts,
    pub(super) filter: Option<Box<dyn Filter>>,
    pub(super) properties: Properties,
    pub(super) index: Lazy<Index>,
    pub(super) tombstones: Lazy<Arc<Fragments>>,
}

/// A data block in the index.
#[derive(Clone)]
pub(super) struct IndexPlace {
    partition: usize,
    /// That partition, or the whole index.
    pub(super) blocks: Index,
    pub(super) number: usize,
    pub(super) handle: Handle,
}

impl Table {
    /// Opens a table. `known` has what the format can tell about one that another engine has written.
    ///
    /// # Errors
    /// `Corruption`, `Unsupported`, `Io`.
    pub fn open(
        file: BlockFile,
        parts: Parts,
        filter: Option<Box<dyn Filter>>,
        known: Option<Properties>,
    ) -> Result<Table> {
        let own = parts
            .find(OWN_PROPERTIES)
            .map(|at| Properties::decode(&file.meta(at)?, at.offset))
            .transpose()?;
        let (properties, index, tombstones) = Default::default();
        let mut table = Table { file, parts, filter, properties, index, tombstones };
        let is_partial = own.is_none();
        table.properties = own.or(known).map_or_else(|| table.estimate(), Ok)?;
        table.properties.is_partial = is_partial;
        Ok(table)
    }

    /// Estimates the number of entries from the block in the middle. A read that needs this block reports its
    /// damage.
    fn estimate(&self) -> Result<Properties> {
        let (index, mut estimate) = (self.index()?, Properties::default());
        let count =
            |handle: Handle| Some(Block::parse(&self.data(handle).ok()?, 0).ok()?.pairs().ok()?.len());
        estimate.data_blocks = index.len() as u64;
        estimate.entries = estimate.data_blocks
            * index.handle(index.len().saturating_sub(1) / 2).and_then(count).unwrap_or(1) as u64;
        Ok(estimate)
    }

    #[inline]
    fn index(&self) -> Result<&Index> {
        self.index.get_or(|| Index::read(&self.file, self.parts.index, self.parts.shape))
    }

    /// The data blocks of a partition, if it exists. An index without partitions counts as partition 0.
    fn partition(&self, number: usize) -> Result<Option<Index>> {
        let index = self.index()?;
        if !self.parts.is_partitioned {
            return Ok((number == 0).then(|| index.clone()));
        }
        let Some(handle) = index.handle(number) else { return Ok(None) };
        let read = || Ok(Index::read(&self.file, handle, self.parts.shape)?.bytes);
        let cached = Index::of(self.file.cached(handle, &ReadOptions::default(), read)?);
        cached.map(Some).ok_or_else(|| {
            TableError::corruption(handle.offset, "the index names a data block as its partition")
        })
    }

    /// The first data block that may have an entry at or after the target.
    pub(super) fn locate(&self, user_key: &[u8], seqno: SeqNo) -> Result<Option<IndexPlace>> {
        let partition = if self.parts.is_partitioned { self.index()?.search(user_key, seqno) } else { 0 };
        let Some(blocks) = self.partition(partition)? else { return Ok(None) };
        let number = blocks.search(user_key, seqno);
        self.place_from(partition, blocks, number)
    }

    /// The first data block from this one on.
    fn place_from(
        &self,
        mut partition: usize,
        mut blocks: Index,
        mut number: usize,
    ) -> Result<Option<IndexPlace>> {
        loop {
            if let Some(handle) = blocks.handle(number) {
                return Ok(Some(IndexPlace { partition, blocks, number, handle }));
            }
            let Some(next) = self.partition(partition + 1)? else { return Ok(None) };
            (partition, blocks, number) = (partition + 1, next, 0);
        }
    }

    pub(super) fn after(&self, place: IndexPlace) -> Result<Option<IndexPlace>> {
        self.place_from(place.partition, place.blocks, place.number + 1)
    }

    /// The data block before `place`, or the last one.
    pub(super) fn before(&self, place: Option<IndexPlace>) -> Result<Option<IndexPlace>> {
        let partitions = match place {
            Some(IndexPlace { partition, blocks, number: number @ 1.., .. }) => {
                return self.place_from(partition, blocks, number - 1);
            }
            Some(first) => first.partition,
            None if self.parts.is_partitioned => self.index()?.len(),
            None => 1,
        };
        for partition in (0..partitions).rev() {
            if let Some(blocks) = self.partition(partition)?
                && let Some(number) = blocks.len().checked_sub(1)
            {
                return Ok(blocks.handle(number).map(|handle| IndexPlace {
                    partition,
                    blocks,
                    number,
                    handle,
                }));
            }
        }
        Ok(None)
    }

    /// All data blocks.
    pub(super) fn places(&self) -> impl Iterator<Item = Result<IndexPlace>> {
        let first = self.locate(&[], SeqNo::MAX).transpose();
        std::iter::successors(first, |place| self.after(place.as_ref().ok()?.clone()).transpose())
    }

    /// Reads a data block, without the cache.
    pub(super) fn data(&self, handle: Handle) -> Result<Slice> {
        self.file.unpack(handle, self.file.stored(handle)?, true)
    }

    /// The data block that a lookup must read.
    #[inline]
    pub(super) fn block_for(&self, user_key: &[u8], snapshot: SeqNo) -> Result<Option<Handle>> {
        let Some(filter) = &self.filter else {
            return Ok(self.locate(user_key, snapshot)?.map(|place| place.handle));
        };
        if !filter.table_may_have(&self.file, user_key)? {
            return Ok(None);
        }
        let Some(IndexPlace { handle, .. }) = self.locate(user_key, snapshot)? else { return Ok(None) };
        Ok(filter.block_may_have(&self.file, handle, user_key)?.then_some(handle))
    }

    pub(super) fn read_tombstones(&self) -> Result<Fragments> {
        let Some(handle) = self.parts.tombstones else { return Ok(Fragments::default()) };
        let bytes = self.file.meta(handle)?;
        let block = Block::parse(&bytes, handle.offset)?;
        let (pairs, mut ranges) = (block.pairs()?, Vec::new());
        for (key, end) in &pairs {
            let (start, trailer) = self.file.split(key).ok_or_else(|| block.malformed())?;
            check_lengths(start.len().max(end.len()), 0)?;
            ranges.push((start, &bytes[end.clone()], trailer.seqno()));
        }
        // No snapshot is older than a table of another engine, so only the newest of its overlapping
        // tombstones matters.
        Ok(if self.properties.is_partial {
            Fragments::seen_by(ranges, &[MAX_SEQNO])
        } else {
            ranges
                .iter()
                .map(|&(start, end, seqno)| RangeTombstone { start: start.into(), end: end.into(), seqno })
                .collect()
        })
    }

    /// Checks that a lookup finds the entries of a data block, and that they come after `last`. Returns their
    /// number.
    pub(super) fn verify_block(&self, handle: Handle, last: &mut Option<(Vec<u8>, Trailer)>) -> Result<u64> {
        let bytes = self.data(handle)?;
        let block = Block::parse(&bytes, handle.offset)?;
        let wrong = |what: &str| Err(TableError::corruption(handle.offset, what));
        let pairs = block.pairs()?;
        for (number, (key, value)) in pairs.iter().enumerate() {
            let (user_key, stored) = self.file.split(key).ok_or_else(|| block.malformed())?;
            let trailer = self.found(user_key, stored, bytes.slice(value.clone()), handle)?.trailer;
            if last.as_ref().is_some_and(|last| key::compare(&last.0, last.1, user_key, trailer).is_ge()) {
                return wrong(
                    "its keys are not in the order of their bytes, so it is damaged or has a custom comparator",
                );
            }
            let is_outermost = number == 0 || number + 1 == pairs.len();
            // Of two entries that differ only in their kinds, a lookup finds the first.
            let is_hidden =
                last.as_ref().is_some_and(|last| last.1.seqno() == trailer.seqno() && last.0 == user_key);
            if is_outermost
                && !is_hidden
                && self.locate(user_key, trailer.seqno())?.map(|place| place.handle) != Some(handle)
            {
                return wrong(
                    "the index does not lead to an entry of this block, so it is damaged or has a custom comparator",
                );
            }
            if let Some(filter) = &self.filter
                && !(filter.table_may_have(&self.file, user_key)?
                    && filter.block_may_have(&self.file, handle, user_key)?)
            {
                return wrong("the filter denies a key of this block");
            }
            let last = last.get_or_insert_default();
            user_key.clone_into(&mut last.0);
            last.1 = trailer;
        }
        Ok(pairs.len() as u64)
    }

    /// What the engine gets for a stored entry.
    #[inline]
    pub(super) fn found(
        &self,
        user_key: &[u8],
        stored: Trailer,
        value: Slice,
        block: Handle,
    ) -> Result<Found> {
        let (trailer, is_indirect) = self.file.translate(stored);
        let value = if is_indirect {
            self.file.dialect.resolve(stored.kind_number(), user_key, value, block.offset)?
        } else {
            value
        };
        check_lengths(user_key.len(), value.len()).map(|()| Found { trailer, value })
    }
}

/// Refuses a key or a value that the other engines allow, and Esker does not.
#[inline]
pub(super) fn check_lengths(key: usize, value: usize) -> Result<()> {
    if key <= MAX_KEY_LEN && value <= MAX_VALUE_LEN {
        return Ok(());
    }
    Err(TableError::unsupported(format!(
        "it has a key of {key} bytes with a value of {value}, and Esker's limits are {MAX_KEY_LEN} and {MAX_VALUE_LEN}"
    )))
}
