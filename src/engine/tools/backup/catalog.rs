//! [`Catalog`]: the list of the files of a [`Generation`].

use super::pool::Stored;
use super::storage::Storage;
use super::warning::RestoreWarning;
use crate::error::Result;
use crate::fs::filename::{CURRENT, is_key_file};
use crate::record::text::{TextFormat, numbers};
use crate::sorted::FlatMap;
use crate::store::descent::Parent;
use crate::store::store_id::Identity;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The subdirectory that holds the catalogs.
pub(super) const GENERATIONS: &str = "generations";

const FORMAT: TextFormat = TextFormat {
    name: "esker-backup",
    version: 5,
    advice: "this generation cannot be restored: use another; removing this one may also remove the log after it",
};

/// The lines of a catalog up to its archive have fewer bytes than this, besides the path of the store.
const HEAD_WITHOUT_PATH: usize = 512;

/// A complete backup of a store at one moment, or of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Generation {
    /// The generation's number: one more than the highest number in the directory when the backup began.
    /// Numbers start at 1.
    pub number: u64,
    /// When the backup began, and took the state of its store, in milliseconds since 1970.
    pub created_millis: u64,
    /// The sequence number of the last write in it. 0 for a cluster.
    pub seqno: u64,
    /// The absolute path of the store. Control characters and bytes that are not UTF-8 are replaced.
    /// `cluster` for a cluster.
    pub store: PathBuf,
    /// The same for all generations of one store or cluster. A store keeps its identity when its directory is
    /// renamed. A copy, a checkpoint or a restored store gets another one. `None` if unknown, as in all
    /// generations that release 0.1.1 made.
    pub identity: Option<u128>,
    /// Where its store came from, if that was restored or copied. Releases before 0.1.4 did not record it.
    pub parent: Option<Parent>,
    /// The nodes whose stores it holds, ascending. Empty unless it is of a cluster.
    pub nodes: Vec<String>,
    /// Whether it lacks some of its cluster's data.
    pub is_partial: bool,
    /// Whether a store in it is [encrypted](crate::encryption). It opens with the master key that it had when
    /// the backup began.
    pub is_encrypted: bool,
    /// A text that describes its cluster. The engine does not interpret it.
    pub state: String,
    /// Whether a [continuous backup](crate::Db::back_up_continuously) has made it, so that later writes may
    /// follow it.
    pub is_continued: bool,
    /// The number of its files in the directory. A log segment may take several.
    pub files: u64,
    /// Their size in bytes, including the files that it shares with other generations.
    pub bytes: u64,
    /// In the result of [`Backups::restore`](crate::tools::Backups::restore): what the store may lack.
    /// Otherwise empty.
    pub warnings: Vec<RestoreWarning>,
}

impl Generation {
    /// The parent of a store that has this generation, and its later writes up to `seqno` at the time
    /// `millis`.
    pub(super) fn as_parent(&self, seqno: u64, millis: u64) -> Parent {
        Parent { identity: self.identity, generation: self.number, seqno, millis, known_seqno: seqno }
    }
}

/// The files of a store by name, each with its pieces in order.
pub(super) type Files = BTreeMap<String, Vec<Stored>>;

/// What a catalog says besides its files. See [`Generation`].
#[derive(Default)]
pub(super) struct Head {
    pub(super) number: u64,
    pub(super) created_millis: u64,
    pub(super) seqno: u64,
    pub(super) store: String,
    pub(super) identity: Option<Identity>,
    pub(super) parent: Option<Parent>,
    pub(super) is_partial: bool,
    pub(super) state: String,
    pub(super) archive: Option<u128>,
    pub(super) has_new_lifetimes: bool,
}

/// A generation and its files.
#[derive(Debug)]
pub(super) struct Catalog {
    pub(super) generation: Generation,
    pub(super) identity: Option<Identity>,
    /// The [archive](super::archive) that has the writes after it.
    pub(super) archive: Option<u128>,
    /// Whether a time to live or a FIFO limit was changed after its last write.
    pub(super) has_new_lifetimes: bool,
    /// The stores by node. The only one in the generation of a store has the name [`NO_NODE`].
    pub(super) stores: FlatMap<String, Files>,
}

pub(super) const NO_NODE: &str = "";

pub(super) fn is_node_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

fn file_name(number: u64) -> String {
    format!("{number:06}")
}

/// The name of a catalog among all files of the backups.
pub(super) fn full_name(number: u64) -> String {
    format!("{GENERATIONS}/{}", file_name(number))
}

/// The number of the generation whose catalog has this [`full_name`].
pub(super) fn number_of(name: &str) -> Option<u64> {
    let number = name.strip_prefix(GENERATIONS)?.get(1..)?.parse().ok()?;
    (full_name(number) == name).then_some(number)
}

/// The numbers of the generations, ascending.
pub(super) fn list(storage: &Storage) -> Result<Vec<u64>> {
    let names = storage.list(GENERATIONS)?.into_iter();
    let mut numbers =
        Vec::from_iter(names.filter_map(|(name, _)| number_of(&format!("{GENERATIONS}/{name}"))));
    numbers.sort_unstable();
    Ok(numbers)
}

/// Whether the catalog of `generation` still exists. Another backup may have taken its number since, but not
/// its log archive. Reads only the first lines, because a large store has megabytes of them.
pub(super) fn is_in_archive(storage: &Storage, generation: &Generation, archive: u128) -> Result<bool> {
    let len = generation.store.as_os_str().len() + HEAD_WITHOUT_PATH;
    let head = storage.read_start(&full_name(generation.number), Some(len as u64))?.unwrap_or_default();
    Ok(head.split(|byte| *byte == b'\n').any(|line| line == archive_line(archive).as_bytes()))
}

fn archive_line(archive: u128) -> String {
    format!("trail {archive:032x}")
}

impl Catalog {
    pub(super) fn new(head: Head, stores: FlatMap<String, Files>) -> Catalog {
        let Head { number, created_millis, seqno, store, identity, parent, is_partial, state, .. } = head;
        let Head { archive, has_new_lifetimes, .. } = head;
        let pieces = || stores.values().flat_map(Files::values).flatten();
        let generation = Generation {
            number,
            created_millis,
            seqno,
            store: store.replace(char::is_control, "\u{fffd}").into(),
            identity: identity.map(|identity| identity.id),
            parent,
            nodes: stores.keys().filter(|node| *node != NO_NODE).cloned().collect(),
            is_partial,
            is_encrypted: pieces().any(|piece| is_key_file(&piece.name)),
            state,
            is_continued: archive.is_some(),
            files: pieces().count() as u64,
            bytes: pieces().fold(0u64, |sum, piece| sum.saturating_add(piece.len)),
            warnings: Vec::new(),
        };
        Catalog { generation, identity, archive, has_new_lifetimes, stores }
    }

    /// All files of the pool that the generation needs.
    pub(super) fn pieces(&self) -> impl Iterator<Item = &Stored> {
        self.stores.values().flat_map(Files::values).flatten()
    }

    /// Reads a catalog. `None` if there is no such generation.
    pub(super) fn read(storage: &Storage, number: u64) -> Result<Option<Catalog>> {
        let (name, mut read) = (full_name(number), Reading::default());
        let Some(bytes) = storage.read(&name)? else { return Ok(None) };
        let path = storage.path(&name);
        FORMAT.parse(&path, &bytes, |word, rest| read.line(word, rest))?;
        let Reading { head, stores, .. } = read;
        let has_stores = !stores.is_empty() && stores.values().all(|files| files.contains_key(CURRENT));
        if head.number == number && has_stores {
            Ok(Some(Catalog::new(head, stores)))
        } else {
            Err(FORMAT.damaged(&path, 0, "it is not the catalog of this generation"))
        }
    }

    /// Writes the catalog to a directory, which completes the generation.
    pub(super) fn write(&self, storage: &Storage) -> Result<()> {
        let (dir, name) = (storage.path(GENERATIONS), file_name(self.generation.number));
        FORMAT.write(&*storage.env, &dir, &name, self.lines())
    }

    /// The content of its file.
    pub(super) fn encode(&self) -> String {
        FORMAT.encode(self.lines())
    }

    fn lines(&self) -> Vec<String> {
        let Generation { number, created_millis, seqno, store, is_partial, state, .. } = &self.generation;
        let mut lines = vec![format!("generation {number} {created_millis} {seqno} {}", store.display())];
        lines.extend(self.identity.map(|identity| format!("identity {}", identity.encode())));
        lines.extend(self.archive.map(archive_line));
        lines.extend(self.generation.parent.map(|parent| format!("parent {}", parent.encode())));
        if self.has_new_lifetimes {
            lines.push("lifetimes changed".to_owned());
        }
        if !self.stores.contains_key(NO_NODE) {
            lines.push(format!("cluster {} {state}", u8::from(*is_partial)));
        }
        for (node, files) in &self.stores {
            if node != NO_NODE {
                lines.push(format!("node {node}"));
            }
            let line = |Stored { name, len, digest, .. }: &Stored| format!("file {len} {digest} {name}");
            lines.extend(files.values().flatten().map(line));
        }
        lines
    }
}

/// The lines of a catalog so far.
#[derive(Default)]
struct Reading {
    head: Head,
    stores: FlatMap<String, Files>,
    /// The node to which the next files belong.
    node: String,
}

impl Reading {
    /// Returns `None` if the line is not valid.
    fn line(&mut self, word: &str, rest: &str) -> Option<()> {
        let head = &mut self.head;
        match word {
            "generation" => {
                let (numbers, store) = numbers(rest)?;
                ([head.number, head.created_millis, head.seqno], head.store) = (numbers, store.to_owned());
            }
            "identity" => head.identity = Some(Identity::decode(rest)?),
            "trail" => head.archive = Some(u128::from_str_radix(rest, 16).ok()?),
            "parent" => head.parent = Some(Parent::decode(rest)?),
            "lifetimes" if rest == "changed" => head.has_new_lifetimes = true,
            "cluster" => {
                let ([is_partial], state) = numbers(rest)?;
                (head.is_partial, head.state) = (is_partial != 0, state.to_owned());
            }
            "node" if is_node_name(rest) => rest.clone_into(&mut self.node),
            "file" => {
                let ([len], rest) = numbers(rest)?;
                let (digest, name) = rest.split_once(' ')?;
                let pieces =
                    self.stores.entry(self.node.clone()).or_default().entry(name.to_owned()).or_default();
                pieces.push(Stored::new(name, pieces.last().map_or(0, Stored::end), len, digest)?);
            }
            _ => return None,
        }
        Some(())
    }
}
