//! Runs a [`Case`] in the simulated environment, and compares every result with the model.

mod bounds;
mod check;
mod commits;
mod continuous;
mod copies;
mod cost;
mod failures;
mod feeds;
mod halt;
mod in_memory;
mod ingests;
mod keys;
mod keyspaces;
mod liberties;
mod life;
mod reader;
mod reads;
mod recovery;
mod routes;
mod shortages;
mod small_disk;
mod updates;
mod upkeep;
mod writes;

use crate::data::{KEYSPACES, Value};
use crate::history::History;
use crate::model::{Gone, State};
use crate::op::{Case, Op, Trouble};
use crate::settings::{Encryption, StoreChoice};
use crate::tally::{Tally, count};
use esker::env::Env;
use esker::layers::KeptFiles;
use esker::testing::SimEnv;
use esker::{Db, Keyspace, Snapshot};
use halt::Check;
use keyspaces::Open;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The directory of the store.
const DIR: &str = "store";

/// The most cursors, ranges, snapshots and feeds of each kind that a case keeps at the same time.
const MAX_HELD: usize = 6;

/// Values that are made while a case runs have numbers above this one. Those that it has drawn lie below.
const FIRST_FRESH: u32 = 1_000_001;

/// A result that differs from the model.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The index of the operation, or their number if the difference was found at the end.
    pub at: usize,
    /// What was wrong.
    pub what: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "operation {}: {}", self.at, self.what)
    }
}

/// What ends with the open store.
#[derive(Default)]
struct Holders {
    snapshots: Vec<(Snapshot, State)>,
    cursors: Vec<reads::HeldCursor>,
    ranges: Vec<reads::HeldRange>,
    /// The submitted writes that are still watched, the oldest first.
    commits: Vec<commits::Submitted>,
    feeds: Vec<feeds::Feed>,
    continuous: Option<continuous::Continuous>,
    files: Option<KeptFiles>,
}

/// The store and its model.
struct World {
    env: SimEnv,
    /// The environment's clock when the model's was 0.
    epoch_millis: u64,
    db: Option<Db>,
    store: StoreChoice,
    /// Whether the store was created without a key.
    began_plain: bool,
    /// Whether the store was ever opened in a pool.
    had_pool: bool,
    open: [Option<Open>; KEYSPACES],
    held: Holders,
    reader: Option<reader::Reader>,
    state: State,
    history: History,
    journal: feeds::Journal,
    copies: copies::Copies,
    /// What goes wrong in the current operation.
    trouble: Option<Trouble>,
    /// Whether an operation has failed on a disk with little room. The store may refuse it before any call
    /// fails.
    lacked_room: bool,
    /// How many of the failed calls belong to shortages that the store has got over.
    outlasted_faults: u64,
    /// Whether a keyspace was created since the last builder was made.
    has_created: Arc<AtomicBool>,
    /// What is known of the files while the store is not open.
    left: life::Left,
    /// The bytes that the opening has replayed into memtables, until the store rests. The last budget bounds
    /// them, not this one.
    replayed_bytes: u64,
    /// The last number that a commit, a keyspace or a fresh value got. Always odd.
    number: u32,
    watch: Arc<liberties::Watch>,
    /// How many flushes and compactions the model has taken into account. `None` if it must look in any case.
    seen: Option<u64>,
    /// The last write before options may have changed: by a call, or by an opening.
    tuned_after: u64,
    gone: Gone,
    /// The bytes of all writes.
    user_bytes: u64,
}

/// Runs a case.
///
/// # Errors
/// The first result that differs from the model.
pub fn run(case: &Case) -> Result<Tally, Finding> {
    Tally::take();
    let mut world = World::new(case);
    for (at, op) in case.ops.iter().enumerate() {
        world.attempt(op).map_err(|halt| Finding { at, what: halt.what })?;
        count("operations", 1);
    }
    world
        .finish()
        .and_then(|()| world.check_secrets())
        .map_err(|halt| Finding { at: case.ops.len(), what: halt.what })?;
    Ok(Tally::take())
}

impl World {
    fn new(case: &Case) -> World {
        let env = SimEnv::new();
        let mut world = World {
            epoch_millis: env.now_millis(),
            env,
            db: None,
            store: case.store,
            began_plain: case.store.encryption != Encryption::Now,
            had_pool: false,
            open: Default::default(),
            held: Holders::default(),
            reader: None,
            state: State::default(),
            history: History::default(),
            journal: Default::default(),
            copies: Default::default(),
            trouble: None,
            lacked_room: false,
            outlasted_faults: 0,
            has_created: Arc::default(),
            replayed_bytes: 0,
            left: life::Left::Nothing,
            number: FIRST_FRESH,
            watch: Arc::default(),
            seen: None,
            tuned_after: 0,
            gone: Gone::new(),
            user_bytes: 0,
        };
        world.define(0, case.keyspace);
        world
    }

    fn db(&self) -> Check<&Db> {
        Ok(self.db.as_ref().ok_or(esker::Error::Closed)?)
    }

    /// The handle of a keyspace, if it exists.
    fn handle(&self, keyspace: usize) -> Option<&Keyspace> {
        self.open[keyspace].as_ref()?.handle.as_ref()
    }

    fn next_number(&mut self) -> u32 {
        self.number += 2;
        self.number
    }

    /// A value that does not compress.
    fn fresh_value(&mut self, len: usize) -> Value {
        Value::new(self.next_number(), len)
    }

    fn step(&mut self, op: &Op) -> Check {
        if self.db.is_none() {
            self.open_again()?;
        }
        match op {
            Op::Write(writes, how) => self.write(writes, *how),
            Op::Load(keyspace, load, how) => self.load(*keyspace, *load, *how),
            Op::Update(keyspace, key, value, update, family) => {
                self.update(*keyspace, key, value, *update, *family)
            }
            Op::Refusals(keyspace) => self.refusals(*keyspace),
            Op::Get(at, key) => self.get(*at, key),
            Op::MultiGet(at, keys) => self.multi_get(*at, keys),
            Op::Ends(at, key) => self.ends(*at, key),
            Op::Range(at, span, ends, limit) => self.range(*at, span, *ends, *limit),
            Op::Prefix(at, key, ends) => self.prefix(*at, key, *ends),
            Op::HotPrefix(at, key, ends) => self.hot_prefix(*at, key, *ends),
            Op::Walk(at, moves) => self.walk(*at, moves),
            Op::HoldCursor(at) => self.hold_cursor(*at),
            Op::MoveHeld(which, moves) => self.move_held(*which, moves),
            Op::HoldRange(at, span) => self.hold_range(*at, span),
            Op::DrawHeld(which, ends, limit) => self.draw_held(*which, *ends, *limit),
            Op::DropHeld => self.drop_held(),
            Op::Snapshot => self.snapshot(),
            Op::DropSnapshot(which) => self.drop_snapshot(*which),
            Op::Flush(which) => self.flush(*which),
            Op::Compact(keyspace, span) => self.compact(*keyspace, span),
            Op::CompactAll => self.compact_all(),
            Op::ChangeKey(variant) => self.change_key(*variant),
            Op::RetireKeys => self.retire_keys(),
            Op::DropTables(keyspace, span) => self.drop_tables(*keyspace, span),
            Op::Pause(keyspace, yes, variant) => self.pause(*keyspace, *yes, *variant),
            Op::Purge(keyspace) => self.purge(*keyspace),
            Op::KeepFiles => self.keep_files(),
            Op::Sync(variant) => self.sync(*variant),
            Op::Step(count) => self.steps(*count),
            Op::Rest => self.rest(),
            Op::Advance(seconds) => self.advance(u64::from(*seconds)),
            Op::Reopen(how, store, keyspace) => self.reopen(*how, *store, *keyspace),
            Op::ReadOnly(how) => self.open_read_only(*how),
            Op::Repair(loses_manifest, how) => self.repair(*loses_manifest, *how),
            Op::Create(keyspace, choice, variant) => self.create(*keyspace, *choice, *variant),
            Op::Drop(keyspace) => self.drop_keyspace(*keyspace),
            Op::Rename(keyspace) => self.rename(*keyspace),
            Op::SetOptions(keyspace, choice) => self.set_options(*keyspace, *choice),
            Op::Limit(keyspace, percent) => self.limit(*keyspace, *percent),
            Op::Checkpoint => self.checkpoint(),
            Op::Backup(variant) => self.backup(*variant),
            Op::Ship(variant) => self.ship(*variant),
            Op::InMemory(keyspace, variant) => self.in_memory(*keyspace, *variant),
            Op::CatchUp => self.catch_up(),
            Op::Follow(only, on_reader, variant) => self.follow(only.as_ref(), *on_reader, *variant),
            Op::ReadFeeds => self.read_feeds(),
            Op::Subscription(variant) => self.subscription(*variant),
            Op::Crowd(keyspace, len, percent) => self.crowd(*keyspace, *len, *percent),
            Op::Fill(keyspace, len, how, variant) => self.fill(*keyspace, *len, *how, *variant),
            Op::Size(keyspace, span) => self.size(*keyspace, span),
            Op::View(keyspace) => self.view(*keyspace),
            Op::Verify => check::verify(self.db()?),
            Op::Failing(_, op) => self.step(op),
        }
    }
}
