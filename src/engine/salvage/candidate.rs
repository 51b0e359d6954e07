//! [`Candidate`]: a table file in a store under repair, after a complete check.

use super::entries::{Entry, TableEntries, check_shortage};
use super::sorter::{Scratch, Sorted};
use crate::encryption::{KeySource, Keys, Salvageable};
use crate::entry::{is_pointer, oldest_seqno};
use crate::fs::filename::FileName;
use crate::fs::{Env, LazyFile};
use crate::manifest::{FileGuard, FileMeta, KeyspaceId, Stamp, name_in_bundle};
use crate::tables::{FormatRegistry, bundle, check_checksum, verify_by_format};
use crate::{Error, Result};
use esker_table::footer::{FOOTER_LEN, Footer};
use esker_table::key::MAX_SEQNO;
use esker_table::{
    BlockSource, ByteSource, LookupKey, Properties, ReadOptions, SeqNo, Slice, TableError, TableFormat,
    TableReader, Trailer,
};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Stores assign the ids of keyspaces in order, so an id above this one is damaged or forged. This limit
/// ensures that a repair can always assign another id.
pub(crate) const HIGHEST_ID: KeyspaceId = KeyspaceId::MAX - 2;

/// A table file and the result of its check.
pub(crate) struct Candidate {
    pub(crate) number: u64,
    /// The name of its file, and what messages call the table.
    pub(crate) name: FileName,
    pub(crate) path: PathBuf,
    pub(crate) len: u64,
    /// The MANIFEST's record of the table.
    pub(crate) known: Option<Arc<FileMeta>>,
    /// `None` if the table cannot be opened at all.
    pub(crate) reader: Option<Arc<dyn TableReader>>,
    pub(crate) format: Option<Arc<dyn TableFormat>>,
    source: BlockSource,
    key_source: Option<KeySource>,
    /// The checksum that the table has now, if its format finds no damage.
    checksum: Option<u64>,
    /// The properties of an intact table that the MANIFEST does not know. Another engine's table does not
    /// record them.
    counted: Option<Properties>,
    /// What is wrong. `None` if the whole table is intact.
    pub(crate) damage: Option<String>,
    /// For an ingested table, the sequence number of all its entries. It overrides the numbers in the file.
    pub(crate) seqno_override: Option<SeqNo>,
}

impl Candidate {
    /// Opens a table and verifies all of it.
    ///
    /// # Errors
    /// `Unsupported` if the table needs a newer version or a format that was not given. `WrongKey`, `Io`.
    /// Damage is not an error here.
    pub(crate) fn examine(
        env: &Arc<dyn Env>,
        dir: &Path,
        keys: &Keys,
        name: FileName,
        number: u64,
        formats: &FormatRegistry,
        known: Option<Arc<FileMeta>>,
    ) -> Result<Candidate> {
        let path = name.path(dir);
        let file = LazyFile::open(env, &path).map_err(|e| Error::io(&path, "open", e))?;
        let Some(meta) = known.clone().filter(|meta| meta.bundled.is_some()) else {
            return Candidate::examine_bytes(file, dir, keys, name, number, formats, known);
        };
        let (len, table) = (file.len(), bundle::table_in(file, &meta));
        let mut candidate = Candidate::examine_bytes(table, dir, keys, name, number, formats, known)?;
        if let Some(bundle) = meta.bundle().filter(|bundle| bundle.len != len) {
            candidate.damage.get_or_insert(format!("its bundle has {len} bytes instead of {}", bundle.len));
        }
        Ok(candidate)
    }

    /// The same for a table whose bytes are at hand. They may be a part of the file `name`.
    pub(crate) fn examine_bytes(
        source: Arc<dyn ByteSource>,
        dir: &Path,
        keys: &Keys,
        name: FileName,
        number: u64,
        formats: &FormatRegistry,
        known: Option<Arc<FileMeta>>,
    ) -> Result<Candidate> {
        let path = if name.number() == Some(number) {
            name.path(dir)
        } else {
            name_in_bundle(&name.path(dir), number)
        };
        let (len, recorded) = (source.len(), known.as_ref().map(|meta| (meta.size, meta.key_source.clone())));
        let Salvageable { bytes: source, key_source, damage } =
            keys.salvage_table(source, &path, recorded)?;
        let tail_len = source.len().min(FOOTER_LEN as u64);
        let tail = source
            .read(source.len() - tail_len, tail_len as usize)
            .map_err(|e| Error::io(&path, "read", e))?;
        let source = BlockSource::new(source);
        let format = match &known {
            Some(meta) => formats.by_id(meta.format),
            None => formats.recognize(&source).map_err(|e| Error::table(&path, e))?,
        };
        if format.is_none()
            && let Some(id) = known.as_ref().map(|meta| meta.format).or(Footer::format_of(&tail))
        {
            let what = format!(
                "it has table format {id}, which repair was not given; give it to `RepairOptions::table_format`, \
                 or build the command with `esker_server::main_with`"
            );
            return Err(Error::Unsupported { path, what });
        }
        let seqno_override = known.as_ref().and_then(|meta| meta.seqno_override);
        let mut candidate = Candidate {
            number,
            name,
            path,
            len,
            known,
            reader: None,
            format: format.cloned(),
            source,
            key_source,
            checksum: None,
            counted: None,
            damage,
            seqno_override,
        };
        candidate.verify()?;
        Ok(candidate)
    }

    fn verify(&mut self) -> Result<()> {
        let Some(format) = &self.format else {
            self.damage
                .get_or_insert("it does not end like a table: it was cut, or never finished".to_owned());
            return Ok(());
        };
        let outcome = format.open(self.source.clone()).and_then(|reader| {
            self.reader = Some(Arc::clone(&reader));
            let found = verify_by_format(self.source.bytes().clone(), Some(&**format))?;
            self.checksum = Some(found);
            check_checksum(found, self.known.as_ref().and_then(|meta| meta.checksum))?;
            self.counted = self.known.is_none().then(|| Properties::counted(&reader)).transpose()?;
            Ok(())
        });
        match outcome {
            Ok(()) => {}
            Err(error @ TableError::Unsupported { .. }) => return Err(Error::table(&self.path, error)),
            Err(error) => {
                check_shortage(&self.path, &error)?;
                self.damage.get_or_insert(error.to_string());
            }
        }
        if let Some(meta) = self.known.as_ref().filter(|meta| meta.size != self.len) {
            self.damage.get_or_insert(format!("it has {} bytes instead of {}", self.len, meta.size));
        }
        Ok(())
    }

    pub(crate) fn is_bundled(&self) -> bool {
        self.name.number() != Some(self.number)
    }

    pub(crate) fn is_intact(&self) -> bool {
        self.damage.is_none()
    }

    /// Whether the table can be opened or the MANIFEST knows it. Otherwise nothing tells which keyspace it
    /// belongs to.
    pub(crate) fn is_usable(&self) -> bool {
        self.reader.is_some() || self.known.is_some()
    }

    /// Returns the intact entries of a damaged table in ascending order, including those in blocks that the
    /// index no longer points to, and whether they are known to be all. Appends a description of any damage
    /// to `what`.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn salvaged(
        &self,
        bounds: Option<&Arc<FileMeta>>,
        scratch: &Scratch,
        what: &mut Vec<String>,
    ) -> Result<(Sorted, bool)> {
        let (mut found, mut is_misordered) = (scratch.sorter(), false);
        if let Some(reader) = &self.reader {
            let mut entries = TableEntries::new(reader, self.seqno_override, bounds.cloned());
            entries.salvage(&mut |entry| found.push(entry))?;
            is_misordered = entries.is_misordered;
            for problem in &entries.problems {
                check_shortage(&self.path, problem)?;
                what.push(problem.to_string());
            }
        }
        if let Some(format) = &self.format {
            let seqnos = self.seqnos();
            let mut pushed = Ok(());
            let mut each = |key: &[u8], trailer: Trailer, value: &[u8]| {
                let trailer = self.seqno_override.map_or(trailer, |seqno| trailer.with_seqno(seqno));
                let belongs = (seqnos.0..=seqnos.1).contains(&trailer.seqno())
                    && bounds.is_none_or(|bounds| bounds.contains(key));
                if belongs && pushed.is_ok() {
                    pushed = found.push(Entry { key: key.to_vec(), trailer, value: Slice::copy_from(value) });
                }
            };
            match format.salvage(self.source.clone(), &mut each) {
                // The salvage stopped at an unreadable sector. That is not a failure here, because all intact
                // blocks were already read through the index.
                Err(error @ TableError::Io(_)) if self.reader.is_some() => {
                    check_shortage(&self.path, &error)?;
                    what.push(error.to_string());
                }
                salvaged => drop(salvaged.map_err(|e| Error::table(&self.path, e))?),
            }
            pushed?;
        }
        let found = found.finish()?;
        let are_all = !is_misordered && self.has_only(found.len());
        Ok((found, are_all))
    }

    /// Whether the MANIFEST shows that `count` entries are all of them. It may not know how many a table of
    /// another engine has. After damage that the format has overlooked, the entries may be other ones.
    fn has_only(&self, count: u64) -> bool {
        let Some(meta) = &self.known else { return false };
        let is_overlooked = self.checksum.is_some_and(|found| check_checksum(found, meta.checksum).is_err());
        meta.own && meta.entries == count && !is_overlooked
    }

    pub(crate) fn properties(&self) -> Option<&Properties> {
        self.counted.as_ref().or(self.reader.as_ref().map(|reader| reader.properties()))
    }

    /// The keyspace that the table names.
    pub(crate) fn stamp(&self) -> Option<Stamp> {
        Stamp::of(self.properties()?).filter(|stamp| stamp.id <= HIGHEST_ID)
    }

    /// If this is an ingested table that no MANIFEST lists, returns a sequence number older than all its
    /// entries. Otherwise returns `None`.
    pub(crate) fn ingested_after(&self) -> Option<SeqNo> {
        let properties = self.properties().filter(|_| self.known.is_none())?;
        let bare = properties.max_seqno == 0 && !properties.is_empty() && !properties.is_partial;
        bare.then(|| Stamp::ingested_after(properties).unwrap_or(0))
    }

    /// Whether the key ranges of two tables overlap. True if the range of one is unknown.
    pub(crate) fn overlaps(&self, other: &Candidate) -> bool {
        let before = |a: &Properties, b: &Properties| {
            a.largest < b.smallest || (a.largest_exclusive && a.largest == b.smallest)
        };
        match (self.properties(), other.properties()) {
            (Some(a), Some(b)) => !before(a, b) && !before(b, a),
            _ => true,
        }
    }

    /// Returns whether this table holds the write of `key` at `seqno`, or a newer entry that hides that
    /// write.
    ///
    /// # Errors
    /// `Corruption` or `Io`.
    pub(crate) fn holds(&self, key: &[u8], seqno: SeqNo) -> Result<bool> {
        self.has_entry(key, seqno, |oldest| oldest <= seqno)
    }

    /// Returns whether this table has an entry for `key`, or a range delete that covers `key`, with sequence
    /// number `seqno` or higher.
    ///
    /// # Errors
    /// `Corruption` or `Io`.
    pub(crate) fn reaches(&self, key: &[u8], seqno: SeqNo) -> Result<bool> {
        self.has_entry(key, seqno, |_| true)
    }

    /// Like [`reaches`](Candidate::reaches), but considers an entry only if `counts` returns true for the
    /// entry's `oldest_seqno`.
    fn has_entry(&self, key: &[u8], seqno: SeqNo, counts: impl Fn(SeqNo) -> bool) -> Result<bool> {
        let Some(reader) = &self.reader else { return Ok(false) };
        if self.known.as_ref().is_some_and(|meta| !meta.contains(key)) {
            return Ok(false);
        }
        let failed = |e| Error::table(&self.path, e);
        let counts_as = |own: SeqNo| self.seqno_override.unwrap_or(own);
        let at = |snapshot| {
            let found =
                reader.get(&LookupKey::new(key, snapshot), &ReadOptions::default().with_fill_cache(false));
            Ok(found.map_err(failed)?.filter(|found| counts_as(found.trailer.seqno()) >= seqno))
        };
        // An operand does not hide older versions, so those may count too. The key may have many versions, so
        // look for the exact sequence number first.
        let mut next = at(seqno)?.map_or_else(|| at(MAX_SEQNO), |itself| Ok::<_, Error>(Some(itself)))?;
        while let Some(found) = next {
            if counts(oldest_seqno(found.trailer, &found.value)) {
                return Ok(true);
            }
            next = found.trailer.seqno().checked_sub(1).map_or(Ok(None), at)?;
        }
        let deleted = reader.range_tombstones().map_err(failed)?.covering(key, MAX_SEQNO);
        Ok(deleted.is_some_and(|own| counts_as(own) >= seqno))
    }

    /// Whether the entry of `key` with the sequence number `seqno` can be read, and is a pointer.
    pub(crate) fn has_pointer(&self, key: &[u8], seqno: SeqNo) -> bool {
        let get = |reader: &Arc<dyn TableReader>| {
            reader.get(&LookupKey::new(key, seqno), &ReadOptions::default()).ok()?
        };
        let found = self.reader.as_ref().and_then(get);
        found.is_some_and(|found| is_pointer(found.trailer) && found.trailer.seqno() == seqno)
    }

    /// The end of a range delete that covers `key`, and is at least as new as `seqno`.
    ///
    /// # Errors
    /// `Corruption` or `Io`.
    pub(crate) fn deleted_up_to(&self, key: &[u8], seqno: SeqNo) -> Result<Option<Vec<u8>>> {
        let Some(reader) = &self.reader else { return Ok(None) };
        let all = reader.range_tombstones().map_err(|e| Error::table(&self.path, e))?;
        let is_new_enough = |own| self.seqno_override.unwrap_or(own) >= seqno;
        let part = all.span_at(key).fragment.filter(|part| part.newest(MAX_SEQNO).is_some_and(is_new_enough));
        Ok(part.map(|part| part.end.clone()))
    }

    /// How many entries the table should have.
    pub(crate) fn entries(&self) -> Option<u64> {
        self.known.as_ref().map(|meta| meta.entries).or(self.properties().map(|p| p.entries))
    }

    /// The smallest and the largest sequence number of its entries.
    pub(crate) fn seqnos(&self) -> (SeqNo, SeqNo) {
        match (self.seqno_override, &self.known, self.properties()) {
            (Some(seqno), _, _) => (seqno, seqno),
            (None, Some(meta), _) => (meta.min_seqno, meta.max_seqno),
            (None, None, Some(properties)) => (properties.min_seqno, properties.max_seqno),
            (None, None, None) => (0, 0),
        }
    }

    /// Describes the table for the new MANIFEST from its properties. For tables that the old MANIFEST does
    /// not know.
    pub(crate) fn describe(&self, now: u64, guard: Arc<FileGuard>) -> Option<FileMeta> {
        let (properties, format) = (self.properties()?.clone(), self.format.as_ref()?.id());
        let meta = FileMeta::written(self.number, format, self.len, properties, now, guard);
        let (min_seqno, max_seqno) = self.seqnos();
        // A stamp (the table property that names the keyspace) shows that the engine wrote the table. Only
        // such tables may be mapped.
        let own = self.stamp().is_some();
        Some(FileMeta {
            min_seqno,
            max_seqno,
            seqno_override: self.seqno_override,
            own,
            key_source: self.key_source.clone(),
            checksum: self.checksum,
            ..meta
        })
    }
}
