//! [`WriteLimits`]: how large memtables, batches and the log may grow.

/// Limits of the write path.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteLimits {
    /// When the active memtables together hold this much, the largest is sealed.
    pub(crate) memtable_bytes: usize,
    /// The same when their [overheads](crate::memtable::Memtable::overhead) together are this large.
    pub(crate) overhead_bytes: usize,
    /// Writers wait when sealed memtables together hold this much.
    pub(crate) sealed_bytes: usize,
    /// A larger batch is refused. Single operations have limits of their own.
    pub(crate) batch_bytes: usize,
    /// A log segment is closed before a record would make it longer than this.
    pub(crate) segment_bytes: u64,
    /// From this length of a segment on, the next one is prepared, and the seal of a full memtable closes it.
    pub(crate) next_segment_at: u64,
    /// A memtable is sealed when its unflushed entries keep more than this many bytes of the log on disk.
    pub(crate) log_bytes: u64,
    /// Whether the log stays unsynced for at most a second.
    pub(crate) syncs_on_time: bool,
}

impl WriteLimits {
    /// Returns the capacity for a new memtable that needs at least `room` bytes. The capacity is generous,
    /// because the operating system provides memory only as the memtable fills. A memtable is usually sealed
    /// before it reaches its capacity.
    pub(crate) fn memtable_capacity(&self, room: usize) -> usize {
        (self.memtable_bytes * 2).max(room + room / 4) + (1 << 20)
    }
}
