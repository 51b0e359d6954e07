//! Reads the old format of expiry times in plain keyspaces, and [migrates](migrate) it. The current format
//! stores each time with its value.
//!
//! Esker 0.1.0 kept the expiries of a keyspace in a second keyspace, named `<name>.expiry`. It maps a key to
//! milliseconds since 1970, as a little-endian `u64`. The server migrates a keyspace before serving it. The
//! old format remains in backups, and in stores that no newer server has opened. So tools read expiries
//! through [`ExpiryLookup`].

use esker::{Db, Durability, Keyspace, Writable, WriteBatch, WriteOptions};
use esker_redis::value::{millis_of, time_of};

/// Name suffixes of auxiliary keyspaces, which hold data about another keyspace. The server does not serve
/// them.
pub(crate) const RESERVED_SUFFIXES: &[&str] = &[".expiry", ".adopting"];

/// The size of the batches of a migration, in bytes.
const BATCH_BYTES: usize = 64 << 10;

/// Opens `<keyspace>.expiry`, which holds expiry times in the old format. Returns `None` if it does not
/// exist.
fn old_expiries(db: &Db, keyspace: &str) -> esker::Result<Option<Keyspace>> {
    match db.keyspace(&format!("{keyspace}{}", RESERVED_SUFFIXES[0])) {
        Err(esker::Error::NoSuchKeyspace { .. }) => Ok(None),
        found => found.map(Some),
    }
}

/// Decodes an expiry time. Returns `None` unless `bytes` has exactly 8 bytes.
fn decode(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_le_bytes)
}

/// Rewrites every value of `data` that has an old-format expiry, so that the engine stores the expiry with
/// the value. Then drops `<name>.expiry`. No other thread may write `data` meanwhile.
///
/// An old expiry is deleted only after its value is written, and writing a value twice does no harm. So after
/// a crash at any point, the next call finishes the migration. If `<name>.expiry` has entries that are not
/// valid expiries, those entries and the keyspace are kept.
pub(super) fn migrate(db: &Db, data: &Keyspace) -> esker::Result<()> {
    let Some(old) = old_expiries(db, data.name())? else { return Ok(()) };
    let (mut batch, buffered) = (WriteBatch::new(), WriteOptions::new(Durability::Buffered));
    for pair in old.range(..) {
        let (key, bytes) = pair?;
        let Some(at) = decode(&bytes) else { continue };
        match data.get(&key)? {
            // Write a large value on its own: a single put may exceed the size limit of a batch.
            Some(value) if value.len() > BATCH_BYTES => {
                data.with(buffered).put_expiring(&key, value, time_of(at))?;
                if !data.options().log {
                    data.flush()?;
                }
            }
            Some(value) => batch.keyspace(&data).put_expiring(&key, value, time_of(at))?,
            None => {}
        }
        batch.keyspace(&old).delete(&key)?;
        if batch.byte_len() >= BATCH_BYTES {
            db.write(std::mem::take(&mut batch), Durability::Buffered)?;
        }
    }
    db.write(batch, Durability::Buffered)?;
    if old.first()?.is_none() {
        // The engine makes all earlier writes durable first.
        db.drop_keyspace(old.name())?;
        tracing::info!("the expiry times of the keyspace `{}` are now stored with its values", data.name());
    }
    Ok(())
}

/// Looks up the expiry times of a plain keyspace, in the old or the current format. Tools use it to read a
/// store without a server.
#[derive(Debug)]
pub(crate) struct ExpiryLookup {
    data: Keyspace,
    old: Option<Keyspace>,
}

impl ExpiryLookup {
    /// Creates a lookup for `keyspace`, which must exist.
    pub(crate) fn of(db: &Db, keyspace: &str) -> esker::Result<ExpiryLookup> {
        Ok(ExpiryLookup { data: db.keyspace(keyspace)?, old: old_expiries(db, keyspace)? })
    }

    /// Whether there may be old-format expiries.
    pub(crate) fn has_old(&self) -> bool {
        self.old.is_some()
    }

    /// Whether `key` has an old-format expiry that has passed at `now`. The engine does not know such
    /// expiries, and still returns the value.
    pub(crate) fn is_expired(&self, key: &[u8], now: u64) -> esker::Result<bool> {
        Ok(self.old_expiry(key)?.is_some_and(|at| at <= now))
    }

    /// Returns when `key` expires, in milliseconds since 1970. Returns 0 if the key has expired since the
    /// caller read it.
    pub(crate) fn expires_at(&self, key: &[u8]) -> esker::Result<Option<u64>> {
        let Some((_, own)) = self.data.get_expiring(key)? else { return Ok(Some(0)) };
        Ok(self.old_expiry(key)?.or(own.map(millis_of)))
    }

    /// Returns the old-format expiry of `key`. It overrides an expiry that is stored with the value.
    pub(crate) fn old_expiry(&self, key: &[u8]) -> esker::Result<Option<u64>> {
        let Some(old) = &self.old else { return Ok(None) };
        Ok(old.get(key)?.and_then(|bytes| decode(&bytes)))
    }

    /// Whether `name` is an auxiliary keyspace: the name of an existing keyspace plus a reserved suffix.
    /// `exists` tells whether a keyspace exists.
    pub(crate) fn is_name(name: &str, exists: impl Fn(&str) -> bool) -> bool {
        RESERVED_SUFFIXES.iter().any(|suffix| name.strip_suffix(suffix).is_some_and(&exists))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::now_ms;
    use esker::KeyspaceOptions;
    use esker::testing::{CrashMode, Fault, SimEnv};
    use std::sync::Arc;

    const KEYS: u8 = 24;

    fn open(env: &SimEnv) -> Db {
        Db::builder().env(Arc::new(env.clone())).memory_budget(1 << 20).open("/db").unwrap()
    }

    /// Returns the test value and expiry of `key`. A quarter of the keys have no expiry, and a quarter have
    /// expired.
    fn stored(key: u8) -> (Vec<u8>, Option<u64>) {
        let expiries = [None, Some(1), Some(i64::MAX as u64), Some((1 << 42) + u64::from(key))];
        (vec![key; if key == 7 { 600_000 } else { 9000 }], expiries[usize::from(key % 4)])
    }

    fn old_store(log: bool) -> SimEnv {
        let env = SimEnv::new();
        let db = open(&env);
        let data = db.create_keyspace("k", KeyspaceOptions::new().log(log)).unwrap();
        let old = db.create_keyspace("k.expiry", KeyspaceOptions::new()).unwrap();
        for (key, (value, at)) in (0..KEYS).map(|key| (key, stored(key))) {
            data.put([key], value).unwrap();
            at.into_iter().for_each(|at| old.put([key], at.to_le_bytes()).unwrap());
        }
        old.put("without a value", 1u64.to_le_bytes()).unwrap();
        db.close().unwrap();
        env
    }

    /// Checks what a tool reads before the migration is finished, and what the engine has afterwards.
    fn check(env: &SimEnv) {
        let db = open(env);
        let (data, lookup) = (db.keyspace("k").unwrap(), ExpiryLookup::of(&db, "k").unwrap());
        let is_live = |at: &Option<u64>| at.is_none_or(|at| at > now_ms());
        for key in 0..KEYS {
            let found = Some(lookup.expires_at(&[key]).unwrap());
            assert_eq!(found.filter(is_live), Some(stored(key).1).filter(is_live), "key {key}");
        }
        migrate(&db, &data).unwrap();
        assert_eq!(db.keyspaces(), ["default", "k"]);
        for key in 0..KEYS {
            let found =
                data.get_expiring([key]).unwrap().map(|(value, at)| (value.to_vec(), at.map(millis_of)));
            assert!(found == Some(stored(key)).filter(|(_, at)| is_live(at)), "key {key}");
        }
    }

    #[test]
    fn a_migration_survives_a_kill_and_a_power_loss_at_every_call() {
        for log in [true, false] {
            let before = old_store(log);
            for call in 0.. {
                let env = before.kill();
                let db = open(&env);
                env.fail_at(env.calls() + call, Fault::Stop);
                let is_done = migrate(&db, &db.keyspace("k").unwrap()).is_ok() && !env.is_stopped();
                for mode in [CrashMode::KeepAll, CrashMode::LoseAll, CrashMode::Subset(call)] {
                    check(&env.power_loss(mode));
                }
                if is_done {
                    assert!(call > 10, "only {call} calls");
                    break;
                }
            }
        }
    }

    #[test]
    fn entries_that_are_no_expiries_stay() {
        let db = Db::in_memory().unwrap();
        let old = db.create_keyspace("default.expiry", KeyspaceOptions::new()).unwrap();
        db.put("k", "v").and_then(|()| old.put("k", "a note")).unwrap();
        migrate(&db, &db).unwrap();
        assert_eq!(db.get_expiring("k").unwrap(), Some(("v".into(), None)));
        assert_eq!(old.get("k").unwrap().unwrap(), "a note");
    }
}
