//! Conversions of pushdown requests for some rows of a row group.

use quire_types as t;

use super::{Malformed, Result, all, required};
use crate::v1 as p;
use crate::v1::scan_condition::Test;

/// The maximum number of columns in a pushdown request, which is more than a table can have.
const COLUMNS_MAX: usize = 4096;

const TESTS: [(t::Test, Test); 10] = [
    (t::Test::Compare(t::Comparison::Equal), Test::Equal),
    (t::Test::Compare(t::Comparison::NotEqual), Test::NotEqual),
    (t::Test::Compare(t::Comparison::Less), Test::Less),
    (t::Test::Compare(t::Comparison::LessOrEqual), Test::LessOrEqual),
    (t::Test::Compare(t::Comparison::Greater), Test::Greater),
    (t::Test::Compare(t::Comparison::GreaterOrEqual), Test::GreaterOrEqual),
    (t::Test::Like, Test::Like),
    (t::Test::NotLike, Test::NotLike),
    (t::Test::Null, Test::Null),
    (t::Test::NotNull, Test::NotNull),
];

impl p::ScanReply {
    /// Computes the checksum of a scan reply's positions and rows, which its `checksum` field must equal.
    pub fn checksum_of_rows(&self) -> u64 {
        let positions = self.positions.iter().flat_map(|position| position.to_le_bytes());
        t::page_checksum(&positions.chain(self.rows.iter().copied()).collect::<Vec<u8>>())
    }
}

impl From<&t::RowFilter> for p::ScanRequest {
    fn from(filter: &t::RowFilter) -> Self {
        let condition = |condition: &t::Condition| p::ScanCondition {
            column: condition.column as u32,
            test: TESTS.iter().find(|(ours, _)| *ours == condition.test).expect("the table has all tests").1 as i32,
            values: condition.values.iter().map(p::Datum::from).collect(),
        };
        let top_rows = |t::TopRows { column, descending, nulls_first, rows }| p::ScanTop {
            column: column as u32,
            descending,
            nulls_first,
            rows: u32::try_from(rows).unwrap_or(u32::MAX),
        };
        let (positions, conditions, top) = match &filter.selection {
            t::Selection::At(positions) => (positions.clone(), vec![], None),
            t::Selection::Where(conditions, top) => (vec![], conditions.iter().map(condition).collect(), top.map(top_rows)),
        };
        p::ScanRequest {
            table: filter.table.0,
            segment: filter.segment.0,
            row_group: filter.row_group,
            columns: filter.columns.iter().map(|(id, ty)| p::ScanColumn { id: id.0, r#type: Some((*ty).into()) }).collect(),
            positions,
            conditions,
            top,
            rows_max: filter.rows_max,
            descriptions: vec![],
        }
    }
}

impl TryFrom<p::ScanRequest> for t::RowFilter {
    type Error = Malformed;

    fn try_from(request: p::ScanRequest) -> Result<Self> {
        let p::ScanRequest { table, segment, row_group, columns, positions, conditions, top, rows_max, .. } = request;
        let is_distinct = || columns.iter().enumerate().all(|(at, column)| columns[..at].iter().all(|other| other.id != column.id));
        if !(1..=COLUMNS_MAX).contains(&columns.len()) || !is_distinct() {
            return Err(Malformed("scan.columns"));
        }
        if conditions.len() > t::CONDITIONS_MAX || !positions.is_sorted_by(|one, next| one < next) {
            return Err(Malformed("scan.selection"));
        }
        let top_rows = |p::ScanTop { column, descending, nulls_first, rows }| t::TopRows {
            column: column as usize,
            descending,
            nulls_first,
            rows: rows as usize,
        };
        let selection =
            if positions.is_empty() { t::Selection::Where(all(conditions)?, top.map(top_rows)) } else { t::Selection::At(positions) };
        if selection.columns().last().is_some_and(|last| *last >= columns.len()) {
            return Err(Malformed("scan.selection"));
        }
        let column = |column: p::ScanColumn| Ok((t::ColumnId(column.id), required(column.r#type, "scan.type")?.try_into()?));
        let columns = columns.into_iter().map(column).collect::<Result<_>>()?;
        Ok(t::RowFilter { table: t::TableId(table), segment: t::SegmentId(segment), row_group, columns, selection, rows_max })
    }
}

impl TryFrom<p::ScanCondition> for t::Condition {
    type Error = Malformed;

    fn try_from(condition: p::ScanCondition) -> Result<Self> {
        let test = TESTS.iter().find(|(_, theirs)| *theirs as i32 == condition.test);
        let (test, _) = required(test.filter(|_| condition.values.len() <= t::CONDITION_VALUES_MAX), "scan.condition")?;
        Ok(t::Condition { column: condition.column as usize, test: *test, values: all(condition.values)? })
    }
}
