//! The memory of a decoded message must not grow with the lengths that it claims.

use crate::ALONE;
use esker::random::Random;
use esker_cluster::message::Message;
use esker_cluster::message::encoding::testing::{KINDS, envelope};
use esker_cluster::message::encoding::{decode, encode};
use esker_table::codec::checksum::crc32c;
use esker_tests::counting::{Counting, held};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Appends the checksum of a message to it.
fn sealed(mut message: Vec<u8>) -> Vec<u8> {
    let crc = crc32c(&message);
    message.extend_from_slice(&crc.to_le_bytes());
    message
}

/// The message of this kind that belongs to a seed, without its checksum.
fn message(kind: u64, seed: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(&envelope(kind, seed), &mut bytes);
    bytes.truncate(bytes.len() - 4);
    bytes
}

#[test]
fn reading_a_message_takes_a_small_multiple_of_its_bytes() {
    let _alone = ALONE.lock();
    // The densest message there is: records of three bytes, each with an empty key and an empty set.
    let page = (0..KINDS).find(|&kind| matches!(envelope(kind, 0).message, Message::PageAnswer { .. }));
    let mut dense = message(page.unwrap(), 0);
    dense.truncate(6);
    dense.extend_from_slice(&[0; 16 + 8 + 1 + 3]);
    dense.extend_from_slice(&[0x80, 0x80, 4]);
    dense.extend_from_slice(&[0; 65_536 * 3 + 3]);
    let dense = sealed(dense);
    let taken = held(|| assert!(decode(&dense).is_ok()));
    println!("{taken} bytes for a page of {}", dense.len());
    assert!(taken < 40 * dense.len());
    let mut random = Random::new(5);
    let mut most = 0;
    for kind in 0..KINDS {
        for round in 0..400 {
            let mut changed = message(kind, round % 20);
            // Writes a large number at a random place after the header, where it can hit a length or a count.
            let at = 30 + random.index(changed.len() - 30);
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
