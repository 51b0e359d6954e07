//! What a key holds: a string or a list, and its expiry.

mod change;
mod list;
mod stored;

pub(crate) use change::{Change, Expiry};
pub(crate) use list::type_name;
pub(crate) use list::{End, OpenList, refuse_list};
pub use list::{List, STRING_LIKE_LIST, is_list};
pub use stored::{StoredValue, millis_of, now_ms, time_of};
