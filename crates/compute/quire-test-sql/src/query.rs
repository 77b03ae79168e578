//! Queries: WITH, set operations, FROM, grouping, windows, ORDER BY and LIMIT.

use std::sync::Arc;

use datafusion::arrow::datatypes::Schema;
use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{JoinType, Result, not_impl_err, plan_datafusion_err};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::utils::{expr_as_column_expr, find_aggregate_exprs, find_window_exprs, grouping_set_to_exprlist};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use futures::FutureExt;
use sqlparser::ast::{self, JoinConstraint, JoinOperator, SetExpr, SetOperator, SetQuantifier};

use crate::Scope;

impl Scope<'_> {
    pub(crate) fn query(&self, query: &ast::Query) -> Result<LogicalPlan> {
        let mut scope = self.clone();
        for (cte, is_recursive) in query.with.iter().flat_map(|with| with.cte_tables.iter().map(|cte| (cte, with.recursive))) {
            let name = &cte.alias.name.value;
            let plan = if is_recursive { scope.recursive(name, &cte.query.body)? } else { scope.query(&cte.query)? };
            scope.ctes.insert(name.clone(), LogicalPlanBuilder::from(plan).alias(name.as_str())?.build()?);
        }
        let mut plan = LogicalPlanBuilder::from(scope.body(&query.body)?);
        let output = scope.over(plan.schema().clone());
        if let Some(order) = &query.order_by {
            let ast::OrderByKind::Expressions(keys) = &order.kind else { return not_impl_err!("{order}") };
            let columns: Vec<Expr> = plan.schema().columns().into_iter().map(Expr::Column).collect();
            plan = plan.sort(output.sort_keys(keys, &columns)?)?;
        }
        match &query.limit_clause {
            None => plan.build(),
            Some(ast::LimitClause::LimitOffset { limit, offset: None, .. }) => {
                plan.limit_by_expr(None, output.optional(limit.as_ref())?)?.build()
            }
            Some(other) => not_impl_err!("{other}"),
        }
    }

    fn recursive(&self, name: &str, body: &SetExpr) -> Result<LogicalPlan> {
        let SetExpr::SetOperation { op: SetOperator::Union, set_quantifier, left, right } = body else { return not_impl_err!("{body}") };
        let first = self.body(left)?;
        let fields: Vec<_> = first.schema().fields().iter().map(|field| field.as_ref().clone().with_nullable(true)).collect();
        let work_table = provider_as_source(Arc::new(CteWorkTable::new(name, Arc::new(Schema::new(fields)))));
        let mut scope = self.clone();
        scope.ctes.insert(name.to_string(), LogicalPlanBuilder::scan(name, work_table, None)?.build()?);
        let is_distinct = *set_quantifier != SetQuantifier::All;
        LogicalPlanBuilder::from(first).to_recursive_query(name.to_string(), scope.body(right)?, is_distinct)?.build()
    }

    fn body(&self, body: &SetExpr) -> Result<LogicalPlan> {
        match body {
            SetExpr::Select(select) => self.select(select),
            SetExpr::Query(query) => self.query(query),
            SetExpr::SetOperation { op, set_quantifier, left, right } => {
                let (left, right, is_all) = (self.body(left)?, self.body(right)?, *set_quantifier == SetQuantifier::All);
                match op {
                    SetOperator::Union if is_all => LogicalPlanBuilder::from(left).union(right)?.build(),
                    SetOperator::Union => LogicalPlanBuilder::from(left).union_distinct(right)?.build(),
                    SetOperator::Intersect => LogicalPlanBuilder::intersect(left, right, is_all),
                    _ => not_impl_err!("{op}"),
                }
            }
            _ => not_impl_err!("{body}"),
        }
    }

    fn select(&self, select: &ast::Select) -> Result<LogicalPlan> {
        let mut tables = select.from.iter().map(|table| self.joins(table));
        let first = tables.next().map_or_else(|| Ok(LogicalPlanBuilder::empty(true)), |plan| plan.map(LogicalPlanBuilder::from))?;
        let mut plan = tables.try_fold(first, |plan, table| plan.cross_join(table?))?;
        let scope = self.over(plan.schema().clone());
        if let Some(condition) = &select.selection {
            plan = plan.filter(scope.expr(condition)?)?;
        }

        let mut outputs = vec![];
        for item in &select.projection {
            match item {
                ast::SelectItem::UnnamedExpr(expr) => outputs.push(scope.expr(expr)?),
                ast::SelectItem::ExprWithAlias { expr, alias } => outputs.push(scope.expr(expr)?.alias(&alias.value)),
                ast::SelectItem::Wildcard(_) => outputs.extend(plan.schema().columns().into_iter().map(Expr::Column)),
                _ => return not_impl_err!("{item}"),
            }
        }

        let ast::GroupByExpr::Expressions(keys, _) = &select.group_by else { return not_impl_err!("{}", select.group_by) };
        let keys = keys.iter().map(|key| Ok(scope.key(key, &outputs)?.unalias())).collect::<Result<Vec<_>>>()?;
        let having = scope.optional(select.having.as_ref())?;
        let aggregates = find_aggregate_exprs(outputs.iter().chain(&having));
        if !keys.is_empty() || !aggregates.is_empty() {
            let computed: Vec<Expr> = grouping_set_to_exprlist(&keys)?.into_iter().chain(&aggregates).cloned().collect();
            let input = plan.plan().clone();
            plan = plan.aggregate(keys, aggregates)?;
            outputs = with_columns(outputs, &computed, &input)?;
            for condition in with_columns(Vec::from_iter(having), &computed, &input)? {
                plan = plan.filter(condition)?;
            }
        }

        let windows = find_window_exprs(&outputs);
        let plan = LogicalPlanBuilder::window_plan(plan.build()?, windows.clone())?;
        let outputs = with_columns(outputs, &windows, &plan)?;
        let plan = LogicalPlanBuilder::from(plan).project(outputs)?;
        match &select.distinct {
            None => plan.build(),
            Some(ast::Distinct::Distinct) => plan.distinct()?.build(),
            Some(other) => not_impl_err!("{other}"),
        }
    }

    fn joins(&self, tables: &ast::TableWithJoins) -> Result<LogicalPlan> {
        tables.joins.iter().try_fold(self.table(&tables.relation)?, |left, join| {
            let (left, right) = (LogicalPlanBuilder::from(left), self.table(&join.relation)?);
            let (kind, condition) = match &join.join_operator {
                JoinOperator::CrossJoin(JoinConstraint::None) => return left.cross_join(right)?.build(),
                JoinOperator::Join(JoinConstraint::On(on)) | JoinOperator::Inner(JoinConstraint::On(on)) => (JoinType::Inner, on),
                JoinOperator::Left(JoinConstraint::On(on)) => (JoinType::Left, on),
                JoinOperator::Right(JoinConstraint::On(on)) => (JoinType::Right, on),
                JoinOperator::FullOuter(JoinConstraint::On(on)) => (JoinType::Full, on),
                _ => return not_impl_err!("{join}"),
            };
            let condition = self.over(Arc::new(left.schema().join(right.schema())?)).expr(condition)?;
            left.join_on(right, kind, [condition])?.build()
        })
    }

    fn table(&self, table: &ast::TableFactor) -> Result<LogicalPlan> {
        let (plan, alias) = match table {
            ast::TableFactor::Table { name, alias, .. } => (self.named_table(&name.to_string())?, alias),
            ast::TableFactor::Derived { subquery, alias, .. } => (self.query(subquery)?, alias),
            ast::TableFactor::NestedJoin { table_with_joins, alias } => (self.joins(table_with_joins)?, alias),
            _ => return not_impl_err!("{table}"),
        };
        match alias {
            None => Ok(plan),
            Some(alias) if alias.columns.is_empty() => LogicalPlanBuilder::from(plan).alias(alias.name.value.as_str())?.build(),
            Some(alias) => not_impl_err!("{alias}"),
        }
    }

    fn named_table(&self, name: &str) -> Result<LogicalPlan> {
        if let Some(cte) = self.ctes.get(name) {
            return Ok(cte.clone());
        }
        // The catalog of a test is in memory, and answers at once.
        let provider = self.state.schema_for_ref(name)?.table(name).now_or_never().transpose()?.flatten();
        let provider = provider.ok_or_else(|| plan_datafusion_err!("no table {name}"))?;
        LogicalPlanBuilder::scan(name, provider_as_source(provider), None)?.build()
    }
}

/// Replaces each of the `computed` expressions by the column in which an aggregation or a window over `input` returns it.
fn with_columns(exprs: Vec<Expr>, computed: &[Expr], input: &LogicalPlan) -> Result<Vec<Expr>> {
    let replace = |expr: Expr| match computed.contains(&expr) {
        true => expr_as_column_expr(&expr, input).map(Transformed::yes),
        false => Ok(Transformed::no(expr)),
    };
    exprs.into_iter().map(|expr| Ok(expr.transform_down(replace)?.data)).collect()
}
