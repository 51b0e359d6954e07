//! Operations on the files of a store: reads them into the system's cache, removes them from it, or adds up
//! their sizes.

use crate::peer::Result;
use std::fs::{self, File, Metadata};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// Reads the files of a directory into the system's cache, so that measurements do not depend on what it has
/// dropped. Of a sparse file, reads only as many bytes as it takes on the device, from its beginning.
pub(crate) fn warm(dir: &Path) -> Result<()> {
    for file in files(dir)? {
        let taken = taken_bytes(&fs::metadata(&file)?);
        io::copy(&mut File::open(&file)?.take(taken), &mut io::sink())?;
    }
    Ok(())
}

/// Removes the files of a directory from the system's cache. They are synced first, because unwritten data
/// cannot be removed.
#[cfg(target_os = "linux")]
pub(crate) fn cool(dir: &Path) -> Result<()> {
    use rustix::fs::{Advice, fadvise};
    for file in files(dir)? {
        let file = File::open(&file)?;
        file.sync_all()?;
        fadvise(&file, 0, None, Advice::DontNeed)?;
    }
    Ok(())
}

/// Removes the files of a directory from the system's cache.
#[cfg(not(target_os = "linux"))]
pub(crate) fn cool(_: &Path) -> Result<()> {
    Err("only Linux can be asked to forget the files of a store".into())
}

/// Brings the files of an open store to the device. Those that it removes meanwhile need not get there.
pub(crate) fn sync(dir: &Path) -> Result<()> {
    for file in files(dir)?.iter().filter_map(|path| fs::File::options().write(true).open(path).ok()) {
        file.sync_data()?;
    }
    Ok(())
}

/// The disk space of the files in a directory.
pub(crate) fn disk_bytes(dir: &Path) -> Result<u64> {
    let mut bytes = 0;
    for file in files(dir)? {
        bytes += taken_bytes(&fs::metadata(&file)?);
    }
    Ok(bytes)
}

fn taken_bytes(metadata: &Metadata) -> u64 {
    metadata.blocks() * 512
}

fn files(dir: &Path) -> Result<Vec<PathBuf>> {
    let (mut files, mut dirs) = (Vec::new(), vec![dir.to_owned()]);
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let list = if entry.file_type()?.is_dir() { &mut dirs } else { &mut files };
            list.push(entry.path());
        }
    }
    Ok(files)
}
