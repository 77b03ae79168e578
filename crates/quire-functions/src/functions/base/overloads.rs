//! Functions with several forms, as Postgres' catalog has them: which one a call means is decided by the types of its
//! arguments, those are brought to the form's types by Postgres' casts, and the rest is a function of arrays.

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
use super::native::{Call, invoke, is_decimal, is_float, is_int, no_function_of, plain, sql_error};
use super::session::time_context_of;

/// What a number in text is read as where a form takes a numeric.
const READ_AS: SqlType = SqlType::Numeric { precision: 38, scale: 9 };

/// A type that a form takes or gives.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Kind {
    Bool,
    Int2,
    Int4,
    Int8,
    Float4,
    Float8,
    /// With the digits that the argument has, in 128 bits.
    Numeric,
    /// With as many digits as each value has.
    Exact,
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
    /// Bits of any length.
    Bits,
    Varbits,
    Timetz,
    Money,
    Inet,
    Cidr,
    Macaddr,
    /// One that nothing is cast to but a constant in quotes.
    Of(SqlType),
    /// A range over anything, as it is.
    Range,
    /// A multirange, likewise.
    Multirange,
    Macaddr8,
    /// Whatever it is, as it is.
    Any,
    /// An array of anything.
    Array,
    /// Likewise, or one in quotes, whose type is told by the value that is looked for in it, or by the function.
    Searched,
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
            Kind::Numeric | Kind::Range | Kind::Multirange | Kind::Any | Kind::Array | Kind::Searched => return None,
        })
    }

    /// How far an argument is from this type: nothing for the type itself, more where Postgres likes a cast less. `None` when there is
    /// no implicit cast.
    fn distance(self, field: &Field) -> Option<u32> {
        let ty = field.data_type();
        let list = matches!(ty, DataType::List(_) | DataType::LargeList(_) | DataType::FixedSizeList(_, _));
        match (self, ty) {
            (Kind::Any, _) => return Some(20),
            (Kind::Array | Kind::Searched, DataType::Null) | (Kind::Searched, DataType::Utf8) => return Some(1),
            (Kind::Array | Kind::Searched, _) => return list.then_some(0),
            (_, DataType::Null) => return Some(1),
            _ if list => return None,
            (Kind::Exact, DataType::LargeBinary) => return Some(0),
            (Kind::Float8, DataType::LargeBinary) => return Some(3),
            (_, DataType::LargeBinary) => return None,
            // A constant in quotes has no type yet; text is the first guess.
            (Kind::Text, DataType::Utf8) => return Some(1),
            (_, DataType::Utf8) if !field.metadata().contains_key(quire_types::FIELD_SQL_TYPE) => {
                return Some(match self {
                    // Preferred among their kind.
                    Kind::Float8 | Kind::Inet => 4,
                    // It would be rounded, and as a numeric of any length it is not.
                    Kind::Numeric => 7,
                    _ => 5,
                });
            }
            _ => {}
        }
        let number = |whole: Option<u32>, float: Option<u32>, numeric: Option<u32>| {
            if is_int(ty) {
                whole
            } else if is_float(ty) {
                float
            } else if is_decimal(ty) {
                numeric
            } else {
                None
            }
        };
        let small = matches!(ty, DataType::Int8 | DataType::Int16 | DataType::Int32 | DataType::UInt8 | DataType::UInt16);
        match self {
            Kind::Int2 => number(matches!(ty, DataType::Int8 | DataType::Int16).then_some(0), None, None),
            Kind::Float4 => number(None, (*ty == DataType::Float32).then_some(0), None),
            Kind::Int4 => number(small.then_some(u32::from(*ty != DataType::Int32)), None, None),
            Kind::Int8 => number(Some(if small { 2 } else { 0 }), None, None),
            // Of the types that a number may become, double precision is preferred.
            Kind::Float8 => number(Some(3), Some(u32::from(*ty != DataType::Float64)), Some(3)),
            Kind::Numeric => number(Some(4), None, Some(0)),
            Kind::Exact => number(Some(4), None, Some(1)),
            _ => {
                let given = SqlType::of_field(field)?;
                match (self, given) {
                    (Kind::Text, SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_)) => Some(0),
                    (Kind::Text, SqlType::Citext | SqlType::Name | SqlType::QuotedChar | SqlType::Void) => Some(1),
                    (Kind::Bits, SqlType::Bit(_)) | (Kind::Varbits, SqlType::Varbit(_)) => Some(0),
                    (Kind::Bits, SqlType::Varbit(_)) | (Kind::Varbits, SqlType::Bit(_)) => Some(1),
                    (Kind::Timestamptz, SqlType::Timestamp | SqlType::Date) => Some(2),
                    (Kind::Timestamp, SqlType::Date) => Some(3),
                    (Kind::Interval, SqlType::Time) => Some(2),
                    (Kind::Timetz, SqlType::Time) => Some(3),
                    (Kind::Inet, SqlType::Cidr) | (Kind::Macaddr8, SqlType::Macaddr) => Some(1),
                    (Kind::Range, SqlType::Range(_)) | (Kind::Multirange, SqlType::Multirange(_)) => Some(0),
                    (kind, given) => (kind.sql() == Some(given)).then_some(0),
                }
            }
        }
    }

    /// The argument in this type.
    fn convert(self, array: &ArrayRef, field: &Field, time_context: &TimeContext<'_>) -> Result<ArrayRef> {
        let to = match self {
            Kind::Any | Kind::Array | Kind::Searched | Kind::Range | Kind::Multirange => return Ok(array.clone()),
            Kind::Numeric => match array.data_type() {
                DataType::Decimal128(_, _) => return Ok(array.clone()),
                ty if is_int(ty) => SqlType::Numeric { precision: 38, scale: 0 },
                ty if is_decimal(ty) => SqlType::of_arrow(ty).unwrap_or(READ_AS),
                _ => READ_AS,
            },
            kind => kind.sql().unwrap_or(SqlType::Text),
        };
        if *array.data_type() == to.arrow() {
            return Ok(array.clone());
        }
        quire_values::cast_to(array, field, to, time_context).map_err(|e| sql_error(SqlError::from(e)))
    }
}

/// What a form gives.
#[derive(Clone, Copy)]
pub(crate) enum Gives {
    Is(Kind),
    List(Kind),
    By(fn(&ReturnFieldArgs) -> Result<Field>),
}

impl Gives {
    fn field(self, args: &ReturnFieldArgs) -> Result<Field> {
        let arrow = |kind: Kind| kind.sql().map_or(DataType::Decimal128(38, 0), SqlType::arrow);
        match self {
            // The Arrow type of these does not say what they are.
            Gives::Is(kind) => match kind.sql() {
                Some(ty) if ty.is_noted_text() => Ok(ty.field("", true)),
                _ => plain(arrow(kind)),
            },
            Gives::List(kind) => plain(DataType::List(Arc::new(Field::new("item", arrow(kind), true)))),
            Gives::By(of) => of(args),
        }
    }
}

type Run = fn(&Call) -> Result<ArrayRef>;

/// One form.
pub(crate) struct Form {
    takes: &'static [Kind],
    /// The last type may come any number of times.
    many: bool,
    /// A row takes far longer than hashing its text.
    is_costly: bool,
    gives: Gives,
    run: Run,
}

/// `name(takes …)` gives that, by `run`.
pub(crate) fn form(takes: &'static [Kind], gives: Gives, run: Run) -> Form {
    Form { takes, many: false, is_costly: false, gives, run }
}

/// A form that takes hundreds of nanoseconds for a text, and therefore runs once for each distinct text of a batch. It must not be volatile,
/// nor give arrays, whose items would be copied to all rows before they are counted.
pub(crate) fn costly(takes: &'static [Kind], gives: Gives, run: Run) -> Form {
    Form { is_costly: true, ..form(takes, gives, run) }
}

/// A form whose last type may come more often, or not at all.
pub(crate) fn variadic(takes: &'static [Kind], gives: Gives, run: Run) -> Form {
    Form { many: true, ..form(takes, gives, run) }
}

impl Form {
    fn kind(&self, position: usize) -> Option<Kind> {
        self.takes.get(position).or(if self.many { self.takes.last() } else { None }).copied()
    }

    fn distance(&self, fields: &[FieldRef]) -> Option<u32> {
        let enough = if self.many { fields.len() + 1 >= self.takes.len() } else { fields.len() == self.takes.len() };
        if !enough {
            return None;
        }
        fields.iter().enumerate().try_fold(0, |sum, (i, field)| Some(sum + self.kind(i)?.distance(field)?))
    }
}

/// A function of several forms. Two with one name are the same.
pub(crate) struct Function {
    name: &'static str,
    forms: Vec<Form>,
    signature: Signature,
    simplify: Option<Simplify>,
    shortcut: Option<Shortcut>,
}

/// What a call is where some of its arguments are constants, if that is anything else.
type Simplify = fn(&[Expr], &SimplifyContext) -> Result<Option<Expr>>;

/// What a call gives where some of its arguments are the same for all rows, if there is a shorter way to that.
type Shortcut = fn(&ScalarFunctionArgs) -> Result<Option<ColumnarValue>>;

impl Function {
    pub(crate) fn udf(name: &'static str, forms: Vec<Form>) -> ScalarUDF {
        Function::of(name, Volatility::Immutable, forms)
    }

    /// A function that depends on the session, the clock or chance.
    pub(crate) fn of(name: &'static str, volatility: Volatility, forms: Vec<Form>) -> ScalarUDF {
        ScalarUDF::from(Function::new(name, volatility, forms))
    }

    /// A function that the optimizer asks what a call with constants is, and that looks for such again when it runs.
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

    fn choose(&self, fields: &[FieldRef]) -> Result<&Form> {
        let fitting = self.forms.iter().filter_map(|form| Some((form.distance(fields)?, form)));
        // The first of those that are equally near.
        let nearest = fitting.min_by_key(|(distance, _)| *distance);
        nearest.map(|(_, form)| form).ok_or_else(|| no_function_of(self.name, fields))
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
        let form = self.choose(args.arg_fields)?;
        Ok(Arc::new(form.gives.field(&args)?.with_name(self.name)))
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let simplified = self.simplify.map(|simplify| simplify(&args, info)).transpose()?.flatten();
        Ok(simplified.map_or(ExprSimplifyResult::Original(args), ExprSimplifyResult::Simplified))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let form = self.choose(&args.arg_fields)?;
        if let Some(value) = self.shortcut.map(|shortcut| shortcut(&args)).transpose()?.flatten() {
            return Ok(value);
        }
        let args = with_constants_cast(form, args)?;
        let run = |args: &ScalarFunctionArgs| {
            invoke(args, self.signature.volatility, |mut call| {
                for (i, array) in call.arrays.iter_mut().enumerate() {
                    let kind = form.kind(i).ok_or_else(|| DataFusionError::Internal("a form takes what it was chosen for".into()))?;
                    *array = kind.convert(array, &call.fields[i], call.time_context)?;
                }
                (form.run)(&call)
            })
        };
        if form.is_costly { once_for_each(args, &run) } else { run(&args) }
    }
}

/// Casts constants to the form's types once, before they are repeated for each row.
fn with_constants_cast(form: &Form, mut args: ScalarFunctionArgs) -> Result<ScalarFunctionArgs> {
    let time_context = time_context_of(&args.config_options);
    for (i, (argument, field)) in args.args.iter_mut().zip(&args.arg_fields).enumerate() {
        let (ColumnarValue::Scalar(value), Some(ty)) = (&*argument, form.kind(i).and_then(Kind::sql)) else { continue };
        // A long document would be repeated as a view, and then pass for one that is parsed already.
        let is_quoted_document = matches!(value, ScalarValue::Utf8(Some(_))) && ty.is_document();
        if is_quoted_document || args.number_rows > 1 && value.data_type() != ty.arrow() {
            let read = quire_values::cast_to(&value.to_array()?, field, ty, &time_context).map_err(|e| sql_error(SqlError::from(e)))?;
            *argument = ColumnarValue::Scalar(ScalarValue::try_from_array(&read, 0)?);
        }
    }
    Ok(args)
}

/// Arguments by position, in the type that the form says.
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

    /// Microseconds of a timestamp, with or without time zone.
    pub(crate) fn micros(&self, i: usize) -> &TimestampMicrosecondArray {
        self.arrays[i].as_primitive::<TimestampMicrosecondType>()
    }

    /// Microseconds since midnight.
    pub(crate) fn time(&self, i: usize) -> &arrow::array::Time64MicrosecondArray {
        self.arrays[i].as_primitive::<Time64MicrosecondType>()
    }

    pub(crate) fn date(&self, i: usize) -> &arrow::array::Date32Array {
        self.arrays[i].as_primitive::<Date32Type>()
    }
}

/// Row by row; NULL where the argument is.
pub(crate) fn each1<A, R>(a: impl IntoIterator<Item = Option<A>>, f: impl Fn(A) -> Row<R>) -> impl Iterator<Item = Row<R>> {
    a.into_iter().map(move |a| match a {
        Some(a) => f(a),
        None => Ok(None),
    })
}

/// Row by row; NULL where an argument is.
pub(crate) fn each2<A, B, R>(
    a: impl IntoIterator<Item = Option<A>>,
    b: impl IntoIterator<Item = Option<B>>,
    f: impl Fn(A, B) -> Row<R>,
) -> impl Iterator<Item = Row<R>> {
    a.into_iter().zip(b).map(move |pair| match pair {
        (Some(a), Some(b)) => f(a, b),
        _ => Ok(None),
    })
}

/// Row by row; NULL where an argument is.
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

/// The digits after the point of the result.
pub(crate) fn result_scale(call: &Call) -> i8 {
    if let DataType::Decimal128(_, scale) = call.returns.data_type() { *scale } else { 0 }
}

/// A constant text argument, known while planning.
pub(crate) fn constant_text<'a>(args: &'a ReturnFieldArgs, position: usize) -> Option<&'a str> {
    args.scalar_arguments.get(position).copied().flatten().and_then(|v: &ScalarValue| v.try_as_str().flatten())
}

/// A constant integer argument, known while planning.
pub(crate) fn constant_int(args: &ReturnFieldArgs, position: usize) -> Option<i64> {
    let value = args.scalar_arguments.get(position).copied().flatten()?;
    match value.cast_to(&DataType::Int64).ok()? {
        ScalarValue::Int64(value) => value,
        _ => None,
    }
}

/// The digits after the point that an argument has: none for an integer.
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
