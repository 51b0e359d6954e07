//! The column families with their options, and one interface to the three kinds of store.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use rocksdb::{
    BlockBasedOptions, ColumnFamily, ColumnFamilyDescriptor, ColumnFamilyTtl, CompactionDecision, DB,
    DBAccess, DBCompressionType, DBRawIteratorWithThreadMode, Error, MergeOperands, OptimisticTransactionDB,
    Options, ReadOptions, SliceTransform, TransactionDB, WriteBatch, WriteBatchWithTransaction, WriteOptions,
};

use crate::{
    dice::Write,
    report::{hash, say},
};

pub const SUM: &str = "sum";
pub const LIST: &str = "list";
pub const PREFIXED: &str = "prefixed";
pub const FILTERED: &str = "filtered";
/// Now and then dropped and created again.
pub const SCRATCH: &str = "scratch";
pub const FAMILIES: [&str; 6] = ["default", SUM, LIST, PREFIXED, FILTERED, SCRATCH];
pub const PREFIX_LENGTH: usize = 2;

/// The compaction filter keeps everything unless this is set.
pub static FILTERING: AtomicBool = AtomicBool::new(false);

fn add(_: &[u8], old: Option<&[u8]>, operands: &MergeOperands) -> Option<Vec<u8>> {
    let number = |bytes: &[u8]| bytes.iter().fold(0, |n: u64, &byte| n << 8 | u64::from(byte));
    Some(old.into_iter().chain(operands).map(number).fold(0, u64::wrapping_add).to_be_bytes().into())
}

/// The last 24 bytes of the concatenation: associative, but not commutative.
fn append(start: &[u8], operands: &MergeOperands) -> Vec<u8> {
    let mut all = [start].into_iter().chain(operands).collect::<Vec<_>>().concat();
    all.split_off(all.len().saturating_sub(24))
}

pub fn options(family: &str) -> Options {
    let (mut options, mut table) = (Options::default(), BlockBasedOptions::default());
    table.set_block_size(512);
    table.set_bloom_filter(10.0, false);
    options.set_block_based_table_factory(&table);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_write_buffer_size(64 << 10);
    // With less history, optimistic commits fail with TryAgain, depending on when flushes happen.
    options.set_max_write_buffer_size_to_maintain(256 << 20);
    match family {
        SUM => options.set_merge_operator_associative("add", add),
        // The full merge shows whether there was a value. The partial one declines for some keys.
        LIST => options.set_merge_operator(
            "append",
            |_: &[u8], old: Option<&[u8]>, new: &MergeOperands| Some(append(old.unwrap_or(b"^"), new)),
            |key: &[u8], _: Option<&[u8]>, new: &MergeOperands| (key.len() != 2).then(|| append(b"", new)),
        ),
        PREFIXED => options.set_prefix_extractor(SliceTransform::create_fixed_prefix(PREFIX_LENGTH)),
        // A second pass changes nothing: a compaction may show a value to the filter more than once.
        FILTERED => options.set_compaction_filter("by length", |_, _: &[u8], value: &[u8]| {
            match (FILTERING.load(SeqCst), value.len() % 3) {
                (true, 0) => CompactionDecision::Remove,
                (true, 1) => CompactionDecision::Change(b"replaced"),
                _ => CompactionDecision::Keep,
            }
        }),
        _ => {}
    }
    options
}

pub fn described(names: &[&str]) -> Vec<ColumnFamilyDescriptor> {
    let describe =
        |&name| ColumnFamilyDescriptor::new_with_ttl(name, options(name), ColumnFamilyTtl::SameAsDb);
    names.iter().map(describe).collect()
}

pub trait Store: DBAccess + Sized {
    fn family(&self, name: &str) -> &ColumnFamily;
    fn cursor(&self, family: &str, options: ReadOptions) -> DBRawIteratorWithThreadMode<'_, Self>;
    fn write_one(&self, family: &str, key: &[u8], write: &Write, options: &WriteOptions)
    -> Result<(), Error>;
    fn write_batch(&self, batch: WriteBatch, options: &WriteOptions) -> Result<(), Error>;
    fn flush_family(&self, family: &str);
    fn renew_scratch(&mut self);

    /// The number of entries in each family, and their hash.
    fn dump(&self) -> Vec<Result<String, Error>> {
        let dump = |family| {
            let mut options = ReadOptions::default();
            options.set_total_order_seek(true);
            let (mut cursor, mut hashes) = (self.cursor(family, options), Vec::new());
            cursor.seek_to_first();
            while let Some((key, value)) = cursor.item() {
                hashes.extend([key, value].into_iter().flat_map(|bytes| hash(bytes).to_le_bytes()));
                cursor.next();
            }
            cursor.status().map(|()| format!("{family}:{}#{:016x}", hashes.len() / 16, hash(&hashes)))
        };
        FAMILIES.map(dump).into()
    }
}

macro_rules! store {
    ($($type:ty: $convert:expr;)*) => {$(
        impl Store for $type {
            fn family(&self, name: &str) -> &ColumnFamily {
                self.cf_handle(name).expect("every family is open")
            }
            fn cursor(&self, family: &str, options: ReadOptions) -> DBRawIteratorWithThreadMode<'_, Self> {
                self.raw_iterator_cf_opt(self.family(family), options)
            }
            fn write_one(&self, family: &str, key: &[u8], write: &Write, how: &WriteOptions) -> Result<(), Error> {
                match write {
                    Write::Put(value) if family == "default" => self.put_opt(key, value, how),
                    Write::Put(value) => self.put_cf_opt(self.family(family), key, value, how),
                    Write::Merge(value) => self.merge_cf_opt(self.family(family), key, value, how),
                    Write::Delete => self.delete_cf_opt(self.family(family), key, how),
                }
            }
            fn write_batch(&self, batch: WriteBatch, options: &WriteOptions) -> Result<(), Error> {
                self.write_opt($convert(batch), options)
            }
            fn flush_family(&self, family: &str) {
                say(format!("flush {family}"), self.flush_cf(self.family(family)));
            }
            fn renew_scratch(&mut self) {
                say("create_cf existing", self.create_cf(SCRATCH, &options(SCRATCH)));
                say("drop_cf", self.drop_cf(SCRATCH));
                say("create_cf", self.create_cf(SCRATCH, &options(SCRATCH)));
            }
        }
    )*};
}

store! {
    DB: std::convert::identity;
    OptimisticTransactionDB: |batch: WriteBatch| WriteBatchWithTransaction::from_data(batch.data());
    TransactionDB: |batch: WriteBatch| WriteBatchWithTransaction::from_data(batch.data());
}
