//! Completes the [`Properties`] of a table whose format stores only some.

use crate::properties::Properties;
use crate::{ReadOptions, Result, Run, TableReader};
use std::sync::Arc;

impl Properties {
    /// Returns the properties of a table. If they are [partial](Properties::is_partial), it reads all entries
    /// to complete them.
    ///
    /// # Errors
    /// Those of the table's cursor.
    pub fn counted(table: &Arc<dyn TableReader>) -> Result<Properties> {
        if !table.properties().is_partial {
            return Ok(table.properties().clone());
        }
        let (mut cursor, mut run) =
            (table.clone().cursor(&ReadOptions::default().with_sequential(true)), Run::new());
        let (mut counted, mut last) = (Properties::default(), Vec::new());
        cursor.first(&mut run, usize::MAX)?;
        while !run.is_empty() {
            counted.widen(run.key(0), run.key(run.len() - 1), false);
            for i in 0..run.len() {
                counted.count(
                    run.key(i),
                    run.trailer(i),
                    run.value(i),
                    counted.entries == 0 || last != run.key(i),
                );
                run.key(i).clone_into(&mut last);
            }
            cursor.next(&mut run, usize::MAX)?;
        }
        table.range_tombstones()?.iter().for_each(|tombstone| counted.count_range_tombstone(&tombstone));
        Ok(Properties { data_blocks: table.properties().data_blocks, ..counted })
    }
}
