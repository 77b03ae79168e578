//! Copies of cached operators for one run. They share no state with other runs.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use arrow::datatypes::Schema;
use arrow::record_batch::RecordBatch;
use datafusion::common::{Result, plan_err};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::physical_planning_context::{ScalarSubqueryResults, SubqueryIndex};
use datafusion::physical_expr::expressions::{InListExpr, Literal, in_list};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder};
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, NestedLoopJoinExecBuilder};
use datafusion::physical_plan::projection::{ProjectionExec, ProjectionExpr};
use datafusion::physical_plan::scalar_subquery::{ScalarSubqueryExec, ScalarSubqueryLink};
use quire_operators::fresh_operators;
use quire_table::provider::QuireTable;
use quire_table::scan_exec::ScanExec;
use quire_types::{RowId, TableId};

use crate::planner::plan_cache::operators::{number_of, reads_moments};

/// Copies a cached plan's operators for one execution, with that execution's constants, tables and configuration.
pub(super) struct Copies<'a> {
    constants: Vec<Arc<dyn PhysicalExpr>>,
    tables: HashMap<TableId, (&'a QuireTable, Vec<(RowId, RecordBatch)>)>,
    config: &'a Arc<ConfigOptions>,
    results: Vec<ResultSlots>,
}

/// The slots for the results of scalar subqueries: those of the cached plan, and their replacements for one execution.
struct ResultSlots {
    cached_slots: ScalarSubqueryResults,
    of_run: ScalarSubqueryResults,
    subqueries: usize,
}

fn literals(values: &[Expr]) -> Result<Vec<Arc<dyn PhysicalExpr>>> {
    let literal = |value: &Expr| match value {
        Expr::Literal(value, _) => Ok(Arc::new(Literal::new(value.clone())) as Arc<dyn PhysicalExpr>),
        other => plan_err!("{other} is no constant"),
    };
    values.iter().map(literal).collect()
}

impl<'a> Copies<'a> {
    /// Prepares to copy operators with `values` for the plan's constants, the rows of `tables`, and a session's configuration.
    pub(super) async fn new(values: &[Expr], tables: &'a [Arc<QuireTable>], config: &'a Arc<ConfigOptions>) -> Result<Copies<'a>> {
        let mut rows = HashMap::new();
        for table in tables {
            if let Entry::Vacant(entry) = rows.entry(table.def.id) {
                entry.insert((table.as_ref(), table.delta().await?));
            }
        }
        Ok(Copies { constants: literals(values)?, tables: rows, config, results: vec![] })
    }

    /// Copies an operator and its inputs, recursively.
    pub(super) fn of(&mut self, node: &Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
        if let Some(scan) = node.downcast_ref::<ScanExec>() {
            return self.scan(scan);
        }
        if let Some(waiting) = node.downcast_ref::<ScalarSubqueryExec>() {
            return self.waiting(waiting);
        }
        let inputs = node.children().into_iter().map(|input| self.of(input)).collect::<Result<Vec<_>>>()?;
        if inputs.is_empty() {
            return Ok(node.clone());
        }
        self.with_own(fresh_operators::over(node, inputs)?)
    }

    /// Replaces the parts that differ between executions of a cached plan, in the expressions of an operator whose inputs have been copied.
    fn with_own(&self, node: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
        if let Some(filter) = node.downcast_ref::<FilterExec>() {
            if let Some(predicate) = self.expr(filter.predicate(), &filter.input().schema())? {
                return Ok(Arc::new(FilterExecBuilder::from(filter).with_predicate(predicate).build()?));
            }
        } else if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
            let input = projection.input();
            let changed = projection.expr().iter().map(|item| self.expr(&item.expr, &input.schema())).collect::<Result<Vec<_>>>()?;
            if changed.iter().any(Option::is_some) {
                let items = projection.expr().iter().zip(changed);
                let items =
                    items.map(|(item, expr)| ProjectionExpr { expr: expr.unwrap_or_else(|| item.expr.clone()), alias: item.alias.clone() });
                return Ok(Arc::new(ProjectionExec::try_new_with_schema_metadata(items, input.clone(), &projection.schema())?));
            }
        } else if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>() {
            if let Some(filter) = self.join_filter(join.filter())? {
                let copy = NestedLoopJoinExecBuilder::new(join.left().clone(), join.right().clone(), *join.join_type());
                return Ok(Arc::new(copy.with_filter(Some(filter)).with_projection_ref(join.projection().clone()).build()?));
            }
        } else if let Some(join) = node.downcast_ref::<HashJoinExec>()
            && let Some(filter) = self.join_filter(join.filter())?
        {
            return join.builder().with_filter(Some(filter)).build_exec();
        }
        Ok(node)
    }

    fn scan(&self, scan: &ScanExec) -> Result<Arc<dyn ExecutionPlan>> {
        let Some((table, delta)) = self.tables.get(&scan.table()) else { return plan_err!("a kept plan reads a table that is not there") };
        let (filters, schema) = scan.filters();
        let filters = filters.iter().map(|filter| Ok(self.expr(filter, schema)?.unwrap_or_else(|| filter.clone())));
        Ok(Arc::new(scan.over(table, delta.clone(), filters.collect::<Result<_>>()?)))
    }

    fn waiting(&mut self, waiting: &ScalarSubqueryExec) -> Result<Arc<dyn ExecutionPlan>> {
        let subqueries = waiting.subqueries().len();
        let results = ScalarSubqueryResults::new(subqueries);
        self.results.push(ResultSlots { cached_slots: waiting.results().clone(), of_run: results.clone(), subqueries });
        let of_subquery = |link: &ScalarSubqueryLink| Ok(ScalarSubqueryLink { plan: self.of(&link.plan)?, index: link.index });
        let subqueries = waiting.subqueries().iter().map(of_subquery).collect::<Result<Vec<_>>>()?;
        Ok(Arc::new(ScalarSubqueryExec::new(self.of(waiting.input())?, subqueries, results)))
    }

    fn join_filter(&self, filter: Option<&JoinFilter>) -> Result<Option<JoinFilter>> {
        let Some(filter) = filter else { return Ok(None) };
        let copy = self.expr(filter.expression(), filter.schema())?;
        Ok(copy.map(|expr| JoinFilter::new(expr, filter.column_indices().to_vec(), filter.schema().clone())))
    }

    /// Returns a copy of a cached plan's expression for one execution, or `None` if all executions can share the expression.
    fn expr(&self, expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Result<Option<Arc<dyn PhysicalExpr>>> {
        if let Some(number) = number_of(expr) {
            return Ok(Some(self.constants[number].clone()));
        }
        if let Some(value) = expr.downcast_ref::<ScalarSubqueryExpr>() {
            return self.value(value).map(Some);
        }
        let parts = expr.children();
        let copies = parts.iter().map(|part| self.expr(part, schema)).collect::<Result<Vec<_>>>()?;
        let has_own = copies.iter().any(Option::is_some);
        let mut parts = parts.into_iter().zip(copies).map(|(part, copy)| copy.unwrap_or_else(|| part.clone()));
        if let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>()
            && (has_own || reads_moments(call, schema)?)
        {
            let (function, field) = (Arc::new(call.fun().clone()), call.return_field(schema)?);
            return Ok(Some(Arc::new(ScalarFunctionExpr::new(call.name(), function, parts.collect(), field, self.config.clone()))));
        }
        if !has_own {
            return Ok(None);
        }
        if let Some(list) = expr.downcast_ref::<InListExpr>() {
            // An IN list has built a set of its items, so it must be created anew.
            let Some(sought) = parts.next() else { return plan_err!("IN has a left side") };
            return in_list(sought, parts.collect(), &list.negated(), schema).map(Some);
        }
        expr.clone().with_new_children(parts.collect()).map(Some)
    }

    /// Redirects a cached plan's reference to a scalar subquery's result to the result slots of the current execution.
    fn value(&self, value: &ScalarSubqueryExpr) -> Result<Arc<dyn PhysicalExpr>> {
        let field = value.return_field(&Schema::empty())?;
        let at = |index, results: &ScalarSubqueryResults| {
            ScalarSubqueryExpr::new(field.data_type().clone(), field.is_nullable(), SubqueryIndex::new(index), results.clone())
        };
        for ResultSlots { cached_slots, of_run, subqueries } in &self.results {
            if let Some(index) = (0..*subqueries).find(|&index| at(index, cached_slots) == *value) {
                return Ok(Arc::new(at(index, of_run)));
            }
        }
        plan_err!("a sub-query's value is used where it is not waited for")
    }
}
