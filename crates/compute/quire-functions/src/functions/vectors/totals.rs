//! `sum` and `avg` of dense vectors, and the functions by which pgvector computes `avg` over a state of the type `double precision[]`.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, Float64Array, ListArray};
use arrow::datatypes::{DataType, Field, FieldRef, Float64Type};
use datafusion::common::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, ScalarUDF, Signature, Volatility};
use quire_error::SqlError;
use quire_types::VectorKind;
use quire_values::Arrays;
use quire_values::vectors::{dense, from_floats};

use super::arguments::{Checked, VECTOR, check_expected, check_same, kind_of, out_of_range, rounded};
use crate::functions::base::array_arguments::arrays_of;
use crate::functions::base::column_builders::Row;
use crate::functions::base::fold::{Fold, Rows, grouped, lists, single};
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::Kind::{self, Float8, Vector};
use crate::functions::base::overloads::{Function, ResultType, form};

pub(crate) fn udafs() -> [AggregateUDF; 4] {
    let aggregate = |name: &'static str, kind: VectorKind, is_average: bool| {
        let signature = Signature::any(1, Volatility::Immutable);
        AggregateUDF::from(VectorAggregate { name, adding: Adding { kind, is_average }, signature })
    };
    [
        aggregate("quire_sum_vector", VectorKind::Single, false),
        aggregate("quire_sum_halfvec", VectorKind::Half, false),
        aggregate("quire_avg_vector", VectorKind::Single, true),
        aggregate("quire_avg_halfvec", VectorKind::Half, true),
    ]
}

pub(super) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::udf("quire_sum_of_vectors", vec![form(&[Kind::Array], VECTOR, |call| of_gathered(call, false))]),
        Function::udf("quire_avg_of_vectors", vec![form(&[Kind::Array], VECTOR, |call| of_gathered(call, true))]),
        Function::udf("quire_vector_accum", vec![form(&[Kind::Array, Vector], ResultType::List(Float8), accumulated)]),
        Function::udf("quire_vector_combine", vec![form(&[Kind::Array, Kind::Array], ResultType::List(Float8), combined)]),
        Function::udf("quire_vector_state_average", vec![form(&[Kind::Array], VECTOR, state_averages)]),
    ]
}

/// The number of vectors that were added up, and the sum of their elements at each index.
#[derive(Debug, Default)]
pub(super) struct Total {
    count: f64,
    sums: Vec<f64>,
}

/// One of the aggregates. `avg` adds in 64 bits, and `sum` rounds after each addition as `+` does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Adding {
    pub(super) kind: VectorKind,
    pub(super) is_average: bool,
}

impl Adding {
    pub(super) fn add_vector(self, total: &mut Total, stored: &[u8]) -> Checked<()> {
        self.add_sums(total, 1.0, dense(self.kind, stored).into_iter().map(f64::from))
    }

    /// Adds the sums of `count` more vectors to a total.
    fn add_sums(self, total: &mut Total, count: f64, sums: impl ExactSizeIterator<Item = f64>) -> Checked<()> {
        if total.sums.is_empty() {
            total.sums.extend(sums);
        } else if self.is_average {
            check_expected(total.sums.len() as i64, sums.len() as i64)?;
            total.sums.iter_mut().zip(sums).for_each(|(sum, more)| *sum += more);
            if total.sums.iter().any(|sum| sum.is_infinite()) {
                return Err(out_of_range("overflow"));
            }
        } else {
            check_same(self.kind, total.sums.len(), sums.len())?;
            for (sum, more) in total.sums.iter_mut().zip(sums) {
                *sum = rounded(self.kind, *sum as f32 + more as f32)?.into();
            }
        }
        total.count += count;
        Ok(())
    }

    /// Returns the aggregate's result as a stored vector, or NULL if nothing was added.
    pub(super) fn finish(self, total: &Total) -> Row<Vec<u8>> {
        if total.count == 0.0 {
            return Ok(None);
        }
        let divisor = if self.is_average { total.count } else { 1.0 };
        from_floats(self.kind, &total.sums.iter().map(|sum| (sum / divisor) as f32).collect::<Vec<_>>()).map(Some)
    }
}

impl Fold for Adding {
    type State = Total;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let vectors = values[0].as_binary_view();
        rows.each(vectors.nulls(), |total, row| self.add_vector(total, vectors.value(row)).map_err(sql_error))
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let (counts, sums) = (partial[0].as_primitive::<Float64Type>(), partial[1].as_list::<i32>());
        rows.each(counts.nulls(), |total, row| {
            let sums = sums.value(row);
            self.add_sums(total, counts.value(row), sums.as_primitive::<Float64Type>().values().iter().copied()).map_err(sql_error)
        })
    }

    fn partial(&self, states: &[Total]) -> Result<Vec<ArrayRef>> {
        let counts: Float64Array = states.iter().map(|total| (total.count > 0.0).then_some(total.count)).collect();
        let sums = Float64Array::from_iter_values(states.iter().flat_map(|total| total.sums.iter().copied()));
        Ok(vec![Arc::new(counts), lists(states.iter().map(|total| total.sums.len()).collect(), Arc::new(sums))?])
    }

    fn results(&mut self, states: &[Total]) -> Result<ArrayRef> {
        let adding = *self;
        Ok(Arc::new(states.iter().map(|total| adding.finish(total)).collect::<Checked<BinaryViewArray>>().map_err(sql_error)?))
    }

    #[inline]
    fn heap_bytes(state: &Total) -> usize {
        state.sums.capacity() * size_of::<f64>()
    }
}

/// An aggregate without DISTINCT and ORDER BY. Its name tells the kind, because DataFusion may drop the metadata of its argument's field.
#[derive(Debug, PartialEq, Eq, Hash)]
struct VectorAggregate {
    name: &'static str,
    adding: Adding,
    signature: Signature,
}

impl AggregateUDFImpl for VectorAggregate {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::BinaryView)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let count = Field::new(format!("{}.count", args.name), DataType::Float64, true);
        let sums = Field::new_list(format!("{}.sums", args.name), Field::new_list_field(DataType::Float64, true), true);
        Ok(vec![count.into(), sums.into()])
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(single(self.adding))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(grouped(self.adding))
    }
}

/// Computes an aggregate with DISTINCT or ORDER BY from the array of its vectors.
fn of_gathered(call: &Call, is_average: bool) -> Result<ArrayRef> {
    let (adding, arrays) = (Adding { kind: kind_of(call.returns)?, is_average }, arrays_of(&call.arrays[0])?);
    call.blobs(call.strict(|row| {
        let (mut total, vectors) = (Total::default(), arrays.lists.value(row));
        for stored in vectors.as_binary_view().iter().flatten() {
            adding.add_vector(&mut total, stored)?;
        }
        adding.finish(&total)
    }))
}

/// Reads one of pgvector's states of `avg`: the count, followed by the sums. An error names the function `{kind}_{step}`.
fn read_state(states: &Arrays, row: usize, kind: VectorKind, step: &str) -> Checked<Total> {
    let numbers = states.lists.value(row);
    let is_state = states.shape(row).dimensions().len() == 1 && numbers.null_count() == 0;
    match numbers.as_primitive::<Float64Type>().values().split_first() {
        Some((count, sums)) if is_state => Ok(Total { count: *count, sums: sums.to_vec() }),
        _ => Err(SqlError::internal(format!("{}_{step}: expected state array", kind.name()))),
    }
}

/// Builds a column of pgvector's states of `avg` from the total that `total_of` returns for each row without a NULL.
fn states(call: &Call, total_of: impl Fn(usize) -> Checked<Total>) -> Result<ArrayRef> {
    let rows = call.strict(|row| {
        let Total { count, sums } = total_of(row)?;
        call.room.take(size_of_val(sums.as_slice()))?;
        Ok(Some([count].into_iter().chain(sums).map(Some)))
    });
    Ok(Arc::new(ListArray::from_iter_primitive::<Float64Type, _, _>(rows.collect::<Checked<Vec<_>>>().map_err(sql_error)?)))
}

fn accumulated(call: &Call) -> Result<ArrayRef> {
    let (kind, given) = (kind_of(&call.fields[1])?, arrays_of(&call.arrays[0])?);
    states(call, |row| {
        let mut total = read_state(&given, row, kind, "accum")?;
        Adding { kind, is_average: true }.add_vector(&mut total, call.bytes(1).value(row))?;
        Ok(total)
    })
}

fn combined(call: &Call) -> Result<ArrayRef> {
    let (kind, first, second) = (VectorKind::Single, arrays_of(&call.arrays[0])?, arrays_of(&call.arrays[1])?);
    states(call, |row| {
        let (mut total, more) = (read_state(&first, row, kind, "combine")?, read_state(&second, row, kind, "combine")?);
        if total.count == 0.0 {
            return Ok(more);
        }
        if more.count != 0.0 {
            check_expected(total.sums.len() as i64, more.sums.len() as i64)?;
            Adding { kind, is_average: true }.add_sums(&mut total, more.count, more.sums.into_iter())?;
        }
        Ok(total)
    })
}

fn state_averages(call: &Call) -> Result<ArrayRef> {
    let (kind, given) = (kind_of(call.returns)?, arrays_of(&call.arrays[0])?);
    call.blobs(call.strict(|row| Adding { kind, is_average: true }.finish(&read_state(&given, row, kind, "avg")?)))
}
