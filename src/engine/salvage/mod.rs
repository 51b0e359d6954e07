//! Reads what is intact in damaged tables: for a repair, and for an open store that gives up such a table.

mod candidate;
mod entries;

pub(crate) use candidate::{Candidate, HIGHEST_ID};
pub(crate) use entries::{Entry, Merge, Stream, TableEntries, clip, value_among};

use crate::encryption::Keys;
use crate::error::Result;
use crate::fs::Env;
use crate::fs::filename::FileName;
use crate::manifest::FileMeta;
use crate::tables::FormatRegistry;
use esker_table::{Fragments, RangeTombstone};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A table that was damaged or missing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DamagedTable {
    /// The original path of the file.
    pub path: PathBuf,
    /// What is wrong with the table, one sentence for each kind of damage.
    pub what: Vec<String>,
    /// How many of its entries were kept.
    pub kept: u64,
    /// How many entries it should have had, if known.
    pub entries: Option<u64>,
}

/// The intact entries of a damaged table, and its range tombstones.
pub(crate) struct Salvaged {
    /// Ascending.
    pub(crate) entries: Vec<Entry>,
    pub(crate) tombstones: Fragments,
    /// Whether nothing is lost.
    pub(crate) is_whole: bool,
}

impl Salvaged {
    /// Reads the intact entries of a damaged table.
    ///
    /// # Errors
    /// `Unsupported` if the table needs a newer version or a format that is not in `formats`. `Io`.
    pub(crate) fn of(
        env: &Arc<dyn Env>,
        dir: &Path,
        keys: &Keys,
        table: &Arc<FileMeta>,
        formats: &FormatRegistry,
    ) -> Result<Salvaged> {
        let name = FileName::Table(table.number);
        let candidate = Candidate::examine(env, dir, keys, name, table.number, formats, Some(table.clone()))?;
        let mut rewrite = Rewrite::default();
        rewrite.add(&candidate)?;
        let mut merge = Merge::new(rewrite.streams, &Some);
        let entries: Vec<Entry> =
            std::iter::from_fn(|| merge.next()).filter(|entry| table.contains(&entry.key)).collect();
        // The entries come from a second reading, which may have ended early.
        let is_whole = rewrite.damaged.is_empty() && entries.len() as u64 == table.entries;
        Ok(Salvaged { entries, tombstones: Fragments::new(rewrite.tombstones), is_whole })
    }
}

/// The inputs of a rewrite: the entries and range tombstones to merge into new tables, and the damage found
/// in them.
#[derive(Default)]
pub(crate) struct Rewrite {
    pub(crate) streams: Vec<Stream>,
    pub(crate) tombstones: Vec<RangeTombstone>,
    pub(crate) damaged: Vec<DamagedTable>,
}

impl Rewrite {
    /// Adds a table, or the intact part of a damaged one.
    pub(crate) fn add(&mut self, candidate: &Candidate) -> Result<()> {
        let mut what: Vec<String> = candidate.damage.clone().into_iter().collect();
        let known = candidate.known.as_ref();
        let bounds = known.filter(|meta| meta.clipped);
        self.tombstones.extend(known.iter().flat_map(|meta| meta.kept_tombstones.iter().cloned()));
        match candidate.reader.as_ref().map(|reader| reader.range_tombstones()) {
            Some(Ok(fragments)) => {
                let inside = bounds.map_or_else(|| (*fragments).clone(), |bounds| clip(&fragments, bounds));
                let counted = |t: RangeTombstone| RangeTombstone {
                    seqno: candidate.seqno_override.unwrap_or(t.seqno),
                    ..t
                };
                self.tombstones.extend(inside.iter().map(counted));
            }
            Some(Err(error)) => what.push(format!("its range deletes are lost ({error})")),
            None if known.is_some_and(|meta| meta.range_tombstones > 0) => {
                what.push("its range deletes are lost".to_owned());
            }
            None => {}
        }
        if candidate.is_intact() && what.is_empty() {
            if let Some(reader) = &candidate.reader {
                let entries = TableEntries::new(reader, candidate.seqno_override, bounds.cloned());
                self.streams.push(Stream::Table(Box::new(entries)));
            }
            return Ok(());
        }
        let found = candidate.salvaged(bounds, &mut what)?;
        what.dedup();
        let (kept, entries) = (found.len() as u64, candidate.entries());
        let path = candidate.path.with_file_name(FileName::Table(candidate.number).to_string());
        self.damaged.push(DamagedTable { path, what, kept, entries });
        self.streams.push(Stream::Sorted(found.into_iter()));
        Ok(())
    }
}
