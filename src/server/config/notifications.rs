//! [`Classes`]: the value of `notify-keyspace-events`, in the letters of Redis.

use std::fmt;

/// The letters by their bit, in the order in which Redis shows them. Nodes send each other these bits.
const LETTERS: &str = "g$lshzxetdnKEm";

/// What `A` stands for: the letters up to `d`.
const ALL: u16 = (1 << 10) - 1;

/// Which keyspace events are published, and on which channels.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Classes(pub(crate) u16);

fn bit(letter: u8) -> Option<u16> {
    LETTERS.bytes().position(|known| known == letter).map(|at| 1 << at)
}

impl Classes {
    pub(crate) fn parse(text: &[u8]) -> Option<Classes> {
        let bits = |letter: u8| if letter == b'A' { Some(ALL) } else { bit(letter) };
        text.iter().try_fold(0, |all, letter| Some(all | bits(*letter)?)).map(Classes)
    }

    pub(crate) fn has(self, letter: u8) -> bool {
        bit(letter).is_some_and(|bit| self.0 & bit != 0)
    }

    /// Whether the events of a class are published on some channel.
    pub(crate) fn publishes(self, class: u8) -> bool {
        self.has(class) && (self.has(b'K') || self.has(b'E'))
    }

    pub(crate) fn publishes_any(self) -> bool {
        b"g$lshzxtn".iter().any(|class| self.publishes(*class))
    }
}

impl fmt::Display for Classes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (all, rest) = if self.0 & ALL == ALL { ("A", Classes(self.0 & !ALL)) } else { ("", *self) };
        write!(f, "{all}{}", LETTERS.chars().filter(|letter| rest.has(*letter as u8)).collect::<String>())
    }
}
