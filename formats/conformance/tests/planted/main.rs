//! Tests of the conformance suite itself: it must find each bug that is planted in a format.

mod toy;
mod wrapped;

use esker_table::{TableFormat, WriteOptions};
use esker_table_conformance::Subject;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A check of the suite.
type Promise = fn(&Subject<'_>);

fn assert_found(format: &dyn TableFormat, promise: Promise) {
    let options = WriteOptions::default();
    let held = catch_unwind(AssertUnwindSafe(|| promise(&Subject { format, options: &options })));
    assert!(held.is_err(), "{format:?} passes");
}
