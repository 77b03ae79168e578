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
use crate::dml::batches::found_rows::{QueryProgress, as_batch, stored_types};
use crate::dml::batches::insert_batches::insert_batches;
use crate::dml::batches::partition_rows::{RoutedRows, route_to_partitions};
use crate::dml::batches::table_writer::PILED_STATEMENT_BYTES_MAX;
use crate::dml::change_errors::{merged_twice, modified_by_trigger};
use crate::dml::constraints::row_checks::check_failed;
use crate::dml::new_ids::NewIds;
use crate::dml::row_expressions::value_of;
use crate::dml::rows::prepared_table::{assign, prepared_table};
use crate::dml::rows::row_change::{RowChange, RowSource, Step};
use crate::dml::rows::row_writer::{OldRow, RowWriter, operation_of};
use crate::dml::rules::unique_key::update_lock_mode;
use crate::dml::statement_end::{begin_parts, end_parts};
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
    pub(crate) writer: RowWriter<'a>,
    count: u64,
    /// The rows that RETURNING reads.
    shown: ValueRows,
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
        }
        let Some(found) = self.source_rows(cx, transaction, inputs).await? else {
            return Ok(RowOutcome::UseBatchWriter(QueryProgress::NeedsPlan));
        };
        let is_large = found.len() > 1 && found.len() > self.rows_max()
            || found.values().iter().map(RowValue::heap_bytes).sum::<usize>() > PILED_STATEMENT_BYTES_MAX;
        if is_large || !self.lock(&found, &scope, cx, transaction).await? {
            return self.hand_to_batch_writer(&found, &scope);
        }
        let shown = ValueRows::new(self.returning.as_ref().map_or(0, |(_, joined)| def.columns.len() + joined + 1));
        let writer = RowWriter::new(cx, &self.table, what, &scope, self.triggers.clone());
        let new_ids = self.is_positioned.then(|| NewIds::from_now(def.id, transaction));
        let mut run = RowExecution { plan: self, cx, transaction, parameters: inputs.parameters, writer, count: 0, shown };
        run.writer.drawn = &self.drawn;
        match (&self.upsert, &self.steps[0].0) {
            (Some(upsert), Step::Insert(given)) => Box::pin(run.upsert_all(upsert, given, &found)).await?,
            (None, Step::Insert(given)) if def.is_partitioned() => Box::pin(run.route_all(given, &found)).await?,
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
    fn step_for(&self, row: &[RowValue]) -> Option<&(Step, Range<usize>)> {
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
            let rows: SmallVec<[OldRow<'_>; 1]> =
                found.iter().filter(|row| self.lock_mode(row) == Some(mode)).map(|row| self.old_row(row)).collect();
            if !rows.is_empty() && !self.lock_rows(&rows, mode, scope, cx, transaction).await? {
                // Restarting a statement that finds its row by key is equivalent to following the row to its new version.
                let restarts = self.is_merge() || self.query().is_some_and(|query| query.keyed_row().is_some());
                return if restarts { Err(scope.locks.restart(concurrent("update"))) } else { Ok(false) };
            }
        }
        Ok(true)
    }

    /// Locks rows that were found in a snapshot. Returns whether no other transaction has changed them since.
    pub(crate) async fn lock_rows(
        &self,
        rows: &[OldRow<'_>],
        mode: LockMode,
        scope: &Scope,
        cx: &StatementContext,
        transaction: &Transaction,
    ) -> Result<bool, SqlError> {
        let (table, key) = (&self.table.def, self.table.row_key.as_deref());
        let (mut ids, mut parts) = (SmallVec::<[u64; 2]>::new(), KeyParts::new());
        for (id, row) in rows {
            ids.push(*id);
            parts.extend(key.iter().flat_map(|key| &key.key().positions).map(|position| row[*position].clone()));
        }
        transaction.check_visible(table.id, &ids)?;
        let found = FoundRows { table, ids: &ids, keys: key.map_or(FoundKeys::None, |key| FoundKeys::Values(&key.of_rows, &parts)) };
        Ok(scope.lock_or_find_changed(&found, mode, IfLocked::Wait, &cx.engine.source).await?.is_empty())
    }
}

impl RowExecution<'_> {
    async fn change_all(&mut self, found: &ValueRows) -> Result<(), SqlError> {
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
            || before_triggers.unwrap_or(self.transaction.own()).has_deleted(self.plan.table.def.id, id);
        if is_changed && self.plan.is_merge() { Err(merged_twice()) } else { Ok(!is_changed) }
    }

    /// Builds a new row with its defaults, fires its BEFORE triggers and checks it. Returns `None` if a trigger skips the row.
    pub(super) async fn new_row(&mut self, given: &[usize], values: &[RowValue]) -> Result<Option<Vec<RowValue>>, SqlError> {
        let mut row = self.plan.table.complete(self.cx, self.transaction, given, values).await?;
        if self.writer.has_before_triggers(Operation::Insert)
            && !Box::pin(self.writer.fire_before(self.cx, self.transaction, None, Some(&mut row))).await?
        {
            return Ok(None);
        }
        self.enforce(CheckKind::Inserted, &row).await?;
        self.plan.table.check(self.cx, self.transaction, &row).await?;
        Ok(Some(row))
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
        let (table, operation) = (&self.plan.table, operation_of(true, new.is_some()));
        if let Some(new) = &mut new {
            table.generate(self.cx, self.transaction, new).await?;
        }
        if self.writer.has_before_triggers(operation) {
            // PostgreSQL fetches the row for a BEFORE trigger with one message, whatever the operation.
            self.check_unmodified(id, "updated")?;
            if !Box::pin(self.writer.fire_before(self.cx, self.transaction, Some(old), new.as_mut())).await? {
                return Ok(false);
            }
        }
        if let Some(new) = &new {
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
        if self.transaction.own().has_deleted(self.plan.table.def.id, id) { Err(modified_by_trigger(verb)) } else { Ok(()) }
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
    fn record_result(&mut self, row: &[RowValue], joined: &[RowValue], has_xmax: bool) {
        self.count += 1;
        if self.plan.returning.is_some() {
            self.shown.push(row.iter().chain(joined).cloned().chain([RowValue::Int(has_xmax.into())]));
        }
    }

    /// Inserts rows into the partitions of a table that has no triggers.
    async fn route_all(&mut self, given: &[usize], found: &ValueRows) -> Result<(), SqlError> {
        let (table, scope, mut values) = (&self.plan.table, self.writer.scope, vec![]);
        for at in 0..found.len() {
            let row = table.complete(self.cx, self.transaction, given, found.row(at)).await?;
            self.record_result(&row, &[], false);
            values.extend(row);
        }
        let (cx, transaction) = (&mut *self.cx, &mut *self.transaction);
        let parts = begin_parts(cx);
        for RoutedRows { table: part, rows, .. } in
            route_to_partitions(cx, &table.def, &table.batch(&values, &table.nullable_schema)?, &scope.catalog)?
        {
            let Some(prepared) = prepared_table(cx, &part) else {
                Box::pin(insert_batches(cx, &part, vec![rows], "INSERT", None, transaction)).await?;
                continue;
            };
            scope.lock_table(part.id, LockMode::RowExclusive).await?;
            let mut writer = RowWriter::new(cx, &prepared, "INSERT", scope, None);
            for at in 0..rows.num_rows() {
                let row = prepared.row_of(&rows, at);
                prepared.check(cx, transaction, &row).await?;
                writer.write(cx, transaction, None, Some(row))?;
            }
            writer.check_keys(cx, transaction).await?;
            writer.end(cx, transaction, &self.plan.operations).await?;
        }
        Box::pin(end_parts(cx, parts, transaction)).await?;
        cx.cell.set(scope.clone());
        Ok(())
    }

    async fn finish(&mut self) -> Result<RowOutcome, SqlError> {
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
