//! Checks of the whole store.

use super::halt::{Check, ok, wrong};
use super::{Open, World};
use crate::collected::{self, Noted};
use crate::data::{Edit, Key, Span, Write};
use crate::hooks::Carried;
use crate::model::{Map, short};
use crate::op::{How, Op, Reopen};
use crate::settings::StoreChoice;
use esker::{Db, Keyspace, ReadOptions, Readable};
use esker_table::codec::checksum::crc32c;
use std::collections::BTreeMap;

impl World {
    /// The end of a case: checks everything, closes the store, opens it, and checks again.
    pub(super) fn finish(&mut self) -> Check {
        self.attempt(&Op::ReadFeeds)?;
        if self.reader.is_some() {
            self.attempt(&Op::CatchUp)?;
        }
        self.check_all()?;
        // The other cases close a store that has work left.
        if self.number % 4 == 1 {
            self.attempt(&Op::Rest)?;
        }
        self.reopen(Reopen::Close, StoreChoice { paused: false, ..self.store }, None)?;
        self.rest()?;
        // There are no snapshots, so a full compaction must remove all old entries.
        for number in 0..self.open.len() {
            self.compact(number, &Span::ALL)?;
        }
        self.rest()?;
        self.check_all()?;
        self.check_copies()?;
        verify(self.db()?)?;
        self.grow_old()?;
        self.reader = None;
        self.check_cost()?;
        self.start_afresh()?;
        self.shut(Reopen::Close)
    }

    /// Whatever has happened to it, the store deletes its keys, takes a write, and comes to rest at the size
    /// of that.
    fn start_afresh(&mut self) -> Check {
        for number in 0..self.open.len() {
            let Some(tree) = &self.state.trees[number] else { continue };
            let mut edits = Vec::from_iter(tree.map.keys().map(|key| Edit::Delete(Key(key.to_vec()))));
            edits.push(Edit::Put(Key(b"afresh".to_vec()), self.fresh_value(20)));
            let writes = Vec::from_iter(edits.into_iter().map(|edit| Write(number, edit)));
            ok("after all trouble", self.write(&writes, How::PLAIN))?;
            self.look()?;
            self.compact(number, &Span::ALL)?;
        }
        self.rest()?;
        self.check_all()
    }

    /// Entries with a time to live must disappear without further operations.
    fn grow_old(&mut self) -> Check {
        let ttls = self.open.iter().flatten().filter_map(|open| open.choice.liberties().ttl);
        let Some(longest) = ttls.max() else { return Ok(()) };
        // The store knows ages only to a fraction of the time to live, so this takes several steps.
        for _ in 0..8 {
            self.advance(longest / 2)?;
            self.rest()?;
        }
        for (number, open) in self.open.iter().enumerate() {
            let (Some(Open { handle: Some(handle), choice, .. }), Some(tree)) =
                (open, &self.state.trees[number])
            else {
                continue;
            };
            ok(format_args!("keyspace {number} grown old"), content(handle, &tree.map))?;
            if choice.liberties().ttl.is_some() && !tree.map.is_empty() {
                return wrong!("keyspace {number} keeps {} entries that are too old", tree.map.len());
            }
        }
        Ok(())
    }

    /// Compares every keyspace and every snapshot with the model.
    pub(super) fn check_all(&mut self) -> Check {
        for number in 0..self.open.len() {
            let (Some(handle), Some(tree)) = (self.handle(number), &self.state.trees[number]) else {
                continue;
            };
            ok(format_args!("keyspace {number}"), content(handle, &tree.map))?;
            if self.store.small {
                // The second get of a key puts it into the cache of pairs, and the third finds it there.
                for _ in 0..2 {
                    ok(format_args!("keyspace {number} read again"), gets(handle, &tree.map))?;
                }
            }
            for (snapshot, state) in &self.held.snapshots {
                let map = state.map_of(number, tree.id);
                let range = snapshot.keyspace(handle).range(..);
                ok(format_args!("keyspace {number} at a snapshot"), scan(range, &map))?;
                if self.store.small {
                    // Reads at different moments must not get each other's answers from the cache of pairs.
                    let then = handle.with(ReadOptions::new().snapshot(snapshot));
                    ok(format_args!("keyspace {number} at a snapshot"), gets(&then, &map))?;
                }
            }
            self.view(number)?;
        }
        for which in 0..self.held.ranges.len() {
            self.draw_held(which, 0, usize::MAX)?;
        }
        Ok(())
    }

    pub(super) fn size(&self, keyspace: usize, span: &Span) -> Check {
        let Some(handle) = self.handle(keyspace) else { return Ok(()) };
        // A background thread may flush or compact between the calls. Then both are measured again.
        let (part, whole) = loop {
            let whole = ok("approximate_size", handle.approximate_size(..))?;
            let part = ok("approximate_size", handle.approximate_size(span.bounds()))?;
            if ok("approximate_size", handle.approximate_size(..))? == whole {
                break (part, whole);
            }
        };
        if part > whole {
            return wrong!("{span:?} takes {part} bytes, and everything {whole}");
        }
        Ok(())
    }

    /// Every entry must be in exactly one table or unflushed. The newest entry of each live key must be that
    /// of the model.
    pub(super) fn view(&self, keyspace: usize) -> Check {
        let (Some(open), Some(tree)) = (&self.open[keyspace], &self.state.trees[keyspace]) else {
            return Ok(());
        };
        let Some(handle) = &open.handle else { return Ok(()) };
        let view = ok("view", handle.view())?;
        let mut noted: Vec<Noted> = Vec::new();
        for table in view.tables() {
            match (&table.collected, open.choice.collector) {
                (Some(bytes), true) => {
                    let entries =
                        collected::decode(bytes).ok_or("a collector's bytes are damaged".to_owned())?;
                    let seqno = |entry: &Noted| table.seqno.unwrap_or(entry.seqno);
                    noted.extend(entries.into_iter().map(|entry| Noted { seqno: seqno(&entry), ..entry }));
                }
                (None, false) => {}
                (got, wanted) => {
                    let got = got.is_some();
                    return wrong!("table {}: collected {got}, collector {wanted}", table.number);
                }
            }
        }
        if !open.choice.collector {
            return Ok(());
        }
        noted.extend(view.unflushed().map(|entry| {
            let carried = entry.value.as_deref().map(Carried::decode);
            Noted {
                key: entry.key.to_vec(),
                seqno: entry.seqno,
                value: carried.as_ref().map(|carried| carried.digests().collect()),
                deleted: carried.is_some_and(|carried| carried.deleted),
            }
        }));
        noted.sort();
        for pair in noted.windows(2) {
            if pair[0].key == pair[1].key && pair[0].seqno == pair[1].seqno {
                return wrong!("an entry is in a view twice: {} @ {}", short(&pair[0].key), pair[0].seqno);
            }
        }
        if !tree.fold {
            return newest(&noted, &tree.map);
        }
        // A view does not tell which entries a range delete hides.
        let deleted = ok("deleted_ranges", view.deleted_ranges())?;
        let is_clear =
            |key: &[u8]| !deleted.iter().any(|range| (&range.start[..]..&range.end[..]).contains(&key));
        let mut map = Map::clone(&tree.map);
        map.retain(|key, _| is_clear(key));
        noted.retain(|entry| is_clear(&entry.key));
        sums(&noted, &map, open.had_limit)
    }
}

pub(super) fn verify(db: &Db) -> Check {
    let report = ok("verify", db.verify())?;
    ok("verify", report.problems.into_iter().next().map_or(Ok(()), Err))
}

/// Checks that the newest entry of each key is that of the model. `noted` must be sorted.
fn newest(noted: &[Noted], map: &Map) -> Check {
    let newest: BTreeMap<&[u8], &Noted> = noted.iter().map(|entry| (&entry.key[..], entry)).collect();
    for (key, held) in map {
        let found = newest.get(&key[..]).and_then(|entry| entry.value.as_ref());
        if found != Some(&Carried::decode(&held.bytes()).digests().collect()) {
            return wrong!("a view's newest entry of {} is not {held:?}", short(key));
        }
    }
    Ok(())
}

/// Checks that every value since its key's last delete is counted once, as an entry or carried by a newer
/// one. If tables are dropped, the oldest values may be missing. `noted` must be sorted.
fn sums(noted: &[Noted], map: &Map, drops: bool) -> Check {
    let mut wanted = map.iter().peekable();
    for entries in noted.chunk_by(|a, b| a.key == b.key) {
        let mut counted: Vec<u32> = Vec::new();
        for entry in entries.iter().rev() {
            let Some(digests) = &entry.value else { break };
            counted.extend(digests);
            if entry.deleted {
                break;
            }
        }
        let key = &entries[0].key;
        if counted.is_empty() {
            continue;
        }
        let Some((_, held)) = wanted.next_if(|(k, _)| ***k == **key) else {
            return wrong!(
                "a view counts {counted:?} of {}, where the model stands at {:?}",
                short(key),
                wanted.peek()
            );
        };
        let put: Vec<u32> = std::iter::once(crc32c(&held.written())).chain(held.older()).collect();
        if counted != put && !(drops && put.starts_with(&counted)) {
            return wrong!("a view counts {counted:?} of {}, not {put:?}", short(key));
        }
    }
    match wanted.next() {
        None => Ok(()),
        Some((key, held)) => wrong!("a view does not count ({}, {held:?})", short(key)),
    }
}

/// Compares all results of a keyspace with a map: forwards, backwards, and key by key.
pub(super) fn content(handle: &Keyspace, map: &Map) -> Check {
    scan(handle.range(..), map)?;
    let mut back = handle.range(..).rev();
    for (key, value) in map.iter().rev() {
        match ok("scan backwards", back.next().transpose())? {
            Some((k, v)) if k[..] == key[..] && v[..] == value.bytes()[..] => {}
            other => {
                let got = other.map(|(k, v)| (short(&k), short(&v)));
                return wrong!("backwards there is {got:?} where ({}, {value:?}) belongs", short(key));
            }
        }
    }
    if let Some(more) = ok("scan backwards", back.next().transpose())? {
        return wrong!("backwards there also is {}", short(&more.0));
    }
    gets(handle, map)
}

fn gets(handle: &impl Readable, map: &Map) -> Check {
    for (key, value) in map {
        match ok("get", handle.get(key))? {
            Some(got) if got[..] == value.bytes()[..] => {}
            other => return wrong!("{} is {:?}, not {value:?}", short(key), other.map(|v| short(&v))),
        }
    }
    Ok(())
}

fn scan(range: esker::Range, map: &Map) -> Check {
    let mut wanted = map.iter();
    for entry in range {
        let (key, value) = ok("scan", entry)?;
        match wanted.next() {
            Some((k, v)) if k[..] == key[..] && v.bytes()[..] == value[..] => {}
            other => {
                let other = other.map(|(k, v)| (short(k), v));
                return wrong!("there is ({}, {}) where {other:?} belongs", short(&key), short(&value));
            }
        }
    }
    match wanted.next() {
        Some((key, value)) => wrong!("there is nothing where ({}, {value:?}) belongs", short(key)),
        None => Ok(()),
    }
}
