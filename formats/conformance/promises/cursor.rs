//! A cursor agrees with the model (a sorted list) through random movements: seeks to entries and between
//! them, jumps to the first and last entry, and steps in both directions, including past either end and back.
//! It does so too if seeks are announced, and if values may stay coded.

use crate::model::{entries_of, lower_bound};
use crate::sources;
use crate::subject::{Entry, Subject, random_bytes, stride};
use esker_table::random::Random;
use esker_table::{ReadOptions, Result, Run, TableCursor, Trailer};

pub(crate) fn check(subject: &Subject<'_>) {
    for (number, content) in subject.contents().iter().enumerate() {
        let written = subject.write(content);
        for (name, source) in sources::all(&written.bytes) {
            let seed = 100 + number as u64;
            let reader = subject.open(source);
            let plain = ReadOptions::default();
            for (options, may_be_coded) in
                [(plain, false), (plain.with_sequential(true), false), (plain, true)]
            {
                let mut cursor = reader.clone().cursor(&options);
                if may_be_coded {
                    cursor.allow_coded_values();
                }
                let walk =
                    Walk { cursor, may_be_coded, run: Run::new(), entries: &content.entries, window: 0..0 };
                walk.run(&mut Random::new(seed))
                    .unwrap_or_else(|error| panic!("{} from {name}, seed {seed}: {error}", content.name));
            }
        }
    }
}

/// A cursor under test. `window` is the range of `entries` that the cursor's run must equal.
struct Walk<'e> {
    cursor: Box<dyn TableCursor>,
    may_be_coded: bool,
    run: Run,
    entries: &'e [Entry],
    window: std::ops::Range<usize>,
}

impl Walk<'_> {
    fn run(mut self, random: &mut Random) -> Result<()> {
        self.position(random)?;
        for _ in 0..400 / stride() {
            let want = [1, 2, 5, 40, 1000][random.index(5)];
            match random.index(6) {
                0 => self.position(random)?,
                1..=3 => {
                    let from = self.window.end;
                    self.cursor.next(&mut self.run, want)?;
                    self.forwards(from, want, "next");
                }
                _ => {
                    let to = self.window.start;
                    self.cursor.prev(&mut self.run, want)?;
                    self.backwards(to, want, "prev");
                }
            }
        }
        Ok(())
    }

    fn position(&mut self, random: &mut Random) -> Result<()> {
        let want = [1, 3, 20][random.index(3)];
        let (key, trailer) = self.target(random);
        let bound = lower_bound(self.entries, &key, trailer);
        let movement = random.index(8);
        if movement >= 2 && random.index(2) == 0 {
            self.cursor.announce(&key, trailer);
        }
        match movement {
            0 => {
                self.cursor.first(&mut self.run, want)?;
                self.forwards(0, want, "first");
            }
            1 => {
                self.cursor.last(&mut self.run, want)?;
                self.backwards(self.entries.len(), want, "last");
            }
            2..=4 => {
                self.cursor.seek(&key, trailer, &mut self.run, want)?;
                self.forwards(bound, want, "seek");
            }
            _ => {
                self.cursor.seek_before(&key, trailer, &mut self.run, want)?;
                self.backwards(bound, want, "seek_before");
            }
        }
        Ok(())
    }

    /// Picks a random seek target, usually at or near an existing entry's key and trailer.
    fn target(&self, random: &mut Random) -> (Vec<u8>, Trailer) {
        if self.entries.is_empty() || random.index(10) == 0 {
            return (random_bytes(random, 12, 256), Trailer(random.next_u64()));
        }
        let entry = &self.entries[random.index(self.entries.len())];
        let mut key = entry.key.clone();
        let trailer = match random.index(5) {
            0 => Trailer::FIRST,
            1 => Trailer::LAST,
            2 => Trailer(entry.trailer.0 + 1),
            3 => Trailer(entry.trailer.0 - 1),
            _ => entry.trailer,
        };
        match random.index(6) {
            0 => key.push(random.index(2) as u8),
            1 => drop(key.pop()),
            2 => {
                if let Some(last) = key.last_mut() {
                    *last = last.wrapping_add(1);
                }
            }
            _ => {}
        }
        (key, trailer)
    }

    fn forwards(&mut self, from: usize, want: usize, what: &str) {
        self.window = from..from + self.run.len();
        self.hold(want, what, from < self.entries.len());
    }

    fn backwards(&mut self, to: usize, want: usize, what: &str) {
        assert!(self.run.len() <= to, "{what} found {} entries where there are {to}", self.run.len());
        self.window = to - self.run.len()..to;
        self.hold(want, what, to > 0);
    }

    fn hold(&mut self, want: usize, what: &str, some: bool) {
        assert_eq!(!self.run.is_empty(), some, "{what}: whether there is an entry");
        assert!(self.run.len() <= want, "{what}: {} entries where {want} were wanted", self.run.len());
        assert!(self.window.end <= self.entries.len(), "{what}: more entries than there are");
        let mut entries = entries_of(&self.run);
        if self.run.is_coded() {
            assert!(self.may_be_coded, "{what}: nobody has asked for coded values");
            for (i, entry) in entries.iter_mut().enumerate().rev() {
                self.run.decode(i).unwrap_or_else(|error| panic!("{what}: {error}"));
                entry.value = self.run.decoded().to_vec();
            }
        }
        assert_eq!(entries, self.entries[self.window.clone()], "{what}: at {:?}", self.window);
    }
}
