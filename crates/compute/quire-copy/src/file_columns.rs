//! The columns of Parquet and Arrow output, for other programs: the format's own types where it has them, and else the value's text.
//!
//! Parquet's are chosen so that every value comes back unchanged, and Arrow's so that a data frame can compute with them.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, FixedSizeBinaryArray, ListArray, RecordBatch, StringArray, StringBuilder, StringViewArray, StringViewBuilder,
};
use arrow::buffer::OffsetBuffer;
use arrow::compute::cast;
use arrow::datatypes::{
    ArrowPrimitiveType, DataType, Date32Type, DurationMicrosecondType, Field, IntervalMonthDayNano, IntervalMonthDayNanoType, Schema,
    SchemaRef, Time64MicrosecondType, TimeUnit, TimestampMicrosecondType,
};
use arrow::error::ArrowError;
use quire_error::{SqlError, sqlstate};
use quire_types::{SqlType, VectorKind, list_items};
use quire_values::{Arrays, DAY_MICROS, TimeContext, cast_to, write_binary, write_text};

use crate::options::CopyFormat;

/// Converts the columns of a result to the types that they have in Parquet or Arrow.
pub(crate) struct FileColumns {
    pub(crate) schema: SchemaRef,
    types: Vec<SqlType>,
    format: CopyFormat,
}

impl FileColumns {
    pub(crate) fn new(names: &[String], types: &[SqlType], format: CopyFormat) -> Result<FileColumns, SqlError> {
        if names.is_empty() {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("a result in {format:?} needs a column")));
        }
        let fields: Vec<Field> = names.iter().zip(types).map(|(name, ty)| Field::new(name, file_type(*ty, format), true)).collect();
        Ok(FileColumns { schema: Arc::new(Schema::new(fields)), types: types.to_vec(), format })
    }

    /// Converts a batch of the result. Fails for a value that the format cannot hold, and names its column.
    pub(crate) fn convert(&self, rows: &RecordBatch) -> Result<RecordBatch, SqlError> {
        let mut columns = vec![];
        for (at, values) in rows.columns().iter().enumerate() {
            let located = |error: SqlError| error.with_context(format!("COPY TO, column {}", self.schema.field(at).name()));
            columns.push(in_file(values, self.types[at], self.format).map_err(located)?);
        }
        RecordBatch::try_new(self.schema.clone(), columns).map_err(arrow_error)
    }
}

pub(crate) fn arrow_error(error: ArrowError) -> SqlError {
    SqlError::internal(format!("cannot encode the rows of COPY: {error}"))
}

fn file_type(ty: SqlType, format: CopyFormat) -> DataType {
    let is_arrow = format == CopyFormat::Arrow;
    // PyArrow, and so pandas, cannot filter or group views. Plain offsets also leave out the buffers that views share with other rows.
    let text = if is_arrow { DataType::Utf8 } else { DataType::Utf8View };
    match ty {
        SqlType::Bytea if is_arrow => DataType::Binary,
        // Polars has no type for Arrow's intervals.
        SqlType::Interval if is_arrow => DataType::Duration(TimeUnit::Microsecond),
        // A data frame would show the bytes.
        SqlType::Uuid if !is_arrow => DataType::FixedSizeBinary(16),
        SqlType::Bool | SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Oid | SqlType::Float4 | SqlType::Float8 => ty.arrow(),
        SqlType::Bytea | SqlType::Date | SqlType::Time | SqlType::Timestamp | SqlType::Timestamptz => ty.arrow(),
        SqlType::Numeric { precision, scale } if (0..=precision as i8).contains(&scale) => ty.arrow(),
        SqlType::Vector(VectorKind::Single | VectorKind::Half, _) => file_type(SqlType::Float4.array(), format),
        // A list of lists would be read back as an array with two dimensions.
        SqlType::Array(element) if matches!(element.ty(), SqlType::Vector(..)) => text,
        SqlType::Array(element) => DataType::List(Arc::new(Field::new("element", file_type(element.ty(), format), true))),
        _ => text,
    }
}

fn in_file(values: &ArrayRef, ty: SqlType, format: CopyFormat) -> Result<ArrayRef, SqlError> {
    if format == CopyFormat::Arrow {
        check_moments(values, ty)?;
    }
    Ok(match (file_type(ty, format), ty) {
        (DataType::List(field), SqlType::Array(element)) => {
            let arrays = Arrays::of(values.as_list());
            if !arrays.are_plain() {
                let message = format!("a list in {format:?} has one dimension, and begins at 1");
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint("Cast the array to text."));
            }
            let offsets = OffsetBuffer::from_lengths(arrays.lists.offsets().lengths());
            let items = in_file(&list_items(&arrays.lists), element.ty(), format)?;
            Arc::new(ListArray::try_new(field, offsets, items, values.nulls().cloned()).map_err(arrow_error)?)
        }
        (DataType::List(_), SqlType::Vector(..)) => {
            let floats = SqlType::Float4.array();
            in_file(&cast_to(values, &ty.field("", true), floats, &TimeContext::unknown())?, floats, format)?
        }
        (DataType::FixedSizeBinary(length), _) => {
            let written = |row: usize| {
                let mut bytes = vec![];
                write_binary(values, row, ty, &mut bytes);
                bytes
            };
            let each = (0..values.len()).map(|row| values.is_valid(row).then(|| written(row)));
            Arc::new(FixedSizeBinaryArray::try_from_sparse_iter_with_size(each, length).map_err(arrow_error)?)
        }
        (DataType::Duration(_), _) => {
            Arc::new(values.as_primitive::<IntervalMonthDayNanoType>().try_unary::<_, DurationMicrosecondType, _>(interval_micros)?)
        }
        (DataType::Utf8View, _) => Arc::new(print_values(values, ty)),
        (DataType::Utf8, _) => Arc::new(with_offsets(&print_values(values, ty))?),
        (file_type, _) => cast(values, &file_type).map_err(arrow_error)?,
    })
}

/// Returns the text of each value. Most types that are stored as text are printed as they are stored.
fn print_values(values: &ArrayRef, ty: SqlType) -> StringViewArray {
    if let Some(texts) = values.as_string_view_opt()
        && !matches!(ty, SqlType::Char(_) | SqlType::Xml)
    {
        return texts.clone();
    }
    let mut texts = StringViewBuilder::with_capacity(values.len());
    let mut text = vec![];
    for row in 0..values.len() {
        if values.is_null(row) {
            texts.append_null();
            continue;
        }
        text.clear();
        write_text(values, row, ty, &mut text);
        texts.append_value(String::from_utf8_lossy(&text));
    }
    texts.finish()
}

/// Copies texts one behind the other. Arrow's own cast would send each through a formatter.
fn with_offsets(views: &StringViewArray) -> Result<StringArray, SqlError> {
    let bytes = views.total_bytes_len();
    if i32::try_from(bytes).is_err() {
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "the texts of a batch are too large for Arrow"));
    }
    let mut texts = StringBuilder::with_capacity(views.len(), bytes);
    for text in views {
        texts.append_option(text);
    }
    Ok(texts.finish())
}

/// Returns the length of an interval, in which a day has 24 hours. An infinite interval is stored with months.
fn interval_micros(interval: IntervalMonthDayNano) -> Result<i64, SqlError> {
    let unfit = |message: &str| {
        SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, message)
            .with_hint("Cast the interval to text, or get its seconds with date_part('epoch', ...).")
    };
    if interval.months != 0 {
        return Err(unfit("a duration in Arrow cannot have months or years, or be infinite"));
    }
    let micros = i64::from(interval.days).checked_mul(DAY_MICROS).and_then(|days| days.checked_add(interval.nanoseconds / 1000));
    micros.ok_or_else(|| unfit("the interval is too long for a duration in Arrow"))
}

/// Fails with 22008 for an infinite date or timestamp, and for the time 24:00. Polars would panic at the first, and make the second NULL.
fn check_moments(values: &ArrayRef, ty: SqlType) -> Result<(), SqlError> {
    const FOR_INFINITY: &str = "Make it NULL with CASE WHEN isfinite(...) THEN ... END, or cast it to text.";
    let unfit = |message: &str, hint: &str| Err(SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, message).with_hint(hint));
    match ty {
        SqlType::Date if has_any::<Date32Type>(values, &[i32::MIN, i32::MAX]) => unfit("a date in Arrow cannot be infinite", FOR_INFINITY),
        SqlType::Timestamp | SqlType::Timestamptz if has_any::<TimestampMicrosecondType>(values, &[i64::MIN, i64::MAX]) => {
            unfit("a timestamp in Arrow cannot be infinite", FOR_INFINITY)
        }
        SqlType::Time if has_any::<Time64MicrosecondType>(values, &[DAY_MICROS]) => {
            unfit("a time in Arrow cannot be 24:00:00", "Cast the time to interval or text.")
        }
        _ => Ok(()),
    }
}

fn has_any<T: ArrowPrimitiveType>(values: &ArrayRef, wanted: &[T::Native]) -> bool {
    let numbers = values.as_primitive::<T>();
    // The search of the plain numbers is fast, but also finds those that lie below a NULL.
    wanted.iter().any(|number| numbers.values().contains(number) && numbers.iter().any(|found| found == Some(*number)))
}
