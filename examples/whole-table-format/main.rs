//! Uses a custom table format: registers it, selects it for a keyspace, and then works as usual.
//!
//! `whole-table-format [DIRECTORY]` creates the store there and keeps it. Without an argument it uses a
//! temporary directory.

use esker::options::ByLevel;
use esker::{Db, KeyspaceOptions};
use std::path::Path;
use std::sync::Arc;
use whole_table_format::{Chunked, NAME};

fn main() -> esker::Result<()> {
    if let Some(dir) = std::env::args_os().nth(1) {
        return tell(Path::new(&dir));
    }
    let dir = std::env::temp_dir().join(format!("whole-table-format-{}", std::process::id()));
    tell(&dir)?;
    Db::destroy(&dir)
}

/// The name selects the format for new tables, and the store remembers it. Existing tables are read in their
/// own format.
fn chunked() -> KeyspaceOptions {
    KeyspaceOptions::new().format(ByLevel::all(NAME.to_owned()))
}

fn tell(dir: &Path) -> esker::Result<()> {
    let builder = || Db::builder().table_format(Arc::new(Chunked));

    let db = builder().open(dir)?;
    let readings = db.create_keyspace("readings", chunked())?;
    for hour in 0..24 {
        readings.put(format!("2026-01-01T{hour:02}"), format!("{} degrees", hour % 7))?;
        db.put(format!("note/{hour}"), "in the default format")?;
    }
    readings.delete_range("2026-01-01T03".."2026-01-01T20")?;
    db.close()?;

    let db = builder().open(dir)?;
    let readings = db.keyspace("readings")?;
    readings.compact(..)?;
    for pair in readings.range(..).rev() {
        let (hour, reading) = pair?;
        println!("{}: {}", hour.escape_ascii(), reading.escape_ascii());
    }
    println!("{} notes in the default format", db.prefix("note/").count());
    let report = db.verify()?;
    println!("{} tables verified, {} problems", report.tables, report.problems.len());
    db.close()?;

    match Db::open(dir) {
        Err(error) => println!("without the format: {error}"),
        Ok(_) => println!("without the format: opened, which must not be"),
    }
    Ok(())
}
