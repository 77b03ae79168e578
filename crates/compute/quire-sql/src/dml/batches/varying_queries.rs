//! Queries within a change that could return other rows on each run, because they lock rows or call a volatile function.
//!
//! Each change in a WITH runs its own query, and so does each partition of an UPDATE. All of them must read the same rows, so such a query
//! runs once, to completion, and its rows are buffered in memory.

use quire_binder::tree::walk::{Node, NodeMut, Visit};
use quire_binder::tree::{Change, Column, Cte, ExprKind, HiddenColumn, Id, Query, Source, Statement, Volatility, column_ids};

use crate::SqlError;
use crate::dml::own_queries::{compose_after, from_item, hold_rows, new_columns, select, stage, staged_rows};
use crate::planner::statement_context::StatementContext;
use crate::transaction::ephemeral_relations::EphemeralRelation;
use crate::transaction::state::Transaction;

/// Returns a statement that yields the rows of a WITH query. It still lacks the WITH queries `before`, which it may read.
pub(crate) fn cte_statement(cx: &StatementContext, cte: Cte, before: &[Cte]) -> Result<Statement, SqlError> {
    if !cte.is_recursive {
        return Ok(cte.statement);
    }
    compose_after(cx, last_id(before).max(last_id(std::slice::from_ref(&cte))), |binder| {
        let columns = cte.statement.columns().unwrap_or_default().iter().map(|column| (column.name.clone(), column.ty)).collect();
        let rows = binder.new_relation(&cte.name, columns, Source::Cte(cte.id));
        let query = select(binder, rows.columns.iter().map(Column::expr).collect(), vec![rows], None);
        Ok(Statement::Query(Box::new(Query { with: vec![cte], ..query })))
    })
}

/// Runs a DML statement's uncorrelated subqueries that are volatile or lock rows, and replaces each by its stored rows. The rows live as
/// long as the returned relations. RETURNING is skipped, because it runs only once.
pub(crate) async fn run_varying_subqueries(
    cx: &mut StatementContext,
    change: &mut Change,
    transaction: &mut Transaction,
) -> Result<Vec<EphemeralRelation>, SqlError> {
    let (with, returning, mut kept) = (std::mem::take(&mut change.with), change.returning.take(), vec![]);
    for subquery in varying_subqueries(change) {
        let query = Query { with: [with.as_slice(), subquery.with.as_slice()].concat(), ..subquery.clone() };
        let rows = Box::pin(hold_rows(cx, query, transaction)).await?;
        let staged = stage(cx, &rows)?;
        let (reading, next_id) = compose_after(cx, change.next_id, |binder| {
            let columns = new_columns(binder, subquery.columns.iter().map(|column| column.ty));
            let rows = staged_rows(binder, &staged, columns);
            Ok((select(binder, rows.columns.iter().map(Column::expr).collect(), vec![rows], None), binder.new_id()))
        })?;
        change.next_id = next_id;
        change.walk_mut(&mut |node| {
            if let NodeMut::Query(query) = node
                && *query == subquery
            {
                *query = Query { columns: subquery.columns.clone(), ..reading.clone() };
            }
            true
        });
        kept.push(staged);
    }
    (change.with, change.returning) = (with, returning);
    Ok(kept)
}

/// Returns the greatest id among the relations and columns of WITH queries.
fn last_id(with: &[Cte]) -> Id {
    let mut last = with.iter().map(|cte| cte.id).max();
    for cte in with {
        cte.walk(&mut |node| {
            last = last.max(match node {
                Node::Expr(expr) => expr.as_column(),
                Node::Query(query) => query.columns.iter().map(|column| column.id).max(),
                Node::Relation(rows) => {
                    rows.columns.iter().map(|column| column.id).chain(HiddenColumn::ALL.map(|column| column.id(rows.id))).max()
                }
                Node::Aggregate(_) => None,
            });
            true
        });
    }
    last.unwrap_or(Id(0))
}

/// Returns a DML statement's outermost subqueries that are volatile or lock rows, and that read no column of the statement's relations.
fn varying_subqueries(change: &Change) -> Vec<Query> {
    let (mut outer, mut found) = (column_ids(&change.from), vec![]);
    outer.extend(column_ids(&[from_item(change.target.clone())]));
    let is_outer = |node: Node<'_>| matches!(node, Node::Expr(expr) if expr.as_column().is_some_and(|id| outer.contains(&id)));
    change.walk(&mut |node| {
        let Node::Query(query) = node else { return true };
        if count_nodes(&|visit| query.walk(visit), &varies) > 0 && count_nodes(&|visit| query.walk(visit), &is_outer) == 0 {
            found.push(query.clone());
        }
        false
    });
    found
}

/// Whether a node of a bound query tree locks rows or calls a volatile function.
pub(crate) fn varies(node: Node<'_>) -> bool {
    match node {
        Node::Expr(expr) => matches!(&expr.kind, ExprKind::Call(call) if call.function.volatility() == Volatility::Volatile),
        Node::Relation(relation) => matches!(&relation.source, Source::Table(table) if table.lock.is_some()),
        Node::Query(_) | Node::Aggregate(_) => false,
    }
}

/// Counts the nodes visited by `walk` for which `test` is true.
pub(crate) fn count_nodes(walk: &dyn Fn(&mut Visit<'_>), test: &dyn Fn(Node<'_>) -> bool) -> usize {
    let mut count = 0;
    walk(&mut |node| {
        count += usize::from(test(node));
        true
    });
    count
}
