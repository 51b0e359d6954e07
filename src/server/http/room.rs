//! Refuses a change for which a member lacks the disk space. Each member tells the others how much it has.

use crate::server::Server;
use esker_cluster::formation::Growth;
use esker_cluster::{ClusterState, MemberStatus, NodeStatus};
use esker_tools::size::human_size;

/// Says which members lack the space for `growth`, if any do.
pub(super) fn lack_of_room(
    server: &Server,
    status: &NodeStatus,
    state: &ClusterState,
    growth: Growth<'_>,
) -> Option<String> {
    let needs = growth.needs(state, status.id, server.node.store());
    let lack = |member: &MemberStatus| {
        let (need, room) = (*needs.get(&member.id)?, member.room_bytes?);
        (need > room).then(|| {
            let (id, at, need, room) = (member.id, &member.peer_address, human_size(need), human_size(room));
            format!("node {id} at {at} would get about {need} and has room for {room}")
        })
    };
    let lacks = Vec::from_iter(status.members.iter().filter_map(lack));
    (!lacks.is_empty()).then(|| {
        format!("the data does not fit: {}. Enlarge those disks, or add a node first", lacks.join(", "))
    })
}
