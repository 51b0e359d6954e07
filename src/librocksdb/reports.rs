//! What a store tells about itself: properties, sizes, statistics and memory.

use crate::boundary::{Out, copy_of, give};
use crate::constants::*;
use crate::handles::*;
use esker_rocksdb::{Family, Options, Quota, Result, Status, Store, Ticker, Timed};
use std::ffi::{c_char, c_int};
use std::ptr::null_mut;
use std::sync::{Arc, Weak};

type Cf = rocksdb_column_family_handle_t;
type Times = rocksdb_statistics_histogram_data_t;

create_and_destroy! {
    Times: rocksdb_statistics_histogram_data_create, rocksdb_statistics_histogram_data_destroy;
    rocksdb_memory_consumers_t: rocksdb_memory_consumers_create, rocksdb_memory_consumers_destroy;
    rocksdb_perfcontext_t: rocksdb_perfcontext_create, rocksdb_perfcontext_destroy;
}

ignored! { rocksdb_perfcontext_t: rocksdb_perfcontext_reset() }

fn text_or_null(text: Option<String>) -> *mut c_char {
    text.map_or(null_mut(), |text| copy_of(text.as_bytes()))
}

/// Returns 0 if the property is a number, and else -1.
fn number(text: Option<String>, value: Out<'_, u64>) -> c_int {
    text.and_then(|text| text.parse().ok()).map(|number| value.set(number)).map_or(-1, |()| 0)
}

fn sizes(db: &Store, family: &Family, starts: &[&[u8]], ends: &[&[u8]], sizes: Out<'_, u64>) -> Result<()> {
    let all = starts.iter().zip(ends).map(|(start, end)| db.approximate_size(family, start, end));
    all.collect::<Result<Vec<_>>>().map(|all| sizes.fill(all))
}

pub(crate) const KEYS_WRITTEN_8: u32 = 37;
pub(crate) const KEYS_WRITTEN_10: u32 = 57;
const KEYS_WRITTEN: u32 = if cfg!(feature = "symbols-8") {
    KEYS_WRITTEN_8
} else if cfg!(feature = "symbols-10") {
    KEYS_WRITTEN_10
} else {
    58
};

fn check_sizes(how: &SizeOptions) -> Result<()> {
    if how.counts_memtables || how.skips_tables {
        return Err(Status::refused("`approximate_sizes` with memtables, or without tables"));
    }
    Ok(())
}

/// `keys_written` is the number of that ticker, which differs between versions. The others that Esker has are
/// at the start, or follow it.
pub(crate) fn ticker_count(options: &Options, number: u32, keys_written: u32) -> u64 {
    let ticker = match (number, number.wrapping_sub(keys_written)) {
        (0, _) => Ticker::CacheMisses,
        (1, _) => Ticker::CacheHits,
        (_, 0) => Ticker::KeysWritten,
        (_, 1) => Ticker::KeysRead,
        (_, 3) => Ticker::BytesWritten,
        (_, 4) => Ticker::BytesRead,
        _ => return 0,
    };
    options.statistics.as_ref().map_or(0, |statistics| statistics.ticker(ticker))
}

functions! {
    fn rocksdb_property_value(db: &rocksdb_t, name: text) -> *mut c_char {
        text_or_null(db.property(db.default_family(), &name))
    }
    fn rocksdb_property_value_cf(db: &rocksdb_t, family: &Cf, name: text) -> *mut c_char {
        text_or_null(db.property(family, &name))
    }
    fn rocksdb_property_int(db: &rocksdb_t, name: text, value: out u64) -> c_int {
        number(db.property(db.default_family(), &name), value)
    }
    fn rocksdb_property_int_cf(db: &rocksdb_t, family: &Cf, name: text, value: out u64) -> c_int {
        number(db.property(family, &name), value)
    }
    fn rocksdb_transactiondb_property_value(db: &rocksdb_transactiondb_t, name: text) -> *mut c_char {
        text_or_null(db.store.property(db.store.default_family(), &name))
    }
    fn rocksdb_transactiondb_property_int(db: &rocksdb_transactiondb_t, name: text, value: out u64) -> c_int {
        number(db.store.property(db.store.default_family(), &name), value)
    }
    fn rocksdb_optimistictransactiondb_property_value(db: &rocksdb_optimistictransactiondb_t, name: text) -> *mut c_char {
        text_or_null(db.property(db.default_family(), &name))
    }
    fn rocksdb_optimistictransactiondb_property_int(db: &rocksdb_optimistictransactiondb_t, name: text, value: out u64) -> c_int {
        number(db.property(db.default_family(), &name), value)
    }
    fn rocksdb_get_db_identity(db: &rocksdb_t, len: out usize) -> *mut c_char { len.copy(Some(db.identity().as_bytes())) }

    fn rocksdb_approximate_sizes(
        db: &rocksdb_t, n: c_int, starts: [bytes; n], ends: [bytes; n], found: [out u64; n]
    ), fails {
        sizes(db, db.default_family(), &starts, &ends, found)
    }
    fn rocksdb_approximate_sizes_cf(
        db: &rocksdb_t, family: &Cf, n: c_int, starts: [bytes; n], ends: [bytes; n], found: [out u64; n]
    ), fails {
        sizes(db, family, &starts, &ends, found)
    }
    fn rocksdb_approximate_sizes_with_options(
        db: &rocksdb_t, how: &rocksdb_size_approximation_options_t, n: c_int, starts: [bytes; n], ends: [bytes; n], found: [out u64; n]
    ), fails {
        check_sizes(how)?;
        sizes(db, db.default_family(), &starts, &ends, found)
    }
    fn rocksdb_approximate_sizes_cf_with_options(
        db: &rocksdb_t, family: &Cf, how: &rocksdb_size_approximation_options_t, n: c_int, starts: [bytes; n], ends: [bytes; n],
        found: [out u64; n]
    ), fails {
        check_sizes(how)?;
        sizes(db, family, &starts, &ends, found)
    }
    fn rocksdb_approximate_sizes_cf_with_flags(
        db: &rocksdb_t, family: &Cf, n: c_int, starts: [bytes; n], ends: [bytes; n], flags: u8, found: [out u64; n]
    ), fails {
        let has = |flag: u32| u32::from(flags) & flag != 0;
        check_sizes(&SizeOptions {
            counts_memtables: has(rocksdb_size_approximation_flags_include_memtable),
            skips_tables: !has(rocksdb_size_approximation_flags_include_files),
        })?;
        sizes(db, family, &starts, &ends, found)
    }

    fn rocksdb_options_statistics_get_string(options: &rocksdb_options_t) -> *mut c_char {
        text_or_null(options.statistics.as_ref().map(ToString::to_string))
    }
    fn rocksdb_options_statistics_get_ticker_count(options: &rocksdb_options_t, number: u32) -> u64 {
        ticker_count(options, number, KEYS_WRITTEN)
    }
    fn rocksdb_options_statistics_get_histogram_data(options: &rocksdb_options_t, number: u32, times: &mut Times) {
        let timed = [Timed::Get, Timed::Write].get(number as usize).zip(options.statistics.as_ref());
        *times = timed.map(|(timed, statistics)| statistics.histogram(*timed)).unwrap_or_default()
    }
    fn rocksdb_statistics_histogram_data_get_count(times: &Times) -> u64 { times.count }
    fn rocksdb_statistics_histogram_data_get_sum(times: &Times) -> u64 { times.sum }
    fn rocksdb_statistics_histogram_data_get_min(times: &Times) -> f64 { times.min }
    fn rocksdb_statistics_histogram_data_get_median(times: &Times) -> f64 { times.median }
    fn rocksdb_statistics_histogram_data_get_p95(times: &Times) -> f64 { times.p95 }
    fn rocksdb_statistics_histogram_data_get_p99(times: &Times) -> f64 { times.p99 }
    fn rocksdb_statistics_histogram_data_get_max(times: &Times) -> f64 { times.max }
    fn rocksdb_statistics_histogram_data_get_average(times: &Times) -> f64 { times.average }
    fn rocksdb_statistics_histogram_data_get_std_dev(times: &Times) -> f64 { times.deviation }

    fn rocksdb_memory_consumers_add_db(all: &mut rocksdb_memory_consumers_t, db: &rocksdb_t) {
        all.0.push(Arc::downgrade(db))
    }
    fn rocksdb_memory_consumers_add_cache(all: &mut rocksdb_memory_consumers_t, cache: &rocksdb_cache_t) {
        all.1.push(cache.clone())
    }
    fn rocksdb_approximate_memory_usage_create(all: &rocksdb_memory_consumers_t) -> *mut rocksdb_memory_usage_t, fails {
        let stats = Vec::from_iter(all.0.iter().filter_map(Weak::upgrade).map(|db| db.stats()));
        let memtables = stats.iter().flat_map(|stats| &stats.keyspaces).flat_map(|keyspace| &keyspace.memtables).map(|(size, _)| size).sum();
        let tables = stats.iter().map(|stats| stats.open_table_bytes).sum();
        Ok(give(MemoryUsage { memtables, tables, caches: all.1.iter().map(Quota::cached_bytes).sum() }))
    }
    fn rocksdb_approximate_memory_usage_destroy(_usage: Box<rocksdb_memory_usage_t>) {}
    fn rocksdb_approximate_memory_usage_get_mem_table_total(usage: &rocksdb_memory_usage_t) -> u64 { usage.memtables }
    fn rocksdb_approximate_memory_usage_get_mem_table_unflushed(usage: &rocksdb_memory_usage_t) -> u64 { usage.memtables }
    fn rocksdb_approximate_memory_usage_get_mem_table_readers_total(usage: &rocksdb_memory_usage_t) -> u64 { usage.tables }
    fn rocksdb_approximate_memory_usage_get_cache_total(usage: &rocksdb_memory_usage_t) -> u64 { usage.caches }

    fn rocksdb_set_perf_level(_level: c_int) {}
    fn rocksdb_perfcontext_report(_context: &rocksdb_perfcontext_t, _skips_zeros: u8) -> *mut c_char {
        copy_of(b"Esker has no perf context")
    }
}

unrecorded! {
    rocksdb_perfcontext_t:
    rocksdb_perfcontext_metric(c_int) -> u64;
}
