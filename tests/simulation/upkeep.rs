//! Backups during the faults of a schedule, and silent damage while machines join.
//!
//! A backup must restore to what the store held. It may fail only on a disk that fails or is damaged. Some
//! nodes then go on from their backup. Each event brings its own random numbers.

use crate::history::{Loss, MachineId};
use crate::machine::STORE;
use crate::plan::{FaultKind, Focus, Plan};
use crate::random::Random;
use crate::world::{ScheduledEvent, World};
use esker::env::Env as _;
use esker::testing::SimEnv;
use esker::tools::Backups;
use esker::{Db, Slice};
use esker_cluster::store::options_for;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const BACKUPS: &str = "backups";
const RESTORED: &str = "restored";
const RESTORES: &str = "a backup restores what the store held";

/// What the reports count.
const BACKED_UP: &str = "backup restored";
const REFUSED: &str = "backup refused on a bad disk";
const RESTARTED: &str = "node restarted from a backup";
const ROTTED: &str = "table damaged before the last join";

const STREAM: u64 = 0x7570_6b65_6570;
const BACKUPS_IN_A_SCHEDULE: usize = 3;

pub(crate) enum Upkeep {
    Backup(MachineId),
    /// The machine's disk is replaced by this one, which has its backup. The number is its `born`.
    Restore(MachineId, u64, SimEnv),
    Rot,
}

impl World {
    pub(crate) fn begin_upkeep(&mut self) {
        let mut random = Random::new(self.plan.seed ^ STREAM);
        // All are of one machine, so that later backups build on earlier ones.
        let machine = random.index(self.machines.len());
        for _ in 0..BACKUPS_IN_A_SCHEDULE {
            let delay = random.time(Duration::ZERO, self.plan.run_for);
            self.after(delay, ScheduledEvent::Upkeep(Upkeep::Backup(machine), random.fork()));
        }
        if matches!(self.plan.focus, Focus::Growth | Focus::Moves) {
            let delay = random.time(Duration::ZERO, self.plan.run_for / 2);
            self.after(delay, ScheduledEvent::Upkeep(Upkeep::Rot, random));
        }
    }

    pub(crate) fn upkeep(&mut self, step: Upkeep, random: Random) {
        match step {
            _ if !self.busy => {}
            Upkeep::Backup(machine) => self.back_up(machine, random),
            Upkeep::Restore(machine, born, disk) if self.machines[machine].born == born => {
                self.restart_from(machine, disk, random);
            }
            Upkeep::Restore(..) => {}
            Upkeep::Rot => self.rot(random),
        }
    }

    fn note_upkeep(&mut self, what: &'static str, machine: MachineId) {
        self.trace.note(self.now, || format!("UPKEEP at machine {machine}: {what}"));
        self.history.upkeep.push(what);
    }

    fn is_planned(&self, kind: FaultKind) -> bool {
        self.plan.faults.iter().any(|(planned, weight)| *planned == kind && *weight > 0)
    }

    fn back_up(&mut self, id: MachineId, mut random: Random) {
        let fault = [FaultKind::DiskFull, FaultKind::DiskError, FaultKind::FailedSync][random.index(3)];
        if self.is_planned(fault) && self.machines[id].process.is_some() && random.chance(150) {
            self.disk_fault(fault, id);
        }
        let machine = &self.machines[id];
        let Some(process) = machine.process.as_ref().filter(|_| machine.paused_until <= self.now) else {
            return;
        };
        let (db, born, life, is_ready) = (process.store.db(), machine.born, machine.life, machine.is_ready());
        let (held, backup) = (contents(db), db.backup(BACKUPS));
        let is_damaged = machine.spoiled || !machine.damaged_tables.is_empty();
        let may_fail = is_damaged
            || backup.is_err() && (machine.env.faults_fired() > 0 || process.store.is_writable().is_err());
        // A store that was repaired or has lost log begins a rival history. An operator must choose then.
        let may_have_rival = self
            .history
            .lost
            .iter()
            .any(|lost| lost.machine == id && matches!(lost.loss, Loss::Bits | Loss::Directory));
        match backup.and_then(|made| restore(&machine.env, may_have_rival.then_some(made.generation.number)))
        {
            Err(_) if may_fail => self.note_upkeep(REFUSED, id),
            Err(error) => self.violated(RESTORES, format!("machine {id}: {error}")),
            Ok((_, restored)) if held.is_ok_and(|held| held != restored) => {
                self.violated(RESTORES, format!("machine {id} held other pairs"));
            }
            Ok((disk, _)) => {
                self.note_upkeep(BACKED_UP, id);
                if is_ready && !is_damaged && random.chance(300) {
                    let delay = random.time(Duration::ZERO, self.plan.run_for / 2);
                    self.after(delay, ScheduledEvent::Upkeep(Upkeep::Restore(id, born, disk), random));
                }
            }
        }
        // The backup has synced the log, so writes may have become durable.
        self.background(id, life);
    }

    /// Puts a backup in place, if the schedule allows an older copy there.
    fn restart_from(&mut self, id: MachineId, disk: SimEnv, mut random: Random) {
        self.watch_budget();
        if self.is_planned(FaultKind::PutBack)
            && self.may_coincide(FaultKind::PutBack)
            && self.budget.destroyed().is_none()
        {
            self.note_upkeep(RESTARTED, id);
            self.machines[id].copy = Some((self.now, disk));
            self.machines[id].restore_copy(false, &mut random);
            self.machines[id].copy = None;
            self.start_on_older_copy(id);
        }
    }

    /// Damages a table, if a machine has yet to join and each key has two other copies.
    fn rot(&mut self, mut random: Random) {
        let id = random.index(self.plan.machines.len() - self.plan.late);
        let has_copies = self.state.as_ref().is_some_and(|state| state.voters().count() >= 3);
        if !has_copies || self.has_all_members() || !self.budget.may_destroy(id) {
            return;
        }
        self.machines[id].compact();
        let Some(number) = self.machines[id].damage_table(&mut random) else { return };
        self.note_upkeep(ROTTED, id);
        self.on_damaged_table(id, number);
        let stored = self.history.keys.iter().enumerate().filter(|(_, facts)| facts.replicas.contains(&id));
        self.history.rotten_copies.extend(stored.map(|(key, _)| (id, key)));
        if random.chance(500) {
            // Its memory no longer hides the damage.
            self.crash(id, Loss::Process);
            self.start(id);
        }
    }
}

/// The pairs of each keyspace of the engine.
type Contents = BTreeMap<String, Vec<(Slice, Slice)>>;

fn contents(db: &Db) -> esker::Result<Contents> {
    let mut contents = Contents::new();
    for name in db.keyspaces() {
        let pairs = db.keyspace(&name)?.range(..).collect::<esker::Result<_>>()?;
        contents.insert(name, pairs);
    }
    Ok(contents)
}

/// Restores a generation on `disk`, or else the newest, as the store of a new disk.
fn restore(disk: &SimEnv, generation: Option<u64>) -> esker::Result<(SimEnv, Contents)> {
    let (copy, new) = (disk.kill(), SimEnv::new());
    Backups::open_in(Arc::new(copy.clone()), BACKUPS)?.restore(generation, RESTORED)?;
    new.create_dir_all(STORE.as_ref()).unwrap();
    new.sync_dir(".".as_ref()).unwrap();
    for (path, _) in copy.files() {
        if let Some((_, name)) = path.split_once(RESTORED) {
            new.write_file(format!("{STORE}{name}"), &copy.read_file(&path).unwrap()).unwrap();
        }
    }
    let builder = Db::builder().env(Arc::new(new.kill())).read_only(true).keyspace_options_by(options_for);
    Ok((new, contents(&builder.open(STORE)?)?))
}

#[test]
fn backups_restore_and_joins_survive_damage() {
    for (focus, wanted) in [(Focus::Disks, RESTARTED), (Focus::Moves, ROTTED)] {
        let plan = |seed| Plan { has_upkeep: true, ..Plan::with(seed, focus, None) };
        crate::all_pass_until(plan, 4, |counts| counts.changes.contains_key(wanted));
    }
}
