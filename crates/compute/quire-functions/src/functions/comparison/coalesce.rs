//! `coalesce`, `greatest`, `least` and `nullif` of arguments that have one representation.

use std::cmp::Ordering;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray, make_comparator};
use arrow::compute::kernels::zip::zip;
use arrow::compute::{SortOptions, is_not_null, nullif};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::functions::core::coalesce;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use quire_values::selected;

use super::keys::keys;
use crate::functions::base::call_name::call_name;
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, form, variadic};
use crate::functions::casts::representations::PINNED;

pub(crate) fn udfs() -> [ScalarUDF; 4] {
    [
        Coalesce::udf(false),
        Function::udf("quire_greatest", vec![variadic(&[Kind::Any], PINNED, |call| extreme(call, Ordering::is_ge))]),
        Function::udf("quire_least", vec![variadic(&[Kind::Any], PINNED, |call| extreme(call, Ordering::is_le))]),
        Function::udf("quire_nullif", vec![form(&[Kind::Any, Kind::Any], PINNED, unless_equal)]),
    ]
}

/// Builds a `coalesce` call that the optimizer turns into a CASE, which its rules understand. The CASE has each argument but the last
/// twice.
pub fn coalesce_as_case(arguments: Vec<Expr>) -> Expr {
    Coalesce::udf(true).call(arguments)
}

/// The function `coalesce`. With `becomes_case` it is rewritten as a CASE. Otherwise it stays a call, which the planner makes short-circuit
/// after optimization if later arguments compute something.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Coalesce {
    signature: Signature,
    becomes_case: bool,
}

impl Coalesce {
    fn udf(becomes_case: bool) -> ScalarUDF {
        ScalarUDF::from(Coalesce { signature: Signature::variadic_any(Volatility::Immutable), becomes_case })
    }
}

impl ScalarUDFImpl for Coalesce {
    fn name(&self) -> &str {
        "coalesce"
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        call_name(self.name(), args)
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        Ok(given[0].clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let is_nullable = args.arg_fields.iter().all(|field| field.is_nullable());
        Ok(Arc::new(Field::new(self.name(), args.arg_fields[0].data_type().clone(), is_nullable)))
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        if self.becomes_case { coalesce().simplify(args, info) } else { Ok(ExprSimplifyResult::Original(args)) }
    }

    fn conditional_arguments<'a>(&self, args: &'a [Expr]) -> Option<(Vec<&'a Expr>, Vec<&'a Expr>)> {
        args.split_first().map(|(first, rest)| (vec![first], rest.iter().collect()))
    }

    fn short_circuits(&self) -> bool {
        true
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let mut found = args.args[0].to_array(args.number_rows)?;
        for next in &args.args[1..] {
            found = selected(is_not_null(&found)?.values(), &found, &next.to_array(args.number_rows)?)?;
        }
        Ok(ColumnarValue::Array(found))
    }
}

fn keys_of(call: &Call, argument: usize) -> Result<ArrayRef> {
    keys(&call.arrays[argument], &call.fields[argument], Some(call.time_context))
}

fn unless_equal(call: &Call) -> Result<ArrayRef> {
    let compare = make_comparator(&keys_of(call, 0)?, &keys_of(call, 1)?, SortOptions::default())?;
    let are_equal: BooleanArray = (0..call.rows).map(|row| Some(compare(row, row).is_eq())).collect();
    Ok(nullif(&call.arrays[0], &are_equal)?)
}

fn extreme(call: &Call, stays: fn(Ordering) -> bool) -> Result<ArrayRef> {
    extreme_by(&call.arrays, &|argument| keys_of(call, argument), stays)
}

/// Returns the greatest or least of several columns in each row, compared by their keys. Among equal values the first wins.
pub(crate) fn extreme_by(
    values: &[ArrayRef],
    keys_of: &dyn Fn(usize) -> Result<ArrayRef>,
    stays: fn(Ordering) -> bool,
) -> Result<ArrayRef> {
    let (mut best, mut best_key) = (values[0].clone(), keys_of(0)?);
    for (argument, value) in values.iter().enumerate().skip(1) {
        let key = keys_of(argument)?;
        let compare = make_comparator(&best_key, &key, SortOptions::default())?;
        let stays = |row: usize| value.is_null(row) || best.is_valid(row) && stays(compare(row, row));
        let stays: BooleanArray = (0..value.len()).map(|row| Some(stays(row))).collect();
        (best, best_key) = (zip(&stays, &best, value)?, zip(&stays, &best_key, &key)?);
    }
    Ok(best)
}
