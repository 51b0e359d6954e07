//! [`Stamp`]: a copy of the keyspace's id and record in each table, so that repair can rebuild a store
//! without its MANIFEST.
//!
//! The stamp is a table property ("collected bytes") with the name [`STAMP`], if the table format supports
//! properties:
//!
//! ```text
//!   ┌────────────────────┬──────────────────────────────────────────────────┐
//!   │ keyspace id varint │ fields of a keyspace record, as in the MANIFEST  │
//!   └────────────────────┴──────────────────────────────────────────────────┘
//! ```
//!
//! An ingested table also has a varint under the name [`INGESTED`]: a sequence number. All entries of the
//! table are newer than that number. A table of a keyspace with [`Ages`] has those up to its newest entry
//! under the name [`AGES`], encoded as in the MANIFEST.
//!
//! A table from a step of a compaction has varints under the name [`CLIPPED`]: the numbers of the inputs.
//! Their entries up to the end of this table are replaced.

use super::ages::Ages;
use super::edit::{KeyspaceId, KeyspaceRecord};
use super::encoding::{age_samples, decode_record, encode_record};
use esker_table::codec::varint::{self, Reader};
use esker_table::{Properties, SeqNo};

/// The name of the table property that holds the stamp. Names that begin with `esker.` are reserved for the
/// engine.
pub(crate) const STAMP: &str = "esker.keyspace";

/// The name of the extra property of ingested tables.
const INGESTED: &str = "esker.ingested";

/// The name of the property with the ages.
const AGES: &str = "esker.ages";

/// The name of the property with the inputs of a step.
const CLIPPED: &str = "esker.clipped";

/// A table's keyspace, as it was recorded when the table was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) id: KeyspaceId,
    pub(crate) record: KeyspaceRecord,
}

impl Stamp {
    /// Encodes the stamp as collected bytes for the table's writer.
    pub(crate) fn encode(id: KeyspaceId, record: &KeyspaceRecord) -> (String, Vec<u8>) {
        let mut bytes = Vec::new();
        varint::put(&mut bytes, u64::from(id));
        encode_record(record, &mut bytes);
        (STAMP.to_owned(), bytes)
    }

    /// Encodes the extra property of an ingested table. It states that the table's entries are newer than
    /// every write up to `after`. The entries get their actual sequence number later, when the table is
    /// added, and only the MANIFEST records that number.
    pub(crate) fn encode_ingested(after: SeqNo) -> (String, Vec<u8>) {
        let mut bytes = Vec::new();
        varint::put(&mut bytes, after);
        (INGESTED.to_owned(), bytes)
    }

    /// Returns the `after` that `encode_ingested` stored in a table. Returns `None` if the table was not
    /// ingested.
    pub(crate) fn ingested_after(properties: &Properties) -> Option<SeqNo> {
        Reader::new(properties.collected(INGESTED)?).varint()
    }

    /// Encodes the property with the numbers of the `inputs` of a step.
    pub(crate) fn encode_clipped(inputs: impl Iterator<Item = u64>) -> (String, Vec<u8>) {
        let mut bytes = Vec::new();
        inputs.for_each(|number| varint::put(&mut bytes, number));
        (CLIPPED.to_owned(), bytes)
    }

    /// The numbers of the tables that are replaced up to the end of a table.
    pub(crate) fn clipped_by(properties: &Properties) -> impl Iterator<Item = u64> {
        let mut reader = Reader::new(properties.collected(CLIPPED).unwrap_or_default());
        std::iter::from_fn(move || reader.varint())
    }

    /// Encodes the property with the ages, unless there are none.
    pub(crate) fn encode_ages(ages: &Ages) -> Option<(String, Vec<u8>)> {
        let mut bytes = Vec::new();
        for sample in ages.samples() {
            varint::put(&mut bytes, sample.seqno);
            varint::put(&mut bytes, sample.millis);
        }
        (!bytes.is_empty()).then(|| (AGES.to_owned(), bytes))
    }

    /// The ages that a table repeats. `None` if it has none, or they are unreadable.
    pub(crate) fn ages_in(properties: &Properties) -> Option<Ages> {
        Ages::from_samples(age_samples(properties.collected(AGES)?)?)
    }

    /// The stamp of a table. `None` if there is none or it is unreadable.
    pub(crate) fn of(properties: &Properties) -> Option<Stamp> {
        let mut reader = Reader::new(properties.collected(STAMP)?);
        let id = KeyspaceId::try_from(reader.varint()?).ok()?;
        let record = decode_record(reader.rest()).ok()?;
        Some(Stamp { id, record })
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_is_read_back_and_damage_is_none() {
        let record = KeyspaceRecord {
            name: "users".into(),
            log: true,
            fold: Some("sum".into()),
            ..KeyspaceRecord::default()
        };
        let (name, bytes) = Stamp::encode(300, &record);
        let mut properties = Properties::default();
        assert_eq!(Stamp::of(&properties), None);
        for cut in 0..2 {
            properties.collected = vec![(name.clone(), bytes[..cut].to_vec())];
            assert_eq!(Stamp::of(&properties), None);
        }
        properties.collected = vec![(name, bytes)];
        assert_eq!(Stamp::of(&properties), Some(Stamp { id: 300, record }));
        assert_eq!(Stamp::ingested_after(&properties), None);
        properties.collected.push(Stamp::encode_ingested(77));
        assert_eq!(Stamp::ingested_after(&properties), Some(77));
    }
}
