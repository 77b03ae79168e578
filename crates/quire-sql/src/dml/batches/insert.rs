//! INSERT: a query's rows, brought to the table's columns and written.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use futures::StreamExt;
use quire_binder::tree::{Action, Change, CheckKind, Insert, Source};
use quire_binder::{Clause, Type};
use quire_kit::cancel;
use quire_types::{ConstraintKind, LockMode, TableDef};

use crate::base::errors::{datafusion_error, scan_error};
use crate::dml::batches::change_start::{Begun, Intent};
use crate::dml::batches::found_rows::Found;
use crate::dml::batches::partition_rows::as_rows_of;
use crate::dml::batches::table_writer::{Check, Checks, Finished, TableWriter, WriteTarget};
use crate::dml::batches::upserted_rows;
use crate::dml::column_defaults::read_drawn_numbers;
use crate::dml::constraints::key_effects::KeyEffects;
use crate::dml::returning::Written;
use crate::dml::triggers::firing::has_triggers;
use crate::lower::definitions::bind_over;
use crate::lower::domain_checks::DomainChecks;
use crate::planner::query::{self, Query};
use crate::planner::statement_context::StatementContext;
use crate::table::permits::Purpose;
use crate::table::unique_key::arrow_error;
use crate::transaction::pending_write::{PendingWrite, slices};
use crate::transaction::state::Transaction;
use crate::{SqlError, values};

impl StatementContext {
    /// Runs an INSERT. Rows that nothing else has to see go to the table as the query computes them.
    pub(crate) async fn insert(
        &mut self,
        change: &Arc<Change>,
        insert: &Insert,
        found: Found,
        transaction: &mut Transaction,
    ) -> Result<Written, SqlError> {
        let (table, targets, mut rows) = (change.table(), &insert.columns, vec![]);
        if table.columns.is_empty() {
            return Err(SqlError::unsupported("a row in a table without columns"));
        }
        let constants = if let Found::Rows(_) = found { None } else { self.constant_rows(insert, &table)? };
        let at_hand = match constants {
            None => self.unplanned_rows(change, found, transaction).await?.map(|rows| vec![rows]),
            constants => constants,
        };
        if let Some(batches) = at_hand {
            for batch in batches {
                rows.push(self.complete_in(&table, targets, &batch, transaction).await?);
            }
            return self.put(change, rows, transaction).await;
        }
        let query = query::plan(&self.context, &self.cell, self.change_query(change)?).await?;
        let is_plain = matches!(change.action, Action::Insert(_, None)) && change.returning.is_none() && change.checks.is_empty();
        if is_plain && !has_triggers(&table, transaction.catalog()) && self.calling_defaults(&table, targets)?.is_empty() {
            return Ok(Written::rows("INSERT", self.insert_query(&table, targets.clone(), query, "INSERT", transaction).await?));
        }
        let (plan, mut stream) = Box::pin(self.start_distributed(&query, transaction)).await?;
        self.work.plan = Some(plan);
        while let Some(batch) = stream.next().await {
            let batch = self.complete_in(&table, targets, &batch.map_err(datafusion_error)?, transaction).await?;
            self.engine.held_rows.push(&mut rows, batch)?;
        }
        self.put(change, rows, transaction).await
    }

    /// Checks and writes rows that have all the table's columns.
    async fn put(&mut self, change: &Arc<Change>, rows: Vec<RecordBatch>, transaction: &mut Transaction) -> Result<Written, SqlError> {
        let table = change.table();
        let checked = (!change.checks.is_empty()).then_some(&**change);
        let (rows, replaced) = match (&change.action, &change.target.source) {
            // Nothing conflicts in a view whose triggers insert the rows.
            (Action::Insert(_, Some(_)), Source::Table(_)) => {
                let _working_memory = self.engine.held_rows.reserve(upserted_rows::working_bytes(&rows))?;
                let upserted = match table.is_partitioned() {
                    true => Box::pin(self.insert_on_conflict_in_parts(change, rows, transaction)).await?,
                    false => Box::pin(self.insert_on_conflict(change, rows, None, transaction)).await?,
                };
                upserted.in_order(&table)?
            }
            _ => (self.insert_batches(&table, rows, "INSERT", checked, transaction).await?, vec![]),
        };
        let mut count = 0;
        for rows in &rows {
            self.enforce_checks(change, CheckKind::View, rows).await?;
            count += rows.num_rows();
        }
        Ok(Written { rows, replaced, ..Written::rows("INSERT", count as u64) })
    }

    /// Writes a query's rows; `targets` are the table positions of the query's columns.
    pub(crate) async fn insert_query(
        &mut self,
        table: &Arc<TableDef>,
        targets: Vec<usize>,
        query: Query,
        what: &str,
        transaction: &mut Transaction,
    ) -> Result<u64, SqlError> {
        transaction.check_writable(what)?;
        let (plan, mut stream) = Box::pin(self.start_distributed(&query, transaction)).await?;
        let mut sink = self.row_sink(table, what, transaction).await?;
        self.work.plan = Some(plan);
        while let Some(batch) = stream.next().await {
            let batch = batch.map_err(datafusion_error)?;
            if batch.num_rows() > 0 {
                let rows = self.complete(table, &targets, &batch).await?;
                sink.push(self, rows, transaction).await?;
            }
        }
        self.finish_rows(sink, transaction).await
    }

    /// Writes rows; gives them as triggers have left them. They have to pass the policies of `checked` in that form.
    pub(crate) async fn insert_batches(
        &mut self,
        table: &Arc<TableDef>,
        batches: Vec<RecordBatch>,
        what: &'static str,
        checked: Option<&Change>,
        transaction: &mut Transaction,
    ) -> Result<Vec<RecordBatch>, SqlError> {
        if transaction.catalog().views.contains_key(&table.id) {
            return Box::pin(self.insert_instead(table, batches, transaction)).await;
        }
        if table.is_partitioned() {
            return Box::pin(self.insert_partitioned(table, batches, what, checked, transaction)).await;
        }
        let intent = Intent::to_insert(what, table);
        let begun = self.begin_change(&intent, None, transaction).await?;
        self.insert_rows(&intent, begun, batches, checked, transaction).await
    }

    /// Writes rows to a table that holds them itself; gives them as triggers have left them.
    pub(crate) async fn insert_rows(
        &mut self,
        intent: &Intent<'_>,
        begun: Begun,
        batches: Vec<RecordBatch>,
        checked: Option<&Change>,
        transaction: &mut Transaction,
    ) -> Result<Vec<RecordBatch>, SqlError> {
        let mut change = self.table_change(intent, begun, transaction).await?;
        let mut written = vec![];
        for batch in batches {
            for rows in slices(batch, change.rows_at_once()) {
                let (rows, _) = self.before_insert(&change, rows, transaction).await?;
                if let Some(statement) = checked {
                    let of_target = as_rows_of(&rows, intent.table, &statement.table())?;
                    self.enforce_checks(statement, CheckKind::Inserted, &of_target).await?;
                }
                self.write_new(&mut change, &rows, transaction).await?;
                written.push(rows);
            }
        }
        self.end_change(change, intent.operations, transaction).await?;
        Ok(written)
    }

    /// A writer that begins with what the transaction has already written to the table.
    pub(crate) async fn writer(&self, table: &Arc<TableDef>, what: &str, transaction: &mut Transaction) -> Result<TableWriter, SqlError> {
        let permit = self.cell.permits.table(table, Purpose::Write, transaction.catalog())?;
        let scope = transaction.scope();
        if scope.is_shared(table.id) {
            transaction.check_writable(what)?;
            scope.lock_table(table.id, LockMode::RowExclusive).await?;
        }
        let committed = self.engine.source.rows(transaction.view(), permit).await.map_err(scan_error)?;
        let target = WriteTarget {
            table: table.clone(),
            checks: self.compile_checks(table)?,
            keys: Arc::new(self.unique_keys(table)?),
            forms: self.run_forms(table)?,
            committed,
            scope: scope.without_own_rows(),
            client: self.engine.client.clone(),
            source: self.engine.source.clone(),
            held_rows: self.engine.held_rows.clone(),
            reads: self.cell.get().reads_of(table.id),
            home: self.statement_home(),
        };
        let write: PendingWrite = transaction.write(what, table.id, table.version)?.clone();
        let mut effects = KeyEffects::of(table, self.engine.references.to(table.id, transaction.catalog()), &self.cell)?;
        if !effects.is_empty() && self.replicates() {
            effects = KeyEffects { excluding: effects.excluding, ..KeyEffects::default() };
        }
        let writer = TableWriter::new(Arc::new(target), write).with_effects(effects);
        Ok(writer.leaving(|constraint| transaction.deferred.is_deferred(table.id, constraint)))
    }

    /// Gives the transaction what a writer wrote, and does what foreign keys ask for.
    pub(crate) async fn finish_write(
        &mut self,
        table: &Arc<TableDef>,
        writer: TableWriter,
        what: &str,
        transaction: &mut Transaction,
    ) -> Result<u64, SqlError> {
        let removed = writer.removed();
        let Finished { write, rows, effects, waiting } = writer.finish().await?;
        self.engine.source.usage.written(table.id, rows, removed);
        *transaction.write(what, table.id, table.version)? = write;
        for (key, keys) in waiting {
            transaction.deferred.added(table.id, &key, keys);
        }
        self.end_foreign_keys(table, effects, what, transaction).await?;
        Ok(rows)
    }

    /// A query's batch as rows of the table: coerced, and the columns that it does not give filled with their defaults.
    pub(crate) async fn complete(&self, table: &TableDef, targets: &[usize], batch: &RecordBatch) -> Result<RecordBatch, SqlError> {
        if batch.num_rows() < 2 || !read_drawn_numbers(table, targets) {
            return self.complete_by_columns(table, targets, batch).await;
        }
        let mut rows = vec![];
        for row in 0..batch.num_rows() {
            cancel::check()?;
            rows.push(self.complete_by_columns(table, targets, &batch.slice(row, 1)).await?);
        }
        concat_batches(rows[0].schema_ref(), &rows).map_err(arrow_error)
    }

    async fn complete_by_columns(&self, table: &TableDef, targets: &[usize], batch: &RecordBatch) -> Result<RecordBatch, SqlError> {
        let rows = batch.num_rows();
        let home = self.statement_home();
        let mut columns: Vec<ArrayRef> = Vec::with_capacity(table.columns.len());
        for (position, column) in table.columns.iter().enumerate() {
            columns.push(match targets.iter().position(|t| *t == position) {
                Some(source) => {
                    let schema = batch.schema();
                    values::coerce(batch.column(source).clone(), schema.field(source), column, &table.name, &home)?
                }
                None => self.default_values(table, column, rows).await?,
            });
        }
        let rows = RecordBatch::try_new(table.arrow_schema_nullable(), columns).map_err(|e| SqlError::internal(e.to_string()))?;
        self.stored_columns(table)?.fill(rows)
    }

    /// The table's CHECK constraints, its columns' domains and its partition bounds, ready to evaluate.
    pub(crate) fn compile_checks(&self, table: &TableDef) -> Result<Checks, SqlError> {
        let places = if table.is_partition() { self.places(table, &self.cell.catalog())? } else { vec![] };
        let (state, mut domains, mut constraints) = (self.context.state_ref(), vec![], vec![]);
        for (position, column) in table.columns.iter().enumerate() {
            if column.domain.or(column.ty.element().unwrap_or(column.ty).of_user()).is_some() {
                let checks = DomainChecks::of(&state.read(), &self.cell, Type::of_column(column, &self.cell.catalog()))?;
                domains.extend((!checks.is_empty()).then_some((position, checks)));
            }
        }
        let mut are_volatile = domains.iter().any(|(_, checks): &(usize, DomainChecks)| checks.are_volatile());
        for constraint in &table.constraints {
            if let ConstraintKind::Check(sql) = &constraint.kind {
                let bound = bind_over(&self.cell, table, &[(sql, Clause::Check)])?;
                are_volatile |= bound.exprs[0].calls_user_function() && bound.exprs[0].is_volatile();
                let expr = bound.compile(&state.read(), &self.cell)?.remove(0);
                constraints.push(Check { name: constraint.name.clone(), expr });
            }
        }
        Ok(Checks { constraints, domains, places, are_volatile })
    }
}
