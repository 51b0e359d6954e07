//! Expiries of plain keyspaces.
//!
//! Values in a plain keyspace are as the user wrote them, with no place for an expiry. So expiries are stored in a second
//! keyspace, named `<name>.expiry`:
//!
//! ```text
//!   key    the key of the plain keyspace
//!   value  ┌──────────────────────────────────┐
//!          │ milliseconds since 1970, u64, LE │
//!          └──────────────────────────────────┘
//! ```
//!
//! Both keyspaces are written in one batch. Invariant: every key with an expiry has a value. The expiry keyspace is created with
//! the first expiry.
//!
//! Most keys have no expiry, and [`ExpiryFilter`] saves the lookup for them. It is a bitmap over the hashes of keys. A bit that
//! is not set means "no expiry". A bit is set before an expiry is written. Bits are cleared only if the expiry keyspace is empty
//! while nobody can write.

use esker::{Db, Keyspace, KeyspaceOptions};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};

/// Suffixes of keyspaces that belong to another keyspace. Such keyspaces are not served.
pub(crate) const RESERVED_SUFFIXES: &[&str] = &[".expiry", ".adopting"];

/// Bits of the filter: 128 KiB.
const FILTER_BITS: usize = 1 << 20;

/// Which keys may have an expiry.
#[derive(Debug)]
pub(crate) struct ExpiryFilter {
    /// How many bits are set. If none is, no key needs a further check.
    set: AtomicU64,
    bits: OnceLock<Box<[AtomicU64]>>,
}

impl ExpiryFilter {
    fn new() -> ExpiryFilter {
        ExpiryFilter { set: AtomicU64::new(0), bits: OnceLock::new() }
    }

    /// Whether no bit is set. Then no key has an expiry.
    pub(crate) fn is_empty(&self) -> bool {
        self.set.load(Ordering::Acquire) == 0
    }

    fn bits(&self) -> &[AtomicU64] {
        self.bits.get_or_init(|| (0..FILTER_BITS / 64).map(|_| AtomicU64::new(0)).collect())
    }

    fn locate(hash: u64) -> (usize, u64) {
        // The highest bits of the hash select the stripe of the lock, so the lowest are used here.
        let bit = hash as usize % FILTER_BITS;
        (bit / 64, 1 << (bit % 64))
    }

    /// Whether the key with this hash may have an expiry.
    pub(crate) fn may_have(&self, hash: u64) -> bool {
        let (word, bit) = ExpiryFilter::locate(hash);
        !self.is_empty() && self.bits().get(word).is_some_and(|w| w.load(Ordering::Acquire) & bit != 0)
    }

    /// Records that the key with this hash is about to get an expiry.
    pub(crate) fn add(&self, hash: u64) {
        let (word, bit) = ExpiryFilter::locate(hash);
        let Some(word) = self.bits().get(word) else { return };
        // The count grows before the bit is set. So another writer that finds the bit set knows that the count is not 0.
        self.set.fetch_add(1, Ordering::AcqRel);
        if word.fetch_or(bit, Ordering::AcqRel) & bit != 0 {
            self.set.fetch_sub(1, Ordering::AcqRel);
        }
    }

    /// Clears all bits. Allowed only if there are no expiries and nobody can write one.
    pub(crate) fn clear(&self) {
        for word in self.bits() {
            word.store(0, Ordering::Release);
        }
        self.set.store(0, Ordering::Release);
    }
}

/// The expiry keyspace of a plain keyspace, and the filter.
#[derive(Debug)]
pub(crate) struct Expiries {
    name: String,
    db: Db,
    keyspace: OnceLock<Keyspace>,
    creating: Mutex<()>,
    pub(crate) filter: ExpiryFilter,
}

impl Expiries {
    /// Opens the expiry keyspace of `keyspace` if it exists, and fills the filter.
    pub(crate) fn open(db: &Db, keyspace: &str) -> esker::Result<Expiries> {
        let name = format!("{keyspace}{}", RESERVED_SUFFIXES[0]);
        let expiries = Expiries {
            db: db.clone(),
            keyspace: OnceLock::new(),
            creating: Mutex::new(()),
            filter: ExpiryFilter::new(),
            name,
        };
        match db.keyspace(&expiries.name) {
            Err(esker::Error::NoSuchKeyspace { .. }) => {}
            other => {
                let expiry_keyspace = other?;
                let mut cursor = expiry_keyspace.cursor()?;
                let mut more = cursor.seek_first()?;
                while more {
                    expiries.filter.add(super::plain::hash(cursor.key()));
                    more = cursor.next()?;
                }
                let _ = expiries.keyspace.set(expiry_keyspace);
            }
        }
        Ok(expiries)
    }

    /// The expiry keyspace, if it exists.
    pub(crate) fn existing(&self) -> Option<&Keyspace> {
        self.keyspace.get()
    }

    /// The expiry keyspace, which is created if it does not exist.
    pub(crate) fn keyspace(&self) -> esker::Result<&Keyspace> {
        if let Some(keyspace) = self.keyspace.get() {
            return Ok(keyspace);
        }
        let _creating = self.creating.lock().unwrap_or_else(PoisonError::into_inner);
        if self.keyspace.get().is_none() {
            let created = self.db.create_keyspace(&self.name, KeyspaceOptions::new())?;
            return Ok(self.keyspace.get_or_init(|| created));
        }
        self.keyspace()
    }
}

/// The expiries of a plain keyspace, for reading without a server.
#[derive(Debug)]
pub(crate) struct ExpiryLookup(Option<Keyspace>);

impl ExpiryLookup {
    /// Opens the expiry keyspace of this keyspace, if it exists.
    pub(crate) fn of(db: &Db, keyspace: &str) -> esker::Result<ExpiryLookup> {
        match db.keyspace(&format!("{keyspace}{}", RESERVED_SUFFIXES[0])) {
            Err(esker::Error::NoSuchKeyspace { .. }) => Ok(ExpiryLookup(None)),
            expiry_keyspace => Ok(ExpiryLookup(Some(expiry_keyspace?))),
        }
    }

    /// Whether the value of this key has expired.
    pub(crate) fn is_expired(&self, key: &[u8], now: u64) -> esker::Result<bool> {
        Ok(self.expires_at(key)?.is_some_and(|at| at <= now))
    }

    /// When the value of this key expires, in milliseconds since 1970.
    pub(crate) fn expires_at(&self, key: &[u8]) -> esker::Result<Option<u64>> {
        let Some(expiry_keyspace) = &self.0 else { return Ok(None) };
        Ok(expiry_keyspace.get(key)?.and_then(|bytes| decode(&bytes)))
    }

    /// Whether a keyspace of this name belongs to another one. `exists` tells which keyspaces there are.
    pub(crate) fn is_name(name: &str, exists: impl Fn(&str) -> bool) -> bool {
        RESERVED_SUFFIXES.iter().any(|suffix| name.strip_suffix(suffix).is_some_and(&exists))
    }
}

/// Encodes an expiry.
pub(crate) fn encode(at: u64) -> [u8; 8] {
    at.to_le_bytes()
}

/// Decodes an expiry. Invalid bytes mean that the key does not expire, so its value is kept.
pub(crate) fn decode(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_le_bytes)
}
