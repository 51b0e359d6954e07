//! LMDB, whose keyspaces are named databases. It syncs each commit once, on request. So a crash of the system
//! can damage it. A drop only empties a database.

use super::{Pair, Subject};
use crate::peer::Result;
use crate::peer::lmdb::open_env;
use esker::memory::Pool;
use heed::types::Bytes;
use heed::{CommitOrAbort, Database, Env, EnvFlags, EnvOpenOptions};
use std::path::Path;

/// It takes memory and time for each of these, so it gets only as many as the cases need.
const MAX_DATABASES: u32 = 11_000;

struct Lmdb {
    env: Env,
    keyspaces: Vec<Database<'static, Bytes, Bytes>>,
}

pub(super) fn open(dir: &Path, pool: Option<&Pool>) -> Result<Box<dyn Subject>> {
    std::fs::create_dir_all(dir)?;
    let mut options = EnvOpenOptions::new();
    // Neither one of many stores nor one that is opened again has keyspaces.
    let has_keyspaces = pool.is_none() && !dir.join("data.mdb").exists();
    options.map_size(4 << 30).max_dbs(if has_keyspaces { MAX_DATABASES } else { 0 });
    let mut store = Lmdb { env: open_env(dir, &mut options, EnvFlags::NO_SYNC)?, keyspaces: Vec::new() };
    store.add(None)?;
    Ok(Box::new(store))
}

impl Lmdb {
    fn add(&mut self, name: Option<&str>) -> Result<()> {
        let created =
            self.env.create_databases_and_commit(self.env.write_txn()?, |opener, transaction| {
                opener.create_database(transaction, name).map(CommitOrAbort::<_, ()>::Commit)
            })?;
        self.keyspaces.push(created.commit().ok_or("the database could not be created")?);
        Ok(())
    }

    fn write(&self, keyspace: usize, pairs: &[Pair]) -> Result<()> {
        let mut transaction = self.env.write_txn()?;
        for (key, value) in pairs {
            self.keyspaces[keyspace].put(&mut transaction, key, value)?;
        }
        Ok(transaction.commit()?)
    }
}

impl Subject for Lmdb {
    fn create(&mut self, name: &str) -> Result<()> {
        self.add(Some(name))?;
        Ok(self.env.force_sync()?)
    }

    fn drop_last(&mut self, _: &str) -> Result<()> {
        let mut transaction = self.env.write_txn()?;
        self.keyspaces.pop().ok_or("there is no keyspace")?.clear(&mut transaction)?;
        transaction.commit()?;
        Ok(self.env.force_sync()?)
    }

    fn put(&self, keyspace: usize, pair: &Pair) -> Result<()> {
        self.write(keyspace, &[*pair])
    }

    fn write_durably(&self, pairs: &[Pair]) -> Result<()> {
        self.write(0, pairs)?;
        Ok(self.env.force_sync()?)
    }

    fn get(&self, keyspace: usize, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let transaction = self.env.read_txn()?;
        Ok(self.keyspaces[keyspace].get(&transaction, key)?.map(<[u8]>::to_vec))
    }
}
