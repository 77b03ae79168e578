//! Changes of a table whose rows, or some of them, are in others: each of those is changed by itself, as if it had been named.
//!
//! All see the tables as they were before the statement. Rows that an UPDATE takes out of their partition are put into the one where they belong
//! when all have been changed, so that no row is found twice.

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
use crate::dml::merge::check_reachable;
use crate::dml::partition_rows::{Spread, as_rows_of};
use crate::dml::returning::{Returning, Written};
use crate::dml::triggers::Triggers;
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
    /// New rows of a partitioned table; as they were written, in their order.
    pub(crate) async fn insert_in_parts(
        &mut self,
        table: &Arc<TableDef>,
        batches: Vec<RecordBatch>,
        what: &str,
        transaction: &mut Transaction,
    ) -> Result<Vec<RecordBatch>, SqlError> {
        let mut written = vec![];
        for Spread { table: part, rows, places } in self.all_spread(table, batches, transaction)? {
            let triggers = self.triggers(&part, &[], transaction)?.map(Triggers::of_rows);
            let rows = Box::pin(self.insert_rows(&part, vec![rows], triggers, what, transaction)).await?;
            written.push((shown(&rows, &part, table)?, places));
        }
        in_their_order(table, written)
    }

    /// Likewise with ON CONFLICT: a row can only meet others of its partition.
    pub(super) async fn insert_on_conflict_in_parts(
        &mut self,
        table: &Arc<TableDef>,
        alias: &Ident,
        batches: Vec<RecordBatch>,
        on: OnConflict,
        transaction: &mut Transaction,
    ) -> Result<Upserted, SqlError> {
        let mut written = Upserted::default();
        let scope = self.cell.get();
        for Spread { table: part, rows, places } in self.all_spread(table, batches, transaction)? {
            self.cell.set(scope.clone());
            let target = self.target_of(part.clone(), Some(alias.clone()));
            let on = OnConflict { conflict_target: conflict_target(on.conflict_target.clone(), table, &part, transaction)?, ..on.clone() };
            let Upserted { rows, origins } = Box::pin(self.insert_on_conflict(target, vec![rows], on, transaction)).await?;
            written.rows.push(shown(&rows, &part, table)?);
            written.origins.extend(origins.into_iter().map(|(number, has_met)| (u64::from(places.value(number as usize)), has_met)));
        }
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
        let operation = if whole.set().is_some() { Operation::Update } else { Operation::Delete };
        let returning = self.change_returning(self.plan_change(statement, root())?.with(with.clone()), &[]).await?;
        let concerned = self.tables_found(whole.into_query()).await?;
        let triggers = self.triggers(&table, &set, transaction)?;
        self.begin_triggers(triggers.as_ref(), &[operation], transaction).await?;
        let parts: Vec<_> = scope.catalog.with_rows(&table).into_iter().filter(|part| concerned.contains(&part.id)).collect();
        let marks: Vec<_> = parts.iter().map(|part| transaction.write_mark(part.id)).collect();
        let others = std::mem::take(&mut self.astray);
        let (mut count, mut rows) = (0, vec![]);
        for (part, mark) in parts.iter().zip(marks) {
            // What a foreign key's action or a trigger has written there since has moved its rows.
            if transaction.write_mark(part.id) != mark {
                let message = format!("an {operation:?} of table \"{}\" that changes several of its parts by more than itself", table.name);
                return Err(SqlError::unsupported(message));
            }
            self.cell.set(scope.clone());
            let change = self.plan_change(statement, self.target_of(part.clone(), Some(alias.clone())))?.with(with.clone());
            let written = Box::pin(self.change_rows(change.of_part(), transaction)).await?;
            count += written.count;
            for batch in written.returning.map(|(_, rows)| rows).unwrap_or_default() {
                rows.push(shown_found(&batch, part, &table)?);
            }
        }
        let astray = std::mem::replace(&mut self.astray, others);
        self.put_where_they_belong(&table, astray, "UPDATE", transaction).await?;
        self.end_triggers(triggers, &[operation], transaction).await?;
        let what = if operation == Operation::Update { "UPDATE" } else { "DELETE" };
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
        let astray = std::mem::take(&mut self.astray);
        let mut count = 0;
        for part in scope.catalog.with_rows(&table).into_iter().filter(|_| !met.is_empty()) {
            self.cell.set(scope.clone());
            let plan = self.plan_merge_of(self.target_of(part, Some(alias.clone())), of_clauses(&met), with.clone())?;
            count += Box::pin(self.merge(plan.of_part(), transaction)).await?.count;
        }
        if !others.is_empty() {
            self.cell.set(scope);
            let plan = self.plan_merge_of(target, of_clauses(&others), with.clone())?;
            count += Box::pin(self.merge(plan, transaction)).await?.count;
        }
        let astray = std::mem::replace(&mut self.astray, astray);
        self.put_where_they_belong(&table, astray, "MERGE", transaction).await?;
        Ok(Written::rows("MERGE", count))
    }

    /// Rows that belong to other partitions than those that had them.
    async fn put_where_they_belong(
        &mut self,
        table: &Arc<TableDef>,
        rows: Vec<(Arc<TableDef>, RecordBatch)>,
        what: &str,
        transaction: &mut Transaction,
    ) -> Result<(), SqlError> {
        for (part, batch) in rows {
            let batch = as_rows_of(&batch, &part, table)?;
            Box::pin(self.insert_in_parts(table, vec![batch], what, transaction)).await?;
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
