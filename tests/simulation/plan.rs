//! [`Plan`]: the parameters of a schedule, drawn from its seed.
//!
//! A [`Focus`] is one kind of trouble that a schedule concentrates on, so that the mechanisms against it are
//! needed early and often. Most seeds have one, in turn. Faults that it does not name can still happen.

use crate::collections::Flaw;
use crate::hindrances::Hindered;
use crate::machine::PERIODS;
use crate::random::Random;
use esker_cluster::Protection;
use esker_cluster::causality::{ConflictMode, Periods};
use std::time::Duration;

/// The kind of trouble that a schedule concentrates on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Focus {
    /// No particular one.
    Everything,
    /// Writes that reach a minority, and reads at the same time.
    PartialWrites,
    /// Directories that are wiped, copied, or replaced by an older copy.
    LostDirectories,
    /// Directories that are replaced by an older copy without a visible sign.
    OlderCopies,
    /// Writers without a context on one key.
    BlindWriters,
    /// Machines that are absent while others write, and then return.
    Absence,
    /// Killed processes and power losses, also of all machines at once.
    Crashes,
    /// Disks that are full, failing, damaged or slow.
    Disks,
    /// Wrong clocks.
    Clocks,
    /// Stores that were repaired after they lost files, and restored directories with the same inode.
    Repairs,
    /// Disks that are replaced one after another, each when a node says that it may be taken down.
    NewDisks,
    /// Nodes that return at other addresses.
    Addresses,
    /// Deletes, and machines that return with what was deleted.
    Deletes,
    /// New keyspaces while machines are down or cut off. The leader may be one of them.
    Leaders,
    /// A cluster that machines join while it has data. In the end it has one machine for each replica of a
    /// key.
    Growth,
    /// The same with more machines than replicas, so that partitions move.
    Moves,
    /// A cluster with more machines than replicas, which machines leave. They join again with an empty
    /// directory.
    Leavers,
    /// A cluster in which the number of copies of each key changes.
    Copies,
    /// A cluster with more machines than replicas, some of which are gone for good. The others go on without
    /// them.
    GoneForGood,
    /// Two operators at once let machines join and leave, replace them, change the number of copies, and
    /// abort changes.
    Operators,
    /// Two or three failures during a change, and an operator who follows the advice of the nodes; see
    /// `recovery`.
    Recovery,
}

/// All except the last seven, in the order in which seeds use them. Clusters that grow, shrink or get other
/// numbers of copies have tests of their own.
pub(crate) const FOCUSES: &[Focus] = &[
    Focus::Everything,
    Focus::PartialWrites,
    Focus::LostDirectories,
    Focus::OlderCopies,
    Focus::BlindWriters,
    Focus::Absence,
    Focus::Crashes,
    Focus::Disks,
    Focus::Clocks,
    Focus::Repairs,
    Focus::NewDisks,
    Focus::Addresses,
    Focus::Leaders,
    Focus::Deletes,
];

/// A kind of fault; see `faults`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FaultKind {
    /// A connection is blocked in one direction.
    CutOneWay,
    /// A machine is cut off from all others, in one direction or in both.
    Isolate,
    /// The connections of a machine carry few bytes a second, in one direction or in both.
    SlowLinks,
    /// The process is killed.
    Kill,
    /// The power of a machine fails.
    PowerLoss,
    /// The power of all machines fails.
    PowerLossOfAll,
    /// The process is stopped properly.
    Stop,
    /// The process is suspended without noticing.
    Pause,
    /// Every call to the disk is slow.
    SlowDisk,
    /// The disk is full for some time.
    DiskFull,
    /// Some calls to the disk fail, or all calls for some time.
    DiskError,
    /// A sync fails.
    FailedSync,
    /// A bit of a file is flipped.
    BitFlip,
    /// The record of a key is damaged in its file.
    DamagedRecord,
    /// A table of records or values is damaged.
    DamagedTable,
    /// The directory is deleted.
    Wipe,
    /// The directory is replaced by an older copy.
    PutBack,
    /// A copy of the directory is started while the original runs.
    Twin,
    /// The wall clock jumps.
    ClockJump,
    /// The wall clocks of one machine, of most or of all are seconds to decades off for some time.
    WrongClock,
    /// The machine sleeps. Its monotonic clock stands still, and its wall clock goes on.
    Sleep,
    /// The machine sleeps, and both its clocks stand still, as in a virtual machine that is paused.
    Freeze,
    /// All machines start again at about the same time, with any clocks.
    RestartOfAll,
    /// Files of the store are lost, and it is repaired.
    Repair,
    /// The disks of all machines are replaced one after another, each when the previous node says that a node
    /// may be taken down.
    NextDisk,
    /// The machine gets another address.
    Move,
    /// Many messages are lost for some time.
    LossyNetwork,
}

/// All kinds, with their normal frequencies.
const EVERYTHING: &[(FaultKind, u32)] = &[
    (FaultKind::CutOneWay, 4),
    (FaultKind::Isolate, 3),
    (FaultKind::SlowLinks, 3),
    (FaultKind::Kill, 4),
    (FaultKind::PowerLoss, 3),
    (FaultKind::PowerLossOfAll, 1),
    (FaultKind::Stop, 2),
    (FaultKind::Pause, 3),
    (FaultKind::SlowDisk, 2),
    (FaultKind::DiskFull, 1),
    (FaultKind::DiskError, 1),
    (FaultKind::FailedSync, 1),
    (FaultKind::BitFlip, 1),
    (FaultKind::DamagedRecord, 2),
    (FaultKind::Wipe, 2),
    (FaultKind::PutBack, 1),
    (FaultKind::Twin, 1),
    (FaultKind::ClockJump, 2),
    (FaultKind::WrongClock, 1),
    (FaultKind::Repair, 1),
    (FaultKind::NextDisk, 1),
    (FaultKind::Move, 1),
    (FaultKind::LossyNetwork, 3),
    // Last and with the weight 0, so that schedules with another focus stay the same.
    (FaultKind::DamagedTable, 0),
    (FaultKind::Sleep, 0),
    (FaultKind::Freeze, 0),
    (FaultKind::RestartOfAll, 0),
];

/// The kinds that destroy nothing.
const HARMLESS: &[FaultKind] = &[
    FaultKind::CutOneWay,
    FaultKind::Isolate,
    FaultKind::SlowLinks,
    FaultKind::Kill,
    FaultKind::PowerLoss,
    FaultKind::PowerLossOfAll,
    FaultKind::Stop,
    FaultKind::Pause,
    FaultKind::SlowDisk,
    FaultKind::ClockJump,
    FaultKind::WrongClock,
    FaultKind::LossyNetwork,
];

/// The kinds that may destroy data of a replica.
const DESTRUCTIVE: &[FaultKind] = &[
    FaultKind::BitFlip,
    FaultKind::DamagedRecord,
    FaultKind::Wipe,
    FaultKind::PutBack,
    FaultKind::Repair,
    FaultKind::NextDisk,
];

impl Focus {
    /// Whether machines give keys up, and may get them again.
    pub(crate) fn gives_keys_up(self) -> bool {
        matches!(
            self,
            Focus::Leavers | Focus::Copies | Focus::GoneForGood | Focus::Operators | Focus::Recovery
        )
    }

    /// The kinds that are more frequent, and what is added to their weights.
    fn weights(self) -> &'static [(FaultKind, u32)] {
        use FaultKind as K;
        match self {
            Focus::Everything | Focus::Recovery => &[],
            Focus::PartialWrites => &[(K::LossyNetwork, 40), (K::CutOneWay, 30), (K::Isolate, 15)],
            Focus::LostDirectories => &[(K::Wipe, 60), (K::PutBack, 40), (K::Twin, 20)],
            Focus::OlderCopies => &[(K::PutBack, 200), (K::Isolate, 10)],
            Focus::BlindWriters => &[(K::LossyNetwork, 10), (K::Isolate, 10)],
            Focus::Absence => &[(K::Stop, 30), (K::Kill, 30), (K::Isolate, 30), (K::Pause, 20)],
            Focus::Crashes => &[(K::PowerLoss, 60), (K::Kill, 40), (K::PowerLossOfAll, 20)],
            Focus::Disks => &[
                (K::DiskFull, 15),
                (K::DiskError, 20),
                (K::FailedSync, 20),
                (K::BitFlip, 30),
                (K::DamagedRecord, 30),
                (K::DamagedTable, 40),
                (K::SlowDisk, 15),
            ],
            Focus::Clocks => &[
                (K::ClockJump, 60),
                (K::WrongClock, 30),
                (K::Pause, 10),
                (K::Sleep, 15),
                (K::Freeze, 10),
                (K::RestartOfAll, 10),
            ],
            Focus::Repairs => &[(K::Repair, 100), (K::PutBack, 20), (K::LossyNetwork, 60), (K::Isolate, 40)],
            Focus::NewDisks => &[(K::NextDisk, 300)],
            Focus::Addresses => &[(K::Move, 60), (K::Stop, 20), (K::Isolate, 10)],
            Focus::Deletes => &[(K::PutBack, 30), (K::Isolate, 20), (K::Pause, 20), (K::Kill, 10)],
            Focus::Leaders => {
                &[(K::Stop, 60), (K::Isolate, 60), (K::CutOneWay, 40), (K::Pause, 30), (K::Wipe, 15)]
            }
            Focus::Growth => &[(K::Kill, 20), (K::PowerLoss, 20), (K::Isolate, 10)],
            Focus::Moves | Focus::Leavers | Focus::Copies | Focus::GoneForGood | Focus::Operators => {
                &[(K::CutOneWay, 20), (K::Isolate, 20), (K::Kill, 20), (K::PowerLoss, 20)]
            }
        }
    }
}

/// The network without particular faults.
#[derive(Clone, Debug)]
pub(crate) struct NetworkPlan {
    pub(crate) fastest: Duration,
    pub(crate) slowest: Duration,
    /// How many of 1000 messages take much longer, so that others overtake them.
    pub(crate) late: u32,
    pub(crate) lost: u32,
    pub(crate) twice: u32,
    pub(crate) damaged: u32,
}

/// The parameters of a schedule.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) focus: Focus,
    pub(crate) unprotected: Option<Protection>,
    /// The parameters of each machine.
    pub(crate) machines: Vec<MachinePlan>,
    /// How many of them join after the first writes.
    pub(crate) late: usize,
    pub(crate) replicas: u8,
    pub(crate) mode: ConflictMode,
    /// The mode at first, if an operator asks for `mode` only while clients run.
    pub(crate) first_mode: Option<ConflictMode>,
    pub(crate) network: NetworkPlan,
    pub(crate) clients: usize,
    pub(crate) hot_keys: usize,
    pub(crate) cold_keys: usize,
    /// The longest pause of a client between two operations.
    pub(crate) thinking: Duration,
    /// How many of 1000 writes have no context.
    pub(crate) blind: u32,
    /// How many of 1000 operations are reads.
    pub(crate) reads: u32,
    /// How many of 1000 operations are at QUORUM.
    pub(crate) quorum: u32,
    /// How many of 1000 writes are deletes.
    pub(crate) deletes: u32,
    /// How long the clients run.
    pub(crate) run_for: Duration,
    /// The approximate mean time between two faults.
    pub(crate) fault_every: Duration,
    pub(crate) faults: Vec<(FaultKind, u32)>,
    /// The number of clients that never read. They write each key with the context that their last write to
    /// it returned.
    pub(crate) chainers: usize,
    /// How many clears there are.
    pub(crate) clears: u64,
    /// Whether the operator never forces anything and accepts no loss, whatever the nodes advise.
    pub(crate) is_timid: bool,
    /// Whether clients send Redis commands on collections instead of requests.
    pub(crate) has_collections: bool,
    /// Whether they use one key without a hash tag, instead of two with the same.
    pub(crate) is_untagged: bool,
    pub(crate) flaw: Option<Flaw>,
    /// Whether there are backups, and silent damage during joins.
    pub(crate) has_upkeep: bool,
    /// Whether the schedule is one of [`crate::bad_tables`], instead of one with clients and faults.
    pub(crate) has_bad_tables: bool,
    /// If set, no other machine's clock is ever wrong, and clients take `leases`.
    pub(crate) only_wrong_clock: Option<usize>,
    /// Whether a machine starts on a copy of any age, once the cluster has grown.
    pub(crate) has_old_copies: bool,
    pub(crate) periods: Periods,
    /// A change that follows when all is at rest, and what hinders it.
    pub(crate) hindered: Option<Hindered>,
}

/// The parameters of a machine.
#[derive(Clone, Debug)]
pub(crate) struct MachinePlan {
    pub(crate) dc: String,
    pub(crate) zone: String,
    pub(crate) weight: u32,
    pub(crate) skew_millis: i64,
    /// The factor by which its disk is slower than others.
    pub(crate) slowness: u32,
}

impl Plan {
    pub(crate) fn is_linearizable(&self) -> bool {
        self.mode == ConflictMode::Linearizable
    }

    /// Adds the kinds of faults that the focus leaves out. Destructive kinds are added only if each key keeps
    /// three replicas. With fewer, they may destroy every copy of a write.
    pub(crate) fn with_all_faults(mut self) -> Plan {
        let keeps_three = matches!(self.focus, Focus::Moves | Focus::Leavers);
        for &(kind, weight) in EVERYTHING {
            let is_new = self.faults.iter().all(|(known, _)| *known != kind);
            if is_new && (keeps_three || !DESTRUCTIVE.contains(&kind)) {
                self.faults.push((kind, weight));
            }
        }
        self
    }

    /// A plan with equal machines, right clocks, and a network that loses nothing.
    pub(crate) fn calm(seed: u64, machines: usize) -> Plan {
        let machine =
            MachinePlan { dc: "dc1".into(), zone: "z0".into(), weight: 1, skew_millis: 0, slowness: 1 };
        let network = NetworkPlan {
            fastest: Duration::from_micros(100),
            slowest: Duration::from_millis(1),
            late: 0,
            lost: 0,
            twice: 0,
            damaged: 0,
        };
        let machines = vec![machine; machines];
        Plan { machines, replicas: 3, network, cold_keys: 0, ..Plan::with(seed, Focus::Everything, None) }
    }

    /// The plan for a seed.
    pub(crate) fn of(seed: u64) -> Plan {
        let plan = Plan::with(seed, FOCUSES[(seed % FOCUSES.len() as u64) as usize], None);
        // Most schedules have no clears, because a write that may have been cleared can never count as lost.
        Plan { clears: Random::new(!seed).below(8).saturating_sub(4), ..plan }
    }

    /// The plan for a seed with this kind of trouble, and with a safety mechanism switched off.
    pub(crate) fn with(seed: u64, focus: Focus, unprotected: Option<Protection>) -> Plan {
        let mut random = Random::new(seed);
        let only_quorums =
            matches!(focus, Focus::Copies | Focus::GoneForGood | Focus::Operators | Focus::Recovery);
        let has_further = only_quorums || matches!(focus, Focus::Moves | Focus::Leavers);
        let grows = has_further || focus == Focus::Growth;
        let count = if random.chance(600) && !has_further { 3 } else { 5 };
        let two_dcs = count == 5 && random.chance(250);
        let zones = if random.chance(400) { 3 } else { 1 };
        let skewed = focus == Focus::Clocks || random.chance(150);
        let mut machine = |index: usize| {
            let dc = if two_dcs && index >= 3 { "dc2" } else { "dc1" };
            let skew_millis = match (skewed, random.chance(400)) {
                (true, true) => random.below(7_200_000) as i64 - 3_600_000,
                (true, false) => random.below(2_000) as i64 - 1_000,
                _ => random.below(40) as i64 - 20,
            };
            MachinePlan {
                dc: dc.to_owned(),
                zone: format!("z{}", index % zones),
                weight: if random.chance(150) { 2 } else { 1 },
                skew_millis,
                slowness: if random.chance(100) { 20 } else { 1 },
            }
        };
        let machines = (0..count).map(&mut machine).collect();
        let replicas = match count {
            5 if random.chance(300) || focus == Focus::Growth => 5,
            _ => 3,
        };
        let slowest = if random.chance(200) { 60 } else { 6 };
        // If many messages are lost, most changes are aborted before they can end.
        let is_calm = matches!(focus, Focus::Copies | Focus::Operators) && seed % 4 >= 2;
        let network = NetworkPlan {
            fastest: Duration::from_micros(100 + random.below(400)),
            slowest: Duration::from_millis(1 + random.below(slowest)),
            late: random.below(40) as u32,
            lost: if has_further && !is_calm || matches!(focus, Focus::PartialWrites | Focus::Repairs) {
                20 + random.below(120) as u32
            } else {
                random.below(20) as u32
            },
            twice: random.below(40) as u32,
            damaged: if random.chance(300) { random.below(8) as u32 } else { 0 },
        };
        let mut faults = EVERYTHING.to_vec();
        for (kind, more) in focus.weights() {
            faults.iter_mut().filter(|(known, _)| known == kind).for_each(|(_, weight)| *weight += more);
        }
        if grows {
            // The first machine has the only copy at first.
            faults.retain(|(kind, _)| HARMLESS.contains(kind));
        }
        if only_quorums {
            // With few copies, a write may be lost with the power.
            faults.retain(|(kind, _)| !matches!(kind, FaultKind::PowerLoss | FaultKind::PowerLossOfAll));
        }
        let few_keys = matches!(focus, Focus::BlindWriters | Focus::PartialWrites);
        Plan {
            seed,
            focus,
            unprotected,
            machines,
            late: match focus {
                Focus::Growth => 1 + seed as usize % (count - 1),
                Focus::Moves => 1 + seed as usize % 2,
                Focus::Leavers | Focus::Copies | Focus::Operators => seed as usize % 2,
                _ => 0,
            },
            replicas,
            mode: if random.chance(200) && focus != Focus::BlindWriters {
                ConflictMode::LastWriteWins
            } else {
                ConflictMode::Causal
            },
            first_mode: None,
            network,
            clients: 3 + random.index(4),
            hot_keys: if few_keys { 1 + random.index(2) } else { 1 + random.index(4) },
            cold_keys: if few_keys { random.index(3) } else { 2 + random.index(12) },
            thinking: Duration::from_millis(20 + random.below(200)),
            blind: if focus == Focus::BlindWriters { 900 } else { 500 },
            reads: if has_further || focus == Focus::PartialWrites { 600 } else { 400 },
            // With `only_quorums`, copies are removed or lost in between. Other levels promise nothing then.
            quorum: if random.chance(300) || only_quorums {
                1000
            } else if focus == Focus::OlderCopies {
                // Reads of fewer replicas reveal what a single replica has lost.
                300
            } else {
                800
            },
            deletes: if focus == Focus::Deletes { 600 } else { 150 },
            run_for: Duration::from_secs(match focus {
                Focus::Deletes | Focus::Leavers | Focus::Copies | Focus::GoneForGood => 20 + random.below(10),
                Focus::Operators => 20 + random.below(10),
                _ => 8 + random.below(10),
            }),
            // The number of copies changes, and lost machines are removed, only while the others are up. So
            // faults are rarer.
            fault_every: Duration::from_millis(400 + random.below(1800)) * if only_quorums { 3 } else { 1 },
            faults,
            chainers: random.index(3),
            clears: 0,
            is_timid: false,
            has_collections: false,
            is_untagged: false,
            flaw: None,
            has_upkeep: false,
            has_bad_tables: false,
            only_wrong_clock: None,
            has_old_copies: false,
            periods: PERIODS,
            hindered: None,
        }
    }
}
