//! [`RestoreWarning`]: how a restored store may differ from what was asked.

use std::fmt;

/// How a [restored](super::Restored) store may differ from what was asked. Writes are given by their sequence
/// numbers, and [histories](super::History) by their numbers.
///
/// If it means that the store may lack writes that were asked for, the restore fails unless the
/// [loss is accepted](super::Backups::accept_loss). The others tell of earlier choices.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RestoreWarning {
    /// The moment may lie among writes whose states the backups lack. The store ends before them.
    Gap {
        /// The first of these writes.
        first: u64,
        /// The last.
        last: u64,
    },
    /// The times near the moment are out of order, or in the future. The store may have too few or too many
    /// writes.
    ClockJumped {
        /// The last write that the history has.
        last: u64,
    },
    /// A history has later writes. They were left out by an earlier restore, or by the choice of a
    /// generation.
    LeftOut {
        /// That history.
        history: u64,
        /// The first of these writes.
        first: u64,
        /// The last.
        last: u64,
    },
    /// A history has no state that is old enough, so the store comes from another one.
    BeginsLater {
        /// The history that was passed over.
        history: u64,
    },
    /// Backups of the same directory do not say whether they are of this store. Release 0.1.1 made such.
    Unidentified {
        /// Their history.
        history: u64,
    },
    /// The place has later log whose generation is unfinished or lost.
    LogWithoutGeneration {
        /// Its last write.
        last: u64,
    },
    /// The last files of a log archive have been deleted.
    LostLog {
        /// Its history.
        history: u64,
        /// The first write that is lost.
        first: u64,
        /// The last that is known to be.
        last: u64,
    },
    /// A catalog cannot be read. It may be of a rival history.
    Unreadable {
        /// Its number.
        generation: u64,
    },
    /// A backup of a cluster is newer than the restored state. The store may be one of its nodes.
    NewerCluster {
        /// The number of that backup.
        generation: u64,
    },
    /// A key was given with [`encrypt_existing`](crate::Builder::encrypt_existing), and the store was not
    /// encrypted at that moment. It opens without the key.
    NotEncrypted,
    /// The chosen generation has a time to live or a FIFO limit that was narrowed after the chosen write.
    /// The store may lack entries that the old one kept.
    LifetimesChanged {
        /// That write.
        seqno: u64,
        /// A restore that begins with this generation, and ends at that write, gives the state before the
        /// change. `None` if its history lacks that state.
        generation: Option<u64>,
    },
}

impl fmt::Display for RestoreWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RestoreWarning::Gap { first, last } => write!(
                f,
                "the backups have no log of the writes {first} to {last}, so the store ends before them, and may \
                 be older than the moment; `esker backup list` shows the spans that can be restored"
            ),
            RestoreWarning::ClockJumped { last } => write!(
                f,
                "a clock has jumped near that time, so the store may have too few or too many writes; choose a \
                 sequence number up to {last} instead"
            ),
            RestoreWarning::LeftOut { history, first, last } => write!(
                f,
                "history {history} has the writes {first} to {last}, which the store lacks; for a moment or \
                 number among them, restore that history (`--history {history}`)"
            ),
            RestoreWarning::BeginsLater { history } => {
                write!(
                    f,
                    "history {history} has no state that is old enough, so the store comes from another one"
                )
            }
            RestoreWarning::Unidentified { history } => write!(
                f,
                "history {history} is of the same directory, but has no identity; it was taken for the past of \
                 this store"
            ),
            RestoreWarning::LogWithoutGeneration { last } => write!(
                f,
                "the backups have later log, up to the write {last}, which cannot be restored: its generation is \
                 unfinished or was removed"
            ),
            RestoreWarning::LostLog { history, first, last } => write!(
                f,
                "history {history} has lost the log of the writes {first} to {last}, which the store lacks; \
                 bring the deleted files in `trails` back, and restore again"
            ),
            RestoreWarning::Unreadable { generation } => {
                write!(f, "generation {generation} cannot be read, and may be of a store with other writes")
            }
            RestoreWarning::NewerCluster { generation } => write!(
                f,
                "generation {generation} is of a cluster, and may have later writes of this store; restore it \
                 with `esker cluster restore`, or choose the store with `--history`"
            ),
            RestoreWarning::NotEncrypted => f.write_str(
                "the store was not encrypted at that moment; open it without a key, or run `esker encrypt`",
            ),
            RestoreWarning::LifetimesChanged { seqno, generation } => {
                write!(
                    f,
                    "a time to live or a FIFO limit was changed after the write {seqno}, and the store has the \
                     new one; for the old one, "
                )?;
                match generation {
                    Some(number) => write!(f, "restore with `--generation {number} --until-seqno {seqno}`"),
                    None => f.write_str("choose an earlier write, or the history that this one came from"),
                }
            }
        }
    }
}
