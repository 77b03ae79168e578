//! Fills buffers with rows that come from no table: of functions, of ephemeral relations, and the keys of IN lists.

use arrow::record_batch::RecordBatch;
use datafusion::datasource::MemTable;
use quire_error::sqlstate;
use quire_types::SqlType;

use super::{Flow, Machine, Result};
use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::program::expr::{RowFunction, ValueKey};
use crate::program::plan::SEEK_COST;
use crate::program::planned_run::{STAGED, stored_columns};

/// A generated series is left to DataFusion if it has more rows than the work budget for running a query without DataFusion, divided by
/// this number. Each row passes several operators.
const SERIES_BUDGET_DIVISOR: u64 = 3;

impl Machine<'_> {
    pub(super) fn fill_with_keys(&mut self, buffer: usize, elements: &[RowValue], key: Option<&ValueKey>, descending: bool) -> Result<()> {
        self.expect_work(elements.len() as u64 * SEEK_COST)?;
        let mut keyed = Vec::with_capacity(elements.len());
        for element in elements.iter().filter(|element| !element.is_null()) {
            keyed.push((key.map_or_else(|| Ok(element.clone()), |key| key.of_value(element, &self.context.cell))?, element));
        }
        keyed.sort_unstable_by(|(one, _), (other, _)| if descending { other.cmp(one) } else { one.cmp(other) });
        keyed.dedup_by(|(one, _), (other, _)| one == other);
        let bytes = keyed.into_iter().map(|(_, element)| self.buffers[buffer].push([element.clone()])).sum();
        self.hold_in(buffer, bytes)
    }

    /// Fills a buffer with the rows of table functions, side by side. A function that has run out of rows is padded with NULLs.
    pub(super) async fn fill_with_functions(&mut self, buffer: usize, functions: &[(RowFunction, usize)]) -> Result<Flow> {
        let mut results = Vec::with_capacity(functions.len());
        for (function, width) in functions {
            let rows_max = match self.may_give_up {
                true => ((self.program.budget + self.program.advance) / SERIES_BUDGET_DIVISOR) as usize,
                false => self.context.engine.admission.half_memory() / (2 * size_of::<RowValue>()),
            };
            let Some(values) = function.rows(self, rows_max).await? else {
                self.expect_work(u64::MAX)?;
                return Err(SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory")
                    .with_detail("The rows of a function do not fit in the memory limit."));
            };
            results.push((values.into_iter(), *width));
        }
        let rows = results.iter().map(|(values, width)| values.len() / width).max().unwrap_or(0);
        self.expect_work(rows as u64)?;
        let (mut row, width) = (vec![], self.program.buffers[buffer].len());
        for ordinality in 1..=rows as i64 {
            results.iter_mut().for_each(|(values, width)| row.extend((0..*width).map(|_| values.next().unwrap_or_default())));
            row.resize(width, RowValue::Int(ordinality));
            let bytes = self.buffers[buffer].push(row.drain(..));
            self.hold_in(buffer, bytes)?;
        }
        Ok(Flow::Next)
    }

    pub(super) fn fill_with_ephemeral(&mut self, buffer: usize, number: u64, types: &[SqlType]) -> Result<()> {
        let batches = self.ephemeral_batches(number).ok_or_else(|| self.give_up())?;
        self.expect_work(batches.iter().map(|batch| batch.num_rows() as u64).sum::<u64>() * SERIES_BUDGET_DIVISOR)?;
        for batch in &batches {
            let columns = stored_columns(self.context, batch, types)?;
            for at in 0..batch.num_rows() {
                let bytes = self.buffers[buffer].push(columns.iter().zip(types).map(|(column, ty)| RowValue::from_array(column, at, *ty)));
                self.hold_in(buffer, bytes)?;
            }
        }
        Ok(())
    }

    fn ephemeral_batches(&self, number: u64) -> Option<Vec<RecordBatch>> {
        if let Some(place) = number.checked_sub(STAGED) {
            return self.inputs.staged.get(place as usize).map(|batches| batches.to_vec());
        }
        let (provider, mut batches) = (self.context.cell.ephemeral.get(number)?, vec![]);
        for partition in &provider.downcast_ref::<MemTable>()?.batches {
            batches.extend_from_slice(&partition.try_read().ok()?);
        }
        Some(batches)
    }
}
