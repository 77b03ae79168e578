//! The state that every kind of statement runs with: the node's engine, the planner's state, the snapshot and the settings.

use std::sync::Arc;

use arrow::datatypes::{Field, Fields, Schema};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::prelude::SessionContext;
use futures::{StreamExt, TryStreamExt};
use quire_binder::Type;
use quire_binder::tree::{Expr, Query};
use quire_client::View;
use quire_error::{Notice, sqlstate};
use quire_operators::database_memory::DatabaseMemory;
use quire_operators::errors::datafusion_error;
use quire_settings::options::SessionOptions;
use quire_settings::settings::{EffectiveSettings, SharedSettings};
use quire_values::TimeContext;

use crate::SqlError;
use crate::base::result::{OutputColumn, Rows, Run, ValueResult};
use crate::base::row_printer::are_small;
use crate::base::row_value::RowValue;
use crate::base::wire_values::to_wire;
use crate::names::resolver::Resolver;
use crate::names::user_types;
use crate::planner::binding_context::RecentContexts;
use crate::planner::engine::Engine;
use crate::planner::function_service::RunFunctions;
use crate::planner::parameters::Parameters;
use crate::planner::query;
use crate::planner::statement_stats::StatementStats;
use crate::transaction::cursor_rows::Cursors;
use crate::transaction::scope::ScopeCell;
use crate::transaction::state::Transaction;

/// The part of a session's state that statements use. Transaction blocks and prepared statements stay in the session itself.
pub(crate) struct StatementContext {
    pub(crate) engine: Arc<Engine>,
    pub(crate) context: SessionContext,
    pub(crate) cell: Arc<ScopeCell>,
    /// The part of the node's memory that all sessions of this database share.
    pub(crate) database_memory: Arc<DatabaseMemory>,
    pub(crate) settings: SharedSettings,
    pub(crate) contexts: RecentContexts,
    /// The settings that were last applied to the planner's configuration.
    pub(crate) applied: Option<Arc<EffectiveSettings>>,
    /// The notices to send to the client before the statement's CommandComplete.
    pub(crate) notices: Vec<Notice>,
    /// The execution statistics of the current statement.
    pub(crate) work: StatementStats,
    pub(crate) options: SessionOptions,
    /// The parameters of the current statement.
    pub(crate) parameters: Arc<Parameters>,
    /// Whether the statement runs in a transaction block.
    pub(crate) is_in_block: bool,
    /// The depth of nested function calls at which the current statement runs.
    pub(crate) depth: usize,
    /// The nested session that runs user-defined functions for this context, created at the first call.
    pub(crate) callee: Option<Box<dyn RunFunctions>>,
    /// The session's open SQL cursors, which functions may also open and fetch from.
    pub(crate) cursors: Cursors,
}

impl StatementContext {
    pub(crate) fn new(
        engine: Arc<Engine>,
        options: SessionOptions,
        settings: SharedSettings,
        cell: Arc<ScopeCell>,
        context: SessionContext,
    ) -> StatementContext {
        StatementContext {
            database_memory: engine.memories.of(cell.database()),
            engine,
            context,
            cell,
            settings,
            contexts: RecentContexts::default(),
            applied: None,
            notices: vec![],
            work: StatementStats::default(),
            options,
            parameters: Arc::default(),
            is_in_block: false,
            depth: 0,
            callee: None,
            cursors: Cursors::default(),
        }
    }

    /// Returns the pool that the statement reserves memory from.
    pub(crate) fn memory(&self) -> Arc<dyn MemoryPool> {
        self.database_memory.clone()
    }

    pub(crate) fn notice(&mut self, severity: &'static str, code: &'static str, message: impl Into<String>) {
        if !self.settings.lock().is_sent_to_client(severity) {
            return;
        }
        self.notices.push(Notice { severity, code, message: message.into(), detail: None, hint: None });
    }

    pub(crate) fn notice_with_detail(&mut self, severity: &'static str, code: &'static str, message: String, detail: String) {
        if self.settings.lock().is_sent_to_client(severity) {
            self.notices.push(Notice { severity, code, message, detail: Some(detail), hint: None });
        }
    }

    pub(crate) fn search_path(&self) -> Arc<[String]> {
        self.settings.lock().search_path()
    }

    /// Returns the effective values of the run-time parameters that every statement reads.
    pub(crate) fn in_force(&self) -> Arc<EffectiveSettings> {
        self.settings.lock().in_force().clone()
    }

    pub(crate) fn resolver<'a>(&self, transaction: &'a Transaction, search_path: &'a [String]) -> Resolver<'a> {
        Resolver { catalog: transaction.catalog(), search_path }
    }

    /// Narrows a read view to the session's database. Fails with 3D000 if the database has been dropped.
    pub(crate) fn of_database(&self, view: &View) -> Result<Arc<View>, SqlError> {
        self.engine.databases.view(self.cell.database(), view)
    }

    /// Returns the latest snapshot that any session took on this node, for this session's database, if that snapshot has all definitions.
    pub(crate) fn latest_view(&self) -> Option<Arc<View>> {
        self.of_database(self.engine.client.latest_view()?.as_ref()).ok()
    }

    /// Returns the time zone, date style and current time with which the current statement parses and formats values.
    pub(crate) fn statement_time_context(&self) -> TimeContext<'static> {
        self.time_context_at(self.cell.moments.transaction())
    }

    pub(crate) fn time_context_at(&self, now: i64) -> TimeContext<'static> {
        let set = self.in_force();
        self.cell.types.add_to_context(TimeContext::new(set.planning.time_zone.to_string(), now).styled(set.planning.style))
    }

    /// Fails with 25001 inside a transaction block, for commands that PostgreSQL rejects there because it could not release its locks.
    pub(crate) fn check_not_in_block(&self, what: &str) -> Result<(), SqlError> {
        match self.is_in_block {
            false => Ok(()),
            true => Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, format!("{what} cannot run inside a transaction block"))),
        }
    }

    /// Runs a query in the current scope and returns its first row, if any.
    pub(crate) async fn first_row(&mut self, query: Query) -> Result<Option<RecordBatch>, SqlError> {
        let planned = query::plan(&self.context, &self.cell, Query { limit: Some(Expr::integer(1, Type::INT8)), ..query }).await?;
        let (plan, mut rows) = query::start(&self.context, &planned).await?;
        // The search for a conflicting row is all the work of creating an index, so it counts as the progress.
        if let Some(progress) = self.cell.own_session().and_then(|session| session.progress()).filter(|progress| progress.rows_expected > 0)
        {
            progress.follow(plan);
        }
        while let Some(batch) = rows.next().await {
            let batch = batch.map_err(datafusion_error)?;
            if batch.num_rows() > 0 {
                return Ok(Some(batch.slice(0, 1)));
            }
        }
        Ok(None)
    }

    /// Runs a query in the current scope and collects all its rows.
    pub(crate) async fn all_rows(&self, query: Query) -> Result<Vec<RecordBatch>, SqlError> {
        let planned = query::plan(&self.context, &self.cell, query).await?;
        let (_, rows) = query::start(&self.context, &planned).await?;
        rows.try_collect().await.map_err(datafusion_error)
    }

    /// Wraps a plan's output stream as a result set for the client.
    pub(crate) fn rows(
        &self,
        columns: Arc<Vec<OutputColumn>>,
        stream: SendableRecordBatchStream,
        tag: &'static str,
        counted: bool,
    ) -> Rows {
        let shape = columns.clone();
        let set = self.in_force();
        let (zone, style) = (set.planning.time_zone.clone(), set.planning.style);
        let (catalog, path) = (self.cell.catalog(), self.search_path());
        let stream = stream.map(move |batch| match batch {
            Ok(batch) => to_wire(&batch, &shape, &TimeContext::new(&*zone, 0).styled(style).with_types_of(catalog.clone())),
            Err(error) => Err(user_types::named_error(&catalog, &path, datafusion_error(error))),
        });
        let run = self.run_of(&columns);
        Rows { columns, style, stream: stream.boxed(), tag, counted, run }
    }

    /// Converts a result that is held as rows of scalar values to a result set that streams Arrow batches.
    pub(crate) fn streamed(&self, ValueResult { columns, rows, tag }: ValueResult) -> Result<Rows, SqlError> {
        let array = |(at, column): (usize, &OutputColumn)| RowValue::array_of(rows.iter().map(|row| &row[at]), column.ty.stored());
        let arrays = columns.iter().enumerate().map(array).collect::<Result<Vec<_>, _>>()?;
        let schema = Arc::new(Schema::new(arrays.iter().map(|array| Field::new("", array.data_type().clone(), true)).collect::<Fields>()));
        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        let batch = (!rows.is_empty()).then(|| RecordBatch::try_new_with_options(schema.clone(), arrays, &options).map_err(Into::into));
        let batches = Box::pin(RecordBatchStreamAdapter::new(schema, futures::stream::iter(batch)));
        Ok(self.rows(columns, batches, tag, true).at_hand(are_small(rows.values())))
    }

    /// Returns the default delivery options for a result set with these columns.
    pub(crate) fn run_of(&self, columns: &[OutputColumn]) -> Run {
        Run {
            time_context: columns.iter().any(OutputColumn::may_name_objects).then(|| Box::new(self.statement_time_context())),
            ..Run::default()
        }
    }
}
