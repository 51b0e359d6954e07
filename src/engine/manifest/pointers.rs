//! [`Pointers`]: the value tables that a table points into. [`ValueTable`]: such a table as a version sees it.
//!
//! A long value is written to a *value table*: a table in the format `block` that is in no level. The table in the level gets a
//! [pointer](crate::entry::Place), so merges copy only that. A version needs a value table as long as one of its tables points into it.
//!
//! ```text
//!   L0   table 21 ─────────────────────────► value table 20   all values live
//!   L6   table 19 ──┬──────────────────────► value table 14   most values live
//!                   └──► value table 11                       few values live: a merge will move them
//! ```

use super::file_meta::FileMeta;
use crate::entry::Place;
use esker_table::Properties;
use esker_table::codec::varint::{self, Reader};
use std::sync::Arc;

/// The names of the table properties that let a repair restore [`FileMeta::pointers`] and [`FileMeta::value_bytes`].
const POINTERS: &str = "esker.pointers";
const VALUE_BYTES: &str = "esker.values";

/// The value tables that a table points into, ascending by number, each with the bytes of the values that it points to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pointers(Vec<(u64, u64)>);

impl Pointers {
    pub(crate) fn add(&mut self, place: Place) {
        let at = self.0.binary_search_by_key(&place.table, |&(table, _)| table).unwrap_or_else(|at| {
            self.0.insert(at, (place.table, 0));
            at
        });
        self.0[at].1 += u64::from(place.bytes);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The numbers of the value tables.
    pub(crate) fn tables(&self) -> impl Iterator<Item = u64> {
        self.0.iter().map(|&(table, _)| table)
    }

    pub(crate) fn has(&self, table: u64) -> bool {
        self.0.binary_search_by_key(&table, |&(table, _)| table).is_ok()
    }

    /// The bytes of all values.
    pub(crate) fn bytes(&self) -> u64 {
        self.0.iter().fold(0, |sum, &(_, bytes)| sum.saturating_add(bytes))
    }

    pub(crate) fn shares(&self) -> &[(u64, u64)] {
        &self.0
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.0
            .iter()
            .flat_map(|&(table, bytes)| [table, bytes])
            .for_each(|number| varint::put(&mut out, number));
        out
    }

    /// `None` if a number is cut off, or the tables do not ascend.
    pub(super) fn decode(bytes: &[u8]) -> Option<Pointers> {
        let mut reader = Reader::new(bytes);
        let pairs = std::iter::from_fn(|| (!reader.is_empty()).then(|| reader.varint().zip(reader.varint())));
        pairs.collect::<Option<Vec<_>>>().filter(|pairs| pairs.is_sorted_by(|a, b| a.0 < b.0)).map(Pointers)
    }

    /// The property for the writer of the table, if it has pointers.
    pub(crate) fn collected(&self) -> Option<(String, Vec<u8>)> {
        (!self.is_empty()).then(|| (POINTERS.to_owned(), self.encode()))
    }

    pub(crate) fn stored_in(properties: &Properties) -> Pointers {
        properties.collected(POINTERS).and_then(Pointers::decode).unwrap_or_default()
    }
}

/// A value table, and how much of it the tables of a version need.
#[derive(Clone, Debug)]
pub(crate) struct ValueTable {
    pub(crate) meta: Arc<FileMeta>,
    /// The bytes of the values that are pointed to.
    pub(crate) live: u64,
    /// How many tables point into it.
    pub(crate) users: u64,
}

impl ValueTable {
    /// The bytes of the values that nothing points to.
    pub(crate) fn dead(&self) -> u64 {
        self.meta.value_bytes.unwrap_or(0).saturating_sub(self.live)
    }

    /// The property for the writer of a value table whose values take so many bytes.
    pub(crate) fn collected(value_bytes: u64) -> (String, Vec<u8>) {
        (VALUE_BYTES.to_owned(), value_bytes.to_le_bytes().to_vec())
    }

    /// The bytes of the values, if these are the properties of a value table.
    pub(crate) fn stored_in(properties: &Properties) -> Option<u64> {
        Reader::new(properties.collected(VALUE_BYTES)?).u64()
    }
}
