//! The parts of a table as a compaction sees them: their sizes, their borders, and blocks that it can copy.

use crate::block::malformed_entry;
use crate::handle::Handle;
use crate::index_walk::IndexWalk;
use crate::reader::BlockTable;
use esker_table::key::filter_hash;
use esker_table::layout::cuts::Cuts;
use esker_table::layout::stored;
use esker_table::{Properties, RawBlock, ReadOptions, Result, Slice, Trailer};

impl BlockTable {
    /// See [`esker_table::TableReader::estimated_offset`].
    pub(crate) fn estimated_offset(&self, user_key: &[u8]) -> u64 {
        let (properties, end) = (&self.properties, self.loader.data_end());
        if properties.entries > 0 && !properties.largest_exclusive && user_key > &properties.largest[..] {
            return end;
        }
        // An estimate may be wrong, so an error is ignored here. The next read of the index reports it.
        let located = self.locate(user_key, Trailer::FIRST, &ReadOptions::default());
        located.map_or(end, |handle| handle.map_or(0, |handle| handle.offset.min(end)))
    }

    /// See [`esker_table::TableReader::split_points`].
    pub(crate) fn split_points(&self, parts: usize) -> Result<Vec<Vec<u8>>> {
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

    /// See [`esker_table::TableReader::raw_block_at`].
    pub(crate) fn raw_block_at(&self, user_key: &[u8], trailer: Trailer) -> Result<Option<RawBlock>> {
        let options = ReadOptions::default().with_fill_cache(false);
        let mut walk = IndexWalk::new();
        let Some(handle) = walk.seek(self, user_key, trailer, &options)? else { return Ok(None) };
        let (stored, body) = self.stored_and_body(handle)?;
        let malformed = || malformed_entry(handle.offset);
        let before = (self.decoder.search)(&body, user_key, trailer).ok_or_else(malformed)?;
        if before == 0 {
            return self.raw_block(handle, stored, &body).map(Some);
        }
        if before < (self.decoder.count)(&body).ok_or_else(malformed)? {
            return Ok(None);
        }
        let Some(next) = walk.next(self, &options)? else { return Ok(None) };
        let (stored, body) = self.stored_and_body(next)?;
        self.raw_block(next, stored, &body).map(Some)
    }

    fn stored_and_body(&self, handle: Handle) -> Result<(Slice, Slice)> {
        let stored = self.loader.stored(handle)?;
        let body = stored::body(stored.clone(), handle.offset)?;
        Ok((stored, body))
    }

    fn raw_block(&self, handle: Handle, stored: Slice, body: &Slice) -> Result<RawBlock> {
        let mut raw = RawBlock {
            stored,
            first_key: Vec::new(),
            last_key: Vec::new(),
            last_trailer: Trailer::FIRST,
            counts: Properties::default(),
            hashes: Vec::with_capacity((self.decoder.count)(body).unwrap_or(0).min(body.len())),
        };
        (self.decoder.each_entry)(body, handle.offset, &mut |key, trailer, value| {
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
        Ok(raw)
    }
}
