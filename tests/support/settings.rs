//! The settings of a case's store and keyspaces. They are decoded from bytes, and printed with an error.

use crate::bare::{self, Bare};
use crate::bytes::Bytes;
use crate::collected::Everything;
use crate::held::Liberties;
use crate::hooks::{Carry, Verdict};
use crate::tally::{call, set};
use esker::encryption::{KeyWrapper, MasterKey};
use esker::env::Background;
use esker::layers::FifoTables;
use esker::operator::Append;
use esker::options::{ByLevel, CompactionStrategy, Recovery, TableIo};
use esker::testing::SimEnv;
use esker::{Builder, Durability, KeyspaceOptions, MIN_MEMORY_BUDGET};
use esker_table::codec::Compression;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Who does the background work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workers {
    /// The case itself, so that it repeats exactly.
    Stepped,
    /// This many threads of the store.
    Threads(usize),
    /// The threads of a pool.
    Pool,
    /// The same, and the store has a budget of its own in the pool.
    PoolWithBudget,
    /// The threads of a pool that shares no memory.
    PoolOfThreads,
}

/// Whether a store is encrypted. It never goes back, so only the first choice of a case counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encryption {
    /// It is not.
    Never,
    /// Not yet: it gets a key at its next opening.
    Later,
    /// It has a key.
    Now,
}

/// The two master keys between which a case changes.
pub(crate) const MASTER_KEYS: [[u8; 32]; 2] = [[1; 32], [2; 32]];

/// Half of the values have the first. Each MANIFEST has the second, and so has each table of the default
/// keyspace.
const MARKERS: &[&[u8]] = &[b"........", b"default"];

/// Opens the store and all its copies, whichever master key they have.
pub(crate) fn any_key() -> MasterKey {
    let wrapper = call!(MasterKey::from_wrapper(Arc::new(Reversing)));
    MASTER_KEYS.into_iter().fold(wrapper, |others, key| call!(MasterKey::or(key.into(), others)))
}

/// Stands for a service that wraps keys.
pub(crate) struct Reversing;

impl KeyWrapper for Reversing {
    fn wrap_key(&self, key: &[u8; 32]) -> io::Result<Vec<u8>> {
        Ok(key.iter().rev().copied().collect())
    }

    fn unwrap_key(&self, wrapped: &[u8]) -> io::Result<[u8; 32]> {
        Vec::from_iter(wrapped.iter().rev().copied())
            .try_into()
            .map_err(|_| io::Error::other("not wrapped here"))
    }
}

/// A quota of open tables that no case reaches.
pub(crate) const AMPLE_TABLES: usize = 100_000;

/// The settings of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreChoice {
    /// The memory budget in bytes.
    pub memory: usize,
    /// The length of a log segment.
    pub segment: u64,
    /// Whether tables are read by position instead of through memory maps.
    pub pread: bool,
    /// Whether writes are synced by default.
    pub synced: bool,
    /// Whether opening fails if the log has any damage. Only for logs that were closed properly.
    pub absolute: bool,
    /// Whether the store assumes that tables are larger than the available memory.
    pub small: bool,
    /// How many tables are resident. As many more are open until they are evicted, and as many have a
    /// descriptor.
    pub open_tables: usize,
    /// Who does the background work.
    pub workers: Workers,
    /// Whether the builder repeats the options that the store has recorded.
    pub restates: bool,
    /// Whether the default keyspace opens with its compactions paused.
    pub paused: bool,
    /// Whether the store keeps a reserve of free space.
    pub reserves: bool,
    /// One bit for each option that must change no answer.
    pub switches: u8,
    /// Whether it is encrypted.
    pub encryption: Encryption,
}

impl StoreChoice {
    pub(crate) fn decode(bytes: &mut Bytes<'_>, has_threads: bool) -> StoreChoice {
        let byte = bytes.u8();
        StoreChoice {
            memory: MIN_MEMORY_BUDGET * bytes.pick(&[1, 1, 1, 2, 16]),
            segment: [4096, 4096, 20_000, 1 << 20][usize::from(byte >> 1 & 3)],
            pread: byte & 8 != 0,
            synced: byte & 0x30 == 0x30,
            absolute: byte & 0x40 != 0,
            small: byte & 0x80 != 0,
            workers: if has_threads {
                bytes.pick(&[
                    Workers::Threads(1),
                    Workers::Threads(3),
                    Workers::Threads(6),
                    Workers::Pool,
                    Workers::PoolWithBudget,
                    Workers::PoolOfThreads,
                ])
            } else {
                Workers::Stepped
            },
            restates: byte & 1 != 0,
            paused: bytes.one_in(12),
            reserves: !bytes.one_in(3),
            switches: bytes.u8() % 8,
            open_tables: bytes.pick(&[AMPLE_TABLES, 1, 3]),
            encryption: bytes.pick(&[
                Encryption::Never,
                Encryption::Never,
                Encryption::Never,
                Encryption::Later,
                Encryption::Now,
            ]),
        }
    }

    /// A builder for stores with these settings on the disk of `env`.
    pub fn builder(&self, env: &SimEnv) -> Builder {
        let background =
            if self.workers == Workers::Stepped { Background::Stepped } else { Background::Threads };
        let env = env.clone().with_memory_limit(self.small.then_some(0)).with_background(background);
        let env = env.with_table_quota(self.open_tables, usize::MAX);
        let (env, builder) = match self.encryption {
            // The store, or a copy of it, may be from before it got its key.
            Encryption::Now => (
                env.with_forbidden(MARKERS),
                set!(Builder, Builder::new(), encryption_key(any_key()), encrypt_existing(true)),
            ),
            _ => (env, Builder::new()),
        };
        set!(
            Builder,
            builder,
            env(Arc::new(env)),
            memory_budget(self.memory),
            max_memtable_bytes(if self.switches & 3 == 3 { 0 } else { usize::MAX }),
            max_log_bytes(if self.switches & 6 == 6 { 0 } else { u64::MAX }),
            segment_bytes(self.segment),
            table_io(if self.pread { TableIo::Pread } else { TableIo::Mmap }),
            durability(durability(self.synced)),
            table_format(Arc::new(Bare)),
            table_format(Arc::new(third_party_format::COLUMNAR)),
            reserve_space(self.reserves),
            stop_if_removed(self.switches & 2 != 0),
            keep_changed_options(self.switches != 5),
            bundles_from(if matches!(self.switches, 3 | 6 | 7) { 1 } else { 16 }),
            allow_other_files(self.switches & 4 != 0)
        )
    }

    /// The recovery mode after the store was closed.
    pub fn recovery(&self) -> Recovery {
        if self.absolute { Recovery::Absolute } else { Recovery::TolerateTornTail }
    }
}

pub(crate) fn durability(synced: bool) -> Durability {
    if synced { Durability::Synced } else { Durability::Buffered }
}

/// The table formats to choose from.
const FORMATS: [&str; 7] = ["dict", "plain", "block", bare::NAME, "dict", "plain", "columnar"];

/// The kind of a typed keyspace of bytes.
pub const TYPED: &str = "typed bytes -> bytes";

/// The hook in a keyspace's compactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hook {
    /// Nothing.
    None,
    /// The filter [`Verdict`].
    Filter,
    /// The fold [`Carry`].
    Fold,
    /// The merge operator `Append`.
    Operator,
}

/// The settings of a keyspace.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct KeyspaceChoice {
    /// The size of data blocks.
    pub block: usize,
    /// The compression of levels 0 and 1, and of the levels below.
    pub compression: (Compression, Compression),
    /// Filter bits per key.
    pub filter: u32,
    /// The compaction strategy.
    pub compaction: CompactionStrategy,
    /// The time to live in seconds. Not used with a fold.
    pub ttl: Option<u64>,
    /// The table format of levels 0 and 1, and of the levels below.
    pub format: (&'static str, &'static str),
    /// Whether writes go to the log.
    pub log: bool,
    /// Whether a collector records everything that is written to tables.
    pub collector: bool,
    /// The hook.
    pub hook: Hook,
    /// The label.
    pub kind: &'static str,
    /// Whether a damaged table would leave the store writable.
    pub keep_unreadable: bool,
}

impl KeyspaceChoice {
    pub(crate) fn decode(bytes: &mut Bytes<'_>, has_threads: bool) -> KeyspaceChoice {
        let compressions = [Compression::None, Compression::None, Compression::Lz4, Compression::Zstd(1)];
        let compaction = match bytes.below(8) {
            0..=4 => CompactionStrategy::Leveled {
                l0_trigger: 1 + bytes.below(4),
                ratio: 2 + bytes.below(3) as u64,
                table_bytes: bytes.pick(&[4096, 4096, 16_384, 32 << 20]),
            },
            5 | 6 => CompactionStrategy::Tiered {
                runs: 2 + bytes.below(3),
                max_space_amp_percent: bytes.pick(&[25, 200]),
            },
            // The model cannot tell when threads remove or change entries. So they get no limit, filter or
            // fold.
            _ if has_threads => CompactionStrategy::Fifo { max_bytes: u64::MAX },
            _ => CompactionStrategy::Fifo {
                max_bytes: bytes.pick(&[u64::MAX, 1 << 20, 200_000, 30_000, 3000]),
            },
        };
        let choice = KeyspaceChoice {
            block: bytes.pick(&[64, 100, 512, 4096]),
            compression: (bytes.pick(&compressions), bytes.pick(&compressions)),
            filter: bytes.pick(&[0, 1, 10, 10]),
            compaction,
            format: (bytes.pick(&FORMATS), bytes.pick(&FORMATS)),
            ttl: bytes.pick(&[None, None, None, None, None, Some(20_000), Some(100_000)]),
            log: !bytes.one_in(8),
            collector: bytes.one_in(3),
            hook: bytes.pick(&[Hook::None, Hook::None, Hook::Filter, Hook::Fold, Hook::Operator]),
            kind: bytes.pick(&["", "label", TYPED]),
            keep_unreadable: bytes.one_in(4),
        };
        // Chance alone would seldom give the settings with which long values are kept apart.
        let choice = if bytes.one_in(3) { choice.with_values_apart() } else { choice };
        let rewrites = matches!(choice.hook, Hook::Filter | Hook::Fold);
        KeyspaceChoice {
            collector: choice.collector && choice.hook != Hook::Operator,
            hook: if rewrites && has_threads { Hook::None } else { choice.hook },
            ..choice
        }
    }

    /// The same without the formats and hooks that keep long values in their tables.
    pub(crate) fn with_values_apart(self) -> KeyspaceChoice {
        let hook = if self.hook == Hook::Operator { Hook::Operator } else { Hook::None };
        KeyspaceChoice { format: ("dict", "dict"), collector: false, hook, ..self }
    }

    /// The options as the engine takes them.
    pub fn options(&self) -> KeyspaceOptions {
        let (top, below) = self.compression;
        let formats = [self.format.0, self.format.0, self.format.1].map(str::to_owned);
        let options = set!(
            KeyspaceOptions,
            self.hooks(),
            format(ByLevel::levels(formats)),
            block_bytes(self.block),
            compression(ByLevel::levels([top, top, below])),
            filter_bits(ByLevel::all(self.filter)),
            compaction(self.compaction),
            log(self.log)
        );
        match self.live_seconds() {
            Some(seconds) => set!(KeyspaceOptions, options, ttl(Duration::from_secs(seconds))),
            None => set!(KeyspaceOptions, options, no_ttl()),
        }
    }

    /// The options that the store cannot record.
    pub fn hooks(&self) -> KeyspaceOptions {
        let mut options =
            set!(KeyspaceOptions, KeyspaceOptions::new(), keep_unreadable(self.keep_unreadable));
        // Half of the keyspaces. The model does not know when tables were written, so they get no age.
        if self.filter == 10 {
            let rules = FifoTables {
                max_age: None,
                small_runs: 3,
                small_bytes: 16 * self.block as u64,
                only_for_room: self.collector,
            };
            options = set!(KeyspaceOptions, options, fifo_tables(rules));
        }
        if self.collector {
            options = set!(KeyspaceOptions, options, collector(Arc::new(Everything)));
        }
        match self.hook {
            Hook::None => options,
            Hook::Filter => set!(KeyspaceOptions, options, filter(Arc::new(Verdict))),
            Hook::Fold => set!(KeyspaceOptions, options, fold(Arc::new(Carry))),
            Hook::Operator => set!(KeyspaceOptions, options, merge_operator(Arc::new(Append))),
        }
    }

    /// These settings for an existing keyspace. What the store has recorded does not change.
    pub fn for_existing(&self, before: &KeyspaceChoice) -> KeyspaceChoice {
        let KeyspaceChoice { log, collector, hook, kind, keep_unreadable, .. } = *before;
        KeyspaceChoice { log, collector, hook, kind, keep_unreadable, ..*self }
    }

    /// How the store may change the entries.
    pub fn liberties(&self) -> Liberties {
        Liberties {
            filter: self.hook == Hook::Filter,
            fold: self.hook == Hook::Fold,
            evicts: self.most_bytes().is_some(),
            was_interrupted: false,
            ttl: self.live_seconds(),
        }
    }

    pub(crate) fn live_seconds(&self) -> Option<u64> {
        self.ttl.filter(|_| self.hook != Hook::Fold)
    }

    /// Whether some tables have the format [`Bare`].
    pub fn is_bare(&self) -> bool {
        self.format.0 == bare::NAME || self.format.1 == bare::NAME
    }

    /// The size limit of the keyspace.
    pub fn most_bytes(&self) -> Option<u64> {
        match self.compaction {
            CompactionStrategy::Fifo { max_bytes, .. } if max_bytes < u64::MAX => Some(max_bytes),
            _ => None,
        }
    }

    /// Whether a full compaction removes all deleted and overwritten entries.
    pub fn compacts_fully(&self) -> bool {
        !matches!(self.compaction, CompactionStrategy::Fifo { .. })
    }
}
