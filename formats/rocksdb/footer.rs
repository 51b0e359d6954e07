//! [`Footer`]: the end of a table.
//!
//! ```text
//!   version 0        LevelDB's footer
//!   versions 1 to 5  u8 kind of checksum │ handles of metaindex and index, padded to 40 bytes │ u32 version │ u64 magic
//!   versions 6, 7    the same, but the 40 bytes are:  3e 00 7a 00 │ u32 checksum │ u32 salt │ u32 length of the metaindex │ zeros
//! ```
//!
//! From version 6 on, the metaindex lies directly before the footer and names the index. Each checksum also
//! depends on the salt and on its block's offset.

use esker_format_leveldb::block_based::{self, Handle, masked_crc};
use esker_format_leveldb::{FOOTER_LEN as OLD_LEN, MAGIC as OLD_MAGIC};
use esker_table::codec::varint::Reader;
use esker_table::layout::stored::FRAME;
use esker_table::{BlockSource, Result, TableError};
use xxhash_rust::{xxh3::xxh3_64, xxh32::xxh32, xxh64::xxh64};

const MAGIC: u64 = 0x88e2_41b7_85f4_cff7;
const PEBBLE_MAGIC: u64 = 0xb3aa_9ff0_b3aa_9ff0;
const LEN: usize = 53;
const VERSION_AT: usize = 41;
const NEWEST: u32 = 7;

/// The version that the writer uses: the oldest that RocksDB 11 still reads. The writer needs nothing of the
/// later ones.
pub(crate) const WRITTEN: u32 = 2;

const CRC32C: u8 = 1;
const XXH3: u8 = 4;

/// RocksDB's other kinds of table.
const OTHERS: [(u64, &str); 3] =
    [(0x8242_2296_63bf_9564, "plain"), (0x4f34_18eb_7a8f_13b8, "plain"), (0x9267_89d0_c5f1_7873, "cuckoo")];

#[derive(Clone, Copy, Debug)]
pub(crate) struct Footer {
    pub(crate) version: u32,
    pub(crate) metaindex: Handle,
    pub(crate) index: Option<Handle>,
    checksum_kind: u8,
    salt: u32,
}

/// Whether a file with this end is a table of RocksDB, of any kind.
pub(crate) fn is_known(tail: &[u8]) -> bool {
    [MAGIC, OLD_MAGIC]
        .into_iter()
        .chain(OTHERS.map(|(magic, _)| magic))
        .any(|magic| tail.ends_with(&magic.to_le_bytes()))
}

/// The footer of the version that is written.
pub(crate) fn encode(handles: Vec<u8>) -> Vec<u8> {
    let mut footer = [vec![CRC32C], handles].concat();
    footer.resize(VERSION_AT, 0);
    [&footer[..], &WRITTEN.to_le_bytes(), &MAGIC.to_le_bytes()].concat()
}

impl Footer {
    pub(crate) fn read(source: &BlockSource) -> Result<Footer> {
        let (bytes, at) = block_based::footer(source, LEN)?;
        let ends_with = |magic: u64| bytes.ends_with(&magic.to_le_bytes());
        let damaged = |what: &str| TableError::corruption(at, what);
        if let Some((_, name)) = OTHERS.iter().find(|(magic, _)| ends_with(*magic)) {
            return Err(TableError::unsupported(format!(
                "this is a {name} table of RocksDB; compact the store into block-based tables"
            )));
        }
        if ends_with(PEBBLE_MAGIC) {
            return Err(TableError::unsupported("this is a table of Pebble, which Esker does not read"));
        }
        let (checksum_kind, version, body) = match Reader::new(&bytes[VERSION_AT..]).u32() {
            _ if ends_with(OLD_MAGIC) => (CRC32C, 0, &bytes[LEN - OLD_LEN..]),
            Some(version) if ends_with(MAGIC) => (bytes[0], version, &bytes[1..]),
            _ => return Err(damaged("the file does not end like a table of RocksDB")),
        };
        if version > NEWEST || checksum_kind > XXH3 {
            return Err(TableError::unsupported(format!(
                "it has format_version {version} and checksum type {checksum_kind}, and Esker knows them up to {NEWEST} and {XXH3}; it is from a newer RocksDB, or its footer is damaged"
            )));
        }
        let (mut footer, mut fields) = (
            Footer { version, metaindex: Handle::default(), index: None, checksum_kind, salt: 0 },
            Reader::new(body),
        );
        if version < 6 {
            let handles = Handle::decode(&mut fields).zip(Handle::decode(&mut fields));
            let (metaindex, index) = handles.ok_or_else(|| damaged("the footer is malformed"))?;
            return Ok(Footer { metaindex, index: Some(index), ..footer });
        }
        let [_, checksum, salt, len] = [(); 4].map(|()| fields.u32().unwrap_or_default());
        let mut without_checksum = bytes.to_vec();
        without_checksum[5..9].fill(0);
        footer.salt = salt;
        let offset = at.checked_sub(u64::from(len) + FRAME as u64);
        let is_intact = footer.checksum(&without_checksum, at) == checksum;
        let metaindex = offset.filter(|_| is_intact).and_then(|offset| Handle::new(offset, len.into()));
        footer.metaindex = metaindex.ok_or_else(|| damaged("the footer's checksum is wrong"))?;
        if bytes[VERSION_AT - 8..VERSION_AT] != [0; 8] {
            return Err(TableError::unsupported("it uses a feature of a newer RocksDB"));
        }
        Ok(footer)
    }

    /// The checksum of the bytes at `offset`.
    pub(crate) fn checksum(&self, bytes: &[u8], offset: u64) -> u32 {
        let plain = match self.checksum_kind {
            CRC32C => masked_crc(bytes),
            2 => xxh32(bytes, 0),
            3 => xxh64(bytes, 0) as u32,
            XXH3 => bytes.split_last().map_or(0, |(&last, front)| {
                xxh3_64(front) as u32 ^ u32::from(last).wrapping_mul(0x6b90_83d9)
            }),
            // A table without checksums stores this in their place. It is compared too, or one flipped bit
            // of the footer would turn off all checks.
            _ => 0,
        };
        let place = (offset as u32).wrapping_add((offset >> 32) as u32);
        plain.wrapping_add(if self.salt == 0 { 0 } else { self.salt ^ place })
    }
}
