//! [`Chosen`]: the options that were set for a keyspace, without those left at their defaults.
//!
//! The MANIFEST records these. An option that was not set is not recorded, so a program that opens a keyspace
//! with `KeyspaceOptions::new` changes nothing. `log`, `kind` and the names of hooks are recorded
//! separately.

use super::{ByLevel, CompactionStrategy};
use esker_table::codec::Compression;
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

/// The options that were explicitly set for a keyspace. Each keyspace has several of these, so they take no
/// memory while nothing is set, and clones share it.
#[derive(Clone, Default)]
pub(crate) struct Chosen(Option<Arc<Choices>>);

/// A field is `None` if its option was not set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Choices {
    pub(crate) format: Option<ByLevel<String>>,
    pub(crate) compression: Option<ByLevel<Compression>>,
    pub(crate) filter_bits: Option<ByLevel<u32>>,
    pub(crate) block_bytes: Option<usize>,
    pub(crate) compaction: Option<CompactionStrategy>,
    /// `Some(None)` means that entries never expire.
    pub(crate) ttl: Option<Option<Duration>>,
}

impl Choices {
    pub(crate) const NONE: Choices = Choices {
        format: None,
        compression: None,
        filter_bits: None,
        block_bytes: None,
        compaction: None,
        ttl: None,
    };
}

impl From<Choices> for Chosen {
    fn from(choices: Choices) -> Chosen {
        Chosen((choices != Choices::NONE).then(|| Arc::new(choices)))
    }
}

impl Deref for Chosen {
    type Target = Choices;

    fn deref(&self) -> &Choices {
        self.0.as_deref().unwrap_or(const { &Choices::NONE })
    }
}

impl DerefMut for Chosen {
    fn deref_mut(&mut self) -> &mut Choices {
        Arc::make_mut(self.0.get_or_insert_with(|| Arc::new(Choices::NONE)))
    }
}

impl PartialEq for Chosen {
    fn eq(&self, other: &Chosen) -> bool {
        **self == **other
    }
}

impl Eq for Chosen {}

impl fmt::Debug for Chosen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl Chosen {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Chosen::default()
    }

    /// Returns only the options that remove entries: a time to live, and a FIFO limit.
    pub(crate) fn limits(&self) -> Chosen {
        let is_fifo = |compaction: &CompactionStrategy| matches!(compaction, CompactionStrategy::Fifo { .. });
        let (ttl, compaction) = (self.ttl.filter(Option::is_some), self.compaction.filter(is_fifo));
        Choices { ttl, compaction, ..Choices::NONE }.into()
    }

    /// Returns these options, with each unset option taken from `older`.
    pub(crate) fn over(self, older: &Chosen) -> Chosen {
        Chosen::from(Choices {
            format: self.format.as_ref().or(older.format.as_ref()).cloned(),
            compression: self.compression.as_ref().or(older.compression.as_ref()).cloned(),
            filter_bits: self.filter_bits.as_ref().or(older.filter_bits.as_ref()).cloned(),
            block_bytes: self.block_bytes.or(older.block_bytes),
            compaction: self.compaction.or(older.compaction),
            ttl: self.ttl.or(older.ttl),
        })
    }

    /// Returns these options without those that `other` sets to the same value.
    pub(crate) fn without(self, other: &Chosen) -> Chosen {
        fn unless<T: Clone + PartialEq>(choice: &Option<T>, other: &Option<T>) -> Option<T> {
            if choice == other { None } else { choice.clone() }
        }
        Chosen::from(Choices {
            format: unless(&self.format, &other.format),
            compression: unless(&self.compression, &other.compression),
            filter_bits: unless(&self.filter_bits, &other.filter_bits),
            block_bytes: unless(&self.block_bytes, &other.block_bytes),
            compaction: unless(&self.compaction, &other.compaction),
            ttl: unless(&self.ttl, &other.ttl),
        })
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
