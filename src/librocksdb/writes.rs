//! Writes outside of transactions.

use crate::handles::*;
use esker_rocksdb::Write::{Delete, DeleteRange, Merge, Put, SingleDelete};
use esker_rocksdb::{Result, Status};

type Cf = rocksdb_column_family_handle_t;
type How = rocksdb_writeoptions_t;

pub(crate) fn no_timestamps() -> Result<()> {
    Err(Status::refused("user timestamps"))
}

functions! {
    fn rocksdb_put(db: &rocksdb_t, how: &How, key: bytes, value: bytes), fails {
        db.put(how, db.default_family(), key, value)
    }
    fn rocksdb_put_cf(db: &rocksdb_t, how: &How, family: &Cf, key: bytes, value: bytes), fails {
        db.put(how, family, key, value)
    }
    fn rocksdb_merge(db: &rocksdb_t, how: &How, key: bytes, value: bytes), fails {
        db.merge(how, db.default_family(), key, value)
    }
    fn rocksdb_merge_cf(db: &rocksdb_t, how: &How, family: &Cf, key: bytes, value: bytes), fails {
        db.merge(how, family, key, value)
    }
    fn rocksdb_delete(db: &rocksdb_t, how: &How, key: bytes), fails {
        db.write_one(how, Delete, db.default_family(), key, &[])
    }
    fn rocksdb_delete_cf(db: &rocksdb_t, how: &How, family: &Cf, key: bytes), fails {
        db.write_one(how, Delete, family, key, &[])
    }
    fn rocksdb_singledelete(db: &rocksdb_t, how: &How, key: bytes), fails {
        db.write_one(how, SingleDelete, db.default_family(), key, &[])
    }
    fn rocksdb_singledelete_cf(db: &rocksdb_t, how: &How, family: &Cf, key: bytes), fails {
        db.write_one(how, SingleDelete, family, key, &[])
    }
    fn rocksdb_delete_range_cf(db: &rocksdb_t, how: &How, family: &Cf, start: bytes, end: bytes), fails {
        db.write_one(how, DeleteRange, family, start, end)
    }
    fn rocksdb_write(db: &rocksdb_t, how: &How, batch: &rocksdb_writebatch_t), fails { db.write(how, batch) }
    fn rocksdb_optimistictransactiondb_write(
        db: &rocksdb_optimistictransactiondb_t, how: &How, batch: &rocksdb_writebatch_t
    ), fails {
        db.write(how, batch)
    }

    fn rocksdb_transactiondb_put(db: &rocksdb_transactiondb_t, how: &How, key: bytes, value: bytes), fails {
        db.locking.write_one(how, Put, db.store.default_family(), key, value)
    }
    fn rocksdb_transactiondb_put_cf(db: &rocksdb_transactiondb_t, how: &How, family: &Cf, key: bytes, value: bytes), fails {
        db.locking.write_one(how, Put, family, key, value)
    }
    fn rocksdb_transactiondb_merge(db: &rocksdb_transactiondb_t, how: &How, key: bytes, value: bytes), fails {
        db.locking.write_one(how, Merge, db.store.default_family(), key, value)
    }
    fn rocksdb_transactiondb_merge_cf(
        db: &rocksdb_transactiondb_t, how: &How, family: &Cf, key: bytes, value: bytes
    ), fails {
        db.locking.write_one(how, Merge, family, key, value)
    }
    fn rocksdb_transactiondb_delete(db: &rocksdb_transactiondb_t, how: &How, key: bytes), fails {
        db.locking.write_one(how, Delete, db.store.default_family(), key, &[])
    }
    fn rocksdb_transactiondb_delete_cf(db: &rocksdb_transactiondb_t, how: &How, family: &Cf, key: bytes), fails {
        db.locking.write_one(how, Delete, family, key, &[])
    }
    fn rocksdb_transactiondb_write(db: &rocksdb_transactiondb_t, how: &How, batch: &rocksdb_writebatch_t), fails {
        db.locking.write(how, batch)
    }

    fn rocksdb_put_with_ts(_db: &rocksdb_t, _how: &How, _key: bytes, _time: bytes, _value: bytes), fails { no_timestamps() }
    fn rocksdb_put_cf_with_ts(_db: &rocksdb_t, _how: &How, _family: &Cf, _key: bytes, _time: bytes, _value: bytes), fails {
        no_timestamps()
    }
    fn rocksdb_delete_with_ts(_db: &rocksdb_t, _how: &How, _key: bytes, _time: bytes), fails { no_timestamps() }
    fn rocksdb_delete_cf_with_ts(_db: &rocksdb_t, _how: &How, _family: &Cf, _key: bytes, _time: bytes), fails {
        no_timestamps()
    }
    fn rocksdb_singledelete_with_ts(_db: &rocksdb_t, _how: &How, _key: bytes, _time: bytes), fails { no_timestamps() }
    fn rocksdb_singledelete_cf_with_ts(_db: &rocksdb_t, _how: &How, _family: &Cf, _key: bytes, _time: bytes), fails {
        no_timestamps()
    }
    fn rocksdb_increase_full_history_ts_low(_db: &rocksdb_t, _family: &Cf, _time: bytes), fails { no_timestamps() }
}
