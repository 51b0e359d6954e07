//! [`Fetched`]: a transaction whose keys were read in advance. It collects the changes, and each kind of
//! keyspace commits them in its own way.

use esker::Slice;
use esker_cluster::causality::Dot;
use esker_cluster::store::{Change, KeyVersion, KeyspaceId, Seen};
use esker_redis::keyspace::{Transaction, Watch};
use esker_redis::value::StoredValue;
use esker_redis::{ErrorReply, Options};
use std::borrow::Cow;
use std::ops::DerefMut;

/// Tells the writes of a key apart, for `WATCH`.
#[derive(Clone, Debug)]
pub enum Version {
    /// The transaction supports no watches.
    Unknown,
    /// In this node's store. The id is `None` if the keyspace does not exist yet.
    Stored(Option<KeyspaceId>, KeyVersion),
    /// In a linearizable keyspace: the dot (identifier) of the write that produced the value, or `None` if
    /// there is no value.
    Agreed(Option<Dot>),
}

impl Version {
    /// The version of each key in a keyspace that does not exist yet.
    pub fn unwritten() -> Version {
        Version::Stored(None, KeyVersion::default())
    }
}

/// A key, what it held, and its change.
pub struct Slot<K> {
    /// The key.
    pub key: K,
    /// Its value when it was read.
    pub stored: Option<StoredValue>,
    version: Version,
    /// What the transaction writes.
    pub change: Option<Change>,
}

impl<K: AsRef<[u8]>> Slot<K> {
    /// A key without a change.
    pub fn new(key: K, stored: Option<StoredValue>, version: Version) -> Slot<K> {
        Slot { key, stored, version, change: None }
    }

    /// A key as this node's store has it.
    pub fn of_seen(key: K, keyspace: KeyspaceId, seen: &Seen) -> Slot<K> {
        let stored = seen.value.clone().map(|(value, expires_at)| StoredValue { value, expires_at });
        Slot::new(key, stored, Version::Stored(Some(keyspace), seen.version.clone()))
    }

    /// The state that a later transaction compares with its own slot of the key.
    pub fn watch(&self) -> Watch {
        Box::new((self.version.clone(), self.stored.is_some()))
    }

    /// Refuses a change that is over the limits.
    pub fn check(&self, options: &Options) -> Result<(), ErrorReply> {
        match &self.change {
            Some(Change::Put { value, .. }) => options.check_pair(self.key.as_ref(), value.len()),
            _ => Ok(()),
        }
    }
}

/// The slots of a transaction, sorted by key.
pub struct Fetched<S>(pub S);

impl<K: AsRef<[u8]>, S: DerefMut<Target = [Slot<K>]>> Fetched<S> {
    fn slot(&mut self, key: &[u8]) -> &mut Slot<K> {
        let at = self.0.binary_search_by(|slot| slot.key.as_ref().cmp(key));
        &mut self.0[at.expect("a transaction uses only the keys with which it began")]
    }
}

impl<K: AsRef<[u8]>, S: DerefMut<Target = [Slot<K>]>> Transaction for Fetched<S> {
    fn get(&mut self, key: &[u8]) -> Result<Option<StoredValue>, ErrorReply> {
        Ok(self.slot(key).stored.clone())
    }

    fn put(&mut self, key: &[u8], value: Cow<'_, [u8]>, expires_at: Option<u64>) {
        let value = match value {
            Cow::Borrowed(value) => Slice::copy_from(value),
            Cow::Owned(value) => Slice::from(value),
        };
        self.slot(key).change = Some(Change::Put { value, expires_at });
    }

    fn delete(&mut self, key: &[u8]) {
        self.slot(key).change = Some(Change::Delete);
    }

    fn has_changes(&self) -> bool {
        self.0.iter().any(|slot| slot.change.is_some())
    }

    fn watch(&mut self, key: &[u8]) -> Result<Watch, ErrorReply> {
        Ok(self.slot(key).watch())
    }

    fn is_intact(&mut self, key: &[u8], watch: &Watch) -> Result<bool, ErrorReply> {
        let slot = self.slot(key);
        Ok(match (watch.downcast_ref::<(Version, bool)>(), &slot.version) {
            (Some((Version::Stored(keyspace, before), was_there)), Version::Stored(id, now)) => {
                (keyspace.is_none() || keyspace == id)
                    && now.is_unwritten_since(before)
                    && (slot.stored.is_some() || !was_there)
            }
            (Some((Version::Agreed(before), _)), Version::Agreed(now)) => before == now,
            _ => false,
        })
    }
}
