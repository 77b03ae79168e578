//! Changes of views whose INSTEAD OF triggers write the rows.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use datafusion::error::DataFusionError;
use futures::StreamExt;
use futures::stream::BoxStream;
use quire_binder::tree::{Change, CheckKind};
use quire_types::TableDef;

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::dml::batches::change_queries::joined_columns;
use crate::dml::batches::update_delete::table_rows;
use crate::dml::returning::{Written, with_joined};
use crate::dml::triggers::firing::chosen;
use crate::planner::statement_context::StatementContext;
use crate::transaction::row_events::Operation;
use crate::transaction::state::Transaction;

impl StatementContext {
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
        change: &Change,
        set: Option<&[usize]>,
        mut found: BoxStream<'static, Result<RecordBatch, DataFusionError>>,
        transaction: &mut Transaction,
    ) -> Result<Written, SqlError> {
        let (table, joined) = (&change.table(), joined_columns(change).len());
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
            self.enforce_checks(change, CheckKind::View, &rows).await?;
            count += rows.num_rows() as u64;
            if change.returning.is_some() {
                let rows = with_joined(&rows, &chosen(&batch, &stays)?, joined)?;
                self.engine.held_rows.push(&mut shown, rows)?;
            }
        }
        self.end_triggers(triggers, &[operation], transaction).await?;
        Ok(Written { rows: shown, ..Written::rows(what, count) })
    }
}
