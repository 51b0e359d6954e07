//! The mapping of gossip.

use super::field::{Field, Unpacked, enumeration, message, pair, required};
use super::malformed::MalformedMessage::Invalid;
use super::proto;
use crate::causality::{PeriodReport, Shift};
use crate::id::NodeId;
use crate::membership::{
    ClockNote, CopyProgress, Echo, Entry, Gossip, MemberInfo, Note, Status, Suspicion, TEXT_MAX, Vote,
};

message!(Gossip, proto::Gossip, { cluster, answer, from, members, suspicions, marks, note, clocks, clear_digest });
message!(Entry, proto::Entry, { info, heartbeat, silent });
message!(Suspicion, proto::Suspicion, { suspect, version, observers });
pair!((u64, u64), proto::Heartbeat, { generation, heartbeat });
required!((u64, u64), proto::Heartbeat);
pair!((NodeId, u64), proto::Mark, { member, number });

message!(MemberInfo, proto::MemberInfo, {
    id, generation, incarnation, peer, resp, http, zone, dc, weight, status, wall_ms
}, check: check_info);
message!(Status, proto::Status, { ready, writable, sealed, ring_epoch, ring_digest, hints_waiting });

/// Every node keeps and passes on the description of every other, and the cluster state stores parts of it.
fn check_info(info: &MemberInfo) -> Unpacked<()> {
    let texts = [&info.peer, &info.resp, &info.http, &info.zone, &info.dc];
    if texts.iter().any(|text| text.len() > TEXT_MAX) {
        return Err(Invalid("an address or a name of a member is too long"));
    }
    Ok(())
}

message!(Note, proto::Note, {
    empty, periods, leaves, drained, compared, vote, copying, copy_rate, awaits_loss, keyspaces_decided,
    delays_clients, vote_millis, announced, steps, room_bytes
});
enumeration!(Vote, proto::Voter, [Lost, Promised, Follows]);
message!(PeriodReport, proto::PeriodReport, { prepared, verified, settled, lone });
message!(CopyProgress, proto::CopyProgress, { per_mille, seconds_left });

message!(ClockNote, proto::ClockNote, { shift, floor_millis, monotonic_millis, agreed_millis, echo });
message!(Echo, proto::Echo, { monotonic_millis, wall_millis });
message!(Shift, proto::Shift, { since, periods });
