//! For tests: notices if a key encrypts two different texts with one nonce.

use crate::sync::std_lock;
use esker_table::codec::checksum::{crc32c, crc32c_append};
use std::collections::BTreeMap;
use std::sync::Mutex;

/// At least so many of the latest encryptions are remembered.
const REMEMBERED: usize = 1 << 19;

/// What the stores of this process have encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encryptions {
    /// The number of texts.
    pub texts: u64,
    /// How many of them had the key and the nonce of another text.
    pub repeated_nonces: u64,
}

/// The check value that identifies a key, and the bytes of a nonce.
type KeyAndNonce = ([u8; 12], [u8; 12]);

/// The checksums of texts, by key and nonce.
type Texts = BTreeMap<KeyAndNonce, u32>;

struct Seen {
    encryptions: Encryptions,
    newer: Texts,
    older: Texts,
}

static SEEN: Mutex<Seen> = Mutex::new(Seen {
    encryptions: Encryptions { texts: 0, repeated_nonces: 0 },
    newer: Texts::new(),
    older: Texts::new(),
});

/// Counts what the stores of this process have encrypted so far.
pub fn encryptions() -> Encryptions {
    std_lock(&SEEN).encryptions
}

pub(super) fn note(place: KeyAndNonce, associated: &[u8], text: &[u8]) {
    let checksum = crc32c_append(crc32c(associated), text);
    let seen = &mut *std_lock(&SEEN);
    let before = seen.newer.insert(place, checksum).or_else(|| seen.older.get(&place).copied());
    seen.encryptions.texts += 1;
    seen.encryptions.repeated_nonces += u64::from(before.is_some_and(|before| before != checksum));
    if seen.newer.len() == REMEMBERED {
        seen.older = std::mem::take(&mut seen.newer);
    }
}
