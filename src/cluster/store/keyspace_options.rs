//! Applies engine options to keyspaces. Callers use the keyspace names that users see, not the names of the engine's keyspaces.

use super::replicated::ReplicatedKeyspace;
use super::store::{Store, locked};
use esker::{Error, KeyspaceOptions};
use std::collections::BTreeMap;
use std::sync::PoisonError;

impl Store {
    /// Sets engine options by keyspace name. The options apply to existing plain keyspaces, and to replicated keyspaces,
    /// including those that are created later. The engine stores the options. Keyspaces that are not in `options` do not change.
    ///
    /// # Errors
    /// `Invalid` if an option is invalid, or does not suit replicated keyspaces, such as a time to live; errors of the
    /// engine.
    pub fn set_keyspace_options(&self, options: BTreeMap<String, KeyspaceOptions>) -> esker::Result<()> {
        // The lock prevents the creation of keyspaces meanwhile.
        let _state = locked(&self.cluster_state);
        for (name, options) in &options {
            match self.db().keyspace(name) {
                Err(Error::NoSuchKeyspace { .. }) => {}
                plain => plain?.set_options(options.clone())?,
            }
        }
        *locked(&self.keyspace_options) = options;
        let keyspaces = self.keyspaces.read().unwrap_or_else(PoisonError::into_inner).clone();
        keyspaces.values().try_for_each(|replicated| self.apply_keyspace_options(replicated))
    }

    /// Applies the options that were set for this keyspace's name, if there are any, to its two engine keyspaces.
    pub(super) fn apply_keyspace_options(&self, replicated: &ReplicatedKeyspace) -> esker::Result<()> {
        let options = locked(&self.keyspace_options).get(&replicated.definition.name).cloned();
        let Some(options) = options else { return Ok(()) };
        replicated.heads.set_options(options.clone())?;
        replicated.bodies.set_options(options)
    }
}
