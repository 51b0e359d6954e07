//! Building blocks shared by Esker's own formats: block frames, a section table, pages of cache lines, and
//! read-ahead.
//!
//! Other formats may use them too, but the contract does not require any of them. A table that uses them ends
//! like this:
//!
//! ```text
//!   ... │ range tombstones │ properties │ section table │ footer
//!         └────────── each in a frame with its checksum ─┘   64 bytes, see `footer`
//! ```
//!
//! | part | what it is |
//! |---|---|
//! | [`stored`] | the frame of a block: compression and checksum |
//! | [`pieces`] | blocks of which a lookup verifies only a part |
//! | [`sections`] | where each part of a table lies |
//! | [`lines`] | cache lines in pages that are verified one at a time |
//! | [`tombstones`] | the block with a table's range tombstones |
//! | [`entries`] | validates and counts the entries added to a writer |
//! | [`output`] | a table writer's output file |
//! | [`tail`] | the end of a file, which a reader reads first |
//! | [`readahead`] | reading ahead in scans |
//! | [`gap`] | zeros between blocks, so that blocks begin at page boundaries |
//! | [`position`] | where a cursor stands |
//! | [`cuts`] | keys that divide a table into parts of similar size |
//! | [`window`] | reading a damaged file in pieces |
//!
#![doc = include_str!("FORMAT.md")]

pub mod cuts;
pub mod entries;
pub mod gap;
pub mod lines;
pub mod output;
pub mod pieces;
pub mod position;
pub mod readahead;
pub mod sections;
pub mod stored;
pub mod tail;
pub mod tombstones;
pub mod window;
