//! Stores in memory and on real files, which cannot lie on the simulated disk. They get a copy of a keyspace.

use super::World;
use super::check::content;
use super::halt::{Check, ensure, ok, refused};
use super::writes::stored_size;
use crate::model::Map;
use crate::op::Variant;
use crate::tally::{call, set};
use esker::memory::Eviction;
use esker::{Builder, Db, Error, Keyspace, Writable, WriteBatch, WriteOptions};
use std::time::Duration;

const EVICTIONS: [Eviction; 3] =
    [Eviction::LeastRecentlyUsed, Eviction::LeastFrequentlyUsed, Eviction::ByExpiry];

const PART: &[u8] = b"a part of ";

impl World {
    /// A store that evicts keeps its limit, and counts each entry that it no longer has.
    fn cache(&self, map: &Map, variant: Variant) -> Check {
        let sizes = || map.iter().map(|(key, held)| stored_size(key.len(), held.bytes().len()));
        let limit = (sizes().sum::<u64>() / 4).max(4 * sizes().max().unwrap_or(1));
        let eviction = EVICTIONS[usize::from(variant) % EVICTIONS.len()];
        let builder = Builder::new().memory_budget(self.store.memory);
        // Each key gets a part, which is the key behind a prefix.
        let builder = call!(Builder::key_owner(builder, |key| key.strip_prefix(PART)));
        let db = builder.in_memory_limited(limit, eviction)?;
        let part_of = |key: &[u8]| Some([PART, key].concat()).filter(|part| part.len() <= esker::MAX_KEY_LEN);
        for (key, held) in map {
            part_of(key).map_or(Ok(()), |part| db.put(part, ""))?;
            db.put_expiring(key, held.bytes(), Duration::from_secs(1 << 20))?;
        }
        let mut missing = 0;
        for (key, held) in map {
            if let Some(part) = part_of(key) {
                ensure!(db.contains_key(part)? == db.contains_key(key)?, "{eviction:?} divides {key:?}");
            }
            let mut batch = WriteBatch::new();
            batch.delete("must not be there");
            let submitted = call!(Keyspace::submit_if_kept(&db, &batch, &[key], WriteOptions::default()));
            let is_kept = match submitted {
                Err(Error::Conflict { .. }) => false,
                other => other.map(|_| true)?,
            };
            ensure!(is_kept == db.contains_key(key)?, "{eviction:?} is wrong about keeping {key:?}");
            match db.get(key)? {
                Some(value) => ensure!(value[..] == held.bytes()[..], "{eviction:?} changes {held:?}"),
                None => missing += 1,
            }
        }
        let usage = db.memory_usage();
        let is_right = usage.is_some_and(|usage| usage.evicted == missing && usage.used_bytes <= limit);
        ensure!(is_right, "{missing} keys are missing under {eviction:?}, with {usage:?}");
        Ok(())
    }

    pub(super) fn in_memory(&self, keyspace: usize, variant: Variant) -> Check {
        let Some(tree) = &self.state.trees[keyspace] else { return Ok(()) };
        let builder = Builder::new().memory_budget(self.store.memory);
        let db = match variant % 3 {
            0 => call!(Db::in_memory()),
            1 => call!(Builder::in_memory(builder)),
            _ => call!(Builder::in_memory_limited(builder, 1, Eviction::None)),
        }?;
        let is_limited = db.memory_usage().is_some();
        for (key, held) in tree.map.iter() {
            db.with(set!(WriteOptions, WriteOptions::default(), unlimited(is_limited)))
                .put(key, held.bytes())?;
        }
        if is_limited {
            refused!(db.put("must not be there", ""), Error::Full { .. })?;
        }
        ok("in memory", content(&db, &tree.map))?;
        ok("in a cache", self.cache(&tree.map, variant))?;
        // Real syncs are slow.
        if variant.is_multiple_of(4) {
            let dir = tempfile::tempdir()?;
            let path = dir.path().join("saved");
            db.checkpoint(&path)?;
            for saved in [call!(Db::open(&path))?, call!(Db::open_reader(&path))?] {
                ok("saved from memory", content(&saved, &tree.map))?;
            }
            call!(Db::destroy(&path))?;
            ensure!(!path.join("CURRENT").exists(), "a destroyed store is still there");
        }
        Ok(())
    }
}
