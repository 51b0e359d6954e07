//! Encodings: varints, checksums, compression.

pub mod checksum;
pub mod compression;
mod error;
mod lz4;
pub mod short_checksums;
pub mod varint;
mod zstandard;

pub use compression::Compression;
