/* conda-forge builds RocksDB without the processor's CRC instruction. Preloaded, this gives it that of libcrc32c. */
unsigned crc32c_extend(unsigned, const char *, unsigned long);

/* Replaces rocksdb::crc32c::Extend. */
unsigned _ZN7rocksdb6crc32c6ExtendEjPKcm(unsigned crc, const char *data, unsigned long len) {
    return crc32c_extend(crc, data, len);
}
