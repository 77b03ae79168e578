//! Runs a [`RowChange`]: finds and locks the rows, takes each through its triggers and checks, and computes RETURNING.

use std::ops::Range;

use foldhash::HashSet;
use quire_binder::tree::{Action, CheckKind};
use quire_client::IfLocked;
use quire_kit::cancel;
use quire_table::permits::Purpose;
use quire_types::LockMode;
use smallvec::SmallVec;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::base::row_value::RowValue;
use crate::base::value_rows::ValueRows;
use crate::dml::batches::found_rows::QueryProgress;
use crate::dml::batches::table_writer::PILED_STATEMENT_BYTES_MAX;
use crate::dml::change_errors::{merged_twice, modified_by_trigger};
use crate::dml::constraints::row_checks::check_failed;
use crate::dml::new_ids::NewIds;
use crate::dml::query_rows::{as_batch, stored_types};
use crate::dml::row_expressions::value_of;
use crate::dml::rows::prepared_table::{PreparedTable, assign};
use crate::dml::rows::row_change::{RowChange, RowSource, Step};
use crate::dml::rows::row_writer::{OldRow, RowWriter, operation_of};
use crate::dml::rules::unique_key::update_lock_mode;
use crate::dml::triggers::firing::is_replica_session;
use crate::dml::write_context::WriteContext;
use crate::planner::statement_context::StatementContext;
use crate::program::prepared_query::Inputs;
use crate::transaction::locks::row_locks::{FoundKeys, FoundRows, concurrent};
use crate::transaction::pending_write::Writes;
use crate::transaction::row_events::Operation;
use crate::transaction::row_keys::KeyParts;
use crate::transaction::scope::Scope;
use crate::transaction::state::Transaction;

/// The outcome of an attempt to run a DML statement row by row, without Arrow batches.
pub(crate) enum RowOutcome {
    /// The DML statement is complete, with this number of affected rows and RETURNING's result.
    Done(u64, Option<ValueRows>),
    /// Nothing was written row by row, and the DML statement has to run over Arrow batches instead.
    UseBatchWriter(QueryProgress),
}

/// The state of one execution of a DML statement that writes its rows one by one.
pub(crate) struct RowExecution<'a> {
    pub(crate) plan: &'a RowChange,
    pub(crate) cx: &'a mut WriteContext,
    pub(crate) transaction: &'a mut Transaction,
    pub(crate) parameters: &'a [RowValue],
    /// The writer of the table or partition that has the current row.
    pub(crate) writer: RowWriter<'a>,
    /// The writers of the other tables, if the statement has turned to a partition.
    pub(super) other_writers: Vec<RowWriter<'a>>,
    count: u64,
    /// The rows that RETURNING reads.
    shown: ValueRows,
}

/// The ids and keys of the rows of one table that a statement has found and has to lock in one mode.
pub(super) struct RowsToLock<'t> {
    table: &'t PreparedTable,
    ids: SmallVec<u64, 2>,
    parts: KeyParts,
    pub(super) mode: LockMode,
}

impl<'t> RowsToLock<'t> {
    pub(super) fn new(table: &'t PreparedTable, mode: LockMode) -> RowsToLock<'t> {
        RowsToLock { table, ids: SmallVec::new(), parts: KeyParts::new(), mode }
    }

    pub(super) fn add(&mut self, (id, row): OldRow<'_>) {
        self.ids.push(id);
        self.parts.extend(self.table.row_key.iter().flat_map(|key| &key.key().positions).map(|position| row[*position].clone()));
    }

    pub(super) fn found(&self) -> FoundRows<'_> {
        let keys = self.table.row_key.as_deref().map_or(FoundKeys::None, |key| FoundKeys::Values(&key.of_rows, &self.parts));
        FoundRows { table: &self.table.def, ids: &self.ids, keys }
    }

    /// Locks the rows, which were found in the snapshot of `scope`. Returns whether no other transaction has changed them since.
    pub(super) async fn lock(&self, scope: &Scope, cx: &StatementContext, transaction: &Transaction) -> Result<bool, SqlError> {
        transaction.check_visible(self.table.def.id, &self.ids)?;
        Ok(scope.lock_or_find_changed(&self.found(), self.mode, IfLocked::Wait, &cx.engine.source).await?.is_empty())
    }
}

impl RowChange {
    /// Runs the DML statement row by row on the context's current snapshot. The caller must keep the ids of the transaction's own rows in
    /// the table stable meanwhile.
    pub(crate) async fn run(
        &self,
        cx: &mut WriteContext,
        transaction: &mut Transaction,
        inputs: Inputs<'_>,
    ) -> Result<RowOutcome, SqlError> {
        let (scope, def, what) = (cx.cell.get(), &self.table.def, self.change.command());
        if !self.may_run(cx, &scope) {
            return Ok(RowOutcome::UseBatchWriter(QueryProgress::NotRun));
        }
        cx.cell.permits.table(def, Purpose::Write, &scope.catalog)?;
        if def.schema != TEMP_SCHEMA {
            transaction.check_writable(what)?;
            scope.lock_table(def.id, LockMode::RowExclusive).await?;
            transaction.check_replica_identity(def, &self.operations)?;
        }
        if let (Some(partitions), None, Some(query)) = (&self.partitions, &self.upsert, self.query()) {
            let run = RowExecution::new(self, cx, transaction, inputs.parameters, &scope);
            return Box::pin(run.change_partitions(partitions, query, inputs)).await;
        }
        let Some(found) = self.source_rows(cx, transaction, inputs).await? else {
            return Ok(RowOutcome::UseBatchWriter(QueryProgress::NeedsPlan));
        };
        let has_many_rows = found.len() > 1 && found.len() > self.rows_max();
        // The batch writer has its setup time for each partition.
        let tables = if has_many_rows && def.is_partitioned() { self.partitions_reached(cx, &found)? } else { 1 };
        let is_large = has_many_rows && found.len() > self.rows_max() * tables
            || found.values().iter().map(RowValue::heap_bytes).sum::<usize>() > PILED_STATEMENT_BYTES_MAX * tables;
        if is_large || !self.lock(&found, &scope, cx, transaction).await? {
            return self.hand_to_batch_writer(&found, &scope);
        }
        let new_ids = self.is_positioned.then(|| NewIds::from_now(def.id, transaction));
        let mut run = RowExecution::new(self, cx, transaction, inputs.parameters, &scope);
        run.writer.drawn = &self.drawn;
        match (&self.upsert, &self.partitions, &self.steps[0].0) {
            (Some(upsert), None, Step::Insert(given)) => Box::pin(run.upsert_all(upsert, given, &found)).await?,
            (Some(upsert), Some(partitions), Step::Insert(given)) => {
                Box::pin(run.upsert_in_partitions(upsert, partitions, given, &found)).await?;
            }
            (None, _, Step::Insert(given)) if def.is_partitioned() => Box::pin(run.route_all(given, &found)).await?,
            _ => run.change_all(&found).await?,
        }
        let outcome = run.finish().await?;
        if let Some(new_ids) = new_ids.filter(|_| run.count == 1) {
            new_ids.record_successor(self.old_row(found.row(0)).0, matches!(self.change.action, Action::Update(_)), run.transaction);
        }
        Ok(outcome)
    }

    fn may_run(&self, cx: &StatementContext, scope: &Scope) -> bool {
        // A replica's changes have other triggers and no foreign keys.
        let may_differ = !scope.catalog.triggers.is_empty() || !self.table.effects.is_empty() || self.table.def.is_partitioned();
        !(may_differ && is_replica_session(cx)) && cx.applied.as_ref().is_none_or(|set| set.row_programs)
    }

    async fn source_rows(
        &self,
        cx: &mut StatementContext,
        transaction: &mut Transaction,
        inputs: Inputs<'_>,
    ) -> Result<Option<ValueRows>, SqlError> {
        let rows = match &self.source {
            RowSource::Query(query) => return query.try_values(cx, transaction, inputs).await,
            RowSource::Values(rows) => rows,
        };
        let (mut all, mut values) = (ValueRows::new(rows[0].len()), Vec::with_capacity(rows[0].len()));
        for row in rows {
            for expr in row {
                values.push(value_of(expr, cx, transaction, &[], inputs.parameters).await?);
            }
            all.push(values.drain(..));
        }
        Ok(Some(all))
    }

    fn hand_to_batch_writer(&self, found: &ValueRows, scope: &Scope) -> Result<RowOutcome, SqlError> {
        let types = match &self.change.action {
            Action::Insert(insert, _) => Some(insert.columns.iter().map(|position| self.table.def.columns[*position].ty).collect()),
            _ => self.query().and_then(|query| stored_types(query.columns(), &scope.catalog)),
        };
        let types = types.ok_or_else(|| SqlError::internal("a column of a prepared change has lost its type"))?;
        Ok(RowOutcome::UseBatchWriter(QueryProgress::Rows(as_batch(found, types)?)))
    }

    #[inline]
    fn is_merge(&self) -> bool {
        matches!(self.change.action, Action::Merge(_))
    }

    /// Returns the action for a source row, or `None` if no MERGE clause applies.
    #[inline]
    pub(super) fn step_for(&self, row: &[RowValue]) -> Option<&(Step, Range<usize>)> {
        self.steps.get(if self.is_merge() { row[1 + self.table.all_columns.len()].as_int()? as usize } else { 0 })
    }

    /// Extracts the target table's row id and columns from an input row of an UPDATE, DELETE or MERGE.
    #[inline]
    fn old_row<'r>(&self, row: &'r [RowValue]) -> OldRow<'r> {
        (row[0].as_int().unwrap_or_default() as u64, &row[1..=self.table.all_columns.len()])
    }

    fn lock_mode(&self, row: &[RowValue]) -> Option<LockMode> {
        match self.step_for(row)? {
            (Step::Update(set), values) => {
                let changes = |index: usize, position: usize| !row[values.start + index].is_identical(&row[1 + position]);
                Some(update_lock_mode(&self.table.def, set.iter().copied(), changes))
            }
            (Step::Delete, _) => Some(LockMode::Delete),
            (Step::Insert(_) | Step::Nothing, _) => None,
        }
    }

    /// Locks the rows that the statement changes. Returns false if a row was changed concurrently, so that the statement has to find its
    /// new version.
    async fn lock(&self, found: &ValueRows, scope: &Scope, cx: &StatementContext, transaction: &Transaction) -> Result<bool, SqlError> {
        if found.is_empty() {
            scope.note_read(self.table.def.id);
        }
        for mode in [LockMode::Update, LockMode::Delete] {
            if let Some(rows) = self.rows_to_lock(&self.table, found, mode)
                && !rows.lock(scope, cx, transaction).await?
            {
                return self.restart_if_needed(scope).map(|()| false);
            }
        }
        Ok(true)
    }

    /// Returns the found rows of a table that the statement locks in `mode`, if there are any.
    pub(super) fn rows_to_lock<'t>(&self, table: &'t PreparedTable, found: &ValueRows, mode: LockMode) -> Option<RowsToLock<'t>> {
        let mut rows = RowsToLock::new(table, mode);
        found.iter().filter(|row| self.lock_mode(row) == Some(mode)).for_each(|row| rows.add(self.old_row(row)));
        (!rows.ids.is_empty()).then_some(rows)
    }

    /// Restarts a statement that has found a concurrently changed row, unless the batch writer has to find the row's new version.
    pub(super) fn restart_if_needed(&self, scope: &Scope) -> Result<(), SqlError> {
        // Restarting a statement that finds its row by key is equivalent to following the row to its new version.
        let restarts = self.is_merge() || self.query().is_some_and(|query| query.keyed_row().is_some());
        if restarts { Err(scope.locks.restart(concurrent("update"))) } else { Ok(()) }
    }
}

impl<'a> RowExecution<'a> {
    #[inline]
    fn new(
        plan: &'a RowChange,
        cx: &'a mut WriteContext,
        transaction: &'a mut Transaction,
        parameters: &'a [RowValue],
        scope: &'a Scope,
    ) -> RowExecution<'a> {
        let shown = ValueRows::new(plan.returning.as_ref().map_or(0, |(_, joined)| plan.table.def.columns.len() + joined + 1));
        let writer = RowWriter::new(cx, &plan.table, plan.change.command(), scope, plan.triggers.clone());
        RowExecution { plan, cx, transaction, parameters, writer, other_writers: vec![], count: 0, shown }
    }

    pub(super) async fn change_all(&mut self, found: &ValueRows) -> Result<(), SqlError> {
        let (plan, mut replaced) = (self.plan, None::<HashSet<u64>>);
        let before_triggers = plan.trigger_access.map(|_| self.transaction.own().clone());
        for at in 0..found.len() {
            cancel::check()?;
            let row = found.row(at);
            let (set, values) = match plan.step_for(row) {
                None | Some((Step::Nothing, _)) => continue,
                Some((Step::Insert(given), values)) => {
                    if let Some(new) = self.new_row(given, &row[values.clone()]).await? {
                        self.insert(new).await?;
                    }
                    continue;
                }
                Some((Step::Update(set), values)) => (Some(set), &row[values.clone()]),
                Some((Step::Delete, _)) => (None, &row[..0]),
            };
            let (id, old) = plan.old_row(row);
            if plan.is_merge() {
                self.enforce(if set.is_some() { CheckKind::MergeUpdate } else { CheckKind::MergeDelete }, old).await?;
            }
            if !self.is_first_change(id, replaced.as_ref(), before_triggers.as_ref())? {
                continue;
            }
            let new = set.map(|set| {
                let mut new = old.to_vec();
                assign(&mut new, set, values);
                new
            });
            let joined = &row[row.len() - plan.returning.as_ref().map_or(0, |(_, joined)| *joined)..];
            if self.replace((id, old), new, joined).await? && at + 1 < found.len() {
                replaced.get_or_insert_default().insert(id);
            }
        }
        Ok(())
    }

    /// Whether the statement has not changed the row yet. A join may find a row several times, or another part may have changed it. Only
    /// the first change counts, and a MERGE fails on a second.
    fn is_first_change(&self, id: u64, replaced: Option<&HashSet<u64>>, before_triggers: Option<&Writes>) -> Result<bool, SqlError> {
        let is_changed = replaced.is_some_and(|replaced| replaced.contains(&id))
            || before_triggers.unwrap_or(self.transaction.own()).has_deleted(self.writer.table.def.id, id);
        if is_changed && self.plan.is_merge() { Err(merged_twice()) } else { Ok(!is_changed) }
    }

    /// Builds a new row with its defaults, fires its BEFORE triggers and checks it. Returns `None` if a trigger skips the row.
    pub(super) async fn new_row(&mut self, given: &[usize], values: &[RowValue]) -> Result<Option<Vec<RowValue>>, SqlError> {
        let mut row = self.plan.table.with_defaults(self.cx, self.transaction, given, values).await?;
        if self.writer.has_before_triggers(Operation::Insert)
            && !Box::pin(self.writer.fire_before(self.cx, self.transaction, None, Some(&mut row))).await?
        {
            return Ok(None);
        }
        self.plan.table.generate(self.cx, self.transaction, &mut row).await?;
        self.check_new(&row).await?;
        Ok(Some(row))
    }

    /// Checks a new row against the policies and the constraints on its values.
    pub(super) async fn check_new(&mut self, row: &[RowValue]) -> Result<(), SqlError> {
        self.enforce(CheckKind::Inserted, row).await?;
        self.writer.table.check(self.cx, self.transaction, row).await
    }

    pub(crate) async fn insert(&mut self, row: Vec<RowValue>) -> Result<(), SqlError> {
        self.enforce(CheckKind::View, &row).await?;
        self.record_result(&row, &[], false);
        self.writer.write(self.cx, self.transaction, None, Some(row))?;
        // The next row's trigger could remove a duplicate.
        if self.plan.checks_each_key() {
            self.writer.check_keys(self.cx, self.transaction).await?;
        }
        Ok(())
    }

    /// Updates or deletes a locked row. Returns false if a trigger skips the row.
    pub(crate) async fn replace(
        &mut self,
        (id, old): OldRow<'_>,
        mut new: Option<Vec<RowValue>>,
        joined: &[RowValue],
    ) -> Result<bool, SqlError> {
        let (table, operation) = (self.writer.table, operation_of(true, new.is_some()));
        if self.writer.has_before_triggers(operation) {
            new.iter_mut().for_each(|new| table.clear_generated(new));
            // PostgreSQL fetches the row for a BEFORE trigger with one message, whatever the operation.
            self.check_unmodified(id, "updated")?;
            if !Box::pin(self.writer.fire_before(self.cx, self.transaction, Some(old), new.as_mut())).await? {
                return Ok(false);
            }
        }
        if let Some(new) = &mut new {
            table.generate(self.cx, self.transaction, new).await?;
            self.enforce(CheckKind::Updated, new).await?;
            table.check(self.cx, self.transaction, new).await?;
            self.enforce(CheckKind::View, new).await?;
        }
        self.check_unmodified(
            id,
            if self.plan.is_merge() {
                "updated or deleted"
            } else if new.is_some() {
                "updated"
            } else {
                "deleted"
            },
        )?;
        self.record_result(new.as_deref().unwrap_or(old), joined, new.is_none() || self.plan.upsert.is_some());
        self.writer.write(self.cx, self.transaction, Some((id, old)), new).map(|()| true)
    }

    /// Fails with 27000 if a trigger or a function of the statement has already changed the row.
    fn check_unmodified(&self, id: u64, verb: &str) -> Result<(), SqlError> {
        if self.transaction.own().has_deleted(self.writer.table.def.id, id) { Err(modified_by_trigger(verb)) } else { Ok(()) }
    }

    /// Fails unless a row passes the policies or CHECK OPTIONs of one kind.
    pub(crate) async fn enforce(&mut self, kind: CheckKind, row: &[RowValue]) -> Result<(), SqlError> {
        let RowChange { change, checks, table, .. } = self.plan;
        for (check, condition) in change.checks.iter().zip(checks) {
            if check.kind == kind && !Box::pin(condition.value(self.cx, self.transaction, row, self.parameters)).await?.is_true() {
                return Err(check_failed(self.cx, &table.def, check, &table.batch(row, &table.nullable_schema)?, 0));
            }
        }
        Ok(())
    }

    /// Counts a row, and keeps it for RETURNING.
    pub(super) fn record_result(&mut self, row: &[RowValue], joined: &[RowValue], has_xmax: bool) {
        self.count += 1;
        if self.plan.returning.is_some() {
            self.shown.push(row.iter().chain(joined).cloned().chain([RowValue::Int(has_xmax.into())]));
        }
    }

    pub(super) async fn finish(&mut self) -> Result<RowOutcome, SqlError> {
        self.writer.check_keys(self.cx, self.transaction).await?;
        let mut returned = None;
        if let Some((exprs, _)) = &self.plan.returning {
            let (rows, mut values) = (returned.insert(ValueRows::new(exprs.len())), Vec::with_capacity(exprs.len()));
            for at in 0..self.shown.len() {
                for expr in exprs {
                    values.push(expr.value(self.cx, self.transaction, self.shown.row(at), self.parameters).await?);
                }
                rows.push(values.drain(..));
            }
        }
        if self.writer.has_end_work() {
            Box::pin(self.writer.end(self.cx, self.transaction, &self.plan.operations)).await?;
        }
        Ok(RowOutcome::Done(self.count, returned))
    }
}
