//! Values in blob files. The entry in the table says where the value is.
//!
//! ```text
//!   entry    u8 1 │ varint number of the file │ varint offset of the value │ varint its length │ u8 compression
//!   file     header of 30 bytes │ record ... │ footer of 32 bytes
//!   record   24 bytes of lengths and expiry │ u32 their checksum │ u32 checksum of the rest │ key │ value
//! ```

use crate::codecs::Codecs;
use esker_format_leveldb::block_based::masked_crc;
use esker_table::codec::varint::Reader;
use esker_table::{BlockSource, ByteSource, Result, Slice, TableError};
use std::io;
use std::sync::Arc;

const RECORD_HEADER: usize = 32;

/// The kind of entry that RocksDB itself writes. The others belong to its older, stacked BlobDB.
const INTEGRATED: u8 = 1;

/// Opens the blob file with a number.
pub type BlobFiles = Arc<dyn Fn(u64) -> io::Result<Arc<dyn ByteSource>> + Send + Sync>;

/// The length of a blob file whose records have so many bytes.
pub fn blob_file_len(record_bytes: u64) -> u64 {
    record_bytes.saturating_add(30 + 32)
}

/// Reads the value that `entry` points to. The entry is in the block at offset `at`.
pub(crate) fn read(files: &BlobFiles, user_key: &[u8], entry: &[u8], at: u64) -> Result<Slice> {
    let mut fields = Reader::new(entry);
    if fields.u8() != Some(INTEGRATED) {
        return Err(TableError::unsupported(
            "it belongs to a stacked BlobDB with a time to live, which Esker does not read",
        ));
    }
    let before = RECORD_HEADER + user_key.len();
    let mut parse = || {
        let (number, start) = (fields.varint()?, fields.varint()?.checked_sub(before as u64)?);
        Some((number, start, usize::try_from(fields.varint()?).ok()?.checked_add(before)?, fields.u8()?))
    };
    let (number, start, len, codec) =
        parse().ok_or_else(|| TableError::corruption(at, "a pointer to a blob is malformed"))?;
    let in_blob = |error| match error {
        TableError::Corruption { offset, what } => TableError::corruption(
            at,
            format!("it points into {number:06}.blob, which is damaged at offset {offset}: {what}"),
        ),
        TableError::Io(error) => io::Error::new(error.kind(), format!("{number:06}.blob: {error}")).into(),
        other => other,
    };
    let record = files(number)
        .map_err(TableError::Io)
        .and_then(|file| BlockSource::new(file).read_at(start, len))
        .map_err(in_blob)?;
    let (header, pair) = record.split_at(RECORD_HEADER);
    if !header.ends_with(&masked_crc(pair).to_le_bytes()) || !pair.starts_with(user_key) {
        return Err(in_blob(TableError::corruption(start, "the checksum or the key of a record is wrong")));
    }
    match codec {
        0 => Ok(record.slice(before..)),
        _ => Codecs::default().decompress(codec, &record[before..]).map_err(|error| in_blob(error.at(start))),
    }
}
