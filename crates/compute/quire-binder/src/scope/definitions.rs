//! Views and policies: stored texts that are bound in a scope of their own, with the privileges of another role.

use std::collections::HashMap;
use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::{PolicyCommand, PolicyDef, PolicyExpr, RightsTarget, RoleId, ViewDef, ViewRead};
use sqlparser::ast;

use super::TextContext;
use super::relations::item_as_read;
use crate::names::{RelationDef, role_within};
use crate::tree::walk::replacing;
use crate::tree::{Body, Expr, HiddenColumn, Id, Query, Relation, Source, Statement};
use crate::{Binder, Clause, Options, Result, SqlError, Type};

/// The budget for expanding views and policies within each other, in bytes of stored text plus [`ID_BYTES`] for each column. It corresponds
/// to about 60 MB. A chain of views that each read the previous one twice doubles the size at each link.
const EXPANDED_BYTES_MAX: usize = 2 << 20;
/// The cost of one column in the budget for expanding views: a bound column takes as much memory as this many bytes of bound text.
const ID_BYTES: usize = 8;

/// Whether a row security policy is applied to existing rows or to newly written rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowVersion {
    /// Existing rows, which the policy's USING condition tests.
    Existing,
    /// New rows, which the policy's WITH CHECK condition tests, or else its USING condition.
    New,
}

impl Binder<'_> {
    /// Runs `bind` in a separate scope for a stored definition, which sees no name of the statement. `reads` identifies the relations that
    /// the definition names.
    pub fn within_definition<T>(
        &mut self,
        reads: &[ViewRead],
        role: Option<RoleId>,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let text = TextContext { first_level: self.scope.levels.len(), role, reads: reads.to_vec(), ..TextContext::default() };
        let (outer_text, outer_options) = (std::mem::replace(&mut self.scope.text, text), self.options);
        self.options = Options { is_stored: true, infers_parameters: false, variables: None, ..outer_options };
        let bound = self.in_level(bind);
        (self.scope.text, self.options) = (outer_text, outer_options);
        bound.map_err(SqlError::without_place)
    }

    /// Binds a statement of a function's stored body. It sees the function's arguments, and requires the privileges of the current role.
    pub(crate) fn stored_statement(&mut self, statement: &ast::Statement, reads: &[ViewRead]) -> Result<Statement> {
        let outer = (std::mem::replace(&mut self.scope.text.reads, reads.to_vec()), std::mem::replace(&mut self.options.is_stored, true));
        let bound = self.statement(statement);
        (self.scope.text.reads, self.options.is_stored) = outer;
        bound.map_err(SqlError::without_place)
    }

    /// Binds a view's query, with the names and types of the view's columns.
    pub fn view_query(&mut self, view: &Arc<ViewDef>) -> Result<Query> {
        self.bind_view(view, false)
    }

    /// Binds the query of a view that is the target of a data-modifying statement. The relations in its own FROM get no privilege checks,
    /// policies or expansion.
    pub fn changed_view_query(&mut self, view: &Arc<ViewDef>) -> Result<Query> {
        self.bind_view(view, true)
    }

    fn bind_view(&mut self, view: &ViewDef, is_changed: bool) -> Result<Query> {
        if self.scope.expanding.contains(&view.id) {
            return Err(SqlError::new(
                sqlstate::INVALID_OBJECT_DEFINITION,
                format!("infinite recursion detected in rules for relation \"{}\"", view.name),
            ));
        }
        let current = self.env.role()?;
        let is_owner = || self.catalog.access.has_rights_of(current, self.catalog.owner_of(RightsTarget::Relation(view.id)));
        self.findings.hides_rows |= view.options.security_barrier && !is_owner();
        let role = role_within(view, current, self.catalog);
        self.allow_expansion(&view.sql, !self.scope.expanding.is_empty())?;
        self.scope.expanding.push(view.id);
        let query = self.within_definition(&view.reads, Some(role), |binder| {
            binder.scope.text.is_changed_view = is_changed;
            let query = binder.view_text(view).and_then(|text| binder.query(&text))?;
            if query.columns.len() != view.columns.len() {
                return Err(SqlError::internal(format!("the query of view \"{}\" has other columns than the view", view.name)));
            }
            binder.fit_to_view(query, view)
        });
        self.scope.expanding.pop();
        query
    }

    /// Charges the text of a view or policy to the statement's expansion budget before it is bound. Fails with 54001 if a nested expansion
    /// exceeds the budget.
    fn allow_expansion(&mut self, sql: &str, is_nested: bool) -> Result<()> {
        self.scope.expanded_bytes += sql.len();
        if is_nested && self.scope.expanded_bytes + ID_BYTES * self.scope.ids.len() > EXPANDED_BYTES_MAX {
            return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "statement is too complex: it repeats views or policies too often"));
        }
        Ok(())
    }

    /// Gives a view's query the view's column names, and casts the columns for which an earlier release stored another type.
    fn fit_to_view(&mut self, mut query: Query, view: &ViewDef) -> Result<Query> {
        for (place, (name, stored)) in view.columns.iter().enumerate() {
            query.columns[place].name.clone_from(name);
            if query.columns[place].ty.is_held_as(*stored, self.catalog) || query.columns[place].ty == Type::of(*stored) {
                continue;
            }
            let is_sorted = query.order.iter().any(|key| key.key == place);
            if is_sorted || !matches!(&query.body, Body::Select(select) if select.distinct.is_none()) {
                let rows = self.subquery_relation(query);
                query = self.select_all(rows);
            }
            if let Body::Select(select) = &mut query.body {
                select.targets[place] = self.cast(select.targets[place].take(), Type::of(*stored))?;
                query.columns[place].ty = Type::of(*stored);
            }
        }
        Ok(query)
    }

    /// Adds the row security condition to a table reference, so that it yields only the rows that a role may see for a command.
    pub(crate) fn apply_policies(&mut self, relation: &mut Relation, command: PolicyCommand, role: Option<RoleId>) -> Result<()> {
        let checks = self.policy_checks(relation, command, RowVersion::Existing, role)?;
        if let (Source::Table(table), false) = (&mut relation.source, checks.is_empty()) {
            let condition = Expr::and(checks.into_iter().map(|(_, condition)| condition).collect());
            let earlier = table.policy.take().filter(|earlier| !earlier.is_same(&condition));
            table.policy = Some(Expr::and(earlier.into_iter().chain([condition]).collect()));
        }
        Ok(())
    }

    /// Returns the row security conditions for a table: first the OR of the permissive policies, then each restrictive policy with its
    /// name. The list is empty if row security does not apply to the role.
    pub fn policy_checks(
        &mut self,
        relation: &Relation,
        command: PolicyCommand,
        version: RowVersion,
        role: Option<RoleId>,
    ) -> Result<Vec<(Option<String>, Expr)>> {
        let (Source::Table(table), true) = (&relation.source, self.options.expands) else { return Ok(vec![]) };
        let role = role.map_or_else(|| self.env.role(), Ok)?;
        let Some(mut policies) = self.env.policies(&table.def, role)? else { return Ok(vec![]) };

        self.findings.hides_rows |= version == RowVersion::Existing && !self.catalog.access.is_superuser(self.env.role()?);
        policies.retain(|policy| [PolicyCommand::All, command].contains(&policy.command));
        // A policy may read its own table, if the policies for that reading have no subquery.
        let endless = || {
            SqlError::new(
                sqlstate::INVALID_OBJECT_DEFINITION,
                format!("infinite recursion detected in policy for relation \"{}\"", table.def.name),
            )
        };
        let nesting = self.scope.expanding.iter().filter(|id| **id == table.def.id).count();
        if nesting > 1 {
            return Err(endless());
        }
        self.scope.expanding.push(table.def.id);
        let checks = self.combine_policies(relation, &policies, version, role);
        self.scope.expanding.pop();
        let checks = checks?;
        if nesting > 0 && checks.iter().any(|(_, condition)| condition.has_subquery()) { Err(endless()) } else { Ok(checks) }
    }

    fn combine_policies(
        &mut self,
        relation: &Relation,
        policies: &[PolicyDef],
        version: RowVersion,
        role: RoleId,
    ) -> Result<Vec<(Option<String>, Expr)>> {
        let (mut permissive, mut checks) = (vec![], vec![]);
        for policy in policies {
            let Some(text) = policy.check.as_ref().filter(|_| version == RowVersion::New).or(policy.using.as_ref()) else { continue };
            self.allow_expansion(&text.sql, self.scope.expanding.len() > 1)?;
            let condition = self.policy_condition(relation, text, Some(role))?;
            if policy.restrictive { checks.push((Some(policy.name.clone()), condition)) } else { permissive.push(condition) }
        }
        checks.insert(0, (None, Expr::or(permissive)));
        Ok(checks)
    }

    /// Binds a policy's condition over the columns of its table. Reading those columns requires no privilege.
    pub fn policy_condition(&mut self, relation: &Relation, text: &PolicyExpr, role: Option<RoleId>) -> Result<Expr> {
        let (Source::Table(table), Some(read)) = (&relation.source, text.reads.first()) else {
            return Err(SqlError::internal("a policy has no table"));
        };
        self.within_definition(&text.reads, role, |binder| {
            binder.scope.text.is_policy = true;
            let mut own = binder.defined_relation(RelationDef::Table(&table.def.0), &read.name).0;
            let item = item_as_read(&mut own, Some(read), None)?;
            binder.scope.level_mut().items.push(item);
            let mut condition = binder.with_stored(&text.sql, |binder, written| binder.condition(written, Clause::Policy, "POLICY"))?;
            if binder.options.expands {
                binder.apply_collations(&mut condition)?;
            }
            if condition.has_subquery() || condition.calls_user_function() {
                binder.findings.querying_policies.push(table.def.name.clone());
            }
            let ids: HashMap<Id, Id> = column_ids(&own).zip(column_ids(relation)).collect();
            condition.walk_mut(&mut replacing(|expr| Some(Expr::column(*ids.get(&expr.as_column()?)?, expr.ty))));
            Ok(condition)
        })
    }
}

fn column_ids(relation: &Relation) -> impl Iterator<Item = Id> {
    HiddenColumn::ALL.map(|column| column.id(relation.id)).into_iter().chain(relation.columns.iter().map(|column| column.id))
}
