//! Changes of views whose INSTEAD OF triggers write the rows.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use quire_binder::tree::{Change, CheckKind};
use quire_types::TableDef;

use crate::SqlError;
use crate::dml::batches::change_queries::joined_columns;
use crate::dml::batches::changed_rows::{changed_columns, table_rows};
use crate::dml::batches::found_rows::Batches;
use crate::dml::batches::new_rows::NewRows;
use crate::dml::constraints::row_checks::enforce_checks;
use crate::dml::returning::{ChangeOutcome, with_joined};
use crate::dml::statement_end::end_triggers;
use crate::dml::triggers::firing::{before_rows, begin_triggers, filter_rows, triggers};
use crate::dml::write_context::WriteContext;
use crate::transaction::row_events::Operation;
use crate::transaction::state::Transaction;

/// Inserts rows into a view by firing its INSTEAD OF triggers. Returns the rows that the triggers did not skip, with the triggers' changes.
pub(crate) async fn insert_instead(
    cx: &mut WriteContext,
    view: &Arc<TableDef>,
    mut new: NewRows,
    transaction: &mut Transaction,
) -> Result<Vec<RecordBatch>, SqlError> {
    const INSERTS: [Operation; 1] = [Operation::Insert];
    transaction.check_writable("INSERT")?;
    let triggers = triggers(cx, view, &[], transaction)?;
    begin_triggers(cx, triggers.as_ref(), &INSERTS, transaction).await?;
    let mut done = vec![];
    while let Some(batches) = new.next(cx, transaction).await? {
        for rows in batches.into_iter().filter(|rows| rows.num_rows() > 0) {
            let Some(triggers) = &triggers else { break };
            let (_, made) = before_rows(cx, triggers, Operation::Insert, (None, Some(rows)), transaction).await?;
            done.extend(made);
        }
    }
    end_triggers(cx, triggers, &INSERTS, transaction).await?;
    Ok(done)
}

/// Runs an UPDATE or DELETE on a view by firing its INSTEAD OF triggers for each found row. `set` has the assigned columns, or is `None`
/// for DELETE.
pub(crate) async fn change_instead(
    cx: &mut WriteContext,
    change: &Change,
    set: Option<&[usize]>,
    mut found: Batches,
    transaction: &mut Transaction,
) -> Result<ChangeOutcome, SqlError> {
    let (table, joined) = (&change.table(), joined_columns(change).len());
    let (what, operation) = if set.is_some() { ("UPDATE", Operation::Update) } else { ("DELETE", Operation::Delete) };
    transaction.check_writable(what)?;
    let changed = set.map(|set| changed_columns(cx, table, set));
    let triggers = triggers(cx, table, set.unwrap_or_default(), transaction)?;
    begin_triggers(cx, triggers.as_ref(), &[operation], transaction).await?;
    let schema = table.arrow_schema_nullable();
    let (mut count, mut shown) = (0, vec![]);
    while let Some(batch) = found.next(cx, transaction).await? {
        let Some(triggers) = triggers.as_ref().filter(|_| batch.num_rows() > 0) else { continue };
        let before = table_rows(&schema, batch.columns()[1..=table.columns.len()].to_vec())?;
        let after = changed.as_ref().map(|changed| changed.replaced(&batch)).transpose()?;
        let (stays, made) = before_rows(cx, triggers, operation, (Some(before.clone()), after), transaction).await?;
        let rows = match made {
            Some(made) => made,
            None => filter_rows(&before, &stays)?,
        };
        enforce_checks(cx, change, CheckKind::View, &rows).await?;
        count += rows.num_rows() as u64;
        if change.returning.is_some() {
            let rows = with_joined(&rows, &filter_rows(&batch, &stays)?, joined)?;
            cx.engine.held_rows.push(&mut shown, rows)?;
        }
    }
    end_triggers(cx, triggers, &[operation], transaction).await?;
    Ok(ChangeOutcome { rows: shown, ..ChangeOutcome::rows(what, count) })
}
