//! [`CatchUp`]: fetches the exceptions of a context that this node's store does not know.
//!
//! An *exception* is a write that the context's clock covers, although the client has not seen it. This store
//! may never have received that write. Suppose the store accepted a new write with that context. The key's
//! clock would then cover the missing write, and every replica would drop the missing write's value as
//! replaced.
//!
//! So the coordinator first reads the key from the other replicas, until their answers cover all exceptions.
//! It joins the result into this node's store, and only then creates the new version.

use super::Reply;
use super::task::TaskEnv;
use crate::causality::{ConflictMode, Context, SiblingSet};
use crate::id::NodeId;
use crate::store::KeyspaceId;
use esker::Slice;

/// Fetches, before a write, the siblings that the client's context lists and this node's store lacks.
#[derive(Debug)]
pub(super) struct CatchUp {
    seen: Context,
    mode: ConflictMode,
    /// Replicas whose answer is outstanding.
    asked: Vec<NodeId>,
    /// The joined answers.
    merged: SiblingSet,
    /// Whether the joined answers were [found](CatchUpState::Found).
    is_found: bool,
}

/// The progress of a `CatchUp`.
pub(super) enum CatchUpState {
    /// Answers are outstanding.
    Waiting,
    /// The joined answers cover all exceptions. The caller sends them to this node's store.
    Found(SiblingSet),
    /// The store knows all exceptions.
    Complete,
    /// The answers of the other replicas do not cover all exceptions, or this node's store refused the join.
    Failed,
}

impl CatchUp {
    /// Reads the key from the other replicas. Returns `None` if none of them can be read.
    pub(super) fn begin(
        keyspace: KeyspaceId,
        key: &Slice,
        seen: &Context,
        replicas: &[NodeId],
        env: &mut TaskEnv<'_, '_>,
    ) -> Option<CatchUp> {
        let mut asked = replicas.to_vec();
        asked.retain(|&node| {
            node != env.me() && env.view.is_readable(node) && env.read(node, keyspace, key, true)
        });
        let (seen, mode, merged) = (seen.clone(), env.view.conflict_mode(keyspace), SiblingSet::new());
        (!asked.is_empty()).then_some(CatchUp { seen, mode, asked, merged, is_found: false })
    }

    pub(super) fn on_reply(&mut self, node: NodeId, reply: Reply, me: NodeId) -> CatchUpState {
        match reply {
            Reply::Write(result) if node == me => {
                return if result.is_ok() { CatchUpState::Complete } else { CatchUpState::Failed };
            }
            Reply::Read(Ok(set)) => {
                self.merged.join(&set, self.mode);
            }
            _ => {}
        }
        self.asked.retain(|id| *id != node);
        if self.is_found {
            return CatchUpState::Waiting;
        }
        if self.merged.unknown_to(&self.seen).is_some() {
            return if self.asked.is_empty() { CatchUpState::Failed } else { CatchUpState::Waiting };
        }
        self.is_found = true;
        CatchUpState::Found(self.merged.clone())
    }
}
