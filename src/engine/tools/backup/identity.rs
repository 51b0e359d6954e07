//! [`Identity`]: tells which generations are of the same store. A wrong "same" lets one store's backups push
//! out another's, while a wrong "different" only keeps old generations. So every doubt leads to a new
//! identity, or to none.
//!
//! A store keeps its identity in the file `STORE-ID`, which checkpoints and backups leave out. Two more facts
//! in it reveal other copies:
//!
//! - The [fingerprint](Env::fingerprint) of the file LOCK differs in a copy of the directory, but survives a
//!   rename. It is also the first identity, so that a store has one even if no backup may write to it.
//! - A count of the backups reveals a clone or an older snapshot of the whole volume, as soon as its twin has
//!   made a backup to the same place. So do backed-up writes that the store lacked at an
//!   [opening](Descent::openings).
//!
//! A repaired store may lack any write. So it takes a new identity, and goes on from no backup.
//!
//! A restored store and a copy also remember their [`Descent`].

use super::checksums::Checksums;
use crate::error::Result;
use crate::fs::Env;
use crate::fs::filename::LOCK;
use crate::store::Core;
use crate::store::descent::{Descent, Parent};
use crate::store::openings::Openings;
use crate::store::store_id::{Identity, random};
use crate::sync::std_lock;
use esker_table::key::filter_hash as xxh3;
use std::path::Path;
use std::sync::Mutex;

/// The files `STORE-ID` and `STORE-ORIGIN` of a store.
pub(super) struct IdentityFile<'a> {
    core: &'a Core,
    env: &'a dyn Env,
    dir: &'a Path,
    /// Held while they are changed.
    lock: &'a Mutex<()>,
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

    /// Returns the identity and the parent for the next backup, and saves them if `may_write`.
    /// `is_rolled_back` says whether the place has a past of an id that this store lacks.
    pub(super) fn next(
        &self,
        may_write: bool,
        is_rolled_back: impl FnOnce(u128) -> Result<bool>,
    ) -> Result<(Option<Identity>, Option<Parent>)> {
        let id = self.current()?.map(|identity| identity.id);
        let lost_id = if id.map_or(Ok(false), is_rolled_back)? { id } else { None };
        // A bucket has no lock, so another backup of this store may have changed the file meanwhile.
        let _alone = std_lock(self.lock);
        let before = Descent::read(self.env, self.dir)?;
        // A damaged file may have recorded a rollback.
        let lacks_writes = before.as_ref().is_none_or(|before| self.is_newly_repaired(before));
        let before = before.unwrap_or_default();
        let own = self.current()?.filter(|own| !lacks_writes && Some(own.id) != lost_id);
        let mut descent = if lacks_writes { Descent::default() } else { before.clone() };
        descent.repaired = Some(self.core.recovery.repaired);
        let first = own.filter(|own| own.count == 0);
        if let Some(first) = first {
            // No opening is recorded before the first backup, and a lost past derives the same id.
            descent.openings.add(first, 0);
        }
        let [next, unsaved] =
            descent.openings.next(own.unwrap_or_else(|| Identity { id: random(), count: 0 }));
        // Without its opening, a first count would vouch for all lower ones.
        let is_saved = may_write
            && (first.is_none() || descent.write(self.env, self.dir).is_ok())
            && next.write(self.env, self.dir, self.fingerprint()).is_ok();
        if is_saved && first.is_none() && descent != before {
            // After a failure, the next backup sees the same repair.
            let _ = descent.write(self.env, self.dir);
        }
        let unsaved = own.map(|own| if own.count == 0 { own } else { unsaved });
        Ok((if is_saved { Some(next) } else { unsaved }, self.parent_of(next.id, &descent)))
    }

    fn fingerprint(&self) -> u64 {
        let of_lock = self.env.fingerprint(&self.dir.join(LOCK));
        of_lock.unwrap_or_else(|| xxh3(self.dir.as_os_str().as_encoded_bytes()))
    }

    fn current(&self) -> Result<Option<Identity>> {
        Ok(match Identity::read(self.env, self.dir)? {
            Some((written_by, identity)) if written_by == self.fingerprint() => Some(identity),
            _ => {
                let of_lock = self.env.fingerprint(&self.dir.join(LOCK));
                of_lock.map(|of_lock| Identity { id: u128::from(of_lock) << 64, count: 0 })
            }
        })
    }

    /// The identity and the openings of the store, if it still has this id.
    pub(super) fn past(&self, id: u128) -> Result<Option<(Identity, Openings)>> {
        let _alone = std_lock(self.lock);
        let own = self.current()?.filter(|own| own.id == id);
        Ok(own.zip(Descent::read(self.env, self.dir)?.map(|descent| descent.openings)))
    }

    /// Releases before 0.1.4 have recorded the last repair only with the checksums.
    fn is_newly_repaired(&self, descent: &Descent) -> bool {
        let of_checksums =
            || Checksums::read(self.env, self.dir).0.keys().next().map(|[.., repaired]| *repaired);
        descent.repaired.or_else(of_checksums).is_some_and(|known| known != self.core.recovery.repaired)
    }

    /// What was reached under another id is the past of this store.
    fn parent_of(&self, id: u128, descent: &Descent) -> Option<Parent> {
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
        self.amend(|descent| {
            if let Some(Identity { id, .. }) = self.saved().filter(|saved| Some(saved.id) == reached.identity)
            {
                descent.parent = self.parent_of(id, descent);
                descent.reached = Some(reached);
            }
        });
    }

    /// Takes note that the store shares only the writes up to `shared` with a place. A backup to
    /// another place may have reached later ones.
    pub(super) fn note_rollback(&self, shared: u64) {
        self.amend(|descent| {
            if let Some(reached) = &mut descent.reached {
                reached.seqno = reached.seqno.min(shared);
            }
        });
    }

    /// A failure stops no backup. It can make the store or its copy a rival.
    fn amend(&self, change: impl FnOnce(&mut Descent)) {
        let _alone = std_lock(self.lock);
        let Ok(Some(before)) = Descent::read(self.env, self.dir) else { return };
        let mut descent = before.clone();
        change(&mut descent);
        if descent != before {
            let _ = descent.write(self.env, self.dir);
        }
    }

    /// The identity that the file has, whoever has written it.
    pub(super) fn saved(&self) -> Option<Identity> {
        Identity::read(self.env, self.dir).ok()?.map(|(_, identity)| identity)
    }
}
