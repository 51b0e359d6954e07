//! Keys, values and stores for the benchmarks.

use esker::options::{ByLevel, Compression};
use esker::{Db, KeyspaceOptions};
use tempfile::TempDir;

/// The length of a value in bytes.
pub const VALUE_LEN: usize = 100;

/// A key of 16 bytes. Consecutive numbers give distant keys.
pub fn scattered_key(i: u64) -> [u8; 16] {
    let mut key = [0; 16];
    key[..8].copy_from_slice(&i.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes());
    key[8..].copy_from_slice(&i.to_be_bytes());
    key
}

/// A key of 16 bytes. Keys have the same order as their numbers.
pub fn ordered_key(i: u64) -> [u8; 16] {
    let mut key = [0; 16];
    key[8..].copy_from_slice(&i.to_be_bytes());
    key
}

/// A value that compresses to about half its size.
pub fn value(i: u64) -> [u8; VALUE_LEN] {
    let mut value = [0; VALUE_LEN];
    // Not `Random`: the bytes must stay the same, so that timings of different commits can be compared.
    let mut state = i | 1;
    for piece in value[..VALUE_LEN / 2].chunks_mut(8) {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        piece.copy_from_slice(&state.to_be_bytes()[..piece.len()]);
    }
    value
}

/// Repeats the numbers below `n` without end, in steps of 7919 modulo `n`. So the order is the same in every
/// run. `n` must not be a multiple of 7919.
pub fn shuffled(n: u64) -> impl Iterator<Item = u64> {
    let step = 7_919;
    (0..).map(move |i: u64| i.wrapping_mul(step) % n)
}

/// A store in a temporary directory with `entries` entries, all in tables of the lowest level. `cache` says
/// whether its memory budget is large enough to cache them.
///
/// # Panics
/// If the store cannot be created.
pub fn filled(entries: u64, compression: Compression, cache: bool) -> (TempDir, Db) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let options = KeyspaceOptions::new().compression(ByLevel::all(compression));
    let budget = if cache { 1 << 30 } else { 4 << 20 };
    let db = Db::builder()
        .memory_budget(budget)
        .keyspace_defaults(options)
        .open(dir.path())
        .expect("an empty directory takes a store");
    db.ingest(|writer| (0..entries).try_for_each(|i| writer.put(ordered_key(i), value(i))))
        .expect("sorted keys");
    db.compact(..).expect("a writable store");
    (dir, db)
}

/// An empty store in a temporary directory, with a large memory budget.
///
/// # Panics
/// If the store cannot be created.
pub fn empty() -> (TempDir, Db) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let db =
        Db::builder().memory_budget(512 << 20).open(dir.path()).expect("an empty directory takes a store");
    (dir, db)
}
