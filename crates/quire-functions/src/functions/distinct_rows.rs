//! DISTINCT for any aggregate: its arguments are gathered, one row of those that are equal, and given to it in their order at the end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, LargeBinaryArray, new_empty_array};
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Field, FieldRef};
use arrow::row::{RowConverter, SortField};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature};

use super::compared_keys::equal_by;
use super::interval_sums::lengths_of_addends;

/// What a row takes in the set beside its bytes.
const ROW_BYTES: usize = 80;

/// The accumulator of a call, which may say DISTINCT, given that of all rows.
pub(super) fn accumulator(args: &AccumulatorArgs, of_all: Box<dyn Accumulator>) -> Result<Box<dyn Accumulator>> {
    if args.is_distinct { DistinctRows::before(of_all, args.expr_fields, SortOptions::default(), equal_by) } else { Ok(of_all) }
}

/// Its partial results, if the call says DISTINCT.
pub(super) fn state_fields(args: &StateFieldsArgs) -> Option<Vec<FieldRef>> {
    args.is_distinct.then(|| vec![rows_field(args.name)])
}

fn rows_field(function: &str) -> FieldRef {
    Field::new_list(format!("{function}.rows"), Field::new_list_field(DataType::LargeBinary, true), true).into()
}

/// What a function is with DISTINCT and an order by its arguments, where its own would tell them apart by their bytes. Called without the two.
pub fn of_distinct(function: Arc<AggregateUDF>, order: SortOptions) -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::from(OfDistinct {
        name: format!("quire_distinct_{}", function.name()),
        function,
        order,
        takes_intervals: false,
    }))
}

/// Likewise a function of [what is added up](super::INTERVAL_ADDEND) for intervals: those that are as long are one.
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
        let fields = args.expr_fields;
        let key: Key = if self.takes_intervals { |_, addends| Ok(lengths_of_addends(addends)) } else { equal_by };
        DistinctRows::before(self.function.accumulator(args)?, fields, self.order, key)
    }
}

/// What tells whether two values of an argument are equal.
type Key = fn(&Field, &ArrayRef) -> Result<ArrayRef>;

#[derive(Debug)]
struct DistinctRows {
    of_all: Box<dyn Accumulator>,
    fields: Vec<FieldRef>,
    key: Key,
    keys: RowConverter,
    values: RowConverter,
    /// By their keys.
    rows: BTreeMap<Box<[u8]>, Box<[u8]>>,
    /// The keys of those that it has had: a window asks for its result again and again.
    given: BTreeSet<Box<[u8]>>,
    bytes: usize,
}

impl DistinctRows {
    fn before(of_all: Box<dyn Accumulator>, fields: &[FieldRef], order: SortOptions, key: Key) -> Result<Box<dyn Accumulator>> {
        let sorted =
            |field: &FieldRef| Ok(SortField::new_with_options(key(field, &new_empty_array(field.data_type()))?.data_type().clone(), order));
        let keys = RowConverter::new(fields.iter().map(sorted).collect::<Result<_>>()?)?;
        let values = RowConverter::new(fields.iter().map(|field| SortField::new(field.data_type().clone())).collect())?;
        Ok(Box::new(DistinctRows {
            of_all,
            fields: fields.to_vec(),
            key,
            keys,
            values,
            rows: BTreeMap::new(),
            given: BTreeSet::new(),
            bytes: 0,
        }))
    }

    fn columns<'r>(&self, rows: impl Iterator<Item = &'r [u8]>) -> Result<Vec<ArrayRef>> {
        let parser = self.values.parser();
        Ok(self.values.convert_rows(rows.map(|row| parser.parse(row)))?)
    }
}

impl Accumulator for DistinctRows {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let keys = self.fields.iter().zip(values).map(|(field, column)| (self.key)(field, column)).collect::<Result<Vec<_>>>()?;
        for (key, row) in self.keys.convert_columns(&keys)?.iter().zip(&self.values.convert_columns(values)?) {
            let (key, row) = (key.data(), row.data());
            if !self.rows.contains_key(key) && !self.given.contains(key) {
                self.bytes += key.len() + row.len() + ROW_BYTES;
                self.rows.insert(key.into(), row.into());
            }
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let rows = std::mem::take(&mut self.rows);
        self.of_all.update_batch(&self.columns(rows.values().map(AsRef::as_ref))?)?;
        self.given.extend(rows.into_keys());
        self.of_all.evaluate()
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.of_all.size() + self.keys.size() + self.values.size() + self.bytes
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![SingleRowListArrayBuilder::new(Arc::new(LargeBinaryArray::from_iter_values(self.rows.values()))).build_list_scalar()])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for rows in states[0].as_list::<i32>().iter().flatten() {
            self.update_batch(&self.columns(rows.as_binary::<i64>().iter().flatten())?)?;
        }
        Ok(())
    }
}
