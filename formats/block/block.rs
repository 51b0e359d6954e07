//! [`Block`]: searches and reads the body of a block in place. The body stores its entries in columns.
//!
//! After the prefix that all keys share, each key is split into a *head* (the next 8 bytes) and a *tail* (the
//! rest).
//!
//! ```text
//!    0  entries                 u32     n, at least 1
//!    4  common prefix length    u16     bytes with which every key begins
//!    6  flags                   u8      bit 0: the column `shared` exists; the others are 0
//!    7  head length             u8      0..=8: key bytes in every head; 255: the column `head lengths` exists
//!    8  trailer base            u64
//!   16  trailer width           u8      0, 1, 2, 4 or 8
//!   17  trailer shift           u8      0 or 8
//!   18  tail width              u8      0, 2 or 4
//!   19  value width             u8      0, 2 or 4
//!   20  tail size               u32     width 0: of each stored tail; otherwise of all together
//!   24  value size              u32     width 0: of each value; otherwise of all together
//!   28  hash index size         u16     0 in new tables; readers skip the hash index of older ones
//!   30  zero                    u16
//!   32  ┌─────────────────────────────────────────────────────────────────────────────────────────────┐
//!       │ heads          n × u64 BE   the 8 key bytes after the common prefix, padded with zeros      │
//!       │ trailers       n × width    trailer = base + (this << shift)                                │
//!       │ head lengths   n × u8       how many bytes of the head are key                              │
//!       │ tail ends      n × width    where each stored tail ends in `tails`                          │
//!       │ shared         n × u8       tail bytes taken from the first entry of the group of 16        │
//!       │ value ends     n × width    where each value ends in `values`                               │
//!       │ hash index                  skipped                                                         │
//!       │ common prefix, tails, values                                                                │
//!       └─────────────────────────────────────────────────────────────────────────────────────────────┘
//!   key(i) = common prefix ‖ head(i)[..head length(i)] ‖ tail(first of group)[..shared(i)] ‖ stored tail(i)
//! ```
//!
//! In a valid block, `(head, head length, tail)` sorts in the same order as the keys. If two keys have equal
//! padded heads and one head is shorter than eight bytes, that key is a prefix of the other. Only a key with
//! a full head has a tail. Every access is checked: a malformed block gives `Corruption` or a wrong answer,
//! but never a panic.

use esker_table::key::head;
use esker_table::{Result, Run, TableError, Trailer};
use std::cmp::Ordering;
use std::ops::Range;

/// The length of the header.
pub(crate) const HEADER: usize = 32;
/// The number of key bytes in a head.
pub(crate) const HEAD: usize = 8;
/// The number of entries in a group. A key's tail may share a prefix with the tail of the group's first key.
pub(crate) const GROUP: usize = 16;
/// A common prefix or a tail up to this length is copied as an array of this length.
const SHORT: usize = 16;
/// Header flag: the column `shared` exists.
pub(crate) const FLAG_SHARED: u8 = 1;
/// A special value of the header's head length: heads differ in length, and the column `head lengths` exists.
pub(crate) const HEAD_LENGTHS: u8 = 255;
/// The parts of a key: the common prefix, the head, the bytes shared with the group's first entry, and the
/// stored tail.
pub(crate) type KeyParts<'a> = [&'a [u8]; 4];

/// The content of a block's header: where each column begins, and its width. It borrows nothing, so a reader
/// can keep it for a block that it uses often.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    count: usize,
    base: u64,
    shift: u8,
    trailer_width: u8,
    head_len: u8,
    tail_width: u8,
    value_width: u8,
    has_shared: bool,
    tail_size: usize,
    value_size: usize,
    trailers_at: usize,
    head_lens_at: usize,
    tail_ends_at: usize,
    shared_at: usize,
    value_ends_at: usize,
    prefix_at: usize,
    tails_at: usize,
    values_at: usize,
    body_len: usize,
}

impl Layout {
    /// Parses the header of a body of `len` bytes. `front` is the beginning of the body. Returns `None` if
    /// the header is malformed or inconsistent with `len`.
    ///
    /// Always inlined, because a lookup uses few of the fields and the compiler can then skip computing the
    /// rest.
    #[inline(always)]
    pub(crate) fn parse(front: &[u8], len: usize) -> Option<Layout> {
        let header = front.first_chunk::<HEADER>()?;
        let u32_at = |i: usize| u32::from_le_bytes([header[i], header[i + 1], header[i + 2], header[i + 3]]);
        let u16_at = |i: usize| u16::from_le_bytes([header[i], header[i + 1]]);
        let count = u32_at(0) as usize;
        let (flags, head_len, shift) = (header[6], header[7], header[17]);
        let (trailer_width, tail_width, value_width) = (header[16], header[18], header[19]);
        let valid = count != 0
            && flags & !FLAG_SHARED == 0
            && (head_len <= HEAD as u8 || head_len == HEAD_LENGTHS)
            && (shift == 0 || shift == 8)
            && u16_at(30) == 0
            && matches!(trailer_width, 0 | 1 | 2 | 4 | 8)
            && matches!(tail_width, 0 | 2 | 4)
            && matches!(value_width, 0 | 2 | 4)
            && count <= len.checked_sub(HEADER)? / HEAD;
        if !valid {
            return None;
        }
        // No sum below can overflow: the count is less than the body's length, widths are at most 8, and
        // sizes are less than 2^32.
        let (tail_size, value_size) = (u32_at(20) as usize, u32_at(24) as usize);
        let together = |width: u8, size: usize| if width == 0 { size * count } else { size };
        let has_shared = flags & FLAG_SHARED != 0;
        let trailers_at = HEADER + count * HEAD;
        let head_lens_at = trailers_at + count * usize::from(trailer_width);
        let tail_ends_at = head_lens_at + if head_len == HEAD_LENGTHS { count } else { 0 };
        let shared_at = tail_ends_at + count * usize::from(tail_width);
        let value_ends_at = shared_at + if has_shared { count } else { 0 };
        let skipped = usize::from(u16_at(28));
        let prefix_at = value_ends_at + count * usize::from(value_width) + skipped;
        let tails_at = prefix_at + usize::from(u16_at(4));
        let values_at = tails_at + together(tail_width, tail_size);
        let body_len = values_at + together(value_width, value_size);
        let base = u64::from_le_bytes(*header[8..].first_chunk()?);
        (body_len == len).then_some(Layout {
            count,
            base,
            shift,
            trailer_width,
            head_len,
            tail_width,
            value_width,
            has_shared,
            tail_size,
            value_size,
            trailers_at,
            head_lens_at,
            tail_ends_at,
            shared_at,
            value_ends_at,
            prefix_at,
            tails_at,
            values_at,
            body_len,
        })
    }

    /// Returns the offset at which the values begin. The bytes before it suffice to find an entry and locate
    /// its value.
    pub(crate) fn values_at(&self) -> usize {
        self.values_at
    }
}

/// The body of a block, and its layout. Parsing has checked that every column has one element per entry. The
/// elements themselves are checked on each access: an accessor returns `None` for a malformed element, and
/// [`Block::ok`] turns that `None` into an error.
#[derive(Clone, Copy)]
pub(crate) struct Block<'a> {
    body: &'a [u8],
    at: u64,
    heads: &'a [[u8; HEAD]],
    prefix: &'a [u8],
    layout: Layout,
}

impl<'a> Block<'a> {
    /// Parses a body. `at` is the offset of the block in the file, for errors.
    ///
    /// # Errors
    /// `Corruption` if the header is malformed or does not fit the body's length.
    #[inline(always)]
    pub(crate) fn parse(body: &'a [u8], at: u64) -> Result<Block<'a>> {
        match Layout::parse(body, body.len()).and_then(|layout| Block::with_layout(body, at, layout)) {
            Some(block) => Ok(block),
            None => Err(malformed_header(at)),
        }
    }

    /// Like [`parse`](Block::parse), for a caller that makes the errors itself.
    #[inline(always)]
    pub(crate) fn of(body: &'a [u8]) -> Option<Block<'a>> {
        Block::with_layout(body, 0, Layout::parse(body, body.len())?)
    }

    /// Creates a block from a body whose `layout` was parsed earlier. Returns `None` if the layout does not
    /// fit the body.
    #[inline(always)]
    pub(crate) fn with_layout(body: &'a [u8], at: u64, layout: Layout) -> Option<Block<'a>> {
        if layout.body_len == body.len() { Block::of_front(body, at, layout) } else { None }
    }

    /// Creates a block from the front of a body, which may be cut off within the values. Returns `None` if it
    /// is cut off earlier.
    #[inline(always)]
    pub(crate) fn of_front(body: &'a [u8], at: u64, layout: Layout) -> Option<Block<'a>> {
        if body.len() < layout.values_at {
            return None;
        }
        let heads = body.get(HEADER..layout.trailers_at)?.as_chunks().0;
        let prefix = body.get(layout.prefix_at..layout.tails_at)?;
        Some(Block { body, at, heads, prefix, layout })
    }

    /// The layout of the columns.
    pub(crate) fn layout(&self) -> Layout {
        self.layout
    }

    /// Turns the `None` of a failed access into an error.
    ///
    /// # Errors
    /// `Corruption` for `None`.
    #[inline]
    pub(crate) fn ok<T>(&self, answer: Option<T>) -> Result<T> {
        match answer {
            Some(answer) => Ok(answer),
            None => Err(malformed_entry(self.at)),
        }
    }

    /// Returns the `N` bytes at offset `at` of the body. They must lie within a column.
    #[inline]
    fn bytes<const N: usize>(&self, at: usize) -> [u8; N] {
        let mut bytes = [0; N];
        bytes.copy_from_slice(&self.body[at..at + N]);
        bytes
    }

    /// Returns the end offset of the tail or value of entry `i`. `column` is the position of the column of
    /// end offsets, and `width` the bytes per offset. A width of 0 means that every item is `size` bytes
    /// long.
    #[inline]
    fn end(&self, column: usize, width: u8, size: usize, i: usize) -> usize {
        match width {
            0 => (i + 1) * size,
            2 => usize::from(u16::from_le_bytes(self.bytes(column + i * 2))),
            _ => u32::from_le_bytes(self.bytes(column + i * 4)) as usize,
        }
    }

    /// Returns the range of the tail or value of entry `i`. The arguments are as for `end`.
    #[inline]
    fn range(&self, column: usize, width: u8, size: usize, i: usize) -> Range<usize> {
        let start = if i == 0 { 0 } else { self.end(column, width, size, i - 1) };
        start..self.end(column, width, size, i)
    }

    #[inline]
    fn stored_tail(&self, i: usize) -> Option<&'a [u8]> {
        let range = self.range(self.layout.tail_ends_at, self.layout.tail_width, self.layout.tail_size, i);
        self.body.get(self.layout.tails_at..self.layout.values_at)?.get(range)
    }

    /// The number of entries, at least 1.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.layout.count
    }

    /// Returns the trailer of entry `i`. As in all accessors that follow, `i` must be less than `len()`.
    #[inline]
    pub(crate) fn trailer(&self, i: usize) -> Trailer {
        let at = self.layout.trailers_at + i * usize::from(self.layout.trailer_width);
        let distance = match self.layout.trailer_width {
            0 => 0,
            1 => u64::from(self.body[at]),
            2 => u64::from(u16::from_le_bytes(self.bytes(at))),
            4 => u64::from(u32::from_le_bytes(self.bytes(at))),
            _ => u64::from_le_bytes(self.bytes(at)),
        };
        Trailer(self.layout.base.wrapping_add(distance << self.layout.shift))
    }

    #[inline]
    fn head(&self, i: usize) -> u64 {
        u64::from_be_bytes(self.heads[i])
    }

    #[inline]
    fn head_len(&self, i: usize) -> usize {
        let len = if self.layout.head_len == HEAD_LENGTHS {
            self.body[self.layout.head_lens_at + i]
        } else {
            self.layout.head_len
        };
        usize::from(len)
    }

    /// The two parts of a tail: the bytes shared with the group's first entry, and the stored tail.
    #[inline]
    fn tail(&self, i: usize) -> Option<(&'a [u8], &'a [u8])> {
        let own = self.stored_tail(i)?;
        if !self.layout.has_shared {
            return Some((&[], own));
        }
        let shared = usize::from(self.body[self.layout.shared_at + i]);
        Some((self.stored_tail(i - i % GROUP)?.get(..shared)?, own))
    }

    /// Returns the key of entry `i` as four slices, which concatenate to the key.
    #[inline]
    pub(crate) fn key(&self, i: usize) -> Option<KeyParts<'a>> {
        let head = self.heads[i].get(..self.head_len(i))?;
        let (shared, own) = self.tail(i)?;
        Some([self.prefix, head, shared, own])
    }

    /// The length of the key of entry `i`.
    #[inline]
    pub(crate) fn key_len(&self, i: usize) -> Option<usize> {
        Some(self.key(i)?.iter().map(|part| part.len()).sum())
    }

    /// An upper bound for the total length of the keys of any `entries` entries.
    #[inline]
    pub(crate) fn max_key_bytes(&self, entries: usize) -> usize {
        let shared = if self.layout.has_shared { usize::from(u8::MAX) } else { 0 };
        let tails = self.layout.values_at - self.layout.tails_at;
        entries.saturating_mul(self.prefix.len() + HEAD + shared).saturating_add(tails)
    }

    /// Returns the first entry of the longest run that ends just before entry `to`, starts at `limit` or
    /// later, and has at most `max_keys` bytes of keys. The run has at least one entry, however long its key
    /// is. `to` must be above 0.
    pub(crate) fn fitting_backwards(&self, to: usize, limit: usize, max_keys: usize) -> Option<usize> {
        let (mut from, mut bytes) = (to - 1, self.key_len(to - 1)?);
        while from > limit {
            bytes += self.key_len(from - 1)?;
            if bytes > max_keys {
                break;
            }
            from -= 1;
        }
        Some(from)
    }

    /// The key of entry `i` as a vector.
    ///
    /// # Errors
    /// `Corruption` if it is malformed.
    pub(crate) fn key_vec(&self, i: usize) -> Result<Vec<u8>> {
        Ok(self.ok(self.key(i))?.concat())
    }

    /// The range of the value of entry `i` in the body.
    #[inline]
    pub(crate) fn value_range(&self, i: usize) -> Option<Range<usize>> {
        let Layout { value_ends_at, value_width, value_size, values_at, body_len, .. } = self.layout;
        let range = self.range(value_ends_at, value_width, value_size, i);
        let within = range.start <= range.end && range.end <= body_len - values_at;
        within.then(|| values_at + range.start..values_at + range.end)
    }

    /// The value of entry `i`.
    #[inline]
    pub(crate) fn value(&self, i: usize) -> Option<&'a [u8]> {
        self.body.get(self.value_range(i)?)
    }

    /// Adds the entries `from..limit` to `run`, which must have been started over this body. Stops early if
    /// the keys would exceed `max_keys` bytes in total, but adds at least one entry. Returns the index of the
    /// first entry not added.
    ///
    /// This is the hot loop of a scan. It remembers where the next tail and the next value begin, and joins
    /// short keys in an array of fixed length.
    pub(crate) fn fill(&self, from: usize, limit: usize, run: &mut Run, max_keys: usize) -> Option<usize> {
        let Layout { tail_ends_at, tail_width, tail_size, tails_at, values_at, body_len, .. } = self.layout;
        let Layout { value_ends_at, value_width, value_size, .. } = self.layout;
        let tails = self.body.get(tails_at..values_at)?;
        let prefix_len = self.prefix.len();
        let mut key = [0; SHORT + HEAD + 2 * SHORT];
        if prefix_len <= SHORT {
            key[..prefix_len].copy_from_slice(self.prefix);
        }
        let mut tail_start = self.range(tail_ends_at, tail_width, tail_size, from).start;
        let mut value_start = self.range(value_ends_at, value_width, value_size, from).start;
        // The stored tail of the group's first entry.
        let mut leader = self.range(tail_ends_at, tail_width, tail_size, from - from % GROUP);
        // A short tail is copied as an array of fixed size. The bytes after it are ignored.
        let padded = |start: usize| self.body.get(tails_at + start..)?.first_chunk::<SHORT>();
        for i in from..limit {
            let tail_end = self.end(tail_ends_at, tail_width, tail_size, i);
            let value_end = self.end(value_ends_at, value_width, value_size, i);
            let own = tails.get(tail_start..tail_end)?;
            if i % GROUP == 0 {
                leader = tail_start..tail_end;
            }
            let shared_len = if self.layout.has_shared { self.body[self.layout.shared_at + i] } else { 0 };
            let shared = tails.get(leader.clone())?.get(..usize::from(shared_len))?;
            let head = self.heads[i].get(..self.head_len(i))?;
            if value_start > value_end || value_end > body_len - values_at {
                return None;
            }
            let key_len = prefix_len + head.len() + shared.len() + own.len();
            if i > from && run.key_bytes() + key_len > max_keys {
                return Some(i);
            }
            let (trailer, value) = (self.trailer(i), (values_at + value_start, value_end - value_start));
            match (padded(leader.start), padded(tail_start)) {
                (Some(front), Some(back))
                    if prefix_len <= SHORT && shared.len() <= SHORT && own.len() <= SHORT =>
                {
                    key[prefix_len..][..HEAD].copy_from_slice(&self.heads[i]);
                    key[prefix_len + head.len()..][..SHORT].copy_from_slice(front);
                    key[prefix_len + head.len() + shared.len()..][..SHORT].copy_from_slice(back);
                    run.push_short(&key, key_len, trailer, value.0, value.1);
                }
                _ => run.push([self.prefix, head, shared, own], trailer, value.0, value.1),
            }
            (tail_start, value_start) = (tail_end, value_end);
        }
        Some(limit)
    }

    /// Strips the block's common prefix from `user_key`. If the key lacks that prefix, it sorts before or
    /// after all entries. In that case, returns `Err` with the number of entries before the key: 0 or all.
    #[inline]
    fn rest<'k>(&self, user_key: &'k [u8]) -> Result<&'k [u8], usize> {
        if let Some(rest) = user_key.strip_prefix(self.prefix) {
            return Ok(rest);
        }
        Err(if user_key < self.prefix { 0 } else { self.len() })
    }

    /// Counts the heads that are less than `bound`, without branching on their values.
    ///
    /// A binary search waits for memory at each step. So this search stops halving when at most 32 cache
    /// lines are left. It then reads the last head of each line; these reads are independent, so they can
    /// overlap. Finally it scans the one line that holds the boundary.
    #[inline]
    fn heads_below(&self, bound: u64) -> usize {
        const LINE: usize = 64 / HEAD;
        let (mut low, mut size) = (0, self.len());
        while size > 32 * LINE {
            let half = size / 2;
            let middle = low + half;
            low = std::hint::select_unpredictable(self.head(middle) < bound, middle, low);
            size -= half;
        }
        let below = |head: &[u8; HEAD]| usize::from(u64::from_be_bytes(*head) < bound);
        let heads = &self.heads[low..low + size];
        let whole_lines: &[[_; LINE]] = heads.as_chunks().0;
        let lines: usize = whole_lines.iter().map(|line| below(&line[LINE - 1])).sum();
        let rest = &heads[lines * LINE..];
        low + lines * LINE + rest[..rest.len().min(LINE)].iter().map(below).sum::<usize>()
    }

    /// Compares the user key of entry `i` with a search key that has the same common prefix and the same
    /// head. `rest` is the search key without the common prefix.
    #[inline]
    fn compare_behind_head(&self, i: usize, rest: &[u8]) -> Option<Ordering> {
        let by_head = self.head_len(i).cmp(&rest.len().min(HEAD));
        if by_head.is_ne() {
            return Some(by_head);
        }
        let rest = rest.get(HEAD..).unwrap_or_default();
        let (shared, own) = self.tail(i)?;
        if shared.is_empty() {
            return Some(own.cmp(rest));
        }
        let (front, back) = rest.split_at(shared.len().min(rest.len()));
        Some(shared.cmp(front).then_with(|| own.cmp(back)))
    }

    /// Finds the first entry at or after `(user_key, trailer)`. Returns its index, and whether its user key
    /// equals `user_key`.
    #[inline]
    pub(crate) fn search(&self, user_key: &[u8], trailer: Trailer) -> Option<(usize, bool)> {
        let rest = match self.rest(user_key) {
            Ok(rest) => rest,
            Err(all) => return Some((all, false)),
        };
        let wanted = head(rest);
        let first = self.heads_below(wanted);
        if first == self.len() || self.head(first) != wanted {
            return Some((first, false));
        }
        match self.compare_behind_head(first, rest)? {
            Ordering::Less => {}
            Ordering::Equal if self.trailer(first) > trailer => {}
            order => return Some((first, order.is_eq())),
        }
        self.search_among_equal_heads(first + 1, wanted, rest, trailer)
    }

    /// Continues `search` from entry `low`, for the case that several entries may have the head `wanted`.
    fn search_among_equal_heads(
        &self,
        mut low: usize,
        wanted: u64,
        rest: &[u8],
        trailer: Trailer,
    ) -> Option<(usize, bool)> {
        let end = wanted.checked_add(1).map_or(self.len(), |above| self.heads_below(above));
        let mut high = end;
        while low < high {
            let middle = low + (high - low) / 2;
            let order = self.compare_behind_head(middle, rest)?;
            if order.then_with(|| trailer.cmp(&self.trailer(middle))).is_lt() {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Some((low, low < end && self.compare_behind_head(low, rest)?.is_eq()))
    }

    /// The number of entries before `(user_key, trailer)`.
    #[inline]
    pub(crate) fn lower_bound(&self, user_key: &[u8], trailer: Trailer) -> Option<usize> {
        Some(self.search(user_key, trailer)?.0)
    }

    /// Whether entry `i` has this user key.
    #[inline]
    pub(crate) fn is_key(&self, i: usize, user_key: &[u8]) -> Option<bool> {
        match user_key.strip_prefix(self.prefix) {
            Some(rest) if head(rest) == self.head(i) => Some(self.compare_behind_head(i, rest)?.is_eq()),
            _ => Some(false),
        }
    }

    /// For index blocks: the last entry at or before `(user_key, trailer)`, or the first entry if there is
    /// none. The keys of an index block are lower bounds of the blocks that they point to.
    #[inline]
    pub(crate) fn floor(&self, user_key: &[u8], trailer: Trailer) -> Option<usize> {
        let (at, is_key) = self.search(user_key, trailer)?;
        Some(if is_key && self.trailer(at) == trailer { at } else { at.saturating_sub(1) })
    }

    /// Checks every entry: its key and value lie in the block, its head is padded with zeros, only a full
    /// head has a tail, and the first entry of a group shares no bytes. Also checks that no bytes are left
    /// over.
    ///
    /// # Errors
    /// `Corruption` with the number of the entry.
    pub(crate) fn check(&self) -> Result<()> {
        let bad = |what: &str, i: usize| {
            Err(TableError::corruption(self.at, format!("entry {i} of a block: {what}")))
        };
        for i in 0..self.len() {
            let Some([_, head, shared, own]) = self.key(i) else { return bad("its key lies outside", i) };
            if self.heads[i][head.len()..].iter().any(|&byte| byte != 0) {
                return bad("its head is not padded with zeros", i);
            }
            if head.len() < HEAD && shared.len() + own.len() != 0 {
                return bad("it has a tail behind a short head", i);
            }
            if i % GROUP == 0 && !shared.is_empty() {
                return bad("it leads its group and shares with it", i);
            }
            if self.value(i).is_none() {
                return bad("its value lies outside", i);
            }
        }
        let last = self.len() - 1;
        let Layout { tail_ends_at, tail_width, tail_size, value_ends_at, value_width, value_size, .. } =
            self.layout;
        let tails = self.end(tail_ends_at, tail_width, tail_size, last);
        let values = self.end(value_ends_at, value_width, value_size, last);
        if tails != self.layout.values_at - self.layout.tails_at
            || values != self.layout.body_len - self.layout.values_at
        {
            return bad("bytes follow it that no entry owns", last);
        }
        Ok(())
    }
}

#[cold]
pub(crate) fn malformed_entry(at: u64) -> TableError {
    TableError::corruption(at, "an entry of a block lies outside the block")
}

#[cold]
pub(crate) fn malformed_header(at: u64) -> TableError {
    TableError::corruption(at, "a block's header contradicts its length or itself")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::block_builder::BlockBuilder;

    /// Blocks of older tables may have a hash index.
    #[test]
    fn a_hash_index_is_skipped() {
        let mut builder = BlockBuilder::default();
        let key = |i: u64| format!("key/{i:03}/{}", "x".repeat(i as usize % 20)).into_bytes();
        (0..60).for_each(|i| builder.add(&key(i), Trailer(i), &[i as u8; 5]));
        let mut body = Vec::new();
        builder.finish(&mut body);
        let at = Layout::parse(&body, body.len()).unwrap().prefix_at;
        let mut older = [&body[..at], &[0xab; 81], &body[at..]].concat();
        older[28..30].copy_from_slice(&81u16.to_le_bytes());
        let block = Block::parse(&older, 0).unwrap();
        block.check().unwrap();
        for i in 0..60 {
            assert_eq!(block.search(&key(i as u64), Trailer::FIRST), Some((i, true)));
            assert_eq!((block.key_vec(i).unwrap(), block.trailer(i)), (key(i as u64), Trailer(i as u64)));
            assert_eq!(block.value(i), Some(&[i as u8; 5][..]));
        }
    }
}
