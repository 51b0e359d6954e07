//! [`Descent`]: what a store remembers of where it came from, in the file `STORE-ORIGIN`.

use super::openings::{Opening, Openings};
use super::store_id::Identity;
use crate::error::{Error, Result};
use crate::fs::Env;
use crate::fs::filename::{STORE_ID, STORE_ORIGIN};
use crate::record::text::{TextFormat, numbers};
use std::path::Path;

const FORMAT: TextFormat = TextFormat { name: "esker-store-origin", version: 1, advice: "remove it" };

/// The store and the moment that a restored or copied store came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Parent {
    /// The [identity](crate::tools::Generation::identity) of that store.
    pub identity: Option<u128>,
    /// A generation of that store: the one which the restore began with, or which preceded the copy. If the
    /// restore went back to an ancestor of that store, its newest.
    pub generation: u64,
    /// The last write that both stores are known to share.
    pub seqno: u64,
    /// No shared write is later than this, in milliseconds since 1970.
    pub millis: u64,
    /// The last write that the backups had of that store then. Above `seqno` if the restore left writes out.
    pub known_seqno: u64,
}

impl Parent {
    pub(crate) fn encode(self) -> String {
        let Parent { identity, generation, seqno, millis, known_seqno } = self;
        let id = identity.map_or_else(|| "unknown".to_owned(), |id| format!("{id:032x}"));
        format!("{generation} {seqno} {millis} {known_seqno} {id}")
    }

    pub(crate) fn decode(text: &str) -> Option<Parent> {
        let ([generation, seqno, millis, known_seqno], id) = numbers(text)?;
        let identity = if id == "unknown" { None } else { Some(u128::from_str_radix(id, 16).ok()?) };
        Some(Parent { identity, generation, seqno, millis, known_seqno })
    }

    /// Makes this the parent of the store that is being restored in `dir`.
    pub(crate) fn save(self, env: &dyn Env, dir: &Path) -> Result<()> {
        Descent { parent: Some(self), ..Descent::default() }.write(env, dir)
    }
}

/// The content of the file.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Descent {
    pub(crate) parent: Option<Parent>,
    /// How far the store was backed up. This becomes the parent of a copy.
    pub(crate) reached: Option<Parent>,
    pub(crate) openings: Openings,
    /// The [last repair](crate::stats::RecoveryReport::repaired) before the last backup, or in what was
    /// restored.
    pub(crate) repaired: Option<u64>,
}

impl Descent {
    /// Remembers a writable opening before its first write. A disk that was rolled back shows only now: later
    /// writes take the numbers of the lost ones. Writes nothing for a store that was neither backed up nor
    /// restored.
    pub(super) fn note_opening(env: &dyn Env, dir: &Path, last_seqno: u64, repaired: u64) -> Result<()> {
        let names = env.read_dir(dir).map_err(|error| Error::io(dir, "list", error))?;
        let has = |file: &str| names.iter().any(|name| name == file);
        let before = if has(STORE_ORIGIN) { Descent::read(env, dir) } else { Ok(Some(Descent::default())) };
        let identity = if has(STORE_ID) { Identity::read(env, dir) } else { Ok(None) };
        let (Ok(Some(before)), Ok(identity)) = (before, identity) else {
            // This opening cannot be recorded, so the next backup must begin a new history.
            crate::fs::remove_if_there(env, &dir.join(STORE_ID))?;
            return env.sync_dir(dir).map_err(|error| Error::io(dir, "sync", error));
        };
        let mut descent = before.clone();
        if let Some((_, own)) = identity {
            descent.openings.add(own, last_seqno);
        }
        if descent.parent.is_some() {
            descent.repaired.get_or_insert(repaired);
        }
        if descent == before { Ok(()) } else { descent.write(env, dir) }
    }

    /// `None` if the file is damaged. A missing one counts as empty.
    pub(crate) fn read(env: &dyn Env, dir: &Path) -> Result<Option<Descent>> {
        let mut descent = Descent::default();
        let read = FORMAT.read(env, &dir.join(STORE_ORIGIN), |word, rest| {
            match word {
                "parent" => descent.parent = Some(Parent::decode(rest)?),
                "reached" => descent.reached = Some(Parent::decode(rest)?),
                "opened" => descent.openings.0.push(Opening::decode(rest)?),
                "repaired" => descent.repaired = Some(rest.parse().ok()?),
                _ => return None,
            }
            Some(())
        });
        match read {
            Err(error @ Error::Io { .. }) => Err(error),
            read => Ok(read.is_ok().then_some(descent)),
        }
    }

    pub(crate) fn write(&self, env: &dyn Env, dir: &Path) -> Result<()> {
        let lines = [
            self.parent.map(|parent| format!("parent {}", parent.encode())),
            self.reached.map(|reached| format!("reached {}", reached.encode())),
            self.repaired.map(|repaired| format!("repaired {repaired}")),
        ];
        let openings = self.openings.0.iter().map(|opening| format!("opened {}", opening.encode()));
        FORMAT.write(env, dir, STORE_ORIGIN, lines.into_iter().flatten().chain(openings))
    }
}
