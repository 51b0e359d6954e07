//! Tests of gaps: which readers may use them, and how puts cut them.

use super::*;
use esker_table::Kind;
use std::sync::mpsc::channel;

fn found(start: &str, end: &str, steps: u64, seqno: SeqNo) -> (Vec<u8>, Vec<u8>, u64, SeqNo) {
    (start.into(), end.into(), steps, seqno)
}

fn keep(gaps: &Gaps, (start, end, steps, seqno): (Vec<u8>, Vec<u8>, u64, SeqNo)) {
    gaps.keep(&FoundGap { start: &start, end: &end, steps, seqno, millis: 0, generation: 0 });
}

fn around(gaps: &Gaps, key: &str, seqno: SeqNo) -> Option<(String, String)> {
    let list = gaps.list()?;
    let text = |key: &[u8]| String::from_utf8_lossy(key).into_owned();
    list.around(key.as_bytes(), seqno, 0, 0, &mut 0).map(|(start, end)| (text(start), text(end)))
}

fn gap(start: &str, end: &str) -> Option<(String, String)> {
    Some((start.to_owned(), end.to_owned()))
}

fn note_put(gaps: &Gaps, key: &[u8]) {
    gaps.note_puts(&[(key, Trailer::new(1, esker_table::Kind::Put), b"")]);
}

#[test]
fn neighbours_are_passed_as_one_by_those_who_know_both() {
    let gaps = Gaps::new();
    assert_eq!(around(&gaps, "b", 100), None);
    keep(&gaps, found("b", "e", 1000, 10));
    keep(&gaps, found("e", "g", 20, 20));
    assert_eq!(around(&gaps, "b", 20), gap("b", "g"));
    assert_eq!(around(&gaps, "f", 20), gap("b", "g"));
    assert_eq!(around(&gaps, "c", 19), gap("b", "e"));
    assert_eq!((around(&gaps, "f", 19), around(&gaps, "c", 9)), (None, None));
    assert_eq!((around(&gaps, "a", 20), around(&gaps, "g", 20)), (None, None));
    // A later gap that hides as many entries as the gaps before it absorbs them.
    keep(&gaps, found("g", "k", 1020, 30));
    assert_eq!(gaps.list().unwrap().gaps.len(), 1);
    assert_eq!((around(&gaps, "c", 30), around(&gaps, "c", 29)), (gap("b", "k"), None));
}

#[test]
fn a_put_cuts_the_gap_around_it_and_many_forget_it() {
    let gaps = Gaps::new();
    keep(&gaps, found("b", "k", 3 * STEPS_PER_CUT, 10));
    note_put(&gaps, b"a");
    note_put(&gaps, b"k");
    assert_eq!(around(&gaps, "b", 10), gap("b", "k"));
    note_put(&gaps, b"d");
    assert_eq!((around(&gaps, "c", 10), around(&gaps, "d", 10)), (gap("b", "d"), None));
    assert_eq!(around(&gaps, "e", 10), gap("d\0", "k"));
    note_put(&gaps, b"b");
    assert_eq!((around(&gaps, "b", 10), around(&gaps, "c", 10)), (None, gap("b\0", "d")));
    note_put(&gaps, b"c");
    assert!(around(&gaps, "b\0\0", 10).is_some());
    note_put(&gaps, b"b\0\0");
    assert_eq!(around(&gaps, "b\0", 10), None, "this was one put too many");
    assert!(around(&gaps, "e", 10).is_some(), "what lies apart is cut by other puts");
}

#[test]
fn the_least_are_forgotten_when_there_are_many() {
    let gaps = Gaps::new();
    for i in 0..2 * MAX_GAPS as u64 {
        keep(&gaps, found(&format!("{i:03}"), &format!("{i:03}x"), 1000 - i, 10));
    }
    let list = gaps.list().unwrap();
    assert_eq!(list.gaps.len(), MAX_GAPS);
    assert!(list.gaps.is_sorted_by_key(|gap| gap.start.clone()));
    assert!(around(&gaps, "000", 10).is_some() && around(&gaps, "300", 10).is_none());
    // A gap that readers find repeatedly is eventually accepted.
    let tries = (1..).find(|_| {
        keep(&gaps, found("x", "y", 100, 10));
        around(&gaps, "x", 10).is_some()
    });
    assert!((2..20).contains(&tries.unwrap()), "{tries:?}");
}

#[test]
fn what_puts_left_of_a_gap_makes_room_for_others() {
    let gaps = Gaps::new();
    keep(&gaps, found("a", "b", 1_000_000, 10));
    (0..2 * MAX_GAPS).for_each(|i| note_put(&gaps, format!("a{i:03}").as_bytes()));
    assert!(around(&gaps, "a999", 10).is_some());
    keep(&gaps, found("x", "y", 20, 10));
    assert!(around(&gaps, "x", 10).is_some());
}

#[test]
fn a_gap_is_confirmed_by_the_reader_that_has_shown_it() {
    let gaps = &Gaps::new();
    std::thread::scope(|scope| {
        // Publishes a gap from `a` to `end`. The returned function confirms it.
        let begin = |end: &'static [u8], seqno| {
            let ((shown, is_shown), (go, may_go)) = (channel(), channel::<()>());
            let look = move || {
                let _ = shown.send(());
                let _ = may_go.recv();
                None::<&Arc<Memtable>>
            };
            let found = FoundGap { start: b"a", end, steps: 20, seqno, millis: 0, generation: 0 };
            let reader = scope.spawn(move || gaps.learn(&found, (0, seqno), std::iter::from_fn(look)));
            let _ = is_shown.recv();
            move || {
                drop(go);
                reader.join().unwrap();
            }
        };
        let first = begin(b"c", 5);
        gaps.forget(6);
        let second = begin(b"d", 6);
        first();
        let third = begin(b"e", 6);
        second();
        assert_eq!(around(gaps, "d", 9), None, "the third reader has not looked yet");
        assert_eq!(around(gaps, "c", 9), gap("a", "d"));
        third();
    });
}

#[test]
fn what_a_reader_missed_is_no_gap() {
    let memtable = Arc::new(Memtable::new(1 << 20));
    let gaps = Arc::new(Gaps::new());
    let link = gaps.link(&memtable);
    let put = |key: &[u8], seqno, kind| {
        memtable.insert(key, Trailer::new(seqno, kind), b"");
    };
    let learn = |start: &str, end: &str, seqno| {
        let found = FoundGap {
            start: start.as_bytes(),
            end: end.as_bytes(),
            steps: 20,
            seqno,
            millis: 0,
            generation: 0,
        };
        link.learn(&found, seqno, std::iter::once(&memtable));
    };
    put(b"c", 1, Kind::Put);
    put(b"c", 2, Kind::Delete);
    put(b"d", 3, Kind::Put);
    // A reader at 2 does not see `d`, and must not record a gap there.
    learn("a", "f", 2);
    assert_eq!(around(&gaps, "c", 9), None);
    learn("a", "d", 2);
    assert_eq!(around(&gaps, "c", 9), gap("a", "d"));
    put(b"c", 4, Kind::Put);
    assert_eq!(around(&gaps, "c", 9), None);
    // A reader whose memtable is no longer the active one does not know about later puts.
    put(b"d", 5, Kind::Delete);
    put(b"c", 6, Kind::Delete);
    let next = Memtable::new(1 << 10);
    gaps.link(&next);
    gaps.forget(6);
    learn("a", "f", 7);
    assert_eq!(around(&gaps, "c", 9), None);
}

#[test]
fn a_gap_from_before_an_ingestion_comes_too_late() {
    let memtable = Arc::new(Memtable::new(1 << 10));
    let gaps = Arc::new(Gaps::new());
    let link = gaps.link(&memtable);
    let learn = |seqno| {
        let found = FoundGap { start: b"a", end: b"f", steps: 20, seqno, millis: 0, generation: 0 };
        link.learn(&found, seqno, std::iter::once(&memtable));
    };
    learn(5);
    assert!(around(&gaps, "c", 9).is_some());
    gaps.forget(7);
    assert!(around(&gaps, "c", 9).is_none());
    learn(6);
    assert!(around(&gaps, "c", 9).is_none());
    learn(7);
    assert!(around(&gaps, "c", 9).is_some());
}
