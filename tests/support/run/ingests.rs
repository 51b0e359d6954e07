//! Ingests of entries and of table files.

use super::World;
use super::halt::{Check, ensure, ok, refused};
use super::routes::typed;
use crate::data::{Edit, Span, Write};
use crate::history::Path;
use crate::op::{Family, How, Route};
use crate::settings::Hook;
use crate::tally::{call, count};
use esker::env::Env;
use esker::testing::SimEnv;
use esker::typed::TypedIngestWriter;
use esker::{Db, Error, IngestWriter, Keyspace, KeyspaceOptions, Typed, Writable, WriteBatch};
use esker_format_block::BlockFormat;
use esker_table::{Kind, RangeTombstone, TableFormat, Trailer};
use std::ops::Bound::{Excluded, Included};
use std::sync::Arc;
use std::time::Duration;

const FILE: &str = "ingested.sst";

type TypedWriter<'w, 'k> = TypedIngestWriter<'w, 'k, Vec<u8>, [u8]>;

impl World {
    /// Those of the writes that belong to the keyspace, as far as a table can hold them.
    fn for_table(&self, keyspace: usize, writes: &[Write], route: Route) -> Vec<Write> {
        let Some(choice) = self.choice(keyspace).filter(|choice| choice.hook != Hook::Fold) else {
            return Vec::new();
        };
        let fits = |edit: &Edit| match edit {
            Edit::Put(..) | Edit::Delete(_) => true,
            Edit::PutExpiring(..) | Edit::Merge(..) => !choice.is_bare(),
            _ => route == Route::File && tombstone(edit).is_some(),
        };
        let mut writes: Vec<Write> =
            writes.iter().filter(|write| write.0 == keyspace && fits(&write.1)).cloned().collect();
        writes.sort_by(|a, b| a.1.key().cmp(&b.1.key()));
        writes.dedup_by(|a, b| a.1.key() == b.1.key());
        writes
    }

    /// Ingests files into all keyspaces at once. Where files may overlap, three do: two with half of the
    /// writes each, and an earlier one that deletes their keys.
    pub(super) fn ingest_together(&mut self, writes: &[Write]) -> Check {
        let (mut all, mut parts) = (Vec::new(), Vec::new());
        for keyspace in 0..self.open.len() {
            let Some(handle) = self.handle(keyspace).cloned() else { continue };
            let own = self.for_table(keyspace, writes, Route::File);
            let mut files = vec![own.clone()];
            if own.iter().all(|write| write.1.key().is_some()) {
                let replaced = own.iter().filter(|write| !matches!(write.1, Edit::Merge(..)));
                let deletes =
                    replaced.filter_map(|write| Some(Write(keyspace, Edit::Delete(write.1.key()?.clone()))));
                let half = |first| own.iter().skip(first).step_by(2).cloned().collect();
                files = vec![deletes.collect(), half(0), half(1)];
            }
            let mut paths = Vec::new();
            for (number, file) in files.iter().enumerate().filter(|(_, file)| !file.is_empty()) {
                let name = format!("{keyspace}-{number}-{FILE}");
                self.env.write_file(
                    &name,
                    &table(file, self.env.now_millis()).map_err(|error| error.to_string())?,
                )?;
                paths.push(name.into());
            }
            if !own.is_empty() {
                parts.push((handle, paths));
            }
            all.extend(own);
        }
        if all.is_empty() {
            return Ok(());
        }
        count("ingests", 1);
        let parts = Vec::from_iter(parts.iter().map(|(handle, paths)| (handle, &paths[..])));
        let added = self.commit(&all, Path::Tables, |world| {
            let added = match call!(Db::ingest_files_in_gaps(world.db()?, &parts)) {
                Err(error) if error.to_string().contains(" overlap; ") => {
                    call!(Db::ingest_files_in(world.db()?, &parts))
                }
                added => added,
            };
            ok("ingest", added).map(Some)
        })?;
        let entries = all.iter().filter(|write| write.1.key().is_some()).count() as u64;
        ensure!(added == Some(entries), "an ingest took {added:?} of {entries} entries");
        Ok(())
    }

    /// Ingests the plain puts and deletes as a batch, in their order and into all keyspaces.
    pub(super) fn ingest_batch(&mut self, writes: &[Write]) -> Check {
        let (mut batch, mut taken) = (WriteBatch::new(), Vec::<Write>::new());
        for write in writes {
            let is_new = taken.iter().all(|other| (other.0, other.1.key()) != (write.0, write.1.key()));
            match (self.handle(write.0).filter(|_| is_new), &write.1) {
                (Some(handle), Edit::Put(key, value)) => batch.keyspace(&handle).put(key, value).unwrap(),
                (Some(handle), Edit::Delete(key)) => batch.keyspace(&handle).delete(key).unwrap(),
                _ => continue,
            };
            taken.push(write.clone());
        }
        if taken.is_empty() {
            return Ok(());
        }
        count("ingests", 1);
        self.commit(&taken, Path::Tables, |world| {
            let ingested = if taken.len() % 2 == 0 {
                call!(Db::ingest_batch(world.db()?, &batch))
            } else {
                call!(Db::ingest_batch_with(world.db()?, &batch, std::thread::yield_now))
            };
            ok("ingest", ingested).map(Some)
        })
        .map(drop)
    }

    pub(super) fn ingest(&mut self, keyspace: usize, writes: &[Write], how: How) -> Check {
        let Some(handle) = self.handle(keyspace).cloned() else { return Ok(()) };
        let writes = self.for_table(keyspace, writes, how.route);
        if writes.is_empty() {
            return Ok(());
        }
        count("ingests", 1);
        if how.route == Route::File {
            self.env.write_file(
                FILE,
                &table(&writes, self.env.now_millis()).map_err(|error| error.to_string())?,
            )?;
        }
        let fill = |writer: &mut IngestWriter<'_>| writes.iter().try_for_each(|write| add(writer, &write.1));
        let fill_typed = |writer: &mut TypedWriter<'_, '_>| {
            writes.iter().try_for_each(|write| add_typed(writer, &write.1))
        };
        let added = self.commit(&writes, Path::Tables, |_| {
            let added = match how.route {
                Route::File => call!(Keyspace::ingest_files(&handle, [FILE])),
                _ if how.family == Family::Typed => call!(Typed::ingest(&typed(handle), fill_typed)),
                _ => call!(Keyspace::ingest(&handle, fill)),
            };
            ok("ingest", added).map(Some)
        })?;
        let entries = writes.iter().filter(|write| write.1.key().is_some()).count() as u64;
        ensure!(added == Some(entries), "an ingest took {added:?} of {entries} entries");
        Ok(())
    }

    /// Offers tables that only their own store understands: those of a long value, and of a keyspace with a
    /// time to live.
    pub(super) fn refuse_tables(&self, handle: &Keyspace, key: &str) -> Check {
        let env = SimEnv::new();
        let other = Db::builder().env(Arc::new(env.clone())).open("other")?;
        other.put(key, [1; 10_000])?;
        other.create_keyspace("brief", KeyspaceOptions::new().ttl(Duration::from_secs(9)))?.put(key, "")?;
        other.flush()?;
        other.close()?;
        for (path, _) in env.files().iter().filter(|(path, _)| path.ends_with(".sst")) {
            self.env.write_file(FILE, &env.read_file(path)?)?;
            refused!(handle.ingest_files([FILE]), Error::Unsupported { .. })?;
            count("refused tables", 1);
        }
        Ok(())
    }
}

fn add(writer: &mut IngestWriter<'_>, edit: &Edit) -> esker::Result<()> {
    match edit {
        Edit::Put(key, value) => call!(IngestWriter::put(writer, key, value)),
        Edit::PutExpiring(key, value, seconds) => {
            call!(IngestWriter::put_expiring(writer, key, value, Duration::from_secs(*seconds)))
        }
        Edit::Merge(key, value) => call!(IngestWriter::merge(writer, key, value)),
        Edit::Delete(key) => call!(IngestWriter::delete(writer, key)),
        Edit::DeleteRange(_) | Edit::DeletePrefix(_) => Ok(()),
    }
}

fn add_typed(writer: &mut TypedWriter<'_, '_>, edit: &Edit) -> esker::Result<()> {
    match edit {
        Edit::Put(key, value) => call!(TypedIngestWriter::put(writer, &key.0, value.as_ref())),
        Edit::PutExpiring(key, value, seconds) => call!(TypedIngestWriter::put_expiring(
            writer,
            &key.0,
            value.as_ref(),
            Duration::from_secs(*seconds)
        )),
        Edit::Merge(key, value) => call!(TypedIngestWriter::merge(writer, &key.0, value.as_ref())),
        Edit::Delete(key) => call!(TypedIngestWriter::delete(writer, &key.0)),
        Edit::DeleteRange(_) | Edit::DeletePrefix(_) => Ok(()),
    }
}

fn tombstone(edit: &Edit) -> Option<RangeTombstone> {
    let Edit::DeleteRange(Span { start: Included(start), end: Excluded(end) }) = edit else { return None };
    (start < end).then(|| RangeTombstone { start: start.0.clone(), end: end.0.clone(), seqno: 1 })
}

/// The bytes of a table. Its entries are newer than its range delete.
fn table(writes: &[Write], now_millis: u64) -> esker_table::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut writer = BlockFormat::new().writer(Box::new(&mut bytes), &Default::default())?;
    for Write(_, edit) in writes {
        let (key, kind, value) = match edit {
            Edit::Put(key, value) => (key, Kind::Put, value.bytes.to_vec()),
            Edit::PutExpiring(key, value, seconds) => (
                key,
                Kind::PutExpiry,
                [value.as_ref(), &(now_millis + seconds * 1000).to_le_bytes()].concat(),
            ),
            Edit::Merge(key, value) => (key, Kind::Merge, value.bytes.to_vec()),
            Edit::Delete(key) => (key, Kind::Delete, Vec::new()),
            Edit::DeleteRange(_) | Edit::DeletePrefix(_) => continue,
        };
        writer.add(&key.0, Trailer::new(2, kind), &value)?;
    }
    for tombstone in writes.iter().filter_map(|write| tombstone(&write.1)) {
        writer.add_range_tombstone(&tombstone)?;
    }
    writer.finish(Vec::new())?;
    Ok(bytes)
}
