//! [`PairSource`]: reads the pairs of a keyspace from a directory that no process has open. The keyspace is plain or replicated.

use super::failure::Failure;
use super::store::{KeyspaceName, Location, open_for_reading};
use crate::database::{ExpiryLookup, now_ms};
use esker::{Cursor, Db, Keyspace, Slice};
use esker_cluster::causality::Sibling;
use esker_cluster::store::{Offline, OpenError, StoreFailure, is_internal};
use std::ops::{Bound, RangeBounds as _};

/// A keyspace that is read without a server.
pub(super) enum PairSource {
    /// A plain keyspace, with the expiries that a server has stored.
    Plain(Keyspace, ExpiryLookup),
    /// The replicated keyspace of this name.
    Replicated(Offline, String),
}

/// A key and one of its values.
pub(super) struct Pair {
    pub(super) key: Slice,
    pub(super) value: Slice,
    pub(super) expires: bool,
}

/// A result, or why the keyspace cannot be read.
pub(super) type SourceResult<T> = Result<T, Failure>;

impl From<StoreFailure> for Failure {
    fn from(failure: StoreFailure) -> Failure {
        Failure::new(format!(
            "{failure}; the other nodes have copies: empty this node's directory and start it to get them"
        ))
    }
}

impl From<OpenError> for Failure {
    fn from(error: OpenError) -> Failure {
        match error {
            OpenError::Engine(error) => error.into(),
            other => Failure::new(other.to_string()),
        }
    }
}

impl PairSource {
    /// Opens a keyspace for reading. If a plain and a replicated keyspace have this name, the plain one is read if it has pairs.
    /// A server chooses in the same way.
    pub(super) fn open(location: &Location, keyspace: &KeyspaceName) -> SourceResult<PairSource> {
        let db = open_for_reading(location)?;
        let name = keyspace.keyspace.as_str();
        let offline = Offline::of(&db)?;
        let plain = match db.keyspace(name) {
            Err(error @ esker::Error::NoSuchKeyspace { .. }) => Err(error),
            found => Ok(found?),
        };
        let has_pairs = plain.as_ref().is_ok_and(|plain| !matches!(plain.first(), Ok(None)));
        if !has_pairs && offline.keyspaces().any(|known| known.name == name) {
            return Ok(PairSource::Replicated(offline, name.to_owned()));
        }
        Ok(PairSource::Plain(plain?, ExpiryLookup::of(&db, name)?))
    }

    /// The values of a key, the newest last. Several values are siblings.
    pub(super) fn get(&self, key: &[u8]) -> SourceResult<Vec<Slice>> {
        match self {
            PairSource::Plain(keyspace, expiries) => {
                let value = keyspace.get(key)?;
                let expired = value.is_some() && expiries.is_expired(key, now_ms())?;
                Ok(value.filter(|_| !expired).into_iter().collect())
            }
            PairSource::Replicated(offline, name) => {
                Ok(values(offline.get(name, key)?.siblings()).into_iter().map(|(value, _)| value).collect())
            }
        }
    }

    /// The pairs whose keys are within the bounds, sorted by key, or by token if the keyspace is replicated.
    pub(super) fn pairs(
        &self,
        bounds: (Bound<Vec<u8>>, Bound<Vec<u8>>),
        reverse: bool,
    ) -> Box<dyn Iterator<Item = SourceResult<Pair>> + '_> {
        match self {
            PairSource::Plain(keyspace, expiries) => {
                let (mut cursor, now) = (keyspace.cursor().ok(), now_ms());
                let pair = move |stored: esker::Result<(Slice, Slice)>| {
                    let (key, value) = stored?;
                    let old = expiries.old_expiry(&key)?;
                    let expires =
                        cursor.as_mut().is_some_and(|cursor| expires(cursor, &key, reverse)) || old.is_some();
                    Ok(old.is_none_or(|at| at > now).then_some(Pair { key, value, expires }))
                };
                Box::new(directed(keyspace.range(bounds), reverse).map(pair).filter_map(Result::transpose))
            }
            PairSource::Replicated(offline, name) => {
                let records = directed(offline.records(name), reverse);
                Box::new(records.flat_map(move |record| {
                    match record {
                        Ok(record) if bounds.contains(&record.key.to_vec()) => values(record.set.siblings())
                            .into_iter()
                            .map(|(value, expires)| Ok(Pair { key: record.key.clone(), value, expires }))
                            .collect(),
                        Ok(_) => Vec::new(),
                        Err(failure) => vec![Err(failure.into())],
                    }
                }))
            }
        }
    }
}

/// Whether the next key of a range expires. Only a cursor knows that, so it follows the range. It cannot replace the range, because it
/// has no bounds and could meet damage outside of them. The range reports the errors within them.
fn expires(cursor: &mut Cursor, key: &[u8], reverse: bool) -> bool {
    if cursor.valid() {
        let _ = if reverse { cursor.prev() } else { cursor.next() };
    }
    if !cursor.valid() || cursor.key() != key {
        let _ = cursor.seek(key);
    }
    cursor.key() == key && cursor.expires_at().is_some()
}

fn directed<'a, I: DoubleEndedIterator + 'a>(
    items: I,
    reverse: bool,
) -> Box<dyn Iterator<Item = I::Item> + 'a> {
    if reverse { Box::new(items.rev()) } else { Box::new(items) }
}

/// The values that are neither deleted nor expired, the newest last. Each comes with whether it expires.
fn values(siblings: &[Sibling]) -> Vec<(Slice, bool)> {
    let now = now_ms();
    let mut visible: Vec<&Sibling> = siblings.iter().filter(|sibling| sibling.is_visible(now)).collect();
    visible.sort_by_key(|sibling| sibling.dot.age());
    visible
        .iter()
        .filter_map(|sibling| Some((sibling.bytes()?.clone(), sibling.expires_at.is_some())))
        .collect()
}

/// The keyspaces of a store, without those that a node or server uses internally. A replicated keyspace counts as one.
pub(super) fn keyspaces_of_users(db: &Db) -> SourceResult<Vec<String>> {
    let offline = Offline::of(db)?;
    let all = db.keyspaces();
    let internal = |name: &String| {
        offline.is_node() && is_internal(name)
            || ExpiryLookup::is_name(name, |base| all.iter().any(|other| other == base))
    };
    let mut names: Vec<String> = all.iter().filter(|name| !internal(name)).cloned().collect();
    names.extend(offline.keyspaces().map(|keyspace| keyspace.name.clone()));
    names.sort();
    names.dedup();
    Ok(names)
}

/// Fails if the keyspace is replicated and has data: the cluster would not know of pairs that are written directly. Also
/// fails if the node uses the keyspace internally.
pub(super) fn refuse_replicated(db: &Db, name: &str) -> SourceResult<()> {
    let offline = Offline::of(db)?;
    if offline.has_records(name)? {
        return Err(Failure::new(format!(
            "the keyspace `{name}` is replicated, and the cluster would not know of pairs that are written directly to the \
             files of a node; start the node and write to it, as docs/loading.md shows, or choose another keyspace"
        )));
    }
    if offline.is_node() && is_internal(name) {
        return Err(Failure::new(format!(
            "the node uses the keyspace `{name}` internally; choose another one"
        )));
    }
    Ok(())
}
