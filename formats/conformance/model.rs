//! The reference model: a sorted list of entries. The functions here query a reader and compare its answers
//! with the model.

use crate::subject::{Content, Entry};
use esker_table::key;
use esker_table::{
    Found, Fragments, LookupKey, ReadOptions, Result, Run, TableCursor, TableError, TableReader, Trailer,
};
use std::sync::Arc;

/// The number of entries before `(user_key, trailer)`.
pub(crate) fn lower_bound(entries: &[Entry], user_key: &[u8], trailer: Trailer) -> usize {
    entries.partition_point(|entry| key::compare(&entry.key, entry.trailer, user_key, trailer).is_lt())
}

/// The entry that a lookup must find.
pub(crate) fn get<'e>(entries: &'e [Entry], user_key: &[u8], snapshot: u64) -> Option<&'e Entry> {
    let i = lower_bound(entries, user_key, Trailer::lookup(snapshot));
    entries.get(i).filter(|entry| entry.key == user_key)
}

/// The entries of a run.
pub(crate) fn entries_of(run: &Run) -> Vec<Entry> {
    (0..run.len())
        .map(|i| {
            assert_eq!(run.value_slice(i), run.value(i));
            Entry { key: run.key(i).to_vec(), trailer: run.trailer(i), value: run.value(i).to_vec() }
        })
        .collect()
}

/// Looks a key up, with and without the filter.
///
/// # Errors
/// Returns the reader's error. Panics on a wrong answer.
pub(crate) fn ask_get(
    reader: &Arc<dyn TableReader>,
    entries: &[Entry],
    user_key: &[u8],
    snapshot: u64,
    options: &ReadOptions,
) -> Result<()> {
    let key = LookupKey::new(user_key, snapshot);
    let expected = get(entries, user_key, snapshot).map(|entry| (entry.trailer, entry.value.as_slice()));
    // Check each answer at once, because the next lookup may fail and return early.
    let hold = |found: Option<&Found>, what: &str| {
        let found = found.map(|found| (found.trailer, found.value.as_bytes()));
        assert!(
            found == expected,
            "{what}({}, {snapshot}) found {:?}, expected {:?}",
            user_key[..user_key.len().min(40)].escape_ascii(),
            found.map(|(trailer, value)| (trailer, value.len())),
            expected.map(|(trailer, value)| (trailer, value.len()))
        );
    };
    let filtered = reader.get(&key, options).map(|found| hold(found.as_ref(), "get"));
    hold(reader.get_unfiltered(&key, options)?.as_ref(), "get_unfiltered");
    filtered
}

/// Announces the lookups of several entries, and then does them.
///
/// # Errors
/// Returns the reader's error. Panics on a wrong answer.
pub(crate) fn ask_announced(reader: &Arc<dyn TableReader>, group: &[Entry]) -> Result<()> {
    let options = ReadOptions::default();
    let keys = group.iter().map(|entry| LookupKey::new(&entry.key, entry.trailer.seqno()));
    let announced = Vec::from_iter(keys.map(|key| (reader.announce(&key, &options), key)));
    for (entry, (announced, key)) in group.iter().zip(announced) {
        let Some(announced) = announced else { continue };
        let found = reader.get_announced(announced, &key, &options)?;
        let unannounced = reader.get_unfiltered(&key, &options)?;
        let parts = |found: Option<Found>| found.map(|found| (found.trailer, found.value));
        assert!(parts(found) == parts(unannounced), "the announced lookup of {entry:?} finds something else");
    }
    Ok(())
}

/// Reads the table from front to back and then backwards, and compares every entry with the model.
///
/// # Errors
/// Returns the reader's error. Panics on a wrong answer.
pub(crate) fn ask_scan(
    reader: &Arc<dyn TableReader>,
    entries: &[Entry],
    options: &ReadOptions,
    want: usize,
) -> Result<()> {
    let mut cursor = reader.clone().cursor(options);
    let (mut run, mut at) = (Run::new(), 0);
    cursor.first(&mut run, want)?;
    while !run.is_empty() {
        assert!(run.len() <= want, "a run of {} entries where {want} were wanted", run.len());
        let found = entries_of(&run);
        assert_eq!(found, entries[at..entries.len().min(at + found.len())], "forwards at entry {at}");
        at += found.len();
        cursor.next(&mut run, want)?;
    }
    assert_eq!(at, entries.len(), "entries read forwards");
    cursor.next(&mut run, want)?;
    assert!(run.is_empty(), "the end stays the end");
    cursor.prev(&mut run, want)?;
    while !run.is_empty() {
        assert!(run.len() <= want, "a run of {} entries where {want} were wanted", run.len());
        let found = entries_of(&run);
        assert!(found.len() <= at, "more entries backwards than forwards");
        assert_eq!(found, entries[at - found.len()..at], "backwards before entry {at}");
        at -= found.len();
        cursor.prev(&mut run, want)?;
    }
    assert_eq!(at, 0, "entries left when reading backwards ended");
    Ok(())
}

/// Reads the table from back to front.
fn ask_scan_back(
    reader: &Arc<dyn TableReader>,
    entries: &[Entry],
    options: &ReadOptions,
    want: usize,
) -> Result<()> {
    let mut cursor = reader.clone().cursor(options);
    let (mut run, mut at) = (Run::new(), entries.len());
    cursor.last(&mut run, want)?;
    while !run.is_empty() {
        let found = entries_of(&run);
        assert!(found.len() <= at, "more entries backwards than there are");
        assert_eq!(found, entries[at - found.len()..at], "backwards from the end, before entry {at}");
        at -= found.len();
        cursor.prev(&mut run, want)?;
    }
    assert_eq!(at, 0, "entries left when reading backwards ended");
    Ok(())
}

/// Seeks `cursor` to entry `at`, reads two runs, and compares them with the model.
///
/// # Errors
/// Returns the cursor's error. Panics on a wrong answer.
pub(crate) fn ask_seek(cursor: &mut dyn TableCursor, entries: &[Entry], at: usize) -> Result<()> {
    let (mut run, entry) = (Run::new(), &entries[at]);
    cursor.seek(&entry.key, entry.trailer, &mut run, 3)?;
    assert!(!run.is_empty(), "seek to entry {at} found nothing");
    let end = entries.len().min(at + run.len());
    assert_eq!(entries_of(&run), entries[at..end], "seek to entry {at}");
    cursor.next(&mut run, 3)?;
    assert_eq!(run.is_empty(), end == entries.len(), "next, behind entry {at}: whether there is an entry");
    assert_eq!(entries_of(&run), entries[end..entries.len().min(end + run.len())], "next, behind entry {at}");
    Ok(())
}

/// Calls `seek_before` with entry `at`, and compares the run with the model.
fn ask_seek_before(cursor: &mut dyn TableCursor, entries: &[Entry], at: usize) -> Result<()> {
    let (mut run, entry) = (Run::new(), &entries[at]);
    cursor.seek_before(&entry.key, entry.trailer, &mut run, 3)?;
    assert_eq!(run.is_empty(), at == 0, "seek before entry {at}: whether there is an entry");
    assert_eq!(entries_of(&run), entries[at - run.len().min(at)..at], "seek before entry {at}");
    Ok(())
}

/// Checks `reader` against all of `content`: lookups, tombstones, scans in both directions, and absent keys.
///
/// # Errors
/// Returns the reader's first error. Panics on a wrong answer.
pub(crate) fn ask_everything(
    reader: &Arc<dyn TableReader>,
    content: &Content,
    options: &ReadOptions,
    collected: bool,
) -> Result<()> {
    ask_each(reader, content, options, collected, &mut |answer| answer)
}

/// Runs the checks of [`ask_everything`] one by one, and passes each result to `told`. Stops when `told`
/// returns an error. Lookups run first, so that they cannot rely on blocks that a scan has loaded.
///
/// # Errors
/// Returns the first error from `told`. Panics on a wrong answer.
pub(crate) fn ask_each(
    reader: &Arc<dyn TableReader>,
    content: &Content,
    options: &ReadOptions,
    collected: bool,
    told: &mut dyn FnMut(Result<()>) -> Result<()>,
) -> Result<()> {
    let entries = &content.entries;
    for entry in entries {
        told(ask_get(reader, entries, &entry.key, entry.trailer.seqno(), options))?;
        told(ask_get(reader, entries, &entry.key, entry.trailer.seqno().saturating_sub(1), options))?;
    }
    told(ask_get(reader, entries, b"not there", key::MAX_SEQNO, options))?;
    told(reader.range_tombstones().map(|fragments| {
        assert_eq!(*fragments, Fragments::new(content.tombstones.clone()), "range tombstones");
    }))?;
    let mut cursor = reader.clone().cursor(options);
    for at in (0..entries.len()).step_by(1 + entries.len() / 50) {
        told(ask_seek(&mut *cursor, entries, at))?;
        told(ask_seek_before(&mut *cursor, entries, at))?;
    }
    if collected {
        assert_eq!(reader.properties().collected, content.collected, "collected bytes");
        assert_eq!(reader.properties().entries, entries.len() as u64, "entries in the properties");
    }
    told(ask_scan(reader, entries, options, 7))?;
    told(ask_scan_back(reader, entries, options, 7))
}

/// Asserts that `error` is `Corruption` or `Unsupported`, the only errors that a damaged file may cause.
pub(crate) fn assert_typed(error: &TableError) {
    assert!(
        matches!(error, TableError::Corruption { .. } | TableError::Unsupported { .. }),
        "damage was reported as `{error}`"
    );
}
