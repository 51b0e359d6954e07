//! The fuzz target for tables of the format `segment`. Only earlier releases write those, so it changes a
//! sample.

use super::{Entry, ask_table, pieces, typed, walk_table};
use crate::bytes::Bytes;
use crate::tampering::correct_checksums;
use esker::testing::segment_format;
use esker_format_block::BlockFormat;
use esker_table::footer::{FOOTER_LEN, Footer};
use esker_table::{BlockSource, Kind, ReadOptions, TableFormat, Trailer, WriteOptions};
use std::sync::LazyLock;

struct Sample {
    file: Vec<u8>,
    footer: Footer,
    entries: Vec<Entry>,
}

static SAMPLE: LazyLock<Sample> = LazyLock::new(|| {
    // It has only long values, so its index lists all that was written.
    let file = include_bytes!("../../golden/adopted-v5/000012.sst").to_vec();
    let footer = Footer::decode(&file[file.len() - FOOTER_LEN..], file.len() as u64).expect("it is intact");
    let entries = entries_of(&file).expect("it is intact");
    Sample { file, footer, entries }
});

fn entries_of(file: &[u8]) -> Option<Vec<Entry>> {
    let reader = segment_format().open(BlockSource::from_memory(file.to_vec())).ok()?;
    walk_table(&reader, &ReadOptions::default()).ok().map(|(forward, _)| forward)
}

/// Reads and salvages a table of the format `segment`. The first byte says what the others are: damage,
/// damage below right checksums of the log's records, the handles of a new index, or the body of the footer.
pub fn segment_table(data: &[u8]) {
    let mut bytes = Bytes::new(data);
    let mode = bytes.below(4);
    let is_forged = mode != 0;
    let file = match mode {
        0 => damaged(&mut bytes),
        1 => {
            let mut file = damaged(&mut bytes);
            let number = Bytes::new(&SAMPLE.footer.body[size_of::<u64>()..]).u64();
            correct_checksums(&format!("{number}.wal"), &mut file);
            file
        }
        2 => with_index(&pieces(&mut bytes, 50)),
        _ => with_footer(&SAMPLE.file[..SAMPLE.file.len() - FOOTER_LEN], bytes.rest()),
    };
    ask_table(segment_format(), &file, None);
    assert!(
        is_forged || entries_of(&file).is_none_or(|found| found == SAMPLE.entries),
        "damage changes an entry"
    );
    let salvaged = segment_format().salvage(BlockSource::from_memory(file), &mut |key, trailer, value| {
        let was_written = SAMPLE.entries.contains(&(key.to_vec(), trailer, value.to_vec()));
        assert!(was_written || is_forged, "{key:?} at {trailer:?} is salvaged and was never written");
    });
    let _ = salvaged.inspect_err(typed);
}

fn damaged(bytes: &mut Bytes<'_>) -> Vec<u8> {
    let mut file = SAMPLE.file.clone();
    for _ in 0..bytes.below(5) {
        // The header and the framing of a commit lie at one end, the index and the footer at the other.
        let reach = bytes.pick(&[128, 1024, file.len()]);
        let distance = usize::from(bytes.u16()) % reach;
        let at = if bytes.one_in(2) { distance } else { file.len() - 1 - distance };
        file[at] ^= bytes.u8();
    }
    if bytes.one_in(4) {
        file.truncate(usize::from(bytes.u16()) % file.len());
    }
    file
}

fn with_index(handles: &[&[u8]]) -> Vec<u8> {
    let mut index = Vec::new();
    let mut writer =
        BlockFormat::new().writer(Box::new(&mut index), &WriteOptions::default()).expect("good options");
    for (handle, key) in handles.iter().zip(0..) {
        writer.add(&[key], Trailer::new(1, Kind::Put), handle).expect("entries are in order");
    }
    let len = writer.finish(Vec::new()).expect("memory does not fail").file_size;
    with_footer(&[&SAMPLE.file[..], &index].concat(), &len.to_le_bytes())
}

/// Appends the sample's footer, whose body now begins with `body`.
fn with_footer(front: &[u8], body: &[u8]) -> Vec<u8> {
    let mut footer = SAMPLE.footer.clone();
    footer.body.iter_mut().zip(body).for_each(|(old, new)| *old = *new);
    [front, &footer.encode()].concat()
}
