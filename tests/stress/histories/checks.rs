//! What restores must give.

use super::machine::{HOUR, KEEP_FOR, STORE, Writes, builder, writes_of};
use super::service::Service;
use crate::recovery::{Check, ensure};
use esker::Error;
use esker::env::Env;
use esker::testing::SimEnv;
use esker::tools::{Backups, Restored, Until};
use esker_tests::bucket::Weather;
use esker_tests::tally::count;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

impl Service {
    fn read(&self, env: &SimEnv) -> Check<Writes> {
        Ok(writes_of(&builder(env, self.is_encrypted).read_only(true).open(STORE)?))
    }

    /// Restores the end or the time of a wait, in any weather and without choosing a history.
    pub(super) fn check_restore(&mut self) -> Check {
        let (until, promised) = if self.moments.is_empty() || self.random.one_in(2) {
            (Until::End, &self.moments[..])
        } else {
            let index = self.random.index(self.moments.len());
            let time = SystemTime::UNIX_EPOCH + Duration::from_millis(self.moments[index].millis);
            (Until::Time(time), &self.moments[index..=index])
        };
        let env = self.new_disk();
        let restored = Backups::open_in(Arc::new(env.clone()), self.bucket.place_for(&self.machine.env))
            .and_then(|backups| backups.restore_until(None, until, builder(&env, self.is_encrypted), STORE));
        match restored {
            Ok(restored) if !self.has_forks || restored.warnings.is_empty() => {
                count("plain restores", 1);
                let found = self.read(&env)?;
                let lacking = promised.iter().find(|moment| !moment.writes.is_subset(&found));
                let lacking = lacking.map(|moment| moment.seqno);
                ensure!(lacking.is_none(), "{until:?} lacks the wait at {lacking:?}: {restored:?}");
            }
            Ok(_) => count("restores with notices", 1),
            Err(Error::Invalid { option: "accept_loss", .. }) => count("losses refused", 1),
            Err(Error::Invalid { option: "history", .. }) if self.has_forks => count("rivals refused", 1),
            Err(Error::Invalid { option: "until", .. }) if until != Until::End => count("pruned moments", 1),
            Err(Error::Io { .. }) => count("failed restores", 1),
            // A pruning may take an old moment from under its restore.
            Err(Error::Corruption { .. } | Error::Invalid { option: "generation", .. })
                if self.has_threads() && until != Until::End => {}
            Err(error) => return Err(format!("{until:?}: {error}").into()),
        }
        Ok(())
    }

    /// In calm weather, the backup gets all writes. Returns the identity of the store.
    pub(super) fn check_resumes(&mut self) -> Check<Option<u128>> {
        self.story += "; calm";
        self.bucket.set_weather(Weather::Calm);
        self.write()?;
        // The first wait may meet an attempt that has begun in the old weather.
        let has_resumed = self.try_wait()? || (self.has_threads() && self.try_wait()?);
        ensure!(has_resumed, "shipping does not resume: {:?}", self.machine.db.stats().backup);
        let file = String::from_utf8(self.machine.env.read_file(format!("{STORE}/STORE-ID"))?)?;
        let id = file.lines().find_map(|line| line.strip_prefix("store ")?.rsplit(' ').next());
        Ok(id.map(|id| u128::from_str_radix(id, 16)).transpose()?)
    }

    pub(super) fn check_end(&mut self) -> Check {
        let own = self.check_resumes()?;
        self.machine.stop();
        self.clock.advance(HOUR / 60);
        let backups = self.frozen(&self.new_disk())?;
        let problems = backups.verify(None)?.problems;
        ensure!(problems.is_empty() && self.bucket.incomplete().is_none(), "damage: {problems:?}");
        let histories = backups.histories()?;
        let history = histories.iter().rfind(|history| history.generations[0].identity == own);
        let number = history.ok_or("the store has no history")?.number;
        let now = self.clock.monotonic();
        for moment in self.moments[self.first_own..].iter().filter(|moment| moment.at + KEEP_FOR > now) {
            let env = self.new_disk();
            let until = Until::Seqno(moment.seqno);
            let restored = self.frozen(&env)?.accept_loss(true).restore_history(
                number,
                until,
                builder(&env, self.is_encrypted),
                STORE,
            );
            ensure!(restored.is_ok() && self.read(&env)? == moment.writes, "{until:?} gives {restored:?}");
            count("kept moments", 1);
        }
        if !self.has_forks {
            let env = self.new_disk();
            let Restored { warnings, seqno, .. } = self.frozen(&env)?.accept_loss(true).restore_until(
                None,
                Until::End,
                builder(&env, self.is_encrypted),
                STORE,
            )?;
            let last = self.moments.last().map(|moment| moment.seqno);
            ensure!(
                warnings.iter().all(|warning| self.known_orphans.contains(warning)) && Some(seqno) == last,
                "the only line ends at {seqno}: {warnings:?}"
            );
        }
        count("bad listings", self.bucket.traffic().bad_listings);
        count("pruned files", self.bucket.traffic().deleted);
        Ok(())
    }
}
