//! [`StateMachine`]: the replicated data, and snapshots of it.

use crate::json::{decode, encode};
use crate::{Request, Response, TypeConfig, durable};
use esker::{Db, Keyspace, Readable, Snapshot as Moment, Writable, WriteBatch};
use futures_util::{Stream, TryStreamExt};
use openraft::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::io;

const APPLIED: &str = "m/applied";
const MEMBERSHIP: &str = "m/membership";
const DATA: &str = "d/";

type Membership = StoredMembershipOf<TypeConfig>;
type Snapshot = SnapshotOf<TypeConfig, Vec<u8>>;
type SnapshotMeta = SnapshotMetaOf<TypeConfig>;

/// The replicated data in Esker. Each batch of entries is written together with its position in the log, so
/// that after a crash every entry is applied exactly once.
#[derive(Clone, Debug)]
pub struct StateMachine {
    db: Db,
    state: Keyspace,
    snapshots: Keyspace,
}

/// Builds a snapshot of the data at the moment when the builder was created.
#[derive(Debug)]
pub struct SnapshotBuilder {
    moment: Moment,
    machine: StateMachine,
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

impl StateMachine {
    pub(crate) fn new(db: &Db, state: Keyspace, snapshots: Keyspace) -> StateMachine {
        StateMachine { db: db.clone(), state, snapshots }
    }

    /// The value of a key in the replicated data.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn get(&self, key: &str) -> Result<Option<String>, esker::Error> {
        Ok(self.state.get(format!("{DATA}{key}"))?.map(|value| text(&value)))
    }

    async fn write(&self, batch: &WriteBatch) -> io::Result<()> {
        durable::write(&self.db, batch).await
    }

    /// Adds a snapshot to a batch. It replaces the current one.
    fn keep_snapshot(&self, batch: &mut WriteBatch, meta: &SnapshotMeta, data: &[u8]) -> io::Result<()> {
        batch.keyspace(&self.snapshots).put("meta", encode(meta)?).map_err(io::Error::other)?;
        batch.keyspace(&self.snapshots).put("data", data).map_err(io::Error::other)?;
        Ok(())
    }
}

/// Reads a value of the state machine from a snapshot of the store.
fn at<T: DeserializeOwned>(moment: &Moment, state: &Keyspace, key: &str) -> io::Result<Option<T>> {
    let found = moment.keyspace(state).get(key).map_err(io::Error::other)?;
    found.map(|bytes| decode(&bytes)).transpose()
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let (moment, machine) = (&self.moment, &self.machine);
        let last_log_id: Option<LogIdOf<TypeConfig>> = at(moment, &machine.state, APPLIED)?;
        let last_membership: Membership = at(moment, &machine.state, MEMBERSHIP)?.unwrap_or_default();
        let mut data = BTreeMap::new();
        for pair in moment.keyspace(&machine.state).range(DATA.."d0") {
            let (key, value) = pair.map_err(io::Error::other)?;
            data.insert(text(&key[DATA.len()..]), text(&value));
        }
        let bytes = encode(&data)?;
        let meta = SnapshotMeta { last_log_id, last_membership };
        let mut batch = WriteBatch::new();
        machine.keep_snapshot(&mut batch, &meta, &bytes)?;
        machine.write(&batch).await?;
        Ok(Snapshot { meta, snapshot: bytes })
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<TypeConfig>>, Membership)> {
        let moment = self.db.snapshot();
        let membership = at(&moment, &self.state, MEMBERSHIP)?.unwrap_or_default();
        Ok((at(&moment, &self.state, APPLIED)?, membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut batch = WriteBatch::new();
        let mut responses = Vec::new();
        // What earlier entries of this batch have written. It is not in the store yet, but responses must
        // show it.
        let mut written: BTreeMap<String, Option<String>> = BTreeMap::new();
        while let Some((entry, responder)) = entries.try_next().await? {
            let mut response = Response::default();
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(request) => {
                    let (key, value) = match request {
                        Request::Set { key, value } => (key, Some(value)),
                        Request::Delete { key } => (key, None),
                    };
                    response.before = match written.get(&key) {
                        Some(before) => before.clone(),
                        None => self.get(&key).map_err(io::Error::other)?,
                    };
                    match &value {
                        Some(value) => batch
                            .keyspace(&self.state)
                            .put(format!("{DATA}{key}"), value)
                            .map_err(io::Error::other)?,
                        None => batch
                            .keyspace(&self.state)
                            .delete(format!("{DATA}{key}"))
                            .map_err(io::Error::other)?,
                    }
                    written.insert(key, value);
                }
                EntryPayload::Membership(membership) => {
                    let stored = Membership::new(Some(entry.log_id), membership);
                    batch
                        .keyspace(&self.state)
                        .put(MEMBERSHIP, encode(&stored)?)
                        .map_err(io::Error::other)?;
                }
            }
            batch.keyspace(&self.state).put(APPLIED, encode(&entry.log_id)?).map_err(io::Error::other)?;
            if let Some(responder) = responder {
                responses.push((responder, response));
            }
        }
        self.write(&batch).await?;
        for (responder, response) in responses {
            responder.send(response);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder { moment: self.db.snapshot(), machine: self.clone() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, bytes: Vec<u8>) -> io::Result<()> {
        let data: BTreeMap<String, String> = decode(&bytes)?;
        // A single batch replaces the old data with the new.
        let mut batch = WriteBatch::new();
        batch.keyspace(&self.state).delete_range(DATA.."d0").map_err(io::Error::other)?;
        for (key, value) in &data {
            batch.keyspace(&self.state).put(format!("{DATA}{key}"), value).map_err(io::Error::other)?;
        }
        match &meta.last_log_id {
            Some(last) => {
                batch.keyspace(&self.state).put(APPLIED, encode(last)?).map_err(io::Error::other)?
            }
            None => batch.keyspace(&self.state).delete(APPLIED).map_err(io::Error::other)?,
        }
        let membership = encode(&meta.last_membership)?;
        batch.keyspace(&self.state).put(MEMBERSHIP, membership).map_err(io::Error::other)?;
        self.keep_snapshot(&mut batch, meta, &bytes)?;
        self.write(&batch).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let moment = self.db.snapshot();
        let Some(meta) = at(&moment, &self.snapshots, "meta")? else { return Ok(None) };
        let data =
            moment.keyspace(&self.snapshots).get("data").map_err(io::Error::other)?.unwrap_or_default();
        Ok(Some(Snapshot { meta, snapshot: data.to_vec() }))
    }
}
