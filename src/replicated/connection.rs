//! [`Connection`]: the state that the program keeps for a keyspace, and for each of its clients.

use crate::env::Env;
use crate::receipt::Receipts;
use crate::rounds::Rounds;
use esker_cluster::store::KeyspaceId;
use esker_redis::ErrorReply;

/// A replicated keyspace, as one client uses it. Clones stand for the same client.
pub trait Connection: Env + Clone {
    /// The id of the keyspace. Fails while the node is not part of a cluster that has it.
    fn keyspace_id(&self) -> Result<KeyspaceId, ErrorReply>;

    /// The rounds that all clients of the keyspace on this node share.
    fn rounds(&self) -> &Rounds;

    /// The receipts of those rounds.
    fn receipts(&self) -> &Receipts;

    /// Notes how many replicas have the client's last write, for `WAIT`.
    fn record_acks(&self, acks: u32);
}
