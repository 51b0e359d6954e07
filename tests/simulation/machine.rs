//! [`Machine`]: a disk and a clock, and the process of a node if it runs.

use crate::history::{KeyIndex, MachineId};
use crate::plan::{MachinePlan, Plan};
use crate::random::Random;
use crate::workload::KEYSPACE;
use crate::world::ScheduledEvent;
use esker::env::Env as _;
use esker::testing::SimEnv;
use esker::tools::RepairOptions;
use esker::{Commit, Slice};
use esker_cluster::causality::{Periods, VectorClock};
use esker_cluster::formation::{kept, kept_decisions};
use esker_cluster::ring::Token;
use esker_cluster::store::{Continuity, Identity, Store, StoreConfig, StoreOperation, StoreOutcome};
use esker_cluster::{Address, Moment, Ticket};
use esker_cluster::{Node, NodeConfig, Protection};
use std::cell::Cell;
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The path of the store on each disk.
pub(crate) const STORE: &str = "store";

/// The engine keyspaces of the records, and of the values that are stored separately.
pub(crate) const HEADS: &str = "default.heads";
pub(crate) const BODIES: &str = "default.bodies";

/// How long other members take to learn the mark of a store, a number that grows with each of its writes.
const TELLING: Duration = Duration::from_secs(3);

/// The bytes a second of scrubbing, and how often a pass begins.
const SCRUB_RATE: u64 = 64 << 10;
const SCRUB_EVERY: Duration = Duration::from_secs(10);

/// The free space of a disk that is about to be filled, in bytes. The store's reserve takes most of it.
const ROOM_TO_FILL: u64 = 1 << 20;

/// The wall clock at the start of every schedule, in milliseconds since 1970.
const BEGINNING: i64 = 1_700_000_000_000;

/// The length of the periods in which deletes are settled: about two seconds.
pub(crate) const PERIODS: Periods = Periods { log2_millis: 11 };

/// The process of a node.
pub(crate) struct Process {
    pub(crate) node: Node,
    pub(crate) store: Arc<Store>,
    /// The addresses that the node asks if it belongs to no cluster.
    pub(crate) join: Vec<String>,
    /// Writes that are visible but not durable yet.
    pub(crate) pending: VecDeque<Pending>,
    pub(crate) background_at: Option<Duration>,
    pub(crate) wake_at: Option<Duration>,
    /// The time of the last tick, and how many ticks there were at that time.
    pub(crate) woken_at: Duration,
    pub(crate) idle_wakes: u32,
}

/// A write that is visible but not durable yet.
pub(crate) struct Pending {
    pub(crate) ticket: Ticket,
    pub(crate) commit: Commit,
    /// When the node receives the outcome. Later it learns that the write is durable.
    pub(crate) stored_at: Duration,
    /// The key, and its clock after the write. Recorded once the write is durable.
    pub(crate) note: Option<(KeyIndex, VectorClock)>,
    pub(crate) synced: bool,
}

/// The calls to a hung disk that do not return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hang {
    /// Those that make writes durable. The system's cache serves the others.
    Syncs,
    AllCalls,
}

/// A disk, a clock, and possibly a process.
pub(crate) struct Machine {
    pub(crate) id: MachineId,
    pub(crate) address: Address,
    pub(crate) plan: MachinePlan,
    pub(crate) env: SimEnv,
    pub(crate) continuity: Continuity,
    /// The creation time of the directory.
    pub(crate) born: u64,
    /// How far its wall clock is ahead, in milliseconds, until somebody corrects it.
    pub(crate) ahead_millis: i64,
    /// How long before the schedule it was switched on. That differs between machines.
    pub(crate) switched_on_before: Duration,
    /// The times at which it has slept since its process started.
    pub(crate) sleeps: Vec<Range<Duration>>,
    /// The latest time that its wall clock has shown.
    pub(crate) shown_millis: Cell<u64>,
    /// Its previous addresses.
    pub(crate) former: Vec<Address>,
    /// Grows with each start and each end of a process. Events for an earlier process are ignored.
    pub(crate) life: u64,
    pub(crate) process: Option<Process>,
    /// When the process started.
    pub(crate) started_at: Duration,
    /// When the process resumes.
    pub(crate) paused_until: Duration,
    /// When the process last resumed.
    pub(crate) resumed_at: Duration,
    /// The factor by which calls to the disk are slowed down.
    pub(crate) slowness: u32,
    /// The calls to its disk that do not return.
    pub(crate) hang: Option<Hang>,
    /// The events that wait for the disk meanwhile.
    pub(crate) hung_work: Vec<ScheduledEvent>,
    /// An older copy of the directory, and when it was made.
    pub(crate) copy: Option<(Duration, SimEnv)>,
    /// Whether the directory was ever replaced by a state that is older than what other members remember.
    pub(crate) restored: bool,
    /// Whether it was repaired since its process last ran.
    pub(crate) repaired: bool,
    /// Whether bits of the directory were flipped.
    pub(crate) spoiled: bool,
    /// The damaged tables that the store still has.
    pub(crate) damaged_tables: Vec<u64>,
    /// Keys whose record is damaged.
    pub(crate) damaged: Vec<Slice>,
    /// Whether its node answers reads whatever happened to its directory.
    pub(crate) trusts_itself: bool,
    /// Whether its next start lacks the addresses to join.
    pub(crate) forgets: bool,
    /// Whether it is of a second cluster, which began because a node had no addresses to join.
    pub(crate) astray: bool,
    /// Whether it runs on a copy of another machine's directory.
    pub(crate) is_copy: bool,
    /// Addresses to which it lost the connection.
    pub(crate) lost: BTreeSet<Address>,
    /// Why the last start failed.
    pub(crate) broken: Option<String>,
}

fn stored_key(key: &Slice) -> Vec<u8> {
    [&Token::of_key(key).to_be_bytes()[..], key].concat()
}

/// The address of a machine.
pub(crate) fn address(id: MachineId) -> Address {
    Arc::from(format!("10.0.0.{}:7000", id + 1))
}

impl Machine {
    pub(crate) fn new(id: MachineId, plan: MachinePlan, random: &mut Random) -> Machine {
        Machine {
            id,
            address: address(id),
            slowness: plan.slowness,
            plan,
            env: SimEnv::new(),
            continuity: Continuity { fingerprint: random.next(), boot: random.next() },
            born: random.next(),
            ahead_millis: 0,
            switched_on_before: Duration::from_secs(1_000 * (id as u64 + 1)),
            sleeps: Vec::new(),
            shown_millis: Cell::new(0),
            former: Vec::new(),
            life: 0,
            process: None,
            started_at: Duration::ZERO,
            paused_until: Duration::ZERO,
            resumed_at: Duration::ZERO,
            hang: None,
            hung_work: Vec::new(),
            copy: None,
            restored: false,
            repaired: false,
            spoiled: false,
            damaged_tables: Vec::new(),
            damaged: Vec::new(),
            trusts_itself: false,
            forgets: false,
            astray: false,
            is_copy: false,
            lost: BTreeSet::new(),
            broken: None,
        }
    }

    /// The time on its clocks.
    pub(crate) fn moment(&self, now: Duration) -> Moment {
        let monotonic = now + self.monotonic_lead(now);
        let wall = BEGINNING + now.as_millis() as i64 + self.plan.skew_millis + self.ahead_millis;
        let wall_millis = wall.max(0) as u64;
        self.shown_millis.set(self.shown_millis.get().max(wall_millis));
        Moment { monotonic, wall_millis }
    }

    /// The time by which a server would set expiries. `None` if it would refuse to.
    pub(crate) fn known_time(&self, now: Duration) -> Option<u64> {
        self.process.as_ref()?.node.time_of_day().known(self.moment(now))
    }

    /// The time of day, as far as its node can tell.
    pub(crate) fn time_of_day(&self, now: Duration) -> u64 {
        let agreed = self.process.as_ref().map(|process| process.node.time_of_day());
        agreed.unwrap_or_default().estimate(self.moment(now))
    }

    /// How far its monotonic clock is ahead of the schedule's time.
    pub(crate) fn monotonic_lead(&self, now: Duration) -> Duration {
        let slept = self.sleeps.iter().map(|sleep| now.min(sleep.end) - sleep.start);
        self.switched_on_before - slept.sum()
    }

    /// Starts the process. If it belongs to no cluster yet, it asks these addresses to join.
    pub(crate) fn start(
        &mut self,
        now: Duration,
        plan: &Plan,
        join: Vec<String>,
        random: &mut Random,
    ) -> Result<(), String> {
        let moment = self.moment(now);
        let config = StoreConfig {
            memory_budget: 1 << 20,
            inline_bytes: 64,
            born: self.born,
            periods: plan.periods,
            unprotected: plan.unprotected,
            env: Arc::new(self.env.clone()),
            ..StoreConfig::default()
        };
        let config = match plan.unprotected {
            Some(Protection::WrongClocks) => StoreConfig { max_clock_lead_millis: 24 * 3_600_000, ..config },
            _ => config,
        };
        self.life += 1;
        self.started_at = now;
        self.lost.clear();
        let opened = Store::open(STORE, config, self.continuity, random.next(), moment.wall_millis);
        let store = opened.map_err(|error| {
            self.broken = Some(error.to_string());
            error.to_string()
        })?;
        self.broken = None;
        if std::mem::take(&mut self.repaired) && plan.unprotected == Some(Protection::Repairs) {
            // Hides that the store was repaired.
            store.execute(StoreOperation::Adopt(Identity { ready: true, ..store.identity() }));
        }
        let bytes = store.cluster_state_bytes();
        let state = bytes.as_deref().map(kept).transpose()?;
        let decisions = bytes.as_deref().map(kept_decisions).transpose()?.unwrap_or_default();
        let (hints, marks) = (store.hints_waiting(), store.marks());
        let mut config = NodeConfig::new(self.address.to_string());
        config.join.clone_from(&join);
        config.zone.clone_from(&self.plan.zone);
        config.dc.clone_from(&self.plan.dc);
        config.weight = self.plan.weight;
        config.replicas = plan.replicas;
        config.partitions = 16;
        // No tables; one for each page; one for several pages; and only for long records.
        config.copy_buffer_bytes = [0, 1, 4 << 10, 8 << 10, 64 << 10][(plan.seed % 5) as usize];
        config.found_after = Duration::from_millis(250);
        config.mode = plan.first_mode.unwrap_or(plan.mode);
        config.unprotected = plan.unprotected;
        self.trusts_itself = plan.unprotected == Some(Protection::Incarnations);
        let node = Node::new(config, store.identity(), state, hints, marks, random.next(), moment)
            .with_decisions(decisions);
        self.process = Some(Process {
            node,
            store: Arc::new(store),
            join,
            pending: VecDeque::new(),
            background_at: None,
            wake_at: None,
            woken_at: Duration::ZERO,
            idle_wakes: 0,
        });
        Ok(())
    }

    /// Whether its process runs and has all its data.
    pub(crate) fn is_ready(&self) -> bool {
        self.process.as_ref().is_some_and(|process| {
            let identity = process.store.identity();
            !self.astray && identity.cluster != 0 && (identity.ready || self.trusts_itself)
        })
    }

    /// Kills the process. Data that the operating system does not have is lost.
    pub(crate) fn kill(&mut self) {
        self.env = self.env.kill();
        self.end();
    }

    fn end(&mut self) {
        self.process = None;
        self.life += 1;
        self.paused_until = Duration::ZERO;
        self.sleeps.clear();
    }

    /// Closes the store and ends the process.
    pub(crate) fn stop(&mut self) -> Result<(), String> {
        let closed = match &self.process {
            Some(process) => process.store.close().map_err(|failure| failure.to_string()),
            None => Ok(()),
        };
        self.env = self.env.kill();
        self.end();
        closed
    }

    /// Switches off the power. Data that was not synced is lost.
    pub(crate) fn power_loss(&mut self, random: &mut Random) {
        use esker::testing::CrashMode;
        let mode = match random.below(6) {
            0 | 1 => CrashMode::LoseAll,
            2 => CrashMode::KeepAll,
            3 | 4 => CrashMode::Subset(random.next()),
            _ => CrashMode::TornLast(random.next()),
        };
        self.env = self.env.power_loss(mode);
        self.continuity.boot = random.next();
        self.end();
    }

    /// Deletes the directory.
    pub(crate) fn wipe(&mut self, random: &mut Random) {
        self.end();
        self.env = SimEnv::new();
        self.continuity.fingerprint = random.next();
        self.born = random.next();
        (self.copy, self.spoiled, self.forgets, self.astray) = (None, false, false, false);
        self.damaged_tables.clear();
        self.damaged.clear();
    }

    /// Replaces the directory by the older copy. If `in_place` is set, neither its creation time nor its
    /// fingerprint reveals that.
    pub(crate) fn restore_copy(&mut self, in_place: bool, random: &mut Random) {
        let Some((_, copy)) = &self.copy else { return };
        let env = copy.kill();
        self.end();
        (self.env, self.restored) = (env, true);
        if !in_place {
            // An inode may be reused, but not a creation time.
            self.born = random.next();
            if random.chance(500) {
                self.continuity.fingerprint = random.next();
            }
        }
    }

    /// The files of the store, with their lengths.
    fn files(&self) -> impl Iterator<Item = (String, u64)> + use<> {
        self.env.files().into_iter().filter(|(path, _)| path.trim_start_matches('/').starts_with(STORE))
    }

    /// Deletes files of the stopped store and repairs it. Returns which files, or why the repair failed.
    pub(crate) fn repair(&mut self, random: &mut Random) -> Result<Vec<String>, String> {
        // If the log remains, only the repair itself reveals that data is missing.
        let with_log = random.chance(300);
        let is_data = |path: &String| path.ends_with(".sst") || (with_log && path.ends_with(".wal"));
        let files = self.files().map(|(path, _)| path).filter(is_data);
        let mut lost: Vec<String> = files.filter(|_| random.chance(500)).collect();
        lost.retain(|path| self.env.remove_file(path.as_ref()).is_ok());
        let options = RepairOptions::new().env(Arc::new(self.env.clone()));
        esker::tools::repair(STORE, options).map_err(|error| error.to_string())?;
        self.repaired = true;
        Ok(lost)
    }

    /// Moves the machine back to its recorded address. Elsewhere it would not be accepted with an incomplete
    /// directory.
    pub(crate) fn move_back(&mut self, known: impl Fn(&Address) -> bool) {
        if !known(&self.address)
            && let Some(at) = self.former.iter().position(known)
        {
            let address = self.former.remove(at);
            self.former.push(std::mem::replace(&mut self.address, address));
        }
    }

    /// Gives the machine another address.
    pub(crate) fn move_away(&mut self) {
        let next = format!("10.0.{}.{}:7000", self.former.len() + 1, self.id + 1);
        self.former.push(std::mem::replace(&mut self.address, Arc::from(next)));
    }

    /// Whether there is no copy from the time of the current process.
    pub(crate) fn copy_is_old(&self) -> bool {
        self.copy.as_ref().is_none_or(|(at, _)| *at < self.started_at)
    }

    /// Whether other members can know that the store has grown since the copy was made: both the process and
    /// the copy are at least [`TELLING`] old.
    pub(crate) fn has_told(&self, now: Duration) -> bool {
        let long_ago = |at: Duration| now.saturating_sub(at) >= TELLING;
        self.process.is_some()
            && long_ago(self.started_at)
            && self.copy.as_ref().is_some_and(|c| long_ago(c.0))
    }

    /// Makes the disk small, and writes to the store until that refuses more.
    pub(crate) fn fill_disk(&self, random: &mut Random) {
        self.env.set_capacity(Some(self.env.used_space() + ROOM_TO_FILL));
        let db = self.process.as_ref().unwrap().store.db();
        let mut noise = || Vec::from_iter((0..512).flat_map(|_| random.next().to_le_bytes()));
        let refusal = (0u64..).find_map(|key| db.put(key.to_be_bytes(), noise()).err()).unwrap();
        assert!(refusal.is_out_of_space(), "{refusal}");
    }

    /// Lifts the limit of the disk, and deletes what has filled it.
    pub(crate) fn enlarge_disk(&self) {
        self.env.set_capacity(None);
        self.env.advance(Duration::from_secs(1));
        if let Some(process) = &self.process {
            process.store.db().delete_range(..).unwrap();
        }
    }

    /// Compacts all records into one run of tables.
    pub(crate) fn compact(&self) {
        self.compact_keyspace(HEADS);
    }

    /// Lets the store scrub for this time of its own clock, which otherwise stands still.
    pub(crate) fn scrub_for(&self, time: Duration) {
        let Some(process) = &self.process else { return };
        self.env.advance(time);
        process.store.db().set_scrubbing(Some(SCRUB_RATE), SCRUB_EVERY).unwrap();
        while process.store.step_background() == Ok(true) {}
    }

    fn compact_keyspace(&self, name: &str) {
        let keyspace = self.process.as_ref().map(|process| process.store.db().keyspace(name));
        // It may fail, since disks do.
        let _ = keyspace.map(|keyspace| keyspace.and_then(|keyspace| keyspace.compact(..)));
    }

    /// Whether the store has a record of a key.
    pub(crate) fn has_record(&self, key: &Slice) -> bool {
        let heads = self.process.as_ref().and_then(|process| process.store.db().keyspace(HEADS).ok());
        heads.is_some_and(|heads| !matches!(heads.get(stored_key(key)), Ok(None)))
    }

    /// Damages the record of a key. Returns whether there was one.
    pub(crate) fn damage(&mut self, key: &Slice) -> bool {
        let Some(process) = &self.process else { return false };
        let stored = stored_key(key);
        let Ok(heads) = process.store.db().keyspace(HEADS) else { return false };
        let Ok(Some(record)) = heads.get(&stored) else { return false };
        // Cuts off the end of the record.
        if heads.put(stored, &record[..record.len() - 1]).is_err() {
            return false;
        }
        self.damaged.push(key.clone());
        true
    }

    /// The tables of records and values, with their lengths.
    fn tables(&self) -> Option<Vec<(u64, u64)>> {
        let (db, mut tables) = (self.process.as_ref()?.store.db(), Vec::new());
        for name in [HEADS, BODIES] {
            let view = db.keyspace(name).ok()?.view().ok()?;
            tables.extend(view.tables().iter().map(|table| (table.number, table.bytes)));
        }
        Some(tables)
    }

    /// Flips a bit in the first half of a table, where its entries are. Returns its number.
    pub(crate) fn damage_table(&mut self, random: &mut Random) -> Option<u64> {
        let tables = self.tables().filter(|tables| !tables.is_empty())?;
        let (number, bytes) = tables[random.index(tables.len())];
        let name = format!("{number:06}.sst");
        let (path, _) = self.files().find(|(path, _)| path.ends_with(&name))?;
        self.env.flip(&path, random.below(bytes / 2), 1 << random.below(8)).ok()?;
        self.damaged_tables.push(number);
        Some(number)
    }

    /// Checks which records are still damaged, and whether a damaged table is still there.
    pub(crate) fn look_at_damage(&mut self) {
        if let Some(tables) = self.tables() {
            self.damaged_tables.retain(|damaged| tables.iter().any(|(number, _)| number == damaged));
        }
        let Some(process) = &self.process else { return };
        let read = |key: &Slice| StoreOperation::Read { keyspace: KEYSPACE, key: key.clone(), bodies: true };
        self.damaged.retain(|key| matches!(process.store.execute(read(key)).0, StoreOutcome::Failed(_)));
    }

    /// Flips a bit of a file. Returns the file.
    pub(crate) fn flip(&mut self, random: &mut Random) -> Option<String> {
        let files: Vec<(String, u64)> =
            self.files().filter(|(path, len)| *len > 0 && !path.ends_with("LOCK")).collect();
        if files.is_empty() {
            return None;
        }
        let (path, len) = &files[random.index(files.len())];
        let offset = random.below(*len);
        self.env.flip(path, offset, 1 << random.below(8)).ok()?;
        self.spoiled = true;
        Some(format!("{path} at {offset}"))
    }
}
