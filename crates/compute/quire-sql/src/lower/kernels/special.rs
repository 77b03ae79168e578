//! Lowers the calls whose kernels depend on their arguments' representations or constant values. Each function here gets the SQL function's
//! name, arguments and result type.

use std::sync::Arc;

use arrow::array::StringViewArray;
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Field};
use datafusion::common::ScalarValue;
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::logical_expr::{Expr, when};
use quire_binder::tree::{CastContext, Constant};
use quire_binder::{Result, SqlError, Type, builtins};
use quire_error::sqlstate;
use quire_functions::functions::{FIELD_UNIFORM_SCALE, FINITE_PART, MULTIRANGE_CONSTRUCTORS, TypedCall, range_constructor};
use quire_operators::errors::datafusion_error;
use quire_settings::postgres_version::PostgresVersion;
use quire_types::{RangeOver, SqlType};

use super::registry::unregistered;
use super::sets::list_field;
use crate::lower::numeric::without_scale;
use crate::lower::value::pinned;
use crate::lower::{Lowering, Value};
use crate::postgres::fixed_rows;

impl Lowering<'_> {
    /// Converts a value to its base type without a modifier, in the representation that holds every value of that type.
    pub(super) fn plainest(&self, value: Value) -> Result<Value> {
        let ty = value.ty.base(&self.catalog).plain();
        self.widest(self.convert(value, ty)?)
    }

    /// Rewrites an `extract` call that can be infinite to yield a Decimal128 in which ±10³⁰ stands for infinity; `None` for other values.
    pub(crate) fn finite_part(&self, value: &Value) -> Result<Option<Value>> {
        let Expr::ScalarFunction(call) = &value.expr else { return Ok(None) };
        let is_part = call.name() == "extract" && value.field.metadata().contains_key(FIELD_UNIFORM_SCALE);
        let Some(typed) = TypedCall::of(&call.func).filter(|_| is_part) else { return Ok(None) };
        let args = call.args.iter().zip(typed.arguments()).map(|(arg, field)| Value::new(arg.clone(), Type::ANY, field.clone()));
        self.kernel(FINITE_PART, args.collect(), value.ty).map(Some)
    }
}

fn constant_text(value: &Value) -> Option<&str> {
    value.as_literal()?.try_as_str()?
}

/// Lowers `pg_typeof` to a constant. A volatile argument is still computed, for its side effects.
pub(super) fn type_of(this: &mut Lowering<'_>, _: &str, args: Vec<Value>, ty: Type) -> Result<Value> {
    let oid = this.constant(&Constant::Integer(args[0].ty.oid.into()), ty)?;
    if !args[0].expr.is_volatile() {
        return Ok(oid);
    }
    Ok(oid.with_expr(when(args[0].expr.clone().is_null(), oid.expr.clone()).otherwise(oid.expr.clone()).map_err(datafusion_error)?))
}

/// Lowers `abs`, `sign` and the rounding functions of numerics. The result stays a Decimal128 if it certainly fits; a small precision keeps
/// later arithmetic in 128 bits too.
pub(super) fn rounding(this: &mut Lowering<'_>, name: &str, mut args: Vec<Value>, ty: Type) -> Result<Value> {
    let number = if name == "abs" { args.remove(0) } else { without_scale(args.remove(0)) };
    let digits = match (number.data_type(), args.first().map(Value::as_literal)) {
        (&DataType::Decimal128(precision, scale), None) if name == "abs" => Some((i64::from(precision), i64::from(scale))),
        (&DataType::Decimal128(precision, scale), None) => Some((i64::from(precision) - i64::from(scale) + 1, 0)),
        (&DataType::Decimal128(precision, scale), Some(Some(&ScalarValue::Int32(Some(wanted))))) => {
            let wanted = i64::from(wanted.max(0));
            Some((i64::from(precision) - i64::from(scale) + 1 + wanted, wanted))
        }
        _ => None,
    };
    let Some((precision, scale)) = digits.filter(|(precision, _)| *precision <= i64::from(DECIMAL128_MAX_PRECISION)) else {
        args.insert(0, this.plainest(number)?);
        return this.kernel(name, args, ty);
    };
    args.insert(0, number);
    Ok(pinned(name, args, ty, Arc::new(Field::new("", DataType::Decimal128(precision as u8, scale as i8), true))))
}

/// Lowers `extract`, whose kernel chooses the result's representation. A timestamp's Julian day is computed in SQL, because the kernel's
/// millionths are too coarse.
pub(super) fn extract(this: &mut Lowering<'_>, name: &str, args: Vec<Value>, ty: Type) -> Result<Value> {
    const JULIAN: &str = "extract(julian FROM $2::date) + \
        CASE WHEN isfinite($2) THEN trunc(extract(epoch FROM $2::time) * 1000000) / 86400000000 ELSE 0 END";
    let is_julian = constant_text(&args[0]).is_some_and(|unit| unit.eq_ignore_ascii_case("julian"));
    if is_julian && matches!(args[1].data_type(), DataType::Timestamp(..)) {
        this.template(JULIAN, args, ty)
    } else {
        this.unconverted(name, args, ty)
    }
}

/// Lowers `left` or `right` of an `integer` count. DataFusion's kernels take the count as a `bigint`.
pub(super) fn with_bigint_count(this: &mut Lowering<'_>, name: &str, mut args: Vec<Value>, ty: Type) -> Result<Value> {
    let count = this.convert(args.remove(1), Type::INT8)?;
    args.push(count);
    this.kernel(name, args, ty)
}

/// Lowers the `regexp_` functions of `citext` by adding the flag `i`. The caller's flags come after it, and so can undo it.
pub(super) fn ignoring_case(this: &mut Lowering<'_>, name: &str, args: Vec<Value>, ty: Type) -> Result<Value> {
    let rest = match (name, args.len()) {
        ("regexp_replace", 3) => "$3, 'i'",
        (_, 2) => "'i'",
        (_, 3) => "'i' || $3",
        _ => "$3, 'i' || $4",
    };
    this.template(&format!("{name}($1::text, $2::text, {rest})"), args, ty)
}

/// Lowers a cast function that returns a vector. Its arguments are the value, a type modifier, and whether the cast is explicit.
pub(super) fn vector_cast(this: &mut Lowering<'_>, _: &str, mut args: Vec<Value>, ty: Type) -> Result<Value> {
    let vector = this.cast(args.remove(0), ty, CastContext::Explicit)?;
    args.insert(0, vector);
    this.kernel("quire_vector_with_modifier", args, ty)
}

/// Lowers `pg_collation_for` of a value that has the collation of its type. The binder has replaced all other calls.
pub(super) fn collation_for(this: &mut Lowering<'_>, _: &str, args: Vec<Value>, ty: Type) -> Result<Value> {
    match args[0].ty {
        Type::UNKNOWN => this.constant(&Constant::Null, ty),
        Type::NAME => Ok(Value::text("\"C\"")),
        given if given.is_collatable(&this.catalog) => Ok(Value::text("\"default\"")),
        given => {
            Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("collations are not supported by type {}", given.name(&this.catalog))))
        }
    }
}

/// Lowers `greatest` or `least` whose first argument is a list of collations. The values are converted to one representation.
pub(super) fn collated_choice(this: &mut Lowering<'_>, name: &str, mut args: Vec<Value>, ty: Type) -> Result<Value> {
    let values = this.unify(args.split_off(1), ty)?;
    let field = values[0].field.clone();
    args.extend(values);
    Ok(pinned(name, args, ty, field))
}

/// Lowers a function that changes an array, such as `array_append`, converting old and new elements to one representation.
pub(super) fn changed_array(this: &mut Lowering<'_>, name: &str, args: Vec<Value>, ty: Type) -> Result<Value> {
    let args = with_known_fields(this, args)?;
    this.kernel(name, args.into_iter().map(|arg| this.plainest(arg)).collect::<Result<_>>()?, ty)
}

/// Gives each constant array of `record` that is NULL or empty the fields of the records in the other arguments.
fn with_known_fields(this: &Lowering<'_>, args: Vec<Value>) -> Result<Vec<Value>> {
    let lacks_fields = |arg: &Value| arg.has_no_records() || arg.ty.is(Type::RECORD_ARRAY) && arg.is_null();
    let known = args.iter().filter(|arg| !arg.is_null() && !arg.has_no_records()).find_map(|arg| match arg.ty.plain() {
        Type::RECORD_ARRAY => Some(arg.field.clone()),
        Type::RECORD => Some(list_field(&arg.field)),
        _ => None,
    });
    let Some(field) = known else { return Ok(args) };
    args.into_iter().map(|arg| if lacks_fields(&arg) { this.represent(arg, &field) } else { Ok(arg) }).collect()
}

/// Lowers the constructor of a multirange from an array of ranges.
pub(super) fn multirange(this: &mut Lowering<'_>, name: &str, mut args: Vec<Value>, ty: Type) -> Result<Value> {
    let (function, ranges) = (range_constructor(MULTIRANGE_CONSTRUCTORS[2]).ok_or_else(|| unregistered(name))?, args.remove(0));
    this.value(TypedCall::udf(Arc::new(function), vec![ranges.field], this.field_of(ty)?).call(vec![ranges.expr]), ty)
}

/// Lowers the test whether a range contains an element. An element of a user-defined range type is passed as the range that contains only
/// that element.
pub(super) fn range_has_element(this: &mut Lowering<'_>, name: &str, mut args: Vec<Value>, ty: Type) -> Result<Value> {
    let mut element = args.remove(usize::from(!name.starts_with("elem")));
    if let Some(over @ RangeOver::User { .. }) = args[0].sql_type().range_over() {
        let range = Type::of(SqlType::Range(over));
        element = this.kernel("quire_range_of_value", vec![Value::null(range, this.field_of(range)?)?, element], range)?;
    }
    args.push(element);
    this.kernel("quire_range_contains", args, ty)
}

pub(super) fn keywords(this: &mut Lowering<'_>, name: &str, _: Vec<Value>, ty: Type) -> Result<Value> {
    let columns: Vec<_> = builtins::functions_named(name)[0].columns.iter().map(|(name, ty)| (name.to_string(), *ty)).collect();
    let version = this.cell.settings().lock().postgres_version();
    let table = if version == PostgresVersion::V18 { "keywords_18" } else { "keywords" };
    let lists = columns.iter().map(|(column, _)| {
        let texts: StringViewArray = fixed_rows::texts(table, column).map(Some).collect();
        Value::scalar(SingleRowListArrayBuilder::new(Arc::new(texts)).build_list_scalar(), Type::TEXT_ARRAY)
    });
    this.zipped(lists.collect(), &columns, ty)
}
