//! [`PreparedQuery`]: the single entry point for queries. It runs a row program where that is faster, and DataFusion otherwise.

use std::sync::{Arc, LazyLock};

use datafusion::physical_plan::SendableRecordBatchStream;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quire_binder::Type;
use quire_binder::tree::{Column, Expr, Query};

use super::code::Program;
use super::keyed_row::KeyedRow;
pub(crate) use super::machine::Inputs;
use super::machine::Machine;
pub(crate) use super::planned_run::STAGED;
use super::planning;
use super::survey::Survey;
use super::{compiler, explain, planned_run};
use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::base::value_rows::ValueRows;
use crate::planner::parameters::substitute_values;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// The highest estimated cost, a few hundred microseconds, at which a query compiled to run without DataFusion may run on a thread that
/// serves clients.
const BRIEF_COST_MAX: f64 = 4_000.0;
/// The maximum back-off after row-by-row execution of a query was abandoned: DataFusion runs the query at most this many times before
/// row-by-row execution is tried again.
const PAUSE_RUNS_MAX: u32 = 64;
/// The work (a few milliseconds' worth) after which a query compiled to run without DataFusion checks whether its tables still have the
/// sizes that it was planned for.
const REVIEW_WORK: u64 = 20_000;

static RUNS: LazyLock<metrics::Counter> = LazyLock::new(|| metrics::counter!("quire_sql_row_programs_total"));

/// A bound query with parameters, for the definitions and settings of one statement context.
pub(crate) struct PreparedQuery {
    query: Query,
    /// What the query reads and calls, for compiling it to run without DataFusion; `None` if only DataFusion can run it.
    survey: Option<Survey>,
    keyed_row: Option<KeyedRow>,
    state: Mutex<State>,
}

/// The rows from one run of a prepared query.
pub(crate) enum QueryRows {
    /// All rows of the result, computed by the row-at-a-time interpreter. Any rows that a locking clause names are locked.
    Values(ValueRows),
    /// DataFusion's rows, which are computed on the task that polls the stream.
    Stream(SendableRecordBatchStream),
}

#[derive(Default)]
struct State {
    program: Option<Arc<Program>>,
    /// The row limit that the query was planned for as a row program, which runs without DataFusion. The limit is ignored if the query
    /// returns at most one row anyway.
    rows_max: Option<usize>,
    is_single: bool,
    is_brief: bool,
    /// Whether each execution of the query is planned with its parameters' values, which may prove the predicate of a partial index.
    wants_values: bool,
    /// The binary logarithms of the tables' sizes at planning time.
    sizes: Vec<u32>,
    /// The work that a query compiled to run without DataFusion has done since its tables' sizes were last compared with those at planning
    /// time.
    work: u64,
    /// The number of executions that go to DataFusion before the query is planned as a row program again. `next_pause` is that number after
    /// the next failure.
    pause: u32,
    next_pause: u32,
}

impl PreparedQuery {
    pub(crate) fn new(context: &StatementContext, query: Query) -> PreparedQuery {
        let (survey, mut state) = (Survey::of(&query), State::default());
        let keyed_row =
            survey.as_ref().filter(|_| planning::is_enabled(context)).and_then(|survey| state.plan(context, query.clone(), survey));
        // The first run may have a newer snapshot than this plan.
        state.work = REVIEW_WORK;
        PreparedQuery { query, survey, keyed_row, state: Mutex::new(state) }
    }

    pub(crate) fn columns(&self) -> &[Column] {
        &self.query.columns
    }

    /// Whether the query's next execution first tries the row-by-row interpreter instead of DataFusion.
    pub(crate) fn is_program(&self) -> bool {
        self.state.lock().program.is_some()
    }

    /// Whether the query's next execution is cheap enough for a thread that serves client connections.
    #[inline]
    pub(crate) fn is_brief(&self) -> bool {
        self.state.lock().is_brief
    }

    /// Whether the query is known to return at most one row.
    pub(crate) fn is_single(&self) -> bool {
        self.state.lock().is_single
    }

    /// Whether the query may call a volatile or user-defined function.
    pub(crate) fn may_have_effects(&self) -> bool {
        self.survey.as_ref().is_none_or(|survey| survey.has_effects)
    }

    #[inline]
    pub(crate) fn keyed_row(&self) -> Option<&KeyedRow> {
        self.keyed_row.as_ref()
    }

    /// Runs a prepared query with the current statement's snapshot and checked privileges.
    pub(crate) async fn run(
        &self,
        context: &mut StatementContext,
        transaction: &mut Transaction,
        parameters: &[RowValue],
        rows_max: Option<usize>,
    ) -> Result<QueryRows, SqlError> {
        self.run_with(context, transaction, Inputs { parameters, rows_max, staged: &[] }).await
    }

    pub(crate) async fn run_with(
        &self,
        context: &mut StatementContext,
        transaction: &mut Transaction,
        inputs: Inputs<'_>,
    ) -> Result<QueryRows, SqlError> {
        if let Some(rows) = self.try_values(context, transaction, inputs).await? {
            return Ok(QueryRows::Values(rows));
        }
        self.start_planned(context, transaction, inputs).await.map(QueryRows::Stream)
    }

    /// Runs the query and collects its rows as values.
    pub(crate) async fn values(
        &self,
        context: &mut StatementContext,
        transaction: &mut Transaction,
        parameters: &[RowValue],
        rows_max: Option<usize>,
    ) -> Result<ValueRows, SqlError> {
        self.values_with(context, transaction, Inputs { parameters, rows_max, staged: &[] }).await
    }

    pub(crate) async fn values_with(
        &self,
        context: &mut StatementContext,
        transaction: &mut Transaction,
        inputs: Inputs<'_>,
    ) -> Result<ValueRows, SqlError> {
        match self.run_with(context, transaction, inputs).await? {
            QueryRows::Values(rows) => Ok(rows),
            QueryRows::Stream(stream) => {
                Box::pin(planned_run::collect(context, stream, self.columns(), inputs.rows_max.unwrap_or(usize::MAX))).await
            }
        }
    }

    /// Runs the query in the row-at-a-time interpreter instead of DataFusion. Returns `None`, without any side effect, if the query has no
    /// program for that interpreter or the program gives up.
    pub(crate) async fn try_values(
        &self,
        context: &mut StatementContext,
        transaction: &mut Transaction,
        inputs: Inputs<'_>,
    ) -> Result<Option<ValueRows>, SqlError> {
        let Some(survey) = self.survey.as_ref().filter(|_| planning::is_enabled(context)) else { return Ok(None) };
        if context.work.analyzed.as_ref().is_some_and(Vec::is_empty) && !survey.tables.is_empty() {
            return self.analyze(context, transaction, inputs).await;
        }
        let Some(program) = self.program_for(context, survey, inputs)? else { return Ok(None) };
        let (rows, work) = {
            let mut machine = Machine::new(&program, context, transaction, inputs);
            (machine.run().await?, machine.work)
        };
        match rows {
            Some(_) => self.state.lock().note_run(work),
            None => self.state.lock().note_failure(),
        }
        Ok(rows)
    }

    fn program_for(&self, context: &StatementContext, survey: &Survey, inputs: Inputs<'_>) -> Result<Option<Arc<Program>>, SqlError> {
        let mut state = self.state.lock();
        // A program with side effects cannot rely on giving up, so its tables are looked at before each run.
        let is_due = self.keyed_row.is_none() && (state.work >= REVIEW_WORK || survey.has_effects || state.program.is_none());
        let has_paused = state.program.is_none() && state.pause == 0 && !state.wants_values;
        if has_paused || state.rows_max != inputs.rows_max && !state.is_single || is_due && state.is_outdated(context, survey) {
            state.rows_max = inputs.rows_max;
            state.plan(context, self.limited(inputs.rows_max), survey);
        }
        if state.program.is_none() && state.wants_values {
            let mut custom = State::default();
            custom.plan(context, self.with_values(context, inputs)?, survey);
            return Ok(custom.program);
        }
        state.pause = state.pause.saturating_sub(1);
        Ok(state.program.clone())
    }

    fn start_planned<'a>(
        &'a self,
        context: &'a mut StatementContext,
        transaction: &'a mut Transaction,
        inputs: Inputs<'a>,
    ) -> BoxFuture<'a, Result<SendableRecordBatchStream, SqlError>> {
        Box::pin(async move {
            let query = self.with_values(context, inputs)?;
            planned_run::start(context, transaction, query, inputs.staged).await
        })
    }

    /// Runs the query of a DML statement for EXPLAIN ANALYZE in the interpreter for small queries, and records its plan. Returns `None` if
    /// the query needs DataFusion.
    fn analyze<'a>(
        &'a self,
        context: &'a mut StatementContext,
        transaction: &'a mut Transaction,
        inputs: Inputs<'a>,
    ) -> BoxFuture<'a, Result<Option<ValueRows>, SqlError>> {
        Box::pin(async move {
            let Some(program) = explain::ExplainedProgram::of(context, &self.with_values(context, inputs)?) else { return Ok(None) };
            let Some((rows, node)) = program.run(context, transaction, inputs).await? else { return Ok(None) };
            context.work.analyzed = Some(vec![node]);
            Ok(Some(rows))
        })
    }

    fn limited(&self, rows_max: Option<usize>) -> Query {
        let mut query = self.query.clone();
        query.limit = query.limit.or_else(|| Some(Expr::integer(i64::try_from(rows_max?).ok()?, Type::INT8)));
        query
    }

    fn with_values(&self, context: &StatementContext, inputs: Inputs<'_>) -> Result<Query, SqlError> {
        let mut query = self.limited(inputs.rows_max);
        substitute_values(&mut query, inputs.parameters, &context.cell).map(|()| query)
    }
}

impl State {
    /// Plans and compiles the query for the row-at-a-time interpreter. Returns its `KeyedRow` if it reads a single row by key.
    fn plan(&mut self, context: &StatementContext, query: Query, survey: &Survey) -> Option<KeyedRow> {
        *self = State { rows_max: self.rows_max, next_pause: self.next_pause, pause: PAUSE_RUNS_MAX, ..State::default() };
        let (plan, wants_values) = planning::plan(context, query, survey);
        (self.wants_values, self.sizes) = (wants_values, sizes(context, survey).collect());
        let plan = plan?;
        let mut program = compiler::compile(&plan, &context.cell, None)?;
        let (keyed_row, estimate) = (KeyedRow::of(&plan, survey, &context.cell), plan.root.estimate);
        if keyed_row.is_some() {
            (program.is_keyed, program.budget) = (true, u64::MAX);
        }
        self.is_brief = program.is_cheap && !survey.calls_users && estimate.cost + estimate.once <= BRIEF_COST_MAX;
        self.is_single = estimate.is_single && self.rows_max.is_none();
        (self.program, self.pause) = (Some(Arc::new(program)), 0);
        keyed_row
    }

    #[inline]
    fn note_run(&mut self, work: u64) {
        RUNS.increment(1);
        (self.work, self.next_pause) = (self.work + work, self.next_pause / 2);
        // A run that has lived on credit was too long for a thread that serves clients.
        self.is_brief &= self.program.as_ref().is_some_and(|program| work <= program.budget);
    }

    fn is_outdated(&mut self, context: &StatementContext, survey: &Survey) -> bool {
        self.work = 0;
        sizes(context, survey).zip(&self.sizes).any(|(now, then)| now.abs_diff(*then) > 1)
    }

    fn note_failure(&mut self) {
        metrics::counter!("quire_sql_row_programs_abandoned_total").increment(1);
        // If a program planned for the actual values has failed, the values do not help.
        self.wants_values &= self.program.take().is_some();
        (self.is_brief, self.pause, self.next_pause) = (false, self.next_pause, (2 * self.next_pause + 1).min(PAUSE_RUNS_MAX));
    }
}

fn sizes(context: &StatementContext, survey: &Survey) -> impl Iterator<Item = u32> {
    survey.tables.iter().map(move |table| context.cell.with(|scope| planning::rows_with_descendants(scope, table) + 1).ilog2())
}
