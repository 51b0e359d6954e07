//! What a key holds: a string or a collection, and its expiry.

mod change;
mod kind;
pub(crate) mod list;
mod receipts;
mod stored;

pub(crate) use change::{Change, Expiry};
pub use kind::{Kind, STRING_LIKE_COLLECTION, is_collection};
pub(crate) use kind::{MARK, refuse_collection, type_name};
pub use receipts::{Receipt, Receipted};
#[cfg(feature = "testing")]
pub use stored::{SIMULATED, Simulated};
pub use stored::{StoredValue, millis_of, now_ms, time_of};
