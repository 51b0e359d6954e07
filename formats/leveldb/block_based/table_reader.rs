//! The calls of [`TableReader`] on a [`Table`].

use super::block::Block;
use super::cursor::Cursor;
use super::file::Handle;
use super::index::Index;
use super::table::{IndexPlace, Table};
use esker_table::key::{self};
use esker_table::layout::cuts::Cuts;
use esker_table::{
    Found, Fragments, LookupKey, Properties, ReadOptions, Result, SeqNo, TableCursor, TableError, TableReader,
};
use std::sync::Arc;

impl TableReader for Table {
    fn properties(&self) -> &Properties {
        &self.properties
    }

    fn get(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Option<Found>> {
        let Some(handle) = self.block_for(key.user_key, key.snapshot)? else { return Ok(None) };
        let bytes = self.file.cached(handle, options, || self.data(handle))?;
        let block = Block::parse(&bytes, handle.offset)?;
        let is_before = |stored: &[u8]| {
            self.file.split(stored).map(|(user_key, trailer)| {
                key::compare(user_key, trailer, key.user_key, key.trailer()).is_lt()
            })
        };
        let mut stored = Vec::with_capacity(key.user_key.len() + 40);
        for number in block.search(is_before)?..block.intervals() {
            let mut interval = block.interval(number)?;
            while let Some(entry) = interval.next()? {
                entry.complete(&mut stored);
                if !is_before(&stored).ok_or_else(|| block.malformed())? {
                    let found = self.file.split(&stored).filter(|(user_key, _)| *user_key == key.user_key);
                    return found
                        .map(|(user_key, trailer)| {
                            self.found(user_key, trailer, bytes.slice(entry.value), handle)
                        })
                        .transpose();
                }
            }
        }
        Ok(None)
    }

    fn may_contain(&self, _hash: u64) -> Result<bool> {
        Ok(true)
    }

    fn cursor(self: Arc<Self>, options: &ReadOptions) -> Box<dyn TableCursor> {
        Box::new(Cursor::new(self, options))
    }

    fn range_tombstones(&self) -> Result<Arc<Fragments>> {
        self.tombstones.get_or(|| self.read_tombstones().map(Arc::new)).cloned()
    }

    fn estimated_offset(&self, user_key: &[u8]) -> u64 {
        match self.locate(user_key, SeqNo::MAX) {
            Ok(Some(place)) => place.handle.offset,
            _ => self.before(None).ok().flatten().map_or(0, |last| last.handle.range().end),
        }
    }

    fn split_points(&self, parts: usize) -> Result<Vec<Vec<u8>>> {
        let Some(last) = self.before(None)? else { return Ok(Vec::new()) };
        let mut cuts = Cuts::new(parts, last.handle.range().end);
        let mut places = self.places();
        // The first separator is at or after the first key, which only a data block knows. The last one may
        // be after all keys.
        let Some(first) = places.next().transpose()? else { return Ok(Vec::new()) };
        for place in places {
            let IndexPlace { blocks, number, handle, .. } = place?;
            if handle != last.handle {
                cuts.offer(handle.range().end, || Ok(blocks.key(number).to_vec()))?;
            }
        }
        Ok(cuts.above(first.blocks.key(first.number)))
    }

    fn verify(&self) -> Result<()> {
        for handle in [self.parts.metaindex, self.parts.index] {
            self.file.meta(handle)?;
        }
        self.read_tombstones()?;
        let (mut last, mut entries) = (None, 0);
        for place in self.places() {
            entries += self.verify_block(place?.handle, &mut last)?;
        }
        if !self.properties.is_partial && entries != self.properties.entries {
            return Err(TableError::corruption(
                0,
                format!("it has {entries} entries, and claims {}", self.properties.entries),
            ));
        }
        Ok(())
    }

    fn heap_bytes(&self) -> usize {
        let parts =
            [self.index.get().map(Index::heap_bytes), self.filter.as_ref().map(|filter| filter.heap_bytes())];
        size_of::<Table>() + self.properties.heap_bytes() + parts.into_iter().flatten().sum::<usize>()
    }

    fn describe(&self, line: &mut dyn FnMut(String)) -> Result<()> {
        let mut part =
            |name: &str, Handle { offset, len }| line(format!("{offset:>10}  {len} bytes  {name}"));
        for place in self.places() {
            let IndexPlace { blocks, number, handle, .. } = place?;
            part(&format!("data, up to \"{}\"", blocks.key(number).escape_ascii()), handle);
        }
        self.parts.named.iter().for_each(|(name, handle)| part(&name.escape_ascii().to_string(), *handle));
        part(if self.parts.is_partitioned { "index of partitions" } else { "index" }, self.parts.index);
        part("metaindex", self.parts.metaindex);
        self.parts.remark.lines().for_each(|remark| line(remark.to_owned()));
        Ok(())
    }
}
