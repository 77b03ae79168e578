//! Computes, from the changes of its tables, which rows a view loses and which it gains.

use arrow::array::{Array, AsArray};
use arrow::compute::filter_record_batch;
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use futures::TryStreamExt;
use quire_table::indexes::unique_key::arrow_error;
use quire_views::{
    CHANGED_TABLES_MAX, GroupRows, LEADING_COLUMNS, Method, Probe, RowCounts, Step, Way, choose_probes, key_probes, recomputed_groups,
    signs_of, term_places,
};

use crate::SqlError;
use crate::dml::column_defaults::complete_rows;
use crate::dml::own_queries::{compose_after, hold_rows, stage};
use crate::dml::view_changes::changed_rows::{Basis, RowsMark, TOO_MANY_ROWS, table_changes};
use crate::dml::view_changes::kept::Kept;
use crate::dml::view_changes::steps::Refresh;

/// The most rows that a view without groups may lose and gain in one refresh. They are held in memory.
const VIEW_ROWS_MAX: usize = 400_000;
const NAN_SUM: &str = "a sum is or was NaN";
const TOO_MANY_GROUPS: &str = "the node has no room for the sums of all groups";

/// The inner error is the reason why all rows of the view must be recomputed.
type UnlessFull<T> = Result<Result<T, &'static str>, SqlError>;

/// The changes that make a view equal to its query.
pub(super) struct Difference {
    pub(super) way: Way,
    /// The ids of the rows to delete.
    pub(super) outdated: Vec<u64>,
    pub(super) new_rows: Vec<RecordBatch>,
}

/// Computes how a view differs from its query, and brings `kept` up to date. After an error of either kind, `kept` is of no use.
pub(super) async fn difference(refresh: &mut Refresh<'_>, kept: &mut Kept, basis: &Basis<'_>) -> UnlessFull<Difference> {
    let terms = match Box::pin(run_terms(refresh, kept, basis)).await? {
        Ok(terms) => terms,
        Err(reason) => return Ok(Err(reason)),
    };
    let shape = refresh.shape;
    match (&shape.method, &mut kept.sums) {
        (Method::Groups(reason), _) => Box::pin(recompute_groups(refresh, terms, reason)).await,
        (Method::KeptSums(_), None) => Box::pin(recompute_groups(refresh, terms, TOO_MANY_GROUPS)).await,
        _ if terms.is_empty() => Ok(Ok(Difference { way: Way::Changes, outdated: vec![], new_rows: vec![] })),
        (Method::KeptSums(_), Some(sums)) => Box::pin(add_to_kept_sums(refresh, sums, terms)).await,
        (Method::ShownSums(_), _) => Box::pin(add_to_shown_sums(refresh, terms)).await,
        (Method::Rows, _) => {
            let mut counts = RowCounts::new(refresh.table.arrow_schema_nullable()).map_err(arrow_error)?;
            for rows in &terms {
                let stored = in_stored_form(refresh, rows).await?;
                counts.add(&stored, signs_of(rows)).map_err(arrow_error)?;
            }
            Box::pin(find_lost_rows(refresh, counts)).await
        }
    }
}

/// Reads the changes of the view's tables, and returns the terms that have rows.
async fn run_terms(refresh: &mut Refresh<'_>, kept: &mut Kept, basis: &Basis<'_>) -> UnlessFull<Vec<RecordBatch>> {
    let shape = refresh.shape;
    let now = refresh.transaction.view().clone();
    let mut changed: Vec<(usize, Vec<RecordBatch>)> = vec![];
    for (at, table) in shape.tables.iter().enumerate() {
        match Box::pin(table_changes(refresh.cx, table, basis, &now)).await? {
            Err(reason) => return Ok(Err(reason)),
            Ok(rows) if rows.is_empty() => {}
            Ok(_) if changed.len() == CHANGED_TABLES_MAX => return Ok(Err("too many tables have changed")),
            Ok(rows) if table.is_nullable() => changed.push((at, Box::pin(partner_changes(refresh, kept, at, rows)).await?)),
            Ok(rows) => changed.push((at, rows)),
        }
    }
    let mut terms = vec![];
    let mut rows_max = matches!(shape.method, Method::Rows).then_some(VIEW_ROWS_MAX + 1);
    for places in term_places(changed.len()) {
        let (tables, staged): (Vec<usize>, Vec<Vec<RecordBatch>>) = places.iter().map(|place| changed[*place].clone()).unzip();
        let rows = refresh.run_limited(Step::Term(tables), staged, rows_max).await?;
        rows_max = rows_max.map(|room| room - rows.num_rows());
        if rows_max == Some(0) {
            return Ok(Err(TOO_MANY_ROWS));
        }
        if rows.num_rows() > 0 {
            terms.push(rows);
        }
    }
    Ok(Ok(terms))
}

/// Turns the deleted and inserted rows of a nullable table into the changes of its side of the join.
async fn partner_changes(
    refresh: &mut Refresh<'_>,
    kept: &mut Kept,
    at: usize,
    rows: Vec<RecordBatch>,
) -> Result<Vec<RecordBatch>, SqlError> {
    let width = refresh.shape.tables[at].read_count();
    let partners = match refresh.shape.tables[at].copied_partners(&rows) {
        Some(partners) => partners.map_err(arrow_error)?,
        None => refresh.run(Step::ChangedPartners(at), vec![rows]).await?,
    };
    let changes = RowCounts::of_signed(&partners, width).map_err(arrow_error)?;
    let padding = match kept.partners.get_mut(&at) {
        _ if changes.distinct_rows() == 0 => return Ok(vec![partners]),
        Some(counts) => {
            counts.add_all(&changes);
            changes.padding_changes(counts, &partners, width)
        }
        None => {
            let keys = changes.rows(|_| 1).map_err(arrow_error)?;
            let counts = refresh.run(Step::PartnerCounts(at), vec![vec![keys]]).await?;
            RowCounts::of_signed(&counts, 0).and_then(|counts| changes.padding_changes(&counts, &partners, width))
        }
    };
    Ok(vec![partners, padding.map_err(arrow_error)?])
}

async fn recompute_groups(refresh: &mut Refresh<'_>, terms: Vec<RecordBatch>, reason: &'static str) -> UnlessFull<Difference> {
    let way = Way::Groups(reason);
    let Some(keys) = refresh.shape.shown_key_count().filter(|keys| *keys > 0) else { return Ok(Err(reason)) };
    if terms.is_empty() {
        return Ok(Ok(Difference { way, outdated: vec![], new_rows: vec![] }));
    }
    let has_nulls = keys_with_nulls(&terms, keys);
    let staged = stage(refresh.cx, &terms)?;
    let [outdated, rows] = compose_after(refresh.cx, refresh.last_id, |binder| {
        recomputed_groups(binder, refresh.shape, refresh.table, staged.number, &has_nulls)
    })?;
    let outdated = row_ids(&hold_rows(refresh.cx, outdated, refresh.transaction).await?).collect();
    let new_rows = hold_rows(refresh.cx, rows, refresh.transaction).await?;
    Ok(Ok(Difference { way, outdated, new_rows }))
}

async fn add_to_shown_sums(refresh: &mut Refresh<'_>, terms: Vec<RecordBatch>) -> UnlessFull<Difference> {
    let has_nulls = keys_with_nulls(&terms, refresh.shape.shown_key_count().unwrap_or(0));
    let added = refresh.run(Step::AddedSums(has_nulls), vec![terms]).await?;
    if added.column(2).as_boolean().true_count() > 0 {
        return Ok(Err(NAN_SUM));
    }
    let own: Vec<usize> = (LEADING_COLUMNS..added.num_columns()).collect();
    let existing = added.project(&own).and_then(|rows| filter_record_batch(&rows, added.column(1).as_boolean())).map_err(arrow_error)?;
    let outdated = row_ids(std::slice::from_ref(&added)).collect();
    Ok(Ok(Difference { way: Way::Changes, outdated, new_rows: vec![existing] }))
}

async fn add_to_kept_sums(refresh: &mut Refresh<'_>, sums: &mut GroupRows, mut terms: Vec<RecordBatch>) -> UnlessFull<Difference> {
    let old = sums.take_groups(&terms).map_err(arrow_error)?;
    terms.push(old.clone());
    let mut new = refresh.run(Step::MergedSums, vec![terms]).await?;
    if new.remove_column(old.num_columns()).as_boolean().true_count() > 0 {
        return Ok(Err(NAN_SUM));
    }
    sums.add(&new).map_err(arrow_error)?;
    if let Some(probes) = key_probes(refresh.shape, &old) {
        return replace_by_keys(refresh, probes, &old, &new).await.map(Ok);
    }
    let mut counts = RowCounts::new(refresh.table.arrow_schema_nullable()).map_err(arrow_error)?;
    for (groups, sign) in [(old, -1), (new, 1)] {
        let rows = refresh.run(Step::RowsOfSums, vec![vec![groups]]).await?;
        let stored = in_stored_form(refresh, &rows).await?;
        counts.add(&stored, &vec![sign; rows.num_rows()]).map_err(arrow_error)?;
    }
    find_lost_rows(refresh, counts).await
}

/// Replaces the view's rows of the groups whose kept rows differ. That saves computing the old rows, and comparing all their values.
async fn replace_by_keys(
    refresh: &mut Refresh<'_>,
    probes: Vec<Probe>,
    old: &RecordBatch,
    new: &RecordBatch,
) -> Result<Difference, SqlError> {
    let mut counts = RowCounts::new(old.schema()).map_err(arrow_error)?;
    counts.add(old, &vec![-1; old.num_rows()]).map_err(arrow_error)?;
    counts.add(new, &vec![1; new.num_rows()]).map_err(arrow_error)?;
    let keys: Vec<usize> = (0..probes.len()).collect();
    let lost = counts.rows(|count| -count).and_then(|lost| lost.project(&keys)).map_err(arrow_error)?;
    let mut outdated = vec![];
    if lost.num_rows() > 0 {
        let mut found = refresh.start(Step::CandidateRows(probes), lost).await?;
        while let Some(rows) = found.try_next().await? {
            outdated.extend(rows.column(rows.num_columns() - 1).as_primitive::<Int64Type>().values().iter().map(|id| *id as u64));
        }
    }
    let gained = counts.rows(|count| count).map_err(arrow_error)?;
    Ok(Difference { way: Way::Changes, outdated, new_rows: vec![refresh.run(Step::RowsOfSums, vec![vec![gained]]).await?] })
}

/// Finds the rows that a view loses by their values. `counts` says how often the view gains each row, or loses it.
async fn find_lost_rows(refresh: &mut Refresh<'_>, mut counts: RowCounts) -> UnlessFull<Difference> {
    let mut outdated = vec![];
    if counts.lacks_rows() {
        let sought = counts.rows(|count| i64::from(count < 0)).map_err(arrow_error)?;
        let view_rows = RowsMark::of(refresh.transaction.view(), refresh.table.id).rows;
        let probes = choose_probes(&sought, refresh.table, view_rows, refresh.transaction.catalog()).map_err(arrow_error)?;
        let columns: Vec<usize> = probes.iter().map(|probe| probe.column).collect();
        let values = sought.project(&columns).map_err(arrow_error)?;
        let mut candidates = refresh.start(Step::CandidateRows(probes), values).await?;
        while counts.lacks_rows() {
            let Some(rows) = candidates.try_next().await? else { return Ok(Err("the view lacks a row that it should lose")) };
            let stored = in_stored_form(refresh, &rows).await?;
            let ids = rows.column(stored.num_columns()).as_primitive::<Int64Type>();
            outdated.extend(counts.take_lacking(&stored).map_err(arrow_error)?.into_iter().map(|place| ids.value(place) as u64));
        }
    }
    Ok(Ok(Difference { way: Way::Changes, outdated, new_rows: vec![counts.rows(|count| count).map_err(arrow_error)?] }))
}

/// Converts the leading columns of a batch to rows as the view stores them.
async fn in_stored_form(refresh: &mut Refresh<'_>, rows: &RecordBatch) -> Result<RecordBatch, SqlError> {
    let targets: Vec<usize> = (0..refresh.table.columns.len()).collect();
    Box::pin(complete_rows(refresh.cx, refresh.table, &targets, rows)).await
}

fn keys_with_nulls(terms: &[RecordBatch], keys: usize) -> Vec<bool> {
    (0..keys).map(|at| terms.iter().any(|rows| rows.column(at).logical_null_count() > 0)).collect()
}

/// Iterates over the row ids in the first column of `batches`, skipping NULL.
pub(super) fn row_ids(batches: &[RecordBatch]) -> impl Iterator<Item = u64> {
    batches.iter().flat_map(|rows| rows.column(0).as_primitive::<Int64Type>().iter().flatten()).map(|id| id as u64)
}
