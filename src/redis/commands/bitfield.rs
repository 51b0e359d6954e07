//! Commands.

pub(super) static ROWS: &[crate::execution::Command] = &[];
