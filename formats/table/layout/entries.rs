//! [`Entries`]: validates and counts the entries of a table, while it is written or verified.

use super::sections::Section;
use super::tail::read_section;
use super::tombstones;
use crate::key::{self, Kind, MAX_KEY_LEN, MAX_VALUE_LEN};
use crate::{BlockSource, Properties, RangeTombstone, Result, TableError, Trailer};
use std::cmp::Ordering;

/// Tracks the entries added to a writer so far: their counts, and the first and last key.
#[derive(Debug, Default)]
pub struct Entries {
    first_key: Option<Vec<u8>>,
    /// The user key of the last entry.
    last_key: Vec<u8>,
    last_trailer: Trailer,
    /// The counts of the entries, without bounds and range tombstones.
    pub counts: Properties,
}

impl Entries {
    /// The user key of the first entry, if there is one.
    pub fn first_key(&self) -> Option<&[u8]> {
        self.first_key.as_deref()
    }

    /// The user key of the last entry; empty if there is none.
    pub fn last_key(&self) -> &[u8] {
        &self.last_key
    }

    /// Whether all entries so far sort before `(user_key, trailer)`.
    pub fn are_before(&self, user_key: &[u8], trailer: Trailer) -> bool {
        self.first_key.is_none() || key::compare(&self.last_key, self.last_trailer, user_key, trailer).is_lt()
    }

    /// Refuses an entry that does not come after the last one, is too long, or has a kind that tables do not
    /// hold. Also refuses a delete with a value.
    ///
    /// # Errors
    /// `Invalid`.
    pub fn check(&self, user_key: &[u8], trailer: Trailer, value: &[u8]) -> Result<()> {
        let order = || key::compare(&self.last_key, self.last_trailer, user_key, trailer);
        if self.first_key.is_some() && order() != Ordering::Less {
            return Err(TableError::invalid("an entry is not above the one before"));
        }
        if user_key.len() > MAX_KEY_LEN || value.len() > MAX_VALUE_LEN {
            return Err(TableError::invalid(format!(
                "a key of {} or a value of {} bytes is too long",
                user_key.len(),
                value.len()
            )));
        }
        match trailer.kind() {
            Some(Kind::Delete) if !value.is_empty() => Err(TableError::invalid("a delete has no value")),
            None | Some(Kind::RangeDelete) => {
                Err(TableError::invalid(format!("an entry of kind {} cannot be held", trailer.kind_number())))
            }
            Some(_) => Ok(()),
        }
    }

    /// Returns whether `user_key` differs from the previous entry's key. The entry must have passed
    /// [`check`](Entries::check).
    pub fn is_new_key(&self, user_key: &[u8]) -> bool {
        self.first_key.is_none() || self.last_key != user_key
    }

    /// Counts an entry. It must have passed [`check`](Entries::check).
    pub fn add(&mut self, user_key: &[u8], trailer: Trailer, value: &[u8], new_key: bool) {
        self.counts.count(user_key, trailer, value, new_key);
        self.go_to(user_key, user_key, trailer, new_key);
    }

    /// Counts entries that were copied as a whole block.
    pub fn add_part(&mut self, first_key: &[u8], last_key: &[u8], last_trailer: Trailer, part: &Properties) {
        self.counts.count_part(part);
        self.go_to(first_key, last_key, last_trailer, true);
    }

    fn go_to(&mut self, first_key: &[u8], last_key: &[u8], last_trailer: Trailer, new_key: bool) {
        if self.first_key.is_none() {
            self.first_key = Some(first_key.to_vec());
        }
        if new_key {
            self.last_key.clear();
            self.last_key.extend_from_slice(last_key);
        }
        self.last_trailer = last_trailer;
    }

    /// Returns the table's properties, computed from the entries and `tombstones`. The collectors' output is
    /// not included.
    pub fn properties(&self, tombstones: &[RangeTombstone]) -> Properties {
        let mut whole = Properties::default();
        if let Some(first_key) = &self.first_key {
            whole.widen(first_key, &self.last_key, false);
        }
        whole.count_part(&self.counts);
        tombstones.iter().for_each(|tombstone| whole.count_range_tombstone(tombstone));
        (whole.data_bytes, whole.data_blocks) = (self.counts.data_bytes, self.counts.data_blocks);
        whole
    }

    /// Checks that a table's properties, `stored`, describe these entries and the range tombstones in the
    /// section `ranges`. Also verifies the checksum of `section`, which holds the properties.
    ///
    /// # Errors
    /// `Corruption` if they disagree; otherwise as [`read_section`].
    pub fn verify_properties(
        &self,
        source: &BlockSource,
        ranges: Option<Section>,
        section: &Section,
        stored: &Properties,
    ) -> Result<()> {
        let mut whole = self.properties(&tombstones::read(source, ranges)?.iter().collect::<Vec<_>>());
        whole.collected.clone_from(&stored.collected);
        whole.read_only = stored.read_only;
        read_section(source, section)?;
        if whole != *stored {
            return Err(TableError::corruption(section.offset, "the properties disagree with the entries"));
        }
        Ok(())
    }
}
