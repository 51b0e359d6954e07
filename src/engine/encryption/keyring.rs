//! [`Keyring`]: the data keys of a store at one moment, and the form in which its file holds them.

use super::cipher::{Cipher, random};
use super::master::MasterKey;
use super::secret::{self, SECRET_LEN, Secret};
use crate::sorted::FlatMap;
use std::io;
use zeroize::Zeroizing;

/// Numbers the data keys of a store. The highest one encrypts new files.
pub(crate) type KeyId = u32;

/// Stands for no key. While a keyring lists it, the store accepts logs that are not encrypted.
pub(crate) const PLAIN: KeyId = 0;

const LIST_CONTEXT: &[u8] = b"ESKERLST";
const ENTRY_LEN: usize = size_of::<KeyId>() + SECRET_LEN;

/// A keyring as it is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WrappedKeys {
    /// A random key, as the master key has wrapped it. So a service sees 32 bytes, however many data keys
    /// there are.
    pub(crate) list_key: Vec<u8>,
    /// The data keys, encrypted under that key.
    pub(crate) list: Vec<u8>,
}

/// The data keys that the files of a store may use. It has at least one beside [`PLAIN`].
#[derive(Clone)]
pub(crate) struct Keyring {
    master: MasterKey,
    pub(super) secrets: FlatMap<KeyId, Secret>,
    pub(crate) wrapped: WrappedKeys,
    /// Whether it begins the encryption of its store.
    is_first: bool,
}

impl Keyring {
    /// The first keyring of a store, which may already have files that are not encrypted.
    pub(crate) fn first(master: MasterKey, has_plain_files: bool) -> io::Result<Keyring> {
        let plain = has_plain_files.then_some((PLAIN, Secret::default()));
        let secrets = plain.into_iter().chain([(PLAIN + 1, secret::new(random()?))]).collect();
        Ok(Keyring { is_first: true, ..Keyring::wrap(master, secrets)? })
    }

    /// Why this keyring must not be stored: it would give a store a weak master key.
    pub(crate) fn weakness(&self) -> Option<&str> {
        self.master.weakness.as_deref().filter(|_| self.is_first)
    }

    fn wrap(master: MasterKey, secrets: FlatMap<KeyId, Secret>) -> io::Result<Keyring> {
        let key = secret::new(random()?);
        let list_key = master.first.wrap_key(&key)?;
        // A wrapper that cannot undo its work would lose the whole store, and only at the next opening.
        if master.first.unwrap_key(&list_key)? != **key {
            return Err(io::Error::other("the key wrapper does not give back what it has wrapped"));
        }
        let mut list = Zeroizing::new(Vec::with_capacity(secrets.len() * ENTRY_LEN));
        for (id, secret) in &secrets {
            list.extend_from_slice(&id.to_le_bytes());
            list.extend_from_slice(&secret[..]);
        }
        let wrapped = WrappedKeys { list_key, list: Cipher::derive(&key, LIST_CONTEXT).encrypt_only(&list) };
        Ok(Keyring { master, secrets, wrapped, is_first: false })
    }

    /// Whichever of the keys in `master` opens the list goes on wrapping it.
    ///
    /// # Errors
    /// That of the first key, if none opens it.
    pub(crate) fn unwrap(master: &MasterKey, wrapped: &WrappedKeys) -> io::Result<Keyring> {
        let mut failure = None;
        for master in master.each_first() {
            match Keyring::unwrap_by_first(master, wrapped.clone()) {
                Err(error) => failure = failure.or(Some(error)),
                opened => return opened,
            }
        }
        Err(failure.unwrap_or_else(|| io::ErrorKind::NotFound.into()))
    }

    fn unwrap_by_first(master: MasterKey, wrapped: WrappedKeys) -> io::Result<Keyring> {
        let key = secret::new(master.first.unwrap_key(&wrapped.list_key)?);
        let list = Cipher::derive(&key, LIST_CONTEXT).decrypt_only(&wrapped.list);
        let list = Zeroizing::new(list.unwrap_or_default());
        let entry = |bytes: &[u8]| {
            let (id, secret) = bytes.split_first_chunk()?;
            Some((KeyId::from_le_bytes(*id), secret::copy_of(secret)?))
        };
        let secrets: Option<FlatMap<_, _>> = list.chunks(ENTRY_LEN).map(entry).collect();
        match secrets.filter(|secrets| secrets.keys().any(|&id| id != PLAIN)) {
            Some(secrets) => Ok(Keyring { master, secrets, wrapped, is_first: false }),
            None => {
                Err(io::Error::other("it was encrypted with another one, or somebody has changed the file"))
            }
        }
    }

    pub(crate) fn master(&self) -> &MasterKey {
        &self.master
    }

    /// Ascending.
    pub(crate) fn ids(&self) -> impl DoubleEndedIterator<Item = KeyId> {
        self.secrets.keys().copied()
    }

    /// Whether files may be left from before the store was encrypted.
    pub(crate) fn allows_plain(&self) -> bool {
        self.secrets.contains_key(&PLAIN)
    }

    /// The key that encrypts new files.
    pub(crate) fn current(&self) -> KeyId {
        self.ids().next_back().unwrap_or(PLAIN)
    }

    /// The same keys and a new one, under `master`. That may be weak only if the store has it already.
    pub(crate) fn with_new_key(&self, master: MasterKey) -> io::Result<Keyring> {
        if let Some(weakness) = &master.weakness
            && master.first.unwrap_key(&self.wrapped.list_key).is_err()
        {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, weakness.to_string()));
        }
        let id = self
            .current()
            .checked_add(1)
            .ok_or_else(|| io::Error::other("the store has used all numbers for keys"))?;
        let mut secrets = self.secrets.clone();
        secrets.insert(id, secret::new(random()?));
        Keyring::wrap(master, secrets)
    }

    /// The keys that are needed, and the current one.
    pub(crate) fn with_only(&self, is_needed: impl Fn(KeyId) -> bool) -> io::Result<Keyring> {
        let mut secrets = self.secrets.clone();
        secrets.retain(|&id, _| id == self.current() || is_needed(id));
        Keyring::wrap(self.master.clone(), secrets)
    }
}
