//! Which commands need a compare-and-set on a linearizable keyspace, and how one of them runs on a workspace.

use super::{Command, KeyAccess, strings};
use crate::resp::context::{CommandContext, CommandResult};
use crate::resp::linearizable::Linearizable;
use crate::resp::parse::Args;
use crate::resp::reply::Reply;
use esker_cluster::consensus::Group;

/// Whether a command is more than separate reads or blind writes. These go to the node as in other keyspaces.
pub(super) fn is_needed(command: &Command, args: Args<'_>) -> bool {
    let is_one_group = || Group::of_all(command.keys_of(args)).is_some();
    match command.name {
        "set" => !strings::is_blind_set(args),
        // Libraries send these for any keys. Across hash tags, each key is a request of its own.
        "del" | "unlink" => is_one_group(),
        "exists" | "mget" | "mset" | "touch" => command.keys_of(args).nth(1).is_some() && is_one_group(),
        _ => command.access == KeyAccess::ReadModifyWrite || command.runs_script(),
    }
}

pub(super) fn run(keyspace: Linearizable, context: &mut CommandContext<'_>, args: Args<'_>) -> CommandResult {
    let command = context.command;
    let may_write = command.access.writes() || command.runs_script();
    keyspace.run(context, command.keys_of(args), may_write, |context, attempt| {
        let (mut workspace, mut reply) = (attempt.workspace(), Vec::new());
        let mut on_workspace = CommandContext {
            server: context.server,
            reply: Reply::new(&mut reply, context.session.resp3),
            session: &mut *context.session,
            writes: &mut *context.writes,
            node_requests: &mut *context.node_requests,
            command,
            keeps_ttl: false,
            workspace: Some(&mut workspace),
        };
        (command.run)(&mut on_workspace, args)?;
        Ok((workspace, reply))
    })
}
