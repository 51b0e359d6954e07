//! [`KeyspaceOptions`]: the options of a keyspace, and which of them were set.

use super::{ByLevel, Choices, Chosen, CompactionStrategy, Compression, FifoTables};
use crate::error::{Error, Result};
use crate::hook::{CollectorFactory, CompactionFilter, Fold};
use crate::operator::{MergeOperator, has_reserved_name};
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

/// How a keyspace is stored.
///
/// The store records the options when they are set, and uses them at the next opening, whichever program
/// opens it. Options given at an opening ([`Builder::keyspace_options`](crate::Builder::keyspace_options)) or
/// while the keyspace is open ([`Keyspace::set_options`](crate::Keyspace::set_options)) replace recorded
/// ones. Options that are not given stay as they are, so `KeyspaceOptions::new()` changes nothing. Setting an
/// option to its default counts as giving it. Within one program, what it sets for an open keyspace wins over
/// its builder, in later runs too.
///
/// Hooks ([`filter`](KeyspaceOptions::filter), [`merge_operator`](KeyspaceOptions::merge_operator)) are code.
/// The store records only their names, and the program provides them at each opening.
///
/// The methods set options, and the [fields](OptionValues) show them.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// use esker::{KeyspaceOptions, options::{ByLevel, Compression}};
/// use std::time::Duration;
/// let sessions = KeyspaceOptions::new()
///     .compression(ByLevel::all(Compression::Lz4))
///     .filter_bits(ByLevel::levels([12, 12, 8]))
///     .ttl(Duration::from_secs(3600));
/// db.create_keyspace("sessions", sessions)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct KeyspaceOptions {
    /// Those that the MANIFEST records are set only by [`with`](KeyspaceOptions::with).
    pub(crate) values: OptionValues,
    chosen: Chosen,
    pub(crate) chosen_log: Option<bool>,
    /// Of the options in force: what the builder of this opening gives the keyspace by name.
    pub(crate) by_name: Chosen,
    /// Of the options in force: whether the store allows no value tables.
    pub(crate) keeps_values_inside: bool,
    /// Of the options in force: whether the format of some level cannot hold pointers to long values.
    pub(crate) lacks_pointers: bool,
}

/// The fields of [`KeyspaceOptions`]. An option that was not set has its default.
#[derive(Clone, Debug)]
pub struct OptionValues {
    /// See [`KeyspaceOptions::format`].
    pub format: ByLevel<String>,
    /// See [`KeyspaceOptions::compression`].
    pub compression: ByLevel<Compression>,
    /// See [`KeyspaceOptions::filter_bits`].
    pub filter_bits: ByLevel<u32>,
    /// See [`KeyspaceOptions::block_bytes`].
    pub block_bytes: usize,
    /// See [`KeyspaceOptions::compaction`].
    pub compaction: CompactionStrategy,
    /// See [`KeyspaceOptions::ttl`].
    pub ttl: Option<Duration>,
    /// See [`KeyspaceOptions::log`].
    pub log: bool,
    /// See [`KeyspaceOptions::filter`].
    pub filter: Option<Arc<dyn CompactionFilter>>,
    /// See [`KeyspaceOptions::merge_operator`].
    pub merge_operator: Option<Arc<dyn MergeOperator>>,
    /// See [`KeyspaceOptions::kind`].
    pub kind: String,
    /// For [layers](crate::layers).
    #[doc(hidden)]
    pub fold: Option<Arc<dyn Fold>>,
    /// For [layers](crate::layers).
    #[doc(hidden)]
    pub collector: Option<Arc<dyn CollectorFactory>>,
    pub(crate) keep_unreadable: bool,
    pub(crate) fifo_tables: Option<FifoTables>,
}

impl Default for OptionValues {
    fn default() -> OptionValues {
        OptionValues {
            format: ByLevel::all("dict".to_owned()),
            compression: ByLevel::all(Compression::Lz4),
            filter_bits: ByLevel::all(10),
            block_bytes: 4096,
            compaction: CompactionStrategy::default(),
            ttl: None,
            log: true,
            filter: None,
            merge_operator: None,
            kind: String::new(),
            fold: None,
            collector: None,
            keep_unreadable: false,
            fifo_tables: None,
        }
    }
}

impl Deref for KeyspaceOptions {
    type Target = OptionValues;

    fn deref(&self) -> &OptionValues {
        &self.values
    }
}

impl KeyspaceOptions {
    /// Creates options with nothing set. A new keyspace gets the defaults, and an existing one does not
    /// change.
    pub fn new() -> KeyspaceOptions {
        KeyspaceOptions::default()
    }

    /// The name of the table format, by level. Existing tables keep their format until a compaction rewrites
    /// them.
    ///
    /// - `dict`, the default, compresses each value by itself. A lookup decodes only its value. With zstd, a
    ///   larger block size, values above that size or a store that is larger than memory, it compresses as
    ///   `block` does.
    /// - `block` compresses whole blocks. It is slower to read, unless the block cache has the block. It is
    ///   the default of keyspaces that 0.1.0 or 0.1.1 created, and in a program whose own format has the name
    ///   or the number of `dict`.
    /// - `plain` is uncompressed. It has the fastest reads from memory, and takes two or three times the
    ///   space.
    #[must_use]
    pub fn format(self, format: ByLevel<String>) -> Self {
        self.with(Choices { format: Some(format), ..Choices::NONE }.into())
    }

    /// Compression of data blocks, by level. Default: lz4 at every level.
    #[must_use]
    pub fn compression(self, compression: ByLevel<Compression>) -> Self {
        self.with(Choices { compression: Some(compression), ..Choices::NONE }.into())
    }

    /// The size of each table's filter in bits per key, by level. The filter rules out most absent keys. 0
    /// means no filter. Default 10.
    #[must_use]
    pub fn filter_bits(self, filter_bits: ByLevel<u32>) -> Self {
        self.with(Choices { filter_bits: Some(filter_bits), ..Choices::NONE }.into())
    }

    /// The size at which a data block is closed, in bytes before the block is compressed. Default 4096. In a
    /// store larger than memory, blocks usually have between 0.75 and 1.5 times this size, so that they fit
    /// into pages.
    #[must_use]
    pub fn block_bytes(self, block_bytes: usize) -> Self {
        self.with(Choices { block_bytes: Some(block_bytes), ..Choices::NONE }.into())
    }

    /// When tables are compacted.
    #[must_use]
    pub fn compaction(self, compaction: CompactionStrategy) -> Self {
        self.with(Choices { compaction: Some(compaction), ..Choices::NONE }.into())
    }

    /// The age at which entries expire. By default they never do. Use
    /// [`no_ttl`](KeyspaceOptions::no_ttl) to end a time to live. For entries that must vanish on time, see
    /// [`Keyspace::put_expiring`](crate::Keyspace::put_expiring).
    ///
    /// An entry expires when it reaches this age, or up to a 32nd of it later. From then on no read finds it,
    /// whatever the compactions do, and no older version of its key reappears. A snapshot or a transaction
    /// judges by the time at which it began. The age counts from the write, also while the store is closed.
    /// For entries that exist when a keyspace without a time to live gets one, it counts from that moment,
    /// and from the next opening at the latest after a repair. Without writes, the disk space is free after
    /// about twice the time to live.
    ///
    /// A shorter time to live applies to existing entries at once. A longer one does not bring back entries
    /// that have expired. The exception is one that the [builder](crate::Builder::keyspace_options) gives: it
    /// saves the entries that reached the old age after the store was last closed or flushed.
    ///
    /// Ages are measured with the system clock. While the clock goes back, entries do not age. If it jumps
    /// forward, all entries age by the same amount, and entries that become too old are lost.
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> Self {
        self.with(Choices { ttl: Some(Some(ttl)), ..Choices::NONE }.into())
    }

    /// Ends a [time to live](KeyspaceOptions::ttl) that was set before. Entries then live forever.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::KeyspaceOptions;
    /// use std::time::Duration;
    /// let sessions = db.create_keyspace("sessions", KeyspaceOptions::new().ttl(Duration::from_secs(3600)))?;
    /// sessions.set_options(KeyspaceOptions::new().no_ttl())?;
    /// assert_eq!(sessions.options().ttl, None);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn no_ttl(self) -> Self {
        self.with(Choices { ttl: Some(None), ..Choices::NONE }.into())
    }

    /// Whether writes go to the log. Without the log a crash loses all data that was not flushed, and
    /// `Synced` writes are refused. This suits bulk loads and caches. A clean close flushes the keyspace and
    /// loses nothing. Default true. Recorded when the keyspace is created, and fixed afterwards.
    #[must_use]
    pub fn log(mut self, log: bool) -> Self {
        self.values.log = log;
        self.chosen_log = Some(log);
        self
    }

    /// See [`CompactionFilter`]. Recorded by name.
    #[must_use]
    pub fn filter(mut self, filter: Arc<dyn CompactionFilter>) -> Self {
        self.values.filter = Some(filter);
        self
    }

    /// Applies the operands of [`Keyspace::merge`](crate::Keyspace::merge). Recorded by name, and fixed
    /// afterwards. The store finds built-in operators by itself. A program that lacks the operator cannot
    /// call `merge`, and cannot read or scan past keys that still have operands. Compactions keep the
    /// operands. Cannot be one of the [defaults](crate::Builder::keyspace_defaults) for all keyspaces.
    #[must_use]
    pub fn merge_operator(mut self, operator: Arc<dyn MergeOperator>) -> Self {
        self.values.merge_operator = Some(operator);
        self
    }

    /// A label of up to 255 bytes, which a program can use to recognize its own keyspaces. Empty by default.
    /// The engine does not use it. Recorded when the keyspace is created, and fixed afterwards; see
    /// [`Keyspace::kind`](crate::Keyspace::kind).
    #[must_use]
    pub fn kind(mut self, kind: impl Into<String>) -> Self {
        self.values.kind = kind.into();
        self
    }

    /// Whether the store stays writable if a compaction meets a damaged table of the keyspace. Later
    /// compactions then skip the table until the caller gives up its damaged entries; see
    /// [`Keyspace::unreadable_tables`](crate::Keyspace::unreadable_tables). Until then, reads may have more
    /// runs to search. The store also opens for writing if such a table is missing or has a wrong length.
    /// Reads of its keys fail then. Meant for keyspaces whose data has copies elsewhere. Default false: the
    /// store becomes read-only, or does not open. Not recorded. It can be switched on while the store is
    /// open, but not off.
    #[must_use]
    pub fn keep_unreadable(mut self, keep: bool) -> Self {
        self.values.keep_unreadable = keep;
        self
    }

    /// The recorded options that were set, even if to their default.
    pub(crate) fn chosen(&self) -> &Chosen {
        &self.chosen
    }

    /// Sets the options that `newer` has.
    pub(crate) fn with(mut self, newer: Chosen) -> Self {
        let chosen = newer.over(&self.chosen);
        self.replace_chosen(chosen);
        self
    }

    /// Sets the options that `chosen` has, and gives the other recorded ones their defaults.
    pub(crate) fn replace_chosen(&mut self, chosen: Chosen) {
        let default = OptionValues::default();
        self.values.format = chosen.format.clone().unwrap_or(default.format);
        self.values.compression = chosen.compression.clone().unwrap_or(default.compression);
        self.values.filter_bits = chosen.filter_bits.clone().unwrap_or(default.filter_bits);
        self.values.block_bytes = chosen.block_bytes.unwrap_or(default.block_bytes);
        self.values.compaction = chosen.compaction.unwrap_or(default.compaction);
        self.values.ttl = chosen.ttl.flatten();
        self.chosen = chosen;
    }

    /// Whether long values go to value tables. FIFO never copies a value anyway. Hooks read every value in
    /// every compaction, and the tree is shaped as if a compaction read only pointers.
    pub(crate) fn keeps_values_apart(&self) -> bool {
        let has_hooks = self.filter.is_some() || self.fold.is_some() || self.collector.is_some();
        !self.keeps_values_inside
            && !has_hooks
            && !self.lacks_pointers
            && !matches!(self.compaction, CompactionStrategy::Fifo { .. })
    }

    /// The time to live in milliseconds.
    pub(crate) fn ttl_millis(&self) -> Option<u64> {
        self.ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX))
    }

    /// Whether the options that are not recorded, and that can change while the store is open, are the same.
    pub(crate) fn has_same_unrecorded(&self, other: &KeyspaceOptions) -> bool {
        let unrecorded = |options: &KeyspaceOptions| {
            let filter = options.filter.as_ref().map(|filter| Arc::as_ptr(filter).cast::<()>());
            (filter, options.merge_operator.is_some(), options.keep_unreadable, options.fifo_tables)
        };
        unrecorded(self) == unrecorded(other)
    }

    /// Whether both are the same in everything, and have the very same hooks.
    pub(crate) fn is_same_as(&self, other: &KeyspaceOptions) -> bool {
        fn address<T: ?Sized>(hook: &Option<Arc<T>>) -> Option<*const ()> {
            hook.as_ref().map(|hook| Arc::as_ptr(hook).cast())
        }
        fn parts(options: &KeyspaceOptions) -> impl PartialEq + '_ {
            let KeyspaceOptions { values, chosen, chosen_log, by_name, keeps_values_inside, lacks_pointers } =
                options;
            let OptionValues {
                format,
                compression,
                filter_bits,
                block_bytes,
                compaction,
                ttl,
                log,
                filter,
                merge_operator,
                kind,
                fold,
                collector,
                keep_unreadable,
                fifo_tables,
            } = values;
            (
                (chosen, chosen_log, by_name, keeps_values_inside, lacks_pointers),
                (format, compression, filter_bits, block_bytes, compaction, ttl),
                (log, kind, keep_unreadable, fifo_tables),
                [address(filter), address(merge_operator), address(fold), address(collector)],
            )
        }
        parts(self) == parts(other)
    }

    /// Returns an error if an option is out of range or conflicts with another.
    pub(crate) fn check(&self) -> Result<()> {
        if !(64..=1 << 20).contains(&self.block_bytes) {
            return Err(Error::invalid("block_bytes", "give a size between 64 bytes and 1 MiB"));
        }
        if let Some(compression) = self.compression.iter().find(|c| !c.is_available()) {
            let what =
                format!("{compression} is not built in; enable the feature `zstd`, or choose lz4 or none");
            return Err(Error::invalid("compression", what));
        }
        if self.filter_bits.iter().any(|&bits| bits > 64) {
            return Err(Error::invalid("filter_bits", "more than 64 bits a key gain nothing"));
        }
        if self.ttl.is_some() && self.fold.is_some() {
            return Err(Error::invalid("ttl", "a time to live would pass the fold by"));
        }
        if self.merge_operator.is_some() && (self.fold.is_some() || self.collector.is_some()) {
            let what = "folds and collectors do not take operands; use another keyspace";
            return Err(Error::invalid("merge_operator", what));
        }
        if let Some(operator) = self.merge_operator.as_deref().filter(|&one| has_reserved_name(one)) {
            let what = format!(
                "names that begin with `esker.` are reserved for built-in operators; give `{}` another name",
                operator.name()
            );
            return Err(Error::invalid("merge_operator", what));
        }
        if self.kind.len() > 255 {
            return Err(Error::invalid("kind", "give 255 bytes at most"));
        }
        if self.ttl_millis() == Some(0) {
            return Err(Error::invalid("ttl", "give a millisecond or more"));
        }
        match self.compaction {
            CompactionStrategy::Leveled { l0_trigger, ratio, table_bytes }
                if l0_trigger == 0 || ratio < 2 || table_bytes < 4096 =>
            {
                let what =
                    "leveled needs a trigger of at least 1, a ratio of at least 2, tables of at least 4 KiB";
                Err(Error::invalid("compaction", what))
            }
            CompactionStrategy::Tiered { runs: ..2, .. } => {
                Err(Error::invalid("compaction", "tiered needs at least 2 runs"))
            }
            _ => Ok(()),
        }
    }
}

/// Prints the options that were set, in one line, such as `format plain, ttl 3600s`. Empty if none were.
/// Leaves out hooks, `log` and `kind`.
///
/// ```
/// use esker::{KeyspaceOptions, options::CompactionStrategy};
/// let options = KeyspaceOptions::new().block_bytes(8192).compaction(CompactionStrategy::Fifo { max_bytes: 1 << 30 });
/// assert_eq!(options.to_string(), "block_bytes 8192, compaction fifo max_bytes=1073741824");
/// ```
impl fmt::Display for KeyspaceOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.chosen.fmt(f)
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_given_is_a_choice() {
        assert!(KeyspaceOptions::new().chosen().is_empty());
        let default = KeyspaceOptions::new().block_bytes(4096).no_ttl();
        let chosen = default.chosen().clone();
        assert_eq!((chosen.block_bytes, chosen.ttl, chosen.format.clone()), (Some(4096), Some(None), None));
    }

    #[test]
    fn choices_come_back_out_of_options() {
        let options = KeyspaceOptions::new()
            .format(ByLevel::all("plain".to_owned()))
            .compression(ByLevel::all(Compression::None))
            .filter_bits(ByLevel::levels([12, 8]))
            .compaction(CompactionStrategy::tiered())
            .ttl(Duration::from_secs(3));
        let chosen = options.chosen().clone();
        let said = "format plain, compression none, filter_bits 12/8, compaction tiered runs=4 max_space_amp_percent=200, ttl 3s";
        assert_eq!(chosen.to_string(), said);
        let copy = KeyspaceOptions::new().block_bytes(100).with(chosen.clone());
        assert_eq!((copy.block_bytes, copy.ttl), (100, Some(Duration::from_secs(3))));
        assert_eq!(copy.chosen().clone(), Choices { block_bytes: Some(100), ..(*chosen).clone() }.into());
        let newer = KeyspaceOptions::new().no_ttl().chosen().clone();
        assert_eq!(newer.over(&chosen), Choices { ttl: Some(None), ..(*chosen).clone() }.into());
    }
}
