//! [`Writer`]: appends the parts of a message to a vector. The counterpart of [`super::reader`].

use super::limits::TEXT_MAX;
use crate::causality::Dot;
use crate::id::NodeId;

/// Appends the parts of a message. The caller must respect [`super::limits`]: larger values are written, but decoders reject
/// them.
pub(super) struct Writer<'a> {
    out: &'a mut Vec<u8>,
}

impl<'a> Writer<'a> {
    pub(super) fn new(out: &'a mut Vec<u8>) -> Writer<'a> {
        Writer { out }
    }

    pub(super) fn raw(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    pub(super) fn u8(&mut self, byte: u8) {
        self.out.push(byte);
    }

    pub(super) fn u64(&mut self, number: u64) {
        self.raw(&number.to_le_bytes());
    }

    pub(super) fn u128(&mut self, number: u128) {
        self.raw(&number.to_le_bytes());
    }

    pub(super) fn flag(&mut self, set: bool) {
        self.u8(u8::from(set));
    }

    /// Appends a LEB128 number: seven bits in each byte, low bits first. The high bit says that another byte follows.
    pub(super) fn varint(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.out.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.out.push(number as u8);
    }

    pub(super) fn len(&mut self, len: usize) {
        self.varint(len as u64);
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.len(bytes.len());
        self.raw(bytes);
    }

    pub(super) fn text(&mut self, text: &str) {
        self.bytes(text.as_bytes());
    }

    /// Appends a sentence for a human reader. A sentence that is too long is cut.
    pub(super) fn sentence(&mut self, text: &str) {
        let mut end = text.len().min(TEXT_MAX);
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        self.text(&text[..end]);
    }

    /// Appends the bytes that `write` produces, prefixed with their length.
    pub(super) fn blob(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let mut piece = Vec::new();
        write(&mut piece);
        self.bytes(&piece);
    }

    /// Appends a flag that says whether there is a value, and then the value.
    pub(super) fn option<T>(&mut self, option: Option<T>, write: impl FnOnce(&mut Self, T)) {
        self.flag(option.is_some());
        if let Some(inner) = option {
            write(self, inner);
        }
    }

    /// Appends the number of items, and then the items.
    pub(super) fn list<T>(&mut self, items: &[T], mut write: impl FnMut(&mut Self, &T)) {
        self.len(items.len());
        for item in items {
            write(self, item);
        }
    }

    pub(super) fn node(&mut self, id: NodeId) {
        self.u64(id.0);
    }

    pub(super) fn dot(&mut self, dot: Dot) {
        self.u64(dot.actor.0);
        self.u64(dot.counter);
    }
}
