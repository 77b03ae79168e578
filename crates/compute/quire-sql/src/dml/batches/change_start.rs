//! The start of a change: fires BEFORE STATEMENT triggers, and decides whether rows are written in batches or one by one.
//!
//! A BEFORE ROW trigger sees the rows that its statement has written so far, and may change its own table. If such a trigger may access any
//! table, each row is therefore added to the transaction before the trigger fires for the next row. The same holds for a
//! [function that reads the table](super::staged_rows).

use std::sync::Arc;

use quire_binder::tree::Change;
use quire_types::{Catalog, KeyPart, TableDef, TriggerDef};

use crate::SqlError;
use crate::dml::rules::unique_key::checks_after_each_row;
use crate::dml::triggers::firing::{Triggers, begin_triggers, triggers};
use crate::dml::triggers::trigger_access::{TableAccess, table_access};
use crate::dml::write_context::WriteContext;
use crate::planner::statement_context::StatementContext;
use crate::transaction::pinned_ids::IdPin;
use crate::transaction::row_events::Operation;
use crate::transaction::state::Transaction;

/// A description of the write that a statement is about to start: its command, tables, operations and assigned columns.
pub(crate) struct WriteIntent<'a> {
    /// The name of the SQL command, such as `INSERT`, for error messages.
    pub(crate) what: &'static str,
    /// The table that the statement names.
    pub(crate) table: &'a Arc<TableDef>,
    /// The tables that store the affected rows: the named table, its partitions or its children.
    pub(crate) parts: &'a [Arc<TableDef>],
    pub(crate) operations: &'a [Operation],
    /// The positions of the columns that an update sets.
    pub(crate) set: &'a [usize],
    /// Whether the statement looks up existing rows. False for a plain INSERT or COPY.
    pub(crate) finds_rows: bool,
    /// Whether the statement's functions read the table, and must see each row as soon as it is written.
    pub(crate) is_staged: bool,
}

impl<'a> WriteIntent<'a> {
    /// Describes a plain INSERT or a COPY into a table that stores the rows itself.
    pub(crate) fn to_insert(what: &'static str, table: &'a Arc<TableDef>) -> WriteIntent<'a> {
        WriteIntent {
            what,
            table,
            parts: std::slice::from_ref(table),
            operations: &[Operation::Insert],
            set: &[],
            finds_rows: false,
            is_staged: false,
        }
    }
}

/// The state of a statement that writes its rows one by one.
pub(crate) struct RowByRow {
    /// A copy of the transaction from before any of the statement's triggers ran.
    pub(crate) start: Transaction,
    /// A guard that keeps the row ids that the statement's query found valid while the rows are written.
    pub(crate) pin: IdPin,
    /// Whether unique keys are checked for each row instead of at the end. An INSERT does so if a trigger could remove a duplicate.
    pub(crate) checks_each_key: bool,
    /// Whether a row that has changed since `start` is skipped instead of refused, because only a function can have changed the row.
    pub(crate) skips_changed_rows: bool,
}

/// Whether a statement writes row by row, and whether its rows may change partition. The mode applies to each of the statement's partitions
/// or child tables.
#[derive(Clone, Default)]
pub(crate) struct WriteMode {
    pub(crate) row_by_row: Option<Arc<RowByRow>>,
    /// The partitioned table within which an updated row may move to another partition.
    pub(crate) moves_within: Option<Arc<TableDef>>,
    /// The statement on the partitioned table, if its query has run for all partitions. Their statements then lack WITH, FROM and WHERE.
    pub(crate) queried: Option<Arc<Change>>,
}

impl WriteMode {
    pub(crate) fn is_row_by_row(&self) -> bool {
        self.row_by_row.is_some()
    }

    /// Returns this write mode with updated rows allowed to move between the partitions of `table`, if it is partitioned.
    pub(crate) fn moving_within(self, table: &Arc<TableDef>) -> WriteMode {
        WriteMode { moves_within: table.is_partitioned().then(|| table.clone()), ..self }
    }
}

/// The triggers and write mode of a statement whose BEFORE STATEMENT triggers have run.
#[derive(Default)]
pub(crate) struct StartedChange {
    pub(crate) triggers: Option<Triggers>,
    pub(crate) mode: WriteMode,
}

/// Fires a statement's BEFORE STATEMENT triggers and chooses its write mode. For a partition or child table, `whole` is the mode of the
/// enclosing statement, and only row triggers fire.
pub(crate) async fn begin_change(
    cx: &mut WriteContext,
    intent: &WriteIntent<'_>,
    whole: Option<WriteMode>,
    transaction: &mut Transaction,
) -> Result<StartedChange, SqlError> {
    let triggers = triggers(cx, intent.table, intent.set, transaction)?;
    match whole {
        Some(mode) => Ok(StartedChange { triggers: triggers.map(Triggers::of_rows), mode }),
        None if !intent.is_staged
            && (triggers.is_none() && intent.table.has_only_own_rows() || transaction.catalog().triggers.is_empty()) =>
        {
            Ok(StartedChange::default())
        }
        None => Box::pin(begin_with_triggers(cx, intent, triggers, transaction)).await,
    }
}

async fn begin_with_triggers(
    cx: &mut WriteContext,
    intent: &WriteIntent<'_>,
    triggers: Option<Triggers>,
    transaction: &mut Transaction,
) -> Result<StartedChange, SqlError> {
    let WriteIntent { what, parts, operations, finds_rows, is_staged, .. } = *intent;
    let access = row_trigger_access(cx, intent, transaction)?;
    let of_statement: Vec<_> = triggers.iter().flat_map(|triggers| triggers.before_statement(operations)).collect();
    let may_change_rows_first = finds_rows && table_access(&of_statement, transaction.catalog()) == TableAccess::Writes;
    if access == TableAccess::None && !may_change_rows_first && !is_staged {
        begin_triggers(cx, triggers.as_ref(), operations, transaction).await?;
        return Ok(StartedChange { triggers, mode: WriteMode::default() });
    }
    let mut pin = IdPin::default();
    for part in parts {
        transaction.write(what, part.id, part.version)?.pin_ids(&mut pin);
    }
    let start = transaction.clone();
    begin_triggers(cx, triggers.as_ref(), operations, transaction).await?;
    // The query's rows predate the statement's triggers. If a trigger has changed the table, each row has to be looked up again.
    let has_changed = parts.iter().any(|part| {
        let is_truncated = !transaction.own().of(part.id).is_some_and(|write| write.is_pinned_by(&pin));
        is_truncated || transaction.write_mark(part.id) != start.write_mark(part.id)
    });
    let checks_each_key = checks_after_each_row(access, operations);
    let skips_changed_rows = is_staged && access < TableAccess::Writes && !has_changed;
    let is_row_by_row = access > TableAccess::None || has_changed || is_staged;
    let row_by_row = is_row_by_row.then(|| Arc::new(RowByRow { start, pin, checks_each_key, skips_changed_rows }));
    Ok(StartedChange { triggers, mode: WriteMode { row_by_row, ..WriteMode::default() } })
}

/// Returns how the BEFORE ROW triggers of a statement may access tables. Returns `TableAccess::None` if no trigger could distinguish
/// batches from single rows.
fn row_trigger_access(cx: &StatementContext, intent: &WriteIntent<'_>, transaction: &Transaction) -> Result<TableAccess, SqlError> {
    let WriteIntent { table, parts, operations, set, .. } = *intent;
    let catalog = transaction.catalog();
    let set: Vec<&str> = set.iter().map(|position| table.columns[*position].name.as_str()).collect();
    let before_rows = |parts: &[Arc<TableDef>], operations: &[Operation]| -> Result<Vec<Arc<TriggerDef>>, SqlError> {
        let mut found = vec![];
        for part in parts {
            let set: Vec<usize> = set.iter().filter_map(|name| part.column_index(name)).collect();
            found.extend(triggers(cx, part, &set, transaction)?.iter().flat_map(|triggers| triggers.before_row(operations)));
        }
        Ok(found)
    };
    let access = match table_access(&before_rows(parts, operations)?, catalog) {
        // Batches change the order of trigger calls only if they split the new rows: by conflict, or by partition.
        TableAccess::Ordered if !operations.contains(&Operation::Insert) || operations.len() == 1 && parts.len() == 1 => TableAccess::None,
        access => access,
    };
    if !table.is_partitioned() || !operations.contains(&Operation::Update) {
        return Ok(access);
    }
    let sets_key = sets_partition_key(table, &set, catalog);
    if !sets_key && before_rows(parts, &[Operation::Update])?.is_empty() {
        return Ok(access);
    }
    // A row that moves is deleted from one partition and inserted into another. Batches would insert it after all updates.
    let all = catalog.with_rows(table);
    let moving = [before_rows(&all, &[Operation::Insert])?, before_rows(parts, &[Operation::Delete])?].concat();
    let mut least = TableAccess::None;
    for part in all.iter().filter(|_| sets_key) {
        if triggers(cx, part, &[], transaction)?.is_some_and(|triggers| triggers.fire_for_rows(Operation::Insert)) {
            least = TableAccess::Ordered;
        }
    }
    Ok(access.max(least).max(table_access(&moving, catalog)))
}

/// Whether a column named in `set` may be in the partition key of the table or of one of its descendants.
pub(crate) fn sets_partition_key(table: &Arc<TableDef>, set: &[&str], catalog: &Catalog) -> bool {
    catalog.descendants(table).iter().any(|table| sets_own_key(table, set))
}

/// Whether a column named in `set` may be in the table's own partition key.
pub(crate) fn sets_own_key(table: &TableDef, set: &[&str]) -> bool {
    table.inheritance.key.iter().flat_map(|key| &key.parts).any(|part| match &part.part {
        KeyPart::Column(id) => table.column(*id).is_some_and(|column| set.contains(&column.name.as_str())),
        KeyPart::Expression { sql, .. } => set.iter().any(|name| sql.contains(name)),
    })
}
