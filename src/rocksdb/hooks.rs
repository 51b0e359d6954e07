//! The program's code that a store calls: merge operators and compaction filters as the engine needs them,
//! prefixes, and loggers.

use crate::ttl;
use esker::hooks::{CompactionFilter, CompactionInfo, FilterDecision};
use esker::operator::MergeOperator;
use std::sync::Arc;
use std::time::Duration;

/// RocksDB lets a program change its operator and the operator's name, and the engine does not. So all get
/// this name.
const NAME: &str = "of a program for RocksDB";

type Extract = dyn Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync;

/// Says which keys have the same prefix.
#[derive(Clone)]
pub enum Prefix {
    /// The first bytes. Shorter keys have no prefix.
    Fixed(usize),
    /// The first bytes, or all of a shorter key.
    Capped(usize),
    /// The result of a function, which is `None` for a key without a prefix.
    Custom(Arc<Extract>),
}

impl Prefix {
    pub(crate) fn of<'a>(&self, key: &'a [u8]) -> Option<std::borrow::Cow<'a, [u8]>> {
        match self {
            Prefix::Fixed(len) => key.get(..*len).map(Into::into),
            Prefix::Capped(len) => Some(key[..key.len().min(*len)].into()),
            Prefix::Custom(extract) => extract(key).map(Into::into),
        }
    }
}

/// Gets the lines of the file `LOG` in its place, each with its level: 1 for information, 2 for a warning, 3
/// for an error.
pub type Logger = Arc<dyn Fn(u32, &str) + Send + Sync>;

/// The program's merge operator. It does not see [stamps](ttl).
pub(crate) struct Operator {
    pub(crate) own: Arc<dyn MergeOperator>,
    pub(crate) has_stamps: bool,
}

fn unstamped(stored: &[u8]) -> Result<&[u8], String> {
    ttl::split(stored).map(|(value, _)| value).map_err(|status| status.message.into())
}

fn all_unstamped<'a>(operands: &[&'a [u8]]) -> Result<Vec<&'a [u8]>, String> {
    operands.iter().map(|operand| unstamped(operand)).collect()
}

impl MergeOperator for Operator {
    fn name(&self) -> &str {
        NAME
    }

    fn merge(&self, key: &[u8], value: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String> {
        if !self.has_stamps {
            return self.own.merge(key, value, operands);
        }
        Ok(ttl::stamped(&self.own.merge(
            key,
            value.map(unstamped).transpose()?,
            &all_unstamped(operands)?,
        )?))
    }

    fn combine(&self, key: &[u8], operands: &[&[u8]]) -> Option<Vec<u8>> {
        if !self.has_stamps {
            return self.own.combine(key, operands);
        }
        Some(ttl::stamped(&self.own.combine(key, &all_unstamped(operands).ok()?)?))
    }
}

/// The one filter that RocksDB knows by its name.
pub(crate) struct RemoveEmpty;

impl CompactionFilter for RemoveEmpty {
    fn name(&self) -> &str {
        "RemoveEmptyValueCompactionFilter"
    }

    fn filter(&self, _key: &[u8], value: &[u8]) -> FilterDecision {
        if value.is_empty() { FilterDecision::Remove } else { FilterDecision::Keep }
    }
}

/// Removes values that have outlived the time to live, and asks the program's filter about the others.
#[derive(Clone)]
pub(crate) struct Filter {
    pub(crate) own: Option<Arc<dyn CompactionFilter>>,
    /// In seconds, if values have stamps. 0 means for ever.
    pub(crate) ttl: Option<u64>,
    pub(crate) max_table_age: Option<Duration>,
}

impl CompactionFilter for Filter {
    fn name(&self) -> &str {
        NAME
    }

    fn filter_at(&self, level: usize, key: &[u8], stored: &[u8]) -> FilterDecision {
        let ask =
            |value| self.own.as_ref().map_or(FilterDecision::Keep, |own| own.filter_at(level, key, value));
        let Some(ttl) = self.ttl else { return ask(stored) };
        let Ok((value, stamp)) = ttl::split(stored) else { return FilterDecision::Keep };
        if ttl > 0 && u64::from(stamp) + ttl < crate::now_seconds() {
            return FilterDecision::Remove;
        }
        match ask(value) {
            FilterDecision::Replace(new) => FilterDecision::Replace([&new, &stored[value.len()..]].concat()),
            decision => decision,
        }
    }

    fn for_compaction(&self, compaction: &CompactionInfo) -> Option<Box<dyn CompactionFilter>> {
        let own = self.own.as_ref()?.for_compaction(compaction)?;
        Some(Box::new(Filter { own: Some(own.into()), ..self.clone() }))
    }

    fn max_table_age(&self) -> Option<Duration> {
        self.max_table_age
    }
}
