//! The file KEYS, which holds the wrapped data keys of an encrypted store. `encryption/FORMAT.md` specifies
//! it.
//!
//! Without it nothing can be read, so it has a copy. KEYS is replaced first, and that rename is the moment at
//! which a new master key counts. A data key is used only after both files have it.

use crate::encryption::{Keyring, Keys, MasterKey, WrappedKeys, hex, needs_key};
use crate::error::{Error, Result};
use crate::fs::filename::{KEY_FILES, is_key_file};
use crate::fs::{self, Env};
use crate::record::text::TextFormat;
use std::path::Path;

const FORMAT: TextFormat = TextFormat {
    name: "esker-keys",
    version: 1,
    advice: "no repair can replace it, so restore it from a backup",
};

/// Gives a new store its keys. An interrupted creation may have left others.
pub(crate) fn create(env: &dyn Env, dir: &Path, master: Option<&MasterKey>) -> Result<Keys> {
    for name in names_in(env, dir)? {
        if is_of_esker(env, dir, name)? {
            fs::remove_if_there(env, &dir.join(name))?;
        } else if master.is_some() {
            let what = format!(
                "an encrypted store needs the name `{name}` for a file of its own; move that file away"
            );
            return Err(Error::NotEmpty { path: dir.to_owned(), what });
        }
    }
    let Some(master) = master else { return Ok(Keys::NONE) };
    let keys = first(dir, master, false)?;
    save(env, dir, &keys).map(|()| keys)
}

/// Whether `name` is a file of keys that a store has written, or was writing. Users have files of such a name
/// too.
pub(crate) fn is_of_esker(env: &dyn Env, dir: &Path, name: &str) -> Result<bool> {
    use std::io::ErrorKind::{IsADirectory, NotADirectory, NotFound, PermissionDenied, UnexpectedEof};
    if !KEY_FILES.contains(&name) {
        return Ok(is_key_file(name));
    }
    let path = dir.join(name);
    match env.open(&path).and_then(|file| file.read(0, FORMAT.name.len())) {
        Ok(start) => Ok(start == FORMAT.name),
        Err(error)
            if matches!(
                error.kind(),
                IsADirectory | NotADirectory | NotFound | PermissionDenied | UnexpectedEof
            ) =>
        {
            Ok(false)
        }
        Err(error) => Err(Error::io(&path, "read", error)),
    }
}

fn first(dir: &Path, master: &MasterKey, has_plain_files: bool) -> Result<Keys> {
    let keyring = Keyring::first(master.clone(), has_plain_files);
    keyring.map(Keys::of).map_err(|error| Error::io(dir, "make a key for", error))
}

/// Reads the keys of an existing store. Changes nothing. With `may_be_plain`, a store without keys gets its
/// first ones.
///
/// # Errors
/// `WrongKey` unless `master` is the store's key, or both have none. Also if both files are damaged.
/// `Unsupported`, `Io`.
pub(crate) fn load(
    env: &dyn Env,
    dir: &Path,
    master: Option<&MasterKey>,
    may_be_plain: bool,
) -> Result<Keys> {
    let Some(master) = master else {
        // If both files are damaged, each other file says that it is encrypted.
        for name in KEY_FILES {
            if is_of_esker(env, dir, name)? {
                return Err(needs_key(dir));
            }
        }
        return Ok(Keys::NONE);
    };
    match read(env, dir)? {
        Some(wrapped) => unwrap(dir, master, wrapped).map(Keys::of),
        None if may_be_plain => first(dir, master, true),
        None => {
            let what = "a key was given, but the store has no file KEYS; if it is not encrypted, run `esker encrypt` or open it \
                        with `encrypt_existing`, and otherwise restore that file";
            Err(Error::WrongKey { path: dir.to_owned(), what: what.to_owned() })
        }
    }
}

/// Refuses the keys of a store that may have plain files, unless the program allows those. Nobody can tell
/// forged plain files from real ones, and anybody can put back a KEYS that allows them.
pub(crate) fn refuse_plain(dir: &Path, keyring: Option<&Keyring>, may_be_plain: bool) -> Result<()> {
    if may_be_plain || !keyring.is_some_and(Keyring::allows_plain) {
        return Ok(());
    }
    let what = "it is not wholly encrypted yet; run `esker encrypt` again, or open it with `encrypt_existing` (--encrypt-existing); \
                if it was encrypted before, somebody has put back an old file KEYS, so restore a backup";
    Err(Error::WrongKey { path: dir.to_owned(), what: what.to_owned() })
}

/// Lets a reader follow the writer's changes of the keys.
pub(crate) fn reload(env: &dyn Env, dir: &Path, keys: &Keys, may_be_plain: bool) -> Result<()> {
    let Some(keyring) = keys.keyring() else { return Ok(()) };
    if let Some(wrapped) = read(env, dir)?.filter(|wrapped| *wrapped != keyring.wrapped) {
        let new = unwrap(dir, keyring.master(), wrapped)?;
        refuse_plain(dir, Some(&new), may_be_plain)?;
        keys.replace(new);
    }
    Ok(())
}

fn unwrap(dir: &Path, master: &MasterKey, wrapped: WrappedKeys) -> Result<Keyring> {
    Keyring::unwrap(master, &wrapped).map_err(|why| Error::WrongKey {
        path: dir.to_owned(),
        what: format!("the key does not open this store: {why}; give the key that it had last"),
    })
}

/// The content of the first intact file. `None` if there is neither.
fn read(env: &dyn Env, dir: &Path) -> Result<Option<WrappedKeys>> {
    let mut failure = None;
    for name in KEY_FILES {
        match read_one(env, &dir.join(name)) {
            Ok(None) => {}
            Err(error) if !matches!(error, Error::Unsupported { .. }) => failure = failure.or(Some(error)),
            found => return found,
        }
    }
    match failure {
        // As damage, it would ask for a repair.
        Some(error) if error.is_corruption() => {
            Err(Error::WrongKey { path: dir.to_owned(), what: error.to_string() })
        }
        other => other.map_or(Ok(None), Err),
    }
}

fn read_one(env: &dyn Env, path: &Path) -> Result<Option<WrappedKeys>> {
    let mut wrapped = WrappedKeys::default();
    let exists = FORMAT.read(env, path, |word, digits| {
        let field = match word {
            "key" => &mut wrapped.list_key,
            "list" => &mut wrapped.list,
            _ => return None,
        };
        hex::decode(digits.as_bytes()).map(|bytes| *field = bytes)
    })?;
    Ok(exists.then_some(wrapped))
}

/// Makes both files durable with this content, unless they have it.
pub(crate) fn write(env: &dyn Env, dir: &Path, wrapped: &WrappedKeys) -> Result<()> {
    for name in KEY_FILES {
        if read_one(env, &dir.join(name)).ok().flatten().as_ref() != Some(wrapped) {
            let lines = [("key", &wrapped.list_key), ("list", &wrapped.list)];
            FORMAT.write(
                env,
                dir,
                name,
                lines.map(|(word, bytes)| format!("{word} {}", hex::encode(bytes))),
            )?;
        }
    }
    // A process may have been killed between a rename and its sync.
    env.sync_dir(dir).map_err(|error| Error::io(dir, "sync", error))
}

/// Like [`write`], for the keys of a store that may have none.
///
/// # Errors
/// `Invalid` if they are its first, and the master key is weak. `Io`.
pub(crate) fn save(env: &dyn Env, dir: &Path, keys: &Keys) -> Result<()> {
    let Some(keyring) = keys.keyring() else { return Ok(()) };
    if let Some(weakness) = keyring.weakness() {
        return Err(Error::invalid("key file", weakness));
    }
    write(env, dir, &keyring.wrapped)
}

/// The files that exist in `dir`.
pub(crate) fn names_in(env: &dyn Env, dir: &Path) -> Result<Vec<&'static str>> {
    let names = env.read_dir(dir).map_err(|error| Error::io(dir, "list", error))?;
    Ok(KEY_FILES.into_iter().filter(|file| names.iter().any(|name| name == file)).collect())
}

/// Checks that both files are intact, if the store is encrypted.
pub(crate) fn verify(env: &dyn Env, dir: &Path, keys: &Keys) -> Result<()> {
    for path in KEY_FILES.iter().filter(|_| keys.is_encrypted()).map(|name| dir.join(name)) {
        // A crash may have interrupted the opening that began to encrypt the store.
        if read_one(env, &path)?.is_none() && !keys.allow_plain() {
            return Err(Error::MissingFile { path, what: "the store has its keys only once".to_owned() });
        }
    }
    Ok(())
}
