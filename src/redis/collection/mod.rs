//! Lists, hashes, sets, sorted sets and streams of any size. All are made of one kind of tree.
//!
//! The value of a collection's key is its *header*. A small collection is all in its header. A large one has
//! most of its entries in *pages*, which are hidden keys. Pages never change, and are written before the
//! header that names them. So a command changes a single visible key, whatever the size, and needs no more of
//! a keyspace than `INCR` does. `FORMAT.md` has the bytes.
//!
//! | file | purpose |
//! |---|---|
//! | `header`, `stream` | a collection and its stored form; what a stream keeps in its trees |
//! | `tree`, `patch` | a sequence of entries; the latest changes, over those in pages |
//! | `base`, `reader`, `flush`, `page` | searches pages; reads them in order; moves changes into them; their bytes |
//! | `copies` | what a `RENAME` or `COPY` keeps from one attempt to the next |
//! | `home` | where pages come from, and their cache |
//! | `encoding` | the bytes of numbers and entries |
//! | `export` | a collection as commands |

mod base;
mod copies;
mod encoding;
mod export;
mod flush;
mod header;
mod home;
mod page;
mod patch;
mod reader;
pub(crate) mod stream;
#[cfg(test)]
mod tests;
mod tree;

pub(crate) use crate::value::Kind;
pub(crate) use base::Target;
pub(crate) use copies::Copies;
pub use export::Export;
#[cfg(feature = "testing")]
pub use export::is_patched_page;
pub(crate) use header::{Collection, score_bytes, score_of};
pub(crate) use home::{Home, Layout, PAGE_MISSING, PageCache};
pub(crate) use tree::Tree;
pub use tree::Words;
