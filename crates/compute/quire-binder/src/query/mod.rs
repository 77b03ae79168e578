//! Binds queries. This file binds the clauses around a query's body: WITH, ORDER BY, limits and locking clauses.

mod aggregates;
mod as_of_joins;
mod extensions;
mod files;
mod from;
mod functions;
mod group_order;
mod grouping;
mod joins;
mod locks;
mod recursion;
mod results;
mod select;
mod set_operations;
mod text_matches;
mod windows;
mod with;

pub(crate) use from::rename_columns;
use quire_error::sqlstate;
use quire_syntax::identifiers::syntax_error;
use quire_syntax::marks;
pub(crate) use results::NamedResult;
use sqlparser::ast::{self, SetExpr};
pub(crate) use with::WithQueries;

use crate::leniency::Leniency;
use crate::scope::{Item, ValueKind};
use crate::tree::{Body, Column, Constant, Expr, FromItem, Position, Query, Relation, Select, Source, Statement};
use crate::{Binder, Clause, Result, SqlError, Type};

/// The relation name given to a subquery that has no alias.
const UNNAMED: &str = "unnamed_subquery";

/// A query's body with its WITH, ORDER BY, limit and locking clauses, collected from inside and after its parentheses.
struct Clauses<'q> {
    with: Option<&'q ast::With>,
    body: &'q SetExpr,
    order: &'q [ast::OrderByExpr],
    offset: Option<&'q ast::Expr>,
    limit: Option<Limit<'q>>,
    locks: Vec<&'q ast::LockClause>,
}

#[derive(Clone, Copy)]
struct Limit<'q> {
    /// The row count of a limit. `FETCH FIRST ROW` has none.
    count: Option<&'q ast::Expr>,
    with_ties: bool,
}

impl<'q> Clauses<'q> {
    fn of_body(body: &'q SetExpr) -> Clauses<'q> {
        Clauses { with: None, body, order: &[], offset: None, limit: None, locks: vec![] }
    }

    fn of(query: &'q ast::Query) -> Result<Clauses<'q>> {
        let order = match query.order_by.as_ref().map(|order| &order.kind) {
            Some(ast::OrderByKind::Expressions(keys)) => keys.as_slice(),
            Some(ast::OrderByKind::All(_)) => return Err(syntax_error(&"ALL")),
            None => &[],
        };
        let (limit, offset) = match &query.limit_clause {
            Some(ast::LimitClause::LimitOffset { limit, offset, .. }) => (limit.as_ref(), offset.as_ref().map(|offset| &offset.value)),
            Some(ast::LimitClause::OffsetCommaLimit { .. }) => return Err(syntax_error(&",")),
            None => (None, None),
        };
        let limit = limit.map(marks::limit_count).map(|(count, with_ties)| Limit { count, with_ties });
        let limit = query.fetch.as_ref().map(|fetch| Limit { count: fetch.quantity.as_ref(), with_ties: fetch.with_ties }).or(limit);
        Ok(Clauses { with: query.with.as_ref(), body: &query.body, order, offset, limit, locks: query.locks.iter().collect() })
    }

    /// Merges the clauses of a parenthesized body with the outer ones. If a clause appears twice, that is an error, or with `may_repeat`
    /// the body stays a separate query.
    fn merged(mut self, may_repeat: bool) -> Result<Clauses<'q>> {
        while let SetExpr::Query(query) = self.body {
            let inner = Clauses::of(query)?;
            let repeated = [
                (!self.order.is_empty() && !inner.order.is_empty(), "ORDER BY"),
                (self.offset.and(inner.offset).is_some(), "OFFSET"),
                (self.limit.and(inner.limit).is_some(), "LIMIT"),
                (self.with.and(inner.with).is_some(), "WITH"),
            ];
            if let Some(clause) = first_present(&repeated) {
                return if may_repeat { Ok(self) } else { Err(SqlError::syntax(format!("multiple {clause} clauses not allowed"))) };
            }
            self = Clauses {
                with: self.with.or(inner.with),
                body: inner.body,
                order: if self.order.is_empty() { inner.order } else { self.order },
                offset: self.offset.or(inner.offset),
                limit: self.limit.or(inner.limit),
                locks: [inner.locks, self.locks].concat(),
            };
        }
        Ok(self)
    }
}

impl Binder<'_> {
    /// Binds a query or a data-modifying statement.
    pub fn statement(&mut self, statement: &ast::Statement) -> Result<Statement> {
        self.wants_no_rows = matches!(statement, ast::Statement::Query(query) if marks::is_without_data(query));
        let mut bound = self.in_level(|binder| {
            binder.scope.level_mut().is_top = true;
            match statement {
                ast::Statement::Query(query) => binder.query_or_change(query),
                change => Ok(Statement::Change(Box::new(binder.change(change, None)?))),
            }
        })?;
        if self.options.expands {
            if let Statement::Query(query) = &mut bound {
                self.order_groups(query);
            }
            self.apply_collations_to(&mut bound)?;
        } else if self.has_collations() {
            self.apply_collations_to(&mut bound.clone())?;
        }
        Ok(bound)
    }

    /// Binds a query or subquery that modifies no rows.
    pub fn query(&mut self, query: &ast::Query) -> Result<Query> {
        let query = self.query_with_unknowns(query)?;
        self.resolve_columns(query)
    }

    /// Binds a query, but leaves selected literals and parameters of type `unknown` for [`Binder::resolve_column`] to type.
    pub fn query_with_unknowns(&mut self, query: &ast::Query) -> Result<Query> {
        self.nested_query(Clauses::of(query)?)
    }

    /// Gives a query's result column the type `ty`, if its type is still `unknown`.
    pub fn resolve_column(&mut self, query: &mut Query, place: usize, ty: Type) -> Result<()> {
        if let (Body::Select(select), Some(column @ Column { ty: Type::UNKNOWN, .. })) = (&mut query.body, query.columns.get_mut(place)) {
            select.targets[place] = self.assign(select.targets[place].take(), ty, &column.name)?;
            column.ty = select.targets[place].ty;
        }
        Ok(())
    }

    fn resolve_columns(&mut self, mut query: Query) -> Result<Query> {
        (0..query.columns.len()).try_for_each(|place| self.resolve_column(&mut query, place, Type::TEXT))?;
        Ok(query)
    }

    fn nested_query(&mut self, clauses: Clauses<'_>) -> Result<Query> {
        self.in_level(|binder| binder.query_in_level(clauses))
    }

    /// Binds a parsed query that may wrap a data-modifying statement, as sqlparser represents one that has a WITH or is inside a WITH.
    fn query_or_change(&mut self, query: &ast::Query) -> Result<Statement> {
        if let Some(change) = change_in(query) {
            return Ok(Statement::Change(Box::new(self.change(change, query.with.as_ref())?)));
        }
        let query = self.query_in_level(Clauses::of(query)?)?;
        Ok(Statement::Query(Box::new(self.resolve_columns(query)?)))
    }

    #[recursive::recursive]
    fn query_in_level(&mut self, clauses: Clauses<'_>) -> Result<Query> {
        let clauses = clauses.merged(self.allows(Leniency::RepeatedClause))?;
        let with = self.with_clause(clauses.with)?;
        let mut query = match clauses.body {
            SetExpr::Select(select) => self.select_body(select, clauses.order)?,
            other => self.other_body(other, clauses.order)?,
        };
        query.with = with;
        query.offset = clauses.offset.map(|offset| self.row_count(offset, Clause::Offset, "OFFSET")).transpose()?;
        if let Some(Limit { count, with_ties }) = clauses.limit {
            let count = count.map_or(Ok(Expr::integer(1, Type::INT8)), |count| self.row_count(count, Clause::Limit, "LIMIT"))?;
            if with_ties && query.order.is_empty() {
                return Err(SqlError::syntax("WITH TIES cannot be specified without ORDER BY clause"));
            }
            if with_ties && count.as_constant() == Some(&Constant::Null) {
                return Err(SqlError::new(
                    sqlstate::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE,
                    "row count cannot be null in FETCH FIRST ... WITH TIES clause",
                ));
            }
            (query.limit, query.with_ties) = (Some(count), with_ties);
        }
        clauses.locks.iter().try_for_each(|clause| self.locking_clause(&mut query, clause))?;
        Ok(query)
    }

    /// Binds a query body other than SELECT, with an ORDER BY that sees only the result columns.
    fn other_body(&mut self, body: &SetExpr, order: &[ast::OrderByExpr]) -> Result<Query> {
        let query = match body {
            SetExpr::Values(values) => self.values_body(values)?,
            SetExpr::SetOperation { .. } => self.set_operation(body)?,
            SetExpr::Query(inner) => {
                let inner = self.query(inner)?;
                let rows = self.subquery_relation(inner);
                self.select_all(rows)
            }
            other => return Err(syntax_error(other)),
        };
        if order.is_empty() {
            return Ok(query);
        }
        let rows = self.relation_of_result(UNNAMED, query.columns.clone(), Source::Ephemeral(0));
        self.scope.level_mut().items.push(Item { name: None, ..Item::of(&rows) });
        let mut targets = self.target_list(named_values(&rows.columns));
        let order = self.order_by(order, &mut targets)?;
        let Some(computed) = targets.values.get(targets.columns.len()) else { return Ok(Query { order, ..query }) };
        if matches!(body, SetExpr::SetOperation { .. }) && !self.allows(Leniency::SortedResult) {
            return Err(computed
                .at
                .error(sqlstate::FEATURE_NOT_SUPPORTED, "invalid UNION/INTERSECT/EXCEPT ORDER BY clause")
                .with_detail("Only result column names can be used, not expressions or functions.")
                .with_hint("Add the expression/function to every SELECT, or move the UNION into a FROM clause."));
        }
        let from = vec![FromItem::Relation(Box::new(Relation { source: Source::Subquery(Box::new(query)), ..rows }))];
        let select = self.finish_select(Select { from, targets: targets.values, ..Select::default() })?;
        Ok(Query { order, ..Query::new(select, targets.columns) })
    }

    /// Binds the `bigint` row count of LIMIT, OFFSET or a window frame.
    fn row_count(&mut self, count: &ast::Expr, clause: Clause, what: &str) -> Result<Expr> {
        let count = self.expr_in(count, clause)?;
        self.row_independent(count, Type::INT8, what)
    }

    /// Coerces the argument of a clause that is evaluated only once, and checks that it reads no column of its own query.
    fn row_independent(&mut self, value: Expr, ty: Type, what: &str) -> Result<Expr> {
        let value = self.argument_of(value, ty, what)?;
        match self.find_value(&value, ValueKind::Column, self.scope.depth()) {
            Some(at) => Err(at.error(sqlstate::INVALID_COLUMN_REFERENCE, format!("argument of {what} must not contain variables"))),
            None => Ok(value),
        }
    }

    /// Returns the position at which an expression first refers to a column, aggregate or window call, as `kind` says, of the given query
    /// level.
    fn find_value(&self, expr: &Expr, kind: ValueKind, level: usize) -> Option<Position> {
        let mut at = expr.at;
        let is_found = expr.any(&mut |part| {
            at = part.at;
            self.scope.value_of(part) == Some((kind, level))
        });
        is_found.then_some(at)
    }

    fn result_column(&mut self, name: String, value: &Expr) -> Column {
        Column {
            id: self.new_id(),
            name,
            ty: value.ty,
            origin: value.as_column().and_then(|id| self.scope.info(id).origin),
            collation: None,
        }
    }

    /// Wraps a query in a relation that is not added to the scope.
    pub(crate) fn subquery_relation(&mut self, query: Query) -> Relation {
        self.relation_of_result(UNNAMED, query.columns.clone(), Source::Subquery(Box::new(query)))
    }

    /// Builds the query `SELECT * FROM rows`.
    pub(crate) fn select_all(&mut self, rows: Relation) -> Query {
        self.select_from(named_values(&rows.columns), rows, None)
    }

    /// Builds the query `SELECT values FROM rows WHERE filter`.
    fn select_from(&mut self, values: Vec<(String, Expr)>, rows: Relation, filter: Option<Expr>) -> Query {
        let select::TargetList { values: targets, columns } = self.target_list(values);
        let from = vec![FromItem::Relation(Box::new(rows))];
        Query::new(Body::Select(Box::new(Select { from, filter, targets, ..Select::default() })), columns)
    }
}

fn named_values(columns: &[Column]) -> Vec<(String, Expr)> {
    columns.iter().map(|column| (column.name.clone(), column.expr())).collect()
}

fn change_in(query: &ast::Query) -> Option<&ast::Statement> {
    match query.body.as_ref() {
        SetExpr::Insert(change) | SetExpr::Update(change) | SetExpr::Delete(change) | SetExpr::Merge(change) => Some(change),
        _ => None,
    }
}

/// Returns the name of the first clause in the list that is present.
fn first_present(clauses: &[(bool, &'static str)]) -> Option<&'static str> {
    clauses.iter().find_map(|(is_present, name)| is_present.then_some(*name))
}
