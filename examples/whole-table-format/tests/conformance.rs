//! Runs the conformance tests for table formats, with the options that affect `chunked`.

use esker_table::WriteOptions;
use esker_table::codec::Compression;
use esker_table_conformance::conformance;
use whole_table_format::Chunked;

conformance!(plain, Chunked, WriteOptions::default());
conformance!(lz4, Chunked, WriteOptions::default().with_compression(Compression::Lz4));
conformance!(small_chunks, Chunked, WriteOptions::default().with_block_size(100));
