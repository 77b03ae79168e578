//! `count(DISTINCT x)` of texts, bytes, arrays and rows, with memory in proportion to the values.
//!
//! DataFusion 55.2 keeps an array or a row as a slice of its batch, and counts the whole batch for each value. For texts and bytes, it gives
//! each group a hash table of 32 KiB, which it does not count. The sets here hold each value's own bytes. The states are DataFusion's.

use std::collections::BTreeSet;
use std::slice;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Int64Array};
use arrow::datatypes::{DataType, FieldRef};
use arrow::row::{RowConverter, SortField};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, ReversedUDAF, Signature};
use quire_types::{list_items, with_own_items};

use crate::functions::base::fold::{Fold, Rows, grouped, lists, single};

/// Memory overhead of each value in a distinct set, in bytes.
const VALUE_BYTES: usize = 48;
/// Memory that a distinct set allocates for its first value: one B-tree node, with room for eleven values.
const NODE_BYTES: usize = 192;

/// Returns the aggregate for `count(DISTINCT x)`. If the optimizer rewrites the call without DISTINCT, it behaves as DataFusion's `count`.
pub fn distinct_count() -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::from(DistinctCount { plain: count_udaf() }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct DistinctCount {
    plain: Arc<AggregateUDF>,
}

/// Returns the argument's type if an aggregate call is DISTINCT over texts, bytes, arrays or rows. Quire counts those with its own sets
/// instead of DataFusion's.
fn kept_type<'a>(args: &'a AccumulatorArgs) -> Option<&'a DataType> {
    use DataType::{Binary, BinaryView, LargeBinary, LargeUtf8, List, Struct, Utf8, Utf8View};
    let ty = args.expr_fields[0].data_type();
    (args.is_distinct && matches!(ty, Utf8 | LargeUtf8 | Utf8View | Binary | LargeBinary | BinaryView | List(_) | Struct(_))).then_some(ty)
}

impl AggregateUDFImpl for DistinctCount {
    fn name(&self) -> &str {
        self.plain.name()
    }

    fn signature(&self) -> &Signature {
        self.plain.signature()
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        self.plain.return_type(given)
    }

    fn is_nullable(&self) -> bool {
        false
    }

    fn default_value(&self, ty: &DataType) -> Result<ScalarValue> {
        self.plain.default_value(ty)
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        self.plain.state_fields(args)
    }

    /// Creates the accumulator for a single group. Only arrays and rows use our sets: for texts, DataFusion's hash table is faster.
    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        match kept_type(&args).filter(|ty| ty.is_nested()).cloned() {
            Some(ty) => Ok(single(Sets::of(ty)?)),
            None => self.plain.accumulator(args),
        }
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        self.plain.create_sliding_accumulator(args)
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        kept_type(&args).is_some() || self.plain.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        match kept_type(&args).cloned() {
            Some(ty) => Ok(grouped(Sets::of(ty)?)),
            None => self.plain.create_groups_accumulator(args),
        }
    }
}

#[derive(Debug)]
struct Sets {
    converter: RowConverter,
}

impl Sets {
    fn of(ty: DataType) -> Result<Sets> {
        Ok(Sets { converter: RowConverter::new(vec![SortField::new(ty)])? })
    }
}

/// The distinct values of one group, in Arrow's row format.
#[derive(Debug, Default)]
struct Set {
    values: BTreeSet<Box<[u8]>>,
    bytes: usize,
}

impl Set {
    fn insert(&mut self, value: &[u8]) {
        if !self.values.contains(value) {
            self.bytes += value.len() + VALUE_BYTES;
            self.values.insert(value.into());
        }
    }
}

impl Fold for Sets {
    type State = Set;

    fn update(&self, values: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let values = with_own_items(&values[0])?;
        let encoded = self.converter.convert_columns(slice::from_ref(&values))?;
        rows.each(values.nulls(), |set, row| {
            set.insert(encoded.row(row).data());
            Ok(())
        })
    }

    fn merge(&self, partial: &[ArrayRef], rows: &mut Rows<Self>) -> Result<()> {
        let sets = partial[0].as_list::<i32>();
        let (encoded, offsets) = (self.converter.convert_columns(&[with_own_items(&list_items(sets))?])?, sets.value_offsets());
        rows.each(sets.nulls(), |set, row| {
            for at in offsets[row]..offsets[row + 1] {
                set.insert(encoded.row((at - offsets[0]) as usize).data());
            }
            Ok(())
        })
    }

    fn partial(&self, sets: &[Set]) -> Result<Vec<ArrayRef>> {
        let parser = self.converter.parser();
        let mut values = self.converter.convert_rows(sets.iter().flat_map(|set| &set.values).map(|value| parser.parse(value)))?;
        Ok(vec![lists(sets.iter().map(|set| set.values.len()).collect(), values.remove(0))?])
    }

    fn results(&mut self, sets: &[Set]) -> Result<ArrayRef> {
        Ok(Arc::new(Int64Array::from_iter_values(sets.iter().map(|set| set.values.len() as i64))))
    }

    #[inline]
    fn heap_bytes(set: &Set) -> usize {
        if set.values.is_empty() { 0 } else { NODE_BYTES + set.bytes }
    }
}
