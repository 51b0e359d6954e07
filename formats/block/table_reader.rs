//! [`CodecTable`]: an open table with its codec. Lookups and cursors are compiled for each codec.

use crate::body::{Compressed, Whole};
use crate::codec::{BlockCodec, Lookup};
use crate::cursor::BlockCursor;
use crate::handle::Handle;
use crate::index_walk::IndexWalk;
use crate::loader::Access;
use crate::reader::BlockTable;
use crate::{sections, verify};
use esker_table::layout::pieces::Pieces;
use esker_table::layout::stored;
use esker_table::stripes::Share;
use esker_table::{
    Advice, Announced, CachedBlock, CursorMaker, Found, Fragments, LookupKey, Properties, RawBlock,
    ReadOptions, Result, TableCursor, TableReader, Trailer,
};
use std::marker::PhantomData;
use std::sync::Arc;

/// An open table whose data blocks have the codec `C`.
pub(crate) struct CodecTable<C> {
    table: BlockTable,
    codec: PhantomData<fn() -> C>,
}

impl<C> AsRef<BlockTable> for CodecTable<C> {
    #[inline]
    fn as_ref(&self) -> &BlockTable {
        &self.table
    }
}

impl<C: BlockCodec> CodecTable<C> {
    pub(crate) fn new(table: BlockTable) -> CodecTable<C> {
        CodecTable { table, codec: PhantomData }
    }

    /// Looks `key` up, beginning with the data block at `handle`.
    fn get_from(&self, handle: Handle, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Option<Found>> {
        match self.get_in(handle, key, options)? {
            Lookup::Found(found) => Ok(Some(found)),
            Lookup::Absent => Ok(None),
            Lookup::Behind => self.get_behind(key, options),
        }
    }

    /// Looks `key` up in the data block at `handle`.
    #[inline]
    fn get_in(&self, handle: Handle, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Lookup> {
        let (loader, at) = (&self.table.loader, handle.offset);
        if let Some(payload) = loader.in_pieces(handle)? {
            return Pieces::with(payload, at, |body| C::get(body, key));
        }
        match loader.load(handle, options, Access::Single)? {
            CachedBlock::Decoded(bytes) => C::get(Whole { bytes, at }, key),
            CachedBlock::Compressed(stored) => {
                C::get(Compressed { decoding: stored::decoding(&stored, at)?, at }, key)
            }
        }
    }

    /// Continues a lookup in the next block, after all entries of the first block sorted before `key`. The
    /// next block can hold the entry only if it begins with the same user key.
    #[cold]
    fn get_behind(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Option<Found>> {
        let mut walk = IndexWalk::new();
        walk.seek(&self.table, key.user_key, key.trailer(), options)?;
        let Some(handle) = walk.next(&self.table, options)? else { return Ok(None) };
        if !walk.is_at(key.user_key)? {
            return Ok(None);
        }
        match self.get_in(handle, key, options)? {
            Lookup::Found(found) => Ok(Some(found)),
            Lookup::Absent | Lookup::Behind => Ok(None),
        }
    }
}

impl<C: BlockCodec> TableReader for CodecTable<C> {
    fn properties(&self) -> &Properties {
        &self.table.properties
    }

    fn get(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Option<Found>> {
        if self.may_contain(key.hash)? { self.get_unfiltered(key, options) } else { Ok(None) }
    }

    fn get_unfiltered(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Option<Found>> {
        let Some(handle) = self.table.locate(key.user_key, key.trailer(), options)? else { return Ok(None) };
        self.get_from(handle, key, options)
    }

    fn announce(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Option<Announced> {
        let handle = self.table.locate(key.user_key, key.trailer(), options).ok()??;
        if let Some(payload) = self.table.loader.in_pieces(handle).ok()? {
            Pieces::prefetch(&payload);
        }
        Some(Announced(handle.encode()))
    }

    fn get_announced(
        &self,
        announced: Announced,
        key: &LookupKey<'_>,
        options: &ReadOptions,
    ) -> Result<Option<Found>> {
        match Handle::decode(&announced.0) {
            Some(handle) => self.get_from(handle, key, options),
            None => self.get_unfiltered(key, options),
        }
    }

    fn prefetch(&self, key: &LookupKey<'_>, options: &ReadOptions) {
        let source = self.table.source();
        // The lookup reports an error.
        if let Ok(Some(handle)) = self.table.locate(key.user_key, key.trailer(), options)
            && !source.is_cached(handle.offset)
        {
            source.advise(Advice::WillNeed, handle.offset, u64::from(handle.len));
        }
    }

    #[inline]
    fn may_contain(&self, hash: u64) -> Result<bool> {
        self.table.may_contain(hash)
    }

    fn cursor(self: Arc<Self>, options: &ReadOptions) -> Box<dyn TableCursor> {
        Box::new(BlockCursor::<C, Self>::new(Share::new(self), options))
    }

    fn cursor_maker(self: Arc<Self>) -> Option<CursorMaker> {
        let table = Share::new(self);
        Some(Box::new(move |options| Box::new(BlockCursor::<C, Self>::new(table.clone(), options))))
    }

    fn range_tombstones(&self) -> Result<Arc<Fragments>> {
        self.table.tombstones.get(self.table.source(), self.table.sections.get(sections::TOMBSTONES))
    }

    fn estimated_offset(&self, user_key: &[u8]) -> u64 {
        self.table.estimated_offset(user_key)
    }

    fn split_points(&self, parts: usize) -> Result<Vec<Vec<u8>>> {
        self.table.split_points(parts)
    }

    fn raw_block_at(&self, user_key: &[u8], trailer: Trailer) -> Result<Option<RawBlock>> {
        self.table.raw_block_at(user_key, trailer)
    }

    fn verify(&self) -> Result<()> {
        verify::verify(&self.table)
    }

    fn heap_bytes(&self) -> usize {
        let BlockTable { root, properties, tombstones, .. } = &self.table;
        let root = root.as_ref().map_or(0, |root| root.body.len());
        size_of::<Self>() + root + properties.heap_bytes() + tombstones.heap_bytes()
    }

    fn describe(&self, line: &mut dyn FnMut(String)) -> Result<()> {
        verify::describe(&self.table, line);
        Ok(())
    }
}
