//! A rewrite replaces what was read, and nothing else.

use super::*;

fn write(store: &Store, keyspace: KeyspaceId, value: &str, seen: Option<Context>, after: u64) -> SiblingSet {
    let (key, change, copy, durability) = (Slice::from("key"), put(value), Copy::Own, Durability::Synced);
    set_of(
        store
            .execute(StoreOperation::Mint {
                keyspace,
                key,
                change,
                seen,
                copy,
                durability,
                wall_millis: NOW + after,
            })
            .0,
    )
}

#[test]
fn rewrites_lose_to_an_earlier_write_that_is_still_on_its_way() {
    for is_adopted in [false, true] {
        let [here, there] = [1, 2].map(|entropy| open(&SimEnv::new(), entropy));
        let mut set = if is_adopted { SiblingSet::new() } else { write(&here, LWW, "old", None, 0) };
        let concurrent = write(&there, LWW, "new", None, 1);
        for turn in 2..50 {
            set = write(&here, LWW, &turn.to_string(), Some(context(&set).for_rewrite()), turn);
            assert_eq!(values(&set), [turn.to_string()]);
            assert!(set.clock().len() <= 2);
        }
        set.join(&concurrent, ConflictMode::LastWriteWins);
        assert_eq!(values(&set), ["new"]);
    }
}

#[test]
fn a_value_that_is_replaced_or_cleared_is_not_rewritten() {
    for keyspace in [CAUSAL, LWW] {
        let store = open(&SimEnv::new(), 1);
        let read = Some(context(&write(&store, keyspace, "old", None, 0)).for_rewrite());
        let newer = write(&store, keyspace, "a value that is stored separately", None, 1);
        assert_eq!(write(&store, keyspace, "old", read.clone(), 2), newer);
        assert_eq!(set_of(try_read(&store, keyspace, "key", true)), newer);
        drop(store.execute(StoreOperation::Clear {
            keyspace,
            clock: newer.clock().clone(),
            wall_millis: NOW,
        }));
        assert!(write(&store, keyspace, "old", read, 3).siblings().is_empty());
    }
}

#[test]
fn the_later_of_two_rewrites_wins() {
    for entropies in [[1, 2], [2, 1]] {
        let [here, there] = entropies.map(|entropy| open(&SimEnv::new(), entropy));
        let read = Some(context(&write(&here, LWW, "old", None, 0)).for_rewrite());
        let mut set = write(&here, LWW, "earlier", read.clone(), 1000);
        set.join(&write(&there, LWW, "later", read, 2000), ConflictMode::LastWriteWins);
        assert_eq!(values(&set), ["later"]);
    }
}
