//! `esker cluster forget`, `move`, `replace`, `accept-loss` and `checkpoint`. Each sends one request, which
//! the node answers at once.

use super::at::encoded;
use super::login::{Login, conclude};
use super::plan;
use crate::cli::failure::RunResult;
use crate::cli::output::say;
use clap::Args;

/// The status of an answer that lists the members that are still to be forgotten.
const PARTLY_DONE: u16 = 202;

/// Remove members that are gone for good, or that joined by mistake and have no data yet.
///
/// The others copy what the lost members had, from each other. A drain or a change of a keyspace that is
/// under way is cancelled. To remove a node that works, use `esker cluster drain`. Writes at ONE that only
/// the lost members have are lost.
#[derive(Args)]
pub(crate) struct Forget {
    #[command(flatten)]
    login: Login,
    /// The ids of the members, as `esker cluster status` shows them.
    #[arg(required = true, value_delimiter = ',', value_name = "NODE")]
    nodes: Vec<String>,
    /// Go on even if acknowledged writes may be lost, or the members that remain are no majority. Without
    /// this flag, the command says what may be lost, and changes nothing.
    #[arg(long)]
    force: bool,
}

/// Accept a copy of a member's directory in place of the member. The copy runs at another address.
///
/// A member that moves to another address with its own directory needs no command: the cluster notices after
/// some seconds. For a copy of the directory, made for another machine or restored from a backup, this
/// command confirms that the old member is gone.
#[derive(Args)]
pub(crate) struct Move {
    #[command(flatten)]
    login: Login,
    /// The id of the member, as `esker cluster status` shows it.
    node: String,
}

/// Give the place of a member that is down for good to a new node.
///
/// Name the new node's address with --with, and then start it with an empty directory and `join`. It copies
/// the member's part of the data from the other nodes. The old member must not return. If it does, it is told
/// to stop. If the new node has joined already, use `forget` instead.
#[derive(Args)]
pub(crate) struct Replace {
    #[command(flatten)]
    login: Login,
    /// The id of the old member, as `esker cluster status` shows it.
    node: String,
    /// The peer address of the new node, as it advertises it. Not needed if it is the only one that asks to
    /// join.
    #[arg(long, value_name = "HOST:PORT")]
    with: Option<String>,
    /// Change nothing. Show what the new node would copy, and how long that would take.
    #[arg(long)]
    dry_run: bool,
}

/// Let a node that waits for lost data continue without it.
///
/// A node that came back without its data answers no reads until it has copied everything from the other
/// nodes. If some of that data is lost there too, the node waits forever, and `esker cluster status` says so.
/// After this command, the node continues with what exists. Keys that only the lost disks had are gone.
#[derive(Args)]
pub(crate) struct AcceptLoss {
    /// The id of the node, as `esker cluster status` shows it. Without it, the node that is asked.
    node: Option<String>,
    #[command(flatten)]
    login: Login,
}

/// Copy the store of a running node into `checkpoints/NAME` in its data directory.
///
/// The node goes on serving. Tables are hard links, so this takes little time and space. Delete the
/// checkpoint when you do not need it any more. For a backup of all nodes on another device, use
/// `esker cluster backup`.
#[derive(Args)]
pub(crate) struct Checkpoint {
    #[command(flatten)]
    login: Login,
    /// The name of the checkpoint: letters, digits, `-`, `_` and `.`.
    name: String,
}

impl Checkpoint {
    pub(crate) fn run(&self) -> RunResult {
        self.login.command(&format!("/checkpoint?name={}", encoded(self.name.trim())))
    }
}

impl Forget {
    pub(crate) fn run(&self) -> RunResult {
        let ids = self.nodes.iter().flat_map(|ids| ids.split_whitespace());
        let mut nodes = ids.map(encoded).collect::<Vec<_>>().join(",");
        if self.force {
            let risks = self.login.ask("GET", &format!("/forget?node={nodes}"))?;
            let lines = risks.body.lines().filter(|line| risks.status == 200 && !line.is_empty());
            lines.for_each(|risk| say(&format!("warning: {risk}")));
        }
        let response = loop {
            let path = format!("/forget?node={nodes}&force={}", self.force);
            let response = self.login.ask("POST", &path)?;
            if response.status != PARTLY_DONE {
                break response;
            }
            response.body.trim().clone_into(&mut nodes);
        };
        let done = conclude(&response)?;
        say("warning: writes at ONE that only a forgotten node has are lost; keep its directory if you can");
        Ok(done)
    }
}

impl Move {
    pub(crate) fn run(&self) -> RunResult {
        self.login.command(&format!("/move?node={}", self.node.trim()))
    }
}

impl Replace {
    pub(crate) fn run(&self) -> RunResult {
        if self.dry_run {
            return plan::show(&self.login, &format!("change=replace&node={}", self.node.trim()));
        }
        let with = self.with.as_deref().map(|address| format!("&with={}", encoded(address.trim())));
        let path = format!("/replace?node={}{}", self.node.trim(), with.unwrap_or_default());
        self.login.command(&path)
    }
}

impl AcceptLoss {
    pub(crate) fn run(&self) -> RunResult {
        self.login.at_member(self.node.as_deref())?.command("/accept-loss")
    }
}
