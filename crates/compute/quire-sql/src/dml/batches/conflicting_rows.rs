//! Finds the existing rows that conflict with a batch of new rows in ON CONFLICT, by a join.

use arrow::record_batch::RecordBatch;
use futures::StreamExt;
use quire_binder::Type;
use quire_binder::tree::{Action, Change, Column, Expr, Id, Query};
use quire_operators::errors::datafusion_error;
use quire_table::indexes::unique_key::UniqueKey;

use crate::SqlError;
use crate::dml::constraints::index_keys::same_key;
use crate::dml::own_queries::{
    Layers, compose_after, from_item, guarded, id_and_columns, new_columns, numbered, numbered_rows, stage, whole_row_expansion,
};
use crate::dml::query_rows::program_rows;
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// The most new rows whose ON CONFLICT lookup runs row by row, without DataFusion. More rows are worth a DataFusion plan.
const PROGRAM_ROWS_MAX: usize = 1024;

/// The columns that an ON CONFLICT lookup returns for each conflicting row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConflictColumns {
    Rows,
    /// An ON CONFLICT lookup returns the conflicting row, then whether DO UPDATE's condition holds, then SET's values.
    WithValues,
}

/// The expressions of DO UPDATE, over a conflicting row and the new row.
#[derive(Default)]
struct UpdateExpressions {
    excluded: Vec<Column>,
    /// The column ids of the leading expressions in `values`, which are computed once per row and read by the later expressions.
    shared: Vec<Id>,
    values: Vec<Expr>,
}

impl UpdateExpressions {
    fn of(change: &Change, wanted: ConflictColumns) -> UpdateExpressions {
        let Action::Insert(_, Some(conflict)) = &change.action else { return UpdateExpressions::default() };
        let Some(update) = conflict.update.as_ref().filter(|_| wanted == ConflictColumns::WithValues) else {
            return UpdateExpressions::default();
        };
        let (mut condition, mut shared) = (update.filter.clone().unwrap_or_else(|| Expr::boolean(true)), vec![]);
        if condition.is_volatile() || condition.has_subquery() {
            shared.push((change.next_id, std::mem::replace(&mut condition, Expr::column(change.next_id, Type::BOOL))));
        }
        // The condition guards the values: `SET a = t.a / excluded.b WHERE excluded.b <> 0`.
        shared.extend(update.set.subqueries.iter().map(|(id, subquery)| (*id, guarded(&condition, subquery))));
        let (shared, mut values): (Vec<Id>, Vec<Expr>) = shared.into_iter().unzip();
        values.push(condition.clone());
        values.extend(update.set.values.iter().map(|value| guarded(&condition, value)));
        let whole_rows = whole_row_expansion(&change.target).into_iter().chain(whole_row_expansion(&update.excluded)).collect();
        let values = values.iter().map(|value| value.with_columns(&whole_rows)).collect();
        UpdateExpressions { excluded: update.excluded.columns.clone(), shared, values }
    }
}

/// Finds the target's rows that have the same key as a new row. Each result row has the new row's number, the row id, the target's columns,
/// and the further columns that `wanted` selects.
pub(crate) async fn find_conflicting_rows(
    cx: &mut StatementContext,
    change: &Change,
    rows: &RecordBatch,
    key: &UniqueKey,
    wanted: ConflictColumns,
) -> Result<Vec<RecordBatch>, SqlError> {
    let computed = UpdateExpressions::of(change, wanted);
    let (target, staged) = (&change.target, stage(cx, &numbered(std::slice::from_ref(rows))?)?);
    let query = compose_after(cx, change.next_id, |binder| {
        let UpdateExpressions { mut excluded, shared, mut values } = computed;
        if excluded.is_empty() {
            excluded = new_columns(binder, target.columns.iter().map(|column| column.ty));
        }
        let (excluded, number) = numbered_rows(binder, &staged, excluded);
        let conditions = same_key(binder, &change.table(), key, [target, &excluded])?;
        values.splice(shared.len()..shared.len(), std::iter::once(number).chain(id_and_columns(target)));
        let layers = Layers { from: vec![from_item(target.clone()), from_item(excluded)], conditions, later: values.into() };
        Ok(Query { with: change.with.clone(), ..layers.finish(binder, shared) })
    })?;
    // The statement's writer holds the transaction's rows of the table, so functions may only read.
    let mut reading = Box::new(Transaction::reading(&cx.cell.get()));
    if rows.num_rows() <= PROGRAM_ROWS_MAX
        && let Some(rows) = Box::pin(program_rows(cx, query.clone(), &mut reading)).await?
    {
        return Ok(Vec::from_iter((rows.num_rows() > 0).then_some(rows)));
    }
    let planned = query::plan(&cx.context, &cx.cell, query).await?;
    let (_, mut stream) = query::start(&cx.context, &planned).await?;
    let mut found = vec![];
    while let Some(batch) = stream.next().await {
        cx.engine.held_rows.push(&mut found, batch.map_err(datafusion_error)?)?;
    }
    Ok(found)
}
