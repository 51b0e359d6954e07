//! [`Identity`]: tells which generations are of the same store. A wrong "same" lets one store's backups push out another's, while a
//! wrong "different" only keeps old generations. So every doubt leads to a new identity, or to none.
//!
//! A store keeps its identity in the file `STORE-ID`, which checkpoints and backups leave out. Two more facts in it reveal other copies:
//!
//! - The [fingerprint](Env::fingerprint) of the file LOCK differs in a copy of the directory, but survives a rename. It is also the
//!   first identity, so that a store has one even if no backup may write to it.
//! - A count of the backups reveals a clone or an older snapshot of the whole volume, as soon as its twin has made a backup to the
//!   same directory.

use crate::fs::Env;
use crate::fs::filename::{LOCK, STORE_ID};
use crate::record::text::{TextFormat, numbers};
use esker_table::key::filter_hash as xxh3;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;

const FORMAT: TextFormat = TextFormat { name: "esker-store-id", version: 1, advice: "remove it" };

/// Whose a generation is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) id: u128,
    /// How many backups the store has begun under this id.
    pub(super) count: u64,
}

impl Identity {
    /// Returns the identity for the next backup of the store in `dir`, and saves it there if `may_write`. `last_count` returns the
    /// count of the newest generation with an id, or 0.
    pub(super) fn next(
        env: &dyn Env,
        dir: &Path,
        may_write: bool,
        last_count: impl FnOnce(u128) -> u64,
    ) -> Option<Identity> {
        let fingerprint = env.fingerprint(&dir.join(LOCK));
        let place = fingerprint.unwrap_or_else(|| xxh3(dir.as_os_str().as_encoded_bytes()));
        let first = fingerprint.map(|fingerprint| Identity { id: u128::from(fingerprint) << 64, count: 0 });
        let saved = || Identity::read(env, dir, place).or(first);
        let own = saved().and_then(|Identity { id, .. }| {
            let last = last_count(id);
            // A bucket has no lock, so another backup of this store may have raised the count meanwhile.
            saved().filter(|own| own.id == id && own.count >= last)
        });
        let Identity { id, count } = own.unwrap_or_else(|| Identity { id: random(), count: 0 });
        let next = Identity { id, count: count.saturating_add(1) };
        let line = format!("store {place} {}", next.encode());
        if may_write && FORMAT.write(env, dir, STORE_ID, [line]).is_ok() { Some(next) } else { own }
    }

    fn read(env: &dyn Env, dir: &Path, place: u64) -> Option<Identity> {
        let mut found = None;
        let read = FORMAT.read(env, &dir.join(STORE_ID), |word, rest| {
            let ([written_at], identity) = numbers(rest).filter(|_| word == "store")?;
            found = Identity::decode(identity).filter(|_| written_at == place);
            Some(())
        });
        read.ok().and(found)
    }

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
