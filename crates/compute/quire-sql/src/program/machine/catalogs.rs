//! Fills buffers with the rows of system catalogs.
//!
//! A run first asks a catalog only for the rows about each object. Once that has taken about as long as building all rows would, it asks
//! for all, and indexes them.

use std::sync::Arc;

use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use foldhash::HashMap;
use quire_operators::errors::datafusion_error;

use super::{Machine, Result};
use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::lower::query::sought_relations::Sought;
use crate::planner::catalog_provider::system_schema;
use crate::program::code::CatalogCode;
use crate::program::plan::{CATALOG_COST, COLUMNS_PER_COST};

/// Comparing this many keys of a batch takes as long as reading one row through a cursor.
const KEYS_PER_WORK: u64 = 64;
/// The lookups in a catalog before a run may ask for all rows, or index them. Sorting takes about as long as so many passes.
const PLAIN_LOOKUPS_MAX: usize = 8;
/// Building the rows about this many tables together takes as long as a request for those about one.
const TABLES_PER_REQUEST: usize = 4;

/// The number of a batch, and a position in it.
type Place = (usize, usize);

/// The rows that a run has got from a system catalog. A nested loop asks for the same ones again and again.
pub(super) struct CatalogRows {
    name: [&'static str; 2],
    /// The batches by the objects that were asked for. Those under `None` have all rows.
    batches: HashMap<Option<Sought>, Arc<[RecordBatch]>>,
    lookups: usize,
    /// For some columns of oids, the places of all rows, sorted by that column.
    indexes: HashMap<&'static str, Vec<(i64, Place)>>,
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
        let at = self.catalogs.iter().position(|known| known.name == code.name).unwrap_or(self.catalogs.len());
        if at == self.catalogs.len() {
            self.catalogs.push(CatalogRows { name: code.name, batches: HashMap::default(), lookups: 0, indexes: HashMap::default() });
        }
        let sought = self.request_rows(at, sought)?;
        let Some(places) = self.catalogs[at].find(&sought, key.as_ref(), &mut self.work) else { return Err(self.give_up()) };
        self.work += places.len() as u64 * (1 + code.columns.len() as u64 / COLUMNS_PER_COST);
        self.expect_work(0)?;
        let batches = self.catalogs[at].batches[&sought].clone();
        for (batch, row) in places {
            let values = code.columns.iter().map(|(place, ty)| RowValue::from_array(batches[batch].column(*place), row, *ty));
            let bytes = self.buffers[code.buffer].push(values);
            self.hold_in(code.buffer, bytes)?;
        }
        Ok(())
    }

    /// Makes sure that the catalog at the position `at` has at least the sought rows. Returns the key of their batches.
    fn request_rows(&mut self, at: usize, sought: Option<Sought>) -> Result<Option<Sought>> {
        let known = &self.catalogs[at];
        if known.batches.contains_key(&None) {
            return Ok(None);
        }
        if known.batches.contains_key(&sought) {
            return Ok(sought);
        }
        let requests_max = PLAIN_LOOKUPS_MAX + self.context.cell.catalog().tables.len() / TABLES_PER_REQUEST;
        let sought = if known.batches.len() < requests_max { sought } else { None };
        let schema = system_schema(&self.context.context.state_ref().read(), known.name[0]);
        let schema = schema.ok_or_else(|| SqlError::internal("a system schema is gone"))?;
        let batches = schema.defined_rows(known.name[1], sought.as_ref()).map_err(datafusion_error)?;
        self.work += CATALOG_COST;
        self.catalogs[at].batches.insert(sought.clone(), batches.into());
        Ok(sought)
    }
}

impl CatalogRows {
    /// Returns the places of the rows that have a value in a column, among the batches for `sought`, or `None` if the column has another
    /// type. Adds the cost of the search to `work`.
    fn find(&mut self, sought: &Option<Sought>, key: Option<&(&'static str, RowValue)>, work: &mut u64) -> Option<Vec<Place>> {
        let batches = &self.batches[sought];
        self.lookups += 1;
        if let Some((column, RowValue::Int(oid))) = key
            && sought.is_none()
            && self.lookups > PLAIN_LOOKUPS_MAX
        {
            if !self.indexes.contains_key(column) {
                self.indexes.insert(*column, index_of(batches, column)?);
            }
            let index = &self.indexes[column];
            let from_first = index[index.partition_point(|(own, _)| own < oid)..].iter();
            return Some(from_first.take_while(|(own, _)| own == oid).map(|(_, place)| *place).collect());
        }
        let mut places = vec![];
        for (number, batch) in batches.iter().enumerate() {
            let rows = match key {
                Some((column, value)) => rows_with(batch, column, value)?,
                None => (0..batch.num_rows()).collect(),
            };
            *work += batch.num_rows() as u64 / KEYS_PER_WORK;
            places.extend(rows.into_iter().map(|row| (number, row)));
        }
        Some(places)
    }
}

/// Returns the places of all rows, sorted by a column of oids, or `None` if the column has another type.
fn index_of(batches: &[RecordBatch], column: &str) -> Option<Vec<(i64, Place)>> {
    let mut index = vec![];
    for (number, batch) in batches.iter().enumerate() {
        let oids = batch.column_by_name(column)?.as_primitive_opt::<Int64Type>()?.values();
        index.extend(oids.iter().enumerate().map(|(row, oid)| (*oid, (number, row))));
    }
    index.sort_unstable();
    Some(index)
}

/// Returns the positions of the rows that have an oid or a name in a column, or `None` if the column has another type.
fn rows_with(batch: &RecordBatch, column: &str, value: &RowValue) -> Option<Vec<usize>> {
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
