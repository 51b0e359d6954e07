//! [`Reader`]: the state of a store that is read beside its writer.

use super::recovery::Recovered;
use crate::error::{Error, Result};
use crate::fs::Env;
use crate::image::Image;
use crate::keyspaces::{KeyspaceState, Keyspaces};
use crate::pin::Pinned;
use crate::read::{ReadPoint, ReadState, Shown, SnapshotGuard};
use esker_table::SeqNo;
use std::sync::{Arc, Mutex};

/// What a reader has in addition to a store that is opened read-only.
pub(crate) struct Reader {
    pub(super) image: Arc<Image>,
    /// What reads see. It is replaced as a whole, so that all keyspaces move at once.
    pub(crate) shown: Pinned<Shown>,
    /// The replay of the log so far. `None` if it cannot be continued. Held while the reader catches up.
    pub(super) replayed: Mutex<Option<Recovered>>,
}

impl Reader {
    pub(super) fn new(image: Arc<Image>, replayed: Recovered) -> Reader {
        Reader { image, shown: Pinned::new(Arc::default()), replayed: Mutex::new(Some(replayed)) }
    }

    /// Lets reads see these keyspaces, up to `seqno`.
    pub(crate) fn show(&self, keyspaces: &Keyspaces, seqno: SeqNo) {
        let keyspaces = keyspaces.read();
        // This keeps lookups off their shortest path, which knows nothing of readers.
        keyspaces.iter().for_each(|keyspace| keyspace.note_expiring());
        let states = keyspaces.iter().map(|keyspace| (keyspace.id, keyspace.read_state())).collect();
        let bypassed = keyspaces.iter().map(|keyspace| (keyspace.id, keyspace.last_unlogged())).collect();
        let timed = keyspaces.iter().filter(|keyspace| keyspace.ttl_buckets.can_expire());
        let horizons = timed.map(|one| (one.id, one.ttl_buckets.horizons_from(self.image.now_millis())));
        self.shown.store(Arc::new(Shown { states, seqno, bypassed, horizons: horizons.collect() }));
    }

    /// Like [`KeyspaceState::begin_read`]. `keyspace` may be a state from before the reader last caught up.
    #[inline(never)]
    pub(crate) fn begin_read(
        &self,
        keyspace: &KeyspaceState,
        snapshot: Option<&SnapshotGuard>,
    ) -> Result<(Arc<ReadState>, ReadPoint)> {
        self.shown.with(|now| {
            // A keyspace that is newer than the snapshot has only entries that the snapshot does not see.
            let then = snapshot.and_then(|snapshot| snapshot.shown.as_deref());
            let shown = then.filter(|then| then.states.contains_key(&keyspace.id)).unwrap_or(now);
            let dropped = || Error::NoSuchKeyspace { name: keyspace.name().to_owned() };
            let state = shown.states.get(&keyspace.id).ok_or_else(dropped)?;
            let mut point = state.point(snapshot, || now.seqno);
            if let Some(horizons) = shown.horizons.get(&keyspace.id) {
                point.horizon = horizons.at(point.millis).min(point.seqno);
            }
            Ok((state.clone(), point))
        })
    }
}
