//! The keys of an encrypted store, and what it must never write.

use super::halt::{Check, ensure, ok, refused};
use super::{DIR, World};
use crate::op::Variant;
use crate::settings::{Encryption, MASTER_KEYS, Reversing, Workers};
use crate::tally::{call, count};
use esker::encryption::MasterKey;
use esker::{Db, Error};
use std::sync::Arc;

impl World {
    pub(super) fn change_key(&mut self, variant: Variant) -> Check {
        let own = MASTER_KEYS.get(usize::from(variant % 3)).copied();
        let key = own.map_or_else(|| MasterKey::from_wrapper(Arc::new(Reversing)), MasterKey::from);
        if self.store.encryption != Encryption::Now {
            return refused!(self.db()?.change_key(key), Error::Invalid { .. } | Error::ReadOnly { .. });
        }
        ok("change_key", call!(Db::change_key(self.db()?, key)))?;
        let stats = self.db()?.stats().encryption;
        ensure!(
            stats.is_some_and(|stats| stats.old_keys > 0 && !stats.is_done()),
            "after a change of the key: {stats:?}"
        );
        if variant.is_multiple_of(4) { self.retire_keys() } else { Ok(()) }
    }

    pub(super) fn retire_keys(&mut self) -> Check {
        let Some(before) = self.db()?.stats().encryption else { return Ok(()) };
        if before.has_plain_files {
            // Its feeds may still need plain segments, which it will refuse.
            self.reader.iter_mut().for_each(|reader| reader.feeds.clear());
        }
        self.pay_for_request();
        let after = ok("retire_keys", call!(Db::retire_keys(self.db()?)))?;
        // A thread may have begun a flush with the old key.
        let is_alone = self.store.workers == Workers::Stepped;
        ensure!(
            after.plain_bytes == 0 && (after.old_bytes == 0 || !is_alone),
            "tables keep their old keys: {after:?}"
        );
        count("retired keys", before.old_keys - after.old_keys);
        count(
            "stores that were encrypted later",
            u64::from(before.has_plain_files && !after.has_plain_files),
        );
        self.seen = None;
        self.look()
    }

    pub(super) fn check_secrets(&self) -> Check {
        let (mut leaks, encryptions) = (self.env.leaks(), esker::testing::encryptions());
        // A copy of a file from before the encryption is plain too.
        leaks.retain(|path| {
            !self.began_plain || (path.starts_with(DIR) && !path.to_string_lossy().ends_with(".wal.tmp"))
        });
        ensure!(leaks.is_empty(), "plain bytes were written to {leaks:?}");
        ensure!(
            encryptions.repeated_nonces == 0,
            "in this case or another one, a nonce has encrypted two texts: {encryptions:?}"
        );
        Ok(())
    }
}
