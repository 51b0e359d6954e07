//! Expiry times in exports to Redis.

use crate::node::Node;
use crate::process::{Scratch, esker};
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
        assert!(esker(&["scan", "--db", &scratch.db()]).err.contains("expiry times of 2 of"));

        let target = Node::start(&scratch.path("target"), &[]);
        let mut stream = TcpStream::connect(&target.resp).unwrap();
        write!(stream, "{}*1\r\n$4\r\nPING\r\n", export.text(0)).unwrap();
        assert!(BufReader::new(stream).lines().any(|line| line.unwrap() == "+PONG"));
        for (key, time) in [("lasting", "-1"), ("string", FAR), ("list", FAR)] {
            assert_eq!(target.ask(&["PEXPIRETIME", key]), format!(":{time}"), "{key}");
        }
    }
}
