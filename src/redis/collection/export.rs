//! [`Export`]: a stored collection as commands, or as the pairs that it consists of.

use super::encoding::malformed;
use super::header::{Collection, score_of};
use super::home::{Home, Layout, PAGE_MISSING, PageCache};
use super::stream;
use super::tree::Words;
use crate::error_reply::ErrorReply;
use crate::keyspace::{PageKey, PageSource};
use crate::reply::show_score;
use crate::value::{Kind, type_name};
use std::sync::Arc;

/// A command ends once it has this many elements, or this many bytes.
const ELEMENTS: usize = 512;
const BYTES: usize = 256 << 10;

/// Reads collections from outside a server, in little memory.
pub struct Export {
    source: Arc<dyn PageSource>,
    cache: Arc<PageCache>,
}

impl std::fmt::Debug for Export {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Export").finish_non_exhaustive()
    }
}

impl Export {
    /// Reads pages from `source`.
    pub fn new(source: Arc<dyn PageSource>) -> Export {
        Export { source, cache: Arc::new(PageCache::new(1 << 20)) }
    }

    pub(crate) fn open(&self, key: &[u8], header: &[u8]) -> Result<Collection, ErrorReply> {
        let (source, cache, owner) = (self.source.clone(), self.cache.clone(), key.to_vec());
        let home = Home {
            source,
            cache,
            owner,
            layout: Layout::LOCAL,
            max_pair_bytes: 0,
            misses_page: false.into(),
        };
        Collection::open(Kind::of(header).ok_or_else(malformed)?, header, home)
    }

    /// Passes `page` the key and the value of each page of a collection. With `key` and `header`, they are
    /// all that it consists of.
    ///
    /// # Errors
    /// If the collection is damaged or cannot be read, or `page` fails.
    pub fn pages(&self, key: &[u8], header: &[u8], page: Words<'_>) -> Result<(), ErrorReply> {
        self.open(key, header)?.pages(&|_| true, &mut |tree, id| {
            let key = PageKey { owner: key, tree, page: id }.encode();
            page(&[&key, &self.source.read_page(&key)?.ok_or(PAGE_MISSING)?])
        })
    }

    /// Passes `element` the words of each element, until it returns `false`: a member, a field and its value,
    /// a score and its member, or an id and its fields. Returns the type, as `TYPE` names it, and the number
    /// of all elements.
    ///
    /// # Errors
    /// If the collection is damaged or cannot be read.
    pub fn elements(
        &self,
        key: &[u8],
        header: &[u8],
        element: &mut dyn FnMut(&[&[u8]]) -> bool,
    ) -> Result<(&'static str, usize), ErrorReply> {
        let collection = self.open(key, header)?;
        visit(&collection, |words| Ok(element(words))).map(|()| (type_name(header), collection.len()))
    }

    /// Passes `command` the commands that replace `key` by the collection, in Esker or in Redis.
    ///
    /// # Errors
    /// If the collection is damaged or cannot be read, or `command` fails.
    pub fn commands(&self, key: &[u8], header: &[u8], command: Words<'_>) -> Result<(), ErrorReply> {
        let collection = self.open(key, header)?;
        command(&[b"DEL", key])?;
        let name: &[u8] = match collection.kind {
            Kind::List => b"RPUSH",
            Kind::Hash => b"HSET",
            Kind::Set => b"SADD",
            Kind::SortedSet => b"ZADD",
            Kind::Stream => return stream::export(key, &collection, command),
        };
        let (mut words, mut bytes, mut left) = (Vec::<Vec<u8>>::new(), 0, collection.len());
        visit(&collection, |element| {
            words.extend(element.iter().map(|word| word.to_vec()));
            (bytes, left) = (bytes + element.iter().map(|word| word.len()).sum::<usize>(), left - 1);
            if left == 0 || words.len() >= ELEMENTS || bytes >= BYTES {
                command(&[name, key].into_iter().chain(words.iter().map(Vec::as_slice)).collect::<Vec<_>>())?;
                (words, bytes) = (Vec::new(), 0);
            }
            Ok(true)
        })
    }
}

/// Passes `element` the words of each element, as the command that adds it takes them. It returns whether to
/// go on.
fn visit(
    collection: &Collection,
    mut element: impl FnMut(&[&[u8]]) -> Result<bool, ErrorReply>,
) -> Result<(), ErrorReply> {
    let tree = if collection.kind == Kind::SortedSet { &collection.side } else { &collection.main };
    tree.visit(0..tree.len(), false, &mut |field, value| match collection.kind {
        Kind::List => element(&[value]),
        Kind::Set => element(&[field]),
        Kind::Hash => element(&[field, value]),
        Kind::SortedSet => {
            element(&[show_score(score_of(field)).as_bytes(), field.get(8..).unwrap_or_default()])
        }
        Kind::Stream => element(
            &[&[stream::Id::of(field)?.to_string().as_bytes()][..], &stream::decode_fields(value)?].concat(),
        ),
    })
}

/// Whether a stored pair is a page with patches.
#[cfg(feature = "testing")]
pub fn is_patched_page(key: &[u8], value: &[u8]) -> bool {
    crate::keyspace::is_page(key) && super::page::Page::has_patches(value)
}
