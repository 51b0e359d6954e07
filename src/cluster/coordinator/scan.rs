//! [`ScanTask`]: one page of a scan.
//!
//! Each readable node returns a page of its records, and all pages start at the same storage key. The pages
//! are joined by key, up to the end of the page that ends first. Beyond that key, the result could lack
//! records. The scan waits until enough replicas of every partition have answered. A node that could not read
//! some of its records does not count, and those records are healed.

use super::Reply;
use super::coverage::Coverage;
use super::read::{refusal_text, versions};
use super::task::{Begun, Progress, Task, TaskEnv, Terms};
use crate::causality::{ConflictMode, SiblingSet};
use crate::consensus::is_bookkeeping;
use crate::id::NodeId;
use crate::message::Message;
use crate::request::Response;
use crate::ring::Token;
use crate::store::is_collection_page;
use crate::store::{Page, Record};
use esker::Slice;
use std::collections::BTreeMap;
use std::time::Duration;

/// A scan in progress.
#[derive(Debug)]
pub(super) struct ScanTask {
    terms: Terms,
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
}

/// The storage key of a user key: its token, followed by the key itself.
fn storage_key(key: &[u8]) -> Vec<u8> {
    let mut storage_key = Token::of_key(key).to_be_bytes().to_vec();
    storage_key.extend_from_slice(key);
    storage_key
}

impl ScanTask {
    pub(super) fn begin(
        from: Vec<u8>,
        limit: usize,
        values: bool,
        terms: Terms,
        env: &mut TaskEnv<'_, '_>,
    ) -> Begun {
        let (mut coverage, keyspace) = (Coverage::new(terms, env.view)?, terms.keyspace);
        let records = u32::try_from(limit).unwrap_or(u32::MAX).max(1);
        coverage.waiting.retain(|&node| {
            let (from, bodies, replica) = (from.clone(), values, None);
            env.ask(node, |question| Message::Page { question, keyspace, from, records, bodies, replica })
        });
        let (mode, epoch, joined) = (env.view.conflict_mode(keyspace), env.view.epoch, BTreeMap::new());
        Ok(Box::new(ScanTask { terms, mode, epoch, from, limit, values, coverage, joined, end: None }))
    }
}

impl Task for ScanTask {
    fn next_timer(&self) -> Duration {
        self.terms.deadline
    }

    fn on_reply(&mut self, node: NodeId, reply: Reply, env: &mut TaskEnv<'_, '_>) -> Progress {
        if self.epoch != env.view.epoch {
            let terms = env.start_over(self.terms);
            let again = ScanTask::begin(self.from.clone(), self.limit, self.values, terms, env);
            return env.hand_over(again);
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
                    env.heal(self.terms.keyspace, key, node);
                }
                let Page { records, next, .. } = page;
                // Skip leftover records of keys that have moved from this node to others. Such records lack
                // later changes.
                let is_its = |record: &Record| env.view.counts(self.terms.keyspace, &record.key, node);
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
                self.end = self.end.take().into_iter().chain(next).min();
            }
            Reply::Page(Err(refusal)) => self.coverage.last_refusal = refusal_text(&refusal),
            _ => {}
        }
        let is_over = self.coverage.waiting.is_empty() || self.coverage.is_met(env.view);
        if is_over { self.on_timer(env) } else { Progress::Waiting }
    }

    /// Answers without the nodes that are still missing, if the others suffice.
    fn on_timer(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        if !self.coverage.is_met(env.view) {
            return env.reject(self.coverage.rejection(env.view));
        }
        let wall = env.out.now.wall_millis;
        let end = self.end.take();
        let is_inside = |storage_key: &Vec<u8>| end.as_ref().is_none_or(|end| storage_key < end);
        let pairs = std::mem::take(&mut self.joined)
            .into_iter()
            .filter(|(storage_key, _)| is_inside(storage_key))
            .map(|(_, (key, set))| (key, versions(&set, wall)))
            .filter(|(key, versions)| {
                !versions.is_empty() && !is_bookkeeping(key) && !is_collection_page(key)
            })
            .map(|(key, versions)| (key, if self.values { versions } else { Vec::new() }))
            .collect();
        env.finish(Response::Scanned { pairs, next: end })
    }
}
