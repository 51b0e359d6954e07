//! Transactions of both kinds.

use crate::boundary::{Lent, contain, give, give_plain};
use crate::handles::*;
use crate::reads::{Found, copied, copy_all, pinned};
use esker_rocksdb::Write::{Delete, Merge, Put};
use esker_rocksdb::{Family, ReadOptions, Status, Transaction};
use std::ffi::c_char;
use std::ptr::null_mut;
use std::sync::Arc;

type Cf = rocksdb_column_family_handle_t;
type Txn = rocksdb_transaction_t;
type Read = rocksdb_readoptions_t;

fn handle(transaction: Transaction, old: Option<Box<(Transaction, LentSnapshot)>>) -> *mut Txn {
    let new = (transaction, LentSnapshot::new());
    // A caller that gives an old handle may go on using its pointer.
    let Some(mut old) = old else { return give(new) };
    *old = new;
    Box::into_raw(old).cast()
}

fn default_family(transaction: &Transaction) -> Arc<Family> {
    transaction.store().default_family().clone()
}

/// Reads each key for an update, in its family or in the only one. If one fails, all do.
fn lock_all(
    txn: &mut Transaction,
    options: &ReadOptions,
    families: &[&Arc<Family>],
    keys: &[&[u8]],
) -> Vec<Found> {
    let all = families
        .iter()
        .cycle()
        .zip(keys)
        .map(|(family, key)| txn.get_for_update(options, family, key, true).map(Ok));
    contain(|| all.collect()).unwrap_or_else(|status| vec![Err(status); keys.len()])
}

/// Makes the commit fail.
fn refuse_timestamps(transaction: &Transaction) {
    crate::lock(transaction.writes()).refuse(Status::refused("user timestamps"));
}

functions! {
    fn rocksdb_transaction_begin(
        db: &rocksdb_transactiondb_t, how: &rocksdb_writeoptions_t, options: &rocksdb_transaction_options_t, old: Box<Txn>
    ) -> *mut Txn {
        let txn = Transaction::locking(&db.locking, **how, options.served);
        if let Err(refusal) = options.check() {
            crate::lock(txn.writes()).refuse(refusal);
        }
        handle(txn, old)
    }
    fn rocksdb_optimistictransaction_begin(
        db: &rocksdb_optimistictransactiondb_t, how: &rocksdb_writeoptions_t,
        options: &rocksdb_optimistictransaction_options_t, old: Box<Txn>
    ) -> *mut Txn {
        handle(Transaction::optimistic(db, **how, **options), old)
    }
    fn rocksdb_transaction_destroy(_txn: Box<Txn>) {}
    fn rocksdb_transaction_commit(txn: &mut Txn), fails { txn.0.commit() }
    fn rocksdb_transaction_rollback(txn: &mut Txn), fails { txn.0.rollback() }
    fn rocksdb_transaction_set_savepoint(txn: &mut Txn) { txn.0.set_savepoint() }
    fn rocksdb_transaction_rollback_to_savepoint(txn: &mut Txn), fails { txn.0.rollback_to_savepoint() }
    fn rocksdb_transaction_get_snapshot(txn: &Txn) -> *const rocksdb_snapshot_t {
        let snapshot = txn.0.snapshot().map(|snapshot| txn.1.get_or_init(|| Arc::new(snapshot.clone())));
        give_plain::<rocksdb_snapshot_t>(Lent::of(snapshot)).cast_const()
    }

    fn rocksdb_transaction_set_name(txn: &mut Txn, name: bytes), fails { txn.0.set_name(name) }
    fn rocksdb_transaction_get_name(txn: &Txn, len: out usize) -> *mut c_char { len.copy(Some(txn.0.name())) }
    fn rocksdb_transaction_prepare(txn: &Txn), fails { txn.0.prepare() }
    /// None can be prepared.
    fn rocksdb_transactiondb_get_prepared_transactions(_db: &rocksdb_transactiondb_t, count: out usize) -> *mut *mut Txn {
        count.set(0);
        null_mut()
    }

    fn rocksdb_transaction_put(txn: &mut Txn, key: bytes, value: bytes), fails {
        txn.0.write(Put, &default_family(&txn.0), key, value)
    }
    fn rocksdb_transaction_put_cf(txn: &mut Txn, family: &Cf, key: bytes, value: bytes), fails {
        txn.0.write(Put, family, key, value)
    }
    fn rocksdb_transaction_merge(txn: &mut Txn, key: bytes, value: bytes), fails {
        txn.0.write(Merge, &default_family(&txn.0), key, value)
    }
    fn rocksdb_transaction_merge_cf(txn: &mut Txn, family: &Cf, key: bytes, value: bytes), fails {
        txn.0.write(Merge, family, key, value)
    }
    fn rocksdb_transaction_delete(txn: &mut Txn, key: bytes), fails {
        txn.0.write(Delete, &default_family(&txn.0), key, &[])
    }
    fn rocksdb_transaction_delete_cf(txn: &mut Txn, family: &Cf, key: bytes), fails { txn.0.write(Delete, family, key, &[]) }
    fn rocksdb_transaction_rebuild_from_writebatch(txn: &mut Txn, batch: &rocksdb_writebatch_t), fails {
        txn.0.write_batch(batch)
    }
    fn rocksdb_transaction_rebuild_from_writebatch_wi(txn: &mut Txn, batch: &Lent<rocksdb_writebatch_wi_t>), fails {
        // It may be the transaction's own.
        let copy = crate::lock(&batch).batch().clone();
        txn.0.write_batch(&copy)
    }
    fn rocksdb_transaction_get_writebatch_wi(txn: &Txn) -> *mut rocksdb_writebatch_wi_t { give_plain(Lent::of(Some(txn.0.writes()))) }
    fn rocksdb_transaction_set_commit_timestamp(txn: &Txn, _time: u64) { refuse_timestamps(&txn.0) }
    fn rocksdb_transaction_set_read_timestamp_for_validation(txn: &Txn, _time: u64) { refuse_timestamps(&txn.0) }

    fn rocksdb_transaction_get(txn: &Txn, options: &Read, key: bytes, len: out usize) -> *mut c_char, fails {
        copied(txn.0.get(options, txn.0.store().default_family(), key), len)
    }
    fn rocksdb_transaction_get_cf(txn: &Txn, options: &Read, family: &Cf, key: bytes, len: out usize) -> *mut c_char, fails {
        copied(txn.0.get(options, family, key), len)
    }
    fn rocksdb_transaction_get_pinned(txn: &Txn, options: &Read, key: bytes) -> *mut rocksdb_pinnableslice_t, fails {
        pinned(txn.0.get(options, txn.0.store().default_family(), key))
    }
    fn rocksdb_transaction_get_pinned_cf(
        txn: &Txn, options: &Read, family: &Cf, key: bytes
    ) -> *mut rocksdb_pinnableslice_t, fails {
        pinned(txn.0.get(options, family, key))
    }
    fn rocksdb_transaction_get_for_update(
        txn: &mut Txn, options: &Read, key: bytes, len: out usize, exclusive: u8
    ) -> *mut c_char, fails {
        copied(txn.0.get_for_update(options, &default_family(&txn.0), key, exclusive != 0), len)
    }
    fn rocksdb_transaction_get_for_update_cf(
        txn: &mut Txn, options: &Read, family: &Cf, key: bytes, len: out usize, exclusive: u8
    ) -> *mut c_char, fails {
        copied(txn.0.get_for_update(options, family, key, exclusive != 0), len)
    }
    fn rocksdb_transaction_get_pinned_for_update(
        txn: &mut Txn, options: &Read, key: bytes, exclusive: u8
    ) -> *mut rocksdb_pinnableslice_t, fails {
        pinned(txn.0.get_for_update(options, &default_family(&txn.0), key, exclusive != 0))
    }
    fn rocksdb_transaction_get_pinned_for_update_cf(
        txn: &mut Txn, options: &Read, family: &Cf, key: bytes, exclusive: u8
    ) -> *mut rocksdb_pinnableslice_t, fails {
        pinned(txn.0.get_for_update(options, family, key, exclusive != 0))
    }
    fn rocksdb_transaction_multi_get(
        txn: &Txn, options: &Read, n: usize, keys: [bytes; n], values: [out *mut c_char; n], lens: [out usize; n],
        errors: [out *mut c_char; n]
    ) {
        let found = keys.iter().map(|key| contain(|| txn.0.get(options, txn.0.store().default_family(), key)));
        copy_all(&Vec::from_iter(found), (values, lens, errors))
    }
    fn rocksdb_transaction_multi_get_cf(
        txn: &Txn, options: &Read, families: [&Cf; n], n: usize, keys: [bytes; n], values: [out *mut c_char; n],
        lens: [out usize; n], errors: [out *mut c_char; n]
    ) {
        let found = families.iter().zip(keys).map(|(family, key)| contain(|| txn.0.get(options, family, key)));
        copy_all(&Vec::from_iter(found), (values, lens, errors))
    }
    fn rocksdb_transaction_multi_get_for_update(
        txn: &mut Txn, options: &Read, n: usize, keys: [bytes; n], values: [out *mut c_char; n], lens: [out usize; n],
        errors: [out *mut c_char; n]
    ) {
        let family = default_family(&txn.0);
        copy_all(&lock_all(&mut txn.0, options, &[&family], &keys), (values, lens, errors))
    }
    fn rocksdb_transaction_multi_get_for_update_cf(
        txn: &mut Txn, options: &Read, families: [&Cf; n], n: usize, keys: [bytes; n], values: [out *mut c_char; n],
        lens: [out usize; n], errors: [out *mut c_char; n]
    ) {
        copy_all(&lock_all(&mut txn.0, options, &families, &keys), (values, lens, errors))
    }
    fn rocksdb_transaction_put_log_data(txn: &Txn, _data: bytes) {
        crate::lock(txn.0.writes()).refuse(Status::refused("`put_log_data`"))
    }
    fn rocksdb_transaction_create_iterator(txn: &Txn, options: &Read) -> *mut rocksdb_iterator_t {
        give(txn.0.iter(options, txn.0.store().default_family()))
    }
    fn rocksdb_transaction_create_iterator_cf(txn: &Txn, options: &Read, family: &Cf) -> *mut rocksdb_iterator_t {
        give(txn.0.iter(options, family))
    }
}
