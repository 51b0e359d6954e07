//! The public methods and options of the engine, read from its source. The stress test must call each one
//! that is not excused here. So a new feature fails the test until it meets all the others.

use std::collections::BTreeSet;
use std::path::Path;

/// What changes no store and is no option of one: types, and their methods or `*` for all of them.
const CHANGES_NOTHING: &[(&str, &str)] = &[
    (
        "Db",
        "builder is_stalled keyspace keyspaces max_batch_bytes memory_usage path recovery seqno snapshot stats subscriptions verify",
    ),
    (
        "Keyspace",
        "approximate_size compaction_due estimate id keyspace_stats kind name operator_name options unreadable_tables view with",
    ),
    ("Keyspace", "cursor_within cursor_beside"),
    ("Keyspace Scoped Typed", "fetch"),
    ("Fetch TypedFetch", "if_ready"),
    ("Keyspace Typed", "contains_key first last multi_get"),
    ("Keyspace Typed Snapshot Transaction", "get prefix range"),
    ("Keyspace Typed Snapshot", "cursor iter keys"),
    ("Keyspace Typed Transaction", "get_expiring"),
    ("Typed", "approximate_len assume decode exact_prefix raw raw_range with"),
    ("Snapshot", "has_changed seqno"),
    ("Snapshot Transaction", "keyspace"),
    ("Transaction Scoped Typed", "get_for_update lock"),
    ("Typed IngestWriter WriteBatch", "is_empty len"),
    ("WriteBatch", "byte_len keyspace operations"),
    (
        "Builder ContinuousOptions KeyspaceOptions ReadOptions RepairOptions TransactionOptions WriteBatch",
        "new",
    ),
    ("Backups", "complete generation numbers open open_in open_node verify with_spool"),
    ("Changes", "next_async next_timeout position"),
    ("Commit", "poll seqno"),
    ("BackupPlace", "directory on_progress"),
    ("Pool", "used_bytes"),
    ("Builder", "has_encryption_key"),
    ("MasterKey", "from_file"),
    ("encryption", "encryptions"),
    ("error", "shown"),
    ("retention", "seqno_at"),
    ("store", "store_files_among"),
    ("tools", "inspect"),
    // Reads.
    ("Readable Cursor Pages Pairs Position Range TransactionRange TypedCursor View InspectOptions", "*"),
    // Plain values.
    (
        "BackupCheck ByLevel ChangeKind CompactionStrategy Counter EncryptionStats Error KeyWriter RepairReport Set VerifyReport",
        "*",
    ),
    // Traits that the engine calls.
    ("AnyKeyspace AsKey Key Prefix PrefixRange Sealed Value Env DirLock ReadyPages WritableFile", "*"),
    ("Bucket Collector CollectorFactory CompactionFilter EventListener Fold KeyWrapper MergeOperator", "*"),
    // The lock table that `esker-rocksdb` keeps beside a store.
    ("KeyLocks LockOwner Origin", "*"),
    // Tools for tests.
    ("Fault HeldSyncs Op SimEnv fs metrics testing", "*"),
];

/// What the cases reach through another name: `WriteOptions::new`, `RepairOptions::table_format`, and all
/// methods of `Atomic`.
const REACHED_INDIRECTLY: &[(&str, &str)] =
    &[("WriteOptions", "durability"), ("RepairOptions", "formats"), ("Atomic", "atomically")];

/// What needs something that no case has, and the suite that tests it instead.
const TESTED_ELSEWHERE: &[(&str, &str)] = &[
    // A damaged table: `corruption`.
    ("Keyspace", "give_up_unreadable"),
    // The files of another engine: `command_line`.
    ("Builder", "open_assembled open_assembled_in"),
    ("KeyspaceParts TablePart", "*"),
    // The maps of a process: `maps`, of `esker-rocksdb`.
    ("Builder", "log_io"),
    // Several stores: `histories`.
    ("Backups", "accept_loss check_key histories remove_many restore_history"),
    // The clients of a server: the tests of `esker-redis`.
    ("Keyspace", "pending_sync"),
    // A store that promises less: `faults`.
    ("Builder", "without_timed_syncs"),
    // A cluster: `cluster`.
    ("Backups", "restore_node"),
    ("BackupSource ClusterBackup", "*"),
];

/// The names, as `Type::method`, that the cases must call.
pub(crate) fn required() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    collect(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../src/engine"), "esker", &mut names);
    for (owners, methods) in [CHANGES_NOTHING, REACHED_INDIRECTLY, TESTED_ELSEWHERE].concat() {
        for (owner, method) in
            owners.split(' ').flat_map(|owner| methods.split(' ').map(move |method| (owner, method)))
        {
            let before = names.len();
            names.retain(|name| {
                !name
                    .split_once("::")
                    .is_some_and(|name| name.0 == owner && (method == "*" || method == name.1))
            });
            assert!(names.len() < before, "the engine has no {owner}::{method}");
        }
    }
    names
}

/// `module` is the owner of free functions: the uppermost module of their file.
fn collect(dir: &Path, module: &str, names: &mut BTreeSet<String>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let module = if module == "esker" { path.file_stem().unwrap().to_str().unwrap() } else { module };
        if path.is_dir() {
            collect(&path, module, names);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            names.extend(public_names(&std::fs::read_to_string(&path).unwrap(), module));
        }
    }
}

/// Relies on rustfmt's layout, and on the lint `unreachable_pub`: what says `pub` is public.
fn public_names(source: &str, module: &str) -> Vec<String> {
    let (mut names, mut owner, mut marks) = (Vec::new(), module, FUNCTIONS);
    for line in source.lines() {
        if let Some(rest) = line.trim_start().strip_prefix("impl") {
            owner = word(after_generics(rest));
        } else if let Some(rest) = line.strip_prefix("pub trait ") {
            (owner, marks) = (word(rest), &["fn "]);
        } else if let Some(rest) =
            line.strip_prefix("pub struct ").filter(|rest| word(rest).ends_with("Options"))
        {
            (owner, marks) = (word(rest), &["pub "]);
        } else if let Some(rest) = marks.iter().find_map(|mark| line.trim_start().strip_prefix(mark))
            && !word(rest).is_empty()
        {
            names.push(format!("{owner}::{}", word(rest)));
        }
        if !line.starts_with(' ') && line.ends_with(['}', ';']) {
            (owner, marks) = (module, FUNCTIONS);
        }
    }
    names
}

const FUNCTIONS: &[&str] = &["pub fn ", "pub const fn ", "pub async fn "];

fn word(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or("")
}

fn after_generics(text: &str) -> &str {
    let mut depth = 0;
    let ends = |c: char| {
        depth += i32::from(c == '<') - i32::from(c == '>');
        depth == 0 && c == ' '
    };
    text.split_once(ends).map_or("", |(_, rest)| rest)
}

#[test]
fn methods_of_all_forms_are_found() {
    let required = required();
    for name in
        ["Db::sync", "Typed::put", "Atomic::pop_first", "KeyspaceOptions::block_bytes", "tools::repair"]
    {
        assert!(required.contains(name), "{name} is not among {required:?}");
    }
}

/// The files whose enums are values of options.
const FILES_OF_OPTIONS: [&str; 2] = ["../src/engine/options.rs", "../src/engine/in_memory/mod.rs"];

#[test]
fn the_cases_know_every_variant_of_an_option() {
    let read = |path| std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap();
    let cases = read("support/settings.rs") + &read("support/run/in_memory.rs");
    for source in FILES_OF_OPTIONS.map(read) {
        assert!(source.contains("\npub enum "));
        for rest in source.split("\npub enum ").skip(1) {
            let body = rest.lines().take_while(|line| *line != "}");
            let variants = body.filter_map(|line| line.strip_prefix("    ")).map(word);
            for variant in variants.filter(|variant| !variant.is_empty()) {
                let name = format!("{}::{variant}", word(rest));
                assert!(cases.contains(&name), "no case draws {name}");
            }
        }
    }
}
