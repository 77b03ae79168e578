//! DISTINCT for any aggregate: its arguments are gathered, each row of them once, and given to it in their order at the end.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, LargeBinaryArray};
use arrow::datatypes::{DataType, Field, FieldRef};
use arrow::row::{RowConverter, SortField};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Accumulator;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};

use super::canonical::canonical_array;

/// What a row takes in the set beside its bytes.
const ROW_BYTES: usize = 48;

/// The accumulator of a call, which may say DISTINCT, given that of all rows.
pub(super) fn accumulator(args: &AccumulatorArgs, of_all: Box<dyn Accumulator>) -> Result<Box<dyn Accumulator>> {
    if !args.is_distinct {
        return Ok(of_all);
    }
    let converter = RowConverter::new(args.expr_fields.iter().map(|field| SortField::new(field.data_type().clone())).collect())?;
    Ok(Box::new(DistinctRows { of_all, converter, rows: BTreeSet::new(), given: BTreeSet::new(), bytes: 0 }))
}

/// Its partial results, if the call says DISTINCT.
pub(super) fn state_fields(args: &StateFieldsArgs) -> Option<Vec<FieldRef>> {
    let rows = || Field::new_list(format!("{}.rows", args.name), Field::new_list_field(DataType::LargeBinary, true), true);
    args.is_distinct.then(|| vec![rows().into()])
}

#[derive(Debug)]
struct DistinctRows {
    of_all: Box<dyn Accumulator>,
    converter: RowConverter,
    rows: BTreeSet<Box<[u8]>>,
    /// Those that it has had: a window asks for its result again and again.
    given: BTreeSet<Box<[u8]>>,
    bytes: usize,
}

impl DistinctRows {
    fn add(&mut self, row: &[u8]) {
        if !self.rows.contains(row) && !self.given.contains(row) {
            self.bytes += row.len() + ROW_BYTES;
            self.rows.insert(row.into());
        }
    }
}

impl Accumulator for DistinctRows {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let rows = self.converter.convert_columns(&values.iter().map(canonical_array).collect::<Vec<_>>())?;
        rows.iter().for_each(|row| self.add(row.data()));
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let (parser, rows) = (self.converter.parser(), std::mem::take(&mut self.rows));
        self.of_all.update_batch(&self.converter.convert_rows(rows.iter().map(|row| parser.parse(row)))?)?;
        self.given.extend(rows);
        self.of_all.evaluate()
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.of_all.size() + self.converter.size() + self.bytes
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![SingleRowListArrayBuilder::new(Arc::new(LargeBinaryArray::from_iter_values(&self.rows))).build_list_scalar()])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for rows in states[0].as_list::<i32>().iter().flatten() {
            rows.as_binary::<i64>().iter().flatten().for_each(|row| self.add(row));
        }
        Ok(())
    }
}
