//! Tests that stores of the first release open without loss, and stay intact after writes.

use crate::archive::unpack;
use crate::process::{Scratch, esker};

#[test]
fn stores_of_the_first_release_open_whole() {
    let scratch = Scratch::new();
    let files = unpack(scratch.dir.path());
    let stores: Vec<_> = files.iter().filter(|path| path.ends_with("CURRENT")).collect();
    assert_eq!(stores.len(), 8, "{files:?}");
    for store in stores.into_iter().map(|current| current.parent().unwrap()) {
        let db = store.to_str().unwrap();
        // Four stores differ only in the format of their tables, and have the same content.
        let own = store.with_extension("tsv");
        let is_one_of_four = !own.exists();
        let default = if is_one_of_four { scratch.dir.path().join("default.tsv") } else { own };
        let mut keyspaces = vec![("default", std::fs::read_to_string(default).unwrap())];
        if is_one_of_four {
            let second = std::fs::read_to_string(scratch.dir.path().join("second.tsv")).unwrap();
            keyspaces.push(("second", second));
        }
        let is_whole = |what: &str| {
            for (keyspace, content) in &keyspaces {
                let ended = esker(&["scan", "--db", db, "--keyspace", keyspace]);
                let found = ended.text(0);
                assert!(found == *content, "{db}, {keyspace}, {what}: {} lines", found.lines().count());
            }
        };
        is_whole("as it was written");
        esker(&["verify", "--db", db]).text(0);
        esker(&["put", "--db", db, "--keyspace", "third", "key", "value"]).text(0);
        is_whole("opened for writing");
        esker(&["compact", "--db", db]).text(0);
        is_whole("written anew");
        esker(&["verify", "--db", db]).text(0);
    }
}
