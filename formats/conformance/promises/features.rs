//! A table that ends with the common footer follows its rules for versions and feature bits that a later
//! writer may use.

use crate::model::ask_everything;
use crate::subject::Subject;
use esker_table::footer::{FOOTER_LEN, Footer};
use esker_table::{BlockSource, ReadOptions, TableError};

/// A format that has used the 31 lower bits must take a new version.
const UNKNOWN: u32 = 1 << 31;

pub(crate) fn check(subject: &Subject<'_>) {
    let content = subject.small();
    let bytes = subject.write(&content).bytes;
    let Ok(footer) = Footer::decode(&bytes, bytes.len() as u64) else { return };
    let open_with = |change: fn(&mut Footer)| {
        let mut footer = footer.clone();
        change(&mut footer);
        let changed = [&bytes[..bytes.len() - FOOTER_LEN], &footer.encode()].concat();
        subject.format.open(BlockSource::from_memory(changed))
    };
    // A repair would take any other error for damage, and remove the table.
    let is_refused = |change| matches!(open_with(change), Err(TableError::Unsupported { .. }));
    assert!(is_refused(|footer| footer.version = u32::MAX), "a newer version is not `Unsupported`");
    assert!(
        is_refused(|footer| footer.features.incompatible |= UNKNOWN),
        "an unknown incompatible feature is not `Unsupported`"
    );
    match open_with(|footer| footer.features.read_only_compatible |= UNKNOWN) {
        Ok(reader) => assert!(reader.properties().read_only, "a table with such a feature is not read-only"),
        Err(error) => assert!(matches!(error, TableError::Unsupported { .. }), "a feature gives `{error}`"),
    }
    let reader = open_with(|footer| footer.features.compatible |= UNKNOWN);
    let reader = reader.expect("an unknown compatible feature is ignored");
    assert!(!reader.properties().read_only, "a compatible feature makes the table read-only");
    let collected = subject.capabilities().properties;
    ask_everything(&reader, &content, &ReadOptions::default(), collected).expect("an intact table");
}
