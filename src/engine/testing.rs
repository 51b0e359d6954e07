//! Tools for testing a store: a file system that can lose, tear and fail writes at any call, and a clock that
//! tests set.
//!
//! The hidden items are for the engine's own tests, which feed arbitrary bytes to the code that reads logs.
//! They are not part of the engine's interface and may change at any time.

pub use crate::encryption::nonces::{Encryptions, encryptions};
pub use crate::fs::simulated::{Call, CrashMode, Fault, HeldSyncs, Op, PowerLoss, SimEnv};

#[doc(hidden)]
pub use crate::metrics::steps;
#[doc(hidden)]
pub use doors::{
    BatchOp, Header, WalRead, decode_batch, frame, load_manifest, payloads, replay_wal, segment_format,
};

#[doc(hidden)]
mod doors {
    use crate::batch::decode_payload;
    use crate::encryption::Keys;
    use crate::fs::Env;
    use crate::manifest::VersionSet;
    use crate::options::Recovery;
    use crate::record::{Expect, HEADER_LEN, LogHeader, LogKind, LogReader, append_record, encode_header};
    use crate::tables::SegmentFormat;
    use crate::{Result, wal};
    use esker_table::{ByteSource, TableFormat};
    use std::path::Path;
    use std::sync::Arc;

    /// The fields of a log's header.
    #[derive(Clone, Copy, Debug)]
    pub struct Header {
        /// Whether the log is a segment of the write-ahead log. Otherwise it is a MANIFEST.
        pub wal: bool,
        /// The number in its file name.
        pub number: u64,
        /// The number of the previous log. 0 if there is none.
        pub previous: u64,
        /// Where the records of the previous log end.
        pub previous_end: u64,
    }

    fn kind(wal: bool) -> LogKind {
        if wal { LogKind::Wal } else { LogKind::Manifest }
    }

    /// Builds the bytes of a log with one record for each of `payloads`. If `synced` is set, each record
    /// states that the log was synced up to the record's own offset, as if it were synced before each append.
    /// Otherwise each record states that nothing was synced.
    pub fn frame(header: Header, payloads: &[&[u8]], synced: bool) -> Vec<u8> {
        let Header { wal, number, previous, previous_end } = header;
        let mut out = encode_header(&LogHeader { kind: kind(wal), number, previous, previous_end }).to_vec();
        for payload in payloads {
            let offset = out.len() as u64;
            append_record(&mut out, number, offset, if synced { offset } else { 0 }, &[payload]);
        }
        out
    }

    /// Returns the payloads of the intact records at the start of a log. Skips empty payloads.
    ///
    /// # Errors
    /// `Corruption`, `Unsupported`, `Io`.
    pub fn payloads(source: Arc<dyn ByteSource>, wal: bool, number: u64) -> Result<Vec<Vec<u8>>> {
        let recovery = Recovery::TolerateTornTail;
        let expect = Expect { kind: kind(wal), number, recovery, synced: 0 };
        let mut reader = LogReader::open(source, Path::new("log"), expect, &Keys::NONE)?;
        let mut payloads = Vec::new();
        while let Some(record) = reader.next()? {
            if !record.payload.is_empty() {
                payloads.push(record.payload.to_vec());
            }
        }
        Ok(payloads)
    }

    /// The result of a replay.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct WalRead {
        /// The segment and payload of each record.
        pub records: Vec<(u64, Vec<u8>)>,
        /// Whether there was a torn tail.
        pub torn: bool,
        /// Whether the log has features that only a newer version of Esker can write.
        pub read_only: bool,
    }

    /// Replays all segments in a directory and, if `settle` is set, truncates the torn tail.
    ///
    /// # Errors
    /// `Corruption`, `MissingFile`, `Unsupported`, `Io`.
    pub fn replay_wal(env: &dyn Env, dir: &Path, recovery: Recovery, settle: bool) -> Result<WalRead> {
        let segments = wal::list(env, dir)?;
        let (files, mut records) = (wal::LogFiles { env, dir, keys: &Keys::NONE }, Vec::new());
        let replay =
            wal::replay(files, &segments, recovery, &wal::Known::NOTHING, &mut |segment, _, payload| {
                records.push((segment, payload.to_vec()));
                Ok(())
            })?;
        if settle {
            wal::settle(files, &replay)?;
        }
        Ok(WalRead { records, torn: !replay.torn.is_empty(), read_only: replay.read_only.is_some() })
    }

    /// Loads the current MANIFEST and compares it with the existing files. Returns the state as text.
    ///
    /// # Errors
    /// Those of opening a store.
    pub fn load_manifest(env: Arc<dyn Env>, dir: &Path, recovery: Recovery) -> Result<String> {
        let (set, report) = VersionSet::load(env, dir, &Keys::NONE, recovery, true)?;
        Ok(format!("{:?} {:?}", set.state(), report.end))
    }

    /// The format of the tables that were segments of the log.
    pub fn segment_format() -> &'static dyn TableFormat {
        &SegmentFormat
    }

    /// An operation in a batch.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct BatchOp {
        /// The number of the operation's kind.
        pub kind: u8,
        /// The number of the keyspace.
        pub keyspace: u32,
        /// The key.
        pub key: Vec<u8>,
        /// The value, or the end of a range delete.
        pub value: Vec<u8>,
    }

    /// Decodes the payload of a record in the write-ahead log. Returns the first sequence number and the
    /// operations. `None` if the payload is not a batch.
    pub fn decode_batch(payload: &[u8]) -> Option<(u64, Vec<BatchOp>)> {
        let (first, ops) = decode_payload(payload)?;
        let decoded = ops.iter().map(|op| BatchOp {
            kind: op.kind as u8,
            keyspace: op.keyspace,
            key: op.key.to_vec(),
            value: op.value.to_vec(),
        });
        let decoded: Vec<BatchOp> = decoded.collect();
        assert_eq!(decoded.len(), ops.count() as usize, "a payload that was checked decodes to the end");
        Some((first, decoded))
    }

    // The build fails if the header that `frame` writes gets another length.
    const _: () = assert!(HEADER_LEN == 64);
}
