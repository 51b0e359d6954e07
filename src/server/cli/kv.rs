//! `esker get`, `put`, `delete`, `delete-range` and `keyspaces`.

use super::failure::{Failure, Outcome, RunResult};
use super::output::{Output, finish_with, print_line, say};
use super::pair_source::{PairSource, keyspaces_of_users};
use super::scan::after_prefix;
use super::store::{DurabilityChoice, KeyspaceName, Layout, Location, Text};
use clap::Args;
use esker::options::ByLevel;
use esker::{Db, Keyspace, Writable, WriteBatch};
use esker_cluster::store::is_internal;
use esker_tools::pairs::escape::{escape_into, escaped};
use esker_tools::pairs::jsonl;
use std::ops::Bound;

/// Print the value of a key.
///
/// If the key has siblings, each value is a line, and the newest is last. Exit status 1 if the key does not
/// exist.
#[derive(Args)]
pub(crate) struct Get {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    keyspace: KeyspaceName,
    /// Take KEY literally, and print the value as it is: no escapes, and no newline at the end.
    #[arg(long, conflicts_with = "json")]
    raw: bool,
    /// Print a JSON object as `scan --format jsonl` does.
    #[arg(long)]
    json: bool,
    /// The key, with the escapes `\t \n \r \\ \xNN`.
    #[arg(allow_negative_numbers = true)]
    key: Text,
}

impl Get {
    pub(crate) fn run(&self) -> RunResult {
        let key = self.key.bytes_or_raw(self.raw)?;
        let values = PairSource::open(&self.location, &self.keyspace)?.get(&key)?;
        if values.is_empty() {
            say(&format!("there is no key `{}` in keyspace `{}`", escaped(&key), self.keyspace.keyspace));
            return Ok(Outcome::Negative);
        }
        if self.raw && values.len() > 1 {
            return Err(Failure::new(format!(
                "the key `{}` has {} siblings; omit --raw to see them, one per line",
                escaped(&key),
                values.len()
            )));
        }
        let mut line = Vec::new();
        for value in &values {
            if self.raw {
                line.extend_from_slice(value);
            } else if self.json {
                jsonl::write(&key, value, &mut line);
            } else {
                escape_into(value, &mut line);
                line.push(b'\n');
            }
        }
        let mut out = Output::new();
        out.bytes(&line)?;
        out.finish()?;
        Ok(Outcome::Done)
    }
}

/// The keyspace to write to, and the durability.
#[derive(Args)]
struct WriteTarget {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    keyspace: KeyspaceName,
    #[command(flatten)]
    layout: Layout,
    /// When the command returns.
    #[arg(long, value_enum, default_value_t)]
    durability: DurabilityChoice,
}

impl WriteTarget {
    /// Opens the store, calls `fill` to build a batch, and writes the batch. If `create` is set, creates a
    /// missing store or keyspace.
    fn write(
        &self,
        create: bool,
        fill: impl FnOnce(&Keyspace, &mut WriteBatch) -> esker::Result<()>,
    ) -> RunResult {
        let (db, keyspace) = self.layout.open_keyspace(&self.location, &self.keyspace, create)?;
        let mut batch = WriteBatch::new();
        fill(&keyspace, &mut batch)?;
        db.write(batch, self.durability.into())?;
        db.close()?;
        Ok(Outcome::Done)
    }
}

/// Store a value under a key. Creates the store and the keyspace if needed.
#[derive(Args)]
pub(crate) struct Put {
    #[command(flatten)]
    target: WriteTarget,
    /// Take KEY and VALUE literally: no escapes.
    #[arg(long)]
    raw: bool,
    /// The key, with the escapes `\t \n \r \\ \xNN`.
    #[arg(allow_negative_numbers = true)]
    key: Text,
    /// The value, with the same escapes.
    #[arg(allow_negative_numbers = true)]
    value: Text,
}

impl Put {
    pub(crate) fn run(&self) -> RunResult {
        let (key, value) = (self.key.bytes_or_raw(self.raw)?, self.value.bytes_or_raw(self.raw)?);
        self.target.write(true, |keyspace, batch| batch.keyspace(keyspace).put(&key, &value))
    }
}

/// Delete a key. It is no error if the key does not exist.
#[derive(Args)]
pub(crate) struct Delete {
    #[command(flatten)]
    target: WriteTarget,
    /// Take KEY literally: no escapes.
    #[arg(long)]
    raw: bool,
    /// The key, with the escapes `\t \n \r \\ \xNN`.
    #[arg(allow_negative_numbers = true)]
    key: Text,
}

impl Delete {
    pub(crate) fn run(&self) -> RunResult {
        let key = self.key.bytes_or_raw(self.raw)?;
        self.target.write(false, |keyspace, batch| batch.keyspace(keyspace).delete(&key))
    }
}

/// Delete all keys from FROM (inclusive) to TO (exclusive), or all with a prefix. This takes a single write,
/// however many keys there are.
#[derive(Args)]
pub(crate) struct DeleteRange {
    #[command(flatten)]
    target: WriteTarget,
    /// Delete the keys with the prefix P, instead of those from FROM to TO.
    #[arg(long, value_name = "P", allow_hyphen_values = true, conflicts_with_all = ["from", "to"])]
    prefix: Option<Text>,
    /// Delete all keys of the keyspace.
    #[arg(long, conflicts_with_all = ["prefix", "from", "to"])]
    all: bool,
    /// The first key, with the escapes `\t \n \r \\ \xNN`.
    #[arg(allow_negative_numbers = true, required_unless_present_any = ["prefix", "all"])]
    from: Option<Text>,
    /// The key to stop before.
    #[arg(allow_negative_numbers = true, required_unless_present_any = ["prefix", "all"])]
    to: Option<Text>,
}

impl DeleteRange {
    pub(crate) fn run(&self) -> RunResult {
        let (from, end) = self.bounds()?;
        let range = (Bound::Included(from), end);
        self.target.write(false, |keyspace, batch| {
            if keyspace.range(range.clone()).keys().next().is_none() {
                say("the range has no keys; write keys as `esker scan` prints them");
            }
            batch.keyspace(keyspace).delete_range(range)
        })
    }

    /// The first key, and the end.
    fn bounds(&self) -> Result<(Vec<u8>, Bound<Vec<u8>>), Failure> {
        let bytes = |text: &Option<Text>| text.as_ref().map(Text::bytes).transpose();
        if self.all {
            return Ok((Vec::new(), Bound::Unbounded));
        }
        // An empty argument is how a shell gives a variable that it lacks.
        if let Some(prefix) = bytes(&self.prefix)? {
            if prefix.is_empty() {
                return Err(Failure::new("--prefix is empty; to delete all keys, pass --all instead"));
            }
            let end = after_prefix(&prefix).map_or(Bound::Unbounded, Bound::Excluded);
            return Ok((prefix, end));
        }
        let (from, to) = (bytes(&self.from)?.unwrap_or_default(), bytes(&self.to)?.unwrap_or_default());
        if from.is_empty() {
            return Err(Failure::new(r"FROM is empty; to delete from the first key on, pass '\x00'"));
        }
        if to.is_empty() {
            return Err(Failure::new("TO is empty; give the key to stop before"));
        }
        if from > to {
            return Err(Failure::new(format!(
                "FROM `{}` comes after TO `{}`; exchange them",
                escaped(&from),
                escaped(&to)
            )));
        }
        Ok((from, Bound::Excluded(to)))
    }
}

/// List the keyspaces of a store, one name per line.
#[derive(Args)]
pub(crate) struct Keyspaces {
    #[command(flatten)]
    location: Location,
    /// Also list keyspaces that a node or server uses internally.
    #[arg(long)]
    all: bool,
    /// After each name and a tab, print the options in force.
    #[arg(long)]
    options: bool,
    /// Print a JSON array of names, or of objects with `--options`.
    #[arg(long)]
    json: bool,
}

impl Keyspaces {
    pub(crate) fn run(&self) -> RunResult {
        let db = super::store::open_any_for_reading(&self.location)?.0;
        let names = if self.all { db.keyspaces() } else { keyspaces_of_users(&db)? };
        let options = |name: &String| self.options.then(|| stored_in(&db, name)).transpose();
        let keyspaces = names.iter().zip(names.iter().map(options).collect::<Result<Vec<_>, _>>()?);
        if self.json {
            let all =
                keyspaces.map(|(name, keyspace)| keyspace.map_or(name.as_str().into(), |k| object(name, &k)));
            return finish_with(all.collect::<serde_json::Value>().to_string());
        }
        for (name, keyspace) in keyspaces {
            let options = keyspace.map(|keyspace| format!("\t{}", all_options(&keyspace)));
            // Shell scripts read each line as a name, so names are escaped.
            print_line(escaped(name.as_bytes()) + &options.unwrap_or_default())?;
        }
        Ok(Outcome::Done)
    }
}

/// Returns the engine keyspace called `name`. If there is none, returns one of the internal keyspaces that
/// store the replicated keyspace `name`.
fn stored_in(db: &Db, name: &str) -> Result<Keyspace, Failure> {
    match db.keyspace(name) {
        Err(missing @ esker::Error::NoSuchKeyspace { .. }) => {
            let is_part = |part: &String| {
                is_internal(part) && part.strip_prefix(name).is_some_and(|rest| rest.starts_with('.'))
            };
            let part = db.keyspaces().into_iter().find(is_part).ok_or(missing)?;
            Ok(db.keyspace(&part)?)
        }
        found => Ok(found?),
    }
}

/// Formats all options of `keyspace`, including those that have their default values.
fn all_options(keyspace: &Keyspace) -> String {
    let options = keyspace.options();
    let ttl = options.ttl.map_or("none".to_owned(), |ttl| format!("{ttl:?}"));
    format!(
        "format {}, compression {}, filter_bits {}, block_bytes {}, compaction {}, ttl {ttl}, log {}",
        by_level(&options.format).join("/"),
        by_level(&options.compression).join("/"),
        by_level(&options.filter_bits).join("/"),
        options.block_bytes,
        options.compaction,
        options.log,
    )
}

fn by_level<T: ToString>(choices: &ByLevel<T>) -> Vec<String> {
    choices.iter().map(T::to_string).collect()
}

fn object(name: &str, keyspace: &Keyspace) -> serde_json::Value {
    let options = keyspace.options();
    serde_json::json!({
        "name": name,
        "kind": keyspace.kind(),
        "format": by_level(&options.format),
        "compression": by_level(&options.compression),
        "filter_bits": options.filter_bits.iter().collect::<Vec<_>>(),
        "block_bytes": options.block_bytes,
        "compaction": options.compaction.to_string(),
        "ttl_seconds": options.ttl.map(|ttl| ttl.as_secs_f64()),
        "log": options.log,
    })
}
