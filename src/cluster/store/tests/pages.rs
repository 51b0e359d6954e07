//! Pages of any size return all records once, in order.

use super::*;
use std::ops::Range;

#[test]
fn pages_continue_where_the_last_one_ended() {
    let store = open(&SimEnv::new(), 1);
    let mut expected: Vec<Vec<u8>> = (0..60).map(|i| format!("key {i}").into_bytes()).collect();
    for key in &expected {
        create_version(
            &store,
            std::str::from_utf8(key).unwrap(),
            put("a value of thirty bytes' length"),
            None,
        );
    }
    expected.sort_by_key(|key| (crate::ring::Token::of_key(key), key.clone()));
    for (records, bytes) in
        [(1, usize::MAX), (7, usize::MAX), (1000, 100), (1000, 1), (0, 0), (60, usize::MAX)]
    {
        let (mut from, mut keys, mut pages) = (Vec::new(), Vec::new(), 0);
        loop {
            let operation = StoreOperation::Page { keyspace: CAUSAL, from, records, bytes, bodies: true };
            let (page, next) = match store.execute(operation).0 {
                StoreOutcome::Page(page) if page.is_whole() => (page.records, page.next),
                other => panic!("{other:?}"),
            };
            assert!(page.len() <= records.max(1));
            assert!(page.iter().all(|record| values(&record.set) == ["a value of thirty bytes' length"]));
            keys.extend(page.into_iter().map(|record| record.key.to_vec()));
            pages += 1;
            match next {
                Some(next) => from = next,
                None => break,
            }
        }
        assert_eq!(keys, expected);
        let most = if bytes == 100 { 3 } else { records.max(1) };
        if bytes != 1 {
            assert_eq!(pages, 60usize.div_ceil(most), "{records} records, {bytes} bytes");
        }
    }
    assert!(store.page(CAUSAL, &[0xff; 9], 10, 10, true).unwrap().records.is_empty());
    assert!(store.page(LWW, &[], 10, 10, true).unwrap().records.is_empty());
}

#[test]
fn a_node_that_copies_leaves_gets_only_those_that_it_lacks() {
    let (source, copier) = (open(&SimEnv::new(), 1), open(&SimEnv::new(), 2));
    for i in 0..60 {
        create_version(&source, &format!("key {i}"), put("value"), None);
    }
    let leaf_of = |key: &[u8]| (crate::ring::Token::of_key(key).0 >> 48) as u32;
    let parts = [1000..20_000, 30_000..50_000];
    let copied = |digests: [u64; 2], records| {
        let with = |(leaves, digest): (&Range<u32>, u64)| CopiedLeaves { leaves: leaves.clone(), digest };
        let leaves: Vec<CopiedLeaves> = parts.iter().zip(digests).map(with).collect();
        let (mut from, mut all) = (Vec::new(), Vec::new());
        // The requested leaves end before the last leaf, so `page.next` is never `None`. Stop at the end of
        // the requested leaves.
        while from.as_slice() < &50_000u16.to_be_bytes()[..] {
            let page = source.page_of(CAUSAL, &leaves, &from, (records, usize::MAX), true).unwrap();
            assert!(page.is_whole() && page.records.len() <= records);
            all.extend(page.records);
            from = page.next.unwrap();
        }
        all
    };
    let all = copied([0, 0], 7);
    let is_in = |part: &Range<u32>, key: &[u8]| part.contains(&leaf_of(key));
    let expected = (0..60)
        .map(|i| format!("key {i}"))
        .filter(|key| parts.iter().any(|part| is_in(part, key.as_bytes())));
    assert_eq!(all.len(), expected.count());
    assert!(all.iter().all(|record| parts.iter().any(|part| is_in(part, &record.key))));

    let (first, second): (Vec<Record>, Vec<Record>) =
        all.into_iter().partition(|record| is_in(&parts[0], &record.key));
    assert!(first.len() > 5 && second.len() > 5);
    for Record { key, set } in first {
        copier.records.join(CAUSAL, &key, &set, Durability::Buffered, 0).unwrap();
    }
    let sum = super::digests::digests(&copier).unwrap().into_iter().fold(0, u64::wrapping_add);
    assert_eq!(copied([sum, 0], 7), second);
    assert_eq!(copied([sum + 1, 0], 100).len(), copied([0, 0], 100).len());
}

#[test]
fn pages_leave_the_block_cache_to_clients() {
    let store = open(&SimEnv::new(), 1);
    for i in 0..200 {
        create_version(&store, &format!("key {i}"), put(&"compressible ".repeat(50)), None);
    }
    store.db().flush().unwrap();
    let cached = || store.db().stats().cache_bytes;
    let before = cached();
    assert_eq!(store.page(CAUSAL, &[], 1000, usize::MAX, true).unwrap().records.len(), 200);
    // The indexes are cached. They are shorter than one value.
    let paged = cached();
    assert!(paged - before < 650, "{paged}");
    assert!(store.get(CAUSAL, b"key 7", NOW).unwrap().is_some());
    assert!(cached() > paged);
}
