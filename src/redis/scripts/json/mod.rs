//! The library `cjson`.

mod library;
mod reader;
mod settings;

pub(super) use library::library;
pub(super) use settings::Settings;
