//! Checkpoints and backups. Each must have the state of its moment, also after later crashes. An unfinished
//! one is whole or absent.

use super::check::verify;
use super::halt::{Check, ensure, ok, refused};
use super::keyspaces::Open;
use super::liberties::entries;
use super::{DIR, World};
use crate::model::{Gone, State, became};
use crate::op::Variant;
use crate::settings::Hook;
use crate::tally::{call, count};
use esker::env::Env;
use esker::testing::{CrashMode, SimEnv};
use esker::tools::Backups;
use esker::{Db, Error};
use std::collections::BTreeMap;
use std::sync::Arc;

const BACKUPS: &str = "backups";

/// The store at the moment of a copy.
pub(super) struct Original {
    state: State,
    keyspaces: Vec<Open>,
    /// Whether the copy must exist.
    is_promised: bool,
}

#[derive(Default)]
pub(super) struct Copies {
    /// The newest checkpoint, and its directory.
    checkpoint: Option<(String, Original)>,
    generations: BTreeMap<u64, Original>,
}

impl World {
    pub(super) fn original(&self, state: State) -> Original {
        let keyspaces = self.keyspaces().map(|(_, open, _)| open.without_handle()).collect();
        Original { state, keyspaces, is_promised: false }
    }

    pub(super) fn checkpoint(&mut self) -> Check {
        count("checkpoints", 1);
        if let Some((old, _)) = self.copies.checkpoint.take().filter(|(_, original)| original.is_promised) {
            self.env.remove_dir_all(old.as_ref())?;
        }
        let dir = format!("copy{}", self.next_number());
        let made = call!(Db::checkpoint(self.db()?, &dir));
        self.copies.checkpoint =
            Some((dir.clone(), Original { is_promised: made.is_ok(), ..self.original(self.state.clone()) }));
        ok("checkpoint", made)?;
        refused!(self.db()?.checkpoint(&dir), Error::NotEmpty { .. })?;
        self.check_copies()?;
        // The copy is a store of its own.
        let copy = ok("open the checkpoint", self.builder(&self.spare_disk()).open(&dir))?;
        ok(
            "write to the checkpoint",
            copy.put("only in the copy", "1").and_then(|()| copy.compact(..)).and_then(|()| copy.close()),
        )
    }

    pub(super) fn backup(&mut self, variant: Variant) -> Check {
        count("backups", 1);
        let by_reader = variant.is_multiple_of(4);
        if by_reader {
            self.catch_up()?;
        }
        let number = generations(&self.env.kill())?.last().map_or(1, |last| last + 1);
        let (made, state) = match self.reader.as_ref().filter(|_| by_reader) {
            Some(reader) => (call!(Db::backup_for(&reader.db, DIR, BACKUPS)), &reader.state),
            None => (call!(Db::backup(self.db()?, BACKUPS)), &self.state),
        };
        self.copies
            .generations
            .insert(number, Original { is_promised: made.is_ok(), ..self.original(state.clone()) });
        ensure!(ok("backup", made)?.generation.number == number, "the new generation is not number {number}");
        let backups = Backups::open_in(Arc::new(self.env.clone()), BACKUPS)?;
        if let [old @ .., _, _] = &backups.numbers()?[..]
            && let Some(&newest_old) = old.last()
        {
            self.copies
                .generations
                .range_mut(..=newest_old)
                .for_each(|(_, original)| original.is_promised = false);
            match variant % 3 {
                0 => _ = call!(Backups::keep_newest(&backups, 2))?,
                _ => old.iter().try_for_each(|&number| call!(Backups::remove(&backups, number)))?,
            }
        }
        self.check_copies()
    }

    /// What is durable of the disk, for checks that write.
    pub(super) fn spare_disk(&self) -> SimEnv {
        let env = self.env.power_loss(CrashMode::LoseAll);
        env.set_capacity(None);
        env
    }

    pub(super) fn check_copies(&self) -> Check {
        if self.copies.checkpoint.is_none() && self.copies.generations.is_empty() {
            return Ok(());
        }
        // No failure of the store's disk excuses an error on the spare one.
        Ok(self.check_copies_on(&self.spare_disk()).map_err(|halt| halt.what)?)
    }

    fn check_copies_on(&self, env: &SimEnv) -> Check {
        if let Some((dir, original)) = &self.copies.checkpoint
            && (original.is_promised || env.read_dir(dir.as_ref()).is_ok())
        {
            ok("the checkpoint", self.compare(env, dir, original, false))?;
        }
        let numbers = generations(env)?;
        for (number, original) in self
            .copies
            .generations
            .iter()
            .filter(|(number, original)| original.is_promised || numbers.contains(number))
        {
            let (backups, dir) =
                (Backups::open_in(Arc::new(env.clone()), BACKUPS)?, format!("restored{number}"));
            ok("restore", call!(Backups::restore(&backups, Some(*number), &dir)))?;
            ok("a restored backup", self.compare(env, &dir, original, false))?;
        }
        Ok(())
    }

    /// A copy that `is_replayed` has all writes since its generation, also those that compactions have taken
    /// from the store.
    pub(super) fn compare(&self, env: &SimEnv, dir: &str, original: &Original, is_replayed: bool) -> Check {
        let copy = self.store.builder(env).read_only(true).open(dir)?;
        ensure!(
            copy.keyspaces().len() == original.keyspaces.len(),
            "the keyspaces are {:?}",
            copy.keyspaces()
        );
        let mut state = original.state.clone();
        state.advance_to(self.state.now);
        for (tree, open) in state.trees.iter().flatten().zip(&original.keyspaces) {
            let handle = copy.keyspace(&tree.name)?;
            if is_replayed && (open.had_limit || matches!(open.choice.hook, Hook::Filter | Hook::Fold)) {
                continue;
            }
            ok(
                &tree.name,
                became(
                    &tree.map,
                    &entries(handle.range(..))?,
                    open.liberties_in(&handle, &self.watch)?,
                    &Gone::new(),
                    state.now,
                ),
            )?;
        }
        verify(&copy)
    }

    /// Removes everything from the disk but the store.
    pub(super) fn remove_copies(&mut self) -> Check {
        self.copies = Copies::default();
        for name in self.env.read_dir("".as_ref())?.iter().filter(|name| *name != DIR) {
            self.env.remove_dir_all(name.as_ref()).or_else(|_| self.env.remove_file(name.as_ref()))?;
        }
        Ok(self.env.sync_dir("".as_ref())?)
    }
}

fn generations(env: &SimEnv) -> esker::Result<Vec<u64>> {
    match Backups::open_in(Arc::new(env.clone()), BACKUPS) {
        Err(Error::Invalid { .. }) => Ok(Vec::new()),
        backups => backups?.numbers(),
    }
}
