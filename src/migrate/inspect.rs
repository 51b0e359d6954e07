//! [`inspect`]: shows a file of Esker, LevelDB or RocksDB as text.

use crate::directory::{Directory, log_number, number_in};
use crate::disk::{Disk, parent};
use crate::failure::in_file;
use crate::files::{Batch, Edit, Log, Manifest, Op, TableRecord, Write};
use crate::source::Source;
use crate::tables::{Tables, rocksdb_in};
use esker::tools::{InspectOptions, Inspected};
use esker::{Error, Result};
use std::path::Path;
use std::sync::Arc;

type Out<'a> = &'a mut dyn FnMut(Inspected<'_>);

/// Like [`esker::tools::inspect`], but also shows the logs, the MANIFEST and the CURRENT of LevelDB and
/// RocksDB. For one of their directories, it shows the MANIFEST in force. These are shown only up to the
/// first damage.
///
/// # Errors
/// Those of [`esker::tools::inspect`].
pub fn inspect(path: impl AsRef<Path>, options: InspectOptions, out: Out<'_>) -> Result<()> {
    let (path, entries) = (path.as_ref(), options.entries);
    let refusal = match esker::tools::inspect(
        path,
        options.table_format(Arc::new(rocksdb_in(&Disk::LOCAL, parent(path)))),
        out,
    ) {
        Err(refusal @ (Error::Unsupported { .. } | Error::NotEmpty { .. })) => refusal,
        own => return own,
    };
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    match path.is_dir() {
        true if Source::recognizes(path) => {
            manifest(&Directory::list(&Disk::LOCAL, path)?.manifest()?, entries, out)
        }
        false if log_number(path).is_some() => log(path, entries, out),
        false
            if number_in(&name, "MANIFEST-", "").is_some()
                && !Disk::LOCAL.read(path)?.starts_with(b"ESKER") =>
        {
            manifest(path, entries, out)
        }
        false if name == "CURRENT" => {
            let manifest = Directory::list(&Disk::LOCAL, parent(path))?.manifest()?;
            out(Inspected::Line(format!(
                "CURRENT: {} is in force",
                manifest.file_name().unwrap_or_default().display()
            )));
            Ok(())
        }
        // A table that has lost its end is told by its neighbours.
        false if Source::recognizes(path) && Source::recognizes(parent(path)) => {
            Tables::of_file(&Disk::LOCAL, path).and(Err(refusal))
        }
        _ => Err(refusal),
    }
}

fn log(path: &Path, entries: bool, out: Out<'_>) -> Result<()> {
    let (bytes, mut batches) = (Disk::LOCAL.read(path)?, 0);
    let mut log = Log::new(&bytes, log_number(path));
    out(Inspected::Line("write-ahead log of LevelDB or RocksDB".to_owned()));
    while let Some((at, record)) = log.next().map_err(in_file(path))? {
        let Batch { mut seqno, ops } = Batch::decode(&record, at).map_err(in_file(path))?;
        out(Inspected::Line(format!(
            "{at:>10}  {} bytes, batch of {} from seqno {seqno} on",
            record.len(),
            ops.len()
        )));
        batches += 1;
        if !entries {
            continue;
        }
        for op in ops {
            let mark = |what: &str, name: &[u8]| {
                Inspected::Line(format!("            {what} {}", name.escape_ascii()))
            };
            out(match op {
                Op::Write { family, write, key, value } => {
                    let kind = match write {
                        Write::Put => "put",
                        Write::Delete => "delete",
                        Write::Merge => "merge",
                        Write::DeleteRange => "delete-range",
                    };
                    seqno = seqno.wrapping_add(1);
                    Inspected::Entry {
                        keyspace: family.try_into().ok(),
                        seqno: seqno.wrapping_sub(1),
                        kind,
                        key,
                        value,
                    }
                }
                Op::Begin => mark("begin", b"a transaction"),
                Op::Prepare(name) => mark("prepare", name),
                Op::Commit(name) => mark("commit", name),
                Op::RollBack(name) => mark("roll back", name),
            });
        }
    }
    log.torn.iter().for_each(|at| out(Inspected::Line(format!("{at:>10}  an incomplete record"))));
    out(Inspected::Line(format!("{batches} batches")));
    Ok(())
}

fn table_line(TableRecord { level, number, size, smallest, largest, .. }: &TableRecord) -> String {
    format!(
        "table {number} at level {level}: {size} bytes, keys \"{}\" to \"{}\"",
        smallest.0.escape_ascii(),
        largest.0.escape_ascii()
    )
}

fn edit_lines(edit: &Edit) -> impl Iterator<Item = String> {
    let numbers =
        [("log", edit.log), ("next file", edit.next_file), ("last sequence number", edit.last_seqno)];
    let created = edit.created.iter().map(|name| format!("created as \"{}\"", name.escape_ascii()));
    created
        .chain(edit.is_dropped.then(|| "dropped".to_owned()))
        .chain(numbers.into_iter().filter_map(|(name, number)| Some(format!("{name} {}", number?))))
        .chain(edit.removed.iter().map(|(level, number)| format!("- table {number} from level {level}")))
        .chain(edit.added.iter().map(|table| format!("+ {}", table_line(table))))
        .chain(
            edit.blob_files
                .iter()
                .map(|[number, records, _]| format!("+ blob file {number} with {records} values")),
        )
}

fn manifest(path: &Path, entries: bool, out: Out<'_>) -> Result<()> {
    let mut line = |line: String| out(Inspected::Line(line));
    line(format!("{} of LevelDB or RocksDB", path.file_name().unwrap_or_default().display()));
    let mut each = |at: u64, edit: &Edit| {
        if entries {
            edit_lines(edit)
                .for_each(|said| line(format!("{at:>10}  column family {}: {said}", edit.family)));
        }
    };
    let manifest = Manifest::read(&Disk::LOCAL.read(path)?, &mut each).map_err(in_file(path))?;
    manifest.torn.iter().for_each(|at| line(format!("{at:>10}  an incomplete edit")));
    line(format!("last sequence number {}", manifest.last_seqno));
    for (id, family) in &manifest.families {
        let (name, comparator) = (
            family.name.escape_ascii(),
            family.comparator.as_deref().unwrap_or(b"not recorded").escape_ascii(),
        );
        line(format!("column family {id} \"{name}\": comparator {comparator}, logs from {} on", family.log));
        family.tables.values().for_each(|table| line(format!("  {}", table_line(table))));
    }
    Ok(())
}
