//! `cjson.decode`. It takes what Redis takes, which is more than JSON: any bytes in strings, and every number
//! that C reads, such as `NaN` and `0x10`.

use super::settings::Settings;
use crate::scripts::limits::Running;
use mlua::{Lua, Value};

enum Token {
    /// One of `{}[]:,`.
    Mark(u8),
    /// A string, number, boolean or null.
    Value(Value),
    End,
    /// The text is wrong, for this reason.
    Wrong(&'static str),
}

/// Builds Lua values from JSON, without a tree in between.
struct Reader<'a> {
    lua: &'a Lua,
    running: &'a Running,
    settings: Settings,
    text: &'a [u8],
    /// The offset of the next byte.
    at: usize,
    /// The offset of the last token, or of what is wrong in it.
    token_at: usize,
}

pub(super) fn decode(lua: &Lua, running: &Running, settings: Settings, text: &[u8]) -> mlua::Result<Value> {
    if matches!(text, [0, _, ..] | [_, 0, ..]) {
        return Err(mlua::Error::runtime("JSON parser does not support UTF-16 or UTF-32"));
    }
    let mut reader = Reader { lua, running, settings, text, at: 0, token_at: 0 };
    let first = reader.token()?;
    let value = reader.value(first, 0)?;
    match reader.token()? {
        Token::End => Ok(value),
        other => Err(reader.expected("the end", &other)),
    }
}

fn begins_with(text: &[u8], word: &str) -> bool {
    text.get(..word.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(word.as_bytes()))
}

/// The length of the digits at the beginning of `text`, with a fraction and an exponent if there are any.
fn digits_len(text: &[u8], is_digit: fn(&u8) -> bool, exponent: u8) -> usize {
    let count = |from: usize, is_digit: fn(&u8) -> bool| {
        text.iter().skip(from).take_while(|byte| is_digit(byte)).count()
    };
    let (whole, mut fraction) = (count(0, is_digit), 0);
    let mut len = whole;
    if text.get(len) == Some(&b'.') {
        fraction = count(len + 1, is_digit);
        len += 1 + fraction;
    }
    if whole + fraction == 0 {
        return 0;
    }
    if text.get(len).is_some_and(|byte| byte.eq_ignore_ascii_case(&exponent)) {
        let from = len + 1 + usize::from(matches!(text.get(len + 1), Some(b'+' | b'-')));
        len = Some(count(from, u8::is_ascii_digit))
            .filter(|digits| *digits > 0)
            .map_or(len, |digits| from + digits);
    }
    len
}

/// The length of the number without a sign that `strtod` reads at the beginning of `text`. It is 0 if there
/// is none.
fn number_len(text: &[u8]) -> usize {
    if let Some(word) = ["infinity", "inf", "nan"].into_iter().find(|word| begins_with(text, word)) {
        return word.len();
    }
    let hexadecimal = begins_with(text, "0x").then(|| digits_len(&text[2..], u8::is_ascii_hexdigit, b'p'));
    hexadecimal
        .filter(|len| *len > 0)
        .map_or_else(|| digits_len(text, u8::is_ascii_digit, b'e'), |len| len + 2)
}

/// Reads an escape like `\u00e9` at the beginning of `text`, or two that form a pair. Returns the character
/// and the bytes read.
fn escaped_char(text: &[u8]) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix(b"\\u")?;
        digits
            .iter()
            .try_fold(0, |unit: u16, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
    };
    let read = char::decode_utf16([unit(0)?].into_iter().chain(unit(6))).next()?.ok()?;
    Some((read, 6 * read.len_utf16()))
}

impl Reader<'_> {
    fn expected(&self, wanted: &str, found: &Token) -> mlua::Error {
        let found = match found {
            Token::Mark(b'{') => "T_OBJ_BEGIN",
            Token::Mark(b'}') => "T_OBJ_END",
            Token::Mark(b'[') => "T_ARR_BEGIN",
            Token::Mark(b']') => "T_ARR_END",
            Token::Mark(b':') => "T_COLON",
            Token::Mark(_) => "T_COMMA",
            Token::Value(Value::String(_)) => "T_STRING",
            Token::Value(Value::Number(_)) => "T_NUMBER",
            Token::Value(Value::Boolean(_)) => "T_BOOLEAN",
            Token::Value(_) => "T_NULL",
            Token::End => "T_END",
            Token::Wrong(why) => why,
        };
        mlua::Error::RuntimeError(format!(
            "Expected {wanted} but found {found} at character {}",
            self.token_at + 1
        ))
    }

    fn token(&mut self) -> mlua::Result<Token> {
        self.running.check()?;
        self.at += self.text[self.at..].iter().take_while(|byte| b" \t\r\n".contains(byte)).count();
        self.token_at = self.at;
        let (token, len) = match &self.text[self.at..] {
            [] | [0, ..] => (Token::End, 0),
            [mark @ (b'{' | b'}' | b'[' | b']' | b':' | b','), ..] => (Token::Mark(*mark), 1),
            [b'"', ..] => return self.string(),
            rest if rest.starts_with(b"true") => (Token::Value(Value::Boolean(true)), 4),
            rest if rest.starts_with(b"false") => (Token::Value(Value::Boolean(false)), 5),
            rest if rest.starts_with(b"null") => (Token::Value(Value::NULL), 4),
            rest => self.number(rest)?,
        };
        self.at += len;
        Ok(token)
    }

    /// Reads the number at the beginning of `rest`, and returns it with its length.
    fn number(&self, rest: &[u8]) -> mlua::Result<(Token, usize)> {
        let unsigned = rest.strip_prefix(b"-").or(rest.strip_prefix(b"+")).unwrap_or(rest);
        let is_word = begins_with(unsigned, "inf") || begins_with(unsigned, "nan");
        let is_invalid =
            rest[0] == b'+' || is_word || matches!(unsigned, [b'0', b'x' | b'X' | b'0'..=b'9', ..]);
        let is_refused = is_invalid && !self.settings.decodes_invalid_numbers;
        if !matches!(rest[0], b'-' | b'0'..=b'9') && (is_refused || !is_invalid) {
            return Ok((Token::Wrong("invalid token"), 0));
        }
        let text = &rest[..rest.len() - unsigned.len() + number_len(unsigned)];
        let number = match std::str::from_utf8(text).ok().and_then(|text| text.parse().ok()) {
            None => self.lua.coerce_number(Value::String(self.lua.create_string(text)?))?,
            decimal => decimal,
        };
        let number = number.filter(|_| !is_refused).map(Value::Number);
        Ok((number.map_or(Token::Wrong("invalid number"), Token::Value), text.len()))
    }

    fn string(&mut self) -> mlua::Result<Token> {
        let mut bytes = Vec::new();
        self.at += 1;
        let why = loop {
            let rest = &self.text[self.at..];
            let (plain, rest) = rest.split_at(memchr::memchr3(b'"', b'\\', 0, rest).unwrap_or(rest.len()));
            bytes.extend_from_slice(plain);
            self.at += plain.len();
            self.at += match rest {
                [b'"', ..] => {
                    self.at += 1;
                    return Ok(Token::Value(Value::String(self.lua.create_string(bytes)?)));
                }
                [b'\\', b'u', ..] => {
                    let Some((read, len)) = escaped_char(rest) else { break "invalid unicode escape code" };
                    bytes.extend_from_slice(read.encode_utf8(&mut [0; 4]).as_bytes());
                    len
                }
                [b'\\', after @ ..] => {
                    let known = after.first().and_then(|letter| memchr::memchr(*letter, b"\"\\/btnfr"));
                    let Some(known) = known else { break "invalid escape code" };
                    bytes.push(b"\"\\/\x08\t\n\x0c\r"[known]);
                    2
                }
                _ => break "unexpected end of string",
            };
        };
        self.token_at = self.at;
        Ok(Token::Wrong(why))
    }

    /// Reads the value that begins with `token`. `depth` is how many arrays and objects it is in.
    fn value(&mut self, token: Token, depth: i32) -> mlua::Result<Value> {
        match token {
            Token::Value(value) => Ok(value),
            Token::Mark(b'[' | b'{')
                if Settings::is_too_deep(depth, self.settings.decode_depth, self.running) =>
            {
                let (depth, at) = (depth + 1, self.at);
                Err(mlua::Error::RuntimeError(format!(
                    "Found too many nested data structures ({depth}) at character {at}"
                )))
            }
            Token::Mark(b'[') => self.table(b']', depth + 1),
            Token::Mark(b'{') => self.table(b'}', depth + 1),
            other => Err(self.expected("value", &other)),
        }
    }

    /// Reads the elements of an array or the pairs of an object, and the mark `end` behind them.
    fn table(&mut self, end: u8, depth: i32) -> mlua::Result<Value> {
        let (table, mut token) = (self.lua.create_table()?, self.token()?);
        if matches!(token, Token::Mark(mark) if mark == end) {
            return Ok(Value::Table(table));
        }
        for index in 1.. {
            let (key, first) = if end == b']' { (Value::Integer(index), token) } else { self.key(token)? };
            table.raw_set(key, self.value(first, depth)?)?;
            token = match self.token()? {
                Token::Mark(b',') => self.token()?,
                Token::Mark(mark) if mark == end => break,
                other if end == b']' => return Err(self.expected("comma or array end", &other)),
                other => return Err(self.expected("comma or object end", &other)),
            };
        }
        Ok(Value::Table(table))
    }

    /// Takes `token` as the key of a pair. Returns the key, and the first token of its value.
    fn key(&mut self, token: Token) -> mlua::Result<(Value, Token)> {
        let Token::Value(key @ Value::String(_)) = token else {
            return Err(self.expected("object key string", &token));
        };
        match self.token()? {
            Token::Mark(b':') => Ok((key, self.token()?)),
            other => Err(self.expected("colon", &other)),
        }
    }
}
