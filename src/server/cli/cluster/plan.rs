//! `--dry-run`: shows what a change of the cluster would do.

use super::document::{list, number, per_cent};
use super::login::Login;
use super::table::aligned;
use crate::cli::failure::{Failure, Outcome, RunResult};
use crate::cli::output::{finish_with, print_line};
use esker_tools::size::human_size;
use serde_json::Value;

/// Prints what a change of the cluster would do. `query` is the query string for `/plan` that describes the
/// change.
pub(super) fn show(login: &Login, query: &str) -> RunResult {
    let response = login.ask("GET", &format!("/plan?{query}"))?;
    let plan = login.at.document(&response)?;
    let reason = plan["reason"].as_str();
    if response.status != 200 {
        return Err(Failure::new(reason.unwrap_or("the node has no plan").to_owned()));
    }
    if let Some(reason) = reason {
        print_line(format!("it cannot begin now: {reason}"))?;
        return Ok(Outcome::Negative);
    }
    let mut lines = lines(&plan);
    lines.extend(plan["warning"].as_str().map(|warning| format!("warning: {warning}")));
    finish_with(lines.join("\n"))
}

/// Formats a plan: a summary line, a table of the nodes, and the number of copies of each key.
fn lines(plan: &Value) -> Vec<String> {
    let nodes = list(plan, "nodes");
    if nodes.is_empty() {
        return vec!["the cluster has no data yet, so no node copies anything".to_owned()];
    }
    let table = aligned(["node", "peer", "copies", "owns now", "owns then"], nodes.iter().map(row));
    [vec![total(plan, nodes)], table, copies(plan)].concat()
}

/// Returns the summary line: how much data would be copied, and how long that would take.
fn total(plan: &Value, nodes: &[Value]) -> String {
    let (copied, sent) = (human_size(number(plan, "bytes")), human_size(number(plan, "sent_bytes")));
    let has_new = nodes.iter().any(|node| node.get("id").is_some_and(Value::is_null));
    let time = duration(number(plan, "seconds"), number(plan, "bytes_per_second"), has_new);
    let sources = number(plan, "sources");
    let who = match (has_new, sources) {
        (false, 0) => {
            return format!("the others have all data of this node, so they copy nothing. This takes {time}");
        }
        (false, _) => format!("the others copy about {copied} from this node"),
        (true, 1) => format!("the new node copies about {copied} from 1 node"),
        (true, _) => format!("the new node copies about {copied} from {sources} nodes"),
    };
    format!("{who}, and {sent} go over the network. This takes {time}")
}

fn row(node: &Value) -> [String; 5] {
    let text = |name: &str, other: &str| node[name].as_str().unwrap_or(other).to_owned();
    let share = |name| per_cent(node, name);
    let copies = match number(node, "bytes") {
        0 => "-".to_owned(),
        bytes => human_size(bytes),
    };
    [
        text("id", "the new node"),
        text("peer", "-"),
        copies,
        share("share_per_mille"),
        share("next_share_per_mille"),
    ]
}

/// Returns the lines that say how many copies each key has during and after the change.
fn copies(plan: &Value) -> Vec<String> {
    let (now, then, wanted) = (number(plan, "copies"), number(plan, "next_copies"), number(plan, "replicas"));
    let mut lines = Vec::new();
    if number(plan, "lacking_per_mille") > 0 {
        let (lacking, left) = (per_cent(plan, "lacking_per_mille"), now.saturating_sub(1));
        lines.push(format!("until then, {lacking} of the keys are on {left} of {now} nodes"));
    }
    lines.push(if then < wanted {
        format!("each key is on {then} of {wanted} nodes then: add {} to have all copies", wanted - then)
    } else if then == 1 {
        "each key is on 1 node then".to_owned()
    } else {
        format!("each key is on {then} nodes then")
    });
    lines
}

/// Formats `seconds` as a rough duration. If the plan has a new node (`has_new`), also states the assumed
/// copy speed.
fn duration(seconds: u64, bytes_per_second: u64, has_new: bool) -> String {
    let time = match seconds {
        0..20 => return "some seconds".to_owned(),
        20..100 => format!("{} seconds", seconds.div_ceil(10) * 10),
        100..6000 => format!("{} minutes", seconds.div_ceil(60)),
        _ => format!("{} hours", seconds.div_ceil(3600)),
    };
    // Only a new node copies at full speed.
    if has_new {
        format!("about {time} at {} a second", human_size(bytes_per_second))
    } else {
        format!("about {time}")
    }
}
