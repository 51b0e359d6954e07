//! What the engine does for every table format: it finds damage, copies tables, and keeps long values apart.

use crate::{key, noise};
use esker::options::ByLevel;
use esker::stats::Event;
use esker::tools::{Backups, RepairOptions};
use esker::{Builder, Db, Error, KeyspaceOptions, ReadOptions, Readable};
use esker_format_block::{BlockCodec, BlockFormat, CodecFormat, NewEntry};
use esker_table::footer::MAGIC;
use esker_table::{
    BlockSource, Capabilities, FormatId, Result, Run, Slice, TableFormat, TableReader, TableWriter, Trailer,
    WriteOptions,
};
use std::io::Write;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use third_party_format::{COLUMNAR, Columnar};

/// Has the layout of `block`, but does not check the last bytes of a file.
#[derive(Debug)]
struct Careless;

impl TableFormat for Careless {
    fn id(&self) -> FormatId {
        FormatId(77_001)
    }

    fn name(&self) -> &'static str {
        "careless"
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities::ALL
    }

    fn writer<'a>(
        &self,
        out: Box<dyn Write + Send + 'a>,
        options: &WriteOptions,
    ) -> Result<Box<dyn TableWriter + 'a>> {
        BlockFormat::new().writer(out, options)
    }

    fn open(&self, source: BlockSource) -> Result<Arc<dyn TableReader>> {
        let front = source.read(0, source.len() as usize - MAGIC.len())?;
        BlockFormat::new().open(BlockSource::from_memory([&front[..], &MAGIC].concat()))
    }
}

fn with_formats() -> Builder {
    Db::builder().table_format(Arc::new(Careless)).table_format(Arc::new(COLUMNAR))
}

fn in_format(name: &str) -> KeyspaceOptions {
    KeyspaceOptions::new().format(ByLevel::all(name.to_owned()))
}

/// Makes a store whose keyspace `own` has one table in this format, and returns that table.
fn store(dir: &Path, format: &str) -> PathBuf {
    let db = with_formats().open(dir).unwrap();
    let own = db.create_keyspace("own", in_format(format)).unwrap();
    own.put("key", "own").and(db.flush()).unwrap();
    let table = a_table(dir);
    db.put("key", "default").and(db.flush()).and(db.close()).unwrap();
    table
}

fn a_table(dir: &Path) -> PathBuf {
    let mut files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    files.find(|path| path.extension().is_some_and(|kind| kind == "sst")).unwrap()
}

fn change_last_byte(path: &Path) {
    let mut bytes = std::fs::read(path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(path, bytes).unwrap();
}

#[test]
fn damage_is_found_that_the_format_overlooks() {
    let dir = tempfile::tempdir().unwrap();
    let (path, backups) = (dir.path().join("store"), dir.path().join("backups"));
    let table = store(&path, "careless");
    change_last_byte(&table);
    for builder in [with_formats(), Db::builder()] {
        let db = builder.read_only(true).open(&path).unwrap();
        let problems = db.verify().unwrap().problems;
        assert!(matches!(&problems[..], [Error::Corruption { path, .. }] if *path == table), "{problems:?}");
        assert!(db.backup(&backups).unwrap_err().is_corruption());
    }

    let (sender, events) = mpsc::channel();
    let db = with_formats()
        .listener(Arc::new(move |event: &Event| drop(sender.send(event.clone()))))
        .open(&path)
        .unwrap();
    db.scrub_now().unwrap();
    let event = events.iter().find(|event| matches!(event, Event::Damage { .. } | Event::ScrubEnd { .. }));
    // A copy would hide the damage.
    assert!(
        matches!(&event, Some(Event::Damage { path, is_mended: false, .. }) if *path == table),
        "{event:?}"
    );
    db.close().unwrap();

    let report = esker::tools::repair(&path, RepairOptions::new().table_format(Arc::new(Careless))).unwrap();
    assert!(report.has_losses);
    let db = with_formats().open(&path).unwrap();
    assert!(db.verify().unwrap().is_intact());
    assert_eq!(db.keyspace("own").unwrap().get("key").unwrap().unwrap(), "own");
}

#[test]
fn an_intact_table_in_the_place_of_another_is_damage() {
    let dir = tempfile::tempdir().unwrap();
    let [(path, table), (_, other)] = ["this", "that"].map(|value| {
        let db = Db::open(dir.path().join(value)).unwrap();
        db.put("key", value).and(db.flush()).and(db.close()).unwrap();
        (dir.path().join(value), a_table(&dir.path().join(value)))
    });
    assert_eq!(std::fs::metadata(&table).unwrap().len(), std::fs::copy(other, &table).unwrap());
    assert!(!Db::open(path).unwrap().verify().unwrap().is_intact());
}

#[test]
fn a_store_is_copied_and_partly_read_without_its_format() {
    let dir = tempfile::tempdir().unwrap();
    let [path, backups, checkpoint, restored] =
        ["store", "backups", "checkpoint", "restored"].map(|name| dir.path().join(name));
    store(&path, "columnar");
    assert!(matches!(Db::open(&path), Err(Error::Unsupported { .. })));
    for open in [|path| Db::builder().read_only(true).open(path), |path| Db::open_reader(path)] {
        let db = open(&path).unwrap();
        assert_eq!(db.get("key").unwrap().unwrap(), "default");
        assert!(matches!(db.keyspace("own").unwrap().get("key"), Err(Error::Unsupported { .. })));
        let report = db.verify().unwrap();
        assert!(report.is_intact() && report.tables == 2, "{report}");
        assert_eq!(db.stats().keyspaces.len(), 2);
        db.backup(&backups).unwrap();
    }
    Db::open_reader(&path).unwrap().checkpoint(&checkpoint).unwrap();
    Backups::open(&backups).unwrap().restore(None, &restored).unwrap();
    for copy in [checkpoint, restored] {
        let db = with_formats().open(copy).unwrap();
        assert_eq!(db.keyspace("own").unwrap().get("key").unwrap().unwrap(), "own");
    }
}

#[test]
fn compactions_copy_no_long_value_in_any_format() {
    const VALUES: u64 = 40;
    const LEN: u64 = 16 << 10;
    for format in ["dict", "block", "plain", "columnar"] {
        let dir = tempfile::tempdir().unwrap();
        let db = with_formats().keyspace_defaults(in_format(format)).open(dir.path()).unwrap();
        for i in 0..VALUES {
            db.put(key(i), noise(i, LEN)).unwrap();
            if i == VALUES / 2 {
                db.flush().unwrap();
            }
        }
        db.flush().and(db.compact_all()).unwrap();
        let written = db.stats().compaction_bytes;
        assert!((1..LEN).contains(&written), "{format}: {written} bytes");
        assert!((0..VALUES).all(|i| db.get(key(i)).unwrap().unwrap() == noise(i, LEN)));
    }
}

/// Who has other copies finds the lost keys by a scan. So no get may hide what a scan cannot read.
#[test]
fn gets_and_scans_lose_the_same_keys_of_a_damaged_table() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path()).unwrap();
    (0..2_000).for_each(|i| db.put(key(i), noise(i, 100)).unwrap());
    db.flush().and(db.close()).unwrap();
    let table = a_table(dir.path());
    let mut bytes = std::fs::read(&table).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&table, bytes).unwrap();

    let db = Db::open(dir.path()).unwrap();
    db.scrub_now().unwrap();
    while db.scrub_stats().is_requested {
        std::thread::yield_now();
    }
    assert_eq!(db.stats().unreadable_tables, 1);
    let scanned = db.with(ReadOptions::new().skip_damaged(true)).range(..).map(Result::unwrap).count();
    assert!(scanned < 2_000);
    assert_eq!((0..2_000).filter(|i| db.get(key(*i)).is_ok()).count(), scanned);
}

/// Stores the key `b` as `dd`.
struct Garbling(Columnar);

impl BlockCodec for Garbling {
    const ID: FormatId = FormatId(77_002);
    const NAME: &'static str = "garbling";

    fn new(options: &WriteOptions) -> Garbling {
        Garbling(Columnar::new(options))
    }

    fn add(&mut self, entry: &NewEntry<'_>) -> Result<()> {
        let mut entry = *entry;
        if entry.key == b"b" {
            entry.key = b"dd";
        }
        self.0.add(&entry)
    }

    fn size(&self) -> usize {
        self.0.size()
    }

    fn finish(&mut self, body: &mut Vec<u8>) {
        self.0.finish(body);
    }

    fn count(body: &[u8]) -> Option<usize> {
        Columnar::count(body)
    }

    fn search(body: &[u8], key: &[u8], trailer: Trailer) -> Option<usize> {
        Columnar::search(body, key, trailer)
    }

    fn read(body: &Slice, entries: Range<usize>, run: &mut Run) -> Option<()> {
        Columnar::read(body, entries, run)
    }
}

#[test]
fn a_repair_reports_a_loss_if_it_keeps_as_many_entries_but_other_ones() {
    let (dir, format) = (tempfile::tempdir().unwrap(), Arc::new(CodecFormat::<Garbling>::new()));
    let db = Db::builder().table_format(format.clone()).open(dir.path()).unwrap();
    let own = db.create_keyspace("own", in_format("garbling")).unwrap();
    for key in ["a", "b", "c", "d", "e"] {
        own.put(key, "value").unwrap();
    }
    db.flush().and(db.close()).unwrap();
    let report = esker::tools::repair(dir.path(), RepairOptions::new().table_format(format)).unwrap();
    assert!(matches!(&report.damaged_tables[..], [table] if table.kept >= 5 && !table.is_whole), "{report}");
    assert!(report.has_losses);
}
