//! The fuzz targets for the files of backups. Each replaces one file of a small continuous backup, and gives
//! it the right checksum.

use super::{DIR, damage, pieces};
use crate::bytes::Bytes;
use esker::env::Env;
use esker::testing::{self, Header, SimEnv};
use esker::tools::{Backups, ContinuousOptions, Restored, Until};
use esker::{Builder, Db, Error, MIN_MEMORY_BUDGET, Writable, WriteBatch};
use esker_table::codec::checksum::crc32c;
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

const BACKUPS: &str = "backups";
const CATALOG: &str = "backups/generations/000001";
const RESTORED: &str = "restored";

/// Replaces the random id of the sample's archive, so that an input means the same in each run.
const ARCHIVE: u32 = 7;

/// The sequence number of the last write in the sample's generation.
const GENERATION_END: u64 = 2;

struct Sample {
    /// The paths and the bytes of all files but the catalog and the archive.
    files: Vec<(String, Vec<u8>)>,
    /// Without its checksum.
    catalog: String,
    commits: Vec<Vec<u8>>,
}

static SAMPLE: LazyLock<Sample> = LazyLock::new(|| {
    let env = backed_up().expect("a new disk");
    let mut sample = Sample { files: Vec::new(), catalog: String::new(), commits: Vec::new() };
    let mut archive = 0;
    for line in String::from_utf8_lossy(&env.read_file(CATALOG).expect("it was waited for")).lines() {
        if let Some(id) = line.strip_prefix("trail ") {
            archive = u128::from_str_radix(id, 16).expect("it is intact") as u32;
            sample.catalog += &format!("trail {ARCHIVE:032x}\n");
        } else if !line.starts_with("crc ") {
            sample.catalog += &format!("{line}\n");
        }
    }
    for (path, _) in env.files() {
        if path.contains("/trails/") {
            let source = env.open(path.as_ref()).expect("it was listed");
            sample
                .commits
                .extend(testing::payloads(source, true, log_number(archive)).expect("it is intact"));
        } else if path.contains(BACKUPS) && !path.ends_with(CATALOG) {
            sample.files.push((path.clone(), env.read_file(path).expect("it was listed")));
        }
    }
    sample
});

fn builder(env: &SimEnv) -> Builder {
    Db::builder().env(Arc::new(env.clone())).memory_budget(MIN_MEMORY_BUDGET)
}

fn backed_up() -> esker::Result<SimEnv> {
    let env = SimEnv::new();
    let db = builder(&env).open(DIR)?;
    let other = db.create_keyspace("other", Default::default())?;
    db.put("in a table", "1")?;
    db.flush()?;
    db.put("in the log", "2")?;
    assert_eq!(db.seqno(), GENERATION_END);
    let backup = db.back_up_continuously(BACKUPS, ContinuousOptions::new().interval(Duration::MAX))?;
    backup.wait(Duration::MAX)?;
    db.put("in the trail", "3")?;
    let mut batch = WriteBatch::new();
    batch.delete("in a table");
    batch.keyspace(&other).put("both", "4").unwrap();
    db.write(batch, esker::Durability::Buffered)?;
    db.delete_range("a".."b")?;
    backup.finish(Duration::MAX)?;
    Ok(env)
}

/// The intact input of [`backup_catalog`].
///
/// # Panics
/// If that does not restore all writes. The targets would then reach little.
pub fn sample_catalog() -> Vec<u8> {
    let catalog = SAMPLE.catalog.as_bytes();
    let restored = restore(&disk(catalog, &Chunk::of(&SAMPLE.commits)), Until::End);
    assert_eq!(restored.map(|restored| restored.seqno), Some(GENERATION_END + 4));
    catalog.to_vec()
}

/// The intact commits for [`archived_log`].
pub fn sample_commits() -> &'static [Vec<u8>] {
    &SAMPLE.commits
}

fn log_number(archive: u32) -> u64 {
    u64::from(archive) + 1
}

/// A file of the archive, and the writes that its name promises.
struct Chunk {
    first: u64,
    last: u64,
    file: Vec<u8>,
}

impl Chunk {
    fn of(commits: &[impl AsRef<[u8]>]) -> Chunk {
        let commits = Vec::from_iter(commits.iter().map(AsRef::as_ref));
        let batches = Vec::from_iter(commits.iter().filter_map(|commit| testing::decode_batch(commit)));
        let header = Header { wal: true, number: log_number(ARCHIVE), previous: 0, previous_end: 0 };
        Chunk {
            first: batches.first().map_or(0, |(first, _)| *first),
            last: batches
                .last()
                .map_or(u64::MAX, |(first, ops)| (first + ops.len() as u64).saturating_sub(1)),
            file: testing::frame(header, &commits, true),
        }
    }
}

fn disk(catalog: &[u8], Chunk { first, last, file }: &Chunk) -> SimEnv {
    let env = SimEnv::new();
    let write = |path: &str, bytes: &[u8]| {
        env.create_dir_all(Path::new(path).parent().expect("it is a file")).expect("a new disk");
        env.write_file(path, bytes).expect("a new disk");
    };
    SAMPLE.files.iter().for_each(|(path, bytes)| write(path, bytes));
    write(CATALOG, &[catalog, format!("crc {:08x}\n", crc32c(catalog)).as_bytes()].concat());
    write(&format!("{BACKUPS}/trails/{ARCHIVE:032x}/{first:020}-{last}-1-{:08x}", crc32c(file)), file);
    env
}

/// The bytes may also describe a cluster, an encrypted store, a later moment, or an operand without an
/// operator.
fn refusal(error: &Error) {
    if !matches!(error, Error::Invalid { .. } | Error::WrongKey { .. }) {
        damage(error);
    }
}

fn backups(env: &SimEnv) -> Backups {
    Backups::open_in(Arc::new(env.clone()), BACKUPS).expect("the directory is marked")
}

/// A restore that fails must leave no store, and none may write outside its directory.
fn restore(env: &SimEnv, until: Until) -> Option<Restored> {
    let outside = || Vec::from_iter(env.files().into_iter().filter(|(path, _)| !path.contains(RESTORED)));
    let before = outside();
    let restored = backups(env)
        .accept_loss(true)
        .restore_until(None, until, builder(env), RESTORED)
        .inspect_err(refusal)
        .ok();
    assert_eq!(outside(), before);
    assert_eq!(env.read_file(format!("{RESTORED}/CURRENT")).is_ok(), restored.is_some());
    restored
}

/// Reads all of the restored store. Returns its last sequence number, if it opens.
fn read_restored(env: &SimEnv) -> Option<u64> {
    let db = builder(env).read_only(true).open(RESTORED).inspect_err(refusal).ok()?;
    for name in db.keyspaces() {
        let keyspace = db.keyspace(&name).expect("it was just named");
        keyspace.range(..).filter_map(Result::err).for_each(|error| refusal(&error));
    }
    Some(db.seqno())
}

/// Lists, verifies, restores and removes a generation. The bytes are its catalog, without the line of the
/// checksum.
pub fn backup_catalog(data: &[u8]) {
    let env = disk(data, &Chunk::of(&SAMPLE.commits));
    let backups = backups(&env);
    let generation = backups.generation(1).inspect_err(damage).ok();
    let is_intact = backups.verify(None).inspect_err(damage).is_ok_and(|check| check.is_intact());
    assert!(generation.is_some() || !is_intact, "a catalog is intact and cannot be read");
    if let Some(restored) = restore(&env, Until::End) {
        assert_eq!(Some(&restored.generation), generation.as_ref());
        read_restored(&env);
    }
    for node in generation.iter().flat_map(|generation| &generation.nodes) {
        let _ = backups.open_node(1, node, builder(&env)).inspect_err(refusal);
    }
    let _ = backups.remove(1).inspect_err(damage);
}

/// Restores a generation and one file of its archive. If the first byte is odd, the others are commits, which
/// are framed. Otherwise they are the bits in which the file differs from the intact one, and it ends with
/// them. The first byte also limits the restore.
pub fn archived_log(data: &[u8]) {
    let Some((&mode, rest)) = data.split_first() else { return };
    let chunk = if mode.is_multiple_of(2) {
        let mut chunk = Chunk::of(&SAMPLE.commits);
        chunk.file.truncate(rest.len());
        chunk.file.iter_mut().zip(rest).for_each(|(byte, bits)| *byte ^= bits);
        chunk
    } else {
        Chunk::of(&pieces(&mut Bytes::new(rest), 50))
    };
    let limit = GENERATION_END + u64::from(mode / 2);
    let env = disk(SAMPLE.catalog.as_bytes(), &chunk);
    let Some(Restored { seqno, .. }) = restore(&env, Until::Seqno(limit)) else { return };
    assert!(seqno <= limit, "the restore goes beyond {limit}, to {seqno}");
    assert!(seqno >= chunk.last || chunk.last > limit, "the restore ends at {seqno}, before {}", chunk.last);
    match read_restored(&env) {
        Some(last) => assert_eq!(last, seqno, "the store ends elsewhere"),
        None => assert!(chunk.file != Chunk::of(&SAMPLE.commits).file, "an intact backup gives no store"),
    }
}
