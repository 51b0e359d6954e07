//! Changes of one key that depend on its value.

use super::World;
use super::halt::{Check, ensure, ok, refused};
use super::routes::typed;
use crate::data::{Edit, Key, Value, Write};
use crate::held::Held;
use crate::history::Path;
use crate::op::{Family, Update};
use crate::settings::Hook;
use crate::tally::call;
use esker::operator::Counter;
use esker::{Atomic, Error, Expiry, Keyspace, Slice, Typed, WriteOptions};
use std::time::{Duration, UNIX_EPOCH};

const COUNTER: &[u8] = b"counter";

impl World {
    pub(super) fn update(
        &mut self,
        keyspace: usize,
        key: &Key,
        value: &Value,
        update: Update,
        family: Family,
    ) -> Check {
        let (Some(handle), Some(choice), Some(tree)) =
            (self.handle(keyspace).cloned(), self.choice(keyspace), &self.state.trees[keyspace])
        else {
            return Ok(());
        };
        // These write bytes that are not unique. The model could not follow them through hooks, a failure, or
        // a crash without a log.
        if matches!(update, Update::Increment | Update::Expire(_))
            && (choice.hook != Hook::None || !choice.log || self.may_fail())
        {
            return Ok(());
        }
        let key = match update {
            Update::PopFirst => tree.map.keys().next().map_or(key.as_ref(), |key| key),
            Update::PopLast => tree.map.keys().next_back().map_or(key.as_ref(), |key| key),
            Update::Increment => COUNTER,
            _ => key.as_ref(),
        };
        let (mut held, key) = (tree.map.get(key).cloned(), Key(key.to_vec()));
        if let (Some(held), Some(ttl)) = (&mut held, choice.live_seconds()) {
            match update {
                Update::Expire(None) => {
                    return refused!(handle.set_expiry(&key, None), Error::Invalid { .. });
                }
                Update::Increment => {
                    let end = self.end_of_life(&handle, held, ttl)?;
                    // A shorter time to live ends old entries after one more millisecond, and the model
                    // counts only seconds.
                    if end == self.state.now {
                        return Ok(());
                    }
                    held.expires = Some(end);
                }
                _ => {}
            }
        }
        let writes =
            Vec::from_iter(self.effect(&key, held.as_ref(), value, update).map(|edit| Write(keyspace, edit)));
        let old = held.as_ref().map(Held::bytes);
        let asked = Asked { to: &handle, key: &key.0, old: old.as_deref(), new: value.as_ref() };
        let committed = self.commit(&writes, if choice.log { Path::Log } else { Path::Unlogged }, |_| {
            let is_right = if family == Family::Typed {
                asked.with_types(update)
            } else {
                asked.with_bytes(update, family)
            };
            ensure!(ok("update", is_right)?, "the answer of {update:?} does not fit {key:?} = {held:?}");
            Ok(Some(()))
        })?;
        if committed.is_some() && choice.log {
            self.acknowledged(self.history.last, self.store.synced);
        }
        Ok(())
    }

    /// When the counter ends under a time to live. An increment must not put that off.
    fn end_of_life(&self, handle: &Keyspace, held: &Held, ttl: u64) -> Check<u64> {
        let at = handle.get_expiring(COUNTER)?.and_then(|(_, at)| at?.duration_since(UNIX_EPOCH).ok());
        let end = at.map_or(0, |at| at.as_secs().saturating_sub(self.epoch_millis / 1000));
        let [earliest, latest] = [held.newest().at.now, self.state.now]
            .map(|from| (from + ttl).min(held.expires.unwrap_or(u64::MAX)));
        ensure!(
            (earliest..=latest).contains(&end),
            "a counter ends at {end}, not within {earliest}..={latest}"
        );
        Ok(end)
    }

    /// What an update must write.
    fn effect(&mut self, key: &Key, held: Option<&Held>, value: &Value, update: Update) -> Option<Edit> {
        let (number, kept) =
            (self.next_number(), held.and_then(|held| held.expires).map(|at| at - self.state.now));
        let (value, expiry) = match update {
            Update::Insert if held.is_some() => return None,
            Update::Insert | Update::Swap | Update::Replace => (value.clone(), kept),
            Update::Remove | Update::PopFirst | Update::PopLast => return Some(Edit::Delete(key.clone())),
            Update::Increment => {
                (Value { number, bytes: Counter::encode(sum(held.map(Held::bytes).as_deref())).into() }, kept)
            }
            Update::Expire(seconds) => (Value { number, bytes: held?.bytes().into() }, seconds),
        };
        Some(match expiry {
            Some(seconds) => Edit::PutExpiring(key.clone(), value, seconds),
            None => Edit::Put(key.clone(), value),
        })
    }
}

/// A counter after one increment.
fn sum(old: Option<&[u8]>) -> i64 {
    old.and_then(Counter::decode).unwrap_or(0) + 1
}

fn expiry(seconds: Option<u64>) -> Option<Expiry> {
    seconds.map(|seconds| Duration::from_secs(seconds).into())
}

/// The arguments of an update. Its methods return whether the store's answer fits the old value.
#[derive(Clone, Copy)]
struct Asked<'a> {
    to: &'a Keyspace,
    key: &'a [u8],
    old: Option<&'a [u8]>,
    new: &'a [u8],
}

impl Asked<'_> {
    fn with_bytes(self, update: Update, family: Family) -> esker::Result<bool> {
        let Asked { to, key, old, new } = self;
        let replace = |found: Option<&[u8]>| (found == old).then_some(new);
        let remove = |found: Option<&[u8]>| Ok::<_, Error>((found != old).then_some(new));
        Ok(match (update, family) {
            (Update::Swap, Family::Own) => {
                call!(Keyspace::compare_and_swap(to, key, old, Some(new)))?.is_ok()
            }
            (Update::Insert, Family::Own) => {
                call!(Keyspace::insert_if_absent(to, key, new))? == old.is_none()
            }
            (Update::Replace, Family::Own) => call!(Keyspace::update(to, key, replace))?.is_some(),
            (Update::Swap, _) => {
                to.compare_and_swap(key, Some(new), None)?.is_err()
                    && call!(Atomic::compare_and_swap(to, key, old, Some(new)))?.is_ok()
            }
            (Update::Insert, _) => call!(Atomic::insert_if_absent(to, key, new))? == old.is_none(),
            (Update::Replace, _) => call!(Atomic::update(to, key, replace))?.is_some(),
            (Update::Remove, _) => call!(Atomic::try_update(to, key, remove))?.is_none(),
            (Update::Increment, _) => call!(Atomic::increment(to, key, 1, None))? == sum(old),
            (Update::Expire(seconds), _) => {
                call!(Atomic::set_expiry(to, key, expiry(seconds)))? == old.is_some()
            }
            (Update::PopFirst, _) => self.is_popped(call!(Atomic::pop_first(to))?),
            (Update::PopLast, _) => {
                self.is_popped(call!(Atomic::pop_last(&to.with(WriteOptions::default())))?)
            }
        })
    }

    fn with_types(self, update: Update) -> esker::Result<bool> {
        let Asked { key, old, new, .. } = self;
        let (to, counters) = (&typed(self.to.clone()), Typed::<Vec<u8>, i64>::assume(self.to.clone()));
        let replace = |found: Option<Slice>| (found.as_deref() == old).then_some(new);
        let remove = |found: Option<Slice>| Ok::<_, Error>((found.as_deref() != old).then_some(new));
        Ok(match update {
            Update::Swap => call!(Typed::compare_and_swap(to, key, old, Some(new)))?.is_ok(),
            Update::Insert => call!(Typed::insert_if_absent(to, key, new))? == old.is_none(),
            Update::Replace => call!(Typed::update(to, key, replace))?.is_some(),
            Update::Remove => call!(Typed::try_update(to, key, remove))?.is_none(),
            Update::Increment if sum(old) % 2 == 0 => {
                Typed::<Vec<u8>, u64>::assume(self.to.clone()).increment(key, 1, None)? == sum(old) as u64
            }
            Update::Increment => call!(Typed < _, i64 > ::increment(&counters, key, 1, None))? == sum(old),
            Update::Expire(seconds) => call!(Typed::set_expiry(to, key, expiry(seconds)))? == old.is_some(),
            Update::PopFirst => self.is_popped(call!(Typed::pop_first(to))?),
            Update::PopLast => self.is_popped(call!(Typed::pop_last(to))?),
        })
    }

    fn is_popped(self, pair: Option<(impl AsRef<[u8]>, Slice)>) -> bool {
        pair.as_ref().map(|(key, value)| (key.as_ref(), &value[..])) == self.old.map(|old| (self.key, old))
    }
}
