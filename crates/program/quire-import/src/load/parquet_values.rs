//! Reads the values of the Parquet columns that the load could round or truncate.

use std::sync::Arc;

use anyhow::Result;
use arrow::array::{Array, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type, Time64MicrosecondType, TimeUnit};
use arrow::util::display::{ArrayFormatter, FormatOptions};
use parquet::arrow::ProjectionMask;
use parquet::basic::Type as Physical;
use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::{DataType as StoredType, Int96};
use parquet::file::serialized_reader::SerializedPageReader;

use super::copy_text::Family;
use super::parquet_file::{self, ParquetFile};

/// The number of values that are read in one batch.
const BATCH_ROWS: usize = 8 << 10;
/// Below this size, a double keeps every integer apart from its neighbours.
const EXACT_DOUBLE_MAX: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;
const DAY_MICROS: i64 = 86_400_000_000;

/// Whether some values of the SQL type `from` would be rounded or truncated in a column of the type `to`, which is spelled as the server
/// prints it.
pub(super) fn may_lose(from: &str, to: &str) -> bool {
    let to = to.replace(" without time zone", "").replace("timestamp with time zone", "timestamptz");
    let is_float = matches!(to.as_str(), "real" | "double precision");
    let scale = |sql_type: &str| sql_type.strip_suffix(')')?.split_once(',')?.1.parse::<i64>().ok();
    match (Family::of(from), Family::of(&to)) {
        _ if parquet_file::wider(from, &to) == Some(to.as_str()) || to == "numeric" || from == "date" => false,
        _ if (from, to.as_str()) == ("timestamp", "timestamptz") || scale(from).zip(scale(&to)).is_some_and(|(from, to)| from <= to) => {
            false
        }
        (Family::Integer, Family::Decimal) => is_float || to.contains('-'),
        (Family::Decimal, Family::Integer | Family::Decimal) | (Family::Date | Family::Time, Family::Date | Family::Time) => true,
        _ => false,
    }
}

/// Reads one column of a Parquet file, and calls `each` with every row's number and value as text. NULL is the empty string.
pub(super) fn read(file: &ParquetFile, column: usize, each: &mut dyn FnMut(u64, &str) -> Result<()>) -> Result<()> {
    let mut number = 0;
    for batch in file.batches(ProjectionMask::roots(file.footer.parquet_schema(), [column]))? {
        let values = batch?.column(0).clone();
        let formatter = ArrayFormatter::try_new(values.as_ref(), &FormatOptions::default())?;
        for row in 0..values.len() {
            number += 1;
            each(number, &formatter.value(row).to_string())?;
        }
    }
    Ok(())
}

/// Whether all values of a column of numbers are the same as `bigint` and as `double precision`.
pub(super) fn are_exact_integers(file: &ParquetFile, column: usize) -> Result<bool> {
    for batch in file.batches(ProjectionMask::roots(file.footer.parquet_schema(), [column]))? {
        let values = cast(batch?.column(0).as_ref(), &DataType::Float64)?;
        if !values.as_primitive::<Float64Type>().iter().flatten().all(|value| value.fract() == 0.0 && value.abs() < EXACT_DOUBLE_MAX) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the indexes of the columns in which fastparquet has stored a duration as a time, though it is negative or longer than a day.
pub(super) fn with_long_durations(file: &ParquetFile) -> Result<Vec<usize>> {
    let (names, mut columns) = (file.pandas_durations(), vec![]);
    for (column, field) in file.footer.schema().fields().iter().enumerate() {
        if *field.data_type() != DataType::Time64(TimeUnit::Microsecond) || !names.contains(field.name()) {
            continue;
        }
        for batch in file.batches(ProjectionMask::roots(file.footer.parquet_schema(), [column]))? {
            let batch = batch?;
            let times = batch.column(0).as_primitive::<Time64MicrosecondType>();
            if times.iter().flatten().any(|micros| !(0..=DAY_MICROS).contains(&micros)) {
                columns.push(column);
                break;
            }
        }
    }
    Ok(columns)
}

/// Returns the indexes of the columns that contain a time or duration with sub-microsecond precision, also inside a list or struct.
pub(super) fn with_nanoseconds(file: &ParquetFile) -> Result<Vec<usize>> {
    let (schema, mut leaves, mut columns) = (file.footer.parquet_schema(), vec![], vec![]);
    file.footer.schema().fields().filter_leaves(|leaf, field| {
        let is_int96 = schema.columns().get(leaf).is_some_and(|stored| stored.physical_type() == Physical::INT96);
        leaves.extend((is_int96 || counts_nanoseconds(field.data_type())).then_some(leaf));
        false
    });
    for leaf in leaves.into_iter().filter(|leaf| *leaf < schema.num_columns()) {
        if has_nanoseconds(file, leaf)? {
            columns.push(schema.get_column_root_idx(leaf));
        }
    }
    Ok(columns)
}

fn counts_nanoseconds(data_type: &DataType) -> bool {
    match data_type {
        DataType::Dictionary(_, values) => counts_nanoseconds(values),
        DataType::Timestamp(unit, _) | DataType::Time64(unit) | DataType::Duration(unit) => *unit == TimeUnit::Nanosecond,
        _ => false,
    }
}

/// Whether a leaf column has a value with sub-microsecond precision. Reads the stored numbers, because Arrow's nanoseconds overflow for
/// Spark's timestamps after the year 2262.
fn has_nanoseconds(file: &ParquetFile, leaf: usize) -> Result<bool> {
    let is_fine_int96 = |value: &Int96| ((i64::from(value.data()[1] as i32) << 32) | i64::from(value.data()[0])) % 1000 != 0;
    for group in file.footer.metadata().row_groups().iter().filter(|group| group.num_rows() > 0) {
        let chunk = group.column(leaf);
        let pages = SerializedPageReader::new(Arc::new(file.bytes.clone()), chunk, group.num_rows() as usize, None)?;
        let is_found = match get_column_reader(chunk.column_descr_ptr(), Box::new(pages)) {
            // The ends of the range mean the infinities.
            ColumnReader::Int64ColumnReader(reader) => any(reader, |value| value % 1000 != 0 && value.unsigned_abs() < i64::MAX as u64)?,
            ColumnReader::Int96ColumnReader(reader) => any(reader, is_fine_int96)?,
            _ => false,
        };
        if is_found {
            return Ok(true);
        }
    }
    Ok(false)
}

fn any<T: StoredType>(mut reader: ColumnReaderImpl<T>, test: impl Fn(&T::T) -> bool) -> Result<bool> {
    loop {
        let (mut definitions, mut repetitions, mut values) = (vec![], vec![], vec![]);
        let (_, _, levels) = reader.read_records(BATCH_ROWS, Some(&mut definitions), Some(&mut repetitions), &mut values)?;
        if levels == 0 || values.iter().any(&test) {
            return Ok(levels > 0);
        }
    }
}
