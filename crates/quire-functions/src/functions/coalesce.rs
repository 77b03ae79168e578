//! `coalesce`, `greatest`, `least` and `nullif`, where the planner finds no type for their arguments: for a date and a text, which is read as a date,
//! for numerics with all their digits beside other numbers, and for kindred types; and where the greatest, or what is equal, is another one to Arrow.

use std::cmp::Ordering;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray, make_comparator};
use arrow::compute::kernels::zip::zip;
use arrow::compute::{SortOptions, cast, is_not_null};
use arrow::datatypes::{DataType, Field, FieldRef, TimeUnit};
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::functions::core::{coalesce, greatest, least, nullif};
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, lit,
};
use quire_types::SqlType;

use super::call_name::call_name;
use super::canonical::{as_compared, has_twins};
use super::cast::udf as cast_udf;
use super::clock::home_of;
use super::compared_keys::compared_keys;
use super::exact::{exact, is_exact};
use super::jsonb::as_document;
use super::kindred::kindred;
use super::native::sql_error;
use crate::SqlError;
use crate::values::cast_to;

/// The type that the result has if some arguments are numerics with all their digits, and others are not: that one, or double precision. Likewise
/// if they are of kindred types.
fn mixed(given: &[DataType]) -> Option<DataType> {
    if let Some(ty) = kindred(given) {
        return Some(ty.arrow());
    }
    if !given.iter().any(is_exact) || given.iter().all(|ty| is_exact(ty) || ty.is_null()) {
        return None;
    }
    Some(if given.iter().any(DataType::is_floating) { DataType::Float64 } else { DataType::LargeBinary })
}

/// The type of numerics beside floats, and of dates beside timestamps: the planner would take a numeric, and nanoseconds.
fn met(given: &[DataType]) -> Option<DataType> {
    if given.iter().any(|ty| matches!(ty, DataType::Decimal128(..))) {
        return [DataType::Float64, DataType::Float32].into_iter().find(|float| given.contains(float));
    }
    let timestamps = given.iter().filter(|ty| matches!(ty, DataType::Timestamp(TimeUnit::Microsecond, _)));
    timestamps.max_by_key(|ty| matches!(ty, DataType::Timestamp(_, Some(_)))).filter(|_| given.contains(&DataType::Date32)).cloned()
}

/// Whether `nullif` gives its first argument as it is beside one of another type, with which PostgreSQL compares it without a cast.
fn is_compared_across(given: &[DataType]) -> bool {
    let is_moment = |ty: &DataType| matches!(ty, DataType::Date32 | DataType::Timestamp(..));
    let [left, right] = given else { return false };
    left != right && (left.is_signed_integer() && right.is_signed_integer() || is_moment(left) && is_moment(right))
}

fn types_of(fields: &[FieldRef]) -> Vec<DataType> {
    fields.iter().map(|field| field.data_type().clone()).collect()
}

/// The type of truths, bytes, arrays, intervals, ranges or network addresses that have nothing beside them but literals, which are of that type then. The planner has no cast for them.
fn only_beside_literals(given: &[DataType]) -> Option<DataType> {
    let mut types = given.iter().filter(|ty| !matches!(ty, DataType::Utf8 | DataType::Null));
    let first = types.next().filter(|ty| {
        matches!(
            ty,
            DataType::Boolean
                | DataType::BinaryView
                | DataType::List(_)
                | DataType::Interval(_)
                | DataType::FixedSizeBinary(_)
                | DataType::Struct(_)
        )
    })?;
    types.all(|ty| ty == first).then(|| first.clone())
}

pub(super) fn udfs() -> [ScalarUDF; 4] {
    [coalesce(), greatest(), least(), nullif()]
        .map(|inner| ScalarUDF::from(Choosing { inner, signature: Signature::user_defined(Volatility::Immutable) }))
}

/// The type that values of these fields have in common, if it is one that Arrow's does not say and that operators go by. Beside a document there are
/// only literals, which are of that type then; a `citext` is a text beside others.
pub fn document_among<'f>(fields: impl Iterator<Item = &'f Field>) -> Option<SqlType> {
    let typed: Vec<&Field> = fields.filter(|field| !matches!(field.data_type(), DataType::Utf8 | DataType::Null)).collect();
    let known: Vec<SqlType> = typed.iter().copied().filter_map(SqlType::of_field).collect();
    let has_own_order = |ty: SqlType| {
        (ty.element().is_some_and(SqlType::has_keys) || matches!(ty.element().unwrap_or(ty), SqlType::Enum(_) | SqlType::Composite(_)))
            && typed.iter().all(|field| *field.data_type() == ty.arrow())
    };
    let document = known.iter().copied().find(|ty| ty.goes_by_note() || has_own_order(*ty))?;
    (document.element().unwrap_or(document) != SqlType::Citext || known.iter().all(|ty| *ty == document)).then_some(document)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Choosing {
    inner: Arc<ScalarUDF>,
    signature: Signature,
}

impl ScalarUDFImpl for Choosing {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        call_name(self.name(), args)
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        self.inner.return_type(given)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        if let Some(number) = mixed(&types_of(args.arg_fields)) {
            return Ok(Arc::new(Field::new(self.name(), number, true)));
        }
        if let Some(ty @ (DataType::FixedSizeBinary(_) | DataType::Struct(_))) = only_beside_literals(&types_of(args.arg_fields)) {
            return Ok(Arc::new(Field::new(self.name(), ty, true)));
        }
        let noted = document_among(args.arg_fields.iter().map(|field| field.as_ref()));
        let field = self.inner.return_field_from_args(args)?;
        Ok(noted.map_or(field.clone(), |ty| ty.field(field.name(), field.is_nullable()).into()))
    }

    /// Literals that are typed by then are nothing to it.
    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        // They are brought to one type before the plan is finished, or where they are used.
        if mixed(given).is_some() || self.name() == "nullif" && is_compared_across(given) {
            return Ok(given.to_vec());
        }
        if given.iter().any(is_exact) {
            return Ok(vec![DataType::LargeBinary; given.len()]);
        }
        // `nullif` compares, which a real and a numeric are in double precision.
        if let Some(ty) = met(given).filter(|ty| self.name() != "nullif" || *ty == DataType::Float64) {
            return Ok(vec![ty; given.len()]);
        }
        if let Some(ty) = only_beside_literals(given) {
            // The planner has no cast from text to bytes of a fixed length and to ranges, but the literals are read before it looks for one.
            return Ok(if matches!(ty, DataType::FixedSizeBinary(_) | DataType::Struct(_)) {
                given.to_vec()
            } else {
                vec![ty; given.len()]
            });
        }
        if self.name() != "coalesce" {
            let fields: Vec<FieldRef> = given.iter().map(|ty| Arc::new(Field::new("", ty.clone(), true))).collect();
            let taken = fields_with_udf(&fields, self.inner.as_ref())?;
            return Ok(taken.iter().map(|field| field.data_type().clone()).collect());
        }
        let is_text = |ty: &DataType| matches!(ty, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View);
        let other = given.iter().find(|ty| !is_text(ty) && !ty.is_null() && !ty.is_numeric());
        let known: Vec<DataType> = match other {
            // Columns of text are views.
            Some(other) => given.iter().map(|ty| if *ty == DataType::Utf8 { other.clone() } else { ty.clone() }).collect(),
            None => given.to_vec(),
        };
        self.inner.coerce_types(&known)
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let fields = args.iter().map(|arg| Ok(arg.to_field(info.schema())?.1)).collect::<Result<Vec<_>>>()?;
        let args = match mixed(&types_of(&fields)) {
            Some(DataType::LargeBinary) => args.into_iter().map(exact).collect::<Result<_>>()?,
            Some(ty) => {
                let name = SqlType::of_arrow(&ty).unwrap_or(SqlType::Float8).name();
                args.into_iter().map(|arg| cast_udf().call(vec![arg, lit(name.as_str())])).collect()
            }
            None => args,
        };
        // The CASE that the planner makes would ask twice. Where nothing has made a column of the first, the rest need not be held back.
        if self.name() == "coalesce"
            && matches!(args.split_first(), Some((first, rest)) if first.is_volatile() && rest.iter().all(is_at_hand))
        {
            return Ok(ExprSimplifyResult::Original(args));
        }
        Ok(match (document_among(fields.iter().map(|field| field.as_ref())), self.inner.simplify(args, info)?) {
            // The CASE that the planner makes of it has forgotten what it gives.
            (Some(ty), ExprSimplifyResult::Simplified(expr)) => ExprSimplifyResult::Simplified(as_document(expr, ty)),
            (_, simplified) => simplified,
        })
    }

    fn conditional_arguments<'a>(&self, args: &'a [Expr]) -> Option<(Vec<&'a Expr>, Vec<&'a Expr>)> {
        self.inner.conditional_arguments(args)
    }

    fn short_circuits(&self) -> bool {
        self.inner.short_circuits()
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let given = types_of(&args.arg_fields);
        if self.name() == "nullif" && is_compared_across(&given) {
            let ty = match &given[..] {
                [DataType::Timestamp(_, Some(_)), _] | [_, DataType::Timestamp(_, Some(_))] => SqlType::Timestamptz,
                [left, _] if left.is_integer() => SqlType::Int8,
                _ => SqlType::Timestamp,
            };
            let home = home_of(&args.config_options);
            let compared = args.args.iter().zip(&args.arg_fields).map(|(value, field)| {
                cast_to(&value.to_array(args.number_rows)?, field, ty, &home).map_err(|e| sql_error(SqlError::from(e)))
            });
            let compared = compared.collect::<Result<Vec<_>>>()?;
            return unless_equal(&args.args[0].to_array(args.number_rows)?, &compared[0], &compared[1]);
        }
        let Some(number) = mixed(&given) else { return self.chosen(args) };
        let (ty, home) = (SqlType::of_arrow(&number).unwrap_or(SqlType::NUMERIC), home_of(&args.config_options));
        let converted = args.args.iter().zip(&args.arg_fields).map(|(value, field)| {
            let array = cast_to(&value.to_array(args.number_rows)?, field, ty, &home).map_err(|e| sql_error(SqlError::from(e)))?;
            Ok(ColumnarValue::Array(array))
        });
        let converted = converted.collect::<Result<Vec<_>>>()?;
        let arg_fields = args.arg_fields.iter().map(|field| Arc::new(field.as_ref().clone().with_data_type(number.clone()))).collect();
        self.chosen(ScalarFunctionArgs { args: converted, arg_fields, ..args })
    }
}

impl Choosing {
    /// The planner's own `coalesce` has no values of its own: it becomes a CASE where a plan is simplified, which a CHECK is not.
    fn chosen(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let document = document_among(args.arg_fields.iter().map(|field| field.as_ref())).filter(|ty| ty.has_keys());
        let has_own_order = document.is_some() || has_own_order(args.return_field.data_type());
        match self.name() {
            "greatest" if has_own_order => return extreme(&args, document, Ordering::is_ge),
            "least" if has_own_order => return extreme(&args, document, Ordering::is_le),
            "coalesce" => {}
            "nullif" => {
                let values = args.args.iter().map(|value| value.to_array(args.number_rows)).collect::<Result<Vec<_>>>()?;
                let [value, other] = values.as_slice() else { return self.inner.invoke_with_args(args) };
                return unless_equal(value, &keys(value, document)?, &keys(other, document)?);
            }
            _ => return self.inner.invoke_with_args(args),
        }
        let mut arrays = args
            .args
            .iter()
            .map(|value| Ok::<_, DataFusionError>(cast(&value.to_array(args.number_rows)?, args.return_field.data_type())?));
        let first = arrays.next().ok_or_else(|| DataFusionError::Internal("coalesce has an argument".into()))??;
        let found = arrays.try_fold(first, |found, next| Ok::<_, DataFusionError>(zip(&is_not_null(&found)?, &found, &next?)?))?;
        Ok(ColumnarValue::Array(found))
    }
}

/// A column or a constant.
fn is_at_hand(expr: &Expr) -> bool {
    matches!(expr, Expr::Column(_) | Expr::Literal(..))
}

/// Whether values of a type that are equal may differ, or have another order than Arrow has for them.
fn has_own_order(ty: &DataType) -> bool {
    has_twins(ty) || matches!(ty, DataType::Interval(_) | DataType::List(_) | DataType::Struct(_))
}

/// What compares as the values do.
fn keys(values: &ArrayRef, document: Option<SqlType>) -> Result<ArrayRef> {
    match document {
        Some(ty) => Ok(compared_keys(&cast(values, &DataType::Utf8View)?, ty)),
        None => as_compared(values),
    }
}

/// A value where what it compares by is not that of the other.
fn unless_equal(value: &ArrayRef, key: &ArrayRef, other: &ArrayRef) -> Result<ColumnarValue> {
    let compare = make_comparator(key, other, SortOptions::default())?;
    let is_equal = |row: usize| key.is_valid(row) && other.is_valid(row) && compare(row, row).is_eq();
    let equal: BooleanArray = (0..key.len()).map(|row| Some(is_equal(row))).collect();
    Ok(ColumnarValue::Array(arrow::compute::nullif(value, &equal)?))
}

/// Row by row the argument that `stays` beside all that follow it: of equal ones the first. NULL is none of them.
fn extreme(args: &ScalarFunctionArgs, document: Option<SqlType>, stays: fn(Ordering) -> bool) -> Result<ColumnarValue> {
    let mut best: Option<(ArrayRef, ArrayRef)> = None;
    for value in &args.args {
        let value = cast(&value.to_array(args.number_rows)?, args.return_field.data_type())?;
        let key = keys(&value, document)?;
        best = Some(match best {
            None => (value, key),
            Some((best, best_key)) => {
                let compare = make_comparator(&best_key, &key, SortOptions { descending: false, nulls_first: false })?;
                let stays = |row: usize| key.is_null(row) || best_key.is_valid(row) && stays(compare(row, row));
                let stays: BooleanArray = (0..key.len()).map(|row| Some(stays(row))).collect();
                (zip(&stays, &best, &value)?, zip(&stays, &best_key, &key)?)
            }
        });
    }
    let (best, _) = best.ok_or_else(|| DataFusionError::Internal("there is something to choose from".into()))?;
    Ok(ColumnarValue::Array(best))
}
