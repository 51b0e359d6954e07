//! [`BlockTable`]: an open table. It searches the blocks that a [`BlockLoader`] loads.
//!
//! A reader keeps in memory: the section table, the properties, the root index block, and the range
//! tombstones once they are read.

use crate::block::{Block, HEADER, Layout, malformed_entry, malformed_header};
use crate::dict::{FLAGS_AT, Rows, has_rows, prefetch_front};
use crate::expected;
use crate::filter::Filter;
use crate::handle::Handle;
use crate::index::handle_at;
use crate::loader::{Access, BlockLoader};
use crate::sections;
use esker_table::footer::Footer;
use esker_table::layout::sections::{Section, Sections};
use esker_table::layout::stored;
use esker_table::layout::tail::Tail;
use esker_table::layout::tombstones::Loaded;
use esker_table::{
    Advice, BlockSource, CachedBlock, Found, LookupKey, Properties, ReadOptions, Result, Slice, TableError,
    TableFormat, Trailer,
};
use std::ops::Range;

/// A lower bound for the length of a stored block: a compressed one has the plain length and the frame.
const MIN_BLOCK: u64 = 9;

/// An open table.
pub struct BlockTable {
    pub(crate) loader: BlockLoader,
    /// The name of its format.
    pub(crate) name: &'static str,
    pub(crate) footer: Footer,
    pub(crate) sections: Sections,
    pub(crate) properties: Properties,
    pub(crate) filter: Option<Filter>,
    /// The root index block, if there are data blocks.
    pub(crate) root: Option<Root>,
    pub(crate) levels: u64,
    pub(crate) tombstones: Loaded,
}

/// The root index block.
pub(crate) struct Root {
    pub(crate) body: Slice,
    at: u64,
    layout: Layout,
}

impl Root {
    #[inline(always)]
    fn block(&self) -> Result<Block<'_>> {
        match Block::with_layout(&self.body, self.at, self.layout) {
            Some(block) => Ok(block),
            None => Block::parse(&self.body, self.at),
        }
    }
}

impl BlockTable {
    /// Opens a table.
    ///
    /// # Errors
    /// See [`esker_table::TableFormat::open`].
    pub(crate) fn open(source: BlockSource, format: &dyn TableFormat) -> Result<BlockTable> {
        let tail = Tail::read(&source, &expected(format))?;
        let properties = tail.properties(&source, sections::PROPERTIES)?;
        let (at, sections) = (tail.sections.at, &tail.sections);
        let data = sections.get(sections::DATA);
        let partitions = sections.get(sections::PARTITIONS);
        let root_section = sections.get(sections::ROOT);
        let levels = root_section.map_or(1, |root| root.extra);
        if data.is_some() != root_section.is_some() || levels != 1 + u64::from(partitions.is_some()) {
            return Err(TableError::corruption(at, "the sections contradict each other"));
        }
        let root = match root_section {
            Some(section) => {
                let body = tail.block(&source, section.offset, section.len)?;
                let layout = Block::parse(&body, section.offset)?.layout();
                Some(Root { body, at: section.offset, layout })
            }
            None => None,
        };
        check_block_count(data, at)?;
        check_block_count(partitions, at)?;
        let filter = sections.get(sections::FILTER).map(|section| Filter::open(&section)).transpose()?;
        let data = data.unwrap_or_default();
        // Lookups read data blocks in random order. The advice excludes the index and the filter, because
        // every lookup uses them.
        source.advise(Advice::Random, 0, data.end());
        Ok(BlockTable {
            loader: BlockLoader::new(source, data.end()),
            name: format.name(),
            footer: tail.footer,
            properties,
            filter,
            root,
            levels,
            tombstones: Loaded::default(),
            sections: tail.sections,
        })
    }

    /// The file.
    pub(crate) fn source(&self) -> &BlockSource {
        self.loader.source()
    }

    /// The root index block, if there are data blocks.
    #[inline(always)]
    pub(crate) fn root(&self) -> Result<Option<Block<'_>>> {
        match &self.root {
            Some(root) => root.block().map(Some),
            None => Ok(None),
        }
    }

    /// The number of index levels: 1 or 2.
    #[inline]
    pub(crate) fn levels(&self) -> u64 {
        self.levels
    }

    /// The body of an index partition, and its offset. With one index level, the root is the only partition.
    #[inline]
    pub(crate) fn partition(&self, number: usize, options: &ReadOptions) -> Result<(Slice, u64)> {
        match &self.root {
            Some(root) if self.levels == 1 => Ok((root.body.clone(), root.at)),
            Some(root) => {
                let handle = handle_at(&root.block()?, number, root.at)?;
                Ok((self.loader.partition(handle, options)?, handle.offset))
            }
            None => Err(TableError::corruption(self.sections.at, "the table has no index")),
        }
    }

    /// Returns the data block that may hold the first entry at or after `(user_key, trailer)`. If all entries
    /// of that block are smaller, the wanted entry is the first one of the next block.
    #[inline]
    pub(crate) fn locate(
        &self,
        user_key: &[u8],
        trailer: Trailer,
        options: &ReadOptions,
    ) -> Result<Option<Handle>> {
        let Some(root) = self.root()? else { return Ok(None) };
        let i = root.ok(root.floor(user_key, trailer))?;
        let handle = handle_at(&root, i, self.sections.at)?;
        if self.levels == 1 {
            return Ok(Some(handle));
        }
        let body = self.loader.partition(handle, options)?;
        let partition = Block::parse(&body, handle.offset)?;
        let i = partition.ok(partition.floor(user_key, trailer))?;
        handle_at(&partition, i, handle.offset).map(Some)
    }

    /// Looks `key` up in the data block at `handle`.
    #[inline]
    pub(crate) fn get_in(
        &self,
        handle: Handle,
        key: &LookupKey<'_>,
        options: &ReadOptions,
    ) -> Result<Lookup<Found>> {
        let body = match self.loader.load(handle, options, Access::Single)? {
            CachedBlock::Decoded(body) => body,
            CachedBlock::Compressed(stored) => {
                return look_up_in_front(stored::decoding(&stored, handle.offset)?, handle, key);
            }
        };
        prefetch_front(&body);
        look_up_in(&body, handle.offset, key)
    }
}

/// The result of a lookup in a data block.
pub(crate) enum Lookup<T> {
    /// The block has the entry.
    Found(T),
    /// The table does not have the entry.
    Absent,
    /// Every entry of the block is before the key. The next block may have the entry.
    Behind,
}

impl<T> Lookup<T> {
    #[inline]
    fn map<U>(self, f: impl FnOnce(T) -> U) -> Lookup<U> {
        match self {
            Lookup::Found(found) => Lookup::Found(f(found)),
            Lookup::Absent => Lookup::Absent,
            Lookup::Behind => Lookup::Behind,
        }
    }
}

/// Looks up `key` in a compressed data block. Decompresses the block only as far as the end of the value.
fn look_up_in_front(
    mut front: stored::Decoding<'_>,
    handle: Handle,
    key: &LookupKey<'_>,
) -> Result<Lookup<Found>> {
    let len = front.plain_len();
    let malformed = || malformed_header(handle.offset);
    if has_rows(front.reach(len.min(FLAGS_AT + 1))?) {
        front.reach(len)?;
        let body = front.finish();
        return look_up_in(&body, handle.offset, key);
    }
    let layout = Layout::parse(front.reach(HEADER)?, len).ok_or_else(malformed)?;
    let columns = front.reach(layout.values_at())?;
    let block = Block::of_front(columns, handle.offset, layout).ok_or_else(malformed)?;
    let lookup = look_up(&block, key)?;
    if let Lookup::Found((_, value)) = &lookup {
        front.reach(value.end)?;
    }
    Ok(lookup.map(|(trailer, value)| Found { trailer, value: front.finish().into_part(value) }))
}

/// Looks `key` up in the body of the data block at `at`.
#[inline(always)]
fn look_up_in(body: &Slice, at: u64, key: &LookupKey<'_>) -> Result<Lookup<Found>> {
    if !has_rows(body) {
        let lookup = look_up(&Block::parse(body, at)?, key)?;
        return Ok(lookup.map(|(trailer, value)| Found { trailer, value: body.slice(value) }));
    }
    let malformed = || malformed_entry(at);
    let rows = Rows::parse(body).ok_or_else(|| malformed_header(at))?;
    Ok(match rows.search(key.user_key, key.trailer()).ok_or_else(malformed)? {
        (_, Some(hit)) => Lookup::Found(Found {
            trailer: hit.trailer,
            value: rows.value(hit.value, |value| Some(body.slice(value))).ok_or_else(malformed)?,
        }),
        (i, None) if i == rows.len() => Lookup::Behind,
        (_, None) => Lookup::Absent,
    })
}

/// Looks `key` up in a body of columns. Returns the trailer, and the range of the value in the body. This is
/// the hot path of lookups.
#[inline(always)]
fn look_up(block: &Block<'_>, key: &LookupKey<'_>) -> Result<Lookup<(Trailer, Range<usize>)>> {
    Ok(match block.ok(block.search(key.user_key, key.trailer()))? {
        (i, true) => Lookup::Found((block.trailer(i), block.ok(block.value_range(i))?)),
        (i, false) if i == block.len() => Lookup::Behind,
        (_, false) => Lookup::Absent,
    })
}

/// Checks the number of blocks in a section against the length of the section.
fn check_block_count(section: Option<Section>, at: u64) -> Result<()> {
    let Some(section) = section else { return Ok(()) };
    let count = section.extra & !sections::SOME_COMPRESSED;
    if count == 0 || count > u64::from(u32::MAX / 4) || count > section.len / MIN_BLOCK {
        return Err(TableError::corruption(at, format!("{count} blocks in {} bytes", section.len)));
    }
    Ok(())
}
