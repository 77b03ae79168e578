//! The form that a recursive query must have, and its SEARCH and CYCLE clauses, which become columns of both terms.

use quire_error::sqlstate;
use quire_syntax::identifiers::syntax_error;
use quire_syntax::marks::{self, TraversalClauseKind};
use sqlparser::ast;

use super::set_operations::result_value;
use super::{first_present, named_values};
use crate::tree::walk::{Node, Visit};
use crate::tree::{
    Body, Case, Column, Expr, ExprKind, FromItem, Id, JoinKind, Position, Quantifier, Query, Relation, SetOperator, Source, Step,
};
use crate::{Binder, Result, SqlError, Type, builtins};

/// A bound SEARCH or CYCLE clause of a recursive query.
pub(super) struct Traversal {
    kind: TraversalKind,
    /// The indexes of a recursive query's columns that identify a row for SEARCH or CYCLE.
    keys: Vec<usize>,
    /// The names of the columns that the SEARCH or CYCLE clause adds.
    names: Vec<String>,
}

enum TraversalKind {
    DepthFirst,
    BreadthFirst,
    /// CYCLE, with the mark values for a row that closes a cycle and for any other row.
    Cycle(Vec<Expr>),
}

/// Checks that a recursive query refers to itself only where PostgreSQL allows: not within a subquery, the nullable side of an outer join,
/// or an aggregating term, among others.
pub(super) fn check_recursion(query: &Query, cte: Id, name: &str) -> Result<()> {
    let mut fault = None;
    query.walk(&mut |node| {
        fault = fault.or_else(|| misplaced_reference(&node, cte));
        fault.is_none() && !matches!(node, Node::Expr(_))
    });
    if let Some(place) = fault {
        return Err(SqlError::new(
            sqlstate::INVALID_RECURSION,
            format!("recursive reference to query \"{name}\" must not appear within {place}"),
        ));
    }
    let clauses = [(!query.order.is_empty(), "ORDER BY"), (query.offset.is_some(), "OFFSET"), (query.limit.is_some(), "LIMIT")];
    if let Some(clause) = first_present(&clauses) {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("{clause} in a recursive query is not implemented")));
    }
    let mut aggregates = false;
    query.walk(&mut |node| {
        if let Node::Query(Query { body: Body::Select(select), .. }) = node {
            aggregates |= select.grouping.as_ref().is_some_and(|grouping| !grouping.aggregates.is_empty())
                && select.from.iter().any(|item| reference_in(item, cte).is_some());
        }
        true
    });
    if aggregates {
        return Err(SqlError::new(
            sqlstate::INVALID_RECURSION,
            "aggregate functions are not allowed in a recursive query's recursive term",
        ));
    }
    Ok(())
}

/// Returns PostgreSQL's name for the construct if a node contains the recursive reference in a place that forbids it.
fn misplaced_reference(node: &Node<'_>, cte: Id) -> Option<&'static str> {
    match node {
        Node::Expr(expr) => reads(cte, &|visit| expr.walk(visit)).then_some("a subquery"),
        Node::Query(Query { body: Body::Select(select), .. }) => {
            select.from.iter().any(|item| reads_on_nullable_side(item, cte)).then_some("an outer join")
        }
        Node::Query(Query { body: Body::SetOperation(operation), .. }) => {
            let (allowed, place) = match (operation.operator, operation.all) {
                (SetOperator::Intersect, true) => (0, "INTERSECT"),
                (SetOperator::Except, all) => (usize::from(!all), "EXCEPT"),
                _ => return None,
            };
            operation.queries[allowed..].iter().any(|query| reads(cte, &|visit| query.walk(visit))).then_some(place)
        }
        _ => None,
    }
}

/// Whether the nodes that `walk` visits include a reference to the WITH query `cte`.
pub(super) fn reads(cte: Id, walk: &dyn Fn(&mut Visit<'_>)) -> bool {
    let mut found = false;
    walk(&mut |node| {
        found |= matches!(node, Node::Relation(relation) if relation.source == Source::Cte(cte));
        !found
    });
    found
}

#[recursive::recursive]
fn reads_on_nullable_side(item: &FromItem, cte: Id) -> bool {
    let FromItem::Join(join) = item else { return false };
    [(&join.left, JoinKind::Right), (&join.right, JoinKind::Left)].into_iter().any(|(side, nulling)| {
        if [nulling, JoinKind::Full, JoinKind::AsOf].contains(&join.kind) {
            reads(cte, &|visit| side.walk(visit))
        } else {
            reads_on_nullable_side(side, cte)
        }
    })
}

#[recursive::recursive]
fn reference_in(item: &FromItem, cte: Id) -> Option<&Relation> {
    match item {
        FromItem::Relation(relation) => (relation.source == Source::Cte(cte)).then_some(relation.as_ref()),
        FromItem::Join(join) => reference_in(&join.left, cte).or_else(|| reference_in(&join.right, cte)),
    }
}

impl Binder<'_> {
    /// Checks that a recursive query's overall column types are those of its first term, which the recursive term has already assumed.
    pub(super) fn check_recursive_types(&self, query: &mut Query, expected: &[Column], name: &str) -> Result<()> {
        for (place, (column, first)) in
            query.columns.iter_mut().zip(expected).enumerate().filter(|(_, (column, first))| column.ty != first.ty)
        {
            // The modifier of an anonymous row also stands for the names of its fields, which need not agree.
            let is_record = first.ty.is(column.ty) && matches!(first.ty.plain(), Type::RECORD | Type::RECORD_ARRAY);
            if is_record || self.options.is_stored {
                column.ty = if is_record { first.ty } else { first.ty.plain() };
                continue;
            }
            let at =
                if let Body::SetOperation(union) = &query.body { result_value(&union.queries[0], place).at } else { Position::default() };
            let [first, overall] = [first.ty, column.ty].map(|ty| ty.full_name(self.catalog, self.env.search_path()));
            let message = format!(
                "recursive query \"{name}\" column {} has type {first} in non-recursive term but type {overall} overall",
                place + 1
            );
            return Err(at
                .error(sqlstate::DATATYPE_MISMATCH, message)
                .with_hint("Cast the output of the non-recursive term to the correct type."));
        }
        Ok(())
    }

    pub(super) fn traversals(&mut self, clauses: &[ast::Cte], columns: &[Column]) -> Result<Vec<Traversal>> {
        let traversals = clauses.iter().map(|clause| self.traversal(clause, columns)).collect::<Result<Vec<_>>>()?;
        let mut taken: Vec<&String> = columns.iter().map(|column| &column.name).collect();
        for name in traversals.iter().flat_map(|traversal| &traversal.names) {
            if taken.contains(&name) {
                return Err(SqlError::syntax(format!("column name \"{name}\" already used in WITH query column list")));
            }
            taken.push(name);
        }
        Ok(traversals)
    }

    fn traversal(&mut self, clause: &ast::Cte, columns: &[Column]) -> Result<Traversal> {
        let at = Position::from(clause.alias.name.span);
        let clause = marks::traversal(clause).ok_or_else(|| at.locate(syntax_error(&"SET")))?;
        let (kind, what) = match clause.kind {
            TraversalClauseKind::DepthFirst => (TraversalKind::DepthFirst, "search"),
            TraversalClauseKind::BreadthFirst => (TraversalKind::BreadthFirst, "search"),
            TraversalClauseKind::Cycle(values) => {
                let values = values.iter().map(|value| self.expr_in(value, crate::Clause::Values)).collect::<Result<_>>()?;
                (TraversalKind::Cycle(self.unify(values, "CYCLE")?.0), "cycle")
            }
        };
        let mut keys = vec![];
        for name in clause.keys {
            let place = columns.iter().position(|column| column.name == name);
            let place =
                place.ok_or_else(|| at.error(sqlstate::SYNTAX_ERROR, format!("{what} column \"{name}\" not in WITH query column list")))?;
            if keys.contains(&place) {
                return Err(at.error(sqlstate::DUPLICATE_COLUMN, format!("{what} column \"{name}\" specified more than once")));
            }
            keys.push(place);
        }
        Ok(Traversal { kind, keys, names: clause.added })
    }

    /// Builds the values of the columns that SEARCH and CYCLE add to a row. `previous` holds those columns of the parent row, and is empty
    /// in the first term.
    pub(super) fn traversal_values(
        &mut self,
        traversals: &[Traversal],
        row: &[(String, Expr)],
        previous: &[Column],
    ) -> Result<Vec<(String, Expr)>> {
        let mut added = vec![];
        for Traversal { kind, keys, names } in traversals {
            let before = previous.get(added.len() + names.len() - 1).map(Column::expr);
            let mut fields: Vec<Expr> = keys.iter().map(|place| row[*place].1.clone()).collect();
            if matches!(kind, TraversalKind::BreadthFirst) {
                fields.insert(0, self.next_depth(before.clone())?);
            }
            let key = self.row((1..).map(|number: usize| format!("f{number}")).zip(fields).collect());
            let values = match kind {
                TraversalKind::BreadthFirst => vec![key],
                TraversalKind::DepthFirst => vec![self.longer_path(before, key)?],
                TraversalKind::Cycle(marks) => vec![cycle_mark(marks, &key, before.clone()), self.longer_path(before, key)?],
            };
            added.extend(names.iter().cloned().zip(values));
        }
        Ok(added)
    }

    fn next_depth(&mut self, previous: Option<Expr>) -> Result<Expr> {
        let Some(previous) = previous else { return Ok(Expr::integer(0, Type::INT8)) };
        let depth = Expr::new(ExprKind::Part(Box::new(previous), Step::Field(0, "f1".into())), Type::INT8);
        self.operator("+", vec![depth, Expr::integer(1, Type::INT8)], Position::default())
    }

    fn longer_path(&mut self, path: Option<Expr>, key: Expr) -> Result<Expr> {
        let ty = key.ty.array(self.catalog).expect("records have an array type");
        let step = Expr::new(ExprKind::Array(vec![key]), ty);
        let Some(path) = path else { return Ok(step) };
        Ok(Expr { ty, ..self.call("array_cat", vec![path, step], Position::default())? })
    }

    /// Wraps each term of a recursive query in a SELECT that computes the SEARCH and CYCLE columns, and stops recursion after a cycle.
    pub(super) fn add_traversals(&mut self, query: &mut Query, cte: Id, name: &str, traversals: &[Traversal]) -> Result<()> {
        let (Body::SetOperation(union), Some(last)) = (&mut query.body, traversals.last()) else { return Ok(()) };
        let width = query.columns.len();
        self.select_previous(&mut union.queries[1], cte, name)?;
        for term in std::mem::take(&mut union.queries) {
            let rows = self.subquery_relation(term);
            let (mut values, previous) = (named_values(&rows.columns[..width]), &rows.columns[width..]);
            for ((_, value), column) in values.iter_mut().zip(&query.columns) {
                *value = self.assign(value.take(), column.ty, &column.name)?;
            }
            values.extend(self.traversal_values(traversals, &values, previous)?);
            let filter = match (&last.kind, previous) {
                (TraversalKind::Cycle(marks), [.., mark, _]) => {
                    Some(self.operator("<>", vec![mark.expr(), marks[0].clone()], Position::default())?)
                }
                _ => None,
            };
            union.queries.push(self.select_from(values, rows, filter));
        }
        query.columns.extend(self.target_list(named_values(&union.queries[0].columns[width..])).columns);
        Ok(())
    }

    /// Makes the recursive term also select the SEARCH and CYCLE columns of the rows that it reads.
    fn select_previous(&mut self, term: &mut Query, cte: Id, name: &str) -> Result<()> {
        let Body::Select(select) = &mut term.body else {
            return Err(SqlError::syntax("with a SEARCH or CYCLE clause, the right side of the UNION must be a SELECT"));
        };
        let Some(reference) = select.from.iter().find_map(|item| reference_in(item, cte)) else {
            let place = "must be at the top level of its right-hand SELECT";
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                format!("with a SEARCH or CYCLE clause, the recursive reference to WITH query \"{name}\" {place}"),
            ));
        };
        if select.grouping.is_some() || select.targets.len() > term.columns.len() {
            return Err(SqlError::unsupported(
                "SEARCH or CYCLE with a recursive term that is grouped, or sorted by what it does not select,",
            ));
        }
        let previous = self.target_list(named_values(&reference.columns[term.columns.len()..]));
        select.targets.extend(previous.values);
        term.columns.extend(previous.columns);
        Ok(())
    }
}

/// Builds the CYCLE mark column: the first mark value if the path already contains the key, and otherwise the second.
fn cycle_mark(marks: &[Expr], key: &Expr, path: Option<Expr>) -> Expr {
    let Some(path) = path else { return marks[1].clone() };
    let equals = builtins::operator("=", &[Type::RECORD, Type::RECORD]).expect("records have an equality");
    let is_cycle = Expr::new(ExprKind::Quantified(equals, Quantifier::Any, Box::new([key.clone(), path])), Type::BOOL);
    let case = Case { operand: None, branches: vec![[is_cycle, marks[0].clone()]], otherwise: marks[1].clone() };
    Expr::new(ExprKind::Case(Box::new(case)), marks[1].ty.plain())
}
