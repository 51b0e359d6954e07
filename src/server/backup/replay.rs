//! The options with which a restore replays the log of a store.

use esker::Builder;
use esker_cluster::store::DirectoryOptions;

/// The store may be a node's, whose tables need its collectors.
pub(crate) fn for_replay(builder: Builder) -> Builder {
    let options = DirectoryOptions::default();
    builder.keyspace_options_by(move |name| options.of_keyspace(name))
}
