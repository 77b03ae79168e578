//! An aggregate as a fold of rows into a state. It is written once, and gives both of DataFusion's accumulators: that of a single group or
//! window frame, and that of all groups of a GROUP BY.

use std::fmt::Debug;
use std::slice;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray, ListArray, new_empty_array};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::datatypes::{DataType, Field};
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};

/// The most bytes of states that stay in a core's cache from one batch to the next.
const CACHED_BYTES_MAX: usize = 1 << 19;
/// The number of rows whose states are preloaded together. Their cache lines fit in a core's first cache.
const PRELOADED_ROWS: usize = 256;

/// An aggregate defined as a fold of rows into a state for each group. The implementing value holds what all groups share.
pub(crate) trait Fold: Sized + Send + 'static {
    /// The aggregate's state for one group. The default is that of a group without rows.
    type State: Default + Debug + Send + Sync;

    /// Reads a few bits from all over a state, to bring it into the cache. An aggregate has this if its steps mostly wait for memory.
    const PRELOAD: Option<fn(&Self::State) -> u64> = None;

    /// Folds the arguments of rows into the states of their groups.
    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()>;

    /// Merges partial states, in the columns that [`Fold::partial`] has made, into the states of their groups.
    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()>;

    /// Converts group states to columns of partial results, in the types of the aggregate's `state_fields`.
    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>>;

    /// Returns the aggregate's final result for each group state.
    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef>;

    /// Returns the aggregate's result for one state. A window asks for it at each row, so an override that builds no array may pay off.
    fn result(&mut self, state: &Self::State) -> Result<ScalarValue> {
        ScalarValue::try_from_array(&self.results(slice::from_ref(state))?, 0)
    }

    /// Returns the heap bytes that a group's state has allocated. It is called twice for each row.
    #[inline]
    fn heap_bytes(_: &Self::State) -> usize {
        0
    }

    /// Whether the aggregate can remove rows that have left a window frame, with [`Fold::retract`].
    fn can_retract(&self) -> bool {
        false
    }

    /// Removes rows that have left a window frame from the aggregate's state.
    fn retract(&self, _values: &[ArrayRef], _rows: &mut Rows<Self>) -> Result<()> {
        Err(DataFusionError::Internal("this aggregate cannot retract rows".into()))
    }
}

/// The rows of an aggregate's input batch, each with the aggregate's state for its group.
pub(crate) struct Rows<'a, F: Fold> {
    count: usize,
    /// The group index of each row; `None` if there is only one group.
    groups: Option<&'a [usize]>,
    /// A null mask in which the rows that FILTER rejects are NULL.
    filtered: Option<NullBuffer>,
    states: &'a mut [F::State],
    heap_bytes: &'a mut usize,
}

impl<F: Fold> Rows<'_, F> {
    /// Calls `step` with the aggregate state of a row's group and the row's number, for each row that passes the aggregate's FILTER and is
    /// not among `nulls`.
    #[inline]
    pub(crate) fn each(&mut self, nulls: Option<&NullBuffer>, mut step: impl FnMut(&mut F::State, usize) -> Result<()>) -> Result<()> {
        let skipped = NullBuffer::union(self.filtered.as_ref(), nulls);
        let is_uncached = size_of_val(self.states) > CACHED_BYTES_MAX;
        for row in 0..self.count {
            if F::PRELOAD.is_some() && is_uncached && row.is_multiple_of(PRELOADED_ROWS) {
                self.preload(row);
            }
            if skipped.as_ref().is_some_and(|skipped| skipped.is_null(row)) {
                continue;
            }
            let state = &mut self.states[self.groups.map_or(0, |groups| groups[row])];
            *self.heap_bytes -= F::heap_bytes(state);
            let outcome = step(state, row);
            *self.heap_bytes += F::heap_bytes(state);
            outcome?;
        }
        Ok(())
    }

    /// Brings the states of the rows from `first` on into the cache. This loop is so short that many of its cache misses overlap.
    #[inline(never)]
    fn preload(&self, first: usize) {
        let (Some(read), Some(groups)) = (F::PRELOAD, self.groups) else { return };
        let mut bits = 0;
        for group in &groups[first..groups.len().min(first + PRELOADED_ROWS)] {
            bits |= read(&self.states[*group]);
        }
        std::hint::black_box(bits);
    }
}

/// Wraps an aggregate that implements `Fold` as DataFusion's accumulator for a single group or window frame.
pub(crate) fn single<F: Fold + Debug + Sync>(fold: F) -> Box<dyn Accumulator> {
    Box::new(FoldAccumulator { fold, state: F::State::default(), heap_bytes: 0 })
}

/// Wraps an aggregate that implements `Fold` as DataFusion's accumulator for the many groups of a GROUP BY.
pub(crate) fn grouped<F: Fold>(fold: F) -> Box<dyn GroupsAccumulator> {
    Box::new(FoldGroupsAccumulator { fold, states: vec![], heap_bytes: 0 })
}

/// Builds a list column by splitting `items` into lists of these lengths.
pub(crate) fn lists(lengths: Vec<usize>, items: ArrayRef) -> Result<ArrayRef> {
    let item = Arc::new(Field::new_list_field(items.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(item, OffsetBuffer::from_lengths(lengths), items, None)?))
}

/// A value of any type that an aggregate's state owns, with its size. It shares no buffer with the batch that it came from.
#[derive(Debug)]
pub(crate) struct OwnedValue {
    pub(crate) value: ScalarValue,
    pub(crate) bytes: usize,
}

impl OwnedValue {
    pub(crate) fn of(column: &ArrayRef, row: usize) -> Result<OwnedValue> {
        let value = ScalarValue::try_from_array(column, row)?.compacted();
        Ok(OwnedValue { bytes: value.size(), value })
    }

    /// Builds a column of the type `ty` from owned values, with NULL for `None`.
    pub(crate) fn column(ty: &DataType, values: Vec<Option<&OwnedValue>>) -> Result<ArrayRef> {
        if values.is_empty() {
            return Ok(new_empty_array(ty));
        }
        let null = ScalarValue::try_from(ty)?;
        let values: Vec<ScalarValue> = values.into_iter().map(|kept| kept.map_or(&null, |kept| &kept.value).clone()).collect();
        ScalarValue::iter_to_array(values)
    }
}

#[derive(Debug)]
struct FoldAccumulator<F: Fold> {
    fold: F,
    state: F::State,
    heap_bytes: usize,
}

impl<F: Fold> FoldAccumulator<F> {
    fn apply(&mut self, columns: &[ArrayRef], step: fn(&F, &[ArrayRef], &mut Rows<F>) -> Result<()>) -> Result<()> {
        let (states, heap_bytes) = (slice::from_mut(&mut self.state), &mut self.heap_bytes);
        step(&self.fold, columns, &mut Rows { count: columns[0].len(), groups: None, filtered: None, states, heap_bytes })
    }
}

impl<F: Fold + Debug + Sync> Accumulator for FoldAccumulator<F> {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.apply(values, F::update)
    }

    fn merge_batch(&mut self, partial: &[ArrayRef]) -> Result<()> {
        self.apply(partial, F::merge)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.apply(values, F::retract)
    }

    fn supports_retract_batch(&self) -> bool {
        self.fold.can_retract()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        first_row(&self.fold.partial(slice::from_ref(&self.state))?)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.fold.result(&self.state)
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.heap_bytes
    }
}

fn first_row(columns: &[ArrayRef]) -> Result<Vec<ScalarValue>> {
    columns.iter().map(|column| ScalarValue::try_from_array(column, 0)).collect()
}

struct FoldGroupsAccumulator<F: Fold> {
    fold: F,
    states: Vec<F::State>,
    heap_bytes: usize,
}

/// Pairs the rows of a batch with their groups' states. `groups` has each row's index among `count` states; missing states are added.
fn rows_of<'a, F: Fold>(
    states: &'a mut Vec<F::State>,
    heap_bytes: &'a mut usize,
    groups: &'a [usize],
    filter: Option<&BooleanArray>,
    count: usize,
) -> Rows<'a, F> {
    states.resize_with(count, Default::default);
    Rows { count: groups.len(), groups: Some(groups), filtered: filter.and_then(left_out), states, heap_bytes }
}

/// Converts a filter to a null mask, in which the rows that do not pass are NULL.
pub(crate) fn left_out(filter: &BooleanArray) -> Option<NullBuffer> {
    NullBuffer::union(Some(&filter.values().clone().into()), filter.nulls())
}

impl<F: Fold> FoldGroupsAccumulator<F> {
    fn taken(&mut self, emit: EmitTo) -> Vec<F::State> {
        let states = emit.take_needed(&mut self.states);
        for state in &states {
            self.heap_bytes -= F::heap_bytes(state);
        }
        states
    }
}

impl<F: Fold> GroupsAccumulator for FoldGroupsAccumulator<F> {
    fn update_batch(&mut self, values: &[ArrayRef], groups: &[usize], filter: Option<&BooleanArray>, count: usize) -> Result<()> {
        self.fold.update(values, &mut rows_of::<F>(&mut self.states, &mut self.heap_bytes, groups, filter, count))
    }

    fn merge_batch(&mut self, partial: &[ArrayRef], groups: &[usize], count: usize) -> Result<()> {
        self.fold.merge(partial, &mut rows_of::<F>(&mut self.states, &mut self.heap_bytes, groups, None, count))
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        let states = self.taken(emit);
        self.fold.partial(&states)
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        let states = self.taken(emit);
        self.fold.results(&states)
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let (mut states, groups) = (vec![], (0..values[0].len()).collect::<Vec<_>>());
        self.fold.update(values, &mut rows_of::<F>(&mut states, &mut 0, &groups, filter, groups.len()))?;
        self.fold.partial(&states)
    }

    fn size(&self) -> usize {
        self.states.capacity() * size_of::<F::State>() + self.heap_bytes
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::Int64Array;
    use arrow::compute::{cast, filter};
    use arrow::datatypes::Schema;
    use datafusion::logical_expr::AggregateUDF;
    use datafusion::physical_expr::aggregate::AggregateExprBuilder;
    use datafusion::physical_expr::expressions::col;
    use quire_values::money::amounts;

    use super::*;
    use crate::functions::aggregates::variance;
    use crate::functions::{exact_array, extreme_by_key, first_value, sum};

    const ROWS: usize = 60;
    const GROUPS: usize = 5;

    /// Tests an aggregate by sending half of the rows through partial states, and the other half through `convert_to_state`. The filter
    /// leaves group 0 without rows.
    fn check(function: Arc<AggregateUDF>, values: &ArrayRef, is_distinct: bool) -> Result<()> {
        let schema = Arc::new(Schema::new(vec![Field::new("x", values.data_type().clone(), true)]));
        let call = AggregateExprBuilder::new(function, vec![col("x", &schema)?])
            .schema(schema)
            .alias("call")
            .with_distinct(is_distinct)
            .build()?;
        assert!(call.groups_accumulator_supported(), "{}", call.fun().name());
        let (groups, half) = ((0..ROWS).map(|row| row % GROUPS).collect::<Vec<_>>(), ROWS / 2);
        let passes: BooleanArray = (0..ROWS).map(|row| (row % 7 != 3).then_some(groups[row] != 0)).collect();
        let (mut first, mut last) = (call.create_groups_accumulator()?, call.create_groups_accumulator()?);
        first.update_batch(&[values.slice(0, half)], &groups[..half], Some(&passes.slice(0, half)), GROUPS)?;
        let partial = first.state(EmitTo::All)?;
        assert_eq!(first.size(), 0);
        assert!(partial.iter().map(|column| column.data_type()).eq(call.state_fields()?.iter().map(|field| field.data_type())));
        last.merge_batch(&partial, &groups[..GROUPS], GROUPS)?;
        last.merge_batch(&first.convert_to_state(&[values.slice(half, half)], Some(&passes.slice(half, half)))?, &groups[half..], GROUPS)?;
        for group in 0..GROUPS {
            let own: BooleanArray = passes.iter().zip(&groups).map(|(passes, of)| passes.filter(|_| *of == group)).collect();
            let mut alone = call.create_accumulator()?;
            alone.update_batch(&[filter(values, &own)?])?;
            assert_eq!(ScalarValue::try_from_array(&last.evaluate(EmitTo::First(1))?, 0)?, alone.evaluate()?, "{}", call.fun().name());
        }
        Ok(())
    }

    #[test]
    fn merged_groups_give_what_each_group_gives_alone() -> Result<()> {
        let numbers: Int64Array = (0..ROWS as i64).map(|row| (row % 11 != 1).then_some(row * row % 13 - 4)).collect();
        let (decimals, texts) = (cast(&numbers, &DataType::Decimal128(38, 20))?, cast(&numbers, &DataType::Utf8View)?);
        let numerics = exact_array(&decimals).expect("they are numbers");
        for is_distinct in [false, true] {
            for function in variance::udafs().into_iter().map(Arc::new) {
                check(function.clone(), &decimals, is_distinct)?;
                check(function, &numerics, is_distinct)?;
            }
            check(sum(), &numerics, is_distinct)?;
            check(sum(), &amounts(numbers.iter()), is_distinct)?;
        }
        check(sum(), &decimals, true)?;
        for function in [extreme_by_key(true), first_value(), Arc::new(crate::functions::first_row())] {
            check(function, &texts, false)?;
        }
        Ok(())
    }
}
