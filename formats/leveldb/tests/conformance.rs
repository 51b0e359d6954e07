//! Runs the conformance suite on the format `leveldb`, and reads the blocks of LevelDB's forks.

#![allow(clippy::unwrap_used, reason = "what cannot go on has failed")]

use esker_format_leveldb::LevelDbFormat;
use esker_format_leveldb::block_based::{Builder, Packing};
use esker_table::codec::Compression;
use esker_table::{BlockSource, Kind, LookupKey, ReadOptions, TableFormat, Trailer, WriteOptions};
use esker_table_conformance::{Subject, conformance};
use flate2::write::{DeflateEncoder, ZlibEncoder};
use std::io::Write;

conformance!(
    tiny_snappy,
    LevelDbFormat::new(),
    WriteOptions::default().with_block_size(128).with_compression(Compression::Lz4)
);

/// These options change only how a block is stored, so a part of the suite is enough.
#[test]
fn other_codecs_and_no_filter() {
    let zstd = WriteOptions::default().with_compression(Compression::Zstd(1));
    for options in [WriteOptions::default().with_filter_bits(0), zstd] {
        let subject = Subject { format: &LevelDbFormat::new(), options: &options };
        esker_table_conformance::round_trip(&subject);
        esker_table_conformance::cursors_follow_the_model(&subject);
    }
}

fn table(compress: fn(Compression, &[u8], &mut Vec<u8>) -> Option<u8>) -> BlockSource {
    let mut file = Vec::new();
    let mut builder =
        Builder::new(Box::new(&mut file), &WriteOptions::default(), Packing { compress, seqno_shift: 0 });
    builder.add(b"chunk", Trailer::new(7, Kind::Put), &[b'x'; 20_000]).unwrap();
    let (_, index) = builder.end_data(&[], Vec::new()).unwrap();
    let footer = |mut handles: Vec<u8>| {
        handles.resize(40, 0);
        [handles, esker_format_leveldb::MAGIC.to_le_bytes().to_vec()].concat()
    };
    builder.finish(index, footer).unwrap();
    BlockSource::from_memory(file)
}

#[test]
fn both_kinds_of_zlib_are_read() {
    let with_header = table(|_, plain, out| {
        out.clear();
        ZlibEncoder::new(out, flate2::Compression::fast()).write_all(plain).ok().map(|()| 2)
    });
    let bare = table(|_, plain, out| {
        out.clear();
        DeflateEncoder::new(out, flate2::Compression::fast()).write_all(plain).ok().map(|()| 4)
    });
    for source in [with_header, bare] {
        assert!(source.len() < 1000);
        let found = LevelDbFormat::new()
            .open(source)
            .unwrap()
            .get(&LookupKey::new(b"chunk", 7), &ReadOptions::default());
        assert_eq!(found.unwrap().unwrap().value, [b'x'; 20_000]);
    }
}

#[test]
fn a_length_that_the_block_cannot_fill_is_damage() {
    let lying = table(|_, _, out| {
        *out = vec![0xff, 0xff, 0xff, 0xff, 0x03, 0, b'x'];
        Some(1)
    });
    let said = LevelDbFormat::new().open(lying).err().unwrap().to_string();
    assert!(said.contains("its 7 bytes claim to hold 1073741823"), "{said}");
}
