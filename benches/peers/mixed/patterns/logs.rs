//! Patterns that append to many logs, and mostly take from their other ends.

use super::{FEW, Step};
use crate::mixed::client::Client;
use crate::mixed::record::{Change, group, key, put, skewed};
use crate::peer::{Order, Result};
use std::ops::Range;

const LOGS: u8 = b'l';
const STATES: u8 = b's';

/// The items of each log. The stamp of an item is its number.
struct Logs(Vec<Range<u64>>);

impl Logs {
    fn load(client: &mut Client, logs: u64, rows: u64) -> Result<Logs> {
        let length = rows / logs;
        client.load(logs * length, |row| put(key(LOGS, row % logs, row / logs), row / logs))?;
        Ok(Logs(vec![0..length; logs as usize]))
    }

    fn append(&mut self, client: &mut Client, log: u64) {
        let items = &mut self.0[log as usize];
        client.batch.push(put(key(LOGS, log, items.end), items.end));
        items.end += 1;
    }

    fn delete_oldest(&mut self, client: &mut Client, log: u64) {
        let oldest = self.0[log as usize].next();
        client.batch.extend(oldest.map(|item| Change::Delete(key(LOGS, log, item))));
    }

    fn list_oldest(&self, client: &Client, log: u64, count: u64) -> Result<()> {
        client.list(group(LOGS, log), Order::Forwards, self.0[log as usize].clone().take(count as usize))
    }

    fn list_newest(&self, client: &Client, log: u64, count: u64) -> Result<()> {
        client.list(
            group(LOGS, log),
            Order::Backwards,
            self.0[log as usize].clone().rev().take(count as usize),
        )
    }
}

pub(super) fn queues(client: &mut Client, rows: u64) -> Result<Step> {
    const QUEUES: u64 = 16;
    let mut logs = Logs::load(client, QUEUES, rows)?;
    Ok(Box::new(move |client| {
        let queue = client.random.below(QUEUES);
        logs.list_oldest(client, queue, FEW)?;
        for _ in 0..FEW {
            logs.delete_oldest(client, queue);
            logs.append(client, queue);
        }
        client.commit()
    }))
}

pub(super) fn raft_log(client: &mut Client, rows: u64) -> Result<Step> {
    const GROUPS: u64 = 100;
    const CUT: u64 = 1000;
    let mut logs = Logs::load(client, GROUPS, rows)?;
    Ok(Box::new(move |client| {
        let log = client.random.below(GROUPS);
        (0..FEW).for_each(|_| logs.append(client, log));
        let items = logs.0[log as usize].clone();
        client.batch.push(put(key(STATES, log, 0), items.end));
        if items.end - items.start >= rows / GROUPS + CUT {
            logs.list_oldest(client, log, 1)?;
            logs.0[log as usize].start += CUT;
            client.batch.push(Change::DeleteRange(key(LOGS, log, 0)..key(LOGS, log, items.start + CUT)));
        }
        client.commit()?;
        let new = items.end - FEW..items.end;
        client.list(key(LOGS, log, new.start)..key(LOGS, log, new.end), Order::Forwards, new)
    }))
}

pub(super) fn posts(client: &mut Client, rows: u64) -> Result<Step> {
    const WRITTEN: u64 = 2;
    const READ: u64 = 4;
    /// A prime, which spreads the popular users.
    const STRIDE: u64 = 7919;
    let users = rows / FEW;
    let mut logs = Logs::load(client, users, rows)?;
    let choose = move |client: &mut Client| skewed(&mut client.random, users) * STRIDE % users;
    Ok(Box::new(move |client| {
        for _ in 0..WRITTEN {
            let user = choose(client);
            logs.append(client, user);
        }
        client.commit()?;
        for _ in 0..READ {
            let user = choose(client);
            logs.list_newest(client, user, FEW)?;
        }
        Ok(())
    }))
}

pub(super) fn series(client: &mut Client, rows: u64) -> Result<Step> {
    const POINTS: u64 = 100;
    const LISTED: u64 = 20;
    let count = rows / POINTS;
    let mut logs = Logs::load(client, count, rows)?;
    Ok(Box::new(move |client| {
        for _ in 0..FEW {
            let series = client.random.below(count);
            logs.append(client, series);
            logs.delete_oldest(client, series);
        }
        client.commit()?;
        let series = client.random.below(count);
        logs.list_oldest(client, series, LISTED)?;
        logs.list_newest(client, series, LISTED)
    }))
}
