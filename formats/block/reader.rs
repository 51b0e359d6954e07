//! [`BlockTable`]: what an open table has with any codec. It finds the blocks that a [`BlockLoader`] loads.
//!
//! A reader keeps in memory: the section table, the properties, the root index block, and the range
//! tombstones once they are read. The filter and the index partitions may be [pinned](crate::pinned).

use crate::block::{Block, Layout};
use crate::codec::Decoder;
use crate::filter::Filter;
use crate::handle::{Handle, MAX_BLOCKS};
use crate::index::handle_at;
use crate::loader::BlockLoader;
use crate::pinned::{Parts, Pin, Pinned};
use crate::sections;
use esker_table::footer::Footer;
use esker_table::layout::pieces::Pieces;
use esker_table::layout::sections::{Section, Sections};
use esker_table::layout::stored::FRAME;
use esker_table::layout::tail::{Expected, Tail};
use esker_table::layout::tombstones::Loaded;
use esker_table::slice::prefetch_front;
use esker_table::{Advice, BlockSource, Properties, ReadOptions, Result, Slice, TableError, Trailer, Verify};
use std::ops::Range;

/// A lower bound for the length of a stored block.
const MIN_BLOCK: u64 = FRAME as u64;

/// An open table.
pub(crate) struct BlockTable {
    pub(crate) loader: BlockLoader,
    pub(crate) decoder: Decoder,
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
    pin: Pin,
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
    pub(crate) fn open(source: BlockSource, expected: &Expected, decoder: Decoder) -> Result<BlockTable> {
        let tail = Tail::read(&source, expected)?;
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
        let filter = Filter::open(sections)?;
        let data = data.unwrap_or_default();
        // Lookups read data blocks in random order. The advice excludes the index and the filter, because
        // every lookup uses them.
        source.advise(Advice::Random, 0, data.end());
        let pin = Pin::new(pinnable(filter, root.as_ref(), sections).bytes());
        Ok(BlockTable {
            pin,
            loader: BlockLoader::new(source, data.end()),
            decoder,
            name: expected.name,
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

    /// Counts a read, and returns the pinned parts if there are any.
    #[inline]
    fn count_read(&self) -> Option<&Pinned> {
        if self.pin.is_due() {
            self.pin.load(self.source(), &pinnable(self.filter, self.root.as_ref(), &self.sections));
        }
        self.pin.get()
    }

    /// Where the body of a partition is, if it is pinned and `options` allow its use.
    #[inline]
    fn pinned_partition(&self, handle: Handle, options: &ReadOptions) -> Option<(&Slice, Range<usize>)> {
        if options.verify == Verify::Always {
            return None;
        }
        let pinned = if options.fill_cache { self.count_read() } else { self.pin.get() };
        pinned?.partition(handle)
    }

    /// See [`esker_table::TableReader::may_contain`].
    #[inline]
    pub(crate) fn may_contain(&self, hash: u64) -> Result<bool> {
        let Some(filter) = &self.filter else { return Ok(true) };
        match self.count_read().and_then(|pinned| pinned.filter.as_ref()) {
            Some(loaded) => Ok(loaded.may_contain(hash)),
            None => filter.may_contain(hash, self.source()),
        }
    }

    /// The body of an index partition, and its offset. With one index level, the root is the only partition.
    #[inline]
    pub(crate) fn partition(&self, number: usize, options: &ReadOptions) -> Result<(Slice, u64)> {
        match &self.root {
            Some(root) if self.levels == 1 => Ok((root.body.clone(), root.at)),
            Some(root) => {
                let handle = handle_at(&root.block()?, number, root.at)?;
                match self.pinned_partition(handle, options) {
                    Some((all, body)) => Ok((all.slice(body), handle.offset)),
                    None => Ok((self.loader.partition(handle, options)?, handle.offset)),
                }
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
        let search = |body: &[u8]| {
            let partition = Block::parse(body, handle.offset)?;
            let i = partition.ok(partition.floor(user_key, trailer))?;
            handle_at(&partition, i, handle.offset).map(Some)
        };
        if let Some((all, body)) = self.pinned_partition(handle, options) {
            let body = &all[body];
            prefetch_front(body);
            return search(body);
        }
        match self.loader.in_pieces(handle)? {
            Some(payload) => {
                Pieces::with(payload, handle.offset, |mut body| search(body.load(0..body.body_len())?))
            }
            None => search(&self.loader.partition(handle, options)?),
        }
    }
}

fn pinnable<'a>(filter: Option<Filter>, root: Option<&'a Root>, sections: &Sections) -> Parts<'a> {
    let root = root.and_then(|root| root.block().ok());
    Parts { filter, partitions: sections.get(sections::PARTITIONS).zip(root) }
}

/// Checks the number of blocks in a section against the length of the section.
fn check_block_count(section: Option<Section>, at: u64) -> Result<()> {
    let Some(section) = section else { return Ok(()) };
    let count = section.extra & !sections::SOME_COMPRESSED;
    if count == 0 || count > u64::from(MAX_BLOCKS) || count > section.len / MIN_BLOCK {
        return Err(TableError::corruption(at, format!("{count} blocks in {} bytes", section.len)));
    }
    Ok(())
}
