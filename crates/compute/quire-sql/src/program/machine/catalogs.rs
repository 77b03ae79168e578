//! Fills buffers with the rows of system catalogs.

use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use quire_operators::errors::datafusion_error;

use super::{Machine, Result};
use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::lower::query::sought_relations::Sought;
use crate::planner::catalog_provider::system_schema;
use crate::program::code::CatalogCode;
use crate::program::plan::CATALOG_COST;

/// Comparing this many keys of a batch takes as long as reading one row through a cursor.
const KEYS_PER_WORK: u64 = 64;

/// The batches that a run has got from a system catalog. A nested loop asks for the same ones again and again.
pub(super) struct CatalogRows {
    name: [&'static str; 2],
    sought: Option<Sought>,
    batches: Vec<RecordBatch>,
}

impl Machine<'_> {
    pub(super) fn fill_with_catalog(&mut self, code: &CatalogCode) -> Result<()> {
        let key = code.key.map(|(column, slot)| (column, self.slots[slot].clone()));
        let sought = match &key {
            None => None,
            Some((_, RowValue::Null)) => return Ok(()),
            Some((column, RowValue::Int(oid))) => Sought::Oid(*oid).in_column(code.name[1], column),
            Some((column, RowValue::Text(name))) => Sought::Name(name.as_str().into()).in_column(code.name[1], column),
            Some(_) => return Err(self.give_up()),
        };
        for batch in self.catalog_batches(code.name, sought)? {
            let places = match &key {
                Some((column, value)) => places_of(&batch, column, value).ok_or_else(|| self.give_up())?,
                None => (0..batch.num_rows()).collect(),
            };
            self.work += batch.num_rows() as u64 / KEYS_PER_WORK + places.len() as u64;
            self.expect_work(0)?;
            for at in places {
                let row = code.columns.iter().map(|(place, ty)| RowValue::from_array(batch.column(*place), at, *ty));
                let bytes = self.buffers[code.buffer].push(row);
                self.hold_in(code.buffer, bytes)?;
            }
        }
        Ok(())
    }

    fn catalog_batches(&mut self, name: [&'static str; 2], sought: Option<Sought>) -> Result<Vec<RecordBatch>> {
        if let Some(known) = self.catalogs.iter().find(|known| known.name == name && known.sought == sought) {
            return Ok(known.batches.clone());
        }
        self.work += CATALOG_COST;
        let schema = system_schema(&self.context.context.state_ref().read(), name[0]);
        let schema = schema.ok_or_else(|| SqlError::internal("a system schema is gone"))?;
        let batches = schema.defined_rows(name[1], sought.as_ref()).map_err(datafusion_error)?;
        self.catalogs.push(CatalogRows { name, sought, batches: batches.clone() });
        Ok(batches)
    }
}

/// Returns the positions of the rows that have an oid or a name in a column, or `None` if the column has another type.
fn places_of(batch: &RecordBatch, column: &str, value: &RowValue) -> Option<Vec<usize>> {
    let (keys, all) = (batch.column_by_name(column)?, 0..batch.num_rows());
    Some(match value {
        RowValue::Int(oid) => {
            let oids = keys.as_primitive_opt::<Int64Type>()?.values();
            all.filter(|at| oids[*at] == *oid).collect()
        }
        _ => {
            let (names, name) = (keys.as_string_view_opt()?, value.as_str()?);
            all.filter(|at| names.value(*at) == name).collect()
        }
    })
}
