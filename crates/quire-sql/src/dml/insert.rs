//! INSERT: a query's rows, brought to the table's columns and written.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::compute::{concat_batches, filter_record_batch};
use arrow::record_batch::RecordBatch;
use datafusion::common::DFSchema;
use datafusion::sql::sqlparser::ast::{Ident, Insert, OnInsert, SelectItem, SetExpr, Statement, With};
use futures::StreamExt;
use quire_kit::cancel;
use quire_types::{ConstraintKind, LockMode, PolicyCommand, TableDef};

use crate::base::errors::{datafusion_error, scan_error};
use crate::dml::change_start::{Begun, Intent};
use crate::dml::column_defaults::{calling_defaults, fill_default};
use crate::dml::drawn_numbers;
use crate::dml::generated_columns::check_insert;
use crate::dml::inserted_parts;
use crate::dml::key_effects::KeyEffects;
use crate::dml::point_statements::in_batches;
use crate::dml::policy_checks::{Checked, PolicyChecks};
use crate::dml::returning::{Replaced, Returning, Written};
use crate::dml::table_writer::{Check, Checks, Finished, TableWriter, WriteTarget};
use crate::dml::triggers::has_triggers;
use crate::dml::upserted_rows;
use crate::names::columns::{inserted_relation, named_columns};
use crate::names::resolver::Resolver;
use crate::names::updatable_views::ChangedRelation;
use crate::planner::domain_checks::DomainChecks;
use crate::planner::query::{self, Query};
use crate::planner::row_expressions;
use crate::planner::statement_context::StatementContext;
use crate::syntax::ast::has_subquery;
use crate::syntax::inserted_values::{each_by_itself, of_one_type, rows_as_selects, values_of_column};
use crate::syntax::overriding;
use crate::syntax::set_returning::makes_rows;
use crate::table::permits::Purpose;
use crate::table::unique_key::arrow_error;
use crate::transaction::pending_write::{PendingWrite, slices};
use crate::transaction::state::Transaction;
use crate::{SqlError, values};

impl StatementContext {
    /// What an INSERT adds rows to, at the current scope.
    pub(crate) fn inserted(&self, insert: &Insert) -> Result<ChangedRelation, SqlError> {
        let path = self.search_path();
        let catalog = self.cell.get().catalog;
        inserted_relation(insert, &Resolver { catalog: &catalog, search_path: &path })
    }

    /// The table that an INSERT names, be it a view.
    pub(crate) fn insert_table(&self, insert: &Insert) -> Result<Arc<TableDef>, SqlError> {
        Ok(self.inserted(insert)?.shown().clone())
    }

    /// What an INSERT does. `with` are queries that it reads by name.
    pub(crate) async fn insert(
        &mut self,
        mut insert: Insert,
        with: Option<With>,
        transaction: &mut Transaction,
    ) -> Result<Written, SqlError> {
        let overriding = overriding::take(&mut insert);
        for (given, what) in [
            (matches!(insert.on, Some(OnInsert::DuplicateKeyUpdate(_))), "ON DUPLICATE KEY UPDATE"),
            (insert.overwrite || insert.replace_into || insert.ignore || insert.or.is_some(), "this form of INSERT"),
        ] {
            if given {
                return Err(SqlError::unsupported(what));
            }
        }
        let relation = self.inserted(&insert)?;
        // What the names and values are about.
        let shown = relation.shown().clone();
        inserted_parts::as_whole(&mut insert, &shown)?;
        if relation.view.is_none() {
            drawn_numbers::in_order_of_columns(&mut insert, &shown)?;
        }
        let mut targets = named_columns(&shown, &insert.columns)?;
        let put = Put { relation, alias: insert.table_alias.map(|a| a.alias), on: insert.on, returning: insert.returning };
        let Some(mut source) = insert.source else {
            let empty = self.default_row(&put.relation.table, transaction).await?;
            return self.put(put, vec![empty], transaction).await;
        };
        if let Some(mut with) = with {
            with.cte_tables.extend(source.with.take().into_iter().flat_map(|own| own.cte_tables));
            source.with = Some(with);
        }
        let mut ignored = vec![];
        if let SetExpr::Values(rows) = source.body.as_mut() {
            let given = rows.rows.first().map_or(0, |row| row.len()).min(targets.len());
            ignored = check_insert(&shown, &targets[..given], Some(rows), overriding)?;
            for row in &mut rows.rows {
                cancel::check()?;
                if row.len() > targets.len() {
                    return Err(SqlError::syntax("INSERT has more expressions than target columns"));
                }
                if row.len() < targets.len() && !insert.columns.is_empty() {
                    return Err(SqlError::syntax("INSERT has more target columns than expressions"));
                }
                for (expr, &target) in row.iter_mut().zip(&targets) {
                    fill_default(expr, &shown.columns[target])?;
                }
            }
            for (position, &target) in targets.iter().enumerate() {
                values_of_column(rows, position, shown.columns[target].ty);
            }
        }
        cancel::check()?;
        let by_query = !matches!(source.body.as_ref(), SetExpr::Values(_));
        if ignored.is_empty()
            && let Some(rows) = self.constant_rows(&source, &shown, &targets)?
        {
            targets.truncate(rows.num_columns());
            let rows = self.complete_in(&put.relation.table, &put.relation.places(&targets)?, &rows, transaction).await?;
            return self.put(put, in_batches(&rows), transaction).await;
        }
        if let SetExpr::Values(rows) = source.body.as_mut() {
            let types = || targets.iter().map(|&target| shown.columns[target].ty).enumerate();
            types().for_each(|(position, ty)| each_by_itself(rows, position, ty));
            let makes_more = matches!(rows.rows.as_slice(), [row] if row.iter().any(makes_rows));
            if makes_more || rows.rows.iter().any(|row| row.iter().any(has_subquery)) {
                *source.body = rows_as_selects(rows);
            } else {
                types().for_each(|(position, ty)| of_one_type(rows, position, ty));
            }
        }
        cancel::check()?;
        let query = query::plan_source(&self.context, Statement::Query(source)).await?;
        let given = query.columns.len();
        if given > targets.len() {
            return Err(SqlError::syntax("INSERT has more expressions than target columns"));
        }
        if given < targets.len() {
            if !insert.columns.is_empty() {
                return Err(SqlError::syntax("INSERT has more target columns than expressions"));
            }
            targets.truncate(given);
        }
        if by_query {
            ignored = check_insert(&shown, &targets, None, overriding)?;
        }
        // A position that no column has: the value is computed and left aside.
        for position in ignored {
            if let Some(target) = targets.get_mut(position) {
                *target = usize::MAX;
            }
        }
        let (table, targets) = (put.relation.table.clone(), put.relation.places(&targets)?);
        let has_triggers = has_triggers(&table, transaction.catalog());
        let is_plain = put.on.is_none() && put.returning.is_none() && put.relation.view.is_none();
        let calls = has_triggers || !calling_defaults(&table, &targets, transaction.catalog())?.is_empty();
        if is_plain && !self.cell.is_restricted(&table) && !calls {
            let rows = self.insert_query(&table, targets, query, "INSERT", transaction).await?;
            return Ok(Written::rows("INSERT", rows));
        }
        let (plan, mut stream) = Box::pin(self.start_distributed(&query, transaction)).await?;
        self.work.plan = Some(plan);
        let mut rows = vec![];
        while let Some(batch) = stream.next().await {
            let batch = self.complete_in(&table, &targets, &batch.map_err(datafusion_error)?, transaction).await?;
            self.engine.held_rows.push(&mut rows, batch)?;
        }
        self.put(put, rows, transaction).await
    }

    /// Rows that are complete, into the table, with what the statement says beside.
    async fn put(&mut self, put: Put, rows: Vec<RecordBatch>, transaction: &mut Transaction) -> Result<Written, SqlError> {
        let Put { relation, alias, on, returning } = put;
        let (table, shown, view) = (relation.table.clone(), relation.shown().clone(), relation.view.as_deref());
        let checks = self.policy_checks((&table, view), PolicyCommand::Insert, Checked::New).await?;
        for rows in &rows {
            self.check_policies(checks.as_ref(), rows).await?;
        }
        let alias = alias.unwrap_or_else(|| Ident::with_quote('"', &shown.name));
        let (written, replaced) = match on {
            Some(OnInsert::OnConflict(_)) if table.is_partitioned() && view.is_some() => {
                return Err(SqlError::unsupported("ON CONFLICT through a view of a partitioned table"));
            }
            Some(OnInsert::OnConflict(on)) => {
                let _working_memory = self.engine.held_rows.reserve(upserted_rows::working_bytes(&rows))?;
                let written = if table.is_partitioned() {
                    self.insert_on_conflict_in_parts(&table, &alias, rows, on, transaction).await?
                } else {
                    let target = self.target_of(table.clone(), Some(alias.clone())).through(relation.view.clone());
                    self.insert_on_conflict(target, rows, (on, None), transaction).await?
                };
                let (written, replaced) = written.in_order(&table)?;
                (written, Replaced::Each(replaced))
            }
            _ => (self.insert_batches(&table, rows, "INSERT", transaction).await?, Replaced::All(false)),
        };
        if checks.is_some() && has_triggers(&table, transaction.catalog()) {
            self.check_triggered(checks.as_ref(), &written, &replaced).await?;
        }
        let count = written.iter().map(|batch| batch.num_rows() as u64).sum();
        let mut seen = vec![];
        for rows in &written {
            self.check_options(view, rows).await?;
            if returning.is_some() {
                let rows = self.as_shown(view, rows).await?;
                self.engine.held_rows.push(&mut seen, rows)?;
            }
        }
        let returning = returning.map(|items| (Returning { table: shown, alias, items, joined: vec![], replaced }, seen));
        Ok(Written { what: "INSERT", count, returning })
    }

    /// Checks the inserted rows against the policies again, as BEFORE triggers have left them. UPDATE's policies check the replaced rows.
    async fn check_triggered(&self, checks: Option<&PolicyChecks>, written: &[RecordBatch], replaced: &Replaced) -> Result<(), SqlError> {
        let mut first = 0;
        for rows in written {
            let inserted = match replaced {
                Replaced::All(_) => rows.clone(),
                Replaced::Each(each) => {
                    let is_new: Vec<bool> = each[first..first + rows.num_rows()].iter().map(|is_replaced| !is_replaced).collect();
                    filter_record_batch(rows, &is_new.into()).map_err(arrow_error)?
                }
            };
            first += rows.num_rows();
            self.check_policies(checks, &inserted).await?;
        }
        Ok(())
    }

    /// RETURNING of an INSERT.
    pub(crate) fn insert_returning(&self, insert: &Insert) -> Result<Option<Returning>, SqlError> {
        let Some(items) = &insert.returning else { return Ok(None) };
        let table = self.insert_table(insert)?;
        let own_name = || Ident::with_quote('"', &table.name);
        let alias = insert.table_alias.as_ref().map_or_else(own_name, |a| a.alias.clone());
        Ok(Some(Returning { table, alias, items: items.clone(), joined: vec![], replaced: Replaced::All(false) }))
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
                sink.push(self, rows).await?;
            }
        }
        self.finish_rows(sink, transaction).await
    }

    /// Writes rows; gives them as triggers have left them.
    pub(crate) async fn insert_batches(
        &mut self,
        table: &Arc<TableDef>,
        batches: Vec<RecordBatch>,
        what: &'static str,
        transaction: &mut Transaction,
    ) -> Result<Vec<RecordBatch>, SqlError> {
        if transaction.catalog().views.contains_key(&table.id) {
            return Box::pin(self.insert_instead(table, batches, transaction)).await;
        }
        if table.is_partitioned() {
            return Box::pin(self.insert_partitioned(table, batches, what, transaction)).await;
        }
        let intent = Intent::to_insert(what, table);
        let begun = self.begin_change(&intent, None, transaction).await?;
        self.insert_rows(&intent, begun, batches, transaction).await
    }

    /// Writes rows to a table that holds them itself; gives them as triggers have left them.
    pub(crate) async fn insert_rows(
        &mut self,
        intent: &Intent<'_>,
        begun: Begun,
        batches: Vec<RecordBatch>,
        transaction: &mut Transaction,
    ) -> Result<Vec<RecordBatch>, SqlError> {
        let mut change = self.table_change(intent, begun, transaction).await?;
        let mut written = vec![];
        for batch in batches {
            for rows in slices(batch, change.rows_at_once()) {
                let (rows, _) = self.before_insert(&change, rows, transaction).await?;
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
            committed,
            scope: scope.without_own_rows(),
            client: self.engine.client.clone(),
            source: self.engine.source.clone(),
            held_rows: self.engine.held_rows.clone(),
            reads: self.cell.get().reads_of(table.id),
            home: self.statement_home(),
        };
        let write: PendingWrite = transaction.write(what, table.id, table.version)?.clone();
        let mut effects = KeyEffects::of(table, self.engine.references.to(table.id, transaction.catalog()));
        if !effects.is_empty() && self.replicates(transaction.catalog())? {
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
        if batch.num_rows() < 2 || !drawn_numbers::are_read_by_defaults(table, targets) {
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

    /// The table's CHECK constraints, and what its columns' domains ask for, ready to evaluate.
    pub(crate) fn compile_checks(&self, table: &TableDef) -> Result<Checks, SqlError> {
        let mut domains = vec![];
        for (position, column) in table.columns.iter().enumerate() {
            if let Some(id) = column.domain.or(column.ty.element().unwrap_or(column.ty).of_user()) {
                let checks = DomainChecks::of(id, &self.cell.types.get(), &self.context.state())?;
                domains.extend((!checks.is_empty()).then_some((position, checks)));
            }
        }
        let places = if table.is_partition() { self.places(table, &self.cell.catalog())? } else { vec![] };
        Ok(Checks { constraints: self.compile_constraints(table)?, domains, places })
    }

    fn compile_constraints(&self, table: &TableDef) -> Result<Vec<Check>, SqlError> {
        let mut checks = vec![];
        if !table.constraints.iter().any(|constraint| matches!(constraint.kind, ConstraintKind::Check(_))) {
            return Ok(checks);
        }
        let state = self.context.state();
        let schema = DFSchema::try_from(table.arrow_schema().as_ref().clone()).map_err(datafusion_error)?;
        for constraint in &table.constraints {
            if let ConstraintKind::Check(sql) = &constraint.kind {
                let expr = row_expressions::check(&state, sql, &schema)?;
                let ty = expr.data_type(schema.as_arrow()).map_err(datafusion_error)?;
                if ty != arrow::datatypes::DataType::Boolean {
                    return Err(SqlError::new("42804", "argument of CHECK must be type boolean"));
                }
                checks.push(Check { name: constraint.name.clone(), expr });
            }
        }
        Ok(checks)
    }
}

/// What an INSERT says beside its rows.
struct Put {
    relation: ChangedRelation,
    alias: Option<Ident>,
    on: Option<OnInsert>,
    returning: Option<Vec<SelectItem>>,
}
