//! Runs the conformance suite on the format `block`, with all options that change the layout.

use esker_format_block::{BlockFormat, DictFormat};
use esker_table::WriteOptions;
use esker_table::codec::Compression;
use esker_table_conformance::{Subject, conformance};

fn tiny_blocks() -> WriteOptions {
    WriteOptions::default().with_block_size(128).with_index_block_size(128)
}

conformance!(default, BlockFormat::new(), WriteOptions::default());
conformance!(lz4, BlockFormat::new(), WriteOptions::default().with_compression(Compression::Lz4));
#[cfg(feature = "zstd")]
conformance!(zstd, BlockFormat::new(), WriteOptions::default().with_compression(Compression::Zstd(1)));
conformance!(tiny, BlockFormat::new(), tiny_blocks());
conformance!(tiny_lz4, BlockFormat::new(), tiny_blocks().with_compression(Compression::Lz4));
conformance!(unfiltered, BlockFormat::new(), WriteOptions::default().with_filter_bits(0));

conformance!(
    pages,
    BlockFormat::new(),
    WriteOptions::default().with_fit_pages(true).with_compression(Compression::Lz4)
);

conformance!(dict, DictFormat::new(), WriteOptions::default().with_compression(Compression::Lz4));
conformance!(tiny_dict, DictFormat::new(), tiny_blocks());

/// With the smallest block size, nearly every entry gets its own block. With a large block size, the table
/// may be a single block, which cannot be split evenly. So this test runs only part of the suite.
#[test]
fn the_smallest_and_large_blocks() {
    for (block_size, fit_pages) in [(64, false), (64, true), (1 << 20, false), (1 << 20, true)] {
        let options = WriteOptions::default().with_block_size(block_size).with_fit_pages(fit_pages);
        let subject = Subject { format: &BlockFormat::new(), options: &options };
        esker_table_conformance::round_trip(&subject);
        esker_table_conformance::order_is_enforced(&subject);
        esker_table_conformance::properties_tell_the_truth(&subject);
        esker_table_conformance::blocks_are_copied(&subject);
    }
}
