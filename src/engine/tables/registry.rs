//! [`FormatRegistry`]: the table formats that a store knows, by number and by name.

use super::segment::SegmentFormat;
use crate::error::{Error, Result};
use esker_table::{BlockSource, FormatId, TableError, TableFormat};
use std::sync::{Arc, LazyLock};

/// How many bytes at the end of a file are read to recognise its table format.
const TAIL_LEN: u64 = 64;

/// It is in no registry's list, because no keyspace can choose it, and a program's format may have its name
/// or its number.
static SEGMENT: LazyLock<Arc<dyn TableFormat>> = LazyLock::new(|| Arc::new(SegmentFormat));

/// The table formats that a store can read and write. There are few, so searching a list is faster than a
/// map.
#[derive(Clone, Debug, Default)]
pub(crate) struct FormatRegistry {
    formats: Vec<Arc<dyn TableFormat>>,
    /// The numbers of the formats that the program has added.
    added: Vec<FormatId>,
}

impl FormatRegistry {
    /// The built-in formats.
    pub(crate) fn builtin() -> FormatRegistry {
        FormatRegistry {
            formats: vec![
                Arc::new(esker_format_block::BlockFormat::new()),
                Arc::new(esker_format_block::DictFormat::new()),
                Arc::new(esker_format_plain::PlainFormat::new()),
                #[cfg(feature = "leveldb")]
                Arc::new(esker_format_leveldb::LevelDbFormat::new()),
                #[cfg(feature = "rocksdb")]
                Arc::new(esker_format_rocksdb::RocksDbFormat::new()),
            ],
            added: Vec::new(),
        }
    }

    /// Adds a format. It may take the name or the number of `dict`, `leveldb` or `rocksdb`, which were free
    /// before 0.1.2.
    ///
    /// # Errors
    /// `Invalid` if another format has its number or its name.
    pub(crate) fn register(&mut self, format: Arc<dyn TableFormat>) -> Result<()> {
        let clashes = |f: &&Arc<dyn TableFormat>| {
            let yields = match f.id() {
                FormatId::DICT => !self.is_added(f.id()),
                // The reader of another engine's store adds these with its own settings, whatever the program
                // has added.
                FormatId::LEVELDB | FormatId::ROCKSDB => true,
                _ => false,
            };
            !yields && (f.id() == format.id() || f.name() == format.name())
        };
        if let Some(other) = self.formats.iter().find(clashes) {
            return Err(Error::invalid(
                "table_format",
                format!(
                    "the format `{}` ({}) cannot be added: `{}` ({}) is there already",
                    format.name(),
                    format.id(),
                    other.name(),
                    other.id()
                ),
            ));
        }
        self.formats.retain(|f| f.id() != format.id());
        self.added.push(format.id());
        // A search by name, or by the end of a file, must meet it before the built-in format of that name.
        let namesake = self.formats.iter().position(|f| f.name() == format.name());
        self.formats.insert(namesake.unwrap_or(self.formats.len()), format);
        Ok(())
    }

    /// Whether the name `dict` means the built-in format.
    pub(crate) fn has_own_dict(&self) -> bool {
        self.by_name("dict").is_ok_and(|format| format.id() == FormatId::DICT)
            && !self.is_added(FormatId::DICT)
    }

    /// Whether the format with this number is the program's.
    pub(crate) fn is_added(&self, id: FormatId) -> bool {
        self.added.contains(&id)
    }

    /// The format with this number.
    pub(crate) fn by_id(&self, id: FormatId) -> Option<&Arc<dyn TableFormat>> {
        self.readable().find(|f| f.id() == id)
    }

    fn readable(&self) -> impl Iterator<Item = &Arc<dyn TableFormat>> {
        self.formats.iter().chain([&*SEGMENT])
    }

    /// The format with this name.
    ///
    /// # Errors
    /// `Invalid` if there is none. The message lists the known names.
    pub(crate) fn by_name(&self, name: &str) -> Result<&Arc<dyn TableFormat>> {
        self.formats.iter().find(|f| f.name() == name).ok_or_else(|| {
            let known: Vec<_> = self.formats.iter().map(|f| f.name()).collect();
            Error::invalid(
                "table_format",
                format!("there is no table format `{name}`; there are: {}", known.join(", ")),
            )
        })
    }

    /// Returns the format of a file that no MANIFEST names. If several [recognize](TableFormat::recognizes)
    /// its end, that is the first one that does not find it unsupported.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn recognize(
        &self,
        source: &BlockSource,
    ) -> Result<Option<&Arc<dyn TableFormat>>, TableError> {
        let len = source.len().min(TAIL_LEN);
        let tail = source.read_at(source.len() - len, len as usize)?;
        let mut candidates = self.readable().filter(|f| f.recognizes(&tail)).peekable();
        while let Some(format) = candidates.next() {
            if candidates.peek().is_none()
                || !matches!(format.open(source.clone()), Err(TableError::Unsupported { .. }))
            {
                return Ok(Some(format));
            }
        }
        Ok(None)
    }
}
