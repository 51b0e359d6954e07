//! [`Members`]: tells all nodes of a cluster when a restore begins and ends. In between, they report it and
//! turn clients away.

use crate::cli::cluster::at::encoded;
use crate::cli::cluster::login::Login;
use crate::cli::cluster::remote::{Refusal, Remote, in_parallel};
use crate::cli::failure::Failure;
use crate::cli::output::say;
use esker_cluster::NodeId;

/// The node that takes the pairs, and the other members.
pub(super) struct Members {
    first: Remote,
    others: Vec<(NodeId, Remote)>,
}

impl Members {
    /// Asks the node of `login` for the members of its cluster.
    pub(super) fn of(login: &Login) -> Result<Members, Failure> {
        let node = &login.at.status()?["node"];
        let mut others = Remote::members(login, node)?;
        others.retain(|(id, _)| node["id"] != id.to_string());
        Ok(Members { first: Remote::new(login, None)?, others })
    }

    /// Marks the other members. A restore needs to reach only one node, so a member that cannot be told is no
    /// error.
    pub(super) fn begin(&self, announcement: &[u8]) -> Result<(), Failure> {
        let path = format!("/restore/member?through={}&", encoded(&self.first.client.address));
        for (node, why) in self.tell_others("POST", &path, announcement)? {
            say(&format!(
                "note: the node {node} was not told of the restore ({why}); if it runs a release before 0.1.4, keep \
                 clients away from it until the end"
            ));
        }
        Ok(())
    }

    /// Removes all marks.
    pub(super) fn end(&self) -> Result<(), Failure> {
        self.first.bytes("DELETE", "/restore", &[])?;
        for (node, why) in self.tell_others("DELETE", "/restore/member?", &[])? {
            say(&format!(
                "note: the node {node} does not know that the restore has ended ({why}); if it reports an unfinished \
                 restore, run `esker cluster restore --abandon` with its address"
            ));
        }
        Ok(())
    }

    /// Returns the members that could not be told, each with the reason.
    fn tell_others(&self, method: &str, path: &str, body: &[u8]) -> Result<Vec<(NodeId, String)>, Failure> {
        let failures = in_parallel(self.others.iter().collect(), |(node, remote)| {
            match remote.bytes(method, &format!("{path}node={node}"), body).err()? {
                Refusal { status: Some(404), .. } => Some((*node, "it runs an earlier release".to_owned())),
                Refusal { why, .. } => Some((*node, why)),
            }
        })?;
        Ok(failures.into_iter().flatten().collect())
    }
}
