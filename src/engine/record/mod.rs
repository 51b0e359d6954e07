//! The format of logs: a header, then records with checksums. The write-ahead log and the MANIFEST share it.
//!
//! `FORMAT.md` in this directory is the specification. The format rests on two ideas:
//!
//! - A record's checksum covers the number of its log and its own offset. So bytes that were copied, moved or
//!   left over from another log are never mistaken for a record.
//! - A record states up to which offset its log was known to be synced when the record was written. After a
//!   power loss, unsynced sectors survive in any combination, so a bad record followed by good ones may be
//!   just a torn tail. But if a good record proves that the bad one was synced, the damage is corruption.

mod header;
mod packed;
mod reader;
mod salvage;
pub(crate) mod text;
mod writer;

#[cfg(any(test, feature = "testing"))]
pub(crate) use header::encode_header;
pub(crate) use header::{LogKey, begin_log, peek_header, peek_key};
pub(crate) use reader::{Expect, Link, LogEnd, LogReader, Record};
pub(crate) use salvage::{Damage, Salvage};
#[cfg(any(test, feature = "testing"))]
pub(crate) use writer::append_record;
pub(crate) use writer::{Framing, WholeSegment, append_encrypted};

use esker_table::codec::checksum::{crc32c, crc32c_append};
use esker_table::footer::Features;

/// The length of a log's header.
pub(crate) const HEADER_LEN: usize = 64;

/// The largest and smallest length of a record's header: checksum, tag and two varints.
pub(crate) const MAX_RECORD_HEADER_LEN: usize = 8 + 5 + 5;
const MIN_RECORD_HEADER_LEN: usize = 8 + 1 + 1;

/// The maximum length of a payload. The write path rejects longer payloads before they reach this module.
pub(crate) const MAX_PAYLOAD_LEN: usize = 1 << 31;

/// The first bytes of every log.
pub(crate) const MAGIC: [u8; 8] = *b"ESKERLOG";

/// A read-only-compatible feature of MANIFESTs: keyspaces may have recorded options. An Esker version that
/// does not know this feature may read the store but not write to it, because it would drop the options.
const RECORDED_OPTIONS: u32 = 1;

/// A read-only-compatible feature of the write-ahead log: the store keeps changes for a subscription. An
/// Esker version that does not know this feature may read the store but not write to it, because it would
/// remove the segments that hold those changes.
const KEPT_CHANGES: u32 = 2;

/// An incompatible feature of the write-ahead log: the store may hold merge operands or entries with an
/// expiry. An Esker version that does not know them would mistake their records for damage, and its repair
/// would drop them.
const OPERANDS_OR_EXPIRIES: u32 = 2;

/// An incompatible feature of the write-ahead log: commits may carry their time. An Esker version that does
/// not know this would mistake them for damage.
const COMMIT_TIMES: u32 = 4;

/// An incompatible feature of the write-ahead log: commits may be [`packed`], and the segment may also be a
/// table. Only earlier releases set it.
const PACKED_VALUES: u32 = 8;

/// The features of a new segment of the write-ahead log.
pub(crate) fn segment_features(keeps_changes: bool) -> Features {
    Features {
        incompatible: OPERANDS_OR_EXPIRIES | COMMIT_TIMES,
        read_only_compatible: if keeps_changes { KEPT_CHANGES } else { 0 },
        compatible: 0,
    }
}

/// The purpose of a log, with its code in the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogKind {
    /// A segment of the write-ahead log. Its payloads are write batches.
    Wal = 1,
    /// A MANIFEST. Its payloads are version edits.
    Manifest = 2,
}

impl LogKind {
    /// The feature bits that this version of Esker knows.
    pub(crate) fn features(self) -> Features {
        match self {
            LogKind::Wal => {
                let written = segment_features(true);
                Features { incompatible: written.incompatible | PACKED_VALUES, ..written }
            }
            LogKind::Manifest => Features { read_only_compatible: RECORDED_OPTIONS, ..Features::default() },
        }
    }

    fn from_code(code: u32) -> Option<LogKind> {
        [LogKind::Wal, LogKind::Manifest].into_iter().find(|&kind| kind as u32 == code)
    }
}

/// The header of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogHeader {
    pub(crate) kind: LogKind,
    /// The number in the file's name.
    pub(crate) number: u64,
    /// The number of the previous log. 0 if there is none.
    pub(crate) previous: u64,
    /// Where the records of the previous log end. 0 if that was unknown when this log was created.
    pub(crate) previous_end: u64,
}

/// Returns the tag that every record of log `number` carries. The reader searches for this tag to find
/// records among damaged bytes. The tag differs between logs and, unlike the log number, is not mostly zeros.
fn tag(number: u64) -> u32 {
    crc32c(&number.to_le_bytes())
}

/// Returns the checksum of a record's position: its log number and offset. This is the seed for the record's
/// checksum. The [`tag`] is the checksum of the number.
fn position_crc(tag: u32, offset: u64) -> u32 {
    crc32c_append(tag, &offset.to_le_bytes())
}
