//! The change feed: every write to a store in order, read from the log. Start with
//! [`Db::changes`](crate::Db::changes).

//   kept-log/000012.wal  kept-log/000015.wal  000019.wal      000023.wal
//   ├── only subscriptions and feeds need these ──┤├── recovery needs these ──┤
//        ▲ subscription `index`          ▲ a feed                            ▲ writers
//
// A feed reads the files of the log, and waits for new writes in the publish queue, where writers also wait
// for each other. A feed with a filter gets its changes from the writers instead, and reads the log only
// while it is far behind. `Retention` decides which segments stay.
//
// Each sequence number belongs to a record of the log, to a mark for an ingest or a drop, or to a write
// without a log. A feed accounts for each of them, so one without a filter cannot silently skip a write.
// `FORMAT.md` specifies the files.

mod advance;
mod by_prefix;
mod change_batch;
mod feed;
mod subscriptions;

pub use crate::retention::seqno_at;
pub use change_batch::{Change, ChangeBatch, ChangeKind};
pub use feed::Changes;
pub use subscriptions::Subscription;
