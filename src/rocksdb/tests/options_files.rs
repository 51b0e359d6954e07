//! Options in a file that a person has written.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

use esker_rocksdb::{Access, Options, Result, Store};

const FILE: &str = "[Version]
  rocksdb_version=9.10.0
# max_background_jobs=9

[DBOptions]
  max_background_jobs = 6 # six
  allow_2pc=true
[CFOptions \"default\"]
  write_buffer_size=8M
  blob_compression_type=kZSTD
[TableOptions/BlockBasedTable \"default\"]
  no_block_cache=true
";

fn load(text: &str, skips_unknown: bool) -> Result<(Options, Vec<(String, Options)>)> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    Options::load(file.path(), skips_unknown)
}

#[test]
fn a_file_reads_the_same_from_any_editor() {
    for text in [FILE.to_owned(), format!("\u{feff}{}", FILE.replace('\n', " \r\n"))] {
        let (store, families) = load(&text, false).unwrap();
        let [(name, family)] = &families[..] else { panic!("{families:?}") };
        assert_eq!(store.number("max_background_jobs"), Some(6));
        assert_eq!((&**name, family.number("write_buffer_size")), ("default", Some(8 << 20)));
        assert_eq!(family.number("blob_compression_type"), Some(7));
        assert!(!store.flag("allow_2pc"));
        assert!(family.flag("no_block_cache"));
    }
}

#[test]
fn an_error_names_its_line() {
    for (line, is_unknown) in [("tll=1", true), ("ttl=long", false), ("[CFOptions other]", false)] {
        let text = format!("{FILE}{line}");
        assert!(load(&text, false).unwrap_err().message.contains("line 13: "), "{line}");
        assert_eq!(load(&text, true).is_ok(), is_unknown, "{line}");
    }
}

#[test]
fn the_directory_of_logs_is_escaped_only_in_a_file_of_rocksdb() {
    let (mut options, _) = load("[DBOptions]\nwal_dir=a\\:b\\\\c\ncreate_if_missing=true", false).unwrap();
    assert_eq!(options.text("wal_dir"), Some(r"a:b\c"));

    let dir = tempfile::tempdir().unwrap();
    options.set("wal_dir", dir.path().join(r"b\c").display());
    drop(Store::open(dir.path(), &options, &[("default", &options)], Access::Write).unwrap());
    assert_eq!(Store::latest_options(dir.path()).unwrap().0.text("wal_dir"), options.text("wal_dir"));
}

#[test]
fn a_delimiter_is_literal_in_a_string_and_escaped_in_a_file() {
    let joined =
        |options: &Options| options.merge_operator.as_ref().unwrap().merge(b"", None, &[b"a", b"b"]).unwrap();
    for (delimiter, in_file) in [(r"\", r"\\"), (r"\n", r"\\n"), (":", r"\:"), ("#", r"\#")] {
        let dir = tempfile::tempdir().unwrap();
        let expected = format!("a{delimiter}b").into_bytes();
        let text =
            format!("create_if_missing=true; merge_operator={{id=stringappend;delimiter={delimiter}}}");
        let options = Options::default().with_text(&text).unwrap();
        assert_eq!(joined(&options), expected);

        drop(Store::open(dir.path(), &options, &[("default", &options)], Access::Write).unwrap());
        assert_eq!(joined(&Store::latest_options(dir.path()).unwrap().1[0].1), expected);

        let path = dir.path().join("file");
        std::fs::write(
            &path,
            format!("[DBOptions]\nmerge_operator={{id=stringappend;delimiter={in_file};}}"),
        )
        .unwrap();
        assert_eq!(joined(&Options::load(&path, false).unwrap().0), expected);
    }
}
