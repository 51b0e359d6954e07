//! [`PlainTable`]: an open table.
//!
//! A reader keeps in memory: the section table, the properties, the common prefix of all keys, and the range
//! tombstones once they are read. A lookup through the hash index usually reads one cache line of the index,
//! and the entry. A lookup through the ordered index reads one cache line per level, and a group of
//! consecutive entries.

use crate::data::{Data, LINE_SUMS, Reads, no_entry, pages_of};
use crate::entry::{EntryLayout, UNIT};
use crate::hash::{self, Places};
use crate::index::{self, LEAF_GROUPS, Levels};
use crate::window::Window;
use crate::{expected, sections};
use esker_table::footer::Footer;
use esker_table::key;
use esker_table::layout::lines::Lines;
use esker_table::layout::sections::{Section, Sections};
use esker_table::layout::tail::Tail;
use esker_table::layout::tombstones::Loaded;
use esker_table::{
    Advice, BlockSource, Found, LookupKey, Properties, ReadOptions, Result, Slice, TableError, Trailer,
};
use std::cmp::Ordering;

/// A hash lookup skips at most this many versions that are too new for its snapshot. Then it switches to the
/// ordered index.
const PATIENCE: usize = 8;

/// An open table.
pub struct PlainTable {
    pub(crate) source: BlockSource,
    pub(crate) footer: Footer,
    pub(crate) sections: Sections,
    pub(crate) properties: Properties,
    /// The entries and their indexes, if there are entries.
    pub(crate) body: Option<Body>,
    pub(crate) tombstones: Loaded,
}

/// The entries of a table and their indexes.
pub(crate) struct Body {
    pub(crate) data: Data,
    pub(crate) hash: Option<Lines>,
    pub(crate) index: Lines,
    pub(crate) levels: Levels,
    pub(crate) groups: u32,
    /// The common prefix of all keys.
    pub(crate) prefix: Slice,
}

impl PlainTable {
    /// Opens a table.
    ///
    /// # Errors
    /// See [`esker_table::TableFormat::open`].
    pub(crate) fn open(source: BlockSource) -> Result<PlainTable> {
        let tail = Tail::read(&source, &expected())?;
        let properties = tail.properties(&source, sections::PROPERTIES)?;
        let body = Body::open(&tail, &source)?;
        if body.is_some() != (properties.entries > 0) {
            return Err(TableError::corruption(tail.sections.at, "the sections contradict the properties"));
        }
        // Lookups read the data in random order. The advice excludes the indexes, because every lookup uses
        // them.
        source.advise(Advice::Random, 0, body.as_ref().map_or(0, |body| body.data.len()));
        Ok(PlainTable {
            source,
            footer: tail.footer,
            sections: tail.sections,
            properties,
            body,
            tombstones: Loaded::default(),
        })
    }

    /// Returns the context for reading this table's data with `options`.
    #[inline]
    pub(crate) fn reads(&self, options: &ReadOptions) -> Reads<'_> {
        Reads::new(&self.source, options)
    }

    /// Looks up group `number` in the ordered index. Returns the head of its first key, and its byte offset
    /// in the data.
    #[inline]
    pub(crate) fn group(&self, body: &Body, number: u32) -> Result<(u64, u64)> {
        let (leaf, place) = (number / LEAF_GROUPS as u32, number as usize % LEAF_GROUPS);
        let line = body.levels.leaves() + leaf;
        let (head, location) = body.index.with(line, &self.source, |line| index::group_in(line, place))?;
        let at = u64::from(location) * UNIT as u64;
        if at >= body.data.len() {
            return Err(no_entry(at));
        }
        Ok((head, at))
    }

    /// The last group that begins at or before `(user_key, trailer)`, or the first group if there is none.
    pub(crate) fn floor(
        &self,
        body: &Body,
        user_key: &[u8],
        trailer: Trailer,
        reads: &Reads<'_>,
    ) -> Result<u32> {
        let shared = user_key.len().min(body.prefix.len());
        let (front, rest) = user_key.split_at(shared);
        match front.cmp(&body.prefix[..shared]) {
            Ordering::Less => return Ok(0),
            Ordering::Greater => return Ok(body.groups - 1),
            // The key is a proper prefix of the common prefix, so it sorts before all keys of the table.
            Ordering::Equal if shared < body.prefix.len() => return Ok(0),
            Ordering::Equal => {}
        }
        let head = key::head(rest);
        let mut low = self.groups_below(body, head)?;
        if low == body.groups || self.group(body, low)?.0 != head {
            return Ok(low.saturating_sub(1));
        }
        // Any number of groups may have this head. The search compares the key with their first entries.
        let mut high = low + 1;
        if high < body.groups && self.group(body, high)?.0 == head {
            high = head.checked_add(1).map_or(Ok(body.groups), |above| self.groups_below(body, above))?;
        }
        while low < high {
            let middle = low.midpoint(high);
            if self.compare_at(body, self.group(body, middle)?.1, user_key, trailer, reads)?.is_gt() {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        Ok(low.saturating_sub(1))
    }

    /// The number of groups whose head is below `head`.
    #[inline]
    fn groups_below(&self, body: &Body, head: u64) -> Result<u32> {
        let mut node = 0;
        for (start, below) in body.levels.inner() {
            node = body
                .index
                .with(start + node, &self.source, |line| index::child_of(line, node, head, below))?;
        }
        let leaf = body.levels.leaves() + node;
        let before = body.index.with(leaf, &self.source, |line| index::below_in(line, head))?;
        Ok((node * LEAF_GROUPS as u32 + before).min(body.groups))
    }

    /// Compares the entry at `at` with `(user_key, trailer)`. It does not use a window, which would read
    /// ahead at every probe.
    #[inline]
    fn compare_at(
        &self,
        body: &Body,
        at: u64,
        user_key: &[u8],
        trailer: Trailer,
        reads: &Reads<'_>,
    ) -> Result<Ordering> {
        let (entry, _, bytes) = body.data.entry(at, reads)?;
        Ok(key::compare(entry.key(&bytes), entry.trailer, user_key, trailer))
    }

    /// The offset of the first entry at or after `(user_key, trailer)`, or the end of the data if there is
    /// none. Also returns the last group that begins at or before that key.
    pub(crate) fn lower_bound(
        &self,
        body: &Body,
        window: &mut Window,
        user_key: &[u8],
        trailer: Trailer,
        reads: &Reads<'_>,
    ) -> Result<(u64, u32)> {
        let group = self.floor(body, user_key, trailer, reads)?;
        let (_, mut at) = self.group(body, group)?;
        while at < body.data.len() {
            let entry = window.entry(&body.data, at, reads)?;
            if key::compare(window.key(&entry), entry.trailer, user_key, trailer).is_ge() {
                break;
            }
            at = window.end_of(&entry);
        }
        Ok((at, group))
    }

    /// Returns the last group that begins before offset `at`, which must be above 0. If given, `hint` must be
    /// that group or a later one; the search walks backwards from it.
    pub(crate) fn group_before(&self, body: &Body, at: u64, hint: Option<u32>) -> Result<u32> {
        if let Some(hint) = hint {
            let mut group = hint.min(body.groups - 1);
            while group > 0 && self.group(body, group)?.1 >= at {
                group -= 1;
            }
            return Ok(group);
        }
        let (mut low, mut high) = (0, body.groups);
        while low < high {
            let middle = low + (high - low) / 2;
            if self.group(body, middle)?.1 < at {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low.saturating_sub(1))
    }

    /// Searches for the newest version of `key` that its snapshot sees, starting with the entry at offset
    /// `at`. Gives up after [`PATIENCE`] entries and returns `At::Newer`.
    #[inline]
    fn newest_at(&self, body: &Body, at: u64, key: &LookupKey<'_>, reads: &Reads<'_>) -> Result<At> {
        let mut at = at;
        if at >= body.data.len() {
            return Err(no_entry(at));
        }
        for _ in 0..PATIENCE {
            if at >= body.data.len() {
                return Ok(At::Nothing);
            }
            match look_at(body, at, key, reads)? {
                At::Newer(next) => at = next,
                seen => return Ok(seen),
            }
        }
        Ok(At::Newer(at))
    }

    pub(crate) fn get_by_hash(
        &self,
        body: &Body,
        lines: &Lines,
        key: &LookupKey<'_>,
        reads: &Reads<'_>,
    ) -> Result<Option<Found>> {
        let mut line = hash::first_line(key.hash, lines.count());
        for _ in 0..lines.count() {
            let mut places = lines.with(line, &self.source, |line| Places::of(line, key.hash))?;
            for location in places.by_ref() {
                match self.newest_at(body, u64::from(location) * UNIT as u64, key, reads)? {
                    At::Other => {}
                    At::Nothing => return Ok(None),
                    At::Found(found) => return Ok(Some(found)),
                    At::Newer(_) => return self.get_by_order(body, key, reads),
                }
            }
            if !places.goes_on {
                break;
            }
            line = if line + 1 == lines.count() { 0 } else { line + 1 };
        }
        Ok(None)
    }

    pub(crate) fn get_by_order(
        &self,
        body: &Body,
        key: &LookupKey<'_>,
        reads: &Reads<'_>,
    ) -> Result<Option<Found>> {
        let mut window = Window::new(Some(&body.data), false);
        let (at, _) = self.lower_bound(body, &mut window, key.user_key, key.trailer(), reads)?;
        if at >= body.data.len() {
            return Ok(None);
        }
        let entry = window.entry(&body.data, at, reads)?;
        let is_it = window.key(&entry) == key.user_key;
        Ok(is_it.then(|| Found { trailer: entry.trailer, value: window.value(&entry) }))
    }
}

/// What a lookup finds at an entry.
enum At {
    /// An entry of another key.
    Other,
    /// The end of the data: all versions of the key are too new for the snapshot.
    Nothing,
    Found(Found),
    /// A version that is too new for the snapshot. The next entry begins at this offset.
    Newer(u64),
}

/// Compares `key` with the entry at offset `at`.
fn look_at(body: &Body, at: u64, key: &LookupKey<'_>, reads: &Reads<'_>) -> Result<At> {
    let (entry, start, bytes): (EntryLayout, u64, Slice) = body.data.entry(at, reads)?;
    if entry.key(&bytes) != key.user_key {
        return Ok(At::Other);
    }
    if entry.trailer > key.trailer() {
        return Ok(At::Newer(start + entry.end as u64));
    }
    Ok(At::Found(Found { trailer: entry.trailer, value: entry.value(&bytes) }))
}

impl Body {
    fn open(tail: &Tail, source: &BlockSource) -> Result<Option<Body>> {
        let bad = |what: &str| TableError::corruption(tail.sections.at, what.to_owned());
        let section = |kind| tail.sections.get(kind);
        let (data, sums, index) =
            match (section(sections::DATA), section(sections::CHECKSUMS), section(sections::INDEX)) {
                (Some(data), Some(sums), Some(index)) => (data, sums, index),
                (None, None, None) if section(sections::HASH).is_none() => return Ok(None),
                _ => return Err(bad("the sections contradict each other")),
            };
        let pages = pages_of(data.len);
        let limit = u64::from(u32::MAX / 4);
        if data.offset != 0 || data.len == 0 || data.len % UNIT as u64 != 0 || pages > limit {
            return Err(bad("the data lie where they cannot"));
        }
        let lines = |section: Section, count: u64| -> Result<Lines> {
            let count = u32::try_from(count).ok().filter(|&count| u64::from(count) <= limit);
            let count = count.ok_or_else(|| bad("a section claims too many lines"))?;
            Lines::open(section.offset, section.len, count)
        };
        let sums = lines(sums, pages.div_ceil(LINE_SUMS as u64))?;
        let hash = section(sections::HASH).map(|section| lines(section, section.extra)).transpose()?;
        let (groups, prefix_len) = (index.extra as u32, index.extra >> 32);
        if groups == 0 || u64::from(groups) > data.len / UNIT as u64 {
            return Err(bad("the index claims groups that there cannot be"));
        }
        let levels = Levels::of(groups);
        let index = lines(index, u64::from(levels.lines()))?;
        let prefix = match section(sections::PREFIX) {
            Some(section) => tail.block(source, section.offset, section.len)?,
            None => Slice::new(),
        };
        if prefix.len() as u64 != prefix_len {
            return Err(bad("the keys' common prefix has another length"));
        }
        Ok(Some(Body { data: Data::new(data.len, sums), hash, index, levels, groups, prefix }))
    }
}
