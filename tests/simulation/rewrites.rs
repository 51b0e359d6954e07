//! A rewrite in last-write-wins mode loses to a write that is under way, also when a period begins between
//! them.

use crate::history::MachineId;
use crate::plan::Plan;
use crate::schedule::PATIENCE;
use crate::silent_damage::{store, write};
use crate::trace::TraceMode;
use crate::workload::KEYSPACE;
use crate::world::World;
use esker::Durability;
use esker_cluster::causality::{ConflictMode, Context, Period, Periods, SiblingSet};
use esker_cluster::store::{Change, Copy, StoreOperation, StoreOutcome};
use std::time::Duration;

const MODE: ConflictMode = ConflictMode::LastWriteWins;

fn create(world: &World, machine: MachineId, key: &'static str, seen: Option<Context>) -> SiblingSet {
    let operation = StoreOperation::Mint {
        keyspace: KEYSPACE,
        key: key.into(),
        change: Change::Put { value: key.into(), expires_at: None },
        seen,
        copy: Copy::Own,
        durability: Durability::Buffered,
        wall_millis: world.machines[machine].time_of_day(world.now),
    };
    match store(world, machine).execute(operation).0 {
        StoreOutcome::Minted { set, .. } => set,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_rewrite_loses_to_a_write_from_the_end_of_the_last_period() {
    let periods = Periods::default();
    let mut world = World::new(Plan { mode: MODE, periods, ..Plan::calm(1, 3) }, TraceMode::Nothing);
    assert!(world.form() && (0..10).any(|_| write(&mut world, 0)));
    let now = world.machines[0].time_of_day(world.now);
    let next = Period(periods.at(now).0 + 1);
    world.run_until(world.now + Duration::from_millis(periods.begin_of(next) - now - 100), |_| false);
    // Its other key keeps anti-entropy from delivering the write before the join below does.
    let written = create(&world, 0, "written", None);
    world.run_until(world.now + Duration::from_secs(175), |_| false);
    let mut set = create(&world, 1, "rewritten", Some(Context::default().for_rewrite()));
    set.join(&written, MODE);
    assert_eq!(set.siblings(), written.siblings());
    assert!(world.run_until(world.now + PATIENCE, |world| world.has_settled(next)));
}
