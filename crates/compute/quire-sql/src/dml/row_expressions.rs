//! The expressions that a change computes over one row: policies' checks, DO UPDATE, RETURNING, and stored expressions.

use arrow::array::ArrayRef;
use arrow::record_batch::RecordBatch;
use quire_binder::tree::walk::{Node, replacing};
use quire_binder::tree::{Change, Column, Expr, ExprKind, HiddenColumn, Query, Source};
use quire_types::function_properties::Property;
use quire_types::{SqlType, TableDef};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::dml::batches::varying_queries::{count_nodes, varies};
use crate::dml::own_queries::{batch_of, columns_of, compile, compose_after, evaluate, read_ctes, select};
use crate::dml::table_cache::prepared_for;
use crate::dml::write_context::WriteContext;
use crate::lower::definitions::BoundRow;
use crate::planner::statement_context::StatementContext;
use crate::program::expr::{Frame, RowExpr};
use crate::program::prepared_query::PreparedQuery;
use crate::transaction::state::Transaction;

/// The most rows for which a stored expression is evaluated row by row. More rows are worth compiling it for batches.
const STORED_ROWS_MAX: usize = 64;

/// Compiles an expression over a single row with the given columns. Fails for an expression that could block its thread, which needs a
/// plan.
pub(super) fn compile_over(cx: &StatementContext, expr: &Expr, columns: &[Column]) -> Result<RowExpr, SqlError> {
    match expr.any(&mut |expr| expr.calls(Property::BlocksThread) || expr.calls(Property::UsesAdvisoryLocks)) {
        true => Err(SqlError::unsupported("a wait in an expression over one row")),
        false => RowExpr::over(&cx.cell, expr, columns),
    }
}

/// Evaluates an expression over one row. Its functions run in the transaction.
#[inline]
pub(super) async fn value_of(
    expr: &RowExpr,
    cx: &mut StatementContext,
    transaction: &mut Transaction,
    row: &[RowValue],
    parameters: &[RowValue],
) -> Result<RowValue, SqlError> {
    if expr.is_pure() {
        return expr.evaluate(&Frame::new(&cx.cell, row, parameters));
    }
    Box::pin(expr.evaluate_with(cx, transaction, row, parameters)).await
}

/// A statement's expression, compiled for evaluation over one row.
pub(crate) enum CompiledExpr {
    Expr(RowExpr),
    /// An expression with subqueries, prepared as `SELECT expression`. The row's values are passed before the statement's parameters.
    Query(Box<PreparedQuery>),
}

impl CompiledExpr {
    /// Compiles a statement's expression for single rows. Returns `None` if it has to be computed for all rows together.
    pub(super) fn new(cx: &StatementContext, change: &Change, expr: &Expr, columns: &[Column]) -> Option<CompiledExpr> {
        if !expr.has_subquery() {
            return compile_over(cx, expr, columns).ok().map(CompiledExpr::Expr);
        }
        let query = compose_after(cx, change.next_id, |binder| Ok(select(binder, vec![expr.clone()], vec![], None))).ok()?;
        let mut query = Query { with: read_ctes(&change.with, &|visit| expr.walk(visit)), ..query };
        query.walk_mut(&mut replacing(|expr| {
            let place = match expr.kind {
                ExprKind::Parameter(place) => columns.len() + place,
                ExprKind::Column(id) => columns.iter().position(|column| column.id == id)?,
                _ => return None,
            };
            Some(Expr::new(ExprKind::Parameter(place), expr.ty))
        }));
        let hidden = HiddenColumn::ALL.map(|column| Some(column.id(change.target.id)));
        let is_refused = |node: Node<'_>| match node {
            Node::Expr(expr) if hidden.contains(&expr.as_column()) => true,
            Node::Relation(relation) if matches!(relation.source, Source::Ephemeral(_)) => true,
            other => varies(other),
        };
        let query = (count_nodes(&|visit| query.walk(visit), &is_refused) == 0).then(|| Box::new(PreparedQuery::new(cx, query)))?;
        query.is_program().then_some(CompiledExpr::Query(query))
    }

    pub(super) fn is_brief(&self) -> bool {
        match self {
            CompiledExpr::Expr(expr) => expr.is_cheap(),
            CompiledExpr::Query(query) => query.is_brief(),
        }
    }

    /// Whether the expression is cheap and depends only on its row, the parameters and the clock.
    pub(super) fn is_simple(&self) -> bool {
        matches!(self, CompiledExpr::Expr(expr) if expr.is_cheap() && expr.is_pure())
    }

    pub(super) async fn value(
        &self,
        cx: &mut StatementContext,
        transaction: &mut Transaction,
        row: &[RowValue],
        parameters: &[RowValue],
    ) -> Result<RowValue, SqlError> {
        match self {
            CompiledExpr::Expr(expr) => value_of(expr, cx, transaction, row, parameters).await,
            CompiledExpr::Query(query) => Box::pin(selected(query, cx, transaction, row, parameters)).await,
        }
    }
}

async fn selected(
    query: &PreparedQuery,
    cx: &mut StatementContext,
    transaction: &mut Transaction,
    row: &[RowValue],
    parameters: &[RowValue],
) -> Result<RowValue, SqlError> {
    let parameters = [row, parameters].concat();
    let rows = query.values(cx, transaction, &parameters, None).await?;
    rows.into_values().pop().ok_or_else(|| SqlError::internal("an expression has no value"))
}

/// A compiled trigger expression over one or more concatenated rows of a table, such as OLD and NEW, with the positions of the columns that
/// it reads.
pub(super) struct TriggerExpression {
    bound: BoundRow,
    reads: Vec<usize>,
    expr: Option<RowExpr>,
}

/// Evaluates a trigger's expression, which is cached under its SQL text. `sides` are the batches of table rows that it reads, such as OLD
/// and NEW.
pub(super) fn stored_values(
    cx: &WriteContext,
    table: &TableDef,
    (text, ty): (&str, SqlType),
    bind: &dyn Fn() -> Result<BoundRow, SqlError>,
    sides: &[&RecordBatch],
) -> Result<ArrayRef, SqlError> {
    let stored = prepared_for(
        cx,
        table,
        |cached| &mut cached.trigger_expressions,
        text,
        || {
            let bound = bind()?;
            Ok(TriggerExpression { reads: bound.reads(), expr: compile_over(cx, &bound.exprs[0], &bound.columns).ok(), bound })
        },
    )?;
    let (TriggerExpression { bound, reads, expr }, rows, width) =
        (stored.as_ref(), sides.first().map_or(1, |rows| rows.num_rows()), table.columns.len());
    let Some(expr) = expr.as_ref().filter(|_| rows <= STORED_ROWS_MAX) else {
        let rows = batch_of(sides.iter().flat_map(|side| columns_of(side)).collect(), rows)?;
        return Ok(evaluate(compile(cx, &bound.exprs[0], &bound.columns)?.as_ref(), &rows)?.1);
    };
    let (mut slots, mut values) = (vec![RowValue::Null; bound.columns.len()], Vec::with_capacity(rows));
    for row in 0..rows {
        for place in reads {
            slots[*place] = RowValue::from_array(sides[place / width].column(place % width), row, table.columns[place % width].ty);
        }
        values.push(expr.evaluate(&Frame::new(&cx.cell, &slots, &[]))?);
    }
    RowValue::array_of(values.iter(), ty)
}
