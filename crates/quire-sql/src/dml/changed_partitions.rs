//! Changes of a table whose rows, or some of them, are in others: each of those is changed by itself, as if it had been named.
//!
//! All see the tables as they were before the statement. Rows that an UPDATE takes out of their partition are put into the one where they belong
//! when all have been changed; where the statement writes row by row, at once. Foreign keys and AFTER triggers wait for the last part.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::array::{ArrayRef, UInt32Array};
use arrow::compute::concat_batches;
use arrow::datatypes::{FieldRef, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::DefaultTableSource;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::{ConflictTarget, Ident, Merge, MergeClause, ObjectName, OnConflict, Statement, With};
use quire_types::{TableDef, TableId};
use quire_walk::PlanWalk;

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::dml::change_start::{Begun, Intent, WriteMode};
use crate::dml::merge::check_reachable;
use crate::dml::on_conflict::conflict_operations;
use crate::dml::partition_rows::{Spread, as_rows_of};
use crate::dml::returning::{Returning, Written};
use crate::dml::update_delete::{RowChange, Target};
use crate::dml::upserted_rows::{Upserted, by_numbers};
use crate::names::merge_clauses::is_matched;
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::syntax::identifiers::fold;
use crate::table::provider::QuireTable;
use crate::transaction::row_events::Operation;
use crate::transaction::state::Transaction;

/// Rows that were written to a partition, as the table above has them, and which of the given ones they are.
type WrittenPart = (RecordBatch, UInt32Array);

impl StatementContext {
    /// An INSERT or a COPY into a partitioned table; gives the rows as they were written, in their order.
    pub(crate) async fn insert_partitioned(
        &mut self,
        table: &Arc<TableDef>,
        batches: Vec<RecordBatch>,
        what: &'static str,
        transaction: &mut Transaction,
    ) -> Result<Vec<RecordBatch>, SqlError> {
        let spread = self.all_spread(table, batches, transaction)?;
        let parts: Vec<_> = spread.iter().map(|spread| spread.table.clone()).collect();
        let intent = Intent { parts: &parts, ..Intent::to_insert(what, table) };
        let Begun { triggers, mode } = self.begin_change(&intent, None, transaction).await?;
        let statement = self.begin_parts();
        let written = self.insert_spread(table, spread, (what, &mode), transaction).await?;
        self.end_triggers(triggers, intent.operations, transaction).await?;
        self.end_parts(statement, transaction).await?;
        Ok(written)
    }

    /// Inserts rows of a partitioned table for a statement that has begun: those that a MERGE adds, and those that move.
    pub(crate) async fn insert_in_parts(
        &mut self,
        table: &Arc<TableDef>,
        batches: Vec<RecordBatch>,
        statement: (&'static str, &WriteMode),
        transaction: &mut Transaction,
    ) -> Result<Vec<RecordBatch>, SqlError> {
        let spread = self.all_spread(table, batches, transaction)?;
        self.insert_spread(table, spread, statement, transaction).await
    }

    async fn insert_spread(
        &mut self,
        table: &Arc<TableDef>,
        spread: Vec<Spread>,
        (what, mode): (&'static str, &WriteMode),
        transaction: &mut Transaction,
    ) -> Result<Vec<RecordBatch>, SqlError> {
        let mut written = vec![];
        for Spread { table: part, rows, places } in in_write_order(spread, mode) {
            let intent = Intent::to_insert(what, &part);
            let begun = self.begin_change(&intent, Some(mode.clone()), transaction).await?;
            let rows = Box::pin(self.insert_rows(&intent, begun, vec![rows], transaction)).await?;
            written.push((shown(&rows, &part, table)?, places));
        }
        in_their_order(table, written)
    }

    /// An INSERT with ON CONFLICT into a partitioned table: a row can only meet others of its partition.
    pub(super) async fn insert_on_conflict_in_parts(
        &mut self,
        table: &Arc<TableDef>,
        alias: &Ident,
        batches: Vec<RecordBatch>,
        on: OnConflict,
        transaction: &mut Transaction,
    ) -> Result<Upserted, SqlError> {
        let mut written = Upserted::default();
        let spread = self.all_spread(table, batches, transaction)?;
        let parts: Vec<_> = spread.iter().map(|spread| spread.table.clone()).collect();
        let (operations, set) = conflict_operations(&self.target_of(table.clone(), Some(alias.clone())), &on.action)?;
        let intent = Intent { what: "INSERT", table, parts: &parts, operations, set: &set, finds_rows: true };
        let Begun { triggers, mode } = self.begin_change(&intent, None, transaction).await?;
        let statement = self.begin_parts();
        for Spread { table: part, rows, places } in in_write_order(spread, &mode) {
            let target = self.target_of(part.clone(), Some(alias.clone()));
            let on = OnConflict { conflict_target: conflict_target(on.conflict_target.clone(), table, &part, transaction)?, ..on.clone() };
            let Upserted { rows, origins } =
                Box::pin(self.insert_on_conflict(target, vec![rows], (on, Some(mode.clone())), transaction)).await?;
            written.rows.push(shown(&rows, &part, table)?);
            written.origins.extend(origins.into_iter().map(|(number, has_met)| (u64::from(places.value(number as usize)), has_met)));
        }
        self.end_triggers(triggers, operations, transaction).await?;
        self.end_parts(statement, transaction).await?;
        Ok(written)
    }

    fn all_spread(&self, table: &Arc<TableDef>, batches: Vec<RecordBatch>, transaction: &Transaction) -> Result<Vec<Spread>, SqlError> {
        let rows = concat_batches(&table.arrow_schema_nullable(), &batches).map_err(internal)?;
        self.spread(table, &rows, transaction.catalog())
    }

    /// An UPDATE or a DELETE.
    pub(crate) async fn change_parts(
        &mut self,
        statement: &Statement,
        target: &Target,
        with: Option<With>,
        transaction: &mut Transaction,
    ) -> Result<Written, SqlError> {
        self.cell.refuse_policies(&target.def).map_err(datafusion_error)?;
        let (table, alias, scope) = (target.def.clone(), target.alias.clone(), self.cell.get());
        let root = || self.target_of(table.clone(), Some(alias.clone())).whole();
        let whole = self.plan_change(statement, root())?.with(with.clone());
        let set: Vec<usize> = whole.set().map(<[usize]>::to_vec).unwrap_or_default();
        let (what, operations) = if whole.set().is_some() { ("UPDATE", [Operation::Update]) } else { ("DELETE", [Operation::Delete]) };
        let returning = self.change_returning(self.plan_change(statement, root())?.with(with.clone()), &[]).await?;
        let concerned = self.tables_found(whole.into_query()).await?;
        let parts: Vec<_> = scope.catalog.with_rows(&table).into_iter().filter(|part| concerned.contains(&part.id)).collect();
        let intent = Intent { what, table: &table, parts: &parts, operations: &operations, set: &set, finds_rows: true };
        let Begun { triggers, mode } = self.begin_change(&intent, None, transaction).await?;
        let mode = mode.moving_within(&table);
        let all_parts = self.begin_parts();
        self.astray.clear();
        let (mut count, mut rows) = (0, vec![]);
        for part in &parts {
            let change = self.plan_change(statement, self.target_of(part.clone(), Some(alias.clone())))?.with(with.clone());
            let written = Box::pin(self.change_rows(change.of_part(mode.clone()), transaction)).await?;
            count += written.count;
            for batch in written.returning.map(|(_, rows)| rows).unwrap_or_default() {
                rows.push(shown_found(&batch, part, &table)?);
            }
        }
        self.put_where_they_belong(&table, (what, &mode), transaction).await?;
        self.end_triggers(triggers, &operations, transaction).await?;
        self.end_parts(all_parts, transaction).await?;
        Ok(Written { what, count, returning: returning.map(|returning| (Returning { table, ..returning }, rows)) })
    }

    /// A MERGE: rows of the source that meet some change them in each part; of the others, which meet none in any, new rows are made.
    pub(crate) async fn merge_parts(
        &mut self,
        merge: &Merge,
        target: Target,
        with: Option<With>,
        transaction: &mut Transaction,
    ) -> Result<Written, SqlError> {
        check_reachable(&merge.clauses)?;
        self.cell.refuse_policies(&target.def).map_err(datafusion_error)?;
        let (table, alias, scope) = (target.def.clone(), target.alias.clone(), self.cell.get());
        let (met, others): (Vec<MergeClause>, Vec<MergeClause>) = merge.clauses.iter().cloned().partition(is_matched);
        let of_clauses = |clauses: &[MergeClause]| Merge { clauses: clauses.to_vec(), ..merge.clone() };
        let whole = self.plan_merge_of(self.target_of(table.clone(), Some(alias.clone())).whole(), merge.clone(), None)?;
        let (parts, operations, set) = (scope.catalog.with_rows(&table), whole.operations(), whole.set());
        let intent = Intent { what: "MERGE", table: &table, parts: &parts, operations: &operations, set: &set, finds_rows: true };
        let Begun { triggers, mode } = self.begin_change(&intent, None, transaction).await?;
        let mode = mode.moving_within(&table);
        let all_parts = self.begin_parts();
        self.astray.clear();
        let mut count = 0;
        for part in parts.iter().filter(|_| !met.is_empty()) {
            let plan = self.plan_merge_of(self.target_of(part.clone(), Some(alias.clone())), of_clauses(&met), with.clone())?;
            count += Box::pin(self.merge(plan.of_part(mode.clone()), transaction)).await?.count;
        }
        if !others.is_empty() {
            let plan = self.plan_merge_of(target, of_clauses(&others), with.clone())?;
            count += Box::pin(self.merge(plan.of_part(mode.clone()), transaction)).await?.count;
        }
        self.put_where_they_belong(&table, ("MERGE", &mode), transaction).await?;
        self.end_triggers(triggers, &operations, transaction).await?;
        self.end_parts(all_parts, transaction).await?;
        Ok(Written::rows("MERGE", count))
    }

    /// Inserts the rows that the statement has taken out of their partitions.
    async fn put_where_they_belong(
        &mut self,
        table: &Arc<TableDef>,
        statement: (&'static str, &WriteMode),
        transaction: &mut Transaction,
    ) -> Result<(), SqlError> {
        for (part, batch) in std::mem::take(&mut self.astray) {
            let batch = as_rows_of(&batch, &part, table)?;
            Box::pin(self.insert_in_parts(table, vec![batch], statement, transaction)).await?;
        }
        Ok(())
    }

    /// The change that a statement makes of a table: the one that it names, or a part of it.
    pub(crate) fn plan_change(&self, statement: &Statement, target: Target) -> Result<RowChange, SqlError> {
        match statement {
            Statement::Update(update) => self.plan_update_of(target, update.clone()),
            Statement::Delete(delete) => self.plan_delete_of(target, delete.clone()),
            other => Err(SqlError::internal(format!("no change of rows: {other}"))),
        }
    }

    /// The tables of which a query reads rows, once its conditions have left some out.
    async fn tables_found(&self, query: Statement) -> Result<BTreeSet<TableId>, SqlError> {
        let planned = query::plan(&self.context, query).await?;
        let state = self.context.state();
        let plan = state.optimizer().optimize(planned.plan, &state, |_, _| {}).map_err(datafusion_error)?;
        let mut found = BTreeSet::new();
        let walked = plan.apply_throughout(|node| {
            if let LogicalPlan::TableScan(scan) = node
                && let Some(source) = scan.source.downcast_ref::<DefaultTableSource>()
                && let Some(table) = source.table_provider.downcast_ref::<QuireTable>()
            {
                found.insert(table.def.id);
            }
            Ok(TreeNodeRecursion::Continue)
        });
        walked.map_err(datafusion_error)?;
        Ok(found)
    }
}

/// The rows of partitions in the order in which they are written. Row by row that is the order in which they were given, so each run of
/// consecutive rows is a part of its own.
fn in_write_order(spread: Vec<Spread>, mode: &WriteMode) -> Vec<Spread> {
    if !mode.is_row_by_row() {
        return spread;
    }
    let mut runs = vec![];
    for Spread { table, rows, places } in spread {
        let mut first = 0;
        for run in places.values().chunk_by(|one, next| one + 1 == *next) {
            runs.push(Spread { table: table.clone(), rows: rows.slice(first, run.len()), places: places.slice(first, run.len()) });
            first += run.len();
        }
    }
    runs.sort_by_key(|run| run.places.value(0));
    runs
}

/// ON CONFLICT ON CONSTRAINT: the constraint of the partition that is the table's.
fn conflict_target(
    target: Option<ConflictTarget>,
    table: &TableDef,
    part: &Arc<TableDef>,
    transaction: &Transaction,
) -> Result<Option<ConflictTarget>, SqlError> {
    let Some(ConflictTarget::OnConstraint(name)) = &target else { return Ok(target) };
    let wanted = name.0.last().and_then(|part| part.as_ident()).map(fold).unwrap_or_default();
    let missing = || SqlError::new("42704", format!("constraint \"{wanted}\" for table \"{}\" does not exist", table.name));
    let ordinal = table.constraints.iter().position(|constraint| constraint.name == wanted).ok_or_else(missing)?;
    let own = crate::names::inherited::constraint_below(transaction.catalog(), table, ordinal, part).ok_or_else(missing)?;
    Ok(Some(ConflictTarget::OnConstraint(ObjectName::from(vec![Ident::with_quote('"', &part.constraints[own].name)]))))
}

fn shown(rows: &[RecordBatch], part: &TableDef, table: &TableDef) -> Result<RecordBatch, SqlError> {
    let schema = part.arrow_schema_nullable();
    as_rows_of(&concat_batches(&schema, rows).map_err(internal)?, part, table)
}

/// Rows of a RETURNING, behind whose own columns there are those of joined relations.
fn shown_found(rows: &RecordBatch, part: &TableDef, table: &TableDef) -> Result<RecordBatch, SqlError> {
    let width = part.columns.len();
    let own: Vec<usize> = (0..width).collect();
    let own = as_rows_of(&rows.project(&own).map_err(internal)?, part, table)?;
    let (schema, given) = (own.schema(), rows.schema());
    let fields: Vec<FieldRef> = schema.fields().iter().chain(&given.fields()[width..]).cloned().collect();
    let columns: Vec<ArrayRef> = own.columns().iter().chain(&rows.columns()[width..]).cloned().collect();
    RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map_err(internal)
}

/// All that was written, as one table has it: in the order in which it was given, where no row was left out.
fn in_their_order(table: &TableDef, parts: Vec<WrittenPart>) -> Result<Vec<RecordBatch>, SqlError> {
    let is_whole = parts.iter().all(|(rows, places)| rows.num_rows() == places.len());
    let rows: Vec<RecordBatch> = parts.iter().map(|(rows, _)| rows.clone()).collect();
    if !is_whole {
        return Ok(rows);
    }
    by_numbers(table, rows, parts.iter().flat_map(|(_, places)| places.values().iter().copied().map(u64::from)))
}

fn internal(error: arrow::error::ArrowError) -> SqlError {
    SqlError::internal(error.to_string())
}
