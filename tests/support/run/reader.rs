//! A reader beside the writer, as another process would open it.

use super::feeds::Feed;
use super::halt::{Check, ensure, ok};
use super::keyspaces::Open;
use super::liberties::{Entries, entries};
use super::{DIR, World};
use crate::model::{Gone, State, became};
use crate::tally::{call, count, set};
use esker::{Builder, Db, Keyspace, Readable, Snapshot};
use std::collections::BTreeMap;

/// Holds the log of any writer that a case draws.
const BUDGET: usize = 64 << 20;

pub(super) struct Reader {
    pub(super) db: Db,
    /// What it saw when it last caught up.
    pub(super) state: State,
    pub(super) feeds: Vec<Feed>,
    /// A snapshot from before it caught up once or several times.
    earlier: Option<Earlier>,
}

struct Earlier {
    snapshot: Snapshot,
    contents: Vec<(Keyspace, Entries)>,
}

impl Earlier {
    fn take(db: &Db) -> Check<Earlier> {
        let snapshot = db.snapshot();
        let read = |name: &String| {
            let handle = db.keyspace(name)?;
            entries(snapshot.keyspace(&handle).range(..)).map(|content| (handle, content))
        };
        let contents = db.keyspaces().iter().map(read).collect::<Check<_>>()?;
        Ok(Earlier { snapshot, contents })
    }

    fn check(&self) -> Check {
        for (handle, content) in &self.contents {
            let found = entries(self.snapshot.keyspace(handle).range(..))?;
            ensure!(found == *content, "a snapshot of keyspace {} has changed", handle.id());
        }
        Ok(())
    }
}

impl World {
    /// Opens the reader, or moves it to the present. It must see what a kill of the writer would leave.
    pub(super) fn catch_up(&mut self) -> Check {
        count("readers caught up", 1);
        let mut reader = match self.reader.take() {
            Some(reader) => ok("the reader", reader.advance(self)).map(|()| reader)?,
            None => {
                let builder = set!(
                    Builder,
                    self.store.builder(&self.env),
                    memory_budget(BUDGET),
                    strict_budget(self.store.absolute)
                );
                let db = ok("open_reader", call!(Builder::open_reader(builder, DIR)))?;
                Reader { db, state: State::default(), feeds: Vec::new(), earlier: None }
            }
        };
        (reader.state, _) = ok("the reader", self.recognize(&reader.db, self.history.in_files()))?;
        reader.feeds = ok("the reader", self.drain(reader.feeds, reader.db.seqno()))?;
        reader.earlier.iter().try_for_each(|earlier| ok("the reader", earlier.check()))?;
        if reader.earlier.is_none() || reader.db.seqno().is_multiple_of(3) {
            reader.earlier = Some(ok("the reader", Earlier::take(&reader.db))?);
        }
        self.reader = Some(reader);
        Ok(())
    }
}

impl Reader {
    fn advance(&self, world: &World) -> Check {
        let (now, seqno) = (world.state.now, self.db.seqno());
        let before = self.contents()?;
        // Only the clock changes what a reader sees before it catches up.
        for tree in self.state.trees.iter().flatten().filter(|_| self.state.now == now) {
            let content = &before[&self.db.keyspace(&tree.name)?.id()];
            ok("before catch_up", became(&tree.map, content, Default::default(), &Gone::new(), now))?;
        }
        if !ok("catch_up", call!(Db::catch_up(&self.db)))? {
            ensure!(self.db.seqno() == seqno, "catch_up returns false after new writes");
            // What hooks, limits and a new time to live do is no write.
            let is_plain =
                |open: &Open| open.liberties.none() && !open.had_limit && open.least_ttl == u64::MAX;
            let plain: Vec<u32> =
                world.keyspaces().filter(|(_, open, _)| is_plain(open)).map(|(_, open, _)| open.id).collect();
            for (id, content) in self.contents()?.into_iter().filter(|(id, _)| plain.contains(id)) {
                ensure!(
                    before.get(&id).map_or(content.is_empty(), |old| *old == content),
                    "catch_up returns false, but a keyspace has changed"
                );
            }
        }
        Ok(())
    }

    fn contents(&self) -> Check<BTreeMap<u32, Entries>> {
        let read = |name: &String| {
            let handle = self.db.keyspace(name)?;
            Ok((handle.id(), entries(handle.range(..))?))
        };
        self.db.keyspaces().iter().map(read).collect()
    }
}
