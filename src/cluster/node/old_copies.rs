//! What a node does if its own directory, or another node's, is a copy from before the cluster grew.
//!
//! The copy knows none of the members that call it, so their marks and promises do not protect it. They
//! compare their states instead; see `formation/descent.rs`.
//!
//! | since it was put back, the copy has | the copy | the members |
//! |---|---|---|
//! | decided nothing | adopts their state, and rebuilds | go on |
//! | defined a keyspace, or taken a member | stops, and keeps its directory | refuse its state, and go on |

use super::Node;
use crate::event::{Effect, Moment, Notice};
use crate::id::{Address, NodeId};
use crate::message::{Envelope, Message};
use crate::state::ClusterState;

/// What becomes of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Screened {
    Passes,
    Ends,
}

impl Node {
    /// Handles what a message reveals of an old copy.
    pub(super) fn screen_for_old_copies(
        &mut self,
        now: Moment,
        Envelope { cluster, from, reply_to, message, .. }: &Envelope,
        effects: &mut Vec<Effect>,
    ) -> Screened {
        let (formation, me) = (&mut self.cluster.formation, self.sender.me);
        if *cluster != self.sender.cluster {
            formation.on_not_ahead(reply_to);
            return Screened::Passes;
        }
        let Some(mine) = formation.state() else { return Screened::Passes };
        let out = &mut self.sender.outbox(now, effects);
        let their_epoch = match message {
            Message::State(theirs)
            | Message::ClaimAnswer { state: theirs, .. }
            | Message::Claim { state: Some(theirs), .. } => {
                return self.screen_state(now, (*from, reply_to), theirs, effects);
            }
            Message::StateRefused(theirs) => {
                if mine.is_blind_to(theirs) && theirs.is_member(me) {
                    out.stop(parted_text(reply_to));
                }
                return Screened::Ends;
            }
            Message::Gossip(gossip) => gossip.from.info.status.ring_epoch,
            Message::StateKept { epoch } => *epoch,
            _ if formation.is_listening() => return Screened::Ends,
            _ => return Screened::Passes,
        };
        if mine.has_sole_voter(me)
            && their_epoch > mine.epoch
            && !formation.has_refused(reply_to, their_epoch)
        {
            formation.on_ahead(reply_to);
        } else if mine.has_sole_voter(me) && !mine.is_member(*from) {
            // Either the caller was removed, or this node has counted past the real cluster.
            out.send(reply_to, Message::State(Box::new(mine.clone())));
            out.send(reply_to, Message::StateWanted);
        } else if !formation.is_listening() {
            return Screened::Passes;
        }
        Screened::Ends
    }

    fn screen_state(
        &mut self,
        now: Moment,
        (from, address): (NodeId, &Address),
        theirs: &ClusterState,
        effects: &mut Vec<Effect>,
    ) -> Screened {
        let Node { cluster, identity, data, .. } = self;
        let (me, out) = (self.sender.me, &mut self.sender.outbox(now, effects));
        let formation = &mut cluster.formation;
        let Some(mine) = formation.state() else { return Screened::Passes };
        if theirs.epoch >= mine.epoch && formation.is_rival(theirs) {
            if mine.is_blind_to(theirs) && theirs.is_member(me) {
                out.stop(parted_text(address));
            } else {
                out.notice(Notice::Warning(format!(
                    "the node at {address} runs on an old copy of a directory, and its state of the cluster is refused"
                )));
                out.send(address, Message::StateRefused(Box::new(mine.clone())));
                formation.on_rival(address, theirs.epoch);
            }
            return Screened::Ends;
        }
        if theirs.epoch == mine.epoch && from == mine.founder && from != me && theirs != mine {
            out.stop(divided_text(mine));
            return Screened::Ends;
        }
        if theirs.epoch <= mine.epoch || !mine.has_sole_voter(me) {
            formation.on_not_ahead(address);
            return if formation.is_listening() { Screened::Ends } else { Screened::Passes };
        }
        if !formation.is_continued_by(theirs) {
            out.stop(parted_text(address));
            return Screened::Ends;
        }
        // Only this node could create a later state, so its directory is an older copy. That must be durable
        // before the state is. The node asks for the state again.
        formation.on_ahead(address);
        if !identity.store_is_old && theirs.is_member(me) {
            identity.on_older_copy(identity.latest().claim, cluster, &mut data.replica, out);
        }
        let is_busy = identity.is_adopting() || cluster.formation.is_storing();
        if is_busy { Screened::Ends } else { Screened::Passes }
    }

    /// Runs the timers of a node that [listens](crate::formation). Returns whether it still does.
    pub(super) fn tick_listening(&mut self, now: Moment, effects: &mut Vec<Effect>) -> bool {
        let cluster = &mut self.cluster;
        if cluster.formation.is_listening() {
            let mine = cluster.my_info(&self.identity.stored, self.data.replica.ready);
            let out = &mut self.sender.outbox(now, effects);
            cluster.formation.tick_listening(&mine, &cluster.config, &cluster.view.unreachable, out);
        }
        cluster.formation.is_listening()
    }
}

/// Why a node stops whose history has parted from that of the member at `address`.
fn parted_text(address: &Address) -> String {
    format!(
        "this node started on an old copy of its directory, and has changed the cluster by itself since. The node at \
         {address} belongs to the cluster as it went on after that copy. Each side may have writes that the other lacks, so \
         keep all directories. To return to that cluster, move this directory away, and start the node with `--join \
         {address}`; `esker scan` reads its writes. To give that cluster up, stop its nodes, and start this one again"
    )
}

/// Why a node stops whose leader has another state under the same epoch.
fn divided_text(ClusterState { founder, epoch, .. }: &ClusterState) -> String {
    format!(
        "this node and {founder}, which leads the cluster, keep different states of the cluster as epoch {epoch}: {founder} \
         lost writes, and gave the number again. This directory may have keys that no other has, so keep it; `esker scan` \
         reads them. To have what {founder} has, move the directory away, and start the node with `join`"
    )
}
