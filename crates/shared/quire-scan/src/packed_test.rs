//! Predicates that are evaluated on packed pages: numbers in their stored width, and texts once for each entry of a dictionary.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, new_null_array};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{DataType, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion_common::ScalarValue;
use datafusion_expr_common::operator::Operator;
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::{BinaryExpr, Column, IsNotNullExpr, IsNullExpr, Literal};
use datafusion_physical_expr::utils::{collect_columns, reassign_expr_columns};
use quire_segment::unpack;
use quire_simd::{Integers, rows_of_entries};

use crate::equal_texts;
use crate::mask::truth;

/// The maximum nesting depth of AND and OR in a predicate that is evaluated on bit-packed or dictionary pages. Each level is a recursive
/// call.
const DEPTH_MAX: usize = 32;

/// A predicate that can be evaluated directly on packed pages (narrow integers or dictionary codes). Columns are given as indexes into the
/// predicate's columns.
#[derive(Clone, Debug)]
pub(crate) enum PackedTest {
    Constant(bool),
    /// Compares a column with a constant.
    Compare(usize, Operator, i128),
    CompareColumns(usize, Operator, usize),
    IsNull(usize),
    IsNotNull(usize),
    /// Any condition on one text column, evaluated once for each dictionary entry. The schema has only that column.
    OfEntries(usize, Arc<dyn PhysicalExpr>, SchemaRef),
    And(Box<[PackedTest; 2]>),
    Or(Box<[PackedTest; 2]>),
}

impl PackedTest {
    /// Compiles a predicate for evaluation on packed pages. Returns `None` if a part of it needs unpacked values. The predicate must not be
    /// volatile.
    pub(crate) fn of(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Option<PackedTest> {
        PackedTest::nested(expr, schema, DEPTH_MAX)
    }

    fn nested(expr: &Arc<dyn PhysicalExpr>, schema: &Schema, depth: usize) -> Option<PackedTest> {
        let column = |expr: &Arc<dyn PhysicalExpr>| expr.downcast_ref::<Column>().map(Column::index);
        if let Some(ScalarValue::Boolean(value)) = expr.downcast_ref::<Literal>().map(Literal::value) {
            return Some(PackedTest::Constant(*value == Some(true)));
        }
        if let Some(column) = expr.downcast_ref::<IsNullExpr>().and_then(|test| column(test.arg())) {
            return Some(PackedTest::IsNull(column));
        }
        if let Some(column) = expr.downcast_ref::<IsNotNullExpr>().and_then(|test| column(test.arg())) {
            return Some(PackedTest::IsNotNull(column));
        }
        if let [only] = &Vec::from_iter(collect_columns(expr))[..]
            && *schema.field(only.index()).data_type() == DataType::Utf8View
        {
            let own = Arc::new(schema.project(&[only.index()]).ok()?);
            return Some(PackedTest::OfEntries(only.index(), reassign_expr_columns(expr.clone(), &own).ok()?, own));
        }
        let binary = expr.downcast_ref::<BinaryExpr>()?;
        let (left, op, right) = (binary.left(), *binary.op(), binary.right());
        let part = |expr| PackedTest::nested(expr, schema, depth.checked_sub(1)?);
        match op {
            Operator::And => Some(PackedTest::And(Box::new([part(left)?, part(right)?]))),
            Operator::Or => Some(PackedTest::Or(Box::new([part(left)?, part(right)?]))),
            _ if left.data_type(schema).ok()? != right.data_type(schema).ok()? => None,
            Operator::Eq | Operator::NotEq | Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => {
                match (column(left), column(right)) {
                    (Some(left), Some(right)) => Some(PackedTest::CompareColumns(left, op, right)),
                    (Some(left), None) => Some(PackedTest::Compare(left, op, number(right)?)),
                    (None, right) => Some(PackedTest::Compare(right?, op.swap()?, number(left)?)),
                }
            }
            _ => None,
        }
    }

    /// Estimates the bytes per row that evaluating the predicate on packed columns (narrow integers or dictionary codes) reads. Returns
    /// `None` if it does not support the columns' form.
    pub(crate) fn cost(&self, columns: &[ArrayRef]) -> Option<usize> {
        let width = |column: &usize| Integers::of(&columns[*column]).and(columns[*column].data_type().primitive_width());
        match self {
            PackedTest::Constant(_) | PackedTest::IsNull(_) | PackedTest::IsNotNull(_) => Some(0),
            PackedTest::Compare(column, ..) => width(column),
            PackedTest::CompareColumns(left, _, right) => Some(width(left)? + width(right)?),
            PackedTest::OfEntries(column, ..) => columns[*column].as_any_dictionary_opt().map(|_| 2),
            PackedTest::And(parts) | PackedTest::Or(parts) => Some(parts[0].cost(columns)? + parts[1].cost(columns)?),
        }
    }

    /// Returns the predicate without the parts that do not support the columns' form. The result is true wherever the predicate is, and
    /// perhaps elsewhere. Returns `None` if nothing remains that could drop a row.
    pub(crate) fn weakened(&self, columns: &[ArrayRef]) -> Option<PackedTest> {
        match self {
            PackedTest::And(parts) => match (parts[0].weakened(columns), parts[1].weakened(columns)) {
                (Some(left), Some(right)) => Some(PackedTest::And(Box::new([left, right]))),
                (left, right) => left.or(right),
            },
            PackedTest::Or(parts) => Some(PackedTest::Or(Box::new([parts[0].weakened(columns)?, parts[1].weakened(columns)?]))),
            _ => self.cost(columns).map(|_| self.clone()),
        }
    }

    /// Returns the mask of the rows for which the predicate is true, or `None` if it has to be evaluated on unpacked values.
    pub(crate) fn rows(&self, columns: &[ArrayRef], rows: usize) -> Option<BooleanBuffer> {
        Some(match self {
            PackedTest::Constant(true) => BooleanBuffer::new_set(rows),
            PackedTest::Constant(false) => BooleanBuffer::new_unset(rows),
            PackedTest::Compare(column, op, number) => {
                let values = Integers::of(&columns[*column])?;
                let passed = match op {
                    Operator::Eq => values.between(*number, *number),
                    Operator::NotEq => !&values.between(*number, *number),
                    Operator::Lt => values.between(i128::MIN, number.saturating_sub(1)),
                    Operator::LtEq => values.between(i128::MIN, *number),
                    Operator::Gt => values.between(number.saturating_add(1), i128::MAX),
                    _ => values.between(*number, i128::MAX),
                };
                without_nulls(passed, &columns[*column])
            }
            PackedTest::CompareColumns(left, op, right) => {
                // The narrower column is widened to the other's width.
                let one = unpack(&columns[*left], columns[*right].data_type()).ok()?;
                let other = unpack(&columns[*right], one.data_type()).ok()?;
                let (one, other) = (Integers::of(&one)?, Integers::of(&other)?);
                let passed = match op {
                    Operator::Lt | Operator::GtEq => one.less(other)?,
                    Operator::Gt | Operator::LtEq => other.less(one)?,
                    _ => &one.less(other)? | &other.less(one)?,
                };
                let passed = if matches!(op, Operator::GtEq | Operator::LtEq | Operator::Eq) { !&passed } else { passed };
                without_nulls(without_nulls(passed, &columns[*left]), &columns[*right])
            }
            PackedTest::IsNull(column) => !&without_nulls(BooleanBuffer::new_set(rows), &columns[*column]),
            PackedTest::IsNotNull(column) => without_nulls(BooleanBuffer::new_set(rows), &columns[*column]),
            PackedTest::OfEntries(column, expr, schema) => by_entries(&columns[*column], expr, schema)?,
            PackedTest::And(parts) => &parts[0].rows(columns, rows)? & &parts[1].rows(columns, rows)?,
            PackedTest::Or(parts) => &parts[0].rows(columns, rows)? | &parts[1].rows(columns, rows)?,
        })
    }
}

/// Returns a literal's value as the integer that pages store, or `None` for NULL and other expressions.
fn number(expr: &Arc<dyn PhysicalExpr>) -> Option<i128> {
    match expr.downcast_ref::<Literal>()?.value() {
        ScalarValue::Int16(value) => value.map(i128::from),
        ScalarValue::Int32(value) | ScalarValue::Date32(value) => value.map(i128::from),
        ScalarValue::Int64(value) | ScalarValue::Time64Microsecond(value) | ScalarValue::TimestampMicrosecond(value, _) => {
            value.map(i128::from)
        }
        ScalarValue::Decimal128(value, ..) => *value,
        _ => None,
    }
}

fn without_nulls(rows: BooleanBuffer, column: &ArrayRef) -> BooleanBuffer {
    match column.logical_nulls() {
        Some(nulls) => &rows & nulls.inner(),
        None => rows,
    }
}

/// Evaluates a condition once for each dictionary entry, and returns the mask of the matching rows. Returns `None` if the column has no
/// dictionary or a longer one than itself, or if the condition fails on an entry, which no relevant row may have.
fn by_entries(column: &ArrayRef, expr: &Arc<dyn PhysicalExpr>, schema: &SchemaRef) -> Option<BooleanBuffer> {
    let texts = column.as_any_dictionary_opt().filter(|texts| texts.values().len() <= column.len())?;
    let ask = |values: ArrayRef| {
        let batch = RecordBatch::try_new(schema.clone(), vec![values]).ok()?;
        equal_texts::rows(expr, &batch).or_else(|| truth(expr.evaluate(&batch).ok()?.into_array(batch.num_rows()).ok()?).ok())
    };
    let rows = rows_of_entries(texts.keys(), &ask(texts.values().clone())?);
    let Some(nulls) = column.nulls().filter(|nulls| nulls.null_count() > 0) else { return Some(rows) };
    Some(if ask(new_null_array(&DataType::Utf8View, 1))?.value(0) { &rows | &!nulls.inner() } else { &rows & nulls.inner() })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use arrow::array::{Decimal128Array, Int32Array, StringViewArray};
    use datafusion_physical_expr::expressions::lit;
    use proptest::prelude::*;

    use super::*;

    fn predicate() -> impl Strategy<Value = Arc<dyn PhysicalExpr>> {
        use Operator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
        let column = |index: usize| Arc::new(Column::new(["a", "b", "n", "t"][index], index)) as Arc<dyn PhysicalExpr>;
        let binary = |left, op, right| Arc::new(BinaryExpr::new(left, op, right)) as Arc<dyn PhysicalExpr>;
        let leaf =
            (0..7, prop::sample::select(vec![Eq, NotEq, Lt, LtEq, Gt, GtEq]), -4..9_i32).prop_map(move |(kind, op, number)| match kind {
                0 => binary(column(0), op, lit(number)),
                1 => binary(lit(number), op, column(1)),
                2 => binary(column(0), op, column(1)),
                3 => binary(column(2), op, lit(ScalarValue::Decimal128(Some(i128::from(number).pow(5)), 38, 10))),
                4 => binary(column(3), op, lit(ScalarValue::Utf8View(Some(number.to_string())))),
                5 => Arc::new(IsNullExpr::new(column(number as usize % 4))),
                _ => Arc::new(IsNotNullExpr::new(column(number as usize % 4))),
            });
        leaf.prop_recursive(3, 8, 2, move |part| {
            (part.clone(), prop::sample::select(vec![And, Or]), part).prop_map(move |(left, op, right)| binary(left, op, right))
        })
    }

    proptest! {
        #[test]
        fn packed_pages_give_the_rows_of_datafusion(expr in predicate(), widths in (0..3_usize, 0..3_usize)) {
            let values = |cycle: i32| (0..1100).map(move |row| Some(row % cycle - 3).filter(|value| *value != 2));
            let integers = |cycle: i32, width: usize| values(cycle).take(1099).chain([Some([-128, 128, -32_769][width])]);
            let batch = RecordBatch::try_from_iter([
                ("a", Arc::new(Int32Array::from_iter(integers(7, widths.0))) as ArrayRef),
                ("b", Arc::new(Int32Array::from_iter(integers(9, widths.1)))),
                ("n", Arc::new(Decimal128Array::from_iter(values(11).map(|value| value.map(i128::from))))),
                ("t", Arc::new(StringViewArray::from_iter(values(13).map(|value| value.map(|value| value.to_string()))))),
            ]).unwrap();
            let pages: Vec<ArrayRef> = batch.columns().iter().cloned().map(quire_segment::pack).collect();
            let expected = truth(expr.evaluate(&batch).unwrap().into_array(1100).unwrap()).unwrap();
            let test = PackedTest::of(&expr, &batch.schema()).unwrap();
            // The texts have no dictionary here, so a weakened test must do without them.
            let plain = [&pages[..3], &batch.columns()[3..]].concat();
            if let Some(weakened) = test.weakened(&plain) {
                prop_assert_eq!(&weakened.rows(&plain, 1100).unwrap() & &expected, expected.clone());
            }
            prop_assert_eq!(test.rows(&pages, 1100), Some(expected));
        }
    }
}
