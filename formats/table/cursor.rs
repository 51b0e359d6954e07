//! [`TableCursor`] and [`Run`]: ordered iteration in batches, so that one dynamic call returns many entries.
//!
//! A *run* is a batch of consecutive entries from one block. A cursor fills a run, and the caller reads the entries
//! from it without a dynamic call. When the caller moves past either end of the run, it asks the cursor for the next
//! or the previous run. Changing direction inside a run costs nothing.
//!
//! ```text
//!   table   a a b c d | e f g h | i j k          | = block boundary
//!                       ▲─────▲
//!                       run after seek(e)        next() → i j k       prev() → a a b c d
//! ```

use crate::{Result, SeqNo, Slice, Trailer};

/// Ordered iteration over a table's entries.
///
/// Every method clears `run` and fills it with up to `want` entries. They are in ascending order of their
/// internal keys, whatever the direction. The run is empty only if there is no entry in that direction. `want`
/// is the number of entries that the caller expects to use: few after a seek, more during a scan.
///
/// After an error the cursor has no position, and the caller must position it again.
pub trait TableCursor: Send + Sync {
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

    /// Fills `run` with the entries that follow the most recent run. If the cursor is past the last entry of the
    /// table, `run` is left empty. If the cursor is before the first entry, `run` gets the first entries.
    ///
    /// # Errors
    /// As [`seek`](TableCursor::seek).
    fn next(&mut self, run: &mut Run, want: usize) -> Result<()>;

    /// Fills `run` with the entries that precede the most recent run. If the cursor is before the first entry of the
    /// table, `run` is left empty. If the cursor is past the last entry, `run` gets the last entries.
    ///
    /// # Errors
    /// As [`seek`](TableCursor::seek).
    fn prev(&mut self, run: &mut Run, want: usize) -> Result<()>;
}

/// A batch of consecutive entries from one block. Values are borrowed from the block. Keys are either borrowed or copied.
///
/// The caller owns the run and the format fills it. A run keeps its buffers, so a scan allocates no memory
/// once they are large enough.
#[derive(Debug, Default)]
pub struct Run {
    keys: Vec<u8>,
    entries: Vec<RunEntry>,
    block: Slice,
    /// Whether keys are borrowed from the block. Otherwise they are in `keys`.
    borrowed: bool,
}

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

    /// Returns the total length of the keys copied into this run. A format ends a run early if the total grows large.
    #[inline]
    pub fn key_bytes(&self) -> usize {
        self.keys.len()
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
    pub fn value_range(&self, i: usize) -> std::ops::Range<usize> {
        let e = &self.entries[i];
        e.value_start as usize..e.value_start as usize + e.value_len as usize
    }

    /// Removes all entries and releases the block.
    #[inline]
    pub fn clear(&mut self) {
        self.keys.clear();
        self.entries.clear();
        self.block = Slice::new();
    }

    /// For formats: starts a run over `block`. All values of the run must lie in it.
    #[inline]
    pub fn begin(&mut self, block: Slice) {
        self.keys.clear();
        self.entries.clear();
        self.block = block;
        self.borrowed = false;
    }

    /// For formats: makes room for so many more entries, and bytes of copied keys.
    #[inline]
    pub fn reserve(&mut self, entries: usize, key_bytes: usize) {
        self.entries.reserve(entries);
        self.keys.reserve(key_bytes);
    }

    /// For formats whose blocks store keys in full: starts a run that borrows its keys from `block`. Each key must
    /// lie in `block`, directly followed by its value. Add entries with [`push_borrowed`](Run::push_borrowed) only.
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
        let key_start = self.keys.len();
        for part in key_parts {
            self.keys.extend_from_slice(part);
        }
        self.push_entry(key_start, trailer, value_start, value_len);
    }

    /// Like [`push`](Run::push), but faster for a short key. The key is the first `key_len` bytes of `key`. Copying a
    /// fixed-size array takes a few instructions, whereas a variable-length copy needs a function call.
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
        let key_start = self.keys.len();
        self.keys.extend_from_slice(key);
        self.keys.truncate(key_start + key_len);
        self.push_entry(key_start, trailer, value_start, value_len);
    }

    /// Like [`push`](Run::push), for a key in three parts. Each part is given as an array and the number of bytes to use from it.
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

    /// Like [`push`](Run::push), for a key that is the first `shared` bytes of the last key, and then `suffix`. Returns `None` if
    /// there is no such key, or it is shorter, or the value does not lie within the block.
    #[inline]
    pub fn push_sharing(
        &mut self,
        shared: usize,
        suffix: &[u8],
        trailer: Trailer,
        value: std::ops::Range<usize>,
    ) -> Option<()> {
        let last = self.entries.last().filter(|last| !self.borrowed && shared <= last.key_len as usize)?;
        let (from, key_start, value_len) =
            (last.key_start as usize, self.keys.len(), self.block.get(value.clone())?.len());
        self.keys.extend_from_within(from..from + shared);
        self.keys.extend_from_slice(suffix);
        self.push_entry(key_start, trailer, value.start, value_len);
        Some(())
    }

    /// For formats that decode values: replaces the block with one that has the values one after the other. `ends` has the end of
    /// each.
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
    }

    #[inline]
    fn push_entry(&mut self, key_start: usize, trailer: Trailer, value_start: usize, value_len: usize) {
        self.entries.push(RunEntry {
            trailer,
            key_start: key_start as u32,
            key_len: (self.keys.len() - key_start) as u32,
            value_start: value_start as u32,
            value_len: value_len as u32,
        });
    }

    /// Sets the sequence number of every entry to `seqno`. This is for ingested tables, whose entries all share one
    /// sequence number, stored in the MANIFEST.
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
