//! Aggregates over sliding window frames: `sum(x) OVER (ORDER BY i ROWS 10 PRECEDING)`.
//!
//! DataFusion's accumulators subtract the rows that leave the frame. That is exact for integers and numerics, but not for floats: a large
//! value absorbs the digits of the others, and infinity minus infinity is NaN. Some aggregates cannot subtract at all. In these cases the
//! result is recomputed from the whole frame, as in PostgreSQL.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::compute::concat;
use arrow::datatypes::{DataType, FieldRef, Schema};
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, ReversedUDAF, SetMonotonicity, Signature};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use quire_types::bytes_of;

/// The aggregates that stay exact when a float is retracted from a window frame.
const EXACT: [&str; 4] = ["count", "min", "max", "regr_count"];
/// The most separate chunks in which a window frame's rows are buffered. Rows arrive one by one; beyond this count the chunks are
/// concatenated.
const PIECES_MAX: usize = 32;

/// Wraps an aggregate for use as a window function, so that sliding frames give exact results.
pub fn over_frames(function: Arc<AggregateUDF>) -> Arc<AggregateUDF> {
    match function.inner().is::<SlidingAggregate>() {
        true => function,
        false => Arc::new(AggregateUDF::from(SlidingAggregate { function })),
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct SlidingAggregate {
    function: Arc<AggregateUDF>,
}

impl AggregateUDFImpl for SlidingAggregate {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn aliases(&self) -> &[String] {
        self.function.aliases()
    }

    fn signature(&self) -> &Signature {
        self.function.signature()
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        self.function.return_type(given)
    }

    fn return_field(&self, given: &[FieldRef]) -> Result<FieldRef> {
        self.function.return_field(given)
    }

    fn is_nullable(&self) -> bool {
        self.function.is_nullable()
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        self.function.coerce_types(given)
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        self.function.accumulator(args)
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let has_floats = args.expr_fields.iter().any(|field| field.data_type().is_floating());
        // `bit_xor` cannot tell when its frame has become empty.
        let is_exact = EXACT.contains(&self.name()) || !has_floats && self.name() != "bit_xor";
        let template = Template::of(&self.function, &args);
        if is_exact {
            let subtracting = self.function.create_sliding_accumulator(args)?;
            if subtracting.supports_retract_batch() {
                return Ok(subtracting);
            }
        }
        Ok(Box::new(RecomputingAccumulator { current: template.accumulator()?, template, frame: VecDeque::new(), is_current: true }))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        self.function.state_fields(args)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.function.order_sensitivity()
    }

    /// Forbids reversing an order-sensitive aggregate. To save a sort, the planner may feed a window its rows backwards, but `array_agg`
    /// and `string_agg` undo that only if they have their own ORDER BY.
    fn reverse_expr(&self) -> ReversedUDAF {
        match self.function.reverse_udf() {
            ReversedUDAF::Reversed(_) => ReversedUDAF::NotSupported,
            other => other,
        }
    }

    fn default_value(&self, data_type: &DataType) -> Result<ScalarValue> {
        self.function.default_value(data_type)
    }

    fn supports_null_handling_clause(&self) -> bool {
        self.function.supports_null_handling_clause()
    }

    /// Reports monotonicity only for aggregates that are never NULL. Others are NULL until their first value, which the planner would take
    /// for the end of their order.
    fn set_monotonicity(&self, data_type: &DataType) -> SetMonotonicity {
        if self.function.is_nullable() { SetMonotonicity::NotMonotonic } else { self.function.inner().set_monotonicity(data_type) }
    }
}

/// The arguments needed to create fresh accumulators of an aggregate call.
#[derive(Debug)]
struct Template {
    function: Arc<AggregateUDF>,
    return_field: FieldRef,
    schema: Schema,
    ignore_nulls: bool,
    order_bys: Vec<PhysicalSortExpr>,
    is_reversed: bool,
    name: String,
    is_distinct: bool,
    exprs: Vec<Arc<dyn PhysicalExpr>>,
    expr_fields: Vec<FieldRef>,
}

impl Template {
    fn of(function: &Arc<AggregateUDF>, args: &AccumulatorArgs) -> Template {
        Template {
            function: function.clone(),
            return_field: args.return_field.clone(),
            schema: args.schema.clone(),
            ignore_nulls: args.ignore_nulls,
            order_bys: args.order_bys.to_vec(),
            is_reversed: args.is_reversed,
            name: args.name.to_string(),
            is_distinct: args.is_distinct,
            exprs: args.exprs.to_vec(),
            expr_fields: args.expr_fields.to_vec(),
        }
    }

    fn accumulator(&self) -> Result<Box<dyn Accumulator>> {
        self.function.accumulator(AccumulatorArgs {
            return_field: self.return_field.clone(),
            schema: &self.schema,
            ignore_nulls: self.ignore_nulls,
            order_bys: &self.order_bys,
            is_reversed: self.is_reversed,
            name: &self.name,
            is_distinct: self.is_distinct,
            exprs: &self.exprs,
            expr_fields: &self.expr_fields,
        })
    }
}

/// A sliding-window accumulator that recomputes the aggregate from the whole frame after rows have left it.
#[derive(Debug)]
struct RecomputingAccumulator {
    template: Template,
    current: Box<dyn Accumulator>,
    /// The arguments of the rows in the window frame, in the chunks in which they arrived.
    frame: VecDeque<Vec<ArrayRef>>,
    /// Whether the accumulator `current` has seen exactly the rows that are in the frame.
    is_current: bool,
}

fn rows_of(piece: &[ArrayRef]) -> usize {
    piece.first().map_or(0, |array| array.len())
}

impl RecomputingAccumulator {
    fn recompute(&mut self) -> Result<()> {
        if self.frame.len() > PIECES_MAX {
            let pieces: Vec<Vec<ArrayRef>> = self.frame.drain(..).collect();
            let whole = |argument: usize| {
                let arrays: Vec<&dyn Array> = pieces.iter().map(|piece| piece[argument].as_ref()).collect();
                concat(&arrays)
            };
            let arguments = pieces.first().map_or(0, Vec::len);
            self.frame.push_back((0..arguments).map(whole).collect::<std::result::Result<_, _>>()?);
        }
        self.current = self.template.accumulator()?;
        for piece in &self.frame {
            self.current.update_batch(piece)?;
        }
        self.is_current = true;
        Ok(())
    }
}

impl Accumulator for RecomputingAccumulator {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        if rows_of(values) == 0 {
            return Ok(());
        }
        // New rows arrive before old rows leave, so a sum may overflow only in between. Recomputing raises an error that remains.
        self.is_current = self.is_current && self.current.update_batch(values).is_ok();
        self.frame.push_back(values.to_vec());
        Ok(())
    }

    /// Removes as many of the oldest rows from the frame as `values` has.
    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let mut leaving = rows_of(values);
        self.is_current &= leaving == 0;
        while leaving > 0 {
            let Some(first) = self.frame.front_mut() else {
                return Err(DataFusionError::Internal("more rows leave a frame than are in it".into()));
            };
            let rows = rows_of(first);
            if rows <= leaving {
                leaving -= rows;
                self.frame.pop_front();
                continue;
            }
            for array in first.iter_mut() {
                *array = array.slice(leaving, rows - leaving);
            }
            leaving = 0;
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        if !self.is_current {
            self.recompute()?;
        }
        self.current.evaluate()
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.current.size() + self.frame.iter().flatten().map(bytes_of).sum::<usize>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Err(DataFusionError::Internal("the frame of a window has no partial results".into()))
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        Err(DataFusionError::Internal("the frame of a window has no partial results".into()))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use arrow::array::{AsArray, Float64Array};
    use arrow::datatypes::{Field, Float64Type};
    use datafusion::functions_aggregate::sum::sum_udaf;

    use super::*;

    /// Returns the moving sum over the last `width` rows, for each row.
    fn sums(values: &[f64], width: usize) -> Vec<f64> {
        let field: FieldRef = Field::new("x", DataType::Float64, true).into();
        let schema = Schema::new(vec![field.clone()]);
        let x = datafusion::physical_expr::expressions::col("x", &schema).unwrap();
        let args = AccumulatorArgs {
            return_field: field.clone(),
            schema: &schema,
            ignore_nulls: false,
            order_bys: &[],
            is_reversed: false,
            name: "sum(x)",
            is_distinct: false,
            exprs: &[x],
            expr_fields: &[field],
        };
        let mut sum = over_frames(sum_udaf()).create_sliding_accumulator(args).unwrap();
        let rows: ArrayRef = Arc::new(Float64Array::from(values.to_vec()));
        let evaluated = (0..values.len()).map(|row| {
            sum.update_batch(&[rows.slice(row, 1)]).unwrap();
            if row >= width {
                sum.retract_batch(&[rows.slice(row - width, 1)]).unwrap();
            }
            sum.evaluate().unwrap().to_array().unwrap().as_primitive::<Float64Type>().value(0)
        });
        evaluated.collect()
    }

    #[test]
    fn what_leaves_a_frame_leaves_no_trace() {
        assert_eq!(sums(&[1e16, 1.0, 2.0, 3.0], 2), [1e16, 1e16, 3.0, 5.0]);
        let recovers = sums(&[f64::NAN, 1.0, f64::INFINITY, 2.0, 3.0], 2);
        assert!(recovers[1].is_nan() && recovers[2..] == [f64::INFINITY, f64::INFINITY, 5.0]);
    }

    #[test]
    fn long_frames_are_put_together() {
        let values: Vec<f64> = (0..500).map(f64::from).collect();
        for width in [1, 31, 32, 33, 100, 1000] {
            let expected = (0..500usize).map(|row| values[(row + 1).saturating_sub(width)..=row].iter().sum::<f64>());
            assert_eq!(sums(&values, width), expected.collect::<Vec<_>>(), "{width}");
        }
    }
}
