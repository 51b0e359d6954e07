//! [`Manifest`]: the state that all edits of a MANIFEST lead to.

use super::edit::{Edit, TableRecord};
use super::log::Log;
use esker_table::{Result, TableError};
use std::collections::BTreeMap;

/// A column family. LevelDB has only the one with the id 0.
#[derive(Debug, Default)]
pub(crate) struct Family {
    pub(crate) name: Vec<u8>,
    pub(crate) comparator: Option<Vec<u8>>,
    /// Its writes in earlier logs are all in tables.
    pub(crate) log: u64,
    /// By level and number.
    pub(crate) tables: BTreeMap<(u64, u64), TableRecord>,
    /// By number: how many records are still needed, and the bytes of all records.
    pub(crate) blob_files: BTreeMap<u64, (u64, u64)>,
}

#[derive(Debug, Default)]
pub(crate) struct Manifest {
    /// By id.
    pub(crate) families: BTreeMap<u64, Family>,
    /// Includes those that were dropped.
    pub(crate) highest_family: u64,
    pub(crate) last_seqno: u64,
    /// Logs that may be needed although no family names them; 0 for none. See [`Edit`].
    pub(crate) previous_log: u64,
    pub(crate) oldest_log: u64,
    /// The synced length of each tracked log, by its number.
    pub(crate) synced_logs: BTreeMap<u64, u64>,
    first_tracked_log: u64,
    pub(crate) is_of_rocksdb: bool,
    /// Where an incomplete edit or group of edits begins.
    pub(crate) torn: Option<u64>,
}

impl Manifest {
    /// Reads a MANIFEST, and passes each edit with its offset to `each`.
    pub(crate) fn read(bytes: &[u8], each: &mut dyn FnMut(u64, &Edit)) -> Result<Manifest> {
        let default = Family { name: b"default".to_vec(), ..Family::default() };
        let mut manifest = Manifest { families: BTreeMap::from([(0, default)]), ..Manifest::default() };
        let (mut log, mut group, mut is_whole) = (Log::new(bytes, None), Vec::new(), false);
        while let Some((at, record)) = log.next()? {
            let edit = Edit::decode(&record, at)?;
            each(at, &edit);
            let is_last = edit.followers == 0;
            group.push((at, edit));
            for (at, edit) in group.drain(..if is_last { group.len() } else { 0 }) {
                // Both engines end the first state with this number.
                is_whole |= edit.next_file.is_some();
                manifest.apply(edit).map_err(|what| TableError::corruption(at, what))?;
            }
        }
        manifest.torn = group.first().map(|(at, _)| *at).or(log.torn);
        match manifest.torn {
            _ if is_whole => Ok(manifest),
            Some(0) => Err(TableError::corruption(
                0,
                "it begins with no intact record; if the store is encrypted, Esker cannot read it",
            )),
            at => Err(TableError::corruption(
                at.unwrap_or(bytes.len() as u64),
                "it ends before it has described the store",
            )),
        }
    }

    fn apply(&mut self, edit: Edit) -> Result<(), String> {
        self.is_of_rocksdb |= edit.is_of_rocksdb;
        self.highest_family = self.highest_family.max(edit.highest_family).max(edit.family);
        self.last_seqno = self.last_seqno.max(edit.last_seqno.unwrap_or(0));
        self.oldest_log = self.oldest_log.max(edit.oldest_log.unwrap_or(0));
        self.previous_log = edit.previous_log.unwrap_or(self.previous_log);
        // The edits of several syncs may come in any order.
        for (number, len) in edit.synced_logs {
            let synced = self.synced_logs.entry(number).or_default();
            *synced = len.max(*synced);
        }
        self.first_tracked_log = self.first_tracked_log.max(edit.first_tracked_log);
        self.synced_logs = self.synced_logs.split_off(&self.first_tracked_log);
        if let Some(name) = edit.created {
            self.families.insert(edit.family, Family { name, ..Family::default() });
        }
        let unknown = || format!("an edit names the column family {}, which does not exist", edit.family);
        if edit.is_dropped {
            return self.families.remove(&edit.family).map(drop).ok_or_else(unknown);
        }
        let family = self.families.get_mut(&edit.family).ok_or_else(unknown)?;
        family.comparator = edit.comparator.or(family.comparator.take());
        family.log = family.log.max(edit.log.unwrap_or(0));
        edit.removed.iter().for_each(|place| _ = family.tables.remove(place));
        family.tables.extend(edit.added.into_iter().map(|table| ((table.level, table.number), table)));
        family
            .blob_files
            .extend(edit.blob_files.iter().map(|&[number, count, bytes]| (number, (count, bytes))));
        for [number, count, _] in edit.blob_garbage {
            family.blob_files.entry(number).and_modify(|(needed, _)| *needed = needed.saturating_sub(count));
        }
        Ok(())
    }
}
