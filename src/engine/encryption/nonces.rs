//! For tests: notices if a key seals two different texts with one nonce.

use super::cipher::{Check, Nonce};
use crate::sync::std_lock;
use esker_table::codec::checksum::{crc32c, crc32c_append};
use std::collections::BTreeMap;
use std::sync::Mutex;

/// At least so many of the latest seals are remembered.
const REMEMBERED: usize = 1 << 19;

/// What the stores of this process have sealed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seals {
    /// The number of texts.
    pub texts: u64,
    /// How many of them had the key and the nonce of another text.
    pub repeated_nonces: u64,
}

/// The checksums of texts, by key and nonce.
type Texts = BTreeMap<(Check, u64, bool), u32>;

struct Seen {
    seals: Seals,
    newer: Texts,
    older: Texts,
}

static SEEN: Mutex<Seen> = Mutex::new(Seen {
    seals: Seals { texts: 0, repeated_nonces: 0 },
    newer: Texts::new(),
    older: Texts::new(),
});

/// Counts what the stores of this process have sealed so far.
pub fn seals() -> Seals {
    std_lock(&SEEN).seals
}

/// `key` identifies the key.
pub(super) fn note(key: Check, nonce: Nonce, associated: &[u8], text: &[u8]) {
    let (place, checksum) =
        ((key, nonce.position, nonce.is_last_page), crc32c_append(crc32c(associated), text));
    let seen = &mut *std_lock(&SEEN);
    let before = seen.newer.insert(place, checksum).or_else(|| seen.older.get(&place).copied());
    seen.seals.texts += 1;
    seen.seals.repeated_nonces += u64::from(before.is_some_and(|before| before != checksum));
    if seen.newer.len() == REMEMBERED {
        seen.older = std::mem::take(&mut seen.newer);
    }
}
