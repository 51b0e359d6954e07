//! Tests of the file formats that `load` reads, and of its summary.

use crate::node::Node;
use crate::process::{Ended, Scratch, data_set, esker, esker_with};
use std::io::{Read as _, Write as _};

/// Loads files with these names and contents into a new store. Returns the output of `load` and of `scan`.
fn load(files: &[(&str, &[u8])], options: &[&str]) -> (Ended, String) {
    let scratch = Scratch::new();
    let db = scratch.db();
    let mut arguments = vec!["load".to_owned(), "--db".to_owned(), db.clone()];
    arguments.extend(options.iter().map(|option| (*option).to_owned()));
    for (name, bytes) in files {
        std::fs::write(scratch.path(name), bytes).unwrap();
        arguments.push(scratch.path(name));
    }
    let ended = esker(&arguments.iter().map(String::as_str).collect::<Vec<_>>());
    let stored = if std::path::Path::new(&db).exists() {
        esker(&["scan", "--db", &db]).text(0).to_owned()
    } else {
        String::new()
    };
    (ended, stored)
}

/// Loads one file, and returns what is stored. The load must succeed, and its summary must contain `word`.
#[track_caller]
fn stored(bytes: &[u8], options: &[&str], word: &str) -> String {
    let (ended, stored) = load(&[("file", bytes)], options);
    let summary = ended.err.lines().last().unwrap_or_default();
    assert_eq!(ended.status, 0, "{}", ended.err);
    assert!(summary.starts_with("loaded ") && summary.contains(word), "{summary}");
    stored
}

/// Loads one file, and returns the error. The load must fail without storing anything.
#[track_caller]
fn refused(bytes: &[u8], options: &[&str]) -> String {
    let (ended, stored) = load(&[("file", bytes)], options);
    assert_eq!(stored, "", "{}", ended.err);
    ended.sentence(2).to_owned()
}

const TWO: &str = "user/1\tAda\nuser/2\tGrace\n";

fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(order).collect()
}

#[test]
fn text_as_editors_and_spreadsheets_save_it() {
    let windows = TWO.replace('\n', "\r\n");
    for (bytes, word) in [
        (TWO.into(), " s"),
        (format!("\u{feff}{TWO}").into_bytes(), " s"),
        (windows.clone().into(), " s"),
        (TWO.replace('\n', "\r").into(), " s"),
        (TWO.trim_end().into(), " s"),
        (format!("\n{}\n  \n\n", TWO.replace('\n', "\n\n")).into(), " s"),
        // Two files that were concatenated.
        (b"user/1\tAda\nuser/2\tGrace\r\n".to_vec(), " s"),
        (utf16(&format!("\u{feff}{windows}"), u16::to_le_bytes), "UTF-16LE"),
        (utf16(&format!("\u{feff}{TWO}"), u16::to_be_bytes), "UTF-16BE"),
        (utf16(TWO, u16::to_le_bytes), "UTF-16LE"),
        (utf16(TWO, u16::to_be_bytes), "UTF-16BE"),
    ] {
        assert_eq!(stored(&bytes, &[], word), TWO, "{}", bytes.escape_ascii());
        assert_eq!(stored(&bytes, &["--format", "tsv"], word), TWO, "{}", bytes.escape_ascii());
        assert_eq!(stored(&bytes, &["--raw"], word), TWO, "{}", bytes.escape_ascii());
    }
}

#[test]
fn the_meaning_of_backslashes_and_quotes_is_detected() {
    for (text, value, word) in [
        (r#"{"text":"one\ntwo"}"#, r#"{"text":"one\\ntwo"}"#, "--escaped"),
        (r#"{"text":"say \"hi\""}"#, r#"{"text":"say \\"hi\\""}"#, "--escaped"),
        (r#"{"name":"J\u00fcrgen"}"#, r#"{"name":"J\\u00fcrgen"}"#, "--escaped"),
        (r"C:\temp\new", r"C:\\temp\\new", "--escaped"),
        (r"two\nlines", r"two\nlines", "--raw"),
        ("\"M\u{fc}ller, \"\"Jim\"\"\"", "M\u{fc}ller, \"Jim\"", "--raw"),
        ("\"two\nlines\"", r"two\nlines", "--raw"),
        ("\"tab\tinside\"", r"tab\tinside", "--raw"),
        ("\"two words\"", "\"two words\"", "--quoted"),
        ("a\\\tb", r"a\tb", "--raw"),
        ("two\\\nlines", r"two\nlines", "--raw"),
        ("\\N", "", "1 values were NULL"),
    ] {
        assert_eq!(stored(format!("k\t{text}\n").as_bytes(), &[], word), format!("k\t{value}\n"), "{text}");
    }
    assert_eq!(stored(b"\"k\"\t\"two words\"\n", &[], "--raw"), "k\ttwo words\n");
    assert_eq!(stored(b"key\tvalue\na\t1\n", &[], "`key`"), "a\t1\n");
    assert_eq!(stored(b"key\tvalue\na\t1\n", &[], "--no-header if it is a pair"), "a\t1\n");
    // Its keys ascend, so it may be an export of an early release.
    assert!(refused(b"key\tvalue\nx\t1\n", &[]).contains("--header or --no-header"));
    assert_eq!(stored(b"Export\nVALUE\tKEY\nv\tk\n", &[], "left out"), "k\tv\n");
    let export = stored(b"key\tvalue\nx\t1\n", &["--no-header"], "2 pairs");
    assert_eq!(export, "\\x6bey\tvalue\nx\t1\n");
    assert_eq!(stored(export.as_bytes(), &[], "2 pairs"), export);
    assert_eq!(stored(b"key\tvalue\nk\tv\n", &["--header"], "`key`"), "k\tv\n");
    assert_eq!(stored(b"k\ttwo\\nlines\n", &["--raw"], "--escaped"), "k\ttwo\\\\nlines\n");
    assert_eq!(stored(b"k\tC:\\temp\n", &["--escaped"], "--raw"), "k\tC:\\x09emp\n");
    assert_eq!(stored(b"k\t\"two words\"\n", &["--quoted"], "--raw"), "k\ttwo words\n");
    // When `load` reads a stream, the first line with a backslash decides whether backslashes begin escapes.
    let scratch = Scratch::new();
    let ended = esker_with(&["load", "--db", &scratch.db(), "-"], b"a\t1\nb\tC:\\temp\\new\n");
    assert!(ended.err.contains("backslashes are text"), "{}", ended.err);
    assert!(refused(b"k\t\\d+\n", &[]).contains("`\\d` is no escape"));
}

#[test]
fn a_reverse_export_that_begins_with_the_name_of_a_column_loads_back() {
    let scratch = Scratch::new();
    let (db, pairs) = (scratch.db(), "a\t1\nb\t2\nkey\tx\n");
    assert_eq!(esker_with(&["load", "--db", &db, "-"], pairs.as_bytes()).status, 0);
    let export = esker(&["scan", "--db", &db, "--reverse"]);
    assert_eq!(export.text(0), "\\x6bey\tx\nb\t2\na\t1\n");
    assert_eq!(stored(export.text(0).as_bytes(), &[], "3 pairs"), pairs);
}

#[test]
fn dumps_of_databases() {
    let postgres = b"user/1\tAda\nml\ttwo\\nlines\nnul\t\\N\nbs\tC:\\\\new\nbell\ta\\bb\\fc\\vd\n";
    assert_eq!(
        stored(postgres, &[], "escapes of a database"),
        "bell\ta\\x08b\\x0cc\\x0bd\nbs\tC:\\\\new\nml\ttwo\\nlines\nnul\t\nuser/1\tAda\n"
    );
    let mysql = b"bs\tC:\\\\new\nml\ttwo\\\nlines\ntab\ta\\\tb\nzero\ta\\0b\n";
    assert_eq!(
        stored(mysql, &[], "escapes of a database"),
        "bs\tC:\\\\new\nml\ttwo\\nlines\ntab\ta\\tb\nzero\ta\\x00b\n"
    );
    assert_eq!(
        stored(b"7\tAda\t\\N\n8\tGrace\tRome\n", &["--key", "2", "--value", "3"], "NULL"),
        "Ada\t\nGrace\tRome\n"
    );
}

#[test]
fn csv_with_and_without_names() {
    let two = "user/1\tAda\nuser/2\tMiller, Jim\n";
    for (text, word) in [
        ("key,value\nuser/1,Ada\nuser/2,\"Miller, Jim\"\n", "from CSV; key `key`, value `value`"),
        ("user/1,Ada\r\nuser/2,\"Miller, Jim\"\r\n", "from CSV; key column 1"),
        ("key;value\nuser/1;Ada\nuser/2;Miller, Jim\n", "CSV with semicolons"),
        ("\u{feff}\"key\",\"value\"\n\"user/1\",\"Ada\"\n\n\"user/2\",\"Miller, Jim\"", "from CSV"),
    ] {
        assert_eq!(stored(text.as_bytes(), &[], word), two, "{text}");
        assert_eq!(stored(text.as_bytes(), &["--format", "CSV"], word), two, "{text}");
    }
    for text in [
        "Report of May,\n,\nkey,value\nuser/1,Ada\nuser/2,\"Miller, Jim\"\n",
        "# exported today\nkey,value\nuser/1,Ada\nuser/2,\"Miller, Jim\"\n",
        "sep=;\r\nkey;value\r\nuser/1;Ada\r\nuser/2;\"Miller, Jim\"\r\n",
        "key,value,\nuser/1,Ada,\n   \nuser/2,\"Miller, Jim\",\n",
    ] {
        assert_eq!(stored(text.as_bytes(), &[], "CSV"), two, "{text}");
    }
    assert!(refused(b"a;1,5\nb;2,5\n", &[]).contains("--separator"));
    assert_eq!(stored(b"a;1,5\nb;2,5\n", &["--separator", ";"], "semicolons"), "a\t1,5\nb\t2,5\n");
    assert_eq!(stored(b"k,\"say \"\"hi\"\"\nthere\"\n", &[], "CSV"), "k\tsay \"hi\"\\nthere\n");
    assert_eq!(stored(b"k,\"say \\\"hi\\\", you\"\n", &[], "CSV"), "k\tsay \"hi\", you\n");
    let people = b"id,name,city\n7,Ada,London\n8,Grace,\"New York\"\n";
    assert!(refused(people, &["--header"]).contains("there are 3 columns, `id`, `name`, `city`"));
    assert_eq!(
        stored(people, &["--key", "name", "--value", "city"], "`city`"),
        "Ada\tLondon\nGrace\tNew York\n"
    );
    assert_eq!(
        stored(people, &["--key", "id"], "the row as JSON"),
        "7\t{\"id\":\"7\",\"name\":\"Ada\",\"city\":\"London\"}\n8\t{\"id\":\"8\",\"name\":\"Grace\",\"city\":\"New York\"}\n"
    );
    assert!(refused(people, &["--key", "town"]).contains("no column `town`"));
    let (ended, _) = load(&[("file", b"a,x\nb,y,z\nc,\"open\nd,z\n")], &["--skip-bad"]);
    assert!(
        ended.err.contains("skipped 3 malformed lines") && ended.err.contains("line 2 of"),
        "{}",
        ended.err
    );
}

#[test]
fn json_in_lines_and_arrays() {
    let two = "a\t1\nb\t{\"n\":[1.10,null]}\n";
    for text in [
        "{\"key\":\"a\",\"value\":1}\n\n{\"key\":\"b\",\"value\":{\"n\":[1.10,null]}}\n",
        "[{\"key\":\"a\",\"value\":\"1\"},{\"key\":\"b\",\"value\":{\"n\":[1.10,null]}}]",
        "\u{feff}[\r\n\t{\r\n\t\t\"key\": \"a\",\r\n\t\t\"value\": 1\r\n\t},\r\n\t{\r\n\t\t\"key\": \"b\",\r\n\t\t\"value\": { \"n\": [\r\n1.10, null] }\r\n\t}\r\n]\r\n",
        "{\"key\":\"a\",\"value\":1},\n{\"key\":\"b\",\"value\":{\"n\":[1.10,null]}}",
    ] {
        assert_eq!(stored(text.as_bytes(), &[], "from JSON"), two, "{text}");
        assert_eq!(stored(text.as_bytes(), &["--format", "jsonl"], "from JSON"), two, "{text}");
    }
    let people = b"{\"id\":7,\"name\":\"Ada\"}\n";
    assert!(refused(people, &[]).contains("--key FIELD"));
    assert_eq!(stored(people, &["--key", "id", "--value", "name"], "JSON"), "7\tAda\n");
    assert_eq!(stored(people, &["--key", "id"], "JSON"), "7\t{\"id\":7,\"name\":\"Ada\"}\n");
    assert!(refused(b"[{\"key\":\"a\"", &[]).contains("line 1 of"));
}

#[test]
fn other_encodings_are_asked_for() {
    let latin = b"name\tJ\xfcrgen\n";
    let sentence = refused(latin, &[]);
    assert!(sentence.contains("line 1") && sentence.contains("--encoding windows-1252"), "{sentence}");
    assert_eq!(stored(latin, &["--encoding", "Latin-1"], "windows-1252"), "name\tJ\u{fc}rgen\n");
    assert_eq!(stored(latin, &["--encoding", "binary"], " s"), "name\tJ\\xfcrgen\n");
    assert!(refused(b"key,value\nname,J\xfcrgen\n", &[]).contains("--encoding"));
    let binary = ["--encoding", "binary"];
    assert_eq!(stored(b"key,value\nname,J\xfcrgen\n", &binary, "CSV"), "name\tJ\\xfcrgen\n");
    // JSON cannot hold such bytes, neither in the input nor in a stored row.
    let json = refused(b"{\"key\":\"name\",\"value\":\"J\xfcrgen\"}\n", &binary);
    assert!(json.contains("windows-1252") && !json.contains("binary"), "{json}");
    let row = refused(b"id,name,city\n7,J\xfcrgen,Ulm\n", &["--encoding", "binary", "--key", "id"]);
    assert!(row.contains("cannot be stored as JSON"), "{row}");
    // Bytes that are not text are loaded unchanged, and so is standard input.
    assert_eq!(stored(b"k\t\x01\xfc\r\nl\t\xfc\n", &["--format", "tsv"], " s"), "k\t\\x01\\xfc\nl\t\\xfc\n");
    let scratch = Scratch::new();
    let ended = esker_with(&["load", "--db", &scratch.db(), "-"], latin);
    assert!(ended.status == 0 && ended.err.contains("not UTF-8"), "{}", ended.err);
    assert_eq!(esker(&["get", "--raw", "--db", &scratch.db(), "name"]).out, b"J\xfcrgen");
}

#[test]
#[cfg(feature = "zstd")]
fn compressed_files_and_several() {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(b"user/1\tAda\n").unwrap();
    let gzip = gzip.finish().unwrap();
    // Two concatenated gzip files are one file.
    assert_eq!(stored(&[&gzip[..], &gzip].concat(), &[], "loaded 2 pairs, 18 bytes in "), "user/1\tAda\n");
    assert!(load(&[("file", &gzip[..gzip.len() - 9])], &[]).0.sentence(2).contains("cannot read"));
    let zstd = zstd::encode_all(&b"user/2,Grace\n"[..], 3).unwrap();
    // Tapes pad files with zeros, and pzstd begins with a skippable frame.
    assert_eq!(stored(&[&gzip[..], &[0; 700]].concat(), &[], "gzip"), "user/1\tAda\n");
    assert!(refused(&[&gzip[..], b"\0\0and more than a header"].concat(), &[]).contains("cannot read"));
    assert_eq!(
        stored(&[b"\x50\x2a\x4d\x18\x01\0\0\0\n", &zstd[..]].concat(), &[], "zstd"),
        "user/2\tGrace\n"
    );
    assert_eq!(stored(&zstd::encode_all(&gzip[..], 3).unwrap(), &[], "zstd, gzip"), "user/1\tAda\n");
    let tar = [&b"a.tsv"[..], &[0; 252], b"ustar  \0", &[0; 247], b"a\t1\n"].concat();
    for (packed, what) in [(&tar[..], "a tar archive"), (b"PK\x03\x04\x14", "a zip archive")] {
        assert!(refused(&zstd::encode_all(packed, 3).unwrap(), &[]).contains(what));
    }
    let files = [("a.tsv.gz", &gzip[..]), ("b.csv.zst", &zstd), ("c.tsv", b"user/2\tGrace Hopper\n")];
    let (ended, stored) = load(&files, &[]);
    assert_eq!(stored, "user/1\tAda\nuser/2\tGrace Hopper\n");
    let said: Vec<&str> = ended.err.lines().collect();
    assert!(said[0].ends_with("a.tsv.gz: 1 pairs from gzip, tab-separated text"), "{}", ended.err);
    assert!(said[1].contains("b.csv.zst: 1 pairs from zstd, CSV"), "{}", ended.err);
    assert!(
        said[3].starts_with("loaded 3 pairs, ") && said[3].contains("from 3 files; 1 of them"),
        "{}",
        ended.err
    );
    // An invalid file is found before anything is stored.
    let (ended, stored) = load(&[("a.tsv", b"a\t1\n"), ("b.zip", b"PK\x03\x04\x14")], &[]);
    assert!(ended.sentence(2).contains("b.zip") && stored.is_empty(), "{}", ended.err);
}

#[test]
fn files_that_are_not_text_are_refused() {
    for (bytes, words) in [
        (&b"PK\x03\x04\x14\0\0\0"[..], ["zip", "CSV"]),
        (b"REDIS0011\xfa\x09redis-ver\x067.0.15", ["RDB", "redis-cli --pipe"]),
        (b"PAR1\x15\x04\x15\x10", ["Parquet", "CSV"]),
        (b"SQLite format 3\0\x10\0", ["SQLite", "CSV"]),
    ] {
        for options in [&[][..], &["--format", "tsv"], &["--raw"]] {
            let sentence = refused(bytes, options);
            assert!(words.iter().all(|word| sentence.contains(word)), "{sentence}");
        }
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs ulimit -v")]
fn an_endless_line_is_refused_within_a_limit_of_memory() {
    let scratch = Scratch::new();
    let script = r#"ulimit -v 1000000; tr '\0' a </dev/zero | "$0" load --db "$1" -"#;
    let mut shell = std::process::Command::new("sh");
    let ended =
        Ended::of(shell.args(["-c", script, env!("CARGO_BIN_EXE_esker"), &scratch.db()]).output().unwrap());
    assert!(ended.status == 2 && ended.err.contains("the line is too long"), "{}", ended.err);
}

#[test]
fn a_file_with_two_formats() {
    let (ended, stored) = load(&[("file", b"a\t1\n{\"key\":\"b\",\"value\":\"2\"}\nc\t3\n")], &[]);
    assert!(ended.sentence(2).contains("line 2 of") && ended.err.contains("--format jsonl"), "{}", ended.err);
    assert_eq!(stored, "a\t1\n");
    assert!(refused(b"just words\n", &[]).contains("there is no tab"));
    assert!(refused(b"a,1\n", &["--format", "tsv"]).contains("--format csv"));
}

/// `load` must reproduce exactly the pairs that `scan` exported.
#[test]
fn an_export_is_an_import() {
    let scratch = Scratch::new();
    let db = scratch.db();
    esker(&["load", "--db", &db, data_set().to_str().unwrap()]);
    for (key, value) in [
        ("json", "{\"text\":\"one\ntwo\"}"),
        ("path", "C:\temp\new"),
        ("cell", "\"Miller, \"\"Jim\"\"\""),
        ("\u{feff}mark", "\r"),
        ("{\"a\":1}", "\\N"),
        ("", ""),
    ] {
        esker(&["put", "--raw", "--db", &db, key, value]).text(0);
    }
    for format in ["tsv", "jsonl"] {
        let export = esker(&["scan", "--db", &db, "--format", format]);
        let other = scratch.path(format);
        std::fs::write(scratch.path("export"), &export.out).unwrap();
        assert_eq!(esker(&["load", "--db", &other, &scratch.path("export")]).status, 0);
        assert!(esker(&["scan", "--db", &other, "--format", format]).out == export.out, "{format}");
    }
}

/// A file is loaded into a cluster in three steps: `load` puts it into a store, `scan` exports the store as
/// commands, and `redis-cli --pipe` sends them.
#[test]
fn a_node_takes_an_export() {
    let scratch = Scratch::new();
    let (db, file) = (scratch.db(), scratch.path("pairs.csv"));
    std::fs::write(&file, "key,value\nuser/1,Ada\nuser/2,\"two\nlines\"\n").unwrap();
    assert_eq!(esker(&["load", "--db", &db, &file]).status, 0);
    let commands = esker(&["scan", "--db", &db, "--format", "resp"]).out;
    let node = Node::start(&scratch.path("node"), &[]);
    let used = esker(&["load", "--db", &node.dir, &file]);
    assert!(
        used.sentence(2).contains("in use") && used.err.contains("docs/server/loading.md"),
        "{}",
        used.err
    );
    let mut stream = std::net::TcpStream::connect(&node.resp).unwrap();
    stream.write_all(&commands).unwrap();
    let mut answers = [0; 10];
    stream.read_exact(&mut answers).unwrap();
    assert_eq!(&answers, b"+OK\r\n+OK\r\n");
    assert_eq!(node.ask(&["GET", "user/2"]), "two\nlines");
}

#[test]
fn a_load_says_how_many_rows_replaced_an_earlier_one() {
    let scratch = Scratch::new();
    let file = scratch.path("orders.csv");
    std::fs::write(&file, "customer,order,total\nc1,1,12\nc2,2,8\nc1,3,99\nc1,4,5\n").unwrap();
    let loaded = esker(&["load", "--db", &scratch.db(), &file, "--key", "customer", "--json"]);
    assert!(loaded.json(0)["replaced"] == 2 && loaded.err.contains("2 of them replaced"), "{}", loaded.err);
}
