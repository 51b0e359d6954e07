//! [`Events`]: delivers the events of this node and of the others, and decides which events are needed.
//!
//! One lock covers all state, so all clients of a node see events in the same order. Commands record changes
//! only while somebody wants them. A node with tracking clients says so in each batch, and the others then
//! say that they send theirs.

use super::batch::{self, Header, Setting, Stance};
use super::census::{Census, Step};
use super::channels::{Channels, Counts, Family, Wanted};
use super::peers::{HEARTBEAT, Missed, Peers, SILENCE};
use super::post::Post;
use super::timers::{Key, Timer, Timers};
use super::tracking::{Invalidations, Tracker, Tracking};
use crate::config::Classes;
use crate::node::{Listener, NodeHandle, wall_millis};
use esker_cluster::request::{Operation, Request, Response};
use esker_cluster::store::Change;
use esker_redis::keyspace::{Keyspace, Reach};
use esker_redis::value::StoredValue;
use esker_redis::{ErrorReply, Event, Redis};
use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::iter::repeat;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// How long a command waits until the other nodes agree to what it has asked for, or until the expiries of
/// its keys are read.
const LONGEST_WAIT: Duration = Duration::from_secs(1);

/// After a failed read, the key of a timer is read again in this many milliseconds.
const RETRY_MS: u64 = 1000;

/// Stands for the writer of a change that no Redis client has made.
const NO_CLIENT: u64 = u64::MAX;

/// What a node has to do with an unfinished restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RestorePart {
    Nothing,
    WasTold,
    TakesPairs,
}

/// The events of a server.
#[derive(Debug)]
pub(crate) struct Events {
    pub(crate) post: Post,
    pub(super) redis: Arc<Redis>,
    pub(super) node: NodeHandle,
    state: Mutex<State>,
    /// How often the recording of changes was switched on.
    recordings: AtomicU64,
    /// Notified when a batch has arrived, or the key of a timer was read.
    progress: Notify,
    /// Notified when keys may have an expiry and no timer.
    pub(super) needs_scan: Notify,
    /// Whether this node has a part in a restore, or hears from a member that takes one.
    pub(crate) is_restoring: Arc<AtomicBool>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) channels: Channels,
    pub(crate) tracking: Tracking,
    pub(super) timers: Timers,
    /// Whether every key with an expiry needs a timer. If not, only tracked keys do.
    pub(super) times_all: bool,
    /// By client, the keys that it is about to read, and whose expiry is not known yet.
    awaited: HashMap<u64, Vec<Key>>,
    peers: Peers,
    census: Census,
    /// Of the last batch that was sent.
    own: Header,
    setting: Setting,
    /// Until when changes are wanted although no client has tracking on: one is about to, or may soon again.
    wanted_until: Option<Instant>,
    /// `None` until the server has looked for the mark of a restore.
    restore: Option<RestorePart>,
}

impl Events {
    pub(crate) fn new(post: Post, redis: Arc<Redis>, node: NodeHandle, classes: Classes) -> Arc<Events> {
        let own = Header { run: RandomState::new().hash_one(wall_millis()), ..Header::default() };
        let state = Mutex::new(State { own, setting: Setting { set_at: 0, classes }, ..State::default() });
        let (recordings, progress, needs_scan, is_restoring) = Default::default();
        let events =
            Arc::new(Events { post, redis, node, state, recordings, progress, needs_scan, is_restoring });
        events.node.on_events(Arc::downgrade(&events));
        events.review(&mut events.state());
        events
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Delivers the events of a client of this node, here and on the other nodes.
    pub(crate) fn announce(&self, writer: u64, events: &[Event]) {
        let state = &mut *self.state();
        let is_change = |event: &Event| matches!(event, Event::Changed { .. } | Event::Cleared { .. });
        let sends_changes = state.own.stance.sends_changes;
        let mut wanted = events.iter().filter(|event| sends_changes || !is_change(event)).peekable();
        if wanted.peek().is_some() {
            self.send(state, wanted, batch::append);
        }
        self.deliver(state, events, Some(writer));
    }

    /// A number that changes when the recording of changes begins. A write that spans a change may have no
    /// event.
    #[inline]
    pub(crate) fn recording(&self) -> u64 {
        self.recordings.load(Ordering::SeqCst)
    }

    /// Reports that keys may have changed without an event.
    pub(crate) fn announce_unrecorded(&self) {
        if !self.redis.records_changes.load(Ordering::SeqCst) {
            return;
        }
        let state = &mut *self.state();
        // The other nodes will see a gap.
        state.own.sequence += 1;
        self.send(state, [], batch::append);
        self.needs_scan.notify_one();
        self.invalidate_all(state);
    }

    /// Sends at least one batch, if there are other members.
    fn send<T>(&self, state: &mut State, events: impl IntoIterator<Item = T>, append: fn(&mut Vec<u8>, T)) {
        let view = self.node.view();
        let Some(cluster) = view.state.as_ref().filter(|cluster| cluster.members.len() > 1) else { return };
        (state.own.cluster, state.own.sender) = (cluster.cluster, view.id.0);
        let mut events = events.into_iter().peekable();
        loop {
            state.own.sequence += 1;
            let mut bytes = state.own.encode();
            while let Some(event) = events.next_if(|_| bytes.len() < batch::FULL_BYTES) {
                append(&mut bytes, event);
            }
            self.node.send_events(bytes.into());
            if events.peek().is_none() {
                return;
            }
        }
    }

    /// Updates the list of the other members. Returns the id of the cluster.
    fn note_members(&self, state: &mut State) -> Option<u128> {
        let view = self.node.view();
        let members = view.state.iter().flat_map(|cluster| &cluster.members);
        let others: Vec<u64> = members.map(|member| member.id.0).filter(|id| *id != view.id.0).collect();
        state.peers.set_members(&others, Instant::now());
        view.state.as_ref().map(|cluster| cluster.cluster)
    }

    fn receive(&self, bytes: &[u8]) -> Result<(), prost::DecodeError> {
        let (header, events, steps) = batch::decode(bytes)?;
        let state = &mut *self.state();
        let is_ours = self.note_members(state) == Some(header.cluster);
        let Some(missed) = is_ours.then(|| state.peers.hear(header, Instant::now())).flatten() else {
            return Ok(());
        };
        if header.stance.setting.set_at > 0 {
            state.setting = state.setting.max(header.stance.setting);
        }
        self.review(state);
        if missed == Missed::Anything {
            self.redis.wake_all();
        }
        if missed != Missed::Nothing {
            self.invalidate_all(state);
            header.stance.sends_changes.then(|| self.needs_scan.notify_one());
        }
        self.deliver(state, &events, None);
        let mut answers = Vec::new();
        for (id, step) in steps {
            answers.extend(repeat(id).zip(state.census.hear(header.sender, id, step, &state.channels)));
        }
        if !answers.is_empty() {
            self.send(state, answers, batch::append_step);
        }
        self.progress.notify_waiters();
        Ok(())
    }

    /// Sends heartbeats and notices silent members, until the future is dropped.
    pub(crate) async fn keep_in_touch(&self) {
        loop {
            self.beat(&mut self.state());
            tokio::time::sleep(HEARTBEAT).await;
        }
    }

    fn beat(&self, state: &mut State) {
        self.note_members(state);
        if state.peers.find_silent(Instant::now()) {
            self.invalidate_all(state);
        }
        self.review(state);
        self.send(state, [], batch::append);
    }

    /// Decides again what is recorded, sent and timed, and tells the other nodes of a change.
    fn review(&self, state: &mut State) {
        let (setting, classes) = (state.setting, state.setting.classes);
        let wants_changes = classes.publishes_any()
            || state.tracking.clients() > 0
            || state.wanted_until.is_some_and(|until| Instant::now() < until);
        let sends_changes = classes.publishes_any() || state.peers.stances().any(|peer| peer.wants_changes);
        let records = wants_changes || sends_changes;
        if self.redis.records_changes.load(Ordering::SeqCst) != records {
            self.redis.records_changes.store(records, Ordering::SeqCst);
            self.recordings.fetch_add(u64::from(records), Ordering::SeqCst);
        }
        let has_mark = state.restore.is_some_and(|part| part != RestorePart::Nothing);
        if state.restore.is_some() {
            self.is_restoring.store(has_mark || state.peers.tell_of_restore(), Ordering::Relaxed);
        }
        let takes_restore = state.restore == Some(RestorePart::TakesPairs);
        let stance = Stance { wants_changes, sends_changes, takes_restore, has_mark, setting };
        if std::mem::replace(&mut state.own.stance, stance) != stance {
            self.send(state, [], batch::append);
        }
        let times_all = classes.publishes(b'x') || state.tracking.has_broadcast();
        match (std::mem::replace(&mut state.times_all, times_all), times_all) {
            (false, true) => self.needs_scan.notify_one(),
            (true, false) => state.timers.remove_all(|key| !state.tracking.is_tracked(key)),
            _ => {}
        }
    }

    /// Records this node's part in a restore, and tells the others.
    pub(crate) fn set_restore(&self, part: RestorePart) {
        let state = &mut *self.state();
        state.restore = Some(part);
        self.review(state);
    }

    /// Waits until this node has heard that the restore is over, or for a short time.
    pub(crate) async fn end_of_restore(&self) {
        self.wait_until(|| !self.is_restoring.load(Ordering::Relaxed)).await;
    }

    /// Whether all other members have said that they take no restore.
    pub(crate) fn none_takes_restore(&self) -> bool {
        let state = &mut *self.state();
        self.note_members(state).is_some() && state.peers.all_said(|peer| !peer.takes_restore)
    }

    fn is_agreed(&self) -> bool {
        let state = self.state();
        let Stance { wants_changes, setting, .. } = state.own.stance;
        state.peers.stances().all(|peer| {
            (peer.sends_changes || !wants_changes) && (setting.set_at == 0 || peer.setting >= setting)
        })
    }

    /// Waits until the reachable members have this node's setting and send the changes that it wants, or for
    /// a short time.
    pub(crate) async fn agreement(&self) {
        self.wait_until(|| self.is_agreed()).await;
    }

    async fn wait_until(&self, mut is_done: impl FnMut() -> bool) {
        let done = async {
            loop {
                let progress = self.progress.notified();
                if is_done() {
                    return;
                }
                progress.await;
            }
        };
        let _ = tokio::time::timeout(LONGEST_WAIT, done).await;
    }

    /// Counts the subscribers of all nodes that answer in time. The future must run to its end.
    pub(crate) async fn count(self: Arc<Self>, family: Family, mut wanted: Vec<Wanted>) -> Counts {
        wanted.sort();
        wanted.dedup();
        let id = {
            let state = &mut *self.state();
            let id = state.census.begin(state.own.run, state.channels.count(family, &wanted));
            let steps = wanted.into_iter().map(|wanted| Step::Ask(family, wanted)).chain([Step::Asked]);
            self.send(state, repeat(id).zip(steps), batch::append_step);
            id
        };
        self.wait_until(|| {
            let state = self.state();
            state
                .census
                .open
                .get(&id)
                .is_none_or(|(_, finished)| state.peers.heard().all(|peer| finished.contains(peer)))
        })
        .await;
        self.state().census.open.remove(&id).unwrap_or_default().0
    }

    pub(crate) fn classes(&self) -> Classes {
        self.state().setting.classes
    }

    /// Sets `notify-keyspace-events` for the cluster.
    pub(crate) fn set_classes(&self, classes: Classes) {
        let state = &mut *self.state();
        state.setting =
            Setting { set_at: wall_millis().max(state.setting.set_at.saturating_add(1)), classes };
        self.note_members(state);
        self.review(state);
    }

    /// Asks all nodes for their changes, because a client is about to turn tracking on.
    pub(crate) fn want_changes(&self) {
        let state = &mut *self.state();
        state.wanted_until = Some(Instant::now() + SILENCE);
        self.note_members(state);
        self.review(state);
    }

    pub(crate) fn start_tracking(&self, tracker: Tracker) {
        let state = &mut *self.state();
        state.tracking.start(tracker);
        self.review(state);
    }

    pub(crate) fn stop_tracking(&self, id: u64) {
        let state = &mut *self.state();
        state.tracking.stop(id);
        state.awaited.remove(&id);
        if state.tracking.clients() == 0 && !state.times_all {
            state.timers.remove_all(|_| true);
        }
        self.review(state);
    }

    /// Ends the subscriptions of a client.
    pub(crate) fn unsubscribe_all(&self, id: u64) {
        self.state().channels.forget(id);
    }

    /// Records that a client is about to read a key, and sees to it that the key's expiry is noticed.
    pub(crate) fn track(
        &self,
        id: u64,
        database: usize,
        key: &[u8],
        keyspace: &dyn Fn() -> Option<Arc<dyn Keyspace>>,
    ) {
        let key: Key = (database, key.into());
        let mut unknown = None;
        self.invalidating(&mut self.state(), |state, all| {
            let is_first = !state.tracking.is_tracked(&key);
            state.tracking.add(&key, id, all);
            if is_first && !state.timers.look_up(&key) {
                state.tracking.drop_copies(&key, None, all);
            }
            unknown = state.timers.get(&key).filter(|timer| !timer.is_known);
        });
        // The expiry must be read before the client's read. Afterwards, the key may be gone without a trace.
        let Some((timer, keyspace)) = unknown.and_then(|timer| Some((timer, keyspace()?))) else { return };
        match keyspace.reach() {
            Reach::Local(local) => self.settle(timer, &key, local.get(&key.1)),
            Reach::Remote(_) => self.state().awaited.entry(id).or_default().push(key),
        }
    }

    /// Waits until the expiries are known of the keys that a client is about to read from other nodes. If
    /// that takes too long, the client must not keep those keys.
    pub(crate) async fn look_ups(&self, id: u64) {
        let Some(mut keys) = self.state().awaited.remove(&id) else { return };
        self.wait_until(|| {
            let timers = &self.state().timers;
            while keys.pop_if(|key| timers.get(key).is_none_or(|timer| timer.is_known)).is_some() {}
            keys.is_empty()
        })
        .await;
        self.invalidating(&mut self.state(), |state, all| {
            keys.iter().for_each(|key| state.tracking.drop_copies(key, None, all));
        });
    }

    /// Acts on what the key of a timer holds.
    pub(super) fn settle(&self, timer: Timer, key: &Key, found: Result<Option<StoredValue>, ErrorReply>) {
        self.invalidating(&mut self.state(), |state, all| {
            if state.timers.get(key) != Some(timer) {
                return;
            }
            state.timers.remove(key);
            let has_room = match found.map(|stored| stored.map(|stored| stored.expires_at)) {
                Err(_) => state.timers.set(key, self.node.now_ms() + RETRY_MS, timer.is_known),
                // The clock of another node may be behind.
                Ok(Some(Some(at))) if at < self.node.now_ms() => {
                    state.timers.set(key, self.node.now_ms() + 10, true)
                }
                Ok(Some(Some(at))) => state.timers.set(key, at.saturating_add(1), true),
                Ok(None) if timer.is_known => return self.changed(state, key, (b'x', "expired"), None, all),
                Ok(_) => true,
            };
            if !has_room {
                state.tracking.drop_copies(key, None, all);
            }
        });
        self.progress.notify_waiters();
    }

    /// Runs `work`, and sends the invalidations that it collects.
    fn invalidating(&self, state: &mut State, work: impl FnOnce(&mut State, &mut Invalidations)) {
        let mut all = Invalidations::default();
        work(state, &mut all);
        state.tracking.send(&self.post, &state.channels, all);
    }

    fn invalidate_all(&self, state: &mut State) {
        if !state.times_all {
            state.timers.remove_all(|_| true);
        }
        self.invalidating(state, |state, all| state.tracking.cleared(&self.post, None, all));
    }

    /// Delivers events to the clients of this node. `writer` is the client that caused them, if it is one of
    /// them.
    fn deliver(&self, state: &mut State, events: &[Event], writer: Option<u64>) {
        self.invalidating(state, |state, all| {
            for event in events {
                match event {
                    Event::Changed { database, key, class, name, expires_at } => {
                        let key = (*database, key.as_slice().into());
                        self.keep_time(state, &key, name, *expires_at, all);
                        self.changed(state, &key, (*class, name), writer, all);
                    }
                    Event::Cleared { database } => {
                        state.timers.remove_all(|(number, _)| number == database);
                        state.tracking.cleared(&self.post, Some(*database), all);
                    }
                    Event::Ready { database, key } if writer.is_none() => self.redis.wake(*database, key),
                    Event::Ready { .. } => {}
                    Event::Published { channel, message, is_sharded } => {
                        state.channels.publish(&self.post, channel, message, *is_sharded, None);
                    }
                }
            }
        });
    }

    /// Updates the timer of a key after the event `name`.
    fn keep_time(
        &self,
        state: &mut State,
        key: &Key,
        name: &str,
        expires_at: Option<u64>,
        all: &mut Invalidations,
    ) {
        let is_overdue = |timer: Timer| timer.is_known && timer.due <= self.node.now_ms() + 1;
        if name == "new" && state.timers.get(key).is_some_and(is_overdue) {
            // The key was written again before its timer was handled.
            self.changed(state, key, (b'x', "expired"), None, all);
        }
        if let Some(at) = expires_at
            && state.times_all
        {
            state.timers.set(key, at.saturating_add(1), true);
        } else if !state.times_all || matches!(name, "new" | "del" | "persist" | "rename_from" | "move_from")
        {
            state.timers.remove(key);
        }
    }

    /// Tells tracking clients and subscribers that a key has changed.
    fn changed(
        &self,
        state: &mut State,
        key: &Key,
        (class, name): (u8, &str),
        writer: Option<u64>,
        all: &mut Invalidations,
    ) {
        state.tracking.changed(key, writer, all);
        let ((database, key), classes) = (key, state.setting.classes);
        if !classes.has(class) || state.channels.clients() == 0 {
            return;
        }
        let forms: [(u8, &str, &[u8], &[u8]); 2] =
            [(b'K', "keyspace", key, name.as_bytes()), (b'E', "keyevent", name.as_bytes(), key)];
        for (_, form, ending, text) in forms.into_iter().filter(|(letter, ..)| classes.has(*letter)) {
            let channel = [format!("__{form}@{database}__:").as_bytes(), ending].concat();
            state.channels.publish(&self.post, &channel, text, false, Some(*database));
        }
    }
}

impl Listener for Events {
    fn on_batch(&self, batch: &[u8]) -> bool {
        self.receive(batch).is_ok()
    }

    fn on_write(&self, write: &Request, outcome: &Response) {
        if !self.redis.records_changes.load(Ordering::SeqCst) || matches!(outcome, Response::Rejected(_)) {
            return;
        }
        let (Operation::Write { key, change, .. }, Response::Written { .. }) = (&write.operation, outcome)
        else {
            return self.announce_unrecorded();
        };
        let is_written = |name: &String| self.node.keyspace_id(name) == Some(write.keyspace);
        let Some(database) = self.post.keyspaces.iter().position(is_written) else { return };
        let event = |class, name: &'static str, expires_at| Event::Changed {
            database,
            key: key.to_vec(),
            class,
            name: name.into(),
            expires_at,
        };
        let events = match *change {
            Change::Put { expires_at: None, .. } => vec![event(b'$', "set", None)],
            Change::Put { expires_at, .. } => {
                vec![event(b'$', "set", None), event(b'g', "expire", expires_at)]
            }
            Change::Delete => vec![event(b'g', "del", None)],
        };
        self.announce(NO_CLIENT, &events);
    }
}
