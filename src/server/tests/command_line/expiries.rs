//! Expiry times in exports to Redis and to other stores.

use crate::node::Node;
use crate::process::{Scratch, esker, esker_with};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

const FAR: &str = "4102444800123";

#[test]
fn an_export_of_a_plain_or_replicated_keyspace_keeps_expiries() {
    for scratch in [Scratch::with_pairs(b"plain\tpair\n"), Scratch::new()] {
        let source = Node::start(&scratch.db(), &[]);
        source.ask(&["SET", "lasting", "v"]);
        source.ask(&["SET", "string", "v", "PXAT", FAR]);
        source.ask(&[&["RPUSH", "list"][..], &["element"; 1000]].concat());
        source.ask(&["PEXPIREAT", "list", FAR]);
        source.stop();
        let export = esker(&["scan", "--db", &scratch.db(), "--format", "resp"]);
        assert_eq!(export.err, "");
        for format in ["tsv", "jsonl"] {
            let (file, copy) = (scratch.path("pairs"), scratch.path(format));
            std::fs::write(&file, esker(&["scan", "--db", &scratch.db(), "--format", format]).text(0))
                .unwrap();
            esker(&["load", "--db", &copy, &file]).text(0);
            assert_times(&Node::start(&copy, &[]));
        }

        let target = Node::start(&scratch.path("target"), &[]);
        let mut stream = TcpStream::connect(&target.resp).unwrap();
        write!(stream, "{}*1\r\n$4\r\nPING\r\n", export.text(0)).unwrap();
        assert!(BufReader::new(stream).lines().any(|line| line.unwrap() == "+PONG"));
        assert_times(&target);
    }
}

fn assert_times(node: &Node) {
    for (key, time) in [("lasting", "-1"), ("string", FAR), ("list", FAR)] {
        assert_eq!(node.ask(&["PEXPIRETIME", key]), format!(":{time}"), "{key}");
    }
    assert_eq!(node.ask(&["LLEN", "list"]), ":1000");
}

#[test]
fn a_time_in_json_survives_chosen_fields_and_is_never_taken_in_seconds() {
    let scratch = Scratch::new();
    let load = |time: &str| {
        let line = format!(r#"{{"id":"k","name":"v","expires_at_millis":{time}}}"#);
        esker_with(&["load", "--db", &scratch.db(), "--key=id", "--value=name", "-"], line.as_bytes())
    };
    load(FAR).text(0);
    assert!(load(&FAR[..10]).sentence(2).contains("milliseconds"));
    assert_eq!(esker(&["scan", "--db", &scratch.db()]).text(0), format!("k\tv\\@{FAR}\n"));
}
