//! Hooks into flush and compaction: filters, folds and collectors.

use std::fmt;
use std::time::Duration;

/// The decision of a [`CompactionFilter`] about an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FilterDecision {
    /// Keep the entry unchanged.
    Keep,
    /// Remove the entry. Readers see it as deleted.
    Remove,
    /// Keep the entry with another value.
    Replace(Vec<u8>),
}

/// What a [`CompactionFilter`] learns about a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CompactionInfo {
    /// Whether the program has asked for it, by [`Keyspace::compact`](crate::Keyspace::compact).
    pub is_manual: bool,
    /// Whether it compacts all tables of the keyspace.
    pub is_full: bool,
}

/// A hook that can drop or change values during compaction, for example to expire or redact data.
///
/// A compaction calls the filter for the newest version of each key in the tables that it compacts, unless a
/// snapshot needs that version. It calls the filter at most once for an entry. A filter must depend only on
/// its arguments and on time. Several threads may call it at once, for different keys.
///
/// A snapshot taken before the compaction began sees unfiltered data. A snapshot taken during the compaction
/// is not protected: when the compaction ends, an entry that the snapshot saw may disappear or get its new
/// value. Open cursors and ranges do not change.
///
/// If the filter panics or returns too long a value, the entry stays as it is, and listeners get an
/// [`Event::BackgroundError`](crate::stats::Event).
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// use esker::{KeyspaceOptions, hooks::{CompactionFilter, FilterDecision}};
/// use std::sync::Arc;
///
/// /// Drops what is marked as withdrawn.
/// struct Withdrawn;
///
/// impl CompactionFilter for Withdrawn {
///     fn name(&self) -> &str {
///         "withdrawn"
///     }
///
///     fn filter(&self, _key: &[u8], value: &[u8]) -> FilterDecision {
///         if value == b"withdrawn" { FilterDecision::Remove } else { FilterDecision::Keep }
///     }
/// }
///
/// let options = KeyspaceOptions::new().filter(Arc::new(Withdrawn));
/// let keyspace = db.create_keyspace("k", options)?;
/// keyspace.put("a", "withdrawn")?;
/// keyspace.compact(..)?;
/// assert_eq!(keyspace.get("a")?, None);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait CompactionFilter: Send + Sync {
    /// The name of the filter, recorded with the keyspace. Change it when the filter's meaning changes.
    fn name(&self) -> &str;

    /// Decides about an entry. The default keeps it.
    fn filter(&self, user_key: &[u8], value: &[u8]) -> FilterDecision {
        let _ = (user_key, value);
        FilterDecision::Keep
    }

    /// Decides about an entry that the compaction writes to `level`, from 0 to 6. The default asks
    /// [`filter`](CompactionFilter::filter).
    fn filter_at(&self, level: usize, user_key: &[u8], value: &[u8]) -> FilterDecision {
        let _ = level;
        self.filter(user_key, value)
    }

    /// Called when a compaction begins. A filter that it returns decides in this one's place, for that
    /// compaction alone, and is dropped at its end. So it may keep a state, or read the clock once. The
    /// default is `None`.
    fn for_compaction(&self, compaction: &CompactionInfo) -> Option<Box<dyn CompactionFilter>> {
        let _ = compaction;
        None
    }

    /// The age at which a table is rewritten, so that the filter also sees data that no compaction reaches.
    /// It counts as at least a second. The default is `None`: never.
    ///
    /// Background work rewrites one table at a time, oldest first. It does so only while no other compaction
    /// is needed, for at most a quarter of the time, and not with
    /// [`Fifo`](crate::options::CompactionStrategy::Fifo).
    fn max_table_age(&self) -> Option<Duration> {
        None
    }
}

/// The input of a fold: a version of a key, and an older version that it hides (shadows).
#[derive(Debug)]
#[non_exhaustive]
pub struct Shadow<'a> {
    /// The key.
    pub user_key: &'a [u8],
    /// The newer value. `None` if the newer entry is a delete.
    pub newer: Option<&'a [u8]>,
    /// The older, hidden value. No snapshot needs it. `None` if the older entry is a delete.
    pub older: Option<&'a [u8]>,
}

/// The result of a [`Fold`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Folded {
    /// The newer entry stays unchanged, and the older one is dropped.
    Newer,
    /// The newer entry gets this value, and the older one is dropped.
    Value(Vec<u8>),
}

/// Combines versions of a key. Flushes and compactions call the fold before they drop an older version that a
/// newer version hides and no snapshot needs. The fold can then move data from the older version into the
/// newer one.
///
/// **Reads do not fold.** A read returns the newest value as it was written, or as the last flush or
/// compaction left it. Which versions have been folded by then is unspecified. So a fold suits metadata that
/// readers can do without for a while, such as a value's origin. It also suits totals over all versions that
/// [collectors](Collector) maintain, such as digests. For counters, use a [merge operator](crate::operator).
///
/// Versions are folded in pairs from the newest to the oldest. A fold must be deterministic and associative,
/// because the timing of compactions decides which versions are folded together. If the fold panics or
/// returns too long a value, the versions stay apart, and listeners get an
/// [`Event::BackgroundError`](crate::stats::Event).
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// use esker::{KeyspaceOptions, layers::{Fold, Folded, Shadow}};
/// use std::sync::Arc;
///
/// /// Values begin with the year in which their key was first written, in four digits: the oldest one is kept.
/// struct Since;
///
/// impl Fold for Since {
///     fn name(&self) -> &str {
///         "since"
///     }
///
///     fn fold(&self, shadow: &Shadow<'_>) -> Folded {
///         match (shadow.newer, shadow.older) {
///             (Some([_, _, _, _, text @ ..]), Some([a, b, c, d, ..])) => {
///                 Folded::Value([&[*a, *b, *c, *d], text].concat())
///             }
///             _ => Folded::Newer,
///         }
///     }
/// }
///
/// let pages = db.create_keyspace("pages", KeyspaceOptions::new().fold(Arc::new(Since)))?;
/// pages.put("home", "1996 Welcome")?;
/// pages.put("home", "2024 Hello")?;
/// assert_eq!(pages.get("home")?.unwrap(), "2024 Hello"); // not folded yet
/// pages.compact(..)?;
/// assert_eq!(pages.get("home")?.unwrap(), "1996 Hello");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// A keyspace with a fold refuses `put_expiring`, `ingest`, a time to live and a size limit. It takes range
/// deletes and `drop_tables` only if the fold [allows](Fold::allows_range_deletes) them. The fold sees the
/// entries of `ingest_batch` when compactions combine them with older ones. Each program that writes the
/// keyspace must provide its fold and its collector. With either, long values stay in the tables. If a fold
/// comes later, one compaction moves back all the values that it meets, and needs room for them.
pub trait Fold: Send + Sync {
    /// The name of the fold, recorded with the keyspace. Change it when the fold's meaning changes. Without a
    /// fold of this name, the keyspace cannot be opened for writing.
    fn name(&self) -> &str;

    /// Combines two versions. If the newer one is a delete, [`Folded::Value`] turns it into a put.
    fn fold(&self, shadow: &Shadow<'_>) -> Folded;

    /// Return `true` if [`fold`](Fold::fold) never turns a delete into a put. Scans can then skip long series
    /// of deleted keys that an earlier scan has passed, as in a keyspace without a fold. The default is
    /// `false`.
    fn keeps_deletes(&self) -> bool {
        false
    }

    /// Return `true` to allow range deletes and [`drop_tables`](crate::Keyspace::drop_tables) in the
    /// keyspace. The fold does not see the entries that they remove. The default is `false`.
    fn allows_range_deletes(&self) -> bool {
        false
    }

    /// Returns whether to drop an entry that has reached the bottom of the LSM tree, where its key has no
    /// older version. Called for deletes too. The default drops deletes and keeps everything else.
    ///
    /// As with a [`CompactionFilter`], a snapshot taken during a compaction may see a put until the
    /// compaction ends, and not afterwards.
    fn drop_at_bottom(&self, user_key: &[u8], value: Option<&[u8]>) -> bool {
        let _ = user_key;
        value.is_none()
    }
}

/// Sees every put and delete that is written to a table, and stores bytes in the table's properties.
pub trait Collector: Send {
    /// Called for each entry, in table order. `value` is `None` for a delete. Not called for range deletes.
    fn add(&mut self, user_key: &[u8], seqno: u64, value: Option<&[u8]>);

    /// Returns the bytes to store in the table: its *collected bytes*.
    fn finish(self: Box<Self>) -> Vec<u8>;
}

/// A function that returns how many entries of one table are droppable right now. See
/// [`CollectorFactory::droppable`].
pub type EntryCount = Box<dyn Fn() -> u64 + Send + Sync>;

/// Makes a [`Collector`] for each table of a keyspace. If a collector panics, its table gets no collected
/// bytes, and listeners get an [`Event::BackgroundError`](crate::stats::Event).
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// use esker::{KeyspaceOptions, layers::{Collector, CollectorFactory}};
/// use std::sync::Arc;
///
/// /// Adds up the lengths of a table's values.
/// struct Lengths(u64);
///
/// impl Collector for Lengths {
///     fn add(&mut self, _key: &[u8], _seqno: u64, value: Option<&[u8]>) {
///         self.0 += value.map_or(0, |v| v.len() as u64);
///     }
///
///     fn finish(self: Box<Self>) -> Vec<u8> {
///         self.0.to_be_bytes().to_vec()
///     }
/// }
///
/// struct Lengthy;
///
/// impl CollectorFactory for Lengthy {
///     fn name(&self) -> &str {
///         "lengths"
///     }
///
///     fn collector(&self) -> Box<dyn Collector> {
///         Box::new(Lengths(0))
///     }
/// }
///
/// let keyspace = db.create_keyspace("k", KeyspaceOptions::new().collector(Arc::new(Lengthy)))?;
/// keyspace.put("a", "four")?;
/// keyspace.flush()?;
/// assert_eq!(keyspace.view()?.tables()[0].collected.as_deref(), Some(&4u64.to_be_bytes()[..]));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait CollectorFactory: Send + Sync {
    /// The name of the collector, recorded with the keyspace. Change it when the collector's meaning changes.
    /// Without a collector of this name, the keyspace cannot be opened for writing.
    fn name(&self) -> &str;

    /// Makes a collector for one table.
    fn collector(&self) -> Box<dyn Collector>;

    /// Returns whether a table should be rewritten to refresh its collected bytes. Applies to tables that
    /// were written before the store was opened. `collected` holds the table's collected bytes, or `None` if
    /// the table was written without this collector. The default returns `false`.
    ///
    /// Background work rewrites such tables slowly, one after another, and each at most once. It skips
    /// keyspaces with [`CompactionStrategy::Fifo`](crate::options::CompactionStrategy::Fifo).
    fn is_outdated(&self, collected: Option<&[u8]>) -> bool {
        let _ = collected;
        false
    }

    /// Returns a function that counts the entries of a table that are droppable when the function is called.
    /// An entry is droppable if the keyspace's [fold](Fold) would return `true` for it from
    /// [`drop_at_bottom`](Fold::drop_at_bottom). `collected` is what the collector stored in the table. The
    /// default returns `None`, which means that no entry ever becomes droppable.
    ///
    /// If nobody writes to the keyspace, background work compacts tables from which the fold would drop at
    /// least one entry in ten. It calls this method once for each table, and the returned function every few
    /// seconds.
    fn droppable(&self, collected: &[u8]) -> Option<EntryCount> {
        let _ = collected;
        None
    }

    /// Compares the collected bytes of a compaction's input tables (`read`) with those of its output tables
    /// (`written`). If the keyspace's [fold](Fold) preserves a total over all entries, the total must be the
    /// same in both. If the totals differ, the memory, a device or a program is at fault. The default accepts
    /// everything.
    ///
    /// Return an error that describes the difference. The store then repeats the compaction and emits
    /// [`Event::BackgroundError`](crate::stats::Event). If the check also fails for the repeated compaction
    /// (`is_repeated`), the store becomes read-only and keeps the old tables.
    ///
    /// Not called if range deletes, a filter, a time to live or an expiry may have removed entries, or if a
    /// table has no collected bytes.
    fn check(&self, read: &[&[u8]], written: &[&[u8]], is_repeated: bool) -> Result<(), String> {
        let _ = (read, written, is_repeated);
        Ok(())
    }
}

macro_rules! debug_by_name {
    ($($hook:ident)*) => {$(
        impl fmt::Debug for dyn $hook {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($hook), "({})"), self.name())
            }
        }
    )*};
}

debug_by_name!(CompactionFilter Fold CollectorFactory);
