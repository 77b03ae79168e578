//! Rows as DataRow messages, encoded straight into the output buffer.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, TimeUnit};
use arrow::record_batch::RecordBatch;
use bytes::{BufMut, BytesMut};
use pgwire::messages::data::{MESSAGE_TYPE_BYTE_DATA_ROW, MESSAGE_TYPE_BYTE_ROW_DESCRITION};
use quire_error::sqlstate;
use quire_sql::{Encoding, OutputColumn, SqlError, WireType};
use quire_types::{SqlType, TypeId};
use quire_values::{Output, Printer, Shape, Style};

use crate::encoding::encode_end;
use crate::frame::HEADER_BYTES;

/// The most columns in a result. The protocol counts them in 16 bits.
const COLUMNS_MAX: usize = i16::MAX as usize;

/// The format of each result column: true for binary, false for text.
#[derive(Clone, Debug)]
pub(crate) struct Formats(Vec<bool>);

impl Formats {
    /// Builds the column formats from Bind's format codes: none, one for all columns, or one for each.
    pub(crate) fn new(codes: &[i16], columns: usize) -> Result<Formats, SqlError> {
        let binary = |code: i16| match code {
            0 => Ok(false),
            1 => Ok(true),
            other => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("unsupported format code: {other}"))),
        };
        Ok(Formats(match codes {
            [] => vec![false; columns],
            [one] => vec![binary(*one)?; columns],
            codes if codes.len() == columns => codes.iter().map(|c| binary(*c)).collect::<Result<_, _>>()?,
            codes => {
                return Err(SqlError::new(
                    sqlstate::PROTOCOL_VIOLATION,
                    format!("bind message has {} result formats but query has {columns} columns", codes.len()),
                ));
            }
        }))
    }

    pub(crate) fn are_binary(&self) -> &[bool] {
        &self.0
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn all(is_binary: bool, columns: usize) -> Formats {
        Formats(vec![is_binary; columns])
    }
}

/// Writes a RowDescription into an empty buffer.
pub(crate) fn row_description(columns: &[OutputColumn], formats: Option<&Formats>, out: &mut BytesMut) -> Result<(), SqlError> {
    if columns.len() > COLUMNS_MAX {
        return Err(SqlError::new(sqlstate::TOO_MANY_COLUMNS, format!("a result has at most {COLUMNS_MAX} columns")));
    }
    out.put_slice(&[MESSAGE_TYPE_BYTE_ROW_DESCRITION, 0, 0, 0, 0]);
    out.put_u16(columns.len() as u16);
    for (i, column) in columns.iter().enumerate() {
        out.put_slice(column.name.as_bytes());
        out.put_u8(0);
        out.put_u32(column.table_oid);
        out.put_i16(column.column_number);
        out.put_u32(column.ty.oid);
        out.put_i16(quire_values::typlen(column.ty.stored()));
        out.put_i32(column.ty.modifier());
        out.put_i16(formats.is_some_and(|f| f.0[i]).into());
    }
    let length = out.len() as u32 - 1;
    out[1..HEADER_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

/// Checks that a batch has the types of the declared result columns, which encoding relies on.
pub(crate) fn check(batch: &RecordBatch, columns: &[OutputColumn], formats: &Formats) -> Result<(), SqlError> {
    if batch.num_columns() != columns.len() || formats.len() != columns.len() {
        return Err(SqlError::internal(format!("a batch of {} columns came for a result of {}", batch.num_columns(), columns.len())));
    }
    for (array, column) in batch.columns().iter().zip(columns) {
        let is_of = |found: &DataType, ty: SqlType| match ty {
            // The array's time zone is the one that values are displayed in.
            SqlType::Timestamptz => matches!(found, DataType::Timestamp(TimeUnit::Microsecond, Some(_))),
            SqlType::Range(_) | SqlType::Multirange(_) => SqlType::of_arrow(found) == Some(ty),
            SqlType::Composite(id) => matches!(found, DataType::Struct(_)) || id == TypeId::RECORD && *found == DataType::Utf8View,
            SqlType::Reg(_) => matches!(found, DataType::Int64 | DataType::Utf8View),
            ty => *found == ty.arrow(),
        };
        let fits = match (column.ty.stored(), array.data_type()) {
            (SqlType::Array(item), DataType::List(field)) => is_of(field.data_type(), item.ty()),
            (ty, found) => is_of(found, ty),
        };
        if !fits {
            return Err(SqlError::internal(format!("column \"{}\" of {:?} came as {}", column.name, column.ty, array.data_type())));
        }
    }
    Ok(())
}

/// Encodes the rows of a batch as DataRow messages. The batch must have passed [`check`].
pub(crate) struct DataRows<'a> {
    columns: Vec<Column<'a>>,
    style: Style,
    encoding: Option<&'a Encoding>,
}

struct Column<'a> {
    array: &'a ArrayRef,
    ty: WireType,
    is_binary: bool,
    printer: Printer<'a>,
}

impl<'a> DataRows<'a> {
    pub(crate) fn new(
        batch: &'a RecordBatch,
        columns: &[OutputColumn],
        formats: &Formats,
        style: Style,
        encoding: Option<&'a Encoding>,
    ) -> DataRows<'a> {
        let columns = batch.columns().iter().zip(columns).zip(formats.are_binary()).map(|((array, column), &is_binary)| Column {
            array,
            ty: column.ty,
            is_binary,
            printer: Printer::new(array, column.ty.stored(), style),
        });
        DataRows { columns: columns.collect(), style, encoding }
    }

    /// Appends one row as a DataRow. An error leaves a partial message, which the caller must not send.
    pub(crate) fn write(&self, row: usize, out: &mut Output) -> Result<(), SqlError> {
        let body = out.begin_message(MESSAGE_TYPE_BYTE_DATA_ROW);
        out.put((self.columns.len() as i16).to_be_bytes());
        for column in &self.columns {
            let start = out.begin_value();
            if column.printer.is_null(row) {
                continue;
            }
            match (column.ty, column.is_binary) {
                (WireType { element_oid: 0, .. }, false) => {
                    let is_numeral = column.printer.write_text(row, out);
                    if !is_numeral && let Some(encoding) = self.encoding {
                        out.append(|out| encode_end(out, start, encoding))?;
                    }
                }
                (WireType { element_oid: 0, .. }, true) if self.encoding.is_none() => column.printer.write_binary(row, out),
                (ty, is_binary) => out.append(|out| value(column.array, row, ty, is_binary, self.style, self.encoding, out))?,
            }
            out.end_value(start);
        }
        Ok(out.end_message(body)?)
    }
}

pub(crate) fn is_text(ty: SqlType) -> bool {
    matches!(
        ty,
        SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Bpchar | SqlType::Json | SqlType::Enum(_) | SqlType::Name
    )
}

fn value(
    array: &ArrayRef,
    row: usize,
    ty: WireType,
    binary: bool,
    style: Style,
    encoding: Option<&Encoding>,
    out: &mut Vec<u8>,
) -> Result<(), SqlError> {
    let start = out.len();
    let items = || array.as_list::<i32>().value(row);
    match (ty.stored(), binary) {
        (SqlType::Array(item), false) if ty.is_vector() => vector_text(&items(), item.ty(), out),
        (SqlType::Array(item), true) if ty.is_vector() => vector_binary(&items(), item.ty(), out),
        (SqlType::Array(item), true) => array_binary(&items(), item.ty(), ty.element_oid, encoding, out)?,
        (stored, true) => scalar_binary(array, row, stored, encoding, out)?,
        (stored, false) => quire_values::write_styled(array, row, stored, style, out),
    }
    encoding.filter(|_| !binary).map_or(Ok(()), |encoding| encode_end(out, start, encoding))
}

/// Writes an `int2vector` or `oidvector` as text, with its items separated by spaces: `1 2`.
fn vector_text(items: &ArrayRef, ty: SqlType, out: &mut Vec<u8>) {
    for i in 0..items.len() {
        if i > 0 {
            out.push(b' ');
        }
        quire_values::write_text(items, i, ty, out);
    }
}

/// Writes an `int2vector` or `oidvector` in binary format: an array with lower bound 0.
fn vector_binary(items: &ArrayRef, ty: SqlType, out: &mut Vec<u8>) {
    for word in [1, 0, quire_values::oid_of(ty) as i32, items.len() as i32, 0] {
        out.extend_from_slice(&word.to_be_bytes());
    }
    for i in 0..items.len() {
        out.extend_from_slice(&i32::from(quire_values::typlen(ty)).to_be_bytes());
        quire_values::write_binary(items, i, ty, out);
    }
}

fn array_binary(items: &ArrayRef, ty: SqlType, oid: u32, encoding: Option<&Encoding>, out: &mut Vec<u8>) -> Result<(), SqlError> {
    let (shape, items) = Shape::split(items);
    quire_values::write_binary_items(&shape, &items, oid, out, |i, out| scalar_binary(&items, i, ty, encoding, out))
}

/// Writes a value in binary format, converting its text, including that of nested values, to the client encoding.
fn scalar_binary(array: &ArrayRef, row: usize, ty: SqlType, encoding: Option<&Encoding>, out: &mut Vec<u8>) -> Result<(), SqlError> {
    match (ty, encoding) {
        (SqlType::Composite(_), Some(_)) => {
            quire_values::write_binary_row(array.as_struct(), row, out, &mut |part, ty, out| scalar_binary(part, row, ty, encoding, out))
        }
        (SqlType::Array(item), Some(_)) => {
            array_binary(&array.as_list::<i32>().value(row), item.ty(), quire_values::oid_of(item.ty()), encoding, out)
        }
        _ => {
            let start = out.len();
            quire_values::write_binary(array, row, ty, out);
            encoding.filter(|_| is_text(ty)).map_or(Ok(()), |encoding| encode_end(out, start, encoding))
        }
    }
}
