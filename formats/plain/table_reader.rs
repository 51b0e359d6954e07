//! The calls of [`TableReader`] on a [`PlainTable`].

use crate::cursor::PlainCursor;
use crate::hash::{self, Places};
use crate::reader::PlainTable;
use crate::sections;
use crate::window::Window;
use esker_table::layout::cuts::Cuts;
use esker_table::{
    Found, Fragments, LookupKey, Properties, ReadOptions, Result, TableCursor, TableReader, Trailer,
};
use std::sync::Arc;

impl TableReader for PlainTable {
    fn properties(&self) -> &Properties {
        &self.properties
    }

    #[inline]
    fn get(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Option<Found>> {
        let Some(body) = &self.body else { return Ok(None) };
        let reads = self.reads(options);
        match &body.hash {
            Some(lines) => self.get_by_hash(body, lines, key, &reads),
            None => self.get_by_order(body, key, &reads),
        }
    }

    #[inline]
    fn may_contain(&self, hash: u64) -> Result<bool> {
        let Some(body) = &self.body else { return Ok(false) };
        let Some(lines) = &body.hash else { return Ok(true) };
        let mut line = hash::first_line(hash, lines.count());
        for _ in 0..lines.count() {
            let places = lines.with(line, &self.source, |line| Places::of(line, hash))?;
            if places.any() {
                return Ok(true);
            }
            if !places.goes_on {
                return Ok(false);
            }
            line = if line + 1 == lines.count() { 0 } else { line + 1 };
        }
        Ok(false)
    }

    fn cursor(self: Arc<Self>, options: &ReadOptions) -> Box<dyn TableCursor> {
        Box::new(PlainCursor::new(self, options))
    }

    fn range_tombstones(&self) -> Result<Arc<Fragments>> {
        self.tombstones.get(&self.source, self.sections.get(sections::TOMBSTONES))
    }

    fn estimated_offset(&self, user_key: &[u8]) -> u64 {
        let Some(body) = &self.body else { return 0 };
        if !self.properties.largest_exclusive && user_key > &self.properties.largest[..] {
            return body.data.len();
        }
        let options = ReadOptions::default();
        let reads = self.reads(&options);
        let at = self.floor(body, user_key, Trailer::FIRST, &reads).and_then(|group| self.group(body, group));
        // An estimate may be wrong, so an error is ignored here. The read that needs the data will report it.
        at.map_or(body.data.len(), |(_, at)| at.min(body.data.len()))
    }

    fn split_points(&self, parts: usize) -> Result<Vec<Vec<u8>>> {
        let Some(body) = &self.body else { return Ok(Vec::new()) };
        let options = ReadOptions::default();
        let reads = self.reads(&options);
        let mut window = Window::new(Some(&body.data), false);
        let mut key_at = |at: u64| -> Result<Vec<u8>> {
            let entry = window.entry(&body.data, at, &reads)?;
            Ok(window.key(&entry).to_vec())
        };
        let first = key_at(0)?;
        let mut cuts = Cuts::new(parts, body.data.len());
        for group in 1..body.groups {
            if cuts.is_full() {
                break;
            }
            let (_, at) = self.group(body, group)?;
            cuts.offer(at, || key_at(at))?;
        }
        Ok(cuts.above(&first))
    }

    fn verify(&self) -> Result<()> {
        crate::verify::verify(self)
    }

    fn heap_bytes(&self) -> usize {
        size_of::<PlainTable>()
            + self.body.as_ref().map_or(0, |body| body.prefix.len() + body.levels.heap_bytes())
            + self.properties.heap_bytes()
            + self.tombstones.heap_bytes()
    }

    fn describe(&self, line: &mut dyn FnMut(String)) -> Result<()> {
        crate::verify::describe(self, line);
        Ok(())
    }
}
