//! [`Reach`]: how far a log archive went. Without it, one that has lost its last chunks would look whole.
//!
//! It lies outside the archive's folder, so that it outlasts that. It is written after the chunks, and must
//! be read before they are listed. Then it may be behind them, but never ahead.

use super::storage::Storage;
use crate::error::Result;
use crate::record::text::{TextFormat, numbers};
use crate::store::directory::create_dir;
use esker_table::SeqNo;

/// The folder with a file for each archive.
const REACHED: &str = "reached";

const FORMAT: TextFormat = TextFormat { name: "esker-reached", version: 1, advice: "remove it" };

/// See the head of this file. The default claims nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Reach {
    /// The archive or its first generation has had this write.
    pub(super) seqno: SeqNo,
    /// The store had no later write before this time, in milliseconds since 1970.
    pub(super) millis: u64,
}

impl Reach {
    /// The name of its file among all files of the backups.
    pub(super) fn full_name(archive: u128) -> String {
        format!("{REACHED}/{archive:032x}")
    }

    /// A file that is missing or damaged claims nothing, and keeps no restore from the data.
    pub(super) fn read(storage: &Storage, archive: u128) -> Result<Reach> {
        let name = Reach::full_name(archive);
        let bytes = storage.read(&name)?.unwrap_or_default();
        let mut reach = Reach::default();
        let parsed = FORMAT.parse(&storage.path(&name), &bytes, |word, rest| {
            let ([seqno, millis], _) = numbers(rest).filter(|_| word == "write")?;
            reach = Reach { seqno, millis };
            Some(())
        });
        Ok(parsed.map(|()| reach).unwrap_or_default())
    }

    pub(super) fn write(self, storage: &Storage, archive: u128) -> Result<()> {
        let lines = [format!("write {} {}", self.seqno, self.millis)];
        let Some(bucket) = storage.bucket() else {
            let folder = storage.path(REACHED);
            create_dir(&*storage.env, &folder)?;
            return FORMAT.write(&*storage.env, &folder, &format!("{archive:032x}"), lines);
        };
        let name = Reach::full_name(archive);
        let text = FORMAT.encode(lines);
        bucket.put(&name, text.len() as u64, &mut text.as_bytes()).map_err(storage.failed(&name, "write"))
    }
}
