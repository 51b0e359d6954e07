//! Tests of the change feed. They are a part of the test `store`.

mod crashes;
mod feeds;
mod neighbours;
mod positions;
mod subscriptions;
mod watches;

use esker::changes::{ChangeKind, Changes};
use esker::testing::SimEnv;
use esker::{Builder, Db};
use std::sync::Arc;

/// Options for a store whose log has many short segments.
fn builder(env: &SimEnv) -> Builder {
    Db::builder().env(Arc::new(env.clone())).memory_budget(1 << 20).segment_bytes(1 << 12)
}

fn open(env: &SimEnv) -> Db {
    builder(env).open("store").unwrap()
}

/// The batches that a feed has now, each as a line.
fn lines(feed: &mut Changes) -> Vec<String> {
    let text = |bytes: &[u8]| bytes[..bytes.len().min(8)].escape_ascii().to_string();
    let described = |change: &esker::changes::Change| {
        let what = match &change.kind {
            ChangeKind::Put { key, value } => format!("{}={}", text(key), text(value)),
            ChangeKind::Delete { key } => format!("-{}", text(key)),
            ChangeKind::DeleteRange { start, end } => format!("-{}..{}", text(start), text(end)),
            other => format!("{other:?}"),
        };
        format!("{} {} {what}", change.seqno, change.keyspace)
    };
    let batches = std::iter::from_fn(|| feed.try_next().unwrap());
    batches.map(|batch| batch.changes.iter().map(described).collect::<Vec<_>>().join(", ")).collect()
}

/// Writes `count` values, which fill a segment for every ten, and flushes them.
fn fill(db: &Db, count: u32) {
    (0..count).for_each(|i| db.put(format!("k{i}"), [b'v'; 400]).unwrap());
    db.flush().unwrap();
}

/// The paths of the segments that are kept only for readers of changes.
fn kept(env: &SimEnv) -> Vec<String> {
    env.files()
        .into_iter()
        .map(|(path, _)| path)
        .filter(|path| path.starts_with("/store/kept-log/"))
        .collect()
}
