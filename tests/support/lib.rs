//! Code that the tests of the whole store share: operations, the model, the fuzz targets, and the generator
//! of random cases.

pub mod bare;
pub mod bucket;
pub mod bytes;
pub mod collected;
pub mod counting;
pub mod data;
mod draw;
pub mod fuzz;
pub mod held;
mod history;
pub mod hooks;
pub mod model;
pub mod op;
pub mod run;
pub mod settings;
pub mod shrink;
pub mod tally;
pub mod tampering;
mod tasks;

pub use tasks::block_on;

/// Makes the example in the repository's README a test.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
pub struct Readme;

/// Makes what the user docs of 0.1.4 show a test.
#[cfg(doctest)]
#[doc = include_str!("../promise/library.md")]
pub mod promise {}

/// Makes the examples in `docs/library` tests.
#[cfg(doctest)]
pub mod manual {
    #[doc = include_str!("../../docs/library/README.md")]
    pub struct Readme;

    #[doc = include_str!("../../docs/library/backups-and-changes.md")]
    pub struct BackupsAndChanges;

    #[doc = include_str!("../../docs/library/buckets.md")]
    pub struct Buckets;

    #[doc = include_str!("../../docs/library/encryption.md")]
    pub struct Encryption;

    #[doc = include_str!("../../docs/library/formats.md")]
    pub struct Formats;

    #[doc = include_str!("../../docs/library/from-rocksdb.md")]
    pub struct FromRocksdb;

    #[doc = include_str!("../../docs/library/object-storage.md")]
    pub struct ObjectStorage;

    #[doc = include_str!("../../docs/library/rocksdb-options.md")]
    pub struct RocksdbOptions;

    #[doc = include_str!("../../docs/library/scrubbing.md")]
    pub struct Scrubbing;

    #[doc = include_str!("../../docs/library/sizing.md")]
    pub struct Sizing;
}
