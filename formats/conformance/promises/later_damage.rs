//! A file that becomes damaged after it was read, or under an open cursor, gives correct answers or
//! `Corruption`. Once the damage has passed, nothing of it is left in the reader or the cache.

use super::damage::damage;
use crate::model::{ask_each, ask_everything, ask_get, ask_scan, entries_of};
use crate::sources::KeepAll;
use crate::subject::{Content, Subject};
use esker_table::{BlockSource, ByteSource, LookupKey, ReadOptions, Result, Run, Slice, TableReader, Verify};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

/// The distance of the changed bytes, in strides. Each change costs several readings of the whole table.
const STEP: usize = 13;

/// A file whose content changes.
struct Rotting {
    content: Mutex<Slice>,
    is_mapped: bool,
}

impl Rotting {
    fn content(&self) -> MutexGuard<'_, Slice> {
        self.content.lock().expect("no holder panics")
    }

    fn flip(&self, at: usize) {
        let mut bytes = self.content().to_vec();
        bytes[at] ^= 1 << (at % 8);
        *self.content() = bytes.into();
    }
}

impl ByteSource for Rotting {
    fn len(&self) -> u64 {
        self.content().len() as u64
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        let part = self.content().slice(offset as usize..offset as usize + len);
        Ok(if self.is_mapped { part } else { part.detach() })
    }

    fn is_mapped(&self) -> bool {
        self.is_mapped
    }
}

pub(crate) fn check(subject: &Subject<'_>, stride: usize) {
    let content = subject.small();
    let written = subject.write(&content);
    let collected = subject.capabilities().properties;
    for (number, at) in (0..written.bytes.len()).step_by(STEP * stride).enumerate() {
        let is_mapped = number % 4 != 0;
        let file = Arc::new(Rotting { content: Mutex::new(Slice::copy_from(&written.bytes)), is_mapped });
        let cache = if number % 2 == 0 { KeepAll::generous() } else { Arc::default() };
        let reader = subject.open(BlockSource::with_cache(file.clone(), cache, 7));
        let options = ReadOptions::default().with_sequential(number % 3 == 0);
        // The data stay out of the cache, so that the next reads meet the damage.
        let uncached = options.with_fill_cache(false);
        ask_everything(&reader, &content, &uncached, collected).expect("an intact table");
        assert_values_are_copies(&reader, &content, &uncached, &file);
        scan_while_flipping(&reader, &content, &uncached, &file, at).or_else(damage).unwrap_or_default();
        ask_each(&reader, &content, &options, collected, &mut |answer| answer.or_else(damage))
            .unwrap_or_default();
        file.flip(at);
        if let Err(error) = ask_everything(&reader, &content, &options, collected) {
            panic!("byte {at} was changed and changed back, but the table fails: {error}");
        }
    }
}

/// `verify` and [`Verify::Always`] meet the damage that a reader without a cache meets.
pub(crate) fn caches_are_bypassed(subject: &Subject<'_>) {
    let content = subject.large();
    let (bytes, entries) = (subject.write(&content).bytes, &content.entries);
    let (plain, middle) = (ReadOptions::default(), &entries[entries.len() / 2]);
    let always = plain.with_verify(Verify::Always);
    for is_mapped in [false, true] {
        let file = Arc::new(Rotting { content: Mutex::new(Slice::copy_from(&bytes)), is_mapped });
        let cached = subject.open(BlockSource::with_cache(file.clone(), KeepAll::generous(), 7));
        let uncached = subject.open(BlockSource::new(file.clone()));
        let get = |reader, options| ask_get(reader, entries, &middle.key, middle.trailer.seqno(), options);
        for reader in [&cached, &uncached] {
            get(reader, &plain).and_then(|()| reader.verify()).expect("an intact table");
            ask_scan(reader, entries, &plain, 100).expect("an intact table");
        }
        *file.content() = Vec::from_iter(bytes.iter().map(|byte| !byte)).into();
        if get(&uncached, &always).is_err() {
            assert!(get(&cached, &always).is_err(), "a lookup with `Verify::Always` answers from the cache");
            assert!(cached.verify().is_err(), "`verify` takes blocks from the cache");
            let mut cursor = cached.cursor(&always);
            let sought = cursor.seek(&middle.key, middle.trailer, &mut Run::new(), 1);
            assert!(sought.is_err(), "a cursor with `Verify::Always` answers from the cache");
        }
    }
}

/// Safe code cannot change what a caller holds, as the kernel does with a map. So this compares addresses.
fn is_in(map: &[u8], bytes: &[u8]) -> bool {
    !bytes.is_empty() && map.as_ptr_range().contains(&bytes.as_ptr())
}

fn assert_values_are_copies(
    reader: &Arc<dyn TableReader>,
    content: &Content,
    options: &ReadOptions,
    file: &Rotting,
) {
    for entry in &content.entries {
        let found = reader.get(&LookupKey::new(&entry.key, entry.trailer.seqno()), options);
        let found = found.expect("an intact table");
        assert!(found.is_none_or(|found| !is_in(&file.content(), &found.value)), "a value lies in the map");
    }
}

/// Scans the table, and flips a bit of byte `at` after the first entry.
fn scan_while_flipping(
    reader: &Arc<dyn TableReader>,
    content: &Content,
    options: &ReadOptions,
    file: &Rotting,
    at: usize,
) -> Result<()> {
    let mut cursor = reader.clone().cursor(options);
    let mut run = Run::new();
    cursor.first(&mut run, 1).expect("an intact table");
    let map = file.content().clone();
    file.flip(at);
    for expected in content.entries.chunks(1) {
        assert_eq!(entries_of(&run), expected, "byte {at} was changed under the cursor");
        assert!(!is_in(&map, run.key(0)) && !is_in(&map, run.value(0)), "an entry lies in the map");
        cursor.next(&mut run, 1)?;
    }
    Ok(())
}
