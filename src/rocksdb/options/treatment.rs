//! [`Treatment`]: what Esker does with an option. The table in the manual is the only list, so the two cannot differ.

use std::collections::BTreeMap;
use std::sync::LazyLock;

const TABLE: &str = include_str!("../../../docs/rocksdb-options.md");

/// What Esker does with an option of RocksDB.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Treatment {
    /// It has its effect.
    Mapped,
    /// It only tunes RocksDB's insides.
    Ignored,
    /// Any value but the default fails the opening.
    Refused,
}

impl Treatment {
    /// The treatment of an option of stores, families or tables. `None` if there is no such option.
    pub fn of(name: &str) -> Option<Treatment> {
        static ALL: LazyLock<BTreeMap<&str, Treatment>> = LazyLock::new(|| {
            let sections = [
                ("Mapped", Treatment::Mapped),
                ("Ignored", Treatment::Ignored),
                ("Refused", Treatment::Refused),
            ];
            let names = |(heading, treatment): (&str, Treatment)| {
                let section = TABLE.split("\n## ").find(|section| section.starts_with(heading));
                let cells = section
                    .unwrap_or_default()
                    .lines()
                    .filter_map(|line| line.strip_prefix('|')?.split('|').next());
                cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).map(move |name| (name, treatment))
            };
            sections.into_iter().flat_map(names).collect()
        });
        ALL.get(name).copied()
    }
}
