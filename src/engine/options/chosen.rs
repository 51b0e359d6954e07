//! [`Chosen`]: the options that were set for a keyspace, without those left at their defaults.
//!
//! The MANIFEST records these. An option that was not set is not recorded, so a program that opens a keyspace
//! with [`KeyspaceOptions::new`] changes nothing. `log`, `kind` and the names of hooks are recorded
//! separately.

use super::{ByLevel, CompactionStrategy, KeyspaceOptions};
use esker_table::codec::Compression;
use std::fmt;
use std::time::Duration;

/// The options whose setters were called. Such an option counts as set even if its value equals the default.
#[derive(Clone, Copy, Default)]
pub(super) struct SetOptions {
    pub(super) format: bool,
    pub(super) compression: bool,
    pub(super) filter_bits: bool,
    pub(super) block_bytes: bool,
    pub(super) compaction: bool,
    pub(super) ttl: bool,
    pub(super) log: bool,
}

/// The options that were explicitly set for a keyspace. A field is `None` if its option was not set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Chosen {
    pub(crate) format: Option<ByLevel<String>>,
    pub(crate) compression: Option<ByLevel<Compression>>,
    pub(crate) filter_bits: Option<ByLevel<u32>>,
    pub(crate) block_bytes: Option<usize>,
    pub(crate) compaction: Option<CompactionStrategy>,
    /// `Some(None)` means that entries never expire.
    pub(crate) ttl: Option<Option<Duration>>,
}

impl Chosen {
    /// Extracts the options that were set, either by calling a setter or by assigning a non-default value to
    /// a field.
    pub(crate) fn of(options: &KeyspaceOptions) -> Chosen {
        fn choice<T: Clone + PartialEq>(is_given: bool, value: &T, default: &T) -> Option<T> {
            (is_given || value != default).then(|| value.clone())
        }
        let (given, default) = (options.given, KeyspaceOptions::default());
        Chosen {
            format: choice(given.format || !options.format.is_default, &options.format, &default.format),
            compression: choice(given.compression, &options.compression, &default.compression),
            filter_bits: choice(given.filter_bits, &options.filter_bits, &default.filter_bits),
            block_bytes: choice(given.block_bytes, &options.block_bytes, &default.block_bytes),
            compaction: choice(given.compaction, &options.compaction, &default.compaction),
            ttl: choice(given.ttl, &options.ttl, &default.ttl),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Chosen::default()
    }

    /// Returns only the options that remove entries: a time to live, and a FIFO limit.
    pub(crate) fn limits(&self) -> Chosen {
        let is_fifo = |compaction: &CompactionStrategy| matches!(compaction, CompactionStrategy::Fifo { .. });
        let (ttl, compaction) = (self.ttl.filter(Option::is_some), self.compaction.filter(is_fifo));
        Chosen { ttl, compaction, ..Chosen::default() }
    }

    /// Returns these options, with each unset option taken from `older`.
    pub(crate) fn over(self, older: &Chosen) -> Chosen {
        Chosen {
            format: self.format.or_else(|| older.format.clone()),
            compression: self.compression.or_else(|| older.compression.clone()),
            filter_bits: self.filter_bits.or_else(|| older.filter_bits.clone()),
            block_bytes: self.block_bytes.or(older.block_bytes),
            compaction: self.compaction.or(older.compaction),
            ttl: self.ttl.or(older.ttl),
        }
    }

    /// Returns these options without those that `other` sets to the same value.
    pub(crate) fn without(self, other: &Chosen) -> Chosen {
        fn unless<T: PartialEq>(choice: Option<T>, other: &Option<T>) -> Option<T> {
            if choice == *other { None } else { choice }
        }
        Chosen {
            format: unless(self.format, &other.format),
            compression: unless(self.compression, &other.compression),
            filter_bits: unless(self.filter_bits, &other.filter_bits),
            block_bytes: unless(self.block_bytes, &other.block_bytes),
            compaction: unless(self.compaction, &other.compaction),
            ttl: unless(self.ttl, &other.ttl),
        }
    }

    /// Copies the options that were set into `options`.
    pub(crate) fn put_into(self, options: &mut KeyspaceOptions) {
        fn put<T>(is_given: &mut bool, field: &mut T, choice: Option<T>) {
            if let Some(choice) = choice {
                (*is_given, *field) = (true, choice);
            }
        }
        put(&mut options.given.format, &mut options.format, self.format);
        put(&mut options.given.compression, &mut options.compression, self.compression);
        put(&mut options.given.filter_bits, &mut options.filter_bits, self.filter_bits);
        put(&mut options.given.block_bytes, &mut options.block_bytes, self.block_bytes);
        put(&mut options.given.compaction, &mut options.compaction, self.compaction);
        put(&mut options.given.ttl, &mut options.ttl, self.ttl);
    }
}

/// One line, such as `format plain, ttl 3600s`.
impl fmt::Display for Chosen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let said = [
            self.format.as_ref().map(|format| format!("format {}", by_level(format))),
            self.compression.as_ref().map(|compression| format!("compression {}", by_level(compression))),
            self.filter_bits.as_ref().map(|bits| format!("filter_bits {}", by_level(bits))),
            self.block_bytes.map(|bytes| format!("block_bytes {bytes}")),
            self.compaction.map(|compaction| format!("compaction {compaction}")),
            self.ttl.map(|ttl| ttl.map_or("ttl none".to_owned(), |ttl| format!("ttl {ttl:?}"))),
        ];
        f.write_str(&Vec::from_iter(said.into_iter().flatten()).join(", "))
    }
}

/// Formats the per-level values, starting at level 0 and separated by slashes.
fn by_level<T: fmt::Display>(choices: &ByLevel<T>) -> String {
    choices.iter().map(T::to_string).collect::<Vec<_>>().join("/")
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_given_is_a_choice() {
        assert!(Chosen::of(&KeyspaceOptions::new()).is_empty());
        let default = KeyspaceOptions::new().block_bytes(4096).no_ttl();
        let chosen = Chosen::of(&default);
        assert_eq!((chosen.block_bytes, chosen.ttl, chosen.format), (Some(4096), Some(None), None));
        let mut by_field = KeyspaceOptions::new();
        by_field.ttl = Some(Duration::from_secs(1));
        assert_eq!(Chosen::of(&by_field).ttl, Some(by_field.ttl));
    }

    #[test]
    fn choices_come_back_out_of_options() {
        let options = KeyspaceOptions::new()
            .format(ByLevel::all("plain".to_owned()))
            .compression(ByLevel::all(Compression::None))
            .filter_bits(ByLevel::levels([12, 8]))
            .compaction(CompactionStrategy::tiered())
            .ttl(Duration::from_secs(3));
        let chosen = Chosen::of(&options);
        let said = "format plain, compression none, filter_bits 12/8, compaction tiered runs=4 max_space_amp_percent=200, ttl 3s";
        assert_eq!(chosen.to_string(), said);
        let mut copy = KeyspaceOptions::new().block_bytes(100);
        chosen.clone().put_into(&mut copy);
        assert_eq!(Chosen::of(&copy), Chosen { block_bytes: Some(100), ..chosen.clone() });
        let newer = Chosen::of(&KeyspaceOptions::new().no_ttl());
        assert_eq!(newer.over(&chosen), Chosen { ttl: Some(None), ..chosen });
    }
}
