//! How the number of copies or the conflict mode of a keyspace changes.
//!
//! The ring lists the nodes of each partition in a *row*, and a keyspace with n copies is stored on the first
//! n nodes of each row. So changing n only adds or removes copies. All other copies stay where they are:
//!
//! ```text
//!   state                   reads and writes need quorums of    the next step waits until
//!   new replicas copy       the old copies                      each one has copied the keyspace
//!   both numbers count      the old and the new copies          all members know this, and have compared their data
//!   the change has ended    the new copies
//! ```
//! A change to fewer copies begins in the second state. This is like a member that
//! [leaves](super::shrinking), and safe for the same reasons. Until the end, an operator can cancel the
//! change by asking for the previous number.
//!
//! Between causal and last-write-wins, the conflict mode changes at once. Until all members know the new
//! mode, concurrent writes may be resolved by either mode.
//!
//! A change to or from linearizable also goes through the second state. In that state the keyspace *pauses*:
//! nodes queue the requests for it. Each node compares its data only after its earlier requests have ended.
//! So no request of the old mode overlaps one of the new mode, and the new mode begins on replicas that have
//! every acknowledged write. Asking for the previous mode cancels the change. So does the leader if a member
//! stays down or the change stalls, because the pause might never end.

use super::other_states::OtherStates;
use crate::causality::ConflictMode;
use crate::ring::MAX_REPLICAS;
use crate::state::{ClusterState, Resize};
use crate::store::KeyspaceDefinition;

/// A step of a change that has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The new replicas begin to count towards quorums, together with the old ones.
    Move,
    /// The change ends: from now on, only the new number of copies applies.
    End,
    /// The pause ends, and the keyspace keeps its mode.
    Resume,
}

impl Step {
    /// The step that is possible now.
    pub(super) fn next(state: &ClusterState, known: &OtherStates) -> Option<Step> {
        if state.resize?.is_pause() && known.is_held_up {
            return Some(Step::Resume);
        }
        let resize = state.resize.filter(|_| known.may_resize() && known.has_moved)?;
        Some(if resize.is_copying { Step::Move } else { Step::End })
    }

    /// Applies this step. Returns the new state and a message for the operator, or `None` if the step is not
    /// possible.
    pub(super) fn apply(self, mut state: ClusterState) -> Option<(ClusterState, String)> {
        let resize = state.resize.as_mut().filter(|resize| resize.is_copying == (self == Step::Move))?;
        let at = state.keyspaces.iter().position(|keyspace| keyspace.id == resize.keyspace)?;
        let keyspace = &mut state.keyspaces[at];
        let name = &keyspace.name;
        let what = match self {
            Step::Move => {
                std::mem::swap(&mut keyspace.replicas, &mut resize.other_replicas);
                resize.is_copying = false;
                format!("the new replicas of the keyspace `{name}` have copied it, and count from now on")
            }
            Step::End => {
                let mut what = format!("the keyspace `{name}` has {} copies of each key", keyspace.replicas);
                if let Some(mode) = resize.next_mode {
                    keyspace.mode = mode;
                    what += ", and resolves concurrent writes by another rule from now on";
                }
                end(&mut state)?;
                what
            }
            Step::Resume => {
                let mode = keyspace.mode;
                set_mode(&mut state, at, mode) + ", because a member is down or the change makes no progress"
            }
        };
        Some((state, what))
    }
}

/// Applies an operator's request for another mode or number of copies to the keyspace `name`. Returns the new
/// state and a message for the operator. Returns `None` if nothing changes, or if another change of the ring
/// is under way.
pub(super) fn change(
    mut state: ClusterState,
    name: &str,
    mode: Option<ConflictMode>,
    replicas: Option<u8>,
) -> Option<(ClusterState, String)> {
    let at = state.keyspaces.iter().position(|keyspace| keyspace.name == name)?;
    let is_blocked = |replicas| !state.can_resize(&state.keyspaces[at], replicas);
    let is_other_change =
        state.is_changing() && state.resize.is_none_or(|resize| resize.keyspace != state.keyspaces[at].id);
    if replicas.is_some_and(is_blocked)
        || is_other_change && mode.is_some_and(|mode| needs_pause(&state, at, mode))
    {
        return None;
    }
    let mut said = Vec::new();
    if let Some(replicas) = replicas {
        said.extend(set_replicas(&mut state, at, replicas.clamp(1, MAX_REPLICAS as u8)));
    }
    if let Some(mode) = mode.filter(|mode| *mode != state.next_mode(&state.keyspaces[at])) {
        said.push(set_mode(&mut state, at, mode));
    }
    (!said.is_empty()).then(|| (state, said.join("; ")))
}

/// Whether `state.keyspaces[at]` must pause its requests before it can switch to `mode`.
fn needs_pause(state: &ClusterState, at: usize, mode: ConflictMode) -> bool {
    let [is, will_be] = [state.keyspaces[at].mode, mode].map(|mode| mode == ConflictMode::Linearizable);
    is != will_be && state.ring.is_some() && state.members.len() > 1
}

/// Changes the mode of the keyspace at this index: at once, or by starting a pause. Asking for the current
/// mode cancels a pending change.
fn set_mode(state: &mut ClusterState, at: usize, mode: ConflictMode) -> String {
    let KeyspaceDefinition { id, name, mode: before, replicas } = state.keyspaces[at].clone();
    if needs_pause(state, at, mode) {
        let same_copies =
            Resize { keyspace: id, other_replicas: replicas, is_copying: false, next_mode: None };
        state.resize.get_or_insert(same_copies).next_mode = Some(mode);
        return format!(
            "the keyspace `{name}` gets another conflict mode once its replicas have compared it"
        );
    }
    state.keyspaces[at].mode = mode;
    if let Some(resize) = state.resize.take_if(|resize| resize.keyspace == id) {
        state.resize = (resize.other_replicas != replicas).then_some(Resize { next_mode: None, ..resize });
    }
    if mode == before {
        format!("the keyspace `{name}` keeps its conflict mode")
    } else {
        format!("the keyspace `{name}` resolves concurrent writes by another rule from now on")
    }
}

/// Starts changing the number of copies of `state.keyspaces[at]` to `replicas`, or cancels such a change.
fn set_replicas(state: &mut ClusterState, at: usize, replicas: u8) -> Option<String> {
    let (is_changing, resizing) = (state.is_changing(), state.resizing(&state.keyspaces[at]));
    let keyspace = &mut state.keyspaces[at];
    let (id, before) = (keyspace.id, keyspace.replicas);
    if let Some((previous, _)) = resizing {
        if replicas != previous {
            return None;
        }
        let what = format!("the keyspace `{}` keeps {previous} copies of each key", keyspace.name);
        return take_back(state).map(|()| what);
    }
    if replicas == before || is_changing {
        return None;
    }
    let what = format!("the keyspace `{}` changes from {before} to {replicas} copies", keyspace.name);
    if state.ring.is_none() {
        // There is no data yet.
        keyspace.replicas = replicas;
        return end(state).map(|()| what);
    }
    let is_copying = replicas > before;
    if !is_copying {
        keyspace.replicas = replicas;
    }
    let other_replicas = if is_copying { replicas } else { before };
    state.resize = Some(Resize { keyspace: id, other_replicas, is_copying, next_mode: None });
    fit_ring(state, state.replicas.max(replicas)).map(|()| what)
}

/// Cancels the resize that is in progress, if there is one.
pub(super) fn take_back(state: &mut ClusterState) -> Option<()> {
    let Some(resize) = state.resize else { return Some(()) };
    if !resize.is_copying {
        state.keyspaces.iter_mut().find(|keyspace| keyspace.id == resize.keyspace)?.replicas =
            resize.other_replicas;
    }
    end(state)
}

/// Ends the resize, and trims the ring's rows to the highest number of copies that any keyspace has.
fn end(state: &mut ClusterState) -> Option<()> {
    state.resize = None;
    let most = state.keyspaces.iter().map(|keyspace| keyspace.replicas).max()?;
    fit_ring(state, most)
}

/// Resizes the ring so that each row (the node list of one partition) holds `replicas` nodes.
pub(super) fn fit_ring(state: &mut ClusterState, replicas: u8) -> Option<()> {
    if replicas != state.replicas {
        state.replicas = replicas;
        if let Some(ring) = &mut state.ring {
            *ring = ring.with_replicas(usize::from(replicas)).ok()?;
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::super::shrinking::tests::state;
    use super::*;
    use crate::id::NodeId;
    use crate::ring::Partition;
    use crate::store::{KeyspaceId, LEAVES};

    fn known() -> OtherStates {
        OtherStates { all_in_step: true, has_moved: true, ..OtherStates::default() }
    }

    /// A cluster with five members. The keyspace `default` has three copies, and `other` has two.
    fn two_keyspaces() -> ClusterState {
        let mut state = state(5);
        let (name, mode) = ("other".to_owned(), ConflictMode::Causal);
        state.keyspaces.push(KeyspaceDefinition { id: KeyspaceId(7), name, mode, replicas: 2 });
        state
    }

    /// The nodes that store each partition of a keyspace.
    fn rows(state: &ClusterState, at: usize) -> Vec<Vec<NodeId>> {
        let (ring, replicas) = (state.ring.as_ref().unwrap(), usize::from(state.keyspaces[at].replicas));
        (0..state.partitions).map(|p| ring.preference_list(Partition(p)).take(replicas).collect()).collect()
    }

    fn end(mut state: ClusterState) -> ClusterState {
        while let Some(step) = Step::next(&state, &known()) {
            state = step.apply(state).unwrap().0;
        }
        state
    }

    #[test]
    fn a_keyspace_gets_more_copies_and_others_stay_where_they_are() {
        let before = two_keyspaces();
        let (begun, _) = change(before.clone(), "default", None, Some(5)).unwrap();
        assert!(begun.is_copying() && begun.is_changing() && rows(&begun, 0) == rows(&before, 0));
        let leaves = |node| {
            let gained = begun.gained_leaves(NodeId(node));
            assert!(gained.keys().eq([&KeyspaceId(0)]));
            gained.values().flatten().map(|leaves| leaves.end - leaves.start).sum::<u32>()
        };
        assert_eq!((1..=5).map(leaves).sum::<u32>(), 2 * LEAVES, "two more copies of everything");
        // No node copies from itself.
        assert!(begun.gained_by_source(NodeId(1), |_| true).keys().all(|source| *source != NodeId(1)));
        assert_eq!(Step::next(&begun, &OtherStates { has_moved: false, ..known() }), None);
        assert_eq!(Step::next(&begun, &OtherStates { all_in_step: false, ..known() }), None);

        let (moved, _) = Step::next(&begun, &known()).unwrap().apply(begun.clone()).unwrap();
        assert!(!moved.is_copying() && moved.is_changing() && moved.keyspaces[0].replicas == 5);
        assert_eq!(moved.gained_leaves(NodeId(2)), begun.gained_leaves(NodeId(2)));
        let ended = end(moved.clone());
        assert!(!ended.is_changing() && ended.replicas == 5 && rows(&ended, 1) == rows(&before, 1));
        assert_eq!(ended.gained_since(Some(&moved), NodeId(2)), Some(Default::default()));

        // The change can be cancelled until it ends.
        for unfinished in [begun, moved] {
            assert!(change(unfinished.clone(), "default", None, Some(4)).is_none(), "one change at a time");
            let (back, _) = change(unfinished.clone(), "default", None, Some(3)).unwrap();
            assert_eq!((rows(&back, 0), rows(&back, 1)), (rows(&before, 0), rows(&before, 1)));
            assert!(!back.is_changing() && back.replicas == 3);
            assert_eq!(back.gained_since(Some(&unfinished), NodeId(2)), None);
        }
    }

    #[test]
    fn a_keyspace_gets_fewer_copies_once_the_replicas_have_compared_it() {
        let before = two_keyspaces();
        let (begun, _) = change(before.clone(), "default", None, Some(1)).unwrap();
        assert!(!begun.is_copying() && begun.replicas_of(&begun.keyspaces[0]) == (1, 3));
        assert!((1..=5).all(|node| begun.gained_leaves(NodeId(node)).is_empty()));
        let ended = end(begun);
        assert_eq!((ended.replicas, ended.keyspaces[0].replicas), (2, 1), "the other one has two");
        assert_eq!(rows(&ended, 1), rows(&before, 1));
        assert!(rows(&ended, 0).iter().zip(rows(&before, 0)).all(|(now, then)| now[..] == then[..1]));
    }

    #[test]
    fn a_keyspace_pauses_before_it_becomes_linearizable() {
        let ask = |state: &ClusterState, mode, replicas| {
            change(state.clone(), "default", Some(mode), replicas).map(|(state, _)| state)
        };
        let (before, mode) = (two_keyspaces(), ConflictMode::Linearizable);
        let paused = ask(&before, mode, None).unwrap();
        assert!(paused.resize.unwrap().is_pause() && paused.keyspaces == before.keyspaces);
        assert_eq!(ask(&paused, mode, Some(3)), None, "it is asked again");
        assert_eq!(ask(&paused, ConflictMode::Causal, None), Some(before.clone()), "it is taken back");
        assert!(change(paused.clone(), "other", Some(mode), None).is_none(), "one change at a time");
        let ended = end(paused);
        assert!(ended.keyspaces[0].mode == mode && !ended.is_changing());
        assert!(ask(&ended, ConflictMode::Causal, None).unwrap().resize.unwrap().is_pause());

        // The keyspace serves requests while new replicas copy it.
        let copying = ask(&before, mode, Some(5)).unwrap();
        assert!(!copying.resize.unwrap().is_pause());
        let (moved, _) = Step::Move.apply(copying).unwrap();
        assert!(moved.resize.unwrap().is_pause());
        let ended = end(moved.clone());
        assert_eq!((ended.keyspaces[0].mode, ended.keyspaces[0].replicas), (mode, 5));
        assert_eq!(ended.gained_since(Some(&moved), NodeId(2)), Some(Default::default()));

        for unshared in [state(1), ClusterState { ring: None, ..before }] {
            assert_eq!(ask(&unshared, mode, None).unwrap().keyspaces[0].mode, mode);
        }
    }

    #[test]
    fn what_is_asked_again_changes_nothing() {
        let (state, _) =
            change(two_keyspaces(), "other", Some(ConflictMode::LastWriteWins), Some(2)).unwrap();
        assert!(state.keyspaces[1].mode == ConflictMode::LastWriteWins && !state.is_changing());
        assert!(change(state.clone(), "other", Some(ConflictMode::LastWriteWins), Some(2)).is_none());
        assert!(change(state.clone(), "third", None, Some(1)).is_none());
        let leaving =
            super::super::shrinking::Step::Begin(NodeId(3)).apply(state, &Default::default()).unwrap().0;
        assert!(change(leaving, "other", None, Some(1)).is_none(), "the ring is changing");
    }
}
