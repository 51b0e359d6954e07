//! `esker scan`: prints the pairs of a range, in a format that `esker load` reads.

use super::failure::{Outcome, RunResult};
use super::output::{Output, say};
use super::pair_source::{Pair, PairSource};
use super::store::{KeyspaceName, Location, Text};
use crate::database::List;
use clap::Args;
use esker_tools::pairs::{jsonl, tsv, write_command};
use esker_tools::size::parse_count;
use std::ops::Bound;

/// Print the pairs of a range, in a format that `load` reads.
///
/// Pairs are sorted by key, or by token if the keyspace is replicated. Each sibling is a pair, and the newest is last. Expiry
/// times are left out, with a warning.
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
}

/// A format in which pairs are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, clap::ValueEnum)]
enum PairFormat {
    /// Key, tab, value; `\t \n \r \\ \xNN` escape.
    #[default]
    Tsv,
    /// One object per line with `key` and `value`, or `key_b64` and `value_b64` for bytes that are not UTF-8.
    #[value(alias = "json", alias = "ndjson")]
    Jsonl,
    /// `SET` commands for `redis-cli --pipe`; `DEL` and `RPUSH` for a list.
    Resp,
}

impl PairFormat {
    /// Appends a pair, as a line or as a command.
    fn write(self, key: &[u8], value: &[u8], out: &mut Vec<u8>) {
        match self {
            PairFormat::Tsv => tsv::write(key, value, out),
            PairFormat::Jsonl => jsonl::write(key, value, out),
            PairFormat::Resp => match List::of(value) {
                None => write_command(&[b"SET", key, value], out),
                // A server rejects `SET` with a value in the list encoding, so recreate the list with `DEL` and `RPUSH`.
                Some(list) => {
                    write_command(&[b"DEL", key], out);
                    write_command(&[b"RPUSH", key].into_iter().chain(list.elements).collect::<Vec<_>>(), out);
                }
            },
        }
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

/// Returns the range of the keys that lie in `from..to` and begin with `prefix`, or `None` if that range is empty.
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
        let source = PairSource::open(&self.location, &self.keyspace)?;
        let Some(range) = range else { return Ok(Outcome::Done) };
        let format = if self.json { PairFormat::Jsonl } else { self.format };
        let limit = self.limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX));
        let mut out = Output::new();
        let (mut line, mut expiring) = (Vec::new(), 0u64);
        let scanned = source.pairs(range, self.reverse).take(limit).try_for_each(|pair| {
            let Pair { key, value, expires } = pair?;
            expiring += u64::from(expires);
            line.clear();
            format.write(&key, &value, &mut line);
            out.bytes(&line)
        });
        // The pairs before any damage are valid, so they are printed.
        out.finish().and(scanned)?;
        if expiring > 0 {
            say(&format!(
                "warning: the output lacks the expiry times of {expiring} of its pairs, so copies of them never expire; \
                 `esker backup` and `esker cluster backup` keep the times"
            ));
        }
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
