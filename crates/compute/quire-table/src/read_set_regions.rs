//! Derives the regions that a scan reads from its columns and filters. A filter that is not understood narrows nothing.

use std::ops::Bound;

use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::utils::split_binary;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use quire_functions::functions::sql_error;
use quire_segment::has_direct_keys;
use quire_types::{ColumnMask, Interval, Region, TableDef};
use quire_values::RowValue;

use crate::marks::MarkedColumn;
use crate::read_set_keys::exact_value;

/// The most regions for one filter. An AND of two ORs multiplies their regions.
const REGIONS_MAX: usize = 64;
/// The most alternations of AND and OR that are followed.
const DEPTH_MAX: usize = 8;

/// Returns the regions that a scan reads. A projected position beyond the table's columns is the row id.
pub(crate) fn regions_of_scan(
    table: &TableDef,
    marked: &[MarkedColumn],
    projection: Option<&[usize]>,
    filters: &[Expr],
) -> Result<Vec<Region>> {
    let with = |mask: ColumnMask, position: Option<usize>| {
        position.and_then(|position| table.columns.get(position)).map_or(ColumnMask::ALL, |column| mask.with(column.id))
    };
    let projected = projection.map_or(ColumnMask::ALL, |positions| positions.iter().copied().map(Some).fold(ColumnMask::PRESENCE, with));
    let columns = filters.iter().flat_map(Expr::column_refs).map(|column| table.column_index(&column.name)).fold(projected, with);
    Filters { table, marked, columns }.of_all(filters.iter(), 0)
}

struct Filters<'a> {
    table: &'a TableDef,
    marked: &'a [MarkedColumn],
    columns: ColumnMask,
}

impl Filters<'_> {
    fn region(&self, interval: Option<Interval>) -> Region {
        Region { intervals: interval.into_iter().collect(), columns: self.columns }
    }

    /// Returns regions that contain every row for which all conditions are true.
    fn of_all<'e>(&self, conditions: impl Iterator<Item = &'e Expr>, depth: usize) -> Result<Vec<Region>> {
        let mut regions = vec![self.region(None)];
        for condition in conditions {
            let narrower = self.of(condition, depth)?;
            regions = regions.iter().flat_map(|region| narrower.iter().filter_map(|other| intersection(region, other))).collect();
            Region::reduce(&mut regions, REGIONS_MAX);
        }
        Ok(regions)
    }

    fn of(&self, condition: &Expr, depth: usize) -> Result<Vec<Region>> {
        let mut regions = match condition {
            Expr::BinaryExpr(BinaryExpr { op: Operator::And, .. }) if depth < DEPTH_MAX => {
                self.of_all(split_binary(condition, Operator::And).into_iter(), depth + 1)?
            }
            Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }) if depth < DEPTH_MAX => {
                split_binary(condition, Operator::Or).into_iter().map(|arm| self.of(arm, depth + 1)).collect::<Result<Vec<_>>>()?.concat()
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => vec![match (&**left, op.swap()) {
                (Expr::Literal(..), Some(swapped)) => self.compared(right, swapped, left)?,
                _ => self.compared(left, *op, right)?,
            }],
            Expr::InList(list) if !list.negated => {
                list.list.iter().map(|item| self.compared(&list.expr, Operator::Eq, item)).collect::<Result<_>>()?
            }
            Expr::Between(range) if !range.negated => {
                let lower = self.compared(&range.expr, Operator::GtEq, &range.low)?;
                intersection(&lower, &self.compared(&range.expr, Operator::LtEq, &range.high)?).into_iter().collect()
            }
            Expr::IsNull(column) => vec![self.region(self.marked(column).map(MarkedColumn::null))],
            _ => vec![self.region(None)],
        };
        Region::reduce(&mut regions, REGIONS_MAX);
        Ok(regions)
    }

    /// Returns the marked column that an expression is. Lowering compares types without direct keys by derived bytes, which have no marks.
    fn marked(&self, expr: &Expr) -> Option<MarkedColumn> {
        let Expr::Column(column) = expr else { return None };
        let position = self.table.column_index(&column.name)?;
        self.marked.iter().copied().find(|marked| marked.position == position && has_direct_keys(marked.ty))
    }

    fn compared(&self, column: &Expr, operator: Operator, constant: &Expr) -> Result<Region> {
        let of_column = |column: MarkedColumn| {
            let constant = constant.as_literal().filter(|constant| !constant.is_null())?;
            exact_value(constant, &self.table.columns[column.position]).map(|constant| (column, constant))
        };
        let Some((column, constant)) = self.marked(column).and_then(of_column) else { return Ok(self.region(None)) };
        let value = RowValue::from_array(&ScalarValue::to_array(&constant)?, 0, column.ty);
        Ok(self.region(match operator {
            Operator::Eq => Some(column.equal(&value).map_err(sql_error)?),
            Operator::Lt => Some(column.between(Bound::Unbounded, Bound::Excluded(&value))),
            Operator::LtEq => Some(column.between(Bound::Unbounded, Bound::Included(&value))),
            Operator::Gt => Some(column.between(Bound::Excluded(&value), Bound::Unbounded)),
            Operator::GtEq => Some(column.between(Bound::Included(&value), Bound::Unbounded)),
            _ => None,
        }))
    }
}

/// Returns the rows that two regions of the same columns share, or `None` if they share none.
fn intersection(region: &Region, other: &Region) -> Option<Region> {
    let mut shared = region.overlaps(other).then(|| region.clone())?;
    for other in &other.intervals {
        match shared.intervals.iter_mut().find(|own| own.column == other.column) {
            Some(own) => (own.low, own.high) = (own.low.max(other.low), own.high.min(other.high)),
            None => shared.intervals.push(*other),
        }
    }
    Some(shared)
}
