//! [`Index`]: the end of an adopted segment, which says where its values are.

use esker_format_block::BlockFormat;
use esker_table::codec::varint::Reader;
use esker_table::footer::{FOOTER_LEN, Features, Footer};
use esker_table::{
    BlockCache, BlockSource, ByteSource, FormatId, Result, Slice, TableError, TableFormat, TableReader,
};
use std::io;
use std::sync::Arc;

const VERSION: u32 = 1;

/// The value of an entry of the index: where a stored block is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Handle {
    pub(super) offset: u64,
    pub(super) len: u32,
}

impl Handle {
    fn decode(bytes: &[u8]) -> Option<Handle> {
        let mut reader = Reader::new(bytes);
        let handle = Handle { offset: reader.u64()?, len: reader.u32()? };
        let _position = reader.u32()?;
        reader.is_empty().then_some(handle)
    }
}

/// The index of an open table.
pub(super) struct Index {
    pub(super) table: Arc<dyn TableReader>,
    /// Its offset in the file.
    pub(super) start: u64,
    /// The number that the file had in the log.
    pub(super) segment: u64,
}

impl Index {
    pub(super) fn open(source: &BlockSource) -> Result<Index> {
        let end = source.len().saturating_sub(FOOTER_LEN as u64);
        let footer = Footer::decode(&source.read_at(end, (source.len() - end) as usize)?, source.len())?;
        if footer.format != FormatId::SEGMENT || footer.version > VERSION {
            let what = format!(
                "the table has version {} of format {}; open it with a newer Esker",
                footer.version, footer.format
            );
            return Err(TableError::unsupported(what));
        }
        footer.features.check(&Features::default())?;
        let mut body = Reader::new(&footer.body);
        let (len, segment) = (body.u64().unwrap_or(0), body.u64().unwrap_or(0));
        let start = end
            .checked_sub(len)
            .ok_or_else(|| TableError::corruption(end, "the index is longer than the file"))?;
        let part = Arc::new(Part { file: source.clone(), start, len });
        let source = BlockSource::with_cache(part.clone(), part, 0);
        let table = BlockFormat::new().open(source).map_err(|error| moved(error, start))?;
        Ok(Index { table, start, segment })
    }

    /// Gives an error of [`table`](Index::table) its offset in the file.
    pub(super) fn fail(&self, error: TableError) -> TableError {
        moved(error, self.start)
    }

    /// Decodes the value of an entry.
    pub(super) fn handle(&self, stored: &[u8]) -> Result<Handle> {
        Handle::decode(stored)
            .ok_or_else(|| TableError::corruption(self.start, "an entry of the index is no handle"))
    }
}

fn moved(error: TableError, by: u64) -> TableError {
    match error {
        TableError::Corruption { offset, what } => TableError::corruption(offset.saturating_add(by), what),
        error => error,
    }
}

/// A range of a file, and of its cached blocks. [`BlockSource`] keeps each read within it.
struct Part {
    file: BlockSource,
    start: u64,
    len: u64,
}

impl ByteSource for Part {
    fn len(&self) -> u64 {
        self.len
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        self.file.bytes().read(self.start + offset, len)
    }

    fn is_mapped(&self) -> bool {
        self.file.is_mapped()
    }

    fn populate(&self, offset: u64, len: usize) -> io::Result<()> {
        self.file.bytes().populate(self.start + offset, len)
    }
}

impl BlockCache for Part {
    fn get(&self, _table: u64, offset: u64) -> Option<Slice> {
        self.file.cached(self.start.checked_add(offset)?)
    }

    fn insert(&self, _table: u64, offset: u64, block: Slice) {
        self.file.insert(self.start + offset, &block);
    }

    fn wants(&self) -> bool {
        self.file.wants()
    }
}
