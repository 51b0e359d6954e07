//! Decodes a [`Case`] from arbitrary bytes.
//!
//! Each case first draws a subset of the operations, routes, edits and sizes, and then uses only those. With
//! all of them in every case, frequent operations would undo the states that rare ones need: a sync leaves
//! nothing for a power loss to take.

use crate::bytes::Bytes;
use crate::data::{Edit, KEYSPACES, Key, Span, Value, Write};
use crate::op::{
    At, Case, Failure, Family, How, Load, Move, Op, Reopen, Route, Then, Trouble, Update, Waits,
};
use crate::settings::{KeyspaceChoice, StoreChoice};
use esker::layers::random::Random;
use esker::testing::{CrashMode, Fault};
use esker::{MAX_KEY_LEN, MIN_MEMORY_BUDGET};
use std::ops::Bound;

/// The most operations in one case.
const MAX_OPS: usize = 4000;

/// The most bytes of values in one load.
const LOAD_BYTES: usize = 3 << 20;

type Maker<T> = fn(&mut Draw<'_>) -> T;

/// The operations, each with its weight.
const OPS: &[(usize, Maker<Op>)] = &[
    (70, |d| Op::Write(d.several(6, Draw::write), d.how())),
    (4, |d| Op::Load(d.keyspace(), d.load(), d.how())),
    (12, |d| Op::Update(d.keyspace(), d.key(), d.value(), d.update(), d.family())),
    (1, |d| Op::Refusals(d.keyspace())),
    (12, |d| Op::Get(d.at(), d.key())),
    (5, |d| Op::MultiGet(d.at(), d.several(8, Draw::key))),
    (5, |d| Op::Ends(d.at(), d.key())),
    (12, |d| Op::Range(d.at(), d.span(), d.bytes.u64(), d.bytes.pick(&[2, 7, 5000, usize::MAX]))),
    (4, |d| Op::Prefix(d.at(), d.prefix(), d.bytes.u64())),
    (12, |d| Op::Walk(d.at(), d.several(16, Draw::step))),
    (18, |d| d.held()),
    (12, |d| if d.bytes.one_in(2) { Op::Snapshot } else { Op::DropSnapshot(d.bytes.below(8)) }),
    (12, |d| Op::Flush((!d.bytes.one_in(4)).then(|| d.keyspace()))),
    (10, |d| Op::Compact(d.keyspace(), d.wide_span())),
    (10, |d| Op::DropTables(d.keyspace(), d.wide_span())),
    (3, |d| Op::Pause(d.keyspace(), d.bytes.one_in(2), d.bytes.u8())),
    (1, |d| Op::Purge(d.keyspace())),
    (1, |_| Op::KeepFiles),
    (6, |d| Op::Sync(d.bytes.u8())),
    (12, |d| Op::Step(1 + d.bytes.below(4))),
    (4, |_| Op::Rest),
    (4, |d| Op::Advance(d.bytes.u16() >> d.bytes.pick(&[0, 0, 10]))),
    (12, |d| Op::Reopen(d.reopen(), d.store(), d.bytes.one_in(4).then(|| d.options()))),
    (2, |d| Op::ReadOnly(d.reopen())),
    (4, |d| Op::Repair(!d.bytes.one_in(8), Reopen::Close)),
    (3, |d| Op::Repair(true, d.reopen())),
    (6, |d| {
        if d.bytes.one_in(4) {
            Op::Drop(d.keyspace())
        } else {
            Op::Create(d.keyspace(), d.options(), d.bytes.u8())
        }
    }),
    (3, |d| Op::SetOptions(d.keyspace(), d.options())),
    (5, |d| if d.has_threads { Op::Rest } else { Op::Limit(d.keyspace(), d.bytes.pick(&[30, 70, 95, 150])) }),
    (2, |_| Op::Checkpoint),
    (3, |d| Op::Backup(d.bytes.u8())),
    (8, |d| Op::Ship(d.bytes.u8())),
    (1, |d| Op::InMemory(d.keyspace(), d.bytes.u8())),
    (10, |d| if d.bytes.one_in(3) { d.follow(true) } else { Op::CatchUp }),
    (8, |d| if d.bytes.one_in(2) { d.follow(false) } else { Op::ReadFeeds }),
    (5, |d| Op::Subscription(d.bytes.u8())),
    (2, |d| Op::Size(d.keyspace(), d.span())),
    (3, |d| Op::View(d.keyspace())),
    (2, |_| Op::Verify),
    (2, |_| Op::CompactAll),
    (5, |d| Op::ChangeKey(d.bytes.u8())),
    (5, |_| Op::RetireKeys),
    (3, |d| d.tight_compaction()),
    (2, |d| Op::Rename(d.keyspace())),
];

const EDITS: &[(usize, Maker<Edit>)] = &[
    (16, |d| Edit::Put(d.key(), d.value())),
    (1, |d| Edit::Put(d.key(), d.value_of(0))),
    (4, |d| Edit::PutExpiring(d.key(), d.value(), d.bytes.pick(&[0, 30, 10_000, 1 << 30]))),
    (16, |d| Edit::Merge(d.key(), d.value())),
    (8, |d| Edit::Delete(d.key())),
    (3, |d| d.range_delete()),
];

/// There are few different keys, so that operations affect each other.
const KEYS: &[(usize, Maker<Vec<u8>>)] = &[
    (40, |d| vec![b'a' + d.bytes.u8() % 8]),
    (40, |d| vec![b'a' + d.bytes.u8() % 4, b'0' + d.bytes.u8() % 10]),
    (80, |d| Key::scattered(d.bytes.below(200)).0),
    (10, |d| vec![0xff; d.bytes.below(4)]),
    (6, |d| [vec![b'k'; 700 + d.bytes.below(3) * 400], vec![d.bytes.u8()]].concat()),
    (1, |d| vec![d.bytes.pick(&[b'm', 0xff]); MAX_KEY_LEN - d.bytes.below(2)]),
];

/// The shortest length of each class of values. From 8 KiB on they go to value tables. The last class makes a
/// commit large.
const LENGTHS: &[(usize, usize)] = &[(60, 12), (20, 200), (8, 3000), (16, 8000), (2, 40_000), (1, 400_000)];

const ROUTES: &[(usize, Route)] = &[
    (8, Route::Single),
    (6, Route::Batch),
    (6, Route::Transaction),
    (1, Route::Submit(Then::Wait)),
    (1, Route::Submit(Then::Keep)),
    (1, Route::Submit(Then::Call)),
    (2, Route::Ingest),
    (1, Route::File),
];

/// The first choice and about half of the others, each as often as its weight says.
fn subset<T: Copy>(bytes: &mut Bytes<'_>, choices: &[(usize, T)]) -> Vec<T> {
    let mask = bytes.u64() | 1;
    let chosen = choices.iter().enumerate().filter(|(at, _)| mask >> at & 1 == 1);
    chosen.flat_map(|(_, &(weight, choice))| std::iter::repeat_n(choice, weight)).collect()
}

/// The bytes of a case, and what it may draw.
struct Draw<'a> {
    bytes: Bytes<'a>,
    /// The number of the last value.
    number: u32,
    ops: Vec<Maker<Op>>,
    edits: Vec<Maker<Edit>>,
    keys: Vec<Maker<Vec<u8>>>,
    lengths: Vec<usize>,
    routes: Vec<Route>,
    keyspaces: usize,
    has_threads: bool,
    /// Whether the default keyspace often gets loads of long values, which fill its memtables.
    has_long_loads: bool,
    has_unlogged: bool,
    has_synced: bool,
    has_failures: bool,
    has_crashes: bool,
}

impl Case {
    /// Decodes a case from arbitrary bytes.
    pub fn decode(data: &[u8]) -> Case {
        Draw::new(data, false).case()
    }

    /// The case for a seed. Some have real threads or a small disk, which would not suit a fuzzer.
    pub fn of_seed(seed: u64) -> Case {
        let mut random = Random::new(seed);
        let len = [600, 1200, 1200, 2000, 2000, 2000, 4000, 10_000][random.index(8)];
        // Small disks take long, so they come at fixed intervals. Then a short run has one of each kind, and
        // no more.
        let (crowds, fills) = (seed.is_multiple_of(64), seed % 64 == 1);
        let has_threads = random.index(12) == 0 && !crowds && !fills;
        let has_long_loads = seed % 8 == 5;
        let mut case = Draw { has_long_loads, ..Draw::new(&random.bytes(len), has_threads) }.case();
        if crowds || fills {
            case.ops.insert(
                random.index(case.ops.len()),
                Draw::new(&random.bytes(100), false).small_disk(crowds),
            );
        }
        case
    }
}

impl Draw<'_> {
    fn new(data: &[u8], has_threads: bool) -> Draw<'_> {
        let mut bytes = Bytes::new(data);
        Draw {
            number: 0,
            ops: subset(&mut bytes, OPS),
            edits: subset(&mut bytes, EDITS),
            keys: subset(&mut bytes, KEYS),
            lengths: subset(&mut bytes, LENGTHS),
            routes: subset(&mut bytes, ROUTES),
            keyspaces: 1 + bytes.below(KEYSPACES),
            has_threads,
            has_long_loads: false,
            has_unlogged: bytes.one_in(3),
            has_synced: bytes.one_in(2),
            has_failures: bytes.one_in(2),
            has_crashes: bytes.one_in(2),
            bytes,
        }
    }

    fn case(mut self) -> Case {
        let (store, keyspace) = (self.store(), KeyspaceChoice { kind: "", ..self.options() });
        let mut ops: Vec<Op> =
            (1..self.keyspaces).map(|number| Op::Create(number, self.options(), self.bytes.u8())).collect();
        while !self.bytes.is_empty() && ops.len() < MAX_OPS {
            let op = if self.has_long_loads && self.bytes.one_in(6) {
                Op::Load(0, self.long_load(), self.how())
            } else {
                self.bytes.pick(&self.ops)(&mut self)
            };
            if let Op::DropTables(keyspace, span) = &op
                && !self.bytes.one_in(3)
            {
                // Only tables below L0 are dropped. The drop must not overtake the write, nor take the values
                // below its operands.
                ops.push(Op::Compact(*keyspace, span.clone()));
                ops.push(Op::Write(self.several(6, Draw::write), self.how()));
            }
            let fails =
                self.has_failures && self.bytes.one_in(if matches!(op, Op::Write(..)) { 12 } else { 4 });
            // A broken promise shows only if the store ends before later work has kept it by chance.
            let promises =
                matches!(op, Op::Sync(_) | Op::Flush(_) | Op::DropTables(..) | Op::Drop(_) | Op::Rename(_));
            ops.push(if fails && !matches!(op, Op::Failing(..)) {
                Op::Failing(self.failure(), Box::new(op))
            } else {
                op
            });
            if promises && self.has_crashes && self.bytes.one_in(2) {
                ops.push(Op::Reopen(Reopen::PowerLoss(self.crash_mode()), store, None));
            }
        }
        Case { store, keyspace, ops }
    }

    fn several<T>(&mut self, most: usize, one: fn(&mut Self) -> T) -> Vec<T> {
        (0..=self.bytes.below(most)).map(|_| one(self)).collect()
    }

    fn store(&mut self) -> StoreChoice {
        let choice = StoreChoice::decode(&mut self.bytes, self.has_threads);
        if self.has_long_loads { StoreChoice { memory: MIN_MEMORY_BUDGET, ..choice } } else { choice }
    }

    fn options(&mut self) -> KeyspaceChoice {
        let choice = KeyspaceChoice::decode(&mut self.bytes, self.has_threads);
        if self.has_long_loads && !self.bytes.one_in(8) { choice.with_values_apart() } else { choice }
    }

    fn keyspace(&mut self) -> usize {
        self.bytes.below(self.keyspaces)
    }

    fn key(&mut self) -> Key {
        Key(self.bytes.pick(&self.keys)(self))
    }

    fn prefix(&mut self) -> Key {
        let mut key = self.key();
        key.0.truncate(self.bytes.pick(&[0, 1, 5, 6]));
        key
    }

    fn length(&mut self) -> usize {
        let least = self.bytes.pick(&self.lengths);
        least + least * self.bytes.below(256) / 256
    }

    fn value(&mut self) -> Value {
        let len = self.length();
        self.value_of(len)
    }

    fn value_of(&mut self, len: usize) -> Value {
        self.number += 1;
        Value::new(self.number, len)
    }

    fn span(&mut self) -> Span {
        let mut keys = [self.key(), self.key()];
        // Reversed ranges are valid and empty, but should be rare.
        if !self.bytes.one_in(4) {
            keys.sort();
        }
        let [start, end] = keys.map(|key| match self.bytes.below(5) {
            0 => Bound::Unbounded,
            1 | 2 => Bound::Included(key),
            _ => Bound::Excluded(key),
        });
        Span { start, end }
    }

    fn wide_span(&mut self) -> Span {
        if self.bytes.one_in(2) { Span::ALL } else { self.span() }
    }

    fn range_delete(&mut self) -> Edit {
        match self.bytes.below(8) {
            0 | 1 => Edit::DeletePrefix(self.prefix()),
            2 => {
                let only = Bound::Included(self.key());
                Edit::DeleteRange(Span { start: only.clone(), end: only })
            }
            _ => Edit::DeleteRange(self.span()),
        }
    }

    fn write(&mut self) -> Write {
        Write(self.keyspace(), self.bytes.pick(&self.edits)(self))
    }

    fn family(&mut self) -> Family {
        self.bytes.pick(&[Family::Scoped, Family::Typed, Family::Own])
    }

    fn how(&mut self) -> How {
        let bits = self.bytes.u8();
        let unlogged = self.has_unlogged && bits & 1 != 0;
        let waits = Waits {
            synced: self.has_synced && !unlogged && bits & 2 != 0,
            no_stall: bits & 12 == 12,
            deferred: bits & 16 != 0,
            unlogged,
        };
        How {
            route: self.bytes.pick(&self.routes),
            waits: (bits & 32 != 0).then_some(waits),
            family: self.family(),
            variant: self.bytes.u8(),
        }
    }

    fn load(&mut self) -> Load {
        let (commits, len) = (1 + self.bytes.below(24), self.length().min(LOAD_BYTES / 24));
        let most = (LOAD_BYTES / len).min(240) / commits;
        Load {
            first: self.bytes.below(256),
            commits,
            puts: 1 + self.bytes.below(most),
            len,
            flushed: self.bytes.one_in(3),
        }
    }

    /// Up to six memtables of the smallest budget.
    fn long_load(&mut self) -> Load {
        let (commits, puts, len) =
            (1 + self.bytes.below(24), 1 + self.bytes.below(3), 8192 + 16 * self.bytes.below(256));
        Load { first: self.bytes.below(256), commits, puts, len, flushed: false }
    }

    fn update(&mut self) -> Update {
        let expire = Update::Expire(self.bytes.pick(&[None, Some(30), Some(10_000)]));
        self.bytes.pick(&[
            Update::Swap,
            Update::Insert,
            Update::Replace,
            Update::Remove,
            Update::Increment,
            expire,
            Update::PopFirst,
            Update::PopLast,
        ])
    }

    fn at(&mut self) -> At {
        let bits = self.bytes.u8();
        At {
            keyspace: self.keyspace(),
            snapshot: self.bytes.one_in(3).then_some(usize::from(bits)),
            verify: bits & 7 == 7,
            fill_cache: bits & 24 != 24,
            skip_damaged: bits >> 5 == 7,
        }
    }

    fn step(&mut self) -> Move {
        match self.bytes.u8() {
            0..=7 => Move::First,
            8..=15 => Move::Last,
            16..=40 => Move::Seek(self.key()),
            41..=65 => Move::SeekForPrev(self.key()),
            byte if byte % 2 == 0 => Move::Next,
            _ => Move::Prev,
        }
    }

    fn held(&mut self) -> Op {
        match self.bytes.below(8) {
            0 => Op::HoldCursor(self.at()),
            1 => Op::HoldRange(self.at(), self.span()),
            2 => Op::DropHeld,
            3 | 4 => Op::DrawHeld(self.bytes.below(4), self.bytes.u64(), self.bytes.below(20)),
            _ => Op::MoveHeld(self.bytes.below(4), self.several(16, Draw::step)),
        }
    }

    fn follow(&mut self, on_reader: bool) -> Op {
        Op::Follow(self.bytes.one_in(2).then(|| (self.keyspace(), self.prefix())), on_reader, self.bytes.u8())
    }

    fn small_disk(&mut self, crowds: bool) -> Op {
        let (keyspace, len) =
            (self.bytes.pick(&[0, 0, 0, 1]), self.bytes.pick(&[7000, 20_000, 64_000, 64_000]));
        if crowds {
            Op::Crowd(keyspace, len, self.bytes.pick(&[35, 50, 58]))
        } else {
            Op::Fill(keyspace, len, self.bytes.one_in(2).then(|| self.reopen()), self.bytes.u8())
        }
    }

    fn tight_compaction(&mut self) -> Op {
        let trouble = Trouble::Tight(self.bytes.pick(&[40, 80, 150]), self.bytes.below(800) as u64);
        Op::Failing(Failure { trouble, ..self.failure() }, Box::new(Op::CompactAll))
    }

    fn crash_mode(&mut self) -> CrashMode {
        let seed = self.bytes.u16().into();
        match seed % 8 {
            0..=2 => CrashMode::LoseAll,
            3 => CrashMode::KeepAll,
            4 => CrashMode::TornLast(seed),
            _ => CrashMode::Subset(seed),
        }
    }

    fn reopen(&mut self) -> Reopen {
        match self.bytes.below(7) {
            0 => Reopen::Close,
            1 => Reopen::Drop,
            2 | 3 => Reopen::Kill,
            _ => Reopen::PowerLoss(self.crash_mode()),
        }
    }

    fn failure(&mut self) -> Failure {
        // Some operations make one call, and others hundreds.
        let call = u64::from(self.bytes.u8()) >> self.bytes.below(8);
        let fault =
            self.bytes.pick(&[Fault::Stop, Fault::Stop, Fault::Io, Fault::NoSpace, Fault::FailedSync]);
        let lack = self.bytes.pick(&[Fault::NoDescriptors, Fault::NoInodes, Fault::NoMaps]);
        let trouble = self.bytes.pick(&[
            Trouble::At(call, fault),
            Trouble::At(call, fault),
            Trouble::From(call, fault),
            Trouble::Room(call << 10),
            Trouble::Shortage(call, lack),
        ]);
        Failure {
            trouble,
            then: self.reopen(),
            again: self.bytes.one_in(3).then(|| (self.bytes.below(64) as u64, self.crash_mode())),
        }
    }
}
