//! [`Page`]: a node of a tree, as it is stored. [`Entries`]: the entries of pages that are being built.

use super::encoding::{malformed, put_entry, split, take_count};
use super::patch::{Found, Patch, find_encoded};
use crate::error_reply::ErrorReply;
use esker::Slice;
use esker::layers::varint;
use std::ops::Range;

/// How many bytes of entries a page gets, unless a single entry has more.
const PAGE_BYTES: usize = 2048;

/// The same for an inner page with patches.
const PATCHED_PAGE_BYTES: usize = 6144;

/// Such a page has room for this many full patches.
const FULL_PATCHES: usize = 12;

/// The count of a page with patches has this bit set. 0.1.2 would overlook them, but it finds too few offsets
/// and refuses the page.
const HAS_PATCHES: u16 = 0x8000;

/// A search prefetches at most this many entries of a page.
const PREFETCHED: usize = 32;

/// The bytes of a child's id, and of its number of entries.
const CHILD_BYTES: usize = 24;

/// An inner page keeps this many bytes of each child's first key. So it has many children, however long the
/// keys are.
pub(super) const SEPARATOR_BYTES: usize = 64;

/// How many bytes of entries go into pages and patches.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sizes {
    pub(super) page: usize,
    patched_page: usize,
    /// 0 if no patch may be written.
    pub(super) patch: usize,
}

impl Sizes {
    /// With these, a page and its offsets are within the limit for pairs.
    pub(super) fn within(max_pair_bytes: usize, may_patch: bool) -> Sizes {
        let room = (max_pair_bytes / 4).max(256);
        let patched_page = room.min(PATCHED_PAGE_BYTES);
        let patch = if may_patch { patched_page / FULL_PATCHES } else { 0 };
        Sizes { page: room.min(PAGE_BYTES), patched_page, patch }
    }
}

/// A page, and the number of entries below it. In an inner page, that includes the effect of its patch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Child {
    pub(super) id: u128,
    pub(super) len: usize,
}

impl Child {
    /// The child that an entry of an inner page names.
    #[inline]
    pub(super) fn of(entry: &[u8]) -> Child {
        let (rest, len) = entry.split_last_chunk().unwrap_or((&[], &[0; 8]));
        let id = rest.last_chunk().map_or(0, |id| u128::from_be_bytes(*id));
        Child { id, len: u64::from_le_bytes(*len) as usize }
    }

    /// The same child, with the number of entries that it has without its patch.
    pub(super) fn unpatched(entry: &[u8]) -> Child {
        let child = Child::of(entry);
        Child { len: take_count(&mut patch_bytes(entry)).unwrap_or(child.len), ..child }
    }
}

fn patch_bytes(entry: &[u8]) -> &[u8] {
    let value = split(entry).1;
    &value[..value.len().saturating_sub(CHILD_BYTES)]
}

/// The patch in an entry of an inner page, if it has one.
pub(super) fn patch_of(entry: &[u8]) -> Result<Option<Patch<'_>>, ErrorReply> {
    let mut rest = patch_bytes(entry);
    if rest.is_empty() {
        return Ok(None);
    }
    let stored = take_count(&mut rest).ok_or_else(malformed)?;
    match Patch::decode(&mut rest, stored) {
        Some(patch) if rest.is_empty() && patch.len() == Child::of(entry).len => Ok(Some(patch)),
        _ => Err(malformed()),
    }
}

/// Finds a key below an entry of an inner page, given what a search in its child has found.
pub(super) fn find_in_patch(entry: &[u8], key: &[u8], in_child: Found) -> Result<Found, ErrorReply> {
    let mut rest = patch_bytes(entry);
    if rest.is_empty() {
        return Ok(in_child);
    }
    let stored = take_count(&mut rest).filter(|stored| in_child.0 <= *stored);
    let found = stored.and_then(|stored| find_encoded(rest, stored, key, in_child));
    found.filter(|(before, _)| *before <= Child::of(entry).len).ok_or_else(malformed)
}

/// The bytes of a page. It has at least one entry.
#[derive(Clone, Debug)]
pub(super) struct Page(pub(super) Slice);

impl Page {
    /// Returns `None` if the bytes are no page.
    pub(super) fn of(bytes: Slice) -> Option<Page> {
        let page = Page(bytes);
        let is_page =
            page.0.len() > 3 && page.len() > 0 && (0..page.len()).all(|at| !page.entry(at).is_empty());
        is_page.then_some(page)
    }

    /// 0 for a leaf.
    pub(super) fn level(&self) -> u8 {
        self.0[0]
    }

    /// Whether these are the bytes of a leaf.
    pub(super) fn is_leaf(bytes: &[u8]) -> bool {
        bytes.first() == Some(&0)
    }

    /// Whether these are the bytes of a page with patches.
    #[cfg(any(test, feature = "testing"))]
    pub(super) fn has_patches(bytes: &[u8]) -> bool {
        matches!(bytes, &[_, low, high, ..] if u16::from_le_bytes([low, high]) & HAS_PATCHES != 0)
    }

    /// The number of entries in a leaf, or below an inner page.
    pub(super) fn entries_below(&self) -> usize {
        match self.level() {
            0 => self.len(),
            _ => self.children(0).last().map_or(0, |(_, own)| own.end),
        }
    }

    pub(super) fn len(&self) -> usize {
        usize::from(u16::from_le_bytes([self.0[1], self.0[2]]) & !HAS_PATCHES)
    }

    /// The entry at an index below `len`.
    #[inline]
    pub(super) fn entry(&self, at: usize) -> &[u8] {
        let bytes = self.0.as_bytes();
        let start = |at: usize| match bytes.get(3 + 2 * at..5 + 2 * at) {
            Some(&[low, high]) => usize::from(u16::from_le_bytes([low, high])),
            _ => usize::MAX,
        };
        let end = if at + 1 < self.len() { start(at + 1) } else { bytes.len() };
        bytes.get(start(at)..end).unwrap_or_default()
    }

    /// Brings the entries that a search begins with into the processor's cache. These loads overlap, and
    /// those of a search do not.
    #[inline]
    pub(super) fn prefetch(&self) {
        let (bytes, len) = (self.0.as_bytes(), self.len());
        let offsets = bytes.get(3..3 + 2 * len).unwrap_or_default().as_chunks().0.iter();
        let starts =
            offsets.step_by(len / PREFETCHED + 1).map(|offset| usize::from(u16::from_le_bytes(*offset)));
        std::hint::black_box(starts.fold(0, |all, start| all | bytes.get(start).unwrap_or(&0)));
    }

    /// The children of an inner page, each with the positions that it covers if the page begins at `start`.
    pub(super) fn children(&self, mut start: usize) -> impl Iterator<Item = (Child, Range<usize>)> {
        (0..self.len()).map(move |at| {
            let child = Child::of(self.entry(at));
            let end = start.saturating_add(child.len);
            (child, std::mem::replace(&mut start, end)..end)
        })
    }
}

/// Entries of one level, in order.
#[derive(Debug, Default)]
pub(super) struct Entries {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Entries {
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn entry(&self, at: usize) -> &[u8] {
        &self.bytes[self.start(at)..self.ends[at]]
    }

    fn start(&self, at: usize) -> usize {
        at.checked_sub(1).map_or(0, |before| self.ends[before])
    }

    pub(super) fn push(&mut self, entry: &[u8]) {
        self.bytes.extend_from_slice(entry);
        self.ends.push(self.bytes.len());
    }

    /// Appends entries of a page.
    pub(super) fn push_from(&mut self, page: &Page, entries: Range<usize>) {
        entries.for_each(|at| self.push(page.entry(at)));
    }

    /// Appends an entry of an inner page, with `patch` in place of the one that it has. `child` is its page
    /// without any patch.
    pub(super) fn push_patched(&mut self, entry: &[u8], child: Child, patch: &Patch<'_>) {
        put_entry(&mut self.bytes, split(entry).0, &[]);
        if patch.piece_count() > 1 || patch.len() != child.len {
            varint::put(&mut self.bytes, child.len as u64);
            patch.encode(&mut self.bytes);
        }
        self.end_with(Child { len: patch.len(), ..child });
    }

    fn end_with(&mut self, child: Child) {
        self.bytes.extend_from_slice(&child.id.to_be_bytes());
        self.push(&(child.len as u64).to_le_bytes());
    }

    fn has_patches(&self, level: u8, mut entries: Range<usize>) -> bool {
        level > 0 && entries.any(|at| !patch_bytes(self.entry(at)).is_empty())
    }

    /// Cuts the entries into pages of about equal size, and empties itself. Adds an entry for each page to
    /// `parent`. `name` gets each page, and returns its id.
    pub(super) fn pack(
        &mut self,
        level: u8,
        sizes: Sizes,
        parent: &mut Entries,
        name: &mut dyn FnMut(Page) -> u128,
    ) {
        let size = if self.has_patches(level, 0..self.len()) { sizes.patched_page } else { sizes.page };
        let mut first = 0;
        while first < self.len() {
            let (start, left) = (self.start(first), self.bytes.len() - self.start(first));
            let limit = start + left.div_ceil(left.div_ceil(size));
            let mut end = self.ends.partition_point(|end| *end <= limit).max(first + 1);
            // Rounding down each time would leave a rest for one more page.
            end += usize::from(self.ends.get(end).is_some_and(|next| next - start <= size));
            let (page, key) = (self.page(level, first..end), split(self.entry(first)).0);
            let len = page.entries_below();
            put_entry(&mut parent.bytes, &key[..key.len().min(SEPARATOR_BYTES)], &[]);
            parent.end_with(Child { id: name(page), len });
            first = end;
        }
        self.bytes.clear();
        self.ends.clear();
    }

    fn page(&self, level: u8, entries: Range<usize>) -> Page {
        let (head, bytes) = (3 + 2 * entries.len(), self.start(entries.start)..self.start(entries.end));
        let mut page = Vec::with_capacity(head + bytes.len());
        let flag = if self.has_patches(level, entries.clone()) { HAS_PATCHES } else { 0 };
        page.push(level);
        page.extend_from_slice(&(entries.len() as u16 | flag).to_le_bytes());
        entries.for_each(|at| {
            page.extend_from_slice(&((head + self.start(at) - bytes.start) as u16).to_le_bytes())
        });
        page.extend_from_slice(&self.bytes[bytes]);
        Page(Slice::from(page))
    }
}
