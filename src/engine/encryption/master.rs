//! [`MasterKey`]: what a program gives to open an encrypted store.

use std::sync::Arc;
use std::{fmt, io};

/// A program's own way to protect keys, such as a key management service.
///
/// A store unwraps one key when it is opened. It wraps one when it is created, and when its keys change.
pub trait KeyWrapper: Send + Sync {
    /// Encrypts a key. The store keeps the result in its directory.
    ///
    /// # Errors
    /// Any. The store's call then fails with it.
    fn wrap_key(&self, key: &[u8; 32]) -> io::Result<Vec<u8>>;

    /// Undoes [`wrap_key`](KeyWrapper::wrap_key). It should refuse bytes that it has not wrapped.
    ///
    /// # Errors
    /// Any. The store's call then fails with `WrongKey`, which repeats the message.
    fn unwrap_key(&self, wrapped: &[u8]) -> io::Result<[u8; 32]>;
}

/// The key that opens an encrypted store. Make one from 32 random bytes with `into`. It is cheap to clone.
#[derive(Clone)]
pub struct MasterKey {
    /// This one wraps.
    pub(super) first: Arc<dyn KeyWrapper>,
    others: Vec<Arc<dyn KeyWrapper>>,
}

impl MasterKey {
    /// A key that also opens what `other` opens. With this, a reader or a restart need not know whether a
    /// [change of the key](crate::Db::change_key) has happened yet. A store keeps whichever key it has. A new store, or a change, takes `self`.
    #[must_use]
    pub fn or(mut self, other: MasterKey) -> MasterKey {
        self.others.push(other.first);
        self.others.extend(other.others);
        self
    }

    /// The same keys, once with each of them as the first.
    pub(super) fn each_first(&self) -> impl Iterator<Item = MasterKey> {
        let with_first = |at: usize| {
            let mut key = self.clone();
            std::mem::swap(&mut key.first, &mut key.others[at]);
            key
        };
        std::iter::once(self.clone()).chain((0..self.others.len()).map(with_first))
    }
}

impl fmt::Debug for MasterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MasterKey")
    }
}

#[cfg(feature = "encryption")]
mod making {
    use super::{KeyWrapper, MasterKey};
    use crate::encryption::cipher::{Cipher, SALT_LEN, Secret, random, wipe};
    use crate::error::{Error, Result};
    use std::io::{self, Read};
    use std::path::Path;
    use std::sync::Arc;

    /// No longer file is read as a key.
    const MAX_FILE_LEN: u64 = 1024;

    impl MasterKey {
        /// A key that the program keeps itself.
        pub fn from_wrapper(wrapper: Arc<dyn KeyWrapper>) -> MasterKey {
            MasterKey { first: wrapper, others: Vec::new() }
        }

        /// Reads a file of exactly 32 bytes, or of 64 hexadecimal digits. The digits may have either case, white space, `0x` before them,
        /// and be saved as UTF-8 or UTF-16.
        ///
        /// # Errors
        /// `Io`. `Invalid` if the file holds anything else. The message shows nothing of its content.
        pub fn from_file(path: impl AsRef<Path>) -> Result<MasterKey> {
            let (path, mut bytes) = (path.as_ref(), Vec::new());
            let read = std::fs::File::open(path)
                .and_then(|file| file.take(MAX_FILE_LEN + 1).read_to_end(&mut bytes));
            read.map_err(|error| Error::io(path, "read the key in", error))?;
            let refused = |why| {
                let advice = "give 32 random bytes, raw or as 64 hexadecimal digits, as `openssl rand -hex 32` prints them";
                Error::invalid("key file", format!("{} {why}; {advice}", path.display()))
            };
            // Random bytes are all printable once in 10^13 keys. So that is half of a key in hexadecimal, or a password.
            let is_text = bytes.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace());
            match Secret::try_from(&bytes[..]) {
                Ok(_) if is_text => Err(refused("holds 32 bytes of text, which is too weak a key")),
                Ok(raw) => Ok(raw.into()),
                Err(_) => from_digits(&bytes).map(MasterKey::from).ok_or_else(|| refused("holds no key")),
            }
        }
    }

    fn from_digits(bytes: &[u8]) -> Option<Secret> {
        let marks: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];
        let text = marks.iter().find_map(|mark| bytes.strip_prefix(*mark)).unwrap_or(bytes);
        // In UTF-16, each digit has a zero beside it.
        let text =
            Vec::from_iter(text.iter().copied().filter(|byte| *byte != 0 && !byte.is_ascii_whitespace()));
        let digits = text.strip_prefix(b"0x").or(text.strip_prefix(b"0X")).unwrap_or(&text);
        crate::encryption::hex::decode(digits)?.try_into().ok()
    }

    impl From<[u8; 32]> for MasterKey {
        fn from(bytes: [u8; 32]) -> MasterKey {
            MasterKey::from_wrapper(Arc::new(Raw(bytes)))
        }
    }

    struct Raw(Secret);

    impl Drop for Raw {
        fn drop(&mut self) {
            wipe(&mut self.0);
        }
    }

    impl Raw {
        fn cipher(&self, salt: &[u8; SALT_LEN]) -> Cipher {
            Cipher::derive(&self.0, &[b"ESKERKEY", &salt[..]].concat())
        }
    }

    impl KeyWrapper for Raw {
        fn wrap_key(&self, key: &Secret) -> io::Result<Vec<u8>> {
            let salt = random()?;
            Ok([&salt[..], &self.cipher(&salt).encrypt_only(key)].concat())
        }

        fn unwrap_key(&self, wrapped: &[u8]) -> io::Result<Secret> {
            let opened = wrapped
                .split_first_chunk()
                .and_then(|(salt, encrypted)| self.cipher(salt).decrypt_only(encrypted));
            opened
                .and_then(|mut bytes| Secret::try_from(&bytes[..]).inspect(|_| wipe(&mut bytes)).ok())
                .ok_or_else(|| io::Error::other("it was encrypted with another one"))
        }
    }
}
