//! Key-value pairs as text: the input of `load`, the output of `scan`, and command-line arguments.
//!
//! `tsv` separates key and value by the first tab and escapes with backslashes. `jsonl` has one object per
//! line. `resp` has commands for a server. [`read`] accepts many more formats.

mod column_names;
pub mod escape;
pub mod jsonl;
mod plain_text;
pub mod read;
pub mod repeats;
pub mod tsv;

use std::fmt;

/// Appends a command in the protocol of Redis.
pub fn write_command(parts: &[&[u8]], out: &mut Vec<u8>) {
    out.extend_from_slice(format!("*{}\r\n", parts.len()).as_bytes());
    for part in parts {
        out.extend_from_slice(format!("${}\r\n", part.len()).as_bytes());
        out.extend_from_slice(part);
        out.extend_from_slice(b"\r\n");
    }
}

/// A parse error. The message is a sentence fragment, written to follow a prefix such as "line 7: ".
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Malformed(pub(crate) String);

impl Malformed {
    pub(crate) fn new(what: impl Into<String>) -> Malformed {
        Malformed(what.into())
    }
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Malformed {}

#[cfg(test)]
mod tests {
    use super::*;
    use esker::layers::random::Random;

    /// Difficult byte strings, and pseudo-random combinations of them.
    fn samples() -> Vec<Vec<u8>> {
        let mut all: Vec<Vec<u8>> = [
            &b""[..],
            b"plain",
            b"a\tb\nc\rd\\e",
            b"\\x41",
            b"\0\x01\x1f\x7f",
            "\u{80}\u{9f}\u{a0}\u{2028}\u{feff}\u{1f600}".as_bytes(),
            b"\xff\xfe\xc3",
            b"\xed\xa0\x80",
            "gr\u{fc}n\"{}".as_bytes(),
            // These look like another format once they are escaped.
            b"{\"text\":\"one\ntwo\"}",
            b"{\"text\":\"a \\q\"}",
            b"[\"\\\"\t\"]",
            b"\"one\ntwo\"",
            b"C:\temp",
            b"c:\\temp",
            b"\\server\new",
            b"\"Miller, \"\"Jim\"\"\"",
            b"\"open",
            b"\\N",
            b"\\.",
            b"{",
            b"key",
            b"sep=;",
            b"\x1f\x8b\x08",
            b"REDIS0011\xfa",
        ]
        .iter()
        .map(|b| b.to_vec())
        .collect();
        let mut random = Random::new(1);
        for _ in 0..400 {
            let mut bytes = Vec::new();
            for _ in 0..random.below(23) {
                match random.below(4) {
                    0 => bytes.push(random.next_u64() as u8),
                    1 => bytes.push(b"\t\n\r\\xtn0\"\"{:,; N"[random.index(16)]),
                    _ => bytes.extend_from_slice("a\u{7f}\u{85}\u{e9}\u{4e2d}".as_bytes()),
                }
            }
            all.push(bytes);
        }
        all
    }

    /// The pairs of a text, as `load` reads it.
    fn read(text: &[u8], is_file: bool) -> Vec<(Vec<u8>, Vec<u8>)> {
        let choices = read::Choices::default();
        let reading = is_file.then(|| read::Reading::of_file(|| Ok(text), &choices).unwrap());
        read::tests::all(read::Reader::open(text, reading, &choices).unwrap()).map(Result::unwrap).collect()
    }

    #[test]
    fn a_key_that_looks_like_a_separator_line_reads_back() {
        for key in [&b"sep="[..], b"SEP="] {
            let mut line = Vec::new();
            tsv::write(key, b"", &mut line);
            assert_eq!(read(&line, true), [(key.to_vec(), Vec::new())]);
        }
    }

    #[test]
    fn expiry_times_read_back() {
        type Format = (fn(&[u8], &[u8], &mut Vec<u8>), fn(u64, &mut Vec<u8>));
        let formats: [Format; 2] = [(tsv::write, tsv::add_expiry), (jsonl::write, jsonl::add_expiry)];
        let mut values = samples();
        values.extend([&b"{\"a\":1}"[..], b"\"a b\"", b"x\\", b"x\\@4102444800123"].map(<[u8]>::to_vec));
        for (write, add_expiry) in formats {
            for (i, value) in values.iter().enumerate() {
                let times = [Some([4_102_444_800_123, 1_000_000_000_000, u64::MAX][i % 3]), None];
                let mut text = Vec::new();
                for (key, time) in [b"a", b"b"].into_iter().zip(times) {
                    write(key, value, &mut text);
                    time.into_iter().for_each(|millis| add_expiry(millis, &mut text));
                }
                let choices = read::Choices::default();
                let reading =
                    (i % 2 == 0).then(|| read::Reading::of_file(|| Ok(&text[..]), &choices).unwrap());
                let mut reader = read::Reader::open(&text[..], reading, &choices).unwrap();
                let (mut key, mut found) = (Vec::new(), Vec::new());
                for time in times {
                    while reader.next(&mut key, &mut found).transpose().unwrap().is_none() {
                        assert!(reader.fill().unwrap());
                    }
                    assert_eq!((&found, reader.expires_at()), (value, time), "{}", text.escape_ascii());
                }
            }
        }
    }

    #[test]
    fn an_expiry_mark_without_its_time_is_refused() {
        for line in ["k\tv\\@17000", "k\tuser\\@host", "k\ta\\@b\\@4102444800123"] {
            let (text, choices) = (format!("a\tb\\@4102444800123\n{line}\n"), read::Choices::default());
            let reader = read::Reader::open(text.as_bytes(), None, &choices);
            assert!(
                reader.map_or(true, |reader| read::tests::all(reader).any(|pair| pair.is_err())),
                "{line}"
            );
        }
    }

    #[test]
    fn written_pairs_read_back_unchanged() {
        let samples = samples();
        for (format, write) in
            [("tsv", tsv::write as fn(&[u8], &[u8], &mut Vec<u8>)), ("jsonl", jsonl::write)]
        {
            let mut all = (Vec::new(), Vec::new());
            for (i, k) in samples.iter().enumerate() {
                let v = &samples[(i * 7 + 3) % samples.len()];
                let mut line = Vec::new();
                write(k, v, &mut line);
                assert_eq!(line.iter().filter(|b| **b == b'\n').count(), 1, "{format} {k:?} {v:?}");
                assert!(std::str::from_utf8(&line).is_ok(), "{format} {k:?} {v:?}");
                // Read each line alone, which gives format detection the fewest hints. Afterwards, read all
                // lines together.
                let pair = (k.clone(), v.clone());
                assert_eq!(read(&line, i % 2 == 0), std::slice::from_ref(&pair), "{}", line.escape_ascii());
                all.0.extend_from_slice(&line);
                all.1.push(pair);
            }
            assert_eq!(read(&all.0, true), all.1);
        }
    }
}
