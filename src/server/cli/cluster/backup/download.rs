//! Downloads the files of a checkpoint, and reuses the data that earlier backups already have.
//!
//! An equal name and length do not prove that two files are equal: a node that lost its disk reuses file numbers, and an earlier
//! copy may be damaged. So the download compares the earlier copy with the node's file, piece by piece, by checksum. If all
//! pieces match, it hard-links the earlier copy. Otherwise it reuses only the common prefix, for example of a log that has grown
//! or of an interrupted download. It never modifies an earlier copy.

use super::catalog::{FileSummary, Files};
use super::directory::sync;
use crate::backup::protocol::{Listing, PIECE_BYTES, checksum};
use crate::cli::failure::Failure;
use indicatif::ProgressBar;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// Read access to the files of a checkpoint.
pub(super) trait Source {
    fn listing(&self) -> &Listing;
    fn bytes(&self, name: &str, piece: Range<u64>) -> Result<Vec<u8>, Failure>;
    fn checksum(&self, name: &str, piece: Range<u64>) -> Result<Vec<u8>, Failure>;
}

/// The local copy of a node's checkpoint.
pub(super) struct Downloaded {
    pub(super) node: String,
    pub(super) files: Files,
    /// The number of bytes that were downloaded and not reused from an earlier backup.
    pub(super) copied_bytes: u64,
}

/// Copies a checkpoint durably into the new directory `to`. Reuses matching data from the directories in `earlier`.
pub(super) fn download(
    source: &impl Source,
    to: &Path,
    earlier: &[PathBuf],
    bar: &ProgressBar,
) -> Result<Downloaded, Failure> {
    fs::create_dir(to).map_err(|error| Failure::file("create", to, &error))?;
    let mut copy = Downloaded { node: source.listing().node.clone(), files: Files::new(), copied_bytes: 0 };
    for (name, &length) in &source.listing().files {
        let path = to.join(name);
        copy.copied_bytes += download_file(source, name, length, &path, earlier)?;
        sync(&path)?;
        let summary = FileSummary::of(&path).map_err(|error| Failure::file("read", &path, &error))?;
        copy.files.insert(name.clone(), summary);
        bar.inc(length);
    }
    sync(to)?;
    Ok(copy)
}

/// Copies the file `name` to the path `to`. Returns the number of bytes that had to be downloaded.
fn download_file(
    source: &impl Source,
    name: &str,
    length: u64,
    to: &Path,
    earlier: &[PathBuf],
) -> Result<u64, Failure> {
    let (mut known, mut best) = (0, None);
    for path in earlier.iter().map(|directory| directory.join(name)) {
        let Ok((old_length, old)) = File::open(&path).and_then(|old| Ok((old.metadata()?.len(), old))) else {
            continue;
        };
        let equal = equal_bytes(source, name, &old, length.min(old_length))?;
        // If the file system does not support hard links, the file is copied below.
        if equal == length && old_length == length && fs::hard_link(&path, to).is_ok() {
            return Ok(0);
        }
        if equal > known {
            (known, best) = (equal, Some(old));
        }
    }
    let failed = |error| Failure::file("write", to, &error);
    let mut file = File::create_new(to).map_err(failed)?;
    if let Some(old) = best {
        known = io::copy(&mut old.take(known), &mut file).map_err(failed)?;
    }
    for piece in pieces(known..length) {
        file.write_all(&source.bytes(name, piece)?).map_err(failed)?;
    }
    Ok(length - known)
}

/// Compares the first `length` bytes of `old` with the source's file `name`, piece by piece. Returns the number of bytes before
/// the first piece that differs or cannot be read.
fn equal_bytes(source: &impl Source, name: &str, old: &File, length: u64) -> Result<u64, Failure> {
    let mut bytes = Vec::new();
    for piece in pieces(0..length) {
        bytes.resize((piece.end - piece.start) as usize, 0);
        if old.read_exact_at(&mut bytes, piece.start).is_err()
            || source.checksum(name, piece.clone())? != checksum(&bytes).as_bytes()
        {
            return Ok(piece.start);
        }
    }
    Ok(length)
}

fn pieces(Range { start, end }: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    (start..end).step_by(PIECE_BYTES as usize).map(move |at| at..end.min(at.saturating_add(PIECE_BYTES)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "000007.sst";

    struct OneFile(Listing, Vec<u8>);

    impl Source for OneFile {
        fn listing(&self) -> &Listing {
            &self.0
        }

        fn bytes(&self, _: &str, piece: Range<u64>) -> Result<Vec<u8>, Failure> {
            Ok(self.1[piece.start as usize..piece.end as usize].to_vec())
        }

        fn checksum(&self, name: &str, piece: Range<u64>) -> Result<Vec<u8>, Failure> {
            Ok(checksum(&self.bytes(name, piece)?).into_bytes())
        }
    }

    /// Returns how many bytes of `new` are downloaded if an earlier backup has `old` under the same name.
    fn copied(old: &[u8], new: &[u8]) -> u64 {
        let earlier = tempfile::tempdir().unwrap();
        fs::write(earlier.path().join(NAME), old).unwrap();
        let files = [(NAME.to_owned(), new.len() as u64)].into();
        let listing = Listing { id: String::new(), node: String::new(), state: String::new(), files };
        let (source, to) = (OneFile(listing, new.to_vec()), earlier.path().join("new"));
        let copy = download(&source, &to, &[earlier.path().to_owned()], &ProgressBar::hidden()).unwrap();
        assert!(
            fs::read(to.join(NAME)).unwrap() == new && fs::read(earlier.path().join(NAME)).unwrap() == old
        );
        copy.copied_bytes
    }

    #[test]
    fn only_equal_content_is_used_again() {
        assert_eq!(copied(b"table", b"table"), 0);
        assert_eq!(copied(b"table", b"other"), 5, "a wiped node repeats a name and a length");
        assert_eq!(copied(b"log", b"logged"), 3);
        assert_eq!(copied(b"logged", b"log"), 0);
        assert_eq!(copied(b"log", b""), 0);
        let long = |end: &[u8]| [&vec![7; PIECE_BYTES as usize][..], end].concat();
        assert_eq!(copied(&long(b"ab"), &long(b"ac")), 2);
    }
}
