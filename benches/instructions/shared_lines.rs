//! Counts the cache lines that an operation writes on every thread.
//!
//! A child process runs under Valgrind's tool Lackey, which prints each access to memory. Two of its threads
//! take turns, and store to a [mark](MARKS) before and after each operation. A line is *shared* if each
//! thread writes it in most of its turns. Valgrind runs one thread at a time, and prints each switch. Other
//! threads may run during a turn, and their writes do not count.

use crate::Result;
use crate::record::record;
use esker::{Db, Keyspace, KeyspaceOptions, Snapshot};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Barrier;
use std::sync::atomic::{AtomicU8, Ordering::SeqCst};
use std::time::{Duration, SystemTime};

const LINE_BYTES: usize = 64;
const THREADS: usize = 2;
const TURNS: usize = 12;
const RUNS: u64 = 4;

/// So many records are in tables, and so many more in the memtable. Their log is long enough to be mapped.
const RECORDS: u64 = 600;

/// Threads share the counter of a table's reads until it is pinned. So many gets pin every table.
const WARMING_GETS: u64 = 64 * RUNS;

/// The first mark begins a turn, and the second ends it.
static MARKS: [AtomicU8; 2] = [const { AtomicU8::new(0) }; 2];

struct Stage {
    db: Db,
    snapshot: Snapshot,
    expiring: Keyspace,
}

/// Takes the number of a record in a table. Returns whether it has found what it should.
type Operation = fn(&Stage, u64) -> esker::Result<bool>;

const OPERATIONS: [(&str, Operation); 8] = [
    ("get-table", |stage, n| Ok(stage.db.get(record(n).0)?.is_some())),
    ("get-memtable", |stage, n| Ok(stage.db.get(record(RECORDS + n).0)?.is_some())),
    ("get-expiring", |stage, _| Ok(stage.expiring.get("lease")?.is_some())),
    ("get-snapshot", |stage, n| Ok(stage.snapshot.get(record(n).0)?.is_some())),
    ("new-snapshot", |stage, n| Ok(stage.db.snapshot().get(record(n).0)?.is_some())),
    ("range", |stage, n| Ok(stage.db.range(record(n).0..).take(10).flatten().count() > 0)),
    ("put", |stage, n| stage.db.put(record(2 * RECORDS + n).0, record(n).1).map(|()| true)),
    ("transaction", |stage, n| {
        let (tx, mut has_both) = (stage.db.begin(), true);
        for (key, value) in [n, RECORDS + n].map(record) {
            has_both &= tx.get(key)?.is_some();
            tx.put(key, value)?;
        }
        tx.commit().map(|()| has_both)
    }),
];

fn open(dir: &Path) -> Result<Db> {
    // A timed sync would come at another turn in each run.
    let builder = Db::builder().durability(esker::Durability::Buffered).without_timed_syncs();
    Ok(builder.pause_compaction("default").open(dir)?)
}

/// Prints the name and the count of each operation.
pub(crate) fn count() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let db = open(dir.path())?;
    for run in 0..RUNS {
        (run..RECORDS).step_by(RUNS as usize).map(record).try_for_each(|(key, value)| db.put(key, value))?;
        db.flush()?;
    }
    db.close()?;
    let mut command = Command::new("valgrind");
    command.args(["-q", "--tool=lackey", "--trace-mem=yes", "--trace-sched=yes", "--log-fd=1"]);
    command.arg(std::env::current_exe()?);
    let mut child = command.arg("take-turns").arg(dir.path()).stdout(Stdio::piped()).spawn()?;
    let turns = lines_of_turns(BufReader::new(child.stdout.take().ok_or("valgrind has no output")?))?;
    if !child.wait()?.success() || turns.len() != OPERATIONS.len() * TURNS * THREADS {
        return Err(format!("the trace has failed after {} turns", turns.len()).into());
    }
    for ((name, _), turns) in OPERATIONS.iter().zip(turns.chunks(TURNS * THREADS)) {
        let mut writes = BTreeMap::<usize, [usize; THREADS]>::new();
        for (turn, lines) in turns.iter().enumerate() {
            lines.iter().for_each(|&line| writes.entry(line).or_default()[turn % THREADS] += 1);
        }
        let shared = writes.values().filter(|counts| counts.iter().all(|&count| count > TURNS / 2));
        println!("lines/{name} {}", shared.count());
    }
    Ok(())
}

/// The cache lines that each turn has written.
fn lines_of_turns(trace: impl BufRead) -> Result<Vec<BTreeSet<usize>>> {
    let (mut turns, mut current, mut marks) = (Vec::new(), BTreeSet::new(), 0);
    let (mut running, mut owner) = (None, None);
    for text in trace.lines() {
        let text = text?;
        if let Some(address) = text.strip_prefix("marks ") {
            marks = address.parse()?;
        }
        running = switched_to(&text).or(running);
        // A store, or a modification.
        let write = text.strip_prefix(" S ").or(text.strip_prefix(" M "));
        let Some((address, len)) = write.and_then(|write| write.split_once(',')) else { continue };
        let (address, len) = (usize::from_str_radix(address, 16)?, len.parse::<usize>()?);
        match address.checked_sub(marks) {
            Some(0) => {
                owner = Some(running.ok_or("valgrind has not named the thread that runs")?);
                current.clear();
            }
            Some(1) => turns.push(std::mem::take(&mut current)),
            _ if running == owner => {
                current.extend(address / LINE_BYTES..(address + len).div_ceil(LINE_BYTES));
            }
            _ => {}
        }
    }
    Ok(turns)
}

/// The thread that runs next, if `text` is like `--7--   SCHED[2]:  acquired lock (reason)`.
fn switched_to(text: &str) -> Option<u32> {
    let (thread, event) = text.strip_prefix("--")?.split_once("SCHED[")?.1.split_once("]:")?;
    if !event.trim_start().starts_with("acquired lock") {
        return None;
    }
    thread.parse().ok()
}

/// The work of the child.
pub(crate) fn take_turns(dir: &Path) -> Result<()> {
    println!("marks {}", MARKS.as_ptr().addr());
    let db = open(dir)?;
    let expiring = db.create_keyspace("expiring", KeyspaceOptions::new())?;
    expiring.put_expiring("lease", "held", SystemTime::now() + Duration::from_secs(86_400))?;
    (RECORDS..2 * RECORDS).map(record).try_for_each(|(key, value)| db.put(key, value))?;
    (0..WARMING_GETS).try_for_each(|n| db.get(record(n).0).map(drop))?;
    let (stage, barrier) = (Stage { snapshot: db.snapshot(), db, expiring }, Barrier::new(THREADS));
    let work = |thread: usize| {
        let mut is_right = true;
        for (_, operation) in OPERATIONS {
            for turn in 0..TURNS * THREADS {
                if turn % THREADS == thread {
                    MARKS[0].store(1, SeqCst);
                    // The other thread would wait for ever if this one ended early.
                    is_right &= operation(&stage, turn as u64).unwrap_or(false);
                    MARKS[1].store(1, SeqCst);
                }
                barrier.wait();
            }
        }
        assert!(is_right, "an operation has failed");
    };
    std::thread::scope(|scope| {
        for thread in 0..THREADS {
            scope.spawn(move || work(thread));
        }
    });
    Ok(())
}
