//! [`Position`]: where a table cursor stands.

/// The position of a [`TableCursor`](crate::TableCursor). `R` is the format's way to locate the run (batch of
/// entries) that the cursor returned last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position<R> {
    /// The cursor was never positioned, or it lost its position after an error.
    Nowhere,
    /// Before the first entry of the table.
    Begin,
    /// On the run that the cursor returned last. `next` continues after that run, and `prev` before it.
    Run(R),
    /// After the last entry of the table.
    End,
}
