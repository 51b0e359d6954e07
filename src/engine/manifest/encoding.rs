//! The bytes of a [`VersionEdit`]: fields of tag, length and value. `FORMAT.md` specifies them.
//! [`keyspace_options`] encodes the options of a keyspace.
//!
//! Decoding never panics, and its memory use is proportional to the input. Unknown tags with [`IGNORABLE`]
//! are skipped, and other unknown tags are [`DecodeError::Unsupported`]. Everything else that violates the
//! specification is damage.

use super::ages::{AgeSample, Ages};
use super::edit::{AddedFile, ClosedWal, KeyspaceEdit, KeyspaceRecord, VersionEdit};
use super::file_meta::{Bundled, FileGuard, FileMeta, Reclaim};
use super::pointers::Pointers;
use crate::encryption::KeySource;
use esker_table::codec::varint::{self, Reader};
use esker_table::{FormatId, Properties, RangeTombstone};
use std::sync::Arc;

/// A reader may skip an unknown tag that has this bit.
pub(crate) const IGNORABLE: u64 = 1 << 13;

mod tag {
    pub(super) const NEXT_FILE: u64 = 1;
    pub(super) const LAST_SEQNO: u64 = 2;
    pub(super) const OLDEST_WAL: u64 = 3;
    pub(super) const NEWEST_WAL: u64 = 4;
    pub(super) const NEXT_KEYSPACE: u64 = 5;
    pub(super) const OBSOLETE: u64 = 6;
    pub(super) const KEYSPACE: u64 = 7;
    pub(super) const CLOSED_WAL: u64 = super::IGNORABLE | 8;
    pub(super) const REPAIRED: u64 = super::IGNORABLE | 9;
    pub(super) const LIFETIMES_CHANGED: u64 = super::IGNORABLE | 10;
    pub(super) const PAUSED_WAL: u64 = super::IGNORABLE | 11;
}

mod keyspace_tag {
    pub(super) const ID: u64 = 1;
    pub(super) const RECORD: u64 = 2;
    pub(super) const DROPPED: u64 = 3;
    pub(super) const FLUSHED: u64 = 4;
    pub(super) const REMOVED: u64 = 5;
    pub(super) const ADDED: u64 = 6;
    pub(super) const AGES: u64 = 7;
    pub(super) const BYPASSED: u64 = super::IGNORABLE | 8;
    pub(super) const MIN_END: u64 = super::IGNORABLE | 9;
}

mod record_tag {
    pub(super) const NAME: u64 = 1;
    pub(super) const NO_LOG: u64 = 2;
    pub(super) const FILTER: u64 = 3;
    pub(super) const FOLD: u64 = 4;
    pub(super) const COLLECTOR: u64 = 5;
    pub(super) const KIND: u64 = 6;
    pub(super) const MERGE_OPERATOR: u64 = 9;
    pub(super) const OPTIONS: u64 = super::IGNORABLE | 7;
    pub(super) const INHERITED: u64 = super::IGNORABLE | 8;
    pub(super) const OVERRULED: u64 = super::IGNORABLE | 10;
    pub(super) const PREFERS_DICT: u64 = super::IGNORABLE | 11;
    pub(super) const NOTES_OVERRULED: u64 = super::IGNORABLE | 12;
    pub(super) const KEEPS_AGES: u64 = super::IGNORABLE | 13;
}

mod file_tag {
    pub(super) const NUMBER: u64 = 1;
    pub(super) const FORMAT: u64 = 2;
    pub(super) const SIZE: u64 = 3;
    pub(super) const SMALLEST: u64 = 4;
    pub(super) const LARGEST: u64 = 5;
    pub(super) const LARGEST_EXCLUSIVE: u64 = 6;
    pub(super) const CLIPPED: u64 = 7;
    pub(super) const MIN_SEQNO: u64 = 8;
    pub(super) const MAX_SEQNO: u64 = 9;
    pub(super) const SEQNO_OVERRIDE: u64 = 10;
    pub(super) const ENTRIES: u64 = 11;
    pub(super) const DELETES: u64 = 12;
    pub(super) const RANGE_TOMBSTONES: u64 = 13;
    pub(super) const CREATED: u64 = 14;
    pub(super) const FOREIGN: u64 = 15;
    pub(super) const KEPT_TOMBSTONE: u64 = 16;
    pub(super) const KEPT_COLLECTED: u64 = 17;
    pub(super) const HALF_EXPIRED: u64 = 18;
    pub(super) const POINTERS: u64 = 19;
    pub(super) const VALUE_BYTES: u64 = 20;
    pub(super) const KEY_SOURCE: u64 = 21;
    pub(super) const CHECKSUM: u64 = 22;
    pub(super) const BUNDLED: u64 = 23;
}

/// Why bytes are not a valid edit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DecodeError {
    /// The bytes violate the specification.
    Damaged(String),
    /// The bytes use a field that this version of Esker does not know and must not skip.
    Unsupported(String),
}

impl std::fmt::Display for DecodeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            DecodeError::Damaged(what) | DecodeError::Unsupported(what) => f.write_str(what),
        }
    }
}

fn damaged(what: impl Into<String>) -> DecodeError {
    DecodeError::Damaged(what.into())
}

fn put_bytes(out: &mut Vec<u8>, tag: u64, value: &[u8]) {
    varint::put(out, tag);
    varint::put_bytes(out, value);
}

/// Appends a field with one number, unless there is none.
fn put_number(out: &mut Vec<u8>, tag: u64, number: impl Into<Option<u64>>) {
    if let Some(number) = number.into() {
        varint::put(out, tag);
        varint::put(out, varint::len(number) as u64);
        varint::put(out, number);
    }
}

fn put_numbers(out: &mut Vec<u8>, tag: u64, numbers: impl IntoIterator<Item = u64>) {
    let mut value = Vec::new();
    numbers.into_iter().for_each(|number| varint::put(&mut value, number));
    put_bytes(out, tag, &value);
}

fn put_flag(out: &mut Vec<u8>, tag: u64, yes: bool) {
    if yes {
        put_bytes(out, tag, &[]);
    }
}

impl VersionEdit {
    /// Appends the edit's bytes to `out`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_number(out, tag::NEXT_FILE, self.next_file);
        put_number(out, tag::LAST_SEQNO, self.last_seqno);
        put_number(out, tag::OLDEST_WAL, self.oldest_wal);
        put_number(out, tag::NEWEST_WAL, self.newest_wal);
        put_number(out, tag::NEXT_KEYSPACE, self.next_keyspace.map(u64::from));
        put_number(out, tag::REPAIRED, self.repaired);
        put_number(out, tag::LIFETIMES_CHANGED, self.lifetimes_changed_after);
        if let Some(ClosedWal { segment, len, may_grow }) = self.closed_wal {
            put_numbers(out, if may_grow { tag::PAUSED_WAL } else { tag::CLOSED_WAL }, [segment, len]);
        }
        if !self.obsolete.is_empty() {
            put_numbers(out, tag::OBSOLETE, self.obsolete.iter().copied());
        }
        for keyspace in &self.keyspaces {
            let mut value = Vec::new();
            encode_keyspace(keyspace, &mut value);
            put_bytes(out, tag::KEYSPACE, &value);
        }
    }

    /// Decodes an edit. The files that it adds get new guards, which report to `reclaim`.
    pub(crate) fn decode(bytes: &[u8], reclaim: &Arc<Reclaim>) -> Result<VersionEdit, DecodeError> {
        let mut edit = VersionEdit::default();
        let mut fields = Fields::new("edit", bytes);
        while let Some((tag, value)) = fields.next()? {
            match tag {
                tag::NEXT_FILE => fields.once(&mut edit.next_file, number(value)?)?,
                tag::LAST_SEQNO => fields.once(&mut edit.last_seqno, number(value)?)?,
                tag::OLDEST_WAL => fields.once(&mut edit.oldest_wal, number(value)?)?,
                tag::NEWEST_WAL => fields.once(&mut edit.newest_wal, number(value)?)?,
                tag::NEXT_KEYSPACE => fields.once(&mut edit.next_keyspace, number_u32(value)?)?,
                tag::REPAIRED => fields.once(&mut edit.repaired, number(value)?)?,
                tag::LIFETIMES_CHANGED => fields.once(&mut edit.lifetimes_changed_after, number(value)?)?,
                tag::CLOSED_WAL | tag::PAUSED_WAL if edit.closed_wal.is_some() => return Err(fields.twice()),
                tag::CLOSED_WAL | tag::PAUSED_WAL => {
                    let (segment, len) = pair(value).ok_or_else(|| fields.cut_off())?;
                    edit.closed_wal = Some(ClosedWal { segment, len, may_grow: tag == tag::PAUSED_WAL });
                }
                tag::OBSOLETE if edit.obsolete.is_empty() => {
                    edit.obsolete = varints(value).ok_or_else(|| fields.cut_off())?
                }
                tag::OBSOLETE => return Err(fields.twice()),
                tag::KEYSPACE => edit.keyspaces.push(decode_keyspace(value, reclaim)?),
                _ => fields.unknown()?,
            }
        }
        Ok(edit)
    }
}

fn encode_keyspace(edit: &KeyspaceEdit, out: &mut Vec<u8>) {
    put_number(out, keyspace_tag::ID, u64::from(edit.id));
    let mut value = Vec::new();
    if let Some(record) = &edit.record {
        encode_record(record, &mut value);
        put_bytes(out, keyspace_tag::RECORD, &value);
    }
    put_flag(out, keyspace_tag::DROPPED, edit.dropped);
    put_number(out, keyspace_tag::FLUSHED, edit.flushed_seqno);
    put_number(out, keyspace_tag::BYPASSED, edit.bypassed_seqno);
    put_number(out, keyspace_tag::MIN_END, edit.min_end);
    if !edit.ages.is_empty() {
        put_numbers(
            out,
            keyspace_tag::AGES,
            edit.ages.samples().iter().flat_map(|age| [age.seqno, age.millis]),
        );
    }
    for &(level, number) in &edit.removed {
        put_numbers(out, keyspace_tag::REMOVED, [level as u64, number]);
    }
    for added in &edit.added {
        value.clear();
        varint::put(&mut value, added.level as u64);
        varint::put(&mut value, added.run);
        encode_file(&added.meta, &mut value);
        put_bytes(out, keyspace_tag::ADDED, &value);
    }
}

fn decode_keyspace(bytes: &[u8], reclaim: &Arc<Reclaim>) -> Result<KeyspaceEdit, DecodeError> {
    let mut edit = KeyspaceEdit::default();
    let mut fields = Fields::new("keyspace", bytes);
    while let Some((tag, value)) = fields.next()? {
        match tag {
            keyspace_tag::ID => fields.once(&mut edit.id, number_u32(value)?)?,
            keyspace_tag::RECORD => fields.once(&mut edit.record, decode_record(value)?)?,
            keyspace_tag::DROPPED => fields.flag(&mut edit.dropped, true, value)?,
            keyspace_tag::BYPASSED => fields.once(&mut edit.bypassed_seqno, number(value)?)?,
            keyspace_tag::MIN_END => fields.once(&mut edit.min_end, number(value)?)?,
            keyspace_tag::FLUSHED => fields.once(&mut edit.flushed_seqno, number(value)?)?,
            keyspace_tag::REMOVED => {
                let removed =
                    pair(value).and_then(|(level, file)| Some((usize::try_from(level).ok()?, file)));
                edit.removed.push(removed.ok_or_else(|| fields.cut_off())?);
            }
            keyspace_tag::ADDED => {
                let mut reader = Reader::new(value);
                let level = reader.varint().and_then(|level| usize::try_from(level).ok());
                let (level, run) = level.zip(reader.varint()).ok_or_else(|| fields.cut_off())?;
                let meta = Arc::new(decode_file(reader.rest(), reclaim)?);
                edit.added.push(AddedFile { level, run, meta });
            }
            keyspace_tag::AGES if edit.ages.is_empty() => {
                let samples = age_samples(value).ok_or_else(|| fields.cut_off())?;
                edit.ages =
                    Ages::from_samples(samples).ok_or_else(|| damaged("keyspace: the ages do not ascend"))?;
            }
            keyspace_tag::AGES => return Err(fields.twice()),
            _ => fields.unknown()?,
        }
    }
    fields.require(&[(keyspace_tag::ID, "id")])?;
    Ok(edit)
}

/// Decodes the age samples of a keyspace. `None` if there is no sample or the last one is cut off.
pub(super) fn age_samples(value: &[u8]) -> Option<Vec<AgeSample>> {
    let numbers = varints(value).filter(|numbers| !numbers.is_empty() && numbers.len() % 2 == 0)?;
    Some(numbers.chunks(2).map(|pair| AgeSample { seqno: pair[0], millis: pair[1] }).collect())
}

pub(super) fn encode_record(record: &KeyspaceRecord, out: &mut Vec<u8>) {
    put_bytes(out, record_tag::NAME, record.name.as_bytes());
    put_flag(out, record_tag::NO_LOG, !record.log);
    let hooks = [
        (record_tag::FILTER, &record.filter),
        (record_tag::FOLD, &record.fold),
        (record_tag::COLLECTOR, &record.collector),
        (record_tag::MERGE_OPERATOR, &record.merge_operator),
    ];
    for (tag, name) in hooks {
        if let Some(name) = name {
            put_bytes(out, tag, name.as_bytes());
        }
    }
    if !record.kind.is_empty() {
        put_bytes(out, record_tag::KIND, record.kind.as_bytes());
    }
    for (tag, chosen) in [
        (record_tag::OPTIONS, &record.own),
        (record_tag::INHERITED, &record.inherited),
        (record_tag::OVERRULED, &record.overruled),
    ] {
        if !chosen.is_empty() {
            put_bytes(out, tag, &keyspace_options::encode(chosen));
        }
    }
    put_flag(out, record_tag::PREFERS_DICT, record.prefers_dict);
    put_flag(out, record_tag::NOTES_OVERRULED, record.notes_overruled);
    put_flag(out, record_tag::KEEPS_AGES, record.keeps_ages);
}

pub(super) fn decode_record(bytes: &[u8]) -> Result<KeyspaceRecord, DecodeError> {
    let mut record = KeyspaceRecord { log: true, ..KeyspaceRecord::default() };
    let mut fields = Fields::new("keyspace record", bytes);
    while let Some((tag, value)) = fields.next()? {
        match tag {
            record_tag::NAME => fields.once(&mut record.name, text(value)?)?,
            record_tag::NO_LOG => fields.flag(&mut record.log, false, value)?,
            record_tag::PREFERS_DICT => fields.flag(&mut record.prefers_dict, true, value)?,
            record_tag::NOTES_OVERRULED => fields.flag(&mut record.notes_overruled, true, value)?,
            record_tag::KEEPS_AGES => fields.flag(&mut record.keeps_ages, true, value)?,
            record_tag::FILTER => fields.once(&mut record.filter, text(value)?)?,
            record_tag::FOLD => fields.once(&mut record.fold, text(value)?)?,
            record_tag::COLLECTOR => fields.once(&mut record.collector, text(value)?)?,
            record_tag::MERGE_OPERATOR => fields.once(&mut record.merge_operator, text(value)?)?,
            record_tag::KIND => fields.once(&mut record.kind, text(value)?)?,
            record_tag::OPTIONS => fields.once(&mut record.own, keyspace_options::decode(value)?)?,
            record_tag::INHERITED => fields.once(&mut record.inherited, keyspace_options::decode(value)?)?,
            record_tag::OVERRULED => fields.once(&mut record.overruled, keyspace_options::decode(value)?)?,
            _ => fields.unknown()?,
        }
    }
    fields.require(&[(record_tag::NAME, "name")])?;
    Ok(record)
}

fn encode_file(meta: &FileMeta, out: &mut Vec<u8>) {
    put_number(out, file_tag::NUMBER, meta.number);
    put_number(out, file_tag::FORMAT, u64::from(meta.format.0));
    put_number(out, file_tag::SIZE, meta.size);
    put_bytes(out, file_tag::SMALLEST, &meta.smallest);
    put_bytes(out, file_tag::LARGEST, &meta.largest);
    put_flag(out, file_tag::LARGEST_EXCLUSIVE, meta.largest_exclusive);
    put_flag(out, file_tag::CLIPPED, meta.clipped);
    put_number(out, file_tag::MIN_SEQNO, meta.min_seqno);
    put_number(out, file_tag::MAX_SEQNO, meta.max_seqno);
    put_number(out, file_tag::SEQNO_OVERRIDE, meta.seqno_override);
    put_number(out, file_tag::ENTRIES, meta.entries);
    put_number(out, file_tag::DELETES, Some(meta.deletes).filter(|&count| count > 0));
    put_number(out, file_tag::RANGE_TOMBSTONES, Some(meta.range_tombstones).filter(|&count| count > 0));
    put_number(out, file_tag::CREATED, meta.created_millis);
    put_number(out, file_tag::HALF_EXPIRED, meta.half_expired_at);
    if !meta.pointers.is_empty() {
        put_bytes(out, file_tag::POINTERS, &meta.pointers.encode());
    }
    put_number(out, file_tag::VALUE_BYTES, meta.value_bytes);
    if let Some(key_source) = &meta.key_source {
        put_bytes(out, file_tag::KEY_SOURCE, &key_source.encode());
    }
    put_number(out, file_tag::CHECKSUM, meta.checksum);
    if let Some(Bundled { bundle, offset }) = &meta.bundled {
        put_numbers(out, file_tag::BUNDLED, [bundle.number, bundle.len, bundle.created_millis, *offset]);
    }
    put_flag(out, file_tag::FOREIGN, !meta.own);
    let mut value = Vec::new();
    for tombstone in &meta.kept_tombstones {
        value.clear();
        varint::put_bytes(&mut value, &tombstone.start);
        varint::put_bytes(&mut value, &tombstone.end);
        varint::put(&mut value, tombstone.seqno);
        put_bytes(out, file_tag::KEPT_TOMBSTONE, &value);
    }
    for (name, bytes) in &meta.kept_collected {
        value.clear();
        varint::put_bytes(&mut value, name.as_bytes());
        value.extend_from_slice(bytes);
        put_bytes(out, file_tag::KEPT_COLLECTED, &value);
    }
}

/// The fields that every file has, with their names for errors.
const REQUIRED_OF_FILES: &[(u64, &str)] = &[
    (file_tag::NUMBER, "number"),
    (file_tag::FORMAT, "format"),
    (file_tag::SIZE, "size"),
    (file_tag::SMALLEST, "smallest"),
    (file_tag::LARGEST, "largest"),
    (file_tag::MIN_SEQNO, "min seqno"),
    (file_tag::MAX_SEQNO, "max seqno"),
    (file_tag::ENTRIES, "entries"),
    (file_tag::CREATED, "created"),
];

fn decode_file(bytes: &[u8], reclaim: &Arc<Reclaim>) -> Result<FileMeta, DecodeError> {
    let guard = |number| FileGuard::new(number, Arc::clone(reclaim));
    // The record of an empty table has the defaults of all optional fields.
    let mut f = FileMeta::written(0, FormatId(0), 0, Properties::default(), 0, guard(0));
    let mut fields = Fields::new("file", bytes);
    while let Some((tag, value)) = fields.next()? {
        match tag {
            file_tag::NUMBER => fields.once(&mut f.number, number(value)?)?,
            file_tag::FORMAT => fields.once(&mut f.format, FormatId(number_u32(value)?))?,
            file_tag::SIZE => fields.once(&mut f.size, number(value)?)?,
            file_tag::SMALLEST => fields.once(&mut f.smallest, value.to_vec())?,
            file_tag::LARGEST => fields.once(&mut f.largest, value.to_vec())?,
            file_tag::LARGEST_EXCLUSIVE => fields.flag(&mut f.largest_exclusive, true, value)?,
            file_tag::CLIPPED => fields.flag(&mut f.clipped, true, value)?,
            file_tag::MIN_SEQNO => fields.once(&mut f.min_seqno, number(value)?)?,
            file_tag::MAX_SEQNO => fields.once(&mut f.max_seqno, number(value)?)?,
            file_tag::SEQNO_OVERRIDE => fields.once(&mut f.seqno_override, number(value)?)?,
            file_tag::ENTRIES => fields.once(&mut f.entries, number(value)?)?,
            file_tag::DELETES => fields.once(&mut f.deletes, number(value)?)?,
            file_tag::RANGE_TOMBSTONES => fields.once(&mut f.range_tombstones, number(value)?)?,
            file_tag::CREATED => fields.once(&mut f.created_millis, number(value)?)?,
            file_tag::HALF_EXPIRED => fields.once(&mut f.half_expired_at, number(value)?)?,
            file_tag::POINTERS => {
                fields.once(&mut f.pointers, Pointers::decode(value).ok_or_else(|| fields.cut_off())?)?
            }
            file_tag::VALUE_BYTES => fields.once(&mut f.value_bytes, number(value)?)?,
            file_tag::KEY_SOURCE => {
                fields.once(&mut f.key_source, KeySource::decode(value).ok_or_else(|| fields.cut_off())?)?
            }
            file_tag::CHECKSUM => fields.once(&mut f.checksum, number(value)?)?,
            file_tag::BUNDLED => {
                fields.once(&mut f.bundled, bundled(value, reclaim).ok_or_else(|| fields.cut_off())?)?
            }
            file_tag::FOREIGN => fields.flag(&mut f.own, false, value)?,
            file_tag::KEPT_TOMBSTONE => {
                f.kept_tombstones.push(tombstone(value).ok_or_else(|| fields.cut_off())?);
            }
            file_tag::KEPT_COLLECTED => {
                let mut reader = Reader::new(value);
                let name = text(reader.bytes().ok_or_else(|| fields.cut_off())?)?;
                f.kept_collected.push((name, reader.rest().to_vec()));
            }
            _ => fields.unknown()?,
        }
    }
    fields.require(REQUIRED_OF_FILES)?;
    Ok(FileMeta { guard: guard(f.number), ..f })
}

fn bundled(value: &[u8], reclaim: &Arc<Reclaim>) -> Option<Bundled> {
    let [number, len, created_millis, offset] = varints(value)?.try_into().ok()?;
    Some(Bundled { bundle: reclaim.bundle(number, len, created_millis), offset })
}

fn tombstone(value: &[u8]) -> Option<RangeTombstone> {
    let mut reader = Reader::new(value);
    let (start, end) = (reader.bytes()?.to_vec(), reader.bytes()?.to_vec());
    let seqno = reader.varint().filter(|_| reader.is_empty())?;
    Some(RangeTombstone { start, end, seqno })
}

/// The numbers that fill `value`. `None` if the last one is cut off.
fn varints(value: &[u8]) -> Option<Vec<u64>> {
    let mut reader = Reader::new(value);
    std::iter::from_fn(|| (!reader.is_empty()).then(|| reader.varint())).collect()
}

fn pair(value: &[u8]) -> Option<(u64, u64)> {
    <[u64; 2]>::try_from(varints(value)?).ok().map(Into::into)
}

fn number(value: &[u8]) -> Result<u64, DecodeError> {
    let mut reader = Reader::new(value);
    reader.varint().filter(|_| reader.is_empty()).ok_or_else(|| damaged("a number does not fill its field"))
}

fn number_u32(value: &[u8]) -> Result<u32, DecodeError> {
    u32::try_from(number(value)?).map_err(|_| damaged("a number is too large"))
}

fn text(value: &[u8]) -> Result<String, DecodeError> {
    String::from_utf8(value.to_vec()).map_err(|_| damaged("a name is not UTF-8"))
}

/// Iterates over the fields of one structure.
struct Fields<'a> {
    of: &'static str,
    reader: Reader<'a>,
    tag: u64,
    /// The tags that were read, of the fields that may be there only once.
    seen: Vec<u64>,
}

impl<'a> Fields<'a> {
    fn new(of: &'static str, bytes: &'a [u8]) -> Fields<'a> {
        Fields { of, reader: Reader::new(bytes), tag: 0, seen: Vec::new() }
    }

    fn next(&mut self) -> Result<Option<(u64, &'a [u8])>, DecodeError> {
        if self.reader.is_empty() {
            return Ok(None);
        }
        self.tag = self.reader.varint().ok_or_else(|| damaged(format!("{}: a tag is cut off", self.of)))?;
        let value = self.reader.bytes().ok_or_else(|| self.cut_off())?;
        Ok(Some((self.tag, value)))
    }

    /// Stores the `value` of a field that may be there only once.
    fn once<T, S: From<T>>(&mut self, slot: &mut S, value: T) -> Result<(), DecodeError> {
        if self.seen.contains(&self.tag) {
            return Err(self.twice());
        }
        self.seen.push(self.tag);
        *slot = value.into();
        Ok(())
    }

    /// Reads a field without a value, which sets `slot` to `to`.
    fn flag(&mut self, slot: &mut bool, to: bool, value: &[u8]) -> Result<(), DecodeError> {
        if !value.is_empty() {
            return Err(damaged(format!("{}: field {} must be empty", self.of, self.tag)));
        }
        self.once(slot, to)
    }

    fn twice(&self) -> DecodeError {
        damaged(format!("{}: field {} is there twice", self.of, self.tag))
    }

    fn cut_off(&self) -> DecodeError {
        damaged(format!("{}: field {} is cut off or too long", self.of, self.tag))
    }

    fn unknown(&self) -> Result<(), DecodeError> {
        if self.tag & IGNORABLE != 0 {
            return Ok(());
        }
        Err(DecodeError::Unsupported(format!(
            "{}: field {} is unknown to this version; open the store with a newer Esker",
            self.of, self.tag
        )))
    }

    /// Fails unless all these fields were read.
    fn require(&self, fields: &[(u64, &str)]) -> Result<(), DecodeError> {
        let missing = fields.iter().find(|(tag, _)| !self.seen.contains(tag));
        missing.map_or(Ok(()), |(_, name)| Err(damaged(format!("{}: the {name} is missing", self.of))))
    }
}

pub(super) mod keyspace_options;

#[cfg(test)]
#[cfg(not(loom))]
mod tests;
