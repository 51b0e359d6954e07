//! [`Pages`]: where large collections keep their pages. [`PageKey`]: the hidden key of a page.
//!
//! A page is an ordinary pair in the keyspace of its collection. So replication, anti-entropy, moves, backups
//! and adoption carry pages without knowing of them. Only scans and counts of keys leave them out.

use super::hash_tag::hash_tag;
use crate::error_reply::ErrorReply;
use esker::Slice;

/// How the key of every page begins. It must never change. It sorts behind all text.
pub const PAGE_PREFIX: &[u8] = b"\xff\xffesker-page\x9c\x41\xe7\x0b\xd2\x58{\0";

/// Whether a key is that of a page.
pub fn is_page(key: &[u8]) -> bool {
    key.starts_with(PAGE_PREFIX)
}

/// The id of the page that *claims* a new tree. Its header is written only if this page is still there.
pub(crate) const CLAIM: u128 = 0;

/// The id of a tree's *pulse*, the only page that changes. It shows that a slow writer is still at work.
pub(crate) const PULSE: u128 = 1;

/// Whether a key is that of the page that claims a new tree.
pub fn is_claim(key: &[u8]) -> bool {
    PageKey::decode(key).is_some_and(|key| key.page == CLAIM)
}

/// The key of the collection that a page belongs to. `None` for any other key. Pass it to
/// [`esker::Builder::key_owner`] in a cache.
pub fn owner_of_page(key: &[u8]) -> Option<&[u8]> {
    PageKey::decode(key).map(|key| key.owner)
}

/// The parts of a page's key. `collection/FORMAT.md` has its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PageKey<'a> {
    /// The key of the collection.
    pub(crate) owner: &'a [u8],
    pub(crate) tree: u64,
    pub(crate) page: u128,
}

impl PageKey<'_> {
    /// The hash tag is the owner's with a zero byte in front. That does not change its CRC, so the pages have
    /// the slot and the replicas of their collection. But they are a group of their own, whose consensus does
    /// not delay the collection's.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (tag, rest) = hash_tag(self.owner).map_or((self.owner, &[][..]), |tag| (tag, self.owner));
        let (tree, page, len) =
            (self.tree.to_be_bytes(), self.page.to_be_bytes(), (tag.len() as u16).to_be_bytes());
        [PAGE_PREFIX, tag, b"}", rest, &tree, &page, &len].concat()
    }

    pub(crate) fn decode(key: &[u8]) -> Option<PageKey<'_>> {
        let (key, len) = key.strip_prefix(PAGE_PREFIX)?.split_last_chunk()?;
        let (key, page) = key.split_last_chunk()?;
        let (key, tree) = key.split_last_chunk()?;
        let (tag, rest) = key.split_at_checked(usize::from(u16::from_be_bytes(*len)))?;
        let owner = Some(rest.strip_prefix(b"}")?).filter(|rest| !rest.is_empty()).unwrap_or(tag);
        Some(PageKey { owner, tree: u64::from_be_bytes(*tree), page: u128::from_be_bytes(*page) })
    }
}

/// Reads pages.
pub trait PageSource: Send + Sync {
    /// Reads a page. A page never changes, so any copy of it is right. May block the thread while it asks
    /// other nodes.
    fn read_page(&self, key: &[u8]) -> Result<Option<Slice>, ErrorReply>;

    /// Reads pages of one collection, like [`read_page`](PageSource::read_page). Other nodes are asked only
    /// once for all.
    fn read_pages(&self, keys: &[Vec<u8>]) -> Result<Vec<Option<Slice>>, ErrorReply> {
        keys.iter().map(|key| self.read_page(key)).collect()
    }
}

/// Writes, removes and lists pages. These calls may block the thread, and take no part in transactions.
pub trait Pages: PageSource {
    /// Writes pages of one collection. They are durable no later than a header that is written afterwards.
    fn write_pages(&self, pages: &[(Vec<u8>, Slice)]) -> Result<(), ErrorReply>;

    /// Removes pages of one collection. That is durable no earlier than a header that was written before.
    fn remove_pages(&self, keys: &[Vec<u8>]) -> Result<(), ErrorReply>;

    /// Lists some of the pages that this process stores. `from` is empty at first.
    fn list_pages(&self, from: &[u8]) -> Result<PageList, ErrorReply>;
}

/// A part of the list of pages.
#[derive(Debug, Default)]
pub struct PageList {
    /// Their keys.
    pub keys: Vec<Vec<u8>>,
    /// Where the list continues, unless it has ended.
    pub next: Option<Vec<u8>>,
}

/// The keys of the pages that depend on a commit.
#[derive(Debug, Default)]
pub struct PageChanges {
    /// These are written already, and are garbage if the commit fails.
    pub written: Vec<Vec<u8>>,
    /// These are garbage if it succeeds. It rests on the [claims](is_claim) among them.
    pub replaced: Vec<Vec<u8>>,
}

/// Splits the keys of pages into the runs that belong to one collection each.
pub fn by_collection(keys: &[Vec<u8>]) -> impl Iterator<Item = &[Vec<u8>]> {
    keys.chunk_by(|a, b| owner_of_page(a) == owner_of_page(b))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_names_its_owner_and_has_its_tag() {
        for (owner, tag) in
            [("jobs", "jobs}"), ("a{b}c", "b}a{b}c"), ("", "}"), ("{}x", "{}x}"), ("}{", "}{}")]
        {
            let key = PageKey { owner: owner.as_bytes(), tree: 7, page: u128::MAX - 1 };
            let bytes = key.encode();
            assert!(bytes.starts_with(&[PAGE_PREFIX, tag.as_bytes()].concat()), "{owner}");
            assert_eq!(PageKey::decode(&bytes), Some(key));
        }
    }
}
