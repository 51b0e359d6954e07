//! [`Replicated`]: a replicated keyspace, as one connection uses it.

use super::key_scan;
use super::replicas::{Copies, Replicas};
use super::requester::Requester;
use super::single_copy::SingleCopy;
use crate::database::TO_LINEARIZABLE;
use esker::Slice;
use esker_cluster::store::Change;
use esker_redis::ErrorReply;
use esker_redis::keyspace::{
    Cleared, KeyCounts, Keyspace, Later, Matches, PageList, PageSource, Pages, Reach, Scan, ScanPage,
    wait_for,
};
use esker_replicated::pages;
use esker_replicated::responses::rejected;
use std::any::Any;
use std::sync::Arc;

/// Without consensus, so many pages are deleted at the same time.
const DELETED_AT_ONCE: usize = 256;

/// A replicated keyspace. Scans work alike whatever copies it has.
pub(crate) struct Replicated {
    replicas: Replicas,
    /// If this is set, commands on keys go around the node.
    single_copy: Option<SingleCopy>,
}

impl Replicated {
    pub(super) fn new(copies: Copies, requester: Requester) -> Replicated {
        let (keyspace, options) = (requester.keyspace.clone(), requester.server.redis.options);
        let single_copy = match (copies, requester.id) {
            (Copies::Single, Some(id)) => Some(SingleCopy { keyspace, id, options }),
            _ => None,
        };
        Replicated { replicas: Replicas { requester, copies }, single_copy }
    }

    /// Returns the way to the node if `keyspace` is replicated, for commands that only such a keyspace has.
    pub(crate) fn requester(keyspace: &dyn Keyspace) -> Option<&Requester> {
        Some(&(keyspace as &dyn Any).downcast_ref::<Replicated>()?.replicas.requester)
    }
}

impl PageSource for Replicated {
    fn read_page(&self, key: &[u8]) -> Result<Option<Slice>, ErrorReply> {
        pages::read(&self.replicas.requester, key, self.single_copy.is_some())
    }

    fn read_pages(&self, keys: &[Vec<u8>]) -> Result<Vec<Option<Slice>>, ErrorReply> {
        match self.replicas.copies {
            Copies::Linearizable => pages::read_all(&self.replicas.requester, keys),
            // Without consensus, each key is a request of its own.
            _ => keys.iter().map(|key| self.read_page(key)).collect(),
        }
    }
}

impl Pages for Replicated {
    fn write_pages(&self, pages: &[(Vec<u8>, Slice)]) -> Result<(), ErrorReply> {
        match &self.single_copy {
            Some(copy) => copy.write_pages(pages),
            None => pages::write(&self.replicas.requester, pages),
        }
    }

    fn remove_pages(&self, keys: &[Vec<u8>]) -> Result<(), ErrorReply> {
        let requester = &self.replicas.requester;
        match &self.single_copy {
            Some(copy) => copy.remove_pages(keys),
            None if self.is_shared() => pages::remove(requester, keys),
            None => keys.chunks(DELETED_AT_ONCE).try_for_each(|keys| {
                let deletes = keys.iter().map(|key| requester.write(key[..].into(), Change::Delete, None));
                wait_for(requester.write_all(deletes.collect::<Result<_, _>>()?))
            }),
        }
    }

    fn list_pages(&self, from: &[u8]) -> Result<PageList, ErrorReply> {
        pages::list(&self.replicas.requester, from)
    }
}

impl Keyspace for Replicated {
    fn now_ms(&self) -> u64 {
        self.replicas.requester.keyspace.node.now_ms()
    }

    fn known_ms(&self) -> Result<u64, ErrorReply> {
        self.replicas.requester.keyspace.node.known_ms().map_err(rejected)
    }

    fn search_for_time(&self) -> Option<Later<()>> {
        let search = self.replicas.requester.keyspace.node.search_for_time()?;
        Some(Box::pin(async { search.await.map_err(rejected) }))
    }

    fn reach(&self) -> Reach<'_> {
        self.single_copy.as_ref().map_or(Reach::Remote(&self.replicas), |copy| Reach::Local(copy))
    }

    /// Seals the ring. That assigns the keys to the current members, and so decides whether this node has the
    /// only copy.
    fn preparation(&self) -> Option<Later<()>> {
        let node = (self.replicas.copies == Copies::Unsealed)
            .then(|| self.replicas.requester.keyspace.node.clone())?;
        Some(Box::pin(async move {
            node.seal().await.map(drop).map_err(|why| ErrorReply::new(format!("CLUSTERDOWN {why}")))
        }))
    }

    fn check_atomic(&self, command: &str, instead: &str) -> Result<(), ErrorReply> {
        if self.replicas.copies != Copies::Quorum {
            return Ok(());
        }
        self.replicas.requester.check_joined()?;
        Err(ErrorReply::new(format!(
            "ERR {} is not possible here: the keyspace `{}` has copies on several nodes, which cannot run several commands \
             atomically; {instead}, or {TO_LINEARIZABLE}",
            command.to_uppercase(),
            self.replicas.requester.keyspace.name
        )))
    }

    fn is_shared(&self) -> bool {
        self.replicas.copies == Copies::Linearizable
    }

    fn scan(self: Arc<Self>, scan: Scan) -> Later<ScanPage> {
        Box::pin(async move { key_scan::page(&self.replicas.requester, scan.position, scan.wanted).await })
    }

    fn keys(self: Arc<Self>, mut matches: Matches) -> Later<Matches> {
        Box::pin(async move {
            key_scan::visit(&self.replicas.requester, Vec::new(), &mut |key| matches.offer(key))
                .await
                .map(|()| matches)
        })
    }

    fn random_key(self: Arc<Self>, random: u64) -> Later<Option<Vec<u8>>> {
        Box::pin(async move { key_scan::random_key(&self.replicas.requester, random).await })
    }

    fn count(self: Arc<Self>) -> Later<KeyCounts> {
        Box::pin(async move { key_scan::count(&self.replicas.requester).await })
    }

    fn clear(self: Arc<Self>) -> Result<Cleared, ErrorReply> {
        Ok(Cleared::Later(Box::pin(async move { key_scan::clear(&self.replicas.requester).await })))
    }
}
