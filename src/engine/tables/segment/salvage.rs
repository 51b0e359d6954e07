//! Finds the values of an adopted segment without its index: the file is still a log.

use super::index::Index;
use crate::batch::decode_payload;
use crate::encryption::Keys;
use crate::entry::Entry;
use crate::error::Error;
use crate::record::{HEADER_LEN, LogKind, Salvage, peek_header};
use esker_table::{BlockSource, EachEntry, LookupKey, ReadOptions, Result, TableError, Trailer};
use std::io;
use std::path::Path;

/// Calls `each` for the puts of all intact records, unless the index shows that nothing points to them.
pub(super) fn salvage(source: &BlockSource, each: &mut EachEntry<'_>) -> Result<()> {
    let index = Index::open(source).ok();
    let header = source.read_at(0, source.len().min(HEADER_LEN as u64) as usize)?;
    let number = peek_header(&header).map(|(_, number)| number).or(index.as_ref().map(|index| index.segment));
    let Some(number) = number else { return Ok(()) };
    let may_be_listed = |key: &[u8], seqno| {
        let found =
            index.as_ref().map(|index| index.table.get(&LookupKey::new(key, seqno), &ReadOptions::default()));
        match found {
            Some(Ok(found)) => found.is_some_and(|found| found.trailer.seqno() == seqno),
            _ => true,
        }
    };
    let mut log = Salvage::open(source.bytes().clone(), Path::new(""), LogKind::Wal, number, &Keys::NONE)
        .map_err(failed)?;
    while let Some(record) = log.next().map_err(failed)? {
        let Some((first, ops)) = decode_payload(&record.payload).filter(|_| record.is_commit()) else {
            continue;
        };
        for (op, seqno) in ops.iter().zip(first..) {
            if let Some(Entry::Value { bytes, .. }) = op.entry()
                && may_be_listed(op.key, seqno)
            {
                let (kind, stored) = Entry::lasting(bytes).encode();
                each(op.key, Trailer::new(seqno, kind), &stored);
            }
        }
    }
    Ok(())
}

/// The caller adds the path.
fn failed(error: Error) -> TableError {
    match error {
        Error::Io { source, .. } => TableError::Io(io::Error::new(source.kind(), source.to_string())),
        Error::Corruption { offset, what, .. } => TableError::corruption(offset, what),
        error => TableError::unsupported(error.to_string()),
    }
}
