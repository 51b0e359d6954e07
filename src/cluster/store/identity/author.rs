//! [`Author`]: the store as the author of writes. It keeps the identity, and assigns dots under its actor.

use super::directory_info::{CONDITION_KEY, DirectoryInfo};
use super::left::FORMER_KEY;
use super::{Continuity, Identity, next_id};
use crate::causality::{
    Actor, ConflictMode, Dot, Ends, HybridClock, SiblingSet, VectorClock, is_of_wrong_clock, millis_of,
};
use crate::random::Random;
use crate::ring::Token;
use crate::store::engine::{Engine, Submit, load, no_stall, unlimited};
use crate::store::failure::{self, OpenError, Result, StoreFailure};
use crate::store::lock::locked;
use crate::store::watermark::{SETTLEMENT_KEY, Settlement};
use esker::{Durability, Keyspace, Writable, WriteBatch};
use std::collections::BTreeSet;
use std::sync::Mutex;

const IDENTITY_KEY: &str = "identity";

/// How many written keys the store remembers after it has taken a new actor.
const WRITTEN_KEYS: usize = 1 << 18;

/// Keeps the identity of an open store, and assigns dots.
pub(crate) struct Author {
    engine: Engine,
    /// Lock this after the stripes.
    state: Mutex<IdentityState>,
}

/// The current identity of the store, and the clock for its dots.
struct IdentityState {
    identity: Identity,
    /// The directory info as it is stored.
    directory_info: DirectoryInfo,
    clock: HybridClock,
    /// The clock's lease as it is stored: the highest counter that the clock may issue.
    lease: u64,
    ids: Random,
    /// The clock's last counter when [`Author::change_actor`] took a new actor. While the clock has not
    /// moved, the store has created no version under its current actor.
    actor_since: Option<u64>,
    /// The tokens of all keys that were written under the current actor, if they are known.
    written: Option<BTreeSet<u64>>,
    /// The actors that the store has given up since it was opened. They must not be used again.
    retired_actors: BTreeSet<Actor>,
    /// A second actor and clock, for writes that must follow a counter far in the future (from a wrong
    /// clock). They keep the store's main clock close to the wall clock. The actor is never used after a
    /// restart, so its clock needs no lease.
    future_clock: Option<(Actor, HybridClock)>,
    /// The lower bound for counters: the store has promised that all new writes have higher counters; see
    /// [`Settlement::promised`].
    counter_floor: u64,
}

impl IdentityState {
    /// Restarts the clock at the time of day after the wall clock was set back. Counters of an actor must
    /// never go back, so the store takes a new actor.
    fn restart_clock(&mut self) {
        let renamed = Actor(next_id(&mut self.ids));
        self.retired_actors.insert(std::mem::replace(&mut self.identity.actor, renamed));
        (self.clock, self.lease, self.actor_since) = (HybridClock::resumed(0), 0, None);
    }

    /// Assigns a dot under the actor of `future_clock`, for a write whose `floor` is far in the future.
    fn future_dot(&mut self, wall_millis: u64, floor: impl Fn(Actor) -> u64) -> Option<Dot> {
        let (actor, clock) = self.future_clock.get_or_insert_with(|| {
            let mut clock = HybridClock::resumed(0);
            clock.extend(u64::MAX);
            (Actor(next_id(&mut self.ids)), clock)
        });
        let counter = clock.next(wall_millis, floor(*actor))?;
        Some(Dot { actor: *actor, counter })
    }
}

impl Author {
    /// Determines the identity for this opening, and makes it durable. `seqno` is the last sequence number
    /// before the opening wrote anything. Also returns the settlement, which a repair of the engine may have
    /// lowered.
    pub(crate) fn open(
        engine: &Engine,
        continuity: Continuity,
        seqno: u64,
        mut ids: Random,
    ) -> Result<(Author, Settlement, Ends), OpenError> {
        let Engine { db, node, config } = engine;
        let mut directory_info =
            DirectoryInfo { born: config.born, repaired: db.recovery().repaired, empty: false };
        // Esker 0.1.0 did not write this entry, and its repairs left no trace.
        let noted = load(node, CONDITION_KEY, DirectoryInfo::decode)?.unwrap_or_default();
        let (mut settlement, ends) = Settlement::load(node, config.periods)?;
        if noted.repaired < directory_info.repaired {
            // The repair may have lost writes that other replicas have.
            settlement = settlement.withdrawn();
        }
        let is_whole = noted.is_of(directory_info.born) && noted.repaired >= directory_info.repaired;
        if directory_info.born == 0 {
            directory_info.born = noted.born;
        }
        let (identity, lease) = match load(node, IDENTITY_KEY, Identity::decode)? {
            None => (
                Identity { alone: !node.contains_key(FORMER_KEY)?, ..Identity::fresh(continuity, &mut ids) },
                0,
            ),
            Some((before, lease)) => {
                let identity = before.reopened(continuity, is_whole, seqno, &mut ids);
                (Identity { empty: noted.empty && !identity.ready, ..identity }, lease)
            }
        };
        directory_info.empty = identity.empty;
        let mut batch = batch_with(node, &identity, directory_info, lease)?;
        batch.keyspace(node).put(SETTLEMENT_KEY, settlement.encode(&ends))?;
        db.write_with(&batch, unlimited(Durability::Synced))?;
        let state = IdentityState {
            directory_info,
            identity,
            clock: HybridClock::resumed(lease),
            lease,
            ids,
            actor_since: None,
            written: None,
            retired_actors: BTreeSet::new(),
            future_clock: None,
            counter_floor: settlement.counter_floor(config.periods),
        };
        Ok((Author { engine: engine.clone(), state: Mutex::new(state) }, settlement, ends))
    }

    /// Records that the store was closed properly, and closes the engine. The caller must hold all stripes.
    pub(crate) fn close(&self) -> Result<()> {
        let (Engine { db, node, .. }, state) = (&self.engine, locked(&self.state));
        // After a proper close the clock continues from its last counter, not from its lease.
        let closed = Identity { clean: true, ..state.identity.clone() }.encode(state.clock.last());
        let noted =
            db.sync().and_then(|()| node.with(unlimited(Durability::Synced)).put(IDENTITY_KEY, closed));
        noted.and(db.clone().close()).map_err(failure::of_write)
    }

    pub(crate) fn identity(&self) -> Identity {
        locked(&self.state).identity.clone()
    }

    /// Returns the identity with a new actor, and does not adopt it.
    pub(crate) fn renewed(&self, ready: bool) -> Identity {
        let mut state = locked(&self.state);
        let (actor, generation) = (Actor(next_id(&mut state.ids)), state.identity.generation + 1);
        Identity { actor, generation, ready, ..state.identity.clone() }
    }

    /// Replaces the identity, except the fields that only the store changes. The new one is durable when this
    /// returns.
    pub(crate) fn adopt(&self, identity: Identity) -> Result<()> {
        let mut state = locked(&self.state);
        let Identity { fingerprint, boot, clean, mut base, .. } = state.identity;
        if identity.claim > state.identity.claim {
            base = base.max(identity.claim.saturating_sub(self.engine.db.snapshot().seqno()));
        }
        let mut adopted = Identity { fingerprint, boot, clean, base, ..identity };
        if state.retired_actors.contains(&adopted.actor) {
            // The node created this identity before it knew of the store's new actor.
            adopted.actor = state.identity.actor;
        }
        let directory_info = DirectoryInfo { empty: adopted.empty && !adopted.ready, ..state.directory_info };
        self.keep(&mut state, adopted, directory_info)
    }

    /// Takes a new actor if the store has created a version under its current actor. The change is durable
    /// when this returns.
    pub(crate) fn change_actor(&self) -> Result<()> {
        let mut state = locked(&self.state);
        let (before, last, directory_info) = (state.identity.actor, state.clock.last(), state.directory_info);
        state.future_clock = None;
        if state.actor_since == Some(last) {
            return Ok(());
        }
        let renamed = Identity { actor: Actor(next_id(&mut state.ids)), ..state.identity.clone() };
        self.keep(&mut state, renamed, directory_info)?;
        state.retired_actors.insert(before);
        state.actor_since = Some(last);
        // The only member also writes without noting the keys.
        state.written = (!state.identity.alone).then(BTreeSet::new);
        Ok(())
    }

    /// Takes a new actor, unless the current one has not written the key. Each actor needs an entry in the
    /// vectors of hot keys, so the many records of a damaged table must not cost one each.
    pub(crate) fn forget_writes_of(&self, Token(token): Token) -> Result<()> {
        let is_unwritten =
            locked(&self.state).written.as_ref().is_some_and(|written| !written.contains(&token));
        if is_unwritten { Ok(()) } else { self.change_actor() }
    }

    /// Notes a key that has just got a dot. The caller must hold its stripe.
    pub(crate) fn note_written(&self, Token(token): Token) {
        let written = &mut locked(&self.state).written;
        written.take_if(|written| written.len() >= WRITTEN_KEYS);
        if let Some(written) = written {
            written.insert(token);
        }
    }

    /// Makes an identity durable, and then puts it into `state`.
    fn keep(&self, state: &mut IdentityState, identity: Identity, info: DirectoryInfo) -> Result<()> {
        let batch = batch_with(&self.engine.node, &identity, info, state.lease).map_err(failure::of_write)?;
        self.engine.db.write_with(&batch, unlimited(Durability::Synced)).map_err(failure::of_write)?;
        (state.identity, state.directory_info, state.written) = (identity, info, None);
        Ok(())
    }

    /// A dot that covers all writes of the current actor. `None` if the clock has not moved yet.
    pub(crate) fn last_dot(&self) -> Option<Dot> {
        let state = locked(&self.state);
        Some(Dot { actor: state.identity.actor, counter: state.clock.last() }).filter(|dot| dot.counter > 0)
    }

    pub(crate) fn counter_floor(&self) -> u64 {
        locked(&self.state).counter_floor
    }

    pub(crate) fn set_counter_floor(&self, counter_floor: u64) {
        locked(&self.state).counter_floor = counter_floor;
    }

    /// Assigns a dot to a new write. `set` is the key's sibling set, and `seen` is the clock of the writer's
    /// context.
    pub(crate) fn dot_after(
        &self,
        set: &SiblingSet,
        seen: &VectorClock,
        mode: ConflictMode,
        wall_millis: u64,
        submit: Submit,
    ) -> Result<Dot> {
        let of_all = match mode {
            ConflictMode::LastWriteWins | ConflictMode::Linearizable => {
                set.clock().max_counter().max(seen.max_counter())
            }
            ConflictMode::Causal => 0,
        };
        self.next_dot(wall_millis, submit, |actor| set.counter(actor).max(seen.counter(actor)).max(of_all))
    }

    /// Assigns a dot to a new write. Its counter is above all earlier ones of its actor, and above `floor`.
    /// If the clock needs a new lease, `submit` decides how a stall is met: a write that waits for the engine
    /// must also wait for its lease.
    pub(crate) fn next_dot(
        &self,
        wall_millis: u64,
        submit: Submit,
        floor: impl Fn(Actor) -> u64,
    ) -> Result<Dot> {
        loop {
            match self.next_dot_at_once(wall_millis, &floor) {
                Err(StoreFailure::Busy(_)) => {}
                dot => return dot,
            }
            // Nobody may wait under the lock of the state, which the driver takes too. So a write without
            // effect waits out the stall.
            let mut batch = WriteBatch::new();
            batch.keyspace(&self.engine.node).delete("").map_err(failure::of_write)?;
            submit(&self.engine, &batch, no_stall(Durability::Buffered))?;
        }
    }

    fn next_dot_at_once(&self, wall_millis: u64, floor: impl Fn(Actor) -> u64) -> Result<Dot> {
        let spent =
            || StoreFailure::Engine("the clock has come to its end: set the clocks of the nodes".to_owned());
        let mut state = locked(&self.state);
        if is_of_wrong_clock(state.clock.last(), wall_millis) {
            state.restart_clock();
        }
        let actor = state.identity.actor;
        let counter_floor = state.counter_floor;
        let floor = |actor| floor(actor).max(counter_floor);
        let least = floor(actor);
        if is_of_wrong_clock(least, wall_millis) {
            return state.future_dot(wall_millis, floor).ok_or_else(spent);
        }
        let floor = least;
        if let Some(counter) = state.clock.next(wall_millis, floor) {
            return Ok(Dot { actor, counter });
        }
        // The engine's log keeps the order of writes. If a write survives a crash, so does the lease before
        // it. So the lease need not be synced.
        let lease = HybridClock::lease_for(state.clock.peek(wall_millis, floor));
        let mut batch = WriteBatch::new();
        batch
            .keyspace(&self.engine.node)
            .put(IDENTITY_KEY, state.identity.encode(lease))
            .map_err(failure::of_write)?;
        self.engine.submit(&batch, no_stall(Durability::Buffered))?;
        state.lease = lease;
        state.clock.extend(lease);
        let counter = state.clock.next(wall_millis, floor);
        counter.map(|counter| Dot { actor, counter }).ok_or_else(spent)
    }

    /// Fails if `clock` has a counter more than `max_clock_lead_millis` ahead of the wall clock. The limit is
    /// generous, so that the store accepts counters from a node whose wall clock was wrong. Otherwise that
    /// node's writes could be neither replaced nor copied after its clock is corrected.
    /// [`IdentityState::future_clock`] keeps such counters out of the store's own clock.
    pub(crate) fn check_clock_lead(&self, clock: &VectorClock, wall_millis: u64) -> Result<()> {
        let lead_millis = millis_of(clock.max_counter()).saturating_sub(wall_millis);
        if lead_millis > self.engine.config.max_clock_lead_millis {
            return Err(StoreFailure::ClockTooFarAhead { lead_millis });
        }
        Ok(())
    }
}

/// A batch that stores the identity and the directory info.
fn batch_with(
    node: &Keyspace,
    identity: &Identity,
    info: DirectoryInfo,
    lease: u64,
) -> esker::Result<WriteBatch> {
    let mut batch = WriteBatch::new();
    batch.keyspace(node).put(IDENTITY_KEY, identity.encode(lease))?;
    batch.keyspace(node).put(CONDITION_KEY, info.encode())?;
    Ok(batch)
}
