//! Fires the triggers of a statement that changes rows.
//!
//! A writer calls [`triggers`] once per statement, and most tables have none. BEFORE triggers see each row before it is written and may
//! change or skip it; INSTEAD OF triggers replace the write. Events for AFTER triggers are queued until the statement's rows are in the
//! transaction ([`crate::dml::statement_end`]), and events for deferred triggers until the transaction ends
//! ([`crate::dml::constraints::deferred_constraints`]).

use std::sync::Arc;

use arrow::array::{Array, AsArray, BooleanArray};
use arrow::compute::kernels::zip::zip;
use arrow::compute::{concat_batches, filter_record_batch, prep_null_mask_filter};
use arrow::record_batch::RecordBatch;
use quire_binder::Type;
use quire_binder::tree::{Expr, Position};
use quire_error::sqlstate;
use quire_operators::held_rows::HeldRows;
use quire_settings::definer::Acting;
use quire_types::{Catalog, ColumnId, SqlType, TableDef, TriggerDef, TriggerEnabled, TriggerEvents, TriggerTiming};

use crate::SqlError;
use crate::dml::own_queries::compose;
use crate::dml::row_expressions::stored_values;
use crate::dml::write_context::WriteContext;
use crate::lower::definitions::{BoundRow, trigger_condition};
use crate::planner::function_service::FiredTrigger;
use crate::planner::statement_context::StatementContext;
use crate::postgres::builtin_functions::trigger_function_name;
use crate::postgres::oids::schema_name;
use crate::transaction::access::identity::ActingAs;
use crate::transaction::row_events::{Operation, RowEvents, TransitionTable};
use crate::transaction::state::Transaction;

/// The action that a security-restricted operation's error names for a deferred trigger, and for a deferred foreign key, which is a trigger
/// in PostgreSQL.
pub(crate) const FIRE_DEFERRED: &str = "fire deferred trigger";

/// The triggers of a table that a statement may fire, with the row events recorded for its AFTER triggers.
#[derive(Clone)]
pub(crate) struct Triggers {
    table: Arc<TableDef>,
    all: Vec<Arc<TriggerDef>>,
    /// The positions of the columns that an UPDATE assigns.
    set: Vec<usize>,
    /// The timing of the row triggers that see a row before it is written: INSTEAD OF for a view, otherwise BEFORE.
    first: TriggerTiming,
    /// The rows written so far, in order, for the AFTER triggers.
    changed: Vec<RowEvents>,
}

fn fires_for(events: TriggerEvents, operation: Operation) -> bool {
    match operation {
        Operation::Insert => events.insert,
        Operation::Update => events.update,
        Operation::Delete => events.delete,
        Operation::Truncate => events.truncate,
    }
}

impl Triggers {
    /// Collects the table's triggers that are enabled for the session, or returns `None` if there are none. `set` has the columns that an
    /// UPDATE assigns.
    pub(crate) fn on(table: &Arc<TableDef>, set: &[usize], catalog: &Catalog, replicates: bool) -> Option<Triggers> {
        let mut all = enabled(catalog, table, replicates);
        // The row triggers of a partitioned table also apply to each partition.
        for above in catalog.ancestors(table).into_iter().filter(|_| table.is_partition()) {
            let of_rows = enabled(catalog, &above, replicates).into_iter().filter(|trigger| trigger.for_each_row);
            all.extend(of_rows.map(|trigger| of_partition(&trigger, &above, table)));
        }
        all.sort_by(|one, other| one.name.cmp(&other.name));
        let first = if catalog.views.contains_key(&table.id) { TriggerTiming::InsteadOf } else { TriggerTiming::Before };
        (!all.is_empty()).then(|| Triggers { table: table.clone(), all, set: set.to_vec(), first, changed: vec![] })
    }

    /// Keeps only the triggers that one of the operations fires. Returns `None` if no trigger is left.
    pub(crate) fn fired_by(mut self, operations: &[Operation]) -> Option<Triggers> {
        self.all = self.all.iter().filter(|trigger| operations.iter().any(|operation| self.fires(trigger, *operation))).cloned().collect();
        (!self.all.is_empty()).then_some(self)
    }

    fn fires(&self, trigger: &TriggerDef, operation: Operation) -> bool {
        // An UPDATE OF trigger fires only if one of its columns is assigned.
        let is_set =
            || trigger.columns.is_empty() || self.set.iter().any(|position| trigger.columns.contains(&self.table.columns[*position].id));
        fires_for(trigger.events, operation) && (operation != Operation::Update || is_set())
    }

    fn of(&self, timing: TriggerTiming, for_each_row: bool, operation: Operation) -> Vec<Arc<TriggerDef>> {
        self.all
            .iter()
            .filter(|trigger| (trigger.timing, trigger.for_each_row) == (timing, for_each_row) && self.fires(trigger, operation))
            .cloned()
            .collect()
    }

    /// Whether a BEFORE ROW or INSTEAD OF trigger fires for the operation, and so may change or skip rows.
    pub(crate) fn has_before_row(&self, operation: Operation) -> bool {
        self.all.iter().any(|trigger| trigger.timing == self.first && trigger.for_each_row && self.fires(trigger, operation))
    }

    /// Whether an AFTER trigger may fire for the operation, and so needs the written rows.
    pub(crate) fn has_after(&self, operation: Operation) -> bool {
        self.all.iter().any(|trigger| trigger.timing == TriggerTiming::After && fires_for(trigger.events, operation))
    }

    /// Returns the BEFORE ROW or INSTEAD OF triggers that the operations fire.
    pub(crate) fn before_row(&self, operations: &[Operation]) -> Vec<Arc<TriggerDef>> {
        operations.iter().flat_map(|operation| self.of(self.first, true, *operation)).collect()
    }

    /// Whether a trigger fires for each row of an operation, before or after it.
    pub(crate) fn fire_for_rows(&self, operation: Operation) -> bool {
        self.all.iter().any(|trigger| trigger.for_each_row && fires_for(trigger.events, operation))
    }

    /// Returns the BEFORE STATEMENT triggers that the operations fire.
    pub(crate) fn before_statement(&self, operations: &[Operation]) -> Vec<Arc<TriggerDef>> {
        operations.iter().flat_map(|operation| self.of(TriggerTiming::Before, false, *operation)).collect()
    }

    /// Moves the row events recorded so far into a copy of this set of triggers, and returns the copy.
    pub(crate) fn take_events(&mut self) -> Triggers {
        let changed = std::mem::take(&mut self.changed);
        Triggers { table: self.table.clone(), all: self.all.clone(), set: self.set.clone(), first: self.first, changed }
    }

    /// Keeps only the row triggers. Statement triggers fire only for the table that the statement names.
    pub(crate) fn of_rows(mut self) -> Triggers {
        self.all.retain(|trigger| trigger.for_each_row);
        self
    }

    /// Whether all triggers fire before each row, and none for a new row.
    pub(crate) fn precede_only_existing_rows(&self) -> bool {
        self.all.iter().all(|trigger| trigger.for_each_row && trigger.timing == TriggerTiming::Before && !trigger.events.insert)
    }

    /// Returns a table's row triggers as those of a partition that has the table's order of columns.
    pub(crate) fn in_partition(&self, partition: &Arc<TableDef>) -> Triggers {
        let all = self.all.iter().map(|trigger| of_partition(trigger, &self.table, partition)).collect();
        Triggers { table: partition.clone(), all, set: self.set.clone(), first: self.first, changed: vec![] }
    }

    /// Records the old and new versions of written rows, if an AFTER trigger may need them.
    pub(crate) fn note(
        &mut self,
        operation: Operation,
        old: Option<&RecordBatch>,
        new: Option<&RecordBatch>,
        held_rows: &Arc<HeldRows>,
    ) -> Result<(), SqlError> {
        if old.or(new).is_some_and(|rows| rows.num_rows() > 0) && self.has_after(operation) {
            let collected = self.changed.len();
            let counted = |rows: Option<&RecordBatch>| rows.map(|rows| held_rows.count_next(collected, rows.clone())).transpose();
            self.changed.push(RowEvents { operation, old: counted(old)?, new: counted(new)? });
        }
        Ok(())
    }

    /// Builds a trigger's transition tables from all rows that the statement has changed, under the names that the trigger declares.
    fn transition_tables<'a>(&'a self, trigger: &'a TriggerDef, operation: Operation, changed: &[RowEvents]) -> Vec<TransitionTable<'a>> {
        let of_operation = || changed.iter().filter(|events| events.operation == operation);
        let old = trigger.old_table.as_deref().map(|name| (name, of_operation().filter_map(|events| events.old.clone()).collect()));
        let new = trigger.new_table.as_deref().map(|name| (name, of_operation().filter_map(|events| events.new.clone()).collect()));
        old.into_iter().chain(new).map(|(name, rows)| TransitionTable { name, table: &self.table, rows }).collect()
    }
}

/// Merges consecutive single-row events of the same operation, so that a trigger's function and its transition tables receive them in
/// batches.
fn in_batches(changed: Vec<RowEvents>, table: &TableDef) -> Result<Vec<RowEvents>, SqlError> {
    /// The most rows in a merged batch of trigger events, equal to the batch size of a query.
    const ROWS_MAX: usize = 8192;
    if changed.len() < 2 {
        return Ok(changed);
    }
    let schema = table.arrow_schema_nullable();
    let joined = |rows: Vec<&RecordBatch>| (!rows.is_empty()).then(|| concat_batches(&schema, rows)).transpose().map_err(internal);
    let runs = changed.chunk_by(|one, next| one.operation == next.operation && one.rows() == 1 && next.rows() == 1);
    let join = |run: &[RowEvents]| match run {
        [events] => Ok(events.clone()),
        _ => Ok(RowEvents {
            operation: run[0].operation,
            old: joined(run.iter().filter_map(|events| events.old.as_ref()).collect())?,
            new: joined(run.iter().filter_map(|events| events.new.as_ref()).collect())?,
        }),
    };
    runs.flat_map(|run| run.chunks(ROWS_MAX)).map(join).collect()
}

/// Returns the triggers on a table that are enabled for the session. `replicates` says whether the session is a replica.
fn enabled(catalog: &Catalog, table: &TableDef, replicates: bool) -> Vec<Arc<TriggerDef>> {
    let is_on = |trigger: &&Arc<TriggerDef>| match trigger.enabled {
        TriggerEnabled::Always => true,
        TriggerEnabled::Origin => !replicates,
        TriggerEnabled::Replica => replicates,
        TriggerEnabled::Disabled => false,
    };
    catalog.triggers_on(table.id).filter(is_on).cloned().collect()
}

fn internal(error: arrow::error::ArrowError) -> SqlError {
    SqlError::internal(error.to_string())
}

/// Copies a trigger of the ancestor table `above` for its partition `table`, mapping the column ids.
fn of_partition(trigger: &TriggerDef, above: &TableDef, table: &TableDef) -> Arc<TriggerDef> {
    let own = |id: &ColumnId| Some(table.columns[table.column_index(&above.column(*id)?.name)?].id);
    Arc::new(TriggerDef { table: table.id, columns: trigger.columns.iter().filter_map(own).collect(), ..trigger.clone() })
}

/// Whether a change of a table's rows may have to fire triggers.
pub(crate) fn has_triggers(table: &Arc<TableDef>, catalog: &Catalog) -> bool {
    let is_on = |table: &Arc<TableDef>| catalog.triggers_on(table.id).next().is_some();
    !catalog.triggers.is_empty() && (catalog.descendants(table).iter().any(is_on) || catalog.ancestors(table).iter().any(is_on))
}

/// Whether the session has `session_replication_role = replica`, which disables ordinary triggers and foreign keys.
pub(crate) fn is_replica_session(cx: &StatementContext) -> bool {
    cx.settings.lock().in_force().is_replica
}

/// Returns the triggers that a change of a table's rows may fire. `set` has the columns that an UPDATE assigns.
pub(crate) fn triggers(
    cx: &StatementContext,
    table: &Arc<TableDef>,
    set: &[usize],
    transaction: &Transaction,
) -> Result<Option<Triggers>, SqlError> {
    let catalog = transaction.catalog();
    if catalog.triggers.is_empty() {
        return Ok(None);
    }
    Ok(Triggers::on(table, set, catalog, is_replica_session(cx)))
}

/// Fires the BEFORE STATEMENT triggers of the operations.
pub(crate) async fn begin_triggers(
    cx: &mut WriteContext,
    triggers: Option<&Triggers>,
    operations: &[Operation],
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let Some(triggers) = triggers else { return Ok(()) };
    for operation in operations {
        for trigger in triggers.of(TriggerTiming::Before, false, *operation) {
            Box::pin(fire(cx, &triggers.table, &trigger, &of_statement(*operation), vec![], transaction)).await?;
        }
    }
    Ok(())
}

/// Fires the BEFORE ROW or INSTEAD OF triggers. Returns a mask of the rows that were not skipped, and their new versions.
pub(crate) async fn before_rows(
    cx: &mut WriteContext,
    triggers: &Triggers,
    operation: Operation,
    (old, new): (Option<RecordBatch>, Option<RecordBatch>),
    transaction: &mut Transaction,
) -> Result<(BooleanArray, Option<RecordBatch>), SqlError> {
    let events = RowEvents { operation, old, new };
    if triggers.of(triggers.first, true, operation).len() < 2 || events.rows() < 2 {
        return before_each(cx, triggers, events, transaction).await;
    }
    // Each row passes all triggers before the next row passes any.
    let (mut stay, mut made) = (vec![], vec![]);
    for row in 0..events.rows() {
        let (stays, row) = before_each(cx, triggers, events.row(row), transaction).await?;
        stay.push(stays.true_count() > 0);
        made.extend(row);
    }
    Ok((BooleanArray::from(stay), events.new.map(|rows| concat_batches(&rows.schema(), &made)).transpose().map_err(internal)?))
}

/// Fires each BEFORE ROW or INSTEAD OF trigger in turn for all the rows. Returns a mask of the rows that were not skipped, and their new
/// versions. The caller computes generated columns.
pub(crate) async fn before_each(
    cx: &mut WriteContext,
    triggers: &Triggers,
    mut events: RowEvents,
    transaction: &mut Transaction,
) -> Result<(BooleanArray, Option<RecordBatch>), SqlError> {
    let mut kept: Vec<bool> = vec![true; events.rows()];
    for trigger in &triggers.of(triggers.first, true, events.operation) {
        if events.rows() == 0 {
            break;
        }
        let fired = Box::pin(fire(cx, &triggers.table, trigger, &events, vec![], transaction)).await?;
        let Some((stays, changed)) = fired else { continue };
        let mut left = stays.iter();
        kept.iter_mut().filter(|kept| **kept).for_each(|kept| *kept = left.next().flatten() == Some(true));
        events.new = events.new.map(|_| changed);
        if stays.true_count() < stays.len() {
            events = events.chosen(&stays)?;
        }
    }
    Ok((BooleanArray::from(kept), events.new))
}

/// Fires the AFTER ROW and AFTER STATEMENT triggers, and queues the deferred ones. The statement's rows must already be in the transaction.
pub(crate) async fn fire_after(
    cx: &mut WriteContext,
    mut triggers: Triggers,
    operations: &[Operation],
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let _as_statement = ActingAs::statement_role(&cx.cell);
    let changed = in_batches(std::mem::take(&mut triggers.changed), &triggers.table)?;
    for events in &changed {
        let (mut now, mut later) = (vec![], vec![]);
        for trigger in triggers.of(TriggerTiming::After, true, events.operation) {
            let waits = trigger.constraint.is_some_and(|(when, _)| transaction.deferred.waits(trigger.table, &trigger.name, when));
            if waits { &mut later } else { &mut now }.push(trigger);
        }
        for trigger in later {
            // A deferred trigger's WHEN is evaluated now, not when the trigger fires.
            let wanted = condition_mask(cx, &trigger, &triggers.table, events)?;
            let events = wanted.map_or_else(|| Ok(events.clone()), |wanted| events.chosen(&wanted))?;
            if events.rows() > 0 {
                cx.cell.check_unrestricted(FIRE_DEFERRED)?;
            }
            transaction.deferred.fires(&trigger, events);
        }
        let rows = if now.len() < 2 { 1 } else { events.rows() };
        for row in 0..rows {
            let events = if rows == 1 { events.clone() } else { events.row(row) };
            for trigger in &now {
                let tables = triggers.transition_tables(trigger, events.operation, &changed);
                Box::pin(fire(cx, &triggers.table, trigger, &events, tables, transaction)).await?;
            }
        }
    }
    for operation in operations.iter().rev() {
        for trigger in triggers.of(TriggerTiming::After, false, *operation) {
            let tables = triggers.transition_tables(&trigger, *operation, &changed);
            Box::pin(fire(cx, &triggers.table, &trigger, &of_statement(*operation), tables, transaction)).await?;
        }
    }
    Ok(())
}

/// Fires a deferred constraint trigger for its queued row events.
pub(crate) async fn fire_deferred(
    cx: &mut WriteContext,
    trigger: &Arc<TriggerDef>,
    events: &RowEvents,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let Some(table) = transaction.catalog().tables.get(&trigger.table).cloned() else { return Ok(()) };
    cx.cell.set(transaction.scope());
    let unconditional = Arc::new(TriggerDef { condition: None, ..trigger.as_ref().clone() });
    Box::pin(fire(cx, &table, &unconditional, events, vec![], transaction)).await.map(drop)
}

/// Returns a mask of the rows that satisfy a trigger's WHEN condition, or `None` if the trigger has no condition.
fn condition_mask(cx: &WriteContext, trigger: &TriggerDef, table: &TableDef, events: &RowEvents) -> Result<Option<BooleanArray>, SqlError> {
    trigger.condition.as_ref().map(|condition| evaluate_when(cx, condition, table, events.old.as_ref(), events.new.as_ref())).transpose()
}

/// Calls a trigger's function for each row that satisfies its condition, or once for the statement if `events` has no rows. For a BEFORE
/// ROW or INSTEAD OF trigger, returns a mask of the rows that were not skipped and their new versions.
async fn fire(
    cx: &mut WriteContext,
    table: &Arc<TableDef>,
    trigger: &Arc<TriggerDef>,
    events: &RowEvents,
    transition_tables: Vec<TransitionTable<'_>>,
    transaction: &mut Transaction,
) -> Result<Option<(BooleanArray, RecordBatch)>, SqlError> {
    let wanted = condition_mask(cx, trigger, table, events)?;
    if wanted.as_ref().is_some_and(|wanted| wanted.true_count() == 0) {
        return Ok(None);
    }
    let RowEvents { operation, old, new } = events.clone();
    let Some(name) = trigger_function_name(trigger.function) else {
        let function = transaction.catalog().functions.get(trigger.function).cloned();
        let function = function.ok_or_else(|| SqlError::internal("the function of a trigger is gone"))?;
        let has_rows = old.as_ref().or(new.as_ref()).is_some();
        let schema = schema_name(transaction.catalog(), table.schema);
        let mut shown = None;
        if !transition_tables.is_empty() {
            let role = Acting::of_function(&function, transaction.catalog()).map_or(cx.cell.identity()?.current, Acting::role);
            shown = Some(transaction.show(transition_tables, cx.options.backend_pid, role));
        }
        let fired = FiredTrigger { trigger: trigger.clone(), function, table: table.clone(), schema, operation, old, new, wanted };
        let given = cx.call_trigger(fired, transaction).await?;
        shown.into_iter().for_each(|shown| transaction.hide(shown));
        return Ok(given.filter(|_| has_rows && trigger.timing != TriggerTiming::After));
    };
    let as_it_was = new.clone();
    let given = builtin_trigger(cx, name, trigger, table, (old, new))?;
    let (Some((stays, made)), Some(as_it_was)) = (given.filter(|_| trigger.timing == TriggerTiming::Before), as_it_was) else {
        return Ok(None);
    };
    let Some(wanted) = wanted else { return Ok(Some((stays, made))) };
    let stays = stays.iter().zip(wanted.iter()).map(|(stays, wanted)| Some(stays == Some(true) || wanted != Some(true))).collect();
    let columns = made.columns().iter().zip(as_it_was.columns()).map(|(made, was)| zip(&wanted, made, was));
    let columns = columns.collect::<Result<Vec<_>, _>>().map_err(internal)?;
    Ok(Some((stays, RecordBatch::try_new(made.schema(), columns).map_err(internal)?)))
}

/// Evaluates a trigger's WHEN condition for each row. A condition never reads an OLD or NEW row that its event lacks, so the other row can
/// stand in for it.
fn evaluate_when(
    cx: &WriteContext,
    condition: &str,
    table: &TableDef,
    old: Option<&RecordBatch>,
    new: Option<&RecordBatch>,
) -> Result<BooleanArray, SqlError> {
    let sides = old.or(new).zip(new.or(old)).map(<[_; 2]>::from);
    let bind = || trigger_condition(&cx.cell, table, condition);
    let truth = stored_values(cx, table, (condition, SqlType::Bool), &bind, sides.as_slice().as_flattened())?;
    Ok(if truth.null_count() == 0 { truth.as_boolean().clone() } else { prep_null_mask_filter(truth.as_boolean()) })
}

/// Runs a built-in trigger function: `moddatetime`, `suppress_redundant_updates_trigger` or `tsvector_update_trigger`.
fn builtin_trigger(
    cx: &WriteContext,
    name: &str,
    trigger: &TriggerDef,
    table: &Arc<TableDef>,
    (old, new): (Option<RecordBatch>, Option<RecordBatch>),
) -> Result<Option<(BooleanArray, RecordBatch)>, SqlError> {
    if name == crate::base::builtin::MODDATETIME {
        let rows = super::moddatetime::stamped(trigger, table, (old.as_ref(), new.as_ref()), &cx.statement_time_context())?;
        return Ok(Some((BooleanArray::from(vec![true; rows.num_rows()]), rows)));
    }
    let Some(new) = new else { return Ok(None) };
    if name == "suppress_redundant_updates_trigger" {
        let Some(old) = old else { return Ok(None) };
        let is_same = |row: usize| old.columns().iter().zip(new.columns()).all(|(old, new)| old.slice(row, 1) == new.slice(row, 1));
        return Ok(Some(((0..new.num_rows()).map(|row| Some(!is_same(row))).collect(), new)));
    }
    // The arguments are the target column, the text search configuration, and the source columns.
    let [target, configuration, sources @ ..] = trigger.arguments.as_slice() else {
        let message = "tsvector_update_trigger: arguments must be tsvector_field, ts_config, text_field1, ...)";
        return Err(SqlError::new(sqlstate::TRIGGER_PROTOCOL_VIOLATED, message));
    };
    let position = |name: &String| {
        let found = table.column_index(name);
        found.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist")))
    };
    let target = position(target)?;
    let bind = || {
        compose(cx, |binder| {
            let (row, mut texts) = (binder.add_table(table, None), vec![Expr::text(" ", Type::TEXT), Expr::text("", Type::TEXT)]);
            for name in sources {
                texts.push(row.columns[position(name)?].expr());
            }
            let text = binder.call("concat_ws", texts, Position::default())?;
            let configuration = Expr::text(configuration.trim_start_matches("pg_catalog."), Type::UNKNOWN);
            Ok(BoundRow { exprs: vec![binder.call("to_tsvector", vec![configuration, text], Position::default())?], columns: row.columns })
        })
    };
    let made = stored_values(cx, table, (&trigger.arguments.join("\0"), SqlType::Tsvector), &bind, &[&new])?;
    let mut columns = new.columns().to_vec();
    let wanted = table.columns[target].ty.arrow();
    columns[target] = arrow::compute::cast(&made, &wanted).map_err(|error| SqlError::internal(error.to_string()))?;
    let rows = RecordBatch::try_new(new.schema(), columns).map_err(|error| SqlError::internal(error.to_string()))?;
    Ok(Some((BooleanArray::from(vec![true; rows.num_rows()]), rows)))
}

/// Builds the event for a statement trigger: an operation without rows.
fn of_statement(operation: Operation) -> RowEvents {
    RowEvents { operation, old: None, new: None }
}

/// Returns the rows of a batch for which `wanted` is true.
pub(crate) fn filter_rows(rows: &RecordBatch, wanted: &BooleanArray) -> Result<RecordBatch, SqlError> {
    if wanted.true_count() == wanted.len() {
        return Ok(rows.clone());
    }
    filter_record_batch(rows, wanted).map_err(|error| SqlError::internal(error.to_string()))
}
