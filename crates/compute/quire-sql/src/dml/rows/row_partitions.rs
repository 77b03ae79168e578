//! The row writer on a partitioned table.
//!
//! The statement's query runs once, over all partitions. Each partition that it reaches gets a writer, and the locks of all of them go to
//! the leader together. Foreign keys wait for the last partition.

use std::sync::Arc;

use quire_table::permits::Purpose;
use quire_types::{ColumnId, LockMode, TableDef, TableId};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::base::value_rows::ValueRows;
use crate::dml::batches::found_partitions::id_in_partition;
use crate::dml::batches::found_rows::QueryProgress;
use crate::dml::batches::insert_batches::insert_batches;
use crate::dml::batches::new_rows::NewRows;
use crate::dml::batches::partition_rows::{RoutedRows, route_to_partitions};
use crate::dml::rows::prepared_partitions::{PreparedPartition, PreparedPartitions};
use crate::dml::rows::prepared_table::{PreparedTable, prepared_table};
use crate::dml::rows::row_change::{RowChange, Step};
use crate::dml::rows::row_run::{RowExecution, RowOutcome, RowsToLock};
use crate::dml::rows::row_writer::{RowWriter, check_keys_together};
use crate::dml::statement_end::{Parts, begin_parts, end_parts};
use crate::planner::statement_context::StatementContext;
use crate::program::prepared_query::{Inputs, PreparedQuery};

impl RowChange {
    /// Returns how many of the table's direct partitions the rows of an INSERT go to, or 1 if the given values do not tell.
    pub(super) fn partitions_reached(&self, cx: &StatementContext, rows: &ValueRows) -> Result<usize, SqlError> {
        let (def, Step::Insert(given)) = (&self.table.def, &self.steps[0].0) else { return Ok(1) };
        let partitions = cx.engine.source.partitions.of(def, &cx.cell.catalog())?;
        let place_of = |id: ColumnId| given.iter().position(|position| def.columns[*position].id == id);
        let Some(key) = partitions.columns().and_then(|columns| columns.into_iter().map(place_of).collect::<Option<Vec<_>>>()) else {
            return Ok(1);
        };
        let key = key.iter().zip(partitions.types()).map(|(at, ty)| RowValue::array_of(rows.iter().map(|row| &row[*at]), *ty));
        let mut reached = partitions.find(&key.collect::<Result<Vec<_>, _>>()?)?;
        reached.sort_unstable();
        reached.dedup();
        Ok(reached.len())
    }

    /// Splits the rows that a statement updates or deletes by their partitions, as if each partition had been queried alone.
    fn by_partition<'p>(
        &self,
        partitions: &'p PreparedPartitions,
        found: &ValueRows,
    ) -> Result<Vec<(&'p PreparedTable, ValueRows)>, SqlError> {
        let mut groups: Vec<Option<ValueRows>> = vec![None; partitions.count()];
        for row in found.iter().filter(|row| matches!(self.step_for(row), Some((Step::Update(_) | Step::Delete, _)))) {
            let [RowValue::Int(id), values @ .., RowValue::Int(table)] = row else {
                return Err(SqlError::internal("a row to change has no id or no partition"));
            };
            let group = groups[partitions.place(TableId(*table as u32))?].get_or_insert_with(|| ValueRows::new(1 + values.len()));
            group.push(std::iter::once(RowValue::Int(id_in_partition(*id))).chain(values.iter().cloned()));
        }
        Ok(partitions.all.iter().zip(groups).filter_map(|(partition, rows)| Some((partition.table.as_ref(), rows?))).collect())
    }
}

impl<'a> RowExecution<'a> {
    /// Runs an UPDATE, DELETE or MERGE: first on the rows that it has found, partition by partition, and then on the rows that it inserts.
    pub(super) async fn change_partitions(
        mut self,
        partitions: &'a PreparedPartitions,
        query: &PreparedQuery,
        inputs: Inputs<'_>,
    ) -> Result<RowOutcome, SqlError> {
        let plan = self.plan;
        let Some(found) = query.try_values(self.cx, self.transaction, inputs).await? else {
            return Ok(RowOutcome::UseBatchWriter(QueryProgress::NeedsPlan));
        };
        // The batch writer finds out which partitions the statement concerns, although it has no rows.
        if found.is_empty() && self.transaction.has_unidentified_partition(&plan.table.def, &plan.operations) {
            return Ok(RowOutcome::UseBatchWriter(QueryProgress::NotRun));
        }
        let groups = plan.by_partition(partitions, &found)?;
        if !Box::pin(self.lock_groups(&groups)).await? {
            return plan.restart_if_needed(self.writer.scope).map(|()| RowOutcome::UseBatchWriter(QueryProgress::NotRun));
        }
        for (table, rows) in groups {
            self.turn_to(table);
            self.change_all(&rows).await?;
        }
        let mut values = vec![];
        for at in 0..found.len() {
            let row = found.row(at);
            if let Some((Step::Insert(given), range)) = plan.step_for(row) {
                values.extend(plan.table.complete(self.cx, self.transaction, given, &row[range.clone()]).await?);
            }
        }
        for (partition, row) in self.routed(partitions, &values).await? {
            self.turn_to(&partition.table);
            self.check_new(&row).await?;
            self.insert(row).await?;
        }
        Box::pin(self.end_partitions()).await?;
        self.finish().await
    }

    /// Locks the found rows of all partitions. Returns whether no other transaction has changed them since they were found.
    async fn lock_groups(&mut self, groups: &[(&'a PreparedTable, ValueRows)]) -> Result<bool, SqlError> {
        let (scope, mut all) = (self.writer.scope, Vec::<RowsToLock<'_>>::new());
        for (table, found) in groups {
            self.open_partition(&table.def).await?;
            for mode in [LockMode::Update, LockMode::Delete] {
                all.extend(self.plan.rows_to_lock(table, found, mode));
            }
        }
        let found: Vec<_> = all.iter().map(|rows| (rows.found(), rows.mode)).collect();
        scope.lock_rows_ahead(&found).await?;
        for rows in &all {
            if !rows.lock(scope, self.cx, self.transaction).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Checks that the statement may write to a partition, and locks the partition for that.
    async fn open_partition(&mut self, partition: &Arc<TableDef>) -> Result<(), SqlError> {
        let scope = self.writer.scope;
        self.cx.cell.permits.table(partition, Purpose::Write, &scope.catalog)?;
        self.transaction.check_replica_identity(partition, &self.plan.operations)?;
        scope.lock_table(partition.id, LockMode::RowExclusive).await
    }

    /// Routes complete rows of the statement's table, which are given in row-major order.
    fn route(&self, values: &[RowValue]) -> Result<Vec<RoutedRows>, SqlError> {
        if values.is_empty() {
            return Ok(vec![]);
        }
        let table = &self.plan.table;
        route_to_partitions(self.cx, &table.def, &table.batch(values, &table.nullable_schema)?, &self.writer.scope.catalog)
    }

    /// Returns new rows in their given order, each with its partition and with the generated columns of that partition.
    pub(super) async fn routed(
        &mut self,
        partitions: &'a PreparedPartitions,
        values: &[RowValue],
    ) -> Result<Vec<(&'a PreparedPartition, Vec<RowValue>)>, SqlError> {
        let mut routed = vec![None; values.len() / self.plan.table.all_columns.len()];
        for RoutedRows { table, rows, places } in self.route(values)? {
            self.open_partition(&table).await?;
            let partition = &partitions.all[partitions.place(table.id)?];
            for (at, place) in places.values().iter().enumerate() {
                routed[*place as usize] = Some((partition, partition.table.row_of(&rows, at)));
            }
        }
        Ok(routed.into_iter().flatten().collect())
    }

    /// Makes the writer of a table the current one, and creates it if the statement has not come to the table before.
    #[inline]
    pub(super) fn turn_to(&mut self, table: &'a PreparedTable) {
        if std::ptr::eq(self.writer.table, table) {
            return;
        }
        match self.other_writers.iter_mut().find(|writer| std::ptr::eq(writer.table, table)) {
            Some(writer) => std::mem::swap(writer, &mut self.writer),
            None => {
                let triggers = self.plan.triggers.as_ref().map(|triggers| Box::new(triggers.in_partition(&table.def)));
                let writer = RowWriter::new(self.cx, table, self.plan.change.command(), self.writer.scope, triggers);
                self.other_writers.push(std::mem::replace(&mut self.writer, writer));
            }
        }
    }

    /// Finishes the writers of all partitions to which the statement has turned.
    pub(super) async fn end_partitions(&mut self) -> Result<(), SqlError> {
        let plan = self.plan;
        self.turn_to(&plan.table);
        let (mut writers, parts) = (std::mem::take(&mut self.other_writers), begin_parts(self.cx));
        writers.sort_unstable_by_key(|writer| writer.table.def.id);
        Box::pin(self.end_writers(&mut writers, parts)).await
    }

    async fn end_writers(&mut self, writers: &mut [RowWriter<'_>], parts: Parts) -> Result<(), SqlError> {
        let scope = self.writer.scope;
        Box::pin(check_keys_together(writers, scope, self.cx, self.transaction)).await?;
        for writer in writers {
            writer.end(self.cx, self.transaction, &self.plan.operations).await?;
        }
        Box::pin(end_parts(self.cx, parts, self.transaction)).await?;
        self.cx.cell.set(scope.clone());
        Ok(())
    }

    /// Runs an INSERT without ON CONFLICT. It prepares only the partitions that it reaches, whatever their order of columns.
    pub(super) async fn route_all(&mut self, given: &[usize], found: &ValueRows) -> Result<(), SqlError> {
        let (scope, mut values) = (self.writer.scope, vec![]);
        for at in 0..found.len() {
            let row = self.plan.table.complete(self.cx, self.transaction, given, found.row(at)).await?;
            self.record_result(&row, &[], false);
            values.extend(row);
        }
        let (parts, mut spread) = (begin_parts(self.cx), vec![]);
        for RoutedRows { table, rows, .. } in self.route(&values)? {
            match prepared_table(self.cx, &table) {
                Some(prepared) => spread.push((prepared, rows)),
                None => {
                    _ = Box::pin(insert_batches(self.cx, &table, NewRows::Complete(vec![rows]), "INSERT", None, self.transaction)).await?
                }
            }
        }
        let mut writers = Vec::with_capacity(spread.len());
        for (table, rows) in &spread {
            scope.lock_table(table.def.id, LockMode::RowExclusive).await?;
            let mut writer = RowWriter::new(self.cx, table, "INSERT", scope, None);
            for at in 0..rows.num_rows() {
                let row = table.row_of(rows, at);
                table.check(self.cx, self.transaction, &row).await?;
                writer.write(self.cx, self.transaction, None, Some(row))?;
            }
            writers.push(writer);
        }
        Box::pin(self.end_writers(&mut writers, parts)).await
    }
}
