//! `esker inspect`: prints the contents of a single file.

use super::failure::{Outcome, RunResult};
use super::key_files::KeyFiles;
use super::output::Output;
use crate::table_formats;
use clap::Args;
use esker::tools::{InspectOptions, Inspected};
use esker_tools::pairs::escape::escaped;
use esker_tools::pairs::jsonl::member;
use serde_json::{Map, Value, json};
use std::path::PathBuf;

/// Print the contents of a table, a log segment, a MANIFEST or a CURRENT file, also of LevelDB or RocksDB.
/// Changes nothing.
///
/// The file need not be in a store. Damage is reported with its position, and the exit status is then 2.
#[derive(Args)]
pub(crate) struct Inspect {
    /// Also print every entry.
    #[arg(long)]
    entries: bool,
    /// Print one JSON object per line: `line` with a text, or an entry's `seqno`, `kind`, `key` and `value`.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    keys: KeyFiles,
    /// The file.
    file: PathBuf,
}

impl Inspect {
    pub(crate) fn run(&self) -> RunResult {
        let mut out = Output::new();
        let mut written = Ok(());
        let options = self
            .keys
            .key()
            .into_iter()
            .fold(table_formats::inspect_options().entries(self.entries), InspectOptions::encryption_key);
        let inspected = esker_migrate::inspect(&self.file, options, &mut |part| {
            if written.is_ok() {
                written = out.line(if self.json { object(part) } else { text(part) });
            }
        });
        written?;
        // Prints everything that could be read, and then reports the damage.
        out.finish()?;
        inspected?;
        Ok(Outcome::Done)
    }
}

/// Formats one part of the file as a line of text. Keys and values are escaped as in `scan`.
fn text(part: Inspected<'_>) -> String {
    let Inspected::Entry { keyspace, seqno, kind, key, value } = part else { return part.to_string() };
    let keyspace = keyspace.map_or_else(String::new, |k| format!("keyspace {k} "));
    let (key, value) = (escaped(key), escaped(value));
    match kind {
        "delete" => format!("  {seqno} {keyspace}{kind} {key}"),
        _ => format!("  {seqno} {keyspace}{kind} {key}\t{value}"),
    }
}

fn object(part: Inspected<'_>) -> String {
    let Inspected::Entry { keyspace, seqno, kind, key, value } = part else {
        return json!({ "line": part.to_string() }).to_string();
    };
    let mut object = Map::from_iter([("seqno".to_owned(), seqno.into())]);
    object.extend(keyspace.map(|keyspace| ("keyspace".to_owned(), keyspace.into())));
    object.insert("kind".to_owned(), kind.into());
    match kind {
        "delete" => object.extend([member("key", key)]),
        "delete-range" => object.extend([member("from", key), member("to", value)]),
        _ => object.extend([member("key", key), member("value", value)]),
    }
    Value::Object(object).to_string()
}
