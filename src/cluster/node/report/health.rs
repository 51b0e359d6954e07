//! Whether a node can serve requests, and whether a node of the cluster may be taken down.

use super::status::{MemberStatus, NodeStatus};
use crate::membership::Liveness;

impl NodeStatus {
    /// Whether requests can be sent to this node.
    ///
    /// A node that has all its data ignores problems that depend on other nodes, until it has reached a
    /// majority once. A supervisor may start each node only after the previous one is ready. Without this
    /// rule, it would wait for ever on the first node.
    ///
    /// # Errors
    /// Returns the reason.
    pub fn takes_requests(&self) -> Result<(), String> {
        if self.members.is_empty() {
            let waits = || "the node asks to join and is of no cluster yet".to_owned();
            return Err(self.waits.clone().unwrap_or_else(waits));
        }
        if self.sealed && !self.open && self.had_majority {
            return Err("a majority of the members has not said yet that it knows the sealed ring".to_owned());
        }
        if let Some(why) = self.away.as_ref()
            && !self.ready
        {
            return Err(why.clone());
        }
        if self.sealed && !self.ready {
            let records = self.rebuilding.unwrap_or(0);
            let obstacle = self.obstacle.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
            return Err(format!(
                "the node pulls the data that it lost, {records} records so far{obstacle}. Do not take down another node meanwhile"
            ));
        }
        let of_others = [&self.away, &self.minority].into_iter().flatten().next();
        of_others.filter(|_| self.had_majority).map_or(Ok(()), |why| Err(why.clone()))
    }

    /// Checks whether any single node may be taken down now without losing acknowledged writes. This covers a
    /// restart and, if each key has several copies, a disk replacement. Both `Ok` and `Err` carry an
    /// explanation. The answer is the view of one node, and may be a few seconds old.
    ///
    /// # Errors
    /// Returns the reason, and what to wait for.
    pub fn may_take_one_down(&self) -> Result<String, String> {
        if self.members.is_empty() {
            return self.takes_requests().map(|()| String::new());
        }
        if self.members.len() == 1 {
            return Ok(
                "this is the only node: while it is down nothing answers, and with its disk all data is lost"
                    .to_owned(),
            );
        }
        self.away.clone().map_or(Ok(()), Err)?;
        if !self.sealed {
            return Ok("nothing is written yet".to_owned());
        }
        if !self.ready || !self.open {
            self.takes_requests()?;
        }
        self.members.iter().find_map(MemberStatus::trouble).map_or(Ok(()), Err)?;
        // This node's hints are among those that the members keep, but its own count may be newer.
        let own: u64 = self.members.iter().map(|member| member.hints_for_it).sum();
        match own.max(self.members.iter().map(|member| member.hints_kept).sum()) {
            0 => {}
            1 => return Err("1 write is still to be given to a node that missed it".to_owned()),
            waiting => {
                return Err(format!("{waiting} writes are still to be given to nodes that missed them"));
            }
        }
        if let Some(lost) = self.lost {
            return Err(format!("the nodes still copy what {lost} had, which is gone for good"));
        }
        if self.stirred {
            return Err("a node came or went a moment ago; ask again in some seconds".to_owned());
        }
        let copies = usize::from(self.fewest_copies).min(self.members.len());
        Ok(match copies {
            0..=1 => "each key is on one node: while a node is down nothing answers for its keys, and with its disk they are lost".to_owned(),
            2 => format!(
                "each key is on {copies} nodes: while one is down, requests for its keys at QUORUM fail, and nothing is lost"
            ),
            _ => "all nodes are there and have all their data".to_owned(),
        })
    }

    /// Whether a node can join or leave now with all members taking part, and no other change under way.
    ///
    /// # Errors
    /// Returns the reason.
    pub fn may_change_members(&self) -> Result<(), String> {
        if self.members.is_empty() || !self.sealed {
            return self.takes_requests();
        }
        if let Some(change) = &self.ring_change {
            return Err(format!("another change is under way: {change}"));
        }
        self.members.iter().find_map(MemberStatus::trouble).map_or_else(|| self.takes_requests(), Err)
    }
}

impl MemberStatus {
    /// Returns the reason why the member cannot serve all requests now, or `None` if it can.
    pub(crate) fn trouble(&self) -> Option<String> {
        let what = match self.liveness {
            Liveness::Alive if !self.ready => "has not got all its data yet, or is being stopped",
            Liveness::Alive if !self.writable => "takes no writes",
            Liveness::Alive => return None,
            _ => "is down, or cannot be reached",
        };
        Some(format!("the node {} at {} {what}", self.id, self.peer_address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeId;

    fn member(id: u64) -> MemberStatus {
        MemberStatus {
            id: NodeId(id),
            peer_address: format!("n{id}:1"),
            resp_address: String::new(),
            http_address: String::new(),
            zone: "z1".to_owned(),
            dc: "dc1".to_owned(),
            weight: 1,
            liveness: Liveness::Alive,
            ready: true,
            writable: true,
            share_per_mille: 333,
            hints_for_it: 0,
            hints_kept: 0,
            skew_millis: None,
            copying: None,
            room_bytes: None,
        }
    }

    fn status(members: u64) -> NodeStatus {
        NodeStatus {
            sealed: true,
            open: true,
            ready: true,
            had_majority: true,
            replicas: 3,
            fewest_copies: 3,
            members: (1..=members).map(member).collect(),
            ..NodeStatus::default()
        }
    }

    #[test]
    fn during_a_rebuild_no_node_may_be_taken_down() {
        let whole = status(3);
        assert_eq!(whole.takes_requests(), Ok(()));
        assert!(whole.may_take_one_down().is_ok());
        let rebuilding = NodeStatus { ready: false, rebuilding: Some(7), ..whole.clone() };
        assert!(rebuilding.takes_requests().unwrap_err().contains("7 records"));
        assert!(rebuilding.may_take_one_down().is_err());
        let change = |change: fn(&mut MemberStatus)| {
            let mut status = whole.clone();
            change(&mut status.members[1]);
            status.may_take_one_down()
        };
        assert!(change(|other| other.ready = false).unwrap_err().contains("n2:1 has not got all"));
        assert!(change(|other| other.liveness = Liveness::Suspect).unwrap_err().contains("n2:1 is down"));
        assert!(change(|other| other.hints_kept = 5).unwrap_err().contains("5 writes"));
        assert!(NodeStatus { stirred: true, ..whole.clone() }.may_take_one_down().is_err());
        assert!(status(2).may_take_one_down().unwrap().contains("QUORUM fail"));
        assert!(status(1).may_take_one_down().unwrap().contains("only node"));
        let single = NodeStatus { fewest_copies: 1, ..whole };
        assert!(single.may_take_one_down().unwrap().contains("with its disk they are lost"));
    }

    #[test]
    fn a_hint_counts_once_for_its_holder_and_its_receiver() {
        let mut status = status(3);
        status.members[0].hints_kept = 498;
        status.members[1].hints_kept = 2;
        status.members[2].hints_for_it = 498;
        assert!(status.may_take_one_down().unwrap_err().starts_with("500 writes"));
    }

    #[test]
    fn members_change_one_at_a_time_while_all_are_up() {
        let whole = status(3);
        assert_eq!(whole.may_change_members(), Ok(()));
        let changing = NodeStatus { ring_change: Some("node 4 joins".to_owned()), ..whole.clone() };
        assert!(changing.may_change_members().unwrap_err().contains("under way: node 4 joins"));
        let mut lacking = NodeStatus { minority: Some("2 of 3".to_owned()), ..whole };
        lacking.members[2].liveness = Liveness::Down;
        assert!(lacking.may_change_members().unwrap_err().contains("n3:1 is down"));
        assert_eq!(NodeStatus { sealed: false, ..lacking }.may_change_members(), Err("2 of 3".to_owned()));
    }

    #[test]
    fn a_node_in_a_minority_is_not_ready_once_it_has_seen_a_majority() {
        let cut_off = NodeStatus { minority: Some("1 of 3".to_owned()), ..status(3) };
        assert_eq!(cut_off.takes_requests(), Err("1 of 3".to_owned()));
        // A supervisor that starts a stopped cluster may wait until the first node is ready before it starts
        // the others.
        assert_eq!(NodeStatus { had_majority: false, ..cut_off.clone() }.takes_requests(), Ok(()));
        let new = NodeStatus { open: false, ..status(3) };
        assert!(new.takes_requests().is_err());
        assert_eq!(NodeStatus { had_majority: false, ..new }.takes_requests(), Ok(()));
    }
}
