//! `generate_series`: as a relation that makes its rows batch by batch, and as an array.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int32Array, Int64Array, LargeBinaryBuilder, ListArray, TimestampMicrosecondArray};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::concat;
use arrow::datatypes::{DataType, Field, IntervalMonthDayNano, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use async_trait::async_trait;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, ScalarUDF, TableType, Volatility};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::memory::{LazyBatchGenerator, LazyMemoryExec};
use parking_lot::RwLock;
use quire_error::{SqlError, sqlstate};
use quire_kit::cancel;
use quire_types::SqlType;
use quire_types::interval::{comparison_key, is_infinite_span};
use quire_values::TimeContext;
use quire_values::datetime::Offsets;
use quire_values::exact::{Exact as Number, RoundingMode, is_exact};

use super::calendar::{add_interval, add_interval_in, out_of_range};
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Form, Function, Kind, ResultType, form};
use crate::functions::casts::cast::cast_scalar;

use Kind::{Exact, Int4, Int8, Interval, Timestamp, Timestamptz};

/// The most elements that `generate_series` may produce as an array, so that one call cannot exhaust the memory.
const ITEMS_MAX: usize = 50_000_000;

/// How many values of a series are generated between memory checks.
const VALUES_AT_ONCE: usize = 1 << 16;
/// Bytes that each value of a series takes while its array is built.
const VALUE_BYTES: usize = size_of::<i128>();
/// How many values of a series are generated between cancellation checks.
const STEPS_AT_ONCE: usize = 1024;

/// The step of `generate_series`: a number or an interval.
#[derive(Clone, Debug)]
enum Step {
    Number(i128),
    /// An interval step, with the time zone for a series of `timestamptz`.
    Span(IntervalMonthDayNano, Option<String>),
}

/// The scales of a `generate_series` over numerics: that of the unscaled integers used for counting, that of the first value, and that of
/// the later values.
#[derive(Clone, Copy, Debug, Default)]
struct Digits {
    counted: usize,
    first: usize,
    later: usize,
}

/// The name of the function that returns the values of a series as an array.
pub const SERIES_ARRAY: &str = "quire_rows_of_generate_series";

/// The state of a running `generate_series`. Its values are integers, unscaled numerics or microseconds.
#[derive(Clone, Debug)]
struct Series {
    start: i128,
    digits: Digits,
    item: DataType,
    next: Option<i128>,
    stop: i128,
    step: Step,
    forward: bool,
}

impl Series {
    fn new(item: DataType, start: i128, stop: i128, step: Step) -> std::result::Result<Series, SqlError> {
        let forward = match &step {
            Step::Number(step) => step.signum(),
            Step::Span(span, _) if is_infinite_span(*span) => {
                return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "step size cannot be infinite"));
            }
            Step::Span(span, _) => comparison_key(*span).signum(),
        };
        if forward == 0 {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "step size cannot equal zero"));
        }
        Ok(Series { start, digits: Digits::default(), item, next: Some(start), stop, step, forward: forward > 0 })
    }

    fn empty(item: DataType) -> Series {
        Series { start: 0, digits: Digits::default(), item, next: None, stop: 0, step: Step::Number(1), forward: true }
    }

    /// Returns the next values of the series, up to `most`.
    fn take(&mut self, most: usize) -> std::result::Result<Vec<i128>, SqlError> {
        let mut values = vec![];
        let mut offsets: Option<Offsets> = None;
        while let Some(value) = self.next.filter(|v| if self.forward { *v <= self.stop } else { *v >= self.stop }) {
            if values.len() == most {
                return Ok(values);
            }
            if values.len() % STEPS_AT_ONCE == STEPS_AT_ONCE - 1 && cancel::check().is_err() {
                return Err(SqlError::cancelled());
            }
            values.push(value);
            self.next = match &self.step {
                Step::Number(step) => value.checked_add(*step),
                Step::Span(span, zone) => {
                    // An infinite timestamp stays infinite, so its series never ends.
                    let micros = i64::try_from(value).unwrap_or(i64::MAX);
                    let moved = match zone {
                        Some(zone) => add_interval_in(micros, *span, offsets.get_or_insert_with(|| Offsets::of(zone.as_str())))?,
                        None => add_interval(micros, *span).ok_or_else(|| out_of_range(SqlType::Timestamp))?,
                    };
                    Some(moved.into())
                }
            };
        }
        self.next = None;
        Ok(values)
    }

    fn array(&self, values: Vec<i128>) -> Result<ArrayRef> {
        Ok(match &self.item {
            DataType::Int32 => Arc::new(values.into_iter().map(|v| i32::try_from(v).ok()).collect::<Int32Array>()),
            DataType::Int64 => Arc::new(values.into_iter().map(|v| i64::try_from(v).ok()).collect::<Int64Array>()),
            DataType::LargeBinary => {
                let mut column = LargeBinaryBuilder::with_capacity(values.len(), 0);
                for value in values {
                    let digits = if value == self.start { self.digits.first } else { self.digits.later };
                    let shown = Number::new(value, self.digits.counted).cut(digits as i64, RoundingMode::Truncate);
                    column.append_value(shown.bytes().map_err(|e| sql_error(SqlError::from(e)))?);
                }
                Arc::new(column.finish())
            }
            _ => {
                let moments: TimestampMicrosecondArray = values.into_iter().map(|v| i64::try_from(v).ok()).collect();
                Arc::new(moments.with_data_type(self.item.clone()))
            }
        })
    }
}

/// Returns the variant of `generate_series` that yields an array for each row.
pub(crate) fn udf() -> ScalarUDF {
    let mut forms = vec![];
    for takes in [&[Int4, Int4][..], &[Int4, Int4, Int4], &[Int8, Int8], &[Int8, Int8, Int8], &[Exact, Exact], &[Exact, Exact, Exact]] {
        forms.push(listing(takes));
    }
    // The first overload is chosen for quoted bounds.
    forms.push(listing(&[Timestamptz, Timestamptz, Interval]));
    forms.push(listing(&[Timestamp, Timestamp, Interval]));
    Function::of(SERIES_ARRAY, Volatility::Stable, forms)
}

fn listing(takes: &'static [Kind]) -> Form {
    form(takes, ResultType::List(takes[0]), lists)
}

fn lists(call: &Call) -> Result<ArrayRef> {
    let DataType::List(item) = call.returns.data_type() else { return Err(sql_error(SqlError::internal("a series is a list"))) };
    let (mut all, mut count) = (vec![], 0);
    let (mut made, mut lengths) = (vec![], vec![]);
    for row in 0..call.rows {
        let scalars = call.arrays.iter().map(|a| ScalarValue::try_from_array(a, row)).collect::<Result<Vec<_>>>()?;
        let mut series = series_of(&scalars, item.data_type(), call.zone)?;
        let before = all.len();
        let mut goes_on = true;
        while goes_on {
            let values = series.take(VALUES_AT_ONCE).map_err(sql_error)?;
            call.room.take(values.len() * VALUE_BYTES).map_err(sql_error)?;
            goes_on = values.len() == VALUES_AT_ONCE;
            count += values.len();
            all.extend(values);
            if count > ITEMS_MAX {
                let error =
                    SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, format!("a series in a select list has at most {ITEMS_MAX} rows"));
                return Err(sql_error(error.with_hint("Call generate_series in FROM.")));
            }
        }
        lengths.push(all.len() - before);
        // Each series of numerics has its own scale.
        if is_exact(item.data_type()) {
            made.push(series.array(std::mem::take(&mut all))?);
        }
    }
    made.push(Series::empty(item.data_type().clone()).array(all)?);
    let values = concat(&made.iter().map(AsRef::as_ref).collect::<Vec<_>>())?;
    // NULL arguments yield an empty list, which produces no rows either.
    let valid = NullBuffer::new_valid(lengths.len());
    Ok(Arc::new(ListArray::try_new(item.clone(), OffsetBuffer::from_lengths(lengths), values, Some(valid))?))
}

/// Creates a series of numerics, which counts in unscaled integers at the largest scale of its arguments.
fn of_numerics(arguments: &[ScalarValue]) -> Result<Series> {
    let refused = |code, message: String| sql_error(SqlError::new(code, message));
    let names = ["start value", "stop value", "step size"];
    let mut numbers = vec![];
    for (value, name) in arguments.iter().zip(names) {
        let ScalarValue::LargeBinary(Some(bytes)) = cast_scalar(value, SqlType::NUMERIC, &TimeContext::unknown())? else {
            return Err(refused(sqlstate::INTERNAL_ERROR, "a series of numerics has no others".into()));
        };
        numbers.push(match Number::read(&bytes) {
            Number::Finite(number) => number,
            Number::NaN => return Err(refused(sqlstate::INVALID_PARAMETER_VALUE, format!("{name} cannot be NaN"))),
            _ => return Err(refused(sqlstate::INVALID_PARAMETER_VALUE, format!("{name} cannot be infinity"))),
        });
    }
    let counted = numbers.iter().map(|number| number.scale).max().unwrap_or_default();
    let unscaled = numbers.iter().map(|number| i128::try_from(&number.rounded(counted).unscaled));
    let unscaled = unscaled
        .collect::<std::result::Result<Vec<_>, _>>()
        .map_err(|_| refused(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format".into()))?;
    let one = || {
        10i128
            .checked_pow(counted as u32)
            .ok_or_else(|| refused(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format".into()))
    };
    let step = unscaled.get(2).map_or_else(one, |step| Ok(*step))?;
    let series = Series::new(DataType::LargeBinary, unscaled[0], unscaled[1], Step::Number(step)).map_err(sql_error)?;
    let first = numbers[0].scale;
    Ok(Series { digits: Digits { counted, first, later: first.max(numbers.get(2).map_or(0, |step| step.scale)) }, ..series })
}

/// Creates the series for one row's arguments. It is empty if an argument is NULL.
fn series_of(arguments: &[ScalarValue], item: &DataType, zone: &str) -> Result<Series> {
    if arguments.iter().any(ScalarValue::is_null) {
        return Ok(Series::empty(item.clone()));
    }
    if is_exact(item) {
        return of_numerics(arguments);
    }
    let number = |value: &ScalarValue| -> Result<i128> {
        Ok(match value.cast_to(item)? {
            ScalarValue::Int32(Some(v)) => v.into(),
            ScalarValue::Int64(Some(v)) => v.into(),
            ScalarValue::TimestampMicrosecond(Some(v), _) => v.into(),
            _ => return Err(sql_error(SqlError::internal("a series is of numbers or timestamps"))),
        })
    };
    let (start, stop) = (number(&arguments[0])?, number(&arguments[1])?);
    let step = match arguments.get(2) {
        Some(ScalarValue::IntervalMonthDayNano(Some(span))) => {
            let zoned = matches!(item, DataType::Timestamp(_, Some(_)));
            Step::Span(*span, zoned.then(|| zone.to_string()))
        }
        Some(step) => Step::Number(number(step)?),
        None => Step::Number(1),
    };
    Series::new(item.clone(), start, stop, step).map_err(sql_error)
}

/// Returns `generate_series` of constants as a table with one column of the first argument's type.
pub fn series_table(arguments: &[ScalarValue], zone: &str) -> Result<Arc<dyn TableProvider>> {
    let item = if arguments[0].data_type().is_decimal() { DataType::LargeBinary } else { arguments[0].data_type() };
    let series = series_of(arguments, &item, zone)?;
    Ok(Arc::new(SeriesTable { series, schema: Arc::new(Schema::new(vec![Field::new("generate_series", item, true)])) }))
}

/// Counts the rows of a table that [`series_table`] has made, up to `most`. Returns `None` for another table, and for a series that fails,
/// whose error is the query's to report.
pub fn series_rows(table: &dyn TableProvider, most: usize) -> Option<usize> {
    let mut series = table.downcast_ref::<SeriesTable>()?.series.clone();
    series.take(most).ok().map(|values| values.len())
}

/// The table provider for `generate_series` in FROM, which generates its rows batch by batch.
#[derive(Debug)]
struct SeriesTable {
    series: Series,
    schema: SchemaRef,
}

#[async_trait]
impl TableProvider for SeriesTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let rows = state.config_options().execution.batch_size.get();
        let generator = Generator { first: self.series.clone(), series: self.series.clone(), schema: self.schema.clone(), rows };
        let generator: Arc<RwLock<dyn LazyBatchGenerator>> = Arc::new(RwLock::new(generator));
        let exec = LazyMemoryExec::try_new(self.schema.clone(), vec![generator])?;
        Ok(Arc::new(exec.with_projection(projection.cloned())))
    }
}

#[derive(Debug)]
struct Generator {
    first: Series,
    series: Series,
    schema: SchemaRef,
    rows: usize,
}

impl fmt::Display for Generator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("generate_series")
    }
}

impl LazyBatchGenerator for Generator {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn generate_next_batch(&mut self) -> Result<Option<RecordBatch>> {
        let values = self.series.take(self.rows).map_err(sql_error)?;
        if values.is_empty() {
            return Ok(None);
        }
        let array = self.series.array(values)?;
        Ok(Some(RecordBatch::try_new(self.schema.clone(), vec![array])?))
    }

    fn reset_state(&self) -> Arc<RwLock<dyn LazyBatchGenerator>> {
        let (first, schema) = (self.first.clone(), self.schema.clone());
        Arc::new(RwLock::new(Generator { series: first.clone(), first, schema, rows: self.rows }))
    }
}
