//! The entry point for all statements that change rows. A statement is prepared once, with its parameters, and then runs any number of
//! times.
//!
//! A few rows are written by the row writer ([`row_change`](super::rows::row_change)). For many rows, and for features that only the batch
//! writer has, constants replace the parameters and the statement runs over batches ([`modifying_ctes`](super::modifying_ctes)).

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use futures::StreamExt;
use quire_binder::tree::{Change, ExprKind, Source, Statement, Volatility};
use quire_operators::errors::datafusion_error;
use quire_types::{LockMode, SqlType, TableDef};

use crate::SqlError;
use crate::base::result::{OutputColumn, ValueResult, output_columns};
use crate::base::row_value::RowValue;
use crate::base::value_rows::ValueRows;
use crate::base::wire_values::as_stored;
use crate::dml::batches::found_rows::QueryProgress;
use crate::dml::modifying_ctes::{RemainingParts, change_found_rows, run_change};
use crate::dml::own_queries::{batch_of, redirecting, stage};
use crate::dml::query_rows::{as_batch, stored_types};
use crate::dml::response::{Response, change_result};
use crate::dml::returning::ChangeOutcome;
use crate::dml::rows::named_rows::NamedRows;
use crate::dml::rows::row_change::RowChange;
use crate::dml::rows::row_run::RowOutcome;
use crate::dml::statement_end::{begin_parts, end_parts};
use crate::dml::write_context::WriteContext;
use crate::planner::binding::has_expression;
use crate::planner::parameters::substitute_values_in;
use crate::planner::query::drive_on_workers;
use crate::planner::statement_context::StatementContext;
use crate::program::prepared_query::{Inputs, PreparedQuery, QueryRows, STAGED};
use crate::transaction::locks::transaction_locks::Locks;
use crate::transaction::scope::Scope;
use crate::transaction::state::Transaction;

pub(crate) struct PreparedChange {
    statement: Statement,
    columns: Arc<Vec<OutputColumn>>,
    /// The WITH queries that [run by themselves](RemainingParts::next_part), each with the types of its result. Later parts of the
    /// statement read the nth result as `Ephemeral(STAGED + n)`.
    parts: Vec<(Part, Vec<SqlType>)>,
    /// The main statement, prepared for writing single rows; `None` if the statement can only run over Arrow batches.
    main: Option<Part>,
    writes_briefly: bool,
    reads_only_keys: bool,
    naming_mode: Option<LockMode>,
}

/// A prepared WITH query or main statement.
enum Part {
    Change(Box<RowChange>),
    Query(Box<PreparedQuery>),
}

impl Part {
    /// Returns `None` for a change that can only run over Arrow batches.
    fn new(cx: &WriteContext, statement: Statement) -> Option<Part> {
        Some(match statement {
            Statement::Change(change) => Part::Change(Box::new(RowChange::new(cx, &change)?)),
            Statement::Query(query) => Part::Query(Box::new(PreparedQuery::new(cx, *query))),
        })
    }

    #[inline]
    fn change(&self) -> Option<&RowChange> {
        if let Part::Change(change) = self { Some(change) } else { None }
    }

    fn query(&self) -> Option<&PreparedQuery> {
        match self {
            Part::Change(change) => change.query(),
            Part::Query(query) => Some(query),
        }
    }

    /// Runs a WITH query to completion. Returns its result as at least one batch with the storage types `types`.
    async fn rows(
        &self,
        types: &[SqlType],
        cx: &mut WriteContext,
        transaction: &mut Transaction,
        inputs: Inputs<'_>,
    ) -> Result<Vec<RecordBatch>, SqlError> {
        let (mut values, mut batches) = (ValueRows::default(), vec![]);
        match self {
            Part::Change(change) => match change.run(cx, transaction, inputs).await? {
                RowOutcome::Done(_, rows) => values = rows.unwrap_or_default(),
                RowOutcome::UseBatchWriter(found) => {
                    let written = Box::pin(change_in_batches(cx, &change.change, found, inputs, transaction)).await?;
                    for rows in written.returned.into_iter().flat_map(|(_, rows)| rows) {
                        batches.push(stored_batch(cx, &rows, types)?);
                    }
                }
            },
            Part::Query(query) => match query.run_with(cx, transaction, inputs).await? {
                QueryRows::Values(rows) => values = rows,
                QueryRows::Stream(stream) => {
                    let mut stream = drive_on_workers(stream);
                    while let Some(rows) = stream.next().await {
                        cx.engine.held_rows.push(&mut batches, stored_batch(cx, &rows.map_err(datafusion_error)?, types)?)?;
                    }
                }
            },
        }
        if batches.is_empty() {
            cx.engine.held_rows.push(&mut batches, as_batch(&values, types.iter().copied())?)?;
        }
        Ok(batches)
    }
}

impl PreparedChange {
    pub(crate) fn new(cx: &WriteContext, statement: Statement) -> PreparedChange {
        let (parts, main) = match &statement {
            Statement::Change(change) if change.with.is_empty() => {
                (vec![], RowChange::new(cx, change).map(|change| Part::Change(Box::new(change))))
            }
            _ => prepare_parts(cx, statement.clone()).map_or((vec![], None), |(parts, main)| (parts, Some(main))),
        };
        let columns = output_columns(statement.columns().unwrap_or_default(), &cx.cell.catalog());
        let mut prepared =
            PreparedChange { statement, columns, parts, main, writes_briefly: false, reads_only_keys: false, naming_mode: None };
        let writes_briefly = prepared.main.is_some() && prepared.all_parts().filter_map(Part::change).all(RowChange::writes_briefly);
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
    fn only_change(&self) -> Option<&RowChange> {
        self.main.as_ref()?.change().filter(|_| self.parts.is_empty())
    }

    fn all_parts(&self) -> impl Iterator<Item = &Part> {
        self.parts.iter().map(|(part, _)| part).chain(&self.main)
    }

    /// Returns the target table, if the statement is a single INSERT, UPDATE, DELETE or MERGE that can be written row by row, without Arrow
    /// batches.
    pub(crate) fn table(&self) -> Option<&Arc<TableDef>> {
        self.only_change().map(|change| &change.table.def)
    }

    /// Whether the statement is cheap enough to run on a thread that serves clients.
    pub(crate) fn is_brief(&self) -> bool {
        self.writes_briefly && self.all_parts().filter_map(Part::query).all(PreparedQuery::is_brief)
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
        transaction.drop_dead_rows(&cx.engine.held_rows)?;
        transaction.count_memory(&cx.engine.held_rows.tallies);
        Ok(response)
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

    /// Runs the WITH queries and then the main statement. As in PostgreSQL, all of them see the tables as they were before the statement.
    async fn run_parts(
        &self,
        main: &Part,
        cx: &mut WriteContext,
        transaction: &mut Transaction,
        parameters: &[RowValue],
    ) -> Result<Response, SqlError> {
        let (scope, parts, mut returned) = (cx.cell.get(), begin_parts(cx), Vec::<Vec<RecordBatch>>::new());
        for (part, types) in &self.parts {
            let staged: Vec<&[RecordBatch]> = returned.iter().map(Vec::as_slice).collect();
            let inputs = Inputs { parameters, rows_max: None, staged: &staged };
            let rows = Box::pin(part.rows(types, cx, transaction, inputs)).await?;
            returned.push(rows);
            cx.cell.set(scope.clone());
        }
        let staged: Vec<&[RecordBatch]> = returned.iter().map(Vec::as_slice).collect();
        let (inputs, columns) = (Inputs { parameters, rows_max: None, staged: &staged }, self.columns.clone());
        let response = match main {
            Part::Change(change) => self.run_last(change, cx, transaction, inputs).await?,
            Part::Query(query) => match query.run_with(cx, transaction, inputs).await? {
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

/// Prepares the parts of a statement that has WITH queries. Returns `None` if one of them can only run over Arrow batches.
fn prepare_parts(cx: &WriteContext, statement: Statement) -> Option<(Vec<(Part, Vec<SqlType>)>, Part)> {
    let (mut remaining, mut parts) = (RemainingParts::of(statement), vec![]);
    while let Some((id, part)) = remaining.next_part(cx).ok()? {
        remaining.redirect(id, &Source::Ephemeral(STAGED + parts.len() as u64));
        let types = stored_types(part.columns().unwrap_or_default(), &cx.cell.catalog())?;
        parts.push((Part::new(cx, part)?, types));
    }
    Some((parts, Part::new(cx, remaining.into_main())?))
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

/// Converts the leading columns of a batch to the storage types `types`.
fn stored_batch(cx: &StatementContext, rows: &RecordBatch, types: &[SqlType]) -> Result<RecordBatch, SqlError> {
    let time_context = cx.statement_time_context();
    let columns = rows
        .columns()
        .iter()
        .zip(types)
        .map(|(values, ty)| Ok((Arc::new(ty.field("value", true)), as_stored(values, *ty, &time_context)?)));
    batch_of(columns.collect::<Result<_, SqlError>>()?, rows.num_rows())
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
