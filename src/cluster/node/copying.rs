//! [`Copying`]: when this node copies data from others, and how far it is. `rebuild` does the copying.
//!
//! A store that lost data, or joins, copies all that it stores. A store in use copies the partitions that it
//! gains while a member leaves or a keyspace gets more copies. Each node measures its own progress, and
//! gossip tells the others.

use super::cluster::Cluster;
use crate::anti_entropy::AntiEntropy;
use crate::config::protected;
use crate::event::Notice;
use crate::id::NodeId;
use crate::membership::CopyProgress;
use crate::outbox::Outbox;
use crate::rebuild::{Clients, Obstacle, Pace, Rebuild};
use crate::replica::Replica;
use crate::settling::Settling;
use crate::state::Reshaping;
use std::time::Duration;

/// The time between two measurements. A node that copies data checks its timers after each page, which is too
/// often to measure.
const MEASURE_EVERY: Duration = Duration::from_millis(100);

/// The copy that is under way.
#[derive(Debug, Default)]
pub(super) struct Copying {
    pub(super) rebuild: Option<Rebuild>,
    /// The departure or resize for which this node has finished copying the data that it gains.
    pub(super) has_copied: Option<Reshaping>,
    /// The source and the epoch, if the copy only repairs a large difference.
    repair: Option<(NodeId, u64)>,
    pub(super) clients: Clients,
    pace: Pace,
    measure_at: Duration,
    /// The last measurement. `None` if the node copies nothing.
    pub(super) progress: Option<CopyProgress>,
}

impl Copying {
    /// What keeps the rebuild of this node's store from ending, if only an operator can help.
    pub(super) fn obstacle(&self) -> Option<&Obstacle> {
        self.rebuild.as_ref().and_then(Rebuild::obstacle)
    }

    /// Copies all data into a store that lacks some. Returns true once, when the store has it all.
    pub(super) fn tick_whole(
        &mut self,
        cluster: &Cluster,
        replica: &Replica,
        settling: &mut Settling,
        out: &mut Outbox<'_>,
    ) -> bool {
        let view = &cluster.view;
        // Do not rebuild at an unrecorded address. The directory may be a copy, and the leader recognises a
        // copy by its missing data.
        if replica.ready || view.ring.is_none() || view.address_mismatch {
            return false;
        }
        self.repair = None;
        self.rebuild.take_if(|rebuild| rebuild.is_of_gained() || rebuild.is_outdated(view));
        let joins = view.joining == Some(view.me);
        if joins && self.rebuild.is_none() && !view.is_agreed {
            // Start copying only once all members know the state. From then on, this node receives every new
            // write.
            return false;
        }
        let rebuild = self.rebuild.get_or_insert_with(|| {
            out.notice(if joins { Notice::Info("this node joins a cluster with data, and copies it".to_owned()) } else { Notice::Warning(
                    "this store lost data, or cannot prove that it did not: it is pulled from the other replicas".to_owned(),
                ) });
            match cluster.state().filter(|_| joins) {
                Some(state) => Rebuild::of_new(state, view),
                None => Rebuild::begin(view),
            }
        });
        rebuild.tick(self.clients, &cluster.config, view, out);
        let is_copied = joins && !protected!(cluster.config, CopyBeforeJoin);
        if (is_copied || rebuild.check_done(view, out.now.monotonic))
            && cluster.state().is_some_and(|state| rebuild.check_damage(state, view))
            && !cluster.formation.has_unstored_loss()
        {
            let what = format!("the rebuild is done, {} records were pulled", rebuild.records());
            out.notice(Notice::Info(what));
            // Only a join is sure to have read each of its keys from some store.
            if let Some(lone) = rebuild.lone().filter(|_| joins) {
                settling.inherit(lone, out);
            }
            self.rebuild = None;
        }
        self.rebuild.is_none()
    }

    /// Copies the leaves in which anti-entropy has found many keys missing. Any trouble ends the copy, and
    /// leaves the rest to anti-entropy.
    pub(super) fn tick_repair(
        &mut self,
        cluster: &Cluster,
        replica: &Replica,
        anti_entropy: &mut AntiEntropy,
        out: &mut Outbox<'_>,
    ) {
        let view = &cluster.view;
        let may_run = replica.answers_reads() && view.copied_change().is_none() && !view.address_mismatch;
        if let Some(wanted) = anti_entropy.wanted_copy.take().filter(|_| may_run && self.rebuild.is_none()) {
            out.notice(Notice::Info(format!(
                "this node lacks many keys of the member {}, and copies them",
                wanted.peer
            )));
            anti_entropy.being_copied = Some(wanted.keyspace);
            self.repair = Some((wanted.peer, wanted.epoch));
            self.rebuild = Some(Rebuild::of_differing(wanted.peer, wanted.keyspace, wanted.leaves));
        }
        let (Some((peer, epoch)), Some(rebuild)) = (self.repair, &mut self.rebuild) else {
            (self.repair, anti_entropy.being_copied) = (None, None);
            return;
        };
        let goes_on = may_run
            && epoch == view.epoch
            && view.is_readable(peer)
            && view.is_in_step(peer)
            && !rebuild.is_in_trouble(out.now.monotonic);
        if goes_on {
            rebuild.tick(self.clients, &cluster.config, view, out);
        }
        if !goes_on || rebuild.has_read_all() {
            anti_entropy.count_fetched(rebuild.records());
            (self.repair, self.rebuild) = (None, None);
        }
    }

    /// Copies the partitions that this node gains.
    pub(super) fn tick_gained(&mut self, cluster: &Cluster, replica: &Replica, out: &mut Outbox<'_>) {
        if self.repair.is_some() {
            return;
        }
        let view = &cluster.view;
        let change = view.copied_change();
        if change != self.has_copied {
            self.has_copied = None;
        }
        let Some(change) = change.filter(|change| *change != Reshaping::Leaves(view.me)) else {
            self.rebuild.take_if(|rebuild| rebuild.is_of_gained());
            return;
        };
        self.rebuild.take_if(|rebuild| rebuild.is_of_gained() && rebuild.is_outdated(view));
        let is_first = self.rebuild.is_none();
        // Start copying only once all members know the state. From then on, this node receives every new
        // write to these partitions.
        let waits = is_first && !view.is_agreed;
        if self.has_copied.is_some() || !replica.ready || view.address_mismatch || waits {
            return;
        }
        let Some(state) = cluster.state() else { return };
        let rebuild = self.rebuild.get_or_insert_with(|| Rebuild::of_gained(state, view));
        rebuild.tick(self.clients, &cluster.config, view, out);
        if rebuild.has_read_all() && rebuild.check_damage(state, view) {
            let records = rebuild.records();
            let why = match change {
                Reshaping::Leaves(leaver) if !view.members.contains_key(&leaver) => {
                    format!("that the lost member {leaver} had")
                }
                Reshaping::Leaves(leaver) => format!("from the member {leaver}, which leaves"),
                Reshaping::Resizes(_) => "of a keyspace that gets more copies".to_owned(),
            };
            out.notice(Notice::Info(format!("{records} records were copied {why}")));
            self.rebuild = None;
            self.has_copied = Some(change);
        }
    }

    pub(super) fn measure(&mut self, now: Duration) {
        let Some(rebuild) = &self.rebuild else {
            *self = Copying { has_copied: self.has_copied, ..Copying::default() };
            return;
        };
        if now >= self.measure_at {
            let share = rebuild.share_done();
            let seconds_left = self.pace.seconds_left(share, now);
            self.progress = Some(CopyProgress { per_mille: (share * 1000.0) as u16, seconds_left });
            self.measure_at = now + MEASURE_EVERY;
        }
    }
}
