//! `esker cluster status`: shows the cluster as one of its nodes sees it.

use super::document::{list, number, per_cent, texts};
use super::login::Login;
use super::table::aligned;
use crate::cli::failure::RunResult;
use crate::cli::output::finish_with;
use crate::database::now_ms;
use clap::Args;
use esker_cluster::membership::CopyProgress;
use serde_json::Value;

/// Print the nodes of a cluster as one of them sees it: which are alive, how much each owns, and how many
/// hints wait for it.
#[derive(Args)]
pub(crate) struct Status {
    #[command(flatten)]
    login: Login,
    /// Print the whole JSON document of the node's `/status`.
    #[arg(long)]
    json: bool,
}

impl Status {
    pub(crate) fn run(&self) -> RunResult {
        let document = self.login.status()?;
        if self.json {
            return finish_with(document.to_string());
        }
        let node = document.get("node").filter(|node| node.is_object()).ok_or_else(|| {
            format!("the server at {} does not report a cluster: its node is stopped", self.login.at.at)
        })?;
        let scrubbed = Vec::from_iter(scrubbed(&document["store"]["scrub"]));
        finish_with([lines(node), scrubbed, answer(&document)].concat().join("\n"))
    }
}

/// Says when the node has last read all its data.
fn scrubbed(scrub: &Value) -> Option<String> {
    let last = match scrub["all_read_since_millis"].as_u64() {
        Some(since) => {
            let minutes = now_ms().saturating_sub(since).div_ceil(60_000);
            format!("has read all its tables within the last {} h {} min", minutes / 60, minutes % 60)
        }
        None => "has not read all its tables yet".to_owned(),
    };
    let now = match (scrub["bytes_per_second"].as_u64()?, number(scrub, "left_bytes")) {
        (0, _) => "; `scrub-rate` is 0".to_owned(),
        (_, 0) => String::new(),
        (_, left) => format!("; {} MiB of this pass are left", left.div_ceil(1 << 20)),
    };
    Some(format!("scrubbing: this node {last}{now}"))
}

/// Returns the last lines of the output: the server's warnings, and whether it is safe to stop a node now.
fn answer(document: &Value) -> Vec<String> {
    let mut lines: Vec<String> = texts(document, "warnings").into_iter().map(str::to_owned).collect();
    let safe = &document["safe_to_stop"];
    let may = if safe["safe"] == true { "yes" } else { "no" };
    lines.push(format!("may a node be taken down? {may}: {}", shown(safe, "reason")));
    lines
}

/// A text to show. The reader sees if the node has not sent it.
fn shown<'a>(value: &'a Value, name: &str) -> &'a str {
    value[name].as_str().unwrap_or("?")
}

/// Formats the cluster's status: a line about the ring, a table of the nodes, and then any problems.
fn lines(node: &Value) -> Vec<String> {
    let (members, troubles) = (list(node, "members"), texts(node, "troubles"));
    if members.is_empty() {
        let why = troubles.first().unwrap_or(&"this node asks to join and is of no cluster yet");
        return vec![format!("node {}: {why}", shown(node, "id"))];
    }
    let me = shown(node, "id");
    let heading = ["node", "peer", "resp", "zone/dc", "state", "data", "owns", "hints for it", "clock"];
    let mut lines = vec![ring(node, members.len())];
    lines.extend(aligned(heading, members.iter().map(|member| row(member, me))));
    lines.extend(node["ring_change"].as_str().map(str::to_owned));
    lines.extend(members.iter().filter_map(progress));
    if let Some(records) = node["rebuilding"].as_u64() {
        lines.push(format!("node {me} copies its data from the others: {records} records so far"));
    }
    let news = troubles.iter().filter(|trouble| node["ring_change"] != **trouble);
    lines.extend(news.map(|trouble| format!("node {me}: {trouble}")));
    let deletes = &node["deletes"];
    if let (Some(since), Some(slowest)) = (deletes["oldest_millis"].as_u64(), deletes["wait_for"].as_str()) {
        let age = (now_ms() / 60_000).saturating_sub(since / 60_000);
        lines.push(format!(
            "deleted data of the last {age} minutes is kept until node {slowest} has compared its data"
        ));
    }
    if let Some(reason) = node["read_only"].as_str() {
        lines.push(format!("node {me} takes no writes: {reason}"));
    }
    lines
}

/// Returns a progress line for `member` if it is copying data.
fn progress(member: &Value) -> Option<String> {
    let field = |name| member.get("copying")?.get(name)?.as_u64();
    let seconds_left = field("seconds_left").map(|seconds| seconds as u32);
    let progress = CopyProgress { per_mille: field("per_mille")? as u16, seconds_left };
    let rate = field("bytes_per_second")
        .map(|rate| format!(", at {:.1} MB/s", rate as f64 / 1e6))
        .unwrap_or_default();
    Some(format!("node {} has copied {progress}{rate}", shown(member, "id")))
}

fn ring(node: &Value, members: usize) -> String {
    let cluster = shown(node, "cluster");
    let state = match (node["sealed"] == true, node["open"] == true) {
        (false, _) => "forming: the first write assigns the keys to the nodes".to_owned(),
        (true, false) => "sealed, and waits until a majority knows it".to_owned(),
        (true, true) => {
            let copies = number(node, "fewest_copies");
            format!("sealed, each key on {}", copies.min(members as u64))
        }
    };
    let nodes = if members == 1 { "1 node" } else { &format!("{members} nodes") };
    format!("cluster {cluster}: {nodes}, epoch {}, {state}", number(node, "epoch"))
}

fn row(member: &Value, me: &str) -> [String; 9] {
    let id = shown(member, "id");
    let or_dash = |word: &str| if word.is_empty() { "-".to_owned() } else { word.to_owned() };
    let data = match (member["ready"] == true, member["writable"] == true) {
        (true, true) => "ready",
        (true, false) => "read-only",
        (false, true) => "rebuilding",
        (false, false) => "not ready",
    };
    [
        if id == me { format!("{id} *") } else { id.to_owned() },
        or_dash(shown(member, "peer")),
        or_dash(shown(member, "resp")),
        format!("{}/{}", shown(member, "zone"), shown(member, "dc")),
        shown(member, "liveness").to_owned(),
        data.to_owned(),
        per_cent(member, "share_per_mille"),
        number(member, "hints_for_it").to_string(),
        member["skew_millis"].as_i64().map_or("-".to_owned(), |skew| format!("{skew:+} ms")),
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
            "id": "01", "cluster": "c0", "epoch": 4, "sealed": true, "open": true, "fewest_copies": 3,
            "members": [member("01", "alive", 0), member("02", "down", 17)],
            "deletes": { "oldest_millis": 60_000, "wait_for": "02" },
        });
        let said = lines(&node);
        assert_eq!(said[0], "cluster c0: 2 nodes, epoch 4, sealed, each key on 2");
        assert_eq!(said[2], "01 *  a:1   -     z1/dc1   alive  ready  33.3 %  0             -4 ms");
        assert_eq!(said[3], "02    a:1   -     z1/dc1   down   ready  33.3 %  17            -4 ms");
        assert!(said[4].ends_with(" minutes is kept until node 02 has compared its data"), "{}", said[4]);
        let old = json!({ "id": "02", "copying": { "per_mille": 425, "seconds_left": 12 } });
        assert_eq!(lines(&json!({ "members": [old] }))[3], "node 02 has copied 42 %, about 12 s left");
        let copies = json!({ "id": "02", "copying": { "per_mille": 425, "seconds_left": 12, "bytes_per_second": 52_400_000 } });
        assert_eq!(
            lines(&json!({ "members": [copies] }))[3],
            "node 02 has copied 42 %, about 12 s left, at 52.4 MB/s"
        );
        let joining = lines(&json!({ "id": "01", "members": [] }));
        assert_eq!(joining, ["node 01: this node asks to join and is of no cluster yet"]);
    }
}
