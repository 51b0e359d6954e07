//! Patterns that change a fixed set of rows.

use super::{FEW, Step};
use crate::mixed::client::Client;
use crate::mixed::record::{Change, Key, group, key, put, skewed};
use crate::peer::{Order, Result};

const ROWS: u8 = b'r';
const INDEX: u8 = b'i';

fn row_key(row: u64) -> Key {
    key(ROWS, row, 0)
}

/// The stamp of each row. It counts the overwrites.
struct Rows(Vec<u16>);

impl Rows {
    fn load(client: &mut Client, rows: u64) -> Result<Rows> {
        client.load(rows, |row| put(row_key(row), 0))?;
        Ok(Rows(vec![0; rows as usize]))
    }

    fn get(&self, client: &Client, row: u64) -> Result<()> {
        client.get(row_key(row), self.0[row as usize].into())
    }

    fn overwrite(&mut self, client: &mut Client, row: u64) {
        let stamp = &mut self.0[row as usize];
        *stamp = stamp.wrapping_add(1);
        client.batch.push(put(row_key(row), (*stamp).into()));
    }

    fn list(&self, client: &Client, first: u64, count: u64) -> Result<()> {
        let stamps = self.0[first as usize..].iter().take(count as usize).map(|&stamp| stamp.into());
        client.list(row_key(first)..row_key(u64::MAX), Order::Forwards, stamps)
    }
}

pub(super) fn versions(client: &mut Client, rows: u64) -> Result<Step> {
    // The newest version sorts first.
    let version_of = |row, version: u32| put(key(ROWS, row, !u64::from(version)), version.into());
    client.load(rows, |row| version_of(row, 0))?;
    let mut newest = vec![0u32; rows as usize];
    Ok(Box::new(move |client| {
        let chosen = [(); FEW as usize].map(|()| client.random.below(rows));
        for (row, version) in chosen.map(|row| (row, newest[row as usize])) {
            client.list(group(ROWS, row), Order::Forwards, [version.into()])?;
            client.batch.push(version_of(row, version + 1));
            newest[row as usize] = version + 1;
        }
        client.commit()
    }))
}

pub(super) fn index(client: &mut Client, rows: u64) -> Result<Step> {
    const HOT: u64 = 5000;
    const LISTED: u64 = 20;
    /// One in so many lists is also checked for missing entries, which takes longer than the step.
    const CHECKED_FULLY: u64 = 256;
    let prefixes = (rows / 1000).min(1000);
    // The stamp of a row is the prefix of its entry. The hot rows sort first there, so lists meet their
    // deletes.
    client.load(rows, |row| put(row_key(row), row % prefixes))?;
    client.load(rows, |row| Change::Mark(key(INDEX, row % prefixes, row)))?;
    let mut prefix_of = Vec::from_iter((0..rows).map(|row| (row % prefixes) as u16));
    Ok(Box::new(move |client| {
        let among = if client.random.below(2) == 0 { HOT } else { rows };
        let (row, new) = (client.random.below(among), client.random.below(prefixes));
        let old = u64::from(std::mem::replace(&mut prefix_of[row as usize], new as u16));
        client.get(row_key(row), old)?;
        client.batch.push(put(row_key(row), new));
        client.batch.push(Change::Delete(key(INDEX, old, row)));
        client.batch.push(Change::Mark(key(INDEX, new, row)));
        client.commit()?;
        let listed = client.random.below(prefixes);
        if client.random.below(CHECKED_FULLY) == 0 {
            let entries = (0..rows).filter(|&row| prefix_of[row as usize] == listed as u16);
            return client.list(group(INDEX, listed), Order::Forwards, entries.take(LISTED as usize));
        }
        client.list_any(group(INDEX, listed), LISTED, |row| {
            prefix_of.get(row as usize) == Some(&(listed as u16))
        })
    }))
}

pub(super) fn hot_rows(client: &mut Client, count: u64) -> Result<Step> {
    const HOT: u64 = 200;
    const LISTED: u64 = 50;
    let (mut rows, first) = (Rows::load(client, count)?, count / 2);
    Ok(Box::new(move |client| {
        for _ in 0..FEW {
            let row = first + client.random.below(HOT);
            rows.overwrite(client, row);
        }
        client.commit()?;
        let from = first + client.random.below(HOT - LISTED);
        rows.list(client, from, LISTED)
    }))
}

pub(super) fn batches(client: &mut Client, count: u64) -> Result<Step> {
    const GETS: u64 = 2;
    let mut rows = Rows::load(client, count)?;
    Ok(Box::new(move |client| {
        for _ in 0..GETS {
            let row = client.random.below(count);
            rows.get(client, row)?;
        }
        for _ in 0..FEW {
            let row = client.random.below(count);
            rows.overwrite(client, row);
        }
        client.commit()
    }))
}

/// The shares and the number of ranges are those of Cao and others (FAST 2020). The distributions are
/// simpler.
pub(super) fn mixgraph(client: &mut Client, count: u64) -> Result<Step> {
    const RANGES: u64 = 30;
    const LONGEST_SCAN: u64 = 100;
    /// A prime, which spreads the hot rows over their range.
    const STRIDE: u64 = 7919;
    let (mut rows, width) = (Rows::load(client, count)?, count / RANGES);
    Ok(Box::new(move |client| {
        for _ in 0..FEW {
            let random = &mut client.random;
            let row = skewed(random, RANGES) * width + skewed(random, width) * STRIDE % width;
            match random.below(100) {
                0..83 => rows.get(client, row)?,
                83..97 => {
                    rows.overwrite(client, row);
                    client.commit()?;
                }
                _ => {
                    let listed = 1 + skewed(random, LONGEST_SCAN);
                    rows.list(client, row, listed)?;
                }
            }
        }
        Ok(())
    }))
}
