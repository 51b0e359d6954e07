//! A reader claims about as much heap memory as it keeps. The engine holds its budget by that claim.

use crate::model::{ask_get, ask_scan};
use crate::sources::{self, NEVER};
use crate::subject::Subject;
use esker_table::ReadOptions;

/// A claim may be wrong by this factor, and these bytes besides.
const FACTOR: usize = 2;
const SLACK: usize = 2 << 10;

pub(crate) fn check(subject: &Subject<'_>) {
    let mut content = subject.large();
    if subject.capabilities().properties {
        content.collected.push(("long".into(), vec![0xa5; 20_000]));
    }
    let source = sources::positioned(&subject.write(&content).bytes, NEVER);
    let open_and_read = || {
        let (reader, options) = (subject.open(source.clone()), ReadOptions::default());
        for entry in content.entries.iter().step_by(97) {
            ask_get(&reader, &content.entries, &entry.key, entry.trailer.seqno(), &options)
                .expect("an intact table");
        }
        ask_scan(&reader, &content.entries, &options, 100).expect("an intact table");
        reader
    };
    // What a codec keeps for each thread belongs to no table.
    open_and_read();
    let mut reader = None;
    let measured = allocation_counter::measure(|| reader = Some(open_and_read()));
    let kept = usize::try_from(measured.bytes_current).unwrap_or(0);
    let claimed = reader.map_or(0, |reader| reader.heap_bytes());
    assert!(
        kept <= claimed.saturating_mul(FACTOR).saturating_add(SLACK) && claimed <= kept * FACTOR + SLACK,
        "a reader claims {claimed} bytes of the heap, but keeps {kept}"
    );
}
