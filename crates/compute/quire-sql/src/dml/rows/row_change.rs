//! An INSERT, UPDATE, DELETE or MERGE, compiled once for the row writer. [`row_run`](super::row_run) runs it.
//!
//! Its query is a row program. If the query needs a plan or returns many rows, the batch writer is used instead.

use std::ops::Range;
use std::sync::Arc;

use quire_binder::Type;
use quire_binder::tree::{Action, Change, Column, Expr, ExprKind, HiddenColumn, Insert, MergeAction, OnConflict, Source};
use quire_types::{Catalog, Deferrable, TableDef};

use crate::dml::batches::change_queries::{change_query, change_query_with_tables, joined_columns, merged_values};
use crate::dml::batches::staged_rows::staged_queries;
use crate::dml::change_kinds::{has_parts, operations_of};
use crate::dml::generated_columns::stored_positions;
use crate::dml::new_ids::{is_positioned, returns_new_places};
use crate::dml::own_queries::{unnamed_column, whole_row_expansion};
use crate::dml::query_rows::stored_types;
use crate::dml::row_expressions::{CompiledExpr, compile_over};
use crate::dml::rows::prepared_partitions::PreparedPartitions;
use crate::dml::rows::prepared_table::{PreparedTable, prepared_table};
use crate::dml::rules::on_conflict::Arbiters;
use crate::dml::rules::unique_key::{allows_early_check, checks_after_each_row, sets_key};
use crate::dml::triggers::firing::{Triggers, has_triggers};
use crate::dml::triggers::trigger_access::{TableAccess, table_access};
use crate::dml::write_context::WriteContext;
use crate::planner::statement_context::StatementContext;
use crate::program::expr::RowExpr;
use crate::program::prepared_query::PreparedQuery;
use crate::transaction::row_events::Operation;
use crate::transaction::row_keys::IndexedKey;

/// The most rows that a statement writes one by one, as values. From about this number, writing Arrow batches makes up for its setup time.
const ROWS_MAX: usize = 512;
/// The most rows that a statement writes one by one instead of as an Arrow batch, in two cases: each row needs a lookup or call that a
/// batch would do once, or the rows are constants, which a batch parses by column.
const COSTLY_ROWS_MAX: usize = 64;
/// The most rows that a statement writes without Arrow batches if their triggers access tables. Such rows are written one by one in any
/// case; the limit exists because their keys are buffered in memory that is not accounted for.
const TRIGGERED_ROWS_MAX: usize = 65_536;
/// The most VALUES rows for which an INSERT still counts as cheap.
const BRIEF_ROWS_MAX: usize = 16;

pub(crate) struct RowChange {
    pub(crate) change: Arc<Change>,
    pub(crate) table: Arc<PreparedTable>,
    /// The partitions of the table, if it is partitioned and the statement looks for rows in it.
    pub(super) partitions: Option<PreparedPartitions>,
    pub(crate) source: RowSource,
    /// The action (such as insert or update) for an input row of a DML statement, with the range of that row that holds the assigned
    /// values. A MERGE has one entry for each clause.
    pub(crate) steps: Vec<(Step, Range<usize>)>,
    pub(crate) upsert: Option<Upsert>,
    /// The compiled condition of each policy or CHECK OPTION in `change.checks`.
    pub(crate) checks: Vec<CompiledExpr>,
    /// RETURNING's expressions and the number of joined columns. The expressions read the target's columns, then the joined columns, then
    /// `xmax`.
    pub(crate) returning: Option<(Vec<CompiledExpr>, usize)>,
    pub(crate) operations: Vec<Operation>,
    pub(crate) triggers: Option<Box<Triggers>>,
    /// How the BEFORE ROW triggers may access tables; `None` if there are no such triggers.
    pub(crate) trigger_access: Option<TableAccess>,
    /// The positions of the columns that an INSERT omits and whose defaults never return the same value twice.
    pub(crate) drawn: Vec<usize>,
    /// Whether the statement has WHERE CURRENT OF.
    pub(crate) is_positioned: bool,
}

/// The source of a DML statement's input rows, in the layout of [`change_query`]. Rows that are found in partitions end with their
/// `tableoid`.
pub(crate) enum RowSource {
    Values(Vec<Vec<RowExpr>>),
    Query(Box<PreparedQuery>),
}

/// The action that a DML statement takes for one input row. INSERT and UPDATE carry the positions of the columns that get values.
pub(crate) enum Step {
    Insert(Vec<usize>),
    Update(Vec<usize>),
    Delete,
    Nothing,
}

/// An ON CONFLICT clause, compiled for writing single rows.
pub(crate) struct Upsert {
    pub(crate) arbiters: Vec<Arc<IndexedKey>>,
    pub(crate) update: Option<UpsertUpdate>,
}

/// The compiled WHERE and SET of DO UPDATE. The expressions read the existing row followed by the new row.
pub(crate) struct UpsertUpdate {
    pub(crate) filter: Option<CompiledExpr>,
    pub(crate) set: Vec<(usize, CompiledExpr)>,
}

impl RowChange {
    /// Compiles an INSERT, UPDATE, DELETE or MERGE for writing single rows. Returns `None` if it can only run over Arrow batches.
    pub(crate) fn new(cx: &WriteContext, change: &Change) -> Option<RowChange> {
        let (Source::Table(target), catalog) = (&change.target.source, cx.cell.catalog()) else { return None };
        let (def, (operations, set)) = (&target.def.0, operations_of(change));
        let triggers = Triggers::on(def, &set, &catalog, false).and_then(|triggers| triggers.fired_by(&operations)).map(Box::new);
        let is_supported = match &change.action {
            // Only the batch writer reports the places of new rows.
            _ if returns_new_places(change) => false,
            // Only the batch writer keeps the rows that ON CONFLICT replaces, and the source rows of what a MERGE inserts.
            Action::Insert(..) if !change.found_values().is_empty() => false,
            Action::Merge(_) if change.returning.is_some() => false,
            // A partition may compute a generated column by an expression of its own, after the row has been routed.
            Action::Insert(..) if def.is_partitioned() && change.returning.is_some() && stored_positions(def).next().is_some() => false,
            _ if def.is_partitioned() && has_triggers(def, &catalog) && !fires_in_place(change, triggers.as_deref(), &catalog) => false,
            Action::Insert(_, conflict) => !def.is_partitioned() || conflict.is_some() || change.checks.is_empty(),
            // This excludes a table with children by INHERITS, and ONLY a partitioned table.
            _ => has_parts(change) == def.is_partitioned() && !operations.is_empty(),
        };
        if !is_supported || def.columns.is_empty() || triggers.iter().any(|triggers| !triggers.before_statement(&operations).is_empty()) {
            return None;
        }
        let searches_partitions = def.is_partitioned() && !matches!(change.action, Action::Insert(_, None));
        let partitions = if searches_partitions { Some(PreparedPartitions::new(cx, change, &set)?) } else { None };
        let (source, table) = (RowSource::new(cx, change, partitions.as_ref())?, prepared_table(cx, def)?);
        // Only the batch writer lets the functions of a row see the rows before it.
        if !source.is_single() && staged_queries(cx, change).ok()?.is_some() {
            return None;
        }
        let before = triggers.as_ref().map(|triggers| triggers.before_row(&operations)).filter(|before| !before.is_empty());
        let (drawn, upsert) = match &change.action {
            Action::Insert(insert, conflict) => (
                table.drawn.iter().copied().filter(|position| !insert.columns.contains(position)).collect(),
                conflict.as_ref().map_or(Some(None), |conflict| Upsert::new(cx, change, conflict, &table).map(Some))?,
            ),
            _ => (vec![], None),
        };
        Some(RowChange {
            checks: change
                .checks
                .iter()
                .map(|check| over_target(cx, change, &check.condition, &change.target.columns))
                .collect::<Option<_>>()?,
            returning: change.returning.as_ref().map_or(Some(None), |returning| returned(cx, change, &returning.values).map(Some))?,
            steps: steps_of(change),
            trigger_access: before.map(|before| table_access(&before, &catalog)),
            change: Arc::new(change.clone()),
            table,
            partitions,
            source,
            upsert,
            operations,
            triggers,
            drawn,
            is_positioned: is_positioned(change),
        })
    }

    /// Returns the most rows that this DML statement writes one by one. More rows are written as Arrow batches.
    pub(crate) fn rows_max(&self) -> usize {
        match self.trigger_access {
            Some(TableAccess::Reads | TableAccess::Writes) => TRIGGERED_ROWS_MAX,
            None if self.upsert.is_none() && self.computed().all(CompiledExpr::is_simple) => ROWS_MAX,
            _ => COSTLY_ROWS_MAX,
        }
    }

    /// Whether the statement checks unique keys after each row instead of at its end.
    pub(crate) fn checks_each_key(&self) -> bool {
        self.trigger_access.is_some_and(|access| checks_after_each_row(access, &self.operations))
            && self.table.keys.iter().all(|key| allows_early_check(&self.table.def.constraints[key.key().ordinal as usize]))
    }

    pub(super) fn computed(&self) -> impl Iterator<Item = &CompiledExpr> {
        let updates = self.upsert.iter().flat_map(|upsert| &upsert.update);
        let of_update = updates.flat_map(|update| update.filter.iter().chain(update.set.iter().map(|(_, value)| value)));
        self.checks.iter().chain(self.returning.iter().flat_map(|(values, _)| values)).chain(of_update)
    }

    /// Whether `test` is true for all VALUES expressions, and all expressions of the table's definition, that the DML statement evaluates.
    fn has_only(&self, test: fn(&RowExpr) -> bool) -> bool {
        let of_step = |(step, _): &(Step, _)| match step {
            Step::Insert(given) => self.table.expressions(Some(given)).all(test),
            Step::Update(_) => self.table.expressions(None).all(test),
            Step::Delete | Step::Nothing => true,
        };
        self.steps.iter().all(of_step) && !matches!(&self.source, RowSource::Values(rows) if !rows.iter().flatten().all(test))
    }

    /// Whether the DML statement fires no trigger or referential action, checks no exclusion constraint, and routes no rows to partitions.
    fn is_self_contained(&self) -> bool {
        let ((operations, set), effects) = (operations_of(&self.change), &self.table.effects);
        let takes_keys = effects.incoming.iter().any(|key| operations.contains(&Operation::Delete) || sets_key(&key.positions, &set));
        self.triggers.is_none() && !takes_keys && effects.excluding.is_empty() && !self.table.def.is_partitioned()
    }

    /// Whether the statement itself has no trigger, subquery or call that could take long.
    pub(crate) fn computes_little(&self) -> bool {
        let is_source_brief = match &self.source {
            RowSource::Values(rows) => rows.iter().flatten().all(RowExpr::is_cheap),
            RowSource::Query(query) => query.is_brief(),
        };
        self.triggers.is_none() && is_source_brief && self.computed().all(CompiledExpr::is_simple)
    }

    /// Whether everything that the DML statement does, apart from the query that finds its rows, is cheap.
    pub(crate) fn writes_briefly(&self) -> bool {
        let has_many_rows = matches!(&self.source, RowSource::Values(rows) if rows.len() > BRIEF_ROWS_MAX);
        !has_many_rows && self.is_self_contained() && self.has_only(RowExpr::is_cheap) && self.computed().all(CompiledExpr::is_brief)
    }

    /// Whether the DML statement reads nothing except its query's rows and the keys that it locks. Using a sequence counts as a read,
    /// because of `setval`.
    pub(crate) fn reads_only_keys(&self) -> bool {
        let PreparedTable { def, references, .. } = self.table.as_ref();
        let are_immediate =
            def.constraints.iter().all(|constraint| constraint.deferrable == Deferrable::Not) && references.iter().all(Option::is_some);
        let is_simple = self.has_only(|expr| expr.is_pure() && expr.is_cheap()) && self.computed().all(CompiledExpr::is_simple);
        are_immediate && is_simple && self.is_self_contained() && !def.row_security.enabled && self.change.views.is_empty()
    }

    pub(crate) fn query(&self) -> Option<&PreparedQuery> {
        if let RowSource::Query(query) = &self.source { Some(query) } else { None }
    }
}

impl RowSource {
    /// Whether the source is known to have at most one row.
    fn is_single(&self) -> bool {
        match self {
            RowSource::Values(rows) => rows.len() == 1,
            RowSource::Query(query) => query.is_single(),
        }
    }

    fn new(cx: &StatementContext, change: &Change, partitions: Option<&PreparedPartitions>) -> Option<RowSource> {
        if let Action::Insert(Insert { rows, query: None, .. }, _) = &change.action {
            let has_parameters = rows[0].iter().any(|value| value.any(&mut |expr| matches!(expr.kind, ExprKind::Parameter(_))));
            let rows_max = if has_parameters { ROWS_MAX } else { COSTLY_ROWS_MAX };
            // The batch writer has its setup time for each partition.
            if rows.len() > rows_max * partitions.map_or(1, PreparedPartitions::count) {
                return None;
            }
            if let Ok(rows) = rows.iter().map(|row| row.iter().map(|value| compile_over(cx, value, &[])).collect()).collect() {
                return Some(RowSource::Values(rows));
            }
        }
        let needs_tables = partitions.is_some() && !matches!(change.action, Action::Insert(..));
        let query = if needs_tables { change_query_with_tables(cx, change).ok()? } else { change_query(cx, change).ok()? };
        stored_types(&query.columns, &cx.cell.catalog())?;
        Some(RowSource::Query(Box::new(PreparedQuery::new(cx, query))))
    }
}

impl Upsert {
    fn new(cx: &StatementContext, change: &Change, conflict: &OnConflict, table: &PreparedTable) -> Option<Upsert> {
        let arbiters = arbiter_keys(table, conflict.arbiter)?;
        let Some(update) = &conflict.update else { return Some(Upsert { arbiters, update: None }) };
        if !update.set.subqueries.is_empty() {
            return None;
        }
        let (columns, whole_row) =
            ([change.target.columns.as_slice(), &update.excluded.columns].concat(), whole_row_expansion(&update.excluded));
        let compile = |expr: &Expr| over_target(cx, change, &expr.with_columns(&whole_row), &columns);
        let set = update
            .set
            .columns
            .iter()
            .zip(&update.set.values)
            .map(|(position, value)| Some((*position, compile(value)?)))
            .collect::<Option<_>>()?;
        let filter = update.filter.as_ref().map_or(Some(None), |filter| compile(filter).map(Some))?;
        Some(Upsert { arbiters, update: Some(UpsertUpdate { filter, set }) })
    }
}

/// Whether the row writer can fire the triggers of a statement on a partitioned table. It can if there are none, or only BEFORE UPDATE
/// triggers without effects under ON CONFLICT, which never moves a row to another partition.
fn fires_in_place(change: &Change, triggers: Option<&Triggers>, catalog: &Catalog) -> bool {
    let table = change.table();
    // In a partition with triggers, only the batch writer computes the generated columns of a new row.
    let is_plain = |part: &Arc<TableDef>| {
        (part.id == table.id || catalog.triggers_on(part.id).next().is_none()) && stored_positions(part).next().is_none()
    };
    let may_fire = |triggers: &Triggers| {
        matches!(change.action, Action::Insert(..))
            && triggers.precede_only_existing_rows()
            && table_access(&triggers.before_row(&[Operation::Update]), catalog) == TableAccess::None
    };
    triggers.is_none_or(may_fire) && catalog.descendants(&table).iter().all(is_plain)
}

/// Returns the keys by which ON CONFLICT finds conflicts: the `chosen` one, or all. Returns `None` if the batch writer is needed, which
/// reports a deferrable arbiter and finds conflicts under an exclusion constraint.
pub(super) fn arbiter_keys(table: &PreparedTable, chosen: Option<usize>) -> Option<Vec<Arc<IndexedKey>>> {
    let chosen =
        Arbiters::of(&table.def, table.keys.iter().map(|key| key.key()), chosen).ok().filter(|chosen| chosen.exclusions.is_empty())?;
    Some(table.keys.iter().filter(|key| chosen.contains(key.key())).cloned().collect())
}

/// Compiles an expression that may read the target's whole row and its `tableoid`.
fn over_target(cx: &StatementContext, change: &Change, expr: &Expr, columns: &[Column]) -> Option<CompiledExpr> {
    let (target, table) = (&change.target, change.table());
    let hidden = [HiddenColumn::WholeRow, HiddenColumn::TableOid].map(|column| column.id(target.id));
    if !expr.any(&mut |expr| expr.as_column().is_some_and(|id| hidden.contains(&id))) {
        return CompiledExpr::new(cx, change, expr, columns);
    }
    let mut values = whole_row_expansion(target);
    values.extend((!table.is_partitioned()).then(|| (hidden[1], Expr::integer(table.id.0.into(), Type::OID))));
    CompiledExpr::new(cx, change, &expr.with_columns(&values), columns)
}

fn returned(cx: &StatementContext, change: &Change, values: &[Expr]) -> Option<(Vec<CompiledExpr>, usize)> {
    stored_types(change.columns()?, &cx.cell.catalog())?;
    let (joined, xmax) = (joined_columns(change), [unnamed_column(HiddenColumn::Xmax.id(change.target.id), Type::INT8)]);
    let columns = [change.target.columns.as_slice(), &joined, &xmax].concat();
    Some((values.iter().map(|value| over_target(cx, change, value, &columns)).collect::<Option<_>>()?, joined.len()))
}

fn steps_of(change: &Change) -> Vec<(Step, Range<usize>)> {
    let first = 1 + change.target.columns.len();
    let clauses = match &change.action {
        Action::Insert(insert, _) => return vec![(Step::Insert(insert.columns.clone()), 0..insert.columns.len())],
        Action::Update(set) => return vec![(Step::Update(set.columns.clone()), first..first + set.columns.len())],
        Action::Delete => return vec![(Step::Delete, 0..0)],
        Action::Merge(clauses) => clauses,
    };
    let (mut steps, mut values) = (vec![], 0..first + 1);
    for clause in clauses {
        values = values.end..values.end + merged_values(&clause.action).len();
        let step = match &clause.action {
            MergeAction::Insert(insert) => Step::Insert(insert.columns.clone()),
            MergeAction::Update(set) => Step::Update(set.columns.clone()),
            MergeAction::Delete => Step::Delete,
            MergeAction::Nothing => Step::Nothing,
        };
        steps.push((step, values.clone()));
    }
    steps
}
