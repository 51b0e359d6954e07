//! Tests that the options which one command sets for a keyspace apply to later commands too.

use crate::node::Node;
use crate::process::{Scratch, data_set, esker};

/// The formats of a store's tables, as `inspect` reports them.
fn formats(db: &str) -> Vec<String> {
    let files = std::fs::read_dir(db).unwrap().map(|entry| entry.unwrap().path());
    let tables = files.filter(|path| path.extension().is_some_and(|e| e == "sst"));
    let said = tables.map(|table| {
        let said = esker(&["inspect", table.to_str().unwrap()]);
        let format = if said.text(0).contains("format plain") { "plain" } else { "other" };
        format.to_owned()
    });
    said.collect()
}

#[test]
fn a_format_chosen_by_load_is_kept_by_compact() {
    let scratch = Scratch::new();
    let db = &scratch.db();
    let data = data_set();
    let load = ["load", "--db", db, "--keyspace", "k", "--table-format", "plain", data.to_str().unwrap()];
    esker(&load).text(0);
    esker(&["put", "--db", db, "a", "b"]).text(0);
    // Without `--options` each line is only a name.
    assert_eq!(esker(&["keyspaces", "--db", db]).text(0), "default\nk\n");
    let options = esker(&["keyspaces", "--db", db, "--options"]);
    assert!(options.text(0).contains("\nk\tformat plain, "), "{options:?}");
    esker(&["compact", "--db", db, "--keyspace", "k"]).text(0);
    let after = formats(db);
    assert!(!after.is_empty() && after.iter().all(|format| format == "plain"), "{after:?}");
    // A changed option applies at once.
    esker(&["compact", "--db", db, "--keyspace", "k", "--table-format", "block", "--compression", "zstd"])
        .text(0);
    assert!(formats(db).iter().all(|format| format == "other"));
    let options = esker(&["keyspaces", "--db", db, "--options"]);
    assert!(options.text(0).contains("\nk\tformat block, compression lz4/lz4/zstd:3, "), "{options:?}");
}

#[test]
fn keyspaces_shows_options_as_text_and_as_objects() {
    let scratch = Scratch::new();
    let db = &scratch.db();
    esker(&["put", "--db", db, "--compression", "none", "a", "b"]).text(0);
    assert_eq!(esker(&["keyspaces", "--db", db, "--json"]).json(0), serde_json::json!(["default"]));
    let all = esker(&["keyspaces", "--db", db, "--options"]);
    assert!(all.text(0).starts_with("default\tformat dict, compression none, filter_bits 10, "), "{all:?}");
    let objects = esker(&["keyspaces", "--db", db, "--options", "--json"]).json(0);
    assert_eq!(objects[0]["name"], "default");
    assert_eq!(objects[0]["compression"], serde_json::json!(["none"]));
    assert_eq!(objects[0]["ttl_seconds"], serde_json::Value::Null);
}

/// The server applies the options that its configuration file gives for a keyspace. The store keeps them when
/// the server later starts without the file.
#[test]
fn the_server_sets_the_layout_by_keyspace() {
    let scratch = Scratch::new();
    let db = &scratch.db();
    let file = scratch.dir.path().join("esker.toml");
    let text =
        "databases = ['default', 'archive']\n[keyspaces.archive]\nformat = 'plain'\ncompression = 'none'\n";
    std::fs::write(&file, text).unwrap();
    for arguments in [&["--config", file.to_str().unwrap()][..], &[]] {
        let node = Node::start(db, arguments);
        assert_eq!(node.ask(&["SET", "key", "value"]), "+OK");
        node.stop();
        let said = esker(&["keyspaces", "--db", db, "--options"]);
        assert!(said.text(0).starts_with("archive\tformat plain, compression none, "), "{said:?}");
    }
}
