//! Converts the records of a backup into the pairs that a restore writes. Deleted and expired values are left
//! out.

use super::joined::Joined;
use super::source::unreadable;
use crate::backup::protocol::{Pair, Value};
use crate::cli::failure::Failure;
use crate::database::ExpiryLookup;
use esker::layers::shown;
use esker::{Db, Slice};
use esker_cluster::causality::Sibling;
use esker_cluster::consensus::is_bookkeeping;
use esker_cluster::store::Record;

pub(super) type Pairs<'a> = Box<dyn Iterator<Item = Result<Pair, Failure>> + 'a>;

/// Returns the pairs of a replicated keyspace that have not expired at the time `now`. This is the only place
/// that converts merged records into pairs.
pub(super) fn of_replicated(records: Joined<'_>, now: u64) -> Pairs<'_> {
    let records = records.map(|record| record.map_err(unreadable));
    Box::new(records.filter_map(move |record| record.and_then(|record| of_record(&record, now)).transpose()))
}

fn of_record(Record { key, set }: &Record, now: u64) -> Result<Option<Pair>, Failure> {
    let mut visible: Vec<&Sibling> = set.visible(now).collect();
    visible.sort_by_key(|sibling| sibling.dot.age());
    let value =
        |sibling: &Sibling| Some(Value { bytes: sibling.bytes()?.to_vec(), expires_at: sibling.expires_at });
    let values: Option<Vec<Value>> = visible.into_iter().map(value).collect();
    let values = values.ok_or_else(|| unreadable(format!("a value of `{}` is missing", shown(key))))?;
    // A journal holds only changes that were not yet acknowledged.
    Ok((!values.is_empty() && !is_bookkeeping(key)).then(|| Pair { key: key.to_vec(), values }))
}

pub(super) fn of_plain<'a>(db: &'a Db, name: &'a str, now: u64) -> Result<Pairs<'a>, Failure> {
    let expiries = ExpiryLookup::of(db, name)?;
    let pair = move |stored: esker::Result<(Slice, Slice)>| {
        let (key, value) = stored?;
        let expires_at = expiries.expires_at(&key)?;
        let pair = || Pair { key: key.to_vec(), values: vec![Value { bytes: value.to_vec(), expires_at }] };
        Ok(expires_at.is_none_or(|end| end > now).then(pair))
    };
    Ok(Box::new(db.keyspace(name)?.range(..).map(pair).filter_map(Result::transpose)))
}
