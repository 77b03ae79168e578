//! Scalar kernels that have one form for each list of argument types.
//!
//! The binder has chosen the overload and cast the arguments, so a kernel only looks up the form for their SQL types. The lookup needs
//! nothing but the kernel's name and the arguments' fields, which is all that another compute node gets.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BinaryViewArray, BooleanArray, Decimal128Array, Float32Array, Float64Array, Int16Array, Int32Array,
    Int64Array, IntervalMonthDayNanoArray, StringViewArray, TimestampMicrosecondArray,
};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Field, FieldRef, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type,
    IntervalMonthDayNanoType, Time64MicrosecondType, TimestampMicrosecondType,
};
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature, Volatility,
};
use quire_error::SqlError;
use quire_types::SqlType;
use quire_values::TimeContext;

use super::call_name::call_name;
use super::column_builders::Row;
use super::distinct_texts::once_for_each;
use super::native::{Call, invoke_sharing, is_decimal, is_int, plain, sql_error};
use super::session::time_context_of;

/// The type given to an untyped NULL that is passed for a decimal parameter.
const NULL_DECIMAL: SqlType = SqlType::Numeric { precision: 38, scale: 9 };

/// The type of a parameter or of the result in one overload of a scalar function.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Kind {
    Bool,
    Int2,
    Int4,
    Int8,
    Float4,
    Float8,
    /// A `numeric` that is held as a Decimal128. An overload that takes it is a fast path, and is listed before the overload that takes
    /// `Exact`.
    Numeric,
    /// A `numeric` held either as a Decimal128 or with arbitrary precision. The overload receives it with arbitrary precision.
    Exact,
    /// A parameter of any character type, which the overload receives unchanged.
    Text,
    Bytea,
    Date,
    Time,
    Timestamp,
    Timestamptz,
    Interval,
    Uuid,
    Json,
    Jsonb,
    Jsonpath,
    Hstore,
    Tsvector,
    Tsquery,
    /// A bit string of any length. As parameters, `Bits` and `Varbits` are the same.
    Bits,
    Varbits,
    Timetz,
    Money,
    Inet,
    Cidr,
    Macaddr,
    /// A parameter or result of exactly this SQL type, for types without their own variant.
    Of(SqlType),
    /// A range over any type.
    Range,
    /// A multirange over any type.
    Multirange,
    Macaddr8,
    /// A `vector`, `halfvec` or `sparsevec` of any dimensions.
    Vector,
    /// A parameter of any type, which the overload receives unchanged.
    Any,
    /// An array of any type.
    Array,
}

impl Kind {
    fn sql(self) -> Option<SqlType> {
        Some(match self {
            Kind::Bool => SqlType::Bool,
            Kind::Int2 => SqlType::Int2,
            Kind::Int4 => SqlType::Int4,
            Kind::Int8 => SqlType::Int8,
            Kind::Float4 => SqlType::Float4,
            Kind::Float8 => SqlType::Float8,
            Kind::Text => SqlType::Text,
            Kind::Bytea => SqlType::Bytea,
            Kind::Date => SqlType::Date,
            Kind::Time => SqlType::Time,
            Kind::Timestamp => SqlType::Timestamp,
            Kind::Timestamptz => SqlType::Timestamptz,
            Kind::Interval => SqlType::Interval,
            Kind::Uuid => SqlType::Uuid,
            Kind::Json => SqlType::Json,
            Kind::Jsonb => SqlType::Jsonb,
            Kind::Jsonpath => SqlType::Jsonpath,
            Kind::Hstore => SqlType::Hstore,
            Kind::Tsvector => SqlType::Tsvector,
            Kind::Tsquery => SqlType::Tsquery,
            Kind::Bits => SqlType::Bit(None),
            Kind::Varbits => SqlType::Varbit(None),
            Kind::Timetz => SqlType::Timetz,
            Kind::Money => SqlType::Money,
            Kind::Inet => SqlType::Inet,
            Kind::Cidr => SqlType::Cidr,
            Kind::Macaddr => SqlType::Macaddr,
            Kind::Macaddr8 => SqlType::Macaddr8,
            Kind::Exact => SqlType::NUMERIC,
            Kind::Of(ty) => ty,
            Kind::Numeric | Kind::Range | Kind::Multirange | Kind::Vector | Kind::Any | Kind::Array => return None,
        })
    }

    /// Whether an argument has this type. DataFusion's simplifier can leave an untyped NULL, which has every type.
    fn matches(self, field: &Field) -> bool {
        let given = match (self, field.data_type()) {
            (Kind::Any, _) | (_, DataType::Null) => return true,
            (_, DataType::List(_) | DataType::LargeList(_) | DataType::FixedSizeList(_, _)) => return self == Kind::Array,
            (_, DataType::LargeBinary) => return self == Kind::Exact,
            (_, ty) if is_decimal(ty) => return matches!(self, Kind::Numeric | Kind::Exact),
            // This ignores the field's metadata, so an oid counts as the `bigint` that holds it.
            (_, ty) if ty.is_numeric() => SqlType::of_arrow(ty),
            _ => SqlType::of_field(field),
        };
        given.is_some_and(|given| match self {
            Kind::Text => given.is_read_as_text() || matches!(given, SqlType::Citext | SqlType::Void),
            Kind::Bits | Kind::Varbits => given.is_bits(),
            Kind::Range => matches!(given, SqlType::Range(_)),
            Kind::Multirange => matches!(given, SqlType::Multirange(_)),
            Kind::Vector => matches!(given, SqlType::Vector(..)),
            _ => self.sql() == Some(given),
        })
    }

    /// Returns an argument in the Arrow type that a function's overload reads. The argument may be in another representation of the same
    /// type, such as a dictionary, or of a type that the overload names with [`Form::also_serving`].
    fn convert(self, array: &ArrayRef, field: &Field, time_context: &TimeContext<'_>) -> Result<ArrayRef> {
        let to = match (self.sql(), array.data_type()) {
            (Some(to), _) => to,
            (None, ty) if self != Kind::Numeric || matches!(ty, DataType::Decimal128(_, _)) => return Ok(array.clone()),
            (None, ty) => SqlType::of_arrow(ty).filter(|_| is_decimal(ty)).unwrap_or(NULL_DECIMAL),
        };
        if *array.data_type() == to.arrow() {
            return Ok(array.clone());
        }
        quire_values::cast_to(array, field, to, time_context).map_err(|e| sql_error(SqlError::from(e)))
    }
}

/// The result type of a scalar function's overload: a fixed type, a list of a fixed type, or a field that is computed from the arguments.
#[derive(Clone, Copy)]
pub(crate) enum ResultType {
    Is(Kind),
    List(Kind),
    By(fn(&ReturnFieldArgs) -> Result<Field>),
}

impl ResultType {
    fn field(self, args: &ReturnFieldArgs) -> Result<Field> {
        let arrow = |kind: Kind| kind.sql().map_or(DataType::Decimal128(38, 0), SqlType::arrow);
        match self {
            // These types are stored as text, so the field's metadata must name them.
            ResultType::Is(kind) => match kind.sql() {
                Some(ty) if ty.is_noted_text() => Ok(ty.field("", true)),
                _ => plain(arrow(kind)),
            },
            ResultType::List(kind) => plain(DataType::List(Arc::new(Field::new("item", arrow(kind), true)))),
            ResultType::By(of) => of(args),
        }
    }
}

type Run = fn(&Call) -> Result<ArrayRef>;

/// An overload of a scalar function: its implementation for one list of parameter types.
pub(crate) struct Form {
    takes: &'static [Kind],
    /// The parameter types of further signatures that this overload of a function computes.
    also_serves: Vec<&'static [Kind]>,
    /// Whether the last parameter may repeat any number of times.
    many: bool,
    /// Whether computing a row takes far longer than hashing its text, so that repeated texts are computed once.
    is_costly: bool,
    /// Whether a constant array is passed as one row, instead of a copy for each row.
    shares_arrays: bool,
    gives: ResultType,
    run: Run,
}

/// Returns a function overload with these parameter types, this result type and this body.
pub(crate) fn form(takes: &'static [Kind], gives: ResultType, run: Run) -> Form {
    Form { takes, also_serves: vec![], many: false, is_costly: false, shares_arrays: false, gives, run }
}

/// Returns a function overload that runs once for each distinct text of a batch, for bodies that take hundreds of nanoseconds for a text.
/// It must not be volatile, nor return arrays, whose elements would be copied to all rows before their memory is accounted for.
pub(crate) fn costly(takes: &'static [Kind], gives: ResultType, run: Run) -> Form {
    Form { is_costly: true, ..form(takes, gives, run) }
}

/// Returns a function overload whose last parameter may repeat, or be omitted.
pub(crate) fn variadic(takes: &'static [Kind], gives: ResultType, run: Run) -> Form {
    Form { many: true, ..form(takes, gives, run) }
}

impl Form {
    /// Lets a function overload also compute the signature with these narrower types. The body gets the arguments cast to the overload's
    /// own types.
    pub(crate) fn also_serving(mut self, types: &'static [Kind]) -> Form {
        self.also_serves.push(types);
        self
    }

    /// Gives a function overload its constant arrays as one row each. The body reads all its arrays by [`Call::row_of`].
    pub(crate) fn sharing_arrays(self) -> Form {
        Form { shares_arrays: true, ..self }
    }

    fn kind(&self, position: usize) -> Option<Kind> {
        self.takes.get(position).or(if self.many { self.takes.last() } else { None }).copied()
    }

    /// Whether the arguments have the types of a signature that this function overload computes.
    fn matches(&self, fields: &[FieldRef]) -> bool {
        let have_types = |types: &[Kind]| {
            let has_count = if self.many { fields.len() + 1 >= types.len() } else { fields.len() == types.len() };
            has_count && fields.iter().enumerate().all(|(i, field)| types.get(i).or(types.last()).is_some_and(|kind| kind.matches(field)))
        };
        have_types(self.takes) || self.also_serves.iter().copied().any(have_types)
    }
}

/// Counts the overloads of a scalar function that match arguments with these fields; `None` for a function that is not defined by a list of
/// overloads.
pub fn matching_forms(function: &ScalarUDF, fields: &[FieldRef]) -> Option<usize> {
    let function: &Function = function.inner().downcast_ref()?;
    Some(function.forms.iter().filter(|form| form.matches(fields)).count())
}

/// A scalar function that is defined by a list of overloads. Two functions with the same name are equal.
pub(crate) struct Function {
    name: &'static str,
    forms: Vec<Form>,
    signature: Signature,
    simplify: Option<Simplify>,
    shortcut: Option<Shortcut>,
}

/// A hook that rewrites a call with constant arguments at planning time; `None` keeps the call.
type Simplify = fn(&[Expr], &SimplifyContext) -> Result<Option<Expr>>;

/// A hook that computes a function call faster when some arguments are the same for all rows; `None` falls back to the ordinary overload.
type Shortcut = fn(&ScalarFunctionArgs) -> Result<Option<ColumnarValue>>;

impl Function {
    pub(crate) fn udf(name: &'static str, forms: Vec<Form>) -> ScalarUDF {
        Function::of(name, Volatility::Immutable, forms)
    }

    /// Creates a scalar function with an explicit volatility, for kernels that depend on the session, the clock or randomness.
    pub(crate) fn of(name: &'static str, volatility: Volatility, forms: Vec<Form>) -> ScalarUDF {
        ScalarUDF::from(Function::new(name, volatility, forms))
    }

    /// Creates an immutable scalar function with hooks for constant arguments: `simplify` at planning time, and `shortcut` at run time.
    pub(crate) fn simplified(name: &'static str, forms: Vec<Form>, simplify: Simplify, shortcut: Shortcut) -> ScalarUDF {
        ScalarUDF::from(Function {
            simplify: Some(simplify),
            shortcut: Some(shortcut),
            ..Function::new(name, Volatility::Immutable, forms)
        })
    }

    fn new(name: &'static str, volatility: Volatility, forms: Vec<Form>) -> Function {
        let any = vec![TypeSignature::Nullary, TypeSignature::VariadicAny];
        Function { name, forms, signature: Signature::one_of(any, volatility), simplify: None, shortcut: None }
    }

    /// Looks up a function's overload for the arguments' types. A miss is a bug: the binder chose a signature that is not implemented, or
    /// the translation to a DataFusion plan left out a cast.
    fn form_for(&self, fields: &[FieldRef]) -> Result<&Form> {
        self.forms.iter().find(|form| form.matches(fields)).ok_or_else(|| {
            let types: Vec<_> =
                fields.iter().map(|field| SqlType::of_field(field).map_or_else(|| field.data_type().to_string(), SqlType::name)).collect();
            DataFusionError::Internal(format!("the kernel {} has no form for ({})", self.name, types.join(", ")))
        })
    }
}

impl std::fmt::Debug for Function {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Function {}

impl Hash for Function {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        self.name
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        call_name(self.name, args)
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Err(DataFusionError::Internal(format!("{} is planned by its fields", self.name)))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let form = self.form_for(args.arg_fields)?;
        Ok(Arc::new(form.gives.field(&args)?.with_name(self.name)))
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let simplified = self.simplify.map(|simplify| simplify(&args, info)).transpose()?.flatten();
        Ok(simplified.map_or(ExprSimplifyResult::Original(args), ExprSimplifyResult::Simplified))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let form = self.form_for(&args.arg_fields)?;
        if let Some(value) = self.shortcut.map(|shortcut| shortcut(&args)).transpose()?.flatten() {
            return Ok(value);
        }
        let args = with_constants_cast(form, args)?;
        let is_shared = |i: usize| form.shares_arrays && form.kind(i) == Some(Kind::Array);
        let run = |args: &ScalarFunctionArgs| {
            invoke_sharing(args, self.signature.volatility, &is_shared, |mut call| {
                for (i, array) in call.arrays.iter_mut().enumerate() {
                    let kind =
                        form.kind(i).ok_or_else(|| DataFusionError::Internal("a form has a type for each of its arguments".into()))?;
                    *array = kind.convert(array, &call.fields[i], call.time_context)?;
                }
                (form.run)(&call)
            })
        };
        if form.is_costly { once_for_each(args, &run) } else { run(&args) }
    }
}

/// Casts constant arguments to the overload's parameter types once, before they are repeated for each row.
fn with_constants_cast(form: &Form, mut args: ScalarFunctionArgs) -> Result<ScalarFunctionArgs> {
    let time_context = time_context_of(&args.config_options);
    for (i, (argument, field)) in args.args.iter_mut().zip(&args.arg_fields).enumerate() {
        let (ColumnarValue::Scalar(value), Some(ty)) = (&*argument, form.kind(i).and_then(Kind::sql)) else { continue };
        if args.number_rows > 1 && value.data_type() != ty.arrow() {
            let read = quire_values::cast_to(&value.to_array()?, field, ty, &time_context).map_err(|e| sql_error(SqlError::from(e)))?;
            *argument = ColumnarValue::Scalar(ScalarValue::try_from_array(&read, 0)?);
        }
    }
    Ok(args)
}

/// Accessors for a function call's arguments by position, in the types that its overload declares.
impl Call<'_> {
    pub(crate) fn text(&self, i: usize) -> &StringViewArray {
        self.arrays[i].as_string_view()
    }

    pub(crate) fn bytes(&self, i: usize) -> &BinaryViewArray {
        self.arrays[i].as_binary_view()
    }

    pub(crate) fn truth(&self, i: usize) -> &BooleanArray {
        self.arrays[i].as_boolean()
    }

    pub(crate) fn int2(&self, i: usize) -> &Int16Array {
        self.arrays[i].as_primitive::<Int16Type>()
    }

    pub(crate) fn int4(&self, i: usize) -> &Int32Array {
        self.arrays[i].as_primitive::<Int32Type>()
    }

    pub(crate) fn int8(&self, i: usize) -> &Int64Array {
        self.arrays[i].as_primitive::<Int64Type>()
    }

    pub(crate) fn float4(&self, i: usize) -> &Float32Array {
        self.arrays[i].as_primitive::<Float32Type>()
    }

    pub(crate) fn float8(&self, i: usize) -> &Float64Array {
        self.arrays[i].as_primitive::<Float64Type>()
    }

    pub(crate) fn numeric(&self, i: usize) -> &Decimal128Array {
        self.arrays[i].as_primitive::<Decimal128Type>()
    }

    pub(crate) fn interval(&self, i: usize) -> &IntervalMonthDayNanoArray {
        self.arrays[i].as_primitive::<IntervalMonthDayNanoType>()
    }

    /// Returns the argument `i` as timestamps in microseconds, with or without time zone.
    pub(crate) fn micros(&self, i: usize) -> &TimestampMicrosecondArray {
        self.arrays[i].as_primitive::<TimestampMicrosecondType>()
    }

    /// Returns the argument `i` as times of day, in microseconds since midnight.
    pub(crate) fn time(&self, i: usize) -> &arrow::array::Time64MicrosecondArray {
        self.arrays[i].as_primitive::<Time64MicrosecondType>()
    }

    pub(crate) fn date(&self, i: usize) -> &arrow::array::Date32Array {
        self.arrays[i].as_primitive::<Date32Type>()
    }
}

/// Applies `f` to each row of one argument. A NULL argument yields NULL.
pub(crate) fn each1<A, R>(a: impl IntoIterator<Item = Option<A>>, mut f: impl FnMut(A) -> Row<R>) -> impl Iterator<Item = Row<R>> {
    a.into_iter().map(move |a| match a {
        Some(a) => f(a),
        None => Ok(None),
    })
}

/// Applies `f` to each row of two arguments. A row is NULL if either argument is NULL.
pub(crate) fn each2<A, B, R>(
    a: impl IntoIterator<Item = Option<A>>,
    b: impl IntoIterator<Item = Option<B>>,
    mut f: impl FnMut(A, B) -> Row<R>,
) -> impl Iterator<Item = Row<R>> {
    a.into_iter().zip(b).map(move |pair| match pair {
        (Some(a), Some(b)) => f(a, b),
        _ => Ok(None),
    })
}

/// Applies `f` to each row of three arguments. A row is NULL if any argument is NULL.
pub(crate) fn each3<A, B, C, R>(
    a: impl IntoIterator<Item = Option<A>>,
    b: impl IntoIterator<Item = Option<B>>,
    c: impl IntoIterator<Item = Option<C>>,
    f: impl Fn(A, B, C) -> Row<R>,
) -> impl Iterator<Item = Row<R>> {
    a.into_iter().zip(b).zip(c).map(move |((a, b), c)| match (a, b, c) {
        (Some(a), Some(b), Some(c)) => f(a, b, c),
        _ => Ok(None),
    })
}

/// Returns the scale of the call's decimal result type, or 0 for other types.
pub(crate) fn result_scale(call: &Call) -> i8 {
    if let DataType::Decimal128(_, scale) = call.returns.data_type() { *scale } else { 0 }
}

/// Returns the text of the argument at `position`, if that is a constant at planning time.
pub(crate) fn constant_text<'a>(args: &'a ReturnFieldArgs, position: usize) -> Option<&'a str> {
    args.scalar_arguments.get(position).copied().flatten().and_then(|v: &ScalarValue| v.try_as_str().flatten())
}

/// Returns the integer value of the argument at `position`, if that is a constant at planning time.
pub(crate) fn constant_int(args: &ReturnFieldArgs, position: usize) -> Option<i64> {
    let value = args.scalar_arguments.get(position).copied().flatten()?;
    match value.cast_to(&DataType::Int64).ok()? {
        ScalarValue::Int64(value) => value,
        _ => None,
    }
}

/// Returns the scale of the argument at `position`: a decimal's own, 0 for an integer, otherwise 9.
pub(crate) fn argument_scale(args: &ReturnFieldArgs, position: usize) -> i8 {
    match args.arg_fields.get(position).map(|f| f.data_type()) {
        Some(DataType::Decimal128(_, scale)) => *scale,
        Some(ty) if is_int(ty) => 0,
        _ => 9,
    }
}

pub(crate) fn numeric_field(scale: i64) -> Result<Field> {
    plain(DataType::Decimal128(38, scale.clamp(0, 37) as i8))
}
