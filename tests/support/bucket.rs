//! [`SimBucket`]: a bucket in memory that fails, repeats, delays and throttles requests, and cuts listings.

use esker::env::Env;
use esker::layers::random::Random;
use esker::testing::SimEnv;
use esker::tools::{BackupPlace, Bucket, BucketEntry};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, io};

/// A delayed request arrives within this time, as [`Bucket`] promises.
const LONGEST_DELAY_MILLIS: u64 = 15 * 60_000;

/// A client gives up on a request after this time.
const PATIENCE: Duration = Duration::from_secs(90);

/// The name that ends each folder; see the format of backups.
const END_MARK: &str = "/zz-end";

/// How the bucket behaves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Weather {
    /// Every request works.
    #[default]
    Calm,
    /// One request in so many fails. It may have had its effect, or have it later. Puts may arrive a second
    /// time.
    Rough(u64),
    /// The same, but each failure takes as long as the client waits.
    Hanging(u64),
    /// Every request is refused for so long. The client waits for that, except where [`Bucket`] leaves it to
    /// Esker.
    Throttled(Duration),
    /// One listing in so many ends early, or is empty.
    BadListings(u64),
    /// Every request fails.
    Away,
    /// So many more requests work, and then it is away.
    AwayAfter(u64),
    /// Every write fails.
    Full,
    /// Conditional puts overwrite.
    IgnoresConditions,
}

#[derive(Clone, Debug)]
enum Change {
    Put(String, Vec<u8>),
    PutIfAbsent(String, Vec<u8>),
    Delete(String),
}

/// What a bucket has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// All requests.
    pub requests: u64,
    /// The bytes of objects that went in.
    pub bytes_in: u64,
    /// The bytes of objects that went out.
    pub bytes_out: u64,
    /// The changes that arrived after their call had returned.
    pub late: u64,
    /// The files of the pool and of archives that were deleted.
    pub deleted: u64,
    /// The listings that lacked a name.
    pub bad_listings: u64,
}

#[derive(Debug)]
struct State {
    /// The bytes of each object, and when it was written.
    objects: BTreeMap<String, (Vec<u8>, u64)>,
    /// The requests on their way, and when they were sent.
    delayed: Vec<(u64, Change)>,
    weather: Weather,
    random: Random,
    traffic: Traffic,
    /// The first time that a listed generation lacked a file.
    incomplete: Option<String>,
}

/// A bucket in memory, with the clock of a [`SimEnv`]. After each change it checks that every generation has
/// all its files. Clones share everything.
#[derive(Clone, Debug)]
pub struct SimBucket {
    clock: SimEnv,
    state: Arc<Mutex<State>>,
    interlude: Option<Interlude>,
    /// See [`SimBucket::place_for`].
    client: Option<SimEnv>,
}

/// See [`SimBucket::place_with`].
#[derive(Clone)]
struct Interlude(Arc<dyn Fn(&str) + Send + Sync>);

impl fmt::Debug for Interlude {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Interlude")
    }
}

impl SimBucket {
    /// An empty bucket in calm weather.
    pub fn new(clock: &SimEnv, seed: u64) -> SimBucket {
        let (objects, delayed, weather, traffic) = Default::default();
        let state = State { objects, delayed, weather, random: Random::new(seed), traffic, incomplete: None };
        SimBucket { clock: clock.clone(), state: Arc::new(Mutex::new(state)), interlude: None, client: None }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// This bucket as a place of backups.
    pub fn place(&self) -> BackupPlace {
        BackupPlace::bucket(Arc::new(self.clone()))
    }

    /// Like [`place`](SimBucket::place), and calls `interlude` before each put and each listing, with its
    /// name or folder.
    pub fn place_with(&self, interlude: impl Fn(&str) + Send + Sync + 'static) -> BackupPlace {
        SimBucket { interlude: Some(Interlude(Arc::new(interlude))), ..self.clone() }.place()
    }

    /// Like [`place`](SimBucket::place), for a machine with a clock of its own. That runs too while it waits.
    pub fn place_for(&self, client: &SimEnv) -> BackupPlace {
        SimBucket { client: Some(client.clone()), ..self.clone() }.place()
    }

    fn pass(&self, time: Duration) {
        self.client.iter().chain([&self.clock]).for_each(|env| env.advance(time));
    }

    /// Lets up to `most` of the throttling pass. Returns whether there was any.
    fn wait_out(&self, most: Duration) -> bool {
        let mut state = self.state();
        let Weather::Throttled(left) = state.weather else { return false };
        self.pass(left.min(most));
        state.weather = if left > most { Weather::Throttled(left - most) } else { Weather::Calm };
        true
    }

    /// Ends a request that has failed.
    fn time_out<T>(&self, state: MutexGuard<'_, State>) -> io::Result<T> {
        if matches!(state.weather, Weather::Hanging(_)) {
            drop(state);
            self.pass(PATIENCE);
            // The client's other threads go on meanwhile.
            std::thread::sleep(Duration::from_millis(3));
        }
        Err(io::ErrorKind::TimedOut.into())
    }

    fn pause_before(&self, name: &str) {
        if let Some(Interlude(interlude)) = &self.interlude {
            interlude(name);
        }
    }

    /// Another bucket, with the objects that this one has now.
    pub fn copy(&self) -> SimBucket {
        let copy = SimBucket::new(&self.clock, 0);
        copy.state().objects = self.state().objects.clone();
        copy
    }

    /// Changes its behaviour.
    pub fn set_weather(&self, weather: Weather) {
        self.state().weather = weather;
    }

    /// What it has done so far.
    pub fn traffic(&self) -> Traffic {
        self.state().traffic
    }

    /// Says which generation has lacked a file while it was listed, if any ever has.
    pub fn incomplete(&self) -> Option<String> {
        self.state().incomplete.clone()
    }

    /// The objects whose names begin with `prefix`, without end marks.
    pub fn objects(&self, prefix: &str) -> BTreeMap<String, Vec<u8>> {
        let state = self.state();
        let found =
            state.objects.iter().filter(|(name, _)| name.starts_with(prefix) && !name.ends_with(END_MARK));
        found.map(|(name, (bytes, _))| (name.clone(), bytes.clone())).collect()
    }

    /// Begins a request. Returns whether it is one that fails in rough weather.
    fn begin(&self) -> io::Result<(MutexGuard<'_, State>, bool)> {
        // Other threads get their requests in between.
        std::thread::yield_now();
        let (mut state, now) = (self.state(), self.clock.now_millis());
        for (sent, change) in std::mem::take(&mut state.delayed) {
            if now >= sent + LONGEST_DELAY_MILLIS || state.random.one_in(40) {
                state.traffic.late += 1;
                // Nobody gets the answer.
                let _ = state.apply(change, now.min(sent + LONGEST_DELAY_MILLIS));
            } else {
                state.delayed.push((sent, change));
            }
        }
        state.traffic.requests += 1;
        let fails = match state.weather {
            Weather::Away | Weather::AwayAfter(0) => return Err(io::ErrorKind::ConnectionRefused.into()),
            Weather::AwayAfter(left) => {
                state.weather = Weather::AwayAfter(left - 1);
                false
            }
            Weather::Throttled(_) => return Err(io::Error::other("slow down")),
            Weather::Rough(one_in) | Weather::Hanging(one_in) => state.random.one_in(one_in),
            _ => false,
        };
        Ok((state, fails))
    }

    fn change(&self, change: Change) -> io::Result<()> {
        let ((mut state, fails), now) = (self.begin()?, self.clock.now_millis());
        if state.weather == Weather::Full && !matches!(change, Change::Delete(_)) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        if !fails {
            return state.apply(change, now);
        }
        match (state.random.below(4), &change) {
            (0, _) => {}
            (1, _) => drop(state.apply(change, now)),
            // The client has retried, and its first attempt is still on its way.
            (2, Change::Put(..)) => {
                state.delayed.push((now, change.clone()));
                return state.apply(change, now);
            }
            _ => state.delayed.push((now, change)),
        }
        self.time_out(state)
    }

    fn look<T>(&self, look: impl FnOnce(&mut State) -> io::Result<T>) -> io::Result<T> {
        self.wait_out(PATIENCE);
        let (mut state, fails) = self.begin()?;
        if fails { self.time_out(state) } else { look(&mut state) }
    }
}

impl State {
    fn apply(&mut self, change: Change, now: u64) -> io::Result<()> {
        let is_checked = !matches!(change, Change::Put(..));
        match change {
            Change::PutIfAbsent(name, _)
                if self.objects.contains_key(&name) && self.weather != Weather::IgnoresConditions =>
            {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            Change::Put(name, bytes) | Change::PutIfAbsent(name, bytes) => {
                self.traffic.bytes_in += bytes.len() as u64;
                self.objects.insert(name, (bytes, now));
            }
            Change::Delete(name) => {
                let is_data = name.starts_with("files/") || name.starts_with("trails/");
                self.traffic.deleted += u64::from(self.objects.remove(&name).is_some() && is_data);
            }
        }
        if is_checked && self.incomplete.is_none() {
            self.incomplete = self.missing_file();
        }
        Ok(())
    }

    /// Reads the catalogs by their specification.
    fn missing_file(&self) -> Option<String> {
        for (catalog, (text, _)) in self.objects.iter().filter(|(name, _)| name.starts_with("generations/")) {
            let (text, mut before, mut offset) = (String::from_utf8_lossy(text), "", 0);
            for line in text.lines() {
                let ["file", len, digest, name] = Vec::from_iter(line.split(' '))[..] else { continue };
                if name != before {
                    (before, offset) = (name, 0);
                }
                let start = if offset == 0 { String::new() } else { format!("+{offset}") };
                let object = format!("files/{name}{start}-{len}-{digest}");
                if !self.objects.contains_key(&object) {
                    return Some(format!("{catalog} lacks {object}"));
                }
                offset += len.parse::<u64>().ok()?;
            }
        }
        None
    }
}

impl Bucket for SimBucket {
    fn url(&self) -> String {
        "sim://bucket".to_owned()
    }

    fn put(&self, name: &str, len: u64, content: &mut dyn io::Read) -> io::Result<()> {
        self.pause_before(name);
        let mut bytes = vec![0; len as usize];
        content.read_exact(&mut bytes)?;
        self.wait_out(PATIENCE);
        self.change(Change::Put(name.to_owned(), bytes))
    }

    fn put_if_absent(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.pause_before(name);
        self.change(Change::PutIfAbsent(name.to_owned(), bytes.to_vec()))
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> io::Result<Vec<u8>> {
        self.look(|state| {
            let (bytes, _) = state.objects.get(name).ok_or(io::ErrorKind::NotFound)?;
            let within = |offset: u64| bytes.len().min(offset as usize);
            let bytes =
                range.map_or(&bytes[..], |range| &bytes[within(range.start)..within(range.end)]).to_vec();
            state.traffic.bytes_out += bytes.len() as u64;
            Ok(bytes)
        })
    }

    fn list(&self, folder: &str) -> io::Result<Vec<BucketEntry>> {
        self.pause_before(folder);
        let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        self.look(|state| {
            let (mut entries, mut folders) = (Vec::new(), BTreeSet::new());
            // Backwards, because no order is promised.
            for (name, (bytes, modified_millis)) in state.objects.iter().rev() {
                let Some(name) = name.strip_prefix(&prefix) else { continue };
                match name.split_once('/') {
                    Some((inner, _)) => _ = folders.insert(inner.to_owned()),
                    None => entries.push(BucketEntry {
                        name: name.to_owned(),
                        len: bytes.len() as u64,
                        modified_millis: *modified_millis,
                    }),
                }
            }
            entries.extend(folders.into_iter().map(|name| BucketEntry { name, ..BucketEntry::default() }));
            if matches!(state.weather, Weather::BadListings(one_in) if state.random.one_in(one_in))
                && !entries.is_empty()
            {
                let end = entries[state.random.index(entries.len())].name.clone();
                entries.retain(|entry| entry.name < end);
                state.traffic.bad_listings += 1;
            }
            Ok(entries)
        })
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.change(Change::Delete(name.to_owned()))
    }

    fn wait_to_retry(&self, failures: u32, _: Instant) -> bool {
        let pause = Duration::from_secs(1 << failures);
        (pause < PATIENCE && self.wait_out(pause)) || failures < 3
    }
}
