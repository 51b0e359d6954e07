//! [`Slice`]: shared bytes with a reference count.
//!
//! ```text
//!   Slice ┌───────────┐
//!         │ data  ────┼──────────────┐
//!         │ len       │              ▼
//!         │ owner ────┼──► Arc<  ...[bytes]...  >    a block, a memtable's arena, a Vec
//!         └───────────┘
//! ```
//!
//! This file has `unsafe` code. It is sound for these reasons:
//!
//! - `data` and `len` describe bytes that `owner` keeps alive and unchanged for as long as any clone of the
//!   owner exists.
//! - Safe constructors borrow the bytes from the owner behind its `Arc`. The borrow stays valid: the slice
//!   holds the `Arc`, and nobody can get `&mut T` while two references exist.
//! - The callers of the unsafe constructor must guarantee the same.
//! - While memory is being written, only its `Growing` refers to it. The slice that is made from it covers
//!   only the bytes that were initialised.
//! - A [`Copier`] writes only to bytes that it has not given out, and these lie in an `UnsafeCell`.

#![allow(unsafe_code)]

use std::borrow::Borrow;
use std::cell::UnsafeCell;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::mem::MaybeUninit;
use std::ops::{Bound, Deref, RangeBounds};
use std::ptr::NonNull;
use std::sync::Arc;

/// The value that keeps a slice's bytes alive.
pub type Owner = Arc<dyn Send + Sync>;

/// The reference that keeps a slice's memory alive: an arbitrary owner, or a heap buffer. A heap buffer
/// stores its reference count directly before its bytes, usually in the same cache line as the first bytes.
#[derive(Clone)]
enum Holder {
    Owner(#[allow(dead_code, reason = "it is held and not looked at")] Owner),
    Bytes(#[allow(dead_code, reason = "it is held and not looked at")] Arc<[u8]>),
    Lines(#[allow(dead_code, reason = "it is held and not looked at")] Lines),
}

/// The allocation unit of a `Growing` buffer, in bytes.
const LINE: usize = 64;

/// From this length on, a copy is worth a second allocation: only a `Vec` can be allocated fallibly.
const LONG_COPY: usize = 64 << 10;

/// A buffer of 64-byte units whose end may stay uninitialised.
type Lines = Arc<[MaybeUninit<[u8; LINE]>]>;

/// Immutable bytes with a reference count. Cloning and sub-slicing copy no bytes.
///
/// A slice keeps its whole owner alive. A small value keeps the block or the memtable that it comes from
/// until the slice is dropped. To keep a value for long, use [`Slice::detach`].
///
/// ```
/// use esker_table::Slice;
/// let whole = Slice::from(b"hello world".to_vec());
/// let word = whole.slice(6..);
/// assert_eq!(word, b"world");
/// ```
#[derive(Clone)]
pub struct Slice {
    data: NonNull<u8>,
    len: usize,
    owner: Option<Holder>,
}

// SAFETY: a slice is a shared view of bytes that never change, and its owner is Send and Sync.
unsafe impl Send for Slice {}
// SAFETY: as above; no method gives mutable access.
unsafe impl Sync for Slice {}

impl Slice {
    /// Creates an empty slice.
    pub const fn new() -> Slice {
        Slice::from_static(&[])
    }

    /// Creates a slice of static `bytes`, without copying them.
    pub const fn from_static(bytes: &'static [u8]) -> Slice {
        // SAFETY: a reference is never null.
        let data = unsafe { NonNull::new_unchecked(bytes.as_ptr().cast_mut()) };
        Slice { data, len: bytes.len(), owner: None }
    }

    /// A copy of `bytes` on the heap.
    pub fn copy_from(bytes: &[u8]) -> Slice {
        if bytes.is_empty() {
            return Slice::new();
        }
        Slice::from(Arc::<[u8]>::from(bytes))
    }

    /// Like [`copy_from`](Slice::copy_from), but a lack of memory for a long copy is an error and no abort.
    ///
    /// # Errors
    /// `OutOfMemory`.
    #[inline]
    pub fn try_copy_from(bytes: &[u8]) -> std::io::Result<Slice> {
        if bytes.len() < LONG_COPY {
            return Ok(Slice::copy_from(bytes));
        }
        let mut copy = Vec::new();
        copy.try_reserve_exact(bytes.len())?;
        copy.extend_from_slice(bytes);
        Ok(Slice::from(copy))
    }

    /// Allocates `len` zero bytes, and calls `fill` to overwrite them. Returns `None` if `fill` does.
    #[inline]
    pub fn filled(len: usize, fill: impl FnOnce(&mut [u8]) -> Option<()>) -> Option<Slice> {
        let mut growing = Growing::with_capacity(len);
        growing.fill(|out| fill(out).ok_or(())).ok()?;
        Some(growing.freeze())
    }

    /// Creates a slice of all the bytes of `owner`. The slice keeps the owner alive.
    pub fn from_owner<T>(owner: Arc<T>) -> Slice
    where
        T: AsRef<[u8]> + Send + Sync + 'static,
    {
        let bytes: &[u8] = (*owner).as_ref();
        let (data, len) = (NonNull::from(bytes).cast::<u8>(), bytes.len());
        Slice { data, len, owner: Some(Holder::Owner(owner)) }
    }

    /// The `len` bytes at `data`. The slice keeps `owner` alive.
    ///
    /// # Safety
    /// The bytes must be initialised, and valid and unchanged for as long as any clone of `owner` exists.
    #[inline]
    pub unsafe fn from_raw(data: NonNull<u8>, len: usize, owner: Owner) -> Slice {
        Slice { data, len, owner: Some(Holder::Owner(owner)) }
    }

    /// The bytes.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        // SAFETY: see the top of this file.
        unsafe { std::slice::from_raw_parts(self.data.as_ptr(), self.len) }
    }

    /// A part of this slice. It has the same owner.
    ///
    /// # Panics
    /// If the range does not lie within the slice.
    #[inline]
    pub fn slice(&self, range: impl RangeBounds<usize>) -> Slice {
        let start = match range.start_bound() {
            Bound::Included(&n) => n,
            Bound::Excluded(&n) => n + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(&n) => n + 1,
            Bound::Excluded(&n) => n,
            Bound::Unbounded => self.len,
        };
        let part = &self.as_bytes()[start..end];
        Slice { data: NonNull::from(part).cast(), len: part.len(), owner: self.owner.clone() }
    }

    /// Like [`slice`](Slice::slice), but consumes `self` and so avoids updating the reference count.
    ///
    /// # Panics
    /// If the range does not lie within the slice.
    #[inline]
    pub fn into_part(self, range: std::ops::Range<usize>) -> Slice {
        let part = &self.as_bytes()[range];
        let (data, len) = (NonNull::from(part).cast(), part.len());
        Slice { data, len, owner: self.owner }
    }

    /// A copy of the bytes on the heap, which keeps no other memory alive.
    pub fn detach(&self) -> Slice {
        Slice::copy_from(self)
    }

    /// A copy of the bytes as a vector.
    pub fn to_vec(&self) -> Vec<u8> {
        self.as_bytes().to_vec()
    }
}

/// Starts to load `bytes` into the processor's cache, so that reading them waits for memory once and not line
/// by line. Does nothing where Rust has no stable intrinsic for it.
#[inline(always)]
pub fn prefetch(bytes: &[u8]) {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    for line in bytes.chunks(LINE) {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        // SAFETY: a prefetch reads nothing and never faults, and every x86-64 processor has the instruction.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(line.as_ptr().cast()) };
    }
    let _ = bytes;
}

/// [Prefetches](prefetch) the first KiB of `bytes`, which has all that a search reads of a usual block.
#[inline]
pub fn prefetch_front(bytes: &[u8]) {
    // A fixed length needs no loop.
    match bytes.first_chunk::<1024>() {
        Some(front) => prefetch(front),
        None => prefetch(bytes),
    }
}

/// Makes slices by copying. Many short ones share an allocation, which stays until the last of them is
/// dropped.
///
/// ```
/// let mut copier = esker_table::slice::Copier::default();
/// let (one, other) = (copier.copy(b"one"), copier.copy(b"other"));
/// drop(copier);
/// assert!(one == "one" && other == "other");
/// ```
#[derive(Default)]
pub struct Copier {
    /// An empty slice at the first byte of the current allocation that was not given out.
    rest: Slice,
    /// The bytes from there on, and the size of the allocation.
    free: usize,
    capacity: usize,
}

/// An allocation of a [`Copier`]. It is a cell, because slices share it while the rest is written.
struct Room<const N: usize>(
    #[allow(dead_code, reason = "it is reached through pointers")] UnsafeCell<[u8; N]>,
);

// SAFETY: no thread writes a byte that another can read; see the top of this file.
unsafe impl<const N: usize> Sync for Room<N> {}

impl Copier {
    /// The sizes of the first allocation, the second, and all further ones, in bytes.
    const SMALL: usize = 512;
    const MEDIUM: usize = 2 << 10;
    const LARGE: usize = 8 << 10;

    /// A copy of `bytes`.
    #[inline(always)]
    pub fn copy(&mut self, bytes: &[u8]) -> Slice {
        if self.free < bytes.len() && !self.begin(bytes.len()) {
            return Slice::copy_from(bytes);
        }
        let data = self.rest.data;
        // SAFETY: the allocation has room for `bytes`, and no slice covers that room.
        unsafe {
            data.as_ptr().copy_from_nonoverlapping(bytes.as_ptr(), bytes.len());
            self.rest.data = data.add(bytes.len());
        }
        self.free -= bytes.len();
        Slice { data, len: bytes.len(), owner: self.rest.owner.clone() }
    }

    /// Begins an allocation of at least `least` bytes. Returns `false` if none is so large.
    fn begin(&mut self, least: usize) -> bool {
        let wanted = least.max(self.capacity + 1);
        if least > Copier::LARGE {
            return false;
        } else if wanted > Copier::MEDIUM {
            self.allocate::<{ Copier::LARGE }>();
        } else if wanted > Copier::SMALL {
            self.allocate::<{ Copier::MEDIUM }>();
        } else {
            self.allocate::<{ Copier::SMALL }>();
        }
        true
    }

    fn allocate<const N: usize>(&mut self) {
        let room = Arc::<Room<N>>::new_uninit();
        let rest = Slice { data: NonNull::from(&*room).cast(), len: 0, owner: Some(Holder::Owner(room)) };
        *self = Copier { rest, free: N, capacity: N };
    }
}

impl fmt::Debug for Copier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} bytes are free", self.free, self.capacity)
    }
}

/// The LZ4 decoder copies in fixed-size steps, so it may write up to this many bytes beyond the capacity of a
/// [`Growing`]. These extra bytes never become part of the slice.
pub(crate) const SLACK: usize = 32;

/// A fixed-capacity heap buffer that is filled once, from front to back, and then frozen into a slice.
pub(crate) struct Growing {
    /// The bytes that are initialised. Its owner has the whole buffer, and its pointer may write there.
    written: Slice,
    capacity: usize,
}

impl Growing {
    /// Allocates memory for `capacity` bytes.
    #[inline]
    pub(crate) fn with_capacity(capacity: usize) -> Growing {
        let mut lines: Lines = Arc::new_uninit_slice(capacity.saturating_add(SLACK).div_ceil(LINE));
        let Some(room) = Arc::get_mut(&mut lines) else { unreachable!("new memory is shared") };
        let data = NonNull::from(room).cast();
        Growing { written: Slice { data, len: 0, owner: Some(Holder::Lines(lines)) }, capacity }
    }

    /// Like [`with_capacity`](Growing::with_capacity), but `None` if there is no memory for a long buffer.
    #[inline]
    pub(crate) fn try_with_capacity(capacity: usize) -> Option<Growing> {
        if capacity < LONG_COPY {
            return Some(Growing::with_capacity(capacity));
        }
        let mut room = Vec::<u8>::new();
        room.try_reserve_exact(capacity.saturating_add(SLACK)).ok()?;
        let data = NonNull::new(room.as_mut_ptr())?;
        Some(Growing {
            written: Slice { data, len: 0, owner: Some(Holder::Owner(Arc::new(room))) },
            capacity,
        })
    }

    /// Returns the capacity in bytes, not counting `SLACK`.
    pub(crate) fn capacity(&self) -> usize {
        self.capacity
    }

    /// The number of bytes that were written.
    pub(crate) fn len(&self) -> usize {
        self.written.len
    }

    /// The bytes that were written.
    pub(crate) fn written(&self) -> &[u8] {
        &self.written
    }

    /// Returns a pointer to the first byte. The caller may write up to `capacity` + [`SLACK`] bytes there.
    #[inline]
    pub(crate) fn as_mut_ptr(&mut self) -> *mut u8 {
        self.written.data.as_ptr()
    }

    /// Sets the number of bytes that were written.
    ///
    /// # Safety
    /// The first `len` bytes are initialised, and `len` is at most the capacity.
    pub(crate) unsafe fn set_len(&mut self, len: usize) {
        debug_assert!(len <= self.capacity);
        self.written.len = len;
    }

    /// Zeroes the whole capacity, and calls `fill` to overwrite it.
    ///
    /// # Errors
    /// Returns any error from `fill`. No byte then counts as written.
    pub(crate) fn fill<E>(&mut self, fill: impl FnOnce(&mut [u8]) -> Result<(), E>) -> Result<(), E> {
        self.written.len = 0;
        let base = self.as_mut_ptr();
        // SAFETY: there is room for `capacity` bytes, and they are initialised before `fill` gets them.
        fill(unsafe {
            base.write_bytes(0, self.capacity);
            std::slice::from_raw_parts_mut(base, self.capacity)
        })?;
        self.written.len = self.capacity;
        Ok(())
    }

    /// The written bytes as a slice.
    #[inline]
    pub(crate) fn freeze(self) -> Slice {
        self.written
    }
}

impl fmt::Debug for Growing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} bytes", self.len(), self.capacity)
    }
}

impl Default for Slice {
    fn default() -> Slice {
        Slice::new()
    }
}

impl Deref for Slice {
    type Target = [u8];
    #[inline]
    fn deref(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl AsRef<[u8]> for Slice {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl Borrow<[u8]> for Slice {
    fn borrow(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl From<Vec<u8>> for Slice {
    fn from(bytes: Vec<u8>) -> Slice {
        if bytes.is_empty() { Slice::new() } else { Slice::from_owner(Arc::new(bytes)) }
    }
}

impl From<Arc<[u8]>> for Slice {
    fn from(bytes: Arc<[u8]>) -> Slice {
        let (data, len) = (NonNull::from(&*bytes).cast::<u8>(), bytes.len());
        Slice { data, len, owner: Some(Holder::Bytes(bytes)) }
    }
}

impl From<String> for Slice {
    fn from(text: String) -> Slice {
        Slice::from(text.into_bytes())
    }
}

impl From<&[u8]> for Slice {
    fn from(bytes: &[u8]) -> Slice {
        Slice::copy_from(bytes)
    }
}

impl From<&str> for Slice {
    fn from(text: &str) -> Slice {
        Slice::copy_from(text.as_bytes())
    }
}

impl From<Slice> for Vec<u8> {
    fn from(slice: Slice) -> Vec<u8> {
        slice.to_vec()
    }
}

impl<T: AsRef<[u8]> + ?Sized> PartialEq<T> for Slice {
    fn eq(&self, other: &T) -> bool {
        self.as_bytes() == other.as_ref()
    }
}

impl Eq for Slice {}

impl PartialOrd for Slice {
    fn partial_cmp(&self, other: &Slice) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Slice {
    fn cmp(&self, other: &Slice) -> Ordering {
        self.as_bytes().cmp(other.as_bytes())
    }
}

impl Hash for Slice {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_bytes().hash(state);
    }
}

impl fmt::Debug for Slice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "b\"{}\"", self.as_bytes().escape_ascii())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_share_the_owner() {
        let whole = Slice::from((0u8..100).collect::<Vec<_>>());
        let part = whole.slice(10..20);
        assert_eq!(part.as_ptr(), whole[10..].as_ptr());
        let inner = part.slice(..=1);
        drop((whole, part));
        assert_eq!(inner, [10u8, 11]);
        assert_eq!(inner.into_part(1..2), [11u8]);
    }

    #[test]
    fn copies_stay_as_they_are_while_more_are_made_beside_them() {
        let mut copier = Copier::default();
        let bytes = |i: usize| vec![i as u8; [0, 1, 63, 200, 511, 513, 9000][i % 7]];
        let (sender, copies) = std::sync::mpsc::channel::<Slice>();
        let reader = std::thread::spawn(move || {
            let is_intact = |(i, copy): (usize, &Slice)| *copy == bytes(i);
            let copies: Vec<Slice> = copies
                .iter()
                .enumerate()
                .filter(|(i, copy)| is_intact((*i, copy)))
                .map(|(_, copy)| copy)
                .collect();
            copies.iter().enumerate().filter(|&copy| is_intact(copy)).count()
        });
        (0..70).for_each(|i| sender.send(copier.copy(&bytes(i))).unwrap());
        drop((copier, sender));
        assert_eq!(reader.join().unwrap(), 70);
    }

    #[test]
    fn memory_is_filled_where_it_stays() {
        for len in [0, 1, 63, 64, 65, 4096, 5000, LONG_COPY] {
            let mut growing = Growing::try_with_capacity(len).unwrap();
            let filled = growing.fill(|out| {
                assert!(out.len() == len && out.iter().all(|&byte| byte == 0));
                out.fill(7);
                Ok::<(), ()>(())
            });
            filled.unwrap();
            assert_eq!(growing.freeze(), vec![7u8; len]);
        }
        assert_eq!(Growing::with_capacity(5).fill(|_| Err("no")), Err("no"));
        assert!(Growing::try_with_capacity(usize::MAX).is_none());
    }

    #[test]
    fn empty_slices_need_no_owner() {
        assert!(Slice::from(Vec::new()).owner.is_none());
        assert!(Slice::copy_from(b"").owner.is_none());
        assert_eq!(Slice::new().slice(0..0), b"");
    }

    #[test]
    #[should_panic]
    fn a_range_outside_panics() {
        let _ = Slice::from_static(b"abc").slice(2..5);
    }

    #[test]
    fn the_owner_dies_with_the_last_slice() {
        let owner = Arc::new(vec![1u8, 2, 3]);
        let slice = Slice::from_owner(owner.clone());
        let part = slice.slice(1..);
        assert_eq!(Arc::strong_count(&owner), 3);
        drop(slice);
        assert_eq!(part, [2u8, 3]);
        drop(part);
        assert_eq!(Arc::strong_count(&owner), 1);
    }
}
