//! The calls of [`TableReader`] on a [`BlockTable`].

use crate::cursor::BlockCursor;
use crate::data_block::DataBlock;
use crate::index_walk::IndexWalk;
use crate::reader::{BlockTable, Lookup};
use crate::sections;
use esker_table::key::filter_hash;
use esker_table::layout::cuts::Cuts;
use esker_table::layout::stored;
use esker_table::stripes::Share;
use esker_table::{
    Advice, CursorMaker, Found, Fragments, LookupKey, Properties, RawBlock, ReadOptions, Result, TableCursor,
    TableReader, Trailer,
};
use std::sync::Arc;

impl TableReader for BlockTable {
    fn properties(&self) -> &Properties {
        &self.properties
    }

    fn get(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Option<Found>> {
        if self.may_contain(key.hash)? { self.get_unfiltered(key, options) } else { Ok(None) }
    }

    fn get_unfiltered(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Option<Found>> {
        let Some(handle) = self.locate(key.user_key, key.trailer(), options)? else { return Ok(None) };
        match self.get_in(handle, key, options)? {
            Lookup::Found(found) => Ok(Some(found)),
            Lookup::Absent => Ok(None),
            Lookup::Behind => self.get_behind(key, options),
        }
    }

    fn prefetch(&self, key: &LookupKey<'_>, options: &ReadOptions) {
        // The lookup reports an error.
        if let Ok(Some(handle)) = self.locate(key.user_key, key.trailer(), options)
            && !self.source().is_cached(handle.offset)
        {
            self.source().advise(Advice::WillNeed, handle.offset, u64::from(handle.len));
        }
    }

    #[inline]
    fn may_contain(&self, hash: u64) -> Result<bool> {
        match &self.filter {
            Some(filter) => filter.may_contain(hash, self.source()),
            None => Ok(true),
        }
    }

    fn cursor(self: Arc<Self>, options: &ReadOptions) -> Box<dyn TableCursor> {
        Box::new(BlockCursor::new(Share::new(self), options))
    }

    fn cursor_maker(self: Arc<Self>) -> Option<CursorMaker> {
        let table = Share::new(self);
        Some(Box::new(move |options| Box::new(BlockCursor::new(table.clone(), options))))
    }

    fn range_tombstones(&self) -> Result<Arc<Fragments>> {
        self.tombstones.get(self.source(), self.sections.get(sections::TOMBSTONES))
    }

    fn estimated_offset(&self, user_key: &[u8]) -> u64 {
        let (properties, end) = (&self.properties, self.loader.data_end());
        if properties.entries > 0 && !properties.largest_exclusive && user_key > &properties.largest[..] {
            return end;
        }
        // An estimate may be wrong, so an error is ignored here. The next read of the index reports it.
        let located = self.locate(user_key, Trailer::FIRST, &ReadOptions::default());
        located.map_or(end, |handle| handle.map_or(0, |handle| handle.offset.min(end)))
    }

    fn split_points(&self, parts: usize) -> Result<Vec<Vec<u8>>> {
        let Some(root) = self.root()? else { return Ok(Vec::new()) };
        let options = ReadOptions::default();
        let mut points = Cuts::new(parts, self.loader.data_end());
        if self.levels == 2 && root.len() / 4 >= parts {
            // There are many partitions of similar size, so the root alone has enough split points.
            for i in 1..root.len() {
                let offset = (u128::from(self.loader.data_end()) * i as u128 / root.len() as u128) as u64;
                points.offer(offset, || root.key_vec(i))?;
            }
        } else {
            let mut walk = IndexWalk::new();
            walk.first(self, &options)?;
            while let Some(handle) = walk.next(self, &options)? {
                points.offer(handle.offset, || Ok(walk.separator()?.0))?;
            }
        }
        // The first separator is the table's first user key. If the versions of that key span several blocks,
        // later separators repeat the key. Drop them, because that key does not split the table.
        let first = root.key_vec(0)?;
        Ok(points.above(&first))
    }

    fn raw_block_at(&self, user_key: &[u8], trailer: Trailer) -> Result<Option<RawBlock>> {
        let options = ReadOptions::default().with_fill_cache(false);
        let mut walk = IndexWalk::new();
        let Some(mut handle) = walk.seek(self, user_key, trailer, &options)? else { return Ok(None) };
        let mut stored = self.loader.stored(handle)?;
        let mut body = stored::body(stored.clone(), handle.offset)?;
        let block = DataBlock::parse(&body, handle.offset)?;
        let position = block.lower_bound(user_key, trailer)?;
        if position > 0 {
            if position < block.len() {
                return Ok(None);
            }
            match walk.next(self, &options)? {
                Some(next) => handle = next,
                None => return Ok(None),
            }
            stored = self.loader.stored(handle)?;
            body = stored::body(stored.clone(), handle.offset)?;
        }
        let block = DataBlock::parse(&body, handle.offset)?;
        let (first_key, last_key, hashes) = (Vec::new(), Vec::new(), Vec::with_capacity(block.len()));
        let (last_trailer, counts) = (Trailer::FIRST, Properties::default());
        let mut raw = RawBlock { stored, first_key, last_key, last_trailer, counts, hashes };
        block.each(|key, trailer, value| {
            let new_key = raw.hashes.is_empty() || key != raw.last_key;
            if raw.hashes.is_empty() {
                raw.first_key = key.to_vec();
            }
            if new_key {
                key.clone_into(&mut raw.last_key);
                raw.hashes.push(filter_hash(key));
            }
            raw.last_trailer = trailer;
            raw.counts.count(key, trailer, value, new_key);
            Ok(())
        })?;
        Ok(Some(raw))
    }

    fn verify(&self) -> Result<()> {
        crate::verify::verify(self)
    }

    fn heap_bytes(&self) -> usize {
        let root = self.root.as_ref().map_or(0, |root| root.body.len());
        size_of::<BlockTable>() + root + self.properties.heap_bytes() + self.tombstones.heap_bytes()
    }

    fn describe(&self, line: &mut dyn FnMut(String)) -> Result<()> {
        crate::verify::describe(self, line);
        Ok(())
    }
}

impl BlockTable {
    /// Continues a lookup in the next block, after all entries of the first block sorted before `key`. The
    /// next block can hold the entry only if it begins with the same user key.
    #[cold]
    fn get_behind(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Option<Found>> {
        let mut walk = IndexWalk::new();
        walk.seek(self, key.user_key, key.trailer(), options)?;
        let Some(handle) = walk.next(self, options)? else { return Ok(None) };
        if !walk.is_at(key.user_key)? {
            return Ok(None);
        }
        match self.get_in(handle, key, options)? {
            Lookup::Found(found) => Ok(Some(found)),
            Lookup::Absent | Lookup::Behind => Ok(None),
        }
    }
}
