//! [`Population`]: the members of the collections in one sequence, and the words of templates that depend on
//! them.

use super::families::PHRASES;
use super::requests::{FRACTIONS, NUMBERS, Request, VALUES, expand};
use esker::layers::random::Random;
use std::ops::Range;

/// The hash tag of all keys.
pub(super) const TAG: &str = "{c}";

/// The time in the first id of a stream. It is in the future.
const FIRST_TIME: usize = 9_000_000_000_000;

#[derive(Clone, Copy, Debug)]
pub(super) enum Members {
    Numbers,
    /// They differ only after 70 bytes.
    Prefixed,
    /// Some members and values have several KiB.
    Long,
}

/// A collection is one value up to 128 entries or 8 KiB, or on a cluster 512 entries or 16 KiB. Then it is a
/// tree of pages.
pub(super) fn sizes(is_cluster: bool) -> [(usize, Members); 9] {
    let (entries, bytes) = if is_cluster { (512, 16 << 10) } else { (128, 8 << 10) };
    [
        (4, Members::Numbers),
        (entries - 1, Members::Numbers),
        (bytes / 80, Members::Prefixed),
        (6000, Members::Numbers),
        (5, Members::Long),
        (entries / 2, Members::Numbers),
        (1, Members::Prefixed),
        (60, Members::Long),
        (2000, Members::Prefixed),
    ]
}

pub(super) struct Population {
    pub(super) count: usize,
    members: Members,
    /// The numbers of the members that `$part` stands for.
    pub(super) part: Range<usize>,
    /// The number of the last new entry of a stream.
    newest: usize,
}

fn text(word: impl ToString) -> Vec<u8> {
    word.to_string().into_bytes()
}

fn entry(number: usize) -> String {
    format!("{}-{}", FIRST_TIME + number / 3, number % 3)
}

impl Population {
    pub(super) fn new((count, members): (usize, Members)) -> Population {
        Population { count, members, part: 0..0, newest: count }
    }

    /// Returns the requests of a template.
    pub(super) fn requests(&mut self, random: &mut Random, shape: &str) -> Vec<Request> {
        let mut words = Request::new();
        self.fill(random, &shape.replace(';', " ;"), &mut words);
        words.split(|word| word == b";").map(<[_]>::to_vec).collect()
    }

    fn fill(&mut self, random: &mut Random, shape: &str, out: &mut Request) {
        expand(random, shape, &mut |random, word| {
            if let Some((_, phrase)) = PHRASES.iter().find(|(name, _)| *name == word) {
                self.fill(random, phrase, out);
            } else if let Some(key) = word.strip_prefix('@') {
                out.push(text(format!("{TAG}{key}")));
            } else if word.starts_with('$') && word != "$" {
                out.extend(self.several(random, word).unwrap_or_else(|| vec![self.one(random, word)]));
            } else {
                out.push(text(word));
            }
        });
    }

    pub(super) fn member(&self, number: usize) -> Vec<u8> {
        text(match self.members {
            Members::Numbers => number.to_string(),
            Members::Prefixed => format!("{}{number:04}", "p".repeat(70)),
            Members::Long => format!("{number:02}{}", "m".repeat(number % 3 * (number * 997 % 3000))),
        })
    }

    fn value(&self, random: &mut Random) -> Vec<u8> {
        match self.members {
            Members::Long if random.index(3) == 0 => vec![b'a' + random.index(26) as u8; random.index(9000)],
            _ => random.pick(VALUES).to_vec(),
        }
    }

    /// The number of a member. It is often near an end, and may be beyond the last.
    fn number(&self, random: &mut Random) -> usize {
        match random.index(4) {
            0 => random.index(4),
            1 => (self.count + 2).saturating_sub(random.index(6)),
            _ => random.index(self.count + 2),
        }
    }

    /// The numbers of a few neighbours, or of enough to fill several pages.
    fn run(&self, random: &mut Random) -> Range<usize> {
        let (start, most) = (self.number(random), [4, 4, self.count / 8 + 4][random.index(3)]);
        start..start + 1 + random.index(most)
    }

    fn one(&mut self, random: &mut Random, word: &str) -> Vec<u8> {
        let number = self.number(random);
        match word {
            "$member" if random.index(40) == 0 => random.pick(&[&b""[..], b"\xff\x00\r\n", b"-1.5"]).to_vec(),
            "$member" => self.member(number),
            "$closed" => [b"[", &self.member(number)[..]].concat(),
            "$open" => [b"(", &self.member(number)[..]].concat(),
            "$value" => self.value(random),
            "$edge" => random.pick(NUMBERS).to_vec(),
            "$fraction" => random.pick(FRACTIONS).to_vec(),
            "$natural" => text(number),
            "$index" => text(if random.index(2) == 0 { number as i64 } else { -1 - number as i64 }),
            "$most" => text((self.count + 2).saturating_sub(self.run(random).len()).max(1)),
            "$third" => text(self.count / 3 + 1),
            "$place" => text(score(number)),
            "$open_place" => text(format!("({}", score(number))),
            "$entry" => text(entry(if random.index(6) == 0 { self.newest } else { number })),
            "$open_entry" => text(format!("({}", entry(number))),
            "$early" => text(entry(self.run(random).len())),
            "$time" => text(FIRST_TIME + number / 3),
            "$next" | "$next_time" => {
                self.newest += 1 + random.index(3);
                let with_any_sequence = format!("{}-*", FIRST_TIME + self.newest / 3);
                text(if word == "$next" { entry(self.newest) } else { with_any_sequence })
            }
            "$ones" => vec![0xff; number],
            "$zeros" => vec![0; number],
            "$part_start" => text(self.part.start),
            "$add_entries" => text(format!(
                "for i = 2, #ARGV do local n = ARGV[1] + i - 2 \
                 redis.call('xadd', KEYS[1], string.format('%d-%d', {FIRST_TIME} + n / 3, n % 3), 'f', ARGV[i]) end"
            )),
            _ => panic!("{word} has no meaning in a template"),
        }
    }

    /// The words for a run of members, or for its two ends.
    fn several(&self, random: &mut Random, word: &str) -> Option<Request> {
        let (name, with) = word.split_once("_with_").unwrap_or((word, ""));
        let run = if name == "$part" { self.part.clone() } else { self.run(random) };
        let ends = if name.ends_with("_down") { [run.end, run.start] } else { [run.start, run.end] };
        let entry_of = |random: &mut Random, number| match with {
            "values" => vec![self.member(number), self.value(random)],
            // The order of the scores is not that of the members.
            "scores" => {
                vec![text(score(number * 7 % (self.count + 1) + random.index(2))), self.member(number)]
            }
            "zeros" => vec![text(0), self.member(number)],
            _ => vec![self.member(number)],
        };
        Some(match name.trim_end_matches("_down") {
            "$part" | "$members" => run.flat_map(|number| entry_of(random, number)).collect(),
            "$entries" => run.map(|number| text(entry(number))).collect(),
            "$indexes" => vec![text(run.start), text(run.end - 1)],
            "$places" => ends.map(|end| text(format!("{}{}", random.pick(&["", "("]), score(end)))).to_vec(),
            "$words" => ends.map(|end| [random.pick(&[b"[", b"("]), &self.member(end)[..]].concat()).to_vec(),
            _ => return None,
        })
    }
}

/// Some scores are negative, and neighbours share one.
fn score(number: usize) -> f64 {
    (number / 2) as f64 / 2.0 - 1.0
}
