//! The marks by which [regions](quire_types::Region) name values: 8 bytes for a value of a key or index column.
//!
//! Equal values have equal marks. The marks of integers, dates, times and `numeric(p, s)` never decrease as the values increase, so they
//! serve ranges. Every other mark is a hash of the value's index key, and serves equality. Compute nodes of all versions must agree on the
//! marks, since the log compares one node's reads with another's writes.

use std::ops::Bound;

use quire_error::SqlError;
use quire_segment::KeyOrder;
use quire_types::{ColumnDef, ColumnId, INTERVALS_MAX, Interval, KeyPart, SqlType, TableDef};
use quire_values::RowValue;
use smallvec::SmallVec;

use crate::indexes::key_range::write_value;
use crate::indexes::run_form::{RunPart, declared_indexes};

/// The mark of NULL, which is below the marks of all values that keep their order.
const NULL_MARK: u64 = 0;

/// A column whose values have marks.
#[derive(Clone, Copy, Debug)]
pub struct MarkedColumn {
    pub id: ColumnId,
    /// The column's position in the table.
    pub position: usize,
    pub ty: SqlType,
}

/// Returns the first columns that are keys of a table's ordered indexes, in the order of its constraints.
pub(crate) fn marked_columns(table: &TableDef) -> Vec<MarkedColumn> {
    let mut marked: SmallVec<ColumnId, INTERVALS_MAX> = SmallVec::new();
    for key in declared_indexes(table).filter(|(_, index)| index.method.is_ordered()).flat_map(|(_, index)| index.keys) {
        if let KeyPart::Column(id) = key.part
            && marked.len() < INTERVALS_MAX
            && !marked.contains(&id)
        {
            marked.push(id);
        }
    }
    let of = |id: ColumnId| table.columns.iter().enumerate().find(|(_, column)| column.id == id);
    marked.into_iter().filter_map(of).map(|(position, &ColumnDef { id, ty, .. })| MarkedColumn { id, position, ty }).collect()
}

impl MarkedColumn {
    /// Whether the column's marks keep the order of its values.
    pub fn is_ordered(self) -> bool {
        use SqlType::{Date, Int2, Int4, Int8, Numeric, Time, Timestamp, Timestamptz};
        matches!(self.ty, Int2 | Int4 | Int8 | Date | Time | Timestamp | Timestamptz | Numeric { .. })
    }

    /// Returns a value as a whole number of the column's smallest unit. `None` if the column keeps no order, or the value is no such
    /// number.
    fn units(self, value: &RowValue) -> Option<i128> {
        match self.ty {
            SqlType::Numeric { scale, .. } if scale >= 0 => value.unscaled(scale),
            SqlType::Numeric { .. } => None,
            _ => value.as_int().filter(|_| self.is_ordered()).map(i128::from),
        }
    }

    fn interval(self, low: u64, high: u64) -> Interval {
        Interval { column: self.id, low, high }
    }

    /// Returns the interval of NULL.
    pub fn null(self) -> Interval {
        self.interval(NULL_MARK, NULL_MARK)
    }

    /// Returns the interval of the values that equal `value`; for NULL, the interval of NULL.
    pub fn equal(self, value: &RowValue) -> Result<Interval, SqlError> {
        if value.is_null() {
            return Ok(self.null());
        }
        if self.is_ordered() {
            return Ok(self.between(Bound::Included(value), Bound::Included(value)));
        }
        let (part, mut key) =
            (RunPart { ty: self.ty, order: KeyOrder::default(), column: Some(self.id), expr: None, is_collated: false }, vec![]);
        write_value(&part, value, &mut key)?;
        let mark = quire_types::page_checksum(&key).max(NULL_MARK + 1);
        Ok(self.interval(mark, mark))
    }

    /// Returns an interval that has all values between two bounds, and not NULL. A bound that has no mark does not narrow the interval.
    pub fn between(self, lower: Bound<&RowValue>, upper: Bound<&RowValue>) -> Interval {
        let mark = |bound: Bound<&RowValue>, inward: i128| {
            let units = match bound {
                Bound::Included(value) => self.units(value)?,
                Bound::Excluded(value) => self.units(value)?.saturating_add(inward),
                Bound::Unbounded => return None,
            };
            Some((units.saturating_sub(i64::MIN.into())).clamp((NULL_MARK + 1).into(), u64::MAX.into()) as u64)
        };
        let low = mark(lower, 1).unwrap_or(NULL_MARK + 1);
        self.interval(low, mark(upper, -1).unwrap_or(u64::MAX).max(low))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marks(ty: SqlType, value: &RowValue) -> (u64, u64) {
        let interval = MarkedColumn { id: ColumnId(1), position: 0, ty }.equal(value).expect("the value has a key");
        (interval.low, interval.high)
    }

    #[test]
    fn marks_are_those_of_every_version() {
        let (zero, cents) = (1 << 63, SqlType::Numeric { precision: 38, scale: 2 });
        for (ty, value, mark) in [
            (SqlType::Int4, RowValue::Null, 0),
            (SqlType::Int8, RowValue::Int(i64::MIN), 1),
            (SqlType::Date, RowValue::Int(-1), zero - 1),
            (SqlType::Int8, RowValue::Int(i64::MAX), u64::MAX),
            (cents, RowValue::Int(3), zero + 300),
            (cents, RowValue::Decimal(3000, 3), zero + 300),
            (cents, RowValue::Decimal(10_i128.pow(30), 2), u64::MAX),
            (SqlType::Text, RowValue::text("a"), 15_459_781_591_670_619_711),
        ] {
            assert_eq!(marks(ty, &value), (mark, mark), "{value:?}");
        }
    }

    #[test]
    fn equal_values_have_equal_marks() {
        for (ty, one, other) in [
            (SqlType::Float8, RowValue::Float(0.0), RowValue::Float(-0.0)),
            (SqlType::NUMERIC, RowValue::Decimal(150, 2), RowValue::Decimal(15, 1)),
            (SqlType::NUMERIC, RowValue::Int(2), RowValue::Decimal(20, 1)),
            (SqlType::Citext, RowValue::text("Ab"), RowValue::text("aB")),
        ] {
            assert_eq!(marks(ty, &one), marks(ty, &other), "{one:?}");
        }
    }

    #[test]
    fn a_value_without_a_mark_widens_the_interval() {
        assert_eq!(marks(SqlType::Int4, &RowValue::Decimal(15, 1)), (1, u64::MAX));
        assert_eq!(marks(SqlType::Numeric { precision: 9, scale: 0 }, &RowValue::Decimal(15, 1)), (1, u64::MAX));
    }
}
