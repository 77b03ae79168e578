//! Converts between single values and Arrow arrays.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, DictionaryArray, LargeBinaryArray, ListArray, PrimitiveArray, RecordBatch, StringViewBuilder,
    UInt64Array, new_null_array,
};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::{cast, take};
use arrow::datatypes::{
    ArrowDictionaryKeyType, ArrowPrimitiveType, DataType, Date32Type, Decimal128Type, Field, Float32Type, Float64Type, Int8Type, Int16Type,
    Int32Type, Int64Type, IntervalMonthDayNanoType, Time64MicrosecondType, TimeUnit, TimestampMicrosecondType, UInt8Type, UInt16Type,
    UInt32Type, UInt64Type,
};
use arrow::error::ArrowError;
use quire_error::SqlError;
use quire_types::{SqlType, TypeId, compact, concatenated};

use super::{RowValue, Text};
use crate::exact::ShortNumeric;
use crate::{Arrays, ITEMS_MAX, Shape};

/// The maximum size of a data buffer in a text array, which is Arrow's own limit.
const BUFFER_BYTES_MAX: usize = 2 << 20;

impl RowValue {
    /// Reads one row of an Arrow array. `ty` is needed only for a numeric whose unscaled values are packed into an integer array.
    pub fn from_array(array: &ArrayRef, row: usize, ty: SqlType) -> RowValue {
        let whole = |number: i64| match ty {
            SqlType::Numeric { scale, .. } => RowValue::Decimal(number.into(), scale),
            _ => RowValue::Int(number),
        };
        let value = match array.data_type() {
            DataType::Int8 => number::<Int8Type>(array, row).map(|number| whole(number.into())),
            DataType::Int16 => number::<Int16Type>(array, row).map(|number| whole(number.into())),
            DataType::Int32 => number::<Int32Type>(array, row).map(|number| whole(number.into())),
            DataType::Int64 => number::<Int64Type>(array, row).map(whole),
            DataType::Date32 => number::<Date32Type>(array, row).map(|days| RowValue::Int(days.into())),
            DataType::Time64(TimeUnit::Microsecond) => number::<Time64MicrosecondType>(array, row).map(RowValue::Int),
            DataType::Timestamp(TimeUnit::Microsecond, _) => number::<TimestampMicrosecondType>(array, row).map(RowValue::Int),
            DataType::Float32 => number::<Float32Type>(array, row).map(|number| RowValue::Float(number.into())),
            DataType::Float64 => number::<Float64Type>(array, row).map(RowValue::Float),
            DataType::Decimal128(_, scale) => number::<Decimal128Type>(array, row).map(|unscaled| RowValue::Decimal(unscaled, *scale)),
            DataType::Utf8View => {
                let texts = array.as_string_view();
                texts.is_valid(row).then(|| RowValue::Text(Text::within(array, row, texts.value(row))))
            }
            DataType::Dictionary(key, _) if matches!(**key, DataType::UInt8) => entry(array.as_dictionary::<UInt8Type>(), row, ty),
            DataType::Dictionary(key, _) if matches!(**key, DataType::UInt16) => entry(array.as_dictionary::<UInt16Type>(), row, ty),
            DataType::Null => None,
            _ => array.is_valid(row).then(|| rare(array, row)),
        };
        value.unwrap_or_default()
    }

    /// Returns the elements of an SQL array value, flattened over all dimensions. NULL has none.
    pub fn elements(&self, element: SqlType) -> Arc<Vec<RowValue>> {
        match self {
            RowValue::List(elements) => elements.clone(),
            _ => Arc::new(self.stored_elements().map_or_else(Vec::new, |(_, items)| RowValue::all_of(&items, element))),
        }
    }

    /// Reads all rows of an Arrow array as single values.
    pub fn all_of(array: &ArrayRef, ty: SqlType) -> Vec<RowValue> {
        (0..array.len()).map(|row| RowValue::from_array(array, row, ty)).collect()
    }

    /// Returns the dimensions of an SQL array value. NULL has none.
    pub fn shape(&self) -> Shape {
        match self {
            RowValue::List(elements) => Shape::list(elements.len()),
            _ => self.stored_elements().map_or_else(Shape::default, |(shape, _)| shape),
        }
    }

    pub fn stored_elements(&self) -> Option<(Shape, ArrayRef)> {
        let RowValue::Other(array, row) = self else { return None };
        Some(Shape::split(&array.as_list_opt::<i32>()?.value(*row)))
    }

    /// Copies the value if needed, so that it does not keep other rows of its source array in memory.
    #[inline]
    pub fn into_owned(self) -> RowValue {
        match &self {
            RowValue::Text(text) if text.is_shared() => RowValue::text(text.as_str()),
            RowValue::Other(array, row) if array.len() > 1 => copied(array, *row).unwrap_or(self),
            _ => self,
        }
    }

    /// Converts the value to a one-row array of the Arrow type in which `ty` is stored.
    pub fn to_array(&self, ty: SqlType) -> Result<ArrayRef, SqlError> {
        column(&[self], ty)
    }

    /// Converts values to an array of the Arrow type in which `ty` is stored. Anonymous records keep their Arrow type, which must be the
    /// same for all.
    pub fn array_of<'a>(values: impl IntoIterator<Item = &'a RowValue>, ty: SqlType) -> Result<ArrayRef, SqlError> {
        column(&values.into_iter().collect::<Vec<_>>(), ty)
    }

    /// Appends the value as a stored arbitrary-precision numeric. Returns `None` if it is not a number.
    pub(super) fn write_exact(&self, out: &mut Vec<u8>) -> Option<()> {
        match self {
            RowValue::Other(array, row) => out.extend_from_slice(array.as_binary_opt::<i64>()?.value(*row)),
            _ => self.as_short()?.write(out),
        }
        Some(())
    }

    /// Replaces the array element at a subscript, or appends one, without copying the others. Returns the old element. Returns `None`, and
    /// changes nothing, unless the array is one-dimensional and 1-based before and after.
    pub fn set_element(&mut self, subscript: Option<i64>, value: &RowValue, element: SqlType) -> Option<RowValue> {
        let length = Some(self.shape()).filter(|shape| shape.is_plain())?.items();
        let place = subscript.map_or(Some(length), |subscript| usize::try_from(subscript.checked_sub(1)?).ok())?;
        if place > length || place >= ITEMS_MAX {
            return None;
        }
        let mut shared = std::mem::take(self).elements(element);
        let elements = Arc::make_mut(&mut shared);
        elements.resize(length.max(place + 1), RowValue::Null);
        let old = std::mem::replace(&mut elements[place], value.clone());
        *self = RowValue::List(shared);
        Some(old)
    }
}

#[inline]
fn number<T: ArrowPrimitiveType>(array: &ArrayRef, row: usize) -> Option<T::Native> {
    let numbers = array.as_primitive::<T>();
    numbers.is_valid(row).then(|| numbers.value(row))
}

#[inline]
fn entry<K: ArrowDictionaryKeyType>(dictionary: &DictionaryArray<K>, row: usize, ty: SqlType) -> Option<RowValue> {
    Some(RowValue::from_array(dictionary.values(), dictionary.key(row)?, ty))
}

/// Reads a non-NULL value of a less common Arrow type.
fn rare(array: &ArrayRef, row: usize) -> RowValue {
    match array.data_type() {
        DataType::Boolean => RowValue::Bool(array.as_boolean().value(row)),
        DataType::Utf8 => RowValue::text(array.as_string::<i32>().value(row)),
        DataType::UInt32 => RowValue::Int(array.as_primitive::<UInt32Type>().value(row).into()),
        DataType::UInt64 => RowValue::Int(array.as_primitive::<UInt64Type>().value(row) as i64),
        DataType::LargeBinary if let Some(short) = ShortNumeric::read(array.as_binary::<i64>().value(row)).and_then(RowValue::of_short) => {
            short
        }
        _ => RowValue::Other(array.clone(), row),
    }
}

fn copied(array: &ArrayRef, row: usize) -> Option<RowValue> {
    let taken = take(array, &UInt64Array::from(vec![row as u64]), None).ok()?;
    let own = compact(&RecordBatch::try_from_iter([("", taken)]).ok()?).ok()?;
    Some(RowValue::Other(own.column(0).clone(), 0))
}

pub(super) fn internal(error: ArrowError) -> SqlError {
    SqlError::internal(error.to_string())
}

fn mismatch(ty: SqlType) -> SqlError {
    SqlError::internal(format!("a value is not of type {}", ty.name()))
}

pub(super) fn nulls(values: &[&RowValue]) -> Option<NullBuffer> {
    values.iter().any(|value| value.is_null()).then(|| values.iter().map(|value| !value.is_null()).collect())
}

pub(super) fn column(values: &[&RowValue], ty: SqlType) -> Result<ArrayRef, SqlError> {
    let arrow = ty.arrow();
    let made = match arrow {
        DataType::Boolean => {
            Some(Arc::new(BooleanArray::new(values.iter().map(|value| value.is_true()).collect(), nulls(values))) as ArrayRef)
        }
        DataType::Int16 => numbers::<Int16Type>(values, arrow, |value| value.as_int()?.try_into().ok()),
        DataType::Int32 => numbers::<Int32Type>(values, arrow, |value| value.as_int()?.try_into().ok()),
        DataType::Date32 => numbers::<Date32Type>(values, arrow, |value| value.as_int()?.try_into().ok()),
        DataType::Int64 => numbers::<Int64Type>(values, arrow, RowValue::as_int),
        DataType::Time64(_) => numbers::<Time64MicrosecondType>(values, arrow, RowValue::as_int),
        DataType::Timestamp(..) => numbers::<TimestampMicrosecondType>(values, arrow, RowValue::as_int),
        // Stored floats have only one NaN.
        DataType::Float32 => {
            numbers::<Float32Type>(values, arrow, |value| value.as_float().map(|x| if x.is_nan() { f32::NAN } else { x as f32 }))
        }
        DataType::Float64 => numbers::<Float64Type>(values, arrow, |value| value.as_float().map(|x| if x.is_nan() { f64::NAN } else { x })),
        DataType::Decimal128(_, scale) => numbers::<Decimal128Type>(values, arrow, |value| value.unscaled(scale)),
        DataType::Interval(_) => numbers::<IntervalMonthDayNanoType>(values, arrow, RowValue::as_interval),
        DataType::LargeBinary => numerics(values),
        _ if values.iter().any(|value| matches!(value, RowValue::Other(..))) => return gathered(values, ty),
        DataType::Utf8View => texts(values),
        _ if let Some(element) = ty.element() => return lists(values, element),
        _ => return gathered(values, ty),
    };
    made.ok_or_else(|| mismatch(ty))
}

fn numbers<T: ArrowPrimitiveType>(
    values: &[&RowValue],
    arrow: DataType,
    read: impl Fn(&RowValue) -> Option<T::Native>,
) -> Option<ArrayRef> {
    let mut numbers = Vec::with_capacity(values.len());
    for value in values {
        numbers.push(if value.is_null() { T::Native::default() } else { read(value)? });
    }
    Some(Arc::new(PrimitiveArray::<T>::new(numbers.into(), nulls(values)).with_data_type(arrow)))
}

fn numerics(values: &[&RowValue]) -> Option<ArrayRef> {
    let (mut bytes, mut offsets) = (vec![], vec![0]);
    for value in values {
        if !value.is_null() {
            value.write_exact(&mut bytes)?;
        }
        offsets.push(bytes.len() as i64);
    }
    Some(Arc::new(LargeBinaryArray::new(OffsetBuffer::new(offsets.into()), bytes.into(), nulls(values))))
}

fn texts(values: &[&RowValue]) -> Option<ArrayRef> {
    let bytes: usize = values.iter().filter_map(|value| value.as_bytes()).map(<[u8]>::len).sum();
    let mut texts = StringViewBuilder::with_capacity(values.len()).with_fixed_block_size(bytes.clamp(1, BUFFER_BYTES_MAX) as u32);
    for value in values {
        if value.is_null() { texts.append_null() } else { texts.append_value(value.as_str()?) }
    }
    Some(Arc::new(texts.finish()))
}

fn lists(values: &[&RowValue], element: SqlType) -> Result<ArrayRef, SqlError> {
    let (mut elements, mut lengths) = (vec![], vec![]);
    for value in values {
        let own: &[RowValue] = match value {
            RowValue::List(own) => own,
            RowValue::Null => &[],
            _ => return Err(mismatch(element.array())),
        };
        elements.extend(own);
        lengths.push(own.len());
    }
    let elements = column(&elements, element)?;
    let field = Arc::new(Field::new_list_field(elements.data_type().clone(), true));
    let lists = ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), elements, nulls(values)).map_err(internal)?;
    Ok(Arc::new(Arrays::new(lists, None).into_stored()))
}

/// Builds an array by concatenating the rows of other arrays that the values refer to.
fn gathered(values: &[&RowValue], ty: SqlType) -> Result<ArrayRef, SqlError> {
    let own_type = values.iter().find_map(|value| if let RowValue::Other(array, _) = value { Some(array.data_type()) } else { None });
    let is_anonymous = ty.element().unwrap_or(ty) == SqlType::Composite(TypeId::RECORD);
    let arrow = own_type.filter(|_| is_anonymous).cloned().unwrap_or_else(|| ty.arrow());
    let mut parts = Vec::with_capacity(values.len());
    for value in values {
        let part = match value {
            RowValue::Null => new_null_array(&arrow, 1),
            RowValue::Other(array, row) => array.slice(*row, 1),
            RowValue::List(_) if let Some(element) = ty.element() => lists(&[*value], element)?,
            _ => return Err(mismatch(ty)),
        };
        parts.push(if *part.data_type() == arrow { part } else { cast(&part, &arrow).map_err(internal)? });
    }
    if parts.is_empty() { Ok(new_null_array(&arrow, 0)) } else { concatenated(&parts).map_err(internal) }
}
