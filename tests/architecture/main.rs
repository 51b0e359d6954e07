//! Tests of the rules for the source code: dependencies between modules and crates, header lines, `unsafe`,
//! and names.
//!
//! Only rules that a program can check are here. Others, such as comments that give reasons, are checked in
//! reviews.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

mod floors;
mod imports;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// The crates of the workspace, each with those that its production code may use.
const CRATES: &[(&str, &[&str])] = &[
    ("formats/table", &[]),
    ("formats/block", &["esker-table"]),
    ("formats/plain", &["esker-table"]),
    ("formats/leveldb", &["esker-table"]),
    ("formats/rocksdb", &["esker-table", "esker-format-leveldb"]),
    ("formats/conformance", &["esker-table"]),
    (
        "src/engine",
        &[
            "esker-table",
            "esker-format-block",
            "esker-format-plain",
            "esker-format-leveldb",
            "esker-format-rocksdb",
        ],
    ),
    ("src/migrate", &["esker", "esker-table", "esker-format-leveldb", "esker-format-rocksdb"]),
    ("src/rocksdb", &["esker", "esker-table", "esker-format-rocksdb", "esker-migrate"]),
    ("src/librocksdb", &["esker", "esker-rocksdb"]),
    ("src/cluster", &["esker"]),
    (
        "src/server",
        &[
            "esker",
            "esker-cluster",
            "esker-migrate",
            "esker-redis",
            "esker-replicated",
            "esker-s3",
            "esker-table",
            "esker-tools",
        ],
    ),
    ("src/replicated", &["esker", "esker-cluster", "esker-redis"]),
    ("src/redis", &["esker"]),
    ("src/s3", &["esker"]),
    ("src/tools", &["esker"]),
    // This example must use only published crates.
    ("examples/third-party-format", &["esker-format-block", "esker-table"]),
    ("examples/whole-table-format", &["esker", "esker-table"]),
];

/// The only files with `unsafe` code. Each explains at its top why that is sound.
const UNSAFE_FILES: &[&str] = &[
    "formats/table/codec/lz4.rs",
    "formats/table/codec/short_checksums.rs",
    "formats/table/slice.rs",
    "src/engine/fork.rs",
    "src/engine/fs/mapped_log.rs",
    "src/engine/fs/mmap.rs",
    "src/engine/fs/ready_pages.rs",
    "src/engine/fs/simulated/pages.rs",
    "src/engine/fs/system.rs",
    "src/engine/memtable/arena.rs",
    "src/engine/memtable/arena/modelled.rs",
    "src/engine/pin.rs",
    "src/engine/write/log/lease.rs",
    "src/engine/write/loom_tests/pages.rs",
    "src/librocksdb/boundary.rs",
    "src/librocksdb/callbacks.rs",
    "src/librocksdb/listeners.rs",
    "src/librocksdb/oxigraph.rs",
    "src/librocksdb/unserved.rs",
];

/// Tests and benchmarks with `unsafe` code. Each has its own reason.
const UNSAFE_TEST_FILES: &[&str] = &[
    "benches/peers/peer/lmdb.rs",
    "src/librocksdb/tests/loans.rs",
    "src/rocksdb/tests/forks.rs",
    "tests/store/forks.rs",
    "tests/stress/rot/kernel.rs",
    "tests/support/counting.rs",
];

/// Names without a meaning.
const BANNED_NAMES: &[&str] =
    &["utils", "util", "common", "helpers", "helper", "misc", "manager", "shared", "lib2", "types"];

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
        "\n#[cfg(test)]\n#[cfg(not(loom))]\nmod tests {",
        "\n#[cfg(all(test, not(loom)))]\nmod",
        "\n#[cfg(all(test, loom))]\nmod",
    ];
    let end = test.iter().filter_map(|mark| text.find(mark)).min().unwrap_or(text.len());
    &text[..end]
}

fn is_test_file(name: &str) -> bool {
    let file = name.rsplit('/').next().unwrap();
    file.split(['_', '.']).any(|word| word.starts_with("test"))
        || name.starts_with("tests/")
        || name.contains("/test")
        || name.contains("/loom")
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

/// Rustfmt leaves comments alone. Examples, diagrams and the rows of tables cannot be wrapped.
#[test]
fn comments_are_no_wider_than_code() {
    let settings = fs::read_to_string(root().join("rustfmt.toml")).unwrap();
    let width: usize =
        settings.lines().find_map(|line| line.strip_prefix("max_width = ")?.parse().ok()).unwrap();
    let mut wide = Vec::new();
    for (name, text) in sources() {
        let mut is_fenced = false;
        for (line, number) in text.lines().zip(1..) {
            let Some(comment) = line.trim_start().strip_prefix("//") else { continue };
            let words = comment.trim_start_matches(['/', '!', ' ']);
            if words.starts_with("```") {
                is_fenced = !is_fenced;
            }
            if !is_fenced && !words.starts_with('|') && line.chars().count() > width {
                wide.push(format!("{name}:{number}"));
            }
        }
    }
    assert!(wide.is_empty(), "wrap these comments at {width} columns: {wide:?}");
}

/// Such a file would be compiled twice, against two sets of neighbours, and be missing from a package.
#[test]
fn no_module_comes_from_another_crate() {
    let package =
        |file: &Path| file.ancestors().find(|dir| dir.join("Cargo.toml").exists()).unwrap().to_owned();
    for (name, text) in sources() {
        let file = root().join(&name);
        for rest in text.lines().filter_map(|line| line.trim_start().strip_prefix("#[path = \"")) {
            let module = file.with_file_name(rest.trim_end_matches("\"]")).canonicalize().unwrap();
            assert_eq!(package(&module), package(&file), "{name} includes {}", module.display());
        }
    }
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

/// `expiry.rs` beside `expiring.rs` leaves a reader to guess.
#[test]
fn no_two_names_in_a_folder_differ_only_by_an_ending() {
    let mut seen = BTreeMap::new();
    for (name, _) in sources().iter().filter(|(name, _)| name.starts_with("src/") && !is_test_file(name)) {
        let module = name.trim_end_matches(".rs").trim_end_matches("/mod");
        let stem =
            ["ies", "ing", "ed", "es", "e", "s", "y"].iter().find_map(|ending| module.strip_suffix(ending));
        if let Some(other) = seen.insert(stem.unwrap_or(module).to_owned(), name.clone()) {
            panic!("{other} and {name}: name each for its job");
        }
    }
}

#[test]
fn links_of_the_manual_lead_to_files() {
    let mut dead = Vec::new();
    let folders =
        ["docs", "docs/library", "docs/server"].map(|name| fs::read_dir(root().join(name)).unwrap());
    let pages = folders.into_iter().flatten().map(|entry| entry.unwrap().path());
    for page in pages
        .chain([root().join("README.md")])
        .filter(|path| path.extension().is_some_and(|kind| kind == "md"))
    {
        for link in fs::read_to_string(&page).unwrap().split("](").skip(1) {
            let file = link.split([')', '#']).next().unwrap();
            if !file.contains("://") && !page.with_file_name(file).exists() {
                dead.push(format!("{}: {file}", page.display()));
            }
        }
    }
    assert!(dead.is_empty(), "{}", dead.join("\n"));
}

#[test]
fn nothing_is_left_undone() {
    let mut left = Vec::new();
    for (name, text) in sources() {
        if name.starts_with("tests/architecture/") {
            continue;
        }
        for (number, line) in text.lines().enumerate() {
            if ["todo!(", "unimplemented!(", "dbg!(", "FIXME", "XXX", "#[ignore]"]
                .iter()
                .any(|mark| line.contains(mark))
            {
                left.push(format!("{name}:{}", number + 1));
            }
        }
    }
    assert!(left.is_empty(), "left undone: {left:?}");
}
