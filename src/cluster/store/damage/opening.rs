//! What a store does at its opening about tables that are missing, or cannot be opened.
//!
//! The engine opens without such a table of a replicated keyspace, and fails the reads that need it. A member
//! heals it like any other damaged table.

use crate::store::engine::{existing, unlimited};
use crate::store::failure::OpenError;
use crate::store::keys::Records;
use crate::store::layout;
use crate::store::progress::Progress;
use crate::store::replicated::{CLEARED, DELETED, Registry, UNTIDY};
use esker::{Durability, Error, Keyspace, Writable, WriteBatch};

/// Prepares a store with lost tables for the opening of its keyspaces. Fails if the store is alone, because
/// nobody can heal it.
pub(crate) fn check_lost_tables(records: &Records, progress: &Progress) -> Result<(), OpenError> {
    let db = &records.engine.db;
    for definition in Registry::load(&records.engine.node)? {
        let heads = existing(db, &layout::heads_of(&definition.name))?;
        let bodies = existing(db, &layout::bodies_of(&definition.name))?;
        if records.author.identity().alone {
            heads.iter().chain(&bodies).try_for_each(open_damaged_tables)?;
        } else if let Some(bodies) = bodies {
            replace_lost_marks(&bodies, records, progress)?;
        }
    }
    Ok(())
}

fn open_damaged_tables(keyspace: &Keyspace) -> esker::Result<()> {
    for table in keyspace.unreadable_tables() {
        keyspace.range(table.first_key..=table.last_key).next().transpose()?;
    }
    Ok(())
}

/// Replaces the marks among the separate values that cannot be read, each by what is safe to assume.
fn replace_lost_marks(bodies: &Keyspace, records: &Records, progress: &Progress) -> Result<(), OpenError> {
    let is_lost = |mark: &[u8]| bodies.get(mark).is_err_and(|error| error.is_corruption());
    let mut batch = WriteBatch::new();
    if is_lost(CLEARED) {
        // Like an older copy of its directory, the store may have values that were cleared. So it answers no
        // reads until it has been rebuilt. The other members tell it their clears.
        let withdrawn = progress.verify_again().and_then(|()| progress.adopt(records.author.renewed(false)));
        withdrawn.map_err(|failure| Error::ReadOnly { reason: failure.to_string() })?;
        batch.keyspace(bodies).delete(CLEARED)?;
    }
    for mark in [DELETED, UNTIDY].into_iter().filter(|mark| is_lost(mark)) {
        batch.keyspace(bodies).put(mark, b"")?;
    }
    if !batch.is_empty() {
        records.engine.db.write_with(&batch, unlimited(Durability::Synced))?;
    }
    Ok(())
}
