//! `esker cluster status`: shows the cluster as one of its nodes sees it.

use super::At;
use super::table::Table;
use crate::cli::failure::{Failure, Outcome, RunResult};
use crate::cli::output::{Output, print_line};
use clap::Args;
use esker_cluster::membership::CopyProgress;
use serde_json::Value;
use std::time::{SystemTime, UNIX_EPOCH};

/// Print the nodes of a cluster as one of them sees it: which are alive, how much each owns, and how many hints wait for it.
#[derive(Args, Debug)]
pub(crate) struct Status {
    #[command(flatten)]
    at: At,
    /// Print the whole JSON document of the node's `/status`.
    #[arg(long)]
    json: bool,
}

impl Status {
    pub(crate) fn run(&self) -> RunResult {
        let response = self.at.ask("GET", "/status", None)?;
        let document = self.at.document(&response)?;
        if self.json {
            print_line(document.to_string())?;
            return Ok(Outcome::Done);
        }
        let node = document.get("node").filter(|node| node.is_object()).ok_or_else(|| {
            Failure::new(format!(
                "the server at {} does not report a cluster: its node is stopped",
                self.at.at
            ))
        })?;
        let mut out = Output::new();
        for line in lines(node).into_iter().chain(answer(&document)) {
            out.line(line)?;
        }
        out.finish()?;
        Ok(Outcome::Done)
    }
}

/// Returns the last lines of the output: the server's warnings, and whether it is safe to stop a node now.
fn answer(document: &Value) -> Vec<String> {
    let strings = |list: &Value| -> Vec<String> {
        list.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
    };
    let mut lines = document.get("warnings").map(strings).unwrap_or_default();
    // Nodes of 0.1.0 do not report this.
    if let Some(safe) = document.get("safe_to_stop") {
        let may = if is(safe, "safe") { "yes" } else { "no" };
        lines.push(format!("may a node be taken down? {may}: {}", text(safe, "reason")));
    }
    lines
}

fn text<'a>(value: &'a Value, name: &str) -> &'a str {
    value.get(name).and_then(Value::as_str).unwrap_or("?")
}

fn number(value: &Value, name: &str) -> u64 {
    value.get(name).and_then(Value::as_u64).unwrap_or(0)
}

fn is(value: &Value, name: &str) -> bool {
    value.get(name).and_then(Value::as_bool).unwrap_or(false)
}

/// Formats the cluster's status: a line about the ring, a table of the nodes, and then any problems.
fn lines(node: &Value) -> Vec<String> {
    let members = node.get("members").and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default();
    if members.is_empty() {
        let troubles = node.get("troubles").and_then(Value::as_array);
        let why = troubles.and_then(|troubles| troubles.first()).and_then(Value::as_str);
        let why = why.unwrap_or("this node asks to join and is of no cluster yet");
        return vec![format!("node {}: {why}", text(node, "id"))];
    }
    let mut table = Table::default();
    table.row(
        ["node", "peer", "resp", "zone/dc", "state", "data", "owns", "hints for it", "clock"]
            .map(str::to_owned),
    );
    let me = text(node, "id");
    for member in members {
        table.row(row(member, me));
    }
    let mut lines = vec![ring(node, members.len())];
    lines.extend(table.lines());
    lines.extend(node.get("ring_change").and_then(Value::as_str).map(str::to_owned));
    lines.extend(members.iter().filter_map(progress));
    if let Some(records) = node.get("rebuilding").and_then(Value::as_u64) {
        lines.push(format!("node {me} copies its data from the others: {records} records so far"));
    }
    let troubles = node.get("troubles").and_then(Value::as_array).into_iter().flatten();
    let is_new = |trouble: &&str| Some(*trouble) != node.get("ring_change").and_then(Value::as_str);
    lines.extend(
        troubles.filter_map(Value::as_str).filter(is_new).map(|trouble| format!("node {me}: {trouble}")),
    );
    if let (Some(since), Some(slowest)) = (
        node.pointer("/deletes/oldest_millis").and_then(Value::as_u64),
        node.pointer("/deletes/wait_for").and_then(Value::as_str),
    ) {
        let minutes = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs() / 60);
        let age = minutes.saturating_sub(since / 60_000);
        lines.push(format!(
            "deleted data of the last {age} minutes is kept until node {slowest} has compared its data"
        ));
    }
    if let Some(reason) = node.get("read_only").and_then(Value::as_str) {
        lines.push(format!("node {me} takes no writes: {reason}"));
    }
    lines
}

/// Returns a progress line for `member` if it is copying data.
fn progress(member: &Value) -> Option<String> {
    let field = |name| member.get("copying")?.get(name)?.as_u64();
    let seconds_left = field("seconds_left").map(|seconds| seconds as u32);
    let progress = CopyProgress { per_mille: field("per_mille")? as u16, seconds_left };
    Some(format!("node {} has copied {progress}", text(member, "id")))
}

fn ring(node: &Value, members: usize) -> String {
    let cluster = text(node, "cluster");
    let state = match (is(node, "sealed"), is(node, "open")) {
        (false, _) => "forming: the first write assigns the keys to the nodes".to_owned(),
        (true, false) => "sealed, and waits until a majority knows it".to_owned(),
        (true, true) => {
            // Earlier releases do not report `fewest_copies`.
            let fewest = node.get("fewest_copies").and_then(Value::as_u64);
            let copies = fewest.unwrap_or_else(|| number(node, "replicas"));
            format!("sealed, each key on {}", copies.min(members as u64))
        }
    };
    let nodes = if members == 1 { "1 node" } else { &format!("{members} nodes") };
    format!("cluster {cluster}: {nodes}, epoch {}, {state}", number(node, "epoch"))
}

fn row(member: &Value, me: &str) -> [String; 9] {
    let id = text(member, "id");
    let or_dash = |word: &str| if word.is_empty() { "-".to_owned() } else { word.to_owned() };
    let data = match (is(member, "ready"), is(member, "writable")) {
        (true, true) => "ready",
        (true, false) => "read-only",
        (false, true) => "rebuilding",
        (false, false) => "not ready",
    };
    let share = number(member, "share_per_mille");
    let clock = match member.get("skew_millis").and_then(Value::as_i64) {
        Some(skew) => format!("{skew:+} ms"),
        None => "-".to_owned(),
    };
    [
        if id == me { format!("{id} *") } else { id.to_owned() },
        or_dash(text(member, "peer")),
        or_dash(text(member, "resp")),
        format!("{}/{}", text(member, "zone"), text(member, "dc")),
        text(member, "liveness").to_owned(),
        data.to_owned(),
        format!("{}.{} %", share / 10, share % 10),
        number(member, "hints_for_it").to_string(),
        clock,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_cluster_is_shown_as_a_table() {
        let member = |id: &str, liveness: &str, hints: u64| {
            json!({
                "id": id, "peer": "a:1", "resp": "", "zone": "z1", "dc": "dc1", "liveness": liveness, "ready": true,
                "writable": true, "share_per_mille": 333, "hints_for_it": hints, "skew_millis": -4,
            })
        };
        let node = json!({
            "id": "01", "cluster": "c0", "epoch": 4, "sealed": true, "open": true, "replicas": 3,
            "members": [member("01", "alive", 0), member("02", "down", 17)],
            "deletes": { "oldest_millis": 60_000, "wait_for": "02" },
        });
        let said = lines(&node);
        assert_eq!(said[0], "cluster c0: 2 nodes, epoch 4, sealed, each key on 2");
        assert_eq!(said[2], "01 *  a:1   -     z1/dc1   alive  ready  33.3 %  0             -4 ms");
        assert_eq!(said[3], "02    a:1   -     z1/dc1   down   ready  33.3 %  17            -4 ms");
        assert!(said[4].ends_with(" minutes is kept until node 02 has compared its data"), "{}", said[4]);
        let copies = json!({ "id": "02", "copying": { "per_mille": 425, "seconds_left": 12 } });
        assert_eq!(lines(&json!({ "members": [copies] }))[3], "node 02 has copied 42 %, about 12 s left");
        let joining = lines(&json!({ "id": "01", "members": [] }));
        assert_eq!(joining, ["node 01: this node asks to join and is of no cluster yet"]);
    }
}
