//! [`Peers`]: what this node has heard from each other member, and whether events may be missing.

use super::batch::{Header, Stance};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How often a node sends a batch although it has no events. So the loss of its last batch is noticed.
pub(super) const HEARTBEAT: Duration = Duration::from_millis(500);

/// A member from which nothing has come for this long may have events that do not arrive. Its wish for
/// changes ends too.
pub(super) const SILENCE: Duration = Duration::from_secs(3);

/// What may be missing before a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Missed {
    Nothing,
    /// The sender did not send its changes.
    Changes,
    Anything,
}

#[derive(Debug)]
struct Peer {
    /// Of its last batch.
    header: Option<Header>,
    /// When it was last heard, or last found silent.
    since: Instant,
    is_silent: bool,
}

/// The other members, by id.
#[derive(Debug, Default)]
pub(super) struct Peers(BTreeMap<u64, Peer>);

impl Peers {
    pub(super) fn set_members(&mut self, others: &[u64], now: Instant) {
        self.0.retain(|id, _| others.contains(id));
        for id in others {
            self.0.entry(*id).or_insert(Peer { header: None, since: now, is_silent: false });
        }
    }

    /// Records a batch. Returns `None` if it must be ignored: it is from a stranger, or a newer one has
    /// overtaken it.
    pub(super) fn hear(&mut self, header: Header, now: Instant) -> Option<Missed> {
        let peer = self.0.get_mut(&header.sender)?;
        let missed = match peer.header.filter(|last| last.run == header.run) {
            Some(last) if header.sequence <= last.sequence => return None,
            Some(last) if header.sequence - last.sequence > 1 => Missed::Anything,
            Some(last) if last.stance.sends_changes => Missed::Nothing,
            Some(_) => Missed::Changes,
            None => Missed::Anything,
        };
        *peer = Peer { header: Some(header), since: now, is_silent: false };
        Some(missed)
    }

    /// Whether a member has been silent for another [`SILENCE`].
    pub(super) fn find_silent(&mut self, now: Instant) -> bool {
        let silent = self.0.values_mut().filter(|peer| now - peer.since >= SILENCE);
        silent.map(|peer| (peer.since, peer.is_silent) = (now, true)).count() > 0
    }

    /// The members that have sent a batch of late.
    pub(super) fn heard(&self) -> impl Iterator<Item = &u64> {
        self.0.iter().filter(|(_, peer)| !peer.is_silent && peer.header.is_some()).map(|(id, _)| id)
    }

    /// Whether each member, silent or not, has been heard, and `holds` for what it has said last.
    pub(super) fn all_said(&self, holds: impl Fn(Stance) -> bool) -> bool {
        self.0.values().all(|peer| peer.header.is_some_and(|header| holds(header.stance)))
    }

    /// Whether a member takes the pairs of a restore, or half of all members have its mark.
    pub(super) fn tell_of_restore(&self) -> bool {
        let marks = self.stances().filter(|peer| peer.has_mark).count();
        self.stances().any(|peer| peer.takes_restore) || 2 * marks > self.0.len()
    }

    /// What each member that is not silent has said last.
    pub(super) fn stances(&self) -> impl Iterator<Item = Stance> {
        let reachable = self.0.values().filter(|peer| !peer.is_silent);
        reachable.map(|peer| peer.header.unwrap_or_default().stance)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_restarts_and_silence_are_noticed() {
        let (mut peers, now) = (Peers::default(), Instant::now());
        peers.set_members(&[7], now);
        let mut hear = |sender, run, sequence, sends_changes| {
            let stance = Stance { sends_changes, ..Stance::default() };
            peers.hear(Header { cluster: 1, sender, run, sequence, stance }, now)
        };
        assert_eq!(hear(8, 1, 1, true), None);
        assert_eq!(hear(7, 1, 5, false), Some(Missed::Anything));
        assert_eq!(hear(7, 1, 6, true), Some(Missed::Changes));
        assert_eq!(hear(7, 1, 7, true), Some(Missed::Nothing));
        assert_eq!(hear(7, 1, 7, true), None);
        assert_eq!(hear(7, 1, 9, true), Some(Missed::Anything));
        assert_eq!(hear(7, 2, 1, true), Some(Missed::Anything));
        let found = [SILENCE - HEARTBEAT, SILENCE, SILENCE + HEARTBEAT, SILENCE * 2];
        assert_eq!(found.map(|after| peers.find_silent(now + after)), [false, true, false, true]);
        assert_eq!(peers.stances().count(), 0);
    }
}
