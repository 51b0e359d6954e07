//! Runs the conformance suite on the format `columnar`.

use esker_table::WriteOptions;
use esker_table::codec::Compression;
use esker_table_conformance::conformance;
use third_party_format::COLUMNAR;

conformance!(lz4, COLUMNAR, WriteOptions::default().with_compression(Compression::Lz4));
