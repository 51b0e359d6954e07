//! Tests of the rules for the source code: dependencies between modules and crates, file sizes, header lines, `unsafe`, and
//! names.
//!
//! Only rules that a program can check are here. Others, such as comments that give reasons, are checked in reviews.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The modules of the engine, from the lowest to the highest, each with the modules that it may import. Tests may import more.
const ENGINE_IMPORTS: &[(&str, &[&str])] = &[
    ("error", &[]),
    ("sync", &[]),
    ("hooks", &[]),
    ("metrics", &[]),
    ("expiry", &[]),
    ("operator", &[]),
    ("options", &["error", "hooks", "operator"]),
    ("event", &["error"]),
    ("pin", &["sync"]),
    ("fs", &["error", "sync"]),
    ("record", &["error", "fs", "options"]),
    ("wal", &["error", "fs", "options", "record", "sync"]),
    ("memtable", &["error", "pin", "sync"]),
    ("manifest", &["error", "expiry", "fs", "hooks", "options", "record", "sync"]),
    ("tables", &["error", "fs", "manifest", "metrics", "options", "sync"]),
    (
        "read",
        &["error", "expiry", "manifest", "memtable", "metrics", "operator", "options", "sync", "tables"],
    ),
    (
        "compaction",
        &[
            "error", "expiry", "fs", "hooks", "manifest", "memtable", "metrics", "operator", "options",
            "read", "sync", "tables",
        ],
    ),
    (
        "write",
        &[
            "compaction",
            "error",
            "event",
            "expiry",
            "fs",
            "hooks",
            "manifest",
            "memtable",
            "metrics",
            "operator",
            "options",
            "pin",
            "read",
            "record",
            "sync",
            "tables",
            "wal",
        ],
    ),
    (
        "db",
        &[
            "compaction",
            "error",
            "event",
            "expiry",
            "fs",
            "hooks",
            "manifest",
            "memtable",
            "metrics",
            "operator",
            "options",
            "pin",
            "read",
            "record",
            "sync",
            "tables",
            "wal",
            "write",
        ],
    ),
    (
        "testing",
        &[
            "db", "error", "fs", "manifest", "metrics", "options", "record", "wal", "write", "sync",
            "memtable",
        ],
    ),
];

/// The modules of the cluster, in the same form.
const CLUSTER_IMPORTS: &[(&str, &[&str])] = &[
    ("id", &[]),
    ("component", &[]),
    ("random", &[]),
    ("causality", &[]),
    ("ring", &["id"]),
    ("membership", &["causality", "id", "random"]),
    ("consensus", &["causality", "id", "ring"]),
    ("config", &["causality", "ring"]),
    ("store", &["consensus", "causality", "config", "id", "ring"]),
    ("state", &["causality", "id", "ring", "store"]),
    ("request", &["causality", "id", "store"]),
    (
        "message",
        &["consensus", "causality", "id", "membership", "component", "request", "ring", "state", "store"],
    ),
    ("event", &["causality", "id", "message", "request", "store"]),
    ("outbox", &["event", "id", "message", "component", "request", "store"]),
    ("cluster_view", &["causality", "id", "request", "ring", "state", "store"]),
    (
        "replica",
        &[
            "consensus",
            "causality",
            "cluster_view",
            "event",
            "id",
            "message",
            "component",
            "outbox",
            "ring",
            "store",
        ],
    ),
    (
        "handoff",
        &[
            "causality",
            "config",
            "cluster_view",
            "event",
            "id",
            "message",
            "component",
            "outbox",
            "request",
            "store",
        ],
    ),
    (
        "rebuild",
        &[
            "consensus",
            "cluster_view",
            "event",
            "id",
            "message",
            "component",
            "outbox",
            "request",
            "ring",
            "state",
            "store",
        ],
    ),
    (
        "anti_entropy",
        &["causality", "cluster_view", "event", "id", "message", "component", "outbox", "ring", "store"],
    ),
    (
        "settling",
        &[
            "anti_entropy",
            "causality",
            "cluster_view",
            "component",
            "config",
            "event",
            "id",
            "outbox",
            "store",
        ],
    ),
    (
        "formation",
        &[
            "causality",
            "config",
            "event",
            "id",
            "membership",
            "message",
            "component",
            "outbox",
            "random",
            "request",
            "ring",
            "state",
            "store",
        ],
    ),
    (
        "coordinator",
        &[
            "consensus",
            "causality",
            "config",
            "cluster_view",
            "event",
            "handoff",
            "id",
            "message",
            "component",
            "outbox",
            "replica",
            "request",
            "ring",
            "store",
        ],
    ),
    (
        "node",
        &[
            "anti_entropy",
            "causality",
            "config",
            "coordinator",
            "cluster_view",
            "event",
            "formation",
            "handoff",
            "id",
            "membership",
            "message",
            "component",
            "outbox",
            "random",
            "rebuild",
            "replica",
            "request",
            "ring",
            "settling",
            "state",
            "store",
        ],
    ),
];

/// The source directories, each with its table of imports.
const IMPORT_TABLES: &[(&str, ImportTable)] =
    &[("src/engine/", ENGINE_IMPORTS), ("src/cluster/", CLUSTER_IMPORTS)];

/// Modules, each with those that it may import.
type ImportTable = &'static [(&'static str, &'static [&'static str])];

/// The crates of the workspace, each with those that its production code may use.
const CRATES: &[(&str, &[&str])] = &[
    ("formats/table", &[]),
    ("formats/block", &["esker-table"]),
    ("formats/plain", &["esker-table"]),
    ("formats/conformance", &["esker-table"]),
    ("src/engine", &["esker-table", "esker-format-block", "esker-format-plain"]),
    ("src/cluster", &["esker"]),
    ("src/server", &["esker", "esker-cluster", "esker-redis", "esker-tools"]),
    ("src/redis", &["esker"]),
    ("src/tools", &["esker"]),
    // This example must use only published crates.
    ("examples/third-party-format", &["esker", "esker-table"]),
];

/// The only files with `unsafe` code. Each explains at its top why that is sound.
const UNSAFE_FILES: &[&str] = &[
    "formats/table/codec/lz4.rs",
    "formats/table/slice.rs",
    "src/engine/fs/mapped_log.rs",
    "src/engine/fs/mmap.rs",
    "src/engine/fs/system.rs",
    "src/engine/memtable/arena.rs",
    "src/engine/pin.rs",
];

/// Tests and benchmarks with `unsafe` code. Each has its own reason.
const UNSAFE_TEST_FILES: &[&str] = &["benches/peers/peer/lmdb.rs", "tests/support/counting.rs"];

/// Names without a meaning.
const BANNED_NAMES: &[&str] =
    &["utils", "util", "common", "helpers", "helper", "misc", "manager", "shared", "lib2", "types"];

/// The most lines in a file, without the tests at its end.
const MAX_LINES: usize = 650;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize().unwrap()
}

/// The first words of generated files, to which the rules do not apply.
const GENERATED: &str = "// Generated from ";

/// All Rust files that are not generated, relative to the root.
fn sources() -> Vec<(String, String)> {
    let root = root();
    let mut found = Vec::new();
    let mut folders: Vec<PathBuf> =
        ["formats", "src", "benches", "fuzz", "tests", "examples"].iter().map(|f| root.join(f)).collect();
    while let Some(folder) = folders.pop() {
        let Ok(entries) = fs::read_dir(&folder) else { continue };
        for entry in entries {
            let path = entry.unwrap().path();
            if path.is_dir() {
                if path.file_name().is_some_and(|name| name != "target") {
                    folders.push(path);
                }
            } else if path.extension().is_some_and(|e| e == "rs") {
                let name = path.strip_prefix(&root).unwrap().to_string_lossy().replace('\\', "/");
                let text = fs::read_to_string(&path).unwrap();
                if !text.starts_with(GENERATED) {
                    found.push((name, text));
                }
            }
        }
    }
    assert!(found.len() > 60, "only {} files found below {}", found.len(), root.display());
    found.sort();
    found
}

/// The part of a file before its tests.
fn production(text: &str) -> &str {
    let test = [
        "\n#[cfg(test)]\nmod tests {",
        "\n#[cfg(all(test, not(loom)))]\nmod",
        "\n#[cfg(all(test, loom))]\nmod",
    ];
    let end = test.iter().filter_map(|mark| text.find(mark)).min().unwrap_or(text.len());
    &text[..end]
}

fn is_test_file(name: &str) -> bool {
    let file = name.rsplit('/').next().unwrap();
    file.contains("test") || name.starts_with("tests/") || name.contains("/tests/") || name.contains("/loom")
}

/// The modules of the engine that a line of code imports.
fn imported_modules(line: &str) -> Vec<String> {
    let code = line.split("//").next().unwrap();
    let mut modules = Vec::new();
    for (at, _) in code.match_indices("crate::") {
        let rest = &code[at + "crate::".len()..];
        if let Some(list) = rest.strip_prefix('{') {
            // Of `use crate::{error::Error, fs::Env}` only the first level matters. rustfmt puts deeper levels on lines of their
            // own.
            for item in list.split(',') {
                modules.push(item.trim().split("::").next().unwrap().to_owned());
            }
        } else {
            modules.push(rest.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect());
        }
    }
    modules
}

#[test]
fn modules_import_only_lower_ones() {
    let mut wrong = Vec::new();
    for (name, text) in sources() {
        let directory =
            IMPORT_TABLES.iter().find_map(|(directory, table)| Some((name.strip_prefix(directory)?, *table)));
        let Some((inside, table)) = directory else { continue };
        let known: BTreeSet<&str> = table.iter().map(|(module, _)| *module).collect();
        let is_outside = ["tests/", "examples/"].iter().any(|folder| inside.starts_with(folder));
        if inside == "lib.rs" || is_outside || is_test_file(&name) {
            continue;
        }
        let module = inside.split('/').next().unwrap().trim_end_matches(".rs");
        let Some((_, below)) = table.iter().find(|(r, _)| *r == module) else {
            wrong.push(format!(
                "{name}: the module `{module}` is not in the import table; add it in this test"
            ));
            continue;
        };
        for (number, line) in production(&text).lines().enumerate() {
            for named in imported_modules(line) {
                if known.contains(named.as_str()) && named != module && !below.contains(&named.as_str()) {
                    wrong.push(format!("{name}:{}: `{module}` must not import `{named}`", number + 1));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_module_table_has_no_cycles() {
    for (table, (module, below)) in
        IMPORT_TABLES.iter().flat_map(|(_, table)| table.iter().map(move |row| (table, row)))
    {
        let mut seen = BTreeSet::new();
        let mut open: Vec<&str> = below.to_vec();
        while let Some(next) = open.pop() {
            assert_ne!(next, *module, "`{module}` is below itself");
            if seen.insert(next) {
                let (_, further) = table.iter().find(|(r, _)| *r == next).unwrap();
                open.extend(*further);
            }
        }
    }
}

#[test]
fn crates_use_only_what_lies_below() {
    for (folder, allowed) in CRATES {
        let manifest = fs::read_to_string(root().join(folder).join("Cargo.toml")).unwrap();
        let mut section = "";
        for line in manifest.lines() {
            if line.starts_with('[') {
                section = line;
            }
            let name = line.split(['.', ' ', '=']).next().unwrap();
            if section == "[dependencies]" && name.starts_with("esker") {
                assert!(allowed.contains(&name), "{folder} must not depend on {name}");
            }
        }
    }
}

#[test]
fn every_file_says_what_it_is() {
    let silent: Vec<String> = sources()
        .into_iter()
        .filter(|(_, text)| !text.starts_with("//!") && !text.starts_with("#!["))
        .map(|(name, _)| name)
        .collect();
    assert!(silent.is_empty(), "these files do not begin with `//!`: {silent:?}");
}

#[test]
fn files_stay_small() {
    let large: Vec<String> = sources()
        .into_iter()
        .filter(|(name, _)| !is_test_file(name))
        .map(|(name, text)| (production(&text).lines().count(), name))
        .filter(|(lines, _)| *lines > MAX_LINES)
        .map(|(lines, name)| format!("{name}: {lines} lines"))
        .collect();
    assert!(large.is_empty(), "split these by idea: {large:?}");
}

#[test]
fn unsafe_stays_in_its_files() {
    let mut wrong = Vec::new();
    for (name, text) in sources() {
        if UNSAFE_FILES.contains(&name.as_str()) || UNSAFE_TEST_FILES.contains(&name.as_str()) {
            continue;
        }
        for (number, line) in text.lines().enumerate() {
            let code = line.split("//").next().unwrap();
            let marks = ["unsafe {", "unsafe fn", "unsafe impl", "allow(unsafe_code)"];
            if marks.iter().any(|mark| code.contains(mark)) && !name.starts_with("tests/architecture/") {
                wrong.push(format!("{name}:{}", number + 1));
            }
        }
    }
    assert!(wrong.is_empty(), "`unsafe` outside of its files: {wrong:?}");
    for name in UNSAFE_FILES {
        assert!(root().join(name).exists(), "{name} is gone: take it off the list");
    }
}

#[test]
fn names_say_something() {
    let empty: Vec<String> = sources()
        .into_iter()
        .map(|(name, _)| name)
        .filter(|name| name.split('/').any(|part| BANNED_NAMES.contains(&part.trim_end_matches(".rs"))))
        .collect();
    assert!(empty.is_empty(), "these names say nothing: {empty:?}");
}

#[test]
fn nothing_is_left_undone() {
    let mut left = Vec::new();
    for (name, text) in sources() {
        if name.starts_with("tests/architecture/") {
            continue;
        }
        for (number, line) in text.lines().enumerate() {
            if ["todo!(", "unimplemented!(", "dbg!(", "FIXME", "XXX", "#[ignore"]
                .iter()
                .any(|mark| line.contains(mark))
            {
                left.push(format!("{name}:{}", number + 1));
            }
        }
    }
    assert!(left.is_empty(), "left undone: {left:?}");
}
