//! Looks for the keys of a closed store in the heap of this process.

use crate::{DIR, builder, fill};
use esker::encryption::MasterKey;
use esker::layers::random::Random;
use esker::testing::SimEnv;
use ring::{aead, hkdf};
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;

/// The test holds keys only in arrays, which lie on its stack.
type Key = [u8; 32];

/// The allocator overwrites the beginning of a freed block.
const OVERWRITTEN: usize = 16;

/// Searches the mapping that has the small allocations of this thread, also the freed ones.
fn is_in_heap(secret: &[u8]) -> bool {
    let maps = fs::read_to_string("/proc/self/maps").unwrap();
    let range = |line: &str| {
        let mut bounds = line.split(['-', ' ']).map(|digits| u64::from_str_radix(digits, 16).unwrap());
        bounds.next().unwrap()..bounds.next().unwrap()
    };
    let probe = Vec::<u8>::with_capacity(2048);
    let heap = maps.lines().map(range).find(|range| range.contains(&(probe.as_ptr() as u64))).unwrap();
    let memory = File::open("/proc/self/mem").unwrap();
    let mut part = [0; 64 << 10];
    heap.clone().step_by(part.len() - secret.len()).any(|address| {
        let len = part.len().min((heap.end - address) as usize);
        let len = memory.read_at(&mut part[..len], address).unwrap_or(0);
        memchr::memmem::find(&part[..len], &secret[OVERWRITTEN..]).is_some()
    })
}

/// Decrypts as `encryption/FORMAT.md` says, and returns the key at the end of the text.
fn last_key_in(encrypted: &[u8], secret: &Key, context: &[&[u8]]) -> Key {
    let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, &[]).extract(secret);
    let cipher = aead::LessSafeKey::new(extracted.expand(context, &aead::AES_256_GCM).unwrap().into());
    let bytes = &mut [0; 256][..encrypted.len()];
    bytes.copy_from_slice(encrypted);
    let nonce = aead::Nonce::assume_unique_for_key([0; aead::NONCE_LEN]);
    *cipher.open_in_place(nonce, aead::Aad::empty(), bytes).unwrap().last_chunk().unwrap()
}

fn current_data_key(env: &SimEnv, master: &Key) -> Key {
    let text = String::from_utf8(env.read_file(format!("{DIR}/KEYS")).unwrap()).unwrap();
    let field = |word: &str| -> Vec<u8> {
        let digits = text.lines().find_map(|line| line.strip_prefix(word)).unwrap();
        (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
    };
    let wrapped = field("key ");
    let (salt, encrypted) = wrapped.split_at(16);
    let list_key = last_key_in(encrypted, master, &[b"ESKERKEY", salt]);
    last_key_in(&field("list "), &list_key, &[b"ESKERLST"])
}

#[test]
fn a_closed_store_leaves_no_keys_in_the_heap() {
    let mut random = Random::new(79);
    let master: Key = std::array::from_fn(|_| random.next_u64() as u8);
    let mut digits = [0; 64];
    for (mut pair, byte) in digits.chunks_mut(2).zip(master) {
        write!(pair, "{byte:02x}").unwrap();
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, digits.as_slice()).unwrap();
    let key = MasterKey::from_file(&file).unwrap();
    assert!(!is_in_heap(&digits), "the content of the file");

    let env = SimEnv::new();
    let db = builder(&env).encryption_key(key.clone()).open(DIR).unwrap();
    fill(&db);
    let retired = current_data_key(&env, &master);
    db.change_key(key).unwrap();
    db.retire_keys().unwrap();
    let current = current_data_key(&env, &master);
    assert!(is_in_heap(&current), "the search finds a key that is in use");
    db.close().unwrap();
    assert_eq!([&master, &retired, &current].map(|key| is_in_heap(key)), [false; 3]);
}
