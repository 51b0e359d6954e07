//! [`Codecs`]: how RocksDB compresses blocks and blobs.
//!
//! A payload begins with its plain length as a varint. Snappy has such a length anyway. Before version 2 of
//! the format, zlib and bzip2 had none, and LZ4 had eight bytes.

use esker_format_leveldb::block_based::codecs::{self, damaged, plausible};
use esker_table::Slice;
use esker_table::codec::Compression;
use esker_table::codec::compression::{DecompressError, TAG_LZ4};
use esker_table::codec::varint::{self, Reader};

const SNAPPY: u8 = 1;
const ZLIB: u8 = 2;
const BZIP2: u8 = 3;
const LZ4: u8 = 4;
const LZ4_HC: u8 = 5;
const XPRESS: u8 = 6;
const ZSTD: u8 = 7;
/// The number of Zstandard before its format was final.
const EARLY_ZSTD: u8 = 0x40;

/// The codecs for one kind of payload.
#[derive(Default)]
pub(crate) struct Codecs {
    /// Whether the table's version is below 2.
    is_old: bool,
    dictionary: Slice,
    #[cfg(feature = "zstd")]
    prepared: std::sync::OnceLock<Option<zstd::zstd_safe::DDict<'static>>>,
}

impl Codecs {
    pub(crate) fn new(version: u32, dictionary: &[u8]) -> Codecs {
        #[allow(clippy::needless_update, reason = "not with zstd")]
        Codecs { is_old: version < 2, dictionary: Slice::copy_from(dictionary), ..Codecs::default() }
    }

    pub(crate) fn decompress(&self, codec: u8, payload: &[u8]) -> Result<Slice, DecompressError> {
        let mut rest = Reader::new(payload);
        let claimed = match codec {
            SNAPPY => return codecs::snappy(payload),
            ZLIB | BZIP2 if self.is_old => None,
            LZ4 | LZ4_HC if self.is_old => rest.u64().map(|len| len & 0xffff_ffff),
            _ => rest.varint(),
        };
        let (body, len) = (rest.rest(), claimed.unwrap_or(u64::MAX));
        match codec {
            ZLIB => codecs::deflate(body, &self.dictionary, claimed),
            BZIP2 => codecs::stream("bzip2", bzip2::bufread::BzDecoder::new(body), claimed),
            LZ4 | LZ4_HC => self.lz4(body, plausible("LZ4", body, len)?),
            #[cfg(feature = "zstd")]
            ZSTD | EARLY_ZSTD if !self.dictionary.is_empty() => self.zstd(body, len),
            ZSTD | EARLY_ZSTD => codecs::zstd(body),
            _ => {
                let name =
                    if codec == XPRESS { "XPRESS".to_owned() } else { format!("the custom codec {codec}") };
                Err(DecompressError::Unavailable(format!(
                    "it is compressed by {name}; compact the store with LZ4, Snappy or zstd"
                )))
            }
        }
    }

    fn lz4(&self, body: &[u8], len: usize) -> Result<Slice, DecompressError> {
        if self.dictionary.is_empty() {
            return codecs::own(TAG_LZ4, body, len);
        }
        let fill = |out: &mut [u8]| {
            (lz4_flex::block::decompress_into_with_dict(body, out, &self.dictionary).ok()? == len)
                .then_some(())
        };
        Slice::filled(len, fill).ok_or_else(|| damaged("LZ4", "it is malformed"))
    }

    #[cfg(feature = "zstd")]
    fn zstd(&self, frame: &[u8], claimed: u64) -> Result<Slice, DecompressError> {
        use zstd::zstd_safe::{DCtx, DDict};
        thread_local! {
            /// Creating a context takes as long as decompressing a block.
            static CONTEXT: std::cell::RefCell<DCtx<'static>> = DCtx::create().into();
        }
        let Ok(len) = plausible("zstd", frame, claimed) else {
            let decoder = zstd::Decoder::with_dictionary(frame, &self.dictionary)
                .map_err(|error| damaged("zstd", error))?;
            return codecs::stream("zstd", decoder, Some(claimed));
        };
        let fill = |out: &mut [u8]| {
            let prepared = self.prepared.get_or_init(|| DDict::try_create(&self.dictionary)).as_ref()?;
            (CONTEXT.with_borrow_mut(|context| context.decompress_using_ddict(out, frame, prepared)).ok()?
                == len)
                .then_some(())
        };
        Slice::filled(len, fill).ok_or_else(|| damaged("zstd", "it or its dictionary is malformed"))
    }
}

/// See [`Packing::compress`](esker_format_leveldb::block_based::Packing::compress).
pub(crate) fn compress(compression: Compression, plain: &[u8], out: &mut Vec<u8>) -> Option<u8> {
    codecs::pack(compression, plain, out).then(|| {
        let packed = out.len();
        varint::put(out, plain.len() as u64);
        out.rotate_left(packed);
        if compression == Compression::Lz4 { LZ4 } else { ZSTD }
    })
}
