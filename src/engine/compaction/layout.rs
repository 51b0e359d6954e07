//! The *layout* of a table: the options that it was written with. A manual compaction need not rewrite a
//! table that has today's.

use crate::manifest::MAX_LEVELS;
use crate::options::KeyspaceOptions;
use crate::tables::Table;
use crate::value_tables::value_compression;

/// The name of the collected property. A table with operands has none, because a compaction may still apply
/// them.
const LAYOUT: &str = "esker.layout";

/// The property for a table of this level. Its text is only ever compared. The version makes a manual
/// compaction rewrite the tables of earlier releases, which in any format lack a checksum.
pub(super) fn of_table(options: &KeyspaceOptions, level: usize) -> (String, Vec<u8>) {
    let (format, compression, filter_bits) =
        (options.format.at(level), options.compression.at(level), options.filter_bits.at(level));
    let text = format!(
        "{format} {compression:?} {filter_bits} {} {} {}",
        options.block_bytes,
        options.keeps_values_apart(),
        esker_format_block::VERSION
    );
    (LAYOUT.to_owned(), text.into_bytes())
}

/// The property for a value table.
pub(super) fn of_values(options: &KeyspaceOptions) -> (String, Vec<u8>) {
    (LAYOUT.to_owned(), format!("{:?}", value_compression(options)).into_bytes())
}

/// Whether a compaction into the last level would write a table, or a value table, with the layout that it
/// has.
pub(crate) fn has_last_layout(table: &Table, options: &KeyspaceOptions) -> bool {
    let (_, layout) =
        if table.meta().is_value_table() { of_values(options) } else { of_table(options, MAX_LEVELS - 1) };
    table.collected(LAYOUT) == Some(&layout)
}

/// Whether a table can change its level without being rewritten, because both levels use the same format and
/// compression.
pub(super) fn same_layout(options: &KeyspaceOptions, from: usize, to: usize) -> bool {
    options.format.at(from) == options.format.at(to)
        && options.compression.at(from) == options.compression.at(to)
}

/// Whether a table is known to have the blocks that `level` would get. A copied block keeps its size and its
/// compression.
pub(super) fn has_blocks_of(table: &Table, options: &KeyspaceOptions, level: usize) -> bool {
    let mut alike = (0..MAX_LEVELS).filter(|&other| same_layout(options, other, level));
    alike.any(|other| table.collected(LAYOUT) == Some(&of_table(options, other).1))
}
