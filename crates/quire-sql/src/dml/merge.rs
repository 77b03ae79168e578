//! MERGE: a query joins the source with the target's rows and tells, row by row, which clause applies and what values it gives.

use std::sync::Arc;

use arrow::array::{AsArray, BooleanArray};
use arrow::compute::{cast, filter_record_batch};
use arrow::datatypes::{DataType, Int32Type};
use arrow::record_batch::RecordBatch;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Join, JoinConstraint, JoinOperator, Merge, MergeAction, MergeClause, MergeClauseKind, MergeInsertExpr,
    MergeInsertKind, MergeUpdateExpr, Query, Statement, TableFactor, TableWithJoins, Value, With,
};
use futures::StreamExt;
use quire_types::{PolicyCommand, ROW_ID_FIELD, TableDef};

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::dml::change_start::{Intent, WriteMode};
use crate::dml::column_defaults::fill_default;
use crate::dml::generated_columns::check_insert;
use crate::dml::policy_checks::{Checked, PolicyChecks};
use crate::dml::returning::Written;
use crate::dml::set_clause::assigned;
use crate::dml::table_change::{ChangedRows, TableChange};
use crate::dml::update_delete::{ChangedColumns, Target, row_ids, table_rows};
use crate::names::columns::named_columns;
use crate::names::merge_clauses::is_matched;
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::syntax::expressions::{binary, case, column_of, equal, quoted};
use crate::syntax::merge_actions::{does_nothing, inserts_defaults};
use crate::syntax::overriding::Overriding;
use crate::syntax::queries;
use crate::syntax::user_calls::may_vary;
use crate::transaction::pending_write::slices;
use crate::transaction::row_events::Operation;
use crate::transaction::state::Transaction;

/// What the number of the clause is called where it is a column.
const CLAUSE: &str = "quire:clause";

/// What a clause does; `at` is the query's column with the first of its values.
enum Action {
    Update { columns: ChangedColumns, at: usize, count: usize },
    Delete,
    Insert { targets: Vec<usize>, at: usize },
    Nothing,
}

impl Action {
    /// What it is to triggers.
    fn operation(&self) -> Option<Operation> {
        match self {
            Action::Update { .. } => Some(Operation::Update),
            Action::Delete => Some(Operation::Delete),
            Action::Insert { .. } => Some(Operation::Insert),
            Action::Nothing => None,
        }
    }
}

/// A MERGE, ready to run.
pub(crate) struct MergePlan {
    table: Arc<TableDef>,
    /// Row id (NULL where the source's row met none), the table's columns, the number of the clause, then each clause's values.
    query: Box<Query>,
    actions: Vec<Action>,
    /// The mode of the change of a table above, if this is a part of one.
    whole: Option<WriteMode>,
}

impl MergePlan {
    /// The table that changes.
    pub(crate) fn table(&self) -> &Arc<TableDef> {
        &self.table
    }

    /// As a part of a change of a table above, whose policies and statement triggers count.
    pub(crate) fn of_part(self, whole: WriteMode) -> MergePlan {
        MergePlan { whole: Some(whole), ..self }
    }

    /// What the clauses do, in the order in which statement triggers fire.
    pub(crate) fn operations(&self) -> Vec<Operation> {
        let is_done = |operation: &Operation| self.actions.iter().any(|action| action.operation() == Some(*operation));
        [Operation::Insert, Operation::Update, Operation::Delete].into_iter().filter(is_done).collect()
    }

    /// The positions of the columns that any clause sets.
    pub(crate) fn set(&self) -> Vec<usize> {
        let set = self.actions.iter().flat_map(|action| if let Action::Update { columns, .. } = action { columns.set() } else { &[] });
        set.copied().collect()
    }

    /// The query, for parameters' types and EXPLAIN.
    pub(crate) fn into_query(self) -> Statement {
        Statement::Query(self.query)
    }
}

impl StatementContext {
    /// What a MERGE does, at the current scope. `with` are queries that it reads by name.
    pub(crate) fn plan_merge(&self, merge: Merge, with: Option<With>) -> Result<MergePlan, SqlError> {
        check_reachable(&merge.clauses)?;
        let target = self.target(TableWithJoins { relation: merge.table.clone(), joins: vec![] }, PolicyCommand::Select)?;
        self.plan_merge_of(target, merge, with)
    }

    /// Likewise, of a table that is given.
    pub(crate) fn plan_merge_of(&self, target: Target, merge: Merge, with: Option<With>) -> Result<MergePlan, SqlError> {
        let Merge { source, on, clauses, output, .. } = merge;
        if output.is_some() {
            return Err(SqlError::unsupported("MERGE … RETURNING"));
        }
        let table = target.def.clone();
        let matched = Expr::IsNotNull(Box::new(target.column(ROW_ID_FIELD)));
        let inserts = clauses.iter().any(|clause| !is_matched(clause));
        let mut number = numbered(&clauses, &matched);
        // Each value asks for the number again.
        let once = may_vary(&number).then(|| as_column(&mut number));
        let mut values = vec![number.clone()];
        let mut actions = vec![];
        // Row id and columns come first.
        let first = 1 + table.columns.len();
        for (i, clause) in clauses.into_iter().enumerate() {
            let at = first + values.len();
            let (action, given) = self.merge_action(&target, clause.action, at)?;
            let here = equal(number.clone(), integer(i));
            values.extend(given.into_iter().map(|value| case([(here.clone(), value)], None)));
            actions.push(action);
        }
        let from = joined(source, target.relation().relation, *on, inserts);
        let mut query = queries::select(target.items(vec![], values), [from].into_iter().chain(once).collect(), None);
        query.with = with;
        Ok(MergePlan { table, query, actions, whole: None })
    }

    fn merge_action(&self, target: &Target, action: MergeAction, at: usize) -> Result<(Action, Vec<Expr>), SqlError> {
        let table = &target.def;
        match action {
            action if does_nothing(&action) => Ok((Action::Nothing, vec![])),
            MergeAction::Update(MergeUpdateExpr { update_predicate: Some(_), .. } | MergeUpdateExpr { delete_predicate: Some(_), .. })
            | MergeAction::Insert(MergeInsertExpr { insert_predicate: Some(_), .. }) => {
                Err(SqlError::syntax("syntax error at or near \"WHERE\""))
            }
            MergeAction::Update(update) => {
                let (set, values) = assigned(&target.def, &target.alias, update.assignments)?;
                Ok((Action::Update { columns: self.changed_columns(table, &set)?, at, count: values.len() }, values))
            }
            MergeAction::Delete { .. } => Ok((Action::Delete, vec![])),
            MergeAction::Insert(insert) if inserts_defaults(&insert) => Ok((Action::Insert { targets: vec![], at }, vec![])),
            MergeAction::Insert(insert) => {
                let mut targets = named_columns(table, &insert.columns)?;
                let MergeInsertKind::Values(mut rows) = insert.kind else {
                    return Err(SqlError::syntax("syntax error at or near \"ROW\""));
                };
                if rows.rows.len() > 1 {
                    return Err(SqlError::syntax("syntax error at or near \",\""));
                }
                let Some(given) = rows.rows.first().map(|row| row.len()) else { return Err(SqlError::syntax("VALUES has no row")) };
                if given > targets.len() {
                    return Err(SqlError::syntax("INSERT has more expressions than target columns"));
                }
                if given < targets.len() && !insert.columns.is_empty() {
                    return Err(SqlError::syntax("INSERT has more target columns than expressions"));
                }
                targets.truncate(given);
                check_insert(table, &targets, Some(&rows), Overriding::None)?;
                let mut values = vec![];
                if let Some(row) = rows.rows.first_mut() {
                    for (expr, &target) in row.iter_mut().zip(&targets) {
                        fill_default(expr, &table.columns[target])?;
                        values.push(expr.clone());
                    }
                }
                Ok((Action::Insert { targets, at }, values))
            }
        }
    }

    /// Runs it.
    pub(crate) async fn merge(&mut self, plan: MergePlan, transaction: &mut Transaction) -> Result<Written, SqlError> {
        let (operations, set) = (plan.operations(), plan.set());
        let MergePlan { table, query, actions, whole } = plan;
        let checks = if whole.is_some() { MergeChecks::default() } else { MergeChecks::of(self, &table, &actions).await? };
        let planned = query::plan(&self.context, Statement::Query(query)).await?;
        let (plan, mut found) = self.start(&planned, transaction).await?;
        let parts = std::slice::from_ref(&table);
        let intent = Intent { what: "MERGE", table: &table, parts, operations: &operations, set: &set, finds_rows: true };
        let begun = self.begin_change(&intent, whole, transaction).await?;
        let change = self.table_change(&intent, begun, transaction).await?;
        // To triggers the rows come in their order, whatever is done to each.
        let rows_at_once = if change.has_triggers() { 1 } else { change.rows_at_once() };
        let mut merging = Merging { table: table.clone(), checks, change, for_partitions: vec![] };
        self.work.plan = Some(plan);
        let mut count = 0;
        while let Some(batch) = found.next().await {
            for batch in slices(batch.map_err(datafusion_error)?, rows_at_once) {
                count += self.merge_batch(&mut merging, &actions, &batch, transaction).await?;
            }
        }
        let Merging { change, for_partitions, checks, .. } = merging;
        if !for_partitions.is_empty() {
            let written = Box::pin(self.insert_in_parts(&table, for_partitions, ("MERGE", change.mode()), transaction)).await?;
            for rows in &written {
                // As the partitions' BEFORE triggers have left them.
                self.check_policies(checks.inserted.as_ref(), rows).await?;
                count += rows.num_rows();
            }
        }
        self.end_change(change, &operations, transaction).await?;
        Ok(Written::rows("MERGE", count as u64))
    }

    /// Does to each row what its clause says; how many were changed.
    async fn merge_batch(
        &mut self,
        merging: &mut Merging,
        actions: &[Action],
        batch: &RecordBatch,
        transaction: &mut Transaction,
    ) -> Result<usize, SqlError> {
        let numbers =
            cast(batch.column(1 + merging.table.columns.len()), &DataType::Int32).map_err(|e| SqlError::internal(e.to_string()))?;
        let numbers = numbers.as_primitive::<Int32Type>();
        let mut count = 0;
        for (i, action) in actions.iter().enumerate() {
            let here: BooleanArray = numbers.iter().map(|number| Some(number == Some(i as i32))).collect();
            let rows = filter_record_batch(batch, &here).map_err(|e| SqlError::internal(e.to_string()))?;
            if rows.num_rows() > 0 {
                count += self.merge_rows(merging, action, &rows, transaction).await?;
            }
        }
        Ok(count)
    }

    /// Does what a clause says for its rows; how many it changed.
    async fn merge_rows(
        &mut self,
        Merging { table, checks, change, for_partitions }: &mut Merging,
        action: &Action,
        rows: &RecordBatch,
        transaction: &mut Transaction,
    ) -> Result<usize, SqlError> {
        let width = table.columns.len();
        let project = |columns: Vec<usize>| rows.project(&columns).map_err(|e| SqlError::internal(e.to_string()));
        let (operation, of_target) = match action {
            Action::Nothing => return Ok(0),
            Action::Insert { targets, at } => {
                let new = self.complete(table, targets, &project((*at..*at + targets.len()).collect())?).await?;
                if table.is_partitioned() {
                    self.check_policies(checks.inserted.as_ref(), &new).await?;
                    self.engine.held_rows.push(for_partitions, new)?;
                    return Ok(0);
                }
                let (new, _) = self.before_insert(change, new, transaction).await?;
                self.check_policies(checks.inserted.as_ref(), &new).await?;
                self.write_new(change, &new, transaction).await?;
                return Ok(new.num_rows());
            }
            Action::Delete => (Operation::Delete, &checks.deleted),
            Action::Update { .. } => (Operation::Update, &checks.updated),
        };
        let (ids, before) = (row_ids(rows, 0), table_rows(&table.arrow_schema_nullable(), rows.columns()[1..=width].to_vec())?);
        self.check_policies(of_target.as_ref(), &before).await?;
        for id in &ids {
            if !change.take(*id, operation, transaction)? {
                return Err(SqlError::new("21000", "MERGE command cannot affect row a second time")
                    .with_hint("Ensure that not more than one source row matches any one target row."));
            }
        }
        let after = match action {
            // As an UPDATE's query gives it: row id, columns, values.
            Action::Update { columns, at, count } => Some(columns.replaced(&project((0..=width).chain(*at..*at + *count).collect())?)?),
            _ => None,
        };
        let (rows, _) = self.before_change(change, ChangedRows { ids, before, after }, transaction).await?;
        if let Some(after) = &rows.after {
            self.check_policies(checks.replaced.as_ref(), after).await?;
        }
        Ok(self.write_changed(change, rows, transaction).await?.num_rows())
    }
}

/// A MERGE under way.
struct Merging {
    table: Arc<TableDef>,
    checks: MergeChecks,
    change: TableChange,
    /// New rows of a partitioned table, which go to their partitions at the end.
    for_partitions: Vec<RecordBatch>,
}

/// What policies ask of a MERGE's rows.
#[derive(Default)]
struct MergeChecks {
    /// Rows that are updated, as they were and as they are then.
    updated: Option<PolicyChecks>,
    replaced: Option<PolicyChecks>,
    deleted: Option<PolicyChecks>,
    inserted: Option<PolicyChecks>,
}

impl MergeChecks {
    async fn of(session: &StatementContext, table: &Arc<TableDef>, actions: &[Action]) -> Result<MergeChecks, SqlError> {
        let mut checks = MergeChecks::default();
        let has = |is: fn(&Action) -> bool| actions.iter().any(is);
        if has(|action| matches!(action, Action::Update { .. })) {
            checks.updated = session.policy_checks((table, None), PolicyCommand::Update, Checked::Target).await?;
            checks.replaced = session.policy_checks((table, None), PolicyCommand::Update, Checked::New).await?;
        }
        if has(|action| matches!(action, Action::Delete)) {
            checks.deleted = session.policy_checks((table, None), PolicyCommand::Delete, Checked::Target).await?;
        }
        if has(|action| matches!(action, Action::Insert { .. })) {
            checks.inserted = session.policy_checks((table, None), PolicyCommand::Insert, Checked::New).await?;
        }
        Ok(checks)
    }
}

/// A clause without a condition ends its kind.
pub(crate) fn check_reachable(clauses: &[MergeClause]) -> Result<(), SqlError> {
    if clauses.iter().any(|c| matches!(c.clause_kind, MergeClauseKind::NotMatchedBySource | MergeClauseKind::NotMatchedByTarget)) {
        return Err(SqlError::unsupported("WHEN NOT MATCHED BY"));
    }
    if clauses.is_empty() {
        return Err(SqlError::syntax("syntax error at end of input"));
    }
    for kind in [true, false] {
        let of_kind: Vec<&MergeClause> = clauses.iter().filter(|clause| is_matched(clause) == kind).collect();
        if of_kind.iter().rev().skip(1).any(|clause| clause.predicate.is_none()) {
            return Err(SqlError::syntax("unreachable WHEN clause specified after unconditional WHEN clause"));
        }
    }
    Ok(())
}

/// The number of the first clause that applies, from 0; NULL when none does.
fn numbered(clauses: &[MergeClause], matched: &Expr) -> Expr {
    let branches = clauses.iter().enumerate().map(|(i, clause)| {
        let kind = match is_matched(clause) {
            true => matched.clone(),
            false => Expr::Nested(Box::new(not(matched.clone()))),
        };
        let condition = match &clause.predicate {
            Some(predicate) => binary(kind, BinaryOperator::And, Expr::Nested(Box::new(predicate.clone()))),
            None => kind,
        };
        (condition, integer(i))
    });
    case(branches, None)
}

/// A relation that computes the number once for each row; its column takes the number's place.
fn as_column(number: &mut Expr) -> TableWithJoins {
    let name = quoted(CLAUSE);
    let number = std::mem::replace(number, column_of(&name, CLAUSE));
    let mut relation = queries::derived(queries::select(vec![queries::item(number, CLAUSE)], vec![], None), name, vec![]);
    if let TableFactor::Derived { lateral, .. } = &mut relation.relation {
        *lateral = true;
    }
    relation
}

fn not(expr: Expr) -> Expr {
    match expr {
        Expr::IsNotNull(inner) => Expr::IsNull(inner),
        other => other,
    }
}

fn integer(i: usize) -> Expr {
    Expr::Value(Value::Number(i.to_string(), false).into())
}

/// `source [LEFT] JOIN target ON condition`
fn joined(source: TableFactor, target: TableFactor, on: Expr, outer: bool) -> TableWithJoins {
    let constraint = JoinConstraint::On(on);
    let join_operator = if outer { JoinOperator::LeftOuter(constraint) } else { JoinOperator::Inner(constraint) };
    TableWithJoins { relation: source, joins: vec![Join { relation: target, global: false, join_operator }] }
}
