//! A test suite for table formats: it checks that a format keeps the contract of `esker-table`.
//!
//! A format runs the suite with one line for each set of write options. Every promise of the contract becomes
//! a test:
//!
//! ```ignore
//! esker_table_conformance::conformance!(plain, MyFormat, WriteOptions::default());
//! ```
//!
//! The suite writes only what the format can hold according to its
//! [`Capabilities`](esker_table::Capabilities), and checks that the writer refuses the rest. The format must
//! have `write`, because the suite writes its own tables. A broken promise causes a panic that names the
//! failed check. All data come from fixed seeds. `examples/third-party-format` in Esker's repository is a
//! complete format that uses the suite.
//!
//! The suite counts allocations, so it brings the global allocator of the test binary.

mod model;
mod promises;
mod sources;
mod subject;

pub use subject::Subject;

use esker_table::{TableFormat, WriteOptions};

/// A table returns the entries that were written, in both directions, and its verification finds no damage.
///
/// # Panics
/// If the format breaks the promise.
pub fn round_trip(subject: &Subject<'_>) {
    promises::round_trip::check(subject);
}

/// A writer refuses entries and range tombstones that break a rule of the contract, such as the order. It can
/// still be used afterwards. It also refuses two collectors with the same name.
///
/// # Panics
/// If the format breaks the promise.
pub fn order_is_enforced(subject: &Subject<'_>) {
    promises::order::check(subject);
}

/// A lookup finds the newest entry that its snapshot sees.
///
/// # Panics
/// If the format breaks the promise.
pub fn lookups_see_their_snapshot(subject: &Subject<'_>) {
    promises::lookups::check(subject);
}

/// A cursor moves over the entries as over a sorted list.
///
/// # Panics
/// If the format breaks the promise.
pub fn cursors_follow_the_model(subject: &Subject<'_>) {
    promises::cursor::check(subject);
}

/// A table returns the range tombstones that were written, or the writer refuses them as unsupported.
///
/// # Panics
/// If the format breaks the promise.
pub fn range_tombstones_come_back(subject: &Subject<'_>) {
    promises::range_tombstones::check(subject);
}

/// The properties agree with the content of the table.
///
/// # Panics
/// If the format breaks the promise.
pub fn properties_tell_the_truth(subject: &Subject<'_>) {
    promises::properties::check(subject);
}

/// A filter never rules out a key that is in the table.
///
/// # Panics
/// If the format breaks the promise.
pub fn filters_deny_no_key(subject: &Subject<'_>) {
    promises::filter::check(subject);
}

/// A table gives the same answers from memory, from a mapped file and by positioned reads.
///
/// # Panics
/// If the format breaks the promise.
pub fn sources_agree(subject: &Subject<'_>) {
    promises::sources_agree::check(subject);
}

/// A file truncated to any length gives either an error or correct answers.
///
/// # Panics
/// If the format breaks the promise.
pub fn a_cut_file_is_damage(subject: &Subject<'_>) {
    promises::damage::cuts(subject);
}

/// A file with any byte changed gives an error or right answers. If a read fails, so does `verify`.
///
/// # Panics
/// If the format breaks the promise.
pub fn a_changed_byte_is_damage(subject: &Subject<'_>) {
    subject.also_in_small_blocks(promises::damage::flips);
}

/// A byte that changes after it was read, or under an open cursor, gives correct answers or an error.
///
/// # Panics
/// If the format breaks the promise.
pub fn damage_after_a_read_is_damage(subject: &Subject<'_>) {
    subject.also_in_small_blocks(promises::later_damage::check);
}

/// If arbitrary bytes do not open, the error is `Corruption` or `Unsupported`.
///
/// # Panics
/// If the format breaks the promise.
pub fn arbitrary_bytes_are_no_table(subject: &Subject<'_>) {
    promises::damage::arbitrary(subject);
}

/// A table that was not finished does not open.
///
/// # Panics
/// If the format breaks the promise.
pub fn an_unfinished_file_is_no_table(subject: &Subject<'_>) {
    promises::damage::unfinished(subject);
}

/// The format does not recognize tables of other formats or arbitrary bytes.
///
/// # Panics
/// If the format breaks the promise.
pub fn no_other_file_is_recognized(subject: &Subject<'_>) {
    promises::damage::foreign(subject);
}

/// If the format supports salvage, it recovers every entry of an intact file. From a damaged file, it returns
/// only entries that were really written.
///
/// # Panics
/// If the format breaks the promise.
pub fn salvage_invents_nothing(subject: &Subject<'_>) {
    promises::salvage::check(subject);
}

/// If the device fails during a read, the caller gets an error, and a later read succeeds.
///
/// # Panics
/// If the format breaks the promise.
pub fn a_failing_device_is_told(subject: &Subject<'_>) {
    promises::device_failures::reading(subject);
}

/// If the device is full, the writer returns an error.
///
/// # Panics
/// If the format breaks the promise.
pub fn a_full_disk_is_told(subject: &Subject<'_>) {
    promises::device_failures::writing(subject);
}

/// Estimated offsets and sizes are close to the true ones, and a greater key never gets a smaller estimated
/// offset.
///
/// # Panics
/// If the format breaks the promise.
pub fn sizes_are_estimated(subject: &Subject<'_>) {
    promises::estimates::check(subject);
}

/// Split points lie in the table and divide it evenly.
///
/// # Panics
/// If the format breaks the promise.
pub fn split_points_cut_evenly(subject: &Subject<'_>) {
    promises::split_points::check(subject);
}

/// Equal input gives equal files.
///
/// # Panics
/// If the format breaks the promise.
pub fn equal_input_gives_equal_bytes(subject: &Subject<'_>) {
    promises::equal_bytes::check(subject);
}

/// A reader finds no difference between a table with copied blocks and the original.
///
/// # Panics
/// If the format breaks the promise.
pub fn blocks_are_copied(subject: &Subject<'_>) {
    promises::block_copy::check(subject);
}

/// A table holds the longest keys and values, the highest sequence numbers, and more entries, blocks,
/// versions and range tombstones than 16 bits can count.
///
/// # Panics
/// If the format breaks the promise.
pub fn limits_are_reached(subject: &Subject<'_>) {
    promises::limits::check(subject);
}

/// A file that takes only a part of each write gets the whole table.
///
/// # Panics
/// If the format breaks the promise.
pub fn short_writes_are_continued(subject: &Subject<'_>) {
    promises::device_failures::short_writes(subject);
}

/// `verify`, and reads with `Verify::Always`, find damage in blocks that the cache has.
///
/// # Panics
/// If the format breaks the promise.
pub fn verification_bypasses_the_cache(subject: &Subject<'_>) {
    promises::later_damage::caches_are_bypassed(subject);
}

/// If a table has the common footer, an unknown version or feature bit makes it unsupported or read-only, or
/// is ignored, as the footer prescribes.
///
/// # Panics
/// If the format breaks the promise.
pub fn unknown_features_follow_their_rule(subject: &Subject<'_>) {
    promises::features::check(subject);
}

/// A reader claims at least half and at most twice the heap memory that it keeps.
///
/// # Panics
/// If the format breaks the promise.
pub fn memory_is_claimed(subject: &Subject<'_>) {
    promises::memory::check(subject);
}

/// Checks every promise. [`conformance!`] does the same, with a test for each promise.
///
/// # Panics
/// If the format breaks a promise.
pub fn run(format: &dyn TableFormat, options: &WriteOptions) {
    let subject = Subject { format, options };
    round_trip(&subject);
    order_is_enforced(&subject);
    lookups_see_their_snapshot(&subject);
    cursors_follow_the_model(&subject);
    range_tombstones_come_back(&subject);
    properties_tell_the_truth(&subject);
    filters_deny_no_key(&subject);
    sources_agree(&subject);
    a_cut_file_is_damage(&subject);
    a_changed_byte_is_damage(&subject);
    damage_after_a_read_is_damage(&subject);
    arbitrary_bytes_are_no_table(&subject);
    an_unfinished_file_is_no_table(&subject);
    no_other_file_is_recognized(&subject);
    salvage_invents_nothing(&subject);
    a_failing_device_is_told(&subject);
    a_full_disk_is_told(&subject);
    sizes_are_estimated(&subject);
    split_points_cut_evenly(&subject);
    equal_input_gives_equal_bytes(&subject);
    blocks_are_copied(&subject);
    limits_are_reached(&subject);
    short_writes_are_continued(&subject);
    verification_bypasses_the_cache(&subject);
    unknown_features_follow_their_rule(&subject);
    memory_is_claimed(&subject);
}

/// Generates a module with a `#[test]` for each promise: `conformance!(module, format, options)`.
#[macro_export]
macro_rules! conformance {
    ($module:ident, $format:expr, $options:expr) => {
        mod $module {
            #[allow(unused_imports)]
            use super::*;
            $crate::conformance! {
                @tests $format, $options,
                round_trip
                order_is_enforced
                lookups_see_their_snapshot
                cursors_follow_the_model
                range_tombstones_come_back
                properties_tell_the_truth
                filters_deny_no_key
                sources_agree
                a_cut_file_is_damage
                a_changed_byte_is_damage
                damage_after_a_read_is_damage
                arbitrary_bytes_are_no_table
                an_unfinished_file_is_no_table
                no_other_file_is_recognized
                salvage_invents_nothing
                a_failing_device_is_told
                a_full_disk_is_told
                sizes_are_estimated
                split_points_cut_evenly
                equal_input_gives_equal_bytes
                blocks_are_copied
                limits_are_reached
                short_writes_are_continued
                verification_bypasses_the_cache
                unknown_features_follow_their_rule
                memory_is_claimed
            }
        }
    };
    (@tests $format:expr, $options:expr, $($promise:ident)*) => {
        $crate::conformance! { @each [$format, $options] $($promise)* }
    };
    (@each $subject:tt $($promise:ident)*) => {
        $($crate::conformance! { @test $subject $promise })*
    };
    (@test [$format:expr, $options:expr] $promise:ident) => {
        #[test]
        fn $promise() {
            $crate::$promise(&$crate::Subject { format: &$format, options: &$options });
        }
    };
}
