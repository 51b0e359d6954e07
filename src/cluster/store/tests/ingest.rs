//! Tests that an ingest has the effect of joins.

use super::digests::{counted, digests};
use super::*;
use crate::Random;
use esker::testing::{CrashMode, Fault};

fn all_of(store: &Store) -> Vec<Record> {
    store.page(CAUSAL, &[], usize::MAX, usize::MAX, true).unwrap().records
}

fn copy(from: &Store, to: &Store, as_tables: bool) -> StoreOutcome {
    let pages = all_of(from).chunks(7).rev().map(<[Record]>::to_vec).collect();
    let least_table_bytes = if as_tables { 0 } else { usize::MAX };
    let copied = CopiedRecords { keyspace: CAUSAL, pages, least_table_bytes, wall_millis: NOW };
    assert!(
        copied
            .slots()
            .into_iter()
            .eq(all_of(from).iter().map(|record| crate::ring::slot_of_key(&record.key)))
    );
    to.ingest(copied, || assert!(as_tables))
}

fn write_any(store: &Store, random: &mut Random) -> (String, SiblingSet) {
    let key = format!("k{}", random.below(30));
    let change = match random.below(3) {
        0 => Change::Delete,
        1 => put("short"),
        _ => put("a value that is stored separately"),
    };
    let set = create_version(store, &key, change, None);
    (key, set)
}

#[test]
fn records_values_digests_and_counts_are_those_of_joins() {
    let [source, writer, joining] = [1, 2, 3].map(|entropy| open(&SimEnv::new(), entropy));
    let (env, mut random) = (SimEnv::new(), Random::new(5));
    let mut ingesting = open(&env, 4);
    for round in 0..30 {
        for _ in 0..10 {
            write_any(&source, &mut random);
            let (key, set) = write_any(&writer, &mut random);
            assert_eq!(join(&ingesting, &key, &set), join(&joining, &key, &set));
        }
        for Record { key, set } in all_of(&source) {
            join(&joining, str::from_utf8(&key).unwrap(), &set);
        }
        assert!(matches!(copy(&source, &ingesting, round % 4 > 0), StoreOutcome::Done));
        settle(&ingesting);
        if round % 3 == 0 {
            ingesting.close().unwrap();
            drop(ingesting);
            ingesting = open(&env, 10 + round);
        }
        assert_eq!(all_of(&ingesting), all_of(&joining));
        assert_eq!(digests(&ingesting), digests(&joining));
        assert_eq!(ingesting.count(CAUSAL, NOW), joining.count(CAUSAL, NOW));
    }
    let bodies = |store: &Store| store.db().keyspace("causal.bodies").unwrap().range(..).count();
    assert_eq!(bodies(&ingesting), bodies(&joining));
    assert_eq!(digests(&ingesting), Some(counted(&ingesting)));
}

#[test]
fn a_power_loss_leaves_all_records_or_none() {
    let (source, mut random) = (open(&SimEnv::new(), 1), Random::new(5));
    (0..50).for_each(|_| drop(write_any(&source, &mut random)));
    for calls in 0.. {
        let env = SimEnv::new();
        let store = open(&env, 2);
        env.fail_from(env.calls() + calls, Fault::Stop);
        let is_done = matches!(copy(&source, &store, true), StoreOutcome::Done);
        let found = all_of(&open(&env.power_loss(CrashMode::Subset(calls)), 3));
        assert!(found == all_of(&source) || (found.is_empty() && !is_done), "after {calls} calls");
        if is_done {
            break;
        }
    }
}
