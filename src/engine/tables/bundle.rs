//! The bytes of a [`Bundle`]: whole tables, each after a header. The MANIFEST's `FORMAT.md` specifies them.
//!
//! A store finds a table by the offset in its MANIFEST. The headers are for those who lack that, or
//! look for dead tables too.

use crate::error::{Error, Result};
use crate::manifest::{Bundle, FileMeta};
use esker_table::codec::checksum::crc32c;
use esker_table::codec::varint::Reader;
use esker_table::{ByteSource, Mapped, Slice};
use std::io;
use std::path::Path;
use std::sync::Arc;

const MAGIC: &[u8; 12] = b"esker bundle";
const HEADER_LEN: usize = Bundle::HEADER_LEN as usize;

/// A search for headers reads so many bytes at a time, so that a bad sector hides only its own.
const PIECE: u64 = 4 << 10;

/// No longer file is searched. A store writes far shorter ones.
const MAX_LEN: u64 = 64 << 20;

/// Where a header says that a table is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) table: u64,
    pub(crate) offset: u64,
    pub(crate) len: u64,
}

impl Place {
    /// The bytes of the table, as far as `file` has them.
    pub(crate) fn bytes_in(self, file: Arc<dyn ByteSource>) -> Arc<dyn ByteSource> {
        let len = self.len.min(file.len().saturating_sub(self.offset));
        Arc::new(Part { file, offset: self.offset, len })
    }

    /// The checksum covers the offset. So a value that holds a copy of a bundle does not pass for one.
    fn header(self) -> Vec<u8> {
        let fields = [&MAGIC[..], &self.table.to_le_bytes(), &self.len.to_le_bytes()].concat();
        let checksum = crc32c(&[&fields[..], &self.offset.to_le_bytes()].concat());
        [&fields[..], &checksum.to_le_bytes()].concat()
    }

    /// What the header at `at` says, if there is an intact one at the front of `bytes`.
    fn after_header(bytes: &[u8], at: u64) -> Option<Place> {
        let mut fields = Reader::new(bytes.strip_prefix(MAGIC)?);
        let place = Place { table: fields.u64()?, len: fields.u64()?, offset: at + Bundle::HEADER_LEN };
        bytes.starts_with(&place.header()).then_some(place)
    }
}

/// The bytes of `table`, given those of its file.
pub(crate) fn table_in(file: Arc<dyn ByteSource>, table: &FileMeta) -> Arc<dyn ByteSource> {
    match &table.bundled {
        Some(bundled) => {
            Place { table: table.number, offset: bundled.offset, len: table.size }.bytes_in(file)
        }
        None => file,
    }
}

/// Appends a table to the bytes of a new bundle. Returns its offset.
pub(super) fn append(bundle: &mut Vec<u8>, number: u64, table: &[u8]) -> u64 {
    let place = Place { table: number, offset: (bundle.len() + HEADER_LEN) as u64, len: table.len() as u64 };
    bundle.extend_from_slice(&place.header());
    bundle.extend_from_slice(table);
    place.offset
}

/// Appends the last header, which has no table.
pub(super) fn end(bundle: &mut Vec<u8>) {
    append(bundle, 0, &[]);
}

/// The tables of a file whose headers are intact, dead ones included. None unless it begins or ends like a
/// bundle.
///
/// # Errors
/// A [shortage](Error::is_shortage). What cannot be read for another reason counts as damage.
pub(crate) fn list(file: &dyn ByteSource, path: &Path) -> Result<Vec<Place>> {
    let read = |offset: u64, most: u64| {
        let len = most.min(file.len() - offset) as usize;
        match file
            .populate(offset, len)
            .and_then(|()| file.read(offset, len))
            .map_err(|e| Error::io(path, "read", e))
        {
            Err(error) if !error.is_shortage() => Ok(vec![0; len]),
            bytes => bytes.map(|bytes| bytes.to_vec()),
        }
    };
    let is_header =
        |at: u64| read(at, Bundle::HEADER_LEN).map(|bytes| Place::after_header(&bytes, at).is_some());
    if file.len() > MAX_LEN || !(is_header(0)? || is_header(file.len().saturating_sub(Bundle::HEADER_LEN))?) {
        return Ok(Vec::new());
    }
    let pieces = (0..file.len()).step_by(PIECE as usize).map(|offset| read(offset, PIECE));
    let (bytes, mut places, mut at) = (pieces.collect::<Result<Vec<_>>>()?.concat(), Vec::new(), 0);
    while at < file.len() {
        let place = Place::after_header(&bytes[at as usize..], at);
        at = place.map_or(at + 1, |place| place.offset.saturating_add(place.len));
        places.extend(place.filter(|place| place.len > 0));
    }
    Ok(places)
}

/// A range of a file.
struct Part {
    file: Arc<dyn ByteSource>,
    offset: u64,
    len: u64,
}

impl Part {
    fn in_file(&self, offset: u64, len: usize) -> io::Result<u64> {
        let is_inside = offset.checked_add(len as u64).is_some_and(|end| end <= self.len);
        if is_inside {
            Ok(self.offset.min(self.file.len()) + offset)
        } else {
            Err(io::ErrorKind::UnexpectedEof.into())
        }
    }
}

impl ByteSource for Part {
    fn len(&self) -> u64 {
        self.len
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        self.file.read(self.in_file(offset, len)?, len)
    }

    fn is_mapped(&self) -> bool {
        self.file.is_mapped()
    }

    fn populate(&self, offset: u64, len: usize) -> io::Result<()> {
        self.file.populate(self.in_file(offset, len)?, len)
    }

    fn mapped(&self, offset: u64, len: usize) -> io::Result<Option<Mapped<'_>>> {
        self.file.mapped(self.in_file(offset, len)?, len)
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;
    use esker_table::BlockSource;

    fn numbers_in(bytes: &[u8]) -> Vec<u64> {
        let file = BlockSource::from_memory(bytes.to_vec()).bytes().clone();
        list(&*file, Path::new("bundle")).unwrap().iter().map(|place| place.table).collect()
    }

    #[test]
    fn a_changed_byte_hides_only_the_table_of_its_header() {
        let (mut inner, mut bytes) = (Vec::new(), Vec::new());
        append(&mut inner, 9, b"a table in a value");
        let offsets =
            [(1, &b"first"[..]), (2, &inner), (3, b"last")].map(|(n, table)| append(&mut bytes, n, table));
        end(&mut bytes);
        for at in 0..bytes.len() {
            let is_hit = |number: &u64| {
                (1..=Bundle::HEADER_LEN).any(|back| offsets[*number as usize - 1] - back == at as u64)
            };
            bytes[at] ^= 1;
            assert_eq!(numbers_in(&bytes), Vec::from_iter((1..=3).filter(|number| !is_hit(number))), "{at}");
            bytes[at] ^= 1;
            assert!([1, 2, 3].starts_with(&numbers_in(&bytes[..at])));
        }
    }
}
