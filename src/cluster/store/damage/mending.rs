//! Mending: replaces damaged tables of the engine after the data that they lost came back from other
//! replicas.
//!
//! Scrubbing or a compaction finds a damaged table, and compactions skip it. Reads of its damaged blocks
//! fail. Once the lost data is back, the store *gives up* the table, which allows the engine to replace it.
//! The steps depend on the kind of table:
//!
//! - **Tables of records.** The store recomputes the digests of the table's key range, without the damaged
//!   records. The digests then differ from those of other replicas, so anti-entropy finds the keys and heals
//!   them. Next, the store verifies a period that begins after all writes in the table. That proves that the
//!   store has every write of the table that another replica can read. The store reports the table's
//!   [`Gaps`], and gives it up once the node has found that they hide no loss.
//! - **Tables of separate values.** The store reads the values of all records in the table's key range. If a
//!   value is damaged, its record is healed from other replicas. Once all values can be read, the store gives
//!   up the table. It reads the values once more when the table is gone, because a cache may have hidden the
//!   damage.
//!
//! The engine replaces the table with a new one that has only the intact entries. Then the store recomputes
//! the digests of the range once more. Until that is done, a read that asks only this replica may return an
//! older value of a lost key.

use super::gaps::{self, GapSearch, Gaps};
use crate::causality::{Content, Period};
use crate::store::digests::KeyList;
use crate::store::failure::Result;
use crate::store::keys::Records;
use crate::store::keyspace::KeyspaceId;
use crate::store::layout::{self, TOKEN_LEN, leaf_of};
use crate::store::lock::locked;
use crate::store::progress::Progress;
use crate::store::record::each_record;
use crate::store::replicated::ReplicatedKeyspace;
use esker::{Slice, UnreadableTable};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

/// A step ends after it read the values of this many records, or more than [`READ_BYTES`] bytes.
const READ_RECORDS: usize = 256;
const READ_BYTES: usize = 4 << 20;
/// A step ends after it found this many damaged keys.
const HEALED_KEYS: usize = 32;
/// How far the clocks of other nodes may be ahead, in milliseconds.
const LEAD_MILLIS: u64 = 60_000;
/// The pause between two passes over a table's values, if the first pass found damage. The damaged values are
/// healed during the pause.
const PAUSE_MILLIS: u64 = 30_000;

/// The damaged tables of replicated keyspaces, by the name of the engine's keyspace and the number of the
/// table.
#[derive(Debug, Default)]
struct Mending {
    heads: BTreeMap<(String, u64), DamagedHeads>,
    bodies: BTreeMap<(String, u64), DamagedBodies>,
}

/// A damaged table of records.
#[derive(Debug)]
struct DamagedHeads {
    leaves: RangeInclusive<u16>,
    search: GapSearch,
    /// All writes in the table are from this period or earlier.
    since: Period,
    is_given_up: bool,
}

/// A damaged table of separate values.
#[derive(Debug)]
struct DamagedBodies {
    table: UnreadableTable,
    /// Whether the engine had replaced the table before the current pass began.
    is_replaced: bool,
    /// Whether such a pass has found no damage.
    is_mended: bool,
    /// The storage key of the next record to read.
    from: Vec<u8>,
    /// Whether the current pass over the records has found a damaged value.
    found_damage: bool,
    /// When to continue.
    next_millis: u64,
}

/// The result of a step.
#[derive(Debug, Default)]
pub(crate) struct Mended {
    /// Keys with damaged values.
    pub(crate) unreadable: Vec<(KeyspaceId, Slice)>,
    /// Those of each damaged table of records whose search has ended.
    pub(crate) gaps: Vec<Gaps>,
    /// Whether more work is ready, so that the next step can follow immediately.
    pub(crate) more: bool,
}

/// Mends the damaged tables of a store.
pub(crate) struct Mender {
    records: Arc<Records>,
    progress: Arc<Progress>,
    /// Lock this before the settlement and the stripes.
    mending: Mutex<Mending>,
}

impl Mender {
    pub(crate) fn new(records: Arc<Records>, progress: Arc<Progress>) -> Mender {
        Mender { records, progress, mending: Mutex::default() }
    }

    /// Runs the next step of mending for each damaged table.
    pub(crate) fn mend(&self, wall_millis: u64) -> Result<Mended> {
        let keyspaces = self.records.keyspaces.all().clone();
        let mut mended = Mended::default();
        for replicated in keyspaces.values() {
            let wrong = replicated.watermark.table_digests.take_wrong(replicated.heads.name());
            wrong.into_iter().for_each(|leaf| replicated.digests.count_again(leaf));
        }
        // Skip keyspaces with one replica: no other node can supply the lost data.
        for replicated in keyspaces.values().filter(|replicated| replicated.definition.replicas > 1) {
            self.mend_heads(replicated, wall_millis, &mut mended)?;
            self.mend_bodies(replicated, wall_millis, &mut mended)?;
        }
        Ok(mended)
    }

    fn mend_heads(
        &self,
        replicated: &ReplicatedKeyspace,
        wall_millis: u64,
        mended: &mut Mended,
    ) -> Result<()> {
        let (name, damaged) = (replicated.heads.name(), replicated.heads.unreadable_tables());
        // Find the latest period from which a table can have writes. Other nodes' clocks may be ahead, and
        // this node's clock may have been set back.
        let latest = self.records.engine.config.periods.at(wall_millis.saturating_add(LEAD_MILLIS));
        let latest = latest.max(self.progress.settlement().promised);
        let mut mending = locked(&self.mending);
        let mut replaced_since = None;
        mending.heads.retain(|(keyspace, number), table| {
            let stays = keyspace != name || damaged.iter().any(|damaged| damaged.number == *number);
            if !stays {
                // The engine has replaced the table. Older records are visible again where the table's
                // records were lost, so recompute the digests.
                replicated.digests.count_range_again(&table.leaves);
                self.progress.lost_since.fetch_max(latest.0, Ordering::AcqRel);
                replaced_since = replaced_since.max(Some(table.since));
            }
            // The wall clock may have been far ahead when the table was found.
            table.since = table.since.min(latest);
            stays
        });
        if !mending.heads.values().any(|table| table.is_given_up) {
            // A replaced table has no writes after `since`, so the lead need not pass twice. A node verifies
            // only periods that it has promised, so the verification of a later one begins after the
            // replacement.
            let promised = self.progress.settlement().promised;
            let in_doubt = mending.heads.values().map(|table| table.since).fold(promised, Period::max);
            let until = replaced_since.map_or(latest, |since| since.min(latest).max(in_doubt));
            self.progress.lost_since.fetch_min(until.0, Ordering::AcqRel);
        }
        for table in damaged {
            let id = (name.to_owned(), table.number);
            match mending.heads.get_mut(&id) {
                None => {
                    let (leaves, since) = (leaf_of(&table.first_key)..=leaf_of(&table.last_key), latest);
                    self.progress.lost_since.fetch_max(since.0, Ordering::AcqRel);
                    self.progress.verify_again()?;
                    replicated.digests.count_range_again(&leaves);
                    let search = GapSearch::new(&replicated.heads, &table);
                    mending.heads.insert(id, DamagedHeads { leaves, search, since, is_given_up: false });
                }
                Some(known) if known.is_given_up => {}
                Some(known) => {
                    let is_verified = self.progress.settlement().verified > known.since;
                    if is_verified {
                        known.search.repeat_once();
                    }
                    if known.search.step(&replicated.heads) {
                        let (keyspace, leaves) = (replicated.definition.id, known.search.gaps().to_vec());
                        mended.gaps.push(Gaps { keyspace, table: table.number, leaves, is_verified });
                    } else {
                        mended.more = true;
                    }
                }
            }
        }
        Ok(())
    }

    /// Lets the engine replace the damaged table of records with this number.
    pub(crate) fn give_up(&self, number: u64) -> Result<()> {
        let keyspaces = self.records.keyspaces.all().clone();
        let mut mending = locked(&self.mending);
        for replicated in keyspaces.values() {
            let Some(known) = mending.heads.get_mut(&(replicated.heads.name().to_owned(), number)) else {
                continue;
            };
            // More data may be lost when the engine replaces the table. So ignore all verifications until it
            // has done so.
            self.progress.lost_since.store(u32::MAX, Ordering::Release);
            self.progress.verify_again()?;
            self.records.author.change_actor()?;
            replicated.distrust_files()?;
            replicated.heads.give_up_unreadable(number);
            known.is_given_up = true;
        }
        Ok(())
    }

    /// Tells another replica in which of these leaves this store may have lost records.
    pub(crate) fn gaps_among(&self, keyspace: KeyspaceId, leaves: Vec<u16>) -> Result<KeyList> {
        let heads = &self.records.keyspaces.get(keyspace)?.heads;
        let mending = locked(&self.mending);
        let tables = || mending.heads.iter().filter(|((name, _), _)| name == heads.name());
        let is_gap = |leaf: &u16| {
            // A damaged block also fails the reads of the leaves between its records. That loses nothing.
            let is_explained = |error: esker::Error| {
                tables().any(|((_, number), table)| {
                    gaps::is_in_table(&error, *number) && !table.search.may_have(*leaf)
                })
            };
            tables().any(|(_, table)| table.search.gaps().binary_search(leaf).is_ok())
                || gaps::count_records(heads, *leaf).is_err_and(|error| !is_explained(error))
        };
        Ok(gaps::answer(leaves.into_iter().filter(is_gap)))
    }

    fn mend_bodies(
        &self,
        replicated: &ReplicatedKeyspace,
        wall_millis: u64,
        mended: &mut Mended,
    ) -> Result<()> {
        let (name, damaged) = (replicated.bodies.name(), replicated.bodies.unreadable_tables());
        let mut mending = locked(&self.mending);
        let is_there = |number| damaged.iter().any(|damaged| damaged.number == number);
        mending.bodies.retain(|_, bodies| !bodies.is_mended);
        for table in &damaged {
            let id = (name.to_owned(), table.number);
            if !mending.bodies.contains_key(&id) {
                // The damaged table may hold the keys that record the keyspace's clears, so write them again.
                replicated.distrust_files()?;
                let _stripes = self.records.stripes.lock_all();
                replicated.keep_clears_again(&self.records.engine)?;
            }
            mending.bodies.entry(id).or_insert_with(|| DamagedBodies::new(table));
        }
        for (_, bodies) in mending.bodies.iter_mut().filter(|((keyspace, _), _)| keyspace == name) {
            let table = &bodies.table.clone();
            if !bodies.is_replaced && !is_there(table.number) {
                (bodies.is_replaced, bodies.from) = (true, DamagedBodies::new(table).from);
            }
            // A clock that was set back does not prolong the pause.
            if !(1..=PAUSE_MILLIS).contains(&bodies.next_millis.saturating_sub(wall_millis)) {
                self.read_bodies(replicated, table, bodies, wall_millis, mended);
            }
        }
        Ok(())
    }

    /// Reads the separate values of the next records in the key range of `table`, and adds the keys with
    /// damaged values to `mended`. Gives up the table after a full pass that finds no damage.
    fn read_bodies(
        &self,
        replicated: &ReplicatedKeyspace,
        table: &UnreadableTable,
        bodies: &mut DamagedBodies,
        wall_millis: u64,
        mended: &mut Mended,
    ) {
        let (mut read, mut bytes, mut found) = (0, 0, Vec::new());
        let visit = |storage_key: &Slice, head: Option<&Slice>| {
            let is_full = read == READ_RECORDS || bytes > READ_BYTES || found.len() == HEALED_KEYS;
            if is_full || storage_key[..] > table.last_key[..] {
                return false;
            }
            read += 1;
            // A record that cannot be read is healed together with its values, so it is skipped here.
            if head.is_some_and(|head| lacks_values(replicated, storage_key, head, &mut bytes)) {
                found.extend(layout::user_key(storage_key));
            }
            true
        };
        let next =
            each_record(&replicated.heads, &self.records.engine.db.snapshot(), bodies.from.clone(), visit);
        bodies.found_damage |= !found.is_empty();
        match next.filter(|next| next[..] <= table.last_key[..]) {
            Some(next) => {
                bodies.from = next;
                mended.more |= found.is_empty();
            }
            None if bodies.found_damage => {
                *bodies =
                    DamagedBodies { next_millis: wall_millis + PAUSE_MILLIS, ..DamagedBodies::new(table) };
            }
            None if bodies.is_replaced => bodies.is_mended = true,
            None => replicated.bodies.give_up_unreadable(table.number),
        }
        mended.unreadable.extend(found.into_iter().map(|key| (replicated.definition.id, key)));
    }
}

impl DamagedBodies {
    fn new(table: &UnreadableTable) -> DamagedBodies {
        // The key of a value begins with the storage key of its record, which begins with the token.
        let token = &table.first_key[..table.first_key.len().min(TOKEN_LEN)];
        DamagedBodies {
            table: table.clone(),
            is_replaced: false,
            is_mended: false,
            from: token.to_vec(),
            found_damage: false,
            next_millis: 0,
        }
    }
}

/// Whether an intact record has damaged separate values. Adds the size of its values to `bytes`.
fn lacks_values(
    replicated: &ReplicatedKeyspace,
    storage_key: &Slice,
    head: &Slice,
    bytes: &mut usize,
) -> bool {
    // This drops the values that were cleared or that expired before the watermark. Damage to them does not
    // matter.
    let Ok(set) = replicated.decode(storage_key, head) else { return false };
    set.siblings().iter().any(|sibling| {
        if let Content::Value { len, .. } = &sibling.content {
            *bytes += *len as usize;
        }
        replicated.is_damaged(storage_key, &set, sibling.dot)
    })
}
