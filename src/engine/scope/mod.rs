//! One way to read, and one way to write.
//!
//! A *scope* says how a keyspace is used: as of a snapshot, within a transaction, as part of a batch, or with
//! options. The methods are the same in every scope, and come from three traits:
//!
//! | scope | default keyspace | another keyspace | [`Readable`](crate::Readable) | [`Writable`](crate::Writable) | [`Atomic`](crate::Atomic) |
//! |---|---|---|:-:|:-:|:-:|
//! | none | `db` | `users` | yes | yes | yes |
//! | transaction | `tx` | `tx.keyspace(&users)` | yes | yes | yes |
//! | snapshot | `snapshot` | `snapshot.keyspace(&users)` | yes | | |
//! | batch | `batch.keyspace(&db)` | `batch.keyspace(&users)` | | yes | |
//! | [`ReadOptions`](crate::ReadOptions) | `db.with(options)` | `users.with(options)` | yes | | |
//! | [`WriteOptions`](crate::WriteOptions) | `db.with(options)` | `users.with(options)` | yes | yes | yes |
//!
//! `users` may also be a [`Typed`](crate::Typed) keyspace. Its methods need no import.
//!
//! ```
//! use esker::{Db, Durability, Readable, Writable, WriteBatch};
//!
//! fn guests(list: &impl Readable) -> esker::Result<usize> {
//!     list.prefix("guest/").try_fold(0, |count, pair| pair.map(|_| count + 1))
//! }
//!
//! let db = Db::in_memory()?;
//! let party = db.keyspace_or_create("party", Default::default())?;
//! let before = db.snapshot();
//! let mut batch = WriteBatch::new();
//! batch.keyspace(&party).put("guest/ada", "")?;
//! db.write(batch, Durability::Buffered)?;
//! let tx = db.begin();
//! tx.keyspace(&party).put("guest/alan", "")?;
//!
//! assert_eq!(guests(&before.keyspace(&party))?, 0);
//! assert_eq!(guests(&party)?, 1);
//! assert_eq!(guests(&tx.keyspace(&party))?, 2);
//! # Ok::<(), esker::Error>(())
//! ```

pub(crate) mod atomic;
mod pages;
pub(crate) mod readable;
mod scoped;
pub(crate) mod writable;

pub use crate::api::{BatchOp, Fetch};
pub use crate::transaction::{TransactionCursor, TransactionRange};
pub use crate::write::CommitFuture;
pub use pages::Pages;
pub use scoped::{AnyKeyspace, Batched, Options, Scoped};

pub(crate) use scoped::Sealed;
