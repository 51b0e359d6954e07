//! The many calls by which the same writes reach a store.

use super::World;
use crate::data::{Edit, Span, Write};
use crate::op::{Family, How, Route, Waits};
use crate::settings::durability;
use crate::tally::{call, set};
use esker::scope::Scoped;
use esker::{
    Commit, Db, Isolation, Keyspace, Result, Snapshot, Transaction, TransactionOptions, Typed, Writable,
    WriteBatch, WriteOptions,
};
use std::ops::Bound::Included;
use std::time::Duration;

/// Gives a scope the types under which keys and values keep their bytes.
pub(super) fn typed<S>(scope: S) -> Typed<Vec<u8>, [u8], S> {
    Typed::assume(scope)
}

fn after(seconds: &u64) -> Duration {
    Duration::from_secs(*seconds)
}

type Edits<'a> = [(&'a Keyspace, &'a Edit)];

impl World {
    /// Returns the commit handle if the writes were submitted.
    pub(super) fn send(&self, db: &Db, writes: &[Write], how: How, waits: Waits) -> Result<Option<Commit>> {
        let edits: Vec<_> =
            writes.iter().filter_map(|write| Some((self.handle(write.0)?, &write.1))).collect();
        // The default options take the store's durability.
        let is_default = how.waits.is_some()
            && how.route != Route::Transaction
            && waits.synced == self.store.synced
            && how.variant & 64 != 0;
        let options = if is_default {
            WriteOptions::default()
        } else {
            call!(WriteOptions::new(durability(waits.synced)))
        };
        let options = set!(
            WriteOptions,
            options,
            no_stall(waits.no_stall),
            deferred(waits.deferred),
            unlogged(waits.unlogged)
        );
        match how.route {
            Route::Submit(_) if how.variant.is_multiple_of(2) => {
                return call!(Db::submit(db, &batch(db, &edits, how)?, options)).map(Some);
            }
            Route::Submit(_) => {
                let mut tx = call!(Db::begin(db));
                fill(&mut tx, &edits, how)?;
                return call!(Transaction::submit(tx, options)).map(Some);
            }
            Route::Transaction => transact(db, &edits, how, options),
            Route::Batch if how.waits.is_none() => {
                call!(Db::write(db, batch(db, &edits, how)?, options.durability))
            }
            Route::Batch if how.variant.is_multiple_of(3) => call!(Snapshot::write_if_unchanged(
                &db.snapshot(),
                &[(&**db, &b"a"[..], 0)],
                &batch(db, &edits, how)?,
                options
            )),
            Route::Batch => call!(Db::write_with(db, &batch(db, &edits, how)?, options)),
            _ => edits.iter().try_for_each(|&(to, edit)| match (how.family, how.waits) {
                (Family::Own, None) => alone(to, edit),
                (family, None) => scoped(to.clone(), edit, family),
                (family, Some(_)) => scoped(to.with(options), edit, family),
            }),
        }?;
        Ok(None)
    }
}

fn batch(db: &Db, edits: &Edits<'_>, how: How) -> Result<WriteBatch> {
    let mut batch = call!(WriteBatch::with_capacity(64));
    call!(WriteBatch::clear(batch.put("must not be there", "")));
    for &(to, edit) in edits {
        match how.family {
            Family::Own => in_batch(&mut batch, to, edit)?,
            family => scoped(batch.keyspace(to), edit, family)?,
        }
    }
    if how.variant & 24 == 24 {
        return call!(WriteBatch::from_bytes(db, &call!(WriteBatch::to_bytes(&batch, db))?));
    }
    Ok(batch)
}

fn transact(db: &Db, edits: &Edits<'_>, how: How, write: WriteOptions) -> Result<()> {
    let isolation = if how.variant & 4 == 0 { Isolation::Serializable } else { Isolation::Snapshot };
    let options = set!(
        TransactionOptions,
        TransactionOptions::new(),
        isolation(isolation),
        durability(write.durability),
        timeout(Duration::from_secs((how.variant >> 7).into()))
    );
    let body = |tx: &mut Transaction| fill(tx, edits, how);
    let filled = || {
        let mut tx = call!(Db::begin_with(db, options));
        body(&mut tx).map(|()| tx)
    };
    match how.variant % 4 {
        _ if how.waits.is_some() => call!(Transaction::commit_with(filled()?, write)),
        0 => call!(Transaction::commit(filled()?)),
        1 => call!(Db::transaction(db, body)),
        2 => call!(Db::try_transaction(db, body)),
        _ => call!(Db::transaction_with(db, options, body)),
    }
}

/// Makes the writes in a transaction. Some variants lock their keys, or make other writes and undo them.
fn fill(tx: &mut Transaction, edits: &Edits<'_>, how: How) -> Result<()> {
    call!(Transaction::set_savepoint(tx));
    for &(to, edit) in edits {
        if let Some(key) = edit.key()
            && how.variant & 8 != 0
        {
            Scoped::get_for_update(&tx.keyspace(to), key)?;
        }
        match how.family {
            Family::Own => in_transaction(tx, to, edit)?,
            family => scoped(tx.keyspace(to), edit, family)?,
        }
        if how.variant & 48 == 48 {
            tx.set_savepoint();
            tx.keyspace(to).put("a", "must not be there")?;
            call!(Transaction::rollback_to_savepoint(tx))?;
        }
    }
    call!(Transaction::release_savepoint(tx))
}

fn scoped(to: impl Writable, edit: &Edit, family: Family) -> Result<()> {
    if family == Family::Typed {
        return with_types(&typed(to), edit);
    }
    match edit {
        Edit::Put(key, value) => call!(Writable::put(&to, key, value)),
        Edit::PutExpiring(key, value, seconds) => {
            call!(Writable::put_expiring(&to, key, value, after(seconds)))
        }
        Edit::Merge(key, value) => call!(Writable::merge(&to, key, value)),
        Edit::Delete(key) => call!(Writable::delete(&to, key)),
        Edit::DeleteRange(span) => call!(Writable::delete_range(&to, span.bounds())),
        Edit::DeletePrefix(prefix) => call!(Writable::delete_prefix(&to, prefix)),
    }
}

fn with_types(to: &Typed<Vec<u8>, [u8], impl Writable>, edit: &Edit) -> Result<()> {
    match edit {
        Edit::Put(key, value) => call!(Typed::put(to, &key.0, value.as_ref())),
        Edit::PutExpiring(key, value, seconds) => {
            call!(Typed::put_expiring(to, &key.0, value.as_ref(), after(seconds)))
        }
        Edit::Merge(key, value) => call!(Typed::merge(to, &key.0, value.as_ref())),
        // The exact prefix of a key of one part is that key.
        Edit::DeleteRange(Span { start: Included(start), end: Included(end) }) if start == end => {
            call!(Typed::delete_exact_prefix(to, &start.0))
        }
        Edit::DeleteRange(span) if *span == Span::ALL => call!(Typed::clear(to)),
        Edit::Delete(key) => call!(Typed::delete(to, &key.0)),
        Edit::DeleteRange(span) => call!(Typed::delete_range(to, span.bounds())),
        Edit::DeletePrefix(prefix) => call!(Typed::delete_prefix(to, &prefix.0)),
    }
}

fn alone(to: &Keyspace, edit: &Edit) -> Result<()> {
    match edit {
        Edit::Put(key, value) => call!(Keyspace::put(to, key, value)),
        Edit::PutExpiring(key, value, seconds) => {
            call!(Keyspace::put_expiring(to, key, value, after(seconds)))
        }
        Edit::Merge(key, value) => call!(Keyspace::merge(to, key, value)),
        Edit::Delete(key) => call!(Keyspace::delete(to, key)),
        Edit::DeleteRange(span) if *span == Span::ALL => call!(Keyspace::clear(to)),
        Edit::DeleteRange(span) => call!(Keyspace::delete_range(to, span.bounds())),
        Edit::DeletePrefix(prefix) => to.delete_prefix(prefix),
    }
}

fn in_batch(batch: &mut WriteBatch, to: &Keyspace, edit: &Edit) -> Result<()> {
    match (edit, to.id()) {
        (Edit::Put(key, value), 0) => call!(WriteBatch::put(batch, key, value)),
        (Edit::Delete(key), 0) => call!(WriteBatch::delete(batch, key)),
        _ => return scoped(batch.keyspace(to), edit, Family::Own),
    };
    Ok(())
}

fn in_transaction(tx: &Transaction, to: &Keyspace, edit: &Edit) -> Result<()> {
    match (edit, to.id()) {
        (Edit::Put(key, value), 0) => call!(Transaction::put(tx, key, value)),
        (Edit::PutExpiring(key, value, seconds), 0) => {
            call!(Transaction::put_expiring(tx, key, value, after(seconds)))
        }
        (Edit::Merge(key, value), 0) => call!(Transaction::merge(tx, key, value)),
        (Edit::Delete(key), 0) => call!(Transaction::delete(tx, key)),
        (Edit::DeleteRange(span), 0) => call!(Transaction::delete_range(tx, span.bounds())),
        _ => scoped(tx.keyspace(to), edit, Family::Own),
    }
}
