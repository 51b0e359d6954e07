//! [`Pointers`]: the value tables that a table points into.

use crate::entry::ValuePlace;
use esker_table::Properties;
use esker_table::codec::varint::{self, Reader};

/// The name of the table property that lets a repair restore the pointers.
const POINTERS: &str = "esker.pointers";

/// The value tables that a table points into, ascending by number, each with the bytes of the values that it
/// points to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pointers(Vec<(u64, u64)>);

impl Pointers {
    pub(crate) fn add(&mut self, place: ValuePlace) {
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
