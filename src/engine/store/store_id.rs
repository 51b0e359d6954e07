//! [`Identity`]: the id of a store and the count of its backups, in the file `STORE-ID`.

use crate::error::{Error, Result};
use crate::fs::Env;
use crate::fs::filename::STORE_ID;
use crate::record::text::{TextFormat, numbers};
use std::hash::{BuildHasher, RandomState};
use std::path::Path;

const FORMAT: TextFormat = TextFormat { name: "esker-store-id", version: 1, advice: "remove it" };

/// Whose a generation is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) id: u128,
    /// Rises with each backup that the store begins under this id.
    pub(crate) count: u64,
}

impl Identity {
    /// The fingerprint of the store that has written the file, and its identity. `None` if it is missing or
    /// damaged.
    pub(crate) fn read(env: &dyn Env, dir: &Path) -> Result<Option<(u64, Identity)>> {
        let mut found = None;
        let read = FORMAT.read(env, &dir.join(STORE_ID), |word, rest| {
            let ([fingerprint], identity) = numbers(rest).filter(|_| word == "store")?;
            found = Some((fingerprint, Identity::decode(identity)?));
            Some(())
        });
        match read {
            Err(error @ Error::Io { .. }) => Err(error),
            read => Ok(read.ok().and(found)),
        }
    }

    pub(crate) fn write(self, env: &dyn Env, dir: &Path, fingerprint: u64) -> Result<()> {
        FORMAT.write(env, dir, STORE_ID, [format!("store {fingerprint} {}", self.encode())])
    }

    pub(crate) fn encode(self) -> String {
        format!("{} {:032x}", self.count, self.id)
    }

    pub(crate) fn decode(text: &str) -> Option<Identity> {
        let ([count], id) = numbers(text)?;
        Some(Identity { id: u128::from_str_radix(id, 16).ok()?, count })
    }
}

/// The standard library seeds its hashers from the system's randomness. Clones of a running process share the
/// seed.
pub(crate) fn random() -> u128 {
    let half = || u128::from(RandomState::new().hash_one((std::time::SystemTime::now(), std::process::id())));
    half() << 64 | half()
}
