//! Detects the type of a file by its first bytes, and decompresses it. Refuses files that have no text.

use super::super::Malformed;
use super::Unreadable;
use super::input::Input;
use flate2::bufread::GzDecoder;
use std::io::{self, BufRead as _, Read};

/// The type of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FileType {
    /// Probably text.
    Text,
    Gzip,
    Zstd,
    /// A file that `load` cannot read. Holds a description of the file type, and advice for the user.
    Foreign(&'static str, &'static str),
}

/// Where a tar archive has its mark. No other type needs so many bytes to be detected.
const TAR_MARK: std::ops::Range<usize> = 257..265;

const UNPACK: &str = "unpack it and load what is in it";
const EXPORT: &str = "export it as CSV and load that";
const PIPE: &str = "start `esker serve` and send it the file with `redis-cli --pipe`";

/// The magic bytes of files that `load` cannot read, each with a description and advice. A text file could
/// also begin with `PAR1` or `REDIS0011`, so detection checks one byte beyond those two signatures.
const MARKS: [(&[u8], &str, &str); 15] = [
    (b"PK\x03\x04", "a zip archive", "unpack it; if it is a spreadsheet (.xlsx, .ods), save that as CSV"),
    (b"PK\x05\x06", "an empty zip archive", UNPACK),
    (b"\xd0\xcf\x11\xe0", "an old Excel file (.xls)", "save the sheet as CSV and load that"),
    (b"PAR1\x15", "a Parquet file", EXPORT),
    (b"SQLite format 3\0", "a database of SQLite", EXPORT),
    (b"PGCOPY\n\xff", "a binary copy of PostgreSQL", "let `COPY` write text or CSV"),
    (b"PGDMP\x01", "an archive of pg_dump", "write the table with `COPY ... TO` and load that"),
    (b"BZh91AY&SY", "a bzip2 file", UNPACK),
    (b"\xfd7zXZ\0", "an xz file", UNPACK),
    (b"\x04\x22\x4d\x18", "an LZ4 file", UNPACK),
    (b"7z\xbc\xaf\x27\x1c", "a 7-Zip archive", UNPACK),
    (b"Obj\x01", "an Avro file", EXPORT),
    (b"ARROW1\0\0", "an Arrow file", EXPORT),
    (b"*2\r\n$6\r\nSELECT", "an append-only file of Redis", PIPE),
    (b"\0\0\xfe\xff", "text in UTF-32", "save it as UTF-8"),
];

/// The type of a file that begins with `start`.
fn of(start: &[u8]) -> FileType {
    let is_rdb = start.starts_with(b"REDIS")
        && start.get(5..9).is_some_and(|version| version.iter().all(u8::is_ascii_digit))
        && start.get(9).is_some_and(|opcode| *opcode >= 0xf8);
    if is_rdb {
        let advice = "start redis-server with it, let it write an append-only file without an RDB preamble, and send that \
                      to `esker serve` with `redis-cli --pipe`";
        return FileType::Foreign("an RDB file of Redis", advice);
    }
    if matches!(start.get(TAR_MARK), Some(b"ustar\x0000" | b"ustar  \0")) {
        return FileType::Foreign("a tar archive", UNPACK);
    }
    match start {
        [0x1f, 0x8b, ..] => FileType::Gzip,
        // A skippable frame may come first.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => FileType::Zstd,
        [0xff, 0xfe, 0, 0, ..] => FileType::Foreign("text in UTF-32", "save it as UTF-8"),
        _ => MARKS
            .iter()
            .find(|(mark, ..)| start.starts_with(mark))
            .map_or(FileType::Text, |(_, what, advice)| FileType::Foreign(what, advice)),
    }
}

/// Returns the text in `input`, and adds the name of each compression around it to `wrapping`.
pub(super) fn unpack<'a>(
    mut input: Input<'a>,
    wrapping: &mut Vec<&'static str>,
) -> Result<Input<'a>, Unreadable> {
    // A file can be made to decompress to itself.
    const MAX_LAYERS: usize = 4;
    let refuse = |what, advice| Err(Malformed::new(format!("this is {what}; {advice}")).into());
    while wrapping.len() <= MAX_LAYERS {
        let name;
        (name, input) = match of(input.look(|seen| seen.len() >= TAR_MARK.end || seen.contains(&b'\n'))?) {
            FileType::Text => return Ok(input),
            FileType::Gzip => ("gzip", Input::new(Gzip(Some(GzDecoder::new(input))))),
            #[cfg(feature = "zstd")]
            FileType::Zstd => ("zstd", Input::new(zstd::stream::read::Decoder::with_buffer(input)?)),
            #[cfg(not(feature = "zstd"))]
            FileType::Zstd => return refuse("a zstd file, which this build cannot read", UNPACK),
            FileType::Foreign(what, advice) => return refuse(what, advice),
        };
        wrapping.push(name);
    }
    refuse("compressed many times over", UNPACK)
}

/// Reads all members of a gzip file. Like `gzip`, it ignores the zeros with which a file may be padded.
struct Gzip<'a>(Option<GzDecoder<Input<'a>>>);

impl Read for Gzip<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while let Some(member) = &mut self.0 {
            let read = member.read(out)?;
            if read > 0 || out.is_empty() {
                return Ok(read);
            }
            let rest = member.get_mut();
            while let zeros @ 1.. = rest.fill_buf()?.iter().take_while(|b| **b == 0).count() {
                rest.consume(zeros);
            }
            let rest = self.0.take().map(GzDecoder::into_inner);
            self.0 = rest.filter(|rest| !rest.unread().is_empty()).map(GzDecoder::new);
        }
        Ok(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_types_are_detected() {
        for (start, what) in [
            (&b"REDIS0011\xfa\tredis-ver"[..], "RDB"),
            (b"PK\x03\x04\x14", "zip"),
            (b"PAR1\x15\x04", "Parquet"),
            (b"*2\r\n$6\r\nSELECT\r\n", "append-only"),
        ] {
            assert!(matches!(of(start), FileType::Foreign(said, _) if said.contains(what)), "{what}");
        }
        for text in [
            &b""[..],
            b"a",
            b"REDIS0011\tvalue",
            "REDIS0011\u{e9}\tvalue".as_bytes(),
            b"PAR1\tvalue",
            b"PK\t1",
            b"*2\tx",
        ] {
            assert_eq!(of(text), FileType::Text, "{}", text.escape_ascii());
        }
    }
}
