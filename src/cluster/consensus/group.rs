//! [`Group`]: the keys that can change together.

use crate::ring::hash_tag;
use esker::Slice;
use xxhash_rust::xxh3::xxh3_64;

/// The most keys in one atomic request.
pub const MAX_KEYS: usize = 1000;

// Each key and the journal need a counter.
const _: () = assert!((MAX_KEYS as u64) < super::ballot::STEP);

/// The suffix of a journal's key. The whole key is `{`, the hash tag, and this suffix.
const JOURNAL: &[u8] = b"}\0esker.journal";

/// The suffix of a receipt's key. The whole key is the hash tag in braces, eight bytes that name the writer,
/// and this suffix.
const RECEIPT: &[u8] = b"\0esker.receipt";

/// The keys with one hash tag, or one key without a tag.
///
/// ```
/// use esker_cluster::consensus::Group;
///
/// assert_eq!(Group::of(b"{ada}.balance"), Group::of(b"orders:{ada}"));
/// assert_ne!(Group::of(b"balance"), Group::of(b"orders"));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Group(Slice);

impl Group {
    /// The group of a key.
    pub fn of(key: &[u8]) -> Group {
        Group(match hash_tag(key) {
            Some(tag) => Slice::from([b"{", tag, JOURNAL].concat()),
            None => Slice::copy_from(key),
        })
    }

    /// Returns the group that all `keys` belong to. `None` if they span several groups, or if there are no
    /// keys.
    pub fn of_all<'k>(keys: impl IntoIterator<Item = &'k [u8]>) -> Option<Group> {
        let mut groups = keys.into_iter().map(Group::of);
        groups.next().filter(|first| groups.all(|other| other == *first))
    }

    /// Returns the key that represents the group: the journal's key, or the group's only key if it has no
    /// hash tag.
    pub(crate) fn key(&self) -> &Slice {
        &self.0
    }

    /// Returns the key of the journal, the hidden record that makes a change of several keys atomic. `None`
    /// for a key without a hash tag, which needs no journal.
    pub(crate) fn journal(&self) -> Option<&Slice> {
        is_journal(&self.0).then_some(&self.0)
    }

    /// Returns a hidden key of the group. If `writer` changes it together with other keys, it can find out
    /// later whether they have changed. `None` for a key without a hash tag.
    pub fn receipt(&self, writer: u64) -> Option<Slice> {
        Some(Slice::from([b"{", hash_tag(self.journal()?)?, b"}", &writer.to_be_bytes(), RECEIPT].concat()))
    }

    pub(crate) fn hash(&self) -> u64 {
        xxh3_64(&self.0)
    }
}

/// Whether `key` names a journal, a group's hidden record of an atomic change. Clients cannot use such keys
/// in linearizable keyspaces, and scans skip them.
pub(crate) fn is_journal(key: &[u8]) -> bool {
    key.ends_with(JOURNAL) && hash_tag(key).is_some_and(|tag| 1 + tag.len() + JOURNAL.len() == key.len())
}

/// Whether `key` names a journal or a [receipt](Group::receipt). Scans, counts, exports and
/// restores skip both.
pub fn is_bookkeeping(key: &[u8]) -> bool {
    let fills_key = |tag: &[u8]| tag.len() + "{}".len() + size_of::<u64>() + RECEIPT.len() == key.len();
    is_journal(key) || key.ends_with(RECEIPT) && hash_tag(key).is_some_and(fills_key)
}
