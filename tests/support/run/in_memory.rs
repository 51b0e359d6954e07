//! Stores in memory and on real files, which cannot lie on the simulated disk. They get a copy of a keyspace.

use super::World;
use super::check::content;
use super::halt::{Check, ensure, ok, refused};
use crate::op::Variant;
use crate::tally::{call, set};
use esker::memory::Eviction;
use esker::{Builder, Db, Error, WriteOptions};

impl World {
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
            db.put_with(
                key,
                held.bytes(),
                set!(WriteOptions, WriteOptions::default(), unlimited(is_limited)),
            )?;
        }
        if is_limited {
            refused!(db.put("must not be there", ""), Error::Full { .. })?;
        }
        ok("in memory", content(&db, &tree.map))?;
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
