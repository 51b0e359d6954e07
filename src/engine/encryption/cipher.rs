//! [`Cipher`]: AES-256-GCM under a key that HKDF-SHA256 derives. Only this file knows the crate that
//! implements them.

use super::secret::Secret;

/// The bytes that encrypting adds to a text.
pub(crate) const TAG_LEN: usize = 16;

/// The random bytes that make the key of a file unique.
pub(crate) const SALT_LEN: usize = 16;

/// The length of a [`Check`].
pub(crate) const CHECK_LEN: usize = 12;

/// Derived beside a key, and stored in the clear. It proves that the secret is the right one, and that the
/// context is unchanged.
pub(crate) type Check = [u8; CHECK_LEN];

/// Where a text lies in its file. No key may encrypt two different texts with one nonce.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Nonce {
    pub(crate) position: u64,
    pub(crate) is_last_page: bool,
}

impl Nonce {
    pub(crate) fn at(position: u64) -> Nonce {
        Nonce { position, is_last_page: false }
    }
}

pub(crate) use implementation::{Cipher, random};

impl Cipher {
    /// Encrypts the only text of this key.
    pub(crate) fn encrypt_only(&self, text: &[u8]) -> Vec<u8> {
        let mut encrypted = [text, &[0; TAG_LEN]].concat();
        self.encrypt(Nonce::default(), &[], &mut encrypted);
        encrypted
    }

    /// Undoes [`encrypt_only`](Cipher::encrypt_only).
    pub(crate) fn decrypt_only(&self, encrypted: &[u8]) -> Option<Vec<u8>> {
        let mut bytes = encrypted.to_vec();
        let len = self.decrypt(Nonce::default(), &[], &mut bytes)?.len();
        bytes.truncate(len);
        Some(bytes)
    }
}

impl std::fmt::Debug for Cipher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Cipher")
    }
}

#[cfg(feature = "encryption")]
mod implementation {
    use super::{CHECK_LEN, Check, Nonce, Secret, TAG_LEN};
    use ring::rand::{SecureRandom, SystemRandom};
    use ring::{aead, hkdf};
    use std::io;
    use zeroize::Zeroize;

    const KEY_LEN: usize = 32;

    /// The key of one file.
    pub(crate) struct Cipher {
        key: Box<aead::LessSafeKey>,
        pub(crate) check: Check,
    }

    impl Drop for Cipher {
        fn drop(&mut self) {
            // `ring` wipes nothing, so a key of zeros takes the place of this one.
            if let Ok(zeros) = aead::UnboundKey::new(&aead::AES_256_GCM, &[0; KEY_LEN]) {
                *self.key = aead::LessSafeKey::new(zeros);
                std::hint::black_box(&self.key);
            }
        }
    }

    /// Tells HKDF how many bytes to derive.
    struct KeyAndCheck;

    impl hkdf::KeyType for KeyAndCheck {
        fn len(&self) -> usize {
            KEY_LEN + CHECK_LEN
        }
    }

    fn encoded(nonce: Nonce) -> aead::Nonce {
        let mut bytes = [0; aead::NONCE_LEN];
        bytes[..8].copy_from_slice(&nonce.position.to_le_bytes());
        bytes[8] = u8::from(nonce.is_last_page);
        aead::Nonce::assume_unique_for_key(bytes)
    }

    impl Cipher {
        /// A `context` for encrypting must hold a new random salt.
        pub(crate) fn derive(secret: &Secret, context: &[u8]) -> Cipher {
            let (extracted, mut derived) =
                (hkdf::Salt::new(hkdf::HKDF_SHA256, &[]).extract(&secret[..]), [0; KEY_LEN + CHECK_LEN]);
            let filled = extracted.expand(&[context], KeyAndCheck).and_then(|bytes| bytes.fill(&mut derived));
            filled.expect("HKDF gives up to 8,160 bytes");
            let key =
                aead::UnboundKey::new(&aead::AES_256_GCM, &derived[..KEY_LEN]).expect("the key has 32 bytes");
            let check = std::array::from_fn(|at| derived[KEY_LEN + at]);
            derived.zeroize();
            Cipher { key: Box::new(aead::LessSafeKey::new(key)), check }
        }

        /// Encrypts all but the last [`TAG_LEN`] bytes in place, and puts the tag there. The tag also covers
        /// `associated`.
        pub(crate) fn encrypt(&self, nonce: Nonce, associated: &[u8], bytes: &mut [u8]) {
            let (text, room) = bytes.split_at_mut(bytes.len() - TAG_LEN);
            #[cfg(feature = "testing")]
            crate::encryption::nonces::note((self.check, *encoded(nonce).as_ref()), associated, text);
            let tag = self.key.seal_in_place_separate_tag(encoded(nonce), aead::Aad::from(associated), text);
            room.copy_from_slice(tag.expect("AES-GCM encrypts up to 64 GiB").as_ref());
        }

        /// Decrypts in place, and returns the text. `None` unless this key has encrypted exactly these bytes.
        pub(crate) fn decrypt<'b>(
            &self,
            nonce: Nonce,
            associated: &[u8],
            bytes: &'b mut [u8],
        ) -> Option<&'b [u8]> {
            Some(self.key.open_in_place(encoded(nonce), aead::Aad::from(associated), bytes).ok()?)
        }
    }

    /// Random bytes from the operating system.
    pub(crate) fn random<const N: usize>() -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        SystemRandom::new()
            .fill(&mut bytes)
            .map_err(|_| io::Error::other("the system gives no random bytes"))?;
        Ok(bytes)
    }
}

/// Without the feature there is no master key, so nothing here is called. It spares all other files a
/// condition.
#[cfg(not(feature = "encryption"))]
mod implementation {
    use super::{Check, Nonce, Secret};
    use std::io;

    pub(crate) struct Cipher {
        never: std::convert::Infallible,
        pub(crate) check: Check,
    }

    impl Cipher {
        pub(crate) fn derive(_: &Secret, _: &[u8]) -> Cipher {
            unreachable!("a secret needs the feature `encryption`")
        }

        pub(crate) fn encrypt(&self, _: Nonce, _: &[u8], _: &mut [u8]) {
            match self.never {}
        }

        pub(crate) fn decrypt<'b>(&self, _: Nonce, _: &[u8], _: &'b mut [u8]) -> Option<&'b [u8]> {
            match self.never {}
        }
    }

    pub(crate) fn random<const N: usize>() -> io::Result<[u8; N]> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
