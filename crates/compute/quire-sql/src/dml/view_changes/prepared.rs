//! The bound query of a materialized view, and the row programs that earlier refreshes have compiled from it.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use quire_binder::Findings;
use quire_binder::tree::{Id, Query};
use quire_types::{Catalog, SqlType};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::dml::own_queries::batch_of;
use crate::dml::view_changes::shape::Shape;
use crate::dml::write_context::WriteContext;
use crate::program::prepared_query::{Inputs, PreparedQuery};
use crate::transaction::state::Transaction;

/// The bound query of a materialized view.
#[derive(PartialEq, Eq)]
pub(crate) struct ViewQuery {
    pub(crate) query: Query,
    /// The last id that the query uses.
    pub(crate) last_id: Id,
    /// Whether a collation other than the default affects the query.
    pub(crate) is_collated: bool,
}

/// What the refreshes of a view share while the catalog and the statement context stay the same.
pub(crate) struct PreparedView {
    pub(crate) bound: Arc<ViewQuery>,
    /// The privileges and locks that the query needs.
    pub(crate) findings: Findings,
    /// The error is the reason why the view is always recomputed as a whole.
    pub(super) shape: Result<Shape, &'static str>,
    pub(super) programs: Programs,
}

/// Queries that read their changed rows as the relation `STAGED`.
#[derive(Default)]
pub(super) struct Programs {
    /// For each relation, the query over its changed rows while the relations after it are unchanged.
    pub(super) terms: HashMap<Id, PreparedQuery>,
    /// The last query that added differences to the view's rows, with the grouping keys that may be NULL in it.
    pub(super) added_sums: Option<(Vec<bool>, PreparedQuery)>,
}

impl PreparedView {
    pub(crate) fn new(bound: ViewQuery, findings: Findings, catalog: &Catalog) -> PreparedView {
        let shape = if bound.is_collated { Err("the query uses a collation") } else { Shape::of(&bound.query, catalog) };
        PreparedView { bound: Arc::new(bound), findings, shape, programs: Programs::default() }
    }
}

/// Runs a query over changed rows, as a row program if it can be one. DataFusion takes longer to plan such a query than a program takes to
/// run it.
pub(super) async fn few_rows(
    cx: &mut WriteContext,
    query: &PreparedQuery,
    changed: &[RecordBatch],
    transaction: &mut Transaction,
) -> Result<Vec<RecordBatch>, SqlError> {
    let values = Box::pin(query.values_with(cx, transaction, Inputs { staged: &[changed], ..Inputs::default() })).await?;
    let (catalog, mut columns, mut rows) = (cx.cell.catalog(), vec![], vec![]);
    for (at, column) in query.columns().iter().enumerate() {
        let ty = column.ty.sql_type(&catalog).unwrap_or(SqlType::Text);
        columns.push((Arc::new(ty.field(&column.name, true)), RowValue::array_of(values.iter().map(|row| &row[at]), ty)?));
    }
    cx.engine.held_rows.push(&mut rows, batch_of(columns, values.len())?)?;
    Ok(rows)
}
