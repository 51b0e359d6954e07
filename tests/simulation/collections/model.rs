//! [`Command`]: what clients send, and what a single copy of two keys would reply.
//!
//! Members, scores and the ids of streams are small numbers. A reply is the numbers in it.

use crate::random::Random;
use std::collections::{BTreeMap, BTreeSet};

/// The numbers in a reply.
pub(super) type Numbers = Vec<i64>;

const NIL: i64 = -1;
/// The errors `NOGROUP` and `BUSYGROUP`.
const WRONG_GROUP: i64 = -2;

/// The commands of each type. The first two read the count and all members.
///
/// `K` is the key and `O` the other one. The command's three numbers are `a b c` as such, `A B C` as members,
/// and `X Y Z` as ids.
#[rustfmt::skip]
const TYPES: [&[&str]; 5] = [
    &["LLEN K", "LRANGE K 0 -1", "LINDEX K a", "RPUSH K A B C", "RPUSH K A B C", "LPUSH K A B C", "LPOP K 2", "RPOP K", "LREM K 0 A",
      "LTRIM K 1 -2", "LMOVE K O LEFT RIGHT"],
    &["HLEN K", "HGETALL K", "HGET K A", "HSET K A b B c C a", "HSET K A b B c C a", "HINCRBY K A b", "HDEL K A B"],
    &["SCARD K", "SMEMBERS K", "SISMEMBER K A", "SADD K A B C", "SADD K A B C", "SREM K A B", "SMOVE K O A"],
    &["ZCARD K", "ZRANGE K 0 -1 WITHSCORES", "ZRANK K A", "ZADD K b A c B a C", "ZADD K b A c B a C", "ZINCRBY K b A", "ZREM K A B",
      "ZPOPMIN K"],
    &["XLEN K", "XRANGE K - +", "XPENDING K g", "XADD K 1-* f A", "XADD K 1-* f A", "XADD K 1-* f A", "XADD K MAXLEN 12 1-* f A",
      "XDEL K X", "XGROUP CREATE K g 0 MKSTREAM", "XREADGROUP GROUP g w COUNT 2 STREAMS K >", "XACK K g X Y Z"],
];

/// What a key holds.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Value {
    list: Vec<i64>,
    /// Fields and their values, members and their scores, or ids and their values.
    map: BTreeMap<i64, i64>,
    is_stream: bool,
    next_id: i64,
    /// The first id that the group has not read, and the pending ones.
    group: Option<(i64, BTreeSet<i64>)>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Command {
    form: &'static str,
    key: usize,
    numbers: [i64; 3],
    has_tag: bool,
}

/// The keys of a schedule: two with one hash tag, or only the first, without a tag.
#[derive(Clone, Copy)]
pub(super) struct Keys {
    pub(super) types: [usize; 2],
    pub(super) has_tag: bool,
}

impl Keys {
    fn count(self) -> usize {
        if self.has_tag { 2 } else { 1 }
    }
}

/// The commands that read the keys whole.
pub(super) fn whole_reads(keys: Keys) -> Vec<Command> {
    let Keys { types, has_tag } = keys;
    let of = |key: usize| {
        TYPES[types[key]][..2].iter().map(move |form| Command { form, key, numbers: [0; 3], has_tag })
    };
    (0..keys.count()).flat_map(of).collect()
}

/// A transaction that deletes the keys.
pub(super) fn deletes(keys: Keys) -> Vec<Command> {
    whole_reads(keys).into_iter().map(|read| Command { form: "DEL K", ..read }).collect()
}

/// Draws one command, or those of a transaction.
pub(super) fn draw(keys: Keys, random: &mut Random) -> Vec<Command> {
    let (Keys { types, has_tag }, count) = (keys, 1 + random.weighted(&[7, 1, 2]));
    let mut draw = || loop {
        let (key, numbers) = (random.index(keys.count()), [(); 3].map(|()| random.below(32) as i64));
        let form = match random.below(if count > 1 { 40 } else { 1 }) {
            1 => "DEL K",
            2 | 3 => "COPY K O REPLACE",
            // Receipts are hardest to keep in a list that often runs empty.
            _ if !has_tag && types[key] == 0 && random.chance(400) => "LPOP K 2",
            _ => TYPES[types[key]][random.index(TYPES[types[key]].len())],
        };
        if has_tag && types[0] == types[1] || !form.contains(" O ") {
            return Command { form, key, numbers, has_tag };
        }
    };
    (0..count).map(|_| draw()).collect()
}

/// The numbers in an encoded reply, or its first error that the model does not know.
pub(super) fn numbers_in(reply: &str) -> Result<Numbers, &str> {
    let number = |line: &str| line.rsplit('-').next()?.trim_matches([':', '.']).parse().ok();
    let lines = reply.lines().filter_map(|line| match line.as_bytes() {
        b"$-1" | b"*-1" => Some(Ok(NIL)),
        _ if line.starts_with("-NOGROUP") || line.starts_with("-BUSYGROUP") => Some(Ok(WRONG_GROUP)),
        [b'-', ..] => Some(Err(&line[1..])),
        _ => number(line).map(Ok),
    });
    lines.collect()
}

impl Command {
    pub(super) fn words(&self) -> Vec<String> {
        let word = |word: &str| match word.as_bytes() {
            b"K" if !self.has_tag => format!("key{}", self.key),
            b"K" => format!("{{tag}}{}", self.key),
            b"O" => format!("{{tag}}{}", 1 - self.key),
            &[at @ b'a'..=b'c'] => self.numbers[usize::from(at - b'a')].to_string(),
            &[at @ b'X'..=b'Z'] => format!("1-{}", self.numbers[usize::from(at - b'X')] / 2),
            &[at @ b'A'..=b'C'] => {
                let member = self.numbers[usize::from(at - b'A')];
                format!("{member:02}{}", ".".repeat(member as usize * 37 % 100))
            }
            _ => word.to_owned(),
        };
        self.form.split(' ').map(word).collect()
    }

    pub(super) fn only_reads(&self) -> bool {
        TYPES.iter().any(|forms| forms[..3].contains(&self.form))
    }

    /// Runs the command, and returns its reply.
    pub(super) fn apply(&self, values: &mut [Value; 2]) -> Numbers {
        let [own, other] = values.get_disjoint_mut([self.key, 1 - self.key]).unwrap();
        let (name, exists) = (self.form.split(' ').next().unwrap(), *own != Value::default());
        match name {
            "DEL" => *own = Value::default(),
            "COPY" if exists => *other = own.clone(),
            "COPY" => {}
            _ if name.starts_with('X') => return self.on_stream(name, own),
            _ if name.starts_with(['L', 'R']) => return self.on_list(name, &mut own.list, &mut other.list),
            _ => return self.on_map(name, &mut own.map, &mut other.map),
        }
        vec![exists.into()]
    }

    fn on_list(&self, name: &str, list: &mut Vec<i64>, other: &mut Vec<i64>) -> Numbers {
        let ([a, b, c], len) = (self.numbers, list.len());
        match name {
            "LRANGE" => return list.clone(),
            "LINDEX" => return vec![list.get(a as usize).copied().unwrap_or(NIL)],
            "LPOP" | "RPOP" | "LMOVE" if len == 0 => return vec![NIL],
            "LPOP" => return list.drain(..len.min(2)).collect(),
            "RPOP" => return list.split_off(len - 1),
            "LMOVE" => {
                other.push(list[0]);
                return vec![list.remove(0)];
            }
            "LREM" => return vec![list.extract_if(.., |element| *element == a).count() as i64],
            "LTRIM" => {
                *list = list.get(1..len.saturating_sub(1)).unwrap_or_default().to_vec();
                return vec![];
            }
            "RPUSH" => list.extend([a, b, c]),
            "LPUSH" => drop(list.splice(..0, [c, b, a])),
            _ => {}
        }
        vec![list.len() as i64]
    }

    /// Runs a command on a hash, a set or a sorted set.
    fn on_map(&self, name: &str, map: &mut BTreeMap<i64, i64>, other: &mut BTreeMap<i64, i64>) -> Numbers {
        let ([a, b, c], len) = (self.numbers, map.len() as i64);
        let ranked: BTreeSet<_> =
            map.iter().filter(|_| name.starts_with('Z')).map(|(&member, &score)| (score, member)).collect();
        match name {
            "HGETALL" => return map.iter().flat_map(|(&field, &value)| [field, value]).collect(),
            "SMEMBERS" => return map.keys().copied().collect(),
            "ZRANGE" => return ranked.into_iter().flat_map(|(score, member)| [member, score]).collect(),
            "HGET" => return vec![map.get(&a).copied().unwrap_or(NIL)],
            "SISMEMBER" => return vec![map.contains_key(&a).into()],
            "ZRANK" => {
                return vec![ranked.iter().position(|(_, member)| *member == a).map_or(NIL, |at| at as i64)];
            }
            "HINCRBY" | "ZINCRBY" => {
                return vec![*map.entry(a).and_modify(|number| *number += b).or_insert(b)];
            }
            "ZPOPMIN" => {
                return ranked
                    .first()
                    .map_or(vec![], |&(_, member)| vec![member, map.remove(&member).unwrap()]);
            }
            "HSET" | "ZADD" => map.extend([(a, b), (b, c), (c, a)]),
            "SADD" => map.extend([(a, 0), (b, 0), (c, 0)]),
            "HDEL" | "SREM" | "ZREM" => map.retain(|member, _| ![a, b].contains(member)),
            "SMOVE" => other.extend(map.remove_entry(&a)),
            _ => return vec![len],
        }
        vec![(map.len() as i64 - len).abs()]
    }

    fn on_stream(&self, name: &str, stream: &mut Value) -> Numbers {
        let (Value { map, is_stream, next_id, group, .. }, ids) =
            (stream, self.numbers.map(|number| number / 2));
        *is_stream |= ["XADD", "XGROUP"].contains(&name);
        match (name, group) {
            ("XRANGE", _) => map.iter().flat_map(|(&id, &value)| [id, value]).collect(),
            ("XADD", _) => {
                map.insert(*next_id, self.numbers[0]);
                while self.form.contains("MAXLEN") && map.len() > 12 {
                    map.pop_first();
                }
                *next_id += 1;
                vec![*next_id - 1]
            }
            ("XDEL", _) => vec![map.remove(&ids[0]).is_some().into()],
            ("XGROUP", group @ None) => {
                *group = Some(Default::default());
                vec![]
            }
            ("XREADGROUP", Some((unread, pending))) => {
                let read: Numbers =
                    map.range(*unread..).take(2).flat_map(|(&id, &value)| [id, value]).collect();
                pending.extend(read.iter().step_by(2).inspect(|id| *unread = *id + 1));
                if read.is_empty() { vec![NIL] } else { read }
            }
            ("XACK", group) => vec![
                group
                    .as_mut()
                    .map_or(0, |(_, pending)| ids.iter().filter(|id| pending.remove(id)).count() as i64),
            ],
            ("XPENDING", Some((_, pending))) => match pending.first().zip(pending.last()) {
                Some((&first, &last)) => vec![pending.len() as i64, first, last, pending.len() as i64],
                None => vec![0, NIL, NIL, NIL],
            },
            ("XLEN", _) => vec![map.len() as i64],
            _ => vec![WRONG_GROUP],
        }
    }
}
