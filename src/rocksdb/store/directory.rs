//! What is done to a store that is not open. A directory of RocksDB changes only with the same leave as for a
//! take-over, because some programs destroy a store that they cannot open.

use super::{Store, side_files};
use crate::lock;
use crate::options::Options;
use crate::status::{Code, Result};
use esker::{Db, Error};
use esker_migrate::Source;
use std::path::Path;

impl Store {
    /// The names of a store's families, in the order of their creation. The store may be open.
    pub fn list_families(path: &Path, options: &Options) -> Result<Vec<String>> {
        let db = match &options.env {
            Some(env) => {
                lock(&env.0).get(path).ok_or_else(|| Error::NoStore { path: path.to_owned() })?.0.clone()
            }
            None => {
                esker_migrate::finish_replacement(path)?;
                if Source::recognizes(path) {
                    return Ok(Source::family_names(path)?);
                }
                Db::open_reader(path)?
            }
        };
        let mut names = db.keyspaces();
        names.sort_by_cached_key(|name| db.keyspace(name).map(|keyspace| keyspace.id()).ok());
        Ok(names)
    }

    /// The options that a store was last opened with, and those of each family. They lack the program's own
    /// objects. `NotFound` if the store has no file of options, because defaults could change what it keeps.
    pub fn latest_options(path: &Path) -> Result<(Options, Vec<(String, Options)>)> {
        let names = Store::list_families(path, &Options::default()).map_err(|status| {
            if path.join("CURRENT").exists() { status } else { Code::NotFound.with(status.message) }
        })?;
        let mut file = side_files::read_options(path);
        // A take-over records only what an export needs. The opening that adds the rest may not have ended.
        let old_store = path.join(esker_migrate::OLD_STORE);
        if file.is_just_taken_over && old_store.exists() {
            file = side_files::read_options(&old_store);
        }
        if file.families.is_empty() {
            return Err(Code::NotFound.with(format!("No options files found in {}", path.display())));
        }
        let recorded = |name: &String| {
            let missing =
                || Code::NotFound.with(format!("{} has no options for the family `{name}`", path.display()));
            file.families.iter().find(|(other, _)| other == name).cloned().ok_or_else(missing)
        };
        let families = names.iter().map(recorded).collect::<Result<_>>()?;
        Ok((file.store, families))
    }

    /// Removes a store, if there is one. Other files in its directory stay.
    pub fn destroy(path: &Path, options: &Options) -> Result<()> {
        if let Some(env) = &options.env {
            let mut stores = lock(&env.0);
            if stores.get(path).is_some_and(|(_, is_open)| *is_open) {
                return Err(Error::Locked { path: path.to_owned() }.into());
            }
            stores.remove(path);
            return Ok(());
        }
        esker_migrate::finish_replacement(path)?;
        if esker_migrate::holds_other_store(path)? {
            options.check_take_over(path, "destroy it")?;
        }
        Ok(esker_migrate::remove_store(path)?)
    }

    /// Repairs a store of Esker. An intact one does not change. `Corruption` afterwards if data may be lost.
    pub fn repair(path: &Path, options: &Options) -> Result<()> {
        options.check()?;
        esker_migrate::finish_replacement(path)?;
        if Source::recognizes(path) {
            return Err(Code::NotSupported
                .with(format!("{} is a store of RocksDB; repair it with RocksDB, or if only a log is damaged, take it over with ESKER_ACCEPT_LOSS=1", path.display())));
        }
        let report = esker::tools::repair(path, Default::default())?;
        side_files::logger(path, options)(side_files::INFO, &format!("repair: {report}"));
        if report.has_losses && !options.allows("esker_accept_loss") {
            return Err(Code::Corruption.with(format!(
                "{} is repaired and opens again, but data may be lost; ESKER_ACCEPT_LOSS=1 accepts that: {report}",
                path.display()
            )));
        }
        Ok(())
    }
}
