//! Row-level security: which rows of a table a role may see, and which conditions new rows must satisfy.
//!
//! If policies apply, a table's name stands for a query over it, with the policies' condition and a guard on top
//! ([`quire_optimizer::guarded`]). That covers every statement that is planned. Those that run without a plan ask
//! [`ScopeCell::is_restricted`] first, and are planned if it says so.

use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DataFusionError, Result, TableReference};
use datafusion::datasource::{ViewTable, provider_as_source};
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::logical_plan::Subquery;
use datafusion::logical_expr::utils::{conjunction, disjunction};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, lit};
use datafusion::sql::sqlparser::ast::Statement;
use quire_functions::functions::sql_error;
use quire_types::{
    Catalog, FIRST_ROLE, Need, PUBLIC, PolicyCommand, PolicyDef, PolicyExpr, Rights, RightsTarget, RoleId, TableDef, TableId,
};
use quire_walk::Walk;

use crate::SqlError;
use crate::base::builtin::DATABASE;
use crate::names::planner_schema::{PlannerSchema, Within};
use crate::names::view_references;
use crate::planner::node_expressions::rewritten;
use crate::planner::query::with_true_relations;
use crate::planner::view_relations::OWN_TABLE;
use crate::syntax::expressions::{parse_sql_expression, quoted};
use crate::syntax::normalize::rewrite;
use crate::syntax::queries;
use crate::table::provider::QuireTable;
use crate::transaction::scope::ScopeCell;

/// One condition that new rows have to satisfy.
pub(crate) struct RowCheck {
    /// The policy, where it has to hold by itself.
    pub(crate) policy: Option<String>,
    pub(crate) condition: Expr,
}

/// A table whose policies count for a role.
pub(crate) struct Restricted {
    /// As it is defined now, in what is defined beside it.
    table: Arc<TableDef>,
    catalog: Arc<Catalog>,
    role: RoleId,
    /// Whose policies are being looked at: one that leads back to its own table has no end.
    within: Within,
}

/// A column by its very name: text would be read as SQL.
pub(crate) fn column_of(table: &str, column: &str) -> Column {
    Column::new(Some(TableReference::bare(table)), column)
}

impl ScopeCell {
    /// A table as it is defined now, and the catalog with it: a transaction may see an old one, but not what old policies show.
    pub(crate) fn defined_now(&self, id: TableId) -> Option<(Arc<Catalog>, Arc<TableDef>)> {
        let scope = self.get();
        let own = scope.catalog.tables.get(&id)?;
        // What the transaction itself has defined is in its own catalog only.
        let is_committed = scope.view.catalog.tables.get(&id).is_some_and(|committed| Arc::ptr_eq(committed, own));
        let newest = self.newest_catalog().filter(|newest| is_committed && newest.tables.contains_key(&id));
        let catalog = newest.unwrap_or_else(|| scope.catalog.clone());
        let table = catalog.tables.get(&id)?.clone();
        Some((catalog, table))
    }

    /// The table, if its policies count for a role. 42501 where `row_security = off` and they would.
    pub(crate) fn restriction(&self, id: TableId, role: RoleId, within: &Within) -> Result<Option<Restricted>, SqlError> {
        let Some((catalog, table)) = self.defined_now(id).filter(|(_, table)| table.row_security.enabled) else { return Ok(None) };
        let on = RightsTarget::Relation(id);
        if catalog.allows(&Need { role, on, any_of: Rights::ALL_ROWS }) {
            return Ok(None);
        }
        if !self.settings().lock().in_force().row_security {
            let message = format!("query would be affected by row-level security policy for table \"{}\"", table.name);
            let error = SqlError::new("42501", message);
            return Err(match catalog.access.has_rights_of(role, catalog.owner_of(on)) {
                true => error.with_hint("To disable the policy for the table's owner, use ALTER TABLE NO FORCE ROW LEVEL SECURITY."),
                false => error,
            });
        }
        Ok(Some(Restricted { table, catalog, role, within: within.clone() }))
    }

    /// Whether policies count for the session's role: then only the planner knows the table's rows.
    pub(crate) fn is_restricted(&self, table: &TableDef) -> bool {
        if !table.row_security.enabled && self.newest_catalog().is_none() {
            return false;
        }
        let restriction = |role| self.restriction(table.id, role, &Within::default());
        !matches!(self.identity().and_then(|identity| restriction(identity.current)), Ok(None))
    }

    /// 0A000 where policies count for a table that shows others' rows: they would have to hold for each of those.
    pub(crate) fn refuse_policies(&self, table: &TableDef) -> Result<()> {
        match self.is_restricted(table) {
            false => Ok(()),
            true => {
                Err(sql_error(SqlError::unsupported(format!("row-level security of \"{}\", which has partitions or heirs", table.name))))
            }
        }
    }

    /// A table for the planner, with those of its rows that the session's role may find for all of these commands.
    pub(crate) async fn rows_for_session(&self, table: QuireTable, commands: &[PolicyCommand]) -> Result<Arc<dyn TableProvider>> {
        if !self.is_restricted(&table.def) {
            return Ok(Arc::new(table));
        }
        let role = self.identity().map_err(sql_error)?.current;
        match self.restriction(table.def.id, role, &Within::default()).map_err(sql_error)? {
            None => Ok(Arc::new(table)),
            Some(restricted) => Ok(Arc::new(ViewTable::new(self.rows_left(table, &restricted, commands).await?, None))),
        }
    }

    /// The rows of a table that policies leave.
    pub(crate) async fn rows_left(&self, table: QuireTable, restricted: &Restricted, commands: &[PolicyCommand]) -> Result<LogicalPlan> {
        let def = table.def.clone();
        let mut conditions = vec![];
        for command in commands {
            let checks = self.conditions(restricted, &def, *command, true).await?;
            conditions.extend(checks.into_iter().map(|check| check.condition));
        }
        let schema = self.catalog().schemas.get(&def.schema).map(|schema| schema.name.clone()).unwrap_or_default();
        let name = TableReference::full(DATABASE, schema, def.name.as_str());
        let rows =
            LogicalPlanBuilder::scan(name, provider_as_source(Arc::new(table)), None)?.alias(TableReference::bare(def.name.as_str()))?;
        Ok(quire_optimizer::guarded(rows.filter(conjunction(conditions).unwrap_or_else(|| lit(true)))?.build()?))
    }

    /// What rows of a table have to satisfy for a command: one of the permissive policies, and each of the restrictive ones. `of_found` is for rows
    /// that are there. The conditions are over the columns of `def`.
    pub(crate) async fn conditions(
        &self,
        restricted: &Restricted,
        def: &TableDef,
        command: PolicyCommand,
        of_found: bool,
    ) -> Result<Vec<RowCheck>> {
        let Restricted { table, catalog, role, within } = restricted;
        let within = within.and(table.id).ok_or_else(|| {
            let message = format!("infinite recursion detected in policy for relation \"{}\"", table.name);
            sql_error(SqlError::new("42P17", message))
        })?;
        let is_for = |policy: &&PolicyDef| {
            let is_member = |group: &RoleId| *group == PUBLIC || catalog.access.has_rights_of(*role, *group);
            [PolicyCommand::All, command].contains(&policy.command) && policy.roles.iter().any(is_member)
        };
        let (mut permissive, mut restrictive) = (vec![], vec![]);
        for policy in table.row_security.policies.iter().filter(is_for) {
            let expr = if of_found { policy.using.as_ref() } else { policy.check.as_ref().or(policy.using.as_ref()) };
            let Some(expr) = expr else { continue };
            let condition = Box::pin(self.condition(def, policy, expr, *role, &within)).await?;
            match policy.restrictive {
                true => restrictive.push(RowCheck { policy: Some(policy.name.clone()), condition }),
                false => permissive.push(condition),
            }
        }
        let one_of = RowCheck { policy: None, condition: disjunction(permissive).unwrap_or_else(|| lit(false)) };
        Ok(std::iter::once(one_of).chain(restrictive).collect())
    }

    /// A policy of a table that has no meaning, and why.
    pub(crate) async fn meaningless_policy(&self, table: TableId) -> Option<(String, DataFusionError)> {
        let names: Vec<String> = self.defined_now(table)?.1.row_security.policies.iter().map(|policy| policy.name.clone()).collect();
        for name in names {
            if let Err(error) = self.try_policy(table, &name).await {
                return Some((name, error));
            }
        }
        None
    }

    /// Plans a policy's conditions, as for one whom no policy concerns.
    pub(crate) async fn try_policy(&self, table: TableId, name: &str) -> Result<()> {
        let Some((_, table)) = self.defined_now(table) else { return Ok(()) };
        for policy in table.row_security.policies.iter().filter(|policy| policy.name == name) {
            for expr in policy.exprs() {
                self.condition(&table, policy, expr, FIRST_ROLE.0, &Within::default()).await?;
            }
        }
        Ok(())
    }

    /// A policy's condition over the columns of `def`, which are known by its name.
    async fn condition(&self, def: &TableDef, policy: &PolicyDef, expr: &PolicyExpr, role: RoleId, within: &Within) -> Result<Expr> {
        let own = expr.reads.first().ok_or_else(|| DataFusionError::Internal("a policy has no table".into()))?;
        let is_using = policy.using.as_ref().is_some_and(|using| std::ptr::eq(using, expr));
        let schema = PlannerSchema::Policy { table: def.id, policy: policy.id, is_using, role, within: within.clone() };
        let rows = queries::table(schema.relation(OWN_TABLE), Some(quoted(&own.name)));
        let condition = parse_sql_expression(&expr.sql).map_err(sql_error)?;
        self.allow_policy(&def.name, &condition, &expr.reads, role).map_err(sql_error)?;
        let mut query = Statement::Query(queries::any(rows, condition));
        view_references::pin(&mut query, &expr.reads, &schema);
        rewrite(&mut query, true).map_err(sql_error)?;
        let gone = || DataFusionError::Internal("the session of this policy is gone".into());
        let mut state = self.state().ok_or_else(gone)?.read().clone();
        let plan = Box::pin(with_true_relations(&mut state, query)).await?;
        let LogicalPlan::Projection(selected) = &plan else { return Err(DataFusionError::Internal("a policy selects nothing".into())) };
        let LogicalPlan::Filter(filter) = selected.input.as_ref() else {
            return Err(DataFusionError::Internal("a policy has no condition".into()));
        };
        let ty = filter.predicate.get_type(filter.input.schema())?;
        if !matches!(ty, arrow::datatypes::DataType::Boolean | arrow::datatypes::DataType::Null) {
            return Err(sql_error(SqlError::new("42804", "argument of POLICY must be type boolean")));
        }
        // What the policy's text calls the table and its columns, they may not be called any more.
        let mut names = vec![];
        for (id, then) in &own.columns {
            if let Some(now) = def.column(*id) {
                names.push((column_of(&own.name, then), column_of(&def.name, &now.name)));
            }
        }
        match names.iter().all(|(then, now)| then == now) {
            true => Ok(filter.predicate.clone()),
            false => renamed(filter.predicate.clone(), &names),
        }
    }
}

type Names = [(Column, Column)];

fn now(names: &Names, column: &Column) -> Option<Column> {
    names.iter().find(|(then, _)| then == column).map(|(_, now)| now.clone())
}

/// A condition with other names for the columns that it is over.
fn renamed(condition: Expr, names: &Names) -> Result<Expr> {
    let changed = condition.transform_up(|expr| match expr {
        Expr::Column(column) => Ok(match now(names, &column) {
            Some(column) => Transformed::yes(Expr::Column(column)),
            None => Transformed::no(Expr::Column(column)),
        }),
        other => renamed_outside(other, names),
    });
    changed.map(|changed| changed.data)
}

/// An expression of a subquery: the columns are those of a query around it there.
fn renamed_outside(expr: Expr, names: &Names) -> Result<Transformed<Expr>> {
    let within = |subquery: Subquery| -> Result<Subquery> {
        let plan = subquery.subquery.as_ref().clone().transform_down(|node| rewritten(node, |expr, _| renamed_outside(expr, names)))?;
        let outer = subquery.outer_ref_columns.iter().cloned();
        let outer = outer.map(|expr| renamed_outside(expr, names).map(|expr| expr.data)).collect::<Result<_>>()?;
        Ok(Subquery { subquery: Arc::new(plan.data), outer_ref_columns: outer, ..subquery })
    };
    Ok(match expr {
        Expr::OuterReferenceColumn(field, column) => match now(names, &column) {
            Some(column) => Transformed::yes(Expr::OuterReferenceColumn(field, column)),
            None => Transformed::no(Expr::OuterReferenceColumn(field, column)),
        },
        Expr::ScalarSubquery(subquery) => Transformed::yes(Expr::ScalarSubquery(within(subquery)?)),
        Expr::Exists(Exists { subquery, negated }) => Transformed::yes(Expr::Exists(Exists { subquery: within(subquery)?, negated })),
        Expr::InSubquery(InSubquery { expr, subquery, negated }) => {
            Transformed::yes(Expr::InSubquery(InSubquery { expr, subquery: within(subquery)?, negated }))
        }
        other => Transformed::no(other),
    })
}
