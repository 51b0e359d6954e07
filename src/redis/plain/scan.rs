//! Scans of plain keyspaces: pages of keys, counts and random keys.

use crate::keyspace::{KeyCounts, PAGE_PREFIX, PageList, Scan, ScanPage, ScanPosition, hash_bits, is_page};
use esker::{Cursor, Keyspace, ReadOptions, Readable};

/// Passes `visit` the cursor at each key from `from` on, in order, until it returns `false`. Leaves out the
/// pages of collections.
pub(super) fn visit(
    data: &Keyspace,
    from: &[u8],
    visit: &mut dyn FnMut(&Cursor) -> bool,
) -> esker::Result<()> {
    let mut cursor = data.with(ReadOptions::new().fill_cache(false)).cursor()?;
    let mut more = cursor.seek(from)?;
    while more {
        more = if is_page(cursor.key()) {
            // The prefix ends with a zero byte.
            cursor.seek([&PAGE_PREFIX[..PAGE_PREFIX.len() - 1], &[1]].concat())?
        } else {
            visit(&cursor) && cursor.next()?
        };
    }
    Ok(())
}

/// Lists some pages of collections.
pub(super) fn pages(data: &Keyspace, from: &[u8]) -> esker::Result<PageList> {
    let (mut cursor, mut list) =
        (data.with(ReadOptions::new().fill_cache(false)).cursor()?, PageList::default());
    let mut more = cursor.seek(from.max(PAGE_PREFIX))?;
    while more && is_page(cursor.key()) && list.keys.len() < 1000 {
        list.keys.push(cursor.key().to_vec());
        more = cursor.next()?;
    }
    list.next = (more && is_page(cursor.key())).then(|| cursor.key().to_vec());
    Ok(list)
}

/// Returns the first key from `from` on that begins with `prefix`, and for which `is_wanted` is true.
fn find(
    data: &Keyspace,
    from: &[u8],
    prefix: &[u8],
    is_wanted: &mut dyn FnMut(&[u8]) -> bool,
) -> esker::Result<Option<Vec<u8>>> {
    let mut found = None;
    visit(data, from.max(prefix), &mut |at| {
        let is_inside = at.key().starts_with(prefix);
        found = (is_inside && is_wanted(at.key())).then(|| at.key().to_vec());
        is_inside && found.is_none()
    })?;
    Ok(found)
}

pub(super) fn count(data: &Keyspace) -> esker::Result<KeyCounts> {
    let mut counts = KeyCounts::default();
    visit(data, &[], &mut |at| {
        counts.keys += 1;
        counts.expiring += u64::from(at.expires_at().is_some());
        true
    })?;
    Ok(counts)
}

/// Examines the next `wanted.count` keys from `position` on, and returns those that match. `positions` caches
/// the key that each cursor stands for. Without it, all keys with the pattern's prefix may be read to find
/// that key.
///
/// Every key that exists during the whole scan is returned at least once, even if the process restarts in
/// between.
pub(super) fn page(
    data: &Keyspace,
    Scan { position, wanted, positions, database }: Scan,
) -> esker::Result<ScanPage> {
    let prefix = wanted.prefix();
    let from = match position {
        ScanPosition::Hash(bits) => match positions.key(database, bits) {
            Some(key) => key,
            None => find(data, &[], prefix, &mut |key| hash_bits(key) == bits)?.unwrap_or_default(),
        },
        ScanPosition::Start | ScanPosition::Token(_) => Vec::new(),
    };
    let (mut keys, mut seen) = (Vec::new(), 0);
    let next = find(data, &from, prefix, &mut |key| {
        seen += 1;
        if seen <= wanted.count && wanted.is_wanted(key) {
            keys.push(key.to_vec());
        }
        seen > wanted.count
    })?;
    if wanted.type_name.is_some() {
        for key in std::mem::take(&mut keys) {
            if data.get(&key)?.is_some_and(|value| wanted.is_wanted_value(&value)) {
                keys.push(key);
            }
        }
    }
    let next = next.map_or(ScanPosition::Start, |key| {
        let bits = hash_bits(&key);
        positions.remember(database, bits, key);
        ScanPosition::Hash(bits)
    });
    Ok(ScanPage { keys, next })
}

/// Returns a random key: the first one after a random position between the first and the last key. Some keys
/// are more likely than others.
pub(super) fn random_key(data: &Keyspace, random: u64) -> esker::Result<Option<Vec<u8>>> {
    let last = match data.last()? {
        Some((key, _)) if is_page(&key) => {
            data.range(..PAGE_PREFIX).next_back().transpose()?.or(data.first()?)
        }
        last => last,
    };
    let (Some((first, _)), Some((last, _))) = (data.first()?, last) else {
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
    let first_from = |from| find(data, from, &[], &mut |_| true);
    first_from(&from)?.map_or_else(|| first_from(&[]), |key| Ok(Some(key)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::{ScanFilter, ScanPositions};
    use esker::Db;
    use std::collections::BTreeMap;
    use std::sync::Arc;

    /// Scans everything in pages of seven keys. `between` runs between pages, and returns the `ScanPositions`
    /// to use next.
    fn walk(
        keyspace: &Keyspace,
        mut between: impl FnMut(usize, Arc<ScanPositions>) -> Arc<ScanPositions>,
    ) -> BTreeMap<Vec<u8>, usize> {
        let wanted = ScanFilter { pattern: None, count: 7, type_name: None };
        let (mut seen, mut position) = (BTreeMap::new(), ScanPosition::Start);
        let mut positions = Arc::<ScanPositions>::default();
        for number in 0.. {
            let page = page(
                keyspace,
                Scan { position, wanted: wanted.clone(), positions: positions.clone(), database: 0 },
            )
            .unwrap();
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
        let keyspace = db.create_keyspace("k", Default::default()).unwrap();
        let key = |n: usize| format!("session:of:the:same:long:beginning:{n:04}").into_bytes();
        (0..200).for_each(|n| keyspace.put(key(n), "v").unwrap());
        let expected: BTreeMap<Vec<u8>, usize> = (0..200).map(|n| (key(n), 1)).collect();
        assert_eq!(walk(&keyspace, |_, positions| positions), expected);
        // The cache is empty for each page, so the scan must search for the cursor's key.
        assert_eq!(walk(&keyspace, |_, _| Arc::<ScanPositions>::default()), expected);
        // After one of the pages, the key at which the scan would continue is deleted. Keys are returned
        // again, but none is missed.
        let seen = walk(&keyspace, |number, positions| {
            if number != 10 {
                return positions;
            }
            keyspace.delete(key(77)).unwrap();
            Arc::<ScanPositions>::default()
        });
        assert!((0..200).filter(|n| *n != 77).all(|n| seen.contains_key(&key(n))));
    }
}
