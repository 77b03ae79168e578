//! Builds bound queries that have no SQL text, such as those by which Quire checks a constraint or refreshes a view.

use std::sync::Arc;

use quire_types::{TableDef, ViewDef};

use crate::tree::{
    Body, Case, Column, DefinitionRef, Expr, ExprKind, FromItem, Id, Position, Purpose, Query, Relation, Select, Source, SubqueryKind,
    Table,
};
use crate::{Binder, Result, SqlError, Type};

pub fn unnamed_column(id: Id, ty: Type) -> Column {
    Column { id, name: "value".into(), ty, origin: None, collation: None }
}

pub fn new_columns(binder: &mut Binder<'_>, types: impl Iterator<Item = Type>) -> Vec<Column> {
    types.map(|ty| unnamed_column(binder.new_id(), ty)).collect()
}

/// Puts a table in scope for a constraint check: its own rows or those of its partitions, ignoring policies.
pub fn stored_rows(binder: &mut Binder<'_>, table: &Arc<TableDef>) -> Relation {
    table_relation(binder, table, !table.is_partitioned(), Purpose::Constraint)
}

/// Puts a table in scope, without its partitions or children, to change or lock its rows.
pub fn own_rows(binder: &mut Binder<'_>, table: &Arc<TableDef>) -> Relation {
    table_relation(binder, table, true, Purpose::Find)
}

fn table_relation(binder: &mut Binder<'_>, table: &Arc<TableDef>, only: bool, purpose: Purpose) -> Relation {
    let source = Source::Table(Table { def: DefinitionRef(table.clone()), only, purpose, policy: None, lock: None, sample: None });
    Relation { source, ..binder.add_table(table, None) }
}

pub fn from_item(relation: Relation) -> FromItem {
    FromItem::Relation(Box::new(relation))
}

/// Builds the query `SELECT targets FROM from WHERE filter`.
pub fn select(binder: &mut Binder<'_>, targets: Vec<Expr>, from: Vec<Relation>, filter: Option<Expr>) -> Query {
    query_of(binder, Select { targets, from: from.into_iter().map(from_item).collect(), filter, ..Select::default() })
}

/// Wraps a SELECT in a query that returns all of its targets.
pub fn query_of(binder: &mut Binder<'_>, mut select: Select) -> Query {
    select.filter.take_if(|filter| *filter == Expr::boolean(true));
    let columns = new_columns(binder, select.targets.iter().map(|target| target.ty));
    Query::new(Body::Select(Box::new(select)), columns)
}

/// Wraps a query as a relation for FROM. With `barrier`, the relation is behind that view's security barrier.
pub fn derived(binder: &mut Binder<'_>, query: Query, barrier: Option<&DefinitionRef<ViewDef>>) -> Relation {
    let columns = query.columns.iter().map(|column| (column.name.clone(), column.ty)).collect();
    match barrier {
        Some(view) => binder.new_relation(&view.name, columns, Source::View(view.clone(), Some(Box::new(query)))),
        None => binder.new_relation("rows", columns, Source::Subquery(Box::new(query))),
    }
}

/// Builds the expression `EXISTS (SELECT FROM relation WHERE filter)`.
pub fn exists(binder: &mut Binder<'_>, relation: Relation, filter: Expr) -> Expr {
    let query = select(binder, vec![Expr::integer(1, Type::INT4)], vec![relation], Some(filter));
    Expr::new(ExprKind::Subquery(Box::new(query), SubqueryKind::Exists), Type::BOOL)
}

pub fn binary(binder: &mut Binder<'_>, left: Expr, operator: &str, right: Expr) -> Result<Expr> {
    binder.operator(operator, vec![left, right], Position::default())
}

/// Builds the expression `left IS NOT DISTINCT FROM right`.
pub fn not_distinct(binder: &mut Binder<'_>, left: Expr, right: Expr) -> Result<Expr> {
    let ExprKind::Operator(equal, mut operands) = binary(binder, left, "=", right)?.kind else {
        return Err(SqlError::internal("an equality is no operator"));
    };
    let distinct = Expr::new(ExprKind::Distinct(equal, Box::new([operands[0].take(), operands[1].take()])), Type::BOOL);
    Ok(Expr::new(ExprKind::Not(Box::new(distinct)), Type::BOOL))
}

/// Builds a CASE expression without ELSE from pairs of condition and result.
pub fn case(branches: Vec<[Expr; 2]>, ty: Type) -> Expr {
    Expr::new(ExprKind::Case(Box::new(Case { operand: None, branches, otherwise: Expr::null(ty) })), ty)
}
