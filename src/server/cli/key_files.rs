//! `--key-file`: the keys of encrypted stores.

use crate::table_formats;
use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::error::ErrorKind;
use clap::{Arg, Args, Command, ValueHint};
use esker::Builder;
use esker::encryption::MasterKey;
use esker::tools::RepairOptions;
use std::ffi::OsStr;

/// Names the key of every command that is given no `--key-file`.
pub(super) const KEY_VARIABLE: &str = "ESKER_KEY_FILE";

/// Fails if the environment has no [`KEY_VARIABLE`], but a variable that was probably meant as it. To pass
/// over that one would give a plain store.
pub(super) fn refuse_misspelt_variable(names: &[String]) -> Result<(), String> {
    let is_misspelt = |name: &&String| {
        let name = name.to_ascii_uppercase();
        let Some(rest) = name.strip_prefix("ESKER_") else { return false };
        let is_about_other_keys = rest.contains("TLS") || rest.contains("KEYSPACE");
        (rest.contains("KEY") || rest.contains("ENCRYPT")) && !is_about_other_keys
    };
    match names.iter().find(is_misspelt) {
        Some(name) if !names.iter().any(|name| name == KEY_VARIABLE) => Err(format!(
            "the environment variable {name} has no effect; name the file of a key by {KEY_VARIABLE}, or unset it"
        )),
        _ => Ok(()),
    }
}

/// The keys.
#[derive(Args, Clone)]
pub(crate) struct KeyFiles {
    /// The key of an encrypted store: 32 random bytes, raw or in hexadecimal. If this is repeated, any of the
    /// keys may fit.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::AnyPath, value_parser = KeyInFile)]
    // Somebody may have put the key itself into the variable.
    #[arg(env = KEY_VARIABLE, hide_env_values = true)]
    key_file: Vec<MasterKey>,
    /// Also take a store that is not wholly encrypted. Its plain files are not authenticated, and stay plain
    /// in a copy.
    #[arg(long, requires = "key_file", hide_short_help = true)]
    encrypt_existing: bool,
}

/// Reads the file that an argument names. The parsers of `clap` would repeat the argument, which may be a
/// key.
#[derive(Clone)]
pub(super) struct KeyInFile;

impl TypedValueParser for KeyInFile {
    type Value = MasterKey;

    fn parse_ref(
        &self,
        command: &Command,
        flag: Option<&Arg>,
        value: &OsStr,
    ) -> Result<MasterKey, clap::Error> {
        let path = PathBufValueParser::new().parse_ref(command, flag, value)?;
        let name = flag.and_then(Arg::get_long).unwrap_or_default();
        MasterKey::from_file(path)
            .map_err(|error| clap::Error::raw(ErrorKind::ValueValidation, format!("--{name}: {error}")))
    }
}

impl KeyFiles {
    /// A key that opens what any of them opens. A new store gets the first.
    pub(crate) fn key(&self) -> Option<MasterKey> {
        self.key_file.iter().cloned().reduce(MasterKey::or)
    }

    /// The same keys, which also open a store that is not wholly encrypted.
    pub(crate) fn with_plain_files(&self) -> KeyFiles {
        KeyFiles { encrypt_existing: true, ..self.clone() }
    }

    /// Whether the user has said that a store may have plain files, although a key is given.
    pub(crate) fn accepts_plain_files(&self) -> bool {
        self.encrypt_existing
    }

    /// The options of a repair with that key.
    pub(crate) fn repair_options(&self) -> RepairOptions {
        let options = table_formats::repair_options().encrypt_existing(self.encrypt_existing);
        self.key().into_iter().fold(options, RepairOptions::encryption_key)
    }

    /// A builder that has that key.
    pub(crate) fn builder(&self) -> Builder {
        self.key()
            .into_iter()
            .fold(table_formats::builder(), Builder::encryption_key)
            .encrypt_existing(self.encrypt_existing)
    }
}
