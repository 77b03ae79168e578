//! Builds the queries that find the outdated rows of a view, by their values or by their groups.

use std::cmp::Reverse;
use std::sync::Arc;

use arrow::array::Array;
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use quire_binder::compose::{derived, exists, from_item, query_of, select, stored_rows};
use quire_binder::tree::{Column, Expr, HiddenColumn, Query};
use quire_binder::{Binder, Type};
use quire_error::SqlError;
use quire_types::{Catalog, TableDef};

use crate::building::{grouped, matching, new_grouping, staged_rows};
use crate::joins::has_one_form;
use crate::row_counts::RowCounts;
use crate::shape::{Method, Shape};

/// The number of sought rows from which the distinct values of each column are estimated.
const SAMPLE_ROWS_MAX: usize = 256;
/// The most columns by which sought rows are found. Each is read and hashed for many rows of the view.
const PROBES_MAX: usize = 8;

/// A column of a view by which rows are looked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Probe {
    pub column: usize,
    has_nulls: bool,
}

/// Chooses as few columns as are likely to tell the distinct rows `sought` from the other `view_rows` rows of a view.
pub fn choose_probes(sought: &RecordBatch, table: &TableDef, view_rows: u64, catalog: &Catalog) -> Result<Vec<Probe>, ArrowError> {
    let sample = sought.slice(0, sought.num_rows().min(SAMPLE_ROWS_MAX));
    let mut ranked = vec![];
    for (column, def) in table.columns.iter().enumerate() {
        let ty = Type::of_column(def, catalog);
        let is_plain = has_one_form(ty, catalog);
        if is_plain || ty.is_number() {
            let values = sample.project(&[column])?;
            let mut distinct = RowCounts::new(values.schema())?;
            distinct.add(&values, &vec![1; values.num_rows()])?;
            let has_nulls = sought.column(column).logical_null_count() > 0;
            ranked.push((Reverse(distinct.distinct_rows() as u64), has_nulls, !is_plain, column));
        }
    }
    // Among equally selective columns, those without NULL and with a plain `=` are the fastest to compare.
    ranked.sort_unstable();
    let mut probes = vec![];
    let mut combinations = 1u64;
    for (Reverse(distinct), has_nulls, _, column) in ranked.into_iter().take(PROBES_MAX) {
        probes.push(Probe { column, has_nulls });
        combinations = combinations.saturating_mul(distinct);
        if combinations >= view_rows {
            break;
        }
    }
    probes.sort_unstable();
    Ok(probes)
}

/// Returns the probes that find a view's rows by the leading columns of the `kept` rows of their groups. Returns `None` unless each kept row
/// stands for one row of the view, which shows its keys.
pub fn key_probes(shape: &Shape, kept: &RecordBatch) -> Option<Vec<Probe>> {
    let Method::KeptSums(sums) = &shape.method else { return None };
    let columns = shape.key_columns.as_ref().filter(|columns| !columns.is_empty() && sums.has_one_row_a_group())?;
    Some(columns.iter().zip(kept.columns()).map(|(&column, keys)| Probe { column, has_nulls: keys.logical_null_count() > 0 }).collect())
}

/// Builds the query of [`Step::CandidateRows`](crate::Step::CandidateRows).
pub(crate) fn candidate_rows(binder: &mut Binder<'_>, table: &Arc<TableDef>, probes: &[Probe], staged: u64) -> Result<Query, SqlError> {
    let stored = stored_rows(binder, table);
    let targets = stored.columns.iter().map(Column::expr).chain([stored.hidden(HiddenColumn::RowId)]).collect();
    if probes.is_empty() {
        return Ok(select(binder, targets, vec![stored], None));
    }
    let values: Vec<Expr> = probes.iter().map(|probe| stored.columns[probe.column].expr()).collect();
    let sought = staged_rows(binder, staged, values.iter().map(|value| value.ty).collect());
    let has_nulls: Vec<bool> = probes.iter().map(|probe| probe.has_nulls).collect();
    let is_equal = matching(binder, values, &sought, &has_nulls)?;
    let is_sought = exists(binder, sought, is_equal);
    Ok(select(binder, targets, vec![stored], Some(is_sought)))
}

/// Builds the queries for the ids of the view's rows in the changed groups, and for the new rows of these groups. They read the terms under
/// the number `staged`. `has_nulls` tells for each grouping key whether it is NULL in any of the terms.
pub fn recomputed_groups(
    binder: &mut Binder<'_>,
    shape: &Shape,
    table: &Arc<TableDef>,
    staged: u64,
    has_nulls: &[bool],
) -> Result<[Query; 2], SqlError> {
    let key_columns = shape.key_columns.as_ref().ok_or_else(|| SqlError::internal("a view does not show its groups"))?;
    let keys: Vec<Expr> = shape.grouping().keys.into_iter().map(|(_, key)| key).collect();
    let terms = staged_rows(binder, staged, keys.iter().map(|key| key.ty).collect());
    let grouping = new_grouping(binder, terms.columns.iter().map(Column::expr).collect(), vec![]);
    let groups = query_of(binder, grouped(vec![from_item(terms)], None, grouping));
    let groups = derived(binder, groups, None);
    let stored = stored_rows(binder, table);
    let is_outdated = matching(binder, key_columns.iter().map(|at| stored.columns[*at].expr()).collect(), &groups, has_nulls)?;
    let outdated = select(binder, vec![stored.hidden(HiddenColumn::RowId)], vec![groups.clone(), stored], Some(is_outdated));
    let is_touched = matching(binder, keys, &groups, has_nulls)?;
    let mut narrowed = shape.select.clone();
    narrowed.filter = Some(Expr::and(narrowed.filter.take().into_iter().chain([is_touched]).collect()));
    narrowed.from.push(from_item(groups));
    Ok([outdated, query_of(binder, narrowed)])
}
