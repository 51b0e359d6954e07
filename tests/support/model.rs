//! The model of a store: a map for each keyspace, and the expected position of each cursor.
//!
//! In some keyspaces a store may remove, change or drop entries in compactions. After such work the model
//! reads the whole keyspace. The contents must be something that the entries may have become; see [`became`].
//! After that they are the expected contents.

use crate::data::{Edit, KEYSPACES, Span, Write};
use crate::held::{Held, Liberties, Moment};
use crate::op::Move;
use esker::Slice;
use std::collections::{BTreeMap, HashSet, VecDeque};
use std::ops::Bound;
use std::rc::Rc;

/// The entries of a keyspace.
pub type Map = BTreeMap<Rc<[u8]>, Held>;

/// A keyspace. Clones share the map until one of them changes.
#[derive(Clone, Debug)]
pub struct Tree {
    /// Unique among all keyspaces of the case, including dropped ones.
    pub id: u32,
    /// Its name.
    pub name: Rc<str>,
    /// Whether it has a fold.
    pub fold: bool,
    /// Its entries.
    pub map: Rc<Map>,
}

/// A whole store at one moment. Cloning it makes a snapshot.
#[derive(Clone, Debug, Default)]
pub struct State {
    /// By number. `None` if there is no such keyspace.
    pub trees: [Option<Tree>; KEYSPACES],
    /// The model's clock in seconds.
    pub now: u64,
}

impl State {
    /// The entries in this state of the keyspace with this id. Empty if the keyspace did not exist then.
    pub fn map_of(&self, keyspace: usize, id: u32) -> Rc<Map> {
        match &self.trees[keyspace] {
            Some(tree) if tree.id == id => tree.map.clone(),
            _ => Rc::default(),
        }
    }

    /// Applies a write.
    pub fn apply(&mut self, Write(keyspace, edit): &Write, at: Moment, gone: &Gone) {
        if let Some(tree) = &mut self.trees[*keyspace] {
            tree.apply(edit, at, gone);
        }
    }

    /// Sets the clock, and removes the entries that have expired by then.
    pub fn advance_to(&mut self, now: u64) {
        self.now = now;
        self.trees.iter_mut().flatten().for_each(|tree| tree.expire(now));
    }
}

impl Tree {
    /// Applies a change.
    pub fn apply(&mut self, edit: &Edit, at: Moment, gone: &Gone) {
        let map = Rc::make_mut(&mut self.map);
        let before = remove(map, edit);
        let before = before.filter(|held| !gone.contains(&held.newest().value.number));
        let (key, held) = match (edit, before) {
            (Edit::Put(key, value), Some(before)) if self.fold => (key, Held::new(value, at).upon(&before)),
            (Edit::Merge(key, value), Some(before)) => (key, before.with_operand(value, at)),
            (Edit::Put(key, value) | Edit::Merge(key, value), _) => (key, Held::new(value, at)),
            (
                Edit::Delete(_) | Edit::DeleteRange(_) | Edit::DeletePrefix(_) | Edit::PutExpiring(_, _, 0),
                _,
            ) => return,
            (Edit::PutExpiring(key, value, seconds), _) => {
                (key, Held::new(value, at).until(at.now + seconds))
            }
        };
        map.insert(key.as_ref().into(), held);
    }

    /// Takes the entries that the store has left.
    pub fn shrink_to(&mut self, map: Map) {
        self.map = Rc::new(map);
    }

    /// Removes the entries that have expired by `now`.
    pub fn expire(&mut self, now: u64) {
        Rc::make_mut(&mut self.map).retain(|_, held| held.expires.is_none_or(|expires| expires > now));
    }
}

/// Removes the keys that a change concerns. Returns the entry if that is a single key.
fn remove(map: &mut Map, edit: &Edit) -> Option<Held> {
    match edit {
        Edit::DeleteRange(span) => map.retain(|key, _| !span.contains(key)),
        Edit::DeletePrefix(prefix) => map.retain(|key, _| !key.starts_with(&prefix.0)),
        _ => return map.remove(edit.key()?.as_ref()),
    }
    None
}

/// The entries in a range.
pub fn entries_of(map: &Map, span: &Span) -> VecDeque<(Rc<[u8]>, Held)> {
    map.iter().filter(|(key, _)| span.contains(key)).map(|(key, held)| (key.clone(), held.clone())).collect()
}

/// Numbers of values that the store has removed. They must not return.
pub type Gone = HashSet<u32>;

/// Finds out what the entries of a keyspace have become if a scan returns this content.
///
/// # Errors
/// If the entries cannot have become this.
pub fn became(
    map: &Map,
    content: &[(Slice, Slice)],
    liberties: Liberties,
    gone: &Gone,
    now: u64,
) -> Result<Map, String> {
    let mut kept = Vec::new();
    let mut newest_evicted = None;
    let mut content = content.iter().peekable();
    for (key, held) in map {
        if content.peek().is_some_and(|(k, _)| k[..] < key[..]) {
            break;
        }
        let found = content.next_if(|(k, _)| k[..] == key[..]).map(|(_, value)| value);
        let differs = || format!("{} is {:?}, not {held:?}", short(key), found.map(|value| short(value)));
        let held_now =
            found.map(|value| held.reads_as(key, value, liberties).ok_or_else(differs)).transpose()?;
        if held_now.is_none() && liberties.filter && held.is_filtered(key) {
            continue;
        }
        for part in held.lost_in(held_now.as_ref()) {
            let has_expired = liberties.ttl.is_some_and(|ttl| part.at.now + ttl <= now);
            if has_expired || gone.contains(&part.value.number) {
                continue;
            }
            if !liberties.evicts {
                return Err(differs());
            }
            newest_evicted = newest_evicted.max(Some((part.at.order, key)));
        }
        if let Some(held) = held_now {
            if held.parts.iter().any(|part| gone.contains(&part.value.number)) {
                return Err(format!("{} = {held:?} was gone, and is back", short(key)));
            }
            kept.push((key.clone(), held));
        }
    }
    if let Some((key, value)) = content.next() {
        return Err(format!("there also is {} = {}", short(key), short(value)));
    }
    if let Some((order, evicted)) = newest_evicted
        && !liberties.was_interrupted
        && let Some((key, held)) = kept.iter().find(|(_, held)| held.newest().at.order < order)
    {
        return Err(format!(
            "{} = {:?} is gone, but the older {} = {held:?} stays",
            short(evicted),
            map[evicted],
            short(key)
        ));
    }
    Ok(Map::from_iter(kept))
}

/// Bytes for a message. Long keys are cut.
pub fn short(bytes: &[u8]) -> String {
    match bytes.len() {
        0..=40 => format!("\"{}\"", bytes.escape_ascii()),
        len => format!("\"{}…\"*{len}", bytes[..16].escape_ascii()),
    }
}

/// The position of a cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// Not positioned: `next` goes to the first key, and `prev` to the last.
    New,
    /// Before the first key.
    Before,
    /// On a key.
    On(Rc<[u8]>),
    /// After the last key.
    After,
}

impl Place {
    /// The position after a move.
    pub fn after(&self, step: &Move, map: &Map) -> Place {
        let first = || map.keys().next();
        let last = || map.keys().next_back();
        let forward = |key: Option<&Rc<[u8]>>| key.map_or(Place::After, |key| Place::On(key.clone()));
        let backward = |key: Option<&Rc<[u8]>>| key.map_or(Place::Before, |key| Place::On(key.clone()));
        let above =
            |bound: Bound<&[u8]>| map.range::<[u8], _>((bound, Bound::Unbounded)).next().map(|(k, _)| k);
        let below =
            |bound: Bound<&[u8]>| map.range::<[u8], _>((Bound::Unbounded, bound)).next_back().map(|(k, _)| k);
        match (step, self) {
            (Move::First, _) => forward(first()),
            (Move::Last, _) => backward(last()),
            (Move::Seek(key), _) => forward(above(Bound::Included(&key.0))),
            (Move::SeekForPrev(key), _) => backward(below(Bound::Included(&key.0))),
            (Move::Next, Place::New | Place::Before) => forward(first()),
            (Move::Next, Place::On(key)) => forward(above(Bound::Excluded(key))),
            (Move::Next, Place::After) => Place::After,
            (Move::Prev, Place::New | Place::After) => backward(last()),
            (Move::Prev, Place::On(key)) => backward(below(Bound::Excluded(key))),
            (Move::Prev, Place::Before) => Place::Before,
        }
    }
}
