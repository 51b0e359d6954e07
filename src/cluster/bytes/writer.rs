//! [`Writer`]: appends the parts that [`Reader`](super::Reader) decodes.

use crate::id::NodeId;
use esker::layers::varint;

/// Appends the checksum of everything from `start` on.
pub(crate) fn append_checksum(out: &mut Vec<u8>, start: usize) {
    let crc = crc32c::crc32c(&out[start..]);
    out.extend_from_slice(&crc.to_le_bytes());
}

/// Appends parts to a vector.
pub(crate) struct Writer<'a> {
    out: &'a mut Vec<u8>,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(out: &'a mut Vec<u8>) -> Writer<'a> {
        Writer { out }
    }

    pub(crate) fn raw(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    pub(crate) fn u8(&mut self, byte: u8) {
        self.out.push(byte);
    }

    pub(crate) fn u64(&mut self, number: u64) {
        self.raw(&number.to_le_bytes());
    }

    pub(crate) fn u128(&mut self, number: u128) {
        self.raw(&number.to_le_bytes());
    }

    pub(crate) fn flag(&mut self, set: bool) {
        self.u8(u8::from(set));
    }

    pub(crate) fn varint(&mut self, number: impl Into<u64>) {
        varint::put(self.out, number.into());
    }

    pub(crate) fn len(&mut self, len: usize) {
        self.varint(len as u64);
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.len(bytes.len());
        self.raw(bytes);
    }

    pub(crate) fn text(&mut self, text: &str) {
        self.bytes(text.as_bytes());
    }

    /// Appends the bytes that `write` produces, prefixed with their length.
    pub(crate) fn blob(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let mut piece = Vec::new();
        write(&mut piece);
        self.bytes(&piece);
    }

    /// Appends the number of items, and then the items.
    pub(crate) fn list<T>(&mut self, items: &[T], mut write: impl FnMut(&mut Self, &T)) {
        self.len(items.len());
        for item in items {
            write(self, item);
        }
    }

    pub(crate) fn node(&mut self, id: NodeId) {
        self.u64(id.0);
    }
}
