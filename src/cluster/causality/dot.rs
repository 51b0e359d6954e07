//! [`Dot`]: the identifier of one write.

use std::fmt;

/// Identifies who assigned a dot: a store, or the copy of one key that a fallback keeps for an absent
/// replica. A store takes a new actor whenever it may have lost writes, for example after a crash or in a
/// copy of its directory. So no counter is used twice under one actor.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Actor(pub u64);

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Identifies one write: the actor under which it was created, and its counter. The counters of an actor
/// grow, with gaps.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dot {
    /// The actor under which the write was created.
    pub actor: Actor,
    /// A counter from that actor's [`super::HybridClock`].
    pub counter: u64,
}

impl Dot {
    /// Returns the sort key for last-write-wins: the counter (a timestamp), then the actor. The order is
    /// total, and the same on every node.
    pub fn age(self) -> (u64, Actor) {
        (self.counter, self.actor)
    }
}

impl fmt::Debug for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{:x}", self.actor, self.counter)
    }
}
