//! CRC32C (Castagnoli), the checksum in Esker's tables, logs and MANIFEST. Uses the processor's instruction
//! if there is one.

/// The CRC32C of `bytes`.
#[inline]
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc32c::crc32c(bytes)
}

/// Continues a checksum. Given the CRC32C `crc` of some data, returns the CRC32C of that data followed by
/// `bytes`.
#[inline]
pub fn crc32c_append(crc: u32, bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc, bytes)
}

/// The checksum of a whole table, so far: its XXH3-64. A CRC would not do. That of bytes which end with their
/// own CRC is always the same, so it could not tell one intact block from another.
#[derive(Clone, Default)]
pub struct TableChecksum(xxhash_rust::xxh3::Xxh3Default);

impl TableChecksum {
    /// Adds the next bytes of the table.
    pub fn add(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The checksum of all bytes that were added.
    pub fn value(&self) -> u64 {
        self.0.digest()
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn agrees_with_rfc_3720() {
        assert_eq!(super::crc32c(&[0u8; 32]), 0x8a91_36aa);
        assert_eq!(super::crc32c(b"123456789"), 0xe306_9283);
        assert_eq!(super::crc32c_append(super::crc32c(b"1234"), b"56789"), 0xe306_9283);
    }
}
