//! The table that a recursive term joins with, read once for all steps.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::buffer::NullBuffer;
use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use arrow::row::{Row, RowConverter, Rows, SortField};
use datafusion::common::{DataFusionError, NullEquality, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use futures::StreamExt;

/// The sentinel row number that means no row.
pub(super) const NONE: u32 = u32::MAX;

pub(super) struct Table {
    pub(super) rows: RecordBatch,
    /// The hash index on the join keys. Without keys, every row matches every input row.
    pub(super) keys: Option<Keys>,
    _memory: MemoryReservation,
}

/// The key expressions and null equality by which a joined table is indexed.
pub(super) struct Columns {
    pub(super) of_table: Vec<Arc<dyn PhysicalExpr>>,
    pub(super) nulls: NullEquality,
}

/// A chained hash index from join keys to the rows of a table.
pub(super) struct Keys {
    converter: RowConverter,
    nulls: NullEquality,
    keys: Rows,
    first: Vec<u32>,
    next: Vec<u32>,
    hasher: RandomState,
}

impl Table {
    /// Executes a plan and materializes its rows as a table, indexed by `keys`.
    pub(super) async fn read(plan: Arc<dyn ExecutionPlan>, keys: &Columns, context: &Arc<TaskContext>) -> Result<Table> {
        let memory = MemoryConsumer::new("RecursionJoin").register(context.memory_pool());
        let schema = plan.schema();
        let mut stream = execute_stream(plan, context.clone())?;
        let mut batches = vec![];
        while let Some(batch) = stream.next().await.transpose()? {
            memory.try_grow(batch.get_array_memory_size())?;
            batches.push(batch);
        }
        let rows = concat_batches(&schema, &batches)?;
        if rows.num_rows() >= NONE as usize {
            return Err(DataFusionError::ResourcesExhausted("a recursive query joins with more rows than it can number".into()));
        }
        drop(batches);
        memory.try_resize(rows.get_array_memory_size())?;
        let keys = match keys.of_table.is_empty() {
            true => None,
            false => Some(Keys::of(keys, &rows, &memory)?),
        };
        Ok(Table { rows, keys, _memory: memory })
    }
}

impl Keys {
    fn of(given: &Columns, rows: &RecordBatch, memory: &MemoryReservation) -> Result<Keys> {
        let columns = values(given.of_table.iter(), rows)?;
        let converter = RowConverter::new(columns.iter().map(|column| SortField::new(column.data_type().clone())).collect())?;
        let keys = converter.convert_columns(&columns)?;
        let slots = (rows.num_rows() * 2).next_power_of_two();
        memory.try_grow(keys.size() + (slots + rows.num_rows()) * size_of::<u32>())?;
        let mut found = Keys {
            converter,
            nulls: given.nulls,
            keys,
            first: vec![NONE; slots],
            next: vec![NONE; rows.num_rows()],
            hasher: RandomState::new(),
        };
        let nulls = found.unmatchable(&columns);
        // Backwards, so that chains have the rows in their order.
        for row in (0..rows.num_rows()).rev().filter(|row| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(*row))) {
            let slot = found.slot(found.keys.row(row));
            found.next[row] = std::mem::replace(&mut found.first[slot], row as u32);
        }
        Ok(found)
    }

    fn slot(&self, key: Row<'_>) -> usize {
        self.hasher.hash_one(key.data()) as usize & (self.first.len() - 1)
    }

    /// Returns the null mask of the rows that cannot match because their key contains NULL.
    fn unmatchable(&self, columns: &[ArrayRef]) -> Option<NullBuffer> {
        match self.nulls {
            NullEquality::NullEqualsNull => None,
            NullEquality::NullEqualsNothing => {
                columns.iter().fold(None, |nulls, column| NullBuffer::union(nulls.as_ref(), column.logical_nulls().as_ref()))
            }
        }
    }

    /// Encodes the probe keys in `columns`, and returns them with the first table row of each key's hash chain.
    pub(super) fn sought(&self, columns: &[ArrayRef]) -> Result<(Rows, Vec<u32>)> {
        let keys = self.converter.convert_columns(columns)?;
        let nulls = self.unmatchable(columns);
        let first = (0..keys.num_rows()).map(|row| match &nulls {
            Some(nulls) if nulls.is_null(row) => NONE,
            _ => self.first[self.slot(keys.row(row))],
        });
        let first = first.collect();
        Ok((keys, first))
    }

    pub(super) fn is_of(&self, row: u32, key: Row<'_>) -> bool {
        self.keys.row(row as usize).data() == key.data()
    }

    pub(super) fn after(&self, row: u32) -> u32 {
        self.next[row as usize]
    }
}

pub(super) fn values<'a>(exprs: impl Iterator<Item = &'a Arc<dyn PhysicalExpr>>, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
    exprs.map(|expr| expr.evaluate(rows)?.into_array(rows.num_rows())).collect()
}
