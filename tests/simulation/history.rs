//! [`History`]: the requests of clients with their answers, the versions that stores created, and the final
//! data. Checkers use only this, so tests can build histories that violate a promise.

use esker_cluster::ClusterState;
use esker_cluster::causality::{ConflictMode, Context, Dot, SiblingSet, VectorClock};
use esker_cluster::request::Level;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

/// The number of a client's operation.
pub(crate) type OpId = u64;

/// The number of a machine, from 0.
pub(crate) type MachineId = usize;

/// The index of a key in [`History::keys`].
pub(crate) type KeyIndex = usize;

/// A key of the workload.
#[derive(Clone, Debug)]
pub(crate) struct KeyFacts {
    /// Its name for messages.
    pub(crate) name: String,
    /// How concurrent writes are resolved.
    pub(crate) mode: ConflictMode,
    /// The machines that store it. Known once the ring is sealed.
    pub(crate) replicas: Vec<MachineId>,
}

/// What a replica knows of a key: the writes that its clock covers, and its siblings, each with the hash of
/// its value (`None` for a tombstone).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Known {
    pub(crate) clock: VectorClock,
    pub(crate) siblings: Vec<(Dot, Option<u64>)>,
}

impl Known {
    pub(crate) fn of(set: &SiblingSet) -> Known {
        use esker_cluster::causality::Content;
        let siblings = set.siblings().iter().map(|sibling| {
            let hash = match &sibling.content {
                Content::Value { hash, .. } => Some(*hash),
                Content::Tombstone => None,
            };
            (sibling.dot, hash)
        });
        Known { clock: set.clock().clone(), siblings: siblings.collect() }
    }

    /// Like [`Known::of`], but with expired values as tombstones.
    pub(crate) fn at(set: &SiblingSet, wall_millis: u64) -> Known {
        let mut known = Known::of(set);
        for (sibling, (_, value)) in set.siblings().iter().zip(&mut known.siblings) {
            *value = value.filter(|_| sibling.is_visible(wall_millis));
        }
        known
    }

    pub(crate) fn holds(&self, dot: Dot) -> bool {
        self.siblings.iter().any(|(held, _)| *held == dot)
    }
}

/// How an operation ended for its client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome<T> {
    /// It succeeded with this answer.
    Done(T),
    /// It was rejected. A rejected write has no effect.
    Refused(String),
    /// The outcome is unknown: there was no answer, or it says so.
    Unknown(String),
}

/// The answer to an acknowledged write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Acknowledged {
    pub(crate) context: Context,
    pub(crate) acks: usize,
    pub(crate) fallbacks: usize,
}

/// A client's write.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) id: OpId,
    pub(crate) client: usize,
    pub(crate) key: KeyIndex,
    /// The hash and length of the value; `None` for a delete.
    pub(crate) value: Option<(u64, usize)>,
    /// The context that the client passed.
    pub(crate) context: Option<Context>,
    pub(crate) level: Level,
    pub(crate) synced: bool,
    pub(crate) call: Duration,
    /// When the answer arrived. `None` if there was none.
    pub(crate) ret: Option<Duration>,
    pub(crate) outcome: Outcome<Acknowledged>,
}

impl Write {
    pub(crate) fn acknowledged(&self) -> Option<&Acknowledged> {
        match &self.outcome {
            Outcome::Done(acknowledged) => Some(acknowledged),
            _ => None,
        }
    }

    /// Whether the write ended before `other` began. Then it cannot take effect after `other`. A write with
    /// an unknown outcome never ends.
    pub(crate) fn is_over_before(&self, other: &Write) -> bool {
        self.acknowledged().is_some() && self.ret.is_some_and(|ret| ret < other.call)
    }
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Found {
    /// The visible values, with the hashes of their bytes.
    pub(crate) versions: Vec<(Dot, u64)>,
    pub(crate) context: VectorClock,
}

/// A client's read.
#[derive(Clone, Debug)]
pub(crate) struct Read {
    pub(crate) id: OpId,
    pub(crate) client: usize,
    pub(crate) key: KeyIndex,
    pub(crate) level: Level,
    pub(crate) call: Duration,
    pub(crate) ret: Option<Duration>,
    pub(crate) outcome: Outcome<Found>,
}

impl Read {
    pub(crate) fn found(&self) -> Option<&Found> {
        match &self.outcome {
            Outcome::Done(found) => Some(found),
            _ => None,
        }
    }
}

/// A request to clear the keyspace at QUORUM.
#[derive(Clone, Debug)]
pub(crate) struct Clear {
    pub(crate) id: OpId,
    pub(crate) call: Duration,
    /// When the answer arrived. `None` if there was none.
    pub(crate) ret: Option<Duration>,
    pub(crate) outcome: Outcome<()>,
}

/// A new version that a store created.
#[derive(Clone, Debug)]
pub(crate) struct CreatedVersion {
    pub(crate) at: Duration,
    pub(crate) machine: MachineId,
    pub(crate) key: KeyIndex,
    /// The write that created it. If that was a delete, all deletes that it may have been.
    pub(crate) writes: Vec<OpId>,
    pub(crate) dot: Dot,
    /// When the value expires.
    pub(crate) expires: Option<u64>,
    /// What the store knew of the key before and after.
    pub(crate) before: Known,
    pub(crate) after: Known,
    /// For the second version of a write without a context: the first, and what the replicas reported.
    pub(crate) reported: Option<Context>,
}

impl CreatedVersion {
    /// The context with which the store took `write`.
    pub(crate) fn context_of<'a>(&'a self, write: &'a Write) -> Option<&'a Context> {
        self.reported.as_ref().or(write.context.as_ref())
    }
}

/// A state of a key that a store reported as durable.
#[derive(Clone, Debug)]
pub(crate) struct Durable {
    pub(crate) at: Duration,
    pub(crate) machine: MachineId,
    pub(crate) key: KeyIndex,
    pub(crate) clock: VectorClock,
    /// Whether it survives a power loss.
    pub(crate) synced: bool,
}

/// How a machine can lose data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The process was killed. Data that the operating system did not have is lost.
    Process,
    /// The power failed. Data that was not synced is lost.
    Power,
    /// The whole directory is lost, or everything that was written since it was copied.
    Directory,
    /// Bits of files were flipped.
    Bits,
}

/// A loss of data on one machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lost {
    pub(crate) at: Duration,
    pub(crate) machine: MachineId,
    pub(crate) loss: Loss,
}

/// What a replica has of a key at the end.
#[derive(Clone, Debug)]
pub(crate) struct FinalCopy {
    pub(crate) machine: MachineId,
    pub(crate) key: KeyIndex,
    /// The data, or why it cannot be read.
    pub(crate) known: Result<Known, String>,
}

/// A broken promise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Violation {
    /// The checker that found it.
    pub(crate) checker: &'static str,
    /// What is wrong.
    pub(crate) what: String,
}

/// Everything in a schedule that checkers need.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    /// Values that expire later than this must not have been removed.
    pub(crate) shown_millis: u64,
    /// The history of a linearizable keyspace. Its writes are recorded only here.
    pub(crate) atomic: Option<crate::atomic::AtomicClients>,
    /// The commands on collections.
    pub(crate) transcript: crate::collections::Transcript,
    pub(crate) keys: Vec<KeyFacts>,
    pub(crate) writes: BTreeMap<OpId, Write>,
    pub(crate) reads: Vec<Read>,
    pub(crate) clears: Vec<Clear>,
    /// How many replicas had nothing left of a deleted key in the end, added up over all keys.
    pub(crate) removed: u64,
    /// How often a machine left the cluster and joined again.
    pub(crate) leaves: u64,
    /// How often a change of the number of copies ended.
    pub(crate) resizes: u64,
    /// What became of backups, and other steps of `upkeep`.
    pub(crate) upkeep: Vec<&'static str>,
    /// The states with a ring that a majority has stored, by epoch. Empty unless the cluster is to change its
    /// shape.
    pub(crate) decided: BTreeMap<u64, ClusterState>,
    /// For each fault during a change of the shape: the change and its phase.
    pub(crate) disturbed: Vec<String>,
    /// Whether a node told the operator that acknowledged writes may be lost, and the operator accepted that.
    pub(crate) was_warned: bool,
    pub(crate) created_versions: Vec<CreatedVersion>,
    /// The writes that may have taken a second round.
    pub(crate) second_rounds: BTreeSet<OpId>,
    pub(crate) durable: Vec<Durable>,
    pub(crate) lost: Vec<Lost>,
    /// The keys that a machine stored when its table rotted. A join may have moved them away since.
    pub(crate) rotten_copies: Vec<(MachineId, KeyIndex)>,
    pub(crate) copies: Vec<FinalCopy>,
    /// Hints that remain at the end, by holder and target.
    pub(crate) hints_left: Vec<(MachineId, MachineId, usize)>,
    /// Violations that were found during the run.
    pub(crate) seen: Vec<Violation>,
}

/// The hash that identifies a value, as in records.
pub(crate) fn value_hash(bytes: &[u8]) -> u64 {
    xxh3_64(bytes)
}

impl History {
    /// The versions of one key, in the order of their creation.
    pub(crate) fn created_versions_of(&self, key: KeyIndex) -> impl Iterator<Item = &CreatedVersion> {
        self.created_versions.iter().filter(move |created| created.key == key)
    }

    /// The dots of a write. There are several if its request was executed twice.
    pub(crate) fn dots_of(&self, write: &Write) -> Vec<Dot> {
        let of = self.created_versions_of(write.key).filter(|created| created.writes.contains(&write.id));
        of.map(|created| created.dot).collect()
    }

    /// Whether this version replaces the version `dot`: the context of its write covers `dot` or, without a
    /// context, its store had `dot`.
    pub(crate) fn replaces(&self, created: &CreatedVersion, dot: Dot) -> bool {
        created.dot != dot
            && created.writes.iter().filter_map(|id| self.writes.get(id)).any(|write| {
                match created.context_of(write) {
                    Some(context) => context.covers(dot),
                    None => created.before.holds(dot),
                }
            })
    }

    /// Whether the write behind this version may still have taken effect when `later` was sent.
    pub(crate) fn may_follow(&self, created: &CreatedVersion, later: &Write) -> bool {
        created.writes.iter().filter_map(|id| self.writes.get(id)).any(|write| {
            write.id != later.id
                && !matches!(write.outcome, Outcome::Refused(_))
                && !write.is_over_before(later)
        })
    }

    /// Whether a clear may have deleted the write, because the write began before the clear ended.
    pub(crate) fn may_be_cleared(&self, write: &Write) -> bool {
        let covers = |clear: &Clear| {
            !matches!(clear.outcome, Outcome::Refused(_)) && clear.ret.is_none_or(|ret| write.call < ret)
        };
        self.clears.iter().any(covers)
    }

    /// The number of replicas of this key that had a loss between two times. `counts` selects the kinds of
    /// losses.
    pub(crate) fn lost_between(
        &self,
        key: KeyIndex,
        from: Duration,
        to: Duration,
        counts: impl Fn(Loss) -> bool,
    ) -> usize {
        let replicas = &self.keys[key].replicas;
        let has_rotted =
            |lost: &Lost| lost.loss == Loss::Bits && self.rotten_copies.contains(&(lost.machine, key));
        let mut machines: Vec<MachineId> = self
            .lost
            .iter()
            .filter(|lost| lost.at >= from && lost.at <= to)
            .filter(|lost| {
                if replicas.contains(&lost.machine) {
                    return counts(lost.loss);
                }
                // A former replica could not pass on what had rotted. That excuses no more than a lost copy.
                has_rotted(lost) && counts(Loss::Directory)
            })
            .map(|lost| lost.machine)
            .collect();
        machines.sort_unstable();
        machines.dedup();
        machines.len()
    }

    /// The history as JSON, one operation per line, for external checkers.
    pub(crate) fn json_lines(&self) -> String {
        let mut lines: Vec<(Duration, String)> = Vec::new();
        for write in self.writes.values() {
            let op = if write.value.is_some() { "put" } else { "delete" };
            let value = write.value.map_or("null".to_owned(), |(hash, _)| format!("\"{hash:016x}\""));
            let (result, why) = match &write.outcome {
                Outcome::Done(_) => ("acknowledged", ""),
                Outcome::Refused(why) => ("rejected", why.as_str()),
                Outcome::Unknown(why) => ("unknown", why.as_str()),
            };
            let mut line = self.json_head(write.client, op, write.key, write.level, write.call, write.ret);
            let _ = write!(line, ",\"value\":{value},\"result\":\"{result}\",\"why\":{}}}", quoted(why));
            lines.push((write.call, line));
        }
        for read in &self.reads {
            let mut line = self.json_head(read.client, "get", read.key, read.level, read.call, read.ret);
            match &read.outcome {
                Outcome::Done(found) => {
                    let values: Vec<String> =
                        found.versions.iter().map(|(_, hash)| format!("\"{hash:016x}\"")).collect();
                    let _ = write!(line, ",\"value\":[{}],\"result\":\"acknowledged\"}}", values.join(","));
                }
                Outcome::Refused(why) | Outcome::Unknown(why) => {
                    let _ = write!(line, ",\"value\":null,\"result\":\"rejected\",\"why\":{}}}", quoted(why));
                }
            }
            lines.push((read.call, line));
        }
        lines.sort();
        lines.into_iter().fold(String::new(), |out, (_, line)| out + &line + "\n")
    }

    fn json_head(
        &self,
        client: usize,
        op: &str,
        key: KeyIndex,
        level: Level,
        call: Duration,
        ret: Option<Duration>,
    ) -> String {
        let key = quoted(&self.keys[key].name);
        let ret = ret.map_or("null".to_owned(), |ret| ret.as_micros().to_string());
        let call = call.as_micros();
        format!(
            "{{\"client\":{client},\"op\":\"{op}\",\"key\":{key},\"level\":\"{level}\",\"call\":{call},\"return\":{ret}"
        )
    }
}

/// A JSON string.
fn quoted(text: &str) -> String {
    let mut out = String::from("\"");
    for c in text.chars() {
        match c {
            '"' | '\\' => {
                out.push('\\');
                out.push(c);
            }
            c if c.is_control() => {
                let _ = write!(out, "\\u{:04x}", c as u32);
            }
            c => out.push(c),
        }
    }
    out.push('"');
    out
}
