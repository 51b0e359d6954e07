//! Random requests for every command, some with invalid arguments.

use esker::layers::random::Random;

pub(super) type Request = Vec<Vec<u8>>;

/// There are few keys, so that requests affect each other.
pub(super) const KEYS: &[&[u8]] = &[b"a", b"b", b"c", b"user:1", b"", b"\x00\r\n\xff", b"A"];

pub(super) const VALUES: &[&[u8]] = &[
    b"",
    b"0",
    b"1",
    b"-1",
    b"10",
    b"007",
    b"+5",
    b" 5",
    b"5 ",
    b"3.5",
    b"1e3",
    b"0.1",
    b"0.2",
    b"text",
    b"\xff\x00\r\n",
    b"-0",
    b"9223372036854775807",
    b"-9223372036854775808",
    b"9223372036854775808",
    b"9007199254740993",
    b"123456789.123456789",
    b"a value of more than forty-four bytes, which Redis keeps apart from its object",
    b"inf",
    b"nan",
    b"0x10",
];

pub(super) const NUMBERS: &[&[u8]] = &[
    b"0",
    b"1",
    b"-1",
    b"2",
    b"5",
    b"-5",
    b"100",
    b"9223372036854775807",
    b"-9223372036854775808",
    b"9223372036854775808",
    b"01",
    b"1.5",
    b"x",
    b"",
    b" 1",
];

pub(super) const FRACTIONS: &[&[u8]] = &[
    b"0.1",
    b"0.2",
    b"-0.3",
    b"1",
    b"3.0e3",
    b"1e-17",
    b"1e300",
    b"-1e300",
    b"1.7976931348623157e308",
    b"5.",
    b".5",
    b"x",
    b"",
    b"inf",
    b"-inf",
    b"nan",
    b" 1",
    b"0.00000000000000001",
    b"123456789012345678901234567890",
    b"0x1p-3",
];

/// Durations in seconds or milliseconds. Each valid one is either too long to elapse during the test, or so
/// short that the key expires at once.
const SPANS: &[&[u8]] = &[
    b"1000000",
    b"2000000",
    b"5000000",
    b"5000000",
    b"0",
    b"-1",
    b"9223372036854775807",
    b"9223372036854775",
    b"-9223372036854775808",
    b"x",
    b"1.5",
    b"",
];

/// Times in seconds or milliseconds.
const TIMES: &[&[u8]] =
    &[b"33177117420", b"33177117420000", b"33177117420123", b"1", b"0", b"-1", b"9223372036854775807", b"x"];

/// Templates of requests. `K` is a key, `V` a value, `N` an integer, `F` a fraction, `S` a duration, `T` a
/// time. [`expand`] says what braces mean. Collections have [templates of their own](super::families). Here
/// they only meet the other commands.
pub(super) const SHAPES: &[&str] = &[
    "acl {whoami|whoami x|bogus}",
    "append K V",
    "asking",
    "bitcount K {N N|N|N N BYTE|N N BIT|N N BIT|N N BOGUS|}",
    "blpop K {K}* {0.002|0.002|-1|x|nan}",
    "brpop K {K}* {0.002|0.002|-1|x|nan}",
    "client {getname|id|info|list|getredir|unpause|trackinginfo|bogus|setname|setname x|setname V|no-evict on|no-evict N|help}",
    "client kill {type|id|user|bogus|skipme} {pubsub|master|0|x|bogus}",
    "client list {type|id|bogus} {normal|pubsub|master|N|bogus}",
    "command {count|list|docs get|info get|getkeys get K|getkeys mset K V K V|getkeys ping|getkeys|getkeys bogus x|bogus}",
    "config {get save|get bogus|get|bogus|rewrite x|resetstat|resetstat x|help|set}",
    "copy K K {REPLACE|BOGUS|DB 0|DB 1|DB 1|DB 16|DB x}*",
    "dbsize",
    "decr K",
    "decrby K N",
    "del K {K}*",
    "discard",
    "echo V",
    "eval {return(redis.call('incr',KEYS[1]))|return(redis.call('get',KEYS[1]))|return(redis.pcall('del',KEYS[2]))} {0|1|2|3|-1|x} K K V",
    "eval return(redis.call('mset',KEYS[1],ARGV[1],KEYS[2],ARGV[2])) 2 K K V V",
    "eval return(redis.call('getset',ARGV[1],redis.call('exists',ARGV[2]))) 0 K K",
    "eval return(redis.call('getset',KEYS[1],redis.call('getdel',KEYS[2]))) 2 K K",
    "eval return(#redis.call('keys',ARGV[1])) 0 {*|a*|?}",
    "eval_ro {return(redis.call('set',KEYS[1],1))|return(redis.call('get',KEYS[1]))} 1 K",
    "evalsha {e0e1f9fabfc9d4800c877a703b823ac0578ff8db|x} {0|1|x} K",
    "evalsha_ro {e0e1f9fabfc9d4800c877a703b823ac0578ff8db|x} {0|1|x} K",
    "exec",
    "exec",
    "exec",
    "exists K {K}*",
    "expire K S {NX|XX|GT|LT|BOGUS}*",
    "expire K S",
    "expireat K T {NX|XX|GT|LT|BOGUS}*",
    "expiretime K",
    "flushall {async|sync|bogus}*",
    "flushdb {async|sync|bogus}*",
    "get K",
    "get K",
    "getbit K {0|1|7|100|-1|x|4294967296}",
    "getdel K",
    "getex K {EX S|PX S|EXAT T|PXAT T|PERSIST|BOGUS}*",
    "getrange K N N",
    "getset K V",
    "hello {2|3|4|x|N|2 bogus|2 setname x|2 auth a}",
    "hset K V V",
    "incr K",
    "incr K",
    "incrby K N",
    "incrbyfloat K F",
    "incrbyfloat K F",
    "info {cluster|keyspace|bogus}",
    "keys {*|a*|?|user:*|[ab]|[^a]|\\\\a|V}",
    "lastsave",
    "latency {latest|history x|history|reset|bogus|doctor}",
    "lindex K N",
    "llen K",
    "lpop K {|N}",
    "lpush K V {V}*",
    "lpush K V {V}*",
    "lpushx K V {V}*",
    "lrange K N N",
    "lrem K N V",
    "lset K N V",
    "ltrim K N N",
    "memory {usage K|usage K samples N|usage K bogus 1|usage|doctor|purge|bogus}",
    "mget K {K}*",
    "move K {0|1|1|1|16|-1|x}",
    "mset K V {K V}*",
    "mset K V K",
    "module {list|bogus|list x}",
    "msetnx K V {K V}*",
    "multi",
    "multi",
    "object {encoding K|refcount K|idletime K|freq K|encoding|bogus K|help}",
    "persist K",
    "pexpire K S {NX|XX|GT|LT|BOGUS}*",
    "pexpireat K T {NX|XX|GT|LT|BOGUS}*",
    "pexpiretime K",
    "ping {V}*",
    "psetex K S V",
    "pttl K",
    "publish K V",
    "pubsub {channels|channels V|numsub {K}*|numpat|shardchannels|shardnumsub {K}*|help|bogus}",
    "randomkey",
    "readonly",
    "readwrite",
    "rename K K",
    "renamenx K K",
    "reset",
    "role",
    "rpop K {|N}",
    "rpush K V {V}*",
    "rpush K V {V}*",
    "rpushx K V {V}*",
    "sadd K V {V}*",
    // A valid `COUNT` is high enough to return all keys in one call, because the two servers may split a scan
    // differently.
    "scan {0|x} {MATCH a*|MATCH *|TYPE string|TYPE list|TYPE hash|TYPE set|TYPE zset|TYPE stream|COUNT 1000|COUNT 0|COUNT x|BOGUS}*",
    "script {load return(1)|load return(|exists e0e1f9fabfc9d4800c877a703b823ac0578ff8db x|flush|flush sync|flush bogus|kill|help|bogus}",
    "select {0|0|1|15|16|-1|x}",
    "set K V",
    "set K V",
    "set K V {EX S|PX S|EXAT T|PXAT T|KEEPTTL|NX|XX|GET|BOGUS}*",
    "set K V {EX S|PX S|EXAT T|PXAT T|KEEPTTL|NX|XX|GET|BOGUS}*",
    "setbit K {0|1|7|100|-1|x|4294967296} {0|1|1|2|x}",
    "setex K S V",
    "setnx K V",
    "setrange K {0|1|3|100|-1|x|536870912} V",
    "slowlog {get|len|reset|bogus|get x}",
    "spublish K V",
    "strlen K",
    "substr K N N",
    "time",
    "touch K {K}*",
    "ttl K",
    "type K",
    "unlink K {K}*",
    "unwatch",
    "wait 0 {0|1|x|-1}",
    "watch K {K}*",
    "watch K",
    "xadd K {1-1|2-*} V V",
    "zadd K {1|2.5} V",
    "hset-is-no-command N N",
];

/// Templates that build longer lists than [`SHAPES`] do, and mix them with strings. `L` is one of a few keys
/// with the same hash tag, `E` one of a few elements, and `I` a small index.
const LIST_SHAPES: &[&str] = &[
    "{lpush|rpush} L E E {E}*",
    "{lpush|rpush} L E E {E}*",
    "{lpush|rpush|lpushx|rpushx} L E {E}*",
    "{lpop|rpop} L {||0|2|I|N}",
    "{blpop|brpop} L {L}* 0.002",
    "lrange L 0 -1",
    "lrange L {I|I|N} {I|I|N}",
    "ltrim L {0|1|I|N} {-1|-2|I|N}",
    "lindex L {I|I|N}",
    "lset L {I|I|N} E",
    "lrem L {I|I|N} E",
    "{llen|type|pexpiretime|persist|exists} L",
    "{pexpireat L T|del L|rename L L|renamenx L L|copy L L|copy L L REPLACE|mget L L|set L E}",
    "{get L|getdel L|getex L PERSIST|getset L E|set L E GET|setnx L E|append L E|strlen L|getrange L 0 1|setrange L 1 E}",
    "{incr L|incrbyfloat L 1|getbit L 1|setbit L 1 1|bitcount L}",
    "eval return(redis.call('lpush',KEYS[1],redis.call('rpop',KEYS[2])or'none')) 2 L L",
    "{multi|exec|exec}",
];

/// The keys of [`list_request`].
pub(super) const LIST_KEYS: &[&[u8]] = &[b"{l}a", b"{l}b", b"{l}c"];

/// Returns the next request on lists.
pub(super) fn list_request(random: &mut Random) -> Request {
    let mut request = Request::new();
    let shape = random.pick(LIST_SHAPES);
    fill(random, shape, &mut request);
    request
}

/// Returns the next request.
pub(super) fn request(random: &mut Random) -> Request {
    let mut request = Request::new();
    let shape = random.pick(SHAPES);
    fill(random, shape, &mut request);
    match random.index(60) {
        0 => drop(request.pop().filter(|_| request.len() > 1)),
        1 => request.push(b"more".to_vec()),
        _ => {}
    }
    if request.is_empty() {
        request.push(b"PING".to_vec());
    }
    // The case of commands and options does not matter.
    if random.index(3) == 0 {
        request[0].make_ascii_uppercase();
    }
    request
}

/// Splits `text` at the first `mark` that is outside of braces.
fn split_outside(text: &str, mark: u8) -> Option<(&str, &str)> {
    let mut depth = 0;
    let at = text.bytes().position(|byte| {
        let is_found = depth == 0 && byte == mark;
        depth += i32::from(byte == b'{') - i32::from(byte == b'}');
        is_found
    })?;
    Some((&text[..at], &text[at + 1..]))
}

/// Passes the words of a template to `take`. `{a|b}` is one of the choices, `{a|b}?` is one or none, and
/// `{a|b}*` is up to three.
pub(super) fn expand(random: &mut Random, shape: &str, take: &mut dyn FnMut(&mut Random, &str)) {
    let mut rest = shape;
    while !rest.is_empty() {
        let item;
        (item, rest) = split_outside(rest, b' ').unwrap_or((rest, ""));
        let Some((mut group, suffix)) = item.strip_prefix('{').and_then(|group| group.rsplit_once('}'))
        else {
            take(random, item);
            continue;
        };
        let mut choices = Vec::new();
        while let Some((choice, others)) = split_outside(group, b'|') {
            choices.push(choice);
            group = others;
        }
        choices.push(group);
        let times = match suffix {
            "*" => random.index(4),
            "?" => random.index(2),
            _ => 1,
        };
        for _ in 0..times {
            let choice = random.pick(&choices);
            expand(random, choice, take);
        }
    }
}

/// Appends the words of a template.
fn fill(random: &mut Random, shape: &str, out: &mut Request) {
    expand(random, shape, &mut |random, word| {
        out.push(match word {
            "K" => random.pick(KEYS).to_vec(),
            "L" => random.pick(LIST_KEYS).to_vec(),
            "E" => random.pick(&["x", "y", "1", ""]).into(),
            "I" => (random.index(13) as i64 - 6).to_string().into(),
            "V" => random.pick(VALUES).to_vec(),
            "N" => random.pick(NUMBERS).to_vec(),
            "F" => random.pick(FRACTIONS).to_vec(),
            "S" => random.pick(SPANS).to_vec(),
            "T" => random.pick(TIMES).to_vec(),
            word if random.index(8) == 0 => word.to_lowercase().into_bytes(),
            word => word.as_bytes().to_vec(),
        });
    });
}
