//! The memory of a decoded message must not grow with the lengths that it claims.

use crate::ALONE;
use esker::layers::random::Random;
use esker_cluster::message::encoding::testing::{KINDS, envelope};
use esker_cluster::message::encoding::{decode, encode};
use esker_table::codec::checksum::crc32c;
use esker_tests::counting::{Counting, held};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

const CHECKSUM_TAG: u8 = 0x7d;

/// Appends the checksum of a message to it.
fn sealed(mut message: Vec<u8>) -> Vec<u8> {
    let crc = crc32c(&message);
    message.push(CHECKSUM_TAG);
    message.extend_from_slice(&crc.to_le_bytes());
    message
}

/// The message of this kind that belongs to a seed, without its checksum.
fn message(kind: u64, seed: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(&envelope(kind, seed), &mut bytes);
    bytes.truncate(bytes.len() - 5);
    bytes
}

#[test]
fn reading_a_message_takes_a_small_multiple_of_its_bytes() {
    let _alone = ALONE.lock();
    // A page answer (field 13) whose page (field 3) has 65,536 of the shortest records: an empty key and an
    // empty set.
    let mut dense = vec![0x6a, 0x84, 0x80, 0x10, 0x1a, 0x80, 0x80, 0x10];
    dense.extend_from_slice(&[0x0a, 2, 0x12, 0].repeat(65_536));
    let dense = sealed(dense);
    let taken = held(|| assert!(decode(&dense).is_ok()));
    println!("{taken} bytes for a page of {}", dense.len());
    assert!(taken < 40 * dense.len());
    // Records of two bytes lack their set.
    let mut lying = vec![0x6a, 0x84, 0x80, 0x08, 0x1a, 0x80, 0x80, 0x08];
    lying.extend_from_slice(&[0x0a, 0].repeat(65_536));
    let lying = sealed(lying);
    assert!(held(|| assert!(decode(&lying).is_err())) < 64 * lying.len());
    let mut random = Random::new(5);
    let mut most = 0;
    for kind in 0..KINDS {
        for round in 0..400 {
            let mut changed = message(kind, round % 20);
            // Writes a large number at a random place, where it can hit a length.
            let at = random.index(changed.len());
            let lie = [&b"\xff\xff\xff\xff\x0f"[..], b"\xff\xff\xff\x1f", b"\xff\xff\x03", b"\xff\x07"]
                [random.index(4)];
            changed.splice(at..at + random.index(2), lie.iter().copied());
            let changed = sealed(changed);
            let taken = held(|| drop(decode(&changed)));
            assert!(taken < 64 * changed.len() + 1024, "{taken} bytes for {} of kind {kind}", changed.len());
            most = most.max(taken);
        }
    }
    println!("{most} bytes for a message that lies, at most");
}
