//! The files `LOG` and `OPTIONS`. A store works without them, so a failure to write them fails no call.

use super::Store;
use crate::hooks::Logger;
use crate::lock;
use crate::options::{Options, OptionsFile, Treatment};
use esker::env::{Env, LocalEnv};
use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

pub(super) const INFO: u32 = 1;
pub(super) const ERROR: u32 = 3;

/// The size of `LOG` at which it becomes `LOG.old`.
const LOG_BYTES: u64 = 4 << 20;

/// Writes to the program's logger, or else to `LOG`.
pub(super) fn logger(dir: &Path, options: &Options) -> Logger {
    let (path, least) =
        (std::path::absolute(dir).unwrap_or(dir.to_owned()).join("LOG"), options.number("info_log_level"));
    let is_on_disk = options.env.is_none();
    options.info_log.clone().unwrap_or(Arc::new(move |level, line| {
        if is_on_disk && Some(level.into()) >= least {
            if path.metadata().is_ok_and(|log| log.len() > LOG_BYTES) {
                let _ = fs::rename(&path, path.with_extension("old"));
            }
            let line = format!("{} {line}\n", crate::now_seconds());
            let _ = fs::File::options()
                .create(true)
                .append(true)
                .open(&path)
                .and_then(|mut log| log.write_all(line.as_bytes()));
        }
    }))
}

/// Reads `OPTIONS`, or else the newest such file of RocksDB.
pub(super) fn read_options(dir: &Path) -> OptionsFile {
    let number =
        |entry: &fs::DirEntry| entry.file_name().to_str()?.strip_prefix("OPTIONS-")?.parse::<u64>().ok();
    let theirs = || {
        Some(
            fs::read_dir(dir)
                .ok()?
                .flatten()
                .filter(|entry| number(entry).is_some())
                .max_by_key(number)?
                .path(),
        )
    };
    let bytes = fs::read(dir.join("OPTIONS")).ok().or_else(|| fs::read(theirs()?).ok());
    OptionsFile::parse(&String::from_utf8_lossy(&bytes.unwrap_or_default()))
}

/// The recorded identity, or the one that RocksDB gave the store, or a new one.
pub(super) fn identity(dir: &Path, recorded: String) -> String {
    let theirs = fs::read_to_string(dir.join("IDENTITY"));
    let known = [recorded].into_iter().chain(theirs).find(|identity| !identity.trim().is_empty());
    known.map(|identity| identity.trim().to_owned()).unwrap_or_else(|| {
        let digits =
            String::from_iter([0, 1].map(|half| format!("{:016x}", RandomState::new().hash_one(half))));
        [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &digits[part]).join("-")
    })
}

/// Replaces a small file, unless it has this text already.
pub(crate) fn replace(path: &Path, text: &str) -> std::io::Result<()> {
    if fs::read(path).is_ok_and(|old| old == text.as_bytes()) {
        return Ok(());
    }
    // The name is one that a store may have, so that a crash leaves no stranger behind.
    let next = path.with_file_name(format!("{:020}.dbtmp", RandomState::new().hash_one(0)));
    let written =
        LocalEnv.create(&next).and_then(|file| file.append(text.as_bytes()).and_then(|()| file.sync()));
    written.and_then(|()| LocalEnv.rename(&next, path)).inspect_err(|_| _ = fs::remove_file(&next))?;
    path.parent().map_or(Ok(()), |dir| LocalEnv.sync_dir(dir))
}

impl Store {
    fn options_file(&self) -> OptionsFile {
        let families = self
            .families()
            .values()
            .map(|family| (family.name().to_owned(), lock(&family.options).as_recorded()))
            .collect();
        OptionsFile {
            identity: self.identity.clone(),
            is_just_taken_over: false,
            taken_over_at: self.taken_over_at,
            last_of_rocksdb: self.last_of_rocksdb,
            store: self.options.clone(),
            families,
        }
    }

    pub(super) fn record_options(&self) {
        if self.options.env.is_none() {
            self.record_options_in(&self.path);
        }
    }

    pub(super) fn record_options_in(&self, dir: &Path) {
        if let Err(error) = replace(&dir.join("OPTIONS"), &self.options_file().text()) {
            logger(&self.path, &self.options)(
                ERROR,
                &format!("cannot write OPTIONS in {}: {error}", dir.display()),
            );
        }
    }

    /// Logs which engine this is, what recovery or a take-over has dropped, and what becomes of each option
    /// that the program has set.
    pub(super) fn begin_log(&self, notes: &[String]) {
        let (log, file) = (logger(&self.path, &self.options), self.options_file());
        if self.options.env.is_none() && self.options.info_log.is_none() {
            let _ = fs::rename(self.path.join("LOG"), self.path.join("LOG.old"));
        }
        let mut text = format!(
            "Esker {} has opened {} in RocksDB's place",
            env!("CARGO_PKG_VERSION"),
            self.path.display()
        );
        let families = file
            .families
            .iter()
            .map(|(name, options)| (format!("column family `{name}`"), Vec::from_iter(options.values())));
        for (owner, all) in
            [("the store".to_owned(), Vec::from_iter(file.store.values()))].into_iter().chain(families)
        {
            for (treatment, word) in [(Treatment::Mapped, "mapped"), (Treatment::Ignored, "ignored")] {
                let treated = all.iter().filter(|(name, _)| Treatment::of(name) == Some(treatment));
                let lines = String::from_iter(treated.map(|(name, value)| format!("\n    {name}={value}")));
                if !lines.is_empty() {
                    text += &format!("\n  {word} for {owner}:{lines}");
                }
            }
        }
        log(INFO, &text);
        notes.iter().for_each(|note| log(INFO, &format!("take-over: {note}")));
        self.db
            .recovery()
            .torn
            .iter()
            .for_each(|torn| log(ERROR, &format!("recovery has dropped the torn end of a log: {torn:?}")));
    }
}
