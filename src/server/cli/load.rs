//! `esker load`: reads pairs from files or a stream and writes them to a store.
//!
//! One thread reads and parses the input. It submits the pairs read so far as a batch, so no pair has to wait
//! for further input. A second thread waits for each batch to be written, in order, and acknowledges it. The
//! queue between the threads limits the number of batches, and batches have a size limit, so memory use does
//! not grow with the input.

use super::failure::{Failure, Outcome, RunResult};
use super::output::{finish_with, say, say_plainly};
use super::progress;
use super::store::{DurabilityChoice, KeyspaceName, Layout, Location};
use clap::Args;
use esker::{Commit, Db, Keyspace, MAX_KEY_LEN, MAX_VALUE_LEN, Writable, WriteBatch, WriteOptions};
use esker_cluster::ring::Token;
use esker_redis::value::time_of;
use esker_tools::pairs::read::{
    Charset, Choices, FormName, Quoting, Reader, Reading, Unreadable, parse_charset, parse_separator,
};
use esker_tools::pairs::repeats::Repeats;
use serde_json::json;
use std::fs::File;
use std::io::{self, Read, Seek as _, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::Instant;

/// Load pairs from files or from standard input. Creates the store and the keyspace if needed.
///
/// The format of each file is detected: the output of `scan`, text with tabs, CSV, JSON, and dumps of
/// PostgreSQL and MySQL. Files may be compressed with gzip or zstd, and may be in UTF-16. If a file can be
/// read in two ways, `load` asks which one is meant. docs/server/loading.md shows each format.
///
/// tsv: one pair per line. The first tab separates key and value. The value may be empty. `\t \n \r \\ \xNN`
/// are escapes. jsonl: one object per line with `key` and `value`, or `key_b64` and `value_b64` for bytes
/// that are not UTF-8. Both keep the expiry times that `scan` has written.
#[derive(Args)]
pub(crate) struct Load {
    #[command(flatten)]
    pub(super) location: Location,
    #[command(flatten)]
    keyspace: KeyspaceName,
    #[command(flatten)]
    layout: Layout,
    /// The format of the input. [default: detected]
    #[arg(long, value_enum)]
    format: Option<FormName>,
    /// The character between the columns, such as `;` or `tab`. [default: detected]
    #[arg(long, value_name = "CHAR", value_parser = parse_separator)]
    separator: Option<u8>,
    /// The column or JSON field of the key, by name or number.
    #[arg(long, value_name = "COLUMN")]
    key: Option<String>,
    /// The column or JSON field of the value. If only --key is given, the value is the whole row or object,
    /// as JSON.
    #[arg(long, value_name = "COLUMN")]
    value: Option<String>,
    /// The first line has the names of the columns.
    #[arg(long, conflicts_with = "no_header")]
    header: bool,
    /// The first line is a pair like the others.
    #[arg(long)]
    no_header: bool,
    /// Take text literally: backslashes and quotes have no special meaning.
    #[arg(long, conflicts_with_all = ["escaped", "quoted"])]
    raw: bool,
    /// Read backslashes as escapes, also those of PostgreSQL and MySQL.
    #[arg(long, conflicts_with = "quoted")]
    escaped: bool,
    /// Remove the quotes that a spreadsheet put around cells.
    #[arg(long)]
    quoted: bool,
    /// The encoding of the text, such as windows-1252, or `binary` for unchanged bytes. [default: UTF-8, or
    /// UTF-16 if detected]
    #[arg(long, value_name = "NAME", value_parser = parse_charset)]
    encoding: Option<Charset>,
    /// When a pair counts as acknowledged.
    #[arg(long, value_enum, default_value_t)]
    durability: DurabilityChoice,
    /// Print the number of acknowledged pairs, in input order, whenever it grows.
    #[arg(long, conflicts_with = "json")]
    ack: bool,
    /// Skip invalid lines, count them, and continue.
    #[arg(long)]
    skip_bad: bool,
    /// At the end, print a JSON object with `pairs`, `bytes`, `skipped`, `replaced`, `seconds` and `files`.
    #[arg(long)]
    json: bool,
    /// The files, or - for standard input.
    #[arg(value_name = "FILE|-", required = true)]
    files: Vec<PathBuf>,
}

/// The most pairs in a batch. A batch is one record of the log and becomes visible as a whole.
const BATCH_PAIRS: usize = 4096;
/// The most bytes in a batch, unless a single pair is larger.
const BATCH_BYTES: usize = 256 << 10;
/// The most files that the summary lists.
const MAX_FILES_SAID: usize = 20;
/// The most bytes that a pair takes in a batch in addition to its key and value.
const PAIR_OVERHEAD: usize = 48;
/// The most batches in the queue between the thread that reads and the thread that waits for the writes.
const BATCHES_IN_FLIGHT: usize = 64;

/// The totals of a load.
#[derive(Default)]
struct Loaded {
    pairs: u64,
    bytes: u64,
    skipped: u64,
    first_skipped: Option<String>,
    files: Vec<ReadFile>,
    repeats: Repeats,
}

/// How a file was read, and how many pairs it had.
struct ReadFile {
    name: String,
    pairs: u64,
    description: String,
}

/// The commit of a submitted batch, and the total number of pairs submitted so far, including that batch.
type Submitted = (Commit, u64);

impl Load {
    pub(crate) fn run(&self) -> RunResult {
        // The input is checked before the store is opened, so that a wrong file does not create an empty
        // store.
        let choices = self.choices();
        let spinner = progress::spinner("checking");
        let checked = self.files.iter().map(|path| check(path, &choices)).collect::<Result<Vec<_>, _>>();
        spinner.finish_and_clear();
        let checked = checked?;
        let len = checked.iter().map(|file| file.as_ref().map(|(_, len)| len)).sum();
        let (db, keyspace) = self.layout.open_keyspace(&self.location, &self.keyspace, true)?;
        let began = Instant::now();
        let (queue, batches) = sync_channel(BATCHES_IN_FLIGHT);
        let ack = self.ack;
        let acknowledger = thread::Builder::new().spawn(move || acknowledge(&batches, ack)).map_err(|e| {
            format!("the system gives no thread: {e}; end other processes, or raise the limit on them")
        })?;
        let mut loader = Loader {
            load: self,
            db: db.clone(),
            keyspace,
            queue,
            batch: WriteBatch::new(),
            batch_bytes: BATCH_BYTES.min(db.max_batch_bytes() / 2),
            loaded: Loaded::default(),
        };
        let bar = progress::bytes("loading", len);
        let read = self.files.iter().zip(checked).try_for_each(|(path, checked)| {
            loader.load_file(path, checked.map(|(reading, _)| reading), &choices, &bar)
        });
        let loaded = std::mem::take(&mut loader.loaded);
        // This closes the queue. The other thread ends after it has waited for all batches.
        drop(loader);
        let acknowledged = acknowledger
            .join()
            .unwrap_or_else(|_| Err(Failure::new("a thread ended unexpectedly; run the load again")));
        // A failed write also ends the reading, so the write's error is the one to report.
        acknowledged?;
        read?;
        bar.finish_and_clear();
        db.close()?;
        self.report(loaded, began.elapsed().as_secs_f64())
    }

    fn choices(&self) -> Choices {
        let marks =
            [(self.raw, Quoting::Raw), (self.escaped, Quoting::Escaped), (self.quoted, Quoting::Quoted)];
        Choices {
            form: self.format,
            separator: self.separator,
            marks: marks.into_iter().find_map(|(is_chosen, marks)| is_chosen.then_some(marks)),
            charset: self.encoding,
            key: self.key.clone(),
            value: self.value.clone(),
            header: (self.header || self.no_header).then_some(self.header),
            is_awaited: self.ack,
            token: Some(|key| Token::of_key(key).0),
        }
    }

    fn report(&self, loaded: Loaded, seconds: f64) -> RunResult {
        let Loaded { pairs, bytes, skipped, first_skipped, files, mut repeats } = loaded;
        if let Some(first) = first_skipped {
            say(&format!("skipped {skipped} malformed lines, the first is {first}"));
        }
        let description = match &files[..] {
            [file] => file.description.clone(),
            files => {
                for file in files.iter().take(MAX_FILES_SAID) {
                    say_plainly(&format!("{}: {} pairs{}", file.name, file.pairs, file.description));
                }
                format!(" from {} files", files.len())
            }
        };
        let replaced = repeats.count();
        let description = if replaced == 0 {
            description
        } else {
            let about = if repeats.is_exact() { "" } else { "about " };
            format!("{description}; {about}{replaced} of them replaced an earlier one with the same key")
        };
        say_plainly(&format!("loaded {pairs} pairs, {bytes} bytes in {seconds:.3} s{description}"));
        if !self.json {
            return Ok(Outcome::Done);
        }
        let as_object = |file: &ReadFile| {
            let read = file.description.trim_start_matches([';', ' ']);
            json!({ "file": file.name, "pairs": file.pairs, "read": read })
        };
        let files: Vec<_> = files.iter().map(as_object).collect();
        let all = json!({
            "pairs": pairs,
            "bytes": bytes,
            "skipped": skipped,
            "replaced": replaced,
            "seconds": seconds,
            "files": files,
        });
        finish_with(all.to_string())
    }
}

/// The name of a file in messages.
fn name(path: &Path) -> String {
    if path == Path::new("-") { "standard input".to_owned() } else { path.display().to_string() }
}

/// Finds out how to read a file, and returns that and its length. `None` for standard input and pipes,
/// because their data can be read only once.
fn check(path: &Path, choices: &Choices) -> Result<Option<(Reading, u64)>, Failure> {
    if path == Path::new("-") {
        return Ok(None);
    }
    let metadata = std::fs::metadata(path).map_err(|e| Failure::file("open", path, &e))?;
    if metadata.is_dir() {
        let shown = path.display();
        return Err(Failure::new(format!("{shown} is a directory; pass the files in it, such as {shown}/*")));
    }
    if !metadata.is_file() {
        return Ok(None);
    }
    let file = File::open(path).map_err(|e| Failure::file("open", path, &e))?;
    let reading = Reading::of_file(|| (&file).rewind().map(|()| &file), choices);
    Ok(Some((reading.map_err(|why| unreadable(path, why))?, metadata.len())))
}

fn unreadable(path: &Path, why: Unreadable) -> Failure {
    match why {
        Unreadable::Io(error) => Failure::new(format!("cannot read {}: {error}", name(path))),
        Unreadable::Content(why) => Failure::new(format!("cannot load {}: {why}", name(path))),
    }
}

/// Waits until the batches are written, in order, and prints how many pairs are acknowledged.
fn acknowledge(batches: &Receiver<Submitted>, print: bool) -> Result<(), Failure> {
    let mut out = print.then(|| io::stdout().lock());
    for (commit, pairs) in batches {
        commit.wait()?;
        if let Some(stdout) = &mut out
            && let Err(e) = writeln!(stdout, "{pairs}").and_then(|()| stdout.flush())
        {
            match Failure::output(&e) {
                // The reader of the output has closed it, but the load continues.
                Failure::OutputClosed => out = None,
                failure => return Err(failure),
            }
        }
    }
    Ok(())
}

struct Loader<'a> {
    load: &'a Load,
    db: Db,
    keyspace: Keyspace,
    queue: SyncSender<Submitted>,
    batch: WriteBatch,
    /// The most bytes in a batch of several pairs.
    batch_bytes: usize,
    loaded: Loaded,
}

impl Loader<'_> {
    fn load_file(
        &mut self,
        path: &Path,
        reading: Option<Reading>,
        choices: &Choices,
        bar: &indicatif::ProgressBar,
    ) -> Result<(), Failure> {
        let input: Box<dyn Read> = if path == Path::new("-") {
            Box::new(io::stdin().lock())
        } else {
            Box::new(File::open(path).map_err(|e| Failure::file("open", path, &e))?)
        };
        let before = self.loaded.pairs;
        let mut reader =
            Reader::open(bar.wrap_read(input), reading, choices).map_err(|why| unreadable(path, why))?;
        let (mut key, mut value) = (Vec::new(), Vec::new());
        let mut is_more = true;
        while is_more {
            while let Some(found) = reader.next(&mut key, &mut value) {
                match found.map_err(|e| e.to_string()).and_then(|()| check_size(&key, &value)) {
                    Ok(()) => self.add(&key, &value, reader.expires_at())?,
                    Err(what) => self.malformed(path, reader.line(), &what)?,
                }
            }
            // `fill` may block, so no pair must be left waiting.
            self.submit()?;
            is_more = reader.fill().map_err(|e| unreadable(path, Unreadable::Io(e)))?;
        }
        self.loaded.skipped += reader.lost_lines();
        let (pairs, description) = (self.loaded.pairs - before, reader.description());
        self.loaded.files.push(ReadFile { name: name(path), pairs, description });
        Ok(())
    }

    fn add(&mut self, key: &[u8], value: &[u8], expires_at: Option<u64>) -> Result<(), Failure> {
        if self.batch.byte_len() + key.len() + value.len() + PAIR_OVERHEAD > self.batch_bytes {
            self.submit()?;
        }
        match expires_at {
            Some(millis) => self.batch.keyspace(&self.keyspace).put_expiring(key, value, time_of(millis))?,
            None => self.batch.keyspace(&self.keyspace).put(key, value)?,
        };
        self.loaded.repeats.add(key);
        self.loaded.pairs += 1;
        self.loaded.bytes += (key.len() + value.len()) as u64;
        if self.batch.len() >= BATCH_PAIRS {
            self.submit()?;
        }
        Ok(())
    }

    fn submit(&mut self) -> Result<(), Failure> {
        if self.batch.is_empty() {
            return Ok(());
        }
        let commit = self.db.submit(&self.batch, WriteOptions::new(self.load.durability.into()))?;
        self.batch.clear();
        // The send fails only if the acknowledging thread has ended with an error. `run` reports that error
        // after it joins the thread.
        self.queue
            .send((commit, self.loaded.pairs))
            .map_err(|_| Failure::new("the load ended because a write failed"))
    }

    fn malformed(&mut self, path: &Path, number: u64, what: &str) -> Result<(), Failure> {
        let line = format!("line {number} of {}: {what}", name(path));
        if self.load.skip_bad {
            self.loaded.skipped += 1;
            self.loaded.first_skipped.get_or_insert(line);
            return Ok(());
        }
        self.submit()?;
        Err(Failure::new(format!(
            "{line}; the {} pairs before it are loaded: correct the line, or pass --skip-bad",
            self.loaded.pairs
        )))
    }
}

/// Checks that a pair is within the limits of the store.
fn check_size(key: &[u8], value: &[u8]) -> Result<(), String> {
    for (what, len, limit) in [("key", key.len(), MAX_KEY_LEN), ("value", value.len(), MAX_VALUE_LEN)] {
        if len > limit {
            return Err(format!("a {what} of {len} bytes is too long, the limit is {limit} bytes"));
        }
    }
    Ok(())
}
