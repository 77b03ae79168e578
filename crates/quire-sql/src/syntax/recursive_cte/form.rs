//! The form that WITH RECURSIVE must have: a query that reads itself is a UNION whose second term does so, once, and in a place where each row of the
//! step before says for itself what comes of it.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Distinct, Expr, GroupByExpr, Join, JoinConstraint, JoinOperator, LimitClause, OrderBy, OrderByKind, Query, Select, SelectItem, SetExpr,
    SetOperator, SetQuantifier, Spanned, TableFactor, TableWithJoins, Visitor, With,
};
use datafusion::sql::sqlparser::tokenizer::Span;
use quire_walk::Visit;

use crate::SqlError;
use crate::syntax::ast::constraint;
use crate::syntax::identifiers::fold;

/// Says of a function's name whether it is an aggregate's.
pub(crate) type IsAggregate<'a> = &'a dyn Fn(&str) -> bool;

/// Refuses what PostgreSQL refuses, and puts the queries of a WITH RECURSIVE in an order in which each comes after those that it reads.
pub(crate) fn check(with: &mut With, is_aggregate: IsAggregate<'_>) -> Result<(), SqlError> {
    if !with.recursive {
        return Ok(());
    }
    let names: Vec<String> = with.cte_tables.iter().map(|cte| fold(&cte.alias.name)).collect();
    let reads: Vec<Vec<usize>> = with.cte_tables.iter().map(|cte| read_by(&cte.query, &names, is_aggregate)).collect();
    for (number, cte) in with.cte_tables.iter().enumerate() {
        if reads[number].contains(&number) {
            check_recursive(&cte.query, &names[number], cte.alias.name.span, is_aggregate)?;
        }
    }
    let order = in_order(&reads).map_err(|number| {
        let place = with.cte_tables[number].alias.name.span;
        SqlError::new("0A000", "mutual recursion between WITH items is not implemented").at_span(place)
    })?;
    if !order.is_sorted() {
        let mut queries: Vec<_> = std::mem::take(&mut with.cte_tables).into_iter().map(Some).collect();
        with.cte_tables = order.into_iter().filter_map(|number| queries[number].take()).collect();
    }
    Ok(())
}

/// Which of the queries of those names a query reads.
fn read_by(query: &Query, names: &[String], is_aggregate: IsAggregate<'_>) -> Vec<usize> {
    let mut walk = Walk { names: names.to_vec(), is_aggregate, found: vec![], aggregates: vec![] };
    walk.query(query, Place::Fine);
    walk.found.into_iter().map(|found| found.name).collect()
}

/// Each after those that it reads; `Err` for one that reads another which reads it.
fn in_order(reads: &[Vec<usize>]) -> Result<Vec<usize>, usize> {
    let mut order: Vec<usize> = vec![];
    let mut left: Vec<usize> = (0..reads.len()).collect();
    while let Some(first) = left.first().copied() {
        let is_ready = |number: &usize| reads[*number].iter().all(|read| read == number || order.contains(read));
        let Some(place) = left.iter().position(is_ready) else { return Err(first) };
        order.push(left.remove(place));
    }
    Ok(order)
}

fn refused(message: String, place: Span) -> SqlError {
    SqlError::new("42P19", message).at_span(place)
}

fn check_recursive(query: &Query, name: &str, place: Span, is_aggregate: IsAggregate<'_>) -> Result<(), SqlError> {
    if matches!(query.body.as_ref(), SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_)) {
        return Err(refused(format!("recursive query \"{name}\" must not contain data-modifying statements"), place));
    }
    let SetExpr::SetOperation { op: SetOperator::Union, left, right, .. } = query.body.as_ref() else {
        let form = "does not have the form non-recursive-term UNION [ALL] recursive-term";
        return Err(refused(format!("recursive query \"{name}\" {form}"), place));
    };
    let mut walk = Walk { names: vec![name.to_string()], is_aggregate, found: vec![], aggregates: vec![] };
    walk.set(left, Place::First);
    walk.set(right, Place::Fine);
    let later = walk.found.len();
    query.with.iter().flat_map(|with| &with.cte_tables).for_each(|cte| walk.query(&cte.query, Place::Subquery));
    for (number, found) in walk.found.iter().enumerate() {
        if let Some(within) = found.place.refused() {
            return Err(refused(format!("recursive reference to query \"{name}\" must not appear within {within}"), found.span));
        }
        if number > 0 && number < later {
            return Err(refused(format!("recursive reference to query \"{name}\" must not appear more than once"), found.span));
        }
    }
    let refused_part = match (&query.order_by, &query.limit_clause, query.fetch.is_some()) {
        (Some(order), ..) => Some(("ORDER BY", order.span())),
        (None, Some(LimitClause::LimitOffset { limit, offset, .. }), _) => match (offset, limit) {
            (Some(offset), _) => Some(("OFFSET", offset.value.span())),
            (None, Some(limit)) => Some(("LIMIT", limit.span())),
            (None, None) => None,
        },
        (None, _, true) => Some(("LIMIT", Span::empty())),
        (None, ..) if !query.locks.is_empty() => Some(("FOR UPDATE/SHARE", Span::empty())),
        _ => None,
    };
    if let Some((part, place)) = refused_part {
        return Err(SqlError::new("0A000", format!("{part} in a recursive query is not implemented")).at_span(place));
    }
    match walk.aggregates.first() {
        Some(place) => Err(refused("aggregate functions are not allowed in a recursive query's recursive term".into(), *place)),
        None => Ok(()),
    }
}

/// Where a query is read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Fine,
    First,
    Subquery,
    OuterJoin,
    Intersect,
    Except,
}

impl Place {
    /// How PostgreSQL calls a place where a query may not read itself.
    fn refused(self) -> Option<&'static str> {
        match self {
            Place::Fine => None,
            Place::First => Some("its non-recursive term"),
            Place::Subquery => Some("a subquery"),
            Place::OuterJoin => Some("an outer join"),
            Place::Intersect => Some("INTERSECT"),
            Place::Except => Some("EXCEPT"),
        }
    }

    /// What is further in is told by what is outermost.
    fn or(self, within: Place) -> Place {
        if self == Place::Fine { within } else { self }
    }
}

struct Found {
    name: usize,
    place: Place,
    span: Span,
}

struct Walk<'a> {
    /// Those that are looked for; empty where another query has taken the name.
    names: Vec<String>,
    is_aggregate: IsAggregate<'a>,
    found: Vec<Found>,
    /// In queries that read one of them directly.
    aggregates: Vec<Span>,
}

impl Walk<'_> {
    fn query(&mut self, query: &Query, place: Place) {
        let outside = self.names.clone();
        if let Some(with) = &query.with {
            let own = with.cte_tables.iter().map(|cte| fold(&cte.alias.name));
            if with.recursive {
                own.clone().for_each(|name| self.hide(&name));
            }
            for (cte, name) in with.cte_tables.iter().zip(own) {
                self.query(&cte.query, place);
                self.hide(&name);
            }
        }
        self.set(&query.body, place);
        if let Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) = &query.order_by {
            keys.iter().for_each(|key| self.within(&key.expr));
        }
        if let Some(LimitClause::LimitOffset { limit, offset, .. }) = &query.limit_clause {
            limit.iter().chain(offset.iter().map(|offset| &offset.value)).for_each(|expr| self.within(expr));
        }
        self.names = outside;
    }

    fn hide(&mut self, name: &str) {
        self.names.iter_mut().filter(|known| *known == name).for_each(String::clear);
    }

    fn set(&mut self, body: &SetExpr, place: Place) {
        match body {
            SetExpr::Select(select) => self.select(select, place),
            SetExpr::Query(query) => self.query(query, place),
            SetExpr::SetOperation { op, set_quantifier, left, right } => {
                let all = *set_quantifier == SetQuantifier::All;
                let (of_left, of_right) = match op {
                    SetOperator::Intersect if all => (Place::Intersect, Place::Intersect),
                    SetOperator::Except | SetOperator::Minus => (if all { Place::Except } else { Place::Fine }, Place::Except),
                    _ => (Place::Fine, Place::Fine),
                };
                self.set(left, place.or(of_left));
                self.set(right, place.or(of_right));
            }
            SetExpr::Values(values) => values.rows.iter().flat_map(|row| row.iter()).for_each(|expr| self.within(expr)),
            _ => {}
        }
    }

    fn select(&mut self, select: &Select, place: Place) {
        let before = self.found.len();
        let is_direct = select.from.iter().any(|from| self.names_one(from));
        select.from.iter().for_each(|from| self.tables(from, place));
        if is_direct && self.found.len() > before {
            self.find_aggregates(select);
        }
        select.projection.iter().for_each(|item| self.within(item));
        if let Some(Distinct::On(exprs)) = &select.distinct {
            exprs.iter().for_each(|expr| self.within(expr));
        }
        if let GroupByExpr::Expressions(exprs, _) = &select.group_by {
            exprs.iter().for_each(|expr| self.within(expr));
        }
        select.selection.iter().chain(&select.having).for_each(|expr| self.within(expr));
    }

    /// Whether one of them is among these tables themselves.
    fn names_one(&self, tables: &TableWithJoins) -> bool {
        let mut relations = std::iter::once(&tables.relation).chain(tables.joins.iter().map(|join| &join.relation));
        relations.any(|relation| match relation {
            TableFactor::NestedJoin { table_with_joins, .. } => self.names_one(table_with_joins),
            _ => self.named(relation).is_some(),
        })
    }

    fn named(&self, relation: &TableFactor) -> Option<(usize, Span)> {
        let TableFactor::Table { name, args: None, .. } = relation else { return None };
        let [part] = name.0.as_slice() else { return None };
        let ident = part.as_ident()?;
        Some((self.names.iter().position(|known| *known == fold(ident))?, ident.span))
    }

    fn tables(&mut self, tables: &TableWithJoins, place: Place) {
        let keeps_right = |join: &Join| matches!(join.join_operator, JoinOperator::Right(_) | JoinOperator::RightOuter(_));
        let keeps_left = |join: &Join| matches!(join.join_operator, JoinOperator::Left(_) | JoinOperator::LeftOuter(_));
        let keeps_both = |join: &Join| matches!(join.join_operator, JoinOperator::FullOuter(_));
        // What stands before a join is its left side.
        let is_left_out = |place: usize| tables.joins[place..].iter().any(|join| keeps_right(join) || keeps_both(join));
        let outer = |is_outer: bool| if is_outer { Place::OuterJoin } else { Place::Fine };
        self.relation(&tables.relation, place.or(outer(is_left_out(0))));
        for (number, join) in tables.joins.iter().enumerate() {
            let is_outer = keeps_left(join) || keeps_both(join) || is_left_out(number + 1);
            self.relation(&join.relation, place.or(outer(is_outer)));
            if let Some(JoinConstraint::On(on)) = constraint(&join.join_operator) {
                self.within(on);
            }
        }
    }

    fn relation(&mut self, relation: &TableFactor, place: Place) {
        match relation {
            TableFactor::Derived { subquery, .. } => self.query(subquery, place),
            TableFactor::NestedJoin { table_with_joins, .. } => self.tables(table_with_joins, place),
            relation => match self.named(relation) {
                Some((name, span)) => self.found.push(Found { name, place, span }),
                None => self.within(relation),
            },
        }
    }

    /// The queries within something else than FROM.
    fn within(&mut self, node: &impl Visit) {
        let mut queries = Queries { depth: 0, found: vec![] };
        let _: ControlFlow<()> = node.visit(&mut queries);
        queries.found.iter().for_each(|query| self.query(query, Place::Subquery));
    }

    fn find_aggregates(&mut self, select: &Select) {
        let mut calls = Aggregates { depth: 0, is_aggregate: self.is_aggregate, found: vec![] };
        let items = select.projection.iter().filter_map(|item| match item {
            SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
            _ => None,
        });
        for expr in items.chain(&select.having) {
            let _: ControlFlow<()> = expr.visit(&mut calls);
        }
        self.aggregates.extend(calls.found);
    }
}

/// The outermost queries in an expression.
struct Queries {
    depth: usize,
    found: Vec<Query>,
}

impl Visitor for Queries {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        if self.depth == 0 {
            self.found.push(query.clone());
        }
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }
}

/// Aggregates of a query itself: not those of queries within it, and no window functions.
struct Aggregates<'a> {
    depth: usize,
    is_aggregate: IsAggregate<'a>,
    found: Vec<Span>,
}

impl Visitor for Aggregates<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if let Expr::Function(call) = expr
            && (self.depth, &call.over) == (0, &None)
            && let Some(name) = call.name.0.last().and_then(|part| part.as_ident())
            && (self.is_aggregate)(&fold(name))
        {
            self.found.push(name.span);
        }
        ControlFlow::Continue(())
    }
}
