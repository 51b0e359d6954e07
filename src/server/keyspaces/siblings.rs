//! What a Redis command sees of a key with concurrent values.

use crate::config::Siblings;
use esker_cluster::request::Version;
use esker_redis::ErrorReply;
use esker_redis::value::StoredValue;

/// Reduces a key's siblings (concurrent values) to the one value that a Redis command needs. If there are
/// several, `siblings` decides between returning the newest and an error.
pub(super) fn single_value(
    versions: Vec<Version>,
    siblings: Siblings,
) -> Result<Option<StoredValue>, ErrorReply> {
    if versions.len() > 1 && siblings == Siblings::Error {
        return Err(ErrorReply::new(format!(
            "SIBLINGS {0} the key has {0} concurrent values: EK.GET shows them, and EK.SET with its context replaces them",
            versions.len()
        )));
    }
    let newest = versions.into_iter().max_by_key(|version| version.dot.age());
    Ok(newest.map(|version| StoredValue { value: version.value, expires_at: version.expires_at }))
}
