//! The mapping of the cluster state, and of changes to it.

use super::field::{Field, Unpacked, enumeration, kind, message, oneof, outcome, required};
use super::malformed::MalformedMessage::Invalid;
use super::proto::{self, wanted_change};
use crate::causality::ConflictMode;
use crate::message::{JoinAnswer, JoinRefusal, WantedChange};
use crate::ring::Ring;
use crate::state::{ClusterState, FormerMembers, MemberRecord, Resize};
use crate::store::KeyspaceDefinition;
use prost::bytes::Bytes;

message!(ClusterState, proto::ClusterState, {
    cluster, founder, epoch, replicas, partitions, members, former, keyspaces, ring, other_ring, resize
}, check: check_state);
required!(Box<ClusterState>, Box<proto::ClusterState>);
message!(FormerMembers, proto::FormerMembers, { since, left, forgotten });
message!(MemberRecord, proto::MemberRecord, { id, peer_address, weight, zone, dc });
message!(KeyspaceDefinition, proto::KeyspaceDefinition, { id, name, mode, replicas });
message!(Resize, proto::Resize, { keyspace, other_replicas, is_copying, next_mode });
enumeration!(ConflictMode, proto::ConflictMode, [Causal, LastWriteWins, Linearizable]);

fn check_state(state: &ClusterState) -> Unpacked<()> {
    crate::stored_state::flaw_of(state).map_or(Ok(()), |flaw| Err(Invalid(flaw)))
}

impl Field<Bytes> for Ring {
    fn pack(&self) -> Bytes {
        let mut bytes = Vec::new();
        self.encode(&mut bytes);
        bytes.into()
    }

    fn unpack(packed: Bytes) -> Unpacked<Self> {
        Ring::decode(&packed).map_err(|_| Invalid("the ring of a cluster cannot be read"))
    }
}

message!(JoinAnswer, proto::JoinAnswer, { you, generation, state });
message!(JoinRefusal, proto::JoinRefusal, { why, may_pass });
outcome!(Result<Box<JoinAnswer>, JoinRefusal>, proto::joined::Result);

impl Field<proto::Joined> for Result<Box<JoinAnswer>, JoinRefusal> {
    fn pack(&self) -> proto::Joined {
        proto::Joined { result: self.pack() }
    }

    fn unpack(packed: proto::Joined) -> Unpacked<Self> {
        Field::unpack(packed.result)
    }
}

oneof!(WantedChange, wanted_change::Kind, values: [Forget, AllowMove],
    DefineKeyspace: wanted_change::DefineKeyspace { name, mode, replicas },
    Replace: wanted_change::Replace { member, address },
    ChangeKeyspace: wanted_change::ChangeKeyspace { name, mode, replicas },
);
kind!(WantedChange, proto::WantedChange);
