//! Finds the rows that new ones meet in ON CONFLICT: a few by their keys, many by a join.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, Int64Array};
use arrow::compute::{concat_batches, take_record_batch};
use arrow::record_batch::RecordBatch;
use futures::StreamExt;
use quire_binder::Type;
use quire_binder::tree::{Action, Change, Column, Expr, HiddenColumn, Id, Query};
use quire_scan::row_id_field;

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::dml::index_keys::same_key;
use crate::dml::own_queries::{
    Layers, batch_of, columns_of, evaluate, from_item, guarded, id_and_columns, new_columns, numbered, numbered_rows, spelled_out,
};
use crate::dml::point_statements::{RowsByKey, can_be_looked_up};
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::table::unique_key::{UniqueKey, arrow_error};

/// More new rows are worth a plan.
const ROWS_MAX: usize = 64;

/// What is wanted of the rows that are met.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Met {
    Rows,
    /// Also whether DO UPDATE's condition holds, and then SET's values.
    WithValues,
}

/// Expressions over a row that is met and the new row.
#[derive(Default)]
struct Computed {
    excluded: Vec<Column>,
    /// The ids under which the first of the values are computed once for the others.
    shared: Vec<Id>,
    values: Vec<Expr>,
}

impl Computed {
    fn of(change: &Change, wanted: Met) -> Computed {
        let Action::Insert(_, Some(conflict)) = &change.action else { return Computed::default() };
        let Some(update) = conflict.update.as_ref().filter(|_| wanted == Met::WithValues) else { return Computed::default() };
        let (mut condition, mut shared) = (update.filter.clone().unwrap_or_else(|| Expr::boolean(true)), vec![]);
        if condition.is_volatile() || condition.has_subquery() {
            shared.push((change.next_id, std::mem::replace(&mut condition, Expr::column(change.next_id, Type::BOOL))));
        }
        // The condition guards the values: `SET a = t.a / excluded.b WHERE excluded.b <> 0`.
        shared.extend(update.set.subqueries.iter().map(|(id, subquery)| (*id, guarded(&condition, subquery))));
        let (shared, mut values): (Vec<Id>, Vec<Expr>) = shared.into_iter().unzip();
        values.push(condition.clone());
        values.extend(update.set.values.iter().map(|value| guarded(&condition, value)));
        let whole_rows = spelled_out(&change.target).into_iter().chain(spelled_out(&update.excluded)).collect();
        let values = values.iter().map(|value| value.with_columns(&whole_rows)).collect();
        Computed { excluded: update.excluded.columns.clone(), shared, values }
    }
}

impl StatementContext {
    /// The target's rows that have a new row's key: the new row's number, the row id, the target's columns, and what else is wanted.
    pub(super) async fn meet(
        &self,
        change: &Change,
        rows: &RecordBatch,
        key: &Arc<UniqueKey>,
        wanted: Met,
    ) -> Result<Vec<RecordBatch>, SqlError> {
        let (table, computed) = (change.table(), Computed::of(change, wanted));
        let is_known = key.is_hashed() || key.positions.iter().all(|position| can_be_looked_up(table.columns[*position].ty));
        let hidden = HiddenColumn::ALL.map(|column| Some(column.id(change.target.id)));
        let is_planned = |value: &Expr| value.has_subquery() || value.any(&mut |expr| hidden.contains(&expr.as_column()));
        let is_computable = computed.shared.is_empty() && !computed.values.iter().any(is_planned);
        // Only what a plan reads is certified.
        match rows.num_rows() <= ROWS_MAX && is_known && is_computable && self.cell.with(|scope| scope.reads.is_none()) {
            true => Box::pin(self.met_by_keys(change, rows, key, computed)).await,
            false => Box::pin(self.met_by_join(change, rows, key, computed)).await,
        }
    }

    async fn met_by_join(
        &self,
        change: &Change,
        rows: &RecordBatch,
        key: &UniqueKey,
        computed: Computed,
    ) -> Result<Vec<RecordBatch>, SqlError> {
        let (target, staged) = (&change.target, self.stage(&numbered(std::slice::from_ref(rows))?)?);
        let query = self.compose_after(change.next_id, |binder| {
            let Computed { mut excluded, shared, mut values } = computed;
            if excluded.is_empty() {
                excluded = new_columns(binder, target.columns.iter().map(|column| column.ty));
            }
            let (excluded, number) = numbered_rows(binder, &staged, excluded);
            let conditions = same_key(binder, &change.table(), key, [target, &excluded])?;
            values.splice(shared.len()..shared.len(), std::iter::once(number).chain(id_and_columns(target)));
            let layers = Layers { from: vec![from_item(target.clone()), from_item(excluded)], conditions, later: values.into() };
            Ok(Query { with: change.with.clone(), ..layers.finish(binder, shared) })
        })?;
        let planned = query::plan(&self.context, &self.cell, query).await?;
        let (_, mut stream) = query::start(&self.context, &planned).await?;
        let mut found = vec![];
        while let Some(batch) = stream.next().await {
            self.engine.held_rows.push(&mut found, batch.map_err(datafusion_error)?)?;
        }
        Ok(found)
    }

    async fn met_by_keys(
        &self,
        change: &Change,
        rows: &RecordBatch,
        key: &Arc<UniqueKey>,
        computed: Computed,
    ) -> Result<Vec<RecordBatch>, SqlError> {
        let table = &change.table();
        let keys = key.of_new(rows)?;
        let all: Vec<usize> = (0..table.columns.len()).collect();
        let (mut positions, mut ids, mut met) = (vec![], vec![], vec![]);
        for position in 0..rows.num_rows() {
            let wanted = keys.slice(position, 1);
            if wanted.columns().iter().any(|column| column.is_null(0)) {
                continue;
            }
            let wanted = RowsByKey { key: key.clone(), unique: true, wanted, rest: None };
            for found in self.find_rows(table, &wanted, &all).await? {
                positions.extend(found.ids.iter().map(|_| position as i64));
                ids.extend(found.ids.into_iter().map(|id| id as i64));
                met.push(found.rows);
            }
        }
        if met.is_empty() {
            return Ok(met);
        }
        let (met, positions) = (concat_batches(&table.arrow_schema_nullable(), &met).map_err(arrow_error)?, Int64Array::from(positions));
        let new = take_record_batch(rows, &positions).map_err(arrow_error)?;
        let both = batch_of(columns_of(&met).chain(columns_of(&new)).collect(), ids.len())?;
        let numbers = [positions, Int64Array::from(ids)].map(|numbers| (Arc::new(row_id_field()), Arc::new(numbers) as ArrayRef));
        let mut found: Vec<_> = numbers.into_iter().chain(columns_of(&met)).collect();
        let columns = [change.target.columns.clone(), computed.excluded].concat();
        for value in &computed.values {
            found.push(evaluate(self.compile(value, &columns)?.as_ref(), &both)?);
        }
        Ok(vec![batch_of(found, both.num_rows())?])
    }
}
