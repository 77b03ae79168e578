//! The keys that single rows reference, in case the commit has to check them again.
//!
//! They outlast ROLLBACK TO, since that check counts only the keys that rows still reference.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{ConstraintKind, TableDef};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::transaction::row_keys::KeyParts;

/// So many keys wait as values, which take ten times the memory of a batch.
const VALUES_MAX: usize = 4096;

/// A table, and the ordinal of one of its foreign keys.
pub(crate) type ForeignKey = (Arc<TableDef>, usize);

/// Keys have the order of their foreign key's columns.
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

    /// Turns the values into batches, and gives all batches.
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
