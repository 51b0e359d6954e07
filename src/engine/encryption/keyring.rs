//! [`Keyring`]: the data keys of a store at one moment, and the form in which its file holds them.

use super::cipher::{Cipher, Secret, random, wipe};
use super::master::MasterKey;
use std::collections::BTreeMap;
use std::io;

/// Numbers the data keys of a store. The highest one encrypts new files.
pub(crate) type KeyId = u32;

/// Stands for no key. While a keyring lists it, the store accepts logs that are not encrypted.
pub(crate) const PLAIN: KeyId = 0;

const LIST_CONTEXT: &[u8] = b"ESKERLST";
const ENTRY_LEN: usize = size_of::<KeyId>() + size_of::<Secret>();

/// A keyring as it is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WrappedKeys {
    /// A random key, as the master key has wrapped it. So a service sees 32 bytes, however many data keys there are.
    pub(crate) list_key: Vec<u8>,
    /// The data keys, encrypted under that key.
    pub(crate) list: Vec<u8>,
}

/// The data keys that the files of a store may use. It has at least one beside [`PLAIN`].
#[derive(Clone)]
pub(crate) struct Keyring {
    master: MasterKey,
    pub(super) secrets: BTreeMap<KeyId, Secret>,
    pub(crate) wrapped: WrappedKeys,
}

impl Drop for Keyring {
    fn drop(&mut self) {
        self.secrets.values_mut().for_each(|secret| wipe(secret));
    }
}

impl Keyring {
    /// The first keyring of a store, which may already have files that are not encrypted.
    pub(crate) fn first(master: MasterKey, has_plain_files: bool) -> io::Result<Keyring> {
        let plain = has_plain_files.then_some((PLAIN, Secret::default()));
        Keyring::wrap(master, plain.into_iter().chain([(PLAIN + 1, random()?)]).collect())
    }

    fn wrap(master: MasterKey, secrets: BTreeMap<KeyId, Secret>) -> io::Result<Keyring> {
        let key = random()?;
        let list_key = master.first.wrap_key(&key)?;
        // A wrapper that cannot undo its work would lose the whole store, and only at the next opening.
        if master.first.unwrap_key(&list_key)? != key {
            return Err(io::Error::other("the key wrapper does not give back what it has wrapped"));
        }
        let mut list = Vec::with_capacity(secrets.len() * ENTRY_LEN);
        list.extend(secrets.iter().flat_map(|(id, secret)| id.to_le_bytes().into_iter().chain(*secret)));
        let wrapped = WrappedKeys { list_key, list: Cipher::derive(&key, LIST_CONTEXT).encrypt_only(&list) };
        wipe(&mut list);
        Ok(Keyring { master, secrets, wrapped })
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
        let key = master.first.unwrap_key(&wrapped.list_key)?;
        let mut list = Cipher::derive(&key, LIST_CONTEXT).decrypt_only(&wrapped.list).unwrap_or_default();
        let entry = |bytes: &[u8]| {
            let (id, secret) = bytes.split_first_chunk()?;
            Some((KeyId::from_le_bytes(*id), Secret::try_from(secret).ok()?))
        };
        let secrets: Option<BTreeMap<_, _>> = list.chunks(ENTRY_LEN).map(entry).collect();
        wipe(&mut list);
        match secrets.filter(|secrets| secrets.keys().any(|&id| id != PLAIN)) {
            Some(secrets) => Ok(Keyring { master, secrets, wrapped }),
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

    /// The same keys and a new one, under `master`.
    pub(crate) fn with_new_key(&self, master: MasterKey) -> io::Result<Keyring> {
        let id = self
            .current()
            .checked_add(1)
            .ok_or_else(|| io::Error::other("the store has used all numbers for keys"))?;
        let mut secrets = self.secrets.clone();
        secrets.insert(id, random()?);
        Keyring::wrap(master, secrets)
    }

    /// The keys that are needed, and the current one.
    pub(crate) fn with_only(&self, is_needed: impl Fn(KeyId) -> bool) -> io::Result<Keyring> {
        let mut secrets = self.secrets.clone();
        secrets.retain(|&id, _| id == self.current() || is_needed(id));
        Keyring::wrap(self.master.clone(), secrets)
    }
}
