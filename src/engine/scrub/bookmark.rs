//! [`Bookmark`]: what scrubbing remembers across a restart. `FORMAT.md` specifies its file.

use crate::error::Result;
use crate::fs::Env;
use crate::fs::filename::SCRUB;
use crate::record::text::{TextFormat, numbers};
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;

const FORMAT: TextFormat = TextFormat { name: "esker-scrub", version: 1, advice: "a new pass begins" };

/// A pass that has not ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pass {
    /// The numbers of the tables that are left.
    pub(crate) left: Range<u64>,
    pub(crate) began_millis: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bookmark {
    pub(crate) pass: Option<Pass>,
    /// When the last complete pass began.
    pub(crate) complete_millis: Option<u64>,
    /// Tables that were damaged before the restart. They are read first, because an operator may have put
    /// back an intact file.
    pub(crate) suspects: BTreeSet<u64>,
}

impl Bookmark {
    /// A file that cannot be read only costs the progress of one pass.
    pub(super) fn read(env: &dyn Env, dir: &Path) -> Bookmark {
        let mut bookmark = Bookmark::default();
        let read = FORMAT.read(env, &dir.join(SCRUB), |word, rest| {
            let ([first], rest) = numbers(rest)?;
            match word {
                "pass" => {
                    let ([end, began_millis], _) = numbers(rest)?;
                    bookmark.pass = Some(Pass { left: first..end, began_millis });
                }
                "complete" => bookmark.complete_millis = Some(first),
                "damaged" => _ = bookmark.suspects.insert(first),
                _ => return None,
            }
            Some(())
        });
        read.map(|_| bookmark).unwrap_or_default()
    }

    pub(super) fn write(&self, env: &dyn Env, dir: &Path) -> Result<()> {
        let of_pass =
            |Pass { left, began_millis }: &Pass| format!("pass {} {} {began_millis}", left.start, left.end);
        let complete = self.complete_millis.map(|millis| format!("complete {millis}"));
        let damaged = self.suspects.iter().map(|number| format!("damaged {number}"));
        FORMAT.write(env, dir, SCRUB, self.pass.iter().map(of_pass).chain(complete).chain(damaged))
    }
}
