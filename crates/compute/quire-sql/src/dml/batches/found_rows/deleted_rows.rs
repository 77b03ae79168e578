//! The rows that a planned DELETE finds. Its query reads only the columns that the deletion needs, and NULLs stand for the others.

use arrow::array::new_null_array;
use arrow::record_batch::RecordBatch;
use futures::StreamExt;
use quire_binder::tree::{Action, Change, HiddenColumn, Id, Source};
use quire_operators::errors::datafusion_error;
use quire_types::{ConstraintKind, TableDef};

use crate::SqlError;
use crate::dml::constraints::index_keys::unique_keys;
use crate::dml::own_queries::{batch_of, columns_of, columns_read, from_item};
use crate::dml::query_rows::BatchStream;
use crate::dml::triggers::firing::has_triggers;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// Returns the ascending positions of the columns whose values a DELETE needs. Returns `None` for other statements, and if it needs all.
///
/// Logical replication needs none: it finds the old rows by their ids.
pub(super) fn needed_columns(cx: &StatementContext, change: &Change, transaction: &Transaction) -> Result<Option<Vec<usize>>, SqlError> {
    if change.action != Action::Delete || !matches!(change.target.source, Source::Table(_)) || !change.checks.is_empty() {
        return Ok(None);
    }
    let table = change.table();
    let returned = change.returning.as_ref().map(|returning| columns_read(&returning.values, &[from_item(change.target.clone())]));
    let returned: Vec<Id> = returned.into_iter().flatten().map(|column| column.id).collect();
    // The `tableoid` of a partition's row is computed from its values.
    let returns_all = [HiddenColumn::WholeRow, HiddenColumn::TableOid].iter().any(|column| returned.contains(&column.id(change.target.id)));
    if returns_all || has_triggers(&table, transaction.catalog()) {
        return Ok(None);
    }
    // Locks name the values of unique keys.
    let mut keys: Vec<usize> = unique_keys(cx, &table)?.into_iter().flat_map(|key| key.positions).collect();
    // A SERIALIZABLE reader may begin to watch the table before the writer opens it, and the footprint then has these columns.
    keys.extend(cx.engine.source.access(&table).marked.iter().map(|column| column.position));
    for (_, constraint) in cx.engine.references.to(table.id, transaction.catalog()) {
        if let ConstraintKind::ForeignKey { referenced, .. } = &constraint.kind {
            keys.extend((0..table.columns.len()).filter(|position| referenced.contains(&table.columns[*position].id)));
        }
    }
    let is_needed = |position: &usize| keys.contains(position) || returned.contains(&change.target.columns[*position].id);
    let needed: Vec<usize> = (0..table.columns.len()).filter(is_needed).collect();
    Ok((needed.len() < table.columns.len()).then_some(needed))
}

/// Gives the result of a [`delete_query`](crate::dml::batches::change_queries::delete_query) the columns of a
/// [`change_query`](crate::dml::batches::change_queries::change_query).
pub(crate) struct DeletedRows {
    found: BatchStream,
    /// The positions of the table's columns that the query reads.
    positions: Vec<usize>,
    /// Rows of NULLs in the table's schema, which all batches share.
    nulls: RecordBatch,
}

impl DeletedRows {
    pub(super) fn new(found: BatchStream, table: &TableDef, positions: Vec<usize>) -> DeletedRows {
        DeletedRows { found, positions, nulls: RecordBatch::new_empty(table.arrow_schema_nullable()) }
    }

    pub(super) async fn next(&mut self) -> Result<Option<RecordBatch>, SqlError> {
        let found = self.found.next().await.transpose().map_err(datafusion_error)?;
        found.map(|found| self.with_all_columns(&found)).transpose()
    }

    fn with_all_columns(&mut self, found: &RecordBatch) -> Result<RecordBatch, SqlError> {
        let rows = found.num_rows();
        if self.nulls.num_rows() < rows {
            let schema = self.nulls.schema();
            let nulls = schema.fields().iter().map(|field| (field.clone(), new_null_array(field.data_type(), rows))).collect();
            self.nulls = batch_of(nulls, rows)?;
        }
        let nulls = self.nulls.slice(0, rows);
        let mut read = columns_of(found);
        let mut columns = Vec::from_iter(read.next());
        for (position, null) in columns_of(&nulls).enumerate() {
            columns.extend(if self.positions.contains(&position) { read.next() } else { Some(null) });
        }
        columns.extend(read);
        batch_of(columns, rows)
    }
}
