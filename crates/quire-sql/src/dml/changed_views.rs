//! Changes through views: what was written, as the view shows it, whether it does, and triggers that make the change instead.

use std::sync::Arc;

use arrow::array::AsArray;
use arrow::compute::concat_batches;
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use datafusion::catalog::MemTable;
use datafusion::error::DataFusionError;
use futures::{Stream, StreamExt};
use quire_types::TableDef;

use crate::base::errors::datafusion_error;
use crate::dml::on_conflict::{POSITION, numbered};
use crate::dml::returning::{Returning, Written};
use crate::dml::table_writer::failing_row;
use crate::dml::triggers::chosen;
use crate::dml::update_delete::table_rows;
use crate::names::planner_schema::ViewRows;
use crate::names::updatable_views::ChangedView;
use crate::planner::changed_views::rows_of_view;
use crate::planner::statement_context::StatementContext;
use crate::syntax::expressions::quoted;
use crate::syntax::queries;
use crate::transaction::row_events::Operation;
use crate::transaction::state::Transaction;
use crate::{SqlError, values};

impl StatementContext {
    /// What a view shows of rows, each with its number.
    async fn seen_through(&self, view: &ChangedView, rows: &RecordBatch, seen: fn(u64) -> ViewRows) -> Result<Vec<RecordBatch>, SqlError> {
        let numbered = numbered(rows)?;
        let provider = MemTable::try_new(numbered.schema(), vec![vec![numbered]]).map_err(datafusion_error)?;
        let written = self.cell.ephemeral.add(Arc::new(provider));
        let seen = rows_of_view(view, seen(written.number), quoted("seen"));
        self.all_rows(queries::ordered(queries::select(vec![queries::all_columns()], vec![seen], None), quoted(POSITION))).await
    }

    /// Rows of a table as a view shows them, in their order; as they are where the statement names the table.
    pub(crate) async fn as_shown(&self, view: Option<&ChangedView>, rows: &RecordBatch) -> Result<RecordBatch, SqlError> {
        let Some(view) = view.filter(|view| view.def.id != view.table.id) else { return Ok(rows.clone()) };
        let schema = view.shown.arrow_schema_nullable();
        let seen = Box::pin(self.seen_through(view, rows, ViewRows::Written)).await?;
        let Some(first) = seen.first() else { return Ok(RecordBatch::new_empty(schema)) };
        let seen = concat_batches(&first.schema(), &seen).map_err(|error| SqlError::internal(error.to_string()))?;
        let own = seen.num_columns() - view.shown.columns.len();
        let home = self.statement_home();
        let columns = view.shown.columns.iter().zip(own..).map(|(column, at)| {
            let field = seen.schema().field(at).clone();
            Ok(values::coerce(seen.column(at).clone(), &field, column, &view.shown.name, &home)?)
        });
        table_rows(&schema, columns.collect::<Result<_, SqlError>>()?)
    }

    /// 44000 for a row that a view WITH CHECK OPTION would not show.
    pub(crate) async fn check_options(&self, view: Option<&ChangedView>, rows: &RecordBatch) -> Result<(), SqlError> {
        let Some(view) = view.filter(|_| rows.num_rows() > 0) else { return Ok(()) };
        for checked in &view.checks {
            let own = view.under(checked);
            let seen = Box::pin(self.seen_through(&own, rows, ViewRows::Shown)).await?;
            let seen: Vec<i64> = seen.iter().flat_map(|rows| rows.column(0).as_primitive::<Int64Type>().values().to_vec()).collect();
            if let Some(row) = (0..rows.num_rows()).find(|row| seen.get(*row) != Some(&(*row as i64))) {
                let message = format!("new row violates check option for view \"{}\"", checked.name);
                return Err(SqlError::new("44000", message)
                    .with_failing_row(view.table.id, failing_row(&view.table, rows, row, &self.statement_home())));
            }
        }
        Ok(())
    }

    /// New rows of a view, whose triggers put them where they belong. Gives those of which they say that it is done, as they left them.
    pub(crate) async fn insert_instead(
        &mut self,
        view: &Arc<TableDef>,
        batches: Vec<RecordBatch>,
        transaction: &mut Transaction,
    ) -> Result<Vec<RecordBatch>, SqlError> {
        const INSERTS: [Operation; 1] = [Operation::Insert];
        transaction.check_writable("INSERT")?;
        let triggers = self.triggers(view, &[], transaction)?;
        self.begin_triggers(triggers.as_ref(), &INSERTS, transaction).await?;
        let mut done = vec![];
        for rows in batches.into_iter().filter(|rows| rows.num_rows() > 0) {
            let Some(triggers) = &triggers else { break };
            let (_, made) = self.before_rows(triggers, Operation::Insert, (None, Some(rows)), transaction).await?;
            done.extend(made);
        }
        self.end_triggers(triggers, &INSERTS, transaction).await?;
        Ok(done)
    }

    /// Lets the triggers of a view do what an UPDATE, which sets these columns, or a DELETE would do to the rows that it found.
    pub(crate) async fn change_instead(
        &mut self,
        view: &ChangedView,
        set: Option<&[usize]>,
        mut found: impl Stream<Item = Result<RecordBatch, DataFusionError>> + Unpin,
        returning: Option<Returning>,
        transaction: &mut Transaction,
    ) -> Result<Written, SqlError> {
        let table = &view.table;
        let (what, operation) = if set.is_some() { ("UPDATE", Operation::Update) } else { ("DELETE", Operation::Delete) };
        transaction.check_writable(what)?;
        let changed = set.map(|set| self.changed_columns(table, set)).transpose()?;
        let triggers = self.triggers(table, set.unwrap_or_default(), transaction)?;
        self.begin_triggers(triggers.as_ref(), &[operation], transaction).await?;
        let schema = table.arrow_schema_nullable();
        let (mut count, mut shown) = (0, vec![]);
        while let Some(batch) = found.next().await {
            let batch = batch.map_err(datafusion_error)?;
            let Some(triggers) = triggers.as_ref().filter(|_| batch.num_rows() > 0) else { continue };
            let before = table_rows(&schema, batch.columns()[1..=table.columns.len()].to_vec())?;
            let after = changed.as_ref().map(|changed| changed.replaced(&batch)).transpose()?;
            let (stays, made) = self.before_rows(triggers, operation, (Some(before.clone()), after), transaction).await?;
            let rows = match made {
                Some(made) => made,
                None => chosen(&before, &stays)?,
            };
            if set.is_some() {
                self.check_options(Some(view), &rows).await?;
            }
            count += rows.num_rows() as u64;
            if let Some(returning) = &returning {
                let rows = returning.shown(&self.as_shown(Some(view), &rows).await?, &chosen(&batch, &stays)?)?;
                self.engine.held_rows.push(&mut shown, rows)?;
            }
        }
        self.end_triggers(triggers, &[operation], transaction).await?;
        Ok(Written { what, count, returning: returning.map(|returning| (returning, shown)) })
    }
}
