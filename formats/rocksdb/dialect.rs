//! [`RocksDb`]: how a table of RocksDB stores its blocks, and what its kinds of entry mean.

use crate::blob::{self, BlobFiles};
use crate::codecs::Codecs;
use crate::footer::Footer;
use esker_format_leveldb::block_based::Dialect;
use esker_table::codec::compression::DecompressError;
use esker_table::{Kind, Result, SeqNo, Slice, TableError};

const MERGE: u8 = 2;
/// A delete that goes together with the one put below it.
const SINGLE_DELETE: u8 = 7;
const BLOB: u8 = 0x11;
const DELETE_WITH_TIMESTAMP: u8 = 0x14;
const WIDE_COLUMNS: u8 = 0x16;
/// A value, followed by eight bytes that tell compactions its age.
const TIMED_PUT: u8 = 0x18;

pub(crate) struct RocksDb {
    footer: Footer,
    /// Only data blocks use the dictionary.
    data: Codecs,
    others: Codecs,
    blobs: Option<BlobFiles>,
}

impl RocksDb {
    pub(crate) fn new(footer: Footer, dictionary: &[u8], blobs: Option<BlobFiles>) -> RocksDb {
        RocksDb {
            footer,
            data: Codecs::new(footer.version, dictionary),
            others: Codecs::new(footer.version, &[]),
            blobs,
        }
    }
}

impl Dialect for RocksDb {
    fn checksum(&self, framed: &[u8], offset: u64) -> u32 {
        self.footer.checksum(framed, offset)
    }

    fn decompress(&self, codec: u8, payload: &[u8], is_data: bool) -> Result<Slice, DecompressError> {
        if is_data { &self.data } else { &self.others }.decompress(codec, payload)
    }

    fn seqno_shift(&self) -> SeqNo {
        crate::SEQNO_SHIFT
    }

    fn kind(&self, stored: u8) -> Option<Kind> {
        match stored {
            MERGE => Some(Kind::Merge),
            SINGLE_DELETE => Some(Kind::Delete),
            _ => None,
        }
    }

    fn resolve(&self, stored: u8, user_key: &[u8], value: Slice, at: u64) -> Result<Slice> {
        let refused = |what: &str| {
            let key = user_key[..user_key.len().min(100)].escape_ascii();
            Err(TableError::unsupported(format!("the key `{key}` has {what}")))
        };
        match (stored, &self.blobs) {
            (BLOB, Some(files)) => blob::read(files, user_key, &value, at),
            (BLOB, None) => refused("its value in a blob file; give the directory of the whole store"),
            (WIDE_COLUMNS, _) => {
                refused("wide columns, which Esker does not have; store them as plain values first")
            }
            (DELETE_WITH_TIMESTAMP, _) => refused("a user timestamp, which Esker does not have"),
            (TIMED_PUT, _) if value.len() >= 8 => Ok(value.slice(..value.len() - 8)),
            _ => refused(&format!("an entry of kind {stored}, which Esker does not know")),
        }
    }
}
