//! [`Tracking`]: which clients keep copies of which keys, and the messages that invalidate those copies.

use super::channels::Channels;
use super::post::{Post, encode};
use super::timers::Key;
use crate::clients::Client;
use esker_redis::Reply;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most memory for the keys that clients have read.
const LIMIT: usize = 64 << 20;

/// About how many bytes a client's copy of a key takes, besides the key.
const ENTRY_BYTES: usize = 96;

/// Which keys a client hears of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Those that it has read.
    Reads,
    /// Those that it has read after `CLIENT CACHING YES`.
    OptIn,
    /// Those that it has read, but not after `CLIENT CACHING NO`.
    OptOut,
    /// Those with one of its prefixes.
    Broadcast,
}

/// A client with tracking on.
#[derive(Clone, Debug)]
pub(crate) struct Tracker {
    pub(crate) client: Arc<Client>,
    pub(crate) mode: Mode,
    /// The client that gets the messages in its place.
    pub(crate) redirect: Option<u64>,
    /// Whether a message has found that client gone.
    pub(crate) is_broken: bool,
    pub(crate) ignores_own: bool,
    pub(crate) prefixes: BTreeSet<Vec<u8>>,
}

#[derive(Debug, Default)]
pub(crate) struct Tracking {
    trackers: BTreeMap<u64, Tracker>,
    /// The trackers in the mode `Broadcast`.
    broadcast: BTreeSet<u64>,
    /// Keys, each with a client that has read it. Those of a client that has left stay until they change or
    /// are dropped.
    copies: BTreeSet<(Key, u64)>,
    bytes: usize,
    /// The copy that was dropped last. The next is the one after it, so that all keys take turns.
    dropped: Option<(Key, u64)>,
}

type Keys = BTreeSet<Arc<[u8]>>;

/// Messages that are still to be sent. They wait, so that the keys of one prefix share a message.
#[derive(Default)]
pub(super) struct Invalidations {
    /// By client.
    copies: Vec<(u64, Key)>,
    /// By client, database and prefix.
    broadcast: BTreeMap<(u64, usize, Vec<u8>), Keys>,
    /// The clients that must drop all copies, each with a database that is the reason, if one is.
    everything: BTreeMap<u64, Option<usize>>,
}

impl Tracking {
    pub(crate) fn tracker(&self, id: u64) -> Option<&Tracker> {
        self.trackers.get(&id)
    }

    /// How many clients have tracking on.
    pub(crate) fn clients(&self) -> usize {
        self.trackers.len()
    }

    /// How many copies of keys are tracked.
    pub(crate) fn copies(&self) -> usize {
        self.copies.len()
    }

    pub(super) fn has_broadcast(&self) -> bool {
        !self.broadcast.is_empty()
    }

    pub(super) fn start(&mut self, tracker: Tracker) {
        if tracker.mode == Mode::Broadcast {
            self.broadcast.insert(tracker.client.id);
        }
        self.trackers.insert(tracker.client.id, tracker);
    }

    pub(super) fn stop(&mut self, id: u64) {
        self.broadcast.remove(&id);
        if self.trackers.remove(&id).is_some() && self.trackers.is_empty() {
            *self = Tracking::default();
        }
    }

    pub(super) fn is_tracked(&self, key: &Key) -> bool {
        self.readers(key).next().is_some()
    }

    fn readers(&self, key: &Key) -> impl Iterator<Item = u64> {
        self.copies.range((key.clone(), 0)..=(key.clone(), u64::MAX)).map(|(_, id)| *id)
    }

    /// Records that a client reads a key. Invalidates other copies if the table is full.
    pub(super) fn add(&mut self, key: &Key, id: u64, into: &mut Invalidations) {
        if self.copies.contains(&(key.clone(), id)) {
            return;
        }
        self.bytes += key.1.len() + ENTRY_BYTES;
        while self.bytes > LIMIT {
            let next = self.dropped.as_ref().and_then(|last| self.copies.range(last..).next());
            let Some((key, id)) = next.or(self.copies.first()).cloned() else { break };
            self.remove(&key, id);
            into.copies.push((id, key.clone()));
            self.dropped = Some((key, id));
        }
        self.copies.insert((key.clone(), id));
    }

    fn remove(&mut self, key: &Key, id: u64) {
        self.copies.remove(&(key.clone(), id));
        self.bytes -= key.1.len() + ENTRY_BYTES;
    }

    /// Invalidates the copies of a key that clients have read. `writer` is the client of this node that has
    /// changed it.
    pub(super) fn drop_copies(&mut self, key: &Key, writer: Option<u64>, into: &mut Invalidations) {
        for id in self.readers(key).collect::<Vec<_>>() {
            self.remove(key, id);
            if self.listener(id, writer).is_some_and(|tracker| tracker.mode != Mode::Broadcast) {
                into.copies.push((id, key.clone()));
            }
        }
    }

    /// Like [`drop_copies`](Tracking::drop_copies), and also tells the clients that have a prefix of the key.
    pub(super) fn changed(&mut self, key: &Key, writer: Option<u64>, into: &mut Invalidations) {
        self.drop_copies(key, writer, into);
        for tracker in self.broadcast.iter().filter_map(|id| self.listener(*id, writer)) {
            for prefix in tracker.prefixes.iter().filter(|prefix| key.1.starts_with(prefix)) {
                let keys = into.broadcast.entry((tracker.client.id, key.0, prefix.clone()));
                keys.or_default().insert(key.1.clone());
            }
        }
    }

    fn listener(&self, id: u64, writer: Option<u64>) -> Option<&Tracker> {
        self.trackers.get(&id).filter(|tracker| !(tracker.ignores_own && writer == Some(id)))
    }

    /// Invalidates all keys of a database, or of all databases.
    pub(super) fn cleared(&mut self, post: &Post, database: Option<usize>, into: &mut Invalidations) {
        self.copies.retain(|((number, _), _)| database.is_some_and(|cleared| cleared != *number));
        self.bytes = self.copies.iter().map(|((_, key), _)| key.len() + ENTRY_BYTES).sum();
        let told = self.trackers.values().filter(|tracker| post.may_hear(&tracker.client, database));
        into.everything.extend(told.map(|tracker| (tracker.client.id, database)));
    }

    pub(super) fn send(&mut self, post: &Post, channels: &Channels, all: Invalidations) {
        for (id, (database, key)) in all.copies {
            self.tell(post, channels, id, Some(database), &|reply| reply.bulks(&[key.to_vec()]));
        }
        for ((id, database, _), keys) in all.broadcast {
            self.tell(post, channels, id, Some(database), &|reply| {
                reply.array(keys.len());
                keys.iter().for_each(|key| reply.bulk(key));
            });
        }
        for (id, database) in all.everything {
            self.tell(post, channels, id, database, &|reply| reply.null());
        }
    }

    fn tell(
        &mut self,
        post: &Post,
        channels: &Channels,
        id: u64,
        database: Option<usize>,
        keys: &dyn Fn(&mut Reply<'_>),
    ) {
        let Some(tracker) = self.trackers.get_mut(&id) else { return };
        let own = &tracker.client;
        let Some(target) = tracker.redirect.map_or(Some(own.clone()), |id| post.clients.get(id)) else {
            tracker.is_broken = true;
            let gone = |reply: &mut Reply<'_>| reply.integer(tracker.redirect.unwrap_or(0) as i64);
            if own.speaks_resp3() {
                post.send(own, &encode(true, &[b"tracking-redir-broken"], 1, gone));
            }
            return;
        };
        if !(post.may_hear(own, database) && post.may_hear(&target, database)) {
            return;
        }
        if target.speaks_resp3() {
            post.send(&target, &encode(true, &[b"invalidate"], 1, keys));
        } else if tracker.redirect.is_some() && channels.bytes_of(target.id) > 0 {
            // In RESP2 only a subscriber can tell a message from a reply.
            post.send(&target, &encode(false, &[b"message", b"__redis__:invalidate"], 1, keys));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_table_invalidates_what_it_drops() {
        let (mut tracking, mut all) = (Tracking::default(), Invalidations::default());
        let long: Arc<[u8]> = Arc::from(vec![0; (1 << 20) - ENTRY_BYTES]);
        (0..67).for_each(|database| tracking.add(&(database, long.clone()), 7, &mut all));
        let dropped: Vec<_> = all.copies.iter().map(|(id, key)| (*id, key.0)).collect();
        assert_eq!(dropped, [(7, 0), (7, 1), (7, 2)]);
        assert_eq!((tracking.copies(), tracking.bytes), (64, LIMIT));
    }
}
