//! Window functions whose frame bounds are computed for each row and passed as arguments.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, make_comparator, new_empty_array};
use arrow::compute::{SortOptions, filter};
use arrow::datatypes::{DataType, FieldRef, Schema};
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    AggregateUDF, PartitionEvaluator, Signature, SortExpr, Volatility, WindowFunctionDefinition, WindowUDFImpl,
};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_expr::expressions::{Column, Literal};
use quire_error::SqlError;
use quire_functions::functions::sql_error;
use quire_kit::cancel;

/// The number of arguments appended to a window function's own: whether the row passes FILTER, its sort key, and the first and the last key
/// of its frame.
const ARGUMENTS_ADDED: usize = 4;

/// A window function whose frame bounds are arguments. It wraps an aggregate, or a function that picks a row of its frame.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FramedFunction {
    function: WindowFunctionDefinition,
    result: FieldRef,
    order: SortOptions,
    /// Whether all frames begin at the partition's start, and whether they all end at its end.
    unbounded: [bool; 2],
    signature: Signature,
}

impl FramedFunction {
    pub fn new(function: WindowFunctionDefinition, result: FieldRef, order: &SortExpr, unbounded: [bool; 2]) -> FramedFunction {
        let order = SortOptions { descending: !order.asc, nulls_first: order.nulls_first };
        FramedFunction { function, result, order, unbounded, signature: Signature::variadic_any(Volatility::Immutable) }
    }

    /// Returns each row's window frame. As in PostgreSQL, neither end ever moves back.
    fn frames(&self, keys: &ArrayRef, first: &ArrayRef, last: &ArrayRef) -> Result<impl Iterator<Item = Result<Range<usize>>> + use<>> {
        let (to_first, to_last) = (make_comparator(keys, first, self.order)?, make_comparator(keys, last, self.order)?);
        let (rows, [from_first, through_last]) = (keys.len(), self.unbounded);
        let (mut start, mut end) = (0, if through_last { rows } else { 0 });
        Ok((0..rows).map(move |row| {
            cancel::check().map_err(|cancelled| sql_error(SqlError::from(cancelled)))?;
            while !from_first && start < rows && to_first(start, row).is_lt() {
                start += 1;
            }
            while end < rows && to_last(end, row).is_le() {
                end += 1;
            }
            Ok(start..end.max(start))
        }))
    }
}

impl WindowUDFImpl for FramedFunction {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn field(&self, args: WindowUDFFieldArgs) -> Result<FieldRef> {
        // A frame may be empty.
        Ok(Arc::new(self.result.as_ref().clone().with_name(args.name()).with_nullable(true)))
    }

    fn partition_evaluator(&self, args: PartitionEvaluatorArgs) -> Result<Box<dyn PartitionEvaluator>> {
        let own = args.input_exprs().len().saturating_sub(ARGUMENTS_ADDED);
        let (exprs, fields) = (&args.input_exprs()[..own], &args.input_fields()[..own]);
        let function = match &self.function {
            WindowFunctionDefinition::AggregateUDF(function) => Function::Aggregate(Box::new(over_columns(function, exprs, fields)?)),
            WindowFunctionDefinition::WindowUDF(function) => Function::Chosen(
                function.partition_evaluator_factory(PartitionEvaluatorArgs::new(exprs, fields, false, args.ignore_nulls()))?,
            ),
        };
        Ok(Box::new(Partition { framed: self.clone(), function }))
    }
}

/// Builds an aggregate expression over its arguments as columns. Literals stay literals, since some aggregates need a constant before they
/// begin.
fn over_columns(function: &Arc<AggregateUDF>, exprs: &[Arc<dyn PhysicalExpr>], fields: &[FieldRef]) -> Result<AggregateFunctionExpr> {
    let column = |(at, expr): (usize, &Arc<dyn PhysicalExpr>)| match expr.is::<Literal>() {
        true => expr.clone(),
        false => Arc::new(Column::new(fields[at].name(), at)),
    };
    let aggregate = AggregateExprBuilder::new(function.clone(), exprs.iter().enumerate().map(column).collect());
    aggregate.schema(Arc::new(Schema::new(fields))).alias(function.name()).build()
}

#[derive(Debug)]
enum Function {
    Aggregate(Box<AggregateFunctionExpr>),
    Chosen(Box<dyn PartitionEvaluator>),
}

/// The evaluator of a window function with computed frames, for one whole partition.
#[derive(Debug)]
struct Partition {
    framed: FramedFunction,
    function: Function,
}

impl PartitionEvaluator for Partition {
    fn evaluate_all(&mut self, args: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let Some((args, [counts, keys, first, last])) = args.split_last_chunk::<ARGUMENTS_ADDED>() else {
            return internal_err!("a window function lacks its frame");
        };
        if rows == 0 {
            return Ok(new_empty_array(self.framed.result.data_type()));
        }
        let frames = self.framed.frames(keys, first, last)?;
        let values = match &mut self.function {
            Function::Chosen(function) => frames.map(|frame| function.evaluate(args, &frame?)).collect::<Result<Vec<_>>>()?,
            Function::Aggregate(function) => {
                let counts = arrow::compute::cast(counts, &DataType::Boolean)?;
                aggregated(function, args, counts.as_boolean(), frames, !self.framed.unbounded[0])?
            }
        };
        quire_scan::scalars_to_array(values)
    }
}

/// Computes the aggregate over each window frame. `moves` is true if the start of the frame can advance.
fn aggregated(
    function: &AggregateFunctionExpr,
    args: &[ArrayRef],
    counts: &BooleanArray,
    frames: impl Iterator<Item = Result<Range<usize>>>,
    moves: bool,
) -> Result<Vec<ScalarValue>> {
    let mut accumulator = if moves { function.create_sliding_accumulator()? } else { function.create_accumulator()? };
    let of_none = function.default_value(function.field().data_type())?;
    let counted = |rows: Range<usize>| {
        let counts = counts.slice(rows.start, rows.len());
        args.iter().map(|values| filter(&values.slice(rows.start, rows.len()), &counts)).collect::<Result<Vec<_>, _>>()
    };
    let (mut held, mut value, mut values) = (0..0, of_none.clone(), vec![]);
    for frame in frames {
        let frame = frame?;
        if frame.end > held.end {
            accumulator.update_batch(&counted(held.end..frame.end)?)?;
        }
        if frame.start > held.start {
            accumulator.retract_batch(&counted(held.start..frame.start)?)?;
        }
        if frame != held {
            value = if frame.is_empty() { of_none.clone() } else { accumulator.evaluate()? };
        }
        values.push(value.clone());
        held = frame;
    }
    Ok(values)
}
