//! Schedules in which one or two replicas have a rotten, short or missing table, while a third one is intact.
//! A machine may join meanwhile, and others restart. An operator accepts each loss that a member reports.
//!
//! All replicas had all writes, so nothing is lost. A replica may fail to read a key, but must never have
//! another value for it. The tables must be replaced, and the join must end without an operator.

use crate::history::{Loss, MachineId};
use crate::machine::{BODIES, HEADS, STORE};
use crate::plan::Plan;
use crate::random::Random;
use crate::schedule::PATIENCE;
use crate::silent_damage::{self, KEYS, store};
use crate::workload::KEYSPACE;
use crate::world::World;
use esker::Slice;
use esker::env::Env as _;
use esker::layers::TableInfo;
use esker_cluster::Event;
use esker_cluster::store::{Change, StoreOperation, StoreOutcome};
use std::time::Duration;

const MEMBERS: usize = 3;
const SECOND: Duration = Duration::from_secs(1);
const STREAM: u64 = 0x726f_7474_656e;
/// One of so many fresh seeds has such a schedule.
const SHARE: u64 = 24;

const STARTS: &str = "a member starts without one of its tables";
const NEVER_OLDER: &str = "a replica never has an older value than an intact one";
const NO_FALSE_LOSS: &str = "damage to each key on one replica is no loss";
const ENDS: &str = "damaged tables are replaced, and joins end";

/// What the reports count.
const ROTTEN: &str = "table rotten";
const SHORT: &str = "table short";
const MISSING: &str = "table missing";
const ACCEPTED: &str = "loss of a damaged table accepted";

/// The values of each key.
type Values = Vec<Vec<Slice>>;

/// Whether this fresh seed has such a schedule.
pub(crate) fn is_drawn(seed: u64) -> bool {
    Random::new(seed ^ STREAM).below(SHARE) == 0
}

pub(crate) fn plan(seed: u64) -> Plan {
    let late = Random::new(!seed).index(2);
    Plan { has_bad_tables: true, ..silent_damage::plan(seed, MEMBERS, late, MEMBERS as u8) }
}

/// Runs the schedule in a cluster that has formed.
pub(crate) fn run(world: &mut World) {
    fill(world);
    let intact = world.random.index(MEMBERS);
    let count = if world.random.chance(800) { 2 } else { 1 };
    let victims = Vec::from_iter((0..MEMBERS).filter(|machine| *machine != intact).take(count));
    let may_report_loss = if world.random.chance(250) {
        rot_in_different_keys(world, &victims)
    } else {
        victims.iter().for_each(|victim| harm_any_table(world, *victim));
        victims.len() > 1
    };
    let expected: Values = (0..KEYS).map(|key| values(world, intact, key).unwrap()).collect();
    (MEMBERS..world.machines.len()).for_each(|late| world.start(late));
    let restart_at = world.now + world.random.time(Duration::ZERO, 2 * PATIENCE);
    let end = world.now + 5 * PATIENCE;
    while world.history.seen.is_empty() {
        world.machines.iter().for_each(|machine| machine.scrub_for(SECOND));
        check_values(world, &expected);
        accept_losses(world, may_report_loss);
        if (world.now..world.now + SECOND).contains(&restart_at) {
            let machine = world.random.index(MEMBERS);
            restart(world, machine);
        }
        world.run_until(world.now + SECOND, |_| false);
        match flaw(world) {
            None => break,
            Some(flaw) if world.now >= end => world.violated(ENDS, flaw),
            Some(_) => {}
        }
    }
    if world.history.seen.is_empty() {
        check_values(world, &expected);
        world.end_problems();
    }
}

/// Writes all keys. Newer tables may overwrite and delete some, and the deletes may be settled.
fn fill(world: &mut World) {
    silent_damage::fill(world, MEMBERS);
    for _ in 0..world.random.index(3) {
        for _ in 0..KEYS / 5 {
            let key = world.random.index(KEYS);
            let deletes = world.random.chance(300);
            let attempt = |world: &mut World| match deletes {
                true => silent_damage::change(world, key, |_| Change::Delete),
                false => silent_damage::write(world, key),
            };
            assert!((0..10).any(|_| attempt(world)));
        }
        (0..MEMBERS).for_each(|machine| store(world, machine).db().flush().unwrap());
    }
    if world.random.chance(500) {
        let written = world.last_period();
        world.run_until(world.now + PATIENCE / 3, |world| world.has_settled(written));
    }
}

/// The tables of an engine keyspace, the oldest first.
fn tables(world: &World, machine: MachineId, name: &str) -> Vec<TableInfo> {
    let mut tables = store(world, machine).db().keyspace(name).unwrap().view().unwrap().tables().to_vec();
    tables.sort_by_key(|table| table.number);
    tables
}

/// Gives each victim a rotten table with keys of its own. Returns whether some key cannot be read on several
/// nevertheless: a table's filter does not rule out all other keys.
fn rot_in_different_keys(world: &mut World, victims: &[MachineId]) -> bool {
    const IN_A_TABLE: usize = 8;
    // Otherwise the new tables may start a compaction.
    world.machines.iter().for_each(|machine| machine.compact());
    let mut chosen = Vec::new();
    for (rank, &victim) in victims.iter().enumerate() {
        for key in rank * IN_A_TABLE..(rank + 1) * IN_A_TABLE {
            assert!((0..10).any(|_| silent_damage::write(world, key)));
        }
        (0..MEMBERS).for_each(|machine| store(world, machine).db().flush().unwrap());
        chosen.extend(tables(world, victim, HEADS).pop());
    }
    for (&victim, table) in victims.iter().zip(&chosen) {
        harm(world, victim, table, ROTTEN);
        restart(world, victim);
    }
    (0..KEYS).any(|key| victims.iter().filter(|victim| values(world, **victim, key).is_none()).count() > 1)
}

fn harm_any_table(world: &mut World, victim: MachineId) {
    let name = if world.random.chance(750) { HEADS } else { BODIES };
    let tables = tables(world, victim, name);
    let table = &tables[world.random.index(tables.len())];
    let kind = [ROTTEN, ROTTEN, SHORT, MISSING][world.random.index(4)];
    harm(world, victim, table, kind);
    // Without a restart, the memory hides the damage from reads.
    if kind != ROTTEN || world.random.chance(500) {
        restart(world, victim);
    }
}

fn harm(world: &mut World, victim: MachineId, table: &TableInfo, kind: &'static str) {
    let path = format!("{STORE}/{:06}.sst", table.number);
    let machine = &mut world.machines[victim];
    machine.damaged_tables.push(table.number);
    match kind {
        ROTTEN => machine.env.flip(&path, world.random.below(table.bytes / 4), 1).unwrap(),
        SHORT => {
            let bytes = machine.env.read_file(&path).unwrap();
            machine.env.write_file(&path, &bytes[..world.random.index(bytes.len())]).unwrap();
        }
        _ => machine.env.remove_file(path.as_ref()).unwrap(),
    }
    world.trace.note(world.now, || format!("machine {victim}, {path}: {kind}"));
    world.history.upkeep.push(kind);
    world.forget_synced(victim);
}

fn restart(world: &mut World, machine: MachineId) {
    world.crash(machine, Loss::Process);
    world.start(machine);
    if let Some(why) = world.machines[machine].broken.clone() {
        world.violated(STARTS, format!("machine {machine}: {why}"));
    }
}

/// The values that a replica has for a key, or `None` if it answers no read of it.
fn values(world: &World, machine: MachineId, key: usize) -> Option<Vec<Slice>> {
    let key = world.clients.keys()[key].clone();
    match store(world, machine).execute(StoreOperation::Read { keyspace: KEYSPACE, key, bodies: true }).0 {
        StoreOutcome::Set { set } => {
            Some(set.siblings().iter().filter_map(|it| it.bytes().cloned()).collect())
        }
        _ => None,
    }
}

/// The machines that answer reads, each with the keys of which it is a replica.
fn copies(world: &World) -> impl Iterator<Item = (MachineId, usize)> {
    let answers = |machine: &MachineId| {
        world.machines[*machine].is_ready() && (*machine < MEMBERS || world.has_all_members())
    };
    let keys = world.history.keys.iter().enumerate();
    keys.flat_map(move |(key, facts)| facts.replicas.iter().copied().filter(answers).map(move |it| (it, key)))
}

fn check_values(world: &mut World, expected: &Values) {
    let wrong = copies(world).find_map(|(machine, key)| {
        let found = values(world, machine, key).filter(|found| *found != expected[key])?;
        Some(format!("machine {machine} has {found:?} for key {key}, and not {:?}", expected[key]))
    });
    if let Some(what) = wrong {
        world.violated(NEVER_OLDER, what);
    }
}

/// Accepts the losses of members. Nobody accepts those of the machine that joins.
fn accept_losses(world: &mut World, may_report_loss: bool) {
    for machine in 0..world.machines.len() {
        let problems = world.problems_at(machine);
        let Some(loss) = problems.iter().find(|problem| problem.kind == "loss") else { continue };
        if !may_report_loss {
            return world.violated(NO_FALSE_LOSS, format!("machine {machine}: {}", loss.text));
        }
        if machine < MEMBERS && loss.text.contains("go on with what is left") {
            world.history.upkeep.push(ACCEPTED);
            world.command(machine, Event::AcceptLoss);
        }
    }
}

/// What has not ended yet.
fn flaw(world: &mut World) -> Option<String> {
    world.machines.iter_mut().for_each(|machine| machine.look_at_damage());
    if let Some(machine) = world.machines.iter().find(|machine| !machine.damaged_tables.is_empty()) {
        return Some(format!("machine {} has a damaged table", machine.id));
    }
    if !world.has_all_members() || !world.machines.iter().all(|machine| machine.is_ready()) {
        return Some(format!("a join or a rebuild waits: {:?}", world.problems_at(world.machines.len() - 1)));
    }
    let unreadable = copies(world).find(|&(machine, key)| values(world, machine, key).is_none());
    unreadable.map(|(machine, key)| format!("machine {machine} cannot read key {key}"))
}

#[test]
fn nothing_is_lost_that_one_replica_can_read() {
    crate::all_pass_until(plan, 100, |counts| {
        [ROTTEN, SHORT, MISSING, ACCEPTED].iter().all(|it| counts.has(it))
    });
}
