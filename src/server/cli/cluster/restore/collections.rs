//! [`Collections`]: restores each large collection from a header whose pages are all in the backup.
//!
//! The nodes make their checkpoints at different moments. So the last one may have a header whose pages
//! reached only the others, after their checkpoints. It may also have deleted the pages of their headers. A
//! page never changes, so any node's copy will do.

use super::pairs::Pairs;
use super::source::unreadable;
use crate::backup::protocol::{Pair, Value};
use crate::cli::failure::Failure;
use crate::cli::output::say;
use crate::database::is_collection;
use esker::Slice;
use esker::layers::shown;
use esker_cluster::NodeId;
use esker_cluster::store::Offline;
use esker_redis::keyspace::{PageSource, is_page};
use esker_redis::{ErrorReply, Export};
use std::cell::Cell;
use std::sync::Arc;

/// One replicated keyspace in the stores of all nodes.
pub(super) struct Collections {
    pub(super) stores: Arc<[(NodeId, Offline)]>,
    pub(super) keyspace: String,
}

impl PageSource for Collections {
    fn read_page(&self, key: &[u8]) -> Result<Option<Slice>, ErrorReply> {
        let sets = self.stores.iter().map(|(_, store)| store.get(&self.keyspace, key));
        let mut pages = sets.filter_map(|set| set.map(|set| set.newest()?.bytes().cloned()).transpose());
        pages.next().transpose().map_err(|failure| ErrorReply::new(failure.to_string()))
    }
}

impl Collections {
    /// Replaces the pages among `pairs` by those that its headers need. Counts in `damaged` the collections
    /// that are left out, or are not the newest.
    pub(super) fn whole<'a>(self, pairs: Pairs<'a>, damaged: &'a Cell<usize>) -> Pairs<'a> {
        let this = Arc::new(self);
        let keys = pairs.filter(|pair| !pair.as_ref().is_ok_and(|pair| is_page(&pair.key)));
        Box::new(keys.flat_map(move |mut pair| {
            let (this, mut pages) = (this.clone(), Vec::new());
            if let Ok(Pair { key, values }) = &mut pair {
                values.retain_mut(|value| {
                    !is_collection(&value.bytes)
                        || this.choose(key, value, damaged).map(|own| pages.extend(own)).is_some()
                });
            }
            let is_left_out = pair.as_ref().is_ok_and(|pair| pair.values.is_empty());
            pages.into_iter().map(move |key| this.page(key)).chain((!is_left_out).then_some(pair))
        }))
    }

    /// Returns the keys of the pages of `header`. If some are missing, puts the newest header in its place
    /// that has all.
    fn choose(
        self: &Arc<Self>,
        key: &[u8],
        header: &mut Value,
        damaged: &Cell<usize>,
    ) -> Option<Vec<Vec<u8>>> {
        if let Some(pages) = self.pages_of(key, &header.bytes) {
            return Some(pages);
        }
        let sets = self.stores.iter().filter_map(|(_, store)| store.get(&self.keyspace, key).ok());
        let mut others = Vec::from_iter(sets.filter_map(|set| set.newest().cloned()));
        others.sort_by_key(|other| std::cmp::Reverse(other.dot.age()));
        let pages = others.iter().find_map(|other| {
            header.bytes = other.bytes()?.to_vec();
            self.pages_of(key, &header.bytes)
        });
        let what = if pages.is_some() { "gets the state that another node has" } else { "is left out" };
        let (shown, keyspace) = (shown(key), &self.keyspace);
        say(&format!(
            "the collection `{shown}` of `{keyspace}` {what}: the backup lacks pages of its newest state"
        ));
        damaged.set(damaged.get() + 1);
        pages
    }

    /// `None` unless all can be read.
    fn pages_of(self: &Arc<Self>, key: &[u8], header: &[u8]) -> Option<Vec<Vec<u8>>> {
        let mut keys = Vec::new();
        let walked = Export::new(self.clone()).pages(key, header, &mut |page| {
            keys.push(page[0].to_vec());
            Ok(())
        });
        walked.is_ok().then_some(keys)
    }

    fn page(&self, key: Vec<u8>) -> Result<Pair, Failure> {
        let page = self.read_page(&key).map_err(unreadable)?.ok_or_else(|| unreadable("a page has gone"))?;
        Ok(Pair { key, values: vec![Value { bytes: page.to_vec(), expires_at: None }] })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use esker::Durability::Buffered;
    use esker_cluster::causality::ConflictMode;
    use esker_cluster::store::{
        self, Continuity, KeyspaceDefinition, KeyspaceId, Store, StoreConfig, StoreOperation,
    };
    use esker_redis::{COMMANDS, Executor, Options, PlainKeyspace, Redis, Table};

    /// A node's store with these pairs. `at` is its id, and how late it has written them.
    fn store_with(dir: &std::path::Path, at: u64, pairs: &[store::Pair]) -> Store {
        let (id, now, here) =
            (KeyspaceId(1), 1_704_067_200_000 + 10_000 * at, Continuity { fingerprint: 1, boot: 1 });
        let store = Store::open(dir.join(at.to_string()), StoreConfig::default(), here, at, now).unwrap();
        let keyspaces =
            vec![KeyspaceDefinition { id, name: "a".into(), mode: ConflictMode::Causal, replicas: 2 }];
        store.execute(StoreOperation::KeepClusterState { bytes: Vec::new(), keyspaces, gained: None });
        store.put_all(id, pairs, now, Buffered).unwrap();
        store
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_header_without_its_pages_gives_way_to_one_with_them() {
        let dir = tempfile::tempdir().unwrap();
        let db = esker::Db::open(dir.path().join("plain")).unwrap();
        let plain = Arc::new(PlainKeyspace::open(&db, "default", Buffered).unwrap());
        let mut client = Executor::new(Redis::new(Table::new(COMMANDS), Options::of(&db)), plain);
        let mut push = async || {
            client.call(&[&["RPUSH", "list"][..], &["element"; 1000]].concat()).await;
            Vec::from_iter(db.range(..).flatten().map(|(key, value)| store::Pair {
                key,
                value,
                expires_at: None,
            }))
        };
        let (old, new) = (push().await, push().await);
        let stores = [(1, &old[..]), (2, &new[..1]), (3, &new[1..])]
            .map(|(at, pairs)| store_with(dir.path(), at, pairs));
        let pair = |it: &store::Pair| Pair {
            key: it.key.to_vec(),
            values: vec![Value { bytes: it.value.to_vec(), expires_at: None }],
        };
        for (nodes, expected, is_damaged) in [(0..3, &new[..], false), (0..2, &old, true), (1..2, &[], true)]
        {
            let stores =
                stores[nodes].iter().map(|store| (NodeId(0), Offline::of(store.db()).unwrap())).collect();
            let (joined, damaged) = ([&new[0], &old[1]].map(pair).map(Ok), Cell::new(0));
            let whole =
                Collections { stores, keyspace: "a".into() }.whole(Box::new(joined.into_iter()), &damaged);
            let mut restored = Vec::from_iter(whole.map(|pair| pair.ok().unwrap()));
            restored.sort_by(|a, b| a.key.cmp(&b.key));
            let restored = restored.iter().map(|it| (&it.key[..], &it.values[0].bytes[..]));
            assert!(restored.eq(expected.iter().map(|it| (&it.key[..], &it.value[..]))));
            assert_eq!(damaged.get(), usize::from(is_damaged));
        }
    }
}
