//! Expiries of plain keyspaces as earlier versions stored them, and their [move](migrate) into the entries.
//!
//! Those versions kept the expiries of a keyspace in a second one, named `<name>.expiry`. It maps a key to milliseconds since 1970,
//! as a little-endian `u64`. A server moves them before it serves the keyspace. Backups, and stores that no server has opened
//! since, still have them, so tools read them through [`ExpiryLookup`].

use super::value::{millis_of, time_of};
use esker::{Db, Durability, Keyspace, WriteBatch, WriteOptions};

/// Suffixes of keyspaces that belong to another keyspace. Such keyspaces are not served.
pub(crate) const RESERVED_SUFFIXES: &[&str] = &[".expiry", ".adopting"];

/// The size of the batches of a migration, in bytes.
const BATCH_BYTES: usize = 64 << 10;

/// The keyspace with the old expiries of this one, if it exists.
fn old_expiries(db: &Db, keyspace: &str) -> esker::Result<Option<Keyspace>> {
    match db.keyspace(&format!("{keyspace}{}", RESERVED_SUFFIXES[0])) {
        Err(esker::Error::NoSuchKeyspace { .. }) => Ok(None),
        found => found.map(Some),
    }
}

/// Decodes an expiry. Other bytes are no expiry.
fn decode(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_le_bytes)
}

/// Writes every value that has an old expiry again, with that expiry, and then drops the old keyspace. Nobody else may write `data`
/// meanwhile.
///
/// An old expiry is deleted only after its value is written, and writing a value twice does no harm. So the next call continues
/// after a crash at any point. Entries that are no expiries stay, and so does their keyspace.
pub(super) fn migrate(db: &Db, data: &Keyspace) -> esker::Result<()> {
    let Some(old) = old_expiries(db, data.name())? else { return Ok(()) };
    let (mut batch, buffered) = (WriteBatch::new(), WriteOptions::new(Durability::Buffered));
    for pair in old.range(..) {
        let (key, bytes) = pair?;
        let Some(at) = decode(&bytes) else { continue };
        match data.get(&key)? {
            // Only a single write may be larger than a batch.
            Some(value) if value.len() > BATCH_BYTES => {
                data.put_expiring_with(&key, value, time_of(at), buffered)?;
                if !data.options().log {
                    data.flush()?;
                }
            }
            Some(value) => _ = data.put_expiring_to(&mut batch, &key, value, time_of(at)),
            None => {}
        }
        old.delete_to(&mut batch, &key);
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

/// The expiries of a plain keyspace in either form, for reading without a server.
#[derive(Debug)]
pub(crate) struct ExpiryLookup {
    data: Keyspace,
    old: Option<Keyspace>,
}

impl ExpiryLookup {
    /// For the keyspace of this name, which must exist.
    pub(crate) fn of(db: &Db, keyspace: &str) -> esker::Result<ExpiryLookup> {
        Ok(ExpiryLookup { data: db.keyspace(keyspace)?, old: old_expiries(db, keyspace)? })
    }

    /// Whether a value that the engine has returned for this key has expired nevertheless.
    pub(crate) fn is_expired(&self, key: &[u8], now: u64) -> esker::Result<bool> {
        Ok(self.old_expiry(key)?.is_some_and(|at| at <= now))
    }

    /// When the value of this key expires, in milliseconds since 1970. 0 if it has expired since it was read.
    pub(crate) fn expires_at(&self, key: &[u8]) -> esker::Result<Option<u64>> {
        let Some((_, own)) = self.data.get_expiring(key)? else { return Ok(Some(0)) };
        Ok(self.old_expiry(key)?.or(own.map(millis_of)))
    }

    /// The expiry of a key in the old form. It overrides that of the entry.
    pub(crate) fn old_expiry(&self, key: &[u8]) -> esker::Result<Option<u64>> {
        let Some(old) = &self.old else { return Ok(None) };
        Ok(old.get(key)?.and_then(|bytes| decode(&bytes)))
    }

    /// Whether a keyspace of this name belongs to another one. `exists` tells which keyspaces there are.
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

    /// A value and its expiry. A quarter of the keys has none, and a quarter has expired.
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
