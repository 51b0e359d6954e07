//! [`Members`]: tells all nodes of a cluster when a restore begins and ends. In between, they report it and
//! turn clients away.

use crate::cli::cluster::at::encoded;
use crate::cli::cluster::document::text;
use crate::cli::cluster::login::Login;
use crate::cli::cluster::remote::{Refusal, Remote, in_parallel};
use crate::cli::failure::Failure;
use crate::cli::output::say;
use esker_cluster::NodeId;

/// The node that takes the pairs, and the other members.
pub(super) struct Members {
    first: Remote,
    first_id: String,
    others: Vec<(NodeId, Remote)>,
}

impl Members {
    /// Asks the node of `login` for the members of its cluster.
    pub(super) fn of(login: &Login) -> Result<Members, Failure> {
        let node = &login.status()?["node"];
        let mut others = Remote::members(login, node)?;
        others.retain(|(id, _)| node["id"] != id.to_string());
        Ok(Members { first: Remote::new(login, None)?, first_id: text(node, "id").to_owned(), others })
    }

    /// Whether so many are at least half of the members.
    fn are_half(&self, count: usize) -> bool {
        2 * count > self.others.len()
    }

    /// Whether half of them have the mark of this restore. Fails if fewer answer.
    pub(super) fn have_mark(&self, announcement: &[u8]) -> Result<bool, Failure> {
        let all = self.others.iter().map(|(_, remote)| remote).chain([&self.first]).collect();
        let answers =
            in_parallel(all, |remote: &Remote| remote.post::<bool>("/restore/marked", announcement))?;
        if !self.are_half(answers.iter().flatten().count())
            && let Some(Err(Refusal { why, .. })) = answers.iter().find(|answer| answer.is_err())
        {
            return Err(too_few(why));
        }
        Ok(self.are_half(answers.iter().flatten().filter(|&&is_marked| is_marked).count()))
    }

    /// Marks the other members. Returns those that could not be told, which hear of it from the rest.
    pub(super) fn begin(&self, announcement: &[u8]) -> Result<Vec<NodeId>, Failure> {
        let path = format!("/restore/member?through={}&", encoded(&self.first.client.address));
        let untold = self.tell_others("POST", &path, announcement)?;
        match untold.first() {
            Some((_, why)) if !self.are_half(self.others.len() + 1 - untold.len()) => Err(too_few(why)),
            _ => Ok(untold.into_iter().map(|(node, _)| node).collect()),
        }
    }

    /// Removes the marks of an unfinished restore. Every member must answer: if the one that has taken the
    /// pairs kept its mark, it would stop all clients when it returns.
    pub(super) fn abandon(&self) -> Result<(), Failure> {
        if let Some((node, why)) = self.tell_others("GET", "/healthz?", &[])?.first() {
            return Err(Failure::new(format!(
                "all nodes must answer, and {node} does not ({why}); start or replace it, and run this on a machine \
                 that reaches their HTTP ports"
            )));
        }
        self.end(&[])
    }

    /// Removes the marks. `untold` members have none.
    pub(super) fn end(&self, untold: &[NodeId]) -> Result<(), Failure> {
        // The mark of this node lets the restore continue, so it must be gone before any member serves.
        self.first.bytes("DELETE", &format!("/restore/member?node={}", self.first_id), &[])?;
        let mut marked = self.tell_others("DELETE", "/restore/member?", &[])?;
        marked.retain(|(node, _)| !untold.contains(node));
        if let Some((_, why)) = marked.first().filter(|_| self.are_half(marked.len())) {
            return Err(too_few(why));
        }
        // These calls return when their nodes serve clients again.
        self.first.bytes("DELETE", "/restore", &[])?;
        self.tell_others("DELETE", "/restore/member?wait=true&", &[])?;
        for (node, why) in marked {
            say(&format!(
                "note: the node {node} does not know that the restore has ended ({why}); if it reports an unfinished \
                 restore, run `esker cluster restore --abandon`"
            ));
        }
        Ok(())
    }

    /// Returns the members that could not be told, each with the reason.
    fn tell_others(&self, method: &str, path: &str, body: &[u8]) -> Result<Vec<(NodeId, String)>, Failure> {
        let failures = in_parallel(self.others.iter().collect(), |(node, remote)| {
            let refusal = remote.bytes(method, &format!("{path}node={node}"), body).err()?;
            Some((*node, refusal.why))
        })?;
        Ok(failures.into_iter().flatten().collect())
    }
}

fn too_few(why: &str) -> Failure {
    Failure::new(format!(
        "too few members answer ({why}); start them, and run this on a machine that reaches their HTTP ports"
    ))
}
