//! [`Claims`]: the regions of a keyspace that compactions are changing. Only the holder of a claim removes or
//! moves tables in its region.

use crate::compaction::Region;
use crate::sync::std_lock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

/// A compaction gets this long to end by itself before it is interrupted.
const MOMENT: Duration = Duration::from_millis(100);

/// See the head of this file.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    held: Mutex<Held>,
    released: Condvar,
    /// How many callers have waited for more than a [`MOMENT`], and must not wait long.
    impatient: AtomicUsize,
}

/// The claims in the order in which they were made, including those that still wait.
#[derive(Debug, Default)]
struct Held {
    regions: Vec<Region>,
    /// One for each region, ascending.
    tickets: Vec<u64>,
    next_ticket: u64,
}

/// Holds a region until it is dropped.
pub(crate) struct Claim<'a> {
    claims: &'a Claims,
    ticket: u64,
}

impl Held {
    fn add(&mut self, region: Region) -> u64 {
        self.regions.push(region);
        self.tickets.push(self.next_ticket);
        self.next_ticket += 1;
        self.next_ticket - 1
    }

    /// Whether a claim that is older than `ticket` meets `region`.
    fn blocks(&self, ticket: u64, region: &Region) -> bool {
        self.tickets.iter().zip(&self.regions).any(|(&older, other)| older < ticket && other.meets(region))
    }
}

impl Claims {
    /// Claims the region that `choose` returns. It gets the claimed regions, and its work must stay out of
    /// them.
    pub(crate) fn try_claim<T>(
        &self,
        choose: impl FnOnce(&[Region]) -> Option<(Region, T)>,
    ) -> Option<(Claim<'_>, T)> {
        let mut held = std_lock(&self.held);
        let (region, chosen) = choose(&held.regions)?;
        Some((Claim { claims: self, ticket: held.add(region) }, chosen))
    }

    /// Claims the whole keyspace, if nothing is claimed.
    pub(crate) fn try_claim_all(&self) -> Option<Claim<'_>> {
        Some(self.try_claim(|running| running.is_empty().then_some((Region::ALL, ())))?.0)
    }

    /// Claims a region, and waits for the earlier claims that meet it.
    pub(crate) fn claim(&self, region: &Region) -> Claim<'_> {
        let ticket = std_lock(&self.held).add(region.clone());
        self.wait(ticket, region);
        Claim { claims: self, ticket }
    }

    pub(crate) fn claim_all(&self) -> Claim<'_> {
        self.claim(&Region::ALL)
    }

    /// Like [`claim_all`](Claims::claim_all), but asks the holders of earlier claims to give up.
    pub(crate) fn interrupt_and_claim_all(&self) -> Claim<'_> {
        let mut held = std_lock(&self.held);
        let ticket = held.add(Region::ALL);
        drop(self.released.wait_timeout_while(held, MOMENT, |held| held.blocks(ticket, &Region::ALL)));
        self.impatient.fetch_add(1, Relaxed);
        self.wait(ticket, &Region::ALL);
        self.impatient.fetch_sub(1, Relaxed);
        Claim { claims: self, ticket }
    }

    /// Whether the holders of claims are asked to give up.
    pub(crate) fn are_wanted(&self) -> bool {
        self.impatient.load(Relaxed) > 0
    }

    /// Waits for the compactions that are running. Others may begin meanwhile.
    pub(crate) fn wait_for_running(&self) {
        let ticket = std_lock(&self.held).next_ticket;
        self.wait(ticket, &Region::ALL);
    }

    pub(crate) fn running(&self) -> Vec<Region> {
        std_lock(&self.held).regions.clone()
    }

    fn wait(&self, ticket: u64, region: &Region) {
        drop(
            self.released
                .wait_while(std_lock(&self.held), |held| held.blocks(ticket, region))
                .unwrap_or_else(PoisonError::into_inner),
        );
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        let mut held = std_lock(&self.claims.held);
        let found = held.tickets.binary_search(&self.ticket);
        debug_assert!(found.is_ok() && held.tickets.len() == held.regions.len(), "a claim is lost");
        if let Ok(index) = found {
            held.tickets.remove(index);
            held.regions.remove(index);
        }
        self.claims.released.notify_all();
    }
}
