//! Uses of a query's result columns that PostgreSQL refuses and [`crate::leniency`] accepts.

use quire_error::sqlstate;
use quire_syntax::identifiers::fold;
use sqlparser::ast::{self, SelectItem};

use super::select::TargetList;
use crate::leniency::Leniency;
use crate::scope::ValueKind;
use crate::tree::walk::replacing;
use crate::tree::{Body, Expr, ExprKind, Function, Grouping, Position, Query, Volatility};
use crate::{Binder, Clause, Result, SqlError, Type};

/// A result column that a name in HAVING or QUALIFY, or in a sort or grouping key, may refer to.
#[derive(Clone)]
pub(crate) struct NamedResult {
    name: String,
    value: Expr,
    /// The result column's parsed expression, if it has a subquery. Each copy of a subquery needs its own column ids, so it is bound again
    /// for each use.
    written: Option<ast::Expr>,
}

impl Binder<'_> {
    /// Makes result column names visible in HAVING, GROUP BY, DISTINCT ON and ORDER BY, if one of these clauses has more than plain keys.
    pub(super) fn name_results(&mut self, select: &ast::Select, order: &[ast::OrderByExpr], targets: &TargetList) {
        let grouped = if let ast::GroupByExpr::Expressions(keys, _) = &select.group_by { keys.as_slice() } else { &[] };
        let distinct = if let Some(ast::Distinct::On(keys)) = &select.distinct { keys.as_slice() } else { &[] };
        let is_plain = |key: &ast::Expr| matches!(key, ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_) | ast::Expr::Value(_));
        let are_plain = select.having.is_none() && order.iter().map(|key| &key.expr).chain(grouped).chain(distinct).all(is_plain);
        if !are_plain && self.allows(Leniency::ResultName) {
            self.scope.level_mut().named_results = named_results(select, targets);
        }
    }

    /// Returns a copy of the expression of the result column with this name, for a name that is neither a column nor a variable.
    pub(crate) fn result_named(&mut self, name: &str, at: Position) -> Result<Option<Expr>> {
        let mut found = self.scope.level().named_results.iter().filter(|result| result.name == name);
        let Some(NamedResult { value, written, .. }) = found.next().cloned() else { return Ok(None) };
        if found.any(|other| !other.value.is_same(&value)) {
            return Err(at.error(sqlstate::AMBIGUOUS_COLUMN, format!("column reference \"{name}\" is ambiguous")));
        }
        if is_drawn(&value) {
            return Ok(None);
        }
        self.allow_copies(&value, 1)?;
        if let Some(written) = written {
            let results = std::mem::take(&mut self.scope.level_mut().named_results);
            let copy = self.expr(&written);
            self.scope.level_mut().named_results = results;
            return copy.map(Some);
        }
        let has = |kind: ValueKind| self.find_value(&value, kind, self.scope.depth()).is_some();
        if has(ValueKind::Aggregate) {
            self.clause().check_aggregate("aggregate functions", at)?;
        }
        if has(ValueKind::WindowCall) {
            self.clause().check_window(at)?;
        }
        if self.set_call_in(&value).is_some() {
            self.note_set_call(at)?;
        }
        Ok(Some(value))
    }

    /// Binds HAVING again with result names taking precedence, if it would otherwise read an ungrouped column. In `SELECT sum(v) AS v …
    /// HAVING v > 0`, PostgreSQL means the column of FROM and rejects it.
    pub(super) fn grouped_having(&mut self, written: &ast::Expr, bound: Expr, grouping: Option<&Grouping>) -> Result<Expr> {
        let level = self.scope.level();
        let is_hidden = |result: &NamedResult| level.items_with(&result.name).next().is_some();
        if !level.named_results.iter().any(is_hidden) || self.is_grouped(&bound, grouping) || !self.may_rebind() {
            return Ok(bound);
        }
        self.scope.level_mut().prefers_results = true;
        let condition = self.condition(written, Clause::Having, "HAVING");
        self.scope.level_mut().prefers_results = false;
        condition
    }

    /// Wraps a SELECT DISTINCT in an outer SELECT that computes sort keys as extra targets. The keys may read only the selected `results`.
    pub(super) fn with_sort_keys(&mut self, distinct: Query, results: &[Expr], mut keys: Vec<Expr>) -> Result<Query> {
        let rows = self.subquery_relation(distinct);
        for key in &mut keys {
            let at = key.at;
            key.walk_mut(&mut replacing(|part| {
                let place = results.iter().position(|result| result.as_constant().is_none() && result.is_same(part))?;
                Some(rows.columns[place].expr())
            }));
            let mut is_unselected = |part: &Expr| {
                let is_of_level = self.scope.value_of(part).is_some_and(|(_, level)| level == self.scope.depth());
                is_of_level && rows.columns.iter().all(|column| part.as_column() != Some(column.id))
            };
            if key.any(&mut is_unselected) || self.set_call_in(key).is_some() {
                return Err(unselected_key(at));
            }
        }
        let mut outer = self.select_all(rows);
        if let Body::Select(select) = &mut outer.body {
            select.targets.extend(keys);
        }
        Ok(outer)
    }

    /// Casts one result column of a query to a type. The query's columns keep their ids.
    pub(crate) fn cast_column(&mut self, query: &mut Query, place: usize, ty: Type) -> Result<()> {
        self.convert_column(query, place, &|binder, value| binder.cast(value, ty))
    }

    /// Replaces one result column of a query by an expression over its value. The query's columns keep their ids.
    pub(crate) fn convert_column(
        &mut self,
        query: &mut Query,
        place: usize,
        convert: &dyn Fn(&mut Self, Expr) -> Result<Expr>,
    ) -> Result<()> {
        let is_plain = matches!(&query.body, Body::Select(select) if select.distinct.is_none());
        if !is_plain || query.order.iter().any(|key| key.key == place) {
            let mut inner = std::mem::replace(query, Query::new(Body::Values(vec![]), vec![]));
            let ids: Vec<_> = inner.columns.iter_mut().map(|column| std::mem::replace(&mut column.id, self.new_id())).collect();
            *query = self.in_level(|binder| {
                let rows = binder.resolve_columns(inner).map(|inner| binder.subquery_relation(inner))?;
                Ok(binder.select_all(rows))
            })?;
            query.columns.iter_mut().zip(ids).for_each(|(column, id)| column.id = id);
        }
        if let Body::Select(select) = &mut query.body {
            select.targets[place] = convert(self, select.targets[place].take())?;
            (query.columns[place].ty, query.columns[place].origin) = (select.targets[place].ty, None);
        }
        Ok(())
    }
}

pub(super) fn named_results(select: &ast::Select, targets: &TargetList) -> Vec<NamedResult> {
    let written = |name: &str| {
        select.projection.iter().find_map(|item| match item {
            SelectItem::ExprWithAlias { expr, alias } if fold(alias) == name => Some(expr.clone()),
            _ => None,
        })
    };
    let named = targets.columns.iter().zip(&targets.values).filter_map(|(column, value)| {
        let written = if value.has_subquery() { Some(written(&column.name)?) } else { None };
        Some(NamedResult { name: column.name.clone(), value: value.clone(), written })
    });
    named.collect()
}

/// Whether a result calls a volatile built-in function. A copy of `random()` would not have the value that the result shows.
fn is_drawn(value: &Expr) -> bool {
    let is_volatile = |function: &Function| !matches!(function, Function::User(_)) && function.volatility() == Volatility::Volatile;
    value.any(&mut |part| matches!(&part.kind, ExprKind::Call(call) if is_volatile(&call.function)))
}

pub(super) fn unselected_key(at: Position) -> SqlError {
    at.error(sqlstate::INVALID_COLUMN_REFERENCE, "for SELECT DISTINCT, ORDER BY expressions must appear in select list")
}
