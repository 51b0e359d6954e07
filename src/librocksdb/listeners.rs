//! The program's event listeners.
//!
//! This file has `unsafe` code. It is sound for the reasons of `callbacks`. The store and the report that a
//! callback gets live for the call, and no function takes them mutably.

use crate::boundary::{Handle, give, show};
use crate::callbacks::{Destroy, Owned, State};
use crate::handles::*;
use crate::job_reports::*;
use esker::stats::{JobKind, JobStage};
use esker_rocksdb::{Listener, Notice, Store};
use std::sync::Arc;

pub(crate) type On<H> = Option<unsafe extern "C" fn(State, *const H)>;
type OnIn<H> = Option<unsafe extern "C" fn(State, *mut rocksdb_t, *const H)>;
pub(crate) type OnFailure = Option<unsafe extern "C" fn(State, u32, *mut rocksdb_status_ptr_t)>;

/// RocksDB's number for a failure of a flush. Esker does not tell which work has failed.
const FLUSH: u32 = 0;

/// A callback that gets a report. RocksDB's own also get the store.
pub(crate) enum Callback<H> {
    Plain(On<H>),
    WithStore(OnIn<H>),
}

impl<H: Handle> Callback<H> {
    fn call(&self, state: &Owned, store: &Arc<Store>, report: &H::Rust) {
        // SAFETY: See the head of this file.
        unsafe {
            match self {
                Callback::Plain(Some(call)) => call(state.get(), show(report)),
                Callback::WithStore(Some(call)) => {
                    call(state.get(), show::<rocksdb_t>(store).cast_mut(), show(report))
                }
                _ => {}
            }
        }
    }
}

/// Each pair is for a beginning and an end.
pub(crate) struct Callbacks {
    pub(crate) state: Owned,
    pub(crate) flush: [Callback<rocksdb_flushjobinfo_t>; 2],
    pub(crate) compaction: [Callback<rocksdb_compactionjobinfo_t>; 2],
    pub(crate) ingest: Callback<rocksdb_externalfileingestioninfo_t>,
    pub(crate) failure: OnFailure,
    pub(crate) recovery: Callback<rocksdb_status_ptr_t>,
}

impl Callbacks {
    pub(crate) fn give(self) -> *mut rocksdb_eventlistener_t {
        let listener: Listener = Arc::new(move |notice, store| {
            if let Ok(store) = store.downcast() {
                self.tell(notice, &store);
            }
        });
        give(listener)
    }

    fn tell(&self, notice: &Notice, store: &Arc<Store>) {
        let state = &self.state;
        match notice {
            Notice::Job(job) => {
                let (which, report) =
                    (usize::from(job.stage != JobStage::Began), JobReport::new(job, store.path()));
                match (job.kind, job.stage) {
                    // The report of a flush has no status, and programs take its end for durability.
                    (JobKind::Flush, JobStage::Failed) => {}
                    (JobKind::Flush, _) => self.flush[which].call(state, store, &report),
                    _ => self.compaction[which].call(state, store, &report),
                }
            }
            Notice::Ingested { family, file } => {
                self.ingest.call(state, store, &TableReport::of_file(family, file))
            }
            Notice::Failed(status) => {
                if let Some(call) = self.failure {
                    // SAFETY: See the head of this file.
                    unsafe { call(state.get(), FLUSH, show::<rocksdb_status_ptr_t>(status).cast_mut()) }
                }
            }
            Notice::Recovered(status) => self.recovery.call(state, store, status),
            _ => {}
        }
    }
}

functions! {
    fn rocksdb_eventlistener_create(
        state: State, destroy: Destroy, flush_begin: OnIn<rocksdb_flushjobinfo_t>, flush_end: OnIn<rocksdb_flushjobinfo_t>,
        compaction_begin: OnIn<rocksdb_compactionjobinfo_t>, compaction_end: OnIn<rocksdb_compactionjobinfo_t>,
        _part_begin: On<rocksdb_subcompactionjobinfo_t>, _part_end: On<rocksdb_subcompactionjobinfo_t>,
        ingest: OnIn<rocksdb_externalfileingestioninfo_t>, failure: OnFailure, _stall: On<rocksdb_writestallinfo_t>,
        _seal: On<rocksdb_memtableinfo_t>
    ) -> *mut rocksdb_eventlistener_t {
        Callbacks::give(Callbacks {
            state: Owned(state, destroy),
            flush: [flush_begin, flush_end].map(Callback::WithStore),
            compaction: [compaction_begin, compaction_end].map(Callback::WithStore),
            ingest: Callback::WithStore(ingest),
            failure,
            recovery: Callback::Plain(None),
        })
    }
    fn rocksdb_eventlistener_destroy(_listener: Box<rocksdb_eventlistener_t>) {}
    fn rocksdb_options_add_eventlistener(options: &mut rocksdb_options_t, listener: Box<rocksdb_eventlistener_t>) {
        options.listeners.extend(listener.map(|one| *one))
    }
}
