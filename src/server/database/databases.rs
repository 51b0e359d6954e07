//! [`Databases`]: the served keyspaces, by the numbers that `SELECT` uses. [`ServedKeyspace`]: one of them,
//! plain or replicated.

use super::adoption::{self, Adoption, AdoptionProgress, Stage};
use super::atomic_use::AtomicUse;
use super::old_expiries::{self, RESERVED_SUFFIXES};
use super::replicated::ReplicatedKeyspace;
use crate::node::NodeHandle;
use esker::{Db, Durability};
use esker_cluster::causality::ConflictMode;
use esker_cluster::store::is_internal;
use esker_redis::PlainKeyspace;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The keyspace of a database.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ServedKeyspace<'a> {
    /// A keyspace with a single copy, in this process. Read-modify-writes are atomic.
    Plain(&'a Arc<PlainKeyspace>),
    /// A keyspace that the cluster replicates.
    Replicated(&'a Arc<ReplicatedKeyspace>),
}

impl ServedKeyspace<'_> {
    /// The kind of the keyspace, for `/status`.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            ServedKeyspace::Plain(_) => "plain",
            ServedKeyspace::Replicated(_) => "replicated",
        }
    }
}

/// A Redis database: a keyspace that clients choose by number with `SELECT`.
#[derive(Debug)]
pub(crate) struct Database {
    pub(crate) name: String,
    /// Whether the first write creates the keyspace.
    pub(crate) on_demand: bool,
    pub(crate) atomic_use: AtomicUse,
    plain: Option<Arc<PlainKeyspace>>,
    replicated: Arc<ReplicatedKeyspace>,
    /// Whether the plain keyspace was converted to a replicated one.
    adopted: AtomicBool,
    adoption: Adoption,
}

impl Database {
    /// Whether the database is *absent*: its keyspace does not exist yet, and the first write will create it.
    fn is_absent(&self) -> bool {
        self.on_demand && !self.replicated.node.view().lists(&self.name)
    }

    /// Whether `SELECT` accepts the database: the configuration names it, its keyspace exists, or this node
    /// is alone and can create the keyspace.
    pub(crate) fn is_selectable(&self) -> bool {
        let members = || self.replicated.node.cluster_state().map_or(1, |state| state.members.len());
        !self.is_absent() || members() == 1
    }

    /// Returns the keyspace that commands on this database use.
    pub(crate) fn keyspace(&self) -> ServedKeyspace<'_> {
        match &self.plain {
            Some(plain) if !self.adopted.load(Ordering::Acquire) => ServedKeyspace::Plain(plain),
            _ => ServedKeyspace::Replicated(&self.replicated),
        }
    }

    /// Returns the plain keyspace, even if it has been adopted.
    pub(crate) fn plain(&self) -> Option<&Arc<PlainKeyspace>> {
        self.plain.as_ref()
    }

    /// Returns the replicated keyspace with the database's name, even if the cluster has not created it yet.
    pub(crate) fn replicated(&self) -> &Arc<ReplicatedKeyspace> {
        &self.replicated
    }

    /// Returns the state of the adoption and the number of pairs copied so far. Without a plain keyspace, the
    /// adoption counts as done.
    pub(crate) fn adoption(&self) -> (AdoptionProgress, u64) {
        match self.plain {
            Some(_) => self.adoption.progress(),
            None => (AdoptionProgress::Done, 0),
        }
    }

    /// Starts to convert the plain keyspace to a replicated one, or continues where that stopped. If this
    /// returns `true`, call [`adopt`](Database::adopt) next. Returns `false` if the adoption is running or
    /// done, or there is no plain keyspace.
    pub(crate) fn begin_adoption(&self) -> bool {
        self.plain.is_some() && self.adoption.begin()
    }

    /// Converts the plain keyspace to a replicated one. [`adoption`](Database::adoption) tells whether that
    /// worked.
    pub(crate) async fn adopt(&self, max_pair_bytes: u64) {
        let Some(plain) = &self.plain else { return };
        if plain.db().memory_usage().is_some() {
            let why = "`maxmemory` makes this server a cache, whose keyspaces cannot be replicated";
            return self.adoption.end(Err(why.to_owned()));
        }
        let copied = self.adoption.copy(&self.name, plain, &self.replicated, max_pair_bytes).await;
        let ended = copied.and_then(|()| {
            // From here on, commands use the replicated keyspace. It has all pairs, and the stage `copied` is
            // durable.
            self.adopted.store(true, Ordering::Release);
            tokio::task::block_in_place(|| adoption::remove(plain, &self.name)).map_err(|e| e.to_string())
        });
        self.adoption.end(ended);
    }
}

/// The number of databases that Redis clients expect. It is used if `databases` is not set.
const EXPECTED: usize = 16;

/// All databases.
#[derive(Debug)]
pub(crate) struct Databases {
    list: Vec<Database>,
    /// The databases numbered after those in `list`. The first write to such a database creates its keyspace.
    /// This works only in a cluster of one node.
    on_demand: Vec<Database>,
}

/// Why the databases cannot be opened.
#[derive(Debug)]
pub(crate) enum OpenError {
    /// The store returned an error.
    Store(esker::Error),
    /// The name is reserved for internal keyspaces.
    Reserved(String),
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OpenError::Store(error) => error.fmt(f),
            OpenError::Reserved(name) => write!(
                f,
                "the keyspace `{name}` cannot be served, because names that end in {} are internal; choose another name in `databases`",
                RESERVED_SUFFIXES.join(", ")
            ),
        }
    }
}

impl From<esker::Error> for OpenError {
    fn from(error: esker::Error) -> OpenError {
        OpenError::Store(error)
    }
}

impl Databases {
    /// Opens one database for each of `names`. A keyspace is plain if it holds plain pairs, as written by the
    /// library or `esker load`. Otherwise it is replicated. In a store with a size limit (a cache), all
    /// keyspaces are plain. If `more` is set, adds databases up to the 16 that Redis clients expect.
    pub(crate) fn open(
        db: &Db,
        node: &NodeHandle,
        names: &[String],
        more: bool,
        durability: Durability,
        timeout: Duration,
    ) -> Result<Databases, OpenError> {
        let served = |name: String, plain| {
            let replicated = Arc::new(ReplicatedKeyspace::new(node.clone(), &name, durability, timeout));
            let (adopted, adoption) = (AtomicBool::new(false), Adoption::default());
            Database {
                name,
                on_demand: false,
                atomic_use: AtomicUse::default(),
                plain,
                replicated,
                adopted,
                adoption,
            }
        };
        let is_cache = db.memory_usage().is_some();
        let cached = |name: String| {
            let plain = PlainKeyspace::open(db, &name, Durability::Buffered)?;
            Ok(served(name, Some(Arc::new(plain))))
        };
        let open = |name: &String| {
            if is_internal(name) || RESERVED_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)) {
                return Err(OpenError::Reserved(name.clone()));
            }
            if is_cache {
                return cached(name.clone());
            }
            let plain = open_plain(db, name, durability)?.map(Arc::new);
            Ok(served(name.clone(), plain))
        };
        let list = names.iter().map(open).collect::<Result<Vec<_>, _>>()?;
        let first = names.first().filter(|_| more);
        let numbers =
            first.into_iter().flat_map(|first| (names.len()..EXPECTED).map(move |number| (first, number)));
        let further = |name| {
            if is_cache { cached(name) } else { Ok(Database { on_demand: true, ..served(name, None) }) }
        };
        let on_demand =
            numbers.map(|(first, number)| further(format!("{first}.{number}"))).collect::<Result<_, _>>()?;
        Ok(Databases { list, on_demand })
    }

    /// The database with this number.
    pub(crate) fn get(&self, number: usize) -> Option<&Database> {
        self.list.get(number).or_else(|| self.on_demand.get(number.checked_sub(self.list.len())?))
    }

    /// How many databases there are.
    pub(crate) fn count(&self) -> usize {
        self.list.len() + self.on_demand.len()
    }

    /// All databases except the [absent](Database::is_absent) ones, with their numbers.
    pub(crate) fn existing(&self) -> impl Iterator<Item = (usize, &Database)> {
        let all = self.list.iter().chain(&self.on_demand).enumerate();
        all.filter(|(_, database)| !database.is_absent())
    }

    /// Whether a database may have keys that this node cannot reach yet: the node is of no cluster, or the
    /// keyspace is undecided.
    pub(crate) fn has_unreachable(&self) -> bool {
        self.existing().any(|(_, database)| {
            let view = database.replicated.node.view();
            let may_exist = view.state.is_none() || view.lists(&database.name);
            let is_plain = matches!(database.keyspace(), ServedKeyspace::Plain(_));
            !is_plain && may_exist && view.keyspace(&database.name).is_none()
        })
    }

    /// Lists the replicated keyspaces that are not linearizable, for a message. With `only_in_use`, just
    /// those whose clients need that.
    pub(crate) fn without_consensus(&self, only_in_use: bool) -> String {
        let lacks_it = |database: &Database| {
            let is_in_use = database.atomic_use.is_recent();
            let definition = database.replicated.node.keyspace(&database.name);
            (is_in_use || !only_in_use)
                && matches!(database.keyspace(), ServedKeyspace::Replicated(_))
                && definition.is_some_and(|keyspace| keyspace.mode != ConflictMode::Linearizable)
        };
        let databases = self.existing().filter(|(_, database)| lacks_it(database));
        databases.map(|(_, database)| format!("`{}`", database.name)).collect::<Vec<_>>().join(", ")
    }

    /// The databases that the configuration names.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &Database> {
        self.list.iter()
    }
}

/// Opens the plain keyspace of this name, if it has pairs. Finishes an adoption whose pairs are all copied.
/// If an adoption stopped before that, the keyspace refuses writes until the adoption has been requested
/// again and is done.
pub(super) fn open_plain(
    db: &Db,
    name: &str,
    durability: Durability,
) -> esker::Result<Option<PlainKeyspace>> {
    let is_plain = match db.keyspace(name) {
        Err(esker::Error::NoSuchKeyspace { .. }) => false,
        keyspace => {
            let keyspace = keyspace?;
            old_expiries::migrate(db, &keyspace)?;
            keyspace.first()?.is_some()
        }
    };
    if !is_plain {
        return Ok(None);
    }
    let plain = PlainKeyspace::open(db, name, durability)?.deferring();
    match adoption::recorded_stage(db, name)? {
        None => {}
        Some(Stage::Copying) => {
            plain.close(adoption::ADOPTING);
            tracing::warn!(
                "the adoption of the keyspace `{name}` was interrupted; it takes no writes until `esker cluster adopt {name}` has \
                 finished"
            );
        }
        Some(Stage::Copied) => {
            adoption::remove(&plain, name)?;
            return Ok(None);
        }
    }
    Ok(Some(plain))
}
