//! Builds arrays from their text and binary forms, and converts their elements to another type.

use std::convert::Infallible;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::cast;
use arrow::datatypes::Field;
use quire_error::sqlstate;
use quire_types::SqlType;

use crate::array_output::delimiter;
use crate::array_shape::{Arrays, DIMENSIONS_MAX, Dimension, Shape, too_many_dimensions};
use crate::{ColumnBuilder, TimeContext, ValueError, oid_of, read_array, sql_type_of_oid, write_binary};

/// A builder for a column of arrays.
pub(crate) struct ArraysBuilder {
    items: Box<ColumnBuilder>,
    /// The OID of the element type.
    oid: u32,
    delimiter: u8,
    lengths: Vec<usize>,
    valid: Vec<bool>,
    /// The dimensions of each row's array. `None` until an array has several dimensions or a lower bound other than 1.
    shapes: Option<Vec<Shape>>,
    count: usize,
}

impl ArraysBuilder {
    pub(crate) fn for_rows(item: SqlType, rows: usize) -> ArraysBuilder {
        // Most arrays have a few items.
        let items = Box::new(ColumnBuilder::for_rows(item, rows * 4));
        let (lengths, valid) = (Vec::with_capacity(rows), Vec::with_capacity(rows));
        ArraysBuilder { items, oid: oid_of(item), delimiter: delimiter(item), lengths, valid, shapes: None, count: 0 }
    }

    pub(crate) fn append_null(&mut self) {
        self.end(Shape::default(), false);
    }

    pub(crate) fn append_text(&mut self, text: &str, time_context: &TimeContext<'_>) -> Result<(), ValueError> {
        let (shape, items) = read_array(text, self.delimiter)?;
        for item in &items {
            match item {
                Some(item) => self.items.append_text(item, time_context)?,
                None => self.items.append_null(),
            }
        }
        self.end(shape, true);
        Ok(())
    }

    pub(crate) fn append_binary(&mut self, bytes: &[u8], time_context: &TimeContext<'_>) -> Result<(), ValueError> {
        let (shape, items) = binary_items(bytes, self.oid)?;
        for item in &items {
            match item {
                Some(item) => self.items.append_binary(item, time_context)?,
                None => self.items.append_null(),
            }
        }
        self.end(shape, true);
        Ok(())
    }

    fn end(&mut self, shape: Shape, is_valid: bool) {
        if !shape.is_plain() && self.shapes.is_none() {
            self.shapes = Some(self.lengths.iter().map(|length| Shape::list(*length)).collect());
        }
        self.shapes.iter_mut().for_each(|shapes| shapes.push(shape));
        self.lengths.push(shape.items());
        self.valid.push(is_valid);
        self.count += shape.items();
    }

    /// Returns the approximate size of all appended elements in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.items.long_bytes() + 8 * self.count
    }

    pub(crate) fn finish(&mut self) -> ArrayRef {
        self.count = 0;
        let items = self.items.finish();
        let offsets = OffsetBuffer::from_lengths(self.lengths.drain(..));
        let field = Arc::new(Field::new("item", items.data_type().clone(), true));
        let lists = ListArray::new(field, offsets, items, Some(NullBuffer::from(std::mem::take(&mut self.valid))));
        Arc::new(Arrays::new(lists, self.shapes.take()).into_stored())
    }
}

/// Applies `change` to the elements of a column of arrays. `from` is the arrays' current type.
pub(crate) fn with_items(
    lists: &ArrayRef,
    from: SqlType,
    change: impl Fn(&ArrayRef) -> Result<ArrayRef, ValueError>,
) -> Result<ArrayRef, ValueError> {
    let failed = |error: arrow::error::ArrowError| ValueError::new(sqlstate::CANNOT_COERCE, error.to_string());
    let lists = cast(lists, &from.arrow()).map_err(failed)?;
    map_elements(lists.as_list(), &change)
}

/// Replaces the elements of a column of arrays with the result of `change`, and keeps the shapes.
pub fn map_elements<E>(lists: &ListArray, change: &dyn Fn(&ArrayRef) -> Result<ArrayRef, E>) -> Result<ArrayRef, E> {
    let arrays = Arrays::of(lists);
    let lists = &arrays.lists;
    // A sliced list keeps elements outside the slice, which the conversion might fail on.
    let (first, last) = (lists.value_offsets()[0], lists.value_offsets()[lists.len()]);
    let offsets = OffsetBuffer::from_lengths((0..lists.len()).map(|row| lists.value_length(row) as usize));
    let items = change(&lists.values().slice(first as usize, (last - first) as usize))?;
    let field = Arc::new(Field::new("item", items.data_type().clone(), true));
    let changed = ListArray::new(field, offsets, items, lists.nulls().cloned());
    Ok(Arc::new(arrays.with_lists(changed).into_stored()))
}

/// Parses the binary form of an array into its shape and the bytes of its elements. The element OID must be `expected`, but text types are
/// interchangeable.
pub fn binary_items(mut bytes: &[u8], expected: u32) -> Result<(Shape, Vec<Option<&[u8]>>), ValueError> {
    let short = || ValueError::new(sqlstate::PROTOCOL_VIOLATION, "insufficient data left in message");
    let next = |bytes: &mut &[u8]| {
        let (number, rest) = bytes.split_first_chunk::<4>().ok_or_else(short)?;
        *bytes = rest;
        Ok::<i32, ValueError>(i32::from_be_bytes(*number))
    };
    let dimensions = next(&mut bytes)?;
    let count = usize::try_from(dimensions)
        .map_err(|_| ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, format!("invalid number of dimensions: {dimensions}")))?;
    if count > DIMENSIONS_MAX {
        return Err(too_many_dimensions(count));
    }
    if !matches!(next(&mut bytes)?, 0 | 1) {
        return Err(ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "invalid array flags"));
    }
    let oid = next(&mut bytes)? as u32;
    let is_text = |oid| matches!(oid, 19 | 25 | 1042 | 1043);
    // As in PostgreSQL, only a built-in type can be the wrong one. Another oid may be that of a domain over the expected type.
    const USER_OID_MIN: u32 = 16_384;
    if oid != expected && oid < USER_OID_MIN && !(is_text(oid) && is_text(expected)) {
        let name = |oid| sql_type_of_oid(oid).map_or_else(|| "???".to_string(), SqlType::name);
        let message =
            format!("binary data has array element type {oid} ({}) instead of expected {expected} ({})", name(oid), name(expected));
        return Err(ValueError::new(sqlstate::DATATYPE_MISMATCH, message));
    }
    let mut dimensions = [Dimension::default(); DIMENSIONS_MAX];
    for dimension in &mut dimensions[..count] {
        *dimension = Dimension { length: next(&mut bytes)?, first: next(&mut bytes)? };
    }
    let shape = Shape::new(&dimensions[..count])?;
    // Each element takes at least four bytes, which bounds the allocation whatever count the message claims.
    let mut items = Vec::with_capacity(shape.items().min(bytes.len() / 4));
    for _ in 0..shape.items() {
        items.push(match usize::try_from(next(&mut bytes)?) {
            Err(_) => None,
            Ok(length) => {
                let (item, rest) = bytes.split_at_checked(length).ok_or_else(short)?;
                bytes = rest;
                Some(item)
            }
        });
    }
    if bytes.is_empty() {
        Ok((shape, items))
    } else {
        Err(ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "incorrect binary data format"))
    }
}

/// Appends the binary form of an array: the number of dimensions, a null flag, the element OID, each dimension's length and lower bound,
/// and the elements, which `write` encodes.
pub fn write_binary_items<E>(
    shape: &Shape,
    items: &ArrayRef,
    oid: u32,
    out: &mut Vec<u8>,
    mut write: impl FnMut(usize, &mut Vec<u8>) -> Result<(), E>,
) -> Result<(), E> {
    let number = |out: &mut Vec<u8>, number: i32| out.extend_from_slice(&number.to_be_bytes());
    number(out, shape.dimensions().len() as i32);
    number(out, i32::from(items.null_count() > 0));
    number(out, oid as i32);
    for dimension in shape.dimensions() {
        number(out, dimension.length);
        number(out, dimension.first);
    }
    for i in 0..items.len() {
        if items.is_null(i) {
            number(out, -1);
            continue;
        }
        let at = out.len();
        number(out, 0);
        write(i, out)?;
        let length = (out.len() - at - 4) as i32;
        out[at..at + 4].copy_from_slice(&length.to_be_bytes());
    }
    Ok(())
}

/// Appends the binary form of one stored array whose elements have the type `item`.
pub(crate) fn write_binary_array(items: &ArrayRef, item: SqlType, out: &mut Vec<u8>) {
    let (shape, items) = Shape::split(items);
    let Ok(()) = write_binary_items(&shape, &items, oid_of(item), out, |i, out| {
        write_binary(&items, i, item, out);
        Ok::<(), Infallible>(())
    });
}
