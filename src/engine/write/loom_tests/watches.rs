//! Model checker test of a watch that sleeps while others write.

use super::check;
use super::store::{Setup, Store};
use crate::batch::DEFAULT_KEYSPACE;
use crate::options::Durability::Buffered;
use crate::watches::Watched;

#[test]
fn loom_a_watch_gets_each_write_from_its_start_on() {
    let watcher: fn(&Store) = |store| {
        let committer = &store.committer;
        let watch = committer.watch(DEFAULT_KEYSPACE, b"b");
        for seqno in watch.since..=2 {
            assert_eq!(committer.wait_for_match(&watch, None), Some(seqno));
            committer.publish.wait_for(seqno, None, || false);
            let next = committer.next_watched(&watch, (u64::MAX, 0));
            assert!(matches!(next, Some(Watched::Write(write)) if write.ops[0].seqno == seqno));
        }
        committer.unwatch(&watch);
    };
    let writer: fn(&Store) = |store| drop(store.commit(Buffered));
    check(2, Setup::default(), [writer, writer, watcher], |_| ());
}
