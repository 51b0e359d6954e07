//! Templates of the requests on each type of collection, and on bits. [`expand`](super::requests::expand)
//! says how to read them.
//!
//! A word with `$` is one of the [`PHRASES`], or depends on the [population](super::population). `@a` is the
//! key `a` with the hash tag of all keys. `;` separates requests that belong together.

/// The requests on one type.
pub(super) struct Family {
    /// What `TYPE` says.
    pub(super) kind: &'static str,
    /// Adds a part of the population to the key `@new`.
    pub(super) fill: &'static str,
    /// Runs after the last part.
    pub(super) finish: &'static str,
    /// Creates a collection of another type.
    pub(super) other: &'static str,
    /// Requests whose effect is the same in both servers, so that they may run anywhere.
    pub(super) shapes: &'static [&'static str],
    /// Requests that are scans or have random replies. The test follows each up, so they run one by one.
    pub(super) followed: &'static [&'static str],
}

#[rustfmt::skip]
pub(super) const PHRASES: &[(&str, &str)] = &[
    ("$key", "{@a|@a|@a|@a|@a|@a|@a|@a|@a|@b|@b|@b|@c|@c|{@other|@text}}"),
    ("$source", "{@a|@a|@b|@b|$key}"),
    ("$target", "{@c|@c|@c|@c|$key}"),
    ("$sources", "{1 $source|2 $source $source|2 @a @b|3 $source $source $source|{0|-1|x|9|2} $source}"),
    ("$count", "{1|1|2|3|5|17|0|{-1|200|$index|$edge}}"),
    ("$all", "{0|100000|100000|9223372036854775807|-9223372036854775808|x}"),
    ("$timeout", "{0.002|0.002|0.002|0.002|0.002|{-1|x|nan}}"),
    ("$end", "{LEFT|RIGHT}"),
    ("$range", "{$indexes|$indexes|$indexes|$index $index|{0 -1|$edge $index|$index $edge}}"),
    ("$limit", "LIMIT {0|0|1|$count|$index} {$count|$count|-1}"),
    ("$match", "MATCH {*|*1|*[2-4]?|$member|none}"),
    ("$scan", "{0|0|0|0|x} {$match}? {COUNT 100000|COUNT 100000|{COUNT 0|COUNT x|COUNT|TYPE set}}"),
    ("$sort", "{$limit}? {ASC|DESC}? {ALPHA|ALPHA|BY @weight*|BY @object*->n|} {GET #|GET @weight*|GET @object*->n|GET @a}*"),
    ("$score", "{$place|$place|$place|$place|{0|-1.5|0.1|1e300|-1e-300|inf|-inf|+inf|9007199254740993|0x10|{nan|x||1e999}}}"),
    ("$bound", "{$place|$place|$open_place|$open_place|-inf|+inf|{(inf|(-inf|(|x|nan|[1}}"),
    ("$by_score", "{$places|$places|$bound $bound}"),
    ("$by_score_down", "{$places_down|$places_down|$bound $bound}"),
    ("$word", "{$closed|$closed|$open|$open|-|+|{[|(|x|+x}}"),
    ("$by_word", "{$words|$words|$word $word}"),
    ("$by_word_down", "{$words_down|$words_down|$word $word}"),
    ("$combine", "{$sources|$sources WEIGHTS $weight|2 @a @b WEIGHTS $weight $weight|3 @b $source @a WEIGHTS $weight $weight $weight} {AGGREGATE {SUM|MIN|MAX|MIN|MAX|x}}?"),
    ("$weight", "{1|2|0.5|-1|3|{0|inf|x}}"),
    ("$id", "{$entry|$entry|$entry|$entry|$entry|$time|{0|0-1|-|+|x|1-x|$last|18446744073709551616}}"),
    ("$last", "18446744073709551615-18446744073709551615"),
    ("$from", "{$id|$id|$open_entry|-|-}"),
    ("$to", "{$id|$id|$open_entry|+|+}"),
    ("$trim", "{MAXLEN {=}? {$most|$most|$most|$count}|MINID {=}? {$early|$early|$id}} {|||||||LIMIT 5}"),
    ("$fields", "{f $value|f $value|$member $value g 1|f 1 f 2}"),
    ("$group", "{g|g|g|g|g|g|g|g|g|g|h|h|h|none}"),
    ("$consumer", "{ann|ann|bob|eve}"),
    ("$idle", "{0|0|0|0|0|0|1000000000|1000000000|{-1|x}}"),
    ("$read", "{COUNT $count|COUNT $count|COUNT 2|} {|||BLOCK {2|2|2|-1|x}}"),
    ("$bit", "{0|1|7|8|13|63|64|100|1000|$natural|{-1|x|4294967296}}"),
    ("$field", "{u1|i1|u4|i5|u8|i8|u16|i31|u63|i63|i64|{u8|u8|u8|u64|i65|i0|x8|u|I8}} {$bit|$natural|$natural|#0|#1|#3|{#2|#2|#2|#-1|#|#4294967296}}"),
    ("$amount", "{0|1|-1|7|100|-100|255|4611686018427387904|9223372036854775807|-9223372036854775808|$edge}"),
];

/// Requests on keys of any type.
pub(super) const ANY_TYPE: &[&str] = &[
    "{type|exists|pexpiretime|persist|touch} $key",
    "{pexpireat $key 33177117420000|expire $key 1000000 NX; persist @c|{del|unlink} $target|pexpireat $target 1}",
    "{copy $key $target {REPLACE}?|copy @a @b REPLACE|{rename|renamenx} $target $target|rename @a @c; rename @c @a}",
    "{get $key|mget $key $key|strlen $key|append $key x|incr $key|getdel $key|setnx $key x|set $target x {GET|KEEPTTL}?}",
    "{llen|hlen|scard|zcard|xlen} $key",
    "{rpush $target x|hset $target x 1|sadd @other x|publish @news $value|spublish @news $value}",
];

/// Requests that change the database of a collection, and bring it back. Only a single node takes them, and
/// not in a transaction.
pub(super) const TRAVELS: &[&str] = &[
    "move @a 1; exists @a; select 1; pexpiretime @a; move @a 0; select 0",
    "copy @a @c DB 1 REPLACE; select 1; move @c 0; del @c; select 0",
];

const HASH: &str = "hset @other x 1";

const LISTS: Family = Family {
    kind: "list",
    fill: "rpush @new $part",
    finish: "llen @new",
    other: HASH,
    shapes: &[
        "{lpush|rpush} $key {$member|$member $member|$members}",
        "{lpush|rpush|lpushx|rpushx} $key $value {$member}*",
        "{lpop|rpop} $key {$count}?",
        "{blpop|brpop} $key {$key}* $timeout",
        "{lmpop|blmpop $timeout} $sources $end {COUNT $count}?",
        "{lmove $key $key $end $end|rpoplpush $key $key}",
        "{blmove $key $key $end $end|brpoplpush $key $key} $timeout",
        "lrange $key $range",
        "lindex $key {$index|$index|$edge}",
        "lset $key {$index|$index|$edge} {$member|$value}",
        "linsert $key {BEFORE|AFTER} $member {$member|$value}",
        "lrem $key {0|1|-1|2|-2|$edge} $member",
        "ltrim $key {{0|1|3} {-1|-2|-5|$most}|{0|1|3} {-1|-2|-5|$most}|$range}",
        "lpos $key $member {RANK {1|2|-1|-2|0|$edge}|COUNT $count|MAXLEN {$natural|$count}}*",
        "{sort|sort_ro} $key {$sort|BY nosort {$limit}? {DESC}?}",
        "sort $key {$sort|BY nosort} STORE $target",
    ],
    followed: &[],
};

const HASHES: Family = Family {
    kind: "hash",
    fill: "hset @new $part_with_values",
    finish: "hlen @new",
    other: "rpush @other x",
    shapes: &[
        "{hset|hset|hmset} $key {$member $value {$member $value}*|$members_with_values}",
        "hsetnx $key $member $value",
        "hdel $key {$member {$member}*|$members}",
        "{hget|hexists|hstrlen} $key $member",
        "hmget $key {$member {$member}*|$members}",
        "{hgetall|hkeys|hvals|hlen} $key",
        "hincrby $key {$member|n} $amount",
        "hincrbyfloat $key {$member|n} $fraction",
        "hrandfield $key {0|100000|x|-9223372036854775808} {WITHVALUES}?",
        "hscan $key $scan",
    ],
    followed: &[
        "hrandfield $key {|{1|2|5|-1|-7|$natural|$most} {WITHVALUES}?}",
        "hscan $key 0 {$match}? {COUNT $most}?",
    ],
};

const SETS: Family = Family {
    kind: "set",
    fill: "sadd @new $part",
    finish: "scard @new",
    other: "zadd @other 1 x",
    shapes: &[
        "sadd $key {$member {$member}*|$members}",
        "srem $key {$member {$member}*|$members}",
        "sismember $key $member",
        "smismember $key {$member {$member}*|$members}",
        "{smembers|scard} $key",
        "smove $key $key $member",
        "{sunion|sinter|sdiff} $source {$source}*",
        "{sunionstore|sinterstore|sdiffstore} $target $source {$source}*",
        "sintercard $sources {LIMIT $count}?",
        "{spop $target {$all|-1}|srandmember $key $all}",
        "sscan $key $scan",
        "{{sort|sort_ro} $key $sort|sort $key {$sort|BY nosort} STORE $target}",
    ],
    followed: &[
        "spop $key {|1|2|5|$natural}",
        "srandmember $key {|1|2|5|-1|-7|$natural|$most}",
        "sscan $key 0 {$match}? {COUNT $most}?",
    ],
};

const SORTED_SETS: Family = Family {
    kind: "zset",
    fill: "zadd @new $part_with_scores",
    finish: "zcard @new",
    other: "sadd @other x $member $member",
    shapes: &[
        "zadd $key {$score $member {$score $member}*|$members_with_scores}",
        "zadd $key {NX|XX|GT|LT|CH|CH|INCR}* $score $member {||$score $member}",
        "zincrby $key $score $member",
        "zrem $key {$member {$member}*|$members}",
        "{zscore|zrank|zrevrank|zmscore|zmscore} $key $member",
        "{zmscore $key $members|zcard $key|zcount $key $by_score|zcount $key $by_score}",
        "{zrange $key $range {REV}?|zrevrange $key $range} {WITHSCORES}? {||||||$limit}",
        "zrange $key {$by_score BYSCORE|$by_score_down BYSCORE REV} {$limit}? {WITHSCORES}?",
        "{zrangebyscore $key $by_score|zrevrangebyscore $key $by_score_down} {WITHSCORES}? {$limit}?",
        "zrangestore $target $source {$range {REV}?|$by_score BYSCORE {$limit}?|$by_score_down REV BYSCORE {$limit}?}",
        "{zremrangebyrank $key $range|zremrangebyscore $key $by_score}",
        "{zpopmin|zpopmax} $key {$count}?",
        "{bzpopmin|bzpopmax} $key {$key}* $timeout",
        "{zmpop|bzmpop $timeout} $sources {MIN|MAX} {COUNT $count}?",
        "{{zunion|zinter} $combine|zdiff $sources} {WITHSCORES}?",
        "{{zunionstore|zinterstore} $target $combine|zdiffstore $target $sources}",
        "zintercard $sources {LIMIT $count}?",
        "{zrandmember $key {0|100000|x|-9223372036854775808} {WITHSCORES}?|zscan $key $scan}",
        "{{sort|sort_ro} $key $sort|sort $key {$sort|BY nosort} STORE $target}",
    ],
    followed: &[
        "zrandmember $key {|{1|2|5|-1|-7|$natural|$most} {WITHSCORES}?}",
        "zscan $key 0 {$match}? {COUNT $most}?",
    ],
};

/// Ranges of members are defined only if all scores are the same.
const EQUAL_SCORES: Family = Family {
    kind: "zset",
    fill: "zadd @new $part_with_zeros",
    finish: "zcard @new",
    other: HASH,
    shapes: &[
        "{zadd $key 0 $member|zadd $key $members_with_zeros|zrem $key $members|{zrank|zrevrank} $key $member}",
        "{zrangebylex $key $by_word|zrevrangebylex $key $by_word_down} {$limit}?",
        "zrange $key {$by_word BYLEX|$by_word_down BYLEX REV} {$limit}? {||||||WITHSCORES|BYSCORE}",
        "zrangestore $target $source {$by_word BYLEX|$by_word_down BYLEX REV} {$limit}?",
        "zlexcount $key $by_word",
        "zremrangebylex $key $by_word",
        "{{zpopmin|zpopmax} $key $count|sort $key BY nosort {$limit}? {DESC}?}",
    ],
    followed: &[],
};

/// Adds an entry for each of its arguments but the first, which is the number of the first entry.
const ADD_ENTRIES: &str = "eval $add_entries 1 @new $part_start $part";

const STREAMS: Family = Family {
    kind: "stream",
    fill: ADD_ENTRIES,
    finish: "xlen @new",
    other: HASH,
    shapes: &[
        "xadd $key {NOMKSTREAM}? {$trim}? $next $fields",
        "xadd $key {$next|$next|$next_time|$id} $fields",
        // The last id is then in the future, so the next one does not depend on the clock.
        "xadd @a $next f 1; xadd @a * $fields",
        "xrange $key $from $to {COUNT $count}?",
        "xrevrange $key $to $from {COUNT $count}?",
        "xdel $key {$id {$id}*|$entries}",
        "xtrim $key $trim",
        "xread $read STREAMS {$key {$id|$id|$}|$key $key $id {$id|$}|$key $key {>|0}}",
        "xsetid $key {$next|$next|$id} {ENTRIESADDED {$most|100000|$count}}? {MAXDELETEDID $id}?",
        "{xlen $key|xinfo stream $key {FULL {COUNT $count}?}?}",
    ],
    followed: &[],
};

const GROUPS: Family = Family {
    kind: "stream",
    fill: ADD_ENTRIES,
    finish: "xgroup create @new g 0; xgroup create @new h $entry; xreadgroup GROUP g ann COUNT $third STREAMS @new >; \
             xreadgroup GROUP g bob COUNT $third STREAMS @new >",
    other: HASH,
    shapes: &[
        "xadd $key {|||$trim} $next $fields",
        "{xdel $key {$entry|$entries}|xtrim $key $trim}",
        "xgroup create $key {$group|h} {$id|0|$} {MKSTREAM}? {||ENTRIESREAD {$natural|$count}}",
        "xgroup setid $key $group {$id|0|$} {||ENTRIESREAD {$natural|$count}}",
        "xgroup {createconsumer $key $group $consumer|delconsumer $key $group $consumer|destroy $key {h|$group}|{help|bogus $key}}",
        "xreadgroup GROUP $group $consumer $read {|||NOACK} STREAMS {$source >|$key >|$source $source > >}",
        "xreadgroup GROUP $group $consumer $read STREAMS {$source {0|0|$id|$id|$}|$source $source $id >}",
        "xack $source $group {$id {$id}*|$entries}",
        "xpending $source $group {|{IDLE $idle}? $from $to {$count|100000} {$consumer}?}",
        "xclaim $source $group $consumer $idle {$entry {$entry}*|$entries} \
         {IDLE {2000000000|2000000000|-1}|TIME 1000000|{IDLE|TIME|RETRYCOUNT} {0|x}|RETRYCOUNT $count|FORCE|JUSTID|LASTID $id}*",
        "xautoclaim $source $group $consumer $idle $from {COUNT $count}? {JUSTID}?",
        "xinfo {groups $key|groups $key|consumers $key $group|stream $key FULL {COUNT $count}?|{help|bogus $key}}",
    ],
    followed: &[],
};

const BITS: Family = Family {
    kind: "string",
    fill: "append @new $value",
    finish: "strlen @new",
    other: HASH,
    shapes: &[
        "{setbit $key $bit {0|1}|getbit $key $bit|bitcount $key {$range {BIT|BYTE}?}?}",
        "set $target {$ones|$zeros|$value}",
        "bitop {AND|OR|XOR|NOT|{NOT|x}} $target $source {|$source {$source}*}",
        "bitpos {$key|@c} {0|1|0|1|{2|x}} {|$index|$range|$range {BIT|BIT|BYTE|x}}",
        "bitfield $key {GET $field|SET $field $amount|INCRBY $field $amount|OVERFLOW {WRAP|SAT|FAIL|SAT|FAIL|x}}*",
        "bitfield $key OVERFLOW {WRAP|SAT|FAIL} {SET|INCRBY} $field $amount {INCRBY $field $amount}?",
        "bitfield_ro $key {GET $field|GET $field|GET $field|{SET $field 1|OVERFLOW SAT}}*",
    ],
    followed: &[],
};

pub(super) const FAMILIES: [&Family; 8] =
    [&LISTS, &HASHES, &SETS, &SORTED_SETS, &EQUAL_SCORES, &STREAMS, &GROUPS, &BITS];
