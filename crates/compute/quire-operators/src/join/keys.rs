//! Join keys of any type: their codes, their equality and their bounds.

use std::borrow::Cow;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, RecordBatch};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::SortOptions;
use arrow::compute::kernels::cmp::not_distinct;
use arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::hash_utils::create_hashes;
use datafusion::common::utils::normalize_float_zero;
use datafusion::common::{NullEquality, Result, ScalarValue};
use datafusion::functions_aggregate::min_max::{MaxAccumulator, MinAccumulator};
use datafusion::logical_expr::Accumulator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::repartition::REPARTITION_RANDOM_STATE;
use quire_simd::Integers;

/// The odd factor that combines several integer columns into one code. It is 2⁶⁴ divided by the golden ratio, which spreads similar keys.
/// It is also the code of a NULL that has a meaning.
pub(super) const MIXER: i64 = 0x9e37_79b9_7f4a_7c15_u64 as i64;

/// A number for the key of each of some rows. Equal keys have equal codes. The code of a single integer is its value.
pub(super) struct Codes<'a> {
    pub(super) values: Cow<'a, [i64]>,
    /// The rows that match nothing because of a NULL. Their codes are arbitrary.
    pub(super) nulls: Option<NullBuffer>,
}

impl<'a> Codes<'a> {
    pub(super) fn of(keys: &'a [ArrayRef], equality: NullEquality) -> Result<Codes<'a>> {
        let mut nulls = None;
        if equality == NullEquality::NullEqualsNothing {
            nulls = keys.iter().fold(None, |nulls, key| NullBuffer::union(nulls.as_ref(), key.logical_nulls().as_ref()));
        }
        let nulls = nulls.filter(|nulls| nulls.null_count() > 0);
        if !keys.iter().all(|key| is_integer(key.data_type())) {
            let mut hashes = vec![0; keys[0].len()];
            create_hashes(keys, REPARTITION_RANDOM_STATE.random_state(), &mut hashes)?;
            return Ok(Codes { values: hashes.into_iter().map(|hash| hash as i64).collect(), nulls });
        }
        let mut values = widened(&keys[0], equality);
        for key in &keys[1..] {
            for (code, value) in values.to_mut().iter_mut().zip(widened(key, equality).iter()) {
                *code = code.wrapping_mul(MIXER).wrapping_add(*value);
            }
        }
        Ok(Codes { values, nulls })
    }

    /// Returns the lowest and the highest code, or `None` if every key has a NULL.
    pub(super) fn bounds(&self) -> Option<(i64, i64)> {
        let valid = self.values.iter().enumerate().filter(|(row, _)| self.is_valid(*row)).map(|(_, code)| *code);
        let (min, max) = valid.fold((i64::MAX, i64::MIN), |(min, max), code| (min.min(code), max.max(code)));
        (min <= max).then_some((min, max))
    }

    #[inline]
    pub(super) fn is_valid(&self, row: usize) -> bool {
        self.nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row))
    }
}

pub(super) fn is_integer(data_type: &DataType) -> bool {
    matches!(
        data_type,
        DataType::Int16 | DataType::Int32 | DataType::Int64 | DataType::Date32 | DataType::Timestamp(TimeUnit::Microsecond, _)
    )
}

fn widened(column: &ArrayRef, equality: NullEquality) -> Cow<'_, [i64]> {
    let mut values: Cow<'_, [i64]> = match Integers::of(column.as_ref()).expect("the keys are integers") {
        Integers::Int8(values) => values.iter().map(|value| i64::from(*value)).collect(),
        Integers::Int16(values) => values.iter().map(|value| i64::from(*value)).collect(),
        Integers::Int32(values) => values.iter().map(|value| i64::from(*value)).collect(),
        Integers::Int64(values) => Cow::Borrowed(values),
    };
    if equality == NullEquality::NullEqualsNull
        && let Some(nulls) = column.nulls()
    {
        (!nulls.inner()).set_indices().for_each(|row| values.to_mut()[row] = MIXER);
    }
    values
}

pub(super) fn evaluated(keys: &[Arc<dyn PhysicalExpr>], rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
    keys.iter().map(|key| key.evaluate(rows)?.into_array(rows.num_rows())).collect()
}

/// Compares two key columns row by row, as DataFusion's join does. NULLs are equal, and so are the two zeros of floats.
pub(super) fn are_equal(one: &ArrayRef, other: &ArrayRef) -> Result<BooleanBuffer> {
    if one.data_type().is_nested() || one.data_type().is_null() {
        let compare = arrow::array::make_comparator(one, other, SortOptions::default())?;
        return Ok(BooleanBuffer::collect_bool(one.len(), |row| compare(row, row).is_eq()));
    }
    Ok(not_distinct(&normalize_float_zero(one), &normalize_float_zero(other))?.into_parts().0)
}

/// The lowest and the highest value of each key column. A column has none if it has only NULLs, or if scans do not prune by its type.
#[derive(Clone)]
pub(super) struct Bounds(pub(super) Vec<Option<(ScalarValue, ScalarValue)>>);

impl Bounds {
    pub(super) fn of(keys: &[ArrayRef]) -> Result<Bounds> {
        keys.iter().map(bounds_of).collect::<Result<_>>().map(Bounds)
    }

    /// Widens the bounds to cover other bounds.
    pub(super) fn add(&mut self, other: &Bounds) {
        for (own, other) in self.0.iter_mut().zip(&other.0) {
            let Some(other) = other else { continue };
            let own = own.get_or_insert_with(|| other.clone());
            if other.0 < own.0 {
                own.0 = other.0.clone();
            }
            if other.1 > own.1 {
                own.1 = other.1.clone();
            }
        }
    }
}

fn bounds_of(key: &ArrayRef) -> Result<Option<(ScalarValue, ScalarValue)>> {
    let data_type = key.data_type();
    let keys = std::slice::from_ref(key);
    if is_integer(data_type) {
        let bounds = Codes::of(keys, NullEquality::NullEqualsNothing)?.bounds();
        return Ok(bounds.map(|bounds| (integer(bounds.0, data_type), integer(bounds.1, data_type))));
    }
    let is_ordered = data_type.is_string() || data_type.is_binary() || data_type.is_decimal() || matches!(data_type, DataType::Time64(_));
    if !is_ordered || key.null_count() == key.len() {
        return Ok(None);
    }
    let mut min = MinAccumulator::try_new(data_type)?;
    let mut max = MaxAccumulator::try_new(data_type)?;
    min.update_batch(keys)?;
    max.update_batch(keys)?;
    Ok(Some((min.evaluate()?, max.evaluate()?)))
}

/// Returns the value of an integer key that has this code.
fn integer(code: i64, data_type: &DataType) -> ScalarValue {
    match data_type {
        DataType::Int16 => ScalarValue::Int16(Some(code as i16)),
        DataType::Int32 => ScalarValue::Int32(Some(code as i32)),
        DataType::Date32 => ScalarValue::Date32(Some(code as i32)),
        DataType::Timestamp(_, zone) => ScalarValue::TimestampMicrosecond(Some(code), zone.clone()),
        _ => ScalarValue::Int64(Some(code)),
    }
}
