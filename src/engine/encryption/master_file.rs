//! Reads a [`MasterKey`] from a file, and tells keys from what people put in their place.

use super::hex;
use super::master::MasterKey;
use super::secret::{self, SECRET_LEN, Secret};
use crate::error::{Error, Result};
use std::io::{self, Read};
use std::path::Path;
use zeroize::Zeroizing;

/// No more of a file is read.
const MAX_FILE_LEN: usize = 1025;

/// A random key has about 30 different bytes. Text in UTF-16 has fewer than this.
const MIN_DIFFERENT_BYTES: usize = 20;

const ADVICE: &str =
    "give 32 random bytes, raw or as 64 hexadecimal digits, as `openssl rand -hex 32` prints them";

/// Stands for a path that may be a key.
const HIDDEN_PATH: &str = "<a name that may be the key itself; give the path of its file>";

impl MasterKey {
    /// Reads a file of exactly 32 bytes, or of 64 hexadecimal digits. The digits may have either case, white
    /// space, `0x` before them, and be saved as UTF-8 or UTF-16.
    ///
    /// A key that is plainly not random, such as zeros or a password, only opens the stores that have it.
    /// Creating or encrypting a store with it fails, and so does a change to it.
    ///
    /// # Errors
    /// `Io`. `Invalid` if the file holds anything else. The message shows nothing of its content, nor a
    /// `path` that may be a key.
    pub fn from_file(path: impl AsRef<Path>) -> Result<MasterKey> {
        let path = path.as_ref();
        let bytes = read(path).map_err(|error| Error::io(shown(path), "read the key in", error))?;
        let described = |why| format!("{} {why}; {ADVICE}", path.display());
        let refused = |why| Error::invalid("key file", described(why));
        // That is half of a key in hexadecimal, or a password. No release has made a store with one.
        let is_text = bytes.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace());
        let secret = match secret::copy_of(&bytes) {
            Some(_) if is_text => return Err(refused("holds 32 bytes of text, which is too weak a key")),
            Some(raw) => raw,
            None => from_digits(&bytes).ok_or_else(|| refused("holds no key"))?,
        };
        let is_weak = is_weak(&secret[..]);
        let mut key = MasterKey::from_secret(secret);
        key.weakness = is_weak.then(|| described("holds text or a pattern, which is too weak a key").into());
        Ok(key)
    }
}

fn read(path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    // With room to spare, the vector never moves.
    let mut bytes = Zeroizing::new(Vec::with_capacity(2 * MAX_FILE_LEN));
    std::fs::File::open(path)?.take(MAX_FILE_LEN as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// A key has at least 32 bytes in any encoding, and does not begin with the name of something that exists.
fn shown(path: &Path) -> &Path {
    let is_path = path.ancestors().any(|start| start.file_name().is_some() && start.exists());
    if is_path || path.as_os_str().len() < SECRET_LEN { path } else { Path::new(HIDDEN_PATH) }
}

/// True of about one random key in 10^8.
fn is_weak(key: &[u8]) -> bool {
    let different = (0..=u8::MAX).filter(|byte| key.contains(byte)).count();
    different < MIN_DIFFERENT_BYTES || std::str::from_utf8(key).is_ok()
}

fn from_digits(bytes: &[u8]) -> Option<Secret> {
    let marks: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];
    let unmarked = marks.iter().find_map(|mark| bytes.strip_prefix(*mark)).unwrap_or(bytes);
    let mut text = Zeroizing::new(Vec::<u8>::with_capacity(unmarked.len()));
    // In UTF-16, each digit has a zero beside it.
    text.extend(unmarked.iter().filter(|byte| **byte != 0 && !byte.is_ascii_whitespace()));
    let digits = text.strip_prefix(b"0x").or(text.strip_prefix(b"0X")).unwrap_or(&text);
    if digits.len() != 2 * SECRET_LEN {
        return None;
    }
    let mut secret = Secret::default();
    for (byte, pair) in secret.iter_mut().zip(digits.chunks(2)) {
        *byte = hex::byte_of(pair)?;
    }
    Some(secret)
}
