//! [`Family`]: a column family, which is a keyspace with the options of this opening.

use crate::batch::Write;
use crate::hooks::Prefix;
use crate::lock;
use crate::options::Options;
use crate::status::{Code, Result};
use crate::ttl;
use esker::operator::MergeOperator;
use esker::{Db, Keyspace, Slice};
use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

/// A column family of an open store.
pub struct Family {
    pub(crate) db: Db,
    pub(crate) keyspace: Keyspace,
    pub(crate) options: Mutex<Options>,
    /// The program's own operator, which sees no stamps.
    pub(crate) operator: Option<Arc<dyn MergeOperator>>,
    pub(crate) prefix: Option<Prefix>,
    /// In seconds, if values have [stamps](ttl). 0 means for ever.
    pub(crate) ttl: Option<u64>,
    pub(crate) wanted: Arc<Wanted>,
}

/// The first and the last key. `None` is no bound.
pub(crate) type Keys = (Option<Vec<u8>>, Option<Vec<u8>>);

/// The work that nobody waits for, and that has yet to begin.
#[derive(Default)]
pub(crate) struct Wanted {
    pub(crate) flush: AtomicBool,
    /// One range that covers all suggestions.
    pub(crate) compaction: Mutex<Option<Keys>>,
    /// Whether the options pause compactions.
    pub(crate) pause: AtomicBool,
}

impl Family {
    pub(crate) fn new(db: &Db, keyspace: Keyspace, options: &Options, ttl: Option<u64>) -> Arc<Family> {
        let (operator, prefix) = (options.merge_operator.clone(), options.prefix_extractor.clone());
        Arc::new(Family {
            db: db.clone(),
            keyspace,
            options: Mutex::new(options.clone()),
            operator,
            prefix,
            ttl,
            wanted: Arc::default(),
        })
    }

    /// The number by which batches name it.
    #[inline]
    pub fn id(&self) -> u32 {
        self.keyspace.id()
    }

    /// Its name.
    pub fn name(&self) -> &str {
        self.keyspace.name()
    }

    /// Changes options. Each opening calls this too, because a store in memory stays open in the engine.
    pub(crate) fn change_options(&self, change: impl FnOnce(&mut Options) -> Result<()>) -> Result<()> {
        let mut current = lock(&self.options);
        let mut options = current.clone();
        change(&mut options).and_then(|()| options.check())?;
        self.keyspace.set_options(options.keyspace(self.ttl))?;
        self.keyspace.set_compaction_paused(options.pauses_compaction())?;
        self.wanted.pause.store(options.pauses_compaction(), Ordering::SeqCst);
        *current = options;
        Ok(())
    }

    /// Checks a write, and returns its value as it is stored.
    #[inline]
    pub(crate) fn stored<'a>(&self, write: Write, key: &[u8], value: &'a [u8]) -> Result<Cow<'a, [u8]>> {
        match write {
            Write::Merge if self.operator.is_none() => Err(Code::NotSupported.with(format!(
                "column family `{}` has no merge operator; give one in its options",
                self.name()
            ))),
            Write::DeleteRange if value < key => {
                Err(Code::InvalidArgument.with("the end of a range delete comes before its start"))
            }
            Write::Put | Write::Merge if self.ttl.is_some() => Ok(ttl::stamped(value).into()),
            _ => Ok(value.into()),
        }
    }

    /// The value that the program sees of a stored one.
    #[inline]
    pub(crate) fn shown(&self, stored: esker::Result<Option<Slice>>) -> Result<Option<Slice>> {
        match stored {
            Ok(Some(stored)) if self.ttl.is_some() => Ok(Some(stored.slice(..ttl::split(&stored)?.0.len()))),
            Ok(value) => Ok(value),
            Err(error) => Err(self.failure(error)),
        }
    }

    /// The value of a key, or `Incomplete` if it is not in memory.
    pub(crate) fn get_from_memory(&self, key: &[u8], options: &esker::ReadOptions) -> Result<Option<Slice>> {
        match self.keyspace.with(options.clone()).fetch(key).if_ready() {
            Some(stored) => self.shown(stored),
            None => Err(Code::Incomplete.with("the answer is not in memory; read again without `read_tier`")),
        }
    }

    /// Programs repair or delete a store after `Corruption`. A missing operator is no reason for that.
    #[cold]
    pub(crate) fn failure(&self, error: esker::Error) -> crate::Status {
        match error {
            esker::Error::Unmergeable { .. } if self.operator.is_none() => Code::InvalidArgument
                .with(format!("column family `{}` has operands; give it its merge operator", self.name())),
            error => error.into(),
        }
    }
}

impl std::fmt::Debug for Family {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Family").field(&self.name()).finish()
    }
}
