//! The options of the engine's keyspaces that a store uses: their kinds, and the hooks for keyspaces of
//! records.

use crate::store::digests::TableDigests;
use crate::store::engine::existing;
use crate::store::layout::{BODIES, HEADS, HINTS, INTERNAL_KIND, NODE, REPLICATED_KIND};
use crate::store::watermark::{PrevFold, Watermark};
use esker::{Db, Keyspace, KeyspaceOptions};
use std::sync::Arc;

/// The options of the engine's keyspaces with reserved names. Programs that open a node's directory for
/// writing must pass them to the engine.
pub fn options_for(name: &str) -> Option<KeyspaceOptions> {
    // Without a watermark, compaction drops no records.
    options_with(name, &Arc::default())
}

/// Like [`options_for`], for a store with this watermark.
pub(crate) fn options_with(name: &str, watermark: &Arc<Watermark>) -> Option<KeyspaceOptions> {
    match name {
        NODE => Some(KeyspaceOptions::new().kind(INTERNAL_KIND)),
        HINTS => Some(KeyspaceOptions::new().kind(INTERNAL_KIND).keep_unreadable(true)),
        _ if name.ends_with(HEADS) => {
            let options = KeyspaceOptions::new().kind(REPLICATED_KIND);
            let fold = PrevFold::new(name, watermark.clone());
            let digests = TableDigests::new(name, watermark.clone());
            Some(options.fold(Arc::new(fold)).collector(Arc::new(digests)).keep_unreadable(true))
        }
        _ if name.ends_with(BODIES) => {
            Some(KeyspaceOptions::new().kind(REPLICATED_KIND).keep_unreadable(true))
        }
        _ => None,
    }
}

/// Opens a keyspace of the engine, or creates it with its options.
pub(crate) fn open_or_create(db: &Db, name: &str, watermark: &Arc<Watermark>) -> esker::Result<Keyspace> {
    let create = || db.create_keyspace(name, options_with(name, watermark).unwrap_or_default());
    existing(db, name)?.map_or_else(create, Ok)
}
