//! The commands, flags, metrics and routes that the user docs of 0.1.4 show must all still exist.

use crate::node::Node;
use crate::process::{Scratch, esker};
use std::collections::BTreeSet;

const PROMISED: &str = include_str!("../../../../tests/promise/server.txt");

/// The lines of the list, each with its heading and its words.
fn lines() -> impl Iterator<Item = (&'static str, Vec<&'static str>)> {
    let lines = PROMISED.lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| {
        let (heading, words) = line.split_once(':').unwrap();
        (heading, words.split_whitespace().collect())
    })
}

fn promised(wanted: &str) -> Vec<&'static str> {
    let words: Vec<_> =
        lines().filter(|(heading, _)| *heading == wanted).flat_map(|(_, words)| words).collect();
    assert!(!words.is_empty(), "{wanted}");
    words
}

#[track_caller]
fn assert_has_all(text: &str, wanted: &[&str], place: &str) {
    let words: BTreeSet<&str> = text.split(|c: char| c.is_whitespace() || "{,[]=".contains(c)).collect();
    let missing: Vec<_> = wanted.iter().filter(|word| !words.contains(**word)).collect();
    assert!(missing.is_empty(), "{place} lacks {missing:?}");
}

#[test]
fn each_command_has_its_flags() {
    for (heading, flags) in lines() {
        if let Some(command) = heading.strip_prefix("esker ") {
            let arguments: Vec<&str> = command.split(' ').chain(["--help"]).collect();
            assert_has_all(esker(&arguments).text(0), &flags, heading);
        }
    }
}

#[test]
fn a_node_has_its_commands_metrics_and_routes() {
    let scratch = Scratch::new();
    let backups = scratch.path("backups");
    std::fs::create_dir(&backups).unwrap();
    let node = Node::start(&scratch.db(), &["--backup-to", &backups]);
    assert_eq!(node.ask(&["SET", "k", "v"]), "+OK");
    assert_has_all(&node.ask(&["COMMAND", "LIST"]), &promised("redis"), "COMMAND LIST");
    assert_has_all(&node.http("GET", "/metrics"), &promised("metrics"), "/metrics");
    for route in promised("routes") {
        let answer = node.http("GET", route);
        assert!(!answer.starts_with("HTTP/1.1 404"), "{route}: {answer}");
    }
}
