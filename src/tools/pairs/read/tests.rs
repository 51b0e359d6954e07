//! Tests of what the reader makes of whole files.

use super::super::escape::escape_into;
use super::super::tsv;
use super::*;
use crate::bench::choice::{Random, mix};
use std::cell::Cell;

type Pair = (Vec<u8>, Vec<u8>);

/// All pairs of a reader, and its errors with their lines.
pub(in super::super) fn all(mut reader: Reader<'_>) -> impl Iterator<Item = Result<Pair, String>> {
    std::iter::from_fn(move || {
        let (mut key, mut value) = (Vec::new(), Vec::new());
        loop {
            match reader.next(&mut key, &mut value) {
                Some(read) => {
                    return Some(read.map(|()| (key, value)).map_err(|e| format!("{}: {e}", reader.line())));
                }
                None if reader.fill().unwrap() => {}
                None => return None,
            }
        }
    })
}

/// Returns one byte for each read.
struct Trickle<'a>(&'a [u8]);

impl Read for Trickle<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.0.read(&mut out[..1])
    }
}

fn choices(options: &str) -> Choices {
    let value =
        |name: &str| options.split(' ').find_map(|option| option.strip_prefix(name)).map(str::to_owned);
    Choices {
        key: value("key="),
        value: value("value="),
        header: value("header=").map(|said| said == "yes"),
        separator: value("separator=").map(|text| parse_separator(&text).unwrap()),
        marks: value("raw").map(|_| Quoting::Raw),
        ..Choices::default()
    }
}

fn shown(reader: Result<Reader<'_>, Unreadable>) -> String {
    let show = |read: Result<Pair, String>| match read {
        Ok((key, value)) => format!("{}={}", escaped(&key), escaped(&value)),
        Err(why) => format!("<{why}>"),
    };
    match reader {
        Ok(reader) => all(reader).map(show).collect::<Vec<_>>().join(" "),
        Err(why) => format!("<{why:?}>"),
    }
}

/// The pairs of a file as `key=value`, and its errors in angle brackets.
fn file(text: &str, options: &str) -> String {
    let (text, choices) = (text.as_bytes(), choices(options));
    shown(
        Reading::of_file(|| Ok(text), &choices)
            .and_then(|reading| Reader::open(text, Some(reading), &choices)),
    )
}

/// Checks a file. In `expected`, `…` stands for any text.
#[track_caller]
fn check(text: &str, options: &str, expected: &str) {
    let read = file(text, options);
    let mut parts = expected.split('…');
    let rest = read.strip_prefix(parts.next().unwrap());
    let rest = rest.and_then(|rest| {
        parts.try_fold(rest, |rest, part| {
            Some(rest.rsplit_once(part).filter(|_| part == ">").or(rest.split_once(part))?.1)
        })
    });
    assert_eq!(rest, Some(""), "{:?} {options}: {read}", &text[text.len().saturating_sub(200)..]);
}

const ASKS_HEADER: &str = "<…--header or --no-header…>";

#[test]
fn all_separators_follow_the_same_rules() {
    let people = "id~name~city\n7~Ada~London\n8~Grace~\\N\n";
    for (text, options, expected) in [
        ("key~value\na~x\nb~y\n", "", "a=x b=y"),
        ("value~more~Key\n1~x~a\n", "", "a=1"),
        ("name~key\nx~a\nz~c\ny~b\nw~d\n", "header=yes", "a=x c=z b=y d=w"),
        ("lock~key\nsea~ship\nant~hill\n", "", ASKS_HEADER),
        ("ID~Idaho\nAL~Alabama\nTX~Texas\n", "", ASKS_HEADER),
        ("key~value\na~1\n", "header=no", "key=value a=1"),
        ("name~city\na~x\n", "header=yes", "a=x"),
        ("Report~\nof May\nkey~value~\na~1~\n~~\n", "", "a=1"),
        ("b~1\nkey~value\na~2\nd~3\nc~4\n", "", ASKS_HEADER),
        (" key ~ value \n a   ~ 1\n  \n bc  ~ 2\n", "", "a=1 bc=2"),
        ("key~ value\na~ \" x~y\" \nb~ 2\nc~ 3\n", "", "a= x~y b=2 c=3"),
        ("key~value\na~ 1\nb~ 2\n", "", "a= 1 b= 2"),
        ("user~visits\nann~1\nbob~2\ncy~3\n", "", ASKS_HEADER),
        ("first name~Total (EUR)\nbob~1\nann~2\ncy~3\n", "", ASKS_HEADER),
        ("id~Born (day)\nb~May\na~June\nd~July\nc~May\n", "", ASKS_HEADER),
        ("b~value\na~value\nd~value\nc~value\n", "", "b=value a=value d=value c=value"),
        ("key~value\na~x\nkey~value\nb~y\n", "", "a=x <3: this is the header again…> b=y"),
        ("id~name~city\n1~\"Anna\nBerg\"~Oslo\n2~Ben~Leeds\n", "key=id value=name", "1=Anna\\…nBerg 2=Ben"),
        (
            "id~name~city\n1~Anna\nBerg~Oslo\n",
            "key=id",
            "<2: there are 2 columns…> <3: there are 2 columns…>",
        ),
        ("id~name~city\n1~Anna\n2~Ben~Leeds\n", "key=id value=name", "1=Anna 2=Ben"),
        ("key~value\na~\"1\n2\n3\n4\"\nb~\"x\ny\nz\"\n", "", "a=1\\…n4 b=x\\…nz"),
        ("key~value\na~\"x y\"\nb~\"\\N\"\n", "", r"a=x y b=\\N"),
        ("key~value\na~\"x y\"\nb~y\n", "raw", "a=\"x y\" b=y"),
        ("key~value\na~\\d+\nb~C:\\new\n", "", r"a=\\d+ b=C:\\new"),
        ("key~value\na~x\nb~\"cut of", "", "…<…--raw…>"),
        (
            "key~value\na~x\nb~y~z\nc\n~z\nd~y~~\n",
            "",
            "a=x <3: there are 3…> <4: there is no column 2…> <5: the key is empty> d=y",
        ),
        (people, "", ASKS_HEADER),
        (people, "header=yes", "<…there are 3 columns, `id`, `name`, `city`; choose…>"),
        (people, "key=ID value=city", "7=London 8="),
        (people, "key=1 value=2 header=yes", "7=Ada 8=Grace"),
        (
            people,
            "key=id",
            r#"7={"id":"7","name":"Ada","city":"London"} 8={"id":"8","name":"Grace","city":null}"#,
        ),
        (people, "key=town", "<…no column `town`…>"),
        ("a~1~x\nb~2~y\n", "key=1", "<…no names…>"),
    ] {
        for (separator, in_output) in [(",", ","), (";", ";"), ("|", "|"), ("\t", "\\t")] {
            for end in ["\n", "\r\n", "\r\r\n"] {
                let expected = expected.replace('~', in_output);
                check(&text.replace('~', separator).replace('\n', end), options, &expected);
            }
        }
    }
}

#[test]
fn key_and_value_are_a_header_unless_the_file_may_be_an_export() {
    let bodies: [&[&str]; 5] = [&[], &["x"], &["x", "y", "z"], &["c", "b", "a"], &["m", "z", "a"]];
    for title in
        ["", "\u{feff}", "Report\n", "Report, May\n\n", "\u{feff}Report~\n~\n", "A\nB\nC\nDate~May\n"]
    {
        for names in ["key~value", "KEY~VALUE", "Value~Key", "\"key\"~\"value\""] {
            for keys in bodies {
                let row = |key| {
                    if names == "Value~Key" { format!("value~{key}\n") } else { format!("{key}~value\n") }
                };
                let rows: String = keys.iter().map(row).collect();
                let expected = Vec::from_iter(keys.iter().map(|key| format!("{key}=value"))).join(" ");
                for (separator, end) in [("\t", "\n"), ("\t", "\r\n"), (";", "\n")] {
                    let text = format!("{title}{names}\n{rows}").replace('~', separator).replace('\n', end);
                    // That may be an export of 0.1.2, whose keys ascend.
                    let may_be_pair = match title {
                        "" | "\u{feff}" => names == "key~value",
                        _ => title.ends_with("~\n~\n"),
                    };
                    let lines = text.trim_start_matches('\u{feff}').lines();
                    let keys = lines.filter_map(|line| line.split('\t').next()).filter(|key| !key.is_empty());
                    if may_be_pair && (separator, end) == ("\t", "\n") && keys.is_sorted() {
                        check(&text, "", ASKS_HEADER);
                        continue;
                    }
                    check(&text, "", &expected);
                    let stream = Reader::open(Trickle(text.as_bytes()), None, &Choices::default());
                    assert_eq!(shown(stream), expected, "{text:?} as a stream");
                }
            }
        }
    }
    check("Report\t\nkey\tvalue\na\t1\n", "key=2 value=1", "1=a");
    check("1,key,value\n2,a,b\n", "key=1 value=3", "1=value 2=b");
}

#[test]
fn an_exported_pair_of_the_two_names_stays_a_pair() {
    let long = format!("value{}x", " ".repeat(2000));
    check(&format!("key\t{long}\nz\t1\n"), "", &format!("key={long} z=1"));
    for names in [
        ("key", "value"),
        (" \"key\"", "\"value\""),
        ("KEY", "Value"),
        ("value", "key"),
        (" key ", "value\n"),
    ] {
        for pairs in [&[names][..], &[names, ("z", "1")], &[("z", ""), names], &[names, (" ", "1")]] {
            let mut text = Vec::new();
            let pairs: Vec<Pair> = pairs.iter().map(|&(key, value)| (key.into(), value.into())).collect();
            for (key, value) in &pairs {
                tsv::write(key, value, &mut text);
            }
            for (marks, header) in [(None, None), (Some(Quoting::Escaped), None), (None, Some(false))] {
                let choices = Choices { marks, header, ..Choices::default() };
                for reading in [Some(Reading::of_file(|| Ok(&text[..]), &choices).unwrap()), None] {
                    let read: Result<Vec<Pair>, _> =
                        all(Reader::open(Trickle(&text), reading, &choices).unwrap()).collect();
                    assert_eq!(read.as_ref(), Ok(&pairs), "{}", text.escape_ascii());
                }
            }
        }
    }
}

#[test]
fn two_readings_get_a_question() {
    for (text, options, expected) in [
        ("user|1,Ada\nuser|2,Bob\n", "", "<…the separators `,`, `|` fit equally well…--separator…>"),
        ("user|1,Ada\nuser|2,Bob\n", "separator=,", "user|1=Ada user|2=Bob"),
        ("a;1,5\nb;2,5\n", "", "<…--separator…>"),
        ("id;net,gross\na;1,5\n", "header=yes", "a=1,5"),
        ("a:1\n", "separator=:", "a=1"),
        ("a\t\nkey\tvalue\nzebra\tstriped\n", "", ASKS_HEADER),
        ("id\tpath\r\n1\tdir\\new\r\n", "header=yes", "<…--escaped or --raw…>"),
        ("a\t\"Miller, Jim\"\r\n", "", "<…--quoted…>"),
        ("a\t\nb\t1\nkey\tvalue\n", "", ASKS_HEADER),
        ("a\t\nb\t\nkey\tvalue\nz\t1\n", "", ASKS_HEADER),
        ("a,x,1\nb,y,\nc,key,value\nd,z,2\n", "key=1 value=3", ASKS_HEADER),
        // Only one reading fits these.
        ("key,value\na,x\ty\n", "", "a=x\\ty"),
        ("{3F25-04E0},x\n{3F25-04E1},y\n", "", "{3F25-04E0}=x {3F25-04E1}=y"),
        ("id\ttitle\r\n1\t\"Big\" Joe\r\n", "header=yes", "1=\"Big\" Joe"),
        ("a,\"Big\" Joe\nb,y\n", "", "<1: text follows the closing quote…> b=y"),
        ("a\t\"x\ny\"\rb\tz\r", "", "a=x\\ny b=z"),
    ] {
        check(text, options, expected);
    }
}

#[test]
fn the_last_line_of_a_file_can_decide() {
    let filler = "x".repeat(1000);
    for (row, last, expected) in [
        ("u|1,~\n", "admin,Eve\n", "u|1=x… admin=Eve"),
        ("u|1,~\n", "u|Eve\n", "u=1,x… u=Eve"),
        ("1\t~\n", "2\t\"two\nlines\"\n", "1=x… 2=two\\nlines"),
        ("1\t~\\n\n", "2\t\\N\n", "1=x…x\\n 2="),
    ] {
        check(&(row.replace('~', &filler).repeat(300) + last), "", expected);
    }
}

#[test]
fn json_is_read_to_its_end() {
    let (a, b) = (r#"{"key":"a","value":"}\"]"}"#, r#"{"key":"b","value":[1,{}]}"#);
    for (text, expected) in [
        ("[\nA, B,\n 17, null]\nA B", "A B <3: this is not a JSON object…> <3: this is not…> A B"),
        ("[\nA,\nB,\n", "A B <1: the array that begins here does not end…>"),
        ("[A,B", "A B <1: the array…>"),
        ("[A]\n[", "A <2: the array…>"),
        ("[A,\n{\"key\":\"b", "A <2: the file ends within the object…>"),
        ("{\n  \"key\": \"b\",\n  \"value\": [1,\n{}\n  ]\n}\n", "B"),
        ("{\r\"key\": \"b\",\r\"value\": [1,\r{}]}", "B"),
        ("A\n{\"key\":\"cut\nno, json\nB\n", "A <2: …> <3: …--format csv> B"),
        ("{\"key\":\nA\nB\n", "<1: …> A B"),
        ("// exported\n[\nA\n]\n", "<1: JSON cannot have a comment> A"),
        ("[{\n\"key\": 1, /* why */\n\"value\": 2}]", "<1: JSON cannot have a comment>"),
        ("{'key': 'a', 'value': 'b'}\n", "<1: this is not a JSON object…>"),
    ] {
        let (text, expected) =
            (text.replace('A', a).replace('B', b), expected.replace('A', "a=}\"]").replace('B', "b=[1,{}]"));
        check(&text, "", &expected);
        let choices = Choices::default();
        let mut reader = Reader::open(text.as_bytes(), Some(Reading(None)), &choices).unwrap();
        reader.text.input = Input::new(Trickle(text.as_bytes()));
        assert_eq!(shown(Ok(reader)), file(&text, ""), "{text}");
    }
}

#[test]
fn a_stream_follows_the_rules_after_its_beginning() {
    let rows = "1\tx\n3\tx\n".repeat(6);
    for (text, end) in [
        (format!("key\tvalue\n{rows}2\t\"Anna\r\nBerg\"\r\n"), r"2=Anna\r\nBerg"),
        (
            format!("key\tvalue\n{rows}2\tdir\\new\n"),
            "<14: backslashes may be escapes or text; choose with --escaped or --raw>",
        ),
        (format!("{rows}2\tC:\\temp\\new\n"), r"2=C:\\temp\\new"),
        (format!("{rows}2\ttwo\\nlines\tand\n\t"), r"2=two\nlines\tand ="),
    ] {
        let read = shown(Reader::open(Trickle(text.as_bytes()), None, &Choices::default()));
        assert_eq!(read, "1=x 3=x ".repeat(6) + end);
    }
}

/// Esker 0.1.0 escaped no more than `escape_into` does. `scan` sorts by key or by token, in either direction.
#[test]
fn exports_have_no_header_and_no_quotes() {
    let words = [
        "id", "key", "value", "name", "a,b", "x;y", "1", "u|2", "\"open", "shut\"", "\"a b\"", "t\tn\n", "",
        "# c", "{a}",
    ];
    let token = |key: &[u8]| key.iter().fold(0, |hash, byte| mix(hash ^ u64::from(*byte)));
    let mut random = Random::new(37);
    let mut word = || words[random.below(words.len() as u64) as usize].as_bytes().to_vec();
    for round in 0..600 {
        let pairs: std::collections::BTreeMap<_, _> = (0..1 + round % 7).map(|_| (word(), word())).collect();
        let mut pairs: Vec<Pair> = pairs.into_iter().collect();
        match round % 3 {
            0 => {}
            1 => pairs.reverse(),
            _ => pairs.sort_by_key(|(key, _)| token(key)),
        }
        let (mut first, mut now) = (Vec::new(), Vec::new());
        for (key, value) in &pairs {
            let write = if now.is_empty() && round % 3 > 0 { tsv::write_first_unsorted } else { tsv::write };
            write(key, value, &mut now);
            for (field, end) in [(key, b'\t'), (value, b'\n')] {
                escape_into(field, &mut first);
                first.push(end);
            }
        }
        let are_all_quoted = pairs.iter().all(|(key, value)| key == b"\"a b\"" && value == key);
        let has_names = pairs
            .iter()
            .any(|(key, value)| matches!((&key[..], &value[..]), (b"key", b"value") | (b"value", b"key")));
        for text in [&now, &first].into_iter().take(if are_all_quoted || has_names { 1 } else { 2 }) {
            let mut choices = Choices { token: Some(token), ..Choices::default() };
            let reading = Reading::of_file(|| Ok(&text[..]), &choices).unwrap_or_else(|question| {
                assert!(
                    crate::pairs::column_names::is_known_name(&pairs[0].0) && pairs.len() > 1,
                    "{question:?}"
                );
                assert!(round % 3 > 0 && *text != now, "{question:?}");
                choices.header = Some(false);
                Reading::of_file(|| Ok(&text[..]), &choices).unwrap()
            });
            let read: Result<Vec<Pair>, _> =
                all(Reader::open(&text[..], Some(reading), &choices).unwrap()).collect();
            assert_eq!(read.as_ref(), Ok(&pairs), "{}", text.escape_ascii());
        }
    }
}

#[test]
fn marks_are_read_across_the_end_of_the_buffer() {
    for shift in 0..24 {
        let long = "x".repeat((256 << 10) - 24 + shift);
        for (text, value) in
            [("k\t~\\x41\u{20ac}\\\\\r\n", "A\u{20ac}\\\\"), ("k,\"~\"\"\u{20ac},\"\r\n", "\"\u{20ac},")]
        {
            let read = file(&(text.replace('~', &long) + "bad\r\n"), "");
            assert!(read.starts_with(&format!("k={long}{value} <2: ")), "{shift} {text}");
        }
    }
}

/// Repeats a text without end, and counts the bytes that were read.
struct Endless<'a>(Vec<u8>, &'a Cell<usize>);

impl Read for Endless<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = (&self.0[self.1.get() % self.0.len()..]).read(out)?;
        self.1.set(self.1.get() + read);
        Ok(read)
    }
}

#[test]
fn what_is_too_long_is_refused_before_its_end() {
    for (start, repeated, why, most) in [
        ("key,value\na,\"", format!("{}\n", "a".repeat(9999)), "is a quote not closed?", 65 << 20),
        ("key,value\na,b\n", ",".to_owned(), "more than 65536 columns", 1 << 20),
        ("{\"key\":\"a\",\"value\":\"", "a".to_owned(), "the line is too long", 86 << 20),
    ] {
        let read = Cell::new(0);
        let source = start.as_bytes().chain(Endless(repeated.repeat(100_000 / repeated.len()).into(), &read));
        let error =
            all(Reader::open(source, None, &Choices::default()).unwrap()).find_map(Result::err).unwrap();
        assert!(error.contains(why) && read.get() < most, "{error} after {}", read.get());
    }
}
