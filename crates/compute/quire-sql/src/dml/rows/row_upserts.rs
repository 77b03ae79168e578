//! ON CONFLICT for the row writer; [`on_conflict`](crate::dml::batches::on_conflict) is the counterpart for batches.
//!
//! A new row is compared with the table's newest rows, whatever the statement's snapshot. The statement locks the conflicting row, or else
//! the new row's keys, and looks again if the lock brings newer rows.

use std::collections::BTreeSet;
use std::sync::Arc;

use foldhash::HashSet;
use quire_binder::tree::CheckKind;
use quire_client::{View, WantedLock};
use quire_error::sqlstate;
use quire_kit::cancel;
use quire_operators::errors::scan_error;
use quire_scan::{OWN_BATCH_ROWS, OWN_SEGMENT_ROWS, OwnRows};
use quire_types::{ColumnMask, LockMode, LockName, Region, RowId, TableId};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::base::value_rows::ValueRows;
use crate::dml::constraints::key_checks::LockRequest;
use crate::dml::generated_columns::stored_positions;
use crate::dml::row_expressions::CompiledExpr;
use crate::dml::rows::prepared_partitions::PreparedPartitions;
use crate::dml::rows::prepared_table::PreparedTable;
use crate::dml::rows::row_change::{Upsert, UpsertUpdate};
use crate::dml::rows::row_run::{RowExecution, RowsToLock};
use crate::dml::rules::on_conflict::{LOCKS_MAX, conflict_lock_mode, upserted_twice};
use crate::dml::triggers::trigger_access::TableAccess;
use crate::program::expr::RowExpr;
use crate::transaction::pending_write::next_own_id;
use crate::transaction::row_keys::{IndexedKey, KeyValue, has_same_rows};

/// A new row that has passed its BEFORE triggers, with its values of the arbiter keys.
struct NewRow<'a> {
    /// The table or partition that the row belongs to.
    table: &'a PreparedTable,
    arbiters: &'a [Arc<IndexedKey>],
    values: Vec<RowValue>,
    keys: Vec<KeyValue>,
}

/// The result of a search for a new row's conflict among the rows of `view`.
struct Search {
    view: Arc<View>,
    met: Option<ConflictingRow>,
}

/// An existing row that conflicts with a new row. Its values are read only for DO UPDATE.
struct ConflictingRow {
    id: u64,
    values: Vec<RowValue>,
    /// The lock name of the key value that the existing row and the new row share.
    key: LockName,
    /// The key on which the rows conflict.
    arbiter: Arc<IndexedKey>,
}

impl<'a> RowExecution<'a> {
    pub(super) async fn upsert_all(&mut self, upsert: &'a Upsert, given: &[usize], found: &ValueRows) -> Result<(), SqlError> {
        (self.writer.arbiters, self.transaction.has_upserted) = (&upsert.arbiters, true);
        let is_row_by_row = self.plan.trigger_access > Some(TableAccess::None);
        // The keys that the statement has locked to insert them, and has not inserted.
        let (mut rows, mut unused) = (vec![], BTreeSet::new());
        for at in 0..found.len() {
            if let Some(values) = self.new_row(given, found.row(at)).await? {
                rows.push(self.with_keys(values)?);
            }
            if is_row_by_row || at + 1 == found.len() {
                Box::pin(self.upsert_rows(upsert, std::mem::take(&mut rows), &mut unused)).await?;
            }
        }
        self.release(unused);
        Ok(())
    }

    /// Runs INSERT … ON CONFLICT on a partitioned table. A row can conflict only with rows of its own partition.
    pub(super) async fn upsert_in_partitions(
        &mut self,
        upsert: &Upsert,
        partitions: &'a PreparedPartitions,
        given: &[usize],
        found: &ValueRows,
    ) -> Result<(), SqlError> {
        self.transaction.has_upserted = true;
        let (mut values, mut rows, mut unused) = (vec![], vec![], BTreeSet::new());
        for at in 0..found.len() {
            values.extend(self.plan.table.complete(self.cx, self.transaction, given, found.row(at)).await?);
        }
        let routed = self.routed(partitions, &values).await?;
        let reached: Vec<TableId> = routed.iter().map(|(partition, _)| partition.table.def.id).collect();
        Box::pin(self.cx.engine.source.prefetch_deltas(reached, &self.writer.scope.view)).await.map_err(scan_error)?;
        for (partition, values) in routed {
            self.turn_to(&partition.table);
            self.writer.arbiters = &partition.arbiters;
            self.check_new(&values).await?;
            rows.push(self.with_keys(values)?);
        }
        Box::pin(self.upsert_rows(upsert, rows, &mut unused)).await?;
        self.release(unused);
        self.end_partitions().await
    }

    async fn upsert_rows(&mut self, upsert: &Upsert, rows: Vec<NewRow<'a>>, unused: &mut BTreeSet<LockName>) -> Result<(), SqlError> {
        let (are_independent, mut searches) = (rows.len() > 1 && self.are_independent(upsert, &rows), vec![].into_iter());
        if rows.len() > 1 && !self.writer.scope.postpones_locks() {
            searches = Box::pin(self.lock_ahead(upsert, &rows, unused)).await?.into_iter();
        }
        for row in rows {
            self.turn_to(row.table);
            let earlier = searches.next().flatten().filter(|_| are_independent);
            let met = self.find_conflict(upsert, &row, earlier, unused).await?;
            met.iter().try_for_each(|met| self.note_read(met, &row))?;
            match (met, &upsert.update) {
                (None, _) => self.insert(row.values).await?,
                (Some(met), Some(update)) => self.update_conflicting_row(update, met, row.values).await?,
                (Some(_), None) => {}
            }
            if !are_independent {
                self.writer.flush(self.cx, self.transaction)?;
            }
        }
        Ok(())
    }

    /// Whether writing one of the new rows cannot change what happens to another. The rows can then stay in their writers' buffers until
    /// the statement ends, and a search for a conflict stays valid while other rows are written.
    fn are_independent(&self, upsert: &Upsert, rows: &[NewRow<'_>]) -> bool {
        let mut names = HashSet::default();
        self.plan.triggers.is_none()
            && self.plan.computed().all(CompiledExpr::is_simple)
            && rows.iter().all(|row| {
                row.table.expressions(None).all(RowExpr::is_pure)
                    && upsert.update.as_ref().is_none_or(|update| keeps_only_arbiter(update, row))
                    && row.keys.iter().all(|key| names.insert(key.lock_name()))
            })
    }

    fn release(&self, unused: BTreeSet<LockName>) {
        self.writer.scope.locks.release(unused.into_iter().map(|name| (name, LockMode::Insert)).collect());
    }

    /// Records the read of a conflicting row at SERIALIZABLE. The absence of a conflict is certified by the new row's keys.
    fn note_read(&self, met: &ConflictingRow, row: &NewRow<'_>) -> Result<(), SqlError> {
        let (table, key) = (row.table, met.arbiter.key());
        let Some(reads) = self.writer.scope.reads_of(table.def.id).filter(|_| met.id < OWN_SEGMENT_ROWS) else { return Ok(()) };
        let has_marks = key.form.is_none() && table.def.version == reads.version();
        let marked = table.access.marked.iter().filter(|column| has_marks && key.positions.contains(&column.position));
        let intervals = marked.map(|column| column.equal(&row.values[column.position])).collect::<Result<_, _>>()?;
        reads.note_keys([met.id], []);
        reads.note_region(Region { intervals, columns: ColumnMask::ALL });
        Ok(())
    }

    /// Computes the arbiter keys of a new row of the current writer's table.
    fn with_keys(&self, values: Vec<RowValue>) -> Result<NewRow<'a>, SqlError> {
        let (table, mut keys) = (self.writer.table, Vec::with_capacity(self.writer.arbiters.len()));
        for key in self.writer.arbiters {
            keys.extend(match key.key().form {
                None => key.value_at(&values, &key.key().positions)?,
                Some(_) => key.computed_values(&table.batch(&values, &table.nullable_schema)?)?.pop().flatten(),
            });
        }
        Ok(NewRow { table, arbiters: self.writer.arbiters, values, keys })
    }

    /// Takes, in one request, the locks that several new rows of an INSERT … ON CONFLICT are likely to need. Returns the search that
    /// it has made for each row.
    async fn lock_ahead(
        &self,
        upsert: &Upsert,
        rows: &[NewRow<'_>],
        unused: &mut BTreeSet<LockName>,
    ) -> Result<Vec<Option<Search>>, SqlError> {
        let scope = self.writer.scope;
        let (mut request, mut searches) = (LockRequest::new(scope), Vec::with_capacity(rows.len()));
        for row in rows {
            let table = row.table;
            if !scope.locks_keys(table.def.id, rows.len(), LOCKS_MAX) {
                searches.push(None);
                continue;
            }
            let view = scope.newest_rows(table.def.id)?;
            let met = self.look_up(upsert, row, &view).await?;
            match (&met, &upsert.update) {
                (Some(met), _) if met.id >= OWN_SEGMENT_ROWS => {}
                (Some(met), Some(update)) => {
                    let key = table.row_key.as_ref().map_or(Ok(None), |key| key.value_at(&met.values, &key.key().positions))?;
                    let name = key.map_or(LockName::of_row(table.def.id, RowId(met.id)), |key| key.lock_name());
                    request.add(WantedLock { name, mode: update_mode(table, update), row: Some(RowId(met.id)) }, &view, None);
                }
                (met, _) => self.want_keys(&mut request, row, met.as_ref(), &view),
            }
            searches.push(Some(Search { view, met }));
        }
        send(&request, unused).await.map(|()| searches)
    }

    /// Adds the key locks for a new row to a request. DO NOTHING locks the conflicting row's key, in order to wait for a transaction that
    /// is changing that row.
    fn want_keys(&self, request: &mut LockRequest<'_>, row: &NewRow<'_>, met: Option<&ConflictingRow>, view: &Arc<View>) {
        let (table, scope) = (row.table.def.id, self.writer.scope);
        match met {
            _ if !scope.locks_keys(table, row.keys.len(), LOCKS_MAX) => {}

            Some(met) => request.add(WantedLock { name: met.key, mode: LockMode::Insert, row: Some(RowId(met.id)) }, view, None),
            None => row.keys.iter().for_each(|key| request.add(WantedLock::new(key.lock_name(), LockMode::Insert), view, Some(key))),
        }
    }

    async fn look_up(&self, upsert: &Upsert, row: &NewRow<'_>, view: &View) -> Result<Option<ConflictingRow>, SqlError> {
        let table = row.table;
        for key in &row.keys {
            let columns = upsert.update.as_ref().map(|_| &table.all_columns);
            let mut cursor = key.key.cursor(view, self.transaction.own().get(&table.def.id), columns).await?;
            key.seek(&mut cursor, 1)?;
            let is_found = cursor.next().await?;
            cursor.note_usage();
            if is_found {
                // The new row's values will be appended to these.
                let mut values = Vec::with_capacity(columns.map_or(0, |columns| 2 * columns.len()));
                cursor.read(&mut values);
                return Ok(Some(ConflictingRow { id: cursor.id(), values, key: key.lock_name(), arbiter: key.key.clone() }));
            }
        }
        Ok(None)
    }

    /// Finds the existing row that conflicts with a new row, and locks it for DO UPDATE. If there is none, locks the new row's keys and
    /// registers them for the commit's conflict check. An `earlier` search counts if no transaction has changed the table since.
    async fn find_conflict(
        &mut self,
        upsert: &Upsert,
        row: &NewRow<'_>,
        mut earlier: Option<Search>,
        unused: &mut BTreeSet<LockName>,
    ) -> Result<Option<ConflictingRow>, SqlError> {
        let (def, scope) = (&row.table.def, self.writer.scope);
        loop {
            cancel::check()?;
            let view = scope.newest_rows(def.id)?;
            let met = match earlier.take().filter(|search| has_same_rows(&search.view, &view, def.id)) {
                Some(search) => search.met,
                None => self.look_up(upsert, row, &view).await?,
            };
            let met = match (met, &upsert.update) {
                (Some(met), _) if met.id >= OWN_SEGMENT_ROWS => return Ok(Some(met)),
                (Some(met), Some(update)) => {
                    // The key lock is released before waiting for the row: the holder of the row may need its key.
                    scope.locks.release(unused.take(&met.key).map(|name| (name, LockMode::Insert)).into_iter().collect());
                    let found_in = scope.clone().at_newest([def.id])?;
                    let mut to_lock = RowsToLock::new(row.table, update_mode(row.table, update));
                    to_lock.add((met.id, &met.values));
                    let is_unchanged = to_lock.lock(&found_in, self.cx, self.transaction).await;
                    // A key that the row's holder has given up is free, also for a transaction with one snapshot.
                    if scope.is_repeatable && is_unchanged.as_ref().is_err_and(|error| error.code == sqlstate::SERIALIZATION_FAILURE) {
                        let newest = scope.newest_rows(def.id)?;
                        if self.look_up(upsert, row, &newest).await?.is_none() {
                            continue;
                        }
                    }
                    if is_unchanged? {
                        return Ok(Some(met));
                    }
                    continue;
                }
                (met, _) => met,
            };
            let mut request = LockRequest::new(scope);
            self.want_keys(&mut request, row, met.as_ref(), &view);
            send(&request, unused).await?;
            let newest = scope.newest_rows(def.id)?;
            if !has_same_rows(&view, &newest, def.id) {
                continue;
            }
            if let Some(met) = met {
                return self.transaction.check_visible(def.id, &[met.id]).map(|()| Some(met));
            }
            for key in &row.keys {
                unused.remove(&key.lock_name());
                scope.locks.confirm(&[WantedLock::new(key.lock_name(), LockMode::Update)]);
                self.transaction.write("INSERT", def.id, def.version)?.keys.add_one(key.claim(), newest.lsn);
            }
            return Ok(None);
        }
    }

    async fn update_conflicting_row(
        &mut self,
        update: &UpsertUpdate,
        ConflictingRow { id, values: mut both, .. }: ConflictingRow,
        excluded: Vec<RowValue>,
    ) -> Result<(), SqlError> {
        if !is_earlier_row(self.writer.scope.own.get(&self.writer.table.def.id), id) {
            return Err(upserted_twice());
        }
        // Policies are checked before any expression reads the row, because an error could reveal hidden values.
        self.enforce(CheckKind::Conflicting, &both).await?;
        let mut new = both.clone();
        both.extend(excluded);
        if let Some(filter) = &update.filter
            && !filter.value(self.cx, self.transaction, &both, self.parameters).await?.is_true()
        {
            return Ok(());
        }
        for (position, value) in &update.set {
            new[*position] = value.value(self.cx, self.transaction, &both, self.parameters).await?;
        }
        self.replace((id, &both[..new.len()]), Some(new), &[]).await.map(drop)
    }
}

/// Whether a new row's table has one arbiter key, whose value DO UPDATE cannot change.
fn keeps_only_arbiter(update: &UpsertUpdate, row: &NewRow<'_>) -> bool {
    let [arbiter] = row.arbiters else { return false };
    let mut changed = update.set.iter().map(|(position, _)| *position).chain(stored_positions(&row.table.def));
    arbiter.key().form.is_none() && !changed.any(|position| arbiter.key().positions.contains(&position))
}

fn update_mode(table: &PreparedTable, update: &UpsertUpdate) -> LockMode {
    conflict_lock_mode(&table.def, update.set.iter().map(|(position, _)| *position))
}

/// Whether a row is committed, or was among the transaction's own rows when the statement began.
fn is_earlier_row(own: Option<&OwnRows>, id: u64) -> bool {
    match id {
        ..OWN_SEGMENT_ROWS => true,
        OWN_SEGMENT_ROWS..OWN_BATCH_ROWS => own.and_then(|own| own.segments.last()).is_some_and(|last| id <= last.row_id_max.0),
        _ => id < next_own_id(own),
    }
}

async fn send(request: &LockRequest<'_>, unused: &mut BTreeSet<LockName>) -> Result<(), SqlError> {
    unused.extend(request.wanted.iter().filter(|lock| lock.mode == LockMode::Insert).map(|lock| lock.name));
    request.send().await
}
