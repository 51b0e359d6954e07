//! What a stream keeps in the trees of its collection. This is a stored format. Numbers are big-endian,
//! unless they are varints.
//!
//! An *id* is 16 bytes: the milliseconds, then the sequence number. The numbers of the collection are the
//! last id (two), the greatest deleted id (two), and how many entries were ever added.
//!
//! `main` maps the id of each entry to the number of its fields and values, then the length and the bytes of
//! each, with varints. `side` is sorted by these keys, in which `<name>` is the length of a name as a varint,
//! then the name:
//!
//! | key | value |
//! |---|---|
//! | `0` group | the last delivered id; the entries read (8 bytes), or -1 if that is unknown |
//! | `1` `<group>` `c` consumer | when it was last seen (8 bytes, milliseconds since 1970) |
//! | `1` `<group>` `o` `<consumer>` id | empty: the consumer owns this pending entry |
//! | `1` `<group>` `p` id | when it was last delivered (8 bytes); how often (8 bytes); the name of its consumer |
//!
//! So each count is a difference of two ranks, and all that belongs to a group is one range.

use super::encoding::{malformed, take_varint};
use super::header::Collection;
use super::tree::{Tree, Words};
use crate::error_reply::ErrorReply;
use esker::layers::varint;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fmt;
use std::ops::{Range, RangeInclusive};

/// The id of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id(u128);

impl Id {
    /// No entry has this id.
    pub(crate) const ZERO: Id = Id(0);
    pub(crate) const MAX: Id = Id(u128::MAX);

    pub(crate) fn new(millis: u64, sequence: u64) -> Id {
        Id(u128::from(millis) << 64 | u128::from(sequence))
    }

    pub(crate) fn millis(self) -> u64 {
        (self.0 >> 64) as u64
    }

    fn sequence(self) -> u64 {
        self.0 as u64
    }

    pub(crate) fn next(self) -> Option<Id> {
        self.0.checked_add(1).map(Id)
    }

    pub(crate) fn previous(self) -> Option<Id> {
        self.0.checked_sub(1).map(Id)
    }

    /// The key of its entry in `main`.
    pub(crate) fn key(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    /// The id with which a key of either tree ends.
    pub(crate) fn of(key: &[u8]) -> Result<Id, ErrorReply> {
        key.last_chunk().map(|bytes| Id(u128::from_be_bytes(*bytes))).ok_or_else(malformed)
    }

    /// The id with which the key at `position` ends.
    pub(crate) fn at(tree: &Tree, position: usize) -> Result<Option<Id>, ErrorReply> {
        let mut id = None;
        tree.visit(position..position + 1, false, &mut |key, _| {
            id = Some(Id::of(key)?);
            Ok(false)
        })?;
        Ok(id)
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.millis(), self.sequence())
    }
}

/// What a stream remembers even if it has no entries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Counters {
    pub(crate) last: Id,
    /// Trimming does not count as a delete.
    pub(crate) max_deleted: Id,
    pub(crate) added: i64,
}

impl Counters {
    pub(crate) fn of(stream: &Collection) -> Counters {
        let [a, b, c, d, added] = stream.numbers();
        Counters { last: Id::new(a, b), max_deleted: Id::new(c, d), added: added as i64 }
    }

    pub(crate) fn store(self, stream: &mut Collection) {
        let Counters { last, max_deleted: deleted, added } = self;
        stream.set_numbers([
            last.millis(),
            last.sequence(),
            deleted.millis(),
            deleted.sequence(),
            added as u64,
        ]);
    }
}

fn put_sized(out: &mut Vec<u8>, bytes: &[u8]) {
    varint::put(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn take<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], ErrorReply> {
    rest.split_off(..N).and_then(|bytes| bytes.try_into().ok()).ok_or_else(malformed)
}

/// Encodes the fields and values of an entry.
pub(crate) fn encode_fields<'w>(words: impl ExactSizeIterator<Item = &'w [u8]> + Clone) -> Vec<u8> {
    let mut out = Vec::with_capacity(words.clone().map(|word| word.len() + 3).sum());
    varint::put(&mut out, words.len() as u64);
    words.for_each(|word| put_sized(&mut out, word));
    out
}

/// The fields and values of an entry, in turns.
pub(crate) fn decode_fields(mut rest: &[u8]) -> Result<Vec<&[u8]>, ErrorReply> {
    let count = take_varint(&mut rest).ok_or_else(malformed)?;
    let words = (0..count).map(|_| {
        let len = usize::try_from(take_varint(&mut rest)?).ok()?;
        rest.split_off(..len)
    });
    words.collect::<Option<_>>().ok_or_else(malformed)
}

/// The positions of the keys that are `prefix` followed by one of `ids`. In `main`, the prefix is empty.
pub(crate) fn between(
    tree: &Tree,
    prefix: &[u8],
    ids: RangeInclusive<Id>,
) -> Result<Range<usize>, ErrorReply> {
    let rank = |id: &Id| tree.rank(&[prefix, &id.key()].concat());
    let ((start, _), (end, is_there)) = (rank(ids.start())?, rank(ids.end())?);
    Ok(start..start.max(end + usize::from(is_there)))
}

/// The positions of the keys that begin with `prefix`.
fn under(side: &Tree, prefix: &[u8]) -> Result<Range<usize>, ErrorReply> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX).ok_or_else(malformed)?;
    Ok(side.rank(prefix)?.0..side.rank(&[&prefix[..last], &[prefix[last] + 1]].concat())?.0)
}

/// An entry that was delivered and is not acknowledged.
#[derive(Clone, Debug)]
pub(crate) struct Pending {
    pub(crate) id: Id,
    pub(crate) consumer: Vec<u8>,
    pub(crate) delivered_at: u64,
    pub(crate) deliveries: i64,
}

impl Pending {
    fn decode(id: Id, mut rest: &[u8]) -> Result<Pending, ErrorReply> {
        let delivered_at = u64::from_be_bytes(take(&mut rest)?);
        let deliveries = i64::from_be_bytes(take(&mut rest)?);
        Ok(Pending { id, consumer: rest.to_vec(), delivered_at, deliveries })
    }

    /// The milliseconds since its last delivery. Another node's clock may have been ahead.
    pub(crate) fn idle(&self, now: u64) -> i64 {
        now.saturating_sub(self.delivered_at) as i64
    }
}

/// Gets something, and returns whether to go on.
type Visit<'v, T> = &'v mut dyn FnMut(T) -> Result<bool, ErrorReply>;

/// A consumer group. Its consumers and pending entries are in the tree `side` that its functions take.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub(crate) name: Vec<u8>,
    pub(crate) last_delivered: Id,
    /// How many entries were ever added up to the last delivered one, if that is known.
    pub(crate) entries_read: Option<i64>,
}

impl Group {
    fn decode(name: &[u8], mut rest: &[u8]) -> Result<Group, ErrorReply> {
        let last_delivered = Id(u128::from_be_bytes(take(&mut rest)?));
        let entries_read = Some(i64::from_be_bytes(take(&mut rest)?)).filter(|read| *read != -1);
        Ok(Group { name: name.to_vec(), last_delivered, entries_read })
    }

    pub(crate) fn find(side: &Tree, name: &[u8]) -> Result<Option<Group>, ErrorReply> {
        side.get(&[b"0", name].concat())?.map(|value| Group::decode(name, &value)).transpose()
    }

    pub(crate) fn count(side: &Tree) -> Result<usize, ErrorReply> {
        under(side, b"0").map(|groups| groups.len())
    }

    /// Visits the groups in the order of their names.
    pub(crate) fn visit(side: &Tree, visit: Visit<'_, Group>) -> Result<(), ErrorReply> {
        side.visit(under(side, b"0")?, false, &mut |key, value| {
            visit(Group::decode(key.get(1..).unwrap_or_default(), value)?)
        })
    }

    pub(crate) fn store(&self, side: &mut Tree) -> Result<(), ErrorReply> {
        let value = [&self.last_delivered.key()[..], &self.entries_read.unwrap_or(-1).to_be_bytes()].concat();
        side.put(&[b"0", &self.name[..]].concat(), &value).map(drop)
    }

    pub(crate) fn destroy(&self, side: &mut Tree) -> Result<(), ErrorReply> {
        side.remove_range(under(side, &self.key(b"", b""))?)?;
        side.remove(&[b"0", &self.name[..]].concat()).map(drop)
    }

    fn key(&self, part: &[u8], rest: &[u8]) -> Vec<u8> {
        let mut key = Vec::with_capacity(self.name.len() + 64);
        key.push(b'1');
        put_sized(&mut key, &self.name);
        key.extend(part.iter().chain(rest));
        key
    }

    /// The key of a pending entry among those of `owner`, or among those of the group. Without an id, it is
    /// the prefix of all.
    fn pending_key(&self, owner: Option<&[u8]>, id: &[u8]) -> Vec<u8> {
        let Some(owner) = owner else { return self.key(b"p", id) };
        let mut key = self.key(b"o", b"");
        put_sized(&mut key, owner);
        key.extend_from_slice(id);
        key
    }

    pub(crate) fn consumer_count(&self, side: &Tree) -> Result<usize, ErrorReply> {
        under(side, &self.key(b"c", b"")).map(|consumers| consumers.len())
    }

    /// Visits the consumers in the order of their names, each with the time at which it was last seen.
    pub(crate) fn visit_consumers(
        &self,
        side: &Tree,
        visit: Visit<'_, (Vec<u8>, u64)>,
    ) -> Result<(), ErrorReply> {
        let prefix = self.key(b"c", b"");
        side.visit(under(side, &prefix)?, false, &mut |key, mut value| {
            let name = key.get(prefix.len()..).ok_or_else(malformed)?;
            visit((name.to_vec(), u64::from_be_bytes(take(&mut value)?)))
        })
    }

    /// When a consumer was last seen, if it exists.
    pub(crate) fn seen_at(&self, side: &Tree, consumer: &[u8]) -> Result<Option<u64>, ErrorReply> {
        side.get(&self.key(b"c", consumer))?
            .map(|value| take(&mut &value[..]).map(u64::from_be_bytes))
            .transpose()
    }

    /// Records that a consumer was seen. Returns whether that has created it.
    pub(crate) fn see(&self, side: &mut Tree, consumer: &[u8], now: u64) -> Result<bool, ErrorReply> {
        side.put(&self.key(b"c", consumer), &now.to_be_bytes()).map(|old| old.is_none())
    }

    /// Removes a consumer and its pending entries. Returns how many it had, if it existed.
    pub(crate) fn remove_consumer(
        &self,
        side: &mut Tree,
        consumer: &[u8],
    ) -> Result<Option<usize>, ErrorReply> {
        if side.remove(&self.key(b"c", consumer))?.is_none() {
            return Ok(None);
        }
        // The keys of the group's list come after the owned ones, so removing them leaves these positions as
        // they are.
        let owned = self.all_pending(side, Some(consumer))?;
        for position in owned.clone() {
            side.remove(&self.pending_key(None, &Id::at(side, position)?.ok_or_else(malformed)?.key()))?;
        }
        side.remove_range(owned.clone()).map(|()| Some(owned.len()))
    }

    /// The positions of the pending entries with these ids: those of `owner`, or those of the whole group.
    pub(crate) fn pending_between(
        &self,
        side: &Tree,
        owner: Option<&[u8]>,
        ids: RangeInclusive<Id>,
    ) -> Result<Range<usize>, ErrorReply> {
        between(side, &self.pending_key(owner, b""), ids)
    }

    pub(crate) fn all_pending(&self, side: &Tree, owner: Option<&[u8]>) -> Result<Range<usize>, ErrorReply> {
        self.pending_between(side, owner, Id::ZERO..=Id::MAX)
    }

    /// Visits the pending entries at positions that [`pending_between`](Group::pending_between) has returned.
    pub(crate) fn visit_pending(
        &self,
        side: &Tree,
        positions: Range<usize>,
        visit: Visit<'_, Pending>,
    ) -> Result<(), ErrorReply> {
        side.visit(positions, false, &mut |key, value| match value {
            [] => visit(self.pending(side, Id::of(key)?)?.ok_or_else(malformed)?),
            _ => visit(Pending::decode(Id::of(key)?, value)?),
        })
    }

    /// The pending entry at one such position.
    pub(crate) fn pending_at(&self, side: &Tree, position: usize) -> Result<Pending, ErrorReply> {
        self.pending(side, Id::at(side, position)?.ok_or_else(malformed)?)?.ok_or_else(malformed)
    }

    /// The least pending id from `start` on.
    pub(crate) fn first_pending(&self, side: &Tree, start: Id) -> Result<Option<Id>, ErrorReply> {
        let next = side.at(side.rank(&self.pending_key(None, &start.key()))?.0)?;
        let prefix = self.pending_key(None, b"");
        next.filter(|(key, _)| key.starts_with(&prefix)).map(|(key, _)| Id::of(&key)).transpose()
    }

    pub(crate) fn pending(&self, side: &Tree, id: Id) -> Result<Option<Pending>, ErrorReply> {
        side.get(&self.pending_key(None, &id.key()))?.map(|value| Pending::decode(id, &value)).transpose()
    }

    /// Stores a pending entry, and takes it from the consumer that had it. The new consumer must exist by the
    /// end of the command.
    pub(crate) fn assign(&self, side: &mut Tree, pending: &Pending) -> Result<(), ErrorReply> {
        let Pending { id, consumer, delivered_at, deliveries } = pending;
        let value = [&delivered_at.to_be_bytes()[..], &deliveries.to_be_bytes(), consumer].concat();
        if let Some(old) = side.put(&self.pending_key(None, &id.key()), &value)? {
            match Pending::decode(*id, &old)?.consumer {
                old if old == *consumer => return Ok(()),
                old => side.remove(&self.pending_key(Some(&old), &id.key()))?,
            };
        }
        side.put(&self.pending_key(Some(consumer), &id.key()), b"").map(drop)
    }

    /// Removes a pending entry. Returns whether there was one.
    pub(crate) fn release(&self, side: &mut Tree, id: Id) -> Result<bool, ErrorReply> {
        let Some(old) = side.remove(&self.pending_key(None, &id.key()))? else { return Ok(false) };
        side.remove(&self.pending_key(Some(&Pending::decode(id, &old)?.consumer), &id.key())).map(|_| true)
    }
}

/// Visits, in order, the ids that are pending in some group although their entries are gone. Each comes with
/// its rank in `main`.
fn visit_orphans(
    stream: &Collection,
    visit: &mut dyn FnMut(Id, usize) -> Result<(), ErrorReply>,
) -> Result<(), ErrorReply> {
    let (side, mut lists, mut last) = (&stream.side, BinaryHeap::new(), Id::ZERO);
    // Merging the groups' lists needs memory only for each group.
    let head = |list: Range<usize>| -> Result<_, ErrorReply> {
        let id = if list.is_empty() { None } else { Id::at(side, list.start)? };
        Ok(id.map(|id| Reverse((id, list.start, list.end))))
    };
    Group::visit(side, &mut |group| {
        lists.extend(head(group.all_pending(side, None)?)?);
        Ok(true)
    })?;
    while let Some(Reverse((id, start, end))) = lists.pop() {
        lists.extend(head(start + 1..end)?);
        if std::mem::replace(&mut last, id) != id
            && let (rank, false) = stream.main.rank(&id.key())?
        {
            visit(id, rank)?;
        }
    }
    Ok(())
}

fn text(value: impl fmt::Display) -> Vec<u8> {
    value.to_string().into_bytes()
}

fn export_entries(
    key: &[u8],
    main: &Tree,
    positions: Range<usize>,
    command: Words<'_>,
) -> Result<(), ErrorReply> {
    main.visit(positions, false, &mut |id, fields| {
        command(&[&[b"XADD", key, &text(Id::of(id)?)][..], &decode_fields(fields)?].concat()).map(|()| true)
    })
}

fn export_group(key: &[u8], side: &Tree, group: &Group, command: Words<'_>) -> Result<(), ErrorReply> {
    let (name, read) = (&group.name, text(group.entries_read.unwrap_or(-1)));
    command(&[b"XGROUP", b"CREATE", key, name, &text(group.last_delivered), b"ENTRIESREAD", &read])?;
    group.visit_consumers(side, &mut |(consumer, _)| {
        command(&[b"XGROUP", b"CREATECONSUMER", key, name, &consumer]).map(|()| true)
    })?;
    group.visit_pending(side, group.all_pending(side, None)?, &mut |pending| {
        let (id, time, count) = (text(pending.id), text(pending.delivered_at), text(pending.deliveries));
        let claim: [&[u8]; 6] = [b"XCLAIM", key, name, &pending.consumer, b"0", &id];
        command(&[claim, [b"TIME", &time, b"RETRYCOUNT", &count, b"FORCE", b"JUSTID"]].concat())
            .map(|()| true)
    })
}

/// Passes `command` the commands that rebuild a stream in a key that does not exist. No command sets when a
/// consumer was last seen.
pub(super) fn export(key: &[u8], stream: &Collection, command: Words<'_>) -> Result<(), ErrorReply> {
    let (Collection { main, side, .. }, Counters { last, max_deleted, added }) =
        (stream, Counters::of(stream));
    if main.is_empty() {
        command(&[b"XGROUP", b"CREATE", key, b"none", b"0", b"MKSTREAM"])?;
        command(&[b"XGROUP", b"DESTROY", key, b"none"])?;
    }
    // Only an entry that exists can be claimed, so those that are pending and gone come back for a moment.
    let mut done = 0;
    visit_orphans(stream, &mut |id, rank| {
        export_entries(key, main, std::mem::replace(&mut done, rank)..rank, command)?;
        command(&[b"XADD", key, &text(id), b"", b""])
    })?;
    export_entries(key, main, done..main.len(), command)?;
    Group::visit(side, &mut |group| export_group(key, side, &group, command).map(|()| true))?;
    // Those at the beginning are trimmed, because nothing sets the greatest deleted id back to zero.
    visit_orphans(stream, &mut |id, rank| {
        if rank > 0 { command(&[b"XDEL", key, &text(id)]) } else { Ok(()) }
    })?;
    command(&[b"XTRIM", key, b"MAXLEN", &text(main.len())])?;
    let top = text(last.max(max_deleted));
    command(&[b"XSETID", key, &top, b"ENTRIESADDED", &text(added), b"MAXDELETEDID", &text(max_deleted)])?;
    if last < max_deleted { command(&[b"XSETID", key, &text(last)]) } else { Ok(()) }
}
