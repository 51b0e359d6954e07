//! A table holds keys and values of every permitted length, the highest sequence number, and more entries,
//! blocks, versions and range tombstones than 16 bits can count.

use crate::model::{ask_get, ask_scan};
use crate::subject::{Content, Entry, Subject, named, put, stride};
use esker_table::key::{MAX_KEY_LEN, MAX_SEQNO, MAX_VALUE_LEN};
use esker_table::{Fragments, RangeTombstone, ReadOptions};

/// More than 16 bits can count.
const MANY: u32 = (1 << 16) + 300;

/// The smallest and the largest block size that the suite asks for.
const TINY_BLOCKS: usize = 64;
const HUGE_BLOCKS: usize = 16 << 20;

/// The most entries of a table that are looked up.
const LOOKUPS: usize = 100;

pub(crate) fn check(subject: &Subject<'_>) {
    hold(subject, &named("keys of many lengths", key_lengths()));
    hold(subject, &named("values of many lengths", value_lengths()));
    hold(subject, &named("extreme sequence numbers", seqnos()));
    let numbered = |value: &[u8]| Vec::from_iter((0..MANY).map(|i| put(&i.to_be_bytes(), 1, value)));
    subject.with_block_size(TINY_BLOCKS, |subject| {
        hold(subject, &named("many blocks", numbered(&[7; TINY_BLOCKS + 1])));
    });
    subject.with_block_size(HUGE_BLOCKS, |subject| {
        // Each lookup may read the whole block.
        let content = named("many entries in a block", numbered(b"v"));
        hold_with(subject, &content, 3);
    });
    if subject.capabilities().versions {
        let versions = (1..=MANY).map(|seqno| put(b"", seqno.into(), &seqno.to_le_bytes()));
        hold(subject, &named("many versions", versions.collect()));
    }
    if subject.capabilities().range_tombstones {
        hold(
            subject,
            &Content { name: "many range tombstones", tombstones: tombstones(), ..Content::default() },
        );
    }
}

/// Lengths on both sides of the borders of fields and varints, up to `longest` itself.
fn lengths(longest: usize) -> impl Iterator<Item = usize> {
    let borders = [7, 8, 14, 15, 16, 21].into_iter().flat_map(|bits| [(1 << bits) - 1, 1 << bits]);
    borders.filter(move |&len| len < longest).chain([longest])
}

fn key_lengths() -> Vec<Entry> {
    // A key shares either nothing with the one before, or all of it.
    let keys = lengths(MAX_KEY_LEN).zip(1..).flat_map(|(len, byte)| [vec![0; len], vec![byte; len]]);
    keys.map(|key| put(&key, 1, b"value")).collect()
}

fn value_lengths() -> Vec<Entry> {
    let longest = if stride() == 1 { MAX_VALUE_LEN } else { (1 << 24) + 1 };
    let entry = |(len, key): (usize, u8)| {
        let mut value = vec![key; len];
        value[len - 1] = !key;
        Entry { value, ..put(&[key], 1, b"") }
    };
    lengths(longest).zip(0..).map(entry).collect()
}

fn seqnos() -> Vec<Entry> {
    // The format `rocksdb` stores each number one higher.
    let seqnos = [1, 1 << 24, 1 << 32, 1 << 48, MAX_SEQNO - 1];
    seqnos.into_iter().zip(0..).map(|(seqno, key)| put(&[key], seqno, b"value")).collect()
}

fn tombstones() -> Vec<RangeTombstone> {
    let key = |i: u32| i.to_be_bytes().to_vec();
    (0..MANY).map(|i| RangeTombstone { start: key(2 * i), end: key(2 * i + 1), seqno: 1 }).collect()
}

fn hold(subject: &Subject<'_>, content: &Content) {
    hold_with(subject, content, LOOKUPS);
}

/// Writes a table, scans and verifies it, and looks up about `lookups` entries from the last one on.
fn hold_with(subject: &Subject<'_>, content: &Content, lookups: usize) {
    let reader = subject.open_memory(&subject.write(content).bytes);
    let (entries, options) = (&content.entries, ReadOptions::default());
    let ask = || {
        ask_scan(&reader, entries, &options, usize::MAX)?;
        for entry in entries.iter().rev().step_by(1 + entries.len() / lookups) {
            ask_get(&reader, entries, &entry.key, entry.trailer.seqno(), &options)?;
        }
        let expected = Fragments::new(content.tombstones.clone());
        assert!(*reader.range_tombstones()? == expected, "{}: other range tombstones", content.name);
        reader.verify()
    };
    ask().unwrap_or_else(|error| panic!("{}: {error}", content.name));
}
