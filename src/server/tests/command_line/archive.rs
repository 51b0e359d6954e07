//! The archives in `tests/golden`.

use std::path::{Path, PathBuf};

/// Kinds of entries. The content of a long name is the name of the next entry.
const DIRECTORY: u8 = b'5';
const LONG_NAME: u8 = b'L';

/// Unpacks the stores of 0.1.0, and what `scan` printed when they were written. Returns the paths of the
/// files.
pub(crate) fn unpack(to: &Path) -> Vec<PathBuf> {
    unpack_archive("esker-v1.tar.zst", to)
}

/// Unpacks the archive of this name. Returns the paths of the files.
pub(crate) fn unpack_archive(name: &str, to: &Path) -> Vec<PathBuf> {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden").join(name);
    let bytes = zstd::decode_all(std::fs::File::open(archive).unwrap()).unwrap();
    let text = |field: &[u8]| String::from_utf8(field.split(|b| *b == 0).next().unwrap().to_vec()).unwrap();
    let mut files = Vec::new();
    // Each file of a tar archive has a header of 512 bytes, and is padded to a multiple of that.
    let mut rest = &bytes[..];
    let mut long_name = None;
    while let Some((header, after)) = rest.split_at_checked(512).filter(|(header, _)| header[0] != 0) {
        let len = usize::from_str_radix(text(&header[124..136]).trim(), 8).unwrap();
        let path = to.join(long_name.take().unwrap_or_else(|| text(&header[..100])));
        if header[156] == LONG_NAME {
            long_name = Some(text(&after[..len]));
        } else if header[156] == DIRECTORY {
            std::fs::create_dir_all(path).unwrap();
        } else {
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(&path, &after[..len]).unwrap();
            files.push(path);
        }
        rest = &after[len.next_multiple_of(512)..];
    }
    files
}
