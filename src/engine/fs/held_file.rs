//! [`HeldFile`]: a table that another process may remove or replace.
//!
//! A map or a descriptor keeps the file readable, as far as the [quota](super::TableQuota) goes. Beyond that
//! the file is opened on demand. Its length and its fingerprint then prove that it is still the same.

use super::eviction::Permit;
use super::lazy_file::Opened;
use super::{Env, if_room};
use esker_table::ByteSource;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// What keeps a file readable.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hold {
    Map,
    /// For a file that may still change.
    Descriptor,
    /// For a store without maps. It reads the map only once the file is gone.
    DescriptorOrMap,
}

/// See the head of this file.
pub(crate) struct HeldFile {
    env: Arc<dyn Env>,
    path: PathBuf,
    /// The path that the file may get later.
    pub(crate) next_path: Option<PathBuf>,
    pub(crate) len: u64,
    pub(crate) fingerprint: Option<u64>,
    bytes: Option<(Arc<dyn ByteSource>, Permit)>,
}

impl HeldFile {
    /// The kind of the error for a file that nothing has kept.
    pub(crate) const GONE: io::ErrorKind = io::ErrorKind::StaleNetworkFileHandle;

    pub(crate) fn new(env: &Arc<dyn Env>, path: &Path, hold: Hold) -> io::Result<HeldFile> {
        let (quota, fingerprint, len) = (env.table_quota(), env.fingerprint(path), env.file_len(path)?);
        // A damaged table may be empty, and then cannot be mapped.
        let hold = if len == 0 { Hold::Descriptor } else { hold };
        let open = || match quota.held_descriptor(env.file_limit()) {
            Some(permit) => env.open(path).map(|file| Some((file, permit))),
            None => Ok(None),
        };
        let mut bytes = if hold == Hold::Map { None } else { open()? };
        if bytes.is_none()
            && hold != Hold::Descriptor
            && let Some(permit) = quota.held_map()
        {
            bytes = match if_room(env.map(path, len))? {
                Some(map) => Some((map, permit)),
                None => open()?,
            };
        }
        Ok(HeldFile { env: env.clone(), path: path.to_owned(), next_path: None, len, fingerprint, bytes })
    }

    /// The file, mapped unless a descriptor holds it.
    pub(crate) fn map(&self) -> Opened {
        match &self.bytes {
            Some((bytes, _)) => Ok(bytes.clone()),
            None => self.by_name(|env, path| env.map(path, self.len)),
        }
    }

    /// The file for reads by pread, or its map if `open` fails.
    pub(crate) fn open(&self, open: impl Fn(&dyn Env, &Path) -> Opened) -> Opened {
        match &self.bytes {
            Some((map, _)) if map.is_mapped() => self.by_name(open).or_else(|_| Ok(map.clone())),
            Some((file, _)) => Ok(file.clone()),
            None => self.by_name(open),
        }
    }

    fn by_name(&self, open: impl Fn(&dyn Env, &Path) -> Opened) -> Opened {
        for path in std::iter::once(&self.path).chain(&self.next_path) {
            match open(&*self.env, path) {
                Ok(file) if file.len() == self.len && self.env.fingerprint(path) == self.fingerprint => {
                    return Ok(file);
                }
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        let what = "a writer has removed the table, and this process has too many tables to keep them all; \
                    catch up or open the store again, and repeat the read, or raise vm.max_map_count";
        Err(io::Error::new(HeldFile::GONE, what))
    }
}
