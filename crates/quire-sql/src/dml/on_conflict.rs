//! INSERT … ON CONFLICT: new rows that meet a row with their key leave it alone, or change it.
//!
//! What they meet is found by their keys (`conflicting_rows.rs`), or by a query that joins them, as the table `excluded`, with the target. The keys
//! are [locked](super::upsert_locks) first, and the new rows meet the table's newest ones, whatever the statement's snapshot.
//!
//! Where triggers make the statement write row by row, each new row is compared with the table as it is by then. In a statement with several
//! parts, the new rows also meet what earlier parts have written: `WITH old AS (DELETE … RETURNING *) INSERT … ON CONFLICT DO NOTHING`.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanArray, Int64Array};
use arrow::compute::{concat_batches, filter_record_batch};
use arrow::datatypes::{DataType, Field, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::catalog::MemTable;
use datafusion::sql::sqlparser::ast::{ConflictTarget, DoUpdate, Expr, Ident, OnConflict, OnConflictAction, Statement, Value};
use futures::StreamExt;
use quire_types::{Deferrable, IndexForm, LockMode, Lsn, PolicyCommand, TableDef};
use roaring::RoaringTreemap;

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::dml::change_start::{Intent, WriteMode};
use crate::dml::conflict_index::is_meant;
use crate::dml::index_keys::same_key;
use crate::dml::policy_checks::{Checked, PolicyChecks};
use crate::dml::table_change::{ChangedRows, TableChange, chosen_numbers};
use crate::dml::update_delete::{self, ChangedColumns, Target, row_ids};
use crate::dml::upsert_locks::UpsertLocks;
use crate::dml::upserted_rows::Upserted;
use crate::names::planner_schema::ViewRows;
use crate::names::updatable_views::ChangedView;
use crate::planner::changed_views::{own_name, rows_of_view};
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::syntax::column_names::is_column;
use crate::syntax::conflict_target::inferred;
use crate::syntax::expressions::{all, case, equal, taken};
use crate::syntax::identifiers::fold;
use crate::syntax::mentioned_columns::mentioned_columns;
use crate::syntax::queries;
use crate::syntax::user_calls::may_vary;
use crate::table::unique_key::UniqueKey;
use crate::transaction::pending_write::slices;
use crate::transaction::row_events::Operation;
use crate::transaction::row_locks::concurrent;
use crate::transaction::scope::Scope;
use crate::transaction::state::Transaction;

/// Number of a new row within its statement.
pub(crate) const POSITION: &str = "quire:position";
/// What the statement calls the new rows.
const EXCLUDED: &str = "excluded";

/// An INSERT … ON CONFLICT under way.
struct Upsert {
    target: Target,
    /// The unique keys, and the ordinals of the exclusion constraints, that decide what conflicts.
    keys: Vec<Arc<UniqueKey>>,
    excluding: Vec<usize>,
    change: TableChange,
    late: LateDuplicates,
    written: Upserted,
}

/// Explains a duplicate of an arbiter's key that the statement has not made itself: another transaction has inserted the key since the
/// statement looked for it. That happens only where the key's lock was lost or not taken, and is a conflict instead of a violation.
struct LateDuplicates {
    /// The names of the arbiters whose columns the statement does not set.
    keys: Vec<String>,
    /// The view on which the statement has first looked for conflicting rows.
    looked_at: Option<Lsn>,
}

impl LateDuplicates {
    fn explain(&self, error: SqlError, transaction: &Transaction) -> SqlError {
        let is_of_arbiter = error.code == "23505" && self.keys.iter().any(|key| error.object.constraint.as_deref() == Some(key.as_str()));
        let has_newer_view = self.looked_at.is_some_and(|lsn| transaction.locks().newest(lsn).is_some());
        if is_of_arbiter && has_newer_view { concurrent("update") } else { error }
    }
}

/// DO UPDATE, ready to run.
struct ConflictUpdate {
    key: Arc<UniqueKey>,
    columns: ChangedColumns,
    /// Whether a row is to be changed, then the new values.
    values: Vec<Expr>,
    /// What policies ask of the rows that are met, and of their new versions.
    of_met: Option<PolicyChecks>,
    of_new: Option<PolicyChecks>,
}

/// What a clause does to rows, in the order in which statement triggers fire, and the positions of the columns that it sets.
pub(super) fn conflict_operations(target: &Target, action: &OnConflictAction) -> Result<(&'static [Operation], Vec<usize>), SqlError> {
    Ok(match action {
        OnConflictAction::DoNothing => (&[Operation::Insert], vec![]),
        OnConflictAction::DoUpdate(update) => (&[Operation::Insert, Operation::Update], target.assigned(update.assignments.clone())?.0),
    })
}

impl StatementContext {
    /// Inserts rows, or does what the clause says about those that conflict. `whole` is the statement's mode if the target is a partition
    /// of the table that it names.
    pub(super) async fn insert_on_conflict(
        &mut self,
        target: Target,
        rows: Vec<RecordBatch>,
        (on, whole): (OnConflict, Option<WriteMode>),
        transaction: &mut Transaction,
    ) -> Result<Upserted, SqlError> {
        let table = target.def.clone();
        let conflict_target = match &target.view {
            Some(view) => on.conflict_target.map(|columns| columns_below(view, columns)),
            None => on.conflict_target,
        };
        if target.view.as_ref().is_some_and(|view| view.is_triggered) {
            // Nothing is unique there.
            arbiters(&table, vec![], conflict_target.as_ref(), matches!(on.action, OnConflictAction::DoUpdate(_)))?;
            let rows = Box::pin(self.insert_instead(&table, rows, transaction)).await?;
            let count = rows.iter().map(|rows| rows.num_rows() as u64).sum();
            return Ok(Upserted { rows, origins: (0..count).map(|number| (number, false)).collect() });
        }
        let rows = concat_batches(&table.arrow_schema_nullable(), &rows).map_err(|e| SqlError::internal(e.to_string()))?;
        let updates = matches!(on.action, OnConflictAction::DoUpdate(_));
        let excluding = excluding_arbiters(&table, conflict_target.as_ref(), updates)?;
        let keys = match (&conflict_target, excluding.is_empty()) {
            (Some(_), false) => vec![],
            _ => arbiters(&table, self.unique_keys(&table)?, conflict_target.as_ref(), updates)?,
        };
        let keys: Vec<Arc<UniqueKey>> = keys.into_iter().map(Arc::new).collect();
        let (operations, update): (&[Operation], _) = match on.action {
            OnConflictAction::DoNothing => (&[Operation::Insert], None),
            OnConflictAction::DoUpdate(update) => {
                (&[Operation::Insert, Operation::Update], Some(self.conflict_update(&target, &keys, update).await?))
            }
        };
        let set = update.as_ref().map_or(&[][..], |update| update.columns.set());
        let intent = Intent { what: "INSERT", table: &table, parts: std::slice::from_ref(&table), operations, set, finds_rows: true };
        let begun = self.begin_change(&intent, whole, transaction).await?;
        let mut change = self.table_change(&intent, begun, transaction).await?;
        (change.locks_as_found, transaction.has_upserted) = (true, true);
        let unchanged = keys.iter().filter(|key| !key.positions.iter().any(|position| set.contains(position)));
        let late = LateDuplicates { keys: unchanged.map(|key| key.name.clone()).collect(), looked_at: None };
        let mut upsert = Upsert { target, keys, excluding, change, late, written: Upserted::default() };
        let mut next = 0;
        for rows in slices(rows, upsert.change.rows_at_once()) {
            // The numbers that the rows had when they were given.
            let mut given: Vec<u64> = (next..next + rows.num_rows() as u64).collect();
            next += rows.num_rows() as u64;
            let (rows, stays) = self.before_insert(&upsert.change, rows, transaction).await?;
            if let Some(stays) = stays {
                given = chosen_numbers(&given, &stays);
            }
            if rows.num_rows() > 0 {
                let done = Box::pin(self.upsert_rows(&mut upsert, update.as_ref(), (&rows, &given), transaction)).await;
                done.map_err(|error| upsert.late.explain(error, transaction))?;
            }
        }
        let done = self.end_change(upsert.change, operations, transaction).await;
        done.map_err(|error| upsert.late.explain(error, transaction))?;
        Ok(upsert.written)
    }

    async fn conflict_update(&self, target: &Target, keys: &[Arc<UniqueKey>], update: DoUpdate) -> Result<ConflictUpdate, SqlError> {
        let key = keys.first().cloned().ok_or_else(|| SqlError::internal("ON CONFLICT DO UPDATE has no key"))?;
        let of_table = (&target.def, target.view.as_deref());
        let of_met = self.policy_checks(of_table, PolicyCommand::Update, Checked::Conflicting).await?;
        let of_new = self.policy_checks(of_table, PolicyCommand::Update, Checked::New).await?;
        let (set, values) = actions(target, update)?;
        Ok(ConflictUpdate { key, columns: self.changed_columns(&target.def, &set)?, values, of_met, of_new })
    }

    /// Inserts the rows that conflict with none, and does what the clause says about the others. `given` are the rows' numbers.
    async fn upsert_rows(
        &mut self,
        upsert: &mut Upsert,
        update: Option<&ConflictUpdate>,
        (rows, given): (&RecordBatch, &[u64]),
        transaction: &mut Transaction,
    ) -> Result<(), SqlError> {
        // Also those that will meet a row.
        upsert.change.check(rows)?;
        let table = upsert.target.def.clone();
        let locks = self.lock_arbiters((&table, &upsert.keys), rows, update.is_some(), transaction).await?;
        for constraint in &upsert.excluding {
            self.lock_excluded(&table, *constraint, rows).await?;
        }
        let of_statement = self.cell.get();
        let newest = of_statement.clone().at_newest([table.id])?;
        upsert.late.looked_at.get_or_insert(newest.view.lsn);
        self.cell.set(newest);
        let met = match (upsert.change.mode().is_row_by_row(), update) {
            (false, _) if self.is_changed_by_earlier_part(&table, transaction) => {
                Box::pin(self.meet_after_parts(upsert, (update, &locks), (rows, given), transaction)).await?
            }
            (false, None) => self.conflicting(upsert, rows, transaction).await?,
            (false, Some(update)) => self.update_met(upsert, (update, &locks), (rows, given), None, transaction).await?,
            (true, _) if !self.conflicts_now(upsert, rows, transaction).await? => RoaringTreemap::new(),
            (true, None) => RoaringTreemap::from([0]),
            // SET and WHERE see none of the statement's own rows. A row that they do not meet was written by the statement or a trigger.
            (true, Some(update)) => Some(self.update_met(upsert, (update, &locks), (rows, given), None, transaction).await?)
                .filter(|met| !met.is_empty())
                .ok_or_else(twice)?,
        };
        self.cell.set(of_statement);
        locks.release_met(&met, transaction.locks());
        let fresh = without(rows, &met)?;
        if let Some(update) = update
            && update.key.repeats(&fresh)?
        {
            return Err(twice());
        }
        self.write_new(&mut upsert.change, &fresh, transaction).await?;
        upsert.written.add(fresh, (0..).zip(given).filter(|(number, _)| !met.contains(*number)).map(|(_, given)| *given), false);
        Ok(())
    }

    /// Whether the transaction has other rows in the table than the statement sees.
    fn is_changed_by_earlier_part(&self, table: &TableDef, transaction: &Transaction) -> bool {
        let extent = |scope: Scope| {
            let Some(own) = scope.own.get(&table.id) else { return (0, 0, 0, 0) };
            (own.used_up, own.batches.iter().map(RecordBatch::num_rows).sum::<usize>(), own.segments.len(), own.deleted.len())
        };
        self.end_queue.is_some() && extent(self.cell.get()) != extent(transaction.scope())
    }

    /// The positions of the new rows that conflict with the table as the earlier parts have left it. DO UPDATE changes the rows that they meet.
    async fn meet_after_parts(
        &mut self,
        upsert: &mut Upsert,
        (update, locks): (Option<&ConflictUpdate>, &UpsertLocks),
        (rows, given): (&RecordBatch, &[u64]),
        transaction: &mut Transaction,
    ) -> Result<RoaringTreemap, SqlError> {
        let before_parts = self.cell.get();
        self.cell.set(Scope { own: transaction.scope().own, ..before_parts.clone() });
        let conflicting = self.conflicting(upsert, rows, transaction).await;
        self.cell.set(before_parts);
        let conflicting = conflicting?;
        // SET and WHERE see nothing of the other parts. A row that they do not meet was written by this statement.
        if let Some(update) = update
            && self.update_met(upsert, (update, locks), (rows, given), Some(&conflicting), transaction).await? != conflicting
        {
            return Err(twice());
        }
        Ok(conflicting)
    }

    /// The positions of the new rows that conflict with a row of the table or with an earlier new row.
    async fn conflicting(&mut self, upsert: &Upsert, rows: &RecordBatch, transaction: &Transaction) -> Result<RoaringTreemap, SqlError> {
        let mut met = RoaringTreemap::new();
        for key in &upsert.keys {
            // At SERIALIZABLE the plan counts as a read of the table. Keys that no row has are certified by their insertion.
            if transaction.certified_reads().is_some() && !self.meets_any(&upsert.target.def, key, rows, transaction).await? {
                continue;
            }
            let found = self.meet(&upsert.target, rows, key, vec![]).await?;
            found.iter().try_for_each(|batch| transaction.check_visible(upsert.target.def.id, &row_ids(batch, 1)))?;
            met.extend(found.iter().flat_map(|batch| row_ids(batch, 0)));
        }
        let mut excluded: HashMap<u64, Vec<u64>> = HashMap::new();
        for constraint in &upsert.excluding {
            for (row, other) in Box::pin(self.excluded_rows(&upsert.target.def, *constraint, rows, transaction)).await? {
                match other {
                    Some(other) => excluded.entry(row).or_default().push(other),
                    None => _ = met.insert(row),
                }
            }
        }
        met_among_themselves(&upsert.keys, rows, &excluded, &mut met)?;
        Ok(met)
    }

    /// Whether the table has the key of one of the new rows.
    async fn meets_any(
        &self,
        table: &Arc<TableDef>,
        key: &UniqueKey,
        rows: &RecordBatch,
        transaction: &Transaction,
    ) -> Result<bool, SqlError> {
        let wanted = key.distinct(&key.columns(rows)?)?;
        Ok(wanted.num_rows() > 0 && self.present(table, key, &wanted, transaction).await?.contains(&true))
    }

    /// Whether one new row conflicts with the table as the statement and its triggers have left it so far.
    async fn conflicts_now(&mut self, upsert: &Upsert, row: &RecordBatch, transaction: &Transaction) -> Result<bool, SqlError> {
        let table = &upsert.target.def;
        for key in &upsert.keys {
            if self.meets_any(table, key, row, transaction).await? {
                if transaction.certified_reads().is_some() {
                    // Only what a plan reads is certified.
                    self.meet(&upsert.target, row, key, vec![]).await?;
                }
                return Ok(true);
            }
        }
        for constraint in &upsert.excluding {
            let of_statement = self.cell.get();
            self.cell.set(transaction.scope().at_newest([table.id])?);
            let excluded = Box::pin(self.excluded_rows(table, *constraint, row, transaction)).await;
            self.cell.set(of_statement);
            if !excluded?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Updates the rows that new ones meet, or `only` the new ones at these positions. Gives the positions of those new rows.
    async fn update_met(
        &mut self,
        Upsert { target, change, written, .. }: &mut Upsert,
        (ConflictUpdate { key, columns, values, of_met, of_new }, locks): (&ConflictUpdate, &UpsertLocks),
        (rows, given): (&RecordBatch, &[u64]),
        only: Option<&RoaringTreemap>,
        transaction: &mut Transaction,
    ) -> Result<RoaringTreemap, SqlError> {
        let table = target.def.clone();
        // Before anything is computed of them: what policies hide would show in an error.
        if of_met.is_some() {
            for batch in self.meet(target, rows, key, vec![]).await? {
                let found = batch.columns()[2..2 + table.columns.len()].to_vec();
                self.check_policies(of_met.as_ref(), &update_delete::table_rows(&table.arrow_schema_nullable(), found)?).await?;
            }
        }
        let mut met = RoaringTreemap::new();
        let mut last_to_meet: HashMap<u64, u64> = HashMap::new();
        let mut changed_by: Vec<(u64, u64)> = vec![];
        let mut found = self.meet(target, rows, key, values.clone()).await?;
        if let Some(only) = only {
            for batch in &mut found {
                let stays: BooleanArray = row_ids(batch, 0).into_iter().map(|position| Some(only.contains(position))).collect();
                *batch = filter_record_batch(batch, &stays).map_err(|e| SqlError::internal(e.to_string()))?;
            }
            found.retain(|batch| batch.num_rows() > 0);
        }
        // The keys go before the rows are waited for: the holder of a row may want its key.
        locks.release_met(&found.iter().flat_map(|batch| row_ids(batch, 0)).collect(), transaction.locks());
        // As in PostgreSQL, the columns that SET names decide the mode here, not their values.
        let is_set = |key: &UniqueKey| key.form.is_none() && key.positions.iter().any(|position| columns.set().contains(position));
        let mode = if change.target().keys.iter().any(is_set) { LockMode::Delete } else { LockMode::Update };
        for batch in found {
            // As in PostgreSQL, also the rows that WHERE refuses are locked.
            let before = update_delete::table_rows(&table.arrow_schema_nullable(), batch.columns()[2..2 + table.columns.len()].to_vec())?;
            self.lock_found(change.target(), (&row_ids(&batch, 1), &before), mode, transaction).await?;
            for (number, id) in row_ids(&batch, 0).into_iter().zip(row_ids(&batch, 1)) {
                if change.mode().is_row_by_row() && transaction.current_id(table.id, id).is_none() {
                    return Err(twice());
                }
                met.insert(number);
                last_to_meet.entry(id).and_modify(|last| *last = number.max(*last)).or_insert(number);
            }
            let Some((mut new, changed)) = change_met(columns, &table, &batch, change, transaction)? else { continue };
            let (changed, stays) = self.before_change(change, changed, transaction).await?;
            if let Some(stays) = stays {
                new = chosen_numbers(&new, &stays);
            }
            changed_by.extend(changed.ids.iter().copied().zip(new.iter().copied()));
            if let Some(after) = &changed.after {
                self.check_policies(of_new.as_ref(), after).await?;
            }
            let after = self.write_changed(change, changed, transaction).await?;
            written.add(after, new.into_iter().map(|number| given[number as usize]), true);
        }
        // What was there, and was left as it is, may be met again; what was changed may not, whatever WHERE would say then.
        let keeps_key = !key.positions.iter().any(|position| columns.set().contains(position));
        let is_met_again = |(id, number): &(u64, u64)| last_to_meet.get(id).is_some_and(|last| last > number);
        if keeps_key && changed_by.iter().any(is_met_again) { Err(twice()) } else { Ok(met) }
    }

    /// The target's rows that have a new row's key: new row's number, row id, the target's columns, `more`.
    async fn meet(
        &mut self,
        target: &Target,
        rows: &RecordBatch,
        key: &Arc<UniqueKey>,
        more: Vec<Expr>,
    ) -> Result<Vec<RecordBatch>, SqlError> {
        if target.view.is_none()
            && let Some(met) = Box::pin(self.met_rows(target, (rows, EXCLUDED), key, &more)).await?
        {
            return Ok(met);
        }
        let numbered = numbered(rows)?;
        let provider = MemTable::try_new(numbered.schema(), vec![vec![numbered]]).map_err(datafusion_error)?;
        let columns = key.positions.iter().map(|&p| target.def.columns[p].name.as_str());
        let excluded_column = |name: &str| match &target.view {
            Some(_) => excluded_column(&own_name(name)),
            None => excluded_column(name),
        };
        let same = |name: &str| equal(target.column(name), excluded_column(name));
        let selection = match target.def.constraints[key.ordinal as usize].kind.unique_form() {
            Some(form) => same_key(&target.def, form, &|name| target.column(name), &excluded_column)?,
            None => all(columns.map(same)),
        };
        let position = vec![self::excluded_column(POSITION)];
        let new = self.cell.ephemeral.add(Arc::new(provider));
        let excluded = match &target.view {
            Some(view) => rows_of_view(view, ViewRows::Written(new.number), Ident::new(EXCLUDED)),
            None => new.named(Ident::new(EXCLUDED)),
        };
        let query = queries::select(target.items(position, more), vec![target.relation(), excluded], Some(selection));
        let planned = query::plan(&self.context, Statement::Query(query)).await?;
        let (_, mut stream) = query::start(&self.context, &planned).await?;
        let mut found = vec![];
        while let Some(batch) = stream.next().await {
            self.engine.held_rows.push(&mut found, batch.map_err(datafusion_error)?)?;
        }
        Ok(found)
    }
}

/// A conflict target with the names that the table below a view has for its columns.
fn columns_below(view: &ChangedView, target: ConflictTarget) -> ConflictTarget {
    let below = |name: Ident| match view.column_below(&fold(&name)) {
        Some(column) => Ident { span: name.span, ..Ident::with_quote('"', column) },
        None => name,
    };
    match target {
        ConflictTarget::Columns(columns) => ConflictTarget::Columns(columns.into_iter().map(below).collect()),
        named => named,
    }
}

/// The new rows but for those with these numbers.
fn without(rows: &RecordBatch, met: &RoaringTreemap) -> Result<RecordBatch, SqlError> {
    let fresh: BooleanArray = (0..rows.num_rows() as u64).map(|position| Some(!met.contains(position))).collect();
    filter_record_batch(rows, &fresh).map_err(|e| SqlError::internal(e.to_string()))
}

fn excluded_column(name: &str) -> Expr {
    Expr::CompoundIdentifier(vec![Ident::new(EXCLUDED), Ident::with_quote('"', name)])
}

/// Adds the new rows that have a key of an earlier one, or are excluded by one. A row that is left alone takes nothing from those after it.
fn met_among_themselves(
    keys: &[Arc<UniqueKey>],
    rows: &RecordBatch,
    excluded: &HashMap<u64, Vec<u64>>,
    met: &mut RoaringTreemap,
) -> Result<(), SqlError> {
    let alike = keys.iter().map(|key| key.first_alike(rows)).collect::<Result<Vec<_>, _>>()?;
    let mut taken = HashSet::new();
    for row in 0..rows.num_rows() {
        let own: Vec<(usize, usize)> = alike.iter().enumerate().filter_map(|(key, first)| Some((key, first[row]?))).collect();
        if met.contains(row as u64) {
            continue;
        }
        let is_excluded = excluded.get(&(row as u64)).is_some_and(|others| others.iter().any(|other| !met.contains(*other)));
        if is_excluded || own.iter().any(|key| taken.contains(key)) {
            met.insert(row as u64);
        } else {
            taken.extend(own);
        }
    }
    Ok(())
}

/// The unique keys that decide what conflicts, of all that the table has.
pub(crate) fn arbiters(
    table: &TableDef,
    keys: Vec<UniqueKey>,
    target: Option<&ConflictTarget>,
    needs_one: bool,
) -> Result<Vec<UniqueKey>, SqlError> {
    let Some(target) = target else {
        if needs_one {
            return Err(SqlError::new("42601", "ON CONFLICT DO UPDATE requires inference specification or constraint name")
                .with_hint("For example, ON CONFLICT (column_name)."));
        }
        keys.iter().try_for_each(|key| check_arbiter(table, key))?;
        return Ok(keys);
    };
    let (chosen, missing) = match target {
        ConflictTarget::Columns(columns) => {
            let message = "there is no unique or exclusion constraint matching the ON CONFLICT specification";
            (meant(table, keys, columns)?, SqlError::new("42P10", message))
        }
        ConflictTarget::OnConstraint(name) => {
            let name = name.0.last().and_then(|p| p.as_ident()).map(fold).unwrap_or_default();
            let message = format!("constraint \"{name}\" for table \"{}\" does not exist", table.name);
            // A unique index is no constraint.
            let named = |key: &UniqueKey| key.name == name && table.constraints[key.ordinal as usize].is_constraint();
            (keys.into_iter().find(named), SqlError::new("42704", message))
        }
    };
    let chosen = chosen.ok_or(missing)?;
    check_arbiter(table, &chosen)?;
    Ok(vec![chosen])
}

/// The key that a list of columns and expressions means.
fn meant(table: &TableDef, keys: Vec<UniqueKey>, target: &[Ident]) -> Result<Option<UniqueKey>, SqlError> {
    let kind = |key: &UniqueKey| &table.constraints[key.ordinal as usize].kind;
    let position = |name: String| {
        let found = table.column_index(&name);
        found.ok_or_else(|| SqlError::new("42703", format!("column \"{name}\" does not exist")))
    };
    if let Some(inferred) = inferred(target)? {
        let exprs = inferred.keys.iter().chain(&inferred.condition);
        exprs.flat_map(mentioned_columns).try_for_each(|name| position(name).map(drop))?;
        return Ok(keys.into_iter().find(|key| is_meant(table, kind(key), &inferred)));
    }
    let mut positions = target.iter().map(|name| position(fold(name))).collect::<Result<Vec<_>, _>>()?;
    positions.sort_unstable();
    positions.dedup();
    let same = |key: &UniqueKey| {
        let mut own = key.positions.clone();
        own.sort_unstable();
        own == positions && kind(key).unique_form().is_none_or(IndexForm::has_columns_only)
    };
    Ok(keys.into_iter().find(same))
}

/// The exclusion constraints that decide what conflicts, by their ordinals: all, or the one that is named. 42809 where DO UPDATE names one.
fn excluding_arbiters(table: &TableDef, target: Option<&ConflictTarget>, updates: bool) -> Result<Vec<usize>, SqlError> {
    let named = match target {
        None => None,
        Some(ConflictTarget::OnConstraint(name)) => name.0.last().and_then(|part| part.as_ident()).map(fold),
        Some(ConflictTarget::Columns(_)) => return Ok(vec![]),
    };
    let constraints = table.constraints.iter().enumerate();
    let chosen = constraints.filter(|(_, def)| def.kind.exclusion().is_some() && named.as_ref().is_none_or(|name| *name == def.name));
    let chosen: Vec<usize> = chosen.map(|(ordinal, _)| ordinal).collect();
    if updates && named.is_some() && !chosen.is_empty() {
        return Err(SqlError::new("42809", "ON CONFLICT DO UPDATE not supported with exclusion constraints"));
    }
    chosen.iter().try_for_each(|ordinal| check_immediate(table, *ordinal))?;
    Ok(chosen)
}

fn check_arbiter(table: &TableDef, key: &UniqueKey) -> Result<(), SqlError> {
    check_immediate(table, key.ordinal as usize)
}

/// 55000: what conflicts has to be known when the row comes.
fn check_immediate(table: &TableDef, ordinal: usize) -> Result<(), SqlError> {
    let constraint = &table.constraints[ordinal];
    if constraint.deferrable == Deferrable::Not {
        return Ok(());
    }
    let message = "ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters";
    Err(SqlError::new("55000", message).on_table(table).on_constraint(&constraint.name))
}

/// DO UPDATE: the columns that are set, and what the query computes: whether the row is to be changed, then the values.
fn actions(target: &Target, update: DoUpdate) -> Result<(Vec<usize>, Vec<Expr>), SqlError> {
    let (set, mut values) = target.assigned(update.assignments)?;
    // Only for the rows that are changed: `SET a = t.a / excluded.b WHERE excluded.b <> 0`.
    if let Some(condition) = update.selection.as_ref().filter(|condition| !may_vary(condition)) {
        for value in values.iter_mut().filter(|value| !is_column(value) && !matches!(value, Expr::Value(_))) {
            *value = case([(condition.clone(), taken(value))], None);
        }
    }
    let condition = update.selection.unwrap_or_else(|| Expr::Value(Value::Boolean(true).into()));
    let mut more = vec![condition];
    more.extend(values);
    Ok((set, more))
}

/// Takes the rows that a batch of [`StatementContext::meet`] found and WHERE accepts: the numbers of the new rows, and the changes.
fn change_met(
    columns: &ChangedColumns,
    table: &TableDef,
    found: &RecordBatch,
    change: &mut TableChange,
    transaction: &Transaction,
) -> Result<Option<(Vec<u64>, ChangedRows)>, SqlError> {
    let width = table.columns.len();
    let wanted = found.column(2 + width);
    let wanted = wanted.as_boolean_opt().ok_or_else(|| SqlError::new("42804", "argument of WHERE must be type boolean"))?;
    let wanted: BooleanArray = wanted.iter().map(|w| Some(w == Some(true))).collect();
    let found = filter_record_batch(found, &wanted).map_err(|e| SqlError::internal(e.to_string()))?;
    if found.num_rows() == 0 {
        return Ok(None);
    }
    let (new, ids) = (row_ids(&found, 0), row_ids(&found, 1));
    for id in &ids {
        if !change.take(*id, Operation::Update, transaction)? {
            return Err(twice());
        }
    }
    // As an UPDATE's query gives it: row id, columns, values.
    let keep: Vec<usize> = (1..2 + width).chain(3 + width..found.num_columns()).collect();
    let found = found.project(&keep).map_err(|e| SqlError::internal(e.to_string()))?;
    let before = update_delete::table_rows(&table.arrow_schema_nullable(), found.columns()[1..=width].to_vec())?;
    Ok(Some((new, ChangedRows { ids, before, after: Some(columns.replaced(&found)?) })))
}

fn twice() -> SqlError {
    SqlError::new("21000", "ON CONFLICT DO UPDATE command cannot affect row a second time")
        .with_hint("Ensure that no rows proposed for insertion within the same command have duplicate constrained values.")
}

pub(crate) fn numbered(rows: &RecordBatch) -> Result<RecordBatch, SqlError> {
    let mut fields: Vec<Field> = rows.schema().fields().iter().map(|f| f.as_ref().clone()).collect();
    fields.push(Field::new(POSITION, DataType::Int64, false));
    let mut columns: Vec<ArrayRef> = rows.columns().to_vec();
    columns.push(Arc::new(Int64Array::from_iter_values(0..rows.num_rows() as i64)));
    RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map_err(|e| SqlError::internal(e.to_string()))
}
