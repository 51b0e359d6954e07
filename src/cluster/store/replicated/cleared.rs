//! Clearing a keyspace without a write for each key.
//!
//! A *clear* deletes all writes that a clock (a version vector) covers. The store saves only this clock, so
//! the cost does not depend on the number of keys. When the store reads a key, it joins this clock into the
//! key's clock, even if the key has no record. So the covered writes count as replaced, and readers do not
//! see them. If an absent replica, a hint or a repair brings a covered write back, the store drops it. The
//! store removes the cleared records later, in batches.

use crate::causality::{Dot, SiblingSet};
use crate::store::failure::Result;
use crate::store::layout::TOKEN_LEN;
use crate::store::lock::{read_locked, write_locked};
use crate::store::record::{self, HeadRecord, newest};
use esker::{Db, Error, Keyspace, Writable, WriteBatch};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, RwLock};

/// The key under which the store saves the clock of the clears. It is in `NAME.bodies`, the engine keyspace
/// of the separate values. It cannot collide with the key of a value, because those keys are longer.
pub(crate) const CLEARED: &[u8] = b"cleared";

/// A marker key in `NAME.bodies`. It exists while records may still contain cleared writes.
pub(crate) const UNTIDY: &[u8] = b"untidy";

/// A marker key in `NAME.bodies`. It exists while the digests stored in tables may be wrong. They become
/// wrong when records are removed instead of overwritten: by a clear, by healing, or with a damaged table.
pub(crate) const DELETED: &[u8] = b"deleted";

/// The keys in `NAME.bodies` that do not belong to a value, in ascending order.
pub(crate) const MARKS: [&[u8]; 3] = [CLEARED, DELETED, UNTIDY];

const _: () = assert!(CLEARED.len() < TOKEN_LEN && UNTIDY.len() < TOKEN_LEN && DELETED.len() < TOKEN_LEN);

/// What has been cleared in a keyspace, kept as a sibling set with a clock and no siblings. Most keyspaces
/// were never cleared.
#[derive(Debug, Default)]
pub(crate) struct Cleared {
    any: AtomicBool,
    set: RwLock<Arc<SiblingSet>>,
    /// Whether records may contain cleared writes.
    untidy: AtomicBool,
    /// The records before this storage key were tidied after the last clear.
    pub(crate) tidied_to: Mutex<Vec<u8>>,
    /// Serializes writes and deletes of the key [`DELETED`].
    pub(super) marking: Mutex<()>,
}

impl Cleared {
    /// Loads the clock of a keyspace's clears from its engine keyspace `bodies`.
    pub(crate) fn load(db: &Db, bodies: &Keyspace) -> esker::Result<Cleared> {
        let Some(bytes) = bodies.get(CLEARED)? else { return Ok(Cleared::default()) };
        let untidy = bodies.get(UNTIDY)?.is_some();
        let kept = HeadRecord::decode(&bytes).map_err(|error| Error::Corruption {
            path: db.path().to_owned(),
            offset: 0,
            what: format!("the clock of what was deleted in `{}` cannot be read: {error}", bodies.name()),
        })?;
        let cleared = Cleared { untidy: AtomicBool::new(untidy), ..Cleared::default() };
        cleared.replace(kept.set);
        Ok(cleared)
    }

    pub(crate) fn get(&self) -> Option<Arc<SiblingSet>> {
        let any = self.any.load(Ordering::Acquire);
        any.then(|| read_locked(&self.set).clone())
    }

    /// Returns a function that says whether the clears so far spare a write.
    pub(crate) fn spares(&self) -> impl Fn(Dot) -> bool {
        let cleared = self.get();
        move |dot| cleared.as_ref().is_none_or(|cleared| !cleared.clock().covers(dot))
    }

    /// When the last value of a record expires, not counting cleared values; see [`newest::end`].
    pub(crate) fn end(&self, storage_key: &[u8], head: &[u8]) -> Result<Option<u64>> {
        newest::end(head, self.spares()).map_err(|error| error.at(storage_key))
    }

    /// Whether records may contain cleared writes. Their digests then differ from those of other replicas.
    pub(crate) fn is_untidy(&self) -> bool {
        self.untidy.load(Ordering::Acquire)
    }

    pub(crate) fn set_untidy(&self, untidy: bool) {
        self.untidy.store(untidy, Ordering::Release);
    }

    pub(crate) fn replace(&self, set: SiblingSet) {
        let mut now = write_locked(&self.set);
        self.any.store(!set.is_empty(), Ordering::Release);
        *now = Arc::new(set);
    }
}

/// A batch that stores what has been cleared, and whether records may still contain it.
pub(super) fn batch_with(
    bodies: &Keyspace,
    cleared: Option<&SiblingSet>,
    untidy: bool,
) -> esker::Result<WriteBatch> {
    let (mut batch, mut bytes) = (WriteBatch::new(), Vec::new());
    if let Some(cleared) = cleared {
        record::encode(&mut bytes, cleared, &[], |_| false);
        batch.keyspace(bodies).put(CLEARED, bytes)?;
    } else {
        // Opening the store reads these keys. The deletes keep those reads from reaching a damaged table.
        batch.keyspace(bodies).delete(CLEARED)?;
    }
    if untidy && cleared.is_some() {
        batch.keyspace(bodies).put(UNTIDY, b"")?;
    } else {
        batch.keyspace(bodies).delete(UNTIDY)?;
    }
    Ok(batch)
}
