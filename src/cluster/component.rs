//! Numbers that identify questions (requests to other nodes) and store operations. The low bits of a number
//! name the component of this node that waits for the result.

/// The component of a node that waits for the result of a question or a store operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Component {
    Replica = 0,
    Coordinator = 1,
    Handoff = 2,
    Rebuild = 3,
    Formation = 4,
    Marks = 5,
    AntiEntropy = 6,
    Settling = 7,
}

/// The number of low bits that contain the component.
const COMPONENT_BITS: u32 = 3;

/// Returns `number` with `component` appended as its low bits.
pub(crate) fn with_component(number: u64, component: Component) -> u64 {
    number << COMPONENT_BITS | component as u64
}

/// Extracts the component from the low bits of `number`.
pub(crate) fn component_of(number: u64) -> Component {
    match number & ((1 << COMPONENT_BITS) - 1) {
        0 => Component::Replica,
        1 => Component::Coordinator,
        2 => Component::Handoff,
        3 => Component::Rebuild,
        4 => Component::Formation,
        5 => Component::Marks,
        6 => Component::AntiEntropy,
        _ => Component::Settling,
    }
}
