//! [`Reply`]: encodes a reply in the protocol version of the connection, and appends it to the output.
//!
//! Types that only RESP3 has are encoded in RESP2 as in Redis: a map as a flat array, a set as an array,
//! verbatim text as a bulk string.

use crate::error_reply::ErrorReply;
use crate::numbers::general;

/// A score as Redis 7.0 writes it.
pub(crate) fn show_score(score: f64) -> String {
    // Most scores are whole numbers, which need no search for their digits.
    if score.fract() == 0.0 && (1.0..1e15).contains(&score.abs()) {
        (score as i64).to_string()
    } else {
        general(score, 17)
    }
}

/// Encodes replies.
#[derive(Debug)]
pub struct Reply<'a> {
    out: &'a mut Vec<u8>,
    resp3: bool,
    /// Where the reply begins in the output, and how long it may become.
    room: (usize, usize),
}

impl<'a> Reply<'a> {
    /// Creates an encoder that appends to `out`.
    pub fn new(out: &'a mut Vec<u8>, resp3: bool) -> Reply<'a> {
        Reply { out, resp3, room: (0, usize::MAX) }
    }

    /// Makes [`check_size`](Reply::check_size) fail once more than `bytes` are added.
    pub(crate) fn within(self, bytes: usize) -> Reply<'a> {
        Reply { room: (self.out.len(), bytes), ..self }
    }

    /// Refuses a reply that has become too long.
    pub(crate) fn check_size(&self) -> Result<(), ErrorReply> {
        let (start, limit) = self.room;
        if self.out.len().saturating_sub(start) > limit {
            Err(ErrorReply::refusal(format!(
                "ERR the answer takes more than the {limit} bytes that client-output-limit allows; ask for a part, or use a scan"
            )))
        } else {
            Ok(())
        }
    }

    pub(crate) fn is_resp3(&self) -> bool {
        self.resp3
    }

    /// Switches to RESP3, or to RESP2.
    pub fn speak_resp3(&mut self, yes: bool) {
        self.resp3 = yes;
    }

    /// The length of the output, with earlier replies.
    pub(crate) fn len(&self) -> usize {
        self.out.len()
    }

    /// Removes the output after the first `len` bytes, and returns it.
    pub(crate) fn split_off(&mut self, len: usize) -> Vec<u8> {
        self.out.drain(len..).collect()
    }

    /// Appends a reply that is already encoded.
    pub(crate) fn encoded(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    /// `+OK`.
    pub fn ok(&mut self) {
        self.out.extend_from_slice(b"+OK\r\n");
    }

    /// An array of bulk strings.
    pub fn bulks(&mut self, all: &[Vec<u8>]) {
        self.array(all.len());
        all.iter().for_each(|bytes| self.bulk(bytes));
    }

    /// A simple string.
    pub fn simple(&mut self, word: &str) {
        self.line(b'+', word.as_bytes());
    }

    /// An error: a code in capitals, and a sentence. Line ends in it become spaces, because they would end
    /// the reply.
    pub fn error(&mut self, sentence: &str) {
        self.line(b'-', sentence.as_bytes());
    }

    /// A reply of one line that begins with `mark`.
    pub(crate) fn line(&mut self, mark: u8, text: &[u8]) {
        self.out.push(mark);
        self.out.extend(in_one_line(text));
        self.out.extend_from_slice(b"\r\n");
    }

    fn number(&mut self, mark: u8, number: i64) {
        self.out.push(mark);
        push_integer(self.out, number);
        self.out.extend_from_slice(b"\r\n");
    }

    fn count(&mut self, mark: u8, count: usize) {
        self.number(mark, i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// A number.
    pub fn integer(&mut self, number: i64) {
        self.number(b':', number);
    }

    /// A count, as an integer.
    pub fn size(&mut self, count: usize) {
        self.count(b':', count);
    }

    /// Writes the integer 1 or 0, in both RESP2 and RESP3. Commands that are older than RESP3 use it instead
    /// of a boolean.
    pub(crate) fn flag(&mut self, yes: bool) {
        self.integer(i64::from(yes));
    }

    /// A bulk string.
    pub fn bulk(&mut self, bytes: &[u8]) {
        self.out.reserve(bytes.len() + 32);
        self.count(b'$', bytes.len());
        self.out.extend_from_slice(bytes);
        self.out.extend_from_slice(b"\r\n");
    }

    /// A bulk string, or null.
    pub fn optional(&mut self, bytes: Option<&[u8]>) {
        match bytes {
            Some(bytes) => self.bulk(bytes),
            None => self.null(),
        }
    }

    /// Writes human-readable text: a verbatim string in RESP3, a bulk string in RESP2.
    pub fn verbatim(&mut self, text: &str) {
        self.verbatim_in(b"txt", text.as_bytes());
    }

    /// Like [`verbatim`](Reply::verbatim), for any format. Its name is cut or filled to three bytes.
    pub(crate) fn verbatim_in(&mut self, format: &[u8], text: &[u8]) {
        if self.resp3 {
            self.count(b'=', text.len() + 4);
            self.out.extend(format.iter().chain(b"   ").take(3).chain(b":"));
            self.out.extend_from_slice(text);
            self.out.extend_from_slice(b"\r\n");
        } else {
            self.bulk(text);
        }
    }

    /// Writes an integer of any size that is already formatted.
    pub(crate) fn big_number(&mut self, digits: &[u8]) {
        if self.resp3 {
            self.line(b'(', digits)
        } else {
            self.bulk(&in_one_line(digits).collect::<Vec<u8>>())
        }
    }

    /// Writes a boolean. RESP2 has none, and gets 1 or 0.
    pub(crate) fn boolean(&mut self, yes: bool) {
        if self.resp3 { self.line(b'#', if yes { b"t" } else { b"f" }) } else { self.flag(yes) }
    }

    /// Writes a floating-point number that is already formatted.
    pub(crate) fn double(&mut self, number: &str) {
        if self.resp3 { self.line(b',', number.as_bytes()) } else { self.bulk(number.as_bytes()) }
    }

    /// Writes a score of a sorted set.
    pub(crate) fn score(&mut self, score: f64) {
        self.double(&show_score(score));
    }

    /// Null.
    pub fn null(&mut self) {
        self.out.extend_from_slice(if self.resp3 { b"_\r\n" } else { b"$-1\r\n" });
    }

    /// Null in place of an array.
    pub(crate) fn null_array(&mut self) {
        self.out.extend_from_slice(if self.resp3 { b"_\r\n" } else { b"*-1\r\n" });
    }

    /// The header of an array. `count` replies must follow.
    pub fn array(&mut self, count: usize) {
        self.count(b'*', count);
    }

    /// The header of a set. `count` different replies must follow.
    pub fn set(&mut self, count: usize) {
        self.count(if self.resp3 { b'~' } else { b'*' }, count);
    }

    /// The header of a map. `count` pairs of replies must follow.
    pub fn map(&mut self, count: usize) {
        if self.resp3 {
            self.count(b'%', count);
        } else {
            self.count(b'*', 2 * count);
        }
    }
}

fn in_one_line(text: &[u8]) -> impl Iterator<Item = u8> {
    text.iter().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte })
}

/// Appends a number in decimal.
fn push_integer(out: &mut Vec<u8>, number: i64) {
    let mut digits = [0u8; 20];
    let mut at = digits.len();
    let mut rest = number.unsigned_abs();
    loop {
        at -= 1;
        digits[at] = b'0' + (rest % 10) as u8;
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    if number < 0 {
        out.push(b'-');
    }
    out.extend_from_slice(&digits[at..]);
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_protocol::resp2::types::OwnedFrame as Frame2;
    use redis_protocol::resp3::types::OwnedFrame as Frame3;

    fn say(resp3: bool, what: impl FnOnce(&mut Reply<'_>)) -> Vec<u8> {
        let mut out = Vec::new();
        what(&mut Reply::new(&mut out, resp3));
        out
    }

    fn resp2(bytes: &[u8]) -> Frame2 {
        let (frame, used) = redis_protocol::resp2::decode::decode(bytes).unwrap().unwrap();
        assert_eq!(used, bytes.len());
        frame
    }

    fn resp3(bytes: &[u8]) -> Frame3 {
        let (frame, used) = redis_protocol::resp3::decode::complete::decode(bytes).unwrap().unwrap();
        assert_eq!(used, bytes.len());
        frame
    }

    #[test]
    fn another_decoder_reads_the_replies() {
        for number in [0, 7, -7, 10, i64::MAX, i64::MIN] {
            assert_eq!(resp2(&say(false, |r| r.integer(number))), Frame2::Integer(number));
        }
        assert_eq!(resp2(&say(false, |r| r.bulk(b"\r\n\0"))), Frame2::BulkString(b"\r\n\0".to_vec()));
        assert_eq!(resp2(&say(false, |r| r.null())), Frame2::Null);
        assert!(matches!(resp3(&say(true, |r| r.null())), Frame3::Null));
        assert_eq!(resp2(&say(false, |r| r.error("ERR a\r\nb"))), Frame2::Error("ERR a  b".to_owned()));
        let pair = |r: &mut Reply<'_>| {
            r.map(1);
            r.bulk(b"k");
            r.verbatim("v");
        };
        let [k, v] = ["k", "v"].map(|s| Frame2::BulkString(s.into()));
        assert_eq!(resp2(&say(false, pair)), Frame2::Array(vec![k, v]));
        let Frame3::Map { data, .. } = resp3(&say(true, pair)) else { panic!("no map") };
        assert!(matches!(data.values().next(), Some(Frame3::VerbatimString { data, .. }) if data == b"v"));
        let set = |r: &mut Reply<'_>| {
            r.set(1);
            r.simple("x");
        };
        assert!(matches!(resp3(&say(true, set)), Frame3::Set { .. }));
        assert!(matches!(resp2(&say(false, set)), Frame2::Array(_)));
    }
}
