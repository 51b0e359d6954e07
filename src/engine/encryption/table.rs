//! Encrypted tables: [encrypted pages](super::pages), and then a footer that names their key. Formats see
//! only the plain bytes.
//!
//! The footer is the common one, with a format of its own. So a version that cannot decrypt the table takes
//! it for one of an unknown format, and not for damage.

use super::cipher::{Cipher, SALT_LEN};
use super::keyring::{KeyId, PLAIN};
use super::keys::{KeyUse, Keys};
use super::pages::{PageWriter, Pages};
use crate::error::{Error, Result};
use crate::fs::{Env, WritableFile, again_if_interrupted};
use esker_table::codec::checksum::TableChecksum;
use esker_table::footer::{FOOTER_LEN, Features, Footer, MAGIC};
use esker_table::{BlockSource, ByteSource, FormatId};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Stands for AES-256-GCM, and for the size of pages.
const VERSION: u32 = 1;

/// What the key of a table is derived from. The MANIFEST records it, so no other table can take the place of
/// this one.
#[derive(Clone, Debug)]
pub(crate) struct KeySource {
    pub(crate) key: KeyId,
    salt: [u8; SALT_LEN],
    _in_use: Option<KeyUse>,
}

impl KeySource {
    const LEN: usize = size_of::<KeyId>() + SALT_LEN;

    pub(crate) fn encode(&self) -> Vec<u8> {
        [&self.key.to_le_bytes()[..], &self.salt].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<KeySource> {
        let (key, salt) = bytes.split_first_chunk()?;
        Some(KeySource { key: KeyId::from_le_bytes(*key), salt: salt.try_into().ok()?, _in_use: None })
    }

    /// The key source in the footer of a file. `None` if the file does not end like an encrypted table.
    pub(crate) fn of_file(file: &dyn ByteSource, path: &Path) -> Result<Option<KeySource>> {
        match Footer::decode(&tail(file, path)?, file.len()) {
            Ok(footer) if footer.format != FormatId::ENCRYPTED => Ok(None),
            Ok(footer) if footer.version > VERSION => {
                let what = "it is encrypted in a way that this version does not know; use a newer Esker";
                Err(Error::Unsupported { path: path.to_owned(), what: what.to_owned() })
            }
            Ok(footer) => Ok(KeySource::decode(&footer.body[..KeySource::LEN])),
            Err(_) => Ok(None),
        }
    }

    fn context(&self) -> Vec<u8> {
        [&MAGIC[..], &self.encode()].concat()
    }

    fn footer(&self, cipher: &Cipher) -> [u8; FOOTER_LEN] {
        let mut footer = Footer {
            format: FormatId::ENCRYPTED,
            version: VERSION,
            features: Features::default(),
            body: Default::default(),
        };
        footer.body[..KeySource::LEN].copy_from_slice(&self.encode());
        footer.body[KeySource::LEN..].copy_from_slice(&cipher.check);
        footer.encode()
    }
}

fn tail(file: &dyn ByteSource, path: &Path) -> Result<Vec<u8>> {
    let (start, len) =
        (file.len().saturating_sub(FOOTER_LEN as u64), file.len().min(FOOTER_LEN as u64) as usize);
    let read = file.populate(start, len).and_then(|()| file.read(start, len));
    read.map(|bytes| bytes.to_vec()).map_err(|error| Error::io(path, "read", error))
}

/// The file of a new table. It encrypts what it is given, if the store has keys.
pub(crate) struct TableOutput {
    pub(crate) file: Box<dyn WritableFile>,
    encrypting: Option<(PageWriter, KeySource, [u8; FOOTER_LEN])>,
    checksum: TableChecksum,
}

/// What the MANIFEST records of a complete [`TableOutput`].
pub(crate) struct FinishedFile {
    pub(crate) len: u64,
    pub(crate) key_source: Option<KeySource>,
    /// The checksum of the plain bytes.
    pub(crate) checksum: u64,
}

impl TableOutput {
    pub(crate) fn create(env: &dyn Env, path: &Path, keys: &Keys) -> io::Result<TableOutput> {
        TableOutput::new(keys, || env.create(path))
    }

    /// The same in the file that `create` makes.
    pub(crate) fn new(
        keys: &Keys,
        create: impl FnOnce() -> io::Result<Box<dyn WritableFile>>,
    ) -> io::Result<TableOutput> {
        let encrypting = keys.for_new_file()?.map(|key| {
            let key_source = KeySource { key: key.id, salt: key.salt, _in_use: Some(key.in_use.clone()) };
            let cipher = key.derive(&key_source.context());
            let footer = key_source.footer(&cipher);
            (PageWriter::new(cipher), key_source, footer)
        });
        Ok(TableOutput { file: create()?, encrypting, checksum: TableChecksum::default() })
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.checksum.add(bytes);
        match &mut self.encrypting {
            Some((pages, ..)) => pages.append(&*self.file, bytes),
            None => again_if_interrupted(|| self.file.append(bytes)),
        }
    }

    /// Ends a table of `plain_len` bytes. Nothing may be appended afterwards.
    pub(crate) fn finish(&mut self, plain_len: u64) -> io::Result<FinishedFile> {
        let mut finished = FinishedFile { len: plain_len, key_source: None, checksum: self.checksum.value() };
        if let Some((pages, key_source, footer)) = self.encrypting.take() {
            finished.len += pages.finish(&*self.file, &footer)? + FOOTER_LEN as u64;
            finished.key_source = Some(key_source);
        }
        Ok(finished)
    }
}

/// What can be read of a table that may be damaged.
pub(crate) struct Salvageable {
    /// Its plain bytes, with zeros for each page that is not authentic.
    pub(crate) bytes: Arc<dyn ByteSource>,
    pub(crate) key_source: Option<KeySource>,
    pub(crate) damage: Option<String>,
}

const OTHER_FOOTER: &str =
    "its footer is not the one that the store has written; the file may be another table";

impl Keys {
    /// The plain bytes of a table that the MANIFEST records with this key source.
    ///
    /// # Errors
    /// `Corruption` if the file is not that table. `WrongKey`, `Io`.
    pub(crate) fn open_table(
        &self,
        file: Arc<dyn ByteSource>,
        path: &Path,
        key_source: Option<&KeySource>,
    ) -> Result<Arc<dyn ByteSource>> {
        let Some(key_source) = key_source else { return Ok(file) };
        let (_, cipher) = self.find(path, &key_source.context(), Some(key_source.key), |_| true)?;
        let stored_len = file.len().saturating_sub(FOOTER_LEN as u64);
        if tail(&*file, path)? != key_source.footer(&cipher) {
            return Err(Error::corruption(path, stored_len, OTHER_FOOTER));
        }
        Ok(Arc::new(Pages::new(file, cipher, stored_len)))
    }

    /// Checks all pages of a table. `recorded` is its length and its key source, if the MANIFEST knows it.
    ///
    /// # Errors
    /// `WrongKey`, `Unsupported`, `Io`. Damage is no error here.
    pub(crate) fn salvage_table(
        &self,
        file: Arc<dyn ByteSource>,
        path: &Path,
        recorded: Option<(u64, Option<KeySource>)>,
    ) -> Result<Salvageable> {
        let is_recorded = recorded.is_some();
        let (len, key_source) = recorded.map_or_else(
            || KeySource::of_file(&*file, path).map(|key_source| (file.len(), key_source)),
            Ok,
        )?;
        let Some(key_source) = key_source else {
            if self.allow_plain() {
                return Ok(Salvageable { bytes: file, key_source: None, damage: None });
            }
            let damage =
                "it does not end like an encrypted table: it was cut, never finished, or is not encrypted";
            let nothing = BlockSource::from_memory(Vec::new()).bytes().clone();
            return Ok(Salvageable { bytes: nothing, key_source: None, damage: Some(damage.to_owned()) });
        };
        let found = tail(&*file, path)?;
        let is_its_footer = |cipher: &Cipher| found == key_source.footer(cipher);
        let (_, cipher) = self.find(path, &key_source.context(), Some(key_source.key), |cipher| {
            is_recorded || is_its_footer(cipher)
        })?;
        let of_footer = (!is_its_footer(&cipher)).then(|| OTHER_FOOTER.to_owned());
        let mut pages = Pages::new(file, cipher, len.saturating_sub(FOOTER_LEN as u64));
        let damage = pages.verify().err().map(|error| error.to_string()).or(of_footer);
        pages.skips_damage = true;
        Ok(Salvageable { bytes: Arc::new(pages), key_source: Some(key_source), damage })
    }

    /// The data key of a table's file, by its footer.
    pub(crate) fn of_table(file: &dyn ByteSource, path: &Path) -> Result<KeyId> {
        Ok(KeySource::of_file(file, path)?.map_or(PLAIN, |key_source| key_source.key))
    }
}
