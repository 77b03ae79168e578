//! Finds a sheet's rows of totals by their formulas, whatever their labels and stored results are.

use std::collections::{BTreeSet, HashSet};

use calamine::{DataRef, XlsxCellFormulaMetadataRecord, XlsxFormulaMetadata};

use super::{Position, ROWS_MAX};
use crate::load::value::is_one_of;

const AGGREGATES: &[&str] = &["sum", "average", "median", "min", "max", "count", "counta"];

#[derive(Default)]
pub(super) struct Totals {
    /// The rows that have a formula which sums up its own column, and no number or date that was typed in.
    pub(super) rows: BTreeSet<u32>,
    /// The indexes of such formulas that other cells share. There are at most as many as rows.
    shared: HashSet<usize>,
    last_typed_row: Option<u32>,
}

impl Totals {
    pub(super) fn observe(&mut self, cell: &XlsxCellFormulaMetadataRecord<'_>) {
        let row = cell.pos.0;
        let is_total = match &cell.formula {
            Some(XlsxFormulaMetadata::Normal { formula }) => sums_up_column(formula, cell.pos),
            Some(XlsxFormulaMetadata::Shared { shared_index, formula, .. }) if sums_up_column(formula, cell.pos) => {
                if self.shared.len() < ROWS_MAX as usize {
                    self.shared.insert(*shared_index);
                }
                true
            }
            Some(XlsxFormulaMetadata::SharedDerived { shared_index }) => self.shared.contains(shared_index),
            None if matches!(cell.value, DataRef::Int(_) | DataRef::Float(_) | DataRef::DateTime(_)) => {
                self.rows.remove(&row);
                self.last_typed_row = Some(row);
                false
            }
            _ => false,
        };
        if is_total && row < ROWS_MAX && self.last_typed_row != Some(row) {
            self.rows.insert(row);
        }
    }
}

/// Whether a formula is one call such as `SUM(B2:B9)` or `SUM(B4,B8)`, over other rows of the column in which it stands.
fn sums_up_column(formula: &str, cell: Position) -> bool {
    let call = formula.trim_start_matches(['=', '+']).strip_suffix(')');
    let Some((function, arguments)) = call.and_then(|call| call.split_once('(')) else { return false };
    if function.eq_ignore_ascii_case("subtotal") {
        let ranges = arguments.split_once(',').map_or("", |(_, ranges)| ranges);
        // The last row of one of Excel's tables names a whole column, as in `SUBTOTAL(109,Sales[amount])`.
        return (ranges.ends_with(']') && !ranges.contains(['#', '@'])) || are_other_rows(ranges, cell);
    }
    is_one_of(function, AGGREGATES) && are_other_rows(arguments, cell)
}

fn are_other_rows(ranges: &str, cell: Position) -> bool {
    let (row, column) = cell;
    let is_above_or_below = |range: &str| {
        let (first, last) = range.split_once(':').unwrap_or((range, range));
        let corners = parse_reference(first).zip(parse_reference(last));
        corners.is_some_and(|(first, last)| first.1 == column && last.1 == column && !(first.0..=last.0).contains(&row))
    };
    ranges.contains([':', ',']) && ranges.split(',').all(is_above_or_below)
}

/// Parses a cell's name, such as `AB12` or `$B$2`.
fn parse_reference(name: &str) -> Option<Position> {
    let name = name.trim().replace('$', "").to_ascii_uppercase();
    let (letters, digits) = name.split_at(name.find(|c: char| !c.is_ascii_uppercase())?);
    let column = letters.bytes().try_fold(0_u32, |column, letter| column.checked_mul(26)?.checked_add(u32::from(letter - b'A') + 1))?;
    Some((digits.parse::<u32>().ok()?.checked_sub(1)?, column.checked_sub(1)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_aggregate_of_the_own_column_is_a_total() {
        const B4: Position = (3, 1);
        for formula in ["SUM(B2:B3)", "+sum($B$5:$B$9)", "AVERAGE(B2, B3)", "SUBTOTAL(9,B2:B3)", "SUBTOTAL(109,Sales[amount])"] {
            assert!(sums_up_column(formula, B4), "{formula}");
        }
        for formula in [
            "SUM(A$2:A4)",
            "SUM(C4:F4)",
            "SUM(B3,A4)",
            "SUM(B3)",
            "MAX(B$1:B3)+1",
            "SUM(B2:B3)/SUM(C2:C3)",
            "SUM(Other!B2:B3)",
            "SUBTOTAL(103,Sales[[#This Row],[amount]])",
            "SUM(ZZZZZZZZZ2:B99999999999)",
        ] {
            assert!(!sums_up_column(formula, B4), "{formula}");
        }
    }
}
