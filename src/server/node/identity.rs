//! [`open`]: opens the store of a data directory, with fingerprints of the directory and of the machine's
//! boot. They tell the store whether the directory is a copy, and whether the machine was restarted since the
//! store was last open.
//!
//! The fingerprint distinguishes the directory from a copy or a restored backup. It is a hash of the inode
//! number. It omits the device number, which changes when disks are detected in another order, and with every
//! mount of a network or overlay file system. With the device number, all nodes of a cluster could mistake
//! their directories for copies at once. The inode alone is not enough either: inodes are reused, and the
//! root of a new volume always has the same inode. So the store also compares the directory's creation time,
//! if the file system records one. Some copies still look the same, such as a snapshot of the whole volume.
//! The other nodes detect those copies.

use crate::table_formats;
use esker::Builder;
use esker::encryption::MasterKey;
use esker_cluster::store::{Continuity, OpenError, Store, StoreConfig};
use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use xxhash_rust::xxh3::xxh3_64;

/// An open store.
#[derive(Debug)]
pub struct Opened {
    /// The store.
    pub store: Arc<Store>,
    /// A random number, for seeds.
    pub entropy: u64,
}

/// Opens the store in this directory. Creates both if they do not exist. `key` is that of an encrypted store.
///
/// # Errors
/// If the directory cannot be created or examined, or the store cannot be opened.
pub fn open(directory: &Path, mut config: StoreConfig, key: Option<MasterKey>) -> Result<Opened, OpenError> {
    let failed = |action| {
        move |source: io::Error| {
            let (path, source) = (directory.to_owned(), Arc::new(source));
            OpenError::Engine(esker::Error::Io { path, action, source })
        }
    };
    fs::create_dir_all(directory).map_err(failed("create"))?;
    let fingerprint = fingerprint(directory).map_err(failed("look at"))?;
    config.born = born(directory);
    let continuity = Continuity { fingerprint, boot: boot() };
    let builder = key.into_iter().fold(table_formats::builder(), Builder::encryption_key);
    let store = Store::open_by(builder, directory, config, continuity, entropy(), wall_millis())?;
    Ok(Opened { store: Arc::new(store), entropy: entropy() })
}

/// The wall clock, in milliseconds since 1970.
pub(crate) fn wall_millis() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

/// A random number. The standard library seeds its hashers from the system's randomness.
fn entropy() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos());
    RandomState::new().hash_one((now, std::process::id()))
}

fn boot() -> u64 {
    fs::read("/proc/sys/kernel/random/boot_id").map_or_else(|_| entropy(), |id| xxh3_64(&id))
}

/// When the directory was created, in nanoseconds since 1970, or 0 if that is unknown. Programs cannot set
/// this time, so a copy has another one.
fn born(directory: &Path) -> u64 {
    let made = fs::metadata(directory).and_then(|metadata| metadata.created());
    let since = made.ok().and_then(|made| made.duration_since(UNIX_EPOCH).ok());
    since.map_or(0, |since| since.as_nanos() as u64)
}

fn fingerprint(directory: &Path) -> io::Result<u64> {
    #[cfg(unix)]
    let inode = std::os::unix::fs::MetadataExt::ino(&fs::metadata(directory)?);
    #[cfg(windows)]
    let inode = winapi_util::file::information(winapi_util::Handle::from_path_any(directory)?)?.file_index();
    Ok(xxh3_64(&inode.to_le_bytes()))
}
