//! [`Keys`]: the data keys that an open store uses, or none if it is not encrypted.

use super::cipher::{Cipher, SALT_LEN, random};
use super::keyring::{KeyId, Keyring, PLAIN};
use super::secret::Secret;
use crate::error::{self, Error, Result};
use crate::sorted::FlatMap;
use crate::sync::std_lock;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::{fmt, io};

/// The keys of a store. Its clones follow when they [change](Keys::replace).
#[derive(Clone, Default)]
pub(crate) struct Keys(Option<Arc<Mutex<Known>>>);

/// No other lock is taken under the one of this.
struct Known {
    keyring: Arc<Keyring>,
    /// Also those that were retired since the store was opened. A cursor or a feed may still read a removed
    /// file.
    secrets: FlatMap<KeyId, (Secret, KeyUse)>,
}

/// Keeps a data key from being retired. A new file holds one, because nothing on disk names its key until it
/// is complete.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyUse(Arc<()>);

/// What a new file derives its key from.
pub(crate) struct NewKey {
    pub(crate) id: KeyId,
    pub(crate) salt: [u8; SALT_LEN],
    pub(crate) in_use: KeyUse,
    secret: Secret,
}

impl NewKey {
    /// `context` must hold the salt.
    pub(crate) fn derive(&self, context: &[u8]) -> Cipher {
        Cipher::derive(&self.secret, context)
    }
}

/// The error for an encrypted store or file, if no key was given.
pub(crate) fn needs_key(path: &Path) -> Error {
    let advice = if cfg!(feature = "encryption") {
        "give its key"
    } else {
        "build Esker with the feature `encryption`"
    };
    Error::WrongKey {
        path: path.to_owned(),
        what: format!("it is encrypted, and no key was given; {advice}"),
    }
}

impl Keys {
    /// Those of a store that is not encrypted.
    pub(crate) const NONE: Keys = Keys(None);

    pub(crate) fn of(keyring: Keyring) -> Keys {
        error::hide_keys();
        let known = Known { keyring: Arc::new(keyring.clone()), secrets: FlatMap::new() };
        let keys = Keys(Some(Arc::new(Mutex::new(known))));
        keys.replace(keyring);
        keys
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn keyring(&self) -> Option<Arc<Keyring>> {
        Some(std_lock(self.0.as_ref()?).keyring.clone())
    }

    /// The key that encrypts new files.
    pub(crate) fn current(&self) -> KeyId {
        self.keyring().map_or(PLAIN, |keyring| keyring.current())
    }

    /// Keys that stay as these are now, for a copy of the store.
    pub(crate) fn frozen(&self) -> Keys {
        self.keyring().map_or(Keys::NONE, |keyring| Keys::of(Keyring::clone(&keyring)))
    }

    /// Goes on with another keyring, which must be durable.
    pub(crate) fn replace(&self, keyring: Keyring) {
        let Some(known) = &self.0 else { return };
        let known = &mut *std_lock(known);
        for (&id, secret) in &keyring.secrets {
            known.secrets.entry(id).or_default().0 = secret.clone();
        }
        known.keyring = Arc::new(keyring);
    }

    /// The key for a new file. `None` if the store is not encrypted.
    pub(crate) fn for_new_file(&self) -> io::Result<Option<NewKey>> {
        let Some(known) = &self.0 else { return Ok(None) };
        let (salt, known) = (random()?, std_lock(known));
        let id = known.keyring.current();
        let (secret, in_use) = known.secrets[&id].clone();
        Ok(Some(NewKey { id, salt, in_use, secret }))
    }

    /// The keys of which a [`KeyUse`] exists.
    pub(crate) fn in_use(&self) -> Vec<KeyId> {
        let Some(known) = &self.0 else { return Vec::new() };
        let known = std_lock(known);
        let used = known.secrets.iter().filter(|(_, (_, KeyUse(count)))| Arc::strong_count(count) > 1);
        used.map(|(&id, _)| id).collect()
    }

    /// Whether a file may be plain although no MANIFEST says so.
    pub(crate) fn allow_plain(&self) -> bool {
        self.0.as_ref().is_none_or(|known| std_lock(known).keyring.allows_plain())
    }

    /// Derives the key of the existing file at `path`, from the newest data key whose number is `wanted` and
    /// whose result `fits`.
    ///
    /// # Errors
    /// `WrongKey` if there is none. That is no damage, because a repair must not give up a file that other
    /// keys can read.
    pub(crate) fn find(
        &self,
        path: &Path,
        context: &[u8],
        wanted: Option<KeyId>,
        fits: impl Fn(&Cipher) -> bool,
    ) -> Result<(KeyId, Cipher)> {
        let known = self.0.as_ref().ok_or_else(|| needs_key(path))?;
        let candidates: Vec<(KeyId, Secret)> = {
            let known = std_lock(known);
            let is_wanted = |id| id != PLAIN && wanted.is_none_or(|wanted| wanted == id);
            let found = known.secrets.iter().rev().filter(|(id, _)| is_wanted(**id));
            found.map(|(&id, (secret, _))| (id, secret.clone())).collect()
        };
        let mut derived = candidates.iter().map(|(id, secret)| (*id, Cipher::derive(secret, context)));
        derived.find(|(_, cipher)| fits(cipher)).ok_or_else(|| {
            let what = "no key of the store opens it: the file KEYS is of another store or too old, or somebody has changed or \
                        replaced this file; restore the right one, or move this one away";
            Error::WrongKey { path: path.to_owned(), what: what.to_owned() }
        })
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").field("current", &self.current()).finish()
    }
}
