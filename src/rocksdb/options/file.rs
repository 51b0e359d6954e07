//! [`OptionsFile`]: options in a file, one a line, under a heading for the store and one for each family.

use super::{Options, Treatment};
use crate::status::{Code, Result, Status};
use std::fmt::Write;
use std::path::Path;

/// What a file may have beside options, and the options that name objects of the program. That sets them
/// itself.
const SKIPPED: [&str; 6] = [
    "rocksdb_version",
    "options_file_version",
    "compaction_filter",
    "compaction_filter_factory",
    "merge_operator",
    "prefix_extractor",
];

impl Options {
    /// Reads the options of a store and of its families from a file in RocksDB's form. `InvalidArgument`
    /// names each line that is wrong, or has an unknown option without `skips_unknown`.
    pub fn load(path: &Path, skips_unknown: bool) -> Result<(Options, Vec<(String, Options)>)> {
        let bytes = std::fs::read(path).map_err(Status::io(path, "read"))?;
        let text = String::from_utf8_lossy(&bytes);
        let lines = Vec::from_iter(text.trim_start_matches('\u{feff}').lines().map(without_comment));
        let wrong =
            |line, what: &str| Code::InvalidArgument.with(format!("{}, line {line}: {what}", path.display()));
        if !lines.contains(&"[DBOptions]") {
            return Err(wrong(1, "the heading `[DBOptions]` is missing, or the file is not in UTF-8"));
        }
        let odd = lines.iter().zip(1..).filter(|(line, _)| !is_statement(line));
        let mut errors = Vec::from_iter(odd.map(|(_, line)| {
            wrong(line, "write `name=value`, or a heading such as `[CFOptions \"default\"]`")
        }));
        let file = OptionsFile::read(lines.into_iter(), |line, name, status| {
            let is_skipped = SKIPPED.contains(&name) || (skips_unknown && Treatment::of(name).is_none());
            if !is_skipped {
                errors.push(wrong(line, &status.message));
            }
        });
        errors.truncate(MAX_ERRORS);
        Status::join(errors).map(|()| (file.store, file.families))
    }
}

const MAX_ERRORS: usize = 10;

/// The option whose value has escapes, as the names of families do. Its delimiter may be any text.
const ESCAPED: &str = "merge_operator";

/// These allow one take-over, so they are not recorded.
const CONSENTS: [&str; 2] = ["esker_accept_loss", "esker_take_over"];

fn escape(text: &str) -> String {
    text.replace('\\', "\\\\").replace('\n', "\\n")
}

fn unescape(text: &str) -> String {
    let part = |part: &str| part.replace("\\n", "\n").replace("\\r", "\r").replace('\\', "");
    Vec::from_iter(text.split("\\\\").map(part)).join("\\")
}

fn without_comment(line: &str) -> &str {
    let start = line.match_indices('#').map(|(at, _)| at).find(|&at| !line[..at].ends_with('\\'));
    line[..start.unwrap_or(line.len())].trim()
}

/// After a heading that is not understood, options would go to the wrong family.
fn is_statement(line: &str) -> bool {
    match line {
        "" | "[Version]" | "[DBOptions]" => true,
        _ if line.starts_with("[CFOptions \"") || line.starts_with("[TableOptions/") => line.ends_with("\"]"),
        _ => line.contains('='),
    }
}

/// The options that a store was last opened with. RocksDB's files `OPTIONS-N` have this form too.
#[derive(Debug, Default)]
pub(crate) struct OptionsFile {
    pub(crate) identity: String,
    /// Whether the store is as a take-over has left it. The first opening replaces this by `taken_over_at`.
    pub(crate) is_just_taken_over: bool,
    /// The sequence number at the end of the take-over, which may use some numbers itself.
    pub(crate) taken_over_at: Option<u64>,
    /// The sequence number of RocksDB's last write.
    pub(crate) last_of_rocksdb: Option<u64>,
    pub(crate) store: Options,
    pub(crate) families: Vec<(String, Options)>,
}

impl OptionsFile {
    /// Skips what it does not understand, such as the names of the program's own objects.
    pub(crate) fn parse(text: &str) -> OptionsFile {
        OptionsFile::read(text.lines(), |_, _, _| ())
    }

    /// Calls `wrong` with the number of the line, the name and the error of each option that it skips.
    fn read<'a>(
        lines: impl Iterator<Item = &'a str>,
        mut wrong: impl FnMut(usize, &str, Status),
    ) -> OptionsFile {
        let mut file = OptionsFile::default();
        for (line, number) in lines.map(str::trim).zip(1..) {
            if let Some(name) = line.strip_prefix("[CFOptions \"").and_then(|rest| rest.strip_suffix("\"]")) {
                file.families.push((unescape(name), Options::default()));
            } else if let Some(identity) = line.strip_prefix("identity=") {
                identity.clone_into(&mut file.identity);
            } else if line == "taken_over" {
                file.is_just_taken_over = true;
            } else if let Some(seqno) = line.strip_prefix("taken_over_at=") {
                file.taken_over_at = seqno.parse().ok();
            } else if let Some(seqno) = line.strip_prefix("last_of_rocksdb=") {
                file.last_of_rocksdb = seqno.parse().ok();
            } else if line == "allow_2pc=true" {
                // RocksDB writes this for every store with pessimistic transactions. `prepare` is refused by
                // itself.
            } else if let Some((name, value)) = line.split_once('=') {
                let options = file.families.last_mut().map_or(&mut file.store, |(_, options)| options);
                // RocksDB escapes paths too. Only Esker's files have an identity.
                let is_escaped =
                    name.trim() == ESCAPED || (name.trim() == "wal_dir" && file.identity.is_empty());
                let value = if is_escaped { &unescape(value) } else { value };
                if let Err(status) = options.set_checked(name.trim(), value.trim()) {
                    wrong(number, name.trim(), status);
                }
            }
        }
        file
    }

    pub(crate) fn text(&self) -> String {
        let mut text = format!("identity={}\n", self.identity);
        text.extend(self.taken_over_at.map(|seqno| format!("taken_over_at={seqno}\n")));
        text.extend(self.last_of_rocksdb.map(|seqno| format!("last_of_rocksdb={seqno}\n")));
        let families =
            self.families.iter().map(|(name, options)| (format!("CFOptions \"{}\"", escape(name)), options));
        for (heading, options) in [("DBOptions".to_owned(), &self.store)].into_iter().chain(families) {
            let _ = writeln!(text, "[{heading}]");
            for (name, value) in options.values() {
                let value = if name == ESCAPED { &escape(value) } else { value };
                if !CONSENTS.contains(&name) && !value.contains('\n') {
                    let _ = writeln!(text, "{name}={value}");
                }
            }
        }
        text
    }
}
