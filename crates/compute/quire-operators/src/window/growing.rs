//! Any aggregate over frames that start at the partition's first row. Such frames only grow, so DataFusion's accumulator takes each row
//! once.

use arrow::array::{ArrayRef, UInt32Array};
use arrow::compute::take;
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::logical_expr::Accumulator;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use quire_types::with_few_buffers;

use super::backlog::Backlog;
use super::frames::{Frame, RowPosition};
use crate::sort::check_cancelled;

#[derive(Default)]
pub(super) struct GrowingFrame {
    /// The accumulator of the current partition, and its result so far.
    current: Option<(Box<dyn Accumulator>, ScalarValue)>,
    /// The number of the next row to add to the accumulator.
    entered: usize,
}

impl GrowingFrame {
    pub(super) fn size(&self) -> usize {
        self.current.as_ref().map_or(0, |(accumulator, _)| accumulator.size())
    }

    /// Computes a window aggregate for each row in `places`. `reserved` grows with the accumulator if one frame spans many batches.
    pub(super) fn evaluate(
        &mut self,
        aggregate: &AggregateFunctionExpr,
        frame: Frame,
        places: &[RowPosition],
        arguments: &mut Backlog,
        reserved: &MemoryReservation,
    ) -> Result<ArrayRef> {
        let of_no_rows = aggregate.default_value(aggregate.field().data_type())?;
        let (mut values, mut picks) = (vec![], Vec::with_capacity(places.len()));
        for place in places {
            check_cancelled()?;
            let is_first = place.row == place.partition.start;
            if is_first {
                (self.current, self.entered) = (Some((aggregate.create_accumulator()?, of_no_rows.clone())), place.row);
            }
            let (accumulator, value) = self.current.as_mut().expect("the first row of a partition makes its accumulator");
            let end = frame.rows(place).end;
            let has_grown = self.entered < end;
            let mut counted = 0;
            while self.entered < end {
                let rows = arguments.first_of(self.entered..end)?;
                accumulator.update_batch(rows.columns())?;
                self.entered += rows.num_rows();
                if self.entered < end {
                    check_cancelled()?;
                    let size = accumulator.size().max(counted);
                    reserved.try_grow(size - counted)?;
                    counted = size;
                }
            }
            if has_grown {
                *value = accumulator.evaluate()?;
            }
            if has_grown || is_first || values.is_empty() {
                values.push(value.clone());
            }
            picks.push(values.len() as u32 - 1);
        }
        arguments.release_before(self.entered, None);
        let values = with_few_buffers(&ScalarValue::iter_to_array(values)?)?;
        Ok(if values.len() == picks.len() { values } else { take(&values, &UInt32Array::from(picks), None)? })
    }
}
