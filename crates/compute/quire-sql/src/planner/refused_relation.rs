//! A relation that the statement has no permit for: its columns can be described, and a scan fails.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_plan::ExecutionPlan;
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_functions::functions::sql_error;

use crate::SqlError;

#[derive(Debug)]
pub(crate) struct RefusedRelation {
    pub(crate) schema: SchemaRef,
    pub(crate) refusal: SqlError,
}

impl TableProvider for RefusedRelation {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn scan<'s, 'a, 'b, 'c, 'f>(
        &'s self,
        _: &'a dyn Session,
        _: Option<&'b Vec<usize>>,
        _: &'c [Expr],
        _: Option<usize>,
    ) -> BoxFuture<'f, Result<Arc<dyn ExecutionPlan>>>
    where
        's: 'f,
        'a: 'f,
        'b: 'f,
        'c: 'f,
    {
        std::future::ready(Err(sql_error(self.refusal.clone()))).boxed()
    }
}
