//! UPDATE and DELETE: a query finds the rows and computes the new ones, the transaction takes note of both.
//!
//! The planner never sees the statement, only a SELECT over the target with its row ids: every shape of WHERE, FROM and subquery that a query
//! may have works by construction, and no filter can be lost on the way.

use std::ops::ControlFlow;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanArray};
use arrow::datatypes::{Int64Type, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::error::DataFusionError;
use datafusion::sql::sqlparser::ast::{
    Assignment, Delete, Expr, FromTable, Ident, Query, SelectItem, Statement, TableFactor, TableWithJoins, Update, UpdateTableFromKind,
    With,
};
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use quire_types::{LockMode, PolicyCommand, ROW_ID_FIELD, TableDef};
use quire_walk::visit_expressions_mut;

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::base::result::{OutputColumn, WireType};
use crate::dml::change_start::{Intent, WriteMode};
use crate::dml::generated_columns::StoredColumns;
use crate::dml::newer_versions::NewerVersions;
use crate::dml::point_statements::RowsByKey;
use crate::dml::policy_checks::{Checked, PolicyChecks};
use crate::dml::returning::{Replaced, Returning, Written};
use crate::dml::returning_from::relations;
use crate::dml::set_clause::{apart, assigned};
use crate::dml::table_change::{ChangedRows, TableChange};
use crate::dml::table_writer::same;
use crate::dml::triggers::chosen;
use crate::names::planner_schema::{PlannerSchema, ViewRows};
use crate::names::resolver::Resolver;
use crate::names::updatable_views::{ChangedRelation, ChangedView};
use crate::planner::changed_views::{own_name, rows_of_view};
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::syntax::ast::{call, has_subquery, number};
use crate::syntax::current_of::{CURRENT_OF, cursor_in};
use crate::syntax::identifiers::fold;
use crate::syntax::tokens_only::is_only;
use crate::syntax::user_calls::calls_function;
use crate::syntax::{bound_parameters, queries};
use crate::transaction::pending_write::slices;
use crate::transaction::row_events::Operation;
use crate::transaction::state::Transaction;
use crate::values::{self, Home};

/// A statement that deletes rows of one table and, for an UPDATE, puts others in their place.
pub(crate) struct RowChange {
    table: Arc<TableDef>,
    /// What the statement calls the table.
    alias: Ident,
    /// Row id, the table's columns, then values for `set`: one for each, or a row for several.
    query: Box<Query>,
    /// What the query would find, when that is rows by a key, and the values of `set`.
    row: Option<(RowsByKey, Vec<Expr>)>,
    /// Positions of the columns that an UPDATE sets; `None` for a DELETE.
    set: Option<Vec<usize>>,
    returning: Option<Vec<SelectItem>>,
    /// Where the query has the columns of FROM's or USING's relations, when RETURNING may name them.
    joined_at: Option<usize>,
    /// It is a user's, whom policies may stop: no foreign key's.
    is_users: bool,
    /// By which the statement names the table.
    view: Option<Arc<ChangedView>>,
    /// The mode of the change of a table above, if this is a part of one.
    whole: Option<WriteMode>,
}

impl RowChange {
    /// Deletes the rows that a query over the target and `others` finds, or sets columns of them.
    pub(crate) fn of_rows(
        target: Target,
        others: Vec<TableWithJoins>,
        selection: Option<Expr>,
        set: Option<Vec<usize>>,
        values: Vec<Expr>,
    ) -> RowChange {
        let (query, joined_at) = target.query(others, selection, values, false);
        let Target { def: table, alias, .. } = target;
        RowChange { table, alias, query, row: None, set, returning: None, joined_at, is_users: false, view: None, whole: None }
    }

    /// The table that changes.
    pub(crate) fn table(&self) -> &Arc<TableDef> {
        &self.table
    }

    /// The query, for parameters' types and EXPLAIN.
    pub(crate) fn into_query(self) -> Statement {
        Statement::Query(self.query)
    }

    /// Positions of the columns that an UPDATE sets.
    pub(crate) fn set(&self) -> Option<&[usize]> {
        self.set.as_deref()
    }

    /// As a part of a change of a table above, whose policies and statement triggers count.
    pub(crate) fn of_part(self, whole: WriteMode) -> RowChange {
        RowChange { is_users: false, whole: Some(whole), ..self }
    }

    /// With queries that the statement reads by name.
    pub(crate) fn with(mut self, with: Option<With>) -> RowChange {
        if with.is_some() {
            self.row = None;
            self.query.with = with;
        }
        self
    }
}

impl StatementContext {
    /// What an UPDATE does, at the current scope.
    pub(crate) fn plan_update(&self, update: Update) -> Result<RowChange, SqlError> {
        let target = self.target(update.table.clone(), PolicyCommand::Update)?;
        self.plan_update_of(target, update)
    }

    /// Likewise, of a table that is given.
    pub(crate) fn plan_update_of(&self, target: Target, update: Update) -> Result<RowChange, SqlError> {
        let Update { assignments, from, selection, returning, output, or, order_by, limit, .. } = update;
        if output.is_some() || or.is_some() || !order_by.is_empty() || limit.is_some() {
            return Err(SqlError::syntax("UPDATE has a clause that Postgres has not"));
        }
        let others = match from {
            None => vec![],
            Some(UpdateTableFromKind::AfterSet(tables)) => tables,
            Some(UpdateTableFromKind::BeforeSet(_)) => return Err(SqlError::syntax("syntax error at or near \"FROM\"")),
        };
        let (set, values) = target.assigned(assignments)?;
        let selection = selection.map(|condition| target.at_cursor(condition));
        let row = target.row(&others, selection.as_ref(), &values);
        let joins = returning.is_some() && !others.is_empty();
        let (query, joined_at) = target.query(others, selection, values, joins);
        let Target { def: table, alias, view, .. } = target;
        Ok(RowChange { table, alias, query, row, set: Some(set), returning, joined_at, is_users: true, view, whole: None })
    }

    /// What a DELETE does, at the current scope.
    pub(crate) fn plan_delete(&self, delete: Delete) -> Result<RowChange, SqlError> {
        let target = self.deleted_from(&delete)?;
        self.plan_delete_of(target, delete)
    }

    /// The table that a DELETE names.
    pub(crate) fn deleted_from(&self, delete: &Delete) -> Result<Target, SqlError> {
        match &delete.from {
            FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from) if from.len() == 1 => {
                self.target(from[0].clone(), PolicyCommand::Delete)
            }
            _ => Err(SqlError::syntax("DELETE is from one table")),
        }
    }

    /// What a DELETE does of a table that is given.
    pub(crate) fn plan_delete_of(&self, target: Target, delete: Delete) -> Result<RowChange, SqlError> {
        let Delete { tables, using, selection, returning, output, order_by, limit, .. } = delete;
        if !tables.is_empty() || output.is_some() || !order_by.is_empty() || limit.is_some() {
            return Err(SqlError::syntax("DELETE has a clause that Postgres has not"));
        }
        let others = using.unwrap_or_default();
        let selection = selection.map(|condition| target.at_cursor(condition));
        let row = target.row(&others, selection.as_ref(), &[]);
        let joins = returning.is_some() && !others.is_empty();
        let (query, joined_at) = target.query(others, selection, vec![], joins);
        let Target { def: table, alias, view, .. } = target;
        Ok(RowChange { table, alias, query, row, set: None, returning, joined_at, is_users: true, view, whole: None })
    }

    /// What a statement changes, with those of its rows that policies leave to it.
    pub(crate) fn target(&self, table: TableWithJoins, command: PolicyCommand) -> Result<Target, SqlError> {
        let only = is_only(&table.relation);
        let TableWithJoins { relation: TableFactor::Table { name, alias, .. }, joins } = table else {
            return Err(SqlError::syntax("a table's name is expected"));
        };
        if !joins.is_empty() {
            return Err(SqlError::syntax("a join cannot be changed; use FROM or USING"));
        }
        let path = self.search_path();
        let catalog = self.cell.get().catalog;
        let ChangedRelation { table, view } = Resolver { catalog: &catalog, search_path: &path }.changed_relation(&name, command)?;
        if view.is_some() && !table.stands_alone() {
            return Err(SqlError::unsupported("a change through a view of a table that shows rows of others"));
        }
        let of_view = || view.as_ref().map(|view| Ident::with_quote('"', &view.def.name));
        let alias = alias.map(|alias| alias.name).or_else(of_view);
        Ok(self.found_for(Target { only, ..self.target_of(table, alias).through(view) }, command))
    }

    /// A table as what a statement changes: the rows that it has itself.
    pub(crate) fn target_of(&self, def: Arc<TableDef>, alias: Option<Ident>) -> Target {
        let schema = self.cell.get().catalog.schemas.get(&def.schema).map(|s| s.name.clone()).unwrap_or_default();
        let alias = alias.unwrap_or_else(|| Ident::with_quote('"', &def.name));
        Target { def, schema, alias, only: true, found_for: vec![], view: None }
    }

    /// The target with those of its rows that policies leave to the session's role for a command, and for SELECT where the statement reads them.
    pub(crate) fn found_for(&self, target: Target, command: PolicyCommand) -> Target {
        if target.view.is_some() {
            // The view reads the rows, too.
            return Target { found_for: vec![PolicyCommand::Select, command], ..target };
        }
        if !self.cell.is_restricted(&target.def) {
            return target;
        }
        let selects = self.selects_from(target.def.id).then_some(PolicyCommand::Select);
        Target { found_for: selects.into_iter().chain([command]).collect(), ..target }
    }

    /// Finds the rows, and records what becomes of them.
    pub(crate) async fn change_rows(&mut self, change: RowChange, transaction: &mut Transaction) -> Result<Written, SqlError> {
        let RowChange { table, alias, query, row, set, returning, joined_at, is_users, view, whole } = change;
        // What does not plan here is told so by the planner, with its place in the text.
        let certified = self.cell.get().reads.is_some();
        let row = row
            .filter(|(_, values)| !certified && !values.iter().any(calls_function))
            .and_then(|(row, values)| Some((row, self.over_table(&table, &values).ok()?)));
        // To run a statement by a unique key again comes to the same, and takes no plan.
        let follows_rows = view.is_none() && !transaction.is_repeatable() && !row.as_ref().is_some_and(|(row, _)| row.unique);
        let newer = follows_rows.then(|| NewerVersions::new(query.clone(), alias.clone(), self.cell.get()));
        let mut joined = vec![];
        let found = match row {
            Some((row, values)) => {
                let found = self.found_rows(&table, &row, &values).await?;
                stream::iter(found.into_iter().map(Ok)).boxed()
            }
            None => {
                let planned = query::plan(&self.context, Statement::Query(query)).await?;
                if let Some(first) = joined_at {
                    joined = relations(planned.plan.schema(), first);
                }
                let (plan, found) = self.start(&planned, transaction).await?;
                self.work.plan = Some(plan);
                found.boxed()
            }
        };
        let shown = view.as_ref().map_or(&table, |view| &view.shown).clone();
        let replaced = Replaced::All(set.is_none());
        let returning = returning.map(|items| Returning { table: shown, alias, items, joined, replaced });
        if let Some(view) = view.as_ref().filter(|view| view.is_triggered) {
            return self.change_instead(view, set.as_deref(), found, returning, transaction).await;
        }
        let policies = match set {
            Some(_) if is_users => self.policy_checks((&table, view.as_deref()), PolicyCommand::Update, Checked::New).await?,
            _ => None,
        };
        self.change_found(&table, set.as_deref(), found, Around { returning, policies, view, whole, newer }, transaction).await
    }

    /// Deletes the rows that were found (row ids, the table's columns, values), or sets these columns of them to the values.
    pub(crate) async fn change_found(
        &mut self,
        table: &Arc<TableDef>,
        set: Option<&[usize]>,
        mut found: BoxStream<'static, Result<RecordBatch, DataFusionError>>,
        Around { returning, policies, view, whole, mut newer }: Around,
        transaction: &mut Transaction,
    ) -> Result<Written, SqlError> {
        let (what, operation) = if set.is_some() { ("UPDATE", Operation::Update) } else { ("DELETE", Operation::Delete) };
        let (parts, operations) = (std::slice::from_ref(table), [operation]);
        let intent = Intent { what, table, parts, operations: &operations, set: set.unwrap_or_default(), finds_rows: true };
        let begun = self.begin_change(&intent, whole, transaction).await?;
        let mut change = self.table_change(&intent, begun, transaction).await?;
        let changed = set.map(|set| self.changed_columns(table, set)).transpose()?;
        let schema = table.arrow_schema_nullable();
        let (mut count, mut shown) = (0, vec![]);
        change.locks_as_found = true;
        loop {
            let Some(batch) = found.next().await else {
                let Some(newer) = &mut newer else { break };
                let Some(again) = Box::pin(self.find_newer_versions(change.target(), newer, transaction)).await? else { break };
                found = again.boxed();
                continue;
            };
            let batch = batch.map_err(datafusion_error)?;
            let keeps_keys = changed.as_ref().map_or(Ok(false), |changed| changed.keeps_keys(&batch))?;
            let mode = if keeps_keys { LockMode::Update } else { LockMode::Delete };
            let batch = self.lock_batch(change.target(), (batch, mode), newer.as_mut(), transaction).await?;
            for batch in slices(batch, change.rows_at_once()) {
                let mut batch = taken(&batch, operation, &mut change, transaction)?;
                if batch.num_rows() == 0 {
                    continue;
                }
                let before = table_rows(&schema, batch.columns()[1..=table.columns.len()].to_vec())?;
                let after = changed.as_ref().map(|changed| changed.replaced(&batch)).transpose()?;
                let (rows, stays) =
                    self.before_change(&mut change, ChangedRows { ids: row_ids(&batch, 0), before, after }, transaction).await?;
                if let Some(stays) = stays {
                    batch = chosen(&batch, &stays)?;
                }
                if let Some(after) = &rows.after {
                    self.check_policies(policies.as_ref(), after).await?;
                }
                let rows = self.write_changed(&mut change, rows, transaction).await?;
                if rows.num_rows() == 0 {
                    continue;
                }
                count += rows.num_rows() as u64;
                if changed.is_some() {
                    self.check_options(view.as_deref(), &rows).await?;
                }
                if let Some(returning) = &returning {
                    let rows = returning.shown(&self.as_shown(view.as_deref(), &rows).await?, &batch)?;
                    self.engine.held_rows.push(&mut shown, rows)?;
                }
            }
        }
        self.end_change(change, &operations, transaction).await?;
        Ok(Written { what, count, returning: returning.map(|returning| (returning, shown)) })
    }

    /// RETURNING of a statement that changes rows, before it has run.
    pub(crate) async fn change_returning(&self, change: RowChange, parameters: &[WireType]) -> Result<Option<Returning>, SqlError> {
        let RowChange { table, alias, query, returning, joined_at, view, .. } = change;
        let Some(items) = returning else { return Ok(None) };
        let joined = match joined_at {
            Some(first) => {
                let query = bound_parameters::with_nulls(Statement::Query(query), parameters);
                relations(query::plan(&self.context, query).await?.plan.schema(), first)
            }
            None => vec![],
        };
        let table = view.map_or(table, |view| view.shown.clone());
        Ok(Some(Returning { table, alias, items, joined, replaced: Replaced::All(false) }))
    }

    /// The columns of a statement that changes rows; `None` without RETURNING.
    pub(crate) async fn change_columns(
        &self,
        change: RowChange,
        parameters: &[WireType],
    ) -> Result<Option<Arc<Vec<OutputColumn>>>, SqlError> {
        match self.change_returning(change, parameters).await? {
            Some(returning) => self.returning_columns(returning, parameters).await.map(Some),
            None => Ok(None),
        }
    }

    /// How an UPDATE that sets these columns makes a row's new version.
    pub(crate) fn changed_columns(&self, table: &Arc<TableDef>, set: &[usize]) -> Result<ChangedColumns, SqlError> {
        let schema = table.arrow_schema_nullable();
        Ok(ChangedColumns {
            table: table.clone(),
            schema,
            set: set.to_vec(),
            stored: self.stored_columns(table)?,
            home: self.statement_home(),
        })
    }
}

/// The found rows that the statement has not changed yet. A join may find a row several times: as in Postgres, one of the matches counts.
fn taken(found: &RecordBatch, operation: Operation, change: &mut TableChange, transaction: &Transaction) -> Result<RecordBatch, SqlError> {
    let first = row_ids(found, 0).into_iter().map(|id| change.take(id, operation, transaction).map(Some));
    chosen(found, &first.collect::<Result<BooleanArray, _>>()?)
}

/// A column of row ids, or of other numbers that are not negative.
pub(crate) fn row_ids(found: &RecordBatch, column: usize) -> Vec<u64> {
    found.column(column).as_primitive::<Int64Type>().values().iter().map(|id| *id as u64).collect()
}

/// What a statement says of the rows that it changes.
#[derive(Default)]
pub(crate) struct Around {
    pub(crate) returning: Option<Returning>,
    /// What policies ask of new rows.
    pub(crate) policies: Option<PolicyChecks>,
    /// The view by which it names the table.
    pub(crate) view: Option<Arc<ChangedView>>,
    /// The mode of the statement, if the table is a part of the one that the statement names.
    pub(crate) whole: Option<WriteMode>,
    /// How to find the new versions of rows that others have changed. Without it such a row restarts the statement.
    pub(crate) newer: Option<NewerVersions>,
}

/// New versions of rows.
pub(crate) struct ChangedColumns {
    table: Arc<TableDef>,
    schema: SchemaRef,
    /// Positions of the columns that are set.
    set: Vec<usize>,
    /// Columns that are computed from the others.
    stored: StoredColumns,
    home: Home<'static>,
}

impl ChangedColumns {
    /// Positions of the columns that are set.
    pub(crate) fn set(&self) -> &[usize] {
        &self.set
    }

    /// Whether the new values leave every unique key of the found rows as it is.
    fn keeps_keys(&self, found: &RecordBatch) -> Result<bool, SqlError> {
        let table = &self.table;
        let is_unique = |position: usize| table.unique_keys().any(|(.., columns)| columns.contains(&table.columns[position].id));
        for (i, position) in self.set.iter().enumerate().filter(|(_, position)| is_unique(**position)) {
            let found = apart(found)?;
            let (old, new) = (found.column(1 + position), found.column(1 + table.columns.len() + i));
            // A value that does not cast is told so when it is assigned.
            if !arrow::compute::cast(new, old.data_type()).is_ok_and(|new| same(old, &new)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The table's rows with new values in the columns that are set. `found` is what [`Target::query`] gave.
    pub(crate) fn replaced(&self, found: &RecordBatch) -> Result<RecordBatch, SqlError> {
        let table = &self.table;
        let found = apart(found)?;
        let mut columns: Vec<ArrayRef> = found.columns()[1..=table.columns.len()].to_vec();
        let schema = found.schema();
        for (i, &position) in self.set.iter().enumerate() {
            let at = 1 + table.columns.len() + i;
            let (value, column) = (found.column(at).clone(), &table.columns[position]);
            columns[position] = values::coerce(value, schema.field(at), column, &table.name, &self.home)?;
        }
        self.stored.fill(table_rows(&self.schema, columns)?)
    }
}

/// The table that a statement changes.
pub(crate) struct Target {
    pub(crate) def: Arc<TableDef>,
    schema: String,
    pub(crate) alias: Ident,
    /// Without what it shows of others.
    only: bool,
    /// The commands for which policies choose its rows.
    found_for: Vec<PolicyCommand>,
    /// The view by which the statement names it.
    pub(crate) view: Option<Arc<ChangedView>>,
}

impl Target {
    /// Changed through a view.
    pub(crate) fn through(self, view: Option<Arc<ChangedView>>) -> Target {
        Target { view, ..self }
    }

    /// The columns that SET names, by position, and their new values.
    pub(crate) fn assigned(&self, assignments: Vec<Assignment>) -> Result<(Vec<usize>, Vec<Expr>), SqlError> {
        let Some(view) = &self.view else { return assigned(&self.def, &self.alias, assignments) };
        let (set, values) = assigned(&view.shown, &self.alias, assignments)?;
        Ok((view.places(&set, PolicyCommand::Update)?, values))
    }

    /// A condition; `CURRENT OF c` is one on the row ids.
    fn at_cursor(&self, mut condition: Expr) -> Expr {
        match cursor_in(&mut condition) {
            Some(cursor) => call(CURRENT_OF, vec![cursor.clone(), number(i64::from(self.def.id.0)), self.column(ROW_ID_FIELD)]),
            None => condition,
        }
    }

    /// Whether it is to be changed with rows of other tables.
    pub(crate) fn shows_others(&self) -> bool {
        !self.only && !self.def.stands_alone()
    }

    /// With all rows that the table shows.
    pub(crate) fn whole(self) -> Target {
        Target { only: false, ..self }
    }

    /// The rows by a key that a statement is about, if it says so, with the new values.
    fn row(&self, others: &[TableWithJoins], selection: Option<&Expr>, values: &[Expr]) -> Option<(RowsByKey, Vec<Expr>)> {
        let is_alone = others.is_empty() && self.found_for.is_empty() && self.view.is_none() && !self.shows_others();
        if !is_alone || values.iter().any(has_subquery) {
            return None;
        }
        let row = RowsByKey::named_by(selection?, &self.def, &self.alias)?;
        let values = values.iter().map(|value| self.unqualified(value)).collect();
        Some((row, values))
    }

    /// An expression over the table alone: its columns by their names.
    fn unqualified(&self, expr: &Expr) -> Expr {
        let mut expr = expr.clone();
        let _: ControlFlow<()> = visit_expressions_mut(&mut expr, |e| {
            if let Expr::CompoundIdentifier(parts) = e
                && let [relation, name] = parts.as_slice()
                && fold(relation) == fold(&self.alias)
            {
                *e = Expr::Identifier(name.clone());
            }
            ControlFlow::Continue(())
        });
        expr
    }

    /// The query that finds the rows: row id, columns, then values. With `joins` it gives every column of its relations as well; then also where
    /// those of `others` begin.
    fn query(&self, others: Vec<TableWithJoins>, condition: Option<Expr>, values: Vec<Expr>, joins: bool) -> (Box<Query>, Option<usize>) {
        let mut items = self.items(vec![], values);
        let mut joined_at = None;
        if joins {
            // Before them come the target's row id and columns, and those of a view.
            let of_view = self.view.as_ref().map_or(0, |view| view.shown.columns.len());
            joined_at = Some(items.len() + 1 + self.def.columns.len() + of_view);
            items.push(queries::all_columns());
        }
        let from = std::iter::once(self.relation()).chain(others).collect();
        (queries::select(items, from, condition), joined_at)
    }

    /// A column of it, as an expression.
    pub(crate) fn column(&self, name: &str) -> Expr {
        let name = match &self.view {
            Some(_) if name != ROW_ID_FIELD => own_name(name),
            _ => name.to_string(),
        };
        Expr::CompoundIdentifier(vec![self.alias.clone(), Ident::with_quote('"', name)])
    }

    /// What a query selects to change rows: row id and columns, with other values before and after them.
    pub(crate) fn items(&self, before: Vec<Expr>, after: Vec<Expr>) -> Vec<SelectItem> {
        let own = std::iter::once(ROW_ID_FIELD).chain(self.def.columns.iter().map(|c| c.name.as_str())).map(|name| self.column(name));
        let exprs = before.into_iter().chain(own).chain(after).enumerate();
        exprs.map(|(i, expr)| queries::item(expr, format!("quire:{i}"))).collect()
    }

    /// The table with its row ids, for FROM.
    pub(crate) fn relation(&self) -> TableWithJoins {
        match &self.view {
            Some(view) => rows_of_view(view, ViewRows::Found(self.found_for.clone()), self.alias.clone()),
            None => {
                let schema =
                    PlannerSchema::RowIds { schema: self.schema.clone(), only: self.only, system: false, commands: self.found_for.clone() };
                queries::table(schema.relation(&self.def.name), Some(self.alias.clone()))
            }
        }
    }
}

/// Rows of a table, under its nullable schema.
pub(crate) fn table_rows(schema: &SchemaRef, columns: Vec<ArrayRef>) -> Result<RecordBatch, SqlError> {
    RecordBatch::try_new(schema.clone(), columns).map_err(|e| SqlError::internal(e.to_string()))
}
