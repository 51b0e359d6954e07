//! The pages of an encrypted table. [`PageWriter`] encrypts the bytes that a format writes, and [`Pages`]
//! shows them to it again.

use super::cipher::{Cipher, Nonce, TAG_LEN};
use crate::fs::{WritableFile, again_if_interrupted};
use esker_table::{Advice, ByteSource, Slice, TableError};
use std::io;
use std::sync::Arc;

/// The plain bytes of each page but the last.
const PAGE: usize = 4096;
const STORED_PAGE: usize = PAGE + TAG_LEN;

/// The most pages that are written or read by one call.
const PAGES_AT_ONCE: usize = 64;

/// Most data blocks are no longer than this.
const USUAL_BLOCK: usize = 4 * PAGE;

/// Encrypts the pages of a new file.
pub(super) struct PageWriter {
    cipher: Cipher,
    /// Encrypted pages that are not written yet, and then the plain bytes of the next one.
    pending: Vec<u8>,
    /// The length of those encrypted pages.
    encrypted: usize,
    /// The number of the next page.
    page: u64,
}

impl PageWriter {
    pub(super) fn new(cipher: Cipher) -> PageWriter {
        PageWriter { cipher, pending: Vec::new(), encrypted: 0, page: 0 }
    }

    pub(super) fn append(&mut self, file: &dyn WritableFile, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            // Only further bytes show that a full page is not the last.
            if self.pending.len() - self.encrypted == PAGE {
                self.encrypt_page(false);
            }
            if self.encrypted == PAGES_AT_ONCE * STORED_PAGE {
                self.write(file)?;
            }
            let room = PAGE - (self.pending.len() - self.encrypted);
            let (now, later) = bytes.split_at(room.min(bytes.len()));
            self.pending.extend_from_slice(now);
            bytes = later;
        }
        Ok(())
    }

    /// Writes the last page, and then `footer` as it is. Returns how many bytes the tags take.
    pub(super) fn finish(mut self, file: &dyn WritableFile, footer: &[u8]) -> io::Result<u64> {
        self.encrypt_page(true);
        self.pending.extend_from_slice(footer);
        self.write(file).map(|()| self.page * TAG_LEN as u64)
    }

    fn encrypt_page(&mut self, is_last_page: bool) {
        self.pending.extend_from_slice(&[0; TAG_LEN]);
        self.cipher.encrypt(
            Nonce { position: self.page, is_last_page },
            &[],
            &mut self.pending[self.encrypted..],
        );
        (self.encrypted, self.page) = (self.pending.len(), self.page + 1);
    }

    fn write(&mut self, file: &dyn WritableFile) -> io::Result<()> {
        again_if_interrupted(|| file.append(&self.pending))?;
        self.pending.clear();
        self.encrypted = 0;
        Ok(())
    }
}

/// The plain bytes of a file. Each read authenticates the pages that it needs.
pub(super) struct Pages {
    file: Arc<dyn ByteSource>,
    cipher: Cipher,
    /// The length of all pages with their tags.
    stored_len: u64,
    count: u64,
    /// Whether a page that is not authentic reads as zeros, so that a format can salvage the others.
    pub(super) skips_damage: bool,
}

impl Pages {
    /// `stored_len` may exceed the file, if that was cut.
    pub(super) fn new(file: Arc<dyn ByteSource>, cipher: Cipher, stored_len: u64) -> Pages {
        let count = stored_len.div_ceil(STORED_PAGE as u64);
        Pages { file, cipher, stored_len, count, skips_damage: false }
    }

    /// Reads all pages.
    pub(super) fn verify(&self) -> io::Result<()> {
        let step = (PAGES_AT_ONCE * PAGE) as u64;
        (0..self.len())
            .step_by(step as usize)
            .try_for_each(|at| self.read(at, step.min(self.len() - at) as usize).map(drop))
    }

    /// As much of these pages as the file has.
    fn stored(&self, first: u64, count: u64) -> io::Result<Slice> {
        let end = ((first + count) * STORED_PAGE as u64).min(self.stored_len).min(self.file.len());
        let start = (first * STORED_PAGE as u64).min(end);
        let len = (end - start) as usize;
        if let Some(file) = self.file.by_position() {
            return file.read(start, len);
        }
        if self.file.is_mapped() {
            self.file.populate(start, len)?;
        }
        self.file.read(start, len)
    }

    /// Decrypts a page in `buffer`. The copy also keeps it from changing between its check and its use.
    fn decrypt<'b>(
        &self,
        page: u64,
        stored: &[u8],
        buffer: &'b mut [u8; STORED_PAGE],
    ) -> io::Result<&'b [u8]> {
        let buffer = &mut buffer[..stored.len()];
        buffer.copy_from_slice(stored);
        let len = (self.len() - page * PAGE as u64).min(PAGE as u64) as usize;
        let nonce = Nonce { position: page, is_last_page: page + 1 == self.count };
        match self.cipher.decrypt(nonce, &[], buffer).filter(|text| text.len() == len) {
            Some(text) => Ok(text),
            None if self.skips_damage => Ok(&[0; PAGE][..len]),
            None => {
                let damage = TableError::corruption(
                    page * STORED_PAGE as u64,
                    "this page is not what the store has written",
                );
                Err(io::Error::new(io::ErrorKind::InvalidData, damage))
            }
        }
    }
}

impl ByteSource for Pages {
    fn len(&self) -> u64 {
        self.stored_len.saturating_sub(self.count * TAG_LEN as u64)
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        let end = offset
            .checked_add(len as u64)
            .filter(|&end| end <= self.len())
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        // The block cache counts only `len`, so the result must not keep whole pages.
        let (mut bytes, mut buffer) = (Vec::new(), [0; STORED_PAGE]);
        bytes.try_reserve_exact(len)?;
        while bytes.len() < len {
            let first = (offset + bytes.len() as u64) / PAGE as u64;
            let count = (end.div_ceil(PAGE as u64) - first).min(PAGES_AT_ONCE as u64);
            let stored = self.stored(first, count)?;
            let mut stored_pages = stored.chunks(STORED_PAGE);
            for page in first..first + count {
                let text = self.decrypt(page, stored_pages.next().unwrap_or_default(), &mut buffer)?;
                let wanted = &text[(offset + bytes.len() as u64 - page * PAGE as u64) as usize..];
                bytes.extend_from_slice(&wanted[..wanted.len().min(len - bytes.len())]);
            }
        }
        // A copy lies next to its reference count, which saves each hit of the cache a wait for memory.
        Ok(if len <= USUAL_BLOCK { Slice::copy_from(&bytes) } else { bytes.into() })
    }

    fn is_mapped(&self) -> bool {
        false
    }

    fn advise(&self, advice: Advice, offset: u64, len: u64) {
        let stored = |page: u64| page.saturating_mul(STORED_PAGE as u64).min(self.file.len());
        let (start, end) =
            (stored(offset / PAGE as u64), stored(offset.saturating_add(len).div_ceil(PAGE as u64)));
        self.file.by_position().unwrap_or(&*self.file).advise(advice, start, end - start);
    }
}
