//! Which of DataFusion's window expressions are supported, and what they compute.
//!
//! DataFusion 55.2 has no accessors for a call's FILTER, its IGNORE NULLS, and whether it is reversed. These are the last fields of its
//! `Debug` text. A call whose text ends in any other way than expected stays DataFusion's, and so does one whose type is an error.

use std::sync::Arc;

use arrow::array::{ArrayRef, new_null_array};
use arrow::datatypes::{DataType, Schema};
use datafusion::common::ScalarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::window::{PlainAggregateWindowExpr, SlidingAggregateWindowExpr, StandardWindowExpr, WindowExpr};
use datafusion::physical_plan::windows::WindowUDFExpr;

use super::aggregates::{Aggregate, integer_width};
use super::frames::{Bound, Frame};

#[derive(Clone, Copy, Debug)]
pub(super) enum Ranking {
    RowNumber,
    Rank,
    DenseRank,
}

#[derive(Clone, Debug)]
pub(super) enum Function {
    Ranking(Ranking),
    /// The first or last value of the frame, or the one value of `default` if the frame is empty. `lag` and `lead` have a frame of one row.
    Value {
        is_first: bool,
        default: ArrayRef,
    },
    /// An aggregate, with the type of its result.
    Aggregate(Aggregate, DataType),
}

#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) function: Function,
    pub(super) argument: Option<Arc<dyn PhysicalExpr>>,
    pub(super) frame: Frame,
}

impl Call {
    pub(super) fn of(expr: &dyn WindowExpr, input: &Schema) -> Option<Call> {
        let Some(standard) = expr.as_any().downcast_ref::<StandardWindowExpr>() else { return aggregate(expr, input) };
        let call = standard.get_standard_func_expr().as_any().downcast_ref::<WindowUDFExpr>()?;
        let ranking = match call.fun().name() {
            "row_number" => Ranking::RowNumber,
            "rank" => Ranking::Rank,
            "dense_rank" => Ranking::DenseRank,
            _ => return value(expr, call, input),
        };
        Some(Call { function: Function::Ranking(ranking), argument: None, frame: Frame::of_one_row(0) })
    }

    pub(super) fn needs_peers(&self) -> bool {
        matches!(self.function, Function::Ranking(Ranking::Rank | Ranking::DenseRank))
            || [self.frame.start, self.frame.end].contains(&Bound::Peers)
    }
}

fn value(expr: &dyn WindowExpr, call: &WindowUDFExpr, input: &Schema) -> Option<Call> {
    let (name, (argument, constants)) = (call.fun().name(), call.args().split_first()?);
    let ty = argument.data_type(input).ok().filter(|ty| !ty.is_nested() && !ty.is_null())?;
    let constants: Vec<&ScalarValue> =
        constants.iter().map(|constant| constant.downcast_ref::<Literal>().map(Literal::value)).collect::<Option<_>>()?;
    let is_reversed: bool = format!("{call:?}").strip_suffix(", ignore_nulls: false }")?.rsplit_once("is_reversed: ")?.1.parse().ok()?;
    let frame = match name {
        // DataFusion reverses each of these into the other.
        "first_value" | "last_value" if constants.is_empty() => Frame::of(expr.get_window_frame())?,
        "lag" | "lead" => {
            let count = match constants.first() {
                None => 1,
                Some(ScalarValue::Int32(Some(count))) => *count as isize,
                Some(ScalarValue::Int64(Some(count))) => *count as isize,
                Some(_) => return None,
            };
            Frame::of_one_row(if (name == "lag") == is_reversed { count } else { count.checked_neg()? })
        }
        _ => return None,
    };
    let default = match constants.get(1) {
        Some(default) if !default.is_null() => default.cast_to(&ty).ok()?.to_array().ok()?,
        _ => new_null_array(&ty, 1),
    };
    Some(Call { function: Function::Value { is_first: name != "last_value", default }, argument: Some(argument.clone()), frame })
}

fn aggregate(expr: &dyn WindowExpr, input: &Schema) -> Option<Call> {
    let call = match expr.as_any().downcast_ref::<PlainAggregateWindowExpr>() {
        Some(plain) => plain.get_aggregate_expr(),
        None => expr.as_any().downcast_ref::<SlidingAggregateWindowExpr>()?.get_aggregate_expr(),
    };
    let [argument]: [Arc<dyn PhysicalExpr>; 1] = call.expressions().try_into().ok()?;
    let (given, ty) = (argument.data_type(input).ok()?, call.field().data_type().clone());
    let aggregate = match (call.fun().name(), &given, &ty) {
        ("count", _, DataType::Int64) => Aggregate::Count,
        // The last digits of a sum of floats depend on the order in which Arrow adds them up, so that sum stays DataFusion's.
        ("sum", DataType::Int64, DataType::Int64) | ("sum", DataType::Decimal128(..), DataType::Decimal128(..)) => Aggregate::Sum,
        ("min", ..) if integer_width(&given).is_some() => Aggregate::Min,
        ("max", ..) if integer_width(&given).is_some() => Aggregate::Max,
        _ => return None,
    };
    let frame = Frame::of(expr.get_window_frame())?;
    let is_of_all_rows = !call.is_distinct() && format!("{expr:?}").ends_with(", filter: None }");
    is_of_all_rows.then_some(Call { function: Function::Aggregate(aggregate, ty), argument: Some(argument), frame })
}
