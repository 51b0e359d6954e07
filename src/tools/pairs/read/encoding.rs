//! Converts text in other encodings to UTF-8.

use super::super::Malformed;
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_16BE, UTF_16LE};
use std::io::{self, Read};

/// How the bytes of a file are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Charset {
    /// As text in this encoding.
    Text(&'static Encoding),
    /// Unchanged.
    Binary,
}

/// Parses the name of an encoding. Accepts the labels used on the web, and retries with spaces, hyphens and
/// underscores removed.
pub fn parse_charset(name: &str) -> Result<Charset, Malformed> {
    let plain = name.trim().to_lowercase();
    if matches!(plain.as_str(), "binary" | "bytes") {
        return Ok(Charset::Binary);
    }
    let joined: String = plain.chars().filter(|c| !" -_".contains(*c)).collect();
    let known = Encoding::for_label(plain.as_bytes()).or_else(|| Encoding::for_label(joined.as_bytes()));
    known.map(Charset::Text).ok_or_else(|| {
        Malformed::new(format!(
            "`{name}` is not a known encoding; write one like utf-8, utf-16, windows-1252 or shift_jis, or binary"
        ))
    })
}

/// Detects the encoding of a text from its byte-order mark. Returns the encoding and the length of the mark.
/// Also detects UTF-16 without a mark, by its many zero bytes.
pub(super) fn of(start: &[u8]) -> Option<(&'static Encoding, usize)> {
    if let Some(marked) = Encoding::for_bom(start) {
        return Some(marked);
    }
    let start = &start[..start.len().min(4096)];
    let zeros = |from: usize| start.iter().skip(from).step_by(2).filter(|b| **b == 0).count();
    let (even, odd) = (zeros(0), zeros(1));
    // In UTF-16, the high byte of a Latin letter is zero. A few other characters have a zero low byte, so
    // some low bytes may be zero too.
    let is_most = |count: usize, other: usize| count > 1 && count * 4 >= start.len() / 2 && count > 4 * other;
    // In UTF-16, each tab and line feed is paired with a zero byte. If half or more are not, the text is not
    // UTF-16, and its zeros come from binary values.
    let has_ends = |is_end: &dyn Fn(usize) -> bool| {
        let (all, ends) = memchr::memchr2_iter(b'\t', b'\n', start)
            .fold((0, 0), |(all, ends), at| (all + 1, ends + usize::from(is_end(at))));
        all == 0 || 2 * ends > all
    };
    match () {
        () if is_most(odd, even) && has_ends(&|at| at % 2 == 0 && start.get(at + 1) == Some(&0)) => {
            Some((UTF_16LE, 0))
        }
        () if is_most(even, odd) && has_ends(&|at| at % 2 == 1 && start[at - 1] == 0) => Some((UTF_16BE, 0)),
        () => None,
    }
}

/// A stream in another encoding, read as UTF-8.
pub(super) struct Decoded<R> {
    input: R,
    decoder: Decoder,
    raw: Vec<u8>,
    text: Vec<u8>,
    /// How much of `text` was read.
    read: usize,
    ended: bool,
}

impl<R: Read> Decoded<R> {
    pub(super) fn new(input: R, encoding: &'static Encoding) -> Decoded<R> {
        let decoder = encoding.new_decoder_with_bom_removal();
        Decoded { input, decoder, raw: vec![0; 64 << 10], text: Vec::new(), read: 0, ended: false }
    }

    fn decode(&mut self, len: usize) -> io::Result<()> {
        let wanted = self.decoder.max_utf8_buffer_length_without_replacement(len).unwrap_or(4 * len + 16);
        self.text.resize(wanted, 0);
        let (result, _, written) =
            self.decoder.decode_to_utf8_without_replacement(&self.raw[..len], &mut self.text, len == 0);
        self.text.truncate(written);
        self.read = 0;
        if let DecoderResult::Malformed(..) = result {
            let name = self.decoder.encoding().name();
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("the text is not valid {name}")));
        }
        Ok(())
    }
}

impl<R: Read> Read for Decoded<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.read == self.text.len() && !self.ended {
            let len = self.input.read(&mut self.raw)?;
            self.ended = len == 0;
            self.decode(len)?;
        }
        let len = (&self.text[self.read..]).read(out)?;
        self.read += len;
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns one byte per read.
    struct Slow<'a>(&'a [u8]);

    impl Read for Slow<'_> {
        fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
            self.0.read(&mut out[..1])
        }
    }

    #[test]
    fn encodings_are_found_and_decoded() {
        let text = "gr\u{fc}n\t\u{1f600}\r\n";
        let utf16 = |mark: &str, order: fn(u16) -> [u8; 2]| -> Vec<u8> {
            mark.encode_utf16().chain(text.encode_utf16()).flat_map(order).collect()
        };
        for bytes in [
            utf16("\u{feff}", u16::to_le_bytes),
            utf16("\u{feff}", u16::to_be_bytes),
            utf16("", u16::to_le_bytes),
            utf16("", u16::to_be_bytes),
        ] {
            let (encoding, _) = of(&bytes).unwrap();
            let mut read = String::new();
            Decoded::new(Slow(&bytes), encoding).read_to_string(&mut read).unwrap();
            assert_eq!(read, text);
        }
        assert_eq!(of(b"plain\ttext\n"), None);
        assert_eq!(of(b"a\0b\tbinary\0\0\n"), None);
        // Binary values: numbers of two bytes.
        assert_eq!(of(b"k1\t\x05\0\nk2\t\x06\0\n"), None);
        assert_eq!(of(b"k\t\x01\0\x02\0\nk\t\x03\0\x04\0\n"), None);
        let Ok(Charset::Text(latin)) = parse_charset("Latin-1") else { panic!() };
        let mut read = String::new();
        Decoded::new(&b"J\xfcrgen"[..], latin).read_to_string(&mut read).unwrap();
        assert_eq!(read, "J\u{fc}rgen");
        let odd = Decoded::new(&b"a\0b"[..], UTF_16LE).read_to_string(&mut read).unwrap_err();
        assert!(odd.to_string().contains("UTF-16LE"));
        assert!(parse_charset("klingon").is_err());
    }
}
