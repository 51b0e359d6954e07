//! If the device fails during any call, the caller gets an error. When the device works again, so does the
//! table.

use crate::model::{ask_everything, ask_seek};
use crate::sources;
use crate::subject::{Content, Shared, Subject};
use esker_table::{BlockSource, ReadOptions, Result, TableError, Verify};
use std::io::{self, Write};

pub(crate) fn reading(subject: &Subject<'_>) {
    let content = subject.small();
    let written = subject.write(&content);
    let sorts: [fn(&[u8], usize) -> BlockSource; 2] = [sources::positioned, sources::mapped];
    for source in sorts {
        for call in 0.. {
            assert!(call < 100_000, "reading a small table takes no end of calls");
            if !fails_once(subject, source(&written.bytes, call), &content) {
                break;
            }
        }
        let plain = ReadOptions::default();
        let always = plain.with_verify(Verify::Always);
        for options in [plain, always].into_iter().flat_map(|o| [o, o.with_sequential(true)]) {
            for call in 0.. {
                assert!(call < 100_000, "seeking in a small table takes no end of calls");
                if !cursor_fails_once(subject, source(&written.bytes, call), &content, &options) {
                    break;
                }
            }
        }
    }
}

/// Seeks through the table, and returns whether the injected device failure occurred. Repeats a failed seek
/// on the same cursor; the retry must succeed.
fn cursor_fails_once(
    subject: &Subject<'_>,
    source: BlockSource,
    content: &Content,
    options: &ReadOptions,
) -> bool {
    let Ok(reader) = subject.format.open(source) else { return true };
    let mut cursor = reader.cursor(options);
    let mut failed = false;
    for at in (0..content.entries.len()).step_by(3) {
        let mut seek = || ask_seek(&mut *cursor, &content.entries, at);
        let sought = match seek() {
            Err(TableError::Io(_)) if !failed => {
                failed = true;
                seek()
            }
            other => other,
        };
        if let Err(error) = sought {
            panic!("entry {at} with {options:?}, after a failure {failed}: {error}");
        }
    }
    failed
}

/// Reads the whole table, and returns whether the injected device failure occurred. If it did, reads
/// everything again, which must succeed.
fn fails_once(subject: &Subject<'_>, source: BlockSource, content: &Content) -> bool {
    let collected = subject.capabilities().properties;
    let mut opened = None;
    let mut ask = || -> Result<()> {
        if opened.is_none() {
            opened = Some(subject.format.open(source.clone())?);
        }
        let Some(reader) = &opened else { return Ok(()) };
        ask_everything(reader, content, &ReadOptions::default(), collected)
    };
    match ask() {
        Ok(()) => return false,
        Err(TableError::Io(_)) => {}
        Err(error) => panic!("a failing device was reported as `{error}`"),
    }
    if let Err(error) = ask() {
        panic!("the table fails after the device has recovered: {error}");
    }
    true
}

/// A file on a device that has `room` bytes left. A write that does not fit fails.
struct Full {
    room: usize,
    out: Shared,
}

impl Write for Full {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.len() > self.room {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.room -= bytes.len();
        self.out.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn writing(subject: &Subject<'_>) {
    let content = subject.small();
    let len = subject.write(&content).bytes.len();
    for room in 0..len {
        let out = Box::new(Full { room, out: Shared::default() });
        match write_to(subject, out, &content) {
            Err(TableError::Io(_)) => {}
            Err(error) => panic!("a full disk was reported as `{error}`"),
            Ok(()) => panic!("a table of {len} bytes was written into {room}"),
        }
    }
}

/// A file that takes only a few bytes at a time, as [`Write::write`] may.
struct Narrow(Shared);

impl Write for Narrow {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        const AT_ONCE: usize = 3;
        self.0.write(&bytes[..bytes.len().min(AT_ONCE)])
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn short_writes(subject: &Subject<'_>) {
    let (content, out) = (subject.small(), Shared::default());
    write_to(subject, Box::new(Narrow(out.clone())), &content).expect("the table is complete");
    assert!(out.take() == subject.write(&content).bytes, "short writes give other bytes");
}

fn write_to(subject: &Subject<'_>, out: Box<dyn Write + Send>, content: &Content) -> Result<()> {
    let mut writer = subject.format.writer(out, subject.options)?;
    for entry in &content.entries {
        writer.add(&entry.key, entry.trailer, &entry.value)?;
    }
    for tombstone in &content.tombstones {
        writer.add_range_tombstone(tombstone)?;
    }
    writer.finish(content.collected.clone()).map(drop)
}
