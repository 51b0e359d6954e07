//! What all parts of an open store share, and whether the store accepts writes.

mod health;
mod store_context;

pub(crate) use health::Health;
pub(crate) use store_context::StoreContext;
