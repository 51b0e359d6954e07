//! Random scripts, which must give the same replies in Redis and Esker.

use super::requests::{LIST_KEYS, Request, list_request};
use esker::layers::random::Random;

/// Writes bytes as a string of Lua.
pub(super) fn quoted(bytes: &[u8]) -> String {
    format!("'{}'", bytes.iter().map(|byte| format!("\\{byte:03}")).collect::<String>())
}

fn eval(script: &str) -> Request {
    let keys = LIST_KEYS.iter().map(|key| key.to_vec());
    ["EVAL", script, &LIST_KEYS.len().to_string()].map(Vec::from).into_iter().chain(keys).collect()
}

/// A script that calls many commands on a few lists and strings, and returns all their replies.
pub(super) fn commands(random: &mut Random) -> Request {
    let calls = (0..30).map(|_| {
        let words: Vec<String> = list_request(random).iter().map(|word| quoted(word)).collect();
        format!("redis.pcall({})", words.join(", "))
    });
    eval(&format!("return {{{}}}", calls.collect::<Vec<_>>().join(", ")))
}

/// Pieces of JSON, and of what is nearly JSON.
const JSON: &[&str] = &[
    "[",
    "[",
    "]",
    "]",
    "{\"a\":",
    "}",
    ",",
    ",",
    ":",
    " ",
    "\n",
    "\"",
    "\"a\"",
    "\"\t\\n\\/é\"",
    "\\",
    "\\u00e9",
    "\\ud83d",
    "\\ude00",
    "1",
    "-",
    "+",
    "0",
    "0x1F",
    ".5",
    "e3",
    "1e999",
    "true",
    "nul",
    "null",
    "NaN",
    "-Infinity",
];

/// A script that decodes random texts with random settings, and encodes the results.
pub(super) fn json(random: &mut Random) -> Request {
    let texts = (0..30)
        .map(|_| quoted((0..=random.index(5)).map(|_| random.pick(JSON)).collect::<String>().as_bytes()));
    let texts = texts.collect::<Vec<_>>().join(", ");
    let (takes, shows) = (random.pick(&["true", "'off'"]), random.pick(&["true", "false", "'null'"]));
    eval(&format!(
        "local json, all = cjson.new(), {{}}
        json.decode_invalid_numbers({takes}) json.encode_invalid_numbers({shows}) json.decode_max_depth({})
        for _, text in ipairs({{{texts}}}) do
            all[#all + 1] = {{text, pcall(function() return json.encode(json.decode(text)) end)}}
        end
        return all",
        1 + random.index(3)
    ))
}

/// Functions that Esker guards or replaces, with the kinds of their arguments: `T` is a table, `S` a string,
/// `N` a number.
const FUNCTIONS: &[&str] = &[
    "unpack T N N",
    "table.insert T N S",
    "table.remove T N",
    "table.sort T",
    "table.concat T S N N",
    "string.rep S N",
    "string.format S N S",
    "string.char N N",
    "string.find S S N",
    "string.match S S N",
    "string.gsub S S S N",
    "math.max N N N",
    "math.random N N",
    "bit.bor N N N",
    "bit.tohex N N",
    "next T",
    "rawget T N",
];

/// A script that calls functions with ordinary and with wrong arguments. It returns their results, or only
/// that they failed.
pub(super) fn functions(random: &mut Random) -> Request {
    let calls = (0..30).map(|_| {
        let mut kinds = random.pick(FUNCTIONS).split(' ');
        let (function, count) = (kinds.next().unwrap(), 1 + random.index(8));
        let arguments = kinds.take(count).map(|kind| match kind {
            // Esker takes nil for the digits of `bit.tohex`, and Redis does not.
            _ if random.index(12) == 0 && function != "bit.tohex" => random.pick(&["nil", "true", "'x'"]),
            "T" => "list",
            "S" => random.pick(&["''", "'a'", "'ab ab'", "'%d%s'", "'(a)(b)'", "'%w*'", "'%2'", "5"]),
            _ => random.pick(&["0", "1", "2", "3", "-1", "7", "2.5", "'2'", "65"]),
        });
        let arguments = arguments.collect::<Vec<_>>().join(", ");
        format!("(function(list) return show(list, pcall({function}, {arguments})) end)({{3, 1, 2}})")
    });
    let calls = calls.collect::<Vec<_>>().join(",\n");
    let show =
        "local function show(list, ok, ...) return ok and {select('#', ...), {...}, list} or 'failed' end";
    eval(&format!("math.randomseed({}) {show} return {{{calls}}}", random.index(1000)))
}

/// Shows the results of a call with their types, or its error without the position and the function's name.
const SHOW: &str = r"
    local function show(value)
        if type(value) == 'number' then return value ~= value and 'nan' or string.format('%.17g', value) end
        if type(value) ~= 'table' then return type(value) .. ' ' .. tostring(value) end
        local all = {}
        for key, inner in pairs(value) do all[#all + 1] = show(key) .. '=' .. show(inner) end
        table.sort(all)
        return '{' .. table.concat(all, ',') .. '}'
    end
    local function results(...) return show({n = select('#', ...), ...}) end
    local function try(call) return select(2, pcall(function() return results(call()) end)) end";

/// A script that returns the results of 40 expressions.
fn tries(random: &mut Random, expression: fn(&mut Random) -> String) -> Request {
    // In a tail call, a function does not know its name.
    let calls = (0..40).map(|_| {
        format!("try(function() return (function(...) return ... end)({}) end)", expression(random))
    });
    eval(&format!("{SHOW} return {{{}}}", calls.collect::<Vec<_>>().join(",\n")))
}

/// A number near a power of two, or one that is not whole.
fn number(random: &mut Random) -> String {
    match random.index(5) {
        0 => random.pick(&["0", "0.5", "-0.1", "1e300", "1/0", "-1/0", "1e-40", "'12'"]).to_owned(),
        _ => {
            let power = random.pick(&["0", "4", "5", "7", "8", "15", "16", "31", "32", "53", "62"]);
            format!("{}2^{power} + {}", random.pick(&["", "-"]), random.pick(&["0", "1", "-1"]))
        }
    }
}

fn value(random: &mut Random, depth: usize) -> String {
    let size = random.pick(&["0", "1", "15", "16", "31", "32", "255", "256"]);
    match random.index(if depth < 3 { 9 } else { 6 }) {
        0..3 => number(random),
        3 => format!("('x'):rep({size})"),
        4 => random.pick(&["nil", "true", "false", "cjson.null", "type", "'\\0\\255'"]).to_owned(),
        5 => format!("{{('x'):rep({size}):byte(1, -1)}}"),
        _ => {
            let keys = if random.index(2) == 0 {
                &[""][..]
            } else {
                &["", "a = ", "[2] = ", "[0] = ", "[1.5] = ", "[true] = "]
            };
            let fields =
                (0..random.index(4)).map(|_| format!("{}{}", random.pick(keys), value(random, depth + 1)));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(", "))
        }
    }
}

/// A script that packs random values, and unpacks them and random bytes.
pub(super) fn msgpack(random: &mut Random) -> Request {
    tries(random, |random| {
        let packed = format!("cmsgpack.pack({}, {})", value(random, 0), value(random, 2));
        let byte = |random: &mut Random| match random.index(4) {
            0 => 0xc0 + random.index(32) as u8,
            1 => [0x81, 0x91, 0x92, 0xa1, 0xff][random.index(5)],
            _ => random.index(3) as u8,
        };
        let noise = quoted(&(0..random.index(14)).map(|_| byte(random)).collect::<Vec<_>>());
        let (input, small) =
            (random.pick(&[packed.as_str(), &noise]), ["0", "0", "1", "2", "3", "-1", "nil"]);
        match random.index(5) {
            0 => packed,
            1 => format!("cmsgpack.unpack_one({input}, {})", random.pick(&small)),
            2 => format!("cmsgpack.unpack_limit({input}, {}, {})", random.pick(&small), random.pick(&small)),
            _ => format!("cmsgpack.unpack({input})"),
        }
    })
}

const FORMATS: &[&str] = &[
    "b", "B", "h", "H", "l", "L", "T", "i", "I", "i1", "i3", "I5", "i8", "I16", "f", "d", "x", "c", "c2",
    "c0", "Bc0", "s", " ", ">", ">", "<", "!", "!2", "!4",
];

/// A script that packs and unpacks with random formats.
pub(super) fn structs(random: &mut Random) -> Request {
    tries(random, |random| {
        let mut format: String = (0..random.index(5)).map(|_| random.pick(FORMATS)).collect();
        if random.index(10) == 0 {
            format += random.pick(&["y", "?", "!3", "i33", "i0", "c99999999999"]);
        }
        match random.index(5) {
            0 => format!("struct.size('{format}')"),
            1 | 2 => {
                let values: String =
                    (0..2 + random.index(4)).map(|_| format!(", {}", number(random))).collect();
                // C does not define the integer of such a number.
                format!("struct.pack('{format}'{})", values.replace("1e300", "'ab'").replace("1/0", "3"))
            }
            _ => {
                let data: Vec<u8> =
                    (0..random.index(40)).map(|_| [0, 1, 2, b'3', 0x80, 0xfe][random.index(6)]).collect();
                format!(
                    "struct.unpack('{format}', {}{})",
                    quoted(&data),
                    random.pick(&["", "", ", 2", ", 5", ", 0", ", 50"])
                )
            }
        }
    })
}
