//! Recognises the directories and tables of other storage engines, so that Esker names the engine and changes
//! nothing there.
//!
//! LevelDB, RocksDB and Pebble name many files as Esker does. To Esker, their directories look like damaged
//! stores, and a repair would ruin them. The first of these signs decides whose a directory is:
//!
//! 1. Esker's: a log segment, and no name that is typical of another engine. So an ordinary opening reads
//!    nothing here.
//! 2. Esker's: a CURRENT with a checksum, which the others lack.
//! 3. Another engine's: a MANIFEST that begins with an intact record of LevelDB's log format.
//! 4. Esker's: any file with one of Esker's magic numbers. So a damaged store stays repairable, whatever lies
//!    beside it.
//! 5. Another engine's: typical names, or the magic number of a table.

use super::Env;
use super::filename::{FileName, LOST_AND_FOUND, is_side_file};
use crate::error::{Error, Result};
use esker_table::Slice;
use esker_table::codec::checksum::crc32c;
use std::io;
use std::path::Path;

/// Engines, each with names that its directory has together. `#` stands for digits, and `*` for any end. The
/// first match counts.
const NAMES: &[(&str, &[&str])] = &[
    ("Pebble", &["marker.manifest.*"]),
    ("Pebble", &["marker.format-version.*"]),
    ("RocksDB", &["OPTIONS-#"]),
    ("RocksDB", &["IDENTITY", "CURRENT"]),
    ("LevelDB", &["#.ldb"]),
    (LEVELDB_FAMILY, &["#.log", "CURRENT"]),
    ("Badger", &["KEYREGISTRY"]),
    ("Badger", &["#.vlog"]),
    ("LMDB", &["data.mdb"]),
    ("fjall", &["version", "keyspaces"]),
    ("fjall", &["version", "journals"]),
    ("sled", &["conf", "db"]),
    ("Redis", &["dump.rdb"]),
    ("Redis", &["appendonlydir"]),
];

/// The last eight bytes of other engines' tables, as little-endian numbers.
const TABLE_MAGIC: &[(&str, u64)] = &[
    (LEVELDB_FAMILY, 0xdb47_7524_8b80_fb57),
    ("RocksDB", 0x88e2_41b7_85f4_cff7),
    ("Pebble", 0xb3aa_9ff0_b3aa_9ff0),
];

/// The name for files that several engines write alike.
const LEVELDB_FAMILY: &str = "LevelDB or RocksDB";

/// LevelDB's logs consist of blocks of this size, and no record crosses the end of a block.
const LEVELDB_BLOCK: u64 = 32 << 10;

/// The start of Esker's log segments and MANIFESTs.
const LOG_MAGIC: &[u8] = b"ESKERLOG";

/// Refuses the directory `dir`, which holds `names`, if it belongs to another engine. Only reads.
///
/// # Errors
/// `NotEmpty`, with the name of the engine if it is known. `Io`.
pub(crate) fn refuse(env: &dyn Env, dir: &Path, names: &[String]) -> Result<()> {
    let is_being_replaced = names.iter().any(|name| name == super::filename::NEW_STORE)
        && ends(env, &FileName::Current.path(dir)).is_ok_and(|(head, _)| head.starts_with(b"Esker is "));
    let what = match owner(env, dir, names)? {
        _ if is_being_replaced => {
            "a take-over or a restore has not finished; open the store with the program that began it"
                .to_owned()
        }
        Owner::Esker => return Ok(()),
        Owner::Other(engine) => {
            let import = if LEVELDB_FAMILY.contains(engine) {
                ", or make a store of Esker from it with `esker import`"
            } else {
                ""
            };
            format!(
                "this is a store of {engine}, not of Esker, and nothing in it was changed; give another directory{import}"
            )
        }
        Owner::Unknown(name) => format!(
            "none of its files has Esker's format, and `{name}` may belong to another engine, so nothing was changed; give \
             another directory, or move that file away if this was a store of Esker"
        ),
    };
    Err(Error::NotEmpty { path: dir.to_owned(), what })
}

/// Like [`refuse`], for a path that need not exist or be a directory.
pub(crate) fn refuse_at(env: &dyn Env, path: &Path) -> Result<()> {
    env.read_dir(path).map_or(Ok(()), |names| refuse(env, path, &names))
}

/// Names the engine that wrote the file at `path`, unless that is Esker or cannot be told.
pub(crate) fn engine_of_file(env: &dyn Env, path: &Path) -> Option<&'static str> {
    let (head, tail) = ends(env, path).ok()?;
    if is_of_esker(&head, &tail) {
        return None;
    }
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let by_content = table_of(&tail).or(is_leveldb_log(&head).then_some(LEVELDB_FAMILY));
    match owner(env, dir, &env.read_dir(dir).unwrap_or_default()) {
        Ok(Owner::Other(engine)) if by_content.is_none_or(|found| found == LEVELDB_FAMILY) => Some(engine),
        _ => by_content,
    }
}

enum Owner<'a> {
    /// Or nobody.
    Esker,
    Other(&'static str),
    /// Some names are like Esker's, but no content is, and Esker does not use this name.
    Unknown(&'a str),
}

fn owner<'a>(env: &dyn Env, dir: &Path, names: &'a [String]) -> Result<Owner<'a>> {
    let has = |pattern: &&str| names.iter().any(|name| fits(name, pattern));
    let named = NAMES.iter().find(|(_, patterns)| patterns.iter().all(has)).map(|(engine, _)| *engine);
    let mut files: Vec<FileName> = names.iter().filter_map(|name| FileName::parse(name)).collect();
    if named.is_none() && files.iter().any(|file| matches!(file, FileName::Wal(_))) {
        return Ok(Owner::Esker);
    }
    // Opening LOCK could release a lock that another engine holds in this process. See fcntl(2).
    files.retain(|file| !matches!(file, FileName::Lock | FileName::CurrentTmp));
    // The order is CURRENT, the MANIFESTs, the log, the tables.
    files.sort_unstable();
    let mut by_content = None;
    for file in &files {
        let (head, tail) = match ends(env, &file.path(dir)) {
            // The engine may be running.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            read => read.map_err(|error| Error::io(&file.path(dir), "read", error))?,
        };
        match file {
            FileName::Manifest(_) if is_leveldb_log(&head) => {
                return Ok(Owner::Other(named.unwrap_or(LEVELDB_FAMILY)));
            }
            // A MANIFEST with a higher number may still be another engine's.
            FileName::Manifest(_) if head.starts_with(LOG_MAGIC) => by_content = Some(Owner::Esker),
            _ if is_of_esker(&head, &tail) => return Ok(Owner::Esker),
            _ => {
                by_content =
                    by_content.or(table_of(&tail).map(|engine| Owner::Other(named.unwrap_or(engine))))
            }
        }
    }
    // Esker marks a directory that it fills with a file `unfinished-...`.
    let is_strange = |name: &&String| {
        FileName::parse(name).is_none()
            && !is_side_file(name)
            && !name.starts_with("unfinished-")
            && *name != LOST_AND_FOUND
    };
    let stranger = names.iter().find(is_strange).filter(|_| files.iter().any(|file| file.number().is_some()));
    let found = by_content.or(named.map(Owner::Other)).or(stranger.map(|name| Owner::Unknown(name)));
    Ok(found.unwrap_or(Owner::Esker))
}

fn fits(name: &str, pattern: &str) -> bool {
    if let Some((start, end)) = pattern.split_once('#') {
        let digits = name.strip_prefix(start).and_then(|rest| rest.strip_suffix(end));
        return digits.is_some_and(|digits| digits.len() >= 6 && digits.bytes().all(|b| b.is_ascii_digit()));
    }
    pattern.strip_suffix('*').map_or(name == pattern, |start| name.starts_with(start))
}

/// Reads the first block and the last eight bytes of a file.
fn ends(env: &dyn Env, path: &Path) -> io::Result<(Slice, Slice)> {
    let file = env.open(path)?;
    let (head, tail) = (file.len().min(LEVELDB_BLOCK), file.len().min(8));
    Ok((file.read(0, head as usize)?, file.read(file.len() - tail, tail as usize)?))
}

fn is_of_esker(head: &[u8], tail: &[u8]) -> bool {
    head.starts_with(LOG_MAGIC) || tail == esker_table::footer::MAGIC || is_current_of_esker(head)
}

fn is_current_of_esker(bytes: &[u8]) -> bool {
    let name = bytes.split(|byte| *byte == b' ').next().unwrap_or_default();
    name.starts_with(b"MANIFEST-") && bytes[name.len()..] == *format!(" {:08x}\n", crc32c(name)).as_bytes()
}

fn table_of(tail: &[u8]) -> Option<&'static str> {
    TABLE_MAGIC.iter().find(|(_, magic)| magic.to_le_bytes() == tail).map(|(engine, _)| *engine)
}

/// A record of LevelDB has a masked CRC32C of its type and payload, the payload's length in two bytes, the
/// type, and the payload.
fn is_leveldb_log(head: &[u8]) -> bool {
    let Some((&[a, b, c, d, low, high], rest)) = head.split_first_chunk() else { return false };
    let masked = |record| crc32c(record).rotate_right(15).wrapping_add(0xa282_ead8);
    rest.get(..=usize::from(u16::from_le_bytes([low, high]))).map(masked)
        == Some(u32::from_le_bytes([a, b, c, d]))
}
