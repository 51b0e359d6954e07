//! [`Arena`]: the memory of a memtable, with the nodes and blocks in it.
//!
//! The arena is one anonymous memory map. The operating system zeroes each page on its first use. The global
//! allocator might have to zero all memory up front, and an empty memtable would then take as much memory as
//! a full one. Only a tiny arena lies on the heap, because a map takes several pages however little it holds.
//!
//! A *node* holds one entry. A *block* is a part of the tree that indexes the nodes. Blocks and nodes are
//! allocated from the front of their areas, and freed only with the whole arena. Nodes are addressed in units
//! of four bytes, so that 32 bits reach 16 GiB. Blocks are numbered from one. Zero means "none".
//!
//! ```text
//!   map          ┌─ aligned to 128 ─────────┬──────────────┬───────────────────────────┐
//!                │ block 1 │ block 2 │ free │ filter words │ node │ node │ node │ free  │
//!                └─────────┴─────────┴──────┴──────────────┴──────┴──────┴──────┴───────┘
//!
//!   unit     n-2        n-1    n     n+1     n+2                           n+3
//!            ┌──────────┬──────┬─────────────┬─────────────┬───────────────┬─────┬───────┬─────┐
//!   Node(n)  │ shortcut │ link │ trailer u64 │ key len u16 │ value len u16 │ key │ value │ pad │
//!            └──────────┴──────┴─────────────┴─────────────┴───────────────┴─────┴───────┴─────┘
//!   a value length of 65,535 means that a u32 with the true length lies before the key
//! ```
//!
//! This file contains `unsafe` code. It is sound for these reasons:
//! - *In bounds.* A [`Node`] is created after a check that all of it lies in its [`Room`], and that in the
//!   map. Every other `Node` is loaded from a word in which a `Node` was stored earlier: a node's links, a
//!   leaf's slot, or a block's bounds. Words that hold blocks (the slots of inner blocks, the links of
//!   splits) are never read as nodes, because a search knows its level. Nodes and rooms of two arenas are
//!   never mixed: an arena belongs to one memtable, and only the memtable's modules see nodes. Blocks are
//!   checked at each access.
//! - *No races.* A thread writes a node's trailer, lengths, key and value before any other thread can reach
//!   the node. A node becomes reachable through a word that is stored with release and loaded with acquire
//!   order. After that the node's content is only read. Links, the words of blocks and the words of the
//!   filter are only accessed as atomics.
//! - *Alive.* References borrow from the arena. A [`Slice`] of a node's bytes keeps the arena alive.
//! - *Initialised.* The map is zeroed. Its pages are released or cleared only when nothing refers to the
//!   arena any more. A node is written whole, so what an earlier use has left in its place is never read. On
//!   Windows, the filter is committed at the start, a node before it is written, and a block before each
//!   access.

#![allow(unsafe_code)]

#[cfg(loom)]
mod modelled;

use super::block::{Block, Words};
use crate::sync::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use esker_table::{Slice, Trailer};
use std::num::NonZeroU32;
use std::ptr::NonNull;
use std::sync::Arc;

#[cfg(loom)]
pub(super) use modelled::Arena;
#[cfg(not(loom))]
pub(super) use native::Arena;

/// The size of a unit in bytes.
const UNIT: usize = 4;
/// The size of a node's header (trailer and lengths), in units.
const HEADER_UNITS: usize = 3;
/// How many units before the header a node's two links lie.
#[cfg(not(loom))]
const NEXT: usize = 1;
const SHORTCUT: usize = 2;
/// The units of both.
const LINK_UNITS: usize = SHORTCUT;
/// A marker in the header's value length field. It means that the real length is in an extra unit after the
/// header.
const LONG: u16 = u16::MAX;
/// The bytes reserved for nodes that are not entries, such as the top of the stack of range deletes.
#[cfg(not(loom))]
const RESERVED: usize = 64;

/// The address of a node in an arena.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Node(NonZeroU32);

impl Node {
    /// Decodes a node's address from the low 32 bits of `word`. Returns `None` if they are zero.
    #[inline]
    pub(super) fn from_word(word: u64) -> Option<Node> {
        NonZeroU32::new(word as u32).map(Node)
    }

    /// Encodes the node's address in the low 32 bits of a word.
    #[inline]
    pub(super) fn word(self) -> u64 {
        u64::from(self.0.get())
    }

    /// The node as a 32-bit link.
    fn to_link(self) -> u32 {
        self.0.get()
    }

    /// The node that a link refers to.
    fn from_link(link: u32) -> Option<Node> {
        NonZeroU32::new(link).map(Node)
    }
}

/// The counters that each write changes. They share a cache line, so a writer fetches only one from the
/// last.
#[repr(align(128))]
pub(super) struct Counters {
    /// The high 32 bits count the nodes. The low 32 bits are the index of the first free unit.
    used: AtomicU64,
    /// See [`Memtable::size`](super::Memtable::size).
    pub(super) size: AtomicUsize,
    /// See [`Memtable::max_seqno`](super::Memtable::max_seqno).
    pub(super) max_seqno: AtomicU64,
}

impl Counters {
    fn new() -> Counters {
        Counters { used: AtomicU64::new(1), size: AtomicUsize::new(0), max_seqno: AtomicU64::new(0) }
    }
}

/// Space for some nodes, which belongs to one thread.
pub(super) struct Room {
    units: std::ops::Range<usize>,
    /// The number of nodes that lie before `units`.
    pub(super) nodes: u64,
}

impl Room {
    /// Returns the first unit of the next node.
    #[inline]
    fn take(&mut self, key: &[u8], value: &[u8]) -> usize {
        let start = self.units.start;
        self.units.start += node_bytes(key.len(), value.len()) / UNIT;
        assert!(self.units.start <= self.units.end, "a node without room");
        self.nodes += 1;
        start
    }
}

/// Whether a value's length needs a unit of its own.
fn is_long(value_len: usize) -> bool {
    value_len >= usize::from(LONG)
}

/// Starts to load `lines` lines from `start` on into the processor's cache. Does nothing where Rust has no
/// stable intrinsic for it.
#[inline(always)]
pub(super) fn prefetch<T>(start: *const T, lines: usize) {
    #[cfg(target_arch = "x86_64")]
    for line in 0..lines {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        // SAFETY: a prefetch reads nothing, so it may have any address.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(start.cast::<i8>().wrapping_add(64 * line)) };
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = (start, lines);
}

/// The size of a node in bytes.
pub(super) fn node_bytes(key_len: usize, value_len: usize) -> usize {
    let before = LINK_UNITS + HEADER_UNITS + usize::from(is_long(value_len));
    (before + (key_len + value_len).div_ceil(UNIT)) * UNIT
}

/// A reference to an arena, for the slices of some threads. Its own reference count has a cache line to
/// itself.
#[repr(align(64))]
pub(super) struct Lender(pub(super) Arc<Arena>);

impl Lender {
    /// Returns a `part` of the node, its key or its value, as a slice that keeps the arena alive.
    #[inline]
    pub(super) fn lend(self: &Arc<Self>, node: Node, part: fn(&Arena, Node) -> &[u8]) -> Slice {
        let bytes = part(&self.0, node);
        if bytes.is_empty() {
            return Slice::new();
        }
        // SAFETY: the bytes lie in the arena, which their owner keeps alive, and do not change any more.
        unsafe { Slice::from_raw(NonNull::from(bytes).cast(), bytes.len(), self.clone()) }
    }
}

#[cfg(not(loom))]
mod native {
    use super::*;
    #[cfg(all(unix, not(miri)))]
    use memmap2::UncheckedAdvice;
    #[cfg(not(windows))]
    use memmap2::{MmapMut, MmapOptions};
    #[cfg(windows)]
    use reserved::{Area, Reserved as MmapMut};
    use std::io;

    /// An arena of at most this many bytes is tiny. Windows commits an arena's pages, so it has none.
    const TINY: usize = if cfg!(windows) { 0 } else { 40 << 10 };

    /// Owns zeroed memory.
    enum Memory {
        Mapped(MmapMut),
        Heap(Vec<u8>),
    }

    impl Memory {
        /// A map reserves no swap space, because a large part of it is usually never touched.
        fn new(bytes: usize) -> io::Result<Memory> {
            if bytes <= TINY {
                return Ok(Memory::Heap(vec![0; bytes]));
            }
            #[cfg(windows)]
            let map = MmapMut::new(bytes);
            #[cfg(all(miri, not(windows)))]
            let map = MmapOptions::new().len(bytes).map_anon();
            #[cfg(not(any(miri, windows)))]
            let map = MmapOptions::new().len(bytes).no_reserve_swap().map_anon();
            map.map(Memory::Mapped)
        }

        fn start(&mut self) -> NonNull<u8> {
            match self {
                #[cfg(windows)]
                Memory::Mapped(map) => map.start(),
                #[cfg(not(windows))]
                Memory::Mapped(map) => NonNull::from(&mut map[..]).cast(),
                Memory::Heap(bytes) => NonNull::from(&mut bytes[..]).cast(),
            }
        }
    }

    /// See the head of this file.
    pub(crate) struct Arena {
        /// Owns the memory. All accesses go through the pointers below, except when the memory is freed.
        #[cfg_attr(not(unix), expect(dead_code))]
        memory: Memory,
        blocks: NonNull<Words>,
        block_limit: usize,
        filter: NonNull<AtomicU64>,
        /// The number of words in the filter, at least one.
        filter_words: usize,
        /// The first unit, and the number of units.
        units: NonNull<u32>,
        unit_limit: usize,
        pub(in super::super) counters: Counters,
        /// Whether it may have more pages than its nodes need.
        #[cfg_attr(any(miri, not(unix)), expect(dead_code))]
        was_cleared: bool,
        #[cfg(windows)]
        block_area: Area<Words>,
        #[cfg(windows)]
        unit_area: Area<u32>,
    }

    /// How far ahead of a new node the arena is prefetched.
    const UNITS_AHEAD: usize = 1024 / UNIT;

    /// The sizes of an arena's areas.
    #[derive(Clone, Copy)]
    struct Limits {
        units: usize,
        blocks: usize,
        filter_words: usize,
    }

    impl Limits {
        fn new(capacity: usize, blocks: usize, filter_words: usize) -> Limits {
            Limits {
                units: capacity.saturating_add(RESERVED).div_ceil(UNIT).min(u32::MAX as usize),
                blocks: blocks.min(u32::MAX as usize),
                filter_words: filter_words.clamp(1, u32::MAX as usize),
            }
        }

        /// The size of all areas, plus the padding that aligns the first block.
        fn bytes(self) -> usize {
            let parts = [
                self.blocks.saturating_mul(size_of::<Words>()),
                self.filter_words.saturating_mul(size_of::<AtomicU64>()),
                self.units.saturating_mul(UNIT),
            ];
            parts.into_iter().fold(align_of::<Words>(), usize::saturating_add)
        }
    }

    /// How many bytes are released at once: a huge page, where the system has them.
    #[cfg(all(unix, not(miri)))]
    const PIECE: usize = 2 << 20;

    #[cfg(all(unix, not(miri)))]
    impl Drop for Arena {
        /// Releases the memory in pieces before it unmaps the arena. While the operating system unmaps memory
        /// and frees its pages, no other thread can map or unmap anything. Writers map parts of the log all
        /// the time, so one large unmap would block them until all pages are freed.
        fn drop(&mut self) {
            let Memory::Mapped(map) = &self.memory else { return };
            if self.used() < PIECE && !self.was_cleared {
                return;
            }
            let all_but_the_last = map.len().saturating_sub(PIECE);
            for start in (0..all_but_the_last).step_by(PIECE) {
                // SAFETY: nothing refers to the memory any more.
                let given_back =
                    unsafe { map.unchecked_advise_range(UncheckedAdvice::DontNeed, start, PIECE) };
                // If the system refuses, the memory is freed with the map.
                if given_back.is_err() {
                    return;
                }
            }
        }
    }

    // SAFETY: the arena owns its memory. The module documentation explains why threads may share it.
    unsafe impl Send for Arena {}
    // SAFETY: as above.
    unsafe impl Sync for Arena {}

    impl Arena {
        /// Creates an arena for `capacity` bytes of nodes (at most 16 GiB), `blocks` blocks and
        /// `filter_words` words of the filter.
        ///
        /// # Errors
        /// The system has refused the map.
        pub(crate) fn new(capacity: usize, blocks: usize, filter_words: usize) -> io::Result<Arena> {
            let limits = Limits::new(capacity, blocks, filter_words);
            let Limits { units: unit_limit, blocks: block_limit, filter_words } = limits;
            let mut memory = Memory::new(limits.bytes())?;
            let base = memory.start();
            // SAFETY: the aligned start and the blocks, words and units after it all lie in the map. The
            // filter's words are aligned, because a block's size is a multiple of its alignment. So are the
            // units.
            let (blocks, filter, units) = unsafe {
                let blocks = base.add(base.align_offset(align_of::<Words>())).cast::<Words>();
                let filter = blocks.add(block_limit).cast::<AtomicU64>();
                (blocks, filter, filter.add(filter_words).cast::<u32>())
            };
            #[cfg(windows)]
            Area::new(filter, filter_words).commit(filter_words);
            Ok(Arena {
                memory,
                blocks,
                block_limit,
                filter,
                filter_words,
                units,
                unit_limit,
                counters: Counters::new(),
                was_cleared: false,
                #[cfg(windows)]
                block_area: Area::new(blocks, block_limit),
                #[cfg(windows)]
                unit_area: Area::new(units, unit_limit),
            })
        }

        /// Makes the arena empty. Only the first `block_bytes` of its blocks were used.
        pub(crate) fn clear(&mut self, block_bytes: usize) {
            let blocks = (block_bytes / size_of::<Words>()).min(self.block_limit);
            #[cfg(windows)]
            self.block_area.commit(blocks);
            // SAFETY: both ranges lie in the map, zeros are valid atomics, and nobody else has the arena.
            unsafe {
                self.blocks.write_bytes(0, blocks);
                self.filter.write_bytes(0, self.filter_words);
            }
            (self.counters, self.was_cleared) = (Counters::new(), true);
        }

        /// Asks for pages of 2 MiB from now on, where the system has them. They save most page faults, and
        /// many misses of the TLB.
        #[cold]
        pub(crate) fn prefer_huge_pages(&self) {
            #[cfg(target_os = "linux")]
            if let Memory::Mapped(map) = &self.memory {
                let _ = map.advise(memmap2::Advice::HugePage);
            }
        }

        /// Has the system provide the next huge page of the nodes and of the blocks, of which `block_bytes`
        /// are used.
        pub(crate) fn populate_ahead(&self, block_bytes: usize) {
            #[cfg(all(target_os = "linux", not(miri)))]
            if let Memory::Mapped(map) = &self.memory {
                let ends = [self.blocks.addr().get() + block_bytes, self.units.addr().get() + self.used()];
                for end in ends {
                    let next = (end + PIECE / 2 - map.as_ptr().addr()).min(map.len() - 1);
                    // If the system refuses, the writer gets the page at its first use.
                    let _ = map.advise_range(memmap2::Advice::PopulateWrite, next, 1);
                }
            }
            #[cfg(not(all(target_os = "linux", not(miri))))]
            let _ = block_bytes;
        }

        /// The bytes allocated to nodes.
        #[inline]
        pub(crate) fn used(&self) -> usize {
            self.counters.used.load(Ordering::Acquire) as u32 as usize * UNIT
        }

        /// The number of nodes.
        #[inline]
        pub(crate) fn nodes(&self) -> u64 {
            self.counters.used.load(Ordering::Relaxed) >> 32
        }

        /// The words of a block.
        ///
        /// # Panics
        /// If there is no such block.
        #[inline]
        pub(crate) fn block(&self, block: Block) -> &Words {
            let index = block.index();
            assert!(index < self.block_limit, "the blocks are used up");
            #[cfg(windows)]
            self.block_area.commit(index + 1);
            // SAFETY: the block lies in the map, aligned, and its words are only touched as atomics.
            unsafe { self.blocks.add(index).as_ref() }
        }

        /// The number of words in the filter, at least one.
        pub(crate) fn filter_words(&self) -> usize {
            self.filter_words
        }

        /// A word of the filter.
        ///
        /// # Panics
        /// If there is no such word.
        #[inline]
        pub(crate) fn filter_word(&self, index: u32) -> &AtomicU64 {
            let index = index as usize;
            assert!(index < self.filter_words, "the filter has no such word");
            // SAFETY: the word lies in the map, aligned, and is only touched as an atomic.
            unsafe { self.filter.add(index).as_ref() }
        }

        /// Allocates and fills a node. Its links are empty.
        ///
        /// # Panics
        /// If the key or the value is too long, or if there is no space.
        #[inline]
        pub(crate) fn node(&self, key: &[u8], trailer: Trailer, value: &[u8]) -> Node {
            self.node_in(&mut self.room(1, node_bytes(key.len(), value.len())), key, trailer, value)
        }

        /// Allocates `count` nodes whose [`node_bytes`] sum up to `bytes`. Panics like [`node`](Self::node).
        #[inline]
        pub(crate) fn room(&self, count: u64, bytes: usize) -> Room {
            let units = bytes / UNIT;
            assert!(units <= self.unit_limit);
            let used = self.counters.used.fetch_add(count << 32 | units as u64, Ordering::AcqRel);
            let start = used as u32 as usize;
            // A panic here does not undo the addition to `used`. That addition could overflow into the node
            // count only after a GiB or more of refused nodes.
            assert!(start + units <= self.unit_limit, "an insert into a full memtable");
            #[cfg(windows)]
            self.unit_area.commit(start + units);
            Room { units: start..start + units, nodes: used >> 32 }
        }

        /// Fills the next node of `room`.
        #[inline]
        pub(crate) fn node_in(&self, room: &mut Room, key: &[u8], trailer: Trailer, value: &[u8]) -> Node {
            assert!(key.len() <= usize::from(u16::MAX) && value.len() <= u32::MAX as usize);
            let start = room.take(key, value);
            // The atomic updates of an insert wait for its writes, so later nodes should find their lines in
            // the cache.
            super::prefetch(self.units.as_ptr().wrapping_add(start + UNITS_AHEAD), 3);
            let address = start + LINK_UNITS;
            let short = if is_long(value.len()) { LONG } else { value.len() as u16 };
            // SAFETY: the units from `start` lie in the room and belong to this call alone. They hold the
            // links, the header, a long length, the key and the value.
            unsafe {
                self.units.add(start).write_bytes(0, LINK_UNITS);
                let header = self.units.as_ptr().add(address);
                header.cast::<u64>().write_unaligned(trailer.0);
                header.add(2).write(key.len() as u32 | u32::from(short) << 16);
                let mut bytes = header.add(HEADER_UNITS);
                if short == LONG {
                    bytes.write(value.len() as u32);
                    bytes = bytes.add(1);
                }
                let bytes = bytes.cast::<u8>();
                bytes.copy_from_nonoverlapping(key.as_ptr(), key.len());
                bytes.add(key.len()).copy_from_nonoverlapping(value.as_ptr(), value.len());
            }
            // Unit 0 is never allocated, and there are at most `u32::MAX` units.
            NonZeroU32::new(address as u32).map_or_else(|| unreachable!("unit 0 is never given out"), Node)
        }

        /// The start of the node's header.
        #[inline]
        fn header(&self, node: Node) -> *const u32 {
            // SAFETY: the node was allocated in this arena, so its header lies in the map.
            unsafe { self.units.as_ptr().add(node.0.get() as usize) }
        }

        #[inline]
        fn link<const BEFORE: usize>(&self, node: Node) -> &AtomicU32 {
            const { assert!(BEFORE > 0 && BEFORE <= LINK_UNITS) };
            // SAFETY: the units before a node's header are its links, which are only accessed as atomics.
            unsafe { AtomicU32::from_ptr(self.units.as_ptr().add(node.0.get() as usize - BEFORE)) }
        }

        /// The node that this node's shortcut refers to.
        #[inline]
        pub(crate) fn shortcut(&self, node: Node) -> Option<Node> {
            Node::from_link(self.link::<SHORTCUT>(node).load(Ordering::Relaxed))
        }

        /// Sets the shortcut of a node that no other thread can reach.
        pub(crate) fn set_shortcut(&self, node: Node, to: Option<Node>) {
            self.link::<SHORTCUT>(node).store(to.map_or(0, Node::to_link), Ordering::Relaxed);
        }

        /// The node that this node's link refers to.
        #[inline]
        pub(crate) fn next(&self, node: Node) -> Option<Node> {
            Node::from_link(self.link::<NEXT>(node).load(Ordering::Acquire))
        }

        /// Sets the link of a node that no other thread can reach.
        pub(crate) fn set_next(&self, node: Node, next: Option<Node>) {
            self.link::<NEXT>(node).store(next.map_or(0, Node::to_link), Ordering::Release);
        }

        /// Sets the node's link to `next` if it still equals `expected`. Returns whether it did so.
        pub(crate) fn exchange_next(&self, node: Node, expected: Option<Node>, next: Node) -> bool {
            let expected = expected.map_or(0, Node::to_link);
            self.link::<NEXT>(node)
                .compare_exchange(expected, next.to_link(), Ordering::AcqRel, Ordering::Relaxed)
                .is_ok()
        }

        /// The node's sequence number and kind.
        #[inline]
        pub(crate) fn trailer(&self, node: Node) -> Trailer {
            // SAFETY: the header does not change once other threads can reach the node.
            Trailer(unsafe { self.header(node).cast::<u64>().read_unaligned() })
        }

        /// Starts to load the beginning of a node into the processor's cache.
        #[inline]
        pub(crate) fn prefetch(&self, node: Node) {
            super::prefetch(self.header(node).wrapping_sub(NEXT), 3);
        }

        /// Returns the key length and the value length from the header. The value length may be the marker
        /// [`LONG`].
        #[inline]
        fn lengths(&self, node: Node) -> (usize, u16) {
            // SAFETY: the header does not change once other threads can reach the node.
            let lengths = unsafe { self.header(node).add(2).read() };
            (usize::from(lengths as u16), (lengths >> 16) as u16)
        }

        /// The `len` bytes that begin `from` bytes after the header.
        #[inline]
        fn bytes(&self, node: Node, from: usize, len: usize) -> &[u8] {
            // SAFETY: callers ask for parts of the node's key and value, which do not change any more.
            unsafe {
                let start = self.header(node).add(HEADER_UNITS).cast::<u8>();
                std::slice::from_raw_parts(start.add(from), len)
            }
        }

        /// The node's user key.
        #[inline]
        pub(crate) fn key(&self, node: Node) -> &[u8] {
            let (key_len, short) = self.lengths(node);
            self.bytes(node, if short == LONG { UNIT } else { 0 }, key_len)
        }

        /// The node's value.
        #[inline]
        pub(crate) fn value(&self, node: Node) -> &[u8] {
            let (key_len, short) = self.lengths(node);
            if short != LONG {
                return self.bytes(node, key_len, usize::from(short));
            }
            // SAFETY: a long value has its length in the unit after the header.
            let len = unsafe { self.header(node).add(HEADER_UNITS).read() };
            self.bytes(node, UNIT + key_len, len as usize)
        }
    }
}

/// Windows charges an anonymous map in full to the memory and the page file: about three quarters of the
/// memory budget for each keyspace, even an empty one. So there the arena only reserves addresses, and
/// commits their pages as it fills.
#[cfg(all(windows, not(loom)))]
mod reserved {
    use std::alloc::{Layout, handle_alloc_error};
    use std::io;
    use std::ptr::{NonNull, null};
    use std::sync::atomic::{AtomicUsize, Ordering};
    use windows_sys::Win32::System::Memory::{
        MEM_COMMIT, MEM_RELEASE, MEM_RESERVE, PAGE_READWRITE, VirtualAlloc, VirtualFree,
    };

    /// How many bytes are committed ahead, to save system calls.
    const AHEAD: usize = 256 << 10;

    /// A range of addresses. Only the parts that an [`Area`] has committed may be accessed.
    pub(super) struct Reserved(NonNull<u8>);

    impl Reserved {
        pub(super) fn new(bytes: usize) -> io::Result<Reserved> {
            // SAFETY: the system chooses addresses that are not in use.
            let start = unsafe { VirtualAlloc(null(), bytes, MEM_RESERVE, PAGE_READWRITE) };
            NonNull::new(start.cast()).map(Reserved).ok_or_else(io::Error::last_os_error)
        }

        pub(super) fn start(&mut self) -> NonNull<u8> {
            self.0
        }
    }

    impl Drop for Reserved {
        fn drop(&mut self) {
            // SAFETY: this is the start of the reservation, and nothing refers to the memory any more.
            unsafe { VirtualFree(self.0.as_ptr().cast(), 0, MEM_RELEASE) };
        }
    }

    /// An array within a [`Reserved`], which is committed from its front.
    pub(super) struct Area<T> {
        start: NonNull<T>,
        len: usize,
        committed: AtomicUsize,
    }

    impl<T> Area<T> {
        pub(super) fn new(start: NonNull<T>, len: usize) -> Area<T> {
            Area { start, len, committed: AtomicUsize::new(0) }
        }

        /// Makes the first `count` items accessible. New ones are zeroed.
        #[inline]
        pub(super) fn commit(&self, count: usize) {
            let from = self.committed.load(Ordering::Acquire);
            if count > from {
                self.grow(from, (count + AHEAD / size_of::<T>()).min(self.len));
            }
        }

        #[cold]
        fn grow(&self, from: usize, end: usize) {
            let (first, bytes) = (self.start.as_ptr().wrapping_add(from), (end - from) * size_of::<T>());
            // SAFETY: the range is reserved. Pages that are committed already keep their content, so threads
            // may race here.
            if unsafe { VirtualAlloc(first.cast(), bytes, MEM_COMMIT, PAGE_READWRITE) }.is_null() {
                handle_alloc_error(Layout::array::<u8>(bytes).unwrap_or(Layout::new::<T>()));
            }
            self.committed.fetch_max(end, Ordering::Release);
        }
    }
}
