//! The patterns of Lua 5.1, as `string.find`, `match`, `gmatch` and `gsub` use them.
//!
//! Lua's own matcher can be neither interrupted nor limited: a short pattern may run for hours, or overflow
//! the stack. This matcher checks the script's limits while it runs.

use super::arguments::{Arguments, function};
use super::limits::Running;
use memchr::memmem;
use mlua::{Lua, LuaString, MultiValue, Table, Value};
use std::rc::Rc;

/// The recursion limit of the matcher. Later versions of Lua have the same limit.
const MAX_DEPTH: u32 = 200;
const MAX_CAPTURES: usize = 32;
/// The matcher checks the script's limits once in this many steps.
const CHECK_AFTER: usize = 4096;
/// A pattern without these bytes is a plain text.
const SPECIALS: &[u8] = b"^$*+?.([%-";

/// The functions that `strings.lua` needs.
pub(super) fn functions(lua: &Lua, running: &Rc<Running>) -> mlua::Result<Table> {
    lua.create_table_from([
        ("find", function(lua, running, find)?),
        ("next_match", function(lua, running, next_match)?),
        ("expand", function(lua, running, expand)?),
        ("texts", function(lua, running, |args| Ok((args.text(0)?, args.text(1)?)))?),
    ])
}

fn is_true(value: Option<&Value>) -> bool {
    value.is_some_and(|value| *value != Value::Boolean(false))
}

fn find(args: &Arguments<'_>) -> mlua::Result<MultiValue> {
    let (text, pattern) = (args.text(0)?.as_bytes(), args.text(1)?.as_bytes());
    let from = position(args.optional_number(2)?, text.len());
    if is_true(args.given(3)) || !pattern.iter().any(|byte| SPECIALS.contains(byte)) {
        let found = memmem::find(&text[from..], &pattern).map(|at| from + at);
        return Ok(found.map_or_else(nothing, |at| range(at, at + pattern.len())));
    }
    Search::new(&text, &pattern, args.running).next_values(args.lua, from, true, 0)
}

/// Returns where the next match begins and ends, and its captures. `^` is an ordinary character unless the
/// last argument is true.
fn next_match(args: &Arguments<'_>) -> mlua::Result<MultiValue> {
    let (text, pattern) = (args.text(0)?.as_bytes(), args.text(1)?.as_bytes());
    let from = position(args.optional_number(2)?, text.len());
    Search::new(&text, &pattern, args.running).next_values(args.lua, from, is_true(args.given(3)), 1)
}

fn nothing() -> MultiValue {
    MultiValue::from_vec(vec![Value::Nil])
}

/// Converts the range `start..end` to Lua's form: the first and the last position, counted from 1.
fn range(start: usize, end: usize) -> MultiValue {
    MultiValue::from_vec(vec![Value::Integer(start as i64 + 1), Value::Integer(end as i64)])
}

/// Converts Lua's start position `from` to an offset in a text of `len` bytes. Negative positions count from
/// the end.
fn position(from: Option<f64>, len: usize) -> usize {
    let from = from.unwrap_or(1.0) as i64;
    let from = if from < 0 { from.saturating_add(len as i64 + 1) } else { from };
    usize::try_from(from.saturating_sub(1)).unwrap_or(0).min(len)
}

/// Expands a `gsub` replacement string: `%0` stands for the whole match, and `%1` to `%9` for its captures.
/// The arguments are the replacement, the match and the captures.
fn expand(args: &Arguments<'_>) -> mlua::Result<LuaString> {
    let (replacement, mut text) = (args.text(0)?.as_bytes(), Vec::new());
    let mut bytes = replacement.iter();
    while let Some(byte) = bytes.next() {
        match (byte, if *byte == b'%' { bytes.next() } else { None }) {
            (b'%', Some(digit @ b'0'..=b'9')) => {
                let at = 1 + usize::from(digit - b'0');
                args.given(at).ok_or_else(|| fault("invalid capture index"))?;
                text.extend_from_slice(&args.text(at)?.as_bytes());
            }
            (b'%', Some(other)) => text.push(*other),
            (byte, _) => text.push(*byte),
        }
        // Lua's memory limit does not count `text`.
        if *byte == b'%' || text.len().is_multiple_of(CHECK_AFTER) {
            args.running.check_size(text.len())?;
        }
    }
    args.lua.create_string(text)
}

fn fault(what: &str) -> mlua::Error {
    mlua::Error::runtime(what)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Capture {
    /// A capture that starts at this offset and is not closed yet.
    Open(usize),
    Text(usize, usize),
    Position(usize),
}

/// The search for a pattern in a text. Positions count from 0.
struct Search<'a> {
    text: &'a [u8],
    pattern: &'a [u8],
    captures: Vec<Capture>,
    depth: u32,
    /// The steps since the last check of the limits.
    steps: usize,
    running: &'a Running,
}

impl<'a> Search<'a> {
    fn new(text: &'a [u8], pattern: &'a [u8], running: &'a Running) -> Search<'a> {
        Search { text, pattern, captures: Vec::new(), depth: 0, steps: 0, running }
    }

    /// Returns the start and end of the first match at or after `from`. A leading `^` is an anchor only if
    /// `anchors` is set.
    fn next(&mut self, from: usize, anchors: bool) -> mlua::Result<Option<(usize, usize)>> {
        let is_anchored = anchors && self.pattern.first() == Some(&b'^');
        for start in from..=self.text.len() {
            self.captures.clear();
            if let Some(end) = self.rest(start, usize::from(is_anchored))? {
                return Ok(Some((start, end)));
            }
            if is_anchored {
                break;
            }
        }
        Ok(None)
    }

    /// Like [`next`](Search::next), but returns the match as Lua values: its range, and at least `least`
    /// captures.
    fn next_values(
        &mut self,
        lua: &Lua,
        from: usize,
        anchors: bool,
        least: usize,
    ) -> mlua::Result<MultiValue> {
        let Some((start, end)) = self.next(from, anchors)? else { return Ok(nothing()) };
        let mut values = range(start, end);
        for number in 0..self.captures.len().max(least) {
            values.push_back(self.capture(lua, number, start, end)?);
        }
        Ok(values)
    }

    /// Returns capture `number` of the match `start..end`. If the pattern has no captures, capture 0 is the
    /// whole match.
    fn capture(&self, lua: &Lua, number: usize, start: usize, end: usize) -> mlua::Result<Value> {
        let (start, end) = match self.captures.get(number) {
            None => (start, end),
            Some(Capture::Text(start, end)) => (*start, *end),
            Some(Capture::Position(at)) => return Ok(Value::Integer(*at as i64 + 1)),
            Some(Capture::Open(_)) => return Err(fault("unfinished capture")),
        };
        lua.create_string(&self.text[start..end]).map(Value::String)
    }

    /// Counts work, and checks the script's limits if a check is due. A step is the comparison of one byte.
    fn count(&mut self, steps: usize) -> mlua::Result<()> {
        self.steps += steps;
        if self.steps < CHECK_AFTER {
            return Ok(());
        }
        self.steps = 0;
        self.running.check()
    }

    /// Matches the pattern from `p` on with the text from `s` on. Returns where the match ends.
    fn rest(&mut self, s: usize, p: usize) -> mlua::Result<Option<usize>> {
        if self.depth == MAX_DEPTH {
            return Err(self.running.refuse("pattern too complex"));
        }
        self.depth += 1;
        let end = self.items(s, p);
        self.depth -= 1;
        end
    }

    fn items(&mut self, mut s: usize, mut p: usize) -> mlua::Result<Option<usize>> {
        loop {
            self.count(1)?;
            let next = self.pattern.get(p + 1).copied();
            match (self.pattern.get(p), next) {
                (None, _) => return Ok(Some(s)),
                (Some(b'('), Some(b')')) => return self.begin_capture(Capture::Position(s), s, p + 2),
                (Some(b'('), _) => return self.begin_capture(Capture::Open(s), s, p + 1),
                (Some(b')'), _) => return self.end_capture(s, p + 1),
                (Some(b'$'), None) => return Ok((s == self.text.len()).then_some(s)),
                (Some(b'%'), Some(b'b')) => {
                    let Some(end) = self.balanced(s, p + 2)? else { return Ok(None) };
                    (s, p) = (end, p + 4);
                }
                (Some(b'%'), Some(b'f')) => {
                    let Some(end) = self.frontier(s, p + 2)? else { return Ok(None) };
                    p = end;
                }
                (Some(b'%'), Some(digit @ b'0'..=b'9')) => {
                    let Some(end) = self.repeated(s, digit)? else { return Ok(None) };
                    (s, p) = (end, p + 2);
                }
                _ => match self.item(s, p)? {
                    Item::One(after) => (s, p) = (s + 1, after),
                    Item::None(after) => p = after,
                    Item::Ends(end) => return Ok(end),
                },
            }
        }
    }

    /// Matches a class of characters, with its repetition.
    fn item(&mut self, s: usize, p: usize) -> mlua::Result<Item> {
        let end = self.class_end(p)?;
        let is_match = self.is_in(s, p, end)?;
        Ok(match self.pattern.get(end) {
            Some(b'?') => {
                let with_it = if is_match { self.rest(s + 1, end + 1)? } else { None };
                with_it.map_or(Item::None(end + 1), |last| Item::Ends(Some(last)))
            }
            Some(b'*') => Item::Ends(self.longest(s, p, end)?),
            Some(b'+') => Item::Ends(if is_match { self.longest(s + 1, p, end)? } else { None }),
            Some(b'-') => Item::Ends(self.shortest(s, p, end)?),
            _ if is_match => Item::One(end),
            _ => Item::Ends(None),
        })
    }

    fn longest(&mut self, s: usize, p: usize, end: usize) -> mlua::Result<Option<usize>> {
        let mut last = s;
        while self.is_in(last, p, end)? {
            last += 1;
        }
        for last in (s..=last).rev() {
            if let Some(end) = self.rest(last, end + 1)? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    fn shortest(&mut self, mut s: usize, p: usize, end: usize) -> mlua::Result<Option<usize>> {
        loop {
            if let Some(last) = self.rest(s, end + 1)? {
                return Ok(Some(last));
            }
            if !self.is_in(s, p, end)? {
                return Ok(None);
            }
            s += 1;
        }
    }

    fn begin_capture(&mut self, capture: Capture, s: usize, p: usize) -> mlua::Result<Option<usize>> {
        if self.captures.len() == MAX_CAPTURES {
            return Err(fault("too many captures"));
        }
        let before = self.captures.len();
        self.captures.push(capture);
        let end = self.rest(s, p)?;
        if end.is_none() {
            self.captures.truncate(before);
        }
        Ok(end)
    }

    fn end_capture(&mut self, s: usize, p: usize) -> mlua::Result<Option<usize>> {
        let open = self.captures.iter().rposition(|capture| matches!(capture, Capture::Open(_)));
        let open = open.ok_or_else(|| fault("invalid pattern capture"))?;
        let before = self.captures[open];
        if let Capture::Open(start) = before {
            self.captures[open] = Capture::Text(start, s);
        }
        let end = self.rest(s, p)?;
        if end.is_none() {
            self.captures[open] = before;
        }
        Ok(end)
    }

    /// Matches a back-reference, `%1` to `%9`, at `s`. Returns the end of the matched text.
    fn repeated(&mut self, s: usize, digit: u8) -> mlua::Result<Option<usize>> {
        let number = usize::from(digit).checked_sub(usize::from(b'1'));
        match number.and_then(|number| self.captures.get(number)) {
            Some(Capture::Text(start, end)) => {
                let text = &self.text[*start..*end];
                self.count(text.len())?;
                Ok(self.text[s..].starts_with(text).then_some(s + text.len()))
            }
            Some(Capture::Position(_)) => Ok(None),
            _ => Err(fault("invalid capture index")),
        }
    }

    /// Matches `%bxy` at `s`: the text from an `x` to the `y` that balances it. Returns the end of that text.
    fn balanced(&mut self, s: usize, p: usize) -> mlua::Result<Option<usize>> {
        let (Some(&open), Some(&close)) = (self.pattern.get(p), self.pattern.get(p + 1)) else {
            return Err(fault("unbalanced pattern"));
        };
        if self.text.get(s) != Some(&open) {
            return Ok(None);
        }
        let mut depth = 1;
        for at in s + 1..self.text.len() {
            self.count(1)?;
            if self.text[at] == close {
                depth -= 1;
                if depth == 0 {
                    return Ok(Some(at + 1));
                }
            } else if self.text[at] == open {
                depth += 1;
            }
        }
        Ok(None)
    }

    /// `%f[set]`: the place between a character outside of a set and one in it. The ends of the text count as
    /// the character 0.
    fn frontier(&mut self, s: usize, p: usize) -> mlua::Result<Option<usize>> {
        if self.pattern.get(p) != Some(&b'[') {
            return Err(fault("missing '[' after '%f' in pattern"));
        }
        let end = self.class_end(p)?;
        self.count(end - p)?;
        let before = s.checked_sub(1).map_or(0, |at| self.text[at]);
        let after = self.text.get(s).copied().unwrap_or(0);
        let is_in = |byte| is_in_set(byte, &self.pattern[p + 1..end - 1]);
        Ok((!is_in(before) && is_in(after)).then_some(end))
    }

    /// Returns the end of the character class that begins at `p` in the pattern.
    fn class_end(&self, p: usize) -> mlua::Result<usize> {
        match self.pattern.get(p) {
            Some(b'%') if p + 1 == self.pattern.len() => Err(fault("malformed pattern (ends with '%')")),
            Some(b'%') => Ok(p + 2),
            Some(b'[') => {
                let mut at = p + 1 + usize::from(self.pattern.get(p + 1) == Some(&b'^'));
                // The first character belongs to the set even if it is `]`.
                loop {
                    let Some(byte) = self.pattern.get(at) else {
                        return Err(fault("malformed pattern (missing ']')"));
                    };
                    at += 1 + usize::from(*byte == b'%');
                    if self.pattern.get(at) == Some(&b']') {
                        return Ok(at + 1);
                    }
                }
            }
            _ => Ok(p + 1),
        }
    }

    /// Whether the character at `s` is in the class from `p` to `end`.
    fn is_in(&mut self, s: usize, p: usize, end: usize) -> mlua::Result<bool> {
        self.count(end - p)?;
        let Some(&byte) = self.text.get(s) else { return Ok(false) };
        Ok(match self.pattern[p] {
            b'.' => true,
            b'%' => is_of_class(byte, self.pattern[p + 1]),
            b'[' => is_in_set(byte, &self.pattern[p + 1..end - 1]),
            other => other == byte,
        })
    }
}

/// How an item of a pattern matches.
enum Item {
    /// The item matched one character. Holds the offset of the pattern's next item.
    One(usize),
    /// The item matched the empty string. Holds the offset of the pattern's next item.
    None(usize),
    /// The result for the whole rest of the pattern is known. Holds the end of the match, or `None` if there
    /// is no match.
    Ends(Option<usize>),
}

/// Whether a character is in a set. `set` is what the brackets enclose.
fn is_in_set(byte: u8, set: &[u8]) -> bool {
    let (is_negated, mut set) = match set.strip_prefix(b"^") {
        Some(rest) => (true, rest),
        None => (false, set),
    };
    while let Some((&first, rest)) = set.split_first() {
        let (found, after) = match (first, rest) {
            (b'%', [class, after @ ..]) => (is_of_class(byte, *class), after),
            (_, [b'-', last, after @ ..]) => ((first..=*last).contains(&byte), after),
            _ => (first == byte, rest),
        };
        if found {
            return !is_negated;
        }
        set = after;
    }
    is_negated
}

/// Whether a character is of a class such as `%a`. A capital letter stands for all characters outside of the
/// class.
fn is_of_class(byte: u8, class: u8) -> bool {
    let is_in = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => byte.is_ascii_whitespace() || byte == 11,
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return class == byte,
    };
    is_in != class.is_ascii_uppercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares the functions of `strings.lua` with those of Lua itself.
    #[test]
    fn patterns_match_as_in_lua() {
        let (ours, theirs) = (Lua::new(), Lua::new());
        let functions = functions(&ours, &Rc::default()).unwrap();
        ours.load(include_str!("strings.lua")).call::<()>(functions).unwrap();
        let texts = [
            "",
            "a",
            "hello world",
            "key = value",
            "[x](y(z))",
            "a-b.c_d 12 3.5e7",
            "THE (quick) fox",
            "a\\0b\\n",
        ];
        let patterns = [
            "",
            "a",
            "l+",
            "^h",
            "^",
            "$",
            "%w+",
            "(%w+) (%w+)",
            "()l()",
            "%b()",
            "%f[%w]%w+",
            "[^%s]*",
            "[a-c]-",
            "o?r",
            "(.)%1",
            "[]x]",
            "[%]x]+",
            "^(%w+)%s*=%s*(%w+)$",
            ".-",
            ".*$",
            "%.",
            "[%a_][%w_]*",
            "%S+",
            "%z",
            "(a*(.)%w(%s*))",
            "%",
            "[a",
            "a)",
            "%1",
            "%f",
            "%b",
            "x*$",
            "-",
            "a-$",
            "%x+",
            "[a-]",
            "[^a]",
            "%A%D%L%P%S%U%W%X",
        ];
        let calls = [
            "string.find(t, p)",
            "string.find(t, p, 3)",
            "string.find(t, p, -4)",
            "string.find(t, p, 1, true)",
            "string.match(t, p)",
            "string.match(t, p, 2)",
            "string.gsub(t, p, '<%0>')",
            "string.gsub(t, p, '%%%1', 2)",
            "string.gsub(t, p, string.upper)",
            "string.gsub(t, p, {l = 'L', hello = false})",
            "(function() local all = {} for a, b in string.gmatch(t, p) do all[#all + 1] = tostring(a) .. '|' .. tostring(b) end return \
             table.concat(all, ';') end)()",
        ];
        for (text, pattern) in
            texts.iter().flat_map(|text| patterns.iter().map(move |pattern| (text, pattern)))
        {
            for call in calls {
                let code = format!(
                    "local t, p = '{text}', '{pattern}' local all = {{pcall(function() return {call} end)}} if not all[1] then return \
                     'an error' end for i = 1, 6 do all[i] = tostring(all[i]) end return table.concat(all, ',')"
                );
                let run = |lua: &Lua| lua.load(&code).eval::<String>().unwrap();
                assert_eq!(run(&ours), run(&theirs), "{code}");
            }
        }
    }

    #[test]
    fn complex_patterns_end() {
        let running = Running::default();
        let find = |text: &str, pattern: &str| {
            Search::new(text.as_bytes(), pattern.as_bytes(), &running)
                .next(0, true)
                .map(|found| found.is_some())
        };
        assert!(find(&"a".repeat(100_000), &"a?".repeat(100_000)).is_err());
        assert!(find(&"a".repeat(100_000), &"a*".repeat(100_000)).is_err());
        assert_eq!(find(&"a".repeat(1000), "a*b").ok(), Some(false));
        assert_eq!(find(&"ab".repeat(100), &"(a)b".repeat(32)).ok(), Some(true));
    }
}
