//! The decoders of a table's parts, for fuzzing. They accept any bytes.
//!
//! This module is not part of the format. [`block()`] also calls every accessor, and [`range_tombstones`]
//! also encodes the result again. Both panic if two results contradict each other. An error is a correct
//! result for damaged bytes.

use crate::block::Block;
use crate::body::Whole;
use crate::codec::BlockCodec;
use crate::dict::{Dict, Rows};
use esker_table::key::MAX_SEQNO;
use esker_table::layout::pieces::{MAX_BODY, Pieces};
use esker_table::layout::sections::Sections;
use esker_table::layout::stored::Storage;
use esker_table::layout::{stored, tombstones};
use esker_table::{LookupKey, Mapped, Result, Run, Slice, Trailer};
use std::sync::LazyLock;

/// Decodes the body of a block, reads every entry, and searches for `probe`. Returns the number of entries.
///
/// # Errors
/// `Corruption`.
pub fn block(body: &[u8], probe: &[u8]) -> Result<usize> {
    let block = Block::parse(body, 0)?;
    let sound = block.check();
    let mut keys = Vec::new();
    for i in 0..block.len() {
        let key = block.key_vec(i);
        let value = block.value(i);
        assert!(sound.is_err() || (key.is_ok() && value.is_some()), "a sound block has entry {i}");
        if let (Some(value), Some(range)) = (value, block.value_range(i)) {
            assert_eq!(value, &body[range]);
        }
        if let Ok(key) = key {
            assert_eq!(block.key_len(i), Some(key.len()));
            assert!(sound.is_err() || block.is_key(i, &key) == Some(true), "entry {i} has its own key");
            keys.push((key, block.trailer(i)));
        }
    }
    for probe in keys.iter().map(|(key, trailer)| (key.as_slice(), *trailer)).chain([(probe, Trailer::FIRST)])
    {
        assert!(block.lower_bound(probe.0, probe.1).is_none_or(|at| at <= block.len()));
        assert!(block.floor(probe.0, probe.1).is_none_or(|at| at < block.len()));
    }
    let mut run = Run::new();
    run.begin(Slice::copy_from(body));
    let filled = block.fill(0, block.len(), &mut run, usize::MAX);
    sound?;
    assert_eq!(filled, Some(block.len()), "a sound block fills a run");
    for (i, (key, trailer)) in keys.iter().enumerate() {
        assert_eq!((run.key(i), run.trailer(i), Some(run.value(i))), (&key[..], *trailer, block.value(i)));
    }
    let order = |a: &(Vec<u8>, Trailer), b: &(Vec<u8>, Trailer)| (&a.0, b.1) < (&b.0, a.1);
    if keys.windows(2).all(|pair| order(&pair[0], &pair[1])) {
        for (i, (key, trailer)) in keys.iter().enumerate() {
            assert_eq!(
                block.lower_bound(key, *trailer),
                Some(i),
                "entry {i} of a sound and sorted block is found"
            );
        }
    }
    Ok(block.len())
}

/// Reads a body of rows in every way, and searches for `probe`. Does nothing if the bytes do not begin as
/// such a body.
pub fn rows(body: &[u8], probe: &[u8]) {
    let Some(rows) = Rows::parse(body) else { return };
    let (shared, mut all, mut one) = (Slice::copy_from(body), Run::new(), Run::new());
    let look_up = |key: &[u8], trailer| {
        let (at, hit) = rows.search(key, trailer)?;
        assert!(at <= rows.len());
        Some((at, rows.values().get(Whole { bytes: shared.clone(), at: 0 }, hit?.value).ok()?))
    };
    look_up(probe, Trailer::FIRST);
    let is_sound = rows.fill(&shared, 0, rows.len(), &mut all).and_then(|()| rows.check(&all)).is_some();
    let is_sorted =
        (1..all.len()).all(|i| (all.key(i - 1), all.trailer(i)) < (all.key(i), all.trailer(i - 1)));
    for i in 0..rows.len() {
        let filled = rows.fill(&shared, i, i + 1, &mut one);
        if is_sound && is_sorted {
            assert!(filled.is_some(), "a sound block has entry {i}");
            assert_eq!(
                (one.key(0), one.trailer(0), one.value(0)),
                (all.key(i), all.trailer(i), all.value(i))
            );
            let found = look_up(all.key(i), all.trailer(i));
            assert_eq!(found, only_value(&rows, &mut one).map(|value| (i, value)));
        }
    }
}

/// Looks `probe` up in a body of `dict`, as a whole and in pieces. A codec that read bytes which it has not
/// loaded would give two answers.
pub fn pieces(body: &[u8], probe: &[u8]) {
    let mut sealed = Vec::new();
    if !stored::seal_as(body, Storage::InPieces, true, &mut sealed).is_in_pieces() {
        return;
    }
    let payload = &sealed[..sealed.len() - stored::FRAME];
    let mut run = Run::new();
    let shared = Slice::copy_from(body);
    let filled = Rows::parse(body).and_then(|rows| rows.fill(&shared, 0, rows.len(), &mut run));
    let keys = (0..filled.map_or(0, |()| run.len())).map(|i| run.key(i));
    for key in keys.chain([probe]) {
        let key = LookupKey::new(key, MAX_SEQNO);
        let whole = Dict::get(Whole { bytes: shared.clone(), at: 0 }, &key).ok();
        // The thread's copy must not have the right bytes from the last lookup.
        scramble_copy();
        let in_pieces = Pieces::with(Mapped::new(payload), 0, |body| Dict::get(body, &key)).ok();
        assert_eq!(format!("{whole:?}"), format!("{in_pieces:?}"));
    }
}

fn scramble_copy() {
    static OTHER: LazyLock<Vec<u8>> = LazyLock::new(|| {
        let mut sealed = Vec::new();
        stored::seal_as(&[0x55; MAX_BODY], Storage::InPieces, true, &mut sealed);
        sealed[..sealed.len() - stored::FRAME].to_vec()
    });
    let loaded = Pieces::with(Mapped::new(&OTHER), 0, |mut body| body.load(0..MAX_BODY).map(drop));
    assert!(loaded.is_ok());
}

/// The value of a run with one entry. Decoding it at once and on demand must agree.
fn only_value(rows: &Rows<'_>, run: &mut Run) -> Option<Slice> {
    rows.finish_values(run, true, 0)?;
    let on_demand = run.is_coded().then(|| run.decode(0).ok().map(|()| Slice::copy_from(run.decoded())));
    let at_once = rows.finish_values(run, false, 0).map(|()| run.value_slice(0));
    assert!(on_demand.is_none_or(|value| value == at_once));
    at_once
}

/// Decodes a stored block, with compression and checksum. Returns the length of its body.
///
/// # Errors
/// `Corruption` or `Unsupported`.
pub fn stored_block(bytes: &[u8]) -> Result<usize> {
    stored::check(bytes, 0)?;
    stored::check_pieces(bytes, 0)?;
    Ok(stored::body(Slice::copy_from(bytes), 0)?.len())
}

/// Decodes the body of a block with range tombstones. Returns their number.
///
/// # Errors
/// `Corruption`.
pub fn range_tombstones(body: &[u8]) -> Result<usize> {
    let decoded = tombstones::decode(body, 0)?;
    let all: Vec<_> = decoded.iter().collect();
    let mut again = Vec::new();
    tombstones::encode(&all, &mut again);
    assert_eq!(tombstones::decode(&again, 0)?.iter().collect::<Vec<_>>(), all);
    Ok(all.len())
}

/// Decodes the body of a section table.
///
/// # Errors
/// `Corruption`.
pub fn sections(body: &[u8]) -> Result<()> {
    Sections::decode(body, 0).map(drop)
}
