//! DISTINCT for any aggregate: collects the distinct argument rows, and passes them to the aggregate in sorted order at the end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, LargeBinaryArray, new_empty_array};
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Field, FieldRef};
use arrow::row::{RowConverter, Rows as Encoded, SortField};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature};
use quire_types::list_items;

use super::interval_sums::lengths_of_addends;
use crate::functions::base::fold::{Fold, Rows, grouped, lists};
use crate::functions::comparison::canonical::as_compared;

/// Memory overhead of each row in a distinct set, in bytes.
const ROW_BYTES: usize = 80;
/// Memory that a distinct set allocates for its first row: one B-tree node, with room for eleven rows.
const NODE_BYTES: usize = 368;

/// Wraps the accumulator `of_all` so that it sees only distinct rows, if the call has DISTINCT.
pub(crate) fn accumulator(args: &AccumulatorArgs, of_all: Box<dyn Accumulator>) -> Result<Box<dyn Accumulator>> {
    if !args.is_distinct {
        return Ok(of_all);
    }
    Ok(DistinctRows::before(of_all, Format::new(args.expr_fields, SortOptions::default(), as_compared)?))
}

/// Wraps the groups accumulator `of_all` so that it sees only each group's distinct rows, if the call has DISTINCT.
pub(crate) fn groups_accumulator(args: &AccumulatorArgs, of_all: Box<dyn GroupsAccumulator>) -> Result<Box<dyn GroupsAccumulator>> {
    if !args.is_distinct {
        return Ok(of_all);
    }
    Ok(grouped(DistinctGroups { of_all, format: Format::new(args.expr_fields, SortOptions::default(), as_compared)? }))
}

/// Returns the fields of a DISTINCT aggregate's partial state; `None` if the call has no DISTINCT.
pub(crate) fn state_fields(args: &StateFieldsArgs) -> Option<Vec<FieldRef>> {
    args.is_distinct.then(|| vec![rows_field(args.name)])
}

fn rows_field(function: &str) -> FieldRef {
    Field::new_list(format!("{function}.rows"), Field::new_list_field(DataType::LargeBinary, true), true).into()
}

/// Returns a variant of an aggregate that applies DISTINCT and orders by its arguments, for types whose equal values can differ in their
/// bytes. Call the variant without DISTINCT and ORDER BY.
pub fn of_distinct(function: Arc<AggregateUDF>, order: SortOptions) -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::from(OfDistinct {
        name: format!("quire_distinct_{}", function.name()),
        function,
        order,
        takes_intervals: false,
    }))
}

/// Returns a DISTINCT variant of an aggregate over [intervals packed into numbers](crate::functions::INTERVAL_ADDEND). Intervals of equal
/// length count as one.
pub fn of_distinct_intervals(function: Arc<AggregateUDF>) -> Arc<AggregateUDF> {
    let name = format!("quire_distinct_interval_{}", function.name());
    Arc::new(AggregateUDF::from(OfDistinct { name, function, order: SortOptions::default(), takes_intervals: true }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct OfDistinct {
    name: String,
    function: Arc<AggregateUDF>,
    order: SortOptions,
    takes_intervals: bool,
}

impl AggregateUDFImpl for OfDistinct {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        self.function.signature()
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        self.function.coerce_types(given)
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        self.function.return_type(given)
    }

    fn return_field(&self, given: &[FieldRef]) -> Result<FieldRef> {
        self.function.return_field(given)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![rows_field(args.name)])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let format = self.format(&args)?;
        Ok(DistinctRows::before(self.function.accumulator(args)?, format))
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        self.function.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(grouped(DistinctGroups { format: self.format(&args)?, of_all: self.function.create_groups_accumulator(args)? }))
    }
}

impl OfDistinct {
    fn format(&self, args: &AccumulatorArgs) -> Result<Format> {
        let key: Key = if self.takes_intervals { |addends| Ok(lengths_of_addends(addends)) } else { as_compared };
        Format::new(args.expr_fields, self.order, key)
    }
}

/// A function that maps an argument's values to the keys by which DISTINCT compares them.
type Key = fn(&ArrayRef) -> Result<ArrayRef>;

/// Converts an aggregate's argument rows to Arrow's row format and back.
#[derive(Debug)]
struct Format {
    key: Key,
    keys: RowConverter,
    values: RowConverter,
}

impl Format {
    fn new(fields: &[FieldRef], order: SortOptions, key: Key) -> Result<Format> {
        let sorted =
            |field: &FieldRef| Ok(SortField::new_with_options(key(&new_empty_array(field.data_type()))?.data_type().clone(), order));
        let keys = RowConverter::new(fields.iter().map(sorted).collect::<Result<_>>()?)?;
        let values = RowConverter::new(fields.iter().map(|field| SortField::new(field.data_type().clone())).collect())?;
        Ok(Format { key, keys, values })
    }

    /// Encodes argument rows in Arrow's row format. Returns their comparison keys and their values.
    fn encoded(&self, values: &[ArrayRef]) -> Result<(Encoded, Encoded)> {
        let keys = values.iter().map(self.key).collect::<Result<Vec<_>>>()?;
        Ok((self.keys.convert_columns(&keys)?, self.values.convert_columns(values)?))
    }

    fn columns<'r>(&self, rows: impl Iterator<Item = &'r [u8]>) -> Result<Vec<ArrayRef>> {
        let parser = self.values.parser();
        Ok(self.values.convert_rows(rows.map(|row| parser.parse(row)))?)
    }
}

/// The distinct rows of a group: a map from each key to the first row with that key.
#[derive(Debug, Default)]
struct DistinctSet {
    rows: BTreeMap<Box<[u8]>, Box<[u8]>>,
    bytes: usize,
}

impl DistinctSet {
    fn insert(&mut self, key: &[u8], row: &[u8]) {
        if !self.rows.contains_key(key) {
            self.bytes += key.len() + row.len() + ROW_BYTES;
            self.rows.insert(key.into(), row.into());
        }
    }
}

#[derive(Debug)]
struct DistinctRows {
    of_all: Box<dyn Accumulator>,
    format: Format,
    seen: DistinctSet,
    /// The keys of the distinct rows already passed to the wrapped aggregate's accumulator. A window evaluates the accumulator repeatedly.
    given: BTreeSet<Box<[u8]>>,
}

impl DistinctRows {
    fn before(of_all: Box<dyn Accumulator>, format: Format) -> Box<dyn Accumulator> {
        Box::new(DistinctRows { of_all, format, seen: DistinctSet::default(), given: BTreeSet::new() })
    }
}

impl Accumulator for DistinctRows {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let (keys, values) = self.format.encoded(values)?;
        for (key, row) in keys.iter().zip(&values) {
            if !self.given.contains(key.data()) {
                self.seen.insert(key.data(), row.data());
            }
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let rows = std::mem::take(&mut self.seen.rows);
        self.of_all.update_batch(&self.format.columns(rows.values().map(AsRef::as_ref))?)?;
        self.given.extend(rows.into_keys());
        self.of_all.evaluate()
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.of_all.size() + self.format.keys.size() + self.format.values.size() + self.seen.bytes
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![SingleRowListArrayBuilder::new(Arc::new(LargeBinaryArray::from_iter_values(self.seen.rows.values()))).build_list_scalar()])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for rows in states[0].as_list::<i32>().iter().flatten() {
            self.update_batch(&self.format.columns(rows.as_binary::<i64>().iter().flatten())?)?;
        }
        Ok(())
    }
}

struct DistinctGroups {
    /// The accumulator of the aggregate that DISTINCT wraps. It holds groups only while their results are computed.
    of_all: Box<dyn GroupsAccumulator>,
    format: Format,
}

fn all_rows(states: &[DistinctSet]) -> impl Iterator<Item = &[u8]> {
    states.iter().flat_map(|seen| seen.rows.values()).map(|row| &**row)
}

impl Fold for DistinctGroups {
    type State = DistinctSet;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let (keys, values) = self.format.encoded(values)?;
        rows.each(None, |seen, row| {
            seen.insert(keys.row(row).data(), values.row(row).data());
            Ok(())
        })
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let sets = partial[0].as_list::<i32>();
        let (items, offsets) = (list_items(sets), sets.value_offsets());
        let (keys, values) = self.format.encoded(&self.format.columns(items.as_binary::<i64>().iter().flatten())?)?;
        rows.each(sets.nulls(), |seen, row| {
            for at in (offsets[row] - offsets[0]) as usize..(offsets[row + 1] - offsets[0]) as usize {
                seen.insert(keys.row(at).data(), values.row(at).data());
            }
            Ok(())
        })
    }

    fn partial(&self, states: &[Self::State]) -> Result<Vec<ArrayRef>> {
        let rows: LargeBinaryArray = all_rows(states).map(Some).collect();
        Ok(vec![lists(states.iter().map(|seen| seen.rows.len()).collect(), Arc::new(rows))?])
    }

    fn results(&mut self, states: &[Self::State]) -> Result<ArrayRef> {
        let groups: Vec<usize> = states.iter().enumerate().flat_map(|(group, seen)| std::iter::repeat_n(group, seen.rows.len())).collect();
        // Without a filter, DataFusion's accumulators assume that every group has a row.
        let filter = BooleanArray::from(vec![true; groups.len()]);
        self.of_all.update_batch(&self.format.columns(all_rows(states))?, &groups, Some(&filter), states.len())?;
        self.of_all.evaluate(EmitTo::All)
    }

    #[inline]
    fn heap_bytes(state: &Self::State) -> usize {
        if state.rows.is_empty() { 0 } else { NODE_BYTES + state.bytes }
    }
}
