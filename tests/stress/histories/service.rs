//! [`Service`]: what happens to the machine and the bucket, and the model of what was promised.

use super::machine::{HOUR, Machine, STORE, Writes, builder, counts, writes_of};
use crate::recovery::Check;
use esker::env::{Background, Env};
use esker::layers::random::Random;
use esker::operator::Counter;
use esker::testing::{CrashMode, SimEnv};
use esker::tools::{Backups, RestoreWarning, Until};
use esker::{Db, Error};
use esker_tests::bucket::{SimBucket, Weather};
use esker_tests::tally::count;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

type Step = (usize, &'static str, fn(&mut Service) -> Check);

/// Longer than any jump of the clock, so that no promised write expires.
const LIFETIME: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// Each with its weight.
const STEPS: &[Step] = &[
    (20, "write", Service::write),
    (20, "wait", Service::wait),
    (8, "pass", Service::pass_time),
    (6, "weather", Service::change_weather),
    (3, "clock", Service::set_clock),
    (3, "restart", Service::restart),
    (2, "finish", Service::finish),
    (3, "crash", Service::crash),
    (2, "single backup", Service::back_up_once),
    (2, "fail over", Service::fail_over),
    (8, "restore", Service::check_restore),
];

/// Those that make rival histories. A third of the seeds has none, so that their restores must be plain.
const FORKS: &[Step] = &[
    (1, "wipe", Service::wipe),
    (1, "drill", Service::drill),
    (1, "go back", Service::go_back),
    (2, "save or roll back the disk", Service::roll_back),
    (2, "lose the last writes", Service::lose_last_writes),
    (3, "remove other histories", Service::remove_others),
];

/// The state of a store when a wait succeeded.
pub(super) struct Moment {
    pub(super) writes: Writes,
    pub(super) seqno: u64,
    /// By the clock of the store.
    pub(super) millis: u64,
    /// The true time before the wait.
    pub(super) at: Duration,
}

pub(super) struct Service {
    pub(super) random: Random,
    /// The true time, which the bucket has.
    pub(super) clock: SimEnv,
    pub(super) bucket: SimBucket,
    pub(super) machine: Machine,
    pub(super) is_encrypted: bool,
    pub(super) has_forks: bool,
    pub(super) moments: Vec<Moment>,
    /// The moments from this index on are of the machine's store.
    pub(super) first_own: usize,
    pub(super) story: String,
    /// The log without a generation of which the restore of a store has warned. Later restores may repeat
    /// that.
    pub(super) known_orphans: Vec<RestoreWarning>,
    saved_disk: Option<SimEnv>,
    next_key: u64,
}

impl Service {
    pub(super) fn new(seed: u64) -> Service {
        let mut random = Random::new(seed);
        let clock = SimEnv::new();
        let bucket = SimBucket::new(&clock, seed);
        let background = if random.one_in(4) { Background::Threads } else { Background::Stepped };
        let is_encrypted = random.one_in(4);
        let machine =
            Machine::start(SimEnv::new().with_background(background), &bucket, is_encrypted, u64::MAX);
        machine.wait().unwrap();
        Service {
            has_forks: !random.one_in(3),
            random,
            clock,
            bucket,
            machine,
            is_encrypted,
            moments: Vec::new(),
            first_own: 0,
            story: format!("{background:?}"),
            known_orphans: Vec::new(),
            saved_disk: None,
            next_key: 0,
        }
    }

    pub(super) fn run(&mut self) -> Check {
        let steps = STEPS.iter().chain(if self.has_forks { FORKS } else { &[] });
        let steps = Vec::from_iter(steps.flat_map(|step| std::iter::repeat_n(step, step.0)));
        for _ in 0..20 + self.random.below(130) {
            let (_, name, step) = self.random.pick(&steps);
            self.story += &format!("; {name}");
            step(self)?;
        }
        Ok(())
    }

    pub(super) fn has_threads(&self) -> bool {
        self.machine.env.background() == Background::Threads
    }

    pub(super) fn new_disk(&self) -> SimEnv {
        let env = SimEnv::new().with_background(self.machine.env.background());
        env.advance(self.clock.monotonic() - env.monotonic());
        env
    }

    /// The backups as they are now, in calm weather.
    pub(super) fn frozen(&self, env: &SimEnv) -> esker::Result<Backups> {
        Backups::open_in(Arc::new(env.clone()), self.bucket.copy().place())
    }

    fn start(&mut self, env: SimEnv) -> Machine {
        env.advance(self.clock.monotonic().saturating_sub(env.monotonic()));
        Machine::start(env, &self.bucket, self.is_encrypted, self.random.pick(&[2000, u64::MAX, u64::MAX]))
    }

    fn move_to(&mut self, env: SimEnv) -> Check {
        self.machine.stop();
        if self.random.one_in(3) {
            self.run_without_backup(&env)?;
        }
        self.machine = self.start(env);
        Ok(())
    }

    /// It often writes more than a rollback has lost.
    fn run_without_backup(&mut self, env: &SimEnv) -> Check {
        self.story += " (first without a backup)";
        let db = builder(env, self.is_encrypted).open(STORE)?;
        (0..self.random.below(12)).try_for_each(|_| self.write_to(&db))?;
        Ok(db.close()?)
    }

    fn replace_store(&mut self, env: SimEnv) -> Check {
        self.first_own = self.moments.len();
        self.move_to(env)
    }

    pub(super) fn write(&mut self) -> Check {
        self.write_to(&self.machine.db.clone())
    }

    fn write_to(&mut self, db: &Db) -> Check {
        for _ in 0..=self.random.below(3) {
            self.next_key += 1;
            let key = self.next_key.to_be_bytes();
            match self.random.below(24) {
                0 => _ = db.ingest(|writer| writer.put(key, key))?,
                1 => db.compact(..)?,
                2 | 3 => db.flush()?,
                4..=6 => (1..=2).try_for_each(|step| counts(db)?.merge(key, Counter::encode(step)))?,
                7 | 8 => db.put_expiring(key, "lasting", LIFETIME)?,
                9 => db.put_expiring(key, "expired", SystemTime::UNIX_EPOCH)?,
                _ => db.put(key, [7; 300])?,
            }
        }
        Ok(())
    }

    /// Returns whether the backup has all writes.
    pub(super) fn try_wait(&mut self) -> Check<bool> {
        let at = self.clock.monotonic();
        match self.machine.wait() {
            Err(Error::Io { .. }) => {
                count("failed waits", 1);
                self.story += " fails";
                return Ok(false);
            }
            waited => waited?,
        }
        let Machine { db, env, .. } = &self.machine;
        self.story += &format!(" {}", db.seqno());
        self.moments.push(Moment { writes: writes_of(db), seqno: db.seqno(), millis: env.now_millis(), at });
        Ok(true)
    }

    fn wait(&mut self) -> Check {
        self.try_wait().map(drop)
    }

    /// No request may be sent across a long time, because `Bucket` rules that out.
    pub(super) fn pass(&mut self, time: Duration) {
        let must_rest = self.has_threads() && time > HOUR / 60;
        if must_rest {
            self.machine.stop();
        }
        self.clock.advance(time);
        self.machine.env.advance(time);
        if must_rest {
            self.machine = self.start(self.machine.env.clone());
        }
    }

    fn pass_time(&mut self) -> Check {
        let time = self.random.pick(&[Duration::from_secs(1), HOUR / 60, HOUR / 3, HOUR, 2 * HOUR]);
        self.pass(time);
        Ok(())
    }

    fn change_weather(&mut self) -> Check {
        use Weather::{Away, AwayAfter, BadListings, Calm, Full, Hanging, Rough, Throttled};
        let throttled = Throttled(Duration::from_secs(self.random.below(300)));
        let cut = AwayAfter(self.random.below(60));
        let weather = self.random.pick(&[
            Calm,
            Calm,
            Rough(40),
            Hanging(40),
            throttled,
            BadListings(4),
            Away,
            cut,
            Full,
        ]);
        self.story += &format!(" {weather:?}");
        self.bucket.set_weather(weather);
        Ok(())
    }

    fn set_clock(&mut self) -> Check {
        let hours = self.random.pick(&[0, 0, 0, 1, -1, 100_000, -100_000]);
        self.story += &format!(" {hours}");
        self.machine.env.set_clock_error(hours * HOUR.as_millis() as i64);
        Ok(())
    }

    fn restart(&mut self) -> Check {
        self.move_to(self.machine.env.clone())
    }

    /// Threads would try again for a minute of real time.
    fn finish(&mut self) -> Check {
        if !self.has_threads()
            && let Some(backup) = self.machine.backup.take()
        {
            match backup.finish(Duration::MAX) {
                Err(Error::Io { .. }) => {}
                finished => finished?,
            }
        }
        self.restart()
    }

    /// Threads would go on after the picture of the disk, and so make it a rollback.
    fn crash(&mut self) -> Check {
        let env = &self.machine.env;
        if self.has_threads() {
            self.restart()
        } else if self.random.one_in(2) {
            self.move_to(env.kill())
        } else {
            let mode = CrashMode::Subset(self.random.next_u64());
            self.move_to(env.power_loss(mode))
        }
    }

    fn back_up_once(&mut self) -> Check {
        let Machine { db, env, .. } = &self.machine;
        let place = self.bucket.place_for(env);
        let made = db.backup(place.clone());
        match made.and_then(|_| Backups::open_in(Arc::new(env.clone()), place)?.keep_newest(1)) {
            Ok(_) | Err(Error::Io { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// A new disk with the end of the newest history, or with its first moment.
    fn restored(&mut self, is_early: bool) -> Check<SimEnv> {
        let env = self.new_disk();
        let backups = self.frozen(&env)?.accept_loss(true);
        let history = backups.histories()?.pop().ok_or("the place has no history")?;
        let until = if is_early { Until::Seqno(*history.spans[0].seqnos.start()) } else { Until::End };
        let restored =
            backups.restore_history(history.number, until, builder(&env, self.is_encrypted), STORE)?;
        let is_orphan = |warning: &_| matches!(warning, RestoreWarning::LogWithoutGeneration { .. });
        self.known_orphans.extend(restored.warnings.into_iter().filter(is_orphan));
        Ok(env)
    }

    fn fail_over(&mut self) -> Check {
        self.machine.stop();
        // A request that arrives after the restore makes a rival.
        if !self.has_forks {
            self.clock.advance(HOUR / 4);
            let _ = esker::tools::Bucket::list(&self.bucket, "");
        }
        let env = self.restored(false)?;
        self.replace_store(env)
    }

    fn wipe(&mut self) -> Check {
        self.replace_store(self.new_disk())
    }

    fn go_back(&mut self) -> Check {
        let env = self.restored(true)?;
        self.replace_store(env)
    }

    /// A copy runs for a moment with the same options.
    fn drill(&mut self) -> Check {
        let is_early = self.random.one_in(3);
        let env = self.restored(is_early)?;
        let mut copy = self.start(env);
        let _ = copy.wait();
        copy.stop();
        Ok(())
    }

    fn roll_back(&mut self) -> Check {
        let Some(saved) = self.saved_disk.take() else {
            self.saved_disk = Some(self.machine.env.kill());
            return Ok(());
        };
        self.story += " (back)";
        self.replace_store(saved)
    }

    /// A rollback so short that it loses no generation. Only the log shows it.
    fn lose_last_writes(&mut self) -> Check {
        self.wait()?;
        self.saved_disk = Some(self.machine.env.kill());
        let steps =
            [Service::write, Service::wait, Service::roll_back, Service::wait, Service::check_restore];
        steps.into_iter().try_for_each(|step| step(self))
    }

    /// The operator gives up what the machine's store lacks.
    fn remove_others(&mut self) -> Check {
        let own = self.check_resumes()?;
        self.machine.stop();
        let backups = Backups::open_in(Arc::new(self.new_disk()), self.bucket.place())?;
        let others =
            backups.histories()?.into_iter().filter(|history| history.generations[0].identity != own);
        backups.remove_many(&Vec::from_iter(
            others.flat_map(|history| history.generations).map(|one| one.number),
        ))?;
        self.moments.drain(..self.moments.len() - 1);
        self.first_own = 0;
        self.restart()
    }
}
