//! `quire_values('integer', '{1,2}', 'text', '{a,b}')`: the rows of a long list of VALUES, by columns.

use std::sync::Arc;

use arrow::array::{Array, StringViewArray};
use arrow::datatypes::{Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use async_trait::async_trait;
use datafusion::catalog::{MemTable, Session, TableFunctionArgs, TableFunctionImpl, TableProvider};
use datafusion::common::stats::Precision;
use datafusion::common::{Result, ScalarValue, Statistics};
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_plan::ExecutionPlan;
use quire_types::SqlType;

use super::arrays::arrays_of;
use super::cast::arrays_from_text;
use super::clock::home_of;
use super::native::sql_error;
use crate::SqlError;

/// The function's name.
pub const GIVEN_ROWS: &str = "quire_values";

#[derive(Debug)]
pub(super) struct GivenRowsFunction;

impl TableFunctionImpl for GivenRowsFunction {
    fn call_with_args(&self, args: TableFunctionArgs) -> Result<Arc<dyn TableProvider>> {
        let refused = || sql_error(SqlError::new("42883", format!("function {GIVEN_ROWS} takes types and arrays in quotes")));
        let text = |expr: &Expr| match expr {
            Expr::Literal(ScalarValue::Utf8(Some(text)) | ScalarValue::Utf8View(Some(text)), _) => Ok(text.clone()),
            _ => Err(refused()),
        };
        let home = home_of(args.session().config_options());
        let (mut fields, mut columns) = (vec![], vec![]);
        for column in args.exprs().chunks(2) {
            let [ty, items] = column else { return Err(refused()) };
            let ty = SqlType::parse_name(&text(ty)?).ok_or_else(refused)?;
            let list = arrays_from_text(&(Arc::new(StringViewArray::from(vec![text(items)?])) as _), ty, &home)?;
            fields.push(ty.field(&format!("column{}", fields.len() + 1), true));
            columns.push(arrays_of(&list)?.lists.value(0));
        }
        if columns.iter().any(|column| column.len() != columns[0].len()) {
            return Err(refused());
        }
        let schema = Arc::new(Schema::new(fields));
        let rows = RecordBatch::try_new(schema.clone(), columns)?;
        let count = rows.num_rows();
        let batch_rows = args.session().config().batch_size();
        let batches = (0..count).step_by(batch_rows).map(|from| rows.slice(from, batch_rows.min(count - from))).collect();
        Ok(Arc::new(GivenRows { table: MemTable::try_new(schema, vec![batches])?, count }))
    }
}

/// A table in memory that says how many rows it has.
#[derive(Debug)]
struct GivenRows {
    table: MemTable,
    count: usize,
}

#[async_trait]
impl TableProvider for GivenRows {
    fn schema(&self) -> SchemaRef {
        self.table.schema()
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    fn statistics(&self) -> Option<Statistics> {
        let statistics = Statistics::new_unknown(&self.schema());
        Some(Statistics { num_rows: Precision::Exact(self.count), ..statistics })
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.table.scan(state, projection, filters, limit).await
    }
}
