//! Creating and dropping keyspaces, and changing their options.

use super::World;
use super::halt::{Check, ensure, ok, refused};
use crate::data::KEYSPACES;
use crate::held::Liberties;
use crate::model::Tree;
use crate::op::Variant;
use crate::settings::{Hook, KeyspaceChoice, TYPED};
use crate::tally::{call, set};
use esker::options::CompactionStrategy;
use esker::{Db, Durability, Error, Keyspace, KeyspaceOptions, Typed, Writable, WriteBatch};
use std::rc::Rc;
use std::sync::atomic::Ordering;

/// The names with which the keyspaces are created.
const NAMES: [&str; KEYSPACES] = ["default", "a", "b", "größe 3"];

/// An existing keyspace.
#[derive(Clone)]
pub(super) struct Open {
    /// `None` while the store is not open.
    pub(super) handle: Option<Keyspace>,
    /// The store's number for it.
    pub(super) id: u32,
    pub(super) choice: KeyspaceChoice,
    /// How the store may have changed the entries since it was last opened.
    pub(super) liberties: Liberties,
    /// The smallest FIFO limit since then. 0 if tables may also have shrunk for another reason.
    pub(super) least_limit: Option<u64>,
    /// Whether entries may leave its tables for another reason than a limit: an expiry, a range delete or
    /// `drop_tables`.
    pub(super) shrinks: bool,
    /// Whether its format, blocks or compression have ever changed. Then a table may shrink when it is
    /// written anew.
    pub(super) is_recoded: bool,
    /// Whether it ever had an entry with an expiry of its own.
    pub(super) had_expiries: bool,
    /// Whether it ever had a FIFO limit. Then values are missing that a fold would have carried.
    pub(super) had_limit: bool,
    /// The shortest time to live that it ever had.
    pub(super) least_ttl: u64,
    /// The most bytes that one of its entries may take in a table.
    pub(super) largest_entry: u64,
    pub(super) longest_key: usize,
    /// The bytes that were live at its last full compaction, and those that were written since.
    pub(super) written_bytes: u64,
    /// Whether the store must know its options without the builder.
    pub(super) is_recorded: bool,
    /// Whether a call has changed its options. They may then win over those of the builder.
    is_tuned: bool,
    /// Whether its creation or its drop has failed, so that it may not exist.
    pub(super) is_in_doubt: bool,
    /// The name of its last renaming, which may have failed.
    pub(super) new_name: Option<Rc<str>>,
    /// All names that it may have had.
    pub(super) names: Vec<Rc<str>>,
    /// What joins have freed in earlier keyspaces of its first name.
    pub(super) freed_by_namesakes: u64,
}

impl Open {
    pub(super) fn without_handle(&self) -> Open {
        Open { handle: None, ..self.clone() }
    }

    /// Allows for what may have expired by `now`.
    pub(super) fn note_time(&mut self, now: u64) {
        self.shrinks |= (self.had_expiries && now > 0) || self.least_ttl <= now;
    }

    /// Allows for what other options may do. Returns them as this keyspace can take them.
    pub(super) fn prepare_for(&mut self, choice: KeyspaceChoice) -> KeyspaceChoice {
        let choice = choice.for_existing(&self.choice);
        self.liberties = self.liberties.or(choice.liberties());
        self.least_limit = match self.least_limit {
            Some(least) => Some(least.min(choice.most_bytes().unwrap_or(0))),
            None => choice.most_bytes(),
        };
        let coding = |choice: &KeyspaceChoice| (choice.format, choice.block, choice.compression);
        self.is_recoded |= coding(&choice) != coding(&self.choice);
        self.least_ttl = self.least_ttl.min(choice.live_seconds().unwrap_or(u64::MAX));
        self.had_limit |= self.liberties.evicts;

        self.is_recorded = false;
        choice
    }
}

impl World {
    pub(super) fn keyspaces(&self) -> impl Iterator<Item = (usize, &Open, &Tree)> {
        (0..KEYSPACES).filter_map(|number| {
            Some((number, self.open[number].as_ref()?, self.state.trees[number].as_ref()?))
        })
    }

    pub(super) fn choice(&self, keyspace: usize) -> Option<KeyspaceChoice> {
        self.open[keyspace].as_ref().map(|open| open.choice)
    }

    /// Adds a keyspace to the model.
    pub(super) fn define(&mut self, keyspace: usize, choice: KeyspaceChoice) -> &mut Open {
        let tree = Tree {
            id: self.next_number(),
            name: NAMES[keyspace].into(),
            fold: choice.hook == Hook::Fold,
            map: Rc::default(),
        };
        self.history.define(keyspace, Some(tree.clone()), choice.log);
        self.state.trees[keyspace] = Some(tree);
        let mut open = Open {
            handle: None,
            id: 0,
            choice,
            liberties: Liberties::default(),
            least_limit: None,
            shrinks: false,
            is_recoded: false,
            had_expiries: false,
            had_limit: false,
            least_ttl: u64::MAX,
            largest_entry: 0,
            longest_key: 0,
            written_bytes: 0,
            is_recorded: false,
            is_tuned: false,
            is_in_doubt: true,
            new_name: None,
            names: vec![NAMES[keyspace].into()],
            freed_by_namesakes: self.watch.freed_in(&[NAMES[keyspace].into()]),
        };
        open.prepare_for(choice);
        self.open[keyspace].insert(open)
    }

    pub(super) fn undefine(&mut self, keyspace: usize) {
        (self.open[keyspace], self.state.trees[keyspace]) = (None, None);
        self.history.define(keyspace, None, false);
    }

    /// Opens the keyspaces of a store that was just opened, and checks their options.
    pub(super) fn take_handles(&mut self, db: &Db, are_recorded: bool) -> Check {
        self.tuned_after = db.seqno();
        for (open, tree) in self.open.iter_mut().flatten().zip(self.state.trees.iter().flatten()) {
            let (handle, wanted) = (db.keyspace(&tree.name)?, open.choice.options());
            if open.is_tuned && !open.is_recorded {
                handle.set_options(wanted.clone())?;
            }
            let found = handle.options();
            ensure!(
                found.to_string() == wanted.to_string() && found.log == wanted.log,
                "{} has the options {found}, not {wanted}",
                tree.name
            );
            ensure!(handle.kind() == open.choice.kind, "{} has the kind {}", tree.name, handle.kind());
            (open.liberties, open.least_limit) = (open.choice.liberties(), open.choice.most_bytes());
            (open.id, open.is_recorded, open.handle) = (handle.id(), are_recorded, Some(handle));
        }
        Ok(())
    }

    pub(super) fn create(&mut self, keyspace: usize, choice: KeyspaceChoice, variant: Variant) -> Check {
        let (db, name) = (&self.db()?.clone(), NAMES[keyspace]);
        if let Some(handle) = self.handle(keyspace) {
            return refused!(
                db.create_keyspace(handle.name(), KeyspaceOptions::new()),
                Error::KeyspaceExists { .. }
            );
        }
        self.has_created.store(true, Ordering::Relaxed);
        let open = self.define(keyspace, choice);
        let options = set!(KeyspaceOptions, choice.options(), kind(choice.kind));
        let created = match (choice.kind, variant % 2) {
            (TYPED, _) => call!(Db::typed_keyspace(db, name, choice.options()))
                .map(|typed: Typed<Vec<u8>, [u8]>| typed.raw().clone()),
            (_, 0) => call!(Db::create_keyspace(db, name, options)),
            _ => call!(Db::keyspace_or_create(db, name, options)),
        };
        if created.as_ref().is_err_and(|error| !error.is_outcome_unknown()) {
            self.undefine(keyspace);
            return ok("create_keyspace", created).map(drop);
        }
        let handle = ok("create_keyspace", created)?;
        (open.id, open.is_recorded, open.is_in_doubt, open.handle) = (handle.id(), true, false, Some(handle));
        Ok(())
    }

    pub(super) fn drop_keyspace(&mut self, keyspace: usize) -> Check {
        let db = self.db()?.clone();
        if keyspace == 0 {
            return refused!(db.drop_keyspace(NAMES[0]), Error::Invalid { .. });
        }
        let Some(Open { handle: Some(handle), .. }) = &self.open[keyspace] else {
            return refused!(db.drop_keyspace(NAMES[keyspace]), Error::NoSuchKeyspace { .. });
        };
        let (handle, before) = (handle.clone(), self.before_commit()?);
        let mut batch = WriteBatch::new();
        ok("put", batch.keyspace(&handle).put("k", "v"))?;
        let dropped = call!(Db::drop_keyspace(&db, handle.name()));
        let is_in_doubt = dropped.as_ref().is_err_and(Error::is_outcome_unknown);
        self.open[keyspace].iter_mut().for_each(|open| open.is_in_doubt = is_in_doubt);
        ok("drop_keyspace", dropped)?;
        self.undefine(keyspace);
        self.history.synced();
        self.record(before, crate::history::Path::Tables)?;
        refused!(db.write(batch, Durability::Buffered), Error::NoSuchKeyspace { .. })?;
        refused!(WriteBatch::new().keyspace(&handle).put("k", "v"), Error::NoSuchKeyspace { .. })?;
        refused!(handle.get("k"), Error::NoSuchKeyspace { .. })?;
        refused!(handle.put("k", "v"), Error::NoSuchKeyspace { .. })?;
        refused!(handle.cursor(), Error::NoSuchKeyspace { .. })?;
        refused!(handle.range(..).next().transpose(), Error::NoSuchKeyspace { .. })?;
        refused!(handle.flush(), Error::NoSuchKeyspace { .. })?;
        refused!(db.keyspace(handle.name()), Error::NoSuchKeyspace { .. })
    }

    pub(super) fn rename(&mut self, keyspace: usize) -> Check {
        let to: Rc<str> = format!("renamed {}", self.next_number()).into();
        let (db, Some(tree)) = (self.db()?.clone(), &self.state.trees[keyspace]) else { return Ok(()) };
        let from = tree.name.clone();
        if keyspace == 0 || !self.held.feeds.is_empty() || !db.subscriptions()?.is_empty() {
            return refused!(db.rename_keyspace(&from, &to), Error::Invalid { .. });
        }
        self.reader.iter_mut().for_each(|reader| reader.feeds.clear());
        let renamed = call!(Db::rename_keyspace(&db, &from, &to));
        if let Some(open) = &mut self.open[keyspace]
            && renamed.as_ref().err().is_none_or(Error::is_outcome_unknown)
        {
            open.new_name = Some(to.clone());
            open.names.push(to.clone());
        }
        ok("rename_keyspace", renamed)?;
        self.history.synced();
        self.history.rename(keyspace, &to);
        self.state.trees[keyspace].iter_mut().for_each(|tree| tree.name = to.clone());
        refused!(db.keyspace(&from), Error::NoSuchKeyspace { .. })
    }

    pub(super) fn set_options(&mut self, keyspace: usize, choice: KeyspaceChoice) -> Check {
        self.tuned_after = self.db()?.seqno();
        let (Some(handle), Some(open)) = (self.handle(keyspace).cloned(), &mut self.open[keyspace]) else {
            return Ok(());
        };
        let choice = open.prepare_for(choice);
        open.note_time(self.state.now);
        (open.is_tuned, self.seen) = (true, None);
        ok("set_options", call!(Keyspace::set_options(&handle, choice.options())))?;
        (open.choice, open.is_recorded) = (choice, true);
        Ok(())
    }

    pub(super) fn limit(&mut self, keyspace: usize, percent: u64) -> Check {
        let (Some(handle), Some(choice)) = (self.handle(keyspace), self.choice(keyspace)) else {
            return Ok(());
        };
        let max_bytes = (handle.approximate_size(..)? * percent / 100).max(3000);
        self.set_options(
            keyspace,
            KeyspaceChoice { compaction: CompactionStrategy::Fifo { max_bytes }, ..choice },
        )
    }
}
