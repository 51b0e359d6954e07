//! [`Identity`]: tells which generations are of the same store. A wrong "same" lets one store's backups push out another's, while a
//! wrong "different" only keeps old generations. So every doubt leads to a new identity, or to none.
//!
//! A store keeps its identity in the file `STORE-ID`, which checkpoints and backups leave out. Two more facts in it reveal other copies:
//!
//! - The [fingerprint](Env::fingerprint) of the file LOCK differs in a copy of the directory, but survives a rename. It is also the
//!   first identity, so that a store has one even if no backup may write to it.
//! - A count of the backups reveals a clone or an older snapshot of the whole volume, as soon as its twin has made a backup to the
//!   same directory. So does archived log that the store lacks when it is opened.
//!
//! A repaired store may lack any write. So it takes a new identity, and goes on from no backup.
//!
//! A restored store and a copy also remember their [`Descent`].

use super::checksums::Checksums;
use crate::error::Result;
use crate::fs::Env;
use crate::fs::filename::{LOCK, STORE_ID};
use crate::record::text::{TextFormat, numbers};
use crate::store::Core;
use crate::store::descent::{Descent, Parent};
use crate::sync::std_lock;
use esker_table::key::filter_hash as xxh3;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::Mutex;

const FORMAT: TextFormat = TextFormat { name: "esker-store-id", version: 1, advice: "remove it" };

/// Whose a generation is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) id: u128,
    /// How many backups the store has begun under this id.
    pub(super) count: u64,
}

/// The files `STORE-ID` and `STORE-ORIGIN` of a store.
pub(super) struct IdentityFile<'a> {
    core: &'a Core,
    env: &'a dyn Env,
    dir: &'a Path,
    /// Held while they are changed. Says whether this opening of the store was compared with its log archive.
    lock: &'a Mutex<bool>,
    /// The last write that the store had at this opening.
    opened_with: u64,
}

impl<'a> IdentityFile<'a> {
    /// Those in `dir`, which has the store of `core` or its original.
    pub(super) fn new(core: &'a Core, dir: &'a Path) -> IdentityFile<'a> {
        IdentityFile {
            core,
            env: &*core.store.env,
            dir,
            lock: &core.locks.identity,
            opened_with: core.opened.1,
        }
    }

    /// Returns the identity and the parent for the next backup, and saves them if `may_write`. `last_count`
    /// returns the count of the newest generation with an id, or 0.
    pub(super) fn next(
        &self,
        may_write: bool,
        last_count: impl FnOnce(u128) -> Result<u64>,
    ) -> Result<(Option<Identity>, Option<Parent>)> {
        let of_lock = self.env.fingerprint(&self.dir.join(LOCK));
        let fingerprint = of_lock.unwrap_or_else(|| xxh3(self.dir.as_os_str().as_encoded_bytes()));
        let current = || match self.read() {
            Some((written_by, identity)) if written_by == fingerprint => Some(identity),
            _ => of_lock.map(|of_lock| Identity { id: u128::from(of_lock) << 64, count: 0 }),
        };
        let id = current().map(|identity| identity.id);
        let last = id.map_or(Ok(0), last_count)?;
        // A bucket has no lock, so another backup of this store may have changed the file meanwhile.
        let _alone = std_lock(self.lock);
        let before = Descent::read(self.env, self.dir);
        let is_repaired = self.is_newly_repaired(&before);
        let own = current().filter(|own| !is_repaired && (Some(own.id) != id || own.count >= last));
        let Identity { id, count } = own.unwrap_or_else(|| Identity { id: random(), count: 0 });
        let next = Identity { id, count: count.saturating_add(1) };
        let line = format!("store {fingerprint} {}", next.encode());
        let is_saved = may_write && FORMAT.write(self.env, self.dir, STORE_ID, [line]).is_ok();
        let mut descent = if is_repaired { Descent::default() } else { before };
        descent.repaired = Some(self.core.recovery.repaired);
        if is_saved && descent != before {
            // After a failure, the next backup sees the same repair.
            let _ = descent.write(self.env, self.dir);
        }
        Ok((if is_saved { Some(next) } else { own }, self.parent_of(id, descent)))
    }

    /// Releases before 0.1.4 have recorded the last repair only with the checksums.
    fn is_newly_repaired(&self, descent: &Descent) -> bool {
        let of_checksums =
            || Checksums::read(self.env, self.dir).0.keys().next().map(|[.., repaired]| *repaired);
        descent.repaired.or_else(of_checksums).is_some_and(|known| known != self.core.recovery.repaired)
    }

    /// What was reached under another id is the past of this store.
    fn parent_of(&self, id: u128, descent: Descent) -> Option<Parent> {
        let original = descent.reached.filter(|reached| reached.identity != Some(id));
        original
            .map(|original| {
                let seqno = original.seqno.min(self.opened_with);
                Parent { seqno, known_seqno: seqno, ..original }
            })
            .or(descent.parent)
    }

    /// Takes note of how far the store is backed up.
    pub(super) fn note_reached(&self, reached: Parent) {
        self.amend(|descent, _| {
            if let Some(Identity { id, .. }) = self.saved().filter(|saved| Some(saved.id) == reached.identity)
            {
                descent.parent = self.parent_of(id, *descent);
                descent.reached = Some(reached);
            }
        });
    }

    /// Takes note that the store shares only the writes up to `shared` with its log archive. A backup to
    /// another place may have reached later ones.
    pub(super) fn note_rollback(&self, shared: u64) {
        self.amend(|descent, _| {
            if let Some(reached) = &mut descent.reached {
                reached.seqno = reached.seqno.min(shared);
            }
        });
    }

    /// The last write that the store's log archive may have. `None` once that has been compared.
    pub(super) fn most_archived(&self) -> Option<u64> {
        let is_compared = std_lock(self.lock);
        if *is_compared {
            return None;
        }
        // A reader or a checkpoint may be behind the archive.
        let own = (!self.core.read_only).then_some(self.opened_with);
        Descent::read(self.env, self.dir).opened_with.into_iter().chain(own).min()
    }

    /// From now on the store may archive later writes.
    pub(super) fn note_compared(&self) {
        self.amend(|descent, is_compared| {
            *is_compared = true;
            descent.opened_with = None;
        });
    }

    /// A failure stops no backup. It can make the store or its copy a rival.
    fn amend(&self, change: impl FnOnce(&mut Descent, &mut bool)) {
        let mut is_compared = std_lock(self.lock);
        let before = Descent::read(self.env, self.dir);
        let mut descent = before;
        change(&mut descent, &mut is_compared);
        if descent != before {
            let _ = descent.write(self.env, self.dir);
        }
    }

    /// The identity that the file has, whoever has written it.
    pub(super) fn saved(&self) -> Option<Identity> {
        self.read().map(|(_, identity)| identity)
    }

    /// The fingerprint of the store that has written the file, and its identity.
    fn read(&self) -> Option<(u64, Identity)> {
        let mut found = None;
        let read = FORMAT.read(self.env, &self.dir.join(STORE_ID), |word, rest| {
            let ([fingerprint], identity) = numbers(rest).filter(|_| word == "store")?;
            found = Some((fingerprint, Identity::decode(identity)?));
            Some(())
        });
        read.ok().and(found)
    }
}

impl Identity {
    pub(super) fn encode(self) -> String {
        format!("{} {:032x}", self.count, self.id)
    }

    pub(super) fn decode(text: &str) -> Option<Identity> {
        let ([count], id) = numbers(text)?;
        Some(Identity { id: u128::from_str_radix(id, 16).ok()?, count })
    }
}

/// The standard library seeds its hashers from the system's randomness. Clones of a running process share the seed.
pub(super) fn random() -> u128 {
    let half = || u128::from(RandomState::new().hash_one((std::time::SystemTime::now(), std::process::id())));
    half() << 64 | half()
}
