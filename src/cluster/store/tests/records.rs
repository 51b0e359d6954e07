//! The encoding of records: round trips and malformed input.

use super::super::hints::hint_record::{CopyWriter, HintRecord};
use super::super::record::{self, HeadRecord, ReplacedDot};
use super::*;
use crate::Random;
use crate::causality::{Actor, Dot};

fn random_record(random: &mut Random) -> HeadRecord {
    let dot = |random: &mut Random| Dot {
        actor: Actor(random.below(4) * 1_000),
        counter: 1 + random.below(1 << 30),
    };
    let clock = (0..random.below(4)).map(|_| dot(random)).collect();
    let siblings = (0..random.below(5)).map(|_| {
        let expires_at = (random.below(3) == 0).then(|| random.below(1 << 31));
        let sibling = match random.below(4) {
            0 => Sibling::tombstone(dot(random)),
            _ => Sibling::value(
                dot(random),
                vec![random.below(256) as u8; random.below(40) as usize].into(),
                expires_at,
            ),
        };
        Sibling { origin: (random.below(4) == 0).then(|| dot(random)), ..sibling }
    });
    let set = SiblingSet::from_parts(clock, siblings.collect());
    let mut prev: Vec<ReplacedDot> = (0..random.below(4))
        .map(|_| {
            let tombstone = random.below(3) == 0;
            let expires_at = (!tombstone && random.below(2) == 0).then(|| random.below(1 << 40));
            ReplacedDot { dot: dot(random), tombstone, expires_at }
        })
        .collect();
    prev.sort_by_key(|replaced| replaced.dot);
    prev.dedup_by_key(|replaced| replaced.dot);
    HeadRecord { set, prev }
}

fn bytes_of(record: &HeadRecord) -> Vec<u8> {
    let mut bytes = Vec::new();
    record::encode(&mut bytes, &record.set, &record.prev, |_| false);
    bytes
}

#[test]
fn records_round_trip_and_have_one_encoding() {
    let mut random = Random::new(1);
    for _ in 0..3000 {
        let record = random_record(&mut random);
        let bytes = Slice::from(bytes_of(&record));
        let decoded = HeadRecord::decode(&bytes).unwrap();
        assert_eq!(decoded, record);
        assert_eq!(bytes_of(&decoded), *bytes);
        let mut separate = Vec::new();
        record::encode(&mut separate, &record.set, &record.prev, |sibling| sibling.dot.counter % 2 == 0);
        let decoded = HeadRecord::decode(&Slice::from(separate)).unwrap();
        for (mine, theirs) in decoded.set.siblings().iter().zip(record.set.siblings()) {
            assert_eq!(mine.bytes(), theirs.bytes().filter(|_| theirs.dot.counter % 2 != 0));
        }
    }
}

#[test]
fn truncated_and_extended_records_are_rejected() {
    let mut random = Random::new(2);
    for _ in 0..300 {
        let mut bytes = bytes_of(&random_record(&mut random));
        for cut in 0..bytes.len() {
            assert!(HeadRecord::decode(&Slice::copy_from(&bytes[..cut])).is_err(), "{cut} of {bytes:?}");
        }
        bytes.push(0);
        assert!(HeadRecord::decode(&Slice::from(bytes)).is_err());
    }
}

#[test]
fn damaged_and_random_bytes_never_panic() {
    let mut random = Random::new(3);
    for _ in 0..300 {
        let bytes = bytes_of(&random_record(&mut random));
        for at in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[at / 8] ^= 1 << (at % 8);
            let flipped = Slice::from(flipped);
            if let Ok(record) = HeadRecord::decode(&flipped) {
                assert_eq!(bytes_of_read(&record), *flipped, "what is read has one form");
            }
        }
    }
    for _ in 0..20_000 {
        let mut noise: Vec<u8> = (0..random.below(60)).map(|_| random.below(256) as u8).collect();
        noise.insert(0, 1);
        let _ = HeadRecord::decode(&Slice::from(noise.clone()));
        let _ = HintRecord::decode(&Slice::from(noise));
    }
    let many = [&[1u8][..], &[0xff; 9], &[1], &[0; 40]].concat();
    assert!(HeadRecord::decode(&Slice::from(many)).is_err(), "a count that there is no room for");
}

/// Encodes a decoded record again. Values that were stored separately stay separate.
fn bytes_of_read(record: &HeadRecord) -> Vec<u8> {
    let mut bytes = Vec::new();
    record::encode(&mut bytes, &record.set, &record.prev, |sibling| sibling.bytes().is_none());
    bytes
}

#[test]
fn the_layout_of_version_1_stays_as_it_is() {
    let (a, b) = (Actor(0x0a), Actor(0x0b));
    let set = SiblingSet::from_parts(
        [Dot { actor: a, counter: 5 }, Dot { actor: b, counter: 6 }].into_iter().collect(),
        vec![
            Sibling::value(Dot { actor: a, counter: 5 }, "v".into(), Some(300)),
            Sibling::tombstone(Dot { actor: b, counter: 6 }),
        ],
    );
    let replaced = Dot { actor: Actor(1), counter: 3 };
    let prev = vec![ReplacedDot { dot: replaced, tombstone: true, expires_at: None }];
    let mut expected = vec![1, 3];
    for actor in [1u64, 0x0a, 0x0b] {
        expected.extend(actor.to_le_bytes());
    }
    expected.extend([&[2, 1, 5, 0, 0, 0, 0, 0, 0, 0][..], &[2, 6, 0, 0, 0, 0, 0, 0, 0]].concat());
    expected.extend(
        [&[2, 2, 1, 5, 0, 0, 0, 0, 0, 0, 0, 0xac, 2][..], &xxhash_rust::xxh3::xxh3_64(b"v").to_le_bytes()]
            .concat(),
    );
    expected.extend([1, b'v', 1, 2, 6, 0, 0, 0, 0, 0, 0, 0]);
    expected.extend([1, 1, 0, 3, 0, 0, 0, 0, 0, 0, 0]);
    assert_eq!(bytes_of(&HeadRecord { set, prev }), expected);
}

#[test]
fn hints_round_trip() {
    let mut random = Random::new(4);
    for _ in 0..1000 {
        let hint = HintRecord {
            stamp: random.below(1 << 31),
            millis: NOW,
            marker: random.below(2) == 0,
            writer: (random.below(2) == 0)
                .then(|| CopyWriter { store: Actor(random.below(9)), actor: Actor(random.below(9)) }),
            copy: random_record(&mut random).set,
        };
        let bytes = Slice::from(hint.encode());
        assert_eq!(HintRecord::decode(&bytes).unwrap(), hint);
        for cut in 0..bytes.len() {
            if let Ok(read) = HintRecord::decode(&bytes.slice(..cut)) {
                panic!("{cut} bytes were read as {read:?}");
            }
        }
    }
}
