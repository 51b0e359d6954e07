//! [`PairSource`]: reads the pairs of a keyspace from a directory that no process has open. The keyspace is
//! plain or replicated.

use super::failure::Failure;
use super::store::{KeyspaceName, Location, open_any_for_reading};
use crate::database::{ExpiryLookup, now_ms};
use esker::{Cursor, Db, Keyspace, Slice};
use esker_cluster::causality::{Sibling, SiblingSet};
use esker_cluster::consensus::is_bookkeeping;
use esker_cluster::store::{Offline, is_internal};
use esker_redis::value::millis_of;
use std::ops::{Bound, RangeBounds as _};

/// A keyspace that is read without a server.
pub(super) enum PairSource {
    /// A plain keyspace, and the lookup for the expiry times that a server has stored for it.
    Plain(Keyspace, ExpiryLookup),
    /// A node's store, and the name of a replicated keyspace in it.
    Replicated(Offline, String),
}

/// A key and one of its values.
pub(super) struct Pair {
    pub(super) key: Slice,
    pub(super) value: Slice,
    /// In milliseconds since 1970.
    pub(super) expires_at: Option<u64>,
}

/// A result, or why the keyspace cannot be read.
pub(super) type SourceResult<T> = Result<T, Failure>;

impl PairSource {
    /// Opens a keyspace for reading. If a plain and a replicated keyspace both have this name, reads the
    /// plain one unless it is empty. A server makes the same choice.
    pub(super) fn open(location: &Location, keyspace: &KeyspaceName) -> SourceResult<PairSource> {
        PairSource::of(&open_any_for_reading(location)?.0, &keyspace.keyspace)
    }

    /// Like [`open`](PairSource::open), in an open store.
    pub(super) fn of(db: &Db, name: &str) -> SourceResult<PairSource> {
        let offline = Offline::of(db)?;
        let plain = match db.keyspace(name) {
            Err(error @ esker::Error::NoSuchKeyspace { .. }) => Err(error),
            found => Ok(found?),
        };
        let has_pairs = plain.as_ref().is_ok_and(|plain| !matches!(plain.first(), Ok(None)));
        if !has_pairs && offline.keyspaces().any(|known| known.name == name) {
            return Ok(PairSource::Replicated(offline, name.to_owned()));
        }
        Ok(PairSource::Plain(plain?, ExpiryLookup::of(db, name)?))
    }

    /// Says why a copy of this keyspace may lack keys: `db` is half restored, or holds one member's share.
    pub(super) fn why_partial(&self, db: &Db) -> SourceResult<Option<String>> {
        let PairSource::Replicated(offline, name) = self else { return Ok(None) };
        let kept =
            offline.cluster_state_bytes()?.and_then(|bytes| esker_cluster::formation::kept(&bytes).ok());
        let share = kept.filter(|(state, _)| state.members.len() > 1).map(|_| {
            format!("this member of a cluster has only its share of `{name}`, which may be outdated")
        });
        Ok(crate::backup::unfinished_restore(db).or(share))
    }

    /// Whether the engine's keyspace of this name has these very pairs and expiry times.
    pub(super) fn is_stored_as_read(&self) -> bool {
        matches!(self, PairSource::Plain(_, expiries) if !expiries.has_old())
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
                Ok(values(&offline.get(name, key)?).into_iter().map(|(value, _)| value).collect())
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
                    let own = cursor.as_mut().and_then(|cursor| expiry(cursor, &key, reverse));
                    Ok(old.is_none_or(|at| at > now).then_some(Pair { key, value, expires_at: old.or(own) }))
                };
                Box::new(directed(keyspace.range(bounds), reverse).map(pair).filter_map(Result::transpose))
            }
            PairSource::Replicated(offline, name) => {
                let records = directed(offline.records(name), reverse);
                Box::new(records.flat_map(move |record| {
                    match record {
                        Ok(record)
                            if bounds.contains(&record.key.to_vec()) && !is_bookkeeping(&record.key) =>
                        {
                            values(&record.set)
                                .into_iter()
                                .map(|(value, expires_at)| {
                                    Ok(Pair { key: record.key.clone(), value, expires_at })
                                })
                                .collect()
                        }
                        Ok(_) => Vec::new(),
                        Err(failure) => vec![Err(failure.into())],
                    }
                }))
            }
        }
    }
}

/// Returns when `key`, the next key of a range scan, expires. Only a cursor exposes expiry times, so `cursor`
/// moves in step with the range iterator. The cursor cannot replace the iterator: it has no bounds, so it
/// could hit damaged data outside the range. Its errors are ignored, because the iterator reports any error
/// inside the range.
fn expiry(cursor: &mut Cursor, key: &[u8], reverse: bool) -> Option<u64> {
    if cursor.valid() {
        let _ = if reverse { cursor.prev() } else { cursor.next() };
    }
    if !cursor.valid() || cursor.key() != key {
        let _ = cursor.seek(key);
    }
    if cursor.key() == key { cursor.expires_at().map(millis_of) } else { None }
}

fn directed<'a, I: DoubleEndedIterator + 'a>(
    items: I,
    reverse: bool,
) -> Box<dyn Iterator<Item = I::Item> + 'a> {
    if reverse { Box::new(items.rev()) } else { Box::new(items) }
}

/// Returns the values that are neither deleted nor expired, newest last, with their expiry times.
fn values(set: &SiblingSet) -> Vec<(Slice, Option<u64>)> {
    let mut visible: Vec<&Sibling> = set.visible(now_ms()).collect();
    visible.sort_by_key(|sibling| sibling.dot.age());
    let value = |sibling: &Sibling| Some((sibling.bytes()?.clone(), sibling.expires_at));
    visible.into_iter().filter_map(value).collect()
}

/// Returns the names of a store's keyspaces, except those that a node or server uses internally. A replicated
/// keyspace appears once, under its own name.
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
