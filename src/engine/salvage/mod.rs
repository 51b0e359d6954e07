//! Reads what is intact in damaged tables: for a repair, and for an open store that gives up such a table.

mod candidate;
mod entries;
mod sorter;

pub(crate) use candidate::{Candidate, HIGHEST_ID};
pub(crate) use entries::{Entry, Merge, Stream, TableEntries, clip};
pub(crate) use sorter::{Appender, Scratch, Sorted};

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
    /// Whether all its entries and range deletes are known to be kept.
    pub is_whole: bool,
}

impl DamagedTable {
    /// A table of which nothing is left.
    pub(crate) fn lost(path: PathBuf, what: String, entries: Option<u64>) -> DamagedTable {
        DamagedTable { path, what: vec![what], kept: 0, entries, is_whole: false }
    }
}

/// The intact entries of a damaged table, and its range tombstones.
pub(crate) struct Salvaged {
    pub(crate) entries: Sorted,
    pub(crate) tombstones: Fragments,
}

impl Salvaged {
    /// Reads the intact entries of a damaged table of an open store. They last as long as `scratch`.
    ///
    /// # Errors
    /// `Unsupported` if the table needs a newer version or a format that is not in `formats`. `Io`.
    pub(crate) fn of(
        env: &Arc<dyn Env>,
        dir: &Path,
        keys: &Keys,
        table: &Arc<FileMeta>,
        formats: &FormatRegistry,
        scratch: &Scratch,
    ) -> Result<Salvaged> {
        let name = FileName::Table(table.file_number());
        let candidate = Candidate::examine(env, dir, keys, name, table.number, formats, Some(table.clone()))?;
        let mut damage = Vec::new();
        let tombstones = Fragments::new(tombstones_of(&candidate, &mut damage)?);
        let (entries, _) = candidate.salvaged(Some(table), scratch, &mut damage)?;
        Ok(Salvaged { entries, tombstones })
    }
}

/// The range tombstones of a table, as the store counts them. If some are lost, adds a sentence to `what`.
fn tombstones_of(candidate: &Candidate, what: &mut Vec<String>) -> Result<Vec<RangeTombstone>> {
    let known = candidate.known.as_ref();
    let mut tombstones = Vec::from_iter(known.iter().flat_map(|meta| meta.kept_tombstones.iter().cloned()));
    match candidate.reader.as_ref().map(|reader| reader.range_tombstones()) {
        Some(Ok(fragments)) => {
            let bounds = known.filter(|meta| meta.clipped);
            let inside = bounds.map_or_else(|| (*fragments).clone(), |bounds| clip(&fragments, bounds));
            let counted = |t: RangeTombstone| RangeTombstone {
                seqno: candidate.seqno_override.unwrap_or(t.seqno),
                ..t
            };
            tombstones.extend(inside.iter().map(counted));
        }
        Some(Err(error)) => {
            entries::check_shortage(&candidate.path, &error)?;
            what.push(format!("its range deletes are lost ({error})"));
        }
        None if known.is_some_and(|meta| meta.range_tombstones > 0) => {
            what.push("its range deletes are lost".to_owned());
        }
        None => {}
    }
    Ok(tombstones)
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
    pub(crate) fn add(&mut self, candidate: &Candidate, scratch: &Scratch) -> Result<()> {
        let mut what: Vec<String> = candidate.damage.clone().into_iter().collect();
        let bounds = candidate.known.as_ref().filter(|meta| meta.clipped);
        self.tombstones.extend(tombstones_of(candidate, &mut what)?);
        if candidate.is_intact() && what.is_empty() {
            if let Some(reader) = &candidate.reader {
                let entries = TableEntries::new(reader, candidate.seqno_override, bounds.cloned());
                self.streams.push(Stream::Table(Box::new(entries)));
            }
            return Ok(());
        }
        let has_tombstones = what.len() == usize::from(!candidate.is_intact());
        let (found, are_all) = candidate.salvaged(bounds, scratch, &mut what)?;
        what.dedup();
        let (kept, entries) = (found.len(), candidate.entries());
        let path = if candidate.is_bundled() {
            candidate.path.clone()
        } else {
            candidate.path.with_file_name(FileName::Table(candidate.number).to_string())
        };
        let is_whole = has_tombstones && are_all;
        self.damaged.push(DamagedTable { path, what, kept, entries, is_whole });
        self.streams.push(found.into_stream());
        Ok(())
    }
}
