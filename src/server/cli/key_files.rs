//! `--key-file`: the keys of encrypted stores.

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::{Args, ValueHint};
use esker::encryption::MasterKey;
use esker::{Builder, Db};

/// The keys.
#[derive(Args, Clone)]
pub(crate) struct KeyFiles {
    /// The key of an encrypted store: 32 random bytes, raw or in hexadecimal. If this is repeated, any of the keys may fit.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::AnyPath, value_parser = key_in_file())]
    key_file: Vec<MasterKey>,
}

/// Reads the file that an argument names.
pub(super) fn key_in_file() -> impl TypedValueParser<Value = MasterKey> {
    PathBufValueParser::new().try_map(MasterKey::from_file)
}

impl KeyFiles {
    /// A key that opens what any of them opens. A new store gets the first.
    pub(crate) fn key(&self) -> Option<MasterKey> {
        self.key_file.iter().cloned().reduce(MasterKey::or)
    }

    /// A builder that has that key.
    pub(crate) fn builder(&self) -> Builder {
        self.key().into_iter().fold(Db::builder(), Builder::encryption_key)
    }
}
