//! `esker scan`: prints the pairs of a range, in a format that `esker load` reads.

use super::failure::{Failure, Outcome, RunResult};
use super::output::Output;
use super::pair_source::{Pair, PairSource};
use super::store::{KeyspaceName, Location, Text, open_any_for_reading};
use clap::Args;
use esker::Slice;
use esker_redis::keyspace::{PageSource, is_page};
use esker_redis::value::is_collection;
use esker_redis::{ErrorReply, Export};
use esker_tools::pairs::{jsonl, tsv, write_command};
use esker_tools::size::parse_count;
use std::ops::Bound;
use std::sync::Arc;

/// Print the pairs of a range, in a format that `load` reads.
///
/// Pairs are sorted by key, or by token if the keyspace is replicated. Each sibling is a pair, and the newest
/// is last. A list, hash, set, sorted set or stream counts as one pair. `--format text` shows it, and
/// `--format resp` exports it for any Redis server. The other formats give its stored bytes. All formats have
/// expiry times.
#[derive(Args)]
pub(crate) struct Scan {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    keyspace: KeyspaceName,
    /// The first key, inclusive, with the escapes `\t \n \r \\ \xNN`.
    #[arg(long, value_name = "K", allow_hyphen_values = true)]
    from: Option<Text>,
    /// The key to stop before.
    #[arg(long, value_name = "K", allow_hyphen_values = true)]
    to: Option<Text>,
    /// Only keys that begin with P.
    #[arg(long, value_name = "P", allow_hyphen_values = true)]
    prefix: Option<Text>,
    /// In reverse order.
    #[arg(long)]
    reverse: bool,
    /// At most N pairs.
    #[arg(long, value_name = "N", value_parser = parse_count)]
    limit: Option<u64>,
    /// The format of the output.
    #[arg(long, value_enum, default_value_t)]
    format: PairFormat,
    /// The same as `--format jsonl`.
    #[arg(long, conflicts_with = "format")]
    json: bool,
    /// Write the pairs although a restore has not finished, or as `--format resp` although the store has only
    /// its share of a cluster's keys.
    #[arg(long)]
    accept_loss: bool,
}

/// A format in which pairs are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, clap::ValueEnum)]
enum PairFormat {
    /// Key, tab, value; `\t \n \r \\ \xNN` escape. If the pair expires, `\@` and the time in milliseconds
    /// since 1970 follow.
    #[default]
    Tsv,
    /// One object per line with `key` and `value`, or `key_b64` and `value_b64` for bytes that are not UTF-8,
    /// and `expires_at_millis` if the pair expires.
    #[value(alias = "json", alias = "ndjson")]
    Jsonl,
    /// Commands for `redis-cli --pipe`: `SET` for a string; `DEL`, and `RPUSH`, `HSET` or the like for a
    /// collection. `PEXPIREAT` follows if the key expires.
    Resp,
    /// The same commands for people to read, one on each line.
    Text,
    /// `Tsv`, for the first pair if the keys do not ascend.
    #[value(skip)]
    FirstUnsorted,
}

impl PairFormat {
    fn has_commands(self) -> bool {
        matches!(self, PairFormat::Resp | PairFormat::Text)
    }

    /// Gives an expiry time to the pair with which `out` ends, unless a command of its own does that.
    fn add_expiry(self, millis: u64, out: &mut Vec<u8>) {
        match self {
            PairFormat::Tsv | PairFormat::FirstUnsorted => tsv::add_expiry(millis, out),
            PairFormat::Jsonl => jsonl::add_expiry(millis, out),
            PairFormat::Resp | PairFormat::Text => {}
        }
    }

    /// Appends a command, or a pair as the `SET` that writes it.
    fn write(self, words: &[&[u8]], out: &mut Vec<u8>) {
        match (self, words) {
            (PairFormat::Tsv, [.., key, value]) => tsv::write(key, value, out),
            (PairFormat::FirstUnsorted, [.., key, value]) => tsv::write_first_unsorted(key, value, out),
            (PairFormat::Jsonl, [.., key, value]) => jsonl::write(key, value, out),
            (PairFormat::Text, _) => {
                let is_plain = |word: &[u8]| {
                    !word.is_empty()
                        && word.iter().all(|byte| byte.is_ascii_graphic() && !b"\"'\\".contains(byte))
                };
                let show = |word: &&[u8]| {
                    if is_plain(word) {
                        word.escape_ascii().to_string()
                    } else {
                        format!("\"{}\"", word.escape_ascii())
                    }
                };
                out.extend(words.iter().map(show).collect::<Vec<_>>().join(" ").bytes().chain(*b"\n"));
            }
            _ => write_command(words, out),
        }
    }

    /// Prints a pair, and the rest of it if it is a collection.
    fn print(self, pair: &Pair, export: &Export, out: &mut Output) -> Result<(), Failure> {
        let key: &[u8] = &pair.key;
        let value: &[u8] = &pair.value;
        let (mut line, mut printed) = (Vec::new(), Ok(()));
        // The time belongs to the first line, and not to the pages of a collection.
        let mut expires_at = pair.expires_at;
        let mut print = |words: &[&[u8]]| {
            line.clear();
            self.write(words, &mut line);
            if let Some(millis) = expires_at.take() {
                self.add_expiry(millis, &mut line);
            }
            printed = out.bytes(&line);
            printed.as_ref().map(drop).map_err(|_| ErrorReply::PANICKED)
        };
        let mut exported = match self {
            _ if !is_collection(value) => print(&[b"SET", key, value]),
            PairFormat::Tsv | PairFormat::FirstUnsorted | PairFormat::Jsonl => {
                print(&[key, value]).and_then(|()| export.pages(key, value, &mut print))
            }
            PairFormat::Resp | PairFormat::Text => export.commands(key, value, &mut print),
        };
        if let Some(millis) = pair.expires_at.filter(|_| self.has_commands()) {
            // Redis takes no later time.
            let millis = i64::try_from(millis).unwrap_or(i64::MAX).to_string();
            exported = exported.and_then(|()| print(&[b"PEXPIREAT", key, millis.as_bytes()]));
        }
        printed?;
        exported.map_err(|error| {
            Failure::new(format!(
                "`{}` cannot be read: {}",
                key.escape_ascii(),
                error.text().trim_start_matches("ERR ")
            ))
        })
    }
}

impl PageSource for PairSource {
    fn read_page(&self, key: &[u8]) -> Result<Option<Slice>, ErrorReply> {
        self.get(key).map(|mut values| values.pop()).map_err(|failure| match failure {
            Failure::Said(why) => ErrorReply::new(why),
            Failure::OutputClosed => ErrorReply::PANICKED,
        })
    }
}

/// Returns the smallest key that sorts after all keys with `prefix`, or `None` if there is no such key.
pub(super) fn after_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|b| *b != 0xff)?;
    let mut after = prefix[..=last].to_vec();
    after[last] += 1;
    Some(after)
}

/// The bounds of a scan.
type Bounds = (Bound<Vec<u8>>, Bound<Vec<u8>>);

/// Returns the range of the keys that lie in `from..to` and begin with `prefix`, or `None` if that range is
/// empty.
fn intersection(from: Option<Vec<u8>>, to: Option<Vec<u8>>, prefix: Option<Vec<u8>>) -> Option<Bounds> {
    let prefix_end = prefix.as_deref().and_then(after_prefix);
    let start = from.max(prefix);
    let end = to.into_iter().chain(prefix_end).min();
    if let (Some(start), Some(end)) = (&start, &end)
        && start >= end
    {
        return None;
    }
    Some((start.map_or(Bound::Unbounded, Bound::Included), end.map_or(Bound::Unbounded, Bound::Excluded)))
}

impl Scan {
    pub(crate) fn run(&self) -> RunResult {
        let bytes = |text: &Option<Text>| text.as_ref().map(Text::bytes).transpose();
        let range = intersection(bytes(&self.from)?, bytes(&self.to)?, bytes(&self.prefix)?);
        let db = open_any_for_reading(&self.location)?.0;
        let source = Arc::new(PairSource::of(&db, &self.keyspace.keyspace)?);
        // The other formats show one store, even if that is a share. RESP moves a database to another server.
        let why_partial = match self.format {
            PairFormat::Resp => source.why_partial(&db)?,
            _ => crate::backup::unfinished_restore(&db),
        };
        if let Some(why) = why_partial.filter(|_| !self.accept_loss) {
            return Err(Failure::new(format!("{why}; pass --accept-loss to write what it has")));
        }
        let Some(range) = range else { return Ok(Outcome::Done) };
        let format = if self.json { PairFormat::Jsonl } else { self.format };
        let is_unsorted = self.reverse || matches!(*source, PairSource::Replicated(..));
        let mut first = (is_unsorted && format == PairFormat::Tsv).then_some(PairFormat::FirstUnsorted);
        let limit = self.limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX));
        let mut out = Output::new();
        let export = Export::new(source.clone());
        let pairs = source
            .pairs(range, self.reverse)
            .filter(|pair| !pair.as_ref().is_ok_and(|pair| is_page(&pair.key)));
        let scanned = pairs
            .take(limit)
            .try_for_each(|pair| first.take().unwrap_or(format).print(&pair?, &export, &mut out));
        // The pairs before any damage are valid, so they are printed.
        out.finish().and(scanned)?;
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(from: &str, to: &str, prefix: Option<&[u8]>) -> Option<Bounds> {
        let some = |s: &str| (!s.is_empty()).then(|| s.as_bytes().to_vec());
        intersection(some(from), some(to), prefix.map(<[u8]>::to_vec))
    }

    fn within(from: &str, to: &str) -> Option<Bounds> {
        let start = if from.is_empty() { Bound::Unbounded } else { Bound::Included(from.into()) };
        let end = if to.is_empty() { Bound::Unbounded } else { Bound::Excluded(to.into()) };
        Some((start, end))
    }

    #[test]
    fn bounds_are_intersected() {
        assert_eq!(range("", "", None), within("", ""));
        assert_eq!(range("a", "", None), within("a", ""));
        assert_eq!(range("a", "c", None), within("a", "c"));
        assert_eq!(range("c", "a", None), None);
        assert_eq!(range("a", "a", None), None);
        assert_eq!(range("", "", Some(b"ab")), within("ab", "ac"));
        assert_eq!(range("a", "z", Some(b"ab")), within("ab", "ac"));
        assert_eq!(range("abc", "abd", Some(b"ab")), within("abc", "abd"));
        assert_eq!(range("b", "", Some(b"ab")), None);
        assert_eq!(after_prefix(b"a\xff\xff"), Some(b"b".to_vec()));
        assert_eq!(after_prefix(b"\xff\xff"), None);
        assert_eq!(after_prefix(b""), None);
    }
}
