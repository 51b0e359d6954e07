//! [`Backlog`]: all that a continuous backup has yet to send. It is never locked during a request. So the log
//! gets its sync points, and is saved, even while a request hangs.

use super::options::ContinuousOptions;
use super::outbox::Outbox;
use super::tail::Tail;
use crate::error::{Error, Result};
use crate::store::Core;
use crate::tools::backup::archive::Chunk;
use crate::tools::backup::place::BackupPlace;
use esker_table::{SeqNo, Slice};
use std::sync::Arc;
use std::time::Duration;

/// Each sync point costs a request. While the backup is behind, one comes in the time of this many, so that
/// the backlog shrinks.
const REQUESTS_PER_SYNC_POINT: u32 = 8;

/// The backlog is saved once a round has taken this long.
const SAVE_AFTER: Duration = Duration::from_secs(2);

/// With this many chunks in the way, a new generation brings the latest writes sooner.
const LONG_BACKLOG: usize = 300;

/// See the head of this file. Times are those of the monotonic clock.
pub(super) struct Backlog {
    core: Arc<Core>,
    options: ContinuousOptions,
    outbox: Outbox,
    tail: Option<Tail>,
    /// Whether the tail's archive has a generation. Without one, its log is not worth saving.
    has_base: bool,
    /// When the shipper began its current round, if it is in one.
    pub(super) round_began_at: Option<Duration>,
    synced_at: Duration,
    /// How long the last two requests took. One alone may have hung.
    request_times: [Duration; 2],
    is_closed: bool,
}

impl Backlog {
    /// Begins with what earlier backups to this place have saved.
    pub(super) fn open(core: Arc<Core>, place: &BackupPlace, options: ContinuousOptions) -> Backlog {
        let mut outbox = Outbox::new(core.store.clone(), place);
        outbox.load();
        Backlog {
            core,
            options,
            outbox,
            tail: None,
            has_base: false,
            round_began_at: None,
            synced_at: Duration::ZERO,
            request_times: [Duration::ZERO; 2],
            is_closed: false,
        }
    }

    /// After that, the files may belong to the next backup or to another process.
    fn check_open(&self) -> Result<()> {
        if self.is_closed { Err(Error::Closed) } else { self.core.store.health.check_open() }
    }

    /// Begins an archive after the last write. Its first generation must be made after this call.
    pub(super) fn begin_archive(&mut self) -> Result<u128> {
        self.check_open()?;
        self.has_base = false;
        self.outbox.drop_unsaved();
        self.tail = None;
        Ok(self.tail.insert(Tail::begin(&self.core, self.options.max_kept_bytes)).archive)
    }

    /// Takes note that the archive has a generation.
    pub(super) fn note_base(&mut self) {
        self.has_base = true;
    }

    /// Lets go of the log if the archive is broken. Returns whether it goes on.
    pub(super) fn goes_on(&mut self) -> bool {
        self.tail.take_if(|tail| tail.is_broken());
        self.tail.is_some()
    }

    /// Drops all of an archive that no restore can use.
    pub(super) fn discard(&mut self, archive: u128) {
        self.tail.take_if(|tail| tail.archive == archive);
        if self.check_open().is_ok() {
            self.outbox.discard(archive);
        }
    }

    /// See [`Tail::add_sync_point`].
    pub(super) fn add_sync_point(&mut self) -> Result<Option<SeqNo>> {
        self.check_open()?;
        self.synced_at = self.core.store.env.monotonic();
        self.tail.as_mut().map_or(Ok(None), Tail::add_sync_point)
    }

    /// Whether the current archive has the write `last`.
    pub(super) fn has_sent(&self, last: SeqNo) -> bool {
        self.tail.as_ref().is_some_and(|tail| {
            tail.has_read(last) && self.outbox.front(tail.archive).is_none_or(|chunk| chunk.first > last)
        })
    }

    /// The next chunk of the current archive. It stays until it [has arrived](Backlog::note_sent).
    pub(super) fn next_current(&mut self) -> Result<Option<(Chunk, Slice)>> {
        let Some(archive) = self.current() else { return Ok(None) };
        if self.outbox.front(archive).is_none() {
            self.cut_chunk()?;
        }
        self.front(archive)
    }

    /// The same for the archives that have ended.
    pub(super) fn next_earlier(&mut self) -> Result<Option<(Chunk, Slice)>> {
        let earlier = self.outbox.oldest_archive().filter(|&archive| Some(archive) != self.current());
        earlier.map_or(Ok(None), |archive| self.front(archive))
    }

    fn current(&self) -> Option<u128> {
        self.tail.as_ref().map(|tail| tail.archive)
    }

    fn front(&mut self, archive: u128) -> Result<Option<(Chunk, Slice)>> {
        self.check_open()?;
        let Some(chunk) = self.outbox.front(archive) else { return Ok(None) };
        let bytes = self.outbox.read_front(archive).inspect_err(|_| self.discard(archive))?;
        Ok(Some((chunk, bytes)))
    }

    fn cut_chunk(&mut self) -> Result<()> {
        if let Some(tail) = &mut self.tail
            && let Some((chunk, bytes)) = tail.next_chunk()?
        {
            self.outbox.push(chunk, bytes.into());
        }
        Ok(())
    }

    pub(super) fn note_sent(&mut self, archive: u128, took: Duration) -> Result<()> {
        self.check_open()?;
        self.outbox.pop(archive);
        self.share_limit();
        self.request_times = [took, self.request_times[0]];
        self.tend();
        if self.current() == Some(archive) && self.outbox.saved_chunks(archive) >= LONG_BACKLOG {
            self.save();
            self.tail.take_if(|_| self.has_base && self.outbox.unsaved_bytes().is_none());
        }
        Ok(())
    }

    /// Does what the shipper misses during a long round.
    pub(super) fn tend(&mut self) {
        let Some(began_at) = self.round_began_at else { return };
        let now = self.core.store.env.monotonic();
        let request_time = self.request_times[0].min(self.request_times[1]);
        if now.saturating_sub(self.synced_at)
            < self.options.interval.max(request_time * REQUESTS_PER_SYNC_POINT)
        {
            return;
        }
        // The next round meets the same error, and reports it.
        let _ = self.add_sync_point();
        if now.saturating_sub(began_at) >= SAVE_AFTER {
            self.save();
        }
    }

    /// Saves the log up to the last sync point, as far as the limit and the disk allow.
    pub(super) fn save(&mut self) {
        match self.try_save() {
            Ok(()) | Err(Error::Closed) => {}
            Err(error) => self.core.store.events.report(&format_args!("unsent log was not saved: {error}")),
        }
        self.share_limit();
    }

    fn try_save(&mut self) -> Result<()> {
        loop {
            self.check_open()?;
            if self.has_base && self.outbox.unsaved_bytes().is_none() {
                self.cut_chunk()?;
            }
            let fits = |bytes| {
                self.outbox.saved_bytes() + bytes <= self.options.max_kept_bytes
                    && self.core.space().is_none_or(|space| space.is_enough_for(bytes))
            };
            if !self.outbox.unsaved_bytes().is_some_and(fits) {
                return Ok(());
            }
            self.outbox.save()?;
        }
    }

    /// The saved chunks and the kept log have one limit.
    fn share_limit(&self) {
        if let Some(tail) = &self.tail {
            tail.limit(self.options.max_kept_bytes.saturating_sub(self.outbox.saved_bytes()));
        }
    }

    /// Saves all writes so far for the next backup, and lets go of the store's files.
    pub(super) fn close(&mut self) {
        let _ = self.add_sync_point();
        self.save();
        self.tail = None;
        self.outbox.close();
        self.is_closed = true;
    }
}
