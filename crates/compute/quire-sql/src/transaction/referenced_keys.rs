//! The keys that singly written rows reference by foreign keys, in case the commit has to check them again.
//!
//! The keys outlast ROLLBACK TO, since that check counts only the keys that rows still reference.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{ConstraintKind, TableDef};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::transaction::row_keys::KeyParts;

/// The number of referenced keys that are buffered as single values before being converted to a batch. Single values take ten times the
/// memory.
const VALUES_MAX: usize = 4096;

/// A table, and the ordinal of one of its foreign keys.
pub(crate) type ForeignKey = (Arc<TableDef>, usize);

/// The keys that a transaction's new rows reference, for a recheck at commit. Each key has the column order of its foreign key.
#[derive(Default)]
pub(crate) struct ReferencedKeys {
    values: Vec<(ForeignKey, KeyParts)>,
    batches: Vec<(ForeignKey, RecordBatch)>,
}

impl ReferencedKeys {
    pub(super) fn add(&mut self, foreign_key: ForeignKey, parts: KeyParts) -> Result<(), SqlError> {
        self.values.push((foreign_key, parts));
        if self.values.len() < VALUES_MAX { Ok(()) } else { self.batches().map(drop) }
    }

    /// Converts the buffered key values to batches, and returns all batches.
    pub(super) fn batches(&mut self) -> Result<&[(ForeignKey, RecordBatch)], SqlError> {
        let origin = |((table, ordinal), _): &(ForeignKey, KeyParts)| (Arc::as_ptr(table), *ordinal);
        self.values.sort_by_key(origin);
        for keys in std::mem::take(&mut self.values).chunk_by(|one, next| origin(one) == origin(next)) {
            let (table, ordinal) = &keys[0].0;
            let ConstraintKind::ForeignKey { columns, .. } = &table.constraints[*ordinal].kind else { continue };
            let positions: Vec<usize> = columns.iter().filter_map(|id| table.columns.iter().position(|column| column.id == *id)).collect();
            let column =
                |(at, position): (usize, &usize)| RowValue::array_of(keys.iter().map(|(_, parts)| &parts[at]), table.columns[*position].ty);
            let columns = positions.iter().enumerate().map(column).collect::<Result<_, _>>()?;
            let schema = Arc::new(table.arrow_schema_nullable().project(&positions).map_err(arrow_error)?);
            self.batches.push(((table.clone(), *ordinal), RecordBatch::try_new(schema, columns).map_err(arrow_error)?));
        }
        Ok(&self.batches)
    }
}
