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
    /// Why no store may take the key that was given first. It still opens the stores that have it.
    pub(super) weakness: Option<Arc<str>>,
}

impl MasterKey {
    /// A key that also opens what `other` opens. With this, a reader or a restart need not know whether a
    /// [change of the key](crate::Db::change_key) has happened yet. A store keeps whichever key it has. A new
    /// store, or a change, takes `self`.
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
    use crate::encryption::cipher::{Cipher, SALT_LEN, random};
    use crate::encryption::secret::{self, SECRET_LEN, Secret};
    use std::io;
    use std::sync::Arc;
    use zeroize::Zeroizing;

    impl MasterKey {
        /// A key that the program keeps itself.
        pub fn from_wrapper(wrapper: Arc<dyn KeyWrapper>) -> MasterKey {
            MasterKey { first: wrapper, others: Vec::new(), weakness: None }
        }

        pub(in crate::encryption) fn from_secret(secret: Secret) -> MasterKey {
            MasterKey::from_wrapper(Arc::new(Raw(secret)))
        }
    }

    impl From<[u8; 32]> for MasterKey {
        fn from(bytes: [u8; 32]) -> MasterKey {
            MasterKey::from_secret(secret::new(bytes))
        }
    }

    struct Raw(Secret);

    impl Raw {
        fn cipher(&self, salt: &[u8; SALT_LEN]) -> Cipher {
            Cipher::derive(&self.0, &[b"ESKERKEY", &salt[..]].concat())
        }
    }

    impl KeyWrapper for Raw {
        fn wrap_key(&self, key: &[u8; SECRET_LEN]) -> io::Result<Vec<u8>> {
            let salt = random()?;
            Ok([&salt[..], &self.cipher(&salt).encrypt_only(key)].concat())
        }

        fn unwrap_key(&self, wrapped: &[u8]) -> io::Result<[u8; SECRET_LEN]> {
            let opened = wrapped
                .split_first_chunk()
                .and_then(|(salt, encrypted)| self.cipher(salt).decrypt_only(encrypted));
            opened
                .and_then(|bytes| Zeroizing::new(bytes).as_slice().try_into().ok())
                .ok_or_else(|| io::Error::other("it was encrypted with another one"))
        }
    }
}
