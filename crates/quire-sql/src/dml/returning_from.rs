//! RETURNING over more than the rows that change: UPDATE … FROM and DELETE … USING may name the columns of the relations there, too.
//!
//! These come along with the rows that are found. For the planner each relation is a table of its own, so that names mean what they mean
//! in a FROM clause; what it has made a join of them is then the rows themselves, in which all columns lie side by side already.

use std::sync::Arc;

use arrow::datatypes::{Field, Schema, SchemaRef};
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use datafusion::catalog::MemTable;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result, TableReference};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::sql::sqlparser::ast::{Ident, SelectItem, Statement};
use quire_walk::Walk;

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::planner::query::{self, Query};
use crate::planner::statement_context::StatementContext;
use crate::syntax::queries;

/// What the rows are called in a plan.
const ROWS: &str = "rows";

/// A relation that a statement joins its target with.
pub(crate) struct Joined {
    /// What the statement calls it.
    alias: Ident,
    columns: SchemaRef,
}

impl Joined {
    pub(crate) fn width(&self) -> usize {
        self.columns.fields().len()
    }
}

/// The relations whose columns a query's schema has from `first` on.
pub(crate) fn relations(schema: &DFSchema, first: usize) -> Vec<Joined> {
    let mut found: Vec<(Option<&TableReference>, Vec<Field>)> = vec![];
    for (qualifier, field) in schema.iter().skip(first) {
        let field = field.as_ref().clone().with_nullable(true);
        match found.last_mut() {
            Some((last, fields)) if *last == qualifier => fields.push(field),
            _ => found.push((qualifier, vec![field])),
        }
    }
    let mut relations = vec![];
    for (i, (qualifier, fields)) in found.into_iter().enumerate() {
        let name = qualifier.map_or_else(|| part_name(i), |qualifier| qualifier.table().to_string());
        relations.push(Joined { alias: Ident::with_quote('"', name), columns: Arc::new(Schema::new(fields)) });
    }
    relations
}

fn part_name(i: usize) -> String {
    format!("quire:joined:{i}")
}

impl StatementContext {
    /// Plans a RETURNING that names joined relations, too. The rows have the target's columns, and then theirs.
    pub(crate) async fn plan_joined(
        &self,
        items: Vec<SelectItem>,
        (target, schema): (Ident, SchemaRef),
        joined: &[Joined],
        rows: &[RecordBatch],
    ) -> Result<Query, SqlError> {
        let mut relations = vec![];
        for (alias, columns) in
            std::iter::once((target, schema)).chain(joined.iter().map(|joined| (joined.alias.clone(), joined.columns.clone())))
        {
            relations.push((self.cell.ephemeral.add(Arc::new(without_rows(columns)?)), alias));
        }
        let query = queries::select(items, relations.iter().map(|(relation, alias)| relation.named(alias.clone())).collect(), None);
        let Query { plan, columns, .. } = query::plan(&self.context, Statement::Query(query)).await?;
        Ok(Query { plan: over_rows(plan, rows).map_err(datafusion_error)?, is_optimized: false, columns })
    }
}

fn without_rows(schema: SchemaRef) -> Result<MemTable, SqlError> {
    MemTable::try_new(schema, vec![vec![]]).map_err(datafusion_error)
}

/// The plan with these rows in the place of its join, which is that of its FROM: RETURNING has no other.
fn over_rows(plan: LogicalPlan, rows: &[RecordBatch]) -> Result<LogicalPlan> {
    let replaced = plan.transform_down(|node| {
        let LogicalPlan::Join(join) = &node else { return Ok(Transformed::no(node)) };
        let plan = side_by_side(&join.schema, rows)?;
        Ok(Transformed::new(plan, true, TreeNodeRecursion::Stop))
    })?;
    Ok(replaced.data)
}

/// Rows as a relation with this schema, in which columns may be of several tables.
fn side_by_side(schema: &DFSchema, rows: &[RecordBatch]) -> Result<LogicalPlan> {
    let name = |i: usize| format!("quire:{i}");
    let fields = schema.fields().iter().enumerate().map(|(i, field)| field.as_ref().clone().with_name(name(i)));
    let arrow = Arc::new(Schema::new(fields.collect::<Vec<Field>>()));
    let batches = rows.iter().map(|batch| RecordBatch::try_new(arrow.clone(), batch.columns().to_vec()));
    let batches = batches.collect::<Result<Vec<_>, ArrowError>>()?;
    let table = MemTable::try_new(arrow, vec![batches])?;
    let columns = schema.iter().enumerate().map(|(i, (qualifier, field))| {
        let column = Expr::Column(Column::new(Some(ROWS), name(i)));
        column.alias_qualified(qualifier.cloned(), field.name())
    });
    LogicalPlanBuilder::scan(ROWS, provider_as_source(Arc::new(table)), None)?.project(columns)?.build()
}
