//! [`Error`]: the engine's error type. Its messages say what failed and what to do about it.

use crate::fork::{self, Origin};
use esker_table::TableError;
use std::any::Any;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::{fmt, io};

/// The `action` of an [`Error::Io`] when the error comes from a table format.
const READ_TABLE: &str = "read or write";

/// The `action` of an [`Error::Io`] whose outcome is unknown.
const SAVE_CHANGE: &str = "save a change in";

/// What the message of such an error says. Neither `Io` nor `ReadOnly` can get a field for it.
const OUTCOME_UNKNOWN: &str = "; outcome unknown: the change may or may not take effect";

/// What an open store says first if it lacks space. `ReadOnly` cannot get a field for that, because programs
/// match on it.
const DISK_FULL: &str = "the disk is full";

/// The same for a store that lacks descriptors or memory.
const PROCESS_SHORT: &str = "the process lacks descriptors or memory";

/// What a message says if a new opening helps.
pub(crate) const OPEN_AGAIN: &str = "; open the store again";

/// The directory of the most recent `Error::Locked`, and the holder of that lock. The error has no field for
/// the holder, so `Display` looks it up here.
static LOCKED_BY: Mutex<Option<(PathBuf, String)>> = Mutex::new(None);

/// What the latest errors of a full disk say besides. `Io` has no field for it, and a wrapped source would
/// lose its `raw_os_error`, which programs test.
static REMARKS: Mutex<VecDeque<(Weak<io::Error>, String)>> = Mutex::new(VecDeque::new());

/// A program that keeps more errors than this finds the older ones without their remarks.
const MAX_REMARKS: usize = 64;

/// The result of an operation of the engine.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error of the engine. Cheap to clone, because many writers may wait for the same log write and each gets
/// its error.
#[derive(Clone)]
#[non_exhaustive]
pub enum Error {
    /// A system call failed, for example because of a full disk, missing permissions or a failing device.
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The action, as in "cannot `create` ...".
        action: &'static str,
        /// The error of the operating system.
        source: Arc<io::Error>,
    },
    /// A file is damaged.
    Corruption {
        /// The file.
        path: PathBuf,
        /// The offset of the damage in bytes.
        offset: u64,
        /// What is wrong.
        what: String,
    },
    /// A file that the store needs is missing.
    MissingFile {
        /// The file.
        path: PathBuf,
        /// Why the file is needed.
        what: String,
    },
    /// The file or store is intact, but needs a newer version of Esker, a table format that is not
    /// registered, or a feature that is not built in.
    Unsupported {
        /// The file or directory.
        path: PathBuf,
        /// What is needed.
        what: String,
    },
    /// Another process has the store open, or this process has opened it already.
    Locked {
        /// The store's directory.
        path: PathBuf,
    },
    /// The directory holds no store, and the options do not allow creating one.
    NoStore {
        /// The directory.
        path: PathBuf,
    },
    /// The path is occupied. It is a file instead of a directory, or it holds files that do not belong to the
    /// store, or it is a store of another engine, or a new store or checkpoint cannot be created because the
    /// path exists already.
    NotEmpty {
        /// The file or directory.
        path: PathBuf,
        /// What is in the way.
        what: String,
    },
    /// Writing is not possible, because the store was opened read-only or something failed before. Reads
    /// continue. After a failed write or sync, reopen the store: every synced write is still there. After a
    /// mere [shortage](Error::is_shortage), such as a full disk, writing resumes by itself.
    ReadOnly {
        /// The reason.
        reason: String,
    },
    /// The store can no longer return all changes from sequence number `since` on. Read the whole store
    /// again: see [`Db::keep_changes`].
    ///
    /// [`Db::keep_changes`]: crate::Db::keep_changes
    ChangesGone {
        /// The store's directory.
        path: PathBuf,
        /// The sequence number of the first change that was asked for.
        since: u64,
        /// Why the changes are gone, and what to do.
        what: String,
    },
    /// The store was closed.
    Closed,
    /// A table format or the engine itself panicked, and the panic could not reach a caller. The store then
    /// accepts no more writes.
    Panicked {
        /// Whose code panicked, or `background work`.
        who: &'static str,
        /// The message of the panic.
        what: String,
    },
    /// The write would have to wait, and the caller asked not to wait.
    Busy {
        /// Why the write would have to wait.
        what: &'static str,
    },
    /// A key is longer than [`MAX_KEY_LEN`](crate::MAX_KEY_LEN).
    KeyTooLong {
        /// Its length in bytes.
        len: usize,
    },
    /// A value is longer than [`MAX_VALUE_LEN`](crate::MAX_VALUE_LEN).
    ValueTooLong {
        /// Its length in bytes.
        len: usize,
    },
    /// A batch with several operations is larger than [`Db::max_batch_bytes`], and cannot be written as a
    /// large commit.
    ///
    /// [`Db::max_batch_bytes`]: crate::Db::max_batch_bytes
    BatchTooLarge {
        /// Its size in bytes.
        len: usize,
        /// The largest accepted size in bytes.
        max: usize,
    },
    /// The write would take an in-memory store over its [size limit](crate::Builder::in_memory_limited).
    /// Nothing was written.
    Full {
        /// The size of the write plus the size of all data that cannot be evicted, in bytes.
        needed: u64,
        /// The limit in bytes.
        max: u64,
    },
    /// There is no keyspace with this name, or it was dropped.
    NoSuchKeyspace {
        /// The name.
        name: String,
    },
    /// A keyspace with this name exists already.
    KeyspaceExists {
        /// The name.
        name: String,
    },
    /// A key has merge operands that cannot be applied: the program lacks the keyspace's
    /// [merge operator](crate::operator::MergeOperator), or the operator returned an error. A range scan
    /// stops at that key. [`Range::after`](crate::Range::after) resumes the scan after it.
    Unmergeable {
        /// The key.
        key: Vec<u8>,
        /// What is wrong, and what to do.
        what: String,
    },
    /// Another write, or an expiry, changed what a transaction had read. The transaction wrote nothing. Run
    /// it again.
    Conflict {
        /// The name of the keyspace.
        keyspace: String,
        /// A key that was written, or the start of a range that was deleted.
        key: Vec<u8>,
    },
    /// Waiting for a key lock would deadlock: the lock's holder is waiting for this transaction, directly or
    /// through other transactions. Drop the transaction so that the others can continue, then run it again.
    Deadlock {
        /// The key that was not locked.
        key: Vec<u8>,
    },
    /// A transaction did not get a lock within its [time limit](crate::TransactionOptions::timeout).
    LockTimeout {
        /// The key that was not locked.
        key: Vec<u8>,
    },
    /// An option, argument or batch is not valid.
    Invalid {
        /// Which option or argument.
        option: &'static str,
        /// What is wrong, and what would be valid.
        what: String,
    },
    /// A keyspace was opened with other [types](crate::Typed) than it was made with.
    WrongTypes {
        /// The name of the keyspace.
        keyspace: String,
        /// The types that it was made with, as in `u64 -> text`, or `no types`.
        recorded: String,
        /// The types that the program gave.
        given: String,
    },
    /// A key or a value of a [typed keyspace](crate::Typed) is not of its type.
    Undecodable {
        /// The bytes of the key.
        key: Vec<u8>,
        /// What is wrong.
        what: String,
    },
    /// This process has inherited the store or the pool through fork(2), and it still belongs to the parent.
    /// Any call can fail with this.
    Forked,
    /// The key is missing or wrong, or the file with the [encrypted](crate::encryption) store's data keys is.
    /// Nothing was changed, and a repair would not help.
    WrongKey {
        /// The store's directory, or the file that no key opens.
        path: PathBuf,
        /// What is wrong, and what to do.
        what: String,
    },
}

impl Origin {
    /// # Errors
    /// `Forked` if the value is inherited.
    #[inline]
    pub fn check(self) -> Result<()> {
        if self.is_inherited() { Err(Error::Forked) } else { Ok(()) }
    }
}

/// Who held the lock of the store in `path`, if that is known.
fn locked_by(path: &Path) -> Option<String> {
    let _forks = fork::hold_off();
    let last = LOCKED_BY.lock().unwrap_or_else(PoisonError::into_inner);
    last.as_ref().filter(|(locked, _)| locked == path).map(|(_, by)| by.clone())
}

/// Whether the process or the system has too many open files. The standard library gives that no kind.
fn lacks_descriptors(error: &io::Error) -> bool {
    #[cfg(unix)]
    let codes = [libc::EMFILE, libc::ENFILE];
    #[cfg(windows)]
    let codes = {
        use windows_sys::Win32::Foundation::{ERROR_NO_SYSTEM_RESOURCES, ERROR_TOO_MANY_OPEN_FILES};
        [ERROR_TOO_MANY_OPEN_FILES as i32, ERROR_NO_SYSTEM_RESOURCES as i32]
    };
    error.raw_os_error().is_some_and(|code| codes.contains(&code))
}

/// What a user can do about the error of a system call, as the end of its message.
fn remedy(action: &str, source: &io::Error) -> &'static str {
    use io::ErrorKind::{OutOfMemory, QuotaExceeded, StorageFull};
    match source.kind() {
        // The system has one code for a lack of blocks and a lack of inodes.
        StorageFull | QuotaExceeded if action == "create" => {
            "; free some space, or remove files if the disk has no inodes left (`df -i`)"
        }
        StorageFull | QuotaExceeded => "; free some space",
        OutOfMemory => "; free some memory, or raise the limits of memory and of maps (`vm.max_map_count`)",
        _ if lacks_descriptors(source) => "; close some files, or raise their limit (`ulimit -n`)",
        _ => "",
    }
}

fn remark_on(source: &Arc<io::Error>) -> Option<String> {
    let _forks = fork::hold_off();
    let remarks = REMARKS.lock().unwrap_or_else(PoisonError::into_inner);
    remarks.iter().find(|(of, _)| of.as_ptr() == Arc::as_ptr(source)).map(|(_, remark)| remark.clone())
}

impl Error {
    /// Adds a remark to the message of an error for lack of space.
    pub(crate) fn with_remark(self, remark: String) -> Error {
        match self {
            Error::Io { ref source, .. } if source.raw_os_error().is_some() => {
                let _forks = fork::hold_off();
                let mut remarks = REMARKS.lock().unwrap_or_else(PoisonError::into_inner);
                remarks.retain(|(of, _)| of.strong_count() > 0);
                remarks.push_front((Arc::downgrade(source), remark));
                remarks.truncate(MAX_REMARKS);
                self
            }
            Error::Io { path, action, source } => Error::io(
                &path,
                action,
                io::Error::new(source.kind(), format!("{DISK_FULL}: {source}{remark}")),
            ),
            Error::ReadOnly { reason } => Error::ReadOnly { reason: reason + &remark },
            other => other,
        }
    }

    pub(crate) fn io(path: &Path, action: &'static str, source: io::Error) -> Error {
        // A source of bytes has no other way to report a page that is not authentic.
        if let Some(TableError::Corruption { offset, what }) =
            source.get_ref().and_then(|inner| inner.downcast_ref())
        {
            return Error::corruption(path, *offset, what);
        }
        Error::Io { path: path.to_owned(), action, source: Arc::new(source) }
    }

    /// Like [`io`](Error::io), for a file that must exist. `why` says who needs it.
    pub(crate) fn of_needed(path: &Path, action: &'static str, source: io::Error, why: &str) -> Error {
        match source.kind() {
            io::ErrorKind::NotFound => Error::MissingFile { path: path.to_owned(), what: why.to_owned() },
            _ => Error::io(path, action, source),
        }
    }

    /// Creates the error for a locked store. `by` names the lock's holder, if known.
    pub(crate) fn locked(path: &Path, by: Option<String>) -> Error {
        let _forks = fork::hold_off();
        let mut last = LOCKED_BY.lock().unwrap_or_else(PoisonError::into_inner);
        *last = by.map(|by| (path.to_owned(), by));
        Error::Locked { path: path.to_owned() }
    }

    pub(crate) fn corruption(path: &Path, offset: u64, what: impl Into<String>) -> Error {
        Error::Corruption { path: path.to_owned(), offset, what: what.into() }
    }

    pub(crate) fn invalid(option: &'static str, what: impl Into<String>) -> Error {
        Error::Invalid { option, what: what.into() }
    }

    /// The error for a reader whose store is no longer the one that it has opened.
    pub(crate) fn replaced(dir: &Path) -> Error {
        Error::invalid(
            "catch_up",
            format!("the store in {} was repaired or replaced{OPEN_AGAIN}", dir.display()),
        )
    }

    /// The error for a caught panic.
    pub(crate) fn panicked(who: &'static str, panic: &(dyn Any + Send)) -> Error {
        let text = panic.downcast_ref::<&str>().copied();
        let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
        Error::Panicked { who, what: text.unwrap_or("it does not say why").to_owned() }
    }

    /// Adds the path to an error of a table format.
    pub(crate) fn table(path: &Path, error: TableError) -> Error {
        match error {
            TableError::Corruption { offset, what } => Error::corruption(path, offset, what),
            TableError::Io(source) => Error::io(path, READ_TABLE, source),
            TableError::Unsupported { what } => Error::Unsupported { path: path.to_owned(), what },
            TableError::Invalid { what } => Error::Invalid { option: "table entry", what },
            other => Error::corruption(path, 0, other.to_string()),
        }
    }

    /// Whether the disk is full or the user's quota is used up. The message of a write then says what holds
    /// the space.
    pub fn is_out_of_space(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        match self {
            Error::Io { source, .. } => matches!(source.kind(), StorageFull | QuotaExceeded),
            Error::ReadOnly { reason } => reason.starts_with(DISK_FULL),
            _ => false,
        }
    }

    /// Whether the call lacked something that comes back by itself: space, inodes, descriptors, memory, or
    /// room for a map. Repeat the call later. The store need not be opened again.
    pub fn is_shortage(&self) -> bool {
        match self {
            _ if self.is_out_of_space() => true,
            Error::Io { source, .. } => {
                source.kind() == io::ErrorKind::OutOfMemory || lacks_descriptors(source)
            }
            Error::ReadOnly { reason } => reason.starts_with(PROCESS_SHORT),
            _ => false,
        }
    }

    /// Whether the change of the failed call may exist after the store is opened again, because a write or a
    /// sync of it failed halfway. Until then nobody sees it, unless it was [submitted](crate::Db::submit).
    /// After any other error, the call has had no effect, and can be repeated.
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Error::Io { action, .. } => *action == SAVE_CHANGE,
            Error::ReadOnly { reason } => reason.contains(OUTCOME_UNKNOWN),
            _ => false,
        }
    }

    /// Says that the change which has met this failure may have reached the disk.
    #[cold]
    pub(crate) fn with_unknown_outcome(self) -> Error {
        match self {
            _ if self.is_outcome_unknown() => self,
            Error::Io { path, source, .. } => Error::Io { path, action: SAVE_CHANGE, source },
            Error::ReadOnly { reason } => Error::ReadOnly { reason: reason + OUTCOME_UNKNOWN },
            Error::Closed => {
                Error::ReadOnly { reason: format!("it was closed after a failure{OUTCOME_UNKNOWN}") }
            }
            other => Error::ReadOnly { reason: format!("{other}{OUTCOME_UNKNOWN}") },
        }
    }

    /// The words that begin the reason of a store that is read-only for this shortage. They let
    /// [`is_shortage`](Error::is_shortage) know it again.
    pub(crate) fn shortage_prefix(&self) -> &'static str {
        if self.is_out_of_space() { DISK_FULL } else { PROCESS_SHORT }
    }

    /// Whether a removal may have failed only because a reader in another process has the file mapped.
    /// Windows refuses it then.
    pub(crate) fn may_be_held_by_reader(&self) -> bool {
        cfg!(windows)
            && matches!(self, Error::Io { source, .. } if source.kind() == io::ErrorKind::PermissionDenied)
    }

    /// Whether a file is damaged or missing.
    pub fn is_corruption(&self) -> bool {
        matches!(self, Error::Corruption { .. } | Error::MissingFile { .. })
    }

    /// The path of the file, if reading it met damage or a sector that cannot be read.
    pub(crate) fn damaged_table(&self) -> Option<&Path> {
        match self {
            _ if self.is_shortage() => None,
            Error::Corruption { path, .. }
            | Error::MissingFile { path, .. }
            | Error::Io { path, action: READ_TABLE, .. } => Some(path),
            _ => None,
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Io { path, action, source } => {
                write!(f, "cannot {action} {}: ", path.display())?;
                let remedy = remedy(action, source);
                match self.is_out_of_space().then(|| remark_on(source)).flatten() {
                    Some(remark) => write!(f, "{DISK_FULL}: {source}{remark}{remedy}")?,
                    None => write!(f, "{source}{remedy}")?,
                }
                f.write_str(if self.is_outcome_unknown() { OUTCOME_UNKNOWN } else { "" })
            }
            Error::Corruption { path, offset, what } => {
                write!(f, "{} is damaged at offset {offset}: {what}", path.display())
            }
            Error::MissingFile { path, what } => {
                write!(f, "{} is missing: {what}; restore it, or run `esker repair`", path.display())
            }
            Error::Unsupported { path, what } | Error::NotEmpty { path, what } | Error::WrongKey { path, what } => {
                write!(f, "{}: {what}", path.display())
            }
            Error::Locked { path } => { let by = locked_by(path).unwrap_or_else(|| "another process or another handle".to_owned());
                write!(f, "the store in {} is in use by {by}; close it there first", path.display())
            }
            Error::NoStore { path } => {
                write!(
                    f,
                    "there is no Esker store in {}; check the path, or create one first",
                    path.display()
                )
            }
            Error::ReadOnly { reason } => write!(f, "the store is read-only: {reason}"),
            Error::ChangesGone { path, since, what } => {
                write!(
                    f,
                    "the store in {} cannot give the changes from number {since} on: {what}",
                    path.display()
                )
            }
            Error::Closed => f.write_str("the store was closed; open it again"),
            Error::Forked => f.write_str("this process is a forked child, and the store or pool that it has inherited belongs to its parent; open it after the fork, or use `open_reader`"),
Error::Panicked { who, what } => write!(f, "{who} panicked: {what}"),
            Error::Busy { what } => write!(f, "the store is busy: {what}; try again later"),
            Error::KeyTooLong { len } => {
                write!(f, "a key of {len} bytes is too long; the limit is {} bytes", crate::MAX_KEY_LEN)
            }
            Error::ValueTooLong { len } => {
                write!(f, "a value of {len} bytes is too long; the limit is {} bytes", crate::MAX_VALUE_LEN)
            }
            Error::BatchTooLarge { len, max } => write!(
                f,
                "a batch of {len} bytes is too large: a write that must not wait, or one to a store with a size limit, may have {max} bytes with this memory budget; split the batch"
            ),
            Error::Full { needed, max } => write!(
                f,
                "the store in memory is full: with this write it needs {needed} bytes, and `max_bytes` is {max}; delete keys, raise the limit, or let it evict more keys"
            ),
            Error::NoSuchKeyspace { name } => {
                write!(f, "there is no keyspace `{name}`; create it, or give the name of one that is there")
            }
            Error::KeyspaceExists { name } => write!(f, "there already is a keyspace `{name}`"),
            Error::Unmergeable { key, what } => {
                write!(f, "the operands of the key `{}` cannot be applied: {what}", shown(key))
            }
            Error::WrongTypes { keyspace, recorded, given } => write!(
                f,
                "keyspace `{keyspace}` was made with `{recorded}`, not `{given}`; give those types, or use `Typed::assume`"
            ),
            Error::Undecodable { key, what } => write!(f, "the key `{}` cannot be read: {what}", shown(key)),
            Error::Conflict { keyspace, key } => write!(
                f,
                "`{}` in keyspace `{keyspace}` has changed since the transaction read it; run the transaction again",
                shown(key)
            ),
            Error::Deadlock { key } => write!(
                f,
                "waiting for the lock on `{}` would be a deadlock; drop the transaction and run it again",
                shown(key)
            ),
            Error::LockTimeout { key } => write!(
                f,
                "another transaction held the lock on `{}` for too long; try again, or raise the timeout",
                shown(key)
            ),
            Error::Invalid { option, what } => write!(f, "{option}: {what}"),
        }
    }
}

/// As if derived, except that it hides the keys that a message hides: `unwrap` and a `main` that fails print
/// this form.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let holds_key = matches!(
            self,
            Error::Unmergeable { .. }
                | Error::Conflict { .. }
                | Error::Deadlock { .. }
                | Error::LockTimeout { .. }
                | Error::Undecodable { .. }
        );
        if holds_key && HIDES_KEYS.load(Ordering::Relaxed) {
            return fmt::Display::fmt(self, f);
        }
        macro_rules! with_fields {
            ($($variant:ident { $($field:ident),* })*) => {
                match self {
                    $(Error::$variant { $($field),* } => {
                        f.debug_struct(stringify!($variant))$(.field(stringify!($field), $field))*.finish()
                    })*
                }
            };
        }
        with_fields! {
            Io { path, action, source }
            Corruption { path, offset, what }
            MissingFile { path, what }
            Unsupported { path, what }
            Locked { path }
            NoStore { path }
            NotEmpty { path, what }
            ReadOnly { reason }
            ChangesGone { path, since, what }
            Closed {}
            Panicked { who, what }
            Busy { what }
            KeyTooLong { len }
            ValueTooLong { len }
            BatchTooLarge { len, max }
            Full { needed, max }
            NoSuchKeyspace { name }
            KeyspaceExists { name }
            Unmergeable { key, what }
            Conflict { keyspace, key }
            Deadlock { key }
            LockTimeout { key }
            Invalid { option, what }
            WrongTypes { keyspace, recorded, given }
            Undecodable { key, what }
            Forked {}
            WrongKey { path, what }
        }
    }
}

/// Whether this process has opened an encrypted store. An error does not know its store, so this holds for
/// all.
static HIDES_KEYS: AtomicBool = AtomicBool::new(false);

/// Keeps users' keys out of all messages from now on.
pub(crate) fn hide_keys() {
    HIDES_KEYS.store(true, Ordering::Relaxed);
}

/// Formats a key for a message: escaped, and truncated to 100 bytes. Beside an encrypted store, only its
/// length is shown.
pub fn shown(key: &[u8]) -> String {
    if HIDES_KEYS.load(Ordering::Relaxed) {
        return format!("<{} bytes>", key.len());
    }
    let (start, rest) = key.split_at(key.len().min(100));
    format!("{}{}", start.escape_ascii(), if rest.is_empty() { "" } else { "..." })
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Error::Io { source, .. } => Some(source.as_ref()),
            _ => None,
        }
    }
}

#[cfg(all(test, unix, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn a_remark_leaves_the_code_of_the_system() {
        let full = || Error::io(Path::new("log"), "write", io::Error::from_raw_os_error(libc::ENOSPC));
        let error = full().with_remark("; a cursor is open".to_owned());
        assert!(matches!(&error, Error::Io { source, .. } if source.raw_os_error() == Some(libc::ENOSPC)));
        assert!(error.clone().to_string().contains("a cursor is open"));
        assert!(!full().to_string().contains("a cursor"));
    }

    #[test]
    fn each_shortage_names_its_remedy() {
        let of_code = |code| Error::io(Path::new("table"), "create", io::Error::from_raw_os_error(code));
        let remedies = [
            (libc::ENOSPC, "inodes"),
            (libc::EMFILE, "ulimit -n"),
            (libc::ENFILE, "ulimit -n"),
            (libc::ENOMEM, "max_map_count"),
        ];
        for (code, remedy) in remedies {
            let error = of_code(code);
            assert!(error.is_shortage() && error.to_string().contains(remedy), "{error}");
            let read_only = Error::ReadOnly { reason: format!("{}: {error}", error.shortage_prefix()) };
            assert!(read_only.is_shortage());
            assert_eq!(read_only.is_out_of_space(), code == libc::ENOSPC);
        }
        assert!(!of_code(libc::EIO).is_shortage());
    }
}
