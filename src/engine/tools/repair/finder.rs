//! [`Finder`]: finds and examines the tables of a store under repair, also those in bundles.

use super::knowledge::Knowledge;
use crate::encryption::Keys;
use crate::fs::filename::FileName;
use crate::fs::{Env, LazyFile};
use crate::manifest::{FileMeta, StoreState};
use crate::salvage::Candidate;
use crate::tables::{FormatRegistry, bundle};
use crate::{Error, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

/// See the head of this file.
#[derive(Clone, Copy)]
pub(super) struct Finder<'a> {
    pub(super) env: &'a Arc<dyn Env>,
    pub(super) dir: &'a Path,
    pub(super) keys: &'a Keys,
    pub(super) formats: &'a FormatRegistry,
    pub(super) known: &'a Knowledge,
    /// The state in the MANIFEST, if it correctly says where each table belongs.
    pub(super) trusted: Option<&'a StoreState>,
}

impl Finder<'_> {
    /// The tables in these files that may be live, by number.
    pub(super) fn candidates(&self, names: &BTreeSet<FileName>) -> Result<BTreeMap<u64, Candidate>> {
        let mut bundled: BTreeMap<u64, Vec<&Arc<FileMeta>>> = BTreeMap::new();
        for (_, table) in self.known.tables.values().filter(|(_, table)| table.bundled.is_some()) {
            bundled.entry(table.file_number()).or_default().push(table);
        }
        let (mut candidates, mut examined) = (BTreeMap::<u64, Candidate>::new(), BTreeSet::new());
        for &name in names {
            let (FileName::Table(number) | FileName::TableTmp(number)) = name else { continue };
            // If a file exists under both names, the one with the final name is used. It comes first.
            if !self.is_wanted(number) || !examined.insert(number) {
                continue;
            }
            for found in self.tables_in(name, number, bundled.remove(&number).unwrap_or_default())? {
                // A table that has moved to another bundle may still be in the old one too.
                if candidates.get(&found.number).is_none_or(|other| !other.is_intact()) {
                    candidates.insert(found.number, found);
                }
            }
        }
        Ok(candidates)
    }

    fn is_wanted(&self, number: u64) -> bool {
        self.trusted.map_or(!self.known.removed.contains(&number), |state| state.is_live(number))
    }

    fn record_of(&self, number: u64) -> Option<Arc<FileMeta>> {
        self.known.tables.get(&number).map(|(_, meta)| Arc::clone(meta))
    }

    /// The tables of one file. The MANIFEST has `recorded` ones if it is a bundle.
    fn tables_in(
        &self,
        name: FileName,
        number: u64,
        recorded: Vec<&Arc<FileMeta>>,
    ) -> Result<Vec<Candidate>> {
        let Finder { env, dir, keys, formats, .. } = *self;
        let examine =
            |number| Candidate::examine(env, dir, keys, name, number, formats, self.record_of(number));
        if recorded.is_empty() {
            let whole = examine(number)?;
            let may_be_bundle = !whole.is_intact() && whole.known.is_none();
            return Ok(
                if may_be_bundle { self.unrecorded_in(name)? } else { None }.unwrap_or_else(|| vec![whole])
            );
        }
        let mut tables = recorded.iter().map(|table| examine(table.number)).collect::<Result<Vec<_>>>()?;
        if self.trusted.is_none() {
            tables.extend(self.unrecorded_in(name)?.into_iter().flatten());
        }
        Ok(tables)
    }

    /// The tables of a bundle that only its headers place there. `None` if the file is no bundle.
    fn unrecorded_in(&self, name: FileName) -> Result<Option<Vec<Candidate>>> {
        let (Finder { env, dir, keys, formats, .. }, path) = (*self, name.path(self.dir));
        let file = LazyFile::open(env, &path).map_err(|error| Error::io(&path, "open", error))?;
        let places = bundle::list(&*file, &path)?;
        let is_recorded =
            |table| self.record_of(table).is_some_and(|meta| Some(meta.file_number()) == name.number());
        let is_listed = name.number().is_some_and(|bundle| self.known.listed_bundles.contains(&bundle));
        let is_known = |table| self.known.tables.contains_key(&table);
        let wanted = places.iter().filter(|place| self.is_wanted(place.table) && !is_recorded(place.table));
        let wanted = wanted.filter(|place| !is_listed || is_known(place.table));
        let examine = |place: &bundle::Place| {
            let (bytes, record) = (place.bytes_in(file.clone()), self.record_of(place.table));
            Candidate::examine_bytes(bytes, dir, keys, name, place.table, formats, record)
        };
        (!places.is_empty()).then(|| wanted.map(examine).collect()).transpose()
    }
}
