//! Recognizes the supported window expressions of DataFusion, and describes what they compute.
//!
//! DataFusion 55.2 has no accessors for a call's FILTER, its IGNORE NULLS, and whether it is reversed. These are the last fields of its
//! `Debug` text. A call whose text ends unexpectedly is left to DataFusion, and so is one whose type is an error.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, new_null_array};
use arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::{Result, ScalarValue};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{Column, Literal, lit};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::window::{PlainAggregateWindowExpr, SlidingAggregateWindowExpr, StandardWindowExpr, WindowExpr};
use datafusion::physical_plan::windows::WindowUDFExpr;
use quire_optimizer::CARRIED;
use quire_types::rows_with_few_buffers;

use super::aggregates::{Aggregate, integer_width};
use super::frames::{Bound, Frame};
use super::rankings::{Ranking, Share};
use super::values::Pick;

#[derive(Clone, Debug)]
pub(super) enum Function {
    Ranking(Ranking),
    Share(Share),
    /// A function that picks one value of the frame, or `default` if the frame lacks that row. `lag` and `lead` have a frame of one row.
    Value {
        pick: Pick,
        default: ArrayRef,
    },
    /// The value of the last right row, for an ASOF join.
    Carried,
    /// A count, sum, minimum or maximum of integer-like values, with its result type.
    Aggregate(Aggregate, DataType),
    /// An aggregate that DataFusion's accumulator computes, over frames that start at the partition's first row.
    Growing(Arc<AggregateFunctionExpr>),
    /// A window call that DataFusion evaluates on one whole partition at a time.
    ByPartition(Arc<dyn WindowExpr>),
}

#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) function: Function,
    /// The argument expressions, or `None` if the function reads no values.
    arguments: Option<Vec<Arc<dyn PhysicalExpr>>>,
    pub(super) frame: Frame,
}

impl Call {
    /// Recognizes a window call that can be computed without holding a partition in memory. Returns `None` for any other.
    pub(super) fn of(expr: &dyn WindowExpr, input: &Schema) -> Option<Call> {
        let Some(standard) = expr.as_any().downcast_ref::<StandardWindowExpr>() else { return aggregate(expr, input) };
        let call = standard.get_standard_func_expr().as_any().downcast_ref::<WindowUDFExpr>()?;
        let ranking = |ranking| (Function::Ranking(ranking), Frame::of_one_row(0));
        let share = |share| (Function::Share(share), Frame::PARTITION);
        let (function, frame) = match call.fun().name() {
            "row_number" => ranking(Ranking::RowNumber),
            "rank" => ranking(Ranking::Rank),
            "dense_rank" => ranking(Ranking::DenseRank),
            "percent_rank" => share(Share::PercentRank),
            "cume_dist" => share(Share::CumeDist),
            "ntile" => share(Share::Tile(positive(call.args().first()?.downcast_ref::<Literal>()?.value())?)),
            CARRIED => {
                return Some(Call { function: Function::Carried, arguments: Some(call.args().to_vec()), frame: Frame::of_one_row(0) });
            }
            _ => return value(expr, call, input),
        };
        Some(Call { function, arguments: None, frame })
    }

    /// Wraps any window call for evaluation on whole partitions. Its arguments are the input's columns, with NULL in place of those that it
    /// does not read.
    pub(super) fn by_partition(expr: &Arc<dyn WindowExpr>, input: &Schema) -> Call {
        let (arguments, keys) = (expr.expressions(), expr.order_by().iter().map(|key| &key.expr));
        let read: Vec<usize> = arguments.iter().chain(keys).flat_map(collect_columns).map(|column| column.index()).collect();
        let may_read_any = !expr.as_any().is::<StandardWindowExpr>() && may_have_filter(expr.as_ref());
        let column = |at: usize| -> Arc<dyn PhysicalExpr> {
            if may_read_any || read.contains(&at) { Arc::new(Column::new(input.field(at).name(), at)) } else { lit(ScalarValue::Null) }
        };
        let arguments = Some((0..input.fields().len()).map(column).collect());
        Call { function: Function::ByPartition(expr.clone()), arguments, frame: Frame::PARTITION }
    }

    pub(super) fn needs_peers(&self) -> bool {
        matches!(
            self.function,
            Function::Ranking(Ranking::Rank | Ranking::DenseRank) | Function::Share(Share::PercentRank | Share::CumeDist)
        ) || [self.frame.start, self.frame.end].contains(&Bound::Peers)
    }

    /// Evaluates the call's arguments on an input batch. An argument that is a column keeps its field.
    pub(super) fn arguments(&self, batch: &RecordBatch) -> Result<Option<RecordBatch>> {
        let Some(arguments) = &self.arguments else { return Ok(None) };
        let (mut fields, mut columns) = (vec![], vec![]);
        for argument in arguments {
            let values = argument.evaluate(batch)?.into_array(batch.num_rows())?;
            fields.push(match argument.downcast_ref::<Column>() {
                Some(column) => batch.schema_ref().fields()[column.index()].clone(),
                None => Arc::new(Field::new("", values.data_type().clone(), true)),
            });
            columns.push(values);
        }
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        let values = RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options)?;
        // DataFusion's functions take values one by one, and each value lists all buffers of its batch.
        let is_datafusions = matches!(self.function, Function::Growing(_) | Function::ByPartition(_));
        Ok(Some(if is_datafusions { rows_with_few_buffers(&values)? } else { values }))
    }
}

fn positive(count: &ScalarValue) -> Option<usize> {
    let ScalarValue::Int64(Some(count)) = count.cast_to(&DataType::Int64).ok()? else { return None };
    usize::try_from(count).ok().filter(|count| *count > 0)
}

fn may_have_filter(aggregate: &dyn WindowExpr) -> bool {
    !format!("{aggregate:?}").ends_with(", filter: None }")
}

fn value(expr: &dyn WindowExpr, call: &WindowUDFExpr, input: &Schema) -> Option<Call> {
    let (name, (argument, constants)) = (call.fun().name(), call.args().split_first()?);
    let ty = argument.data_type(input).ok().filter(|ty| !ty.is_nested() && !ty.is_null())?;
    let constants: Vec<&ScalarValue> =
        constants.iter().map(|constant| constant.downcast_ref::<Literal>().map(Literal::value)).collect::<Option<_>>()?;
    let is_reversed: bool = format!("{call:?}").strip_suffix(", ignore_nulls: false }")?.rsplit_once("is_reversed: ")?.1.parse().ok()?;
    let (pick, frame) = match name {
        // DataFusion reverses each of these into the other.
        "first_value" if constants.is_empty() => (Pick::After(0), Frame::of(expr.get_window_frame())?),
        "last_value" if constants.is_empty() => (Pick::Last, Frame::of(expr.get_window_frame())?),
        "nth_value" if !is_reversed => (Pick::After(positive(constants.first()?)? - 1), Frame::of(expr.get_window_frame())?),
        "lag" | "lead" => {
            let count = match constants.first() {
                None => 1,
                Some(ScalarValue::Int32(Some(count))) => *count as isize,
                Some(ScalarValue::Int64(Some(count))) => *count as isize,
                Some(_) => return None,
            };
            (Pick::After(0), Frame::of_one_row(if (name == "lag") == is_reversed { count } else { count.checked_neg()? }))
        }
        _ => return None,
    };
    let default = match constants.get(1) {
        Some(default) if !default.is_null() => default.cast_to(&ty).ok()?.to_array().ok()?,
        _ => new_null_array(&ty, 1),
    };
    Some(Call { function: Function::Value { pick, default }, arguments: Some(vec![argument.clone()]), frame })
}

fn aggregate(expr: &dyn WindowExpr, input: &Schema) -> Option<Call> {
    let call = match expr.as_any().downcast_ref::<PlainAggregateWindowExpr>() {
        Some(plain) => plain.get_aggregate_expr(),
        None => expr.as_any().downcast_ref::<SlidingAggregateWindowExpr>()?.get_aggregate_expr(),
    };
    let frame = Frame::of(expr.get_window_frame()).filter(|_| !may_have_filter(expr))?;
    let function = match of_integers(call, input) {
        Some(aggregate) => Function::Aggregate(aggregate, call.field().data_type().clone()),
        None if frame.start == Bound::Partition => Function::Growing(Arc::new(call.clone())),
        None => return None,
    };
    Some(Call { function, arguments: Some(call.expressions()), frame })
}

fn of_integers(call: &AggregateFunctionExpr, input: &Schema) -> Option<Aggregate> {
    let [argument]: [Arc<dyn PhysicalExpr>; 1] = call.expressions().try_into().ok()?;
    let given = argument.data_type(input).ok()?;
    match (call.fun().name(), &given, call.field().data_type()) {
        _ if call.is_distinct() => None,
        ("count", _, DataType::Int64) => Some(Aggregate::Count),
        ("sum", DataType::Int64, DataType::Int64) | ("sum", DataType::Decimal128(..), DataType::Decimal128(..)) => Some(Aggregate::Sum),
        ("min", ..) if integer_width(&given).is_some() => Some(Aggregate::Min),
        ("max", ..) if integer_width(&given).is_some() => Some(Aggregate::Max),
        _ => None,
    }
}
