//! The rows that a few new ones meet in ON CONFLICT, looked up by their keys: a plan would cost many times what it finds.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, Int64Array};
use arrow::compute::{concat_batches, take_arrays};
use arrow::datatypes::{DataType, Field, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::{DFSchema, TableReference};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::sql::sqlparser::ast::Expr;
use quire_scan::row_id_field;

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::dml::point_statements::{RowsByKey, can_be_looked_up};
use crate::dml::update_delete::Target;
use crate::planner::statement_context::StatementContext;
use crate::syntax::ast::has_subquery;
use crate::syntax::identifiers::fold;
use crate::table::lookup::Found;
use crate::table::unique_key::{UniqueKey, arrow_error};

/// More new rows are worth a plan.
const ROWS_MAX: usize = 64;

impl StatementContext {
    /// The target's rows that have a new row's key: new row's number, row id, the target's columns, `more` over the target and `excluded`. `None`
    /// when it takes a plan to know.
    pub(crate) async fn met_rows(
        &self,
        target: &Target,
        (rows, excluded): (&RecordBatch, &str),
        key: &Arc<UniqueKey>,
        more: &[Expr],
    ) -> Result<Option<Vec<RecordBatch>>, SqlError> {
        let table = &target.def;
        let is_known = key.is_hashed() || key.positions.iter().all(|position| can_be_looked_up(table.columns[*position].ty));
        // What a plan reads is certified.
        if rows.num_rows() > ROWS_MAX || !is_known || self.cell.get().reads.is_some() || more.iter().any(has_subquery) {
            return Ok(None);
        }
        let own = table.arrow_schema_nullable();
        let of = |relation: String| own.fields().iter().map(move |field| (Some(TableReference::bare(relation.clone())), field.clone()));
        let both = of(fold(&target.alias)).chain(of(excluded.to_string())).collect();
        let columns = DFSchema::new_with_metadata(both, HashMap::new()).map_err(datafusion_error)?;
        // What does not plan here is told so by the planner, with its place in the text.
        let Ok(more) = more.iter().map(|expr| self.physical(expr.clone(), &columns)).collect::<Result<Vec<_>, _>>() else {
            return Ok(None);
        };
        let keys = key.of_new(rows)?;
        let all: Vec<usize> = (0..table.columns.len()).collect();
        let (mut positions, mut ids, mut met) = (vec![], vec![], vec![]);
        for position in 0..rows.num_rows() {
            let wanted = keys.slice(position, 1);
            if wanted.columns().iter().any(|column| column.is_null(0)) {
                continue;
            }
            let wanted = RowsByKey { key: key.clone(), unique: true, wanted, rest: None };
            for found in self.find_rows(table, &wanted, &all).await? {
                positions.extend(found.ids.iter().map(|_| position as i64));
                ids.extend(found.ids);
                met.push(found.rows);
            }
        }
        if met.is_empty() {
            return Ok(Some(vec![]));
        }
        let found = Found { ids, rows: concat_batches(&own, &met).map_err(arrow_error)? };
        Ok(Some(vec![beside(found, rows, positions.into(), columns.as_arrow(), &more)?]))
    }
}

/// The rows that were found, each with the number of the new row that met it and what is computed of both.
fn beside(
    found: Found,
    new: &RecordBatch,
    positions: Int64Array,
    columns: &Schema,
    more: &[Arc<dyn PhysicalExpr>],
) -> Result<RecordBatch, SqlError> {
    let new = take_arrays(new.columns(), &positions, None).map_err(arrow_error)?;
    let both: Vec<ArrayRef> = found.rows.columns().iter().cloned().chain(new).collect();
    let both = RecordBatch::try_new(Arc::new(columns.clone()), both).map_err(arrow_error)?;
    let own = found.rows.num_columns();
    let mut fields = vec![Field::new("quire:position", DataType::Int64, false), row_id_field()];
    fields.extend(columns.fields()[..own].iter().map(|field| field.as_ref().clone()));
    let ids = found.ids.iter().map(|id| *id as i64);
    let mut values: Vec<ArrayRef> = vec![Arc::new(positions), Arc::new(Int64Array::from_iter_values(ids))];
    values.extend(found.rows.columns().iter().cloned());
    for (i, expr) in more.iter().enumerate() {
        let field = expr.return_field(columns).map_err(datafusion_error)?;
        fields.push(field.as_ref().clone().with_name(format!("quire:more:{i}")).with_nullable(true));
        values.push(expr.evaluate(&both).and_then(|value| value.into_array(both.num_rows())).map_err(datafusion_error)?);
    }
    RecordBatch::try_new(Arc::new(Schema::new(fields)), values).map_err(arrow_error)
}
