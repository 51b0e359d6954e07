//! Background work that hangs keeps no flush from the other threads.

use super::{key, noise};
use esker::env::Background;
use esker::memory::Pool;
use esker::stats::Event;
use esker::testing::SimEnv;
use esker::{Builder, Db, Error, KeyspaceOptions, Writable, WriteOptions};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Barrier};

const BUDGET: usize = 1 << 20;

/// Holds the first background thread that reports a certain event, until it is dropped.
struct Gate {
    is_reached: Arc<AtomicBool>,
    opens: Arc<Barrier>,
}

impl Gate {
    fn new(builder: Builder, is_its_event: fn(&Event) -> bool) -> (Db, Gate) {
        let gate = Gate { is_reached: Arc::default(), opens: Arc::new(Barrier::new(2)) };
        let (is_reached, opens) = (gate.is_reached.clone(), gate.opens.clone());
        let listener = move |event: &Event| {
            if is_its_event(event) && !is_reached.swap(true, SeqCst) {
                opens.wait();
            }
        };
        (builder.listener(Arc::new(listener)).open("/db").unwrap(), gate)
    }

    fn is_reached(&self) -> bool {
        self.is_reached.load(SeqCst)
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        if self.is_reached.swap(true, SeqCst) {
            self.opens.wait();
        }
    }
}

fn builder() -> Builder {
    Db::builder().env(Arc::new(SimEnv::new().with_background(Background::Threads)))
}

/// Overwrites rows all over the store. Never waits for a flush, so that `is_done` is asked in any case.
fn write_until(db: &Db, is_done: impl Fn() -> bool) {
    let no_stall = db.with(WriteOptions::default().no_stall(true));
    for number in (0u64..).take_while(|_| !is_done()) {
        match no_stall.put(key(number * 7919 % 1000), noise(number, 1000)) {
            Err(Error::Busy { .. }) => std::thread::yield_now(),
            written => written.unwrap(),
        }
    }
}

#[test]
fn a_compaction_that_hangs_holds_up_no_flush() {
    let builder = builder().memory_budget(BUDGET).background_threads(2);
    let (db, gate) = Gate::new(builder, |event| matches!(event, Event::CompactionBegin { .. }));
    let other = db.create_keyspace("other", KeyspaceOptions::new()).unwrap();
    write_until(&db, || gate.is_reached());
    let before = db.stats().flushes;
    (0..2000).for_each(|number| other.put(key(number), noise(number, 1000)).unwrap());
    assert!(db.stats().flushes > before + 2);
}

#[test]
fn a_flush_that_hangs_holds_up_no_other_store_of_a_pool() {
    let pool = Pool::of_threads(3).unwrap();
    let builder = || builder().pool_with_budget(&pool, BUDGET);
    let (stuck, gate) = Gate::new(builder(), |event| matches!(event, Event::FlushBegin { .. }));
    write_until(&stuck, || gate.is_reached());
    let other = builder().open("/db").unwrap();
    write_until(&other, || other.stats().flushes > 2);
    assert_eq!(stuck.stats().flushes, 0);
}
