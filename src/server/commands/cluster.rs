//! `CLUSTER`: describes the cluster in the terms of Redis Cluster.
//!
//! Clients of Redis Cluster send a key to the master of its slot. To count or scan all keys they ask every
//! master and add up the results. In Esker any node answers for every key. So each node reports itself as the
//! master of all slots and the other nodes as its replicas. A client's sum then counts each key once, and
//! clients that ask different nodes spread the load. A node that cannot take requests itself names another
//! member as the master. A plain keyspace is on one node, which reports no replicas.

use super::caller::Caller;
use crate::database::ServedKeyspace;
use crate::keyspaces::{self, NO_KEYSPACE, Replicated, STOPPING, first_of_slot};
use esker_cluster::membership::Liveness;
use esker_cluster::ring::slot_of_key;
use esker_cluster::{ClusterState, MemberStatus, NodeId, NodeStatus};
use esker_redis::keyspace::Later;
use esker_redis::{Args, CommandContext, CommandResult, Completion, ErrorReply, Reply, integer, is};
use std::fmt::Write as _;
use std::sync::Arc;

/// The number of slots in Redis Cluster.
const SLOTS: u32 = 16384;

/// Formats a node id as Redis does: forty hexadecimal digits.
fn name(id: NodeId) -> String {
    format!("{:040x}", id.0)
}

fn host_and_port(address: &str) -> (&str, i64) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    (host.trim_matches(['[', ']']), port.parse().unwrap_or(0))
}

/// The cluster information from which the replies to `CLUSTER` are built.
struct Known {
    status: NodeStatus,
    state: Option<Arc<ClusterState>>,
    /// Whether database 0 is a plain keyspace, which only this node has.
    is_plain: bool,
    /// How many nodes keep each key.
    replicas: usize,
}

/// Whether a member can take reads and writes.
fn is_able(member: &MemberStatus) -> bool {
    member.liveness == Liveness::Alive && member.ready && member.writable
}

impl Known {
    fn is_me(&self, member: &MemberStatus) -> bool {
        member.id == self.status.id
    }

    /// The members that have the database. The first is reported as the master of all slots, the others as
    /// its replicas.
    fn members(&self) -> Vec<&MemberStatus> {
        let has_it = |member: &&MemberStatus| !self.is_plain || self.is_me(member);
        let mut members: Vec<&MemberStatus> = self.status.members.iter().filter(has_it).collect();
        // This node is never reported as down.
        members.sort_by_key(|member| {
            let is_there = member.liveness != Liveness::Down || self.is_me(member);
            (!is_able(member), !is_there, !self.is_me(member), member.id)
        });
        members
    }

    /// Counts the slots that are available, doubtful and unavailable. A slot is available if a quorum of its
    /// replicas is alive and ready. It is doubtful if a quorum needs replicas that are not ready, or are
    /// suspected to be down.
    fn slots(&self) -> (u32, u32, u32) {
        let Some(state) = self.state.as_deref().filter(|_| !self.is_plain) else { return (SLOTS, 0, 0) };
        let member = |id: NodeId| self.status.members.iter().find(|member| member.id == id);
        let count = |row: &[NodeId], is_there: &dyn Fn(&MemberStatus) -> bool| {
            row.iter().filter(|id| member(**id).is_some_and(is_there)).count()
        };
        let judge = |row: &[NodeId]| {
            let quorum = row.len() / 2 + 1;
            if count(row, &|member| member.liveness == Liveness::Alive && member.ready) >= quorum {
                0
            } else if count(row, &|member| member.liveness != Liveness::Down) >= quorum {
                1
            } else {
                2
            }
        };
        let mut slots = [0; 3];
        match &state.ring {
            Some(ring) => {
                for slot in 0..SLOTS as u16 {
                    let row = ring.preference_list(ring.partition_of(first_of_slot(slot)));
                    slots[judge(&row.take(self.replicas).collect::<Vec<_>>())] += 1;
                }
            }
            None => {
                let all: Vec<NodeId> = state.members.iter().map(|member| member.id).collect();
                slots[judge(&all)] = SLOTS;
            }
        }
        (slots[0], slots[1], slots[2])
    }
}

pub(super) fn cluster(context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    type Answer = fn(Known, &mut Reply<'_>);
    let server = &Caller::of(context.host).server;
    let answer: Answer = match args.get(1) {
        w if is(w, "MYID") && args.len() == 2 => {
            let id = name(server.node.view().id);
            context.reply.bulk(id.as_bytes());
            return Ok(Completion::Done);
        }
        w if is(w, "KEYSLOT") && args.len() == 3 => {
            context.reply.integer(i64::from(slot_of_key(args.get(2))));
            return Ok(Completion::Done);
        }
        w if is(w, "COUNTKEYSINSLOT") && args.len() == 3 => {
            return keys_in_slot(context, args.get(2), usize::MAX, |keys, reply| reply.size(keys.len()));
        }
        w if is(w, "GETKEYSINSLOT") && args.len() == 4 => {
            let most = usize::try_from(integer(args.get(3))?);
            let most = most.map_err(|_| ErrorReply::fixed("ERR Invalid number of keys"))?;
            return keys_in_slot(context, args.get(2), most, |keys, reply| reply.bulks(&keys));
        }
        w if is(w, "INFO") && args.len() == 2 => info,
        w if is(w, "SLOTS") && args.len() == 2 => slots,
        w if is(w, "SHARDS") && args.len() == 2 => shards,
        w if is(w, "NODES") && args.len() == 2 => nodes,
        _ => {
            return Err(ErrorReply::fixed(
                "ERR unknown subcommand; CLUSTER knows INFO, MYID, NODES, SLOTS, SHARDS, KEYSLOT, COUNTKEYSINSLOT and GETKEYSINSLOT",
            ));
        }
    };
    let database = server.databases.get(context.session.database).ok_or(ErrorReply::NO_DATABASE)?;
    let is_plain = matches!(database.keyspace(), ServedKeyspace::Plain(_));
    let (node, name) = (server.node.clone(), database.name.clone());
    let work = async move {
        let status = node.status().await.ok_or(STOPPING)?;
        let replicas = node.keyspace(&name).map_or(status.replicas, |keyspace| keyspace.replicas);
        Ok(Known { status, state: node.cluster_state(), is_plain, replicas: usize::from(replicas) })
    };
    context.reply_later(Box::pin(work), answer)
}

/// Collects up to `most` keys of a Redis Cluster slot, and passes them to `answer`.
fn keys_in_slot(
    context: &mut CommandContext<'_>,
    slot: &[u8],
    most: usize,
    answer: fn(Vec<Vec<u8>>, &mut Reply<'_>),
) -> CommandResult {
    let caller = Caller::of(context.host);
    caller.check_keyspace(context.session.database)?;
    let slot = u16::try_from(integer(slot)?).ok().filter(|slot| u32::from(*slot) < SLOTS);
    let slot = slot.ok_or(ErrorReply::fixed("ERR Invalid slot"))?;
    let database = caller.server.databases.get(context.session.database).ok_or(ErrorReply::NO_DATABASE)?;
    let keys: Later<_> = if let ServedKeyspace::Plain(plain) = database.keyspace() {
        plain.clone().keys_where(most, move |key| slot_of_key(key) == slot)
    } else {
        let requester = Replicated::requester(&**context.keyspace).ok_or(NO_KEYSPACE)?.clone();
        Box::pin(async move { keyspaces::keys_in_slot(&requester, slot, most).await })
    };
    context.reply_later(keys, answer)
}

fn info(known: Known, reply: &mut Reply<'_>) {
    let status = &known.status;
    let down = status.members.iter().filter(|member| member.liveness == Liveness::Down).count();
    let (ok, unsure, failed) = known.slots();
    let is_open = known.is_plain || status.open || !status.sealed;
    let state = if is_open && ok == SLOTS { "ok" } else { "fail" };
    reply.verbatim(&format!(
        "cluster_enabled:1\r\ncluster_state:{state}\r\ncluster_slots_assigned:{SLOTS}\r\ncluster_slots_ok:{ok}\r\n\
         cluster_slots_pfail:{unsure}\r\ncluster_slots_fail:{failed}\r\ncluster_known_nodes:{}\r\ncluster_size:1\r\n\
         cluster_current_epoch:{}\r\ncluster_nodes_down:{down}\r\n",
        status.members.len(),
        status.epoch,
    ));
}

/// Replies to `CLUSTER SLOTS`. As in Redis, replicas that are down are left out.
fn slots(known: Known, reply: &mut Reply<'_>) {
    let mut members = known.members();
    members.retain(|member| {
        let is_there = member.liveness != Liveness::Down || known.is_me(member);
        is_there && !member.resp_address.is_empty()
    });
    if members.is_empty() {
        return reply.array(0);
    }
    reply.array(1);
    reply.array(2 + members.len());
    reply.integer(0);
    reply.integer(i64::from(SLOTS - 1));
    for member in members {
        let (host, port) = host_and_port(&member.resp_address);
        reply.array(3);
        reply.bulk(host.as_bytes());
        reply.integer(port);
        reply.bulk(name(member.id).as_bytes());
    }
}

fn shards(known: Known, reply: &mut Reply<'_>) {
    let mut members = known.members();
    members.retain(|member| !member.resp_address.is_empty());
    if members.is_empty() {
        return reply.array(0);
    }
    reply.array(1);
    reply.map(2);
    reply.bulk(b"slots");
    reply.array(2);
    reply.integer(0);
    reply.integer(i64::from(SLOTS - 1));
    reply.bulk(b"nodes");
    reply.array(members.len());
    for (index, member) in members.into_iter().enumerate() {
        let (host, port) = host_and_port(&member.resp_address);
        let is_there = member.liveness != Liveness::Down || known.is_me(member);
        reply.map(7);
        let texts = [
            ("id", name(member.id)),
            ("endpoint", host.to_owned()),
            ("ip", host.to_owned()),
            ("role", if index == 0 { "master" } else { "replica" }.to_owned()),
            ("health", if is_there { "online" } else { "fail" }.to_owned()),
        ];
        for (field, text) in texts {
            reply.bulk(field.as_bytes());
            reply.bulk(text.as_bytes());
        }
        reply.bulk(b"port");
        reply.integer(port);
        reply.bulk(b"replication-offset");
        reply.integer(0);
    }
}

/// The lines of `CLUSTER NODES`, in the format of Redis.
fn nodes(known: Known, reply: &mut Reply<'_>) {
    let (members, mut text) = (known.members(), String::new());
    let master = members.first().map(|member| name(member.id)).unwrap_or_default();
    for (index, member) in members.into_iter().enumerate() {
        let (host, port) = host_and_port(&member.resp_address);
        let (_, peer) = host_and_port(&member.peer_address);
        let mut flags = if known.is_me(member) { "myself,".to_owned() } else { String::new() };
        flags.push_str(if index == 0 { "master" } else { "slave" });
        let is_down = member.liveness == Liveness::Down && !known.is_me(member);
        flags.push_str(match member.liveness {
            _ if is_down => ",fail",
            Liveness::Suspect => ",fail?",
            _ => "",
        });
        if member.resp_address.is_empty() {
            flags.push_str(",noaddr");
        }
        let of = if index == 0 { "-" } else { master.as_str() };
        let link = if is_down { "disconnected" } else { "connected" };
        let epoch = known.status.epoch;
        let _ = write!(text, "{} {host}:{port}@{peer} {flags} {of} 0 0 {epoch} {link}", name(member.id));
        if index == 0 {
            let _ = write!(text, " 0-{}", SLOTS - 1);
        }
        text.push('\n');
    }
    reply.verbatim(&text);
}
