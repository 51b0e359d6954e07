//! The header of a log, in its two forms. That of an encrypted log has a higher version, so older versions of
//! Esker refuse it.

use super::{HEADER_LEN, LogHeader, LogKind, MAGIC};
use crate::encryption::{CHECK_LEN, Cipher, KeyId, KeyUse, Keys, PLAIN, SALT_LEN};
use crate::{Error, Result};
use esker_table::codec::checksum::crc32c;
use esker_table::footer::Features;
use std::io;
use std::ops::Range;
use std::path::Path;

const PLAIN_VERSION: u64 = 1;
const ENCRYPTED_VERSION: u64 = 2;

/// AES-256-GCM.
const CIPHER: u8 = 1;

const VERSION: Range<usize> = 8..12;
const CIPHER_AT: usize = 15;
const SALT: Range<usize> = 32..32 + SALT_LEN;
/// Covers all bytes before it.
const CHECK: Range<usize> = SALT.end..SALT.end + CHECK_LEN;
const CRC: Range<usize> = 60..HEADER_LEN;

/// Where the kind, the incompatible and the read-only-compatible features, the number, the previous log and
/// its end lie.
type Layout = [Range<usize>; 6];
const PLAIN_LAYOUT: Layout = [12..16, 16..20, 20..24, 32..40, 40..48, 48..56];
const ENCRYPTED_LAYOUT: Layout = [12..13, 13..14, 14..15, 16..22, 22..28, 28..32];

/// The key of a log that is being written.
#[derive(Debug)]
pub(crate) struct LogKey {
    pub(crate) id: KeyId,
    pub(super) cipher: Cipher,
    /// The log's [tag](super::tag).
    pub(super) tag: u32,
    in_use: Option<KeyUse>,
}

impl LogKey {
    /// Lets the log's file alone keep its data key from being retired. Its header must have been written.
    pub(crate) fn leave_to_file(mut self) -> LogKey {
        self.in_use = None;
        self
    }
}

/// Encodes the header of a log that uses these features. Also returns the log's key, if the store has `keys`.
pub(crate) fn begin_log(
    header: &LogHeader,
    features: Features,
    keys: &Keys,
) -> io::Result<([u8; HEADER_LEN], Option<LogKey>)> {
    let new = keys.for_new_file()?;
    let (version, layout) =
        if new.is_some() { (ENCRYPTED_VERSION, ENCRYPTED_LAYOUT) } else { (PLAIN_VERSION, PLAIN_LAYOUT) };
    let LogHeader { kind, number, previous, previous_end } = *header;
    let values = [
        kind as u64,
        features.incompatible.into(),
        features.read_only_compatible.into(),
        number,
        previous,
        previous_end,
    ];
    let mut out = [0; HEADER_LEN];
    out[..MAGIC.len()].copy_from_slice(&MAGIC);
    for (field, value) in layout.into_iter().zip(values).chain([(VERSION, version)]) {
        let (bytes, len) = (value.to_le_bytes(), field.len());
        if bytes[len..].iter().any(|&byte| byte != 0) {
            return Err(io::Error::other(format!("the number {value} is too high for the header of a log")));
        }
        out[field].copy_from_slice(&bytes[..len]);
    }
    let key = new.map(|new| {
        out[CIPHER_AT] = CIPHER;
        out[SALT].copy_from_slice(&new.salt);
        let cipher = new.derive(&out[..CHECK.start]);
        out[CHECK].copy_from_slice(&cipher.check);
        LogKey { id: new.id, cipher, tag: super::tag(number), in_use: Some(new.in_use) }
    });
    let crc = crc32c(&out[..CRC.start]);
    out[CRC].copy_from_slice(&crc.to_le_bytes());
    Ok((out, key))
}

/// The header of a log that is not encrypted, and has no features.
#[cfg(any(test, feature = "testing"))]
pub(crate) fn encode_header(header: &LogHeader) -> [u8; HEADER_LEN] {
    begin_log(header, Features::default(), &Keys::NONE).expect("all numbers fit").0
}

/// Returns the kind and number of a log from its header, or `None` if `bytes` does not begin with an intact
/// header.
pub(crate) fn peek_header(bytes: &[u8]) -> Option<(LogKind, u64)> {
    let [kind, _, _, number, ..] = RawHeader::intact(bytes)?.fields();
    Some((LogKind::from_code(kind as u32)?, number))
}

/// Returns the data key of a log from its header, or `None` if `bytes` does not begin with an intact header
/// that these keys open.
pub(crate) fn peek_key(bytes: &[u8], path: &Path, keys: &Keys) -> Option<KeyId> {
    RawHeader::intact(bytes)?.key(path, keys).ok().map(|(id, _)| id)
}

/// The bytes of a log's header.
pub(super) struct RawHeader<'a>(&'a [u8; HEADER_LEN]);

/// What an intact header says.
pub(super) struct Decoded {
    pub(super) header: LogHeader,
    /// Whether the log uses a feature that this version of Esker can read but not write.
    pub(super) is_read_only: bool,
    pub(super) key: KeyId,
    pub(super) cipher: Option<Cipher>,
}

impl RawHeader<'_> {
    /// `None` unless `bytes` begins with the magic number and has the right checksum.
    pub(super) fn intact(bytes: &[u8]) -> Option<RawHeader<'_>> {
        let raw = RawHeader(bytes.first_chunk()?);
        (bytes.starts_with(&MAGIC) && raw.number(CRC) == u64::from(crc32c(&bytes[..CRC.start])))
            .then_some(raw)
    }

    fn number(&self, field: Range<usize>) -> u64 {
        self.0[field].iter().rev().fold(0, |number, &byte| number << 8 | u64::from(byte))
    }

    fn is_encrypted(&self) -> bool {
        self.number(VERSION) == ENCRYPTED_VERSION
    }

    fn layout(&self) -> Layout {
        if self.is_encrypted() { ENCRYPTED_LAYOUT } else { PLAIN_LAYOUT }
    }

    fn fields(&self) -> [u64; 6] {
        self.layout().map(|field| self.number(field))
    }

    /// Checks that this is the header of log `number` of that kind, in a store with these keys.
    pub(super) fn decode(&self, path: &Path, kind: LogKind, number: u64, keys: &Keys) -> Result<Decoded> {
        let (key, cipher) = self.key(path, keys)?;
        let [code, incompatible, read_only_compatible, found, previous, previous_end] = self.fields();
        let features = Features {
            incompatible: incompatible as u32,
            read_only_compatible: read_only_compatible as u32,
            compatible: 0,
        };
        let is_read_only = features.check(&kind.features()).map_err(|error| Error::table(path, error))?;
        let [code_at, _, _, number_at, ..] = self.layout().map(|field| field.start as u64);
        if code != kind as u64 {
            return Err(Error::corruption(
                path,
                code_at,
                format!("a log of kind {code} has this file's name"),
            ));
        }
        if found != number {
            return Err(Error::corruption(path, number_at, format!("log {found} has this file's name")));
        }
        Ok(Decoded { header: LogHeader { kind, number, previous, previous_end }, is_read_only, key, cipher })
    }

    fn key(&self, path: &Path, keys: &Keys) -> Result<(KeyId, Option<Cipher>)> {
        let version = self.number(VERSION);
        if version > ENCRYPTED_VERSION || (self.is_encrypted() && self.0[CIPHER_AT] > CIPHER) {
            let what = format!(
                "the log has version {version} or a cipher that this Esker does not know; open it with a newer one"
            );
            return Err(Error::Unsupported { path: path.to_owned(), what });
        }
        if self.is_encrypted() {
            let (id, cipher) =
                keys.find(path, &self.0[..CHECK.start], None, |cipher| cipher.check == self.0[CHECK])?;
            return Ok((id, Some(cipher)));
        }
        if !keys.allow_plain() {
            return Err(Error::corruption(
                path,
                VERSION.start as u64,
                "it is not encrypted, so this store has not written it",
            ));
        }
        Ok((PLAIN, None))
    }
}
