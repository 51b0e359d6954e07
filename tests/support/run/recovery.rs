//! Finds out in which state a crash, a failure or a repair has left the store.

use super::halt::{Check, ensure, ok, refused};
use super::liberties::entries;
use super::life::Left;
use super::{DIR, World};
use crate::bare::Bare;
use crate::history::{Entry, Path, Promise, Search};
use crate::model::{Map, State, Tree, became};
use crate::op::{Reopen, Trouble};
use crate::settings::any_key;
use crate::tally::{call, count, set};
use esker::env::Env;
use esker::testing::Fault;
use esker::tools::{self, RepairOptions, RepairReport};
use esker::{Db, Error};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

impl World {
    /// Finds the state that `db` shows among those that keep the promise. Also returns the order of its last
    /// commit.
    pub(super) fn recognize(&self, db: &Db, promise: Promise) -> Check<(State, u64)> {
        let (mut contents, mut names) = (BTreeMap::new(), BTreeMap::new());
        for (number, open, tree) in self.keyspaces() {
            let name = open.new_name.as_ref().filter(|name| db.keyspace(name).is_ok()).unwrap_or(&tree.name);
            match db.keyspace(name) {
                Ok(handle) => {
                    contents.insert(
                        number,
                        (entries(handle.range(..))?, open.liberties_in(&handle, &self.watch)?),
                    );
                    names.insert(number, name.clone());
                }
                Err(Error::NoSuchKeyspace { .. }) if open.is_in_doubt => {}
                Err(error) => return Err(error.into()),
            }
        }
        ensure!(db.keyspaces().len() == contents.len(), "there are too many keyspaces: {:?}", db.keyspaces());
        let (gone, now) = (&self.gone, self.state.now);
        let judge = |number, map: &Map, drops: &[&Entry]| match contents.get(&number) {
            Some((content, liberties)) => {
                let is_found = |key: &[u8]| content.binary_search_by(|(found, _)| found[..].cmp(key)).is_ok();
                let mut map = Cow::Borrowed(map);
                for drop in drops {
                    map.to_mut().retain(|key, held| !drop.may_drop(key, held) || is_found(key));
                }
                became(&map, content, *liberties, gone, now)
            }
            None => Ok(Map::new()),
        };
        let (mut state, last) =
            Search { history: &self.history, promise, seqno: db.seqno(), now, gone, judge: &judge }.run()?;
        for (number, tree) in state.trees.iter_mut().enumerate() {
            *tree = tree.take().zip(names.remove(&number)).map(|(tree, name)| Tree { name, ..tree });
        }
        Ok((state, last))
    }

    /// Makes the state of a store that was just opened the model's.
    pub(super) fn adopt(&mut self, db: &Db) -> Check {
        let (state, last) = self.recognize(db, self.history.in_files())?;
        let undone =
            self.history.entries.iter().filter(|entry| entry.path == Path::Log && entry.at.order > last);
        count("commits that a crash undid", undone.count() as u64);
        self.journal.cut(last, db.seqno());
        self.state = state;
        self.history.restart(&self.state);
        for (open, tree) in self.open.iter_mut().zip(&self.state.trees) {
            match (open, tree) {
                (Some(open), Some(_)) => open.is_in_doubt = false,
                (open, _) => *open = None,
            }
        }
        Ok(())
    }

    pub(super) fn repair(&mut self, loses_manifest: bool, how: Reopen) -> Check {
        self.reader = None;
        self.shut(how)?;
        // A repair takes a failed read for a bad sector, and gives up what it held. The suite `faults` tests
        // that.
        if matches!(self.trouble, Some(Trouble::At(_, Fault::Io) | Trouble::From(_, Fault::Io))) {
            return self.open_again();
        }
        // An opening that was cut short may have acted on an edit that the mirror lacks.
        if !loses_manifest || !matches!(self.left, Left::Closed | Left::Killed) {
            let report = self.run_repair()?;
            ensure!(
                report.is_intact() || self.left == Left::Torn,
                "the repair of an intact store says: {report}"
            );
            return self.open_again();
        }
        count("lost MANIFESTs", 1);
        self.env = self.env.kill();
        for (path, _) in
            self.env.files().iter().filter(|(path, _)| path.starts_with(&format!("/{DIR}/MANIFEST")))
        {
            self.env.remove_file(path.as_ref())?;
        }
        self.env.sync_dir(DIR.as_ref())?;
        self.left = Left::NoManifest;
        refused!(self.builder(&self.env).open(DIR), Error::MissingFile { .. } | Error::Corruption { .. })?;
        self.arm();
        ok("after a repair", self.open_again())
    }

    fn run_repair(&self) -> Check<RepairReport> {
        let mut options = set!(
            RepairOptions,
            RepairOptions::new(),
            env(Arc::new(self.env.clone())),
            table_format(Arc::new(Bare)),
            table_format(Arc::new(third_party_format::COLUMNAR))
        );
        if self.env.calls().is_multiple_of(2) {
            options.memory_budget = esker::MIN_MEMORY_BUDGET;
            count("RepairOptions::memory_budget", 1);
        }
        let has_keys = self.env.read_file(format!("/{DIR}/KEYS")).is_ok();
        let options = if has_keys {
            set!(RepairOptions, options, encryption_key(any_key()), encrypt_existing(true))
        } else {
            options
        };
        ok("repair", call!(tools::repair(DIR, options)))
    }

    /// Repairs a store without a MANIFEST. Its mirror leaves nothing in doubt, so the model stays as it is.
    pub(super) fn rebuild(&mut self) -> Check {
        let report = self.run_repair()?;
        ensure!(!report.has_losses || self.trouble.is_some(), "the repair from a mirror says: {report}");
        self.journal.repaired();
        self.left = Left::Torn;
        match self.env.remove_dir_all(format!("{DIR}/lost").as_ref()) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }
}
