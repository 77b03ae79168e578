//! The entry point for all statements that change rows. A statement is prepared once, with its parameters, and then runs any number of
//! times.
//!
//! A few rows are written by the row writer ([`row_change`](super::rows::row_change)). For many rows, and for features that only the batch
//! writer has, constants replace the parameters and the statement runs over batches ([`modifying_ctes`](super::modifying_ctes)).

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use quire_binder::tree::{Change, ExprKind, Query, Source, Statement, Volatility};
use quire_types::{LockMode, SqlType, TableDef};

use crate::SqlError;
use crate::base::result::{OutputColumn, ValueResult, output_columns};
use crate::base::row_value::RowValue;
use crate::base::value_rows::ValueRows;
use crate::base::wire_values::as_stored;
use crate::dml::batches::found_rows::{QueryProgress, as_batch, stored_types};
use crate::dml::modifying_ctes::{RemainingParts, change_found_rows, run_change};
use crate::dml::own_queries::{batch_of, redirecting, stage};
use crate::dml::response::{Response, change_result};
use crate::dml::returning::ChangeOutcome;
use crate::dml::rows::named_rows::NamedRows;
use crate::dml::rows::row_change::RowChange;
use crate::dml::rows::row_run::RowOutcome;
use crate::dml::statement_end::{begin_parts, end_parts};
use crate::dml::write_context::WriteContext;
use crate::planner::binding::has_expression;
use crate::planner::parameters::substitute_values_in;
use crate::planner::statement_context::StatementContext;
use crate::program::prepared_query::{Inputs, PreparedQuery, QueryRows, STAGED};
use crate::transaction::locks::transaction_locks::Locks;
use crate::transaction::scope::Scope;
use crate::transaction::state::Transaction;

pub(crate) struct PreparedChange {
    statement: Statement,
    columns: Arc<Vec<OutputColumn>>,
    /// The data-modifying WITH queries, each with the types of its RETURNING. Later parts of the statement read the nth result as
    /// `Ephemeral(STAGED + n)`.
    parts: Vec<(RowChange, Vec<SqlType>)>,
    /// The main statement, prepared for writing single rows; `None` if the statement can only run over Arrow batches.
    main: Option<MainStatement>,
    writes_briefly: bool,
    reads_only_keys: bool,
    naming_mode: Option<LockMode>,
}

enum MainStatement {
    Change(Box<RowChange>),
    Query(Box<PreparedQuery>),
}

impl PreparedChange {
    pub(crate) fn new(cx: &WriteContext, statement: Statement) -> PreparedChange {
        let (parts, main) = match &statement {
            Statement::Change(change) if change.with.is_empty() => {
                (vec![], RowChange::new(cx, change).map(|change| MainStatement::Change(Box::new(change))))
            }
            _ => prepare_parts(cx, statement.clone()).map_or((vec![], None), |(parts, main)| (parts, Some(main))),
        };
        let columns = output_columns(statement.columns().unwrap_or_default(), &cx.cell.catalog());
        let mut prepared =
            PreparedChange { statement, columns, parts, main, writes_briefly: false, reads_only_keys: false, naming_mode: None };
        let writes_briefly = prepared.main.is_some() && prepared.changes().all(RowChange::writes_briefly);
        let is_volatile = || {
            has_expression(
                &prepared.statement,
                &|expr| matches!(&expr.kind, ExprKind::Call(call) if call.function.volatility() == Volatility::Volatile),
            )
        };
        let reads_only_keys =
            prepared.only_change().is_some_and(|change| change.reads_only_keys() && (change.query().is_none() || !is_volatile()));
        prepared.naming_mode = prepared.only_change().and_then(RowChange::naming_mode);
        PreparedChange { writes_briefly, reads_only_keys, ..prepared }
    }

    #[inline]
    fn main_change(&self) -> Option<&RowChange> {
        if let Some(MainStatement::Change(change)) = &self.main { Some(change) } else { None }
    }

    #[inline]
    fn only_change(&self) -> Option<&RowChange> {
        self.main_change().filter(|_| self.parts.is_empty())
    }

    fn changes(&self) -> impl Iterator<Item = &RowChange> {
        self.parts.iter().map(|(change, _)| change).chain(self.main_change())
    }

    /// Returns the target table, if the statement is a single INSERT, UPDATE, DELETE or MERGE that can be written row by row, without Arrow
    /// batches.
    pub(crate) fn table(&self) -> Option<&Arc<TableDef>> {
        self.only_change().map(|change| &change.table.def)
    }

    /// Whether the statement is cheap enough to run on a thread that serves clients.
    pub(crate) fn is_brief(&self) -> bool {
        self.writes_briefly
            && self.changes().filter_map(RowChange::query).all(PreparedQuery::is_brief)
            && !matches!(&self.main, Some(MainStatement::Query(query)) if !query.is_brief())
    }

    /// Whether the statement may [share one commit](crate::transaction::joint) with other autocommit statements that wait for the same row
    /// locks, provided that it identifies its rows by key.
    pub(crate) fn may_join(&self) -> bool {
        self.only_change().is_some_and(RowChange::computes_little)
    }

    /// Whether the statement is a plain INSERT … VALUES that needs no snapshot, because the key locks or the commit check its keys.
    pub(crate) fn inserts_values(&self) -> bool {
        self.reads_only_keys && self.only_change().is_some_and(|change| change.query().is_none() && change.upsert.is_none())
    }

    /// Whether the statement needs no snapshot if the transaction has locked the [rows that it identifies by
    /// key](PreparedChange::named_rows).
    pub(crate) fn reads_only_named_rows(&self) -> bool {
        self.reads_only_keys && self.is_brief()
    }

    /// Returns the locks of the rows that the statement changes, if it identifies the rows by their keys alone.
    pub(crate) fn named_rows(&self, cx: &StatementContext, parameters: &[RowValue]) -> Option<NamedRows> {
        self.only_change()?.named_rows(cx, parameters, self.naming_mode?)
    }

    /// Runs the prepared INSERT, UPDATE, DELETE or MERGE on the context's current snapshot.
    pub(crate) async fn run(
        &self,
        cx: &mut WriteContext,
        transaction: &mut Transaction,
        parameters: &[RowValue],
    ) -> Result<Response, SqlError> {
        let pin = transaction.pin_ids(self.table().map(|table| table.id));
        let response = match (self.only_change(), &self.main) {
            (Some(change), _) => self.run_last(change, cx, transaction, Inputs { parameters, rows_max: None, staged: &[] }).await?,
            (None, Some(main)) => Box::pin(self.run_parts(main, cx, transaction, parameters)).await?,
            (None, None) => {
                let mut statement = self.statement.clone();
                substitute_values_in(&mut statement, parameters, &cx.cell)?;
                Box::pin(run_change(cx, statement, transaction)).await?
            }
        };
        drop(pin);
        transaction.drop_dead_rows(&cx.engine.held_rows).map(|()| response)
    }

    async fn run_last(
        &self,
        change: &RowChange,
        cx: &mut WriteContext,
        transaction: &mut Transaction,
        inputs: Inputs<'_>,
    ) -> Result<Response, SqlError> {
        let tag = change.change.command();
        Ok(match change.run(cx, transaction, inputs).await? {
            RowOutcome::Done(count, None) => Response::Count(tag, count),
            RowOutcome::Done(_, Some(rows)) => Response::Values(ValueResult { columns: self.columns.clone(), rows, tag }),
            RowOutcome::UseBatchWriter(found) => {
                let written = Box::pin(change_in_batches(cx, &change.change, found, inputs, transaction)).await?;
                change_result(cx, written)
            }
        })
    }

    /// Runs the data-modifying WITH queries and then the main statement. As in PostgreSQL, all of them see the tables as they were before
    /// the statement.
    async fn run_parts(
        &self,
        main: &MainStatement,
        cx: &mut WriteContext,
        transaction: &mut Transaction,
        parameters: &[RowValue],
    ) -> Result<Response, SqlError> {
        let (scope, parts, mut returned) = (cx.cell.get(), begin_parts(cx), Vec::<Vec<RecordBatch>>::new());
        for (change, types) in &self.parts {
            let staged: Vec<&[RecordBatch]> = returned.iter().map(Vec::as_slice).collect();
            let inputs = Inputs { parameters, rows_max: None, staged: &staged };
            let rows = match change.run(cx, transaction, inputs).await? {
                RowOutcome::Done(_, rows) => vec![as_batch(&rows.unwrap_or_default(), types.iter().copied())?],
                RowOutcome::UseBatchWriter(found) => {
                    let written = Box::pin(change_in_batches(cx, &change.change, found, inputs, transaction)).await?;
                    stored_batches(cx, written, types)?
                }
            };
            returned.push(rows);
            cx.cell.set(scope.clone());
        }
        let staged: Vec<&[RecordBatch]> = returned.iter().map(Vec::as_slice).collect();
        let (inputs, columns) = (Inputs { parameters, rows_max: None, staged: &staged }, self.columns.clone());
        let response = match main {
            MainStatement::Change(change) => self.run_last(change, cx, transaction, inputs).await?,
            MainStatement::Query(query) => match query.run_with(cx, transaction, inputs).await? {
                QueryRows::Values(rows) => Response::Values(ValueResult { columns, rows, tag: "SELECT" }),
                QueryRows::Stream(rows) => Response::Rows(cx.rows(columns, rows, "SELECT", true)),
            },
        };
        Box::pin(end_parts(cx, parts, transaction)).await?;
        // The response's rows may be still to be computed.
        cx.cell.set(scope);
        Ok(response)
    }
}

/// Prepares a statement and its data-modifying WITH queries for writing single rows. Returns `None` if one of them can only run over Arrow
/// batches.
fn prepare_parts(cx: &WriteContext, statement: Statement) -> Option<(Vec<(RowChange, Vec<SqlType>)>, MainStatement)> {
    let (mut remaining, mut plain, mut parts) = (RemainingParts::of(statement), vec![], vec![]);
    while let Some(part) = remaining.parts.pop_front() {
        match part.statement {
            Statement::Change(mut change) => {
                change.with = [plain.clone(), change.with].concat();
                remaining.redirect(part.id, &Source::Ephemeral(STAGED + parts.len() as u64));
                parts.push((RowChange::new(cx, &change)?, stored_types(change.columns().unwrap_or_default(), &cx.cell.catalog())?));
            }
            Statement::Query(_) if remaining.would_vary(&part) => return None,
            Statement::Query(_) => plain.push(part),
        }
    }
    let main = match remaining.main {
        Statement::Change(change) => MainStatement::Change(Box::new(RowChange::new(cx, &Change { with: plain, ..*change })?)),
        Statement::Query(query) => MainStatement::Query(Box::new(PreparedQuery::new(cx, Query { with: plain, ..*query }))),
    };
    Some((parts, main))
}

/// Runs a prepared INSERT, UPDATE, DELETE or MERGE over Arrow batches instead of single rows.
async fn change_in_batches(
    cx: &mut WriteContext,
    change: &Change,
    found: QueryProgress,
    inputs: Inputs<'_>,
    transaction: &mut Transaction,
) -> Result<ChangeOutcome, SqlError> {
    transaction.require_snapshot()?;
    let mut statement = Statement::Change(Box::new(change.clone()));
    substitute_values_in(&mut statement, inputs.parameters, &cx.cell)?;
    let staged = inputs.staged.iter().map(|rows| stage(cx, rows)).collect::<Result<Vec<_>, _>>()?;
    for (rows, number) in staged.iter().zip(STAGED..) {
        statement.walk_mut(&mut redirecting(&Source::Ephemeral(number), &Source::Ephemeral(rows.number)));
    }
    let Statement::Change(change) = statement else { return Err(SqlError::internal("a change has become a query")) };
    Box::pin(change_found_rows(cx, *change, found, transaction)).await
}

/// Converts a statement's RETURNING result to at least one batch with the given storage types.
fn stored_batches(cx: &StatementContext, written: ChangeOutcome, types: &[SqlType]) -> Result<Vec<RecordBatch>, SqlError> {
    let (time_context, mut batches) = (cx.statement_time_context(), vec![as_batch(&ValueRows::new(types.len()), types.iter().copied())?]);
    for rows in written.returned.into_iter().flat_map(|(_, rows)| rows) {
        let columns = rows
            .columns()
            .iter()
            .zip(types)
            .map(|(values, ty)| Ok((Arc::new(ty.field("value", true)), as_stored(values, *ty, &time_context)?)));
        batches.push(batch_of(columns.collect::<Result<_, SqlError>>()?, rows.num_rows())?);
    }
    Ok(batches)
}

/// Acquires, in one request, the [locks that a statement's functions and triggers have
/// postponed](crate::transaction::locks::postponed_locks). Returns false if the statement has to run again.
pub(crate) async fn settle_locks(cx: &StatementContext, locks: &Locks) -> Result<bool, SqlError> {
    Box::pin(Scope { locks: locks.clone(), ..cx.cell.get() }.settle_locks(&cx.cell)).await
}

/// Acquires the locks that a statement has recorded instead of taking at once, before a function does something that cannot be repeated.
pub(crate) async fn require_locks(cx: &StatementContext, locks: &Locks) -> Result<(), SqlError> {
    Box::pin(Scope { locks: locks.clone(), ..cx.cell.get() }.require_locks(&cx.engine.source)).await
}
