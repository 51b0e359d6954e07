//! The commands on an encrypted store.

use crate::archive::unpack_archive;
use crate::process::{Ended, Scratch, esker, file_of, picture};
use esker::layers::random::Random;
use std::fs;

const SECRET: &str = "a secret value";

/// Runs a command line in which `@name` is a path in the scratch directory. The files `old` and `new` there
/// hold keys.
fn run(scratch: &Scratch, line: &str) -> Ended {
    let digits: String = Random::new(1).bytes(32).iter().map(|byte| format!("{byte:02x}")).collect();
    fs::write(scratch.path("old"), digits + "\n").unwrap();
    fs::write(scratch.path("new"), Random::new(2).bytes(32)).unwrap();
    let word = |word: &str| word.strip_prefix('@').map_or(word.to_owned(), |name| scratch.path(name));
    esker(&Vec::from_iter(Vec::from_iter(line.split(' ').map(word)).iter().map(String::as_str)))
}

fn reveals(dir: &str) -> bool {
    picture(dir).iter().any(|(_, bytes)| bytes.windows(SECRET.len()).any(|part| part == SECRET.as_bytes()))
}

#[test]
fn a_store_is_encrypted_copied_and_gets_a_new_key() {
    let scratch = Scratch::with_pairs(format!("card\t{SECRET}\n").as_bytes());
    let run = |line: &str| run(&scratch, line);
    assert!(reveals(&scratch.db()));
    assert!(run("get --db @db --key-file @old card").sentence(2).contains("esker encrypt"));
    assert!(run("encrypt --db @db").sentence(2).contains("--key-file"));
    assert_eq!(run("encrypt --db @db --key-file @old --json").json(0)["has_plain_files"], false);
    assert!(!reveals(&scratch.db()));

    let commands = [
        "get card",
        "put k v",
        "scan",
        "stats",
        "verify",
        "compact",
        "repair",
        "keyspaces",
        "keys retire",
        "backup create @backups",
    ];
    for command in commands {
        let before = picture(&scratch.db());
        assert!(
            run(&format!("{command} --db @db")).sentence(2).ends_with("give its key with --key-file"),
            "{command}"
        );
        assert!(
            run(&format!("{command} --db @db --key-file @new"))
                .sentence(2)
                .contains("does not open this store"),
            "{command}"
        );
        assert!(picture(&scratch.db()) == before, "{command}");
        run(&format!("{command} --db @db --key-file @old")).text(0);
    }
    let table = file_of(&scratch.db(), |name| name.ends_with(".sst"));
    assert!(run(&format!("inspect --entries {}", table.display())).sentence(2).contains("--key-file"));
    assert!(run(&format!("inspect --entries --key-file @old {}", table.display())).text(0).contains(SECRET));

    run("keys change --db @db --key-file @old --new-key-file @new").text(0);
    assert!(run("stats --db @db --key-file @new").text(0).contains("old keys: 1"));
    assert_eq!(run("keys retire --db @db --key-file @old --key-file @new --json").json(0)["old_keys"], 0);
    run("checkpoint --db @db --key-file @new @copy").text(0);
    run("backup verify @backups").text(0);
    run("restore --db @restored @backups").text(0);
    for (store, key) in [("db", "new"), ("copy", "new"), ("restored", "old")] {
        assert!(run(&format!("get --db @{store} --key-file @{key} card")).text(0).contains(SECRET));
        assert!(!reveals(&scratch.path(store)));
    }
}

#[test]
fn a_store_that_is_not_wholly_encrypted_opens_only_on_request() {
    let scratch = Scratch::with_pairs(b"");
    let run = |line: &str| run(&scratch, line);
    esker::Db::open(scratch.db()).unwrap().keep_changes("index").unwrap();
    run("put --db @db card 4111").text(0);
    assert_eq!(run("encrypt --db @db --key-file @old --json").json(1)["has_plain_files"], true);

    assert!(run("stats --db @db --key-file @old").text(0).contains("not encrypted yet"));
    assert!(run("get --db @db --key-file @old card").sentence(2).contains("--encrypt-existing"));
    assert!(run("get --db @db --key-file @old --encrypt-existing card").text(0).contains("4111"));
    run("subscriptions --db @db --key-file @old --encrypt-existing --release index").text(0);
    run("encrypt --db @db --key-file @old").text(0);
    assert!(run("get --db @db --key-file @old card").text(0).contains("4111"));
}

#[test]
fn an_import_is_encrypted_and_an_export_is_not() {
    let scratch = Scratch::new();
    unpack_archive("foreign-stores.tar.zst", scratch.dir.path());
    let run = |line: &str| run(&scratch, line);
    assert!(run("import @read/4 --db @db --key-file @old --attach").sentence(2).contains("--attach"));
    run("import @read/4 --db @db --key-file @old").text(0);
    let encryption = &run("stats --db @db --key-file @old --json").json(0)["encryption"];
    assert!(
        encryption["has_plain_files"] == false && encryption["current_bytes"].as_u64() > Some(0),
        "{encryption}"
    );
    run("export --to leveldb --db @db --key-file @old --accept-loss @exported").text(0);
    assert!(run("scan --db @exported").text(0) == run("scan --db @read/4").text(0));
}
