//! [`inspect`]: shows the contents of a store's file as text. It only reads, and the store need not be open.

use crate::batch::decode_payload;
use crate::encryption::{KeySource, Keys, MasterKey};
use crate::entry::Entry;
use crate::env::LocalEnv;
use crate::fs::filename::FileName;
use crate::fs::{Env, foreign};
use crate::key_file;
use crate::manifest::{self, StoreState, VersionEdit};
use crate::record::{HEADER_LEN, Link, LogKind, Record, Salvage, peek_header};
use crate::tables::{FormatRegistry, bundle};
use crate::{Error, Result};
use esker_table::{
    BlockSource, ByteSource, Kind, Properties, ReadOptions, Run, TableFormat, Trailer, Verify,
};
use std::fmt;
use std::path::Path;
use std::sync::Arc;

/// Outputs a line.
macro_rules! line {
    ($out:expr, $($text:tt)*) => {
        $out(Inspected::Line(format!($($text)*)))
    };
}

/// How many entries of a table are read at a time.
const RUN_ENTRIES: usize = 256;

/// What [`inspect`] shows.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct InspectOptions {
    /// Whether to show every entry, or only the structure of the file. Default false.
    pub entries: bool,
    /// Table formats besides the built-in ones.
    pub formats: Vec<Arc<dyn TableFormat>>,
    /// The key of the store, if the file is encrypted.
    pub encryption_key: Option<MasterKey>,
}

impl InspectOptions {
    /// Creates the default options: show only the file's structure, and use only the built-in table formats.
    pub fn new() -> InspectOptions {
        InspectOptions::default()
    }

    /// Sets whether to show every entry.
    #[must_use]
    pub fn entries(mut self, yes: bool) -> Self {
        self.entries = yes;
        self
    }

    /// Gives the key of an encrypted store. Its file `KEYS` must lie beside the inspected file, or in the
    /// directory above.
    #[must_use]
    pub fn encryption_key(mut self, key: impl Into<MasterKey>) -> Self {
        self.encryption_key = Some(key.into());
        self
    }

    /// Adds a table format.
    #[must_use]
    pub fn table_format(mut self, format: Arc<dyn TableFormat>) -> Self {
        self.formats.push(format);
        self
    }
}

/// One item in a file. It prints as one line, with keys and values escaped like Rust byte strings.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Inspected<'a> {
    /// A line about the file or a part of it.
    Line(String),
    /// An entry of a table, or an operation in a log.
    Entry {
        /// The id of the keyspace, for an operation in a log. A table belongs to one keyspace.
        keyspace: Option<u32>,
        /// The sequence number.
        seqno: u64,
        /// `put`, `put-expiring`, `put-pointer`, `delete`, `delete-range`, `merge`, `merge-combined`, or
        /// `unknown` if this version does not know the kind.
        kind: &'static str,
        /// The user key. For a range delete, the start of the range.
        key: &'a [u8],
        /// The value as it is stored. For a range delete, the end of the range. Empty for a delete.
        value: &'a [u8],
    },
}

impl Inspected<'_> {
    fn entry<'a>(keyspace: Option<u32>, key: &'a [u8], trailer: Trailer, value: &'a [u8]) -> Inspected<'a> {
        let kind = match trailer.kind() {
            Some(Kind::Put) => "put",
            Some(Kind::Delete) => "delete",
            Some(Kind::RangeDelete) => "delete-range",
            Some(Kind::Merge) => "merge",
            Some(Kind::Combined) => "merge-combined",
            Some(Kind::PutExpiry) => "put-expiring",
            Some(Kind::ValuePointer) => "put-pointer",
            _ => "unknown",
        };
        Inspected::Entry { keyspace, seqno: trailer.seqno(), kind, key, value }
    }
}

impl fmt::Display for Inspected<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (keyspace, seqno, kind, key, stored) = match self {
            Inspected::Line(line) => return f.write_str(line),
            Inspected::Entry { keyspace, seqno, kind, key, value } => {
                (keyspace, seqno, *kind, key.escape_ascii(), *value)
            }
        };
        let value = stored.escape_ascii();
        write!(f, "{seqno} ")?;
        if let Some(keyspace) = keyspace {
            write!(f, "keyspace {keyspace}: ")?;
        }
        let decoded = |kind| Entry::decode(Trailer::new(0, kind), stored);
        let entry = match kind {
            "delete" => return write!(f, "delete \"{key}\""),
            "delete-range" => return write!(f, "delete \"{key}\"..\"{value}\""),
            "put-expiring" => decoded(Kind::PutExpiry),
            "put-pointer" => decoded(Kind::ValuePointer),
            _ => None,
        };
        match entry {
            Some(Entry::Value { bytes, .. }) => write!(f, "put \"{key}\" = \"{}\"", bytes.escape_ascii()),
            Some(Entry::Pointer { to, .. }) => write!(f, "put \"{key}\" in {}", FileName::Table(to.table)),
            _ => write!(f, "{kind} \"{key}\" = \"{value}\""),
        }?;
        entry.and_then(|entry| entry.expires_at()).map_or(Ok(()), |millis| write!(f, " until {millis}"))
    }
}

/// Shows the contents of a table, a log segment, a MANIFEST or a CURRENT, item by item. In a log segment or a
/// MANIFEST, each damaged part is reported at its offset and skipped. A table is shown only up to the first
/// damage.
///
/// # Errors
/// `Corruption` for the first damage. `Unsupported` if the file is of another kind or from a newer version.
/// `Invalid` if two table formats have the same name or number. `NotEmpty` if `path` is the directory of
/// another engine. `WrongKey`, `Io`.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let path = dir.path().join("CURRENT");
/// # std::fs::write(&path, "MANIFEST-000005 00000000\n")?;
/// let mut text = String::new();
/// let result = esker::tools::inspect(&path, esker::tools::InspectOptions::new(), &mut |said| text += &said.to_string());
/// assert!(result.is_err(), "its checksum is wrong");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn inspect(
    path: impl AsRef<Path>,
    options: InspectOptions,
    out: &mut dyn FnMut(Inspected<'_>),
) -> Result<()> {
    inspect_in(&LocalEnv, path.as_ref(), &options, out)
}

pub(crate) fn inspect_in(
    env: &dyn Env,
    path: &Path,
    options: &InspectOptions,
    out: &mut dyn FnMut(Inspected<'_>),
) -> Result<()> {
    foreign::refuse_at(env, path)?;
    let source = env.open(path).map_err(|e| Error::io(path, "open", e))?;
    let keys = options.encryption_key.as_ref().map_or(Ok(Keys::NONE), |key| keys_near(env, path, key))?;
    let places = bundle::list(&*source, path)?;
    if places.is_empty() {
        return inspect_file(env, source, path, &keys, options, out);
    }
    line!(out, "a bundle of {} tables, some of which the store may have replaced", places.len());
    let mut outcome = Ok(());
    for place in places {
        line!(out, "{:>10}  table {}", place.offset, place.table);
        let (bytes, name) = (place.bytes_in(source.clone()), manifest::name_in_bundle(path, place.table));
        outcome = outcome.and(inspect_file(env, bytes, &name, &keys, options, out));
    }
    outcome
}

/// Shows a file that is no bundle, or a table in one.
fn inspect_file(
    env: &dyn Env,
    source: Arc<dyn ByteSource>,
    path: &Path,
    keys: &Keys,
    options: &InspectOptions,
    out: &mut dyn FnMut(Inspected<'_>),
) -> Result<()> {
    let key_source = KeySource::of_file(&*source, path)?;
    let source = keys.open_table(source, path, key_source.as_ref())?;
    let name = path.file_name().and_then(|name| name.to_str()).and_then(FileName::parse);
    let read = |offset, len: u64| source.read(offset, len as usize).map_err(|e| Error::io(path, "read", e));
    let head = read(0, source.len().min(HEADER_LEN as u64))?;
    let mut formats = FormatRegistry::builtin();
    options.formats.iter().try_for_each(|format| formats.register(Arc::clone(format)))?;
    let format = formats.recognize(&BlockSource::new(source.clone())).map_err(|e| Error::table(path, e))?;
    // A registered format may read the tables of another engine.
    if let Some(engine) = format.is_none().then(|| foreign::engine_of_file(env, path)).flatten() {
        let what = format!("this is a file of {engine}, not of Esker; use the tools of that engine");
        return Err(Error::Unsupported { path: path.to_owned(), what });
    }
    if name == Some(FileName::Current) {
        return inspect_current(path, &read(0, source.len().min(4096))?, out);
    }
    // If the header of a log is damaged, the file's name tells its kind and its number.
    let log = peek_header(&head).or(match name {
        Some(FileName::Wal(number)) => Some((LogKind::Wal, number)),
        Some(FileName::Manifest(number) | FileName::Mirror(number)) => Some((LogKind::Manifest, number)),
        _ => None,
    });
    // An adopted segment is both.
    let is_table = format.is_some() && !matches!(name, Some(FileName::Wal(_)));
    if let Some((kind, number)) = log.filter(|&(kind, _)| !(kind == LogKind::Wal && is_table)) {
        let salvage = Salvage::open(source, path, kind, number, keys)?;
        let mut records = Records { path, salvage, shown: 0, damage: None };
        match kind {
            LogKind::Wal => inspect_segment(&mut records, number, options, out),
            LogKind::Manifest => inspect_manifest(&mut records, number, options, out),
        }?;
        return records.damage.map_or(Ok(()), Err);
    }
    let what = "this is neither a table of a known format, nor a segment of the log, nor a MANIFEST, nor a CURRENT; \
                check the path, and that the program has the table's format";
    let format = format.ok_or_else(|| Error::Unsupported { path: path.to_owned(), what: what.to_owned() })?;
    inspect_table(path, source, &**format, options, out)
}

/// The keys of the store that has this file, also in one of its folders.
fn keys_near(env: &dyn Env, file: &Path, key: &MasterKey) -> Result<Keys> {
    let file = env.absolute(file).map_err(|e| Error::io(file, "find", e))?;
    let has_keys = |dir: &&Path| key_file::names_in(env, dir).is_ok_and(|names| !names.is_empty());
    let dir = file.ancestors().skip(1).take(2).find(has_keys).or(file.parent()).unwrap_or(&file);
    key_file::load(env, dir, Some(key), false)
}

fn inspect_current(path: &Path, bytes: &[u8], out: &mut dyn FnMut(Inspected<'_>)) -> Result<()> {
    let Some(number) = manifest::decode_current(bytes) else {
        line!(out, "CURRENT: \"{}\"", bytes.escape_ascii());
        return Err(Error::corruption(path, 0, "the line is not a name of a MANIFEST and its checksum"));
    };
    line!(out, "CURRENT: {} is in force", FileName::Manifest(number));
    Ok(())
}

/// The intact records of a log.
struct Records<'a> {
    path: &'a Path,
    salvage: Salvage,
    /// How many of the damaged parts were shown.
    shown: usize,
    /// The first damage, which becomes the result.
    damage: Option<Error>,
}

impl Records<'_> {
    /// Returns the next record, and shows the damage before it.
    fn next(&mut self, out: &mut dyn FnMut(Inspected<'_>)) -> Result<Option<Record>> {
        let record = self.salvage.next()?;
        while let Some(damage) = self.salvage.damage().get(self.shown) {
            line!(out, "{:>10}  {} bytes that are no record", damage.offset, damage.bytes);
            self.note_damage(damage.offset, "not an intact record");
            self.shown += 1;
        }
        Ok(record)
    }

    fn note_damage(&mut self, offset: u64, what: &str) {
        self.damage.get_or_insert_with(|| Error::corruption(self.path, offset, what));
    }
}

fn inspect_segment(
    records: &mut Records<'_>,
    number: u64,
    options: &InspectOptions,
    out: &mut dyn FnMut(Inspected<'_>),
) -> Result<()> {
    let follows = records.salvage.previous().map_or(String::new(), |n| format!(", follows segment {n}"));
    line!(out, "write-ahead log, segment {number}{follows}");
    let (mut batches, mut operations) = (0u64, 0u64);
    while let Some(record) = records.next(out)? {
        let (offset, len) = (record.offset, record.end - record.offset);
        if let Some(Link { end, synced: (of, up_to) }) = record.link() {
            line!(
                out,
                "{offset:>10}  link: the segment before ends at {end}; synced up to {up_to} of segment {of}"
            );
            continue;
        }
        if record.payload.is_empty() {
            line!(out, "{offset:>10}  seal: synced up to {}", record.synced);
            continue;
        }
        let Some((first, ops)) = decode_payload(&record.payload) else {
            line!(out, "{offset:>10}  {len} bytes, intact, but no batch");
            records.note_damage(offset, "the record is intact, but it is no batch");
            continue;
        };
        let count = u64::from(ops.count());
        let last = first + count.saturating_sub(1);
        line!(out, "{offset:>10}  {len} bytes, batch of {count}, seqnos {first}..={last}");
        batches += 1;
        operations += count;
        if options.entries {
            for (op, seqno) in ops.iter().zip(first..) {
                out(Inspected::entry(Some(op.keyspace), op.key, op.trailer(seqno), op.value));
            }
        }
    }
    line!(out, "{batches} batches, {operations} operations");
    Ok(())
}

fn inspect_manifest(
    records: &mut Records<'_>,
    number: u64,
    options: &InspectOptions,
    out: &mut dyn FnMut(Inspected<'_>),
) -> Result<()> {
    let follows = records.salvage.previous().map_or(String::new(), |n| format!(", replaced MANIFEST {n}"));
    line!(out, "MANIFEST {number}{follows}");
    let mut state = StoreState::default();
    let mut edits = 0u64;
    let reclaim = Arc::default();
    while let Some(record) = records.next(out)? {
        if record.payload.is_empty() {
            continue;
        }
        let edit = match VersionEdit::decode(&record.payload, &reclaim) {
            Ok(edit) => edit,
            Err(error) => {
                line!(out, "{:>10}  an edit that cannot be read: {error}", record.offset);
                records.note_damage(record.offset, &error.to_string());
                continue;
            }
        };
        if options.entries {
            line!(out, "{:>10}  {} bytes", record.offset, record.end - record.offset);
            edit.describe(&mut |said| line!(out, "            {said}"));
        }
        edits += 1;
        match state.check(&edit) {
            Ok(checked) => state.take(&edit, checked),
            Err(what) => {
                line!(out, "{:>10}  this edit does not fit what is before it: {what}", record.offset);
                records.note_damage(record.offset, &what);
            }
        }
    }
    line!(out, "{edits} edits, which lead to:");
    describe_state(&state, out);
    Ok(())
}

fn describe_state(state: &StoreState, out: &mut dyn FnMut(Inspected<'_>)) {
    let StoreState { next_file, last_seqno, oldest_wal, newest_wal, .. } = state;
    line!(
        out,
        "next file {next_file}, last sequence number {last_seqno}, log segments {oldest_wal}..={newest_wal}"
    );
    for (id, keyspace) in &state.keyspaces {
        let (name, version, flushed) = (&keyspace.record.name, &keyspace.version, keyspace.flushed_seqno);
        let (tables, bytes) = (version.all_tables().count(), version.bytes());
        line!(out, "keyspace {id} {name:?}: {tables} tables, {bytes} bytes, flushed up to {flushed}");
        for (level, runs) in version.levels.iter().enumerate() {
            for run in &runs.runs {
                let numbers: Vec<String> = run.tables.iter().map(|t| t.number.to_string()).collect();
                line!(out, "  level {level} run {}: tables {}", run.id, numbers.join(" "));
            }
        }
        for (number, values) in &version.values {
            line!(out, "  value table {number}: {} live bytes, {} dead", values.live, values.dead());
        }
    }
}

fn inspect_table(
    path: &Path,
    source: Arc<dyn ByteSource>,
    format: &dyn TableFormat,
    options: &InspectOptions,
    out: &mut dyn FnMut(Inspected<'_>),
) -> Result<()> {
    let failed = |e| Error::table(path, e);
    line!(out, "table of format {} ({}), {} bytes", format.name(), format.id(), source.len());
    let reader = format.open(BlockSource::new(source)).map_err(failed)?;
    // Damage is reported below, after the parts that can be shown.
    let properties = &Properties::counted(&reader).unwrap_or_else(|_| reader.properties().clone());
    let to = if properties.largest_exclusive { ".." } else { "..=" };
    line!(
        out,
        "{} entries, {} deletes, {} range tombstones, keys \"{}\"{to}\"{}\", seqnos {}..={}",
        properties.entries,
        properties.deletes,
        properties.range_tombstones,
        properties.smallest.escape_ascii(),
        properties.largest.escape_ascii(),
        properties.min_seqno,
        properties.max_seqno
    );
    for (name, bytes) in &properties.collected {
        match (name.as_str(), manifest::Stamp::of(properties)) {
            (manifest::STAMP, Some(stamp)) => {
                line!(out, "written for keyspace {} {:?}", stamp.id, stamp.record.name);
            }
            _ => line!(out, "collected {name:?}: {} bytes", bytes.len()),
        }
    }
    reader.describe(&mut |part| out(Inspected::Line(part))).map_err(failed)?;
    if !options.entries {
        return reader.verify().map_err(failed);
    }
    for tombstone in reader.range_tombstones().map_err(failed)?.iter() {
        let trailer = Trailer::new(tombstone.seqno, Kind::RangeDelete);
        out(Inspected::entry(None, &tombstone.start, trailer, &tombstone.end));
    }
    let read = ReadOptions::default().with_verify(Verify::Always).with_sequential(true);
    let mut cursor = Arc::clone(&reader).cursor(&read);
    let mut run = Run::new();
    cursor.first(&mut run, RUN_ENTRIES).map_err(failed)?;
    while !run.is_empty() {
        for i in 0..run.len() {
            out(Inspected::entry(None, run.key(i), run.trailer(i), run.value(i)));
        }
        cursor.next(&mut run, RUN_ENTRIES).map_err(failed)?;
    }
    reader.verify().map_err(failed)
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests;
