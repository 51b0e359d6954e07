//! The table formats that a program has added to the command, by [`main_with`](crate::main_with).

use esker::tools::{InspectOptions, RepairOptions};
use esker::{Builder, Db};
use esker_table::TableFormat;
use std::sync::{Arc, OnceLock};

/// They belong to the process, like the command line.
static ADDED: OnceLock<Vec<Arc<dyn TableFormat>>> = OnceLock::new();

/// Only the first call has an effect.
pub(crate) fn add(formats: Vec<Arc<dyn TableFormat>>) {
    ADDED.get_or_init(|| formats);
}

fn added() -> impl Iterator<Item = Arc<dyn TableFormat>> {
    ADDED.get().into_iter().flatten().cloned()
}

pub(crate) fn added_names() -> impl Iterator<Item = &'static str> {
    added().map(|format| format.name())
}

/// A builder that knows them.
pub(crate) fn builder() -> Builder {
    added().fold(Db::builder(), Builder::table_format)
}

pub(crate) fn repair_options() -> RepairOptions {
    added().fold(RepairOptions::new(), RepairOptions::table_format)
}

pub(crate) fn inspect_options() -> InspectOptions {
    added().fold(InspectOptions::new(), InspectOptions::table_format)
}
