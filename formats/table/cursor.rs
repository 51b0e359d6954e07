//! [`TableCursor`] and [`Run`]: ordered iteration in batches, so that one dynamic call returns many entries.
//!
//! A *run* is a batch of consecutive entries from one block. A cursor fills a run, and the caller reads the
//! entries from it without a dynamic call. When the caller moves past either end of the run, it asks the
//! cursor for the next or the previous run. Changing direction inside a run costs nothing.
//!
//! ```text
//!   table   a a b c d | e f g h | i j k          | = block boundary
//!                       ▲─────▲
//!                       run after seek(e)        next() → i j k       prev() → a a b c d
//! ```

use crate::{Result, SeqNo, Slice, TableError, Trailer};
use std::ops::Range;

/// Ordered iteration over a table's entries.
///
/// Every method clears `run` and fills it with up to `want` entries. They are in ascending order of their
/// internal keys, whatever the direction. The run is empty only if there is no entry in that direction.
/// `want` is the number of entries that the caller expects to use: few after a seek, more during a scan.
///
/// After an error the cursor has no position, and the caller must position it again.
pub trait TableCursor: Send + Sync {
    /// Lets the cursor leave the values of later runs [coded](Run::is_coded), so that only those are decoded
    /// that the caller reads. A cursor that wraps another may pass this on only if it reads no values itself.
    fn allow_coded_values(&mut self) {}

    /// Announces a [`seek`](TableCursor::seek) or [`seek_before`](TableCursor::seek_before) with these
    /// arguments as the next call. The cursor may start to load what that needs, so that the cursors of
    /// several tables wait for memory together. It loses its position.
    fn announce(&mut self, user_key: &[u8], trailer: Trailer) {
        let _ = (user_key, trailer);
    }

    /// Fills `run` with the first entries at or after `(user_key, trailer)`.
    ///
    /// # Errors
    /// `Corruption` or `Io`. `Unsupported` if this build cannot decompress a block.
    fn seek(&mut self, user_key: &[u8], trailer: Trailer, run: &mut Run, want: usize) -> Result<()>;

    /// Fills `run` with the last entries strictly before `(user_key, trailer)`.
    ///
    /// # Errors
    /// As [`seek`](TableCursor::seek).
    fn seek_before(&mut self, user_key: &[u8], trailer: Trailer, run: &mut Run, want: usize) -> Result<()>;

    /// Fills `run` with the first entries of the table.
    ///
    /// # Errors
    /// As [`seek`](TableCursor::seek).
    fn first(&mut self, run: &mut Run, want: usize) -> Result<()>;

    /// Fills `run` with the last entries of the table.
    ///
    /// # Errors
    /// As [`seek`](TableCursor::seek).
    fn last(&mut self, run: &mut Run, want: usize) -> Result<()>;

    /// Fills `run` with the entries that follow the most recent run. If the cursor is past the last entry of
    /// the table, `run` is left empty. If the cursor is before the first entry, `run` gets the first entries.
    ///
    /// # Errors
    /// As [`seek`](TableCursor::seek).
    fn next(&mut self, run: &mut Run, want: usize) -> Result<()>;

    /// Fills `run` with the entries that precede the most recent run. If the cursor is before the first entry
    /// of the table, `run` is left empty. If the cursor is past the last entry, `run` gets the last entries.
    ///
    /// # Errors
    /// As [`seek`](TableCursor::seek).
    fn prev(&mut self, run: &mut Run, want: usize) -> Result<()>;
}

/// A batch of consecutive entries from one block. Values are borrowed from the block. Keys are either
/// borrowed or copied.
///
/// The caller owns the run and the format fills it. A run keeps its buffers, so a scan allocates no memory
/// once they are large enough.
#[derive(Debug, Default)]
pub struct Run {
    /// The first `key_bytes` bytes are keys. The rest is room for copies of a fixed length, which need no
    /// call.
    keys: Vec<u8>,
    key_bytes: usize,
    entries: Vec<RunEntry>,
    block: Slice,
    /// Whether keys are borrowed from the block. Otherwise they are in `keys`.
    borrowed: bool,
    coding: Option<Coding>,
    /// The value that was decoded last, in the first `decoded_len` bytes.
    decoded: Option<Box<DecodeBuffer>>,
    decoded_len: usize,
    /// Whether [`prefetch_values`](Run::prefetch_values) has work to do.
    has_cold_values: bool,
}

/// Where a [`Coding`] writes a value. Values are shorter, because decoders write beyond their end.
pub type DecodeBuffer = [u8; (4 << 10) + 256];

/// Gets the block, the dictionary, and the place of a coded value. Returns the length of the value, or `None`
/// if it is malformed.
pub type Decode = fn(&[u8], &Range<usize>, Range<usize>, &mut DecodeBuffer) -> Option<usize>;

/// How the values of a run are decoded, if the caller [allows coded values](TableCursor::allow_coded_values).
#[derive(Clone, Debug)]
pub struct Coding {
    /// Decodes one value.
    pub decode: Decode,
    /// A part of the block that all values need.
    pub dictionary: Range<usize>,
    /// The offset of the block in the file, for errors.
    pub at: u64,
}

/// The bytes that a key shares with the one before, and the bytes that follow, are copied in pieces of these
/// lengths.
const SHARED_PIECE: usize = 64;
const SUFFIX_PIECE: usize = 16;

#[derive(Clone, Copy, Debug)]
struct RunEntry {
    trailer: Trailer,
    key_start: u32,
    key_len: u32,
    value_start: u32,
    value_len: u32,
}

impl Run {
    /// A run without entries.
    pub fn new() -> Run {
        Run::default()
    }

    /// The number of entries.
    #[inline]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there are no entries.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The user key of entry `i`.
    #[inline]
    pub fn key(&self, i: usize) -> &[u8] {
        let e = &self.entries[i];
        let bytes: &[u8] = if self.borrowed { &self.block } else { &self.keys };
        &bytes[e.key_start as usize..e.key_start as usize + e.key_len as usize]
    }

    /// Returns the total length of the keys copied into this run. A format ends a run early if the total
    /// grows large.
    #[inline]
    pub fn key_bytes(&self) -> usize {
        self.key_bytes
    }

    /// The trailer of entry `i`.
    #[inline]
    pub fn trailer(&self, i: usize) -> Trailer {
        self.entries[i].trailer
    }

    /// The value of entry `i`.
    #[inline]
    pub fn value(&self, i: usize) -> &[u8] {
        &self.block[self.value_range(i)]
    }

    /// The value of entry `i`, sharing the memory of the block.
    #[inline]
    pub fn value_slice(&self, i: usize) -> Slice {
        self.block.slice(self.value_range(i))
    }

    /// Where the value of entry `i` lies in the block.
    #[inline]
    pub fn value_range(&self, i: usize) -> Range<usize> {
        let e = &self.entries[i];
        e.value_start as usize..e.value_start as usize + e.value_len as usize
    }

    /// Whether the values are coded. If so, [`value`](Run::value) gives them as they are stored.
    #[inline]
    pub fn is_coded(&self) -> bool {
        self.coding.is_some()
    }

    /// Makes [`decoded`](Run::decoded) the value of entry `i`. Does nothing unless the values are coded.
    ///
    /// # Errors
    /// `Corruption` if the value is malformed.
    #[inline]
    pub fn decode(&mut self, i: usize) -> Result<()> {
        let Some(Coding { decode, dictionary, at }) = &self.coding else { return Ok(()) };
        let stored = self.value_range(i);
        let out = self.decoded.get_or_insert_with(new_decode_buffer);
        self.decoded_len =
            decode(&self.block, dictionary, stored, out).ok_or_else(|| malformed_value(*at))?;
        Ok(())
    }

    /// For formats: says that the values follow each other in the block, and were not touched while the run
    /// was filled.
    #[inline]
    pub fn set_cold_values(&mut self) {
        self.has_cold_values = true;
    }

    /// Starts to load [cold](Run::set_cold_values) values into the processor's cache. Call it before a value
    /// is read. Of the runs that a seek fills, most never get so far.
    #[inline(always)]
    pub fn prefetch_values(&mut self) {
        if self.has_cold_values {
            self.warm_values();
        }
    }

    #[inline(never)]
    fn warm_values(&mut self) {
        const MAX_WARMED: usize = 2048;
        self.has_cold_values = false;
        let Some(last) = self.len().checked_sub(1) else { return };
        let start = self.value_range(0).start;
        let end = self.value_range(last).end.min(start + MAX_WARMED);
        crate::slice::prefetch(self.block.get(start..end).unwrap_or_default());
    }

    /// The value that was decoded last.
    #[inline]
    pub fn decoded(&self) -> &[u8] {
        self.decoded.as_ref().map_or(&[], |decoded| &decoded[..self.decoded_len])
    }

    /// For formats: says that the values which the run has are coded.
    #[inline]
    pub fn set_coding(&mut self, coding: Coding) {
        self.coding = Some(coding);
    }

    /// The heap memory that the run keeps for keys and entries.
    pub fn capacity(&self) -> usize {
        self.keys.capacity() + self.entries.capacity() * size_of::<RunEntry>()
    }

    /// Removes all entries and releases the block.
    #[inline]
    pub fn clear(&mut self) {
        self.begin(Slice::new());
    }

    /// For formats: starts a run over `block`. All values of the run must lie in it.
    #[inline]
    pub fn begin(&mut self, block: Slice) {
        self.key_bytes = 0;
        self.entries.clear();
        self.block = block;
        self.borrowed = false;
        self.has_cold_values = false;
        self.coding = None;
    }

    /// For formats: makes room for so many more entries, and bytes of copied keys.
    #[inline]
    pub fn reserve(&mut self, entries: usize, key_bytes: usize) {
        self.entries.reserve(entries);
        self.room(key_bytes);
    }

    /// The `len` bytes after the keys.
    #[inline(always)]
    fn room(&mut self, len: usize) -> &mut [u8] {
        let end = self.key_bytes + len;
        if self.keys.len() < end {
            self.grow(end);
        }
        &mut self.keys[self.key_bytes..end]
    }

    #[cold]
    fn grow(&mut self, len: usize) {
        self.keys.resize(len.max(2 * self.keys.len()), 0);
    }

    /// For formats whose blocks store keys in full: starts a run that borrows its keys from `block`. Each key
    /// must lie in `block`, directly followed by its value. Add entries with
    /// [`push_borrowed`](Run::push_borrowed) only.
    pub fn begin_borrowed(&mut self, block: Slice) {
        self.begin(block);
        self.borrowed = true;
    }

    /// For formats: adds an entry whose key begins at `key_start` in the block and is followed by its value.
    ///
    /// # Panics
    /// If key and value do not lie within the block, or the run was not started with
    /// [`begin_borrowed`](Run::begin_borrowed).
    #[inline]
    pub fn push_borrowed(&mut self, key_start: usize, key_len: usize, value_len: usize, trailer: Trailer) {
        let value_start = key_start + key_len;
        assert!(self.borrowed && value_start + value_len <= self.block.len());
        self.entries.push(RunEntry {
            trailer,
            key_start: key_start as u32,
            key_len: key_len as u32,
            value_start: value_start as u32,
            value_len: value_len as u32,
        });
    }

    /// For formats: adds an entry at the end. Its key is the concatenation of `key_parts`. Its value is the
    /// given range of the block.
    ///
    /// # Panics
    /// If the value does not lie within the block.
    #[inline]
    pub fn push<const N: usize>(
        &mut self,
        key_parts: [&[u8]; N],
        trailer: Trailer,
        value_start: usize,
        value_len: usize,
    ) {
        assert!(value_start.checked_add(value_len).is_some_and(|end| end <= self.block.len()));
        let key_len = key_parts.iter().map(|part| part.len()).sum();
        let (room, mut at) = (self.room(key_len), 0);
        for part in key_parts {
            room[at..at + part.len()].copy_from_slice(part);
            at += part.len();
        }
        self.push_entry(key_len, trailer, value_start, value_len);
    }

    /// Like [`push`](Run::push), but faster for a short key. The key is the first `key_len` bytes of `key`.
    /// Copying a fixed-size array takes a few instructions, whereas a variable-length copy needs a function
    /// call.
    ///
    /// # Panics
    /// If the value does not lie within the block, or the key is longer than the array.
    #[inline]
    pub fn push_short<const N: usize>(
        &mut self,
        key: &[u8; N],
        key_len: usize,
        trailer: Trailer,
        value_start: usize,
        value_len: usize,
    ) {
        assert!(
            value_start.checked_add(value_len).is_some_and(|end| end <= self.block.len()) && key_len <= N
        );
        self.room(N).copy_from_slice(key);
        self.push_entry(key_len, trailer, value_start, value_len);
    }

    /// Like [`push`](Run::push), for a key in three parts. Each part is given as an array and the number of
    /// bytes to use from it.
    ///
    /// # Panics
    /// If the value does not lie within the block.
    pub fn push_padded<const A: usize, const B: usize, const C: usize>(
        &mut self,
        key_parts: (Padded<'_, A>, Padded<'_, B>, Padded<'_, C>),
        trailer: Trailer,
        value_start: usize,
        value_len: usize,
    ) {
        let ((a, a_len), (b, b_len), (c, c_len)) = key_parts;
        let parts = [&a[..a_len.min(A)], &b[..b_len.min(B)], &c[..c_len.min(C)]];
        self.push(parts, trailer, value_start, value_len);
    }

    /// Like [`push`](Run::push), for a key that is the first `shared` bytes of the last key, and then
    /// `suffix`. Returns `None` if there is no such key, or it is shorter, or the value does not lie within
    /// the block.
    #[inline]
    pub fn push_sharing(
        &mut self,
        shared: usize,
        suffix: &[u8],
        trailer: Trailer,
        value: Range<usize>,
    ) -> Option<()> {
        self.push_sharing_padded(shared, (suffix, suffix.len()), trailer, value)
    }

    /// Like [`push_sharing`](Run::push_sharing). The suffix is the first `suffix_len` bytes of `padded`. This
    /// is faster if more bytes follow.
    #[inline(always)]
    pub fn push_sharing_padded(
        &mut self,
        shared: usize,
        (padded, suffix_len): (&[u8], usize),
        trailer: Trailer,
        value: Range<usize>,
    ) -> Option<()> {
        let last = self.entries.last().filter(|last| !self.borrowed && shared <= last.key_len as usize)?;
        let (from, to) = (last.key_start as usize, self.key_bytes);
        let value_len = self.block.get(value.clone())?.len();
        self.room(shared + suffix_len + SHARED_PIECE + SUFFIX_PIECE);
        if let Some(piece) = padded.first_chunk::<SUFFIX_PIECE>()
            && (shared <= SHARED_PIECE) & (suffix_len <= SUFFIX_PIECE)
        {
            self.keys.copy_within(from..from + SHARED_PIECE, to);
            self.keys[to + shared..][..SUFFIX_PIECE].copy_from_slice(piece);
        } else {
            self.copy_key(from..from + shared, padded.get(..suffix_len)?);
        }
        self.push_entry(shared + suffix_len, trailer, value.start, value_len);
        Some(())
    }

    /// Not inlined, or the compiler joins these copies and those of a fixed length to calls.
    #[inline(never)]
    fn copy_key(&mut self, shared: Range<usize>, suffix: &[u8]) {
        let suffix_at = self.key_bytes + shared.len();
        self.keys.copy_within(shared, self.key_bytes);
        self.keys[suffix_at..suffix_at + suffix.len()].copy_from_slice(suffix);
    }

    /// For formats that decode values: replaces the block with one that has the values one after the other.
    /// `ends` has the end of each.
    ///
    /// # Panics
    /// If the run borrows its keys, or `ends` lacks an ascending offset within the block for each entry.
    #[inline]
    pub fn set_values(&mut self, block: Slice, ends: &[u32]) {
        assert!(!self.borrowed && ends.len() >= self.len());
        let mut start = 0;
        for (entry, &end) in self.entries.iter_mut().zip(ends) {
            assert!(start <= end && end as usize <= block.len());
            (entry.value_start, entry.value_len, start) = (start, end - start, end);
        }
        self.block = block;
        self.coding = None;
    }

    #[inline]
    fn push_entry(&mut self, key_len: usize, trailer: Trailer, value_start: usize, value_len: usize) {
        self.entries.push(RunEntry {
            trailer,
            key_start: self.key_bytes as u32,
            key_len: key_len as u32,
            value_start: value_start as u32,
            value_len: value_len as u32,
        });
        self.key_bytes += key_len;
    }

    /// Sets the sequence number of every entry to `seqno`. This is for ingested tables, whose entries all
    /// share one sequence number, stored in the MANIFEST.
    pub fn override_seqno(&mut self, seqno: SeqNo) {
        for entry in &mut self.entries {
            entry.trailer = entry.trailer.with_seqno(seqno);
        }
    }

    /// Keeps the entries `from..to` and drops the others.
    ///
    /// # Panics
    /// If `from` is greater than `to` or than the number of entries.
    #[inline]
    pub fn keep(&mut self, from: usize, to: usize) {
        self.entries.truncate(to);
        self.entries.drain(..from);
    }

    /// The index of the first entry at or after `(user_key, trailer)`, or [`len`](Run::len) if there is none.
    pub fn lower_bound(&self, user_key: &[u8], trailer: Trailer) -> usize {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let mid = low + (high - low) / 2;
            if crate::key::compare(self.key(mid), self.trailer(mid), user_key, trailer).is_lt() {
                low = mid + 1;
            } else {
                high = mid;
            }
        }
        low
    }
}

#[cold]
fn new_decode_buffer() -> Box<DecodeBuffer> {
    Box::new([0; _])
}

#[cold]
fn malformed_value(at: u64) -> TableError {
    TableError::corruption(at, "a value of a block is malformed")
}

/// A part of a key in a fixed-size array: the array, and the number of leading bytes that belong to the key.
pub type Padded<'a, const N: usize> = (&'a [u8; N], usize);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_joined_from_their_parts() {
        let bytes: [u8; 8] = std::array::from_fn(|i| i as u8);
        let mut run = Run::new();
        run.begin(Slice::from_static(b"value"));
        for len in 0..8 {
            run.push([&bytes[..len], &[], &bytes[len..]], Trailer(1), 1, 3);
            run.push_short(&bytes, len, Trailer(2), 0, 0);
            run.push_padded(((&bytes, len), (&[9; 3], len % 4), (&bytes, 8)), Trailer(2), 0, 0);
        }
        for len in 0..8 {
            assert_eq!(run.key(3 * len), bytes);
            assert_eq!((run.trailer(3 * len), run.value(3 * len)), (Trailer(1), &b"alu"[..]));
            assert_eq!(run.key(3 * len + 1), &bytes[..len]);
            assert_eq!(run.value(3 * len + 1), b"");
            assert_eq!(run.key(3 * len + 2), [&bytes[..len], &[9; 3][..len % 4], &bytes].concat());
        }
    }
}
