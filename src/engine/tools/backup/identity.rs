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
//! A restored store and a copy also remember their [`Parent`] there.

use crate::error::Result;
use crate::fs::Env;
use crate::fs::filename::{LOCK, STORE_ID};
use crate::record::text::{TextFormat, numbers};
use crate::sync::std_lock;
use esker_table::key::filter_hash as xxh3;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::Mutex;

const FORMAT: TextFormat = TextFormat { name: "esker-store-id", version: 2, advice: "remove it" };

/// Whose a generation is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) id: u128,
    /// How many backups the store has begun under this id.
    pub(super) count: u64,
}

/// The store and the moment that a restored or copied store came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Parent {
    /// The [identity](crate::Generation::identity) of that store.
    pub identity: Option<u128>,
    /// The generation of that store which the restore began with, or which preceded the copy.
    pub generation: u64,
    /// The last write that both stores are known to share.
    pub seqno: u64,
    /// No shared write is later than this, in milliseconds since 1970.
    pub millis: u64,
    /// The last write that the backups had of that store then. Above `seqno` if the restore left writes out.
    pub known_seqno: u64,
}

impl Parent {
    pub(super) fn encode(self) -> String {
        let Parent { identity, generation, seqno, millis, known_seqno } = self;
        let id = identity.map_or_else(|| "unknown".to_owned(), |id| format!("{id:032x}"));
        format!("{generation} {seqno} {millis} {known_seqno} {id}")
    }

    pub(super) fn decode(text: &str) -> Option<Parent> {
        let ([generation, seqno, millis, known_seqno], id) = numbers(text)?;
        let identity = if id == "unknown" { None } else { Some(u128::from_str_radix(id, 16).ok()?) };
        Some(Parent { identity, generation, seqno, millis, known_seqno })
    }

    /// Makes this the parent of the store that is being restored in `dir`.
    pub(super) fn save(self, env: &dyn Env, dir: &Path) -> Result<()> {
        Saved { parent: Some(self), ..Saved::default() }.write(env, dir)
    }
}

/// The content of the file.
#[derive(Clone, Copy, Default)]
struct Saved {
    /// The identity, and the fingerprint of the store that has written it.
    store: Option<(u64, Identity)>,
    parent: Option<Parent>,
    /// How far the store was backed up under that identity. This becomes the parent of a copy.
    reached: Option<Parent>,
}

impl Saved {
    fn write(&self, env: &dyn Env, dir: &Path) -> Result<()> {
        let lines = [
            self.store.map(|(fingerprint, identity)| format!("store {fingerprint} {}", identity.encode())),
            self.parent.map(|parent| format!("parent {}", parent.encode())),
            self.reached.map(|reached| format!("reached {}", reached.encode())),
        ];
        FORMAT.write(env, dir, STORE_ID, lines.into_iter().flatten())
    }
}

/// The file `STORE-ID` of a store.
pub(super) struct IdentityFile<'a> {
    pub(super) env: &'a dyn Env,
    pub(super) dir: &'a Path,
    /// Held while the file is changed. Says whether this opening of the store has saved its identity.
    pub(super) lock: &'a Mutex<bool>,
    /// The last write that the store had at that opening.
    pub(super) opened_with: u64,
}

impl IdentityFile<'_> {
    /// Returns the identity and the parent for the next backup, and saves them if `may_write`. `last_count`
    /// returns the count of the newest generation with an id, or 0.
    pub(super) fn next(
        &self,
        may_write: bool,
        last_count: impl FnOnce(u128) -> Result<u64>,
    ) -> Result<(Option<Identity>, Option<Parent>)> {
        let of_lock = self.env.fingerprint(&self.dir.join(LOCK));
        let fingerprint = of_lock.unwrap_or_else(|| xxh3(self.dir.as_os_str().as_encoded_bytes()));
        let identity_by = |saved: Saved| match saved.store {
            Some((written_by, identity)) if written_by == fingerprint => Some(identity),
            _ => of_lock.map(|of_lock| Identity { id: u128::from(of_lock) << 64, count: 0 }),
        };
        let id = identity_by(self.read()).map(|identity| identity.id);
        let last = id.map_or(Ok(0), last_count)?;
        // A bucket has no lock, so another backup of this store may have changed the file meanwhile.
        let mut was_saved = std_lock(self.lock);
        let mut saved = self.read();
        let own = identity_by(saved).filter(|own| Some(own.id) != id || own.count >= last);
        let Identity { id, count } = own.unwrap_or_else(|| Identity { id: random(), count: 0 });
        let next = Identity { id, count: count.saturating_add(1) };
        if let Some(original) = saved.reached.take_if(|reached| reached.identity != Some(id)) {
            saved.parent = Some(Parent { seqno: original.seqno.min(self.opened_with), ..original });
        }
        saved.store = Some((fingerprint, next));
        let is_saved = may_write && saved.write(self.env, self.dir).is_ok();
        *was_saved |= is_saved;
        Ok((if is_saved { Some(next) } else { own }, saved.parent))
    }

    /// Takes note of how far the store is backed up. After a failure, a copy only counts as a rival.
    pub(super) fn note_reached(&self, reached: Parent) {
        let _alone = std_lock(self.lock);
        let saved = self.read();
        if saved.store.is_some_and(|(_, identity)| Some(identity.id) == reached.identity) {
            let _ = Saved { reached: Some(reached), ..saved }.write(self.env, self.dir);
        }
    }

    /// The identity that the file has, whoever has written it.
    pub(super) fn saved(&self) -> Option<Identity> {
        self.read().store.map(|(_, identity)| identity)
    }

    fn read(&self) -> Saved {
        let mut saved = Saved::default();
        let read = FORMAT.read(self.env, &self.dir.join(STORE_ID), |word, rest| {
            match word {
                "store" => {
                    let ([fingerprint], identity) = numbers(rest)?;
                    saved.store = Some((fingerprint, Identity::decode(identity)?));
                }
                "parent" => saved.parent = Some(Parent::decode(rest)?),
                "reached" => saved.reached = Some(Parent::decode(rest)?),
                _ => return None,
            }
            Some(())
        });
        if read.is_ok() { saved } else { Saved::default() }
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
