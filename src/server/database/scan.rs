//! Scans of plain keyspaces: pages of keys, and all keys that match a pattern.

use super::cursors::{ScanPosition, ScanPositions, hash_bits};
use super::glob::Glob;
use super::plain::PlainKeyspace;
use super::value::type_name;
use esker::ReadOptions;
use std::ops::ControlFlow;

type Key = Vec<u8>;

/// Which keys a scan returns.
#[derive(Clone, Debug)]
pub(crate) struct ScanFilter {
    pub(crate) pattern: Option<Glob>,
    /// How many keys a page looks at, including those that do not match.
    pub(crate) count: usize,
    /// The type that the values must have, such as `string`. The comparison ignores case.
    pub(crate) type_name: Option<Vec<u8>>,
}

impl ScanFilter {
    /// Returns the prefix that all matching keys share.
    fn prefix(&self) -> &[u8] {
        self.pattern.as_ref().map_or(&[][..], |glob| glob.prefix())
    }

    pub(crate) fn is_wanted(&self, key: &[u8]) -> bool {
        self.pattern.as_ref().is_none_or(|glob| glob.matches(key))
    }

    /// Whether a value has the wanted type.
    pub(crate) fn is_wanted_value(&self, value: &[u8]) -> bool {
        self.type_name.as_ref().is_none_or(|name| name.eq_ignore_ascii_case(type_name(value).as_bytes()))
    }
}

/// One page of a scan: its keys, and the position of the next page. After the last page, `next` is [`ScanPosition::Start`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ScanPage {
    pub(crate) keys: Vec<Vec<u8>>,
    pub(crate) next: ScanPosition,
}

impl PlainKeyspace {
    /// Passes the matching keys to `visit` in order, until it returns `false`. Keys outside of the pattern's prefix are not read.
    pub(crate) fn visit_matching(
        &self,
        pattern: &Glob,
        mut visit: impl FnMut(&[u8]) -> bool,
    ) -> esker::Result<()> {
        let prefix = pattern.prefix();
        self.visit(prefix, |key| {
            let go_on = key.starts_with(prefix) && (!pattern.matches(key) || visit(key));
            if go_on { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })
    }

    /// Examines the next `wanted.count` keys from `position` on, and returns those that match. `positions` caches the key that
    /// each cursor stands for.
    ///
    /// Every key that exists during the whole scan is returned at least once, even if the process restarts in between.
    pub(crate) fn page_at(
        &self,
        position: ScanPosition,
        wanted: &ScanFilter,
        positions: &ScanPositions,
        database: usize,
    ) -> esker::Result<ScanPage> {
        let from = match position {
            ScanPosition::Hash(bits) => match positions.key(database, bits) {
                Some(key) => key,
                None => self.key_with(bits, wanted.prefix())?.unwrap_or_default(),
            },
            ScanPosition::Start | ScanPosition::Token(_) => Vec::new(),
        };
        let (keys, next) = self.page(&from, wanted)?;
        let next = next.map_or(ScanPosition::Start, |key| {
            let bits = hash_bits(&key);
            positions.remember(database, bits, key);
            ScanPosition::Hash(bits)
        });
        Ok(ScanPage { keys, next })
    }

    /// Finds the key that a cursor stands for: it starts with `prefix`, and its `hash_bits` equal `wanted`. May read all keys
    /// with the prefix.
    fn key_with(&self, wanted: u64, prefix: &[u8]) -> esker::Result<Option<Vec<u8>>> {
        let mut cursor = self.data.cursor_with(&ReadOptions::new().fill_cache(false))?;
        let mut more = cursor.seek(prefix)?;
        while more && cursor.key().starts_with(prefix) {
            if hash_bits(cursor.key()) == wanted {
                return Ok(Some(cursor.key().to_vec()));
            }
            more = cursor.next()?;
        }
        Ok(None)
    }

    /// Looks at the next `wanted.count` keys from `from` on. Returns those that match, and the key at which the next page begins.
    fn page(&self, from: &[u8], wanted: &ScanFilter) -> esker::Result<(Vec<Key>, Option<Key>)> {
        let prefix = wanted.prefix();
        let (mut keys, mut next, mut seen) = (Vec::new(), None, 0);
        self.visit(from.max(prefix), |key| {
            if !key.starts_with(prefix) {
                return ControlFlow::Break(());
            }
            if seen == wanted.count {
                next = Some(key.to_vec());
                return ControlFlow::Break(());
            }
            seen += 1;
            if wanted.is_wanted(key) {
                keys.push(key.to_vec());
            }
            ControlFlow::Continue(())
        })?;
        if wanted.type_name.is_some() {
            for key in std::mem::take(&mut keys) {
                if self.get(&key)?.is_some_and(|stored| wanted.is_wanted_value(&stored.value)) {
                    keys.push(key);
                }
            }
        }
        Ok((keys, next))
    }

    /// Returns up to `most` keys for which a condition is true. May read all keys.
    pub(crate) fn keys_where(
        &self,
        most: usize,
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> esker::Result<Vec<Vec<u8>>> {
        let mut keys = Vec::new();
        self.visit(&[], |key| {
            if keys.len() == most {
                return ControlFlow::Break(());
            }
            if is_wanted(key) {
                keys.push(key.to_vec());
            }
            ControlFlow::Continue(())
        })?;
        Ok(keys)
    }

    /// Returns a random key: the first one after a random position between the first and the last key. Some keys are more likely
    /// than others.
    pub(crate) fn random_key(&self, random: u64) -> esker::Result<Option<Vec<u8>>> {
        let (Some((first, _)), Some((last, _))) = (self.data.first()?, self.data.last()?) else {
            return Ok(None);
        };
        let shared = first.iter().zip(last.iter()).take_while(|(a, b)| a == b).count();
        let number = |key: &[u8]| {
            let mut head = [0; 8];
            let tail = key.get(shared..).unwrap_or_default();
            let len = tail.len().min(8);
            head[..len].copy_from_slice(&tail[..len]);
            u64::from_be_bytes(head)
        };
        let (low, high) = (number(&first), number(&last));
        let middle = low + random % high.saturating_sub(low).max(1);
        let mut from = first.get(..shared).unwrap_or_default().to_vec();
        from.extend_from_slice(&middle.to_be_bytes());
        for from in [from.as_slice(), &[]] {
            let mut found = None;
            self.visit(from, |key| {
                found = Some(key.to_vec());
                ControlFlow::Break(())
            })?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use esker::{Db, Durability};
    use std::collections::BTreeMap;

    /// Scans everything in pages of seven keys. `between` runs between pages, and returns the `ScanPositions` to use next.
    fn walk(
        keyspace: &PlainKeyspace,
        mut between: impl FnMut(usize, ScanPositions) -> ScanPositions,
    ) -> BTreeMap<Vec<u8>, usize> {
        let wanted = ScanFilter { pattern: None, count: 7, type_name: None };
        let (mut seen, mut position) = (BTreeMap::new(), ScanPosition::Start);
        let mut positions = ScanPositions::default();
        for number in 0.. {
            let page = keyspace.page_at(position, &wanted, &positions, 0).unwrap();
            page.keys.into_iter().for_each(|key| *seen.entry(key).or_default() += 1);
            if page.next == ScanPosition::Start {
                break;
            }
            // A client sends back only the cursor.
            position = ScanPosition::of(page.next.number());
            positions = between(number, positions);
        }
        seen
    }

    #[test]
    fn a_scan_continues_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::open(dir.path()).unwrap();
        let keyspace = PlainKeyspace::open(&db, "k", Durability::Buffered).unwrap();
        let key = |n: usize| format!("session:of:the:same:long:beginning:{n:04}").into_bytes();
        (0..200).for_each(|n| keyspace.data.put(key(n), "v").unwrap());
        let expected: BTreeMap<Vec<u8>, usize> = (0..200).map(|n| (key(n), 1)).collect();
        assert_eq!(walk(&keyspace, |_, positions| positions), expected);
        // The cache is empty for each page, so the scan must search for the cursor's key.
        assert_eq!(walk(&keyspace, |_, _| ScanPositions::default()), expected);
        // After one of the pages, the key at which the scan would continue is deleted. Keys are returned again, but none is
        // missed.
        let seen = walk(&keyspace, |number, positions| {
            if number != 10 {
                return positions;
            }
            keyspace.data.delete(key(77)).unwrap();
            ScanPositions::default()
        });
        assert!((0..200).filter(|n| *n != 77).all(|n| seen.contains_key(&key(n))));
    }
}
