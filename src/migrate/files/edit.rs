//! [`Edit`]: a record of a MANIFEST. It consists of fields that each begin with a varint, the *tag*. LevelDB
//! has the tags below 10.

use esker_table::codec::varint::{self, Reader};
use esker_table::key::MAX_SEQNO;
use esker_table::{Result, TableError, Trailer};

const COMPARATOR: u64 = 1;
const LOG: u64 = 2;
const NEXT_FILE: u64 = 3;
const LAST_SEQNO: u64 = 4;
const COMPACTION_POINTER: u64 = 5;
const REMOVED: u64 = 6;
const ADDED: u64 = 7;
const PREVIOUS_LOG: u64 = 9;
const OLDEST_LOG: u64 = 10;
const ADDED_WITH_SEQNOS: u64 = 100;
const ADDED_WITH_PATH: u64 = 102;
const ADDED_WITH_FIELDS: u64 = 103;
const FAMILY: u64 = 200;
const CREATED: u64 = 201;
const DROPPED: u64 = 202;
const HIGHEST_FAMILY: u64 = 203;
const IN_GROUP: u64 = 300;
const BLOB_FILE: u64 = 400;
const BLOB_GARBAGE: u64 = 401;
/// A tag with this bit has a length, and may be skipped. But the next four were written without a length for
/// a while.
const OPTIONAL: u64 = 1 << 13;
const OLD_BLOB_FILE: u64 = OPTIONAL + 2;
const OLD_BLOB_GARBAGE: u64 = OPTIONAL + 3;
const OLD_LOG_ADDED: u64 = OPTIONAL + 4;
const OLD_LOG_REMOVED: u64 = OPTIONAL + 5;
const LOG_ADDED: u64 = OPTIONAL + 7;
const LOG_REMOVED: u64 = OPTIONAL + 8;

/// The tags within `LOG_ADDED`.
const END_OF_LOG: u64 = 1;
const SYNCED_LEN: u64 = 2;

/// The tags within `ADDED_WITH_FIELDS`.
const END_OF_TABLE: u64 = 1;
const TABLE_OLDEST_LOG: u64 = 3;
const TABLE_OLDEST_BLOB_FILE: u64 = 4;
const TABLE_EPOCH: u64 = 13;
/// Names one of several data paths. The table is simply looked for in the store's directory.
const TABLE_PATH: u64 = 65;
/// The last tag within `BLOB_FILE` and `BLOB_GARBAGE`.
const END_OF_BLOB: u64 = 0;
/// Within those three, a tag with this bit must be understood.
const REQUIRED: u64 = 1 << 6;

/// A table as the MANIFEST records it.
#[derive(Clone, Debug, Default)]
pub(crate) struct TableRecord {
    pub(crate) level: u64,
    pub(crate) number: u64,
    pub(crate) size: u64,
    /// The user keys of the bounds, with their trailers.
    pub(crate) smallest: (Vec<u8>, Trailer),
    pub(crate) largest: (Vec<u8>, Trailer),
    /// The lowest and the highest sequence number. LevelDB does not record them.
    pub(crate) seqnos: Option<(u64, u64)>,
    /// Orders the tables of L0, from RocksDB 7.10 on.
    pub(crate) epoch: Option<u64>,
    /// The oldest blob file that the table points into.
    pub(crate) oldest_blob_file: Option<u64>,
}

/// One change to one column family.
#[derive(Debug, Default)]
pub(crate) struct Edit {
    pub(crate) family: u64,
    /// The name of a new family.
    pub(crate) created: Option<Vec<u8>>,
    pub(crate) is_dropped: bool,
    pub(crate) highest_family: u64,
    pub(crate) comparator: Option<Vec<u8>>,
    /// The family's writes in earlier logs are all in tables.
    pub(crate) log: Option<u64>,
    pub(crate) previous_log: Option<u64>,
    /// Logs from this one on may have prepared transactions.
    pub(crate) oldest_log: Option<u64>,
    /// With `track_and_verify_wals_in_manifest`: the number of a log, and how many of its bytes were synced.
    pub(crate) synced_logs: Vec<(u64, u64)>,
    /// Logs below this number are no longer tracked.
    pub(crate) first_tracked_log: u64,
    pub(crate) next_file: Option<u64>,
    pub(crate) last_seqno: Option<u64>,
    /// How many more edits must follow for this one to count.
    pub(crate) followers: u64,
    /// Level and number.
    pub(crate) removed: Vec<(u64, u64)>,
    pub(crate) added: Vec<TableRecord>,
    /// The number of a new blob file, and the count and bytes of its records.
    pub(crate) blob_files: Vec<[u64; 3]>,
    /// The same for records that are no longer needed.
    pub(crate) blob_garbage: Vec<[u64; 3]>,
    /// Whether it has a field that LevelDB does not know.
    pub(crate) is_of_rocksdb: bool,
    /// A field that this reader does not know, and may not skip.
    pub(crate) unknown: Option<u64>,
}

impl Edit {
    /// Decodes the record at offset `at`.
    pub(crate) fn decode(record: &[u8], at: u64) -> Result<Edit> {
        let (mut edit, mut rest) = (Edit::default(), Reader::new(record));
        while !rest.is_empty() {
            let decoded = rest.varint().and_then(|tag| edit.decode_field(tag, &mut rest));
            if let Some(tag) = edit.unknown {
                return Err(TableError::unsupported(format!(
                    "it has the field {tag}, of a newer RocksDB or of a fork"
                )));
            }
            decoded.ok_or_else(|| TableError::corruption(at, "a record is intact, but it is no edit"))?;
        }
        Ok(edit)
    }

    fn decode_field(&mut self, tag: u64, rest: &mut Reader<'_>) -> Option<()> {
        self.is_of_rocksdb |= tag > PREVIOUS_LOG;
        match tag {
            COMPARATOR => self.comparator = Some(rest.bytes()?.to_vec()),
            LOG => self.log = Some(rest.varint()?),
            NEXT_FILE => self.next_file = Some(rest.varint()?),
            LAST_SEQNO => self.last_seqno = Some(rest.varint().filter(|&seqno| seqno < MAX_SEQNO)?),
            COMPACTION_POINTER => _ = (rest.varint()?, rest.bytes()?),
            REMOVED => self.removed.push((rest.varint()?, rest.varint()?)),
            ADDED | ADDED_WITH_SEQNOS | ADDED_WITH_PATH | ADDED_WITH_FIELDS => {
                self.decode_table(tag, rest)?
            }
            PREVIOUS_LOG => self.previous_log = Some(rest.varint()?),
            OLDEST_LOG => self.oldest_log = Some(rest.varint()?),
            FAMILY => self.family = rest.varint()?,
            CREATED => self.created = Some(rest.bytes()?.to_vec()),
            DROPPED => self.is_dropped = true,
            HIGHEST_FAMILY => self.highest_family = rest.varint()?,
            IN_GROUP => self.followers = rest.varint()?,
            BLOB_FILE | OLD_BLOB_FILE => {
                self.blob_files.push([rest.varint()?, rest.varint()?, rest.varint()?]);
                let _checksum = (rest.bytes()?, rest.bytes()?);
                self.decode_nested(rest, END_OF_BLOB, |_, _| Some(()))?;
            }
            BLOB_GARBAGE | OLD_BLOB_GARBAGE => {
                self.blob_garbage.push([rest.varint()?, rest.varint()?, rest.varint()?]);
                self.decode_nested(rest, END_OF_BLOB, |_, _| Some(()))?;
            }
            OLD_LOG_ADDED => self.decode_log(rest)?,
            LOG_ADDED => self.decode_log(&mut Reader::new(rest.bytes()?))?,
            OLD_LOG_REMOVED => self.first_tracked_log = rest.varint()?,
            LOG_REMOVED => self.first_tracked_log = Reader::new(rest.bytes()?).varint()?,
            _ if tag & OPTIONAL != 0 => _ = rest.bytes()?,
            _ => self.unknown = Some(tag),
        }
        Some(())
    }

    fn decode_log(&mut self, rest: &mut Reader<'_>) -> Option<()> {
        let number = rest.varint()?;
        loop {
            match rest.varint()? {
                END_OF_LOG => return Some(()),
                SYNCED_LEN => self.synced_logs.push((number, rest.varint()?)),
                tag => {
                    self.unknown = Some(tag);
                    return None;
                }
            }
        }
    }

    /// Passes tags with their bytes to `field`, up to the tag `end`.
    fn decode_nested(
        &mut self,
        rest: &mut Reader<'_>,
        end: u64,
        mut field: impl FnMut(u64, Reader<'_>) -> Option<()>,
    ) -> Option<()> {
        loop {
            match rest.varint()? {
                tag if tag == end => return Some(()),
                tag if tag & REQUIRED != 0 && (tag, end) != (TABLE_PATH, END_OF_TABLE) => {
                    self.unknown = Some(tag);
                    return None;
                }
                tag => field(tag, Reader::new(rest.bytes()?))?,
            }
        }
    }

    fn decode_table(&mut self, tag: u64, rest: &mut Reader<'_>) -> Option<()> {
        let mut table =
            TableRecord { level: rest.varint()?, number: rest.varint()?, ..TableRecord::default() };
        if tag == ADDED_WITH_PATH {
            rest.varint()?;
        }
        table.size = rest.varint()?;
        for bound in [&mut table.smallest, &mut table.largest] {
            let (user_key, trailer) = rest.bytes()?.split_last_chunk()?;
            *bound = (user_key.to_vec(), Trailer(u64::from_le_bytes(*trailer)));
        }
        if tag != ADDED {
            table.seqnos = Some((rest.varint()?, rest.varint()?));
        }
        let mut oldest_log = self.oldest_log;
        if tag == ADDED_WITH_FIELDS {
            self.decode_nested(rest, END_OF_TABLE, |tag, mut bytes| {
                match tag {
                    TABLE_OLDEST_LOG => oldest_log = Some(bytes.u64()?),
                    TABLE_OLDEST_BLOB_FILE => {
                        table.oldest_blob_file = Some(bytes.varint()?).filter(|&number| number > 0)
                    }
                    TABLE_EPOCH => table.epoch = Some(bytes.varint()?),
                    _ => {}
                }
                Some(())
            })?;
        }
        self.oldest_log = oldest_log;
        self.added.push(table);
        Some(())
    }

    /// Encodes the fields that an export sets. LevelDB reads the result if it has no families and no sequence
    /// numbers of tables.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let positive = |number| Some(number).filter(|&number| number > 0);
        let numbers = [
            (LOG, self.log),
            (NEXT_FILE, self.next_file),
            (LAST_SEQNO, self.last_seqno),
            (FAMILY, positive(self.family)),
            (HIGHEST_FAMILY, positive(self.highest_family)),
        ];
        numbers
            .into_iter()
            .filter_map(|(tag, number)| Some([tag, number?]))
            .flatten()
            .for_each(|number| varint::put(&mut out, number));
        for (tag, text) in [(COMPARATOR, &self.comparator), (CREATED, &self.created)] {
            if let Some(text) = text {
                varint::put(&mut out, tag);
                varint::put_bytes(&mut out, text);
            }
        }
        for TableRecord { level, number, size, smallest, largest, seqnos, .. } in &self.added {
            [seqnos.map_or(ADDED, |_| ADDED_WITH_SEQNOS), *level, *number, *size]
                .into_iter()
                .for_each(|number| varint::put(&mut out, number));
            for (user_key, trailer) in [smallest, largest] {
                varint::put_bytes(&mut out, &[&user_key[..], &trailer.0.to_le_bytes()].concat());
            }
            seqnos
                .iter()
                .flat_map(|&(lowest, highest)| [lowest, highest])
                .for_each(|seqno| varint::put(&mut out, seqno));
        }
        out
    }
}
