//! [`ScanTask`]: one page of a scan.
//!
//! Each readable node returns a page of its records, and all pages start at the same storage key. The pages are joined by
//! key, up to the end of the page that ends first. Beyond that key, the result could lack records. The scan waits until
//! enough replicas of every partition have answered. A node that could not read some of its records does not count, and
//! those records are healed.

use super::Reply;
use super::coverage::Coverage;
use super::read::{refusal_text, versions};
use super::task::{Progress, Requester, TaskEnv};
use crate::causality::{ConflictMode, SiblingSet};
use crate::consensus::is_journal;
use crate::id::NodeId;
use crate::message::Message;
use crate::request::{Operation, Request, Response};
use crate::ring::Token;
use crate::store::{KeyspaceId, Page, Record};
use esker::Slice;
use std::collections::BTreeMap;
use std::time::Duration;

/// A scan in progress.
#[derive(Debug)]
pub(super) struct ScanTask {
    requester: Requester,
    keyspace: KeyspaceId,
    mode: ConflictMode,
    /// The epoch that the coverage belongs to.
    epoch: u64,
    from: Vec<u8>,
    limit: usize,
    values: bool,
    coverage: Coverage,
    /// Joined records, by storage key.
    joined: BTreeMap<Vec<u8>, (Slice, SiblingSet)>,
    /// The smallest key at which a page ended.
    end: Option<Vec<u8>>,
    deadline: Duration,
}

/// The storage key of a user key: its token, followed by the key itself.
fn storage_key(key: &[u8]) -> Vec<u8> {
    let mut storage_key = Token::of_key(key).to_be_bytes().to_vec();
    storage_key.extend_from_slice(key);
    storage_key
}

impl ScanTask {
    pub(super) fn begin(
        requester: Requester,
        request: Request,
        env: &mut TaskEnv<'_, '_>,
    ) -> Option<ScanTask> {
        let mut coverage =
            Coverage::new(&request, env.view).map_err(|no| env.respond(&requester, no)).ok()?;
        let Request { keyspace, operation: Operation::Scan { from, limit, values }, timeout, .. } = request
        else {
            return None;
        };
        let records = u32::try_from(limit).unwrap_or(u32::MAX).max(1);
        coverage.waiting.retain(|&node| {
            let (from, bodies, replica) = (from.clone(), values, None);
            env.ask(node, |question| Message::Page { question, keyspace, from, records, bodies, replica })
        });
        Some(ScanTask {
            requester,
            keyspace,
            mode: env.view.conflict_mode(keyspace),
            epoch: env.view.epoch,
            from,
            limit,
            values,
            coverage,
            joined: BTreeMap::new(),
            end: None,
            deadline: env.now() + timeout,
        })
    }

    pub(super) fn next_timer(&self) -> Duration {
        self.deadline
    }

    pub(super) fn on_reply(&mut self, node: NodeId, reply: Reply, env: &mut TaskEnv<'_, '_>) -> Progress {
        if self.epoch != env.view.epoch {
            let operation =
                Operation::Scan { from: self.from.clone(), limit: self.limit, values: self.values };
            let request = env.request_until(self.deadline, self.keyspace, self.coverage.level, operation);
            return env.begin_again(self.requester.clone(), request);
        }
        self.coverage.waiting.retain(|id| *id != node);
        match reply {
            Reply::Page(Ok(page)) => {
                if page.is_whole() {
                    self.coverage.answered.push(node);
                } else {
                    self.coverage.last_refusal = "a replica has records that it cannot read".to_owned();
                }
                for key in &page.unreadable {
                    env.heal(self.keyspace, key, node);
                }
                let Page { records, next, .. } = page;
                // Skip leftover records of keys that have moved from this node to others. Such records lack later changes.
                let is_its = |record: &Record| env.view.counts(self.keyspace, &record.key, node);
                for Record { key, set } in records.into_iter().filter(is_its) {
                    match self.joined.get_mut(storage_key(&key).as_slice()) {
                        Some((_, known)) => {
                            known.join(&set, self.mode);
                        }
                        None => {
                            self.joined.insert(storage_key(&key), (key, set));
                        }
                    }
                }
                self.end = match (self.end.take(), next) {
                    (Some(a), Some(b)) => Some(a.min(b)),
                    (a, b) => a.or(b),
                };
            }
            Reply::Page(Err(refusal)) => self.coverage.last_refusal = refusal_text(&refusal),
            _ => {}
        }
        let is_enough = self.coverage.is_met(env.view);
        if !self.coverage.waiting.is_empty() && !is_enough {
            return Progress::Waiting;
        }
        self.finish(env);
        Progress::Done
    }

    fn finish(&mut self, env: &mut TaskEnv<'_, '_>) {
        if !self.coverage.is_met(env.view) {
            env.respond(&self.requester, self.coverage.rejection(env.view));
            return;
        }
        let wall = env.out.now.wall_millis;
        let end = self.end.take();
        let is_inside = |storage_key: &Vec<u8>| end.as_ref().is_none_or(|end| storage_key < end);
        let pairs = std::mem::take(&mut self.joined)
            .into_iter()
            .filter(|(storage_key, _)| is_inside(storage_key))
            .map(|(_, (key, set))| (key, versions(&set, wall)))
            .filter(|(key, versions)| !versions.is_empty() && !is_journal(key))
            .map(|(key, versions)| (key, if self.values { versions } else { Vec::new() }))
            .collect();
        env.respond(&self.requester, Response::Scanned { pairs, next: end });
    }

    /// At the deadline the task continues without the nodes that have not answered.
    pub(super) fn on_timer(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        self.coverage.waiting.clear();
        self.finish(env);
        Progress::Done
    }
}
