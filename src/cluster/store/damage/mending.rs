//! [`Mender`]: replaces damaged tables of the engine after the data that they lost came back from other
//! replicas.
//!
//! The opening, scrubbing or a compaction finds a damaged table, and compactions skip it. Reads of its
//! damaged blocks fail. Once the lost data is back, the store *gives up* the table, and the engine replaces
//! it by one with the intact entries. The steps before that depend on the kind of table; see [`DamagedHeads`]
//! and [`DamagedBodies`].

use super::bodies::DamagedBodies;
use super::gaps;
use super::heads::{DamagedHeads, Surroundings};
use super::pass::Mended;
use crate::causality::Period;
use crate::store::failure::Result;
use crate::store::keys::Records;
use crate::store::keyspace::KeyspaceId;
use crate::store::lock::locked;
use crate::store::operation::GapList;
use crate::store::progress::Progress;
use crate::store::replicated::ReplicatedKeyspace;
use esker::stats::UnreadableTable;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

/// How far the clocks of other nodes may be ahead, in milliseconds.
const LEAD_MILLIS: u64 = 60_000;

/// The damaged tables of replicated keyspaces, by the name of the engine's keyspace and the number of the
/// table.
#[derive(Debug, Default)]
struct Mending {
    heads: BTreeMap<(String, u64), DamagedHeads>,
    bodies: BTreeMap<(String, u64), DamagedBodies>,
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
        // Other nodes' clocks may be ahead, and this node's clock may have been set back.
        let latest = self.records.engine.config.periods.at(wall_millis.saturating_add(LEAD_MILLIS));
        let latest = latest.max(self.progress.settlement().promised);
        let (records, progress) = (&*self.records, &*self.progress);
        let around = Surroundings { records, progress, replicated, latest, wall_millis };
        let damaged = replicated.heads.unreadable_tables();
        let mut mending = locked(&self.mending);
        mending.forget_replaced_heads(&damaged, &around);
        for table in damaged {
            let known = match mending.heads.entry((replicated.heads.name().to_owned(), table.number)) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(DamagedHeads::new(table, &around)?),
            };
            known.step(&around, mended)?;
        }
        Ok(())
    }

    /// Lets the engine replace the damaged table of records with this number, if it is healed.
    pub(crate) fn give_up(&self, keyspace: KeyspaceId, number: u64) -> Result<()> {
        let replicated = self.records.keyspaces.get(keyspace)?;
        let mut mending = locked(&self.mending);
        let known = mending.heads.get_mut(&(replicated.heads.name().to_owned(), number));
        let Some(known) = known.filter(|known| known.is_healed()) else { return Ok(()) };
        // More data may be lost when the engine replaces the table. So ignore all verifications until it has
        // done so.
        self.progress.lost_since.store(u32::MAX, Ordering::Release);
        self.progress.verify_again()?;
        self.records.author.change_actor()?;
        replicated.distrust_files()?;
        replicated.heads.give_up_unreadable(number);
        known.note_given_up();
        Ok(())
    }

    /// Tells another replica in which of these leaves this store may have lost records or values.
    pub(crate) fn gaps_among(&self, keyspace: KeyspaceId, leaves: &[u16]) -> Result<GapList> {
        let replicated = self.records.keyspaces.get(keyspace)?;
        let mut list = gaps::gaps_among(&replicated.heads, &self.records.engine.db.snapshot(), leaves);
        let mending = locked(&self.mending);
        for (_, table) in mending.bodies.iter().filter(|((name, _), _)| name == replicated.bodies.name()) {
            list.gaps.extend(leaves.iter().filter(|leaf| table.gaps.contains(leaf)));
        }
        list.gaps.sort_unstable();
        list.gaps.dedup();
        Ok(list)
    }

    fn mend_bodies(
        &self,
        replicated: &ReplicatedKeyspace,
        wall_millis: u64,
        mended: &mut Mended,
    ) -> Result<()> {
        let (name, damaged) = (replicated.bodies.name(), replicated.bodies.unreadable_tables());
        let mut mending = locked(&self.mending);
        mending.bodies.retain(|_, bodies| !bodies.is_mended);
        for table in &damaged {
            if let Entry::Vacant(new) = mending.bodies.entry((name.to_owned(), table.number)) {
                // The damaged table may hold the keys that record the keyspace's clears, so write them again.
                replicated.distrust_files()?;
                let _stripes = self.records.stripes.lock_all();
                replicated.keep_clears_again(&self.records.engine)?;
                new.insert(DamagedBodies::new(table.clone()));
            }
        }
        for ((_, number), bodies) in mending.bodies.iter_mut().filter(|((keyspace, _), _)| keyspace == name) {
            if !damaged.iter().any(|table| table.number == *number) {
                bodies.note_replaced();
            }
            bodies.step(replicated, &self.records.engine.db.snapshot(), wall_millis, mended);
        }
        Ok(())
    }
}

impl Mending {
    /// Forgets the tables of a keyspace that are no longer `damaged`, and lets verifications count again.
    fn forget_replaced_heads(&mut self, damaged: &[UnreadableTable], around: &Surroundings<'_>) {
        let Surroundings { progress, replicated, latest, .. } = *around;
        let mut replaced_since = None;
        self.heads.retain(|(keyspace, number), table| {
            let stays = keyspace != replicated.heads.name()
                || damaged.iter().any(|damaged| damaged.number == *number);
            if !stays {
                // The replacement may have lost further records.
                replicated.digests.count_range_again(&table.leaves());
                progress.lost_since.fetch_max(latest.0, Ordering::AcqRel);
                replaced_since = replaced_since.max(Some(table.since));
            }
            // The wall clock may have been far ahead when the table was found.
            table.since = table.since.min(latest);
            stays
        });
        if !self.heads.values().any(DamagedHeads::is_given_up) {
            // A replaced table has no writes after `since`, so the lead need not pass twice. A node verifies
            // only periods that it has promised, so the verification of a later one begins after the
            // replacement.
            let promised = progress.settlement().promised;
            let in_doubt = self.heads.values().map(|table| table.since).fold(promised, Period::max);
            let until = replaced_since.map_or(latest, |since| since.min(latest).max(in_doubt));
            progress.lost_since.fetch_min(until.0, Ordering::AcqRel);
        }
    }
}
