//! [`Objects`]: splits JSON into objects. They may be one per line, concatenated, or in an array.

use super::super::Malformed;
use super::input::Input;
use super::{MAX_PAIR, grow};
use serde::de::IgnoredAny;
use std::io::BufRead as _;

/// The most characters in an object: the largest pair in base64, and its names. An escape counts as one
/// character.
const MAX_CHARACTERS: usize = MAX_PAIR / 3 * 4 + 256;

/// Whether a text that begins with `start` is meant as JSON.
pub(super) fn is_json(start: &[u8]) -> bool {
    // A key such as `{3F25-04E0}` or `[draft]` is no JSON.
    let is_bracketed = |line: &[u8]| {
        let mark = line[1..].iter().position(|b| b"\"',{[]}".contains(b));
        mark.is_some_and(|at| at > 0 && b"]}".contains(&line[at + 1]))
    };
    let is_json = |line: &[u8]| matches!(line, [b'{' | b'[', ..]) && !is_bracketed(line);
    let Some(first) = lines(start).next().filter(|first| !first.contains(&b'\t')) else { return false };
    let (all, json) = lines(start)
        .fold((0, 0), |(all, json), line| (all + 1, json + usize::from(is_json(line.trim_ascii()))));
    match first.trim_ascii() {
        [b'/', b'/' | b'*', ..] | [b'#', ..] if json > 0 && !start.contains(&b'\t') => true,
        first => is_json(first) || 2 * json > all && !start.contains(&b'\t'),
    }
}

/// Whether each object of a text that begins with `start` has its own line. Then an invalid line does not
/// affect the others.
pub(super) fn is_by_line(start: &[u8]) -> bool {
    let start = start.trim_ascii_start();
    let mut values = serde_json::Deserializer::from_slice(start).into_iter::<IgnoredAny>();
    let is_object =
        |line: &[u8]| line.starts_with(b"{") && serde_json::from_slice::<IgnoredAny>(line).is_ok();
    match values.next() {
        _ if start.starts_with(b"[") => false,
        Some(Ok(_)) => !start[..values.byte_offset()].contains(&b'\n'),
        Some(Err(error)) => {
            !error.is_eof() && lines(start).take(20).take_while(|line| !line.starts_with(b"[")).any(is_object)
        }
        None => true,
    }
}

fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|b| b"\r\n".contains(b)).filter(|line| !line.iter().all(|b| *b == b' '))
}

/// Finds the values of a JSON text. Skips the brackets of an array around them, and the commas between them.
#[derive(Default)]
pub(super) struct Objects {
    is_by_line: bool,
    /// The last value, and the line in which it begins.
    pub(super) text: Vec<u8>,
    pub(super) line: u64,
    /// How many lines have ended.
    lines: u64,
    /// The line in which the open array begins.
    array: Option<u64>,
    value: Option<Value>,
}

/// The state within a value.
#[derive(Clone, Copy, Default)]
struct Value {
    /// How many brackets are open.
    depth: usize,
    is_in_string: bool,
    is_after_backslash: bool,
    /// How many bytes its escapes take, beyond one each.
    escapes: usize,
    /// Whether it is too long. Then its rest is dropped.
    is_dropped: bool,
}

impl Objects {
    pub(super) fn new(is_by_line: bool) -> Objects {
        Objects { is_by_line, ..Objects::default() }
    }

    /// Puts the next value into `self.text`. `None` if no complete value has arrived. A value that is too
    /// long is reported at once.
    pub(super) fn next(&mut self, input: &mut Input<'_>) -> Option<Result<(), Malformed>> {
        while let Some(mut value) = self.value.take().or_else(|| self.begin(input)) {
            let unread = input.unread();
            let end = self.find_end(&mut value, unread).or(input.is_ended.then_some(unread.len()));
            let part = &unread[..end.unwrap_or(unread.len())];
            let is_cut =
                input.is_ended && part.len() == unread.len() && (value.depth > 0 || value.is_in_string);
            let was_dropped = value.is_dropped;
            let kept =
                if was_dropped { Ok(()) } else { grow(&mut self.text, part, MAX_CHARACTERS + value.escapes) };
            value.is_dropped |= kept.is_err();
            self.lines += memchr::memchr_iter(b'\n', part).count() as u64;
            input.consume(part.len());
            self.value = end.is_none().then_some(value);
            match end {
                _ if kept.is_err() => return Some(kept),
                None => return None,
                Some(_) if is_cut => {
                    self.array = None;
                    return (!was_dropped)
                        .then(|| Err(Malformed::new("the file ends within the object that begins here")));
                }
                Some(_) if was_dropped => {}
                Some(_) => return Some(Ok(())),
            }
        }
        self.line = self.array.take_if(|_| input.is_ended)?;
        Some(Err(Malformed::new("the array that begins here does not end, so the file is cut off")))
    }

    /// Skips what precedes the next value. `None` if that has not begun yet.
    fn begin(&mut self, input: &mut Input<'_>) -> Option<Value> {
        loop {
            match *input.unread().first()? {
                b'\n' => self.lines += 1,
                b' ' | b'\t' | b'\r' | b',' => {}
                b'[' if self.array.is_none() && !self.is_by_line => self.array = Some(self.lines + 1),
                b']' if self.array.is_some() => self.array = None,
                _ => break,
            }
            input.consume(1);
        }
        self.text.clear();
        self.line = self.lines + 1;
        Some(Value::default())
    }

    /// Returns where the value ends in `text`, if it does.
    fn find_end(&self, value: &mut Value, text: &[u8]) -> Option<usize> {
        let mut at = 0;
        loop {
            if value.is_in_string && !value.is_after_backslash {
                at += memchr::memchr3(b'"', b'\\', b'\n', &text[at..])?;
            }
            let (byte, is_escaped) = (*text.get(at)?, std::mem::take(&mut value.is_after_backslash));
            match byte {
                b'\n' if self.is_by_line || value.depth == 0 => return Some(at),
                _ if is_escaped => value.escapes += if byte == b'u' { 5 } else { 1 },
                b'"' => value.is_in_string ^= true,
                _ if value.is_in_string => value.is_after_backslash = byte == b'\\',
                b',' | b']' if value.depth == 0 && self.array.is_some() => return Some(at),
                b'{' | b'[' => value.depth += 1,
                b'}' | b']' if value.depth == 1 => {
                    value.depth = 0;
                    return Some(at + 1);
                }
                b'}' | b']' => value.depth = value.depth.saturating_sub(1),
                _ => {}
            }
            at += 1;
        }
    }
}
