//! Frees the last dead space of a keyspace, whatever that costs. The alternative is that writes fail.

use super::leveled::Leveled;
use super::value_gc::ValueGc;
use super::{Choice, Pick, PickContext, Reason, by_age, l0, tiered};
use crate::manifest::Version;
use crate::options::CompactionStrategy;

/// A value table is rewritten if its dead bytes exceed 1/`WORTH` of its live ones.
const WORTH: u64 = 32;

/// Returns the next step towards a single run without dead values.
pub(crate) fn last_resort(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    let choice = towards_one_run(version, context)
        .filter(|choice| context.can_run(choice))
        .or_else(|| ValueGc::of(version, context).empty(|values| values.dead() > values.live / WORTH))?;
    Some(Pick { choice, reason: Reason::SpaceAmplification, score: 1.0 })
}

fn towards_one_run(version: &Version, context: &PickContext<'_>) -> Option<Choice> {
    if by_age(version).count() <= 1 {
        return None;
    }
    match context.options.compaction {
        CompactionStrategy::Leveled { .. } => {
            let leveled = Leveled::new(version, context)?;
            Some(
                l0::first_of_stacks(&leveled, Reason::SpaceAmplification, 1.0, |stack| {
                    leveled.towards_last(stack)
                })?
                .choice,
            )
        }
        CompactionStrategy::Tiered { .. } => tiered::everything(version, context),
        CompactionStrategy::Fifo { .. } => None,
    }
}
