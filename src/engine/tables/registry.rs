//! [`FormatRegistry`]: the table formats that a store knows, by number and by name.

use crate::error::{Error, Result};
use esker_table::{FormatId, TableFormat};
use std::sync::Arc;

/// The table formats that a store can read and write. There are few, so searching a list is faster than a map.
#[derive(Clone, Debug, Default)]
pub(crate) struct FormatRegistry {
    formats: Vec<Arc<dyn TableFormat>>,
}

impl FormatRegistry {
    /// The built-in formats.
    pub(crate) fn builtin() -> FormatRegistry {
        FormatRegistry {
            formats: vec![
                Arc::new(esker_format_block::BlockFormat::new()),
                Arc::new(esker_format_block::DictFormat::new()),
                Arc::new(esker_format_plain::PlainFormat::new()),
            ],
        }
    }

    /// Adds a format. It may take the name `dict`, which was free before 0.1.2.
    ///
    /// # Errors
    /// `Invalid` if another format has its number or its name.
    pub(crate) fn register(&mut self, format: Arc<dyn TableFormat>) -> Result<()> {
        let clashes = |f: &&Arc<dyn TableFormat>| {
            f.id() == format.id() || (f.name() == format.name() && f.id() != FormatId::DICT)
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
        self.formats.push(format);
        Ok(())
    }

    /// Whether the name `dict` means the built-in format.
    pub(crate) fn has_own_dict(&self) -> bool {
        self.by_name("dict").is_ok_and(|format| format.id() == FormatId::DICT)
    }

    /// The format with this number.
    pub(crate) fn by_id(&self, id: FormatId) -> Option<&Arc<dyn TableFormat>> {
        self.formats.iter().find(|f| f.id() == id)
    }

    /// The format with this name.
    ///
    /// # Errors
    /// `Invalid` if there is none. The message lists the known names.
    pub(crate) fn by_name(&self, name: &str) -> Result<&Arc<dyn TableFormat>> {
        self.formats.iter().rfind(|f| f.name() == name).ok_or_else(|| {
            let known: Vec<_> = self.formats.iter().map(|f| f.name()).collect();
            Error::invalid(
                "table_format",
                format!("there is no table format `{name}`; there are: {}", known.join(", ")),
            )
        })
    }

    /// Returns the format that recognizes `tail`, the last bytes of a file; see [`TableFormat::recognizes`].
    pub(crate) fn recognize(&self, tail: &[u8]) -> Option<&Arc<dyn TableFormat>> {
        self.formats.iter().find(|f| f.recognizes(tail))
    }
}
