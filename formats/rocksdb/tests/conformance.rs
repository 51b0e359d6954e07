//! Runs the conformance suite on the format `rocksdb`. Tables that RocksDB itself has written are tested with
//! their stores.

use esker_format_rocksdb::RocksDbFormat;
use esker_table::codec::Compression;
use esker_table::{BlockSource, Kind, TableFormat, Trailer, WriteOptions};
use esker_table_conformance::{Subject, conformance};

conformance!(lz4, RocksDbFormat::new(), WriteOptions::default().with_compression(Compression::Lz4));

/// These options change only how a block is stored, so a part of the suite is enough.
#[test]
fn other_codecs_and_no_filter() {
    let zstd = WriteOptions::default().with_compression(Compression::Zstd(1));
    for options in [WriteOptions::default().with_filter_bits(0), zstd] {
        esker_table_conformance::round_trip(&Subject { format: &RocksDbFormat::new(), options: &options });
    }
}

#[test]
fn a_flipped_bit_of_the_footer_does_not_turn_off_the_checksums() {
    const FOOTER_LEN: usize = 53;
    let (format, mut file) = (RocksDbFormat::new(), Vec::new());
    let mut writer = format.writer(Box::new(&mut file), &WriteOptions::default()).unwrap();
    writer.add(b"key", Trailer::new(1, Kind::Put), b"value").unwrap();
    writer.finish(Vec::new()).unwrap();
    let checksum_kind_at = file.len() - FOOTER_LEN;
    file[checksum_kind_at] ^= 1;
    assert_eq!(file[checksum_kind_at], 0);
    assert!(format.open(BlockSource::from_memory(file)).is_err_and(|error| error.is_corruption()));
}

#[test]
fn a_table_of_pebble_is_refused_by_name() {
    let bytes = [&[0; 200][..], b"\x01\0\0\0", "🪳🪳".as_bytes()].concat();
    let refused = RocksDbFormat::new().open(BlockSource::from_memory(bytes));
    assert!(refused.is_err_and(|error| error.to_string().contains("Pebble")));
}
