//! The [arena](super) for the model checker `loom`, which cannot follow raw memory. Links and the words of
//! blocks are the checker's atomics. The rest of each node is in a loom cell, which reports any read that is
//! not ordered after the write.
//!
//! This file contains `unsafe` code. It is sound for the reasons of the real arena, and the model checker
//! tests those.

#![allow(unsafe_code)]

use super::*;
use loom::cell::UnsafeCell;

/// The number of nodes in an arena.
const NODES: usize = 12;
/// The number of blocks in an arena.
const BLOCKS: usize = 30;

#[derive(Default)]
struct Body {
    trailer: Trailer,
    key: Box<[u8]>,
    value: Box<[u8]>,
    shortcut: Option<Node>,
}

/// See the head of this file.
pub(crate) struct Arena {
    nodes: Vec<(AtomicU32, UnsafeCell<Body>)>,
    blocks: Vec<Words>,
    filter: AtomicU64,
    pub(in super::super) counters: Counters,
}

// SAFETY: the module documentation explains why threads may share the arena, and the model checker tests
// this.
unsafe impl Send for Arena {}
// SAFETY: as above.
unsafe impl Sync for Arena {}

impl Arena {
    pub(crate) fn new(_capacity: usize, _blocks: usize, _filter_words: usize) -> std::io::Result<Arena> {
        let node = |_| (AtomicU32::new(0), UnsafeCell::new(Body::default()));
        Ok(Arena {
            nodes: (0..NODES).map(node).collect(),
            blocks: (0..BLOCKS).map(|_| Words::default()).collect(),
            filter: AtomicU64::new(0),
            counters: Counters::new(),
        })
    }

    pub(crate) fn clear(&mut self, _block_bytes: usize) {
        *self = Arena::new(0, 0, 0).unwrap();
    }

    pub(crate) fn prefer_huge_pages(&self) {}

    pub(crate) fn populate_ahead(&self, _block_bytes: usize) {}

    pub(crate) fn used(&self) -> usize {
        self.counters.used.load(Ordering::Acquire) as u32 as usize * UNIT
    }

    pub(crate) fn nodes(&self) -> u64 {
        self.counters.used.load(Ordering::Relaxed) >> 32
    }

    pub(crate) fn block(&self, block: Block) -> &Words {
        &self.blocks[block.index()]
    }

    pub(crate) fn filter_words(&self) -> usize {
        1
    }

    pub(crate) fn filter_word(&self, _index: u32) -> &AtomicU64 {
        &self.filter
    }

    pub(crate) fn node(&self, key: &[u8], trailer: Trailer, value: &[u8]) -> Node {
        self.node_in(&mut self.room(1, node_bytes(key.len(), value.len())), key, trailer, value)
    }

    pub(crate) fn room(&self, count: u64, bytes: usize) -> Room {
        let used = self.counters.used.fetch_add(count << 32 | (bytes / UNIT) as u64, Ordering::AcqRel);
        Room { units: 0..bytes / UNIT, nodes: used >> 32 }
    }

    pub(crate) fn node_in(&self, room: &mut Room, key: &[u8], trailer: Trailer, value: &[u8]) -> Node {
        let index = room.nodes as usize;
        room.take(key, value);
        self.nodes[index].1.with_mut(|body| {
            // SAFETY: the index belongs to this call alone, and no other thread knows it yet.
            unsafe { *body = Body { trailer, key: key.into(), value: value.into(), shortcut: None } }
        });
        NonZeroU32::new(index as u32 + 1).map(Node).unwrap()
    }

    fn body(&self, node: Node) -> &Body {
        // SAFETY: the body does not change once other threads can reach the node. The cell checks this.
        self.nodes[node.0.get() as usize - 1].1.with(|body| unsafe { &*body })
    }

    fn link(&self, node: Node) -> &AtomicU32 {
        &self.nodes[node.0.get() as usize - 1].0
    }

    pub(crate) fn next(&self, node: Node) -> Option<Node> {
        Node::from_link(self.link(node).load(Ordering::Acquire))
    }

    pub(crate) fn set_next(&self, node: Node, next: Option<Node>) {
        self.link(node).store(next.map_or(0, Node::to_link), Ordering::Release);
    }

    pub(crate) fn exchange_next(&self, node: Node, expected: Option<Node>, next: Node) -> bool {
        let expected = expected.map_or(0, Node::to_link);
        self.link(node)
            .compare_exchange(expected, next.to_link(), Ordering::AcqRel, Ordering::Relaxed)
            .is_ok()
    }

    pub(crate) fn shortcut(&self, node: Node) -> Option<Node> {
        self.body(node).shortcut
    }

    pub(crate) fn set_shortcut(&self, node: Node, to: Option<Node>) {
        // SAFETY: no other thread can reach the node yet. The cell checks this.
        self.nodes[node.0.get() as usize - 1].1.with_mut(|body| unsafe { (*body).shortcut = to });
    }

    pub(crate) fn prefetch(&self, _node: Node) {}

    pub(crate) fn trailer(&self, node: Node) -> Trailer {
        self.body(node).trailer
    }

    pub(crate) fn key(&self, node: Node) -> &[u8] {
        &self.body(node).key
    }

    pub(crate) fn value(&self, node: Node) -> &[u8] {
        &self.body(node).value
    }
}
