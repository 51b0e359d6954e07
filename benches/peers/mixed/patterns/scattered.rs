//! Patterns that add and remove keys all over the store.

use super::{FEW, Step};
use crate::mixed::client::Client;
use crate::mixed::record::{Change, group, key, put, skewed};
use crate::peer::{Order, Result};
use std::collections::BTreeSet;

const SESSIONS: u8 = b's';
const EDGES: u8 = b'e';
const NODES: u8 = b'n';
const ACCOUNTS: u8 = b'a';
const POSTINGS: u8 = b'p';

pub(super) fn sessions(client: &mut Client, rows: u64) -> Result<Step> {
    const REPLACED: u64 = 4;
    let key_of = |session: u64| key(SESSIONS, xxhash_rust::xxh3::xxh3_64(&session.to_le_bytes()), session);
    client.load(rows, |session| put(key_of(session), session))?;
    let mut next = rows;
    Ok(Box::new(move |client| {
        for _ in 0..REPLACED {
            client.batch.push(Change::Delete(key_of(next - rows)));
            client.batch.push(put(key_of(next), next));
            next += 1;
        }
        client.commit()?;
        for _ in 0..FEW {
            let session = next - 1 - skewed(&mut client.random, rows);
            client.get(key_of(session), session)?;
        }
        Ok(())
    }))
}

pub(super) fn graph(client: &mut Client, rows: u64) -> Result<Step> {
    const DEGREE: u64 = 8;
    /// A prime, which spreads the first edges of a node.
    const STRIDE: u64 = 7919;
    let nodes = rows / 2;
    let first_target = move |node: u64, edge: u64| (node + (edge + 1) * STRIDE) % nodes;
    client.load(nodes, |node| put(key(NODES, node, 0), node))?;
    client
        .load(nodes * DEGREE, |n| Change::Mark(key(EDGES, n % nodes, first_target(n % nodes, n / nodes))))?;
    let edges_of = |node| BTreeSet::from_iter((0..DEGREE).map(|edge| first_target(node, edge)));
    let mut edges = Vec::from_iter((0..nodes).map(edges_of));
    Ok(Box::new(move |client| {
        let (node, target) = (skewed(&mut client.random, nodes) * STRIDE % nodes, client.random.below(nodes));
        let targets = &mut edges[node as usize];
        if let Some(&old) = targets.range(target..).next().or(targets.first()) {
            targets.remove(&old);
            client.batch.push(Change::Delete(key(EDGES, node, old)));
        }
        targets.insert(target);
        client.batch.push(Change::Mark(key(EDGES, node, target)));
        client.commit()?;
        for node in [node, target] {
            client.get(key(NODES, node, 0), node)?;
            client.list(group(EDGES, node), Order::Forwards, edges[node as usize].iter().copied())?;
        }
        Ok(())
    }))
}

pub(super) fn ledger(client: &mut Client, rows: u64) -> Result<Step> {
    const LISTED: u64 = 5;
    client.load(rows, |account| put(key(ACCOUNTS, account, 0), 0))?;
    // The stamp of an account counts its postings.
    let mut postings = vec![0u64; rows as usize];
    Ok(Box::new(move |client| {
        let accounts = [skewed(&mut client.random, rows), client.random.below(rows)];
        for account in accounts {
            client.get(key(ACCOUNTS, account, 0), postings[account as usize])?;
        }
        for account in accounts {
            let count = &mut postings[account as usize];
            client.batch.push(put(key(POSTINGS, account, *count), *count));
            *count += 1;
            client.batch.push(put(key(ACCOUNTS, account, 0), *count));
        }
        client.commit()?;
        let newest = (0..postings[accounts[0] as usize]).rev().take(LISTED as usize);
        client.list(group(POSTINGS, accounts[0]), Order::Backwards, newest)
    }))
}
