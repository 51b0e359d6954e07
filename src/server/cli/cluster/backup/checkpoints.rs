//! Asks every node for a [`Checkpoint`], and checks that the checkpoints together contain all data.

use super::description::{Description, newer};
use crate::backup::LEASE;
use crate::backup::protocol::{Listing, checksum, state_from_text};
use crate::cli::cluster::at::encoded;
use crate::cli::cluster::login::Login;
use crate::cli::cluster::remote::{Refusal, Remote, in_parallel};
use crate::cli::failure::Failure;
use crate::cli::output::say;
use esker::layers::BackupSource;
use esker_cluster::{ClusterState, NodeId};
use indicatif::ProgressBar;
use std::collections::HashMap;
use std::io;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Mutex, PoisonError};

/// The advice of every refusal that a forced backup overcomes.
const OR_FORCE: &str = "If that cannot happen, pass --force to save what the nodes have now";

/// So many renewals fall into one lease, so that some may fail.
const RENEWALS_IN_LEASE: u32 = 4;

/// What a backup may do without.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Leniency {
    None,
    /// Nodes, but no write that was acknowledged at QUORUM.
    Quorum,
    /// Anything.
    Forced,
}

/// A handle to a checkpoint on a remote node. Dropping the handle removes the checkpoint.
pub(super) struct Checkpoint {
    node: NodeId,
    remote: Remote,
    pub(super) listing: Listing,
}

impl Checkpoint {
    fn make(node: NodeId, remote: Remote, leniency: Leniency) -> Result<Checkpoint, Refusal> {
        let wrong = |why: String| Err(Refusal { status: None, why });
        if remote.client.address.is_empty() {
            return wrong("its HTTP address is not known".to_owned());
        }
        let path = if leniency == Leniency::Forced { "/backup?force=true" } else { "/backup" };
        let checkpoint = Checkpoint { node, listing: remote.post(path, &[])?, remote };
        if checkpoint.listing.node != node.to_string() {
            let address = &checkpoint.remote.client.address;
            return wrong(format!("another node answers at {address}; check its `advertise-http`"));
        }
        Ok(checkpoint)
    }

    /// Renews the lease until the result is dropped. A checkpoint is not read while others are copied or
    /// checked.
    fn keep_renewing(&self) -> io::Result<Sender<()>> {
        let (keeper, dropped) = mpsc::channel();
        let client = self.remote.client.clone();
        let path = format!("/backup/bytes?id={}&file=CURRENT&offset=0&length=0", encoded(&self.listing.id));
        std::thread::Builder::new().spawn(move || {
            while dropped.recv_timeout(LEASE / RENEWALS_IN_LEASE) == Err(RecvTimeoutError::Timeout) {
                // If the lease ends, the next read says so.
                let _ = client.transfer("GET", &path, &[]);
            }
        })?;
        Ok(keeper)
    }

    fn get(&self, what: &str, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let (id, name) = (encoded(&self.listing.id), encoded(name));
        let path = format!("/backup/{what}?id={id}&file={name}&offset={offset}&length={length}");
        self.remote.bytes("GET", &path, &[]).map_err(|refusal| io::Error::other(refusal.why))
    }
}

/// Reads a checkpoint, and shows the progress.
pub(super) struct Download {
    checkpoint: Checkpoint,
    bar: ProgressBar,
    /// How far each file has been read. A file for a bucket is read several times, and counts once.
    reached: Mutex<HashMap<String, u64>>,
    _renewing: Sender<()>,
}

impl Download {
    pub(super) fn new(checkpoint: Checkpoint, bar: ProgressBar) -> Result<Download, Failure> {
        let _renewing =
            checkpoint.keep_renewing().map_err(|error| format!("cannot start a thread: {error}"))?;
        Ok(Download { checkpoint, bar, reached: Mutex::default(), _renewing })
    }

    fn show(&self, name: &str, end: u64) {
        let mut all = self.reached.lock().unwrap_or_else(PoisonError::into_inner);
        let reached = all.entry(name.to_owned()).or_default();
        self.bar.inc(end.saturating_sub(*reached));
        *reached = end.max(*reached);
    }
}

impl BackupSource for Download {
    fn files(&self) -> Vec<(String, u64)> {
        self.checkpoint.listing.files.clone().into_iter().collect()
    }

    fn read(&self, name: &str, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        self.checkpoint.get("bytes", name, offset, len).inspect(|_| self.show(name, offset + len as u64))
    }

    fn has(&self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<bool> {
        let is_equal =
            self.checkpoint.get("checksum", name, offset, bytes.len())? == checksum(bytes).as_bytes();
        if is_equal {
            self.show(name, offset + bytes.len() as u64);
        }
        Ok(is_equal)
    }
}

impl Drop for Checkpoint {
    fn drop(&mut self) {
        // If this fails, the node removes the checkpoint when its lease ends.
        let _ = self.remote.bytes("DELETE", &format!("/backup?id={}", encoded(&self.listing.id)), &[]);
    }
}

/// Returns the members of the cluster, if it is fit for a backup.
pub(super) fn members(login: &Login, leniency: Leniency) -> Result<Vec<(NodeId, Remote)>, Failure> {
    let node = &login.status()?["node"];
    if let Some(change) = node["ring_change"].as_str()
        && leniency != Leniency::Forced
    {
        return Err(Failure::new(format!(
            "the cluster is changing: {change}. Make the backup when that is done. {OR_FORCE}"
        )));
    }
    let (members, at) = (Remote::members(login, node)?, &login.at.at);
    if members.is_empty() {
        return Err(Failure::new(format!("the node at {at} is of no cluster yet; ask another with --at")));
    }
    Ok(members)
}

/// Asks each of `members` for a checkpoint, and says what the backup will lack.
pub(super) fn make(
    members: Vec<(NodeId, Remote)>,
    leniency: Leniency,
) -> Result<(Description, Vec<Checkpoint>), Failure> {
    let asked: Vec<NodeId> = members.iter().map(|(node, _)| *node).collect();
    let made = in_parallel(members, |(node, remote)| Checkpoint::make(node, remote, leniency))?;
    let (mut checkpoints, mut missing) = (Vec::new(), Vec::new());
    for (node, made) in asked.iter().zip(made) {
        match made {
            Ok(checkpoint) => checkpoints.push(checkpoint),
            Err(refusal) if matches!(refusal.status, Some(401 | 403 | 423)) => return Err(refusal.into()),
            Err(Refusal { why, .. }) => missing.push(format!("the node {node} is missing ({why})")),
        }
    }
    let missing = missing.join("; ");
    let again = "Try again when `esker cluster status` shows all nodes as ready and this machine reaches their HTTP addresses";
    let Some((state, is_steady)) = common_state(&checkpoints, &asked, leniency)? else {
        let or = if leniency == Leniency::Forced { String::new() } else { format!(". {OR_FORCE}") };
        return Err(Failure::new(format!("{missing}. {again}{or}")));
    };
    let is_nameless = checkpoints.iter().any(|checkpoint| checkpoint.listing.files.contains_key("KEYS"));
    let mut cluster = Description { is_steady, is_nameless, ..Description::new(state) };
    for Checkpoint { node, listing, .. } in &checkpoints {
        if listing.lacks_data { &mut cluster.unready } else { &mut cluster.ready }.insert(*node);
    }
    let losses = cluster.losses();
    if let Some(loss) = losses.first()
        && leniency != Leniency::Forced
    {
        return Err(Failure::new(format!("{missing}. So {loss}. {again}. {OR_FORCE}")));
    }
    if !missing.is_empty() {
        let lack = "the plain keyspaces of missing nodes, and writes below QUORUM that only they have";
        if leniency == Leniency::None {
            return Err(Failure::new(format!(
                "{missing}. {again}. Or pass --allow-missing, to do without {lack}"
            )));
        }
        say(&format!("note: {missing}. The backup lacks {lack}"));
    }
    for node in &cluster.unready {
        say(&format!("note: the node {node} does not have all its data"));
    }
    losses.iter().for_each(|loss| say(&format!("warning: {loss}")));
    Ok((cluster, checkpoints))
}

/// Returns the newest cluster state of the checkpoints, if there are any, and whether all agree on which
/// nodes store which keys. Only a forced backup does without that, because keys that are moving between nodes
/// could be missing from every checkpoint.
fn common_state(
    checkpoints: &[Checkpoint],
    asked: &[NodeId],
    leniency: Leniency,
) -> Result<Option<(ClusterState, bool)>, Failure> {
    let states: Option<Vec<_>> =
        checkpoints.iter().map(|checkpoint| state_from_text(&checkpoint.listing.state)).collect();
    let states = states.ok_or_else(newer)?;
    let Some(newest) = states.iter().max_by_key(|state| state.epoch) else { return Ok(None) };
    let is_steady = |state: &ClusterState| {
        let is_same = state.ring == newest.ring && state.keyspaces == newest.keyspaces;
        is_same && !state.is_changing() && state.members.iter().all(|member| asked.contains(&member.id))
    };
    match states.iter().all(is_steady) {
        false if leniency != Leniency::Forced => Err(Failure::new(format!(
            "the nodes or the keyspaces of the cluster are changing; try again when `esker cluster status` shows no change. {OR_FORCE}"
        ))),
        is_steady => Ok(Some((newest.clone(), is_steady))),
    }
}
