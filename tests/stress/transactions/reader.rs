//! A reader beside the store: it must show the model's state whenever it has caught up, and its snapshots
//! must keep theirs.

use super::World;
use super::model::{Footprint, State};
use super::reads::walk;
use esker::env::Env;
use esker::{Db, Keyspace, KeyspaceOptions, Snapshot};
use std::sync::Arc;

pub(super) struct Reader {
    db: Db,
    keyspaces: [Keyspace; 2],
    /// A snapshot from before it last caught up, with its state and its instant.
    earlier: Option<(Snapshot, State, u64)>,
}

impl World {
    pub(super) fn check_reader(&mut self) {
        let mut reader = self.reader.take().unwrap_or_else(|| {
            let db = Db::builder()
                .env(Arc::new(self.env.clone()))
                .memory_budget(1 << 20)
                .open_reader("store")
                .unwrap();
            db.set_options(KeyspaceOptions::new().merge_operator(self.operator.clone())).unwrap();
            Reader {
                keyspaces: ["expiring", "default"].map(|name| db.keyspace(name).unwrap()),
                db,
                earlier: None,
            }
        });
        reader.db.catch_up().unwrap();
        for (number, keyspace) in reader.keyspaces.iter().enumerate() {
            let all = Footprint::all(number);
            assert_eq!(walk(keyspace, true), self.state().scan(&all, self.env.now_millis()));
            if let Some((snapshot, state, instant)) = &reader.earlier {
                assert_eq!(walk(&snapshot.keyspace(keyspace), false), state.scan(&all, *instant));
            }
        }
        if self.random.index(4) == 0 {
            reader.earlier = Some((reader.db.snapshot(), self.state().clone(), self.env.now_millis()));
        }
        self.reader = Some(reader);
    }
}
