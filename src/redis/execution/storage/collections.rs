//! [`Collections`]: what the collections of all databases share. [`Storage`]: how those of one keyspace are
//! opened and saved.

use super::drafts::{Drafts, claim};
use super::header_locks::HeaderLocks;
use super::options::Options;
use crate::collection::{Collection, Copies, Home, Layout, PageCache, Target};
use crate::error_reply::ErrorReply;
use crate::keyspace::{CLAIM, Keyspace, PageChanges, PageKey};
use crate::value::Kind;
use esker::Slice;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

/// The most memory for the pages of collections that were used last.
const PAGE_CACHE_BYTES: usize = 64 << 20;

/// Pages are written whenever there are this many, or this many bytes.
const PAGES_AT_ONCE: (usize, usize) = (500, 1 << 20);

/// The fixed parts of a header, and of a page's key, are shorter than this. Besides, a header's pieces take
/// up to half a pair, and a page's key has the key of the collection up to twice.
const PAGING_BYTES: usize = 80;

/// After a failure, at most this many written pages are removed at once. The collector finds the others.
const REMEMBERED_PAGES: usize = 100_000;

/// What the collections of all databases share.
#[derive(Debug)]
pub(crate) struct Collections {
    options: Options,
    pub(crate) pages: Arc<PageCache>,
    /// Holds nothing. A keyspace that evicts is in memory already, and must see each use of a page.
    no_pages: Arc<PageCache>,
    pub(crate) headers: Arc<HeaderLocks>,
}

impl Collections {
    pub(crate) fn new(options: Options) -> Collections {
        Collections {
            options,
            pages: Arc::new(PageCache::new((options.max_batch_bytes / 4).min(PAGE_CACHE_BYTES))),
            no_pages: Arc::new(PageCache::new(0)),
            headers: Arc::default(),
        }
    }

    /// Those of one keyspace.
    pub(crate) fn of<'a>(&'a self, keyspace: &'a Arc<dyn Keyspace>) -> Storage<'a> {
        Storage { collections: self, keyspace }
    }
}

/// Where the collections of a workspace are stored.
#[derive(Clone, Copy)]
pub(crate) struct Storage<'a> {
    pub(crate) collections: &'a Collections,
    pub(crate) keyspace: &'a Arc<dyn Keyspace>,
}

impl Storage<'_> {
    fn layout(&self) -> Layout {
        let layout = if self.keyspace.is_shared() { Layout::SHARED } else { Layout::LOCAL };
        layout.within(self.collections.options.max_pair_bytes)
    }

    /// The home of the collection at `key`.
    pub(crate) fn home(&self, key: &[u8], kind: Kind) -> Home {
        let Collections { pages, no_pages, .. } = self.collections;
        let mut layout = self.layout();
        // Lists and streams change at their ends, where changes share their pages anyway.
        layout.may_patch = !matches!(kind, Kind::List | Kind::Stream);
        Home {
            source: self.keyspace.clone(),
            cache: if self.keyspace.evicts() { no_pages.clone() } else { pages.clone() },
            owner: key.to_vec(),
            layout,
            max_pair_bytes: self.collections.options.max_pair_bytes,
            misses_page: false.into(),
        }
    }

    /// Whether `collection` is a list that stays one value as long as it fits into a pair. It does if `key`
    /// is so long that a header or the key of a page could exceed a limit.
    fn keeps_short(&self, key: &[u8], collection: &Collection) -> bool {
        let options = &self.collections.options;
        let is_key_long = key.len() + PAGING_BYTES > options.max_pair_bytes.min(options.max_key_bytes) / 2;
        collection.kind == Kind::List && collection.exists() && is_key_long
    }

    /// Writes the new pages of a collection, and returns its header.
    pub(super) fn save(
        &self,
        key: &[u8],
        collection: Collection,
        drafts: Option<&Drafts>,
        changes: &mut PageChanges,
    ) -> Result<Option<Vec<u8>>, ErrorReply> {
        let options = &self.collections.options;
        if self.keeps_short(key, &collection)
            && let Some(list) = collection.short_list(options.max_pair_bytes.saturating_sub(key.len()))?
        {
            // If the list had pages, the collector removes them.
            options.check_pair(key, list.len())?;
            return Ok(Some(list));
        }
        let copies = drafts.filter(|_| collection.is_copy).map(|drafts| &drafts.copies);
        let mut writer =
            PageWriter { storage: *self, drafts, copies, pages: Vec::new(), bytes: 0, written: Vec::new() };
        let sink = &mut |key, page| writer.add(key, page);
        let mut new_trees = BTreeSet::new();
        let new_tree = &mut |source: Option<u64>| {
            let tree = match copies.zip(source) {
                Some((copies, source)) => copies.tree(key, source, || self.new_tree(key))?,
                None => self.new_tree(key)?,
            };
            new_trees.insert(tree);
            Ok(tree)
        };
        let header =
            collection.save(self.layout(), &mut Target { owner: key, sink, new_tree, copies, changes });
        for tree in new_trees.into_iter().filter(|_| self.keyspace.is_shared()) {
            let claim = PageKey { owner: key, tree, page: CLAIM }.encode();
            changes.written.extend(copies.is_none().then(|| claim.clone()));
            changes.replaced.push(claim);
        }
        changes.written.append(&mut writer.written);
        let header = header?;
        options.check_pair(key, header.as_ref().map_or(0, Vec::len))?;
        writer.write()?;
        Ok(header)
    }

    /// The id of a new tree of `owner`. On several nodes, the tree is claimed.
    fn new_tree(&self, owner: &[u8]) -> Result<u64, ErrorReply> {
        let Collections { pages, options, .. } = self.collections;
        if !self.keyspace.is_shared() {
            return Ok(pages.new_tree_id());
        }
        options.check_pair(&PageKey { owner, tree: 0, page: CLAIM }.encode(), 0)?;
        claim(&**self.keyspace, pages, owner)
    }
}

/// Writes the pages of one collection, many at a time.
struct PageWriter<'a> {
    storage: Storage<'a>,
    drafts: Option<&'a Drafts>,
    /// If this is set, the pages stay for the next attempt.
    copies: Option<&'a Copies>,
    /// Those that are not written yet, and their bytes.
    pages: Vec<(Vec<u8>, Slice)>,
    bytes: usize,
    /// The keys of those that are garbage if the commit fails.
    written: Vec<Vec<u8>>,
}

impl PageWriter<'_> {
    fn add(&mut self, key: Vec<u8>, page: Slice) -> Result<(), ErrorReply> {
        self.storage.collections.options.check_pair(&key, 0)?;
        if self.copies.is_none() && self.written.len() < REMEMBERED_PAGES {
            self.written.push(key.clone());
        }
        self.bytes += key.len() + page.len();
        self.pages.push((key, page));
        if self.pages.len() >= PAGES_AT_ONCE.0 || self.bytes >= PAGES_AT_ONCE.1 {
            self.write()?;
        }
        Ok(())
    }

    fn write(&mut self) -> Result<(), ErrorReply> {
        if self.pages.is_empty() {
            return Ok(());
        }
        self.storage.keyspace.write_pages(&self.pages)?;
        if let Some(copies) = self.copies {
            self.pages.iter().for_each(|(key, page)| copies.add(key, page));
        }
        if let Some(drafts) = self.drafts {
            let keys = self.pages.iter().map(|(key, _)| &key[..]);
            drafts.pulse(&**self.storage.keyspace, &self.storage.collections.pages, keys, Instant::now());
        }
        self.pages.clear();
        self.bytes = 0;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plain::PlainKeyspace;
    use esker::{Db, Durability, Readable};

    #[test]
    fn a_copy_keeps_its_pages_for_the_next_attempt() {
        let db = Db::in_memory().unwrap();
        let keyspace: Arc<dyn Keyspace> =
            Arc::new(PlainKeyspace::open(&db, "default", Durability::Buffered).unwrap());
        let (collections, drafts) = (Collections::new(Options::of(&db)), Drafts::default());
        let storage = collections.of(&keyspace);
        let mut set = Collection::new(Kind::Set, storage.home(b"a", Kind::Set));
        (0..5000u32).for_each(|member| drop(set.main.put(&member.to_be_bytes(), &[]).unwrap()));
        let header = storage.save(b"a", set, Some(&drafts), &mut PageChanges::default()).unwrap().unwrap();
        let pages = db.len().unwrap();
        let attempt = || {
            let mut copy = Collection::open(Kind::Set, &header, storage.home(b"a", Kind::Set))?;
            copy.is_copy = true;
            let mut changes = PageChanges::default();
            let header = storage.save(b"b", copy, Some(&drafts), &mut changes);
            assert!(changes.written.is_empty(), "a lost attempt would remove them");
            header
        };
        let first = attempt().unwrap();
        let written = db.stats().user_bytes;
        assert_eq!((attempt(), db.len().unwrap(), db.stats().user_bytes), (Ok(first), 2 * pages, written));
    }
}
